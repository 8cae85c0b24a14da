/* Tests the placement driver in whole simulated clusters, which grow, shrink and lose stores. Only tests that set
 * `scripts` use the Lua policies; the others use the built-in policy. */
#include "sim_cluster/cluster.h"

#include "base/container.h"
#include "base/duration.h"
#include "base/pb.h"
#include "base/prng.h"
#include "base/test.h"
#include "command.h"
#include "message.h"
#include "net/ask.h"
#include "net/status.h"
#include "pd/check_proposal.h"
#include "pd/pd.h"
#include "region/region.h"
#include "script/script.h"
#include "storage/store.h"

enum { KEYS = 12, WAIT_S = 300 };

/* ---- A client ----------------------------------------------------------------------------- */

struct request {
    struct sim_client_op op;
    bool done;
};

static void request_done(struct sim_client_op *op)
{
    container_of(op, struct request, op)->done = true;
}

/* Sends a request, first to the node `endpoint`, and waits for its result. */
static struct request try_request(struct sim_cluster *c, enum sim_client_kind kind, const char *key,
                                  const char *value, unsigned endpoint, uint64_t timeout_ns)
{
    /* static, because the client uses it until the request has ended */
    static struct request result;
    result = (struct request){ .op = { .kind = kind,
                                       .key = BYTES(key),
                                       .value = BYTES(value),
                                       .count = 1,
                                       .timeout_ns = timeout_ns,
                                       .done = request_done } };
    sim_client_set_leader(sim_cluster_client(c, 0), endpoint);
    sim_client_send(sim_cluster_client(c, 0), &result.op);
    for (int i = 0; i < 600 && !result.done; i++)
        sim_cluster_run(c, SECOND / 10);
    CHECK(result.done);
    return result;
}

/* Like try_request(), but the request must succeed. */
static struct request request(struct sim_cluster *c, enum sim_client_kind kind, const char *key,
                              const char *value, unsigned endpoint)
{
    struct request result = try_request(c, kind, key, value, endpoint, 60 * SECOND);
    CHECK_EQ(result.op.outcome, SIM_CLIENT_DONE);
    return result;
}

static void write_all(struct sim_cluster *c, const char *value, unsigned endpoint)
{
    char key[8];
    for (int i = 0; i < KEYS; i++) {
        snprintf(key, sizeof key, "k%02d", i);
        (void)request(c, SIM_CLIENT_PUT, key, value, endpoint);
    }
}

/* Reads all keys through each node, also through nodes without a replica. */
static void read_all(struct sim_cluster *c, const char *value)
{
    char key[8];
    for (unsigned node = 0; node < sim_cluster_config(c)->nodes; node++)
        for (int i = 0; i < KEYS && sim_cluster_is_up(c, node); i++) {
            snprintf(key, sizeof key, "k%02d", i);
            struct request result = request(c, SIM_CLIENT_GET, key, "", node);
            CHECK(result.op.found);
            CHECK_BYTES(buf_bytes(&result.op.result), BYTES(value));
            buf_free(&result.op.result);
        }
}

/* ---- PD leader ---------------------------------------------------------------------------- */

/* Waits until a store is the PD leader, and returns its placement driver. */
static struct pd *pd_leader(struct sim_cluster *c)
{
    for (int s = 0; s < WAIT_S; s++) {
        for (unsigned i = 0; i < sim_cluster_config(c)->nodes; i++)
            if (sim_cluster_node(c, i) != NULL && pd_is_leader(node_pd(sim_cluster_node(c, i))))
                return node_pd(sim_cluster_node(c, i));
        sim_cluster_run(c, SECOND);
    }
    fail_msg("there is no PD leader");
    return NULL;
}

/* Returns the number of replicas on a store, or SIZE_MAX while any region is being changed or does not have three
 * replicas. */
static size_t replicas_on(struct sim_cluster *c, uint64_t store)
{
    struct pd_view view;
    size_t count = 0;
    if (pd_get_view(pd_leader(c), &view, NULL) != ERR_OK || view.region_count == 0)
        return SIZE_MAX;
    for (size_t i = 0; i < view.region_count; i++) {
        const struct pd_region_view *r = &view.regions[i];
        for (size_t k = 0; k < r->peer_count; k++)
            count += r->peers[k].store == store;
        if (r->peer_count != 3 || r->from != 0 || r->to != 0 || r->busy)
            return SIZE_MAX;
    }
    return count;
}

/* Waits until a store has no replicas, and no region is being changed. `store` is a store id. If node i is an initial
 * member, its store id is i + 1. */
static void wait_until_empty(struct sim_cluster *c, uint64_t store)
{
    int s = 0;
    while (replicas_on(c, store) != 0 && s++ < WAIT_S)
        sim_cluster_run(c, SECOND);
    CHECK(s < WAIT_S);
}

/* Splits a region at `key`, which has three characters and is in the namespace `default`. Waits until the PD leader
 * knows the new region. */
