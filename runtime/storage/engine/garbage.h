/* Estimates from the statistics of an LSM tree's files where a compaction frees space.
 *
 *   level 0   [ x x x x x ]                         a small file of tombstones hides large rows in the files below it
 *   level 5        [#######]
 *   level 6   [#########][#########][#########]
 *
 * RocksDB compacts a level when it has too many bytes, so a small file may stay above the rows that it hides for ever.
 * Its statistics do not say which rows these are. The estimate assumes that a tombstone hides one of the largest rows
 * below it, and that any other row hides an average one. It is too high if the file has new keys; then the file moves
 * down earlier than necessary. */
#pragma once

#include "base/buf.h"

enum {
    GARBAGE_MEMTABLE = -1
}; /* the level of a memtable: it is above all files, and has all keys */

enum { GARBAGE_COMPACTION_BYTES = 256 << 20 }; /* about the most that one compaction reads */

struct garbage_file {
    int level;
    uint64_t number;                /* in level 0, files with lower numbers have older rows */
    struct bytes smallest, largest; /* its first and last key */
    uint64_t bytes;
    uint64_t entries, deletions; /* `entries` includes `deletions`; 0 entries: not known */
};

/* The files of one column family, by level, and from level 1 on by key. */
struct garbage_tree {
    struct garbage_file *files;
    size_t count;
    int base_level; /* the level into which level 0 is compacted */
    int last_level; /* the last one that has files */
    bool is_tight;  /* the disk has no room for the replaced rows that RocksDB usually keeps */
};

/* Returns about how many bytes are freed when the rows of `f` reach the last level. */
uint64_t garbage_gain(const struct garbage_tree *tree, const struct garbage_file *f);

/* Returns true if the ranges of keys of the two files overlap. */
bool garbage_overlap(const struct garbage_file *a, const struct garbage_file *b);

/* Returns the first file from `from` on that overlaps `range`, by binary search. NULL: there is none. */
const struct garbage_file *garbage_next(const struct garbage_tree *tree,
                                        const struct garbage_file *range, size_t from);
#define garbage_for_each(g, tree, range)                                                           \
    for (const struct garbage_file *g = garbage_next(tree, range, 0); (g) != NULL;                 \
         (g) = garbage_next(tree, range, (size_t)((g) - (tree)->files) + 1))

/* Many small neighbours in one level, which a compaction would join into one file. */
struct garbage_run {
    const struct garbage_file *files;
    size_t count;
    uint64_t number; /* of its second file: the first one may outlast a merge */
};
/* Returns the run with the lowest number from `number` on; {0}: there is none. */
struct garbage_run garbage_find_run(const struct garbage_tree *tree, uint64_t file_bytes,
                                    uint64_t number);

/* The compaction of a file into the next level, or the rewriting of a file of the last level. */
struct garbage_cost {
    struct garbage_file own, all; /* its inputs as one file: those of the file's level, and all */
    /* An estimate. It is too low if keys were deleted that did not exist, or that were smaller than the others. */
    uint64_t likely_writes;
    uint64_t most_writes; /* an upper bound */
    /* Without snapshots and memtables, it writes at most this much beside the rows that a scan of `all` finds. */
    uint64_t most_hidden;
};
struct garbage_cost garbage_cost(const struct garbage_tree *tree, const struct garbage_file *f);
