/* How the sweeper follows the governor, and how much it reads. The test takes the place of the regions: region N has
 * all of namespace N. */
#include "sweeper.h"

#include "agenda.h"
#include "base/codec.h"
#include "base/duration.h"
#include "base/hlc.h"
#include "base/test.h"
#include "region/background.h"
#include "sim_world/world.h"
#include "txn/step.h"
#include "txn_int.h"

enum { REGIONS = 2, SESSIONS = 50000, DAY_S = 86400 };

static struct {
    struct sim_disk *disk;
    struct sim_world *world;
    struct storage_namespace namespaces[REGIONS];
    struct pd_metadata metadata;
    struct storage_ident ident;
    struct node node;
    struct node_txn txn;
    struct node_sweeper *sweeper;
    struct region_observer *observer;
    struct region_write *writes[REGIONS + 1]; /* that run, by region */
    struct region_stats stats;
    bool is_leader_early; /* it has not applied an entry of its term */
    unsigned slowdown, resolves, turns, walks;
    uint32_t stored, found; /* overdue keys of region 1 that only a scan finds */
    struct {
        uint32_t count, scans; /* the versioned rows of region 1 are so many unlisted tombstones */
        uint64_t changed;
        bool are_known;  /* to the region */
        bool is_endless; /* each page says that more rows follow */
        bool has_hole;   /* the side row of the first one would be in it */
    } unlisted;
    struct txn_limits limits;
    struct {
        uint64_t expires[SESSIONS]; /* 0: there is no row */
        unsigned read, swept, failing_scans;
    } sessions; /* the keys of region 2: their numbers, big-endian */
} t;

#pragma GCC diagnostic ignored "-Wmissing-prototypes"
#pragma GCC diagnostic ignored "-Wunused-parameter"

uint64_t __wrap_region_hlc(const struct region_store *rs)
{
    return hlc_pack(env_now(t.node.env) / MS, 0);
}

void __wrap_region_each(struct region_store *rs,
                        void (*each)(void *user, const struct region_info *info), void *user)
{
    t.walks++;
    for (uint32_t id = 1; id <= REGIONS; id++) {
        uint8_t start[4], end[4];
        store_u32_be(start, id);
        store_u32_be(end, id + 1);
        each(user, &(struct region_info){ .id = id,
                                          .leads = true,
                                          .start = bytes_from(start, 4),
                                          .end = bytes_from(end, 4) });
    }
}

bool __wrap_region_leads(const struct region_store *rs, uint64_t id, raft_term *term)
{
    return !t.is_leader_early;
}

const struct region_stats *__wrap_region_stats(const struct region_store *rs)
{
    return &t.stats;
}

void __wrap_region_observe(struct region_store *rs, struct region_observer *o)
{
    t.observer = o;
}

void __wrap_region_propose(struct region_store *rs, struct region_write *w)
{
    t.writes[w->commands->namespace_id] = w;
}

unsigned __wrap_region_background_slowdown(struct region_store *rs, unsigned most)
{
    t.turns++;
    return t.slowdown < most ? t.slowdown : most;
}

uint64_t __wrap_region_background_written(struct region_store *rs, const struct region_write *w,
                                          unsigned slowdown)
{
    return 10 * MS;
}

const struct pd_metadata *__wrap_node_pd_client_metadata(const struct node_pd_client *a)
{
    return &t.metadata;
}

bool __wrap_storage_has_holes(const struct storage *store)
{
    return t.unlisted.has_hole;
}

err_t __wrap_storage_check_command(struct storage *store, uint64_t region,
                                   const struct command *command, struct err *e)
{
    bool is_raw = command->kind == COMMAND_RAW_DELETE;
    return is_raw && load_u32(command->key.data) == 0 ? ERR_DATA_LOSS : ERR_OK;
}

const struct storage_ident *__wrap_storage_ident(const struct storage *store)
{
    return &t.ident;
}

