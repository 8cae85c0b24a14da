/* Which responses and addresses a node accepts. */
#include "pd/metadata.h"

#include "base/test.h"
#include "sim_world/disk.h"
#include "sim_world/world.h"

/* The response of term 6 is from a former PD leader that has not noticed yet that another store has replaced it. */
TEST(metadata_d75_a_response_of_an_earlier_term_is_refused)
{
    struct sim_disk *disk = sim_disk_new(1);
    struct sim_world *world = sim_world_new(1, disk);
    struct pd_metadata metadata = { 0 };
    struct pd_response response = { .term = 7, .cursor = { .session = 1, .locations = 3 } },
                       got = { 0 };
    struct buf new = { 0 }, old = { 0 };
    struct err e = { 0 };
    bool changed;
    CHECK_OK(pd_metadata_open(&metadata, sim_world_env(world), &e), e);
    pd_response_put(&new, &response);
    response = (struct pd_response){ .term = 6, .cursor = { .session = 1, .locations = 9 } };
    pd_response_put(&old, &response);
    CHECK_OK(pd_metadata_apply(&metadata, buf_bytes(&new), &got, &changed, &e), e);
    CHECK_EQ(pd_metadata_apply(&metadata, buf_bytes(&old), &got, &changed, &e),
             ERR_FAILED_PRECONDITION);
    CHECK_CONTAINS(e.msg, "PD leader of term 6");
    CHECK_EQ(pd_metadata_cursor(&metadata).locations, 3);
    CHECK_OK(pd_metadata_apply(&metadata, buf_bytes(&new), &got, &changed, &e), e);
    buf_free(&new);
    buf_free(&old);
    pd_metadata_close(&metadata);
    sim_world_close(world);
    sim_disk_free(disk);
}

/* A store announces its address with its start counter, so the address with the greater counter is the newer one. The
 * PD leader may send an older one if the store's heartbeat has not reached it. An address from a config has no start
 * counter, and never replaces another one. */
TEST(metadata_the_latest_start_of_a_store_has_its_address)
{
    struct sim_disk *disk = sim_disk_new(1);
    struct sim_world *world = sim_world_new(1, disk);
    struct pd_metadata metadata = { 0 };
    struct buf old_list = { 0 };
    struct err e = { 0 };
    struct pd_store from_config = { .id = 3, .address = "old:1" },
                    moved = { .id = 3, .starts = 5, .start_id = 7, .address = "new:1" },
                    before_move = { .id = 3, .starts = 4, .start_id = 6, .address = "old:1" };
    struct pd_store remembered = { .id = 4, .address = "new:2" },
                    in_config = { .id = 4, .address = "old:2" };
    CHECK_OK(pd_metadata_open(&metadata, sim_world_env(world), &e), e);
    /* store 4: neither address has a start counter, so the first one stays */
    pd_metadata_add_store(&metadata, &remembered);
    pd_metadata_add_store(&metadata, &in_config);
    CHECK_STR(pd_metadata_find_store(&metadata, 4)->address, "new:2");
    /* store 3: the address of start 5 replaces that of start 4, and is not replaced by older ones */
    pd_metadata_add_store(&metadata, &before_move);
    pd_metadata_put(&metadata, &old_list);
    pd_metadata_add_store(&metadata, &moved);
    pd_metadata_add_store(&metadata, &from_config);
    pd_metadata_add_store(&metadata, &before_move);
    CHECK_STR(pd_metadata_find_store(&metadata, 3)->address, "new:1");
    /* a whole list of stores from before the move does not bring the old address back either */
    CHECK_OK(pd_metadata_read(&metadata, buf_bytes(&old_list), &e), e);
    CHECK_STR(pd_metadata_find_store(&metadata, 3)->address, "new:1");
    CHECK_EQ(pd_metadata_find_store(&metadata, 3)->starts, 5);
    buf_free(&old_list);
    pd_metadata_close(&metadata);
    sim_world_close(world);
    sim_disk_free(disk);
}

TEST(metadata_stores_after_an_id_begin_again_with_the_lowest)
{
    struct pd_store stores[] = { { .id = 1 },
                                 { .id = 3 },
                                 { .id = 4, .desired_state = PD_STORE_REMOVED },
                                 { .id = 6 },
                                 { .id = 9 } };
    struct pd_metadata metadata = { .stores = stores, .store_count = 5 };
    uint64_t ret[4];
    CHECK_EQ(pd_metadata_stores_after(&metadata, /* id */ 3, ret, /* max */ 4), 3);
    CHECK(ret[0] == 6 && ret[1] == 9 && ret[2] == 1);
    CHECK_EQ(pd_metadata_stores_after(&metadata, /* id */ 9, ret, /* max */ 1), 1);
    CHECK_EQ(ret[0], 1);
    metadata.store_count = 1;
    CHECK_EQ(pd_metadata_stores_after(&metadata, /* id */ 1, ret, /* max */ 4), 0);
}

TEST_MAIN()
