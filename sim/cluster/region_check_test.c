/* `region check` raises no false alarm while regions are split. */
#include "command.h"

#include "base/duration.h"
#include "base/test.h"

enum { NODES = 3 };

/* The nodes start one after the other, so their heartbeats leave at different times. */
static struct sim_cluster *start_cluster(void)
{
    struct sim_cluster *c =
        sim_cluster_new(&(struct sim_cluster_config){ .seed = 1, .nodes = NODES });
    struct err e = { 0 };
    for (unsigned i = 0; i < NODES; i++) {
        CHECK_OK(sim_cluster_start(c, i, &e), e);
        sim_cluster_run(c, 33 * MS);
    }
    sim_cluster_run(c, 20 * SECOND);
    return c;
}

static void check_regions(struct sim_cluster *c)
{
    struct sim_command *check = sim_command_start(c, 0, "region.check", NULL);
    do
        sim_cluster_run(c, 5 * MS);
    while (!sim_command_has_ended(check));
    CHECK_STR(check->error, "");
    const struct value *problems = value_get(check->result, "problems");
    if (problems->count > 0)
        CHECK_BYTES(value_get_bytes(&problems->items[0], "problem", BYTES("?")), BYTES(""));
    sim_command_free(check);
}

/* Checks the regions until the split has ended. Returns the id of the right half. */
static uint64_t split_with_checks(struct sim_cluster *c, char key)
{
    struct value *arguments = value_new(VALUE_MAP);
    value_put_bytes(value_set(arguments, "key"), bytes_from(&key, 1));
    struct sim_command *split = sim_command_start(c, 0, "region.split", arguments);
    while (!sim_command_has_ended(split))
        check_regions(c);
    uint64_t right = value_get_u64(split->result, "new_region", 0);
    CHECK(right != 0);
    sim_command_free(split);
    return right;
}

/* The former leader reports that it has lost the region, which may be only the left half by then. */
TEST(region_check_accepts_a_split_right_after_a_transfer)
{
    struct sim_cluster *c = start_cluster();
    unsigned transfers = 0;
    for (char key = 'a'; key <= 'z'; key++) {
        struct value *arguments = value_new(VALUE_MAP);
        value_set_u64(arguments, "id", split_with_checks(c, key));
        value_set_u64(arguments, "store", 1 + (uint64_t)key % NODES);
        struct sim_command *transfer = sim_command_start(c, 0, "region.transfer", arguments);
        while (!sim_command_has_ended(transfer))
            sim_cluster_run(c, 5 * MS);
        transfers += transfer->rc == ERR_OK; /* the store may lead already */
        sim_command_free(transfer);
    }
    CHECK(transfers >= 20);
    sim_cluster_free(c);
}

TEST_MAIN()
