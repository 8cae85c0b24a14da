#include "backup_chain.h"

#include <errno.h>
#include <fcntl.h>
#include <inttypes.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>
#include <time.h>
#include <unistd.h>

#include "backup_moment.h"
#include "base/must.h"
#include "progress.h"
#include "repository/repository.h"
#include "repository/sealed.h"

struct file {
    char *name;
    struct sealed *sealed; /* of a repository: it is read instead of source.fd */
    struct backup_source source;
    off_t begin; /* offset of the backup's first byte; -1: a pipe, which can be read only once */
    struct backup_reader *reader;
    struct backup_selection selection;
};

struct backup_chain {
    struct cli *cli;
    int count, current;           /* number of files; index of the one that is being read */
    struct buf kept;              /* copy of those rows of a block that no later file replaces */
    uint64_t rows;                /* number of rows that were returned */
    uint64_t earlier_bytes;       /* size of the files before `current` */
    struct backup_moment *moment; /* the changes after the last file; NULL: none */
    uint32_t selected;            /* the only namespace whose rows are returned; 0: all are */
    struct backup_sums *selected_sums; /* of its rows so far */
    bool checks_indexes;
    struct file files[];
};

void backup_format_stamp(uint64_t stamp, char out[BACKUP_TIME_MAX])
{
    uint64_t ms = stamp >> 16; /* without the logical counter */
    time_t s = (time_t)(ms / 1000);
    struct tm tm;
    char text[24];
    gmtime_r(&s, &tm);
    strftime(text, sizeof text, "%Y-%m-%dT%H:%M:%S", &tm);
    snprintf(out, BACKUP_TIME_MAX, "%s.%03uZ", text, (unsigned)(ms % 1000));
}

int backup_error(struct cli *cli, const char *name, const struct err *e)
{
    /* These errors say nothing about the backup. */
    if (e->code == ERR_UNAVAILABLE || e->code == ERR_DEADLINE_EXCEEDED)
        return cli_fail(cli, CLI_FAILED, "%s: %s", name, e->msg);
    return e->code == ERR_CANCELLED          ? cli_fail(cli, CLI_INTERRUPTED, "interrupted")
           : e->code == ERR_INVALID_ARGUMENT ? cli_fail(cli, CLI_USAGE, "%s: %s", name, e->msg)
                                             : cli_fail(cli, CLI_NO, "%s: %s", name, e->msg);
}

/* ---- Opening ------------------------------------------------------------------------------ */

err_t backup_read_fd(void *user, void *to, size_t len, size_t *got, struct err *e)
{
    struct backup_source *source = user;
    ssize_t n;
    do
        n = read(source->fd, to, len);
    while (n < 0 && errno == EINTR && !*source->interrupted);
    if (n < 0)
        return errno == EINTR ? err_set(e, ERR_CANCELLED, "interrupted")
                              : err_errno(e, errno, "could not read the backup");
    *got = (size_t)n;
    return ERR_OK;
}

int backup_open(struct cli *cli, const char *name, struct backup_source *ret)
{
    ret->interrupted = cli_catch_interrupts(cli, /* and_sigterm */ false);
    ret->fd = strcmp(name, "-") == 0 ? fileno(cli->in) : open(name, O_RDONLY | O_CLOEXEC);
    struct stat st;
    if (ret->fd < 0 || fstat(ret->fd, &st) != 0)
        return cli_fail(cli, CLI_USAGE, "could not open %s: %s", name, strerror(errno));
    ret->size = S_ISREG(st.st_mode) ? (uint64_t)st.st_size : 0;
    return CLI_OK;
}

void backup_close(const struct cli *cli, const struct backup_source *source)
{
    if (source->fd >= 0 && source->fd != fileno(cli->in))
        close(source->fd);
}

static err_t read_file(void *user, void *to, size_t len, size_t *got, struct err *e)
{
    struct file *f = user;
    return f->sealed != NULL ? sealed_read(f->sealed, to, len, got, e)
                             : backup_read_fd(&f->source, to, len, got, e);
}

static err_t seek_file(void *user, uint64_t offset, struct err *e)
{
    struct file *f = user;
    if (f->sealed != NULL)
        return sealed_seek(f->sealed, offset, e);
    return lseek(f->source.fd, f->begin + (off_t)offset, SEEK_SET) >= 0
               ? ERR_OK
               : err_errno(e, errno, "could not read the backup");
}

