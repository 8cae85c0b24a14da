/* Applies administrative entries to the regions of this store (admin.h).
 *
 *   split   7 [a ............ z) v3        -->   7 [a .. m) v4   12 [m .. z) v4      the log of 12 begins with entry 2
 *   merge   7 [a .. m) v4   12 [m .. z) v6 -->   7 [a ............ z) v7             12 ends, and is removed
 *
 * v3: version 3 in the region's epoch. */
#include "region_int.h"

#include <assert.h>

#include "base/container.h"
#include "merge.h"
#include "region/lost_majority.h"
#include "split_entry.h"

static bool decode_admin_command(const struct raft_ent *ent, enum command_kind *kind,
                                 struct bytes *body)
{
    return ent->type == RAFT_ENT_NORMAL &&
           storage_entry_admin(bytes_from(ent->data, ent->len), kind, body);
}

bool region_admin_is_entry(const struct raft_ent *ent)
{
    enum command_kind kind;
    struct bytes body;
    return ent->type == RAFT_ENT_CONF || decode_admin_command(ent, &kind, &body);
}

/* ---- Whether an entry may be applied ------------------------------------------------------ */

/* Returns true if there is a known reason why the merge's right region is missing on this store:
 * - the store has lost the region's rows, and has only its log;
 * - a snapshot from after the merge has removed the region. Only in that case does the region's tombstone have a
 *   greater version than the merge expects. */
static bool right_is_known_lost(const struct region_store *rs, const struct region_merge *m)
{
    const struct region_tombstone *t = map_get_u64(&rs->tombstones, m->right);
    return region_uninit_has_lost_rows(rs, m->right) ||
           (t != NULL && t->version > m->right_version);
}

/* Called when a merge cannot be applied because its right region is not on this store. During startup, or while a
 * snapshot of the right region is being installed, that region may still appear. Otherwise its rows are lost here. The
 * left region then waits for a snapshot from after the merge, which has the rows of both regions (merge.lost_right). */
static void note_missing_right(struct region *left, const struct region_merge *m)
{
    struct region_store *rs = left->rs;
    uint64_t right = m->right;
    left->merge.waits_for_right = true;
    if (rs->recovery.running || region_install_is_busy(rs, right) ||
        left->merge.lost_right == right)
        return;
    left->merge.lost_right = right;
    /* counts only regions that are missing for an unknown reason */
    rs->stats.missing_regions += !right_is_known_lost(rs, m);
    logger_error(
        rs->log,
        "the right half of a merge is missing on this store: waiting for a snapshot of both",
        logger_u64("region", left->meta.id), logger_u64("right", right));
}

static bool has_merged_keys(const struct region_meta *right, const struct region_merge *m)
{
    return bytes_equal(buf_bytes(&right->start), m->start) &&
           bytes_equal(buf_bytes(&right->end), m->end);
}

/* Returns true if a merge need not wait for its right region any more. The merge waits until this store has applied the
 * right region's fence. The fence is the log entry that stops all writes to that region, so its rows are final then.
 *
 * If the fence is not applied yet, this function advances the right region's commit index to it. That is safe: the
 * merge entry proves that the fence is committed. And it is needed: the right region may no longer have a leader that
 * sends the commit index. */
static bool right_region_is_ready(struct region *left, struct bytes body)
{
    struct region_store *rs = left->rs;
    struct region_merge m;
    if (region_merge_decode(body, &m) != ERR_OK || region_merge_refused(&left->meta, &m) != NULL)
        return true; /* the merge will be refused, so it needs no right region */
    struct region *right = region_find(rs, m.right);
    /* A right region that `flotilla recover` has brought back since the merge has newer rows, and must stay. So must
     * one whose keys after its fence differ from those in the entry. */
    if (right == NULL ||
        region_recoveries(right->meta.version) > region_recoveries(m.right_version) ||
        (right->applied >= m.index && !has_merged_keys(&right->meta, &m))) {
        note_missing_right(left, &m);
        return false;
    }
    /* The right region may itself be stuck at an earlier merge, waiting for the rows of its own right neighbour. The
     * left region inherits this state. If those rows are lost, the left region must get the snapshot: the right region
     * may no longer exist on any other store, so nobody could send a snapshot of it. */
    left->merge.lost_right = right->merge.lost_right;
    left->merge.waits_for_right = right->merge.waits_for_right;
    raft_index last = region_last_write_before_merge(right, &m);
    if (right->applied >= last)
        return true;
    if (right->has_stopped) /* it applies nothing more */
        left->merge.waits_for_right = true;
    if (raft_commit_known(right->raft, last, m.term) == ERR_OK) { /* m.term: that of the fence */
        region_recover_to(right, last);
        region_schedule(right);
    }
    return false;
}

