/* The commands of flotilla recover on a node in virtual time. */
#include "recover_commands.h"

#include <inttypes.h>
#include <stdio.h>

#include "base/hlc.h"
#include "base/test.h"
#include "parts.h"
#include "sim_world/disk.h"
#include "sim_world/world.h"
#include "storage/engine_mem.h"

struct fixture {
    struct sim_disk *disk;
    /* The node runs on `machine`, and gets a new one after a crash. `home` has no node: it is the first machine of the
     * simulation, to which the others are added. */
    struct sim_world *home, *machine;
    struct config config;
    struct node_options options;
    struct node *node;
    bool answered; /* the last recover.plan has a response, with `rc` */
    err_t rc;
    bool continues; /* send_plan() appends to the node's plan, and does not replace it */
};

static void start(struct fixture *f)
{
    struct err e = { 0 };
    enum node_exit code;
    f->machine = sim_world_add(f->home, f->disk);
    f->options.env = sim_world_env(f->machine);
    if (f->node == NULL) /* the first start: there is no data directory yet */
        CHECK_OK(node_init(&f->options, &e), e);
    CHECK_OK(node_open(&f->options, &f->node, &code, &e), e);
    sim_world_run_for(f->home, UINT64_C(1000000000));
}

static void crash(struct fixture *f)
{
    sim_world_crash(f->machine, SIM_CRASH_LOSE);
    node_abandon(f->node);
    sim_world_close(f->machine);
}

static struct fixture *fixture_new(void)
{
    struct fixture *f = calloc(1, sizeof *f);
    f->disk = sim_disk_new(1);
    f->home = sim_world_new(1, NULL);
    config_defaults(&f->config);
    strcpy(f->config.data_dir, "/store");
    strcpy(f->config.address, "127.0.0.1:7700");
    strcpy(f->config.console.address, "off");
    f->config.http.address[0] = 0;
    f->config.policy.watch = false;
    f->config.storage.ballast_bytes = 8 << 10;
    f->options =
        (struct node_options){ .engine = &engine_mem, .config = &f->config, .version = "test" };
    start(f);
    return f;
}

static void fixture_free(struct fixture *f)
{
    node_close(f->node);
    sim_world_close(f->machine);
    sim_world_close(f->home);
    sim_disk_free(f->disk);
    free(f);
}

static void plan_answered(void *user, err_t rc, const char *error, struct value *result)
{
    struct fixture *f = user;
    (void)error;
    f->answered = true;
    f->rc = rc;
    value_free(result);
}

/* Sends a plan as `flotilla recover` does, and returns the result. `starts`: the store's start counter in the plan; 0:
 * the plan has none. */
static err_t send_plan(struct fixture *f, const char *text, uint64_t starts)
{
    struct value *arguments = value_new(VALUE_MAP);
    value_put_text(value_set(arguments, "text"), text);
    value_put_bool(value_set(arguments, "first"), !f->continues);
    if (starts != 0)
        value_put_u64(value_set(arguments, "starts"), starts);
    f->answered = false;
    script_call_node(node_scripts(f->node), "console:uid 0", "recover.plan", arguments,
                     plan_answered, f);
    for (int i = 0; i < 100000 && !f->answered; i++)
        CHECK(sim_world_turn(f->home));
    CHECK(f->answered);
    return f->rc;
}

static bool is_removed(const struct fixture *f, uint64_t store)
{
    const struct pd_store *s =
        pd_metadata_find_store(node_pd_client_metadata(f->node->pd_client), store);
    return s != NULL && s->desired_state == PD_STORE_REMOVED;
}

/* After the answer to recover.plan, the remaining replicas commit their logs without the lost stores. So from this
 * answer on the node must refuse the lost stores, even after a crash. */
TEST(recovery_remembers_lost_stores_from_its_answer_on)
{
    struct fixture *f = fixture_new();
    struct err e = { 0 };
    CHECK_OK(node_pd_client_check_store(f->node->pd_client, 3, /* incarnation */ 5, &e), e);
    CHECK_EQ(send_plan(f, "lost 3\nlost 4\n", /* starts */ 0), ERR_OK);
    /* store 3 is refused even if its connection is still open */
    CHECK_EQ(node_pd_client_check_store(f->node->pd_client, 3, /* incarnation */ 5, &e),
             ERR_ALREADY_EXISTS);
    crash(f);
    start(f);
    CHECK(is_removed(f, 3) && is_removed(f, 4) && !is_removed(f, 1));
    fixture_free(f);
}

/* Two people may run `flotilla recover` at the same time. If one recovery restarts the node, the plan of the other one
 * is out of date, and the node must refuse it. */
