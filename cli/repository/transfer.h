/* The files of a backup repository. A path that begins with ":s3:" is passed to the program rclone, which takes its
 * options and credentials from the environment. Any other path is local. A file appears whole or not at all. Ctrl-C
 * ends a wait with ERR_CANCELLED, and an rclone that makes no progress (watchdog.h) with ERR_DEADLINE_EXCEEDED. */
#pragma once

#include <signal.h>
#include <sys/types.h>

#include "base/value.h"

struct program_host;

/* One file that is being read or written. The caller sets `host` and `interrupted`, and zeroes the rest. */
struct transfer {
    struct program_host *host; /* has the files in a simulation; else NULL */
    const volatile sig_atomic_t *interrupted;
    char *path;    /* NULL: it is closed */
    char *partial; /* the name of a local file while it is written */
    int fd, log;   /* `log`: the standard error of rclone */
    pid_t rclone;  /* 0: none runs */
    struct {
        struct buf content;
        size_t at; /* of the next read */
        bool is_new;
    } hosted;
    struct {
        uint64_t idle_ms; /* spent waiting since the last progress */
        uint64_t moved;   /* bytes since then */
        uint64_t io;      /* bytes that rclone had read and written at the last look */
        uint64_t written; /* bytes that it has got for an upload */
        uint64_t credit;  /* how many more of its own bytes count as progress */
    } pace;
};

bool transfer_is_local(const char *path);
/* After an error of these functions, call transfer_abort(). */
MUST_USE err_t transfer_open(struct transfer *t, const char *path, uint64_t offset, struct err *e);
MUST_USE err_t transfer_create(struct transfer *t, const char *path, struct err *e);
/* `*got` 0: the file has ended, or transfer_finish() has the error. Or else S3 has refused a request, which rclone may
 * take for an empty folder. */
MUST_USE err_t transfer_read(struct transfer *t, void *to, size_t len, size_t *got, struct err *e);
MUST_USE err_t transfer_write(struct transfer *t, struct bytes bytes, struct err *e);
/* Closes the transfer. A written file is durable then. */
MUST_USE err_t transfer_finish(struct transfer *t, struct err *e);
void transfer_abort(struct transfer *t); /* a closed one is allowed */

/* The functions below take a closed transfer, and leave it closed. */

/* Writes a small file. A kill leaves no short one. */
MUST_USE err_t transfer_put(struct transfer *t, const char *path, struct bytes content,
                            struct err *e);
/* Runs rclone with `arguments`, which end with NULL, and appends what it prints to `ret`, also if it fails. */
MUST_USE err_t transfer_rclone(struct transfer *t, const char *const *arguments, struct bytes input,
                               struct buf *ret, struct err *e);
/* Makes the changes to the local folder of the file `path` durable. */
MUST_USE err_t transfer_sync_folder(const char *path, struct err *e);
