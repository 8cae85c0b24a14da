#include "pd/regions.h"

#include <assert.h>
#include <math.h>
#include <stdlib.h>

#include "base/array.h"
#include "base/container.h"
#include "base/duration.h"
#include "base/must.h"

/* ---- One region --------------------------------------------------------------------------- */

/* Copies `from` to *at, and advances *at past the copy. */
static struct bytes copy_bytes(uint8_t **at, struct bytes from)
{
    struct bytes to = bytes_from(*at, from.len);
    if (from.len > 0)
        memcpy(*at, from.data, from.len);
    *at += from.len;
    return to;
}

/* Adds the region to the replica and leader counts of its stores (`by` 1), or subtracts it (-1). */
static void change_loads(struct pd_regions *t, const struct pd_region_view *r, int by)
{
    for (size_t i = 0; i < r->peer_count; i++) {
        struct pd_store_load *load = map_get_u64(&t->loads, r->peers[i].store);
        if (load == NULL) {
            load = must_calloc(1, sizeof *load);
            must(map_put_u64(&t->loads, r->peers[i].store, load, NULL));
        }
        bool leads = r->peers[i].store == r->leader_store;
        load->regions += (size_t)by;
        load->leaders += leads ? (size_t)by : 0;
    }
}

size_t pd_regions_view_bytes(const struct pd_region_view *v)
{
    size_t size = v->peer_count * sizeof *v->peers + v->sample_count * sizeof *v->samples +
                  v->zone_count * sizeof *v->zones + v->start_key.len + v->end_key.len +
                  v->middle_key.len;
    for (size_t i = 0; i < v->sample_count; i++)
        size += v->samples[i].len;
    for (size_t i = 0; i < v->zone_count; i++)
        size += v->zones[i].name.len;
    return (size + 7) / 8 * 8;
}

struct pd_region_view pd_regions_copy_view(const struct pd_region_view *from, void *memory)
{
    size_t peers_size = from->peer_count * sizeof *from->peers;
    size_t zones_size = from->zone_count * sizeof *from->zones;
    /* layout: the peers, the array of samples, the zones, the bytes of all keys and names */
    struct bytes *sample_keys = (struct bytes *)(void *)((uint8_t *)memory + peers_size);
    struct pd_zone_share *zones =
        (struct pd_zone_share *)(void *)(sample_keys + from->sample_count);
    uint8_t *at = (uint8_t *)zones + zones_size;
    memcpy(memory, from->peers, peers_size);
    for (size_t i = 0; i < from->sample_count; i++)
        sample_keys[i] = copy_bytes(&at, from->samples[i]);
    for (size_t i = 0; i < from->zone_count; i++)
        zones[i] =
            (struct pd_zone_share){ copy_bytes(&at, from->zones[i].name), from->zones[i].share };
    struct pd_region_view to = *from;
    to.peers = memory;
    to.samples = sample_keys;
    to.zones = zones;
    to.start_key = copy_bytes(&at, from->start_key);
    to.end_key = copy_bytes(&at, from->end_key);
    to.middle_key = copy_bytes(&at, from->middle_key);
    return to;
}

/* Replaces the region's view by a copy of `from` with everything that it points to, in one piece of memory. */
static void replace_view(struct pd_regions *t, struct pd_region *r,
                         const struct pd_region_view *from)
{
    bool load_changed = r->memory == NULL || r->view.conf_ver != from->conf_ver ||
                        r->view.leader_store != from->leader_store;
    if (load_changed)
        change_loads(t, &r->view, -1);
    void *old = r->memory; /* `from` may still point into it */
    r->memory = must_malloc(pd_regions_view_bytes(from));
    r->view = pd_regions_copy_view(from, r->memory);
    free(old);
    if (load_changed)
        change_loads(t, &r->view, 1);
}

/* Adds a region that has no range yet. Aborts if memory runs out: a region needs little. */
static struct pd_region *region_new(struct pd_regions *t, uint64_t id)
{
    struct pd_region *r = must_calloc(1, sizeof *r);
    must(map_put_u64(&t->by_id[pd_shard_of(id)], id, r, NULL));
    list_init(&r->unsaved_node);
    r->saved = true; /* it has no epoch yet, so there is nothing to save */
    return r;
}

