/* Backups of a simulated cluster whose regions are split, merged and moved, whose clocks differ and whose nodes fail.
 *
 * Each writer has two keys, A and B, and writes them in turn:
 *
 *   put A = i --acknowledged--> put B = i --acknowledged--> put A = i + 1 ...
 *
 * So B <= A <= B + 1 at every moment. A backup that mixes two moments can break this, because the two keys may be in
 * different regions, whose leaders have different clocks. */
#include "sim_cluster/cluster.h"

#include <stdlib.h>

#include "backup/row.h"
#include "base/duration.h"
#include "base/hlc.h"
#include "base/pb.h"
#include "base/test.h"
#include "config/config.h"
#include "eventual/row.h"
#include "net/ask.h"
#include "net/status.h"
#include "region/region.h"
#include "sim_cluster/replicas.h"
#include "sim_world/disk.h"
#include "storage/store.h"

/* EVENTUAL and RESTORING are ids of namespaces. */
enum { NODES = 4, EVENTUAL = 2, RESTORING = 3, PAIRS = 6, BACKUPS = 8 };

/* ---- The writers -------------------------------------------------------------------------- */

struct pair_key {
    uint32_t ns;
    const char *key;
};
/* keys A and B of each writer */
static const struct pair_key pair_keys[PAIRS][2] = {
    { { 1, "a0" }, { 1, "z0" } },       { { 1, "z1" }, { 1, "a1" } },
    { { 1, "m2" }, { 1, "q2" } },       { { 1, "q3" }, { 1, "c3" } },
    { { EVENTUAL, "e" }, { 1, "t4" } }, { { 1, "h5" }, { EVENTUAL, "f" } },
};

struct writer {
    struct sim_client_op op;
    unsigned pair, next_key; /* next_key: which key of the pair is written next, 0 or 1 */
    uint64_t number;         /* written to both keys; grows by one after each write of key B */
    char text[24];           /* the value: `number` as text */
    bool running;
};

struct run {
    struct sim_cluster *c;
    struct prng prng;
    struct writer writers[PAIRS];
    bool changes;    /* regions change, and nodes fail */
    bool kills_node; /* a node is killed when the next backup has begun */
    uint64_t next_change;
    unsigned succeeded, failed; /* backups */
    unsigned kills;             /* of nodes */
};

/* Called when a write has ended. After a success the writer continues with the other key of its pair. */
static void write_ended(struct sim_client_op *op)
{
    struct writer *w = (struct writer *)(void *)op;
    w->running = false;
    if (op->outcome != SIM_CLIENT_DONE)
        return;               /* write_next() sends the same value again */
    w->number += w->next_key; /* the number grows after B */
    w->next_key = 1 - w->next_key;
}

/* Writes the next key of a writer. The two keys of a pair are written through two clients. A single client would send
 * the stamp of the first write with the second one. Then the second node would raise its clock to this stamp, and it
 * would not matter that the clocks differ. */
static void write_next(struct run *r, struct writer *w)
{
    const struct pair_key *p = &pair_keys[w->pair][w->next_key];
    unsigned client = (w->pair + 2 * w->next_key) % NODES;
    snprintf(w->text, sizeof w->text, "%llu", (unsigned long long)w->number);
    w->op = (struct sim_client_op){ .kind = SIM_CLIENT_PUT,
                                    .ns = p->ns,
                                    .key = BYTES(p->key),
                                    .value = BYTES(w->text),
                                    .timeout_ns = 60 * SECOND,
                                    .done = write_ended };
    w->running = true;
    /* Eventual namespaces refuse exactly-once writes, so they get the clients from NODES on, which send plain
     * writes. */
    sim_client_send(sim_cluster_client(r->c, p->ns == EVENTUAL ? client + NODES : client), &w->op);
}

/* ---- The cluster -------------------------------------------------------------------------- */

/* Splits, merges or moves a random region, transfers its leadership, or kills a random node. */
static void change_something(struct run *r)
{
    unsigned node = (unsigned)prng_below(&r->prng, NODES);
    if (!sim_cluster_is_up(r->c, node))
        return;
    switch (prng_below(&r->prng, 8)) {
    case 0:
    case 1:
        (void)replicas_split(r->c, node, &r->prng);
        break;
    case 2:
    case 3:
        (void)replicas_merge(r->c, node, &r->prng);
        break;
    case 4:
        (void)replicas_step_move(r->c, node, &r->prng);
        break;
    case 5:
    case 6:
        (void)replicas_transfer_leader(r->c, node, &r->prng);
        break;
    default:
        if (prng_below(&r->prng, 8) == 0) {
            sim_cluster_crash(r->c, node, SIM_CRASH_KILL, 3 * SECOND);
            r->kills++;
        }
    }
}

