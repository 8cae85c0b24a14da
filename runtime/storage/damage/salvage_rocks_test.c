/* RocksDB with a damaged data file is salvaged (damage.h). Three generations of files lie above each other, so an older
 * row would come back if a file were only left out.
 *
 *   keys     0         10        20        30        40
 *   files    [oooooooooo][oooooooooo][oooooooooo][oooooooooo]
 *                 [nnnnnnnnnnnnnnnnnnnn]                             n replaced
 *                           [-----]                                  - deleted */
#include "storage/damage.h"

#include <errno.h>
#include <fcntl.h>
#include <glob.h>
#include <rocksdb/c.h>
#include <sys/stat.h>
#include <sys/syscall.h>
#include <unistd.h>

#include "engine/engine_rocks.h"
#include "env/env_ops.h"
#include "testing/bulk.h"

enum { KEYS = 40 };
static const char marks[KEYS + 1] = "ooooonnnnnnnnnn-----nnnnnooooooooooooooo";

#pragma GCC visibility push(default) /* otherwise RocksDB would not call these functions */

/* No power is cut here, so syncs would only take time. */
int fsync(int fd)
{
    return (void)fd, 0;
}

int fdatasync(int fd)
{
    return (void)fd, 0;
}

static _Atomic ino_t failing_file; /* 0: none */
static _Atomic int failing_errno;
static _Atomic bool fails_first_block_only;

ssize_t pread(int fd, void *buf, size_t nbytes, off_t offset)
{
    struct stat file;
    if (failing_file != 0 && (offset == 0 || !fails_first_block_only) && fstat(fd, &file) == 0 &&
        file.st_ino == failing_file)
        return errno = failing_errno, -1;
    return syscall(SYS_pread64, fd, buf, nbytes, offset);
}

#pragma GCC visibility pop

#define KEY(n) bulk_key(n, (uint8_t[BULK_KEY_BYTES]){ 0 })

static bool is_alone(struct bytes meta)
{
    return (void)meta, false;
}

static void write_file(struct storage *store, unsigned from, unsigned to, char mark)
{
    struct engine_batch *batch = engine_rocks.batch_new(store->engine);
    uint8_t value[BULK_VALUE_BYTES];
    struct prng prng;
    prng_seed(&prng, from);
    for (unsigned n = from; n < to; n++) {
        for (size_t i = 0; i < sizeof value; i += 8)
            store_u64(value + i, prng_u64(&prng));
        value[0] = (uint8_t)mark;
        if (mark == '-')
            engine_rocks.del(batch, ENGINE_DEFAULT, KEY(n));
        else
            engine_rocks.put(batch, ENGINE_DEFAULT, KEY(n), bytes_from(value, sizeof value));
    }
    must(apply_rows(store->apply, /* region */ 0, batch, NULL));
    engine_rocks.batch_free(batch);
    must(storage_flush(store, NULL));
}

/* Returns how many keys are lost. The others must be right. */
static unsigned count_lost(struct storage *store)
{
    unsigned lost = 0;
    for (unsigned n = 0; n < KEYS; n++) {
        struct buf value = { 0 };
        err_t rc =
            store->ops->get(store->engine, ENGINE_DEFAULT, KEY(n), ENGINE_READ_DISK, &value, NULL);
        if (rc == ERR_OK || rc == ERR_NOT_FOUND)
            CHECK_EQ(rc == ERR_OK ? value.data[0] : '-', marks[n]);
        else
            CHECK_EQ(rc, storage_has_met_damage(store) ? ERR_UNAVAILABLE : ERR_DATA_LOSS);
        lost += rc != ERR_OK && rc != ERR_NOT_FOUND;
        buf_free(&value);
    }
    return lost;
}

enum damage { FLIPPED, FOOTER, VERSION, CUT_OFF, MISSING, DAMAGES };

