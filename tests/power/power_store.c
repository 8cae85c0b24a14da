/* Writes to a store on a disk that will fail, and checks the store afterwards.
 *
 *   init DIR                       creates a store with small log segments
 *   write DIR ROUND [log|flush]    runs concurrent writers until the store fails; prints a `struct ack` for each
 *                                  acknowledged operation; log, flush: what should fail first when the disk is full
 *   check DIR ACKS...              checks that the store has all acknowledged data, and no other; ACKS: files with the
 *                                  output of round 0, 1, ...
 *   cut MOUNT                      simulates a power cut of an ext4 mount: nothing in flight reaches the disk
 *
 * A writer repeats four operations on its own keys: put a new key, overwrite one of sixteen, CAS a counter, delete an
 * old key. It waits for each one. So after a cut its keys must have the state after the last acknowledged operation, or
 * after the next one, which was in flight. The four operations are a "cycle". One run of `write` is a "round".
 *
 * Exit codes: 0 passed, 1 lost or wrong data, 2 wrong usage or another error, 3 the store stopped after a failed
 * write, 4 the store refuses to open because of a panic mark. If the environment variable ACCEPT_PANIC is set, the
 * store opens despite the mark. Used by tests/power/powercut.sh and tests/power/fsyncgate.sh. */
#include <errno.h>
#include <fcntl.h>
#include <inttypes.h>
#include <pthread.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/ioctl.h>
#include <time.h>
#include <unistd.h>

#include "storage_testing/solo.h"
#include "uv/world.h"

enum {
    THREADS = 2, /* one syncs the log while the other applies an entry, like the lanes of a node */
    SHARING = 8, /* writers whose operations share a log entry, which often has several blocks */
    WRITERS = THREADS * SHARING,
    KEPT = 20,     /* number of new keys that are kept before the oldest is deleted */
    SLOTS = 16,    /* keys that are overwritten */
    NAMESPACE = 1, /* "default" */
    ROUNDS_MAX = 1000,
};
/* A writer's cycle of operations. */
enum step { PUT_NEW, OVERWRITE, SWAP_COUNTER, DELETE_OLD, STEPS };
enum exit_code { EXIT_LOST = 1, EXIT_BROKEN = 2, EXIT_STORE_FAILED = 3, EXIT_PANIC = 4 };

/* EXT4_IOC_SHUTDOWN of linux/fs/ext4. With SHUTDOWN_NO_LOG_FLUSH, ext4 does not flush its journal first, as in a
 * power cut. */
#define SHUTDOWN _IOR('X', 125, uint32_t)
enum { SHUTDOWN_NO_LOG_FLUSH = 2 };

/* What the subcommand `write` prints for each acknowledged operation. */
struct ack {
    uint32_t writer, round;
    uint64_t op;
};

/* ---- The operations of a writer, and the resulting data ---------------------------------------------------------- */

/* The key that PUT_NEW writes in this cycle, and DELETE_OLD deletes KEPT cycles later. */
static struct bytes fresh_key(char out[48], uint32_t round, uint32_t writer, uint64_t cycle)
{
    snprintf(out, 48, "fresh/%03u/%u/%08" PRIu64, round, writer, cycle);
    return BYTES(out);
}

static struct bytes slot_key(char out[48], uint32_t round, uint32_t writer, uint64_t cycle)
{
    snprintf(out, 48, "slot/%03u/%u/%02u", round, writer, (unsigned)(cycle % SLOTS));
    return BYTES(out);
}

static struct bytes counter_key(char out[48], uint32_t round, uint32_t writer)
{
    snprintf(out, 48, "counter/%03u/%u", round, writer);
    return BYTES(out);
}

/* Makes the value that operation `op` of a writer writes: the text "WRITER.OP.", then pseudorandom bytes that depend on
 * these two numbers. */
static struct bytes value_of(char out[2048], uint32_t writer, uint64_t op)
{
    int len = snprintf(out, 2048, "%u.%" PRIu64 ".", writer, op);
    uint64_t random = op * 0x9e3779b97f4a7c15u + writer;
    size_t random_len = (size_t)(random >> 33) % 1500;
    for (size_t i = 0; i < random_len; i++) {
        random = random * 6364136223846793005u + 1442695040888963407u;
        out[(size_t)len + i] = (char)(random >> 56);
    }
    return bytes_from(out, (size_t)len + random_len);
}

