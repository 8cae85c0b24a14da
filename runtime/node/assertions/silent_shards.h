/* Remembers which shards do not answer the queries of this node.
 *
 * A shard is silent if queries have been waiting for it for a second, and it has answered none of them. So a slow shard
 * is not silent. A shard is no longer silent when it answers, or when no query has waited for it for a second. All
 * times are those of env_now(). */
#pragma once

#include <stddef.h>
#include <stdint.h>

/* A query that waits calls silent_shards_note_waiting() at this interval. */
#define SILENT_SHARDS_TICK_NS UINT64_C(250000000)

struct silent_shards { /* {0}: no shard is silent */
    struct silent_namespace *namespaces;
    size_t count;
};

/* Records that a query waits for `shard`, one of the `shards` shards of namespace `ns`. */
void silent_shards_note_waiting(struct silent_shards *s, uint32_t ns, uint32_t shards,
                                uint16_t shard, uint64_t now);
void silent_shards_note_answer(struct silent_shards *s, uint32_t ns, uint16_t shard);
bool silent_shards_contain(const struct silent_shards *s, uint32_t ns, uint16_t shard,
                           uint64_t now);
void silent_shards_free(struct silent_shards *s);