static void split_at(struct sim_cluster *c, const char *key)
{
    struct pd_region_view r = { 0 };
    struct err e = { 0 };
    uint8_t encoded[8] = { 0, 0, 0, 1 }; /* 4 bytes of namespace id, then 3 bytes of key */
    memcpy(encoded + 4, key, 3);
    err_t rc = ERR_UNAVAILABLE;
    for (int s = 0; s < WAIT_S && rc != ERR_OK; s++) {
        struct pd *pd = pd_leader(c);
        if (pd_find_region_by_key(pd, bytes_from(encoded, 7), &r)) {
            struct pd_proposal p = { .kind = PD_SPLIT,
                                     .region_id = r.id,
                                     .conf_ver = r.conf_ver,
                                     .version = r.version,
                                     .split_key = { encoded, 7, 7 },
                                     .reason = "test" };
            rc = pd_propose(pd, &p, "test", &e);
        }
        sim_cluster_run(c, SECOND);
    }
    CHECK_OK(rc, e);
    for (int s = 0; s < WAIT_S; s++) {
        if (pd_find_region_by_key(pd_leader(c), bytes_from(encoded, 7), &r) &&
            bytes_equal(r.start_key, bytes_from(encoded, 7)))
            return;
        sim_cluster_run(c, SECOND);
    }
    fail_msg("the region was not split at %s", key);
}

/* Creates a cluster. If the environment has TRACE, its trace goes to stderr. */
static struct sim_cluster *new_cluster(struct sim_cluster_config config)
{
    if (getenv("TRACE") != NULL) {
        config.trace = stderr;
        config.log = LOGGER_INFO;
    }
    return sim_cluster_new(&config);
}

static void start_all(struct sim_cluster *c)
{
    struct err e = { 0 };
    for (unsigned i = 0; i < sim_cluster_config(c)->nodes; i++)
        CHECK_OK(sim_cluster_start(c, i, &e), e);
}

/* Starts a cluster. The last `joiners` of its nodes are not initial members, and join the others. */
static struct sim_cluster *start(uint64_t seed, unsigned nodes, unsigned joiners)
{
    struct sim_cluster *c = new_cluster((struct sim_cluster_config){
        .seed = seed, .nodes = nodes, .joiners = joiners, .clients = 1 });
    start_all(c);
    return c;
}

static void wait_until_up(struct sim_cluster *c, unsigned node)
{
    for (int s = 0; s < WAIT_S && !sim_cluster_is_up(c, node); s++)
        sim_cluster_run(c, SECOND);
    CHECK(sim_cluster_is_up(c, node));
}

static bool leads_region_1(struct sim_cluster *c, unsigned node)
{
    struct node *n = sim_cluster_node(c, node);
    return n != NULL && region_leads(node_regions(n), REGION_SYSTEM, NULL);
}

/* ---- Growing, shrinking, lost stores ------------------------------------------------------ */

TEST(placement_cluster_moves_to_other_machines_without_data_loss)
{
    struct sim_cluster *c = start(1, /* nodes */ 6, /* joiners */ 3);
    struct err e = { 0 };
    write_all(c, "first", /* endpoint */ 0);
    wait_until_up(c, 5);
    split_at(c, "k04");
    split_at(c, "k08");
    read_all(c, "first");
    /* Store 1 is drained and removed. */
    CHECK_OK(pd_set_desired_state(pd_leader(c), 1, PD_STORE_DRAINING, &e), e);
    wait_until_empty(c, /* store */ 1);
    CHECK_OK(pd_set_desired_state(pd_leader(c), 1, PD_STORE_REMOVED, &e), e);
    sim_cluster_keep_down(c, 0);
    sim_cluster_run(c, 10 * SECOND);
    CHECK(!sim_cluster_is_up(c, 0)); /* the store has learnt that it was removed, and has stopped */
    CHECK_EQ(sim_cluster_exit_code(c, 0), NODE_EXIT_STORE);
    /* Store 2 fails for good. */
    sim_cluster_keep_down(c, 1);
    sim_cluster_crash(c, 1, SIM_CRASH_LOSE, SECOND);
    /* wait until other stores lead its regions: before that, writes would end as undetermined */
    sim_cluster_run(c, 5 * SECOND);
    write_all(c, "second", /* endpoint */ 2);
    wait_until_empty(c, /* store */ 2);
    read_all(c, "second");
    sim_cluster_free(c);
}

/* Stores join a single node. Region 1 must get replicas on them, so that another store can become the PD leader when
 * the first one is lost. */
TEST(placement_single_node_grows_to_a_cluster_that_survives_its_loss)
{
    struct sim_cluster *c = start(2, /* nodes */ 4, /* joiners */ 3);
    write_all(c, "alone", /* endpoint */ 0);
    wait_until_up(c, 3);
    /* waits until region 1 has three replicas */
    for (int s = 0; s < WAIT_S && replicas_on(c, /* store */ 1) == SIZE_MAX; s++)
        sim_cluster_run(c, SECOND);
    CHECK_EQ(replicas_on(c, /* store */ 1), 1);
    sim_cluster_keep_down(c, 0);
    sim_cluster_crash(c, 0, SIM_CRASH_LOSE, SECOND);
    sim_cluster_run(c, 5 * SECOND);
    read_all(c, "alone");
    write_all(c, "without the first", /* endpoint */ 1);
    read_all(c, "without the first");
    CHECK(request(c, SIM_CLIENT_TSO, "", "", /* endpoint */ 2).op.first > 0);
    sim_cluster_free(c);
}

