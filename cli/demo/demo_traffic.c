#include "demo_traffic.h"

#include <pthread.h>
#include <stdatomic.h>
#include <stdlib.h>
#include <string.h>

#include "base/must.h"
#include "base/prng.h"
#include "demo_load.h"

enum { CALLERS = 32, KEYS = 128 * CALLERS, VALUE = 1024, TIMEOUT_MS = 3000 };

/* A simulated client. It sends one request at a time, for keys that no other caller uses. */
struct caller {
    struct traffic *traffic;
    unsigned number; /* of this caller */
    unsigned key;    /* number of the key that it reads or writes; key % CALLERS == number */
};

struct traffic {
    const char *name; /* "zipf" or "uniform"; NULL: the traffic is not running */
    struct flotilla *db;
    pthread_t thread;
    atomic_bool stop;
    /* The thread of the traffic writes these numbers, and traffic_report() reads them. */
    atomic_ullong reads, writes, failed; /* requests since the last report */
    atomic_ullong wrong; /* results that show a lost or repeated write, since traffic_new() */
    /* time of the last successful response; longest gap between such responses since the last report */
    atomic_ullong last_ack_ns, longest_pause_ns;
    uint64_t reported_ns; /* time of the last report */

    struct prng prng;
    /* weight_sums[i]: sum of the weights of keys 0 to i. A key with twice the weight is drawn twice as often. */
    double weight_sums[KEYS];
    struct load_counter keys[KEYS];
    struct caller callers[CALLERS];
    char value[VALUE];
};

/* ---- The thread of the traffic ---- */

/* Returns the number of a random key, drawn according to the weights. */
static unsigned draw_key(struct traffic *t)
{
    double x = prng_unit(&t->prng) * t->weight_sums[KEYS - 1];
    /* binary search for the first key whose sum is above `x` */
    unsigned low = 0, high = KEYS - 1;
    while (low < high) {
        unsigned middle = (low + high) / 2;
        if (t->weight_sums[middle] <= x)
            low = middle + 1;
        else
            high = middle;
    }
    return low;
}

static void begin_next_op(struct caller *c);

/* Adds 1 to `counter`, which is t->reads or t->writes. Updates t->longest_pause_ns. */
static void count_ack(struct traffic *t, atomic_ullong *counter)
{
    uint64_t now = load_now_ns(), last = atomic_exchange(&t->last_ack_ns, now);
    if (last != 0 && now - last > atomic_load(&t->longest_pause_ns))
        atomic_store(&t->longest_pause_ns, now - last);
    atomic_fetch_add(counter, 1);
}

static void read_done(void *user, const struct flotilla_result *r)
{
    struct caller *c = user;
    struct traffic *t = c->traffic;
    if (r->code == FLOTILLA_OK) {
        count_ack(t, &t->reads);
        atomic_fetch_add(&t->wrong, !load_counter_check_read(&t->keys[c->key], r->version));
    } else {
        atomic_fetch_add(&t->failed, 1);
    }
    begin_next_op(c);
}

static void write_done(void *user, const struct flotilla_result *r)
{
    struct caller *c = user;
    struct traffic *t = c->traffic;
    if (r->code == FLOTILLA_OK || r->code == FLOTILLA_CONFLICT)
        count_ack(t, &t->writes);
    else
        atomic_fetch_add(&t->failed, 1);
    atomic_fetch_add(&t->wrong, !load_counter_check_increase(&t->keys[c->key], r));
    begin_next_op(c);
}

