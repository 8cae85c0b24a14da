/* The writes are in a skip list. List 0 has all writes, and each further list has about a quarter of the writes of the
 * list below. A write of height h is in the lists 0 to h - 1. */
#include "eventual/pending.h"

#include <assert.h>
#include <stdlib.h>

#include "base/codec.h"
#include "base/container.h"
#include "base/must.h"
#include "base/pb.h"
#include "base/prng.h"
#include "fields/storepb.h"

enum { HEIGHT_MAX = 12 };

/* A file of the journal, and its pending writes. */
struct file {
    struct list link;
    uint64_t id;
    struct list writes;
};

struct eventual_pending {
    struct eventual_write *first[HEIGHT_MAX];
    struct list files; /* ascending ids */
    struct prng prng;
    size_t count, bytes, delete_bytes, file_count;
};

struct eventual_pending *eventual_pending_new(uint64_t seed)
{
    struct eventual_pending *p = must_calloc(1, sizeof *p);
    prng_seed(&p->prng, seed);
    list_init(&p->files);
    return p;
}

void eventual_pending_free(struct eventual_pending *p)
{
    if (p == NULL)
        return;
    while (p->first[0] != NULL) {
        assert(p->first[0]->holds == 0);
        eventual_pending_remove(p, p->first[0]);
    }
    while (!list_empty(&p->files))
        free(container_of(list_pop_front(&p->files), struct file, link));
    free(p);
}

size_t eventual_pending_count(const struct eventual_pending *p)
{
    return p->count;
}

size_t eventual_pending_bytes(const struct eventual_pending *p)
{
    return p->bytes;
}

size_t eventual_pending_delete_bytes(const struct eventual_pending *p)
{
    return p->delete_bytes;
}

/* ---- Files -------------------------------------------------------------------------------- */

static struct file *find_or_add_file(struct eventual_pending *p, uint64_t id)
{
    struct list *previous = p->files.prev;
    while (previous != &p->files && container_of(previous, struct file, link)->id > id)
        previous = previous->prev;
    if (previous != &p->files && container_of(previous, struct file, link)->id == id)
        return container_of(previous, struct file, link);
    struct file *f = must_calloc(1, sizeof *f);
    f->id = id;
    list_init(&f->link);
    list_init(&f->writes);
    list_push_front(previous, &f->link); /* inserts `f` after `previous` */
    p->file_count++;
    return f;
}

void eventual_pending_add_file(struct eventual_pending *p, uint64_t file)
{
    (void)find_or_add_file(p, file);
}

uint64_t eventual_pending_take_unused_file(struct eventual_pending *p, uint64_t before)
{
    list_for_each(node, &p->files) {
        struct file *f = container_of(node, struct file, link);
        uint64_t id = f->id;
        if (id >= before)
            return 0;
        if (!list_empty(&f->writes))
            continue;
        list_remove(&f->link);
        free(f);
        p->file_count--;
        return id;
    }
    return 0;
}

size_t eventual_pending_files(const struct eventual_pending *p)
{
    return p->file_count;
}

uint64_t eventual_pending_first_file(const struct eventual_pending *p)
{
    return list_empty(&p->files) ? 0 : container_of(p->files.next, struct file, link)->id;
}

uint64_t eventual_pending_last_file(const struct eventual_pending *p)
{
    return list_empty(&p->files) ? 0 : container_of(p->files.prev, struct file, link)->id;
}

void eventual_pending_each_in_oldest_file(const struct eventual_pending *p,
                                          void (*each)(void *user, const struct eventual_write *w),
                                          void *user)
{
    if (list_empty(&p->files))
        return;
    const struct file *oldest = container_of(p->files.next, struct file, link);
    list_for_each(node, &oldest->writes)
        each(user, container_of(node, struct eventual_write, in_file));
}

/* ---- Writes ------------------------------------------------------------------------------- */

static size_t size_of(const struct eventual_write *w)
{
    return sizeof *w + w->height * sizeof w->next[0] + w->key.len + w->body.len;
}

/* Finds the position of `key` in each list of the skip list. `links[h]` is the address of the pointer to the first
 * write of list `h` that has this key or a greater one. */
static void find_links(struct eventual_pending *p, struct bytes key,
                       struct eventual_write **links[HEIGHT_MAX])
{
    struct eventual_write **next = p->first;
    for (unsigned h = HEIGHT_MAX; h-- > 0;) {
        while (next[h] != NULL && bytes_compare(next[h]->key, key) < 0)
            next = next[h]->next;
        links[h] = &next[h];
    }
}

struct eventual_write *eventual_pending_before(const struct eventual_pending *p, struct bytes key)
{
    struct eventual_write *const *next = p->first, *before = NULL;
    for (unsigned h = HEIGHT_MAX; h-- > 0;)
        for (; next[h] != NULL && bytes_compare(next[h]->key, key) < 0; next = before->next)
            before = next[h];
    return before;
}

