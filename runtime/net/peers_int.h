/* Shared by the files for connections to other stores.
 *
 *   peers.c        stores, limits, messages and calls
 *   peers_conn.c   one connection: connecting, hello, frames, liveness
 *   peers_load.c   how much of a connection's output has arrived, and how fast
 *   peers_via.c    finds another store through which calls and messages can go
 *
 * Lifetimes. A store lives from net_peers_set_address() to net_peers_remove(). A connection lives until its stream is
 * closed. Before that it may be detached: conn->store becomes NULL, and the store may open another connection. A frame
 * is in its store's queue, then in the list `being_written` of its connection until the kernel has accepted it. A call
 * belongs to its caller. */
#pragma once

#include "base/map.h"
#include "sharing/pool.h"
#include "envelope.h"
#include "net/frame.h"
#include "net/peers.h"
#include "net/trace.h"
#include "net/zone.h"

enum {
    /* Limit for bytes that were passed to the stream, but that the kernel has not accepted yet. There are two reasons
     * to keep them few: if the connection breaks, it is unknown whether they have arrived; and pings wait behind
     * them. */
    PEERS_WINDOW = 1 << 20,
    PEERS_READ = 64 * 1024, /* least size of the buffer for a read */
    /* additional time to connect if a host name must be resolved: resolvers wait 5 s for each name server */
    PEERS_LOOKUP_MS = 10000,
    PEERS_INPUT_KEPT = 256 * 1024, /* a larger input buffer is freed when it is empty */
    PEERS_FRAMES_KEPT = 256,       /* unused frames that are kept for later messages */
    PEERS_BODY_KEPT = 4096,        /* an unused frame keeps its buffer up to this size */
    PEERS_SILENT_PINGS = 2,        /* a store that has left so many pings unanswered is silent */
    PEERS_ROUND_TRIPS = 8,         /* measurements that are kept for each store */
    PEERS_PROBES = 8, /* stores that are asked at a time whether they reach another one */
    PEERS_ADDRESS_MAX = 128,
    PEERS_WHY_MAX = 200,
};

struct net_peers_frame {
    struct env_write write;
    struct list link; /* in store->queue, conn->being_written or peers->pool */
    /* the connection that is writing the frame; NULL: it waits in the queue */
    struct peers_conn *conn;
    /* the call whose request this is; NULL: there is none, or it has ended */
    struct net_peer_call *call;
    struct buf body;
    enum net_frame_kind kind;
    uint16_t method;
    uint64_t id;
    uint32_t owner; /* of its call */
    bool counted;   /* included in the limits of its store */
    bool has_trace;
    uint8_t zone_len;
    uint8_t raw[NET_TRACE_BYTES + NET_ZONE_MAX]; /* the trace id or zeros, then the zone */
    uint8_t header[NET_FRAME_HEADER];
};

/* Offsets in the output of a connection, and its speed (peers_load.c). */
struct peers_load {
    uint64_t written, asked, confirmed;
    uint64_t since;        /* env_now() of the last confirmation, or of the request after a pause */
    double bytes, busy_ns; /* confirmed lately, and in which time */
    uint64_t calls;        /* about so many of the bytes after `confirmed` are requests */
};

struct peers_conn {
    struct net_peers *peers;
    struct net_peers_store *store; /* NULL: the connection is detached, and its input is ignored */
    struct env_connect connect;
    struct env_stream *stream; /* NULL: not connected yet */
    struct list being_written; /* frames given to the stream, not yet accepted by the kernel */
    size_t given_bytes;
    struct buf in; /* received bytes; those from `at` on are not decoded yet */
    size_t at;
    bool no_memory;     /* no memory for input, so the next read closes the connection */
    uint8_t spare_byte; /* the buffer for that read */
    uint32_t frame_max;
    struct peers_load load;
    uint64_t last_read;
    unsigned pings;     /* sent since `last_read` */
    uint64_t last_ping; /* when the latest ping or the hello was sent */
};

