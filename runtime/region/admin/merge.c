/* Region merge: two neighbours on the same stores become one region. The left one stays.
 *
 *   left    [a ........ m)               MERGE at 51: waits until the right one has applied 90    [a ........ z)
 *   right               [m ........ z)   FENCE at 90: no writes, no other changes                 ended
 *
 * 1. Every second, the store that leads both regions does the next step of the merge. If the regions have different
 *    leaders, the leader of the right region first transfers a leadership, so that one store leads both. Operators
 *    must not move them apart again. MERGE is proposed only when every member of the right region has the fence in its
 *    log. So each store can apply the MERGE without getting entries from others.
 * 2. A store may reach the MERGE before it knows that the fence is committed. Other stores may no longer report that,
 *    because the right region has already ended there. But the MERGE itself proves that the fence is committed.
 * 3. If the merge is not done in time, for example because a member is lost, the fence is removed. That must not happen
 *    while a MERGE can still be applied. So an entry in the left region's log first refuses merges with the right
 *    region, up to the right region's present version. A store may remove the fence only if it has applied this
 *    entry, or if the left region has ended there.
 * 4. A store may have lost the right region's rows meanwhile, for example by a damaged snapshot. If the right region
 *    has ended on the other stores, none of them offers its rows again. Then the replica of the left region applies no
 *    more entries, and requests a snapshot of both regions from its leader.
 * 5. The right region's rows stay where they are. Its records of exactly-once writes go to the left region. Its log is
 *    deleted when no crash can undo the merge (remove.c). */
#include "merge.h"

#include <assert.h>

#include "base/codec.h"
#include "base/container.h"
#include "env/marks.h"
#include "region_int.h"

enum {
    MERGE_FORMAT = 1,
    FENCE_BYTES = 28,      /* bytes of an encoded region_fence_command */
    MERGE_HEAD = 56,       /* bytes of an encoded region_merge without its two keys */
    TIMEOUT_ELECTIONS = 5, /* election timeouts after which an unfinished merge is given up */
};

/* ---- Fences ------------------------------------------------------------------------------- */

err_t region_fence_command_encode(const struct region_fence_command *f, struct buf *ret)
{
    uint8_t *at = buf_reserve(ret, FENCE_BYTES);
    if (at == NULL)
        return ERR_NOMEM;
    ret->len += FENCE_BYTES;
    put_u8(&at, MERGE_FORMAT);
    put_u8(&at, (uint8_t)f->kind);
    put_u16(&at, 0);
    put_u64(&at, f->conf_ver);
    put_u64(&at, f->version);
    put_u64(&at, f->other);
    return ERR_OK;
}

err_t region_fence_command_decode(struct bytes in, struct region_fence_command *ret)
{
    struct region_fence_command f;
    uint8_t format, kind;
    uint16_t zero;
    if (!take_u8(&in, &format) || !take_u8(&in, &kind) || !take_u16(&in, &zero) ||
        !take_u64(&in, &f.conf_ver) || !take_u64(&in, &f.version) || !take_u64(&in, &f.other) ||
        in.len != 0 || format != MERGE_FORMAT || zero != 0 || kind < REGION_FENCE_UP ||
        kind > REGION_FENCE_REFUSE)
        return ERR_CORRUPTION;
    f.kind = (enum region_fence_command_kind)kind;
    *ret = f;
    return ERR_OK;
}

const char *region_fence_command_refused(const struct region_meta *meta,
                                         const struct region_fence_command *f)
{
    bool fenced = meta->fence.by != 0;
    if (f->conf_ver != meta->conf_ver || f->version != meta->version)
        return "the region was changed meanwhile";
    /* REGION_FENCE_DOWN needs a fenced region, the other kinds one without a fence */
    if (fenced != (f->kind == REGION_FENCE_DOWN))
        return fenced ? "the region is fenced" : "the region is not fenced";
    if (f->kind == REGION_FENCE_UP &&
        (meta->conf.outgoing != 0 || meta->conf.learners != 0 || f->other == 0))
        return "its peers are being changed";
    return NULL;
}

void region_fence_command_apply(struct region_meta *meta, const struct region_fence_command *f,
                                raft_index index, raft_term term)
{
    assert(region_fence_command_refused(meta, f) == NULL);
    meta->version++;
    if (f->kind == REGION_FENCE_REFUSE)
        meta->merge_refused_up_to = f->other;
    else if (f->kind == REGION_FENCE_UP)
        meta->fence = (struct region_fenced){ f->other, index, term };
    else
        meta->fence = (struct region_fenced){ 0 };
}

