/* Decimal numbers with 64 bits and a sign: the values to which a transaction can add. */
#pragma once

#include "base/units.h"

/* Parses digits, perhaps after a "-". For any other text, returns false and leaves `ret` unchanged. */
static inline bool decimal_parse(struct bytes text, int64_t *ret)
{
    uint64_t magnitude;
    bool negative = bytes_starts_with(text, BYTES("-"));
    if (!units_decimal(negative ? bytes_from(text.data + 1, text.len - 1) : text, &magnitude) ||
        magnitude > (uint64_t)INT64_MAX + negative)
        return false;
    *ret = (int64_t)(negative ? 0 - magnitude : magnitude);
    return true;
}
