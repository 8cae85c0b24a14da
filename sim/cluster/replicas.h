/* Checks and changes the regions of a simulated cluster, with direct calls to the nodes instead of requests.
 *
 *   check     do all replicas of each region hold the same rows?
 *   change    random splits, merges, peer changes and leader transfers at any moment */
#pragma once

#include "base/prng.h"
#include "sim_cluster/cluster.h"

/* Returns true if all nodes are up, the regions cover all keys, and each region has enough replicas, all of them voters
 * with the same rows. Otherwise `why` gets the reason. The reason may be temporary: for example, a replica is catching
 * up. Call this function only while no client writes. */
bool replicas_agree(struct sim_cluster *c, char *why, size_t len);
/* Returns true if a node that is up has a hibernating learner. */
bool replicas_have_sleeping_learner(struct sim_cluster *c);

/* Gives the engine of a node that is up a random bad block. */
void replicas_damage(struct sim_cluster *c, unsigned node, struct prng *prng);
/* Makes the file of a node's engine fail to open with `rc`, and a running engine fail to read these families (bit i
 * stands for family i). No byte changes. ERR_OK and 0 end that. */
void replicas_withhold(struct sim_cluster *c, unsigned node, err_t rc, unsigned families);
/* Returns true if the node is up, and has no bad block and no hole. Otherwise a compaction meets its bad block. */
bool replicas_are_whole(struct sim_cluster *c, unsigned node);

/* Sets `ret` to the node that leads region 1 in the newest term. Returns false if no node that is up leads it. */
bool replicas_find_system_leader(struct sim_cluster *c, unsigned *ret);

/* Each function proposes a random change of a region that `node` leads, and returns true if the node accepted the
 * change. replicas_split() and replicas_step_move() need new ids, so they return false if there is no PD leader. */
bool replicas_split(struct sim_cluster *c, unsigned node, struct prng *prng);
bool replicas_step_move(struct sim_cluster *c, unsigned node, struct prng *prng);
bool replicas_merge(struct sim_cluster *c, unsigned node, struct prng *prng);
bool replicas_transfer_leader(struct sim_cluster *c, unsigned node, struct prng *prng);
/* Transfers the leadership of region 1 from `node` to another, random replica. Returns true if the transfer began. */
bool replicas_transfer_system_leader(struct sim_cluster *c, unsigned node, struct prng *prng);

/* Sets `ret` to the node that leads the region of this encoded key in the newest term. Returns false if none does. */
bool replicas_find_leader(struct sim_cluster *c, struct bytes key, unsigned *ret);
/* Adds a learner to the region of this key, which `leader` leads, and sets `ret` to its node. Returns false if that is
 * not possible, for example because all nodes have a replica. */
bool replicas_add_learner(struct sim_cluster *c, struct bytes key, unsigned leader, unsigned *ret);

/* Splits the region that has this encoded key, so that the new region begins at the key. Returns false if that is not
 * possible now. */
bool replicas_split_at(struct sim_cluster *c, struct bytes key);
/* Like replicas_merge() and replicas_transfer_leader(), for the region that has this encoded key. */
bool replicas_merge_at(struct sim_cluster *c, struct bytes key);
bool replicas_transfer_leader_at(struct sim_cluster *c, struct bytes key, struct prng *prng);
