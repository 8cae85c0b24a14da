/* Hard rules (pd/rules.h) come and go. The nodes have no Lua, so now and then this load is the PD leader's policy for
 * one plan. It brings a random table, proposes a random change, or fails. An administrator overrides rules.
 *
 *   table n is offered --pd_wait()--> saved: from that term on, PD leaders have table n or a later one
 *
 * What the PD leader says and decides is compared with a model (rule_model.h). The checks read its view and decisions,
 * not the regions, because the nemesis adds replicas without asking it. */
#include "side_int.h"

#include <inttypes.h>

#include "base/must.h"
#include "command.h"
#include "pd/check_proposal.h"
#include "pd/consent.h"
#include "pd/dry_run.h"
#include "pd/revisions.h"
#include "region/region.h"
#include "rule_model.h"
#include "storage/log.h"
#include "storage/store.h"

enum { TABLES_MAX = 400, DRY_RUNS = 8 };
enum { REPORTED = 1, DIGESTS = 4 }; /* stores without scripts report the first digest */
#define ADMIN "the rules' administrator"

/* A table, by its number, at the PD leader of a term. */
struct sighting {
    uint64_t table;
    raft_term term;
};

struct rules {
    struct side_load load;
    uint8_t room[MODEL_BOUNDS][16];
    struct bytes bounds[MODEL_BOUNDS]; /* few, because each makes a region */
    struct model_table tables[TABLES_MAX + 1];
    uint64_t newest, newest_empty; /* numbers */
    unsigned planner;              /* the only node that may have this load as its policy */
    uint64_t fails_until;          /* true time up to which plans fail */
    enum { CHANGING, SETTLING, ENDING } stage; /* any table; the same one again; an empty one */
    struct sim_command *saving; /* waits until `offered` is durable; NULL: nothing waits */
    struct sighting offered, saved, seen;
    uint64_t seen_decision; /* id of the newest one at the time of `seen` */
    struct pd_proposal forced_next;
    uint64_t revision; /* of the last plan that had a table */
    uint64_t unmet;    /* bit i: the last plan has found that rule i is not met */
    uint64_t forced;   /* bit id % 64 of each region for which a rule was ever overridden */
};

static struct rules *rules_of(struct side_load *load)
{
    return container_of(load, struct rules, load);
}

static uint64_t draw(struct rules *s, uint64_t below)
{
    return prng_below(&s->load.prng, below);
}

/* Empty if the node is not the PD leader. */
static struct pd_view view_of(struct pd *pd)
{
    struct pd_view view = { 0 };
    (void)!pd_get_view(pd, &view, &(struct err){ 0 });
    return view;
}

static const struct model_table *table_of(const struct rules *s, const struct pd_view *view)
{
    return &s->tables[view->rules != NULL ? value_get_u64(view->rules->tree, "number", 0) : 0];
}

/* The number of the table is 0 if the node has no rules, or is not the PD leader. */
static struct sighting look_at(struct rules *s, unsigned node)
{
    struct node *n = sim_cluster_node(s->load.cluster, node);
    struct region_info info = { 0 };
    struct pd_view view = view_of(node_pd(n));
    (void)!region_info(node_regions(n), REGION_SYSTEM, &info);
    return (struct sighting){ table_of(s, &view)->number, info.term };
}

/* ---- Proposals ----------------------------------------------------------------------------------------------- */

static struct pd_proposal draw_proposal(struct rules *s, const struct pd_view *view,
                                        const struct pd_region_view *r)
{
    static const enum pd_kind kinds[] = { PD_MOVE, PD_MOVE, PD_MOVE, PD_TRANSFER_LEADER, PD_MERGE };
    struct pd_proposal p = {
        .region_id = r->id, .conf_ver = r->conf_ver, .version = r->version, .reason = "at random"
    };
    if (r->from != 0 || r->to != 0) {
        p.kind = pd_check_find_peer(r, r->to) == NULL ? PD_ADD : PD_SWAP;
        p.from_store = draw(s, 2) == 0 ? r->from : 0;
        p.to_store = draw(s, 4) != 0 ? r->to : 0;
        return p;
    }
    p.kind = kinds[draw(s, sizeof kinds / sizeof *kinds)];
    p.to_store = view->stores[draw(s, view->store_count)].id;
    if (p.kind != PD_MOVE)
        return p;
    p.learner = r->learners > 0 && draw(s, 2) == 0;
    if (r->peer_count > 0 && draw(s, 2) == 0)
        p.from_store = r->peers[draw(s, r->peer_count)].store;
    p.to_store = p.from_store != p.to_store ? p.to_store : 0;
    return p;
}

