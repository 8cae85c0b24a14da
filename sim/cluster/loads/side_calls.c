/* Runs callers of procedures (sim_txn/load.h) on the keys of the transactions, in bursts like these. Meanwhile an
 * administrator pushes revisions of their app, and rolls them back. Once a push has ended, no call may begin with an
 * earlier revision. */
#include "side_int.h"

#include "command.h"
#include "region/region.h"
#include "sim_storm/limits.h"
#include "storage/apps.h"

enum { LAST_TAG = SIM_TXN_TAGS - 1 }; /* of the revision that is pushed after the faults */
enum { ROLLBACK = SIM_TXN_TAGS };     /* in place of a tag */

struct calls {
    struct side_load load;
    struct sim_txn_host host;
    struct sim_txn_callers *callers;
    unsigned count, tags; /* of callers; of all revisions so far */
    unsigned burst, left; /* requests: the most of one burst; those that this one may still begin */
    struct sim_command *command;
    bool asks_history; /* `command` does */
    uint64_t base;     /* the revision in force, according to the last history */
    uint64_t
        pushed; /* the revision of the last change, if that was a push that has not ended; else 0 */
    unsigned pushed_tag;
    struct seen {
        uint64_t since, version; /* the newest revision that a key's region had; its epoch then */
    } seen[TRACKER_KEYS];
};

static struct calls *calls_of(struct side_load *load)
{
    return container_of(load, struct calls, load);
}

static void let_all_act(struct calls *s)
{
    for (unsigned i = 0; i < s->count; i++)
        sim_txn_caller_act(s->callers, i);
}

static void answered(struct side_load *load, size_t item, err_t rc, struct bytes response)
{
    struct calls *s = calls_of(load);
    sim_txn_callers_answer(s->callers, item, rc, response);
    if (s->left > 0 && --s->left > 0)
        let_all_act(s);
}

static void send(void *load, size_t item, uint16_t method, struct buf *body)
{
    side_send(load, side_random_node(load), method, body, item, answered);
}

static void open_callers(struct calls *s)
{
    struct side_load *load = &s->load;
    s->host = side_txn_host(load, send);
    s->count =
        load->all->is_dense ? (unsigned)prng_range(&load->prng, 3, SIDE_REQUESTS_MAX - 1) : 3;
    s->burst = load->all->is_dense ? (unsigned)limits_random(&load->prng, 64, 1024) : 1;
    s->burst = load->all->is_short ? SIDE_SHORT_BURST : s->burst;
    s->callers = sim_txn_callers_new(&s->host, s->count);
}

static void run_command(struct calls *s, const char *name, unsigned tag)
{
    struct value *arguments = value_new(VALUE_MAP);
    char ns[16];
    snprintf(ns, sizeof ns, "side%u", SIDE_NS_TXN);
    value_set_text(arguments, "namespace", ns);
    if (strcmp(name, "app.push") == 0) {
        sim_txn_app_files(tag, value_set(arguments, "files"));
        s->tags |= 1u << tag;
    }
    s->asks_history = strcmp(name, "app.history") == 0;
    if (!s->asks_history) {
        sim_txn_callers_allow(s->callers, s->tags);
        s->pushed = 0;
        s->pushed_tag = tag;
    }
    if (!s->asks_history && tag != LAST_TAG) /* so that a late change cannot follow a later one */
        value_set_u64(arguments, "base", s->base);
    sim_command_free(s->command);
    s->command = sim_command_start(s->load.cluster, side_random_node(&s->load), name, arguments);
}

bool side_push_has_ended(const struct value *history, uint64_t revision)
{
    const struct value *nodes = value_get(history, "nodes");
    bool is_loaded = false;
    for (size_t i = 0; i < nodes->count; i++) {
        if (value_get_u64(&nodes->items[i], "revision", 0) >= revision)
            is_loaded = true;
        else if (value_get_bool(&nodes->items[i], "is_up", true))
            return false;
    }
    return is_loaded;
}

