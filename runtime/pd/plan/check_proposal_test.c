/* Which proposals pd_check() accepts, and how it refuses the others. */
#include "pd/check_proposal.h"

#include "base/test.h"
#include "pd/machines.h"

static struct pd_store_view stores[] = {
    { .id = 1, .state = "up", .capacity_bytes = 1000, .available_bytes = 900 },
    { .id = 2, .state = "up", .capacity_bytes = 1000, .available_bytes = 900 },
    { .id = 3, .state = "up", .capacity_bytes = 1000, .available_bytes = 900 },
    { .id = 4, .state = "up", .capacity_bytes = 1000, .available_bytes = 900 },
    { .id = 5, .state = "down", .capacity_bytes = 1000, .available_bytes = 900 },
    { .id = 6, .state = "up", .capacity_bytes = 1000, .available_bytes = 120 },
};
static const struct pd_view view = { .stores = stores, .store_count = 6 };

/* Region 7 has the keys from "b" to "m", and replicas on stores 1, 2 and 3; store 1 leads it. If a test sets
 * `peer_count` to 4, the region also has a learner on store 4. peers[i] is on store i + 1. A test gives the region a
 * directive by setting `from` and `to`. */
static struct pd_peer_view peers[4];
static struct pd_region_view fresh_region(void)
{
    static const struct pd_peer_view fresh[4] = {
        { .id = 11, .store = 1, .leader = true, .alive = true },
        { .id = 12, .store = 2, .alive = true },
        { .id = 13, .store = 3, .alive = true },
        { .id = 14, .store = 4, .alive = true, .learner = true },
    };
    memcpy(peers, fresh, sizeof peers);
    return (struct pd_region_view){ .id = 7,
                                    .conf_ver = 2,
                                    .version = 5,
                                    .start_key = { (const uint8_t *)"\0\0\0\1b", 5 },
                                    .end_key = { (const uint8_t *)"\0\0\0\1m", 5 },
                                    .approx_bytes = 50,
                                    .leader_store = 1,
                                    .peers = peers,
                                    .peer_count = 3 };
}

enum { NO_STORE = 0 };

static struct pd_proposal proposal(enum pd_kind kind, uint64_t from, uint64_t to)
{
    return (struct pd_proposal){ .kind = kind,
                                 .region_id = 7,
                                 .from_store = from,
                                 .to_store = to,
                                 .conf_ver = 2,
                                 .version = 5,
                                 .reason = "r" };
}

static const struct pd_repair_config config = { .replicas = 3, .down_ms = 300000, .free_min = 0.1 };

/* Checks that pd_check() returns `rc` for the proposal, with a message that contains `text`. */
static void expect(const struct pd_region_view *r, struct pd_proposal p, err_t rc, const char *text)
{
    struct err e = { 0 };
    err_t got = pd_check(&view, r, &p, &config, &e);
    if (got != rc)
        fail_msg("%s from %llu to %llu: %s: %s", pd_kind_name(p.kind),
                 (unsigned long long)p.from_store, (unsigned long long)p.to_store, err_name(got),
                 e.msg);
    CHECK_CONTAINS(e.msg, text);
}

/* The region is ["b", "m") of namespace 1. An encoded key begins with the four bytes of its namespace. */
TEST(check_d12_split_keys_lie_strictly_inside)
{
    static uint8_t key[5000] = "\0\0\0\1c";
    struct pd_region_view r = fresh_region();
    struct pd_proposal p = proposal(PD_SPLIT, NO_STORE, NO_STORE);
    expect(&r, p, ERR_INVALID_ARGUMENT, "needs its key");
    p.split_key = (struct buf){ key, 5, sizeof key };
    expect(&r, p, ERR_OK, "");
    key[4] = 'b';
    expect(&r, p, ERR_INVALID_ARGUMENT, "after the region's start");
    p.split_key.len = 6; /* "b" and a zero byte: the first key after the start */
    expect(&r, p, ERR_OK, "");
    key[4] = 'm', p.split_key.len = 5;
    expect(&r, p, ERR_INVALID_ARGUMENT, "before the region's end");
    r.end_unbounded = true;
    expect(&r, p, ERR_OK, "");
    p.split_key.len = 3;
    expect(&r, p, ERR_INVALID_ARGUMENT, "too short");
    p.split_key.len = 4100; /* REGION_KEY_MAX */
    expect(&r, p, ERR_OK, "");
    p.split_key.len = 4101;
    expect(&r, p, ERR_INVALID_ARGUMENT, "longer than a key");
}

