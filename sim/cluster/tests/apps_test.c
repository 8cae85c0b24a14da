/* Revisions of apps, and how they reach the stores (node/procedure/apps.h). Each revision returns its number. */
#include "sim_cluster/cluster.h"

#include "base/codec.h"
#include "base/container.h"
#include "base/must.h"
#include "base/pb.h"
#include "base/test.h"
#include "caller.h"
#include "command.h"
#include "pd/heartbeat.h"
#include "pd/revisions.h"
#include "region/region.h"
#include "sim_cluster/replicas.h"
#include "storage/apps.h"
#include "testing/namespace_fixture.inc"
#include "testing/no_relays.inc"

enum { STORES = 4, GATEWAY = STORES };
#define FIRST_KEY bytes_from("\0\0\0\2", 4) /* of namespace NS */

/* Runs a command on the gateway, and returns its result, which the caller frees. NULL: it has failed. */
static struct value *try_command(struct sim_cluster *c, const char *name, const char *json)
{
    struct value *arguments = NULL, *result = NULL;
    struct err e = { 0 };
    CHECK_OK(value_from_json(BYTES(json), &arguments, &e), e);
    struct sim_command *command = sim_command_start(c, GATEWAY, name, arguments);
    while (!sim_command_has_ended(command))
        sim_cluster_run(c, MS);
    if (command->rc == ERR_OK && command->result != NULL)
        value_put_copy(result = value_new(VALUE_NIL), command->result);
    sim_command_free(command);
    return result;
}

static void push(struct sim_cluster *c, unsigned revision)
{
    char json[300];
    snprintf(json, sizeof json,
             "{\"namespace\":\"tested\",\"files\":[{\"name\":\"procedures/number.lua\","
             "\"text\":\"return function(tx) tx:add('n', 1) return %u end\"}]}",
             revision);
    struct value *result = try_command(c, "app.push", json);
    CHECK_EQ(value_get_u64(result, "revision", 0), revision);
    value_free(result);
}

/* Waits as `flotilla app push` does. Returns the number of stores that have the revision. */
static unsigned wait_for_stores(struct sim_cluster *c, unsigned revision)
{
    for (int tries = 0;; tries++, sim_cluster_run(c, 20 * MS)) {
        struct value *history = try_command(c, "app.history", "{\"namespace\":\"tested\"}");
        const struct value *nodes = value_get(history, "nodes");
        unsigned loaded = 0, down = 0;
        for (size_t i = 0; nodes != NULL && i < nodes->count; i++) {
            bool has = value_get_u64(&nodes->items[i], "revision", 0) >= revision;
            loaded += has;
            down += !has && !value_get_bool(&nodes->items[i], "is_up", true);
        }
        value_free(history);
        if (loaded + down == STORES)
            return loaded;
        CHECK(tries < 1000);
    }
}

struct call {
    struct sim_caller caller;
    bool has_ended;
};

static void call_ended(struct sim_caller *caller)
{
    container_of(caller, struct call, caller)->has_ended = true;
}

static void begin_call(struct sim_cluster *c, struct call *x, uint64_t timeout_ns)
{
    *x = (struct call){ .caller = { .call = { .ns = NS, .procedure = BYTES("number") },
                                    .timeout_ns = timeout_ns,
                                    .node = GATEWAY,
                                    .done = call_ended } };
    sim_caller_start(c, /* client */ 0, &x->caller);
}

/* Returns the revision that has run, or minus the error. */
static int end_call(struct sim_cluster *c, struct call *x)
{
    for (unsigned ms = 0; !x->has_ended; ms++, sim_cluster_run(c, MS))
        CHECK(ms < 100000);
    int ret = x->caller.call.rc == ERR_OK ? x->caller.call.result.data[1] : -(int)x->caller.call.rc;
    sim_call_free(&x->caller.call);
    return ret;
}

static int call(struct sim_cluster *c, uint64_t timeout_ns)
{
    struct call x;
    begin_call(c, &x, timeout_ns);
    return end_call(c, &x);
}

