/* flotilla demo: a cluster on this machine, whose leader is killed while clients write.
 *
 *   start N nodes --> write --> kill -9 the leader --> keep writing --> restart it --> check that no write was lost
 *
 * The config makes the cluster split regions early, so that it has several after a few seconds of load. */
#include <stdarg.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

#include "base/must.h"
#include "demo_console.h"

struct demo {
    struct cli *cli;
    struct cluster cluster;
    struct flotilla *db;
    struct load load;
};

static void print_line(struct demo *d, const char *fmt, ...) __attribute__((format(printf, 2, 3)));
static void print_line(struct demo *d, const char *fmt, ...)
{
    va_list args;
    va_start(args, fmt);
    vfprintf(d->cli->out, fmt, args);
    va_end(args);
    fputc('\n', d->cli->out);
    fflush(d->cli->out);
}

/* ---- Killing the leader under load ---- */

/* Kills node `leader` under load, waits until another node leads regions, and starts the killed node again. */
static int kill_and_restart(struct demo *d, int leader, unsigned seconds)
{
    struct cluster *c = &d->cluster;
    print_line(d, "kill -9 of store %d (pid %d), the PD leader, under that load", leader + 1,
               (int)c->nodes[leader].pid);
    cluster_end(c, (unsigned)leader, SIGKILL);
    if (!load_run(&d->load, seconds, d->cli->out))
        return CLI_INTERRUPTED;
    int new_leader = cluster_wait_for_any_leader(c, /* ms */ 20000);
    if (new_leader < 0)
        return cli_fail(d->cli, CLI_FAILED, "no new leader was elected; the logs are in %s",
                        c->dir);
    print_line(d, "store %d has taken over. Store %d comes back and catches up", new_leader + 1,
               leader + 1);
    int code = cluster_start(d->cli, c, (unsigned)leader);
    return code == CLI_OK && !load_run(&d->load, seconds, d->cli->out) ? CLI_INTERRUPTED : code;
}

/* Writes for `seconds`, then kills the PD leader and restarts it while the writes continue. With one or two nodes
 * nothing is killed, because no majority would be left. */
static int fail_over(struct demo *d, unsigned seconds)
{
    struct cluster *c = &d->cluster;
    int code = CLI_OK, leader = cluster_wait_for_any_leader(c, /* ms */ 20000);
    if (leader < 0)
        return cli_fail(d->cli, CLI_FAILED, "no leader was elected; the logs are in %s", c->dir);
    print_line(
        d,
        "store %d leads. %d callers write: new keys of %d bytes, and %d counters by compare-and-swap",
        leader + 1, LOAD_CALLERS, LOAD_VALUE, LOAD_COUNTERS);
    load_begin(&d->load);
    if (!load_run(&d->load, seconds, d->cli->out))
        return CLI_INTERRUPTED;
    if (c->count >= 3)
        code = kill_and_restart(d, leader, seconds);
    load_end(&d->load);
    return *d->load.interrupted ? CLI_INTERRUPTED : code;
}

/* Waits until every key belongs to a region, and every region has all its replicas, which are alive and up to date.
 * Sets `*regions` to the number of regions. False: that took too long, or Ctrl-C was pressed. */
static bool wait_until_replicated(struct demo *d, double *regions)
{
    for (unsigned tries = 0; tries < 300 && !*d->load.interrupted; tries++) {
        if (cluster_is_whole(&d->cluster, regions))
            return true;
        (void)flotilla_wait(d->db, /* ms */ 100);
    }
    return false;
}

/* Checks every acknowledged write, and waits until all regions have their replicas. Prints the
 * result and returns the exit code. */
static int check_writes(struct demo *d)
{
    double regions = 0;
    struct load *l = &d->load;
    print_line(
        d,
        "%llu writes were acknowledged, %llu have an unknown outcome, %llu were refused; looking for all of them",
        (unsigned long long)l->ack_count, (unsigned long long)l->undetermined,
        (unsigned long long)l->refused);
    if (!load_verify(l))
        return CLI_INTERRUPTED;
    if (l->missing > 0 || l->wrong > 0)
        return cli_fail(d->cli, CLI_NO,
                        "%llu acknowledged writes are missing, %llu are wrong: this is a bug",
                        (unsigned long long)l->missing, (unsigned long long)l->wrong);
    print_line(d, "%llu keys and %d counters: every acknowledged write is there, once",
               (unsigned long long)l->verified, LOAD_COUNTERS);
    if (!wait_until_replicated(d, &regions))
        return *l->interrupted
                   ? CLI_INTERRUPTED
                   : cli_fail(
                         d->cli, CLI_NO,
                         "not every region has its replicas after 30 s: see flotilla region check");
    print_line(d, "%.0f regions by now, each with all its replicas:", regions);
    return demo_command(d->cli, &d->cluster, "region list --limit 20");
}

