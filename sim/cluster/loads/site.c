#include "site.h"

#include <inttypes.h>
#include <stdarg.h>

#include "base/hlc.h"
#include "base/must.h"
#include "model/restore_mark.h"
#include "sim_cluster/replicas.h"

enum { DEFAULT_NS = 1, FAILURES_MAX = 3, KILL_STEPS = 600, UNSENT_ONE_IN = 8 };
static const uint64_t complete_timeout_ns = 240 * SECOND;

static uint64_t now_of(const struct site *s)
{
    return sim_cluster_now(s->load.cluster);
}

static bool has_faults(const struct site *s)
{
    return s->state == SITE_FILLING && now_of(s) < s->faults_until;
}

/* ---- Watching the command ---- */

static void note_targets(struct site *s, const struct value *order)
{
    const struct value *all = value_get(order, "namespaces");
    for (size_t i = 0; i < all->count; i++) {
        uint64_t id = value_get_u64(&all->items[i], "id", 0);
        if (id <= SIDE_NS_LAST)
            s->ids[id] = (uint32_t)value_get_u64(&all->items[i], "target", 0);
    }
}

static void note_final_names(struct site *s, const struct value *renames)
{
    memset(s->ids, 0, sizeof s->ids);
    s->ids[DEFAULT_NS] = DEFAULT_NS;
    for (uint32_t id = SIDE_NS_HASH; id <= SIDE_NS_LAST; id++)
        for (size_t i = 0; renames != NULL && i < renames->count; i++)
            if (bytes_equal(value_get_bytes(&renames->items[i], "name", BYTES("")),
                            BYTES(side_namespace_name(id))))
                s->ids[id] = (uint32_t)value_get_u64(&renames->items[i], "id", 0);
}

static void before(struct sim_program *p, struct sim_step step)
{
    struct site *s = p->user;
    if (has_faults(s) && prng_chance(&s->load.prng, 1, KILL_STEPS)) {
        sim_program_kill(p);
    } else if (sim_step_is(step, "write_standby") || sim_step_is(step, "write_backup")) {
        if (s->state == SITE_FILLING)
            note_targets(s, &step.in->items[step.in->count - 1]);
    } else if (sim_step_is(step, "RestoreEnd") && s->state == SITE_FILLING) {
        note_final_names(s, value_get(step.in, "namespaces"));
        s->state = SITE_HELD;
        sim_program_suspend(p, complete_timeout_ns / MS);
    }
}

static void note_record(struct site *s, const struct value *record)
{
    struct value *state = NULL;
    must(value_from_json(value_get_bytes(record, "state", BYTES("")), &state, NULL));
    uint64_t done = value_get_u64(state, "done", 0);
    if (s->was_promotable && value_get(record, "not_promotable") != NULL)
        side_fail(&s->load, "a standby can no longer be promoted");
    if (done < s->stamp)
        side_fail(&s->load, "a standby goes back from %" PRIu64 " to %" PRIu64, s->stamp, done);
    s->was_promotable = value_get(record, "not_promotable") == NULL;
    s->stamp = done;
    value_free(state);
}

static void after(struct sim_program *p, struct sim_step step, const struct value *result)
{
    struct site *s = p->user;
    if (sim_step_is(step, "open_backup"))
        s->stamp = value_get_u64(value_get(result, "head"), "stamp", 0);
    if (p == s->program && sim_step_is(step, "backup.record_standby") &&
        value_get_bool(result, "is_owner", false))
        note_record(s, step.in);
}

/* Keeps a sample of the requests for rows, and kills the command just before it sends some others. Only the fencing
 * token can refuse those, because no region has a record of them. */
static void sending(struct sim_program *p, uint16_t method, struct bytes request)
{
    struct site *s = p->user;
    if (method != NET_RESTORE_ROWS)
        return;
    if (has_faults(s) && s->unsent < SITE_UNSENT_MAX &&
        prng_chance(&s->load.prng, 1, UNSENT_ONE_IN)) {
        must_append(&s->late[SITE_SENT_MAX + s->unsent++], request);
        sim_program_kill(p);
        return;
    }
    uint64_t place = s->sent < SITE_SENT_MAX ? s->sent : prng_below(&s->load.prng, s->sent);
    s->sent++;
    if (place < SITE_SENT_MAX) {
        buf_clear(&s->late[place]);
        must_append(&s->late[place], request);
    }
}

/* ---- Running ---- */

