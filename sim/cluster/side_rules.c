/* Hard rules (pd/rules.h) come and go. Each forbids one store for some namespaces. The nodes have no Lua, so now and
 * then this load is the PD leader's policy for one plan. It brings a new table, or proposes a random move.
 *
 *   table n is offered --pd_wait()--> saved: from that term on, PD leaders have table n or a later one
 *
 * A PD leader must accept no step that gives a forbidden store a replica or a vote. The check reads its decisions, not
 * the regions, because the nemesis adds replicas without asking it. */
#include "side_int.h"

#include <inttypes.h>

#include "base/must.h"
#include "command.h"
#include "pd/revisions.h"
#include "pd/rules.h"
#include "region/region.h"

enum { TABLES_MAX = 200 };

struct table {
    uint64_t store;         /* the forbidden one; 0: there are no rules */
    uint8_t from[4], to[4]; /* encoded keys */
};

/* A table, by its number, at the PD leader of a term. */
struct sighting {
    uint64_t table;
    raft_term term;
};

struct rules {
    struct side_load load;
    struct table tables[TABLES_MAX + 1]; /* the number of a table is its digest */
    uint64_t newest, newest_empty;       /* numbers */
    unsigned planner;                    /* the only node that may have this load as its policy */
    bool ending;                         /* the next table is the last one, and is empty */
    struct sim_command *saving;          /* waits until `offered` is durable; NULL: nothing waits */
    struct sighting offered, saved, seen;
    uint64_t seen_decision; /* id of the newest one at the time of `seen` */
};

static struct rules *rules_of(struct side_load *load)
{
    return container_of(load, struct rules, load);
}

/* The number of the table is 0 if the node has no rules, or is not the PD leader. */
static struct sighting look_at(struct rules *s, unsigned node)
{
    struct node *n = sim_cluster_node(s->load.cluster, node);
    struct region_info info = { 0 };
    struct pd_view view = { 0 };
    (void)!pd_get_view(node_pd(n), &view, &(struct err){ 0 });
    (void)!region_info(node_regions(n), REGION_SYSTEM, &info);
    return (struct sighting){ view.rules != NULL ? view.rules->digest : 0, info.term };
}

/* ---- The policy ---------------------------------------------------------------------------------------------- */

static void pack_table(const struct table *t, uint64_t digest, const struct pd_view *view,
                       struct buf *row)
{
    struct value *tree = value_new(VALUE_MAP), *list = value_set(tree, "stores");
    struct buf answers = { 0 };
    value_put_list(list);
    for (size_t i = 0; i < view->store_count; i++) {
        uint8_t reason = view->stores[i].id == t->store;
        value_put_u64(value_add(list), view->stores[i].id);
        must_append(&answers, bytes_from(&reason, 1));
    }
    value_set_u64(tree, "digest", digest);
    value_put_map(value_set(tree, "values"));
    value_put_list(list = value_set(tree, "rules"));
    struct value *rule = value_add(list);
    value_put_map(rule);
    value_set_text(rule, "name", "side");
    value_put_bytes(value_set(rule, "from"), bytes_from(t->from, sizeof t->from));
    value_put_bytes(value_set(rule, "to"), bytes_from(t->to, sizeof t->to));
    value_put_bytes(value_set(rule, "voter"), buf_bytes(&answers));
    value_put_list(list = value_set(rule, "reasons"));
    value_put_text(value_add(list), "");
    must(value_pack(tree, row));
    buf_free(&answers);
    value_free(tree);
}

/* Draws the next table, and returns its digest. */
static uint64_t draw_table(struct rules *s, const struct pd_view *view, struct buf *row)
{
    struct prng *prng = &s->load.prng;
    s->newest++;
    if (s->ending || s->newest > TABLES_MAX || prng_chance(prng, 1, 3)) {
        s->newest_empty = s->newest;
        return 0;
    }
    struct table *t = &s->tables[s->newest];
    uint32_t first = (uint32_t)prng_range(prng, 1, SIDE_NS_TXN);
    store_u32_be(t->from, first);
    store_u32_be(t->to, 1 + (uint32_t)prng_range(prng, first, SIDE_NS_TXN));
    t->store = view->stores[prng_below(prng, view->store_count)].id;
    pack_table(t, s->newest, view, row);
    return s->newest;
}

static struct pd_proposal draw_move(struct prng *prng, const struct pd_view *view)
{
    const struct pd_region_view *r = &view->regions[prng_below(prng, view->region_count)];
    struct pd_proposal p = { .kind = PD_MOVE,
                             .region_id = r->id,
                             .conf_ver = r->conf_ver,
                             .version = r->version,
                             .reason = "at random" };
    p.to_store = view->stores[prng_below(prng, view->store_count)].id;
    if (r->peer_count >= 3)
        p.from_store = r->peers[prng_below(prng, r->peer_count)].store;
    return p;
}

