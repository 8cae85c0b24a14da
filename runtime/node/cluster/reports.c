#include "reports.h"

#include <stdio.h>
#include <stdlib.h>

#include "base/array.h"
#include "base/must.h"
#include "base/pb.h"
#include "config/labels.h"
#include "fields/pdpb.h"
#include "node_int.h"
#include "pd/check_proposal.h"
#include "pd/damping.h"
#include "pd/report.h"
#include "storage/changes.h"
#include "storage/damage.h"
#include "storage/waiting.h"
#include "tls/tls.h"

enum {
    /* Bytes for changed regions in one heartbeat. The rest is sent with the next one. */
    CHANGED_BYTES = 1 << 20,
    /* Maximum number of regions in one heartbeat that have only new sizes and rates. */
    UNCHANGED_MAX = 256,
    /* Each heartbeat also reports this many unchanged regions, round-robin: the PD leader may have forgotten them. */
    REFRESHED_PER_HEARTBEAT = 8,
};

/* What was last reported of a region. If one of these values changes, the region is reported at once. */
struct reported {
    uint64_t conf_ver, version, term, leader; /* term 0: this store does not lead the region */
    uint32_t healthy; /* bit set of the peers that are alive and have caught up, by index */
    bool in_joint_change;
};

void node_reports_init(struct node_reports *r, uint64_t seed)
{
    *r = (struct node_reports){ 0 };
    map_init(&r->reported, seed);
}

void node_reports_reset(struct node_reports *r)
{
    map_for_each(entry, &r->reported)
        free(entry->value);
    map_clear(&r->reported);
    r->report_all = true;
}

void node_reports_free(struct node_reports *r)
{
    node_reports_reset(r);
    map_free(&r->reported);
    node_delays_free(&r->delays);
}

/* A heartbeat that is being filled with reports. */
struct heartbeat_builder {
    struct node_reports *r;
    const struct config *config;
    struct buf *out;
    const struct bytes *samples; /* keys sampled in all regions, sorted */
    size_t sample_count;
    /* regions in this heartbeat whose `struct reported` is the same as in their last report; at most UNCHANGED_MAX */
    size_t unchanged;
};

/* ---- The store ---------------------------------------------------------------------------- */

static void describe_damage(const struct node *n, struct pd_damage *ret)
{
    enum { NAMED_MAX = 5 };
    uint64_t ids[NAMED_MAX], all = region_stats(n->regions)->damaged;
    size_t named = region_store_damaged(n->regions, ids, NAMED_MAX);
    struct buf text = { 0 };
    const char *cause;
    struct err doubt;
    if (storage_lacks_file(n->store, &doubt))
        snprintf(ret->read_error, sizeof ret->read_error, "%.*s", (int)sizeof ret->read_error - 1,
                 doubt.msg);
    ret->has_kept_files = storage_has_kept_files(n->store);
    ret->accepted_at = region_store_loss_accepted_at(n->regions);
    ret->salvages = storage_salvages(n->store, &cause);
    snprintf(ret->cause, sizeof ret->cause, "%.*s", (int)strcspn(cause, "\n"), cause);
    for (size_t i = 0; i < named; i++)
        must_printf(&text, "%s%llu", i > 0 ? ", " : "", (unsigned long long)ids[i]);
    if (all > named)
        must_printf(&text, " and %llu more", (unsigned long long)(all - named));
    if (named > 0)
        snprintf(ret->regions, sizeof ret->regions, "%.*s", (int)text.len, (const char *)text.data);
    buf_free(&text);
}

void node_reports_scripts(struct node *n)
{
    struct script_bundle_info scripts;
    if (n->scripts == NULL || !pd_is_leader(n->pd))
        return;
    script_get_bundle_info(n->scripts, &scripts);
    pd_damping_set_generation(n->pd, scripts.generation);
}

