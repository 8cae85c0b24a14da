/* What the ideal stores do to regions. Changes of peers and leaders are exact. A split is an estimate, because only the
 * middle key and the samples of a region are known:
 *
 *   start_key ..... s . s s .. s .. middle_key ... s .. s ....... end_key
 *                              ^ split: the load is divided like the samples; so are the bytes, unless that
 *                                contradicts the middle key. Each half gets new samples between those that it has */
#include "replay_int.h"

#include <math.h>

#include "base/must.h"
#include "pd/check_proposal.h"
#include "region/meta.h"

#define COPY_NS (250 * MS) /* between two steps of the copies */

/* ---- Reports ------------------------------------------------------------------------------ */

/* Adds the size and the load of a region to its stores (`sign` 1), or subtracts them (-1). */
static void count(struct pd_replay *r, uint64_t id, double sign)
{
    const struct pd_region *region = pd_regions_find(&r->pd->regions, id);
    for (size_t i = 0; region != NULL && i < region->view.peer_count; i++) {
        const struct pd_region_view *v = &region->view;
        struct ideal_store *s = map_get_u64(&r->stores, v->peers[i].store);
        s->bytes += sign * (double)v->approx_bytes;
        s->rates.writes += sign * v->writes_per_s;
        s->rates.write_bytes += sign * v->write_bytes_per_s;
        s->rates.reads += v->peers[i].leader ? sign * v->reads_per_s : 0;
        s->rates.read_bytes += v->peers[i].leader ? sign * v->read_bytes_per_s : 0;
    }
}

/* Sets `alive` of the peers, and makes the report come from the leader. False: no majority is alive. */
static bool elect(const struct pd_replay *r, struct pd_report *report)
{
    const struct pd_region_view *v = &report->region;
    unsigned voters = 0, alive = 0;
    report->peer = report->peers[0].id;
    for (size_t i = 0; i < v->peer_count; i++) {
        struct pd_peer_view *p = &report->peers[(i + v->id) % v->peer_count];
        const struct ideal_store *s = map_get_u64(&r->stores, p->store);
        p->alive = s->up && !s->heartbeat.suspect;
        voters += !p->learner;
        if (!p->learner && p->alive && (alive++ == 0 || p->store == v->leader_store))
            report->peer = p->id;
    }
    return 2 * alive > voters;
}

/* The report is encoded and decoded, so it passes the checks of a real one. */
err_t pd_replay_report(struct pd_replay *r, const struct pd_region_view *region, struct err *e)
{
    struct pd *pd = r->pd;
    struct pd_report report = { .region = *region, .term = 1, .measured = true };
    struct buf encoded = { 0 };
    report.region.peers =
        memcpy(report.peers, region->peers, region->peer_count * sizeof *region->peers);
    bool has_majority = elect(r, &report);
    pd_report_put(&encoded, PD_HEARTBEAT_REPORT, &report);
    struct bytes in = buf_bytes(&encoded), item;
    err_t rc = pd_next_item(&in, PD_HEARTBEAT_REPORT, &item) ? pd_report_read(item, &report, e)
                                                             : ERR_INVALID_ARGUMENT;
    if (rc == ERR_OK) {
        pd_drop_invalid_split_keys(pd, &report);
        count(r, report.region.id, -1);
        (void)pd_regions_handle_report(&pd->regions, &report, env_now(pd->env));
        report.term = 0;
        if (!has_majority) /* the leader steps down */
            (void)pd_regions_handle_report(&pd->regions, &report, env_now(pd->env));
        count(r, report.region.id, 1);
    }
    buf_free(&encoded);
    return rc;
}

/* ---- Splits and merges -------------------------------------------------------------------- */