/* Returns true if the applier's queue has a merge of `right` into its left neighbour. Such a merge has passed
 * region_admin_may_apply(), and waits only for its engine batch. */
static bool merge_is_queued(const struct region *right)
{
    list_for_each(node, &right->rs->applier.tasks) {
        const struct region_apply_task *t = container_of(node, struct region_apply_task, node);
        if (!t->admin)
            continue;
        struct raft_ent ent = region_entry_ent(t->entries[0]);
        enum command_kind kind;
        struct bytes body;
        struct region_merge m;
        if (decode_admin_command(&ent, &kind, &body) && kind == COMMAND_MERGE &&
            region_merge_decode(body, &m) == ERR_OK && m.right == right->meta.id)
            return true;
    }
    return false;
}

bool region_admin_is_running(const struct region *r)
{
    const struct region_admin *admin = &r->rs->applier.batch.admin;
    return (admin->kind != REGION_ADMIN_NONE && (admin->region == r || admin->merged == r)) ||
           merge_is_queued(r);
}

bool region_admin_may_apply(struct region *r, const struct raft_ent *ent)
{
    enum command_kind kind;
    struct bytes body;
    if (r->log.commit_durable < ent->index) {
        if (r->log.saved.commit < ent->index) /* otherwise it is being written already */
            region_log_save_commit(r);
        return false;
    }
    return !decode_admin_command(ent, &kind, &body) || kind != COMMAND_MERGE ||
           right_region_is_ready(r, body);
}

/* ---- Adding an entry to the batch --------------------------------------------------------- */

static err_t write_meta(struct storage_apply *apply, const struct region_meta *meta)
{
    struct buf bytes = { 0 };
    err_t rc = region_meta_encode(meta, &bytes);
    if (rc == ERR_OK)
        rc = storage_apply_meta(apply, meta->id, buf_bytes(&bytes));
    buf_free(&bytes);
    return rc;
}

/* Adds a change of peers to the engine batch: the region's new meta. */
static err_t prepare_peers(struct region_admin *admin, struct storage_apply *apply,
                           const struct raft_ent *ent)
{
    struct raft_conf conf;
    err_t rc = raft_cc_decode(ent->data, ent->len, &admin->peers);
    if (rc != ERR_OK)
        return rc;
    if (raft_conf_after(&admin->meta.conf, &admin->peers, &conf) != NULL)
        /* the configuration does not allow the change: raft_apply_conf() will stop the group */
        return ERR_OK;
    rc = region_meta_adopt(&admin->meta, &conf, &admin->peers, bytes_from(ent->data, ent->len));
    /* If the change removes the replica on this store, the old meta stays on disk: if the store restarts, it reads the
     * replica's peer id from this meta. The old meta still names this replica as a member. That does no harm: the
     * replica was a learner before its removal, so the old and the new meta have the same voters. */
    bool stays = region_meta_store(&admin->meta, admin->region->peer) != 0;
    return rc == ERR_OK && stays ? write_meta(apply, &admin->meta) : rc;
}

