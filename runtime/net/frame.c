/* Encodes and decodes frames (frame.h has the format).
 *
 * 1. The size of a frame can be checked before memory is allocated for it.
 * 2. A frame is accepted only with a correct checksum. After a wrong checksum it is unknown where the next frame
 *    begins, so the connection must be closed. */
#include "net/frame.h"

#include <assert.h>

#include "base/codec.h"
#include "base/crc32c.h"

/* LENGTH_MIN: the length field of a frame with only a header. The length does not include its own 4 bytes. */
enum { OFFSET_VERSION = 4, OFFSET_CRC = 24, LENGTH_MIN = NET_FRAME_HEADER - 4 };

/* Returns the checksum (CRC-32C) of a frame. The checksum field itself is taken as 0. */
static uint32_t checksum(const uint8_t *header, struct bytes body, struct bytes raw)
{
    static const uint8_t zero[4];
    uint32_t crc = crc32c(0, bytes_from(header, OFFSET_CRC));
    crc = crc32c(crc, bytes_from(zero, sizeof zero));
    crc = crc32c(crc, body);
    return raw.len == 0 ? crc : crc32c(crc, raw);
}

err_t net_frame_size(struct bytes in, uint32_t max, size_t *ret)
{
    if (in.len <= OFFSET_VERSION)
        return ERR_SHORT;
    uint32_t length = load_u32(in.data);
    if (in.data[OFFSET_VERSION] != NET_FRAME_VERSION)
        return ERR_UPGRADE_REQUIRED;
    if (length < LENGTH_MIN)
        return ERR_CORRUPTION;
    if ((uint64_t)length + 4 > max)
        return ERR_TOO_LARGE;
    *ret = (size_t)length + 4;
    return ERR_OK;
}

err_t net_frame_decode(struct bytes in, uint32_t max, struct net_frame *ret, size_t *size)
{
    size_t frame_size;
    err_t rc = net_frame_size(in, max, &frame_size);
    if (rc != ERR_OK)
        return rc;
    if (in.len < frame_size)
        return ERR_SHORT;
    struct bytes at = bytes_from(in.data + OFFSET_VERSION + 1, frame_size - OFFSET_VERSION - 1);
    struct net_frame f;
    uint8_t kind;
    uint32_t body_len, crc;
    bool complete = take_u8(&at, &kind) && take_u16(&at, &f.method) &&
                    take_u32(&at, &f.deadline_ms) && take_u64(&at, &f.request_id) &&
                    take_u32(&at, &body_len) && take_u32(&at, &crc);
    assert(complete); /* net_frame_size() has checked that the header is complete */
    if (kind < NET_FRAME_REQUEST || kind > NET_FRAME_PING || !take_bytes(&at, body_len, &f.body))
        return ERR_CORRUPTION;
    f.kind = kind;
    f.raw = at;
    if (checksum(in.data, f.body, f.raw) != crc)
        return ERR_CORRUPTION;
    *ret = f;
    *size = frame_size;
    return ERR_OK;
}

bool net_frame_skip_begin(struct bytes in, uint32_t max, struct net_frame_skip *ret)
{
    struct net_frame_skip skip;
    size_t size;
    uint8_t kind;
    uint32_t deadline_ms, body_len;
    if (net_frame_size(in, max, &size) != ERR_OK || in.len >= size)
        return false;
    struct bytes at = bytes_from(in.data + OFFSET_VERSION + 1, in.len - OFFSET_VERSION - 1);
    if (!take_u8(&at, &kind) || !take_u16(&at, &skip.method) || !take_u32(&at, &deadline_ms) ||
        !take_u64(&at, &skip.request_id) || !take_u32(&at, &body_len) ||
        !take_u32(&at, &skip.expected_crc) || kind != NET_FRAME_REQUEST)
        return false;
    skip.crc = checksum(in.data, at, (struct bytes){ 0 });
    skip.left = size - in.len;
    *ret = skip;
    return true;
}

err_t net_frame_skip_more(struct net_frame_skip *skip, struct bytes *in)
{
    size_t len = in->len < skip->left ? in->len : skip->left;
    skip->crc = crc32c(skip->crc, bytes_from(in->data, len));
    skip->left -= len;
    *in = bytes_from(in->data + len, in->len - len);
    return skip->left > 0 ? ERR_SHORT : skip->crc == skip->expected_crc ? ERR_OK : ERR_CORRUPTION;
}

void net_frame_encode(const struct net_frame *f, uint8_t header[NET_FRAME_HEADER])
{
    assert(f->body.len <= NET_FRAME_MAX - NET_FRAME_HEADER &&
           f->raw.len <= NET_FRAME_MAX - NET_FRAME_HEADER - f->body.len);
    uint8_t *at = header;
    put_u32(&at, (uint32_t)(LENGTH_MIN + f->body.len + f->raw.len));
    put_u8(&at, NET_FRAME_VERSION);
    put_u8(&at, (uint8_t)f->kind);
    put_u16(&at, f->method);
    put_u32(&at, f->deadline_ms);
    put_u64(&at, f->request_id);
    put_u32(&at, (uint32_t)f->body.len);
    put_u32(&at, checksum(header, f->body, f->raw));
}

err_t net_frame_append(struct buf *out, const struct net_frame *f)
{
    size_t size = NET_FRAME_HEADER + f->body.len + f->raw.len;
    uint8_t *at = buf_reserve(out, size);
    if (at == NULL)
        return ERR_NOMEM;
    net_frame_encode(f, at);
    at += NET_FRAME_HEADER;
    put_bytes(&at, f->body);
    put_bytes(&at, f->raw);
    out->len += size;
    return ERR_OK;
}
