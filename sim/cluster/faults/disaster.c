#include "sim_cluster/disaster.h"

#include <inttypes.h>
#include <string.h>

#include "base/duration.h"
#include "command.h"
#include "disaster_rows.h"
#include "recover/run.h"
#include "region/region.h"
#include "sim_cluster/replicas.h"

enum { RUNS_MAX = 5 }; /* of flotilla recover */

struct disaster {
    struct sim_cluster *c;
    struct prng prng;
    struct disaster_counts *counts;
    struct disaster_rows *rows;
    unsigned nodes;
    uint64_t stores[SIM_CLUSTER_NODES_MAX]; /* by node */
    bool lost[SIM_CLUSTER_NODES_MAX];
    unsigned plans; /* that were confirmed */
    /* the running command */
    unsigned endpoint;
    unsigned
        interrupt_in; /* it is interrupted after so many verbs that change something; 0: never */
    bool killed;
};

static unsigned random_node(struct disaster *d, bool lost)
{
    unsigned node;
    do
        node = (unsigned)prng_below(&d->prng, d->nodes);
    while (d->lost[node] != lost);
    return node;
}

/* Runs the cluster with few writes: after the loss, most of them only wait. */
static void pass_time(struct disaster *d, uint64_t ns)
{
    disaster_rows_load(d->rows, ns, /* pause_ns */ 500 * MS);
}

static void crash(struct disaster *d, unsigned node, uint64_t down_ns)
{
    enum sim_crash how = prng_chance(&d->prng, 1, 4) ? SIM_CRASH_KILL : SIM_CRASH_RANDOM;
    sim_cluster_crash(d->c, node, how, down_ns);
}

/* Runs the cluster until `check` returns ERR_OK, for at most `seconds`. Returns its last result. */
static err_t wait_for(struct disaster *d, err_t (*check)(struct disaster *d, struct err *e),
                      unsigned seconds, struct err *e)
{
    err_t rc;
    while ((rc = check(d, e)) != ERR_OK && seconds-- > 0)
        sim_cluster_run(d->c, SECOND);
    return rc;
}

static err_t check_survivors_run(struct disaster *d, struct err *e)
{
    for (unsigned i = 0; i < d->nodes; i++)
        if (!d->lost[i] && !sim_cluster_is_up(d->c, i))
            return err_set(e, ERR_UNAVAILABLE, "n%u does not start: %s", i + 1,
                           sim_cluster_start_error(d->c, i));
    return ERR_OK;
}

/* ---- The loss ------------------------------------------------------------------------------------------------ */

static bool has_region_1(struct disaster *d, unsigned node)
{
    struct region_info info;
    return sim_cluster_is_up(d->c, node) &&
           region_info(node_regions(sim_cluster_node(d->c, node)), REGION_SYSTEM, &info) == ERR_OK;
}

/* Chooses at least two stores, if then one is left. One with region 1 is left. */
static void choose_lost(struct disaster *d)
{
    unsigned spared;
    do
        spared = random_node(d, /* lost */ false);
    while (!has_region_1(d, spared));
    for (uint64_t count = prng_range(&d->prng, d->nodes > 2 ? 2 : 1, d->nodes - 1); count > 0;) {
        unsigned node = random_node(d, /* lost */ false);
        d->lost[node] = node != spared;
        count -= node != spared;
    }
}

/* Makes a survivor fall behind: it crashes, or gets no messages from some nodes. */
static void hinder_survivor(struct disaster *d)
{
    unsigned node = random_node(d, /* lost */ false);
    bool crashes = prng_chance(&d->prng, 1, 4), from_all = prng_chance(&d->prng, 1, 2);
    sim_cluster_trace(d->c, "loss", "n%u falls behind", node + 1);
    if (crashes)
        crash(d, node, 10 * SECOND);
    for (unsigned from = 0; from < d->nodes && !crashes; from++)
        if (from_all || prng_chance(&d->prng, 1, 2))
            sim_cluster_cut_link(d->c, from, node);
}

