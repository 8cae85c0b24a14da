/* Checks and random changes of regions. replicas.h has an overview. */
#include "sim_cluster/replicas.h"

#include <inttypes.h>
#include <string.h>

#include "base/codec.h"
#include "pd/pd.h"
#include "region/region.h"
#include "storage/damage.h"
#include "storage/engine_mem.h"
#include "storage/rows.h"

enum { REGIONS_MAX = 256, KEYS = 16 };

/* ---- Damage -------------------------------------------------------------------------------------------------- */

void replicas_damage(struct sim_cluster *c, unsigned node, struct prng *prng)
{
    struct storage *store = node_storage(sim_cluster_node(c, node));
    enum engine_family family = prng_chance(prng, 1, 2)
                                    ? ENGINE_CAS
                                    : (enum engine_family)prng_below(prng, ENGINE_FAMILIES);
    uint8_t start[5], end[5];
    uint32_t ns = (uint32_t)prng_below(prng, storage_namespace_next(store));
    store_u32_be(start, ns);
    store_u32_be(end, ns + (uint32_t)prng_range(prng, 1, 3));
    start[4] = (uint8_t)prng_below(prng, 128);
    end[4] = (uint8_t)prng_below(prng, 128);
    bool has_namespaces = family <= ENGINE_CAS || family == ENGINE_HISTORY;
    (void)!engine_mem_damage(storage_engine(store), family, bytes_from(start, has_namespaces * 5u),
                             has_namespaces ? bytes_from(end, 5) : (struct bytes){ 0 }, NULL);
}

void replicas_withhold(struct sim_cluster *c, unsigned node, err_t rc, unsigned families)
{
    sim_disk_return_files(sim_cluster_disk(c, node));
    sim_disk_withhold(sim_cluster_disk(c, node), "/store/db/CURRENT", rc);
    if (sim_cluster_is_up(c, node))
        engine_mem_fail_reads(storage_engine(node_storage(sim_cluster_node(c, node))), families);
}

bool replicas_are_whole(struct sim_cluster *c, unsigned node)
{
    if (!sim_cluster_is_up(c, node))
        return false;
    struct storage *store = node_storage(sim_cluster_node(c, node));
    return !engine_mem_compact(storage_engine(store)) && !storage_has_holes(store) &&
           !storage_is_in_doubt(store, NULL);
}

/* ---- Checks -------------------------------------------------------------------------------------------------- */

/* The first replica of a region that replicas_agree() has found. The others are compared with it. */
struct first_replica {
    struct region_info info;
    struct digest digest;
    unsigned node; /* the node that has this replica */
};

struct comparison {
    struct sim_cluster *c;
    struct node *node;
    unsigned node_index;
    unsigned count; /* of `regions` */
    struct first_replica regions[REGIONS_MAX];
    char *why;
    size_t len; /* of the buffer `why` */
    bool agree;
};

static void report_difference(struct comparison *cmp, const struct region_info *info,
                              const struct first_replica *first, const char *what)
{
    if (cmp->agree)
        snprintf(cmp->why, cmp->len,
                 "region %" PRIu64 ": n%u (applied %" PRIu64 ", epoch {%" PRIu64 ",%" PRIu64
                 "}) and n%u (%" PRIu64 ", {%" PRIu64 ",%" PRIu64 "}) %s",
                 info->id, cmp->node_index + 1, info->applied, info->conf_ver, info->version,
                 first->node + 1, first->info.applied, first->info.conf_ver, first->info.version,
                 what);
    cmp->agree = false;
}

/* Compares a replica with the first one of its region. If it is the first one itself, remembers it. */
static void compare_region(void *user, const struct region_info *info)
{
    struct comparison *cmp = user;
    struct storage_range range = { info->start, info->end, info->end_unbounded, info->id };
    struct err e = { 0 };
    struct digest digest;
    struct first_replica *first = cmp->regions;
    while (first < cmp->regions + cmp->count && first->info.id != info->id)
        first++;
    if (first == cmp->regions + REGIONS_MAX) {
        cmp->agree = false;
        snprintf(cmp->why, cmp->len,
                 "there are more than %d regions to compare: raise REGIONS_MAX in replicas.c",
                 REGIONS_MAX);
        return;
    }
    if (storage_digest_range(node_storage(cmp->node), &range, &digest, &e) != ERR_OK) {
        cmp->agree = false;
        snprintf(cmp->why, cmp->len, "region %" PRIu64 " of n%u cannot be read: %s", info->id,
                 cmp->node_index + 1, e.msg);
        return;
    }
    if (first == cmp->regions + cmp->count) { /* the first replica of this region */
        *first = (struct first_replica){ *info, digest, cmp->node_index };
        cmp->count++;
    } else if (first->info.applied != info->applied || first->info.conf_ver != info->conf_ver) {
        report_difference(cmp, info, first,
                          "have applied different entries although no client writes");
    } else if (!digest_equal(&first->digest, &digest)) {
        report_difference(cmp, info, first, "have different rows");
    }
}