TEST(check_refuses_proposals_without_region_reason_or_epoch)
{
    struct pd_region_view r = fresh_region();
    struct pd_proposal p = proposal(PD_MOVE, 1, 4);
    expect(&r, p, ERR_OK, "");
    expect(NULL, p, ERR_REGION_NOT_FOUND, "no region 7");
    p.reason[0] = '\0';
    expect(&r, p, ERR_INVALID_ARGUMENT, "must have a reason");
    p = proposal(PD_MOVE, 1, 4);
    p.version = 4;
    expect(&r, p, ERR_EPOCH_NOT_MATCH, "has changed");
    p.version = 5;
    r.busy = true;
    expect(&r, p, ERR_SERVER_IS_BUSY, "under way");
    r = fresh_region();
    r.report_age_ms = PD_REPORT_AGE_MAX_MS + 1;
    expect(&r, p, ERR_UNAVAILABLE, "no known leader");
    r = fresh_region();
    expect(&r, proposal(PD_MERGE, NO_STORE, NO_STORE), ERR_OK, "");
    expect(&r, proposal(99, NO_STORE, NO_STORE), ERR_INVALID_ARGUMENT, "unknown kind");
}

TEST(check_moves_need_a_replica_and_a_suitable_store)
{
    struct pd_region_view r = fresh_region();
    expect(&r, proposal(PD_MOVE, 1, 2), ERR_ALREADY_EXISTS, "store 2 has a replica");
    expect(&r, proposal(PD_MOVE, 4, 4), ERR_INVALID_ARGUMENT, "must differ");
    expect(&r, proposal(PD_MOVE, 4, 6), ERR_FAILED_PRECONDITION, "store 4 has no replica");
    expect(&r, proposal(PD_MOVE, 1, 9), ERR_NOT_FOUND, "no store 9");
    expect(&r, proposal(PD_MOVE, 1, 5), ERR_FAILED_PRECONDITION, "store 5 is down");
    expect(&r, proposal(PD_MOVE, 1, 6), ERR_FAILED_PRECONDITION, "less than 10 %");
}

TEST(a_store_of_unknown_size_is_not_called_full)
{
    struct pd_region_view r = fresh_region();
    const struct pd_store_view reported = stores[3];
    stores[3].capacity_bytes = stores[3].available_bytes = 0;
    expect(&r, proposal(PD_MOVE, 1, 4), ERR_SERVER_IS_BUSY, "has not reported its free space");
    stores[3] = reported;
}

/* While a region has a directive, another move is refused: the directive must be done or cancelled first. */
TEST(check_d76_a_region_has_one_directive)
{
    struct pd_region_view r = fresh_region();
    expect(&r, proposal(PD_MOVE, 1, 4), ERR_OK, "");
    r.from = 2, r.to = 4;
    expect(&r, proposal(PD_MOVE, 1, 4), ERR_ALREADY_EXISTS, "directive already");
    expect(&r, proposal(PD_MOVE, 4, 2), ERR_ALREADY_EXISTS, "directive already");
    expect(&r, proposal(PD_CANCEL, NO_STORE, NO_STORE), ERR_OK, "");
}

/* Even with force, a removal must leave a majority of voters that are alive. */
TEST(check_d73_the_last_healthy_replicas_are_not_removed)
{
    struct pd_region_view r = fresh_region();
    struct pd_proposal p = proposal(PD_MOVE, 2, NO_STORE);
    p.forced = true;
    expect(&r, p, ERR_OK, "");
    /* The replica on store 3 is dead: it may be removed, but the one on store 2 may not. */
    peers[2].alive = false;
    p.from_store = 3;
    expect(&r, p, ERR_OK, "");
    p.from_store = 2;
    expect(&r, p, ERR_FAILED_PRECONDITION, "only 1 are alive");
    /* If the directive to remove the replica on store 2 was accepted earlier, its step is refused for the same
     * reason. */
    r.from = 2, r.to = 0;
    expect(&r, proposal(PD_SWAP, 2, NO_STORE), ERR_FAILED_PRECONDITION, "only 1 are alive");
}

