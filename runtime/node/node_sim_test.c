/* A whole node in virtual time: two machines, a network, and a disk that loses what was not synced.
 *
 *   client's machine --frames--> node on engine_mem over a simulated disk
 *
 * The seed chooses the client's requests, what the crash destroys, and when the machine stops: before a certain write,
 * sync or rename on its disk. Then the node starts again, and the client checks that
 *
 *   - acknowledged writes are there
 *   - unanswered writes are complete or absent, and this does not change later
 *   - each compare-and-swap was done at most once
 *   - timestamps have grown, although the wall clock was set back by up to an hour */
#include "node/node.h"

#include "base/container.h"
#include "base/duration.h"
#include "base/prng.h"
#include "base/test.h"
#include "net/frame.h"
#include "net/rpc.h"
#include "sim_world/disk.h"
#include "sim_world/world.h"
#include "storage/engine_mem.h"
#include "base/pb.h"
#include "node_int.h"
#include "cluster/run_operators.h"

enum { STAMPS = 3 }; /* timestamps that an OP_TSO requests */
enum { KEYS = 12, OPS = 80, ROUNDS = 4, SEEDS = 10 };

/* ---- A client on the wire ----------------------------------------------------------------- */

struct op {
    enum { OP_NONE, OP_PUT, OP_DELETE, OP_CAS, OP_GET, OP_CAS_GET, OP_TSO } kind;
    unsigned key;
    uint64_t number; /* value of the write; 0: a delete or a read */
    uint64_t id;     /* of the request */
    bool answered;
    unsigned code;
    bool found;
    uint64_t value_read, version, first_stamp; /* from the response */
};

struct client {
    struct env *env;
    struct env_connect connect;
    struct env_stream *stream;
    struct buf in;
    uint64_t next_id;
    bool hello_answered, disconnected;
    struct op ops[OPS];
    unsigned count;
};

static uint64_t first_seed = 1, seeds = SEEDS; /* set by main() with --seeds FIRST COUNT */

static struct env_room client_room(void *user, size_t suggested)
{
    struct client *c = user;
    (void)suggested;
    return (struct env_room){ buf_reserve(&c->in, 4096), 4096 };
}

static void read_status(struct bytes in, unsigned *code, uint64_t *version)
{
    struct pb_field f, inner;
    *code = 0;
    while (pb_next(&in, &f)) {
        if (f.number == 1 && f.type == PB_VARINT)
            *code = (unsigned)f.value;
        if (f.number == 3 && f.type == PB_BYTES) /* Conflict: current_version 1 */
            while (pb_next(&f.bytes, &inner))
                if (inner.number == 1)
                    *version = inner.value;
    }
    CHECK_EQ(in.len, 0);
}

/* Decodes the response to `op` into its fields. What field 2 means depends on the kind of the request. */
static void read_answer(struct op *op, struct bytes in)
{
    struct pb_field f;
    struct bytes value = { 0 };
    CHECK(!op->answered);
    op->answered = true;
    while (pb_next(&in, &f)) {
        if (f.number == 1)
            read_status(f.bytes, &op->code, &op->version);
        else if (op->kind == OP_TSO && f.number == 2)
            op->first_stamp = f.value;
        else if (op->kind == OP_CAS && f.number == 2)
            op->version = f.value;
        else if ((op->kind == OP_GET || op->kind == OP_CAS_GET) && f.number == 2)
            op->found = f.value;
        else if (op->kind == OP_CAS_GET && f.number == 3)
            op->version = f.value;
        else if (f.type == PB_BYTES)
            value = f.bytes;
    }
    CHECK_EQ(in.len, 0);
    if (op->found) {
        CHECK_EQ(value.len, 8);
        memcpy(&op->value_read, value.data, 8);
    }
}

/* Handles the frames that have arrived completely. A response answers the request with its id. An error frame is the
 * node's last frame, and answers all unanswered requests. */
