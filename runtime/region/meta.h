/* The meta of a region: its range, its epoch and its peers. It is written in one engine batch with the log entry
 * that changes it (storage_apply_meta()).
 *
 *   | 1 u8 | flags u8 | number of peers u8 | merging u8 | id u64 | conf_ver u64 | version u64 |
 *   | voters u16 | outgoing u16 | learners u16 | learners_next u16 | for each peer: id u64, store u64 |
 *   | length u32 | start key | length u32 | end key |                                        little-endian
 *   if `merging` is 1, also:
 *     | merge_refused_up_to u64 | fence.by u64 | fence.index u64 | fence.term u64 |                       fenced region
 *     | merge_refused_up_to u64 | 0 u64 | unmerged_since u64 | version u32 | merged_id_hash u32 |         other region
 *
 * Stores of the first release do not update `unmerged_since` when they merge regions. To detect a stale value, the low
 * 32 bits of the region's version are stored after it. `unmerged_since` is valid only if they still match the version.
 *
 * Keys are encoded: the namespace, big-endian, then the user's bytes. A key is in the range if start <= key < end; with
 * `end_unbounded` there is no end. The masks `voters` to `learners_next` are those of struct raft_conf: bit i stands
 * for peer i of the list. */
#pragma once

#include "base/buf.h"
#include "base/err.h"
#include "raft/raft.h"
#include "storage/state.h"

enum { REGION_KEY_MAX = 4 + 4096 }; /* bytes: the namespace and the user's key */

/* The fence of a region that its left neighbour is about to take over (merge.c). Meanwhile the region serves only reads
 * at a stamp that its replica has applied. */
struct region_fenced {
    uint64_t by;      /* the left neighbour's id; 0: not fenced */
    raft_index index; /* index and term of the log entry that has fenced the region */
    raft_term term;
};

struct region_meta {
    uint64_t id, conf_ver, version;
    struct raft_conf conf;          /* its ids are peer ids */
    uint64_t store[RAFT_MAX_PEERS]; /* stores of the peers in conf.id, in the same order */
    struct buf start, end;          /* owned */
    bool end_unbounded;
    bool ended; /* the region was merged into another one, which has its rows */
    struct region_fenced fence;
    /* the region must not merge with a right neighbour of this version or a lower one; 0: no limit */
    uint64_t merge_refused_up_to;
    /* The region has not merged with a right neighbour after this stamp. If `merged_id_hash` is not 0, this is the
     * stamp of the last merge. A stamp of 0 means: not known, or the region is fenced. */
    uint64_t unmerged_since;
    /* short form of the id of the right neighbour in the last merge, for region_meta_merged_with() */
    uint32_t merged_id_hash;
};

/* Makes the meta of a cluster's first region: all keys, epoch {1,1}, and a voter on each of the `n` stores. The peer id
 * of each voter is the id of its store. `n` is 1 to RAFT_MAX_PEERS, and the stores are ascending. */
void region_meta_first(struct region_meta *ret, const uint64_t *stores, unsigned n);
void region_meta_free(struct region_meta *meta); /* {0} is allowed */
/* Appends the encoded meta. ERR_NOMEM. */
MUST_USE err_t region_meta_encode(const struct region_meta *meta, struct buf *ret);
/* Decodes a meta, which the caller frees with region_meta_free(). ERR_CORRUPTION; ERR_UPGRADE_REQUIRED: a later version
 * has written it; ERR_NOMEM. */
MUST_USE err_t region_meta_decode(struct bytes in, struct region_meta *ret);

/* Applies a new configuration and increases `conf_ver` by one. `entry`: the data of the log entry. It contains the
 * change `cc`, then 16 bytes for each peer that the change names: its id u64 and its store u64 (0 unless the peer is
 * new). ERR_CORRUPTION: neither `meta` nor `entry` has the store of a peer in `conf`. */
MUST_USE err_t region_meta_adopt(struct region_meta *meta, const struct raft_conf *conf,
                                 const struct raft_cc *cc, struct bytes entry);

/* Writes the range as text into `out`, and returns it. */
const char *region_meta_range_text(const struct region_meta *meta, char out[BYTES_RANGE_MAX]);
/* Returns the id of the region's peer on `store`; RAFT_NONE: there is none. */
raft_id region_meta_peer(const struct region_meta *meta, uint64_t store);
/* Returns the store of a peer; 0: the region has no such peer. */
uint64_t region_meta_store(const struct region_meta *meta, raft_id peer);
/* Returns true if the peer is a voter of the region. In a joint configuration: a voter of the new one. */
bool region_meta_is_voter(const struct region_meta *meta, raft_id peer);
/* Returns true if the region with this encoded meta has more than one voter, or no longer exists. */
bool region_meta_has_other_replicas(struct bytes encoded);
/* Returns the range, borrowed from `meta`. */
struct storage_range region_meta_keys(const struct region_meta *meta);
/* Returns true if the range contains the key `key` of namespace `ns`. */
bool region_meta_holds(const struct region_meta *meta, uint32_t ns, struct bytes key);
/* Updates `unmerged_since` and `merged_id_hash` of the meta when the region applies an administrative entry with the
 * stamp `hlc`. Not called for changes of peers. The argument `merged_with` is the id of the region that the entry
 * merges into this one; 0: the entry is no merge. */
void region_meta_record_entry(struct region_meta *meta, uint64_t hlc, uint64_t merged_with);
/* Returns true if, according to the meta, the region's last merge was with region `id`. */
bool region_meta_merged_with(const struct region_meta *meta, uint64_t id);
/* Copies the meta. After ERR_NOMEM `ret` is unchanged. */
MUST_USE err_t region_meta_copy(const struct region_meta *meta, struct region_meta *ret);