/* ---- Changes ------------------------------------------------------------------------------ */

static void mark_unsaved(struct pd_regions *t, struct pd_region *r)
{
    if (!r->saved)
        return;
    r->saved = false;
    t->unsaved++;
    list_push_back(&t->unsaved_regions, &r->unsaved_node);
}

struct pd_region *pd_regions_take_unsaved(struct pd_regions *t)
{
    if (t->unsaved == 0)
        return NULL;
    struct pd_region *r =
        container_of(list_pop_front(&t->unsaved_regions), struct pd_region, unsaved_node);
    r->saved = true;
    t->unsaved--;
    assert((t->unsaved == 0) == list_empty(&t->unsaved_regions));
    return r;
}

size_t pd_regions_first_change_after(const struct pd_regions *t, uint64_t seen)
{
    return array_search(i, t->change_count, t->changes[i].number <= seen);
}

/* Removes the region's entry from t->changes, if it has one. Closes the holes when they outnumber the entries. */
static void drop_change(struct pd_regions *t, const struct pd_region *r)
{
    size_t after = pd_regions_first_change_after(t, r->change), kept = 0;
    if (after == 0 || t->changes[after - 1].region != r)
        return;
    t->changes[after - 1].region = NULL;
    if (++t->void_changes <= t->change_count / 2)
        return;
    for (size_t i = 0; i < t->change_count; i++)
        if (t->changes[i].region != NULL)
            t->changes[kept++] = t->changes[i];
    assert(kept + t->void_changes == t->change_count);
    t->change_count = kept;
    t->void_changes = 0;
}

static void append_change(struct pd_regions *t, struct pd_region *r)
{
    must_grow(t->changes, t->change_cap, t->change_count + 1);
    t->changes[t->change_count++] = (struct pd_location_change){ r->change, r };
}

/* Records that the region's epoch or leader has changed. The change gets the next sequence number. Heartbeat responses
 * pass the changes on to the stores in this order. */
static void record_change(struct pd_regions *t, struct pd_region *r)
{
    drop_change(t, r);
    r->change = ++t->change;
    r->row_leader = 0;
    append_change(t, r);
    mark_unsaved(t, r);
}

/* ---- Ranges ------------------------------------------------------------------------------- */

/* Returns true if all keys of the region are less than `key`. */
static bool ends_before(const struct pd_region_view *r, struct bytes key)
{
    return !r->end_unbounded && bytes_compare(r->end_key, key) <= 0;
}

size_t pd_regions_seek(const struct pd_regions *t, struct bytes key)
{
    return array_search(i, t->count, ends_before(&t->items[i]->view, key));
}

/* Returns true if the region begins before the end of `range`. */
static bool begins_before_end(const struct pd_region *r, const struct pd_region_view *range)
{
    return range->end_unbounded || bytes_compare(r->view.start_key, range->end_key) < 0;
}

/* Returns true if another region with the same or a greater version overlaps the range. */
static bool overlaps_newer_region(const struct pd_regions *t, const struct pd_region_view *range)
{
    for (size_t i = pd_regions_seek(t, range->start_key);
         i < t->count && begins_before_end(t->items[i], range); i++)
        if (t->items[i]->view.id != range->id && t->items[i]->view.version >= range->version)
            return true;
    return false;
}

size_t pd_regions_index(const struct pd_regions *t, const struct pd_region *r)
{
    size_t at = pd_regions_seek(t, r->view.start_key);
    assert(r->has_range && t->items[at] == r);
    return at;
}

void pd_regions_note_route_change(struct pd_regions *t, uint64_t id)
{
    must_grow(t->changed_routes, t->changed_routes_cap, t->changed_routes_count + 1);
    t->changed_routes[t->changed_routes_count++] = id;
}

