/* Asks other stores for the terms of their voters, and answers their questions (read_rounds.h). */
#include "region_int.h"

#include <assert.h>

#include "base/codec.h"
#include "base/container.h"
#include "base/duration.h"
#include "base/must.h"
#include "base/u64.h"
#include "raft/quorum.h"

/* A store is late after two round trips and this time. A shorter one would often wake an idle loop for nothing. */
#define PATIENCE_NS (10 * MS)

void region_store_allow_rounds(struct region_store *rs, bool allow)
{
    rs->rounds.are_allowed = allow;
}

bool region_rounds_are_used(const struct region_store *rs)
{
    return rs->rounds.are_allowed && rs->config.without_leases;
}

/* ---- Asking ------------------------------------------------------------------------------- */

/* A store whose round trip is not known, such as one behind a relay, counts as one tick away. */
static uint64_t round_trip_ns(struct region_store *rs, struct region_link *link)
{
    const struct region_transport *t = &rs->config.transport;
    struct region_rounds_link *l = &link->rounds;
    if (l->round_trip_ns == 0 || l->measured_at != rs->ticks) {
        uint64_t ns = t->round_trip_ns != NULL ? t->round_trip_ns(t->user, link->store) : 0;
        l->round_trip_ns = ns != 0 ? ns : rs->ticker.period_ns;
        l->measured_at = rs->ticks;
    }
    return l->round_trip_ns;
}

/* Returns the place of the nearest one among `voters`, a mask that is not empty. */
static unsigned nearest(struct region_store *rs, struct region_link *const *links, unsigned voters)
{
    unsigned best = (unsigned)__builtin_ctz(voters);
    for (unsigned i = best + 1; voters >> i != 0; i++)
        if ((voters >> i & 1) != 0 && round_trip_ns(rs, links[i]) < round_trip_ns(rs, links[best]))
            best = i;
    return best;
}

bool region_rounds_ask(struct region *r)
{
    struct region_store *rs = r->rs;
    const struct raft_conf *conf = &r->meta.conf;
    struct region_link *links[RAFT_MAX_PEERS];
    uint16_t voters = region_rounds_are_used(rs) ? raft_read_voters(r->raft) : 0;
    uint16_t self = 0, reachable = 0, punctual = 0;
    for (unsigned i = 0; i < conf->n; i++) {
        uint16_t bit = voters & (uint16_t)(1u << i);
        if (conf->id[i] == r->peer) {
            self = bit;
        } else if (bit != 0) {
            links[i] = region_link_of(rs, r->meta.store[i]);
            if (links[i]->lost || links[i]->rounds.question.len == REGION_QUESTION_MAX)
                continue;
            reachable |= bit;
            punctual |= links[i]->rounds.is_late ? 0 : bit;
        }
    }
    uint16_t asked = 0;
    if (quorum_has(conf->voters, conf->outgoing, self | punctual))
        while (!quorum_has(conf->voters, conf->outgoing, self | asked))
            asked |= (uint16_t)(1u << nearest(rs, links, punctual & ~asked));
    else if (quorum_has(conf->voters, conf->outgoing, self | reachable))
        asked = reachable;
    for (unsigned i = 0; i < conf->n; i++)
        if ((asked >> i & 1) != 0) {
            uint8_t id[REGION_QUESTION_ITEM];
            store_u64(id, r->meta.id);
            must_append(&links[i]->rounds.question, bytes_from(id, sizeof id));
            region_send_empty_batch(rs, links[i]);
        }
    return asked != 0;
}

static void await_answer(struct region_store *rs, struct region_link *link)
{
    if (rs->closing)
        return;
    link->rounds.awaited = link->rounds.asked;
    env_timer_start(rs->env, &link->rounds.timer, 2 * round_trip_ns(rs, link) + PATIENCE_NS);
}

static void answer_is_late(struct env_timer *timer)
{
    struct region_rounds_link *l = container_of(timer, struct region_rounds_link, timer);
    l->is_late = true;
    list_for_each(node, &l->rs->awake)
        region_read_ask_again(container_of(node, struct region, awake));
}

