#include "rows.h"

#include "base/codec.h"
#include "base/container.h"
#include "base/must.h"
#include "txn/agenda.h"
#include "txn/reserve.h"

enum { PAGE_ROWS_MAX = 1024, PAGE_BYTES = 256 << 10 };

struct bytes procedure_boundary_in(struct bytes boundary, uint32_t ns)
{
    uint32_t id;
    return take_u32_be(&boundary, &id) && id == ns ? boundary : (struct bytes){ 0 };
}

static struct txn_span copy_span(struct arena *memory, const struct txn_span *span)
{
    return txn_span_copy(span, must_have(arena_alloc(memory, span->start.len + span->end.len)));
}

struct txn_span procedure_range_of(const struct region_info *region, uint32_t ns,
                                   struct arena *memory)
{
    struct txn_span range = { .start = procedure_boundary_in(region->start, ns) };
    if (!region->end_unbounded)
        range.end = procedure_boundary_in(region->end, ns);
    return copy_span(memory, &range);
}

void procedure_rows_init(struct procedure_rows *rows, struct node_txn *t, uint32_t ns)
{
    rows->store = t->node->store;
    rows->ns = ns;
    rows->limits = t->limits;
    arena_free(&rows->memory);
    arena_init(&rows->memory, SIZE_MAX, NULL, 0);
}

void procedure_rows_open(struct procedure_rows *rows, struct node_txn *t, uint32_t ns,
                         const struct region_info *region, uint64_t now)
{
    procedure_rows_init(rows, t, ns);
    rows->now = now;
    rows->applied = region->applied_hlc;
    rows->has_many_leases =
        !pool_has_room(&t->agenda->lease_counts, ns, 1, t->limits->store_leases);
    rows->range = procedure_range_of(region, ns, &rows->memory);
    list_init(&rows->reservations);
    txn_release_expired(t);
    list_for_each(node, &t->reservations) {
        const struct txn_reservation *r = container_of(node, struct txn_reservation, link);
        if (r->by.ns != ns)
            continue;
        struct txn_reservation *copy = must_have(arena_alloc(&rows->memory, sizeof *copy));
        *copy = *r;
        copy->span = copy_span(&rows->memory, &r->span);
        list_init(&copy->link);
        list_push_back(&rows->reservations, &copy->link);
    }
}

void procedure_rows_close(struct procedure_rows *rows)
{
    arena_free(&rows->memory);
    buf_free(&rows->stored);
    buf_free(&rows->locked_key);
    *rows = (struct procedure_rows){ 0 };
}

static err_t elsewhere(struct err *e)
{
    return err_set(e, ERR_CALL_ELSEWHERE, "a key is in another region");
}

/* ---- Reading ---- */

struct loading {
    struct procedure_rows *rows;
    struct txn_draft *draft;
    bool is_key;
    struct err *error;
};

static err_t add_row(void *user, struct bytes key, uint64_t version, struct bytes stored)
{
    struct loading *l = user;
    struct txn_row row;
    if (!txn_row_decode(version, stored, &row))
        return err_set(l->error, ERR_CORRUPTION,
                       "the stored row of a key is damaged: restore it from a backup");
    if (row.lock.attempt != 0) {
        l->rows->lock = (struct txn_lock){ row.lock.attempt, .commit = row.lock.commit };
        buf_clear(&l->rows->locked_key);
        must_append(&l->rows->locked_key, key);
        return ERR_KEY_LOCKED;
    }
    l->rows->newest = row.changed > l->rows->newest ? row.changed : l->rows->newest;
    l->rows->count++;
    l->rows->bytes += key.len + stored.len;
    if (l->is_key || row.live)
        txn_draft_add(l->draft, key, &row, /* is_whole */ true, l->rows->applied);
    return ERR_OK;
}

static err_t load_key(struct procedure_rows *rows, struct txn_draft *d, struct bytes key,
                      struct err *e)
{
    uint64_t version;
    struct bytes stored;
    if (!txn_span_has(&rows->range, key))
        return elsewhere(e);
    err_t rc =
        storage_read_txn_row(rows->store, rows->ns, key, &rows->stored, &version, &stored, e);
    if (rc == ERR_OK)
        return add_row(&(struct loading){ rows, d, true, e }, key, version, stored);
    if (rc != ERR_NOT_FOUND)
        return rc;
    rows->count++;
    txn_draft_add(d, key, &(struct txn_row){ 0 }, /* is_whole */ true, rows->applied);
    return ERR_OK;
}