static const struct first_replica *find_region_starting_at(const struct comparison *cmp,
                                                           struct bytes start)
{
    for (unsigned i = 0; i < cmp->count; i++)
        if (bytes_equal(cmp->regions[i].info.start, start))
            return &cmp->regions[i];
    return NULL;
}

/* Every region must have enough replicas, and all of them must be voters. */
static void check_voters(struct comparison *cmp)
{
    unsigned nodes = sim_cluster_config(cmp->c)->nodes, wanted = nodes < 3 ? 1 : 3;
    for (unsigned i = 0; cmp->agree && i < cmp->count; i++) {
        const struct region_info *info = &cmp->regions[i].info;
        unsigned voters = 0;
        for (size_t k = 0; k < info->peer_count; k++)
            voters += info->peers[k].voter;
        if (voters >= wanted && voters == info->peer_count)
            continue;
        cmp->agree = false;
        snprintf(cmp->why, cmp->len,
                 "region %" PRIu64
                 " has %zu replicas and %u voters: all must be voters, and at least %u",
                 info->id, info->peer_count, voters, wanted);
    }
}

/* The regions must cover all keys without a gap. Walks from the region that starts at the empty key to the region that
 * starts at its end key, and so on, until a region has no end key. */
static void check_gaps(struct comparison *cmp)
{
    struct bytes next_start = { 0 };
    for (unsigned steps = 0; cmp->agree && steps <= cmp->count; steps++) {
        const struct first_replica *region = find_region_starting_at(cmp, next_start);
        if (region != NULL && region->info.end_unbounded)
            return;
        if (region == NULL)
            break;
        next_start = region->info.end;
    }
    if (cmp->agree)
        snprintf(cmp->why, cmp->len, "no region starts at the end key of another one (%zu bytes)",
                 next_start.len);
    cmp->agree = false;
}

bool replicas_agree(struct sim_cluster *c, char *why, size_t len)
{
    struct comparison cmp = { .c = c, .why = why, .len = len, .agree = true };
    for (; cmp.node_index < sim_cluster_config(c)->nodes && cmp.agree; cmp.node_index++) {
        cmp.node = sim_cluster_node(c, cmp.node_index);
        if (!replicas_are_whole(c, cmp.node_index)) {
            snprintf(why, len, "n%u is %s", cmp.node_index + 1,
                     cmp.node == NULL ? "not up" : "damaged");
            return false;
        }
        region_each(node_regions(cmp.node), compare_region, &cmp);
    }
    check_gaps(&cmp);
    check_voters(&cmp);
    return cmp.agree;
}

static void note_sleeping_learner(void *is_found, const struct region_info *info)
{
    for (const struct region_peer_info *p = info->peers; p < info->peers + info->peer_count; p++)
        *(bool *)is_found |= info->asleep && p->id == info->peer_id && p->learner;
}

bool replicas_have_sleeping_learner(struct sim_cluster *c)
{
    bool is_found = false;
    for (unsigned i = 0; i < sim_cluster_config(c)->nodes; i++)
        if (sim_cluster_node(c, i) != NULL)
            region_each(node_regions(sim_cluster_node(c, i)), note_sleeping_learner, &is_found);
    return is_found;
}

bool replicas_find_leader(struct sim_cluster *c, struct bytes key, unsigned *ret)
{
    raft_term newest = 0;
    for (unsigned i = 0; i < sim_cluster_config(c)->nodes; i++) {
        struct node *n = sim_cluster_node(c, i);
        struct region_info info;
        if (n != NULL && region_info_at(node_regions(n), key, &info) == ERR_OK && info.leads &&
            info.term > newest) {
            newest = info.term;
            *ret = i;
        }
    }
    return newest != 0;
}

bool replicas_find_system_leader(struct sim_cluster *c, unsigned *ret)
{
    return replicas_find_leader(c, bytes_from("\0\0\0\0", 4), ret); /* the system's namespace */
}

/* ---- Changes ------------------------------------------------------------------------------------------------- */

struct led_regions {
    struct region_info regions[REGIONS_MAX];
    unsigned count;
};

static void add_led_region(void *user, const struct region_info *info)
{
    struct led_regions *led_regions = user;
    if (info->leads && led_regions->count < REGIONS_MAX)
        led_regions->regions[led_regions->count++] = *info;
}

