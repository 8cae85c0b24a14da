/* In namespaces with a merge function, merges pending writes with the stored rows. Runs on the store that leads their
 * region.
 *
 *   pending writes --lane: read the rows, merge--> changed rows --compare-and-swap--> log --> all replicas
 *         ^                                                              |
 *         '------------- conflict: another write has changed a row ------'
 *
 * This is done in passes. Each pass merges the next writes, for at most PASS_MS, and proposes the changed rows.
 *
 * Replicas store the merged rows and never run the merge function. So they stay equal whatever the function does, and
 * its errors stop no region. A value that cannot be merged is dropped, counted and logged, and the stored value stays.
 * If the dropped write also contains a delete, that delete is still applied to the stored value. */
#include <assert.h>
#include <stdlib.h>

#include "base/container.h"
#include "base/duration.h"
#include "base/must.h"
#include "base/pb.h"
#include "eventual_int.h"
#include "fields/kvrpc.h"
#include "node_int.h"
#include "storage/log.h"

enum {
    TRIES_MAX = 16, /* attempts at a pass, if other writes change its rows meanwhile */
    PASS_MS = 20,   /* a pass ends after this time, so that other jobs get the lane */
};

struct eventual_leader_merge_write {
    struct command command; /* a COMMAND_EVENTUAL */
    struct eventual_row row;
    struct eventual_function *function;
    /* why the write cannot be merged with the stored row, and is lost; NULL: it is not lost. Owned */
    char *lost;
};

static void begin_pass(struct eventual_leader_merge *j);

/* Counts and logs the write if it is lost. */
static void report_lost(struct node_eventual *v, const struct eventual_leader_merge_write *w)
{
    if (w->lost == NULL)
        return;
    v->merge_faults++;
    logger_warn(
        v->node->log, "a merge function has failed: the stored value stays, and a new one is lost",
        logger_u64("namespace", w->command.namespace_id),
        logger_per_value(logger_bytes("key", w->command.key)), logger_text("error", w->lost));
}

/* Ends the operation. After an error, the result is still OK if earlier passes have merged some writes, unless
 * `j->all_required` asks for all of them. */
static void finish(struct eventual_leader_merge *j, err_t rc)
{
    struct node_eventual *v = j->owner;
    j->rc = rc != ERR_OK && j->merged > 0 && !j->all_required ? ERR_OK : rc;
    v->under_way--;
    for (uint32_t i = 0; i < j->count; i++) {
        if (i < j->merged && j->rc == ERR_OK) /* the other writes are sent again */
            report_lost(v, &j->writes[i]);
        free(j->writes[i].lost);
    }
    free(j->writes);
    free(j->commands);
    free(j->encoded);
    free(j->ends);
    buf_free(&j->text);
    j->done(j);
}

/* ---- The lane ----------------------------------------------------------------------------- */

/* Reads the stored row of a key, and its version for the compare-and-swap. `ret` is a view of `value`. */
static err_t read_stored(struct eventual_leader_merge *j, const struct command *c,
                         struct buf *value, uint64_t *version, struct eventual_row *ret)
{
    buf_clear(value);
    err_t rc =
        storage_get_cas(j->owner->node->store, c->namespace_id, c->key, version, value, &j->error);
    if (rc == ERR_OK && !eventual_row_decode(buf_bytes(value), ret))
        rc = err_set(&j->error, ERR_CORRUPTION, "a row of an eventual namespace is damaged");
    return rc;
}

/* Returns true if a merge has failed because of its values, so that another try would fail too. */
static bool cannot_merge(err_t rc)
{
    return rc == ERR_SCRIPT || rc == ERR_BUDGET || rc == ERR_TOO_LARGE;
}

/* Merges a write with the stored row into `ret`, which may be a view of `bufs`. `*version` gets the version of the
 * stored row; 0: there is none. `*changes` tells whether the result differs from the stored row.
 *
 * Sets `w->lost` if the merge function fails, or its result exceeds MERGED_MAX (function.c), which is the same on all
 * stores. A smaller row may still be too large for this store's log. Then the write is not lost: the region refuses
 * the row, and the write stays pending. */
