/* Follows the changes while the faults go on, as `flotilla backup follow` does (docs/internals/changes.md).
 *
 *   ChangesPlan --> ChangesRead, for each part       any error drops the span; lost changes begin a new chain
 *
 * 1. A backup and the changes up to the next one have exactly the rows of that. No change of a transaction is missing.
 * 2. A random stamp between them is a moment: the other loads check it like a backup, and side_sweeps.c restores it.
 * 3. The steps of each attempt, and the reads of each transaction, are in the order of their stamps.
 * 4. A standby gets the rows of the last moment, although old requests arrive again, and serves none of them.
 * 5. After the faults the follower reaches the present.
 * 6. A registered repository gets no gap, also after a long absence, except in a span in which a store has met a
 *    limit or lost data. Nor does any other store drop a change that the repository lacks.
 * 7. When all repositories are retired, the stores free the space of their changes. */
#include "side_int.h"

#include <inttypes.h>
#include <stdlib.h>

#include "backup/change.h"
#include "base/hlc.h"
#include "model/late_slots.h"
#include "base/map.h"
#include "base/must.h"
#include "command.h"
#include "decode/message.h"
#include "fields/kvrpc.h"
#include "lost_changes.h"
#include "proto/backuppb.h"
#include "region/change_log.h"
#include "storage/command.h"
#include "txn/row.h"

#define CHANGES_PATH "/store/changes"
enum { LOST_ROUNDS = 4, REQUEST_BYTES = 32 << 10 };
enum { OWN_REPOSITORY = 1, LAST_REPOSITORY = 3 };

struct changes {
    struct side_load load;
    bool has_chain;
    /* The first report to the PD leader that has not failed. Once it has ended, the repository's record is durable. */
    struct sim_command *report;
    bool
        is_protected; /* all stores have known the repository, and had the changes that it lacked */
    bool is_unregistered; /* like a process that does not reach the PD leader */
    uint64_t away_until;  /* true time */
    bool is_last;         /* the other loads have finished */
    uint64_t start, reach;
    uint64_t reported;  /* the highest `reach` that was sent to the PD leader */
    uint64_t present;   /* as in the last plan */
    uint64_t to;        /* of the span that is being read */
    unsigned lost;      /* rounds in a row */
    struct buf chain;   /* the changes from `start` to `reach` */
    size_t whole;       /* bytes of it without the span that is being read */
    struct arena arena; /* of `plan` */
    PbChangesPlanResponse *plan;
    size_t part;
    struct side_backup base,
        next; /* backups in the chain; stamp 0: none. The chain has not reached `next` yet */
    struct buf request; /* to the standby */
    uint64_t seq;
};

static struct changes *changes_of(struct side_load *load)
{
    return container_of(load, struct changes, load);
}

/* ---- Moments ------------------------------------------------------------------------------------------------- */

/* A backup has the rows of late slots under the keys of their base. Other namespaces come and go. */
static void put_as_in_backup(const struct changes *c, struct buf *to, struct backup_change change)
{
    uint8_t key[BACKUP_KEY_MAX];
    struct bytes *k = &change.row.key;
    if (change.row.ns == SIDE_NS_ASSERTIONS && c->load.all->slots.bits == 0 &&
        !backup_is_setting(&change.row) && k->data[SLOTS_NUMBER_SIZE] > LATE_SLOTS_MARK) {
        memcpy(key, k->data + 1, k->len - 1);
        memcpy(key, k->data, SLOTS_NUMBER_SIZE);
        *k = bytes_from(key, k->len - 1);
    }
    if (change.row.ns <= SIDE_NS_LAST)
        backup_change_put(to, &change);
}

/* Appends the rows of a moment, as `flotilla restore --at` finds them. */
static void rows_at(struct changes *c, const struct side_backup *base, uint64_t stamp,
                    struct buf *ret)
{
    struct backup_keys seen = { 0 };
    struct buf latest = { 0 };
    struct backup_change change;
    if (!backup_changes_latest(&seen, bytes_from(c->chain.data, c->whole), base->stamp, stamp,
                               &latest))
        side_fail(&c->load, "a store has sent malformed changes");
    for (struct bytes in = buf_bytes(&latest); backup_change_take(&in, &change);)
        if (!backup_row_is_absent(&change.row))
            must(backup_row_put(ret, &change.row));
    for (struct bytes in = buf_bytes(&base->rows); backup_row_take(&in, &change.row);)
        if (!backup_keys_has(&seen, &change.row))
            must(backup_row_put(ret, &change.row));
    backup_keys_free(&seen);
    buf_free(&latest);
}