static void damage_file(const char *path, enum damage how)
{
    struct stat file;
    CHECK_EQ(stat(path, &file), 0);
    int fd = open(path, O_RDWR);
    off_t at = how == FOOTER         ? file.st_size - 4
               : how == VERSION      ? file.st_size - 12
               : file.st_size > 8000 ? file.st_size / 2
                                     : 10;
    CHECK(how == CUT_OFF   ? ftruncate(fd, at) == 0
          : how == MISSING ? unlink(path) == 0
                           : pwrite(fd, "!?!?", 4, at) == 4);
    close(fd);
}

static void order(struct env *env, const char *dir)
{
    must(storage_order_salvage(env, dir, /* running */ NULL, NULL));
}

/* Damages the data file number `i` of a new store. Returns false if it has fewer. */
static bool salvage_file(size_t i, enum damage how, unsigned *lost)
{
    char *dir = test_dir(), *pattern = must_format("%s/db/*.sst", dir);
    struct storage *store = bulk_open_rocks(dir);
    struct storage_config config = store->config;
    struct env *env = store->env;
    struct err e = { 0 };
    glob_t files;
    config.path = dir;
    config.has_other_replicas = is_alone;
    bulk_fill(store, 0, KEYS);
    write_file(store, 5, 25, 'n');
    write_file(store, 15, 20, '-');
    storage_close(store);
    CHECK_EQ(glob(pattern, 0, NULL, &files), 0);
    bool exists = i < files.gl_pathc;
    if (exists)
        damage_file(files.gl_pathv[i], how);
    if (exists && (how == CUT_OFF || how == MISSING)) {
        CHECK_EQ(solo_open(env, &config, &store, NULL, &e), ERR_UNAVAILABLE);
        order(env, dir);
    }
    for (bool restarts = true; restarts; storage_close(store)) {
        CHECK_OK(solo_open(env, &config, &store, NULL, &e), e);
        *lost = count_lost(store);
        restarts = storage_has_met_damage(store);
    }
    /* a compaction of all files would meet damage that was left, and old rows would show */
    CHECK_OK(solo_open(env, &config, &store, NULL, &e), e);
    write_file(store, KEYS - 1, KEYS, 'o');
    CHECK_EQ(count_lost(store), *lost);
    CHECK(!storage_has_met_damage(store));
    /* these keys have a row in two files, and the undamaged one must not be given up */
    storage_accept_loss(store, bulk_range(0, KEYS));
    for (unsigned n = 0; n < KEYS; n++)
        CHECK(marks[n] != 'n' || bulk_mark(store, ENGINE_DEFAULT, n, n + 1) != '-');
    storage_close(store);
    globfree(&files);
    free(pattern);
    free(dir);
    return exists;
}

TEST(a_salvage_keeps_the_readable_rows_and_brings_no_old_one_back)
{
    for (enum damage how = FLIPPED; how < DAMAGES; how++) {
        unsigned lost, most = 0;
        for (size_t i = 0; salvage_file(i, how, &lost); i++)
            most = lost > most ? lost : most;
        CHECK_EQ(lost, 0);
        CHECK(most > 0 && most <= (how == FLIPPED ? 10 : 20));
    }
}

static unsigned rows_scanned;

static bool count_row(struct engine_iter *iter, struct bytes *key, struct bytes *value)
{
    rows_scanned++;
    return engine_rocks.iter_next(iter, key, value);
}

/* The search for other damaged files has a time limit, which a slow machine would reach. */
static uint64_t clock_stands_still(struct env *env)
{
    (void)env;
    return 0;
}