static bool forbids_leader(const struct model_table *t, const struct pd_store_view *store,
                           const struct pd_region_view *r, char why[128])
{
    snprintf(why, 128, "store %" PRIu64 " is set to leaders=false", store->id);
    return store->no_leaders || model_forbids(t, r, PD_AS_LEADER, store->id, 0, why);
}

/* True if the rules let the region's leader stay. Only then do they restrict a transfer. */
static bool may_stay(const struct model_table *t, const struct pd_view *view,
                     const struct pd_region_view *r)
{
    const struct pd_store_view *store = pd_check_find_store(view, r->leader_store);
    char why[128];
    return store != NULL && strcmp(store->state, "up") == 0 && store->maintenance_ms == 0 &&
           store->id != r->from && store->available_bytes >= store->capacity_bytes / 10 &&
           !forbids_leader(t, store, r, why);
}

static bool forbids_move(const struct model_table *t, const struct pd_view *view,
                         const struct pd_region_view *r, uint64_t from, uint64_t to, bool learner,
                         char why[128])
{
    return (to != 0 && model_forbids(t, r, learner ? PD_AS_LEARNER : PD_AS_VOTER, to, from, why)) ||
           model_holds_back(t, r, pd_check_find_store(view, from), to, why);
}

/* For a proposal that passes all other checks. */
static bool forbids(const struct model_table *t, const struct pd_view *view,
                    const struct pd_region_view *r, const struct pd_proposal *p, char why[128])
{
    bool is_move = p->kind == PD_MOVE;
    if (p->kind == PD_MERGE) {
        snprintf(why, 128, "the scope of a rule begins or ends between the two regions");
        return model_is_bound(t, r->end_key);
    }
    if (p->kind == PD_TRANSFER_LEADER)
        return may_stay(t, view, r) &&
               forbids_leader(t, pd_check_find_store(view, p->to_store), r, why);
    if (is_move)
        return forbids_move(t, view, r, p->from_store, p->to_store, p->learner, why);
    return p->to_store != 0 && !r->forced &&
           forbids_move(t, view, r, r->from, r->to, r->to_learner, why);
}

/* Places the region's replicas at random, since real regions have few of the possible places. */
static struct pd_assumed assume(struct rules *s, const struct pd_view *view,
                                struct pd_peer_view peers[RAFT_MAX_PEERS], struct pd_region_view *r)
{
    size_t count = 0, leader = draw(s, view->store_count);
    for (size_t i = 0; i < view->store_count && count < RAFT_MAX_PEERS; i++)
        if (i == leader || draw(s, 2) == 0)
            peers[count++] = (struct pd_peer_view){ .store = view->stores[i].id,
                                                    .leader = i == leader,
                                                    .learner = i != leader && draw(s, 4) == 0,
                                                    .alive = true };
    r->peers = peers;
    r->peer_count = count;
    r->leader_store = view->stores[leader].id;
    return (struct pd_assumed){ peers, count, r->leader_store };
}