/* Fails if `rows` has a row that `others` lacks. */
static void check_subset(struct changes *c, struct bytes rows, struct bytes others,
                         const char *what)
{
    struct map all;
    struct backup_row row;
    map_init(&all, /* seed */ 1);
    for (struct bytes from = others; backup_row_take(&others, &row); from = others)
        must(map_put(&all, bytes_from(from.data, from.len - others.len), c, NULL));
    for (struct bytes from = rows; backup_row_take(&rows, &row); from = rows)
        if (map_get(&all, bytes_from(from.data, from.len - rows.len)) == NULL)
            side_fail(&c->load, "%s: kind %d, namespace %u, key \"%.*s\", version %" PRIu64, what,
                      row.kind, row.ns, (int)row.key.len, (const char *)row.key.data, row.version);
    map_free(&all);
}

/* Prefers a stamp at which a transaction has changed its keys. */
static uint64_t random_moment(struct changes *c, uint64_t from, uint64_t to)
{
    struct backup_change change;
    uint64_t stamp = prng_range(&c->load.prng, from, to), count = 0;
    for (struct bytes in = bytes_from(c->chain.data, c->whole); backup_change_take(&in, &change);)
        if (change.row.ns == SIDE_NS_TXN && change.stamp > from && change.stamp <= to &&
            prng_chance(&c->load.prng, 1, ++count))
            stamp = change.stamp;
    return stamp;
}

static void check_moment(struct changes *c, uint64_t from, uint64_t to)
{
    struct side_loads *all = c->load.all;
    struct side_backup moment = { .stamp = random_moment(c, from, to), .began = c->base.began };
    rows_at(c, &c->base, moment.stamp, &moment.rows);
    workload_check_backup(all->workload, buf_bytes(&moment.rows), moment.stamp, /* called */ 0);
    for (unsigned kind = 0; kind < SIDE_KINDS; kind++)
        if (kind != SIDE_CHANGES && all->loads[kind]->ops->check_backup != NULL)
            all->loads[kind]->ops->check_backup(all->loads[kind], &moment);
    buf_free(&moment.rows);
}

static void check_next_backup(struct changes *c)
{
    struct buf rows = { 0 };
    if (c->next.stamp == 0 || c->next.stamp > c->reach)
        return;
    rows_at(c, &c->base, c->next.stamp, &rows);
    check_subset(c, buf_bytes(&rows), buf_bytes(&c->next.rows), "a moment has a wrong row");
    check_subset(c, buf_bytes(&c->next.rows), buf_bytes(&rows), "a moment lacks a row");
    buf_free(&rows);
    buf_free(&c->next.rows);
    c->next.stamp = 0;
}

static void keep_backup(struct side_load *load, const struct side_backup *backup)
{
    struct changes *c = changes_of(load);
    struct side_backup *kept = c->base.stamp == 0 ? &c->base : &c->next;
    struct backup_row row;
    if (!c->has_chain || backup->stamp < c->start || kept->stamp != 0)
        return;
    *kept = (struct side_backup){ .stamp = backup->stamp, .began = backup->began };
    for (struct bytes in = buf_bytes(&backup->rows); backup_row_take(&in, &row);)
        if (row.ns <= SIDE_NS_LAST)
            must(backup_row_put(&kept->rows, &row));
}

/* ---- The order of stamps ------------------------------------------------------------------------------------- */

struct attempt {
    uint64_t id;
    uint64_t last_lock, decided, first_unlock, last_unlock, primary_unlock; /* stamps; 0: none */
};

struct locks {
    struct map attempts;
    struct map keys; /* namespace and key -> struct lock */
    struct arena arena;
};

struct lock {
    struct attempt *attempt; /* NULL: the key is not locked */
    bool is_primary;
};

static uint64_t later(uint64_t a, uint64_t b)
{
    return a > b ? a : b;
}

static struct lock *lock_of(struct locks *l, const struct backup_row *row)
{
    uint8_t *name = must_have(arena_alloc(&l->arena, 1 + row->key.len));
    name[0] = (uint8_t)row->ns;
    memcpy(name + 1, row->key.data, row->key.len);
    struct lock *lock = map_get(&l->keys, bytes_from(name, 1 + row->key.len));
    if (lock == NULL) {
        lock = must_have(arena_zalloc(&l->arena, 1, sizeof *lock));
        must(map_put(&l->keys, bytes_from(name, 1 + row->key.len), lock, NULL));
    }
    return lock;
}

