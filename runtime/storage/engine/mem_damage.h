/* The bad blocks of a memory engine (engine_mem_damage). Each family counts as one data file. The list of blocks is a
 * file in the engine's directory, so it goes wherever the engine's files go. */
#pragma once

#include "damage/holes.h"

struct mem_damage {
    struct env *env;
    char *dir;
    struct buf blocks; /* as a set of holes */
    bool is_compacted;
    unsigned unreadable; /* engine_mem_fail_reads() */
};

/* Call mem_damage_free() also after an error. */
MUST_USE err_t mem_damage_open(struct mem_damage *damage, struct env *env, const char *dir,
                               struct err *e);
void mem_damage_free(struct mem_damage *damage);
MUST_USE err_t mem_damage_add(struct mem_damage *damage, const struct range_part *block,
                              struct err *e);

/* Returns ERR_CORRUPTION, with a text that names the family's file. */
err_t mem_damage_error(const struct mem_damage *damage, enum engine_family family, struct err *e);
/* These two return that error if the keys touch a bad block, and if a compaction has met one. */
err_t mem_damage_check(const struct mem_damage *damage, struct range_part keys, bool includes_end,
                       struct err *e);
err_t mem_damage_check_compaction(const struct mem_damage *damage, struct err *e);
/* The part of engine_ops.clone that concerns bad blocks: the clone has those of the files that it shares. */
MUST_USE err_t mem_damage_clone(const struct mem_damage *damage, const char *dir,
                                const char *errors, struct buf *spans, struct err *e);
