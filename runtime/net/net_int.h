/* Shared by the files of the server. Everything here belongs to the loop thread.
 *
 *   server.c   the listener, limits over all connections, the end of a turn, deadlines, drain, close
 *   conn.c     one connection: receiving, frames, flow control, closing
 *   hello.c    the first frame of a connection, and answers to other protocols
 *   call.c     one request, from its frame to its response
 *   out.c      the responses of a turn (one iteration of the event loop), gathered into one write
 *
 * Lifetimes. A connection lives until its stream is closed and its last call is answered. The
 * server lives until net_server_close() was called and its last connection is freed. A call keeps
 * its connection and the slab with its body. */
#pragma once

#include "base/codec.h"
#include "base/list.h"
#include "sharing/pool.h"
#include "base/slab.h"
#include "net/frame.h"
#include "net/rpc.h"
#include "net/trace.h"
#include "net/zone.h"
#include "wheel.h"

enum {
    /* Bytes of the shared slab. All connections read into it, except those with an incomplete frame. */
    NET_READ_SLAB = 64 * 1024,
    /* If the shared slab has less room than this, another one is used for the next read. */
    NET_READ_LEAST = 16 * 1024,
    /* Bytes of the first output buffer of a turn. Each further one is four times as large, up to NET_OUT_PIECE_MAX. */
    NET_OUT_FIRST = 4096,
    NET_OUT_PIECE_MAX = 64 * 1024,
    /* Response bodies up to this size are copied. The connection takes over the buffer of a larger one. */
    NET_REPLY_COPY_MAX = 8192,
    NET_BUSY_BACKOFF_MS = 50, /* how long a client should wait after SERVER_IS_BUSY */
    NET_LINGER_MS = 1000,     /* how long a connection may stay in NET_CONN_LINGER */
    /* Limit of connections in NET_CONN_LINGER, because each still has a file descriptor. */
    NET_LINGERING_MAX = 64,
    /* A connection with an incomplete frame counts as idle when no byte has arrived for this time. */
    NET_INCOMPLETE_FRAME_MS = 1000,
    /* A store whose frame is still arriving gets a frame at this interval, before it gives up (peers.h). */
    NET_SIGN_OF_LIFE_MS = 1000,
    /* Above connections_max, this many connections may still wait for their hello. They cannot be refused at once: only
     * the hello shows whether the peer is a store, and connections_max does not apply to stores. */
    NET_HELLO_SPARE = 64,
    /* Limit of strangers (net_conn.stranger), because each can hold more than 100 KiB of buffers. */
    NET_STRANGERS_MAX = 1024,
    /* While the whole server has this many running requests, each client may have only one running request. */
    NET_REQUESTS_MAX = 65536,
    NET_TICK_MS = 100,          /* interval at which the connections' timeouts are checked */
    NET_SESSION_CHECK_MS = 200, /* interval at which the caller of a session is authorized again */
    /* While memory is short, peers that read nothing for this time are disconnected, one at each tick. */
    NET_STUCK_MS = 2000,
    NET_WHY_MAX = 600, /* size of the text that says why a request or peer is refused */
};

enum net_conn_state {
    NET_CONN_HELLO, /* hello has not arrived: frames of at most 4 KiB, and a single deadline */
    NET_CONN_OPEN,  /* serves requests */
    /* the server has ended its side of the stream, and ignores input until the connection is closed */
    NET_CONN_LINGER,
    NET_CONN_CLOSED, /* env_stream_close() was called */
};