static void note_locks(struct locks *l, const struct backup_change *change)
{
    struct txn_row row = { 0 };
    struct lock *lock = lock_of(l, &change->row);
    struct attempt *a = lock->attempt;
    (void)!txn_row_decode(change->row.version, change->row.value, &row);
    if (a != NULL && a->id != row.lock.attempt) {
        a->last_unlock = later(a->last_unlock, change->stamp);
        if (a->first_unlock == 0 || change->stamp < a->first_unlock)
            a->first_unlock = change->stamp;
        a->primary_unlock = lock->is_primary ? change->stamp : a->primary_unlock;
        lock->attempt = NULL;
    }
    if (lock->attempt == NULL && row.lock.attempt != 0) {
        if ((a = map_get_u64(&l->attempts, row.lock.attempt)) == NULL) {
            a = must_have(arena_zalloc(&l->arena, 1, sizeof *a));
            must(map_put_u64(&l->attempts, a->id = row.lock.attempt, a, NULL));
        }
        a->last_lock = later(a->last_lock, change->stamp);
        *lock = (struct lock){ a, bytes_equal(row.lock.primary, change->row.key) };
    }
    if (row.lock.commit != 0 && lock->attempt->decided == 0)
        lock->attempt->decided = change->stamp;
}

/* No stamp may have a commit without all its locks, a finished key without the commit, or a locked key without the
 * primary's lock. */
static void check_attempts(struct changes *c)
{
    struct locks l = { .arena.cap = SIZE_MAX };
    struct backup_change change;
    map_init(&l.attempts, /* seed */ 1);
    map_init(&l.keys, /* seed */ 1);
    for (struct bytes in = bytes_from(c->chain.data, c->whole); backup_change_take(&in, &change);)
        if (change.row.ns >= SIDE_NS_SOLO && !backup_is_setting(&change.row) &&
            !backup_row_is_raw(&change.row))
            note_locks(&l, &change);
    map_for_each(entry, &l.attempts) {
        const struct attempt *a = entry->value;
        if (a->decided != 0 &&
            (a->last_lock > a->decided || (a->first_unlock != 0 && a->first_unlock < a->decided) ||
             (a->primary_unlock != 0 && a->last_unlock > a->primary_unlock)))
            side_fail(&c->load,
                      "the steps of an attempt are out of order: locked at %" PRIu64
                      ", decided %" PRIu64 ", finished %" PRIu64 " to %" PRIu64
                      ", the primary %" PRIu64,
                      a->last_lock, a->decided, a->first_unlock, a->last_unlock, a->primary_unlock);
    }
    map_free(&l.attempts);
    map_free(&l.keys);
    arena_free(&l.arena);
}

/* Returns the stamp from which reads may show a state. A stuck primary shows it before its FINISH. */
static uint64_t readable_from(const struct tracker_key *k, size_t state)
{
    const struct tracker_state *s = &k->states[state];
    return state > 0 && s[-1].locked != 0 && s->version < s->stamp ? s->version : s->stamp;
}

static void check_reads(struct changes *c)
{
    const struct tracker *tr = &c->load.all->tracker;
    for (size_t i = 0; i < tr->count; i++) {
        const struct tracker_request *q = &tr->requests[i];
        for (unsigned key = 0; key < TRACKER_KEYS && q->stamp != 0 && tracker_has_written(q); key++)
            if (q->seen[key] < tr->keys[key].count &&
                readable_from(&tr->keys[key], q->seen[key]) > q->stamp)
                side_fail(&c->load,
                          "request %zu commits before the state of key %u that it has read", i,
                          key);
    }
}

/* Fails if the chain lacks a state that a replica has given to a key of the tracker. */
static void check_states(struct changes *c)
{
    const struct tracker *tr = &c->load.all->tracker;
    struct backup_change change;
    for (unsigned key = 0; key < TRACKER_KEYS; key++) {
        const struct tracker_key *k = &tr->keys[key];
        const struct tracker_state *s = k->states, *end = k->states + k->count;
        while (s < end && s->stamp <= c->start)
            s++;
        for (struct bytes in = bytes_from(c->chain.data, c->whole);
             s < end && backup_change_take(&in, &change);)
            while (s < end && s->stamp == change.stamp && change.row.ns == SIDE_NS_TXN &&
                   bytes_equal(change.row.key, tracker_name(key)))
                s++;
        if (s < end && s->stamp <= c->reach)
            side_fail(&c->load, "the change of key %u at %" PRIu64 " is missing", key, s->stamp);
    }
}