/* ---- Merges ------------------------------------------------------------------------------- */

err_t region_merge_encode(const struct region_merge *m, struct buf *ret)
{
    size_t len = MERGE_HEAD + m->start.len + m->end.len;
    uint8_t *at = buf_reserve(ret, len);
    if (at == NULL)
        return ERR_NOMEM;
    ret->len += len;
    put_u8(&at, MERGE_FORMAT);
    put_u8(&at, m->end_unbounded);
    put_u16(&at, 0);
    put_u64(&at, m->conf_ver);
    put_u64(&at, m->version);
    put_u64(&at, m->right);
    put_u64(&at, m->right_version);
    put_u64(&at, m->index);
    put_u64(&at, m->term);
    put_u32(&at, (uint32_t)m->start.len);
    put_bytes(&at, m->start);
    put_bytes(&at, m->end);
    return ERR_OK;
}

err_t region_merge_decode(struct bytes in, struct region_merge *ret)
{
    struct region_merge m;
    uint8_t format, unbounded;
    uint16_t zero;
    uint32_t start_len;
    if (!take_u8(&in, &format) || !take_u8(&in, &unbounded) || !take_u16(&in, &zero) ||
        !take_u64(&in, &m.conf_ver) || !take_u64(&in, &m.version) || !take_u64(&in, &m.right) ||
        !take_u64(&in, &m.right_version) || !take_u64(&in, &m.index) || !take_u64(&in, &m.term) ||
        !take_u32(&in, &start_len) || !take_bytes(&in, start_len, &m.start) ||
        format != MERGE_FORMAT || zero != 0 || unbounded > 1 || m.right == 0 || start_len == 0 ||
        start_len > REGION_KEY_MAX || in.len > REGION_KEY_MAX)
        return ERR_CORRUPTION;
    m.end = in;
    m.end_unbounded = unbounded != 0;
    if (m.end_unbounded ? m.end.len != 0 : bytes_compare(m.start, m.end) >= 0)
        return ERR_CORRUPTION;
    *ret = m;
    return ERR_OK;
}

const char *region_merge_refused(const struct region_meta *meta, const struct region_merge *m)
{
    if (m->conf_ver != meta->conf_ver || m->version != meta->version || meta->fence.by != 0)
        return "the region was changed meanwhile";
    if (meta->end_unbounded || !bytes_equal(buf_bytes(&meta->end), m->start))
        return "the regions are not neighbours";
    if (m->right_version <= meta->merge_refused_up_to)
        return "it was given up";
    return NULL;
}

err_t region_merge_apply(struct region_meta *meta, const struct region_merge *m)
{
    struct buf end = { 0 };
    assert(region_merge_refused(meta, m) == NULL);
    assert(m->end_unbounded || bytes_compare(buf_bytes(&meta->end), m->end) < 0);
    err_t rc = buf_append(&end, m->end);
    if (rc != ERR_OK)
        return rc;
    buf_free(&meta->end);
    meta->end = end;
    meta->end_unbounded = m->end_unbounded;
    /* greater than the versions that the two regions had */
    meta->version = (meta->version > m->right_version ? meta->version : m->right_version) + 1;
    return ERR_OK;
}

/* ---- The steps of a merge ------------------------------------------------------------------ */

/* Returns true if the regions are on the same stores, and all their members are voters. */
static bool same_stores(const struct region_meta *a, const struct region_meta *b)
{
    if (a->conf.n != b->conf.n || a->conf.outgoing != 0 || a->conf.learners != 0 ||
        b->conf.outgoing != 0 || b->conf.learners != 0)
        return false;
    for (unsigned i = 0; i < a->conf.n; i++)
        if (region_meta_peer(b, a->store[i]) == RAFT_NONE)
            return false;
    return true;
}

/* Returns true if every other member is alive (`heard`), receives new entries (RAFT_REPLICATE), fetches no snapshot,
 * and has all entries up to `index`. */
static bool all_members_have(const struct region *r, raft_index index)
{
    struct raft_status s;
    raft_status(r->raft, &s);
    for (unsigned i = 0; i < s.conf.n; i++)
        if (s.conf.id[i] != r->peer &&
            (s.peers[i].match < index || !region_member_answers(r, &s, i) ||
             s.peers[i].state != RAFT_REPLICATE || region_snapshot_is_used(r, s.conf.id[i])))
            return false;
    return true;
}

/* Returns true if this store leads the region, and has applied an entry of its term as the leader. */
static bool leads(const struct region *r)
{
    return r != NULL && r->role == RAFT_LEADER && r->led_term != 0;
}

