#include "net/trace.h"

#include "base/hex.h"

/* Returns the value of a lower-case hexadecimal digit; -1: `c` is not such a digit. */
static int hex_digit_value(char c)
{
    if (c >= '0' && c <= '9')
        return c - '0';
    return c >= 'a' && c <= 'f' ? c - 'a' + 10 : -1;
}

/* Reads `n` bytes from 2 * `n` hexadecimal digits, and advances `*at` past them. Returns false at another character. */
static bool take_hex(const char **at, size_t n, uint8_t *ret)
{
    for (size_t i = 0; i < n; i++) {
        int high = hex_digit_value((*at)[0]), low = high < 0 ? -1 : hex_digit_value((*at)[1]);
        if (low < 0)
            return false;
        ret[i] = (uint8_t)(high << 4 | low);
        *at += 2;
    }
    return true;
}

bool net_trace_is_empty(struct bytes trace)
{
    size_t i = 0;
    while (i < trace.len && trace.data[i] == 0)
        i++;
    return i == trace.len;
}

bool net_trace_read(const char *traceparent, uint8_t ret[NET_TRACE_BYTES])
{
    enum { PARENT = 8, INVALID_VERSION = 0xff };
    uint8_t version, trace[NET_TRACE_BYTES], parent[PARENT], flags;
    const char *at = traceparent;
    if (!take_hex(&at, 1, &version) || *at++ != '-' || !take_hex(&at, NET_TRACE_BYTES, trace) ||
        *at++ != '-' || !take_hex(&at, PARENT, parent) || *at++ != '-' || !take_hex(&at, 1, &flags))
        return false;
    /* Version 00 must end after the flags. A later version may continue with "-" and more fields. */
    if (version == INVALID_VERSION || (*at != '\0' && (version == 0 || *at != '-')))
        return false;
    if (net_trace_is_empty(bytes_from(trace, NET_TRACE_BYTES)) ||
        net_trace_is_empty(bytes_from(parent, PARENT)))
        return false;
    memcpy(ret, trace, NET_TRACE_BYTES);
    return true;
}

void net_trace_print(struct bytes trace, char ret[NET_TRACE_TEXT])
{
    size_t n = net_trace_is_empty(trace)     ? 0
               : trace.len < NET_TRACE_BYTES ? trace.len
                                             : NET_TRACE_BYTES;
    hex_print(bytes_from(trace.data, n), ret);
}

struct bytes net_trace_parse(struct bytes text, uint8_t room[NET_TRACE_BYTES])
{
    const char *at = (const char *)text.data;
    bool is_valid = text.len == NET_TRACE_TEXT - 1 && take_hex(&at, NET_TRACE_BYTES, room);
    return bytes_from(room, is_valid ? NET_TRACE_BYTES : 0);
}