/* ---- Following ----------------------------------------------------------------------------------------------- */

static void end_chain(struct changes *c)
{
    check_states(c);
    check_attempts(c);
    buf_free(&c->base.rows);
    buf_free(&c->next.rows);
    c->base.stamp = c->next.stamp = c->whole = 0;
    c->has_chain = false;
}

static struct storage *store_of(struct changes *c, unsigned node)
{
    return sim_cluster_is_up(c->load.cluster, node)
               ? node_storage(sim_cluster_node(c->load.cluster, node))
               : NULL;
}

/* Fails if a store has dropped changes without a cause, although other replicas may cover that. Returns true if a loss
 * touches the stamps above `reach`. Call it often, so that each loss gets an early stamp. */
static bool check_losses(struct changes *c)
{
    struct sim_cluster *cluster = c->load.cluster;
    uint64_t until = c->reported;
    for (unsigned i = 0; i < sim_cluster_config(cluster)->nodes; i++) {
        uint64_t lost = sim_cluster_lost_changes(cluster, i)->until;
        uint64_t floor =
            store_of(c, i) != NULL ? lost_changes_floor(sim_cluster_node(cluster, i)) : 0;
        if (c->is_protected && floor > later(lost, c->reported))
            side_fail(&c->load,
                      "n%u has dropped its changes up to %" PRIu64
                      ", and the repository has them only up to %" PRIu64,
                      i + 1, floor, c->reported);
        until = later(until, lost);
    }
    return c->reach < until;
}

static bool keeps_for_repository(struct changes *c, struct node *node)
{
    struct buf notes = { 0 };
    uint64_t after = node != NULL ? region_change_log_kept_after(node_regions(node)) : 0;
    bool keeps = after != 0 && after <= c->reach &&
                 storage_changes_notes(node_storage(node), c->reach, &notes) <= c->reach &&
                 notes.len == 0;
    buf_free(&notes);
    return keeps;
}

/* Starts a command about a repository, and does not wait for it. NULL: there is no PD leader. */
static struct sim_command *tell_pd(struct changes *c, const char *command, unsigned repository,
                                   uint64_t keep_after)
{
    char id[16];
    unsigned leader;
    if (side_find_pd(c->load.cluster, &leader) == NULL)
        return NULL;
    struct value *arguments = value_new(VALUE_MAP);
    snprintf(id, sizeof id, "%u", repository);
    value_set_text(arguments, "id", id);
    value_set_text(arguments, "repository", repository == OWN_REPOSITORY ? "sim" : id);
    value_set_number(arguments, "time_ms", (double)hlc_physical(keep_after));
    value_set_u64(arguments, "keep_after", keep_after);
    return sim_command_start(c->load.cluster, leader, command, arguments);
}

static void report_progress(struct changes *c)
{
    struct sim_cluster *cluster = c->load.cluster;
    unsigned keeping = 0;
    if (c->is_unregistered)
        return;
    c->reported = later(c->reported, c->reach);
    struct sim_command *next = tell_pd(c, "backup.progress", OWN_REPOSITORY, c->reach);
    if (c->report == NULL || (sim_command_has_ended(c->report) && c->report->rc != ERR_OK)) {
        sim_command_free(c->report);
        c->report = next;
        return;
    }
    sim_command_free(next);
    if (next == NULL || !sim_command_has_ended(c->report))
        return;
    for (unsigned i = 0; i < sim_cluster_config(cluster)->nodes; i++)
        keeping += keeps_for_repository(c, sim_cluster_node(cluster, i));
    if (keeping == sim_cluster_config(cluster)->nodes && !c->is_protected) {
        sim_cluster_trace(cluster, "changes", "no gap may follow %" PRIu64, c->reach);
        c->is_protected = true;
    }
}

static void was_read(struct side_load *load, size_t item, err_t rc, struct bytes response);