/* Runs the cluster for 1 ms, and begins the writes and changes of regions that are due. */
static void run_1ms(struct run *r)
{
    for (unsigned i = 0; i < PAIRS; i++)
        if (!r->writers[i].running)
            write_next(r, &r->writers[i]);
    if (r->changes && sim_cluster_now(r->c) >= r->next_change) {
        change_something(r);
        r->next_change = sim_cluster_now(r->c) + (20 + prng_below(&r->prng, 200)) * MS;
    }
    sim_cluster_run(r->c, MS);
}

struct creation {
    struct region_write write;
    bool done;
};

static void created(struct region_write *w)
{
    ((struct creation *)(void *)w)->done = true;
}

/* Creates an eventual namespace, and waits until it exists. `restoring`: the namespace accepts rows of a backup. */
static void create_eventual(struct sim_cluster *c, uint32_t id, const char *name, bool restoring)
{
    struct creation create = { .write = { .count = 1, .deadline = UINT64_MAX, .done = created } };
    struct command command;
    struct buf body = { 0 };
    struct err e = { 0 };
    unsigned leader = 0;
    /* the message Namespace: id 1, name 2, mode 3, restoring 4 */
    pb_append_u64(&body, 1, id);
    pb_append_bytes(&body, 2, BYTES(name));
    pb_append_bytes(&body, 3, BYTES("eventual"));
    pb_append_u64(&body, 4, restoring);
    struct bytes bytes = buf_bytes(&body);
    CHECK_OK(command_decode(COMMAND_NAMESPACE, bytes, &command, &e), e);
    create.write.commands = &command;
    create.write.bodies = &bytes;
    while (!region_leads(node_regions(sim_cluster_node(c, leader)), REGION_SYSTEM, NULL)) {
        sim_cluster_run(c, 10 * MS);
        leader = (leader + 1) % NODES;
    }
    region_propose(node_regions(sim_cluster_node(c, leader)), &create.write);
    while (!create.done)
        sim_cluster_run(c, MS);
    CHECK_EQ(create.write.rc, ERR_OK);
    buf_free(&body);
}

/* Starts a cluster with slightly different clocks, creates two eventual namespaces, and prepares the writers. */
static struct run start(uint64_t seed)
{
    struct sim_cluster_config config = { .seed = seed, .nodes = NODES, .clients = 2 * NODES };
    struct run r = { .c = sim_cluster_new(&config) };
    struct err e = { 0 };
    prng_seed(&r.prng, seed);
    for (unsigned i = 0; i < NODES; i++) {
        CHECK_OK(sim_cluster_start(r.c, i, &e), e);
        sim_client_set_exactly_once(sim_cluster_client(r.c, i), i + 1);
    }
    sim_cluster_run(r.c, 10 * SECOND);
    create_eventual(r.c, EVENTUAL, "carts", /* restoring */ false);
    create_eventual(r.c, RESTORING, "old-carts", /* restoring */ true);
    /* The clocks differ by less than 500 ms, so no store refuses the stamps of another one. */
    for (unsigned i = 0; i < NODES; i++)
        sim_cluster_set_wall_offset(r.c, i, (int64_t)i * 60 * (int64_t)MS);
    sim_cluster_run(r.c, 2 * SECOND);
    for (unsigned i = 0; i < PAIRS; i++)
        r.writers[i] = (struct writer){ .pair = i, .number = 1 };
    return r;
}

/* ---- A backup ----------------------------------------------------------------------------- */

struct call {
    struct net_ask ask;
    bool done;
    err_t rc;
    struct buf reply;
};

/* Called when a request has ended: stores the response and its status in the struct call. */
static void call_ended(struct net_ask *ask, err_t rc, struct bytes body)
{
    struct call *call = (struct call *)(void *)ask;
    struct net_status status = { .code = ERR_INTERNAL };
    struct pb_field f;
    call->done = true;
    call->rc = rc;
    if (rc != ERR_OK)
        return;
    CHECK_EQ(buf_append(&call->reply, body), ERR_OK);
    if (pb_next(&body, &f) && f.number == 1 && net_status_read(f.bytes, &status) == ERR_OK)
        call->rc = status.code;
}

/* Sends a request to a node, and waits for the response. Meanwhile the writers and the changes of regions go on. */
static err_t ask(struct run *r, unsigned node, uint16_t method, struct buf *body, struct buf *reply)
{
    struct call call = { .ask = { .address = sim_cluster_address(r->c, node),
                                  .method = method,
                                  .body = buf_bytes(body),
                                  .timeout_ns = 60 * SECOND,
                                  .done = call_ended } };
    net_ask(sim_cluster_client_env(r->c, 0), &call.ask);
    while (!call.done)
        run_1ms(r);
    buf_free(body);
    buf_free(reply);
    *reply = call.reply;
    return call.rc;
}

/* What a backup contains. */
struct found {
    uint64_t numbers[PAIRS][2]; /* values of `pair_keys`; 0: the key is not in the backup */
    uint64_t stamp;
    /* number of writes to eventual namespaces that the backup leaves out, because the leaders of their regions
     * refuse them */
    uint64_t left_out;
    unsigned rows;
};

