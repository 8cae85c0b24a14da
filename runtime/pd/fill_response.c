/* Fills the response to a heartbeat: metadata that the store does not have yet, and operators.
 *
 *   records               those of which the store has another version (records.h)
 *   the catalog           the deltas after the store's version. A store that is too far behind gets a snapshot
 *                         (catalog/journal.h); a long snapshot is sent in parts
 *   locations             regions whose epoch or leader has changed since the last response, the oldest change first,
 *                         a limited number
 *   operators             for regions that the store leads, the oldest first. They are repeated until they have ended,
 *                         so a lost response does no harm */
#include "pd_int.h"

#include "base/pb.h"
#include "codec.h"

/* Limits in bytes. If a response reaches one, its `more` is true, and the store requests the rest at once. */
enum { LOCATIONS_BYTES = 256 << 10, DELTAS_BYTES = 1 << 20, PART_BYTES = 4 << 20 };
/* Stores of earlier versions cannot receive a snapshot in parts. This is the largest snapshot that they get in one
 * piece; it must fit into a frame of 16 MiB. */
enum { WHOLE_SNAPSHOT_MAX = 14 << 20 };

/* ---- The catalog -------------------------------------------------------------------------- */

/* Appends the deltas of the catalog that follow cursor->version, up to a limit. */
static void put_deltas(struct pd *pd, struct catalog_identity *cursor, struct pd_response *response,
                       struct buf *out)
{
    size_t len_before = out->len;
    for (;;) {
        struct bytes delta = catalog_journal_after(pd->journal, cursor->version);
        if (delta.len == 0)
            break;
        if (out->len - len_before > DELTAS_BYTES) {
            response->more = true;
            break;
        }
        pb_append_item(out, PB_STORE_HEARTBEAT_RESPONSE_DELTAS, delta);
        cursor->version++;
    }
}

static size_t part_bytes(const struct pd *pd)
{
    return pd->config.part_bytes != 0 ? pd->config.part_bytes : PART_BYTES;
}

/* Returns true if pd->snapshot, the catalog as it was encoded last, can still be sent. A snapshot that fits into one
 * part must have the newest version. A longer one may be older, so that stores which have received some of its parts
 * can get the others; but the journal must still have the deltas that follow it. */
static bool snapshot_is_usable(struct pd *pd)
{
    enum catalog_resume how;
    struct err e = { 0 };
    uint64_t version = pd->snapshot_identity.version; /* 0: there is no snapshot */
    bool has_parts = version != 0 && pd->snapshot.len > part_bytes(pd);
    if (!has_parts || version == pd->head.version)
        return version == pd->head.version;
    return catalog_journal_resume(pd->journal, &pd->snapshot_identity, &how, &e) == ERR_OK &&
           how != CATALOG_RESUME_SNAPSHOT;
}

/* Encodes the catalog again, unless pd->snapshot can still be sent. */
static err_t update_snapshot(struct pd *pd, struct err *e)
{
    struct catalog_snapshot s;
    if (snapshot_is_usable(pd))
        return ERR_OK;
    err_t rc = catalog_snapshot(&pd->catalog, &s, e);
    if (rc != ERR_OK)
        return rc;
    buf_clear(&pd->snapshot);
    rc = catalog_snapshot_encode(&s, &pd->snapshot, e);
    pd->snapshot_identity = rc == ERR_OK ? s.identity : (struct catalog_identity){ 0 };
    catalog_snapshot_free(&s);
    return rc;
}

/* Appends the snapshot of the catalog, or the part of it that the store needs next. */
static void put_snapshot(struct pd *pd, const struct pd_cursor *store_cursor,
                         struct pd_response *response, struct buf *out)
{
    struct bytes snapshot = buf_bytes(&pd->snapshot);
    bool accepts_parts = store_cursor->part_bytes_plus_one != 0;
    PbSnapshotPart part =
        *PB(SnapshotPart, .version = pd->snapshot_identity.version, .size = snapshot.len);
    /* if the snapshot is older than the catalog, the store also needs the deltas that follow it */
    response->more = response->more || part.version < pd->head.version;
    if (snapshot.len <= part_bytes(pd) || (!accepts_parts && snapshot.len <= WHOLE_SNAPSHOT_MAX)) {
        pb_append_item(out, PB_STORE_HEARTBEAT_RESPONSE_SNAPSHOT, snapshot);
        return;
    }
    if (!accepts_parts) {
        response->more = false; /* else the store would request the same at once, again and again */
        logger_warn(pd->log,
                    "the catalog is too long for a store of an earlier version: upgrade it",
                    logger_u64("bytes", snapshot.len));
        return;
    }
    /* If the store is receiving this same snapshot, continue after the `part_bytes_plus_one` - 1 bytes that it has.
     * Otherwise begin at offset 0. */
    if (store_cursor->part_version == part.version &&
        store_cursor->part_bytes_plus_one - 1 < snapshot.len)
        part.offset = store_cursor->part_bytes_plus_one - 1;
    part.bytes = to_pb(bytes_from(snapshot.data + part.offset, snapshot.len - part.offset));
    if (part.bytes.len > part_bytes(pd)) {
        part.bytes.len = part_bytes(pd);
        response->more = true;
    }
    PB_ENCODE(out, PB(StoreHeartbeatResponse, .snapshot_part = &part));
}