static void read_on(struct changes *c)
{
    struct buf body = { 0 };
    while (c->part < c->plan->n_parts &&
           c->plan->parts[c->part]->position == c->plan->parts[c->part]->end)
        c->part++;
    if (c->part < c->plan->n_parts) {
        c->plan->parts[c->part]->bytes_max = (uint32_t)prng_range(&c->load.prng, 256, 32 << 10);
        PB_ENCODE(&body, c->plan->parts[c->part]);
        side_send(&c->load, side_random_server(&c->load), NET_CHANGES_READ, &body, c->part,
                  was_read);
        return;
    }
    uint64_t from = later(c->reach, c->base.stamp);
    c->whole = c->chain.len;
    c->reach = c->to;
    c->load.checked++;
    report_progress(c);
    check_next_backup(c);
    if (c->base.stamp != 0 && from < c->reach && prng_chance(&c->load.prng, 1, 4))
        check_moment(c, from, c->reach);
}

static void was_read(struct side_load *load, size_t item, err_t rc, struct bytes response)
{
    struct changes *c = changes_of(load);
    struct backup_change change;
    if (rc != ERR_OK)
        return;
    const PbChangesReadResponse *m = PB_DECODE(ChangesReadResponse, response, &c->arena, NULL);
    for (struct bytes in = from_pb(m->changes); backup_change_take(&in, &change);) {
        if (change.stamp <= c->reach || change.stamp > c->to)
            side_fail(load, "a change is outside of its span");
        put_as_in_backup(c, &c->chain, change);
    }
    c->plan->parts[item]->position = m->position;
    read_on(c);
}

static void planned(struct side_load *load, size_t item, err_t rc, struct bytes response)
{
    struct changes *c = changes_of(load);
    (void)item;
    if (rc != ERR_OK)
        return;
    arena_reset(&c->arena);
    c->plan = PB_DECODE(ChangesPlanResponse, response, &c->arena, NULL);
    c->present = c->plan->stamp;
    c->lost = c->plan->state == REGION_CHANGES_LOST ? c->lost + 1 : 0;
    bool may_have_gap = check_losses(c) || !c->is_protected;
    if (c->lost >= LOST_ROUNDS && c->has_chain && may_have_gap) {
        sim_cluster_trace(load->cluster, "changes", "a gap follows %" PRIu64, c->reach);
        end_chain(c);
    }
    if (c->plan->state != REGION_CHANGES_WHOLE)
        return;
    if (!c->has_chain) {
        c->has_chain = true;
        c->start = c->reach = c->to;
        c->is_unregistered = sim_cluster_config(load->cluster)->seed % 7 == 6;
        /* a backup needs the workload, and at the end it would start other loads again */
        if (load->all->workload != NULL && !c->is_last)
            side_hurry(load->all->loads[SIDE_BACKUPS]);
    }
    c->chain.len = c->whole;
    c->part = 0;
    read_on(c);
}

static void follow(struct side_load *load, size_t item)
{
    struct changes *c = changes_of(load);
    struct buf body = { 0 };
    c->arena.cap = SIZE_MAX;
    c->to = !c->has_chain ? c->present : c->present > c->reach ? c->present : 0;
    if (c->has_chain && c->to != 0 && prng_chance(&load->prng, 1, 4)) /* as for a large span */
        c->to = prng_range(&load->prng, c->reach + 1, c->to);
    PB_ENCODE(&body, PB(ChangesPlanRequest, .from = c->has_chain ? c->reach : c->to, .to = c->to));
    side_send(load, side_random_server(load), NET_CHANGES_PLAN, &body, item, planned);
}

/* ---- Only in runs with --load ---------------------------------------------------------------------------------- */

/* Under faults it takes a good part of a short run until all stores know the repository. */
void side_loads_add_changes(struct side_loads *all)
{
    struct side_load *load = all->loads[SIDE_CHANGES];
    if (sim_cluster_config(load->cluster)->seed % 8 == 0)
        return;
    for (unsigned round = 0; round < 20 && !changes_of(load)->is_protected; round++) {
        follow(load, 0);
        side_wait(load);
        sim_cluster_run(load->cluster, 500 * MS);
    }
}

