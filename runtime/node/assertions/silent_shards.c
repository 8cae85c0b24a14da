#include "silent_shards.h"

#include <stdlib.h>

#include "base/duration.h"
#include "base/must.h"

#define SILENT_NS SECOND

/* The period in which queries have waited for a shard without any answer, in env_now() times. {0}: no query has
 * waited. */
struct wait {
    uint64_t first, last;
};

/* A namespace for which a query has had to wait. */
struct silent_namespace {
    uint32_t ns;
    struct wait *waits; /* by shard */
};

/* Returns NULL if no query has had to wait for the namespace. */
static struct wait *find_wait(const struct silent_shards *s, uint32_t ns, uint16_t shard)
{
    for (size_t i = 0; i < s->count; i++)
        if (s->namespaces[i].ns == ns)
            return &s->namespaces[i].waits[shard];
    return NULL;
}

static bool is_recent(const struct wait *w, uint64_t now)
{
    return w->last != 0 && now - w->last < SILENT_NS;
}

void silent_shards_note_waiting(struct silent_shards *s, uint32_t ns, uint32_t shards,
                                uint16_t shard, uint64_t now)
{
    struct wait *w = find_wait(s, ns, shard);
    if (w == NULL) {
        struct wait *waits = must_calloc(shards, sizeof *waits);
        s->namespaces = must_realloc(s->namespaces, (s->count + 1) * sizeof *s->namespaces);
        s->namespaces[s->count++] = (struct silent_namespace){ ns, waits };
        w = &waits[shard];
    }
    if (!is_recent(w, now))
        w->first = now;
    w->last = now;
}

void silent_shards_note_answer(struct silent_shards *s, uint32_t ns, uint16_t shard)
{
    struct wait *w = find_wait(s, ns, shard);
    if (w != NULL)
        *w = (struct wait){ 0 };
}

bool silent_shards_contain(const struct silent_shards *s, uint32_t ns, uint16_t shard, uint64_t now)
{
    const struct wait *w = find_wait(s, ns, shard);
    return w != NULL && is_recent(w, now) && w->last - w->first >= SILENT_NS;
}

void silent_shards_free(struct silent_shards *s)
{
    for (size_t i = 0; i < s->count; i++)
        free(s->namespaces[i].waits);
    free(s->namespaces);
    *s = (struct silent_shards){ 0 };
}
