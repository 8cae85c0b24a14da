/* The PD leader's table of stores.
 *
 *   record (store_record.h)    identity, address, desired state: durable, and sent to all stores
 *   last heartbeat             disk, load, liveness: not durable, except how long the store has been silent
 *
 * Each record is saved as a row of the system region. Gateways are in the table too, but have no row: they are removed
 * when their heartbeats end. A "session" is the time in which this store is the PD leader without a break.
 *
 * A store is identified by its data directory, not by its address, which may change. Another directory with the same id
 * is refused for good: it lacks the votes and log entries that the first directory has acknowledged. */
#pragma once

#include "base/duration.h"
#include "base/value.h"
#include "pd/flags.h"
#include "pd/heartbeat.h"

/* A store without a heartbeat for this long is "down". Policies decide when its replicas are replaced. */
#define PD_DOWN_NS (PD_DOWN_MS * MS)

struct pd_store_status {
    struct pd_store store;
    bool saved; /* its row is up to date, or will be after the write under way */
    enum pd_desired_state saved_state; /* as in its row; policies see only this state */
    struct pd_flags flags,
        saved_flags;    /* as requested, and as in its row; policies see the latter */
    bool has_new_flags; /* the two may differ */
    /* env_now() at its last heartbeat; before the first one in this session: when it was added to the table */
    uint64_t last_heartbeat;
    bool has_reported; /* it has sent a heartbeat in this session */
    /* for how many ms it was silent in earlier sessions, as its row says; 0 after a heartbeat in this session */
    uint64_t silent_before_ms;
    uint64_t saved_silence_ms; /* the silence in its row; 0: none */
    /* number of the last synced log batch that it has reported in this session */
    uint64_t synced;
    /* from here to `sync_ms`: as in the last heartbeat */
    bool suspect; /* its clock is wrong, so it serves nothing */
    bool without_leases;
    uint64_t capacity, available;
    uint64_t replicas, snapshots;
    uint64_t pending_writes, uncertainty_ms, rules_digest, policy_revision;
    uint64_t apps_stamp;      /* its pd_metadata.loaded_apps_stamp */
    uint64_t rewinds_version; /* of its pd_metadata.rewinds */
    uint64_t users_version;   /* of its pd_metadata.users */
    uint64_t loss_noted_at;   /* its number of starts when its kept files last counted as a loss */
    uint32_t version, min_version; /* as in struct pd_heartbeat; 0: no heartbeat in this session */
    struct pd_program program;
    struct pd_failing_timers timers;
    struct pd_damage damage;
    struct pd_waiting_changes changes;
    struct pd_round_trips round_trips;
    double reads_per_s, writes_per_s, read_bytes_per_s, write_bytes_per_s, cpu, sync_ms;
    struct pd_usage usage;
    struct buf quota_usage;                /* as in the last heartbeat; owned */
    struct pd_label labels[PD_LABELS_MAX]; /* pointers into `store` */
};
struct pd_stores {
    struct pd_store_status **items; /* sorted by id; the elements do not move in memory */
    size_t count, cap;
    uint64_t version; /* grows when a store is added or its record changes */
};

void pd_stores_free(struct pd_stores *t); /* frees all and resets to {0} */
struct pd_store_status *pd_stores_find(const struct pd_stores *t, uint64_t id);
/* Adds a store, and returns it. If its id is in the table already, returns the known store unchanged. Aborts if memory
 * runs out: there are only as many stores as machines. */
struct pd_store_status *pd_stores_add(struct pd_stores *t, const struct pd_store *store,
                                      uint64_t now);
/* Checks that the sender of a heartbeat is the store whose id it names. ERR_ALREADY_EXISTS: another data directory has
 * that id; ERR_FAILED_PRECONDITION: the store was removed, or a store with data reports as a gateway; ERR_DATA_LOSS:
 * its data directory is an old copy. */
MUST_USE err_t pd_stores_check_identity(const struct pd_stores *t,
                                        const struct pd_heartbeat *heartbeat, struct err *e);
/* Applies the heartbeat of a store. Errors as for pd_stores_check_identity(). */
MUST_USE err_t pd_stores_handle_heartbeat(struct pd_stores *t, const struct pd_heartbeat *heartbeat,
                                          uint64_t now, struct err *e);
/* Changes what a store is to do: serve, drain, or leave the cluster. ERR_NOT_FOUND; ERR_FAILED_PRECONDITION: the store
 * is a gateway, or was removed, which is final. */
MUST_USE err_t pd_stores_set_desired_state(struct pd_stores *t, uint64_t id,
                                           enum pd_desired_state state, struct err *e);
/* Returns what pd_stores_set_desired_state() would return. */
MUST_USE err_t pd_stores_check_desired_state(const struct pd_stores *t, uint64_t id,
                                             enum pd_desired_state state, struct err *e);
/* Call this after a successful write: the rows of all stores whose `saved` is set are durable. Returns true if the
 * desired state or the flags in one of these rows have changed. */
bool pd_stores_mark_durable(struct pd_stores *t);
bool pd_stores_is_up(const struct pd_store_status *s, uint64_t now);
/* Returns for how many ms the store has sent no heartbeat. Silence in earlier PD sessions counts only if the store is
 * down: before that, it may just not have found the new PD leader yet. */
uint64_t pd_stores_silence_ms(const struct pd_store_status *s, uint64_t now);
/* Marks the rows of stores that are down as unsaved. The next write then records how long they have been silent, for
 * the next PD leader. A row is marked once per PD_DOWN_MS of silence, until the recorded time reaches `enough_ms`. */
void pd_stores_mark_silent_unsaved(struct pd_stores *t, uint64_t now, uint64_t enough_ms);
/* Removes gateways without a heartbeat for PD_DOWN_NS. */
void pd_stores_remove_silent_gateways(struct pd_stores *t, uint64_t now);
/* Sets the field `round_trips_ms` of a map: a map from the ids of other stores, as texts, to numbers. Also sets
 * `without_leases`, if the store's reads take one of these round trips. */
void pd_stores_describe_round_trips(const struct pd_store_view *s, struct value *map);
/* Returns the store as policies see it. Valid until the store changes. */
struct pd_store_view pd_stores_view(const struct pd_store_status *s, uint64_t now);
