/* Votes of uninitialized replicas (uninitialized.h). */
#include "uninitialized.h"

#include <stdlib.h>

#include "base/container.h"
#include "base/must.h"
#include "region_int.h"

struct region_uninit {
    struct region_log_state logged;
    /* The replica does not vote before rs->ticks has reached this value. It may have promised a leader not to vote, and
     * by then that promise has ended. */
    uint64_t silent_until;
    unsigned votes_writing; /* number of votes that are being written */
    bool taken;             /* by region_uninit_take(): freed when the last vote is written */
};

/* A vote that is being written, and the response for the candidate. */
struct region_vote {
    struct region_store *rs;
    struct region_uninit *uninit;
    struct storage_records *records;
    uint64_t region, store;
    struct raft_hs hs;
    struct raft_msg answer;
    struct env_job job;
    err_t rc;
    struct err error;
};

static void uninit_free(struct region_uninit *u)
{
    region_log_state_free(&u->logged);
    free(u);
}

/* Returns the uninitialized replica of the region. Adds one if there is none. */
static struct region_uninit *uninit_of(struct region_store *rs, uint64_t region)
{
    struct region_uninit *u = map_get_u64(&rs->uninit, region);
    if (u != NULL)
        return u;
    u = must_calloc(1, sizeof *u);
    must(map_put_u64(&rs->uninit, region, u, NULL));
    return u;
}

void region_uninit_add(struct region_store *rs, const struct storage_region_state *group)
{
    struct region_uninit *u = uninit_of(rs, group->region);
    region_log_state_free(&u->logged);
    region_log_state_copy(&u->logged, group);
    u->silent_until = rs->ticks + rs->config.election_ticks;
}

struct region_log_state region_uninit_take(struct region_store *rs, uint64_t region)
{
    struct region_uninit *u = map_remove_u64(&rs->uninit, region);
    if (u == NULL)
        return (struct region_log_state){ 0 };
    struct region_log_state logged = u->logged;
    u->logged = (struct region_log_state){ 0 };
    u->taken = true;
    if (u->votes_writing == 0)
        uninit_free(u);
    return logged;
}

static bool has_log(const struct region_uninit *u)
{
    return u != NULL && u->logged.nruns > 0;
}

bool region_uninit_has_log(const struct region_store *rs, uint64_t region)
{
    bool any = false;
    if (region != 0)
        return has_log(map_get_u64(&rs->uninit, region));
    map_for_each(entry, &rs->uninit)
        any = any || has_log(entry->value);
    return any;
}

/* Returns the term of entry `index`, or 0 if the log ends before it. `index` must be at least the log's base. */
static raft_term term_at(const struct region_log_state *logged, raft_index index)
{
    if (index <= logged->base)
        return logged->base_term;
    for (uint32_t i = 0; i < logged->nruns; i++)
        if (index <= logged->runs[i].last)
            return logged->runs[i].term;
    return 0;
}

bool region_uninit_needs_later_snapshot(const struct region_store *rs, uint64_t region,
                                        raft_index index, raft_term term)
{
    const struct region_uninit *u = map_get_u64(&rs->uninit, region);
    if (u == NULL || index >= u->logged.base)
        return false;
    /* A lower index has a later term only after `flotilla recover`, which makes the old log worthless. But the engine
     * must have no older replica any more: a start would find its applied index beyond the end of the new log. */
    return term <= u->logged.base_term || region_install_may_have_old_rows(rs, region);
}

bool region_uninit_has_lost_rows(const struct region_store *rs, uint64_t region)
{
    const struct region_uninit *u = map_get_u64(&rs->uninit, region);
    return u != NULL && u->logged.last > 0; /* only a replica that once had rows has a log */
}

/* ---- Voting ------------------------------------------------------------------------------- */

static void send_response(struct region_store *rs, uint64_t store, uint64_t region,
                          const struct raft_msg *m)
{
    region_send_to(rs, store, &(struct region_message){ .region_id = region, .raft = *m });
}