static void take_result(struct calls *s)
{
    const struct value *result = s->command->result, *revisions = value_get(result, "revisions");
    if (s->command->rc != ERR_OK)
        return;
    if (!s->asks_history) {
        s->base = value_get_u64(result, "revision", 0);
        s->pushed = s->pushed_tag != ROLLBACK ? s->base : 0;
        return;
    }
    s->base = revisions->count > 0 ? value_get_u64(&revisions->items[0], "revision", 0) : 0;
    if (s->pushed != 0 && side_push_has_ended(result, s->pushed))
        sim_txn_callers_allow(s->callers, 1u << s->pushed_tag);
}

/* The revision of a key's region never gets older, whatever is split and merged (storage/apps.h). A leader would fetch
 * a lost one again before a call notices, so the replicas are read directly, while they apply nothing. */
static void check_revision(struct calls *s, struct node *n, unsigned key)
{
    struct seen *seen = &s->seen[key];
    struct region_info r;
    uint8_t room[16];
    uint64_t since;
    if (region_info_at(node_regions(n), tracker_encoded_key(SIDE_NS_TXN, key, room), &r) !=
            ERR_OK ||
        r.applied != r.committed || r.fenced || r.broken ||
        storage_app_since(node_storage(n), r.id, SIDE_NS_TXN, STORAGE_APP_PROCEDURES, &since,
                          &(struct err){ 0 }) != ERR_OK)
        return;
    if (since > seen->since)
        *seen = (struct seen){ since, r.version };
    else if (since < seen->since && r.version > seen->version)
        side_fail(&s->load, "a split or merge has left key %u an older revision", key);
}

static void act(struct side_load *load)
{
    struct calls *s = calls_of(load);
    if (!load->all->has_calls)
        return;
    if (s->callers == NULL)
        open_callers(s);
    struct node *n = sim_cluster_node(load->cluster, side_random_node(load));
    for (unsigned key = 0; n != NULL && key < TRACKER_KEYS; key++)
        check_revision(s, n, key);
    if (s->command == NULL || sim_command_has_ended(s->command)) {
        if (s->command != NULL)
            take_result(s);
        bool knows_base = s->command == NULL || s->asks_history || s->command->rc == ERR_OK;
        if (!knows_base || !prng_chance(&load->prng, 1, load->checked == 0 ? 1 : 8))
            run_command(s, "app.history", /* tag */ 0);
        else if (load->checked > 0 && prng_chance(&load->prng, 1, 3))
            run_command(s, "app.rollback", ROLLBACK);
        else
            run_command(s, "app.push", (unsigned)prng_below(&load->prng, LAST_TAG));
    }
    s->left = (unsigned)prng_below(&load->prng, s->burst);
    let_all_act(s);
}

/* Returns false if no push succeeds. */
static bool push_last_revision(struct calls *s)
{
    for (unsigned seconds = 0; seconds < 120; seconds++) {
        sim_cluster_run(s->load.cluster, SECOND);
        if (!sim_command_has_ended(s->command))
            continue;
        if ((s->tags >> LAST_TAG) && s->command->rc == ERR_OK)
            return true;
        run_command(s, "app.push", LAST_TAG);
    }
    return false;
}

static void finish(struct side_load *load)
{
    struct calls *s = calls_of(load);
    if (s->callers == NULL)
        return;
    s->left = 0;
    sim_cluster_give_time(load->cluster);
    if (!push_last_revision(s)) {
        side_fail(load, "after all faults ended, no app can be pushed: %s", s->command->error);
        return;
    }
    sim_cluster_run(load->cluster, 10 * SECOND);
    sim_txn_callers_allow(s->callers, 1u << LAST_TAG);
    load->timeout_ns = 60 * SECOND;
    while (!sim_txn_callers_finish(s->callers, sim_cluster_now(load->cluster)))
        sim_cluster_run(load->cluster, 50 * MS);
}

static void free_calls(struct side_load *load)
{
    sim_command_free(calls_of(load)->command);
    sim_txn_callers_free(calls_of(load)->callers);
}

const struct side_ops side_calls = { .size = sizeof(struct calls),
                                     .pause_ns = 8 * SECOND,
                                     .dense_pause_ns = 3 * SECOND,
                                     .overlaps = true,
                                     .act = act,
                                     .finish = finish,
                                     .free = free_calls };