/* Returns the number that a writer has put into this row. */
static uint64_t number_of(const struct backup_row *row)
{
    struct eventual_row eventual;
    struct bytes value = row->value;
    char text[24];
    if (row->ns == EVENTUAL) {
        CHECK(eventual_row_decode_version(row->version, row->value, &eventual));
        value = eventual.value;
    }
    snprintf(text, sizeof text, "%.*s", (int)value.len, (const char *)value.data);
    return strtoull(text, NULL, 10);
}

/* Adds these rows of the backup to `found`. */
static void add_rows(struct found *found, struct bytes rows)
{
    struct backup_row row;
    while (backup_row_take(&rows, &row)) {
        found->rows++;
        for (unsigned i = 0; i < 2 * PAIRS; i++) {
            const struct pair_key *p = &pair_keys[i / 2][i % 2];
            if (p->ns != row.ns || !bytes_equal(BYTES(p->key), row.key))
                continue;
            CHECK_EQ(found->numbers[i / 2][i % 2], 0); /* the backup has each row once */
            found->numbers[i / 2][i % 2] = number_of(&row);
        }
    }
    CHECK_EQ(rows.len, 0);
}

/* Reads all rows of one region of backup `id`. `region`: its number among those that the backup reads from `store`.
 * Fields of BackupReadRequest: id 1, store 2, region 3, after 4, bytes_max 5; of the response: rows 2, next 3. */
static err_t read_region(struct run *r, uint64_t id, uint64_t store, uint32_t region,
                         struct found *found)
{
    struct buf after = { 0 }, reply = { 0 };
    struct pb_field f;
    err_t rc;
    do {
        struct buf body = { 0 };
        pb_append_fixed64(&body, 1, id);
        pb_append_u64(&body, 2, store);
        pb_append_u64(&body, 3, region);
        pb_append_bytes(&body, 4, buf_bytes(&after));
        pb_append_u64(&body, 5, 1 + prng_below(&r->prng, 200)); /* few rows in each response */
        buf_clear(&after);
        unsigned node = (unsigned)prng_below(&r->prng, NODES);
        rc = ask(r, node, NET_BACKUP_READ, &body, &reply);
        for (struct bytes in = buf_bytes(&reply); rc == ERR_OK && pb_next(&in, &f);) {
            if (f.number == 2)
                add_rows(found, f.bytes);
            else if (f.number == 3)
                CHECK_EQ(buf_append(&after, f.bytes), ERR_OK);
        }
    } while (rc == ERR_OK && after.len > 0);
    buf_free(&after);
    buf_free(&reply);
    return rc;
}

/* Reads all rows of a backup, and ends it. `begin`: the response to the request that began it, with the fields id 2,
 * stamp 3, parts 6 { store 1, regions 2, left_out 4 }. */
static err_t read_all(struct run *r, struct bytes begin, struct found *found)
{
    struct pb_field f, g;
    uint64_t id = 0;
    err_t rc = ERR_OK;
    while (rc == ERR_OK && pb_next(&begin, &f)) {
        uint64_t store = 0, regions = 0;
        if (f.number == 2)
            id = f.value;
        if (f.number == 3)
            found->stamp = f.value;
        if (f.number != 6)
            continue;
        while (pb_next(&f.bytes, &g)) {
            store = g.number == 1 ? g.value : store;
            regions = g.number == 2 ? g.value : regions;
            found->left_out += g.number == 4 ? g.value : 0;
        }
        for (uint32_t i = 0; i < regions && rc == ERR_OK; i++)
            rc = read_region(r, id, store, i, found);
    }
    struct buf body = { 0 }, reply = { 0 };
    pb_append_fixed64(&body, 1, id);
    (void)ask(r, (unsigned)prng_below(&r->prng, NODES), NET_BACKUP_END, &body, &reply);
    buf_free(&reply);
    return rc;
}

/* Checks that the backup shows one moment between its request and the response. `before` and `after`: the writers at
 * these two times. */
static void check_found(const struct found *found, const struct writer *before,
                        const struct writer *after)
{
    for (unsigned i = 0; i < PAIRS; i++) {
        uint64_t a = found->numbers[i][0], b = found->numbers[i][1];
        if (b > a || a > b + 1)
            fail_msg("%s is %llu and %s is %llu: the backup mixes two moments", pair_keys[i][0].key,
                     (unsigned long long)a, pair_keys[i][1].key, (unsigned long long)b);
        /* The backup has all writes that were acknowledged before its request, and none that was sent after the
         * response. */
        CHECK(b + 1 >= before[i].number && a <= after[i].number);
    }
}