/* Proposes a COMMAND_FENCE to region `r`. `other`: see enum region_fence_command_kind. */
static err_t propose_fence(struct region *r, enum region_fence_command_kind kind, uint64_t other,
                           struct err *e)
{
    env_mark(r->rs->env, ENV_MARK_FENCE_CHANGED);
    struct region_fence_command f = { kind, r->meta.conf_ver, r->meta.version, other };
    struct buf body = { 0 };
    assert(leads(r) && r->applied >= r->writes.last_change);
    assert(region_fence_command_refused(&r->meta, &f) == NULL);
    err_t rc = region_fence_command_encode(&f, &body);
    if (rc == ERR_OK)
        rc = region_change_propose(r, COMMAND_FENCE, buf_bytes(&body), e);
    buf_free(&body);
    return rc;
}

static void propose_merge(struct region *left, const struct region *right)
{
    env_mark(left->rs->env, ENV_MARK_MERGE_PROPOSED);
    const struct region_meta *from = &right->meta;
    struct region_merge m = { .conf_ver = left->meta.conf_ver,
                              .version = left->meta.version,
                              .right = from->id,
                              .right_version = from->version,
                              .index = from->fence.index,
                              .term = from->fence.term,
                              .start = buf_bytes(&from->start),
                              .end = buf_bytes(&from->end),
                              .end_unbounded = from->end_unbounded };
    struct buf body = { 0 };
    assert(leads(left) && leads(right) && from->fence.by == left->meta.id);
    assert(region_merge_refused(&left->meta, &m) == NULL);
    if (region_merge_encode(&m, &body) == ERR_OK)
        (void)!region_change_propose(left, COMMAND_MERGE, buf_bytes(&body), NULL);
    buf_free(&body);
}

/* Transfers a leadership, so that one store leads both regions. Called on the leader of the right region.
 *
 * 1. The leadership of the right region goes to the store that leads the left region.
 * 2. If that store has no replica of the right region, this store takes over the leadership of the left region instead.
 *    This happens if the left region's members have changed since the fence was proposed.
 * 3. If this store has no voter of the left region, the leadership of the right region goes to its next active voter,
 *    which continues the merge. */
static void transfer_to_one_store(struct region *left, struct region *right)
{
    struct region_store *rs = right->rs;
    uint64_t left_leader_store = left != NULL ? region_meta_store(&left->meta, left->lead) : 0;
    if (left_leader_store != 0 && region_meta_peer(&right->meta, left_leader_store) != RAFT_NONE) {
        (void)!region_transfer(rs, right->meta.id, left_leader_store, NULL);
    } else if (left != NULL && region_meta_is_voter(&left->meta, left->peer)) {
        region_update_time(left);
        /* Raft forwards this request to the left region's leader */
        (void)!raft_transfer(left->raft, left->peer);
        region_schedule(left);
    } else {
        region_transfer_away(right, REGION_TO_NEXT_VOTER);
    }
}

/* Whether other stores have merged a region into its left neighbour, while this store still has it. */
enum merge_outcome { NOT_MERGED, MERGED, UNKNOWN };

/* Finds out from the left region's replica on this store whether the two regions have merged since the fence.
 *
 * 1. A merge makes the left region's version greater than the right one's. If it is not, they have not merged, although
 *    the meta may name an earlier merge with `right`: `flotilla recover` can bring a merged region back.
 * 2. The left region's meta records its last merge. If that was with `right`, the two have merged. This check comes
 *    before the next ones, which take right->applied_hlc as the time of the fence. On a store of the first release,
 *    that stamp may be newer than the fence.
 * 3. If the left region has merged with no neighbour since the fence, the two have not merged.
 * 4. Otherwise the meta does not show it: the last merge was with another neighbour, or the meta comes from a store of
 *    the first release, which records no merges. If this store got the left region by a snapshot that may have a merge
 *    after the fence, or the region was recovered after the fence, the outcome is unknown. Otherwise the two have not
 *    merged: this store would have applied the merge itself. */
static enum merge_outcome outcome_by_meta(const struct region *left, const struct region *right)
{
    uint64_t fence_hlc = right->applied_hlc, unmerged_since = left->meta.unmerged_since;
    if (left->meta.version <= right->meta.version)
        return NOT_MERGED;
    if (region_meta_merged_with(&left->meta, right->meta.id))
        return MERGED;
    if (unmerged_since != 0 && unmerged_since < fence_hlc)
        return NOT_MERGED;
    bool may_be_missed = left->merge.missed_until != 0 && left->merge.missed_until >= fence_hlc;
    return may_be_missed ? UNKNOWN : NOT_MERGED;
}

