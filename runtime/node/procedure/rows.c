#include "rows.h"

#include "base/codec.h"
#include "base/container.h"
#include "base/must.h"
#include "txn/agenda.h"
#include "txn/reserve.h"
#include "txn/send.h"

enum { PAGE_ROWS_MAX = 1024, PAGE_BYTES = 256 << 10 };

/* Returns the user key of a region's boundary; data NULL: that is not in the namespace. */
static struct bytes boundary_in(struct bytes boundary, uint32_t ns)
{
    uint32_t id;
    return take_u32_be(&boundary, &id) && id == ns ? boundary : (struct bytes){ 0 };
}

static struct txn_span copy_span(struct procedure_rows *rows, const struct txn_span *span)
{
    return txn_span_copy(span,
                         must_have(arena_alloc(&rows->memory, span->start.len + span->end.len)));
}

void procedure_rows_open(struct procedure_rows *rows, struct node_txn *t, uint32_t ns,
                         const struct region_info *region, uint64_t now)
{
    struct txn_span range = { .start = boundary_in(region->start, ns) };
    if (!region->end_unbounded)
        range.end = boundary_in(region->end, ns);
    rows->store = t->node->store;
    rows->ns = ns;
    rows->now = now;
    rows->applied = region->applied_hlc;
    rows->limits = t->limits;
    rows->is_disk_full = region_stats(t->node->regions)->disk_full;
    rows->has_many_leases = t->agenda->leases.count >= t->limits->store_leases;
    arena_free(&rows->memory);
    arena_init(&rows->memory, SIZE_MAX, NULL, 0);
    rows->range = copy_span(rows, &range);
    list_init(&rows->reservations);
    txn_release_expired(t);
    list_for_each(node, &t->reservations) {
        const struct txn_reservation *r = container_of(node, struct txn_reservation, link);
        if (r->ns != ns)
            continue;
        struct txn_reservation *copy = must_have(arena_alloc(&rows->memory, sizeof *copy));
        *copy = (struct txn_reservation){ .since = r->since, .span = copy_span(rows, &r->span) };
        list_init(&copy->link);
        list_push_back(&rows->reservations, &copy->link);
    }
}

void procedure_rows_close(struct procedure_rows *rows)
{
    arena_free(&rows->memory);
    buf_free(&rows->stored);
    buf_free(&rows->overdue);
    buf_free(&rows->page_edge);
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

/* An overdue value is shown as the tombstone that the batch leaves for it. */
static err_t add_row(void *user, struct bytes key, uint64_t version, struct bytes stored)
{
    struct loading *l = user;
    struct txn_row row;
    if (!txn_row_decode(version, stored, &row))
        return err_set(l->error, ERR_CORRUPTION,
                       "the stored row of a key is damaged: restore it from a backup");
    procedure_rows_note_expiry(l->rows, row.expires);
    if (row.lock.attempt == 0 && txn_row_is_overdue(&row, l->rows->now)) {
        txn_put_key(&l->rows->overdue, key);
        row = (struct txn_row){ .version = version < l->rows->now ? l->rows->now : version + 1,
                                .timer = row.timer };
    }
    if (l->is_key || row.live || row.lock.attempt != 0)
        txn_draft_add(l->draft, key, &row, /* is_whole */ true);
    return ERR_OK;
}

static err_t load_key(struct procedure_rows *rows, struct txn_draft *d, struct bytes key,
                      struct err *e)
{
    uint64_t version;
    if (!txn_span_has(&rows->range, key))
        return elsewhere(e);
    buf_clear(&rows->stored);
    err_t rc = storage_read(rows->store, /* cas */ true, rows->ns, key, ENGINE_READ_DISK, &version,
                            &rows->stored, e);
    if (rc == ERR_OK)
        return add_row(&(struct loading){ rows, d, true, e }, key, version,
                       buf_bytes(&rows->stored));
    if (rc != ERR_NOT_FOUND)
        return rc;
    txn_draft_add(d, key, &(struct txn_row){ 0 }, /* is_whole */ true);
    return ERR_OK;
}

/* Returns the number of rows to read. Pages grow while each goes on where the last has ended, as in a queue. */
static uint32_t size_page(struct procedure_rows *rows, const struct txn_draft *d,
                          const struct txn_span *span)
{
    struct bytes edge = buf_bytes(&rows->page_edge);
    bool goes_on = edge.len > 0 && bytes_equal(span->down ? span->end : span->start, edge);
    uint32_t ahead = goes_on ? 2 * rows->page_rows : rows->limits->call.page_rows;
    if (txn_draft_bytes(d) >= rows->limits->call.batch_memory_bytes)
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
                                 .limit = size_page(rows, d, span),
                                 .limit_bytes = PAGE_BYTES,
                                 .down = span->down,
                                 .deleted = &deleted };
    if (rows->overdue.len > TXN_OLD_KEY_BYTES_MAX) /* the call goes on in the next batch */
        return err_set(e, ERR_EPOCH_NOT_MATCH, "many values have to expire first");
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
    if (rc != ERR_OK)
        return rc != ERR_NOT_FOUND ? rc : ERR_UNAVAILABLE; /* the namespace was dropped */
    if (more)
        *(scan.down ? &scan.start : &scan.end) =
            keys_position(scan.down, buf_bytes(&rows->stored), room);
    txn_draft_cover(d, scan.start, scan.end);
    buf_clear(&rows->page_edge);
    must_append(&rows->page_edge, scan.down ? scan.start : scan.end);
    return ERR_OK;
}

static err_t load(void *self, struct txn_draft *d, const struct txn_span *span, struct err *e)
{
    return span->is_key ? load_key(self, d, span->start, e) : load_page(self, d, span, e);
}

/* ---- Writing ---- */

static err_t will_write(void *self, struct txn_draft *d, const struct txn_op *op, bool is_loaded,
                        struct err *e)
{
    struct procedure_rows *rows = self;
    err_t rc = is_loaded ? ERR_OK : load_key(rows, d, op->key, e);
    if (rc != ERR_OK)
        return rc;
    list_for_each(node, &rows->reservations) {
        const struct txn_reservation *r = container_of(node, struct txn_reservation, link);
        if (r->since < rows->call->since && txn_span_has(&r->span, op->key)) {
            rows->has_met_reservation = true;
            return err_set(e, ERR_KEY_LOCKED, "another call has reserved a key");
        }
    }
    if (rows->is_disk_full && txn_ops_need_space(op, 1))
        return err_set(e, ERR_DISK_FULL,
                       "the disk is nearly full: nothing was done; delete keys, or free space in "
                       "another way");
    if (rows->has_many_leases && op->lease.key.len > 0)
        return err_set(e, ERR_RESOURCE_EXHAUSTED,
                       "the keys of this store have too many different leases: nothing was done; "
                       "let keys share a lease, or give them a time to live");
    return ERR_OK;
}

struct txn_source procedure_rows_source(struct procedure_rows *rows)
{
    return (struct txn_source){ load, will_write, rows };
}