/* Makes a backup while the writers go on, and checks what it contains. Kills a random node if `kills_node` is set. */
static void back_up(struct run *r)
{
    struct buf body = { 0 }, begin = { 0 };
    struct writer before[PAIRS], after[PAIRS];
    struct found found = { 0 };
    memcpy(before, r->writers, sizeof before);
    err_t rc = ask(r, (unsigned)prng_below(&r->prng, NODES), NET_BACKUP_BEGIN, &body, &begin);
    memcpy(after, r->writers, sizeof after);
    if (r->kills_node) {
        sim_cluster_crash(r->c, (unsigned)prng_below(&r->prng, NODES), SIM_CRASH_KILL, SECOND);
        r->kills_node = false;
        r->kills++;
    }
    if (rc == ERR_OK)
        rc = read_all(r, buf_bytes(&begin), &found);
    if (rc == ERR_OK && found.left_out == 0) {
        check_found(&found, before, after);
        r->succeeded++;
    } else {
        r->failed++;
    }
    buf_free(&begin);
}

/* Lets time pass with few writes, which is faster to simulate. In the last 100 ms the writers are busy again. */
static void run_with_few_writes(struct run *r, unsigned ms)
{
    for (; ms > 100; ms -= 50) {
        run_1ms(r);
        sim_cluster_run(r->c, 49 * MS);
    }
    for (; ms > 0; ms--)
        run_1ms(r);
}

TEST(backup_is_one_moment_in_a_cluster_without_faults)
{
    struct run r = start(/* seed */ 1);
    /* splits "default" at "b", "f", "j" and "n", so that the writers use several regions */
    for (unsigned i = 0; i < 2 * PAIRS; i += 3) {
        uint8_t key[5] = { 0, 0, 0, 1, (uint8_t)('b' + 4 * i / 3) };
        CHECK(replicas_split_at(r.c, bytes_from(key, sizeof key)));
        run_with_few_writes(&r, /* ms */ 2000);
    }
    /* the leaders change between the backups, and with them the clocks that stamp the writes */
    for (unsigned i = 0; i < BACKUPS; i++) {
        struct prng *prng = &r.prng;
        (void)replicas_transfer_leader(r.c, (unsigned)prng_below(prng, NODES), prng);
        for (uint64_t ms = prng_below(prng, 1500); ms > 0; ms--)
            run_1ms(&r);
        back_up(&r);
    }
    CHECK_EQ(r.succeeded, BACKUPS);
    sim_cluster_free(r.c);
}

TEST(backup_is_one_moment_while_regions_change_and_nodes_fail)
{
    unsigned succeeded = 0, failed = 0, kills = 0;
    const char *seeds_text = getenv("BACKUP_SEEDS");
    uint64_t seeds = seeds_text != NULL ? strtoull(seeds_text, NULL, 10) : 1;
    for (uint64_t seed = 1; seed <= seeds; seed++) {
        struct run r = start(/* seed */ 100 + seed);
        r.changes = true;
        for (unsigned i = 0; i < BACKUPS; i++) {
            for (uint64_t ms = prng_below(&r.prng, 1000); ms > 0; ms--)
                run_1ms(&r);
            r.kills_node = i == BACKUPS / 2;
            back_up(&r);
        }
        succeeded += r.succeeded;
        failed += r.failed;
        kills += r.kills;
        sim_cluster_free(r.c);
    }
    printf("%u backups succeeded, %u failed, %u nodes were killed\n", succeeded, failed, kills);
    CHECK(succeeded > failed && kills >= seeds);
}

/* A store whose clock is wrong leads nothing, so the other stores can make a backup without it. */
TEST(backup_is_made_while_the_clock_of_a_store_is_wrong)
{
    static const int64_t hours[] = { 1, -1 };
    for (unsigned i = 0; i < 2; i++) {
        struct run r = start(/* seed */ 7 + i);
        /* the last node starts again, with a clock that is an hour ahead or behind */
        sim_cluster_crash(r.c, NODES - 1, SIM_CRASH_KILL, SECOND);
        sim_cluster_set_wall_offset(r.c, NODES - 1, hours[i] * 3600 * (int64_t)SECOND);
        run_with_few_writes(&r, /* ms */ 15000);
        back_up(&r);
        CHECK_EQ(r.succeeded, 1);
        sim_cluster_free(r.c);
    }
}

/* ---- A restore ---------------------------------------------------------------------------- */

/* Writes a row of a backup to the namespace that is being restored. */
static void restore_row(struct run *r, const char *key, const char *value, uint64_t stamp)
{
    const struct eventual_row row = { .stamp = stamp, .node = 1, .value = BYTES(value) };
    struct buf stored = { 0 }, command = { 0 }, body = { 0 }, reply = { 0 };
    CHECK_EQ(eventual_row_encode(&stored, &row), ERR_OK);
    /* RestoredRow: namespace_id 2, key 3, version 4, value 5 */
    pb_append_u64(&command, 2, RESTORING);
    pb_append_bytes(&command, 3, BYTES(key));
    pb_append_u64(&command, 4, stamp);
    /* the row without its first 8 bytes: they are the stamp, which is sent as the version */
    pb_append_bytes(&command, 5, bytes_from(stored.data + 8, stored.len - 8));
    pb_append_head(&body, 2, pb_item_size(COMMAND_ROW, command.len));
    pb_append_item(&body, COMMAND_ROW, buf_bytes(&command));
    CHECK_EQ(ask(r, 0, NET_RESTORE_ROWS, &body, &reply), ERR_OK);
    buf_free(&stored);
    buf_free(&command);
    buf_free(&reply);
}