int backup_chain_select(struct backup_chain *c, uint32_t ns)
{
    struct file *last = &c->files[c->count - 1];
    struct err e = { 0 };
    c->selected = 0;
    for (int i = c->count - 1; i >= 0; i--) {
        struct file *f = &c->files[i];
        uint64_t size =
            f->sealed != NULL ? sealed_size(f->sealed) : f->source.size - (uint64_t)f->begin;
        if (backup_reader_select(f->reader, ns, seek_file, size, &f->selection, &e) != ERR_OK)
            return backup_error(c->cli, f->name, &e);
        if (f->sealed != NULL)
            sealed_pause(f->sealed);
        if (!last->selection.has_index)
            return CLI_OK;
    }
    c->selected = ns;
    backup_sums_free(c->selected_sums);
    c->selected_sums = backup_sums_new(backup_reader_head(last->reader)->sums_key);
    return CLI_OK;
}

int backup_chain_rewind(struct backup_chain *c)
{
    struct err e = { 0 };
    c->current = 0;
    c->rows = c->earlier_bytes = 0;
    for (int i = 0; i < c->count; i++) {
        struct file *f = &c->files[i];
        if (f->sealed != NULL)
            sealed_rewind(f->sealed);
        else if (f->begin >= 0 && lseek(f->source.fd, f->begin, SEEK_SET) != f->begin)
            return cli_fail(c->cli, CLI_FAILED, "could not read %s again", f->name);
        backup_reader_free(f->reader);
        f->reader = NULL;
        if (backup_reader_new(read_file, f, &f->reader, &e) != ERR_OK)
            return backup_error(c->cli, f->name, &e);
        if (f->sealed != NULL) /* its turn may come hours later */
            sealed_pause(f->sealed);
    }
    return c->selected != 0 ? backup_chain_select(c, c->selected) : CLI_OK;
}

/* Checks file `i`. File 0 must be a full backup, and any other one an incremental backup with the changes since the
 * file before it. */
static int check_place_in_chain(const struct backup_chain *c, int i)
{
    const struct backup_head *head = backup_reader_head(c->files[i].reader), *previous;
    const char *name = c->files[i].name;
    char since[BACKUP_TIME_MAX];
    backup_format_stamp(head->since_stamp, since);
    if (i == 0)
        return head->since == 0
                   ? CLI_OK
                   : cli_fail(c->cli, CLI_NO,
                              "%s has only what has changed since %s: name the full backup first, "
                              "then all that follow it",
                              name, since);
    previous = backup_reader_head(c->files[i - 1].reader);
    if (head->since == 0)
        return cli_fail(c->cli, CLI_NO, "%s is a full backup: it can only be the first file", name);
    if (!bytes_equal(head->cluster, previous->cluster))
        return cli_fail(c->cli, CLI_NO, "%s and %s are from different clusters", name,
                        c->files[i - 1].name);
    if (head->since != previous->id || !bytes_equal(head->sums_key, previous->sums_key))
        return cli_fail(c->cli, CLI_NO,
                        "%s is not based on %s, but on a backup from %s: list all backups, oldest "
                        "first",
                        name, c->files[i - 1].name, since);
    return CLI_OK;
}

/* Reads the heads and checks their order, unless `code` is an error. Closes `c` after any error. */
static int finish_opening(struct backup_chain *c, int code, bool allow_incremental,
                          struct backup_chain **ret)
{
    if (code == CLI_OK)
        code = backup_chain_rewind(c); /* makes the readers */
    for (int i = 0; i < c->count && code == CLI_OK && !(allow_incremental && c->count == 1); i++)
        code = check_place_in_chain(c, i);
    if (code == CLI_OK)
        *ret = c;
    else
        backup_chain_close(c);
    return code;
}

int backup_chain_open_sealed(struct cli *cli, const struct value *streams,
                             struct backup_chain **ret)
{
    struct backup_chain *c = must_calloc(1, sizeof *c + streams->count * sizeof c->files[0]);
    c->cli = cli;
    for (const struct value *s = streams->items; s < streams->items + streams->count; s++) {
        struct file *f = &c->files[c->count++];
        struct bytes name = value_get_bytes(s, "name", BYTES(""));
        f->name = must_format("%.*s", (int)name.len, (const char *)name.data);
        f->source = (struct backup_source){ .fd = -1,
                                            .size = value_get_u64(s, "bytes", 0),
                                            .interrupted = cli_catch_interrupts(
                                                cli, /* and_sigterm */ false) };
        f->sealed = sealed_new(s, cli->host, f->source.interrupted);
    }
    return finish_opening(c, CLI_OK, /* allow_incremental */ false, ret);
}

