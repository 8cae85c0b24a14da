/* How the purge follows the governor. The test takes the place of a region with endless rows of a dropped namespace. */
#include "purge.h"

#include "base/duration.h"
#include "base/test.h"
#include "node_int.h"
#include "sim_world/world.h"
#include "storage/rows.h"

static struct {
    struct region_write *write; /* that runs */
} t;

#pragma GCC diagnostic ignored "-Wmissing-prototypes"
#pragma GCC diagnostic ignored "-Wunused-parameter"

const struct pd_metadata *__wrap_node_pd_client_metadata(const struct node_pd_client *a)
{
    static struct storage_namespace dropped = { .id = 2, .mode.kind = MODE_DROPPED };
    static const struct pd_metadata metadata = { .namespaces = &dropped, .namespace_count = 1 };
    return &metadata;
}

uint32_t __wrap_node_pd_client_version(const struct node_pd_client *a)
{
    return 7; /* later ones also look for recorded results */
}

void __wrap_node_eventual_forget(struct node_eventual *v, uint32_t ns)
{
}

void __wrap_region_each(struct region_store *rs,
                        void (*each)(void *user, const struct region_info *info), void *user)
{
    each(user, &(struct region_info){ .leads = true, .end_unbounded = true });
}

err_t __wrap_storage_each_key(struct storage *store, const struct storage_range *range,
                              bool (*each)(void *user, struct bytes key, bool raw, bool versioned),
                              void *user, struct err *e)
{
    each(user, bytes_from("\0\0\0\2key", 7), /* raw */ true, /* versioned */ false);
    return ERR_OK;
}

err_t __wrap_storage_app_next(struct storage *store, uint64_t region, uint32_t *ns, struct err *e)
{
    *ns = 0;
    return ERR_OK;
}

void __wrap_region_propose(struct region_store *rs, struct region_write *w)
{
    t.write = w;
}

unsigned __wrap_region_background_slowdown(struct region_store *rs, unsigned most)
{
    return most;
}

uint64_t __wrap_region_background_written(struct region_store *rs, const struct region_write *w,
                                          unsigned slowdown)
{
    return SECOND;
}

static void end_write(void)
{
    struct region_write *w = t.write;
    CHECK(w != NULL && w->count == 1 && w->commands[0].kind == COMMAND_CLEAR);
    t.write = NULL;
    w->done(w);
}

TEST(each_clear_is_followed_by_the_pause_of_the_governor)
{
    struct sim_disk *disk = sim_disk_new(1);
    struct sim_world *world = sim_world_new(1, disk);
    struct node node = { .env = sim_world_env(world) };
    struct node_purge *purge = node_purge_new(&node, /* eventual */ NULL);
    sim_world_run_for(world, 2 * SECOND);
    end_write();
    sim_world_run_for(world, SECOND / 2);
    CHECK(t.write == NULL);
    sim_world_run_for(world, SECOND);
    node_purge_stop(purge);
    end_write();
    node_purge_free(purge);
    sim_world_close(world);
    sim_disk_free(disk);
}

TEST_MAIN()