/* Gives the namespace a region of its own, of which the PD leader has no replica. */
static struct sim_cluster *start(uint64_t seed, unsigned *leader)
{
    struct sim_cluster *c = sim_cluster_new(&(struct sim_cluster_config){
        .seed = seed, .nodes = STORES + 1, .joiners = 1, .clients = 1 });
    struct region_info region;
    strcpy(sim_cluster_node_config(c, GATEWAY)->role, "gateway");
    start_nodes(c, "txn:30");
    CHECK(replicas_split_at(c, FIRST_KEY));
    sim_cluster_run(c, 10 * SECOND);
    for (int tries = 0; region_info_at(node_regions(sim_cluster_node(c, wait_for_leader(c))),
                                       FIRST_KEY, &region) == ERR_OK;
         tries++) {
        char json[100];
        unsigned pd = wait_for_leader(c), spare = 0;
        CHECK(tries < 10);
        while (region_info_at(node_regions(sim_cluster_node(c, spare)), FIRST_KEY,
                              &(struct region_info){ 0 }) == ERR_OK)
            CHECK(++spare < STORES);
        snprintf(json, sizeof json, "{\"id\":%u,\"from\":%u,\"to\":%u}", (unsigned)region.id,
                 pd + 1, spare + 1);
        value_free(try_command(c, "region.move", json));
        sim_cluster_run(c, 10 * SECOND);
    }
    CHECK(replicas_find_leader(c, FIRST_KEY, leader));
    return c;
}

/* The store goes on leading its region. */
static void cut_from_pd_leader(struct sim_cluster *c, unsigned node)
{
    unsigned pd = wait_for_leader(c);
    sim_cluster_cut_link(c, node, pd);
    sim_cluster_cut_link(c, pd, node);
}

TEST(a_push_fails_no_call_and_no_old_code_runs_after_it)
{
    unsigned leader;
    struct call during[20];
    struct sim_cluster *c = start(1, &leader);
    CHECK_EQ(call(c, SECOND), -ERR_NOT_FOUND);
    push(c, 1);
    CHECK_EQ(wait_for_stores(c, 1), STORES);
    for (unsigned revision = 2; revision < 6; revision++) {
        push(c, revision);
        for (unsigned i = 0; i < 20; i++, sim_cluster_run(c, MS / 2))
            begin_call(c, &during[i], SECOND);
        CHECK_EQ(wait_for_stores(c, revision), STORES);
        CHECK_EQ(call(c, SECOND), revision);
        for (unsigned i = 0; i < 20; i++)
            CHECK(end_call(c, &during[i]) >= (int)revision - 1);
    }
    sim_cluster_free(c);
}

TEST(revisions_outlast_the_pd_leader_and_a_restart_of_all_stores)
{
    unsigned leader;
    struct sim_cluster *c = start(4, &leader);
    unsigned first_pd = wait_for_leader(c);
    push(c, 1);
    CHECK_EQ(wait_for_stores(c, 1), STORES);
    sim_cluster_keep_down(c, first_pd);
    sim_cluster_crash(c, first_pd, SIM_CRASH_RANDOM, SECOND);
    for (int i = 0; i < 30; i++, sim_cluster_run(c, 500 * MS))
        CHECK_EQ(call(c, 500 * MS), 1);
    push(c, 2);
    CHECK_EQ(wait_for_stores(c, 2), STORES - 1);
    for (unsigned node = 0; node < STORES; node++)
        sim_cluster_crash(c, node, SIM_CRASH_RANDOM, SECOND);
    sim_cluster_allow_restart(c, first_pd);
    sim_cluster_restart_soon(c);
    CHECK_EQ(call(c, 60 * SECOND), 2);
    sim_cluster_run(c, 10 * SECOND);
    CHECK_EQ(wait_for_stores(c, 2), STORES);
    sim_cluster_free(c);
}

/* The next fetch of `node`, which the test passes on when it wants to. */
static struct {
    struct node *node;
    const struct value *arguments;
    struct node_cluster_request *request;
} held;

typedef void run_command(struct node *, const char *, const struct value *,
                         struct node_cluster_request *);
run_command __real_node_cluster_run, __wrap_node_cluster_run;
void __wrap_node_cluster_run(struct node *n, const char *name, const struct value *arguments,
                             struct node_cluster_request *request)
{
    if (n == held.node && held.request == NULL && strcmp(name, "app.export") == 0) {
        held.arguments = arguments;
        held.request = request;
    } else {
        __real_node_cluster_run(n, name, arguments, request);
    }
}