/* Appends the changes of the catalog that the store lacks, or a snapshot if the journal no longer has them. */
static void put_catalog(struct pd *pd, const struct pd_cursor *store_cursor,
                        struct pd_response *response, struct buf *out)
{
    enum catalog_resume how;
    struct catalog_identity cursor = store_cursor->catalog;
    struct err e = { 0 };
    err_t rc = catalog_journal_resume(pd->journal, &store_cursor->catalog, &how, &e);
    if (rc == ERR_OK && how == CATALOG_RESUME_DELTAS)
        put_deltas(pd, &cursor, response, out);
    if (rc == ERR_OK && how == CATALOG_RESUME_SNAPSHOT && (rc = update_snapshot(pd, &e)) == ERR_OK)
        put_snapshot(pd, store_cursor, response, out);
    /* ERR_CATALOG_CURSOR_AHEAD is harmless. It means that this node is no longer the PD leader, but has not noticed
     * yet. The store that sent the heartbeat has a newer catalog from the new PD leader, and ignores this response. */
    if (rc != ERR_OK && rc != ERR_CATALOG_CURSOR_AHEAD)
        logger_warn(pd->log, "could not send route catalog updates to a store", logger_err(&e));
}

/* ---- Locations ---------------------------------------------------------------------------- */

/* Returns the first element of t->changes with a greater change number than `seen`; &t->changes: there is none.
 * Searches from the end, because most stores are almost up to date. */
static struct list *first_change_after(struct pd_regions *t, uint64_t seen)
{
    struct list *node = &t->changes;
    while (node->prev != &t->changes &&
           container_of(node->prev, struct pd_region, changes_node)->change > seen)
        node = node->prev;
    return node;
}

/* Appends the locations of the regions that have changed after change number `seen`, up to a limit. */
static void put_locations(struct pd *pd, uint64_t seen, struct pd_response *response,
                          struct buf *out)
{
    struct buf region = { 0 };
    size_t len_before = out->len;
    for (struct list *node = first_change_after(&pd->regions, seen); node != &pd->regions.changes;
         node = node->next) {
        const struct pd_region *r = container_of(node, struct pd_region, changes_node);
        if (out->len - len_before > LOCATIONS_BYTES) {
            response->more = true;
            break;
        }
        buf_clear(&region);
        pd_report_put_region(&region, &r->view);
        pd_response_put_location(out, buf_bytes(&region), r->view.leader_store);
        response->cursor.locations = r->change;
    }
    buf_free(&region);
}

/* ---- The response ------------------------------------------------------------------------- */

/* Appends the operators of the regions that the store leads, at most PD_OPERATORS_MAX. */
static void put_operators(struct pd *pd, uint64_t store, struct buf *out)
{
    unsigned count = 0;
    list_for_each(node, &pd->operators.items) {
        const struct pd_running_operator *running =
            container_of(node, struct pd_running_operator, node);
        const struct pd_region *r = pd_regions_find(&pd->regions, running->op.region);
        if (r->view.leader_store != store || pd_decisions_delay(pd, running))
            continue;
        pd_operator_put(out, PD_RESPONSE_OPERATOR, &running->op);
        if (++count == PD_OPERATORS_MAX)
            return;
    }
}

void pd_fill_response(struct pd *pd, uint64_t store, const struct pd_cursor *cursor,
                      struct buf *out)
{
    bool new_session = cursor->session != pd->session;
    struct pd_response response = { .term = pd->term,
                                    .cursor = { .session = pd->session },
                                    .hlc = pd->system.stamp(pd->system.self),
                                    .version = pd->version.saved,
                                    .require_version = pd_version_to_require(pd, store) };
    response.policy_error = BYTES(pd->plan_error);
    pd_records_send(pd, cursor, &response.cursor, out);
    response.cursor.locations = new_session ? 0 : cursor->locations;
    put_locations(pd, response.cursor.locations, &response, out);
    put_catalog(pd, cursor, &response, out);
    put_operators(pd, store, out);
    pd_response_put(out, &response); /* may come last: readers accept fields in any order */
}
