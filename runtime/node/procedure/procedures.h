/* Calls of procedures. docs/internals/procedures.md explains the design.
 *
 *   request.c, a timer --> batch.c: the calls of one region, which has no other writes meanwhile --> one log entry
 *                            |  '--> waiters.c: until a key changes
 *                            '--> alone.c: a call that is large, or has keys elsewhere, commits by an attempt
 *
 * Both run the Lua code by run.c, on the threads of workers.c. */
#pragma once

#include "base/buf.h"

struct node;
struct node_apps;
struct node_txn;
struct node_procedures;
struct procedure_stats;

struct node_procedures *node_procedures_new(struct node *n, struct node_txn *txn,
                                            struct node_apps *apps, struct procedure_stats *stats);
/* Call it before node_txn_stop() and region_store_stop(), which end the last calls. NULL is allowed, here and below. */
void node_procedures_stop(struct node_procedures *p);
void node_procedures_free(struct node_procedures *p);

/* Sets who gets the keyspace notifications of each call that has committed. They are for script_app_take_event(). */
typedef void procedure_events_fn(void *user, uint32_t ns, struct bytes events);
void node_procedures_on_events(struct node_procedures *p, procedure_events_fn *take, void *user);

/* Returns false if the `result` of a CallResponse is an empty list, or has just nil, false or true. */
bool procedure_result_has_data(struct bytes result);

struct node_call;
struct procedure_call;
/* Handles a CallRequest from inside the node. Sets `handle` first; that is valid until the call is answered. */
void node_procedures_call(struct node_procedures *p, const struct node_call *call,
                          struct procedure_call **handle);
/* Ends the call with ERR_CANCELLED if it waits, or has not run yet. Never answers it at once. */
void node_procedures_cancel(struct procedure_call *c);
