/* A skip list for each family, and a chain of versions for each key (mem_rows.h). */
#include "mem_rows.h"

#include <assert.h>
#include <stdlib.h>

#include "base/must.h"

enum { HEIGHT_MAX = 16 };

struct version {
    struct version *older;
    uint64_t n; /* the number of the engine batch that wrote this version */
    bool deleted;
    size_t len;
    uint8_t data[];
};

struct node {
    struct version *newest;
    struct node *next_stale; /* next node in the list rows->stale; valid while `stale` is set */
    enum engine_family family;
    bool stale; /* has versions that mem_rows_prune() may drop later */
    bool cold;  /* not in the simulated cache: see mem_rows_get() */
    unsigned height;
    size_t key_len;
    uint8_t *key; /* stored after next[height] */
    struct node *next[];
};

struct mem_rows {
    struct node *heads[ENGINE_FAMILIES];
    struct node *stale;           /* list of the nodes that mem_rows_prune() must visit */
    uint64_t useful_floor;        /* a lower floor frees nothing */
    uint64_t height_state, bytes; /* random state of draw_height(); result of mem_rows_bytes() */
};

static struct bytes node_key(const struct node *node)
{
    return bytes_from(node->key, node->key_len);
}

static struct node *node_new(enum engine_family family, struct bytes key, unsigned height)
{
    struct node *node = malloc(sizeof *node + height * sizeof node->next[0] + key.len);
    if (node == NULL)
        return NULL;
    *node = (struct node){ .family = family, .height = height, .key_len = key.len };
    node->key = (uint8_t *)&node->next[height];
    memset(node->next, 0, height * sizeof node->next[0]);
    if (key.len > 0)
        memcpy(node->key, key.data, key.len);
    return node;
}

static void node_free(struct node *node)
{
    while (node->newest != NULL) {
        struct version *version = node->newest;
        node->newest = version->older;
        free(version);
    }
    free(node);
}

struct mem_rows *mem_rows_new(void)
{
    struct mem_rows *rows = must_calloc(1, sizeof *rows);
    rows->height_state = 0x9e3779b97f4a7c15u;
    for (unsigned family = 0; family < ENGINE_FAMILIES; family++) {
        rows->heads[family] =
            must_have(node_new((enum engine_family)family, (struct bytes){ 0 }, HEIGHT_MAX));
    }
    return rows;
}

void mem_rows_free(struct mem_rows *rows)
{
    if (rows == NULL)
        return;
    for (unsigned family = 0; family < ENGINE_FAMILIES; family++)
        while (rows->heads[family] != NULL) {
            struct node *node = rows->heads[family];
            rows->heads[family] = node->next[0];
            node_free(node);
        }
    free(rows);
}

/* Returns the first node at or after `key`. `before` (may be NULL) gets its predecessor on each
 * level. */
static struct node *find_at_or_after(const struct mem_rows *rows, enum engine_family family,
                                     struct bytes key, struct node **before)
{
    struct node *at = rows->heads[family];
    for (unsigned level = HEIGHT_MAX; level-- > 0;) {
        while (at->next[level] != NULL && bytes_compare(node_key(at->next[level]), key) < 0)
            at = at->next[level];
        if (before != NULL)
            before[level] = at;
    }
    return at->next[0];
}

/* Returns a random height for a new node: on how many levels of the skip list it is linked. */
static unsigned draw_height(struct mem_rows *rows)
{
    uint64_t x = rows->height_state; /* xorshift; only for heights, so a fixed seed is enough */
    x ^= x << 13;
    x ^= x >> 7;
    x ^= x << 17;
    rows->height_state = x;
    unsigned height = 1;
    while (height < HEIGHT_MAX && (x & 3) == 0) { /* each further level has a chance of 1 in 4 */
        x >>= 2;
        height++;
    }
    return height;
}

/* Returns the version that a reader at batch `as_of` sees; NULL: none, or a deletion. */
static const struct version *visible_version(const struct node *node, uint64_t as_of)
{
    const struct version *version = node->newest;
    while (version != NULL && version->n > as_of)
        version = version->older;
    return version != NULL && !version->deleted ? version : NULL;
}

static struct node *find_or_insert(struct mem_rows *rows, enum engine_family family,
                                   struct bytes key)
{
    struct node *before[HEIGHT_MAX];
    struct node *node = find_at_or_after(rows, family, key, before);
    if (node != NULL && bytes_equal(node_key(node), key))
        return node;
    node = node_new(family, key, draw_height(rows));
    if (node == NULL)
        return NULL;
    for (unsigned level = 0; level < node->height; level++) {
        node->next[level] = before[level]->next[level];
        before[level]->next[level] = node;
    }
    return node;
}

static void mark_stale(struct mem_rows *rows, struct node *node)
{
    if (node->stale)
        return;
    node->stale = true;
    node->next_stale = rows->stale;
    rows->stale = node;
}