/* Stores join while the PD leader has not yet received the heartbeat of its own store, and so does not know all ids
 * that are in use. No two stores may get the same id. */
TEST(placement_store_ids_are_unique)
{
    for (uint64_t seed = 1; seed <= 20; seed++) {
        struct sim_cluster *c = start(seed, /* nodes */ 4, /* joiners */ 3);
        uint64_t ids[4];
        wait_until_up(c, 1);
        wait_until_up(c, 2);
        wait_until_up(c, 3);
        for (unsigned i = 0; i < 4; i++) {
            ids[i] = storage_ident(node_storage(sim_cluster_node(c, i)))->store_id;
            for (unsigned k = 0; k < i; k++)
                CHECK(ids[k] != ids[i]);
        }
        sim_cluster_free(c);
    }
}

/* The first node loses the file with the addresses of the other stores, and its config does not list them. The PD
 * leader must contact this node. */
TEST(placement_store_without_addresses_is_contacted_by_the_pd_leader)
{
    struct sim_cluster *c = start(4, /* nodes */ 4, /* joiners */ 3);
    struct err e = { 0 };
    write_all(c, "first", /* endpoint */ 0);
    wait_until_up(c, 3);
    /* waits until region 1 has three replicas */
    for (int s = 0; s < WAIT_S && replicas_on(c, /* store */ 1) == SIZE_MAX; s++)
        sim_cluster_run(c, SECOND);
    sim_cluster_keep_down(c, 0);
    sim_cluster_crash(c, 0, SIM_CRASH_KILL, SECOND);
    sim_cluster_run(c, 5 * SECOND); /* another store becomes the PD leader */
    CHECK_OK(sim_disk_remove_name(sim_cluster_disk(c, 0), "/store/STORES"), e);
    sim_cluster_allow_restart(c, 0);
    wait_until_up(c, 0);
    sim_cluster_run(c, 10 * SECOND);
    struct pd_view view;
    CHECK_OK(pd_get_view(pd_leader(c), &view, &e), e);
    CHECK_EQ(view.stores[0].id, 1);
    CHECK(view.stores[0].heartbeat_age_ms < 3000);
    read_all(c, "first");
    sim_cluster_free(c);
}

/* During a leader transfer the PD marks the region as busy, and refuses other changes of it. Here the transfer fails,
 * and Raft gives it up after an election timeout. The region must not stay busy for longer than that. */
TEST(placement_failed_leader_transfer_releases_its_region)
{
    struct sim_cluster *c = start(5, /* nodes */ 3, /* joiners */ 0);
    struct pd_region_view r;
    struct err e = { 0 };
    write_all(c, "first", /* endpoint */ 0);
    sim_cluster_run(c, 5 * SECOND);
    CHECK(pd_find_region(pd_leader(c), 1, &r));
    /* store ids: node i is store i + 1 */
    uint64_t leader = r.leader_store, target = leader % 3 + 1;
    struct pd_proposal p = { .kind = PD_TRANSFER_LEADER,
                             .region_id = 1,
                             .to_store = target,
                             .conf_ver = r.conf_ver,
                             .version = r.version,
                             .reason = "test" };
    /* the transfer cannot succeed, because the leader does not reach the target */
    sim_cluster_cut_link(c, (unsigned)leader - 1, (unsigned)target - 1);
    CHECK_OK(pd_propose(pd_leader(c), &p, "test", &e), e);
    sim_cluster_run(c, SECOND);
    CHECK(pd_find_region(pd_leader(c), 1, &r));
    CHECK(r.busy);
    sim_cluster_run(c, 3 * SECOND);
    CHECK(pd_find_region(pd_leader(c), 1, &r));
    CHECK(!r.busy);
    CHECK_EQ(r.leader_store, leader);
    sim_cluster_free(c);
}

/* A store that has lost its disk has forgotten its votes and the log entries that it acknowledged, so it must not take
 * part again with the same store id. */
TEST(placement_wiped_store_is_refused_and_replaced)
{
    struct sim_cluster *c = start(3, /* nodes */ 4, /* joiners */ 1);
    write_all(c, "first", /* endpoint */ 0);
    wait_until_up(c, 3);
    sim_cluster_run(c, 3 * SECOND);
    /* node 2 restarts with an empty disk, and must exit */
    sim_cluster_keep_down(c, 2);
    sim_cluster_crash(c, 2, SIM_CRASH_LOSE, SECOND);
    sim_cluster_replace_disk(c, 2);
    sim_cluster_allow_restart(c, 2);
    sim_cluster_run(c, 20 * SECOND);
    CHECK_EQ(sim_cluster_exit_code(c, 2), NODE_EXIT_STORE);
    CHECK(sim_cluster_counts(c)->exits_failed > 0);
    /* it stays down, so its replicas go to the fourth store */
    sim_cluster_keep_down(c, 2);
    wait_until_empty(c, /* store */ 3);
    read_all(c, "first");
    sim_cluster_free(c);
}

/* A node is started on an older copy of its disk. The copy is intact, but lacks all later votes and log entries. The
 * node must refuse the copy, and must start with its newer disk. */