/* The way to a store through another one (peers_via.c). */
struct peers_via {
    uint64_t store;         /* 0: none is known */
    uint64_t next_round;    /* env_now() before which no store is asked again */
    size_t cursor;          /* in peers->stores: where the next round begins */
    struct peers_load load; /* of the messages that take this way, from end to end */
    struct peers_probe {
        struct net_peer_call call;
        uint64_t through; /* 0: the call is not running */
    } probes[PEERS_PROBES];
};

struct net_peers_store {
    struct net_peers *peers;
    uint64_t id;
    char address[PEERS_ADDRESS_MAX];
    char second_address[PEERS_ADDRESS_MAX];  /* "": none */
    char current_address[PEERS_ADDRESS_MAX]; /* the address of the current attempt or connection */
    char reached[PEERS_ADDRESS_MAX];         /* numeric address of the last connection; "": none */
    enum net_peer_state state;
    struct peers_conn *conn;
    /* The express connection has a struct of its own, which is not in peers->stores. It fails and pauses by itself, and
     * ends with the main connection. NULL: none was needed yet, or this is that struct. */
    struct net_peers_store *express;
    bool is_express;
    struct peers_via *via; /* NULL: none was looked for yet */
    bool is_blocked;
    bool has_refused; /* the last hello: so this node must not go around it */
    /* CONNECTING, HELLO: timeout. PAUSED: end of the pause. READY: liveness check. */
    struct env_timer timer;
    uint64_t ping_ns;      /* interval of liveness checks */
    struct list queue;     /* frames that wait for a connection, in order */
    struct list held;      /* requests from the queue that wait for room on the link, in order */
    uint64_t queued_bytes; /* of the messages in the queue */
    struct list calls;     /* running calls */
    /* in peers->unreachable_stores, until `unreachable` is called */
    struct list unreachable_link;
    /* A connection is needed: since the last attempt began, there was something to send, or a connection broke. */
    bool wanted;
    bool is_silent;     /* see peers.h */
    bool loss_reported; /* `unreachable` was called, and no message was sent since then */
    /* Messages were queued since the last failure. The next failure may lose them: then `unreachable` is called. */
    bool may_lose_messages;

    unsigned failures; /* in a row */
    /* current usage, which is compared with net_peers_limits */
    uint32_t messages;
    uint64_t message_bytes;
    struct pool call_count, call_bytes;
    /* as in struct net_peer_status */
    uint64_t sent, sent_bytes, dropped, connected, lost;
    uint64_t round_trips[PEERS_ROUND_TRIPS]; /* ns, the latest first; 0: none */
    char why[PEERS_WHY_MAX];                 /* reason of the last failure */
    char logged_error[PEERS_WHY_MAX];        /* the last reason that was logged */
};

struct net_peers {
    struct env *env;
    struct logger *log;
    struct net_peers_limits limits;
    struct buf cluster_id, identity, starts, address;
    uint64_t node_id, incarnation;
    uint32_t version;
    err_t (*check_program)(void *user, uint64_t store, uint64_t version, struct bytes identity,
                           struct err *e);
    void (*unreachable)(void *user, uint64_t store);
    void (*refused)(void *user, uint64_t store, err_t rc, struct bytes why);
    const char *(*tls_refusal)(void *user);
    void (*put_directories)(void *user, struct buf *out);
    void *user;
    struct map stores;       /* by id */
    struct map calls;        /* running calls by request id */
    struct list ended_calls; /* calls that have ended, and whose `done` must still be called */
    struct list unreachable_stores;  /* stores for which `unreachable` must still be called */
    struct env_timer callback_timer; /* calls `unreachable` and `done` in the next turn */
    struct list pool;                /* unused frames, for net_peers_frame_new() */
    unsigned pooled;                 /* number of frames in `pool` */
    size_t conns; /* number of connections; this struct is not freed before all are closed */
    uint64_t next_id;
    const bool *uses_relays;
    bool has_express, closing;
};

static inline bool peers_is_reachable(const struct net_peers_store *s)
{
    return s->state == NET_PEER_READY && !s->is_silent;
}

/* ---- peers.c ---- */

/* Returns a frame with an empty body. Aborts if there is no memory, which does not happen in practice: the number of
 * frames is limited. */
struct net_peers_frame *net_peers_frame_new(struct net_peers *p, enum net_frame_kind kind,
                                            uint16_t method, uint64_t id);
