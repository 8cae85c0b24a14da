/* Shared by the two engines. */
#pragma once

#include "storage/disk_account.h"
#include "storage/engine.h"

/* Looks for the file CURRENT, which every database has, in config->path. If it is missing, RocksDB would replace the
 * damaged database by an empty one; this check prevents that.
 *
 *   *found true     there is a database
 *   *found false    the caller may create one: config->create is set, and there are no data files
 *   ERR_NOT_FOUND   otherwise, if there is no directory
 *   ERR_DATA_LOSS   otherwise, if there is no CURRENT */
MUST_USE err_t engine_find_current(struct env *env, const struct engine_config *config, bool *found,
                                   struct err *e);

/* Claims `*ret` bytes, like disk_account_claim(): for a copy of the file, and a flush of `unflushed` bytes. */
MUST_USE err_t engine_claim_copy(struct disk_account *account, struct env *env, const char *path,
                                 uint64_t unflushed, uint64_t *ret, struct err *e);

/* Every batch writes its number to family `tick`: key "n", value u64 big-endian. */
static inline struct bytes engine_tick_key(void)
{
    return bytes_from("n", 1);
}
static inline void engine_tick_encode(uint64_t n, uint8_t out[8])
{
    for (int i = 0; i < 8; i++)
        out[i] = (uint8_t)(n >> (56 - 8 * i));
}
static inline uint64_t engine_tick_decode(const uint8_t in[8])
{
    uint64_t n = 0;
    for (int i = 0; i < 8; i++)
        n = n << 8 | in[i];
    return n;
}

/* Options with which engine_rocks_test.c opens unusual databases. `without_atomic_flush`: a flush may make only a part
 * of a batch durable; the test must detect such a torn batch. `without_tick`: the family `tick` is missing. */
struct engine_rocks_test_options {
    bool without_atomic_flush, without_tick;
    const char *extra_family; /* the name of a family that this version does not know */
};
MUST_USE err_t engine_rocks_open_with(struct env *env, const struct engine_config *config,
                                      const struct engine_rocks_test_options *test_options,
                                      struct engine **ret, struct err *e);
