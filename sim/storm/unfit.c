/* After some storms a store, or two of five, is unfit to lead for a long time: its wall clock has jumped far ahead, or
 * its engine hangs. All other faults have ended, and the other stores must serve the regions:
 *
 *   storm ── stores become unfit ── regions change ──> fit stores lead and acknowledge writes ── the stores recover
 *
 * docs/reference/troubleshooting.md promises this ("Clocks", "A disk hangs"). is_excused() has the exceptions. */
#include "scene_parts.h"

#include <stdlib.h>

#include "base/codec.h"
#include "base/container.h"
#include "base/must.h"
#include "storage/log.h"

#define SERVES_WITHIN_NS (120 * SECOND)
#define CATCH_UP_NS      (170 * SECOND) /* the same, while snapshots are being installed ... */
#define SNAPSHOT_NS      (30 * SECOND)  /* ... at least this often */
#define HANGS_NS         (200 * SECOND) /* longer than the changes and the check together */

/* ---- Faults ---------------------------------------------------------------------------------- */

/* Makes the next batch of the engine hang. The store applies no batch on its loop thread, which would not hang. */
static void hang_engine(struct storm_machine *m)
{
    struct region_config limits = m->storm->draw.region;
    limits.apply_inline_bytes = 1;
    storm_trace(m->storm, "fault", "s%u is unfit: its engine hangs", (unsigned)m->id);
    storm_service_set_limits(m, limits);
    sim_world_stall_lane(m->world, ENV_LANE_APPLY, HANGS_NS);
    m->unfit = STORM_ENGINE_HANGS;
    /* It applies no split. So a right half may exist only on a damaged store, which serves it as the last resort. */
    for (unsigned i = 0; i < m->storm->draw.stores; i++)
        if (&m->storm->machines[i] != m && m->storm->machines[i].is_damaged)
            m->storm->lacks_whole = true;
}

/* Each store gets another error. Stores whose clocks jump together would accept the new time. */
static void set_clock_ahead(struct storm_machine *m)
{
    storm_trace(m->storm, "fault", "s%u is unfit: its clock jumps ahead", (unsigned)m->id);
    storm_clock_set(m, (int64_t)(m->id * 3600 * SECOND), /* ns */ 0);
    m->unfit = STORM_CLOCK_AHEAD;
}

/* Lets clients send requests and changes regions for `ns`, without faults. */
static void change_regions_for(struct storm *s, uint64_t ns)
{
    for (uint64_t end = storm_now(s) + ns; storm_now(s) < end;) {
        storm_run_for(s, 2 * MS);
        storm_machines_update(s);
        storm_clients_step(s);
        if (prng_below(&s->prng, s->draw.change_every_ns) < 2 * MS)
            storm_change_step(s);
    }
}

/* Sets `ret` to the stores of the last two peers of a region with at least three voters, and lets one of them lead it.
 * Of equal voters a leader prefers the last one, so these two would pass the leadership back and forth. Leaves `ret`
 * unchanged if there is no such region. */
static void choose_rivals(struct storm *s, struct storm_machine *ret[2])
{
    storm_leaders_find(s);
    for (unsigned i = 0; i < s->leader_count; i++) {
        const struct region_info *info = &s->leaders[i].info;
        if (info->peer_count < 3 || scene_count_voters(info) != info->peer_count)
            continue;
        ret[0] = &s->machines[info->peers[info->peer_count - 1].store - 1];
        ret[1] = &s->machines[info->peers[info->peer_count - 2].store - 1];
        scene_transfer_to(s, ret[0], info->id);
        return;
    }
}

void storm_unfit_begin(struct storm *s)
{
    unsigned count = s->draw.stores == 5 && storm_chance(s, 80 * PERCENT) ? 2 : 1;
    uint64_t first = storm_random(s, 0, s->draw.stores - 1);
    struct storm_machine *unfit[2] = { &s->machines[first],
                                       &s->machines[(first + 1) % s->draw.stores] };
    bool hangs = storm_chance(s, 40 * PERCENT);
    s->calm = false;
    s->draw.scene_every_ns = 0; /* scenes have faults of their own */
    /* A store that has just started cannot notice a jump of its clock. It must first compare it with other clocks. */
    if (!hangs)
        change_regions_for(s, 5 * SECOND);
    if (count == 2 && storm_chance(s, 70 * PERCENT))
        choose_rivals(s, unfit);
    for (unsigned i = 0; i < count; i++) {
        struct storm_machine *m = unfit[i];
        if (storm_machine_is_up(m))
            (hangs ? hang_engine : set_clock_ahead)(m);
        s->result->counts.unfit_stores++;
    }
    change_regions_for(s, storm_random_scaled(s, 10 * MS, 3 * SECOND));
    if (storm_chance(s, 70 * PERCENT))
        storm_scene_leave_fenced_region(s, unfit[0]);
    s->calm = true;
    storm_machines_update(s);
}

