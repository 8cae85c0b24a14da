/* The budgets of Redis commands. All that is not a constant grows with the rows that a call may write. */
#include "script/app.h"

#define MIB(n) ((uint64_t)(n) << 20)

static uint64_t at_least(uint64_t least, uint64_t x)
{
    return x > least ? x : least;
}

struct script_app_budget script_app_redis_budget(uint64_t node_memory_bytes)
{
    uint64_t memory = node_memory_bytes < MIB(4096) ? node_memory_bytes : MIB(4096);
    uint64_t rows = memory <= MIB(512)
                        ? SCRIPT_APP_REDIS_WRITES * memory / MIB(512)
                        : SCRIPT_APP_REDIS_WRITES +
                              9 * (memory - MIB(512)) * SCRIPT_APP_REDIS_WRITES / MIB(4096 - 512);
    uint64_t reads = rows * (SCRIPT_APP_REDIS_READS / SCRIPT_APP_REDIS_WRITES);
    return (struct script_app_budget){
        .instructions =
            at_least(100000000, rows * (SCRIPT_APP_REDIS_INSTRUCTIONS / SCRIPT_APP_REDIS_WRITES)),
        .memory_bytes = memory / 4,
        .size = { .reads = (uint32_t)at_least(250000, reads),
                  .writes = (uint32_t)at_least(TXN_DRAFT_KEYS_MAX, rows),
                  .read_bytes = 200 * reads,
                  .write_bytes = MIB(20) + 128 * rows }
    };
}
