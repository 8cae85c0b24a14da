/* The sender's side of an exactly-once write or call: whether it is sent again, and with which number and home. A
 * state machine without I/O or clock. Its owner carries the requests, pauses, and decides when to give up.
 *
 *          .---------- the number cannot take effect, and the request goes on ------------.
 *          v                       |                                                      |
 *   UNNUMBERED --a number--> NUMBERED --no response, or UNDETERMINED--> IN_DOUBT --a recorded result
 *                                  '--a result--> ENDED <---------------------------------'
 *
 * 1. Only the region knows whether a request in doubt was done, and only the results that it records have a stamp. Any
 *    other response says nothing about earlier copies.
 * 2. A request in doubt keeps its number and its home. So all copies reach one record, and one of them takes effect.
 * 3. An owner that gives up reports UNDETERMINED if net_once_is_in_doubt(). Otherwise nothing was done. */
#pragma once

#include "base/buf.h"
#include "base/err.h"
#include "base/list.h"
#include "net/effect.h"

enum {
    NET_ONCE_IDS = 128,
    NET_ONCE_HOME_MAX = 4096,
    NET_ONCE_CONTEXT_BYTES = 2 + 3 * 9,
    NET_ONCE_CALL_BYTES = 2 + 6 + 11 + 2,
};

/* {0} is a new exactly-once write of a known key. */
struct net_once {
    /* Set by the owner at the beginning. */
    enum net_once_kind {
        NET_ONCE_EXACTLY,
        NET_ONCE_AT_MOST,  /* it has no number, so UNDETERMINED is its result */
        NET_ONCE_AT_LEAST, /* it needs no number: it may be done twice */
    } kind;
    enum net_once_home {
        NET_ONCE_FINAL,
        NET_ONCE_GUESSED,
        NET_ONCE_NO_HOME, /* a request with a number then has no effect */
    } home;
    /* A repeat may stay in tx:wait(). For owners whose doubt holds up no other request. */
    bool waits_in_doubt;
    uint64_t place; /* of a call in its line; 0: none */

    enum net_once_state {
        NET_ONCE_UNNUMBERED,
        NET_ONCE_NUMBERED,
        NET_ONCE_IN_DOUBT,
        NET_ONCE_ENDED,
    } state;
    uint64_t client, seq; /* `seq` 0: it has no number */
};

static inline bool net_once_needs_number(const struct net_once *o)
{
    return o->kind == NET_ONCE_EXACTLY && o->state == NET_ONCE_UNNUMBERED;
}
static inline bool net_once_is_in_doubt(const struct net_once *o)
{
    return o->state == NET_ONCE_IN_DOUBT;
}

/* Gives it a number above `*last` and `stamp`, the newest that the owner knows, and sets `*last` to that number. */
void net_once_number(struct net_once *o, uint64_t client, uint64_t *last, uint64_t stamp);
/* For senders that share client ids. The owner sets `random`; the rest begins as 0.
 *
 * A region keeps results until they are acknowledged, but only the last 256 of an id, and writes a row for each id in
 * each entry. So a sender *holds* its number while a repeat may need the result, and the numbers below the lowest hold
 * of an id are acknowledged. As few ids as possible are used: the next one when a hold is far behind. Calls that wait
 * have ids of their own, or each of them would stop an id. */
struct net_once_ids {
    uint64_t random, clients;
    uint64_t last; /* the newest number or stamp */
    struct net_once_id {
        uint64_t client; /* 0: it is not in use */
        uint64_t drawn;
        struct list holds; /* the lowest first */
    } items[NET_ONCE_IDS];
};
struct net_once_hold {
    struct net_once_id *id; /* NULL: it holds nothing */
    struct list link;
    struct {
        uint64_t seq, index;
    } held, newest;
};
/* Gives it a number, which `h` holds. If `h` has an older one, it holds both until net_once_hold_newest(). */
void net_once_draw(struct net_once *o, struct net_once_ids *ids, struct net_once_hold *h,
                   bool waits, uint64_t stamp);
void net_once_hold_newest(struct net_once_hold *h);
/* Ends a hold, if there is one. `is_needed`: somebody may still repeat its request, so its id is used no more. */
void net_once_release(struct net_once_hold *h, bool is_needed);
/* Returns `answered` for net_once_put_context(). */
uint64_t net_once_answered(const struct net_once_hold *h, const struct net_once *o);
/* For ERR_HLC_REFUSED: the numbers may be from a clock that was ahead. Later ones follow the owner's stamps again. */
void net_once_lower(struct net_once *o, struct net_once_ids *ids);
/* Gives up the number, unless it is in doubt. */
void net_once_drop_number(struct net_once *o);
/* Gives up a guessed home and its number. False: the request must keep its home. */
bool net_once_drop_guess(struct net_once *o);
/* A copy with this number may take effect: its connection is lost, or somebody else sends it. */
void net_once_doubt(struct net_once *o);

/* Writes field 1 of a request, if it has a number. `answered`: the client's lowest number without a result, or 0. */
void net_once_put_context(const struct net_once *o, uint64_t answered, uint8_t **at);
/* Writes the fields of a CallRequest that change between its attempts, except the context and the home. */
void net_once_put_call(const struct net_once *o, uint32_t wait_ms, uint8_t **at);

/* True for refusals after which any request may be sent again as it is: its region has moved, or cannot serve now. */
static inline bool net_once_is_passing(err_t rc)
{
    return net_code_has(rc, NET_RETRY_REQUEST);
}

struct net_once_response {
    err_t code; /* ERR_UNDETERMINED also if there is no response */
    uint64_t stamp, place;
    bool is_in_line;
    struct bytes home, result; /* borrowed */
};
struct net_once_response net_once_read_call(err_t code, struct bytes call_response);

/* After the last five, the next request may need a number. */
/* The message of the ERR_SERVER_IS_BUSY that a caller gets if its time ends after NET_ONCE_IN_LINE. */
#define NET_ONCE_NO_TURN                                                                           \
    "the call was still queued behind other calls when its time was over: nothing was done"

enum net_once_next {
    NET_ONCE_END,     /* the response is the result */
    NET_ONCE_UNKNOWN, /* it is still in doubt, and a repeat will probably get the same response */
    NET_ONCE_AGAIN,   /* a repeat may succeed: after a pause, or at another node */
    NET_ONCE_RENEW,   /* the number was too old: repeat it at once */
    NET_ONCE_GO_HOME, /* repeat it at once, with the response's home */
    NET_ONCE_IN_LINE, /* the call awaits a turn: repeat it, whether or not it may wait in tx:wait() */
    NET_ONCE_WAITS,   /* it is in tx:wait(): repeat it to wait longer */
};
enum net_once_next net_once_take(struct net_once *o, const struct net_once_response *r);