TEST(many_damaged_files_are_found_in_one_pass)
{
    enum { ROWS = 400 }; /* in two families */
    char *dir = test_dir(), *pattern = must_format("%s/db/*.sst", dir);
    struct storage *store = bulk_open_rocks(dir);
    struct storage_config config = store->config;
    struct engine_ops counting = engine_rocks;
    struct env *env = store->env;
    const struct env_ops *real = env->ops;
    struct env_ops still = *real;
    struct err e = { 0 };
    glob_t files;
    still.now = clock_stands_still;
    counting.iter_next = count_row;
    config.engine = &counting;
    config.path = dir;
    config.has_other_replicas = is_alone;
    bulk_fill(store, 0, ROWS / 2);
    storage_close(store);
    CHECK_EQ(glob(pattern, 0, NULL, &files), 0);
    for (size_t i = 0, large = 0; i < files.gl_pathc; i++) {
        struct stat file;
        if (stat(files.gl_pathv[i], &file) == 0 && file.st_size > 8000 && ++large > 10)
            damage_file(files.gl_pathv[i], large == 20 ? CUT_OFF : FLIPPED);
    }
    order(env, dir);
    env->ops = &still;
    CHECK_OK(solo_open(env, &config, &store, NULL, &e), e);
    env->ops = real;
    CHECK(storage_has_holes(store));
    CHECK(rows_scanned > ROWS && rows_scanned < 3 * ROWS);
    storage_close(store);
    globfree(&files);
    free(pattern);
    free(dir);
}

/* ---- The only replica of a region ---- */

struct single {
    char *dir;
    struct env *env;
    struct storage_config config;
    struct storage *store;
};

static struct single single_new(void)
{
    struct single s = { .dir = test_dir() };
    s.store = bulk_open_rocks(s.dir);
    s.env = s.store->env;
    s.config = s.store->config;
    s.config.path = s.dir;
    s.config.has_other_replicas = is_alone;
    struct storage_apply *apply = storage_apply_new(s.store);
    must(storage_apply_meta(apply, /* region */ 1, BYTES("meta")));
    must(storage_apply_run(s.store, apply, NULL));
    storage_apply_free(apply);
    storage_close(s.store);
    must(solo_open(s.env, &s.config, &s.store, NULL, NULL));
    return s;
}

static void put_and_flush(struct single *s, const char *key)
{
    must(storage_put_raw(s->store, 1, BYTES(key), BYTES("value"), NULL));
    must(storage_flush(s->store, NULL));
}

/* Returns the path of the family's newest data file. */
static char *newest_file(const struct single *s, enum engine_family family)
{
    char *pattern = must_format("%s/db/*.sst", s->dir), *path = NULL,
         *property = must_format("name%s", engine_family_name(family));
    glob_t files;
    CHECK_EQ(glob(pattern, 0, NULL, &files), 0);
    for (size_t i = files.gl_pathc; path == NULL && i-- > 0;) {
        struct buf file = { 0 };
        must(env_read_file(s->env, files.gl_pathv[i], SIZE_MAX, &file, NULL));
        if (memmem(file.data, file.len, property, strlen(property)) != NULL)
            path = must_strdup(files.gl_pathv[i]);
        buf_free(&file);
    }
    globfree(&files);
    free(property);
    free(pattern);
    return must_have(path);
}

/* Returns the only path in db/ that matches. */
static char *find(const struct single *s, const char *dirs, const char *name)
{
    char *pattern = must_format("%s/db%s%s", s->dir, dirs, name);
    glob_t found;
    CHECK(glob(pattern, 0, NULL, &found) == 0 && found.gl_pathc == 1);
    char *path = must_strdup(found.gl_pathv[0]);
    globfree(&found);
    free(pattern);
    return path;
}

/* Writes a data file, stops, and cuts its record off the manifest. Returns its path. `shortens_log`: its rows are
 * nowhere else. */
static char *cut_off_a_file(struct single *s, bool shortens_log)
{
    static const uint8_t value[FIXTURE_SEGMENT / 8];
    char *manifest = find(s, "", "/MANIFEST-*");
    struct stat before;
    CHECK_EQ(stat(manifest, &before), 0);
    for (unsigned i = 0; shortens_log && i < 16; i++)
        must(storage_put_raw(s->store, 1, BYTES("y"), bytes_from(value, sizeof value), NULL));
    put_and_flush(s, "z");
    must(solo_maintain(s->store, NULL));
    char *path = newest_file(s, ENGINE_DEFAULT);
    storage_close(s->store);
    CHECK_EQ(truncate(manifest, before.st_size), 0);
    free(manifest);
    return path;
}

