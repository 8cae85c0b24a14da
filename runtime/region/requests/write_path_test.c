/* Traces writes through a group of three stores: the order of their steps, and the number of their messages. */
#include "testing/fixture.inc"

#include "region/message.h"
#include "region_int.h"

/* The steps of a write on one store. */
enum step { APPEND_SENT, SYNCED, ACKNOWLEDGED, COMMITTED, APPLIED, STEPS };

/* What has happened to the log entries from `index` on. Turns of the simulation are numbered from 1; 0: not yet. */
struct trace {
    struct cluster *cluster;
    raft_index index;
    uint64_t turn; /* the last one that has run */
    struct trace_of_store {
        uint64_t turn_of[STEPS]; /* APPEND_SENT: by the leader, to this store */
        uint64_t syncs_before;
        unsigned appends; /* messages with entries that were sent to this store */
    } stores[MEMBERS];
    struct list seen; /* struct parcel: batches on the way that the trace has recorded */
};

/* Begins a trace of the next writes, after a first write has made the group's logs equal. Returns the leader. */
static struct machine *trace_begin(struct trace *t, struct cluster *c)
{
    struct machine *m = leader(c);
    struct region_info info;
    c->in_order = true;
    CHECK_EQ(put_now(c, m, "k", "v"), ERR_OK);
    run_for(c, SECOND);
    /* A write may have to save a new upper bound for stamps, which may cost an extra sync. This write does that if it
     * is due, so that the traced writes need not. */
    CHECK_EQ(put_now(c, m, "k", "v"), ERR_OK);
    run_for(c, 10 * MS);
    CHECK_EQ(region_info(m->regions, REGION_SYSTEM, &info), ERR_OK);
    *t = (struct trace){ .cluster = c, .index = info.last + 1 };
    list_init(&t->seen);
    for (unsigned i = 0; i < MEMBERS; i++)
        t->stores[i].syncs_before = region_stats(c->machines[i].regions)->sync_us.count;
    return m;
}

/* Records the current turn for a step, if the step is done and has no turn yet. */
static void record(struct trace *t, uint64_t store, enum step step, bool is_done)
{
    uint64_t *turn = &t->stores[store - 1].turn_of[step];
    if (is_done && *turn == 0)
        *turn = t->turn;
}

static void record_messages(struct trace *t, const struct parcel *p)
{
    struct region_batch_reader reader = { 0 };
    struct region_message m;
    struct err e = { 0 };
    CHECK_OK(region_batch_open(&reader, buf_bytes(&p->body), &e), e);
    while (region_batch_next(&reader, &m, &e) == ERR_OK) {
        bool has_entries = m.raft.type == RAFT_MSG_APP && m.raft.nents > 0;
        t->stores[p->to - 1].appends += has_entries;
        record(t, p->to, APPEND_SENT, has_entries);
        record(t, p->from, ACKNOWLEDGED,
               m.raft.type == RAFT_MSG_APP_RESP && !m.raft.reject && m.raft.index >= t->index);
    }
    region_batch_reader_free(&reader);
}

/* Runs one turn, and records what has happened in it. */
static void trace_turn(struct trace *t)
{
    struct cluster *c = t->cluster;
    CHECK(sim_world_turn(any_running(c)->world));
    t->turn++;
    list_for_each(node, &c->on_the_way)
        record_messages(t, container_of(node, struct parcel, node));
    list_splice(&t->seen, &c->on_the_way);
    for (unsigned i = 0; i < MEMBERS; i++) {
        struct machine *m = &c->machines[i];
        struct region_info info;
        CHECK_EQ(region_info(m->regions, REGION_SYSTEM, &info), ERR_OK);
        record(t, m->id, SYNCED,
               region_stats(m->regions)->sync_us.count > t->stores[i].syncs_before);
        record(t, m->id, COMMITTED, info.committed >= t->index);
        record(t, m->id, APPLIED, info.applied >= t->index);
    }
}

/* Runs until the write is answered, and then until the slowest store has it too. Returns the turn of the answer. */
static uint64_t trace_until_done(struct trace *t, struct machine *m, const struct put *p)
{
    while (!p->done)
        trace_turn(t);
    CHECK_EQ(p->write.rc, ERR_OK);
    uint64_t answered = t->turn;
    for (uint64_t end = env_now(m->env) + 200 * MS; env_now(m->env) < end;)
        trace_turn(t);
    list_splice(&t->cluster->on_the_way, &t->seen); /* cluster_free() frees them */
    return answered;
}

