/* The steps that scenes are made of (scene.c). All that wait let clients send requests, and start machines that are
 * due. So each of them may find a machine down that was up before. */
#pragma once

#include "storm_int.h"

#define CUT_NS (60 * SECOND) /* longer than a scene */

/* Returns false if the machine is not up, or has no replica of the region. */
bool scene_find_replica(struct storm_machine *m, uint64_t region, struct region_info *ret);
/* Runs the simulation for `ns`. Then starts machines that are due, and lets idle clients send requests. */
void scene_run_with_clients(struct storm *s, uint64_t ns);
/* Runs the simulation for about `ns`, while clients send requests. */
void scene_play_for(struct storm *s, uint64_t ns);
/* Drops all messages to the store; with `from_it_too`, also those that it sends. */
void scene_cut_off(struct storm *s, const struct storm_machine *m, bool from_it_too);
/* Restores the links between the store and all others. */
void scene_connect(struct storm *s, const struct storm_machine *m);
/* Returns true if the store leads the region, and the region hibernates. */
bool scene_hibernates(struct storm_machine *m, uint64_t region);
/* Returns a store that leads the region and is not `other`; NULL: there is none. */
struct storm_machine *scene_leader_except(struct storm *s, uint64_t region,
                                          const struct storm_machine *other);
/* Returns a member of the region that is up, and is neither `a` nor `b`; NULL: there is none. */
struct storm_machine *scene_member_except(struct storm *s, const struct region_info *info,
                                          const struct storm_machine *a,
                                          const struct storm_machine *b);
/* Counts the voters of the newest configuration. */
unsigned scene_count_voters(const struct region_info *info);
/* Returns the election timeout. */
uint64_t scene_election_ns(const struct storm *s);
/* Makes each job of a lane take at least `ns` and at most twice that, until storm_lanes_set() is called. */
void scene_slow_lane(struct storm_machine *m, enum env_lane_kind kind, uint64_t ns);
/* Sets how many log entries of a region all stores keep for members that are behind. Also makes them apply all entries
 * in the APPLY lane, which a scene can make slow. */
void scene_keep_entries(struct storm *s, uint64_t behind_max);
/* Crashes the machine, unless it is down, and waits until it is up again. Gives up after 2 s. */
void scene_restart(struct storm *s, struct storm_machine *m);
/* Waits until a member whose log ends at `last` needs a snapshot, because the leader has deleted the next entry.
 * Flushes the leader's engine now and then, so that the leader can shorten its log. Returns false if the entry is still
 * there after `max_ns`. `leader` NULL: the function looks for the leader. */
bool scene_wait_until_behind(struct storm *s, struct storm_machine *leader, uint64_t region,
                             raft_index last, uint64_t max_ns);
/* Transfers the leadership of the region to the store. Gives up after 5 s. */
void scene_transfer_to(struct storm *s, struct storm_machine *m, uint64_t region);
/* Returns the id of the region with the most keys, of those with a replica on the store; 0: none has two keys. Changes
 * which keys clients use. */
uint64_t scene_widest_region_on(struct storm *s, const struct storm_machine *m);
/* Splits the region, and waits until the right half has a leader. Returns the id of that half; 0: the split was not
 * done in 2 s. */
uint64_t scene_split_off(struct storm *s, uint64_t region);
/* The same, but the right half gets only one key. So the left half mostly has enough keys for another split. */
uint64_t scene_split_off_last_key(struct storm *s, uint64_t region);
/* Returns the left neighbour of a region; NULL: there is none, or one of the two has no leader. */
const struct storm_leader *scene_left_neighbour_of(struct storm *s, uint64_t region);
/* Takes steps until a merge of the region into its left neighbour has begun. Returns false if it has not after 3 s. */
bool scene_begin_merge(struct storm *s, uint64_t region);
/* Fails the run if the store refuses changes of the region for 4 s, although it leads the region and has applied its
 * whole log. A fenced region may refuse them. */
void scene_check_accepts_changes(struct storm *s, struct storm_machine *m, uint64_t region);
/* Returns the store of a learner of the region; NULL: it has none. */
struct storm_machine *scene_learner_of(struct storm *s, const struct region_info *info);