TEST(check_keeps_the_configured_number_of_replicas)
{
    struct pd_region_view r = fresh_region();
    expect(&r, proposal(PD_MOVE, 2, NO_STORE), ERR_FAILED_PRECONDITION,
           "2 replicas would be left, 3");
    peers[1].alive = false; /* a dead replica may be replaced, but not simply removed */
    expect(&r, proposal(PD_MOVE, 2, NO_STORE), ERR_FAILED_PRECONDITION,
           "2 replicas would be left, 3");
    expect(&r, proposal(PD_MOVE, 2, 4), ERR_OK, "");

    /* One of four replicas may be removed. If one is dead, it must be that one. */
    r = fresh_region();
    r.peer_count = 4, peers[3].learner = false;
    expect(&r, proposal(PD_MOVE, 2, NO_STORE), ERR_OK, "");
    peers[1].alive = false;
    expect(&r, proposal(PD_MOVE, 2, NO_STORE), ERR_OK, "");
    expect(&r, proposal(PD_MOVE, 3, NO_STORE), ERR_FAILED_PRECONDITION,
           "2 replicas would be left, 3");

    /* In a move from store 2 to store 4, the old replica must not lose its vote before the new one votes. If the
     * directive were given up after such a step, only two voters would be left. */
    r = fresh_region();
    r.peer_count = 4, r.from = 2, r.to = 4;
    expect(&r, proposal(PD_SWAP, 2, NO_STORE), ERR_FAILED_PRECONDITION,
           "2 replicas would be left, 3");
    expect(&r, proposal(PD_SWAP, 2, 4), ERR_OK, "");
    peers[3].learner = false;
    expect(&r, proposal(PD_SWAP, 2, NO_STORE), ERR_OK, "");
    /* A directive that only removes a replica was checked when it was created, so its step does not count the
     * voters. */
    r.to = 0, peers[3].learner = true;
    expect(&r, proposal(PD_SWAP, 2, NO_STORE), ERR_OK, "");
}

/* If there are fewer stores than configured replicas, a removal must leave as many replicas as there are stores. A
 * store that has been down only for a short time counts too. */
TEST(check_keeps_as_many_replicas_as_there_are_stores)
{
    struct pd_region_view r = fresh_region();
    /* Stores 3 to 6 have been silent for `down_ms`. Only two stores count, so two replicas are enough. */
    for (int i = 2; i < 6; i++)
        stores[i].heartbeat_age_ms = config.down_ms;
    expect(&r, proposal(PD_MOVE, 3, NO_STORE), ERR_OK, "");
    stores[2].heartbeat_age_ms = config.down_ms - 1; /* store 3 counts too */
    expect(&r, proposal(PD_MOVE, 3, NO_STORE), ERR_FAILED_PRECONDITION,
           "2 replicas would be left, 3");
    for (int i = 2; i < 6; i++)
        stores[i].heartbeat_age_ms = 0;
}

TEST(check_d77_repairs_have_their_own_limit)
{
    struct pd_region_view r = fresh_region();
    /* Store 4 is at its limit for ordinary moves, but must still accept repairs. A move is a repair if it only adds a
     * replica, or if its source is down. */
    stores[3].incoming = PD_STORE_MOVES_MAX;
    expect(&r, proposal(PD_MOVE, 1, 4), ERR_SERVER_IS_BUSY, "to or from store 4");
    expect(&r, proposal(PD_MOVE, NO_STORE, 4), ERR_OK, "");
    stores[0].state = "down";
    expect(&r, proposal(PD_MOVE, 1, 4), ERR_OK, "");
    /* now store 4 is at its limit for repairs too */
    stores[3].incoming = 2 * PD_STORE_MOVES_MAX;
    expect(&r, proposal(PD_MOVE, 1, 4), ERR_SERVER_IS_BUSY, "to or from store 4");
    /* The cluster is at its limit for moves, but not at that for repairs. */
    stores[0].state = "up";
    stores[3].incoming = 0;
    stores[5].incoming = PD_CLUSTER_MOVES_MAX;
    expect(&r, proposal(PD_MOVE, 1, 4), ERR_SERVER_IS_BUSY, "already moving:");
    expect(&r, proposal(PD_MOVE, NO_STORE, 4), ERR_OK, "");
    /* a move between two stores counts once for the cluster */
    stores[5].incoming = stores[4].outgoing = PD_CLUSTER_MOVES_MAX - 1;
    expect(&r, proposal(PD_MOVE, 1, 4), ERR_OK, "");
    stores[5].incoming = stores[4].outgoing = 0;
}

TEST(check_allows_a_move_for_each_store_of_a_large_cluster)
{
    struct pd_store_view many[200];
    const struct pd_view large = { .stores = many, .store_count = 200 };
    struct pd_region_view r = fresh_region();
    struct pd_proposal move = proposal(PD_MOVE, 1, 4);
    struct err e = { 0 };
    for (size_t i = 0; i < 200; i++) {
        many[i] = stores[0];
        many[i].id = i + 1;
        many[i].incoming = i > 0;
    }
    CHECK_OK(pd_check(&large, &r, &move, &config, &e), e);
    many[199].state = "down";
    CHECK_EQ(pd_check(&large, &r, &move, &config, &e), ERR_SERVER_IS_BUSY);
}