bool __wrap_region_has_unlisted(struct region_store *rs, uint64_t id)
{
    return id == 1 && t.unlisted.are_known;
}

static err_t scan_unlisted(err_t (*row)(void *, struct bytes, uint64_t, struct bytes), void *user)
{
    t.unlisted.scans++;
    for (uint32_t key = 0; key < 2 * t.unlisted.count; key++) {
        struct buf stored = { 0 };
        bool live = key >= t.unlisted.count;
        txn_row_encode(
            &(struct txn_row){ .changed = t.unlisted.changed, .live = live, .saves_room = !live },
            &stored);
        CHECK_EQ(row(user, bytes_from(&key, sizeof key), 1, buf_bytes(&stored)), ERR_OK);
        buf_free(&stored);
    }
    return ERR_OK;
}

static uint32_t session_at(struct bytes boundary)
{
    uint8_t key[4] = { 0 }, *at = key;
    put_bytes(&at, boundary);
    return load_u32_be(key);
}

static err_t scan_sessions(const struct storage_scan *scan,
                           err_t (*row)(void *, struct bytes, uint64_t, struct bytes), void *user,
                           bool *more, struct buf *next)
{
    uint32_t end = scan->end.data != NULL ? session_at(scan->end) : SESSIONS;
    size_t bytes = 0;
    *more = false;
    for (uint32_t i = session_at(scan->start); i < end; i++) {
        struct txn_side side = {
            .row = { .version = 1, .changed = 1, .expires = t.sessions.expires[i], .live = true }
        };
        struct buf stored = { 0 };
        uint8_t key[4];
        if (side.row.expires == 0)
            continue;
        store_u32_be(key, i);
        *more = bytes >= scan->limit_bytes;
        if (*more)
            return buf_append(next, bytes_from(key, 4));
        txn_side_encode(&side, &stored);
        CHECK_EQ(row(user, bytes_from(key, 4), 0, buf_bytes(&stored)), ERR_OK);
        bytes += stored.len;
        t.sessions.read++;
        buf_free(&stored);
    }
    return ERR_OK;
}

err_t __wrap_storage_scan(struct storage *store, const struct storage_scan *scan,
                          err_t (*row)(void *user, struct bytes key, uint64_t version,
                                       struct bytes value),
                          void *user, bool *more, struct buf *next, struct err *e)
{
    if (scan->ns == 2 && t.sessions.failing_scans > 0) {
        t.sessions.failing_scans--;
        return err_set(e, ERR_UNAVAILABLE, "the disk has failed");
    }
    *more = scan->cas && t.unlisted.is_endless;
    if (scan->cas)
        return scan_unlisted(row, user);
    if (scan->ns == 2)
        return scan_sessions(scan, row, user, more, next);
    struct buf side = { 0 };
    txn_side_encode(
        &(struct txn_side){ .row = { .version = 1, .changed = 1, .expires = 1, .live = true } },
        &side);
    for (int i = 0; i < TXN_SWEEP_KEYS_MAX && t.found < t.stored; i++, t.found++)
        CHECK_EQ(row(user, bytes_from(&t.found, sizeof t.found), 0, buf_bytes(&side)), ERR_OK);
    buf_free(&side);
    *more = t.found < t.stored;
    return ERR_OK;
}

uint32_t __wrap_node_txn_history_s(const struct node_txn *txn, uint32_t ns)
{
    return 0;
}

void __wrap_node_txn_resolve(struct node_txn *txn, uint32_t ns, struct bytes key,
                             const struct txn_lock *lock)
{
    t.resolves++;
}

void __wrap_txn_onsets_tick(struct node_txn *txn)
{
}