/* Makes operation number `op` of a writer. The command points into `key` and `value`. */
static struct command command_of(char key[48], char value[2048], uint32_t round, uint32_t writer,
                                 uint64_t op)
{
    uint64_t cycle = op / STEPS;
    struct command command = { .kind = COMMAND_RAW_PUT,
                               .namespace_id = NAMESPACE,
                               .value = value_of(value, writer, op) };
    switch (op % STEPS) {
    case PUT_NEW:
        command.key = fresh_key(key, round, writer, cycle);
        break;
    case OVERWRITE:
        command.key = slot_key(key, round, writer, cycle);
        break;
    case SWAP_COUNTER:
        command.kind = COMMAND_CAS;
        command.key = counter_key(key, round, writer);
        command.expected_version = cycle;
        break;
    default: /* DELETE_OLD */
        command.kind = COMMAND_RAW_DELETE;
        command.key = cycle < KEPT ? BYTES("absent") : fresh_key(key, round, writer, cycle - KEPT);
        command.value = (struct bytes){ 0 };
    }
    return command;
}

/* Returns how many of a writer's first `done` operations are of the kind `step`. */
static uint64_t count_step(uint64_t done, enum step step)
{
    return (done + STEPS - 1 - step) / STEPS;
}

/* Returns how many keys a writer's first `done` operations have deleted. */
static uint64_t count_deleted(uint64_t done)
{
    uint64_t cycles = count_step(done, DELETE_OLD);
    return cycles > KEPT ? cycles - KEPT : 0;
}

/* ---- Writing ----------------------------------------------------------------------------------------------------- */

/* Returns the config of the store. `fails_first`: what should fail first when the disk is full.
 *
 *   "log"     the creation of a log segment. A large memtable delays the flushes of the engine
 *   "flush"   a flush of the engine. Many spare log segments are created in advance
 *   NULL      either */
static struct storage_config config_of(const char *dir, const char *fails_first)
{
    bool log_fails = fails_first != NULL && strcmp(fails_first, "log") == 0;
    bool flush_fails = fails_first != NULL && strcmp(fails_first, "flush") == 0;
    return (struct storage_config){
        .path = dir,
        .engine = &engine_rocks,
        .engine_config = { .memtable_bytes = log_fails ? 64 << 20 : 1 << 20,
                           .block_cache_bytes = 8 << 20 },
        .segment_bytes = 1 << 20,
        .spare_segments = flush_fails ? 8 : 1,
    };
}

struct writer {
    struct storage *store;
    uint32_t round, index;
    err_t rc;
    struct err e;
    pthread_t thread;
};

/* The thread of SHARING writers: runs their operations in order until one fails, and prints an `ack` after each. */
static void *run_writer(void *argument)
{
    struct writer *writer = argument;
    for (uint64_t op = 0; writer->rc == ERR_OK; op++) {
        char keys[SHARING][48], values[SHARING][2048];
        struct command commands[SHARING];
        struct ack acks[SHARING];
        for (uint32_t i = 0; i < SHARING; i++) {
            acks[i] = (struct ack){ writer->index * SHARING + i, writer->round, op };
            commands[i] = command_of(keys[i], values[i], writer->round, acks[i].writer, op);
        }
        writer->rc = solo_write(writer->store, commands, SHARING, NULL, &writer->e);
        if (writer->rc == ERR_OK && write(STDOUT_FILENO, acks, sizeof acks) != sizeof acks)
            writer->rc = err_set(&writer->e, ERR_CLOSED, "could not write an acknowledgement");
    }
    return NULL;
}

/* Maintains the log as a node does, but ten times a second. */
static void *run_maintenance(void *argument)
{
    struct writer *maintainer = argument;
    while (maintainer->rc == ERR_OK) {
        maintainer->rc = solo_maintain(maintainer->store, &maintainer->e);
        err_t rc = maintainer->rc == ERR_OK ? storage_preallocate(maintainer->store, &maintainer->e)
                                            : ERR_OK;
        if (rc != ERR_OK && rc != ERR_DISK_FULL)
            maintainer->rc = rc;
        nanosleep(&(struct timespec){ .tv_nsec = 100000000 }, NULL);
    }
    return NULL;
}

