/* Checks the regions. Those of one store must never overlap, and must keep to its limits for memory. After the storm
 * all regions must settle, and the replicas of each must be equal. */
#include "limits.h"
#include "storm_int.h"

#include <stdarg.h>
#include <stdlib.h>

#include "storage/rows.h"

/* ---- At any time ----------------------------------------------------------------------------- */

struct ranges {
    struct storm_machine *machine;
    struct region_info last; /* the last region that was not fenced, if `has_last` */
    bool has_last;
};

/* Called for each region of a store, in the order of their ranges: checks that the region does not overlap with the one
 * before. Skips fenced regions: while such a region is being merged, its neighbour may already have its keys. */
static void check_overlap(void *user, const struct region_info *info)
{
    struct ranges *r = user;
    if (info->fenced)
        return;
    bool overlap =
        r->has_last && (r->last.end_unbounded || bytes_compare(r->last.end, info->start) > 0);
    if (overlap)
        storm_fail(r->machine->storm, "store %u: regions %llu and %llu have keys in common",
                   (unsigned)r->machine->id, (unsigned long long)r->last.id,
                   (unsigned long long)info->id);
    r->last = *info;
    r->has_last = true;
}

void storm_check_ranges(struct storm *s)
{
    for (unsigned i = 0; i < s->draw.stores; i++) {
        struct ranges r = { .machine = &s->machines[i] };
        if (r.machine->regions != NULL)
            region_each(r.machine->regions, check_overlap, &r);
    }
}

/* A store measures the entries in its memory once a second. If they were above `cache_bytes` the last time, it first
 * frees those that its followers have on disk, except for `keep_bytes` of each region. Entries that are not on disk
 * usually have at most twice `cache_bytes` and two appends for each region. But a burst of messages may exceed that
 * for a moment, and leaders free nothing. So the run fails only if a follower has too many several times in a row. */
static void check_memory(struct storm_machine *m)
{
    enum { EXCESSES_MAX = 3 };
    struct storm *s = m->storm;
    const struct region_config *c = &s->draw.region;
    const struct region_stats *stats = region_stats(m->regions);
    uint64_t bytes_max = 2 * (c->cache_bytes + stats->regions * s->promises.largest_append) +
                         stats->regions * c->limits.keep_bytes;
    if (stats->leaders > 0 || stats->cache_bytes <= bytes_max)
        m->memory.excesses = 0;
    else if (stats->cache_bytes != m->memory.bytes) /* a new measurement */
        m->memory.excesses++;
    m->memory.bytes = stats->cache_bytes;
    if (m->memory.excesses > EXCESSES_MAX)
        storm_fail(s, "store %u keeps %llu bytes of entries in memory, but its limits allow %llu",
                   (unsigned)m->id, (unsigned long long)stats->cache_bytes,
                   (unsigned long long)bytes_max);
}

void storm_check_memory(struct storm *s)
{
    /* no run reaches the default of cache_bytes */
    for (unsigned i = 0; i < s->draw.stores && s->draw.region.cache_bytes != 0; i++)
        if (s->machines[i].regions != NULL)
            check_memory(&s->machines[i]);
}

/* ---- After the storm ------------------------------------------------------------------------- */

struct reason {
    char text[200];
};

/* Writes to `why` what keeps the regions from being settled. Returns false. */
static bool not_yet(struct reason *why, const char *format, ...) PRINTF_LIKE(2, 3);
static bool not_yet(struct reason *why, const char *format, ...)
{
    va_list args;
    va_start(args, format);
    vsnprintf(why->text, sizeof why->text, format, args);
    va_end(args);
    return false;
}

static int by_start(const void *a, const void *b)
{
    const struct storm_leader *x = a, *y = b;
    return bytes_compare(x->info.start, y->info.start);
}

/* Returns true if the regions that have leaders cover all keys exactly once, none of them is fenced, and each leader
 * serves requests. */
static bool cover_all_keys(struct storm *s, struct reason *why)
{
    storm_leaders_find(s);
    qsort(s->leaders, s->leader_count, sizeof *s->leaders, by_start);
    if (s->leader_count == 0 || s->leaders[0].info.start.len != 0)
        return not_yet(why, "the first region has no leader");
    for (unsigned i = 0; i < s->leader_count; i++) {
        const struct region_info *info = &s->leaders[i].info;
        bool last = i + 1 == s->leader_count;
        if (info->end_unbounded != last ||
            (!last && !bytes_equal(info->end, s->leaders[i + 1].info.start)))
            return not_yet(why, "the region behind region %llu has no leader, or two",
                           (unsigned long long)info->id);
        if (info->fenced || !region_leads(s->leaders[i].machine->regions, info->id, NULL))
            return not_yet(why, "region %llu %s", (unsigned long long)info->id,
                           info->fenced ? "is fenced" : "has a leader that does not serve yet");
    }
    return true;
}