TEST(placement_d24_older_copy_of_a_store_is_refused)
{
    for (uint64_t seed = 1; seed <= 9; seed++) {
        bool node_restarts = seed > 3, others_restart = seed > 6;
        struct sim_cluster *c = start(seed, /* nodes */ 3, /* joiners */ 0);
        unsigned node = (unsigned)(seed % 3);
        write_all(c, "first", /* endpoint */ 0);
        sim_cluster_run(c, 3 * SECOND);
        sim_cluster_save_disk(c, node);
        /* each start increments the start counter on the node's disk, so after a restart the copy has an outdated
         * one */
        if (node_restarts) {
            sim_cluster_stop_gracefully(c, node);
            sim_cluster_run(c, 8 * SECOND);
        }
        write_all(c, "second", /* endpoint */ 0);
        /* The other nodes restart, and so forget the heartbeats of `node`. They can still recognise the copy as old,
         * because they have persisted the start counter of `node`. */
        for (unsigned i = 0; i < 3 && others_restart; i++)
            if (i != node)
                sim_cluster_crash(c, i, SIM_CRASH_KILL, SECOND);
        CHECK(sim_cluster_restore_disk(c, node));
        for (int i = 0; i < 100 && sim_cluster_counts(c)->refused_disk_copies == 0; i++) {
            sim_cluster_run(c, SECOND / 10);
            CHECK_EQ(leads_region_1(c, node), false);
        }
        CHECK_EQ(sim_cluster_counts(c)->refused_disk_copies, 1);
        CHECK_EQ(sim_cluster_exit_code(c, node), NODE_EXIT_STORE);
        sim_cluster_run(c, 10 * SECOND);
        CHECK(sim_cluster_is_up(c, node)); /* with its newer disk */
        read_all(c, "second");
        sim_cluster_free(c);
    }
}

/* A store with a wrong clock gives up its leaderships. The PD must mark it as suspect, and so give it no new ones. */
TEST(placement_store_with_a_wrong_clock_is_suspect)
{
    struct sim_cluster *c = start(5, /* nodes */ 3, /* joiners */ 0);
    write_all(c, "first", /* endpoint */ 0);
    for (int clock_is_right = 0; clock_is_right <= 1; clock_is_right++) {
        struct pd_view view;
        struct err e = { 0 };
        sim_cluster_set_wall_offset(c, 1, clock_is_right ? 0 : 10 * (int64_t)SECOND);
        sim_cluster_run(c, 5 * SECOND);
        CHECK_OK(pd_get_view(pd_leader(c), &view, &e), e);
        CHECK_EQ(view.stores[1].id, 2);
        CHECK_STR(view.stores[1].state, clock_is_right ? "up" : "suspect");
        CHECK_STR(view.stores[0].state, "up");
    }
    read_all(c, "first");
    sim_cluster_free(c);
}

/* The clock is already wrong when the store starts. The PD must still get heartbeats from the store: without them, it
 * would replace all replicas of the store after some minutes. */
TEST(placement_store_that_starts_with_a_wrong_clock_is_suspect)
{
    static const int64_t hours[] = { 1, -1 };
    for (unsigned i = 0; i < 2; i++) {
        struct sim_cluster *c = start(6 + i, /* nodes */ 3, /* joiners */ 0);
        struct pd_view view;
        struct err e = { 0 };
        sim_cluster_crash(c, 1, SIM_CRASH_KILL, SECOND);
        sim_cluster_set_wall_offset(c, 1, hours[i] * 3600 * (int64_t)SECOND);
        sim_cluster_restart_soon(c);
        sim_cluster_run(c, 30 * SECOND);
        CHECK_OK(pd_get_view(pd_leader(c), &view, &e), e);
        CHECK_EQ(view.stores[1].id, 2);
        CHECK_STR(view.stores[1].state, "suspect");
        sim_cluster_free(c);
    }
}

/* ---- Policies ----------------------------------------------------------------------------- */

static size_t count_regions(struct sim_cluster *c)
{
    struct pd_view view;
    return pd_get_view(pd_leader(c), &view, NULL) == ERR_OK ? view.region_count : 0;
}

/* Sets a parameter of a policy script in the config of a node. */
static void set_param(struct sim_cluster *c, unsigned node, const char *script, const char *name,
                      double value)
{
    struct config *o = sim_cluster_node_config(c, node);
    struct config_param *p = &o->policy.params.items[o->policy.params.count++];
    *p = (struct config_param){ .kind = CONFIG_PARAM_NUMBER, .number = value };
    snprintf(p->script, sizeof p->script, "%s", script);
    snprintf(p->name, sizeof p->name, "%s", name);
}

/* Returns the sum of the splits and merges that the stores have applied. */
static uint64_t split_and_merge_count(struct sim_cluster *c)
{
    uint64_t sum = 0;
    for (unsigned i = 0; i < sim_cluster_config(c)->nodes; i++) {
        const struct region_stats *s = region_stats(node_regions(sim_cluster_node(c, i)));
        sum += s->splits + s->merges;
    }
    return sum;
}

/* Large values make regions split. When the values have become small, the regions are merged, but only after a
 * cooldown, and they are not split again. Region 1 is never merged. */
