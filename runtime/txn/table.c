#include "table.h"

#include "base/must.h"

void txn_table_init(struct txn_table *t)
{
    *t = (struct txn_table){ 0 };
    arena_init(&t->memory, SIZE_MAX, NULL, 0);
}

void txn_table_free(struct txn_table *t)
{
    arena_free(&t->memory);
    free(t->items);
}

struct bytes txn_table_copy(struct txn_table *t, struct bytes bytes)
{
    if (bytes.len == 0)
        return BYTES("");
    void *copy = must_have(arena_alloc(&t->memory, bytes.len));
    return bytes_from(memcpy(copy, bytes.data, bytes.len), bytes.len);
}

size_t txn_table_find(const struct txn_table *t, struct bytes key)
{
    size_t from = 0, to = t->count;
    while (from < to) {
        size_t middle = from + (to - from) / 2;
        if (bytes_compare(txn_table_at(t, middle)->key, key) < 0)
            from = middle + 1;
        else
            to = middle;
    }
    return from;
}

static void move_gap(struct txn_table *t, size_t to)
{
    size_t room = t->cap - t->count;
    if (to < t->gap)
        memmove(t->items + to + room, t->items + to, (t->gap - to) * sizeof(void *));
    else if (to > t->gap)
        memmove(t->items + t->gap, t->items + t->gap + room, (to - t->gap) * sizeof(void *));
    t->gap = to;
}

size_t txn_table_place(struct txn_table *t, struct bytes key)
{
    /* A new key is usually loaded and written next. */
    if (t->gap > 0 && bytes_equal(t->items[t->gap - 1]->key, key))
        return t->gap - 1;
    size_t at = txn_table_find(t, key);
    if (at < t->count && bytes_equal(txn_table_at(t, at)->key, key))
        return at;
    bool is_covered = at > 0 && txn_table_at(t, at - 1)->covers;
    struct txn_entry *entry = must_have(arena_alloc(&t->memory, sizeof *entry));
    *entry = (struct txn_entry){ .key = txn_table_copy(t, key),
                                 .is_known = is_covered,
                                 .covers = is_covered };
    if (t->count == t->cap) {
        t->gap = t->count;
        t->cap = 2 * t->count + 16;
        t->items = must_realloc(t->items, t->cap * sizeof(void *));
    }
    move_gap(t, at);
    t->items[t->gap++] = entry;
    t->count++;
    return at;
}