/* Adds a split to the engine batch: the metas of both halves, and the state with which the right half starts. */
static err_t prepare_split(struct region_admin *admin, struct storage_apply *apply,
                           struct bytes body)
{
    struct region_split split;
    err_t rc = region_split_decode(body, &split);
    if (rc == ERR_OK)
        rc = region_split_cut(&admin->meta, &split, &admin->right);
    if (rc != ERR_OK)
        return rc;
    assert(bytes_equal(buf_bytes(&admin->meta.end), buf_bytes(&admin->right.start)));
    assert(bytes_equal(buf_bytes(&admin->right.end), buf_bytes(&admin->region->meta.end)));
    assert(admin->right.version == admin->meta.version && admin->right.id != admin->meta.id);
    region_meta_record_entry(&admin->meta, admin->hlc, /* merged_with */ 0);
    region_meta_record_entry(&admin->right, admin->hlc, /* merged_with */ 0);
    storage_apply_split(apply, admin->right.id);
    storage_apply_split_key(apply, buf_bytes(&admin->right.start));
    rc = write_meta(apply, &admin->meta);
    if (rc == ERR_OK)
        rc = write_meta(apply, &admin->right);
    return rc == ERR_OK ? storage_apply_snapshot(apply, admin->right.id, STORAGE_FIRST_INDEX,
                                                 STORAGE_FIRST_TERM, admin->hlc)
                        : rc;
}

/* Adds a change of the region's fence to the engine batch: the region's new meta. */
static err_t prepare_fence(struct region_admin *admin, struct storage_apply *apply,
                           struct bytes body, const struct raft_ent *ent)
{
    struct region_fence_command fence;
    err_t rc = region_fence_command_decode(body, &fence);
    if (rc != ERR_OK)
        return rc;
    region_fence_command_apply(&admin->meta, &fence, ent->index, ent->term);
    region_meta_record_entry(&admin->meta, admin->hlc, /* merged_with */ 0);
    return write_meta(apply, &admin->meta);
}

/* Adds a merge to the engine batch: the left region's new meta, and the mark that the right one has ended. */
static err_t prepare_merge(struct region_admin *admin, struct storage_apply *apply,
                           struct bytes body)
{
    struct region_merge m;
    err_t rc = region_merge_decode(body, &m);
    admin->merged = rc == ERR_OK ? region_find(admin->region->rs, m.right) : NULL;
    if (admin->merged == NULL)
        return ERR_DATA_LOSS; /* unexpected: region_admin_may_apply() has found the region */
    assert(admin->merged->applied >= m.index); /* its rows are final */
    rc = region_merge_apply(&admin->meta, &m);
    if (rc != ERR_OK)
        return rc;
    region_meta_record_entry(&admin->meta, admin->hlc, m.right);
    storage_apply_merge(apply, m.right);
    struct region_meta ended = admin->merged->meta; /* a shallow copy: it shares the keys */
    ended.ended = true;
    rc = write_meta(apply, &admin->meta);
    return rc == ERR_OK ? write_meta(apply, &ended) : rc;
}

/* Returns true if the entry can still be applied to the region, whose epoch may have changed since the proposal. */
static bool is_applicable(const struct region_meta *meta, enum command_kind kind, struct bytes body)
{
    struct region_split split;
    struct region_fence_command fence;
    struct region_merge merge;
    if (kind == COMMAND_SPLIT)
        return region_split_decode(body, &split) == ERR_OK &&
               region_split_refused(meta, &split) == NULL;
    if (kind == COMMAND_FENCE)
        return region_fence_command_decode(body, &fence) == ERR_OK &&
               region_fence_command_refused(meta, &fence) == NULL;
    return region_merge_decode(body, &merge) == ERR_OK &&
           region_merge_refused(meta, &merge) == NULL;
}

bool region_admin_changes_version(const struct region_meta *meta, const struct raft_ent *ent)
{
    enum command_kind kind;
    struct bytes body;
    return decode_admin_command(ent, &kind, &body) && is_applicable(meta, kind, body);
}

