/* Connections to the other stores of the cluster: one to each store, opened when there is something
 * to send.
 *
 *   net_peers_send --+                                           +--> net_server of the other store: config.push
 *                    +--> frames, in order --> one connection ---+
 *   net_peers_call --+                                           +--> its handlers
 *         done <-------------- responses, in any order <---------+
 *
 *   IDLE --something to send--> CONNECTING --> HELLO --> READY
 *     ^                              |           |         |
 *     '--- end of pause --- PAUSED <-+- failure -+---------'
 *
 * In the states CONNECTING and HELLO, messages and calls wait, within limits. In the state PAUSED they are refused at
 * once. The pause is an exponential backoff with jitter, so that stores do not retry together.
 *
 * Messages are one-way. They arrive in order and may be lost; Raft repeats those that matter. `unreachable` is called
 * when messages may have been lost, because a limit was reached or the connection failed. It is called again only after
 * another message was sent. Calls are requests with a response; each ends exactly once. Everything that is sent in one
 * turn of the loop is a single write.
 *
 * On a slow link, data waits in the queue and in the buffers of kernels and routers. net_peers_load() tells senders how
 * much, so that they can hold further data back. Meanwhile urgent messages and calls take a second connection, the
 * express one, on which nothing waits. So they may overtake others, also earlier urgent ones. Calls
 * wait here for room on the link, and later messages pass them. So neither kind starves the other.
 *
 * A store is silent if it has left two pings unanswered, or an attempt to connect has timed out. Until it sends
 * something again, new calls end at once, so that their callers can try elsewhere.
 *
 * While a store cannot be reached, calls and messages go through other stores, if these reach it (peers_via.c). Calls
 * end with the same codes. Both may overtake earlier ones when the way changes.
 *
 * The hello response shows whether the intended store has answered. If it was another node, the connection is closed,
 * and the reason is logged.
 *
 * Messages from other stores do not arrive here, but at this node's net_server, over connections that those stores have
 * opened.
 *
 * Loop thread only. Callbacks run later, never inside a function below, except for net_peers_close(). */
#pragma once

#include "base/buf.h"
#include "base/err.h"
#include "base/list.h"
#include "base/logger.h"
#include "env/env.h"
#include "net/method.h"

struct net_peers;
struct net_peers_store;
struct net_peers_frame;

/* Limits for each store; 0: the default. */
struct net_peers_limits {
    /* messages that the kernel has not accepted yet; further ones are dropped. Default: 4,096 */
    uint32_t messages_max;
    uint64_t message_bytes_max; /* bytes in the bodies of these messages. Default: 64 MiB */
    /* running calls; further ones end with SERVER_IS_BUSY. Default: 1,024 */
    uint32_t calls_max;
    /* bytes of requests that the kernel has not accepted yet; further calls end with SERVER_IS_BUSY. Default: 64 MiB */
    uint64_t call_bytes_max;
    /* timeout for connecting and hello together; 10 s longer if a host name must be resolved. Default: 3,000 */
    uint32_t connect_ms;
    /* Limit of the pause after a first failure. The limit doubles with each further failure. The pause is random,
     * between half of the limit and all of it. Default: 50 */
    uint32_t pause_least_ms;
    uint32_t pause_most_ms; /* the limit does not grow above this. Default: 3,000 */
    /* after this time without input, the connection sends a ping. Default: 2,000 */
    uint32_t ping_ms;
    /* after this time without input the connection is closed. Default: 10,000 */
    uint32_t silent_ms;
    /* after so many bytes, the other store is asked to confirm that they have arrived. Default: 32 KiB */
    uint32_t confirm_bytes;
};