struct site *site_new(struct chain *chain, struct sim_files *files)
{
    static const unsigned sizes[] = { 1, 1, 3, 4 };
    struct side_load *first = chain->load;
    struct site *s = must_calloc(1, sizeof *s);
    struct sim_cluster_config config = { .seed = prng_u64(&first->prng),
                                         .clients = 1,
                                         .scripts = true,
                                         .trace = sim_cluster_config(first->cluster)->trace,
                                         .log = sim_cluster_config(first->cluster)->log };
    config.nodes = sizes[prng_below(&first->prng, sizeof sizes / sizeof *sizes)];
    struct sim_cluster *c = sim_cluster_new(&config);
    *s = (struct site){
        .restarts_until = UINT64_MAX,
        .load = { .kind = first->kind, .all = first->all, .cluster = c },
        .chain = chain,
        .runner = { .main = first->all->program, .cluster = c, .files = files, .letter = 'q' }
    };
    prng_seed(&s->load.prng, config.seed);
    s->runner.prng = prng_fork(&s->load.prng, 1);
    for (unsigned i = 0; i < config.nodes; i++) /* the log must have room for the largest value */
        sim_cluster_node_config(c, i)->storage.segment_bytes = 1 << 20;
    (void)sim_world_run_for(sim_cluster_base_world(c), sim_cluster_now(first->cluster));
    sim_cluster_trace(c, "site", "another cluster begins, with %u nodes", config.nodes);
    s->start_at = now_of(s) + 3 * SECOND; /* the stores elect a leader */
    return s;
}

void site_restore(struct site *s, const char *fmt, ...)
{
    va_list args;
    va_start(args, fmt);
    vsnprintf(s->options, sizeof s->options, fmt, args);
    va_end(args);
    s->program = NULL;
    s->restarts_until = UINT64_MAX;
    s->failures = 0;
}

static void split_rows(struct site *s)
{
    uint8_t room[16];
    struct bytes key = side_split_key(s->load.all, &s->load.prng, room);
    uint32_t id = s->ids[load_u32_be(room)];
    store_u32_be(room, id);
    if (id != 0)
        (void)replicas_split_at(s->load.cluster, key);
}

static void attack(struct site *s)
{
    static bool (*const changes[])(struct sim_cluster * c, unsigned node, struct prng *prng) = {
        replicas_split,     replicas_merge,     replicas_transfer_leader,
        replicas_step_move, replicas_step_move,
    };
    struct sim_cluster *c = s->load.cluster;
    struct prng *p = &s->load.prng;
    unsigned node = side_random_node(&s->load);
    uint64_t kind = prng_below(p, 64);
    if (!sim_cluster_is_up(c, node))
        return;
    if (kind == 0)
        sim_cluster_crash(c, node, SIM_CRASH_RANDOM, SECOND);
    else if (kind == 1)
        sim_program_kill(s->program);
    else if (kind == 2)
        (void)sim_world_reset_streams(sim_cluster_world(c, node));
    else if (kind < 6 && replicas_find_system_leader(c, &node))
        (void)replicas_transfer_system_leader(c, node, p);
    else if (kind < 10)
        split_rows(s);
    else if (kind < 20)
        (void)changes[kind % (sizeof changes / sizeof *changes)](c, node, p);
}

/* Starts the command again, as a service manager or an operator would. */
static void supervise(struct site *s)
{
    static const struct sim_watcher watcher = { .before = before,
                                                .after = after,
                                                .sending = sending };
    struct sim_program *p = s->program;
    if (sim_program_runs(p) || (p != NULL && p->code == 0 && s->state == SITE_ENDING) ||
        now_of(s) < s->start_at || now_of(s) >= s->restarts_until)
        return;
    if (p != NULL && now_of(s) > s->faults_until + 10 * SECOND && ++s->failures > FAILURES_MAX) {
        side_fail(&s->load, "without faults, restore %s exits with %d: %s", s->options, p->code,
                  p->said);
        return;
    }
    /* The users and rules of the other loads are made for the first cluster. */
    s->program = sim_program_start(
        &s->runner, &watcher, s, "restore " SITE_REPOSITORY " --key " SITE_RESTORE_KEY " %s%s",
        s->options, s->load.all->is_alone ? "" : " --without-users --ignore-rules");
    s->start_at = now_of(s) + 2 * SECOND;
}

void site_advance(struct site *s, bool is_suspended)
{
    if (s == NULL || now_of(s) >= sim_cluster_now(s->chain->load->cluster))
        return;
    s->runner.is_suspended = is_suspended;
    s->runner.file_faults = has_faults(s) ? 200 : 0;
    if (has_faults(s))
        attack(s);
    supervise(s);
    sim_cluster_run(s->load.cluster, sim_cluster_now(s->chain->load->cluster) - now_of(s));
    if (s->runner.crash[0] != '\0')
        side_fail(&s->load, "%s", s->runner.crash);
}