/* Runs the writers, and a thread for maintenance, until the store fails. Returns the exit code. */
static int run_writers(struct storage *store, uint32_t round)
{
    static struct writer writers[THREADS + 1];
    for (uint32_t i = 0; i <= THREADS; i++) {
        writers[i] = (struct writer){ .store = store, .round = round, .index = i };
        if (pthread_create(&writers[i].thread, NULL, i < THREADS ? run_writer : run_maintenance,
                           &writers[i]) != 0)
            return EXIT_BROKEN;
    }
    for (uint32_t i = 0; i <= THREADS; i++) /* all end once the store has failed */
        pthread_join(writers[i].thread, NULL);
    struct err e = { 0 };
    if (storage_health(store, &e) == ERR_OK) {
        fprintf(stderr, "power_store: a writer failed, and the store has not failed: %s\n",
                writers[0].e.msg);
        return EXIT_BROKEN;
    }
    fprintf(stderr, "power_store: %s\n", e.msg);
    storage_close(store); /* as a node does; must work after a failure */
    return EXIT_STORE_FAILED;
}

/* ---- Checking ---------------------------------------------------------------------------------------------------- */

struct check {
    struct storage *store;
    uint64_t acked;     /* acknowledged operations */
    uint64_t in_flight; /* operations that were not acknowledged, and are in the store */
    uint64_t keys;      /* keys that a scan has found */
    uint64_t errors;
};

static void report_error(struct check *check, struct bytes key, const char *what)
{
    if (check->errors++ < 10)
        fprintf(stderr, "power_store: %.*s: %s\n", (int)key.len, (const char *)key.data, what);
}

/* Returns true if a raw key is as expected. If `exists`, it must have the value of operation `op`, otherwise it must be
 * absent. */
static bool raw_key_matches(struct check *check, struct bytes key, uint32_t writer, uint64_t op,
                            bool exists)
{
    char want[2048];
    struct buf have = { 0 };
    struct err e = { 0 };
    err_t rc = storage_get_raw(check->store, NAMESPACE, key, &have, &e);
    bool same = exists ? rc == ERR_OK && bytes_equal(buf_bytes(&have), value_of(want, writer, op))
                       : rc == ERR_NOT_FOUND;
    if (rc != ERR_OK && rc != ERR_NOT_FOUND)
        report_error(check, key, e.msg);
    buf_free(&have);
    return same;
}

/* Returns true if all keys of a writer have the state after its first `done` operations. With `report` it prints the
 * first difference. */
static bool state_matches(struct check *check, uint32_t round, uint32_t writer, uint64_t done,
                          bool report)
{
    char name[48], want[2048];
    uint64_t new_puts = count_step(done, PUT_NEW), overwrites = count_step(done, OVERWRITE),
             version = count_step(done, SWAP_COUNTER), deleted = count_deleted(done);
    /* the key of each PUT_NEW so far, and the keys of the next two cycles, which must not exist yet */
    for (uint64_t cycle = 0; cycle < new_puts + 2; cycle++) {
        struct bytes key = fresh_key(name, round, writer, cycle);
        bool exists = cycle >= deleted && cycle < new_puts;
        if (!raw_key_matches(check, key, writer, cycle * STEPS + PUT_NEW, exists)) {
            if (report)
                report_error(check, key,
                             cycle < deleted    ? "deleted, but present"
                             : cycle < new_puts ? "lost"
                                                : "never written, but present");
            return false;
        }
    }
    /* Cycle c overwrites slot c % SLOTS. Each slot must have the value of the last cycle that wrote it. */
    for (uint64_t slot = 0; slot < SLOTS; slot++) {
        struct bytes key = slot_key(name, round, writer, slot);
        uint64_t slot_writes = overwrites > slot ? (overwrites - slot + SLOTS - 1) / SLOTS : 0;
        uint64_t cycle = slot_writes > 0 ? (slot_writes - 1) * SLOTS + slot : 0;
        if (!raw_key_matches(check, key, writer, cycle * STEPS + OVERWRITE, slot_writes > 0)) {
            if (report)
                report_error(check, key, "not the last value written");
            return false;
        }
    }
    /* the counter: each CAS has raised its version by 1, and the last one has written its value */
    struct buf have = { 0 };
    uint64_t have_version = 0;
    struct bytes key = counter_key(name, round, writer);
    err_t rc = storage_get_cas(check->store, NAMESPACE, key, &have_version, &have, NULL);
    bool same = version == 0
                    ? rc == ERR_NOT_FOUND
                    : rc == ERR_OK && have_version == version &&
                          bytes_equal(buf_bytes(&have),
                                      value_of(want, writer, (version - 1) * STEPS + SWAP_COUNTER));
    buf_free(&have);
    if (!same && report)
        report_error(check, key, "not the last version written");
    return same;
}

