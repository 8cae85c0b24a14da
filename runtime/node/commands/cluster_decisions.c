/* The commands that return decisions of the placement driver. */
#include "cluster_commands.h"

#include "base/hlc.h"
#include "node_int.h"
#include "pd/check_proposal.h"

/* Which proposals are wanted; {0}: all. */
struct filter {
    uint64_t region, store;
    struct bytes kind;
    bool refused;
};

static bool wants_proposal(const struct filter *f, const struct pd_proposal_record *p)
{
    return (f->region == 0 || f->region == p->region_id) &&
           (f->store == 0 || f->store == p->from_store || f->store == p->to_store) &&
           (f->kind.len == 0 || bytes_equal(f->kind, BYTES(pd_kind_name(p->kind)))) &&
           (!f->refused || p->rc != ERR_OK);
}

/* A plan that has failed counts as refused. */
static bool wants_decision(const struct filter *f, const struct pd_decision *d)
{
    for (unsigned i = 0; i < d->count; i++)
        if (wants_proposal(f, &d->proposals[i]))
            return true;
    return f->region == 0 && f->store == 0 && f->kind.len == 0 && (!f->refused || d->rc != ERR_OK);
}

static void put_proposal(struct node *n, struct value *v, const struct pd_proposal_record *proposal)
{
    value_put_map(v);
    value_set_text(v, "kind", pd_kind_name(proposal->kind));
    value_set_u64(v, "region", proposal->region_id);
    if (proposal->kind == PD_SPLIT)
        node_cluster_put_key(n, bytes_from(proposal->split_key, proposal->split_key_len),
                             value_set(v, "key"));
    if (proposal->from_store != 0)
        value_set_u64(v, "from", proposal->from_store);
    if (proposal->to_store != 0)
        value_set_u64(v, "to", proposal->to_store);
    value_set_text(v, "reason", proposal->reason);
    value_put_bool(value_set(v, "accepted"), proposal->rc == ERR_OK);
    value_set_text(v, "code", err_name(proposal->rc));
    value_set_text(v, "verdict", proposal->verdict);
    value_set_text(v, "outcome", proposal->result);
}

static void put_decision(struct node *n, struct value *v, const struct pd_decision *d,
                         const struct filter *f)
{
    value_put_map(v);
    value_set_number(v, "at_ms", (double)d->at_ms);
    value_set_u64(v, "id", d->id);
    value_set_text(v, "by", d->by);
    value_put_bool(value_set(v, "ok"), d->rc == ERR_OK);
    value_set_text(v, "code", err_name(d->rc));
    value_set_text(v, "error", d->error);
    value_set_text(v, "notes", d->notes);
    value_set_number(v, "instructions", (double)d->instructions);
    value_set_number(v, "elapsed_us", (double)d->elapsed_ns / 1000);
    if (d->left_out > 0)
        value_set_number(v, "left_out", d->left_out);
    struct value *list = value_set_list(v, "proposals");
    for (unsigned i = 0; i < d->count; i++)
        if (wants_proposal(f, &d->proposals[i]))
            put_proposal(n, value_add(list), &d->proposals[i]);
}

/* Lists decisions, the newest first. */
NODE_CLUSTER_COMMAND(decisions)
{
    const struct filter f = { .region = value_get_u64(arguments, "region", 0),
                              .store = value_get_u64(arguments, "store", 0),
                              .kind = value_get_bytes(arguments, "kind", BYTES("")),
                              .refused = value_get_bool(arguments, "refused", false) };
    struct bytes by = value_get_bytes(arguments, "by", BYTES(""));
    double limit = value_get_number(arguments, "limit", PD_DECISIONS_KEPT);
    double since_ms = value_get_number(arguments, "since_ms", 0);
    const struct pd_decision *d;
    (void)durable, (void)e;
    if (since_ms < 0) /* so long before now */
        since_ms += (double)hlc_physical(region_hlc(n->regions));
    value_put_list(ret);
    for (unsigned back = 0; (d = pd_decision(n->pd, back)) != NULL; back++) {
        if ((double)d->last_ms < since_ms || !bytes_starts_with(BYTES(d->by), by) ||
            !wants_decision(&f, d))
            continue;
        struct value *v = value_add(ret);
        put_decision(n, v, d, &f);
        value_set_number(v, "repeats", (double)d->repeats);
        value_set_number(v, "last_ms", (double)d->last_ms);
        value_set_bool(v, "is_repeat", pd_decision_is_repeat(n->pd, d));
        if ((double)ret->count >= limit)
            break;
    }
    return ERR_OK;
}

/* Returns the newest decision: a plan of the policies, or a change that a user has asked for. */
NODE_CLUSTER_COMMAND(plan)
{
    const struct pd_decision *d = pd_decision(n->pd, 0);
    (void)arguments, (void)durable, (void)e;
    if (d != NULL) {
        put_decision(n, ret, d, &(struct filter){ 0 });
        return ERR_OK;
    }
    value_put_map(ret);
    value_put_bool(value_set(ret, "ok"), false);
    value_set_text(ret, "notes", "the policies have not been asked yet");
    value_put_list(value_set(ret, "proposals"));
    return ERR_OK;
}