TEST(a_store_fetches_the_revision_that_was_pushed_while_its_disk_hung)
{
    unsigned leader, now;
    char json[100];
    struct region_info region;
    struct sim_cluster *c = start(6, &leader);
    push(c, 1);
    CHECK_EQ(wait_for_stores(c, 1), STORES);
    held.node = sim_cluster_node(c, leader);
    push(c, 2);
    sim_cluster_run(c, SECOND);
    sim_world_stall_lane(sim_cluster_world(c, leader), ENV_LANE_LOG, 60 * SECOND);
    (void)call(c, SECOND); /* a write that hangs */
    sim_cluster_run(c, 40 * SECOND);
    push(c, 3);
    sim_cluster_run(c, 2 * SECOND);
    CHECK(held.request != NULL);
    __real_node_cluster_run(held.node, "app.export", held.arguments, held.request);
    sim_cluster_run(c, 40 * SECOND);
    CHECK_OK(region_info_at(node_regions(held.node), FIRST_KEY, &region), (struct err){ 0 });
    snprintf(json, sizeof json, "{\"id\":%u,\"store\":%u}", (unsigned)region.id, leader + 1);
    value_free(try_command(c, "region.transfer", json));
    sim_cluster_run(c, 2 * SECOND);
    CHECK(replicas_find_leader(c, FIRST_KEY, &now) && now == leader);
    CHECK_EQ(call(c, 2 * SECOND), 3);
    held.node = NULL;
    sim_cluster_free(c);
}

static const struct node
    *recovering; /* its disk recovers between each heartbeat and the response */

typedef struct pd_heartbeat report_store(const struct node *);
report_store __real_node_reports_store, __wrap_node_reports_store;
struct pd_heartbeat __wrap_node_reports_store(const struct node *n)
{
    struct pd_heartbeat head = __real_node_reports_store(n);
    head.disk_hangs = head.disk_hangs || n == recovering;
    return head;
}

/* Cuts a majority of the namespace's region from the other stores, which have that of region 1. Returns a bit for each
 * of its two stores. */
static unsigned cut_from_region_1(struct sim_cluster *c)
{
    struct region_info region;
    unsigned pd = wait_for_leader(c), spare = 0;
    while (region_info(node_regions(sim_cluster_node(c, spare)), REGION_SYSTEM, &region) == ERR_OK)
        CHECK(++spare < STORES);
    unsigned second = (spare + 1) % STORES != pd ? (spare + 1) % STORES : (pd + 1) % STORES;
    unsigned side = 1u << spare | 1u << second;
    for (unsigned from = 0; from <= GATEWAY; from++)
        for (unsigned to = 0; to <= GATEWAY; to++)
            if ((side >> from & 1) != (side >> to & 1))
                sim_cluster_cut_link(c, from, to);
    return side;
}

TEST(calls_go_on_without_region_1_and_a_push_ends_only_with_their_region)
{
    unsigned leader;
    struct sim_cluster *c = start(8, &leader);
    push(c, 1);
    CHECK_EQ(wait_for_stores(c, 1), STORES);
    unsigned side = cut_from_region_1(c);
    sim_cluster_run(c, 15 * SECOND);
    CHECK_EQ(call(c, 20 * SECOND), 1);
    push(c, 2);
    for (unsigned node = 0; node < STORES; node++)
        if (side >> node & 1)
            sim_cluster_crash(c, node, SIM_CRASH_RANDOM, SECOND);
    sim_cluster_run(c, 15 * SECOND);
    CHECK_EQ(call(c, 20 * SECOND), 1);

    struct value *history = try_command(c, "app.history", "{\"namespace\":\"tested\"}");
    const struct value *regions = value_get(history, "regions"),
                       *nodes = value_get(history, "nodes");
    CHECK_EQ(value_get_u64(regions, "revision", 0), 1);
    CHECK_EQ(value_get(regions, "behind")->count, 1);
    for (size_t i = 0; i < nodes->count; i++)
        CHECK_EQ(value_get_u64(&nodes->items[i], "revision", 0), 1);
    value_free(history);
    sim_cluster_restore_links(c);
    wait_for_stores(c, 2);
    CHECK_EQ(call(c, 10 * SECOND), 2);
    sim_cluster_free(c);
}

