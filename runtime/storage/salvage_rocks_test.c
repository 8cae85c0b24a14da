/* RocksDB with a damaged data file is salvaged (damage.h). Three generations of files lie above each other, so an older
 * row would come back if a file were only left out.
 *
 *   keys     0         10        20        30        40
 *   files    [oooooooooo][oooooooooo][oooooooooo][oooooooooo]
 *                 [nnnnnnnnnnnnnnnnnnnn]                             n replaced
 *                           [-----]                                  - deleted */
#include "storage/damage.h"

#include <fcntl.h>
#include <glob.h>
#include <sys/stat.h>
#include <unistd.h>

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
    for (bool restarts = true; restarts; storage_close(store)) {
        CHECK_OK(storage_open(env, &config, &store, &e), e);
        *lost = count_lost(store);
        restarts = storage_has_met_damage(store);
    }
    /* a compaction of all files would meet damage that was left, and old rows would show */
    CHECK_OK(storage_open(env, &config, &store, &e), e);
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

TEST_MAIN()