/* Returns a key at this fraction of the way from `low` to `high`, in the namespace of one of them. */
static struct bytes key_between(struct bytes low, struct bytes high, double fraction,
                                struct arena *arena)
{
    enum { NAMESPACE = 4, DIGITS = 6 }; /* bytes; a double holds so many exactly */
    if (fraction == 0 || bytes_equal(low, high))
        return low;
    size_t same = bytes_shared_prefix_len(low, high);
    if (same < NAMESPACE && low.len < NAMESPACE && high.len > NAMESPACE)
        return key_between(bytes_from(high.data, NAMESPACE), high, fraction, arena);
    if (low.len < NAMESPACE)
        return low;
    bool to_the_end = same < NAMESPACE; /* of the namespace */
    double from = 0, to = 0;
    same = to_the_end ? NAMESPACE : same;
    for (size_t i = same; i - same < DIGITS; i++) {
        from = from * 256 + (i < low.len ? low.data[i] : 0);
        to = to * 256 + (to_the_end ? 255 : i < high.len ? high.data[i] : 0);
    }
    uint64_t digits = (uint64_t)(from + (to - from) * fraction);
    uint8_t *key = memcpy(must_have(arena_zalloc(arena, same + DIGITS, 1)), low.data, same);
    for (size_t i = same + DIGITS; i > same; digits >>= 8)
        key[--i] = (uint8_t)digits;
    return bytes_from(key, same + DIGITS);
}

/* Sets all PD_SAMPLES_MAX samples of a region, or none. A report lacks those that are the region's start key. */
static size_t all_samples(const struct pd_region_view *v, struct bytes ret[PD_SAMPLES_MAX])
{
    size_t missing = PD_SAMPLES_MAX - v->sample_count;
    for (size_t i = 0; i < PD_SAMPLES_MAX; i++)
        ret[i] = i < missing ? v->start_key : v->samples[i - missing];
    return v->sample_count > 0 ? PD_SAMPLES_MAX : 0;
}

/* Gives a half its share of the load, new samples and a middle key, and reports it. `is_even`: the load is spread like
 * the bytes. */
static void report_half(struct pd_replay *r, struct pd_region_view half, double load, bool is_even,
                        struct arena *arena)
{
    struct bytes samples[PD_SAMPLES_MAX];
    size_t known = half.sample_count;
    for (size_t i = 0; known > 0 && i < PD_SAMPLES_MAX; i++) {
        size_t at = i * (known - 1) / PD_SAMPLES_MAX, rest = i * (known - 1) % PD_SAMPLES_MAX;
        samples[i] = key_between(half.samples[at], half.samples[at + (rest > 0)],
                                 (double)rest / PD_SAMPLES_MAX, arena);
    }
    half.samples = samples;
    half.sample_count = known > 0 ? PD_SAMPLES_MAX : 0;
    half.middle_key = is_even && known > 1 ? samples[PD_SAMPLES_MAX / 2]
                                           : key_between(half.start_key, half.end_key, 0.5, arena);
    if (half.approx_keys < 2)
        half.middle_key.len = half.sample_count = 0;
    half.reads_per_s *= load;
    half.writes_per_s *= load;
    half.cpu_ms_per_s *= load;
    half.read_bytes_per_s *= load;
    half.write_bytes_per_s *= load;
    must(pd_replay_report(r, &half, NULL));
}

/* Returns the fraction of a region's bytes that are before `key`. `load`: that of its samples; below 0: it has none. */
static double bytes_before(const struct pd_region_view *v, struct bytes key, double load)
{
    if (v->middle_key.len == 0)
        return load < 0 ? 0.5 : load;
    int side = bytes_compare(key, v->middle_key);
    return side == 0  ? 0.5
           : side < 0 ? (load >= 0 && load <= 0.5 ? load : 0.25)
                      : (load >= 0.5 ? load : 0.75);
}