struct net_conn {
    struct net_server *server;
    struct env_stream *stream;
    uint64_t id;
    enum net_conn_state state;
    bool paused : 1;      /* because of a limit nothing is read or handled */
    bool reading_off : 1; /* env_stream_pause() is in effect */
    /* net_conn_resume() is running; guards against re-entering it from the handlers that it calls */
    bool in_resume : 1;
    bool stream_closed : 1;      /* ops->closed was called */
    bool ended : 1;              /* env_stream_end() was called: nothing more is written */
    bool peer_ended : 1;         /* the peer has ended its side */
    bool no_memory : 1;          /* no memory for input, so the next read closes the connection */
    bool have_peer : 1;          /* `peer` is set */
    bool in_shared : 1;          /* `in` is the server's shared slab */
    uint8_t spare_byte;          /* the buffer for a read with `no_memory` */
    uint64_t store, incarnation; /* of the peer, if it is a store or gateway; 0: a client */
    /* The peer is a store that has sent nothing since its hello. Its next frame closes its older connections. */
    bool must_replace_older;
    bool is_express; /* the second connection of a store (peers.h) */
    /* The peer has no rights, and so gets little memory. There are two cases:
     * - it uses TLS, but has neither shown a certificate nor logged in; it may only call handlers `for_strangers`;
     * - the callback server->has_no_rights returns true for it. */
    bool stranger;
    bool gateway; /* the peer has a gateway's certificate: pushes are refused */
    uint32_t inflight;
    uint32_t polls;                 /* the NET_WATCH requests among them */
    uint32_t poll_places;           /* see NET_FEATURE_POLL_PLACES */
    uint64_t user;                  /* for whom it counts in server->places; 0: it has no place */
    struct list link;               /* server->conns */
    struct list before_hello;       /* server->before_hello, while the state is NET_CONN_HELLO */
    struct list among_strangers;    /* server->strangers */
    struct list wheel;              /* server->wheel */
    struct list dirty;              /* server->dirty, while it has unwritten output */
    struct list ready;              /* server->ready, when a pause has ended */
    struct list waiting_for_memory; /* server->waiting_for_memory, while its next request waits */
    struct list calls;              /* calls without a response */
    /* Received bytes that are not handled yet: in[begin, end). NULL: none. */
    struct slab *in;
    size_t begin, end;
    struct net_frame_skip skip; /* a request for which there was no memory; `left` 0: none */
    uint64_t read_at;           /* env_now() of the last read */
    uint64_t now; /* one reading of env_now() for all requests that are handled together */
    struct net_out *out, *out_last; /* output of this turn, as a list */
    size_t unsent;   /* response bytes that the kernel has not taken, with their padding (out.c) */
    size_t expected; /* expected response bytes of running calls */
    /* Unsent bytes of the stream at the last check. While the number stays the same, the client does not read its
     * responses. Only updated while memory is short. */
    size_t checked_backlog;
    uint32_t stuck_ticks; /* in a row, at which `checked_backlog` was the same, and not 0 */
    uint32_t need;        /* expected size of the response to the request that waits for memory */
    /* env_now() when the connection was accepted, at its last traffic in either direction, and at its last output */
    uint64_t opened, last_traffic, last_output;
    /* Times of env_now(); 0: does not apply.
     * - partial_since: when the frame began that is still incomplete
     * - slow_since: when the unsent bytes exceeded backlog_max
     * - linger_until: when a lingering connection will be closed */
    uint64_t partial_since, slow_since, linger_until;
    struct env_peer peer;
    struct net_zone *zone; /* that a client has named; owned; NULL: none */
    struct net_caller caller;
    struct {
        uint16_t method; /* of the request that has begun the session; 0: there is no session */
        uint32_t idle_ms;
    } session; /* net_call_begin_session() */
};

/* The caller of a request that came through another store (relay.c). */
struct net_origin {
    struct net_caller caller;
    struct env_peer peer;
};

/* Returns how many requests count for inflight_max. */
static inline uint32_t net_conn_counted(const struct net_conn *c)
{
    return c->inflight - (c->polls < c->poll_places ? c->polls : c->poll_places);
}

struct net_call {
    struct net_conn *conn;
    struct slab *slab; /* holds the body */
    struct list link;  /* conn->calls, or server->idle_calls */
    struct net_request request;
    struct net_origin *origin; /* owned; NULL: the caller is that of the connection */
    uint64_t id;
    uint32_t *mean;         /* net_response_sizes.mean of the method */
    size_t expected;        /* expected response size */
    size_t held;            /* the part of `expected` that is in memory: net_call_hold() */
    bool cancelled, secret; /* secret: as in struct net_handler */
    bool is_poll;           /* it counts in conn->polls. A relay changes request.method */
    void (*on_cancel)(void *user);
    void *on_cancel_user;
    uint8_t raw[NET_TRACE_BYTES +
                NET_ZONE_MAX]; /* the trace id and zone, which must not move with the body */
};

/* Response sizes of a method, in bytes. */
struct net_response_sizes {
    /* the largest possible response, from net_server_set_response_size(); 0: unknown, so the mean is used */
    uint32_t max;
    uint32_t mean; /* mean size of the latest responses */
};

