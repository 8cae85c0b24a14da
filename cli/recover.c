/* flotilla recover: brings back regions whose majority is lost for good.
 *
 *                                                             commands to the nodes (node/commands/recover_commands.h)
 *   1. ask each store that is left for its replicas           recover.inspect
 *   2. make a plan (recover_plan.h), and ask the user to confirm it
 *   3. have the chosen replicas apply their logs              recover.commit
 *      That may split or merge regions: make the plan again
 *   4. send each node its part of the plan, and restart it    recover.plan, recover.restart
 *   5. repeat this from 1 until nothing is left to recover; then remove the lost stores from the cluster
 *
 * Every step can be repeated: after an interruption the next run plans what is left. */
#include <stdlib.h>
#include <string.h>
#include <time.h>

#include "base/codec.h"
#include "base/hex.h"
#include "recover_plan.h"
#include "recover_stores.h"
#include "show.h"

enum {
    ROUNDS_MAX = 10,
    PAUSE_MS = 200,
    STEP_DOWN_MS = 15000, /* within this time each leader that has lost its majority steps down */
    SETTLE_MS = 30000,    /* longest wait for elections, and for replicas that apply their logs */
    RESTART_MS = 120000,  /* longest wait for a node to start again */
    PLAN_PART_BYTES = 256 << 10, /* bytes of the plan in one recover.plan request */
};

struct recovery {
    struct cli *cli;
    struct recover_stores stores;
    struct value **pages; /* responses of recover.inspect; they own the keys of `replicas` */
    size_t page_count;
    struct recover_replica *replicas;
    size_t replica_count;
    /* The greatest id, and the greatest `conf_ver` or `version`, that any store remembers. 0: the nodes run an older
     * program that does not report them. */
    uint64_t greatest_id, greatest_epoch;
    /* the longest wait that any store has asked for: see wait_for_timestamps() */
    uint64_t timestamp_wait_ms;
    /* a store has a plan from an interrupted run, and has not started again since */
    bool awaits_restart;
    struct recover_plan plan;
    /* The plan that the user has confirmed. `confirmed_pages` own its keys. Do not use its regions[].from or old[]:
     * they point to replicas that make_plan() has freed. */
    struct recover_plan confirmed;
    struct value **confirmed_pages;
    size_t confirmed_page_count;
    unsigned total_waited_ms; /* time that make_plan() has waited, summed over all its calls */
    bool create_empty;        /* make empty regions for keys of which no replica is left */
};

static void pause_ms(unsigned ms)
{
    struct timespec t = { ms / 1000, (long)(ms % 1000) * 1000000 };
    nanosleep(&t, NULL);
}

/* ---- Admin commands on a node ------------------------------------------------------------- */

/* Runs a verb on the node. NULL: it failed; an error was printed unless `quiet`. */
static struct value *run_verb(struct cli *cli, const char *verb, const struct value *arguments,
                              bool quiet)
{
    struct flotilla_error error;
    struct err e = { 0 };
    struct buf json = { 0 };
    struct value *answer = NULL;
    char *text = NULL;
    if (value_to_json(arguments, /* pretty */ false, &json) != ERR_OK ||
        buf_append(&json, bytes_from("", 1)) != ERR_OK)
        abort(); /* no memory for arguments of limited size */
    if (flotilla_admin(cli->db, verb, (char *)json.data, &text, &error) != FLOTILLA_OK) {
        if (!quiet)
            cli_error(cli, &error);
    } else if (value_from_json(BYTES(text), &answer, &e) != ERR_OK && !quiet) {
        cli_fail(cli, CLI_FAILED, "the answer of %s is not valid JSON: %s", verb, e.msg);
    }
    flotilla_free(text);
    buf_free(&json);
    return answer;
}

/* Returns the integer in a JSON value. The value is a number, or a string for integers above 2^53. */
static uint64_t number_of(const struct value *v)
{
    struct value map = { 0 }; /* value_get_u64() reads both forms, but only from a map */
    value_put_map(&map);
    value_put_copy(value_set(&map, "x"), v);
    uint64_t ret = value_get_u64(&map, "x", 0);
    value_put_nil(&map);
    return ret;
}

/* ---- 1. The replicas that are left -------------------------------------------------------- */

static void free_pages(struct value **pages, size_t count)
{
    for (size_t i = 0; i < count; i++)
        value_free(pages[i]);
    free(pages);
}

