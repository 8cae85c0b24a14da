#include "results.h"

#include "base/codec.h"
#include "base/must.h"

struct row {
    struct list link, pins, held;
    uint8_t key[RESULTS_KEY];
    size_t len;
    struct buf value; /* while the row is held */
    bool is_stored;   /* in the engine */
};

struct pin {
    struct heap_node node; /* `due` is the client's highest number in the row */
    uint64_t first;        /* and this the lowest */
    struct heap *heap;
    struct row *row;
    struct list link;
};

struct result {
    uint64_t client, seq;
    struct bytes bytes;
};

void results_put(struct buf *value, uint64_t client, uint64_t seq, struct bytes result)
{
    uint8_t *at = must_have(buf_reserve(value, 16 + VARINT_MAX + result.len));
    put_u64_be(&at, client);
    put_u64_be(&at, seq);
    put_varint(&at, result.len);
    put_bytes(&at, result);
    value->len = (size_t)(at - value->data);
}

/* Advances `value` only past a whole result. */
static bool take_result(struct bytes *value, struct result *ret)
{
    struct bytes in = *value;
    uint64_t len;
    if (!take_u64_be(&in, &ret->client) || !take_u64_be(&in, &ret->seq) ||
        !take_varint(&in, &len) || !take_bytes(&in, (size_t)len, &ret->bytes))
        return false;
    *value = in;
    return true;
}

/* ---- Adding and reading ---- */

static struct row *row_at(struct list *node)
{
    return container_of(node, struct row, link);
}

static uint64_t stamp_of(const struct row *row)
{
    return load_u64_be(row->key + 16);
}

/* Inserts a row before `next`, with its pins. Advances `value` past all whole results. */
static struct row *insert(struct results *r, struct list *next, uint64_t stamp, struct bytes *value)
{
    struct row *row = must_malloc(sizeof *row);
    *row = (struct row){ .len = value->len };
    store_u64_be(row->key, r->region);
    store_u64_be(row->key + 8, UINT64_MAX);
    store_u64_be(row->key + 16, stamp);
    list_init(&row->pins);
    list_init(&row->held);
    list_push_back(next, &row->link);
    r->count++;
    r->bytes += row->len;
    r->store->objects++;
    for (struct result first, other; take_result(value, &first);) {
        uint64_t last = first.seq;
        for (struct bytes rest = *value; take_result(&rest, &other) && other.client == first.client;
             *value = rest)
            last = other.seq;
        struct heap *heap = r->pins_of(r, first.client, last);
        if (heap == NULL)
            continue;
        struct pin *pin = must_malloc(sizeof *pin);
        *pin = (struct pin){ .node.due = last, .first = first.seq, .heap = heap, .row = row };
        list_push_back(&row->pins, &pin->link);
        must(heap_push(heap, &pin->node));
        r->store->objects++;
    }
    return row;
}

static void delete_row(struct results *r, struct row *row, struct engine_batch *batch);

static void insert_new(struct results *r, struct list *next, uint64_t stamp, struct bytes value)
{
    struct bytes rest = value;
    struct row *row = insert(r, next, stamp, &rest);
    must_append(&row->value, value);
    list_push_back(&r->store->held, &row->held);
    if (list_empty(&row->pins))
        delete_row(r, row, NULL);
}

void results_add(struct results *r, uint64_t stamp, struct bytes value)
{
    uint64_t newest = r->count > 0 ? stamp_of(row_at(r->rows.prev)) : 0;
    insert_new(r, &r->rows, stamp > newest ? stamp : newest + 1, value);
}

bool results_load(struct results *r, struct bytes key, struct bytes value)
{
    if (key.len != RESULTS_KEY || load_u64_be(key.data + 8) != UINT64_MAX || value.len == 0)
        return false;
    insert(r, &r->rows, load_u64_be(key.data + 16), &value)->is_stored = true;
    return value.len == 0;
}

