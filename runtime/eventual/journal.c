#include "eventual/journal.h"

#include <assert.h>
#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>

#include "base/codec.h"
#include "base/crc32c.h"
#include "base/must.h"

enum {
    FILE_HEAD = 32,
    BATCH_HEAD = 16,
    ALIGNMENT = 8,
    FILE_BYTES = 4 << 20, /* a file of this size is full */
    WRITES_MAX = 16 << 20,
    SPARE_BYTES = 512 << 10, /* zeros that write_batch() preallocates after a batch */
    FILE_MAX = FILE_BYTES + BATCH_HEAD + WRITES_MAX + SPARE_BYTES,
    PATH_LEN = 4200,
    /* The numbers of two batches in one file differ by less than this. */
    BATCH_NUMBER_GAP_MAX = 1 << 20,
};
static const char magic[] = "flotevt1";

struct eventual_journal {
    struct env *env;
    char *data_dir, *dir;
    struct env_file *file; /* the current file; NULL: the next write begins a file */
    uint64_t file_id,      /* number of the newest file */
        offset,            /* where the next batch begins in the current file */
        size,              /* length of the current file, including the zeros at its end */
        salt;              /* from the head of the current file */
    uint64_t next_batch;   /* number of the next batch */
    bool has_dir;          /* `dir` exists, and this process has synced its parent directory */
};

static void path_of(const struct eventual_journal *j, uint64_t file, char out[PATH_LEN])
{
    snprintf(out, PATH_LEN, "%s/%016" PRIx64 ".log", j->dir, file);
}

/* ---- Batches ------------------------------------------------------------------------------ */

static size_t padding(size_t len)
{
    return (ALIGNMENT - len % ALIGNMENT) % ALIGNMENT;
}

static uint32_t batch_crc(uint64_t salt, uint64_t number, struct bytes writes)
{
    uint8_t head[20];
    store_u64(head, salt);
    store_u32(head + 8, (uint32_t)writes.len);
    store_u64(head + 12, number);
    return crc32c(crc32c(0, bytes_from(head, sizeof head)), writes);
}

/* Reads the batch at the start of `in`. False: there is no valid one. */
static bool batch_read(struct bytes in, uint64_t salt, uint64_t *number, struct bytes *writes)
{
    uint32_t len, crc;
    return take_u32(&in, &len) && take_u32(&in, &crc) && take_u64(&in, number) && len > 0 &&
           take_bytes(&in, len, writes) && batch_crc(salt, *number, *writes) == crc;
}

err_t eventual_journal_add(struct buf *writes, struct bytes body)
{
    uint8_t *at = buf_reserve(writes, 4 + body.len);
    if (at == NULL)
        return ERR_NOMEM;
    put_u32(&at, (uint32_t)body.len);
    put_bytes(&at, body);
    writes->len += 4 + body.len;
    return ERR_OK;
}

bool eventual_journal_take(struct bytes *writes, struct bytes *body)
{
    uint32_t len;
    return take_u32(writes, &len) && take_bytes(writes, len, body);
}

/* ---- Reading ------------------------------------------------------------------------------ */

/* The state of eventual_journal_open() while it reads the files, oldest first. */
struct reading {
    struct eventual_journal *journal;
    err_t (*each)(void *user, uint64_t file, struct bytes body);
    void *user;
    struct err *e;
    uint64_t file; /* number of the last file that was read; 0: none yet */
    uint64_t next; /* number that the first batch of the next file must have */
    size_t end;    /* offset in `file` at which its last batch ends */
};

/* Returns true if a valid batch follows the invalid batch with the number `invalid_number`. `in`: the bytes to search.
 * To save time, computes a checksum only where the batch number is plausible: above `invalid_number`, by less
 * than BATCH_NUMBER_GAP_MAX. */
static bool has_valid_batch(struct bytes in, uint64_t salt, uint64_t invalid_number)
{
    uint64_t number;
    struct bytes writes;
    for (; in.len >= BATCH_HEAD; in = bytes_from(in.data + ALIGNMENT, in.len - ALIGNMENT)) {
        number = load_u64(in.data + 8); /* it follows the batch's length and checksum */
        if (number > invalid_number && number - invalid_number < BATCH_NUMBER_GAP_MAX &&
            batch_read(in, salt, &number, &writes))
            return true;
    }
    return false;
}