static void client_read(void *user, size_t len, err_t rc)
{
    struct client *c = user;
    (void)rc;
    if (len == 0) {
        c->disconnected = true;
        env_stream_close(c->stream);
        return;
    }
    c->in.len += len;
    size_t at = 0, size;
    struct net_frame f;
    while (net_frame_decode(bytes_from(c->in.data + at, c->in.len - at), NET_FRAME_MAX, &f,
                            &size) == ERR_OK) {
        at += size;
        if (f.kind == NET_FRAME_RESPONSE && f.method == NET_HELLO)
            c->hello_answered = true;
        for (unsigned i = 0; i < c->count; i++)
            if (f.kind == NET_FRAME_ERROR &&
                !c->ops[i].answered) { /* a final error frame: the request was not done */
                c->ops[i].answered = true;
                read_status(f.body, &c->ops[i].code, &c->ops[i].version);
            } else if (f.kind == NET_FRAME_RESPONSE && f.method != NET_HELLO &&
                       c->ops[i].id == f.request_id)
                read_answer(&c->ops[i], f.body);
    }
    memmove(c->in.data, c->in.data + at, c->in.len - at);
    c->in.len -= at;
}

static void client_closed(void *user)
{
    struct client *c = user;
    c->disconnected = true;
    c->stream = NULL;
}

static const struct env_stream_ops client_ops = { client_room, client_read, client_closed };

struct sent {
    struct env_write write;
    struct buf bytes;
};

static void sent_done(struct env_write *write, err_t rc)
{
    struct sent *s = container_of(write, struct sent, write);
    (void)rc;
    buf_free(&s->bytes);
    free(s);
}

static uint64_t client_send(struct client *c, uint16_t method, struct buf *body)
{
    struct sent *s = calloc(1, sizeof *s);
    struct net_frame f = { .kind = NET_FRAME_REQUEST,
                           .method = method,
                           .request_id = ++c->next_id,
                           .body = buf_bytes(body) };
    CHECK_EQ(net_frame_append(&s->bytes, &f), ERR_OK);
    buf_free(body);
    s->write.done = sent_done;
    struct bytes iov = buf_bytes(&s->bytes);
    env_stream_write(c->stream, &iov, 1, &s->write);
    return f.request_id;
}

static void client_connected(struct env_connect *connect, err_t rc, struct env_stream *stream)
{
    struct client *c = container_of(connect, struct client, connect);
    if (rc != ERR_OK) {
        c->disconnected = true;
        return;
    }
    struct buf body = { 0 };
    c->stream = stream;
    env_stream_start(stream, &client_ops, c);
    pb_append_u64(&body, 1, 1); /* protocol_min, protocol_max */
    pb_append_u64(&body, 2, 1);
    (void)client_send(c, NET_HELLO, &body);
}

/* Sends a request, and returns its entry in c->ops. `what.version`: the version that an OP_CAS expects. */
static struct op *client_ask(struct client *c, struct op what)
{
    static const uint16_t methods[] = {
        [OP_PUT] = NET_RAW_PUT, [OP_DELETE] = NET_RAW_DELETE, [OP_CAS] = NET_CAS,
        [OP_GET] = NET_RAW_GET, [OP_CAS_GET] = NET_CAS_GET,   [OP_TSO] = NET_GET_TSO,
    };
    struct buf body = { 0 };
    char key[8];
    snprintf(key, sizeof key, "k%02u", what.key);
    struct bytes value = bytes_from(&what.number, 8);
    if (what.kind == OP_TSO) {
        pb_append_u64(&body, /* count */ 1, STAMPS);
    } else {
        pb_append_u64(&body, /* namespace */ 2, 1); /* 1 is the namespace "default" */
        pb_append_bytes(&body, /* key */ 3, BYTES(key));
    }
    if (what.kind == OP_PUT)
        pb_append_bytes(&body, /* value */ 4, value);
    if (what.kind == OP_CAS) {
        pb_append_u64(&body, /* expected version */ 4, what.version);
        pb_append_bytes(&body, /* value */ 5, value);
    }
    CHECK(c->count < OPS);
    struct op *op = &c->ops[c->count++];
    *op = what;
    op->version = 0;
    op->id = client_send(c, methods[what.kind], &body);
    return op;
}

