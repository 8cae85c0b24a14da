/* Encodes and decodes a region's meta (meta.h). */
#include "region/meta.h"

#include <assert.h>

#include "base/codec.h"

enum {
    META_FORMAT = 1,
    META_HEAD = 36,    /* bytes before the peers */
    META_PEER = 16,    /* bytes of one peer */
    META_MERGING = 32, /* bytes of the optional part about merges */
    FLAG_UNBOUNDED = 1,
    FLAG_AUTO_LEAVE = 2,
    FLAG_ENDED = 4
};

void region_meta_first(struct region_meta *ret, const uint64_t *stores, unsigned n)
{
    assert(n >= 1 && n <= RAFT_MAX_PEERS);
    *ret = (struct region_meta){ .id = 1, .conf_ver = 1, .version = 1, .end_unbounded = true };
    ret->conf.n = (uint8_t)n;
    for (unsigned i = 0; i < n; i++) {
        assert(stores[i] != 0 && (i == 0 || stores[i - 1] < stores[i]));
        ret->conf.id[i] = ret->store[i] = stores[i];
        ret->conf.voters |= (uint16_t)(1u << i);
    }
}

void region_meta_free(struct region_meta *meta)
{
    buf_free(&meta->start);
    buf_free(&meta->end);
}

err_t region_meta_encode(const struct region_meta *meta, struct buf *ret)
{
    const struct raft_conf *c = &meta->conf;
    bool merging = meta->fence.by != 0 || meta->merge_refused_up_to != 0;
    /* 8: the lengths of the two keys */
    size_t len = META_HEAD + (size_t)c->n * META_PEER + 8 + meta->start.len + meta->end.len +
                 (merging ? META_MERGING : 0);
    uint8_t *at = buf_reserve(ret, len);
    if (at == NULL)
        return ERR_NOMEM;
    ret->len += len;
    put_u8(&at, META_FORMAT);
    put_u8(&at, (uint8_t)((meta->end_unbounded ? FLAG_UNBOUNDED : 0) |
                          (c->auto_leave ? FLAG_AUTO_LEAVE : 0) | (meta->ended ? FLAG_ENDED : 0)));
    put_u8(&at, c->n);
    put_u8(&at, merging);
    put_u64(&at, meta->id);
    put_u64(&at, meta->conf_ver);
    put_u64(&at, meta->version);
    put_u16(&at, c->voters);
    put_u16(&at, c->outgoing);
    put_u16(&at, c->learners);
    put_u16(&at, c->learners_next);
    for (unsigned i = 0; i < c->n; i++) {
        put_u64(&at, c->id[i]);
        put_u64(&at, meta->store[i]);
    }
    put_u32(&at, (uint32_t)meta->start.len);
    put_bytes(&at, buf_bytes(&meta->start));
    put_u32(&at, (uint32_t)meta->end.len);
    put_bytes(&at, buf_bytes(&meta->end));
    if (merging) {
        put_u64(&at, meta->merge_refused_up_to);
        put_u64(&at, meta->fence.by);
        put_u64(&at, meta->fence.by != 0 ? meta->fence.index : meta->unmerged_since);
        put_u64(&at, meta->fence.by != 0
                         ? meta->fence.term
                         : (uint64_t)meta->merged_id_hash << 32 | (uint32_t)meta->version);
    }
    return ERR_OK;
}

static bool take_peers(struct bytes *in, struct region_meta *m)
{
    for (unsigned i = 0; i < m->conf.n; i++)
        if (!take_u64(in, &m->conf.id[i]) || !take_u64(in, &m->store[i]) || m->conf.id[i] == 0 ||
            m->store[i] == 0 || (i > 0 && m->conf.id[i - 1] >= m->conf.id[i]))
            return false;
    return true;
}

static bool take_key(struct bytes *in, struct bytes *ret)
{
    uint32_t len;
    return take_u32(in, &len) && len <= REGION_KEY_MAX && take_bytes(in, len, ret);
}

/* Reads the optional part of a meta, which exists if the region is fenced or if `merge_refused_up_to` is not 0. The
 * meaning of the last two numbers depends on whether the region is fenced (meta.h). */
