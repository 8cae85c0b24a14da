/* Encoding and decoding of numbers and byte ranges. All codecs of this program use these functions.
 *
 *   take_*   reads from the front of `in` and advances it; returns false and changes nothing if bytes are missing
 *   put_*    writes at `*at` and advances it; the caller has reserved the room
 *   load_*, store_*   read and write one number at an address
 *
 * Numbers are little-endian. Functions whose names end in _be use big-endian numbers, whose bytes sort like the
 * numbers: keys need that. */
#pragma once

#include "base/buf.h"

/* X(bits, suffix, to): one row for each kind of number. `to` converts from the byte order of this
 * machine to little-endian (big-endian if the suffix ends in _be), and back. */
#define CODEC_TABLE(X)                                                                             \
    X(16, 16, CODEC_LE16)                                                                          \
    X(32, 32, CODEC_LE32)                                                                          \
    X(64, 64, CODEC_LE64)                                                                          \
    X(16, 16_be, CODEC_BE16)                                                                       \
    X(32, 32_be, CODEC_BE32)                                                                       \
    X(64, 64_be, CODEC_BE64)

#if __BYTE_ORDER__ == __ORDER_LITTLE_ENDIAN__
#define CODEC_LE16(v) (v)
#define CODEC_LE32(v) (v)
#define CODEC_LE64(v) (v)
#define CODEC_BE16(v) __builtin_bswap16(v)
#define CODEC_BE32(v) __builtin_bswap32(v)
#define CODEC_BE64(v) __builtin_bswap64(v)
#else
#define CODEC_LE16(v) __builtin_bswap16(v)
#define CODEC_LE32(v) __builtin_bswap32(v)
#define CODEC_LE64(v) __builtin_bswap64(v)
#define CODEC_BE16(v) (v)
#define CODEC_BE32(v) (v)
#define CODEC_BE64(v) (v)
#endif

/* Defines load_u16(), store_u32_be(), put_u64(), take_u16() and so on, for every row of the
 * table. */
#define CODEC_DEFINE(bits, suffix, to)                                                             \
    static inline uint##bits##_t load_u##suffix(const uint8_t *from)                               \
    {                                                                                              \
        uint##bits##_t v;                                                                          \
        memcpy(&v, from, sizeof v);                                                                \
        return to(v);                                                                              \
    }                                                                                              \
    static inline void store_u##suffix(uint8_t *at, uint##bits##_t v)                              \
    {                                                                                              \
        v = to(v);                                                                                 \
        memcpy(at, &v, sizeof v);                                                                  \
    }                                                                                              \
    static inline void put_u##suffix(uint8_t **at, uint##bits##_t v)                               \
    {                                                                                              \
        store_u##suffix(*at, v);                                                                   \
        *at += sizeof v;                                                                           \
    }                                                                                              \
    MUST_USE static inline bool take_u##suffix(struct bytes *in, uint##bits##_t *ret)              \
    {                                                                                              \
        if (in->len < sizeof *ret)                                                                 \
            return false;                                                                          \
        *ret = load_u##suffix(in->data);                                                           \
        in->data += sizeof *ret;                                                                   \
        in->len -= sizeof *ret;                                                                    \
        return true;                                                                               \
    }
CODEC_TABLE(CODEC_DEFINE)
#undef CODEC_DEFINE

static inline void put_u8(uint8_t **at, uint8_t v)
{
    *(*at)++ = v;
}

static inline void put_bytes(uint8_t **at, struct bytes src)
{
    if (src.len > 0)
        memcpy(*at, src.data, src.len);
    *at += src.len;
}

MUST_USE static inline bool take_u8(struct bytes *in, uint8_t *ret)
{
    if (in->len == 0)
        return false;
    *ret = *in->data++;
    in->len--;
    return true;
}

/* Reads `len` bytes; false: there are fewer. `ret` points into `in`. */
MUST_USE static inline bool take_bytes(struct bytes *in, size_t len, struct bytes *ret)
{
    if (in->len < len)
        return false;
    *ret = (struct bytes){ in->data, len };
    if (len > 0)
        in->data += len;
    in->len -= len;
    return true;
}

enum { VARINT_MAX = 10 }; /* bytes of the longest varint */

/* The slow path of take_varint(): for empty input, and for varints of more than one byte. */
MUST_USE bool take_long_varint(struct bytes *in, uint64_t *ret);
/* Reads a varint in protobuf's format. False: it is cut off, has more than 10 bytes, or does not fit
 * into 64 bits. */
MUST_USE static inline bool take_varint(struct bytes *in, uint64_t *ret)
{
    if (in->len == 0 || in->data[0] >= 0x80)
        return take_long_varint(in, ret);
    *ret = *in->data++; /* most varints have one byte: tags, lengths, flags */
    in->len--;
    return true;
}
/* Writes the shortest varint of `v`: at most VARINT_MAX bytes. */
static inline void put_varint(uint8_t **at, uint64_t v)
{
    for (; v >= 0x80; v >>= 7)
        *(*at)++ = (uint8_t)(v | 0x80);
    *(*at)++ = (uint8_t)v;
}
/* Returns how many bytes put_varint() writes for `v`. Each byte holds seven bits of `v`. */
static inline size_t varint_size(uint64_t v)
{
    unsigned bits = 64 - (unsigned)__builtin_clzll(v | 1);
    return (bits + 6) / 7;
}
