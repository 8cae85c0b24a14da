#include "garbage.h"

enum {
    /* A tombstone counts as at least this large, because every scan that passes it takes longer. */
    TOMBSTONE_BYTES = 64,
    /* The assumed size of rows in a file without statistics. With a limit of open files, RocksDB loads the statistics
     * of 20 files after each flush or compaction. Too high an estimate causes a compaction, and so corrects itself. */
    UNKNOWN_ROW_BYTES = 16 << 10,
};

bool garbage_overlap(const struct garbage_file *a, const struct garbage_file *b)
{
    return a->level == GARBAGE_MEMTABLE || (bytes_compare(a->smallest, b->largest) <= 0 &&
                                            bytes_compare(b->smallest, a->largest) <= 0);
}

const struct garbage_file *garbage_next(const struct garbage_tree *tree,
                                        const struct garbage_file *range, size_t from)
{
    while (from < tree->count) {
        const struct garbage_file *f = &tree->files[from++];
        if (garbage_overlap(range, f))
            return f;
        bool is_past = bytes_compare(f->smallest, range->largest) > 0;
        for (size_t end = f->level > 0 ? tree->count : from; from < end;) {
            size_t middle = from + (end - from) / 2;
            const struct garbage_file *g = &tree->files[middle];
            if (g->level == f->level && (is_past || bytes_compare(g->largest, range->smallest) < 0))
                from = middle + 1;
            else
                end = middle;
        }
    }
    return NULL;
}

/* Returns true if the range from `first` to `last` overlaps several files of a lower level. RocksDB may cut the
 * output of a compaction between those files, so each merge of the range could yield the same small files. */
static bool spans_lower_files(const struct garbage_tree *tree, const struct garbage_file *first,
                              const struct garbage_file *last)
{
    struct garbage_file range = { .smallest = first->smallest, .largest = last->largest };
    for (const struct garbage_file *g = last, *next; g != NULL; g = next) {
        next = garbage_next(tree, &range, (size_t)(g - tree->files) + 1);
        if (next != NULL && next->level == g->level && g->level > last->level)
            return true;
    }
    return false;
}

struct garbage_run garbage_find_run(const struct garbage_tree *tree, uint64_t file_bytes,
                                    uint64_t number)
{
    enum { FILES_MIN = 16, FILES_MAX = 256 };
    struct garbage_run best = { 0 };
    for (size_t i = 0, n; i<tree->count; i += n> 0 ? n : 1) {
        const struct garbage_file *f = &tree->files[i];
        uint64_t bytes = 0;
        for (n = 0; i + n < tree->count && n < FILES_MAX && f[n].level == f->level &&
                    f[n].bytes < file_bytes / FILES_MIN && bytes + f[n].bytes <= file_bytes &&
                    !spans_lower_files(tree, f, &f[n]);
             n++)
            bytes += f[n].bytes;
        if (f->level > 0 && n >= FILES_MIN && f[1].number >= number &&
            (best.count == 0 || f[1].number < best.number))
            best = (struct garbage_run){ f, n, f[1].number };
    }
    return best;
}

static bool is_above(const struct garbage_file *a, const struct garbage_file *b)
{
    bool is_newer =
        a->level < b->level || (a->level == 0 && b->level == 0 && a->number > b->number);
    return is_newer && garbage_overlap(a, b);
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
    garbage_for_each(g, tree, f) {
        if (!is_above(f, g))
            continue;
        double bytes = (double)g->bytes, row = row_bytes(g);
        bytes_below += bytes;
        rows_below += bytes / (g->entries != 0 ? row : row_bytes(f));
        largest_row = row > largest_row ? row : largest_row;
        deletable += lower(bytes, deletions * row);
    }
    double deleted = lower(deletable, deletions * largest_row);
    if (f->level > 0 && f->level == tree->last_level &&
        puts > 0) /* rows that a snapshot has kept */
        return (uint64_t)((double)f->bytes * lower(1, deletions / puts) +
                          deletions * TOMBSTONE_BYTES);
    double replaced = rows_below > 0 ? bytes_below * lower(1, puts / rows_below) : 0;
    /* Rows that replace rows of their own size are left to RocksDB, which keeps such garbage to about a tenth.
     * A tight disk has no room for that tenth. */
    double shrunk =
        tree->is_tight ? replaced : replaced - (double)f->bytes * puts / (double)f->entries;
    return (uint64_t)(lower(bytes_below, deleted + (shrunk > 0 ? shrunk : 0)) +
                      deletions * TOMBSTONE_BYTES);
}

