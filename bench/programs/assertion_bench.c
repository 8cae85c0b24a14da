/* Measures how many signed assertions a node or cluster accepts per second. Without arguments it measures how many
 * signatures libsodium checks per second, on one core and on all.
 *
 *   assertion_bench [ENDPOINT NAMESPACE CONNECTIONS BATCH TOTAL [SUBJECTS]]
 *   assertion_bench ENDPOINT NAMESPACE lag        are assertions in the index as soon as they are acknowledged?
 *
 *   BATCH      number of assertions in a request
 *   SUBJECTS   default: 10,000 sensors
 *              only=SUBJECT: all assertions have this subject
 *              without=SHARDS:SUBJECT: sensors outside the shard of SUBJECT; the namespace has SHARDS shards
 *
 * The assertions are signed before the measurement. Each connection has a thread, which submits one batch after the
 * other. */
#include <pthread.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <time.h>
#include <unistd.h>

#include "assert/assertion_row.h"
#include "base/digest.h"
#include "flotilla/client.h"

enum { THREADS_MAX = 64, CHECKS = 20000, LAG_PROBES = 100 };

struct worker {
    pthread_t thread;
    const char *endpoint;
    uint32_t ns;
    const char *only;       /* subject of all assertions; NULL: sensor:0 to sensor:9999 */
    uint32_t shards;        /* number of shards of the namespace; 0: subjects may be in any shard */
    uint32_t avoided_shard; /* if `shards` is not 0: no subject is in this shard */
    /* `batch`: number of records in one request. `count`: number of `records`. `refused`: number of records that were
     * refused, already stored or wrongly signed. */
    unsigned id, batch, count, refused;
    struct flotilla_bytes *records;
    double *ms; /* duration of each batch */
    char error[300];
};

static double now_s(void)
{
    struct timespec t;
    clock_gettime(CLOCK_MONOTONIC, &t);
    return (double)t.tv_sec + (double)t.tv_nsec / 1e9;
}

/* Makes and signs an assertion. Its object contains the time, so that each run makes new assertions. */
static struct flotilla_bytes make_record(const struct worker *w, unsigned i,
                                         const struct sign_key *key)
{
    char subject[64], object[64];
    struct buf record = { 0 };
    unsigned sensor = w->id * 7919 + i; /* a large prime: workers begin at different sensors */
    do
        snprintf(subject, sizeof subject, "sensor:%u", sensor++ % 10000);
    while (w->shards != 0 &&
           slots_find((struct slots){ .buckets = w->shards }, BYTES(subject)) == w->avoided_shard);
    if (w->only != NULL)
        snprintf(subject, sizeof subject, "%s", w->only);
    snprintf(object, sizeof object, "%u.%u.%.6f", w->id, i, now_s());
    struct assertion a = { .valid_from_ms = ASSERTION_ANYTIME,
                           .subject = BYTES(subject),
                           .predicate = BYTES("temperature"),
                           .object = BYTES(object),
                           .payload = BYTES(""),
                           .supersedes = BYTES("") };
    if (assertion_sign(&a, key, &record) != ASSERTION_NONE)
        abort();
    return flotilla_bytes(record.data, record.len);
}

/* The thread of a worker: makes and signs the assertions that it will submit. */
static void *sign_records(void *arg)
{
    struct worker *w = arg;
    uint8_t seed[SIGN_SEED_SIZE] = { (uint8_t)w->id };
    struct sign_key key;
    sign_key_make(&key, seed);
    w->records = calloc(w->count, sizeof *w->records);
    for (unsigned i = 0; w->records != NULL && i < w->count; i++)
        w->records[i] = make_record(w, i, &key);
    return NULL;
}

/* The thread of a worker: submits its assertions in batches, and measures the time of each batch. */
static void *submit_records(void *arg)
{
    struct worker *w = arg;
    struct flotilla *db = NULL;
    struct flotilla_error e;
    struct flotilla_options o = { .size = sizeof o, .endpoint = w->endpoint, .timeout_ms = 60000 };
    struct flotilla_appended *results = calloc(w->batch, sizeof *results);
    w->ms = calloc(w->count / w->batch + 1, sizeof *w->ms);
    if (results == NULL || w->ms == NULL || flotilla_open(&o, &db, &e) != FLOTILLA_OK) {
        snprintf(w->error, sizeof w->error, "no connection");
        return NULL;
    }
    for (unsigned i = 0; i + w->batch <= w->count; i += w->batch) {
        double began = now_s();
        if (flotilla_assertion_append(db, w->ns, w->records + i, w->batch, results, &e) !=
            FLOTILLA_OK) {
            snprintf(w->error, sizeof w->error, "%s", e.message);
            break;
        }
        w->ms[i / w->batch] = (now_s() - began) * 1000;
        for (unsigned k = 0; k < w->batch; k++)
            w->refused += results[k].code != FLOTILLA_OK || results[k].duplicate;
    }
    flotilla_close(db);
    free(results);
    return NULL;
}

