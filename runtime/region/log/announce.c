/* Decides when followers learn of commits (announce.h). */
#include "region_int.h"

#include "base/container.h"

enum { STEP_TICKS = 4 };
/* A saturated store makes fewer and larger entries. To keep it above busy_entries, a large entry counts as several. */
enum { LARGE_BYTES = 4096, LARGE_COUNT = 4 };

static bool may_wait(const struct region *r)
{
    const struct region_store *rs = r->rs;
    return rs->announcer.entries_before >= rs->config.limits.busy_entries &&
           rs->ticks >= r->announce.prompt_until;
}

/* Regions take their steps at different times: a follower that got all at once would delay the writes that it leads.
 * Together they leave it at most about a quarter of its cache in entries that it cannot apply. */
static bool is_step_due(const struct region *r, uint64_t now)
{
    const struct region_store *rs = r->rs;
    const struct region_announce *a = &r->announce;
    uint64_t period = STEP_TICKS * rs->ticker.period_ns;
    uint64_t phase = r->meta.id * UINT32_C(2654435761) % period;
    return (now + phase) / period != (a->since + phase) / period ||
           a->bytes >= rs->config.limits.announce_bytes ||
           a->bytes * rs->stats.regions >= rs->config.cache_bytes / 4;
}

err_t region_announce_propose(struct region *r, struct raft_ent *ent, uint64_t now)
{
    struct region_store *rs = r->rs;
    struct region_announce *a = &r->announce;
    rs->announcer.entries += ent->len >= LARGE_BYTES ? LARGE_COUNT : 1;
    if (!may_wait(r))
        return raft_propose(r->raft, ent, 1);
    if (!list_linked(&a->node) || is_step_due(r, now)) {
        region_hints_send(r);
        bool awaits_hints = region_hints_are_given(r) && r->applied != a->applied;
        raft_announce(r->raft, awaits_hints ? r->applied : raft_commit(r->raft));
        a->applied = r->applied;
        a->since = now;
        a->bytes = 0;
        list_remove(&a->node);
        list_push_back(&rs->announcer.waiting, &a->node);
    }
    a->bytes += ent->len;
    return raft_propose_unannounced(r->raft, ent, 1);
}

static void announce_all(struct region *r)
{
    list_remove(&r->announce.node);
    region_hints_send(r);
    raft_announce(r->raft, UINT64_MAX);
    region_schedule(r);
}

void region_announce_to_reader(struct region *r)
{
    r->announce.prompt_until = r->rs->ticks + r->rs->config.limits.quiet_ticks;
    announce_all(r);
}

void region_announce_turn(struct region_store *rs)
{
    while (!list_empty(&rs->announcer.waiting)) {
        struct region *r = container_of(rs->announcer.waiting.next, struct region, announce.node);
        if (env_now(rs->env) - r->announce.since < (STEP_TICKS + 1) * rs->ticker.period_ns)
            return;
        announce_all(r);
    }
}

void region_announce_tick(struct region_store *rs)
{
    rs->announcer.entries_before = rs->announcer.entries;
    rs->announcer.entries = 0;
}
