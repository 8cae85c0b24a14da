#include "pd/report.h"

#include "base/pb.h"
#include "fields/kvrpc.h"
#include "fields/pdpb.h"
#include "pd/store_record.h"
#include "region/meta.h"

enum { VOTER = 0, LEARNER = 1 };     /* kv.Peer.role */
static const double thousand = 1000; /* rates are sent as operations per 1000 seconds */
static const uint64_t rate_max = UINT64_C(1) << 50; /* cap; a double holds it exactly */

/* ---- kv.Region ---------------------------------------------------------------------------- */

static size_t peer_size(const struct pd_peer_view *p)
{
    return pb_u64_size(PB_PEER_ID, p->id) + pb_u64_size(PB_PEER_STORE_ID, p->store) +
           pb_u64_size(PB_PEER_ROLE, p->learner);
}

void pd_report_put_region(struct buf *out, const struct pd_region_view *r)
{
    pb_append_u64(out, PB_REGION_ID, r->id);
    pb_append_bytes(out, PB_REGION_START_KEY, r->start_key);
    if (r->end_unbounded)
        pb_append_u64(out, PB_REGION_UNBOUNDED, /* true */ 1);
    else
        pb_append_item(out, PB_REGION_END_KEY, r->end_key);
    /* the epoch and each peer are nested messages: first their tag and length, then their fields */
    pb_append_head(out, PB_REGION_EPOCH,
                   pb_u64_size(PB_EPOCH_CONF_VER, r->conf_ver) +
                       pb_u64_size(PB_EPOCH_VERSION, r->version));
    pb_append_u64(out, PB_EPOCH_CONF_VER, r->conf_ver);
    pb_append_u64(out, PB_EPOCH_VERSION, r->version);
    for (size_t i = 0; i < r->peer_count; i++) {
        pb_append_head(out, PB_REGION_PEERS, peer_size(&r->peers[i]));
        pb_append_u64(out, PB_PEER_ID, r->peers[i].id);
        pb_append_u64(out, PB_PEER_STORE_ID, r->peers[i].store);
        pb_append_u64(out, PB_PEER_ROLE, r->peers[i].learner ? LEARNER : VOTER);
    }
}

static bool read_epoch(struct bytes in, struct pd_region_view *r)
{
    struct pb_field f;
    while (pb_next(&in, &f)) {
        if (f.number == PB_EPOCH_CONF_VER && f.type == PB_VARINT)
            r->conf_ver = f.value;
        if (f.number == PB_EPOCH_VERSION && f.type == PB_VARINT)
            r->version = f.value;
    }
    return in.len == 0;
}

/* Decodes a peer and adds it to the report. False: it is malformed, its id or store is that of an earlier peer, or
 * there are too many peers. */
static bool read_peer(struct bytes in, struct pd_report *ret)
{
    struct pb_field f;
    struct pd_peer_view p = { 0 };
    while (pb_next(&in, &f)) {
        if (f.type != PB_VARINT)
            continue;
        if (f.number == PB_PEER_ID)
            p.id = f.value;
        else if (f.number == PB_PEER_STORE_ID)
            p.store = f.value;
        else if (f.number == PB_PEER_ROLE)
            p.learner = f.value == LEARNER;
    }
    if (in.len != 0 || p.id == 0 || p.store == 0 || ret->region.peer_count == RAFT_MAX_PEERS)
        return false;
    for (size_t i = 0; i < ret->region.peer_count; i++)
        if (ret->peers[i].id == p.id || ret->peers[i].store == p.store)
            return false;
    ret->peers[ret->region.peer_count++] = p;
    return true;
}

/* Returns true if the keys have valid lengths and are in order, and if the report has either an end key or
 * `end_unbounded`. */
static bool is_range(const struct pd_region_view *r, bool has_end_key)
{
    return has_end_key != r->end_unbounded && r->start_key.len <= REGION_KEY_MAX &&
           r->end_key.len <= REGION_KEY_MAX &&
           (r->end_unbounded || bytes_compare(r->start_key, r->end_key) < 0);
}