err_t mem_rows_set(struct mem_rows *rows, enum engine_family family, struct bytes key,
                   const struct bytes *value, uint64_t n)
{
    size_t len = value != NULL ? value->len : 0;
    struct version *version = malloc(sizeof *version + len);
    struct node *node = version != NULL ? find_or_insert(rows, family, key) : NULL;
    if (node == NULL) {
        free(version);
        return ERR_NOMEM;
    }
    struct version *previous = node->newest;
    assert(previous == NULL || previous->n <= n);
    if (previous != NULL && !previous->deleted)
        rows->bytes -= key.len + previous->len;
    if (value != NULL)
        rows->bytes += key.len + len;
    *version = (struct version){ .older = previous, .n = n, .deleted = value == NULL, .len = len };
    if (len > 0)
        memcpy(version->data, value->data, len);
    if (previous != NULL && previous->n == n) {
        /* of several writes in one batch the last one is kept */
        version->older = previous->older;
        free(previous);
    }
    node->newest = version;
    if (n < rows->useful_floor)
        rows->useful_floor = n;
    node->cold = false;
    if (version->older != NULL || version->deleted)
        mark_stale(rows, node);
    return ERR_OK;
}

enum mem_rows_found mem_rows_get(struct mem_rows *rows, enum engine_family family, struct bytes key,
                                 uint64_t as_of, bool cached_only, struct bytes *value)
{
    struct node *node = find_at_or_after(rows, family, key, NULL);
    if (node == NULL || !bytes_equal(node_key(node), key))
        return MEM_ROWS_ABSENT;
    if (node->cold && cached_only)
        return MEM_ROWS_COLD;
    node->cold = false;
    const struct version *version = visible_version(node, as_of);
    if (version == NULL)
        return MEM_ROWS_ABSENT;
    *value = bytes_from(version->data, version->len);
    return MEM_ROWS_FOUND;
}

void mem_rows_clear_cache(struct mem_rows *rows)
{
    for (unsigned family = 0; family < ENGINE_FAMILIES; family++)
        for (struct node *node = rows->heads[family]->next[0]; node != NULL; node = node->next[0])
            node->cold = true;
}

bool mem_rows_seek(const struct mem_rows *rows, enum engine_family family, struct bytes from,
                   bool exclusive, uint64_t as_of, struct bytes *key, struct bytes *value)
{
    const struct node *node = find_at_or_after(rows, family, from, NULL);
    if (exclusive && node != NULL && bytes_equal(node_key(node), from))
        node = node->next[0];
    const struct version *version = NULL;
    while (node != NULL && (version = visible_version(node, as_of)) == NULL)
        node = node->next[0];
    if (node == NULL)
        return false;
    *key = node_key(node);
    *value = bytes_from(version->data, version->len);
    return true;
}

/* Returns the last node before `end`; the head if there is none. `end.data` NULL: the last node of the family. */
static const struct node *last_before(const struct mem_rows *rows, enum engine_family family,
                                      struct bytes end)
{
    struct node *before[HEIGHT_MAX], *at = rows->heads[family];
    if (end.data != NULL) {
        find_at_or_after(rows, family, end, before);
        return before[0];
    }
    for (unsigned level = HEIGHT_MAX; level-- > 0;)
        while (at->next[level] != NULL)
            at = at->next[level];
    return at;
}

bool mem_rows_seek_down(const struct mem_rows *rows, enum engine_family family, struct bytes end,
                        uint64_t as_of, struct bytes *key, struct bytes *value)
{
    const struct node *node = last_before(rows, family, end);
    const struct version *version = NULL;
    while (node != rows->heads[family] && (version = visible_version(node, as_of)) == NULL)
        node = last_before(rows, family, node_key(node));
    if (version == NULL)
        return false;
    *key = node_key(node);
    *value = bytes_from(version->data, version->len);
    return true;
}

static void delete_node(struct mem_rows *rows, struct node *node)
{
    struct node *before[HEIGHT_MAX];
    struct node *found = find_at_or_after(rows, node->family, node_key(node), before);
    assert(found == node);
    for (unsigned level = 0; level < node->height; level++)
        before[level]->next[level] = node->next[level];
    node_free(node);
}

/* Frees the versions that no reader at batch `floor` or later needs. All versions above `floor` stay. Of the others
 * only the newest stays, and only if it is not a tombstone. If no version is left, frees the node. */
static void prune_node(struct mem_rows *rows, struct node *node, uint64_t floor)
{
    struct version **at = &node->newest;
    while (*at != NULL && (*at)->n > floor)
        at = &(*at)->older;
    if (*at != NULL && !(*at)->deleted)
        at = &(*at)->older;
    while (*at != NULL) {
        struct version *version = *at;
        *at = version->older;
        free(version);
    }
    if (node->newest == NULL)
        delete_node(rows, node);
    else if (node->newest->older != NULL || node->newest->deleted)
        mark_stale(rows, node);
}

void mem_rows_prune(struct mem_rows *rows, uint64_t floor)
{
    /* While an old reader holds the floor, the list grows, and each short reader that ends calls this. */
    if (floor < rows->useful_floor)
        return;
    rows->useful_floor = floor + 1;
    struct node *list = rows->stale;
    rows->stale = NULL;
    while (list != NULL) {
        struct node *node = list;
        list = node->next_stale;
        node->stale = false;
        prune_node(rows, node, floor);
    }
}

uint64_t mem_rows_bytes(const struct mem_rows *rows)
{
    return rows->bytes;
}