bool storm_accepts_changes(const struct storm_leader *l)
{
    /* Probes with a split that has no key, and so changes nothing. It is always refused: with INVALID_ARGUMENT if the
     * region accepts changes, with another error while a change is under way. */
    struct region_epoch epoch = { l->info.conf_ver, l->info.version };
    return region_split(l->machine->regions, l->info.id, epoch, (struct bytes){ 0 }, 0, NULL, 0,
                        NULL) == ERR_INVALID_ARGUMENT;
}

static struct storage_range range_of(const struct region_info *info)
{
    return (struct storage_range){ info->start, info->end, info->end_unbounded, info->id };
}

/* Returns true if all members of the region have applied the same entries, and no other store has a replica or rows of
 * the region. The lost store must not be a member, but may still have rows. */
static bool is_in_place(struct storm *s, const struct region_info *info, struct reason *why)
{
    struct storage_range range = range_of(info);
    for (unsigned i = 0; i < s->draw.stores; i++) {
        struct storm_machine *m = &s->machines[i];
        struct region_info replica = { 0 };
        struct storage_size size = { 0 };
        struct err e = { 0 };
        bool member = (storm_stores_of(info) >> m->id & 1) != 0;
        if (m == s->lost && member)
            /* the number shows progress while this region waits for its turn */
            return not_yet(why, "store %u is lost, and has a peer of %u regions, such as %llu",
                           i + 1, storm_lose_regions_left(s), (unsigned long long)info->id);
        if (m == s->lost)
            continue;
        bool has_replica = region_info(m->regions, info->id, &replica) == ERR_OK;
        if (has_replica != member)
            return not_yet(why, "region %llu is%s on store %u", (unsigned long long)info->id,
                           has_replica ? "" : " not", i + 1);
        if (has_replica && (replica.applied != info->applied ||
                            replica.conf_ver != info->conf_ver || replica.version != info->version))
            return not_yet(why, "region %llu has applied %llu of %llu on store %u",
                           (unsigned long long)info->id, (unsigned long long)replica.applied,
                           (unsigned long long)info->applied, i + 1);
        if (has_replica)
            continue;
        if (storage_measure(m->storage, &range, &size, &e) != ERR_OK)
            storm_fail(s, "store %u cannot be read: %s", i + 1, e.msg);
        storage_size_free(&size);
        if (size.keys != 0)
            return not_yet(why, "store %u has %llu rows of region %llu, which is not there", i + 1,
                           (unsigned long long)size.keys, (unsigned long long)info->id);
    }
    return true;
}

struct leaderless {
    const struct storm *storm;
    uint64_t id; /* a region that no store leads; 0: none */
};

/* Called for each region of a store: sets `id` if no store leads the region. */
static void find_leaderless(void *user, const struct region_info *info)
{
    struct leaderless *x = user;
    for (unsigned i = 0; i < x->storm->leader_count; i++)
        if (x->storm->leaders[i].info.id == info->id)
            return;
    x->id = info->id;
}

/* Returns true if the regions cover all keys, have all their replicas in place, and accept changes. */
static bool is_settled(struct storm *s, struct reason *why)
{
    for (struct storm_machine *m = s->machines; m < s->machines + s->draw.stores; m++)
        if (!storm_is_whole(m))
            return not_yet(why, "store %u is damaged", (unsigned)m->id);
    if (!cover_all_keys(s, why))
        return false;
    for (unsigned i = 0; i < s->leader_count; i++) {
        if (!is_in_place(s, &s->leaders[i].info, why))
            return false;
        if (!storm_accepts_changes(&s->leaders[i]))
            return not_yet(why, "region %llu takes no changes",
                           (unsigned long long)s->leaders[i].info.id);
    }
    for (unsigned i = 0; i < s->draw.stores; i++) {
        struct leaderless leaderless = { .storm = s };
        if (&s->machines[i] == s->lost)
            continue;
        region_each(s->machines[i].regions, find_leaderless, &leaderless);
        if (leaderless.id != 0)
            return not_yet(why, "store %u has region %llu, which has no leader", i + 1,
                           (unsigned long long)leaderless.id);
    }
    return true;
}

