/* Makes compactions yield the CPU to requests: by a low priority, and by pauses (env_pace()). */
#include <rocksdb/c.h>

#include "base/container.h"
#include "base/must.h"
#include "engine_rocks.h"

enum {
    SLOWDOWN_MAX = 8,
    /* The pauses get shorter as level 0 grows, and end at this many files. RocksDB delays writes at 20. */
    LEVEL0_URGENT = 16,
};

/* ---- Priority ---- */

struct thread_start {
    struct env_job job;
    int count;
};

static void start_threads(struct env_job *job)
{
    rocksdb_env_t *pools = must_have(rocksdb_create_default_env());
    rocksdb_env_set_low_priority_background_threads(
        pools, container_of(job, struct thread_start, job)->count);
    rocksdb_env_destroy(pools); /* only the handle: the pools belong to the process */
}

static void threads_started(struct env_job *job)
{
    (void)job;
}

/* Threads inherit the priorities of the one that starts them. */
err_t engine_rocks_start_compaction_threads(struct env *env, const struct engine_config *config,
                                            struct err *e)
{
    struct thread_start start = { .job = { .run = start_threads, .done = threads_started },
                                  .count = engine_rocks_jobs(config) - 1 /* one job flushes */ };
    struct env_lane *lane;
    err_t rc = env_lane_open(env, ENV_LANE_BULK, "compact", &lane, e);
    if (rc != ERR_OK)
        return rc;
    env_work(lane, &start.job);
    env_lane_close(lane); /* waits for the job */
    return ERR_OK;
}

/* ---- Pauses ---- */

struct compaction {
    struct engine *engine;
    struct env_pace pace;
};

/* A compaction filter that keeps every row: the C API has no other callback within a compaction. */
static unsigned char pace_row(void *user, int level, const char *key, size_t key_len,
                              const char *value, size_t value_len, char **new_value,
                              size_t *new_len, unsigned char *is_changed)
{
    struct compaction *c = user;
    (void)level, (void)key, (void)value;
    *new_value = NULL, *new_len = 0, *is_changed = false;
    env_pace(&c->pace, key_len + value_len, c->engine->space.reads_wait ? 1 : c->engine->slowdown);
    return false;
}

static const char *filter_name(void *user)
{
    (void)user;
    return "flotilla.pace";
}

static rocksdb_compactionfilter_t *filter_new(void *engine,
                                              rocksdb_compactionfiltercontext_t *context)
{
    struct compaction *c = must_calloc(1, sizeof *c);
    (void)context;
    c->engine = engine;
    c->pace = c->engine->pace;
    return must_have(rocksdb_compactionfilter_create(c, free, pace_row, filter_name));
}

static void keep_engine(void *engine)
{
    (void)engine;
}

void engine_rocks_pace_open(struct engine *engine, rocksdb_options_t *options)
{
    engine->pace = env_pace_begin(engine->env);
    rocksdb_options_set_compaction_filter_factory(
        options, must_have(rocksdb_compactionfilterfactory_create(engine, keep_engine, filter_new,
                                                                  filter_name)));
}

void engine_rocks_pace_update(struct engine *engine, uint64_t level0_files)
{
    uint64_t room = level0_files < LEVEL0_URGENT ? LEVEL0_URGENT - level0_files : 0;
    engine->slowdown = room < SLOWDOWN_MAX ? (unsigned)room + 1 : SLOWDOWN_MAX;
}
