/* Runs `flotilla backup follow` and `backup run` while the faults go on (docs/internals/changes.md). They are killed,
 * suspended and sent SIGTERM, and their storage fails.
 *
 *   backup follow --> files --+--> program/reader.lua --> chain.h: are these the changes that the cluster has made?
 *                             '--> restore --follow, --promote, --at --> site.h: are these the rows of that time?
 *
 * 1. The repository gets no gap, also after a long absence. The only excuse is a store that has met a limit or lost
 *    data in that span, or did not know the repository yet, while no other store has all changes of the span. No store
 *    drops a change that the repository lacks without such a cause.
 * 2. The process tells the cluster of no change that the repository lacks.
 * 3. After the faults the repository and the standby reach the present, and SIGTERM ends the process cleanly.
 * 4. When all repositories are retired, the stores free the space of their changes. */
#include "side_int.h"

#include <inttypes.h>
#include <time.h>

#include "base/hlc.h"
#include "base/must.h"
#include "base/u64.h"
#include "command.h"
#include "lost_changes.h"
#include "region/change_log.h"
#include "region/region.h"
#include "sim_storm/limits.h"
#include "site.h"

#define CHANGES_PATH     "/store/changes"
#define OTHER_REPOSITORY SIM_PROGRAM_ROOT "other"
#define BACKUP_KEY       SIM_PROGRAM_ROOT "backup.key"

enum { SIGNAL_STEPS = 1500, WAKE_MS = 3600000 };
static const uint64_t tick_ns = 100 * MS, catch_up_timeout_ns = 240 * SECOND;

/* A process that runs as a service. */
struct follower {
    struct sim_program *program;
    uint64_t start_at; /* true time, if it does not run */
};

struct changes {
    struct side_load load;
    struct sim_files files;
    struct sim_runner runner; /* `main` NULL: the load has not begun */
    struct env_timer timer;
    uint64_t faults_until; /* true time */
    uint64_t busy_ms;      /* about the same, since 1970 */
    bool rests; /* the commands are suspended from the end of the faults until the final checks */
    struct follower own, other; /* the second has a repository of its own, which is not checked */
    struct sim_program *backup, *reader;
    struct value unread; /* the paths of new change files */
    size_t read;         /* of these */
    struct chain chain;
    bool restores;     /* at the end, into a new site */
    struct site *site; /* NULL: none */
    bool is_abandoned; /* the standby's command is not started again */

    uint64_t reported;  /* the process has let the stores drop the changes up to here */
    bool is_registered; /* the cluster has saved such a report */
    /* A bit for each store that has known the repository, and had the changes that it lacked. */
    uint32_t keeping;
    uint64_t made;       /* the stamp of the last backup that was uploaded */
    uint64_t good;       /* that of the last one with a manifest */
    uint64_t restorable; /* that of an early good one in the chain; below chain.start: none */
    bool has_incomplete_backup;
    bool has_wrong_times; /* a file's times are not those of its stamps */
};

static struct changes *changes_of(struct side_load *load)
{
    return container_of(load, struct changes, load);
}

static uint64_t now_of(const struct changes *c)
{
    return sim_cluster_now(c->load.cluster);
}

static bool has_backup(const struct changes *c)
{
    return c->chain.start != 0 && c->restorable >= c->chain.start;
}

/* ---- Gaps ---------------------------------------------------------------------------------------------------- */

static bool keeps_for_repository(struct changes *c, struct node *node)
{
    struct buf notes = { 0 };
    uint64_t after = region_change_log_kept_after(node_regions(node)), reach = c->chain.reach;
    bool keeps = c->is_registered && after != 0 && after <= reach &&
                 storage_changes_notes(node_storage(node), reach, &notes) <= reach &&
                 notes.len == 0;
    buf_free(&notes);
    return keeps;
}

static bool is_protected(const struct changes *c)
{
    return c->keeping == (1u << sim_cluster_config(c->load.cluster)->nodes) - 1;
}

