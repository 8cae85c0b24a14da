/* How the sweeper follows the governor. The test takes the place of the regions: region N has all of namespace N. */
#include "sweeper.h"

#include "base/codec.h"
#include "base/duration.h"
#include "base/hlc.h"
#include "base/test.h"
#include "region/background.h"
#include "sim_world/world.h"
#include "txn/step.h"
#include "txn_int.h"

enum { REGIONS = 2 };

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
    unsigned slowdown, resolves;
    uint32_t stored, found; /* overdue keys of region 1 that only a scan finds */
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
    for (uint32_t id = 1; id <= REGIONS; id++) {
        uint8_t start[4], end[4];
        store_u32_be(start, id);
        store_u32_be(end, id + 1);
        each(user, &(struct region_info){
                       .id = id, .start = bytes_from(start, 4), .end = bytes_from(end, 4) });
    }
}

bool __wrap_region_leads(const struct region_store *rs, uint64_t id, raft_term *term)
{
    return true;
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
    return false;
}

const struct storage_ident *__wrap_storage_ident(const struct storage *store)
{
    return &t.ident;
}

err_t __wrap_storage_scan(struct storage *store, const struct storage_scan *scan,
                          err_t (*row)(void *user, struct bytes key, uint64_t version,
                                       struct bytes value),
                          void *user, bool *more, struct buf *next, struct err *e)
{
    struct buf side = { 0 };
    txn_side_encode(
        &(struct txn_side){ .row = { .version = 1, .changed = 1, .expires = 1, .live = true } },
        &side);
    for (int i = 0; i < TXN_SWEEP_KEYS_MAX && scan->ns == 1 && t.found < t.stored; i++, t.found++)
        CHECK_EQ(row(user, bytes_from(&t.found, sizeof t.found), 0, buf_bytes(&side)), ERR_OK);
    buf_free(&side);
    *more = scan->ns == 1 && t.found < t.stored;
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
    t.txn = (struct node_txn){ .node = &t.node, .limits = &txn_limits_default };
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