/* ---- The expected state ------------------------------------------------------------------- */

struct key {
    /* the raw key has the value `raw_value`, or after an unanswered write perhaps `raw_maybe` */
    uint64_t raw_value, raw_maybe;
    bool raw_is_doubtful; /* `raw_maybe` is possible */
    /* the versioned key has this version and the value `cas_value`; after an unanswered write perhaps the next version
     * and `cas_maybe` */
    uint64_t version, cas_value, cas_maybe;
    bool cas_is_doubtful;       /* `cas_maybe` is possible */
    struct op *raw_op, *cas_op; /* the last request, until its result is known */
};

struct run {
    uint64_t seed;
    struct prng prng;
    struct sim_disk *disk;
    struct sim_world *home, *machine; /* the client's machine; the node's machine */
    struct config config;
    struct node_options options;
    struct node *node;
    enum node_exit exit_code;
    bool stopped;
    struct client *client;
    struct key keys[KEYS];
    bool has_store;       /* the disk has the data directory */
    uint64_t last_number; /* value of the last write */
    uint64_t last_stamp;
    unsigned acknowledged, unanswered, crashes;
};

static void run_stopped(void *user, enum node_exit code)
{
    struct run *r = user;
    r->stopped = true;
    r->exit_code = code;
}

/* Starts the node on a new machine with the same disk. */
static void run_boot(struct run *r)
{
    struct err e = { 0 };
    enum node_exit code;
    r->machine = sim_world_add(r->home, r->disk);
    r->options.env = sim_world_env(r->machine);
    r->stopped = false;
    /* Sets the wall clock back by an hour, half an hour, or not at all. */
    sim_world_step_wall(r->machine, -(int64_t)(prng_below(&r->prng, 3) * 1800 * SECOND));
    if (!r->has_store)
        CHECK_OK(node_init(&r->options, &e), e);
    r->has_store = true;
    CHECK_OK(node_open(&r->options, &r->node, &code, &e), e);
}

static bool turn(struct run *r)
{
    return sim_world_turn(r->home);
}

static void run_connect(struct run *r)
{
    struct err e = { 0 };
    r->client = calloc(1, sizeof *r->client);
    r->client->env = sim_world_env(r->home);
    r->client->connect.done = client_connected;
    CHECK_OK(env_connect(r->client->env, node_address(r->node), &r->client->connect, &e), e);
    for (int i = 0; i < 100000 && !r->client->hello_answered; i++)
        CHECK(turn(r) && !r->client->disconnected);
    CHECK(r->client->hello_answered);
}

static void run_disconnect(struct run *r)
{
    struct client *c = r->client;
    if (c->stream != NULL)
        env_stream_close(c->stream);
    for (int i = 0; i < 100000 && c->stream != NULL; i++)
        CHECK(turn(r));
    CHECK(c->stream == NULL);
    buf_free(&c->in);
    free(c);
    r->client = NULL;
}

static void wait_for_success(struct run *r, const struct op *op)
{
    for (int i = 0; i < 1000000 && !op->answered; i++)
        CHECK(turn(r) && !r->client->disconnected);
    CHECK(op->answered);
    CHECK_EQ(op->code, 0);
}

/* Checks after a restart that every key has one of its possible values, and expects that value from now on. Also checks
 * that timestamps have grown. */
