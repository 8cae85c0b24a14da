#include "run_operators.h"

#include <stdio.h>
#include <string.h>

#include "node_int.h"
#include "region/merge.h"
#include "reports.h"

/* How long a region is watched for the effect of an operator: TRANSFER_NS for a leader transfer, which Raft gives up
 * after one second, and WATCH_NS for all others. */
#define WATCH_NS    (UINT64_C(10) * 1000000000)
#define TRANSFER_NS (UINT64_C(2) * 1000000000)
#define REPEAT_NS   (UINT64_C(250) * 1000000) /* between the attempts of a transfer */

void node_operators_reset(struct node_operators *o)
{
    memset(o->received, 0, sizeof o->received);
    o->refused_count = 0;
    for (size_t i = 0; i < o->watched_count; i++)
        o->watched[i].transfer = 0; /* the new PD leader does not know the ids of the former one */
}

/* ---- Running ------------------------------------------------------------------------------ */

static err_t do_split(struct node_operators *o, const struct pd_operator *op, struct err *e)
{
    uint64_t peers[RAFT_MAX_PEERS];
    for (unsigned i = 0; i < op->peer_count; i++)
        peers[i] = op->peers[i].peer;
    return region_split(o->regions, op->region, (struct region_epoch){ op->conf_ver, op->version },
                        op->key, op->right, peers, op->peer_count, e);
}

static err_t do_change_peers(struct node_operators *o, const struct pd_operator *op, struct err *e)
{
    static const enum raft_cc_kind kinds[] = { [PD_ROLE_VOTER] = RAFT_CC_VOTER,
                                               [PD_ROLE_LEARNER] = RAFT_CC_LEARNER,
                                               [PD_ROLE_REMOVED] = RAFT_CC_REMOVE };
    struct region_peer_change changes[RAFT_MAX_PEERS];
    for (unsigned i = 0; i < op->peer_count; i++)
        changes[i] = (struct region_peer_change){ kinds[op->peers[i].role], op->peers[i].peer,
                                                  op->peers[i].store };
    return region_change_peers(o->regions, op->region,
                               (struct region_epoch){ op->conf_ver, op->version }, changes,
                               op->peer_count, e);
}

static err_t start_transfer(struct node_operators *o, uint64_t region, uint64_t store,
                            struct err *e)
{
    err_t rc = region_merge_check_transfer(o->regions, region, store, e);
    return rc == ERR_OK ? region_transfer(o->regions, region, store, e) : rc;
}

static err_t do_transfer(struct node_operators *o, const struct pd_operator *op,
                         const struct region_info *info, struct err *e)
{
    if (info->conf_ver != op->conf_ver || info->version != op->version)
        return err_set(e, ERR_EPOCH_NOT_MATCH, "the region has changed");
    return start_transfer(o, op->region, op->store, e);
}

static err_t run_operator(struct node_operators *o, const struct pd_operator *op,
                          const struct region_info *info, struct err *e)
{
    switch (op->kind) {
    case PD_OPERATOR_SPLIT:
        return do_split(o, op, e);
    case PD_OPERATOR_CHANGE_PEERS:
        return do_change_peers(o, op, e);
    case PD_OPERATOR_TRANSFER_LEADER:
        return do_transfer(o, op, info, e);
    case PD_OPERATOR_MERGE:
        return region_merge(o->regions, op->region,
                            (struct region_epoch){ op->conf_ver, op->version },
                            (struct region_epoch){ op->right_conf_ver, op->right_version }, e);
    case PD_OPERATOR_DELETE_REPLICA:
        /* In this operator, `store` is the id of the removed peer, not of a store. `conf_ver` 0: the region was merged
         * into another one. */
        region_removed(o->regions, op->region, op->store,
                       op->conf_ver != 0 ? op->conf_ver : REGION_ENDED);
        return ERR_OK;
    }
    return ERR_OK;
}

/* Remembers the region's state, so that node_operators_changed() notices the effect of the operator. */
static void watch_region(struct node_operators *o, const struct pd_operator *op,
                         const struct region_info *info, uint64_t now)
{
    bool transfer = op->kind == PD_OPERATOR_TRANSFER_LEADER;
    if (o->watched_count == NODE_OPERATORS_KEPT)
        return; /* not watched, but the next heartbeat is sent within a second anyway */
    o->watched[o->watched_count++] =
        (struct node_operators_watch){ .region = info->id,
                                       .conf_ver = info->conf_ver,
                                       .version = info->version,
                                       .leader = info->leader_store,
                                       .term = info->term,
                                       .until = now + (transfer ? TRANSFER_NS : WATCH_NS),
                                       .transfer = transfer ? op->id : 0,
                                       .to = op->store,
                                       .repeat_at = now + REPEAT_NS };
}