struct request {
    struct sim_client_op op;
    bool done;
};

static void answered(struct sim_client_op *op)
{
    ((struct request *)(void *)op)->done = true;
}

/* Sends a request, and waits until it has succeeded. Returns the value that a get has found. */
static struct buf send_and_wait(struct run *r, uint32_t ns, enum sim_client_kind kind,
                                const char *key, const char *value)
{
    struct request q = { .op = { .kind = kind,
                                 .ns = ns,
                                 .key = BYTES(key),
                                 .value = BYTES(value),
                                 .timeout_ns = 10 * SECOND,
                                 .done = answered } };
    sim_client_send(sim_cluster_client(r->c, NODES), &q.op);
    while (!q.done)
        run_1ms(r);
    CHECK_EQ(q.op.outcome, SIM_CLIENT_DONE);
    return q.op.result;
}

/* The clocks of the backup's cluster were ahead, so the restored value has a stamp that the new cluster's clock has not
 * reached. A write after the restore must replace the value all the same. */
TEST(restored_values_are_older_than_later_writes)
{
    struct run r = start(/* seed */ 2);
    uint64_t now = region_hlc(node_regions(sim_cluster_node(r.c, 0)));
    restore_row(&r, "k", "restored", now + ((uint64_t)400 /* ms */ << HLC_LOGICAL_BITS));
    struct buf value = send_and_wait(&r, RESTORING, SIM_CLIENT_GET, "k", "");
    CHECK_BYTES(buf_bytes(&value), BYTES("restored"));
    buf_free(&value);
    value = send_and_wait(&r, RESTORING, SIM_CLIENT_PUT, "k", "new");
    buf_free(&value);
    value = send_and_wait(&r, RESTORING, SIM_CLIENT_GET, "k", "");
    CHECK_BYTES(buf_bytes(&value), BYTES("new"));
    buf_free(&value);
    sim_cluster_free(r.c);
}

/* Writes a raw row of a backup to the namespace "default", as an exactly-once write with the sequence number `number`;
 * 0: without a number, which the node refuses. */
static err_t restore_raw(struct run *r, const char *key, const char *value, uint64_t number)
{
    struct buf context = { 0 }, command = { 0 }, body = { 0 }, reply = { 0 };
    /* Context: client_id 8, seq 9. RawPutRequest: context 1, namespace_id 2, key 3, value 4. */
    pb_append_fixed64(&context, 8, 7); /* any client id */
    pb_append_fixed64(&context, 9, number);
    if (number != 0)
        pb_append_bytes(&command, 1, buf_bytes(&context));
    pb_append_u64(&command, 2, 1); /* the namespace "default" */
    pb_append_bytes(&command, 3, BYTES(key));
    pb_append_bytes(&command, 4, BYTES(value));
    pb_append_head(&body, 2, pb_item_size(COMMAND_RAW_PUT, command.len));
    pb_append_item(&body, COMMAND_RAW_PUT, buf_bytes(&command));
    err_t rc = ask(r, 0, NET_RESTORE_ROWS, &body, &reply);
    buf_free(&context);
    buf_free(&command);
    buf_free(&reply);
    return rc;
}

TEST(late_duplicates_of_restored_rows_do_not_replace_newer_values)
{
    struct run r = start(/* seed */ 4);
    /* like a client, takes the sequence number from the clock (docs/reference/wire.md) */
    uint64_t number = region_hlc(node_regions(sim_cluster_node(r.c, 0)));
    CHECK_EQ(restore_raw(&r, "k", "restored", /* number */ 0), ERR_INVALID_ARGUMENT);
    CHECK_EQ(restore_raw(&r, "k", "restored", number), ERR_OK);
    struct buf value = send_and_wait(&r, 1, SIM_CLIENT_PUT, "k", "new");
    buf_free(&value);
    /* the late duplicate: it succeeds, but changes nothing */
    CHECK_EQ(restore_raw(&r, "k", "restored", number), ERR_OK);
    value = send_and_wait(&r, 1, SIM_CLIENT_GET, "k", "");
    CHECK_BYTES(buf_bytes(&value), BYTES("new"));
    buf_free(&value);
    sim_cluster_free(r.c);
}

/* Crashes all nodes that have a replica of the region of key "e", except one. Returns the surviving node. */
static unsigned crash_all_replicas_but_one(struct run *r)
{
    static const uint8_t key[] = { 0, 0, 0, EVENTUAL, 'e' };
    unsigned survivor = NODES;
    struct region_info info;
    for (unsigned i = 0; i < NODES; i++) {
        if (region_info_at(node_regions(sim_cluster_node(r->c, i)), bytes_from(key, sizeof key),
                           &info) != ERR_OK)
            continue;
        if (survivor == NODES)
            survivor = i;
        else
            sim_cluster_crash(r->c, i, SIM_CRASH_KILL, /* max_ns */ 100000 * SECOND);
    }
    CHECK(survivor < NODES);
    return survivor;
}

