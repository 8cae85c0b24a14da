/* The stage WRITING of an installation (install.c): jobs of the BULK lane replace the region's rows in the engine.
 *
 *   DELETE_REPLACED --> DELETE_OLD --> WRITE_ROWS, a part for each job --> WRITE_META --> DONE
 *                                         '--the file is damaged--> DELETE_OLD --> DONE */
#include "install_int.h"

#include <assert.h>

#include "base/container.h"
#include "storage/disk_account.h"

static bool is_reserved(const struct region_install *install, const struct storage_range *keys)
{
    const struct storage_range *all = &install->range->keys;
    return bytes_compare(all->start, keys->start) <= 0 &&
           (all->end_unbounded ||
            (!keys->end_unbounded && bytes_compare(keys->end, all->end) <= 0));
}

/* Deletes the rows of a replaced replica, then its meta. If the store stops in between, its next start finds the meta,
 * and deletes the rows again. */
static err_t clear_replaced(struct region_install *install, const struct region_meta *m)
{
    struct storage *store = install->rs->store;
    struct storage_range keys = region_meta_keys(m);
    assert(is_reserved(install, &keys)); /* no other region has these rows */
    err_t rc = storage_delete_range(store, &keys, &install->error);
    struct storage_apply *apply = storage_apply_new(store);
    if (rc == ERR_OK)
        rc = storage_apply_meta(apply, m->id, /* delete */ (struct bytes){ 0 });
    if (rc == ERR_OK)
        rc = storage_apply_run(store, apply, &install->error);
    storage_apply_free(apply);
    return rc;
}

/* Deletes all rows in the range of the snapshot, and the region's applied index: a suspended installation may have left
 * that of an older replica. If the file is damaged, also makes the deletion durable. Otherwise a crash could bring the
 * rows back after a snapshot with a smaller range has replaced this one. Some of these rows would then belong to no
 * region. */
static err_t delete_old_rows(struct region_install *install)
{
    err_t rc = clear_replaced(install, &install->offer.meta);
    return rc == ERR_OK && install->damaged
               ? storage_make_durable(install->rs->store, &install->error)
               : rc;
}

/* Returns ERR_DISK_FULL if the disk has too little space for the rest of the snapshot. The rest may use the room of the
 * compactions, because the end of the installation frees the file, which is larger. */
static err_t check_room(struct region_install *install)
{
    const struct region_store *rs = install->rs;
    uint64_t file_bytes;
    bool is_dir;
    if (env_stat(rs->env, install->offer.file.path, &is_dir, &file_bytes, NULL) != ERR_OK)
        return ERR_OK; /* region_snapshot_file_import() reports it */
    uint64_t lacks =
        disk_account_lacks(storage_account(rs->store), rs->env, rs->config.path, DISK_FOR_FILE,
                           file_bytes > install->offset ? file_bytes - install->offset : 0);
    return lacks == 0 ? ERR_OK
                      : err_set(&install->error, ERR_DISK_FULL,
                                "the disk lacks %ju bytes for the snapshot", (uintmax_t)lacks);
}

/* Writes the next part. Returns ERR_NOT_FOUND if there are no more parts. */
static err_t write_next_part(struct region_install *install)
{
    struct storage_range keys = region_meta_keys(&install->offer.meta);
    err_t rc = check_room(install);
    return rc != ERR_OK ? rc
                        : region_snapshot_file_import(&install->offer.file, install->rs->store,
                                                      &keys, &install->offset, &install->error);
}

/* Called when all rows are written: writes the applied index and the meta. From then on the replica exists also after
 * a crash. */
static err_t write_meta(struct region_install *install)
{
    struct storage *store = install->rs->store;
    const struct region_snapshot_offer *o = &install->offer;
    assert(!install->damaged && install->cleared == install->replaced_count);
    /* the first region has the system's rows, which are also in memory */
    err_t rc = o->meta.start.len == 0 ? storage_reload(store, &install->error) : ERR_OK;
    if (rc != ERR_OK)
        return rc;
    storage_apply_free(install->apply); /* may be left from an attempt that has failed */
    install->apply = storage_apply_new(store);
    rc = region_offer_apply(o, install->apply);
    return rc == ERR_OK ? storage_apply_run(store, install->apply, &install->error) : rc;
}

/* Returns the step after the current one. If the file is damaged, DELETE_OLD is the last step. */
static enum step step_after(const struct region_install *install)
{
    return install->damaged ? DONE : install->step + 1;
}

bool region_install_may_retry(const struct region_install *install)
{
    enum { READ_ERRORS_MAX = 30 };
    return err_is_shortage(install->rc) ||
           (install->read_errors > 0 && install->read_errors < READ_ERRORS_MAX);
}

/* Writes the next part, and chooses the next step: WRITE_ROWS again, WRITE_META after the last part, DELETE_OLD if the
 * file is damaged. */
static void write_part(struct region_install *install)
{
    install->rc = write_next_part(install);
    bool is_healthy = storage_health(install->rs->store, NULL) == ERR_OK;
    install->read_errors = install->rc == ERR_IO && is_healthy ? install->read_errors + 1 : 0;
    if (install->rc == ERR_OK || region_install_may_retry(install))
        return;
    /* ERR_NOT_FOUND: all parts are written. Any other error is the file's fault, unless the storage has failed. */
    install->damaged = install->rc != ERR_NOT_FOUND && is_healthy;
    if (install->damaged && install->offer.file.size != REGION_SNAPSHOT_NO_FILE)
        logger_error(install->rs->log,
                     "the file of a snapshot is damaged: the region needs another one",
                     logger_u64("region", install->offer.meta.id), logger_err(&install->error));
    if (install->damaged || install->rc == ERR_NOT_FOUND)
        install->rc = ERR_OK;
    install->step = install->damaged ? DELETE_OLD : WRITE_META;
}

void region_install_write(struct env_job *job)
{
    struct region_install *install = container_of(job, struct region_install, job);
    if (install->step == WRITE_ROWS) {
        write_part(install);
        return;
    }
    if (install->step == DELETE_REPLACED && install->cleared < install->replaced_count) {
        install->rc = clear_replaced(install, &install->replaced[install->cleared]);
        install->cleared += install->rc == ERR_OK;
        return;
    }
    install->rc = install->step == DELETE_REPLACED ? ERR_OK /* all of them are deleted */
                  : install->step == DELETE_OLD    ? delete_old_rows(install)
                                                   : write_meta(install);
    if (install->rc == ERR_OK)
        install->step = step_after(install);
}
