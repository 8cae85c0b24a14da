/* Versions of rows in the order of their keys: a B+ tree for each family. Nothing is removed before the whole is freed.
 *
 *   inner      [      d       m      ]
 *   leaves     [a b] [d f k] [m x]
 *                       |
 *                       f at batch 9: deleted --older--> f at batch 7: "v"
 *
 * A row never changes, so whoever has found one may read it and its older versions without a lock. The tree itself
 * needs one: row_tree_link() must not run beside any other call but row_tree_make(). */
#pragma once

#include "storage/engine.h"

enum { ROW_TREE_LEAF_ROWS = 32 };

struct tree_row {
    const struct tree_row *older;
    uint64_t batch;
    uint32_t key_len : 31, is_deleted : 1, value_len;
    uint8_t data[]; /* key, then value */
};

static inline struct bytes row_tree_key(const struct tree_row *row)
{
    return bytes_from(row->data, row->key_len);
}

static inline struct bytes row_tree_value(const struct tree_row *row)
{
    return bytes_from(row->data + row->key_len, row->value_len);
}

/* Returns the version that was the newest after the batch. NULL, also for `row`: there was none. */
static inline const struct tree_row *row_tree_as_of(const struct tree_row *row, uint64_t batch)
{
    while (row != NULL && row->batch > batch)
        row = row->older;
    return row;
}

struct row_tree;

struct row_tree *row_tree_new(void);
void row_tree_free(struct row_tree *tree);
/* Returns about the memory of all versions, and of their places in the tree. */
uint64_t row_tree_bytes(const struct row_tree *tree);
/* Returns the bytes of the keys and values of all versions but the newest ones. */
uint64_t row_tree_replaced_bytes(const struct row_tree *tree);
bool row_tree_has_family(const struct row_tree *tree, enum engine_family family);

/* Copies a row into the tree's memory. `value` NULL: the key is deleted. One thread at a time may make and link. */
struct tree_row *row_tree_make(struct row_tree *tree, struct bytes key, const struct bytes *value,
                               uint64_t batch);
/* Makes that row the newest version of its key. */
void row_tree_link(struct row_tree *tree, enum engine_family family, struct tree_row *row);

/* The functions below return newest versions. NULL: the tree lacks the key. */
const struct tree_row *row_tree_find(const struct row_tree *tree, enum engine_family family,
                                     struct bytes key);
/* Gets the first few rows from `key` on, or after it. Returns their number; 0: there are none. */
unsigned row_tree_read_up(const struct row_tree *tree, enum engine_family family, struct bytes key,
                          bool is_after, const struct tree_row *ret[ROW_TREE_LEAF_ROWS]);
/* The same for the last rows before `end`, in descending order. `end` NULL: no end. */
unsigned row_tree_read_down(const struct row_tree *tree, enum engine_family family,
                            const struct bytes *end,
                            const struct tree_row *ret[ROW_TREE_LEAF_ROWS]);

/* Visits all rows, by family and key. */
typedef void row_tree_visit_fn(void *user, enum engine_family family, const struct tree_row *row);
void row_tree_each(const struct row_tree *tree, row_tree_visit_fn *visit, void *user);
