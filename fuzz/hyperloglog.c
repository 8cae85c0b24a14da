/* The registers of a HyperLogLog. The input is their sparse encoding. Repeated, it is also a dense one. */
#include "app/hyperloglog.h"

#include <string.h>

#include "fuzz.h"

static void check_round_trip(struct bytes in, bool is_dense)
{
    uint8_t registers[SCRIPT_HLL_REGISTERS], again[SCRIPT_HLL_REGISTERS];
    uint8_t out[SCRIPT_HLL_DENSE_BYTES];
    if (!script_hll_decode(in, is_dense, registers)) {
        FUZZ_CHECK(!is_dense || in.len != sizeof out);
        return;
    }
    const size_t rooms[] = { 0, in.len % sizeof out, sizeof out - 1 };
    for (size_t i = 0; i < sizeof rooms / sizeof *rooms; i++) {
        size_t len = script_hll_encode(registers, rooms[i], out);
        FUZZ_CHECK(len <= rooms[i] || (len == sizeof out && (is_dense || rooms[i] < in.len)));
        FUZZ_CHECK(script_hll_decode(bytes_from(out, len), len == sizeof out, again));
        FUZZ_CHECK(memcmp(registers, again, sizeof again) == 0);
    }
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t len)
{
    uint8_t dense[SCRIPT_HLL_DENSE_BYTES] = { 0 };
    for (size_t i = 0; len > 0 && i < sizeof dense; i++)
        dense[i] = data[i % len];
    check_round_trip(bytes_from(data, len), false);
    check_round_trip(bytes_from(data, len), true);
    check_round_trip(bytes_from(dense, sizeof dense), true);
    return 0;
}