static err_t merge_stored(struct eventual_leader_merge *j, struct eventual_leader_merge_write *w,
                          struct buf bufs[2], uint64_t *version, struct eventual_row *ret,
                          bool *changes)
{
    struct eventual_row stored;
    struct err e = { 0 };
    err_t rc = read_stored(j, &w->command, &bufs[0], version, &stored);
    free(w->lost); /* of an earlier try */
    w->lost = NULL;
    *ret = w->row;
    *changes = true;
    if (rc == ERR_NOT_FOUND) {
        *version = 0;
        return ERR_OK;
    }
    if (rc != ERR_OK)
        return rc;
    buf_clear(&bufs[1]);
    rc = eventual_function_merge(w->function, &stored, &w->row, &bufs[1], ret, &e);
    if (cannot_merge(rc)) {
        w->lost = must_strdup(e.msg);
        /* The write may also have a delete, which is not lost with the value. */
        *ret = stored;
        rc = eventual_function_apply_delete(w->function, w->row.deleted_at, &bufs[1], ret, &e);
        if (cannot_merge(rc))
            rc = ERR_OK;
    }
    *changes = rc == ERR_OK && eventual_row_compare(&stored, ret) != 0;
    return rc == ERR_OK ? ERR_OK : err_set(&j->error, rc, "%s", e.msg);
}

/* Appends a CasRequest to `j->text`: it writes `row` if the stored row still has this version. */
static void encode_cas(struct eventual_leader_merge *j, const struct command *c, uint64_t version,
                       const struct eventual_row *row)
{
    pb_append_u64(&j->text, PB_CAS_REQUEST_NAMESPACE_ID, c->namespace_id);
    pb_append_bytes(&j->text, PB_CAS_REQUEST_KEY, c->key);
    pb_append_u64(&j->text, PB_CAS_REQUEST_EXPECTED_VERSION, version);
    pb_append_head(&j->text, PB_CAS_REQUEST_VALUE, eventual_row_size(row));
    must(eventual_row_encode(&j->text, row));
    j->ends[j->changed++] = j->text.len;
}

/* Runs in the lane: merges the next writes with the stored rows, until the changed rows fill half a log entry, or
 * PASS_MS are over. */
static void pass_run(struct env_job *job)
{
    struct eventual_leader_merge *j = container_of(job, struct eventual_leader_merge, job);
    struct env *env = j->owner->node->env;
    size_t bytes_max = storage_entry_max(j->owner->node->store) / 2;
    struct buf bufs[2] = { 0 };
    uint64_t begun = env_now(env);
    if (begun >= j->deadline)
        j->rc = err_set(&j->error, ERR_DEADLINE_EXCEEDED, "merge functions are too slow");
    for (j->next = j->at; j->next < j->count && j->rc == ERR_OK; j->next++) {
        struct eventual_leader_merge_write *w = &j->writes[j->next];
        struct eventual_row row;
        uint64_t version;
        bool changes;
        if (j->next > j->at && env_now(env) - begun >= PASS_MS * MS)
            break;
        j->rc = merge_stored(j, w, bufs, &version, &row, &changes);
        if (j->rc != ERR_OK || !changes)
            continue;
        if (j->changed > 0 &&
            j->text.len + w->command.key.len + eventual_row_size(&row) > bytes_max)
            break;
        encode_cas(j, &w->command, version, &row);
    }
    buf_free(&bufs[0]);
    buf_free(&bufs[1]);
}

/* ---- The loop thread ---------------------------------------------------------------------- */

/* Called when a pass is done: begins the next one, or ends the operation. */
static void next_pass(struct eventual_leader_merge *j)
{
    j->at = j->next;
    j->tries = 0;
    j->merged = j->at;
    if (j->at < j->count && (j->all_required || env_now(j->owner->node->env) < j->enough_at))
        begin_pass(j);
    else
        finish(j, ERR_OK);
}

/* Called when the region has written the changed rows, or has refused them. */
static void proposal_done(struct region_write *w)
{
    struct eventual_leader_merge *j = container_of(w, struct eventual_leader_merge, write);
    err_t rc = w->rc;
    for (uint32_t i = 0; i < w->count && rc == ERR_OK; i++)
        rc = region_write_result(w, i)->rc;
    if (w->rc == ERR_OK)
        j->hlc = w->hlc;
    if (rc == ERR_OK)
        next_pass(j);
    else if (rc == ERR_CONFLICT && ++j->tries < TRIES_MAX)
        /* merges the writes of this pass again; the rows that had no conflict are already written */
        begin_pass(j);
    else
        finish(j, err_set(&j->error, rc == ERR_CONFLICT ? ERR_SERVER_IS_BUSY : rc, "%s",
                          w->error.msg));
}

