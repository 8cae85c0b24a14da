/* Reads all assertions about a subject and verifies every signature. Exits with 1 if a signature is
 * wrong, or if a shard did not respond: some assertions may be missing then.
 *
 *     cc auditor.c $(pkg-config --cflags --libs flotilla-assertion) -o auditor
 *     ./auditor sensor:7 */
#include <flotilla/flotilla_assertion.h>

#include <stdio.h>
#include <stdlib.h>

int main(int argc, char **argv)
{
    struct flotilla_error error;
    struct flotilla_assertion_page page = { 0 }, previous_page = { 0 };
    struct flotilla *db = NULL;
    unsigned good = 0, bad = 0;
    uint32_t ns;
    if (argc != 2) {
        fprintf(stderr, "usage: auditor SUBJECT\n");
        return 2;
    }
    struct flotilla_assertion_filter query = { .subject = FLOTILLA_TEXT(argv[1]),
                                               .oldest_first = true };
    struct flotilla_options options = { .size = sizeof options,
                                        .endpoint = getenv("FLOTILLA_ENDPOINT") };
    int rc = flotilla_open(&options, &db, &error);
    if (rc == FLOTILLA_OK)
        rc = flotilla_namespace_find(db, "assertions", &ns, &error);
    while (rc == FLOTILLA_OK) {
        rc = flotilla_assertion_query(db, ns, &query, &page, &error);
        for (size_t i = 0; rc == FLOTILLA_OK && i < page.count; i++) {
            struct flotilla_statement s;
            bool genuine =
                flotilla_assertion_read(page.items[i].record, &s, &error) == FLOTILLA_OK &&
                s.subject.len == query.subject.len &&
                memcmp(s.subject.data, query.subject.data, s.subject.len) == 0;
            *(genuine ? &good : &bad) += 1;
            if (genuine)
                printf("%02x%02x%02x%02x  %.*s: %.*s\n", s.author[0], s.author[1], s.author[2],
                       s.author[3], (int)s.predicate.len, (const char *)s.predicate.data,
                       (int)s.object.len, (const char *)s.object.data);
        }
        flotilla_assertion_page_free(&previous_page);
        /* query.after points into this page, so the page is freed after the next query */
        previous_page = page;
        query.after = page.next;
        if (!page.more)
            break;
    }
    if (rc != FLOTILLA_OK)
        fprintf(stderr, "auditor: %s\n", error.message);
    else
        printf("%u signed by their authors, %u forged or missing\n", good, bad);
    flotilla_assertion_page_free(&previous_page);
    flotilla_close(db);
    return rc != FLOTILLA_OK || bad > 0;
}
