/* A route: a range of keys and the Raft group that serves it.
 *
 *   [start ............ end)  --> group_id        end_unbounded: to the end of all keys
 *
 * An end key is greater than the start key. Only the flag `end_unbounded` says that a route has no end key; an empty
 * `end` does not.
 *
 * A route's "record" is its encoded form, shown below. The first line has offsets in bytes. be64 is a big-endian number
 * of 8 bytes. The byte after the start key says whether an end key follows.
 *
 *   0       1          9          17      18          26          34
 *   | codec | route id | group id | state | parent id | start len | start | 0               no end
 *   |  = 1  |   be64   |   be64   |  u8   |   be64    |   be64    |       | 1 | end len be64 | end */
#pragma once

#include "base/arena.h"
#include "base/buf.h"
#include "base/digest.h"

/* These numbers are stored and sent, so they must not change. Clusters use only the first two states
 * (docs/internals/decisions/0006-states-of-routes.md). */
enum route_state {
    ROUTE_ACTIVE = 0,
    ROUTE_WRITE_FENCED = 1,     /* refuses writes: its region is about to be merged */
    ROUTE_MIGRATING_SOURCE = 2, /* its data is being copied to another group; serves requests */
    ROUTE_MIGRATING_TARGET = 3, /* its data is being copied here; serves no requests yet */
};

struct route {
    uint64_t id;        /* 0: ephemeral, not from a catalog */
    uint64_t group_id;  /* the Raft group that has the keys: the id of its region */
    uint64_t parent_id; /* not used: stored and sent, but always 0 in a cluster */
    /* number of accesses. Only the copies that functions of engine.h return have it; elsewhere it is 0. */
    uint64_t load;
    struct bytes start, end;
    enum route_state state;
    bool end_unbounded; /* the range has no end key, and `end` is empty */
};

/* Returns "active", "write_fenced", ..., or "unknown". Do not free it. */
const char *route_state_name(enum route_state state);
/* Returns ERR_OK if a route in this state accepts the request. ERR_WRITE_FENCED: the request is a write, and may be
 * tried again later. ERR_UNAVAILABLE: the route's data is still being copied, or the state is unknown. Regions do not
 * call this function: each region decides by the state that its own Raft log has set. */
MUST_USE err_t route_state_admits(enum route_state state, bool write);

/* Writes a text such as: route 7 ["a", "m\x00"). It is cut to `len` bytes. Returns `out`. */
const char *route_text(const struct route *r, char *out, size_t len);
enum { ROUTE_TEXT_MAX = 160 };

/* Checks one route, in this order: id, group id, state, range. Each has its own error code. */
MUST_USE err_t route_check(const struct route *r, struct err *e);
/* Checks routes that are sorted by start. ERR_ENGINE_SNAPSHOT_ROUTE_ORDER: two starts are equal, or a route other than
 * the last one has no end. ERR_ENGINE_SNAPSHOT_ROUTE_OVERLAP: an end is greater than the next start. Gaps are allowed.
 * The message has both ranges. */
MUST_USE err_t route_check_order(const struct route *routes, size_t count, struct err *e);
/* Calls route_check() for every route, in the order given. Returns the code `duplicate` if an id occurs twice. */
MUST_USE err_t route_check_each(const struct route *routes, size_t count, err_t duplicate,
                                struct err *e);
/* Compares by start, then end (unbounded last), then id. */
int route_compare(const struct route *a, const struct route *b);
/* Sets `*ret` to the greatest id of `routes` plus one; 1 if there are no routes. ERR_CATALOG_ROUTE_ID_OVERFLOW: a route
 * has the greatest possible id. */
MUST_USE err_t route_next_id(const struct route *routes, size_t count, uint64_t *ret,
                             struct err *e);

/* Appends the route's record, that is, its encoded form. Returns the error of route_check() for an invalid route. On an
 * error `out` is unchanged. */
MUST_USE err_t route_encode(const struct route *r, struct buf *out, struct err *e);
/* Writes the record of a valid route (see route_check()). `out` must have room for route_encoded_size() bytes. Returns
 * the end of the record. */
uint8_t *route_put(const struct route *r, uint8_t *out);
size_t route_encoded_size(const struct route *r);
enum { ROUTE_ENCODED_MIN = 35 }; /* bytes of the smallest record: that of a route for all keys */
/* Returns the BLAKE2b-256 hash of the record. */
struct digest route_digest(const struct route *r);
/* Decodes a record. The keys point into `in`: no memory is allocated. Refuses a record that is not exactly as
 * route_encode() would write it. */
MUST_USE err_t route_decode(struct bytes in, struct route *ret, struct err *e);

/* Make a deep copy of a key or a route. The caller frees the key's `data` with free(), and the route with route_free().
 * In the copy of a key, `data` is NULL only if it is NULL in the key. On ERR_NOMEM `ret` is unchanged. */
MUST_USE err_t route_clone_bytes(struct bytes in, struct bytes *ret);
MUST_USE err_t route_clone(const struct route *r, struct route *ret);
/* Frees the keys of a clone and resets to {0}. NULL and {0} are allowed. */
void route_free(struct route *r);

/* An array of routes, which owns their keys. {0} is an empty list. */
struct route_list {
    struct route *items;
    size_t count, cap;
    struct arena keys;
};

/* Appends a deep copy. On ERR_NOMEM nothing has changed. */
MUST_USE err_t route_list_add(struct route_list *list, const struct route *r);
/* Makes deep copies of all routes. `ret` is set only on ERR_OK. */
MUST_USE err_t route_list_copy(const struct route *routes, size_t count, struct route_list *ret);
/* Sorts by route_compare(). */
void route_list_sort(struct route_list *list);
/* Frees and resets to {0}. NULL and {0} are allowed. */
void route_list_free(struct route_list *list);
