/* What every request handler needs: encoding a Status, and counting requests by method and result.
 *
 * A handler keeps a node_call until it answers. The response is counted, and its latency measured. */
#pragma once

#include "base/buf.h"
#include "base/histogram.h"
#include "env/env.h"
#include "net/rpc.h"
#include "region/region.h"
#include "monitoring/slow.h"

enum { NODE_METHODS_MAX = 64, NODE_CODES = 64 };
/* Suggested pause before a retry while the leader is not known. */
enum { NODE_NO_LEADER_BACKOFF_MS = 50 };

struct node_call;
struct node_method {
    const char *name;              /* "RawPut" */
    bool is_recorded;              /* its requests are in the audit log */
    uint64_t outcomes[NODE_CODES]; /* responses by Status code */
    struct histogram latency_us;   /* from the start of the handler to its response */
};
/* What all handlers of a node share. */
struct node_calls {
    struct env *env;
    struct node_method methods[NODE_METHODS_MAX];
    unsigned count;
    struct slow_list slow;
    struct logger *log; /* NULL: nothing is logged */
    /* Returns the address of a store; NULL: not known. The function pointer may be NULL. */
    const char *(*address_of)(void *self, uint64_t store);
    /* Forwards a request that this node cannot answer: node_forward() (forward.h). Returns false if the request is not
     * forwarded. NULL: nothing is forwarded. */
    bool (*forward)(const struct node_call *call, const struct region_hint *to,
                    bool client_follows);
    struct node_forwards *forwards;
    /* Returns the store id of the PD leader; 0: not known. The function pointer may be NULL. */
    uint64_t (*pd_leader)(void *self);
    /* On a gateway that has no connection to any store, returns the reason; otherwise NULL. The function pointer may be
     * NULL. */
    const char *(*cut_off)(void *self);
    /* Adds a request and its result to the audit log. Called for methods with `is_recorded`. NULL: nothing is
     * recorded. */
    void (*record)(void *self, const struct node_call *call, err_t rc);
    void *self; /* passed to the functions above as `self` */
};

struct node_call {
    struct node_calls *calls;
    struct node_method *method;
    struct net_call *net;
    uint64_t began; /* env_now() when the handler was called */
};

/* Registers a method, so that its requests are counted. The result is valid as long as `calls`. */
struct node_method *node_calls_add(struct node_calls *calls, const char *name);
void node_call_begin(struct node_call *c, struct node_calls *calls, struct node_method *method,
                     struct net_call *net);
/* Reports a request that was slow or has failed. If it has a trace id, it is logged. If it was slow and `is_listed` is
 * set, it is added to calls->slow. node_call_reply() does this itself, so call this function only for requests that are
 * answered in another way. */
void node_calls_list_or_log(struct node_calls *calls, const struct slow_request *r,
                            struct bytes body, bool is_listed);
/* Sends the response `body`, whose status is `rc`. Afterwards `body` is empty, but may still have memory: use it again,
 * or free it. */
void node_call_reply(struct node_call *c, err_t rc, struct buf *body);
/* Sends a response that has only a Status. backoff_ms 0: no pause is suggested. */
void node_call_fail(struct node_call *c, err_t rc, const char *message, uint32_t backoff_ms);
/* Sends TOO_LARGE with the name of the limit, its value `max`, and the size `have` that exceeds it. */
void node_call_too_large(struct node_call *c, const char *message, const char *limit, uint64_t max,
                         uint64_t have);

/* Sends NOT_LEADER with the leader's store id and address ("127.0.0.1:7701"). The client sends its request again, to
 * that address. 0 and "": the leader is not known. */
void node_call_not_leader(struct node_call *c, uint64_t region_id, uint64_t store,
                          struct bytes address);
/* Sends EPOCH_NOT_MATCH. `current`: the regions that cover the keys now, encoded as the fields of EpochNotMatch. */
void node_call_epoch_not_match(struct node_call *c, const char *message, struct bytes current);
/* Sends the error with which a region has refused the request. NOT_LEADER names the leader, if it is known. A gateway
 * that is connected to no store sends the reason for that instead of the leader. */
void node_call_refuse(struct node_call *c, err_t rc, const char *message, uint32_t backoff_ms,
                      const struct region_hint *hint);

/* Like node_call_refuse(), for requests to the system region. If this node has no replica of that region, the error
 * names the PD leader. If the client cannot connect to the PD leader, this node forwards the request instead of
 * refusing it (forward.h). */
void node_call_refuse_system(struct node_call *c, err_t rc, const char *message,
                             uint32_t backoff_ms, const struct region_hint *hint);

/* Appends a Status as field `number`. The field is empty for OK without a message. */
void node_put_status(struct buf *b, uint32_t number, err_t rc, struct bytes message,
                     uint32_t backoff_ms);