static void begin_with_rows(unsigned slowdown, uint32_t stored)
{
    memset(&t, 0, sizeof t);
    t.stored = stored;
    t.slowdown = slowdown;
    t.disk = sim_disk_new(1);
    t.world = sim_world_new(1, t.disk);
    for (uint32_t i = 0; i < REGIONS; i++)
        t.namespaces[i] =
            (struct storage_namespace){ .id = i + 1,
                                        .mode = { .kind = MODE_TXN, .retention_s = 60 } };
    t.metadata = (struct pd_metadata){ .namespaces = t.namespaces, .namespace_count = REGIONS };
    t.node.env = sim_world_env(t.world);
    t.node.config.memory_bytes = 1 << 30;
    t.limits = txn_limits_default;
    t.txn = (struct node_txn){ .node = &t.node, .limits = &t.limits };
    list_init(&t.txn.reservations);
    t.sweeper = node_sweeper_new(&t.node, &t.txn);
    sim_world_run_for(t.world, 2 * SECOND);
}

static void begin(unsigned slowdown)
{
    begin_with_rows(slowdown, /* stored */ 0);
}

/* Ends the region's running sweep. Returns the number of its keys; 0: there is none. */
static unsigned end_sweep(uint32_t region)
{
    struct region_write *w = t.writes[region];
    struct txn_step step;
    struct txn_op op;
    unsigned keys = 0;
    if (w == NULL)
        return 0;
    CHECK(txn_step_decode(w->commands->value, &step));
    while (txn_take_op(&step.ops, &op))
        keys++;
    t.writes[region] = NULL;
    w->hlc = __wrap_region_hlc(NULL);
    w->done(w);
    return keys;
}

static void end(void)
{
    node_sweeper_stop(t.sweeper);
    for (uint32_t region = 1; region <= REGIONS; region++)
        end_sweep(region);
    node_sweeper_free(t.sweeper);
    sim_world_close(t.world);
    sim_disk_free(t.disk);
}

/* Lets keys expire, and waits until the sweeper has seen that. */
static void expire(uint32_t region, uint32_t keys)
{
    uint64_t now = __wrap_region_hlc(NULL);
    for (uint32_t key = 0; key < keys; key++) {
        struct txn_change change = { .ns = region,
                                     .key = bytes_from(&key, sizeof key),
                                     .version = 1,
                                     .stamp = now,
                                     .due = now };
        t.observer->changed(t.observer, region, &change);
    }
    sim_world_run_for(t.world, SECOND);
}

TEST(batches_shrink_with_the_slowdown_and_have_pauses_between_them)
{
    for (unsigned slowdown = 1; slowdown <= ENV_SLOWDOWN_MAX; slowdown *= 2) {
        begin(slowdown);
        expire(1, 2 * TXN_SWEEP_KEYS_MAX);
        CHECK_EQ(end_sweep(1), TXN_SWEEP_KEYS_MAX / slowdown);
        CHECK_EQ(end_sweep(1), 0);
        sim_world_run_for(t.world, 20 * MS);
        CHECK_EQ(end_sweep(1), TXN_SWEEP_KEYS_MAX / slowdown);
        end();
    }
}

TEST(batches_grow_while_expiry_is_behind)
{
    begin(ENV_SLOWDOWN_MAX);
    expire(1, 2 * TXN_SWEEP_KEYS_MAX);
    sim_world_run_for(t.world, 4 * 20 * SECOND);
    end_sweep(1);
    sim_world_run_for(t.world, 20 * MS);
    CHECK_EQ(end_sweep(1), TXN_SWEEP_KEYS_MAX / (ENV_SLOWDOWN_MAX - 4));
    end();
}

TEST(batches_grow_also_while_a_scan_keeps_finding_overdue_keys)
{
    unsigned most = 0;
    begin_with_rows(ENV_SLOWDOWN_MAX, /* stored */ UINT32_MAX);
    for (int step = 0; step < 90 * 4; step++) {
        unsigned keys = end_sweep(1);
        most = keys > most ? keys : most;
        sim_world_run_for(t.world, 250 * MS);
    }
    CHECK_EQ(most, TXN_SWEEP_KEYS_MAX / (ENV_SLOWDOWN_MAX - 4));
    end();
}