/* A region has lost its majority, so the backup fails. Meanwhile the replica that is left must go on accepting writes
 * to the eventual namespace without a long delay. */
TEST(eventual_writes_do_not_wait_for_a_backup_that_cannot_be_made)
{
    struct run r = start(/* seed */ 3);
    unsigned survivor = crash_all_replicas_but_one(&r);
    struct writer w = { .pair = 4, .number = 1 }; /* writes only the first key of the pair, "e" */
    struct call call = { .ask = { .address = sim_cluster_address(r.c, survivor),
                                  .method = NET_BACKUP_BEGIN,
                                  .timeout_ns = 70 * SECOND,
                                  .done = call_ended } };
    uint64_t write_began = 0, longest_write_ns = 0;
    sim_cluster_run(r.c, 20 * SECOND);
    /* one write before the backup, whose time is not measured */
    write_next(&r, &w);
    while (w.running)
        sim_cluster_run(r.c, MS);
    /* requests the backup, and writes again and again until it has failed */
    net_ask(sim_cluster_client_env(r.c, 0), &call.ask);
    while (!call.done || w.running) {
        if (!w.running) {
            w.next_key = 0;
            write_began = sim_cluster_now(r.c);
            write_next(&r, &w);
        }
        sim_cluster_run(r.c, MS);
        if (!w.running && sim_cluster_now(r.c) - write_began > longest_write_ns)
            longest_write_ns = sim_cluster_now(r.c) - write_began;
    }
    CHECK_EQ(call.rc, ERR_UNAVAILABLE);
    CHECK(longest_write_ns < SECOND);
    buf_free(&call.reply);
    sim_cluster_free(r.c);
}

/* Writes a key again and again. */
struct putter {
    struct request request;
    unsigned client;
    uint32_t ns;
    const char *key;
    struct bytes value;
    uint64_t began;
};

/* Sends the next write if the previous one has ended. Returns for how many ns the current one has been pending. */
static uint64_t put_again(struct run *r, struct putter *p)
{
    if (p->request.done || p->began == 0) {
        p->began = sim_cluster_now(r->c);
        p->request = (struct request){ .op = { .kind = SIM_CLIENT_PUT,
                                               .ns = p->ns,
                                               .key = BYTES(p->key),
                                               .value = p->value,
                                               .timeout_ns = 60 * SECOND,
                                               .done = answered } };
        sim_client_send(sim_cluster_client(r->c, p->client), &p->request.op);
    }
    return sim_cluster_now(r->c) - p->began;
}

/* Returns how many writes a backup leaves out. `begin`: the response to the request that began it. Checks that this
 * response names `key` as the key of such a write, and `code` as its error. Its fields: parts 6 { left_out 4,
 * left_out_key 5, left_out_code 6 }. */
static uint64_t count_left_out(struct bytes begin, struct bytes key, err_t code)
{
    struct pb_field f, g;
    uint64_t count = 0;
    while (pb_next(&begin, &f))
        while (f.number == 6 && pb_next(&f.bytes, &g)) {
            if (g.number == 5)
                CHECK_BYTES(g.bytes, key);
            if (g.number == 6)
                CHECK_EQ(g.value, code);
            count += g.number == 4 ? g.value : 0;
        }
    return count;
}

/* The disk of a leader is full, so it refuses puts that another store has accepted. The backup is made without these
 * puts, and reports them. While the backup is beginning, the store holds new writes back. At most one of them may
 * take longer than a second. A write that times out while it is held back must not be done later: it would replace
 * what its client has written since. */
