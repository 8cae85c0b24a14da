/* Messages that arrive too late or at the wrong receiver: which responses stores send, and which changes must not
 * happen. A test whose name begins with d11, for example, is for trap D11 in docs/internals/traps.md. */
#include "base/codec.h"
#include "testing/fixture_change.inc"

static struct machine *another_machine(struct cluster *c, const struct machine *m)
{
    return machine(c, m->id % MEMBERS + 1);
}

/* Removes `peer` of region 1, which is on store `m`. Unless `m` is isolated, waits until its replica is gone. */
static void remove_from(struct cluster *c, struct machine *m, uint64_t peer)
{
    change_one(c, 1, RAFT_CC_LEARNER, peer, 0);
    change_one(c, 1, RAFT_CC_REMOVE, peer, 0);
    run_for(c, SECOND);
    if (!m->isolated)
        settle(c, 1, STORES_1_TO_3 & ~(1u << m->id));
}

/* A member that was down during the merge must find out that its region has ended. The other stores must still know
 * that after a restart. */
TEST(d11_peers_of_a_merged_region_learn_that_it_has_ended)
{
    struct cluster *c = cluster_new(301);
    split_at(c, 1, "k5", 20);
    run_for(c, SECOND);
    struct machine *m = leader(c);
    struct region_message answer, ask = {
        .region_id = 20,
        .conf_ver = 1,
        .version = 2,
        .raft = { .type = REGION_MSG_MEMBER,
                  .from = info_of(m, 20).peers[0].id,
                  .to = info_of(m, 20).peer_id },
    };
    merge(c, 1, 20);
    wait_until_removed(c, 20);
    /* before and after a restart */
    for (int i = 0; i < 2; i++) {
        send_message(m, another_machine(c, m)->id, &ask);
        CHECK(is_sent_soon(m, another_machine(c, m)->id, 20, REGION_MSG_REMOVED, &answer));
        CHECK_EQ(answer.conf_ver, REGION_ENDED);
        CHECK_EQ(answer.raft.to, ask.raft.from);
        restart(m, SIM_CRASH_LOSE);
    }
    cluster_free(c);
}

/* While a store is isolated, its replica is removed, and the store gets a new peer of the region. Messages to the old
 * peer must have no effect on the new one. */
TEST(d20_new_peer_ignores_messages_to_the_old_one)
{
    struct cluster *c = cluster_new(302);
    struct machine *m = leader(c), *f = another_machine(c, m);
    f->isolated = true;
    remove_from(c, f, f->id);
    change_one(c, 1, RAFT_CC_LEARNER, /* peer */ 100, f->id);
    f->isolated = false;
    settle(c, 1, STORES_1_TO_3);
    CHECK_EQ(info_of(f, 1).peer_id, 100);
    raft_term term = info_of(f, 1).term;
    struct region_message heartbeat = {
        .region_id = 1,
        .conf_ver = 1,
        .version = 1,
        .raft = { .type = RAFT_MSG_HEARTBEAT, .from = m->id, .to = f->id, .term = term + 7 },
    };
    send_message(f, m->id, &heartbeat);
    CHECK_EQ(info_of(f, 1).term, term);
    /* the same message to the new peer has an effect */
    heartbeat.raft.to = 100;
    send_message(f, m->id, &heartbeat);
    CHECK_EQ(info_of(f, 1).term, term + 7);
    cluster_free(c);
}

TEST(d21_late_message_does_not_restore_a_removed_peer)
{
    struct cluster *c = cluster_new(303);
    struct machine *m = leader(c), *f = another_machine(c, m);
    struct region_message answer, append = {
        .region_id = 1,
        .conf_ver = 1,
        .version = 1,
        .raft = { .type = RAFT_MSG_APP,
                  .from = m->id,
                  .to = f->id,
                  .term = 9,
                  .index = 5,
                  .log_term = 1 },
    };
    remove_from(c, f, f->id);
    /* an append to the removed peer gets no response, before and after a restart */
    for (int i = 0; i < 2; i++) {
        send_message(f, m->id, &append);
        CHECK(!is_sent(f, m->id, 1, RAFT_MSG_APP_RESP, &answer));
        CHECK_EQ(info_of(f, 1).id, 0);
        restart(f, SIM_CRASH_LOSE);
        run_for(c, SECOND);
    }
    append.raft.to = 100; /* a new peer on this store: only the old one was removed */
    send_message(f, m->id, &append);
    CHECK(is_sent(f, m->id, 1, RAFT_MSG_APP_RESP, &answer));
    CHECK(answer.raft.reject);
    cluster_free(c);
}

/* Returns the snapshot offer that the leader `m` would send to peer `to`. The offer points to `snap` and `head`. The
 * caller sets the index and the term in `snap`; this function fills the rest. */