static bool take_merging(struct bytes *in, struct region_meta *m)
{
    uint64_t by, index_or_since, term_or_merge;
    if (!take_u64(in, &m->merge_refused_up_to) || !take_u64(in, &by) ||
        !take_u64(in, &index_or_since) || !take_u64(in, &term_or_merge) ||
        (m->merge_refused_up_to == 0 && by == 0))
        return false;
    if (by != 0)
        m->fence = (struct region_fenced){ by, index_or_since, term_or_merge };
    else if ((uint32_t)term_or_merge == (uint32_t)m->version) {
        /* The version in this part matches the region's, so the part is up to date. A store of the first release may
         * change the region without updating it (meta.h). */
        m->unmerged_since = index_or_since;
        m->merged_id_hash = (uint32_t)(term_or_merge >> 32);
    }
    return true;
}

/* Returns true if the masks contain only existing peers and at least one voter, and if no learner votes. */
static bool masks_sane(const struct raft_conf *c)
{
    unsigned all = (1u << c->n) - 1;
    return c->voters != 0 &&
           ((c->voters | c->outgoing | c->learners | c->learners_next) & ~all) == 0 &&
           (c->learners & (c->voters | c->outgoing)) == 0;
}

err_t region_meta_decode(struct bytes in, struct region_meta *ret)
{
    struct region_meta m = { 0 };
    struct bytes start, end;
    uint8_t format, flags, merging;
    if (!take_u8(&in, &format))
        return ERR_CORRUPTION;
    if (format > META_FORMAT)
        return ERR_UPGRADE_REQUIRED;
    struct raft_conf *c = &m.conf;
    bool good = take_u8(&in, &flags) && take_u8(&in, &c->n) && take_u8(&in, &merging) &&
                take_u64(&in, &m.id) && take_u64(&in, &m.conf_ver) && take_u64(&in, &m.version) &&
                take_u16(&in, &c->voters) && take_u16(&in, &c->outgoing) &&
                take_u16(&in, &c->learners) && take_u16(&in, &c->learners_next) && c->n >= 1 &&
                c->n <= RAFT_MAX_PEERS && merging <= 1 && m.id != 0 && take_peers(&in, &m) &&
                take_key(&in, &start) && take_key(&in, &end) &&
                (merging == 0 || take_merging(&in, &m)) && in.len == 0 && masks_sane(c);
    if (!good || format != META_FORMAT ||
        (flags & ~(FLAG_UNBOUNDED | FLAG_AUTO_LEAVE | FLAG_ENDED)) != 0)
        return ERR_CORRUPTION;
    m.end_unbounded = (flags & FLAG_UNBOUNDED) != 0;
    m.ended = (flags & FLAG_ENDED) != 0;
    c->auto_leave = (flags & FLAG_AUTO_LEAVE) != 0;
    if (m.end_unbounded ? end.len != 0 : bytes_compare(start, end) >= 0)
        return ERR_CORRUPTION;
    if (buf_append(&m.start, start) != ERR_OK || buf_append(&m.end, end) != ERR_OK) {
        region_meta_free(&m);
        return ERR_NOMEM;
    }
    *ret = m;
    return ERR_OK;
}

/* Returns the store of a new peer; 0: it is not found. `in`: the bytes after the change in its log entry. */
static uint64_t store_of_new_peer(struct bytes in, raft_id peer)
{
    uint64_t id, store;
    while (take_u64(&in, &id) && take_u64(&in, &store))
        if (id == peer)
            return store;
    return 0;
}

err_t region_meta_adopt(struct region_meta *meta, const struct raft_conf *conf,
                        const struct raft_cc *cc, struct bytes entry)
{
    uint8_t head[RAFT_CC_BYTES_MAX];
    uint64_t store[RAFT_MAX_PEERS] = { 0 };
    /* the change is encoded again only to find where it ends in the entry */
    size_t len = raft_cc_encode(cc, head);
    struct bytes new_peers =
        len < entry.len ? bytes_from(entry.data + len, entry.len - len) : (struct bytes){ 0 };
    for (unsigned i = 0; i < conf->n; i++) {
        store[i] = region_meta_store(meta, conf->id[i]);
        if (store[i] == 0)
            store[i] = store_of_new_peer(new_peers, conf->id[i]);
        if (store[i] == 0)
            return ERR_CORRUPTION;
    }
    memcpy(meta->store, store, sizeof store);
    meta->conf = *conf;
    meta->conf_ver++;
    return ERR_OK;
}

