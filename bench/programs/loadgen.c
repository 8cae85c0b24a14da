/* Puts load on a node through libflotilla and prints throughput and latencies.
 *
 *   default   closed loop: each caller starts its next operation when the last one has ended
 *   --rate    open loop: operations start at fixed times, even if earlier ones have not ended. Latency counts from the
 *             planned start, so it includes the time for which an operation waits for a free caller
 *   --burst   an open loop that has another rate for a while
 *
 * One thread serves all connections. Its CPU time is printed too: if it is near one core, loadgen is the bottleneck and
 * not the server. Exit code: 0; 1 if an operation failed, or a read did not find a written value; 2 for wrong
 * arguments. */
#include <errno.h>
#include <getopt.h>
#include <inttypes.h>
#include <math.h>
#include <poll.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/resource.h>
#include <time.h>
#include <unistd.h>

#include "latencies.h"

#include "flotilla/client.h"
#include "flotilla/snapshot.h"
#include "flotilla/txn.h"
#include "flotilla/watch.h"

enum {
    PIDS_MAX = 8,
    CONNECTIONS_MAX = 1024,
    WATCHERS_MAX = 10000,
    FILL_BATCH = 200,
    KEY_SIZE = 20,
    SCAN_ROWS = 100,
    BURST_PAUSE_US = 2000,
    /* number of random bytes from which every written value is taken, so that values do not compress */
    VALUES_SIZE = 1 << 20,
};

/* ---- The load ---- */

enum kind { PUT, GET, CAS, SCAN, TXN, CALL, KINDS };
static const char *const kind_names[KINDS] = { "put", "get", "cas", "scan", "txn", "call" };

struct load;

/* A simulated user. It has at most one operation in flight, which `kind`, `key` and `scan` describe. */
struct caller {
    struct load *load;
    struct flotilla *db;
    uint64_t start_ns;     /* actual start, or with --rate the planned one */
    uint64_t submitted_ns; /* with --trace */
    enum kind kind;
    uint32_t key, rows; /* `rows`: that a scan still expects */
    struct flotilla_scan *scan;
};

struct load {
    const char *endpoint;
    const char *certs; /* directory of certificates (flotilla --certs); NULL: not encrypted */
    unsigned callers, connections, value_size, keys, timeout_ms;
    uint32_t ns;             /* namespace id */
    unsigned percent[KINDS]; /* share of each kind, in percent */
    double seconds, warm_seconds;
    double *weights;      /* zipf_weights(), if `ycsb` is set */
    double rate;          /* operations per second; 0: closed loop */
    pid_t pids[PIDS_MAX]; /* servers whose CPU time is measured; a 0 ends the list */
    bool ycsb;            /* keys are zipfian, and scans have random lengths */
    bool brief, fill, once, fresh, trace;  /* options, see the usage text */
    int64_t snapshot_ago_ms;               /* below 0: scans read the present */
    uint64_t snapshot;                     /* its stamp */
    struct flotilla *db[CONNECTIONS_MAX];  /* the connections */
    struct pollfd polled[CONNECTIONS_MAX]; /* their events in the last wait */
    struct caller *all;                    /* the callers */
    uint32_t *versions;                    /* last known version of each CAS key */
    uint8_t *values;                       /* random bytes: see VALUES_SIZE */
    uint64_t fresh_keys;                   /* number of fresh keys that were written (--fresh) */
    uint64_t random;                       /* state of random_u64() */
    uint64_t next_start_ns;                /* with --rate: planned start of the next operation */
    uint64_t began_ns;
    struct {
        double rate, from, to; /* seconds after began_ns */
    } burst;
    bool measuring, stopping;
    struct latencies latencies[KINDS];
    uint64_t errors, conflicts;
    uint64_t misses;     /* reads that found no value, and scans that missed rows */
    unsigned free_count; /* number of free_callers */
    struct caller **free_callers;
    char first_error[600];
    struct {
        unsigned count;
        struct flotilla_watch *all[WATCHERS_MAX];
        uint64_t events; /* during the measurement */
    } watchers;
};

static uint64_t now_ns(void)
{
    struct timespec t;
    clock_gettime(CLOCK_MONOTONIC, &t);
    return (uint64_t)t.tv_sec * 1000000000u + (uint64_t)t.tv_nsec;
}

static uint64_t random_u64(struct load *l) /* xorshift64* */
{
    l->random ^= l->random >> 12;
    l->random ^= l->random << 25;
    l->random ^= l->random >> 27;
    return l->random * 2685821657736338717u;
}