/* Makes the vote durable, in the LOG lane. */
static void vote_run(struct env_job *job)
{
    struct region_vote *v = container_of(job, struct region_vote, job);
    v->rc = storage_records_append(v->records, v->region, v->hs, /* no entries */ NULL, 0);
    if (v->rc == ERR_OK)
        v->rc = storage_sync(v->rs->store, v->records, &v->error);
}

/* Sends the vote after it was made durable. */
static void vote_done(struct env_job *job)
{
    struct region_vote *v = container_of(job, struct region_vote, job);
    struct region_store *rs = v->rs;
    if (v->rc == ERR_OK && !rs->closing)
        send_response(rs, v->store, v->region, &v->answer);
    else if (v->rc != ERR_OK && storage_health(rs->store, NULL) != ERR_OK)
        region_fail(rs, v->rc, &v->error);
    if (--v->uninit->votes_writing == 0 && v->uninit->taken)
        uninit_free(v->uninit);
    storage_records_free(v->records);
    free(v);
}

/* Writes the vote, and sends the response `yes` when the vote is durable. If the vote cannot be written, there is no
 * response, and the candidate repeats its request. */
static void write_vote(struct region_store *rs, uint64_t store, uint64_t region,
                       struct region_uninit *u, const struct raft_msg *yes)
{
    struct region_vote *v = malloc(sizeof *v);
    if (v == NULL)
        return;
    *v = (struct region_vote){ .rs = rs,
                               .uninit = u,
                               .records = storage_records_new(rs->store),
                               .region = region,
                               .store = store,
                               .hs = u->logged.hs,
                               .answer = *yes,
                               .job = { .run = vote_run, .done = vote_done } };
    u->votes_writing++;
    region_run_job(rs, rs->lanes.log, &v->job);
}

static bool candidate_is_up_to_date(const struct region_log_state *logged, const struct raft_msg *m)
{
    raft_term last_term =
        logged->nruns > 0 ? logged->runs[logged->nruns - 1].term : logged->base_term;
    return m->log_term > last_term || (m->log_term == last_term && m->index >= logged->last);
}

void region_uninit_vote(struct region_store *rs, uint64_t store, const struct region_message *in)
{
    const struct raft_msg *m = &in->raft;
    struct region_uninit *u = uninit_of(rs, in->region_id);
    struct raft_hs *hs = &u->logged.hs;
    if (rs->ticks < u->silent_until)
        return;
    bool is_pre_vote = m->type == RAFT_MSG_PREVOTE;
    bool free_to_vote = m->term > hs->term ||
                        (m->term == hs->term && (hs->vote == m->from || hs->vote == RAFT_NONE));
    struct raft_msg out = { .type = is_pre_vote ? RAFT_MSG_PREVOTE_RESP : RAFT_MSG_VOTE_RESP,
                            .from = m->to,
                            .to = m->from,
                            .term = m->term,
                            .commit = hs->commit,
                            .commit_term = term_at(&u->logged, hs->commit) };
    if (!free_to_vote || !candidate_is_up_to_date(&u->logged, m)) {
        /* a replica that has no term yet responds with the candidate's */
        out.term = hs->term > 0 ? hs->term : m->term;
        out.reject = true;
        send_response(rs, store, in->region_id, &out);
    } else if (is_pre_vote) { /* a pre-vote is not binding, so nothing is written */
        send_response(rs, store, in->region_id, &out);
    } else {
        out.commit = out.commit_term = 0; /* a granted vote has no commit index (raft/vote.c) */
        *hs = (struct raft_hs){ m->term, m->from, hs->commit };
        write_vote(rs, store, in->region_id, u, &out);
    }
}

void region_uninit_close(struct region_store *rs)
{
    map_for_each(entry, &rs->uninit)
        uninit_free(entry->value);
    map_free(&rs->uninit);
}