/* A dry run with `forced` passes if only a rule objects, and names that rule. Some of these changes are then forced. */
static void check_dry_run(struct rules *s, struct pd *pd, const struct pd_view *view,
                          struct pd_region_view r)
{
    struct pd_peer_view peers[RAFT_MAX_PEERS];
    bool assumes = r.from == 0 && r.to == 0 && draw(s, 3) != 0;
    struct pd_assumed assumed = assumes ? assume(s, view, peers, &r) : (struct pd_assumed){ 0 };
    struct pd_proposal p = draw_proposal(s, view, &r);
    struct err e = { 0 };
    char why[128];
    p.forced = true;
    if (pd_dry_run(pd, &p, assumes ? &assumed : NULL, &e) != ERR_OK)
        return;
    bool is_forbidden = forbids(table_of(s, view), view, &r, &p, why);
    p.forced = p.to_store == 0 && !is_forbidden; /* a removal may need it for another reason */
    if (strcmp(e.msg, is_forbidden ? why : "") != 0 ||
        (pd_dry_run(pd, &p, assumes ? &assumed : NULL, &(struct err){ 0 }) != ERR_OK) !=
            is_forbidden)
        side_fail(&s->load, "a %s of region %" PRIu64 " gets \"%s\" instead of \"%s\"",
                  pd_kind_name(p.kind), r.id, e.msg, is_forbidden ? why : "");
    s->load.checked++;
    p.forced = true;
    if (is_forbidden && !assumes && p.kind != PD_MERGE && s->forced_next.kind == 0)
        s->forced_next = p;
}

/* The administrator forces a change, releases a region, or sets a flag that concerns leaders. */
static void administer(struct rules *s, struct pd *pd, const struct pd_view *view)
{
    struct pd_region_view r = view->regions[draw(s, view->region_count)];
    struct err e = { 0 };
    if (s->forced_next.kind != 0 && draw(s, 3) == 0) {
        s->forced |= UINT64_C(1) << s->forced_next.region_id % 64;
        if (pd_propose(pd, &s->forced_next, ADMIN, &e) != ERR_OK ||
            !pd_find_region(pd, s->forced_next.region_id, &r) || !r.forced)
            side_fail(&s->load, "a change cannot be forced after its dry run: %s", e.msg);
    } else if (r.forced) {
        if (pd_release(pd, r.id, &e) != ERR_OK || !pd_find_region(pd, r.id, &r) || r.forced ||
            pd_release(pd, UINT64_MAX, &e) != ERR_REGION_NOT_FOUND)
            side_fail(&s->load, "region %" PRIu64 " cannot be released", r.id);
    } else if (draw(s, 30) == 0) {
        struct value *arguments = value_new(VALUE_MAP), *flags;
        value_set_u64(arguments, "id", view->stores[draw(s, view->store_count)].id);
        value_put_map(flags = value_set(arguments, "flags"));
        if (draw(s, 2) == 0)
            value_set_bool(flags, "leaders", draw(s, 2) == 0);
        else
            value_set_text(flags, "maintenance", "10s");
        sim_command_free(
            sim_command_start(s->load.cluster, side_random_node(&s->load), "store.set", arguments));
    }
}

/* ---- The policy ---------------------------------------------------------------------------------------------- */

static bool has_hard_rule(const struct model_table *t)
{
    for (const struct model_rule *r = t->rules; r < t->rules + t->count; r++)
        if (r->voters >= 0 || r->learners >= 0 || r->minimums[0] != 0 ||
            r->restricts[PD_AS_VOTER] || r->restricts[PD_AS_LEARNER] || r->restricts[PD_AS_LEADER])
            return true;
    return false;
}

static bool is_rolled_back(const struct pd *pd)
{
    return value_get_bool(pd_revisions_in_force(pd), "is_automatic", false);
}

/* True if the new table has no rule with the counts of `old`, and with its restrictions of places. */
static bool is_dropped(const struct model_rule *old, const struct model_table *t)
{
    for (const struct model_rule *r = t->rules; r < t->rules + t->count; r++)
        if (r->voters == old->voters && r->learners == old->learners &&
            r->restricts[PD_AS_VOTER] >= old->restricts[PD_AS_VOTER] &&
            r->restricts[PD_AS_LEARNER] >= old->restricts[PD_AS_LEARNER])
            return false;
    return old->voters >= 0 || old->learners >= 0 || old->restricts[PD_AS_VOTER] ||
           old->restricts[PD_AS_LEARNER];
}

enum fate { REFUSED, ACCEPTED, EITHER };

