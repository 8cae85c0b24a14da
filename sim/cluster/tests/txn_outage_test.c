/* Transactional keys while one of two regions is lost or slow, and while clocks differ. */
#include "sim_cluster/cluster.h"

#include "base/container.h"
#include "sharing/forecast.h"
#include "base/hlc.h"
#include "net/ask.h"
#include "net/peers.h"

#include "testing/txn_fixture.inc"

#define KEY(key_)    .key = PB_TEXT(key_)
#define UP_TO(end)   .end_case = FLOTILLA__TXN__TXN_READ_REQUEST__END_END_KEY, .end_key = PB_TEXT(end)
#define SINCE(stamp) .read_stamp = (stamp), .version = TXN_STAMP_OF_READ

/* Commits a transaction whose other key cannot be finished. Returns its version. */
static uint64_t commit_stuck(PbTxnWrite *primary, const char *other)
{
    outage = (struct outage){ .is_on = true, .kind = TXN_FINISH };
    return commit(TXN(primary, PUT(other, "1")), ERR_OK)->version;
}

static void end_outage_with(const char *expected)
{
    outage = (struct outage){ 0 };
    sim_cluster_run(cluster, 7 * SECOND);
    end_with(expected);
}

/* The request must be refused with the name of the region that has this key. */
static void check_names_region(uint16_t method, const void *request, char key)
{
    struct region_info info;
    char name[32];
    leader_of(cluster, bytes_from((uint8_t[]){ 0, 0, 0, NS, key }, 5), &info);
    snprintf(name, sizeof name, "region %llu", (unsigned long long)info.id);
    struct net_status status = net_status_of(wait_for(begin(method, request)));
    CHECK_EQ(status.code, ERR_SERVER_IS_BUSY);
    if (memmem(status.message.data, status.message.len, name, strlen(name)) == NULL)
        fail_msg("no %s in: %.*s", name, (int)status.message.len, status.message.data);
}

/* Returns the rows of one page, as "a=1 b=2 ". */
static const char *rows_of(const PbTxnReadResponse *page)
{
    char *text = must_have(arena_zalloc(&arena, 1, 200)), *at = text;
    CHECK_EQ(page->status->code, ERR_OK);
    for (PbTxnRow **row = page->rows; row < page->rows + page->n_rows; row++)
        at += sprintf(at, "%.*s=%.*s ", (int)(*row)->key.len, (*row)->key.data,
                      (int)(*row)->value.len, (*row)->value.data);
    return text;
}

TEST(reads_see_through_a_committed_primary)
{
    start();
    uint64_t old =
        commit(TXN(PUT("b", "5"), PUT("c", "1"), PUT("d", "1", TTL(900))), ERR_OK)->version;
    uint64_t version = commit_stuck(PUT("a", "new"), "z1");
    commit_stuck(ADD("b", 2), "z2");
    commit_stuck(WRITE(DELETE, "c"), "z3");
    commit_stuck(WRITE(TOUCH, "d", TTL(60000)), "z4");
    commit_stuck(WRITE(DELETE, "e"), "z5");
    PbCasGetResponse *got = ASK(NET_CAS_GET, CasGet, KEY("a"));
    CHECK_BYTES(from_pb(got->value), BYTES("new"));
    CHECK_EQ(got->version, version);
    sim_cluster_run(cluster, SECOND);
    CHECK_STR(rows_of(ASK(NET_TXN_READ, TxnRead, KEY("c"))), "");
    CHECK_EQ(ASK(NET_TXN_READ, TxnRead, KEY("d"))->rows[0]->version, old);
    CHECK_STR(rows_of(ASK(NET_TXN_READ, TxnRead, TO_THE_END)), "a=new b=7 d=1 ");
    CHECK_STR(rows_of(ASK(NET_TXN_READ, TxnRead, UP_TO("m"), .reverse = true, .limit = 2)),
              "d=1 b=7 ");
    end_outage_with("a=new b=7 d=1 z1=1 z2=1 z3=1 z4=1 z5=1 ");
}