TEST(d13_emptied_regions_are_merged_once_and_not_split_again)
{
    enum { COOLDOWN_S = 60, SIZE = 40 << 10 };
    static char value[SIZE];
    struct sim_cluster *c = new_cluster(
        (struct sim_cluster_config){ .seed = 13, .nodes = 3, .clients = 1, .scripts = true });
    for (unsigned i = 0; i < 3; i++) {
        set_param(c, i, "merge", "rest_ms", COOLDOWN_S * 1000);
        set_param(c, i, "split", "max_bytes", 4 * SIZE);
    }
    start_all(c);
    memset(value, 'v', sizeof value - 1);
    write_all(c, value, /* endpoint */ 0);
    for (int s = 0; s < WAIT_S && count_regions(c) < 4; s++)
        sim_cluster_run(c, SECOND);
    size_t count_after_splits = count_regions(c);
    CHECK(count_after_splits >= 4);
    /* the values become small; during the cooldown nothing is merged */
    write_all(c, "v", /* endpoint */ 0);
    sim_cluster_run(c, COOLDOWN_S / 2 * SECOND);
    CHECK_EQ(count_regions(c), count_after_splits);
    /* after the cooldown, only region 1 and one other region remain */
    for (int s = 0; s < WAIT_S && count_regions(c) > 2; s++)
        sim_cluster_run(c, SECOND);
    CHECK_EQ(count_regions(c), 2);
    /* from now on nothing is split or merged */
    uint64_t before = split_and_merge_count(c);
    sim_cluster_run(c, 5 * COOLDOWN_S * SECOND);
    CHECK_EQ(split_and_merge_count(c), before);
    read_all(c, "v");
    sim_cluster_free(c);
}

/* Writes all keys, then crashes stores while regions split and merge. A restarted store may have missed a merge or a
 * part of it. Its log and rows must still be consistent, and so must the snapshots that it gets. */
static void write_and_crash(struct sim_cluster *c, struct prng *prng, const char *value)
{
    unsigned nodes = sim_cluster_config(c)->nodes;
    char key[8];
    for (int i = 0; i < KEYS; i++) {
        snprintf(key, sizeof key, "k%02d", i);
        struct request result;
        do /* a crashed node does not respond */
            result = try_request(c, SIM_CLIENT_PUT, key, value, (unsigned)prng_below(prng, nodes),
                                 5 * SECOND);
        while (result.op.outcome != SIM_CLIENT_DONE);
    }
    for (int i = 0; i < 12; i++) {
        enum sim_crash how = prng_below(prng, 2) == 0 ? SIM_CRASH_KILL : SIM_CRASH_RANDOM;
        if (prng_below(prng, 3) == 0)
            sim_cluster_crash(c, (unsigned)prng_below(prng, nodes), how, 3 * SECOND);
        sim_cluster_run(c, prng_below(prng, 3 * SECOND));
    }
}

TEST(placement_regions_split_and_merge_while_stores_crash)
{
    enum { SIZE = 20 << 10 };
    static char value[SIZE];
    memset(value, 'v', sizeof value - 1);
    for (uint64_t seed = 20; seed <= 22; seed++) {
        struct prng prng;
        prng_seed(&prng, seed);
        struct sim_cluster *c = new_cluster(
            (struct sim_cluster_config){ .seed = seed, .nodes = 5, .clients = 1, .scripts = true });
        for (unsigned i = 0; i < 5; i++) {
            set_param(c, i, "merge", "rest_ms", 5000);
            set_param(c, i, "pd", "rest_ms", 2000);
            set_param(c, i, "split", "max_bytes", 4 * SIZE);
            sim_cluster_node_config(c, i)->policy.interval_ms = 500;
        }
        start_all(c);
        /* large values make the regions split, small ones make them merge */
        for (int round = 0; round < 4; round++)
            write_and_crash(c, &prng, round % 2 == 0 ? value : "v");
        for (unsigned i = 0; i < 5; i++)
            wait_until_up(c, i);
        read_all(c, "v");
        CHECK_EQ(sim_cluster_counts(c)->refused_starts, 0);
        CHECK_EQ(sim_cluster_counts(c)->exits_failed, 0);
        sim_cluster_free(c);
    }
}

/* ---- Commands and batches during changes -------------------------------------------------- */

/* Sends a write of 200 KiB to a node, and does not wait for its result. */
static struct request *send_large_write(struct sim_cluster *c, unsigned node)
{
    static uint8_t value[200 << 10];
    static struct request sent;
    sent = (struct request){ .op = { .kind = SIM_CLIENT_PUT,
                                     .key = BYTES("k"),
                                     .value = bytes_from(value, sizeof value),
                                     .timeout_ns = 20 * SECOND,
                                     .done = request_done } };
    sim_client_set_leader(sim_cluster_client(c, 0), node);
    sim_client_send(sim_cluster_client(c, 0), &sent.op);
    return &sent;
}

struct waiter {
    struct pd_wait wait;
    bool done;
};

static void wait_done(struct pd_wait *w)
{
    container_of(w, struct waiter, wait)->done = true;
}

static bool is_removed(struct sim_cluster *c, uint64_t store)
{
    struct pd_view view;
    struct err e = { 0 };
    CHECK_OK(pd_get_view(pd_leader(c), &view, &e), e);
    return strcmp(pd_check_find_store(&view, store)->state, "removed") == 0;
}

