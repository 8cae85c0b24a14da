/* Tests that every engine must pass: one for each promise of engine.h.
 *
 *     #define RUN_PROMISE(name) TEST(name) { ... engine_contract_##name(&subject); ... }     `subject`: the engine
 *     ENGINE_PROMISES(RUN_PROMISE)                                                           one TEST per promise
 *
 * A test program links the library storage_contract (engine_contract.c). */
#pragma once

#include "base/test.h"
#include "storage/engine.h"

/* The engine that is tested, with its environment and directory. */
struct engine_subject {
    const struct engine_ops *ops;
    struct env *env;
    const char *dir;         /* an empty directory for this test alone */
    uint64_t memtable_bytes; /* small, so that a test can fill it */
};

#define ENGINE_PROMISES(X)                                                                         \
    X(start_does_not_create_a_database)                                                            \
    X(create_then_reopen)                                                                          \
    X(families_are_independent)                                                                    \
    X(last_write_of_a_batch_wins)                                                                  \
    X(numbers_grow_and_durable_follows)                                                            \
    X(close_undoes_only_the_newest_batches)                                                        \
    X(get_durable_returns_flushed_values)                                                          \
    X(get_returns_exact_bytes)                                                                     \
    X(cached_get_is_right_or_unavailable)                                                          \
    X(absent_row_ends_with_any_change)                                                             \
    X(scan_bounds)                                                                                 \
    X(scan_is_consistent)                                                                          \
    X(iterator_moves_to_other_ranges)                                                              \
    X(snapshot_keeps_its_rows)                                                                     \
    X(missing_current_is_refused_every_time)                                                       \
    X(agrees_with_a_model)                                                                         \
    X(stats_grow_with_the_data)

#define ENGINE_DECLARE(name) void engine_contract_##name(const struct engine_subject *subject);
ENGINE_PROMISES(ENGINE_DECLARE)
/* Needs several threads, so it runs only on the real machine: a simulation has a single thread. */
ENGINE_DECLARE(readers_see_whole_batches)
#undef ENGINE_DECLARE

/* ---- Helpers, also for the tests of single engines ---- */

struct engine *engine_contract_create(const struct engine_subject *subject);
struct engine *engine_contract_open(const struct engine_subject *subject);
/* Writes batch `n`. The batch sets the key "n" in every family except `tick`, and the key "row-<n>" in `cas`. All these
 * rows have the number `n` as their value, in decimal. */
void engine_contract_write(const struct engine_subject *subject, struct engine *engine, uint64_t n);
/* Returns the number of the last batch in the engine. Checks that the engine has exactly what engine_contract_write()
 * has written up to this batch, and nothing of the later batches up to `check_up_to`. */
uint64_t engine_contract_check_prefix(const struct engine_subject *subject, struct engine *engine,
                                      uint64_t check_up_to);
