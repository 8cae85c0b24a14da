#include "recover/run.h"

#include <stdio.h>
#include <stdlib.h>

#include "base/must.h"

enum {
    ROUNDS_MAX = 10,
    PAUSE_MS = 200,
    STEP_DOWN_MS = 15000, /* within this time each leader that has lost its majority steps down */
    SETTLE_MS = 30000,    /* longest wait for elections, and for replicas that apply their logs */
    RESTART_MS = 120000,  /* longest wait for a node to start again */
    PLAN_PART_BYTES = 256 << 10, /* bytes of the plan in one recover.plan request */
};

struct recovery {
    const struct recover_host *host;
    struct recover_stores *stores;
    struct err *error;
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

static void pause_ms(const struct recovery *r, unsigned ms)
{
    r->host->pause(r->host->user, ms);
}

/* ---- Admin commands on a node ------------------------------------------------------------- */

/* Runs a verb on the node of a store. NULL: it failed, and r->error has the reason and its code. */
static struct value *run_verb(struct recovery *r, const struct recover_store *s, const char *verb,
                              const struct value *arguments)
{
    return r->host->call(r->host->user, s, verb, arguments, r->error);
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
                                   .damaged = value_get_bool(v, "damaged", false),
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
    r->pages = must_realloc(r->pages, (r->page_count + 1) * sizeof(struct value *));
    r->replicas = must_realloc(r->replicas, (r->replica_count + count + 1) * sizeof *r->replicas);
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
static err_t fetch_replicas(struct recovery *r, struct recover_store *s)
{
    struct bytes after = BYTES("");
    while (after.data != NULL) { /* until the last page */
        struct value arguments = { 0 };
        value_put_map(&arguments);
        value_put_bytes(value_set(&arguments, "after"), after);
        struct value *page = run_verb(r, s, "recover.inspect", &arguments);
        value_put_nil(&arguments);
        if (page == NULL)
            return r->error->code;
        s->starts = value_get_number(page, "starts", 0);
        after = add_page(r, page);
    }
    return ERR_OK;
}

/* Replaces r->replicas by the present replicas on all stores that are left. */
static err_t fetch_all_replicas(struct recovery *r)
{
    err_t rc = ERR_OK;
    free_present_plan(r);
    for (size_t i = 0; rc == ERR_OK && i < r->stores->count; i++)
        rc = fetch_replicas(r, r->stores->survivors[i]);
    if (rc == ERR_OK && r->replica_count == 0)
        rc = err_set(r->error, ERR_ABORTED,
                     "the stores that are left have no replica of any region");
    return rc;
}

/* ---- The stores --------------------------------------------------------------------------- */

/* Requests the list of stores from the node of store `s` (NULL: from the first node), and adds these stores to
 * r->stores. It is an error if a lost store is connected to the node, or if another store has the address of `s`. */
static err_t fetch_store_list(struct recovery *r, const struct recover_store *s)
{
    struct value *answer = run_verb(r, s, "recover.inspect", &(struct value){ .kind = VALUE_MAP });
    if (answer == NULL)
        return r->error->code;
    const struct value *list = value_get(answer, "stores");
    bool has_list = list != NULL && list->kind == VALUE_LIST;
    uint64_t lost_but_connected = has_list ? recover_stores_add(r->stores, list) : 0;
    uint64_t answering_store = value_get_u64(answer, "store", 0);
    value_free(answer);
    if (!has_list)
        return err_set(r->error, ERR_CORRUPTION, "the answer of recover.inspect has no stores");
    if (lost_but_connected != 0)
        return err_set(r->error, ERR_FAILED_PRECONDITION,
                       "store %llu is not lost: it answers. Nothing was done",
                       (unsigned long long)lost_but_connected);
    if (s != NULL && answering_store != s->id)
        return err_set(r->error, ERR_ABORTED, "%s is not store %llu but store %llu", s->address,
                       (unsigned long long)s->id, (unsigned long long)answering_store);
    return ERR_OK;
}

/* Requests the list of stores from every store that is left. Stores that these lists reveal are appended to r->stores,
 * so the loop asks them too. All must answer, because any store may have the best replica of a region. Fails if one of
 * them is still connected to a store that the user has named as lost. */
static err_t fetch_all_store_lists(struct recovery *r)
{
    err_t rc = ERR_OK;
    for (size_t i = 0; rc == ERR_OK && i < r->stores->count; i++)
        rc = fetch_store_list(r, r->stores->survivors[i]);
    return rc;
}

/* Finds all stores that are left. */
static err_t find_stores(struct recovery *r)
{
    err_t rc = fetch_store_list(r, NULL);
    if (rc == ERR_OK)
        rc = fetch_all_store_lists(r);
    for (size_t i = 0; rc == ERR_OK && i < r->stores->lost_count; i++)
        if (!r->stores->lost_known[i])
            rc = err_set(r->error, ERR_NOT_FOUND, "there is no store %llu; see flotilla store list",
                         (unsigned long long)r->stores->lost[i]);
    return rc;
}

/* ---- 2. The plan -------------------------------------------------------------------------- */

/* Reads the state of all replicas, and makes the plan from it. Repeats that for up to SETTLE_MS while regions elect a
 * leader, or are being split or merged. */
static err_t make_plan(struct recovery *r)
{
    for (unsigned waited = 0;; waited += PAUSE_MS) {
        err_t rc = fetch_all_replicas(r);
        if (rc != ERR_OK)
            return rc;
        /* A replica that still leads after STEP_DOWN_MS has a quorum: otherwise it would have stepped down. */
        for (size_t i = 0; i < r->replica_count; i++)
            r->replicas[i].has_quorum = r->replicas[i].leads && r->total_waited_ms >= STEP_DOWN_MS;
        recover_plan_make(r->replicas, r->replica_count, r->greatest_id,
                          r->create_empty ? recover_stores_lowest(r->stores) : 0, &r->plan);
        recover_plan_raise_epoch(&r->plan, r->greatest_epoch);
        if (r->plan.system_lost)
            return err_set(
                r->error, ERR_ABORTED,
                "no replica of region 1 is left, which has the namespaces and the list of "
                "stores: restore a backup. Nothing was done");
        if (r->plan.unsettled == 0)
            return ERR_OK;
        if (waited >= SETTLE_MS)
            return err_set(
                r->error, ERR_ABORTED,
                "%zu regions have a majority and no leader yet, or are being changed: try "
                "again later",
                r->plan.unsettled);
        pause_ms(r, PAUSE_MS);
        r->total_waited_ms += PAUSE_MS;
    }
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
        /* an error needs no message here: wait_for_logs() tries again, and has its own when it gives up */
        value_free(
            run_verb(r, recover_stores_find(r->stores, from->store), "recover.commit", &arguments));
        value_put_nil(&arguments);
        unapplied++;
    }
    return unapplied;
}

/* Waits until all chosen replicas have applied their logs. Makes the plan again after each pause, because a log may
 * split or merge regions. */
static err_t wait_for_logs(struct recovery *r)
{
    for (unsigned waited = 0; commit_logs(r) > 0; waited += PAUSE_MS) {
        if (waited >= SETTLE_MS)
            return err_set(
                r->error, ERR_ABORTED,
                "a replica cannot apply its log; see the logs of the nodes, then run the "
                "command again");
        pause_ms(r, PAUSE_MS);
        err_t rc = make_plan(r);
        if (rc != ERR_OK)
            return rc;
    }
    return ERR_OK;
}

/* ---- 4. Carrying out the plan ------------------------------------------------------------- */

static void add_text(struct buf *out, const char *text)
{
    must_append(out, BYTES(text));
}

/* Appends a key in hexadecimal digits, or "-" if there is none, to the line of a plan. */
static void add_key(struct buf *out, struct bytes hex)
{
    add_text(out, " ");
    must_append(out, hex.len > 0 ? hex : BYTES("-"));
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
static err_t send_part(struct recovery *r, struct recover_store *s, struct buf *text, bool first,
                       double starts)
{
    struct value arguments = { 0 };
    value_put_map(&arguments);
    value_put_bytes(value_set(&arguments, "text"), buf_bytes(text));
    value_put_bool(value_set(&arguments, "first"), first);
    value_put_u64(value_set(&arguments, "starts"), (uint64_t)starts);
    struct value *answer = run_verb(r, s, "recover.plan", &arguments);
    bool sent = answer != NULL;
    value_put_nil(&arguments);
    value_free(answer);
    buf_clear(text);
    return sent ? ERR_OK : r->error->code;
}

/* Sends a node the list of lost stores. From then on the node refuses messages from these stores. `starts` as for
 * send_part(). */
static err_t send_lost_stores(struct recovery *r, struct recover_store *s, double starts)
{
    struct buf text = { 0 };
    for (size_t i = 0; i < r->stores->lost_count; i++) {
        char line[40];
        snprintf(line, sizeof line, "lost %llu\n", (unsigned long long)r->stores->lost[i]);
        add_text(&text, line);
    }
    err_t rc = send_part(r, s, &text, /* first */ true, starts);
    buf_free(&text);
    return rc;
}

/* Sends a node the list of lost stores, and the regions that it recovers, in parts of about PLAN_PART_BYTES bytes. */
static err_t send_plan(struct recovery *r, struct recover_store *s)
{
    struct buf text = { 0 };
    err_t rc = send_lost_stores(r, s, s->starts);
    for (size_t i = 0; rc == ERR_OK && i < r->plan.count; i++) {
        if (r->plan.regions[i].store == s->id)
            add_region(&text, &r->plan, &r->plan.regions[i]);
        if (text.len >= PLAN_PART_BYTES)
            rc = send_part(r, s, &text, /* first */ false, s->starts);
    }
    if (rc == ERR_OK && text.len > 0)
        rc = send_part(r, s, &text, /* first */ false, s->starts);
    buf_free(&text);
    return rc;
}

/* Makes the node of a store start again, and waits until it answers with a higher start counter. */
static err_t restart(struct recovery *r, struct recover_store *s)
{
    const struct value nothing = { .kind = VALUE_MAP };
    struct value *answer = run_verb(r, s, "recover.restart", &nothing);
    bool restarted = false;
    if (answer == NULL)
        return err_wrap(r->error, ERR_ABORTED,
                        "store %llu has not started again: see its log, start it, then run the "
                        "command again. The request has failed",
                        (unsigned long long)s->id);
    value_free(answer);
    for (unsigned waited = 0; !restarted && waited < RESTART_MS; waited += PAUSE_MS) {
        pause_ms(r, PAUSE_MS);
        answer = run_verb(r, s, "recover.inspect", &nothing);
        restarted = answer != NULL && value_get_number(answer, "starts", 0) > s->starts;
        value_free(answer);
    }
    if (restarted)
        return ERR_OK;
    return err_set(
        r->error, ERR_ABORTED,
        "store %llu has not started again: see its log, start it, then run the command again",
        (unsigned long long)s->id);
}

/* Starts those nodes again for which recover_plan_cuts_replica_on() returns `cuts`, one after the other. */
static err_t restart_stores(struct recovery *r, bool cuts)
{
    err_t rc = ERR_OK;
    for (size_t i = 0; rc == ERR_OK && i < r->stores->count; i++) {
        struct recover_store *s = r->stores->survivors[i];
        if (recover_plan_cuts_replica_on(&r->plan, s->id) != cuts)
            continue;
        r->host->restarts(r->host->user, s->id);
        rc = restart(r, s);
    }
    return rc;
}

/* Sends every node its part of the plan, and then starts the nodes again, one after the other. */
static err_t carry_out(struct recovery *r)
{
    err_t rc = ERR_OK;
    for (size_t i = 0; rc == ERR_OK && i < r->stores->count; i++)
        rc = send_plan(r, r->stores->survivors[i]);
    if (rc == ERR_OK)
        rc = restart_stores(r, /* cuts */ true);
    return rc == ERR_OK ? restart_stores(r, /* cuts */ false) : rc;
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
            value_free(run_verb(r, recover_stores_find(r->stores, r->plan.obsolete[i]->store),
                                "recover.drop", &arguments));
            value_put_nil(&arguments);
        }
        pause_ms(r, PAUSE_MS);
        if (make_plan(r) != ERR_OK)
            return;
    }
}