/* The thread of a worker: checks CHECKS signatures. */
static void *check_signatures(void *arg)
{
    struct worker *w = arg;
    struct assertion a;
    for (unsigned i = 0; i < CHECKS; i++) {
        const struct flotilla_bytes *r = &w->records[i % w->count];
        if (assertion_decode(bytes_from(r->data, r->len), &a) != ASSERTION_NONE ||
            !sign_check(a.author, a.content, a.signature))
            w->refused++;
    }
    return NULL;
}

/* Runs n workers at once. Returns the seconds until all have ended. */
static double run_all(struct worker *all, unsigned n, void *(*run)(void *arg))
{
    double began = now_s();
    for (unsigned i = 0; i < n; i++)
        if (pthread_create(&all[i].thread, NULL, run, &all[i]) != 0)
            abort();
    for (unsigned i = 0; i < n; i++)
        pthread_join(all[i].thread, NULL);
    return now_s() - began;
}

/* Returns the CPU seconds of this process. Unlike elapsed time, they do not depend on other processes. */
static double cpu_s(void)
{
    struct timespec t;
    clock_gettime(CLOCK_PROCESS_CPUTIME_ID, &t);
    return (double)t.tv_sec + (double)t.tv_nsec / 1e9;
}

/* Measures how many signatures this machine checks per second, on one core and on all. */
static void measure_checks(void)
{
    unsigned cores = (unsigned)sysconf(_SC_NPROCESSORS_ONLN);
    static struct worker all[THREADS_MAX];
    cores = cores > THREADS_MAX ? THREADS_MAX : cores;
    for (unsigned i = 0; i < cores; i++)
        all[i] = (struct worker){ .id = i, .count = 500 };
    run_all(all, cores, sign_records);
    double began = cpu_s(), one_core_s = run_all(all, 1, check_signatures), cpu = cpu_s() - began;
    double all_cores_s = run_all(all, cores, check_signatures);
    printf(
        "libsodium: %.0f signature checks per second on one core, %.0f on %u; %.1f us of CPU each\n",
        CHECKS / one_core_s, cores * (CHECKS / all_cores_s), cores, cpu / CHECKS * 1e6);
}

static int compare_double(const void *a, const void *b)
{
    double x = *(const double *)a, y = *(const double *)b;
    return x < y ? -1 : x > y;
}

/* Parses the argument SUBJECTS (see the top of this file) into `only`, `shards` and `avoided_shard` of `ret`. `text`
 * is NULL if the argument was not given. Returns false if it is malformed. */
static bool choose_subjects(const char *text, struct worker *ret)
{
    char *subject;
    if (text == NULL)
        return true;
    if (strncmp(text, "only=", 5) == 0) {
        ret->only = text + 5;
        return true;
    }
    if (strncmp(text, "without=", 8) != 0)
        return false;
    ret->shards = (uint32_t)strtoul(text + 8, &subject, 10);
    if (ret->shards < 2 || ret->shards > ASSERTION_BUCKETS_MAX || *subject != ':')
        return false;
    ret->avoided_shard = slots_find((struct slots){ .buckets = ret->shards }, BYTES(subject + 1));
    return true;
}

/* Connects to a node, and finds the id of a namespace. Returns NULL after printing the error. */
static struct flotilla *open_namespace(const char *endpoint, const char *name, uint32_t *ns)
{
    struct flotilla *db = NULL;
    struct flotilla_error e;
    struct flotilla_options o = { .size = sizeof o, .endpoint = endpoint };
    if (flotilla_open(&o, &db, &e) == FLOTILLA_OK &&
        flotilla_namespace_find(db, name, ns, &e) == FLOTILLA_OK)
        return db;
    fprintf(stderr, "assertion_bench: %s\n", e.message);
    flotilla_close(db);
    return NULL;
}

