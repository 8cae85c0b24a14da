/* flotilla assert get, query, chain: fetches assertions, checks their signatures, and shows them. */
#include <stdlib.h>
#include <string.h>
#include <time.h>

#include "assert/assertion_json.h"
#include "assert/assertion_row.h"
#include "author.h"
#include "base/hlc.h"
#include "base/units.h"
#include "show.h"
#include "text.h"

enum { CHAIN_MAX = 10000, IDS_AT_ONCE = 256 };
/* The node waits for an unreachable shard until the request times out. So once a shard has failed to answer, the
 * remaining pages of the query use this short timeout, unless --timeout is given. */
enum { INCOMPLETE_PAGE_MS = 1000 };

/* The output of a command: one row for each assertion. */
struct listing {
    struct cli *cli;
    struct show_rows rows;
    struct assertion_id *superseded; /* ids that the shown assertions supersede */
    size_t superseded_count, superseded_cap;
    uint64_t shown; /* number of rows */
    uint64_t bad;   /* number of assertions that are forged, or were not requested */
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
    if (*count == *cap) {
        *cap = *cap == 0 ? 64 : 2 * *cap;
        *ids = realloc(*ids, *cap * sizeof **ids);
        if (*ids == NULL)
            abort();
    }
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

/* Shows an assertion. A table marks it as superseded if an assertion in a row above supersedes it. With
 * --oldest-first the superseding assertion would be below, so the table has no column `superseded`. */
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
        if (cli_given(out->cli, "oldest-first") == NULL)
            value_put_text(value_set(row, "superseded"),
                           is_among(out->superseded, out->superseded_count, &id) ? "yes" : "");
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
    for (size_t at = 0; at < a->supersedes.len; at += ASSERTION_ID_SIZE)
        append_id(&out->superseded, &out->superseded_count, &out->superseded_cap,
                  a->supersedes.data + at);
    out->shown++;
}

/* Ends the output. `code` is the exit code so far, `shards` the number of shards, and `missing` the number of those
 * that did not answer. Prints an error if shards are missing or bad assertions were left out. Returns the final exit
 * code. */
