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

struct garbage_file {
    int level;
    uint64_t number;                /* in level 0, files with lower numbers have older rows */
    struct bytes smallest, largest; /* its first and last key */
    uint64_t bytes;
    uint64_t entries, deletions; /* `entries` includes `deletions`; 0 entries: not known */
};

/* The files of one column family, in any order. */
struct garbage_tree {
    struct garbage_file *files;
    size_t count;
    int base_level; /* the level into which level 0 is compacted */
};

/* Returns about how many bytes are freed when the rows of `f` reach the last level. */
uint64_t garbage_gain(const struct garbage_tree *tree, const struct garbage_file *f);

/* The bytes of a compaction of a file into the next level. `writes` is too low only if keys were deleted that did not
 * exist, or if the rows that remain are larger than the others in their files. */
struct garbage_cost {
    uint64_t reads, writes;
};
struct garbage_cost garbage_cost(const struct garbage_tree *tree, const struct garbage_file *f);
