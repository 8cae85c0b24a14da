#include "garbage.h"

enum {
    /* A tombstone counts as at least this large, because every scan that passes it takes longer. */
    TOMBSTONE_BYTES = 64,
    /* The assumed size of rows in a file without statistics. With a limit of open files, RocksDB loads the statistics
     * of 20 files after each flush or compaction. Too high an estimate causes a compaction, and so corrects itself. */
    UNKNOWN_ROW_BYTES = 16 << 10,
};

static bool overlap(const struct garbage_file *a, const struct garbage_file *b)
{
    return a->level == GARBAGE_MEMTABLE || (bytes_compare(a->smallest, b->largest) <= 0 &&
                                            bytes_compare(b->smallest, a->largest) <= 0);
}

static bool is_above(const struct garbage_file *a, const struct garbage_file *b)
{
    bool is_newer =
        a->level < b->level || (a->level == 0 && b->level == 0 && a->number > b->number);
    return is_newer && overlap(a, b);
}

static double lower(double a, double b)
{
    return a < b ? a : b;
}

static double row_bytes(const struct garbage_file *f)
{
    return f->entries != 0 ? (double)f->bytes / (double)f->entries
                           : lower((double)f->bytes, UNKNOWN_ROW_BYTES);
}

uint64_t garbage_gain(const struct garbage_tree *tree, const struct garbage_file *f)
{
    double deletions = (double)f->deletions, puts = (double)f->entries - deletions;
    double bytes_below = 0, rows_below = 0, largest_row = 0, deletable = 0;
    if (f->entries == 0)
        return 0;
    for (const struct garbage_file *g = tree->files; g < tree->files + tree->count; g++) {
        if (!is_above(f, g))
            continue;
        double bytes = (double)g->bytes, row = row_bytes(g);
        bytes_below += bytes;
        rows_below += bytes / row;
        largest_row = row > largest_row ? row : largest_row;
        deletable += lower(bytes, deletions * row);
    }
    double deleted = lower(deletable, deletions * largest_row);
    double replaced = rows_below > 0 ? bytes_below * lower(1, puts / rows_below) : 0;
    /* Rows that replace rows of their own size are left to RocksDB, which keeps such garbage to about a tenth. */
    double shrunk = replaced - (double)f->bytes * puts / (double)f->entries;
    return (uint64_t)(lower(bytes_below, deleted + (shrunk > 0 ? shrunk : 0)) +
                      deletions * TOMBSTONE_BYTES);
}

/* Returns what is compacted together with `f` from its own level, as one file: all of level 0, else only `f`. */
static struct garbage_file with_siblings(const struct garbage_tree *tree,
                                         const struct garbage_file *f)
{
    struct garbage_file all = *f;
    for (const struct garbage_file *g = tree->files; g < tree->files + tree->count; g++) {
        if (f->level != 0 || g->level != 0 || g == f)
            continue;
        all.bytes += g->bytes;
        all.deletions += g->deletions;
        all.smallest = bytes_compare(g->smallest, all.smallest) < 0 ? g->smallest : all.smallest;
        all.largest = bytes_compare(g->largest, all.largest) > 0 ? g->largest : all.largest;
    }
    return all;
}

struct garbage_cost garbage_cost(const struct garbage_tree *tree, const struct garbage_file *f)
{
    struct garbage_file input = with_siblings(tree, f);
    int next_level = f->level == 0 ? tree->base_level : f->level + 1;
    uint64_t reads = input.bytes, puts = 0;
    double largest_row = 0;
    bool all_known = true;
    for (const struct garbage_file *g = tree->files; g < tree->files + tree->count; g++) {
        if (g->level < f->level || !overlap(&input, g))
            continue;
        reads += g->level == next_level ? g->bytes : 0;
        puts += g->entries - g->deletions;
        largest_row = row_bytes(g) > largest_row ? row_bytes(g) : largest_row;
        all_known = all_known && g->entries != 0;
    }
    double rows_left = puts > input.deletions ? (double)(puts - input.deletions) : 0;
    double writes = rows_left * largest_row + (double)input.deletions * TOMBSTONE_BYTES;
    return (struct garbage_cost){ reads,
                                  all_known ? (uint64_t)lower(writes, (double)reads) : reads };
}