static void run_check_values(struct run *r)
{
    run_connect(r);
    for (unsigned i = 0; i < KEYS; i++) {
        struct key *k = &r->keys[i];
        struct op *op = client_ask(r->client, (struct op){ .kind = OP_GET, .key = i });
        wait_for_success(r, op);
        if (op->value_read != k->raw_value &&
            !(k->raw_is_doubtful && op->value_read == k->raw_maybe))
            fail_msg("seed %llu: key %u has %llu, not %llu (or %llu)", (unsigned long long)r->seed,
                     i, (unsigned long long)op->value_read, (unsigned long long)k->raw_value,
                     (unsigned long long)k->raw_maybe);
        k->raw_value = op->value_read;
        k->raw_is_doubtful = false;
        op = client_ask(r->client, (struct op){ .kind = OP_CAS_GET, .key = i });
        wait_for_success(r, op);
        bool is_old = op->version == k->version && op->value_read == k->cas_value,
             is_new = k->cas_is_doubtful && op->version == k->version + 1 &&
                      op->value_read == k->cas_maybe;
        if (!is_old && !is_new)
            fail_msg("seed %llu: versioned key %u has version %llu, not %llu%s",
                     (unsigned long long)r->seed, i, (unsigned long long)op->version,
                     (unsigned long long)k->version, k->cas_is_doubtful ? " or the next" : "");
        k->version = op->version;
        k->cas_value = op->value_read;
        k->cas_is_doubtful = false;
    }
    struct op *op = client_ask(r->client, (struct op){ .kind = OP_TSO });
    wait_for_success(r, op);
    CHECK(op->first_stamp > r->last_stamp);
    r->last_stamp = op->first_stamp + STAMPS - 1;
    run_disconnect(r);
}

/* Updates the expected state after a write. If there was no response, both the old and the new value are possible. */
static void update_expected_raw(struct run *r, struct key *k)
{
    struct op *op = k->raw_op;
    k->raw_op = NULL;
    if (op == NULL)
        return;
    if (op->answered && op->code == 0) {
        k->raw_value = op->number;
        r->acknowledged++;
    } else if (!op->answered || op->code == ERR_UNDETERMINED) {
        k->raw_maybe = op->number;
        k->raw_is_doubtful = true;
        r->unanswered++;
    }
}

/* Does the same as update_expected_raw() for a versioned write. */
static void update_expected_cas(struct run *r, struct key *k)
{
    struct op *op = k->cas_op;
    k->cas_op = NULL;
    if (op == NULL)
        return;
    CHECK(op->code != ERR_CONFLICT); /* only this client writes the key */
    if (op->answered && op->code == 0) {
        CHECK_EQ(op->version, k->version + 1);
        k->version = op->version;
        k->cas_value = op->number;
        r->acknowledged++;
    } else if (!op->answered || op->code == ERR_UNDETERMINED) {
        k->cas_maybe = op->number;
        k->cas_is_doubtful = true;
        r->unanswered++;
    }
}

/* Writes a random key, unless its last write is unanswered. */
static void start_random_write(struct run *r)
{
    unsigned i = (unsigned)prng_below(&r->prng, KEYS);
    struct key *k = &r->keys[i];
    if (prng_chance(&r->prng, 1, 2)) {
        if (k->cas_op != NULL && !k->cas_op->answered)
            return;
        update_expected_cas(r, k);
        k->cas_op = client_ask(r->client, (struct op){ .kind = OP_CAS,
                                                       .key = i,
                                                       .version = k->version,
                                                       .number = ++r->last_number });
        return;
    }
    if (k->raw_op != NULL && !k->raw_op->answered)
        return;
    update_expected_raw(r, k);
    bool delete = prng_chance(&r->prng, 1, 4);
    k->raw_op = client_ask(r->client, (struct op){ .kind = delete ? OP_DELETE : OP_PUT,
                                                   .key = i,
                                                   .number = delete ? 0 : ++r->last_number });
}

