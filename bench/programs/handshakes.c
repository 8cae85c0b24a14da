/* Opens TLS connections to a node at a fixed rate, as many short-lived clients would.
 *
 *     handshakes ADDRESS CERTS PER_SECOND SECONDS       CERTS: the directory of flotilla cert user
 *
 *   each client:   connect --> handshake --> hello --> one get --> close
 *
 * Prints: clients started per second, clients served per second, their p50 and p99 in ms, and the number of clients
 * that failed. Clients start at fixed times, unless CLIENTS_MAX are still running. One thread runs all of them.
 * Exit code: 0; 1 if no client was served; 2 for wrong arguments. */
#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>

#include "latencies.h"

#include "base/container.h"
#include "base/pb.h"
#include "net/ask.h"
#include "tls/tls.h"
#include "uv/world.h"

#define SECOND     UINT64_C(1000000000)
#define TICK_NS    (SECOND / 1000)
#define TIMEOUT_NS (5 * SECOND)
enum { CLIENTS_MAX = 900 }; /* below the usual limit of 1,024 open files */

/* The settings and counters of the whole benchmark. */
struct storm {
    struct env *env;
    const char *address;
    uint64_t per_second;
    uint64_t start_ns, end_ns; /* clients start between these two env_now() times */
    struct buf get;            /* the request of every client */
    struct env_timer tick;
    uint64_t started, running, failed;
    struct latencies served;
};

struct client {
    struct net_ask ask;
    struct storm *storm;
    uint64_t start_ns;
};

static void client_done(struct net_ask *ask, err_t rc, struct bytes body)
{
    struct client *c = container_of(ask, struct client, ask);
    struct storm *s = c->storm;
    (void)body;
    if (rc == ERR_OK)
        latencies_record(&s->served, env_now(s->env) - c->start_ns);
    else if (s->failed++ == 0)
        fprintf(stderr, "handshakes: the first error: %s\n", ask->error.msg);
    s->running--;
    free(c);
}

static void start_client(struct storm *s)
{
    struct client *c = malloc(sizeof *c);
    if (c == NULL)
        abort(); /* no memory for a small struct */
    *c = (struct client){ .ask = { .address = s->address,
                                   .method = NET_RAW_GET,
                                   .body = buf_bytes(&s->get),
                                   .timeout_ns = TIMEOUT_NS,
                                   .done = client_done },
                          .storm = s,
                          .start_ns = env_now(s->env) };
    s->started++;
    s->running++;
    net_ask(s->env, &c->ask);
}

/* Timer callback: starts the clients that are due. Stops the loop when the last client has ended. */
static void start_due(struct env_timer *timer)
{
    struct storm *s = container_of(timer, struct storm, tick);
    /* due = elapsed seconds * per_second. The division by 10^9 is split in two to avoid overflow. */
    uint64_t now = env_now(s->env), due = (now - s->start_ns) / 1000 * s->per_second / 1000000;
    while (now < s->end_ns && s->started < due && s->running < CLIENTS_MAX)
        start_client(s);
    if (now < s->end_ns || s->running > 0)
        env_timer_start(s->env, timer, TICK_NS);
    else
        env_stop(s->env);
}

static err_t open_tls(struct env *env, const char *dir, struct tls **ret, struct err *e)
{
    static const char *const names[] = { "user.crt", "user.key", "ca.crt" };
    char paths[3][4096];
    for (unsigned i = 0; i < 3; i++)
        snprintf(paths[i], sizeof paths[i], "%s/%s", dir, names[i]);
    struct tls_config config = { .certificate = paths[0], .key = paths[1], .authority = paths[2] };
    return tls_open(env, NULL, &config, ret, e);
}

static void run(struct world *world, struct storm *s, uint64_t seconds)
{
    s->env = world_env(world);
    s->start_ns = env_now(s->env);
    s->end_ns = s->start_ns + seconds * SECOND;
    s->tick.fire = start_due;
    pb_append_u64(&s->get, /* namespace_id */ 2, 1);
    pb_append_bytes(&s->get, /* key */ 3, BYTES("handshakes"));
    env_timer_start(s->env, &s->tick, 0);
    world_run(world);
    buf_free(&s->get);
    double elapsed = (double)(env_now(s->env) - s->start_ns) / (double)SECOND;
    printf("%.0f %.0f %.1f %.1f %" PRIu64 "\n", (double)s->started / (double)seconds,
           (double)s->served.count / elapsed, latencies_ms(&s->served, 50),
           latencies_ms(&s->served, 99), s->failed);
}

int main(int argc, char **argv)
{
    static struct storm storm; /* static, because its histogram is large */
    struct world *world;
    struct tls *tls = NULL;
    struct err e = { 0 };
    uint64_t seconds = argc == 5 ? strtoull(argv[4], NULL, 10) : 0;
    storm.per_second = argc == 5 ? strtoull(argv[3], NULL, 10) : 0;
    if (storm.per_second == 0 || seconds == 0) {
        fputs("usage: handshakes ADDRESS CERTS PER_SECOND SECONDS\n", stderr);
        return 2;
    }
    storm.address = argv[1];
    if (world_open(&world, &e) != ERR_OK) {
        fprintf(stderr, "handshakes: %s\n", e.msg);
        return 1;
    }
    if (open_tls(world_env(world), argv[2], &tls, &e) == ERR_OK)
        run(world, &storm, seconds);
    else
        fprintf(stderr, "handshakes: %s\n", e.msg);
    tls_close(tls);
    world_close(world);
    return storm.served.count > 0 ? 0 : 1;
}