static void restore_built_in_policy(struct rules *s)
{
    struct node *n = sim_cluster_node(s->load.cluster, s->planner);
    if (n != NULL)
        pd_set_policy(node_pd(n), NULL);
}

static void plan(void *self, const struct pd_view *view,
                 void (*done)(void *user, const struct pd_plan *plan), void *user)
{
    struct rules *s = self;
    struct pd *pd = node_pd(sim_cluster_node(s->load.cluster, s->planner));
    uint64_t revision = pd_revision_stamp(pd_revisions_in_force(pd));
    restore_built_in_policy(s);
    if (view->region_count == 0 || view->store_count == 0 || s->saving != NULL) {
        done(user, &(struct pd_plan){ .revision = revision });
    } else if (!s->ending && prng_chance(&s->load.prng, 3, 4)) {
        struct pd_proposal move = draw_move(&s->load.prng, view);
        done(user, &(struct pd_plan){ .proposals = &move, .count = 1, .revision = revision });
    } else {
        struct buf row = { 0 };
        uint64_t digest = draw_table(s, view, &row);
        done(user, &(struct pd_plan){ .rules = &row, .revision = revision });
        buf_free(&row);
        struct sighting now = look_at(s, s->planner);
        s->seen.term = 0; /* if the save fails, the old table returns in the same term */
        s->offered = (struct sighting){ s->newest, now.term };
        if (now.table == digest)
            s->saving = sim_command_wait_for_pd(s->load.cluster, s->planner);
    }
}

/* ---- Checks -------------------------------------------------------------------------------------------------- */

/* Judges a region by its start key, which no split or merge changes. */
static void check_proposal(struct rules *s, struct pd *pd, const struct pd_proposal_record *p)
{
    const struct table *t = &s->tables[s->seen.table];
    struct pd_region_view r;
    if ((p->kind != PD_MOVE && p->kind != PD_ADD && p->kind != PD_SWAP) ||
        p->to_store != t->store || !pd_find_region(pd, p->region_id, &r) ||
        bytes_compare(r.start_key, bytes_from(t->from, sizeof t->from)) < 0 ||
        bytes_compare(r.start_key, bytes_from(t->to, sizeof t->to)) >= 0)
        return;
    if (p->rc == ERR_OK)
        side_fail(&s->load, "region %" PRIu64 " moves to the forbidden store %" PRIu64 " (%s)",
                  r.id, t->store, p->reason);
    s->load.checked++;
}

/* Checks the PD leader's table, and its decisions since the last call if the table is still the same. */
static void check_leader(struct rules *s, struct pd *pd, unsigned node)
{
    struct sighting now = look_at(s, node);
    bool is_same = now.table == s->seen.table && now.term == s->seen.term;
    uint64_t since = s->seen_decision;
    const struct pd_decision *d;
    if (now.term >= s->saved.term &&
        (now.table != 0 ? now.table : s->newest_empty) < s->saved.table)
        side_fail(&s->load, "table %" PRIu64 " was saved, but n%u leads with table %" PRIu64,
                  s->saved.table, node + 1, now.table);
    s->load.checked += !is_same;
    s->seen = now;
    for (unsigned back = 0; (d = pd_decision(pd, back)) != NULL && d->id > since; back++) {
        if (d->id > s->seen_decision)
            s->seen_decision = d->id;
        for (unsigned i = 0; is_same && i < d->count; i++)
            check_proposal(s, pd, &d->proposals[i]);
    }
}

static void act(struct side_load *load)
{
    struct rules *s = rules_of(load);
    unsigned node;
    if (s->saving != NULL && sim_command_has_ended(s->saving)) {
        if (s->saving->rc == ERR_OK)
            s->saved = s->offered;
        sim_command_free(s->saving);
        s->saving = NULL;
    }
    struct pd *pd = side_find_pd(load->cluster, &node);
    if (pd == NULL)
        return;
    check_leader(s, pd, node);
    if (!s->ending && prng_chance(&load->prng, 3, 4))
        return;
    restore_built_in_policy(s);
    s->planner = node;
    if (pd_adopt_rules(pd, &(struct err){ 0 }) == ERR_OK) /* no store reports a digest */
        pd_set_policy(pd, &(struct pd_policy){ plan, s });
}

/* Removes the rules, so that all regions can get their replicas. */
static void finish(struct side_load *load)
{
    struct rules *s = rules_of(load);
    uint64_t last = s->newest;
    s->ending = true;
    for (unsigned tries = 0; s->saved.table <= last && tries < 60; tries++) {
        act(load);
        sim_cluster_run(load->cluster, SECOND);
    }
    if (s->saved.table <= last)
        side_fail(load, "after all faults ended, the rules cannot be removed");
}

static void free_rules(struct side_load *load)
{
    restore_built_in_policy(rules_of(load));
    sim_command_free(rules_of(load)->saving);
}

const struct side_ops side_rules = { .size = sizeof(struct rules),
                                     .pause_ns = 3 * SECOND,
                                     .act = act,
                                     .finish = finish,
                                     .free = free_rules };
