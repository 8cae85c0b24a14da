#include "base/value_msgpack.h"

#include <inttypes.h>
#include <math.h>
#include <stdio.h>

#include "base/msgpack.h"
#include "base/must.h"

#define EXACT_MAX (INT64_C(1) << 53)

static void put_number(struct msgpack_writer *w, double x)
{
    if (x == floor(x) && fabs(x) <= (double)EXACT_MAX && x != (double)-EXACT_MAX)
        msgpack_put_int(w, (int64_t)x);
    else if (x <= (double)-EXACT_MAX && x >= (double)INT64_MIN)
        w->rc = ERR_INVALID_ARGUMENT;
    else
        msgpack_put_double(w, x);
}

static void put_value(struct msgpack_writer *w, const struct value *v)
{
    switch (v->kind) {
    case VALUE_NIL:
        msgpack_put_nil(w);
        return;
    case VALUE_BOOL:
        msgpack_put_bool(w, v->boolean);
        return;
    case VALUE_NUMBER:
        put_number(w, v->number);
        return;
    case VALUE_U64:
        msgpack_put_uint(w, v->u64);
        return;
    case VALUE_BYTES:
        msgpack_put_string(w, buf_bytes(&v->bytes));
        return;
    case VALUE_LIST:
        msgpack_put_list(w, v->count);
        break;
    case VALUE_MAP:
        msgpack_put_map(w, v->count);
        break;
    }
    for (size_t i = 0; i < v->count; i++) {
        if (v->kind == VALUE_MAP)
            msgpack_put_string(w, buf_bytes(&v->keys[i]));
        put_value(w, &v->items[i]);
    }
}

err_t value_msgpack_encode(const struct value *v, struct buf *out, struct err *e)
{
    struct msgpack_writer w = { .out = out };
    put_value(&w, v);
    if (w.rc == ERR_INVALID_ARGUMENT)
        return err_set(e, w.rc,
                       "a whole number of -2^53 or less would be rounded: pass it as text");
    return w.rc == ERR_OK ? ERR_OK : err_set(e, w.rc, "no memory for the arguments");
}

static void take_value(struct bytes *in, struct value *to);

/* Does not look for equal keys, which would take quadratic time. */
static void take_items(struct bytes *in, bool is_map, size_t count, struct value *to)
{
    *to = (struct value){ .kind = is_map ? VALUE_MAP : VALUE_LIST };
    if (count == 0)
        return;
    to->count = to->cap = count;
    to->items = must_calloc(count, sizeof *to->items);
    to->keys = is_map ? must_calloc(count, sizeof *to->keys) : NULL;
    for (size_t i = 0; i < count; i++) {
        struct value key = { 0 };
        if (is_map) {
            take_value(in, &key);
            if (key.kind == VALUE_LIST || key.kind == VALUE_MAP)
                value_put_text(&key, "table");
            must(key.kind == VALUE_BYTES ? buf_append(&to->keys[i], buf_bytes(&key.bytes))
                                         : value_to_json(&key, /* pretty */ false, &to->keys[i]));
            value_put_nil(&key);
        }
        take_value(in, &to->items[i]);
    }
}

static void take_value(struct bytes *in, struct value *to)
{
    struct msgpack_token t;
    char text[24];
    if (!msgpack_next(in, &t) || t.kind == MSGPACK_NIL)
        return;
    if (t.kind == MSGPACK_BOOL) {
        value_put_bool(to, t.boolean);
    } else if (t.kind == MSGPACK_DOUBLE) {
        value_put_number(to, t.number);
    } else if (t.kind == MSGPACK_STR || t.kind == MSGPACK_BIN) {
        value_put_bytes(to, t.bytes);
    } else if (t.kind == MSGPACK_LIST || t.kind == MSGPACK_MAP) {
        take_items(in, t.kind == MSGPACK_MAP, t.count, to);
    } else if (t.kind == MSGPACK_UINT || t.i64 > EXACT_MAX) {
        value_put_u64(to, t.u64);
    } else if (t.i64 >= -EXACT_MAX) {
        value_put_number(to, (double)t.i64);
    } else {
        snprintf(text, sizeof text, "%" PRId64, t.i64);
        value_put_text(to, text);
    }
}

err_t value_msgpack_decode(struct bytes array, struct value **ret, struct err *e)
{
    uint32_t count;
    err_t rc = msgpack_check_list(array, &count, e);
    if (rc != ERR_OK)
        return rc;
    *ret = value_new(VALUE_NIL);
    take_value(&array, *ret);
    return ERR_OK;
}

bool value_msgpack_is_row(struct bytes in)
{
    enum { TOKENS_MAX = 8192 };
    struct bytes rest = in;
    struct msgpack_token t;
    if (!msgpack_next(&rest, &t) || t.kind != MSGPACK_MAP || !msgpack_next(&rest, &t) ||
        t.kind != MSGPACK_STR)
        return false;
    for (size_t count = 2; msgpack_next(&rest, &t);)
        if (++count > TOKENS_MAX)
            return false;
    return msgpack_skip(&in, NULL) == ERR_OK && in.len == 0;
}

bool value_msgpack_map_to_json(struct bytes in, struct buf *out)
{
    struct bytes rest = in;
    struct value v = { 0 };
    if (msgpack_skip(&rest, NULL) == ERR_OK && rest.len == 0)
        take_value(&in, &v);
    bool is_done = v.kind == VALUE_MAP && value_to_json(&v, /* pretty */ false, out) == ERR_OK;
    value_put_nil(&v);
    return is_done;
}