TEST(pending_values_count_for_the_size_of_a_page)
{
    enum { VALUES = 100, VALUE_BYTES = 50 << 10 }; /* more than region.scan_bytes_max */
    start();
    ProtobufCBinaryData value = { VALUE_BYTES, arena_zalloc(&arena, 1, VALUE_BYTES) };
    for (int i = 0; i < VALUES; i++) {
        char key[8];
        snprintf(key, sizeof key, "z%d", i);
        commit_stuck(WRITE(PUT, key + 1, .value = value), key);
    }
    sim_cluster_run(cluster, SECOND);
    size_t rows = ASK(NET_TXN_READ, TxnRead, TO_THE_END)->n_rows;
    CHECK(rows > 0 && rows < VALUES);
    outage = (struct outage){ 0 };
    sim_cluster_free(cluster);
    arena_free(&arena);
}

TEST(checks_see_through_a_committed_primary)
{
    start();
    uint64_t old = commit(TXN(PUT("a", "old")), ERR_OK)->version;
    uint64_t before = ASK(NET_TXN_READ, TxnRead, UP_TO("c"))->read_stamp;
    uint64_t version = commit_stuck(PUT("a", "new"), "z");
    uint64_t after = ASK(NET_TXN_READ, TxnRead, UP_TO("c"))->read_stamp;
    PbTxnCheck *range = WHEN(RANGE, "", .end_key = PB_TEXT("c"), SINCE(after));
    commit(TXN(WHEN(VERSION, "a", .version = version), WHEN(ABSENT, "b")), ERR_OK);
    commit(TXN(WHEN(VALUE, "a", .value = PB_TEXT("new")), PUT("d", "1")), ERR_OK);
    commit(TXN(range, WHEN(UNCHANGED, "a", SINCE(after)), PUT("e", "1")), ERR_OK);
    range->read_stamp = before;
    PbTxnCheck *outdated[] = { range, WHEN(UNCHANGED, "a", SINCE(before)),
                               WHEN(VERSION, "a", .version = old),
                               WHEN(VALUE, "a", .value = PB_TEXT("old")), WHEN(ABSENT, "a") };
    for (size_t i = 0; i < sizeof outdated / sizeof *outdated; i++)
        CHECK_EQ(
            commit(TXN(WHEN(ABSENT, "b"), outdated[i], PUT("d", "no")), ERR_CONFLICT)->failed_check,
            1);
    end_outage_with("a=new d=1 e=1 z=1 ");
}

/* The touch would change nothing if it were finished now, but it is finished later. */
TEST(check_of_an_expiry_does_not_pass_a_pending_time_to_live)
{
    start();
    uint64_t version = commit(TXN(PUT("a", "1", TTL(60000))), ERR_OK)->version;
    uint64_t expires = ASK(NET_TXN_READ, TxnRead, KEY("a"))->rows[0]->expires;
    commit_stuck(WRITE(TOUCH, "a", TTL(57000)), "z");
    commit(TXN(WHEN(VERSION, "a", .version = version), PUT("b", "1")), ERR_OK);
    commit(TXN(WHEN(EXPIRY, "a", .version = expires), PUT("b", "no")), ERR_SERVER_IS_BUSY);
    end_outage_with("a=1 b=1 z=1 ");
}

/* The watcher's copy of the key still has the old value. */
TEST(check_with_a_mark_does_not_pass_a_committed_primary)
{
    start();
    commit_stuck(PUT("a", "new"), "z");
    sim_cluster_run(cluster, SECOND);
    uint64_t mark = commit(TXN(PUT("b", "1")), ERR_OK)->hlc;
    commit(TXN(WHEN(UNCHANGED, "a", .read_stamp = mark), PUT("b", "no")), ERR_SERVER_IS_BUSY);
    commit(TXN(WHEN(RANGE, "", .end_key = PB_TEXT("b"), .read_stamp = mark)), ERR_SERVER_IS_BUSY);
    end_outage_with("a=new b=1 z=1 ");
}

