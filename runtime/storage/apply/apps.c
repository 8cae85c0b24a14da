#include "storage/apps.h"

#include <assert.h>

#include "apply_int.h"
#include "base/codec.h"
#include "base/must.h"
#include "store/store_int.h"

#define MARK (UINT64_MAX - 1)
enum { KEY_BYTES = 24, NS_AT = 16, HEAD_BYTES = 8 };
enum part { HEAD, WHOLE, PARTS };

void storage_app_encode(const struct storage_app *app, struct buf *out)
{
    uint8_t numbers[16], *at = numbers;
    assert(app->since != 0);
    put_u64_be(&at, app->since);
    put_u64_be(&at, app->revision);
    must_append(out, bytes_from(numbers, sizeof numbers));
    must_append(out, app->files);
}

bool storage_app_decode(struct bytes in, struct storage_app *ret)
{
    struct storage_app app;
    if (!take_u64_be(&in, &app.since) || !take_u64_be(&in, &app.revision) || app.since == 0)
        return false;
    app.files = in;
    *ret = app;
    return true;
}

/* ---- Rows ---- */

struct place {
    const struct engine_ops *ops;
    struct engine *engine;
    uint64_t region;
    enum storage_app_kind kind;
};

static struct bytes key_of(struct place p, uint32_t ns, enum part part, uint8_t room[KEY_BYTES])
{
    uint8_t *at = room;
    put_u64_be(&at, p.region);
    put_u64_be(&at, MARK);
    put_u32_be(&at, ns);
    put_u32_be(&at, 2 * p.kind + part);
    return bytes_from(room, KEY_BYTES);
}

bool storage_app_is_row(struct bytes key)
{
    return key.len == KEY_BYTES && load_u64_be(key.data + 8) == MARK;
}

/* Appends nothing if there is no such row. */
static err_t read_row(struct place p, uint32_t ns, enum part part, struct buf *ret, struct err *e)
{
    uint8_t room[KEY_BYTES];
    err_t rc =
        p.ops->get(p.engine, ENGINE_SESSIONS, key_of(p, ns, part, room), ENGINE_READ_DISK, ret, e);
    return rc == ERR_NOT_FOUND ? ERR_OK : rc;
}

static err_t read_since(struct place p, uint32_t ns, uint64_t *ret, struct err *e)
{
    struct buf head = { 0 };
    err_t rc = read_row(p, ns, HEAD, &head, e);
    if (rc == ERR_OK && head.len != 0 && head.len != HEAD_BYTES)
        rc = err_set(e, ERR_CORRUPTION, "region %llu has a damaged revision of an app",
                     (unsigned long long)p.region);
    if (rc == ERR_OK)
        *ret = head.len != 0 ? load_u64_be(head.data) : 0;
    buf_free(&head);
    return rc;
}

static err_t find_next(struct place p, uint32_t *ns, struct err *e)
{
    uint8_t start[KEY_BYTES], end[KEY_BYTES];
    struct engine_iter *iter;
    struct bytes key, value;
    if (*ns >= UINT32_MAX - 1) {
        *ns = 0;
        return ERR_OK;
    }
    err_t rc = p.ops->scan(p.engine, ENGINE_SESSIONS, key_of(p, *ns + 1, HEAD, start),
                           key_of(p, UINT32_MAX, HEAD, end), &iter, e);
    if (rc != ERR_OK)
        return rc;
    bool is_found = p.ops->iter_next(iter, &key, &value);
    rc = is_found ? ERR_OK : p.ops->iter_error(iter, e);
    if (rc == ERR_OK)
        *ns = is_found ? load_u32_be(key.data + NS_AT) : 0;
    p.ops->iter_close(iter);
    return rc;
}

/* The guard refuses no read of this family. */
static err_t check_holes(struct storage *store, struct place p, uint32_t ns, struct err *e)
{
    uint8_t start[KEY_BYTES], end[KEY_BYTES];
    struct range_part rows = { ENGINE_SESSIONS, key_of(p, ns, HEAD, start),
                               key_of(p, ns, PARTS, end) };
    return guard_check(&store->guard, &rows, e);
}

