/* The graph of dependencies. serial.h has an overview.
 *
 *   transactions     A       B       C              An edge for each pair in real time is too much. So each return
 *                    |       |       ^              is a node of a chain, and a transaction follows the last return
 *   returns          a ----> b ------+--> c         before its call. */
#include "sim_check/serial.h"

#include <assert.h>

#include "base/array.h"
#include "base/must.h"

enum reason { REAL_TIME, WRITE_WRITE, WRITE_READ, READ_WRITE };

struct edge {
    size_t to;
    enum reason reason;
    unsigned key;
};

struct vertex {
    uint64_t called, returned;
    struct edge *edges;
    size_t count, cap;
    /* for the depth-first search */
    enum { UNSEEN, ON_PATH, DONE } mark;
    size_t followed; /* edges */
    struct vertex *parent;
};

struct state {
    size_t writer; /* state 0 has none */
    uint64_t value;
};
struct states {
    struct state *items;
    size_t count, cap;
};

struct read {
    size_t txn, state;
    uint64_t value; /* with SERIAL_PRESENT; 0: any */
    unsigned key;
};

struct serial {
    struct vertex *vertices; /* the transactions, then their returns */
    size_t count, cap;
    struct read *reads;
    size_t read_count, read_cap;
    unsigned key_count;
    struct states keys[];
};

/* ---- Recording ----------------------------------------------------------------------------------------------- */

struct serial *serial_new(unsigned keys)
{
    struct serial *s = must_calloc(1, sizeof *s + keys * sizeof *s->keys);
    s->key_count = keys;
    for (unsigned key = 0; key < keys; key++)
        serial_write(s, SIZE_MAX, key, /* value */ 0);
    return s;
}

void serial_free(struct serial *s)
{
    for (size_t i = 0; i < s->count; i++)
        free(s->vertices[i].edges);
    for (unsigned key = 0; key < s->key_count; key++)
        free(s->keys[key].items);
    free(s->vertices);
    free(s->reads);
    free(s);
}

size_t serial_add(struct serial *s, uint64_t called, uint64_t returned)
{
    must_grow(s->vertices, s->cap, s->count + 1);
    s->vertices[s->count] = (struct vertex){ .called = called, .returned = returned };
    return s->count++;
}

static void add_edge(struct serial *s, size_t from, size_t to, enum reason reason, unsigned key)
{
    struct vertex *v = &s->vertices[from];
    must_grow(v->edges, v->cap, v->count + 1);
    v->edges[v->count++] = (struct edge){ to, reason, key };
}

size_t serial_write(struct serial *s, size_t txn, unsigned key, uint64_t value)
{
    assert(key < s->key_count);
    struct states *k = &s->keys[key];
    if (k->count > 1)
        add_edge(s, k->items[k->count - 1].writer, txn, WRITE_WRITE, key);
    must_grow(k->items, k->cap, k->count + 1);
    k->items[k->count] = (struct state){ txn, value };
    return k->count++;
}

void serial_read(struct serial *s, size_t txn, unsigned key, size_t state)
{
    assert(txn < s->count && key < s->key_count);
    must_grow(s->reads, s->read_cap, s->read_count + 1);
    s->reads[s->read_count++] = (struct read){ .txn = txn, .state = state, .key = key };
}

void serial_read_value(struct serial *s, size_t txn, unsigned key, uint64_t value)
{
    serial_read(s, txn, key, value != 0 ? SERIAL_PRESENT : SERIAL_ABSENT);
    s->reads[s->read_count - 1].value = value;
}

/* ---- Edges --------------------------------------------------------------------------------------------------- */

static bool fits(const struct read *r, const struct state *state)
{
    return r->state == SERIAL_PRESENT && r->value == 0 ? state->value != 0
                                                       : state->value == r->value;
}