static err_t hold(struct results_store *store, struct row *row, struct err *e)
{
    if (list_linked(&row->held))
        return ERR_OK;
    list_push_back(&store->held, &row->held);
    err_t rc = store->ops->get(store->engine, ENGINE_SESSIONS, bytes_from(row->key, RESULTS_KEY),
                               ENGINE_READ_DISK, &row->value, e);
    return rc == ERR_NOT_FOUND ? err_set(e, ERR_CORRUPTION, "a row of results is missing") : rc;
}

/* The halves of a split have equal rows. Different ones rarely have the same stamp; the copy then gets a later one. */
err_t results_copy(struct results *r, struct results *from, struct err *e)
{
    struct list *next = r->rows.next;
    uint64_t stamp = 0;
    list_for_each(node, &from->rows) {
        struct row *row = row_at(node);
        bool is_known = false;
        err_t rc = hold(r->store, row, e);
        stamp = stamp_of(row) > stamp ? stamp_of(row) : stamp;
        for (; rc == ERR_OK && !is_known && next != &r->rows && stamp_of(row_at(next)) <= stamp;
             next = next->next) {
            if (stamp_of(row_at(next)) < stamp)
                continue;
            rc = hold(r->store, row_at(next), e);
            is_known = bytes_equal(buf_bytes(&row_at(next)->value), buf_bytes(&row->value));
            stamp++;
        }
        if (rc != ERR_OK)
            return rc;
        if (!is_known)
            insert_new(r, next, stamp++, buf_bytes(&row->value));
    }
    return ERR_OK;
}

err_t results_find(struct results *r, const struct heap *pins, uint64_t client, uint64_t seq,
                   struct bytes *ret, struct err *e)
{
    *ret = BYTES("");
    for (size_t i = 0; i < pins->count && ret->len == 0; i++) {
        struct pin *pin = container_of(pins->nodes[i], struct pin, node);
        struct result result;
        if (seq < pin->first || seq > pin->node.due)
            continue;
        err_t rc = hold(r->store, pin->row, e);
        if (rc != ERR_OK)
            return rc;
        for (struct bytes in = buf_bytes(&pin->row->value); take_result(&in, &result);)
            if (result.client == client && result.seq == seq)
                *ret = result.bytes;
    }
    return ERR_OK;
}

/* ---- Deleting and writing ---- */

static void unpin(struct results *r, struct pin *pin)
{
    heap_remove(pin->heap, &pin->node);
    list_remove(&pin->link);
    free(pin);
    r->store->objects--;
}

static void delete_row(struct results *r, struct row *row, struct engine_batch *batch)
{
    if (row->is_stored && batch != NULL)
        r->store->ops->del(batch, ENGINE_SESSIONS, bytes_from(row->key, RESULTS_KEY));
    list_for_each_safe(node, &row->pins)
        unpin(r, container_of(node, struct pin, link));
    r->count--;
    r->bytes -= row->len;
    r->store->objects--;
    list_remove(&row->link);
    list_remove(&row->held);
    buf_free(&row->value);
    free(row);
}

void results_release(struct results *r, struct heap *pins, uint64_t floor,
                     struct engine_batch *batch)
{
    for (struct heap_node *top; (top = heap_top(pins)) != NULL && top->due <= floor;) {
        struct pin *pin = container_of(top, struct pin, node);
        struct row *row = pin->row;
        unpin(r, pin);
        if (list_empty(&row->pins))
            delete_row(r, row, batch);
    }
}

void results_trim(struct results *r, size_t count_max, size_t bytes_max, struct engine_batch *batch)
{
    while (r->count > count_max || r->bytes > bytes_max)
        delete_row(r, row_at(list_pop_front(&r->rows)), batch);
}

void results_flush(struct results_store *store, struct engine_batch *batch)
{
    while (!list_empty(&store->held)) {
        struct row *row = container_of(list_pop_front(&store->held), struct row, held);
        if (!row->is_stored)
            store->ops->put(batch, ENGINE_SESSIONS, bytes_from(row->key, RESULTS_KEY),
                            buf_bytes(&row->value));
        row->is_stored = true;
        buf_free(&row->value);
    }
}