TEST(backup_leaves_out_eventual_writes_that_a_leader_refuses)
{
    static const uint8_t key[] = { 0, 0, 0, EVENTUAL, 'e' };
    struct run r = start(/* seed */ 6);
    struct region_info info;
    struct err e = { 0 };
    unsigned leader = 0, slow_writes = 0;
    uint64_t available, total;
    while (region_info_at(node_regions(sim_cluster_node(r.c, leader)), bytes_from(key, sizeof key),
                          &info) != ERR_OK ||
           !info.leads)
        leader = (leader + 1) % NODES;
    /* the first peer of the region, or the second if the first one leads; node `i` has store `i + 1` */
    unsigned follower = (unsigned)info.peers[info.peers[0].store == leader + 1].store - 1;
    CHECK_OK(env_disk_free(sim_world_env(sim_cluster_world(r.c, leader)), "/store", &available,
                           &total, &e),
             e);
    /* now 97 % of the disk is in use */
    sim_disk_set_capacity(sim_cluster_disk(r.c, leader), (total - available) * 100 / 97);
    sim_cluster_run(r.c, 3 * SECOND);
    struct putter p = {
        .client = NODES + follower, .ns = EVENTUAL, .key = "e", .value = BYTES("v")
    };
    struct call call = { .ask = { .address = sim_cluster_address(r.c, follower),
                                  .method = NET_BACKUP_BEGIN,
                                  .timeout_ns = 70 * SECOND,
                                  .done = call_ended } };
    struct request late = { 0 }, get = { 0 };
    sim_client_set_leader(sim_cluster_client(r.c, p.client), follower);
    /* the follower accepts puts, which stay pending because the leader refuses them */
    for (unsigned ms = 0; ms < 100 || !p.request.done; ms++) {
        (void)put_again(&r, &p);
        sim_cluster_run(r.c, MS);
    }
    CHECK(node_pending_writes(sim_cluster_node(r.c, follower)) > 0);
    /* The backup begins, while the puts go on. When a put has waited for 100 ms, the backup is holding writes back.
     * Then the write `late` is sent once. It is held back too, for longer than its timeout. */
    net_ask(sim_cluster_client_env(r.c, 0), &call.ask);
    for (uint64_t waited = 0, waited_before = 0; !call.done; waited_before = waited) {
        waited = put_again(&r, &p);
        slow_writes += waited >= SECOND && waited_before < SECOND;
        if (waited >= 100 * MS && late.op.done == NULL) {
            late.op = (struct sim_client_op){ .kind = SIM_CLIENT_PUT,
                                              .ns = EVENTUAL,
                                              .key = BYTES("late"),
                                              .value = BYTES("v"),
                                              .timeout_ns = SECOND,
                                              .done = answered };
            sim_client_send(sim_cluster_client(r.c, p.client), &late.op);
        }
        sim_cluster_run(r.c, MS);
    }
    CHECK_EQ(call.rc, ERR_OK);
    CHECK_EQ(count_left_out(buf_bytes(&call.reply), bytes_from(key, sizeof key), ERR_DISK_FULL), 1);
    CHECK(slow_writes <= 1);
    /* `late` has timed out, and was not done afterwards */
    while (!p.request.done)
        sim_cluster_run(r.c, MS);
    CHECK(late.done && late.op.outcome != SIM_CLIENT_DONE);
    get.op = (struct sim_client_op){ .kind = SIM_CLIENT_GET,
                                     .ns = EVENTUAL,
                                     .key = BYTES("late"),
                                     .timeout_ns = 10 * SECOND,
                                     .done = answered };
    sim_client_set_leader(sim_cluster_client(r.c, p.client), follower);
    sim_client_send(sim_cluster_client(r.c, p.client), &get.op);
    while (!get.done)
        sim_cluster_run(r.c, MS);
    CHECK(get.op.outcome == SIM_CLIENT_DONE && !get.op.found);
    sim_disk_set_capacity(sim_cluster_disk(r.c, leader), total);
    buf_free(&call.reply);
    sim_cluster_free(r.c);
}

/* Returns the node that leads the region of a key. */
static unsigned leader_of(struct run *r, const char *key)
{
    uint8_t row[8] = { 0, 0, 0, 1 }; /* the id of the namespace "default"; the key follows */
    struct region_info info;
    CHECK(4 + strlen(key) <= sizeof row);
    memcpy(row + 4, key, strlen(key));
    for (unsigned ms = 0;; ms++) {
        unsigned i = ms % NODES;
        CHECK(ms < 60000);
        if (region_info_at(node_regions(sim_cluster_node(r->c, i)),
                           bytes_from(row, 4 + strlen(key)), &info) == ERR_OK &&
            info.leads)
            return i;
        sim_cluster_run(r->c, MS);
    }
}

/* A backup keeps old versions of rows, which cost disk space. A store whose disk becomes nearly full refuses writes, so
 * it must end the backup to free this space. It must not end a backup that begins while the disk is full: such a backup
 * needs hardly any more space. */
TEST(store_ends_a_backup_when_its_disk_becomes_full)
{
    struct run r = start(/* seed */ 8);
    struct buf body = { 0 }, begin = { 0 };
    struct found found = { 0 }, later = { 0 };
    struct err e = { 0 };
    uint64_t available, total;
    unsigned node = leader_of(&r, "a");
    CHECK_EQ(ask(&r, node, NET_BACKUP_BEGIN, &body, &begin), ERR_OK);
    CHECK_OK(env_disk_free(sim_world_env(sim_cluster_world(r.c, node)), "/store", &available,
                           &total, &e),
             e);
    /* now 97 % of the disk is in use */
    sim_disk_set_capacity(sim_cluster_disk(r.c, node), (total - available) * 100 / 97);
    sim_cluster_run(r.c, 3 * SECOND);
    CHECK_EQ(read_all(&r, buf_bytes(&begin), &found), ERR_NOT_FOUND);
    /* a second backup begins while the disk is full, and can be read */
    CHECK_EQ(ask(&r, node, NET_BACKUP_BEGIN, &body, &begin), ERR_OK);
    sim_cluster_run(r.c, 3 * SECOND);
    CHECK_EQ(read_all(&r, buf_bytes(&begin), &later), ERR_OK);
    sim_disk_set_capacity(sim_cluster_disk(r.c, node), total);
    buf_free(&begin);
    sim_cluster_free(r.c);
}