static bool has_others(struct bytes meta)
{
    return (void)meta, true;
}

TEST(a_cut_manifest_costs_no_data_file)
{
    struct single s = single_new();
    char *path = cut_off_a_file(&s, /* shortens_log */ true);
    for (unsigned start = 0; start < 2; start++) {
        CHECK_EQ(solo_open(s.env, &s.config, &s.store, NULL, NULL), ERR_DATA_LOSS);
        free(find(&s, "/found", strrchr(path, '/')));
    }
    s.config.has_other_replicas = has_others;
    CHECK_EQ(solo_open(s.env, &s.config, &s.store, NULL, NULL), ERR_UNAVAILABLE);
    order(s.env, s.dir);
    must(solo_open(s.env, &s.config, &s.store, NULL, NULL));
    storage_forget_holes(s.store);
    storage_reclaim(s.store, /* disk_full */ false);
    free(find(&s, "/abandoned-*/found", strrchr(path, '/')));
    free(find(&s, "/*", "/")); /* no other directory is left */
    storage_close(s.store);
    free(path);
    free(s.dir);
}

TEST(the_older_rows_of_a_cut_manifest_do_not_get_the_newest_applied_index)
{
    struct single s = single_new();
    struct buf value = { 0 };
    char *states = newest_file(&s, ENGINE_RAFT_STATE);
    free(cut_off_a_file(&s, /* shortens_log */ false));
    damage_file(states, MISSING); /* as after a compaction whose record is cut off too */
    s.config.has_other_replicas = has_others;
    order(s.env, s.dir);
    must(solo_open(s.env, &s.config, &s.store, NULL, NULL));
    CHECK_EQ(storage_get_raw(s.store, 1, BYTES("z"), &value, NULL), ERR_DATA_LOSS);
    storage_close(s.store);
    free(states);
    free(s.dir);
}

static void mark_damaged(struct single *s, const char *path)
{
    char *error = must_format("Corruption: block checksum mismatch in %s", path);
    store_write_mark(s->store, "DAMAGED", ERR_CORRUPTION, error);
    free(error);
}

static void write_window(struct single *s, uint64_t end_ms)
{
    struct engine_batch *batch = engine_rocks.batch_new(s->store->engine);
    uint8_t window[9], size_key[9];
    layout_tso(end_ms, window);
    layout_raft_state_key(/* region */ 1, LAYOUT_SIZE, size_key);
    engine_rocks.put(batch, ENGINE_META, BYTES(LAYOUT_TSO_KEY), bytes_from(window, sizeof window));
    if (end_ms == 1) /* a row that is not replaced, but is only a hint */
        engine_rocks.put(batch, ENGINE_RAFT_STATE, bytes_from(size_key, sizeof size_key),
                         BYTES("s"));
    must(apply_rows(s->store->apply, /* region */ 0, batch, NULL));
    engine_rocks.batch_free(batch);
    put_and_flush(s, "a");
}

/* Returns true if the store is whole after a crash and a flipped byte in a file of the family. */
static bool survives(enum engine_family family, bool is_replaced)
{
    struct single s = single_new();
    struct buf meta = { 0 };
    write_window(&s, 1);
    char *path = newest_file(&s, family);
    if (is_replaced)
        write_window(&s, 2);
    mark_damaged(&s, path);
    storage_abandon(s.store);
    s.store = NULL;
    damage_file(path, FLIPPED);
    bool is_whole =
        solo_open(s.env, &s.config, &s.store, NULL, NULL) == ERR_OK && !storage_has_holes(s.store);
    if (is_whole) {
        CHECK_EQ(storage_tso_window(s.store), 2);
        uint8_t key[9];
        layout_raft_state_key(/* region */ 1, LAYOUT_META, key);
        CHECK_EQ(engine_rocks.get(s.store->engine, ENGINE_RAFT_STATE, bytes_from(key, sizeof key),
                                  ENGINE_READ_DISK, &meta, NULL),
                 ERR_OK);
    }
    storage_close(s.store);
    buf_free(&meta);
    free(path);
    free(s.dir);
    return is_whole;
}