/* Begins to read or write a random key of this caller. Does nothing if the traffic is to stop. */
static void begin_next_op(struct caller *c)
{
    struct traffic *t = c->traffic;
    char key[32];
    if (atomic_load(&t->stop))
        return;
    /* A caller may use only the keys with key % CALLERS == c->number. So round the drawn key down to a multiple of
     * CALLERS, and add the caller's number. */
    c->key = draw_key(t) / CALLERS * CALLERS + c->number;
    snprintf(key, sizeof key, "load/%04u", c->key);
    bool is_write = prng_chance(&t->prng, 1, 2);
    struct flotilla_op op = { .kind = is_write ? FLOTILLA_OP_CAS_PUT : FLOTILLA_OP_CAS_GET,
                              .ns = FLOTILLA_NAMESPACE,
                              .key = flotilla_bytes(key, strlen(key)),
                              .value = flotilla_bytes(t->value, is_write ? sizeof t->value : 0),
                              .expected = is_write ? t->keys[c->key].version : 0 };
    (void)!flotilla_submit(t->db, &op, is_write ? write_done : read_done, c, NULL);
}

static void *run_traffic(void *user)
{
    struct traffic *t = user;
    for (unsigned i = 0; i < CALLERS; i++) {
        t->callers[i] = (struct caller){ t, /* number */ i, /* key */ i };
        begin_next_op(&t->callers[i]);
    }
    /* Each result starts the caller's next request, until t->stop is set. Then the last results end this loop. */
    while (flotilla_pending(t->db) > 0)
        (void)flotilla_wait(t->db, 50);
    return NULL;
}

/* ---- Functions for the prompt ---- */

struct traffic *traffic_new(void)
{
    struct traffic *t = must_calloc(1, sizeof *t);
    prng_seed(&t->prng, load_now_ns());
    memset(t->value, '.', sizeof t->value);
    return t;
}

void traffic_free(struct traffic *t)
{
    if (t != NULL)
        traffic_stop(t);
    free(t);
}

int traffic_start(struct traffic *t, struct cli *cli, const struct cluster *c, bool zipf)
{
    char endpoints[256];
    struct flotilla_error error;
    traffic_stop(t);
    cluster_endpoints(c, endpoints, sizeof endpoints);
    struct flotilla_options options = { .size = sizeof options,
                                        .endpoint = endpoints,
                                        .timeout_ms = TIMEOUT_MS };
    for (unsigned i = 0; i < KEYS; i++)
        t->weight_sums[i] = (i > 0 ? t->weight_sums[i - 1] : 0) + (zipf ? 1.0 / (i + 1) : 1);
    if (flotilla_open(&options, &t->db, &error) != FLOTILLA_OK)
        return cli_error(cli, &error);
    atomic_store(&t->stop, false);
    atomic_store(&t->last_ack_ns, 0);
    t->reported_ns = load_now_ns();
    t->name = zipf ? "zipf" : "uniform";
    if (pthread_create(&t->thread, NULL, run_traffic, t) == 0)
        return CLI_OK;
    t->name = NULL;
    flotilla_close(t->db);
    return cli_fail(cli, CLI_FAILED, "could not start a thread for the load");
}

void traffic_stop(struct traffic *t)
{
    if (t->name == NULL)
        return;
    atomic_store(&t->stop, true);
    (void)pthread_join(t->thread, NULL);
    flotilla_close(t->db);
    t->name = NULL;
}

void traffic_report(struct traffic *t, FILE *out)
{
    uint64_t now = load_now_ns(), last_ack = atomic_load(&t->last_ack_ns),
             longest_pause = atomic_exchange(&t->longest_pause_ns, 0);
    double seconds = (double)(now - t->reported_ns) / 1e9;
    if (t->name == NULL) {
        fputs("no load: load zipf, load uniform\n", out);
        return;
    }
    /* a pause that has not ended yet counts too */
    if (last_ack != 0 && now > last_ack && now - last_ack > longest_pause)
        longest_pause = now - last_ack;
    fprintf(
        out,
        "%s: %.0f reads and %.0f writes a second, longest pause %llu ms; %llu had no answer, %llu were wrong\n",
        t->name, (double)atomic_exchange(&t->reads, 0) / seconds,
        (double)atomic_exchange(&t->writes, 0) / seconds,
        (unsigned long long)longest_pause / 1000000, atomic_exchange(&t->failed, 0),
        atomic_load(&t->wrong));
    t->reported_ns = now;
}