/* Returns the files of `level` that overlap `range` as one file, whose range includes `range`. */
static struct garbage_file files_in(const struct garbage_tree *tree, int level,
                                    const struct garbage_file *range)
{
    struct garbage_file sum = { level, .smallest = range->smallest, .largest = range->largest };
    garbage_for_each(g, tree, range) {
        if (g->level != level)
            continue;
        sum.bytes += g->bytes;
        sum.deletions += g->deletions;
        sum.smallest = bytes_compare(g->smallest, sum.smallest) < 0 ? g->smallest : sum.smallest;
        sum.largest = bytes_compare(g->largest, sum.largest) > 0 ? g->largest : sum.largest;
    }
    return sum;
}

/* Like files_in(), but also with the files that overlap those: only such a group can leave its level. */
static struct garbage_file group_in(const struct garbage_tree *tree, int level,
                                    const struct garbage_file *range)
{
    struct garbage_file group = files_in(tree, level, range);
    for (uint64_t before = 0; group.bytes != before; group = files_in(tree, level, &group))
        before = group.bytes;
    return group;
}

/* Returns true if a file outside the compaction may hide rows of its input `f`. The compaction keeps such rows. */
static bool is_hidden(const struct garbage_tree *tree, const struct garbage_cost *c,
                      const struct garbage_file *f)
{
    garbage_for_each(g, tree, f)
        if (is_above(g, f) && !(g->level == c->own.level && garbage_overlap(&c->own, g)))
            return true;
    return false;
}

static uint64_t likely_writes(const struct garbage_tree *tree, const struct garbage_cost *c)
{
    uint64_t puts = 0, gone = c->own.deletions;
    double largest_row = 0;
    garbage_for_each(g, tree, &c->own) {
        if (g->level < c->own.level)
            continue;
        puts += g->entries - g->deletions;
        largest_row = row_bytes(g) > largest_row ? row_bytes(g) : largest_row;
    }
    /* A delete of a versioned key is a small row: it hides a large one, and is none itself. */
    garbage_for_each(g, tree, &c->own) {
        double small = (double)(g->entries - g->deletions) - (double)g->bytes / largest_row;
        if (g->level == c->own.level && small > 0)
            gone += (uint64_t)(2 * small);
    }
    double rows_left = puts > gone ? (double)(puts - gone) : 0;
    return (uint64_t)lower(rows_left * largest_row, (double)c->all.bytes);
}

struct garbage_cost garbage_cost(const struct garbage_tree *tree, const struct garbage_file *f)
{
    int next = f->level == 0 ? tree->base_level : f->level + 1;
    struct garbage_cost c = { .own = group_in(tree, f->level, f) };
    struct garbage_file below = files_in(tree, next, &c.own);
    /* RocksDB adds the neighbours of `f` if that adds no file of the next level. Otherwise it may add some of them. */
    struct garbage_file neighbours = group_in(tree, f->level, &below);
    if (files_in(tree, next, &neighbours).bytes == below.bytes &&
        neighbours.bytes + below.bytes < GARBAGE_COMPACTION_BYTES)
        c.own = neighbours;
    c.all = files_in(tree, next, &c.own);
    c.all.bytes += c.own.bytes;
    c.most_hidden = neighbours.bytes - c.own.bytes;
    c.most_writes = c.all.bytes + c.most_hidden;
    garbage_for_each(g, tree, &c.own) {
        bool is_input = g->level == f->level || g->level == next;
        bool keeps_tombstones = next < tree->last_level && (g->deletions > 0 || g->entries == 0);
        if (is_input && (keeps_tombstones || is_hidden(tree, &c, g)))
            c.most_hidden += g->bytes;
    }
    c.likely_writes = likely_writes(tree, &c);
    return c;
}