/* Traces one write. `sync_ms`: how long a sync takes on the leader, and on each of the two followers. */
static void check_order(const unsigned sync_ms[MEMBERS])
{
    struct cluster *c = cluster_new(1);
    struct trace t;
    struct put p;
    struct machine *m = trace_begin(&t, c);
    const uint64_t *turns[MEMBERS]; /* the leader's come first */
    for (unsigned i = 0; i < MEMBERS; i++) {
        uint64_t at = (m->id - 1 + i) % MEMBERS;
        sim_world_stall_lane(c->machines[at].world, ENV_LANE_LOG, sync_ms[i] * MS);
        turns[i] = t.stores[at].turn_of;
    }
    put_start(m, &p, "k", "traced", SECOND);
    uint64_t answered = trace_until_done(&t, m, &p);
    const uint64_t *on_leader = turns[0];
    /* counts the stores on which the leader knows the entry to be durable at the moment when it commits */
    unsigned copies = on_leader[SYNCED] <= on_leader[COMMITTED];
    for (unsigned i = 1; i < MEMBERS; i++) {
        const uint64_t *on_follower = turns[i];
        CHECK(on_follower[APPEND_SENT] != 0);
        CHECK(on_follower[APPEND_SENT] < on_leader[SYNCED]); /* all three sync at the same time */
        CHECK(on_follower[APPEND_SENT] < on_follower[SYNCED]);
        CHECK(on_follower[SYNCED] <= on_follower[ACKNOWLEDGED]);
        CHECK(on_leader[COMMITTED] < on_follower[COMMITTED]);
        copies += on_follower[ACKNOWLEDGED] < on_leader[COMMITTED];
    }
    CHECK_EQ(copies, 2); /* a majority, and the leader does not wait for more */
    CHECK(on_leader[COMMITTED] <= on_leader[APPLIED]);
    CHECK(on_leader[APPLIED] <= answered);
    cluster_free(c);
}

TEST(write_is_sent_synced_acknowledged_committed_applied_and_answered_in_this_order)
{
    static const unsigned sync_ms[][MEMBERS] = { { 10, 30, 50 }, { 30, 10, 50 }, { 50, 30, 10 } };
    for (size_t i = 0; i < sizeof sync_ms / sizeof *sync_ms; i++)
        check_order(sync_ms[i]);
}

/* Proposes 1,000 values of `size` bytes in one turn. Each follower must get them in one append for each MiB. */
static void check_appends(size_t size)
{
    enum { WRITES = 1000, MIB = 1 << 20 };
    struct cluster *c =
        cluster_with_segments(2, MEMBERS, /* behind_max */ 0, /* segment_bytes */ 8 * MIB);
    struct put *puts = calloc(WRITES, sizeof *puts);
    struct buf *bodies = calloc(WRITES, sizeof *bodies);
    struct trace t;
    struct machine *m = trace_begin(&t, c);
    size_t bytes = 0;
    for (unsigned i = 0; i < WRITES; i++) {
        big_start(m, &puts[i], &bodies[i], size);
        bytes += bodies[i].len;
    }
    (void)trace_until_done(&t, m, &puts[WRITES - 1]);
    for (unsigned i = 0; i < MEMBERS; i++)
        if (&c->machines[i] != m)
            CHECK(t.stores[i].appends >= 1 && t.stores[i].appends <= (bytes + MIB - 1) / MIB);
    for (unsigned i = 0; i < WRITES; i++) {
        CHECK(puts[i].done && puts[i].write.rc == ERR_OK);
        buf_free(&bodies[i]);
    }
    free(bodies);
    free(puts);
    cluster_free(c);
}

TEST(queued_writes_take_at_most_one_append_for_each_mib)
{
    check_appends(100);
    check_appends(1000);
    check_appends(3000);
    check_appends(10000);
}

TEST(a_single_write_is_sent_before_its_sync_begins_and_a_stop_still_saves_it)
{
    struct cluster *c = cluster_new(1);
    struct trace t;
    struct machine *m = trace_begin(&t, c);
    struct put p;
    const struct region_stats *now = region_stats(m->regions), before = *now;
    put_start(m, &p, "a", "b", SECOND);
    region_store_work(m->regions);
    CHECK_EQ(now->batches_out - before.batches_out, MEMBERS - 1);
    CHECK_EQ(now->sync_began, 0);
    region_log_stop(m->regions);
    wait_for(c, &p);
    CHECK(now->sync_us.count > before.sync_us.count);
    cluster_free(c);
}

TEST_MAIN()