TEST(range_that_is_behind_does_not_wait_for_the_small_sweeps_of_others)
{
    begin(ENV_SLOWDOWN_MAX);
    expire(1, TXN_SWEEP_KEYS_MAX);
    expire(2, 1);
    for (int batch = 0; batch < ENV_SLOWDOWN_MAX; batch++) {
        CHECK_EQ(end_sweep(1), TXN_SWEEP_KEYS_MAX / ENV_SLOWDOWN_MAX);
        sim_world_run_for(t.world, 20 * MS);
    }
    CHECK_EQ(end_sweep(2), 1);
    end();
}

TEST(ranges_that_are_behind_take_turns_at_the_greatest_slowdown)
{
    begin(ENV_SLOWDOWN_MAX);
    expire(1, TXN_SWEEP_KEYS_MAX);
    expire(2, TXN_SWEEP_KEYS_MAX);
    end_sweep(1);
    end_sweep(2);
    for (uint32_t turn = 0; turn < 4; turn++) {
        sim_world_run_for(t.world, 20 * MS);
        CHECK_EQ(end_sweep(2 - turn % 2), 0);
        CHECK(end_sweep(1 + turn % 2) > 0);
    }
    end();
}

TEST(regions_are_walked_only_after_a_change_and_until_their_leaders_are_ready)
{
    begin(/* slowdown */ 1);
    sim_world_run_for(t.world, 60 * SECOND);
    CHECK_EQ(t.walks, 1);
    t.namespaces[0].restoring = true;
    sim_world_run_for(t.world, 10 * SECOND);
    CHECK_EQ(t.walks, 2);
    t.stats.elections++;
    t.is_leader_early = true;
    sim_world_run_for(t.world, 10 * SECOND);
    unsigned walks = t.walks;
    CHECK(walks > 10);
    t.is_leader_early = false;
    sim_world_run_for(t.world, 10 * SECOND);
    CHECK_EQ(t.walks, walks + 1);
    end();
}

TEST_MAIN()

TEST(a_still_namespace_only_resolves_locks_until_it_is_resumed)
{
    uint8_t entry[12] = { /* namespace */ 1, 0, 0, 0, /* stamp */ 1 };
    begin(/* slowdown */ 1);
    t.metadata.paused.entries = (struct buf){ entry, sizeof entry, sizeof entry };
    t.stored = 3;
    sim_world_run_for(t.world, 2 * SECOND);
    expire(1, 5);
    struct txn_change locked = {
        .ns = 1, .key = BYTES("k"), .stamp = 1, .due = 1, .lock = { .attempt = 7, .deadline = 1 }
    };
    t.observer->changed(t.observer, 1, &locked);
    sim_world_run_for(t.world, SECOND);
    CHECK(t.found == 3 && t.resolves > 0);
    CHECK_EQ(end_sweep(1), 0);
    t.metadata.paused.entries = (struct buf){ 0 };
    t.found = 0;
    sim_world_run_for(t.world, 2 * SECOND);
    CHECK_EQ(end_sweep(1), 3);
    end();
}

/* ---- What expiry reads ---- */

static void put_session(uint32_t i, uint64_t ttl_s)
{
    uint8_t key[4];
    uint64_t now = __wrap_region_hlc(NULL), due = now + hlc_pack(ttl_s * 1000, 0);
    store_u32_be(key, i);
    t.sessions.expires[i] = due;
    t.observer->changed(
        t.observer, 2,
        &(struct txn_change){
            .ns = 2, .key = bytes_from(key, 4), .version = 1, .stamp = now, .due = due });
}

