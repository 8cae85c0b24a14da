/* Functions for tests in which regions change: they propose changes, and wait until the cluster has settled. */
#pragma once

#include "region_int.h"
#include "fixture.inc"
#include "storage/rows.h"

enum { WAIT_STEPS = 600 }; /* steps of 100 ms; virtual time costs little */

/* Returns the state of the region's replica on this machine. All zero: there is none. */
static inline struct region_info info_of(struct machine *m, uint64_t region)
{
    struct region_info info = { 0 };
    if (m->regions != NULL)
        (void)!region_info(m->regions, region, &info);
    return info;
}

static inline struct region_epoch epoch_of(const struct region_info *info)
{
    return (struct region_epoch){ info->conf_ver, info->version };
}

/* Returns a key of namespace 1 in the encoding that regions use. The result is in a static buffer, which
 * the eighth call after this one overwrites. */
static inline struct bytes encoded(const char *key)
{
    static char text[8][64];
    static unsigned at;
    char *to = text[at++ % 8];
    memcpy(to, "\0\0\0\1", 4); /* the namespace, big-endian */
    size_t len = strlen(key);
    memcpy(to + 4, key, len);
    return bytes_from(to, 4 + len);
}

/* Returns one of the first MEMBERS machines that does not lead the region. */
static inline struct machine *follower(struct cluster *c, uint64_t region)
{
    return machine(c, leader_of(c, region)->id % MEMBERS + 1);
}

/* Returns the member that is neither `a` nor `b`. */
static inline struct machine *third_member(struct cluster *c, const struct machine *a,
                                           const struct machine *b)
{
    return machine(c, 6 - a->id - b->id); /* the ids 1, 2 and 3 add up to 6 */
}

/* Returns the bit of the store of `m` in a bit mask of stores, such as STORES_1_TO_3. */
static inline unsigned bit(const struct machine *m)
{
    return 1u << m->id;
}

static inline void restart(struct machine *m, enum sim_crash how)
{
    machine_crash(m, how);
    machine_boot(m);
    machine_open(m);
}

/* Callback of env_dir_list(): stores the path of a snapshot file in `user`, a buffer of 100 bytes. */
static inline err_t copy_path(void *user, const char *name, bool is_dir)
{
    if (!is_dir)
        snprintf(user, 100, "/store/snap/%s", name);
    return ERR_OK;
}

/* Cuts the power of the machine, changes a bit in its only snapshot file, and turns it on. The caller opens the
 * store. */
static inline void damage_snapshot(struct machine *m)
{
    char path[100] = "";
    struct err e = { 0 };
    CHECK_OK(env_dir_list(m->env, "/store/snap", copy_path, path, &e), e);
    CHECK(path[0] != 0);
    machine_crash(m, SIM_CRASH_LOSE);
    CHECK_OK(sim_disk_flip_bit(m->disk, path, /* offset */ 100, /* bit */ 3), e);
    machine_boot(m);
}

/* Transfers the leadership until `to` leads the region. */
static inline void hand_over(struct cluster *c, uint64_t region, struct machine *to)
{
    for (int i = 0; i < WAIT_STEPS && leader_of(c, region) != to; i++) {
        struct machine *m = leader_of(c, region);
        (void)!region_transfer(m->regions, region, to->id, NULL);
        env_timer_start(m->env, &m->kick, 0);
        run_for(c, 100 * MS);
    }
    CHECK(leader_of(c, region) == to);
}

/* Splits the region at `key`; `right` is the id of the new region. Tries until the split is proposed: the leader may
 * not be ready, or another change may be in progress. */
static inline void split_at(struct cluster *c, uint64_t region, const char *key, uint64_t right)
{
    struct err e = { 0 };
    err_t rc = ERR_UNAVAILABLE;
    for (int i = 0; i < WAIT_STEPS && rc != ERR_OK; i++) {
        struct machine *m = leader_of(c, region);
        struct region_info info = info_of(m, region);
        uint64_t peers[RAFT_MAX_PEERS];
        for (unsigned k = 0; k < info.peer_count; k++)
            peers[k] = right * 10 + k; /* ids for the new region's peers */
        rc = region_split(m->regions, region, epoch_of(&info), encoded(key), right, peers,
                          (unsigned)info.peer_count, &e);
        env_timer_start(m->env, &m->kick, 0);
        run_for(c, 100 * MS);
    }
    CHECK_OK(rc, e);
}