/* Writes until the machine stops, which happens before a random operation of its disk. */
static void run_write(struct run *r)
{
    run_connect(r);
    sim_disk_stop_at(r->disk, sim_disk_effects(r->disk) + prng_range(&r->prng, 1, 60));
    struct client *c = r->client;
    while (!c->disconnected && !sim_world_crashed(r->machine) && !r->stopped) {
        if (c->count < OPS && prng_chance(&r->prng, 1, 3))
            start_random_write(r);
        if (!turn(r))
            break;
        /* After the last request, the disk may never get to the operation at which it stops. So leave the loop anyway,
         * with a chance of about 1 in 7 in each iteration. */
        if (c->count == OPS && sim_world_true_now(r->machine) % 7 == 0)
            break;
    }
}

/* Crashes the machine, and updates the expected state. */
static void run_crash(struct run *r)
{
    static const enum sim_crash kinds[] = { SIM_CRASH_RANDOM, SIM_CRASH_KILL, SIM_CRASH_LOSE,
                                            SIM_CRASH_SECTORS, SIM_CRASH_PREFIX };
    sim_world_crash(r->machine, kinds[prng_below(&r->prng, 5)]);
    /* responses may still be on their way */
    for (int i = 0; i < 1000 && !r->client->disconnected; i++)
        if (!turn(r))
            break;
    for (unsigned i = 0; i < KEYS; i++) {
        update_expected_raw(r, &r->keys[i]);
        update_expected_cas(r, &r->keys[i]);
    }
    run_disconnect(r);
    node_abandon(r->node);
    sim_world_close(r->machine);
    r->crashes++;
}

static struct run *run_new(uint64_t seed)
{
    struct run *r = calloc(1, sizeof *r);
    r->seed = seed;
    prng_seed(&r->prng, seed);
    r->disk = sim_disk_new(seed);
    r->home = sim_world_new(seed, NULL);
    config_defaults(&r->config);
    strcpy(r->config.data_dir, "/store");
    strcpy(r->config.address, "127.0.0.1:7700");
    r->config.http.address[0] = 0;
    r->config.storage.segment_bytes = 256 << 10;
    /* a small one, because simulated disks are in memory */
    r->config.storage.ballast_bytes = 8 << 10;
    r->options = (struct node_options){ .engine = &engine_mem,
                                        .config = &r->config,
                                        .version = "test",
                                        .memtable_bytes = 1 << 10,
                                        .without_scripts = true,
                                        .stopped = run_stopped,
                                        .user = r };
    return r;
}

static void run_free(struct run *r)
{
    sim_world_close(r->home);
    sim_disk_free(r->disk);
    free(r);
}

TEST(node_survives_crashes_at_random_disk_operations)
{
    unsigned acknowledged = 0, unanswered = 0;
    for (uint64_t seed = first_seed; seed < first_seed + seeds; seed++) {
        struct run *r = run_new(seed);
        for (int round = 0; round < ROUNDS; round++) {
            run_boot(r);
            run_check_values(r);
            run_write(r);
            run_crash(r);
        }
        run_boot(r);
        run_check_values(r);
        /* The first check has seen whether each unanswered write took effect. A second check must see the same. */
        run_check_values(r);
        node_close(r->node);
        sim_world_close(r->machine);
        acknowledged += r->acknowledged;
        unanswered += r->unanswered;
        run_free(r);
    }
    print_message("%u acknowledged, %u cut off, %u crashes\n", acknowledged, unanswered,
                  (unsigned)seeds * ROUNDS);
    CHECK(acknowledged > seeds * 20); /* with fewer writes the test would prove nothing */
    CHECK(unanswered > seeds);
}

TEST(node_timestamps_grow_across_restarts_and_a_clock_set_back_by_an_hour)
{
    struct run *r = run_new(/* seed */ 77);
    uint64_t last = 0;
    for (int round = 0; round < 8; round++) {
        run_boot(r);
        run_connect(r);
        for (int i = 0; i < 20; i++) {
            struct op *op = client_ask(r->client, (struct op){ .kind = OP_TSO });
            wait_for_success(r, op);
            CHECK(op->first_stamp > last);
            last = op->first_stamp + STAMPS - 1;
            if (i == 10)
                sim_world_step_wall(r->machine, -(int64_t)(3600 * SECOND));
        }
        run_disconnect(r);
        if (round % 2 == 0) { /* crashes and clean stops alternate */
            sim_world_crash(r->machine, SIM_CRASH_LOSE);
            node_abandon(r->node);
        } else {
            node_close(r->node);
        }
        sim_world_close(r->machine);
    }
    run_free(r);
}