err_t pd_report_read_region(struct bytes in, struct pd_report *ret, struct err *e)
{
    struct pd_region_view *r = &ret->region;
    struct pb_field f;
    bool good = true, has_end_key = false;
    *r = (struct pd_region_view){ .start_key = bytes_from("", 0), .peers = ret->peers };
    while (good && pb_next(&in, &f)) {
        if (f.number == PB_REGION_ID && f.type == PB_VARINT)
            r->id = f.value;
        else if (f.number == PB_REGION_START_KEY && f.type == PB_BYTES)
            r->start_key = f.bytes;
        else if (f.number == PB_REGION_END_KEY && f.type == PB_BYTES)
            r->end_key = f.bytes, has_end_key = true;
        else if (f.number == PB_REGION_UNBOUNDED && f.type == PB_VARINT)
            r->end_unbounded = f.value != 0;
        else if (f.number == PB_REGION_EPOCH)
            good = read_epoch(f.bytes, r);
        else if (f.number == PB_REGION_PEERS)
            good = read_peer(f.bytes, ret);
    }
    good = good && in.len == 0 && r->id != 0 && r->conf_ver != 0 && r->version != 0 &&
           r->peer_count > 0 && is_range(r, has_end_key);
    return good ? ERR_OK
                : err_set(e, ERR_INVALID_ARGUMENT,
                          "region %llu is malformed: it needs an id, an epoch, a range and peers "
                          "on different stores",
                          (unsigned long long)r->id);
}

/* ---- RegionReport ------------------------------------------------------------------------- */

/* Returns the rate as it is sent: in operations per 1000 seconds, from 0 to rate_max. */
static uint64_t encode_rate(double per_s)
{
    double rate = per_s * thousand;
    return rate > 0 ? rate < (double)rate_max ? (uint64_t)rate : rate_max : 0;
}

/* Appends all fields of a RegionReport but the first, which is the kv.Region. */
static void put_report_fields(struct buf *out, const struct pd_report *report)
{
    const struct pd_region_view *r = &report->region;
    pb_append_u64(out, PB_REGION_REPORT_TERM, report->term);
    pb_append_u64(out, PB_REGION_REPORT_PEER, report->peer);
    pb_append_u64(out, PB_REGION_REPORT_CHANGING, report->changing);
    pb_append_u64(out, PB_REGION_REPORT_BYTES, r->approx_bytes);
    pb_append_u64(out, PB_REGION_REPORT_KEYS, r->approx_keys);
    pb_append_bytes(out, PB_REGION_REPORT_MIDDLE_KEY, r->middle_key);
    pb_append_u64(out, PB_REGION_REPORT_READS, r->reads);
    pb_append_u64(out, PB_REGION_REPORT_WRITES, r->writes);
    pb_append_u64(out, PB_REGION_REPORT_READ_RATE, encode_rate(r->reads_per_s));
    pb_append_u64(out, PB_REGION_REPORT_WRITE_RATE, encode_rate(r->writes_per_s));
    for (size_t i = 0; i < r->peer_count; i++) { /* a nested PeerReport for each peer */
        pb_append_head(out, PB_REGION_REPORT_PEERS,
                       pb_u64_size(PB_PEER_REPORT_BEHIND, r->peers[i].behind) +
                           pb_u64_size(PB_PEER_REPORT_ALIVE, r->peers[i].alive));
        pb_append_u64(out, PB_PEER_REPORT_BEHIND, r->peers[i].behind);
        pb_append_u64(out, PB_PEER_REPORT_ALIVE, r->peers[i].alive);
    }
    for (size_t i = 0; i < r->sample_count && i < PD_SAMPLES_MAX; i++)
        pb_append_item(out, PB_REGION_REPORT_SAMPLES, r->samples[i]);
    pb_append_u64(out, PB_REGION_REPORT_MEASURED, report->measured);
    pb_append_u64(out, PB_REGION_REPORT_FENCED, r->fenced);
    pb_append_u64(out, PB_REGION_REPORT_DIFFERING, r->differing);
    pb_append_u64(out, PB_REGION_REPORT_REPLICAS, r->replicas);
    pb_append_u64(out, PB_REGION_REPORT_IS_NEW, report->is_new);
    pb_append_u64(out, PB_REGION_REPORT_READ_BYTE_RATE, encode_rate(r->read_bytes_per_s));
    pb_append_u64(out, PB_REGION_REPORT_WRITE_BYTE_RATE, encode_rate(r->write_bytes_per_s));
    for (size_t i = 0; i < r->zone_count && i < PD_ZONES_MAX; i++) { /* nested ZoneShare */
        uint64_t share = (uint64_t)(r->zones[i].share * thousand);
        pb_append_head(out, PB_REGION_REPORT_ZONES,
                       pb_item_size(PB_ZONE_SHARE_ZONE, r->zones[i].name.len) +
                           pb_u64_size(PB_ZONE_SHARE_SHARE, share));
        pb_append_item(out, PB_ZONE_SHARE_ZONE, r->zones[i].name);
        pb_append_u64(out, PB_ZONE_SHARE_SHARE, share);
    }
    pb_append_u64(out, PB_REGION_REPORT_CPU_RATE, encode_rate(r->cpu_ms_per_s));
    pb_append_u64(out, PB_REGION_REPORT_CONTENTION, encode_rate(r->contention.share));
    pb_append_u64(out, PB_REGION_REPORT_CONTENTION_CAUSE, r->contention.cause);
    pb_append_u64(out, PB_REGION_REPORT_CONTENTION_VICTIM, r->contention.victim);
    pb_append_u64(out, PB_REGION_REPORT_BATCHED_MIN, r->contention.batched.min);
    pb_append_u64(out, PB_REGION_REPORT_BATCHED_MAX, r->contention.batched.max);
    pb_append_u64(out, PB_REGION_REPORT_OVERHEAD_BYTES, r->overhead_bytes);
    pb_append_u64(out, PB_REGION_REPORT_TOMBSTONE_BYTES, r->tombstone_bytes);
}