/* Returns true if the entry is a fence for a merge into region `left`. */
static bool is_fence_by(const struct region_entry *entry, uint64_t left)
{
    enum command_kind kind;
    struct bytes body;
    struct region_fence_command f;
    return entry->type == RAFT_ENT_NORMAL &&
           storage_entry_admin(bytes_from(entry->data, entry->len), &kind, &body) &&
           kind == COMMAND_FENCE && region_fence_command_decode(body, &f) == ERR_OK &&
           f.kind == REGION_FENCE_UP && f.other == left;
}

/* Returns true if an entry that the region has not applied yet is a fence for a merge into region `left`. Looks only at
 * entries in memory, and at no more than the last ENTRIES_MAX: enough for a fence that was just proposed. */
static bool has_fence_in_log(const struct region *r, uint64_t left)
{
    enum { ENTRIES_MAX = 4096 };
    raft_index last = raft_last(r->raft);
    raft_index after = last > r->applied + ENTRIES_MAX ? last - ENTRIES_MAX : r->applied;
    for (raft_index i = after; i < last; i++) {
        const struct region_entry *entry = region_entries_get(&r->log.entries, i + 1);
        if (entry != NULL && is_fence_by(entry, left))
            return true;
    }
    return false;
}

/* Returns whether the fenced region `right` was merged. If this is unknown, the region must stay fenced, because
 * another region may have its keys. `left`: the region that has fenced it; NULL: that region is not on this store. */
static enum merge_outcome outcome_of_fenced(const struct region *right, const struct region *left)
{
    const struct region_tombstone *t = map_get_u64(&right->rs->tombstones, right->meta.fence.by);
    if (region_is_alone(right))
        return NOT_MERGED; /* the only replica would have applied the merge */
    if (left != NULL)
        return outcome_by_meta(left, right);
    /* If the left region was itself merged, it may have taken over `right` before, without this store seeing it. */
    return t != NULL && t->missed_until >= right->applied_hlc ? UNKNOWN : NOT_MERGED;
}

void region_merge_find_doubts(struct region_store *rs)
{
    list_for_each(node, &rs->busy)
        container_of(node, struct region, busy)->merge.in_doubt = false;
    list_for_each(node, &rs->busy) { /* fenced regions are always busy */
        const struct region *right = container_of(node, struct region, busy);
        struct region *left =
            right->meta.fence.by != 0 ? region_find(rs, right->meta.fence.by) : NULL;
        /* the meta does not count here: it may show the outcome now, and no longer after the next change */
        if (left != NULL && left->merge.missed_until >= right->applied_hlc)
            left->merge.in_doubt = true;
    }
}

/* Returns true if the region, which has no replica on this store now, was merged into its left neighbour. If `flotilla
 * recover` has brought it back, the old tombstone stays, and a new replica is missing while it waits for rows. */
static bool has_ended(const struct region_store *rs, uint64_t region)
{
    return region_tombstone_has(rs, region, REGION_ENDED, /* conf_ver */ 0) &&
           !region_install_is_busy(rs, region) && !region_uninit_has_lost_rows(rs, region);
}

/* Does the next step of a merge. The right region is fenced and led by this store. */
static void advance_merge(struct region *right)
{
    struct region_store *rs = right->rs;
    struct region *left = region_find(rs, right->meta.fence.by);
    bool timed_out = rs->ticks - right->merge.fence_changed_at >
                     TIMEOUT_ELECTIONS * (uint64_t)rs->config.election_ticks;
    right->ticks.last_request = rs->ticks; /* keeps the region from hibernating */
    /* the left region refuses this merge, or has ended (rule 3 at the top of this file) */
    bool given_up = left != NULL ? left->meta.merge_refused_up_to >= right->meta.version
                                 : has_ended(rs, right->meta.fence.by);
    enum merge_outcome outcome = outcome_of_fenced(right, left);
    if (outcome == MERGED)
        return; /* another region has the keys: this replica will be removed (orphan.c) */
    if (outcome == UNKNOWN && leads(left)) { /* another store may know the outcome */
        region_transfer_away(left, REGION_TO_NEXT_VOTER);
    } else if (given_up && outcome == NOT_MERGED) {
        (void)!propose_fence(right, REGION_FENCE_DOWN, /* other */ 0, NULL);
    } else if (left == NULL || !leads(left)) {
        transfer_to_one_store(left, right);
    } else if (left->meta.fence.by == 0 && left->applied >= left->writes.last_change) {
        /* No other change of the left region is running. Both regions are checked again, because the left one may have
         * changed since the fence was proposed. If the right region is itself merging with its right neighbour, that
         * merge must end first: only the right region shows its outcome. */
        bool ready = right == region_right_neighbour(left) && !region_merge_is_under_way(right) &&
                     left->damage == NULL && right->damage == NULL &&
                     same_stores(&left->meta, &right->meta) &&
                     all_members_have(right, right->meta.fence.index);
        if (ready && !timed_out)
            propose_merge(left, right);
        else if (timed_out)
            (void)!propose_fence(left, REGION_FENCE_REFUSE, right->meta.version, NULL);
    }
}

