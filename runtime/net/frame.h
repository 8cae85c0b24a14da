/* Frames: the format of requests and responses on a connection. Server and client use this file;
 * docs/reference/wire.md is the specification.
 *
 *   0        4     5      6        8             12            20         24       28
 *   | length | ver | kind | method | deadline_ms | request id  | body_len | crc32c | body | raw value |
 *   '--------'--------------------------- length counts all of this ----------------------------------'
 *
 * Little-endian. The body is a protobuf message of `body_len` bytes. The rest of the frame is the raw value: the trace
 * id of a request that has one (trace.h). The checksum covers the whole frame, with `crc32c` set to zero. */
#pragma once

#include "base/buf.h"
#include "base/err.h"

enum {
    NET_FRAME_VERSION = 1,
    NET_FRAME_HEADER = 28,             /* bytes before the body */
    NET_FRAME_MAX_BEFORE_HELLO = 4096, /* the largest frame of a peer that has not said hello */
    NET_FRAME_MAX = 16 * 1024 * 1024,  /* the largest frame after hello, header included */
};

enum net_frame_kind {
    NET_FRAME_REQUEST = 1,
    NET_FRAME_RESPONSE = 2, /* the response to the request with the same id */
    NET_FRAME_PUSH = 3,     /* one-way message between stores */
    /* `body` is a Status; with id 0 it concerns the connection, which then closes */
    NET_FRAME_ERROR = 4,
    /* The client no longer waits for the response to the request with the same id. The server still sends one. */
    NET_FRAME_CANCEL = 5,
    /* A ping with method 0 is answered by a ping with method 1 and the same id. */
    NET_FRAME_PING = 6,
};

struct net_frame {
    enum net_frame_kind kind;
    uint16_t method;
    /* Requests: milliseconds until the client gives up; 0: no deadline. */
    uint32_t deadline_ms;
    /* Chosen by the client; unique among its unanswered requests on the connection. */
    uint64_t request_id;
    /* the protobuf message, and the raw value after it; both borrowed */
    struct bytes body, raw;
};

/* Sets `ret` to the size of the first frame in `in`, header included. Needs only the first five bytes, so the size is
 * known before memory is allocated for the frame. ERR_SHORT: `in` has fewer bytes; ERR_TOO_LARGE: the frame is larger
 * than `max`; ERR_UPGRADE_REQUIRED: it has another version; ERR_CORRUPTION: its length is impossible. */
MUST_USE err_t net_frame_size(struct bytes in, uint32_t max, size_t *ret);
/* Decodes the first frame in `in`; the result points into `in`. `size` gets the size of the frame. Errors are those of
 * net_frame_size(), and ERR_SHORT: the frame is not complete; ERR_CORRUPTION: wrong checksum, kind or body length.
 * After ERR_CORRUPTION the connection must be closed. After an error `*ret` and `*size` are unchanged. */
MUST_USE err_t net_frame_decode(struct bytes in, uint32_t max, struct net_frame *ret, size_t *size);

/* A request that is dropped while it arrives. Its checksum is still verified, because its id gets a response. */
struct net_frame_skip {
    size_t left; /* bytes that have not arrived yet */
    uint64_t request_id;
    uint16_t method;
    uint32_t crc, expected_crc; /* of the bytes so far; of the whole frame, from its header */
};
/* Begins to skip the frame whose first bytes are `in`. False: `in` is not a complete header of a request with at most
 * `max` bytes, followed by only a part of the rest. */
bool net_frame_skip_begin(struct bytes in, uint32_t max, struct net_frame_skip *ret);
/* Takes the frame's next bytes from the front of `*in`. ERR_OK: the frame has ended; ERR_SHORT: more bytes are needed;
 * ERR_CORRUPTION: the frame has ended with a wrong checksum. */
MUST_USE err_t net_frame_skip_more(struct net_frame_skip *skip, struct bytes *in);

/* Writes only the header: the caller sends f->body and f->raw after it. The frame must not be larger than
 * NET_FRAME_MAX. */
void net_frame_encode(const struct net_frame *f, uint8_t header[NET_FRAME_HEADER]);
/* Appends header, body and raw value. */
MUST_USE err_t net_frame_append(struct buf *out, const struct net_frame *f);