err_t region_admin_prepare(struct region *r, const struct raft_ent *ent, uint32_t *slot)
{
    /* No region has this version, so an entry that is added with it is skipped. */
    enum { NO_VERSION = 0 };
    struct region_apply_batch *batch = &r->rs->applier.batch;
    struct region_admin *admin = &batch->admin;
    enum command_kind kind = COMMAND_SPLIT;
    struct bytes body = { 0 };
    /* splits, fences and merges are commands; a change of peers is a Raft configuration entry */
    bool is_command = decode_admin_command(ent, &kind, &body),
         fits = !is_command || is_applicable(&r->meta, kind, body);
    assert(admin->kind == REGION_ADMIN_NONE);
    assert(ent->index == r->applied + 1 && ent->index <= r->log.commit_durable);
    err_t rc = storage_apply_entry(batch->apply, r->meta.id, ent,
                                   fits ? r->meta.version : NO_VERSION, slot);
    if (rc != ERR_OK || !fits)
        return rc;
    assert(*slot == 0); /* the entry is alone in its batch */
    *admin = (struct region_admin){ .region = r };
    rc = region_meta_copy(&r->meta, &admin->meta);
    if (rc != ERR_OK)
        return rc;
    admin->hlc = is_command ? storage_entry_hlc(bytes_from(ent->data, ent->len)) : 0;
    admin->kind = !is_command             ? REGION_ADMIN_PEERS
                  : kind == COMMAND_SPLIT ? REGION_ADMIN_SPLIT
                  : kind == COMMAND_FENCE ? REGION_ADMIN_FENCE
                                          : REGION_ADMIN_MERGE;
    switch (admin->kind) {
    case REGION_ADMIN_PEERS:
        return prepare_peers(admin, batch->apply, ent);
    case REGION_ADMIN_SPLIT:
        return prepare_split(admin, batch->apply, body);
    case REGION_ADMIN_FENCE:
        return prepare_fence(admin, batch->apply, body, ent);
    default:
        return prepare_merge(admin, batch->apply, body);
    }
}

/* ---- Taking effect ------------------------------------------------------------------------- */

/* Replaces the region's meta and key range by those in `meta`, which is empty afterwards. */
static void adopt_meta(struct region *r, struct region_meta *meta)
{
    struct region_meta old = r->meta;
    struct storage_range keys = region_meta_keys(meta);
    assert(meta->id == old.id && bytes_equal(keys.start, buf_bytes(&old.start)));
    region_ranges_resize(&r->rs->ranges, r->range, &keys, meta->version);
    r->meta = *meta;
    *meta = (struct region_meta){ 0 };
    region_meta_free(&old);
    r->apply.admin_batch = storage_batch(r->rs->store);
    region_damage_check(r);
}

/* Opens the right half of a split. If the store's log already has entries of this region, the region keeps them.
 * Otherwise its log is empty, and begins after STORAGE_FIRST_INDEX. */
static err_t open_right(struct region_store *rs, const struct region_meta *meta, uint64_t hlc,
                        struct err *e)
{
    struct region_log_state logged = region_uninit_take(rs, meta->id);
    struct buf bytes = { 0 };
    if (logged.last == 0) {
        logged.base = logged.last = STORAGE_FIRST_INDEX;
        logged.base_term = STORAGE_FIRST_TERM;
    }
    struct storage_region_state group = region_log_state_to_storage(&logged, meta->id);
    err_t rc = region_meta_encode(meta, &bytes);
    group.applied = STORAGE_FIRST_INDEX;
    group.applied_term = STORAGE_FIRST_TERM;
    group.applied_hlc = hlc;
    group.meta = buf_bytes(&bytes);
    if (rc == ERR_OK)
        rc = region_open(rs, &group, e);
    buf_free(&bytes);
    region_log_state_free(&logged);
    return rc;
}

/* If this store has voted before it had the region (uninitialized.h), it may also have rejected the winner's first
 * entries. A leader sends them again when a heartbeat is answered. This answer confirms no lease and no read. */
static void request_entries(struct region *r)
{
    if (r->hs.vote != RAFT_NONE && !r->rs->recovery.running)
        region_send(r, &(struct raft_msg){ .type = RAFT_MSG_HEARTBEAT_RESP,
                                           .from = r->peer,
                                           .to = r->hs.vote,
                                           .term = r->hs.term });
}