/* Returns true if a store alone has all changes above the chain, so that the losses of others excuse nothing. */
static bool has_all_changes(struct changes *c, unsigned i)
{
    struct node *node = sim_cluster_node(c->load.cluster, i);
    const struct lost_changes *lost = sim_cluster_lost_changes(c->load.cluster, i);
    struct region_info info = { .end = bytes_from("\0\0\0\0", 4) }; /* the lowest encoded key */
    if (node == NULL || lost->until > c->chain.reach || lost->has_damaged_file ||
        !(c->keeping >> i & 1) || !keeps_for_repository(c, node))
        return false;
    while (!info.end_unbounded)
        if (region_info_at(node_regions(node), info.end, &info) != ERR_OK || info.broken)
            return false;
    return true;
}

/* Fails if a store has dropped changes without a cause, although other replicas may cover that. Returns the highest
 * stamp that a store may have lost. Call it often, so that each loss gets an early stamp. */
static uint64_t check_losses(struct changes *c)
{
    struct sim_cluster *cluster = c->load.cluster;
    uint64_t until = 0;
    for (unsigned i = 0; i < sim_cluster_config(cluster)->nodes; i++) {
        struct node *node = sim_cluster_node(cluster, i);
        uint64_t lost = sim_cluster_lost_changes(cluster, i)->until;
        uint64_t floor = node != NULL ? lost_changes_floor(node) : 0;
        if ((c->keeping >> i & 1) && floor > u64_max(lost, u64_max(c->reported, c->chain.reach)))
            side_fail(&c->load,
                      "n%u has dropped its changes up to %" PRIu64
                      ", and the repository has them only up to %" PRIu64,
                      i + 1, floor, c->chain.reach);
        if (node != NULL && !(c->keeping >> i & 1) && keeps_for_repository(c, node))
            c->keeping |= 1u << i;
        until = u64_max(until, lost);
    }
    return until;
}

/* Returns true if the changes just above the chain may be lost. */
static bool may_have_gap(struct changes *c)
{
    bool has_excuse = c->chain.reach < check_losses(c) || !is_protected(c);
    for (unsigned i = 0; has_excuse && i < sim_cluster_config(c->load.cluster)->nodes; i++)
        has_excuse = !has_all_changes(c, i);
    return has_excuse || c->chain.reach < c->reported;
}

/* Takes a report that lets the stores drop the changes up to a stamp. A new chain begins with one too. */
static void check_report(struct changes *c, const struct sim_program *p, uint64_t keep_after)
{
    if (keep_after > c->chain.reach && !may_have_gap(c))
        side_fail(&c->load,
                  "the changes from %" PRIu64 " to %" PRIu64 " are given up without a cause: %s",
                  c->chain.reach, keep_after, p->said + strlen(p->said) / 2);
    c->reported = u64_max(c->reported, keep_after);
}

/* ---- Files --------------------------------------------------------------------------------------------------- */

static void take_file(struct changes *c, const struct value *file)
{
    struct side_loads *all = c->load.all;
    struct chain *chain = &c->chain;
    uint64_t start = value_get_u64(file, "start", 0), from = value_get_u64(file, "from", 0),
             to = value_get_u64(file, "to", 0);
    if (start != chain->start) {
        sim_cluster_trace(c->load.cluster, "changes",
                          "after %" PRIu64 ", a chain begins at %" PRIu64, chain->reach, start);
        if (start > c->reported) /* so check_report() has judged the gap */
            side_fail(&c->load, "a chain begins at %" PRIu64 " without a report", start);
        all->continuous.gaps += chain->start != 0;
        chain_check(chain);
        chain_clear(chain);
        chain->start = chain->reach = start;
        c->restorable = c->good;
        if (now_of(c) < c->faults_until) /* later it would start other loads again */
            side_hurry(all->loads[SIDE_BACKUPS]);
    }
    if (from > chain->reach) {
        side_fail(&c->load, "a chain has no file from %" PRIu64 " to %" PRIu64, chain->reach, from);
        return;
    }
    chain_add(chain, from, to, value_get_bytes(file, "rows", BYTES("")));
    c->has_wrong_times |= value_get_u64(file, "from_ms", 0) != hlc_physical(from) ||
                          value_get_u64(file, "to_ms", 0) != hlc_physical(to);
    c->load.checked++;
}

