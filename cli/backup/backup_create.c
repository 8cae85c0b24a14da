/* flotilla backup create: writes a backup of the whole cluster into a file (backup/file.h).
 *
 *   BackupBegin --> backup_fetch.h --> threads: sums, zstd --> "FILE.partial" --complete, synced--> "FILE"
 *
 * The backup shows the cluster at one moment: the stores keep their rows as of that moment while the command reads
 * them. If a store loses these rows, for example by a restart, or they are damaged, the command starts over with a new
 * moment. */
#include <ctype.h>
#include <errno.h>
#include <fcntl.h>
#include <inttypes.h>
#include <stdlib.h>
#include <string.h>
#include <sys/file.h>
#include <sys/random.h>
#include <sys/stat.h>
#include <unistd.h>

#include "backup_chain.h"
#include "backup_disk.h"
#include "backup_fetch.h"
#include "backup_job.h"
#include "backup_live.h"
#include "backup_settings.h"
#include "base/codec.h"
#include "base/container.h"
#include "model/mode.h"
#include "base/must.h"
#include "client/call.h"
#include "decode/message.h"
#include "net/method.h"
#include "new_file.h"
#include "progress.h"
#include "proto/backuppb.h"
#include "repository/repository.h"
#include "repository/sealed.h"

enum {
    BLOCKS = 4,       /* how many are hashed and compressed at the same time */
    BEGIN_MS = 60000, /* time limit of BackupBegin */
    ATTEMPTS = 5,     /* how many times the command tries to write the file */
    /* It tries more often while it finds further damaged replicas: each of them gives up its leadership. */
    ATTEMPTS_WITH_DAMAGE = 30,
    RETRY_MS = 500, /* pause before the second attempt; it doubles up to eight times that */
};

/* ---- Files -------------------------------------------------------------------------------- */

/* The file into which the backup is written. */
struct target {
    const char *name; /* "-": standard output */
    /* The path "FILE.partial". NULL before the file is opened, after it is renamed, and for standard output. */
    char *partial;
    char *beside; /* the path "FILE.incomplete", if the backup was given that name; else NULL */
    int fd;       /* -1: not open */
    struct backup_disk disk; /* its `fd` is -1 for standard output and S3 */
    struct sealed *sealed;   /* the stream into a repository; `fd` is then its folder */
    const volatile sig_atomic_t *interrupted; /* set by Ctrl-C */
};

/* Writes a part of the backup, for the backup_writer. `user` is a struct target. */
static err_t write_target(void *user, struct bytes bytes, struct err *e)
{
    const struct target *t = user;
    err_t rc = backup_disk_check(&t->disk, t->name, bytes.len, e);
    if (rc != ERR_OK && t->sealed != NULL && t->disk.store == 0)
        return err_set(e, rc,
                       "the disk of %s is nearly full: add space, or run flotilla backup prune",
                       t->name);
    if (rc != ERR_OK)
        return rc;
    if (t->sealed != NULL)
        return sealed_write(t->sealed, bytes, e);
    while (bytes.len > 0) {
        if (*t->interrupted) /* Ctrl-C may cause a short write() instead of EINTR */
            return err_set(e, ERR_CANCELLED, "interrupted: there is no backup");
        ssize_t n = write(t->fd, bytes.data, bytes.len);
        if (n < 0 && errno == EINTR)
            continue;
        if (n < 0)
            return err_errno(e, errno, "could not write the backup");
        bytes = bytes_from(bytes.data + n, bytes.len - (size_t)n);
    }
    /* One long sync at the end would delay the log of a node on the same disk. That sync reports any error. */
    if (t->partial != NULL)
        (void)sync_file_range(t->fd, 0, 0, SYNC_FILE_RANGE_WRITE);
    return ERR_OK;
}

/* Returns true if it is safe to write to the path `name`: the file does not exist, is empty, or is itself a backup. */
static bool may_replace(const char *name)
{
    char magic[4] = ""; /* the first bytes of a backup are "FKB1" */
    int fd = open(name, O_RDONLY | O_CLOEXEC | O_NONBLOCK);
    if (fd < 0)
        return errno == ENOENT;
    struct stat st;
    bool regular = fstat(fd, &st) == 0 && S_ISREG(st.st_mode);
    ssize_t n = regular ? read(fd, magic, sizeof magic) : -1;
    close(fd);
    return n == 0 || (n == sizeof magic && memcmp(magic, "FKB1", sizeof magic) == 0);
}

int backup_lock(int fd, const char *name)
{
    struct stat opened, named;
    if (flock(fd, LOCK_EX | LOCK_NB) != 0 || fstat(fd, &opened) != 0)
        return errno;
    bool same =
        stat(name, &named) == 0 && opened.st_dev == named.st_dev && opened.st_ino == named.st_ino;
    return same ? 0 : ESTALE;
}

/* Opens and locks the file "FILE.partial". Returns -1 and sets errno if that fails. EWOULDBLOCK: another backup is
 * writing the file. */
