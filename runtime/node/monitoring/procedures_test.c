/* What a node in virtual time shows of made-up calls (procedure/stats.h). */
#include "procedures.h"

#include "base/duration.h"
#include "base/must.h"
#include "base/test.h"
#include "dispatcher/dispatcher.h"
#include "parts.h"
#include "procedure/stats.h"
#include "script/app.h"
#include "sim_world/disk.h"
#include "sim_world/world.h"
#include "storage/engine_mem.h"

enum { SHOP = 2, BURST = 50 };

static struct fixture {
    struct config config;
    struct sim_disk *disk;
    struct sim_world *world;
    struct logger *logger;
    struct node *node;
    struct buf log, text;
} f;

static uint64_t wall(void *user)
{
    return env_wall(user);
}

static void write_line(void *user, struct bytes line)
{
    (void)user;
    must_append(&f.log, line);
}

static void ended(struct node_cluster_request *request)
{
    request->done = NULL;
}

/* Runs a command, and puts its result into f.text as JSON. */
static void command(const char *name, const char *json)
{
    struct node_cluster_request request = { .done = ended };
    struct value *arguments;
    struct err e;
    CHECK_OK(value_from_json(BYTES(json), &arguments, &e), e);
    node_cluster_run(f.node, name, arguments, &request);
    for (unsigned i = 0; i < 1000 && request.done != NULL; i++)
        sim_world_run_for(f.world, 10 * MS);
    CHECK(request.done == NULL);
    CHECK_OK(request.rc, request.error);
    buf_clear(&f.text);
    must(value_to_json(request.result, /* pretty */ false, &f.text));
    value_free(request.result);
    value_free(arguments);
}

static void fixture_open(void)
{
    struct err e = { 0 };
    enum node_exit code;
    f = (struct fixture){ .disk = sim_disk_new(1) };
    f.world = sim_world_new(1, f.disk);
    struct env *env = sim_world_env(f.world);
    f.logger = logger_new(&(struct logger_config){
        .level = LOGGER_INFO, .wall = wall, .write = write_line, .user = env, .burst = BURST });
    struct node_options options = {
        .env = env, .engine = &engine_mem, .config = &f.config, .version = "test", .log = f.logger
    };
    config_defaults(&f.config);
    strcpy(f.config.data_dir, "/store");
    strcpy(f.config.address, "127.0.0.1:7700");
    strcpy(f.config.console.address, "off");
    f.config.http.address[0] = 0;
    f.config.policy.watch = false;
    f.config.storage.ballast_bytes = 8 << 10;
    CHECK_OK(node_init(&options, &e), e);
    CHECK_OK(node_open(&options, &f.node, &code, &e), e);
    sim_world_run_for(f.world, 4 * SECOND);
    command("namespace.create", "{\"name\":\"shop\",\"mode\":\"txn\"}");
    sim_world_run_for(f.world, 2 * SECOND);
}

static void fixture_close(void)
{
    node_close(f.node);
    sim_world_close(f.world);
    sim_disk_free(f.disk);
    logger_free(f.logger);
    buf_free(&f.log);
    buf_free(&f.text);
}

static unsigned count_in(const struct buf *text, const char *part)
{
    unsigned count = 0;
    for (size_t i = 0; i < text->len; i++)
        count += bytes_starts_with(bytes_from(text->data + i, text->len - i), BYTES(part));
    return count;
}

static unsigned count_in_metrics(const char *part)
{
    buf_clear(&f.text);
    node_metrics_text(f.node, &f.text);
    return count_in(&f.text, part);
}

/* Adds a timer's call. */
static void add(const char *procedure, struct procedure_report report)
{
    report.ns = SHOP;
    report.procedure = BYTES(procedure);
    report.is_known = report.rc != ERR_NOT_FOUND;
    procedure_stats_add(f.node->parts->procedure_stats, &report);
}

TEST(metrics_count_each_procedure)
{
    fixture_open();
    add("pay", (struct procedure_report){ .total_ns = 500 * MS, .instructions = 250000 });
    add("pay", (struct procedure_report){ .rc = ERR_CALL_REFUSED, .is_over_regions = true });
    add("a\"\n", (struct procedure_report){ .rc = ERR_CALL_OVER_BUDGET });
#define PAY "{namespace=\"shop\",procedure=\"pay\""
    CHECK_EQ(count_in_metrics("calls_total" PAY ",code=\"OK\"} 1\n"), 1);
    CHECK_EQ(count_in_metrics("calls_total" PAY ",code=\"CALL_REFUSED\"} 1\n"), 1);
    CHECK_EQ(count_in_metrics("procedure_seconds_total" PAY "} 0.5\n"), 1);
    CHECK_EQ(count_in_metrics("budget_ratio" PAY "} 0.25\n"), 1);
    CHECK_EQ(count_in_metrics("over_regions_total" PAY "} 1\n"), 1);
    CHECK_EQ(count_in_metrics("procedure=\"a%22%0A\",code=\"CALL_OVER_BUDGET\"} 1\n"), 1);
    CHECK_STR(slow_get(&f.node->calls.slow, 0)->procedure, "pay");
    CHECK(slow_get(&f.node->calls.slow, 1) == NULL);
    fixture_close();
}

