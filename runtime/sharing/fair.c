#include "sharing/fair.h"

#include <assert.h>
#include <stdlib.h>

#include "base/container.h"
#include "base/duration.h"

#define TURN_NS     1000       /* charged for each item at once */
#define PATIENCE_NS (500 * MS) /* a longer wait is long */
#define FINISH_NS   (250 * MS) /* for the commit and the response of work that has waited long */
#define LEAD_MAX_NS (500 * MS) /* of work that a heavier namespace may catch up on */
enum { SAMPLE_MIN = 8 };       /* pieces of work from which the pace of a line is known */

/* ---- The queue ---- */

/* NULL: there is no memory. */
static struct fair_line *open_line(struct fair_queue *q, uint32_t ns)
{
    struct fair_line *line = fair_line_of(q, ns);
    if (line != NULL || (line = malloc(sizeof *line)) == NULL)
        return line;
    *line = (struct fair_line){ .used.due = q->used, .ns = ns };
    if (heap_push(&q->lines, &line->used) == ERR_OK &&
        map_put_u64(&q->by_ns, ns, line, NULL) == ERR_OK)
        return line;
    heap_remove(&q->lines, &line->used);
    free(line);
    return NULL;
}

static struct fair_line *first_line(const struct fair_queue *q)
{
    return container_of(q->lines.nodes[0], struct fair_line, used);
}

static void close_first_line(struct fair_queue *q)
{
    struct fair_line *line = container_of(heap_pop(&q->lines), struct fair_line, used);
    q->used = line->used.due; /* or its namespace would begin again without its debt */
    map_remove_u64(&q->by_ns, line->ns);
    heap_free(&line->items);
    free(line);
}

static void charge(struct fair_queue *q, struct fair_line *line, uint64_t took)
{
    heap_remove(&q->lines, &line->used);
    line->used.due += (uint64_t)((double)took / quota_weight(q->weights, line->ns));
    if (heap_push(&q->lines, &line->used) != ERR_OK)
        assert(!"the heap keeps the room of a removed node");
}

err_t fair_push(struct fair_queue *q, struct fair_item *item)
{
    struct fair_line *line = open_line(q, item->ns);
    err_t rc = line != NULL ? heap_push(&line->items, &item->place) : ERR_NOMEM;
    q->count += rc == ERR_OK;
    return rc;
}

/* A heavy namespace is often absent for a moment, while its work runs or is committed. It must not lose its lead by
 * that. Returns the line that is served instead of this empty one; NULL: the empty one is to be closed. */
static struct fair_line *stand_in_for(const struct fair_queue *q, const struct fair_line *empty)
{
    struct fair_line *next = NULL;
    if (q->weights == NULL || !q->weights->has_weights)
        return NULL;
    for (size_t i = 0; i < q->lines.count; i++) {
        struct fair_line *line = container_of(q->lines.nodes[i], struct fair_line, used);
        if (line->items.count > 0 && (next == NULL || line->used.due < next->used.due))
            next = line;
    }
    assert(next != NULL);
    double weight = quota_weight(q->weights, empty->ns);
    bool keeps_lead = weight > quota_weight(q->weights, next->ns) &&
                      weight * (double)(next->used.due - empty->used.due) < LEAD_MAX_NS;
    return keeps_lead ? next : NULL;
}

/* For a queue that has items. */
static struct fair_line *next_line(struct fair_queue *q)
{
    for (struct fair_line *other; first_line(q)->items.count == 0; close_first_line(q))
        if ((other = stand_in_for(q, first_line(q))) != NULL)
            return other;
    return first_line(q);
}

struct fair_item *fair_first(struct fair_queue *q)
{
    return q->count > 0 ? container_of(next_line(q)->items.nodes[0], struct fair_item, place)
                        : NULL;
}

struct fair_item *fair_pop(struct fair_queue *q)
{
    if (q->count == 0)
        return NULL;
    struct fair_line *line = next_line(q);
    q->count--;
    q->used = line->used.due;
    charge(q, line, TURN_NS);
    return container_of(heap_pop(&line->items), struct fair_item, place);
}

void fair_remove(struct fair_queue *q, struct fair_item *item)
{
    if (!heap_linked(&item->place))
        return;
    heap_remove(&fair_line_of(q, item->ns)->items, &item->place);
    q->count--;
}

void fair_charge(struct fair_queue *q, uint32_t ns, uint64_t took)
{
    struct fair_line *line = open_line(q, ns);
    if (line != NULL)
        charge(q, line, took);
}

void fair_free(struct fair_queue *q)
{
    while (q->lines.count > 0)
        close_first_line(q);
    heap_free(&q->lines);
    map_free(&q->by_ns);
    q->count = 0;
}

/* ---- Refusing early ---- */

static uint64_t quarter_up_to(uint64_t time, uint64_t max)
{
    return time / 4 < max ? time / 4 : max;
}

uint64_t fair_guess_timeout(struct fair_backlog *b, uint64_t began, uint64_t gave_up)
{
    if (gave_up > b->gave_up.at + 100 * MS) { /* the callers of a process that ends count once */
        b->gave_up.count = gave_up < b->gave_up.at + SECOND ? b->gave_up.count + 1 : 1;
        b->gave_up.at = gave_up;
        b->gave_up.after = gave_up - began;
    }
    return b->gave_up.count >= SAMPLE_MIN ? b->gave_up.after : 0;
}

bool fair_is_late(struct fair_backlog *b, size_t waiting, uint64_t began, uint64_t deadline,
                  uint64_t timeout_max, uint64_t now)
{
    if (deadline <= now)
        return true;
    uint64_t timeout = deadline - began < timeout_max ? deadline - began : timeout_max;
    uint64_t patience = quarter_up_to(timeout, PATIENCE_NS);
    if (now <= began + patience || waiting == 0) {
        b->since = 0;
        b->gave_up.count =
            now < b->shed_until || now < b->gave_up.at + SECOND ? b->gave_up.count : 0;
        return false;
    }
    if (b->since == 0) {
        b->since = b->last = now;
        b->waiting = waiting;
        b->served = b->stall = 0;
    }
    b->stall = now > b->last + b->stall ? now - b->last : b->stall;
    b->last = now > b->last ? now : b->last;
    uint64_t busy = b->last - b->since - b->stall;
    uint64_t pace = b->served >= SAMPLE_MIN && busy >= patience ? busy / b->served : 0;
    if (now >= b->shed_until)
        b->shed_timeout = 0;
    if (waiting > b->waiting + SAMPLE_MIN && pace * waiting > timeout && timeout > b->shed_timeout)
        b->shed_timeout = timeout + timeout / 2; /* those of one client differ a little */
    if (timeout <= b->shed_timeout) {
        b->shed_until = now + SECOND;
        return true;
    }
    /* The work behind this piece waits for it, and its refusal may leave only with the result of the next. */
    uint64_t two_turns = b->served >= SAMPLE_MIN / 2 ? 2 * busy / b->served : 0;
    bool is_late = deadline - now < two_turns + quarter_up_to(now - began, FINISH_NS);
    b->served += !is_late;
    return is_late;
}