/* ---- Batches ------------------------------------------------------------------------------ */

/* The terms are looked up as late as this, because one answer stands for all questions of the turn. */
static struct bytes look_up_voters(struct region_store *rs, struct bytes regions)
{
    struct buf *answer = &rs->rounds.answer;
    buf_clear(answer);
    for (size_t at = 0; at < regions.len; at += REGION_QUESTION_ITEM) {
        uint8_t item[REGION_ANSWER_ITEM] = { 0 };
        const struct region *r = region_find(rs, load_u64(regions.data + at));
        memcpy(item, regions.data + at, REGION_QUESTION_ITEM);
        if (r != NULL && !raft_broken(r->raft)) {
            store_u64(item + 8, r->peer);
            store_u64(item + 16, raft_term_now(r->raft));
        }
        must_append(answer, bytes_from(item, sizeof item));
    }
    return buf_bytes(answer);
}

void region_rounds_report(struct region_store *rs, struct region_link *link,
                          struct region_store_status *status)
{
    struct region_rounds_link *l = &link->rounds;
    if (l->question.len > 0) {
        l->asked = rs->rounds.last;
        status->question = (struct region_round){ l->asked, buf_bytes(&l->question) };
        buf_clear(&l->question);
        if (!l->is_late && !env_timer_active(&l->timer))
            await_answer(rs, link);
    }
    if (l->unanswered.len > 0) {
        status->answer =
            (struct region_round){ l->their_round, look_up_voters(rs, buf_bytes(&l->unanswered)) };
        buf_clear(&l->unanswered);
        l->their_round = 0;
    }
}

static void receive_question(struct region_store *rs, struct region_link *link,
                             struct region_round question)
{
    struct region_rounds_link *l = &link->rounds;
    if (l->unanswered.len + question.items.len > REGION_QUESTION_MAX)
        return; /* as if it was lost */
    must_append(&l->unanswered, question.items);
    l->their_round = u64_max(l->their_round, question.number);
    region_send_empty_batch(rs, link);
}

static void receive_answer(struct region_store *rs, struct region_link *link,
                           struct region_round answer)
{
    struct region_rounds_link *l = &link->rounds;
    if (answer.number > l->asked)
        return; /* its question is from before a restart */
    if (answer.number == l->asked)
        env_timer_stop(rs->env, &l->timer);
    else if (answer.number >= l->awaited)
        await_answer(rs, link);
    for (size_t at = 0; at < answer.items.len; at += REGION_ANSWER_ITEM) {
        const uint8_t *item = answer.items.data + at;
        struct region *r = region_find(rs, load_u64(item));
        if (r == NULL)
            continue;
        raft_id peer = load_u64(item + 8);
        bool is_member = peer == region_meta_peer(&r->meta, link->store);
        region_read_answered(r, is_member ? peer : RAFT_NONE, load_u64(item + 16), answer.number);
    }
}

void region_rounds_receive(struct region_store *rs, struct region_link *link,
                           const struct region_store_status *status)
{
    link->rounds.is_late = false;
    if (status->question.items.len > 0)
        receive_question(rs, link, status->question);
    if (status->answer.items.len > 0)
        receive_answer(rs, link, status->answer);
}

/* ---- Opening and closing ------------------------------------------------------------------ */

void region_rounds_link_open(struct region_store *rs, struct region_rounds_link *link)
{
    link->rs = rs;
    link->timer.fire = answer_is_late;
}

void region_rounds_link_close(struct region_rounds_link *link)
{
    assert(!env_timer_active(&link->timer));
    buf_free(&link->question);
    buf_free(&link->unanswered);
}

void region_rounds_stop(struct region_store *rs)
{
    assert(rs->closing);
    for (size_t i = 0; i < rs->links.count; i++)
        env_timer_stop(rs->env, &rs->links.items[i]->rounds.timer);
}
