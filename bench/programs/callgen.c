/* Calls procedures in a closed loop, checks their effect, and prints the same as `loadgen --brief`. One thread serves
 * all connections. Exit code: 0; 1 if a call has failed or the data is wrong; 2 for wrong arguments. */
#include "callgen.h"

#include <getopt.h>
#include <stdarg.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <time.h>
#include <unistd.h>

#include "latencies.h"

static const char usage[] =
    "usage: callgen [--namespace NAME] [--callers N] [--connections N] [--seconds N] [--warm SECONDS] [--count CALLS]\n"
    "               [--pid SERVER,...] [--while FILE] LOAD ENDPOINT\n"
    "LOAD is a procedure of bench/app; transfer-txn, a transfer as a transaction of the client; or the increment of a\n"
    "peer: tarantool, tarantool-async, redis, redis-async. --count: makes so many calls, without a warm-up.\n"
    "--while: after the seconds, goes on for as long as the file exists.\n";

struct callgen {
    struct callgen_options options;
    const struct callgen_system *system;
    void *self;
    const char *pids, *while_file;
    uint64_t started, ended, count_max;
    uint64_t start_ns[CALLGEN_CALLERS_MAX];
    struct pollfd polled[CALLGEN_CONNECTIONS_MAX];
    struct latencies latencies;
};

void callgen_fail(const char *format, ...)
{
    va_list args;
    va_start(args, format);
    fputs("callgen: ", stderr);
    vfprintf(stderr, format, args);
    fputs("\n", stderr);
    va_end(args);
    exit(1);
}

static uint64_t clock_ns(clockid_t clock)
{
    struct timespec t;
    if (clock_gettime(clock, &t) != 0)
        callgen_fail("a server has ended");
    return (uint64_t)t.tv_sec * 1000000000u + (uint64_t)t.tv_nsec;
}

static uint64_t servers_cpu_ns(const struct callgen *g)
{
    uint64_t sum = 0;
    clockid_t clock;
    char *end;
    for (const char *at = g->pids; *at != '\0'; at = *end == ',' ? end + 1 : "") {
        if (clock_getcpuclockid((pid_t)strtol(at, &end, 10), &clock) != 0)
            callgen_fail("a process of --pid does not run: %s", at);
        sum += clock_ns(clock);
    }
    return sum;
}

static void start(struct callgen *g, unsigned caller, uint64_t now)
{
    if (g->started >= g->count_max)
        return;
    g->started++;
    g->start_ns[caller] = now;
    g->system->start(g->self, caller);
}

void callgen_done(struct callgen *g, unsigned caller)
{
    uint64_t now = clock_ns(CLOCK_MONOTONIC);
    g->ended++;
    latencies_record(&g->latencies, now - g->start_ns[caller]);
    start(g, caller, now);
}

/* Returns early when no call runs any more. */
static void run_for(struct callgen *g, double seconds)
{
    uint64_t end = clock_ns(CLOCK_MONOTONIC) + (uint64_t)(seconds * 1e9);
    while (g->ended < g->started && clock_ns(CLOCK_MONOTONIC) < end) {
        int wait_ms = 100;
        for (unsigned i = 0; i < g->options.connections; i++) {
            int timeout_ms = g->system->process(g->self, i, &g->polled[i]);
            wait_ms = timeout_ms >= 0 && timeout_ms < wait_ms ? timeout_ms : wait_ms;
        }
        if (g->ended < g->started)
            poll(g->polled, g->options.connections, wait_ms);
    }
}

static void run(struct callgen *g, double warm_seconds, double seconds)
{
    enum { LAST_CALLS_S = 60 };
    g->self = g->system->open(g, &g->options);
    for (unsigned i = 0; i < g->options.callers; i++)
        start(g, i, clock_ns(CLOCK_MONOTONIC));
    run_for(g, warm_seconds);
    g->latencies = (struct latencies){ 0 };
    uint64_t began = clock_ns(CLOCK_MONOTONIC), cpu_ns = servers_cpu_ns(g);
    run_for(g, seconds);
    while (g->while_file != NULL && access(g->while_file, F_OK) == 0)
        run_for(g, 0.1);
    const struct latencies l = g->latencies;
    seconds = (double)(clock_ns(CLOCK_MONOTONIC) - began) / 1e9;
    cpu_ns = servers_cpu_ns(g) - cpu_ns;
    g->count_max = 0;
    run_for(g, LAST_CALLS_S);
    if (g->ended < g->started || l.count == 0)
        callgen_fail("calls do not end");
    g->system->close(g->self, g->ended);
    printf("%.0f %.3f %.3f %.3f %.1f\n", (double)l.count / seconds, latencies_ms(&l, 50),
           latencies_ms(&l, 99), latencies_ms(&l, 99.9), (double)cpu_ns / 1e3 / (double)l.count);
}

int main(int argc, char **argv)
{
    enum { COUNTED_S_MAX = 3600 };
    static const struct option options[] = {
        { "namespace", 1, NULL, 'N' }, { "callers", 1, NULL, 'c' }, { "connections", 1, NULL, 'n' },
        { "seconds", 1, NULL, 's' },   { "warm", 1, NULL, 'w' },    { "count", 1, NULL, 'C' },
        { "pid", 1, NULL, 'p' },       { "while", 1, NULL, 'W' },   { 0 },
    };
    static struct callgen g = { .options = { .namespace = "", .callers = 1, .connections = 1 },
                                .pids = "",
                                .count_max = UINT64_MAX };
    struct callgen_options *o = &g.options;
    double seconds = 3, warm_seconds = 0.5;
    int letter;
    while ((letter = getopt_long(argc, argv, "", options, NULL)) != -1 && letter != '?') {
        if (letter == 'N')
            o->namespace = optarg;
        else if (letter == 'c')
            o->callers = (unsigned)strtoul(optarg, NULL, 10);
        else if (letter == 'n')
            o->connections = (unsigned)strtoul(optarg, NULL, 10);
        else if (letter == 's')
            seconds = strtod(optarg, NULL);
        else if (letter == 'w')
            warm_seconds = strtod(optarg, NULL);
        else if (letter == 'C')
            g.count_max = strtoull(optarg, NULL, 10);
        else if (letter == 'W')
            g.while_file = optarg;
        else
            g.pids = optarg;
    }
    if (letter == '?' || optind + 2 != argc || o->connections == 0 || o->connections > o->callers ||
        o->connections > CALLGEN_CONNECTIONS_MAX || o->callers > CALLGEN_CALLERS_MAX ||
        !(seconds > 0) || !(warm_seconds >= 0) || g.count_max == 0) {
        fputs(usage, stderr);
        return 2;
    }
    o->load = argv[optind];
    o->endpoint = argv[optind + 1];
    bool is_peer = strstr(o->load, "tarantool") == o->load || strstr(o->load, "redis") == o->load;
    g.system = is_peer ? &callgen_peers : &callgen_flotilla;
    if (g.count_max != UINT64_MAX)
        run(&g, /* warm_seconds */ 0, COUNTED_S_MAX);
    else
        run(&g, warm_seconds, seconds);
    return 0;
}