/* Runs the load with changes of regions. The last ones are still under way when it ends. */
static void change_regions(struct disaster *d)
{
    static bool (*const changes[])(struct sim_cluster *, unsigned, struct prng *) = {
        replicas_split, replicas_merge, replicas_merge, replicas_step_move, replicas_transfer_leader
    };
    for (uint64_t left = prng_range(&d->prng, 10, 100); left > 0; left--) {
        unsigned node = (unsigned)prng_below(&d->prng, d->nodes);
        size_t change = (size_t)prng_below(&d->prng, sizeof changes / sizeof *changes);
        if (prng_chance(&d->prng, 1, 40))
            hinder_survivor(d);
        (void)changes[change](d->c, node, &d->prng);
        /* a burst at the end leaves acknowledged writes that the survivors do not know to be committed */
        disaster_rows_load(d->rows, prng_below(&d->prng, left > 3 ? 200 * MS : 3 * MS),
                           left > 3 ? 30 * MS : MS / 5);
    }
}

static void lose_stores(struct disaster *d)
{
    for (unsigned i = 0; i < d->nodes; i++) {
        if (!d->lost[i])
            continue;
        sim_cluster_trace(d->c, "loss", "n%u is lost", i + 1);
        sim_cluster_keep_down(d->c, i);
        crash(d, i, 0);
    }
    disaster_rows_stores_are_lost(d->rows);
    sim_cluster_restore_links(d->c);
    d->counts->losses++;
}

/* ---- The operator's terminal --------------------------------------------------------------------------------- */

/* Runs a command, and returns its result. NULL: it has failed. */
static struct value *run_command(struct disaster *d, unsigned node, const char *name,
                                 const struct value *arguments, struct err *e)
{
    struct value *copy = value_new(VALUE_NIL), *result = NULL;
    value_put_copy(copy, arguments);
    struct sim_command *command = sim_command_start(d->c, node, name, copy);
    do
        pass_time(d, MS);
    while (!sim_command_has_ended(command));
    if (command->rc != ERR_OK)
        err_set(e, ERR_IO, "%s on n%u: %s", name, node + 1, command->error);
    else
        result = command->result != NULL ? command->result : value_new(VALUE_NIL);
    if (result != NULL)
        command->result = NULL;
    sim_command_free(command);
    return result;
}

/* Kills the command, or makes a node lose power soon. That may be while it carries out its plan. */
static void interrupt(struct disaster *d, unsigned node)
{
    struct sim_disk *disk = sim_cluster_disk(d->c, node);
    d->counts->interruptions++;
    d->killed = prng_chance(&d->prng, 1, 2);
    sim_cluster_trace(d->c, "loss", d->killed ? "recover is killed" : "a power cut is near");
    if (!d->killed)
        sim_disk_stop_at(disk, sim_disk_effects(disk) + prng_range(&d->prng, 1, 60));
}

static struct value *call(void *user, const struct recover_store *store, const char *verb,
                          const struct value *arguments, struct err *e)
{
    struct disaster *d = user;
    unsigned node = store != NULL ? 0 : d->endpoint;
    if (d->killed) {
        err_set(e, ERR_IO, "the command was killed");
        return NULL;
    }
    while (store != NULL && node + 1 < d->nodes && d->stores[node] != store->id)
        node++;
    if (store != NULL && d->stores[node] != store->id && sim_cluster_config(d->c)->gateway)
        node = sim_cluster_gateway(d->c);
    struct value *result = run_command(d, node, verb, arguments, e);
    if (strcmp(verb, "recover.inspect") == 0)
        return result;
    sim_cluster_trace(d->c, "loss", "%s on n%u -> %s", verb, node + 1,
                      result != NULL ? "OK" : e->msg);
    if (d->interrupt_in > 0 && --d->interrupt_in == 0)
        interrupt(d, node);
    return result;
}

static void pause_ms(void *user, unsigned ms)
{
    struct disaster *d = user;
    pass_time(d, d->killed ? 0 : ms * MS);
}

static bool confirm(void *user, const struct recover_plan *plan, bool interrupted)
{
    struct disaster *d = user;
    (void)interrupted;
    for (const struct recover_region *r = plan->regions; r < plan->regions + plan->count; r++)
        sim_cluster_trace(d->c, "loss",
                          "plan: region %" PRIu64 " [%.*s, %.*s) on store %" PRIu64 "%s", r->region,
                          (int)r->start.len, r->start.data, (int)r->end.len,
                          r->end.len > 0 ? (const char *)r->end.data : "", r->store,
                          r->from == NULL ? ", empty"
                          : r->cut        ? ", cut"
                                          : "");
    if (++d->plans == 1) {
        d->counts->regions += plan->count;
        d->counts->ranges_lost += plan->missing_count;
    }
    disaster_rows_confirm(d->rows, plan);
    return true;
}

