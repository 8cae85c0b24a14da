/* A hash namespace grows beyond its buckets: the Lua policies split its regions inside them, while scans go on. */
#include "sim_cluster/cluster.h"

#include "base/codec.h"
#include "base/pb.h"
#include "base/test.h"
#include "region/region.h"
#include "sim_cluster/replicas.h"

#include "testing/namespace_fixture.inc"

enum { STORES = 5, KEYS = 400, VALUE_BYTES = 2000, REGION_BYTES = 100000 };

static void op_done(struct sim_client_op *op)
{
    op->done = NULL;
}

/* Sends a request, at first to `node`, and waits until it is done. */
static void ask(struct sim_cluster *c, unsigned node, struct sim_client_op *op)
{
    op->ns = NS;
    op->timeout_ns = 60 * SECOND;
    op->done = op_done;
    sim_client_set_leader(sim_cluster_client(c, 0), node);
    sim_client_send(sim_cluster_client(c, 0), op);
    while (op->done != NULL)
        sim_cluster_run(c, MS);
    CHECK_EQ(op->outcome, SIM_CLIENT_DONE);
}

static struct bytes key_of(unsigned number, char room[16])
{
    snprintf(room, 16, "key%03u", number);
    return BYTES(room);
}

/* Checks that a scan from key `first` to before key `end` returns each of these keys, in order. */
static void check_scan(struct sim_cluster *c, unsigned node, unsigned first, unsigned end,
                       bool reverse)
{
    char start_key[16], end_key[16], key[16];
    struct buf next = { 0 };
    struct sim_client_row row;
    struct sim_client_op op = { .kind = SIM_CLIENT_SCAN,
                                .key = key_of(first, start_key),
                                .end = key_of(end, end_key),
                                .count = 50,
                                .reverse = reverse };
    do {
        ask(c, node, &op);
        for (struct bytes in = buf_bytes(&op.result); sim_client_row(&in, &row);) {
            struct bytes expected = key_of(reverse ? --end : first++, key);
            CHECK_BYTES(row.key, expected);
        }
        buf_free(&next);
        next = buf_take(&op.next);
        *(reverse ? &op.end : &op.key) = buf_bytes(&next);
    } while (op.more);
    CHECK_EQ(first, end);
    buf_free(&next);
    buf_free(&op.result);
}

static void count_region(void *user, const struct region_info *info)
{
    *(unsigned *)user += info->leads && info->start.len >= 4 && load_u32_be(info->start.data) == NS;
}

TEST(hash_namespace_outgrows_its_buckets)
{
    static const uint8_t value[VALUE_BYTES];
    struct sim_cluster *c = sim_cluster_new(&(struct sim_cluster_config){
        .seed = 9, .nodes = STORES, .joiners = 2, .clients = 1, .scripts = true });
    unsigned regions = 0;
    for (unsigned i = 0; i < STORES; i++)
        sim_cluster_node_config(c, i)->policy.params = (struct config_params){
            1, { { "split", "max_bytes", CONFIG_PARAM_NUMBER, .number = REGION_BYTES } }
        };
    start_nodes(c, "hash:2");
    for (unsigned i = 0; i < KEYS; i++) {
        char key[16];
        ask(c, i % STORES,
            &(struct sim_client_op){ .kind = SIM_CLIENT_PUT,
                                     .key = key_of(i, key),
                                     .value = bytes_from(value, sizeof value) });
        sim_cluster_run(c, 200 * MS);
        if (i % 50 == 49)
            check_scan(c, i / 50 % STORES, 0, i + 1, /* reverse */ i / 50 % 2 == 1);
    }
    sim_cluster_run(c, 60 * SECOND);
    for (unsigned i = 0; i < STORES; i++) {
        region_each(node_regions(sim_cluster_node(c, i)), count_region, &regions);
        check_scan(c, i, 37 * i, KEYS - 31 * i, /* reverse */ false);
        check_scan(c, i, 37 * i, KEYS - 31 * i, /* reverse */ true);
    }
    CHECK(regions >= KEYS * VALUE_BYTES / REGION_BYTES);
    sim_cluster_free(c);
}

TEST_MAIN()
