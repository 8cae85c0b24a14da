/* A power cut does not undo what a node has done to its data directory before it opened its store, or after it was
 * removed from its cluster. */
#include "base/must.h"
#include "base/test.h"
#include "cluster/store_check.h"
#include "disk/init.h"
#include "node_int.h"
#include "sim_world/disk.h"
#include "sim_world/world.h"

static bool exists_after_power_cut(const struct sim_disk *disk, const char *path)
{
    struct sim_disk *copy = sim_disk_copy(disk, /* seed */ 1);
    sim_disk_crash(copy, SIM_CRASH_LOSE);
    struct sim_world *world = sim_world_new(/* seed */ 1, copy);
    err_t rc = env_stat(sim_world_env(world), path, &(bool){ 0 }, &(uint64_t){ 0 }, NULL);
    sim_world_close(world);
    sim_disk_free(copy);
    return rc == ERR_OK;
}

TEST(new_directories_stay_and_the_erased_key_of_the_ca_stays_away)
{
    struct sim_disk *disk = sim_disk_new(1);
    struct sim_world *world = sim_world_new(1, disk);
    struct node *n = must_calloc(1, sizeof *n);
    n->env = sim_world_env(world);
    strcpy(n->config.data_dir, "/var/store");
    CHECK_EQ(node_init_make_directories(n->env, "/var/store/tls", NULL), ERR_OK);
    CHECK_EQ(env_write_file(n->env, "/var/store/tls/ca.key", BYTES("key"), NULL), ERR_OK);
    CHECK(exists_after_power_cut(disk, "/var/store/tls/ca.key"));
    node_store_check_erase_key(n);
    CHECK(!exists_after_power_cut(disk, "/var/store/tls/ca.key"));
    free(n);
    sim_world_close(world);
    sim_disk_free(disk);
}

TEST_MAIN()
