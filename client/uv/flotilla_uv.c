/* Drives a handle with libuv: a uv_poll for the handle's epoll, and a uv_timer for its deadlines.
 *
 *   poll:  a socket has an event               -+
 *   timer: a deadline, or flotilla_uv_wake()   -+-> flotilla_process() -> callbacks -> the timer is set again
 *
 * libuv must not poll a closed descriptor. So it polls the handle's epoll, which stays open while the handle's sockets
 * open and close. */
#include "flotilla_uv.h"

#include <stdlib.h>

struct flotilla_uv {
    uv_poll_t poll;
    uv_timer_t timer;
    struct flotilla *db;
    bool timer_is_due; /* the timer will fire in the next iteration of the loop */
    unsigned closing;  /* number of libuv handles (poll, timer) that are not closed yet */
    void (*stopped)(void *user);
    void *user;
};

static void process_handle(struct flotilla_uv *uv);

static void on_poll(uv_poll_t *poll, int status, int events)
{
    (void)status, (void)events; /* errors are noticed when the socket is read */
    process_handle(poll->data);
}

static void on_timer(uv_timer_t *timer)
{
    struct flotilla_uv *uv = timer->data;
    uv->timer_is_due = false;
    process_handle(uv);
}

/* Keeps uv_run() from returning while operations are pending. With none pending, the loop may end. */
static void update_loop_ref(struct flotilla_uv *uv)
{
    if (flotilla_pending(uv->db) > 0)
        uv_ref((uv_handle_t *)&uv->poll);
    else
        uv_unref((uv_handle_t *)&uv->poll);
}

/* Makes the loop process the handle again at its next deadline, or in the next iteration if there is work already. */
static void set_timer(struct flotilla_uv *uv)
{
    int timeout_ms = flotilla_timeout(uv->db);
    uv->timer_is_due = timeout_ms == 0;
    if (timeout_ms < 0)
        uv_timer_stop(&uv->timer);
    else
        uv_timer_start(&uv->timer, on_timer, (uint64_t)timeout_ms, /* repeat */ 0);
}

/* Sends and receives what is possible now, and sets the timer for the next time. */
static void process_handle(struct flotilla_uv *uv)
{
    flotilla_process(uv->db);
    set_timer(uv);
    update_loop_ref(uv);
}

/* Called when the loop has closed one of the two libuv handles. After the last one, frees `uv` and calls `stopped`. */
static void on_closed(uv_handle_t *handle)
{
    struct flotilla_uv *uv = handle->data;
    if (--uv->closing > 0)
        return;
    void (*stopped)(void *) = uv->stopped;
    void *user = uv->user;
    free(uv);
    if (stopped != NULL)
        stopped(user);
}

int flotilla_uv_start(uv_loop_t *loop, struct flotilla *db, struct flotilla_uv **ret)
{
    int fd = flotilla_loop_fd(db);
    if (fd < 0)
        return UV_EMFILE;
    struct flotilla_uv *uv = calloc(1, sizeof *uv);
    if (uv == NULL)
        return UV_ENOMEM;
    uv->db = db;
    int rc = uv_poll_init(loop, &uv->poll, fd);
    if (rc != 0) {
        free(uv);
        return rc;
    }
    uv_timer_init(loop, &uv->timer);
    uv->poll.data = uv->timer.data = uv;
    /* only the poll handle keeps the loop alive: see update_loop_ref() */
    uv_unref((uv_handle_t *)&uv->timer);
    rc = uv_poll_start(&uv->poll, UV_READABLE, on_poll);
    if (rc != 0) {
        flotilla_uv_stop(uv, NULL, NULL);
        return rc;
    }
    set_timer(uv);
    update_loop_ref(uv);
    *ret = uv;
    return 0;
}

void flotilla_uv_wake(struct flotilla_uv *uv)
{
    update_loop_ref(uv);
    if (uv->timer_is_due)
        return;
    uv->timer_is_due = true;
    uv_timer_start(&uv->timer, on_timer, /* timeout */ 0, /* repeat */ 0);
}

int flotilla_uv_submit(struct flotilla_uv *uv, const struct flotilla_op *op, flotilla_done *done,
                       void *user, struct flotilla_error *error)
{
    int rc = flotilla_submit(uv->db, op, done, user, error);
    if (rc == FLOTILLA_OK)
        flotilla_uv_wake(uv);
    return rc;
}

void flotilla_uv_stop(struct flotilla_uv *uv, void (*stopped)(void *user), void *user)
{
    uv->stopped = stopped;
    uv->user = user;
    uv->closing = 2;
    uv_close((uv_handle_t *)&uv->poll, on_closed);
    uv_close((uv_handle_t *)&uv->timer, on_closed);
}
