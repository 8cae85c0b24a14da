/* Congestion control of one connection. Under overload requests wait here, where giving up is cheap and certain.
 *
 *   queue --too late? SERVER_IS_BUSY--> in flight: at most `window`
 *
 *   a slow response   the window becomes what the server answers in an eighth of the request's time
 *   SERVER_IS_BUSY    one place less, so a server that keeps refusing gets about one retry for each success
 *   any other         one place more
 *
 * The window is lifted soon after the last response, so requests that wait on purpose cannot block it. */
#include "client_int.h"

#include "base/duration.h"
#include "net/method.h"

enum { WINDOW_LEAST = 16, WINDOW_FIRST = 1024, AFTER_REFUSAL_MS = 100, AFTER_RESPONSE_MS = 500 };

void client_window_adjust(struct client_conn *c, const struct client_op *op, int code)
{
    uint64_t now = c->silent_since, took = now - op->sent, aim = (op->deadline - op->began) / 8;
    bool is_busy = code == FLOTILLA_SERVER_IS_BUSY;
    bool may_wait =
        op->keys == CLIENT_KEYS_NONE || op->method == NET_CALL || op->method == NET_WATCH;
    if (c->window.until == 0)
        c->window.places = c->inflight_max > WINDOW_FIRST ? c->inflight_max : WINDOW_FIRST;
    if (is_busy)
        c->window.places -= c->window.places > 0;
    else if (code == FLOTILLA_OK && !may_wait && took > aim + c->hello_ns)
        c->window.places = WINDOW_LEAST + op->ahead * (aim + c->hello_ns) / took;
    else if (c->window.places < c->inflight_max || c->window.places < WINDOW_FIRST)
        c->window.places++;
    c->window.until = now + (is_busy ? AFTER_REFUSAL_MS : AFTER_RESPONSE_MS) * MS;
}

bool client_window_refuses(struct client_conn *c, struct client_op *op, uint64_t now)
{
    /* The library's own requests go on. So do those for which a refusal would not be the result. */
    if (!c->window.was_full || op->began == 0 || op->method == NET_WATCH ||
        op->call.wait_until != 0 || op->unanswered || net_once_is_in_doubt(&op->once) ||
        !fair_is_late(&c->window.backlog, c->window.tickets - op->ticket, op->began, op->deadline,
                      now))
        return false;
    client_op_fail(c->f, op, FLOTILLA_SERVER_IS_BUSY, AFTER_REFUSAL_MS,
                   "more requests wait for %s than it answers in time; nothing was done: send "
                   "fewer, or raise the timeout",
                   c->endpoint);
    return true;
}
