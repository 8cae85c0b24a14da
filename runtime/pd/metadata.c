#include "pd/metadata.h"

#include <stdlib.h>

#include "base/must.h"
#include "base/pb.h"
#include "codec.h"
#include "fields/kvrpc.h"
#include "pd/report.h"

/* Stale locations are dropped when there are more than 2 * regions + LOCATIONS_SPARE locations. */
enum { LOCATIONS_SPARE = 100 };
enum { LOCATIONS_CHECKED = 4096 }; /* for one response; rounded up to whole shards */

struct location { /* of a region */
    uint64_t leader_store;
    size_t len;
    uint8_t region[]; /* kv.Region */
};

err_t pd_metadata_open(struct pd_metadata *m, struct env *env, struct err *e)
{
    *m = (struct pd_metadata){ 0 };
    uint64_t seed = env_random_u64(env);
    for (size_t i = 0; i < PD_SHARDS; i++)
        map_init(&m->locations[i], seed);
    err_t rc = catalog_engine_new(env, &(struct catalog_engine_config){ 0 }, &m->catalog, e);
    return rc == ERR_OK ? catalog_reader_open(m->catalog, &m->reader, e) : rc;
}

void pd_metadata_close(struct pd_metadata *m)
{
    for (size_t i = 0; i < PD_SHARDS; i++)
        map_free_with_values(&m->locations[i]);
    catalog_reader_close(m->reader);
    catalog_engine_free(m->catalog);
    catalog_parts_free(&m->parts);
    for (size_t i = 0; i < PD_RECORD_COUNT; i++)
        if (pd_records[i]->field != 0)
            pd_records[i]->free_cached(m);
    *m = (struct pd_metadata){ 0 };
}

struct pd_cursor pd_metadata_cursor(const struct pd_metadata *m)
{
    struct pd_cursor c = m->cursor;
    catalog_engine_identity(m->catalog, &c.catalog);
    c.part_version = m->parts_version;
    c.part_bytes_plus_one = m->parts_bytes + 1;
    for (size_t i = 0; i < PD_RECORD_COUNT; i++)
        if (pd_records[i]->cached_version != NULL)
            c.records[i] = pd_records[i]->cached_version(m);
    return c;
}

/* ---- Stores ------------------------------------------------------------------------------- */

const struct pd_store *pd_metadata_find_store(const struct pd_metadata *m, uint64_t id)
{
    for (size_t i = 0; i < m->store_count; i++)
        if (m->stores[i].id == id)
            return &m->stores[i];
    return NULL;
}

unsigned pd_metadata_stores_after(const struct pd_metadata *m, uint64_t id, uint64_t *ret,
                                  unsigned max)
{
    unsigned count = 0;
    size_t first = 0;
    while (first < m->store_count && m->stores[first].id <= id)
        first++;
    for (size_t i = 0; i < m->store_count && count < max; i++) {
        const struct pd_store *s = &m->stores[(first + i) % m->store_count];
        if (s->id != id && s->desired_state != PD_STORE_REMOVED)
            ret[count++] = s->id;
    }
    return count;
}

void pd_metadata_add_store(struct pd_metadata *m, const struct pd_store *store)
{
    size_t at = 0;
    while (at < m->store_count && m->stores[at].id < store->id)
        at++;
    if (at < m->store_count && m->stores[at].id == store->id) {
        struct pd_store *known = &m->stores[at];
        if (store->starts > known->starts || known->address[0] == '\0') {
            memcpy(known->address, store->address, sizeof known->address);
            known->starts = store->starts; /* these two tell how recent the address is */
            known->start_id = store->start_id;
        }
        return;
    }
    struct pd_store *more = must_realloc(m->stores, (m->store_count + 1) * sizeof *more);
    memmove(more + at + 1, more + at, (m->store_count - at) * sizeof *more);
    more[at] = *store;
    m->stores = more;
    m->store_count++;
}

/* ---- Records -------------------------------------------------------------------------------- */

void pd_metadata_put(const struct pd_metadata *m, struct buf *out)
{
    pb_append_u64(out, PB_STORE_HEARTBEAT_RESPONSE_VERSION, m->version);
    for (size_t i = 0; i < PD_RECORD_COUNT; i++)
        if (pd_records[i]->field != 0)
            pd_records[i]->put_cached(m, out);
}

/* Replaces the cached record, and sets `*changed`, if `in` has the record. */
static err_t receive(struct pd_metadata *m, const struct pd_record *record, struct bytes in,
                     bool *changed, struct err *e)
{
    struct bytes item, rest = in;
    size_t count = 0;
    while (record->field != 0 && pd_next_item(&rest, record->field, &item))
        count++;
    if (count == 0)
        return ERR_OK;
    struct bytes *items = must_calloc(count, sizeof *items);
    for (size_t i = 0; pd_next_item(&in, record->field, &item); i++)
        items[i] = item;
    err_t rc = record->receive(m, items, count, e);
    *changed = *changed || rc == ERR_OK;
    free(items);
    return rc;
}

