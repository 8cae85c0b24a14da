#include "pd/stores.h"

#include <stdio.h>
#include <stdlib.h>

#include "base/array.h"
#include "base/duration.h"
#include "base/must.h"

static void free_store(struct pd_store_status *s)
{
    buf_free(&s->quota_usage);
    free(s);
}

void pd_stores_free(struct pd_stores *t)
{
    for (size_t i = 0; i < t->count; i++)
        free_store(t->items[i]);
    free(t->items);
    *t = (struct pd_stores){ 0 };
}

/* Returns the index of the first store whose id is at least `id`. */
static size_t seek(const struct pd_stores *t, uint64_t id)
{
    return array_search(i, t->count, t->items[i]->store.id < id);
}

struct pd_store_status *pd_stores_find(const struct pd_stores *t, uint64_t id)
{
    size_t at = seek(t, id);
    return at < t->count && t->items[at]->store.id == id ? t->items[at] : NULL;
}

/* Replaces the record of a store, and the pointers to its labels. */
static void copy_store(struct pd_store_status *s, const struct pd_store *store)
{
    s->store = *store;
    for (unsigned i = 0; i < store->label_count; i++)
        s->labels[i] = (struct pd_label){ s->store.labels[i].key, s->store.labels[i].value };
}

struct pd_store_status *pd_stores_add(struct pd_stores *t, const struct pd_store *store,
                                      uint64_t now)
{
    size_t at = seek(t, store->id);
    if (at < t->count && t->items[at]->store.id == store->id)
        return t->items[at];
    must_grow(t->items, t->cap, t->count + 1);
    struct pd_store_status *s = must_calloc(1, sizeof *s);
    copy_store(s, store);
    s->saved_state = store->desired_state;
    s->last_heartbeat = now;
    memmove(t->items + at + 1, t->items + at, (t->count - at) * sizeof(struct pd_store_status *));
    t->items[at] = s;
    t->count++;
    t->version++;
    return s;
}

/* ---- Heartbeats --------------------------------------------------------------------------- */

static err_t check_identity(const struct pd_store_status *s, const struct pd_heartbeat *heartbeat,
                            struct err *e)
{
    const struct pd_store *store = &heartbeat->store;
    struct storage_last_report last_report = { s->store.starts, s->store.start_id, s->synced };
    if (s->saved_state == PD_STORE_REMOVED)
        return err_set(e, ERR_FAILED_PRECONDITION,
                       "store %llu was removed from the cluster, and its data is obsolete: move "
                       "its directory away, and add the machine as a new store with flotilla init "
                       "--join",
                       (unsigned long long)store->id);
    /* incarnation 0: the store has never sent a heartbeat, so any data directory is accepted */
    if (s->store.incarnation != 0 && s->store.incarnation != store->incarnation)
        return err_set(
            e, ERR_ALREADY_EXISTS,
            "store %llu is registered with another data directory (%016llx, this one is %016llx), "
            "so acknowledged writes are missing here: remove store %llu from the cluster, then add "
            "this machine as a new store with flotilla init --join",
            (unsigned long long)store->id, (unsigned long long)s->store.incarnation,
            (unsigned long long)store->incarnation, (unsigned long long)store->id);
    if (store->gateway && !s->store.gateway)
        return err_set(e, ERR_FAILED_PRECONDITION,
                       "store %llu has data, and cannot become a gateway: drain and remove it, or "
                       "give the gateway a directory of its own",
                       (unsigned long long)store->id);
    return storage_starts_check(store->id, &heartbeat->starts, &last_report, e);
}

err_t pd_stores_check_identity(const struct pd_stores *t, const struct pd_heartbeat *heartbeat,
                               struct err *e)
{
    const struct pd_store_status *s = pd_stores_find(t, heartbeat->store.id);
    return s != NULL ? check_identity(s, heartbeat, e) : ERR_OK;
}

