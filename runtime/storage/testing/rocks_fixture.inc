/* RocksDB in a temporary directory, on a disk whose free space the test sets. Include engine_rocks.h first. */

#include <sys/statvfs.h>
#include <unistd.h>

#include "base/prng.h"
#include "uv/world.h"

enum { MIB = 1 << 20, LARGE = 64 << 10, DELETE = -1 };

/* what the statvfs() below reports, in place of the system's */
static uint64_t free_bytes, total_bytes = UINT64_C(1) << 40;

int statvfs(const char *path, struct statvfs *ret)
{
    (void)path;
    *ret = (struct statvfs){ .f_frsize = 1, .f_blocks = total_bytes, .f_bavail = free_bytes };
    return 0;
}

struct db {
    struct world *world;
    char *dir;
    struct engine *engine;
    struct engine_reclaim reclaim;
    struct prng prng;
    enum engine_family family; /* of write_keys() */
};

static void db_open(struct db *db)
{
    struct err e = { 0 };
    struct engine_config config = { .path = db->dir, .create = true, .open_files_max = 100 };
    db->reclaim = (struct engine_reclaim){ 0 };
    CHECK_OK(engine_rocks.open(world_env(db->world), &config, &db->engine, &e), e);
}

static struct db db_new(void)
{
    struct db db = { .dir = test_dir(), .family = ENGINE_DEFAULT };
    struct err e = { 0 };
    free_bytes = total_bytes = UINT64_C(1) << 40;
    prng_seed(&db.prng, 1);
    CHECK_OK(world_open(&db.world, &e), e);
    db_open(&db);
    return db;
}

static void db_free(struct db *db)
{
    engine_rocks.close(db->engine);
    world_close(db->world);
    free(db->dir);
}

/* Writes random values of `len` bytes to every `step`-th key in [from, to), or deletes the keys. */
static void write_keys(struct db *db, unsigned from, unsigned to, unsigned step, int len)
{
    static uint64_t value[LARGE / 8];
    struct engine_batch *batch = engine_rocks.batch_new(db->engine);
    struct err e = { 0 };
    for (unsigned i = from; i < to; i += step) {
        char key[16];
        snprintf(key, sizeof key, "%09u", i);
        for (int word = 0; word * 8 < len; word++)
            value[word] = prng_u64(&db->prng);
        if (len == DELETE)
            engine_rocks.del(batch, db->family, BYTES(key));
        else
            engine_rocks.put(batch, db->family, BYTES(key), bytes_from(value, (size_t)len));
    }
    CHECK_OK(engine_rocks.write(db->engine, batch, db->engine->front.tables.last + 1, &e), e);
    engine_rocks.batch_free(batch);
}

static void wait_until_idle(struct db *db)
{
    enum { PENDING = 1 }; /* in `busy` */
    static const char *const busy[] = { "rocksdb.num-immutable-mem-table",
                                        "rocksdb.compaction-pending", "rocksdb.num-running-flushes",
                                        "rocksdb.num-running-compactions" };
    for (unsigned tries = 0, idle = 0; idle < 8; tries++) {
        CHECK(tries < 400000);
        uint64_t sum = 0, value;
        for (enum engine_family i = 0; i < ENGINE_FAMILIES; i++)
            if ((tries % 4 != PENDING || !db->engine->space.is_held[i]) &&
                rocksdb_property_int_cf(db->engine->db, db->engine->handles[i], busy[tries % 4],
                                        &value) == 0)
                sum += value;
        idle = sum == 0 ? idle + 1 : 0;
        usleep(250);
    }
}

static void run_seconds(struct db *db, unsigned seconds)
{
    struct err e = { 0 };
    uint64_t durable;
    for (unsigned i = 0; i < seconds; i++) {
        CHECK_OK(engine_rocks.durable(db->engine, &durable, &e), e);
        while (engine_rocks.backlog(db->engine) != ENGINE_BACKLOG_NONE)
            CHECK_OK(engine_rocks.drain(db->engine, &e), e);
        engine_rocks.reclaim(db->engine, &db->reclaim);
        wait_until_idle(db);
    }
}

static void flush(struct db *db)
{
    struct err e = { 0 };
    CHECK_OK(engine_rocks.flush(db->engine, &e), e);
    wait_until_idle(db);
}

/* Writes 16 large values, 1 MiB, for each of `files` files. Four files leave level 0. */
static inline void fill(struct db *db, unsigned files)
{
    for (unsigned i = 0; i < files; i++) {
        write_keys(db, 16 * i, 16 * (i + 1), 1, LARGE);
        flush(db);
    }
}
