/* flotilla assert get, query, chain: fetches assertions, checks their signatures, and shows them. */
#include <assert.h>
#include <search.h>
#include <stdlib.h>
#include <string.h>
#include <time.h>

#include "assert/assertion_json.h"
#include "assert/assertion_row.h"
#include "author.h"
#include "base/hlc.h"
#include "base/must.h"
#include "base/units.h"
#include "show.h"
#include "text.h"

enum { CHAIN_MAX = 10000, IDS_AT_ONCE = 256 };
/* The search for replacements reads so many of the newest assertions of a query, or as many as the query shows. */
enum { HISTORY_MAX = 10000 };
enum { AUTHOR_SHOWN = 4 }; /* a table shows the first bytes of an author's key */
/* The node waits for an unreachable shard until the request times out. So once a shard has failed to answer, the
 * remaining pages of the query use this short timeout, unless --timeout is given. */
enum { INCOMPLETE_PAGE_MS = 1000 };

/* The output of a command: one row for each assertion. */
struct listing {
    struct cli *cli;
    struct show_rows rows;
    void *replacements; /* of struct replacement, a tree of tsearch() */
    uint64_t shown;     /* number of rows */
    uint64_t bad;       /* number of assertions that are forged, or were not requested */
};

static bool is_among(const struct assertion_id *ids, size_t count, const struct assertion_id *id)
{
    for (size_t i = 0; i < count; i++)
        if (memcmp(&ids[i], id, sizeof *id) == 0)
            return true;
    return false;
}

static void append_id(struct assertion_id **ids, size_t *count, size_t *cap, const void *id)
{
    must_grow(*ids, *cap, *count + 1);
    memcpy((*ids)[(*count)++].bytes, id, ASSERTION_ID_SIZE);
}

/* Decodes an assertion into `a` and checks its signature: nodes are not trusted. False: the assertion is not what its
 * author has signed, and the caller must not show it. */
static bool decode_verified(const struct flotilla_assertion_found *item, struct assertion *a)
{
    return assertion_decode(bytes_from(item->record.data, item->record.len), a) == ASSERTION_NONE &&
           assertion_verify(a) == ASSERTION_NONE;
}

/* Returns true if an assertion has this subject and this predicate. NULL: any. */
static bool is_about(const struct assertion *a, const char *subject, const char *predicate)
{
    return (subject == NULL || bytes_equal(a->subject, BYTES(subject))) &&
           (predicate == NULL || bytes_equal(a->predicate, BYTES(predicate)));
}

/* ---- Replacements ---- */

/* An assertion of `author` supersedes `id`. It may have arrived before `id`, so stamps do not order the two. */
struct replacement {
    struct assertion_id id;
    uint8_t author[SIGN_PUBLIC_SIZE];
};

static int compare_ids(const void *a, const void *b)
{
    return memcmp(a, b, sizeof(struct assertion_id));
}

static int compare_replacements(const void *a, const void *b)
{
    return memcmp(a, b, sizeof(struct replacement));
}

/* Records what `a` supersedes. Its signature must have been checked. */
static void add_replacements(void **tree, const struct assertion *a)
{
    for (size_t at = 0; at < a->supersedes.len; at += ASSERTION_ID_SIZE) {
        struct replacement *r = must_malloc(sizeof *r);
        memcpy(r->id.bytes, a->supersedes.data + at, sizeof r->id.bytes);
        memcpy(r->author, a->author, sizeof r->author);
        struct replacement **stored = must_have(tsearch(r, tree, compare_replacements));
        if (*stored != r)
            free(r);
    }
}

/* Returns a replacement of `a`, preferably one by its own author. NULL: none is known. */
static const struct replacement *find_replacement(void *const *tree, const struct assertion *a)
{
    struct replacement own = { .id = assertion_id_of(a->content) };
    memcpy(own.author, a->author, sizeof own.author);
    struct replacement **found = tfind(&own, tree, compare_replacements);
    if (found == NULL)
        found = tfind(&own, tree, compare_ids);
    return found != NULL ? *found : NULL;
}

/* ---- Rows ---- */

/* Sets a cell of a table to `before` and the beginning of an author's key. */
static void put_author(struct value *cell, const char *before, const uint8_t author[AUTHOR_SHOWN])
{
    char text[40];
    snprintf(text, sizeof text, "%s%02x%02x%02x%02x", before, author[0], author[1], author[2],
             author[3]);
    value_put_text(cell, text);
}

