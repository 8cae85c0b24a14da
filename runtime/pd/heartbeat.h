/* The heartbeat of a store (StoreHeartbeatRequest).
 *
 *   store --pd_heartbeat--> PD leader    its identity, disk and regions, and what it has received so far
 *         <--pd_response---              operators for the regions that it leads, and changed metadata (response.h)
 *
 * The fields of struct pd_heartbeat come first, then any number of region reports (report.h) and operator results
 * (operator_record.h). */
#pragma once

#include "catalog/record.h"
#include "pd/records.h"
#include "pd/report.h"
#include "pd/store_record.h"
#include "storage/start_history.h"

/* Which metadata a store has received so far. */
struct pd_cursor {
    uint64_t session, locations;       /* id of the PD session; pd_regions.change */
    uint64_t records[PD_RECORD_COUNT]; /* the version of each record that is sent; 0: none */
    struct catalog_identity catalog;
    uint64_t part_version; /* of the catalog snapshot that the store is receiving in parts */
    /* how many bytes of that snapshot the store has, plus one */
    uint64_t part_bytes_plus_one;
};

/* The timers of a store whose last run has failed. */
enum { PD_TIMER_TEXT_SIZE = 480, PD_TIMER_NAME_SIZE = 65 };
struct pd_failing_timers {
    uint32_t count;
    char text[PD_TIMER_TEXT_SIZE]; /* procedure, namespace and error of one of them */
    char procedure[PD_TIMER_NAME_SIZE], ns[PD_TIMER_NAME_SIZE]; /* of that one; "": not known */
};
/* On the PD leader: returns those of a store's last heartbeat. The store must be in its view. */
struct pd;
const struct pd_failing_timers *pd_failing_timers_of(const struct pd *pd, uint64_t store);

/* The damaged files of a store (storage/damage.h). */
struct pd_damage {
    uint32_t salvages;    /* within the last day */
    char cause[400];      /* of the last one */
    char regions[120];    /* ids of the first replicas that are not healed yet; empty: none */
    char read_error[400]; /* while the store is in doubt; else empty */
    bool has_kept_files;  /* storage_has_kept_files() */
    uint64_t accepted_at; /* region_store_loss_accepted_at() */
};
/* As pd_failing_timers_of(). */
const struct pd_damage *pd_damage_of(const struct pd *pd, uint64_t store);

/* The changes that a store keeps for the repositories, as in struct storage_changes_stats. */
struct pd_waiting_changes {
    uint64_t waiting_bytes, limit_bytes, dropped_bytes;
};
/* As pd_failing_timers_of(). */
const struct pd_waiting_changes *pd_waiting_changes_of(const struct pd *pd, uint64_t store);

struct pd_heartbeat {
    struct pd_store store;
    uint64_t capacity, available; /* bytes of its disk */
    /* `regions`: replicas on the store; `leaders`: how many of them lead; `snapshots`: how many it has sent and
     * received */
    uint64_t regions, leaders, snapshots;
    uint64_t hlc; /* a stamp of its hybrid logical clock; 0: it is a gateway */
    struct storage_starts starts;
    uint64_t synced;     /* number of the last synced log batch: storage_synced() */
    bool suspect;        /* its clock is wrong, so it serves nothing */
    bool without_leases; /* as in struct pd_store_view */
    bool disk_hangs; /* it only wants the metadata, and is treated as if it sent no heartbeats */
    /* `version`: the newest cluster version that its program knows (STORAGE_VERSION). `min_version`: a program must
     * know at least this cluster version to open its data directory. */
    uint32_t version, min_version;
    struct pd_program program;
    uint64_t uncertainty_ms; /* region_uncertainty_ms() */
    /* how many writes to eventual namespaces the store has accepted that may not have reached their regions yet */
    uint64_t pending_writes;
    /* as in struct pd_store_view */
    double reads_per_s, writes_per_s, read_bytes_per_s, write_bytes_per_s, cpu, sync_ms;
    struct pd_usage usage;
    uint64_t rules_digest;    /* of its scripts (pd_rules.digest); 0: they have no rules */
    uint64_t policy_revision; /* the number of the revision that they run (revisions.h) */
    struct pd_failing_timers timers;
    struct pd_damage damage;
    struct pd_waiting_changes changes;
    struct pd_round_trips round_trips;
    struct pd_cursor cursor;
};
/* Numbers of the repeated fields. */
enum { PD_HEARTBEAT_REPORT = 7, PD_HEARTBEAT_OPERATOR_RESULT = 8 };

void pd_heartbeat_put(struct buf *out, const struct pd_heartbeat *heartbeat);
/* Decodes a heartbeat without its region reports and operator results, which pd_next_item() reads.
 * ERR_INVALID_ARGUMENT: it is malformed. */
MUST_USE err_t pd_heartbeat_read(struct bytes in, struct pd_heartbeat *ret, struct err *e);
/* Finds the next field `number` of type bytes in `in`. Sets `ret` to its content, and advances `in` past the field.
 * False: there is none; then `in` is empty, unless the message is malformed. */
MUST_USE bool pd_next_item(struct bytes *in, uint32_t number, struct bytes *ret);
