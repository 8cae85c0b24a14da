/* MessagePack, token by token: the format of the arguments and results of procedures. Extension types are refused.
 *
 * A list is a token with its count, followed by so many values; a map by twice as many, key before value. */
#pragma once

#include "base/buf.h"

enum { MSGPACK_DEPTH_MAX = 32 }; /* lists and maps inside each other */

enum msgpack_kind {
    MSGPACK_NIL,
    MSGPACK_BOOL,
    MSGPACK_INT,  /* every integer that fits into int64_t, however it was written */
    MSGPACK_UINT, /* above INT64_MAX */
    MSGPACK_DOUBLE,
    MSGPACK_STR, /* meant as UTF-8, but not checked */
    MSGPACK_BIN,
    MSGPACK_LIST,
    MSGPACK_MAP
};

struct msgpack_token {
    enum msgpack_kind kind;
    union {
        bool boolean;
        int64_t i64;
        uint64_t u64;
        double number;
        struct bytes bytes; /* points into the input */
        uint32_t count;     /* elements or pairs; never more than the input has bytes left */
    };
};

/* Reads one token and advances `in`. False: cut off or malformed; `in` is unchanged. */
MUST_USE bool msgpack_next(struct bytes *in, struct msgpack_token *ret);
/* Advances `in` over one whole value. ERR_INVALID_ARGUMENT: cut off or malformed; ERR_TOO_LARGE: deeper than
 * MSGPACK_DEPTH_MAX. `in` is then unchanged. */
MUST_USE err_t msgpack_skip(struct bytes *in, struct err *e);
/* Checks that `in` is exactly one list, and returns its count. Errors as above. */
MUST_USE err_t msgpack_check_list(struct bytes in, uint32_t *count, struct err *e);

/* Appends to `out`, in the shortest form. After a failure the other calls do nothing, so check `rc` once, at the end:
 * ERR_NOMEM, or ERR_TOO_LARGE for a length above 32 bits. */
struct msgpack_writer {
    struct buf *out;
    err_t rc;
};
void msgpack_put_nil(struct msgpack_writer *w);
void msgpack_put_bool(struct msgpack_writer *w, bool x);
void msgpack_put_int(struct msgpack_writer *w, int64_t x);
void msgpack_put_uint(struct msgpack_writer *w, uint64_t x);
void msgpack_put_double(struct msgpack_writer *w, double x);
void msgpack_put_str(struct msgpack_writer *w, struct bytes x);
void msgpack_put_bin(struct msgpack_writer *w, struct bytes x);
void msgpack_put_string(struct msgpack_writer *w,
                        struct bytes x); /* str if it is UTF-8, else bin */
void msgpack_put_list(struct msgpack_writer *w, size_t count);
void msgpack_put_map(struct msgpack_writer *w, size_t count);
void msgpack_put_raw(struct msgpack_writer *w, struct bytes encoded);
