/* Tests who may reserve which keys, and how much. sim/cluster/tests/txn_test.c tests the turns. */
#include "testing/access_fixture.inc"

#include "base/duration.h"
#include "base/must.h"
#include "decode/message.h"
#include "model/txn_wire.h"
#include "proto/txnpb.h"
#include "txn_int.h"

enum { NS = 2 };

static struct fixture *f;
static struct arena arena;
static struct txn_limits limits;

static void start(void)
{
    arena = (struct arena){ .cap = SIZE_MAX };
    f = fixture_new();
    limits = txn_limits_default;
    struct node_txn *t = node_calls_find(&f->node->calls, NET_TXN)->self;
    t->limits = &limits;
    CHECK_EQ(run_command(f, "namespace.create", "name=shop mode=txn"), ERR_OK);
    make_users(f);
    CHECK_EQ(run_command(f, "user.grant", "name=prefix right=read namespace=shop"), ERR_OK);
    CHECK_EQ(run_command(f, "user.grant", "name=prefix right=write namespace=shop prefix=a/"),
             ERR_OK);
    CHECK_EQ(run_command(f, "user.grant", "name=prefix right=write namespace=shop prefix=c/"),
             ERR_OK);
}

static void end(void)
{
    fixture_free(f);
    arena_free(&arena);
}

static void answered(void *user, struct bytes response)
{
    *(struct bytes *)user = from_pb(pb_copy(&arena, response));
}

/* Returns the response; empty: there is none within 200 ms. */
static struct bytes ask(char letter, uint16_t method, const void *message)
{
    struct bytes *response = must_have(arena_zalloc(&arena, 1, sizeof *response));
    struct net_caller caller = caller_of(letter);
    struct buf body = { 0 };
    pb_encode(&body, message);
    node_calls_ask(&f->node->calls,
                   &(struct net_request){ method, &caller, .deadline = UINT64_MAX }, &body,
                   answered, response);
    for (int ms = 0; ms < 200 && response->len == 0; ms++)
        sim_world_run_for(f->world, MS);
    return *response;
}

static bool is_held_up(const char *key)
{
    return ask('a', NET_RAW_PUT, PB(RawPutRequest, .namespace_id = NS, .key = PB_TEXT(key))).len ==
           0;
}

/* Sends checks that fail, with the oldest place. A check is a key, or two that bound a range: "a-b". */
static bool gets_turn(char letter, const char *const *checks)
{
    PbTxnRequest *q = PB(TxnRequest, .context = PB(Context, .place = 2), .namespace_id = NS);
    for (; *checks != NULL; checks++) {
        const char *dash = strchr(*checks, '-');
        PbTxnCheck *c = PB_NEW(&arena, TxnCheck, .kind = TXN_CHECK_VERSION, .key = PB_TEXT(*checks),
                               .version = 1);
        if (dash != NULL) {
            c->kind = TXN_CHECK_RANGE;
            c->key.len = (size_t)(dash - *checks);
            c->end_key = to_pb(BYTES(dash + 1));
        }
        PB_ADD(&arena, q, checks, c);
    }
    const PbTxnResponse *m = PB_DECODE(TxnResponse, ask(letter, NET_TXN, q), &arena, NULL);
    CHECK_EQ(m->status->code, ERR_CONFLICT);
    return m->has_turn;
}
#define GETS_TURN(letter, ...) gets_turn(letter, (const char *[]){ __VA_ARGS__, NULL })

TEST(user_reserves_only_keys_that_it_may_write)
{
    start();
    CHECK(!GETS_TURN('r', "a/1", "a-z"));
    CHECK(!is_held_up("a/1"));
    CHECK(GETS_TURN('p', "a/1", "b/1", "a/5-c/5", "c/6-c/8"));
    CHECK(!is_held_up("b/1"));
    CHECK(!is_held_up("a/6"));
    CHECK(is_held_up("a/1") && is_held_up("c/7"));
    end();
}

TEST(many_keys_become_ranges_only_within_a_grant)
{
    start();
    limits.call.claimed_keys = 2;
    CHECK(GETS_TURN('p', "a/1", "c/1", "a/3", "c/3"));
    CHECK(!is_held_up("b/1") && !is_held_up("a/4"));
    CHECK(is_held_up("a/2") && is_held_up("c/3"));
    end();
}

/* A gateway of release 0.7 forwards any place, whatever its client may write. */
TEST(forwarded_place_reserves_nothing)
{
    start();
    CHECK(!GETS_TURN('G', "a/1"));
    CHECK(!is_held_up("a/1"));
    end();
}

static err_t reserve(uint32_t ns, uint64_t ticket, const char *key, uint64_t ended)
{
    PbTxnReserveRequest *q =
        PB(TxnReserveRequest, .namespace_id = ns, .ticket = ticket, .ended = ended);
    if (key != NULL)
        PB_ADD(&arena, q, spans, PB_NEW(&arena, TxnCheck, .key = PB_TEXT(key)));
    return net_status_of(ask('G', NET_TXN_RESERVE, q)).code;
}

TEST(ticket_ends_only_reservations_of_clients_in_its_namespace)
{
    start();
    const PbTxnFetchRequest *of_call =
        PB(TxnFetchRequest, .namespace_id = NS, .key = PB_TEXT("a"), .one_key = true, .since = 5);
    CHECK_EQ(net_status_of(ask('S', NET_TXN_FETCH, of_call)).code, ERR_OK);
    CHECK_EQ(reserve(NS, 7, "b", 0), ERR_OK);
    CHECK_EQ(reserve(NS, 0, NULL, /* ended */ 5), ERR_OK);
    CHECK_EQ(reserve(NS + 1, 0, NULL, /* ended */ 7), ERR_OK);
    CHECK(is_held_up("a") && is_held_up("b"));
    CHECK_EQ(reserve(NS, 0, NULL, /* ended */ 7), ERR_OK);
    CHECK(!is_held_up("b"));
    end();
}

TEST(namespace_with_many_reservations_leaves_room_for_another)
{
    start();
    limits.reservations = 16;
    for (unsigned i = 0; i <= 16; i++) {
        const char key[] = { (char)('a' + i), '\0' };
        CHECK_EQ(reserve(NS + 1, 2 * i + 1, key, 0) == ERR_RESOURCE_EXHAUSTED, i == 16);
    }
    CHECK(GETS_TURN('p', "a/1"));
    end();
}

TEST_MAIN()
