#include "storage_testing/solo.h"

#include <pthread.h>

#include "base/hlc.h"
#include "base/must.h"
#include "store/store_int.h"

enum { EPOCH_VERSION = 1, REPLAY_ENTRIES = 256, REPLAY_BYTES = 1 << 20 };

/* A writer takes the second before it leaves the first, so entries are applied in the order of the log. */
static pthread_mutex_t logging = PTHREAD_MUTEX_INITIALIZER, applying = PTHREAD_MUTEX_INITIALIZER;

struct position {
    struct layout_apply_state applied;
    raft_index last, durable, released;
    raft_term term, durable_term; /* `term`: the highest one, since there are no elections */
};

static struct position position_of(struct storage *store)
{
    struct position at = { .durable = storage_durable_index(store, STORE_REGION), .term = 1 };
    progress_applied(store->progress, STORE_REGION, &at.applied);
    env_lock_enter(store->wal_index_lock);
    const struct wal_index_region *region = wal_index_region(&store->wal_index, STORE_REGION);
    if (region != NULL) {
        raft_term last_term = wal_index_term(region, region->last);
        at.term = last_term > at.term ? last_term : at.term;
        at.term = region->hs.term > at.term ? region->hs.term : at.term;
        at.last = region->last;
        at.released = region->released;
        at.durable_term = wal_index_term(region, at.durable);
    }
    env_lock_leave(store->wal_index_lock);
    return at;
}

static err_t apply_entries(struct storage *store, struct storage_apply *apply,
                           const struct raft_ent *ents, uint32_t n, struct err *e)
{
    storage_apply_reset(apply);
    for (uint32_t i = 0, slot; i < n; i++)
        must(storage_apply_entry(apply, STORE_REGION, &ents[i], EPOCH_VERSION, &slot));
    return storage_apply_run(store, apply, e);
}

static err_t replay(struct storage *store, uint64_t *replayed, struct err *e)
{
    struct position at = position_of(store);
    struct storage_apply *apply = storage_apply_new(store);
    struct buf bytes = { 0 };
    raft_index applied = at.applied.index;
    err_t rc = ERR_OK;
    for (uint32_t n = 0; rc == ERR_OK && applied < at.last; applied += n) {
        struct raft_ent ents[REPLAY_ENTRIES];
        buf_clear(&bytes);
        rc = storage_entries(store, STORE_REGION, applied + 1, at.last + 1, REPLAY_BYTES,
                             REPLAY_ENTRIES, &bytes, ents, &n, e);
        if (rc == ERR_OK)
            rc = apply_entries(store, apply, ents, n, e);
    }
    if (replayed != NULL)
        *replayed = applied - at.applied.index;
    storage_apply_free(apply);
    buf_free(&bytes);
    return rc;
}

err_t solo_open(struct env *env, const struct storage_config *config, struct storage **ret,
                uint64_t *replayed, struct err *e)
{
    struct storage *store = NULL;
    err_t rc = storage_open(env, config, &store, e);
    if (rc == ERR_OK)
        rc = replay(store, replayed, e);
    if (rc == ERR_OK)
        *ret = store;
    else
        storage_abandon(store);
    return rc;
}

err_t solo_maintain(struct storage *store, struct err *e)
{
    err_t rc = storage_maintain(store, e);
    struct position at = position_of(store);
    if (rc != ERR_OK || at.durable <= at.released)
        return rc;
    storage_release(store, STORE_REGION, at.durable, at.durable_term);
    return storage_maintain(store, e); /* frees their segments */
}

static err_t build_entry(struct storage *store, const struct command *commands, uint16_t count,
                         struct buf *entry, struct err *e)
{
    uint64_t wall = hlc_pack(env_wall(store->env) / 1000000, 0);
    uint64_t last = position_of(store).applied.hlc;
    must(storage_entry_begin(entry, wall > last ? wall : last + 1, EPOCH_VERSION));
    for (uint16_t i = 0; i < count; i++) {
        struct buf body = { 0 };
        err_t rc = command_check(&commands[i], e);
        if (rc != ERR_OK)
            return rc;
        must(command_encode(&commands[i], &body));
        must(storage_entry_add(entry, commands[i].kind, buf_bytes(&body)));
        buf_free(&body);
    }
    storage_entry_end(entry, count);
    if (entry->len > storage_entry_max(store))
        return err_set(e, ERR_TOO_LARGE, "segment_bytes is too small for this entry");
    return ERR_OK;
}

static err_t log_entry(struct storage *store, struct bytes data, struct raft_ent *ent,
                       struct err *e)
{
    struct position at = position_of(store);
    struct raft_hs hs = { .term = at.term, .vote = SOLO_VOTE, .commit = at.last };
    struct storage_records *records = storage_records_new(store);
    *ent = (struct raft_ent){ .term = at.term,
                              .index = at.last + 1,
                              .len = (uint32_t)data.len,
                              .type = RAFT_ENT_NORMAL,
                              .data = data.data };
    must(storage_records_append(records, STORE_REGION, hs, ent, 1));
    err_t rc = storage_sync(store, records, e);
    storage_records_free(records);
    return rc;
}

static err_t copy_result(const struct storage_apply *apply, uint16_t count,
                         struct storage_result *ret, struct err *e)
{
    const struct storage_result *result = storage_apply_result(apply, /* slot */ 0, 0, NULL);
    for (uint16_t i = 1; i < count && result->rc == ERR_OK; i++)
        result = storage_apply_result(apply, /* slot */ 0, i, NULL);
    if (ret != NULL) {
        *ret = *result;
        ret->value = (struct buf){ 0 };
        if (result->value.len > 0)
            must(buf_append(&ret->value, buf_bytes(&result->value)));
    }
    return result->rc == ERR_OK ? ERR_OK : err_set(e, result->rc, "the command was refused");
}

err_t solo_write(struct storage *store, const struct command *commands, uint16_t count,
                 struct storage_result *result, struct err *e)
{
    struct storage_apply *apply = storage_apply_new(store);
    struct buf entry = { 0 };
    struct raft_ent ent;
    pthread_mutex_lock(&logging);
    err_t rc = build_entry(store, commands, count, &entry, e);
    if (rc == ERR_OK)
        rc = log_entry(store, buf_bytes(&entry), &ent, e);
    pthread_mutex_lock(&applying);
    pthread_mutex_unlock(&logging);
    if (rc == ERR_OK)
        rc = apply_entries(store, apply, &ent, 1, e);
    pthread_mutex_unlock(&applying);
    if (rc == ERR_OK)
        rc = copy_result(apply, count, result, e);
    storage_apply_free(apply);
    buf_free(&entry);
    return rc;
}

err_t storage_put_raw(struct storage *store, uint32_t ns, struct bytes key, struct bytes value,
                      struct err *e)
{
    struct command command = {
        .kind = COMMAND_RAW_PUT, .namespace_id = ns, .key = key, .value = value
    };
    return solo_write(store, &command, 1, NULL, e);
}

err_t storage_delete_raw(struct storage *store, uint32_t ns, struct bytes key, struct err *e)
{
    struct command command = { .kind = COMMAND_RAW_DELETE, .namespace_id = ns, .key = key };
    return solo_write(store, &command, 1, NULL, e);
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
    return solo_write(store, &command, 1, result, e);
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
    return solo_write(store, &command, 1, result, e);
}

err_t storage_create_namespace(struct storage *store, uint32_t id, struct bytes name,
                               struct bytes mode, struct err *e)
{
    struct command command = {
        .kind = COMMAND_NAMESPACE, .namespace_id = id, .key = name, .value = mode
    };
    return solo_write(store, &command, 1, NULL, e);
}