static int open_repository(struct cli *cli, char **names, int count, struct backup_chain **ret)
{
    struct value found = { 0 };
    bool restores = strcmp(cli->command->name, "restore") == 0;
    int code = repository_run(cli, restores ? "find_moment" : "find", count, names, &found);
    const struct value *streams = value_get(&found, "streams"); /* NULL: `found` is that list */
    if (code == CLI_OK)
        code = backup_chain_open_sealed(cli, streams != NULL ? streams : &found, ret);
    if (code == CLI_OK && streams != NULL)
        (*ret)->moment = backup_moment_new(cli, names[0], &found);
    value_put_nil(&found);
    return code;
}

int backup_chain_open(struct cli *cli, char **names, int count, bool allow_incremental,
                      struct backup_chain **ret)
{
    if (repository_is_meant(cli, names[0]))
        return open_repository(cli, names, count, ret);
    struct backup_chain *c = must_calloc(1, sizeof *c + (size_t)count * sizeof c->files[0]);
    int code = CLI_OK;
    c->cli = cli;
    for (int i = 0; i < count && code == CLI_OK; i++) {
        struct file *f = &c->files[i];
        f->name = must_format("%s", names[i]);
        code = backup_open(cli, f->name, &f->source);
        c->count++;
        f->begin = code == CLI_OK && f->source.size > 0 ? lseek(f->source.fd, 0, SEEK_CUR) : -1;
        if (code == CLI_OK && count > 1 && f->begin < 0)
            code = cli_fail(cli, CLI_USAGE,
                            "%s is not a regular file: a chain of backups is read "
                            "twice, so pipes cannot be used",
                            f->name);
    }
    return finish_opening(c, code, allow_incremental, ret);
}

void backup_chain_close(struct backup_chain *c)
{
    if (c == NULL)
        return;
    for (int i = 0; i < c->count; i++) {
        backup_reader_free(c->files[i].reader);
        backup_close(c->cli, &c->files[i].source);
        sealed_free(c->files[i].sealed);
        free(c->files[i].name);
    }
    backup_moment_free(c->moment);
    backup_sums_free(c->selected_sums);
    buf_free(&c->kept);
    free(c);
}

/* ---- Reading ------------------------------------------------------------------------------ */

/* Returns true if a later incremental backup replaces this row. Rows are hashed into groups, and an incremental backup
 * replaces every group that has changed as a whole (backup/row_sums.h). */
static bool is_replaced(const struct backup_chain *c, const struct backup_row *row)
{
    for (int i = c->current + 1; i < c->count; i++)
        if (backup_sums_changed(backup_reader_head(c->files[i].reader)->changed, row))
            return true;
    return false;
}

/* Compares the rows of the selected namespace with their checksum in the last file. */
static int check_selected(const struct backup_chain *c)
{
    const struct file *last = &c->files[c->count - 1];
    const struct backup_sum sum = backup_sums_of_namespace(c->selected_sums, c->selected);
    return memcmp(&sum, &last->selection.sum, sizeof sum) == 0
               ? CLI_OK
               : cli_fail(
                     c->cli, CLI_NO,
                     "%s: the rows of the namespace do not match their checksum, so %s damaged",
                     last->name, c->count > 1 ? "this file or an earlier one is" : "the file is");
}

static int rows_of_files(struct backup_chain *c, struct bytes *rows, bool *end)
{
    struct file *f = &c->files[c->current];
    struct err e = { 0 };
    struct bytes in;
    struct backup_row row;
    bool file_ended = false, is_last_file = c->current + 1 == c->count;
    *end = false;
    if (backup_reader_rows(f->reader, &in, &file_ended, &e) != ERR_OK)
        return backup_error(c->cli, f->name, &e);
    *rows = BYTES("");
    if (file_ended) {
        *end = is_last_file;
        if (!is_last_file) {
            if (c->checks_indexes && backup_reader_check_index(f->reader, NULL, &e) != ERR_OK)
                return backup_error(c->cli, f->name, &e);
            c->earlier_bytes += backup_reader_bytes(f->reader);
            backup_reader_free(f->reader); /* it may hold much memory */
            f->reader = NULL;
            c->current++;
        }
        return *end && c->selected != 0 ? check_selected(c) : CLI_OK;
    }
    /* Rows of the last file are returned as they are, because no later file can replace them. For an earlier file, the
     * rows that are still current are copied to `kept` and returned from there. */
    bool is_final = is_last_file && c->moment == NULL && c->selected == 0;
    *rows = in;
    buf_clear(&c->kept);
    for (struct bytes before = in; backup_row_take(&in, &row); before = in) {
        if ((c->selected != 0 && row.ns != c->selected) || is_replaced(c, &row))
            continue;
        if (c->selected != 0)
            backup_sums_add(c->selected_sums, bytes_from(before.data, before.len - in.len));
        if (c->moment != NULL && backup_moment_replaces(c->moment, &row))
            continue;
        c->rows++;
        if (!is_final)
            must(backup_row_put(&c->kept, &row));
    }
    if (!is_final)
        *rows = buf_bytes(&c->kept);
    return CLI_OK;
}

