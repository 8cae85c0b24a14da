#include "region_int.h"

#include <stdlib.h>

#include "base/container.h"
#include "base/must.h"

enum { PIECES = 4 }; /* of a window */

struct waiter {
    struct list node;
    uint64_t region;
};

/* ---- Room --------------------------------------------------------------------------------- */

static struct region_link_load load_of(struct region_store *rs, const struct region_link *link)
{
    const struct region_transport *t = &rs->config.transport;
    return t->load != NULL ? t->load(t->user, link->store)
                           : (struct region_link_load){ .carried = INT64_MAX };
}

static uint64_t piece_of(const struct region_store *rs, struct region_link_load load)
{
    return (rs->config.limits.link_bytes + load.carried) / PIECES + 1;
}

uint64_t region_flow_piece(struct region_store *rs, const struct region_link *link)
{
    return piece_of(rs, load_of(rs, link));
}

/* Returns a piece, or 0 if the window is full. */
static uint64_t room_of(struct region_store *rs, const struct region_link *link)
{
    struct region_link_load load = load_of(rs, link);
    uint64_t under_way = load.backlog + link->out.len + link->flow.granted;
    return under_way < rs->config.limits.link_bytes + load.carried ? piece_of(rs, load) : 0;
}

bool region_flow_has_backlog(struct region_store *rs, const struct region_link *link)
{
    return load_of(rs, link).backlog > 0;
}

uint64_t region_flow_offset(const struct region_link *link)
{
    return link->flow.sent + link->out.len;
}

bool region_flow_is_under_way(struct region_store *rs, const struct region_link *link,
                              uint64_t offset)
{
    return offset + load_of(rs, link).backlog > link->flow.sent;
}

/* ---- The line ----------------------------------------------------------------------------- */

static bool is_waiting(const struct region_link *link, uint64_t region)
{
    return !list_empty(&link->flow.line) && map_get_u64(&link->flow.waiting, region) != NULL;
}

uint64_t region_flow_room(struct region_store *rs, struct region_link *link, uint64_t region)
{
    struct region_flow *flow = &link->flow;
    uint64_t room = list_empty(&flow->line) || flow->served == region ? room_of(rs, link) : 0;
    flow->served = 0; /* a turn is one piece */
    if (room > 0 || is_waiting(link, region))
        return room;
    struct waiter *w = must_calloc(1, sizeof *w);
    w->region = region;
    must(map_put_u64(&flow->waiting, region, w, NULL));
    list_push_back(&flow->line, &w->node);
    rs->links.waiters++;
    return 0;
}

static void serve_next(struct region_store *rs, struct region_link *link)
{
    struct waiter *w = container_of(list_pop_front(&link->flow.line), struct waiter, node);
    struct region *r = region_find(rs, w->region);
    map_remove_u64(&link->flow.waiting, w->region);
    rs->links.waiters--;
    link->flow.served = w->region;
    if (r != NULL) {
        raft_kick(r->raft, region_meta_peer(&r->meta, link->store));
        region_schedule(r);
    }
    region_snapshot_continue(rs, w->region, link->store);
    link->flow.served = 0;
    free(w);
}

void region_flow_turn(struct region_store *rs)
{
    for (size_t i = 0; i < rs->links.count && rs->links.waiters > 0; i++) {
        struct region_link *link = rs->links.items[i];
        size_t turns = PIECES * link->flow.waiting.count; /* a turn may use no room */
        while (turns-- > 0 && !list_empty(&link->flow.line) && room_of(rs, link) > 0)
            serve_next(rs, link);
    }
}

void region_flow_free(struct region_flow *flow)
{
    while (!list_empty(&flow->line))
        free(container_of(list_pop_front(&flow->line), struct waiter, node));
    map_free(&flow->waiting);
}

/* ---- Proposals ---------------------------------------------------------------------------- */

/* Returns true if entries for the member at `place` wait because of its link: for room, or for acknowledgements that
 * Raft's own window needs. */
static bool is_held_back(struct region *r, const struct region_link *link, unsigned place)
{
    struct raft_status s;
    if (is_waiting(link, r->meta.id))
        return true;
    if (!region_flow_has_backlog(r->rs, link))
        return false;
    raft_status(r->raft, &s);
    for (unsigned i = 0; i < s.conf.n && s.role == RAFT_LEADER; i++)
        if (s.peers[i].id == r->meta.conf.id[place])
            return s.peers[i].paused;
    return false;
}

uint64_t region_flow_entry_bytes(struct region *r)
{
    struct region_store *rs = r->rs;
    const struct region_transport *t = &rs->config.transport;
    const struct raft_conf *conf = &r->meta.conf;
    uint64_t takes[RAFT_MAX_PEERS]; /* of each voter, the largest first */
    unsigned voters = 0;
    bool waits = false;
    for (unsigned i = 0; i < conf->n; i++) {
        uint64_t store = r->meta.store[i], bytes = UINT64_MAX;
        if ((conf->voters >> i & 1) == 0)
            continue;
        if (store != rs->store_id) {
            const struct region_link *link = region_link_of(rs, store);
            bool is_lost = t->is_connected != NULL && !t->is_connected(t->user, store),
                 is_held = is_held_back(r, link, i);
            bytes = is_lost || is_held ? 0 : region_flow_piece(rs, link);
            waits = waits || is_held;
        }
        unsigned at = voters++;
        for (; at > 0 && takes[at - 1] < bytes; at--)
            takes[at] = takes[at - 1];
        takes[at] = bytes;
    }
    uint64_t majority = voters > 0 ? takes[voters / 2] : 0;
    return majority > 0 || waits ? majority : rs->config.limits.link_bytes;
}