static void restarts(void *user, uint64_t store)
{
    (void)user, (void)store;
}

/* ---- The recovery -------------------------------------------------------------------------------------------- */

/* Runs flotilla recover once. ERR_NOT_FOUND also if keys are still missing. */
static err_t run_recover(struct disaster *d, bool create_empty, struct err *e)
{
    const struct recover_host host = { call, pause_ms, confirm, restarts, d };
    struct recover_stores stores = { 0 };
    bool keys_are_missing = false;
    for (unsigned i = 0; i < d->nodes; i++)
        if (d->lost[i])
            stores.lost[stores.lost_count++] = d->stores[i];
    d->endpoint = random_node(d, /* lost */ false);
    d->killed = false;
    err_t rc = recover_run(&host, &stores, create_empty, &keys_are_missing, e);
    recover_stores_free(&stores);
    if (rc == ERR_OK && keys_are_missing)
        rc = err_set(e, ERR_NOT_FOUND, "keys are still missing");
    sim_cluster_trace(d->c, "loss", "recover has ended: %s", rc == ERR_OK ? "OK" : e->msg);
    for (unsigned i = 0; i < d->nodes; i++)
        if (!sim_disk_stopped(sim_cluster_disk(d->c, i)))
            sim_disk_stop_at(sim_cluster_disk(d->c, i), /* never */ 0);
    sim_cluster_run(d->c, 100 * MS); /* a machine whose disk has stopped crashes */
    return rc;
}

/* The advice of a recovery that finds nothing to do. */
static err_t remove_lost_stores(struct disaster *d, struct err *e)
{
    err_t rc = ERR_OK;
    for (unsigned i = 0; rc == ERR_OK && i < d->nodes; i++) {
        if (!d->lost[i])
            continue;
        struct value *arguments = value_new(VALUE_MAP);
        value_set_u64(arguments, "id", d->stores[i]);
        value_set_bool(arguments, "force", true);
        struct value *result = run_command(d, d->endpoint, "store.remove", arguments, e);
        rc = result != NULL ? ERR_OK : e->code;
        value_free(result);
        value_free(arguments);
    }
    return rc;
}

/* Runs flotilla recover until it succeeds. The first runs may be interrupted, or lack --create-empty. */
static err_t recover(struct disaster *d, struct err *e)
{
    /* a machine without power closes no connections, so at first its store seems to answer */
    uint64_t silent_at = sim_cluster_now(d->c) + 30 * SECOND;
    for (unsigned run = 0;;) {
        bool create_empty = run >= 2 || prng_chance(&d->prng, 1, 2);
        d->interrupt_in =
            run < 3 && prng_chance(&d->prng, 1, 2) ? (unsigned)prng_range(&d->prng, 1, 10) : 0;
        err_t rc = wait_for(d, check_survivors_run, 30, e);
        if (rc != ERR_OK || (rc = run_recover(d, create_empty, e)) == ERR_OK)
            return rc;
        if (rc == ERR_ALREADY_EXISTS)
            return wait_for(d, remove_lost_stores, 30, e);
        run += rc != ERR_FAILED_PRECONDITION || sim_cluster_now(d->c) >= silent_at;
        if (run == RUNS_MAX)
            return err_wrap(e, rc, "flotilla recover fails again and again");
        pass_time(d, prng_below(&d->prng, 5 * SECOND));
    }
}

/* ---- After the recovery -------------------------------------------------------------------------------------- */

static err_t check_rows(struct disaster *d, const char *when, struct err *e)
{
    sim_cluster_trace(d->c, "loss", "checks %s", when);
    err_t rc = wait_for(d, check_survivors_run, 60, e);
    if (rc == ERR_OK)
        rc = disaster_rows_check(d->rows, e);
    return rc == ERR_OK ? rc : err_wrap(e, rc, "%s", when);
}

static err_t check_after_power_cut(struct disaster *d, struct err *e)
{
    for (unsigned i = 0; i < d->nodes; i++)
        sim_cluster_crash(d->c, i, SIM_CRASH_RANDOM, SECOND);
    return check_rows(d, "after the recovery and a power cut", e);
}