/* Returns the cumulative weights of `count` ranks in Zipf's distribution with the exponent 0.99. */
static double *zipf_weights(unsigned count)
{
    double *weights = malloc(count * sizeof *weights), sum = 0;
    for (unsigned i = 0; weights != NULL && i < count; i++)
        weights[i] = sum += pow(i + 1, -0.99);
    return weights;
}

/* Returns the number of a key below `count`. The multiplication scatters the popular ones. */
static uint32_t random_key(struct load *l, uint32_t count)
{
    uint32_t random = (uint32_t)(random_u64(l) >> 32), low = 0, high = count - 1;
    if (!l->ycsb)
        return random % count;
    double weight = random / 0x1p32 * l->weights[high];
    while (low < high) {
        uint32_t middle = low + (high - low) / 2;
        if (l->weights[middle] < weight)
            low = middle + 1;
        else
            high = middle;
    }
    return (uint32_t)(low * UINT64_C(2654435761) % count);
}

static void key_text(char out[KEY_SIZE + 1], enum kind kind, uint32_t key)
{
    snprintf(out, KEY_SIZE + 1, kind == CAS ? "version:%010u" : "k%015u", (unsigned)key);
}

/* Makes the key of the n-th put with --fresh. The multiplication scatters the keys, so that they are not written in
 * order. No key repeats, because the multiplier is coprime to the modulus 10^15. */
static void fresh_text(char out[KEY_SIZE + 1], uint64_t n)
{
    snprintf(out, KEY_SIZE + 1, "f%015" PRIu64, n * 2654435761u % 1000000000000000u);
}

static struct flotilla_bytes random_value(struct load *l)
{
    return flotilla_bytes(l->values + random_u64(l) % VALUES_SIZE, l->value_size);
}

static void start_op(struct caller *c, uint64_t start_ns);
static void op_done(void *user, const struct flotilla_result *r);

/* Counts the rows of a scan's page, which ends at the end of a region. Returns true if it has requested another. */
static bool continue_scan(struct caller *c)
{
    struct flotilla_row row;
    struct flotilla_error e;
    while (flotilla_scan_ready(c->scan) && flotilla_scan_next(c->scan, &row, &e))
        c->rows--;
    return !flotilla_scan_ready(c->scan) &&
           flotilla_scan_submit(c->scan, op_done, c, &e) == FLOTILLA_OK;
}

/* Called when an operation has ended: counts it. In a closed loop the caller starts its next operation; in an open loop
 * it becomes free. */
static void op_done(void *user, const struct flotilla_result *r)
{
    struct caller *c = user;
    struct load *l = c->load;
    uint64_t now = now_ns();
    if (c->kind == SCAN && r->code == FLOTILLA_OK && continue_scan(c))
        return;
    flotilla_scan_close(c->scan);
    c->scan = NULL;
    if (l->trace)
        printf("%" PRIu64 " %" PRIu64 " %" PRIu64 " %s\n", c->start_ns - l->began_ns,
               c->submitted_ns - l->began_ns, now - l->began_ns, flotilla_code_name(r->code));
    bool ok = r->code == FLOTILLA_OK || (c->kind == CAS && r->code == FLOTILLA_CONFLICT);
    if (ok && l->measuring)
        latencies_record(&l->latencies[c->kind], now - c->start_ns);
    if (!ok && !l->trace && l->errors++ == 0)
        snprintf(l->first_error, sizeof l->first_error, "%s: %s: %s", kind_names[c->kind],
                 flotilla_code_name(r->code), r->message);
    l->conflicts += r->code == FLOTILLA_CONFLICT;
    if (c->kind == SCAN)
        l->misses += c->rows != 0;
    else if (c->kind == GET && ok)
        l->misses += !r->found;
    if (c->kind == CAS && ok)
        l->versions[c->key] = (uint32_t)r->version;
    if (!l->stopping && l->rate <= 0)
        start_op(c, now);
    else
        l->free_callers[l->free_count++] = c;
}

static int submit_scan(struct caller *c, struct flotilla_bytes start, struct flotilla_error *e)
{
    struct flotilla_range range = { .start = start, .limit = c->rows, .page = c->rows };
    const struct load *l = c->load;
    int rc = l->snapshot != 0 ? flotilla_snapshot_scan(c->db, l->ns, l->snapshot, &range,
                                                       /* reverse */ false, &c->scan, e)
                              : flotilla_scan(c->db, l->ns, &range, &c->scan, e);
    return rc != FLOTILLA_OK ? rc : flotilla_scan_submit(c->scan, op_done, c, e);
}