TEST(node_answers_running_requests_before_it_exits)
{
    struct run *r = run_new(/* seed */ 78);
    run_boot(r);
    run_connect(r);
    for (unsigned i = 0; i < KEYS; i++) {
        r->keys[i].raw_op = client_ask(
            r->client, (struct op){ .kind = OP_PUT, .key = i, .number = ++r->last_number });
        if (i == KEYS / 2)
            /* so that some requests are done and others still run */
            wait_for_success(r, r->keys[i].raw_op);
    }
    for (int i = 0; i < 3; i++)
        CHECK(turn(r));
    CHECK(!r->keys[KEYS - 1].raw_op->answered);
    node_stop_gracefully(r->node);
    for (int i = 0; i < 1000000 && !r->stopped; i++)
        CHECK(turn(r));
    CHECK(r->stopped);
    CHECK_EQ(r->exit_code, NODE_EXIT_CLEAN);
    for (int i = 0; i < 1000 && !r->client->disconnected; i++)
        turn(r);
    for (unsigned i = 0; i < KEYS; i++) {
        CHECK(r->keys[i].raw_op->answered); /* no result is unknown: each was done or refused */
        CHECK(r->keys[i].raw_op->code == 0 || r->keys[i].raw_op->code == ERR_UNAVAILABLE);
        update_expected_raw(r, &r->keys[i]);
    }
    CHECK(r->acknowledged > 0);
    run_disconnect(r);
    node_close(r->node);
    sim_world_close(r->machine);
    /* after a restart the acknowledged writes are there, and the refused ones are not */
    run_boot(r);
    run_check_values(r);
    node_close(r->node);
    sim_world_close(r->machine);
    run_free(r);
}

TEST(node_says_that_it_must_exit_when_a_sync_fails)
{
    struct run *r = run_new(/* seed */ 79);
    run_boot(r);
    run_connect(r);
    struct op *op = client_ask(r->client, (struct op){ .kind = OP_PUT, .key = 1, .number = 8 });
    /* When the write is acknowledged, everything that the start has written is synced. So the sync that fails below is
     * that of the next write. */
    for (int i = 0; i < 100000 && !op->answered; i++)
        CHECK(turn(r));
    CHECK_EQ(op->code, ERR_OK);
    sim_disk_plan_fault(r->disk, SIM_FAULT_SYNC, "wal", /* nth */ 1);
    op = client_ask(r->client, (struct op){ .kind = OP_PUT, .key = 1, .number = 9 });
    for (int i = 0; i < 100000 && !(r->stopped && op->answered); i++)
        CHECK(turn(r));
    CHECK_EQ(r->exit_code, NODE_EXIT_WRITE_ERROR);
    CHECK_EQ(op->code, ERR_UNDETERMINED);
    run_disconnect(r);
    node_close(r->node);
    sim_world_close(r->machine);
    /* the next start finds the file PANIC */
    struct err e = { 0 };
    enum node_exit code;
    r->machine = sim_world_add(r->home, r->disk);
    r->options.env = sim_world_env(r->machine);
    CHECK_EQ(node_open(&r->options, &r->node, &code, &e), ERR_PANIC_MARK);
    CHECK_EQ(code, NODE_EXIT_STORE);
    r->config.accept_panic = true; /* an administrator has accepted the damage */
    CHECK_OK(node_open(&r->options, &r->node, &code, &e), e);
    node_close(r->node);
    sim_world_close(r->machine);
    run_free(r);
}