TEST(a_leader_that_cannot_fetch_a_revision_takes_it_from_its_region)
{
    unsigned leader, now;
    char json[100];
    struct region_info region;
    struct sim_cluster *c = start(10, &leader);
    unsigned follower = 0, pd = wait_for_leader(c);
    while (follower == leader || follower == pd)
        follower++;
    push(c, 1);
    CHECK_EQ(wait_for_stores(c, 1), STORES);
    held.node = sim_cluster_node(c, follower);
    held.request = NULL;
    push(c, 2);
    sim_cluster_run(c, 10 * SECOND);
    CHECK_OK(region_info_at(node_regions(held.node), FIRST_KEY, &region), (struct err){ 0 });
    snprintf(json, sizeof json, "{\"id\":%u,\"store\":%u}", (unsigned)region.id, follower + 1);
    value_free(try_command(c, "region.transfer", json));
    sim_cluster_run(c, 2 * SECOND);
    CHECK(replicas_find_leader(c, FIRST_KEY, &now) && now == follower);
    CHECK_EQ(call(c, 2 * SECOND), 2);
    __real_node_cluster_run(held.node, "app.export", held.arguments, held.request);
    held.node = NULL;
    CHECK_EQ(wait_for_stores(c, 2), STORES);
    sim_cluster_free(c);
}

/* Calls through this store first. */
static int call_at(struct sim_cluster *c, unsigned node)
{
    struct call x = { .caller = { .call = { .ns = NS, .procedure = BYTES("number") },
                                  .timeout_ns = 20 * SECOND,
                                  .node = node,
                                  .done = call_ended } };
    sim_caller_start(c, /* client */ 0, &x.caller);
    return end_call(c, &x);
}

static void push_without_keys(struct sim_cluster *c)
{
    value_free(
        try_command(c, "app.push",
                    "{\"namespace\":\"tested\",\"files\":[{\"name\":\"procedures/number.lua\","
                    "\"text\":\"return function() return 1 end\"}]}"));
}

TEST(a_heartbeat_that_reports_a_hung_disk_renews_no_revision)
{
    unsigned leader, follower = 0;
    struct sim_cluster *c = start(7, &leader);
    while (follower == leader || follower == wait_for_leader(c))
        follower++;
    push_without_keys(c);
    CHECK_EQ(wait_for_stores(c, 1), STORES);
    recovering = sim_cluster_node(c, follower);
    sim_cluster_run(c, 11 * SECOND);
    held.node = sim_cluster_node(c, follower); /* so that it cannot fetch revision 2 by chance */
    held.request = NULL;
    push(c, 2);
    CHECK_EQ(wait_for_stores(c, 2), STORES - 1);
    CHECK_EQ(call_at(c, follower), 2);
    held.node = NULL;
    recovering = NULL;
    if (held.request != NULL)
        __real_node_cluster_run(sim_cluster_node(c, follower), "app.export", held.arguments,
                                held.request);
    sim_cluster_free(c);
}

TEST(a_store_that_has_missed_a_push_answers_no_call_without_keys_from_old_code)
{
    unsigned leader;
    struct sim_cluster *c = start(9, &leader);
    unsigned missing = wait_for_leader(c); /* it has no replica of the namespace */
    push_without_keys(c);
    CHECK_EQ(wait_for_stores(c, 1), STORES);
    for (unsigned node = 0; node <= GATEWAY; node++) {
        if (node != missing) {
            sim_cluster_cut_link(c, node, missing);
            sim_cluster_cut_link(c, missing, node);
        }
    }
    sim_cluster_run(c, 8 * SECOND);
    push(c, 2);
    CHECK_EQ(wait_for_stores(c, 2), STORES - 1);
    CHECK_EQ(call_at(c, missing), 2);
    sim_cluster_free(c);
}

TEST(a_store_that_was_paused_during_a_push_runs_old_code_only_with_leases)
{
    for (unsigned leases = 0; leases < 2; leases++) {
        unsigned leader;
        struct sim_cluster *c = start(9, &leader);
        unsigned paused = wait_for_leader(c); /* it has no replica of the namespace */
        sim_cluster_crash(c, paused, SIM_CRASH_KILL, SECOND);
        sim_cluster_node_config(c, paused)->region.lease_reads = leases;
        sim_cluster_run(c, 10 * SECOND);
        value_free(
            try_command(c, "app.push",
                        "{\"namespace\":\"tested\",\"files\":[{\"name\":\"procedures/number.lua\","
                        "\"text\":\"return function() return 1 end\"}]}"));
        CHECK_EQ(wait_for_stores(c, 1), STORES);
        sim_world_pause(sim_cluster_world(c, paused), 30 * SECOND);
        for (unsigned node = 0; node <= GATEWAY; node++)
            sim_cluster_cut_link(c, node, paused);
        sim_cluster_run(c, 8 * SECOND);
        push(c, 2);
        CHECK_EQ(wait_for_stores(c, 2), STORES - 1);
        while (sim_world_frozen(sim_cluster_world(c, paused)))
            sim_cluster_run(c, 10 * MS);
        CHECK_EQ(call_at(c, paused), leases ? 1 : 2);
        sim_cluster_free(c);
    }
}

