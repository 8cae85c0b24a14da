#include "indexed.h"

#include <string.h>

#include "base/msgpack.h"
#include "base/must.h"
#include "model/table_keys.h"
#include "client/call.h"

static const char states[] = TABLE_KEYS_STATES;
enum { STATES_LEN = sizeof states - 1 };

struct bytes indexed_find_field(struct bytes in, const char *field)
{
    struct msgpack_token map, name;
    if (!msgpack_next(&in, &map) || map.kind != MSGPACK_MAP)
        return BYTES("");
    while (msgpack_next(&in, &name) && name.kind == MSGPACK_STR) {
        if (bytes_equal(name.bytes, BYTES(field)))
            return in;
        if (msgpack_skip(&in, NULL) != ERR_OK)
            break;
    }
    return BYTES("");
}

/* `state` is a flotilla.TableState of lua/app/tables/state.lua. One that cannot be read may have indexes. */
static bool has_indexes(struct bytes state)
{
    struct msgpack_token indexes;
    struct bytes field = indexed_find_field(state, "indexes");
    return !msgpack_next(&field, &indexes) ||
           (indexes.kind != MSGPACK_MAP && indexes.kind != MSGPACK_LIST) || indexes.count > 0;
}

bool indexed_mark_loaded(struct bytes key, struct bytes value, struct buf *out)
{
    struct msgpack_writer w = { .out = out };
    struct msgpack_token map;
    struct bytes pairs = value;
    if (!table_keys_is_state(key) || !has_indexes(value) || !msgpack_next(&pairs, &map) ||
        map.kind != MSGPACK_MAP)
        return false;
    bool is_marked = indexed_find_field(value, "is_loaded").len > 0;
    msgpack_put_map(&w, (size_t)map.count + !is_marked);
    msgpack_put_raw(&w, pairs);
    if (!is_marked) {
        msgpack_put_str(&w, BYTES("is_loaded"));
        msgpack_put_bool(&w, true);
    }
    must(w.rc);
    return true;
}

static err_t read_tables(struct indexed *x, struct cli *cli, struct err *e)
{
    struct flotilla_range range = { 0 };
    struct flotilla_scan *scan = NULL;
    struct flotilla_error error = { 0 };
    struct flotilla_row row;
    uint8_t end[FLOTILLA_KEY_MAX];
    bool is_txn = true;
    if (x->is_read || cli->ns == FLOTILLA_NAMESPACE || cli_given(cli, "bypass-indexes") != NULL)
        return ERR_OK;
    (void)flotilla_range_prefix(&range, flotilla_bytes(states, STATES_LEN), end);
    (void)flotilla_scan_items(cli->db, cli->ns, &range, &scan, &error);
    while (error.code == FLOTILLA_OK && flotilla_scan_next(scan, &row, &error)) {
        if (!has_indexes(bytes_from(row.value.data, row.value.len)))
            continue;
        must_grow(x->tables, x->cap, x->count + 1);
        x->tables[x->count] = (struct buf){ 0 };
        must_append(&x->tables[x->count++], table_keys_name(bytes_from(row.key.data, row.key.len)));
    }
    flotilla_scan_close(scan);
    x->is_read = error.code == FLOTILLA_OK || error.code == FLOTILLA_MODE_MISMATCH ||
                 (error.code == FLOTILLA_PERMISSION_DENIED &&
                  cli_has_mode(cli, "txn", &is_txn, NULL) == FLOTILLA_OK && !is_txn);
    return x->is_read
               ? ERR_OK
               : err_set(e, ERR_FAILED_PRECONDITION,
                         "it may belong to a table with indexes; if not, give --bypass-indexes. "
                         "The tables cannot be read: %s",
                         error.message);
}

static err_t refuse(const struct buf *table, struct err *e)
{
    return err_set(e, ERR_FAILED_PRECONDITION,
                   "it belongs to the table \"%.*s\", whose indexes a plain write does not update. "
                   "Use a procedure; or stop the app's writers, give --bypass-indexes, and then "
                   "run flotilla app indexes --rebuild",
                   (int)table->len, (const char *)table->data);
}

err_t indexed_check(struct indexed *x, struct cli *cli, struct bytes key, struct err *e)
{
    struct bytes name = table_keys_name(key);
    err_t rc = name.len > 0 ? read_tables(x, cli, e) : ERR_OK;
    for (size_t i = 0; name.len > 0 && rc == ERR_OK && i < x->count; i++)
        if (bytes_equal(buf_bytes(&x->tables[i]), name))
            rc = refuse(&x->tables[i], e);
    return rc;
}

void indexed_free(struct indexed *x)
{
    for (size_t i = 0; i < x->count; i++)
        buf_free(&x->tables[i]);
    free(x->tables);
}

int indexed_guard_key(struct cli *cli, struct bytes key)
{
    struct indexed x = { 0 };
    struct err e = { 0 };
    err_t rc = indexed_check(&x, cli, key, &e);
    indexed_free(&x);
    return rc == ERR_OK ? CLI_OK : cli_fail(cli, CLI_FAILED, "the key was not changed: %s", e.msg);
}

/* Returns true if the range has room for a key that begins with `head`, `name` and `tail`. */
static bool meets(const struct flotilla_range *range, struct bytes head, struct bytes name,
                  struct bytes tail)
{
    struct buf prefix = { 0 };
    struct bytes start = bytes_from(range->start.data, range->start.len),
                 end = bytes_from(range->end.data, range->end.len);
    must_append(&prefix, head);
    must_append(&prefix, name);
    must_append(&prefix, tail);
    bool is_met = bytes_starts_with(start, buf_bytes(&prefix)) ||
                  (bytes_compare(start, buf_bytes(&prefix)) < 0 &&
                   (end.len == 0 || bytes_compare(buf_bytes(&prefix), end) < 0));
    buf_free(&prefix);
    return is_met;
}

int indexed_guard_range(struct cli *cli, const struct flotilla_range *range)
{
    struct indexed x = { 0 };
    struct err e = { 0 };
    struct bytes text = bytes_from(states, 1), text_end = bytes_from("", 1), none = BYTES("");
    err_t rc = meets(range, text, none, none) ? read_tables(&x, cli, &e) : ERR_OK;
    for (size_t i = 0; rc == ERR_OK && i < x.count; i++) {
        struct bytes name = buf_bytes(&x.tables[i]);
        if (meets(range, text, name, text_end) || meets(range, text, name, BYTES(".")) ||
            meets(range, bytes_from(states, STATES_LEN), name, text_end))
            rc = refuse(&x.tables[i], &e);
    }
    indexed_free(&x);
    return rc == ERR_OK
               ? CLI_OK
               : cli_fail(cli, CLI_FAILED,
                          "nothing was deleted, because of a part of the range: %s", e.msg);
}