/* ---- 5. The lost stores, and the order of all steps --------------------------------------- */

/* Removes the lost stores from the cluster. Each removal is tried for up to SETTLE_MS, because it needs a PD leader,
 * which may not be elected yet. */
static err_t remove_lost_stores(struct recovery *r)
{
    for (size_t i = 0; i < r->stores->lost_count; i++) {
        struct value arguments = { 0 }, *answer = NULL;
        value_put_map(&arguments);
        value_put_u64(value_set(&arguments, "id"), r->stores->lost[i]);
        value_put_bool(value_set(&arguments, "force"), true);
        for (unsigned waited = 0; answer == NULL && waited < SETTLE_MS; waited += PAUSE_MS) {
            answer = run_verb(r, r->stores->survivors[0], "store.remove", &arguments);
            if (answer == NULL)
                pause_ms(r, PAUSE_MS);
        }
        value_put_nil(&arguments);
        if (answer == NULL)
            return err_set(
                r->error, ERR_ABORTED,
                "the regions are back, but store %llu could not be removed: run flotilla "
                "store remove %llu --force",
                (unsigned long long)r->stores->lost[i], (unsigned long long)r->stores->lost[i]);
        value_free(answer);
    }
    return ERR_OK;
}

/* If region 1 is to be recovered, waits until all timestamps that the lost stores may have issued are in the past. The
 * leader of region 1 runs the timestamp oracle (TSO). Without this wait, the next leader could issue timestamps that
 * are lower than earlier ones. */