struct net_server {
    struct env *env;
    struct logger *log;
    struct net_limits limits;
    const struct net_handler *handlers;
    size_t handler_count;
    struct net_response_sizes *response_sizes; /* one for each handler */
    struct buf cluster_id, identity;
    struct net_zone zone;
    uint64_t node_id;
    uint32_t version;
    bool (*admit)(void *user, const struct env_peer *peer);
    void *admit_user;
    err_t (*check_peer)(void *user, const struct env_peer *peer, uint64_t store, struct err *e);
    void *check_peer_user;
    const uint64_t *empty_as;
    err_t (*authorize)(void *user, struct net_caller *caller, uint16_t method, struct bytes body,
                       char *why, size_t size);
    void *authorize_user;
    bool (*has_no_rights)(void *user, struct net_caller *caller);
    bool (*is_admin)(void *user, struct bytes name);
    err_t (*check_user)(void *user, struct bytes name, struct err *e);
    err_t (*check_store)(void *user, const struct net_store_hello *hello, struct err *e);
    void *check_store_user;
    err_t (*push)(void *user, uint64_t store, uint64_t incarnation, uint16_t method,
                  struct bytes body);
    void *push_user;
    uint64_t (*clock)(void *user);
    void *clock_user;
    void (*on_disconnect)(void *user, uint64_t connection);
    void *on_disconnect_user;
    struct net_peers *peers;
    struct list relayed; /* requests that are being passed on (relay.c) */
    struct net_response_sizes relayed_sizes;
    struct env_listener *listener;
    struct env_turn turn;
    /* Fires in the next turn: `ready` connections continue, and the server writes output that was added after the hook
     * `turn` had run. */
    struct env_timer resume_timer;
    struct env_timer tick;
    struct net_wheel wheel;
    struct slab_pool *slabs;
    uint64_t trim_at;    /* env_now() at which the free slabs are released */
    struct slab *shared; /* for the next read of a connection without an incomplete frame */
    size_t shared_used;  /* bytes of `shared` that running requests may still use */
    struct list conns;   /* ordered by their last input, the oldest first */
    /* connections whose hello has not arrived, the oldest first; they are also in `conns` and `clients` */
    struct list before_hello;
    uint32_t before_hello_count;
    struct list strangers; /* open connections of clients that are strangers, the oldest first */
    uint32_t stranger_count;
    /* dirty: connections with output to flush; ready: paused connections that may continue */
    struct list dirty, ready;
    struct list idle_calls; /* memory of ended calls, for the next ones */
    /* connections whose next request waits for memory, in the order in which they continue */
    struct list waiting_for_memory;
    /* env_now() up to which memory counts as short, because a response has found no room */
    uint64_t refusing_until;
    bool short_of_memory; /* at the last tick: by that, or because connections waited for it */
    bool was_crowded;     /* connections may be paused because of net_server_is_crowded() */
    size_t idle_call_count;
    uint64_t next_id;
    uint64_t unsent, expected; /* sums of these fields of all connections */
    uint64_t held;             /* and of all calls */
    struct account *account;
    uint64_t counted; /* its part of the account, as of the end of the last turn */
    bool draining, closing;
    void (*drained)(void *user);
    void *drained_user;
    uint32_t clients;   /* open connections of clients; limited by connections_max */
    struct pool places; /* those whose hello was accepted, by user */
    uint32_t lingering; /* connections in NET_CONN_LINGER */
    struct net_stats stats;
};

/* ---- server.c ---- */

/* Returns the handler of `method`; NULL: there is none. */
const struct net_handler *net_server_handler(const struct net_server *s, uint16_t method);
/* Frees a connection. Also frees the server if net_server_close() was called and this was the last connection. */
void net_server_remove_conn(struct net_conn *c);
/* Returns true if too many requests are running, or too many slabs are in use. This limits the memory that
 * inflight_bytes_max does not include. */
bool net_server_is_crowded(const struct net_server *s);
/* Counts the client for the user `name`. At connections_max it uses the reserve (sharing/pool.h), or replaces the
 * client that has been idle for the longest time. False: there is no room, and nothing has changed. */
bool net_server_take_place(struct net_conn *c, const char *name);
void net_server_leave_place(struct net_conn *c);
/* Checks again whether a client is a stranger, and updates server->strangers. If there are too many strangers, closes
 * the oldest idle one. Does nothing before the hello. Ends the connection of a store that has become a stranger. */
void net_server_update_stranger(struct net_conn *c);
/* Call it when a client logs in, or its connection ends. Does nothing if it is no stranger. */
void net_server_remove_stranger(struct net_conn *c);
/* Closes the lingering connection that has received nothing for the longest time. */
void net_server_evict_lingering(struct net_server *s);
/* Schedules the server's work for the next turn at the latest: it writes pending output, resumes the connections in
 * s->ready, and checks whether a drain has ended. */
