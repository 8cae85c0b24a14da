#include <ctype.h>

#include "base/test.h"
#include "config/founding.h"
#include "config/load.h"

#define VARIABLES(...)                                                                             \
    .environment = (const char *[])                                                                \
    {                                                                                              \
        __VA_ARGS__, NULL                                                                          \
    }

struct loaded {
    err_t rc;
    struct config c;
    char report[1024];
};

static struct loaded load(const char *text, struct config_sources sources)
{
    struct loaded ret = { 0 };
    struct buf report = { 0 };
    sources.text = BYTES(text);
    sources.name = "n.lua";
    ret.rc = config_load(&sources, &ret.c, &report, NULL);
    if (report.len > 0)
        snprintf(ret.report, sizeof ret.report, "%.*s", (int)report.len, (const char *)report.data);
    buf_free(&report);
    return ret;
}
#define LOAD(text, ...) load(text, (struct config_sources){ __VA_ARGS__ })

TEST(config_overrides_prefer_flags_to_variables_to_the_file)
{
    const struct config_flag flags[] = { { BYTES("log-level"), "error" },
                                         { BYTES("allow-remote"), NULL } };
    struct loaded l =
        LOAD("return { log = { level = 'debug', format = 'json' }, drain_ms = 1, init = {} }",
             VARIABLES("FLOTILLA_LOG_LEVEL=warn", "FLOTILLA_DRAIN_MS=2s",
                       "FLOTILLA_INIT_STORE_ID=7", "FLOTILLA_HTTP_ADDRESS=",
                       "FLOTILLA_INIT_CLUSTER_ID=00000000000000000000000000000012",
                       "FLOTILLA_POLICY_WATCH=false", "FLOTILLA_REDIS_DATABASES=a,b",
                       "FLOTILLA_POLICY_PARAMS={ repair = { replicas = 5 } }",
                       "FLOTILLA_CLUSTER_STORES={ { id = 7, address = '127.0.0.1:7700' } }"),
             .flags = flags, .flag_count = 2);
    CHECK_STR(l.report, "");
    CHECK_STR(l.c.log.level, "error");
    CHECK_STR(l.c.log.format, "json");
    CHECK_STR(l.c.http.address, "");
    CHECK_STR(l.c.redis.databases, "a,b");
    CHECK_EQ(l.c.drain_ms, 2000);
    CHECK_EQ(config_replicas(&l.c), 5);
    CHECK(l.c.allow_remote && !l.c.policy.watch && config_own_store(&l.c) != NULL);
}

TEST(config_overrides_remove_the_quotes_that_a_shell_would)
{
    static const char *const labels[] = { "FLOTILLA_CLUSTER_LABELS=\"zone=a,host=b\"",
                                          "FLOTILLA_CLUSTER_LABELS='zone=a,host=b'",
                                          "FLOTILLA_CLUSTER_LABELS=zone=\"a\",host='b'",
                                          "FLOTILLA_CLUSTER_LABELS=\"zone=a\",\"host=b\"" };
    for (size_t i = 0; i < sizeof labels / sizeof *labels; i++) {
        struct loaded l = LOAD(
            "return {}",
            VARIABLES(labels[i], "FLOTILLA_DRAIN_MS=\"20\"", "FLOTILLA_HTTP_ADDRESS=\"\"",
                      "FLOTILLA_POLICY_PARAMS=\"{ repair = { replicas = 5 }, a = { b = 'c', } }\"",
                      "FLOTILLA_LOG_FILE='/var/log/a b'", "FLOTILLA_DATA_DIR=/o'neil/d'"));
        CHECK_STR(l.report, "");
        CHECK_STR(l.c.cluster.labels, "zone=a,host=b");
        CHECK_STR(l.c.http.address, "");
        CHECK_STR(l.c.log.file, "/var/log/a b");
        CHECK_STR(l.c.data_dir, "/o'neil/d'");
        CHECK(l.c.drain_ms == 20 && config_replicas(&l.c) == 5);
    }
}

/* Also shows that no two options have the same variable. */
TEST(config_overrides_reach_every_option)
{
#define PATH(kind, name) #name,
    static const char *const paths[] = { CONFIG_OPTIONS(PATH) };
    for (size_t i = 0; i < sizeof paths / sizeof *paths; i++) {
        char variable[700], expected[200];
        int len = snprintf(variable, sizeof variable, "FLOTILLA_%s", paths[i]);
        for (char *at = variable; *at != '\0'; at++)
            *at = (char)(*at == '.' ? '_' : toupper(*at));
        snprintf(expected, sizeof expected, "%s: %s: ", variable, paths[i]);
        snprintf(variable + len, sizeof variable - (size_t)len, "=%0600d",
                 0); /* too long for all */
        struct loaded l = LOAD("return {}", VARIABLES(variable));
        l.report[strlen(expected)] = '\0';
        CHECK_STR(l.report, expected);
    }
}