void net_peers_frame_free(struct net_peers *p, struct net_peers_frame *f);
/* Call it when a frame was sent or dropped. Subtracts the frame from the store's counters for net_peers_limits. */
void net_peers_frame_uncount(struct net_peers_store *s, struct net_peers_frame *f);
/* Call it when the kernel has accepted a frame. If it is a message, adds it to `sent` and `sent_bytes`, and lets the
 * next loss be reported again. */
void net_peers_count_sent(struct net_peers_store *s, const struct net_peers_frame *f);
/* Drops a frame that is larger than the other store accepts. */
void net_peers_refuse_too_large(struct net_peers_store *s, struct net_peers_frame *f);
/* Ends the call to which a response belongs. Ignores the response if the call was cancelled or has timed out. Returns
 * false if the other store breaks the protocol, because the response does not match a request that it has got. */
bool net_peers_handle_response(struct net_peers_store *s, const struct net_frame *f);
/* Ends the connection, or the attempt to connect, and all calls. Then the pause begins. The caller has set s->why.
 * `rc_if_sent`: the code for calls whose request may have been received. */
void net_peers_disconnected(struct net_peers_store *s, err_t rc_if_sent);
void net_peers_end_calls(struct net_peers_store *s, bool only_impatient);
/* Marks the store as silent, and ends its impatient calls. */
void net_peers_fall_silent(struct net_peers_store *s);
/* Starts a call over the connection of `s`, which may be NULL. `e` NULL: without an envelope. */
void net_peers_start_call(struct net_peers *p, struct net_peers_store *s,
                          const struct net_envelope *e, struct net_peer_call *call);
/* Frees `p` if net_peers_close() was called and no connection is left. */
void net_peers_free_if_done(struct net_peers *p);

/* ---- peers_conn.c ---- */

/* Starts to connect. A failure is reported by net_peers_disconnected(), possibly before this
 * function returns. */
void peers_conn_start(struct net_peers_store *s);
/* Writes queued frames to the stream, up to PEERS_WINDOW. */
void peers_conn_write_queue(struct peers_conn *c);
/* Writes a frame at once, before those in the queue. */
void peers_conn_write_first(struct peers_conn *c, struct net_peers_frame *f);
/* Detaches a connection from its store, and closes it. */
void peers_conn_detach(struct peers_conn *c);
/* Liveness check of a READY store, called by its timer. */
void peers_conn_check_alive(struct peers_conn *c);

/* ---- peers_via.c ---- */

/* Returns the store through which calls to `s` go now; NULL: none. */
struct net_peers_store *peers_via_of(const struct net_peers_store *s);
/* If `s` seems to be out of reach, asks other stores whether they reach it, unless that was just done. */
void peers_via_search(struct net_peers_store *s);
/* Call it when the store `through` has not reached the store `to`. */
void peers_via_failed(struct net_peers *p, uint64_t to, uint64_t through);
/* Starts a call to `s` through the other store. `flags`: those of the envelope that `call` does not imply. */
void peers_via_call(struct net_peers_store *s, struct net_peers_store *through,
                    struct net_peer_call *call, uint8_t flags);
/* Sends a message to `s` through the other store. Frees `body`. */
void peers_via_send(struct net_peers_store *s, struct net_peers_store *through, uint16_t method,
                    struct buf *body, bool urgent);
void peers_via_free(struct net_peers_store *s);

/* ---- peers_load.c ---- */

/* Call it after frames were written. Asks for a confirmation if enough bytes are new. */
void peers_load_ask(struct peers_conn *c);
/* Handles the answer to a ping. Returns false if it is no confirmation. */
bool peers_load_confirm(struct peers_conn *c, uint64_t ping_id);
/* Call it when further bytes are known to have arrived. */
void peers_load_arrived(struct peers_load *l, uint64_t bytes, uint64_t now);
/* Returns true if the requests that are under way leave room for another. */
bool peers_load_takes_call(const struct peers_conn *c);
/* Returns true if a frame that is sent now would wait behind data. */
bool peers_load_has_backlog(const struct net_peers_store *s);
struct net_peer_load peers_load_of(const struct net_peers_store *s);
