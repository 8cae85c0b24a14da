/* A second replica confirms the rows of a backup, so those of a replica that silently differs get into none. */
#include "sim_cluster/cluster.h"

#include "backup/change.h"
#include "base/container.h"
#include "base/duration.h"
#include "base/must.h"
#include "base/test.h"
#include "decode/message.h"
#include "net/ask.h"
#include "proto/backuppb.h"
#include "region/region.h"
#include "sim_cluster/replicas.h"
#include "storage/rows.h"

enum { NODES = 3, KEYS = 26, WRITERS = 4 };

struct run {
    struct sim_cluster *c;
    struct prng prng;
    struct arena arena;
    bool has_writes;
    struct writer {
        struct sim_client_op op;
        bool is_running;
    } writers[WRITERS];
};

static const char keys[] = "abcdefghijklmnopqrstuvwxyz";

static void write_ended(struct sim_client_op *op)
{
    container_of(op, struct writer, op)->is_running = false;
}

static void write_key(struct run *r, struct writer *w, uint64_t key, const char *value)
{
    *w = (struct writer){ .op = { .kind = SIM_CLIENT_PUT,
                                  .ns = 1,
                                  .key = bytes_from(keys + key, 1),
                                  .value = BYTES(value),
                                  .timeout_ns = 5 * SECOND,
                                  .done = write_ended },
                          .is_running = true };
    sim_client_send(sim_cluster_client(r->c, (unsigned)(w - r->writers)), &w->op);
}

/* The writers change the values of all keys but the first and the last one. */
static void run_1ms(struct run *r)
{
    for (struct writer *w = r->writers; w < r->writers + WRITERS && r->has_writes; w++) {
        uint64_t key = 1 + prng_below(&r->prng, KEYS - 2);
        if (!w->is_running)
            write_key(r, w, key, keys + prng_below(&r->prng, KEYS));
    }
    sim_cluster_run(r->c, MS);
}

/* Starts a cluster with two regions. */
static void start_with_frames(struct run *r, uint64_t seed, uint32_t frame_max)
{
    struct sim_cluster_config config = { .seed = seed, .nodes = NODES, .clients = WRITERS };
    struct err e = { 0 };
    *r = (struct run){ .c = sim_cluster_new(&config) };
    prng_seed(&r->prng, seed);
    for (unsigned i = 0; i < NODES; i++) {
        if (frame_max != 0)
            sim_cluster_node_config(r->c, i)->limits.frame_max = frame_max;
        CHECK_OK(sim_cluster_start(r->c, i, &e), e);
    }
    sim_cluster_run(r->c, 10 * SECOND);
    for (unsigned key = 0; key < KEYS; key++)
        for (write_key(r, r->writers, key, "right"); r->writers[0].is_running;)
            run_1ms(r);
    CHECK(replicas_split_at(r->c, bytes_from("\0\0\0\1m", 5)));
    sim_cluster_run(r->c, 3 * SECOND);
}

static void start(struct run *r, uint64_t seed)
{
    start_with_frames(r, seed, /* the default */ 0);
}

static void finish(struct run *r)
{
    r->has_writes = false;
    sim_cluster_run(r->c, 6 * SECOND);
    sim_cluster_free(r->c);
    arena_free(&r->arena);
}

/* Gives a key the value "!" on one node, without a log entry. */
static void spoil(struct run *r, unsigned node, char key)
{
    const uint8_t row[] = { ENGINE_DEFAULT, 5, 1, 0, 0, 0, 1, (uint8_t)key, '!' };
    must(storage_import(node_storage(sim_cluster_node(r->c, node)),
                        &(struct storage_range){ .end_unbounded = true },
                        bytes_from(row, sizeof row), NULL));
}

static unsigned leader_of_z(struct run *r)
{
    unsigned node;
    CHECK(replicas_find_leader(r->c, bytes_from("\0\0\0\1z", 5), &node));
    return node;
}

struct call {
    struct net_ask ask;
    struct arena *arena;
    struct bytes reply;
    bool has_ended;
};

static void call_ended(struct net_ask *ask, err_t rc, struct bytes body)
{
    struct call *call = container_of(ask, struct call, ask);
    CHECK_EQ(rc, ERR_OK);
    call->reply = from_pb(pb_copy(call->arena, body));
    call->has_ended = true;
}

static struct bytes ask(struct run *r, uint16_t method, struct buf *body)
{
    unsigned node = (unsigned)prng_below(&r->prng, NODES);
    while (!sim_cluster_is_up(r->c, node))
        node = (node + 1) % NODES;
    struct call call = { .ask = { .address = sim_cluster_address(r->c, node),
                                  .method = method,
                                  .body = buf_bytes(body),
                                  .timeout_ns = 60 * SECOND,
                                  .done = call_ended },
                         .arena = &r->arena };
    net_ask(sim_cluster_client_env(r->c, 0), &call.ask);
    while (!call.has_ended)
        run_1ms(r);
    buf_free(body);
    return call.reply;
}

