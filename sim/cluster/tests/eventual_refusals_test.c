/* A store refuses eventual writes that its disk cannot take. A refused write never appears. */
#include "sim_cluster/cluster.h"

#include <stdlib.h>

#include "base/codec.h"
#include "base/container.h"
#include "base/must.h"
#include "base/pb.h"
#include "base/test.h"
#include "pd/pd.h"
#include "region/region.h"
#include "sim_cluster/replicas.h"
#include "sim_world/disk.h"
#include "sim_world/world.h"
#include "storage/store.h"

#include "testing/eventual_fixture.inc"

enum { MIB = 1 << 20, WRITES = 640, VALUE_BYTES = 32 << 10 };

static struct write {
    struct call call;
    char key[8];
    bool was_busy;
} writes[WRITES];

static void note_failure(struct sim_client_op *op)
{
    container_of(op, struct write, call.op)->was_busy |= op->code == ERR_SERVER_IS_BUSY;
}

/* Sends all writes to the only store that the client reaches, and checks that some are refused and leave nothing. */
static void check_some_are_refused(struct sim_cluster *c, uint64_t pause_ns)
{
    char *value = must_calloc(1, VALUE_BYTES + 1);
    unsigned refused = 0;
    memset(value, 'v', VALUE_BYTES);
    for (unsigned i = 0; i < WRITES; i++) {
        struct write *w = &writes[i];
        snprintf(w->key, sizeof w->key, "%u", i);
        w->was_busy = false;
        w->call = (struct call){ .op = { .kind = SIM_CLIENT_PUT,
                                         .ns = NS,
                                         .key = BYTES(w->key),
                                         .value = BYTES(value),
                                         .timeout_ns = 2 * SECOND,
                                         .done = call_done,
                                         .on_failure = note_failure } };
        sim_client_send(sim_cluster_client(c, 0), &w->call.op);
        sim_cluster_run(c, pause_ns);
    }
    sim_cluster_run(c, 10 * SECOND);
    for (unsigned node = 0; node < sim_cluster_config(c)->nodes; node++) {
        sim_disk_set_capacity(sim_cluster_disk(c, node), /* the default */ 0);
        sim_disk_set_sync_delay(sim_cluster_disk(c, node), 0);
    }
    sim_cluster_restore_links(c);
    sim_cluster_run(c, 10 * SECOND);
    wait_until_equal(c);
    for (const struct write *w = writes; w < writes + WRITES; w++) {
        const struct sim_client_op *op = &w->call.op;
        CHECK(w->call.done);
        bool is_refused = op->outcome == SIM_CLIENT_NOT_DONE && w->was_busy;
        refused += is_refused;
        if (is_refused || op->outcome == SIM_CLIENT_DONE)
            check_value(c, 0, w->key, is_refused ? NULL : value);
    }
    CHECK(refused > 0 && refused < WRITES);
    CHECK_EQ(put(c, 0, "later", value), ERR_OK);
    free(value);
    sim_cluster_free(c);
}

TEST(eventual_writes_that_outrun_the_disk_are_refused)
{
    struct sim_cluster *c = start_with(1, /* nodes */ 1, /* pending_max */ 64 * MIB);
    sim_disk_set_sync_delay(sim_cluster_disk(c, 0), 4 * SECOND);
    check_some_are_refused(c, MS / 4);
}

TEST(eventual_writes_are_refused_while_earlier_ones_would_fill_the_disk)
{
    struct sim_cluster *c = start_with(1, NODES, /* pending_max */ 64 * MIB);
    separate(c);
    for (unsigned node = 0; node < NODES; node++)
        sim_disk_set_capacity(sim_cluster_disk(c, node), 24 * MIB);
    sim_cluster_run(c, 3 * SECOND);
    check_some_are_refused(c, 5 * MS);
}

TEST_MAIN()
