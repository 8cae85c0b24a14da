/* The cache of regions, sorted by start key. No two cached regions overlap.
 *
 *     [start a ......... end)[start b ... end)      (not known)      [start c .................. no end
 *
 * If a cached region is outdated, the server answers EPOCH_NOT_MATCH with the current regions. If the server itself
 * lags behind, it may send outdated regions. So a received region is ignored if it overlaps a cached region and is
 * older. "Older" means:
 *   if the ids are equal       its `conf_ver` or its `version` is lower
 *   if the ids differ          its `version` is lower */
#include "client_int.h"
#include "fields/kvrpc.h"

#include <stdlib.h>

#include "base/array.h"

enum { ENCODED_MAX = 4 + CLIENT_KEY_MAX }; /* an encoded key: the namespace id, then the key */

static struct bytes start_of(const struct client_region *r)
{
    return bytes_from(r->keys, r->start_len);
}

/* Compares a key of namespace `ns` with `other`, an encoded key: the namespace in four bytes, then the key. */
static int compare(uint32_t ns, struct bytes key, struct bytes other)
{
    uint8_t head[4] = { (uint8_t)(ns >> 24), (uint8_t)(ns >> 16), (uint8_t)(ns >> 8), (uint8_t)ns };
    size_t n = other.len < 4 ? other.len : 4;
    int order = n > 0 ? memcmp(head, other.data, n) : 0;
    if (order != 0)
        return order;
    /* `other` is shorter than a namespace id (it may be empty), and is a prefix of `head`: it sorts first */
    if (other.len < 4)
        return 1;
    return bytes_compare(key, bytes_from(other.data + 4, other.len - 4));
}

bool client_regions_holds(const struct client_region *r, uint32_t ns, struct bytes key)
{
    return compare(ns, key, start_of(r)) >= 0 &&
           (!r->bounded || compare(ns, key, client_region_end(r)) < 0);
}

struct client_region *client_regions_find(struct flotilla *f, uint32_t ns, struct bytes key)
{
    /* finds the first region whose start key is greater than `key`; the region before it may have the key */
    size_t low = array_search(i, f->region_count, compare(ns, key, start_of(f->regions[i])) >= 0);
    struct client_region *r = low > 0 ? f->regions[low - 1] : NULL;
    if (r == NULL || !client_regions_holds(r, ns, key))
        return NULL;
    r->was_used = true;
    return r;
}

void client_regions_free(struct flotilla *f)
{
    while (f->region_count > 0)
        free(f->regions[--f->region_count]);
    free(f->regions);
    f->regions = NULL;
    f->region_cap = 0;
}

void client_regions_forget_leader(struct flotilla *f, const struct client_conn *c)
{
    for (size_t i = 0; i < f->region_count; i++)
        if (f->regions[i]->leader == c)
            f->regions[i]->leader = NULL;
}

static void remove_at(struct flotilla *f, size_t i)
{
    free(f->regions[i]);
    memmove(f->regions + i, f->regions + i + 1,
            (--f->region_count - i) * sizeof(struct client_region *));
}

void client_regions_forget(struct flotilla *f, const struct client_region *r)
{
    for (size_t i = 0; i < f->region_count; i++)
        if (f->regions[i] == r) {
            remove_at(f, i);
            return;
        }
}

/* Removes a region that has not been used lately, but not `kept`. This is the clock algorithm: the search goes round
 * the cache, and spares a region once for having been used. */
static void evict(struct flotilla *f, const struct client_region *kept)
{
    size_t i = f->eviction_index % f->region_count;
    for (; f->regions[i]->was_used || f->regions[i] == kept; i = (i + 1) % f->region_count)
        f->regions[i]->was_used = false;
    remove_at(f, i);
    f->eviction_index = i;
}

/* ---- Adding regions ---- */

static bool read_epoch(struct bytes in, struct client_epoch *ret)
{
    struct pb_field f;
    while (pb_next(&in, &f))
        if (f.number == PB_EPOCH_CONF_VER && f.type == PB_VARINT)
            ret->conf_ver = f.value;
        else if (f.number == PB_EPOCH_VERSION && f.type == PB_VARINT)
            ret->version = f.value;
    return in.len == 0;
}

/* A region from a response. */
struct new_region {
    struct client_epoch epoch;
    struct bytes start, end;
    /* bounded: the message has an end key; unbounded: it says that there is none */
    bool bounded, unbounded;
};

