/* Neighbours of keys, in the order of their bytes. Every key has them, because keys have a greatest length. */
#pragma once

#include "base/buf.h"
#include "base/codec.h"

enum { KEYS_LEN_MAX = 4096 };

/* Writes the encoded key to `out`, and returns it: the id of the namespace in 4 bytes, then `key`. */
static inline struct bytes keys_encode(uint32_t ns, struct bytes key, uint8_t *out)
{
    uint8_t *at = out;
    put_u32_be(&at, ns);
    put_bytes(&at, key);
    return bytes_from(out, (size_t)(at - out));
}

/* Each function below writes its result to `out`, and returns it. `out` may be the memory of the argument. */

/* Returns the end of the range of all keys that begin with `prefix`, which has at most KEYS_LEN_MAX bytes. Data NULL:
 * the range has no end. */
struct bytes keys_prefix_end(struct bytes prefix, uint8_t out[KEYS_LEN_MAX]);
/* Returns the lowest key after `key`: the end of a range whose last key is `key`. Data NULL: there is none. */
struct bytes keys_after(struct bytes key, uint8_t out[KEYS_LEN_MAX]);
/* Returns the greatest key before `end`: the last key of a range. `end` is not empty; data NULL: the range has no
 * end. */
struct bytes keys_before(struct bytes end, uint8_t out[KEYS_LEN_MAX]);

/* A scan goes up or `down`. Its *position* divides the keys like a bound of a range: a scan up continues with it as its
 * start key, a scan down with it as its end key. */

/* Returns true if a scan that is at `position` has passed `key`. */
static inline bool keys_passed(bool down, struct bytes key, struct bytes position)
{
    return (bytes_compare(key, position) < 0) != down;
}
/* Returns the position from which a scan continues with `key`. With `down`, there must be a greater key. */
static inline struct bytes keys_position(bool down, struct bytes key, uint8_t out[KEYS_LEN_MAX])
{
    return down ? keys_after(key, out) : key;
}