static int open_partial(const char *name)
{
    int fd, error;
    do {
        fd = open(name, O_WRONLY | O_CREAT | O_CLOEXEC, 0600);
        error = fd < 0 ? errno : backup_lock(fd, name);
        if (fd >= 0 && error != 0)
            close(fd);
    } while (error == ESTALE && fd >= 0);
    errno = error;
    return error == 0 ? fd : -1;
}

/* Prints that the file `name` must not be overwritten, and returns the exit code. */
static int refuse_other_file(struct cli *cli, const char *name)
{
    struct stat file;
    if (stat(name, &file) == 0 && S_ISDIR(file.st_mode))
        return cli_fail(
            cli, CLI_USAGE,
            "%s is a folder: name a file, or use `flotilla backup run` for a repository", name);
    return cli_fail(cli, CLI_USAGE,
                    "%s exists and is not a backup: choose another name, or remove it", name);
}

/* Checks that the backup may get this name. Returns CLI_OK, or prints an error and returns the exit code. */
static int target_check(struct cli *cli, const char *name)
{
    if (strcmp(name, "-") == 0)
        return isatty(fileno(cli->out))
                   ? cli_usage(cli, "cannot write a binary backup to a terminal: give a file name")
                   : CLI_OK;
    if (cli_given(cli, "since") != NULL && access(name, F_OK) == 0)
        return cli_fail(cli, CLI_USAGE,
                        "%s exists, and may be one of the backups that this one needs: choose "
                        "another name, or remove it",
                        name);
    return may_replace(name) ? CLI_OK : refuse_other_file(cli, name);
}

/* Opens "FILE.partial" or standard output. Call it after catch_interrupts(): otherwise a signal can end the program
 * before target_close() has removed the incomplete file. Returns CLI_OK, or prints an error and returns the exit
 * code. */
static int target_open(struct cli *cli, struct target *t)
{
    if (t->sealed != NULL) {
        t->disk.fd = t->fd = open(t->name, O_RDONLY | O_DIRECTORY | O_CLOEXEC); /* fails for S3 */
        return CLI_OK;
    }
    if (strcmp(t->name, "-") == 0) {
        t->fd = fileno(cli->out);
        return CLI_OK;
    }
    char *partial = must_format("%s.partial", t->name);
    /* A killed backup may have left "FILE.partial" behind. Overwrite it only if it is empty or looks like a backup. */
    if (access(partial, F_OK) == 0 && !may_replace(partial)) {
        int code = refuse_other_file(cli, partial);
        free(partial);
        return code;
    }
    t->fd = open_partial(partial);
    if (t->fd >= 0) {
        t->partial = partial;
        t->disk.fd = t->fd;
        (void)fchmod(t->fd, 0600); /* the file may have existed; some file systems have no modes */
        return ftruncate(t->fd, 0) == 0
                   ? CLI_OK
                   : cli_fail(cli, CLI_FAILED, "could not write %s: %s", partial, strerror(errno));
    }
    int code = cli_fail(cli, CLI_USAGE, "could not write %s: %s", partial,
                        errno == EWOULDBLOCK ? "another backup writes it" : strerror(errno));
    free(partial);
    return code;
}

/* Syncs the complete file, renames it from "FILE.partial" to "FILE", and syncs its folder to make the rename durable.
 * Does nothing for standard output. */
static err_t target_finish(struct target *t, bool is_incomplete, struct err *e)
{
    struct stat older;
    if (t->partial == NULL)
        return ERR_OK;
    if (is_incomplete && stat(t->name, &older) == 0 && older.st_size > 0) {
        must(asprintf(&t->beside, "%s.incomplete", t->name) < 0 ? ERR_NOMEM : ERR_OK);
        t->name = t->beside;
    }
    bool is_renamed;
    int error = new_file_finish(t->fd, t->partial, t->name, &is_renamed);
    if (!is_renamed)
        return err_errno(e, error, "could not finish %s", t->name);
    free(t->partial);
    t->partial = NULL;
    return error == 0
               ? ERR_OK
               : err_errno(e, error, "%s is written, but its folder could not be synced", t->name);
}

/* Closes the file. Removes it if target_finish() has not renamed it. */
static void target_close(struct target *t)
{
    free(t->beside);
    if (t->partial != NULL)
        unlink(t->partial);
    if (strcmp(t->name, "-") != 0 && t->fd >= 0)
        close(t->fd);
    sealed_free(t->sealed);
    free(t->partial);
}

/* ---- Beginning a backup on the stores ----------------------------------------------------- */

struct backup {
    struct cli *cli;
    struct target target;
    bool whole; /* the file is written to its end, and has its final name */
    struct progress progress;
    volatile sig_atomic_t *interrupted;
    struct backup_chain *since; /* the file of --since, or NULL */
    /* the previous backup, and its checksums; id 0: this one is full */
    struct backup_head previous;
    struct bytes previous_sums;
    struct value *result;                    /* of backup_create_sealed(), or NULL */
    uint8_t sums_key[BACKUP_SUMS_KEY_BYTES]; /* secret key of the checksums */
    struct backup_settings settings;