void storm_unfit_end(struct storm *s)
{
    for (unsigned i = 0; i < s->draw.stores; i++) {
        struct storm_machine *m = &s->machines[i];
        if (m->unfit == STORM_CLOCK_AHEAD)
            storm_clock_set(m, /* error_ns */ 0, /* ns */ 0);
        /* mostly an administrator kills the node; otherwise its engine continues after HANGS_NS */
        if (m->unfit == STORM_ENGINE_HANGS && storm_chance(s, 80 * PERCENT))
            storm_machine_crash(m, SIM_CRASH_KILL);
        m->unfit = STORM_FIT;
    }
    storm_fault_end_all(s);
}

/* ---- Probes ---------------------------------------------------------------------------------- */

/* A write that changes no row: it deletes a key that no client uses. */
struct probe {
    struct region_write write;
    struct command command;
    struct buf bytes; /* the body of the command */
    struct bytes body;
    struct storm_machine *machine;
    unsigned number; /* of its key */
};

/* Returns the encoded key of a probe: "a", "k00x", "k01x" and so on; then "0x", "1x" and so on in the namespace of
 * transactions. Regions begin at keys of clients, so each region has at least one of these. */
static struct bytes probe_key(const struct storm *s, unsigned number, char out[4 + 8])
{
    if (number > s->draw.keys) {
        size_t len =
            tracker_encoded_key(STORM_TXN_NS, number - s->draw.keys - 1, (uint8_t *)out).len;
        out[len] = 'x';
        return bytes_from(out, len + 1);
    }
    memcpy(out, "\0\0\0\1a", 4 + 1); /* namespace 1 */
    if (number == 0)
        return bytes_from(out, 4 + 1);
    storm_key_text(number - 1, out + 4);
    out[4 + 3] = 'x';
    return bytes_from(out, 4 + 4);
}

static void probe_done(struct region_write *write)
{
    struct probe *p = container_of(write, struct probe, write);
    if (write->rc == ERR_OK && !p->machine->dead && p->machine->unfit == STORM_FIT)
        p->machine->storm->probed[p->number] = true;
    buf_free(&p->bytes);
    free(p);
}

static void probe_send(struct storm_machine *m, unsigned number)
{
    struct probe *p = must_calloc(1, sizeof *p);
    char text[4 + 8];
    struct bytes key = probe_key(m->storm, number, text);
    struct command delete = { .kind = COMMAND_RAW_DELETE,
                              .namespace_id = load_u32_be(key.data),
                              .key = bytes_from(key.data + 4, key.len - 4) };
    must(command_encode(&delete, &p->bytes));
    must(command_decode(delete.kind, buf_bytes(&p->bytes), &p->command, NULL));
    p->body = buf_bytes(&p->bytes);
    p->machine = m;
    p->number = number;
    p->write = (struct region_write){ .commands = &p->command,
                                      .bodies = &p->body,
                                      .count = 1,
                                      .deadline = env_now(m->env) + 5 * SECOND,
                                      .write_class = WRITE_SHRINKS,
                                      .done = probe_done };
    region_propose(m->regions, &p->write);
    storm_machine_wake(m);
}

/* ---- The check ------------------------------------------------------------------------------- */

/* Sets `ret` to the replica with the newest epoch among those that have the key. Returns false if there is none. */
static bool find_newest(struct storm *s, struct bytes key, struct region_info *ret)
{
    *ret = (struct region_info){ 0 };
    for (unsigned i = 0; i < s->draw.stores; i++) {
        struct region_info info;
        if (storm_machine_is_up(&s->machines[i]) &&
            region_info_at(s->machines[i].regions, key, &info) == ERR_OK &&
            (info.version > ret->version ||
             (info.version == ret->version && info.conf_ver > ret->conf_ver)))
            *ret = info;
    }
    return ret->id != 0;
}

/* Returns the leader of the region with the highest term; NULL: there is none. */
static const struct storm_leader *leader_of(const struct storm *s, uint64_t region)
{
    const struct storm_leader *newest = NULL;
    for (const struct storm_leader *l = s->leaders; l < s->leaders + s->leader_count; l++)
        if (l->info.id == region && (newest == NULL || l->info.term > newest->info.term))
            newest = l;
    return newest;
}

/* Returns true if the leader may believe that the peer needs a snapshot. The peer's log may end in another term, or its
 * acknowledgement of a snapshot may have been lost. */
static bool may_wait_for_snapshot(const struct storm_leader *l, raft_id peer)
{
    for (size_t i = 0; i < l->info.peer_count; i++)
        if (l->info.peers[i].id == peer)
            return l->info.peers[i].match + 1 < l->info.first;
    return false;
}

