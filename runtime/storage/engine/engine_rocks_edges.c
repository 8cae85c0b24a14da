/* If an iterator of RocksDB 7.8 finds damage as it enters the next file of a level, it goes on without that level, and
 * reports nothing (fixed in 8.7). A seek does report the damage. So a scan probes each such edge that it passes.
 *
 *   a level     [ a .. f ][ g .. k ][ l .. p ]        edges upwards: g, l        downwards: k, f
 *
 * The edges are those of the last listing of the files. So a file is not probed in its first seconds. */
#include <rocksdb/c.h>

#include "base/must.h"
#include "engine_rocks.h"

static int compare_keys(const void *a, const void *b)
{
    return bytes_compare(*(const struct bytes *)a, *(const struct bytes *)b);
}

static struct rocks_edge_keys edges_of(const struct garbage_tree *tree, bool down)
{
    struct rocks_edge_keys keys = { .items = must_calloc(tree->count + 1, sizeof *keys.items) };
    for (size_t i = 1; i < tree->count; i++) { /* they are in the order of levels and keys */
        const struct garbage_file *left = &tree->files[i - 1], *right = &tree->files[i];
        if (left->level > 0 && left->level == right->level)
            keys.items[keys.count++] = down ? left->largest : right->smallest;
    }
    qsort(keys.items, keys.count, sizeof *keys.items, compare_keys);
    return keys;
}

void engine_rocks_edges_set(struct engine *engine, const rocksdb_livefiles_t *files)
{
    struct rocks_edges old = engine->edges, edges = { .files = files };
    for (enum engine_family family = 0; family < ENGINE_FAMILIES; family++) {
        struct garbage_tree tree = engine_rocks_tree(engine, family, files);
        edges.up[family] = edges_of(&tree, /* down */ false);
        edges.down[family] = edges_of(&tree, /* down */ true);
        free(tree.files);
    }
    env_lock_enter(engine->lock);
    engine->edges = edges;
    env_lock_leave(engine->lock);
    engine_rocks_edges_free(&old);
}

void engine_rocks_edges_free(struct rocks_edges *edges)
{
    for (enum engine_family family = 0; family < ENGINE_FAMILIES; family++) {
        free(edges->up[family].items);
        free(edges->down[family].items);
    }
    rocksdb_livefiles_destroy(edges->files);
}

/* Returns true if the scan reaches `a` before `b`. */
static bool is_before(const struct rocks_probe *p, struct bytes a, struct bytes b)
{
    return (p->down ? bytes_compare(b, a) : bytes_compare(a, b)) < 0;
}

void engine_rocks_probe_from(struct rocks_probe *p, struct bytes key)
{
    const struct rocks_edges *edges = &p->engine->edges;
    const struct rocks_edge_keys *keys = p->down ? &edges->down[p->family] : &edges->up[p->family];
    struct bytes next = { 0 };
    env_lock_enter(p->engine->lock);
    for (size_t low = 0, high = keys->count; low < high;) {
        size_t middle = (low + high) / 2;
        struct bytes edge = keys->items[p->down ? keys->count - 1 - middle : middle];
        if (key.len == 0 || is_before(p, key, edge)) {
            next = edge;
            high = middle;
        } else {
            low = middle + 1;
        }
    }
    buf_clear(&p->edge);
    must_append(&p->edge, next);
    env_lock_leave(p->engine->lock);
}

static void seek_edge(struct rocks_probe *p)
{
    size_t len = p->edge.len;
    char *key = memcpy(must_calloc(len + 1, 1), p->edge.data, len);
    rocksdb_readoptions_t *reading = must_have(rocksdb_readoptions_create());
    rocksdb_readoptions_set_background_purge_on_iterator_cleanup(reading, 1);
    rocksdb_readoptions_set_ignore_range_deletions(reading, 1); /* then no error is lost */
    rocksdb_readoptions_set_iterate_lower_bound(reading, key, len);
    rocksdb_readoptions_set_iterate_upper_bound(reading, key, len + 1);
    rocksdb_iterator_t *rows =
        rocksdb_create_iterator_cf(p->engine->db, reading, p->engine->handles[p->family]);
    (p->down ? rocksdb_iter_seek_for_prev : rocksdb_iter_seek)(rows, key, len);
    rocksdb_iter_get_error(rows, &p->error);
    rocksdb_iter_destroy(rows);
    rocksdb_readoptions_destroy(reading);
    free(key);
}

bool engine_rocks_probe_to(struct rocks_probe *p, struct bytes key)
{
    while (p->error == NULL && p->edge.len > 0 &&
           (key.len == 0 || !is_before(p, key, buf_bytes(&p->edge)))) {
        seek_edge(p);
        engine_rocks_probe_from(p, buf_bytes(&p->edge));
    }
    return p->error == NULL;
}
