/* Commands of scripts on a node in virtual time. */
#include "script_api.h"

#include "base/duration.h"
#include "base/test.h"
#include "eventual/eventual.h"
#include "hashed/hashed.h"
#include "kv/kv_int.h"
#include "parts.h"
#include "sim_world/disk.h"
#include "sim_world/world.h"
#include "storage/engine_mem.h"

static struct region_scan *held; /* the scan of a region that waits for answer_scan(); NULL: none */

static void hold_scan(void *user, struct region_scan *scan)
{
    (void)user;
    held = scan;
}

/* Answers that the region has no rows, and that the range continues in another region. */
static void answer_scan(void)
{
    struct region_scan *scan = held;
    CHECK(scan != NULL);
    held = NULL;
    scan->more = true;
    CHECK_EQ(buf_append(&scan->next, BYTES("m")), ERR_OK);
    scan->done(scan);
}

static void ignore_answer(void *user, const struct script_answer *answer)
{
    (void)user, (void)answer;
}

struct fixture {
    struct config config;
    struct sim_disk *disk;
    struct sim_world *world;
    struct node *node;
};

static void fixture_open(struct fixture *f)
{
    struct config *config = &f->config;
    struct err e = { 0 };
    enum node_exit code;
    f->disk = sim_disk_new(1);
    f->world = sim_world_new(1, f->disk);
    struct node_options options = {
        .env = sim_world_env(f->world), .engine = &engine_mem, .config = config, .version = "test"
    };
    config_defaults(config);
    strcpy(config->data_dir, "/store");
    strcpy(config->address, "127.0.0.1:7700");
    strcpy(config->console.address, "off");
    config->http.address[0] = 0;
    config->policy.watch = false;
    config->storage.ballast_bytes = 8 << 10;
    CHECK_OK(node_init(&options, &e), e);
    CHECK_OK(node_open(&options, &f->node, &code, &e), e);
    sim_world_run_for(f->world, SECOND);
}

static void fixture_close(struct fixture *f)
{
    node_close(f->node);
    sim_world_close(f->world);
    sim_disk_free(f->disk);
}

/* A console statement starts a scan, and ends before the first region has answered. When that answer arrives, the node
 * must not go on to scan the next region. */
TEST(scan_ends_when_its_statement_has_ended)
{
    static struct fixture f;
    struct script_session *session;
    struct err e = { 0 };
    fixture_open(&f);
    f.node->parts->kv->backend.scan = hold_scan;
    CHECK_OK(script_session_open(node_scripts(f.node), "root", &session, &e), e);
    /* in a simulation a statement cannot wait, so it ends like a cancelled one */
    script_session_eval(session, BYTES("kv.scan{}"), NULL, 0, ignore_answer, NULL);
    sim_world_run_for(f.world, SECOND);
    answer_scan();
    sim_world_run_for(f.world, SECOND);
    CHECK(held == NULL);
    fixture_close(&f);
}

static void ignore_get(struct region_read *q)
{
    (void)q;
}

static void ignore_scan(struct region_scan *s)
{
    (void)s;
}

/* The code of a mode finds no namespace if it was dropped after the lookup that chose this code. */
TEST(read_is_refused_if_its_namespace_has_lost_its_mode)
{
    static struct fixture f;
    fixture_open(&f);
    for (int hashed = 0; hashed <= 1; hashed++) {
        struct region_read get = { .ns = 2, .key = BYTES("k"), .done = ignore_get };
        struct region_scan scan = { .args = { .ns = 2, .limit = 1 }, .done = ignore_scan };
        if (hashed) {
            node_hashed_get(f.node->parts->hashed, &get);
            node_hashed_scan(f.node->parts->hashed, &scan);
        } else {
            node_eventual_get(f.node->parts->eventual, &get);
            node_eventual_scan(f.node->parts->eventual, &scan);
        }
        CHECK_CONTAINS(get.error.msg, "was dropped");
        CHECK_CONTAINS(scan.error.msg, "was dropped");
        CHECK(get.rc == ERR_UNAVAILABLE && scan.rc == ERR_UNAVAILABLE);
    }
    fixture_close(&f);
}

TEST_MAIN()