/* Applies the records of a response with this cursor. If one is damaged, the node keeps the one that it has, and its
 * next heartbeat requests the new one again. The others are applied. */
static err_t update_records(struct pd_metadata *m, struct bytes in, struct pd_cursor *cursor,
                            bool *changed, struct err *e)
{
    err_t rc = ERR_OK;
    for (size_t i = 0; i < PD_RECORD_COUNT; i++) {
        const struct pd_record *record = pd_records[i];
        if (receive(m, record, in, changed, e) != ERR_OK) {
            cursor->records[i] = 0;
            rc = ERR_CORRUPTION;
        } else if (cursor->records[i] == 0 && record->unsupported != NULL) {
            *changed = record->unsupported(m) || *changed;
        }
    }
    return rc;
}

err_t pd_metadata_read(struct pd_metadata *m, struct bytes in, struct err *e)
{
    struct bytes rest = in;
    struct pb_field f;
    bool changed = false;
    uint64_t version = m->version;
    while (pb_next(&rest, &f))
        version = f.number == PB_STORE_HEARTBEAT_RESPONSE_VERSION ? f.value : version;
    if (rest.len != 0 || version > UINT32_MAX)
        return err_set(e, ERR_CORRUPTION, "the list of stores is damaged");
    m->version = (uint32_t)version;
    err_t rc = ERR_OK;
    for (size_t i = 0; i < PD_RECORD_COUNT; i++)
        if (receive(m, pd_records[i], in, &changed, e) != ERR_OK)
            rc = ERR_CORRUPTION;
    return rc;
}

/* ---- The catalog and locations ------------------------------------------------------------ */

/* Drops the received parts of a catalog snapshot. */
static void drop_parts(struct pd_metadata *m)
{
    catalog_parts_free(&m->parts);
    m->parts_version = m->parts_bytes = 0;
}

static err_t apply_snapshot(struct pd_metadata *m, struct bytes in, struct err *e)
{
    struct catalog_snapshot snapshot;
    err_t rc = catalog_snapshot_decode(in, &snapshot, e);
    if (rc != ERR_OK)
        return rc;
    rc = catalog_engine_apply(m->catalog, &snapshot, e);
    catalog_snapshot_free(&snapshot);
    return rc;
}

/* Adds a part of a long catalog snapshot, and applies the snapshot after its last part. Ignores a part that does not
 * continue the received ones. The cursor of the next heartbeat then requests the right part. */
static err_t add_part(struct pd_metadata *m, const PbSnapshotPart *part, struct err *e)
{
    if (part == NULL || part->version == 0 || part->bytes.len == 0 || part->offset > part->size ||
        part->bytes.len > part->size - part->offset)
        return err_set(e, ERR_INVALID_ARGUMENT, "a part of a catalog snapshot is malformed");
    if (part->offset == 0)
        drop_parts(m);
    else if (part->version != m->parts_version || part->offset != m->parts_bytes)
        return ERR_OK;
    m->parts_version = part->version;
    m->parts_bytes += part->bytes.len;
    bool is_last = m->parts_bytes == part->size;
    err_t rc = catalog_engine_apply_part(m->catalog, &m->parts, from_pb(part->bytes), is_last, e);
    if (rc != ERR_OK || is_last)
        drop_parts(m);
    return rc;
}

/* Applies the changes of the catalog in a response: a snapshot or a part of one, and then deltas. */
static err_t update_catalog(struct pd_metadata *m, struct bytes in, struct err *e)
{
    struct bytes item, parts_in = in, deltas_in = in;
    struct catalog_delta delta;
    struct arena arena = { .cap = PB_ARENA_BYTES_MAX };
    err_t rc = ERR_OK;
    if (pd_next_item(&in, PB_STORE_HEARTBEAT_RESPONSE_SNAPSHOT, &item))
        rc = apply_snapshot(m, item, e);
    else if (pd_next_item(&parts_in, PB_STORE_HEARTBEAT_RESPONSE_SNAPSHOT_PART, &item))
        rc = add_part(m, PB_DECODE(SnapshotPart, item, &arena, NULL), e);
    while (rc == ERR_OK && pd_next_item(&deltas_in, PB_STORE_HEARTBEAT_RESPONSE_DELTAS, &item)) {
        rc = catalog_delta_decode(item, &arena, &delta, e);
        if (rc == ERR_OK)
            rc = catalog_engine_apply_delta(m->catalog, &delta, e);
        arena_reset(&arena);
    }
    arena_free(&arena);
    return rc;
}

/* Returns the id of an encoded kv.Region; 0: it has none. */
static uint64_t region_id(struct bytes region)
{
    struct pb_field f;
    while (pb_next(&region, &f))
        if (f.number == PB_REGION_ID)
            return f.value;
    return 0;
}