/* Takes what program/reader.lua has read, and returns the next path. */
static void answer_reader(struct sim_program *p, const struct value *in, struct value *ret)
{
    struct changes *c = p->user;
    if (value_get(in, "file") != NULL)
        take_file(c, value_get(in, "file"));
    while (c->read == c->unread.count && !p->is_killed)
        sim_program_suspend(p, WAKE_MS);
    if (c->read < c->unread.count)
        value_put_copy(ret, &c->unread.items[c->read++]);
}

/* The reader has the file before its writer goes on. */
static void written(struct sim_program *p, const char *path)
{
    struct changes *c = p->user;
    if (bytes_starts_with(BYTES(path), BYTES(SITE_REPOSITORY "/changes/"))) {
        value_put_text(value_add(&c->unread), path);
        sim_program_wake(c->reader);
    } else if (strstr(path, ".manifest") != NULL) {
        c->good = c->made;
        c->restorable = has_backup(c) ? c->restorable : c->good;
    }
}

/* ---- The commands -------------------------------------------------------------------------------------------- */

static void signal_process(struct changes *c, struct sim_program *p)
{
    struct prng *prng = &c->load.prng;
    uint64_t kind = prng_below(prng, 3);
    uint64_t away_ms = limits_random(prng, 100, prng_chance(prng, 1, 4) ? 60000 : 2000);
    sim_cluster_trace(c->load.cluster, "changes", "signal %" PRIu64 " for %" PRIu64 " ms", kind,
                      away_ms);
    if (p == c->own.program)
        c->own.start_at = now_of(c) + away_ms * MS;
    if (kind == 0)
        sim_program_suspend(p, away_ms);
    else if (kind == 1)
        sim_program_kill(p);
    else
        (void)sim_program_terminate(p);
}

static void before(struct sim_program *p, struct sim_step step)
{
    struct changes *c = p->user;
    if (now_of(c) < c->faults_until && prng_chance(&c->load.prng, 1, SIGNAL_STEPS))
        signal_process(c, p);
    if (p->is_killed)
        return;
    if (sim_step_is(step, "backup.record_changes"))
        check_report(c, p, value_get_u64(step.in, "keep_after", 0));
    if (sim_step_is(step, "ChangesPlan") && now_of(c) < c->faults_until &&
        value_get_u64(step.in, "from", 0) < value_get_u64(step.in, "to", 0)) {
        bool is_armed = !may_have_gap(c);
        c->load.all->continuous.rounds++;
        c->load.all->continuous.armed_rounds += is_armed;
        sim_cluster_trace(c->load.cluster, "changes", "a gap after %" PRIu64 " would be %s",
                          c->chain.reach, is_armed ? "a failure" : "excused");
    }
}

static void after(struct sim_program *p, struct sim_step step, const struct value *result)
{
    struct changes *c = p->user;
    if (sim_step_is(step, "create")) {
        c->made = value_get_u64(result, "stamp", 0);
        c->has_incomplete_backup |= value_get(result, "incomplete") != NULL;
    }
    if (sim_step_is(step, "backup.record_changes") && value_get_u64(step.in, "keep_after", 0) != 0)
        c->is_registered |= value_get_bool(result, "is_owner", false);
}

static const struct sim_watcher watcher = { .before = before, .after = after, .written = written };

static void supervise(struct changes *c, struct follower *f, const char *repository)
{
    if (sim_program_runs(f->program) || now_of(c) < f->start_at)
        return;
    uint64_t every_ms = c->load.all->is_short ? 500 : prng_range(&c->load.prng, 500, 5000);
    f->program = sim_program_start(&c->runner, f == &c->own ? &watcher : NULL, c,
                                   "backup follow %s --key " BACKUP_KEY " --every %" PRIu64 "ms",
                                   repository, every_ms);
    f->start_at = now_of(c) + SECOND;
}