static void wait_for_timestamps(const struct recovery *r)
{
    if (r->plan.regions[0].region == 1) /* region 1 has the lowest keys, so it would be first */
        pause_ms(r, (unsigned)r->timestamp_wait_ms);
}

/* Moves the plan to `confirmed`, and makes a new one from the present state of the stores. */
static err_t keep_confirmed_and_plan_again(struct recovery *r)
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
static err_t check_confirmed(const struct recovery *r)
{
    return recover_plan_is_within(&r->plan, &r->confirmed)
               ? ERR_OK
               : err_set(
                     r->error, ERR_ABORTED,
                     "more regions have lost their majority since the plan was confirmed: run the "
                     "command again to see them");
}

/* Makes the first plan, and asks the user to confirm it. Then prepares the recovery: all stores that are left refuse
 * the lost ones from now on. If region 1 has not lost its majority, there is still a PD leader, and the lost stores are
 * removed from the cluster here. */
static err_t begin_recovery(struct recovery *r)
{
    err_t rc = make_plan(r);
    if (rc != ERR_OK)
        return rc;
    if (r->plan.count == 0 && r->plan.missing_count == 0 && !r->awaits_restart)
        return err_set(
            r->error, ERR_ALREADY_EXISTS,
            "every region has a majority without these stores: nothing is to be recovered. "
            "flotilla store remove removes them");
    if (!r->host->confirm(r->host->user, &r->plan, r->awaits_restart))
        return err_set(r->error, ERR_CANCELLED, "the plan was not confirmed");
    /* a lost store may have come back while the user was reading the plan */
    rc = fetch_all_store_lists(r);
    /* Make every node refuse the lost stores. They must never come back from here on, because the surviving replicas
     * are about to commit entries without a majority. */
    for (size_t i = 0; rc == ERR_OK && i < r->stores->count; i++)
        rc = send_lost_stores(r, r->stores->survivors[i], /* starts */ 0);
    /* if region 1 is not in the plan, it has a majority, and its PD leader can remove stores */
    if (rc == ERR_OK && (r->plan.count == 0 || r->plan.regions[0].region != 1))
        rc = remove_lost_stores(r);
    if (rc == ERR_OK && r->plan.count > 0)
        wait_for_timestamps(r);
    return rc == ERR_OK ? keep_confirmed_and_plan_again(r) : rc;
}

