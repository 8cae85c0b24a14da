#include "transfer.h"

#include <errno.h>
#include <fcntl.h>
#include <inttypes.h>
#include <poll.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/mman.h>
#include <sys/wait.h>
#include <unistd.h>

#include "base/must.h"
#include "base/u64.h"
#include "fork_tied.h"
#include "new_file.h"
#include "progress.h"
#include "sim_cluster/program_host.h"
#include "watchdog.h"

enum {
    OUTPUT_BYTES_MAX = 256 << 20,
    PROGRESS_BYTES = 16 << 10,  /* more than the requests that rclone repeats while S3 hangs */
    BUFFERED_BYTES = 128 << 20, /* of an upload, in rclone */
    LOOK_MS = 500,
};

bool transfer_is_local(const char *path)
{
    return strncmp(path, ":s3:", 4) != 0;
}

/* ---- Progress ---- */

static void note_progress(struct transfer *t, uint64_t bytes)
{
    t->pace.moved += bytes;
    if (t->pace.moved >= PROGRESS_BYTES)
        t->pace.moved = t->pace.idle_ms = 0;
}

/* The pipe stands still while rclone sends its buffers over a slow link, so its own reads and writes count too. But it
 * may send the same bytes again and again, hence the credit. If the kernel has no counters, an upload is taken to be
 * slow. */
static void note_io(struct transfer *t, uint64_t waited_ms)
{
    char path[40], text[80] = "";
    snprintf(path, sizeof path, "/proc/%d/io", (int)t->rclone);
    int fd = open(path, O_RDONLY | O_CLOEXEC);
    if (fd >= 0) {
        (void)!read(fd, text, sizeof text - 1);
        close(fd);
    }
    const char *in = strstr(text, "rchar:"), *out = strstr(text, "wchar:");
    uint64_t io = t->pace.io + (t->pace.written > 0 ? waited_ms * 256 : 0);
    if (in != NULL && out != NULL)
        io = strtoull((t->pace.written > 0 ? out : in) + strlen("rchar:"), NULL, 10);
    uint64_t counted = io > t->pace.io ? u64_min(io - t->pace.io, t->pace.credit) : 0;
    t->pace.io = io;
    t->pace.credit -= counted;
    note_progress(t, counted);
}

/* Waits for these events of `fd`, or for `ms` at most. Fails if rclone has made no progress for too long. */
static err_t wait_a_while(struct transfer *t, int fd, short events, int ms, struct err *e)
{
    uint64_t began = progress_now();
    int ready = poll(&(struct pollfd){ .fd = fd, .events = events }, 1, ms);
    uint64_t waited =
        u64_min(progress_now() - began, LOOK_MS); /* this process may have been stopped */
    t->pace.idle_ms += waited;
    if (ready == 0)
        note_io(t, waited);
    if (*t->interrupted)
        return err_set(e, ERR_CANCELLED, "interrupted");
    return t->pace.idle_ms < watchdog_limit_ms()
               ? ERR_OK
               : err_set(e, ERR_DEADLINE_EXCEEDED,
                         "S3 has made no progress for %" PRIu64
                         " s: check the server, or raise FLOTILLA_REPOSITORY_TIMEOUT",
                         watchdog_limit_ms() / 1000);
}

/* ---- rclone ---- */

/* Starts rclone with t->fd as a pipe to its stream `piped`. `input`: its standard input, or -1. With an input, rclone
 * could go on after a kill of this process, and store a short file, so it is killed too. */
static err_t start_rclone(struct transfer *t, const char *const *arguments, int piped, int input,
                          struct err *e)
{
    int ends[2];
    t->log = memfd_create("rclone", MFD_CLOEXEC);
    if (t->log < 0 || pipe2(ends, O_CLOEXEC) != 0)
        return err_errno(e, errno, "could not start rclone");
    signal(SIGPIPE, SIG_IGN);
    pid_t pid = fork_tied(/* own_group */ false, input >= 0 || piped == STDIN_FILENO ? SIGKILL : 0);
    if (pid == 0) {
        signal(SIGPIPE, SIG_DFL);
        if (input >= 0)
            dup2(input, STDIN_FILENO);
        dup2(t->log, STDERR_FILENO);
        dup2(t->log, STDOUT_FILENO);
        dup2(ends[piped], piped);
        execvp("rclone", (char **)(uintptr_t)arguments);
        _exit(EXIT_NOT_FOUND);
    }
    err_t rc = pid > 0 ? ERR_OK : err_errno(e, errno, "could not start rclone");
    close(ends[piped]);
    t->fd = ends[1 - piped];
    fcntl(t->fd, F_SETFL, O_NONBLOCK);
    t->rclone = pid > 0 ? pid : 0;
    t->pace.credit = OUTPUT_BYTES_MAX;
    return rc;
}