struct pd_heartbeat node_reports_store(const struct node *n)
{
    const struct region_stats *s = region_stats(n->regions);
    struct pd_heartbeat heartbeat = { .regions = s->regions,
                                      .leaders = s->leaders,
                                      .snapshots = s->snapshots_sent + s->snapshots_received,
                                      .hlc = region_hlc_certain(n->regions),
                                      .starts = *storage_starts(n->store),
                                      .synced = storage_synced(n->store),
                                      .suspect = s->clock_suspect,
                                      .disk_hangs = n->disk_hangs,
                                      .without_leases = !n->config.region.lease_reads,
                                      .uncertainty_ms = region_uncertainty_ms(n->regions),
                                      .version = STORAGE_VERSION,
                                      .rules_digest = script_host_rules_digest(n->scripts),
                                      .policy_revision = script_host_revision(n->scripts),
                                      .pending_writes = n->hooks->pending_writes(n),
                                      .capacity = s->disk_total,
                                      .available = s->disk_available,
                                      .reads_per_s = s->reads_per_s,
                                      .writes_per_s = s->writes_per_s,
                                      .read_bytes_per_s = s->read_bytes_per_s,
                                      .write_bytes_per_s = s->write_bytes_per_s,
                                      .cpu = s->cpu,
                                      .usage = n->usage,
                                      .sync_ms = s->sync_ms };
    /* Stores that share a disk report equal parts of it, so that the PD leader counts its space once. */
    if (n->config.member.disk_stores > 1) {
        heartbeat.capacity /= n->config.member.disk_stores;
        heartbeat.available /= n->config.member.disk_stores;
    }
    n->hooks->failing_timers(n, &heartbeat.timers);
    describe_damage(n, &heartbeat.damage);
    struct storage_changes_stats changes = storage_changes_stats(n->store);
    heartbeat.changes = (struct pd_waiting_changes){ changes.waiting_bytes, changes.limit_bytes,
                                                     changes.dropped_bytes };
    heartbeat.store.id = n->node_id;
    heartbeat.store.incarnation = storage_ident(n->store)->incarnation;
    heartbeat.store.gateway = config_is_gateway(&n->config);
    /* A gateway sends no stamp: no store checks its clock, and the PD leader would refuse a stamp that is ahead. */
    if (heartbeat.store.gateway)
        heartbeat.hlc = 0;
    snprintf(heartbeat.store.address, sizeof heartbeat.store.address, "%s", n->advertised);
    snprintf(heartbeat.program.release, sizeof heartbeat.program.release, "%s", n->options.version);
    if (n->options.commit != NULL)
        snprintf(heartbeat.program.commit, sizeof heartbeat.program.commit, "%s",
                 n->options.commit);
    /* config_check() has accepted the labels */
    (void)!config_labels_read(n->config.cluster.labels, &heartbeat.store);
    return heartbeat;
}

/* ---- One region --------------------------------------------------------------------------- */

bool node_reports_is_in_joint_change(const struct region_info *info)
{
    for (size_t i = 0; i < info->peer_count; i++)
        /* neither voter nor learner: a joint change is taking away this peer's vote */
        if (!info->peers[i].voter && !info->peers[i].learner)
            return true;
    return false;
}

/* Returns the number of samples that are less than the key. */
static size_t samples_before(const struct heartbeat_builder *builder, struct bytes key)
{
    return array_search(i, builder->sample_count, bytes_compare(builder->samples[i], key) < 0);
}

/* Adds the region's sampled keys to the report, at most PD_SAMPLES_MAX. */
static void add_samples(const struct heartbeat_builder *builder, const struct region_info *info,
                        struct pd_report *report)
{
    size_t first = samples_before(builder, info->start);
    size_t end = info->end_unbounded ? builder->sample_count : samples_before(builder, info->end);
    size_t count = end - first, kept = count < PD_SAMPLES_MAX ? count : PD_SAMPLES_MAX;
    for (size_t i = 0; i < kept; i++) /* evenly distributed */
        report->samples[i] = builder->samples[first + i * count / kept];
    report->region.samples = report->samples;
    report->region.sample_count = kept;
}

/* Adds the zones of the region's requests to the report. `zones` may be NULL. */
static void add_zones(const struct region_zones *zones, struct pd_report *report)
{
    static_assert((int)REGION_ZONES_MAX <= (int)PD_ZONES_MAX, "a report has room for all zones");
    report->region.zones = report->zones;
    report->region.zone_count = zones != NULL ? zones->count : 0;
    for (size_t i = 0; i < report->region.zone_count; i++) {
        const struct region_zone *z = &zones->items[i];
        report->zones[i] =
            (struct pd_zone_share){ bytes_from(z->name, z->len), z->requests / zones->total };
    }
}

void node_reports_fill(const struct region_info *info, struct pd_report *ret)
{
    *ret = (struct pd_report){ .term = info->leads ? info->term : 0,
                               .peer = info->peer_id,
                               .changing = node_reports_is_in_joint_change(info),
                               .measured = info->measured };
    ret->region = (struct pd_region_view){ .id = info->id,
                                           .conf_ver = info->conf_ver,
                                           .version = info->version,
                                           .start_key = info->start,
                                           .end_key = info->end,
                                           .end_unbounded = info->end_unbounded,
                                           .fenced = info->fenced,
                                           .differing = info->differing,
                                           .approx_bytes = info->bytes,
                                           .approx_keys = info->keys,
                                           .overhead_bytes = info->bytes - info->live_bytes,
                                           .tombstone_bytes = info->tombstone_bytes,
                                           .reads_per_s = info->reads_per_s,
                                           .writes_per_s = info->writes_per_s,
                                           .read_bytes_per_s = info->read_bytes_per_s,
                                           .write_bytes_per_s = info->write_bytes_per_s,
                                           .cpu_ms_per_s = info->cpu_ms_per_s,
                                           .contention = info->contention,
                                           .reads = info->reads,
                                           .writes = info->writes,
                                           .middle_key = info->middle,
                                           .peers = ret->peers,
                                           .peer_count = info->peer_count };
    for (size_t i = 0; i < info->peer_count; i++) {
        const struct region_peer_info *p = &info->peers[i];
        bool self = p->id == info->peer_id;
        /* `match` 0: the peer has acknowledged nothing to this leader yet */
        uint64_t behind = p->needs_snapshot            ? PD_BEHIND_SNAPSHOT
                          : p->match == 0              ? PD_BEHIND_ALL
                          : p->match < info->committed ? info->committed - p->match
                                                       : 0;
        ret->peers[i] = (struct pd_peer_view){ .id = p->id,
                                               .store = p->store,
                                               .learner = !p->voter,
                                               .alive = info->leads && (self || p->active),
                                               .behind = info->leads && !self ? behind : 0 };
    }
}