static const PbBackupBeginResponse *begin(struct run *r)
{
    struct bytes reply = ask(r, NET_BACKUP_BEGIN, &(struct buf){ 0 });
    const PbBackupBeginResponse *m = PB_DECODE(BackupBeginResponse, reply, &r->arena, NULL);
    CHECK_EQ(pb_status(m->status, NULL), ERR_OK);
    return m;
}

static const PbBackupReadResponse *read_rows(struct run *r, const PbBackupReadRequest *q)
{
    struct buf body = { 0 };
    PB_ENCODE(&body, q);
    struct bytes reply = ask(r, NET_BACKUP_READ, &body);
    return PB_DECODE(BackupReadResponse, reply, &r->arena, NULL);
}

struct found {
    err_t rc;
    unsigned rows, wrong_rows;
    unsigned confirmed, disputed, regions;
};

static void read_region(struct run *r, PbBackupReadRequest *q, struct found *found)
{
    const PbBackupReadResponse *m;
    struct backup_row row;
    do {
        q->bytes_max = 1 + (uint32_t)prng_below(&r->prng, 100);
        m = read_rows(r, q);
        found->rc = pb_status(m->status, NULL);
        for (struct bytes in = from_pb(m->rows); backup_row_take(&in, &row); found->rows++)
            found->wrong_rows += bytes_equal(row.value, BYTES("!"));
        q->after = m->next;
    } while (m->next.len > 0);
    found->regions++;
    found->confirmed += m->is_confirmed;
    found->disputed += m->is_disputed;
}

static struct found read_all(struct run *r, const PbBackupBeginResponse *begun)
{
    struct found found = { 0 };
    struct buf body = { 0 };
    for (size_t i = 0; i < begun->n_parts; i++)
        for (uint32_t k = 0; k < begun->parts[i]->regions && found.rc == ERR_OK; k++)
            read_region(r,
                        PB(BackupReadRequest, .id = begun->id, .store = begun->parts[i]->store,
                           .region = k),
                        &found);
    PB_ENCODE(&body, PB(BackupEndRequest, .id = begun->id));
    ask(r, NET_BACKUP_END, &body);
    return found;
}

static uint64_t outvoted_on(struct run *r, unsigned node)
{
    return region_stats(node_regions(sim_cluster_node(r->c, node)))->outvoted;
}

TEST(backup_never_has_the_rows_of_the_replica_that_differs)
{
    for (uint64_t seed = 0; seed < 6; seed++) {
        struct run r;
        start(&r, seed);
        unsigned leader = leader_of_z(&r), wrong = (leader + (unsigned)seed) % NODES;
        spoil(&r, wrong, 'z');
        r.has_writes = seed >= NODES;
        struct found found = read_all(&r, begin(&r));
        CHECK_EQ(found.rc, wrong == leader ? ERR_DATA_LOSS : ERR_OK);
        CHECK(wrong != leader || outvoted_on(&r, leader) == 1);
        for (int i = 0; i < 3; i++) {
            for (int ms = 0; ms < 100; ms++)
                run_1ms(&r);
            found = read_all(&r, begin(&r));
            CHECK_EQ(found.rc, ERR_OK);
            CHECK_EQ(found.rows, KEYS);
            CHECK_EQ(found.wrong_rows, 0);
            CHECK_EQ(found.confirmed, found.regions);
        }
        CHECK_EQ(outvoted_on(&r, (wrong + 1) % NODES) + outvoted_on(&r, (wrong + 2) % NODES), 0);
        finish(&r);
    }
}

/* Of four regions, some store leads two. */
TEST(backup_without_leases_proves_more_leaderships_than_reads_max)
{
    struct run r;
    start(&r, /* seed */ 1);
    CHECK(replicas_split_at(r.c, bytes_from("\0\0\0\1f", 5)));
    CHECK(replicas_split_at(r.c, bytes_from("\0\0\0\1t", 5)));
    sim_cluster_run(r.c, 3 * SECOND);
    for (unsigned i = 0; i < NODES; i++) {
        sim_cluster_crash(r.c, i, SIM_CRASH_KILL, SECOND);
        sim_cluster_node_config(r.c, i)->region.lease_reads = false;
        sim_cluster_node_config(r.c, i)->region.reads_max = 1;
    }
    sim_cluster_run(r.c, 15 * SECOND);
    CHECK_EQ(read_all(&r, begin(&r)).rows, KEYS);
    finish(&r);
}

TEST(backup_goes_on_unconfirmed_if_no_third_replica_decides)
{
    struct run r;
    start(&r, 10);
    unsigned leader = leader_of_z(&r);
    spoil(&r, (leader + 1) % NODES, 'z');
    sim_cluster_crash(r.c, (leader + 2) % NODES, SIM_CRASH_KILL, 100 * SECOND);
    sim_cluster_run(r.c, 5 * SECOND);
    struct found found = read_all(&r, begin(&r));
    CHECK(found.rc == ERR_OK && found.rows == KEYS);
    CHECK(found.disputed == 1 && found.confirmed == found.regions - 1);
    CHECK_EQ(outvoted_on(&r, leader) + outvoted_on(&r, (leader + 1) % NODES), 0);
    finish(&r);
}