static err_t report_damage(const struct reading *r, const char *path, size_t offset)
{
    return err_set(
        r->e, ERR_DATA_LOSS,
        "\"%s\" is damaged at offset %zu: acknowledged writes of eventual namespaces may be lost. Move the "
        "file away to start without them",
        path, offset);
}

/* Checks that no batch is missing between the previous file, if that still exists, and `file`. `first` is the number of
 * the first batch of `file`. A gap is damage of the previous file, and cannot be a torn write: all its batches were
 * synced before `file` was created. */
static err_t check_file_before(const struct reading *r, uint64_t file, uint64_t first)
{
    char path[PATH_LEN];
    if (r->file == 0 || file != r->file + 1 || first == r->next)
        return ERR_OK;
    path_of(r->journal, r->file, path);
    return report_damage(r, path, r->end);
}

/* Calls each() for every write of the file, up to the first invalid batch. If a valid batch follows that one, the file
 * is damaged. `all` is the content of the file. Sets `*has_batch` if the file has a valid batch. */
static err_t read_batches(struct reading *r, uint64_t file, const char *path, struct bytes all,
                          bool *has_batch)
{
    struct bytes in = bytes_from(all.data + FILE_HEAD, all.len - FILE_HEAD), writes, body;
    /* the head has the salt at offset 8, and the number of the first batch at offset 16 */
    uint64_t salt = load_u64(all.data + 8), next = load_u64(all.data + 16), number;
    while (batch_read(in, salt, &number, &writes) && number == next) {
        size_t len = BATCH_HEAD + writes.len + padding(writes.len);
        while (writes.len > 0) {
            if (!eventual_journal_take(&writes, &body))
                return report_damage(r, path, (size_t)(in.data - all.data));
            err_t rc = r->each(r->user, file, body);
            if (rc != ERR_OK)
                return err_wrap(r->e, rc, "could not read \"%s\"", path);
        }
        *has_batch = true;
        next = number + 1;
        in = len < in.len ? bytes_from(in.data + len, in.len - len) : (struct bytes){ 0 };
    }
    if (next > r->journal->next_batch)
        r->journal->next_batch = next;
    r->file = file;
    r->next = next;
    r->end = all.len - in.len;
    bool valid_follows =
        in.len > ALIGNMENT &&
        has_valid_batch(bytes_from(in.data + ALIGNMENT, in.len - ALIGNMENT), salt, next);
    return valid_follows ? report_damage(r, path, (size_t)(in.data - all.data)) : ERR_OK;
}

/* Reads a file, and removes it if it has no batch. A file that is longer than its head must have a valid head, because
 * the head was synced before the first batch was written. */
static err_t read_file(struct reading *r, uint64_t file)
{
    struct eventual_journal *j = r->journal;
    char path[PATH_LEN];
    struct buf all = { 0 };
    bool has_batch = false;
    path_of(j, file, path);
    err_t rc = env_read_file(j->env, path, FILE_MAX, &all, r->e);
    if (rc == ERR_OK && all.len > FILE_HEAD) {
        /* the head: magic at offset 0, salt at 8, number of the first batch at 16, checksum of these at 24 */
        bool head_is_valid = memcmp(all.data, magic, 8) == 0 &&
                             crc32c(0, bytes_from(all.data, 24)) == load_u32(all.data + 24);
        rc = head_is_valid ? check_file_before(r, file, load_u64(all.data + 16))
                           : report_damage(r, path, 0);
        if (rc == ERR_OK)
            rc = read_batches(r, file, path, buf_bytes(&all), &has_batch);
    }
    buf_free(&all);
    if (rc == ERR_OK && !has_batch)
        rc = env_remove(j->env, path, r->e);
    return rc;
}

/* Called for each name in the journal's folder. Reads the file if it belongs to the journal. */
static err_t read_dir_entry(void *user, const char *name, bool is_dir)
{
    struct reading *r = user;
    char *end;
    uint64_t file = strtoull(name, &end, 16);
    if (is_dir || end != name + 16 || strcmp(end, ".log") != 0 || file == 0)
        return ERR_OK; /* not a file of ours */
    if (file > r->journal->file_id)
        r->journal->file_id = file;
    return read_file(r, file);
}

/* Writes the batches of the last file again, and syncs them. The last batch may be only in the page cache: the previous
 * process was killed before the sync, or the sync failed. That batch must be durable before the next file begins.
 * Otherwise a power cut could lose it, and check_file_before() would report the gap as damage.
 *
 * A sync without the write is not enough: after a failed sync the kernel regards the pages as clean. */