/* Writes a key of the lower half and one of the upper half. Without --fresh, it checks that both exist. */
static int submit_txn(struct caller *c, struct flotilla_error *e)
{
    struct load *l = c->load;
    struct flotilla_txn *tx = NULL;
    char key[KEY_SIZE + 1];
    int rc = flotilla_txn_begin(c->db, l->ns, &tx, e);
    for (uint32_t i = 0, half = l->keys / 2; i < 2 && rc == FLOTILLA_OK; i++) {
        key_text(key, TXN, i * half + random_key(l, half));
        if (!l->fresh)
            rc = flotilla_txn_check(tx, FLOTILLA_TEXT(key), FLOTILLA_CHECK_EXISTS, 0, FLOTILLA_NONE,
                                    e);
        if (rc == FLOTILLA_OK)
            rc = flotilla_txn_put(tx, FLOTILLA_TEXT(key), random_value(l), NULL, e);
    }
    if (rc == FLOTILLA_OK)
        rc = flotilla_txn_submit(tx, op_done, c, e);
    flotilla_txn_close(tx);
    return rc;
}

static int submit_call(struct caller *c, const char *key, struct flotilla_error *e)
{
    char arguments[KEY_SIZE + 3]; /* in MessagePack: an array of one string of 16 bytes */
    snprintf(arguments, sizeof arguments, "\x91\xb0%s", key);
    struct flotilla_op op = { .kind = FLOTILLA_OP_CALL,
                              .ns = c->load->ns,
                              .procedure = "heavy",
                              .key = FLOTILLA_TEXT(key),
                              .value = FLOTILLA_TEXT(arguments) };
    return flotilla_submit(c->db, &op, op_done, c, e);
}

/* Submits the operation that start_op() has chosen for the caller. */
static int submit(struct caller *c, struct flotilla_error *e)
{
    static const enum flotilla_op_kind kinds[] = { FLOTILLA_OP_RAW_PUT, FLOTILLA_OP_GET,
                                                   FLOTILLA_OP_CAS_PUT };
    struct load *l = c->load;
    char key[KEY_SIZE + 1];
    if (c->kind == TXN)
        return submit_txn(c, e);
    key_text(key, c->kind, c->key);
    if (c->kind == PUT && l->fresh)
        fresh_text(key, ++l->fresh_keys);
    if (c->kind == CALL)
        return submit_call(c, key, e);
    if (c->kind == SCAN)
        return submit_scan(c, FLOTILLA_TEXT(key), e);
    struct flotilla_op op = { .kind = kinds[c->kind], .ns = l->ns, .key = FLOTILLA_TEXT(key) };
    if (c->kind != GET)
        op.value = random_value(l);
    if (c->kind == CAS)
        op.expected = l->versions[c->key];
    return flotilla_submit(c->db, &op, op_done, c, e);
}

/* Starts a random operation of a caller. Its latency counts from `start_ns`. */
static void start_op(struct caller *c, uint64_t start_ns)
{
    struct load *l = c->load;
    struct flotilla_error e;
    unsigned roll = (unsigned)(random_u64(l) >> 32) % 100;
    /* chooses each kind with the probability l->percent[kind] */
    for (c->kind = PUT; roll >= l->percent[c->kind]; c->kind++)
        roll -= l->percent[c->kind];
    /* a scan begins early enough to find SCAN_ROWS rows */
    c->key = random_key(l, c->kind == SCAN ? l->keys - SCAN_ROWS + 1 : l->keys);
    c->rows = l->ycsb ? 1 + (uint32_t)(random_u64(l) >> 32) % SCAN_ROWS : SCAN_ROWS;
    /* To avoid CAS conflicts, caller i uses only the keys with key % l->callers == i. */
    if (c->kind == CAS)
        c->key = c->key / l->callers * l->callers + (unsigned)(c - l->all);
    c->start_ns = start_ns;
    c->submitted_ns = l->trace ? now_ns() : 0;
    if (submit(c, &e) == FLOTILLA_OK)
        return;
    if (l->errors++ == 0)
        snprintf(l->first_error, sizeof l->first_error, "%s", e.message);
    flotilla_scan_close(c->scan);
    c->scan = NULL;
    l->stopping = true;
    l->free_callers[l->free_count++] = c;
}

static bool is_in_burst(const struct load *l)
{
    double at = (double)(l->next_start_ns - l->began_ns) / 1e9;
    return at >= l->burst.from && at < l->burst.to;
}

