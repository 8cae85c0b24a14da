#include "stretches.h"

#include "base/codec.h"
#include "base/must.h"

enum { WRITTEN_BYTES_MAX = 4 << 20 }; /* of one scan */
enum { LEAP_BYTES = 4 }; /* by which the common prefix of two written keys becomes shorter */

struct stretches {
    struct env_lock *lock;
    uint32_t rows_min;
    size_t bytes, bytes_max;
    struct stretch_array all; /* ascending, without overlap */
    struct list used;         /* the first is forgotten next */
    struct list scans;
    struct bytes writing; /* the keys of the engine batch that is being written */
};

static size_t size_of(const struct stretch *x)
{
    return sizeof *x + x->start.len + x->end.len;
}

static struct stretch *copy_of(const struct stretch *from)
{
    struct stretch *x = must_malloc(size_of(from));
    uint8_t *at = (uint8_t *)(x + 1);
    *x = (struct stretch){ .start = bytes_from(at, from->start.len),
                           .end = bytes_from(at + from->start.len, from->end.len),
                           .newest = from->newest,
                           .cuts = from->cuts,
                           .common = from->common };
    put_bytes(&at, from->start);
    put_bytes(&at, from->end);
    return x;
}

void stretches_append(struct stretch_array *a, const struct stretch *from)
{
    must_grow(a->items, a->cap, a->count + 1);
    a->items[a->count++] = copy_of(from);
}

static void array_free(struct stretch_array *a)
{
    while (a->count > 0)
        free(a->items[--a->count]);
    free(a->items);
}

/* ---- The table ---- */

/* Returns the position of the first stretch that ends after `key`. */
static uint32_t find(const struct stretches *s, struct bytes key)
{
    uint32_t from = 0, to = s->all.count;
    while (from < to) {
        uint32_t middle = from + (to - from) / 2;
        if (bytes_compare(s->all.items[middle]->end, key) <= 0)
            from = middle + 1;
        else
            to = middle;
    }
    return from;
}

/* Inserts a copy, unless the stretch is empty. */
static void insert(struct stretches *s, const struct stretch *from)
{
    struct stretch_array *all = &s->all;
    if (bytes_compare(from->start, from->end) >= 0)
        return;
    uint32_t at = find(s, from->start);
    must_grow(all->items, all->cap, all->count + 1);
    memmove(all->items + at + 1, all->items + at, (all->count++ - at) * sizeof(void *));
    all->items[at] = copy_of(from);
    list_push_back(&s->used, &all->items[at]->used);
    s->bytes += size_of(from);
}

/* The caller frees the result. */
static struct stretch *take(struct stretches *s, uint32_t at)
{
    struct stretch *x = s->all.items[at];
    memmove(s->all.items + at, s->all.items + at + 1, (--s->all.count - at) * sizeof(void *));
    list_remove(&x->used);
    s->bytes -= size_of(x);
    return x;
}

static void forget_unused(struct stretches *s)
{
    while (s->bytes > s->bytes_max)
        free(take(s, find(s, container_of(s->used.next, struct stretch, used)->start)));
}

static uint32_t common_prefix(const struct stretch *x)
{
    uint32_t n = 0;
    while (n < x->start.len && n < x->end.len && x->start.data[n] == x->end.data[n])
        n++;
    return n;
}

/* Removes [start, end) from all stretches. Writes of one key after the other would leave a useless piece between each
 * two. So after some cuts the narrower piece goes, unless its bounds show that the writes have leapt. */
static void clear(struct stretches *s, struct bytes start, struct bytes end, bool is_cut)
{
    for (uint32_t at;
         (at = find(s, start)) < s->all.count && bytes_compare(s->all.items[at]->start, end) < 0;) {
        struct stretch *x = take(s, at), low = *x, high = *x;
        low.end = start;
        high.start = end;
        bool is_low_narrower = common_prefix(&low) >= common_prefix(&high);
        low.common = high.common = common_prefix(is_low_narrower ? &low : &high);
        low.cuts = high.cuts = x->cuts + is_cut;
        bool keeps_both =
            !is_cut || x->cuts <= s->rows_min / 4 || low.common + LEAP_BYTES <= x->common;
        if (keeps_both || !is_low_narrower)
            insert(s, &low);
        if (keeps_both || is_low_narrower)
            insert(s, &high);
        free(x);
    }
}

/* ---- Writes ---- */

void stretches_put_key(struct buf *keys, struct bytes key)
{
    uint8_t *at = must_have(buf_reserve(keys, sizeof(uint32_t) + key.len + 1));
    put_u32(&at, (uint32_t)key.len);
    put_bytes(&at, key);
    put_u8(&at, 0); /* with this byte it is the next key */
    keys->len = (size_t)(at - keys->data);
}

