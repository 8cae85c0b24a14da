#include "stores_file.h"

#include <stdio.h>

#include "base/container.h"

enum { FILE_BYTES_MAX = 16 << 20 };

void stores_file_init(struct stores_file *f, struct env *env, struct logger *log,
                      struct env_lane *lane, const char *data_dir)
{
    *f = (struct stores_file){ .env = env, .log = log, .lane = lane };
    snprintf(f->path, sizeof f->path, "%s/STORES", data_dir);
    list_init(&f->waits);
}

void stores_file_free(struct stores_file *f)
{
    buf_free(&f->newer);
    buf_free(&f->writing);
}

/* ---- Contents ----------------------------------------------------------------------------- */

err_t stores_file_load(const struct stores_file *f, struct pd_metadata *metadata, struct err *e)
{
    struct buf contents = { 0 };
    err_t rc = env_read_file(f->env, f->path, FILE_BYTES_MAX, &contents, e);
    if (rc == ERR_OK)
        rc = pd_metadata_read(metadata, buf_bytes(&contents), e);
    buf_free(&contents);
    return rc == ERR_NOT_FOUND ? ERR_OK : rc;
}

err_t stores_file_save_now(const struct stores_file *f, const struct pd_metadata *metadata,
                           struct err *e)
{
    struct buf contents = { 0 };
    pd_metadata_put(metadata, &contents);
    err_t rc = env_write_file(f->env, f->path, buf_bytes(&contents), e);
    buf_free(&contents);
    return rc;
}

/* ---- Writing in the background ------------------------------------------------------------ */

static void write_run(struct env_job *job)
{
    struct stores_file *f = container_of(job, struct stores_file, job);
    f->error = (struct err){ 0 };
    f->rc = env_write_file(f->env, f->path, buf_bytes(&f->writing), &f->error);
    if (f->rc != ERR_OK)
        logger_warn(f->log,
                    "the list of stores could not be saved: after a restart the addresses in the "
                    "config must lead to the cluster",
                    logger_err(&f->error));
}

static void write_newer(struct stores_file *f);

/* If there are newer contents, writes them. Otherwise the waiting callers get the result. */
static void write_done(struct env_job *job)
{
    struct stores_file *f = container_of(job, struct stores_file, job);
    f->is_writing = false;
    if (f->newer.len > 0) {
        write_newer(f);
        return;
    }
    while (!list_empty(&f->waits)) {
        struct stores_file_wait *w =
            container_of(list_pop_front(&f->waits), struct stores_file_wait, link);
        w->done(w, f->rc, &f->error);
    }
}

static void write_newer(struct stores_file *f)
{
    buf_free(&f->writing);
    f->writing = buf_take(&f->newer);
    f->is_writing = true;
    f->job = (struct env_job){ .run = write_run, .done = write_done };
    env_work(f->lane, &f->job);
}

void stores_file_save(struct stores_file *f, const struct pd_metadata *metadata)
{
    buf_clear(&f->newer);
    pd_metadata_put(metadata, &f->newer);
    if (!f->is_writing)
        write_newer(f);
}

bool stores_file_is_saved(struct stores_file *f, const struct pd_metadata *metadata)
{
    if (!f->is_writing && f->rc != ERR_OK)
        stores_file_save(f, metadata);
    return !f->is_writing;
}

void stores_file_wait(struct stores_file *f, struct stores_file_wait *w)
{
    list_init(&w->link);
    if (f->is_writing)
        list_push_back(&f->waits, &w->link);
    else
        w->done(w, f->rc, &f->error);
}
