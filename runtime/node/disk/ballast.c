#include "disk/ballast.h"

#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "base/prng.h"
#include "config/config.h"

enum { CHUNK = 256 << 10 };

/* The first lines of the file, for people who open it. */
static const char note[] =
    "This file holds room in reserve. If the disk is full: remove it, start the node, delete keys or\n"
    "make room in another way. The next start with room makes it again. More: docs/reference/troubleshooting.md\n";

/* Writes `note`, and then random bytes: equal bytes would reserve no space on a file system that compresses or
 * deduplicates. */
static err_t write_content(struct env_file *file, uint64_t bytes, struct err *e)
{
    struct prng noise;
    uint8_t *chunk = malloc(CHUNK);
    if (chunk == NULL)
        return err_set(e, ERR_NOMEM, "no memory to write it");
    prng_seed(&noise, bytes);
    err_t rc = ERR_OK;
    for (uint64_t at = 0; rc == ERR_OK && at < bytes; at += CHUNK) {
        size_t len = bytes - at < CHUNK ? (size_t)(bytes - at) : CHUNK;
        prng_fill(&noise, chunk, len);
        if (at == 0)
            memcpy(chunk, note, len < sizeof note - 1 ? len : sizeof note - 1);
        rc = env_file_write(file, at, &(struct bytes){ chunk, len }, 1, e);
    }
    free(chunk);
    /* some file systems allocate the blocks only now */
    return rc == ERR_OK ? env_file_sync(file, e) : rc;
}

/* Creates the file, or replaces a shorter one. The directory is not synced: if a power cut removes the file, the
 * next start creates it again. */
static err_t create_file(struct env *env, const char *path, uint64_t bytes, struct err *e)
{
    struct env_file *file = NULL;
    err_t rc =
        env_file_open(env, path, ENV_OPEN_WRITE | ENV_OPEN_CREATE | ENV_OPEN_TRUNCATE, &file, e);
    if (rc != ERR_OK)
        return rc;
    rc = write_content(file, bytes, e);
    env_file_close(file);
    /* A file that is too short would occupy space, and still not reserve enough. */
    if (rc != ERR_OK)
        (void)!env_remove(env, path, NULL);
    return rc;
}

static err_t shorten_or_remove(struct env *env, const char *path, uint64_t bytes, struct err *e)
{
    struct env_file *file = NULL;
    if (bytes == 0)
        return env_remove(env, path, e);
    err_t rc = env_file_open(env, path, ENV_OPEN_WRITE, &file, e);
    if (rc == ERR_OK)
        rc = env_file_truncate(file, bytes, e);
    env_file_close(file);
    return rc;
}

/* Sets `ret` to the size of a file, or to 0 if there is none. */
static err_t file_size(struct env *env, const char *path, uint64_t *ret, struct err *e)
{
    bool is_dir;
    *ret = 0;
    err_t rc = env_stat(env, path, &is_dir, ret, e);
    return rc == ERR_NOT_FOUND ? ERR_OK : rc;
}

void node_ballast_ensure(struct env *env, struct logger *log, const char *data_dir, uint64_t bytes,
                         uint32_t reserve_percent)
{
    char path[CONFIG_PATH_MAX + sizeof NODE_BALLAST_NAME + 1];
    struct err e = { 0 };
    uint64_t available = 0, total = 0, current_bytes = 0;
    snprintf(path, sizeof path, "%s/%s", data_dir, NODE_BALLAST_NAME);
    err_t rc = file_size(env, path, &current_bytes, &e);
    if (rc == ERR_OK)
        rc = env_disk_free(env, data_dir, &available, &total, &e);
    if (bytes > total / 100)
        bytes = total / 100;
    /* true if reserve_percent of the disk is still free after a file of `bytes` has replaced the current one */
    bool fits = available + current_bytes >= bytes + total / 100 * reserve_percent;
    if (rc == ERR_OK && current_bytes > bytes)
        rc = shorten_or_remove(env, path, bytes, &e);
    else if (rc == ERR_OK && current_bytes < bytes && fits)
        rc = create_file(env, path, bytes, &e);
    else if (rc == ERR_OK && current_bytes < bytes)
        logger_warn(log, "no room for the ballast: a full disk would be hard to recover from",
                    logger_u64("ballast_bytes", bytes), logger_u64("available_bytes", available));
    if (rc != ERR_OK)
        logger_warn(log, "could not create or resize the ballast file", logger_text("path", path),
                    logger_err(&e));
}
