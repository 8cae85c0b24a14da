/* The RPC server: connections, requests, responses.
 *
 *   bytes -> frame (its length is checked before memory is allocated) -> hello -> request -> handler of the method
 *                                                                                     |  later, in any order
 *   bytes <- frames of this turn, one write for each connection  <---------- net_call_reply
 *
 * A peer that identifies itself as a store of this cluster may also send pushes, which have no
 * response. Only the latest connection of a store stays open, so that no old message arrives after
 * a newer one; urgent ones have a second connection (peers.h).
 * The server stops reading from a client that has inflight_max running requests. It continues to
 * read from a store, because heartbeats use the same connection.
 *
 * A handler gets each request as a `net_call`. It may answer the call at any later time, and must answer it exactly
 * once. The call's body stays valid until then. Loop thread only. */
#pragma once

#include "base/account.h"
#include "base/buf.h"
#include "base/err.h"
#include "base/logger.h"
#include "env/env.h"
#include "net/method.h"

enum { NET_ANSWER_SMALL = 4096 }; /* bytes; there is always room for a response of this size */

struct net_server;
struct net_call;
struct net_peers;

struct net_handler {
    uint16_t method;
    const char *name; /* name in logs and metrics, for example "RawPut" */
    void (*handle)(void *user, struct net_call *call);
    void *user;
    bool internal; /* only for stores and gateways of this cluster; clients get PERMISSION_DENIED */
    /* requests have a password or a token, so the server overwrites their bodies after the response */
    bool secret;
    /* A stranger is a peer that uses TLS without a certificate (env_peer.is_stranger). It may call only the methods
     * with this flag until it has logged in. */
    bool for_strangers;
    /* To answer a client, a node sends requests of this same method to other stores. The server accepts these requests
     * from a store even if it has no memory for the response. Otherwise two stores whose clients use all of
     * inflight_bytes_max would refuse each other's requests. */
    bool fans_out;
    bool only_reads; /* so a relayed response that finds no room may be dropped */
};

/* Who sends the requests of a connection. */
struct net_caller {
    const struct env_peer *peer; /* its address and credentials */
    uint64_t store;              /* node id of a store or gateway of this cluster; 0: a client */
    /* The request came through another store. Except for `is_gateway`, `peer` describes that one. */
    bool is_relayed;
    bool follows_redirects; /* its hello has NET_FEATURE_REDIRECTS */
    /* Size of the largest response that it accepts. A longer one is replaced by TOO_LARGE, which does not say whether
     * the request was done. */
    size_t response_max;
    uint64_t login; /* the argument of net_call_log_in(); 0: not logged in */
    /* Set by config.authorize when it refuses a request because the login is no longer valid. The server then ends the
     * connection, so that the client logs in again. */
    bool login_ended;
    /* Private to config.authorize and config.has_no_rights, which can cache here what they know about the caller. Both
     * fields are 0 at first. */
    uint64_t version;
    const void *rights;
};

/* A request. All that it points to is borrowed until the response. */
struct net_request {
    uint16_t method;
    const struct net_caller *caller;
    struct bytes body;
    struct bytes trace; /* the trace id that the client has given it (trace.h); empty: none */
    struct bytes zone;  /* that it comes from (zone.h); empty: not known */
    uint64_t deadline;  /* the value of env_now() at which the client gives up; UINT64_MAX: never */
};

struct net_limits {
    uint32_t frame_max; /* bytes of a frame after hello; before hello the limit is 4 KiB */
    /* Number of clients. Users with few get a reserve on top (sharing/pool.h). Otherwise a further client replaces an
     * idle one of its user, or of a user who has more, or is refused. Stores are not counted. */
    uint32_t connections_max;
    /* Running requests of one connection. Above this the server stops reading from a client. A store
     * gets a reserve on top (sharing/pool.h), and then SERVER_IS_BUSY. */
    uint32_t inflight_max;
    /* Memory for the requests and responses of all connections, in bytes.
     * - If the bodies of the running requests alone fill it, a new request gets SERVER_IS_BUSY.
     * - If these bodies plus the expected and unsent responses fill it, a client's new request waits, and a store's
     *   gets SERVER_IS_BUSY.
     * - A response that is larger than expected needs room too: net_call_hold(). */
    uint64_t inflight_bytes_max;
    /* Unsent response bytes of one connection. Above this the server stops reading from the
     * connection, and closes it after slow_ms. */
    uint64_t backlog_max;
    /* Timeouts. `hello_ms`: for the complete hello. `idle_ms`: for the rest of an incomplete frame, and for a
     * connection without traffic and running requests. */
    uint32_t hello_ms, idle_ms;
    /* A peer whose unsent bytes stay above backlog_max for this time is disconnected. */
    uint32_t slow_ms;
};

