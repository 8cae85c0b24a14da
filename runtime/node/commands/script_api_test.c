/* Commands of scripts on a node in virtual time. */
#include "script_api.h"

#include "base/test.h"
#include "node_int.h"
#include "sim_world/disk.h"
#include "sim_world/world.h"
#include "storage/engine_mem.h"

#define SECOND UINT64_C(1000000000)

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

/* A console statement starts a scan, and ends before the first region has answered. When that answer arrives, the node
 * must not go on to scan the next region. */
TEST(scan_ends_when_its_statement_has_ended)
{
    static struct config config;
    struct sim_disk *disk = sim_disk_new(1);
    struct sim_world *world = sim_world_new(1, disk);
    struct node_options options = {
        .env = sim_world_env(world), .engine = &engine_mem, .config = &config, .version = "test"
    };
    struct node *node;
    struct script_session *session;
    struct err e = { 0 };
    enum node_exit code;
    config_defaults(&config);
    strcpy(config.data_dir, "/store");
    strcpy(config.address, "127.0.0.1:7700");
    strcpy(config.console.address, "off");
    config.http.address[0] = 0;
    config.policy.watch = false;
    config.storage.ballast_bytes = 8 << 10;
    CHECK_OK(node_init(&options, &e), e);
    CHECK_OK(node_open(&options, &node, &code, &e), e);
    sim_world_run_for(world, SECOND);
    node->backend.scan = hold_scan;
    CHECK_OK(script_session_open(node_scripts(node), "root", &session, &e), e);
    /* in a simulation a statement cannot wait, so it ends like a cancelled one */
    script_session_eval(session, BYTES("kv.scan{}"), NULL, 0, ignore_answer, NULL);
    sim_world_run_for(world, SECOND);
    answer_scan();
    sim_world_run_for(world, SECOND);
    CHECK(held == NULL);
    node_close(node);
    sim_world_close(world);
    sim_disk_free(disk);
}

TEST_MAIN()
