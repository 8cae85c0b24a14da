/* Kills a node while several threads write to it, restarts it, and checks every key. Repeats this with the same store.
 *
 *   kill_loop [ROUNDS [WRITERS [SEED]]]           default: 5, 8, 1
 *
 * Every writer has its own keys, and writes one at a time, so it knows which value each key must have. If the kill has
 * interrupted a write, the key may have the old value or the new one, and must keep the one that is found after the
 * restart.
 *
 *   raw keys         put and delete
 *   versioned keys   compare-and-swap (CAS); the version shows that no write was applied twice
 *   batches          of three keys: all are written, or none
 *   a counter        all writers increment it by CAS. It must have all acknowledged increments, and may have those that
 *                    were interrupted
 *
 * A round without acknowledged writes, or a run in which no kill interrupted a request, proves nothing and fails. */
#include <pthread.h>
#include <signal.h>
#include <stdatomic.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

#include "base/prng.h"
#include "flotilla/client.h"
#include "process.h"

enum { KEYS = 12, BATCHES = 4, BATCH_KEYS = 3, VALUE_MAX = 3000 };
/* Key numbers for value_make(): raw keys are numbered from 0, keys of batches and versioned keys from these numbers. So
 * no two keys of a writer have the same values. */
enum { FIRST_BATCH_KEY = 100, FIRST_CAS_KEY = 200 };

/* The expected state of a key, or of all keys of a batch. */
struct state {
    /* `version`: only checked for versioned keys. `number`: identifies the value, see value_make(); 0: no value */
    uint64_t version, number, maybe;
    /* A write was interrupted. If it has happened, the key has the value with the number `maybe`, and `version` + 1. */
    bool undecided;
};
struct writer {
    pthread_t thread;
    unsigned id;
    struct prng prng;
    struct state raw[KEYS], batch[BATCHES], cas[KEYS];
    uint64_t last_number; /* number of the newest value that the writer has made */
    uint64_t acknowledged, interrupted;
    atomic_bool has_begun; /* a write of this round has ended */
    char failure[400];
};

static atomic_bool stopping;
static atomic_ullong counter_acknowledged, counter_interrupted;
static char endpoint[64];
static bool verify_only;

/* ---- Values ------------------------------------------------------------------------------- */

/* Makes value `number` of a key: the number, then pseudorandom bytes that depend on all arguments. Returns its size. */
static size_t value_make(uint8_t *out, unsigned writer, unsigned key, uint64_t number)
{
    struct prng p;
    prng_seed(&p, (uint64_t)writer << 48 ^ (uint64_t)key << 40 ^ number);
    size_t len = 8 + prng_below(&p, VALUE_MAX - 8);
    prng_fill(&p, out, len);
    memcpy(out, &number, 8);
    return len;
}

/* Returns the number of the value, 0 if it is absent, or UINT64_MAX if it is damaged or belongs to another key. */
static uint64_t value_number(const struct flotilla_value *v, unsigned writer, unsigned key)
{
    uint8_t expected[VALUE_MAX];
    uint64_t number;
    if (!v->found)
        return 0;
    if (v->len < 8)
        return UINT64_MAX;
    memcpy(&number, v->data, 8);
    size_t len = value_make(expected, writer, key, number);
    return len == v->len && memcmp(expected, v->data, len) == 0 ? number : UINT64_MAX;
}

static struct flotilla_bytes key_make(char *out, const char *kind, unsigned writer, unsigned i)
{
    snprintf(out, 40, "%s/%03u/%03u", kind, writer, i);
    return FLOTILLA_TEXT(out);
}

/* Records the first failure of a writer, and stops all writers. */
static void fail(struct writer *w, const char *what, const char *key, uint64_t have,
                 uint64_t expected, uint64_t maybe)
{
    if (w->failure[0] == 0)
        snprintf(w->failure, sizeof w->failure, "%s of %s: have %llu, expected %llu or %llu", what,
                 key, (unsigned long long)have, (unsigned long long)expected,
                 (unsigned long long)maybe);
    atomic_store(&stopping, true);
}

enum outcome {
    DONE,        /* acknowledged, or refused as a conflict or because there is no such key */
    INTERRUPTED, /* there is no response: the write may have happened */
    NOT_DONE,    /* the write did not happen, or there was an unexpected error */
};