TEST(a_call_with_a_home_learns_at_once_that_there_is_no_app)
{
    unsigned leader;
    struct sim_cluster *c = start(11, &leader);
    struct call x = { .caller = { .call = { .ns = NS, .procedure = BYTES("number") },
                                  .timeout_ns = SECOND,
                                  .node = GATEWAY,
                                  .done = call_ended } };
    must_append(&x.caller.call.home, BYTES("n"));
    sim_caller_start(c, /* client */ 0, &x.caller);
    CHECK_EQ(end_call(c, &x), -ERR_NOT_FOUND);
    sim_cluster_free(c);
}

/* Each region confirms the revision with a read, and a store has room for only one at a time. */
TEST(a_call_confirms_its_revision_in_more_regions_than_a_store_reads_at_a_time)
{
    unsigned leader;
    struct sim_cluster *c = start(10, &leader);
    for (uint8_t key[] = { 0, 0, 0, NS, 'a' }; key[4] <= 'x'; key[4]++, sim_cluster_run(c, SECOND))
        CHECK(replicas_split_at(c, bytes_from(key, sizeof key)));
    value_free(try_command(
        c, "app.push",
        "{\"namespace\":\"tested\",\"files\":[{\"name\":\"procedures/number.lua\","
        "\"text\":\"return function(tx) tx:scan { from = 'a', limit = 9 } return 1 end\"}]}"));
    CHECK_EQ(wait_for_stores(c, 1), STORES);
    for (unsigned node = 0; node < STORES; node++) {
        sim_cluster_node_config(c, node)->region.reads_max = 1;
        sim_cluster_crash(c, node, SIM_CRASH_KILL, SECOND);
    }
    sim_cluster_run(c, 20 * SECOND);
    CHECK_EQ(call(c, 10 * SECOND), 1);
    sim_cluster_free(c);
}

/* So many reads of any store's replica, for a question, find no revision: a merge has just deleted the row. */
static unsigned missing_rows;

typedef err_t read_since(struct storage *, uint64_t, uint32_t, enum storage_app_kind, uint64_t *,
                         struct err *);
read_since __real_storage_app_since, __wrap_storage_app_since;
err_t __wrap_storage_app_since(struct storage *store, uint64_t region, uint32_t ns,
                               enum storage_app_kind kind, uint64_t *ret, struct err *e)
{
    if (missing_rows == 0)
        return __real_storage_app_since(store, region, ns, kind, ret, e);
    missing_rows--;
    *ret = 0;
    return ERR_OK;
}

TEST(a_revision_that_is_missing_for_a_moment_lets_no_old_code_run)
{
    unsigned leader, missing = 0;
    struct sim_cluster *c = start(11, &leader);
    while (missing == leader || missing == wait_for_leader(c))
        missing++;
    push_without_keys(c);
    CHECK_EQ(wait_for_stores(c, 1), STORES);
    cut_from_pd_leader(c, missing);
    push(c, 2);
    CHECK_EQ(wait_for_stores(c, 2), STORES - 1);
    missing_rows = 1;
    CHECK_EQ(call_at(c, missing), 2);
    CHECK_EQ(missing_rows, 0);
    sim_cluster_free(c);
}

static unsigned refused_revisions; /* so many further ones */

typedef err_t add_revision(struct pd *, const struct value *, struct err *);
add_revision __real_pd_revisions_add, __wrap_pd_revisions_add;
err_t __wrap_pd_revisions_add(struct pd *pd, const struct value *draft, struct err *e)
{
    if (refused_revisions == 0)
        return __real_pd_revisions_add(pd, draft, e);
    refused_revisions--;
    return err_set(e, ERR_SERVER_IS_BUSY, "the test refuses it");
}