/* Frees r->plan, and the replicas and responses to which it points. */
static void free_present_plan(struct recovery *r)
{
    recover_plan_free(&r->plan);
    free_pages(r->pages, r->page_count);
    free(r->replicas);
    r->pages = NULL;
    r->replicas = NULL;
    r->page_count = r->replica_count = 0;
    r->greatest_id = r->greatest_epoch = 0;
    r->awaits_restart = false;
}

/* Reads the list of store ids in the field `name` of `v`. Returns their number. */
static unsigned read_store_ids(const struct value *v, const char *name,
                               uint64_t ret[RECOVER_PEERS_MAX])
{
    const struct value *list = value_get(v, name);
    unsigned n = 0;
    for (; list != NULL && list->kind == VALUE_LIST && n < list->count && n < RECOVER_PEERS_MAX;
         n++)
        ret[n] = number_of(&list->items[n]);
    return n;
}

static void add_replica(struct recovery *r, uint64_t store, const struct value *v)
{
    struct recover_replica *x = &r->replicas[r->replica_count++];
    *x = (struct recover_replica){ .store = store,
                                   .region = value_get_u64(v, "id", 0),
                                   .peer = value_get_u64(v, "peer", 0),
                                   .conf_ver = value_get_u64(v, "conf_ver", 0),
                                   .version = value_get_u64(v, "version", 0),
                                   .start = value_get_bytes(v, "start", BYTES("")),
                                   .end = value_get_bytes(v, "end", (struct bytes){ 0 }),
                                   .leads = value_get_bool(v, "leads", false),
                                   .fenced = value_get_bool(v, "fenced", false),
                                   .last = value_get_u64(v, "last", 0),
                                   .last_term = value_get_u64(v, "last_term", 0),
                                   .applied = value_get_u64(v, "applied", 0),
                                   .committed = value_get_u64(v, "committed", 0),
                                   .uncommitted_change = value_get_u64(v, "uncommitted_change", 0),
                                   .hlc = value_get_u64(v, "hlc", 0) };
    x->voter_count = read_store_ids(v, "voters", x->voters);
    x->outgoing_count = read_store_ids(v, "outgoing", x->outgoing);
}

/* Adds the replicas of a page, which is one response of recover.inspect. Returns the start key of the last replica, to
 * request the next page with it. If this is the last page, `data` of the returned key is NULL. */
static struct bytes add_page(struct recovery *r, struct value *page)
{
    const struct value *list = value_get(page, "replicas");
    size_t count = list != NULL && list->kind == VALUE_LIST ? list->count : 0;
    r->pages = realloc(r->pages, (r->page_count + 1) * sizeof(struct value *));
    r->replicas = realloc(r->replicas, (r->replica_count + count + 1) * sizeof *r->replicas);
    if (r->pages == NULL || r->replicas == NULL)
        abort();
    r->pages[r->page_count++] = page;
    uint64_t id = value_get_u64(page, "greatest_id", 0);
    uint64_t epoch = value_get_u64(page, "greatest_epoch", 0);
    uint64_t wait_ms = value_get_u64(page, "wait_ms", 0);
    r->greatest_id = id > r->greatest_id ? id : r->greatest_id;
    r->greatest_epoch = epoch > r->greatest_epoch ? epoch : r->greatest_epoch;
    r->timestamp_wait_ms = wait_ms > r->timestamp_wait_ms ? wait_ms : r->timestamp_wait_ms;
    r->awaits_restart = r->awaits_restart || value_get_bool(page, "awaits_restart", false);
    for (size_t i = 0; i < count; i++)
        add_replica(r, value_get_u64(page, "store", 0), &list->items[i]);
    return count > 0 && value_get_bool(page, "more", false)
               ? value_get_bytes(&list->items[count - 1], "start", BYTES(""))
               : (struct bytes){ 0 };
}

/* Requests all replicas of a store, page by page, and adds them to r->replicas. */
static int fetch_replicas(struct recovery *r, struct recover_store *s)
{
    struct bytes after = BYTES("");
    while (after.data != NULL) { /* until the last page */
        struct value arguments = { 0 };
        value_put_map(&arguments);
        value_put_bytes(value_set(&arguments, "after"), after);
        struct value *page = run_verb(&s->cli, "recover.inspect", &arguments, /* quiet */ false);
        value_put_nil(&arguments);
        if (page == NULL)
            return CLI_FAILED;
        s->starts = value_get_number(page, "starts", 0);
        after = add_page(r, page);
    }
    return CLI_OK;
}

