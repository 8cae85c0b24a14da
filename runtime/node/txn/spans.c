#include "spans.h"

#include "base/codec.h"
#include "base/must.h"

/* A span with so many times its rows is split at once, so that no due key waits for a long scan. */
enum { OVERGROWN = 128 };

struct span {
    uint64_t due;
    uint32_t start; /* offset in `keys` */
    uint32_t rows;  /* notes since it was cleared */
};

static size_t count_of(const struct spans *s)
{
    return s->items.len / sizeof(struct span);
}

static struct span *span_at(const struct spans *s, size_t i)
{
    return (struct span *)(void *)s->items.data + i;
}

static void put_key(struct buf *to, struct bytes key)
{
    uint8_t len[2];
    store_u16(len, (uint16_t)key.len);
    must_append(to, bytes_from(len, sizeof len));
    must_append(to, key);
}

static struct bytes start_of(const struct spans *s, size_t i)
{
    const uint8_t *at = s->keys.data + span_at(s, i)->start;
    return bytes_from(at + 2, load_u16(at));
}

/* From three quarters of the memory on, each further sixteenth doubles the rows of a span. */
static uint64_t rows_max(const struct spans *s)
{
    size_t used = 16 * s->budget->bytes / s->budget->bytes_max;
    return (uint64_t)s->budget->rows << (used < 12 ? 0 : used < 32 ? used - 11 : 21);
}

static size_t find(const struct spans *s, struct bytes key)
{
    size_t low = 0, high = count_of(s);
    while (high - low > 1) {
        size_t middle = (low + high) / 2;
        *(bytes_compare(start_of(s, middle), key) <= 0 ? &low : &high) = middle;
    }
    return low;
}

static void insert(struct spans *s, size_t i, struct bytes start, struct span span)
{
    span.start = (uint32_t)s->keys.len;
    put_key(&s->keys, start);
    must_append(&s->items, bytes_from(&span, sizeof span));
    memmove(span_at(s, i + 1), span_at(s, i), (count_of(s) - 1 - i) * sizeof span);
    *span_at(s, i) = span;
    s->budget->bytes += sizeof span + s->keys.len - span.start;
}

static void lower(uint64_t *due, uint64_t to)
{
    *due = to < *due ? to : *due;
}

void spans_init(struct spans *s, struct spans_budget *budget, struct bytes start)
{
    *s = (struct spans){ .budget = budget };
    insert(s, 0, start, (struct span){ .due = 0 });
}

void spans_free(struct spans *s)
{
    s->budget->bytes -= s->items.len + s->keys.len;
    buf_free(&s->items);
    buf_free(&s->keys);
}

void spans_note(struct spans *s, struct bytes key, uint64_t due)
{
    struct span *span = span_at(s, find(s, key));
    lower(&span->due, ++span->rows > OVERGROWN * rows_max(s) ? 0 : due);
    lower(&s->due, span->due);
}

void spans_begin_scan(struct spans *s, uint64_t until, struct bytes end, struct buf *runs)
{
    bool is_in_run = false;
    s->due = UINT64_MAX;
    for (size_t i = 0; i < count_of(s); i++) {
        struct span *span = span_at(s, i);
        if (is_in_run != (span->due <= until)) {
            is_in_run = !is_in_run;
            put_key(runs, start_of(s, i));
        }
        if (is_in_run)
            *span = (struct span){ .due = UINT64_MAX, .start = span->start };
        lower(&s->due, span->due);
    }
    if (is_in_run)
        put_key(runs, end);
}

void spans_put_run(struct buf *runs, struct bytes start, struct bytes end)
{
    put_key(runs, start);
    put_key(runs, end);
}

bool spans_take_run(struct bytes *runs, struct bytes *start, struct bytes *end)
{
    uint16_t len;
    return take_u16(runs, &len) && take_bytes(runs, len, start) && take_u16(runs, &len) &&
           take_bytes(runs, len, end);
}

void spans_split(struct spans *s, struct bytes key)
{
    size_t i = find(s, key);
    if (bytes_compare(start_of(s, i), key) < 0)
        insert(s, i + 1, key, (struct span){ .due = span_at(s, i)->due });
}

/* A new span starts at the shortest prefix that tells its first key from the one before. */
void spans_pass(struct spans *s, struct spans_cursor *cursor, struct bytes key)
{
    if (cursor->span + 1 < count_of(s) && bytes_compare(start_of(s, cursor->span + 1), key) <= 0)
        *cursor = (struct spans_cursor){ .span = find(s, key) };
    if (cursor->rows >= rows_max(s)) {
        size_t i = 0;
        while (i < cursor->last.len && i + 1 < key.len && cursor->last.data[i] == key.data[i])
            i++;
        spans_split(s, bytes_from(key.data, i + 1));
        *cursor = (struct spans_cursor){ .span = cursor->span + 1 };
    }
    cursor->last = key;
    cursor->rows++;
}

void spans_end_scan(struct spans *s)
{
    struct spans merged = { .budget = s->budget, .due = s->due };
    uint64_t most = rows_max(s);
    for (size_t first = 0, i; first < count_of(s); first = i) {
        struct span span = *span_at(s, first);
        for (i = first + 1; i < count_of(s) && span.rows + span_at(s, i)->rows <= most; i++) {
            span.rows += span_at(s, i)->rows;
            lower(&span.due, span_at(s, i)->due);
        }
        insert(&merged, count_of(&merged), start_of(s, first), span);
    }
    spans_free(s);
    *s = merged;
}