struct net_peers_config {
    struct bytes cluster_id; /* not empty */
    uint64_t node_id;        /* this store's id; not 0 */
    uint64_t incarnation;    /* of this store's data directory */
    /* this store's start history, encoded (storage/start_history.h); copied; empty: not sent */
    struct bytes starts;
    const char *identity; /* "flotilla/0.1.0" */
    uint32_t version;     /* the newest cluster version that this program knows */
    struct net_peers_limits limits;
    const bool
        *uses_relays; /* while true, calls and messages may go through other stores; NULL: never */
    bool has_express; /* stores that get messages also get an express connection */
    /* Called when messages to `store` were lost, or may have been. NULL is allowed. The callback may call all functions
     * here except net_peers_close(). */
    void (*unreachable)(void *user, uint64_t store);
    /* Called when `store` refuses this node, with the code and text of its Status; `why` is borrowed. The callback must
     * not remove this store or change its address. */
    void (*refused)(void *user, uint64_t store, err_t rc, struct bytes why);
    /* Checks the program of a store that has answered the hello; `version` 0: it has sent none. After an error the
     * connection is closed, and `refused` is not called. NULL: all are accepted. */
    err_t (*check_program)(void *user, uint64_t store, uint64_t version, struct bytes identity,
                           struct err *e);
    /* Returns why the last TLS handshake has failed, for net_peer_status.why; "": not known. NULL is allowed. */
    const char *(*tls_refusal)(void *user);
    /* Appends HelloRequest.directories (proto/adminpb.proto), for each hello anew. NULL is allowed. */
    void (*put_directories)(void *user, struct buf *out);
    void *user;
};

/* Copies the config. Opens no connection yet. ERR_NOMEM. */
MUST_USE err_t net_peers_open(struct env *env, struct logger *log,
                              const struct net_peers_config *config, struct net_peers **ret,
                              struct err *e);
/* Ends all calls and closes all connections. `done` of every call runs before this returns, with
 * UNAVAILABLE or UNDETERMINED; afterwards no callback runs. Memory is freed when the streams are
 * closed, so the env must live until then. NULL is allowed. */
void net_peers_close(struct net_peers *p);

/* Sets this store's own address (copied). Other stores learn it from the hello request of the next
 * connection. */
void net_peers_set_own_address(struct net_peers *p, const char *address);
/* Sets the address of another store, in the form of env_connect() (copied). Has no effect if the store already has this
 * address. Otherwise:
 * - the store's second address is removed;
 * - a connection that uses any address but the new one ends as if it had failed;
 * - the new address is tried at once if there was a connection, or something to send. */
void net_peers_set_address(struct net_peers *p, uint64_t store, const char *address);
/* Sets a second address for a store (copied); "": none. While connections fail, the two addresses alternate.
 * The store must already have a first address. */
void net_peers_set_second_address(struct net_peers *p, uint64_t store, const char *address);
/* Connects to the store although there is nothing to send, so that its round trip is measured. Has no effect for an
 * unknown store. */
void net_peers_connect(struct net_peers *p, uint64_t store);
/* For tests: while a store is blocked, every attempt to connect to it fails, and its messages are dropped. Has no
 * effect for an unknown store. */
void net_peers_block(struct net_peers *p, uint64_t store, bool block);
/* Removes a store: drops its messages and ends its calls. Has no effect for an unknown store. */
void net_peers_remove(struct net_peers *p, uint64_t store);

/* ---- Messages ---- */

/* Sends a message as a push of `method`. Takes ownership of `body`, which becomes {0}, also if the
 * message is dropped. Messages to an unknown store are dropped without a callback. */
void net_peers_send(struct net_peers *p, uint64_t store, uint16_t method, struct buf *body);
/* The same for a small message that must not wait behind data. */
void net_peers_send_urgent(struct net_peers *p, uint64_t store, uint16_t method, struct buf *body);
/* Call it instead of net_peers_send() for a message that must not be sent now. Frees `body`, and treats the message as
 * lost: `unreachable` is called, as for other lost messages. */
void net_peers_drop(struct net_peers *p, uint64_t store, struct buf *body);

struct net_peer_load {
    /* Bytes of messages that are not known to have arrived. The last ones, less than confirm_bytes, are left out. */
    uint64_t backlog;
    uint64_t carried; /* bytes that the connection delivers in about half a second; 0: not known */
};
/* Returns zeros for an unknown store. */
struct net_peer_load net_peers_load(const struct net_peers *p, uint64_t store);

