/* Runs a batch of items on the stores that lead their regions. An item is, for example, an assertion to append, a
 * key to write, or a slot to scan (model/slots.h).
 *
 *   items --by region--> part: the items of one region --> runs here, if this store leads the region
 *     ^                                              '--> else a call to the store that leads it
 *     '-- refused, but may succeed later: repeated after a pause, until the deadline
 *
 * An item is "settled" when it has succeeded. An item whose response was lost is repeated, so items must be idempotent,
 * unless `at_most_once` is set. If the items of a region have too many bytes for one part, they are divided into
 * several. A store that gets a part from another store does not pass it on to a third one.
 *
 * If no leader takes any item, the operation ends early (fan_out_has_tried_enough()): this node may be cut off, and
 * another one may succeed. */
#pragma once

#include "base/list.h"
#include "model/slots.h"
#include "sending/leader_call.h"
#include "env/env.h"

struct kv_route;
struct node;
struct fan_out;

struct fan_out_part {
    struct list link;
    struct fan_out *owner;
    uint64_t store; /* the store that leads the region */
    uint64_t region;
    uint32_t first, end;         /* [first, end): the slots whose items are in the region */
    uint32_t *items, count, cap; /* indexes of the part's items */
    size_t bytes;                /* size of these items, in bytes */
    struct leader_call call;
};

struct fan_out_ops {
    uint16_t method; /* of calls to other stores */
    bool writes;
    bool is_eager; /* a busy store gets no longer pause than any other */
    /* Exactly one of these two is set. `slot` returns the slot of an item. `find_route` is for items that are keys:
     * those of one region are always one part, so that they can be one log entry. False: the route is not known. */
    uint16_t (*slot)(struct fan_out *s, uint32_t item);
    bool (*find_route)(struct fan_out *s, uint32_t item, struct kv_route *ret);
    /* Returns true if an item must be in the same part as the one before it. NULL: none must. */
    bool (*joins_previous)(struct fan_out *s, uint32_t item);
    /* Returns how many bytes an item adds to the request of its part. NULL: none. */
    size_t (*item_bytes)(struct fan_out *s, uint32_t item);
    /* Called for a part whose region this store leads. Runs the operation, settles or refuses each item, and then calls
     * fan_out_part_end(), at once or later. NULL: the method's handler gets the request, as from another store. */
    void (*run_here)(struct fan_out_part *part);
    /* Appends the request that runs the part on another store. */
    void (*encode_request)(const struct fan_out_part *part, struct buf *body);
    /* Reads another store's response, whose status is OK, and settles or refuses each item of the part. */
    void (*decode_response)(const struct fan_out_part *part, struct bytes answer);
    /* Returns true if the results are complete although some items were refused. Then all items count as settled. NULL:
     * every item is needed. */
    bool (*suffices)(struct fan_out *s);
    /* Returns true if nothing is to be repeated, although some items could be. NULL is allowed. */
    bool (*gives_up)(struct fan_out *s);
    /* Called when no item is running, and none will be repeated. A refused item is not repeated if its error is final,
     * no time is left, no leader was reached, the node stops, or `local_only` is set. May free the fan_out. */
    void (*ended)(struct fan_out *s);
};

struct fan_out {
    struct list link; /* for fan_out_stop_all(). The caller links it, fan_out_free() removes it */
    const struct fan_out_ops *ops;
    struct node *node;
    uint32_t ns;
    struct slots slots; /* of the namespace */
    unsigned late_bits; /* slots.bits if these are late slots (model/late_slots.h), else 0 */
    /* For slots that may be divided among regions: an item runs in the region that has this key of its slot.
     * Borrowed. Data NULL: an item needs its whole slot. */
    struct bytes at;
    uint64_t deadline;  /* on the clock of env_now(); must not be UINT64_MAX */
    struct bytes trace; /* trace id of the request, borrowed; empty: none */
    struct bytes zone;  /* the same for its zone */
    /* An item that may have been done is not repeated. So a call to another store may take until the deadline. */
    bool at_most_once;
    /* The request comes from another store: items of regions that this store does not lead are refused, and nothing is
     * repeated. */
    bool local_only;
    /* The client sends a refused request again by itself, to another node. */
    bool client_retries;
    bool ends_locks; /* so its calls to other stores do not count for `ns` */
    uint32_t count;  /* number of items */
    bool stopped;    /* nothing is started or repeated. Set by the caller or by fan_out_stop() */
    /* of a part that has failed: see fan_out_explain() */
    char why[256];
    uint32_t backoff_ms;
    unsigned rounds;        /* number of retries so far; read only */
    enum net_effect effect; /* of all attempts; DONE: a leader has done an item. Read only */

    /* the rest is private */
    err_t *outcomes;         /* of each item; ERR_OK: it is settled */
    enum net_effect *failed; /* of each item: the effect of its attempts that have failed */
    unsigned idle_rounds;    /* number of retries since an item was last done */
    bool why_is_final;
    struct list parts;
    unsigned running; /* number of parts that have not ended */
    struct env_timer timer;
};
/* Initializes the private fields. The caller has set the others. */
void fan_out_init(struct fan_out *s);
/* Starts all items, except those that the caller has settled, or refused with a final error. */
void fan_out_begin(struct fan_out *s);
/* Records that an item is done. */
void fan_out_settle(struct fan_out *s, uint32_t item);
/* Records that an item has failed. It is repeated, unless the error is final (leader_call_may_repeat()). */
void fan_out_refuse(struct fan_out *s, uint32_t item, err_t rc);
/* Notes why a part has failed. A final error is what the client must act on, so a passing one does not replace it. */
void fan_out_explain(struct fan_out *s, err_t rc, struct bytes why, uint32_t backoff_ms);
/* Settles all items of a part if `rc` is ERR_OK, else refuses them. */
void fan_out_record(const struct fan_out_part *part, err_t rc);
/* Returns true if an item is not settled, and may be tried again. */
bool fan_out_may_repeat(const struct fan_out *s, uint32_t item);
/* Returns true if the last retries, which cover a transfer of leadership, have done no item. A store that admits only
 * some items at a time is therefore asked until it has done them all. */
bool fan_out_has_tried_enough(struct fan_out *s);
/* Returns true if no leader has done an item, and some items may succeed on another node or later. */
bool fan_out_has_reached_no_leader(const struct fan_out *s);
/* Frees the part. Call it when all its items are settled or refused. After the last part, refused items are repeated or
 * the operation ends. */
void fan_out_part_end(struct fan_out_part *part);
/* Returns ERR_OK if the item is settled, else the error with which it was refused. */
err_t fan_out_outcome(const struct fan_out *s, uint32_t item);
/* Returns true if an attempt at the item has ended with UNDETERMINED. It may have been done, or may still be done, even
 * if later attempts were refused. */
bool fan_out_is_doubtful(const struct fan_out *s, uint32_t item);
/* Cancels the calls to other stores and repeats nothing, for example because the node stops. `ended` is called before
 * this returns, or later, when the parts that run on this store have ended. */
void fan_out_stop(struct fan_out *s);
/* Stops each fan_out of a list. */
void fan_out_stop_all(struct list *all);
void fan_out_free(struct fan_out *s); /* frees its memory; `ended` must have been called */