/* A large write keeps the apply lane of the PD leader busy for seven seconds, so the removal of a store ends as
 * undetermined: it may take effect or not. Whichever state the store has a minute later, the next PD leader must
 * report the same one. */
TEST(placement_undetermined_removal_does_not_take_effect_later)
{
    struct sim_cluster *c = start(1, /* nodes */ 4, /* joiners */ 1);
    struct waiter removal = { .wait.done = wait_done };
    struct err e = { 0 };
    unsigned leader = 0;
    wait_until_up(c, 3);
    sim_cluster_run(c, 10 * SECOND);
    while (!leads_region_1(c, leader))
        leader++;
    struct pd *pd = pd_leader(c);
    uint64_t empty_store = storage_ident(node_storage(sim_cluster_node(c, 3)))->store_id;
    CHECK_EQ(replicas_on(c, empty_store), 0);
    sim_world_stall_lane(sim_cluster_world(c, leader), ENV_LANE_APPLY, 7 * SECOND);
    (void)send_large_write(c, leader);
    sim_cluster_run(c, SECOND / 20);
    CHECK_OK(pd_set_desired_state(pd, empty_store, PD_STORE_REMOVED, &e), e);
    pd_wait(pd, &removal.wait);
    for (int s = 0; s < 100 && !removal.done; s++)
        sim_cluster_run(c, SECOND / 10);
    CHECK(removal.done);
    CHECK_EQ(removal.wait.rc, ERR_UNDETERMINED);
    sim_cluster_run(c, 60 * SECOND);
    bool was_removed = is_removed(c, empty_store);
    /* kills the PD leader, so that another store takes over */
    for (leader = 0; !leads_region_1(c, leader);)
        leader++;
    sim_cluster_keep_down(c, leader);
    sim_cluster_crash(c, leader, SIM_CRASH_KILL, SECOND);
    sim_cluster_run(c, 10 * SECOND);
    CHECK_EQ(is_removed(c, empty_store), was_removed);
    sim_cluster_free(c);
}

/* Moves the replicas of a region from the first three stores to the next three. */
static void move_all(struct sim_cluster *c, uint64_t region)
{
    for (unsigned i = 0; i < 3; i++) {
        uint64_t from = storage_ident(node_storage(sim_cluster_node(c, i)))->store_id;
        uint64_t to = storage_ident(node_storage(sim_cluster_node(c, i + 3)))->store_id;
        struct pd_region_view r = { 0 };
        err_t rc = ERR_UNAVAILABLE;
        for (int s = 0; s < WAIT_S && rc != ERR_OK; s++, sim_cluster_run(c, SECOND)) {
            if (!pd_find_region(pd_leader(c), region, &r))
                continue;
            struct pd_proposal p = { .kind = PD_MOVE,
                                     .region_id = region,
                                     .from_store = from,
                                     .to_store = to,
                                     .conf_ver = r.conf_ver,
                                     .version = r.version,
                                     .reason = "test" };
            rc = pd_propose(pd_leader(c), &p, "test", NULL);
        }
        CHECK_EQ(rc, ERR_OK);
        /* waits until the move is done; during the move r.from is the store that loses its replica */
        int s = 0;
        while ((!pd_find_region(pd_leader(c), region, &r) || r.busy || r.from != 0) && s++ < WAIT_S)
            sim_cluster_run(c, SECOND);
        CHECK(s < WAIT_S);
    }
}

/* A request that goes to one node only. A simulated client would retry it on other nodes. */
struct direct_request {
    struct net_ask ask;
    bool done;
    err_t code; /* status of the response; ERR_INTERNAL: no response */
    uint64_t
        regions[2]; /* with ERR_EPOCH_NOT_MATCH: the ids of the first regions in the response */
};

static void direct_request_done(struct net_ask *ask, err_t rc, struct bytes body)
{
    struct direct_request *q = container_of(ask, struct direct_request, ask);
    struct net_status status = { .code = ERR_INTERNAL };
    struct pb_field f;
    if (rc == ERR_OK && pb_next(&body, &f)) /* the first field of a response is its status */
        (void)!net_status_read(f.bytes, &status);
    q->done = true;
    q->code = status.code;
    struct pb_field region, id; /* the first field of a region is its id */
    for (unsigned i = 0; i < 2 && pb_next(&status.epoch_not_match, &region); i++)
        q->regions[i] = pb_next(&region.bytes, &id) ? id.value : 0;
}

static void send_direct_request(struct sim_cluster *c, struct direct_request *q, unsigned node,
                                uint16_t method, struct bytes body)
{
    *q = (struct direct_request){ .ask = { .address = sim_cluster_address(c, node),
                                           .method = method,
                                           .body = body,
                                           .timeout_ns = 10 * SECOND,
                                           .done = direct_request_done } };
    net_ask(sim_cluster_client_env(c, 0), &q->ask);
}

static err_t wait_for_code(struct sim_cluster *c, struct direct_request *q)
{
    for (int i = 0; i < 200 && !q->done; i++)
        sim_cluster_run(c, SECOND / 10);
    CHECK(q->done);
    return q->code;
}

/* A batch writes to two regions that have no store in common, so every node refuses it. The response contains the
 * regions, so that clients can split the batch. */
