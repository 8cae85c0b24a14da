/* Converts between tokens and the MessagePack arrays of calls. */
#include "flotilla/procedure.h"

#include "base/msgpack.h"
#include "client_int.h"

struct flotilla_token flotilla_string(struct flotilla_bytes string)
{
    return (struct flotilla_token){ .kind = FLOTILLA_STRING, .string = string };
}

struct flotilla_token flotilla_integer(int64_t integer)
{
    return (struct flotilla_token){ .kind = FLOTILLA_INTEGER, .integer = integer };
}

/* Counts the values that are in no list or map. False: the tokens are no whole values. */
static bool count_values(const struct flotilla_token *tokens, size_t count, size_t *ret)
{
    uint64_t missing = 0;
    for (const struct flotilla_token *t = tokens; t < tokens + count; t++) {
        *ret += missing == 0;
        missing -= missing > 0;
        if ((unsigned)t->kind > FLOTILLA_MAP ||
            (t->kind >= FLOTILLA_LIST && (uint64_t)t->integer > count))
            return false;
        if (t->kind >= FLOTILLA_LIST)
            missing += (uint64_t)t->integer * (t->kind == FLOTILLA_MAP ? 2 : 1);
    }
    return missing == 0;
}

static void put_token(struct msgpack_writer *w, const struct flotilla_token *t)
{
    if (t->kind == FLOTILLA_NIL)
        msgpack_put_nil(w);
    else if (t->kind == FLOTILLA_BOOLEAN)
        msgpack_put_bool(w, t->integer != 0);
    else if (t->kind == FLOTILLA_INTEGER)
        msgpack_put_int(w, t->integer);
    else if (t->kind == FLOTILLA_UNSIGNED)
        msgpack_put_uint(w, (uint64_t)t->integer);
    else if (t->kind == FLOTILLA_NUMBER)
        msgpack_put_double(w, t->number);
    else if (t->kind == FLOTILLA_STRING)
        msgpack_put_bin(w, client_bytes(t->string));
    else if (t->kind == FLOTILLA_LIST)
        msgpack_put_list(w, (size_t)t->integer);
    else
        msgpack_put_map(w, (size_t)t->integer);
}

int flotilla_pack(const struct flotilla_token *tokens, size_t count, struct flotilla_value *ret)
{
    struct buf out = { 0 };
    struct msgpack_writer w = { .out = &out };
    size_t values = 0;
    *ret = (struct flotilla_value){ 0 };
    if (count > 0 && !count_values(tokens, count, &values))
        return FLOTILLA_INVALID_ARGUMENT;
    msgpack_put_list(&w, values);
    for (size_t i = 0; i < count; i++)
        put_token(&w, &tokens[i]);
    msgpack_put_raw(&w, bytes_from("", 1)); /* the NUL after every struct flotilla_value */
    if (w.rc != ERR_OK) {
        buf_free(&out);
        return FLOTILLA_RESOURCE_EXHAUSTED;
    }
    *ret = (struct flotilla_value){ .found = true, .data = out.data, .len = out.len - 1 };
    return FLOTILLA_OK;
}

static struct flotilla_token token_of(const struct msgpack_token *t)
{
    switch (t->kind) {
    case MSGPACK_NIL:
        break;
    case MSGPACK_BOOL:
        return (struct flotilla_token){ .kind = FLOTILLA_BOOLEAN, .integer = t->boolean };
    case MSGPACK_INT:
        return flotilla_integer(t->i64);
    case MSGPACK_UINT:
        return (struct flotilla_token){ .kind = FLOTILLA_UNSIGNED, .integer = (int64_t)t->u64 };
    case MSGPACK_DOUBLE:
        return (struct flotilla_token){ .kind = FLOTILLA_NUMBER, .number = t->number };
    case MSGPACK_STR:
    case MSGPACK_BIN:
        return flotilla_string(flotilla_bytes(t->bytes.data, t->bytes.len));
    case MSGPACK_LIST:
        return (struct flotilla_token){ .kind = FLOTILLA_LIST, .integer = t->count };
    case MSGPACK_MAP:
        return (struct flotilla_token){ .kind = FLOTILLA_MAP, .integer = t->count };
    }
    return (struct flotilla_token){ .kind = FLOTILLA_NIL };
}

size_t flotilla_unpack(struct flotilla_bytes array, struct flotilla_token *tokens, size_t room)
{
    struct bytes in = client_bytes(array);
    struct msgpack_token t;
    uint32_t values;
    size_t count = 0;
    if (msgpack_check_list(in, &values, NULL) == ERR_OK && msgpack_next(&in, &t))
        for (; msgpack_next(&in, &t); count++)
            if (count < room)
                tokens[count] = token_of(&t);
    for (size_t i = count; i < room; i++)
        tokens[i] = (struct flotilla_token){ .kind = FLOTILLA_NIL };
    return count;
}
