/* A placement driver that continues from a capture (capture.h), over ideal stores.
 *
 *   capture --> tables of stores and regions --view--> policy --proposals--> checks --> operators
 *                        ^                                                                 |
 *                        +------- reports ------- ideal stores: carry them out at once <---+
 *
 * Only the stores are a model. They have no rows: sizes and load stay until they are set, and follow their regions.
 * The tables of the placement driver are the only copy of the cluster. */
#pragma once

#include "base/value.h"
#include "pd/pd.h"

struct pd_replay;

/* Reads the first line of a capture. The caller frees `ret`. ERR_INVALID_ARGUMENT: it is no capture, or one of a later
 * version. */
MUST_USE err_t pd_replay_read_head(struct bytes capture, struct value **ret, struct err *e);

/* Returns a PD leader without stores, regions and policy. Of `config`, only `interval_ms` and `repair` count. */
struct pd_replay *pd_replay_new(struct env *env, const struct pd_config *config);
void pd_replay_free(struct pd_replay *r); /* NULL is allowed */
struct pd *pd_replay_pd(struct pd_replay *r);

/* Reads the other lines except the recorded hours, and adds the scripts to the list `files`, as { name, text }.
 * ERR_INVALID_ARGUMENT: the text names the line; `r` can then only be freed. */
MUST_USE err_t pd_replay_load(struct pd_replay *r, struct bytes capture, struct value *files,
                              struct err *e);
/* Adds a store, given as its line in a capture. Without `id` it gets a new one. ERR_INVALID_ARGUMENT. */
MUST_USE err_t pd_replay_add_store(struct pd_replay *r, const struct value *line, uint64_t *id,
                                   struct err *e);
/* Changes what the map `changes` has of: `up`; `silent_ms`, for how long it has been down; `drains`; `sync_ms`; `cpu`.
 * ERR_NOT_FOUND. */
MUST_USE err_t pd_replay_change_store(struct pd_replay *r, uint64_t id, const struct value *changes,
                                      struct err *e);
/* Replaces the size and the load of a region by those in its line, and adds `reads` and `writes` to its counts.
 * ERR_INVALID_ARGUMENT. */
MUST_USE err_t pd_replay_set_load(struct pd_replay *r, const struct value *line, struct err *e);
/* From now on, a store takes time to receive a replica. */
void pd_replay_limit_copies(struct pd_replay *r, double bytes_per_s);
/* Sets the time between two plans while nothing is under way. */
void pd_replay_set_interval(struct pd_replay *r, uint32_t ms);
/* Returns true while a plan is under way: its policy must not be closed. */
bool pd_replay_is_planning(const struct pd_replay *r);
/* Returns pd_stats.plans, at less cost. */
uint64_t pd_replay_plans(const struct pd_replay *r);
/* Sets the digest of the rules that all stores report. */
void pd_replay_set_rules(struct pd_replay *r, uint64_t digest);
/* From now on, any number of replicas may move at a time. The steps of a move that need no choice, and the splits at
 * the boundaries of scopes, are checked and taken without a plan for each. Plans come only at their interval, so that
 * each has much to do. */
void pd_replay_hurry(struct pd_replay *r);

/* Sets `ret` to a map: `stores`, a list of { id, up, bytes, ops_per_s }; `leaderless`, the number of regions without a
 * majority; `has_pd_leader`, false if region 1 is one of them; `cooldown_ms`, the longest left of an administrator's
 * move. */
void pd_replay_describe(struct pd_replay *r, struct value *ret);
/* Sets `ret` to the list of the changes that were completed since the last call: { kind, region, from, to, bytes,
 * start_key, end_key, reason }. A move is one change. */
void pd_replay_take_changes(struct pd_replay *r, struct value *ret);