/* Removes a region from `items`, the list of the regions that cover the key space. */
static void remove_range(struct pd_regions *t, struct pd_region *r)
{
    size_t at = pd_regions_index(t, r);
    memmove(t->items + at, t->items + at + 1, (t->count - at - 1) * sizeof(struct pd_region *));
    t->count--;
    r->has_range = false;
    pd_regions_note_route_change(t, r->view.id);
}

static bool is_within(const struct pd_region_view *inner, const struct pd_region_view *outer)
{
    return bytes_compare(outer->start_key, inner->start_key) <= 0 &&
           (outer->end_unbounded ||
            (!inner->end_unbounded && bytes_compare(inner->end_key, outer->end_key) <= 0));
}

/* Removes a region that was merged into another one. The caller removes it from `items`. */
static void remove_merged(struct pd_regions *t, struct pd_region *r)
{
    must_grow(t->merged, t->merged_cap, t->merged_count + 1);
    t->merged[t->merged_count++] = r->view.id;
    (void)map_remove_u64(&t->by_id[pd_shard_of(r->view.id)], r->view.id);
    drop_change(t, r);
    list_remove(&r->unsaved_node);
    t->unsaved -= !r->saved;
    change_loads(t, &r->view, -1);
    free(r->memory);
    free(r);
}

/* Removes from `items` all regions that overlap `range`. Those that lie completely within it were merged: they are
 * removed from the whole table. */
static void displace_others(struct pd_regions *t, const struct pd_region_view *range)
{
    size_t at = pd_regions_seek(t, range->start_key), n = 0;
    while (at + n < t->count && begins_before_end(t->items[at + n], range))
        n++;
    for (size_t i = at; i < at + n; i++) {
        struct pd_region *r = t->items[i];
        r->has_range = false;
        pd_regions_note_route_change(t, r->view.id);
        if (is_within(&r->view, range))
            remove_merged(t, r);
    }
    if (n == 0)
        return;
    memmove(t->items + at, t->items + at + n, (t->count - at - n) * sizeof(struct pd_region *));
    t->count -= n;
}

/* Adds the region to `items`, in place of the regions that overlap it. */
static void add_range(struct pd_regions *t, struct pd_region *r)
{
    displace_others(t, &r->view);
    size_t at = pd_regions_seek(t, r->view.start_key);
    must_grow(t->items, t->cap, t->count + 1);
    memmove(t->items + at + 1, t->items + at, (t->count - at) * sizeof(struct pd_region *));
    t->items[at] = r;
    t->count++;
    r->has_range = true;
    pd_regions_note_route_change(t, r->view.id);
}

struct pd_region *pd_regions_find_by_key(const struct pd_regions *t, struct bytes key)
{
    size_t at = pd_regions_seek(t, key);
    bool covered = at < t->count && bytes_compare(t->items[at]->view.start_key, key) <= 0;
    return covered ? t->items[at] : NULL;
}

/* ---- Reports ------------------------------------------------------------------------------ */

/* Returns true if at least one of the two epoch counters of `a` is smaller than that of `b`. */
static bool is_older(const struct pd_region_view *a, const struct pd_region_view *b)
{
    return a->conf_ver < b->conf_ver || a->version < b->version;
}

static bool has_peer(const struct pd_region_view *r, uint64_t peer)
{
    for (size_t i = 0; i < r->peer_count; i++)
        if (r->peers[i].id == peer)
            return true;
    return false;
}

/* Adds to the rates in `view` the part that only former leaders have counted. It decays exponentially, to 37% in a
 * minute. Without this part a busy region would look idle after a leader change, and would be merged. */
static inline void add_former_rates(const struct pd_region *r, uint64_t now,
                                    struct pd_region_view *view)
{
    double left = exp(-(double)(now - r->leader_since) / (double)(60000 * MS));
    view->reads_per_s += r->former.reads * left;
    view->writes_per_s += r->former.writes * left;
    view->read_bytes_per_s += r->former.read_bytes * left;
    view->write_bytes_per_s += r->former.write_bytes * left;
    view->cpu_ms_per_s += r->former.cpu_ms * left;
}