/* ---- The end ---- */

static void ignore(struct side_load *, size_t, err_t, struct bytes)
{
}

static void was_read_early(struct side_load *load, size_t ns, err_t rc, struct bytes)
{
    load->checked += !side_is_passing(rc);
    if (rc != ERR_FAILED_PRECONDITION && !side_is_passing(rc))
        side_fail(load, "before RestoreEnd, a read of namespace %zu gets %s", ns, err_name(rc));
}

static void was_read(struct side_load *load, size_t, err_t rc, struct bytes)
{
    load->checked += rc == ERR_OK || rc == ERR_NOT_FOUND;
}

static void read_key(struct side_load *load, size_t ns)
{
    struct sim_client_op get = { .kind = SIM_CLIENT_GET,
                                 .ns = (uint32_t)ns,
                                 .key = tracker_name(0) };
    bool is_early = container_of(load, struct site, load)->state == SITE_HELD;
    side_send_op(load, side_random_node(load), &get, NULL, ns,
                 is_early ? was_read_early : was_read);
}

static void check_standby(struct site *s)
{
    for (size_t i = 0; i < SITE_LATE_MAX; i++)
        if (s->late[i].len > 0)
            side_send(&s->load, side_random_node(&s->load), NET_RESTORE_ROWS, &s->late[i], i,
                      ignore);
    side_wait(&s->load);
    if (!side_insist(&s->load, read_key, s->ids[prng_range(&s->load.prng, 1, SIDE_NS_LAST)]))
        side_fail(&s->load, "a standby does not answer");
}

static void compare_rows(struct site *s)
{
    struct side_backup copy = { 0 };
    struct buf rows = { 0 };
    struct backup_row row;
    if (!side_read_rows(s->load.all, s->load.cluster, &copy))
        side_fail(&s->load, "the rows of restore %s cannot be read", s->options);
    for (struct bytes in = buf_bytes(&copy.rows); backup_row_take(&in, &row);) {
        uint32_t id = SIDE_NS_LAST;
        while (id > 0 && s->ids[id] != row.ns)
            id--;
        row.ns = id;
        if (id != 0 && !(id == DEFAULT_NS && bytes_equal(row.key, BYTES(BACKUP_MARK))))
            must(backup_row_put(&rows, &row));
    }
    bool is_known = chain_compare(s->chain, s->stamp, buf_bytes(&rows),
                                  s->was_promotable ? "a standby" : "a restore");
    struct side_changes_counts *counts = &s->load.all->continuous;
    *(s->was_promotable ? &counts->standbys : &counts->restores) += is_known;
    buf_free(&copy.rows);
    buf_free(&rows);
}

/* A wrong clock may have left the stamps of the first cluster in the future. */
static void set_clocks(struct site *s)
{
    struct sim_cluster *c = s->load.cluster;
    uint64_t now_ms = env_wall(sim_cluster_client_env(c, 0)) / MS,
             ms = hlc_physical(s->chain->reach);
    for (unsigned i = 0; ms > now_ms && i < sim_cluster_config(c)->nodes; i++)
        sim_cluster_set_wall_offset(c, i, (int64_t)((ms - now_ms) * MS));
}

void site_complete(struct site *s)
{
    struct sim_cluster *first = s->chain->load->cluster;
    uint64_t until = sim_cluster_now(first) + complete_timeout_ns;
    set_clocks(s);
    while (side_loads_error(s->load.all) == NULL &&
           (s->state != SITE_ENDING || s->program->code != 0)) {
        if (s->state == SITE_HELD) {
            if (s->was_promotable)
                check_standby(s);
            compare_rows(s);
            s->state = SITE_ENDING;
            sim_program_wake(s->program);
        }
        if (sim_cluster_now(first) > until)
            side_fail(&s->load, "restore %s does not end: %s", s->options, s->program->said);
        sim_cluster_run(first, 100 * MS);
    }
    if (!side_insist(&s->load, read_key, DEFAULT_NS) ||
        !side_insist(&s->load, read_key, s->ids[SIDE_NS_TXN]))
        side_fail(&s->load, "after restore %s, the cluster does not serve", s->options);
}

void site_free(struct site *s)
{
    if (s == NULL)
        return;
    sim_runner_free(&s->runner);
    sim_cluster_run(s->load.cluster, 10 * MS); /* closes the last connections */
    sim_cluster_free(s->load.cluster);
    for (size_t i = 0; i < SITE_LATE_MAX; i++)
        buf_free(&s->late[i]);
    free(s);
}