/* Replaces r->replicas by the present replicas on all stores that are left. */
static int fetch_all_replicas(struct recovery *r)
{
    int code = CLI_OK;
    free_present_plan(r);
    for (size_t i = 0; code == CLI_OK && i < r->stores.count; i++)
        code = fetch_replicas(r, r->stores.survivors[i]);
    if (code == CLI_OK && r->replica_count == 0)
        code =
            cli_fail(r->cli, CLI_FAILED, "the stores that are left have no replica of any region");
    return code;
}

/* ---- The stores --------------------------------------------------------------------------- */

/* Requests the list of stores from a node, and adds these stores to r->stores. `*store`: the node's own store. Returns
 * CLI_OK, or prints an error and returns the exit code. It is an error if a lost store is connected to the node. */
static int fetch_store_list(struct recovery *r, struct cli *cli, uint64_t *store)
{
    struct value nothing = { 0 };
    value_put_map(&nothing);
    struct value *answer = run_verb(cli, "recover.inspect", &nothing, /* quiet */ false);
    const struct value *list = value_get(answer, "stores");
    int code = CLI_FAILED;
    value_put_nil(&nothing);
    if (list != NULL && list->kind == VALUE_LIST) {
        uint64_t lost_but_connected = recover_stores_add(&r->stores, list);
        code =
            lost_but_connected == 0
                ? CLI_OK
                : cli_fail(r->cli, CLI_NO, "store %llu is not lost: it answers. Nothing was done",
                           (unsigned long long)lost_but_connected);
    }
    *store = value_get_u64(answer, "store", 0);
    value_free(answer);
    return code;
}

/* Connects to the node of store `s`, and adds the node's list of stores to r->stores. Fails if another store has this
 * address. */
static int connect_store(struct recovery *r, struct recover_store *s)
{
    uint64_t answering_store;
    s->cli = *r->cli;
    s->cli.db = NULL;
    s->cli.wait_ms = 0;
    s->cli.endpoint = s->address;
    s->cli.endpoint_from = "the list of stores";
    if (cli_connect(&s->cli) != CLI_OK)
        return cli_fail(r->cli, CLI_UNREACHABLE,
                        "no connection to store %llu at %s, for the reason above. If it is "
                        "stopped, start it. Only if it is lost too, add it to --lost",
                        (unsigned long long)s->id, s->address);
    int code = fetch_store_list(r, &s->cli, &answering_store);
    return code != CLI_OK || answering_store == s->id
               ? code
               : cli_fail(r->cli, CLI_FAILED, "%s is not store %llu but store %llu", s->address,
                          (unsigned long long)s->id, (unsigned long long)answering_store);
}

/* Requests the list of stores from every store that is left. Stores that these lists reveal are appended to r->stores,
 * so the loop asks them too. All must answer, because any store may have the best replica of a region. Fails if one of
 * them is still connected to a store that the user has named as lost. */
static int fetch_all_store_lists(struct recovery *r)
{
    uint64_t unused;
    int code = CLI_OK;
    for (size_t i = 0; code == CLI_OK && i < r->stores.count; i++)
        code = r->stores.survivors[i]->cli.db == NULL
                   ? connect_store(r, r->stores.survivors[i])
                   : fetch_store_list(r, &r->stores.survivors[i]->cli, &unused);
    return code;
}

/* Finds all stores that are left, and connects to them. */
static int find_stores(struct recovery *r)
{
    uint64_t unused;
    int code = cli_connect(r->cli);
    if (code == CLI_OK)
        code = fetch_store_list(r, r->cli, &unused);
    if (code == CLI_OK)
        code = fetch_all_store_lists(r);
    for (size_t i = 0; code == CLI_OK && i < r->stores.lost_count; i++)
        if (!r->stores.lost_known[i])
            code = cli_usage(r->cli, "there is no store %llu; see flotilla store list",
                             (unsigned long long)r->stores.lost[i]);
    return code;
}

/* ---- 2. The plan -------------------------------------------------------------------------- */

/* Sets the column `name` to a key as `region list` shows it: NAMESPACE:KEY. `hex`: the encoded key in hexadecimal; its
 * first 4 bytes are the namespace id. */