/* Returns the outcome of a write, and counts acknowledged and interrupted writes. An unexpected error becomes the
 * writer's `failure`. */
static enum outcome classify_result(struct writer *w, int code, const struct flotilla_error *e)
{
    if (code == FLOTILLA_OK || code == FLOTILLA_CONFLICT || code == FLOTILLA_NOT_FOUND) {
        w->acknowledged++;
        return DONE;
    }
    if (flotilla_error_class(code) == FLOTILLA_CLASS_UNDETERMINED) {
        w->interrupted++;
        return INTERRUPTED;
    }
    if (code != FLOTILLA_UNAVAILABLE && code != FLOTILLA_DEADLINE_EXCEEDED &&
        code != FLOTILLA_SERVER_IS_BUSY && w->failure[0] == 0)
        snprintf(w->failure, sizeof w->failure, "%s: %s", flotilla_code_name(code), e->message);
    return NOT_DONE;
}

/* Updates the state of a key after a write of value `number`. Returns false if the writer must end, because the write
 * was not acknowledged. */
static bool update_state(struct writer *w, struct state *s, uint64_t number, int code,
                         const struct flotilla_error *e)
{
    enum outcome outcome = classify_result(w, code, e);
    if (outcome == DONE)
        *s = (struct state){ .version = s->version + 1, .number = number };
    if (outcome == INTERRUPTED) {
        s->maybe = number;
        s->undecided = true;
    }
    return outcome == DONE;
}

/* ---- Checking after a restart ------------------------------------------------------------- */

/* Reads the writer's raw key number `i` of this `kind`, and sets `*ret` to the number of its value (value_number()).
 * `value_key`: the argument `key` with which value_make() has made the value. Returns false if the read fails. */
static bool read_raw_key(struct writer *w, struct flotilla *db, const char *kind, unsigned i,
                         unsigned value_key, uint64_t *ret)
{
    char key[40];
    struct flotilla_error e;
    struct flotilla_value v = { 0 };
    int code = flotilla_get(db, FLOTILLA_NAMESPACE, key_make(key, kind, w->id, i), &v, &e);
    if (code != FLOTILLA_OK) {
        snprintf(w->failure, sizeof w->failure, "could not read %s: %s", key, e.message);
        return false;
    }
    *ret = value_number(&v, w->id, value_key);
    flotilla_value_free(&v);
    return true;
}

/* Checks that `have`, the number of the value that was read, is an expected one. From now on the key must keep this
 * value. */
static void check_state(struct writer *w, const char *what, struct state *s, uint64_t have)
{
    if (have != s->number && !(s->undecided && have == s->maybe))
        fail(w, "value", what, have, s->number, s->undecided ? s->maybe : s->number);
    *s = (struct state){ .number = have };
}

/* Checks all raw keys and batches of a writer. All keys of a batch must have the value of the same write. */
static void check_raw(struct writer *w, struct flotilla *db)
{
    for (unsigned i = 0; i < KEYS && w->failure[0] == 0; i++) {
        uint64_t have;
        if (!read_raw_key(w, db, "raw", i, i, &have))
            return;
        check_state(w, "a raw key", &w->raw[i], have);
    }
    for (unsigned i = 0; i < BATCHES && w->failure[0] == 0; i++) {
        uint64_t have[BATCH_KEYS];
        for (unsigned j = 0; j < BATCH_KEYS; j++) {
            unsigned n = i * BATCH_KEYS + j;
            if (!read_raw_key(w, db, "bat", n, FIRST_BATCH_KEY + n, &have[j]))
                return;
            if (have[j] != have[0])
                fail(w, "a torn batch", "a key", have[j], have[0], have[0]);
        }
        check_state(w, "a batch", &w->batch[i], have[0]);
    }
}

