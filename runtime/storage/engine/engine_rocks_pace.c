/* Makes flushes and compactions yield to requests: both by a low priority, compactions also by pauses (env_pace()).
 * The same filter drops old history, and lets a compaction wait for its room. */
#include <rocksdb/c.h>

#include "base/codec.h"
#include "base/container.h"
#include "base/duration.h"
#include "base/must.h"
#include "engine_rocks.h"
#include "layout.h"

enum {
    /* The pauses get shorter as level 0 grows, and end at this many files. The debt begins at 20. */
    LEVEL0_URGENT = 16,
};

/* ---- Priority ---- */

struct thread_start {
    struct env_job job;
    int count;
};

void engine_rocks_set_threads(int jobs, bool is_serial)
{
    rocksdb_env_t *pools = must_have(rocksdb_create_default_env());
    int flushes = jobs > 4 ? jobs / 4 : 1; /* as RocksDB divides them */
    rocksdb_env_set_high_priority_background_threads(pools, flushes);
    rocksdb_env_set_low_priority_background_threads(pools, is_serial ? 1 : jobs - flushes);
    rocksdb_env_destroy(pools); /* only the handle: the pools belong to the process */
}

static void start_threads(struct env_job *job)
{
    engine_rocks_set_threads(container_of(job, struct thread_start, job)->count,
                             /* is_serial */ false);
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
                                  .count = engine_rocks_jobs(config) };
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
    env_pace(&c->pace, key_len + value_len, c->engine->slowdown_max);
    return false;
}

/* ---- Old history ---- */

/* Returns the slot of a namespace, or a free one. NULL: there is neither. */
static struct rocks_released *released_of(struct engine *engine, uint32_t ns)
{
    enum { TRIES = 16 };
    for (uint32_t i = 0; i < TRIES; i++) {
        struct rocks_released *slot = &engine->released[(ns + i) % ROCKS_RELEASED_MAX];
        if (slot->ns == ns || slot->ns == 0)
            return slot;
    }
    return NULL;
}

void engine_rocks_release_history(struct engine *engine, uint32_t ns, uint64_t stamp)
{
    struct rocks_released *slot = released_of(engine, ns);
    if (slot == NULL)
        return;
    slot->ns = ns;
    slot->stamp = stamp;
}

static unsigned char drop_old_row(void *user, int level, const char *key, size_t key_len,
                                  const char *value, size_t value_len, char **new_value,
                                  size_t *new_len, unsigned char *is_changed)
{
    struct compaction *c = user;
    uint64_t stamp = layout_history_stamp(bytes_from(key, key_len));
    uint32_t ns = stamp != 0 ? load_u32_be((const uint8_t *)key) : 0;
    const struct rocks_released *slot = released_of(c->engine, ns);
    pace_row(c, level, key, key_len, value, value_len, new_value, new_len, is_changed);
    return ns != 0 && slot != NULL && slot->ns == ns && stamp <= slot->stamp;
}

/* ---- Room ---- */

/* An iterator keeps the inputs of the compactions that end while it is open. So a long scan lets a chain of small
 * compactions fill the disk, faster than engine_rocks_reclaim() could hold them. */
static void await_room(struct engine *engine)
{
    enum { POLL_MS = 20, POLLS = 3000 };
    if (engine->space.claimed_bytes == 0)
        return;
    env_lock_enter(engine->lock);
    for (unsigned i = 0; i < POLLS && !engine->is_closing &&
                         engine_rocks_lacking(engine, engine->space.claimed_bytes) > 0 &&
                         engine_rocks_property_sum(engine, "rocksdb.total-sst-files-size") >
                             engine_rocks_property_sum(engine, ROCKS_FILES_BYTES);
         i++)
        (void)env_lock_wait(engine->lock, POLL_MS * MS);
    env_lock_leave(engine->lock);
}

/* ---- The filters ---- */

static const char *filter_name(void *user)
{
    (void)user;
    return "flotilla.pace";
}

static struct compaction *compaction_new(struct engine *engine)
{
    await_room(engine);
    struct compaction *c = must_malloc(sizeof *c);
    *c = (struct compaction){ engine, engine->pace };
    return c;
}

static rocksdb_compactionfilter_t *filter_new(void *engine,
                                              rocksdb_compactionfiltercontext_t *context)
{
    (void)context;
    return must_have(
        rocksdb_compactionfilter_create(compaction_new(engine), free, pace_row, filter_name));
}

static rocksdb_compactionfilter_t *history_filter_new(void *engine,
                                                      rocksdb_compactionfiltercontext_t *context)
{
    (void)context;
    return must_have(
        rocksdb_compactionfilter_create(compaction_new(engine), free, drop_old_row, filter_name));
}

static void keep_engine(void *engine)
{
    (void)engine;
}

void engine_rocks_pace_open(struct engine *engine, const struct rocks_options *all)
{
    engine->pace = env_pace_begin(engine->env, &engine->budget);
    rocksdb_options_set_compaction_filter_factory(
        all->filtered, must_have(rocksdb_compactionfilterfactory_create(engine, keep_engine,
                                                                        filter_new, filter_name)));
    rocksdb_options_set_compaction_filter_factory(
        all->history, must_have(rocksdb_compactionfilterfactory_create(
                          engine, keep_engine, history_filter_new, filter_name)));
}

struct env_budget *engine_rocks_budget(struct engine *engine)
{
    return &engine->budget;
}

void engine_rocks_pace_update(struct engine *engine, uint64_t level0_files, bool stalled)
{
    engine->slowdown_max =
        stalled || level0_files >= LEVEL0_URGENT ? 1 : LEVEL0_URGENT + 1 - (unsigned)level0_files;
}
