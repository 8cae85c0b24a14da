/* Sends one request to a server of which only the address is known. A new node uses this to join its cluster.
 *
 *   connect --> hello (as a client, without a cluster id) --> request --> response --> close
 *
 * A server with the certificate of a gateway is not asked (ERR_PERMISSION_DENIED): whoever has stolen that certificate
 * could answer with a wrong list of stores.
 *
 * Stores of one cluster call each other through net/peers.h. Loop thread only. */
#pragma once

#include "base/buf.h"
#include "base/err.h"
#include "env/env.h"
#include "net/method.h"

/* Owned by the caller; must stay valid until `done` is called, or until net_ask_cancel() has returned. */
struct net_ask {
    const char *address; /* in the form of env_connect(); borrowed until `done` */
    uint16_t method;
    struct bytes body;    /* borrowed until `done` */
    uint64_t timeout_ns;  /* for connecting, hello and the request together */
    uint32_t deadline_ms; /* that the server is told; 0: none */
    /* Called once, after net_ask() has returned. ERR_OK: `body` is the response message, whose Status may still be an
     * error; it is valid only until `done` returns. With any other code `body` is empty, and `error` has the reason. */
    void (*done)(struct net_ask *ask, err_t rc, struct bytes body);

    struct err error;
    uint64_t empty_as; /* with an error: that field of the hello response; 0: there is none */
    void *net;         /* private to net_ask() */
};
/* Starts the request. */
void net_ask(struct env *env, struct net_ask *ask);
/* Cancels a running request: `done` is not called. */
void net_ask_cancel(struct net_ask *ask);
