#include "pd/heartbeat.h"

#include "base/pb.h"
#include "codec.h"

static_assert(PD_HEARTBEAT_REPORT == PB_STORE_HEARTBEAT_REQUEST_REPORTS &&
                  PD_HEARTBEAT_OPERATOR_RESULT == PB_STORE_HEARTBEAT_REQUEST_OUTCOMES,
              "as in pdpb.proto");

/* ---- Cursors -------------------------------------------------------------------------------- */

/* Returns where a PbFollowCursor has the version of a record that is sent. */
static size_t version_offset(const struct pd_record *record)
{
    return protobuf_c_message_descriptor_get_field(&PbFollowCursor_descriptor, record->cursor_field)
        ->offset;
}

PbFollowCursor pd_cursor_to_message(const struct pd_cursor *c)
{
    PbFollowCursor m = *PB(FollowCursor, .life = c->session, .places = c->locations,
                           .catalog_version = c->catalog.version, .part_version = c->part_version,
                           .part_next = c->part_bytes_plus_one);
    if (c->catalog.version != 0) {
        m.catalog_incarnation = PD_ARRAY(c->catalog.incarnation.bytes);
        m.catalog_hash = PD_ARRAY(c->catalog.hash.bytes);
    }
    for (size_t i = 0; i < PD_RECORD_COUNT; i++)
        if (pd_records[i]->field != 0)
            memcpy((uint8_t *)&m + version_offset(pd_records[i]), &c->records[i],
                   sizeof *c->records);
    return m;
}

bool pd_cursor_from_message(const PbFollowCursor *m, struct pd_cursor *c)
{
    const PbFollowCursor *empty = PB(FollowCursor);
    m = m != NULL ? m : empty;
    *c = (struct pd_cursor){ .session = m->life,
                             .locations = m->places,
                             .catalog.version = m->catalog_version,
                             .part_version = m->part_version,
                             .part_bytes_plus_one = m->part_next };
    for (size_t i = 0; i < PD_RECORD_COUNT; i++)
        if (pd_records[i]->field != 0)
            memcpy(&c->records[i], (const uint8_t *)m + version_offset(pd_records[i]),
                   sizeof *c->records);
    return m->catalog_incarnation.len + m->catalog_hash.len == 0 ||
           (pd_codec_exact(m->catalog_incarnation, c->catalog.incarnation.bytes,
                           sizeof c->catalog.incarnation.bytes) &&
            pd_codec_exact(m->catalog_hash, c->catalog.hash.bytes, DIGEST_SIZE));
}

/* ---- Heartbeats ----------------------------------------------------------------------------- */

/* rates are sent as operations per 1000 seconds */
static const double thousand = 1000;

void pd_heartbeat_put(struct buf *out, const struct pd_heartbeat *b)
{
    struct arena arena = { 0 };
    uint8_t starts[STORAGE_STARTS_MAX];
    PbFollowCursor cursor = pd_cursor_to_message(&b->cursor);
    PbStoreHeartbeatRequest *m = PB(
        StoreHeartbeatRequest, .store = pd_store_to_message(&b->store, &arena), .cursor = &cursor,
        .capacity = b->capacity, .available = b->available, .regions = b->regions,
        .leaders = b->leaders, .copies = b->snapshots, .hlc = b->hlc,
        .boots = to_pb(bytes_from(starts, storage_starts_encode(&b->starts, starts))),
        .synced = b->synced, .suspect = b->suspect, .disk_hangs = b->disk_hangs,
        .without_leases = b->without_leases, .version = b->version, .min_version = b->min_version,
        .uncertainty_ms = b->uncertainty_ms, .pending_writes = b->pending_writes,
        .read_rate = (uint64_t)(b->reads_per_s * thousand),
        .write_rate = (uint64_t)(b->writes_per_s * thousand),
        .read_bytes = (uint64_t)b->read_bytes_per_s, .write_bytes = (uint64_t)b->write_bytes_per_s,
        .cpu = (uint64_t)(b->cpu * thousand), .sync_us = (uint64_t)(b->sync_ms * thousand),
        .memory_bytes = b->usage.memory_bytes, .p99_us = (uint64_t)(b->usage.p99_ms * thousand),
        .rules_digest = b->rules_digest, .policy_revision = b->policy_revision,
        .failing_timers = b->timers.count, .timer_error = to_pb(BYTES(b->timers.text)),
        .timer_procedure = to_pb(BYTES(b->timers.procedure)),
        .timer_namespace = to_pb(BYTES(b->timers.ns)), .salvages = b->damage.salvages,
        .damage = to_pb(BYTES(b->damage.cause)), .damaged_regions = to_pb(BYTES(b->damage.regions)),
        .read_error = to_pb(BYTES(b->damage.read_error)),
        .has_kept_files = b->damage.has_kept_files, .loss_accepted_at = b->damage.accepted_at,
        .changes_waiting_bytes = b->changes.waiting_bytes,
        .changes_limit_bytes = b->changes.limit_bytes,
        .changes_dropped_bytes = b->changes.dropped_bytes,
        .release = to_pb(BYTES(b->program.release)), .commit = to_pb(BYTES(b->program.commit)));
    for (size_t i = 0; i < b->round_trips.count; i++) {
        const struct pd_round_trip *trip = &b->round_trips.items[i];
        PB_ADD(
            &arena, m, round_trips,
            PB_NEW(&arena, RoundTrip, .store = trip->store, .us = (uint64_t)(trip->ms * thousand)));
    }
    PB_ENCODE(out, m);
    arena_free(&arena);
}