/* Proposes the rows that this pass has changed, as compare-and-swaps. */
static void propose_changes(struct eventual_leader_merge *j)
{
    for (uint32_t i = 0; i < j->changed; i++) {
        size_t from = i > 0 ? j->ends[i - 1] : 0;
        j->encoded[i] = bytes_from(j->text.data + from, j->ends[i] - from);
        err_t rc = command_decode(COMMAND_CAS, j->encoded[i], &j->commands[i], &j->error);
        assert(rc == ERR_OK); /* it was encoded above */
        (void)rc;
        j->commands[i].client_hlc = j->stamp;
        j->commands[i].region_id = j->region;
    }
    j->write = (struct region_write){ .commands = j->commands,
                                      .bodies = j->encoded,
                                      .count = j->changed,
                                      .deadline = j->deadline,
                                      .write_class = eventual_class_of(j->commands, j->changed),
                                      .announce_at_once = true,
                                      .done = proposal_done };
    region_propose(j->owner->node->regions, &j->write);
}

/* Finds the region that has the keys of all writes, including those that are merged already. Fails if the keys are in
 * several regions, or if this store does not lead the region. There must be only one region, because the store that
 * sent the writes gets a single stamp, `j->hlc`: the writes stay pending there until its replica of the region has
 * applied the log up to this stamp. */
static err_t find_region(struct eventual_leader_merge *j)
{
    struct region_store *regions = j->owner->node->regions;
    struct region_info info;
    uint8_t encoded[EVENTUAL_KEY_MAX];
    for (uint32_t i = 0; i < j->count; i++) {
        const struct command *c = &j->writes[i].command;
        struct bytes key = eventual_encode_key(c->namespace_id, c->key, encoded);
        if (i == 0 && (region_info_at(regions, key, &info) != ERR_OK || !info.leads))
            return err_set(&j->error, ERR_NOT_LEADER, "this store does not lead the region");
        if ((j->region != 0 && j->region != info.id) || bytes_compare(key, info.start) < 0 ||
            (!info.end_unbounded && bytes_compare(key, info.end) >= 0))
            return err_set(&j->error, ERR_EPOCH_NOT_MATCH, "the writes are for several regions");
    }
    j->region = info.id;
    return ERR_OK;
}

/* Called when the barrier of wait_until_applied() has ended: raises `j->hlc` to the stamp of the last applied entry.
 * The operation fails if a split has moved a key to another region since the pass began. That region may be idle: then
 * its replicas never reach the stamp `j->hlc`, and the write would stay pending. */
static void barrier_done(struct region_barrier *b)
{
    struct eventual_leader_merge *j = container_of(b, struct eventual_leader_merge, barrier);
    struct region_info info;
    err_t rc = b->rc == ERR_OK ? find_region(j) : err_set(&j->error, b->rc, "%s", b->error.msg);
    if (rc == ERR_OK)
        rc = region_info(j->owner->node->regions, j->region, &info);
    if (rc != ERR_OK) {
        finish(j, rc);
        return;
    }
    j->hlc = info.applied_hlc > j->hlc ? info.applied_hlc : j->hlc;
    next_pass(j);
}

/* Called when a pass changes no row: each of its writes is lost, or is in the stored row already. `j->hlc` must be at
 * least the stamp of the last log entry that wrote these rows, but the loop thread may not know that stamp yet. So
 * this function waits until all committed entries are applied. Then barrier_done() sets `j->hlc`. */
static void wait_until_applied(struct eventual_leader_merge *j)
{
    j->barrier = (struct region_barrier){ .region_id = j->region,
                                          .deadline = j->deadline,
                                          .done = barrier_done };
    region_barrier(j->owner->node->regions, &j->barrier);
}

/* Called when the barrier of catch_up_and_retry() has ended: merges the writes of the pass again. */
static void catch_up_done(struct region_barrier *b)
{
    struct eventual_leader_merge *j = container_of(b, struct eventual_leader_merge, barrier);
    j->caught_up = true;
    if (b->rc == ERR_OK)
        begin_pass(j);
    else
        finish(j, err_set(&j->error, b->rc, "%s", b->error.msg));
}

