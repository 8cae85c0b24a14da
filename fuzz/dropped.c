/* The search for dropped fields in a rule or quota file (runtime/script/policy/dropped.h). */
#include "dropped.h"

#include <stdlib.h>

#include "fuzz.h"

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t len)
{
    struct err e = { 0 };
    if (len > 0 && script_dropped_find(bytes_from(data, len), "f", &e) != ERR_OK) {
        unsigned long line = strtoul(e.msg + strlen("f:"), NULL, 10);
        FUZZ_CHECK(line >= 1 && line <= len);
    }
    return 0;
}