uint64_t storm_check_count_snapshots(const struct storm *s)
{
    uint64_t count = 0;
    for (unsigned i = 0; i < s->draw.stores; i++)
        if (storm_machine_is_up(&s->machines[i]))
            count += region_stats(s->machines[i].regions)->snapshots_received;
    return count;
}

void storm_check_settles(struct storm *s, const char *when)
{
    /* The run fails after `no_progress_max_ns` without progress. Progress is another reason why the regions are not
     * settled, or an installed snapshot: a replica may wait for many slow snapshots of other regions. The run also
     * fails after `total_max_ns`. For `unaided_ns` the stores must find out themselves which replicas to delete. Then
     * storm_change_delete_removed() reports these replicas to them. */
    static const uint64_t no_progress_max_ns = 240 * SECOND, total_max_ns = 1200 * SECOND,
                          unaided_ns = 20 * SECOND;
    uint64_t began = storm_now(s), progress_at = began, previous_snapshots = 0;
    struct reason why, previous_why = { "" };
    /* a store may have noticed a disk failure late, and stopped since the last update: restarts it */
    storm_machines_update(s);
    while (!is_settled(s, &why)) {
        uint64_t now = storm_now(s), snapshots = storm_check_count_snapshots(s);
        if (strcmp(why.text, previous_why.text) != 0 || snapshots != previous_snapshots)
            progress_at = now;
        previous_why = why;
        previous_snapshots = snapshots;
        if (now - progress_at > no_progress_max_ns || now - began > total_max_ns)
            storm_fail(s, "not at rest %s, after %llu s: %s", when,
                       (unsigned long long)((now - began) / SECOND), why.text);
        if (now - began > unaided_ns)
            storm_change_delete_removed(s);
        if (s->lost != NULL)
            storm_lose_replace(s);
        for (unsigned i = 0; i < 20; i++) {
            storm_run_for(s, 10 * MS);
            storm_clients_step(s);
        }
        storm_machines_update(s);
        storm_check_ranges(s);
    }
    for (unsigned i = 0; i < s->draw.stores; i++)
        storm_machine_settled(&s->machines[i]);
    storm_trace(s, "check", "at rest %s, after %.1f s: %u regions", when,
                (double)(storm_now(s) - began) / 1e9, s->leader_count);
}

/* ---- Replicas -------------------------------------------------------------------------------- */

/* The raw or the versioned rows of a store, by key. */
struct rows {
    struct storm *storm;
    /* number: identifies the write that has written the value; 0: there is no row */
    uint64_t number[STORM_KEYS_MAX], version[STORM_KEYS_MAX];
};

/* Called for each row of a scan: records its version, and the number of the write that its value contains. */
static err_t record_row(void *user, struct bytes key, uint64_t version, struct bytes value)
{
    struct rows *r = user;
    if (key.len > 3)
        return ERR_OK; /* a key of exactly_once.c */
    unsigned k = storm_key_number(r->storm, key);
    r->number[k] = storm_value_number(r->storm, key, value);
    r->version[k] = version;
    return ERR_OK;
}

/* Reads the clients' rows on a store: the versioned ones, or the raw ones. */
static void read_rows(struct storm_machine *m, bool versioned, struct rows *ret)
{
    struct storage_scan scan = {
        .cas = versioned, .ns = 1, .start = BYTES("k"), .limit = 1000, .limit_bytes = 1 << 30
    };
    struct buf next = { 0 };
    struct err e = { 0 };
    bool more = false;
    *ret = (struct rows){ .storm = m->storm };
    if (storage_scan(m->storage, &scan, record_row, ret, &more, &next, &e) != ERR_OK)
        storm_fail(m->storm, "store %u cannot be read: %s", (unsigned)m->id, e.msg);
    buf_free(&next);
}

/* Writes to the trace which rows are different on the two stores. */
static void trace_difference(struct storm *s, struct storm_machine *a, struct storm_machine *b)
{
    for (unsigned versioned = 0; versioned < 2; versioned++) {
        struct rows x, y;
        read_rows(a, versioned != 0, &x);
        read_rows(b, versioned != 0, &y);
        for (unsigned k = 0; k < s->draw.keys; k++)
            if (x.number[k] != y.number[k] || x.version[k] != y.version[k])
                storm_trace(s, "check",
                            "%s k%02u: store %u has write %llu version %llu, store %u has write "
                            "%llu version %llu",
                            versioned ? "versioned" : "raw", k, (unsigned)a->id,
                            (unsigned long long)x.number[k], (unsigned long long)x.version[k],
                            (unsigned)b->id, (unsigned long long)y.number[k],
                            (unsigned long long)y.version[k]);
    }
}