/* Changes peers of the region. Tries until the changes are proposed. */
static inline void change(struct cluster *c, uint64_t region,
                          const struct region_peer_change *changes, unsigned n)
{
    struct err e = { 0 };
    err_t rc = ERR_UNAVAILABLE;
    for (int i = 0; i < WAIT_STEPS && rc != ERR_OK; i++) {
        struct machine *m = leader_of(c, region);
        struct region_info info = info_of(m, region);
        rc = region_change_peers(m->regions, region, epoch_of(&info), changes, n, &e);
        env_timer_start(m->env, &m->kick, 0);
        run_for(c, 100 * MS);
    }
    CHECK_OK(rc, e);
}

/* Like change(), for one peer. `store`: where a new peer is added; 0 for an existing peer. */
static inline void change_one(struct cluster *c, uint64_t region, enum raft_cc_kind kind,
                              uint64_t peer, uint64_t store)
{
    struct region_peer_change one = { kind, peer, store };
    change(c, region, &one, 1);
}

/* Removes a peer in two changes, because only a learner can be removed. */
static inline void remove_peer(struct cluster *c, uint64_t region, uint64_t peer)
{
    change_one(c, region, RAFT_CC_LEARNER, peer, 0);
    change_one(c, region, RAFT_CC_REMOVE, peer, 0);
}

/* Moves the replica of `peer` to the store `store`, where it becomes peer `next`. */
static inline void move_peer(struct cluster *c, uint64_t region, uint64_t peer, uint64_t next,
                             uint64_t store)
{
    change_one(c, region, RAFT_CC_LEARNER, next, store);
    run_for(c, SECOND);
    change_one(c, region, RAFT_CC_VOTER, next, store);
    remove_peer(c, region, peer);
}

/* Writes to the region, and flushes the engines of all stores except `away` (NULL: of all), so that logs release their
 * applied entries. */
static inline void write_and_flush(struct cluster *c, uint64_t region, const char *key,
                                   const struct machine *away)
{
    struct err e = { 0 };
    for (int i = 0; i < 40; i++)
        CHECK_EQ(put_now(c, leader_of(c, region), key, "0123456789012345678901234567890"), ERR_OK);
    for (unsigned i = 0; i < c->count; i++)
        if (&c->machines[i] != away && c->machines[i].regions != NULL)
            CHECK_OK(storage_flush(c->machines[i].store, &e), e);
    run_for(c, 3 * SECOND);
}

/* Writes until the leader's log no longer has the entries that `away` lacks. */
static inline void write_until_behind(struct cluster *c, struct machine *away, uint64_t region,
                                      const char *key)
{
    raft_index last = info_of(away, region).last;
    if (last < STORAGE_FIRST_INDEX)
        /* `away` has no replica yet. When it applies the split that creates one, the new log begins after this
         * index. */
        last = STORAGE_FIRST_INDEX;
    for (int i = 0; i < 20 && info_of(leader_of(c, region), region).first <= last + 1; i++) {
        struct err e = { 0 };
        for (int k = 0; k < 30; k++)
            CHECK_EQ(put_now(c, leader_of(c, region), key, "v"), ERR_OK);
        CHECK_OK(storage_flush(leader_of(c, region)->store, &e), e);
        run_for(c, SECOND);
    }
    CHECK(info_of(leader_of(c, region), region).first > last + 1);
}

/* Sets of stores: bit i stands for store i. */
enum { STORES_1_TO_3 = 0xe, STORES_1_TO_4 = 0x1e, STORES_1_TO_5 = 0x3e };

/* Waits until exactly the machines in the set `stores` have a replica of the region, and all of them have
 * applied the same entries. */
static inline void settle(struct cluster *c, uint64_t region, unsigned stores)
{
    for (int i = 0; i < WAIT_STEPS; i++) {
        struct region_info on_leader = info_of(leader_of(c, region), region);
        bool settled = true;
        for (unsigned k = 0; k < c->count; k++) {
            struct region_info info = info_of(&c->machines[k], region);
            bool wanted = (stores >> (k + 1) & 1) != 0;
            settled = settled && (info.id != 0) == wanted &&
                      (!wanted ||
                       (info.applied == on_leader.applied && info.conf_ver == on_leader.conf_ver));
        }
        if (settled)
            return;
        run_for(c, 100 * MS);
    }
    CHECK(false);
}