    /* State of the present attempt (attempt_reset()). */
    struct backup_head head;
    /* the response to BackupBegin, in `arena`; `head` and `namespaces` point into it. NULL: none yet */
    const PbBackupBeginResponse *begun;
    struct arena arena;
    struct backup_namespace namespaces[BACKUP_NAMESPACES_MAX];
    bool warned_of_lost_namespace; /* has_namespace() has warned about a lost namespace */
    /* cache for has_namespace(): the id of its last call, and the result */
    uint32_t last_namespace;
    bool has_last_namespace;
    struct backup_fetch *fetch;
    struct backup_sums *sums; /* checksums of all rows of the cluster */
    bool has_sums;            /* all rows have been added to `sums` */
    uint64_t live_rows;       /* of these (backup_live.h) */
    /* incremental backup: one bit for each group of rows (backup/row_sums.h); 1: it has changed, and is written */
    struct buf changed;
    /* NULL while an incremental backup reads all rows for the first time, to find out what has changed */
    struct backup_writer *writer;
    int code;             /* CLI_OK, or the exit code */
    bool read_failed;     /* a request for rows has failed; another attempt may succeed */
    char read_error[300]; /* if `read_failed`: the error */
    bool has_new_damage; /* that error is about damage, and not the same as in the attempt before */
};

static void give_up(struct backup *b, err_t rc, const char *why);

/* Fills b->head and b->namespaces from b->begun. */
static void take_begin_response(struct backup *b)
{
    const PbBackupBeginResponse *m = b->begun;
    b->head = (struct backup_head){ .id = m->id,
                                    .stamp = m->stamp,
                                    .created_ms = cli_wall_ms(b->cli),
                                    .cluster = from_pb(m->cluster_id),
                                    .program = BYTES("flotilla"),
                                    .namespaces = b->namespaces };
    b->target.disk.reserve_percent = m->disk_reserve_percent;
    for (size_t i = 0; i < m->n_namespaces && b->head.namespace_count < BACKUP_NAMESPACES_MAX;
         i++) {
        struct backup_namespace ns = backup_namespace_from(m->namespaces[i]);
        if (!m->namespaces[i]->restoring)
            b->namespaces[b->head.namespace_count++] = ns;
        else if (mode_parse(ns.mode).kind != MODE_DROPPED)
            cli_fail(b->cli, /* warning only */ 0,
                     "the backup lacks \"%.*s\": its restore has not ended", (int)ns.name.len,
                     (const char *)ns.name.data);
    }
}

/* Called with the response to BackupBegin. Keeps its content in `b`, or sets b->code. */
static void on_begin_response(void *user, int code, const char *message, struct flotilla_bytes body)
{
    struct backup *b = user;
    struct err e = { 0 };
    if (code != FLOTILLA_OK) {
        struct flotilla_error error = { .code = code };
        snprintf(error.message, sizeof error.message, "%s", message);
        b->code = cli_error(b->cli, &error);
        return;
    }
    b->begun = PB_DECODE(BackupBeginResponse, bytes_from(body.data, body.len), &b->arena, &e);
    if (b->begun != NULL)
        take_begin_response(b);
    else
        give_up(b, e.code, e.msg);
}

/* Returns the namespace with this id. NULL: the backup lacks it. */
static const struct backup_namespace *namespace_of(const struct backup *b, uint32_t id)
{
    for (size_t i = 0; i < b->head.namespace_count; i++)
        if (b->namespaces[i].id == id)
            return &b->namespaces[i];
    return NULL;
}

/* Warns if the backup lacks writes to eventual namespaces that the store has accepted, but no region leader has. */
static void warn_about_left_out(const struct backup *b, const PbBackupPart *p)
{
    struct buf key = { 0 };
    /* left_out_key: the namespace id (4 bytes), then the key */
    if (p->left_out == 0 || p->left_out_key.len < 4)
        return;
    const struct backup_namespace *ns = namespace_of(b, load_u32_be(p->left_out_key.data));
    text_escape(bytes_from(p->left_out_key.data + 4, p->left_out_key.len - 4), /* max */ 100, &key);
    cli_fail(b->cli, /* warning only */ 0,
             "store %" PRIu64
             " has accepted writes to eventual namespaces that their regions refuse, so the backup "
             "lacks them: %" PRIu64
             ", among them the key \"%.*s\" of \"%.*s\" (%s). The log of this store says what "
             "to do",
             p->store, p->left_out, (int)key.len, (const char *)key.data,
             ns != NULL ? (int)ns->name.len : 1, ns != NULL ? (const char *)ns->name.data : "?",
             p->left_out_code != FLOTILLA_OK ? flotilla_code_name((int)p->left_out_code)
                                             : "no leader is known");
    buf_free(&key);
}

/* Prints a warning for each store that did not answer, if there are eventual namespaces: such a store may have accepted
 * writes to them that no other store has yet. Also prints the warnings of warn_about_left_out(). */
