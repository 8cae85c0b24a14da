/* Writes to hash namespaces that are late, lose their response, or are done in part: none is done twice, and none is
 * reported as not done if it may have been. */
#include "sim_cluster/cluster.h"

#include <stdlib.h>

#include "assert/assertion_row.h"
#include "base/codec.h"
#include "base/pb.h"
#include "base/test.h"
#include "region/region.h"
#include "sim_cluster/replicas.h"
#include "storage/store.h"

#include "testing/hashed_fixture.inc"
#include "testing/no_relays.inc"

/* The response to an exactly-once write is lost, so a node sends the write again. Meanwhile the region has deleted the
 * result that it had recorded. The client must learn that the write may have been done, not that it was refused. */
TEST(hash_namespace_does_no_exactly_once_write_twice)
{
    struct sim_cluster *c = start(4);
    struct region_info info;
    uint8_t bucket_0[6] = { 0, 0, 0, NS };
    unsigned leader = leader_of(c, bytes_from(bucket_0, sizeof bucket_0), &info),
             other = (leader + 1) % NODES;
    struct call write = { .op = { .kind = SIM_CLIENT_CAS,
                                  .ns = NS,
                                  .key = BYTES("k"),
                                  .value = BYTES("v"),
                                  .timeout_ns = 60 * SECOND,
                                  .done = call_done } };
    CHECK(leader != NO_NODE);
    check_value(c, leader, "k", NULL);
    check_value(c, other, "k", NULL);
    /* Two clients use the same client id. The client of `other` sends the write. A later write of the client of
     * `leader` says that all writes with lower numbers were answered, so the region deletes the result of the first
     * write. */
    sim_client_set_exactly_once(sim_cluster_client(c, leader), /* id */ 7);
    sim_client_set_exactly_once(sim_cluster_client(c, other), /* id */ 7);
    sim_cluster_cut_link(c, leader, other); /* the request arrives, its answer does not */
    sim_client_send(sim_cluster_client(c, other), &write.op);
    sim_cluster_run(c, 300 * MS);
    struct call read = request(c, leader, SIM_CLIENT_CAS_GET, "k", "", 0);
    CHECK(read.op.found && !write.done);
    buf_free(&read.op.result);
    request(c, leader, SIM_CLIENT_PUT, "later", "v", 0);
    CHECK(!write.done);
    sim_world_reset_streams(sim_cluster_world(c, leader)); /* the answer is lost for good */
    sim_cluster_restore_links(c);
    while (!write.done)
        sim_cluster_run(c, MS);
    CHECK_EQ(write.op.outcome, SIM_CLIENT_UNDETERMINED);
    sim_cluster_free(c);
}

/* The response to a plain put is lost. If a node sent the put again, it would replace a newer value. */
TEST(hash_namespace_repeats_no_plain_write_that_may_be_done)
{
    struct sim_cluster *c = start(4);
    struct region_info info;
    uint8_t bucket_0[6] = { 0, 0, 0, NS };
    unsigned leader = leader_of(c, bytes_from(bucket_0, sizeof bucket_0), &info),
             other = (leader + 1) % NODES;
    struct call write = { .op = { .kind = SIM_CLIENT_PUT,
                                  .ns = NS,
                                  .key = BYTES("k"),
                                  .value = BYTES("old"),
                                  .timeout_ns = 60 * SECOND,
                                  .done = call_done } };
    check_value(c, other, "k", NULL);
    sim_cluster_cut_link(c, leader, other); /* the request arrives, its answer does not */
    sim_client_send(sim_cluster_client(c, other), &write.op);
    sim_cluster_run(c, 300 * MS);
    check_value(c, leader, "k", "old");
    request(c, leader, SIM_CLIENT_PUT, "k", "new", 0);
    CHECK(!write.done);
    sim_world_reset_streams(sim_cluster_world(c, leader)); /* the answer is lost for good */
    sim_cluster_restore_links(c);
    while (!write.done)
        sim_cluster_run(c, MS);
    check_value(c, leader, "k", "new");
    CHECK_EQ(write.op.outcome, SIM_CLIENT_UNDETERMINED);
    sim_cluster_free(c);
}