/* Copies the `members` of an assertion to a row of the raw format. Each row has the same columns. A member
 * that the assertion lacks leaves its column empty. */
static void put_raw_columns(const struct value *members, struct value *row)
{
    static const char *const names[] = { "id",         "subject", "predicate",
                                         "object",     "author",  "signature",
                                         "stamp",      "shard",   "valid_from_ms",
                                         "supersedes", "payload" };
    value_put_map(row);
    for (size_t i = 0; i < sizeof names / sizeof *names; i++) {
        const struct value *from = value_get(members, names[i]);
        struct value *to = value_set(row, names[i]);
        if (from != NULL)
            value_put_copy(to, from);
    }
}

/* Shows an assertion. A table marks it if it has a replacement, and names the author of that if it is another one. */
static void add_row(struct listing *out, const struct flotilla_assertion_found *item,
                    const struct assertion *a)
{
    struct assertion_id id = assertion_id_of(a->content);
    struct value *row = show_rows_add(&out->rows);
    /* A table shows the statement to people, and fits on a narrow screen. The other formats have the
     * complete record for programs. */
    if (out->cli->format == CLI_TABLE) {
        char id_text[ASSERTION_ID_TEXT], time[UNITS_TEXT_MAX], since[UNITS_TEXT_MAX + 2];
        bool has_valid_from = a->valid_from_ms != ASSERTION_ANYTIME;
        assertion_id_print(&id, id_text);
        units_print_time(has_valid_from ? a->valid_from_ms : (int64_t)hlc_physical(item->stamp),
                         time);
        /* without a valid-from time, shows the time of submission in parentheses */
        snprintf(since, sizeof since, has_valid_from ? "%s" : "(%s)", time);
        value_put_bytes(value_set(row, "subject"), a->subject);
        value_put_bytes(value_set(row, "predicate"), a->predicate);
        value_put_bytes(value_set(row, "object"), a->object);
        value_put_text(value_set(row, "since"), since);
        put_author(value_set(row, "author"), "", a->author);
        const struct replacement *by = find_replacement(&out->replacements, a);
        if (by != NULL && memcmp(by->author, a->author, sizeof by->author) != 0)
            put_author(value_set(row, "superseded"), "yes, by ", by->author);
        else
            value_put_text(value_set(row, "superseded"), by != NULL ? "yes" : "");
        /* `a` may have arrived after the search for replacements */
        add_replacements(&out->replacements, a);
        if (cli_given(out->cli, "ids") != NULL)
            value_put_text(value_set(row, "id"), id_text);
    } else {
        bool raw = out->cli->format == CLI_RAW;
        struct value members = { 0 }, *to = raw ? &members : row;
        value_put_map(to);
        assertion_json_write(a, to);
        value_put_u64(value_set(to, "stamp"), item->stamp);
        value_put_number(value_set(to, "shard"), item->shard);
        if (raw)
            put_raw_columns(&members, row);
        value_put_nil(&members);
    }
    out->shown++;
}

/* Ends the output. `code` is the exit code so far, `shards` the number of shards, and `missing` the number of those
 * that did not answer. Prints an error if shards are missing or bad assertions were left out. Returns the final exit
 * code. */
static int end_listing(struct listing *out, uint32_t shards, uint32_t missing, int code)
{
    show_rows_end(&out->rows);
    tdestroy(out->replacements, free);
    if (code == CLI_OK && out->bad > 0)
        code = cli_fail(
            out->cli, CLI_FAILED,
            "%llu results were omitted: they failed verification or do not match the request",
            (unsigned long long)out->bad);
    if (code == CLI_OK && missing > 0)
        code = cli_fail(out->cli, CLI_UNREACHABLE, "incomplete: %u of %u shards did not answer",
                        missing, shards);
    return code;
}

/* Refuses an empty subject or predicate, because a query treats an empty one as "any". NULL (not given) is allowed. */
static int check_not_empty(struct cli *cli, const char *subject, const char *predicate)
{
    if (subject != NULL && subject[0] == '\0')
        return cli_usage(cli, "%s", assertion_fault_text(ASSERTION_SUBJECT_EMPTY));
    if (predicate != NULL && predicate[0] == '\0')
        return cli_usage(cli, "%s", assertion_fault_text(ASSERTION_PREDICATE_EMPTY));
    return CLI_OK;
}