err_t storage_app_since(struct storage *store, uint64_t region, uint32_t ns,
                        enum storage_app_kind kind, uint64_t *ret, struct err *e)
{
    struct place p = { store->ops, store->engine, region, kind };
    err_t rc = check_holes(store, p, ns, e);
    return rc == ERR_OK ? read_since(p, ns, ret, e) : rc;
}

err_t storage_app_read(struct storage *store, uint64_t region, uint32_t ns,
                       enum storage_app_kind kind, struct buf *ret, struct err *e)
{
    struct place p = { store->ops, store->engine, region, kind };
    err_t rc = check_holes(store, p, ns, e);
    return rc == ERR_OK ? read_row(p, ns, WHOLE, ret, e) : rc;
}

err_t storage_app_next(struct storage *store, uint64_t region, uint32_t *ns, struct err *e)
{
    return find_next((struct place){ store->ops, store->engine, region, /* the first kind */ 0 },
                     ns, e);
}

/* ---- Applying ---- */

static struct place place_of(const struct apply *apply, uint64_t region, unsigned kind)
{
    return (struct place){ apply->ops, apply->engine, region, kind };
}

static void remove_rows(struct apply *apply, struct place p, uint32_t ns)
{
    uint8_t room[KEY_BYTES];
    apply->ops->del(apply->batch, ENGINE_SESSIONS, key_of(p, ns, HEAD, room));
    apply->ops->del(apply->batch, ENGINE_SESSIONS, key_of(p, ns, WHOLE, room));
}

/* Writes an encoded revision if it is newer than the one that the region has. */
static void keep_newer(struct apply *apply, struct place p, uint32_t ns, uint64_t present,
                       struct bytes encoded)
{
    uint8_t room[KEY_BYTES];
    if (encoded.len < HEAD_BYTES || load_u64_be(encoded.data) <= present)
        return;
    apply->ops->put(apply->batch, ENGINE_SESSIONS, key_of(p, ns, HEAD, room),
                    bytes_from(encoded.data, HEAD_BYTES));
    apply->ops->put(apply->batch, ENGINE_SESSIONS, key_of(p, ns, WHOLE, room), encoded);
}

static err_t set_app(struct apply *apply, struct place p, const struct command *command,
                     struct err *e)
{
    struct app_writes *earlier = &apply->apps;
    struct app_write w = { .region = p.region, .ns = command->namespace_id, .kind = p.kind };
    struct storage_app app;
    err_t rc = read_since(p, w.ns, &w.since, e);
    if (rc != ERR_OK)
        return rc;
    for (uint32_t i = 0; i < earlier->count; i++)
        if (earlier->items[i].region == w.region && earlier->items[i].ns == w.ns &&
            earlier->items[i].kind == w.kind)
            w.since = earlier->items[i].since;
    if (storage_app_decode(command->value, &app)) {
        keep_newer(apply, p, w.ns, w.since, command->value);
        w.since = app.since > w.since ? app.since : w.since;
    } else {
        remove_rows(apply, p, w.ns);
        w.since = 0;
    }
    must_grow(earlier->items, earlier->cap, earlier->count + 1);
    earlier->items[earlier->count++] = w;
    return ERR_OK;
}

/* A command without a revision removes both kinds. */
err_t apply_app(struct apply *apply, uint64_t region, const struct command *command, struct err *e)
{
    struct storage_app app;
    struct place procedures = place_of(apply, region, STORAGE_APP_PROCEDURES),
                 libraries = place_of(apply, region, STORAGE_APP_LIBRARIES);
    if (storage_app_decode(command->value, &app))
        return set_app(apply, app.revision == STORAGE_LIBRARIES_REVISION ? libraries : procedures,
                       command, e);
    err_t rc = set_app(apply, procedures, command, e);
    return rc == ERR_OK ? set_app(apply, libraries, command, e) : rc;
}

