/* Creates a store completely or not at all.
 *
 *   LOCK, the mark INIT, wal/, db/ (with the first region's metadata), WATERMARK, STORES, and IDENT last
 *
 * A directory with an IDENT is a store. A directory with INIT and without IDENT is an incomplete store, so init deletes
 * its log and its engine, and creates them again. */
#include <assert.h>
#include <stdlib.h>

#include "store_int.h"

struct names {
    struct buf text;    /* names, each with a zero byte after it */
    bool has_foreign;   /* one of the names does not belong in a store's directory */
    bool has_init_mark; /* one of the names is the mark INIT: the store is incomplete */
};

/* Callback of env_dir_list(): adds `name` to the struct names at `user`, and updates its flags. */
static err_t names_add(void *user, const char *name, bool is_dir)
{
    /* tls: runtime/tls/own_certificate.h; MACHINE and store-N: runtime/node/process/machine.h;
     * UNREPLICATED: runtime/node/cluster/founding.h */
    static const char *const directories[] = { "wal", "db", "tls" };
    static const char *const known[] = {
        "LOCK",   "INIT",       "INIT.tmp", "IDENT.tmp",    "WATERMARK",
        "STORES", "STORES.tmp", "MACHINE",  "UNREPLICATED", "UNREPLICATED.tmp"
    };
    struct names *names = user;
    bool ours = is_dir && strncmp(name, "store-", 6) == 0;
    if (is_dir && strcmp(name, "lost+found") == 0)
        return ERR_OK; /* the file system creates it on a new volume */
    for (size_t i = 0; i < sizeof known / sizeof known[0]; i++)
        ours = ours || strcmp(name, known[i]) == 0;
    for (size_t i = 0; i < sizeof directories / sizeof directories[0]; i++)
        ours = ours || (is_dir && strcmp(name, directories[i]) == 0);
    names->has_init_mark = names->has_init_mark || strcmp(name, "INIT") == 0;
    names->has_foreign = names->has_foreign || !ours;
    return buf_append(&names->text, bytes_from(name, strlen(name) + 1));
}

/* Deletes everything in a directory, except lost+found. The directory itself stays, because it may be a volume of its
 * own. Succeeds if it does not exist. */
static err_t clear_directory(struct env *env, const char *path, struct err *e)
{
    struct names names = { 0 };
    err_t rc = env_dir_list(env, path, names_add, &names, e);
    if (rc == ERR_NOT_FOUND)
        return ERR_OK;
    struct bytes rest = buf_bytes(&names.text);
    while (rc == ERR_OK && rest.len > 0) {
        const char *name = (const char *)rest.data;
        size_t used = strlen(name) + 1;
        char *inner = store_path_join(path, name);
        rc = store_remove_tree(env, inner, e);
        free(inner);
        rest.data += used;
        rest.len -= used;
    }
    buf_free(&names.text);
    return rc == ERR_OK ? env_dir_sync(env, path, e) : rc;
}

err_t store_remove_tree(struct env *env, const char *path, struct err *e)
{
    bool is_dir;
    uint64_t size;
    err_t rc = env_stat(env, path, &is_dir, &size, e);
    if (rc == ERR_NOT_FOUND)
        return ERR_OK;
    if (rc == ERR_OK && is_dir)
        rc = clear_directory(env, path, e);
    return rc == ERR_OK ? env_remove(env, path, e) : rc;
}

/* Sets `*ret` to true if the subdirectory `name` of the path `store` has files, and otherwise leaves it unchanged. A
 * "lost+found" does not count. */
static err_t set_if_has_files(struct env *env, const char *store, const char *name, bool *ret,
                              struct err *e)
{
    struct names names = { 0 };
    char *path = store_path_join(store, name);
    err_t rc = env_dir_list(env, path, names_add, &names, e);
    *ret = *ret || names.text.len > 0;
    buf_free(&names.text);
    free(path);
    return rc == ERR_NOT_FOUND ? ERR_OK : rc;
}

/* Returns the path of the parent directory, from malloc: "." for "store", and "/" for "/store". */
static char *directory_above(const char *path)
{
    char *above = store_path_join(path, "");
    size_t len = strlen(above);
    while (len > 1 && above[len - 1] == '/')
        above[--len] = '\0';
    char *slash = strrchr(above, '/');
    if (slash == NULL)
        strcpy(above, "."); /* fits, because `above` was allocated for the path and a "/" */
    else
        slash[slash == above] = '\0'; /* cuts at the slash, but keeps it if it is the root */
    return above;
}

/* Creates a directory and its missing parents. */
static err_t make_directory(struct env *env, const char *path, struct err *e)
{
    char *above = directory_above(path);
    err_t rc = env_mkdir(env, path, e);
    if (rc == ERR_NOT_FOUND && strcmp(above, path) != 0) {
        rc = make_directory(env, above, e);
        if (rc == ERR_OK)
            rc = env_mkdir(env, path, e);
    }
    if (rc == ERR_OK || rc == ERR_ALREADY_EXISTS)
        rc = env_dir_sync(env, above, e);
    free(above);
    return rc;
}

static void put_first_region(const struct engine_ops *ops, struct engine_batch *batch,
                             const struct storage_first *first)
{
    uint8_t key[9], window[9];
    layout_raft_state_key(first->region, LAYOUT_META, key);
    ops->put(batch, ENGINE_RAFT_STATE, bytes_from(key, sizeof key), first->meta);
    /* A new cluster has a TSO window from the beginning, so that a missing window later shows that data was lost. */
    layout_tso(/* window_end_ms */ 1, window);
    ops->put(batch, ENGINE_META, BYTES(LAYOUT_TSO_KEY), bytes_from(window, sizeof window));
}