/* What becomes of a well-formed table. */
static enum fate fate_of(const struct rules *s, struct pd *pd, const struct pd_view *view,
                         const struct model_table *old, const struct model_table *t,
                         bool is_adopted)
{
    bool is_one_up = false, have_all_reported = true;
    for (const struct pd_store_view *v = view->stores; v < view->stores + view->store_count; v++) {
        is_one_up |= strcmp(v->state, "up") == 0;
        have_all_reported &= v->capacity_bytes != 0 || strcmp(v->state, "down") == 0;
    }
    if (!pd_is_leader(pd))
        return REFUSED;
    if (is_adopted || t->digest == old->digest)
        return ACCEPTED;
    if (pd_revision_stamp(pd_revisions_in_force(pd)) != s->revision)
        return EITHER; /* a push adopts the next table */
    if (value_get(pd_revisions_in_force(pd), "by_guard") != NULL) {
        for (size_t i = 0; i < old->count; i++)
            if (is_dropped(&old->rules[i], t))
                return REFUSED;
        return EITHER;
    }
    if (is_rolled_back(pd) && has_hard_rule(old))
        return REFUSED;
    bool may_need_consent = false;
    for (size_t i = 0; i < old->count; i++)
        may_need_consent |= old->rules[i].restricts[PD_AS_VOTER];
    return t->digest == REPORTED ? (have_all_reported && !may_need_consent ? ACCEPTED : EITHER)
           : is_one_up           ? REFUSED
                                 : EITHER;
}

/* Draws the next table, and returns what must become of it. */
static enum fate draw_table(struct rules *s, struct pd *pd, const struct pd_view *view,
                            struct buf *row)
{
    const struct model_table *old = table_of(s, view);
    bool is_adopted =
        (s->stage == ENDING || draw(s, 3) != 0) && pd_adopt_rules(pd, &(struct err){ 0 }) == ERR_OK;
    if (is_adopted)
        pd_consent_give_to_adopted(pd);
    if (++s->newest > TABLES_MAX || s->stage == ENDING || draw(s, 5) == 0)
        return view->rules == NULL ? ACCEPTED
                                   : fate_of(s, pd, view, old, &s->tables[0], is_adopted);
    struct model_table *t = &s->tables[s->newest];
    model_draw(&s->load.prng, view, s->bounds, t);
    t->number = s->newest;
    t->digest = draw(s, DIGESTS);
    struct value *tree = model_tree(t);
    bool is_spoilt = draw(s, 3) == 0;
    if (is_spoilt && draw(s, 20) == 0) {
        struct storage *store = node_storage(sim_cluster_node(s->load.cluster, s->planner));
        size_t len = draw(s, 2) == 0 ? storage_entry_max(store) / 2 : PD_RULES_BYTES_MAX;
        uint8_t *zeros = must_calloc(len, 1);
        value_put_bytes(value_set(tree, "params"), bytes_from(zeros, len));
        free(zeros);
    } else if (is_spoilt) {
        model_spoil(&s->load.prng, tree);
    }
    must(value_pack(tree, row));
    value_free(tree);
    return is_spoilt ? REFUSED : fate_of(s, pd, view, old, t, is_adopted);
}

/* Checks what a plan has made of its table, and waits until that is saved. */
static void check_offer(struct rules *s, struct pd *pd, bool is_empty, enum fate fate)
{
    struct sighting now = look_at(s, s->planner);
    struct pd_view view = view_of(pd);
    struct value said = { 0 };
    bool is_accepted = now.table == (is_empty ? 0 : s->newest);
    pd_describe_rules(pd, &view, table_of(s, &view)->digest, &said);
    if ((fate != EITHER && is_accepted != (fate == ACCEPTED)) ||
        is_accepted != (value_get(&said, "held") == NULL) ||
        (!(is_accepted && is_empty) && value_get_bool(&said, "in_force", true)))
        side_fail(&s->load, "table %" PRIu64 " is %s, or is not described so", s->newest,
                  is_accepted ? "wrongly in force" : "wrongly refused");
    value_put_nil(&said);
    if (!is_accepted)
        return;
    s->newest_empty = is_empty ? s->newest : s->newest_empty;
    s->seen.term = 0; /* if the save fails, the old table returns in the same term */
    s->offered = (struct sighting){ s->newest, now.term };
    s->saving = sim_command_wait_for_pd(s->load.cluster, s->planner);
}

