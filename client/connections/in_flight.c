#include "connections/in_flight.h"

#include "net/method.h"

void client_in_flight_add(struct client_conn *c, struct client_op *op, struct list *before)
{
    list_push_back(before, &op->link);
    c->wire_count++;
    c->polls += op->method == NET_WATCH;
    if (c->unsent == before)
        c->unsent = &op->link;
}

void client_in_flight_remove(struct client_conn *c, struct client_op *op)
{
    list_remove(&op->link);
    c->wire_count--;
    c->polls -= op->method == NET_WATCH;
    c->window.used -= client_window_counts(op);
}

/* The search goes from both ends, because thousands of waiting polls may be older than the request. */
struct client_op *client_in_flight_find(const struct client_conn *c, uint64_t id)
{
    for (struct list *first = c->in_flight.next, *last = c->unsent->prev; first != last->next;
         first = first->next, last = last->prev) {
        if (container_of(first, struct client_op, link)->id == id)
            return container_of(first, struct client_op, link);
        if (container_of(last, struct client_op, link)->id == id)
            return container_of(last, struct client_op, link);
        if (first == last)
            break;
    }
    return NULL;
}

bool client_conn_unsend(struct client_conn *c, struct client_op *op)
{
    bool partly_sent = c->unsent_at > 0;
    for (struct list *node = c->unsent; node != &c->in_flight; node = node->next) {
        if (node == &op->link && !partly_sent) {
            if (c->unsent == node)
                c->unsent = node->next;
            client_in_flight_remove(c, op);
            return true;
        }
        partly_sent = false; /* only the first of these requests can have been sent in part */
    }
    return false;
}