static void put_key(struct value *row, const char *name, struct bytes hex)
{
    struct buf key = { 0 }, text = { 0 };
    if (hex_decode(hex, &key) == ERR_OK && key.len >= 4) {
        char number[16];
        snprintf(number, sizeof number, "%u:", load_u32_be(key.data));
        if (buf_append(&text, BYTES(number)) != ERR_OK ||
            buf_append(&text, bytes_from(key.data + 4, key.len - 4)) != ERR_OK)
            abort();
    }
    value_put_bytes(value_set(row, name), buf_bytes(&text));
    buf_free(&key);
    buf_free(&text);
}

/* Sets the column `newest_write` to the time of a stamp. */
static void put_newest_write(struct value *row, uint64_t hlc)
{
    char text[40] = "";
    time_t s = (time_t)((hlc >> 16) / 1000); /* the upper 48 bits are Unix time in ms */
    struct tm tm;
    gmtime_r(&s, &tm);
    if (hlc != 0)
        strftime(text, sizeof text, "%Y-%m-%dT%H:%M:%SZ", &tm);
    value_put_text(value_set(row, "newest_write"), text);
}

static void show_plan(const struct recovery *r)
{
    const struct recover_plan *p = &r->plan;
    struct value rows = { 0 };
    value_put_list(&rows);
    for (size_t i = 0; i < p->count; i++) {
        const struct recover_region *region = &p->regions[i];
        if (region->from == NULL) /* a new, empty region: the next loop shows its keys as missing */
            continue;
        struct value *row = value_add(&rows);
        value_put_map(row);
        value_put_u64(value_set(row, "region"), region->region);
        put_key(row, "start_key", region->start);
        put_key(row, "end_key", region->end);
        value_put_u64(value_set(row, "from_store"), region->store);
        put_newest_write(row, region->from->hlc);
        value_put_text(value_set(row, "result"),
                       region->cut
                           ? "to be recovered; newer regions have the other keys of this replica"
                           : "to be recovered");
    }
    for (size_t i = 0; i < p->missing_count; i++) {
        struct value *row = value_add(&rows);
        value_put_map(row);
        value_put_text(value_set(row, "region"), "");
        put_key(row, "start_key", p->missing[i].start);
        put_key(row, "end_key", p->missing[i].end);
        value_put_text(value_set(row, "from_store"), "");
        value_put_text(value_set(row, "newest_write"), "");
        value_put_text(value_set(row, "result"),
                       r->create_empty ? "LOST: no replica is left; to be made new and empty"
                                       : "LOST: no replica is left");
    }
    show(r->cli, &rows);
    fflush(r->cli->out); /* the plan must appear before the question of confirm() */
    value_put_nil(&rows);
}

/* Reads the state of all replicas, and makes the plan from it. Repeats that for up to SETTLE_MS while regions elect a
 * leader, or are being split or merged. */
static int make_plan(struct recovery *r)
{
    for (unsigned waited = 0;; waited += PAUSE_MS) {
        int code = fetch_all_replicas(r);
        if (code != CLI_OK)
            return code;
        /* A replica that still leads after STEP_DOWN_MS has a quorum: otherwise it would have stepped down. */
        for (size_t i = 0; i < r->replica_count; i++)
            r->replicas[i].has_quorum = r->replicas[i].leads && r->total_waited_ms >= STEP_DOWN_MS;
        recover_plan_make(r->replicas, r->replica_count, r->greatest_id,
                          r->create_empty ? recover_stores_lowest(&r->stores) : 0, &r->plan);
        recover_plan_raise_epoch(&r->plan, r->greatest_epoch);
        if (r->plan.system_lost)
            return cli_fail(
                r->cli, CLI_FAILED,
                "no replica of region 1 is left, which has the namespaces and the list of "
                "stores: restore a backup. Nothing was done");
        if (r->plan.unsettled == 0)
            return CLI_OK;
        if (waited >= SETTLE_MS)
            return cli_fail(
                r->cli, CLI_FAILED,
                "%zu regions have a majority and no leader yet, or are being changed: try "
                "again later",
                r->plan.unsettled);
        pause_ms(PAUSE_MS);
        r->total_waited_ms += PAUSE_MS;
    }
}

/* Asks the user to type the number of the plan, unless the option --yes gives this number. False: the plan was not
 * confirmed, and `*code` is the exit code. */