TEST(damage_to_a_replaced_tso_window_costs_nothing)
{
    CHECK(survives(ENGINE_META, /* is_replaced */ true));
    CHECK(!survives(ENGINE_META, /* is_replaced */ false));
}

TEST(damage_to_a_replaced_applied_index_costs_nothing)
{
    CHECK(survives(ENGINE_RAFT_STATE, /* is_replaced */ true));
    CHECK(!survives(ENGINE_RAFT_STATE, /* is_replaced */ false));
}

/* ---- Errors that may pass ---- */

static err_t get(struct single *s, const char *key)
{
    struct buf value = { 0 };
    err_t rc = storage_get_raw(s->store, 1, BYTES(key), &value, NULL);
    buf_free(&value);
    return rc;
}

static err_t restart(struct single *s)
{
    storage_close(s->store);
    s->store = NULL;
    return solo_open(s->env, &s->config, &s->store, NULL, NULL);
}

/* Returns the path of a new data file that has only this key. */
static char *file_with(struct single *s, const char *key)
{
    put_and_flush(s, key);
    return newest_file(s, ENGINE_DEFAULT);
}

static void fail_reads(const char *path, int number)
{
    struct stat file;
    CHECK_EQ(stat(path, &file), 0);
    failing_errno = number;
    failing_file = file.st_ino;
}

static bool doubts_after_retry(struct single *s)
{
    s->store->doubt.lasts_until = 1;
    storage_reclaim(s->store, /* disk_full */ false);
    return storage_is_in_doubt(s->store, NULL);
}

static void single_free(struct single *s, char *path)
{
    failing_file = 0;
    fails_first_block_only = false;
    storage_close(s->store);
    free(s->dir);
    free(path);
}

TEST(a_read_error_that_passes_costs_nothing)
{
    static const int errors[] = { EIO, EUCLEAN, EBADMSG, ESTALE };
    struct single s = single_new();
    char *path = file_with(&s, "a");
    put_and_flush(&s, "b");
    for (size_t i = 0; i < sizeof errors / sizeof *errors; i++) {
        CHECK_EQ(restart(&s), ERR_OK);
        fail_reads(path, errors[i]);
        CHECK_EQ(get(&s, "a"), ERR_UNAVAILABLE);
        CHECK_EQ(get(&s, "b"), ERR_OK);
        CHECK(doubts_after_retry(&s) || errors[i] == ESTALE);
        CHECK_EQ(storage_has_met_damage(s.store), errors[i] == ESTALE); /* it reopens its files */
        if (i % 2 == 1)
            CHECK_EQ(restart(&s), ERR_UNAVAILABLE);
        failing_file = 0;
        if (i % 2 == 1)
            CHECK_EQ(restart(&s), ERR_OK);
        CHECK(!doubts_after_retry(&s));
        CHECK_EQ(get(&s, "a"), ERR_OK);
    }
    single_free(&s, path);
}

/* RocksDB calls a compaction pending even while it is held. */
static bool compacts(const struct single *s)
{
    return !s->store->engine->space.is_held[ENGINE_DEFAULT] ||
           engine_rocks_property(s->store->engine, "rocksdb.num-running-compactions") > 0;
}