/* Checks the values and versions of all versioned keys of a writer. */
static void check_cas(struct writer *w, struct flotilla *db)
{
    char key[40];
    struct flotilla_error e;
    for (unsigned i = 0; i < KEYS && w->failure[0] == 0; i++) {
        struct state *s = &w->cas[i];
        struct flotilla_value v = { 0 };
        int code = flotilla_cas_get(db, FLOTILLA_NAMESPACE, key_make(key, "cas", w->id, i), &v, &e);
        if (code != FLOTILLA_OK) {
            snprintf(w->failure, sizeof w->failure, "could not read %s: %s", key, e.message);
            return;
        }
        uint64_t have = value_number(&v, w->id, FIRST_CAS_KEY + i);
        if (v.version == s->version && have == s->number)
            ; /* unchanged: an interrupted CAS never happened */
        else if (s->undecided && v.version == s->version + 1 && have == s->maybe)
            ; /* the interrupted CAS happened once */
        else
            fail(w, "version", key, v.version, s->version, s->version + s->undecided);
        *s = (struct state){ .version = v.version, .number = have };
        flotilla_value_free(&v);
    }
}

/* ---- Writing ------------------------------------------------------------------------------ */

/* Puts or deletes a random raw key. Returns false if the writer must end. */
static bool write_raw(struct writer *w, struct flotilla *db)
{
    char key[40];
    uint8_t value[VALUE_MAX];
    struct flotilla_error e;
    unsigned i = (unsigned)prng_below(&w->prng, KEYS);
    struct flotilla_bytes k = key_make(key, "raw", w->id, i);
    uint64_t number = prng_chance(&w->prng, 1, 5) ? 0 : ++w->last_number; /* 0: a delete */
    int code;
    if (number == 0)
        code = flotilla_delete(db, FLOTILLA_NAMESPACE, k, &e);
    else
        code = flotilla_raw_put(db, FLOTILLA_NAMESPACE, k,
                                flotilla_bytes(value, value_make(value, w->id, i, number)), &e);
    return update_state(w, &w->raw[i], number, code, &e);
}

/* Puts or deletes a random versioned key. Returns false if the writer must end. */
static bool write_cas(struct writer *w, struct flotilla *db)
{
    char key[40];
    uint8_t value[VALUE_MAX];
    struct flotilla_error e;
    unsigned i = (unsigned)prng_below(&w->prng, KEYS);
    struct state *s = &w->cas[i];
    struct flotilla_bytes k = key_make(key, "cas", w->id, i);
    /* `number` 0: a delete, which is only chosen if the key has a value */
    uint64_t number = s->number != 0 && prng_chance(&w->prng, 1, 5) ? 0 : ++w->last_number,
             version = 0;
    size_t len = value_make(value, w->id, FIRST_CAS_KEY + i, number);
    int code;
    if (number == 0)
        code = flotilla_cas_delete(db, FLOTILLA_NAMESPACE, k, &s->version, &version,
                                   /* current */ NULL, &e);
    else /* the expected version 0 means that the key must have no value */
        code = flotilla_cas_put(db, FLOTILLA_NAMESPACE, k, s->number == 0 ? 0 : s->version,
                                flotilla_bytes(value, len), &version, /* current */ NULL, &e);
    if (!update_state(w, s, number, code, &e))
        return false;
    /* No other writer uses this key, so the CAS must succeed and raise the version by exactly 1. */
    if (code != FLOTILLA_OK || version != s->version)
        fail(w, "new version", key, version, s->version, (uint64_t)code);
    return true;
}

/* Writes all keys of a random batch. Returns false if the writer must end. */
static bool write_batch(struct writer *w, struct flotilla *db)
{
    char key[40];
    uint8_t value[VALUE_MAX];
    struct flotilla_error e;
    unsigned i = (unsigned)prng_below(&w->prng, BATCHES);
    uint64_t number = ++w->last_number;
    struct flotilla_batch *b = flotilla_batch_new();
    for (unsigned j = 0; j < BATCH_KEYS; j++) {
        unsigned n = i * BATCH_KEYS + j;
        size_t len = value_make(value, w->id, FIRST_BATCH_KEY + n, number);
        flotilla_batch_put(b, FLOTILLA_NAMESPACE, key_make(key, "bat", w->id, n),
                           flotilla_bytes(value, len));
    }
    int code = flotilla_batch_commit(db, b, &e);
    flotilla_batch_free(b);
    return update_state(w, &w->batch[i], number, code, &e);
}

