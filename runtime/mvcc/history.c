/* A skip list of keys, each with its versions, the newest first. */
#include "mvcc/history.h"

#include <assert.h>
#include <inttypes.h>
#include <stdlib.h>

#include "base/must.h"
#include "base/prng.h"

enum { MVCC_HEIGHT_MAX = 16 };

struct mvcc_version {
    struct mvcc_version *older;
    uint64_t commit_ts;
    bool removed; /* a tombstone; it has no data */
    size_t len;
    uint8_t data[];
};

/* A key in the skip list; its bytes are stored after the `height` pointers of `next`. */
struct mvcc_node {
    /* NULL: the batch that created the node failed; readers ignore the node */
    struct mvcc_version *newest;
    const uint8_t *key;
    size_t key_len;
    unsigned height;
    struct mvcc_node *next[];
};

struct mvcc_mem {
    struct mvcc_node *head; /* a sentinel before the first node; it has no key */
    struct prng prng;       /* chooses the heights of nodes */
    struct mvcc_mem_stats stats;
};

/* ---- Nodes and versions ---- */

static struct mvcc_node *node_new(struct bytes key, unsigned height)
{
    size_t links_size = height * sizeof(struct mvcc_node *);
    struct mvcc_node *node = malloc(sizeof *node + links_size + key.len);
    if (node == NULL)
        return NULL;
    *node = (struct mvcc_node){ .height = height, .key_len = key.len };
    memset(node->next, 0, links_size);
    uint8_t *bytes = (uint8_t *)node->next + links_size;
    if (key.len > 0)
        memcpy(bytes, key.data, key.len);
    node->key = bytes;
    return node;
}

static struct bytes node_key(const struct mvcc_node *node)
{
    return bytes_from(node->key, node->key_len);
}

/* Returns the first node at or after `key`; NULL: there is none. If `links` is not NULL, it gets for each level the
 * address of the pointer that a new node with this key must change. */
static struct mvcc_node *mvcc_node_seek(const struct mvcc_mem *m, struct bytes key,
                                        struct mvcc_node ***links)
{
    struct mvcc_node *at = m->head;
    for (unsigned level = MVCC_HEIGHT_MAX; level-- > 0;) {
        while (at->next[level] != NULL && bytes_compare(node_key(at->next[level]), key) < 0)
            at = at->next[level];
        if (links != NULL)
            links[level] = &at->next[level];
    }
    return at->next[0];
}

static unsigned random_height(struct mvcc_mem *m)
{
    unsigned height = 1;
    while (height < MVCC_HEIGHT_MAX && prng_chance(&m->prng, 1, 4))
        height++;
    return height;
}

/* Returns the node of `key`; creates it if it does not exist. NULL if out of memory. */
static struct mvcc_node *mvcc_node_get_or_create(struct mvcc_mem *m, struct bytes key)
{
    struct mvcc_node **links[MVCC_HEIGHT_MAX];
    struct mvcc_node *node = mvcc_node_seek(m, key, links);
    if (node != NULL && bytes_equal(node_key(node), key))
        return node;
    node = node_new(key, random_height(m));
    if (node == NULL)
        return NULL;
    for (unsigned level = 0; level < node->height; level++) {
        node->next[level] = *links[level];
        *links[level] = node;
    }
    return node;
}

/* NULL if out of memory. */
static struct mvcc_version *mvcc_version_new(uint64_t commit_ts, bool removed, struct bytes value)
{
    struct mvcc_version *v = malloc(sizeof *v + value.len);
    if (v == NULL)
        return NULL;
    *v = (struct mvcc_version){ .commit_ts = commit_ts, .removed = removed, .len = value.len };
    if (value.len > 0)
        memcpy(v->data, value.data, value.len);
    return v;
}

/* Removes `*at` from the node's versions and frees it. */
static void version_drop(struct mvcc_mem *m, struct mvcc_node *node, struct mvcc_version **at)
{
    struct mvcc_version *v = *at;
    *at = v->older;
    m->stats.versions--;
    m->stats.bytes -= v->len;
    /* the statistics include a key only while it has a version */
    if (node->newest == NULL) {
        m->stats.keys--;
        m->stats.bytes -= node->key_len;
    }
    free(v);
}

/* Adds `version` as the newest version of the node. If the newest one so far has the same commit timestamp, it is
 * replaced. */