/* Open loop: starts the operations that are due. Returns the nanoseconds until the next operation is due, or -1 if
 * it is overdue because no caller is free. */
static int64_t start_due(struct load *l)
{
    uint64_t now = now_ns();
    while (l->next_start_ns <= now && l->free_count > 0 && !l->stopping) {
        start_op(l->free_callers[--l->free_count], l->next_start_ns);
        l->next_start_ns += (uint64_t)(1e9 / (is_in_burst(l) ? l->burst.rate : l->rate));
    }
    /* An operation that waits for a free caller keeps its planned start, so the delay counts as latency. */
    if (l->next_start_ns <= now)
        return -1;
    return (int64_t)(l->next_start_ns - now);
}

static bool open_watches(struct load *l)
{
    struct flotilla_error e;
    for (unsigned i = 0; i < l->watchers.count; i++)
        if (flotilla_watch_open(l->db[i % l->connections], l->ns, /* range */ NULL, /* mark */ 0,
                                FLOTILLA_WATCH_EVERY_CHANGE, &l->watchers.all[i],
                                &e) != FLOTILLA_OK) {
            fprintf(stderr, "loadgen: %s\n", e.message);
            return false;
        }
    return true;
}

static bool take_snapshot(struct load *l)
{
    struct flotilla_error e;
    if (l->snapshot_ago_ms < 0 ||
        flotilla_snapshot(l->db[0], l->ns, /* at */ 0, (uint32_t)l->snapshot_ago_ms, &l->snapshot,
                          &e) == FLOTILLA_OK)
        return true;
    fprintf(stderr, "loadgen: %s\n", e.message);
    return false;
}

/* Counts the events that have arrived. */
static void read_watches(struct load *l)
{
    struct flotilla_event event;
    struct flotilla_error e;
    for (unsigned i = 0; i < l->watchers.count; i++) {
        while (flotilla_watch_next(l->watchers.all[i], /* timeout_ms */ 0, &event, &e))
            l->watchers.events += l->measuring;
        if (e.code != FLOTILLA_OK && l->errors++ == 0)
            snprintf(l->first_error, sizeof l->first_error, "watch: %s", e.message);
    }
}

/* Processes the connections that have work: for any other, that would be a read without a result. Then sleeps, for at
 * most `wait_ns` (negative: no limit), until a connection has work or the next operation is due. */
static void process_connections(struct load *l, int64_t wait_ns)
{
    struct pollfd *p = l->polled;
    read_watches(l);
    for (unsigned i = 0; i < l->connections; i++) {
        if (p[i].revents != 0 || flotilla_timeout(l->db[i]) == 0)
            flotilla_process(l->db[i]);
        p[i] = (struct pollfd){ flotilla_fd(l->db[i]), flotilla_events(l->db[i]), 0 };
        int timeout_ms = flotilla_timeout(l->db[i]);
        if (timeout_ms >= 0 && (wait_ns < 0 || timeout_ms < wait_ns / 1000000))
            wait_ns = (int64_t)timeout_ms * 1000000;
    }
    /* If a simulated user is idle, perhaps since flotilla_process(), sleep only until the next operation is due. */
    if (l->rate > 0 && l->free_count > 0 && !l->stopping) {
        uint64_t now = now_ns();
        int64_t until = l->next_start_ns > now ? (int64_t)(l->next_start_ns - now) : 0;
        if (wait_ns < 0 || until < wait_ns)
            wait_ns = until;
    }
    /* ppoll() can wait for less than a millisecond. With poll() that would need a busy loop, which takes CPU time from
     * the server. */
    struct timespec wait = { wait_ns / 1000000000, wait_ns % 1000000000 };
    ppoll(p, l->connections, wait_ns < 0 ? NULL : &wait, NULL);
}