static bool has_forbidden_target(const struct model_table *t, const struct pd_view *view,
                                 const struct pd_region_view *r)
{
    const struct pd_peer_view *target = pd_check_find_peer(r, r->to);
    char why[128];
    return r->to != 0 && !r->forced && (target == NULL || target->learner) &&
           forbids_move(t, view, r, r->from, r->to, r->to_learner, why);
}

/* Checks what the PD leader has proposed by itself in a plan. `before`: the regions without their keys and peers. */
static void check_enforcement(struct rules *s, struct pd *pd, uint64_t since,
                              const struct pd_region_view *before, size_t count)
{
    struct pd_view view = view_of(pd);
    const struct model_table *t = table_of(s, &view);
    const struct pd_decision *d;
    struct pd_region_view r;
    for (size_t i = 0; view.pause_ms == 0 && i < view.region_count; i++)
        if (has_forbidden_target(t, &view, &view.regions[i]))
            side_fail(&s->load, "region %" PRIu64 " keeps moving to a forbidden store",
                      view.regions[i].id);
    for (unsigned back = 0; (d = pd_decision(pd, back)) != NULL && d->id > since; back++)
        for (unsigned i = 0; strcmp(d->by, "rules") == 0 && i < d->count; i++) {
            const struct pd_proposal_record *p = &d->proposals[i];
            struct bytes key = bytes_from(p->split_key, p->split_key_len);
            const struct pd_region_view *was = before;
            while (was < before + count && was->id != p->region_id)
                was++;
            if (was == before + count || !pd_find_region(pd, p->region_id, &r))
                continue;
            r.from = was->from, r.to = was->to, r.to_learner = was->to_learner;
            if (p->kind == PD_CANCEL ? !has_forbidden_target(t, &view, &r)
                                     : !model_is_bound(t, key) || p->rc == ERR_INVALID_ARGUMENT ||
                                           was->busy || was->from != 0 || was->to != 0)
                side_fail(&s->load, "the rules make a needless %s of region %" PRIu64,
                          pd_kind_name(p->kind), r.id);
            s->load.checked++;
        }
}

/* Draws the soft rules that a plan finds not met. The text of each is its name. */
static void draw_unmet(struct rules *s, struct value *ret)
{
    s->unmet = draw(s, 1 << MODEL_RULES_MAX);
    value_put_map(ret);
    for (unsigned i = 0; i < MODEL_RULES_MAX; i++) {
        const char name[] = { (char)('a' + i), '\0' };
        if (s->unmet >> i & 1)
            value_set_text(ret, name, name);
    }
}

/* The rules in force are described with what a plan has found only if that plan has brought their table. */
static void check_unmet(struct rules *s, struct pd *pd, bool has_table)
{
    struct pd_view view = view_of(pd);
    struct value said = { 0 };
    pd_describe_rules(pd, &view, table_of(s, &view)->digest, &said);
    const struct value *rules = value_get(&said, "rules");
    bool is_shown = has_table && value_get(&said, "held") == NULL;
    for (size_t i = 0; i < rules->count; i++) {
        struct bytes none = BYTES(""), name = value_get_bytes(&rules->items[i], "name", none);
        if (!bytes_equal(value_get_bytes(&rules->items[i], "unmet", none),
                         is_shown && s->unmet >> i & 1 ? name : none))
            side_fail(&s->load, "the description of rule %zu errs in whether it is met", i);
    }
    value_put_nil(&said);
}

static bool fails(const struct rules *s)
{
    return sim_cluster_now(s->load.cluster) < s->fails_until;
}

static void restore_built_in_policy(struct rules *s)
{
    struct node *n = sim_cluster_node(s->load.cluster, s->planner);
    if (n != NULL)
        pd_set_policy(node_pd(n), NULL);
}

/* The revision before a failing one always works. */
static void try_revision(void *self, const struct pd_view *view,
                         void (*done)(void *user, const struct pd_plan *plan), void *user)
{
    (void)self, (void)view;
    done(user, &(struct pd_plan){ 0 });
}