TEST(a_revision_that_region_1_has_lost_is_replaced_although_the_first_tries_fail)
{
    unsigned leader;
    struct sim_cluster *c = start(12, &leader);
    push(c, 1);
    CHECK_EQ(wait_for_stores(c, 1), STORES);
    struct region_store *regions = node_regions(sim_cluster_node(c, leader));
    struct buf app = { 0 }, body = { 0 };
    storage_app_encode(&(struct storage_app){ region_hlc(regions), .revision = 2 }, &app);
    struct command command = { .kind = COMMAND_APP, .namespace_id = NS, .value = buf_bytes(&app) };
    CHECK_EQ(command_encode(&command, &body), ERR_OK);
    struct bytes bytes = buf_bytes(&body);
    struct namespace_write w = { .write = { .commands = &command,
                                            .bodies = &bytes,
                                            .count = 1,
                                            .deadline = UINT64_MAX,
                                            .done = namespace_written } };
    region_propose(regions, &w.write);
    sim_cluster_run(c, 2 * SECOND);
    CHECK(w.done && w.write.rc == ERR_OK);

    refused_revisions = 2;
    sim_cluster_crash(c, wait_for_leader(c), SIM_CRASH_RANDOM,
                      SECOND); /* the next one asks again */
    sim_cluster_run(c, 20 * SECOND);
    CHECK_EQ(refused_revisions, 0);
    CHECK_EQ(wait_for_stores(c, 2), STORES);
    CHECK_EQ(call(c, SECOND), 1);
    buf_free(&app);
    buf_free(&body);
    sim_cluster_free(c);
}

TEST(a_push_reaches_hundreds_of_regions_while_calls_go_on)
{
    enum { REGIONS = 300 }; /* more than are asked at once */
    unsigned leader;
    struct sim_cluster *c = start(13, &leader);
    struct region_info region;
    uint8_t keys[REGIONS][6];
    value_free(try_command(c, "policy.pause", "{}")); /* it would merge them */
    for (unsigned i = 0; i < REGIONS; i++) {
        store_u32_be(keys[i], NS);
        store_u16_be(keys[i] + 4, (uint16_t)(i + 1));
        for (int tries = 0; !replicas_split_at(c, bytes_from(keys[i], 6)); tries++) {
            CHECK(tries < 1000);
            sim_cluster_run(c, 10 * MS);
        }
        sim_cluster_run(c, 20 * MS);
    }
    sim_cluster_run(c, 5 * SECOND);
    for (unsigned revision = 1; revision <= 2; revision++) {
        uint64_t began = sim_cluster_now(c), first = 0, since;
        push(c, revision);
        CHECK(revision == 1 || call(c, SECOND) > 0);
        CHECK_EQ(wait_for_stores(c, revision), STORES);
        CHECK(sim_cluster_now(c) - began < 3 * SECOND);
        for (unsigned i = 0; i < REGIONS; i++) {
            struct err e = { 0 };
            CHECK((leader = leader_of(c, bytes_from(keys[i], 6), &region)) != NO_NODE);
            CHECK_BYTES(region.start, bytes_from(keys[i], 6));
            CHECK_OK(storage_app_since(node_storage(sim_cluster_node(c, leader)), region.id, NS,
                                       STORAGE_APP_PROCEDURES, &since, &e),
                     e);
            first = i == 0 ? since : first;
            CHECK(since != 0 && since == first);
        }
    }
    sim_cluster_free(c);
}

TEST(an_app_goes_with_its_namespace)
{
    unsigned leader;
    struct value last = { 0 };
    struct err e = { 0 };
    struct sim_cluster *c = start(5, &leader);
    push(c, 1);
    value_free(try_command(c, "app.rollback", "{\"namespace\":\"tested\",\"to\":0}"));
    CHECK_EQ(wait_for_stores(c, 2), STORES);
    CHECK_EQ(call(c, SECOND), -ERR_NOT_FOUND);
    push(c, 3);
    value_free(try_command(c, "namespace.drop", "{\"name\":\"tested\"}"));
    sim_cluster_run(c, 5 * SECOND);
    struct pd *pd = node_pd(sim_cluster_node(c, wait_for_leader(c)));
    CHECK_OK(pd_revisions_get(pd, NS, PD_IN_FORCE, &last, &e), e);
    CHECK_EQ(pd_revision_number(&last), 0);
    value_put_nil(&last);
    sim_cluster_free(c);
}

TEST_MAIN()
