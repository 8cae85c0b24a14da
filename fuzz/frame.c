/* Decoders of the network protocol. The first byte chooses what the input is:
 *
 *   0  a stream of frames
 *   1  a stream of frames whose checksums are corrected first, so that the checks after the checksum are reached too
 *   2  the fields of a protobuf message
 *   3  the Status of a response */
#include "net/frame.h"

#include "decode/decode.h"
#include "frames.h"
#include "fuzz.h"
#include "base/pb.h"
#include "net/status.h"
#include "proto/kvrpc.pb-c.h"

/* Decodes frames until one is invalid. Encoding a valid frame again must give the same bytes. */
static void fuzz_stream(struct bytes in, uint32_t max)
{
    while (in.len > 0) {
        struct net_frame f;
        size_t frame_size = 0, size = 0;
        err_t size_rc = net_frame_size(in, max, &frame_size),
              rc = net_frame_decode(in, max, &f, &size);
        if (size_rc != ERR_OK)
            FUZZ_CHECK(rc == size_rc);
        else
            FUZZ_CHECK(frame_size <= max && (rc != ERR_SHORT || in.len < frame_size));
        if (rc != ERR_OK)
            return;
        FUZZ_CHECK(size == frame_size && size <= in.len);
        FUZZ_CHECK(f.body.len + f.raw.len + NET_FRAME_HEADER == size);
        struct buf again = { 0 };
        FUZZ_CHECK(net_frame_append(&again, &f) == ERR_OK);
        FUZZ_CHECK(bytes_equal(buf_bytes(&again), bytes_from(in.data, size)));
        buf_free(&again);
        in.data += size;
        in.len -= size;
    }
}

/* Reads fields until the end or a malformed field. Each field must shorten `in`. */
static void fuzz_fields(struct bytes in)
{
    struct pb_field f;
    size_t before = in.len;
    while (pb_next(&in, &f)) {
        FUZZ_CHECK(in.len < before && f.bytes.len <= before);
        before = in.len;
    }
    /* a second call at the end, or at the malformed field, must leave `f` unchanged */
    f.number = 77;
    FUZZ_CHECK(!pb_next(&in, &f) && f.number == 77 && in.len <= before);
}

/* Decodes a Status. If it is valid, protobuf-c must read the same fields from it. */
static void fuzz_status(struct bytes in)
{
    struct net_status s;
    err_t rc = net_status_read(in, &s);
    if (decode_check(&flotilla__kv__status__descriptor, in, DECODE_LIMITS, NULL) != ERR_OK)
        return; /* net_status_read() may accept what the strict decoder refuses */
    FUZZ_CHECK(rc == ERR_OK);
    Flotilla__Kv__Status *m = flotilla__kv__status__unpack(NULL, in.len, in.data);
    FUZZ_CHECK(m != NULL && bytes_equal(s.message, bytes_from(m->message.data, m->message.len)));
    /* An unknown code must become ERR_INTERNAL. A code of more than 32 bits is unknown, but protobuf-c truncates it to
     * 32 bits, which may look like a known code. Comparing with `s.number`, the full value, detects that. */
    bool known = s.number == m->code && err_is_wire(m->code);
    FUZZ_CHECK(s.code == (known ? (err_t)m->code : ERR_INTERNAL));
    flotilla__kv__status__free_unpacked(m, NULL);
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t len)
{
    if (len == 0)
        return 0;
    struct bytes copy = fuzz_copy(bytes_from(data + 1, len - 1));
    uint8_t *writable = (uint8_t *)(uintptr_t)copy.data;
    switch (data[0] % 4) {
    case 0:
        fuzz_stream(copy, NET_FRAME_MAX_BEFORE_HELLO);
        break;
    case 1:
        frames_repair(writable, copy.len);
        fuzz_stream(copy, NET_FRAME_MAX);
        break;
    case 2:
        fuzz_fields(copy);
        break;
    case 3:
        fuzz_status(copy);
        break;
    }
    free(writable);
    return 0;
}