/* Returns a request for the first row of a region of the backup. */
static PbBackupReadRequest *first_request(struct run *r, const PbBackupBeginResponse *begun)
{
    size_t i = 0;
    while (begun->parts[i]->regions == 0)
        i++;
    return PB_NEW(&r->arena, BackupReadRequest, .id = begun->id, .store = begun->parts[i]->store,
                  .bytes_max = 1);
}

TEST(backup_goes_on_unconfirmed_if_the_followers_are_lost_after_its_moment)
{
    struct run r;
    struct found found = { 0 };
    start(&r, 11);
    PbBackupReadRequest *q = first_request(&r, begin(&r));
    for (unsigned i = 0; i < NODES; i++)
        if (i + 1 != q->store)
            sim_cluster_crash(r.c, i, SIM_CRASH_KILL, 100 * SECOND);
    read_region(&r, q, &found);
    CHECK(found.rc == ERR_OK && found.rows > 0 && found.confirmed + found.disputed == 0);
    finish(&r);
}

/* The cursor has the checksum so far. */
TEST(backup_refuses_a_changed_cursor_instead_of_outvoting_its_store)
{
    struct run r;
    start(&r, 12);
    PbBackupReadRequest *q = first_request(&r, begin(&r));
    q->after = read_rows(&r, q)->next;
    CHECK(q->after.len > 0);
    for (size_t i = 0; i < q->after.len; i++) {
        q->after.data[i] ^= 1;
        CHECK_EQ(pb_status(read_rows(&r, q)->status, NULL), ERR_INVALID_ARGUMENT);
        q->after.data[i] ^= 1;
    }
    struct found found = { 0 };
    read_region(&r, q, &found);
    CHECK(found.rc == ERR_OK && found.confirmed == 1);
    finish(&r);
}

TEST_MAIN()

static const PbChangesPlanResponse *plan(struct run *r, uint64_t from, uint64_t to)
{
    struct buf body = { 0 };
    PB_ENCODE(&body, PB(ChangesPlanRequest, .from = from, .to = to));
    struct bytes reply = ask(r, NET_CHANGES_PLAN, &body);
    return PB_DECODE(ChangesPlanResponse, reply, &r->arena, NULL);
}

static unsigned count_changes(struct run *r, PbChangesPart part)
{
    unsigned count = 0;
    while (part.position < part.end) {
        struct buf body = { 0 };
        struct backup_change change;
        PB_ENCODE(&body, &part);
        struct bytes reply = ask(r, NET_CHANGES_READ, &body);
        const PbChangesReadResponse *m = PB_DECODE(ChangesReadResponse, reply, &r->arena, NULL);
        CHECK_EQ(pb_status(m->status, NULL), ERR_OK);
        for (struct bytes in = from_pb(m->changes); backup_change_take(&in, &change);)
            count += !backup_is_setting(&change.row);
        part.position = m->position;
    }
    return count;
}

/* Most of these reads go to a node that forwards them. */
TEST(pages_of_rows_and_changes_fit_into_the_frames_of_the_client)
{
    enum { ROUNDS = 6 };
    char value[8001] = "";
    struct run r;
    memset(value, 'v', sizeof value - 1);
    start_with_frames(&r, /* seed */ 1, SIM_CLUSTER_FRAME_MIN);
    (void)plan(&r, 0, 0); /* the stores begin to keep their changes */
    uint64_t from = plan(&r, 0, 0)->stamp;
    for (unsigned key = 0; key < KEYS; key++)
        for (write_key(&r, r.writers, key, value); r.writers[0].is_running;)
            run_1ms(&r);
    uint64_t to = plan(&r, 0, 0)->stamp;
    sim_cluster_run(r.c, 2 * SECOND);
    const PbChangesPlanResponse *planned = plan(&r, from, to);
    const PbBackupBeginResponse *begun = begin(&r);
    unsigned changes = 0;
    for (unsigned round = 0; round < ROUNDS; round++) {
        for (size_t i = 0; i < planned->n_parts; i++)
            changes += count_changes(&r, *planned->parts[i]);
        for (size_t i = 0; i < begun->n_parts; i++)
            for (uint32_t k = 0; k < begun->parts[i]->regions; k++) {
                const PbBackupReadResponse *m =
                    read_rows(&r, PB(BackupReadRequest, .id = begun->id,
                                     .store = begun->parts[i]->store, .region = k));
                CHECK_EQ(pb_status(m->status, NULL), ERR_OK);
            }
    }
    CHECK_EQ(changes, ROUNDS * KEYS);
    finish(&r);
}