/* In place of the guards, notes a text and its length. They must come back whole. Often finds harm. */
static const struct value *judge(struct rules *s, const struct pd_view *view, struct value *verdict)
{
    static const char text[4096] = "notes";
    const struct value *known = value_get(view->question, "memory");
    size_t len = view->now_ms % sizeof text;
    if (value_get_bytes(known, "text", BYTES("")).len != value_get_u64(known, "len", 0))
        side_fail(&s->load, "the memory of the guards is damaged");
    value_put_map(verdict);
    struct value *memory = value_set_map(verdict, "memory");
    value_set_u64(memory, "len", len);
    value_put_bytes(value_set(memory, "text"), bytes_from(text, len));
    if (s->stage == CHANGING && len % 2 == 0)
        value_set_text(verdict, "rollback", "at random");
    return value_get_bool(view->question, "is_due", false) ? verdict : NULL;
}

static void plan(void *self, const struct pd_view *view,
                 void (*done)(void *user, const struct pd_plan *plan), void *user)
{
    if (view->is_for_quotas) { /* no plan: the PD leader asks only for the shares of rates */
        done(user, &(struct pd_plan){ 0 });
        return;
    }
    struct rules *s = self;
    struct pd *pd = node_pd(sim_cluster_node(s->load.cluster, s->planner));
    struct value unmet = { 0 }, verdict = { 0 };
    struct pd_plan result = { .revision = pd_revision_stamp(pd_revisions_in_force(pd)),
                              .unmet_rules = &unmet,
                              .verdict = judge(s, view, &verdict) };
    struct pd_proposal proposal;
    struct buf row = { 0 };
    enum fate fate = EITHER;
    bool is_ready = view->region_count > 0 && view->store_count > 0;
    bool offers = is_ready && s->saving == NULL && !fails(s) &&
                  (s->stage == ENDING || (s->stage == CHANGING && draw(s, 5) < 2));
    restore_built_in_policy(s);
    if (fails(s)) {
        result.rc = ERR_INTERNAL;
        result.error = "a hook has failed";
    } else if (offers) {
        fate = draw_table(s, pd, view, &row);
        result.rules = &row;
    } else if (is_ready) {
        proposal = draw_proposal(s, view, &view->regions[draw(s, view->region_count)]);
        must_append(&row, view->rules_row);
        result.rules = &row;
        result.proposals = &proposal;
        result.count = s->stage == CHANGING;
    }
    size_t count = view->region_count;
    struct pd_region_view *before = must_calloc(count, sizeof *before);
    for (size_t i = 0; i < count; i++)
        before[i] = view->regions[i];
    s->revision = result.rules != NULL ? result.revision : s->revision;
    draw_unmet(s, &unmet);
    pd_revisions_try_with(pd, &(struct pd_policy){ .plan = try_revision });
    done(user, &result);
    pd_revisions_try_with(pd, &(struct pd_policy){ 0 });
    if (offers && pd_is_leader(pd))
        check_offer(s, pd, row.len == 0, fate);
    if (pd_is_leader(pd))
        check_unmet(s, pd, result.rules != NULL);
    check_enforcement(s, pd, view->decision_id, before, count);
    value_put_nil(&unmet);
    value_put_nil(&verdict);
    free(before);
    buf_free(&row);
}

/* ---- What the PD leader says and decides --------------------------------------------------------------------- */

static void check_region(struct rules *s, const struct pd_region_view *r,
                         const struct pd_region_view *model)
{
    if (r->replicas != model->replicas || r->learners != model->learners ||
        r->straddles != model->straddles || r->misplaced != model->misplaced ||
        r->misled != model->misled || r->is_short != model->is_short ||
        (r->is_short && r->places != model->places))
        side_fail(&s->load, "the view of region %" PRIu64 " does not follow from table %" PRIu64,
                  r->id, s->seen.table);
}