static void warn_about_missing_writes(const struct backup *b)
{
    bool has_eventual = false;
    for (size_t i = 0; i < b->head.namespace_count; i++)
        has_eventual = has_eventual || mode_parse(b->namespaces[i].mode).kind == MODE_EVENTUAL;
    for (size_t i = 0; i < b->begun->n_parts && has_eventual; i++)
        if (b->begun->parts[i]->missing)
            cli_fail(b->cli, /* warning only */ 0,
                     "store %" PRIu64
                     " does not answer: writes to eventual namespaces that only it "
                     "has are missing",
                     b->begun->parts[i]->store);
    for (size_t i = 0; i < b->begun->n_parts; i++)
        warn_about_left_out(b, b->begun->parts[i]);
}

/* ---- Rows --------------------------------------------------------------------------------- */

/* Returns true if the cluster has named the namespace, even as one that the backup leaves out. */
static bool is_known(const struct backup *b, uint32_t id)
{
    for (size_t i = 0; i < b->begun->n_namespaces; i++)
        if (b->begun->namespaces[i]->id == id)
            return true;
    return id == 0; /* the system's */
}

/* Returns true if the backup includes the namespace `id`. Regions may also hold rows of namespaces that are being
 * restored, are dropped, or were lost in `flotilla recover`. Warns once about a lost one. */
static bool has_namespace(struct backup *b, uint32_t id)
{
    if (id == b->last_namespace) /* most rows are of the same namespace as the row before */
        return b->has_last_namespace;
    b->last_namespace = id;
    b->has_last_namespace = namespace_of(b, id) != NULL;
    if (!b->has_last_namespace && !b->warned_of_lost_namespace && !is_known(b, id)) {
        b->warned_of_lost_namespace = true;
        cli_fail(
            b->cli, /* warning only */ 0,
            "the backup lacks the keys of namespace %u, which the cluster has lost in a recovery",
            id);
    }
    return b->has_last_namespace;
}

/* Drops from `*rows` the rows that do not belong in the file: rows of excluded namespaces and, in an incremental
 * backup, rows of unchanged groups (backup/row_sums.h).
 * ERR_FAILED_PRECONDITION: a restore into the namespace "default" has not ended, so the backup would lack rows. */
static err_t filter_rows(struct backup *b, struct backup_rows *rows, struct err *e)
{
    struct bytes in = bytes_from(rows->data, rows->len);
    struct backup_row row;
    rows->len = 0;
    for (struct bytes before = in; backup_row_take(&in, &row); before = in) {
        if (row.ns == 1 /* "default" */ && row.kind == BACKUP_RAW &&
            bytes_equal(row.key, BYTES(BACKUP_MARK)))
            return err_set(
                e, ERR_FAILED_PRECONDITION,
                "a restore into the namespace \"default\" has not ended: finish it first");
        /* b->changed is empty in a full backup, and while an incremental one looks for the changes */
        if (!has_namespace(b, row.ns) ||
            (b->changed.len > 0 && !backup_sums_changed(buf_bytes(&b->changed), &row)))
            continue;
        memmove(rows->data + rows->len, before.data, before.len - in.len);
        rows->len += before.len - in.len;
    }
    return in.len == 0 ? ERR_OK : err_set(e, ERR_CORRUPTION, "a store has sent malformed rows");
}

/* Prints an error and sets the exit code, which ends the backup. Does nothing if there was an error before. */
static void give_up(struct backup *b, err_t rc, const char *why)
{
    if (b->code == CLI_OK)
        b->code = cli_fail(b->cli, rc == ERR_CANCELLED ? CLI_INTERRUPTED : CLI_FAILED, "%s", why);
}

/* Rows on their way into the file. */
struct block {
    const struct backup *backup;
    struct backup_job job;
    struct backup_rows *rows; /* NULL: the block is not in use */
    struct buf compressed;
};

static void *hash_and_compress(void *user)
{
    struct block *block = user;
    struct bytes rows = bytes_from(block->rows->data, block->rows->len);
    if (!block->backup->has_sums)
        backup_sums_add(block->backup->sums, rows);
    if (block->backup->writer != NULL)
        backup_compress(rows, &block->compressed);
    return NULL;
}

static bool attempt_goes_on(const struct backup *b)
{
    return b->code == CLI_OK && !b->read_failed && !*b->interrupted;
}

/* Waits for the block's thread, gives the block to the writer if there is one, and empties it. */
static void finish_block(struct backup *b, struct block *block)
{
    struct err e = { 0 };
    backup_job_wait(&block->job);
    if (block->rows != NULL && b->writer != NULL && attempt_goes_on(b)) {
        if (backup_writer_compressed(b->writer, bytes_from(block->rows->data, block->rows->len),
                                     &block->compressed, &e) != ERR_OK)
            give_up(b, e.code, e.msg);
        progress_update(&b->progress, backup_writer_bytes(b->writer),
                        backup_writer_row_count(b->writer));
    }
    free(block->rows);
    buf_free(&block->compressed);
    block->rows = NULL;
}