/* Runs through all stages of a run. */
static void tick(struct env_timer *timer)
{
    struct changes *c = container_of(timer, struct changes, timer);
    c->runner.is_suspended = c->rests && now_of(c) > c->faults_until + SECOND;
    c->runner.file_faults = now_of(c) < c->faults_until ? 100 : 0;
    supervise(c, &c->own, SITE_REPOSITORY);
    supervise(c, &c->other, OTHER_REPOSITORY);
    site_advance(c->site, c->runner.is_suspended);
    (void)check_losses(c);
    if (c->runner.crash[0] != '\0' || !sim_program_runs(c->reader))
        side_fail(&c->load, "%s", c->runner.crash[0] != '\0' ? c->runner.crash : c->reader->said);
    env_timer_start(sim_cluster_client_env(c->load.cluster, 0), timer, tick_ns);
}

static void create_repository(struct changes *c, const char *path)
{
    struct sim_program *p =
        sim_program_start(&c->runner, NULL, c, "backup init %s --keys " SIM_PROGRAM_ROOT, path);
    while (sim_program_runs(p))
        sim_cluster_run(c->load.cluster, 20 * MS);
    if (p->code != 0)
        side_fail(&c->load, "backup init exits with %d: %s", p->code, p->said);
}

/* Under faults it takes a good part of a short run until all stores know the repository, so most runs wait for that. */
void side_loads_add_changes(struct side_loads *all, program_main *program)
{
    static const struct sim_watcher reading = { .answer = answer_reader };
    struct changes *c = changes_of(all->loads[SIDE_CHANGES]);
    struct side_load *load = &c->load;
    all->absent &= ~(1u << SIDE_CHANGES | 1u << SIDE_BACKUPS);
    all->subjects |= all->is_short ? 1u << SIDE_CHANGES : 0;
    c->runner = (struct sim_runner){ .main = program,
                                     .cluster = load->cluster,
                                     .files = &c->files,
                                     .letter = 'p',
                                     .prng = prng_fork(&load->prng, 1) };
    all->program = program;
    c->chain.load = load;
    c->other.start_at = UINT64_MAX;
    value_put_list(&c->unread);
    create_repository(c, SITE_REPOSITORY);
    if (all->is_alone)
        create_repository(c, OTHER_REPOSITORY);
    c->reader = sim_program_start(&c->runner, &reading, c,
                                  "reader.lua " SITE_REPOSITORY " " SITE_RESTORE_KEY);
    if (prng_chance(&load->prng, 2, 3)) {
        c->site = site_new(&c->chain, &c->files);
        c->is_abandoned = prng_chance(&load->prng, 1, 4);
        site_restore(c->site, "--follow");
    }
    c->restores = c->site == NULL || prng_chance(&load->prng, 1, 8);
    c->timer.fire = tick;
    tick(&c->timer);
    for (unsigned i = 0; i < 100 && sim_cluster_config(load->cluster)->seed % 8 != 0 &&
                         !(is_protected(c) && has_backup(c));
         i++)
        sim_cluster_run(load->cluster, tick_ns);
}

/* ---- Only in runs with --load ---------------------------------------------------------------------------------- */

/* Starts a command on the PD leader, if there is one, and does not wait for it. */
static void tell_pd(struct changes *c, const char *command, const char *repository)
{
    unsigned leader;
    if (side_find_pd(c->load.cluster, &leader) == NULL)
        return;
    struct value *arguments = value_new(VALUE_MAP);
    value_set_text(arguments, "repository", repository);
    sim_command_free(sim_command_start(c->load.cluster, leader, command, arguments));
}

/* Another repository is followed, falls behind and is retired. An upgrade is finalized. */
static void administer(struct changes *c)
{
    uint64_t kind = prng_below(&c->load.prng, 12);
    if (kind < 2 && is_protected(c)) {
        c->other.start_at = 0;
    } else if (kind == 2 || kind == 3) {
        c->other.start_at = UINT64_MAX;
        sim_program_kill(c->other.program);
    }
    if (kind == 3 || kind == 4)
        tell_pd(c, kind == 3 ? "backup.retire" : "cluster.finalize", OTHER_REPOSITORY);
}