/* Increments the counter that all writers share. Returns false if the writer must end. */
static bool increment_counter(struct writer *w, struct flotilla *db)
{
    struct flotilla_error e;
    struct flotilla_value v = { 0 };
    unsigned long long n = 0;
    if (flotilla_cas_get(db, FLOTILLA_NAMESPACE, FLOTILLA_TEXT("counter"), &v, &e) != FLOTILLA_OK)
        return false;
    if (v.found)
        n = strtoull(v.data, NULL, 10);
    char text[24];
    snprintf(text, sizeof text, "%llu", n + 1);
    int code = flotilla_cas_put(db, FLOTILLA_NAMESPACE, FLOTILLA_TEXT("counter"), v.version,
                                FLOTILLA_TEXT(text), /* version */ NULL, /* current */ NULL, &e);
    flotilla_value_free(&v);
    enum outcome outcome = classify_result(w, code, &e);
    if (code == FLOTILLA_OK)
        atomic_fetch_add(&counter_acknowledged, 1);
    if (outcome == INTERRUPTED)
        atomic_fetch_add(&counter_interrupted, 1);
    return outcome == DONE;
}

/* The thread of a writer: checks its keys, and unless `verify_only` is set, writes until the node is killed. */
static void *writer_run(void *arg)
{
    struct writer *w = arg;
    struct flotilla *db;
    struct flotilla_error e;
    /* This long timeout is for the reads of check_raw() and check_cas(). */
    struct flotilla_options o = { .size = sizeof o, .endpoint = endpoint, .timeout_ms = 20000 };
    if (flotilla_open(&o, &db, &e) != FLOTILLA_OK) {
        if (!atomic_load(&stopping))
            snprintf(w->failure, sizeof w->failure, "open: %s", e.message);
        return NULL;
    }
    check_raw(w, db);
    check_cas(w, db);
    bool running = !verify_only;
    /* Writes have a short timeout, so that they end soon after the node was killed. */
    flotilla_set_timeout(db, 1000);
    while (running && !atomic_load(&stopping) && w->failure[0] == 0) {
        switch (prng_below(&w->prng, 8)) {
        case 0:
            running = write_batch(w, db);
            break;
        case 1:
            running = increment_counter(w, db);
            break;
        case 2:
        case 3:
        case 4:
            running = write_cas(w, db);
            break;
        default:
            running = write_raw(w, db);
            break;
        }
        atomic_store(&w->has_begun, true);
    }
    flotilla_close(db);
    return NULL;
}

/* ---- Rounds ------------------------------------------------------------------------------- */

/* Checks that the counter has all acknowledged increments, and perhaps interrupted ones, but no others. Returns 0 if
 * so. */
static int check_counter(void)
{
    struct flotilla *db;
    struct flotilla_error e;
    struct flotilla_value v = { 0 };
    struct flotilla_options o = { .size = sizeof o, .endpoint = endpoint };
    if (flotilla_open(&o, &db, &e) != FLOTILLA_OK ||
        flotilla_cas_get(db, FLOTILLA_NAMESPACE, FLOTILLA_TEXT("counter"), &v, &e) != FLOTILLA_OK) {
        fprintf(stderr, "counter: %s\n", e.message);
        return 1;
    }
    unsigned long long have = v.found ? strtoull(v.data, NULL, 10) : 0,
                       min = atomic_load(&counter_acknowledged),
                       max = min + atomic_load(&counter_interrupted);
    /* each increment has raised the value and the version by 1 */
    bool ok = have >= min && have <= max && have == v.version;
    if (!ok)
        fprintf(stderr, "counter: %llu at version %llu, expected %llu to %llu\n", have,
                (unsigned long long)v.version, min, max);
    flotilla_value_free(&v);
    flotilla_close(db);
    return ok ? 0 : 1;
}

/* Waits until all writers have checked their keys and write. On a busy machine the kill could come before that. */
static void await_writes(struct writer *writers, unsigned count)
{
    uint64_t end_ms = now_ms() + 60000;
    for (unsigned i = 0; i < count; i++)
        while (!atomic_load(&writers[i].has_begun) && !atomic_load(&stopping) && now_ms() < end_ms)
            sleep_ms(1);
}

/* Starts the node, lets the writers check their keys and write, and kills the node. With `verify_only` they only check,
 * and the node is stopped by SIGTERM. Returns 0 if all checks passed. */