TEST(a_store_whose_compaction_cannot_read_serves_after_one_restart)
{
    struct single s = single_new();
    for (char key[2] = "a"; key[0] < 'm'; key[0]++) { /* an open reads all of a small file */
        uint64_t value[256];
        for (size_t i = 0; i < sizeof value / sizeof *value; i++)
            value[i] = env_random_u64(s.env);
        must(storage_put_raw(s.store, 1, BYTES(key), bytes_from(value, sizeof value), NULL));
    }
    char *path = file_with(&s, "z");
    CHECK_EQ(restart(&s), ERR_OK);
    storage_reclaim(s.store, /* disk_full */ false);
    fails_first_block_only = true;
    fail_reads(path, EIO);
    for (unsigned i = 0; storage_put_raw(s.store, 1, BYTES("m"), BYTES("value"), NULL) == ERR_OK &&
                         storage_flush(s.store, NULL) == ERR_OK;
         i++)
        CHECK(i < 100); /* RocksDB stops writes earlier, until it has compacted */
    struct err e = { 0 };
    storage_close(s.store);
    CHECK_OK(solo_open(s.env, &s.config, &s.store, NULL, &e), e);
    for (unsigned i = 0; i < 3; i++) {
        CHECK(doubts_after_retry(&s) && !compacts(&s));
        put_and_flush(&s, "m");
        CHECK(get(&s, "m") == ERR_OK && get(&s, "a") == ERR_UNAVAILABLE);
    }
    failing_file = 0;
    CHECK(!doubts_after_retry(&s));
    for (unsigned ms = 0; access(path, F_OK) == 0; ms++) /* until it is compacted */
        CHECK(ms < 60000 && usleep(1000) == 0);
    CHECK_EQ(get(&s, "a"), ERR_OK);
    single_free(&s, path);
}

TEST(an_operator_gives_up_a_file_that_stays_unreadable)
{
    struct single s = single_new();
    char *path = file_with(&s, "a");
    put_and_flush(&s, "z");
    CHECK_EQ(restart(&s), ERR_OK);
    fail_reads(path, EIO);
    CHECK_EQ(get(&s, "a"), ERR_UNAVAILABLE);
    order(s.env, s.dir);
    CHECK(doubts_after_retry(&s) && storage_has_met_damage(s.store));
    CHECK_EQ(restart(&s), ERR_OK);
    CHECK(get(&s, "a") == ERR_DATA_LOSS && get(&s, "z") == ERR_OK && !store_has_order(s.store));
    storage_accept_loss(s.store, &(struct storage_range){ .end_unbounded = true, .region = 1 });
    must(storage_save_holes(s.store, NULL));
    CHECK_EQ(restart(&s), ERR_OK);
    CHECK(!doubts_after_retry(&s) && storage_has_kept_files(s.store));
    free(find(&s, "/abandoned-*", strrchr(path, '/')));
    single_free(&s, path);
}

TEST(wrong_bytes_in_one_file_do_not_cost_another_that_is_unreadable)
{
    struct single s = single_new();
    char *flipped = file_with(&s, "a"), *path = file_with(&s, "z");
    damage_file(flipped, FLIPPED);
    CHECK_EQ(restart(&s), ERR_OK);
    CHECK_EQ(get(&s, "a"), ERR_UNAVAILABLE);
    fail_reads(path, EIO);
    CHECK_EQ(restart(&s), ERR_UNAVAILABLE);
    failing_file = 0;
    CHECK_EQ(restart(&s), ERR_OK);
    CHECK(get(&s, "a") == ERR_DATA_LOSS && get(&s, "z") == ERR_OK);
    free(flipped);
    single_free(&s, path);
}

TEST(a_file_that_is_put_back_survives_the_next_start)
{
    struct single s = single_new();
    char *path = file_with(&s, "a"), *away = store_path_join(s.dir, "away");
    for (unsigned is_given_up = 0; is_given_up < 2; is_given_up++) {
        CHECK_EQ(rename(path, away), 0);
        if (is_given_up)
            order(s.env, s.dir);
        CHECK_EQ(restart(&s), is_given_up ? ERR_OK : ERR_UNAVAILABLE);
        storage_close(s.store);
        s.store = NULL;
        CHECK_EQ(rename(away, path), 0);
        CHECK_EQ(restart(&s), ERR_OK);
        CHECK_EQ(get(&s, "a"), is_given_up ? ERR_DATA_LOSS : ERR_OK);
    }
    free(find(&s, "/abandoned-*", strrchr(path, '/')));
    free(away);
    single_free(&s, path);
}

