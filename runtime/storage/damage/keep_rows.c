/* Saves rows that are about to be deleted, and may be the last copy of their keys, as data files in db/kept-ID. */
#include "storage/damage.h"

#include <inttypes.h>

#include "base/must.h"
#include "store/store_int.h"

struct keeper {
    struct storage *store;
    char *dir;                /* NULL until there is a row */
    struct engine_file *file; /* of the current family; the same */
};

static err_t open_file(struct keeper *k, enum engine_family family, struct err *e)
{
    struct storage *store = k->store;
    err_t rc = ERR_OK;
    if (k->dir == NULL) {
        k->dir = must_format("%s/" STORE_FOR_GOOD_PREFIX "%016" PRIx64, store->db_path,
                             env_random_u64(store->env));
        rc = env_mkdir(store->env, k->dir, e);
    }
    char *path = must_format("%s/%s.sst", k->dir, engine_family_name(family));
    if (rc == ERR_OK)
        rc = store->ops->file_new(store->engine, path, &k->file, e);
    free(path);
    return rc;
}

/* Rows that cannot be read are lost already. */
static err_t keep_range(struct keeper *k, enum engine_family family,
                        const struct storage_range *range, struct err *e)
{
    const struct engine_ops *ops = k->store->ops;
    struct engine_iter *iter;
    struct bytes key, value;
    err_t rc = ERR_OK;
    if (ops->scan(k->store->engine, family, range->start,
                  range->end_unbounded ? (struct bytes){ 0 } : range->end, &iter, NULL) != ERR_OK)
        return ERR_OK;
    while (rc == ERR_OK && ops->iter_next(iter, &key, &value))
        if (k->file != NULL || (rc = open_file(k, family, e)) == ERR_OK)
            rc = ops->file_put(k->file, key, value, e);
    (void)!ops->iter_error(iter, NULL);
    ops->iter_close(iter);
    return rc;
}

err_t storage_keep_rows(struct storage *store, const struct storage_range *ranges, size_t count,
                        struct err *e)
{
    struct keeper k = { .store = store };
    err_t rc = ERR_OK;
    for (enum engine_family family = ENGINE_DEFAULT; rc == ERR_OK && family <= ENGINE_CAS;
         family++) {
        for (size_t i = 0; rc == ERR_OK && i < count; i++)
            rc = keep_range(&k, family, &ranges[i], e);
        if (rc == ERR_OK && k.file != NULL)
            rc = store->ops->file_finish(k.file, e);
        store->ops->file_free(k.file);
        k.file = NULL;
    }
    if (k.dir == NULL)
        return rc;
    if (rc == ERR_OK && (rc = env_dir_sync(store->env, k.dir, e)) == ERR_OK)
        rc = env_dir_sync(store->env, store->db_path, e);
    if (rc == ERR_OK)
        logger_warn(
            store->log_to,
            "old rows that belong to no replica were saved: they stay until you delete them",
            logger_text("path", k.dir));
    else
        (void)!store_remove_tree(store->env, k.dir, NULL);
    free(k.dir);
    return rc == ERR_OK ? rc : err_wrap(e, rc, "could not save old rows that belong to no replica");
}
