#include "indexed.h"

#include <string.h>

#include "base/msgpack.h"
#include "base/must.h"
#include "flotilla/txn.h"

/* A part of a key that is text, such as a name, is TEXT_TAG, the text, 00 01 (base/key_parts.h). */
enum { TEXT_TAG = 0xB0 };
static const char states[] = "\xB0.tables\x00\x01";
enum { STATES_LEN = sizeof states - 1 };

bool indexed_is_state(struct bytes key)
{
    return bytes_starts_with(key, bytes_from(states, STATES_LEN));
}

/* Returns the name of the table that a key would belong to. A table's name has neither a dot nor a zero byte. */
static struct bytes table_of(struct bytes key)
{
    size_t start = indexed_is_state(key) ? STATES_LEN : 0, end = start + 1;
    if (key.len <= start || key.data[start] != TEXT_TAG)
        return BYTES("");
    while (end < key.len && key.data[end] != '.' && key.data[end] != 0)
        end++;
    return bytes_from(key.data + start + 1, end - start - 1);
}

/* `state` is a flotilla.TableState of lua/app/tables/state.lua. One that cannot be read may have indexes. */
static bool has_indexes(struct bytes state)
{
    struct msgpack_token map, name, indexes;
    if (!msgpack_next(&state, &map) || map.kind != MSGPACK_MAP)
        return true;
    while (msgpack_next(&state, &name) && name.kind == MSGPACK_STR) {
        if (bytes_equal(name.bytes, BYTES("indexes")))
            return !msgpack_next(&state, &indexes) ||
                   (indexes.kind != MSGPACK_MAP && indexes.kind != MSGPACK_LIST) ||
                   indexes.count > 0;
        if (msgpack_skip(&state, NULL) != ERR_OK)
            break;
    }
    return true;
}

static int read_tables(struct indexed *x, struct cli *cli, struct flotilla_error *error)
{
    struct flotilla_range range = { 0 };
    struct flotilla_scan *scan;
    struct flotilla_row row;
    uint8_t end[FLOTILLA_KEY_MAX];
    bool is_txn;
    int rc = cli_has_mode(cli, "txn", &is_txn, error);
    if (rc != FLOTILLA_OK || !is_txn)
        return rc;
    (void)flotilla_range_prefix(&range, flotilla_bytes(states, STATES_LEN), end);
    if ((rc = flotilla_scan(cli->db, cli->ns, &range, &scan, error)) != FLOTILLA_OK)
        return rc;
    while (flotilla_scan_next(scan, &row, error)) {
        if (!has_indexes(bytes_from(row.value.data, row.value.len)))
            continue;
        must_grow(x->tables, x->cap, x->count + 1);
        x->tables[x->count] = (struct buf){ 0 };
        must_append(&x->tables[x->count++], table_of(bytes_from(row.key.data, row.key.len)));
    }
    flotilla_scan_close(scan);
    return error->code;
}

int indexed_find(struct indexed *x, struct cli *cli, struct bytes key, struct bytes *table,
                 struct flotilla_error *error)
{
    struct bytes name = table_of(key);
    *table = BYTES("");
    if (name.len == 0)
        return FLOTILLA_OK;
    int rc = x->is_read ? FLOTILLA_OK : read_tables(x, cli, error);
    x->is_read = rc == FLOTILLA_OK;
    for (size_t i = 0; i < x->count; i++)
        if (bytes_equal(buf_bytes(&x->tables[i]), name))
            *table = name;
    return rc;
}

void indexed_free(struct indexed *x)
{
    for (size_t i = 0; i < x->count; i++)
        buf_free(&x->tables[i]);
    free(x->tables);
}