/* The view has no gaps. */
static void check_rule(struct rules *s, const struct pd_view *view, const struct model_rule *rule,
                       const struct value *said)
{
    const struct model_table *t = table_of(s, view);
    uint64_t example = 0, broken = 0, forced = 0;
    for (const struct pd_region_view *r = view->regions; r < view->regions + view->region_count;
         r++) {
        if (!model_covers(rule, r))
            continue;
        bool is_kept = model_is_kept(t, rule, r);
        example = example == 0 || (!is_kept && broken == 0) ? r->id : example;
        broken += !is_kept;
        forced += !is_kept && r->forced;
    }
    bool holds = broken == 0 && !rule->has_problem;
    if (value_get_bool(said, "holds", !holds) != holds || value_get(said, "name") == NULL ||
        (value_get(said, "problem") != NULL) != rule->has_problem ||
        value_get_u64(said, "regions", UINT64_MAX) != broken ||
        value_get_u64(said, "forced", UINT64_MAX) != forced ||
        value_get_u64(said, "example", 0) != (holds ? 0 : example))
        side_fail(&s->load,
                  "%" PRIu64 " regions break rule %td of table %" PRIu64
                  ", but its description differs",
                  broken, rule - t->rules, t->number);
}

static void check_description(struct rules *s, struct pd *pd, const struct pd_view *view)
{
    const struct model_table *t = table_of(s, view);
    uint64_t own = draw(s, DIGESTS), up = 0, newest = 0;
    struct value said = { 0 };
    bool has_gap =
        view->regions[0].start_key.len > 0 || !view->regions[view->region_count - 1].end_unbounded;
    for (size_t i = 1; i < view->region_count; i++)
        has_gap |= !bytes_equal(view->regions[i - 1].end_key, view->regions[i].start_key);
    for (size_t i = 0; i < view->store_count; i++)
        up += strcmp(view->stores[i].state, "up") == 0 && view->stores[i].capacity_bytes != 0;
    for (size_t i = 0; i < view->namespace_count; i++)
        newest = view->namespaces[i].id;
    pd_describe_rules(pd, view, own, &said);
    const struct value *rules = value_get(&said, "rules"),
                       *others = value_get(&said, "other_rules_on");
    if (rules->count != t->count ||
        (value_get(&said, "rolled_back") != NULL) != is_rolled_back(pd) ||
        (value_get_bool(&said, "in_force", true) && own != t->digest) ||
        (t->digest != REPORTED && own != REPORTED ? others->count < up : others->count > 0) ||
        value_get_u64(&said, "namespaces", UINT64_MAX) != (t->count > 0 ? t->number : newest) ||
        value_get_u64(&said, "namespaces_now", UINT64_MAX) != newest)
        side_fail(&s->load, "table %" PRIu64 " is described wrongly", t->number);
    for (size_t i = 0; !has_gap && i < t->count && i < rules->count; i++)
        check_rule(s, view, &t->rules[i], &rules->items[i]);
    value_put_nil(&said);
}

static void check_view(struct rules *s, struct pd *pd)
{
    struct pd_view view = view_of(pd);
    if (view.region_count == 0 || view.store_count == 0)
        return;
    for (const struct pd_region_view *r = view.regions; r < view.regions + view.region_count; r++) {
        struct pd_region_view model = model_view(table_of(s, &view), *r, pd_default_replicas(pd)),
                              found = { 0 };
        check_region(s, r, &model);
        if (pd_find_region(pd, r->id, &found))
            check_region(s, &found, &model);
        if (r->to != 0)
            check_dry_run(s, pd, &view, *r);
    }
    check_description(s, pd, &view);
    for (unsigned i = 0; i < DRY_RUNS; i++)
        check_dry_run(s, pd, &view, view.regions[draw(s, view.region_count)]);
    if (s->stage == CHANGING)
        administer(s, pd, &view);
    s->forced_next.kind = 0;
}