/* Waits for rclone. If it has failed, the error has its last message. */
static err_t wait_for_rclone(struct transfer *t, struct err *e)
{
    char log[2000] = "";
    int status = -1;
    for (int ms = 1; waitpid(t->rclone, &status, WNOHANG) == 0; ms += ms < 50)
        if (wait_a_while(t, /* fd */ -1, 0, ms, e) != ERR_OK)
            return e->code;
    t->rclone = 0;
    if (*t->interrupted)
        return err_set(e, ERR_CANCELLED, "interrupted");
    if (status == 0)
        return ERR_OK;
    if (!WIFEXITED(status))
        return err_set(e, ERR_UNAVAILABLE, "rclone was killed, perhaps for lack of memory");
    if (WEXITSTATUS(status) == EXIT_NOT_FOUND)
        return err_set(e, ERR_UNAVAILABLE, "S3 needs the program rclone: apt install rclone");
    off_t from = lseek(t->log, 0, SEEK_END) - (off_t)sizeof log + 1;
    (void)!pread(t->log, log, sizeof log - 1, from > 0 ? from : 0);
    const char *last = log;
    for (char *at = log; *at != '\0'; at++) {
        last = strncmp(at, "Failed to ", 10) == 0 ? at : last;
        if (*at == '\n' || *at == '\t')
            *at = ' ';
    }
    return err_set(e, ERR_UNAVAILABLE, "rclone: %s", last);
}

/* ---- Files ---- */

static void begin(struct transfer *t, const char *path)
{
    *t = (struct transfer){ .host = t->host,
                            .interrupted = t->interrupted,
                            .path = must_format("%s", path),
                            .fd = -1,
                            .log = -1 };
}

/* rclone 1.60 finds an earlier version of a file only through its folder. */
static err_t start_download(struct transfer *t, uint64_t offset, struct err *e)
{
    const char *slash = strrchr(t->path, '/');
    bool is_earlier = getenv("RCLONE_S3_VERSION_AT") != NULL;
    char *option = must_format("--offset=%" PRIu64, offset);
    char *folder = must_format("%.*s/", (int)(slash - t->path), t->path);
    const char *arguments[] = {
        "rclone", "cat", option, is_earlier ? folder : t->path, is_earlier ? "--include" : NULL,
        slash,    NULL
    };
    err_t rc = start_rclone(t, arguments, STDOUT_FILENO, -1, e);
    free(option);
    free(folder);
    return rc;
}

err_t transfer_open(struct transfer *t, const char *path, uint64_t offset, struct err *e)
{
    begin(t, path);
    if (t->host != NULL) {
        err_t rc = t->host->read_file(t->host, path, &t->hosted.content, e);
        t->hosted.at = u64_min(offset, t->hosted.content.len);
        return rc;
    }
    if (!transfer_is_local(path))
        return start_download(t, offset, e);
    WATCHDOG_FOR_BLOCK();
    t->fd = open(path, O_RDONLY | O_CLOEXEC);
    return t->fd >= 0 && lseek(t->fd, (off_t)offset, SEEK_SET) >= 0
               ? ERR_OK
               : err_errno(e, errno, "could not read %s", path);
}

err_t transfer_create(struct transfer *t, const char *path, struct err *e)
{
    begin(t, path);
    if ((t->hosted.is_new = t->host != NULL))
        return ERR_OK;
    if (!transfer_is_local(path))
        return start_rclone(t, (const char *[]){ "rclone", "rcat", path, NULL }, STDIN_FILENO, -1,
                            e);
    WATCHDOG_FOR_BLOCK();
    t->partial = must_format("%s.partial", path);
    t->fd = open(t->partial, O_WRONLY | O_CREAT | O_TRUNC | O_NOFOLLOW | O_CLOEXEC, 0666);
    return t->fd >= 0 ? ERR_OK : err_errno(e, errno, "could not write %s", path);
}

static ssize_t read_file(struct transfer *t, void *to, size_t len)
{
    if (t->host != NULL) {
        len = u64_min(len, t->hosted.content.len - t->hosted.at);
        if (len > 0)
            memcpy(to, t->hosted.content.data + t->hosted.at, len);
        t->hosted.at += len;
        return (ssize_t)len;
    }
    WATCHDOG_FOR_BLOCK();
    return read(t->fd, to, len);
}

static ssize_t write_file(struct transfer *t, struct bytes bytes)
{
    if (t->host != NULL) {
        must_append(&t->hosted.content, bytes);
        return (ssize_t)bytes.len;
    }
    WATCHDOG_FOR_BLOCK();
    ssize_t n = write(t->fd, bytes.data, bytes.len);
    if (n > 0) /* one long sync at the end would delay a node on the same disk */
        (void)sync_file_range(t->fd, 0, 0, SYNC_FILE_RANGE_WRITE);
    return n;
}

err_t transfer_read(struct transfer *t, void *to, size_t len, size_t *got, struct err *e)
{
    while (!*t->interrupted) {
        ssize_t n = t->rclone != 0 ? read(t->fd, to, len) : read_file(t, to, len);
        if (n >= 0) {
            *got = (size_t)n;
            note_progress(t, *got);
            return ERR_OK;
        }
        if (errno == EAGAIN && t->rclone != 0) {
            if (wait_a_while(t, t->fd, POLLIN, LOOK_MS, e) != ERR_OK)
                return e->code;
        } else if (errno != EINTR)
            return err_errno(e, errno, "could not read %s", t->path);
    }
    return err_set(e, ERR_CANCELLED, "interrupted");
}