/* What a store says about itself in its hello. The bytes are borrowed, and empty if the hello does not have them. */
struct net_store_hello {
    uint64_t store, incarnation;
    struct bytes starts; /* its start history (storage/start_history.h) */
    struct bytes address;
    struct bytes directories; /* as in net_peers_config */
    uint64_t version;         /* likewise; 0: it has sent none */
    struct bytes identity;
    /* It is from a relayed message, which has no version or identity: the first store on its way has checked them. */
    bool is_relayed;
};

struct net_server_config {
    const char *address; /* as for env_listen() */
    struct net_limits limits;
    /* Shares limits.inflight_bytes_max with its other users. Must live until net_server_close(); NULL: none. */
    struct account *account;
    const struct net_handler *handlers; /* must outlive the server */
    size_t handler_count;
    struct bytes cluster_id;
    uint64_t node_id;
    const char *identity; /* program and version, for example "flotilla/0.1.0" */
    uint32_t version;     /* as in net_peers_config */
    struct bytes zone;    /* of clients that name none (zone.h); copied */
    /* Returns false to refuse a peer as soon as it has connected, before its hello. NULL: everybody is accepted. */
    bool (*admit)(void *user, const struct env_peer *peer);
    void *admit_user;
    /* Checks a peer when its hello has arrived. `store` is the id in the hello; 0: a client. Any code but ERR_OK
     * refuses the peer, with the text of `e`. NULL: everybody is accepted. */
    err_t (*check_peer)(void *user, const struct env_peer *peer, uint64_t store, struct err *e);
    void *check_peer_user;
    const uint64_t *empty_as; /* for HelloResponse.empty_as; borrowed. NULL or 0: none is sent */
    /* Checks a request before its handler gets it. Any code but ERR_OK refuses it, with the text in `why`. NULL: all
     * requests are allowed. */
    err_t (*authorize)(void *user, struct net_caller *caller, uint16_t method, struct bytes body,
                       char *why, size_t size);
    void *authorize_user;
    /* Returns true if a client has no rights at all, although it may have a certificate. The client then gets the same
     * strict limits as a stranger (net_handler). Called with `authorize_user` whenever bytes of the client have
     * arrived. NULL: all have rights. */
    bool (*has_no_rights)(void *user, struct net_caller *caller);
    /* Called with `authorize_user`. NULL: no user is an administrator. */
    bool (*is_admin)(void *user, struct bytes name);
    /* Called with `authorize_user` at a client's hello. An error refuses it. NULL: all are accepted. */
    err_t (*check_user)(void *user, struct bytes name, struct err *e);
    /* Checks a store that sends a hello. Any code but ERR_OK refuses the store, with the text of `e`. Of a peer with a
     * gateway certificate it gets only `directories`, `version` and `identity`, and `store` is 0. NULL: all stores are
     * accepted. */
    err_t (*check_store)(void *user, const struct net_store_hello *hello, struct err *e);
    void *check_store_user;
    /* Handles a push from a store, never from a gateway; `body` is borrowed until the callback returns. Any code but
     * ERR_OK ends the connection with an error. NULL: pushes are refused. */
    err_t (*push)(void *user, uint64_t store, uint64_t incarnation, uint16_t method,
                  struct bytes body);
    void *push_user;
    /* Returns the stamp (hybrid logical clock) for a hello response. NULL: no stamp is sent. */
    uint64_t (*clock)(void *user);
    void *clock_user;
    /* Passes on the calls of nodes that cannot reach a store themselves. Close the server first. NULL: none are. */
    struct net_peers *peers;
};

MUST_USE err_t net_server_open(struct env *env, struct logger *log,
                               const struct net_server_config *config, struct net_server **ret,
                               struct err *e);
const char *net_server_address(const struct net_server *server);
/* Declares the size of the largest response of `method`. A client's request waits until there is memory for a response
 * of that size. For a method without a declared size, the mean size of its latest responses is used. */
void net_server_set_response_size(struct net_server *server, uint16_t method, uint32_t bytes);
/* Stops accepting connections, and refuses new requests with UNAVAILABLE. Calls `drained` when all requests are
 * answered and all responses sent. */