/* Records a change of the leader. What the new leader's report lacks of the region's rates becomes `former`. */
static void change_leader(struct pd_region *r, const struct pd_region_view *reported, uint64_t now)
{
    struct pd_region_view all = r->view;
    add_former_rates(r, now, &all);
    r->former = (struct pd_rates){ fdim(all.reads_per_s, reported->reads_per_s),
                                   fdim(all.writes_per_s, reported->writes_per_s),
                                   fdim(all.read_bytes_per_s, reported->read_bytes_per_s),
                                   fdim(all.write_bytes_per_s, reported->write_bytes_per_s),
                                   fdim(all.cpu_ms_per_s, reported->cpu_ms_per_s) };
    r->leader_since = now;
}

/* After a split, gives a half its part of the former rates, in proportion to what the leader has counted itself. The
 * halves report in any order, so the table has either the whole region or the left half. A follower has not counted
 * the reads, so its `half` gets guessed rates, which are divided again when the leader reports. */
static void divide_former_rates(const struct pd_regions *t, struct pd_region *r,
                                struct pd_region_view *half)
{
    size_t at = pd_regions_seek(t, half->start_key);
    const struct pd_region *from =
        r->memory != NULL ? r : pd_regions_find_by_key(t, half->start_key);
    if (from == NULL && at > 0 && t->items[at - 1]->view.version == half->version)
        from = t->items[at - 1];
    double counted = from != NULL ? from->view.reads_per_s + from->view.writes_per_s : 0;
    r->has_guessed_rates = counted >= 1e-3 && half->leader_store == 0;
    if (counted < 1e-3)
        return;
    if (r->has_guessed_rates) {
        half->reads_per_s = from->view.reads_per_s / 2;
        half->writes_per_s = from->view.writes_per_s / 2;
    }
    double part = (half->reads_per_s + half->writes_per_s) / counted;
    if (from->view.version < half->version) /* the whole region: its rates may have been rising */
        part = fmin(part, 1);
    r->former = (struct pd_rates){ from->former.reads * part, from->former.writes * part,
                                   from->former.read_bytes * part, from->former.write_bytes * part,
                                   from->former.cpu_ms * part };
    r->leader_since = from->leader_since;
}

/* Replaces the view by the reported one. If the report has only estimated sizes, as that of a new leader does, sizes
 * that were measured earlier for the same range are kept. */
static void apply_statistics(struct pd_regions *t, struct pd_region *r,
                             const struct pd_report *report)
{
    struct pd_region_view view = report->region;
    bool has_measured_sizes = r->measured && r->view.version == view.version;
    if (has_measured_sizes && !report->measured) {
        view.approx_bytes = r->view.approx_bytes;
        view.approx_keys = r->view.approx_keys;
        view.overhead_bytes = r->view.overhead_bytes;
        view.tombstone_bytes = r->view.tombstone_bytes;
        view.middle_key = r->view.middle_key;
    }
    r->measured = has_measured_sizes || report->measured;
    replace_view(t, r, &view);
}

/* Returns true if a region's new range contains the old one and is larger, because another region was merged into it.
 * The region then keeps its age. After a split, or a merge that was given up, the age begins at 0 again. */
static bool has_grown_by_merge(const struct pd_region_view *before,
                               const struct pd_region_view *after)
{
    return before->id == after->id && is_within(before, after) && !is_within(after, before);
}

/* Applies a newer epoch, or the first report of a region. */
static void apply_epoch(struct pd_regions *t, struct pd_region *r, const struct pd_report *report,
                        uint64_t now)
{
    struct pd_report guessed = *report;
    bool range_changed = r->view.version != report->region.version;
    if (range_changed) /* version 0: this is its first report; 1: the first region of a cluster */
        r->is_split_off = r->view.version == 0 && report->region.version > 1;
    if (range_changed && !has_grown_by_merge(&r->view, &report->region))
        divide_former_rates(t, r, &guessed.region);
    if (r->has_range && range_changed)
        remove_range(t, r);
    if (range_changed && !has_grown_by_merge(&r->view, &report->region))
        r->created = now;
    apply_statistics(t, r, &guessed);
    if (!r->has_range)
        add_range(t, r);
    record_change(t, r);
}