struct victim {
    struct prng *prng;
    uint64_t count;
    char path[96];
};

static err_t choose_file(void *victim, const char *name, bool is_dir)
{
    struct victim *v = victim;
    if (!is_dir && prng_chance(v->prng, 1, ++v->count))
        snprintf(v->path, sizeof v->path, CHANGES_PATH "/%s", name);
    return ERR_OK;
}

static void damage_file(struct changes *c, unsigned node)
{
    struct sim_disk *disk = sim_cluster_disk(c->load.cluster, node);
    struct env *env = sim_world_env(sim_cluster_world(c->load.cluster, node));
    struct victim v = { .prng = &c->load.prng };
    struct buf file = { 0 };
    if (env_dir_list(env, CHANGES_PATH, choose_file, &v, NULL) == ERR_OK && v.count > 0 &&
        sim_disk_read_file(disk, v.path, &file) == ERR_OK && file.len > 0) {
        uint64_t at = prng_below(v.prng, file.len);
        sim_cluster_trace(c->load.cluster, "changes", "n%u: %s is damaged", node + 1, v.path);
        must(prng_chance(v.prng, 1, 3) ? sim_disk_remove_name(disk, v.path)
                                       : sim_disk_flip_bit(disk, v.path, at, /* bit */ 0));
        sim_cluster_lost_changes(c->load.cluster, node)->has_damaged_file = true;
    }
    buf_free(&file);
}

/* The nemesis rarely hits the few operations on a change log, or restarts a store soon after one has failed. */
static void attack_files(struct changes *c)
{
    static const enum sim_fault faults[] = { SIM_FAULT_WRITE,     SIM_FAULT_FULL, SIM_FAULT_SYNC,
                                             SIM_FAULT_NAME,      SIM_FAULT_READ, SIM_FAULT_FLIP,
                                             SIM_FAULT_DESCRIPTOR };
    struct sim_cluster *cluster = c->load.cluster;
    struct prng *p = &c->load.prng;
    unsigned node = side_random_node(&c->load);
    enum sim_fault fault = faults[prng_below(p, sizeof faults / sizeof *faults)];
    if (!sim_cluster_is_up(cluster, node))
        return;
    sim_disk_plan_fault(sim_cluster_disk(cluster, node), fault, CHANGES_PATH, prng_range(p, 1, 4));
    if (sim_cluster_config(cluster)->seed % 5 == 1)
        damage_file(c, node);
    if (prng_chance(p, 1, c->load.all->is_short ? 4 : 32))
        sim_cluster_crash(cluster, node, prng_chance(p, 1, 2) ? SIM_CRASH_KILL : SIM_CRASH_RANDOM,
                          200 * MS);
}

static void retire_all(struct changes *c)
{
    struct sim_cluster *cluster = c->load.cluster;
    sim_cluster_run(cluster, 5 * SECOND); /* the stores learn of the last report */
    tell_pd(c, "backup.retire", SITE_REPOSITORY);
    tell_pd(c, "backup.retire", OTHER_REPOSITORY);
    sim_cluster_run(cluster, 75 * SECOND);
    for (unsigned i = 0; i < sim_cluster_config(cluster)->nodes; i++) {
        if (!sim_cluster_is_up(cluster, i))
            continue;
        struct storage_changes_stats stats =
            storage_changes_stats(node_storage(sim_cluster_node(cluster, i)));
        if (stats.is_on || stats.disk_bytes + stats.memory_bytes > 0)
            side_fail(&c->load, "n%u keeps changes, although all repositories are retired", i + 1);
    }
}

/* ---- After the faults ------------------------------------------------------------------------------------------ */

static bool has_reached(const struct changes *c, uint64_t stamp)
{
    return has_backup(c) && c->chain.reach >= u64_max(stamp, c->restorable);
}

static bool has_standby_reached(const struct changes *c, uint64_t stamp)
{
    return c->site->stamp >= stamp;
}

