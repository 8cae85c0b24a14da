/* Each look at a key would miss the CPU's cache. So a node has a *head* of each key: the eight bytes after the prefix
 * that the node's bounds have in common. A search reads a key only if its head is the one that it looks for.
 *
 *   bounds   user/10 .. user/19        shared: 6 bytes
 *   keys     user/12  user/15/cart
 *   heads          2        5/cart */
#include "row_tree.h"

#include <assert.h>

#include "base/arena.h"
#include "base/codec.h"
#include "base/must.h"

enum { SLOTS = ROW_TREE_LEAF_ROWS, SLOT_BYTES = 32 /* of nodes for a row; they are half full */ };

struct node {
    uint32_t count, shared;
    bool is_leaf;
    uint64_t heads[SLOTS];
    /* In an inner node only their keys count: rows[i] has the lowest one in children[i + 1]. */
    const struct tree_row *rows[SLOTS];
    struct node *children[]; /* count + 1 */
};

/* The keys of a node are in [low, high). NULL: no bound. */
struct bounds {
    const struct tree_row *low, *high;
};

struct row_tree {
    struct node *roots[ENGINE_FAMILIES];
    struct arena rows, nodes; /* apart, so that a search touches few pages */
    uint64_t bytes, replaced_bytes;
};

struct row_tree *row_tree_new(void)
{
    struct row_tree *tree = must_calloc(1, sizeof *tree);
    arena_init(&tree->rows, SIZE_MAX, NULL, 0);
    arena_init(&tree->nodes, SIZE_MAX, NULL, 0);
    return tree;
}

void row_tree_free(struct row_tree *tree)
{
    arena_free(&tree->rows);
    arena_free(&tree->nodes);
    free(tree);
}

uint64_t row_tree_bytes(const struct row_tree *tree)
{
    return tree->bytes;
}

uint64_t row_tree_replaced_bytes(const struct row_tree *tree)
{
    return tree->replaced_bytes;
}

bool row_tree_has_family(const struct row_tree *tree, enum engine_family family)
{
    return tree->roots[family] != NULL;
}

/* ---- Searching ---- */

static uint64_t head_of(const struct node *node, struct bytes key)
{
    uint8_t head[8] = { 0 };
    assert(key.len >= node->shared);
    size_t len = key.len - node->shared;
    if (len >= sizeof head)
        return load_u64_be(key.data + node->shared);
    if (len > 0)
        memcpy(head, key.data + node->shared, len);
    return load_u64_be(head);
}

/* Counts the node's keys that are below `key`, or equal to it if `or_equal`. */
static unsigned rank(const struct node *node, struct bytes key, bool or_equal)
{
    uint64_t head = head_of(node, key);
    unsigned low = 0, high = 0;
    for (unsigned i = 0; i < node->count; i++) {
        low += node->heads[i] < head;
        high += node->heads[i] <= head;
    }
    while (low < high) {
        unsigned middle = (low + high) / 2;
        if (bytes_compare(row_tree_key(node->rows[middle]), key) < (int)or_equal)
            low = middle + 1;
        else
            high = middle;
    }
    return low;
}

static bool has_key_at(const struct node *leaf, unsigned i, struct bytes key)
{
    return i < leaf->count && leaf->heads[i] == head_of(leaf, key) &&
           bytes_equal(row_tree_key(leaf->rows[i]), key);
}

static struct bounds bounds_of_child(const struct node *node, unsigned i, struct bounds own)
{
    return (struct bounds){ i > 0 ? node->rows[i - 1] : own.low,
                            i < node->count ? node->rows[i] : own.high };
}

/* Returns the leaf whose bounds hold the key. */
static const struct node *leaf_for(const struct node *node, struct bytes key, struct bounds *ret)
{
    *ret = (struct bounds){ 0 };
    while (!node->is_leaf) {
        unsigned i = rank(node, key, /* or_equal */ true);
        *ret = bounds_of_child(node, i, *ret);
        node = node->children[i];
    }
    return node;
}

const struct tree_row *row_tree_find(const struct row_tree *tree, enum engine_family family,
                                     struct bytes key)
{
    if (tree->roots[family] == NULL)
        return NULL;
    const struct node *leaf = leaf_for(tree->roots[family], key, &(struct bounds){ 0 });
    unsigned i = rank(leaf, key, /* or_equal */ false);
    return has_key_at(leaf, i, key) ? leaf->rows[i] : NULL;
}

unsigned row_tree_read_up(const struct row_tree *tree, enum engine_family family, struct bytes key,
                          bool is_after, const struct tree_row *ret[ROW_TREE_LEAF_ROWS])
{
    struct bounds bounds;
    if (tree->roots[family] == NULL)
        return 0;
    const struct node *leaf = leaf_for(tree->roots[family], key, &bounds);
    unsigned first = rank(leaf, key, is_after);
    if (first == leaf->count && bounds.high != NULL) {
        leaf = leaf_for(tree->roots[family], row_tree_key(bounds.high), &bounds);
        first = 0;
    }
    for (unsigned i = first; i < leaf->count; i++)
        ret[i - first] = leaf->rows[i];
    return leaf->count - first;
}

/* A leaf has the key of its lower bound. So only the first one can be without a row before `end`. */
unsigned row_tree_read_down(const struct row_tree *tree, enum engine_family family,
                            const struct bytes *end, const struct tree_row *ret[ROW_TREE_LEAF_ROWS])
{
    for (const struct node *node = tree->roots[family]; node != NULL;) {
        unsigned below = end != NULL ? rank(node, *end, /* or_equal */ false) : node->count;
        if (node->is_leaf) {
            for (unsigned i = 0; i < below; i++)
                ret[i] = node->rows[below - 1 - i];
            return below;
        }
        node = node->children[below];
    }
    return 0;
}

