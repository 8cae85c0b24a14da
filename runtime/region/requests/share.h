/* How namespaces share the way of writes.
 *
 *   write --> pools --> queue of the region --> log --> links --> apply
 *                                               '------ a window -----'
 *
 * From the log on, no write can pass another. So while several namespaces write to this store, each has only a window
 * of bytes there for each region, times its weight. Its other writes wait in the queue. One that is alone has none.
 *
 * Bulk work (large writes and long scans) also keeps the CPUs busy. So beside another writer it *rests* after a full
 * window or a large page, twice as long as it has worked. Only one namespace rests, so two bulk loads take turns.
 *
 * *Urgent* writes are the system's rows, renewals of leases, and steps that end locks. Those of each namespace
 * have their own share of the pools, and no window. They pass large writes, but never a hold of their namespace. */
#pragma once

#include "sharing/pool.h"
#include "region/region.h"

enum { REGION_SMALL_WRITE_BYTES = 16 << 10 };

struct region_shares {
    struct pool commands, bytes; /* of the writes without a result, by namespace */
    struct pool windows;         /* bytes, by region and namespace */
    struct pool reads;           /* that wait or run, by namespace */
    uint32_t last_writer;        /* a namespace */
    uint64_t last_write, shared_until, rest_ended; /* env_now() */
    uint32_t resting;                              /* a namespace; 0: none */
    struct env_timer rest;
};

/* A hold has no namespace until its commands are proposed, and is never urgent. */
static inline bool region_write_is_urgent(const struct region_write *w)
{
    return w->hold == NULL && (w->ns == 0 || write_class_is_urgent(w->write_class));
}

/* Counts a write whose `cost` and `began` are set, and sets `ns`. */
void region_share_begin(struct region_store *rs, struct region_write *w);
void region_share_end(struct region_store *rs, struct region_write *w);
/* Returns ERR_SERVER_IS_BUSY if the counted write exceeds the share of its namespace, or would end too late. */
MUST_USE err_t region_share_check(struct region *r, struct region_write *w);
/* Sets the error of a write that would end too late, and returns ERR_SERVER_IS_BUSY. */
err_t region_share_refuse(struct region_write *w);
/* True if the store is shared, and the write's namespace has so little under way that it causes no overload. */
bool region_share_is_light(const struct region_store *rs, const struct region_write *w);

/* Call it when bulk work has ended. `free_ns` of its time do not count. */
void region_share_rest(struct region_store *rs, uint32_t ns, uint64_t began, uint64_t free_ns);
void region_share_end_rest(struct env_timer *rest);
void region_share_applied(struct region *r, const struct region_write *w);

/* Returns the bytes of a window in this region; UINT64_MAX: there are no windows now. */
uint64_t region_share_window(const struct region *r, uint64_t now);
/* Adds the write to its window, if it still needs a place. One write may exceed it. False: it must wait. */
bool region_share_enter(struct region *r, struct region_write *w, uint64_t window);
/* Does nothing if the write is in no window. */
void region_share_leave(struct region_store *rs, struct region_write *w);
