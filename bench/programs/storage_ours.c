/* The storage library's side of the storage benchmark (storage_bench.h). As in a node, a batch is one log entry, which
 * is synced and then applied. With `lanes` a second thread applies it, while the first one syncs the next batch. */
#include "storage_bench.h"

#include <pthread.h>
#include <stdatomic.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <time.h>

#include "base/err.h"
#include "storage/state.h"
#include "uv/world.h"

enum { NAMESPACE = 1, REGION = 1, BODY_MAX = BENCH_KEY_SIZE + BENCH_VALUE_SIZE + 32 };

struct ours {
    const struct bench_case *spec;
    struct storage *store;
    uint64_t end_ns;
    raft_index last_index; /* of the log */
    uint64_t *versions;    /* version of every key */
    _Atomic bool stopping;
    err_t maintain_rc; /* result of maintain(); valid when its thread has ended */
};

/* A background thread: every 200 ms it frees old log segments and preallocates new ones, as a node does. */
static void *maintain(void *argument)
{
    struct ours *ours = argument;
    while (!atomic_load(&ours->stopping) && ours->maintain_rc == ERR_OK) {
        storage_release(ours->store, REGION, storage_durable_index(ours->store, REGION),
                        /* term */ 1);
        ours->maintain_rc = storage_maintain(ours->store, NULL);
        if (ours->maintain_rc == ERR_OK)
            ours->maintain_rc = storage_preallocate(ours->store, NULL);
        nanosleep(&(struct timespec){ .tv_nsec = 200000000 }, NULL);
    }
    return NULL;
}

/* ---- Requests as clients send them ---- */

static uint8_t *put_varint(uint8_t *to, uint64_t n)
{
    for (; n >= 0x80; n >>= 7)
        *to++ = (uint8_t)(n | 0x80);
    *to++ = (uint8_t)n;
    return to;
}

/* Writes a protobuf field with a length (wire type 2). Returns the position after it. */
static uint8_t *put_bytes(uint8_t *to, uint8_t field, const uint8_t *from, size_t len)
{
    *to++ = (uint8_t)(field << 3 | 2);
    to = put_varint(to, len);
    memcpy(to, from, len);
    return to + len;
}

/* Encodes a RawPutRequest or CasRequest (proto/kvrpc.proto), and returns its length. `n << 3` is the protobuf tag of
 * the varint field number n. */
static size_t encode(const struct bench_case *spec, const uint8_t *key, uint64_t expected,
                     const uint8_t *value, uint8_t out[BODY_MAX])
{
    uint8_t *to = out;
    *to++ = 2 << 3; /* namespace_id */
    to = put_varint(to, NAMESPACE);
    to = put_bytes(to, 3, key, BENCH_KEY_SIZE);
    if (spec->op == BENCH_CAS) {
        *to++ = 4 << 3; /* expected_version */
        to = put_varint(to, expected);
    }
    to = put_bytes(to, spec->op == BENCH_CAS ? 5 : 4, value, BENCH_VALUE_SIZE);
    return (size_t)(to - out);
}

/* ---- Turns: batches of operations with one sync ---- */

/* A batch of operations that share one log entry and one sync, like the writes in one turn of a node's event loop. */
struct turn {
    struct storage_records *records;
    struct storage_apply *apply;
    struct buf entry;    /* content of the log entry */
    struct raft_ent ent; /* the log entry, which points to `entry` */
    uint32_t count;      /* number of operations */
    uint64_t start_ns;
};

/* Fills a turn (a batch) with `count` requests for consecutive keys, starting at key number `first`. Each request is
 * decoded, as in a node, and its bytes are copied to the log entry. */
static err_t fill_turn(struct ours *ours, struct turn *turn, uint32_t first, uint32_t count,
                       uint64_t *random)
{
    turn->start_ns = bench_now();
    turn->count = count;
    buf_clear(&turn->entry);
    err_t rc = storage_entry_begin(&turn->entry, /* hlc */ turn->start_ns << 16, /* version */ 1);
    for (uint32_t i = 0; i < count && rc == ERR_OK; i++) {
        uint8_t key[BENCH_KEY_SIZE], value[BENCH_VALUE_SIZE], body[BODY_MAX];
        uint32_t key_number = (first + i) % BENCH_KEYS;
        struct command command;
        enum command_kind kind = ours->spec->op == BENCH_CAS ? COMMAND_CAS : COMMAND_RAW_PUT;
        bench_key(key_number, key);
        bench_value(random, value);
        size_t len = encode(ours->spec, key, ours->versions[key_number]++, value, body);
        rc = command_decode(kind, bytes_from(body, len), &command, NULL);
        if (rc == ERR_OK)
            rc = storage_entry_add(&turn->entry, kind, bytes_from(body, len));
    }
    if (rc == ERR_OK)
        storage_entry_end(&turn->entry, (uint16_t)count);
    return rc;
}