static void split(struct pd_replay *r, const struct pd_region_view *v, const struct pd_operator *o)
{
    struct arena arena = { .cap = SIZE_MAX };
    struct bytes samples[PD_SAMPLES_MAX];
    struct pd_peer_view peers[RAFT_MAX_PEERS];
    struct pd_region_view left = *v, right = *v;
    size_t all = all_samples(v, samples), before = 0;
    while (before < all && bytes_compare(samples[before], o->key) < 0)
        before++;
    double load = all > 0 ? (double)before / (double)all : -1, size = bytes_before(v, o->key, load);
    bool is_even = all > 0 && bytes_compare(samples[all / 4], v->middle_key) <= 0 &&
                   bytes_compare(v->middle_key, samples[all * 3 / 4]) <= 0;
    load = load < 0 || is_even ? size : load;
    left.version = right.version = v->version + 1;
    left.end_key = right.start_key = o->key;
    left.end_unbounded = false;
    left.approx_bytes = (uint64_t)((double)v->approx_bytes * size);
    left.approx_keys = (uint64_t)((double)v->approx_keys * size);
    left.overhead_bytes = (uint64_t)((double)v->overhead_bytes * size);
    left.tombstone_bytes = (uint64_t)((double)v->tombstone_bytes * size);
    left.samples = samples;
    left.sample_count = before;
    right.id = o->right;
    right.approx_bytes -= left.approx_bytes;
    right.approx_keys -= left.approx_keys;
    right.overhead_bytes -= left.overhead_bytes;
    right.tombstone_bytes -= left.tombstone_bytes;
    right.samples = samples + before;
    right.sample_count = all - before;
    right.peers = memcpy(peers, v->peers, v->peer_count * sizeof *peers);
    for (size_t i = 0; i < v->peer_count; i++)
        peers[i].id = o->peers[i].peer;
    report_half(r, right, 1 - load, is_even,
                &arena); /* first, because the other one frees the keys of `v` */
    report_half(r, left, load, is_even, &arena);
    arena_free(&arena);
}

static void merge(struct pd_replay *r, struct pd_region_view left, const struct pd_operator *o)
{
    const struct pd_region_view *right = &pd_regions_find(&r->pd->regions, o->right)->view;
    left.version = (left.version > right->version ? left.version : right->version) + 1;
    left.end_key = right->end_key;
    left.end_unbounded = right->end_unbounded;
    left.middle_key = right->start_key;
    left.approx_bytes += right->approx_bytes;
    left.approx_keys += right->approx_keys;
    left.overhead_bytes += right->overhead_bytes;
    left.tombstone_bytes += right->tombstone_bytes;
    left.reads_per_s += right->reads_per_s;
    left.writes_per_s += right->writes_per_s;
    left.cpu_ms_per_s += right->cpu_ms_per_s;
    left.read_bytes_per_s += right->read_bytes_per_s;
    left.write_bytes_per_s += right->write_bytes_per_s;
    count(r, right->id, -1);
    must(pd_replay_report(r, &left, NULL));
}

/* ---- Operators ---------------------------------------------------------------------------- */

static void change_peers_or_leader(struct pd_replay *r, struct pd_region_view v,
                                   const struct pd_operator *o)
{
    struct pd_peer_view peers[RAFT_MAX_PEERS];
    v.peers = memcpy(peers, v.peers, v.peer_count * sizeof *peers);
    for (const struct pd_operator_peer *p = o->peers; p < o->peers + o->peer_count; p++) {
        size_t at = 0;
        while (at < v.peer_count && peers[at].id != p->peer)
            at++;
        if (at == v.peer_count)
            peers[v.peer_count++] =
                (struct pd_peer_view){ .id = p->peer,
                                       .store = p->store,
                                       .behind = r->copy_bytes_per_s > 0 ? PD_BEHIND_SNAPSHOT : 0 };
        peers[at].learner = p->role == PD_ROLE_LEARNER;
        if (p->role == PD_ROLE_REMOVED)
            memmove(peers + at, peers + at + 1, (--v.peer_count - at) * sizeof *peers);
    }
    if (o->kind == PD_OPERATOR_TRANSFER_LEADER)
        v.leader_store = o->store;
    else
        v.conf_ver++;
    must(pd_replay_report(r, &v, NULL));
}