void pd_report_put(struct buf *out, uint32_t number, const struct pd_report *report)
{
    struct buf region = { 0 }, body = { 0 };
    pd_report_put_region(&region, &report->region);
    pb_append_item(&body, PB_REGION_REPORT_REGION, buf_bytes(&region));
    put_report_fields(&body, report);
    pb_append_item(out, number, buf_bytes(&body));
    buf_free(&region);
    buf_free(&body);
}

/* Decodes a PeerReport. */
static bool read_peer_report(struct bytes in, struct pd_peer_view *p)
{
    struct pb_field f;
    while (pb_next(&in, &f)) {
        if (f.number == PB_PEER_REPORT_BEHIND && f.type == PB_VARINT)
            p->behind = f.value;
        if (f.number == PB_PEER_REPORT_ALIVE && f.type == PB_VARINT)
            p->alive = f.value != 0;
    }
    return in.len == 0;
}

/* Decodes a ZoneShare. */
static bool read_zone(struct bytes in, struct pd_zone_share *ret)
{
    struct pb_field f;
    while (pb_next(&in, &f)) {
        if (f.number == PB_ZONE_SHARE_ZONE && f.type == PB_BYTES)
            ret->name = f.bytes;
        if (f.number == PB_ZONE_SHARE_SHARE && f.type == PB_VARINT)
            ret->share = (double)f.value / thousand;
    }
    return in.len == 0 && ret->name.len > 0 && ret->name.len < PD_LABEL_MAX && ret->share <= 1;
}

