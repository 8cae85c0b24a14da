/* Lists the regions of a cluster with 10,000 regions. */
#include "cluster_commands.h"

#include "base/test.h"
#include "node/node.h"
#include "pd/heartbeat.h"
#include "sim_world/disk.h"
#include "sim_world/world.h"
#include "storage/engine_mem.h"
#include "web/web_int.h"

enum { REGIONS = 10000, PEERS = 3 };

struct fixture {
    struct sim_disk *disk;
    struct sim_world *world;
    struct config config;
    struct node *node;
};

/* Reports regions that cover all keys, as another store would. */
static void report_regions(struct fixture *f)
{
    struct err e = { 0 };
    struct buf out = { 0 }, answer = { 0 };
    struct pd_heartbeat head = { .capacity = 1 << 30,
                                 .available = 1 << 29,
                                 .version = STORAGE_VERSION,
                                 .min_version = STORAGE_VERSION };
    struct pd *pd = node_pd(f->node);
    struct pd_peer_view peers[PEERS];
    CHECK_OK(pd_allocate_store_id(pd, STORAGE_VERSION, &head.store.id, &e), e);
    head.store.incarnation = 1;
    strcpy(head.store.address, "127.0.0.1:7701");
    pd_heartbeat_put(&out, &head);
    for (uint64_t i = 0; i < PEERS; i++)
        peers[i] = (struct pd_peer_view){ .id = i + 1, .store = head.store.id + i };
    for (unsigned i = 0; i < REGIONS; i++) {
        char start[16], end[16];
        snprintf(start, sizeof start, "%08u", i);
        snprintf(end, sizeof end, "%08u", i + 1);
        struct pd_report report = { .region = { .id = 100 + i,
                                                .conf_ver = 1,
                                                .version = 2,
                                                .start_key = BYTES(i > 0 ? start : ""),
                                                .end_key = BYTES(i + 1 < REGIONS ? end : ""),
                                                .end_unbounded = i + 1 == REGIONS,
                                                .leader_store = head.store.id,
                                                .peers = peers,
                                                .peer_count = PEERS },
                                    .term = 1,
                                    .peer = 1 };
        pd_report_put(&out, PD_HEARTBEAT_REPORT, &report);
    }
    CHECK_OK(pd_handle_heartbeat(pd, buf_bytes(&out), &answer, &e), e);
    buf_free(&out);
    buf_free(&answer);
}

static struct fixture *fixture_new(void)
{
    struct fixture *f = calloc(1, sizeof *f);
    struct err e = { 0 };
    enum node_exit code;
    f->disk = sim_disk_new(1);
    f->world = sim_world_new(1, f->disk);
    config_defaults(&f->config);
    strcpy(f->config.data_dir, "/store");
    strcpy(f->config.address, "127.0.0.1:7700");
    f->config.http.address[0] = '\0';
    f->config.storage.segment_bytes = 256 << 10;
    f->config.storage.ballast_bytes = 8 << 10;
    struct node_options options = { .env = sim_world_env(f->world),
                                    .engine = &engine_mem,
                                    .config = &f->config,
                                    .version = "test",
                                    .without_scripts = true };
    CHECK_OK(node_init(&options, &e), e);
    CHECK_OK(node_open(&options, &f->node, &code, &e), e);
    sim_world_run_for(f->world, UINT64_C(3000000000)); /* the node becomes the PD leader */
    report_regions(f);
    return f;
}

static void fixture_free(struct fixture *f)
{
    node_close(f->node);
    sim_world_close(f->world);
    sim_disk_free(f->disk);
    free(f);
}

static void command_done(struct node_cluster_request *request)
{
    CHECK_OK(request->rc, request->error);
}

/* Lists regions as scripts of the first release do: with a limit, and without a second page. */
static struct value *list_regions(struct fixture *f, bool forwarded)
{
    struct node_cluster_request request = { .done = command_done };
    struct value *arguments = value_new(VALUE_MAP);
    value_put_number(value_set(arguments, "limit"), REGIONS);
    if (forwarded)
        value_put_bool(value_set(arguments, NODE_CLUSTER_FORWARDED), true);
    node_cluster_run_here(f->node, BYTES("region.list"), arguments, &request);
    value_free(arguments);
    CHECK(request.result != NULL);
    return request.result;
}

TEST(cluster_lists_10000_regions_at_once)
{
    struct fixture *f = fixture_new();
    struct value *rows = list_regions(f, /* forwarded */ false);
    CHECK_EQ(rows->count, REGIONS);
    CHECK(value_get(&rows->items[REGIONS - 1], "end_key") == NULL); /* the last region */
    value_free(rows);
    fixture_free(f);
}

TEST(cluster_checks_10000_regions_and_keeps_the_order_of_fields)
{
    struct fixture *f = fixture_new();
    struct node_cluster_request request = { .done = command_done };
    struct buf json = { 0 };
    node_cluster_run_here(f->node, BYTES("region.check"), NULL, &request);
    CHECK_EQ(value_get(request.result, "problems")->count, 100);
    CHECK_EQ(value_to_json(request.result, /* pretty */ false, &json), ERR_OK);
    CHECK(bytes_starts_with(buf_bytes(&json),
                            BYTES("{\"regions\":10000,\"ok\":false,\"problem_count\":10000,"
                                  "\"problems\":[{\"region\":")));
    buf_free(&json);
    value_free(request.result);
    fixture_free(f);
}

TEST(cluster_lists_as_many_regions_for_another_node_as_fit_into_a_response)
{
    struct fixture *f = fixture_new();
    struct err e = { 0 };
    struct buf packed = { 0 };
    struct value *rows = list_regions(f, /* forwarded */ true), *received = NULL;
    CHECK(rows->count > 6500 && rows->count < REGIONS);
    CHECK_EQ(value_pack(rows, &packed), ERR_OK);
    CHECK_OK(value_unpack(buf_bytes(&packed), &received, &e), e);
    CHECK_EQ(received->count, rows->count);
    value_free(received);
    value_free(rows);
    buf_free(&packed);
    fixture_free(f);
}

/* Counts a region in `*user`, and checks that the regions come in the order of report_regions(). */
static bool count_region(void *user, const struct pd_region_view *region)
{
    CHECK_EQ(region->id, 100 + *(unsigned *)user);
    CHECK_EQ(region->peer_count, PEERS);
    ++*(unsigned *)user;
    return true;
}

/* Returns the page of cluster.overview that follows the start key `after`. If `after` is NULL, returns the first
 * page. */
static struct value *overview_page(struct fixture *f, const struct value *after)
{
    struct node_cluster_request request = { .done = command_done };
    struct value *arguments = value_new(VALUE_MAP);
    if (after != NULL)
        value_put_copy(value_set(arguments, "after"), after);
    node_cluster_run_here(f->node, BYTES("cluster.overview"), arguments, &request);
    value_free(arguments);
    return request.result;
}

TEST(cluster_overview_has_all_regions_in_short_pages)
{
    struct fixture *f = fixture_new();
    struct value *page = overview_page(f, NULL);
    unsigned count = 0, pages = 1;
    CHECK_EQ(value_get_number(page, "region_count", 0), REGIONS);
    for (;; pages++) {
        web_regions_each(&(struct web_view){ .cluster = page }, count_region, &count);
        const struct value *after = value_get(page, "next");
        struct value *next = after != NULL ? overview_page(f, after) : NULL;
        value_free(page);
        if (next == NULL)
            break;
        page = next;
    }
    CHECK_EQ(count, REGIONS);
    CHECK(pages >= 4);
    fixture_free(f);
}

TEST_MAIN()