/* Repeats a transfer that its target has declined. A replica declines for one election timeout after it was opened
 * (raft/vote.c), and a move promotes a new replica sooner than that. A transfer that is still unanswered is not
 * repeated, because the region accepts no writes while it waits. */
static void repeat_declined_transfer(struct node_operators *o, struct node_operators_watch *w,
                                     const struct region_info *info, uint64_t now)
{
    if (w->transfer == 0 || w->repeat_at == 0 || now < w->repeat_at || now + REPEAT_NS > w->until)
        return;
    bool repeated = !info->transferring && start_transfer(o, w->region, w->to, NULL) == ERR_OK;
    w->repeat_at = repeated ? now + REPEAT_NS : 0;
}

/* Reports an operator that was refused, or a transfer that has failed, with the next heartbeat. */
static void report_refused(struct node_operators *o, uint64_t id, err_t rc, const char *why)
{
    if (o->refused_count == NODE_OPERATORS_REFUSED)
        return; /* not reported, so the operator times out */
    struct pd_operator_result *out = &o->refused[o->refused_count++];
    *out = (struct pd_operator_result){ .id = id, .rc = rc };
    snprintf(out->text, sizeof out->text, "%s", why);
}

/* No rule covers a dropped namespace, so a new replica could bring its rows to a store that was forbidden. */
static bool waits_for_purge(const struct node_operators *o, const struct pd_operator *op)
{
    bool adds = false;
    for (unsigned i = 0; op->kind == PD_OPERATOR_CHANGE_PEERS && i < op->peer_count; i++)
        adds = adds || op->peers[i].store != 0;
    return adds && o->node != NULL &&
           node_pd_client_metadata(o->node->pd_client)->admissions.newest != 0 &&
           !o->node->hooks->is_purged(o->node, op->region);
}

void node_operators_run(struct node_operators *o, const struct pd_operator *op, uint64_t now)
{
    struct region_info info;
    struct err e = { 0 };
    /* DELETE_REPLICA has the id 0: it runs each time, and its errors are not reported. */
    for (size_t i = 0; i < NODE_OPERATORS_KEPT; i++)
        if (op->id != 0 && o->received[i] == op->id)
            return; /* the PD leader repeats an operator until a report shows its result */
    if (waits_for_purge(o, op))
        return; /* the next response has the operator again */
    if (op->id != 0)
        o->received[o->next++ % NODE_OPERATORS_KEPT] = op->id;
    err_t rc = region_info(o->regions, op->region, &info);
    if (rc == ERR_OK)
        rc = run_operator(o, op, &info, &e);
    else
        err_set(&e, rc, "the store has no replica of the region");
    logger_info(o->log, "an operator of the PD leader", logger_u64("kind", op->kind),
                logger_u64("region", op->region),
                logger_text("outcome", rc == ERR_OK ? "begun" : e.msg));
    if (rc == ERR_OK)
        watch_region(o, op, &info, now);
    else if (op->id != 0)
        report_refused(o, op->id, rc, e.msg);
}

/* ---- Reporting ---------------------------------------------------------------------------- */

void node_operators_put_results(struct node_operators *o, struct buf *out)
{
    for (size_t i = 0; i < o->refused_count; i++)
        pd_operator_result_put(out, PD_HEARTBEAT_OPERATOR_RESULT, &o->refused[i]);
    o->refused_count = 0;
}

bool node_operators_changed(struct node_operators *o, uint64_t now)
{
    bool changed = o->refused_count > 0;
    for (size_t i = o->watched_count; i-- > 0;) {
        struct node_operators_watch *w = &o->watched[i];
        struct region_info info = { 0 };
        /* without a replica here `info` stays 0, which counts as a change */
        (void)!region_info(o->regions, w->region, &info);
        bool region_changed = info.conf_ver != w->conf_ver || info.version != w->version ||
                              info.leader_store != w->leader || info.term != w->term;
        changed = changed || region_changed;
        /* The region has entered joint consensus, and leaves it without another operator. Keep watching it until it has
         * left. */
        if (region_changed && node_reports_is_in_joint_change(&info)) {
            w->conf_ver = info.conf_ver;
            w->version = info.version;
            w->leader = info.leader_store;
            w->term = info.term;
            continue;
        }
        if (!region_changed && now < w->until) {
            repeat_declined_transfer(o, w, &info, now);
            continue;
        }
        /* A transfer that has failed is reported. Without the report the PD leader would treat the
         * region as busy for much longer. */
        if (!region_changed && w->transfer != 0) {
            report_refused(o, w->transfer, ERR_DEADLINE_EXCEEDED,
                           "the other replica did not become the leader");
            changed = true;
        }
        *w = o->watched[--o->watched_count]; /* stops watching the region */
    }
    return changed;
}