/* Called when a write cannot be merged with its stored row. The row may be old: this store may lead the region before
 * it has applied all committed entries, and one of these may be a delete, after which the merge works. So this
 * function waits until they are applied. Then the pass is repeated. After a successful merge no such wait is needed,
 * because the compare-and-swap finds out whether the stored row was old. */
static void catch_up_and_retry(struct eventual_leader_merge *j)
{
    j->barrier = (struct region_barrier){ .region_id = j->region,
                                          .deadline = j->deadline,
                                          .done = catch_up_done };
    region_barrier(j->owner->node->regions, &j->barrier);
}

/* Returns true if the pass has a write that cannot be merged. */
static bool has_lost_write(const struct eventual_leader_merge *j)
{
    for (uint32_t i = j->at; i < j->next; i++)
        if (j->writes[i].lost != NULL)
            return true;
    return false;
}

/* Called when the lane has merged the writes of a pass: proposes the changed rows, if there are any. */
static void pass_done(struct env_job *job)
{
    struct eventual_leader_merge *j = container_of(job, struct eventual_leader_merge, job);
    if (j->rc != ERR_OK)
        finish(j, j->rc);
    else if (!j->caught_up && has_lost_write(j))
        catch_up_and_retry(j);
    else if (j->changed > 0)
        propose_changes(j);
    else
        wait_until_applied(j);
}

/* Begins a pass with write number `j->at`. */
static void begin_pass(struct eventual_leader_merge *j)
{
    struct node_eventual *v = j->owner;
    if (v->stopped || env_now(v->node->env) >= j->deadline) {
        finish(j, err_set(&j->error, ERR_UNAVAILABLE, "the node is stopping, or too slow"));
        return;
    }
    err_t rc = find_region(j);
    if (rc != ERR_OK) {
        finish(j, rc);
        return;
    }
    j->changed = 0;
    buf_clear(&j->text);
    j->job = (struct env_job){ .run = pass_run, .done = pass_done };
    env_work(v->merge_lane, &j->job);
}

/* Decodes the writes, and finds their merge functions. */
static err_t read_writes(struct eventual_leader_merge *j)
{
    for (uint32_t i = 0; i < j->count; i++) {
        struct eventual_leader_merge_write *w = &j->writes[i];
        err_t rc = eventual_take_body(j->bodies[i], &w->command, &w->row, &j->error);
        if (rc == ERR_OK && !w->row.merges)
            rc = err_set(&j->error, ERR_INVALID_ARGUMENT,
                         "a write that does not use a merge function was sent for merging");
        if (rc != ERR_OK)
            return rc;
        w->function = eventual_function_find(j->owner, w->command.namespace_id);
        if (w->function == NULL)
            return err_set(&j->error, ERR_SERVER_IS_BUSY,
                           "this store does not know the merge function of namespace %u yet",
                           w->command.namespace_id);
        j->stamp = w->row.stamp > j->stamp ? w->row.stamp : j->stamp;
    }
    /* Refuse a stamp that is too far ahead. The region would do so too, but it gets no proposal if no row changes. */
    return region_hlc_check(j->owner->node->regions, j->stamp, &j->error);
}

/* Begins to merge the writes `j->bodies` with the stored rows. */
void eventual_leader_merge_start(struct eventual_leader_merge *j)
{
    assert(j->count > 0);
    j->writes = must_calloc(j->count, sizeof *j->writes);
    j->commands = must_calloc(j->count, sizeof *j->commands);
    j->encoded = must_calloc(j->count, sizeof *j->encoded);
    j->ends = must_calloc(j->count, sizeof *j->ends);
    j->owner->under_way++;
    uint64_t now = env_now(j->owner->node->env);
    /* Unless `all_required` is set, further passes begin only in the first half of the remaining time, so that a
     * partial result reaches the sender before the deadline. */
    j->enough_at = now < j->deadline ? now + (j->deadline - now) / 2 : now;
    err_t rc = read_writes(j);
    if (rc == ERR_OK)
        rc = eventual_open_merge_lane(j->owner, &j->error);
    if (rc == ERR_OK)
        begin_pass(j);
    else
        finish(j, rc);
}
