#include "stretches.h"

#include <assert.h>

#include "base/array.h"
#include "base/codec.h"
#include "base/must.h"

enum { WRITTEN_BYTES_MAX = 4 << 20 }; /* of one scan */
enum { LEAP_BYTES = 4 };       /* by which the common prefix of two written keys becomes shorter */
#define NOT_DELETED UINT64_MAX /* in place of the stamp of a written key */

struct stretches {
    struct env_lock *lock;
    enum engine_family family;
    uint32_t rows_min;
    uint32_t unsampled; /* deletes of raw keys apart from any stretch, since one was added */
    uint32_t cuts_max;
    uint32_t filled;    /* cuts, since writes have last joined stretches */
    uint64_t joined_at; /* the stamp of the write that did so */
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
    *x = *from;
    x->start.data = at;
    x->end.data = at + from->start.len;
    x->used = (struct list){ 0 };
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
    return (uint32_t)array_search(i, s->all.count, bytes_compare(s->all.items[i]->end, key) <= 0);
}

/* Replaces the stretches from position `first` up to `end` by copies of `count` others, which may point into them. */
static void replace(struct stretches *s, uint32_t first, uint32_t end, const struct stretch *by,
                    uint32_t count)
{
    struct stretch_array *all = &s->all;
    struct stretch *copies[2];
    assert(count <= 2);
    for (uint32_t i = 0; i < count; i++) {
        copies[i] = copy_of(&by[i]);
        list_push_back(&s->used, &copies[i]->used);
        s->bytes += size_of(copies[i]);
    }
    for (uint32_t i = first; i < end; i++) {
        list_remove(&all->items[i]->used);
        s->bytes -= size_of(all->items[i]);
        free(all->items[i]);
    }
    must_grow(all->items, all->cap, all->count + count);
    memmove(all->items + first + count, all->items + end, (all->count - end) * sizeof(void *));
    memcpy(all->items + first, copies, count * sizeof(void *));
    all->count = all->count - (end - first) + count;
}

static void forget_unused(struct stretches *s)
{
    while (s->bytes > s->bytes_max) {
        uint32_t at = find(s, container_of(s->used.next, struct stretch, used)->start);
        replace(s, at, at + 1, NULL, 0);
    }
}

static bool is_empty(const struct stretch *x)
{
    return bytes_compare(x->start, x->end) >= 0;
}

static uint32_t common_prefix(const struct stretch *x)
{
    return (uint32_t)bytes_shared_prefix_len(x->start, x->end);
}

/* Removes [start, end) from all stretches, and returns its position. Writes of one key after the other would fill the
 * table with useless pieces. So after many cuts the narrower piece goes, unless its bounds show a leap. */
static uint32_t clear(struct stretches *s, struct bytes start, struct bytes end, bool is_cut)
{
    uint32_t at = find(s, start);
    while (at < s->all.count && bytes_compare(s->all.items[at]->start, end) < 0) {
        struct stretch *x = s->all.items[at], pieces[] = { *x, *x };
        struct stretch *low = &pieces[0], *high = &pieces[1];
        low->end = start;
        high->start = end;
        low->ends_at_cut = high->starts_at_cut = is_cut;
        bool is_low_narrower = common_prefix(low) >= common_prefix(high);
        low->common = high->common = common_prefix(is_low_narrower ? low : high);
        low->markers /= 2;
        high->markers -= low->markers;
        low->cuts = high->cuts = x->cuts + is_cut;
        bool keeps_both =
            !is_cut || x->cuts <= s->cuts_max || low->common + LEAP_BYTES <= x->common;
        bool keeps_low = !is_empty(low) && (keeps_both || !is_low_narrower);
        bool keeps_high = !is_empty(high) && (keeps_both || is_low_narrower);
        replace(s, at, at + 1, keeps_low ? low : high, (uint32_t)keeps_low + keeps_high);
        at += keeps_low;
    }
    return at;
}

/* True if only a write has divided the stretches at `at` and after it, and both are within the keys and the stamp of
 * `limits`. Stretches of different scans stay apart, so that each keeps its own `newest`. */
static bool can_join(const struct stretches *s, uint32_t at, const struct stretch *limits)
{
    const struct stretch *low = s->all.items[at], *high = s->all.items[at + 1];
    return (low->ends_at_cut || high->starts_at_cut) && bytes_equal(low->end, high->start) &&
           low->newest <= limits->newest && high->newest <= limits->newest &&
           (limits->is_from_write || (bytes_compare(low->start, limits->start) >= 0 &&
                                      bytes_compare(high->end, limits->end) <= 0));
}

