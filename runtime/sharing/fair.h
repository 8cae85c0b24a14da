/* A queue that namespaces share fairly, and the rule by which waiting work is refused.
 *
 *   lines, the least used first     namespace 7, used 3 ms:  item
 *                                   namespace 2, used 9 ms:  item item item ...
 *
 * Work is charged afterwards, with its measured time divided by the weight of its namespace. A namespace that was idle
 * begins at the use of the one that was served last, so it saves nothing up. An empty line stays until the others have
 * caught up, so a pause cancels no debt.
 *
 * Times are in nanoseconds. One thread at a time may use a queue or a backlog. */
#pragma once

#include "base/heap.h"
#include "sharing/quota.h"

/* What fair_is_late() remembers of one line of work. It begins as {0}. */
struct fair_backlog {
    uint64_t since;         /* all work since then has waited long; 0: the last has not */
    size_t waiting, served; /* at that time; after it */
    uint64_t last,
        stall; /* the latest turn; the longest gap between two, which says nothing of the pace */
    uint64_t shed_until, shed_timeout; /* an overload, and the timeouts that it concerns */
    struct {
        uint64_t count, at, after;
    } gave_up; /* callers in close succession; when the last one did, and after what wait */
};

struct fair_line {
    struct heap_node used;
    uint32_t ns;
    struct heap items;
    struct fair_backlog backlog;
};

/* Its owner sets `ns`, and `place.due` for the order within the namespace. Equal ones are served as they came. */
struct fair_item {
    struct heap_node place;
    uint32_t ns;
};

/* {0} is empty. It does not own its items. */
struct fair_queue {
    struct map by_ns;
    struct heap lines;
    uint64_t used;                /* of the line that was served or closed last */
    size_t count;                 /* of items */
    const struct quotas *weights; /* NULL: all are 1 */
};

/* On ERR_NOMEM the item is not added. */
MUST_USE err_t fair_push(struct fair_queue *q, struct fair_item *item);
/* These two return the next item; NULL: there is none. Without charges, the namespaces take turns. */
struct fair_item *fair_first(struct fair_queue *q);
struct fair_item *fair_pop(struct fair_queue *q);
/* Does nothing if the item is in no queue. */
void fair_remove(struct fair_queue *q, struct fair_item *item);
void fair_charge(struct fair_queue *q, uint32_t ns, uint64_t took);
/* The line of an item that waits, or was popped last. It is valid until the next fair_first() or fair_pop(). */
static inline struct fair_line *fair_line_of(const struct fair_queue *q, uint32_t ns)
{
    return map_get_u64(&q->by_ns, ns);
}
void fair_free(struct fair_queue *q);

/* Ask once for each piece of work, at its turn. `waiting` counts the work behind it. True: refuse it, because
 * - it has waited so long that it would hardly end before its deadline, or
 * - it has waited half a second, or a quarter of its time, in a line that is overloaded.
 *
 * A line is overloaded if it has grown beyond what it serves within the work's timeout, and then until it has refused
 * nothing for a second. So a burst, a stall or a fixed number of callers is no overload, and an overload leaves no long
 * line behind. Tell the caller to back off until its deadline; otherwise the line only moves to the clients.
 * `timeout_max` is for callers that send no deadline: it only decides what an overload is. */
MUST_USE bool fair_is_late(struct fair_backlog *b, size_t waiting, uint64_t began,
                           uint64_t deadline, uint64_t timeout_max, uint64_t now);
/* Returns the wait after which such callers keep giving up, or 0. `gave_up`: when this one did; 0: it still waits. */
uint64_t fair_guess_timeout(struct fair_backlog *b, uint64_t began, uint64_t gave_up);
