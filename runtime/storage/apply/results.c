#include "results.h"

#include "base/codec.h"
#include "base/hlc.h"
#include "base/must.h"
#include "txn/step.h"

enum { HELD_BYTES_MAX = 64 << 10 }; /* a larger row is read again for each repeat */

struct row {
    struct list link, pins, held;
    uint8_t key[RESULTS_KEY];
    struct results_head head;
    size_t len, part_len; /* of the value; of the bytes of a part, else 0 */
    struct buf value;     /* while the row is held */
    bool is_stored;       /* in the engine */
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

void results_put_head(struct buf *value, const struct results_head *head)
{
    uint8_t part[20], *at = part;
    if (head->attempt != 0) {
        put_u64_be(&at, head->attempt);
        put_u32_be(&at, head->offset);
        put_u32_be(&at, head->total);
    }
    if (head->ns != 0)
        put_u32_be(&at, head->ns);
    if (head->until != 0 || head->ns != 0)
        results_put(value, /* client */ 0, head->until, bytes_from(part, (size_t)(at - part)));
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

/* Advances `value` only past a whole head. */
static struct results_head take_head(struct bytes *value)
{
    struct bytes in = *value;
    struct result first;
    if (!take_result(&in, &first) || first.client != 0)
        return (struct results_head){ 0 };
    struct results_head head = { .until = first.seq };
    if (!take_u64_be(&first.bytes, &head.attempt) || !take_u32_be(&first.bytes, &head.offset) ||
        !take_u32_be(&first.bytes, &head.total))
        head.attempt = 0;
    if (first.bytes.len == sizeof head.ns)
        head.ns = load_u32_be(first.bytes.data);
    *value = in;
    return head;
}

uint32_t results_namespace(struct bytes value)
{
    return take_head(&value).ns;
}

uint64_t results_next_client(struct bytes *value)
{
    struct result result;
    (void)take_head(value);
    return take_result(value, &result) ? result.client : 0;
}

void results_key(uint64_t region, uint64_t stamp, uint8_t out[RESULTS_KEY])
{
    store_u64_be(out, region);
    store_u64_be(out + 8, UINT64_MAX);
    store_u64_be(out + 16, stamp);
}

/* ---- Adding ---- */

size_t results_weight_of_parts(uint32_t total)
{
    return total < TXN_WHOLE_REPLY_MAX ? total : TXN_WHOLE_REPLY_MAX;
}

static size_t weight_of(const struct row *row)
{
    if (row->part_len > 0)
        return row->head.offset == 0 ? results_weight_of_parts(row->head.total) : 0;
    return row->len > RESULTS_WEIGHT_MIN ? row->len : RESULTS_WEIGHT_MIN;
}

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
    row->head = take_head(value);
    results_key(r->region, stamp, row->key);
    list_init(&row->pins);
    list_init(&row->held);
    list_push_back(next, &row->link);
    r->store->objects++;
    for (struct result first, other; take_result(value, &first);) {
        uint64_t last = first.seq;
        row->part_len = row->head.attempt != 0 ? first.bytes.len : 0;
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

static void count_row(struct results *r, const struct row *row)
{
    r->count++;
    r->bytes += row->len;
    r->weight += weight_of(row);
}

static void delete_row(struct results *r, struct row *row, struct engine_batch *batch);

static void insert_new(struct results *r, struct list *next, uint64_t stamp, struct bytes value)
{
    struct bytes rest = value;
    struct row *row = insert(r, next, stamp, &rest);
    count_row(r, row);
    must_append(&row->value, value);
    list_push_back(&r->store->held, &row->held);
    if (list_empty(&row->pins))
        delete_row(r, row, NULL);
}

void results_add(struct results *r, uint64_t stamp, struct bytes value)
{
    uint64_t newest = !list_empty(&r->rows) ? stamp_of(row_at(r->rows.prev)) : 0;
    insert_new(r, &r->rows, stamp > newest ? stamp : newest + 1, value);
}

bool results_load(struct results *r, struct list **cursor, struct bytes key, struct bytes value)
{
    if (key.len != RESULTS_KEY || load_u64_be(key.data + 8) != UINT64_MAX || value.len == 0)
        return false;
    uint64_t stamp = load_u64_be(key.data + 16);
    struct list *next;
    while ((next = (*cursor)->next) != &r->rows && stamp_of(row_at(next)) < stamp)
        *cursor = next;
    if (next != &r->rows && stamp_of(row_at(next)) == stamp)
        return true;
    struct row *row = insert(r, next, stamp, &value);
    row->is_stored = true;
    if (!r->is_partial)
        count_row(r, row);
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

/* A region may have much more than should be in memory twice. */
static void let_go(struct row *row)
{
    if (!row->is_stored)
        return;
    list_remove(&row->held);
    buf_free(&row->value);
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
            let_go(row_at(next));
            stamp++;
        }
        if (rc != ERR_OK)
            return rc;
        if (!is_known)
            insert_new(r, next, stamp++, buf_bytes(&row->value));
        let_go(row);
    }
    return ERR_OK;
}

/* ---- Reading ---- */

static struct pin *pin_at(const struct heap *pins, size_t i)
{
    return container_of(pins->nodes[i], struct pin, node);
}

uint64_t results_newest(const struct heap *pins)
{
    uint64_t newest = 0;
    for (size_t i = 0; i < pins->count; i++)
        newest = pins->nodes[i]->due > newest ? pins->nodes[i]->due : newest;
    return newest;
}

static struct row *find_part(const struct heap *pins, uint64_t seq, uint64_t attempt, size_t offset)
{
    for (size_t i = 0; i < pins->count; i++) {
        struct row *row = pin_at(pins, i)->row;
        if (pin_at(pins, i)->first == seq && row->part_len > 0 && row->head.attempt == attempt &&
            row->head.offset == offset)
            return row;
    }
    return NULL;
}

size_t results_parts_end(const struct heap *pins, uint64_t seq, uint64_t attempt)
{
    size_t end = 0;
    for (const struct row *row; (row = find_part(pins, seq, attempt, end)) != NULL;)
        end += row->part_len;
    return end;
}

/* Appends what the row has for a call, unless `ret` would get more than `bytes_max`. */
static err_t read_row(struct results *r, struct row *row, uint64_t client, uint64_t seq,
                      size_t bytes_max, struct storage_result *ret, struct err *e)
{
    struct result result;
    err_t rc = hold(r->store, row, e);
    for (struct bytes in = buf_bytes(&row->value); rc == ERR_OK && take_result(&in, &result);) {
        if (result.client != client || result.seq != seq)
            continue;
        ret->no_room = ret->value.len + result.bytes.len > bytes_max;
        ret->has_value = !ret->no_room;
        if (ret->has_value)
            must_append(&ret->value, result.bytes);
    }
    if (row->len > HELD_BYTES_MAX)
        let_go(row);
    return rc;
}

static err_t read_parts(struct results *r, const struct heap *pins, const struct results_head *last,
                        uint64_t client, uint64_t seq, const uint64_t *offset, size_t bytes_max,
                        struct storage_result *ret, struct err *e)
{
    err_t rc = ERR_OK;
    if (results_parts_end(pins, seq, last->attempt) != last->total)
        return ERR_OK;
    if (offset != NULL) {
        struct row *part = find_part(pins, seq, last->attempt, *offset);
        ret->version = last->total;
        return part != NULL ? read_row(r, part, client, seq, bytes_max, ret, e) : ERR_OK;
    }
    if (last->total > TXN_WHOLE_REPLY_MAX)
        return ERR_OK;
    ret->no_room = last->total > bytes_max;
    if (!ret->no_room)
        must_have(buf_reserve(&ret->value, last->total));
    for (size_t at = 0; rc == ERR_OK && !ret->no_room && at < last->total;) {
        struct row *part = find_part(pins, seq, last->attempt, at);
        rc = read_row(r, part, client, seq, bytes_max, ret, e);
        at += part->part_len;
    }
    return rc;
}

err_t results_find(struct results *r, const struct heap *pins, uint64_t client, uint64_t seq,
                   const uint64_t *offset, size_t bytes_max, struct storage_result *ret,
                   struct err *e)
{
    err_t rc = ERR_OK;
    for (size_t i = 0; i < pins->count && rc == ERR_OK && !ret->has_value && !ret->no_room; i++) {
        const struct pin *pin = pin_at(pins, i);
        struct row *row = pin->row;
        if (seq < pin->first || seq > pin->node.due || row->part_len > 0)
            continue;
        rc = row->head.attempt != 0
                 ? read_parts(r, pins, &row->head, client, seq, offset, bytes_max, ret, e)
                 : read_row(r, row, client, seq, bytes_max, ret, e);
    }
    return rc;
}

/* ---- Deleting and writing ---- */

static void unpin(struct results *r, struct pin *pin)
{
    heap_remove(pin->heap, &pin->node);
    list_remove(&pin->link);
    free(pin);
    r->store->objects--;
}

static void free_row(struct results *r, struct row *row)
{
    list_for_each_safe(node, &row->pins)
        unpin(r, container_of(node, struct pin, link));
    r->store->objects--;
    list_remove(&row->link);
    list_remove(&row->held);
    buf_free(&row->value);
    free(row);
}

void results_delete_key(struct results *r, struct bytes key, struct engine_batch *batch)
{
    r->store->ops->del(batch, ENGINE_SESSIONS, key);
    if (!r->is_partial)
        return;
    void *copy = memcpy(must_have(arena_alloc(&r->store->keys, key.len)), key.data, key.len);
    must(map_put(&r->store->deleted, bytes_from(copy, key.len), copy, NULL));
}

static void delete_row(struct results *r, struct row *row, struct engine_batch *batch)
{
    if (row->is_stored)
        results_delete_key(r, bytes_from(row->key, RESULTS_KEY), batch);
    r->count--;
    r->bytes -= row->len;
    r->weight -= weight_of(row);
    free_row(r, row);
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

void results_drop_parts(struct results *r, struct heap *pins, uint64_t seq,
                        struct engine_batch *batch)
{
    for (size_t i = 0; i < pins->count;) {
        struct pin *pin = pin_at(pins, i++);
        if (pin->first == seq && pin->row->part_len > 0) {
            delete_row(r, pin->row, batch);
            i = 0; /* the heap has another order now */
        }
    }
}

void results_trim(struct results *r, size_t count_max, size_t bytes_max, uint64_t now,
                  struct engine_batch *batch)
{
    while ((r->count > count_max || r->bytes > bytes_max) &&
           row_at(r->rows.next)->head.until <= now)
        delete_row(r, row_at(list_pop_front(&r->rows)), batch);
}

void results_delete_of(struct results *r, uint32_t first, uint32_t end, struct engine_batch *batch)
{
    list_for_each_safe(node, &r->rows)
        if (row_at(node)->head.ns >= first && row_at(node)->head.ns < end)
            delete_row(r, row_at(node), batch);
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
    map_free(&store->deleted);
    arena_reset(&store->keys);
}

/* ---- Rows that are only in the engine ---- */

void results_note_lag(struct results *r, const struct heap *pins, uint64_t newest)
{
    for (size_t i = 0; i < pins->count; i++) {
        int64_t lag =
            (int64_t)(hlc_physical(stamp_of(pin_at(pins, i)->row)) - hlc_physical(newest));
        r->lag_min_ms = lag < r->lag_min_ms ? lag : r->lag_min_ms;
        r->lag_max_ms = lag > r->lag_max_ms ? lag : r->lag_max_ms;
    }
}

void results_unload(struct results *r)
{
    if (!list_empty(&r->rows) && stamp_of(row_at(r->rows.prev)) > r->unloaded_max)
        r->unloaded_max = stamp_of(row_at(r->rows.prev));
    list_for_each_safe(node, &r->rows)
        free_row(r, row_at(node));
    r->is_partial = true;
}

bool results_range(const struct results *r, uint64_t newest, uint8_t start[RESULTS_KEY],
                   uint8_t end[RESULTS_KEY])
{
    int64_t ms = (int64_t)hlc_physical(newest), max_ms = (int64_t)hlc_physical(r->unloaded_max);
    int64_t first = ms + r->lag_min_ms > 0 ? ms + r->lag_min_ms : 0;
    int64_t last = ms + r->lag_max_ms < max_ms ? ms + r->lag_max_ms : max_ms;
    results_key(r->region, hlc_pack((uint64_t)first, 0), start);
    results_key(r->region, hlc_pack((uint64_t)last + 1, 0), end);
    return r->unloaded_max != 0 && first <= last;
}