TEST(recovery_refuses_a_plan_from_before_the_last_start)
{
    struct fixture *f = fixture_new();
    uint64_t starts = storage_starts(f->node->store)->count;
    CHECK_EQ(send_plan(f, "lost 3\n", starts), ERR_OK);
    crash(f);
    start(f);
    CHECK_EQ(send_plan(f, "lost 3\n", starts), ERR_FAILED_PRECONDITION);
    CHECK_EQ(send_plan(f, "lost 3\n", starts + 1), ERR_OK);
    fixture_free(f);
}

/* With inflight_bytes_max at 10 MiB, ten parts of 1 MiB are accepted, and the eleventh is refused. A new plan replaces
 * the old one, so it has room again. */
TEST(recovery_limits_the_memory_of_a_plan)
{
    static char part[(1 << 20) + 1];
    struct fixture *f = fixture_new();
    f->config.limits.frame_max = 5 << 20;
    f->config.limits.inflight_bytes_max = 10 << 20;
    crash(f);
    start(f);
    /* one valid line, padded with spaces to 1 MiB */
    snprintf(part, sizeof part, "%-*s\n", (int)sizeof part - 2, "lost 3");
    f->continues = true;
    for (int i = 0; i < 10; i++)
        CHECK_EQ(send_plan(f, part, /* starts */ 0), ERR_OK);
    CHECK_EQ(send_plan(f, part, /* starts */ 0), ERR_TOO_LARGE);
    f->continues = false;
    CHECK_EQ(send_plan(f, part, /* starts */ 0), ERR_OK);
    fixture_free(f);
}

/* 2,048 lost stores and this store are one more than STORES_MAX. The plan must be refused, without any effect. */
TEST(recovery_limits_the_lost_stores)
{
    static char plan[2048 * sizeof "lost 2049\n"];
    struct fixture *f = fixture_new();
    for (int store = 2, len = 0; store <= 2049; store++)
        len += snprintf(plan + len, sizeof plan - (size_t)len, "lost %d\n", store);
    CHECK_EQ(send_plan(f, plan, /* starts */ 0), ERR_TOO_LARGE);
    CHECK(!is_removed(f, 2));
    fixture_free(f);
}

/* A recovery waits until new timestamps are greater than those of the lost stores. The lost stores may have given
 * timestamps until just now, even if this node has had no PD leader for an hour. So the wait does not get shorter with
 * time. */
TEST(recovery_waits_for_the_whole_window_of_timestamps)
{
    struct fixture *f = fixture_new();
    struct value nothing = { 0 };
    f->config.tso.window_ms = 60000; /* takes effect with the next start */
    crash(f);
    start(f);
    value_put_map(&nothing);
    struct value *answer = node_recovery_inspect(f->node, &nothing);
    CHECK(value_get_number(answer, "wait_ms", 0) >= 60000 + 2 * f->config.hlc.max_offset_ms);
    value_free(answer);
    value_put_nil(&nothing);
    fixture_free(f);
}

/* recover.drop is for regions that no longer exist. Here it is called by mistake for a region that has a leader. It
 * must refuse, and not delete that region's only replica. */
TEST(recovery_does_not_drop_a_replica_that_leads)
{
    struct fixture *f = fixture_new();
    struct value *arguments = value_new(VALUE_MAP);
    value_put_u64(value_set(arguments, "region"), REGION_SYSTEM);
    script_call_node(node_scripts(f->node), "console:uid 0", "recover.drop", arguments,
                     plan_answered, f);
    CHECK(f->answered);
    CHECK_EQ(f->rc, ERR_FAILED_PRECONDITION);
    CHECK(region_leads(f->node->regions, REGION_SYSTEM, NULL));
    fixture_free(f);
}

/* The plan names a fence that this store has never seen. The recovered region must get the stamp of that fence, which
 * shows in the store's clock. */
TEST(recovery_takes_over_the_stamp_of_a_fence)
{
    struct fixture *f = fixture_new();
    struct region_info info;
    char line[200];
    uint64_t stamp = hlc_pack(hlc_physical(region_hlc(f->node->regions)) + 60000, 0);
    CHECK_EQ(region_info(f->node->regions, 1, &info), ERR_OK);
    snprintf(line, sizeof line,
             "region 1 peer %" PRIu64 " last %" PRIu64
             " epoch 4294967296 4294967296 keys - - fence %" PRIu64 "\n",
             info.peer_id, info.last, stamp);
    CHECK_EQ(send_plan(f, line, /* starts */ 0), ERR_OK);
    f->node->parts->restarts_to_recover = true;
    node_close(f->node);
    sim_world_close(f->machine);
    start(f);
    CHECK(region_hlc(f->node->regions) >= stamp);
    fixture_free(f);
}

TEST_MAIN()