uint32_t procedure_rows_size_page(struct procedure_rows *rows, const struct txn_draft *d,
                                  const struct txn_span *span)
{
    uint32_t ahead =
        span->goes_on && rows->page_rows > 0 ? 2 * rows->page_rows : rows->limits->call.page_rows;
    if (txn_draft_bytes(d) >= rows->limits->call.batch_memory_bytes &&
        txn_draft_call(d)->room.reads != 0)
        ahead = 1;
    uint32_t limit = span->limit > ahead ? span->limit : ahead;
    return rows->page_rows = limit < PAGE_ROWS_MAX ? limit : PAGE_ROWS_MAX;
}

static err_t load_page(struct procedure_rows *rows, struct txn_draft *d,
                       const struct txn_span *span, struct err *e)
{
    const struct txn_span *region = &rows->range;
    uint8_t room[KEYS_LEN_MAX];
    struct storage_deleted deleted = { .applied = &rows->applied,
                                       .rows_max = UINT32_MAX,
                                       .ends_above = UINT64_MAX };
    struct storage_scan scan = { .cas = true,
                                 .ns = rows->ns,
                                 .start = span->start,
                                 .end = span->end,
                                 .limit = procedure_rows_size_page(rows, d, span),
                                 .limit_bytes = PAGE_BYTES,
                                 .down = span->down,
                                 .deleted = &deleted };
    if (!txn_span_has(region, region_scan_key(&scan, room)))
        return elsewhere(e);
    if (bytes_compare(scan.start, region->start) < 0)
        scan.start = region->start;
    if (region->end.data != NULL &&
        (scan.end.data == NULL || bytes_compare(scan.end, region->end) > 0))
        scan.end = region->end;
    bool more = false;
    buf_clear(&rows->stored);
    err_t rc = storage_scan(rows->store, &scan, add_row, &(struct loading){ rows, d, false, e },
                            &more, &rows->stored, e);
    rows->newest = deleted.newest > rows->newest ? deleted.newest : rows->newest;
    if (rc != ERR_OK && rc != ERR_KEY_LOCKED)
        return rc != ERR_NOT_FOUND ? rc : ERR_UNAVAILABLE; /* the namespace was dropped */
    if (more || rc == ERR_KEY_LOCKED)
        *(scan.down ? &scan.start : &scan.end) = keys_position(
            scan.down, buf_bytes(rc == ERR_OK ? &rows->stored : &rows->locked_key), room);
    if (rc == ERR_KEY_LOCKED &&
        (scan.start.data == NULL ||
         (scan.end.data != NULL && bytes_compare(scan.start, scan.end) >= 0)))
        return rc;
    txn_draft_cover(d, scan.start, scan.end, rows->applied);
    return ERR_OK;
}

err_t procedure_rows_load(struct procedure_rows *rows, struct txn_draft *d,
                          const struct txn_span *span, struct err *e)
{
    err_t rc = span->is_key ? load_key(rows, d, span->start, e) : load_page(rows, d, span, e);
    return rc == ERR_KEY_LOCKED ? err_set(e, rc, "a transaction has locked a key") : rc;
}

static err_t load(void *self, struct txn_draft *d, const struct txn_span *span, struct err *e)
{
    return procedure_rows_load(self, d, span, e);
}

/* ---- Writing ---- */

static err_t check_reservations(struct procedure_rows *rows, struct bytes key, struct err *e)
{
    if (!txn_key_is_reserved(&rows->reservations, rows->ns, key, rows->call->since))
        return ERR_OK;
    buf_clear(&rows->locked_key);
    must_append(&rows->locked_key, key);
    return err_set(e, ERR_WRITE_FENCED, "another call has reserved a key");
}

/* The batch deletes the value in its entry, where it gets this version. */
static err_t will_end(void *self, struct bytes key, uint64_t *version, struct err *e)
{
    struct procedure_rows *rows = self;
    if (rows->ended_bytes > TXN_OVERDUE_BYTES_MAX) /* the call goes on in the next batch */
        return err_set(e, ERR_EPOCH_NOT_MATCH, "many values have to expire first");
    rows->ended_bytes += key.len;
    *version = *version > rows->now ? *version : rows->now;
    return check_reservations(rows, key, e);
}

static err_t will_write(void *self, struct txn_draft *d, const struct txn_op *op, bool is_loaded,
                        struct err *e)
{
    struct procedure_rows *rows = self;
    err_t rc = is_loaded ? ERR_OK : load(rows, d, &(struct txn_span){ op->key, .is_key = true }, e);
    if (rc == ERR_OK)
        rc = check_reservations(rows, op->key, e);
    if (rc != ERR_OK)
        return rc;
    if (rows->has_many_leases && op->lease.key.len > 0)
        return err_set(e, ERR_RESOURCE_EXHAUSTED,
                       "the keys of this store have too many different leases: nothing was done; "
                       "let keys share a lease, or give them a time to live");
    return ERR_OK;
}

struct txn_source procedure_rows_source(struct procedure_rows *rows)
{
    return (struct txn_source){ load, will_write, will_end, .self = rows };
}