static err_t rewrite_last_file(const struct reading *r)
{
    struct env *env = r->journal->env;
    struct env_file *file;
    struct buf all = { 0 };
    char path[PATH_LEN];
    bool is_dir;
    uint64_t size;
    path_of(r->journal, r->file, path);
    if (r->file == 0 || env_stat(env, path, &is_dir, &size, NULL) == ERR_NOT_FOUND)
        return ERR_OK; /* there is no file, or it had no batch and was removed */
    err_t rc = env_read_file(env, path, FILE_MAX, &all, r->e);
    if (rc == ERR_OK)
        rc = env_file_open(env, path, ENV_OPEN_WRITE, &file, r->e);
    if (rc == ERR_OK) {
        struct bytes batches = bytes_from(all.data, r->end);
        rc = env_file_write(file, 0, &batches, 1, r->e);
        if (rc == ERR_OK)
            rc = env_file_sync(file, r->e);
        env_file_close(file);
    }
    buf_free(&all);
    return rc;
}

err_t eventual_journal_open(struct env *env, const char *data_dir,
                            err_t (*each)(void *user, uint64_t file, struct bytes body), void *user,
                            struct eventual_journal **ret, struct err *e)
{
    struct eventual_journal *j = must_calloc(1, sizeof *j);
    static const char name[] = "/eventual";
    size_t len = strlen(data_dir);
    bool is_dir;
    uint64_t size;
    j->data_dir = must_malloc(len + 1);
    j->dir = must_malloc(len + sizeof name);
    memcpy(j->data_dir, data_dir, len + 1);
    memcpy(j->dir, data_dir, len);
    memcpy(j->dir + len, name, sizeof name);
    j->env = env;
    j->next_batch = 1;
    struct reading r = { .journal = j, .each = each, .user = user, .e = e };
    err_t rc = env_stat(env, j->dir, &is_dir, &size, e);
    if (rc == ERR_OK)
        rc = env_dir_list(env, j->dir, read_dir_entry, &r, e);
    else if (rc == ERR_NOT_FOUND)
        rc = ERR_OK; /* the first batch will create the folder */
    if (rc == ERR_OK)
        rc = rewrite_last_file(&r);
    if (rc != ERR_OK) {
        eventual_journal_close(j);
        return rc;
    }
    *ret = j;
    return ERR_OK;
}

void eventual_journal_close(struct eventual_journal *j)
{
    if (j == NULL)
        return;
    env_file_close(j->file);
    free(j->data_dir);
    free(j->dir);
    free(j);
}

/* ---- Writing ------------------------------------------------------------------------------ */

/* Creates the journal's folder if it does not exist, and syncs its parent directory. */
static err_t make_dir(struct eventual_journal *j, struct err *e)
{
    if (j->has_dir)
        return ERR_OK;
    err_t rc = env_mkdir(j->env, j->dir, e);
    if (rc == ERR_OK || rc == ERR_ALREADY_EXISTS)
        rc = env_dir_sync(j->env, j->data_dir, e);
    j->has_dir = rc == ERR_OK;
    return rc;
}

/* Writes and syncs the head of a new file, and syncs the journal's folder. */
static err_t write_head(struct eventual_journal *j, struct err *e)
{
    uint8_t head[FILE_HEAD] = { 0 };
    struct bytes bytes = bytes_from(head, sizeof head);
    memcpy(head, magic, 8);
    store_u64(head + 8, j->salt);
    store_u64(head + 16, j->next_batch);
    store_u32(head + 24, crc32c(0, bytes_from(head, 24)));
    err_t rc = env_file_write(j->file, 0, &bytes, 1, e);
    if (rc == ERR_OK)
        rc = env_file_sync(j->file, e);
    return rc == ERR_OK ? env_dir_sync(j->env, j->dir, e) : rc;
}

void eventual_journal_end_file(struct eventual_journal *j)
{
    env_file_close(j->file);
    j->file = NULL;
}

/* Creates the next file. After an error a file without batches may remain; the next call replaces it. */
static err_t begin_file(struct eventual_journal *j, struct err *e)
{
    char path[PATH_LEN];
    err_t rc = make_dir(j, e);
    if (rc != ERR_OK)
        return rc;
    path_of(j, j->file_id + 1, path);
    rc = env_file_open(j->env, path,
                       ENV_OPEN_READ | ENV_OPEN_WRITE | ENV_OPEN_CREATE | ENV_OPEN_TRUNCATE,
                       &j->file, e);
    if (rc != ERR_OK)
        return rc;
    j->salt = env_random_u64(j->env);
    rc = write_head(j, e);
    if (rc != ERR_OK) {
        eventual_journal_end_file(j);
        return rc;
    }
    j->file_id++;
    j->offset = j->size = FILE_HEAD;
    return ERR_OK;
}