/* ---- Searches ---- */

/* Reads the results of a query one by one, over all its pages. */
struct search {
    struct cli *cli;
    struct flotilla_assertion_filter filter;
    uint64_t wanted; /* the search ends after so many results; 0: no limit */
    uint64_t count;  /* results so far */
    struct flotilla_assertion_page page;
    size_t at; /* the next result in `page` */
    bool has_page;
    bool is_cut; /* there are more results than `wanted` */
    /* `missing`: the most shards that did not answer for one page, of `shards` in all */
    uint32_t missing, shards;
    int code; /* the exit code; an error was printed */
};

static void fetch_page(struct search *s)
{
    struct flotilla_assertion_page page = { 0 };
    struct flotilla_error error;
    uint64_t left = s->wanted - s->count;
    /* requests one result too many, to know whether there are more */
    s->filter.limit = s->wanted != 0 && left < 1000 ? (uint32_t)left + 1 : 1000;
    s->filter.after = s->page.next;
    if (flotilla_assertion_query(s->cli->db, s->cli->ns, &s->filter, &page, &error) != FLOTILLA_OK)
        s->code = cli_error(s->cli, &error);
    flotilla_assertion_page_free(&s->page);
    s->page = page;
    s->at = 0;
    s->has_page = true;
    s->shards = page.shards;
    s->missing = page.missing_count > s->missing ? (uint32_t)page.missing_count : s->missing;
    if (s->missing > 0 && s->cli->timeout_ms == 0)
        flotilla_set_timeout(s->cli->db, INCOMPLETE_PAGE_MS);
}

/* Returns the next result, valid until the next call. NULL: the search has ended or failed. */
static const struct flotilla_assertion_found *search_next(struct search *s)
{
    while (s->code == CLI_OK && s->at == s->page.count && (!s->has_page || s->page.more))
        fetch_page(s);
    if (s->code != CLI_OK || s->at == s->page.count)
        return NULL;
    s->is_cut = s->wanted != 0 && s->count == s->wanted;
    if (s->is_cut)
        return NULL;
    s->count++;
    return &s->page.items[s->at++];
}

/* Adds to `tree` what the newest results of `filter` supersede; at least `least` results are read, 0: all. Returns the
 * ended search, whose page is freed. */
static struct search find_replacements(struct cli *cli, struct flotilla_assertion_filter filter,
                                       uint64_t least, void **tree)
{
    struct search s = { .cli = cli, .filter = filter };
    s.wanted = least == 0 || least > HISTORY_MAX ? least : HISTORY_MAX;
    if (filter
            .oldest_first) { /* then `from` is a lower bound, and a replacement may have arrived before it */
        s.filter.oldest_first = false;
        s.filter.from = 0;
    }
    struct assertion a;
    for (const struct flotilla_assertion_found *item; (item = search_next(&s)) != NULL;)
        if (assertion_decode(bytes_from(item->record.data, item->record.len), &a) ==
                ASSERTION_NONE &&
            a.supersedes.len > 0 && assertion_verify(&a) == ASSERTION_NONE)
            add_replacements(tree, &a);
    if (s.is_cut)
        fprintf(cli->err,
                "flotilla assert: only the newest %llu assertions were searched for replacements\n",
                (unsigned long long)s.wanted);
    flotilla_assertion_page_free(&s.page);
    return s;
}

/* ---- query ---- */

