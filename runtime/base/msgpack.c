/* MessagePack. The first byte of a token is its kind; small numbers and lengths are part of that byte, and others
 * follow it in 1, 2, 4 or 8 bytes, big-endian. */
#include "base/msgpack.h"

#include "base/codec.h"
#include "base/utf8.h"

enum {
    FIX_MAP = 0x80,
    FIX_LIST = 0x90,
    FIX_STR = 0xa0,
    NIL = 0xc0,
    BOOL_FALSE = 0xc2,
    BOOL_TRUE = 0xc3,
    BIN_8 = 0xc4,
    FLOAT_32 = 0xca,
    FLOAT_64 = 0xcb,
    UINT_8 = 0xcc,
    INT_8 = 0xd0,
    STR_8 = 0xd9,
    LIST_16 = 0xdc,
    MAP_16 = 0xde,
    FIX_NEGATIVE = 0xe0
};

/* The kind of a token, and the number in or after its first byte. */
struct head {
    enum msgpack_kind kind;
    unsigned width; /* bytes that follow */
    uint64_t number;
};

static bool head_of(uint8_t tag, struct head *ret)
{
    static const struct {
        uint8_t first, last, first_width; /* the width doubles with each tag */
        enum msgpack_kind kind;
    } forms[] = {
        { FIX_STR, NIL - 1, 0, MSGPACK_STR },       { FIX_LIST, FIX_STR - 1, 0, MSGPACK_LIST },
        { 0, FIX_MAP - 1, 0, MSGPACK_UINT },        { FIX_MAP, FIX_LIST - 1, 0, MSGPACK_MAP },
        { UINT_8, UINT_8 + 3, 1, MSGPACK_UINT },    { NIL, NIL, 0, MSGPACK_NIL },
        { BOOL_FALSE, BOOL_TRUE, 0, MSGPACK_BOOL }, { STR_8, STR_8 + 2, 1, MSGPACK_STR },
        { BIN_8, BIN_8 + 2, 1, MSGPACK_BIN },       { FIX_NEGATIVE, 0xff, 0, MSGPACK_INT },
        { INT_8, INT_8 + 3, 1, MSGPACK_INT },       { FLOAT_32, FLOAT_64, 4, MSGPACK_DOUBLE },
        { LIST_16, LIST_16 + 1, 2, MSGPACK_LIST },  { MAP_16, MAP_16 + 1, 2, MSGPACK_MAP },
    };
    for (size_t i = 0; i < sizeof forms / sizeof forms[0]; i++) {
        if (tag < forms[i].first || tag > forms[i].last)
            continue;
        unsigned place = (unsigned)tag - forms[i].first, width = forms[i].first_width;
        *ret =
            (struct head){ forms[i].kind, width > 0 ? width << place : 0, width > 0 ? 0 : place };
        return true;
    }
    return false;
}

static double double_of(struct head h)
{
    double wide;
    float narrow;
    uint32_t bits = (uint32_t)h.number;
    memcpy(&wide, &h.number, sizeof wide);
    memcpy(&narrow, &bits, sizeof narrow);
    return h.width == 4 ? (double)narrow : wide;
}

static int64_t signed_of(struct head h)
{
    if (h.width == 0)
        return (int64_t)h.number - (0x100 - FIX_NEGATIVE);
    uint64_t sign = 1ULL << (8 * h.width - 1);
    return (int64_t)((h.number ^ sign) - sign);
}

bool msgpack_next(struct bytes *in, struct msgpack_token *ret)
{
    struct bytes rest = *in, digits;
    struct head h;
    uint8_t tag;
    if (!take_u8(&rest, &tag) || !head_of(tag, &h) || !take_bytes(&rest, h.width, &digits))
        return false;
    for (size_t i = 0; i < digits.len; i++)
        h.number = h.number << 8 | digits.data[i];
    struct msgpack_token t = { .kind = h.kind };
    switch (h.kind) {
    case MSGPACK_NIL:
        break;
    case MSGPACK_BOOL:
        t.boolean = h.number != 0;
        break;
    case MSGPACK_INT:
        t.i64 = signed_of(h);
        break;
    case MSGPACK_UINT:
        t.kind = h.number > INT64_MAX ? MSGPACK_UINT : MSGPACK_INT;
        t.u64 = h.number;
        break;
    case MSGPACK_DOUBLE:
        t.number = double_of(h);
        break;
    case MSGPACK_STR:
    case MSGPACK_BIN:
        if (!take_bytes(&rest, h.number, &t.bytes))
            return false;
        break;
    case MSGPACK_LIST:
    case MSGPACK_MAP:
        if (h.number * (h.kind == MSGPACK_MAP ? 2 : 1) > rest.len)
            return false;
        t.count = (uint32_t)h.number;
        break;
    }
    *in = rest;
    *ret = t;
    return true;
}