static err_t check_lost_store_is_refused(struct disaster *d, struct err *e)
{
    unsigned node = random_node(d, /* lost */ true);
    if (sim_cluster_start(d->c, node, e) != ERR_OK)
        return err_wrap(e, e->code, "the lost n%u does not start", node + 1);
    for (unsigned tries = 0; tries < 300 && sim_cluster_is_up(d->c, node); tries++)
        sim_cluster_run(d->c, 100 * MS);
    return !sim_cluster_is_up(d->c, node) && sim_cluster_exit_code(d->c, node) == NODE_EXIT_STORE
               ? ERR_OK
               : err_set(e, ERR_FAILED_PRECONDITION,
                         "the lost n%u has come back, and is not refused", node + 1);
}

/* Replaces the lost machines by empty ones, which join the survivors. */
static void add_machines(struct disaster *d)
{
    const char *survivor = sim_cluster_address(d->c, random_node(d, /* lost */ false));
    for (unsigned i = 0; i < d->nodes; i++) {
        struct config *config = sim_cluster_node_config(d->c, i);
        if (!d->lost[i])
            continue;
        sim_cluster_replace_disk(d->c, i);
        config->cluster.count = 0;
        snprintf(config->cluster.join, sizeof config->cluster.join, "%s", survivor);
        sim_cluster_allow_restart(d->c, i);
        d->lost[i] = false;
    }
}

static err_t check_repaired(struct disaster *d, struct err *e)
{
    char why[256];
    if (!replicas_agree(d->c, why, sizeof why))
        return err_set(e, ERR_FAILED_PRECONDITION, "after new machines have joined: %s", why);
    err_t rc = disaster_rows_check_replicas(d->rows, e);
    if (rc != ERR_OK)
        return rc;
    struct sim_command *command = sim_command_start(d->c, d->endpoint, "region.check", NULL);
    while (!sim_command_has_ended(command))
        sim_cluster_run(d->c, 10 * MS);
    if (!value_get_bool(command->result, "ok", false)) {
        struct buf json = { 0 };
        if (command->result != NULL)
            (void)!value_to_json(command->result, /* pretty */ false, &json);
        rc = err_set(e, ERR_FAILED_PRECONDITION, "region check says: %s%.*s", command->error,
                     (int)json.len, json.len > 0 ? (const char *)json.data : "");
        buf_free(&json);
    }
    sim_command_free(command);
    return rc;
}

/* Everything after the loss. */
static err_t recover_and_check(struct disaster *d, struct err *e)
{
    bool has_system = false;
    pass_time(d, prng_below(&d->prng, 10 * SECOND));
    err_t rc = wait_for(d, check_survivors_run, 30, e);
    for (unsigned i = 0; i < d->nodes; i++)
        has_system = has_system || has_region_1(d, i);
    if (rc != ERR_OK ||
        !has_system) /* region 1 has just moved to lost stores: only a backup helps */
        return rc;
    if ((rc = recover(d, e)) != ERR_OK || (rc = check_rows(d, "after the recovery", e)) != ERR_OK ||
        (rc = check_after_power_cut(d, e)) != ERR_OK ||
        (rc = check_lost_store_is_refused(d, e)) != ERR_OK)
        return rc;
    add_machines(d);
    if ((rc = wait_for(d, check_repaired, 180, e)) != ERR_OK ||
        (rc = check_rows(d, "after the repair", e)) != ERR_OK)
        return rc;
    d->counts->recovered += d->plans > 0;
    return ERR_OK;
}

err_t disaster_run(struct sim_cluster *c, uint64_t seed, struct disaster_counts *counts,
                   struct err *e)
{
    struct disaster d = { .c = c, .counts = counts, .nodes = sim_cluster_config(c)->nodes };
    prng_seed(&d.prng, ~seed);
    for (unsigned i = 0; i < d.nodes; i++)
        d.stores[i] = storage_ident(node_storage(sim_cluster_node(c, i)))->store_id;
    d.rows = disaster_rows_new(c, prng_fork(&d.prng, 1));
    choose_lost(&d);
    change_regions(&d);
    lose_stores(&d);
    err_t rc = recover_and_check(&d, e);
    disaster_rows_free(d.rows);
    return rc;
}