/* Opens the right half after a split was applied. */
static void split_applied(struct region_store *rs, struct region_admin *admin)
{
    struct region *left = admin->region;
    struct err e = { 0 };
    adopt_meta(left, &admin->meta);
    left->log.splits_end = raft_last(left->raft); /* includes the confirmation (split_commit.h) */
    rs->stats.splits++;
    logger_info(rs->log, "a region was split", logger_u64("region", left->meta.id),
                logger_u64("right", admin->right.id));
    /* if this store already has a later state of the right region, that state stays */
    if (region_right_is_superseded(rs, &admin->right)) {
        struct storage_range keys = region_meta_keys(&admin->right);
        region_change_log_leave(left, &keys);
        left->load.measured = false; /* its size is still that of both halves */
        return;
    }
    err_t rc = open_right(rs, &admin->right, admin->hlc, &e);
    if (rc != ERR_OK) {
        region_fail(rs, rc, &e);
        return;
    }
    struct region *right = region_find(rs, admin->right.id);
    right->ticks.split_off = rs->ticks > 0 ? rs->ticks : 1; /* 0 would mean: no split */
    right->ticks.last_request = left->ticks.last_request;
    right->apply.changes_since = left->apply.changes_since;
    right->apply.forgotten_hlc = left->apply.forgotten_hlc;
    right->apply.merged_hlc = left->apply.merged_hlc;
    right->hints.withheld_until = 0; /* the left half knows the watchers */
    region_hints_inherit(right, left);
    region_load_split(left, right);
    region_await_election(right, /* term */ 1);
    request_entries(right);
    if (left->role == RAFT_LEADER && !region_is_alone(right))
        /* the leader of the left half campaigns at once for the right half */
        (void)!raft_campaign(right->raft);
    region_schedule(right);
}

/* Removes the right region after a merge was applied. Its rows now belong to the left one. */
static void merge_applied(struct region_store *rs, struct region_admin *admin)
{
    struct region *left = admin->region, *right = admin->merged;
    assert(right == region_right_neighbour(left));
    region_load_merged(left, right);
    region_hints_inherit(left, right);
    if (left->apply.changes_since < right->apply.changes_since)
        left->apply.changes_since = right->apply.changes_since;
    if (left->apply.forgotten_hlc < right->apply.forgotten_hlc)
        left->apply.forgotten_hlc = right->apply.forgotten_hlc;
    left->apply.merged_hlc = admin->hlc;
    region_ranges_remove(&rs->ranges, right->range);
    right->range = NULL;
    right->meta.ended = true;
    adopt_meta(left, &admin->meta);
    right->apply.admin_batch = left->apply.admin_batch;
    rs->stats.merges++;
    logger_info(rs->log, "two regions were merged", logger_u64("region", left->meta.id),
                logger_u64("right", right->meta.id));
    region_remove(right, right->meta.conf_ver);
}

/* Gives the region's Raft group its new configuration after a change of peers was applied. */
static void peers_applied(struct region_store *rs, struct region_admin *admin)
{
    struct region *r = admin->region;
    region_safe_withdraw(r);
    /* A refused change stops the group, which is logged (raft_broken()). Without memory the group would go on with the
     * old voters, so the store stops. */
    if (raft_apply_conf(r->raft, &admin->peers, NULL) == ERR_NOMEM)
        region_fail(rs, ERR_NOMEM, &(struct err){ ERR_NOMEM, "no memory for a change of peers" });
    adopt_meta(r, &admin->meta);
    /* the members that have refused a snapshot are recorded by their positions in the old configuration */
    r->refusals = (struct region_refusals){ 0 };
    rs->links.members_changed = true;
    region_schedule(r);
}

static void fence_applied(struct region_store *rs, struct region_admin *admin)
{
    adopt_meta(admin->region, &admin->meta);
    admin->region->merge.fence_changed_at = rs->ticks;
}

void region_admin_applied(struct region_store *rs, bool done)
{
    static void (*const take_effect[])(struct region_store *, struct region_admin *) = {
        [REGION_ADMIN_PEERS] = peers_applied,
        [REGION_ADMIN_SPLIT] = split_applied,
        [REGION_ADMIN_FENCE] = fence_applied,
        [REGION_ADMIN_MERGE] = merge_applied,
    };
    struct region_admin *admin = &rs->applier.batch.admin;
    if (done && admin->kind != REGION_ADMIN_NONE)
        take_effect[admin->kind](rs, admin);
    region_meta_free(&admin->meta);
    region_meta_free(&admin->right);
    *admin = (struct region_admin){ 0 };
}