/* Returns the next rows that filter_rows() keeps. NULL: there are no more, or the attempt has failed. */
static struct backup_rows *next_rows(struct backup *b)
{
    struct err e = { 0 };
    for (bool end = false; !end && attempt_goes_on(b);) {
        struct backup_rows *rows = NULL;
        backup_disk_update(b->cli, &b->target.disk);
        err_t rc = backup_fetch_next(b->fetch, &rows, &end, &e);
        if (rows != NULL && (rc = filter_rows(b, rows, &e)) == ERR_OK && rows->len > 0)
            return rows;
        free(rows);
        b->read_failed = rc == ERR_UNAVAILABLE || rc == ERR_DATA_LOSS;
        b->has_new_damage =
            rc == ERR_DATA_LOSS && strncmp(e.msg, b->read_error, sizeof b->read_error - 1) != 0;
        if (b->read_failed)
            snprintf(b->read_error, sizeof b->read_error, "%.299s", e.msg);
        else if (rc != ERR_OK)
            give_up(b, rc, e.msg);
    }
    return NULL;
}

/* ---- An attempt --------------------------------------------------------------------------- */

/* Waits until all requests are answered, or Ctrl-C is pressed. */
static void wait_for_answers(struct backup *b)
{
    while (flotilla_pending(b->cli->db) > 0 && !*b->interrupted)
        flotilla_wait(b->cli->db, 100);
}

/* Ends the backup on the stores, so that they delete the rows that they keep for it. */
static void end_backup_on_stores(struct backup *b)
{
    struct buf body = { 0 };
    /* After Ctrl-C, exit at once without telling the stores. They delete the rows by themselves after two minutes. */
    if (b->head.id == 0 || *b->interrupted)
        return;
    PB_ENCODE(&body, PB(BackupEndRequest, .id = b->head.id));
    if (flotilla_request(b->cli->db, NET_BACKUP_END, flotilla_bytes(body.data, body.len),
                         /* ms */ 2000, NULL, NULL, NULL) == FLOTILLA_OK)
        wait_for_answers(b);
    buf_free(&body);
}

/* Frees what the last attempt has left in `b`, so that the next one can begin. */
static void attempt_reset(struct backup *b)
{
    backup_writer_free(b->writer);
    b->writer = NULL;
    backup_sums_free(b->sums);
    b->sums = backup_sums_new(bytes_from(b->sums_key, sizeof b->sums_key));
    b->has_sums = false;
    b->live_rows = 0;
    buf_clear(&b->changed);
    b->read_failed = b->warned_of_lost_namespace = b->has_last_namespace = false;
    /* The cache of has_namespace() starts with a true entry: namespace 0, the system's, is never in a backup. */
    b->last_namespace = 0;
    b->head = (struct backup_head){ 0 };
    b->begun = NULL;
    arena_reset(&b->arena);
}

/* Reads all rows of the backup's moment from the stores. The first call in an attempt adds them to the checksums. If
 * there is a writer, it gets the rows that filter_rows() keeps. Returns false if the attempt has failed. */
static bool read_rows(struct backup *b)
{
    struct block blocks[BLOCKS] = { 0 };
    size_t count = 0;
    backup_fetch_free(b->fetch);
    b->fetch = backup_fetch_new(b->cli, b->begun);
    for (struct backup_rows *rows; (rows = next_rows(b)) != NULL; count++) {
        struct block *oldest = &blocks[count % BLOCKS];
        if (!b->has_sums && b->result != NULL)
            b->live_rows += backup_live_rows(&b->head, bytes_from(rows->data, rows->len));
        finish_block(b, oldest);
        *oldest = (struct block){ .backup = b, .rows = rows };
        backup_job_start(&oldest->job, hash_and_compress, oldest);
    }
    for (size_t i = 0; i < BLOCKS; i++)
        finish_block(b, &blocks[(count + i) % BLOCKS]);
    wait_for_answers(b);
    b->has_sums = true;
    return attempt_goes_on(b);
}

/* Reads all rows and finds the groups (backup/row_sums.h) that have changed since the previous backup. Returns false if
 * the attempt has failed. */
static bool find_changes(struct backup *b)
{
    const struct backup_head *since = &b->previous;
    if (b->since == NULL && since->stamp >= b->head.stamp)
        return true; /* a clock was wrong: the repository gets a full backup */
    if (b->since != NULL &&
        (!bytes_equal(since->cluster, b->head.cluster) || since->stamp >= b->head.stamp)) {
        b->code =
            cli_fail(b->cli, CLI_NO, "%s is %s: make a full backup, without --since",
                     cli_given(b->cli, "since"),
                     bytes_equal(since->cluster, b->head.cluster) ? "later than the cluster's clock"
                                                                  : "from another cluster");
        return false;
    }
    if (!read_rows(b))
        return false;
    backup_sums_compare(b->sums, b->previous_sums, &b->changed);
    b->head.since = since->id;
    b->head.since_stamp = since->stamp;
    b->head.changed = buf_bytes(&b->changed);
    return true;
}

