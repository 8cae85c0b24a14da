/* Runs callers of procedures (sim_txn/load.h) on the keys of the transactions, in bursts like these. Meanwhile an
 * administrator pushes revisions of their app, and rolls them back. */
#include "side_int.h"

#include "command.h"
#include "sim_storm/limits.h"

enum { LAST_TAG = SIM_TXN_TAGS - 1 }; /* of the revision that is pushed after the faults */

struct calls {
    struct side_load load;
    struct sim_txn_host host;
    struct sim_txn_callers *callers;
    unsigned count, tags; /* of callers; of all revisions so far */
    unsigned burst, left; /* requests: the most of one burst; those that this one may still begin */
    struct sim_command *command;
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

static void change_app(struct calls *s, const char *name, unsigned tag)
{
    struct value *arguments = value_new(VALUE_MAP);
    char ns[16];
    snprintf(ns, sizeof ns, "side%u", SIDE_NS_TXN);
    value_set_text(arguments, "namespace", ns);
    if (strcmp(name, "app.push") == 0) {
        sim_txn_app_files(tag, value_set(arguments, "files"));
        sim_txn_callers_allow(s->callers, s->tags |= 1u << tag);
    }
    sim_command_free(s->command);
    s->command = sim_command_start(s->load.cluster, side_random_node(&s->load), name, arguments);
}

static void act(struct side_load *load)
{
    struct calls *s = calls_of(load);
    if (!load->all->has_calls)
        return;
    if (s->callers == NULL)
        open_callers(s);
    if (s->command == NULL || (sim_command_has_ended(s->command) &&
                               prng_chance(&load->prng, 1, load->checked == 0 ? 1 : 8))) {
        bool goes_back = load->checked > 0 && prng_chance(&load->prng, 1, 3);
        change_app(s, goes_back ? "app.rollback" : "app.push",
                   (unsigned)prng_below(&load->prng, LAST_TAG));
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
        change_app(s, "app.push", LAST_TAG);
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