void region_merge_tick(struct region_store *rs)
{
    list_for_each_safe(node, &rs->busy) {
        struct region *r = container_of(node, struct region, busy);
        if (!list_empty(&r->apply.blocked)) {
            /* tries again: a merge may have waited for its right region, or entries could not be read from the log */
            region_apply_continue(r);
            region_schedule(r);
        }
        if (r->merge.waits_for_right)
            /* this replica applies no entries, so it must not lead */
            region_transfer_away(r, REGION_TO_ANY_VOTER);
        if (r->meta.fence.by != 0 && leads(r) && r->applied >= r->writes.last_change)
            advance_merge(r);
    }
}

bool region_merge_is_under_way(const struct region *left)
{
    const struct region *right = region_right_neighbour(left);
    return right != NULL &&
           (right->meta.fence.by == left->meta.id || has_fence_in_log(right, left->meta.id));
}

/* Returns true if the region's leader belongs on another store than `store`, as transfer_to_one_store() sees it. */
static bool hinders_merge(const struct region *r, uint64_t store)
{
    if (r->meta.fence.by != 0) {
        const struct region *left = region_find(r->rs, r->meta.fence.by);
        return left == NULL || region_meta_store(&left->meta, left->lead) != store;
    }
    list_for_each(node, &r->rs->busy) { /* fenced regions are always busy */
        const struct region *right = container_of(node, struct region, busy);
        if (right->meta.fence.by == r->meta.id && right->role == RAFT_LEADER)
            return true;
    }
    return false;
}

err_t region_merge_check_transfer(struct region_store *rs, uint64_t id, uint64_t store,
                                  struct err *e)
{
    const struct region *r = region_find(rs, id);
    if (r == NULL || r->role != RAFT_LEADER || store == rs->store_id || !hinders_merge(r, store))
        return ERR_OK;
    return err_set(e, ERR_FAILED_PRECONDITION,
                   "region %llu is being merged, so its leader must stay: try again when the merge "
                   "has ended",
                   (unsigned long long)id);
}

err_t region_merge(struct region_store *rs, uint64_t id, struct region_epoch epoch,
                   struct region_epoch right_epoch, struct err *e)
{
    struct region *left = NULL, *right = NULL;
    err_t rc = region_change_find(rs, id, epoch, &left, e);
    if (rc != ERR_OK)
        return rc;
    right = region_right_neighbour(left);
    if (right == NULL)
        return err_set(e, ERR_FAILED_PRECONDITION,
                       "region %llu has no right neighbour on this store", (unsigned long long)id);
    rc = region_change_find(rs, right->meta.id, right_epoch, &right, e);
    if (rc != ERR_OK)
        return rc;
    if (!same_stores(&left->meta, &right->meta))
        return err_set(e, ERR_FAILED_PRECONDITION,
                       "regions %llu and %llu are not on the same stores: move one first",
                       (unsigned long long)id, (unsigned long long)right->meta.id);
    if (!all_members_have(left, left->applied) || !all_members_have(right, right->applied))
        return err_set(e, ERR_FAILED_PRECONDITION,
                       "a replica of region %llu or %llu is down or behind: merge them later",
                       (unsigned long long)id, (unsigned long long)right->meta.id);
    /* Fail now if region_merge_refused() would refuse the merge later. The test is `>`, not `>=`, because the fence
     * will raise the right region's version by one. */
    if (left->meta.merge_refused_up_to > right->meta.version)
        return err_set(e, ERR_FAILED_PRECONDITION,
                       "region %llu has cancelled a merge, and refuses right neighbours up to "
                       "version %llu: region %llu has version %llu",
                       (unsigned long long)id, (unsigned long long)left->meta.merge_refused_up_to,
                       (unsigned long long)right->meta.id, (unsigned long long)right->meta.version);
    if (region_is_alone(left) && (storage_check_records(rs->store, id, e) != ERR_OK ||
                                  storage_check_records(rs->store, right->meta.id, e) != ERR_OK))
        return ERR_UNAVAILABLE;
    return propose_fence(right, REGION_FENCE_UP, id, e);
}