err_t pd_stores_handle_heartbeat(struct pd_stores *t, const struct pd_heartbeat *heartbeat,
                                 uint64_t now, struct err *e)
{
    struct pd_store store = heartbeat->store;
    struct pd_store_status *s = pd_stores_find(t, store.id);
    err_t rc = pd_stores_check_identity(t, heartbeat, e);
    if (rc != ERR_OK)
        return rc;
    store.starts = heartbeat->starts.count;
    store.start_id = heartbeat->starts.last[0].id;
    /* administrators set the desired state, not the store */
    store.desired_state = s != NULL ? s->store.desired_state : PD_STORE_SERVING;
    if (s == NULL) {
        s = pd_stores_add(t, &store, now);
        s->saved = store.gateway; /* a gateway has no row, so there is nothing to save */
    } else if (s->store.incarnation != store.incarnation ||
               !pd_store_same_registration(&s->store, &store)) {
        copy_store(s, &store);
        s->saved = store.gateway;
        t->version++;
    }
    s->last_heartbeat = now;
    s->has_reported = true;
    /* the store is no longer silent: if its row records a silence, the row must be written again */
    s->saved = s->saved && s->saved_silence_ms == 0;
    s->silent_before_ms = s->saved_silence_ms = 0;
    s->suspect = heartbeat->suspect;
    s->version = heartbeat->version;
    s->min_version = heartbeat->min_version;
    s->program = heartbeat->program;
    s->timers = heartbeat->timers;
    s->damage = heartbeat->damage;
    s->changes = heartbeat->changes;
    s->round_trips = heartbeat->round_trips;
    s->pending_writes = heartbeat->pending_writes;
    s->uncertainty_ms = heartbeat->uncertainty_ms;
    s->rules_digest = heartbeat->rules_digest;
    s->policy_revision = heartbeat->policy_revision;
    s->apps_stamp = heartbeat->cursor.records[PD_RECORD_APPS];
    s->users_version = heartbeat->cursor.records[PD_RECORD_USERS];
    s->rewinds_version = heartbeat->cursor.records[PD_RECORD_REWINDS];
    s->synced = heartbeat->synced > s->synced ? heartbeat->synced : s->synced;
    s->capacity = heartbeat->capacity;
    s->available = heartbeat->available;
    s->replicas = heartbeat->regions;
    s->snapshots = heartbeat->snapshots;
    s->reads_per_s = heartbeat->reads_per_s;
    s->writes_per_s = heartbeat->writes_per_s;
    s->read_bytes_per_s = heartbeat->read_bytes_per_s;
    s->write_bytes_per_s = heartbeat->write_bytes_per_s;
    s->cpu = heartbeat->cpu;
    s->sync_ms = heartbeat->sync_ms;
    s->without_leases = heartbeat->without_leases;
    s->usage = heartbeat->usage;
    return ERR_OK;
}

/* ---- Desired state, views ----------------------------------------------------------------- */

err_t pd_stores_check_desired_state(const struct pd_stores *t, uint64_t id,
                                    enum pd_desired_state state, struct err *e)
{
    struct pd_store_status *s = pd_stores_find(t, id);
    if (s == NULL)
        return err_set(e, ERR_NOT_FOUND, "there is no store %llu", (unsigned long long)id);
    if (s->store.gateway)
        return err_set(e, ERR_FAILED_PRECONDITION,
                       "store %llu is a gateway, which has no regions: stop it, and it will be "
                       "forgotten",
                       (unsigned long long)id);
    if (s->store.desired_state == state)
        return ERR_OK;
    if (s->store.desired_state == PD_STORE_REMOVED)
        return err_set(e, ERR_FAILED_PRECONDITION, "store %llu was removed, which cannot be undone",
                       (unsigned long long)id);
    return ERR_OK;
}

err_t pd_stores_set_desired_state(struct pd_stores *t, uint64_t id, enum pd_desired_state state,
                                  struct err *e)
{
    struct pd_store_status *s = pd_stores_find(t, id);
    err_t rc = pd_stores_check_desired_state(t, id, state, e);
    if (rc != ERR_OK || s->store.desired_state == state)
        return rc;
    s->store.desired_state = state;
    s->saved = false;
    return ERR_OK;
}