/* Returns what the backup is known to lack, once its rows are read. NULL: nothing. */
static const char *why_incomplete(const struct backup *b)
{
    if (backup_fetch_is_half_restored(b->fetch))
        return "a restore is still filling one of its namespaces";
    for (size_t i = 0; i < b->begun->n_parts; i++)
        if (b->begun->parts[i]->left_out > 0)
            return "it lacks writes to eventual namespaces";
    return backup_fetch_confirmed(b->fetch).disputed > 0 ? "it was read from replicas that differ"
                                                         : b->settings.problem;
}

/* Writes the head of the backup. False: an error was printed, and the backup has failed. */
static bool begin_file(struct backup *b)
{
    struct err e = { 0 };
    if (backup_writer_new(write_target, &b->target, &b->head, &b->writer, &e) == ERR_OK)
        return true;
    give_up(b, e.code, e.msg);
    return false;
}

/* Tries to write the whole file with the rows of one moment. The attempt ends in one of four ways: b->whole is set;
 * b->code is an error; Ctrl-C was pressed; or b->read_failed is set, and another attempt may succeed. */
static void attempt(struct backup *b)
{
    struct flotilla_error error;
    struct err e = { 0 };
    attempt_reset(b);
    struct buf body = { 0 };
    PB_ENCODE(&body, PB(BackupBeginRequest, .saves_apps = true));
    int rc = flotilla_request(b->cli->db, NET_BACKUP_BEGIN, flotilla_bytes(body.data, body.len),
                              BEGIN_MS, on_begin_response, b, &error);
    buf_free(&body);
    if (rc != FLOTILLA_OK) {
        b->code = cli_error(b->cli, &error);
        return;
    }
    backup_fetch_wait_for_begin(b->cli, b->interrupted);
    if (b->begun == NULL || b->code != CLI_OK)
        return;
    warn_about_missing_writes(b);
    backup_disk_update(b->cli, &b->target.disk);
    b->head.sums_key = bytes_from(b->sums_key, sizeof b->sums_key);
    /* Settings from before the moment could miss a change that no change file has either. */
    b->code = backup_settings_read(b->cli, &b->settings, b->namespaces, b->head.namespace_count);
    b->head.users = buf_bytes(&b->settings.users);
    b->head.scripts = buf_bytes(&b->settings.scripts);
    b->head.policy = buf_bytes(&b->settings.policy);
    /* An incremental backup reads all rows twice: first to find the changes, then to write them. */
    bool has_all_rows = b->code == CLI_OK && (b->previous.id == 0 || find_changes(b)) &&
                        begin_file(b) && read_rows(b);
    end_backup_on_stores(b);
    if (!has_all_rows)
        return;
    if (backup_writer_end(b->writer, b->sums, &e) == ERR_OK &&
        target_finish(&b->target, why_incomplete(b) != NULL, &e) == ERR_OK)
        b->whole = true;
    else
        give_up(b, e.code, e.msg);
}

/* Empties the file for another attempt. `attempts`: how many have failed. False: no further attempt is possible, and an
 * error was printed. */
static bool prepare_retry(struct backup *b, int attempts)
{
    bool is_piped = strcmp(b->target.name, "-") == 0;
    if (is_piped || attempts >= (b->has_new_damage ? ATTEMPTS_WITH_DAMAGE : ATTEMPTS)) {
        b->code =
            cli_fail(b->cli, CLI_FAILED, "%s%s", b->read_error,
                     is_piped ? "\nwhat was written to standard output is not a valid backup; "
                                "only a backup to a file is retried automatically"
                              : "");
        return false;
    }
    cli_fail(b->cli, /* warning only */ 0, "%s\nrestarting the backup from the current state",
             b->read_error);
    /* A damaged store needs a moment to hand over its leaderships. A signal ends the pause. */
    cli_sleep(b->cli, RETRY_MS << (attempts < 4 ? attempts - 1 : 3));
    if (b->target.sealed != NULL) {
        sealed_rewind(b->target.sealed);
        return true;
    }
    if (ftruncate(b->target.fd, 0) == 0 && lseek(b->target.fd, 0, SEEK_SET) == 0)
        return true;
    b->code =
        cli_fail(b->cli, CLI_FAILED, "could not write %s: %s", b->target.partial, strerror(errno));
    return false;
}

static void print_summary(const struct backup *b, uint64_t elapsed_ms)
{
    uint64_t rows = backup_writer_row_count(b->writer);
    char stamp[BACKUP_TIME_MAX], since[BACKUP_TIME_MAX];
    backup_format_stamp(b->head.stamp, stamp);
    backup_format_stamp(b->head.since_stamp, since);
    struct backup_confirmed c = backup_fetch_confirmed(b->fetch);
    if (c.unconfirmed > c.disputed)
        fprintf(b->cli->err,
                "flotilla %s: unconfirmed: no second replica was at hand for %zu of %zu regions\n",
                b->cli->command->name, c.unconfirmed - c.disputed, c.regions);
    if (c.disputed > 0)
        fprintf(
            b->cli->err,
            "flotilla %s: unconfirmed: the replicas of %zu of %zu regions differ, and no majority "
            "decides: see flotilla region check\n",
            b->cli->command->name, c.disputed, c.regions);
    if (b->since != NULL)
        fprintf(b->cli->err, "flotilla backup create: only what has changed since %s\n", since);
    fprintf(b->cli->err,
            "flotilla %s: %" PRIu64 " rows of %s in %.1f s, %.0f rows/s, %.1f MiB; writes "
            "waited for %.1f ms\n",
            b->cli->command->name, rows, stamp, (double)elapsed_ms / 1000,
            (double)rows * 1000 / (double)(elapsed_ms > 0 ? elapsed_ms : 1),
            (double)backup_writer_bytes(b->writer) / (1 << 20), (double)b->begun->paused_us / 1000);
}