static bool is_led_by(const struct pd_region_view *r, uint64_t peer)
{
    for (size_t i = 0; i < r->peer_count; i++)
        if (r->peers[i].id == peer)
            return r->peers[i].store == r->leader_store;
    return false;
}

/* Records that the region has no known leader. */
static void clear_leader(struct pd_regions *t, struct pd_region *r)
{
    struct pd_peer_view *peers = r->memory;
    change_loads(t, &r->view, -1);
    r->view.leader_store = 0;
    for (size_t i = 0; i < r->view.peer_count; i++)
        peers[i].leader = false;
    change_loads(t, &r->view, 1);
    record_change(t, r);
}

/* Returns true if the region was merged into another one. Only a recovery changes a region's start key, and each
 * split and merge gives the regions that take part a greater version. So the region was merged if its start key is
 * now in the range of another region with a greater version. */
static bool was_merged(const struct pd_regions *t, const struct pd_region_view *reported)
{
    const struct pd_region *r = pd_regions_find_by_key(t, reported->start_key);
    return r != NULL && r->view.id != reported->id && r->view.version > reported->version;
}

/* Handles the report of a replica that does not lead the region. If it was known as the leader, the region now has no
 * known leader. The report's epoch, range and peers are used if they are newer. */
static enum pd_report_effect handle_follower_report(struct pd_regions *t, struct pd_region *r,
                                                    const struct pd_report *report, uint64_t now)
{
    if (r == NULL && was_merged(t, &report->region))
        return PD_REPORT_OF_MERGED_REGION;
    if (r != NULL && report->region.conf_ver < r->view.conf_ver &&
        !has_peer(&r->view, report->peer))
        return PD_REPORT_FROM_REMOVED_PEER;
    if (r != NULL && is_older(&report->region, &r->view))
        return PD_REPORT_STALE;
    bool was_leader = r != NULL && is_led_by(&r->view, report->peer);
    if (was_leader)
        clear_leader(t, r);
    bool newer_epoch = r == NULL || is_older(&r->view, &report->region);
    if (!newer_epoch || overlaps_newer_region(t, &report->region))
        return was_leader ? PD_REPORT_CHANGED : PD_REPORT_STALE;
    if (r == NULL)
        r = region_new(t, report->region.id);
    apply_epoch(t, r, report, now);
    return PD_REPORT_CHANGED;
}

static enum pd_report_effect handle_leader_report(struct pd_regions *t, struct pd_region *r,
                                                  const struct pd_report *report, uint64_t now)
{
    const struct pd_region_view *reported = &report->region;
    bool newer_epoch = r == NULL || is_older(&r->view, reported);
    /* Terms are compared only within one epoch: a region that an earlier build has recovered from a single replica
     * has a newer epoch, and perhaps an earlier term. */
    if (r != NULL && (is_older(reported, &r->view) || (!newer_epoch && report->term < r->term)))
        return PD_REPORT_STALE;
    if ((newer_epoch || !r->has_range) && overlaps_newer_region(t, reported))
        return PD_REPORT_STALE;
    if (r == NULL)
        r = region_new(t, reported->id);
    bool new_leader = reported->leader_store != r->view.leader_store;
    if (r->has_guessed_rates && reported->version == r->view.version)
        divide_former_rates(t, r, &(struct pd_report){ .region = *reported }.region);
    else if (new_leader && report->term > r->term)
        change_leader(r, reported, now);
    if (newer_epoch) {
        apply_epoch(t, r, report, now);
    } else {
        /* Normally `fenced` changes only together with the epoch. But a new PD session reads the epoch from the
         * region's row, which lacks `fenced`. So it may learn of a fence only here, and must then update the route. */
        if (r->has_range && r->view.fenced != reported->fenced)
            pd_regions_note_route_change(t, reported->id);
        apply_statistics(t, r, report);
        if (!r->has_range)
            add_range(t, r);
        /* In a later term the same store is a change too: the stores may have heard of another leader in between. */
        if (new_leader && (reported->leader_store != r->row_leader || report->term != r->row_term))
            record_change(t, r);
    }
    r->term = report->term;
    r->last_report = now;
    r->view.busy = report->changing;
    return newer_epoch || new_leader ? PD_REPORT_CHANGED : PD_REPORT_STATISTICS;
}