/* Submits a record, and then queries the index of its subject once. Returns true if the query has found it. */
static bool is_indexed_at_once(struct flotilla *db, const struct worker *w,
                               const struct flotilla_bytes *record)
{
    struct flotilla_assertion_filter newest = { .subject = flotilla_bytes(w->only, strlen(w->only)),
                                                .limit = 1 };
    struct flotilla_assertion_page page = { 0 };
    struct flotilla_appended appended;
    struct flotilla_error e;
    bool found = flotilla_assertion_append(db, w->ns, record, 1, &appended, &e) == FLOTILLA_OK &&
                 flotilla_assertion_query(db, w->ns, &newest, &page, &e) == FLOTILLA_OK &&
                 page.count == 1 && page.items[0].stamp == appended.stamp;
    flotilla_assertion_page_free(&page);
    return found;
}

/* Counts the assertions that are missing from the subject index right after they are acknowledged. Returns the exit
 * code: 1 if any is missing. */
static int measure_lag(const char *endpoint, const char *namespace)
{
    static struct worker probe = { .only = "probe", .count = LAG_PROBES };
    struct flotilla *db = open_namespace(endpoint, namespace, &probe.ns);
    unsigned late = 0;
    if (db == NULL)
        return 1;
    run_all(&probe, 1, sign_records);
    for (unsigned i = 0; i < probe.count; i++)
        late += !is_indexed_at_once(db, &probe, &probe.records[i]);
    flotilla_close(db);
    printf("index lag: %u of %u acknowledged assertions were not in the next query\n", late,
           probe.count);
    return late > 0;
}

/* Measures how many assertions per second a running node accepts. Returns the exit code. */
static int measure_node(char **argv)
{
    unsigned connections = (unsigned)atoi(argv[3]), batch = (unsigned)atoi(argv[4]),
             total = (unsigned)atoi(argv[5]);
    static struct worker all[THREADS_MAX];
    uint32_t ns;
    struct worker subjects = { 0 };
    if (connections < 1 || connections > THREADS_MAX || batch < 1 || batch > 4096 ||
        total < connections * batch || !choose_subjects(argv[6], &subjects)) {
        fprintf(stderr, "assertion_bench: invalid numbers or SUBJECTS\n");
        return 1;
    }
    struct flotilla *db = open_namespace(argv[1], argv[2], &ns);
    if (db == NULL)
        return 1;
    flotilla_close(db);
    for (unsigned i = 0; i < connections; i++)
        all[i] = (struct worker){ .id = i,
                                  .endpoint = argv[1],
                                  .ns = ns,
                                  .only = subjects.only,
                                  .shards = subjects.shards,
                                  .avoided_shard = subjects.avoided_shard,
                                  .batch = batch,
                                  .count = total / connections / batch * batch };
    run_all(all, connections, sign_records);
    double seconds = run_all(all, connections, submit_records);
    unsigned sent = 0, refused = 0, batches = 0;
    double *ms = calloc(total, sizeof *ms);
    for (unsigned i = 0; ms != NULL && i < connections; i++) {
        if (all[i].error[0] != 0) {
            fprintf(stderr, "assertion_bench: %s\n", all[i].error);
            return 1;
        }
        sent += all[i].count;
        refused += all[i].refused;
        for (unsigned k = 0; k < all[i].count / batch; k++)
            ms[batches++] = all[i].ms[k];
    }
    if (batches == 0 || refused > 0) {
        fprintf(stderr, "assertion_bench: %u of %u were refused or already stored\n", refused,
                sent);
        return 1;
    }
    qsort(ms, batches, sizeof *ms, compare_double);
    printf("%u connections, batches of %u: %.0f assertions/s, p50 %.1f ms, p99 %.1f ms\n",
           connections, batch, sent / seconds, ms[batches / 2], ms[batches * 99 / 100]);
    return 0;
}

int main(int argc, char **argv)
{
    bool lag = argc == 4 && strcmp(argv[3], "lag") == 0;
    if (digest_init() != ERR_OK || (argc != 1 && argc != 6 && argc != 7 && !lag)) {
        fprintf(stderr, "usage: assertion_bench [ENDPOINT NAMESPACE CONNECTIONS BATCH TOTAL "
                        "[SUBJECTS]]\n       assertion_bench ENDPOINT NAMESPACE lag\n");
        return 1;
    }
    if (argc == 1) {
        measure_checks();
        return 0;
    }
    return lag ? measure_lag(argv[1], argv[2]) : measure_node(argv);
}