/* An exactly-once write arrives when its region has already done hundreds of later writes of the same client. Their
 * sequence numbers have gaps, because other writes of the client went to other regions. The region must do the late
 * write, and not mistake it for a duplicate whose result it has forgotten. */
TEST(hash_namespace_does_a_late_exactly_once_write_behind_many_others)
{
    enum { ROWS = 2000 };
    struct sim_cluster *c = start(6);
    struct sim_client_command *commands = calloc(ROWS, sizeof *commands);
    static char keys[ROWS][8];
    struct region_info info;
    uint8_t late_bucket[6] = { 0, 0, 0, NS };
    CHECK(commands != NULL && split_at_bucket(c, 8));
    sim_cluster_run(c, 3 * SECOND);
    store_u16_be(late_bucket + 4, slots_find((struct slots){ .buckets = BUCKETS }, BYTES("late")));
    unsigned leader = leader_of(c, bytes_from(late_bucket, sizeof late_bucket), &info),
             other = (leader + 1) % NODES;
    struct sim_client *client = sim_cluster_client(c, other);
    struct call late = { .op = { .kind = SIM_CLIENT_PUT,
                                 .ns = NS,
                                 .key = BYTES("late"),
                                 .value = BYTES("v"),
                                 .timeout_ns = 60 * SECOND,
                                 .done = call_done } };
    CHECK(leader != NO_NODE);
    check_value(c, other, "late", NULL);
    sim_client_set_exactly_once(client, /* id */ 7);
    /* `other` cannot forward the late write to the leader */
    sim_cluster_cut_link(c, other, leader);
    sim_client_send(client, &late.op);
    sim_cluster_run(c, 300 * MS);
    /* the later writes are one batch, which the client sends to the leader itself */
    for (unsigned i = 0; i < ROWS; i++) {
        snprintf(keys[i], sizeof keys[i], "%04u", i);
        commands[i] = (struct sim_client_command){
            .kind = SIM_CLIENT_PUT, .ns = NS, .key = BYTES(keys[i]), .value = BYTES("v")
        };
    }
    struct call batch = { .op = { .kind = SIM_CLIENT_BATCH, .count = ROWS, .commands = commands } };
    batch.op.ns = NS;
    batch.op.timeout_ns = 60 * SECOND;
    batch.op.done = call_done;
    sim_client_set_leader(client, leader);
    sim_client_send(client, &batch.op);
    while (!batch.done)
        sim_cluster_run(c, MS);
    CHECK_EQ(batch.op.outcome, SIM_CLIENT_DONE);
    CHECK(!late.done);
    sim_cluster_restore_links(c);
    while (!late.done)
        sim_cluster_run(c, MS);
    CHECK_EQ(late.op.outcome, SIM_CLIENT_DONE);
    check_value(c, other, "late", "v");
    free(commands);
    sim_cluster_free(c);
}

/* Sends a batch through `node`, and does not wait for its result. */
static void send_batch(struct sim_client *client, unsigned node, struct call *call,
                       struct sim_client_command *commands, uint32_t count)
{
    *call = (struct call){ .op = { .kind = SIM_CLIENT_BATCH,
                                   .ns = NS,
                                   .count = count,
                                   .commands = commands,
                                   .timeout_ns = 60 * SECOND,
                                   .done = call_done } };
    sim_client_set_leader(client, node);
    sim_client_send(client, &call->op);
}

/* A batch is overtaken by one with so many different results that some of the client's four records overflow. Then only
 * a part of the late batch's numbers is too old. */