/* The response to a commit comes before its locks are gone. */
TEST(young_lock_is_waited_for_so_that_checks_of_the_read_hold)
{
    start();
    trap = (struct trap){ .kind = TXN_FINISH, .key = "z" };
    commit(TXN(PUT("a", "1"), PUT("z", "1")), ERR_OK);
    struct bytes *read = begin(NET_TXN_READ, PB(TxnReadRequest, .namespace_id = NS, UP_TO("m")));
    pass_step();
    uint64_t stamp = PB_DECODE(TxnReadResponse, wait_for(read), &arena, NULL)->read_stamp;
    sim_cluster_run(cluster, SECOND);
    commit(TXN(WHEN(UNCHANGED, "a", .read_stamp = stamp)), ERR_OK);
    end_with("a=1 z=1 ");
}

TEST(writes_of_a_committed_primary_name_the_lost_region)
{
    start();
    commit_stuck(PUT("a", "1"), "z");
    check_names_region(NET_RAW_PUT, PB(RawPutRequest, .namespace_id = NS, KEY("a")), 'z');
    check_names_region(NET_TXN, TXN(ADD("a", 1)), 'z');
    outage.kind = 0;
    check_names_region(NET_TXN, TXN(PUT("b", "no"), PUT("y", "no")), 'z');
    end_outage_with("a=1 z=1 ");
}

TEST(keys_of_an_undecided_attempt_are_not_shown_and_name_the_lost_region)
{
    start();
    trap = (struct trap){ .kind = TXN_DECIDE, .key = "a" };
    struct bytes *response = begin(NET_TXN, TXN(PUT("a", "1"), PUT("z", "1")));
    check_names_region(NET_RAW_GET, PB(RawGetRequest, .namespace_id = NS, KEY("z")), 'a');
    check_names_region(NET_RAW_GET, PB(RawGetRequest, .namespace_id = NS, KEY("a")), 'z');
    pass_step();
    CHECK_EQ(code_of(response), ERR_OK);
    end_with("a=1 z=1 ");
}

TEST(version_0_means_absent)
{
    start();
    for (const char *const *other = (const char *[]){ "b", "z", NULL }; *other != NULL; other++) {
        PbTxnRequest *create = TXN(WHEN(VERSION, *other), ADD("a", 1), PUT(*other, "1"));
        commit(create, ERR_OK);
        commit(create, ERR_CONFLICT);
    }
    end_with("a=2 b=1 z=1 ");
}

/* In an idle cluster, the leader's stamps learn of the fast clock only now and then. */
TEST(key_does_not_expire_early_when_the_leader_with_a_fast_clock_takes_over)
{
    enum { TTL_MS = 2000, AHEAD_MS = 200 };
    const struct bytes key = bytes_from("\0\0\0\2a", 5);
    struct region_info info;
    struct err e = { 0 };
    start();
    unsigned leader = leader_of(cluster, key, &info), fast = (leader + 1) % STORES;
    sim_cluster_set_wall_offset(cluster, fast, AHEAD_MS * MS);
    sim_cluster_run(cluster, 5 * SECOND);
    while (hlc_physical(region_hlc(node_regions(sim_cluster_node(cluster, fast)))) <
           hlc_physical(region_hlc(node_regions(sim_cluster_node(cluster, leader)))) + 50)
        sim_cluster_run(cluster, MS);
    uint64_t sent = sim_cluster_now(cluster);
    commit(TXN(PUT("a", "1", TTL(TTL_MS))), ERR_OK);
    CHECK_OK(
        region_transfer(node_regions(sim_cluster_node(cluster, leader)), info.id, fast + 1, &e), e);
    sim_cluster_run(cluster, sent + (TTL_MS - 10) * MS - sim_cluster_now(cluster));
    CHECK(ASK(NET_RAW_GET, RawGet, KEY("a"))->found);
    sim_cluster_run(cluster, (AHEAD_MS + 20) * MS);
    end_with("");
}