err_t transfer_write(struct transfer *t, struct bytes bytes, struct err *e)
{
    while (bytes.len > 0) {
        if (*t->interrupted)
            return err_set(e, ERR_CANCELLED, "interrupted");
        ssize_t n = t->rclone != 0 ? write(t->fd, bytes.data, bytes.len) : write_file(t, bytes);
        int error = errno;
        if (n >= 0) {
            bytes = bytes_from(bytes.data + n, bytes.len - (size_t)n);
            note_progress(t, (uint64_t)n);
            t->pace.written += (uint64_t)n;
            t->pace.credit = 2 * u64_min(t->pace.written, BUFFERED_BYTES);
        } else if (error == EAGAIN && t->rclone != 0) {
            if (wait_a_while(t, t->fd, POLLOUT, LOOK_MS, e) != ERR_OK)
                return e->code;
        } else if (error == EPIPE && t->rclone != 0 && wait_for_rclone(t, e) != ERR_OK) {
            return e->code;
        } else if (error != EINTR) {
            return err_errno(e, error, "could not write %s", t->path);
        }
    }
    return ERR_OK;
}

err_t transfer_sync_folder(const char *path, struct err *e)
{
    WATCHDOG_FOR_BLOCK();
    int error = new_file_sync_folder(AT_FDCWD, path);
    return error == 0 ? ERR_OK : err_errno(e, error, "could not sync the folder of %s", path);
}

err_t transfer_finish(struct transfer *t, struct err *e)
{
    err_t rc = ERR_OK;
    if (t->hosted.is_new) {
        rc = t->host->write_file(t->host, t->path, buf_bytes(&t->hosted.content), e);
    } else if (t->partial != NULL) {
        WATCHDOG_FOR_BLOCK();
        bool is_renamed;
        int error = new_file_finish(t->fd, t->partial, t->path, &is_renamed);
        if (error != 0)
            rc = err_errno(e, error, "could not %s %s", is_renamed ? "sync the folder of" : "write",
                           t->path);
        (void)posix_fadvise(t->fd, 0, 0, POSIX_FADV_DONTNEED); /* so that a check reads the disk */
    } else if (t->rclone != 0) {
        close(t->fd);
        t->fd = -1;
        rc = wait_for_rclone(t, e);
    }
    transfer_abort(t);
    return rc;
}

void transfer_abort(struct transfer *t)
{
    if (t->path == NULL)
        return;
    WATCHDOG_FOR_BLOCK();
    if (t->rclone != 0 && kill(t->rclone, SIGKILL) == 0)
        (void)TEMP_FAILURE_RETRY(waitpid(t->rclone, NULL, 0));
    if (t->partial != NULL)
        unlink(t->partial);
    if (t->fd >= 0)
        close(t->fd);
    if (t->log >= 0)
        close(t->log);
    free(t->path);
    free(t->partial);
    buf_free(&t->hosted.content);
    *t = (struct transfer){ .host = t->host, .interrupted = t->interrupted };
}

static err_t finish_or_abort(struct transfer *t, err_t rc, struct err *e)
{
    if (rc == ERR_OK)
        return transfer_finish(t, e);
    transfer_abort(t);
    return rc;
}

err_t transfer_rclone(struct transfer *t, const char *const *arguments, struct bytes input,
                      struct buf *ret, struct err *e)
{
    uint8_t more[4096];
    size_t got = 0;
    int fd = memfd_create("input", MFD_CLOEXEC);
    if (fd < 0)
        return err_errno(e, errno, "could not start rclone");
    begin(t, "the output of rclone");
    err_t rc = input.len == 0 || pwrite(fd, input.data, input.len, 0) == (ssize_t)input.len
                   ? start_rclone(t, arguments, STDOUT_FILENO, fd, e)
                   : err_errno(e, errno, "could not start rclone");
    close(fd);
    while (rc == ERR_OK && (rc = transfer_read(t, more, sizeof more, &got, e)) == ERR_OK &&
           got > 0) {
        must_append(ret, bytes_from(more, got));
        if (ret->len > OUTPUT_BYTES_MAX)
            rc = err_set(e, ERR_TOO_LARGE,
                         "it has too many files: give the backups a path of their own");
    }
    return finish_or_abort(t, rc, e);
}

err_t transfer_put(struct transfer *t, const char *path, struct bytes content, struct err *e)
{
    if (transfer_is_local(path)) {
        err_t rc = transfer_create(t, path, e);
        return finish_or_abort(t, rc == ERR_OK ? transfer_write(t, content, e) : rc, e);
    }
    struct buf output = { 0 };
    err_t rc =
        transfer_rclone(t, (const char *[]){ "rclone", "rcat", path, NULL }, content, &output, e);
    buf_free(&output);
    return rc;
}
