/* The part of the log that consensus needs: terms and positions, no payloads.
 *
 *        snapshot        runs: {last index, term, kind}, each for entries of equal term and kind
 *           |      +---------------+----------+------------------+
 *   ...   base     | first ...     |          |             last |
 *           +------+---------------+----------+------------------+
 *                      ^      ^        ^          ^       ^
 *                   applied applying commit     stable  staged
 *
 *   commit    may be above `stable`: a majority may have entries that are not durable here yet
 *   stable    the last entry known to be durable on this node
 *   staged    the last entry that the driver (raft.h) was told to write; stable <= staged <= last
 *   applying  the last entry that the driver was told to apply; applied <= applying <= commit
 *
 * Until a received snapshot is durable, the driver gets no entries to apply. */
#pragma once

#include "raft/raft.h"

struct raft_log {
    struct raft_run *runs; /* ascending; `nruns` of `cap` are used */
    uint32_t nruns, cap;
    raft_index base; /* index of the entry before the first one that the log has */
    raft_term base_term;
    raft_index commit, applying, applied, stable, staged;
    /* payload of the entries after `applied` up to `applying`, in bytes, and its limit */
    uint64_t apply_bytes, apply_bytes_max;
    /* If a snapshot arrives while the driver is applying older entries: the index of the last of these entries, until
     * it is applied. Else 0. */
    raft_index overtaken;
    struct raft_snap *snap; /* received, not yet durable; NULL: none */
    bool snap_staged;       /* the driver was told to install `snap` */
    /* the driver gets no more entries to apply until it has applied some */
    bool apply_paused;
    void *(*mem)(void *ctx, void *old, size_t size);
    void *mem_ctx;
};

static inline raft_index raft_log_last(const struct raft_log *l)
{
    return l->nruns > 0 ? l->runs[l->nruns - 1].last : l->base;
}
raft_term raft_log_last_term(const struct raft_log *l);
/* Gets the term of an entry, also of the one at `base`. False: the log does not have the entry. */
bool raft_log_term(const struct raft_log *l, raft_index index, raft_term *ret);
/* True if the term of the entry at `index` is known, and is `term`. */
bool raft_log_match(const struct raft_log *l, raft_index index, raft_term term);
/* Returns true if a log that ends at (index, term) is at least as up-to-date as `l` (thesis 3.6.1). */
bool raft_log_up_to_date(const struct raft_log *l, raft_index index, raft_term term);
/* Finds where this log may agree with another one, whose term at `index` is at most `term`. Returns the largest index
 * <= `index` at which this log's term is <= `term`, and sets `ret_term` to the term there. `ret_term` 0: `index` is
 * outside of this log, or no known entry qualifies; the result is then a guess. */
raft_index raft_log_conflict(const struct raft_log *l, raft_index index, raft_term term,
                             raft_term *ret_term);
/* True if there is a configuration change in (lo, hi]. */
bool raft_log_has_conf(const struct raft_log *l, raft_index lo, raft_index hi);
/* Makes room for `n` more elements of `runs`. On ERR_NOMEM nothing has changed. */
MUST_USE err_t raft_log_reserve(struct raft_log *l, uint32_t n);
/* Frees unused memory. */
void raft_log_trim(struct raft_log *l);
/* Appends one entry; `conf`: it is a configuration change. Call raft_log_reserve() before. */
void raft_log_push(struct raft_log *l, raft_term term, bool conf);
/* Removes the entry at `index` and all later ones. `index` must be above the commit index. */
void raft_log_truncate(struct raft_log *l, raft_index index);
/* Records that a write has ended, so the entries up to (index, term) are durable. No effect if another entry has
 * replaced the one at `index` in the meantime. */
void raft_log_stable_to(struct raft_log *l, raft_index index, raft_term term);
/* Replaces the whole log by this snapshot, and takes ownership of `snap`. */
void raft_log_restore(struct raft_log *l, struct raft_snap *snap);
/* Drops the entries up to `index`, which must be applied. */
void raft_log_compact(struct raft_log *l, raft_index index);
/* Returns the last index that may be applied now. Entries that are not durable on this node are
 * included only with `unstable_too`. */
raft_index raft_log_appliable(const struct raft_log *l, bool unstable_too);
void raft_log_free(struct raft_log *l);
