/* Encodes all rows of a struct mvcc_mem, with their history, as one image, and decodes it. Numbers are little-endian.
 *
 *   image:    u32 magic | u8 format = 1 | u64 last commit | u64 floor | u64 number of keys | keys, ascending |
 *             u32 crc32c of all bytes before it
 *   key:      u32 len | bytes | u32 number of versions, at least 1 | versions, the newest first
 *   version:  u64 commit ts | u8 removed | unless it is removed: u32 len | bytes */
#include <assert.h>

#include "base/codec.h"
#include "base/crc32c.h"
#include "mvcc_int.h"

enum { FORMAT = 1, HEAD_SIZE = 4 + 1 + 8 + 8 + 8, CRC_SIZE = 4 };
static const uint32_t magic = 0x4343564d; /* "MVCC" */

/* ---- Encoding ---- */

/* Returns the encoded size of a key with its versions. `*versions` gets their number. */
static size_t node_size(const struct mvcc_node *node, uint32_t *versions)
{
    size_t size = 4 + node->key_len + 4; /* length, key, number of versions */
    *versions = 0;
    for (const struct mvcc_version *v = node->newest; v != NULL; v = v->older) {
        size += 8 + 1 + (v->removed ? 0 : 4 + v->len); /* commit ts, removed, length, value */
        ++*versions;
    }
    return size;
}

static err_t node_encode(const struct mvcc_node *node, struct buf *out)
{
    uint32_t versions;
    size_t size = node_size(node, &versions);
    if (versions == 0)
        return ERR_OK; /* skip an empty node, which a batch that ran out of memory left behind */
    uint8_t *at = buf_reserve(out, size);
    if (at == NULL)
        return ERR_NOMEM;
    put_u32(&at, (uint32_t)node->key_len);
    put_bytes(&at, bytes_from(node->key, node->key_len));
    put_u32(&at, versions);
    for (const struct mvcc_version *v = node->newest; v != NULL; v = v->older) {
        put_u64(&at, v->commit_ts);
        put_u8(&at, v->removed);
        if (!v->removed) {
            put_u32(&at, (uint32_t)v->len);
            put_bytes(&at, bytes_from(v->data, v->len));
        }
    }
    out->len += size;
    return ERR_OK;
}

static err_t image_encode(const struct mvcc_mem *m, struct buf *out)
{
    size_t begin = out->len;
    uint8_t *at = buf_reserve(out, HEAD_SIZE);
    if (at == NULL)
        return ERR_NOMEM;
    put_u32(&at, magic);
    put_u8(&at, FORMAT);
    put_u64(&at, m->stats.last_commit_ts);
    put_u64(&at, m->stats.floor);
    put_u64(&at, m->stats.keys);
    out->len += HEAD_SIZE;
    for (const struct mvcc_node *node = m->head->next[0]; node != NULL; node = node->next[0]) {
        if (node_encode(node, out) != ERR_OK)
            return ERR_NOMEM;
    }
    uint8_t crc[CRC_SIZE];
    store_u32(crc, crc32c(0, bytes_from(out->data + begin, out->len - begin)));
    return buf_append(out, bytes_from(crc, sizeof crc));
}

err_t mvcc_mem_encode(const struct mvcc_mem *m, struct buf *out, struct err *e)
{
    size_t before = out->len;
    if (image_encode(m, out) == ERR_OK)
        return ERR_OK;
    out->len = before;
    return err_set(e, ERR_NOMEM, "no memory for an image of %zu keys", m->stats.keys);
}

/* ---- Decoding ---- */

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

static bool take_len_and_bytes(struct bytes *in, struct bytes *ret)
{
    uint32_t len;
    return take_u32(in, &len) && take_bytes(in, len, ret);
}

/* Decodes one version of `key`, and loads it. */
static err_t take_version(struct bytes *in, struct bytes key, struct mvcc_mem_loader *loader)
{
    uint64_t ts;
    uint8_t removed;
    struct bytes value = { 0 };
    if (!take_u64(in, &ts) || !take_u8(in, &removed) || removed > 1 ||
        (!removed && !take_len_and_bytes(in, &value)))
        return ERR_CORRUPTION;
    return mvcc_mem_load(loader, key, ts, removed, value);
}

/* Decodes a key with all its versions, and loads them. */
static err_t take_node(struct bytes *in, struct mvcc_mem_loader *loader)
{
    struct bytes key;
    uint32_t versions;
    if (!take_len_and_bytes(in, &key) || !take_u32(in, &versions) || versions == 0 ||
        (loader->node != NULL &&
         bytes_equal(bytes_from(loader->node->key, loader->node->key_len), key)))
        return ERR_CORRUPTION; /* damaged, or the same key twice */
    err_t rc = ERR_OK;
    for (uint32_t i = 0; i < versions && rc == ERR_OK; i++)
        rc = take_version(in, key, loader);
    return rc;
}

/* Fills `m`, which must be empty, from an image. */
static err_t image_decode(struct bytes in, struct mvcc_mem *m)
{
    uint32_t found_magic, crc;
    uint8_t format;
    uint64_t last_commit_ts, floor, keys;
    struct mvcc_mem_loader loader;
    if (in.len < HEAD_SIZE + CRC_SIZE)
        return ERR_CORRUPTION;
    crc = load_u32(in.data + in.len - CRC_SIZE);
    in.len -= CRC_SIZE;
    if (crc32c(0, in) != crc)
        return ERR_CORRUPTION;
    if (!take_u32(&in, &found_magic) || found_magic != magic || !take_u8(&in, &format) ||
        format != FORMAT || !take_u64(&in, &last_commit_ts) || !take_u64(&in, &floor) ||
        !take_u64(&in, &keys))
        return ERR_CORRUPTION;
    err_t rc = mvcc_mem_load_begin(&loader, m, last_commit_ts, floor);
    for (; keys > 0 && rc == ERR_OK; keys--)
        rc = take_node(&in, &loader);
    return rc == ERR_OK && in.len > 0 ? ERR_CORRUPTION : rc;
}

err_t mvcc_mem_decode(struct bytes in, struct mvcc_mem **ret, struct err *e)
{
    struct mvcc_mem *m = mvcc_mem_new();
    err_t rc = image_decode(in, m);
    if (rc != ERR_OK) {
        mvcc_mem_free(m);
        return err_set(e, rc, "could not decode a store image of %zu bytes", in.len);
    }
    *ret = m;
    return ERR_OK;
}