TEST(hash_namespace_does_a_late_batch_whole_or_not_at_all)
{
    enum { LATE = 600, LATER = 1100 };
    static struct sim_client_command commands[LATE + LATER];
    static char keys[LATE + LATER][8];
    struct sim_cluster *c = start(7);
    struct region_info info;
    struct call late, later;
    uint8_t bucket_0[6] = { 0, 0, 0, NS };
    unsigned leader = leader_of(c, bytes_from(bucket_0, sizeof bucket_0), &info),
             other = (leader + 1) % NODES, found = 0;
    struct sim_client *client = sim_cluster_client(c, other);
    for (unsigned i = 0; i < LATE + LATER; i++) {
        snprintf(keys[i], sizeof keys[i], "%04u", i);
        commands[i] = (struct sim_client_command){
            .kind = i >= LATE && i % 2 == 0 ? SIM_CLIENT_CAS : SIM_CLIENT_PUT,
            .ns = NS,
            .key = BYTES(keys[i]),
            .value = BYTES("v"),
        };
    }
    check_value(c, other, "0000", NULL);
    sim_client_set_exactly_once(client, /* id */ 7);
    sim_cluster_cut_link(c, other, leader);
    send_batch(client, other, &late, commands, LATE);
    sim_cluster_run(c, 300 * MS);
    send_batch(client, leader, &later, commands + LATE, LATER);
    sim_cluster_run(c, 300 * MS);
    CHECK(later.done && !late.done);
    sim_cluster_restore_links(c);
    while (!late.done)
        sim_cluster_run(c, MS);
    for (unsigned i = 0; i < LATE; i++) {
        struct call read = request(c, leader, SIM_CLIENT_GET, keys[i], "", 0);
        found += read.op.found;
        buf_free(&read.op.result);
    }
    CHECK_EQ(found % LATE, 0);
    sim_cluster_free(c);
}

/* A node leads one region of a batch, and cannot send anything to the leader of the other one. If it answered with the
 * refusal of that part, the client would send the batch again, and the first part would be done twice. */
TEST(hash_namespace_reports_a_batch_that_is_done_in_part_as_undetermined)
{
    enum { ROWS = 20, STORES = 3 /* so that each has a replica of every region */ };
    struct sim_client_command commands[ROWS];
    char keys[ROWS][8];
    struct sim_cluster *c = start_cluster(/* seed */ 4, STORES, /* clients */ STORES, "hash:16");
    struct region_info info;
    struct call batch;
    struct err e = { 0 };
    uint8_t bucket_8[6] = { 0, 0, 0, NS, 0, 8 };
    CHECK(split_at_bucket(c, 8));
    sim_cluster_run(c, 3 * SECOND);
    unsigned near = leader_of(c, bytes_from(bucket_8, sizeof bucket_8), &info),
             far = (near + 1) % STORES;
    CHECK_OK(region_transfer(node_regions(sim_cluster_node(c, near)), info.id, far + 1, &e), e);
    sim_cluster_run(c, SECOND);
    sim_cluster_cut_link(c, near, far);
    sim_cluster_run(c, 15 * SECOND); /* until the connection is closed */
    for (unsigned i = 0; i < ROWS; i++) {
        snprintf(keys[i], sizeof keys[i], "%02u", i);
        commands[i] = (struct sim_client_command){
            .kind = SIM_CLIENT_PUT, .ns = NS, .key = BYTES(keys[i]), .value = BYTES("v")
        };
    }
    send_batch(sim_cluster_client(c, near), near, &batch, commands, ROWS);
    while (!batch.done)
        sim_cluster_run(c, MS);
    CHECK_EQ(batch.op.outcome, SIM_CLIENT_UNDETERMINED);
    sim_cluster_restore_links(c);
    for (unsigned i = 0; i < ROWS; i++)
        check_value(c, far, keys[i],
                    slots_find((struct slots){ .buckets = BUCKETS }, BYTES(keys[i])) < 8 ? "v"
                                                                                         : NULL);
    sim_cluster_free(c);
}

TEST_MAIN()