/* Checks that all stores with a replica of the region have the same rows. */
static void compare_replicas(struct storm *s, const struct region_info *info, const char *when)
{
    struct storage_range range = range_of(info);
    struct storm_machine *first = NULL;
    struct digest digests[2]; /* of the first replica, and of the one that is compared with it */
    struct err e = { 0 };
    for (unsigned i = 0; i < s->draw.stores; i++) {
        struct storm_machine *m = &s->machines[i];
        if ((storm_stores_of(info) >> m->id & 1) == 0)
            continue;
        if (storage_digest_range(m->storage, &range, &digests[first != NULL], &e) != ERR_OK)
            storm_fail(s, "store %u cannot be read: %s", i + 1, e.msg);
        if (first == NULL) {
            first = m;
        } else if (!digest_equal(&digests[0], &digests[1])) {
            trace_difference(s, first, m);
            storm_fail(s, "%s region %llu differs on stores %u and %u", when,
                       (unsigned long long)info->id, (unsigned)first->id, i + 1);
        }
    }
}

void storm_check_replicas(struct storm *s, const char *when)
{
    storm_leaders_find(s);
    for (unsigned i = 0; i < s->leader_count; i++)
        compare_replicas(s, &s->leaders[i].info, when);
}

void storm_check_open_files(struct storm *s, const char *when)
{
    /* A store may have four files open besides the segments of its log: the lock, the watermark, the engine's file, and
     * one for a job in a lane. Each snapshot that it is fetching adds one: a slow fetch may outlast the removal of the
     * peer that it is for. */
    enum { OTHER_FILES = 4 + LIMITS_SNAPSHOTS_IN_MAX };
    for (unsigned i = 0; i < s->draw.stores; i++) {
        struct storm_machine *m = &s->machines[i];
        struct storage_stats stats;
        if (m->regions == NULL)
            continue;
        storage_stats(m->storage, &stats);
        size_t open_files = sim_disk_open_files(m->disk);
        if (open_files > stats.segments + stats.spare_segments + OTHER_FILES)
            storm_fail(s, "store %u is at rest %s, but has %zu open files", i + 1, when,
                       open_files);
    }
}

/* ---- Trace ----------------------------------------------------------------------------------- */

/* Writes the key to `out` as text, without the 4 bytes of its namespace. */
static const char *user_key(struct bytes key, char out[8])
{
    snprintf(out, 8, "%.*s", key.len > 4 ? (int)key.len - 4 : 0, (const char *)key.data + 4);
    return out;
}

static void trace_region(void *user, const struct region_info *info)
{
    const struct storm_machine *m = user;
    char who[8], start[8], end[8], peers[160] = "";
    size_t len = 0;
    for (size_t i = 0; i < info->peer_count && len + 40 < sizeof peers; i++)
        len += (size_t)snprintf(
            peers + len, sizeof peers - len, " %llu@%llu%s", (unsigned long long)info->peers[i].id,
            (unsigned long long)info->peers[i].store, info->peers[i].learner ? "(learner)" : "");
    snprintf(who, sizeof who, "s%u", (unsigned)m->id);
    storm_trace(
        m->storm, who,
        "region %llu [%s, %s) peer %llu epoch %llu.%llu term %llu log %llu-%llu commit %llu "
        "applied %llu%s%s%s, peers%s",
        (unsigned long long)info->id, user_key(info->start, start), user_key(info->end, end),
        (unsigned long long)info->peer_id, (unsigned long long)info->conf_ver,
        (unsigned long long)info->version, (unsigned long long)info->term,
        (unsigned long long)info->first, (unsigned long long)info->last,
        (unsigned long long)info->committed, (unsigned long long)info->applied,
        info->leads ? " LEADS" : "", info->asleep ? " asleep" : "", info->fenced ? " fenced" : "",
        peers);
}

void storm_trace_regions(struct storm *s)
{
    for (unsigned i = 0; i < s->draw.stores && s->trace != NULL; i++)
        if (s->machines[i].regions != NULL)
            region_each(s->machines[i].regions, trace_region, &s->machines[i]);
}
