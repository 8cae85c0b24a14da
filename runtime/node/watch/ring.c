#include "ring.h"

#include "base/array.h"
#include "base/must.h"
#include "base/pb.h"
#include "base/txn_wire.h"
#include "fields/txnpb.h"

enum { OVERHEAD_BYTES = 32 }; /* of the allocator, and for a record's place in the ring */

struct watch_record {
    uint64_t stamp;
    uint64_t highest; /* of the stamps up to this record, for a binary search */
    struct bytes key; /* in `event` */
    uint32_t ns;
    uint32_t len, short_len; /* of `event`, with and without the previous value at its end */
    bool previous_lost;
    uint8_t event[];
};

/* ---- Encoding ---- */

static size_t event_size(const struct txn_change *c)
{
    return pb_u64_size(PB_WATCH_EVENT_KIND, WATCH_EVENT_PUT) +
           pb_bytes_size(PB_WATCH_EVENT_KEY, c->key.len) +
           pb_bytes_size(PB_WATCH_EVENT_VALUE, c->value.len) +
           pb_u64_size(PB_WATCH_EVENT_VERSION, c->version) +
           pb_u64_size(PB_WATCH_EVENT_STAMP, c->stamp);
}

/* Returns the copy of the key. */
static struct bytes put_event(uint8_t **at, const struct txn_change *c)
{
    pb_put_u64(at, PB_WATCH_EVENT_KIND,
               c->kind == TXN_CHANGE_PUT      ? WATCH_EVENT_PUT
               : c->kind == TXN_CHANGE_DELETE ? WATCH_EVENT_DELETE
                                              : WATCH_EVENT_EXPIRE);
    pb_put_bytes(at, PB_WATCH_EVENT_KEY, c->key);
    struct bytes key = bytes_from(*at - c->key.len, c->key.len);
    pb_put_bytes(at, PB_WATCH_EVENT_VALUE, c->value);
    pb_put_u64(at, PB_WATCH_EVENT_VERSION, c->version);
    pb_put_u64(at, PB_WATCH_EVENT_STAMP, c->stamp);
    return key;
}

static size_t previous_size(const struct txn_change *c)
{
    return pb_u64_size(PB_WATCH_EVENT_HAS_PREVIOUS, c->existed) +
           pb_bytes_size(PB_WATCH_EVENT_PREVIOUS, c->previous.len);
}

static void put_previous(uint8_t **at, const struct txn_change *c)
{
    pb_put_u64(at, PB_WATCH_EVENT_HAS_PREVIOUS, c->existed);
    pb_put_bytes(at, PB_WATCH_EVENT_PREVIOUS, c->previous);
}

void watch_append_event(struct buf *events, const struct txn_change *change, bool with_previous)
{
    size_t len = event_size(change) + (with_previous ? previous_size(change) : 0);
    pb_append_head(events, PB_WATCH_RESPONSE_EVENTS, len);
    uint8_t *at = must_have(buf_reserve(events, len));
    put_event(&at, change);
    if (with_previous)
        put_previous(&at, change);
    events->len += len;
}

static struct watch_record *record_new(const struct txn_change *c)
{
    size_t short_len = event_size(c);
    size_t len = short_len + previous_size(c);
    struct watch_record *r = must_malloc(sizeof *r + len);
    *r = (struct watch_record){ .stamp = c->stamp,
                                .ns = c->ns,
                                .len = (uint32_t)len,
                                .short_len = (uint32_t)short_len,
                                .previous_lost = c->previous_lost };
    uint8_t *at = r->event;
    r->key = put_event(&at, c);
    put_previous(&at, c);
    return r;
}

/* ---- The ring ---- */

static struct watch_record *record_at(const struct watch_ring *ring, uint64_t position)
{
    return ring->records[position & (ring->cap - 1)];
}

static size_t cost(const struct watch_record *r)
{
    return sizeof *r + r->len + OVERHEAD_BYTES;
}