static int run_query(struct cli *cli, int argc, char **argv)
{
    uint64_t limit = 100;
    int code = CLI_OK;
    struct flotilla_assertion_filter q = { .oldest_first = cli_given(cli, "oldest-first") != NULL };
    const char *subject = argc > 0 ? argv[0] : NULL;
    const char *predicate = cli_given(cli, "predicate"), *at = cli_given(cli, "at");
    if (cli_given(cli, "limit") != NULL &&
        !cli_number(cli, "--limit", cli_given(cli, "limit"), UINT32_MAX, &limit, &code))
        return code;
    if (subject == NULL && predicate == NULL)
        return cli_usage(cli, "say what to look for: SUBJECT, --predicate TEXT, or both");
    if ((code = check_not_empty(cli, subject, predicate)) != CLI_OK)
        return code;
    if (at != NULL && !text_stamp(at, (uint64_t)time(NULL) * 1000, &q.from))
        return cli_usage(
            cli, "--at must be a stamp or a time like 2026-01-02T03:04:05Z, not \"%s\"", at);
    if (at != NULL)
        q.from = assertion_query_from(q.from);
    if (subject != NULL)
        q.subject = FLOTILLA_TEXT(subject);
    if (predicate != NULL)
        q.predicate = FLOTILLA_TEXT(predicate);
    if ((code = cli_assertion_namespace(cli)) != CLI_OK)
        return code;
    struct listing out = { .cli = cli };
    struct search history = { 0 };
    if (cli->format == CLI_TABLE) /* only a table marks superseded assertions */
        history = find_replacements(cli, q, limit, &out.replacements);
    struct search s = {
        .cli = cli, .filter = q, .wanted = limit, .missing = history.missing, .code = history.code
    };
    struct assertion a;
    show_rows_begin(&out.rows, cli, CLI_TEXT, /* cut */ 80);
    for (const struct flotilla_assertion_found *item; (item = search_next(&s)) != NULL;)
        if (decode_verified(item, &a) && is_about(&a, subject, predicate))
            add_row(&out, item, &a);
        else
            out.bad++;
    code = end_listing(&out, s.shards, s.missing, s.code);
    if (s.is_cut)
        fprintf(cli->err,
                "flotilla assert query: there are more; --limit N shows N of them, 0 all\n");
    else if (code == CLI_OK && out.shown == 0 && cli->format == CLI_TABLE)
        fprintf(cli->err, "flotilla assert query: there are no such assertions\n");
    flotilla_assertion_page_free(&s.page);
    return code;
}

/* ---- get, chain ---- */

/* Assertions that are fetched by their ids. */
struct fetched {
    /* ids of the assertions to fetch, each once; for a chain, add_pages() appends the superseded ones */
    struct assertion_id *ids;
    size_t count, cap; /* of `ids` */
    /* the assertions found so far; their bytes are in `pages` */
    struct flotilla_assertion_found *items;
    size_t item_count;
    struct flotilla_assertion_page *pages;
    size_t page_count;
    /* the requested ids for which no assertion has arrived */
    struct assertion_id *unknown;
    size_t unknown_count, unknown_cap;
    /* `missing`: number of shards that did not answer a request. `shards`: their total, set only if some are
     * missing. */
    uint32_t shards, missing;
    bool truncated; /* the chain has more than CHAIN_MAX ids; the others are left out */
};

/* An assertion in sort_chain(). */
struct link {
    struct assertion_id id; /* first, for compare_ids() */
    struct flotilla_assertion_found item;
    struct bytes supersedes;
    size_t above; /* how many assertions that supersede it are not placed yet */
};

/* Adds `change` to `above` of the links that `from` supersedes. `links` is sorted by id. */
static void count_above(struct link *links, size_t count, const struct link *from, int change)
{
    for (size_t at = 0; at < from->supersedes.len; at += ASSERTION_ID_SIZE) {
        struct link *l = bsearch(from->supersedes.data + at, links, count, sizeof *l, compare_ids);
        if (l != NULL)
            l->above += (size_t)change;
    }
}

/* Sorts valid assertions: each comes before those that it supersedes, and otherwise the newest comes first. There are
 * no cycles, because an id is a hash of the ids that it supersedes. */
static void sort_chain(struct flotilla_assertion_found *items, size_t count)
{
    struct link *links = must_calloc(count + 1, sizeof *links);
    struct assertion a;
    for (size_t i = 0; i < count; i++) {
        (void)!assertion_decode(bytes_from(items[i].record.data, items[i].record.len), &a);
        links[i] = (struct link){ assertion_id_of(a.content), items[i], a.supersedes, 0 };
    }
    qsort(links, count, sizeof *links, compare_ids);
    for (size_t i = 0; i < count; i++)
        count_above(links, count, &links[i], 1);
    for (size_t placed = 0; placed < count; placed++) {
        struct link *next = NULL;
        for (struct link *l = links; l < links + count; l++)
            if (l->above == 0 && (next == NULL || l->item.stamp > next->item.stamp))
                next = l;
        assert(next != NULL);
        items[placed] = next->item;
        next->above = SIZE_MAX;
        count_above(links, count, next, -1);
    }
    free(links);
}

/* Appends a page to c->pages, which now owns it. The page must stay allocated, because c->items will point into it. */
static void keep_page(struct fetched *c, const struct flotilla_assertion_page *page)
{
    c->pages = must_realloc(c->pages, (c->page_count + 1) * sizeof *c->pages);
    c->pages[c->page_count++] = *page;
}