/* Splits and merges read the engine, which lacks the writes of the current batch. */
static bool is_written_in_batch(const struct apply *apply, uint64_t region)
{
    for (uint32_t i = 0; i < apply->apps.count; i++)
        if (apply->apps.items[i].region == region)
            return true;
    return false;
}

static err_t copy(struct apply *apply, uint64_t from, uint64_t to, uint32_t ns, struct err *e)
{
    err_t rc = ERR_OK;
    for (unsigned kind = 0; rc == ERR_OK && kind < STORAGE_APP_KINDS; kind++) {
        uint64_t present = 0;
        buf_clear(&apply->read);
        rc = read_since(place_of(apply, to, kind), ns, &present, e);
        if (rc == ERR_OK)
            rc = read_row(place_of(apply, from, kind), ns, WHOLE, &apply->read, e);
        if (rc == ERR_OK)
            keep_newer(apply, place_of(apply, to, kind), ns, present, buf_bytes(&apply->read));
    }
    return rc;
}

static void remove_apps(struct apply *apply, uint64_t region, uint32_t ns)
{
    for (unsigned kind = 0; kind < STORAGE_APP_KINDS; kind++)
        remove_rows(apply, place_of(apply, region, kind), ns);
}

static err_t split_apps(struct apply *apply, uint64_t region, uint64_t right, struct bytes key,
                        struct err *e)
{
    uint32_t ns = 0;
    err_t rc;
    assert(!is_written_in_batch(apply, region) && !is_written_in_batch(apply, right));
    while ((rc = find_next(place_of(apply, region, 0), &ns, e)) == ERR_OK && ns != 0) {
        bool is_in_left = key.len == 0 || storage_key_compare(ns, BYTES(""), key) < 0;
        bool is_in_right = key.len == 0 || storage_key_compare(ns + 1, BYTES(""), key) > 0;
        if (is_in_right && (rc = copy(apply, region, right, ns, e)) != ERR_OK)
            break;
        if (!is_in_left)
            remove_apps(apply, region, ns);
    }
    return rc;
}

static err_t merge_apps(struct apply *apply, uint64_t region, uint64_t right, struct err *e)
{
    uint32_t ns = 0;
    err_t rc;
    assert(!is_written_in_batch(apply, region) && !is_written_in_batch(apply, right));
    while ((rc = find_next(place_of(apply, right, 0), &ns, e)) == ERR_OK && ns != 0 &&
           (rc = copy(apply, right, region, ns, e)) == ERR_OK)
        remove_apps(apply, right, ns);
    return rc;
}

/* Leaves each half only the results of the namespaces of which it has keys. */
static err_t split_results(struct apply *apply, uint64_t left, uint64_t right, struct bytes key,
                           struct err *e)
{
    if (key.len < LAYOUT_KEY_HEAD)
        return ERR_OK;
    uint32_t ns = load_u32_be(key.data), after_left = ns + (key.len > LAYOUT_KEY_HEAD);
    err_t rc = sessions_delete_results(apply->sessions, right, 1, ns, apply->batch, e);
    return rc == ERR_OK && after_left != 0
               ? sessions_delete_results(apply->sessions, left, after_left, UINT32_MAX,
                                         apply->batch, e)
               : rc;
}

err_t apply_split(struct apply *apply, uint64_t region, uint64_t right, struct bytes key,
                  struct err *e)
{
    err_t rc = sessions_split(apply->sessions, region, right, apply->batch, e);
    if (rc == ERR_OK)
        rc = split_results(apply, region, right, key, e);
    return rc == ERR_OK ? split_apps(apply, region, right, key, e) : rc;
}

err_t apply_merge(struct apply *apply, uint64_t region, uint64_t right, struct err *e)
{
    err_t rc = sessions_merge(apply->sessions, region, right, apply->batch, e);
    return rc == ERR_OK ? merge_apps(apply, region, right, e) : rc;
}