/* Returns true if `name` looks like a stamp or time from `backup show`, and no file has that name. */
static bool is_stamp(const char *name)
{
    return isdigit((unsigned char)name[0]) && name[strspn(name, "0123456789-T:.Z")] == '\0' &&
           access(name, F_OK) != 0;
}

/* Sets b->sums_key, the hash key of the checksums. With --since, reads the previous backup and reuses its key, because
 * only checksums with the same key can be compared. A full backup gets a random key. Returns CLI_OK, or prints an error
 * and returns the exit code. */
static int read_previous(struct backup *b)
{
    char *name = (char *)(uintptr_t)cli_given(b->cli, "since"); /* casts `const` away */
    if (name == NULL)
        return getrandom(b->sums_key, sizeof b->sums_key, 0) == sizeof b->sums_key
                   ? CLI_OK
                   : cli_fail(b->cli, CLI_FAILED, "could not get random bytes from the system");
    if (is_stamp(name))
        return cli_fail(
            b->cli, CLI_USAGE,
            "there is no file %s. --since needs the previous backup, not its stamp or time: only "
            "its checksums show which keys were changed or deleted. If it is on another "
            "machine, pipe it in: ssh HOST cat PREVIOUS | flotilla backup create FILE --since -",
            name);
    int code = backup_chain_open_checked(b->cli, &name, 1, &b->since);
    if (code != CLI_OK)
        return code;
    struct bytes key = backup_chain_head(b->since)->sums_key;
    if (key.len != sizeof b->sums_key)
        return cli_fail(b->cli, CLI_USAGE,
                        "%s was written by an earlier version, without checksums: make a full "
                        "backup, without --since",
                        name);
    memcpy(b->sums_key, key.data, key.len);
    b->previous = *backup_chain_head(b->since);
    b->previous_sums = backup_chain_sums(b->since);
    return CLI_OK;
}

/* Ends the stream of a repository, and fills b->result. */
static void finish_sealed(struct backup *b)
{
    struct err e = { 0 };
    value_put_map(b->result);
    if (sealed_finish(b->target.sealed, value_set(b->result, "data"), &e) != ERR_OK)
        give_up(b, e.code, e.msg);
    value_set_u64(b->result, "live_rows", b->live_rows);
    value_set_u64(b->result, "created_ms", b->head.created_ms);
    value_set_u64(b->result, "id", b->head.id);
    value_set_u64(b->result, "stamp", b->head.stamp);
    value_set_u64(b->result, "ms", b->head.stamp >> 16);
    value_set_u64(b->result, "rows", backup_writer_row_count(b->writer));
    value_set_u64(b->result, "unconfirmed_regions", backup_fetch_confirmed(b->fetch).unconfirmed);
    value_set_bool(b->result, "is_incremental", b->head.since != 0);
    if (why_incomplete(b) != NULL)
        value_set_text(b->result, "incomplete", why_incomplete(b));
    struct value *lacks = value_set_list(b->result, "lacks");
    for (size_t i = 0; i < b->begun->n_namespaces; i++) {
        struct backup_namespace ns = backup_namespace_from(b->begun->namespaces[i]);
        if (b->begun->namespaces[i]->restoring && mode_parse(ns.mode).kind != MODE_DROPPED)
            value_put_number(value_add(lacks), ns.id);
    }
    struct value *sums = value_set(b->result, "row_sums");
    value_put_text(sums, "");
    backup_sums_put(b->sums, &sums->bytes);
}

static struct backup *backup_new(struct cli *cli)
{
    struct backup *b = must_calloc(1, sizeof *b);
    if (cli->host == NULL)
        (void)!nice(10); /* a node on the same machine comes first */
    b->cli = cli;
    return b;
}