static void mvcc_version_push(struct mvcc_mem *m, struct mvcc_node *node,
                              struct mvcc_version *version)
{
    if (node->newest != NULL && node->newest->commit_ts == version->commit_ts)
        version_drop(m, node, &node->newest);
    if (node->newest == NULL) {
        m->stats.keys++;
        m->stats.bytes += node->key_len;
    }
    version->older = node->newest;
    node->newest = version;
    m->stats.versions++;
    m->stats.bytes += version->len;
}

/* Returns the newest version that was committed at or before `ts`. It may be a tombstone. NULL: there is none. */
static const struct mvcc_version *newest_version_at(const struct mvcc_node *node, uint64_t ts)
{
    const struct mvcc_version *v = node->newest;
    while (v != NULL && v->commit_ts > ts)
        v = v->older;
    return v;
}

/* Returns the version that a reader at `ts` sees, or NULL. */
static const struct mvcc_version *visible_version_at(const struct mvcc_node *node, uint64_t ts)
{
    const struct mvcc_version *v = newest_version_at(node, ts);
    return v == NULL || v->removed ? NULL : v;
}

/* ---- The functions of history.h ---- */

struct mvcc_mem *mvcc_mem_new(void)
{
    struct mvcc_mem *m = must_calloc(1, sizeof *m);
    m->head = must_have(node_new((struct bytes){ 0 }, MVCC_HEIGHT_MAX));
    prng_seed(&m->prng, 0);
    return m;
}

void mvcc_mem_free(struct mvcc_mem *m)
{
    if (m == NULL)
        return;
    for (struct mvcc_node *node = m->head, *next; node != NULL; node = next) {
        next = node->next[0];
        while (node->newest != NULL)
            version_drop(m, node, &node->newest);
        free(node);
    }
    free(m);
}

static err_t check_not_trimmed(const struct mvcc_mem *m, uint64_t ts, struct err *e)
{
    if (ts >= m->stats.floor)
        return ERR_OK;
    return err_set(e, ERR_CATALOG_HISTORY_TRIMMED,
                   "catalog history was trimmed: a read at %" PRIu64 ", and the floor is %" PRIu64,
                   ts, m->stats.floor);
}

err_t mvcc_mem_get(const struct mvcc_mem *m, struct bytes key, uint64_t ts, struct bytes *ret,
                   struct err *e)
{
    err_t rc = check_not_trimmed(m, ts, e);
    if (rc != ERR_OK)
        return rc;
    const struct mvcc_node *node = mvcc_node_seek(m, key, /* links */ NULL);
    const struct mvcc_version *v =
        node != NULL && bytes_equal(node_key(node), key) ? visible_version_at(node, ts) : NULL;
    if (v == NULL)
        return err_set(e, ERR_NOT_FOUND, "no such row at %" PRIu64, ts);
    *ret = bytes_from(v->data, v->len);
    return ERR_OK;
}

/* Returns ERR_CONFLICT if a key of the batch was written after its start_ts, or if the history that would show this
 * was trimmed. */
static err_t check_conflicts(const struct mvcc_mem *m, const struct mvcc_batch *batch,
                             struct err *e)
{
    if (batch->start_ts < m->stats.floor)
        return err_set(e, ERR_CONFLICT,
                       "the batch began at %" PRIu64 ", below the floor of history %" PRIu64,
                       batch->start_ts, m->stats.floor);
    for (size_t i = 0; i < batch->count; i++) {
        struct bytes key = batch->mutations[i].key;
        const struct mvcc_node *node = mvcc_node_seek(m, key, NULL);
        if (node == NULL || !bytes_equal(node_key(node), key) || node->newest == NULL ||
            node->newest->commit_ts <= batch->start_ts)
            continue;
        return err_set(e, ERR_CONFLICT,
                       "a key of the batch was written at %" PRIu64 ", after %" PRIu64,
                       node->newest->commit_ts, batch->start_ts);
    }
    return ERR_OK;
}

struct write {
    struct mvcc_node *node;
    struct mvcc_version *version;
};

/* Creates the nodes and versions for all mutations, so that the rest of the commit cannot fail. ERR_NOMEM: the caller
 * frees the versions in `writes`. The new nodes stay without versions, and readers ignore them. */
