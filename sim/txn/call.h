/* The messages of one call of a procedure. net/once.h decides what follows a response, and the owner carries the
 * requests. */
#pragma once

#include "net/once.h"

/* An exactly-once client with one call at a time. */
struct sim_session {
    uint64_t id, seq;
    uint64_t
        stamp; /* the newest one that it knows: regions that forget clients refuse older numbers */
};

/* The owner sets the first fields, zeroes the others, and calls sim_call_free() at the end. */
struct sim_call {
    struct sim_session *session; /* NULL: it needs no number */
    uint32_t ns;
    struct bytes procedure, arguments;
    uint32_t wait_ms;
    bool is_traced, is_dry_run;
    struct buf home;      /* a guess; empty: none */
    struct net_once once; /* the owner sets what net/once.h says */

    /* Of the last response. `result` is a MessagePack array after ERR_OK and ERR_CALL_REFUSED, else a message. */
    err_t rc;
    struct buf result, trace;
    uint64_t hlc;
    uint32_t backoff_ms;
};
void sim_call_free(struct sim_call *call);

/* Appends the next request, for NET_CALL. */
void sim_call_encode(struct sim_call *call, struct buf *body);

/* `rc`: the code of the response's status; ERR_UNDETERMINED also if there is no response. */
enum net_once_next sim_call_take(struct sim_call *call, err_t rc, struct bytes response);
