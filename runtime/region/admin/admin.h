/* Administrative entries: log entries that change regions themselves, not their rows. These are
 * changes of peers, splits, fences and merges.
 *
 *   committed --> its commit index is durable --> applied alone, in one engine batch --> in force for the whole store
 *
 * 1. At startup, before any region serves, a store applies all administrative entries that it knows to be committed
 *    (startup.c). So the commit index of such an entry must be durable before other stores or other regions see its
 *    effect.
 * 2. The engine batch of an administrative entry has no other entry. Until the batch is applied, all regions of the
 *    store are as before. Then the whole change takes effect at once, on the loop thread. */
#pragma once

#include "base/map.h"
#include "region/meta.h"

struct region;
struct region_store;

enum region_admin_kind {
    REGION_ADMIN_NONE,
    REGION_ADMIN_PEERS,
    REGION_ADMIN_SPLIT,
    REGION_ADMIN_FENCE,
    REGION_ADMIN_MERGE
};

/* The administrative entry of the current engine batch. */
struct region_admin {
    /* REGION_ADMIN_NONE: the batch has no administrative entry, or a refused one */
    enum region_admin_kind kind;
    struct region *region;
    struct region_meta meta;  /* of `region`, after the change */
    struct region_meta right; /* REGION_ADMIN_SPLIT: the new region */
    struct region *merged;    /* REGION_ADMIN_MERGE: the right region, which ends */
    struct raft_cc peers;     /* REGION_ADMIN_PEERS: the change */
    uint64_t hlc;             /* stamp of the entry; 0 for REGION_ADMIN_PEERS */
};

/* Returns true if the entry is an administrative one. */
bool region_admin_is_entry(const struct raft_ent *ent);
/* Returns true if the entry is a split, a fence or a merge that a region with this meta would not refuse. */
bool region_admin_changes_version(const struct region_meta *meta, const struct raft_ent *ent);
/* Returns true while an administrative entry that changes or ends this region is being applied. Also returns true while
 * a merge of this region into its left neighbour is queued for an engine batch. Meanwhile the region can neither be
 * removed nor replaced. */
bool region_admin_is_running(const struct region *r);
/* Returns true if the administrative entry may be applied now. Call this when all entries before it are applied. The
 * entry must wait until its commit index is durable; this function requests that write. A merge must also wait until
 * the right region has applied its fence; this function marks the fence as committed there. After a result of false,
 * region_apply_continue() tries again later. */
bool region_admin_may_apply(struct region *r, const struct raft_ent *ent);
/* Adds the entry to the current engine batch. `slot` receives the entry's position in the batch. If the entry is no
 * longer valid, for example because the region's epoch has changed, every replica skips it. */
MUST_USE err_t region_admin_prepare(struct region *r, const struct raft_ent *ent, uint32_t *slot);
/* Ends the administrative entry of the current engine batch, if there is one. `done`: the engine has applied the batch,
 * so the change takes effect now. Otherwise the change is dropped. */
void region_admin_applied(struct region_store *rs, bool done);
