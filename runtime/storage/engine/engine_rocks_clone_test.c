/* The links that protect files from RocksDB are synced. A real disk cannot lose power here, so the test watches the
 * calls of env_dir_sync(). */
#include <rocksdb/c.h>

#include "engine_rocks.h"

#include "base/must.h"
#include "base/test.h"
#include "damage/abandoned.h"
#include "uv/world.h"

static struct buf synced; /* the paths of the directories that had the data file at their sync */

err_t __real_env_dir_sync(struct env *env, const char *path, struct err *e);
err_t __wrap_env_dir_sync(struct env *env, const char *path, struct err *e);
err_t __wrap_env_dir_sync(struct env *env, const char *path, struct err *e)
{
    char *file = must_format("%s/000007.sst", path);
    if (env_stat(env, file, &(bool){ 0 }, &(uint64_t){ 0 }, NULL) == ERR_OK)
        must_printf(&synced, "%s\n", path);
    free(file);
    return __real_env_dir_sync(env, path, e);
}

static void write_file(struct engine *engine, const char *name, const char *text)
{
    char *path = must_format("%s/%s", engine->path, name);
    CHECK_EQ(env_write_file(engine->env, path, BYTES(text), NULL), ERR_OK);
    free(path);
}

TEST(the_links_to_found_and_abandoned_files_are_synced)
{
    struct world *world;
    CHECK_EQ(world_open(&world, NULL), ERR_OK);
    struct engine engine = { .env = world_env(world), .path = test_dir() };
    write_file(&engine, ABANDONED_LIST, "/000007.sst\n");
    write_file(&engine, "000007.sst", "rows");
    engine_rocks_keep_files(&engine);
    must_append(&synced, bytes_from("", 1));
    CHECK_CONTAINS((const char *)synced.data, "/" ENGINE_FOUND "\n");
    CHECK_CONTAINS((const char *)synced.data, "/" ABANDONED_PREFIX);
    buf_free(&synced);
    free(engine.path);
    world_close(world);
}

TEST_MAIN()
