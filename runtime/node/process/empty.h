/* A node with an empty data directory and init.if_safe. Such a directory looks the same at the first start of a cluster
 * and after the loss of a disk, and silence of the other nodes proves nothing. So the node asks those in cluster.join,
 * round after round, and meanwhile tells whoever connects that it is empty:
 *
 *   one of them runs                                   --> join its cluster, under a new store id
 *   this node is the first of the list, and in one
 *   round all the others say that they wait for it     --> found a cluster, with a random id
 *   else                                               --> ask again
 *
 * The answer is the field HelloResponse.empty_as. It names the node that gives it, because an outdated address may lead
 * to another empty node. It also names the whole list: a node with a longer one may be waiting for a store that has the
 * data. A node of release 0.7 sends no such field, so it never counts as empty.
 *
 * The cluster may have grown beyond the list. Its other stores then call their old members, so the founder listens for
 * a while first. A node that a store has called founds nothing, and no longer says that it is empty. */
#pragma once

#include "base/logger.h"
#include "config/config.h"
#include "env/env.h"

struct node_empty;

/* Listens and begins to ask. `decided` is called once, after this function has returned. */
MUST_USE err_t node_empty_open(struct env *env, struct logger *log, const struct config *config,
                               void (*decided)(void *user, bool founds), void *user,
                               struct node_empty **ret, struct err *e);
/* Call it after `decided`. */
void node_empty_close(struct node_empty *n);

/* Refuses a directory without IDENT that has the rest of a store: it is damaged, not empty. */
MUST_USE err_t node_empty_check_directory(struct env *env, const char *data_dir, struct err *e);
/* Refuses a store that has others in its cluster, if its config would make it found a new one without asking them. */
MUST_USE err_t node_empty_check_store(struct env *env, const struct config *config, struct err *e);
/* Copies the CA from init.ca_dir to the data directory, unless there is a store or the option is not set. */
MUST_USE err_t node_empty_copy_authority(struct env *env, const struct config *config,
                                         struct err *e);
