/* Decides when followers learn of commits (announce.h). */
#include "region_int.h"

#include "base/container.h"

static bool may_wait(const struct region *r)
{
    const struct region_store *rs = r->rs;
    return rs->announcer.entries_before >= rs->config.limits.busy_entries &&
           rs->ticks >= r->announce.prompt_until;
}

err_t region_announce_propose(struct region *r, struct raft_ent *ent, uint64_t now)
{
    struct region_store *rs = r->rs;
    struct region_announce *a = &r->announce;
    rs->announcer.entries++;
    if (!may_wait(r))
        return raft_propose(r->raft, ent, 1);
    if (!list_linked(&a->node) || now - a->since >= rs->ticker.period_ns ||
        a->bytes >= rs->config.limits.announce_bytes) {
        raft_announce(r->raft, raft_commit(r->raft));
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
        if (env_now(rs->env) - r->announce.since < 2 * rs->ticker.period_ns)
            return;
        announce_all(r);
    }
}

void region_announce_tick(struct region_store *rs)
{
    rs->announcer.entries_before = rs->announcer.entries;
    rs->announcer.entries = 0;
}