enum pd_report_effect pd_regions_handle_report(struct pd_regions *t, const struct pd_report *report,
                                               uint64_t now)
{
    struct pd_region *r = pd_regions_find(t, report->region.id);
    /* only a report of the leader has a term */
    return report->term != 0 ? handle_leader_report(t, r, report, now)
                             : handle_follower_report(t, r, report, now);
}

/* ---- Rows --------------------------------------------------------------------------------- */

void pd_regions_restore(struct pd_regions *t, const struct pd_report *report, uint64_t now)
{
    struct pd_region *r = region_new(t, report->region.id);
    struct pd_region_view row = report->region;
    row.leader_store = 0;
    replace_view(t, r, &row);
    r->last_report = r->created = now;
}

/* Sorts by start key. Of regions with the same start key, the one with the greater version comes first. */
static int compare_ranges(const void *a, const void *b)
{
    const struct pd_region_view *left = &(*(struct pd_region *const *)a)->view;
    const struct pd_region_view *right = &(*(struct pd_region *const *)b)->view;
    int order = bytes_compare(left->start_key, right->start_key);
    return order != 0 ? order : (left->version < right->version) - (left->version > right->version);
}

/* Takes the range away from `loser`. Removes `loser` altogether if it was merged: its version is smaller than that of
 * `winner`, and its range is completely within that of `winner`. */
static void resolve_overlap(struct pd_regions *t, struct pd_region *loser,
                            const struct pd_region *winner)
{
    loser->has_range = false;
    if (is_within(&loser->view, &winner->view) && loser->view.version < winner->view.version)
        remove_merged(t, loser);
}

static int compare_changes(const void *a, const void *b)
{
    return array_compare_u64(&((const struct pd_location_change *)a)->number,
                             &((const struct pd_location_change *)b)->number);
}

/* Fills t->changes with the first `count` regions in t->items. */
static void restore_changes(struct pd_regions *t, size_t count)
{
    for (size_t i = 0; i < count; i++)
        t->change = t->items[i]->change > t->change ? t->items[i]->change : t->change;
    t->first_change = t->change + 1;
    for (size_t i = 0; i < count; i++) {
        if (t->items[i]->change == 0)
            t->items[i]->change = ++t->change;
        append_change(t, t->items[i]);
    }
    if (count > 0)
        qsort(t->changes, count, sizeof *t->changes, compare_changes);
}

/* Fills `items` with the restored regions that cover the key space. Sorts all regions by start key, then goes through
 * them once, and moves those that keep their range to the beginning of `items`. Where two regions overlap, the one with
 * the greater version keeps its range. */
void pd_regions_build_index(struct pd_regions *t)
{
    size_t count = 0;
    for (size_t i = 0; i < PD_SHARDS; i++)
        t->cap += t->by_id[i].count;
    t->items = must_calloc(t->cap + 1, sizeof(struct pd_region *));
    for (size_t i = 0; i < PD_SHARDS; i++)
        map_for_each(entry, &t->by_id[i])
            t->items[count++] = entry->value;
    qsort((void *)t->items, count, sizeof *t->items, compare_ranges);
    restore_changes(t, count);
    for (size_t i = 0; i < count; i++) {
        struct pd_region *r = t->items[i], *last_kept;
        bool wins = true;
        /* while `r` overlaps the last region that was kept, the one with the smaller version loses */
        while (wins && t->count > 0 &&
               !ends_before(&(last_kept = t->items[t->count - 1])->view, r->view.start_key)) {
            wins = last_kept->view.version < r->view.version;
            t->count -= wins; /* if `r` wins, `last_kept` is dropped from `items` */
            resolve_overlap(t, wins ? last_kept : r, wins ? r : last_kept);
        }
        if (!wins)
            continue;
        r->has_range = true;
        t->items[t->count++] = r;
    }
}

