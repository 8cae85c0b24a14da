/* Commits a split in two steps (split_commit.h). */
#include "region_int.h"

static bool is_split(const struct region_entry *entry)
{
    enum command_kind kind;
    struct bytes body;
    return entry->type == RAFT_ENT_NORMAL &&
           storage_entry_admin(bytes_from(entry->data, entry->len), &kind, &body) &&
           kind == COMMAND_SPLIT;
}

/* The first entry of a term is empty too, but a new leader appends it without knowing what is committed. */
static bool is_confirmation(const struct region *r, const struct region_entry *entry)
{
    raft_term previous;
    return entry->type == RAFT_ENT_NORMAL && entry->len == 0 &&
           raft_term_of(r->raft, entry->index - 1, &previous) && previous == entry->term;
}

/* Looks at the uncommitted entries that are new. Returns false if one must be read from the log first; the region is
 * scheduled when it has been. There is one split at most: a leader proposes the next one after it has applied the
 * last, so that entry comes with a commit index that covers the last. */
static bool search_log(struct region *r)
{
    struct region_split_commit *c = &r->split_commit;
    raft_index commit = raft_commit(r->raft), last = raft_last(r->raft);
    if (c->split <= commit)
        c->split = c->confirmation = 0;
    if (c->searched_to < commit)
        c->searched_to = commit;
    for (; c->searched_to < last; c->searched_to++) {
        const struct region_entry *entry = region_payload(r, c->searched_to + 1);
        if (entry == NULL)
            return false;
        if (is_split(entry)) {
            c->split = entry->index;
            c->confirmation = 0;
        } else if (c->split != 0 && c->confirmation == 0 && is_confirmation(r, entry)) {
            c->confirmation = entry->index;
        }
    }
    return true;
}

void region_split_commit_truncate(struct region *r, raft_index index)
{
    if (index <= r->split_commit.searched_to)
        r->split_commit = (struct region_split_commit){ 0 };
}

void region_split_commit_advance(struct region *r)
{
    const struct region_split_commit *c = &r->split_commit;
    if (r->rs->recovery.running)
        return; /* no replica leads yet */
    bool is_searched = search_log(r);
    /* without a split, any entry that was not looked at may be one */
    struct raft_range held = { .lo = c->split != 0 ? c->split : c->searched_to + 1,
                               .hi = c->confirmation != 0 ? c->confirmation : UINT64_MAX };
    raft_index committed = raft_hold_commit(r->raft, held);
    if (!is_searched || c->split == 0 || c->confirmation != 0 || committed < c->split)
        return;
    /* A leader that is transferring its leadership refuses it. A later call tries again. */
    if (raft_propose(r->raft, &(struct raft_ent){ .type = RAFT_ENT_NORMAL }, 1) == ERR_OK)
        region_schedule(r);
}

bool region_split_commit_catch_up(struct region *r)
{
    const struct region_split_commit *c = &r->split_commit;
    raft_term term;
    if (r->has_stopped || r->merge.waits_for_right || r->merge.lost_right != 0)
        return false; /* it can apply nothing */
    /* The later epoch may be that of a committed entry before the split. */
    if (r->applied < raft_commit(r->raft))
        return true;
    bool must_wait =
        !search_log(r) || (c->confirmation != 0 && raft_term_of(r->raft, c->split, &term) &&
                           raft_commit_known(r->raft, c->split, term) == ERR_OK);
    if (must_wait)
        region_schedule(r);
    return must_wait;
}

/* The refusal proves that the region's next split is committed, but not that it is the one in this log: a later leader
 * may have replaced that. So without a confirmation the leader steps down. If it is elected again, its log has all
 * entries that were committed before the refusal, and so the right split. */
void region_split_commit_refused(struct region *r)
{
    struct region_split_commit *c = &r->split_commit;
    raft_term now = raft_term_now(r->raft), term;
    /* A fenced region may have lost its keys by a merge instead. */
    if (region_split_commit_catch_up(r) || c->split == 0 || r->applied < raft_commit(r->raft) ||
        raft_role(r->raft) != RAFT_LEADER || r->meta.fence.by != 0)
        return;
    if (c->refused_term == 0 || c->refused_version != r->meta.version) {
        c->refused_term = now;
        c->refused_version = r->meta.version;
        raft_step_down(r->raft);
    } else if (c->refused_term < now && raft_term_of(r->raft, c->split, &term)) {
        (void)!raft_commit_known(r->raft, c->split, term);
    }
    region_schedule(r);
}