static bool has_stopped(const struct changes *c, uint64_t)
{
    return !sim_program_runs(c->own.program);
}

static bool wait_for(struct changes *c, bool (*is_done)(const struct changes *c, uint64_t stamp),
                     uint64_t stamp)
{
    for (uint64_t until = now_of(c) + catch_up_timeout_ns;
         !is_done(c, stamp) && now_of(c) < until && side_loads_error(c->load.all) == NULL;)
        sim_cluster_run(c->load.cluster, tick_ns);
    return is_done(c, stamp) && side_loads_error(c->load.all) == NULL;
}

/* Waits until the repository has reached a new backup of side_backup.c, with which it is then compared. */
static void catch_up(struct changes *c)
{
    c->rests = false;
    c->own.start_at = 0;
    sim_program_wake(c->own.program);
    for (uint64_t start = UINT64_MAX; start != c->chain.start;) {
        struct side_backup present = { 0 };
        start = c->chain.start;
        bool is_read = side_read_rows(c->load.all, c->load.cluster, &present);
        chain_add_backup(&c->chain, &present);
        buf_free(&present.rows);
        if (!is_read || !wait_for(c, has_reached, present.stamp)) {
            side_fail(&c->load,
                      "after all faults ended, the repository does not reach the present: %s",
                      c->own.program->said);
            return;
        }
    }
}

static void complete_site(struct changes *c, uint64_t least)
{
    c->site->faults_until = now_of(c) + prng_below(&c->load.prng, 6 * SECOND);
    site_complete(c->site);
    if (c->site->stamp < least)
        side_fail(&c->load, "restore %s ends at %" PRIu64 ", and not at %" PRIu64, c->site->options,
                  c->site->stamp, least);
}

static void drop_site(struct changes *c)
{
    site_free(c->site);
    c->site = NULL;
}

/* `stopped_at`: the time that `backup stop-writes` has printed, or NULL. The repository has the stamp `least`. */
static void promote(struct changes *c, const char *stopped_at, uint64_t least)
{
    struct site *s = c->site;
    if (c->is_abandoned && s->was_promotable && stopped_at == NULL) {
        site_restore(s, "--promote --as-is");
        least = s->stamp;
    } else {
        s->restarts_until = UINT64_MAX;
        /* the promotion takes the rest itself, but loads no backup after a gap */
        if (!wait_for(c, has_standby_reached,
                      prng_chance(&c->load.prng, 1, 2) ? least : c->restorable))
            side_fail(&c->load, "after all faults ended, the standby does not catch up: %s",
                      s->program->said);
        site_restore(s, "--promote%s%s", stopped_at != NULL ? " --stopped-at " : "",
                     stopped_at != NULL ? stopped_at : "");
    }
    complete_site(c, least);
    drop_site(c);
}

/* Restores a random millisecond, if possible of the time with faults, or else the latest point in time. */
static void restore(struct changes *c)
{
    uint64_t first = hlc_physical(u64_max(c->restorable, c->chain.base.stamp)) + 1,
             last = hlc_physical(c->chain.reach);
    if (first < c->busy_ms)
        last = u64_min(last, c->busy_ms);
    uint64_t ms =
        first < last && !c->has_wrong_times ? prng_range(&c->load.prng, first, last - 1) : 0;
    uint64_t stamp = ms != 0 ? hlc_pack(ms, HLC_LOGICAL_MAX) : c->chain.reach;
    c->site = site_new(&c->chain, &c->files);
    char time[32];
    strftime(time, sizeof time, "%FT%T",
             gmtime_r(&(time_t){ (time_t)(ms / 1000) }, &(struct tm){ 0 }));
    if (ms != 0)
        site_restore(c->site, "--at %s.%03uZ", time, (unsigned)(ms % 1000));
    else
        site_restore(c->site, "--at now");
    complete_site(c, stamp);
    if (c->site->stamp > stamp)
        side_fail(&c->load, "restore %s has changes up to %" PRIu64, c->site->options,
                  c->site->stamp);
    drop_site(c);
}