/* Other repositories are faster or slower, and are retired. An upgrade is finalized. */
static void administer(struct changes *c)
{
    static const char *const commands[] = {
        "backup.progress", "backup.progress", "backup.receipt",
        "backup.retire",   "backup.status",   "cluster.finalize"
    };
    struct prng *p = &c->load.prng;
    const char *command = commands[prng_below(p, sizeof commands / sizeof *commands)];
    unsigned repository = (unsigned)prng_range(p, OWN_REPOSITORY + 1, LAST_REPOSITORY);
    uint64_t keep_after = prng_chance(p, 1, 2) ? c->start : c->present + hlc_pack(60000, 0);
    if (c->is_protected || strcmp(command, "backup.progress") != 0)
        sim_command_free(tell_pd(c, command, repository, keep_after));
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
    for (unsigned repository = OWN_REPOSITORY; repository <= LAST_REPOSITORY; repository++)
        sim_command_free(tell_pd(c, "backup.retire", repository, 0));
    sim_cluster_run(cluster, 75 * SECOND);
    for (unsigned i = 0; i < sim_cluster_config(cluster)->nodes; i++) {
        if (store_of(c, i) == NULL)
            continue;
        struct storage_changes_stats stats = storage_changes_stats(store_of(c, i));
        if (stats.is_on || stats.disk_bytes + stats.memory_bytes > 0)
            side_fail(&c->load, "n%u keeps changes, although all repositories are retired", i + 1);
    }
}

/* ---- The standby --------------------------------------------------------------------------------------------- */

static void put_replacing(struct changes *c, const struct backup_row *row, uint64_t answered)
{
    struct buf body = { 0 };
    must(command_encode(
        &(struct command){ .kind = COMMAND_ROW,
                           .fill = backup_row_is_raw(row) ? COMMAND_REPLACE_RAW
                                                          : COMMAND_REPLACE_VERSIONED,
                           .namespace_id = row->ns,
                           .key = row->key,
                           .value = row->value,
                           .expected_version = row->version,
                           .deleted = row->kind == BACKUP_DELETED || backup_row_is_absent(row),
                           .client_id = 1,
                           .seq = ++c->seq,
                           .answered = answered },
        &body));
    pb_append_head(&c->request, PB_BATCH_REQUEST_COMMANDS, pb_item_size(COMMAND_ROW, body.len));
    pb_append_item(&c->request, COMMAND_ROW, buf_bytes(&body));
    buf_free(&body);
}

static void written(struct side_load *load, size_t item, err_t rc, struct bytes response)
{
    (void)item, (void)response;
    load->checked += rc == ERR_OK;
}

static void send_request(struct side_load *load, size_t item)
{
    struct buf body = { 0 };
    must_append(&body, buf_bytes(&changes_of(load)->request));
    side_send(load, 0, NET_RESTORE_ROWS, &body, item, written);
}

/* Writes the last change of each key in a span. `late` gets a first attempt at its first rows, which is not sent. */
static bool write_span(struct changes *c, struct bytes changes, uint64_t from, uint64_t to,
                       struct buf *late)
{
    struct backup_keys seen = { 0 };
    struct buf latest = { 0 };
    struct backup_change change;
    bool ok = backup_changes_latest(&seen, changes, from, to, &latest);
    for (struct bytes in = buf_bytes(&latest), first = in; ok && in.len > 0;) {
        uint64_t answered = c->seq + 1;
        buf_clear(&c->request);
        while (c->request.len < REQUEST_BYTES && backup_change_take(&in, &change))
            put_replacing(c, &change.row, answered);
        if (late->len == 0) {
            must_append(late, buf_bytes(&c->request));
            in = first;
        } else {
            ok = side_insist(&c->load, send_request, 0);
        }
    }
    backup_keys_free(&seen);
    buf_free(&latest);
    return ok;
}

static bool become_standby(struct side_loads *all, struct sim_cluster *standby)
{
    if (sim_cluster_start(standby, 0, &(struct err){ 0 }) != ERR_OK ||
        !side_create_namespaces(all, standby, /* restoring */ true))
        return false;
    struct value *arguments = value_new(VALUE_MAP);
    value_set_bool(arguments, "is_standby", true);
    value_set_number(arguments, "home", SIDE_NS_HASH);
    struct sim_command *command = sim_command_start(standby, 0, "backup.standby", arguments);
    while (!sim_command_has_ended(command))
        sim_cluster_run(standby, 10 * MS);
    bool ok = command->rc == ERR_OK;
    sim_command_free(command);
    sim_cluster_run(standby, 2 * SECOND);
    return ok;
}

static void was_served(struct side_load *load, size_t ns, err_t rc, struct bytes response)
{
    (void)response;
    if (rc != ERR_FAILED_PRECONDITION)
        side_fail(load, "a standby answers a read of namespace %zu with %s", ns, err_name(rc));
}

