/* The promise of engine.h that a get sees the newest row, for keys that the cache of rows knows to be absent. */
#include "engine_contract.h"

typedef const struct engine_subject *subject_t;

static void write_batch(subject_t t, struct engine *engine, struct engine_batch *batch)
{
    struct err e = { 0 };
    uint64_t n;
    CHECK_OK(t->ops->last(engine, &n, &e), e);
    CHECK_OK(t->ops->write(engine, batch, n + 1, &e), e);
    t->ops->batch_clear(batch);
}

static void put_one(subject_t t, struct engine *engine, enum engine_family family, const char *key,
                    const char *value)
{
    struct engine_batch *batch = t->ops->batch_new(engine);
    t->ops->put(batch, family, BYTES(key), BYTES(value));
    write_batch(t, engine, batch);
    t->ops->batch_free(batch);
}

static void check_get(subject_t t, struct engine *engine, enum engine_family family,
                      struct bytes key, const char *want)
{
    struct err e = { 0 };
    struct buf have = { 0 };
    CHECK_OK(t->ops->get(engine, family, key, ENGINE_READ_DISK, &have, &e), e);
    CHECK_BYTES(buf_bytes(&have), BYTES(want));
    buf_free(&have);
}

/* Lets the cache remember that the key is absent. After a range delete it takes no row before a write. */
static void see_absent(subject_t t, struct engine *engine, enum engine_family family,
                       const char *key)
{
    struct buf have = { 0 };
    put_one(t, engine, ENGINE_SESSIONS, "other", "v");
    CHECK_EQ(t->ops->get(engine, family, BYTES(key), ENGINE_CACHED_ONLY, &have, NULL),
             ERR_NOT_FOUND);
}

/* A Raft snapshot arrives in one of these ways: as a range delete with puts, or as a data file after a sweep. */
void engine_contract_absent_row_ends_with_any_change(subject_t t)
{
    static const enum engine_family families[] = { ENGINE_DEFAULT, ENGINE_CAS, ENGINE_META };
    struct engine *engine = engine_contract_create(t);
    struct engine_batch *batch = t->ops->batch_new(engine);
    struct err e = { 0 };
    for (size_t i = 0; i < sizeof families / sizeof *families; i++) {
        enum engine_family family = families[i];
        see_absent(t, engine, family, "k");
        put_one(t, engine, family, "k", ""); /* the cache cannot hold this value */
        check_get(t, engine, family, BYTES("k"), "");

        t->ops->del_range(batch, family, BYTES("a"), BYTES("x"));
        write_batch(t, engine, batch);
        see_absent(t, engine, family, "k");
        put_one(t, engine, family, "k", "in a hidden range");
        check_get(t, engine, family, BYTES("k"), "in a hidden range");

        see_absent(t, engine, family, "l");
        t->ops->del_range(batch, family, BYTES("a"), BYTES("x"));
        t->ops->put(batch, family, BYTES("l"), BYTES("with a range"));
        write_batch(t, engine, batch);
        check_get(t, engine, family, BYTES("l"), "with a range");

        struct engine_sweep sweep = { .rows_max = 10 };
        while (t->ops->sweep(engine, batch, family, BYTES("a"), BYTES("x"), &sweep, &e) == ERR_OK)
            write_batch(t, engine, batch);
        char path[512];
        struct engine_file *file = NULL;
        snprintf(path, sizeof path, "%s/rows-%zu", t->dir, i);
        CHECK_OK(t->ops->file_new(engine, path, &file, &e), e);
        CHECK_OK(t->ops->file_put(file, BYTES("m"), BYTES("from a file"), &e), e);
        CHECK_OK(t->ops->file_finish(file, &e), e);
        t->ops->file_free(file);
        see_absent(t, engine, family, "m");
        CHECK_OK(t->ops->ingest(engine, family, path, &e), e);
        check_get(t, engine, family, BYTES("m"), "from a file");
    }
    t->ops->batch_free(batch);
    t->ops->close(engine);
}
