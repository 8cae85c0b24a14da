/* Makes and repairs network frames, for fuzz targets with a client or a server. */
#pragma once

#include "base/codec.h"
#include "base/crc32c.h"
#include "base/pb.h"
#include "fuzz.h"
#include "net/frame.h"
#include "net/method.h"

enum { FRAMES_HELLO_ID = 1 };

/* Appends the hello of a client that knows only version 1 of the protocol, and accepts any cluster. */
static inline void frames_hello(struct buf *out)
{
    static const uint8_t body[] = { 0x08, 1, 0x10, 1 }; /* protocol_min, protocol_max */
    struct net_frame hello = { .kind = NET_FRAME_REQUEST,
                               .method = NET_HELLO,
                               .request_id = FRAMES_HELLO_ID,
                               .body = { body, sizeof body } };
    FUZZ_CHECK(net_frame_append(out, &hello) == ERR_OK);
}

/* Appends the hello of a store that belongs to `cluster`. */
static inline void frames_hello_of_store(struct buf *out, struct bytes cluster, uint64_t store,
                                         uint64_t incarnation)
{
    struct buf body = { 0 };
    /* the second arguments are the field numbers in HelloRequest */
    pb_append_u64(&body, 1, 1); /* protocol_min */
    pb_append_u64(&body, 2, 1); /* protocol_max */
    pb_append_bytes(&body, 3, cluster);
    pb_append_u64(&body, 6, store);
    pb_append_fixed64(&body, 7, incarnation);
    struct net_frame hello = { .kind = NET_FRAME_REQUEST,
                               .method = NET_HELLO,
                               .request_id = FRAMES_HELLO_ID,
                               .body = buf_bytes(&body) };
    FUZZ_CHECK(net_frame_append(out, &hello) == ERR_OK);
    buf_free(&body);
}

/* Corrects the checksums of frames, so that the checks after the checksum are reached too. Stops at a frame whose
 * length is invalid. */
static inline void frames_repair(uint8_t *data, size_t len)
{
    enum { CRC_AT = 24 };
    for (size_t at = 0; len - at >= NET_FRAME_HEADER;) {
        /* a frame begins with its length, which does not count these 4 bytes */
        uint64_t size = 4 + (uint64_t)load_u32(data + at);
        if (size < NET_FRAME_HEADER || size > len - at)
            return;
        store_u32(data + at + CRC_AT, 0);
        store_u32(data + at + CRC_AT, crc32c(0, bytes_from(data + at, (size_t)size)));
        at += (size_t)size;
    }
}