static struct region_message offer_of(struct machine *m, raft_id to, struct raft_snap *snap,
                                      struct buf *head)
{
    const struct region_meta *meta = &region_find(m->regions, 1)->meta;
    uint8_t numbers[REGION_SNAPSHOT_HEAD] = { 1 }; /* snapshot id 1, stamp 0 */
    buf_clear(head);
    CHECK_EQ(buf_append(head, bytes_from(numbers, sizeof numbers)), ERR_OK);
    CHECK_EQ(region_meta_encode(meta, head), ERR_OK);
    snap->conf = meta->conf;
    return (struct region_message){
        .region_id = 1,
        .conf_ver = meta->conf_ver,
        .version = meta->version,
        .snap_data = buf_bytes(head),
        .raft = { .type = RAFT_MSG_SNAP,
                  .from = info_of(m, 1).peer_id,
                  .to = to,
                  .term = info_of(m, 1).term,
                  .snap = snap },
    };
}

/* A store gets a snapshot offer for a newer peer than its own, but the snapshot's configuration has no such peer. The
 * offer does not prove that the store's own peer was removed, so the store must keep its replica. */
TEST(d23_replica_is_removed_only_for_a_valid_member)
{
    struct cluster *c = cluster_new(304);
    struct machine *m = leader(c), *f = another_machine(c, m);
    struct raft_snap snap = { .index = 1000, .term = 1 };
    struct buf head = { 0 };
    struct region_message offer = offer_of(m, /* to */ 999, &snap, &head);
    send_message(f, m->id, &offer);
    CHECK_EQ(info_of(f, 1).peer_id, f->id);
    send_message(m, f->id, &offer);
    CHECK_EQ(info_of(m, 1).peer_id, m->id);
    CHECK_EQ(put_now(c, m, "k", "v"), ERR_OK);
    buf_free(&head);
    cluster_free(c);
}

/* Either snapshot would replace the replica by one that cannot be opened or removed. */
TEST(offer_of_a_merged_region_or_of_a_later_term_is_refused)
{
    struct cluster *c = cluster_new(307);
    struct machine *m = leader(c), *f = another_machine(c, m);
    struct region_meta *meta = &region_find(m->regions, 1)->meta;
    struct buf head = { 0 };
    enum { MERGED, LATER_TERM, VALID };
    for (unsigned kind = MERGED; kind <= VALID; kind++) {
        struct raft_snap snap = { .index = 1000,
                                  .term = info_of(m, 1).term + (kind == LATER_TERM) };
        meta->ended = kind == MERGED;
        struct region_message answer, offer = offer_of(m, f->id, &snap, &head);
        meta->ended = false;
        send_message(f, m->id, &offer);
        CHECK_EQ(is_sent(f, m->id, 1, REGION_MSG_FETCH, &answer), kind == VALID);
    }
    buf_free(&head);
    cluster_free(c);
}

/* The leader has replaced the peer on store `f` by a new one. Its offer for the new peer arrives only after the region
 * was recovered from the old replica on `f`. That is the only replica now, so it must stay. */
TEST(offer_from_before_a_recovery_removes_no_replica)
{
    struct cluster *c = cluster_new(306);
    struct machine *m = leader(c), *f = another_machine(c, m);
    struct raft_snap snap = { .index = 1000, .term = 1 };
    struct buf head = { 0 };
    f->isolated = true;
    remove_from(c, f, f->id);
    change_one(c, 1, RAFT_CC_LEARNER, /* peer */ 100, f->id);
    struct region_message offer = offer_of(m, /* to */ 100, &snap, &head);
    region_find(f->regions, 1)->meta.version = UINT64_C(1) << 32; /* as after a recovery */
    send_message(f, m->id, &offer);
    CHECK_EQ(info_of(f, 1).peer_id, f->id);
    buf_free(&head);
    cluster_free(c);
}

TEST(d29_snapshot_that_is_older_than_the_log_is_not_fetched)
{
    struct cluster *c = cluster_new(305);
    struct machine *m = leader(c), *f = another_machine(c, m);
    put_many(m, 20);
    run_for(c, SECOND);
    struct raft_snap snap = { .index = info_of(f, 1).applied, .term = info_of(f, 1).term };
    struct buf head = { 0 };
    struct region_message answer, offer = offer_of(m, f->id, &snap, &head);
    send_message(f, m->id, &offer);
    CHECK(!is_sent(f, m->id, 1, REGION_MSG_FETCH, &answer));
    /* a snapshot that is newer than the log is fetched */
    snap.index += 1000;
    send_message(f, m->id, &offer);
    CHECK(is_sent(f, m->id, 1, REGION_MSG_FETCH, &answer));
    buf_free(&head);
    cluster_free(c);
}