/* Prints the state of one replica. */
static inline void show(void *user, const struct region_info *info)
{
    const struct machine *m = user;
    print_message(
        "store %llu region %llu peer %llu epoch {%llu,%llu} term %llu log %llu-%llu commit %llu "
        "applied %llu leader %llu%s:",
        (unsigned long long)m->id, (unsigned long long)info->id, (unsigned long long)info->peer_id,
        (unsigned long long)info->conf_ver, (unsigned long long)info->version,
        (unsigned long long)info->term, (unsigned long long)info->first,
        (unsigned long long)info->last, (unsigned long long)info->committed,
        (unsigned long long)info->applied, (unsigned long long)info->leader_store,
        info->leads    ? " (leads)"
        : info->fenced ? " (fenced)"
                       : "");
    for (unsigned i = 0; i < info->peer_count; i++)
        print_message(" %llu@%llu%s", (unsigned long long)info->peers[i].id,
                      (unsigned long long)info->peers[i].store, info->peers[i].learner ? "L" : "");
    print_message("\n");
}

/* Prints the state of all stores, for finding out why a test fails. */
static inline void show_all(struct cluster *c)
{
    print_message("seed %llu:\n", (unsigned long long)c->seed);
    for (unsigned i = 0; i < c->count; i++) {
        struct region_store *rs = c->machines[i].regions;
        if (rs == NULL)
            continue;
        region_each(rs, show, &c->machines[i]);
        map_for_each(entry, &rs->tombstones)
            print_message("store %u: peer %llu of region %llu is gone\n", i + 1,
                          (unsigned long long)((struct region_tombstone *)entry->value)->peer,
                          (unsigned long long)entry->id);
        map_for_each(entry, &rs->uninit)
            print_message("store %u: region %llu is uninitialized\n", i + 1,
                          (unsigned long long)entry->id);
        print_message("store %u: retired %d, installs %d, removals %d, snapshots %d\n", i + 1,
                      !list_empty(&rs->retired), !list_empty(&rs->snapshots.installs),
                      !list_empty(&rs->removals), !list_empty(&rs->snapshots.outgoing));
    }
}

/* Waits until no store has a replica of the region. */
static inline void wait_until_removed(struct cluster *c, uint64_t region)
{
    bool held = true;
    for (int i = 0; i < WAIT_STEPS && held; i++) {
        held = false;
        for (unsigned k = 0; k < c->count; k++)
            held = held || info_of(&c->machines[k], region).id != 0;
        run_for(c, 100 * MS);
    }
    CHECK(!held);
}

/* Checks that all replicas on running machines have the same rows, and that stores without a replica have none of the
 * region's keys. */
static inline void compare(struct cluster *c, uint64_t region)
{
    struct region_info on_leader = info_of(leader_of(c, region), region);
    struct storage_range range = { on_leader.start, on_leader.end, on_leader.end_unbounded,
                                   region };
    struct digest first = { 0 }, other;
    struct err e = { 0 };
    struct storage_size size;
    bool has_first = false;
    for (unsigned i = 0; i < c->count; i++) {
        struct machine *m = &c->machines[i];
        if (m->regions == NULL)
            continue;
        if (info_of(m, region).id == 0) {
            CHECK_OK(storage_measure(m->store, &range, &size, &e), e);
            CHECK_EQ(size.keys, 0);
            storage_size_free(&size);
            continue;
        }
        if (info_of(m, region).applied != on_leader.applied ||
            info_of(m, region).version != on_leader.version)
            show_all(c);
        if (info_of(m, region).applied != on_leader.applied ||
            info_of(m, region).version != on_leader.version)
            fail_msg(
                "region %llu: store %llu has applied %llu of %llu, epoch {%llu,%llu}, not {%llu,%llu}",
                (unsigned long long)region, (unsigned long long)m->id,
                (unsigned long long)info_of(m, region).applied,
                (unsigned long long)on_leader.applied,
                (unsigned long long)info_of(m, region).conf_ver,
                (unsigned long long)info_of(m, region).version,
                (unsigned long long)on_leader.conf_ver, (unsigned long long)on_leader.version);
        CHECK_OK(storage_digest_range(m->store, &range, has_first ? &other : &first, &e), e);
        CHECK(!has_first || digest_equal(&first, &other));
        has_first = true;
    }
    CHECK(has_first);
}

