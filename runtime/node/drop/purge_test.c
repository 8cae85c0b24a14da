/* How the purge follows the governor. The test takes the place of a region with endless rows of a dropped namespace. */
#include "purge.h"

#include "base/duration.h"
#include "base/test.h"
#include "node_int.h"
#include "sim_world/world.h"
#include "storage/rows.h"

static struct {
    struct region_write *write; /* that runs */
    unsigned slowdown;
    size_t key_len;
} t;

#pragma GCC diagnostic ignored "-Wmissing-prototypes"
#pragma GCC diagnostic ignored "-Wunused-parameter"

const struct pd_metadata *__wrap_node_pd_client_metadata(const struct node_pd_client *a)
{
    static struct storage_namespace dropped = { .id = 1, .mode.kind = MODE_DROPPED };
    static const struct pd_metadata metadata = { .namespaces = &dropped, .namespace_count = 1 };
    return &metadata;
}

uint32_t __wrap_node_pd_client_version(const struct node_pd_client *a)
{
    return 4; /* later ones clear a range with one command */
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
    static const uint8_t key[256] = { 0, 0, 0, 1 };
    while (each(user, bytes_from(key, t.key_len), /* raw */ true, /* versioned */ false))
        continue;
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
    return t.slowdown < most ? t.slowdown : most;
}

uint64_t __wrap_region_background_written(struct region_store *rs, const struct region_write *w,
                                          unsigned slowdown)
{
    return SECOND;
}

/* Ends the running write. Returns the number of its keys. */
static uint32_t end_write(void)
{
    struct region_write *w = t.write;
    CHECK(w != NULL);
    uint32_t keys = w->count;
    t.write = NULL;
    w->done(w);
    return keys;
}

/* Returns the number of keys in a batch, and checks the pause after it. */
static uint32_t batch_keys(unsigned slowdown, size_t key_len)
{
    struct sim_disk *disk = sim_disk_new(1);
    struct sim_world *world = sim_world_new(1, disk);
    struct node node = { .env = sim_world_env(world), .config.region.uncommitted_max = 10000 };
    t.slowdown = slowdown;
    t.key_len = key_len;
    struct node_purge *purge = node_purge_new(&node, /* eventual */ NULL);
    sim_world_run_for(world, 2 * SECOND);
    uint32_t keys = end_write();
    sim_world_run_for(world, SECOND / 2);
    CHECK(t.write == NULL);
    sim_world_run_for(world, SECOND);
    node_purge_stop(purge);
    CHECK_EQ(end_write(), keys);
    node_purge_free(purge);
    sim_world_close(world);
    sim_disk_free(disk);
    return keys;
}

TEST(batches_of_short_and_of_long_keys_shrink_with_the_slowdown)
{
    for (size_t key_len = 8; key_len <= 256; key_len *= 32) {
        uint32_t part = batch_keys(1, key_len) / ENV_SLOWDOWN_MAX;
        uint32_t keys = batch_keys(ENV_SLOWDOWN_MAX, key_len);
        CHECK(keys > 1 && keys >= part && keys <= part + 1);
    }
}

TEST_MAIN()