/* Returns true if the replica has a change of peers that it knows to be committed, but has not applied. */
static bool awaits_change_of_peers(struct storm_machine *m, const struct region_info *info)
{
    bool found = false;
    for (raft_index i = info->applied + 1; !found && i <= info->committed; i++) {
        struct raft_ent ent;
        struct buf bytes = { 0 };
        uint32_t n = 0;
        found = storage_entries(m->storage, info->id, i, i + 1, UINT32_MAX, 1, &bytes, &ent, &n,
                                NULL) == ERR_OK &&
                n == 1 && ent.type == RAFT_ENT_CONF;
        buf_free(&bytes);
    }
    return found;
}

/* Returns true if the peer can do no more than one that is down, because of a hanging engine. Such an engine makes no
 * snapshot and installs none. It applies no split, so its store lacks the right half. It applies no change of peers, so
 * its replica cannot campaign, and does not know the new voters. Without a leader, no other store may know that the
 * change is committed. */
static bool is_stuck(struct storm *s, const struct region_info *newest,
                     const struct region_peer_info *p)
{
    const struct storm_leader *l = leader_of(s, newest->id);
    struct storm_machine *m = &s->machines[p->store - 1];
    struct region_info info;
    bool needs_snapshot = region_info(m->regions, newest->id, &info) != ERR_OK ||
                          info.peer_id != p->id || (l != NULL && info.last + 1 < l->info.first);
    if (m->unfit == STORM_ENGINE_HANGS)
        return needs_snapshot || info.conf_ver < newest->conf_ver ||
               (l == NULL && awaits_change_of_peers(m, &info));
    return l != NULL && l->machine->unfit == STORM_ENGINE_HANGS &&
           (needs_snapshot || may_wait_for_snapshot(l, p->id));
}

/* Returns true if the store's replica is damaged, and waits for the snapshot of a hanging engine. It still votes. */
static bool cannot_heal(struct storm *s, uint64_t region, uint64_t store)
{
    const struct storm_leader *l = leader_of(s, region);
    struct region_info info;
    return l != NULL && l->machine->unfit == STORM_ENGINE_HANGS &&
           region_info(s->machines[store - 1].regions, region, &info) == ERR_OK && info.damaged;
}

/* Returns true if the leader's engine hangs, and has not applied the change that made the peer a voter. */
static bool is_unknown_voter(const struct storm_leader *l, raft_id peer)
{
    if (l == NULL || l->machine->unfit != STORM_ENGINE_HANGS)
        return false;
    for (size_t i = 0; i < l->info.peer_count; i++)
        if (l->info.peers[i].id == peer)
            return !l->info.peers[i].voter;
    return true;
}

/* Returns true if the leader is damaged, and all whole voters that follow it have hanging engines. */
static bool whole_rows_hang(struct storm *s, const struct storm_leader *l)
{
    unsigned whole = 0, hanging = 0;
    for (size_t i = 0; l != NULL && l->info.damaged && i < l->info.peer_count; i++) {
        const struct region_peer_info *p = &l->info.peers[i];
        struct storm_machine *m = &s->machines[p->store - 1];
        struct region_info info;
        if (p->voter && !may_wait_for_snapshot(l, p->id) &&
            scene_find_replica(m, l->info.id, &info) && !info.damaged) {
            whole++;
            hanging += m->unfit == STORM_ENGINE_HANGS;
        }
    }
    return whole > 0 && hanging == whole;
}

/* Returns true if the region need not be served: no fit voter can lead it, or it has no majority. An unfit store counts
 * towards a majority unless it is stuck, because it still votes and appends. */
static bool is_excused(struct storm *s, const struct region_info *info)
{
    unsigned voters = 0, stuck = 0, can_lead = 0;
    for (size_t i = 0; i < info->peer_count; i++) {
        const struct region_peer_info *p = &info->peers[i];
        if (!p->voter)
            continue;
        voters++;
        if (is_stuck(s, info, p))
            stuck++;
        else if (s->machines[p->store - 1].unfit == STORM_FIT &&
                 !cannot_heal(s, info->id, p->store) &&
                 !is_unknown_voter(leader_of(s, info->id), p->id))
            can_lead++;
    }
    return can_lead == 0 || 2 * stuck >= voters || whole_rows_hang(s, leader_of(s, info->id));
}

/* Returns what keeps the region of a probe's key from being served; NULL: nothing. Sends the probe until a fit store
 * has acknowledged it. An unfit leader gets it too, because an idle store cannot notice that its engine hangs. */