/* Opens the connections and allocates the callers and the random values. */
static bool open_all(struct load *l)
{
    struct flotilla_options o = { .size = sizeof o,
                                  .endpoint = l->endpoint,
                                  .timeout_ms = l->timeout_ms,
                                  .identity = "loadgen" };
    struct flotilla_error e;
    char paths[3][4096];
    if (l->certs != NULL) {
        static const char *const names[] = { "user.crt", "user.key", "ca.crt" };
        for (unsigned i = 0; i < 3; i++)
            snprintf(paths[i], sizeof paths[i], "%s/%s", l->certs, names[i]);
        o.cert_file = paths[0];
        o.key_file = paths[1];
        o.ca_file = paths[2];
    }
    for (unsigned i = 0; i < l->connections; i++)
        if (flotilla_open(&o, &l->db[i], &e) != FLOTILLA_OK) {
            fprintf(stderr, "loadgen: %s\n", e.message);
            return false;
        } else {
            flotilla_set_exactly_once(l->db[i], l->once);
        }
    l->all = calloc(l->callers, sizeof *l->all);
    l->free_callers = calloc(l->callers, sizeof *l->free_callers);
    /* the key that start_op() chooses for a CAS may exceed l->keys by less than l->callers */
    l->versions = calloc(l->keys + l->callers, sizeof *l->versions);
    size_t values_size = VALUES_SIZE + l->value_size;
    l->values = malloc(values_size);
    l->weights = zipf_weights(l->ycsb ? l->keys : 1);
    if (l->weights == NULL || l->all == NULL || l->free_callers == NULL || l->versions == NULL ||
        l->values == NULL)
        return false;
    for (size_t i = 0; i < values_size; i++)
        l->values[i] = (uint8_t)(random_u64(l) >> 56);
    for (unsigned i = 0; i < l->callers; i++) {
        l->all[i] = (struct caller){ .load = l, .db = l->db[i % l->connections] };
        l->free_callers[l->free_count++] = &l->all[i];
    }
    return true;
}

/* Makes the key of the marker row. fill() writes this row last, so a run that finds it need not fill the namespace
 * again. Finding an ordinary row would prove nothing: a run of random puts may have written it. */
static void marker_key(char out[KEY_SIZE + 1], const struct load *l)
{
    snprintf(out, KEY_SIZE + 1, "loaded:%u", l->keys); /* sorts last, so no files overlap */
}

/* Returns true if an earlier run has written all keys, with values of l->value_size bytes. */
static bool is_filled(struct load *l)
{
    char key[KEY_SIZE + 1];
    struct flotilla_value v;
    struct flotilla_error e;
    marker_key(key, l);
    int rc = flotilla_get(l->db[0], l->ns, FLOTILLA_TEXT(key), &v, &e);
    bool found = rc == FLOTILLA_OK && v.found && v.len == l->value_size;
    flotilla_value_free(&v);
    return found;
}

/* Writes every key once, in batches, so that gets find a value. */
static bool fill(struct load *l)
{
    struct flotilla_batch *b = flotilla_batch_new();
    struct flotilla_error e = { 0 };
    bool ok = b != NULL;
    for (uint32_t k = 0; ok && k < l->keys; k++) {
        char key[KEY_SIZE + 1];
        key_text(key, PUT, k);
        /* not at random: values that overlap would compress in a backup */
        const uint8_t *value = l->values + (size_t)k * l->value_size % VALUES_SIZE;
        int rc =
            flotilla_batch_put(b, l->ns, FLOTILLA_TEXT(key), flotilla_bytes(value, l->value_size));
        bool full = flotilla_batch_count(b) == FILL_BATCH || k + 1 == l->keys ||
                    flotilla_batch_size(b) > 1 << 20;
        if (rc == FLOTILLA_OK && full) {
            rc = flotilla_batch_commit(l->db[0], b, &e);
            flotilla_batch_clear(b);
        }
        ok = rc == FLOTILLA_OK;
    }
    char mark[KEY_SIZE + 1];
    marker_key(mark, l);
    ok = ok &&
         flotilla_raw_put(l->db[0], l->ns, FLOTILLA_TEXT(mark), random_value(l), &e) == FLOTILLA_OK;
    if (!ok)
        fprintf(stderr, "loadgen: could not fill: %s\n", e.message);
    flotilla_batch_free(b);
    return ok;
}

/* Reads the current versions of all CAS keys into l->versions: earlier runs may have written these keys. */
static bool read_versions(struct load *l)
{
    struct flotilla_range range = { .start = FLOTILLA_TEXT("version:"),
                                    .end = FLOTILLA_TEXT("version;"), /* ';' follows ':' */
                                    .keys_only = true };
    struct flotilla_scan *scan;
    struct flotilla_row row;
    struct flotilla_error e;
    if (flotilla_cas_scan(l->db[0], l->ns, &range, &scan, &e) != FLOTILLA_OK)
        return false;
    while (flotilla_scan_next(scan, &row, &e)) {
        char text[KEY_SIZE + 1];
        snprintf(text, sizeof text, "%.*s", (int)row.key.len, (const char *)row.key.data);
        unsigned long key = strtoul(text + strlen("version:"), NULL, 10);
        if (key < l->keys + l->callers)
            l->versions[key] = (uint32_t)row.version;
    }
    flotilla_scan_close(scan);
    return e.code == FLOTILLA_OK;
}