int backup_chain_rows(struct backup_chain *c, struct bytes *rows, bool *end)
{
    if (c->moment == NULL || !backup_moment_has_rows(c->moment))
        return rows_of_files(c, rows, end);
    buf_clear(&c->kept);
    int code = backup_moment_rows(c->moment, &c->kept);
    *rows = buf_bytes(&c->kept);
    *end = false;
    return code;
}

static const struct backup_head *last_head(const struct backup_chain *c)
{
    return backup_reader_head(c->files[c->count - 1].reader);
}

/* Compares the checksums of the rows that were read with those in the last file. */
static int check_sums(const struct backup_chain *c, const struct backup_sums *sums)
{
    struct buf changed = { 0 }; /* bitmap of the groups of rows whose checksums differ */
    bool same = true;
    backup_sums_compare(sums, backup_chain_sums(c), &changed);
    for (size_t i = 0; i < changed.len; i++)
        same = same && changed.data[i] == 0;
    buf_free(&changed);
    return same ? CLI_OK
                : cli_fail(c->cli, CLI_NO,
                           "the combined rows of these backups do not match the checksums of the "
                           "last one: restore only the full backup");
}

int backup_chain_check(struct backup_chain *c)
{
    struct progress progress;
    struct bytes rows;
    bool end = false;
    int code = CLI_OK;
    /* If there are several files, their combined rows must match the checksums in the last file. A single file needs no
     * such comparison, and a selected namespace has its own. */
    const struct backup_head *head = last_head(c);
    bool compares_sums = c->count > 1 && c->selected == 0;
    bool has_index_sums = c->checks_indexes && head->since == 0 && head->sums_key.len > 0;
    struct backup_sums *sums =
        compares_sums || has_index_sums ? backup_sums_new(head->sums_key) : NULL;
    progress_begin(&progress, c->cli->err, backup_chain_size(c));
    while (code == CLI_OK && !end) {
        code = backup_chain_interrupted(c) ? cli_fail(c->cli, CLI_INTERRUPTED, "interrupted")
                                           : rows_of_files(c, &rows, &end);
        if (code == CLI_OK && sums != NULL)
            backup_sums_add(sums, rows);
        progress_update(&progress, backup_chain_bytes(c), c->rows);
    }
    progress_end(&progress);
    if (code == CLI_OK && compares_sums)
        code = check_sums(c, sums);
    const struct file *last = &c->files[c->count - 1];
    struct err e = { 0 };
    if (code == CLI_OK && c->checks_indexes &&
        backup_reader_check_index(last->reader, sums, &e) != ERR_OK)
        code = backup_error(c->cli, last->name, &e);
    backup_sums_free(sums);
    return code;
}

int backup_chain_verify(struct backup_chain *c)
{
    c->checks_indexes = true;
    return backup_chain_check(c);
}

bool backup_chain_is_repeatable(const struct backup_chain *c)
{
    return c->files[0].begin >= 0;
}

int backup_chain_open_checked(struct cli *cli, char **names, int count, struct backup_chain **ret)
{
    struct backup_chain *c;
    int code = backup_chain_open(cli, names, count, /* allow_incremental */ true, &c);
    if (code != CLI_OK)
        return code;
    code = backup_chain_check(c);
    if (code == CLI_OK)
        *ret = c;
    else
        backup_chain_close(c);
    return code;
}

/* ---- Properties --------------------------------------------------------------------------- */

const struct backup_head *backup_chain_head(const struct backup_chain *c)
{
    return c->moment != NULL ? backup_moment_head(c->moment) : last_head(c);
}

struct bytes backup_chain_sums(const struct backup_chain *c)
{
    return backup_reader_sums(c->files[c->count - 1].reader);
}

uint64_t backup_chain_size(const struct backup_chain *c)
{
    uint64_t size = 0;
    for (int i = 0; i < c->count; i++)
        size += c->selected != 0 ? c->files[i].selection.bytes : c->files[i].source.size;
    return size;
}

uint64_t backup_chain_bytes(const struct backup_chain *c)
{
    return c->earlier_bytes + backup_reader_bytes(c->files[c->current].reader);
}

uint64_t backup_chain_row_count(const struct backup_chain *c)
{
    return c->rows;
}

bool backup_chain_interrupted(const struct backup_chain *c)
{
    return *c->files[0].source.interrupted;
}
