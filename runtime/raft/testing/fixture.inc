/* One member of a group of three, for the tests of this folder. The test plays the other two. */
#pragma once

#include "raft/raft.h"

#include "base/test.h"

static void ignore_entries(void *ctx, const struct raft_ent *ents, uint32_t n)
{
    (void)ctx, (void)ents, (void)n;
}

/* Implements raft_log_ops.fit: all entries are in memory, and each has one byte. */
static uint32_t fit(void *ctx, raft_id to, raft_index lo, raft_index hi, uint64_t max,
                    uint64_t *bytes)
{
    (void)ctx, (void)to, (void)max;
    *bytes = hi - lo;
    return (uint32_t)(hi - lo);
}

/* Implements raft_log_ops.snapshot. `ctx`: the snapshot to send; NULL: there is none. */
static bool snapshot(void *ctx, raft_id to, struct raft_snap *ret)
{
    (void)to;
    if (ctx == NULL)
        return false;
    *ret = *(const struct raft_snap *)ctx;
    return true;
}

/* Opens member 1 of the group (1, 2, 3). Each digit of `log` is the term of one entry: "1123" has the entries 1 to 4
 * with the terms 1, 1, 2 and 3. A C after a digit makes that entry a configuration change. `snap`: the snapshot
 * that this member can send; NULL: none. */
static struct raft *member_with(struct raft_snap *snap, unsigned flags, raft_term term,
                                raft_index commit, const char *log)
{
    struct raft_run runs[32];
    struct raft_boot boot = { .hs = { .term = term, .commit = commit }, .runs = runs };
    struct raft_cfg cfg = { .id = 1,
                            .election_tick = 10,
                            .heartbeat_tick = 3,
                            .no_jitter = true,
                            .flags = flags,
                            .log = { ignore_entries, fit, snapshot, snap } };
    raft_index index = 0;
    for (; *log != '\0'; log++) {
        bool conf = log[1] == 'C';
        runs[boot.nruns++] = (struct raft_run){ ++index, (raft_term)(*log - '0'), conf };
        log += conf; /* skips the C */
    }
    for (unsigned i = 0; i < 3; i++)
        boot.snap.conf.id[i] = i + 1;
    boot.snap.conf.n = 3;
    boot.snap.conf.voters = 7; /* a mask: all three */
    struct raft *r = NULL;
    CHECK_EQ(raft_open(&cfg, &boot, &r), ERR_OK);
    return r;
}

static struct raft *member(unsigned flags, raft_term term, raft_index commit, const char *log)
{
    return member_with(NULL, flags, term, commit, log);
}

/* Handles every Ready that the node has now. Returns the last message to `to`; its type is
 * RAFT_MSG_TYPES if there is none. */
static struct raft_msg sent(struct raft *r, raft_id to)
{
    struct raft_msg m = { .type = RAFT_MSG_TYPES };
    while (raft_has_ready(r)) {
        const struct raft_ready *rd = raft_ready(r);
        for (uint32_t i = 0; i < rd->nmsgs; i++)
            if (rd->msgs[i].to == to)
                m = rd->msgs[i];
        raft_advance(r);
    }
    return m;
}

static void handle_readys(struct raft *r)
{
    (void)sent(r, RAFT_NONE);
}

/* Passes a message with at most 8 entries to the node. The caller sets only the term and type of each entry. This
 * function numbers the entries from m.index + 1 on, and gives them no data. */
static void step(struct raft *r, struct raft_msg m)
{
    struct raft_ent ents[8];
    CHECK(m.nents <= 8);
    for (uint32_t i = 0; i < m.nents; i++)
        ents[i] = (struct raft_ent){ .term = m.ents[i].term,
                                     .index = m.index + 1 + i,
                                     .type = m.ents[i].type };
    m.ents = ents;
    CHECK_EQ(raft_step(r, &m), ERR_OK);
}

static struct raft_status status(const struct raft *r)
{
    struct raft_status s;
    raft_status(r, &s);
    return s;
}

/* Makes member 1 the leader of term 3, by a vote of member 2. The first entry of this term is not committed yet. */
static struct raft *elect(struct raft *r)
{
    CHECK_EQ(raft_campaign(r), ERR_OK);
    handle_readys(r);
    step(r, (struct raft_msg){ .type = RAFT_MSG_VOTE_RESP, .from = 2, .to = 1, .term = 3 });
    CHECK_EQ(status(r).role, RAFT_LEADER);
    return r;
}

/* Returns member 1 as the leader, with the entries of `log` (member_with()) and a new one that is not committed. */
static struct raft *leader(unsigned flags, const char *log)
{
    return elect(member(flags, /* term */ 2, /* commit */ 0, log));
}