static int run_round(struct process *node, const char *dir, struct writer *writers,
                     unsigned writer_count, struct prng *prng)
{
    process_start(node, dir, NULL);
    snprintf(endpoint, sizeof endpoint, "%s", node->endpoint);
    atomic_store(&stopping, false);
    if (check_counter() != 0)
        return 1;
    uint64_t acknowledged_before = 0, acknowledged_after = 0;
    bool failed = false;
    for (unsigned i = 0; i < writer_count; i++) {
        acknowledged_before += writers[i].acknowledged;
        atomic_store(&writers[i].has_begun, false);
        pthread_create(&writers[i].thread, NULL, writer_run, &writers[i]);
    }
    if (!verify_only)
        await_writes(writers, writer_count);
    uint64_t kill_at_ms = now_ms() + prng_range(prng, 50, 600) * (process_sanitized() ? 2 : 1);
    while (!verify_only && now_ms() < kill_at_ms && !atomic_load(&stopping))
        sleep_ms(1);
    if (!verify_only)
        kill(node->pid, SIGKILL); /* while the writers run */
    for (unsigned i = 0; i < writer_count; i++) {
        pthread_join(writers[i].thread, NULL);
        acknowledged_after += writers[i].acknowledged;
        if (writers[i].failure[0] != 0)
            fprintf(stderr, "writer %u: %s\n", i, writers[i].failure);
        failed |= writers[i].failure[0] != 0;
    }
    if (failed)
        return 1;
    if (verify_only)
        return process_end(node, SIGTERM) == 0 ? 0 : 1;
    int code = process_wait(node, UINT64_MAX);
    if (code != 1000 + SIGKILL) { /* 1000 + N: signal N has ended it */
        fprintf(stderr, "the node ended with %d before it was killed\n", code);
        return 1;
    }
    if (acknowledged_after == acknowledged_before) {
        fprintf(stderr, "void: no write was acknowledged\n");
        return 1;
    }
    return 0;
}

int main(int argc, char **argv)
{
    int code;
    if (process_serve(argc, argv, &code))
        return code;
    setvbuf(stdout, NULL, _IONBF, 0);
    unsigned rounds = argc > 1 ? (unsigned)atoi(argv[1]) : 5;
    unsigned writer_count = argc > 2 ? (unsigned)atoi(argv[2]) : 8;
    uint64_t seed = argc > 3 ? strtoull(argv[3], NULL, 0) : 1;
    printf("kill_loop: %u rounds, %u writers, seed %llu\n", rounds, writer_count,
           (unsigned long long)seed);
    char base[] = "/tmp/flotilla-kill-XXXXXX", dir[64], command[128];
    if (mkdtemp(base) == NULL)
        return 1;
    snprintf(dir, sizeof dir, "%s/store", base);
    struct prng prng;
    prng_seed(&prng, seed);
    struct writer *writers = calloc(writer_count, sizeof *writers);
    for (unsigned i = 0; i < writer_count; i++) {
        writers[i].id = i;
        writers[i].prng = prng_fork(&prng, i);
    }
    process_init(dir);
    struct process node = { 0 };
    int failed = 0;
    for (unsigned i = 0; i <= rounds && failed == 0; i++) {
        verify_only = i == rounds; /* an extra round checks the keys after the last kill */
        failed = run_round(&node, dir, writers, writer_count, &prng);
        if (i % 10 == 9)
            printf("%u rounds\n", i + 1);
    }
    uint64_t acknowledged = 0, interrupted = 0;
    for (unsigned i = 0; i < writer_count; i++) {
        acknowledged += writers[i].acknowledged;
        interrupted += writers[i].interrupted;
    }
    free(writers);
    if (failed == 0 && interrupted == 0) {
        printf("void: no kill interrupted a request\n");
        failed = 1;
    }
    printf("%s: %u kills, %llu acknowledged, %llu interrupted, seed %llu\n",
           failed == 0 ? "passed" : "FAILED", rounds, (unsigned long long)acknowledged,
           (unsigned long long)interrupted, (unsigned long long)seed);
    if (node.pid != 0)
        process_end(&node, SIGKILL);
    if (failed != 0) {
        printf("the store is kept in %s\n", dir);
        return 1;
    }
    snprintf(command, sizeof command, "rm -rf %s", base);
    return system(command) == 0 ? 0 : 1;
}