void net_server_drain(struct net_server *server, void (*drained)(void *user), void *user);
/* Call it after `drained`. Sends every connection an error frame with UNAVAILABLE, and closes it. The
 * frame means that requests without a response were not done, so clients may send them to another
 * node. */
void net_server_disconnect_all(struct net_server *server);
/* Closes every connection. Later responses of handlers are dropped. NULL is allowed. */
void net_server_close(struct net_server *server);

/* ---- Calls ---- */

const struct net_request *net_call_request(
    const struct net_call *call); /* valid until the response */
const struct net_server *net_call_server(const struct net_call *call);
/* A number that no other connection of this server has, for state that belongs to the
 * connection. */
uint64_t net_call_connection(const struct net_call *call);
/* Call it when the peer has proved that it is the user `name`. From now on its connection has the rights that it would
 * have with a certificate of this user. `name` must fit into env_peer.name; `login` becomes net_caller.login. An error
 * changes nothing. ERR_FAILED_PRECONDITION: the connection has a session or other running requests, which must not
 * change their user midway. ERR_UNAVAILABLE, after which clients try again: the user has too many connections. */
MUST_USE err_t net_call_log_in(struct net_call *call, const char *name, uint64_t login);
/* Call it when the handler keeps state for the connection, such as a console's Lua state. From now on:
 * - the connection is closed after `idle_ms` without traffic, instead of limits.idle_ms;
 * - it is never closed to make room for a new client, so the handler must limit the number of sessions;
 * - several times a second config.authorize is asked whether the caller may still send this method, with an empty
 *   body. If not, the running calls are cancelled, and the connection is closed. */
void net_call_begin_session(struct net_call *call, uint32_t idle_ms);
/* Sets a callback for the case that the client cancels, or disconnects, before the response. If that has already
 * happened, the callback runs inside this function. It runs at most once. The call must still be answered; if the
 * connection is closed, the response is dropped. */
void net_call_on_cancel(struct net_call *call, void (*cancelled)(void *user), void *user);
/* Call it before a call waits for a long time. It gives back the memory that is reserved for the response, and
 * may move the body of the request. */
void net_call_park(struct net_call *call);
/* The same for a call whose namespace has `held` such calls on this node. False: it should not wait, because its
 * connection needs room for other requests. */
bool net_call_try_park(struct net_call *call, uint64_t held);
/* Returns true if the call takes no room from other requests, whatever the above says (NET_FEATURE_POLL_PLACES). */
bool net_call_has_poll_place(const struct net_call *call);
/* For a request whose response is far below its method's declared size: keeps only memory for the mean size. */
void net_call_expect_mean(struct net_call *call);
/* Counts `bytes` of a response, or of its beginning, that the handler has in memory now; replaces the number of an
 * earlier call. False: there is no room for them, so drop them and answer SERVER_IS_BUSY. There is always room for as
 * much as was expected, and for one response at a time. */
bool net_call_hold(struct net_call *call, size_t bytes);
/* Sends an encoded response message and ends the call. Takes ownership of `body`, which becomes
 * {0}. */
void net_call_reply(struct net_call *call, struct buf *body);
/* Like net_call_reply(), but copies `body`. A short response needs no allocation. */
void net_call_reply_bytes(struct net_call *call, struct bytes body);
/* Sends a response with only a Status, which is field 1 of every response message. `message` may be
 * NULL. */
void net_call_fail(struct net_call *call, err_t rc, const char *message);
/* `ended` is called when a connection has closed, so that handlers can free what they keep for it. `connection` is its
 * number from net_call_connection(). It is not called after net_server_close(). */
void net_server_on_disconnect(struct net_server *server,
                              void (*ended)(void *user, uint64_t connection), void *user);

/* `connections`, `inflight` and `inflight_bytes` are current values, all others are counted since the start. `inflight`
 * is the number of running requests. `accepted`, `refused`, `slow_closed` (the peer did not read its responses) and
 * `idle_closed` are connections. */
struct net_stats {
    uint64_t connections, accepted, refused, requests, replies, pushes, inflight, inflight_bytes;
    uint64_t bytes_in, bytes_out, protocol_errors, slow_closed, idle_closed;
    uint64_t denied;         /* requests that the caller had no right to make */
    uint64_t foreign_stores; /* hellos of stores or gateways of another cluster */
};
uint64_t net_server_connections_of(const struct net_server *server, struct bytes user);
void net_server_stats(const struct net_server *server, struct net_stats *ret);