/* Returns the CPU time that a process has used so far. */
static double cpu_seconds(pid_t pid)
{
    char path[64], text[1024];
    unsigned long user = 0, system = 0;
    snprintf(path, sizeof path, "/proc/%d/stat", (int)pid);
    FILE *f = fopen(path, "r");
    if (f == NULL)
        return 0;
    size_t n = fread(text, 1, sizeof text - 1, f);
    fclose(f);
    text[n] = '\0';
    /* skips field 2, "(process name)"; the name itself may contain spaces and ')' */
    const char *at = strrchr(text, ')');
    /* reads utime and stime, fields 14 and 15, which are in clock ticks */
    if (at != NULL &&
        sscanf(at + 1, " %*c %*d %*d %*d %*d %*d %*u %*u %*u %*u %*u %lu %lu", &user, &system) != 2)
        return 0;
    return (double)(user + system) / (double)sysconf(_SC_CLK_TCK);
}

static double servers_cpu_seconds(const struct load *l)
{
    double sum = 0;
    for (unsigned i = 0; i < PIDS_MAX && l->pids[i] != 0; i++)
        sum += cpu_seconds(l->pids[i]);
    return sum;
}

static double own_cpu_seconds(void)
{
    struct rusage r;
    getrusage(RUSAGE_SELF, &r);
    return (double)(r.ru_utime.tv_sec + r.ru_stime.tv_sec) +
           1e-6 * (double)(r.ru_utime.tv_usec + r.ru_stime.tv_usec);
}

/* Keeps the load running until the time `end_ns`, or until an operation cannot be submitted. */
static void run_until(struct load *l, uint64_t end_ns)
{
    while (!l->stopping && now_ns() < end_ns) {
        int64_t max_ns = 100000000, wait = max_ns;
        if (is_in_burst(l)) /* waking for each operation would take a core from the servers */
            usleep(BURST_PAUSE_US);
        if (l->rate > 0)
            wait = start_due(l);
        process_connections(l, wait < 0 || wait > max_ns ? max_ns : wait);
    }
}

static void print_results(const struct load *l, double seconds, double server_cpu, double own_cpu)
{
    struct latencies all = { 0 };
    for (int k = 0; k < KINDS; k++)
        latencies_add(&all, &l->latencies[k]);
    double ops = all.count > 0 ? (double)all.count : 1;
    if (l->brief) {
        ops = l->watchers.count > 0 ? (double)l->watchers.events : ops;
        printf("%.0f %.3f %.3f %.3f %.1f\n", ops / seconds, latencies_ms(&all, 50),
               latencies_ms(&all, 99), latencies_ms(&all, 99.9), server_cpu / ops * 1e6);
        return;
    }
    printf("%u callers, %u connections, %u bytes, %s loop, %.1f s\n", l->callers, l->connections,
           l->value_size, l->rate > 0 ? "open" : "closed", seconds);
    printf("%-5s %10s %10s %9s %9s %9s %9s\n", "op", "count", "per s", "p50 ms", "p99 ms",
           "p99.9 ms", "max ms");
    for (int k = 0; k <= KINDS; k++) {
        const struct latencies *one = k < KINDS ? &l->latencies[k] : &all;
        if (one->count > 0)
            printf("%-5s %10" PRIu64 " %10.0f %9.3f %9.3f %9.3f %9.3f\n",
                   k < KINDS ? kind_names[k] : "all", one->count, (double)one->count / seconds,
                   latencies_ms(one, 50), latencies_ms(one, 99), latencies_ms(one, 99.9),
                   (double)one->max / 1e6);
    }
    if (l->watchers.count > 0)
        printf("%.0f events per second to %u watchers\n", (double)l->watchers.events / seconds,
               l->watchers.count);
    if (l->pids[0] != 0)
        printf("server CPU %.1f us per operation, %.2f cores\n", server_cpu / ops * 1e6,
               server_cpu / seconds);
    printf("generator CPU %.1f us per operation, %.2f cores\n", own_cpu / ops * 1e6,
           own_cpu / seconds);
    printf("errors %" PRIu64 ", conflicts %" PRIu64 ", misses %" PRIu64 "\n", l->errors,
           l->conflicts, l->misses);
}

/* Runs a whole measurement: writes the keys if needed, warms up, measures, and prints the results. Returns the exit
 * code. */