TEST(labels_are_bounded_and_end_with_their_namespace)
{
    char name[16];
    size_t count;
    fixture_open();
    for (unsigned i = 0; i < 2000; i++) {
        snprintf(name, sizeof name, "p%u", i);
        add(name, (struct procedure_report){ .rc = i < 1000 ? ERR_NOT_FOUND : ERR_OK });
    }
    CHECK_EQ(count_in_metrics("\"shop\",procedure=\"\",code=\"NOT_FOUND\"} 1000\n"), 1);
    CHECK_EQ(count_in_metrics("{namespace=\"\",procedure=\"\",code=\"OK\"} 501\n"), 1);
    CHECK_EQ(count_in_metrics("procedure_runs_total{"), PROCEDURE_COUNTS_MAX + 1);
    command("namespace.drop", "{\"name\":\"shop\"}");
    sim_world_run_for(f.world, 3 * SECOND);
    CHECK_EQ(procedure_stats_all(f.node->parts->procedure_stats, &count)[0]->ns, 0);
    CHECK_EQ(count, 1);
    fixture_close();
}

TEST(idle_procedures_are_forgotten_unless_calls_wait)
{
    fixture_open();
    add("once", (struct procedure_report){ 0 });
    procedure_stats_find(f.node->parts->procedure_stats, SHOP, BYTES("pop"))->waiters = 1;
    for (unsigned i = 0; i <= PROCEDURE_IDLE_TICKS; i++)
        procedure_stats_tick(f.node->parts->procedure_stats, f.node->parts->apps);
    CHECK_EQ(count_in_metrics("procedure=\"once\""), 0);
    CHECK_EQ(count_in_metrics("waiters{namespace=\"shop\",procedure=\"pop\"} 1\n"), 1);
    fixture_close();
}

TEST(log_lines_are_escaped_and_limited)
{
    fixture_open();
    for (unsigned i = 0; i < BURST + 7; i++)
        add("pay", (struct procedure_report){ .log = BYTES("\x1b\" level=error\n") });
    add("pay", (struct procedure_report){ .rc = ERR_CALL_FAILED, .message = BYTES("a\nb") });
    add("pay", (struct procedure_report){ .rc = ERR_CALL_REFUSED });
    sim_world_run_for(f.world, 3 * SECOND);
    CHECK_EQ(count_in(&f.log, "namespace=2 procedure=pay text=\"\\x1b\\\" level=error\"\n"), BURST);
    CHECK_EQ(count_in(&f.log, "suppressed=7"), 1);
    CHECK_EQ(count_in(&f.log, "procedure=pay error=CALL_FAILED reason=\"a\\nb\"\n"), 1);
    CHECK_EQ(count_in(&f.log, "a call has failed"), 1);
    fixture_close();
}

static void check_hidden(const char *message, struct bytes quoted, const char *logged)
{
    add("pay", (struct procedure_report){
                   .rc = ERR_CALL_FAILED, .message = BYTES(message), .quoted = quoted });
    sim_world_run_for(f.world, 3 * SECOND);
    CHECK_EQ(count_in(&f.log, logged), 1);
    CHECK_STR(procedure_stats_find(f.node->parts->procedure_stats, SHOP, BYTES("pay"))->error,
              logged);
}

TEST(log_and_status_hide_the_data_that_an_error_quotes)
{
    static const char quoted[] = "'a'\0'a' b'\0"
                                 "4",
                      many[SCRIPT_APP_QUOTED_MAX + 1];
    struct bytes three = bytes_from(quoted, sizeof quoted);
    fixture_open();
    check_hidden("pay.lua:4: 40 rows have 'a' b', 4", three,
                 "pay.lua:4: 40 rows have (hidden), (hidden)");
    check_hidden("it is cut off in 'a' ", three, "it is cut off in (hidden)");
    check_hidden("not 'c'", bytes_from(many, sizeof many), "a message that may quote stored data");
    fixture_close();
}

static bool pd_leader_says(const char *part)
{
    sim_world_run_for(f.world, 2 * SECOND);
    command("cluster.overview", "{}");
    return count_in(&f.text, part) == 1;
}

TEST(timer_counts_as_failing_until_it_succeeds_or_is_overdue)
{
    struct procedure_report failure = { .rc = ERR_CALL_FAILED,
                                        .message = BYTES("boom"),
                                        .home = BYTES("a"),
                                        .failures = 1,
                                        .retry_ms = 20000 };
    fixture_open();
    add("expire", failure);
    failure.failures = 2;
    add("expire", failure);
    failure.home = BYTES("b");
    add("expire", failure);
    CHECK(pd_leader_says("\"failing_timers\":2,\"timer_error\":\"expire in namespace shop: boom\","
                         "\"timer_procedure\":\"expire\",\"timer_namespace\":\"shop\""));
    add("expire", (struct procedure_report){ .home = BYTES("a") });
    CHECK(pd_leader_says("\"failing_timers\":1,"));
    sim_world_run_for(f.world, 20 * SECOND);
    CHECK(pd_leader_says("\"failing_timers\":1,"));
    sim_world_run_for(f.world, 6 * SECOND);
    CHECK(pd_leader_says("\"failing_timers\":0}"));
    CHECK_EQ(count_in_metrics("failing_timers{namespace=\"shop\",procedure=\"expire\"} 0\n"), 1);
    fixture_close();
}

TEST_MAIN()
