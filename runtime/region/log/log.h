/* The log of this store: what all regions write to it (log.c), and entries that are read back from it (log_window.c).
 *
 * Regions share one log. A batch has the records of many regions, and needs only one write and one sync.
 * Acknowledgements and votes are sent only after the sync. */
#pragma once

#include "base/list.h"
#include "entries.h"
#include "env/env.h"
#include "storage/log.h"

struct region;
struct region_store;

/* number of windows of a region: one for a follower that lacks entries, one for apply on this store */
enum { REGION_WINDOWS = 2 };

/* Entries that were read back from the log. */
struct region_window {
    struct region *region;
    raft_index lo, hi; /* [lo, hi) is in memory, or being read */
    struct region_entry **entries;
    bool reading;
    uint64_t bytes_max; /* of that read */
    uint64_t used;      /* rs->ticks of the last access */
    struct env_job job;
    /* what the job has read: `count` entries in `read_ents`, with their data in `bytes` */
    struct buf bytes;
    struct raft_ent *read_ents;
    uint32_t count;
    err_t rc;
    struct err error;
};

/* The log of one region. */
struct region_log {
    struct raft_hs saved; /* the hard state that was last given to the log */
    /* number of appends that were given to the log and are not durable yet */
    unsigned writing;
    unsigned queued;            /* number of these appends that are not completely in a batch yet */
    raft_index commit_durable;  /* after a restart the commit index is this one or a greater one */
    raft_index previous_commit; /* the commit index a second ago (idle.c) */
    /* every member is known to have the entries up to here */
    raft_index replicated;
    /* a member that has the entries up to here can apply every split in this log; 0: it has no split */
    raft_index splits_end;
    /* the last entry of a member that could decide a dispute, and the tick until which the log waits for it */
    raft_index awaited;
    uint64_t awaited_until;
    /* `replicated` at the last look at a long log, and how long it has stood still (disk_space.c) */
    raft_index still_at;
    unsigned still_seconds;
    /* the region's largest size since a member on a full store has lacked entries, and its version then (log_trim.c) */
    uint64_t peak_bytes, peak_version;
    raft_index released;           /* the store may delete the log's entries up to here */
    bool has_snapshot;             /* the log still has this replica's record SNAPSHOT */
    struct region_entries entries; /* in memory */
    struct region_window *windows[REGION_WINDOWS];
    raft_index wanted; /* index of an entry that was requested and is not in memory; 0: none */
};

/* An append of one region that waits to be written. */
struct region_log_append {
    struct list node;
    struct region *region;
    struct raft_hs hs;
    bool write; /* it has a hard state or entries; false: it has only replies */
    struct region_entry **entries;
    uint32_t count, cap, done; /* done: number of entries that are already in a batch */
    struct raft_msg *replies;  /* sent when the append is durable */
    uint32_t reply_count, reply_cap;
};

/* One write and one sync. */
struct region_log_batch {
    struct storage_records *records;
    struct region_entry **held; /* references to the entries, whose bytes the records borrow */
    size_t held_count, held_cap;
    struct region_log_reply { /* sent when the batch is durable */
        struct region *region;
        struct raft_msg msg;
        /* true: there is no message to send. The reply only notes that an append of the region, with the commit index
         * `commit`, is durable */
        bool marker_only;
        raft_index commit;
    } * replies;
    size_t reply_count, reply_cap;
    uint64_t stamp_bound; /* that it saves; 0: none */
    struct region_store *rs;
    struct env_job job;
    err_t rc;
    struct err error;
    uint64_t began, ended; /* env_now() */
};

/* The part of the store's state that is for writing the log. */
struct region_log_writer {
    size_t entry_max;    /* limit for the size of one entry, in bytes */
    struct list appends; /* struct region_log_append, in the order of writing */
    struct list spare_appends;
    uint64_t appends_queued, appends_durable; /* numbers of appends since the start */
    /* Two batches take turns, and at most one is being written. `next_batch` is the other one: it is filled from
     * `appends` when no write is running. */
    struct region_log_batch batches[2], *next_batch;
    bool syncing; /* a batch is being written, or waits for disk space */
    /* Bytes in memory that are not durable yet. `unwritten`: appends that were given to the log; `received`: entries
     * that have arrived from leaders in this turn. */
    uint64_t unwritten, received;
    uint32_t windows;       /* of all regions */
    struct env_timer retry; /* a batch waits for disk space, or for the next turn */
};

void region_log_open(struct region_store *rs);
/* Handles a RAFT_MSG_STORE_APPEND: makes its entries and the hard state durable, and then sends its replies. */
void region_log_add(struct region *r, const struct raft_msg *m);
/* Queues a record that makes the region's commit index durable. When it is, region_apply_continue() is called. */
void region_log_save_commit(struct region *r);
/* Returns how many bytes of entries the region may get from its leader now; 0: none, and the leader has to send them
 * again later. Entries stay in memory until they are durable, so this limits the memory while the disk is slow. */
uint64_t region_log_room(const struct region *r);
/* Starts to write the queued appends, unless a batch is being written. */
void region_log_start_write(struct region_store *rs);
/* Called before the lanes close: starts a batch that waits for the next turn, but not one that waits for disk space. */
void region_log_stop(struct region_store *rs);
/* Called when the store stops, after the LOG lane was closed. If `clean` is true, writes the remaining appends and the
 * last stamp of the hybrid logical clock. */
void region_log_finish(struct region_store *rs, bool clean);
/* On the leader: finds the last entry that all members have. The followers get its index with the leader's messages. */
void region_log_find_replicated(struct region *r);
/* Every second: frees entries in memory, and lets the log delete entries that no member needs (log_trim.c). */
void region_log_trim_tick(struct region_store *rs);
void region_log_close(struct region_store *rs);

/* Returns an entry that was read back from the log, or NULL if no window has it. */
struct region_entry *region_window_get(struct region *r, raft_index index);
/* Starts to read entries from the log, beginning with index r->log.wanted. */
void region_window_read(struct region *r);
void region_window_trim(struct region *r); /* frees windows that were not used for a while */
void region_window_close(struct region *r);