/* Checks the keys of all writers in a round. `done`: how many operations of each writer were acknowledged. Each
 * writer may have done one more. */
static void check_round(struct check *check, uint32_t round, const uint64_t done[WRITERS])
{
    for (uint32_t writer = 0; writer < WRITERS; writer++) {
        check->acked += done[writer];
        if (state_matches(check, round, writer, done[writer], /* report */ false))
            continue;
        if (state_matches(check, round, writer, done[writer] + 1, /* report */ false))
            check->in_flight++;
        else
            (void)state_matches(check, round, writer, done[writer], /* report */ true);
    }
}

static err_t count_key(void *user, struct bytes key, uint64_t version, struct bytes value)
{
    struct check *check = user;
    (void)key, (void)version, (void)value;
    check->keys++;
    return ERR_OK;
}

/* Counts all raw keys in the store. */
static err_t count_raw_keys(struct check *check, struct err *e)
{
    struct buf from = { 0 };
    bool more = true;
    err_t rc = ERR_OK;
    while (more && rc == ERR_OK) {
        struct buf next = { 0 };
        struct storage_scan scan = { .ns = NAMESPACE,
                                     .start = buf_bytes(&from),
                                     .limit = 1000,
                                     .limit_bytes = 1 << 20,
                                     .keys_only = true };
        rc = storage_scan(check->store, &scan, count_key, check, &more, &next, e);
        buf_free(&from);
        from = next;
    }
    buf_free(&from);
    return rc;
}

/* Reads the acknowledgements of one round, and counts those of each writer in `done`. They must be complete and in
 * order. Returns 0 or an exit code. */
static int read_acks(const char *path, uint32_t round, uint64_t done[WRITERS])
{
    FILE *file = fopen(path, "rb");
    struct ack ack;
    if (file == NULL) {
        fprintf(stderr, "power_store: %s: %s\n", path, strerror(errno));
        return EXIT_BROKEN;
    }
    memset(done, 0, WRITERS * sizeof done[0]);
    int code = 0;
    while (code == 0 && fread(&ack, sizeof ack, 1, file) == 1) {
        if (ack.writer >= WRITERS || ack.round != round || ack.op != done[ack.writer])
            code = EXIT_BROKEN;
        else
            done[ack.writer]++;
    }
    fclose(file);
    if (code != 0)
        fprintf(stderr, "power_store: %s is not the output of round %u\n", path, round);
    return code;
}

/* Checks that the store has all acknowledged operations. `paths`: the acknowledgements of each round. Returns the exit
 * code. */