static err_t allocate_writes(struct mvcc_mem *m, const struct mvcc_batch *batch, uint64_t commit_ts,
                             struct write *writes)
{
    for (size_t i = 0; i < batch->count; i++) {
        const struct mvcc_mutation *mutation = &batch->mutations[i];
        writes[i].node = mvcc_node_get_or_create(m, mutation->key);
        writes[i].version = mvcc_version_new(
            commit_ts, mutation->remove, mutation->remove ? (struct bytes){ 0 } : mutation->value);
        if (writes[i].node == NULL || writes[i].version == NULL)
            return ERR_NOMEM;
    }
    return ERR_OK;
}

err_t mvcc_mem_apply(struct mvcc_mem *m, const struct mvcc_batch *batch, uint64_t *committed,
                     struct err *e)
{
    err_t rc = check_conflicts(m, batch, e);
    if (rc != ERR_OK)
        return rc;
    if (m->stats.last_commit_ts == UINT64_MAX)
        return err_set(e, ERR_OVERFLOW, "the commit timestamp would overflow");
    uint64_t ts = m->stats.last_commit_ts + 1;
    ts = batch->commit_ts > ts ? batch->commit_ts : ts;
    /* + 1: for an empty batch, calloc(0) could return NULL */
    struct write *writes = calloc(batch->count + 1, sizeof *writes);
    rc = writes == NULL ? ERR_NOMEM : allocate_writes(m, batch, ts, writes);
    for (size_t i = 0; i < batch->count && writes != NULL; i++) {
        if (rc == ERR_OK)
            mvcc_version_push(m, writes[i].node, writes[i].version);
        else
            free(writes[i].version);
    }
    free(writes);
    if (rc != ERR_OK)
        return err_set(e, rc, "no memory for a batch of %zu mutations", batch->count);
    m->stats.last_commit_ts = ts;
    if (committed != NULL)
        *committed = ts;
    return ERR_OK;
}

/* Returns the link to the versions that a trim deletes: all that are older than the newest one at or below `floor`. If
 * that one is a tombstone, it goes too: for a reader, a tombstone is the same as no version. */
static struct mvcc_version **first_to_trim(struct mvcc_node *node, uint64_t floor)
{
    struct mvcc_version **at = &node->newest;
    while (*at != NULL && (*at)->commit_ts > floor)
        at = &(*at)->older;
    if (*at != NULL && !(*at)->removed)
        at = &(*at)->older;
    return at;
}

uint64_t mvcc_mem_find_commit(const struct mvcc_mem *m, uint64_t ts)
{
    uint64_t commit = m->stats.floor;
    for (const struct mvcc_node *node = m->head->next[0]; node != NULL; node = node->next[0]) {
        const struct mvcc_version *v = newest_version_at(node, ts);
        if (v != NULL && v->commit_ts > commit)
            commit = v->commit_ts;
    }
    return commit;
}

void mvcc_mem_trim_each(struct mvcc_mem *m, uint64_t before,
                        void (*dropped)(void *user, struct bytes key, uint64_t commit_ts),
                        void (*lock)(void *user, bool enter), void *user)
{
    uint64_t last = m->stats.last_commit_ts, floor = before < last ? before : last;
    if (floor <= m->stats.floor)
        return;
    lock(user, true);
    m->stats.floor = floor;
    lock(user, false);
    /* for each level of the skip list: the address of the pointer to the next node to trim */
    struct mvcc_node **links[MVCC_HEIGHT_MAX];
    for (unsigned level = 0; level < MVCC_HEIGHT_MAX; level++)
        links[level] = &m->head->next[level];
    for (struct mvcc_node *node = m->head->next[0], *next; node != NULL; node = next) {
        next = node->next[0];
        struct mvcc_version **at = first_to_trim(node, floor);
        bool changes = *at != NULL || node->newest == NULL;
        for (const struct mvcc_version *v = *at; v != NULL && dropped != NULL; v = v->older)
            dropped(user, node_key(node), v->commit_ts);
        if (changes)
            lock(user, true);
        while (*at != NULL)
            version_drop(m, node, at);
        /* a node without versions is unlinked from each of its levels */
        for (unsigned level = 0; level < node->height; level++) {
            if (node->newest == NULL)
                *links[level] = node->next[level];
            else
                links[level] = &node->next[level];
        }
        if (changes)
            lock(user, false);
        if (node->newest == NULL)
            free(node);
    }
}