static void add_change(struct pd_replay *r, enum pd_kind kind, const struct pd_region_view *v,
                       uint64_t from, uint64_t to, const char *reason, const char *file)
{
    struct value *change = value_add_map(&r->changes);
    value_set_text(change, "kind", pd_kind_name(kind));
    value_set_u64(change, "region", v->id);
    if (from != 0)
        value_set_u64(change, "from", from);
    if (to != 0)
        value_set_u64(change, "to", to);
    value_set_number(change, "bytes", (double)v->approx_bytes);
    value_put_bytes(value_set(change, "end_key"), v->end_key);
    value_put_bytes(value_set(change, "start_key"), v->start_key);
    value_set_text(change, "reason", reason);
    value_set_text(change, "file", file);
}

static void update_progress(struct pd_replay *r, const struct pd_region *region)
{
    const struct pd_directive *d = pd_directives_find(&r->pd->directives, region->view.id);
    if (d != NULL && pd_directives_is_done(d, &region->view))
        add_change(r, PD_MOVE, &region->view, d->from, d->to, d->reason, d->file);
    pd_update_progress(r->pd, region);
}

void pd_replay_carry_out(struct pd_replay *r, const struct pd_running_operator *running)
{
    const struct pd_operator *o = &running->op;
    const struct pd_region *region = pd_regions_find(&r->pd->regions, o->region);
    const struct pd_region_view *v = &region->view;
    if (v->leader_store == 0)
        return;
    if (o->kind != PD_OPERATOR_CHANGE_PEERS)
        add_change(r, running->kind, v, v->leader_store, running->to, running->reason,
                   running->file);
    if (o->kind == PD_OPERATOR_SPLIT)
        split(r, v, o);
    else if (o->kind == PD_OPERATOR_MERGE)
        merge(r, *v, o);
    else
        change_peers_or_leader(r, *v, o);
    if (running->kind == PD_ADD && r->copy_bytes_per_s > 0 && !env_timer_active(&r->copy_timer))
        env_timer_start(r->pd->env, &r->copy_timer, COPY_NS);
    update_progress(r, region);
}

/* Continues the copy of a region to one of its peers. The copies to a store share its rate. */
static void copy(struct pd_replay *r, const struct pd_region *region, size_t peer)
{
    struct pd_peer_view peers[RAFT_MAX_PEERS];
    struct pd_region_view v = region->view;
    struct ideal_store *s = map_get_u64(&r->stores, v.peers[peer].store);
    uint64_t now = env_now(r->pd->env);
    if (now - s->received_at >= 2 * COPY_NS) /* it was idle */
        s->received = 0;
    if (now != s->received_at)
        s->received += r->copy_bytes_per_s * (double)COPY_NS / (double)SECOND;
    s->received_at = now;
    if (s->received < (double)v.approx_bytes)
        return;
    s->received -= (double)v.approx_bytes;
    v.peers = memcpy(peers, v.peers, v.peer_count * sizeof *peers);
    peers[peer].behind = 0;
    must(pd_replay_report(r, &v, NULL));
    update_progress(r, region);
    pd_schedule_plan(r->pd);
}

void pd_replay_copy(struct env_timer *copy_timer)
{
    struct pd_replay *r = container_of(copy_timer, struct pd_replay, copy_timer);
    for (size_t i = 0; i < r->pd->regions.count; i++) {
        const struct pd_region *region = r->pd->regions.items[i];
        for (size_t k = 0; k < region->view.peer_count; k++) {
            if (region->view.peers[k].behind == 0)
                continue;
            env_timer_start(r->pd->env, copy_timer, COPY_NS);
            if (region->view.peers[k].alive && region->view.leader_store != 0)
                copy(r, region, k);
        }
    }
}
