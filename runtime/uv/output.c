/* The queue is a pipe, because writers then need no lock, and the thread shares no memory with them. So a thread that
 * hangs in a write can be left behind. O_NONBLOCK on the target is no alternative: it would also apply to all other
 * processes that have the descriptor, such as the shell on the same terminal. */
#include "uv/output.h"

#include <errno.h>
#include <fcntl.h>
#include <limits.h>
#include <poll.h>
#include <pthread.h>
#include <signal.h>
#include <sys/stat.h>
#include <unistd.h>

#include "base/must.h"

enum { RETRY_MS = 100 };

/* The descriptors of a thread, which closes them. `ended` reports an error when the owner no longer waits. */
struct writer {
    int queue, target, ended;
};

/* Waits until a failed write is worth another attempt: a named pipe may get a new reader. False: it is given up. */
static bool wait_for_target(const struct writer *w, bool is_full)
{
    struct pollfd fds[] = { { .fd = w->ended },
                            { .fd = is_full ? w->target : w->queue,
                              .events = is_full ? POLLOUT : 0 } };
    (void)poll(fds, 2, is_full ? -1 : RETRY_MS);
    return fds[0].revents == 0 && (is_full || fds[1].revents == 0);
}

static void *write_lines(void *user)
{
    struct writer *w = user;
    char
        text[PIPE_BUF]; /* a pipe does not mix a write of this size with those of other processes */
    for (size_t len = 0;;) {
        const char *end = memrchr(text, '\n', len);
        ssize_t n;
        if (end == NULL && len < sizeof text) {
            if ((n = read(w->queue, text + len, sizeof text - len)) <= 0)
                break;
            len += (size_t)n;
        } else if ((n = write(w->target, text, end != NULL ? (size_t)(end + 1 - text) : len)) > 0) {
            len -= (size_t)n;
            memmove(text, text + n, len);
        } else if (!wait_for_target(w, errno == EAGAIN)) {
            break;
        }
    }
    struct writer own = *w;
    free(w);
    close(own.queue);
    close(own.target);
    close(own.ended);
    return NULL;
}

/* Returns an errno value. The thread gets no signals. */
static int start_thread(struct writer writer)
{
    struct writer *w = must_malloc(sizeof *w);
    sigset_t all, before;
    pthread_t thread;
    *w = writer;
    sigfillset(&all);
    pthread_sigmask(SIG_SETMASK, &all, &before);
    int error = pthread_create(&thread, NULL, write_lines, w);
    pthread_sigmask(SIG_SETMASK, &before, NULL);
    if (error == 0)
        pthread_detach(thread);
    else
        free(w);
    return error;
}

err_t output_open(int target, struct output *ret, struct err *e)
{
    struct stat st;
    int queue[2] = { -1, -1 }, ended[2] = { -1, -1 };
    if (fstat(target, &st) != 0 || S_ISREG(st.st_mode)) {
        *ret = (struct output){ .fd = target, .ended = -1 };
        return ERR_OK;
    }
    int error = pipe2(queue, O_CLOEXEC) != 0 || pipe2(ended, O_CLOEXEC) != 0
                    ? errno
                    : start_thread((struct writer){ queue[0], target, ended[1] });
    if (error != 0) {
        const int all[] = { target, queue[0], queue[1], ended[0], ended[1] };
        for (size_t i = 0; i < sizeof all / sizeof *all; i++)
            close(all[i]);
        return err_errno(e, error, "could not start the thread that writes the log");
    }
    fcntl(queue[1], F_SETFL, O_NONBLOCK);
    *ret = (struct output){ .fd = queue[1], .ended = ended[0] };
    return ERR_OK;
}

err_t output_redirect(struct output *o, int target, struct err *e)
{
    struct output next = { -1, -1 };
    err_t rc = output_open(target, &next, e);
    if (rc != ERR_OK)
        return rc;
    dup3(next.fd, o->fd, O_CLOEXEC);
    struct output unused = { .fd = next.fd, .ended = o->ended };
    o->ended = next.ended;
    output_close(&unused, /* ms */ 0);
    return ERR_OK;
}

void output_finish(const struct output *o, int ms)
{
    if (o->ended < 0)
        return;
    /* Closes the queue, but keeps its number from a file that another thread opens. */
    dup3(o->ended, o->fd, O_CLOEXEC);
    (void)poll(&(struct pollfd){ .fd = o->ended, .events = POLLIN }, 1, ms);
}

void output_close(struct output *o, int ms)
{
    output_finish(o, ms);
    close(o->fd);
    close(o->ended);
    *o = (struct output){ -1, -1 };
}