/* Fetches the assertions of `n` ids, from c->ids[first] on. If they do not fit into one response, fetches each half of
 * the ids separately. */
static int fetch_ids(struct cli *cli, struct fetched *c, size_t first, size_t n)
{
    struct flotilla_error error;
    struct flotilla_assertion_page page;
    struct flotilla_assertion_filter q = { .ids = (const void *)(c->ids + first), .id_count = n };
    int code = CLI_OK;
    if (flotilla_assertion_query(cli->db, cli->ns, &q, &page, &error) != FLOTILLA_OK)
        code = cli_error(cli, &error);
    if (code == CLI_OK && page.missing_count > 0) {
        c->missing = (uint32_t)page.missing_count;
        c->shards = page.shards;
    }
    bool halve = code == CLI_OK && page.more && n > 1;
    if (code != CLI_OK || halve)
        flotilla_assertion_page_free(&page);
    else
        keep_page(c, &page);
    if (halve)
        code = fetch_ids(cli, c, first, n / 2);
    return halve && code == CLI_OK ? fetch_ids(cli, c, first + n / 2, n - n / 2) : code;
}

/* The ids of a request for which no assertion has arrived yet. */
struct awaited {
    struct assertion_id ids[IDS_AT_ONCE];
    size_t count;
};

/* Removes the id of an assertion from the awaited ones. False: it was not requested, or has arrived before. */
static bool remove_awaited(struct awaited *awaited, const struct assertion *a)
{
    struct assertion_id id = assertion_id_of(a->content);
    for (size_t i = 0; i < awaited->count; i++)
        if (memcmp(&awaited->ids[i], &id, sizeof id) == 0) {
            awaited->ids[i] = awaited->ids[--awaited->count];
            return true;
        }
    return false;
}

/* Appends to c->items the assertions of c->pages[from_page] and all later pages, except those that are forged or not
 * awaited. `with_chains`: also appends the ids that they supersede to c->ids, so that show_ids() fetches these
 * assertions next. */
static void add_pages(struct listing *out, struct fetched *c, size_t from_page,
                      struct awaited *awaited, bool with_chains)
{
    struct assertion a;
    for (size_t p = from_page; p < c->page_count; p++) {
        c->items =
            must_realloc(c->items, (c->item_count + c->pages[p].count + 1) * sizeof *c->items);
        for (size_t i = 0; i < c->pages[p].count; i++) {
            if (!decode_verified(&c->pages[p].items[i], &a) || !remove_awaited(awaited, &a)) {
                out->bad++;
                continue;
            }
            c->items[c->item_count++] = c->pages[p].items[i];
            add_replacements(&out->replacements, &a);
            for (size_t at = 0; with_chains && at < a.supersedes.len; at += ASSERTION_ID_SIZE) {
                struct assertion_id id;
                memcpy(id.bytes, a.supersedes.data + at, sizeof id.bytes);
                if (is_among(c->ids, c->count, &id))
                    continue;
                c->truncated = c->truncated || c->count == CHAIN_MAX;
                if (!c->truncated)
                    append_id(&c->ids, &c->count, &c->cap, id.bytes);
            }
        }
    }
}

/* Adds the ids in the command's arguments to c->ids, each once. */
static int add_id_arguments(struct cli *cli, struct fetched *c, int argc, char **argv)
{
    struct assertion_id id;
    for (int i = 0; i < argc; i++) {
        if (!assertion_id_parse(BYTES(argv[i]), &id))
            return cli_usage(cli,
                             "\"%s\" is not a valid id: expected 66 hexadecimal digits that "
                             "begin with 01",
                             argv[i]);
        if (!is_among(c->ids, c->count, &id))
            append_id(&c->ids, &c->count, &c->cap, id.bytes);
    }
    return CLI_OK;
}

/* Adds the id of the current assertion with this subject and predicate to c->ids: the newest one that none of the
 * others supersedes. */