static bool take_key(struct bytes *keys, struct bytes *key, struct bytes *next)
{
    uint32_t len;
    if (!take_u32(keys, &len) || !take_bytes(keys, (size_t)len + 1, next))
        return false;
    *key = bytes_from(next->data, len);
    return true;
}

static void cut(struct stretches *s, struct bytes keys)
{
    for (struct bytes key, next; s->all.count > 0 && take_key(&keys, &key, &next);) {
        clear(s, key, next, /* is_cut */ true);
        forget_unused(s);
    }
}

static void note_written(struct stretches_scan *scan, struct bytes keys)
{
    for (struct bytes key, next; take_key(&keys, &key, &next);)
        if (bytes_compare(key, scan->start) >= 0 && bytes_compare(key, scan->end) < 0)
            stretches_put_key(&scan->written, key);
}

void stretches_begin_write(struct stretches *s, struct bytes keys)
{
    if (keys.len == 0)
        return;
    env_lock_enter(s->lock);
    cut(s, keys);
    s->writing = keys;
    env_lock_leave(s->lock);
}

void stretches_end_write(struct stretches *s, struct bytes keys)
{
    if (keys.len == 0)
        return;
    env_lock_enter(s->lock);
    list_for_each_safe(node, &s->scans) {
        struct stretches_scan *scan = container_of(node, struct stretches_scan, link);
        note_written(scan, keys);
        if (scan->written.len > WRITTEN_BYTES_MAX)
            list_remove(node);
    }
    s->writing = (struct bytes){ 0 };
    env_lock_leave(s->lock);
}

void stretches_forget(struct stretches *s, struct bytes start, struct bytes end)
{
    env_lock_enter(s->lock);
    for (uint32_t at = find(s, start);
         at < s->all.count &&
         (end.data == NULL || bytes_compare(s->all.items[at]->start, end) < 0);)
        free(take(s, at));
    while (!list_empty(&s->scans)) /* so that these add nothing */
        list_remove(s->scans.next);
    env_lock_leave(s->lock);
}

/* ---- Scans ---- */

/* Returns false if the stretch is outside of the scan's range. */
static bool tell(struct stretches *s, struct stretches_scan *scan, struct stretch *x)
{
    struct stretch part = *x;
    if (bytes_compare(part.start, scan->start) < 0)
        part.start = scan->start;
    if (bytes_compare(part.end, scan->end) > 0)
        part.end = scan->end;
    if (bytes_compare(part.start, part.end) >= 0)
        return false;
    stretches_append(&scan->known, &part);
    list_remove(&x->used);
    list_push_back(&s->used, &x->used);
    return true;
}

err_t stretches_begin_scan(struct stretches *s, struct stretches_scan *scan,
                           const struct engine_ops *ops, struct engine *engine,
                           struct engine_iter **ret, struct err *e)
{
    env_lock_enter(s->lock);
    uint32_t at = find(s, scan->down ? scan->end : scan->start);
    if (scan->down &&
        (at == s->all.count || bytes_compare(s->all.items[at]->start, scan->end) >= 0))
        at--; /* may wrap, which ends the loop */
    while (at < s->all.count && scan->known.count < 2 * s->rows_min &&
           tell(s, scan, s->all.items[at]))
        at = scan->down ? at - 1 : at + 1;
    list_push_back(&s->scans, &scan->link);
    err_t rc = (scan->down ? ops->scan_down : ops->scan)(engine, ENGINE_CAS, scan->start, scan->end,
                                                         ret, e);
    env_lock_leave(s->lock);
    return rc;
}

void stretches_end_scan(struct stretches *s, struct stretches_scan *scan)
{
    env_lock_enter(s->lock);
    if (list_linked(&scan->link) && scan->found.count > 0) {
        for (uint32_t i = 0; i < scan->found.count; i++) {
            const struct stretch *x = scan->found.items[i];
            clear(s, x->start, x->end, /* is_cut */ false);
            insert(s, x);
        }
        note_written(scan, s->writing);
        cut(s, buf_bytes(&scan->written));
        forget_unused(s);
    }
    list_remove(&scan->link);
    env_lock_leave(s->lock);
    array_free(&scan->known);
    array_free(&scan->found);
    buf_free(&scan->written);
}

err_t stretches_open(struct env *env, uint32_t rows_min, size_t bytes_max, struct stretches **ret,
                     struct err *e)
{
    struct env_lock *lock;
    err_t rc = env_lock_new(env, &lock, e);
    if (rc != ERR_OK)
        return rc;
    struct stretches *s = *ret = must_malloc(sizeof *s);
    *s = (struct stretches){ .lock = lock, .rows_min = rows_min, .bytes_max = bytes_max };
    list_init(&s->used);
    list_init(&s->scans);
    return ERR_OK;
}

void stretches_close(struct stretches *s)
{
    if (s == NULL)
        return;
    array_free(&s->all);
    env_lock_free(s->lock);
    free(s);
}