/* Appends the log entry of the turn, and syncs the log. */
static err_t log_turn(struct ours *ours, struct turn *turn, struct err *e)
{
    raft_index index = ++ours->last_index;
    struct raft_hs hs = { .term = 1, .vote = 1, .commit = index - 1 };
    turn->ent = (struct raft_ent){
        .term = 1, .index = index, .len = (uint32_t)turn->entry.len, .data = turn->entry.data
    };
    storage_records_reset(turn->records);
    err_t rc = storage_records_append(turn->records, REGION, hs, &turn->ent, 1);
    return rc == ERR_OK ? storage_sync(ours->store, turn->records, e) : rc;
}

/* Applies the log entry of the turn. All its operations must succeed. */
static err_t apply_turn(struct ours *ours, struct turn *turn, struct err *e)
{
    uint32_t slot;
    storage_apply_reset(turn->apply);
    err_t rc = storage_apply_entry(turn->apply, REGION, &turn->ent, /* version */ 1, &slot);
    if (rc == ERR_OK)
        rc = storage_apply_run(ours->store, turn->apply, e);
    for (uint32_t i = 0; rc == ERR_OK && i < turn->count; i++) {
        err_t outcome = storage_apply_result(turn->apply, slot, i, NULL)->rc;
        if (outcome != ERR_OK)
            rc = err_set(e, ERR_INTERNAL, "an operation returned %s", err_name(outcome));
    }
    return rc;
}

static struct turn *turn_new(struct ours *ours)
{
    struct turn *turn = calloc(1, sizeof *turn);
    if (turn == NULL)
        abort();
    turn->records = storage_records_new(ours->store);
    turn->apply = storage_apply_new(ours->store);
    return turn;
}

static void turn_free(struct turn *turn)
{
    storage_records_free(turn->records);
    storage_apply_free(turn->apply);
    buf_free(&turn->entry);
    free(turn);
}

/* Writes every key once, before the measurement. */
static err_t write_all_keys(struct ours *ours, struct err *e)
{
    struct turn *turn = turn_new(ours);
    uint64_t random = 1;
    err_t rc = ERR_OK;
    for (uint32_t first = 0; first < BENCH_KEYS && rc == ERR_OK; first += BENCH_BATCH_MAX) {
        rc = fill_turn(ours, turn, first, BENCH_BATCH_MAX, &random);
        if (rc == ERR_OK)
            rc = log_turn(ours, turn, e);
        if (rc == ERR_OK)
            rc = apply_turn(ours, turn, e);
    }
    turn_free(turn);
    return rc;
}

/* Writes batches (turns) until the measurement ends, without pipelining: this thread fills, logs and applies each batch
 * before it begins the next one. */
static err_t run_turns(struct ours *ours, struct bench_result *ret, struct err *e)
{
    struct turn *turn = turn_new(ours);
    struct bench_samples samples = { 0 };
    uint64_t random = 88172645463325252u;
    err_t rc = ERR_OK;
    while (bench_now() < ours->end_ns && rc == ERR_OK) {
        rc = fill_turn(ours, turn, (uint32_t)(bench_random(&random) % BENCH_KEYS),
                       ours->spec->batch, &random);
        if (rc == ERR_OK)
            rc = log_turn(ours, turn, e);
        if (rc == ERR_OK)
            rc = apply_turn(ours, turn, e);
        bench_samples_add(&samples, bench_now() - turn->start_ns);
        ret->ops += ours->spec->batch;
    }
    turn_free(turn);
    bench_samples_finish(&samples, 1, ret);
    return rc;
}

/* ---- Turns with two threads: one writes the log, one applies its entries ---- */

enum { TURNS = 3 };
struct lanes {
    struct ours *ours;
    pthread_mutex_t mutex;
    pthread_cond_t changed;    /* `logged`, `applied` or `stopping` has changed */
    struct turn *turns[TURNS]; /* turn number n is at n % TURNS */
    uint64_t logged, applied;  /* number of turns logged and applied */
    bool stopping;
    err_t rc;
    struct err e;
    struct bench_samples samples;
};

/* The second thread: applies the turns that are synced, in order. */
static void *apply_lane(void *argument)
{
    struct lanes *lanes = argument;
    pthread_mutex_lock(&lanes->mutex);
    for (;;) {
        while (lanes->applied == lanes->logged && !lanes->stopping)
            pthread_cond_wait(&lanes->changed, &lanes->mutex);
        if (lanes->applied == lanes->logged || lanes->rc != ERR_OK)
            break;
        struct turn *turn = lanes->turns[lanes->applied % TURNS];
        pthread_mutex_unlock(&lanes->mutex);
        err_t rc = apply_turn(lanes->ours, turn, &lanes->e);
        bench_samples_add(&lanes->samples, bench_now() - turn->start_ns);
        pthread_mutex_lock(&lanes->mutex);
        lanes->applied++;
        lanes->rc = rc;
        pthread_cond_broadcast(&lanes->changed);
    }
    pthread_mutex_unlock(&lanes->mutex);
    return NULL;
}

