/* Blocking writes to a store that is used without Raft (storage_config.without_raft). Concurrent callers share a log
 * entry (group commit).
 *
 *   callers   A B C          D E F G            H ...
 *   group     [A B C] ------ log | apply
 *   group                    [D E F G] ---- waits - log | apply          forms while the group before it syncs
 *   group                                       [H ...] - waits ...
 *
 * The first caller of a group leads it. The leader waits while another group is written to the log. Then it closes its
 * own group to new callers, writes and applies the commands of all callers in it, and wakes them. The next group is
 * synced while this one is applied. */
#include <assert.h>
#include <stdlib.h>

#include "base/must.h"
#include "store_int.h"

/* One blocking write. The struct is on the caller's stack. */
struct call {
    struct call *next;
    struct command command;
    struct bytes body; /* the encoded command */
    struct storage_result result;
    err_t rc;
    struct err why;
};

struct store_write_group {
    struct store_write_group *next_idle, *next_all; /* links in store->idle and store->groups */
    struct env_lock *lock;       /* the callers wait on it until `generation` changes */
    _Atomic uint64_t generation; /* incremented when the group is done; the object is then reused */
    struct call *calls, **tail;
    uint32_t count;
    size_t bytes; /* of all encoded commands, with their headers */
    /* reused for each log entry of the group */
    struct storage_records *records;
    struct storage_apply *apply;
    struct buf entry;
};

void store_groups_free(struct storage *store)
{
    while (store->groups != NULL) {
        struct store_write_group *group = store->groups;
        store->groups = group->next_all;
        storage_records_free(group->records);
        storage_apply_free(group->apply);
        buf_free(&group->entry);
        env_lock_free(group->lock);
        free(group);
    }
}

/* Returns an empty group, a reused one if possible. Call it with `queue_lock` held. */
static err_t group_new(struct storage *store, struct store_write_group **ret, struct err *e)
{
    struct store_write_group *group = store->idle;
    if (group != NULL) {
        store->idle = group->next_idle;
    } else {
        group = must_calloc(1, sizeof *group);
        err_t rc = env_lock_new(store->env, &group->lock, e);
        if (rc != ERR_OK) {
            free(group);
            return rc;
        }
        group->records = storage_records_new(store);
        group->apply = storage_apply_new(store);
        group->next_all = store->groups;
        store->groups = group;
    }
    group->calls = NULL;
    group->tail = &group->calls;
    group->count = 0;
    group->bytes = 0;
    *ret = group;
    return ERR_OK;
}

/* Adds the call to the group that is forming. If there is none, or it is full, begins a new group, which this caller
 * leads (`*leads`). `*generation` gets the group's generation, which changes when the group is done. */
static err_t join_group(struct storage *store, struct call *call, struct store_write_group **ret,
                        uint64_t *generation, bool *leads, struct err *e)
{
    size_t bytes = COMMAND_HEADER + call->body.len;
    err_t rc = ERR_OK;
    env_lock_enter(store->queue_lock);
    struct store_write_group *group = store->forming;
    size_t room = COMMAND_ENTRY_MAX - COMMAND_ENTRY_HEADER;
    if (group != NULL && (group->count == COMMAND_COUNT_MAX || group->bytes + bytes > room))
        group = NULL; /* the group is full, and its leader will write it without this call */
    *leads = group == NULL;
    if (*leads)
        rc = group_new(store, &group, e);
    if (rc == ERR_OK) {
        store->forming = group;
        *group->tail = call;
        group->tail = &call->next;
        group->count++;
        group->bytes += bytes;
        *generation = atomic_load(&group->generation);
        *ret = group;
    }
    env_lock_leave(store->queue_lock);
    return rc;
}

static void fail_calls(struct call *calls, err_t rc, const struct err *why)
{
    for (struct call *call = calls; call != NULL; call = call->next) {
        call->rc = rc;
        call->why = *why;
    }
}

