#include "watch/marks.h"

#include <stdlib.h>
#include <string.h>

/* Returns the index of the span with the key. */
static size_t find(const struct client_marks *m, struct bytes key)
{
    size_t low = 0, high = m->count;
    while (high - low > 1) {
        size_t middle = low + (high - low) / 2;
        if (bytes_compare(buf_bytes(&m->spans[middle].start), key) <= 0)
            low = middle;
        else
            high = middle;
    }
    return low;
}

static bool begins_before(const struct client_marks *m, size_t i, struct bytes end)
{
    return i < m->count && (end.len == 0 || bytes_compare(buf_bytes(&m->spans[i].start), end) < 0);
}

/* Lets a span begin at the key. False: no memory. */
static bool cut(struct client_marks *m, struct bytes key)
{
    size_t i = m->count > 0 ? find(m, key) + 1 : 0;
    if (i > 0 && bytes_equal(buf_bytes(&m->spans[i - 1].start), key))
        return true;
    struct client_span span = { .mark = i > 0 ? m->spans[i - 1].mark : 0 };
    struct client_span *spans = realloc(m->spans, (m->count + 1) * sizeof span);
    if (spans == NULL)
        return false;
    m->spans = spans;
    if (buf_append(&span.start, key) != ERR_OK)
        return false;
    memmove(spans + i + 1, spans + i, (m->count++ - i) * sizeof span);
    spans[i] = span;
    return true;
}

bool client_marks_raise(struct client_marks *m, struct bytes start, struct bytes end, uint64_t mark)
{
    if (!cut(m, start) || (end.len > 0 && !cut(m, end)))
        return false;
    for (size_t i = find(m, start); begins_before(m, i, end); i++)
        if (m->spans[i].mark < mark)
            m->spans[i].mark = mark;
    size_t kept = 1;
    for (size_t i = 1; i < m->count; i++) {
        if (m->spans[i].mark == m->spans[kept - 1].mark)
            buf_free(&m->spans[i].start);
        else
            m->spans[kept++] = m->spans[i];
    }
    m->count = kept;
    return true;
}

uint64_t client_marks_at(const struct client_marks *m, struct bytes key)
{
    return m->spans[find(m, key)].mark;
}

uint64_t client_marks_lowest(const struct client_marks *m, struct bytes start, struct bytes end)
{
    size_t i = find(m, start);
    uint64_t lowest = m->spans[i].mark;
    while (begins_before(m, ++i, end))
        lowest = m->spans[i].mark < lowest ? m->spans[i].mark : lowest;
    return lowest;
}

void client_marks_free(struct client_marks *m)
{
    for (size_t i = 0; i < m->count; i++)
        buf_free(&m->spans[i].start);
    free(m->spans);
}