/* A member requests a part of another snapshot than the one that it was offered. The leader refuses this request, so a
 * receiver never gets parts of two snapshots. */
TEST(d80_snapshot_parts_belong_to_the_receiver_that_began)
{
    struct cluster *c = cluster_of(306, /* stores */ 4, /* behind_max */ 0);
    struct machine *m = leader(c);
    struct region_message sent;
    uint64_t snapshot_id = 0;
    put_many(m, 20);
    struct region_peer_change learner = { RAFT_CC_LEARNER, 100, 4 };
    struct region_info info = info_of(m, 1);
    struct err e = { 0 };
    CHECK_OK(region_change_peers(m->regions, 1, epoch_of(&info), &learner, 1, &e), e);
    env_timer_start(m->env, &m->kick, 0);
    CHECK(is_sent_soon(m, 4, 1, RAFT_MSG_SNAP, &sent));
    CHECK(take_u64(&sent.snap_data, &snapshot_id));
    machine(c, 4)->isolated = true;
    struct region_message fetch = {
        .region_id = 1,
        .part = { .snapshot_id = snapshot_id + 1 },
        .raft = { .type = REGION_MSG_FETCH, .from = 100, .to = m->id },
    };
    send_message(m, 4, &fetch);
    CHECK(is_sent_soon(m, 4, 1, REGION_MSG_PART, &sent));
    CHECK(sent.raft.reject);
    run_for(c, 10 * MS);
    /* With the right id the member gets the snapshot's only part: the 20 values of put_many(), of 31 bytes each. */
    fetch.part.snapshot_id = snapshot_id;
    send_message(m, 4, &fetch);
    CHECK(is_sent_soon(m, 4, 1, REGION_MSG_PART, &sent));
    CHECK(!sent.raft.reject && sent.part.last && sent.part.rows.len > 20 * 31);
    cluster_free(c);
}

/* Returns a batch that is on its way to `store` and has a RAFT_MSG_READ_RESP; NULL: there is none. */
static struct parcel *find_read_response(struct machine *from, uint64_t store)
{
    struct region_batch_reader reader = { 0 };
    struct region_message m;
    struct err e = { 0 };
    list_for_each(node, &from->cluster->on_the_way) {
        struct parcel *p = container_of(node, struct parcel, node);
        if (p->from != from->id || p->to != store)
            continue;
        CHECK_OK(region_batch_open(&reader, buf_bytes(&p->body), &e), e);
        while (region_batch_next(&reader, &m, &e) == ERR_OK)
            if (m.raft.type == RAFT_MSG_READ_RESP)
                return p;
    }
    return NULL;
}

/* A store requested a read index before it restarted, and the response arrives after the restart. This old index must
 * not confirm a new read, or the read would miss a later write. */
TEST(late_response_from_before_a_restart_confirms_no_read)
{
    struct cluster *c = cluster_new(400);
    struct machine *m = leader(c), *f = machine(c, m->id % MEMBERS + 1);
    CHECK_EQ(put_now(c, m, "k1", "old"), ERR_OK);
    run_for(c, 3 * SECOND);
    for (int i = 0; i < 3; i++) /* a read at a stamp 1 ms ahead starts a round of ReadIndex */
        CHECK_STR(
            get_in(c, f, "k1", (struct region_context){ .at = region_hlc(m->regions) + (1 << 16) }),
            "old");
    struct region *r = region_find(f->regions, 1);
    struct region_message ask = { .region_id = 1,
                                  .conf_ver = 1,
                                  .version = 1,
                                  .raft = { .type = RAFT_MSG_READ,
                                            .from = r->peer,
                                            .to = info_of(m, 1).peer_id,
                                            .ctx = f->regions->rounds.last + 1 } };
    /* `ask` stands for a request that `f` has sent before this crash */
    machine_crash(f, SIM_CRASH_KILL);
    machine_boot(f);
    machine_open(f);
    run_for(c, 500 * MS);
    CHECK(region_find(f->regions, 1)->lead != 0);
    send_message(m, f->id, &ask);
    struct parcel *late = find_read_response(m, f->id);
    CHECK(late != NULL);
    /* the response is held back until a write that `f` misses is done, and arrives during the next read */
    env_timer_stop(f->env, &late->timer);
    f->isolated = true;
    CHECK_EQ(put_now(c, m, "k1", "new"), ERR_OK);
    run_for(c, 5 * MS);
    f->isolated = false;
    env_timer_start(f->env, &late->timer, MS / 20);
    char text[64];
    snprintf(text, sizeof text, "%s",
             get_in(c, f, "k1", (struct region_context){ .at = region_hlc(m->regions) }));
    CHECK_STR(text, "new");
    cluster_free(c);
}

TEST_MAIN()