/* Decodes a kv.Region. False: it is malformed. */
static bool read_region(struct bytes in, struct new_region *ret)
{
    struct new_region region = { 0 };
    struct pb_field f;
    while (pb_next(&in, &f)) {
        if (f.number == PB_REGION_ID && f.type == PB_VARINT)
            region.epoch.id = f.value;
        else if (f.number == PB_REGION_START_KEY && f.type == PB_BYTES)
            region.start = f.bytes;
        else if (f.number == PB_REGION_END_KEY && f.type == PB_BYTES)
            region.end = f.bytes, region.bounded = true;
        else if (f.number == PB_REGION_UNBOUNDED && f.type == PB_VARINT)
            region.unbounded = f.value != 0;
        else if (f.number == PB_REGION_EPOCH &&
                 (f.type != PB_BYTES || !read_epoch(f.bytes, &region.epoch)))
            return false;
    }
    *ret = region;
    /* The message must have exactly one of the fields `end_key` and `unbounded`. */
    return in.len == 0 && region.epoch.id != 0 && region.bounded != region.unbounded &&
           region.start.len <= ENCODED_MAX && region.end.len <= ENCODED_MAX &&
           (region.unbounded || bytes_compare(region.start, region.end) < 0);
}

/* Returns true if `received`, a region from a response, is older than the cached region `known`, or has the same id
 * and epoch. The two regions overlap. */
static bool not_newer(const struct new_region *received, const struct client_region *known)
{
    const struct client_epoch *a = &received->epoch, *b = &known->epoch;
    if (a->id == b->id)
        return a->version < b->version || a->conf_ver < b->conf_ver ||
               (a->version == b->version && a->conf_ver == b->conf_ver);
    return a->version < b->version;
}

/* Returns how many cached regions overlap with the region `received`. `*first` is the index of the first one, or if
 * there is none, the index at which `received` belongs. */
static size_t count_overlapping(const struct flotilla *f, const struct new_region *received,
                                size_t *first)
{
    /* finds the first region that ends after the start key of `received` */
    size_t low =
        array_search(i, f->region_count,
                     f->regions[i]->bounded &&
                         bytes_compare(client_region_end(f->regions[i]), received->start) <= 0);
    size_t n = 0;
    while (low + n < f->region_count &&
           (!received->bounded || bytes_compare(start_of(f->regions[low + n]), received->end) < 0))
        n++;
    *first = low;
    return n;
}

static struct client_region *region_new(const struct new_region *received,
                                        struct client_conn *leader)
{
    struct client_region *r = malloc(sizeof *r + received->start.len + received->end.len);
    if (r == NULL)
        return NULL;
    *r = (struct client_region){ .epoch = received->epoch,
                                 .leader = leader,
                                 .bounded = received->bounded,
                                 .start_len = (uint32_t)received->start.len,
                                 .end_len = (uint32_t)received->end.len };
    if (received->start.len > 0)
        memcpy(r->keys, received->start.data, received->start.len);
    if (received->end.len > 0)
        memcpy(r->keys + received->start.len, received->end.data, received->end.len);
    return r;
}

/* Makes room for one more region. False: no memory. */
static bool make_room(struct flotilla *f)
{
    if (f->region_count < f->region_cap)
        return true;
    size_t cap = f->region_cap == 0 ? 16 : f->region_cap * 2;
    struct client_region **more = realloc(f->regions, cap * sizeof(struct client_region *));
    if (more == NULL)
        return false;
    f->regions = more;
    f->region_cap = cap;
    return true;
}

bool client_regions_learn(struct flotilla *f, struct bytes message, struct client_conn *leader)
{
    struct new_region received;
    size_t first;
    if (!read_region(message, &received) || !make_room(f))
        return false;
    size_t overlapping = count_overlapping(f, &received, &first);
    for (size_t i = first; i < first + overlapping; i++) {
        struct client_region *known = f->regions[i];
        if (not_newer(&received, known)) {
            bool same = memcmp(&received.epoch, &known->epoch, sizeof received.epoch) == 0;
            if (leader != NULL && same)
                known->leader = leader;
            return false;
        }
        if (leader == NULL)
            /* The response names no leader. The best guess is the leader of a region that is being replaced. */
            leader = known->leader;
    }
    struct client_region *r = region_new(&received, leader);
    if (r == NULL)
        return false;
    /* The new region replaces all that overlap with it. */
    for (size_t i = first; i < first + overlapping; i++)
        free(f->regions[i]);
    memmove(f->regions + first + 1, f->regions + first + overlapping,
            (f->region_count - first - overlapping) * sizeof(struct client_region *));
    f->regions[first] = r;
    f->region_count += 1 - overlapping;
    f->eviction_index += first <= f->eviction_index && overlapping == 0;
    if (f->region_count > CLIENT_REGIONS_MAX)
        evict(f, r);
    return true;
}
