/* Region split: one range becomes two, on every replica, at the same log index.
 *
 *   before   [start ......................... end)   region 7              version 3
 *   after    [start ...... key)[key ......... end)   region 7, region 12   both version 4
 *
 * 1. The halves cover the old range without gap or overlap. Region 1 keeps the first keys, which include the system's.
 * 2. Both halves have the greater version, so neither serves a request that names version 3.
 * 3. Both metas and both applied indexes are written in one engine batch: after a crash there is the whole region, or
 *    both halves. Both halves remember all exactly-once writes of the whole region.
 * 4. The right half starts with peers on the same stores. Its log starts after index 1. The store that leads the left
 *    half campaigns for the right half at once.
 * 5. A split that a crash has undone is applied again before the store serves (startup.c).
 * 6. No store applies a split before a majority knows that it is committed (split_commit.h). */
#include "split_entry.h"

#include <assert.h>

#include "base/codec.h"

enum { SPLIT_FORMAT = 1, SPLIT_HEAD = 32 };

/* ---- Bytes -------------------------------------------------------------------------------- */

err_t region_split_encode(const struct region_split *s, struct buf *ret)
{
    size_t len = SPLIT_HEAD + s->n * sizeof(uint64_t) + s->key.len;
    uint8_t *at = buf_reserve(ret, len);
    if (at == NULL)
        return ERR_NOMEM;
    ret->len += len;
    put_u8(&at, SPLIT_FORMAT);
    put_u8(&at, (uint8_t)s->n);
    put_u16(&at, 0);
    put_u32(&at, (uint32_t)s->key.len);
    put_u64(&at, s->conf_ver);
    put_u64(&at, s->version);
    put_u64(&at, s->right);
    for (unsigned i = 0; i < s->n; i++)
        put_u64(&at, s->peers[i]);
    put_bytes(&at, s->key);
    return ERR_OK;
}

err_t region_split_decode(struct bytes in, struct region_split *ret)
{
    struct region_split s = { 0 };
    uint8_t format, peer_count;
    uint16_t zero;
    uint32_t key_len;
    if (!take_u8(&in, &format) || !take_u8(&in, &peer_count) || !take_u16(&in, &zero) ||
        !take_u32(&in, &key_len) || !take_u64(&in, &s.conf_ver) || !take_u64(&in, &s.version) ||
        !take_u64(&in, &s.right) || format != SPLIT_FORMAT || zero != 0 || peer_count == 0 ||
        peer_count > RAFT_MAX_PEERS)
        return ERR_CORRUPTION;
    for (s.n = 0; s.n < peer_count; s.n++)
        if (!take_u64(&in, &s.peers[s.n]) || s.peers[s.n] == RAFT_NONE ||
            (s.n > 0 && s.peers[s.n - 1] >= s.peers[s.n]))
            return ERR_CORRUPTION;
    if (s.right == 0 || key_len == 0 || key_len > REGION_KEY_MAX ||
        !take_bytes(&in, key_len, &s.key) || in.len != 0)
        return ERR_CORRUPTION;
    *ret = s;
    return ERR_OK;
}

/* ---- The cut ------------------------------------------------------------------------------ */

const char *region_split_refused(const struct region_meta *meta, const struct region_split *s)
{
    if (s->conf_ver != meta->conf_ver || s->version != meta->version)
        return "the region was changed meanwhile";
    if (meta->conf.outgoing != 0 || meta->fence.by != 0) /* a joint configuration, or a merge */
        return "another change of the region is running";
    if (s->n != meta->conf.n)
        return "the new region must have as many peers as the old one";
    if (s->right == meta->id)
        return "the new region has the id of the old one";
    if (s->key.len < 4) /* the namespace takes 4 bytes */
        return "the split key must begin with a 4-byte namespace id";
    if (bytes_compare(s->key, buf_bytes(&meta->start)) <= 0 ||
        (!meta->end_unbounded && bytes_compare(s->key, buf_bytes(&meta->end)) >= 0))
        return "the key is not inside the region, or is its start";
    return NULL;
}

err_t region_split_cut(struct region_meta *meta, const struct region_split *s,
                       struct region_meta *right)
{
    struct region_meta half = *meta;
    struct buf left_end = { 0 };
    assert(region_split_refused(meta, s) == NULL);
    half.start = (struct buf){ 0 };
    err_t rc = buf_append(&half.start, s->key);
    if (rc == ERR_OK)
        rc = buf_append(&left_end, s->key);
    if (rc != ERR_OK) {
        buf_free(&half.start);
        return rc;
    }
    half.id = s->right;
    memcpy(half.conf.id, s->peers, s->n * sizeof s->peers[0]);
    half.conf_ver = 1;
    half.version = ++meta->version;
    meta->end = left_end; /* the right half has taken the old end over */
    meta->end_unbounded = false;
    *right = half;
    return ERR_OK;
}