static int add_current(struct cli *cli, struct fetched *c, const char *subject,
                       const char *predicate)
{
    struct flotilla_assertion_filter q = { .subject = FLOTILLA_TEXT(subject),
                                           .predicate = FLOTILLA_TEXT(predicate) };
    void *replacements = NULL;
    struct assertion a;
    int code = check_not_empty(cli, subject, predicate);
    if (code != CLI_OK || (code = cli_assertion_namespace(cli)) != CLI_OK)
        return code;
    struct search history = find_replacements(cli, q, HISTORY_MAX, &replacements);
    struct search s = { .cli = cli, .filter = q, .missing = history.missing, .code = history.code };
    for (const struct flotilla_assertion_found *item;
         c->count == 0 && (item = search_next(&s)) != NULL;)
        if (!decode_verified(item, &a) || !is_about(&a, subject, predicate))
            s.code = cli_fail(
                cli, CLI_FAILED,
                "the returned assertion failed verification or does not match the request");
        else if (find_replacement(&replacements, &a) == NULL)
            append_id(&c->ids, &c->count, &c->cap, assertion_id_of(a.content).bytes);
    if (s.code == CLI_OK && s.missing > 0) /* these shards may have a newer assertion */
        s.code = cli_fail(cli, CLI_UNREACHABLE, "incomplete: %u of %u shards did not answer",
                          s.missing, s.shards);
    if (s.code == CLI_OK && c->count == 0)
        s.code = cli_fail(cli, CLI_NO, "no assertion found with predicate %s and subject %s",
                          predicate, subject);
    flotilla_assertion_page_free(&s.page);
    tdestroy(replacements, free);
    return s.code;
}

/* Returns how many ids to put into one request. The node looks up each id in every slot. With very many slots, fewer
 * ids are sent, or the request would miss its deadline. */
static size_t ids_at_once(const struct fetched *c)
{
    /* upper limit for ids * slots in one request */
    enum { LOOKUPS = 1 << 18 };
    /* before the first response the number of shards is not known: assumes the maximum */
    uint32_t shards =
        c->page_count > 0 ? c->pages[c->page_count - 1].shards : ASSERTION_BUCKETS_MAX;
    /* a response does not tell the slots of the shards: assumes the maximum */
    uint32_t slots = shards < ASSERTION_BUCKETS_MAX >> SLOTS_BITS_MAX ? shards << SLOTS_BITS_MAX
                                                                      : ASSERTION_BUCKETS_MAX;
    return slots <= LOOKUPS / IDS_AT_ONCE ? IDS_AT_ONCE : LOOKUPS / slots;
}

/* Prints an error, and then the unknown ids, one a line. Returns the exit code. */
static int report_unknown(struct cli *cli, const struct fetched *c, bool with_chains)
{
    char text[ASSERTION_ID_TEXT];
    int code = cli_fail(cli, CLI_NO, "%s%zu of %zu assertions are not known here:",
                        with_chains ? "incomplete: " : "", c->unknown_count, c->count);
    for (size_t i = 0; i < c->unknown_count; i++) {
        assertion_id_print(&c->unknown[i], text);
        fprintf(cli->err, "  %s\n", text);
    }
    return code;
}

/* Fetches and shows the assertions of the ids in `c`, and their chains if requested. Frees the content of `c`. */
static int show_ids(struct cli *cli, struct fetched c, bool with_chains)
{
    struct listing out = { .cli = cli };
    struct assertion a;
    int code = cli_assertion_namespace(cli);
    /* Stops when shards did not answer a request, because the next request would wait for them too. */
    for (size_t requested = 0; code == CLI_OK && c.missing == 0 && requested < c.count;) {
        size_t ids_max = ids_at_once(&c), first_new_page = c.page_count;
        size_t n = c.count - requested < ids_max ? c.count - requested : ids_max;
        struct awaited awaited = { .count = n };
        memcpy(awaited.ids, c.ids + requested, n * sizeof *c.ids);
        code = fetch_ids(cli, &c, requested, n);
        requested += n;
        if (code == CLI_OK)
            add_pages(&out, &c, first_new_page, &awaited, with_chains); /* c.count may grow */
        for (size_t i = 0; i < awaited.count; i++)
            append_id(&c.unknown, &c.unknown_count, &c.unknown_cap, awaited.ids[i].bytes);
    }
    sort_chain(c.items, c.item_count);
    show_rows_begin(&out.rows, cli, CLI_TEXT, /* cut */ 80);
    for (size_t i = 0; code == CLI_OK && i < c.item_count; i++)
        if (assertion_decode(bytes_from(c.items[i].record.data, c.items[i].record.len), &a) ==
            ASSERTION_NONE)
            add_row(&out, &c.items[i], &a);
    code = end_listing(&out, c.shards, c.missing, code);
    if (code == CLI_OK && c.truncated)
        code = cli_fail(cli, CLI_NO,
                        "incomplete: the chain has more than %d assertions; begin at the id of an "
                        "older one to see the others",
                        CHAIN_MAX);
    if (code == CLI_OK && c.unknown_count > 0)
        code = report_unknown(cli, &c, with_chains);
    for (size_t i = 0; i < c.page_count; i++)
        flotilla_assertion_page_free(&c.pages[i]);
    free(c.pages);
    free(c.items);
    free(c.unknown);
    free(c.ids);
    return code;
}