TEST(files_that_are_put_back_into_a_running_store_are_kept)
{
    struct single s = single_new();
    char *paths[2], *away[2];
    for (unsigned i = 0; i < 2; i++) {
        paths[i] = file_with(&s, i == 0 ? "a" : "z");
        away[i] = must_format("%s/away%u", s.dir, i);
        CHECK_EQ(rename(paths[i], away[i]), 0);
    }
    order(s.env, s.dir);
    CHECK_EQ(restart(&s), ERR_OK);
    for (unsigned i = 0; i < 2; i++) {
        CHECK_EQ(rename(away[i], paths[i]), 0);
        if (i == 1)
            CHECK_EQ(restart(&s), ERR_OK);
        storage_reclaim(s.store, /* disk_full */ false);
        storage_accept_loss(s.store, &(struct storage_range){ .end_unbounded = true, .region = 1 });
        storage_forget_holes(s.store);
        must(storage_save_holes(s.store, NULL));
        free(find(&s, "/abandoned-*", strrchr(paths[i], '/')));
        free(away[i]);
    }
    free(paths[0]);
    single_free(&s, paths[1]);
}

TEST(only_the_abandoned_file_outlasts_the_holes)
{
    struct single s = single_new();
    char *path = file_with(&s, "a");
    put_and_flush(&s, "z");
    damage_file(path, FLIPPED);
    mark_damaged(&s, path);
    CHECK_EQ(restart(&s), ERR_OK);
    storage_forget_holes(s.store);
    must(storage_save_holes(s.store, NULL));
    storage_reclaim(s.store, /* disk_full */ false);
    char *kept = store_path_join(s.dir, "db/kept-0"),
         *leftover = store_path_join(s.dir, "db/000001.sst");
    must(env_mkdir(s.env, kept, NULL));
    must(env_write_file(s.env, leftover, BYTES("of a compaction"), NULL));
    CHECK_EQ(restart(&s), ERR_OK);
    free(find(&s, "/abandoned-*", strrchr(path, '/')));
    free(find(&s, "/*", "/*.sst")); /* there is no other */
    free(kept);
    free(leftover);
    single_free(&s, path);
}

TEST(an_order_with_names_costs_no_other_file)
{
    struct single s = single_new();
    char *paths[] = { file_with(&s, "a"), file_with(&s, "z") },
         *mark = store_path_join(s.dir, STORAGE_ORDER);
    damage_file(paths[0], MISSING);
    damage_file(paths[1], MISSING);
    for (unsigned named = 0; named < 4; named++) { /* a bit set */
        char *text = must_format("%s\n%s\n", named & 1 ? strrchr(paths[0], '/') + 1 : "0",
                                 named & 2 ? strrchr(paths[1], '/') + 1 : ".sst");
        must(env_write_file(s.env, mark, BYTES(text), NULL));
        CHECK_EQ(restart(&s), named == 3 ? ERR_OK : ERR_UNAVAILABLE);
        free(text);
    }
    free(mark);
    free(paths[0]);
    single_free(&s, paths[1]);
}

TEST(an_order_is_blank_or_has_whole_names)
{
    static const char file[] = "IO error: /db/000012.sst: gone", current[] = "/a.sst/db/CURRENT";
    static const struct {
        const char *text, *error;
        bool counts;
    } cases[] = {
        { "\n", file, true },
        { " \r\n", current, true },
        { "yes\n", file, false },
        { "1000012.sst\n", file, false },
        { "1000012.sst db/000012.sst\r\n", file, true },
        { "000012.sst\n", current, false },
        { "000013.sst\n", "file 000012.sst is too short", false },
        { "000012.sst\n", "file 000012.sst is too short", true },
    };
    struct single s = single_new();
    char *mark = store_path_join(s.dir, STORAGE_ORDER);
    for (size_t i = 0; i < sizeof cases / sizeof *cases; i++) {
        must(env_write_file(s.env, mark, BYTES(cases[i].text), NULL));
        CHECK_EQ(store_has_order_for(s.store, cases[i].error), cases[i].counts);
    }
    single_free(&s, mark);
}

