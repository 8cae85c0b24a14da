/* New namespaces after a recovery. */
#include "handlers/namespaces.h"

#include "base/duration.h"
#include "base/test.h"
#include "parts.h"
#include "region/meta.h"
#include "region/lost_majority.h"
#include "sim_world/disk.h"
#include "sim_world/world.h"
#include "storage/engine_mem.h"

static struct sim_world *world;
static struct storage *store;
static struct region_store *regions;

static void send_nothing(void *user, uint64_t to, struct buf *body)
{
    (void)user;
    (void)to;
    buf_free(body);
}

static void must_not_fail(void *user, err_t rc, const char *why)
{
    (void)user;
    (void)rc;
    CHECK_STR(why, "");
}

static struct storage_config store_config(void)
{
    return (struct storage_config){ .path = "/store",
                                    .engine = &engine_mem,
                                    .engine_config = { .memtable_bytes = 64 << 10 },
                                    .segment_bytes = 1 << 20,
                                    .spare_segments = 1 };
}

/* Makes a store whose region 1 has gone through one `flotilla recover`, which raises its epoch. */
static void store_init_recovered(void)
{
    static const uint64_t stores[] = { 1 };
    struct storage_config c = store_config();
    struct storage_ident ident = { .cluster_id = { 1 }, .store_id = 1, .incarnation = 1 };
    struct region_meta meta;
    struct buf bytes = { 0 };
    struct err e = { 0 };
    region_meta_first(&meta, stores, 1);
    meta.conf_ver = meta.version = UINT64_C(1) << 32;
    CHECK_EQ(region_recoveries(meta.conf_ver), 1);
    CHECK_EQ(region_meta_encode(&meta, &bytes), ERR_OK);
    struct storage_first first = { .region = REGION_SYSTEM, .meta = buf_bytes(&bytes) };
    CHECK_OK(storage_init(sim_world_env(world), &c, &ident, &first, &e), e);
    region_meta_free(&meta);
    buf_free(&bytes);
}

static void store_open(void)
{
    struct storage_config c = store_config();
    struct region_config config = { .uncommitted_bytes_max = 16 << 20,
                                    .uncommitted_max = 10000,
                                    .busy_backoff_ms = 20,
                                    .reads_max = 1000,
                                    .apply_inline_bytes = 64 << 10,
                                    .samples = 16,
                                    .max_offset_ms = 500,
                                    .hlc_window_ms = 500,
                                    .transport = { .send = send_nothing },
                                    .path = "/store",
                                    .failed = must_not_fail };
    struct err e = { 0 };
    CHECK_OK(storage_open(sim_world_env(world), &c, &store, &e), e);
    CHECK_OK(region_store_open(sim_world_env(world), NULL, store, &config, &regions, &e), e);
}

static void must_succeed(struct node_namespace_create *c)
{
    CHECK_OK(c->rc, c->error);
}

static uint32_t create(struct node_namespaces *n, const char *name)
{
    struct node_namespace_create c = { .name = BYTES(name),
                                       .deadline = env_now(sim_world_env(world)) + 10 * SECOND,
                                       .done = must_succeed };
    node_namespaces_create(n, &c);
    sim_world_run_for(world, SECOND);
    CHECK_STR(c.created.name, name);
    return c.created.id;
}

/* Before the recovery, namespace 2 may have been created on stores that are lost now. This store does not know it, but
 * other regions still have its keys. If a new namespace got the id 2, it would have these keys. */
TEST(namespaces_after_a_recovery_do_not_get_the_ids_of_lost_ones)
{
    struct sim_disk *disk = sim_disk_new(1);
    world = sim_world_new(1, disk);
    store_init_recovered();
    store_open();
    sim_world_run_for(world, 5 * SECOND);
    struct node node = { .regions = regions, .store = store };
    struct node_namespaces *n = node_namespaces_new(&node, NULL, NULL, NULL);
    uint32_t id = create(n, "first");
    CHECK(id > 1000); /* a cluster has at most 1000 namespaces */
    CHECK_EQ(create(n, "second"), id + 1);
    region_store_stop(regions, /* clean */ true);
    region_store_close(regions);
    storage_close(store);
    node_namespaces_free(n);
    sim_world_close(world);
    sim_disk_free(disk);
}

TEST_MAIN()