/* Returns the stamp (hybrid logical clock) for a new log entry: the time of the wall clock, or the last stamp + 1 if
 * that is higher. */
static uint64_t next_stamp(struct storage *store)
{
    /* a stamp is milliseconds << 16 | counter; env_wall() returns nanoseconds */
    uint64_t wall = env_wall(store->env) / 1000000 << 16, last = atomic_load(&store->stamp), next;
    do
        next = wall > last ? wall : last + 1;
    while (!atomic_compare_exchange_weak(&store->stamp, &last, next));
    return next;
}

/* Builds a log entry in group->entry, from the commands of as many calls as fit. `*rest`: the first call that did not
 * fit; NULL: all did. */
static err_t build_entry(struct storage *store, struct store_write_group *group, struct call *calls,
                         struct call **rest, struct err *e)
{
    struct buf *entry = &group->entry;
    struct call *call = calls;
    size_t max = storage_entry_max(store);
    uint16_t count = 0;
    buf_clear(entry);
    err_t rc = storage_entry_begin(entry, next_stamp(store), STORE_EPOCH_VERSION);
    for (; rc == ERR_OK && call != NULL && count < COMMAND_COUNT_MAX; call = call->next, count++) {
        if (COMMAND_HEADER + call->body.len > max - entry->len)
            break;
        rc = storage_entry_add(entry, call->command.kind, call->body);
    }
    if (rc != ERR_OK)
        return err_set(e, rc, "no memory for a log entry");
    if (count == 0)
        return err_set(e, ERR_TOO_LARGE,
                       "a log segment has no room for this command: segment_bytes is too small");
    storage_entry_end(entry, count);
    *rest = call;
    return ERR_OK;
}

/* Appends the group's entry to the log and syncs it. `*ent` gets the entry with its index and term. This store has the
 * only replica, so a synced entry is also committed. */
static err_t log_entry(struct storage *store, struct store_write_group *group, struct raft_ent *ent,
                       struct err *e)
{
    store_stage_enter(&store->log_stage);
    const struct wal_index_region *region = wal_index_region(&store->wal_index, STORE_REGION);
    raft_index last = region != NULL ? region->last : 0;
    /* there are no elections: the entry gets the highest term in the log, or 1 in a new store */
    raft_term term = region != NULL ? wal_index_term(region, last) : 0;
    if (region != NULL && region->hs.term > term)
        term = region->hs.term;
    if (term == 0)
        term = 1;
    struct raft_hs hs = { .term = term, .vote = STORE_VOTE, .commit = last };
    *ent = (struct raft_ent){ .term = term,
                              .index = last + 1,
                              .len = (uint32_t)group->entry.len,
                              .type = RAFT_ENT_NORMAL,
                              .data = group->entry.data };
    storage_records_reset(group->records);
    err_t rc = storage_records_append(group->records, STORE_REGION, hs, ent, 1);
    if (rc != ERR_OK)
        err_set(e, rc, "no memory for a log batch");
    else
        rc = store_sync(store, group->records, e);
    store_stage_leave(&store->log_stage);
    return rc;
}

static bool is_next_to_apply(struct storage *store, raft_index index)
{
    struct layout_apply_state applied;
    progress_applied(store->progress, STORE_REGION, &applied);
    return applied.index + 1 == index;
}

/* Waits until other threads have applied all earlier entries, then applies this one. */
static err_t apply_entry(struct storage *store, struct store_write_group *group,
                         const struct raft_ent *ent, struct err *e)
{
    uint32_t slot;
    struct store_stage *stage = &store->applying;
    storage_apply_reset(group->apply);
    err_t rc = storage_apply_entry(group->apply, STORE_REGION, ent, STORE_EPOCH_VERSION, &slot);
    /* no early return: store_stage_leave() must wake the threads that wait for this entry */
    if (rc != ERR_OK)
        rc = store_fail(store, err_set(e, rc, "no memory to apply an entry"), e);
    /* like store_stage_enter(), but also waits until this entry is the next one, or the store has failed */
    env_lock_enter(stage->lock);
    while (stage->busy || !(is_next_to_apply(store, ent->index) || atomic_load(&store->failed)))
        env_lock_wait(stage->lock, UINT64_MAX);
    stage->busy = true;
    env_lock_leave(stage->lock);
    if (rc == ERR_OK)
        rc = store_apply(store, group->apply, e);
    store_stage_leave(stage);
    return rc;
}