const char *region_meta_range_text(const struct region_meta *meta, char out[BYTES_RANGE_MAX])
{
    struct bytes end = buf_bytes(&meta->end);
    return bytes_range_text(buf_bytes(&meta->start), meta->end_unbounded ? NULL : &end, out);
}

raft_id region_meta_peer(const struct region_meta *meta, uint64_t store)
{
    for (unsigned i = 0; i < meta->conf.n; i++)
        if (meta->store[i] == store)
            return meta->conf.id[i];
    return RAFT_NONE;
}

bool region_meta_is_voter(const struct region_meta *meta, raft_id peer)
{
    for (unsigned i = 0; i < meta->conf.n; i++)
        if (meta->conf.id[i] == peer)
            return (meta->conf.voters >> i & 1) != 0;
    return false;
}

uint64_t region_meta_store(const struct region_meta *meta, raft_id peer)
{
    for (unsigned i = 0; i < meta->conf.n; i++)
        if (meta->conf.id[i] == peer)
            return meta->store[i];
    return 0;
}

struct storage_range region_meta_keys(const struct region_meta *meta)
{
    return (struct storage_range){ buf_bytes(&meta->start), buf_bytes(&meta->end),
                                   meta->end_unbounded, meta->id };
}

bool region_meta_holds(const struct region_meta *meta, uint32_t ns, struct bytes key)
{
    struct storage_range keys = region_meta_keys(meta);
    return storage_range_has(&keys, ns, key);
}

/* Folds the id of a region into 32 bits. The high bits must count too: after a recovery of region 1 the placement
 * driver gives ids that may differ from older ones only in these bits. */
static uint32_t short_id(uint64_t id)
{
    return (uint32_t)(id ^ (id >> 32) << 16);
}

void region_meta_record_entry(struct region_meta *meta, uint64_t hlc, uint64_t merged_with)
{
    if (meta->fence.by != 0) {
        /* the encoded meta has room either for the fence or for the last merge */
        meta->unmerged_since = 0;
        meta->merged_id_hash = 0;
    } else if (merged_with != 0 || meta->unmerged_since == 0) {
        /* This entry is a merge, or the time of the last merge is unknown. Either way no merge is newer than this
         * entry, so its stamp becomes `unmerged_since`. */
        meta->unmerged_since = hlc;
        meta->merged_id_hash = short_id(merged_with);
        /* region_meta_encode() stores `unmerged_since` only if `merge_refused_up_to` is not 0, so make it at least 1.
         * The value 1 refuses no merge, because all right neighbours have greater versions. */
        if (meta->merge_refused_up_to == 0)
            meta->merge_refused_up_to = 1;
    }
}

bool region_meta_merged_with(const struct region_meta *meta, uint64_t id)
{
    return meta->unmerged_since != 0 && meta->merged_id_hash == short_id(id);
}

err_t region_meta_copy(const struct region_meta *meta, struct region_meta *ret)
{
    struct region_meta copy = *meta;
    copy.start = copy.end = (struct buf){ 0 };
    if (buf_append(&copy.start, buf_bytes(&meta->start)) != ERR_OK ||
        buf_append(&copy.end, buf_bytes(&meta->end)) != ERR_OK) {
        region_meta_free(&copy);
        return ERR_NOMEM;
    }
    *ret = copy;
    return ERR_OK;
}

bool region_meta_has_other_replicas(struct bytes encoded)
{
    struct region_meta meta;
    if (region_meta_decode(encoded, &meta) != ERR_OK)
        return false;
    bool has_others = meta.ended || __builtin_popcount(meta.conf.voters | meta.conf.outgoing) > 1;
    region_meta_free(&meta);
    return has_others;
}
