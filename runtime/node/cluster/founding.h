/* The first moments of a cluster.
 *
 *   cluster.stores   An empty store looks the same at its first start and after the loss of its disk. So it asks for
 *                    votes only when all other first stores have said that they are empty too (store_check.h). If one
 *                    has log entries, that one campaigns.
 *   init.if_safe     The founder begins with the only replica of each region. If cluster.join lists three stores, it
 *                    takes no writes until the others have their replicas. Until then its data directory has the file
 *                    UNREPLICATED.
 *   policy.lua_dir   A store with rules takes no writes until a PD leader has told it, once, which namespaces wait
 *                    (pd/admissions.h). */
#pragma once

#include "base/err.h"
#include "config/config.h"
#include "env/env.h"

struct node;

/* Call it before a node with init.if_safe creates the first store of a cluster. The data directory must exist. */
MUST_USE err_t node_founding_prepare(struct env *env, const struct config *config, struct err *e);
void node_founding_open(struct node *n);
/* Call it once a second. */
void node_founding_tick(struct node *n);

/* Returns a store that this empty one waits for; 0: none, or this store is not empty. */
uint64_t node_founding_awaited_store(const struct node *n);
/* Implements pd_config.own_rules. */
uint64_t node_founding_own_rules(const struct node *n);
/* ERR_SERVER_IS_BUSY: the new cluster waits for its first replicas, or the store for its first response. */
MUST_USE err_t node_founding_check_writes(const struct node *n, struct err *e);
/* Writes what the new cluster waits for; "": nothing. */
void node_founding_describe(const struct node *n, char *out, size_t len);