/* Moves the results of the applied entry to its calls: from `calls` up to, but not including, `end`. */
static void take_results(struct storage_apply *apply, struct call *calls, const struct call *end)
{
    uint32_t i = 0;
    for (struct call *call = calls; call != end; call = call->next, i++) {
        call->result = store_apply_take_result(apply, i);
        call->rc = ERR_OK;
    }
}

/* Writes and applies the commands of all calls: in one log entry, or in several if log segments are small. An error
 * fails all calls that are not applied yet. */
static void run_group(struct storage *store, struct store_write_group *group)
{
    struct err e = { 0 };
    /* Waits while another group is written to the log. Meanwhile more callers join this group. */
    store_stage_enter(&store->log_stage);
    env_lock_enter(store->queue_lock);
    if (store->forming == group)
        store->forming = NULL; /* from now on only this thread uses the group's calls */
    env_lock_leave(store->queue_lock);
    store_stage_leave(&store->log_stage);

    for (struct call *calls = group->calls, *rest = NULL; calls != NULL; calls = rest) {
        struct raft_ent ent;
        err_t rc = build_entry(store, group, calls, &rest, &e);
        if (rc == ERR_OK)
            rc = log_entry(store, group, &ent, &e);
        if (rc == ERR_OK)
            rc = apply_entry(store, group, &ent, &e);
        if (rc != ERR_OK) {
            fail_calls(calls, rc, &e);
            break;
        }
        take_results(group->apply, calls, rest);
    }
}

/* Wakes the callers that wait in the group, and makes it available for reuse. */
static void end_group(struct storage *store, struct store_write_group *group)
{
    env_lock_enter(group->lock);
    atomic_fetch_add(&group->generation, 1);
    env_lock_wake(group->lock);
    env_lock_leave(group->lock);
    env_lock_enter(store->queue_lock);
    group->next_idle = store->idle;
    store->idle = group;
    env_lock_leave(store->queue_lock);
}

/* Adds the call to a group, and returns when the group is done. The caller that leads the group writes and applies the
 * commands of all its callers; the others wait. */
static err_t write_in_group(struct storage *store, struct call *call, struct err *e)
{
    struct store_write_group *group;
    uint64_t generation;
    bool leads;
    err_t rc = storage_health(store, e);
    if (rc == ERR_OK)
        rc = join_group(store, call, &group, &generation, &leads, e);
    if (rc != ERR_OK)
        return rc;
    if (leads) {
        run_group(store, group);
        end_group(store, group);
    } else {
        env_lock_enter(group->lock);
        while (atomic_load(&group->generation) == generation)
            env_lock_wait(group->lock, UINT64_MAX);
        env_lock_leave(group->lock);
    }
    if (call->rc != ERR_OK && e != NULL)
        *e = call->why;
    return call->rc;
}

/* ---- Blocking writes ---- */

/* Returns ERR_NOT_FOUND if the namespace does not exist. Only a store without Raft checks this. The store of a node may
 * not know all namespaces, so there the caller has already checked the namespace. */
err_t store_namespace_check(const struct storage *store, uint32_t ns, struct err *e)
{
    if (!store->config.without_raft || namespaces_exists(store->namespaces, ns))
        return ERR_OK;
    return err_set(e, ERR_NOT_FOUND, "there is no namespace %u", ns);
}

