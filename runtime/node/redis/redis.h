/* Serves the Redis protocol. The commands on keys are in lua/redis; this part knows only their names and arities.
 *
 *   conn.c: bytes --resp.c--> the connection's queue --run.c--+--> consecutive commands: one call (caller.c) --> Lua
 *                                                             '--> commands.c, pubsub.c: those about connections
 *
 * A connection has at most one call at a time, so its commands take effect in their order. */
#pragma once

#include <stdint.h>

#include "base/err.h"
#include "base/histogram.h"

struct node;
struct node_logins;
struct node_procedures;
struct node_txn;
struct node_redis;

struct node_redis *node_redis_new(struct node *n, struct node_txn *txn,
                                  struct node_procedures *procedures, struct node_logins *logins);
/* Accepts clients at the option redis.address. Errors as for env_listen(). */
MUST_USE err_t node_redis_listen(struct node_redis *r, struct err *e);
const char *node_redis_address(const struct node_redis *r); /* "": it does not listen */
/* Says which node has another namespace for one of this node's databases; empty: none. Valid until the next turn. */
struct bytes node_redis_conflict(const struct node_redis *r);
/* Begins a round of lua/lib/sentinel.lua, which describes the two facts. Call it each second, and when the node
 * begins to stop. */
void node_redis_run_sentinel(struct node_redis *r, bool has_quorum, bool has_local_keys);
/* Call it when the users may have changed. Commands that block are then checked again, before they take anything. */
void node_redis_check_rights(struct node_redis *r);
/* Ends each connection after its running commands. Returns true if some are still running; then it calls `again` when
 * they have ended, unless that is NULL. */
bool node_redis_drain(struct node_redis *r, void (*again)(struct node *n));
/* Closes all connections. Call it before the parts that it uses are stopped. NULL is allowed, here and below. */
void node_redis_stop(struct node_redis *r);
/* Call it after net_peers_close(). The memory is freed when the streams are closed. */
void node_redis_free(struct node_redis *r);

/* The codes under which error replies count. The list is fixed, so no script can crowd one out. */
enum { NODE_REDIS_CODES = 19 };
extern const char *const node_redis_codes[NODE_REDIS_CODES];

/* As in INFO commandstats, but with the rejected commands, and never reset. */
struct node_redis_usage {
    const char *name;
    uint64_t calls, errors;
};

struct node_redis_stats {
    uint64_t connections, blocked; /* now; the others since the start */
    uint64_t accepted, commands, calls, messages;
    uint64_t bytes_in, bytes_out;
    uint64_t expired;     /* keys of the regions that this store has led */
    uint64_t events_lost; /* how often keyspace notifications were dropped */
    uint64_t refused, evicted, undetermined, sent_away,
        malformed; /* connections that were closed for this reason */

    struct histogram latency_us; /* of the commands that have neither blocked nor been queued */
    uint64_t errors[NODE_REDIS_CODES];
    struct node_redis_usage *by_command; /* ends with a NULL name; NULL: the node does not listen */
};
const struct node_redis_stats *node_redis_stats(const struct node_redis *r);
uint64_t node_redis_connections_of(const struct node_redis *r, struct bytes user);