static int run(struct load *l)
{
    if (!open_all(l))
        return 1;
    if (l->percent[GET] + l->percent[SCAN] + l->percent[TXN] > 0 && l->fill && !is_filled(l) &&
        !fill(l))
        return 1;
    if (l->percent[CAS] > 0 && !read_versions(l))
        return 1;
    if (!open_watches(l) || !take_snapshot(l))
        return 1;
    uint64_t start = now_ns();
    l->random = start | 1; /* the keys of the last run would be in the caches */
    l->next_start_ns = l->began_ns = start;
    /* closed loop: all callers start now; in an open loop run_until() starts them */
    while (l->rate <= 0 && l->free_count > 0 && !l->stopping)
        start_op(l->free_callers[--l->free_count], start);
    run_until(l, start + (uint64_t)(l->warm_seconds * 1e9));
    l->measuring = true;
    uint64_t measure_start = now_ns();
    double server_cpu = servers_cpu_seconds(l), own_cpu = own_cpu_seconds();
    run_until(l, measure_start + (uint64_t)(l->seconds * 1e9));
    double seconds = (double)(now_ns() - measure_start) / 1e9;
    server_cpu = servers_cpu_seconds(l) - server_cpu;
    own_cpu = own_cpu_seconds() - own_cpu;
    l->measuring = false;
    l->stopping = true;
    while (l->free_count < l->callers) /* waits for the operations that are still running */
        process_connections(l, 100000000);
    if (!l->trace)
        print_results(l, seconds, server_cpu, own_cpu);
    for (unsigned i = 0; i < l->watchers.count; i++)
        flotilla_watch_close(l->watchers.all[i]);
    for (unsigned i = 0; i < l->connections; i++)
        flotilla_close(l->db[i]);
    if (l->errors > 0)
        fprintf(stderr, "loadgen: %" PRIu64 " errors; the first: %s\n", l->errors, l->first_error);
    bool lost = l->fill && l->misses > 0;
    if (lost)
        fprintf(stderr, "loadgen: %" PRIu64 " reads did not find a written value\n", l->misses);
    free(l->all);
    free(l->free_callers);
    free(l->versions);
    free(l->values);
    free(l->weights);
    return l->errors > 0 || lost;
}

static void parse_pids(struct load *l, const char *text)
{
    for (unsigned i = 0; i < PIDS_MAX && *text != 0; i++) {
        char *end;
        l->pids[i] = (pid_t)strtol(text, &end, 10);
        text = *end == ',' ? end + 1 : "";
    }
}

static const char usage[] =
    "usage: loadgen [--endpoint HOST:PORT] [--op put|get|cas|scan|txn|call|mix|ycsb-X] [--callers N] [--connections N]\n"
    "               [--seconds N] [--warm SECONDS] [--rate PER_SECOND] [--value BYTES] [--keys N] [--watchers N]\n"
    "               [--pid SERVER,...] [--no-fill] [--brief] [--once] [--fresh] [--namespace ID] [--certs DIR]\n"
    "               [--snapshot AGO_MS] [--timeout MS] [--burst PER_SECOND,FROM_SECOND,TO_SECOND] [--trace]\n"
    "mix is 50 % get, 40 % put, 10 % cas; a scan reads 100 rows. --rate: open loop. --once: exactly-once writes, so that\n"
    "the library can retry them. --fresh: every put has a new key (on a new cluster). --brief prints: operations per second, p50 ms,\n"
    "p99 ms, p99.9 ms, server CPU us per operation.\n"
    "ycsb-a, -b and -c are 50, 95 and 100 % gets, else puts; ycsb-e is 95 % scans of 1 to 100 rows, else puts of new keys.\n"
    "Their keys are zipfian. txn checks and writes two keys. Watchers get every change, and --brief counts their events.\n"
    "--snapshot: all scans read one snapshot, of so long before the start; 0: a fresh one.\n"
    "call runs the procedure `heavy` of bench/tenant_app. With --fresh, txn checks nothing. --trace prints only a line for each\n"
    "operation, which may fail: the ns of its planned start, its real start and its end, and its code.\n";

