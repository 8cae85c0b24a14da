#include "base/amount.h"

#include <string.h>

#include "base/units.h"

static bool is_size(struct bytes name)
{
    return bytes_ends_with(name, BYTES("_bytes")) || bytes_ends_with(name, BYTES("_bytes_per_s"));
}

bool amount_parse(struct bytes name, struct bytes text, double *ret)
{
    char copy[UNITS_TEXT_MAX] = "";
    struct err e = { 0 };
    uint64_t count;
    if (text.len == 0 || text.len >= sizeof copy || memchr(text.data, 0, text.len) != NULL)
        return false;
    memcpy(copy, text.data, text.len);
    if (is_size(name) && units_parse_bytes(copy, &count, &e) == ERR_OK)
        *ret = (double)count;
    else if (bytes_ends_with(name, BYTES("_ms")) && units_parse_ns(copy, &count, &e) == ERR_OK)
        *ret = (double)count / 1e6;
    else
        return false;
    return true;
}

const char *amount_advice(struct bytes name)
{
    if (is_size(name))
        return "; a size is a whole number and B, KiB, MiB, GiB or TiB";
    return bytes_ends_with(name, BYTES("_ms")) ? "; a time is a whole number and ms, s, m, h or d"
                                               : "";
}
