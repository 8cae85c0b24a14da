/* The simulator's own checks: rows are planted behind the back of the log. */
#include "faults/disaster_rows.h"

#include <unistd.h>

#include "base/codec.h"
#include "base/must.h"
#include "base/pb.h"
#include "base/test.h"
#include "sim_cluster/replicas.h"
#include "sim_cluster/side.h"
#include "sim_invariants/invariants.h"
#include "sim_process/process.h"
#include "storage/rows.h"
#include "testing/namespace_fixture.inc"

#define LITERAL(text) bytes_from(text, sizeof(text) - 1)

/* Gives the first node a row with a version and an empty value (storage/chunk.h). */
static void plant(struct sim_cluster *c, enum engine_family family, struct bytes key,
                  uint8_t version)
{
    struct buf chunk = { 0 };
    must_append(&chunk, bytes_from((uint8_t[]){ (uint8_t)family, (uint8_t)key.len, 8 }, 3));
    must_append(&chunk, key);
    must_append(&chunk, bytes_from((uint8_t[8]){ [7] = version }, 8));
    must(storage_import(node_storage(sim_cluster_node(c, 0)),
                        &(struct storage_range){ .end_unbounded = true }, buf_bytes(&chunk), NULL));
    buf_free(&chunk);
}

/* Changes a row of version 5 after a recovery, and returns the verdict. */
static err_t rewrite(struct bytes key, bool is_lost, uint8_t version)
{
    struct sim_cluster *c = start_cluster(/* seed */ 1, /* nodes */ 1, /* clients */ 1, "txn:30");
    struct recover_plan plan = { .missing = &(struct recover_range){ .start = BYTES("") },
                                 .missing_count = is_lost };
    struct prng prng;
    prng_seed(&prng, 1);
    CHECK_EQ(load_u32_be(key.data), SIDE_NS_REDIS);
    create_namespace(c, SIDE_NS_REDIS, "redis", "redis:30");
    plant(c, ENGINE_CAS, key, 5);
    struct disaster_rows *rows = disaster_rows_new(c, prng);
    disaster_rows_confirm(rows, &plan);
    disaster_rows_confirm(rows, &plan); /* only a second plan may lose a key that has a replica */
    plant(c, ENGINE_CAS, key, version);
    err_t rc = disaster_rows_check(rows, &(struct err){ 0 });
    disaster_rows_free(rows);
    sim_cluster_free(c);
    return rc;
}

TEST(only_lost_rows_of_libraries_may_be_written_anew_after_a_recovery)
{
    CHECK_EQ(rewrite(LITERAL("\0\0\0\10\0\1everywhere"), /* is_lost */ true, 6), ERR_OK);
    CHECK_EQ(rewrite(LITERAL("\0\0\0\10\0\1libraries"), /* is_lost */ true, 6), ERR_OK);
    CHECK_EQ(rewrite(LITERAL("\0\0\0\10\0\1libraries"), /* is_lost */ true, 4), ERR_DATA_LOSS);
    CHECK_EQ(rewrite(LITERAL("\0\0\0\10\0\1libraries"), /* is_lost */ false, 6), ERR_DATA_LOSS);
    CHECK_EQ(rewrite(LITERAL("\0\0\0\10key"), /* is_lost */ true, 6), ERR_DATA_LOSS);
}

/* Runs a cluster through a split and a crash, and returns the hash of its events. */
static uint64_t run_cluster(bool is_checked, bool has_wrong_row)
{
    struct invariants *all = is_checked ? invariants_new(NS, NS) : NULL;
    struct sim_cluster *c =
        sim_cluster_new(&(struct sim_cluster_config){ .seed = 1, .nodes = 3, .invariants = all });
    start_nodes(c, "txn:30");
    if (has_wrong_row)
        plant(c, ENGINE_META, LITERAL("t\0\0\0\1z"), 1);
    CHECK(replicas_split_at(c, LITERAL("\0\0\0\1m")));
    sim_cluster_run(c, SECOND);
    sim_cluster_crash(c, 1, SIM_CRASH_LOSE, SECOND);
    sim_cluster_run(c, 10 * SECOND);
    uint64_t hash = sim_cluster_hash(c);
    sim_cluster_free(c);
    invariants_free(all);
    return hash;
}

TEST(invariants_do_not_change_a_run)
{
    CHECK_EQ(run_cluster(/* is_checked */ true, false), run_cluster(/* is_checked */ false, false));
}

static void run_with_wrong_row(void *output, void *hash)
{
    dup2(fileno(output), STDERR_FILENO);
    *(uint64_t *)hash = run_cluster(/* is_checked */ true, /* has_wrong_row */ true);
}

TEST(a_wrong_row_that_nobody_reads_ends_the_run)
{
    FILE *output = must_have(tmpfile());
    uint64_t hash;
    char why[300];
    struct sim_process p = sim_process_start(run_with_wrong_row, output, sizeof hash, 100);
    CHECK(!sim_process_end(&p, &hash, sizeof hash, why, sizeof why));
    rewind(output);
    CHECK(fgets(why, sizeof why, output) != NULL);
    fclose(output);
    CHECK_CONTAINS(why, "broken invariant: replicas at one index have the same rows");
}

TEST_MAIN()
