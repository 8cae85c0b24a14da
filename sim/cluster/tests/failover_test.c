/* Every method of clients, in every mode of namespaces, and at every kind of node. A connected node serves all of them.
 * A node that is cut off refuses all of them as quickly as a strong put, so that the client tries another one.
 * Admin verbs are left out, because their scripts need a thread. */
#include "sim_cluster/cluster.h"

#include <stdlib.h>

#include "assert/assertion_row.h"
#include "base/container.h"
#include "base/pb.h"
#include "base/test.h"
#include "net/ask.h"
#include "net/status.h"
#include "region/region.h"
#include "sim_cluster/replicas.h"

#include "testing/assertions_fixture.inc"

enum { STORES = 3, GATEWAY = STORES };
enum { NONE, STRONG, ASSERTIONS = NS, HASH, EVENTUAL }; /* ids of the namespaces */

#define RAW_KEYS(ns)                                                                               \
    { NET_RAW_PUT, ns }, { NET_RAW_GET, ns }, { NET_RAW_DELETE, ns }, { NET_RAW_SCAN, ns },        \
        { NET_RAW_SCAN_REVERSE, ns },                                                              \
    {                                                                                              \
        NET_BATCH, ns                                                                              \
    }
#define VERSIONED_KEYS(ns)                                                                         \
    { NET_CAS, ns }, { NET_CAS_GET, ns }, { NET_CAS_DELETE, ns }, { NET_CAS_SCAN, ns },            \
    {                                                                                              \
        NET_CAS_SCAN_REVERSE, ns                                                                   \
    }

static const struct row {
    uint16_t method;
    uint32_t ns;
} table[] = {
    RAW_KEYS(STRONG),
    VERSIONED_KEYS(STRONG),
    RAW_KEYS(HASH),
    VERSIONED_KEYS(HASH),
    RAW_KEYS(EVENTUAL),
    { NET_APPEND_ASSERTION, ASSERTIONS },
    { NET_QUERY_ASSERTIONS, ASSERTIONS },
    { NET_GET_TSO, NONE },
    { NET_GET_NAMESPACE, NONE },
    { NET_LIST_NAMESPACES, NONE },
    { NET_CREATE_NAMESPACE, NONE },
    { NET_BACKUP_BEGIN, NONE },
    { NET_RESTORE_BEGIN, NONE },
};
enum { ROWS = sizeof table / sizeof *table };

struct attempt {
    struct net_ask ask;
    struct buf body;
    bool done;
    err_t rc;
    char message[200];
};

/* Encodes a request. `name` is used in no other request. The field numbers are those of proto/. */
static void encode(const struct row *row, const char *name, struct buf *body)
{
    struct buf inner = { 0 }, command = { 0 };
    switch (row->method) {
    case NET_BATCH:
        encode(&(struct row){ NET_RAW_PUT, row->ns }, name, &inner);
        pb_append_item(&command, 1, buf_bytes(&inner));
        pb_append_item(body, 2, buf_bytes(&command));
        break;
    case NET_APPEND_ASSERTION:
        inner = sign(name, "new");
        *body = append_request(&inner, /* seen */ 0);
        break;
    case NET_QUERY_ASSERTIONS:
        pb_append_u64(body, QUERY_NAMESPACE, row->ns);
        pb_append_bytes(body, QUERY_PREDICATE, BYTES("is"));
        break;
    case NET_GET_TSO:
        pb_append_u64(body, 1, 1);
        break;
    case NET_GET_NAMESPACE:
    case NET_CREATE_NAMESPACE:
        pb_append_bytes(body, 1, BYTES(name));
        break;
    default:
        pb_append_u64(body, 2, row->ns);
        if (row->ns != NONE)
            pb_append_bytes(body, 3, BYTES(name));
        if (row->method == NET_RAW_SCAN || row->method == NET_CAS_SCAN ||
            row->method == NET_RAW_SCAN_REVERSE || row->method == NET_CAS_SCAN_REVERSE)
            pb_append_u64(body, /* unbounded */ 5, 1);
    }
    buf_free(&inner);
    buf_free(&command);
}

static void answered(struct net_ask *ask, err_t rc, struct bytes body)
{
    struct attempt *a = container_of(ask, struct attempt, ask);
    CHECK_OK(rc, ask->error);
    a->done = true;
    struct net_status status;
    struct pb_field f;
    CHECK(pb_next(&body, &f) && net_status_read(f.bytes, &status) == ERR_OK);
    a->rc = status.code;
    snprintf(a->message, sizeof a->message, "%.*s", (int)status.message.len,
             (const char *)status.message.data);
}

/* Sends the whole table to a node at once. Every request must be answered within `limit`, with a code that `is_right`
 * accepts. */
static void send_table(struct sim_cluster *c, unsigned node, uint64_t limit,
                       bool (*is_right)(const struct row *row, err_t rc))
{
    struct attempt attempts[ROWS] = { 0 };
    unsigned wrong = 0;
    for (unsigned i = 0; i < ROWS; i++) {
        struct attempt *a = &attempts[i];
        char name[40];
        snprintf(name, sizeof name, "n%u-%llu", i, (unsigned long long)(sim_cluster_now(c) / MS));
        encode(&table[i], name, &a->body);
        a->ask = (struct net_ask){ .address = sim_cluster_address(c, node),
                                   .method = table[i].method,
                                   .body = buf_bytes(&a->body),
                                   .timeout_ns = 60 * SECOND,
                                   .done = answered };
        net_ask(sim_cluster_client_env(c, 0), &a->ask);
    }
    sim_cluster_run(c, limit);
    for (unsigned i = 0; i < ROWS; i++) {
        struct attempt *a = &attempts[i];
        if (!a->done || !is_right(&table[i], a->rc)) {
            print_error("n%u, method 0x%04x, namespace %u: %s %s\n", node + 1, table[i].method,
                        table[i].ns, a->done ? err_name(a->rc) : "no answer", a->message);
            wrong++;
        }
        if (!a->done)
            net_ask_cancel(&a->ask);
        buf_free(&a->body);
    }
    CHECK_EQ(wrong, 0);
}