TEST(config_overrides_name_the_source_of_a_mistake)
{
    static const char *const cases[][2] = {
        { "FLOTILLA_MEMORY_BYTES=1MiB", "FLOTILLA_MEMORY_BYTES: memory_bytes: 1MiB is too small" },
        { "FLOTILLA_DATA_DIR=\"/data\"", "FLOTILLA_DATA_DIR: data_dir: its quotes would be" },
        { "FLOTILLA_DATA_DIR=\"x\" # data", "FLOTILLA_DATA_DIR: data_dir: its quotes would be" },
        { "FLOTILLA_CLUSTER_LABELS=\"zone=a",
          "FLOTILLA_CLUSTER_LABELS: cluster.labels: its quote is not closed" },
        { "FLOTILLA_MACHINE_DATA_DIRS=/a,'/b'",
          "FLOTILLA_MACHINE_DATA_DIRS: machine.data_dirs: its quotes would be" },
        { "FLOTILLA_ADVERTISE_ADDRESS=0.0.0.0:1",
          "FLOTILLA_ADVERTISE_ADDRESS: advertise_address: " },
        { "FLOTILLA_CLUSTER_STORES={ { id = 1 } }",
          "FLOTILLA_CLUSTER_STORES: cluster.stores[1].address: " },
        { "FLOTILLA_POLICY_PARAMS=a=1",
          "FLOTILLA_POLICY_PARAMS: policy.params: write a Lua table" },
        { "FLOTILLA_INIT_CLUSTER_ID=00000000000000000000000000000012",
          "n.lua:1: init.if_safe: cannot be used with" },
        { "FLOTILLA_CLUSTER_JOIN=a:1,b",
          "FLOTILLA_CLUSTER_JOIN: cluster.join: has \"b\" without a port" },
        { "FLOTILLA_CLUSTER_JOIN= a:1 , b:1 c:1",
          "FLOTILLA_CLUSTER_JOIN: cluster.join: lacks a comma before \"c:1\"" },
        { "FLOTILLA_CLUSTER_JION=a:1",
          "\"FLOTILLA_CLUSTER_JION\" is no option; did you mean FLOTILLA_CLUSTER_JOIN?" },
    };
    for (size_t i = 0; i < sizeof cases / sizeof *cases; i++) {
        struct loaded l = LOAD("return { memory_bytes = '1GiB', init = { if_safe = true } }",
                               VARIABLES(cases[i][0]));
        CHECK_EQ(l.rc, ERR_INVALID_ARGUMENT);
        l.report[strlen(cases[i][1])] = '\0';
        CHECK_STR(l.report, cases[i][1]);
    }
    const struct config_flag flags[] = { { BYTES("log-levle"), "warn" },
                                         { BYTES("data-dir"), NULL } };
    struct loaded l = LOAD("return {}", .flags = flags, .flag_count = 2);
    CHECK_EQ(l.rc, ERR_INVALID_ARGUMENT);
    CHECK_STR(
        l.report,
        "\"--log-levle\" is no option; did you mean --log-level?\n--data-dir: a value is missing\n");
}

TEST(config_overrides_refuse_a_misspelt_variable)
{
    struct loaded l = LOAD("return {}", VARIABLES("FLOTILLA_ROEL=gateway"));
    CHECK_EQ(l.rc, ERR_INVALID_ARGUMENT);
    CHECK_STR(l.report, "\"FLOTILLA_ROEL\" is no option; did you mean FLOTILLA_ROLE?\n");
    l = LOAD("return {}", VARIABLES("FLOTILLA_LABELS=zone=eu"));
    CHECK_EQ(l.rc, ERR_INVALID_ARGUMENT);
    CHECK_CONTAINS(l.report, "did you mean FLOTILLA_CLUSTER_LABELS?");
    l = LOAD("return {}", VARIABLES("FLOTILLA_HOME=/opt", "FLOTILLA_CLUSTER=blue"));
    CHECK_EQ(l.rc, ERR_OK);
}

TEST(config_overrides_warn_of_unknown_variables_but_not_of_those_of_clients_and_kubernetes)
{
    struct loaded l = LOAD(
        "return {}",
        VARIABLES("FLOTILLA_PORT=tcp://10.0.0.1:7700", "FLOTILLA_PORT_7700_TCP_ADDR=10.0.0.1",
                  "FLOTILLA_PORT_7700_TCP_PORT=7700", "FLOTILLA_SERVICE_HOST=10.0.0.1",
                  "FLOTILLA_HTTP_SERVICE_PORT_WEB=80", "FLOTILLA_ENDPOINT=a:1",
                  "FLOTILLA_BACKUP_KEY=backup.key", "FLOTILLA_REPOSITORY_TIMEOUT=1m",
                  "FLOTILLA_STRICT=1", "FLOTILLA_PASSWORD=x", "PATH=/bin", "FLOTILLA_PORT=7700"));
    CHECK_EQ(l.rc, ERR_OK);
    CHECK(strncmp(l.report, "\"FLOTILLA_PORT\" is no option", 28) == 0);
    CHECK(strchr(l.report, '\n')[1] == '\0');
}

TEST(config_defaults_follow_the_cgroup)
{
    struct loaded l = LOAD("return {}", .cgroup = { UINT64_C(8) << 30, 12 });
    CHECK_EQ(l.c.memory_bytes, UINT64_C(4) << 30);
    CHECK_EQ(l.c.storage.background_jobs, 6);
    CHECK_EQ(l.c.procedures.threads, 6);
    l = LOAD("return {}", .cgroup = { 256 << 20, 1 });
    CHECK_EQ(l.c.memory_bytes, 128 << 20);
    CHECK_EQ(l.c.policy.memory_bytes, 32 << 20);
    CHECK_EQ(l.c.procedures.threads, 1);
    l = LOAD("return { procedures = { threads = 3 } }", VARIABLES("FLOTILLA_MEMORY_BYTES=1GiB"),
             .cgroup = { 256 << 20, 1 });
    CHECK_EQ(l.c.memory_bytes, 1 << 30);
    CHECK_EQ(l.c.procedures.threads, 3);
    /* valid without a limit, so it stays valid */
    l = LOAD("return { limits = { inflight_bytes_max = '200MiB' } }", .cgroup = { 256 << 20, 0 });
    CHECK_EQ(l.c.memory_bytes, 512 << 20);
}

TEST_MAIN()