/* Ends each sweep with `rc`, and checks that it comes on time. */
static void run_sessions(unsigned seconds, err_t rc)
{
    t.sessions.read = t.sessions.swept = 0;
    for (unsigned i = 0; i < seconds * 10; i++) {
        sim_world_run_for(t.world, 100 * MS);
        struct txn_step step;
        uint64_t now = __wrap_region_hlc(NULL);
        if (t.writes[2] == NULL)
            continue;
        CHECK(txn_step_decode(t.writes[2]->commands->value, &step));
        for (struct txn_op op; rc == ERR_OK && txn_take_op(&step.ops, &op); t.sessions.swept++) {
            uint64_t *expires = &t.sessions.expires[session_at(op.key)];
            CHECK(*expires <= now && now < *expires + hlc_pack(5000, 0));
            *expires = 0;
        }
        t.writes[2]->rc = rc;
        end_sweep(2);
    }
}

/* After 100 s, one of the first `brief` sessions ends each second. They are scattered among the others. */
static void begin_sessions(uint32_t brief)
{
    begin(/* slowdown */ 1);
    for (uint32_t i = 0; i < SESSIONS; i++)
        put_session(i * 7919 % SESSIONS, i < brief ? 100 + i : DAY_S);
    run_sessions(10, ERR_OK);
    CHECK_EQ(t.sessions.read, SESSIONS);
}

static void restart(void)
{
    node_sweeper_stop(t.sweeper);
    node_sweeper_free(t.sweeper);
    t.sweeper = node_sweeper_new(&t.node, &t.txn);
    run_sessions(2, ERR_OK);
}

TEST(an_expiry_reads_one_span_also_after_a_restart)
{
    begin_sessions(/* brief */ 200);
    run_sessions(190, ERR_OK);
    CHECK(t.sessions.swept == 100 && t.sessions.read <= 130 * t.limits.sweep.span_rows);
    restart();
    unsigned swept = t.sessions.swept;
    run_sessions(200, ERR_OK);
    CHECK(swept + t.sessions.swept == 100 && t.sessions.read <= 100 * t.limits.sweep.span_rows);
    end();
}

TEST(renewed_sessions_are_read_less_often_than_they_are_written)
{
    unsigned read = 0, swept = 0;
    begin_sessions(/* brief */ 0);
    for (uint32_t round = 0; round < 10; round++) { /* each leaves out ten more */
        for (uint32_t i = round * 10; i < SESSIONS; i++)
            put_session(i * 7919 % SESSIONS, 450 + i % 10 * 5);
        run_sessions(100, ERR_OK);
        read += t.sessions.read;
        swept += t.sessions.swept;
    }
    CHECK(swept == 60 && read < 3 * SESSIONS);
    end();
}

TEST(spans_get_longer_when_memory_is_short)
{
    begin_sessions(/* brief */ 20);
    t.node.config.memory_bytes = 512 << 10; /* for 370 spans */
    restart();
    run_sessions(200, ERR_OK);
    CHECK_EQ(t.sessions.swept, 20);
    CHECK(t.sessions.read > 20 * SESSIONS / 370 && t.sessions.read < SESSIONS / 2);
    end();
}

TEST(a_small_node_remembers_fewer_keys_and_still_sweeps_them_on_time)
{
    begin(/* slowdown */ 1);
    t.node.config.memory_bytes = 1 << 20;
    restart();
    for (uint32_t i = 0; i < 2000; i++)
        put_session(i, 5 + i % 20);
    CHECK(t.txn.agenda->timed_bytes < t.node.config.memory_bytes / 15);
    run_sessions(30, ERR_OK);
    CHECK_EQ(t.sessions.swept, 2000);
    end();
}

TEST(a_range_gets_no_turns_until_a_key_comes_due)
{
    begin_sessions(/* brief */ 1);
    t.turns = 0;
    run_sessions(80, ERR_OK);
    CHECK_EQ(t.turns, 0);
    for (unsigned i = 1; i <= 5; i++) { /* at each tick between two looks at the regions */
        put_session(i, /* ttl_s */ 0);
        sim_world_run_for(t.world, 200 * MS);
        t.sessions.expires[i] = 0;
        CHECK_EQ(end_sweep(2), 1);
    }
    run_sessions(10, ERR_OK);
    CHECK_EQ(t.sessions.swept, 1);
    end();
}