static const char *probe_region(struct storm *s, uint64_t region, unsigned number)
{
    const struct storm_leader *l = leader_of(s, region);
    if (l == NULL)
        return "has no leader";
    if (!s->probed[number] || l->machine->unfit != STORM_FIT)
        probe_send(l->machine, number);
    return l->machine->unfit != STORM_FIT ? "is led by an unfit store"
           : l->info.fenced               ? "is fenced"
           : !s->probed[number]           ? "acknowledges no write"
                                          : NULL;
}

/* Probes all regions that are not excused. Returns NULL if all are served. Otherwise returns why one of them is not,
 * and sets `*ret_region` to its id (0: no store has it). */
static const char *probe_regions(struct storm *s, uint64_t *ret_region)
{
    const char *last_why = NULL;
    uint64_t previous = 0;
    bool excused = false;
    storm_leaders_find(s);
    for (unsigned number = 0; number <= s->draw.keys + TRACKER_KEYS; number++) {
        struct region_info info;
        char text[4 + 8];
        bool found = find_newest(s, probe_key(s, number, text), &info);
        if (found && info.id == previous)
            continue;
        previous = info.id;
        /* a fence stays while the left neighbour is not served, because only that one can give the merge up */
        excused = found && (is_excused(s, &info) || (excused && info.fenced));
        if (excused)
            continue;
        const char *why = found ? probe_region(s, info.id, number) : "is on no store";
        if (why != NULL) {
            last_why = why;
            *ret_region = info.id;
        }
    }
    return last_why;
}

/* Notices when a peer campaigns because the leader of a term has told it to. */
struct takeover {
    struct storm_filter filter;
    raft_id peer;
    raft_term term;
    bool has_begun;
};

static bool note_takeover(struct storm_filter *filter, uint64_t store,
                          const struct region_message *m)
{
    struct takeover *t = container_of(filter, struct takeover, filter);
    (void)store;
    if (m->raft.type == RAFT_MSG_VOTE && m->raft.forced && m->raft.from == t->peer &&
        m->raft.term == t->term + 1)
        t->has_begun = true;
    return true;
}

static bool knows_its_clock_is_wrong(const struct storm_machine *m)
{
    return storm_machine_is_up(m) && region_stats(m->regions)->clock_suspect;
}

/* Transfers a region to the store if that knows that its clock is wrong. Fails the run if it accepts. The probes rarely
 * notice that, because the store passes the leadership on, and some time a fit store gets it. */
static void check_declines(struct storm *s, struct storm_machine *m)
{
    struct takeover t = { .filter = { note_takeover } };
    struct region_info info;
    storm_leaders_find(s);
    for (unsigned i = 0; i < s->leader_count && t.peer == RAFT_NONE; i++) {
        const struct storm_leader *l = &s->leaders[i];
        if (l->machine == m || l->info.damaged || !knows_its_clock_is_wrong(m) ||
            !scene_find_replica(m, l->info.id, &info) || info.term != l->info.term ||
            region_transfer(l->machine->regions, l->info.id, m->id, NULL) != ERR_OK)
            continue;
        storm_machine_wake(l->machine);
        t.peer = info.peer_id;
        t.term = info.term;
    }
    if (t.peer == RAFT_NONE)
        return;
    s->filter = &t.filter;
    for (uint64_t end = storm_now(s) + scene_election_ns(s);
         storm_now(s) < end && knows_its_clock_is_wrong(m); storm_run_for(s, MS))
        if (t.has_begun)
            storm_fail(s, "store %u takes over region %llu, although its clock is wrong",
                       (unsigned)m->id, (unsigned long long)info.id);
    s->filter = NULL;
}

void storm_unfit_check(struct storm *s)
{
    uint64_t began = storm_now(s), region = 0, snapshots = 0, installed_at = began;
    for (const char *why; (why = probe_regions(s, &region)) != NULL;) {
        /* A fit store may need slow snapshots of many regions, one after the other. */
        if (storm_check_count_snapshots(s) != snapshots)
            installed_at = storm_now(s);
        snapshots = storm_check_count_snapshots(s);
        bool catches_up =
            storm_now(s) - installed_at < SNAPSHOT_NS && storm_now(s) - began < CATCH_UP_NS;
        if (storm_now(s) - began > SERVES_WITHIN_NS && !catches_up)
            storm_fail(s, "region %llu %s, after %llu s with an unfit store",
                       (unsigned long long)region, why,
                       (unsigned long long)((storm_now(s) - began) / SECOND));
        storm_run_for(s, 500 * MS);
        storm_machines_update(s);
        storm_check_ranges(s);
    }
    storm_trace(s, "check", "fit stores serve the regions, after %.1f s",
                (double)(storm_now(s) - began) / 1e9);
    for (unsigned i = 0; i < s->draw.stores; i++)
        if (s->machines[i].unfit == STORM_CLOCK_AHEAD)
            check_declines(s, &s->machines[i]);
}