static uint32_t
    owners[TXN_LAST_STEP + 1]; /* of the last step of each kind that went to another store */

void __real_net_peers_call(struct net_peers *p, uint64_t store, struct net_peer_call *call);
void __wrap_net_peers_call(struct net_peers *p, uint64_t store, struct net_peer_call *call);
void __wrap_net_peers_call(struct net_peers *p, uint64_t store, struct net_peer_call *call)
{
    struct command command;
    struct txn_step step;
    const PbTxnStepRequest *q =
        call->method == NET_TXN_STEP ? PB_DECODE(TxnStepRequest, call->body, &arena, NULL) : NULL;
    if (q != NULL && command_decode(COMMAND_TXN, from_pb(q->command), &command, NULL) == ERR_OK &&
        txn_step_decode(command.value, &step))
        owners[step.kind] = call->owner;
    __real_net_peers_call(p, store, call);
}

TEST(only_steps_that_end_locks_are_outside_the_share_of_their_namespace)
{
    start();
    memset(owners, 0xff, sizeof owners);
    commit(TXN(WRITE(DELETE, "a"), WRITE(DELETE, "z")), ERR_OK);
    end_with("");
    CHECK_EQ(owners[TXN_LOCK], NS);
    CHECK_EQ(owners[TXN_FINISH], 0);
}

struct timed_request {
    struct net_ask ask;
    struct buf body; /* empty: it has ended */
    err_t rc;
};

static void note_code(struct net_ask *ask, err_t rc, struct bytes response)
{
    struct timed_request *q = container_of(ask, struct timed_request, ask);
    q->rc = rc == ERR_OK ? net_status_of(response).code : ERR_UNDETERMINED;
    buf_free(&q->body);
}

/* Sends many transactions over both regions at once, and returns how many were refused within 10 ms. */
static unsigned count_early_refusals(unsigned node, uint32_t deadline_ms)
{
    enum { VOLLEY = FORECAST_FEW + 8 };
    struct timed_request all[VOLLEY] = { 0 };
    unsigned refused = 0;
    for (struct timed_request *q = all; q < all + VOLLEY; q++) {
        char low[] = { 'a', (char)('0' + (q - all)), 0 }, high[] = { 'z', low[1], 0 };
        pb_encode(&q->body, &TXN(WRITE(DELETE, low), PUT(high, "1", TTL(100)))->base);
        q->ask = (struct net_ask){ .address = sim_cluster_address(cluster, node),
                                   .method = NET_TXN,
                                   .body = buf_bytes(&q->body),
                                   .timeout_ns = 20 * SECOND,
                                   .deadline_ms = deadline_ms,
                                   .done = note_code };
        net_ask(sim_cluster_client_env(cluster, 0), &q->ask);
    }
    sim_cluster_run(cluster, 10 * MS);
    for (const struct timed_request *q = all; q < all + VOLLEY; q++)
        refused += q->rc == ERR_SERVER_IS_BUSY;
    for (const struct timed_request *q = all; q < all + VOLLEY; q++)
        while (q->body.len > 0)
            sim_cluster_run(cluster, MS);
    return refused;
}

TEST(transactions_that_would_be_late_are_refused_at_once)
{
    struct region_info info;
    start();
    unsigned node = leader_of(cluster, bytes_from("\0\0\0\2a", 5), &info);
    for (unsigned i = 0; i < STORES; i++)
        sim_world_set_lane_time(sim_cluster_world(cluster, i), ENV_LANE_LOG, 100 * MS, 100 * MS);
    CHECK_EQ(count_early_refusals(node, /* deadline_ms */ 10000), 0);
    CHECK(count_early_refusals(node, /* deadline_ms */ 100) > 0);
    sim_cluster_run(cluster, 30 * SECOND);
    end_with("");
}

TEST_MAIN()