bool pd_stores_mark_durable(struct pd_stores *t)
{
    bool changed = false;
    for (size_t i = 0; i < t->count; i++) {
        struct pd_store_status *s = t->items[i];
        if (!s->saved || (s->saved_state == s->store.desired_state && !s->has_new_flags))
            continue;
        t->version += s->saved_state != s->store.desired_state;
        s->saved_state = s->store.desired_state;
        s->saved_flags = s->flags;
        s->has_new_flags = false;
        changed = true;
    }
    return changed;
}

bool pd_stores_is_up(const struct pd_store_status *s, uint64_t now)
{
    return now - s->last_heartbeat < PD_DOWN_NS;
}

uint64_t pd_stores_silence_ms(const struct pd_store_status *s, uint64_t now)
{
    return (now - s->last_heartbeat) / MS + (pd_stores_is_up(s, now) ? 0 : s->silent_before_ms);
}

void pd_stores_mark_silent_unsaved(struct pd_stores *t, uint64_t now, uint64_t enough_ms)
{
    for (size_t i = 0; i < t->count; i++) {
        struct pd_store_status *s = t->items[i];
        /* the row of a store that is down is written again when its silence has grown by PD_DOWN_MS */
        if (!s->store.gateway && s->store.desired_state != PD_STORE_REMOVED &&
            !pd_stores_is_up(s, now) && s->saved_silence_ms < enough_ms &&
            pd_stores_silence_ms(s, now) >= s->saved_silence_ms + PD_DOWN_MS)
            s->saved = false;
    }
}

void pd_stores_remove_silent_gateways(struct pd_stores *t, uint64_t now)
{
    size_t kept = 0;
    for (size_t i = 0; i < t->count; i++) {
        struct pd_store_status *s = t->items[i];
        if (s->store.gateway && !pd_stores_is_up(s, now))
            free_store(s);
        else
            t->items[kept++] = s;
    }
    t->count = kept;
}

struct pd_store_view pd_stores_view(const struct pd_store_status *s, uint64_t now)
{
    static const char *const desired_names[] = { NULL, "draining", "removed" };
    const char *if_up = s->suspect ? "suspect" : "up";
    const char *liveness = s->store.gateway ? "gateway" : pd_stores_is_up(s, now) ? if_up : "down";
    return (struct pd_store_view){
        .id = s->store.id,
        .address = s->store.address,
        .state = s->saved_state != PD_STORE_SERVING ? desired_names[s->saved_state] : liveness,
        .capacity_bytes = s->capacity,
        .available_bytes = s->available,
        .labels = s->labels,
        .label_count = s->store.label_count,
        .replica_count = s->replicas,
        .starts = s->store.starts,
        .snapshots = s->snapshots,
        .heartbeat_age_ms = pd_stores_silence_ms(s, now),
        .reads_per_s = s->reads_per_s,
        .writes_per_s = s->writes_per_s,
        .read_bytes_per_s = s->read_bytes_per_s,
        .write_bytes_per_s = s->write_bytes_per_s,
        .cpu = s->cpu,
        .sync_ms = s->sync_ms,
        .without_leases = s->without_leases,
        .usage = s->usage,
        .version = s->version,
        .program = s->program,
        .round_trips = s->round_trips.items,
        .round_trip_count = s->round_trips.count,
        .uncertainty_ms = s->uncertainty_ms,
    };
}

void pd_stores_describe_round_trips(const struct pd_store_view *s, struct value *map)
{
    struct value *trips = value_set_map(map, "round_trips_ms");
    for (size_t i = 0; i < s->round_trip_count; i++) {
        char id[24];
        snprintf(id, sizeof id, "%llu", (unsigned long long)s->round_trips[i].store);
        value_set_number(trips, id, s->round_trips[i].ms);
    }
    if (s->without_leases)
        value_set_bool(map, "without_leases", true);
}