/* Judges a region by its start key, which no split or merge changes. A record does not say if a replica will vote. */
static void check_decided(struct rules *s, struct pd *pd, const struct pd_decision *d,
                          const struct pd_proposal_record *p)
{
    const struct model_table *t = &s->tables[s->seen.table];
    struct pd_region_view r;
    char why[128];
    if ((p->kind != PD_MOVE && p->kind != PD_ADD && p->kind != PD_SWAP) || p->to_store == 0 ||
        s->forced >> p->region_id % 64 & 1 || !pd_find_region(pd, p->region_id, &r))
        return;
    r = (struct pd_region_view){ .id = r.id, .start_key = r.start_key, .end_key = r.start_key };
    bool votes = p->kind == PD_SWAP || (p->kind == PD_MOVE && strcmp(d->by, "built-in") == 0);
    if (!model_forbids(t, &r, PD_AS_VOTER, p->to_store, 0, why) ||
        (!votes && !model_forbids(t, &r, PD_AS_LEARNER, p->to_store, 0, why)))
        return;
    if (p->rc == ERR_OK)
        side_fail(&s->load, "region %" PRIu64 " moves (%s), but %s", r.id, p->reason, why);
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
            check_decided(s, pd, d, &d->proposals[i]);
    }
}

/* ---- The load ------------------------------------------------------------------------------------------------ */

static void draw_bounds(struct rules *s)
{
    for (size_t i = 0; i < MODEL_BOUNDS; i++) {
        store_u32_be(s->room[i], 1 + (uint32_t)draw(s, SIDE_NS_TXN + 1));
        s->bounds[i] =
            draw(s, 2) == 0
                ? bytes_from(s->room[i], 4)
                : tracker_encoded_key(SIDE_NS_TXN, (unsigned)draw(s, TRACKER_KEYS), s->room[i]);
    }
}

static void act(struct side_load *load)
{
    struct rules *s = rules_of(load);
    unsigned node;
    if (s->bounds[0].len == 0)
        draw_bounds(s);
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
    check_view(s, pd);
    if (s->stage == CHANGING && !fails(s) &&
        value_get(pd_revisions_in_force(pd), "digest") != NULL && draw(s, 60) == 0) {
        s->fails_until = sim_cluster_now(load->cluster) + draw(s, 2 * PD_ROLLBACK_AFTER_MS) * MS;
        /* a new revision would prevent the automatic rollback, or end its effect */
        load->all->loads[SIDE_POLICY]->next_at = s->fails_until + 10 * SECOND;
    }
    if (s->stage == CHANGING && !fails(s) && draw(s, 2) == 0)
        return;
    restore_built_in_policy(s);
    s->planner = node;
    pd_set_policy(pd, &(struct pd_policy){ plan, s });
}

/* True if the table is reported to be in force, and no scope begins or ends inside a region. */
static bool has_settled(struct rules *s)
{
    unsigned node;
    struct pd *pd = side_find_pd(s->load.cluster, &node);
    if (pd == NULL)
        return false;
    struct pd_view view = view_of(pd);
    struct value said = { 0 };
    pd_describe_rules(pd, &view, table_of(s, &view)->digest, &said);
    bool is_settled = value_get_bool(&said, "in_force", false);
    for (size_t i = 0; i < view.region_count; i++)
        is_settled = is_settled && !view.regions[i].straddles;
    value_put_nil(&said);
    return is_settled;
}

/* Lets the last table take effect. Then removes the rules, so that all regions can get their replicas. */
static void finish(struct side_load *load)
{
    struct rules *s = rules_of(load);
    uint64_t last = s->newest;
    unsigned node, tries;
    s->fails_until = 0;
    s->stage = SETTLING;
    for (tries = 0; !has_settled(s) && tries < 120; tries++) {
        act(load);
        sim_cluster_run(load->cluster, SECOND);
    }
    if (!has_settled(s))
        side_fail(load, "after all faults ended, table %" PRIu64 " takes no effect", s->seen.table);
    s->stage = ENDING;
    for (tries = 0; s->saved.table <= last && tries < 60; tries++) {
        struct pd *pd = side_find_pd(load->cluster, &node);
        if (pd != NULL && is_rolled_back(pd))
            sim_command_free(
                sim_command_start(load->cluster, node, "policy.rollback", value_new(VALUE_MAP)));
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
                                     .pause_ns = 4 * SECOND,
                                     .dense_pause_ns = SECOND,
                                     .act = act,
                                     .finish = finish,
                                     .free = free_rules };
