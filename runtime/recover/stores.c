#include "recover/stores.h"

#include <stdio.h>
#include <stdlib.h>

#include "base/must.h"

bool recover_stores_is_lost(const struct recover_stores *s, uint64_t id)
{
    for (size_t i = 0; i < s->lost_count; i++)
        if (s->lost[i] == id)
            return true;
    return false;
}

struct recover_store *recover_stores_find(const struct recover_stores *s, uint64_t id)
{
    for (size_t i = 0; i < s->count; i++)
        if (s->survivors[i]->id == id)
            return s->survivors[i];
    return NULL;
}

uint64_t recover_stores_lowest(const struct recover_stores *s)
{
    uint64_t lowest = s->survivors[0]->id;
    for (size_t i = 1; i < s->count; i++)
        lowest = s->survivors[i]->id < lowest ? s->survivors[i]->id : lowest;
    return lowest;
}

static void add_store(struct recover_stores *s, uint64_t id, struct bytes address)
{
    struct recover_store *new = must_calloc(1, sizeof *new);
    s->survivors = must_realloc(s->survivors, (s->count + 1) * sizeof(struct recover_store *));
    new->id = id;
    snprintf(new->address, sizeof new->address, "%.*s", (int)address.len,
             (const char *)address.data);
    s->survivors[s->count++] = new;
}

uint64_t recover_stores_add(struct recover_stores *s, const struct value *list)
{
    uint64_t lost_but_connected = 0;
    for (size_t i = 0; i < list->count; i++) {
        const struct value *v = &list->items[i];
        uint64_t id = value_get_u64(v, "id", 0);
        bool lost = recover_stores_is_lost(s, id);
        if (lost && lost_but_connected == 0 && value_get_bool(v, "connected", false))
            lost_but_connected = id;
        if (!lost && !value_get_bool(v, "removed", false) && recover_stores_find(s, id) == NULL)
            add_store(s, id, value_get_bytes(v, "address", BYTES("")));
        for (size_t k = 0; lost && k < s->lost_count; k++)
            s->lost_known[k] = s->lost_known[k] || s->lost[k] == id;
    }
    return lost_but_connected;
}

void recover_stores_free(struct recover_stores *s)
{
    for (size_t i = 0; i < s->count; i++)
        free(s->survivors[i]);
    free(s->survivors);
    *s = (struct recover_stores){ 0 };
}