/* Writes batches (turns) in a pipeline until the measurement ends. This thread fills and logs a batch, while the thread
 * apply_lane() applies earlier ones. */
static err_t run_lanes(struct ours *ours, struct bench_result *ret, struct err *e)
{
    struct lanes lanes = { .ours = ours,
                           .mutex = PTHREAD_MUTEX_INITIALIZER,
                           .changed = PTHREAD_COND_INITIALIZER };
    pthread_t lane;
    uint64_t random = 88172645463325252u;
    err_t rc = ERR_OK;
    for (int i = 0; i < TURNS; i++)
        lanes.turns[i] = turn_new(ours);
    pthread_create(&lane, NULL, apply_lane, &lanes);
    while (bench_now() < ours->end_ns && rc == ERR_OK) {
        pthread_mutex_lock(&lanes.mutex);
        /* the log may be at most TURNS - 1 turns ahead of apply_lane() */
        while (lanes.logged - lanes.applied >= TURNS - 1 && lanes.rc == ERR_OK)
            pthread_cond_wait(&lanes.changed, &lanes.mutex);
        rc = lanes.rc;
        struct turn *turn = lanes.turns[lanes.logged % TURNS];
        pthread_mutex_unlock(&lanes.mutex);
        if (rc == ERR_OK)
            rc = fill_turn(ours, turn, (uint32_t)(bench_random(&random) % BENCH_KEYS),
                           ours->spec->batch, &random);
        if (rc == ERR_OK)
            rc = log_turn(ours, turn, e);
        pthread_mutex_lock(&lanes.mutex);
        lanes.logged += rc == ERR_OK;
        pthread_cond_broadcast(&lanes.changed);
        pthread_mutex_unlock(&lanes.mutex);
    }
    pthread_mutex_lock(&lanes.mutex);
    lanes.stopping = true;
    pthread_cond_broadcast(&lanes.changed);
    pthread_mutex_unlock(&lanes.mutex);
    pthread_join(lane, NULL);
    ret->ops = lanes.applied * ours->spec->batch;
    if (lanes.rc != ERR_OK) {
        rc = lanes.rc;
        *e = lanes.e;
    }
    for (int i = 0; i < TURNS; i++)
        turn_free(lanes.turns[i]);
    bench_samples_finish(&lanes.samples, 1, ret);
    return rc;
}

/* ---- A measurement ---- */

/* Runs the operations of the case for `seconds`, and sets the figures of the result. */
static err_t measure_case(struct ours *ours, double seconds, struct bench_result *ret,
                          struct err *e)
{
    struct storage_stats before, after;
    uint64_t start_ns = bench_now();
    double cpu = bench_cpu();
    storage_stats(ours->store, &before);
    ours->end_ns = start_ns + (uint64_t)(seconds * 1e9);
    err_t rc = ours->spec->lanes ? run_lanes(ours, ret, e) : run_turns(ours, ret, e);
    ret->seconds = (double)(bench_now() - start_ns) * 1e-9;
    ret->cpu_seconds = bench_cpu() - cpu;
    storage_stats(ours->store, &after);
    ret->log_bytes = (double)(after.wal_bytes - before.wal_bytes);
    ret->user_bytes = (double)ret->ops * (BENCH_KEY_SIZE + BENCH_VALUE_SIZE);
    return rc;
}

void bench_ours(const struct bench_case *spec, const char *dir, double seconds,
                struct bench_result *ret)
{
    struct ours ours = { .spec = spec };
    struct world *world = NULL;
    pthread_t maintainer;
    struct err e = { 0 };
    char path[600];
    snprintf(path, sizeof path, "%s/store", dir);
    struct storage_config config = { .path = path, .engine = &engine_rocks };
    struct storage_ident ident = { .store_id = 1, .incarnation = 1 };
    ours.versions = calloc(BENCH_KEYS, sizeof ours.versions[0]);
    err_t rc = world_open(&world, &e);
    if (rc == ERR_OK)
        rc = storage_init(world_env(world), &config, &ident, NULL, &e);
    if (rc == ERR_OK)
        rc = storage_open(world_env(world), &config, &ours.store, &e);
    if (rc == ERR_OK && pthread_create(&maintainer, NULL, maintain, &ours) == 0) {
        rc = write_all_keys(&ours, &e);
        if (rc == ERR_OK)
            rc = measure_case(&ours, seconds, ret, &e);
        atomic_store(&ours.stopping, true);
        pthread_join(maintainer, NULL);
        rc = rc != ERR_OK ? rc : ours.maintain_rc;
    }
    ret->ok = rc == ERR_OK;
    if (rc != ERR_OK)
        snprintf(ret->error, sizeof ret->error, "%s: %.300s", err_name(rc), e.msg);
    storage_close(ours.store);
    world_close(world);
    free(ours.versions);
}
