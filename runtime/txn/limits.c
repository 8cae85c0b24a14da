#include "txn/limits.h"

#include "txn/step.h"

const struct txn_limits txn_limits_default = {
    .lock_ms = 5000,
    .wait_ms = 2000,
    .stuck_ms = 1000,
    .turn_ms = 100,
    .tries_without_turn = 6,
    .resolving = 1024,
    .store_leases = 50000,
    .read = { .tombstones = 16384,
              .overdue = TXN_OPS_MAX,
              .range_rows = 16384,
              .range_bytes = 16 << 20 },
    .sweep = { .agenda_bytes = 32 << 20,
               .soon_ms = 30000,
               .batch_keys = TXN_SWEEP_KEYS_MAX,
               .batch_bytes = 32 << 10,
               .page_bytes = 256 << 10,
               .busy = 8,
               .lease_reads = 512,
               .pause_ms = 1000 },
    .watch = { .page_bytes = 256 << 10, .woken_bytes = 32 << 10, .extra_rounds = 8 },
};
