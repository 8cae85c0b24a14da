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

#include "base/must.h"
#include "base/pb.h"
#include "codec.h"

/* Limits in bytes. If a response reaches one, its `more` is true, and the store requests the rest at once. */
enum { LOCATIONS_BYTES = 256 << 10, DELTAS_BYTES = 1 << 20, PART_BYTES = 1 << 20 };
/* A store applies a response in one turn of its loop. In a large catalog, each delta costs it a new list of pages, and
 * each route a page. So a response has no more than this, or a single delta. */
enum { LARGE_DELTAS_MAX = 8, LARGE_DELTAS_BYTES = 16 << 10 };

/* ---- The catalog -------------------------------------------------------------------------- */

static bool has_many_routes(const struct pd *pd)
{
    return pd->regions.count > pd_slice_regions(pd);
}

/* Appends the deltas of the catalog that follow cursor->version, up to a limit. */
static void put_deltas(struct pd *pd, struct catalog_identity *cursor, struct pd_response *response,
                       struct buf *out)
{
    size_t len_before = out->len;
    for (size_t count = 0;; count++) {
        struct bytes delta = catalog_journal_after(pd->journal, cursor->version);
        if (delta.len == 0)
            break;
        size_t bytes = out->len - len_before;
        bool is_full = has_many_routes(pd)
                           ? count == LARGE_DELTAS_MAX || bytes + delta.len > LARGE_DELTAS_BYTES
                           : bytes > DELTAS_BYTES;
        if (count > 0 && is_full) {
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

/* Returns true if pd->snapshot, the catalog as it was encoded last, can still be sent. A short snapshot must have the
 * newest version. A long one may be older, because it takes time to encode, and so that stores which have received some
 * of its parts can get the others; but the journal must still have the deltas that follow it. */
static bool snapshot_is_usable(struct pd *pd)
{
    enum catalog_resume how;
    struct err e = { 0 };
    uint64_t version = pd->snapshot_identity.version; /* 0: there is no snapshot */
    bool is_long = version != 0 && (pd->snapshot.len > part_bytes(pd) || has_many_routes(pd));
    if (!is_long || version == pd->head.version)
        return version == pd->head.version;
    return catalog_journal_resume(pd->journal, &pd->snapshot_identity, &how, &e) == ERR_OK &&
           how != CATALOG_RESUME_SNAPSHOT;
}

struct encoding { /* of the newest catalog */
    struct env_job job;
    struct pd *pd;
    uint64_t session;
    struct buf bytes;
    struct catalog_identity identity;
    err_t rc;
    struct err error;
};

static void run_encoding(struct env_job *job)
{
    struct encoding *n = container_of(job, struct encoding, job);
    struct catalog_snapshot s = { 0 };
    n->rc = catalog_snapshot(&(struct catalog){ .store = n->pd->system.rows }, &s, &n->error);
    if (n->rc == ERR_OK)
        n->rc = catalog_snapshot_encode(&s, &n->bytes, &n->error);
    n->identity = s.identity;
    catalog_snapshot_free(&s);
}

static void encoding_ended(struct env_job *job)
{
    struct encoding *n = container_of(job, struct encoding, job);
    struct pd *pd = n->pd;
    pd->encodes_snapshot = false;
    if (n->rc != ERR_OK)
        logger_warn(pd->log, "could not send route catalog updates to a store",
                    logger_err(&n->error));
    if (n->rc == ERR_OK && n->session == pd->session) {
        buf_free(&pd->snapshot);
        pd->snapshot = n->bytes;
        pd->snapshot_identity = n->identity;
    } else {
        buf_free(&n->bytes);
    }
    free(n);
}

/* Encodes the catalog again, unless pd->snapshot can still be sent. False: there is nothing to send yet. A large
 * catalog is encoded on another thread, and the store gets it after a later heartbeat. */
static bool update_snapshot(struct pd *pd)
{
    if (snapshot_is_usable(pd))
        return true;
    if (pd->encodes_snapshot)
        return false;
    struct encoding *n = must_malloc(sizeof *n);
    *n = (struct encoding){ .job = { .run = run_encoding, .done = encoding_ended },
                            .pd = pd,
                            .session = pd->session };
    pd->encodes_snapshot = true;
    if (has_many_routes(pd)) {
        pd_work(pd, &n->job);
        return false;
    }
    run_encoding(&n->job);
    bool is_encoded = n->rc == ERR_OK;
    encoding_ended(&n->job);
    return is_encoded;
}

/* Appends the snapshot of the catalog, or the part of it that the store needs next. */
static void put_snapshot(struct pd *pd, const struct pd_cursor *store_cursor,
                         struct pd_response *response, struct buf *out)
{
    struct bytes snapshot = buf_bytes(&pd->snapshot);
    PbSnapshotPart part =
        *PB(SnapshotPart, .version = pd->snapshot_identity.version, .size = snapshot.len);
    /* if the snapshot is older than the catalog, the store also needs the deltas that follow it */
    response->more = response->more || part.version < pd->head.version;
    if (snapshot.len <= part_bytes(pd)) {
        pb_append_item(out, PB_STORE_HEARTBEAT_RESPONSE_SNAPSHOT, snapshot);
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
    if (rc == ERR_OK && how == CATALOG_RESUME_SNAPSHOT && update_snapshot(pd))
        put_snapshot(pd, store_cursor, response, out);
    /* ERR_CATALOG_CURSOR_AHEAD is harmless. It means that this node is no longer the PD leader, but has not noticed
     * yet. The store that sent the heartbeat has a newer catalog from the new PD leader, and ignores this response. */
    if (rc != ERR_OK && rc != ERR_CATALOG_CURSOR_AHEAD)
        logger_warn(pd->log, "could not send route catalog updates to a store", logger_err(&e));
}

/* ---- Locations ---------------------------------------------------------------------------- */

/* Appends the locations of the regions that have changed after change number `seen`, up to a limit. */
static void put_locations(struct pd *pd, uint64_t seen, struct pd_response *response,
                          struct buf *out)
{
    struct buf region = { 0 };
    size_t len_before = out->len;
    const struct pd_regions *t = &pd->regions;
    for (size_t i = pd_regions_first_change_after(t, seen); i < t->change_count; i++) {
        const struct pd_region *r = t->changes[i].region;
        if (r == NULL)
            continue;
        if (out->len - len_before > LOCATIONS_BYTES) {
            response->more = true;
            break;
        }
        buf_clear(&region);
        pd_report_put_region(&region, &r->view);
        pd_response_put_location(out, buf_bytes(&region),
                                 r->row_leader != 0 ? r->row_leader : r->view.leader_store);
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
    /* A number from another session counts, unless that session had a clock that was far ahead. */
    bool is_void = cursor->session != pd->session && cursor->locations >= pd->regions.first_change;
    struct pd_response response = { .term = pd->term,
                                    .cursor = { .session = pd->session },
                                    .hlc = pd->system.stamp(pd->system.self),
                                    .version = pd->version.saved,
                                    .require_version = pd_version_to_require(pd, store) };
    response.keep_changes_after = pd_archive_keep_after(pd);
    response.policy_error = BYTES(pd->plan_error);
    pd_records_send(pd, cursor, &response.cursor, out);
    response.cursor.locations = is_void ? 0 : cursor->locations;
    put_locations(pd, response.cursor.locations, &response, out);
    put_catalog(pd, cursor, &response, out);
    put_operators(pd, store, out);
    pd_response_put(out, &response); /* may come last: readers accept fields in any order */
}
