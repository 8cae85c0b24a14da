/* The table of cluster records: the state of the whole cluster that the PD leader saves, sends to all nodes, or both.
 *
 *                   load                     send                      receive
 *   rows in region 1 <--> PD leader's state ----> heartbeat response ----> a node's cache (metadata.h) <--> file STORES
 *                   save                                                                    put_cached, receive
 *
 * Each record is one line of PD_RECORDS, and one file that defines its struct pd_record. README.md says how to add one.
 * The route catalog and the locations of regions are no records: nodes receive them change by change. */
#pragma once

#include "base/buf.h"

/* Records are loaded, saved and sent in this order. Regions are last, because they fill the room that is left in a
 * write. The numbers of the enum are neither stored nor sent. */
#define PD_RECORDS(X)                                                                              \
    X(PD_RECORD_ID_BOUND, pd_ids_record)                                                           \
    X(PD_RECORD_VERSION, pd_version_record)                                                        \
    X(PD_RECORD_BATCHED, pd_batched_record)                                                        \
    X(PD_RECORD_STORES, pd_store_record)                                                           \
    X(PD_RECORD_DIRECTIVES, pd_directives_record)                                                  \
    X(PD_RECORD_PAUSE, pd_pause_record)                                                            \
    X(PD_RECORD_LAST_BACKUP, pd_last_backup_record)                                                \
    X(PD_RECORD_ARCHIVE, pd_archive_record)                                                        \
    X(PD_RECORD_REPOSITORIES, pd_repositories_record)                                              \
    X(PD_RECORD_DECISIONS, pd_decision_record)                                                     \
    X(PD_RECORD_TOKENS, pd_tokens_record)                                                          \
    X(PD_RECORD_PAUSED, pd_paused_record)                                                          \
    X(PD_RECORD_NAMESPACES, pd_namespace_record)                                                   \
    X(PD_RECORD_USERS, pd_user_record)                                                             \
    X(PD_RECORD_REVOKED, pd_revoked_record)                                                        \
    X(PD_RECORD_REDIS, pd_redis_record)                                                            \
    X(PD_RECORD_REPLICAS, pd_replicas_record)                                                      \
    X(PD_RECORD_RULES, pd_enforce_record)                                                          \
    X(PD_RECORD_REWINDS, pd_rewinds_record)                                                        \
    X(PD_RECORD_ADMISSIONS, pd_admissions_record)                                                  \
    X(PD_RECORD_REVISIONS, pd_revision_record)                                                     \
    X(PD_RECORD_QUOTAS, pd_quotas_record)                                                          \
    X(PD_RECORD_GUARDS, pd_guards_record)                                                          \
    X(PD_RECORD_APPS, pd_app_record)                                                               \
    X(PD_RECORD_REGIONS, pd_region_record)

#define PD_ROW_DELTA "!pd|delta|" /* the latest changes of the route catalog (save.c) */

struct pd;
struct pd_metadata;
struct pd_rows;

/* A record has one or both groups of members. Of a group that it has, those marked "optional" may be NULL. */
struct pd_record {
    /* ---- A record that the PD leader saves ---- */

    const char *row; /* the key of its rows (rows.h); NULL: the PD session does not save it */
    /* Optional: a PD session begins, and no row is loaded yet. */
    void (*begin)(struct pd *pd);
    /* Reads one of its rows. After an error this store does not become the PD leader. NULL for the regions,
     * which are read before all others. */
    err_t (*load)(struct pd *pd, uint64_t id, struct bytes row, struct err *e);
    /* Optional: the rows of all records are loaded. */
    void (*loaded)(struct pd *pd);
    bool (*is_unsaved)(const struct pd *pd);
    /* Adds its changes to the next write. Called only if is_unsaved(). A failed write ends the session, so the changes
     * may count as saved at once. */
    void (*save)(struct pd *pd, struct pd_rows *rows);
    /* Optional: a write has become durable, perhaps one without changes of this record. */
    void (*saved)(struct pd *pd);
    /* Optional: frees its state at the end of the session, also after an error of any load(). */
    void (*end)(struct pd *pd);

    /* ---- A record that every node caches. It is sent whole, whenever the node has another version ---- */

    uint32_t field; /* its number in StoreHeartbeatResponse and in STORES; 0: it is not sent */
    uint32_t cursor_field;   /* the number of its version, which has 64 bits, in FollowCursor */
    bool counts_per_session; /* a version from another PD session means nothing */
    /* Appends the record as `field`, once or once for each item, unless the node has it. `known`: the node's version;
     * 0: it has none. Returns the version for the cursor of the response. */
    uint64_t (*send)(struct pd *pd, uint64_t known, struct buf *out);
    /* Replaces the cached record by `items`, the values of `field` in a response or in STORES; `count` is at least 1.
     * After an error the cache is unchanged. */
    err_t (*receive)(struct pd_metadata *m, const struct bytes *items, size_t count, struct err *e);
    /* Appends the cached record as send() does. */
    void (*put_cached)(const struct pd_metadata *m, struct buf *out);
    void (*free_cached)(struct pd_metadata *m);
    /* Optional: returns the version that heartbeats report, instead of the one in the last response. */
    uint64_t (*cached_version)(const struct pd_metadata *m);
    /* Optional: a response has version 0, so the PD leader runs a program without this record. Returns true if that has
     * changed the cache. */
    bool (*unsupported)(struct pd_metadata *m);
};

#define PD_RECORD_INDEX(index, record)   index,
#define PD_RECORD_DECLARE(index, record) extern const struct pd_record record;
enum { PD_RECORDS(PD_RECORD_INDEX) PD_RECORD_COUNT };
PD_RECORDS(PD_RECORD_DECLARE)

extern const struct pd_record *const pd_records[PD_RECORD_COUNT];