/* Recovers regions until none is left to recover. That may take several rounds: when logs are applied or nodes start
 * again, further regions may turn out to need recovery. */
static err_t run_rounds(struct recovery *r)
{
    err_t rc = begin_recovery(r);
    for (int round = 0; rc == ERR_OK && round < ROUNDS_MAX; round++) {
        rc = check_confirmed(r);
        if (rc == ERR_OK && r->plan.count == 0 && !r->awaits_restart) { /* nothing is left to do */
            delete_old_replicas(r);
            return remove_lost_stores(r);
        }
        if (rc == ERR_OK)
            rc = wait_for_logs(r);
        if (rc == ERR_OK) /* wait_for_logs() may have made a new plan */
            rc = check_confirmed(r);
        if (rc == ERR_OK)
            rc = carry_out(r);
        if (rc == ERR_OK)
            rc = make_plan(r);
    }
    return rc != ERR_OK ? rc
                        : err_set(r->error, ERR_ABORTED,
                                  "some regions could not be recovered: see the logs of the nodes");
}

err_t recover_run(const struct recover_host *host, struct recover_stores *stores, bool create_empty,
                  bool *keys_are_missing, struct err *e)
{
    struct recovery r = {
        .host = host, .stores = stores, .error = e, .create_empty = create_empty
    };
    err_t rc = find_stores(&r);
    if (rc == ERR_OK)
        rc = run_rounds(&r);
    if (rc == ERR_OK)
        *keys_are_missing = r.plan.missing_count > 0;
    free_present_plan(&r);
    recover_plan_free(&r.confirmed);
    free_pages(r.confirmed_pages, r.confirmed_page_count);
    return rc;
}