/* Makes the backup, unless b->code is an error. Frees `b`, and returns the exit code. */
static int create(struct cli *cli, struct backup *b)
{
    if (b->code == CLI_OK)
        b->code = cli_connect(cli);
    b->interrupted = cli_catch_interrupts(cli, /* and_sigterm */ true);
    b->target.interrupted = b->interrupted;
    if (b->code == CLI_OK)
        b->code = target_open(cli, &b->target);
    progress_begin(&b->progress, cli->err, /* total */ 0);
    for (int attempts = 1; b->code == CLI_OK && !*b->interrupted; attempts++) {
        attempt(b);
        if (!b->read_failed || b->code != CLI_OK || *b->interrupted || !prepare_retry(b, attempts))
            break;
    }
    uint64_t elapsed_ms = progress_end(&b->progress);
    if (b->code == CLI_OK && *b->interrupted && !b->whole)
        b->code = cli_fail(cli, CLI_INTERRUPTED, "interrupted: there is no backup");
    if (b->code == CLI_OK && b->result != NULL)
        finish_sealed(b);
    if (b->code == CLI_OK)
        print_summary(b, elapsed_ms);
    if (b->code == CLI_OK && b->result == NULL && why_incomplete(b) != NULL)
        b->code = cli_fail(cli, CLI_NO,
                           "the backup in %s is incomplete: %s. It can be restored, but keep the "
                           "older ones until you have mended that",
                           b->target.name, why_incomplete(b));
    /* Requests in flight point to `b`. Close the connection to end them before `b` is freed. */
    if (cli->db != NULL && flotilla_pending(cli->db) > 0) {
        flotilla_close(cli->db);
        cli->db = NULL;
    }
    int code = b->code;
    target_close(&b->target);
    backup_writer_free(b->writer);
    backup_fetch_free(b->fetch);
    arena_free(&b->arena);
    backup_settings_free(&b->settings);
    buf_free(&b->changed);
    backup_sums_free(b->sums);
    backup_chain_close(b->since);
    free(b);
    return code;
}

static int run_create(struct cli *cli, int argc, char **argv)
{
    (void)argc;
    struct backup *b = backup_new(cli);
    b->target = (struct target){ .name = argv[0], .fd = -1, .disk.fd = -1 };
    b->code = read_previous(b);
    if (b->code == CLI_OK)
        b->code = target_check(cli, argv[0]);
    return create(cli, b);
}

int backup_create_sealed(struct cli *cli, const char *folder, const struct value *order,
                         struct value *ret)
{
    const struct value *since = value_get(order, "since");
    struct backup *b = backup_new(cli);
    b->result = ret;
    b->target = (struct target){ .name = folder, .fd = -1 };
    b->target.sealed = sealed_new(value_get(order, "stream"), cli->host,
                                  cli_catch_interrupts(cli, /* and_sigterm */ true));
    memcpy(b->sums_key, value_get(order, "sums_key")->bytes.data, sizeof b->sums_key);
    b->previous_sums = value_get_bytes(since, "sums", BYTES(""));
    b->previous.stamp = value_get_u64(since, "stamp", 0);
    b->previous.id = backup_sums_are_sound(b->previous_sums) ? value_get_u64(since, "id", 0) : 0;
    return create(cli, b);
}

/* ---- Table of commands -------------------------------------------------------------------- */

static const struct cli_option create_options[] = {
    { "since", 0, "PREVIOUS",
      "write only what has changed since this backup, a full or incremental one; -: standard input" },
    { 0 },
};
static const struct cli_option read_options[] = { REPOSITORY_KEY_OPTION,
                                                  REPOSITORY_AT_OPTION,
                                                  { 0 } };

const struct cli_command cli_backup_commands[] = {
    { .name = "backup create",
      .arguments = "FILE|-",
      .summary = "write all keys of the cluster, as they are at one moment, into a file",
      .detail =
          "All namespaces are read, with the versions of versioned keys, while the cluster is online: writes pause for a few\n"
          "milliseconds once. Users with their password hashes and the policy are included.\n"
          "The file gets its final name at the end; an older backup of that name is replaced.\n"
          "Exits with 1 if the backup is known to lack something. It then replaces no other, but gets the name FILE.incomplete.\n"
          "With --since keep the previous backups: a restore needs all of them, from the last full one.\n",
      .examples = "flotilla backup create monday.backup\n"
                  "flotilla backup create tuesday.backup --since monday.backup\n"
                  "flotilla backup create - | ssh vault 'cat > monday.backup'\n"
                  "ssh vault cat monday.backup | flotilla backup create tuesday.backup --since -\n",
      .options = create_options,
      .least = 1,
      .most = 1,
      .connects = true,
      .run = run_create },
    { .name = "backup verify",
      .arguments = "REPOSITORY|FILE|- [INCREMENT...]",
      .summary = "check that a backup is whole and undamaged",
      .detail =
          "Exits with 1 if it is not. Given a full backup and its incremental backups, also checks that the chain is complete.\n"
          "Of a repository it reads all backups, or those that --at needs. With restore.key it also checks their rows.\n",
      .examples = "flotilla backup verify monday.backup\n"
                  "flotilla backup verify monday.backup tuesday.backup\n"
                  "flotilla backup verify s3://vault/shop --key restore.key\n",
      .options = read_options,
      .least = 1,
      .most = -1,
      .run = backup_run_verify },
    { .name = "backup show",
      .arguments = "REPOSITORY|FILE|-",
      .summary = "show what a backup has: its time, namespaces, rows and sizes",
      .examples = "flotilla backup show monday.backup\n"
                  "flotilla backup show monday.backup -o json\n",
      .options = read_options,
      .least = 1,
      .most = 1,
      .formats = true,
      .run = backup_run_show },
    { 0 },
};