/* Returns the error code of a command's result, and describes the error in `e`. */
static err_t set_result_error(const struct storage_result *result, struct err *e)
{
    unsigned long long version = result->version;
    switch (result->rc) {
    case ERR_OK:
        return ERR_OK;
    case ERR_CONFLICT:
        return result->absent
                   ? err_set(e, result->rc, "the key is absent (its last version: %llu)", version)
                   : err_set(e, result->rc, "the key has version %llu", version);
    case ERR_NOT_FOUND:
        return err_set(e, result->rc, "the key or its namespace does not exist");
    case ERR_OVERFLOW:
        return err_set(e, result->rc,
                       "the key's version has reached its maximum: nothing was changed");
    case ERR_RESOURCE_EXHAUSTED:
        return err_set(e, result->rc, "the maximum number of namespaces is reached");
    case ERR_CORRUPTION:
        return err_set(e, result->rc,
                       "the stored record of this key is damaged: nothing was changed");
    default:
        return err_set(e, result->rc, "the command was refused");
    }
}

/* Checks and encodes a command, waits until it is applied, and returns its error code. `result` gets its whole result;
 * NULL is allowed. */
static err_t write_command(struct storage *store, const struct command *command,
                           struct storage_result *result, struct err *e)
{
    assert(store->config.without_raft); /* a node writes through Raft */
    struct call call = { .command = *command };
    struct buf body = { 0 };
    err_t rc = command_check(command, e);
    if (rc == ERR_OK && command->kind != COMMAND_NAMESPACE)
        rc = store_namespace_check(store, command->namespace_id, e);
    if (rc == ERR_OK) {
        rc = command_encode(command, &body);
        if (rc != ERR_OK)
            err_set(e, rc, "no memory for a command");
    }
    if (rc == ERR_OK) {
        call.body = buf_bytes(&body);
        rc = write_in_group(store, &call, e);
    }
    buf_free(&body);
    if (rc != ERR_OK)
        return rc;
    rc = set_result_error(&call.result, e);
    if (result != NULL)
        *result = call.result;
    else
        storage_result_free(&call.result);
    return rc;
}

err_t storage_put_raw(struct storage *store, uint32_t ns, struct bytes key, struct bytes value,
                      struct err *e)
{
    struct command command = {
        .kind = COMMAND_RAW_PUT, .namespace_id = ns, .key = key, .value = value
    };
    return write_command(store, &command, NULL, e);
}

err_t storage_delete_raw(struct storage *store, uint32_t ns, struct bytes key, struct err *e)
{
    struct command command = { .kind = COMMAND_RAW_DELETE, .namespace_id = ns, .key = key };
    return write_command(store, &command, NULL, e);
}

err_t storage_cas(struct storage *store, uint32_t ns, struct bytes key, uint64_t expected,
                  struct bytes value, bool want_current, struct storage_result *result,
                  struct err *e)
{
    struct command command = { .kind = COMMAND_CAS,
                               .namespace_id = ns,
                               .key = key,
                               .value = value,
                               .expected_version = expected,
                               .want_current = want_current };
    *result = (struct storage_result){ 0 };
    return write_command(store, &command, result, e);
}

err_t storage_delete_cas(struct storage *store, uint32_t ns, struct bytes key, bool conditional,
                         uint64_t expected, struct storage_result *result, struct err *e)
{
    struct command command = { .kind = COMMAND_CAS_DELETE,
                               .namespace_id = ns,
                               .key = key,
                               .conditional = conditional,
                               .expected_version = expected };
    *result = (struct storage_result){ 0 };
    return write_command(store, &command, result, e);
}

err_t storage_create_namespace(struct storage *store, uint32_t id, struct bytes name,
                               struct bytes mode, struct err *e)
{
    struct command command = {
        .kind = COMMAND_NAMESPACE, .namespace_id = id, .key = name, .value = mode
    };
    err_t rc = write_command(store, &command, NULL, e);
    return rc == ERR_ALREADY_EXISTS ? err_set(e, rc, "the namespace's id or name is taken") : rc;
}