void net_server_schedule(struct net_server *s);
/* Returns how much of inflight_bytes_max is in use or reserved. */
static inline uint64_t net_server_used(const struct net_server *s)
{
    return s->stats.inflight_bytes + s->unsent + s->expected +
           (s->account != NULL ? s->account->used - s->counted : 0);
}
/* True if `bytes` more bytes of responses fit into the memory limit. Always true for a small response, or if there is
 * no other response. */
bool net_server_has_room(const struct net_server *s, uint64_t bytes);
/* Call it when memory was freed: connections that wait for memory continue, as far as there is room. */
void net_server_memory_freed(struct net_server *s);

/* ---- conn.c ---- */

/* Returns the largest frame that the connection may send or receive. For stores it is always
 * NET_FRAME_MAX, because Raft messages must not depend on a node's configuration. */
uint32_t net_conn_frame_max(const struct net_conn *c);
/* Creates a connection for a new stream. Without memory it closes the stream, and returns NULL. */
struct net_conn *net_conn_new(struct net_server *s, struct env_stream *stream);
/* Handles received requests until a limit is reached, then pauses or resumes reading. */
void net_conn_resume(struct net_conn *c, uint64_t now);
/* Lets a paused connection continue in the next turn, if it is far enough below its limits. */
void net_conn_resume_soon(struct net_conn *c);
/* Cancels the running calls, writes the collected output, and ends our side of the stream. The connection is closed
 * when the peer ends its side, at the latest after NET_LINGER_MS. */
void net_conn_linger(struct net_conn *c);
void net_conn_close(struct net_conn *c);
/* Call it when a connection leaves the state NET_CONN_HELLO. */
void net_conn_hello_ended(struct net_conn *c);
/* Frees the connection if it is closed and no call uses it. */
void net_conn_free_if_done(struct net_conn *c);
/* Checks the connection's timeouts. Returns when to check again; 0: the connection was closed. */
uint64_t net_conn_check_timeouts(struct net_conn *c, uint64_t now);

/* ---- hello.c ---- */

/* Handles the first frame of a connection. */
void net_hello_handle(struct net_conn *c, const struct net_frame *f);
/* Closes the older connections of the store that has opened `c`. Call it when the second frame has arrived on `c`,
 * before that frame is handled. */
void net_hello_replace_older(struct net_conn *c);
/* Answers a peer that speaks another protocol with a line of text, and closes the connection. `first`: the bytes that
 * the peer has sent. */
void net_hello_unknown_protocol(struct net_conn *c, struct bytes first);
/* Sends an error frame about the connection (id 0), and closes it. */
void net_hello_refuse(struct net_conn *c, err_t rc, const char *message);

/* ---- call.c ---- */

/* Returns the caller of a connection. Call it only after the hello. */
struct net_caller *net_call_caller(struct net_conn *c);
/* Returns the expected size of a response: the size that net_server_set_response_size() has declared, or else the mean
 * of the method's latest responses. */
uint32_t net_call_expected_size(const struct net_server *s, const struct net_handler *h);
/* Passes a request to its handler, or refuses it. */
void net_call_dispatch(struct net_conn *c, const struct net_frame *f);
/* The same with the handler `h`, which may be NULL. Takes ownership of `origin`. */
void net_call_start(struct net_conn *c, const struct net_frame *f, const struct net_handler *h,
                    struct net_origin *origin);
/* Answers the request in c->skip with SERVER_IS_BUSY. */
void net_call_refuse_skipped(struct net_conn *c);
/* Tells the handler that the client no longer waits for the response. */
void net_call_cancel(struct net_call *call);
void net_call_cancel_all(struct net_conn *c);

/* ---- relay.c ---- */

extern const struct net_handler net_relay_handler; /* not among server->handlers */
/* Handles NET_RELAY from a store or gateway. */
void net_relay_dispatch(struct net_conn *c, const struct net_frame *f);
/* Ends the requests that are being passed on, which could delay a stop for long. */
void net_relay_cancel_all(struct net_server *s);

/* ---- out.c ---- */

/* These two append bytes, or a frame, to this turn's output. Without memory they close the connection. */
void net_out_bytes(struct net_conn *c, struct bytes bytes);
void net_out_frame(struct net_conn *c, const struct net_frame *f);
/* Like net_out_frame(), with `body` as the frame's body. A large body is not copied: the connection
 * takes its buffer. `body` becomes {0}. */
void net_out_frame_owned(struct net_conn *c, const struct net_frame *f, struct buf *body);
/* Writes the collected output to the stream. */
void net_out_flush(struct net_conn *c);
/* Discards the collected output. */
void net_out_drop(struct net_conn *c);