/* Called when writing a batch and the zeros after it has failed for lack of a resource, such as disk space. Reads the
 * batch back. ERR_OK: the batch is complete. A restart would replay it, so it must be treated as written.
 * ERR_DISK_FULL: the batch is incomplete, and a restart ignores it. */
static err_t check_partial_write(const struct eventual_journal *j, struct bytes writes,
                                 struct err *e)
{
    struct buf batch = { 0 };
    struct bytes found;
    uint64_t number;
    size_t len = BATCH_HEAD + writes.len, got;
    if (buf_reserve(&batch, len) == NULL)
        return err_set(e, ERR_IO, "no memory to read a batch that may be incomplete");
    err_t rc = env_file_read(j->file, j->offset, batch.data, len, &got, e);
    if (rc != ERR_OK)
        /* Never pass on a shortage: it would tell the caller that the batch was not written, which is unknown. */
        rc = ERR_IO;
    else if (!batch_read(bytes_from(batch.data, got), j->salt, &number, &found) ||
             number != j->next_batch)
        rc = err_set(e, ERR_DISK_FULL, "no room for a batch");
    buf_free(&batch);
    return rc;
}

/* Writes and syncs a batch. If the file must grow for it, about SPARE_BYTES of zeros are written after it. The next
 * batches replace these zeros: the size of the file stays the same, which makes their syncs faster. */
static err_t write_batch(struct eventual_journal *j, struct bytes writes, struct err *e)
{
    static const uint8_t zeros[SPARE_BYTES] = { 0 };
    uint8_t head[BATCH_HEAD];
    uint64_t end = j->offset + sizeof head + writes.len + padding(writes.len);
    bool extend = end > j->size;
    store_u32(head, (uint32_t)writes.len);
    store_u32(head + 4, batch_crc(j->salt, j->next_batch, writes));
    store_u64(head + 8, j->next_batch);
    /* ALIGNMENT is subtracted so that the padding and the spare zeros together fit into `zeros` */
    struct bytes iov[] = { bytes_from(head, sizeof head), writes,
                           bytes_from(zeros, padding(writes.len) +
                                                 (extend ? SPARE_BYTES - ALIGNMENT : 0)) };
    err_t rc = env_file_write(j->file, j->offset, iov, iov[2].len > 0 ? 3 : 2, e);
    bool partial = err_is_shortage(rc);
    if (partial)
        rc = check_partial_write(j, writes, e);
    if (rc == ERR_OK)
        rc = env_file_sync(j->file, e);
    if (rc != ERR_OK)
        return rc;
    if (extend)
        j->size = partial ? end : end + SPARE_BYTES - ALIGNMENT;
    j->offset = end;
    j->next_batch++;
    return ERR_OK;
}

err_t eventual_journal_write(struct eventual_journal *j, struct bytes writes, uint64_t *file,
                             struct err *e)
{
    assert(writes.len > 0 && writes.len <= WRITES_MAX);
    if (j->file != NULL && j->offset >= FILE_BYTES)
        eventual_journal_end_file(j);
    err_t rc = j->file == NULL ? begin_file(j, e) : ERR_OK;
    if (rc != ERR_OK)
        return err_wrap(e, rc, "could not begin a journal of eventual namespaces in \"%s\"",
                        j->dir);
    rc = write_batch(j, writes, e);
    if (rc != ERR_OK)
        return err_wrap(e, rc, "could not write the journal of eventual namespaces in \"%s\"",
                        j->dir);
    *file = j->file_id;
    return ERR_OK;
}

err_t eventual_journal_remove(struct eventual_journal *j, uint64_t file, struct err *e)
{
    char path[PATH_LEN];
    assert(file < j->file_id || j->file == NULL);
    path_of(j, file, path);
    err_t rc = env_remove(j->env, path, e);
    return rc == ERR_NOT_FOUND ? ERR_OK : rc;
}

err_t eventual_journal_sync_removals(struct eventual_journal *j, struct err *e)
{
    return env_dir_sync(j->env, j->dir, e);
}
