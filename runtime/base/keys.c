#include "base/keys.h"

#include <assert.h>

static void copy(struct bytes key, uint8_t out[KEYS_LEN_MAX])
{
    assert(key.len <= KEYS_LEN_MAX);
    if (key.len > 0)
        memmove(out, key.data, key.len);
}

struct bytes keys_prefix_end(struct bytes prefix, uint8_t out[KEYS_LEN_MAX])
{
    size_t len = prefix.len;
    copy(prefix, out);
    while (len > 0 && out[len - 1] == UINT8_MAX)
        len--;
    if (len == 0)
        return (struct bytes){ 0 };
    out[len - 1]++;
    return bytes_from(out, len);
}

struct bytes keys_after(struct bytes key, uint8_t out[KEYS_LEN_MAX])
{
    if (key.len == KEYS_LEN_MAX)
        return keys_prefix_end(key, out);
    copy(key, out);
    out[key.len] = 0;
    return bytes_from(out, key.len + 1);
}

struct bytes keys_before(struct bytes end, uint8_t out[KEYS_LEN_MAX])
{
    assert(end.data == NULL || end.len > 0);
    copy(end, out);
    if (end.len > 0 && out[end.len - 1] == 0)
        return bytes_from(out, end.len - 1);
    if (end.len > 0)
        out[end.len - 1]--;
    memset(out + end.len, UINT8_MAX, KEYS_LEN_MAX - end.len);
    return bytes_from(out, KEYS_LEN_MAX);
}