err_t msgpack_skip(struct bytes *in, struct err *e)
{
    uint64_t missing[MSGPACK_DEPTH_MAX + 1] = { 1 }; /* values, at each depth */
    struct bytes rest = *in;
    for (size_t depth = 0; depth > 0 || missing[0] > 0;) {
        struct msgpack_token t;
        if (missing[depth] == 0) {
            depth--;
            continue;
        }
        missing[depth]--;
        if (!msgpack_next(&rest, &t))
            return err_set(e, ERR_INVALID_ARGUMENT,
                           "the MessagePack is cut off, or has an unknown type, at byte %zu",
                           in->len - rest.len);
        if (t.kind != MSGPACK_LIST && t.kind != MSGPACK_MAP)
            continue;
        if (depth == MSGPACK_DEPTH_MAX)
            return err_set(e, ERR_TOO_LARGE, "lists and maps are nested more than %d deep",
                           MSGPACK_DEPTH_MAX);
        missing[++depth] = (uint64_t)t.count * (t.kind == MSGPACK_MAP ? 2 : 1);
    }
    *in = rest;
    return ERR_OK;
}

err_t msgpack_check_list(struct bytes in, uint32_t *count, struct err *e)
{
    struct bytes elements = in;
    struct msgpack_token t;
    if (!msgpack_next(&elements, &t) || t.kind != MSGPACK_LIST)
        return err_set(e, ERR_INVALID_ARGUMENT, "expected a whole MessagePack array");
    err_t rc = msgpack_skip(&in, e);
    if (rc != ERR_OK)
        return rc;
    if (in.len > 0)
        return err_set(e, ERR_INVALID_ARGUMENT, "%zu bytes follow the MessagePack array", in.len);
    *count = t.count;
    return ERR_OK;
}

void msgpack_put_raw(struct msgpack_writer *w, struct bytes encoded)
{
    if (w->rc == ERR_OK)
        w->rc = buf_append(w->out, encoded);
}

static void put_head(struct msgpack_writer *w, uint64_t tag, uint64_t number, unsigned width)
{
    uint8_t head[9] = { (uint8_t)tag };
    if (width > 0)
        store_u64_be(head + 1, number << (64 - 8 * width));
    msgpack_put_raw(w, bytes_from(head, 1 + width));
}

/* Returns 0 to 3: `x` needs 1, 2, 4 or 8 bytes. */
static unsigned size_class(uint64_t x)
{
    return (unsigned)(x > UINT8_MAX) + (x > UINT16_MAX) + (x > UINT32_MAX);
}

/* `tag` is that of the form with a length of the class `lowest`. */
static void put_length(struct msgpack_writer *w, unsigned tag, unsigned lowest, size_t length)
{
    unsigned class = size_class(length) > lowest ? size_class(length) : lowest;
    if (length > UINT32_MAX && w->rc == ERR_OK)
        w->rc = ERR_TOO_LARGE;
    put_head(w, tag + class - lowest, length, 1U << class);
}

void msgpack_put_nil(struct msgpack_writer *w)
{
    put_head(w, NIL, 0, 0);
}

void msgpack_put_bool(struct msgpack_writer *w, bool x)
{
    put_head(w, x ? BOOL_TRUE : BOOL_FALSE, 0, 0);
}

void msgpack_put_uint(struct msgpack_writer *w, uint64_t x)
{
    if (x < FIX_MAP)
        put_head(w, x, 0, 0);
    else
        put_head(w, UINT_8 + size_class(x), x, 1U << size_class(x));
}

void msgpack_put_int(struct msgpack_writer *w, int64_t x)
{
    unsigned class = size_class(~(uint64_t)x << 1);
    if (x >= 0)
        msgpack_put_uint(w, (uint64_t)x);
    else if (x >= FIX_NEGATIVE - 0x100)
        put_head(w, (uint64_t)x, 0, 0);
    else
        put_head(w, INT_8 + class, (uint64_t)x, 1U << class);
}

void msgpack_put_double(struct msgpack_writer *w, double x)
{
    uint64_t bits;
    memcpy(&bits, &x, sizeof bits);
    put_head(w, FLOAT_64, bits, sizeof bits);
}

void msgpack_put_str(struct msgpack_writer *w, struct bytes x)
{
    if (x.len < NIL - FIX_STR)
        put_head(w, FIX_STR + x.len, 0, 0);
    else
        put_length(w, STR_8, 0, x.len);
    msgpack_put_raw(w, x);
}

void msgpack_put_bin(struct msgpack_writer *w, struct bytes x)
{
    put_length(w, BIN_8, 0, x.len);
    msgpack_put_raw(w, x);
}

void msgpack_put_string(struct msgpack_writer *w, struct bytes x)
{
    if (utf8_is_valid(x))
        msgpack_put_str(w, x);
    else
        msgpack_put_bin(w, x);
}

void msgpack_put_list(struct msgpack_writer *w, size_t count)
{
    if (count < FIX_STR - FIX_LIST)
        put_head(w, FIX_LIST + count, 0, 0);
    else
        put_length(w, LIST_16, 1, count);
}

void msgpack_put_map(struct msgpack_writer *w, size_t count)
{
    if (count < FIX_LIST - FIX_MAP)
        put_head(w, FIX_MAP + count, 0, 0);
    else
        put_length(w, MAP_16, 1, count);
}
