/* The registers of a HyperLogLog, and the two encodings that Redis has for them. lua/redis/hyperloglog.lua has the
 * header before these bytes, and the estimate.
 *
 *   dense    6 bits for each register, from the lowest bit of a byte up
 *   sparse   runs of equal registers. A run stores its length and its value less one:
 *              00llllll            zeros
 *              01llllll llllllll   more zeros
 *              1vvvvvll            a value */
#pragma once

#include "base/buf.h"

enum {
    SCRIPT_HLL_REGISTERS = 1 << 14,
    SCRIPT_HLL_VALUES = 1 << 6, /* every register is below this */
    SCRIPT_HLL_DENSE_BYTES = SCRIPT_HLL_REGISTERS * 6 / 8,
};

/* False if `in` is damaged: it has more or fewer registers. `ret` is then undefined. */
MUST_USE bool script_hll_decode(struct bytes in, bool is_dense, uint8_t ret[SCRIPT_HLL_REGISTERS]);
/* Returns the length of `ret`. It is sparse, unless that needs more than `sparse_max` bytes or a register is above 32.
 * `sparse_max` is below SCRIPT_HLL_DENSE_BYTES, so the length tells the encoding. */
size_t script_hll_encode(const uint8_t registers[SCRIPT_HLL_REGISTERS], size_t sparse_max,
                         uint8_t ret[SCRIPT_HLL_DENSE_BYTES]);