/* Copies a text that is only shown to people. One that is too long or not printable is left out. */
static void read_shown(ProtobufCBinaryData in, char *ret, size_t size)
{
    if (!pd_codec_is_printable(from_pb(in)) || !pd_codec_text(in, ret, size))
        ret[0] = '\0';
}

static err_t from_message(const PbStoreHeartbeatRequest *m, struct pd_heartbeat *ret, struct err *e)
{
    if (m == NULL || m->store == NULL)
        return err_set(e, ERR_INVALID_ARGUMENT, "a heartbeat is malformed, or has no store id");
    struct pd_heartbeat b = { .capacity = m->capacity,
                              .available = m->available,
                              .regions = m->regions,
                              .leaders = m->leaders,
                              .snapshots = m->copies,
                              .hlc = m->hlc,
                              .synced = m->synced,
                              .suspect = m->suspect,
                              .disk_hangs = m->disk_hangs,
                              .without_leases = m->without_leases,
                              .version = m->version,
                              .min_version = m->min_version,
                              .uncertainty_ms = m->uncertainty_ms,
                              .pending_writes = m->pending_writes,
                              .reads_per_s = (double)m->read_rate / thousand,
                              .writes_per_s = (double)m->write_rate / thousand,
                              .read_bytes_per_s = (double)m->read_bytes,
                              .write_bytes_per_s = (double)m->write_bytes,
                              .cpu = (double)m->cpu / thousand,
                              .sync_ms = (double)m->sync_us / thousand,
                              .usage = { m->memory_bytes, (double)m->p99_us / thousand },
                              .changes = { m->changes_waiting_bytes, m->changes_limit_bytes,
                                           m->changes_dropped_bytes },
                              .rules_digest = m->rules_digest,
                              .policy_revision = m->policy_revision };
    read_shown(m->release, b.program.release, sizeof b.program.release);
    read_shown(m->commit, b.program.commit, sizeof b.program.commit);
    for (size_t i = 0; i < m->n_round_trips && i < PD_ROUND_TRIPS_MAX; i++)
        b.round_trips.items[b.round_trips.count++] =
            (struct pd_round_trip){ m->round_trips[i]->store,
                                    (double)m->round_trips[i]->us / thousand };
    b.timers.count = m->failing_timers;
    pd_codec_cut_text(m->timer_error, b.timers.text, sizeof b.timers.text);
    pd_codec_cut_text(m->timer_procedure, b.timers.procedure, sizeof b.timers.procedure);
    pd_codec_cut_text(m->timer_namespace, b.timers.ns, sizeof b.timers.ns);
    b.damage.salvages = m->salvages;
    b.damage.has_kept_files = m->has_kept_files;
    b.damage.accepted_at = m->loss_accepted_at;
    pd_codec_cut_text(m->damage, b.damage.cause, sizeof b.damage.cause);
    pd_codec_cut_text(m->read_error, b.damage.read_error, sizeof b.damage.read_error);
    read_shown(m->damaged_regions, b.damage.regions, sizeof b.damage.regions);
    if (!pd_cursor_from_message(m->cursor, &b.cursor))
        return err_set(e, ERR_INVALID_ARGUMENT, "a heartbeat's cursor is malformed");
    if (m->boots.len > 0 && storage_starts_decode(from_pb(m->boots), &b.starts) != ERR_OK)
        return err_set(e, ERR_INVALID_ARGUMENT, "the start counters of the store are malformed");
    err_t rc = pd_store_from_message(m->store, &b.store, e);
    if (rc == ERR_OK)
        *ret = b;
    return rc;
}

static bool is_in_head(uint32_t number)
{
    return number != PD_HEARTBEAT_REPORT && number != PD_HEARTBEAT_OPERATOR_RESULT &&
           number != PB_STORE_HEARTBEAT_REQUEST_QUOTA_USAGE;
}

err_t pd_heartbeat_read(struct bytes in, struct pd_heartbeat *ret, struct err *e)
{
    struct arena arena = PD_ARENA;
    struct buf head = { 0 };
    bool good = pd_codec_select(in, is_in_head, &head);
    err_t rc = from_message(
        good ? PB_DECODE(StoreHeartbeatRequest, buf_bytes(&head), &arena, NULL) : NULL, ret, e);
    buf_free(&head);
    arena_free(&arena);
    return rc;
}

bool pd_next_item(struct bytes *in, uint32_t number, struct bytes *ret)
{
    struct pb_field f;
    while (pb_next(in, &f))
        if (f.number == number && f.type == PB_BYTES) {
            *ret = f.bytes;
            return true;
        }
    return false;
}