/* Writes the backup, the changes in two spans, and then the late requests. */
static bool fill_standby(struct changes *c)
{
    struct buf base = { 0 }, late[3] = { 0 };
    struct backup_change change = { .stamp = c->base.stamp };
    struct bytes chain = bytes_from(c->chain.data, c->whole);
    uint64_t middle = random_moment(c, c->base.stamp, c->reach);
    for (struct bytes in = buf_bytes(&c->base.rows); backup_row_take(&in, &change.row);)
        backup_change_put(&base, &change);
    bool ok = write_span(c, buf_bytes(&base), 0, c->base.stamp, &late[0]) &&
              write_span(c, chain, c->base.stamp, middle, &late[1]) &&
              write_span(c, chain, middle, c->reach, &late[2]);
    for (size_t i = 0; i < sizeof late / sizeof *late; i++) {
        if (ok && late[i].len > 0)
            side_send(&c->load, 0, NET_RESTORE_ROWS, &late[i], i, written);
        buf_free(&late[i]);
    }
    side_wait(&c->load);
    buf_free(&base);
    return ok;
}

static void check_standby(struct changes *c)
{
    struct side_load *load = &c->load;
    struct sim_cluster *original = load->cluster;
    struct buf wanted = { 0 }, rows = { 0 };
    rows_at(c, &c->base, c->reach, &wanted);
    load->cluster = side_cluster_for(load, &(struct side_backup){ .stamp = c->reach });
    if (!become_standby(load->all, load->cluster) || !fill_standby(c) ||
        !side_read_rows(load->all, load->cluster, &rows))
        side_fail(load, "a standby does not take the changes");
    check_subset(c, buf_bytes(&rows), buf_bytes(&wanted), "a standby has a wrong row");
    check_subset(c, buf_bytes(&wanted), buf_bytes(&rows), "a standby lacks a row");
    struct sim_client_op get = { .kind = SIM_CLIENT_GET,
                                 .ns = (uint32_t)prng_range(&load->prng, 1, SIDE_NS_LAST),
                                 .key = tracker_name(0) };
    side_send_op(load, 0, &get, NULL, get.ns, was_served);
    side_wait(load);
    sim_cluster_run(load->cluster, 10 * MS); /* closes the last connection */
    sim_cluster_free(load->cluster);
    load->cluster = original;
    buf_free(&wanted);
    buf_free(&rows);
}

/* ---- The load ------------------------------------------------------------------------------------------------ */

static void act(struct side_load *load)
{
    struct changes *c = changes_of(load);
    uint64_t now = sim_cluster_now(load->cluster);
    if (load->all->is_alone) {
        administer(c);
        if (prng_chance(&load->prng, 1, 2))
            attack_files(c);
    }
    if (now < c->away_until)
        return;
    if (c->is_protected && prng_chance(&load->prng, 1, 16))
        c->away_until = now + prng_below(&load->prng, 60 * SECOND);
    else
        follow(load, 0);
}

static void finish(struct side_load *load)
{
    struct changes *c = changes_of(load);
    c->is_last = true;
    bool ok = side_insist(load, follow, 0);
    for (uint64_t present = c->present; ok && c->reach < present;)
        ok = side_insist(load, follow, 0);
    if (!ok)
        side_fail(load, "after all faults ended, the changes %s",
                  c->lost > 0 ? "have a gap" : "do not reach the present");
    check_states(c);
    check_attempts(c);
    check_reads(c);
    if (ok && c->base.stamp != 0 && c->base.stamp < c->reach && prng_chance(&load->prng, 1, 2))
        check_standby(c);
    if (ok && load->all->is_alone && c->is_protected && !c->is_unregistered &&
        prng_chance(&load->prng, 1, 4))
        retire_all(c);
}

static void free_changes(struct side_load *load)
{
    struct changes *c = changes_of(load);
    sim_command_free(c->report);
    buf_free(&c->chain);
    buf_free(&c->base.rows);
    buf_free(&c->next.rows);
    buf_free(&c->request);
    arena_free(&c->arena);
}

const struct side_ops side_changes = { .size = sizeof(struct changes),
                                       .pause_ns = 4 * SECOND,
                                       .subject_pause_ns = 600 * MS,
                                       .act = act,
                                       .finish = finish,
                                       .check_backup = keep_backup,
                                       .free = free_changes };