/* Finds the first and the last state that a read may have seen. Returns false if there is none. */
static bool find_states(const struct serial *s, const struct read *r, size_t *first, size_t *last)
{
    const struct states *k = &s->keys[r->key];
    const struct vertex *reader = &s->vertices[r->txn];
    if (r->state < SERIAL_PRESENT) {
        *first = *last = r->state;
        return r->state < k->count;
    }
    size_t from = 0, end = 1;
    for (; end < k->count; end++) {
        const struct vertex *writer = &s->vertices[k->items[end].writer];
        if (writer == reader)
            from = end - 1;
        if (writer == reader || writer->called > reader->returned)
            break;
        if (writer->returned < reader->called)
            from = end;
    }
    while (from < end && !fits(r, &k->items[from]))
        from++;
    while (from < end && !fits(r, &k->items[end - 1]))
        end--;
    *first = from;
    *last = end - 1;
    return from < end;
}

static bool add_read_edges(struct serial *s, const struct read *r)
{
    const struct states *k = &s->keys[r->key];
    size_t first, last;
    if (!find_states(s, r, &first, &last))
        return false;
    if (first > 0)
        add_edge(s, k->items[first].writer, r->txn, WRITE_READ, r->key);
    if (last + 1 < k->count && k->items[last + 1].writer != r->txn)
        add_edge(s, r->txn, k->items[last + 1].writer, READ_WRITE, r->key);
    return true;
}

static size_t count_below(const uint64_t *sorted, size_t count, uint64_t time)
{
    size_t low = 0;
    while (low < count) {
        size_t middle = low + (count - low) / 2;
        if (sorted[middle] < time)
            low = middle + 1;
        else
            count = middle;
    }
    return low;
}

static void add_time_edges(struct serial *s)
{
    size_t n = s->count;
    uint64_t *returns = must_calloc(n, sizeof *returns);
    for (size_t i = 0; i < n; i++) {
        returns[i] = s->vertices[i].returned;
        serial_add(s, 0, 0);
    }
    qsort(returns, n, sizeof *returns, array_compare_u64);
    for (size_t i = 0; i < n; i++) {
        size_t earlier = count_below(returns, n, s->vertices[i].called);
        if (earlier > 0)
            add_edge(s, n + earlier - 1, i, REAL_TIME, 0);
        add_edge(s, i, n + count_below(returns, n, s->vertices[i].returned), REAL_TIME, 0);
    }
    for (size_t i = 1; i < n; i++)
        add_edge(s, n + i - 1, n + i, REAL_TIME, 0);
    free(returns);
}

/* ---- Cycles -------------------------------------------------------------------------------------------------- */

/* Searches from `v` on. Returns a vertex from which the edges that were followed last lead back to it, or NULL. */
static const struct vertex *find_cycle(struct serial *s, struct vertex *v)
{
    while (v != NULL && v->mark != DONE) {
        if (v->followed == v->count) {
            v->mark = DONE;
            v = v->parent;
            continue;
        }
        v->mark = ON_PATH;
        struct vertex *next = &s->vertices[v->edges[v->followed++].to];
        if (next->mark == ON_PATH)
            return next;
        if (next->mark == UNSEEN) {
            next->parent = v;
            v = next;
        }
    }
    return NULL;
}

static void explain(const struct serial *s, const struct vertex *start, struct buf *why)
{
    static const char *const names[] = {
        [WRITE_WRITE] = "write-write", [WRITE_READ] = "write-read", [READ_WRITE] = "read-write"
    };
    const struct vertex *v = start;
    must_printf(why, "each of these transactions must be before the next:");
    do {
        const struct edge *edge = &v->edges[v->followed - 1];
        size_t number = (size_t)(v - s->vertices);
        if (edge->reason != REAL_TIME)
            must_printf(why, " %zu (%s, key %u)", number, names[edge->reason], edge->key);
        else if (number < s->count / 2)
            must_printf(why, " %zu (real time)", number);
        v = &s->vertices[edge->to];
    } while (v != start);
    must_printf(why, " and the first again");
}

bool serial_check(struct serial *s, struct buf *why)
{
    for (size_t i = 0; i < s->read_count; i++)
        if (!add_read_edges(s, &s->reads[i])) {
            must_printf(why, "transaction %zu has seen a state that key %u did not have then",
                        s->reads[i].txn, s->reads[i].key);
            return false;
        }
    add_time_edges(s);
    const struct vertex *cycle = NULL;
    for (size_t i = 0; i < s->count && cycle == NULL; i++)
        cycle = find_cycle(s, &s->vertices[i]);
    if (cycle != NULL)
        explain(s, cycle, why);
    return cycle == NULL;
}