/* Joins a stretch with as many neighbours as possible. Returns its new position. */
static uint32_t join(struct stretches *s, uint32_t at, const struct stretch *limits)
{
    struct stretch **items = s->all.items;
    uint32_t first = at, last = at;
    while (first > 0 && can_join(s, first - 1, limits))
        first--;
    while (last + 1 < s->all.count && can_join(s, last, limits))
        last++;
    if (first == last)
        return at;
    struct stretch all = { .start = items[first]->start,
                           .end = items[last]->end,
                           .starts_at_cut = items[first]->starts_at_cut,
                           .ends_at_cut = items[last]->ends_at_cut,
                           .is_from_write = limits->is_from_write };
    for (uint32_t i = first; i <= last; i++) {
        all.newest = items[i]->newest > all.newest ? items[i]->newest : all.newest;
        all.markers += items[i]->markers;
    }
    replace(s, first, last + 1, &all, 1);
    return first;
}

/* ---- Writes ---- */

void stretches_put_deleted(struct buf *keys, struct bytes key, uint64_t changed)
{
    uint8_t *at = must_have(buf_reserve(keys, sizeof changed + sizeof(uint32_t) + key.len + 1));
    put_u64(&at, changed);
    put_u32(&at, (uint32_t)key.len);
    put_bytes(&at, key);
    put_u8(&at, 0); /* with this byte it is the next key */
    keys->len = (size_t)(at - keys->data);
}

void stretches_put_key(struct buf *keys, struct bytes key)
{
    stretches_put_deleted(keys, key, NOT_DELETED);
}

/* Takes a written key, as a stretch that has only that key. */
static bool take_key(struct bytes *keys, struct stretch *ret)
{
    uint32_t len;
    *ret = (struct stretch){ .starts_at_cut = true, .ends_at_cut = true, .is_from_write = true };
    if (!take_u64(keys, &ret->newest) || !take_u32(keys, &len) ||
        !take_bytes(keys, (size_t)len + 1, &ret->end))
        return false;
    ret->start = bytes_from(ret->end.data, len);
    return true;
}

/* Adds a deleted key at position `at`, if it touches a stretch or is a sample. The latest ones are not joined: they
 * would make long stretches too new for the reads that are under way. */
static void fill(struct stretches *s, uint32_t at, struct stretch *key)
{
    bool is_raw = s->family == ENGINE_DEFAULT;
    bool touches = (at > 0 && bytes_equal(s->all.items[at - 1]->end, key->start)) ||
                   (at < s->all.count && bytes_equal(s->all.items[at]->start, key->end));
    key->markers = is_raw;
    if (!touches) {
        if (!is_raw || ++s->unsampled < s->rows_min / 2) /* two samples in a row make a stretch */
            return;
        key->markers = s->unsampled;
        s->unsampled = 0;
    }
    replace(s, at, at, key, 1);
    if (++s->filled < s->cuts_max / 4)
        return;
    for (uint32_t i = 0; i < s->all.count; i++)
        i = join(s, i, &(struct stretch){ .newest = s->joined_at, .is_from_write = true });
    s->filled = 0;
    s->joined_at = key->newest;
}

/* `is_written`: the engine has the rows, so the deleted ones fill their cuts. */
static void cut(struct stretches *s, struct bytes keys, bool is_written)
{
    bool may_sample = is_written && s->family == ENGINE_DEFAULT;
    for (struct stretch key; (s->all.count > 0 || may_sample) && take_key(&keys, &key);) {
        uint32_t at = clear(s, key.start, key.end, /* is_cut */ true);
        if (is_written && key.newest != NOT_DELETED)
            fill(s, at, &key);
        forget_unused(s);
    }
}

static void note_written(struct stretches_scan *scan, struct bytes keys, bool is_written)
{
    for (struct stretch key; take_key(&keys, &key);)
        if (bytes_compare(key.start, scan->start) >= 0 && bytes_compare(key.start, scan->end) < 0)
            stretches_put_deleted(&scan->written, key.start, is_written ? key.newest : NOT_DELETED);
}

void stretches_begin_write(struct stretches *s, struct bytes keys)
{
    if (keys.len == 0)
        return;
    env_lock_enter(s->lock);
    cut(s, keys, /* is_written */ false);
    s->writing = keys;
    env_lock_leave(s->lock);
}

