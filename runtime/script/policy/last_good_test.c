/* A power cut does not undo the saving or the removal of the last good scripts. */
#include "last_good.h"

#include "base/test.h"
#include "sim_world/disk.h"
#include "sim_world/world.h"

static struct sim_world *reboot(struct sim_world *world, struct sim_disk *disk, enum sim_crash how)
{
    sim_disk_crash(disk, how);
    sim_world_close(world);
    return sim_world_new(/* seed */ 1, disk);
}

static err_t read_saved(struct sim_world *world)
{
    struct value *saved = NULL;
    err_t rc = script_last_good_read(sim_world_env(world), "/data", &saved, NULL);
    value_free(saved);
    return rc;
}

TEST(a_save_that_follows_a_killed_one_is_durable_and_so_is_a_removal)
{
    struct script_sources *sources = script_sources_embedded(NULL, BYTES(""));
    for (uint64_t effect = 1, is_done = false; !is_done; effect++) {
        struct sim_disk *disk = sim_disk_new(effect);
        struct sim_world *world = sim_world_new(effect, disk);
        CHECK_EQ(env_mkdir(sim_world_env(world), "/data", NULL), ERR_OK);
        CHECK_EQ(env_dir_sync(sim_world_env(world), "/", NULL), ERR_OK);
        sim_disk_stop_at(disk, sim_disk_effects(disk) + effect);
        is_done =
            script_last_good_save(sim_world_env(world), "/data", sources, NULL, NULL) == ERR_OK;
        world = reboot(world, disk, SIM_CRASH_KILL);
        CHECK_EQ(script_last_good_save(sim_world_env(world), "/data", sources, NULL, NULL), ERR_OK);
        world = reboot(world, disk, SIM_CRASH_LOSE);
        CHECK_EQ(read_saved(world), ERR_OK);
        CHECK_EQ(script_last_good_remove(sim_world_env(world), "/data", NULL), ERR_OK);
        world = reboot(world, disk, SIM_CRASH_LOSE);
        CHECK_EQ(read_saved(world), ERR_NOT_FOUND);
        sim_world_close(world);
        sim_disk_free(disk);
    }
    script_sources_release(sources);
}

TEST_MAIN()