TEST(an_unknown_error_is_doubt_until_a_restart_or_an_order)
{
    struct single s = single_new();
    char *path = file_with(&s, "a");
    struct err e;
    const char *cause;
    err_set(&e, ERR_CORRUPTION, "Corruption: a new wording in %s", path);
    for (unsigned orders = 0; orders <= 1; orders++) {
        store_noticed_damage(&s.store->guard, &e);
        CHECK(doubts_after_retry(&s) && !storage_has_met_damage(s.store));
        if (orders == 1)
            order(s.env, s.dir);
        CHECK_EQ(restart(&s), ERR_OK);
        CHECK_EQ(storage_salvages(s.store, &cause), orders);
        CHECK(!storage_is_in_doubt(s.store, NULL));
    }
    single_free(&s, path);
}

TEST(an_order_does_not_count_for_a_later_error)
{
    struct single s = single_new();
    char *path = file_with(&s, "a");
    order(s.env, s.dir); /* a start uses this one up */
    CHECK_EQ(restart(&s), ERR_OK);
    order(s.env, s.dir);
    fail_reads(path, EIO);
    CHECK_EQ(get(&s, "a"), ERR_UNAVAILABLE);
    CHECK_EQ(restart(&s), ERR_UNAVAILABLE);
    failing_file = 0;
    CHECK_EQ(restart(&s), ERR_OK);
    CHECK_EQ(get(&s, "a"), ERR_OK);
    single_free(&s, path);
}

TEST(an_order_without_an_error_does_not_wait_for_the_next_start)
{
    struct single s = single_new();
    char *path = file_with(&s, "a");
    order(s.env, s.dir);
    CHECK(!doubts_after_retry(&s));
    damage_file(path, MISSING);
    CHECK_EQ(restart(&s), ERR_UNAVAILABLE);
    single_free(&s, path);
}

static bool refusal_says(struct single *s, const char *text)
{
    struct err e = { 0 };
    CHECK(storage_open(s->env, &s->config, &s->store, &e) != ERR_OK);
    return strstr(e.msg, text) != NULL;
}

TEST(a_refused_start_says_what_an_order_would_cost)
{
    struct single s = single_new();
    char *path = file_with(&s, "a"), *current = find(&s, "", "/CURRENT");
    damage_file(path, MISSING);
    CHECK_EQ(restart(&s), ERR_UNAVAILABLE);
    CHECK(refusal_says(&s, "give up the rows of that file") && !refusal_says(&s, ">CURRENT"));
    CHECK_EQ(truncate(current, 0), 0);
    CHECK(refusal_says(&s, ">CURRENT"));
    s.config.has_other_replicas = has_others;
    CHECK(refusal_says(&s, "give up ALL rows") && refusal_says(&s, ">CURRENT"));
    free(current);
    single_free(&s, path);
}

TEST(a_wide_bad_block_spares_the_keys_that_its_filter_excludes)
{
    struct single s = single_new();
    for (char key[2] = "a"; key[0] < 'g'; key[0]++)
        must(storage_put_raw(s.store, 1, BYTES(key), BYTES("old"), NULL));
    put_and_flush(&s, "g");
    must(storage_put_raw(s.store, 1, BYTES("a"), BYTES("new"), NULL));
    must(storage_put_raw(s.store, 1, BYTES("bb"), BYTES("new"), NULL));
    must(storage_delete_raw(s.store, 1, BYTES("d"), NULL));
    char *path = file_with(&s, "g");
    put_and_flush(&s, "a"); /* a newer file has this key */
    damage_file(path, FLIPPED);
    mark_damaged(&s, path);
    CHECK_EQ(restart(&s), ERR_OK);
    for (char key[2] = "a"; key[0] <= 'g'; key[0]++)
        CHECK_EQ(get(&s, key), strchr("dg", key[0]) != NULL ? ERR_DATA_LOSS : ERR_OK);
    CHECK_EQ(get(&s, "bb"), ERR_DATA_LOSS);
    single_free(&s, path);
}

TEST_MAIN()