/* Decodes one numeric field of a RegionReport. */
static void read_number(const struct pb_field *f, struct pd_report *ret)
{
    struct pd_region_view *r = &ret->region;
    switch (f->number) {
    case PB_REGION_REPORT_TERM:
        ret->term = f->value;
        break;
    case PB_REGION_REPORT_PEER:
        ret->peer = f->value;
        break;
    case PB_REGION_REPORT_CHANGING:
        ret->changing = f->value != 0;
        break;
    case PB_REGION_REPORT_BYTES:
        r->approx_bytes = f->value;
        break;
    case PB_REGION_REPORT_KEYS:
        r->approx_keys = f->value;
        break;
    case PB_REGION_REPORT_OVERHEAD_BYTES:
        r->overhead_bytes = f->value;
        break;
    case PB_REGION_REPORT_TOMBSTONE_BYTES:
        r->tombstone_bytes = f->value;
        break;
    case PB_REGION_REPORT_READS:
        r->reads = f->value;
        break;
    case PB_REGION_REPORT_WRITES:
        r->writes = f->value;
        break;
    case PB_REGION_REPORT_READ_RATE:
        r->reads_per_s = (double)f->value / thousand;
        break;
    case PB_REGION_REPORT_WRITE_RATE:
        r->writes_per_s = (double)f->value / thousand;
        break;
    case PB_REGION_REPORT_MEASURED:
        ret->measured = f->value != 0;
        break;
    case PB_REGION_REPORT_FENCED:
        r->fenced = f->value != 0;
        break;
    case PB_REGION_REPORT_DIFFERING:
        r->differing = f->value;
        break;
    case PB_REGION_REPORT_REPLICAS:
        r->replicas = (uint32_t)f->value;
        break;
    case PB_REGION_REPORT_IS_NEW:
        ret->is_new = f->value != 0;
        break;
    case PB_REGION_REPORT_READ_BYTE_RATE:
        r->read_bytes_per_s = (double)f->value / thousand;
        break;
    case PB_REGION_REPORT_WRITE_BYTE_RATE:
        r->write_bytes_per_s = (double)f->value / thousand;
        break;
    case PB_REGION_REPORT_CPU_RATE:
        r->cpu_ms_per_s = (double)f->value / thousand;
        break;
    case PB_REGION_REPORT_CONTENTION:
        r->contention.share = (double)f->value / thousand;
        break;
    case PB_REGION_REPORT_CONTENTION_CAUSE:
        r->contention.cause = (uint32_t)f->value;
        break;
    case PB_REGION_REPORT_CONTENTION_VICTIM:
        r->contention.victim = (uint32_t)f->value;
        break;
    case PB_REGION_REPORT_BATCHED_MIN:
        r->contention.batched.min = (uint32_t)f->value;
        break;
    case PB_REGION_REPORT_BATCHED_MAX:
        r->contention.batched.max = (uint32_t)f->value;
        break;
    default:
        break;
    }
}

/* Returns true if the region could be split at this key. */
static bool is_inside(const struct pd_region_view *r, struct bytes key)
{
    return key.len <= REGION_KEY_MAX && bytes_compare(key, r->start_key) > 0 &&
           (r->end_unbounded || bytes_compare(key, r->end_key) < 0);
}

/* The kv.Region must be the first field of the message, because pd_report_read_region() clears what the fields before
 * it have set. */
err_t pd_report_read(struct bytes in, struct pd_report *ret, struct err *e)
{
    struct pd_region_view *r = &ret->region;
    struct pb_field f;
    size_t peer_reports = 0;
    bool good = true;
    *ret = (struct pd_report){ 0 };
    while (good && pb_next(&in, &f)) {
        if (f.type == PB_VARINT) {
            read_number(&f, ret);
        } else if (f.number == PB_REGION_REPORT_REGION && f.type == PB_BYTES) {
            err_t rc = pd_report_read_region(f.bytes, ret, e);
            if (rc != ERR_OK)
                return rc;
        } else if (f.number == PB_REGION_REPORT_MIDDLE_KEY && is_inside(r, f.bytes)) {
            r->middle_key = f.bytes;
        } else if (f.number == PB_REGION_REPORT_PEERS) {
            /* the PeerReports are in the order of the region's peers */
            good = peer_reports < r->peer_count &&
                   read_peer_report(f.bytes, &ret->peers[peer_reports++]);
        } else if (f.number == PB_REGION_REPORT_SAMPLES && r->sample_count < PD_SAMPLES_MAX &&
                   is_inside(r, f.bytes)) {
            ret->samples[r->sample_count++] = f.bytes;
        } else if (f.number == PB_REGION_REPORT_ZONES && r->zone_count < PD_ZONES_MAX) {
            good = read_zone(f.bytes, &ret->zones[r->zone_count++]);
        }
    }
    r->samples = ret->samples;
    r->zones = ret->zones;
    if (!good || in.len != 0 || r->id == 0 || ret->peer == 0)
        return err_set(e, ERR_INVALID_ARGUMENT, "a report of region %llu is malformed",
                       (unsigned long long)r->id);
    for (size_t i = 0; i < r->peer_count; i++) {
        ret->peers[i].leader = ret->term != 0 && ret->peers[i].id == ret->peer;
        if (ret->peers[i].leader)
            r->leader_store = ret->peers[i].store;
    }
    return ERR_OK;
}