static int run_check(struct storage *store, uint64_t replayed, char **paths, int rounds)
{
    static uint64_t done[ROUNDS_MAX][WRITERS];
    struct check check = { .store = store };
    struct err e = { 0 };
    uint64_t min_keys = 0, max_keys = 0;
    for (int round = 0; round < rounds; round++) {
        int code = read_acks(paths[round], (uint32_t)round, done[round]);
        if (code != 0)
            return code;
        check_round(&check, (uint32_t)round, done[round]);
        /* Counts the raw keys that must exist if the operations in flight have not happened (`min_keys`), and if they
         * have (`max_keys`). */
        for (uint32_t writer = 0; writer < WRITERS; writer++)
            for (uint64_t in_flight = 0; in_flight < 2; in_flight++) {
                uint64_t ops = done[round][writer] + in_flight,
                         overwrites = count_step(ops, OVERWRITE);
                uint64_t keys = count_step(ops, PUT_NEW) - count_deleted(ops) +
                                (overwrites < SLOTS ? overwrites : SLOTS);
                *(in_flight == 0 ? &min_keys : &max_keys) += keys;
            }
    }
    if (count_raw_keys(&check, &e) != ERR_OK) {
        fprintf(stderr, "power_store: scan: %s\n", e.msg);
        check.errors++;
    }
    /* For each writer, the operation in flight may have added or deleted a key. */
    uint64_t slack = (uint64_t)rounds * WRITERS;
    if (check.keys + slack < min_keys || check.keys > max_keys + slack) {
        fprintf(stderr, "power_store: %" PRIu64 " keys in a scan, about %" PRIu64 " written\n",
                check.keys, min_keys);
        check.errors++;
    }
    printf("acknowledged %" PRIu64 ", in flight and kept %" PRIu64 ", re-applied %" PRIu64
           ", wrong %" PRIu64 "\n",
           check.acked, check.in_flight, replayed, check.errors);
    return check.errors != 0 ? EXIT_LOST : 0;
}

/* ---- Subcommands ------------------------------------------------------------------------------------------------- */

/* Shuts an ext4 file system down, so that nothing more reaches the disk, as in a power cut. */
static int run_cut(const char *mount)
{
    uint32_t flag = SHUTDOWN_NO_LOG_FLUSH;
    int fd = open(mount, O_RDONLY | O_DIRECTORY | O_CLOEXEC);
    if (fd < 0 || ioctl(fd, SHUTDOWN, &flag) != 0) {
        fprintf(stderr, "power_store: cut %s: %s\n", mount, strerror(errno));
        return EXIT_BROKEN;
    }
    close(fd);
    return 0;
}

static int run_init(struct env *env, const char *dir)
{
    struct storage_config config = config_of(dir, NULL);
    struct storage_ident ident = { .store_id = 1 };
    struct err e = { 0 };
    env_random(env, ident.cluster_id, sizeof ident.cluster_id);
    ident.incarnation = env_random_u64(env) | 1; /* never 0 */
    if (storage_init(env, &config, &ident, NULL, &e) == ERR_OK)
        return 0;
    fprintf(stderr, "power_store: %s\n", e.msg);
    return EXIT_BROKEN;
}

int main(int argc, char **argv)
{
    if (argc == 3 && strcmp(argv[1], "cut") == 0)
        return run_cut(argv[2]);
    bool writes = (argc == 4 || argc == 5) && strcmp(argv[1], "write") == 0;
    bool checks = argc >= 4 && argc < ROUNDS_MAX && strcmp(argv[1], "check") == 0;
    bool inits = argc == 3 && strcmp(argv[1], "init") == 0;
    if (!writes && !checks && !inits) {
        fprintf(
            stderr,
            "usage: power_store init DIR | write DIR ROUND [log|flush] | check DIR ACKS... | cut MOUNT\n");
        return EXIT_BROKEN;
    }
    struct world *world = NULL;
    struct storage *store = NULL;
    struct err e = { 0 };
    if (world_open(&world, &e) != ERR_OK) {
        fprintf(stderr, "power_store: %s\n", e.msg);
        return EXIT_BROKEN;
    }
    if (inits) {
        int code = run_init(world_env(world), argv[2]);
        world_close(world);
        return code;
    }
    struct storage_config config = config_of(argv[2], writes && argc == 5 ? argv[4] : NULL);
    config.accept_panic = getenv("ACCEPT_PANIC") != NULL;
    uint64_t replayed;
    err_t rc = solo_open(world_env(world), &config, &store, &replayed, &e);
    if (rc != ERR_OK) {
        fprintf(stderr, "power_store: %s\n", e.msg);
        world_close(world);
        return rc == ERR_PANIC_MARK ? EXIT_PANIC : EXIT_BROKEN;
    }
    if (writes) {
        int code = run_writers(store, (uint32_t)strtoul(argv[3], NULL, 10));
        world_close(world);
        return code;
    }
    int code = run_check(store, replayed, argv + 3, argc - 3);
    storage_abandon(store);
    world_close(world);
    return code;
}
