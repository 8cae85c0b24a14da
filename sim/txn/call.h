/* A client's side of one call of a procedure, as proto/txnpb.proto describes it. Its owner carries the requests.
 *
 *   sim_call_encode() --> any node --> sim_call_take() --ENDS
 *      ^--------------------------------'--REPEATS, WAITS: after `backoff_ms` */
#pragma once

#include "base/buf.h"

/* An exactly-once client with one call at a time. */
struct sim_session {
    uint64_t id, seq;
    uint64_t
        stamp; /* the newest one that it knows: regions that forget clients refuse older numbers */
};

/* The owner sets the first fields, zeroes the others, and calls sim_call_free() at the end. */
struct sim_call {
    struct sim_session *session; /* NULL: the call has no number, so it is not repeated in doubt */
    uint32_t ns;
    struct bytes procedure, arguments;
    uint32_t wait_ms;
    struct buf home; /* a guess; empty: none */

    uint64_t seq; /* 0: the next request takes a new number */
    bool home_is_final;
    bool is_doubtful; /* a request with this number may have taken effect */
    /* Of the last response. `result` is a MessagePack array after ERR_OK and ERR_CALL_REFUSED, else a message. */
    err_t rc;
    struct buf result;
    uint64_t hlc;
    uint64_t place;
    uint32_t backoff_ms;
};
void sim_call_free(struct sim_call *call);

/* Appends the next request, for NET_CALL. */
void sim_call_encode(struct sim_call *call, struct buf *body);

enum sim_call_next {
    SIM_CALL_ENDS, /* with `rc`, which may be ERR_UNDETERMINED */
    /* Send the next request. An owner that gives up instead knows from `is_doubtful` whether nothing was done. */
    SIM_CALL_REPEATS,
    SIM_CALL_WAITS, /* nothing was done; the next request goes on waiting */
};
/* `rc`: the code of the response's status; ERR_UNDETERMINED also if there is no response. */
enum sim_call_next sim_call_take(struct sim_call *call, err_t rc, struct bytes response);
