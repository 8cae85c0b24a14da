/* Congestion control of one connection. Under overload requests wait here, where giving up is cheap and certain.
 *
 *   queue --too late? SERVER_IS_BUSY--> in flight: at most `window`
 *
 *   a slow response   the window becomes what the server answers in its least latency plus an eighth of the timeout
 *   SERVER_IS_BUSY    one place less, so a server that keeps refusing gets about one retry for each success
 *   any other         one place more
 *
 * A response does not count as slow if a later request has succeeded quickly: then the cause is its key or region.
 * Requests that may wait on purpose take no place, and the window is lifted soon after the last response. */
#include "client_int.h"

#include "base/duration.h"
#include "net/method.h"

enum { WINDOW_LEAST = 16, BACKOFF_MS = 100, MARGIN_MAX_MS = 500, LIFTED_AFTER_MS = 2000 };

bool client_window_counts(const struct client_op *op)
{
    return op->keys != CLIENT_KEYS_NONE && op->method != NET_CALL && op->method != NET_WATCH;
}

void client_window_adjust(struct client_conn *c, const struct client_op *op, int code)
{
    struct client_window *w = &c->window;
    uint64_t now = c->silent_since, took = now - op->sent;
    uint64_t timeout = op->deadline - (op->began != 0 ? op->began : op->sent);
    if (!client_window_counts(op))
        return;
    if (w->until == 0) {
        w->places = c->inflight_max;
        w->least = timeout / 4;
    }
    uint64_t aim = w->least + timeout / 8;
    if (code == FLOTILLA_OK) {
        w->least = took < w->least ? took : w->least;
        w->margin = 2 * took < MARGIN_MAX_MS * MS ? 2 * took : MARGIN_MAX_MS * MS;
        w->quick_sent = took <= aim && op->sent > w->quick_sent ? op->sent : w->quick_sent;
    }
    if (took > aim && op->sent >= w->quick_sent)
        w->places = WINDOW_LEAST + op->ahead * aim / took;
    else if (code == FLOTILLA_SERVER_IS_BUSY)
        w->places -= w->places > WINDOW_LEAST;
    else
        w->places += w->places < c->inflight_max;
    w->until = now + LIFTED_AFTER_MS * MS;
}

bool client_window_refuses(struct client_conn *c, struct client_op *op, uint64_t now)
{
    /* The library's own requests and parts of batches go on. So do those for which a refusal is not the result. */
    if (!c->window.was_full || op->began == 0 || op->method == NET_WATCH ||
        op->call.wait_until != 0 || op->unanswered || net_once_is_in_doubt(&op->once))
        return false;
    bool has_time = now + c->window.margin < op->deadline || now + (now - op->began) < op->deadline;
    bool is_shed =
        fair_is_late(&c->window.backlog, c->window.tickets - op->ticket, op->began, op->deadline,
                     /* timeout_max */ UINT64_MAX, now) &&
        now < c->window.backlog.shed_until;
    if (has_time && !is_shed)
        return false;
    client_op_fail(c->f, op, FLOTILLA_SERVER_IS_BUSY, BACKOFF_MS,
                   "more requests wait for %s than it answers in time; nothing was done: send "
                   "fewer, or raise the timeout",
                   c->endpoint);
    return true;
}