static bool confirm(const struct recovery *r, int *code)
{
    char number[16], typed[64] = "";
    const char *given = cli_given(r->cli, "yes");
    snprintf(number, sizeof number, "%08x",
             recover_plan_number(&r->plan, r->stores.lost, r->stores.lost_count));
    fprintf(
        r->cli->err,
        "\nWrites that only the lost stores had are lost. The lost stores can never come back: their "
        "data directories are refused.\n");
    if (r->plan.count > 0 && r->plan.regions[0].region == 1)
        fprintf(r->cli->err, "Region 1 has the namespaces, users and revoked certificates: their "
                             "changes after its newest write are undone. Check them afterwards.\n");
    if (r->awaits_restart)
        fprintf(r->cli->err, "An earlier recovery was interrupted: the nodes must start again.\n");
    if (r->plan.missing_count > 0 && !r->create_empty)
        fprintf(
            r->cli->err,
            "Keys without a replica stay unavailable; --create-empty makes new, empty regions for them.\n");
    *code = CLI_OK;
    if (given != NULL && strcmp(given, number) == 0)
        return true;
    if (given != NULL) {
        *code =
            cli_fail(r->cli, CLI_NO, "the current recovery plan is %s, not %s. Nothing was done",
                     number, given);
        return false;
    }
    fprintf(r->cli->err, "This is plan %s. Type its number to carry it out: ", number);
    fflush(r->cli->err);
    if (fgets(typed, sizeof typed, r->cli->in) != NULL)
        typed[strcspn(typed, "\r\n")] = '\0';
    if (strcmp(typed, number) == 0)
        return true;
    *code = cli_fail(r->cli, CLI_NO, "nothing was done; --yes %s carries this plan out", number);
    return false;
}

/* ---- 3. Logs ------------------------------------------------------------------------------ */

/* Makes the replicas that the plan has chosen apply their logs. Returns how many of them had not done so yet. */
static size_t commit_logs(struct recovery *r)
{
    size_t unapplied = 0;
    for (size_t i = 0; i < r->plan.count; i++) {
        const struct recover_replica *from = r->plan.regions[i].from;
        if (!recover_region_must_apply(&r->plan.regions[i]))
            continue;
        struct value arguments = { 0 };
        value_put_map(&arguments);
        value_put_u64(value_set(&arguments, "region"), from->region);
        value_put_u64(value_set(&arguments, "last"), from->last);
        value_put_u64(value_set(&arguments, "committed"), r->plan.regions[i].committed);
        /* an error needs no message here: wait_for_logs() tries again, and prints one when it gives up */
        value_free(run_verb(&recover_stores_find(&r->stores, from->store)->cli, "recover.commit",
                            &arguments, /* quiet */ true));
        value_put_nil(&arguments);
        unapplied++;
    }
    return unapplied;
}

/* Waits until all chosen replicas have applied their logs. Makes the plan again after each pause, because a log may
 * split or merge regions. */
static int wait_for_logs(struct recovery *r)
{
    for (unsigned waited = 0; commit_logs(r) > 0; waited += PAUSE_MS) {
        if (waited >= SETTLE_MS)
            return cli_fail(
                r->cli, CLI_FAILED,
                "a replica cannot apply its log; see the logs of the nodes, then run the "
                "command again");
        pause_ms(PAUSE_MS);
        int code = make_plan(r);
        if (code != CLI_OK)
            return code;
    }
    return CLI_OK;
}

/* ---- 4. Carrying out the plan ------------------------------------------------------------- */

static void add_text(struct buf *out, const char *text)
{
    if (buf_append(out, BYTES(text)) != ERR_OK)
        abort();
}

/* Appends a key in hexadecimal digits, or "-" if there is none, to the line of a plan. */
static void add_key(struct buf *out, struct bytes hex)
{
    add_text(out, " ");
    if (buf_append(out, hex.len > 0 ? hex : BYTES("-")) != ERR_OK)
        abort();
}

/* Appends the line of a plan with which a node recovers a region (node/commands/recover_commands.h). */
static void add_region(struct buf *out, const struct recover_plan *plan,
                       const struct recover_region *x)
{
    char text[200];
    /* the epoch of the plan is both the new `conf_ver` and the new `version` */
    snprintf(text, sizeof text, "region %llu peer %llu last %llu epoch %llu %llu keys",
             (unsigned long long)x->region, (unsigned long long)x->peer,
             (unsigned long long)(x->is_new ? 0 : x->from->last), (unsigned long long)plan->epoch,
             (unsigned long long)plan->epoch);
    add_text(out, text);
    add_key(out, x->start);
    add_key(out, x->end);
    snprintf(text, sizeof text, " fence %llu\n", (unsigned long long)plan->fence_hlc);
    add_text(out, text);
}