static void visit_node(const struct node *node, enum engine_family family, row_tree_visit_fn *visit,
                       void *user)
{
    if (!node->is_leaf) {
        for (unsigned i = 0; i <= node->count; i++)
            visit_node(node->children[i], family, visit, user);
        return;
    }
    for (unsigned i = 0; i < node->count; i++)
        __builtin_prefetch(node->rows[i]);
    for (unsigned i = 0; i < node->count; i++)
        visit(user, family, node->rows[i]);
}

void row_tree_each(const struct row_tree *tree, row_tree_visit_fn *visit, void *user)
{
    for (enum engine_family family = 0; family < ENGINE_FAMILIES; family++)
        if (tree->roots[family] != NULL)
            visit_node(tree->roots[family], family, visit, user);
}

/* ---- Adding ---- */

struct tree_row *row_tree_make(struct row_tree *tree, struct bytes key, const struct bytes *value,
                               uint64_t batch)
{
    struct bytes content = value != NULL ? *value : BYTES("");
    size_t size = sizeof(struct tree_row) + key.len + content.len;
    assert(size <= INT32_MAX);
    struct tree_row *row = must_have(arena_alloc(&tree->rows, size));
    uint8_t *at = row->data;
    *row = (struct tree_row){ .batch = batch,
                              .key_len = (uint32_t)key.len,
                              .is_deleted = value == NULL,
                              .value_len = (uint32_t)content.len };
    put_bytes(&at, key);
    put_bytes(&at, content);
    tree->bytes += size + SLOT_BYTES;
    return row;
}

static struct node *node_new(struct row_tree *tree, bool is_leaf)
{
    size_t size = sizeof(struct node) + (is_leaf ? 0 : (SLOTS + 1) * sizeof(struct node *));
    struct node *node = must_have(arena_alloc(&tree->nodes, size));
    node->count = node->shared = 0;
    node->is_leaf = is_leaf;
    return node;
}

static void insert_at(struct node *node, unsigned i, const struct tree_row *row)
{
    assert(node->count < SLOTS);
    unsigned moved = node->count++ - i;
    memmove(&node->heads[i + 1], &node->heads[i], moved * sizeof(uint64_t));
    memmove(&node->rows[i + 1], &node->rows[i], moved * sizeof(void *));
    node->heads[i] = head_of(node, row_tree_key(row));
    node->rows[i] = row;
}

/* Called when the bounds of a node have come closer. */
static void shorten_heads(struct node *node, struct bounds bounds)
{
    uint32_t shared = node->shared;
    if (bounds.low == NULL || bounds.high == NULL)
        return;
    while (shared < bounds.low->key_len && bounds.low->data[shared] == bounds.high->data[shared])
        shared++; /* `high` is the greater key, so it does not end first */
    if (shared == node->shared)
        return;
    node->shared = shared;
    for (unsigned i = 0; i < node->count; i++)
        node->heads[i] = head_of(node, row_tree_key(node->rows[i]));
}

/* Divides the full child `i` of a node that is not full. */
static void split_child(struct row_tree *tree, struct node *parent, unsigned i,
                        struct bounds bounds)
{
    struct node *left = parent->children[i], *right = node_new(tree, left->is_leaf);
    unsigned from = SLOTS / 2 + !left->is_leaf; /* an inner node gives its middle key away */
    left->count = SLOTS / 2;
    right->count = SLOTS - from;
    right->shared = left->shared;
    memcpy(right->heads, &left->heads[from], right->count * sizeof(uint64_t));
    memcpy(right->rows, &left->rows[from], right->count * sizeof(void *));
    if (!left->is_leaf)
        memcpy(right->children, &left->children[from], (right->count + 1) * sizeof(void *));
    memmove(&parent->children[i + 2], &parent->children[i + 1],
            (parent->count - i) * sizeof(void *));
    parent->children[i + 1] = right;
    insert_at(parent, i, left->rows[SLOTS / 2]);
    shorten_heads(left, bounds_of_child(parent, i, bounds));
    shorten_heads(right, bounds_of_child(parent, i + 1, bounds));
}

/* Full nodes are split on the way down, so a parent always has room. */
void row_tree_link(struct row_tree *tree, enum engine_family family, struct tree_row *row)
{
    struct bytes key = row_tree_key(row);
    struct bounds bounds = { 0 };
    struct node *node = tree->roots[family];
    if (node == NULL || node->count == SLOTS) {
        tree->roots[family] = node_new(tree, /* is_leaf */ node == NULL);
        if (node != NULL)
            tree->roots[family]->children[0] = node;
        node = tree->roots[family];
    }
    while (!node->is_leaf) {
        unsigned i = rank(node, key, /* or_equal */ true);
        if (node->children[i]->count == SLOTS) {
            split_child(tree, node, i, bounds);
            i = rank(node, key, /* or_equal */ true);
        }
        bounds = bounds_of_child(node, i, bounds);
        node = node->children[i];
    }
    unsigned i = rank(node, key, /* or_equal */ false);
    if (has_key_at(node, i, key)) {
        row->older = node->rows[i];
        tree->replaced_bytes += row->older->key_len + (uint64_t)row->older->value_len;
        node->rows[i] = row;
    } else {
        insert_at(node, i, row);
    }
}