/* ---- All regions -------------------------------------------------------------------------- */

/* Returns what was last reported of a region; all 0 if it was not reported yet. */
static struct reported *reported_of(struct node_reports *r, uint64_t region)
{
    struct reported *t = map_get_u64(&r->reported, region);
    if (t == NULL) {
        t = must_calloc(1, sizeof *t);
        must(map_put_u64(&r->reported, region, t, NULL));
    }
    return t;
}

/* Returns the values that a report of the region has now, to compare them with those of the last report. */
static struct reported summarize(const struct region_info *info, const struct pd_report *report)
{
    struct reported t = { info->conf_ver,     info->version,   report->term,
                          info->leader_store, /* healthy */ 0, report->changing };
    for (size_t i = 0; i < info->peer_count; i++)
        t.healthy |= (uint32_t)(info->leads && pd_check_is_caught_up(&report->peers[i])) << i;
    return t;
}

static bool is_equal(const struct reported *a, const struct reported *b)
{
    return a->conf_ver == b->conf_ver && a->version == b->version && a->term == b->term &&
           a->leader == b->leader && a->healthy == b->healthy &&
           a->in_joint_change == b->in_joint_change;
}

/* Callback of region_take_changed(): adds a region to the heartbeat, and remembers what was reported. If the heartbeat
 * has no room, returns false, and the region stays marked as changed. If another store leads the region, leaves it out,
 * unless this store led it at the last report. */
static bool report_region(void *user, const struct region_info *info)
{
    struct heartbeat_builder *builder = user;
    struct pd_report report;
    struct reported *last = reported_of(builder->r, info->id);
    node_reports_fill(info, &report);
    struct reported current = summarize(info, &report);
    /* `left_out`: another store leads the region and reports it, and this store did not lead it at the last report
     * either. A `term` of 0 means that this store does not lead. */
    bool changed = !is_equal(last, &current),
         left_out = current.term == 0 && current.leader != 0 && last->term == 0;
    bool full = builder->out->len >= CHANGED_BYTES;
    builder->r->more = builder->r->more || (full && changed && !left_out);
    if (!left_out && (full || (!changed && builder->unchanged == UNCHANGED_MAX)))
        return false;
    *last = current;
    if (left_out)
        return true;
    builder->unchanged += !changed;
    add_samples(builder, info, &report);
    add_zones(info->zones, &report);
    if (!builder->config->region.separate_namespaces)
        report.region.contention.share = 0;
    pd_report_put(builder->out, PD_HEARTBEAT_REPORT, &report);
    return true;
}

void node_reports_put(struct node_reports *r, const struct node *n, struct buf *out)
{
    struct region_store *regions = n->regions;
    struct heartbeat_builder builder = { .r = r, .config = &n->config, .out = out };
    builder.sample_count = region_samples(regions, &builder.samples);
    if (r->report_all)
        (void)region_mark_changed_from(regions, 0, SIZE_MAX);
    r->next = region_mark_changed_from(regions, r->next, REFRESHED_PER_HEARTBEAT);
    r->report_all = r->more = false;
    region_take_changed(regions, report_region, &builder);
}

/* Returns the number of the peer that leads the region; 0: none is known. */
static uint64_t leading_peer(const struct pd_region_view *r)
{
    for (size_t i = 0; i < r->peer_count; i++)
        if (r->peers[i].store == r->leader_store)
            return r->peers[i].id;
    return 0;
}

void node_reports_put_view(struct buf *out, const struct pd_region_view *region)
{
    uint64_t leader_peer = leading_peer(region);
    struct pd_report report = { .region = *region,
                                /* not the real term: 1 tells the decoder that `peer` leads */
                                .term = leader_peer != 0,
                                .peer = leader_peer != 0 ? leader_peer : region->peers[0].id,
                                .changing = region->busy,
                                .is_new = region->starting,
                                .measured = region->measured };
    /* the sampled keys, the zones and the middle key are left out */
    report.region.sample_count = report.region.zone_count = 0;
    report.region.middle_key = (struct bytes){ 0 };
    pd_report_put(out, PD_HEARTBEAT_REPORT, &report);
}

void node_reports_put_certificate(const struct node *n, struct buf *out)
{
    char serial[PD_REVOKED_SERIAL + 1] = "";
    if (n->options.tls != NULL)
        tls_own_serial(n->options.tls, serial);
    pb_append_bytes(out, PB_STORE_HEARTBEAT_REQUEST_CERTIFICATE_SERIAL, BYTES(serial));
}