static void grow(struct watch_ring *ring)
{
    size_t cap = ring->cap > 0 ? 2 * ring->cap : 4;
    struct watch_record **records = must_calloc(cap, sizeof(void *));
    for (uint64_t i = ring->first; i < ring->next; i++)
        records[i & (cap - 1)] = record_at(ring, i);
    free(ring->records);
    ring->records = records;
    ring->cap = cap;
}

void watch_ring_add(struct watch_ring *ring, const struct txn_change *change)
{
    struct watch_record *r = record_new(change);
    r->highest = ring->highest = r->stamp > ring->highest ? r->stamp : ring->highest;
    if (ring->next - ring->first == ring->cap)
        grow(ring);
    ring->records[ring->next++ & (ring->cap - 1)] = r;
    ring->bytes += cost(r);
    while (ring->bytes > ring->bytes_max) {
        struct watch_record *oldest = record_at(ring, ring->first++);
        ring->bytes -= cost(oldest);
        ring->dropped(ring, oldest->ns, oldest->key, oldest->stamp);
        free(oldest);
    }
}

void watch_ring_free(struct watch_ring *ring)
{
    while (ring->first < ring->next)
        free(record_at(ring, ring->first++));
    free(ring->records);
}

/* ---- Reading ---- */

static int compare_key(const struct watch_record *r, uint32_t ns, struct bytes key)
{
    return r->ns != ns ? (r->ns < ns ? -1 : 1) : bytes_compare(r->key, key);
}

static bool is_in(const struct watch_record *r, const struct watch_range *range)
{
    return r->ns == range->ns && bytes_compare(r->key, range->start) >= 0 &&
           (range->end.len == 0 || bytes_compare(r->key, range->end) < 0);
}

/* Returns the first position that the query has to look at. */
static uint64_t seek(const struct watch_ring *ring, const struct watch_query *q)
{
    uint64_t low = q->from > ring->first ? q->from : ring->first, high = ring->next;
    while (low < high) {
        uint64_t middle = low + (high - low) / 2;
        if (record_at(ring, middle)->highest > q->mark)
            high = middle;
        else
            low = middle + 1;
    }
    return low;
}

uint64_t watch_ring_read(const struct watch_ring *ring, const struct watch_query *q,
                         struct buf *events)
{
    uint64_t newest = q->mark; /* stamp in the page */
    if (q->mark >= q->applied)
        return q->mark;
    for (uint64_t i = seek(ring, q); i < ring->next; i++) {
        const struct watch_record *r = record_at(ring, i);
        if (r->stamp <= q->mark || !is_in(r, &q->range))
            continue;
        if (r->stamp > newest && events->len >= q->page_bytes) {
            if (r->stamp > q->merged)
                break;
            continue; /* a lower stamp from the other half of a merge may follow */
        }
        size_t len = q->want_previous ? r->len : r->short_len;
        if (events->len + len > q->bytes_max || (q->want_previous && r->previous_lost)) {
            buf_clear(events);
            return 0;
        }
        pb_append_item(events, PB_WATCH_RESPONSE_EVENTS, bytes_from(r->event, len));
        newest = r->stamp > newest ? r->stamp : newest;
    }
    return events->len >= q->page_bytes ? newest : q->applied;
}

static int by_key(const void *a, const void *b)
{
    const struct watch_record *const *left = a, *const *right = b;
    return compare_key(*left, (*right)->ns, (*right)->key);
}

struct watch_recent watch_ring_recent(const struct watch_ring *ring, uint64_t from)
{
    from = from > ring->first ? from : ring->first;
    struct watch_recent recent = { .records = must_calloc(ring->next - from, sizeof(void *)) };
    while (from < ring->next)
        recent.records[recent.count++] = record_at(ring, from++);
    qsort(recent.records, recent.count, sizeof(void *), by_key);
    return recent;
}

bool watch_recent_touch(const struct watch_recent *recent, const struct watch_range *range)
{
    size_t low = array_search(i, recent->count,
                              compare_key(recent->records[i], range->ns, range->start) < 0);
    return low < recent->count && is_in(recent->records[low], range);
}