/* Only `flotilla init` reads init.store_id from the config. Later all machines may have the same config, so the store's
 * id comes from its directory. */
TEST(node_announces_the_address_of_the_store_that_its_directory_has)
{
    struct run *r = run_new(/* seed */ 81);
    struct config *c = &r->config;
    strcpy(c->address, "0.0.0.0:7700");
    memset(c->init.cluster_id, 'a', 32);
    c->allow_remote = true;
    c->cluster.count = 2;
    c->cluster.stores[0] = (struct config_store){ .id = 1, .address = "10.0.0.1:7700" };
    c->cluster.stores[1] = (struct config_store){ .id = 2, .address = "10.0.0.2:7700" };
    c->init.store_id = 2;
    run_boot(r);
    CHECK_STR(r->node->advertised, "10.0.0.2:7700");
    node_close(r->node);
    sim_world_close(r->machine);
    c->init.store_id = 1; /* the directory is still that of store 2 */
    run_boot(r);
    CHECK_STR(r->node->advertised, "10.0.0.2:7700");
    node_close(r->node);
    sim_world_close(r->machine);
    run_free(r);
}

TEST(node_refuses_a_directory_without_a_store)
{
    struct run *r = run_new(/* seed */ 80);
    struct err e = { 0 };
    enum node_exit code;
    r->machine = sim_world_add(r->home, r->disk);
    r->options.env = sim_world_env(r->machine);
    CHECK_EQ(node_open(&r->options, &r->node, &code, &e), ERR_NOT_FOUND);
    CHECK_EQ(code, NODE_EXIT_STORE);
    CHECK_CONTAINS(e.msg, "init");
    sim_world_close(r->machine);
    run_free(r);
}

/* After a shortage (no descriptor, no inode, a full disk) a service manager should restart the node. NODE_EXIT_STORE
 * would prevent this, so the node must end with another code. */
TEST(node_that_cannot_start_for_a_shortage_may_be_restarted)
{
    static const enum sim_fault shortages[] = { SIM_FAULT_DESCRIPTOR, SIM_FAULT_INODE,
                                                SIM_FAULT_FULL };
    struct run *r = run_new(/* seed */ 81);
    unsigned refused = 0;
    run_boot(r);
    node_close(r->node);
    sim_world_close(r->machine);
    for (unsigned i = 0; i < sizeof shortages / sizeof shortages[0]; i++) {
        uint64_t faults_so_far = 0;
        /* Each iteration starts the node, and injects the fault into the nth disk call that can have it. The loop ends
         * when no fault was injected, because a start makes fewer than `nth` such calls. */
        for (uint64_t nth = 1; sim_disk_fault_count(r->disk, shortages[i]) == faults_so_far;
             nth++, faults_so_far++) {
            struct err e = { 0 };
            enum node_exit code = NODE_EXIT_CLEAN;
            r->machine = sim_world_add(r->home, r->disk);
            r->options.env = sim_world_env(r->machine);
            sim_disk_plan_fault(r->disk, shortages[i], "/store", nth);
            if (node_open(&r->options, &r->node, &code, &e) == ERR_OK) {
                node_close(r->node);
            } else {
                CHECK(code != NODE_EXIT_STORE);
                refused++;
            }
            sim_world_close(r->machine);
        }
    }
    CHECK(refused > 5);
    run_free(r);
}

struct test_case *test_cases;

/* Usage: node_sim_test [NAME], or node_sim_test --seeds FIRST COUNT, which `make test-deep` uses. */
int main(int argc, char **argv)
{
    if (argc == 4 && strcmp(argv[1], "--seeds") == 0) {
        /* runs only the test whose name contains "survives" */
        char name[] = "survives", *run[] = { argv[0], name, NULL };
        first_seed = strtoull(argv[2], NULL, 0);
        seeds = strtoull(argv[3], NULL, 0);
        return test_main(2, run);
    }
    return test_main(argc, argv);
}