static void stop_processes(struct changes *c)
{
    env_timer_stop(sim_cluster_client_env(c->load.cluster, 0), &c->timer);
    for (size_t i = 0; i < c->runner.count; i++)
        sim_program_kill(c->runner.processes[i]);
}

static void finish(struct side_load *load)
{
    struct changes *c = changes_of(load);
    c->other.start_at = UINT64_MAX;
    sim_program_kill(c->other.program);
    catch_up(c);
    if (side_loads_error(load->all) != NULL)
        return;
    c->own.start_at = UINT64_MAX;
    bool must_be_clean = sim_program_terminate(c->own.program) && !c->has_incomplete_backup;
    if (!wait_for(c, has_stopped, 0) ||
        (must_be_clean && c->own.program->code != SIM_PROGRAM_INTERRUPTED))
        side_fail(load, "after SIGTERM, backup follow exits with %d: %s", c->own.program->code,
                  c->own.program->said);
    chain_check(&c->chain);
    if (c->site != NULL && side_loads_error(load->all) == NULL)
        promote(c, /* stopped_at */ NULL, c->chain.reach);
    if (c->restores && side_loads_error(load->all) == NULL)
        restore(c);
    stop_processes(c);
    if (load->all->is_alone && side_loads_error(load->all) == NULL &&
        prng_chance(&load->prng, 1, 8))
        retire_all(c);
}

/* ---- For side_switchover.c ------------------------------------------------------------------------------------- */

struct sim_runner *side_changes_runner(struct side_loads *all)
{
    return &changes_of(all->loads[SIDE_CHANGES])->runner;
}

uint64_t side_changes_reach(struct side_loads *all)
{
    return changes_of(all->loads[SIDE_CHANGES])->chain.reach;
}

void side_changes_switch_over(struct side_loads *all, const char *stopped_at, uint64_t stamp)
{
    struct changes *c = changes_of(all->loads[SIDE_CHANGES]);
    if (c->site != NULL)
        catch_up(c);
    if (c->site != NULL && side_loads_error(all) == NULL)
        promote(c, stopped_at, stamp);
}

void side_changes_rest(struct side_loads *all)
{
    changes_of(all->loads[SIDE_CHANGES])->rests = true;
}

/* ---- The load ------------------------------------------------------------------------------------------------ */

static void act(struct side_load *load)
{
    struct changes *c = changes_of(load);
    c->faults_until = load->next_at + tick_ns;
    c->busy_ms = env_wall(sim_cluster_client_env(load->cluster, 0)) / MS;
    c->rests = load->all->absent >> SIDE_SWITCHOVER & 1;
    if (c->site != NULL)
        c->site->faults_until = c->faults_until;
    if (c->site != NULL && c->is_abandoned && c->site->was_promotable && c->chain.base.stamp != 0 &&
        c->site->stamp > c->chain.base.stamp)
        c->site->restarts_until = 0;
    if (!sim_program_runs(c->backup) && prng_chance(&load->prng, 1, 32))
        c->backup = sim_program_start(&c->runner, &watcher, c,
                                      "backup run " SITE_REPOSITORY " --key " BACKUP_KEY);
    if (!load->all->is_alone)
        return;
    administer(c);
    if (prng_chance(&load->prng, 1, 2))
        attack_files(c);
}

static void keep_backup(struct side_load *load, const struct side_backup *backup)
{
    chain_add_backup(&changes_of(load)->chain, backup);
}

static void free_changes(struct side_load *load)
{
    struct changes *c = changes_of(load);
    if (c->runner.main == NULL)
        return;
    stop_processes(c);
    sim_runner_free(&c->runner);
    site_free(c->site);
    chain_clear(&c->chain);
    value_put_nil(&c->unread);
    sim_files_free(&c->files);
}

const struct side_ops side_changes = { .size = sizeof(struct changes),
                                       .pause_ns = 4 * SECOND,
                                       .subject_pause_ns = 600 * MS,
                                       .act = act,
                                       .finish = finish,
                                       .check_backup = keep_backup,
                                       .free = free_changes };