/* Sends the part of the plan in `text` to a node, and empties `text`. `first`: this is the first part, so the node
 * drops any parts that it received earlier. `starts`: the node's start counter when the plan was made. If the node has
 * started again since, it refuses the plan, which may be out of date. `starts` 0: the node does not check this. */
static int send_part(struct recover_store *s, struct buf *text, bool first, double starts)
{
    struct value arguments = { 0 };
    value_put_map(&arguments);
    value_put_bytes(value_set(&arguments, "text"), buf_bytes(text));
    value_put_bool(value_set(&arguments, "first"), first);
    value_put_u64(value_set(&arguments, "starts"), (uint64_t)starts);
    struct value *answer = run_verb(&s->cli, "recover.plan", &arguments, /* quiet */ false);
    bool sent = answer != NULL;
    value_put_nil(&arguments);
    value_free(answer);
    buf_clear(text);
    return sent ? CLI_OK : CLI_FAILED;
}

/* Sends a node the list of lost stores. From then on the node refuses messages from these stores. `starts` as for
 * send_part(). */
static int send_lost_stores(struct recovery *r, struct recover_store *s, double starts)
{
    struct buf text = { 0 };
    for (size_t i = 0; i < r->stores.lost_count; i++) {
        char line[40];
        snprintf(line, sizeof line, "lost %llu\n", (unsigned long long)r->stores.lost[i]);
        add_text(&text, line);
    }
    int code = send_part(s, &text, /* first */ true, starts);
    buf_free(&text);
    return code;
}

/* Sends a node the list of lost stores, and the regions that it recovers, in parts of about PLAN_PART_BYTES bytes. */
static int send_plan(struct recovery *r, struct recover_store *s)
{
    struct buf text = { 0 };
    int code = send_lost_stores(r, s, s->starts);
    for (size_t i = 0; code == CLI_OK && i < r->plan.count; i++) {
        if (r->plan.regions[i].store == s->id)
            add_region(&text, &r->plan, &r->plan.regions[i]);
        if (text.len >= PLAN_PART_BYTES)
            code = send_part(s, &text, /* first */ false, s->starts);
    }
    if (code == CLI_OK && text.len > 0)
        code = send_part(s, &text, /* first */ false, s->starts);
    buf_free(&text);
    return code;
}

/* Makes the node of a store start again, and waits until it answers with a higher start counter. */
static int restart(struct recovery *r, struct recover_store *s)
{
    struct value nothing = { 0 };
    value_put_map(&nothing);
    struct value *answer = run_verb(&s->cli, "recover.restart", &nothing, /* quiet */ false);
    bool accepted = answer != NULL, restarted = false;
    value_free(answer);
    for (unsigned waited = 0; accepted && !restarted && waited < RESTART_MS; waited += PAUSE_MS) {
        pause_ms(PAUSE_MS);
        answer = run_verb(&s->cli, "recover.inspect", &nothing, /* quiet */ true);
        restarted = answer != NULL && value_get_number(answer, "starts", 0) > s->starts;
        value_free(answer);
    }
    value_put_nil(&nothing);
    if (restarted)
        return CLI_OK;
    return cli_fail(
        r->cli, CLI_FAILED,
        "store %llu has not started again: see its log, start it, then run the command again",
        (unsigned long long)s->id);
}

/* Starts those nodes again for which recover_plan_cuts_replica_on() returns `cuts`, one after the other. */
static int restart_stores(struct recovery *r, bool cuts)
{
    int code = CLI_OK;
    for (size_t i = 0; code == CLI_OK && i < r->stores.count; i++) {
        struct recover_store *s = r->stores.survivors[i];
        if (recover_plan_cuts_replica_on(&r->plan, s->id) != cuts)
            continue;
        fprintf(r->cli->err, "store %llu starts again\n", (unsigned long long)s->id);
        code = restart(r, s);
    }
    return code;
}

/* Sends every node its part of the plan, and then starts the nodes again, one after the other. */
static int carry_out(struct recovery *r)
{
    int code = CLI_OK;
    for (size_t i = 0; code == CLI_OK && i < r->stores.count; i++)
        code = send_plan(r, r->stores.survivors[i]);
    if (code == CLI_OK)
        code = restart_stores(r, /* cuts */ true);
    return code == CLI_OK ? restart_stores(r, /* cuts */ false) : code;
}

/* Deletes the old replicas of regions that no longer exist. Gives up after SETTLE_MS without an error: the recovered
 * regions serve their keys even if old replicas remain. */
