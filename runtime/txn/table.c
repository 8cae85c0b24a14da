#include "table.h"

#include <assert.h>

#include "base/must.h"

const struct txn_cell txn_no_cell = { .lease = &(const struct txn_lease){ 0 },
                                      .timer = &(const struct txn_timer){ 0 } };

void txn_table_init(struct txn_table *t)
{
    *t = (struct txn_table){ 0 };
    arena_init(&t->memory, SIZE_MAX, NULL, 0);
    arena_init(&t->passing_memory, SIZE_MAX, NULL, 0);
    size_t size = sizeof *t->head + TXN_TABLE_LEVELS * sizeof(void *);
    t->head = t->last = must_have(arena_zalloc(&t->memory, 1, size));
}

void txn_table_free(struct txn_table *t)
{
    arena_free(&t->memory);
    arena_free(&t->passing_memory);
    free(t->passing);
}

struct bytes txn_table_copy(struct txn_table *t, const struct txn_entry *entry, struct bytes bytes)
{
    if (bytes.len == 0)
        return BYTES("");
    struct arena *memory = entry->is_passing ? &t->passing_memory : &t->memory;
    return bytes_from(memcpy(must_have(arena_alloc(memory, bytes.len)), bytes.data, bytes.len),
                      bytes.len);
}

static bool is_reached(const struct txn_entry *entry, struct bytes key)
{
    return entry != NULL && (key.data == NULL || bytes_compare(entry->key, key) <= 0);
}

/* Sets `path` to the last entry of each level that is not above `key`. */
static void search(const struct txn_table *t, struct bytes key,
                   struct txn_entry *path[TXN_TABLE_LEVELS])
{
    struct txn_entry *at = t->head;
    for (int level = TXN_TABLE_LEVELS; level-- > 0; path[level] = at)
        while (is_reached(at->next[level], key))
            at = at->next[level];
}

struct txn_entry *txn_table_floor(const struct txn_table *t, struct bytes key)
{
    struct txn_entry *path[TXN_TABLE_LEVELS], *at = t->last;
    if (at != t->head && !is_reached(at, key))
        at = at->prev;
    if ((at == t->head || is_reached(at, key)) && !is_reached(at->next[0], key))
        return at;
    search(t, key, path);
    return path[0];
}

/* Each level has a quarter of the entries of the one below. The order of the keys has no influence on that. */
static int next_height(struct txn_table *t)
{
    uint64_t mixed = ++t->count * UINT64_C(0x9e3779b97f4a7c15);
    int height = 1 + __builtin_clzll(mixed | 1) / 2;
    return height < TXN_TABLE_LEVELS ? height : TXN_TABLE_LEVELS;
}

struct txn_entry *txn_table_place(struct txn_table *t, struct bytes key, bool is_passing)
{
    key = key.data != NULL ? key : BYTES("");
    struct txn_entry *before = txn_table_floor(t, key), *path[TXN_TABLE_LEVELS] = { before };
    if (before != t->head && bytes_equal(before->key, key))
        return t->last = before;
    int height = is_passing ? 1 : next_height(t);
    struct txn_entry *entry =
        must_have(arena_alloc(is_passing ? &t->passing_memory : &t->memory,
                              sizeof *entry + (size_t)height * sizeof(void *)));
    *entry = (struct txn_entry){ .row = txn_no_cell,
                                 .stamp = before->covers ? before->stamp : UINT64_MAX,
                                 .is_known = before->covers,
                                 .covers = before->covers,
                                 .is_passing = is_passing,
                                 .prev = before };
    entry->key = txn_table_copy(t, entry, key);
    if (height > 1)
        search(t, key, path);
    for (int level = 0; level < height; level++) {
        entry->next[level] = path[level]->next[level];
        path[level]->next[level] = entry;
    }
    if (entry->next[0] != NULL)
        entry->next[0]->prev = entry;
    if (is_passing) {
        must_grow(t->passing, t->passing_cap, t->passing_count + 1);
        t->passing[t->passing_count++] = entry;
    }
    return t->last = entry;
}

void txn_table_drop_passing(struct txn_table *t)
{
    while (t->passing_count > 0) {
        struct txn_entry *entry = t->passing[--t->passing_count];
        assert(entry->read == 0 && entry->edit == 0 && entry->ended == 0);
        t->last = entry->prev;
        t->last->covers = false;
        t->last->next[0] = entry->next[0];
        if (entry->next[0] != NULL)
            entry->next[0]->prev = t->last;
    }
}
