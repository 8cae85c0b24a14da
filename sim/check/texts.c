#include "texts.h"

#include <assert.h>

#include "base/must.h"

struct text {
    size_t len;
    uint32_t id;
    uint8_t data[];
};

enum { SEED = 1 }; /* of the hash map; no result depends on it */

void texts_init(struct texts *t)
{
    *t = (struct texts){ 0 };
    map_init(&t->map, SEED);
}

void texts_free(struct texts *t)
{
    for (uint32_t i = 0; i < t->count; i++)
        free(t->items[i]);
    free(t->items);
    map_free(&t->map);
    texts_init(t);
}

uint32_t texts_find(const struct texts *t, struct bytes text)
{
    const struct text *found = map_get(&t->map, text);
    return found != NULL ? found->id : 0;
}

static struct text *text_new(struct bytes from, uint32_t id)
{
    struct text *text = must_malloc(sizeof *text + from.len);
    text->len = from.len;
    text->id = id;
    if (from.len > 0)
        memcpy(text->data, from.data, from.len);
    return text;
}

uint32_t texts_add(struct texts *t, struct bytes text)
{
    uint32_t id = texts_find(t, text);
    if (id != 0)
        return id;
    must_grow(t->items, t->cap, t->count + 1);
    struct text *added = text_new(text, t->count + 1);
    must(map_put(&t->map, bytes_from(added->data, added->len), added, NULL));
    t->items[t->count++] = added;
    return added->id;
}

struct bytes texts_get(const struct texts *t, uint32_t id)
{
    assert(id > 0 && id <= t->count);
    const struct text *text = t->items[id - 1];
    return bytes_from(text->data, text->len);
}