TEST(check_steps_belong_to_a_directive_and_come_in_order)
{
    struct pd_region_view r = fresh_region();
    expect(&r, proposal(PD_ADD, NO_STORE, 4), ERR_FAILED_PRECONDITION, "no directive");
    /* The directive moves the replica of store 1 to store 4. First store 4 must get a learner. */
    r.from = 1, r.to = 4;
    expect(&r, proposal(PD_ADD, NO_STORE, 6), ERR_INVALID_ARGUMENT, "is from store 1 to 4");
    expect(&r, proposal(PD_ADD, NO_STORE, 4), ERR_OK, "");
    expect(&r, proposal(PD_SWAP, 1, 4), ERR_FAILED_PRECONDITION, "has no learner");
    /* Store 4 has its learner. Store 1 must give the leadership to a voter that has caught up. */
    r.peer_count = 4;
    expect(&r, proposal(PD_ADD, NO_STORE, 4), ERR_ALREADY_EXISTS, "has a replica already");
    expect(&r, proposal(PD_SWAP, 1, 4), ERR_FAILED_PRECONDITION, "transfer its leadership first");
    expect(&r, proposal(PD_TRANSFER_LEADER, NO_STORE, 4), ERR_FAILED_PRECONDITION,
           "no replica that votes");
    expect(&r, proposal(PD_TRANSFER_LEADER, NO_STORE, 1), ERR_FAILED_PRECONDITION,
           "leads the region already");
    expect(&r, proposal(PD_TRANSFER_LEADER, NO_STORE, 2), ERR_OK, "");
    peers[1].behind = PD_BEHIND_MAX + 1;
    expect(&r, proposal(PD_TRANSFER_LEADER, NO_STORE, 2), ERR_FAILED_PRECONDITION,
           "1025 entries behind");
    /* the leader is new, and has no acknowledgement from this replica yet */
    peers[1].behind = PD_BEHIND_ALL;
    expect(&r, proposal(PD_TRANSFER_LEADER, NO_STORE, 2), ERR_SERVER_IS_BUSY, "try again soon");
    peers[1].behind = 0;
    /* Store 2 leads. The votes are swapped when the learner has caught up. */
    peers[0].leader = false, peers[1].leader = true, r.leader_store = 2;
    peers[3].behind = PD_BEHIND_MAX + 1;
    expect(&r, proposal(PD_SWAP, 1, 4), ERR_FAILED_PRECONDITION, "not caught up");
    peers[3].behind = 0;
    expect(&r, proposal(PD_SWAP, 1, 4), ERR_OK, "");
    expect(&r, proposal(PD_REMOVE, 1, NO_STORE), ERR_FAILED_PRECONDITION,
           "make it a learner before removing it");
    /* After the swap, the replica on store 1 can be removed. */
    peers[0].learner = true, peers[3].learner = false;
    expect(&r, proposal(PD_REMOVE, 1, NO_STORE), ERR_OK, "");
    expect(&r, proposal(PD_REMOVE, NO_STORE, NO_STORE), ERR_INVALID_ARGUMENT, "directive is from");
    r.from = r.to = 0; /* the directive has ended */
    expect(&r, proposal(PD_CANCEL, NO_STORE, NO_STORE), ERR_NOT_FOUND, "no directive");
}

/* Store 4 is on the machine of store 1, which has no label. */
TEST(check_keeps_two_replicas_off_one_machine)
{
    static const struct pd_label machine = { PD_MACHINE_LABEL, "1" };
    stores[3].labels = &machine, stores[3].label_count = 1;
    struct pd_region_view r = fresh_region();
    struct pd_proposal forced = proposal(PD_MOVE, 2, 4);
    forced.forced = true;
    expect(&r, forced, ERR_FAILED_PRECONDITION, "store 4 is on the machine of store 1");
    expect(&r, proposal(PD_MOVE, NO_STORE, 4), ERR_FAILED_PRECONDITION, "on the machine");
    expect(&r, proposal(PD_MOVE, 1, 4), ERR_OK, "");
    r.from = 1, r.to = 4;
    expect(&r, proposal(PD_ADD, NO_STORE, 4), ERR_OK, "");
    r.peer_count = 4;
    expect(&r, proposal(PD_SWAP, NO_STORE, 4), ERR_FAILED_PRECONDITION, "must not both vote");
    stores[1].state = stores[2].state = "draining"; /* no other voter can lead */
    expect(&r, proposal(PD_SWAP, NO_STORE, 4), ERR_FAILED_PRECONDITION, "must not both vote");
    stores[1].state = stores[2].state = "up";
    peers[1] = peers[3]; /* the only voter can leave in no other way */
    r.peer_count = 2;
    expect(&r, proposal(PD_SWAP, NO_STORE, 4), ERR_OK, "");
    peers[1].learner = false;
    r.from = r.to = 0; /* cancelled halfway */
    expect(&r, proposal(PD_MOVE, 4, NO_STORE), ERR_OK, "");
    stores[3].label_count = 0;
    expect(&r, proposal(PD_MOVE, 4, NO_STORE), ERR_FAILED_PRECONDITION, "would be left");
}

TEST_MAIN()