static int run_get(struct cli *cli, int argc, char **argv)
{
    struct fetched c = { 0 };
    int code = add_id_arguments(cli, &c, argc, argv);
    if (code == CLI_OK)
        return show_ids(cli, c, /* with_chains */ false);
    free(c.ids);
    return code;
}

/* Shows an assertion with its chain: those that it supersedes, those that these supersede, and so on. */
static int run_chain(struct cli *cli, int argc, char **argv)
{
    struct fetched c = { 0 };
    /* the arguments are either SUBJECT PREDICATE or one ID */
    int code =
        argc == 2 ? add_current(cli, &c, argv[0], argv[1]) : add_id_arguments(cli, &c, argc, argv);
    if (code == CLI_OK)
        return show_ids(cli, c, /* with_chains */ true);
    free(c.ids);
    return code;
}

static const struct cli_option query_options[] = {
    { "predicate", 0, "TEXT", "only this predicate; without SUBJECT, all shards are searched" },
    { "oldest-first", 0, NULL, "list oldest first" },
    { "limit", 0, "N", "the most assertions to return; 0: all (default: 100)" },
    { "at", 0, "TIME|STAMP", "omit assertions after this time (with --oldest-first: before it)" },
    { "ids", 0, NULL, "show the ids too; the other formats always have them" },
    { 0 },
};
static const struct cli_option id_options[] = {
    { "ids", 0, NULL, "show the ids too; the other formats always have them" },
    { 0 },
};

const struct cli_command cli_assertion_read_commands[] = {
    { .name = "assert query",
      .arguments = "[SUBJECT]",
      .summary = "list assertions about a subject, newest first",
      .detail =
          "Every signature is checked before anything is shown. \"since\" is the time from which the statement is valid;\n"
          "if it names none, the time of its submission is shown in parentheses. \"superseded\" marks what another\n"
          "result replaces, whichever arrived first, and names its author if that is somebody else.\n"
          "If a shard does not answer in time, it says so and exits with 4.\n",
      .examples = "flotilla assert query sensor:7\n"
                  "flotilla assert query --predicate temperature --limit 10\n"
                  "flotilla assert query sensor:7 -o json | flotilla assert verify -\n",
      .options = query_options,
      .columns = "subject predicate object since author superseded id",
      .least = 0,
      .most = 1,
      .formats = true,
      .connects = true,
      .has_namespace = true,
      .run = run_query },
    { .name = "assert get",
      .arguments = "ID...",
      .summary = "assertions by their ids",
      .detail = "Exits with 1 if one of them is not there.\n",
      .examples =
          "flotilla assert get 01c2dbefc5c4462b896b99af8dfa88c3fd248f93ba7bd5d984a1bb322abf7290de\n",
      .options = id_options,
      .columns = "subject predicate object since author superseded id",
      .least = 1,
      .most = -1,
      .formats = true,
      .connects = true,
      .has_namespace = true,
      .run = run_get },
    { .name = "assert chain",
      .arguments = "ID | SUBJECT PREDICATE",
      .summary = "an assertion and all that it supersedes",
      .detail =
          "Each assertion comes before those that it supersedes. The chain begins with the assertion ID, or with the\n"
          "newest one of SUBJECT and PREDICATE that none of the others supersedes. Exits with 1, says \"incomplete\"\n"
          "and lists the ids, if some that are superseded are not known here.\n",
      .examples =
          "flotilla assert chain sensor:7 temperature\n"
          "flotilla assert chain 01c2dbefc5c4462b896b99af8dfa88c3fd248f93ba7bd5d984a1bb322abf7290de\n",
      .options = id_options,
      .columns = "subject predicate object since author superseded id",
      .least = 1,
      .most = 2,
      .formats = true,
      .connects = true,
      .has_namespace = true,
      .run = run_chain },
    { 0 },
};