/* Starts a merge and returns as soon as the fence is proposed, before any store has applied it. */
static inline void merge_start(struct cluster *c, uint64_t region, uint64_t right)
{
    struct err e = { 0 };
    for (int i = 0; i < WAIT_STEPS; i++) {
        struct machine *m = leader_of(c, region);
        struct region_info info = info_of(m, region), other = info_of(m, right);
        /* One store must lead both regions. Avoid a needless transfer: it wakes the region, and a leader that has just
         * woken up does not know yet which members are active. */
        if (leader_of(c, right) != m)
            (void)!region_transfer(leader_of(c, right)->regions, right, m->id, NULL);
        err_t rc = region_merge(m->regions, region, epoch_of(&info), epoch_of(&other), &e);
        env_timer_start(m->env, &m->kick, 0);
        if (rc == ERR_OK)
            return;
        run_for(c, 100 * MS);
    }
    CHECK_OK(e.code, e);
}

/* Starts a merge. It may not be done yet when this function returns. */
static inline void merge(struct cluster *c, uint64_t region, uint64_t right)
{
    merge_start(c, region, right);
    run_for(c, 100 * MS);
}

/* ---- Messages ----------------------------------------------------------------------------- */

/* Delivers a message as if `store` had sent it. Its effects appear at the end of the turn. */
static inline void deliver(struct machine *to, uint64_t store, const struct region_message *m)
{
    struct buf batch = { 0 };
    struct err e = { 0 };
    CHECK_EQ(region_batch_begin(&batch, store, to->id, region_hlc(to->regions)), ERR_OK);
    CHECK_EQ(region_batch_add(&batch, m), ERR_OK);
    CHECK_OK(region_store_receive(to->regions, store, buf_bytes(&batch), &e), e);
    buf_free(&batch);
}

/* Delivers a message as deliver() does, and returns when the resulting messages are on their way. */
static inline void send_message(struct machine *to, uint64_t store, const struct region_message *m)
{
    deliver(to, store, m);
    env_timer_start(to->env, &to->kick, 0);
    run_for(to->cluster, MS / 20);
}

/* Returns true if a message of this type about the region is on its way from machine `from` to `store`. `*ret` receives
 * the message, which is valid until the next call. */
static inline bool is_sent(struct machine *from, uint64_t store, uint64_t region, int type,
                           struct region_message *ret)
{
    static struct region_batch_reader reader;
    struct err e = { 0 };
    region_batch_reader_free(&reader);
    reader = (struct region_batch_reader){ 0 };
    list_for_each(node, &from->cluster->on_the_way) {
        struct parcel *p = container_of(node, struct parcel, node);
        if (p->from != from->id || p->to != store)
            continue;
        CHECK_OK(region_batch_open(&reader, buf_bytes(&p->body), &e), e);
        while (region_batch_next(&reader, ret, &e) == ERR_OK)
            if (ret->region_id == region && ret->raft.type == type)
                return true;
    }
    return false;
}

/* Waits until is_sent() returns true, for a second at most. */
static inline bool is_sent_soon(struct machine *from, uint64_t store, uint64_t region, int type,
                                struct region_message *ret)
{
    for (int i = 0; i < 20000; i++) {
        if (is_sent(from, store, region, type, ret))
            return true;
        run_for(from->cluster, MS / 20);
    }
    return false;
}

/* The leader `m` splits region 20 from region 1. Returns when `f` has installed a snapshot of region 20 from before its
 * first entry. Leaves `g` isolated. */
static inline void install_right_half_at_first_index(struct cluster *c, struct machine *m,
                                                     struct machine *f, struct machine *g)
{
    static const uint64_t peers[MEMBERS] = { 201, 202, 203 };
    struct err e = { 0 };
    put_many(m, 10);
    f->isolated = true;
    write_until_behind(c, f, 1, "k7");
    struct region_info whole = info_of(m, 1);
    CHECK_OK(region_split(m->regions, 1, epoch_of(&whole), encoded("k5"), 20, peers, MEMBERS, &e),
             e);
    env_timer_start(m->env, &m->kick, 0);
    while (info_of(m, 20).id == 0)
        run_for(c, MS / 20);
    g->isolated = true; /* so the right half commits nothing until `f` has it */
    f->isolated = false;
    for (int i = 0; i < 1000000 && info_of(f, 20).id == 0; i++)
        run_for(c, MS / 20);
    CHECK_EQ(info_of(f, 20).applied, STORAGE_FIRST_INDEX);
}
