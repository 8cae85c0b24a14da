/* Requests for keys of eventual namespaces.
 *
 *   kv handlers --> kv_backend --strong--> region
 *                              --eventual--> put, delete: a row with a stamp (eventual/row.h)
 *                                              | journal of this store, synced: the client has its answer
 *                                            pending writes --> leader of the region --> its log --> all replicas
 *                                              |                                              |
 *                                            get, scan: the newer row <-----------------------'
 *
 * With a merge function, two values of a key are merged instead (merge.c, leader_merge.c).
 *
 * A store accepts a write if it has a replica of the key's region, whether the region has a quorum or not. The write is
 * sent until the region's leader acknowledges it. It is pending until this store has applied it. Its region is looked
 * up whenever it is sent, so the region may be split, merged or moved meanwhile.
 *
 * Requests are the structs of region/region.h, with the same promise: `done` is called once, perhaps at once. */
#pragma once

#include "net/rpc.h"
#include "region/region.h"

struct node;
struct node_eventual;

/* Reads the journal. All writes in it are pending again. DATA_LOSS: the journal is damaged. `*ret` is set after an
 * error too, and must be closed. */
MUST_USE err_t node_eventual_open(struct node *n, struct node_eventual **ret, struct err *e);
/* Answers all accepted writes, and accepts no more. Pending writes stay on disk for the next run. NULL is allowed. */
void node_eventual_stop(struct node_eventual *v);
/* Call it after the regions have stopped. NULL is allowed. */
void node_eventual_close(struct node_eventual *v);

/* Returns true if the namespace is known to be an eventual one. */
bool node_is_eventual(const struct node_eventual *v, uint32_t ns);

/* `self` is the struct node_eventual, here and below (kv/backend.c has these functions in a table). */

/* Accepts puts and deletes of raw keys. MODE_MISMATCH: the request has versioned or exactly-once writes, or writes to a
 * namespace of another mode. SERVER_IS_BUSY: too many writes are pending. If this store has no replica of a key's
 * region, the error is NOT_LEADER, and `w->hint` names a store that has one. It is REGION_NOT_FOUND if the keys are in
 * several regions, or their region is not known here. */
void node_eventual_write(void *self, struct region_write *w);
/* `hold` true: new writes wait from now on. False: this store accepts the waiting writes, in order. A backup holds back
 * new writes for some milliseconds, until the earlier ones have reached their regions (backup.h). */
void node_eventual_hold(struct node_eventual *v, bool hold);
/* Writes that this store has accepted, and that have not reached the leaders of their regions. */
struct node_eventual_unsent {
    uint64_t writes;  /* their number */
    struct bytes key; /* the encoded key of one of them; borrowed until the next turn */
    /* error of the last failed attempt to send the write of `key`; ERR_OK: none failed */
    err_t refused;
};
/* Returns true if a backup should stop waiting for the writes that this store has accepted. There are two cases. First:
 * all writes have reached the leaders of their regions. Second: they are stuck, that is, new writes are held back and
 * no leader has accepted a write for two seconds. In the second case `ret` describes the writes that are left. */
bool node_eventual_wait_is_over(const struct node_eventual *v, struct node_eventual_unsent *ret);
/* The next two functions read this store's replica, whatever its role, and the writes that are pending here. */
void node_eventual_get(void *self, struct region_read *q);
void node_eventual_scan(void *self, struct region_scan *s);

/* Checks a merge function before a namespace gets it: script_merge_check(). `done` is called once, perhaps at once. */
struct node_eventual_check {
    struct bytes text; /* borrowed until `done` */
    bool restored;     /* it comes from a backup: only its size is checked */
    void (*done)(struct node_eventual_check *c);
    err_t rc;
    struct err error;
    /* the rest is private */
    struct node_eventual *owner;
    struct env_job job;
    uint64_t seed;
};
void node_eventual_check(struct node_eventual *v, struct node_eventual_check *c);

/* From now on receives the pending writes of other stores, for regions that this store leads. */
void node_eventual_serve(struct node_eventual *v);

/* Returns a stamp at or above the stamps of all writes that clients may have read on this node, whatever the key. */
uint64_t node_eventual_hlc(void *self, uint64_t region, uint32_t ns, struct bytes key);
/* Discards the pending writes of a dropped namespace. */
void node_eventual_forget(struct node_eventual *v, uint32_t ns);
/* Returns how many writes are pending. While accepted writes wait for the journal, the result is above 0 too. */
uint64_t node_eventual_pending(const struct node_eventual *v);
struct node_eventual_stats {
    uint64_t pending, pending_bytes; /* number and size of the writes that are pending now */
    /* estimated age of the oldest write that has not reached the leader of its region */
    uint64_t oldest_ms;
    /* Numbers of writes since the start. */
    uint64_t accepted; /* by this store */
    uint64_t sent;     /* acknowledged by the leader of their region; also writes of earlier runs */
    uint64_t refused;  /* because too many writes were pending, or waited for the journal */
    /* writes, accepted by any store, that this store as their region's leader could not merge with the stored values */
    uint64_t lost;
};
void node_eventual_stats(const struct node_eventual *v, struct node_eventual_stats *ret);