/* Sets `ret` to a random region that the node leads. Returns false if the node is down or leads none. */
static bool random_led_region(struct sim_cluster *c, unsigned node, struct prng *prng,
                              struct region_info *ret)
{
    struct node *n = sim_cluster_node(c, node);
    struct led_regions led_regions = { .count = 0 };
    if (n != NULL)
        region_each(node_regions(n), add_led_region, &led_regions);
    uint64_t random_bits = prng_u64(prng);
    if (led_regions.count == 0)
        return false;
    *ret = led_regions.regions[random_bits % led_regions.count];
    return true;
}

static struct region_epoch epoch_of(const struct region_info *info)
{
    return (struct region_epoch){ info->conf_ver, info->version };
}

/* Allocates `n` unused ids for regions and peers, in ascending order. It asks the PD for store ids: these serve as
 * well, because stores, regions and peers get their ids from one counter. Returns false if there is no PD leader. */
static bool allocate_ids(struct sim_cluster *c, unsigned n, uint64_t *ret)
{
    for (unsigned i = 0; i < sim_cluster_config(c)->nodes; i++) {
        struct node *node = sim_cluster_node(c, i);
        if (node == NULL || !pd_is_leader(node_pd(node)))
            continue;
        unsigned got = 0;
        while (got < n &&
               pd_allocate_store_id(node_pd(node), STORAGE_VERSION, &ret[got], NULL) == ERR_OK)
            got++;
        return got == n;
    }
    return false;
}

bool replicas_split(struct sim_cluster *c, unsigned node, struct prng *prng)
{
    struct region_info info;
    uint64_t new_ids[RAFT_MAX_PEERS + 1]; /* of the new region, then of its peers */
    unsigned key = (unsigned)prng_below(prng, KEYS);
    char encoded_key[16];
    if (!random_led_region(c, node, prng, &info))
        return false;
    if (!allocate_ids(c, (unsigned)info.peer_count + 1, new_ids))
        return false;
    store_u32_be((uint8_t *)encoded_key, 1); /* namespace of the workload's keys */
    int len = snprintf(encoded_key + 4, sizeof encoded_key - 4, "k%02u", key);
    return region_split(node_regions(sim_cluster_node(c, node)), info.id, epoch_of(&info),
                        bytes_from(encoded_key, 4 + (size_t)len), new_ids[0], new_ids + 1,
                        (unsigned)info.peer_count, NULL) == ERR_OK;
}

bool replicas_split_at(struct sim_cluster *c, struct bytes key)
{
    struct region_info info = { 0 };
    uint64_t new_ids[RAFT_MAX_PEERS + 1]; /* of the new region, then of its peers */
    unsigned leader = 0, nodes = sim_cluster_config(c)->nodes;
    while (leader < nodes &&
           (!sim_cluster_is_up(c, leader) ||
            region_info_at(node_regions(sim_cluster_node(c, leader)), key, &info) != ERR_OK ||
            !info.leads))
        leader++;
    return leader < nodes && !bytes_equal(info.start, key) &&
           allocate_ids(c, (unsigned)info.peer_count + 1, new_ids) &&
           region_split(node_regions(sim_cluster_node(c, leader)), info.id, epoch_of(&info), key,
                        new_ids[0], new_ids + 1, (unsigned)info.peer_count, NULL) == ERR_OK;
}

/* Returns a store without a replica of the region; 0: there is none. */
static uint64_t store_without_replica(const struct sim_cluster *c, const struct region_info *info)
{
    for (uint64_t store = 1; store <= sim_cluster_config(c)->nodes; store++) {
        bool has_replica = false;
        for (unsigned i = 0; i < info->peer_count; i++)
            has_replica = has_replica || info->peers[i].store == store;
        if (!has_replica)
            return store;
    }
    return 0;
}

bool replicas_add_learner(struct sim_cluster *c, struct bytes key, unsigned leader, unsigned *ret)
{
    struct region_store *regions = node_regions(sim_cluster_node(c, leader));
    struct region_peer_change change = { .kind = RAFT_CC_LEARNER };
    struct region_info info;
    if (region_info_at(regions, key, &info) != ERR_OK ||
        (change.store = store_without_replica(c, &info)) == 0 || !allocate_ids(c, 1, &change.peer))
        return false;
    *ret = (unsigned)change.store - 1;
    return region_change_peers(regions, info.id, epoch_of(&info), &change, /* count */ 1, NULL) ==
           ERR_OK;
}

/* Makes one step of a move. If the region has a learner, promotes or removes it. Otherwise adds a learner on a store
 * without a replica. If every store has a replica, turns a voter into a learner. */