static void delete_old_replicas(struct recovery *r)
{
    for (unsigned waited = 0; r->plan.obsolete_count > 0 && waited < SETTLE_MS;
         waited += PAUSE_MS) {
        for (size_t i = 0; i < r->plan.obsolete_count; i++) {
            struct value arguments = { 0 };
            value_put_map(&arguments);
            value_put_u64(value_set(&arguments, "region"), r->plan.obsolete[i]->region);
            value_free(run_verb(&recover_stores_find(&r->stores, r->plan.obsolete[i]->store)->cli,
                                "recover.drop", &arguments,
                                /* quiet */ true));
            value_put_nil(&arguments);
        }
        pause_ms(PAUSE_MS);
        if (make_plan(r) != CLI_OK)
            return;
    }
}

/* ---- 5. The lost stores, and the order of all steps --------------------------------------- */

/* Removes the lost stores from the cluster. Each removal is tried for up to SETTLE_MS, because it needs a PD leader,
 * which may not be elected yet. */
static int remove_lost_stores(struct recovery *r)
{
    for (size_t i = 0; i < r->stores.lost_count; i++) {
        struct value arguments = { 0 }, *answer = NULL;
        value_put_map(&arguments);
        value_put_u64(value_set(&arguments, "id"), r->stores.lost[i]);
        value_put_bool(value_set(&arguments, "force"), true);
        for (unsigned waited = 0; answer == NULL && waited < SETTLE_MS; waited += PAUSE_MS) {
            answer = run_verb(&r->stores.survivors[0]->cli, "store.remove", &arguments,
                              /* quiet */ true);
            if (answer == NULL)
                pause_ms(PAUSE_MS);
        }
        value_put_nil(&arguments);
        if (answer == NULL)
            return cli_fail(
                r->cli, CLI_FAILED,
                "the regions are back, but store %llu could not be removed: run flotilla "
                "store remove %llu --force",
                (unsigned long long)r->stores.lost[i], (unsigned long long)r->stores.lost[i]);
        value_free(answer);
    }
    return CLI_OK;
}

/* If region 1 is to be recovered, waits until all timestamps that the lost stores may have issued are in the past. The
 * leader of region 1 runs the timestamp oracle (TSO). Without this wait, the next leader could issue timestamps that
 * are lower than earlier ones. */
static void wait_for_timestamps(const struct recovery *r)
{
    if (r->plan.regions[0].region == 1) /* region 1 has the lowest keys, so it would be first */
        pause_ms((unsigned)r->timestamp_wait_ms);
}

/* Moves the plan to `confirmed`, and makes a new one from the present state of the stores. */
static int keep_confirmed_and_plan_again(struct recovery *r)
{
    r->confirmed = r->plan;
    r->confirmed_pages = r->pages;
    r->confirmed_page_count = r->page_count;
    r->plan = (struct recover_plan){ 0 };
    r->pages = NULL;
    r->page_count = 0;
    return make_plan(r);
}

/* Fails if the present plan recovers or loses keys that the confirmed plan did not (recover_plan_is_within()). */
static int check_confirmed(const struct recovery *r)
{
    return recover_plan_is_within(&r->plan, &r->confirmed)
               ? CLI_OK
               : cli_fail(
                     r->cli, CLI_FAILED,
                     "more regions have lost their majority since the plan was confirmed: run the "
                     "command again to see them");
}

/* Makes the first plan, and asks the user to confirm it. Then prepares the recovery: all stores that are left refuse
 * the lost ones from now on. If region 1 has not lost its majority, there is still a PD leader, and the lost stores are
 * removed from the cluster here. */
static int begin_recovery(struct recovery *r)
{
    int code = make_plan(r);
    if (code != CLI_OK)
        return code;
    if (r->plan.count == 0 && r->plan.missing_count == 0 && !r->awaits_restart)
        return cli_fail(
            r->cli, CLI_NO,
            "every region has a majority without these stores: nothing is to be recovered. "
            "flotilla store remove removes them");
    show_plan(r);
    if (!confirm(r, &code))
        return code;
    /* a lost store may have come back while the user was reading the plan */
    code = fetch_all_store_lists(r);
    /* Make every node refuse the lost stores. They must never come back from here on, because the surviving replicas
     * are about to commit entries without a majority. */
    for (size_t i = 0; code == CLI_OK && i < r->stores.count; i++)
        code = send_lost_stores(r, r->stores.survivors[i], /* starts */ 0);
    /* if region 1 is not in the plan, it has a majority, and its PD leader can remove stores */
    if (code == CLI_OK && (r->plan.count == 0 || r->plan.regions[0].region != 1))
        code = remove_lost_stores(r);
    if (code == CLI_OK && r->plan.count > 0)
        wait_for_timestamps(r);
    return code == CLI_OK ? keep_confirmed_and_plan_again(r) : code;
}