/* The client may write the backup file to the disk of a store. It must leave the store's disk reserve free, or the
 * store would refuse writes. The stores may have different reserves, so the response must name the greatest one. */
TEST(backup_begins_with_the_greatest_disk_reserve_of_the_stores)
{
    struct run r = start(/* seed */ 9);
    struct buf body = { 0 }, begin = { 0 };
    struct err e = { 0 };
    struct pb_field f;
    uint64_t reserve_percent = 0;
    /* node 1 starts again with a greater reserve than the others */
    sim_cluster_keep_down(r.c, 1);
    sim_cluster_stop_gracefully(r.c, 1);
    sim_cluster_run(r.c, 10 * SECOND);
    sim_cluster_node_config(r.c, 1)->storage.disk_reserve_percent = 20;
    sim_cluster_allow_restart(r.c, 1);
    CHECK_OK(sim_cluster_start(r.c, 1, &e), e);
    sim_cluster_run(r.c, 10 * SECOND);
    CHECK_EQ(ask(&r, 0, NET_BACKUP_BEGIN, &body, &begin), ERR_OK);
    for (struct bytes in = buf_bytes(&begin); pb_next(&in, &f);)
        if (f.number == 8) /* disk_reserve_percent */
            reserve_percent = f.value;
    CHECK_EQ(reserve_percent, 20);
    buf_free(&begin);
    sim_cluster_free(r.c);
}

/* One store applies its writes so slowly that no backup can begin. Until the backup fails, writes to other stores may
 * wait only briefly. */
TEST(writes_do_not_wait_again_and_again_for_a_store_that_applies_slowly)
{
    struct run r = start(/* seed */ 5);
    /* "a" and "z" get different regions, with different leaders */
    static const uint8_t middle[] = { 0, 0, 0, 1, 'm' };
    CHECK(replicas_split_at(r.c, bytes_from(middle, sizeof middle)));
    sim_cluster_run(r.c, 2 * SECOND);
    for (unsigned tries = 0; leader_of(&r, "a") == leader_of(&r, "z") && tries < 100; tries++) {
        (void)replicas_transfer_leader(r.c, leader_of(&r, "z"), &r.prng);
        sim_cluster_run(r.c, SECOND);
    }
    unsigned slow = leader_of(&r, "a");
    CHECK(slow != leader_of(&r, "z"));
    sim_world_set_lane_time(sim_cluster_world(r.c, slow), ENV_LANE_APPLY, 1500 * MS, 1500 * MS);
    /* The event loop applies small writes itself. This value is so large that it goes to the slow APPLY lane. */
    static uint8_t large[200000];
    struct putter slow_writers[2];
    for (unsigned i = 0; i < 2; i++)
        slow_writers[i] = (struct putter){ .client = 2 + i,
                                           .ns = 1,
                                           .key = i == 0 ? "a" : "b",
                                           .value = bytes_from(large, sizeof large) };
    struct putter fast_writer = { .client = 1, .ns = 1, .key = "z", .value = BYTES("v") };
    struct call call = { .ask = { .address = sim_cluster_address(r.c, leader_of(&r, "z")),
                                  .method = NET_BACKUP_BEGIN,
                                  .timeout_ns = 70 * SECOND,
                                  .done = call_ended } };
    uint64_t longest_wait_ns = 0;
    for (int ms = 0; !call.done; ms++) {
        if (ms == 2000) /* the slow store is busy by now */
            net_ask(sim_cluster_client_env(r.c, 0), &call.ask);
        /* the second writer begins 500 ms later, so that at any time one of the two waits for the slow lane */
        for (unsigned i = 0; i < 2 && ms >= (int)i * 500; i++)
            (void)put_again(&r, &slow_writers[i]);
        uint64_t waited = put_again(&r, &fast_writer);
        longest_wait_ns = waited > longest_wait_ns ? waited : longest_wait_ns;
        sim_cluster_run(r.c, MS);
    }
    CHECK_EQ(call.rc, ERR_UNAVAILABLE);
    CHECK(longest_wait_ns < 200 * MS);
    buf_free(&call.reply);
    /* a backup that is requested from the slow store itself fails too, and the response says why */
    call = (struct call){ .ask = { .address = sim_cluster_address(r.c, slow),
                                   .method = NET_BACKUP_BEGIN,
                                   .timeout_ns = 70 * SECOND,
                                   .done = call_ended } };
    net_ask(sim_cluster_client_env(r.c, 0), &call.ask);
    while (!call.done) {
        for (unsigned i = 0; i < 2; i++)
            (void)put_again(&r, &slow_writers[i]);
        sim_cluster_run(r.c, MS);
    }
    CHECK_EQ(call.rc, ERR_UNAVAILABLE);
    CHECK(memmem(call.reply.data, call.reply.len, "applies writes too slowly", 25) != NULL);
    buf_free(&call.reply);
    sim_cluster_free(r.c);
}

TEST_MAIN()