static bool is_served(const struct row *row, err_t rc)
{
    (void)row;
    return rc == ERR_OK || rc == ERR_NOT_FOUND;
}

/* A replica of an eventual namespace needs no other node. */
static bool is_refused(const struct row *row, err_t rc)
{
    return rc == ERR_NOT_LEADER || rc == ERR_UNAVAILABLE || (row->ns == EVENTUAL && rc == ERR_OK);
}

/* A leader still serves reads while its lease lasts. */
static bool has_ended(const struct row *row, err_t rc)
{
    return is_served(row, rc) || is_refused(row, rc) || rc == ERR_UNDETERMINED;
}

static struct sim_cluster *start(uint64_t seed)
{
    struct sim_cluster *c = sim_cluster_new(&(struct sim_cluster_config){
        .seed = seed, .nodes = STORES + 1, .joiners = 1, .clients = 1 });
    strcpy(sim_cluster_node_config(c, GATEWAY)->role, "gateway");
    start_nodes(c, "assertion:8");
    create_namespace(c, HASH, "hash", "hash:8");
    create_namespace(c, EVENTUAL, "eventual", "eventual");
    sim_cluster_run(c, 5 * SECOND);
    return c;
}

TEST(every_node_serves_every_method)
{
    struct sim_cluster *c = start(1);
    for (unsigned node = 0; node <= GATEWAY; node++)
        send_table(c, node, 5 * SECOND, is_served);
    sim_cluster_free(c);
}

TEST(a_node_that_is_cut_off_refuses_every_method_at_once)
{
    for (unsigned node = 0; node <= GATEWAY; node++) {
        struct sim_cluster *c = start(2); /* one of the stores leads, the others follow */
        send_table(c, node, 5 * SECOND, is_served);
        for (unsigned other = 0; other <= GATEWAY; other++)
            if (other != node) {
                sim_cluster_cut_link(c, node, other);
                sim_cluster_cut_link(c, other, node);
            }
        send_table(c, node, 3500 * MS, has_ended);
        /* for long enough that the connections are closed, and new ones time out */
        for (int i = 0; i < 12; i++) {
            send_table(c, node, 200 * MS, is_refused);
            sim_cluster_run(c, 1300 * MS);
        }
        sim_cluster_restore_links(c);
        sim_cluster_run(c, 10 * SECOND);
        send_table(c, node, 5 * SECOND, is_served);
        sim_cluster_free(c);
    }
}

TEST(a_node_with_a_broken_link_serves_every_method_through_another)
{
    for (unsigned one_way = 0; one_way < 2; one_way++)
        for (unsigned is_gateway = 0; is_gateway < 2; is_gateway++) {
            struct sim_cluster *c = start(3);
            unsigned leader = wait_for_leader(c),
                     node = is_gateway ? GATEWAY : (leader + 1) % STORES;
            send_table(c, node, 5 * SECOND, is_served);
            sim_cluster_cut_link(c, leader, node);
            if (!one_way)
                sim_cluster_cut_link(c, node, leader);
            sim_cluster_run(c, 3 * SECOND);
            /* for long enough that the connections are closed, and new ones time out */
            for (int i = 0; i < 5; i++, sim_cluster_run(c, SECOND))
                send_table(c, node, 3500 * MS, is_served);
            CHECK_EQ(wait_for_leader(c), leader);
            sim_cluster_free(c);
        }
}

TEST(an_idle_pd_leader_that_is_cut_off_steps_down)
{
    struct sim_cluster *c = start(5);
    struct region_info info;
    unsigned leader = wait_for_leader(c);
    struct region_store *regions = node_regions(sim_cluster_node(c, leader));
    sim_cluster_run(c, 30 * SECOND);
    CHECK(region_info(regions, REGION_SYSTEM, &info) == ERR_OK && info.leads && info.asleep);
    for (unsigned other = 0; other <= GATEWAY; other++)
        if (other != leader) {
            sim_cluster_cut_link(c, leader, other);
            sim_cluster_cut_link(c, other, leader);
        }
    sim_cluster_run(c, 5 * SECOND);
    CHECK(!region_leads(regions, REGION_SYSTEM, NULL));
    sim_cluster_free(c);
}

/* The leader sees the log of the node grow after its restart, but gets its hello only later. */
TEST(a_node_that_restarts_behind_a_broken_link_is_not_taken_for_an_older_copy)
{
    struct sim_cluster *c = start(4);
    unsigned leader = wait_for_leader(c), node = (leader + 1) % STORES;
    sim_cluster_cut_link(c, node, leader);
    sim_cluster_crash(c, node, SIM_CRASH_LOSE, SECOND);
    sim_cluster_run(c, 15 * SECOND);
    send_table(c, node, 3500 * MS, is_served);
    sim_cluster_restore_links(c);
    sim_cluster_run(c, 10 * SECOND);
    CHECK_EQ(sim_cluster_counts(c)->exits_failed, 0);
    sim_cluster_free(c);
}

TEST_MAIN()
