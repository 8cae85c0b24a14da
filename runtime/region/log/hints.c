/* Passes hints from a leader to its followers (hints.h). */
#include "region/changes.h"
#include "region_int.h"

#include "base/codec.h"
#include "base/must.h"
#include "base/u64.h"

enum { PENDING_BYTES_MAX = 64 << 10 }; /* from this size on, hints do not wait for the next step */
/* Parts of limits.previous_ticks, an hour. Followers are reminded of watchers every minute. A new replica waits two
 * minutes: for such a reminder, and if it leads before that, for the watchers to come back. */
enum { REMINDER_PARTS = 60, START_PARTS = 30 };

void region_store_allow_hints(struct region_store *rs, bool allow)
{
    rs->announcer.gives_hints = allow;
}

/* ---- Watchers of previous values ---- */

static uint64_t withheld_ticks(const struct region *r)
{
    return r->hints.withheld_until > r->rs->ticks ? r->hints.withheld_until - r->rs->ticks : 0;
}

static void withhold(struct region *r, uint64_t ticks)
{
    ticks = u64_min(ticks, r->rs->config.limits.previous_ticks);
    r->hints.withheld_until = u64_max(r->hints.withheld_until, r->rs->ticks + ticks);
}

void region_changes_keep_previous(struct region_store *rs, uint64_t region)
{
    struct region *r = region_find(rs, region);
    withhold(r, UINT64_MAX);
    if (r->hints.withheld_until >
        r->hints.told_until + rs->config.limits.previous_ticks / REMINDER_PARTS)
        region_hints_send(r);
}

void region_hints_open(struct region *r)
{
    withhold(r, r->rs->config.limits.previous_ticks / START_PARTS);
}

void region_hints_inherit(struct region *r, const struct region *from)
{
    withhold(r, withheld_ticks(from));
    if (region_hints_in_doubt(&from->hints))
        r->hints.wrong_at = raft_last(r->raft);
}

/* ---- Giving ---- */

bool region_hints_are_given(const struct region *r)
{
    return r->rs->announcer.gives_hints && r->role == RAFT_LEADER && !region_is_alone(r) &&
           r->damage == NULL && r->compare.differing == 0 && withheld_ticks(r) == 0 &&
           !region_hints_in_doubt(&r->hints);
}

static bool gives_hints(const struct region *r, const struct region_entry *entry)
{
    return list_linked(&r->announce.node) && entry->term == r->hs.term && region_hints_are_given(r);
}

void region_hints_send(struct region *r)
{
    struct region_hints *h = &r->hints;
    struct region_message m = { .region_id = r->meta.id,
                                .conf_ver = r->meta.conf_ver,
                                .version = r->meta.version,
                                .part = { .rows = buf_bytes(&h->pending) },
                                .raft = { .type = REGION_MSG_HINTS,
                                          .from = r->peer,
                                          .index = h->first,
                                          .log_term = h->term,
                                          .commit = h->equal_at,
                                          .hint = withheld_ticks(r) } };
    if (!r->rs->announcer.gives_hints || (h->pending.len == 0 && m.raft.hint == 0))
        return;
    for (unsigned i = 0; i < r->meta.conf.n; i++) {
        m.raft.to = r->meta.conf.id[i];
        if (m.raft.to == r->peer)
            continue;
        const struct region_link *link = region_link_of(r->rs, r->meta.store[i]);
        if (!link->lost && list_empty(&link->flow.line)) /* a full link is left to entries */
            region_send_to(r->rs, link->store, &m);
    }
    h->told_until = h->withheld_until;
    buf_free(&h->pending);
}

static void add_pending(struct region *r, const struct region_entry *entry, struct bytes hints)
{
    struct region_hints *h = &r->hints;
    if (h->pending.len > 0 && (entry->index != h->next || entry->term != h->term))
        region_hints_send(r);
    if (h->pending.len == 0 && hints.len == 0)
        return;
    if (h->pending.len == 0) {
        h->first = entry->index;
        h->term = entry->term;
    }
    h->next = entry->index + 1;
    uint8_t *at = must_have(buf_reserve(&h->pending, VARINT_MAX + hints.len));
    put_varint(&at, hints.len);
    put_bytes(&at, hints);
    h->pending.len = (size_t)(at - h->pending.data);
    if (h->pending.len >= PENDING_BYTES_MAX)
        region_hints_send(r);
}

/* ---- Taking ---- */

/* An entry keeps its first hints, because a running batch may have borrowed them. */
static void attach(struct region *r, raft_index index, raft_term term, struct bytes hints)
{
    struct region_entry *entry = region_entries_get(&r->log.entries, index);
    if (entry == NULL || entry->term != term || index <= r->applied || entry->hints != NULL ||
        hints.len == 0 || hints.len > entry->len)
        return;
    entry->hints = memcpy(must_malloc(hints.len), hints.data, hints.len);
    entry->hints_len = (uint32_t)hints.len;
}

static void send_reject(struct region *r, raft_id to)
{
    region_send(r, &(struct raft_msg){ .type = REGION_MSG_HINTS,
                                       .from = r->peer,
                                       .to = to,
                                       .index = r->hints.wrong_at,
                                       .reject = true });
}

void region_hints_receive(struct region *r, uint64_t store, const struct region_message *m)
{
    struct region_hints *h = &r->hints;
    struct bytes in = m->part.rows, hints;
    uint64_t len;
    if (m->raft.to != r->peer || region_meta_store(&r->meta, m->raft.from) != store)
        return;
    if (m->raft.reject) {
        h->wrong_at = u64_max(h->wrong_at, u64_min(m->raft.index, raft_last(r->raft)));
        return;
    }
    withhold(r, m->raft.hint);
    h->equal_at = u64_max(h->equal_at, u64_min(m->raft.commit, raft_last(r->raft)));
    if (region_hints_in_doubt(h))
        send_reject(r, m->raft.from);
    for (raft_index i = m->raft.index; take_varint(&in, &len) && take_bytes(&in, len, &hints); i++)
        attach(r, i, m->raft.log_term, hints);
}

static void report_wrong_hint(struct region *r, raft_index index)
{
    logger_error(r->rs->log, "this replica has another row than its leader: they will be compared",
                 logger_u64("region", r->meta.id), logger_u64("index", index));
    r->hints.wrong_at = u64_max(r->hints.wrong_at, index);
    if (r->role != RAFT_LEADER && r->lead != RAFT_NONE)
        send_reject(r, r->lead);
}

/* ---- Applying ---- */

void region_hints_add(struct region *r, const struct region_entry *entry)
{
    struct storage_apply *apply = r->rs->applier.batch.apply;
    if (entry->hints != NULL && !region_hints_in_doubt(&r->hints))
        storage_apply_take_hints(apply, bytes_from(entry->hints, entry->hints_len));
    else if (gives_hints(r, entry))
        storage_apply_give_hints(apply);
}

void region_hints_applied(struct region *r, const struct region_entry *entry, uint32_t slot)
{
    struct region_stats *stats = &r->rs->stats;
    struct storage_hints hints = storage_apply_hints(r->rs->applier.batch.apply, slot);
    stats->hints_used += hints.used;
    stats->hints_refused += hints.refused;
    stats->hints_wrong += hints.wrong;
    if (hints.wrong > 0)
        report_wrong_hint(r, entry->index);
    if (gives_hints(r, entry))
        add_pending(r, entry, hints.given);
}