void mvcc_mem_stats(const struct mvcc_mem *m, struct mvcc_mem_stats *ret)
{
    *ret = m->stats;
}

/* ---- The interface of mvcc.h ---- */

static err_t interface_get_at(void *self, struct bytes key, uint64_t ts, struct buf *ret,
                              struct err *e)
{
    struct bytes value;
    err_t rc = mvcc_mem_get(self, key, ts, &value, e);
    if (rc == ERR_OK && (rc = buf_append(ret, value)) != ERR_OK)
        err_set(e, rc, "no memory for a row of %zu bytes", value.len);
    return rc;
}

static err_t interface_scan_at(void *self, const struct mvcc_range *range,
                               err_t (*each)(void *user, struct bytes key, struct bytes value,
                                             struct err *e),
                               void *user, struct err *e)
{
    err_t rc = check_not_trimmed(self, range->ts, e);
    size_t left = range->limit;
    for (struct mvcc_node *node = mvcc_node_seek(self, range->start, NULL);
         rc == ERR_OK && left > 0 && node != NULL && bytes_compare(node_key(node), range->end) < 0;
         node = node->next[0]) {
        const struct mvcc_version *v = visible_version_at(node, range->ts);
        if (v == NULL)
            continue;
        rc = each(user, node_key(node), bytes_from(v->data, v->len), e);
        left--;
    }
    return rc;
}

static err_t interface_apply(void *self, const struct mvcc_batch *batch, struct err *e)
{
    return mvcc_mem_apply(self, batch, /* committed */ NULL, e);
}

static uint64_t interface_last_commit_ts(void *self)
{
    const struct mvcc_mem *m = self;
    return m->stats.last_commit_ts;
}

struct mvcc mvcc_mem_interface(struct mvcc_mem *m)
{
    return (struct mvcc){ .self = m,
                          .get_at = interface_get_at,
                          .scan_at = interface_scan_at,
                          .apply = interface_apply,
                          .last_commit_ts = interface_last_commit_ts };
}

/* ---- Loading ---- */

err_t mvcc_mem_load_begin(struct mvcc_mem_loader *ret, struct mvcc_mem *m, uint64_t last_commit_ts,
                          uint64_t floor)
{
    assert(m->stats.versions == 0);
    if (floor > last_commit_ts)
        return ERR_CORRUPTION;
    m->stats.last_commit_ts = last_commit_ts;
    m->stats.floor = floor;
    *ret = (struct mvcc_mem_loader){ .m = m };
    return ERR_OK;
}

/* Creates the node of the next key, to which mvcc_mem_load() then adds versions. */
static err_t load_node(struct mvcc_mem_loader *loader, struct bytes key)
{
    struct mvcc_mem *m = loader->m;
    const struct mvcc_node *previous = loader->node;
    if (previous != NULL && bytes_compare(bytes_from(previous->key, previous->key_len), key) > 0)
        return ERR_CORRUPTION;
    struct mvcc_node *node = mvcc_node_get_or_create(m, key);
    if (node == NULL)
        return ERR_NOMEM;
    m->stats.keys++;
    m->stats.bytes += node->key_len;
    loader->node = node;
    loader->end = &node->newest;
    loader->max_commit_ts = m->stats.last_commit_ts;
    return ERR_OK;
}

err_t mvcc_mem_load(struct mvcc_mem_loader *loader, struct bytes key, uint64_t commit_ts,
                    bool removed, struct bytes value)
{
    const struct mvcc_node *node = loader->node;
    err_t rc = ERR_OK;
    if (node == NULL || !bytes_equal(bytes_from(node->key, node->key_len), key))
        rc = load_node(loader, key);
    if (rc != ERR_OK)
        return rc;
    if (commit_ts == 0 || commit_ts > loader->max_commit_ts)
        return ERR_CORRUPTION;
    struct mvcc_version *v = mvcc_version_new(commit_ts, removed, value);
    if (v == NULL)
        return ERR_NOMEM;
    *loader->end = v;
    loader->end = &v->older;
    loader->max_commit_ts = commit_ts - 1;
    loader->m->stats.versions++;
    loader->m->stats.bytes += v->len;
    return ERR_OK;
}