/* ---- Regions moved by administrators ------------------------------------------------------ */

void pd_regions_note_admin_move(struct pd_regions *t, struct pd_region *r, uint64_t now)
{
    r->admin_moved_at = now;
    mark_unsaved(t, r);
}

void pd_regions_release(struct pd_regions *t, struct pd_region *r)
{
    r->forced = false;
    pd_regions_note_admin_move(t, r, /* never */ 0);
}

uint64_t pd_regions_cooldown_ms(const struct pd_region *r, uint64_t now)
{
    uint64_t since_move_ms = (now - r->admin_moved_at) / MS;
    return r->admin_moved_at != 0 && since_move_ms < PD_COOLDOWN_MS ? PD_COOLDOWN_MS - since_move_ms
                                                                    : 0;
}

/* ---- The table ---------------------------------------------------------------------------- */

void pd_regions_init(struct pd_regions *t, uint64_t seed)
{
    *t = (struct pd_regions){ 0 };
    for (size_t i = 0; i < PD_SHARDS; i++)
        map_init(&t->by_id[i], seed);
    map_init(&t->loads, seed);
    list_init(&t->unsaved_regions);
}

void pd_regions_free(struct pd_regions *t)
{
    for (size_t i = 0; i < PD_SHARDS; i++) {
        map_for_each(entry, &t->by_id[i]) {
            struct pd_region *r = entry->value;
            free(r->memory);
            free(r);
        }
        map_free(&t->by_id[i]);
    }
    map_for_each(entry, &t->loads)
        free(entry->value);
    free(t->changes);
    map_free(&t->loads);
    free(t->items);
    free(t->merged);
    free(t->changed_routes);
    *t = (struct pd_regions){ 0 };
}

struct pd_region *pd_regions_find(const struct pd_regions *t, uint64_t id)
{
    return map_get_u64(&t->by_id[pd_shard_of(id)], id);
}

uint64_t pd_regions_pause_ms(const struct pd_region *r, uint64_t now)
{
    return r->paused_until > now ? (r->paused_until - now) / MS : 0;
}

struct pd_region_view pd_regions_view(const struct pd_region *r, uint64_t now)
{
    struct pd_region_view view = r->view;
    view.measured = r->measured;
    view.forced = r->forced;
    add_former_rates(r, now, &view);
    uint64_t cooldown_ms = pd_regions_cooldown_ms(r, now), pause_ms = pd_regions_pause_ms(r, now);
    view.cooldown_ms = cooldown_ms > pause_ms ? cooldown_ms : pause_ms;
    view.age_ms = (now - r->created) / MS;
    view.starting = (r->is_split_off && view.age_ms < PD_STARTING_MS) || now < r->transfer_until;
    view.report_age_ms = (now - r->last_report) / MS;
    return view;
}

/* Each region is allocated by itself, so without this a walk mostly waits for memory. The peers and keys follow half
 * way, when the region that points to them has arrived. */
void pd_regions_prefetch(const struct pd_regions *t, size_t index)
{
    enum { AHEAD = 16, CACHE_LINE_BYTES = 64 };
    if (index + AHEAD >= t->count)
        return;
    for (size_t at = 0; at <= sizeof(struct pd_region); at += CACHE_LINE_BYTES)
        __builtin_prefetch((const char *)t->items[index + AHEAD] + at);
    __builtin_prefetch(t->items[index + AHEAD / 2]->view.peers);
    __builtin_prefetch(t->items[index + AHEAD / 2]->view.start_key.data);
}

struct pd_store_load pd_regions_store_load(const struct pd_regions *t, uint64_t store)
{
    const struct pd_store_load *load = map_get_u64(&t->loads, store);
    return load != NULL ? *load : (struct pd_store_load){ 0 };
}
