#include "txn/draft_trace.h"

#include "base/hlc.h"
#include "base/value_msgpack.h"
#include "draft_int.h"

static void set_cut(struct value *map, const char *name, struct bytes text, size_t max)
{
    value_put_bytes(value_set(map, name), bytes_from(text.data, text.len < max ? text.len : max));
}

/* Nobody can read MessagePack, so a value that is a map in it, such as the row of a table, is added as JSON. */
static void set_json(struct value *map, struct bytes value)
{
    struct buf json = { 0 };
    if (value_msgpack_map_to_json(value, &json)) {
        set_cut(map, "json", buf_bytes(&json), TXN_TRACE_JSON_BYTES);
        value_set_number(map, "json_bytes", (double)json.len);
    }
    buf_free(&json);
}

static void set_value(struct value *map, struct bytes value)
{
    set_cut(map, "value", value, TXN_TRACE_VALUE_BYTES);
    value_set_number(map, "bytes", (double)value.len);
    if (value.len <= TXN_TRACE_MAP_BYTES)
        set_json(map, value);
}

static void set_ms_until(const struct txn_draft *d, struct value *map, const char *name,
                         uint64_t stamp)
{
    value_set_number(map, name, (double)hlc_physical(stamp) - (double)hlc_physical(d->call.now));
}

/* ---- Reads ---- */

/* Returns the row from before the call's own writes, if that is known. */
static const struct txn_cell *row_before(const struct txn_draft *d, const struct txn_entry *entry)
{
    const struct txn_edit *edit = txn_draft_edit_of(d, entry);
    return edit != NULL && edit->was_known ? &edit->before : &entry->row;
}

static void put_read(const struct txn_draft *d, const struct txn_span *span, struct value *read)
{
    const struct txn_entry *at = txn_table_floor(&d->table, span->start);
    value_put_map(read);
    set_cut(read, span->is_key ? "key" : "from", span->start, TXN_TRACE_KEY_BYTES);
    if (span->is_key) {
        if (!txn_draft_has(d, span->start))
            value_set_bool(read, "is_unknown", true);
        else if (row_before(d, at)->live)
            set_value(read, row_before(d, at)->value);
        return;
    }
    if (span->end.data != NULL)
        set_cut(read, "to", span->end, TXN_TRACE_KEY_BYTES);
    if (d->call.kept_bytes != 0 && txn_draft_bytes(d) >= d->call.kept_bytes)
        return; /* the draft may have dropped the rows */
    size_t rows = 0;
    at = bytes_equal(at->key, span->start) ? at : at->next[0];
    for (; at != NULL && txn_span_has(span, at->key); at = at->next[0])
        rows += row_before(d, at)->live;
    value_set_number(read, "rows", (double)rows);
}

/* A scan notes a range for each read stamp of its rows. Returns true if `next` continues `range`, and adds it. */
static bool join(struct txn_span *range, const struct txn_span *next)
{
    if (range->is_key || next->is_key)
        return false;
    if (range->end.data != NULL && bytes_equal(range->end, next->start))
        range->end = next->end;
    else if (next->end.data != NULL && bytes_equal(next->end, range->start))
        range->start = next->start;
    else
        return false;
    return true;
}

static void set_reads(const struct txn_draft *d, struct value *trace)
{
    struct value *list = value_set(trace, "reads");
    uint32_t count = 0;
    value_put_list(list);
    for (uint32_t i = 0; i < d->read_count; count++) {
        struct txn_span span = d->reads[i++];
        while (i < d->read_count && join(&span, &d->reads[i]))
            i++;
        if (count < TXN_TRACE_ITEMS)
            put_read(d, &span, value_add(list));
    }
    value_set_number(trace, "read_count", count);
}

/* ---- Writes ---- */

static void put_write(const struct txn_draft *d, struct txn_op op, struct value *write)
{
    struct bytes procedure, arguments;
    value_put_map(write);
    set_cut(write, "key", op.key, TXN_TRACE_KEY_BYTES);
    if (op.write == TXN_WRITE_PUT)
        set_value(write, op.value);
    if (op.write == TXN_WRITE_DELETE)
        value_set_bool(write, "deletes", true);
    if (op.expires != 0)
        set_ms_until(d, write, "ttl_ms", op.expires);
    if (op.lease.key.len > 0)
        set_cut(write, "lease", op.lease.key, TXN_TRACE_KEY_BYTES);
    if (op.timer.id != 0 && txn_timer_call(&op.timer, &procedure, &arguments)) {
        value_put_bytes(value_set(write, "timer"), procedure);
        set_ms_until(d, write, "delay_ms", op.timer.due);
    } else if (op.sets_timer) {
        value_set_bool(write, "cancels", true);
    }
}

static void set_writes(const struct txn_draft *d, struct value *trace)
{
    struct value *list = value_set_list(trace, "writes");
    for (uint32_t i = 0; i < d->edit_count && i < TXN_TRACE_ITEMS; i++)
        put_write(d, txn_draft_op_of(&d->edits[i]), value_add(list));
    value_set_number(trace, "write_count", d->edit_count);
}

/* ---- All ---- */

void txn_trace_set_use(struct value *budget, const char *name, uint64_t used, uint64_t max)
{
    struct value *use = value_set_map(budget, name);
    value_set_number(use, "used", (double)used);
    value_set_number(use, "max", (double)max);
}

void txn_draft_trace(const struct txn_draft *d, struct value *trace, struct value *budget)
{
    txn_trace_set_use(budget, "rows", d->used.rows, d->call.max.reads);
    txn_trace_set_use(budget, "writes", d->edit_count, d->call.max.writes);
    txn_trace_set_use(budget, "write_bytes", d->used.write_bytes, d->call.max.write_bytes);
    set_reads(d, trace);
    set_writes(d, trace);
}