void stretches_end_write(struct stretches *s, struct bytes keys, bool is_written)
{
    if (keys.len == 0)
        return;
    env_lock_enter(s->lock);
    cut(s, keys, is_written);
    list_for_each_safe(node, &s->scans) {
        struct stretches_scan *scan = container_of(node, struct stretches_scan, link);
        note_written(scan, keys, is_written);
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
        replace(s, at, at + 1, NULL, 0);
    while (!list_empty(&s->scans)) /* so that these add nothing */
        list_remove(s->scans.next);
    env_lock_leave(s->lock);
}

/* ---- Scans ---- */

bool stretches_exist(struct stretches *s)
{
    env_lock_enter(s->lock);
    bool exist = s->all.count > 0;
    env_lock_leave(s->lock);
    return exist;
}

const struct stretch_array *stretches_all(const struct stretches *s)
{
    return &s->all;
}

/* Returns false if the stretch is outside of the scan's range. */
static bool tell(struct stretches *s, struct stretches_scan *scan, struct stretch *x)
{
    struct stretch part = *x;
    if (bytes_compare(part.start, scan->start) < 0) {
        part.start = scan->start;
        part.starts_at_cut = false;
    }
    if (bytes_compare(part.end, scan->end) > 0) {
        part.end = scan->end;
        part.ends_at_cut = false;
    }
    if (is_empty(&part))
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
    struct stretch limits = { scan->start, scan->end, .newest = scan->stamp };
    /* There is a row between most two stretches that do not touch. */
    for (uint64_t gaps = 0; at < s->all.count && gaps < scan->rows + 2 * (uint64_t)s->rows_min;) {
        at = join(s, at, &limits);
        if (!tell(s, scan, s->all.items[at]))
            break;
        gaps += at == 0 || !bytes_equal(s->all.items[at - 1]->end, s->all.items[at]->start);
        at = scan->down ? at - 1 : at + 1;
    }
    list_push_back(&s->scans, &scan->link);
    err_t rc = (scan->down ? ops->scan_down : ops->scan)(engine, s->family, scan->start, scan->end,
                                                         ret, e);
    env_lock_leave(s->lock);
    return rc;
}

static bool may_have(struct bytes keys, struct bytes key)
{
    enum { SEARCHED_BYTES_MAX = 16 << 10 }; /* a longer search costs more than a seek */
    bool may = keys.len > SEARCHED_BYTES_MAX;
    for (struct stretch written; !may && take_key(&keys, &written);)
        may = bytes_equal(written.start, key);
    return may;
}

bool stretches_may_have_changed(struct stretches *s, const struct stretches_scan *scan,
                                struct bytes key)
{
    env_lock_enter(s->lock);
    bool may = !list_linked(&scan->link) || may_have(buf_bytes(&scan->written), key) ||
               may_have(s->writing, key);
    env_lock_leave(s->lock);
    return may;
}

void stretches_end_scan(struct stretches *s, struct stretches_scan *scan)
{
    env_lock_enter(s->lock);
    for (uint32_t i = 0; i < scan->passed && list_linked(&scan->link); i++) {
        const struct stretch *x = scan->known.items[i];
        if (stretches_may_be_short(x) && x->markers == 0)
            clear(s, x->start, x->end, /* is_cut */ false);
    }
    if (list_linked(&scan->link) && scan->found.count > 0) {
        for (uint32_t i = 0; i < scan->found.count; i++) {
            const struct stretch *x = scan->found.items[i];
            assert(!is_empty(x));
            uint32_t at = clear(s, x->start, x->end, /* is_cut */ false);
            replace(s, at, at, x, 1);
        }
        note_written(scan, s->writing, /* is_written */ false);
        cut(s, buf_bytes(&scan->written), /* is_written */ true);
    }
    forget_unused(s);
    list_remove(&scan->link);
    env_lock_leave(s->lock);
    array_free(&scan->known);
    array_free(&scan->found);
    buf_free(&scan->written);
}

err_t stretches_open(struct env *env, enum engine_family family, uint32_t rows_min,
                     size_t bytes_max, struct stretches **ret, struct err *e)
{
    struct env_lock *lock;
    err_t rc = env_lock_new(env, &lock, e);
    if (rc != ERR_OK)
        return rc;
    struct stretches *s = *ret = must_malloc(sizeof *s);
    *s = (struct stretches){ .lock = lock,
                             .family = family,
                             .rows_min = rows_min,
                             .cuts_max = 4 * rows_min * rows_min,
                             .bytes_max = bytes_max };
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