static int end_listing(struct listing *out, uint32_t shards, uint32_t missing, int code)
{
    show_rows_end(&out->rows);
    free(out->superseded);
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
    struct flotilla_assertion_page page = { 0 }, previous = { 0 };
    struct flotilla_error error;
    uint32_t missing = 0;    /* number of shards that did not answer; maximum over the pages */
    bool over_limit = false; /* there are more assertions than `limit` */
    show_rows_begin(&out.rows, cli, CLI_TEXT, /* cut */ 80);
    do {
        /* requests one assertion above the limit, to know whether there are more than `limit` */
        q.limit = limit != 0 && limit - out.shown < 1000 ? (uint32_t)(limit - out.shown + 1) : 1000;
        if (flotilla_assertion_query(cli->db, cli->ns, &q, &page, &error) != FLOTILLA_OK)
            code = cli_error(cli, &error);
        for (size_t i = 0; i < page.count; i++) {
            struct assertion a;
            over_limit = limit != 0 && out.shown == limit;
            if (over_limit)
                break;
            if (decode_verified(&page.items[i], &a) && is_about(&a, subject, predicate))
                add_row(&out, &page.items[i], &a);
            else
                out.bad++;
        }
        missing = page.missing_count > missing ? (uint32_t)page.missing_count : missing;
        if (missing > 0 && cli->timeout_ms == 0)
            flotilla_set_timeout(cli->db, INCOMPLETE_PAGE_MS);
        flotilla_assertion_page_free(&previous);
        previous = page; /* kept during the next query, because q.after points into it */
        q.after = page.next;
    } while (code == CLI_OK && previous.more && !over_limit);
    code = end_listing(&out, previous.shards, missing, code);
    if (over_limit)
        fprintf(cli->err,
                "flotilla assert query: there are more; --limit N shows N of them, 0 all\n");
    else if (code == CLI_OK && out.shown == 0 && cli->format == CLI_TABLE)
        fprintf(cli->err, "flotilla assert query: there are no such assertions\n");
    flotilla_assertion_page_free(&previous);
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

static int compare_newest_first(const void *a, const void *b)
{
    const struct flotilla_assertion_found *x = a, *y = b;
    return x->stamp == y->stamp ? 0 : x->stamp < y->stamp ? 1 : -1;
}

/* Appends a page to c->pages, which now owns it. The page must stay allocated, because c->items will point into it. */
static void keep_page(struct fetched *c, const struct flotilla_assertion_page *page)
{
    c->pages = realloc(c->pages, (c->page_count + 1) * sizeof *c->pages);
    if (c->pages == NULL)
        abort();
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
        c->items = realloc(c->items, (c->item_count + c->pages[p].count + 1) * sizeof *c->items);
        if (c->items == NULL)
            abort();
        for (size_t i = 0; i < c->pages[p].count; i++) {
            if (!decode_verified(&c->pages[p].items[i], &a) || !remove_awaited(awaited, &a)) {
                out->bad++;
                continue;
            }
            c->items[c->item_count++] = c->pages[p].items[i];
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

/* Fetches the newest assertion with this subject and predicate into `page`, which is empty if there is none. Pages
 * without a match are skipped: the subject may have many newer assertions with other predicates. */
static int find_newest(struct cli *cli, const char *subject, const char *predicate,
                       struct flotilla_assertion_page *page)
{
    struct flotilla_assertion_filter q = { .subject = FLOTILLA_TEXT(subject),
                                           .predicate = FLOTILLA_TEXT(predicate),
                                           .limit = 1 };
    struct flotilla_assertion_page previous = { 0 };
    struct flotilla_error error;
    int code = CLI_OK;
    do {
        if (flotilla_assertion_query(cli->db, cli->ns, &q, page, &error) != FLOTILLA_OK)
            code = cli_error(cli, &error);
        else if (page->missing_count > 0) /* these shards may have a newer assertion */
            code = cli_fail(cli, CLI_UNREACHABLE, "incomplete: %zu of %u shards did not answer",
                            page->missing_count, page->shards);
        flotilla_assertion_page_free(&previous);
        if (code != CLI_OK || page->count > 0 || !page->more)
            return code;
        previous = *page; /* kept during the next query, because q.after points into it */
        q.after = previous.next;
    } while (true);
}

/* Adds the id of the newest assertion with this subject and predicate to c->ids. */
static int add_newest(struct cli *cli, struct fetched *c, const char *subject,
                      const char *predicate)
{
    struct flotilla_assertion_page page = { 0 };
    struct assertion a;
    int code = check_not_empty(cli, subject, predicate);
    if (code == CLI_OK)
        code = cli_assertion_namespace(cli);
    if (code == CLI_OK)
        code = find_newest(cli, subject, predicate, &page);
    if (code == CLI_OK && page.count == 0)
        code = cli_fail(cli, CLI_NO, "no assertion found with predicate %s and subject %s",
                        predicate, subject);
    else if (code == CLI_OK &&
             !(decode_verified(&page.items[0], &a) && is_about(&a, subject, predicate)))
        code = cli_fail(cli, CLI_FAILED,
                        "the returned assertion failed verification or does not match the request");
    else if (code == CLI_OK)
        append_id(&c->ids, &c->count, &c->cap, assertion_id_of(a.content).bytes);
    flotilla_assertion_page_free(&page);
    return code;
}

/* Returns how many ids to put into one request. The node looks up each id in every shard. With very many shards, fewer
 * ids are sent, or the request would miss its deadline. */
static size_t ids_at_once(const struct fetched *c)
{
    /* upper limit for ids * shards in one request */
    enum { LOOKUPS = 1 << 18 };
    /* before the first response the number of shards is not known: assumes the maximum */
    uint32_t shards =
        c->page_count > 0 ? c->pages[c->page_count - 1].shards : ASSERTION_BUCKETS_MAX;
    return shards <= LOOKUPS / IDS_AT_ONCE ? IDS_AT_ONCE : LOOKUPS / shards;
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
    if (c.item_count > 1)
        qsort(c.items, c.item_count, sizeof *c.items, compare_newest_first);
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
        argc == 2 ? add_newest(cli, &c, argv[0], argv[1]) : add_id_arguments(cli, &c, argc, argv);
    if (code == CLI_OK)
        return show_ids(cli, c, /* with_chains */ true);
    free(c.ids);
    return code;
}

static const struct cli_option query_options[] = {
    { "predicate", 0, "TEXT", "only this predicate; without SUBJECT, all shards are searched" },
    { "oldest-first", 0, NULL, "list oldest first, without the superseded column" },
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
          "if it names none, the time of its submission is shown in parentheses. \"superseded\" marks what a later\n"
          "assertion above replaces. If a shard does not answer in time, it says so and exits with 4.\n",
      .examples = "flotilla assert query sensor:7\n"
                  "flotilla assert query --predicate temperature --limit 10\n"
                  "flotilla assert query sensor:7 -o json | flotilla assert verify -\n",
      .options = query_options,
      .columns = "subject predicate object since superseded id",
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
      .columns = "subject predicate object since superseded id",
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
          "Newest first. It begins with the assertion ID, or with the newest one of SUBJECT and PREDICATE. Exits with\n"
          "1, says \"incomplete\" and lists the ids, if some that are superseded are not known here.\n",
      .examples =
          "flotilla assert chain sensor:7 temperature\n"
          "flotilla assert chain 01c2dbefc5c4462b896b99af8dfa88c3fd248f93ba7bd5d984a1bb322abf7290de\n",
      .options = id_options,
      .columns = "subject predicate object since superseded id",
      .least = 1,
      .most = 2,
      .formats = true,
      .connects = true,
      .has_namespace = true,
      .run = run_chain },
    { 0 },
};