bool replicas_step_move(struct sim_cluster *c, unsigned node, struct prng *prng)
{
    struct region_info info;
    bool promote = prng_chance(prng, 2, 3);
    uint64_t random_bits = prng_u64(prng);
    uint64_t new_peer_id;
    if (!random_led_region(c, node, prng, &info) || !allocate_ids(c, 1, &new_peer_id))
        return false;
    struct region_peer_change change = { RAFT_CC_LEARNER, new_peer_id,
                                         store_without_replica(c, &info) };
    const struct region_peer_info *random_peer = &info.peers[random_bits % info.peer_count];
    /* every store has a replica: demotes a random peer, unless it is the leader */
    if (change.store == 0 && random_peer->id != info.peer_id)
        change = (struct region_peer_change){ RAFT_CC_LEARNER, random_peer->id, /* store */ 0 };
    for (unsigned i = 0; i < info.peer_count; i++)
        if (info.peers[i].learner)
            change = (struct region_peer_change){ promote ? RAFT_CC_VOTER : RAFT_CC_REMOVE,
                                                  info.peers[i].id, /* store */ 0 };
    return region_change_peers(node_regions(sim_cluster_node(c, node)), info.id, epoch_of(&info),
                               &change, /* count */ 1, NULL) == ERR_OK;
}

struct neighbours {
    const struct region_info *left;
    struct region_info right;
};

/* Called for each region: if it is the right neighbour of n->left, copies it to n->right. */
static void find_right(void *user, const struct region_info *info)
{
    struct neighbours *n = user;
    if (!n->left->end_unbounded && bytes_equal(info->start, n->left->end))
        n->right = *info;
}

/* Merges the right neighbour into a region that `node` leads. If another node leads the neighbour,
 * only asks for a transfer of this leadership to `node`, and returns false. A later call can merge them. */
static bool merge(struct sim_cluster *c, unsigned node, const struct region_info *left)
{
    struct neighbours n = { .left = left };
    region_each(node_regions(sim_cluster_node(c, node)), find_right, &n);
    uint64_t leader = n.right.leader_store, own_store = node + 1;
    if (n.right.id == 0 || leader == 0) /* no neighbour on this node, or its leader is unknown */
        return false;
    if (leader == own_store)
        return region_merge(node_regions(sim_cluster_node(c, node)), left->id, epoch_of(left),
                            epoch_of(&n.right), NULL) == ERR_OK;
    struct node *other = sim_cluster_node(c, (unsigned)leader - 1);
    if (other != NULL)
        (void)!region_transfer(node_regions(other), n.right.id, own_store, NULL);
    return false;
}

bool replicas_merge(struct sim_cluster *c, unsigned node, struct prng *prng)
{
    struct region_info left;
    return random_led_region(c, node, prng, &left) && merge(c, node, &left);
}

/* Sets `node` to the leader of the region that has the key, and `ret` to that region. Returns false if it has none. */
static bool find_region(struct sim_cluster *c, struct bytes key, unsigned *node,
                        struct region_info *ret)
{
    return replicas_find_leader(c, key, node) &&
           region_info_at(node_regions(sim_cluster_node(c, *node)), key, ret) == ERR_OK;
}

bool replicas_merge_at(struct sim_cluster *c, struct bytes key)
{
    struct region_info left;
    unsigned node;
    return find_region(c, key, &node, &left) && merge(c, node, &left);
}

bool replicas_transfer_leader_at(struct sim_cluster *c, struct bytes key, struct prng *prng)
{
    struct region_info info;
    unsigned node;
    if (!find_region(c, key, &node, &info))
        return false;
    uint64_t store = info.peers[prng_below(prng, info.peer_count)].store;
    return store != node + 1 &&
           region_transfer(node_regions(sim_cluster_node(c, node)), info.id, store, NULL) == ERR_OK;
}

bool replicas_transfer_leader(struct sim_cluster *c, unsigned node, struct prng *prng)
{
    struct region_info info;
    uint64_t store = 1 + prng_below(prng, sim_cluster_config(c)->nodes);
    return random_led_region(c, node, prng, &info) &&
           region_transfer(node_regions(sim_cluster_node(c, node)), info.id, store, NULL) == ERR_OK;
}

bool replicas_transfer_system_leader(struct sim_cluster *c, unsigned node, struct prng *prng)
{
    struct region_store *regions = node_regions(sim_cluster_node(c, node));
    struct region_info info;
    if (region_info(regions, REGION_SYSTEM, &info) != ERR_OK)
        return false;
    size_t peer = (size_t)prng_below(prng, info.peer_count);
    if (info.peers[peer].id == info.peer_id)
        peer = (peer + 1) % info.peer_count;
    return region_transfer(regions, REGION_SYSTEM, info.peers[peer].store, NULL) == ERR_OK;
}
