/* The steps of `flotilla recover`, which brings back regions whose majority is lost for good.
 *
 *                                                             commands to the nodes (node/commands/recover_commands.h)
 *   1. ask each store that is left for its replicas           recover.inspect
 *   2. make a plan (plan.h), and ask the user to confirm it
 *   3. have the chosen replicas apply their logs              recover.commit
 *      That may split or merge regions: make the plan again
 *   4. send each node its part of the plan, and restart it    recover.plan, recover.restart
 *   5. repeat this from 1 until nothing is left to recover; then remove the lost stores from the cluster
 *
 * Every step can be repeated: after an interruption the next run plans what is left. */
#pragma once

#include "recover/plan.h"
#include "recover/stores.h"

/* How a recovery reaches the nodes, the clock and the user. The command line and the simulator fill it. All functions
 * block. */
struct recover_host {
    /* Runs an admin verb on the node of a store; `store` NULL: on the node that the user has named. The caller frees
     * the result. NULL: the verb has failed, and `e` has ERR_UNAVAILABLE (no connection), ERR_IO or ERR_CORRUPTION. */
    struct value *(*call)(void *user, const struct recover_store *store, const char *verb,
                          const struct value *arguments, struct err *e);
    void (*pause)(void *user, unsigned ms);
    /* Shows the plan, and returns true if the user confirms it. `interrupted`: an earlier recovery has not ended. */
    bool (*confirm)(void *user, const struct recover_plan *plan, bool interrupted);
    void (*restarts)(void *user, uint64_t store); /* called before a store starts again */
    void *user;
};

/* Recovers the regions that have lost their majority with `stores->lost`, and adds the other stores to `stores`.
 * `create_empty`: keys without a replica get new, empty regions; otherwise `*keys_are_missing` says whether there are
 * such keys. `e` must not be NULL. Errors: those of host->call, and
 *
 *   ERR_NOT_FOUND             no node knows one of the lost stores
 *   ERR_FAILED_PRECONDITION   a lost store answers
 *   ERR_ALREADY_EXISTS        every region has a majority
 *   ERR_CANCELLED             the plan was not confirmed
 *   ERR_ABORTED               a step has failed */
MUST_USE err_t recover_run(const struct recover_host *host, struct recover_stores *stores,
                           bool create_empty, bool *keys_are_missing, struct err *e);