/* Replaces the locations of the regions in a response. */
static void update_locations(struct pd_metadata *m, struct bytes in)
{
    struct bytes item, region;
    uint64_t leader;
    while (pd_next_item(&in, PD_RESPONSE_LOCATION, &item)) {
        void *old = NULL;
        if (pd_response_read_location(item, &region, &leader, NULL) != ERR_OK ||
            region_id(region) == 0)
            continue;
        struct location *p = malloc(sizeof *p + region.len);
        if (p == NULL)
            return; /* harmless: without a location, clients try another store */
        *p = (struct location){ leader, region.len };
        memcpy(p->region, region.data, region.len);
        uint64_t id = region_id(region);
        if (map_put_u64(&m->locations[pd_shard_of(id)], id, p, &old) != ERR_OK)
            old = p; /* `p` was not added: free it instead */
        free(old);
    }
}

bool pd_metadata_has_newer(const struct pd_metadata *m, struct bytes key, uint64_t region,
                           uint64_t version)
{
    struct pd_report other;
    struct pd_region_location owner;
    if (!pd_metadata_locate(m, key, &owner) || owner.id == region ||
        pd_report_read_region(owner.region, &other, NULL) != ERR_OK)
        return false;
    /* the route may be older than the location, and have keys that were split off since */
    bool has_key = bytes_compare(other.region.start_key, key) <= 0 &&
                   (other.region.end_unbounded || bytes_compare(key, other.region.end_key) < 0);
    return has_key && other.region.version > version;
}

/* That the catalog lacks a region proves nothing: a location is sent only once, and may arrive before its route. */
static bool was_merged(const struct pd_metadata *m, const struct location *p)
{
    struct pd_report own;
    if (pd_report_read_region(bytes_from(p->region, p->len), &own, NULL) != ERR_OK)
        return true; /* it is of no use */
    return pd_metadata_has_newer(m, own.region.start_key, own.region.id, own.region.version);
}

static void drop_merged(const struct pd_metadata *m, struct map *shard)
{
    uint64_t *stale = must_calloc(shard->count, sizeof *stale);
    size_t count = 0;
    map_for_each(entry, shard)
        if (was_merged(m, entry->value))
            stale[count++] = entry->id;
    while (count > 0)
        free(map_remove_u64(shard, stale[--count]));
    free(stale);
}

/* Drops locations of merged regions. Does nothing until the locations far outnumber the regions. */
static void drop_stale_locations(struct pd_metadata *m)
{
    size_t region_count = catalog_table_count(catalog_reader_enter(m->reader)), count = 0;
    catalog_reader_leave(m->reader);
    for (size_t i = 0; i < PD_SHARDS; i++)
        count += m->locations[i].count;
    if (region_count == 0 || count <= 2 * region_count + LOCATIONS_SPARE)
        return;
    for (size_t i = 0, checked = 0; i < PD_SHARDS && checked < LOCATIONS_CHECKED; i++) {
        struct map *shard = &m->locations[m->next_shard++ % PD_SHARDS];
        checked += shard->count;
        drop_merged(m, shard);
    }
}

bool pd_metadata_locate(const struct pd_metadata *m, struct bytes key,
                        struct pd_region_location *ret)
{
    const struct catalog_table *table = catalog_reader_enter(m->reader);
    const struct route *route = catalog_table_find(table, key);
    const struct location *p =
        route != NULL ? map_get_u64(&m->locations[pd_shard_of(route->group_id)], route->group_id)
                      : NULL;
    if (p != NULL)
        *ret = (struct pd_region_location){ route->group_id, p->leader_store,
                                            bytes_from(p->region, p->len) };
    catalog_reader_leave(m->reader);
    return p != NULL;
}

/* ---- Responses ---------------------------------------------------------------------------- */

err_t pd_metadata_apply(struct pd_metadata *m, struct bytes in, struct pd_response *ret,
                        bool *changed, struct err *e)
{
    struct pd_response response;
    err_t rc = pd_response_read(in, &response, e);
    *changed = false;
    if (rc != ERR_OK)
        return rc;
    if (response.term < m->term)
        return err_set(e, ERR_FAILED_PRECONDITION,
                       "stale response from the PD leader of term %llu: the current term is %llu",
                       (unsigned long long)response.term, (unsigned long long)m->term);
    *ret = response;
    *changed = m->version != response.version;
    m->version = response.version;
    rc = update_records(m, in, &response.cursor, changed, e);
    update_locations(m, in);
    m->term = response.term;
    m->cursor = response.cursor;
    /* The cursor may be stored before the catalog is updated: pd_metadata_cursor() takes the catalog's version from the
     * catalog itself. So if the update fails, the next heartbeat reports the old version, and the PD leader sends the
     * changes again. */
    err_t catalog_rc = update_catalog(m, in, e);
    drop_stale_locations(m);
    return catalog_rc != ERR_OK ? catalog_rc : rc;
}
