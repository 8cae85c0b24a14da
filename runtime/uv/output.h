/* Output of lines that never waits for its reader, such as the log of a process.
 *
 *   write(fd) --> a pipe as the queue, 64 KiB --> a thread --> the pipe, socket or terminal
 *
 * A regular file has no reader to wait for, so there `fd` is the file itself. */
#pragma once

#include "base/err.h"

struct output {
    /* Any thread may write() whole lines to it, at most PIPE_BUF bytes at a time. EAGAIN: the queue is full. */
    int fd;
    int ended; /* becomes readable when the thread has ended; -1: there is no thread */
};

/* Takes ownership of the descriptor `target`, also after an error. */
MUST_USE err_t output_open(int target, struct output *ret, struct err *e);
/* Sends later lines to another target. `fd` keeps its number, so other threads may write meanwhile. After an error,
 * lines go where they went before. */
MUST_USE err_t output_redirect(struct output *o, int target, struct err *e);
/* Refuses further lines, and waits until the queued ones are written, for at most `ms`. */
void output_finish(const struct output *o, int ms);
/* The same, and closes the descriptors, which no thread may use any more. */
void output_close(struct output *o, int ms);