struct eventual_write *eventual_pending_seek(const struct eventual_pending *p, struct bytes key)
{
    struct eventual_write *const *next = p->first;
    for (unsigned h = HEIGHT_MAX; h-- > 0;)
        while (next[h] != NULL && bytes_compare(next[h]->key, key) < 0)
            next = next[h]->next;
    return next[0];
}

struct eventual_write *eventual_pending_hold(struct eventual_write *w)
{
    w->holds++;
    return w;
}

void eventual_pending_release(struct eventual_write *w)
{
    assert(w->holds > 0);
    if (--w->holds == 0 && !w->current)
        free(w);
}

void eventual_pending_remove(struct eventual_pending *p, struct eventual_write *w)
{
    struct eventual_write **links[HEIGHT_MAX];
    if (!w->current)
        return;
    find_links(p, w->key, links);
    for (unsigned h = 0; h < w->height; h++) {
        assert(*links[h] == w);
        *links[h] = w->next[h];
    }
    p->count--;
    p->bytes -= size_of(w);
    p->delete_bytes -= w->row.deleted ? size_of(w) : 0;
    w->current = false;
    list_remove(&w->link);
    list_remove(&w->in_file);
    if (w->holds == 0)
        free(w);
}

/* The fields of a body, a protobuf message: 2 namespace, 3 key, 4 row. */
struct parts {
    uint32_t ns;
    struct bytes key, row;
};

static bool take_parts(struct bytes body, struct parts *ret)
{
    struct pb_field f;
    *ret = (struct parts){ 0 };
    while (pb_next(&body, &f)) {
        if (f.number == PB_EVENTUAL_WRITE_NAMESPACE_ID && f.type == PB_VARINT)
            ret->ns = (uint32_t)f.value;
        else if (f.number == PB_EVENTUAL_WRITE_KEY && f.type == PB_BYTES)
            ret->key = f.bytes;
        else if (f.number == PB_EVENTUAL_WRITE_ROW && f.type == PB_BYTES)
            ret->row = f.bytes;
    }
    return body.len == 0 && ret->key.len > 0;
}

/* Returns a copy of the write with this body. `parts` are the fields of `body`. */
static struct eventual_write *write_new(struct eventual_pending *p, struct bytes body,
                                        const struct parts *parts)
{
    unsigned height = 1;
    while (height < HEIGHT_MAX && prng_u64(&p->prng) % 4 == 0)
        height++;
    /* one allocation: the struct with `next`, the namespace (4 bytes) and the user key, then the body */
    size_t head = sizeof(struct eventual_write) + height * sizeof(struct eventual_write *);
    /* the caller limits the bytes of all pending writes */
    struct eventual_write *w = must_malloc(head + 4 + parts->key.len + body.len);
    uint8_t *key = (uint8_t *)w + head, *copy = key + 4 + parts->key.len;
    store_u32_be(key, parts->ns);
    memcpy(key + 4, parts->key.data, parts->key.len);
    memcpy(copy, body.data, body.len);
    *w = (struct eventual_write){ .key = bytes_from(key, 4 + parts->key.len),
                                  .body = bytes_from(copy, body.len),
                                  .current = true,
                                  .height = height };
    bool decoded = eventual_row_decode(
        bytes_from(copy + (parts->row.data - body.data), parts->row.len), &w->row);
    assert(decoded); /* eventual_pending_add() has checked the body */
    (void)decoded;
    list_init(&w->link);
    list_init(&w->in_file);
    return w;
}

err_t eventual_pending_add(struct eventual_pending *p, struct bytes body, uint64_t file_id,
                           struct eventual_write **ret)
{
    struct parts parts;
    struct eventual_row row;
    *ret = NULL;
    if (!take_parts(body, &parts) || !eventual_row_decode(parts.row, &row))
        return ERR_CORRUPTION;
    struct file *file = find_or_add_file(p, file_id);
    struct eventual_write *w = write_new(p, body, &parts), **links[HEIGHT_MAX];
    find_links(p, w->key, links);
    struct eventual_write *existing = *links[0];
    if (existing != NULL && bytes_equal(existing->key, w->key)) {
        int order = eventual_row_compare(&existing->row, &row);
        if (order == 0 && existing->file < file_id) { /* the same write is in a later file, too */
            list_remove(&existing->in_file);
            list_push_back(&file->writes, &existing->in_file);
            existing->file = file_id;
        }
        if (order >= 0) { /* the existing write wins, or is the same */
            free(w);
            return ERR_OK;
        }
        eventual_pending_remove(p, existing);
        find_links(p, w->key, links);
    }
    for (unsigned h = 0; h < w->height; h++) {
        w->next[h] = *links[h];
        *links[h] = w;
    }
    w->file = file_id;
    list_push_back(&file->writes, &w->in_file);
    p->count++;
    p->bytes += size_of(w);
    p->delete_bytes += w->row.deleted ? size_of(w) : 0;
    *ret = w;
    return ERR_OK;
}