TEST(placement_batch_over_regions_without_a_common_store_is_refused)
{
    struct sim_cluster *c = start(1, /* nodes */ 6, /* joiners */ 3);
    struct pd_region_view left = { 0 }, right = { 0 };
    static const uint8_t key_a[] = { 0, 0, 0, 1, 'a' }, key_z[] = { 0, 0, 0, 1, 'z' };
    struct sim_client_command commands[] = {
        { .kind = SIM_CLIENT_PUT, .key = BYTES("a"), .value = BYTES("1") },
        { .kind = SIM_CLIENT_PUT, .key = BYTES("z"), .value = BYTES("2") },
    };
    struct sim_client_op op = { .kind = SIM_CLIENT_BATCH, .commands = commands, .count = 2 };
    struct buf batch = { 0 };
    message_encode(&op, &(struct message_context){ 0 }, &batch);
    wait_until_up(c, 5);
    split_at(c, "m00");
    CHECK(pd_find_region_by_key(pd_leader(c), bytes_from(key_a, sizeof key_a), &left));
    CHECK(pd_find_region_by_key(pd_leader(c), bytes_from(key_z, sizeof key_z), &right));
    move_all(c, right.id);
    sim_cluster_run(c, 5 * SECOND);
    for (unsigned node = 0; node < 6; node++) {
        struct direct_request q;
        send_direct_request(c, &q, node, message_method(&op), buf_bytes(&batch));
        CHECK_EQ(wait_for_code(c, &q), ERR_EPOCH_NOT_MATCH);
        CHECK_EQ(q.regions[0], left.id);
        CHECK_EQ(q.regions[1], right.id);
    }
    buf_free(&batch);
    sim_cluster_free(c);
}

struct command_result {
    bool done;
    err_t rc;
    char error[300];
};

static void command_done(void *user, err_t rc, const char *error, struct value *result)
{
    struct command_result *command = user;
    *command = (struct command_result){ .done = true, .rc = rc };
    snprintf(command->error, sizeof command->error, "%s", error);
    value_free(result);
}

/* Runs the command region.show on a node, and returns its result code. */
static err_t show_region(struct sim_cluster *c, unsigned node, uint64_t id)
{
    struct command_result command = { 0 };
    struct value *arguments = value_new(VALUE_MAP);
    value_put_u64(value_set(arguments, "id"), id);
    script_call_node(node_scripts(sim_cluster_node(c, node)), "test", "region.show", arguments,
                     command_done, &command);
    for (int i = 0; i < 1000 && !command.done; i++)
        sim_cluster_run(c, SECOND / 100);
    CHECK(command.done);
    return command.rc;
}

/* A new PD leader may learn of a region only from its first heartbeats. Until then it cannot say that there is none. */
TEST(placement_new_pd_leader_does_not_report_a_region_as_missing)
{
    struct sim_cluster *c = new_cluster(
        (struct sim_cluster_config){ .seed = 1, .nodes = 1, .clients = 1, .scripts = true });
    start_all(c);
    CHECK(pd_may_lack_regions(pd_leader(c)));
    CHECK_EQ(show_region(c, /* node */ 0, /* id */ 99), ERR_UNAVAILABLE);
    sim_cluster_run(c, 3 * SECOND);
    CHECK_EQ(show_region(c, /* node */ 0, /* id */ 99), ERR_REGION_NOT_FOUND);
    sim_cluster_free(c);
}

/* A node forwards a command to the PD leader, and stops before the response arrives. The result must be
 * ERR_UNDETERMINED. If it said that nothing was done, the caller would retry, and the command could run twice. */
TEST(placement_forwarded_command_is_undetermined_when_its_node_stops)
{
    struct sim_cluster *c = new_cluster(
        (struct sim_cluster_config){ .seed = 1, .nodes = 3, .clients = 1, .scripts = true });
    struct command_result command = { 0 };
    unsigned leader = 0;
    start_all(c);
    sim_cluster_run(c, 10 * SECOND);
    (void)pd_leader(c); /* waits until there is one */
    while (!leads_region_1(c, leader))
        leader++;
    unsigned forwarder = (leader + 1) % 3;
    struct value *arguments = value_new(VALUE_MAP);
    value_put_text(value_set(arguments, "key"), "m");
    value_put_text(value_set(arguments, "namespace"), "default");
    script_call_node(node_scripts(sim_cluster_node(c, forwarder)), "test", "region.split",
                     arguments, command_done, &command);
    sim_cluster_run(c, SECOND / 200); /* the command is in flight */
    sim_cluster_cut_link(c, leader, forwarder);
    CHECK(!command.done);
    sim_cluster_keep_down(c, forwarder);
    sim_cluster_stop_gracefully(c, forwarder);
    for (int i = 0; i < 100 && !command.done; i++)
        sim_cluster_run(c, SECOND / 10);
    CHECK(command.done);
    if (command.rc != ERR_UNDETERMINED)
        fail_msg("%s: %s", err_name(command.rc), command.error);
    sim_cluster_free(c);
}

/* The leader of region 1 is frozen and cut off. Meanwhile another store becomes the leader, and creates namespace 2.
 * Requests for this namespace through the old leader must not fail with "no such namespace". */