/* Writes the engine's first batch. In the first store of a cluster it has the first region's metadata and TSO window;
 * in other stores it is empty. */
static err_t write_first_batch(const struct engine_ops *ops, struct engine *engine,
                               const struct storage_first *first, struct err *e)
{
    struct engine_batch *batch = ops->batch_new(engine);
    if (first != NULL && first->region != 0)
        put_first_region(ops, batch, first);
    err_t rc = ops->write(engine, batch, /* batch number */ 1, e);
    ops->batch_free(batch);
    return rc == ERR_OK ? ops->flush(engine, e) : rc;
}

static err_t make_engine(struct env *env, const struct storage_config *config, const char *db,
                         const struct storage_first *first, struct err *e)
{
    struct engine_config db_config = config->engine_config;
    db_config.path = db;
    db_config.create = true;
    struct engine *engine = NULL;
    err_t rc = config->engine->open(env, &db_config, &engine, e);
    if (rc != ERR_OK)
        return rc;
    rc = write_first_batch(config->engine, engine, first, e);
    config->engine->close(engine);
    return rc;
}

/* Writes first->stores to the file STORES, for the layer `node`. If there is nothing to write, removes a file STORES
 * that an interrupted init has left. */
static err_t make_stores_file(struct env *env, const char *path, const struct storage_first *first,
                              struct err *e)
{
    if (first != NULL && first->stores.len > 0)
        return env_write_file(env, path, first->stores, e);
    err_t rc = env_remove(env, path, e);
    return rc == ERR_NOT_FOUND ? ERR_OK : rc;
}

/* Creates everything in the store's directory. IDENT comes last, because it marks the store as complete. */
static err_t make_parts(struct env *env, const struct storage_config *config,
                        const struct storage_ident *ident, const struct storage_first *first,
                        struct err *e)
{
    char *wal = store_path_join(config->path, "wal"), *db = store_path_join(config->path, "db");
    char *watermark = store_path_join(config->path, "WATERMARK"),
         *ident_path = store_path_join(config->path, "IDENT");
    char *init_mark = store_path_join(config->path, "INIT"),
         *stores_file = store_path_join(config->path, "STORES");
    struct wal_config log = store_wal_config(env, config, wal, ident->incarnation);
    struct storage_ident complete = *ident;
    if (complete.min_version == 0)
        complete.min_version = STORAGE_VERSION;
    err_t rc = env_write_file(env, init_mark, BYTES("init has begun and not ended\n"), e);
    if (rc == ERR_OK)
        rc = clear_directory(env, wal, e);
    if (rc == ERR_OK)
        rc = clear_directory(env, db, e);
    if (rc == ERR_OK)
        rc = wal_create(env, &log, e);
    if (rc == ERR_OK)
        rc = make_engine(env, config, db, first, e);
    if (rc == ERR_OK)
        rc = watermark_create(env, watermark, ident->incarnation, e);
    if (rc == ERR_OK)
        rc = make_stores_file(env, stores_file, first, e);
    if (rc == ERR_OK)
        rc = env_dir_sync(env, config->path, e);
    if (rc == ERR_OK)
        rc = ident_write(env, ident_path, &complete, e);
    if (rc == ERR_OK)
        rc = env_remove(env, init_mark, e);
    free(wal);
    free(db);
    free(watermark);
    free(ident_path);
    free(init_mark);
    free(stores_file);
    return rc;
}

err_t storage_init(struct env *env, const struct storage_config *config,
                   const struct storage_ident *ident, const struct storage_first *first,
                   struct err *e)
{
    assert(first == NULL || first->region == 0 || first->meta.len > 0);
    struct env_file *lock = NULL;
    struct names names = { 0 };
    char *ident_path = store_path_join(config->path, "IDENT");
    bool is_dir, has_data = false;
    uint64_t size;
    err_t rc = store_check_config(config, e);
    if (rc == ERR_OK)
        rc = make_directory(env, config->path, e);
    if (rc == ERR_OK)
        rc = store_lock_directory(env, config->path, &lock, e);
    if (rc == ERR_OK) {
        rc = env_stat(env, ident_path, &is_dir, &size, e);
        if (rc == ERR_OK)
            rc = err_set(e, ERR_ALREADY_EXISTS, "there is a store already: it has an IDENT");
        else if (rc == ERR_NOT_FOUND)
            rc = env_dir_list(env, config->path, names_add, &names, e);
    }
    if (rc == ERR_OK && names.has_foreign)
        rc = err_set(e, ERR_ALREADY_EXISTS,
                     "the directory is not empty: it has files that do not belong to a store");
    if (rc == ERR_OK)
        rc = set_if_has_files(env, config->path, "wal", &has_data, e);
    if (rc == ERR_OK)
        rc = set_if_has_files(env, config->path, "db", &has_data, e);
    if (rc == ERR_OK && has_data && !names.has_init_mark)
        rc = err_set(
            e, ERR_ALREADY_EXISTS,
            "the directory holds the data of a store that has lost its IDENT; move it away first");
    if (rc == ERR_OK)
        rc = make_parts(env, config, ident, first, e);
    buf_free(&names.text);
    free(ident_path);
    env_file_close(lock);
    return rc == ERR_OK ? ERR_OK
                        : err_wrap(e, rc, "could not make a store in \"%s\"", config->path);
}