/* Recovers regions until none is left to recover. That may take several rounds: when logs are applied or nodes start
 * again, further regions may turn out to need recovery. */
static int run_rounds(struct recovery *r)
{
    int code = begin_recovery(r);
    for (int round = 0; code == CLI_OK && round < ROUNDS_MAX; round++) {
        code = check_confirmed(r);
        if (code == CLI_OK && r->plan.count == 0 &&
            !r->awaits_restart) { /* nothing is left to do */
            delete_old_replicas(r);
            return remove_lost_stores(r);
        }
        if (code == CLI_OK)
            code = wait_for_logs(r);
        if (code == CLI_OK) /* wait_for_logs() may have made a new plan */
            code = check_confirmed(r);
        if (code == CLI_OK)
            code = carry_out(r);
        if (code == CLI_OK)
            code = make_plan(r);
    }
    return code != CLI_OK
               ? code
               : cli_fail(r->cli, CLI_FAILED,
                          "some regions could not be recovered: see the logs of the nodes");
}

/* ---- The command -------------------------------------------------------------------------- */

/* Parses the argument of --lost into r->stores.lost. False: an error was printed, and `*code` is the exit code. */
static bool parse_lost(struct recovery *r, const char *text, int *code)
{
    char word[24];
    while (*text != '\0') {
        size_t len = strcspn(text, ", ");
        snprintf(word, sizeof word, "%.*s", (int)(len < 23 ? len : 23), text);
        if (r->stores.lost_count == RECOVER_LOST_MAX) {
            *code = cli_usage(r->cli, "--lost has more than %d stores", RECOVER_LOST_MAX);
            return false;
        }
        if (!cli_number(r->cli, "--lost", word, UINT64_MAX, &r->stores.lost[r->stores.lost_count++],
                        code))
            return false;
        text += len;
        text += strspn(text, ", ");
    }
    return true;
}

static int run_recover(struct cli *cli, int argc, char **argv)
{
    struct recovery r = { .cli = cli, .create_empty = cli_given(cli, "create-empty") != NULL };
    const char *lost = cli_given(cli, "lost");
    int code = CLI_OK;
    (void)argc, (void)argv;
    if (lost == NULL || lost[0] == '\0')
        return cli_usage(cli, "--lost names the stores that never come back, such as --lost 2,3");
    if (!parse_lost(&r, lost, &code))
        return code;
    code = find_stores(&r);
    if (code == CLI_OK)
        code = run_rounds(&r);
    bool keys_are_missing = r.plan.missing_count > 0;
    free_present_plan(&r);
    recover_plan_free(&r.confirmed);
    free_pages(r.confirmed_pages, r.confirmed_page_count);
    recover_stores_free(&r.stores);
    if (code == CLI_OK)
        fprintf(cli->err, "%s\n",
                keys_are_missing
                    ? "The lost stores are removed. Some keys are still missing: --create-empty "
                      "makes new regions for them."
                    : "The regions are back. flotilla region check shows when they have new "
                      "replicas.");
    return code;
}

static const struct cli_option options[] = {
    { "lost", 0, "STORES", "numbers of the stores that never come back, with commas between" },
    { "create-empty", 0, NULL, "make empty regions for keys of which no replica is left" },
    { "yes", 0, "NUMBER", "carry out the plan with this number without asking" },
    { 0 },
};

const struct cli_command cli_recover_commands[] = {
    { .name = "recover",
      .arguments = "",
      .summary = "bring back regions that have lost most of their replicas for good",
      .detail =
          "For stores that are destroyed. If they can be repaired, start them again instead: nothing is lost then.\n"
          "All other stores must run. The command prints for each region which replica is the most advanced one and how old it\n"
          "is, and asks for the number of this plan. Then the nodes start again, one after the other. The lost stores are\n"
          "removed from the cluster. An interrupted recovery is continued by running the command again.\n",
      .examples = "flotilla recover --lost 2,3\n",
      .options = options,
      .formats = true,
      .connects = true,
      .run = run_recover },
    { 0 },
};