TEST(a_failed_sweep_rereads_only_the_spans_of_its_keys)
{
    begin_sessions(/* brief */ 1);
    run_sessions(92, ERR_UNAVAILABLE);
    run_sessions(10, ERR_OK);
    CHECK(t.sessions.swept == 1 && t.sessions.read <= t.limits.sweep.span_rows);
    end();
}

TEST(a_failed_scan_loses_no_key)
{
    begin_sessions(/* brief */ 50);
    t.sessions.failing_scans = 1;
    run_sessions(200, ERR_OK);
    CHECK(t.sessions.failing_scans == 0 && t.sessions.swept == 50);
    end();
}

TEST(unlisted_tombstones_of_a_change_cost_one_scan_after_the_retention)
{
    begin(/* slowdown */ 1);
    uint64_t now = t.unlisted.changed = __wrap_region_hlc(NULL);
    t.unlisted.count = 3;
    t.observer->changed(t.observer, 1,
                        &(struct txn_change){ .ns = 1,
                                              .key = BYTES("k"),
                                              .stamp = now,
                                              .due = now + hlc_pack(60000, 0),
                                              .is_unlisted = true });
    sim_world_run_for(t.world, 60 * SECOND);
    CHECK(t.unlisted.scans == 0 && end_sweep(1) == 0);
    sim_world_run_for(t.world, 20 * SECOND);
    CHECK_EQ(end_sweep(1), 3);
    sim_world_run_for(t.world, 600 * SECOND);
    CHECK_EQ(t.unlisted.scans, 1);
    end();
}

TEST(unlisted_tombstones_of_an_earlier_leader_are_swept_also_after_a_failure)
{
    begin(/* slowdown */ 1);
    t.unlisted.changed = __wrap_region_hlc(NULL);
    t.unlisted.count = 3;
    sim_world_run_for(t.world, 100 * SECOND);
    CHECK_EQ(t.unlisted.scans, 0);
    t.unlisted.are_known = true;
    sim_world_run_for(t.world, 20 * SECOND);
    CHECK(t.writes[1] != NULL);
    t.writes[1]->rc = ERR_UNAVAILABLE;
    CHECK_EQ(end_sweep(1), 3);
    sim_world_run_for(t.world, 20 * SECOND);
    CHECK_EQ(end_sweep(1), 3);
    sim_world_run_for(t.world, 600 * SECOND);
    CHECK_EQ(t.unlisted.scans, 2);
    end();
}

TEST(a_hole_in_the_side_rows_keeps_only_its_own_unlisted_tombstones)
{
    begin(/* slowdown */ 1);
    t.unlisted.count = 3;
    t.unlisted.changed = __wrap_region_hlc(NULL);
    sim_world_run_for(t.world, 100 * SECOND);
    t.unlisted.are_known = t.unlisted.has_hole = true;
    sim_world_run_for(t.world, 20 * SECOND);
    CHECK_EQ(end_sweep(1), 2);
    CHECK_EQ(t.txn.agenda->timed_bytes, 0);
    end();
}

TEST(keys_expire_during_a_long_scan_for_unlisted_tombstones)
{
    begin(/* slowdown */ 1);
    uint64_t now = __wrap_region_hlc(NULL);
    t.stored = 1;
    t.observer->changed(
        t.observer, 1,
        &(struct txn_change){
            .ns = 1, .key = BYTES("k"), .stamp = now, .due = now + hlc_pack(31000, 0) });
    t.unlisted.are_known = t.unlisted.is_endless = true;
    sim_world_run_for(t.world, 30 * SECOND);
    CHECK(t.unlisted.scans > 1 && end_sweep(1) == 0);
    sim_world_run_for(t.world, 3 * SECOND);
    CHECK_EQ(end_sweep(1), 1);
    t.unlisted.is_endless = false;
    sim_world_run_for(t.world, SECOND);
    end();
}