/* ---- Calls ---- */

/* A request to another store. Owned by the caller; must stay valid until `done` is called, or until
 * net_peers_cancel() has returned. */
struct net_peer_call {
    uint16_t method;
    struct bytes body; /* copied by net_peers_call() */
    /* net_call_trace() of the request for which this call is made; empty: none. Copied by net_peers_call() */
    struct bytes trace;
    struct bytes zone; /* the same for net_call_zone() */
    /* The value of env_now() at which the caller gives up; UINT64_MAX: never. The other store gets
     * the remaining time. */
    uint64_t deadline;
    uint32_t owner; /* its namespace in calls_max and call_bytes_max; 0: the cluster needs it */
    /* For heartbeats: does not wait behind data, and is sent even if calls_max or call_bytes_max is reached, or the
     * store is silent. */
    bool urgent;
    /* Ends the call when the store becomes silent. For the requests of clients, which can try another node. */
    bool impatient;
    /* Called once, after net_peers_call() has returned. It may call all functions here except
     * net_peers_close(). ERR_OK: `body` is the response message, whose Status may still be an error;
     * it is valid only until `done` returns. With any other code there is no response:
     *   UNAVAILABLE        nothing was done: there is no connection, the store is unknown or silent, or it has reported
     *                      that it stops and will not handle the request
     *   SERVER_IS_BUSY     calls_max or call_bytes_max is reached: not sent
     *   DEADLINE_EXCEEDED  not sent before the deadline: nothing was done
     *   UNDETERMINED       sent, at least partly, before the connection broke, the deadline passed, or (if
     *                      `impatient`) the store became silent
     *   TOO_LARGE          the body does not fit into a frame */
    void (*done)(struct net_peer_call *call, err_t rc, struct bytes body);

    /* The rest is private. */
    struct list link;
    struct env_timer timer;
    struct net_peers *peers;
    /* NULL: the call has ended, and `done` will be called with `rc` */
    struct net_peers_store *store;
    struct net_peers_frame *frame; /* NULL: the kernel has accepted the whole request */
    uint64_t id;
    uint64_t relayed_to; /* the receiver, if the request has an envelope; else 0 */
    err_t rc;
};
/* Starts a call. The private fields may be uninitialised. */
void net_peers_call(struct net_peers *p, uint64_t store, struct net_peer_call *call);
/* Cancels a running call: `done` will not be called. Returns true if the other store may have received the request. It
 * then gets a cancel frame, if there is still a connection. Must not be called from the call's own `done`. */
bool net_peers_cancel(struct net_peer_call *call);

/* ---- Status ---- */

enum net_peer_state {
    NET_PEER_IDLE,
    NET_PEER_CONNECTING,
    NET_PEER_HELLO,
    NET_PEER_READY,
    NET_PEER_PAUSED,
};

/* The strings are valid until the store's address is set or the store is removed. `why` also changes at the next
 * failure. */
struct net_peer_status {
    enum net_peer_state state;
    uint64_t via;      /* the store through which calls go now; 0: none */
    bool is_reachable; /* it answers, directly or that way */
    const char *address;
    const char *reached;      /* the numeric address of the last connection; "": there was none */
    uint32_t messages, calls; /* messages that the kernel has not accepted yet; running calls */
    uint64_t message_bytes;
    uint64_t sent, sent_bytes; /* messages that the kernel has accepted */
    uint64_t dropped;          /* messages that were dropped */
    uint64_t connected;        /* how many times the state became READY */
    uint64_t failures;         /* how many times a connection or an attempt has failed */
    /* The shortest of the latest round trips of hellos and pings, because queues and stalls only ever add to the
     * distance. It outlasts its connection. 0: not measured yet */
    uint64_t round_trip_ns;
    const char *why; /* reason of the last failure; "": there was none */
};
/* Returns false if the store is unknown. */
bool net_peers_status(const struct net_peers *p, uint64_t store, struct net_peer_status *ret);
