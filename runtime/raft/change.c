/* Adopts a committed change of configuration. Remaining members keep their progress, and a removed leader steps down
 * (RAFT_STEP_DOWN_ON_REMOVAL).
 *
 * conf.c computes configurations; change_allowed() in leader.c says when a change may be proposed. */
#include "raft_int.h"

/* Replaces the configuration. `added`: mask of the new members. A new member counts as active until the next check of
 * the quorum. The leader first probes it with the last log entry; its rejection shows which entries it lacks. */
static err_t replace_conf(struct raft *r, const struct raft_conf *conf, uint16_t added)
{
    /* + 1: the size must not be 0, for which mem() returns NULL */
    struct raft_peer *peers = r->cfg.mem(r->cfg.mem_ctx, NULL, (conf->n + 1u) * sizeof *peers);
    uint16_t granted = 0, rejected = 0;
    if (peers == NULL)
        return ERR_NOMEM;
    for (unsigned i = 0; i < conf->n; i++) {
        int old_place = conf_find(&r->conf, conf->id[i]);
        raft_index last = raft_log_last(&r->log);
        peers[i] = (struct raft_peer){ .next = last > 1 ? last : 1, .active = true };
        if (old_place < 0)
            continue;
        /* an election may be under way: move the member's vote from its old bit of the masks to bit i */
        granted |= (uint16_t)((r->granted >> old_place & 1) << i);
        rejected |= (uint16_t)((r->rejected >> old_place & 1) << i);
        if (added & conf_bit(i)) /* removed and re-added by one change: its progress is reset */
            continue;
        peers[i] = r->peers[old_place];
        r->peers[old_place].flight.ring = NULL; /* it belongs to peers[i] now */
    }
    for (unsigned i = 0; i < r->conf.n; i++)
        r->cfg.mem(r->cfg.mem_ctx, r->peers[i].flight.ring, 0);
    r->cfg.mem(r->cfg.mem_ctx, r->peers, 0);
    r->peers = peers;
    r->conf = *conf;
    r->granted = granted;
    r->rejected = rejected;
    raft_check_conf(r);
    return ERR_OK;
}

/* A leader that was removed, or became a learner, transfers its leadership to the most advanced active voter before it
 * steps down. Before the transfer, an append tells this voter that the removal is committed. Otherwise it might still
 * need the vote of the removed leader to win the election. */
static void transfer_before_removal(struct raft *r)
{
    int best = -1;
    for (unsigned i = 0; i < r->conf.n; i++)
        if ((r->conf.voters & conf_bit(i)) && r->conf.id[i] != r->cfg.id && r->peers[i].active &&
            (best < 0 || r->peers[i].match > r->peers[best].match))
            best = (int)i;
    if (best < 0)
        return;
    raft_leader_send(r, (unsigned)best, /* even_if_empty */ true);
    r->transfers++;
    raft_leader_send_timeout_now(r, r->conf.id[best]);
}

err_t raft_apply_conf(struct raft *r, const struct raft_cc *cc, struct raft_conf *ret)
{
    struct raft_conf conf;
    uint16_t added = 0;
    if (r->why_broken != NULL)
        return ERR_DATA_LOSS;
    err_t rc = raft_reserve(r, /* runs */ 0);
    if (rc != ERR_OK)
        return rc;
    /* `overtaken`: a newer snapshot has arrived while this entry was being applied */
    if (r->log.overtaken != 0)
        /* the configuration came with a snapshot, which includes this change */
        return ERR_FAILED_PRECONDITION;
    const char *why = conf_apply(&r->conf, cc, &conf, &added);
    if (why != NULL) {
        raft_break(r, why);
        return ERR_INVALID_ARGUMENT;
    }
    rc = replace_conf(r, &conf, added);
    if (rc != ERR_OK)
        return rc;
    if (ret != NULL)
        *ret = conf;
    if (r->role != RAFT_LEADER)
        return ERR_OK;
    /* this leader was removed, or has become a learner */
    if (raft_self(r) == NULL || conf_in(&r->conf, r->conf.learners, r->cfg.id)) {
        if (raft_flag(r, RAFT_STEP_DOWN_ON_REMOVAL)) {
            if (raft_flag(r, RAFT_TRANSFER_ON_REMOVAL))
                transfer_before_removal(r);
            raft_role_become_follower(r, r->term, RAFT_NONE);
        }
    } else if (r->conf.voters != 0) {
        raft_leader_conf_changed(r);
    }
    raft_check(r);
    return ERR_OK;
}