/* Starts the nodes, connects to them and prepares the load. */
static int start_cluster(struct demo *d, unsigned count)
{
    char endpoints[256];
    for (unsigned i = 0; i < count; i++) {
        int code = cluster_start(d->cli, &d->cluster, i);
        if (code != CLI_OK)
            return code;
        print_line(d, "store %u: 127.0.0.1:%u, metrics on 127.0.0.1:%u, pid %d", i + 1,
                   d->cluster.nodes[i].port, d->cluster.nodes[i].http_port,
                   (int)d->cluster.nodes[i].pid);
    }
    struct flotilla_error error;
    cluster_endpoints(&d->cluster, endpoints, sizeof endpoints);
    struct flotilla_options options = { .size = sizeof options, .endpoint = endpoints };
    if (flotilla_open(&options, &d->db, &error) != FLOTILLA_OK)
        return cli_error(d->cli, &error);
    load_open(&d->load, d->db, d->cli->catch_interrupts(/* and_sigterm */ true));
    d->cluster.sleep_ms = load_sleep;
    d->cluster.user = &d->load;
    return CLI_OK;
}

/* Keeps the cluster running until Ctrl-C, with a prompt if there is a terminal. */
static void keep_running(struct demo *d)
{
    char endpoints[256];
    cluster_endpoints(&d->cluster, endpoints, sizeof endpoints);
    print_line(
        d, "The cluster runs on until Ctrl-C. In another terminal:\n  export FLOTILLA_ENDPOINT=%s",
        endpoints);
    /* the prompt needs a terminal, and this process must be in its foreground */
    if (isatty(0) && tcgetpgrp(0) == getpgrp())
        demo_console(d->cli, &d->cluster, &d->load);
    else
        while (!*d->load.interrupted)
            (void)flotilla_wait(d->db, 1000);
}

static int run_demo(struct cli *cli, int argc, char **argv)
{
    (void)argc, (void)argv;
    uint64_t nodes = 3, zones = 1, seconds = 3;
    const struct {
        const char *option;
        uint64_t most, *value;
    } numbers[] = { { "nodes", CLUSTER_NODES_MAX, &nodes },
                    { "zones", CLUSTER_NODES_MAX, &zones },
                    { "seconds", 3600, &seconds } };
    int code = CLI_OK;
    for (int i = 0; i < 3; i++) {
        const char *text = cli_given(cli, numbers[i].option);
        if (text != NULL &&
            !cli_number(cli, numbers[i].option, text, numbers[i].most, numbers[i].value, &code))
            return code;
    }
    if (nodes == 0 || zones == 0 || seconds == 0)
        return cli_usage(cli, "--nodes, --zones and --seconds must be at least 1");
    struct demo *d = must_calloc(1, sizeof *d);
    d->cli = cli;
    code = cluster_make(cli, &d->cluster, (unsigned)nodes, (unsigned)zones, cli_given(cli, "dir"));
    if (code == CLI_OK)
        code = start_cluster(d, (unsigned)nodes);
    if (code == CLI_OK)
        code = fail_over(d, (unsigned)seconds);
    if (code == CLI_OK)
        code = check_writes(d);
    if (code == CLI_OK && cli_given(cli, "stay") != NULL)
        keep_running(d);
    d->cluster.sleep_ms = NULL; /* load_sleep() would use the closed handle */
    flotilla_close(d->db);
    load_close(&d->load);
    bool keep_dir = cli_given(cli, "dir") != NULL || (code != CLI_OK && code != CLI_INTERRUPTED);
    cluster_finish(&d->cluster, keep_dir);
    if (keep_dir && d->cluster.dir[0] != 0)
        print_line(d, "data and logs: %s", d->cluster.dir);
    free(d);
    return code;
}

static const struct cli_option options[] = {
    { "nodes", 0, "N", "stores of the cluster, 1 to 7 (default: 3)" },
    { "zones", 0, "N", "zones of the cluster, over which replicas are spread (default: 1)" },
    { "seconds", 0, "N", "duration of each of the three parts (default: 3)" },
    { "dir", 0, "DIR",
      "put the data here and keep it (default: a temporary folder, removed at the end)" },
    { "stay", 0, NULL, "keep the cluster running, with a prompt" },
    { 0 },
};

const struct cli_command cli_demo_commands[] = {
    { .name = "demo",
      .arguments = "",
      .summary = "run a cluster on this machine and kill its leader under load",
      .detail =
          "Starts N nodes as processes, writes to them, kills the leader with kill -9, writes on, starts it again, and then reads\n"
          "every write that was acknowledged. Exits with 1 if one is missing. The demo splits regions above 4 MiB or 400 operations\n"
          "a second, and replaces a store that is down for 10 s. With --stay its prompt takes:\n"
          "  kill 3, start 3, stop 3, pause 3, resume 3    the process of store 3\n"
          "  partition 1,2 | 3,4,5                         no messages between these two sides, until: heal\n"
          "  load zipf, load uniform, load, load off       reads and writes in the background\n"
          "  region list, policy decisions, ...            every command of flotilla\n",
      .examples = "flotilla demo\nflotilla demo --nodes 5 --zones 3 --stay\n",
      .options = options,
      .run = run_demo },
    { 0 },
};