TEST(placement_deposed_leader_does_not_report_a_new_namespace_as_missing)
{
    enum { GETS = 8 };
    /* Requests in protobuf encoding. An integer field is: number << 3, value. A field of bytes is: number << 3 | 2,
     * length, bytes. */
    static const uint8_t create[] = { 1 << 3 | 2, 1, 'n' }; /* a namespace with the name n */
    static const uint8_t get[] = { 2 << 3, 2, 3 << 3 | 2, 1, 'k' }; /* key k of namespace 2 */
    struct sim_cluster *c = start(1, /* nodes */ 3, /* joiners */ 0);
    struct direct_request q, gets[GETS];
    unsigned old_leader = 0;
    sim_cluster_run(c, 10 * SECOND);
    while (!leads_region_1(c, old_leader))
        old_leader++;
    for (unsigned i = 0; i < 3; i++)
        if (i != old_leader) {
            sim_cluster_cut_link(c, i, old_leader);
            sim_cluster_cut_link(c, old_leader, i);
        }
    sim_world_freeze(sim_cluster_world(c, old_leader), 8 * SECOND);
    sim_cluster_run(c, 4 * SECOND);
    unsigned new_leader = old_leader == 0 ? 1 : 0;
    if (!leads_region_1(c, new_leader))
        new_leader = 3 - old_leader - new_leader; /* the third node */
    send_direct_request(c, &q, new_leader, NET_CREATE_NAMESPACE, bytes_from(create, sizeof create));
    CHECK_EQ(wait_for_code(c, &q), ERR_OK);
    for (unsigned i = 0; i < GETS; i++)
        send_direct_request(c, &gets[i], old_leader, NET_RAW_GET, bytes_from(get, sizeof get));
    for (unsigned i = 0; i < GETS; i++)
        CHECK(wait_for_code(c, &gets[i]) != ERR_NOT_FOUND);
    /* when it is connected again, the old leader finds the namespace */
    sim_cluster_restore_links(c);
    sim_cluster_run(c, 10 * SECOND);
    send_direct_request(c, &q, old_leader, NET_RAW_GET, bytes_from(get, sizeof get));
    CHECK_EQ(wait_for_code(c, &q), ERR_OK);
    sim_cluster_free(c);
}

/* A store has forwarded a request, as it would the command that removes it. Before the response arrives, a third store
 * refuses its hello. */
TEST(placement_removed_store_answers_its_running_requests)
{
    struct sim_cluster *c = start(1, /* nodes */ 4, /* joiners */ 1);
    const struct sim_client_op put = { .kind = SIM_CLIENT_PUT,
                                       .key = BYTES("k"),
                                       .value = BYTES("v") };
    const unsigned removed = 3;
    struct direct_request q;
    struct buf body = { 0 };
    struct err e = { 0 };
    wait_until_up(c, removed);
    sim_cluster_run(c, 3 * SECOND);
    CHECK_OK(pd_set_desired_state(pd_leader(c), removed + 1, PD_STORE_DRAINING, &e), e);
    wait_until_empty(c, removed + 1);
    sim_cluster_run(c, 3 * SECOND);
    unsigned leader = 0;
    while (!leads_region_1(c, leader))
        leader++;
    sim_cluster_keep_down(c, removed);
    sim_cluster_cut_link(c, leader, removed);
    message_encode(&put, &(struct message_context){ 0 }, &body);
    send_direct_request(c, &q, removed, message_method(&put), buf_bytes(&body));
    sim_cluster_run(c, SECOND / 100);
    CHECK_OK(pd_set_desired_state(pd_leader(c), removed + 1, PD_STORE_REMOVED, &e), e);
    sim_cluster_run(c, SECOND);
    CHECK(!q.done);
    sim_cluster_restore_links(c);
    CHECK_EQ(wait_for_code(c, &q), ERR_OK);
    sim_cluster_run(c, 10 * SECOND);
    CHECK_EQ(sim_cluster_exit_code(c, removed), NODE_EXIT_STORE);
    buf_free(&body);
    sim_cluster_free(c);
}

/* A store forwards the command that removes it, and the save is slow. Stores that knew of the removal before the save
 * would close their connections with it at its next comparison of clocks, which is due every three seconds. */
TEST(placement_store_gets_the_result_of_its_own_removal)
{
    const unsigned removed = 3;
    for (unsigned phase = 0; phase < 3; phase++) {
        struct sim_cluster *c = start(1, /* nodes */ 4, /* joiners */ 1);
        struct value *arguments = value_new(VALUE_MAP);
        wait_until_up(c, removed);
        sim_cluster_run(c, (5 + phase) * SECOND);
        for (unsigned i = 0; i < removed; i++)
            sim_world_stall_lane(sim_cluster_world(c, i), ENV_LANE_LOG, 2 * SECOND);
        value_set_u64(arguments, "id", removed + 1);
        struct sim_command *removal = sim_command_start(c, removed, "store.remove", arguments);
        while (!sim_command_has_ended(removal))
            sim_cluster_run(c, SECOND / 100);
        assert_string_equal(removal->error, "");
        CHECK(is_removed(c, removed + 1));
        sim_command_free(removal);
        sim_cluster_free(c);
    }
}

TEST_MAIN()
