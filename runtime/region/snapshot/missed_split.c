/* A replica may have acknowledged a split without learning that it is committed. Usually its leader reports that later.
 * But another member may have skipped the split with a snapshot of one half. If the store that knew is lost then,
 * this replica has the only rows of the other half, and its log does not show that it must split.
 *
 *   The replica follows   Its leader offers a snapshot of the left half, which would delete the rows of the right half.
 *                         The offer has the split history. The replica applies these splits first (overlap.c).
 *   It was removed        The same holds for the message that reports its removal from the left half (receive.c).
 *   The replica leads     The member refuses its snapshot, which is from before the split. So the leader has no
 *                         majority, and commits nothing. The refusal proves that the split is committed. */
#include "region_int.h"

#include "region/lost_majority.h"

/* Commits the replica's entries up to each of the splits, as far as they have the term of that split. */
static void commit_splits(struct region *r, const struct region_split_history *h)
{
    for (unsigned i = 0; i < h->count; i++)
        raft_commit_term_known(r->raft, h->splits[i].index, h->splits[i].term);
    region_schedule(r);
}

void region_missed_split_removed(struct region *r, const struct region_message *m)
{
    if (!region_version_is_later(m->version, r->meta.version))
        return;
    struct region_split_history h = region_split_history_decode(m->split_history, m->version);
    commit_splits(r, &h);
}

bool region_missed_split_is_possible(const struct region *r)
{
    return r->applied < raft_commit(r->raft) && !r->has_stopped && !r->merge.waits_for_right &&
           r->merge.lost_right == 0;
}

void region_missed_split_offered(struct region_store *rs, const struct region_snapshot_offer *o)
{
    struct region *r = region_find(rs, o->meta.id);
    if (r == NULL || r->peer != o->peer ||
        !region_version_is_later(o->meta.version, r->meta.version))
        return;
    /* The snapshot's last entry often helps if the sender has no split history: the first release keeps none. */
    raft_commit_term_known(r->raft, o->index, o->term);
    commit_splits(r, &o->splits);
}

/* Returns the first administrative entry that the leader has not applied. NULL: there is none, or an entry must be read
 * from the log first. The next call continues there, because the entries before it need not stay in memory. */
static const struct region_entry *next_admin_entry(struct region *r)
{
    struct region_splits *splits = &r->splits;
    if (splits->searched_term != raft_term_now(r->raft) || splits->searched_to < r->applied)
        splits->searched_to = r->applied;
    splits->searched_term = raft_term_now(r->raft);
    for (; splits->searched_to < raft_last(r->raft); splits->searched_to++) {
        struct region_entry *entry = region_payload(r, splits->searched_to + 1);
        if (entry == NULL) {
            r->refusals.until = 0; /* the next refusal must come while the entry is in memory */
            return NULL;
        }
        struct raft_ent ent = region_entry_ent(entry);
        if (region_admin_is_entry(&ent))
            return entry;
    }
    return NULL;
}

/* The refusal proves that an administrative entry after the applied index is committed. But a later leader may have
 * committed it, and this log may have another entry in its place. So the leader steps down. If it is elected again, its
 * log has all entries that were committed before the refusal, and its first administrative entry is among them. */
void region_missed_split_refused(struct region *r)
{
    struct region_splits *splits = &r->splits;
    /* A fenced region may have lost its keys by a merge, which needs no further entry in its log. */
    if (raft_role(r->raft) != RAFT_LEADER || raft_commit(r->raft) != r->applied ||
        r->meta.fence.by != 0)
        return;
    raft_term term = raft_term_now(r->raft);
    const struct region_entry *entry = next_admin_entry(r);
    region_schedule(r);
    if (entry == NULL || entry->term == term)
        return;
    if (splits->refused_term != 0 && splits->refused_term < term &&
        splits->refused_applied == r->applied) {
        (void)!raft_commit_known(r->raft, entry->index, entry->term);
        return;
    }
    splits->refused_term = term;
    splits->refused_applied = r->applied;
    raft_step_down(r->raft);
}