/* Sets the share of each kind of operation. Returns false if `op` is unknown. */
static bool set_op(struct load *l, const char *op)
{
    static const struct {
        const char *name;
        unsigned percent[KINDS]; /* put, get, cas, scan, txn, call */
    } ops[] = {
        { "put", { 100 } },           { "get", { 0, 100 } },       { "cas", { 0, 0, 100 } },
        { "scan", { 0, 0, 0, 100 } }, { "mix", { 40, 50, 10 } },   { "ycsb-a", { 50, 50 } },
        { "ycsb-b", { 5, 95 } },      { "ycsb-c", { 0, 100 } },    { "ycsb-e", { 5, 0, 0, 95 } },
        { "txn", { [TXN] = 100 } },   { "call", { [CALL] = 100 } }
    };
    l->ycsb = strncmp(op, "ycsb", 4) == 0;
    l->fresh = l->fresh || strcmp(op, "ycsb-e") == 0;
    for (size_t i = 0; i < sizeof ops / sizeof *ops; i++)
        if (strcmp(op, ops[i].name) == 0) {
            memcpy(l->percent, ops[i].percent, sizeof l->percent);
            return true;
        }
    return false;
}

int main(int argc, char **argv)
{
    static const struct option options[] = {
        { "endpoint", 1, NULL, 'e' },  { "op", 1, NULL, 'o' },
        { "callers", 1, NULL, 'c' },   { "connections", 1, NULL, 'n' },
        { "seconds", 1, NULL, 's' },   { "rate", 1, NULL, 'r' },
        { "value", 1, NULL, 'v' },     { "keys", 1, NULL, 'k' },
        { "pid", 1, NULL, 'p' },       { "brief", 0, NULL, 'b' },
        { "no-fill", 0, NULL, 'f' },   { "warm", 1, NULL, 'w' },
        { "once", 0, NULL, 'O' },      { "fresh", 0, NULL, 'F' },
        { "namespace", 1, NULL, 'N' }, { "certs", 1, NULL, 'C' },
        { "watchers", 1, NULL, 'W' },  { "snapshot", 1, NULL, 'S' },
        { "timeout", 1, NULL, 't' },   { "burst", 1, NULL, 'B' },
        { "trace", 0, NULL, 'T' },     { 0 },
    };
    static struct load l; /* static, because its histograms are large */
    l = (struct load){ .endpoint = getenv("FLOTILLA_ENDPOINT"),
                       .ns = FLOTILLA_NAMESPACE,
                       .callers = 16,
                       .connections = 1,
                       .seconds = 3,
                       .warm_seconds = 1,
                       .value_size = 128,
                       .keys = 100000,
                       .timeout_ms = 30000,
                       .snapshot_ago_ms = -1,
                       .random = 88172645463325252u,
                       .fill = true };
    bool ok = set_op(&l, "put");
    int o;
    while (ok && (o = getopt_long(argc, argv, "", options, NULL)) != -1) {
        unsigned number = optarg != NULL ? (unsigned)strtoul(optarg, NULL, 10) : 0;
        switch (o) {
        case 'e':
            l.endpoint = optarg;
            break;
        case 'o':
            ok = set_op(&l, optarg);
            break;
        case 'c':
            l.callers = number;
            break;
        case 'n':
            l.connections = number;
            break;
        case 's':
            l.seconds = strtod(optarg, NULL);
            break;
        case 'w':
            l.warm_seconds = strtod(optarg, NULL);
            break;
        case 'r':
            l.rate = strtod(optarg, NULL);
            break;
        case 'v':
            l.value_size = number;
            break;
        case 'k':
            l.keys = number;
            break;
        case 'p':
            parse_pids(&l, optarg);
            break;
        case 'b':
            l.brief = true;
            break;
        case 'f':
            l.fill = false;
            break;
        case 'O':
            l.once = true;
            break;
        case 'N':
            l.ns = number;
            break;
        case 'C':
            l.certs = optarg;
            break;
        case 'W':
            l.watchers.count = number;
            ok = number <= WATCHERS_MAX;
            break;
        case 'S':
            l.snapshot_ago_ms = number;
            break;
        case 'F':
            l.fresh = true;
            break;
        case 't':
            l.timeout_ms = number;
            break;
        case 'B':
            ok = sscanf(optarg, "%lf,%lf,%lf", &l.burst.rate, &l.burst.from, &l.burst.to) == 3 &&
                 l.burst.rate > 0;
            break;
        case 'T':
            l.trace = true;
            break;
        default:
            ok = false;
        }
    }
    if (!ok || optind != argc || l.callers == 0 || l.connections == 0 ||
        l.connections > CONNECTIONS_MAX || !(l.seconds > 0) ||
        (l.percent[CAS] > 0 && l.keys < l.callers) || l.keys < SCAN_ROWS ||
        l.value_size > 1 << 20) {
        fputs(usage, stderr);
        return 2;
    }
    return run(&l);
}
