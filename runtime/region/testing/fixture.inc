/* Stores and a network between them, in virtual time, for the tests of this folder.
 *
 *   machine 1 --batches--> machine 2        a batch takes some time, and is lost while a machine is isolated
 *        \------> machine 3 <----/          a crash loses what the disk had not synced
 *
 * The first MEMBERS machines begin with region 1. The others have no region at first. */
#pragma once

#include "region/confirm.h"
#include "region/meta.h"
#include "region/message.h"
#include "region/region.h"

#include "base/container.h"
#include "base/duration.h"
#include "base/list.h"
#include "base/pb.h"
#include "base/prng.h"
#include "base/test.h"
#include "sim_world/disk.h"
#include "sim_world/world.h"
#include "storage/engine_mem.h"

/* MEMBERS: machines that begin with region 1; MACHINES: the most machines of a cluster */
enum { MEMBERS = 3, MACHINES = 5 };

struct cluster;
struct machine {
    const struct engine_ops *engine; /* NULL: engine_mem */
    struct cluster *cluster;
    uint64_t id;
    struct sim_disk *disk;
    struct sim_world *world; /* NULL: down */
    struct env *env;
    struct storage *store;
    struct region_store *regions;
    struct env_timer kick;  /* wakes the event loop after a request */
    bool isolated;          /* batches from and to this machine are lost */
    bool dead;              /* it has crashed: errors of jobs in its lanes are expected */
    uint32_t segment_bytes; /* size of its log segments; 0: that of store_config() */
    uint32_t hlc_window_ms; /* as in region_config; 0: 500 */
    /* Speed at which messages from all other machines arrive; 0: without a limit. */
    uint64_t bytes_per_s;
    /* with `bytes_per_s`: env_now() at which the last message will have arrived */
    uint64_t busy_until;
    uint64_t distance_ns; /* is added to the delay of each message from or to this machine */
    bool is_far;          /* the others measure a long round trip to it; messages take no longer */
};

struct cluster {
    struct machine machines[MACHINES];
    unsigned count;
    uint64_t behind_max;                   /* as in region_config; 0: the default */
    bool lost[MACHINES + 1][MACHINES + 1]; /* [a][b]: messages from a to b are lost */
    /* messages arrive in the order in which they were sent */
    bool in_order;
    uint64_t withheld;   /* batches that offer a snapshot of this region are lost; 0: none */
    uint64_t unreported; /* batches that report a removal from this region are lost; 0: none */
    uint64_t sent_bytes; /* of all batches that were not lost at once */
    struct prng prng;
    uint64_t seed;
    struct list on_the_way; /* struct parcel: batches that were sent and have not arrived */
};

/* ---- The wire ----------------------------------------------------------------------------- */

struct parcel {
    struct list node;
    struct env_timer timer;
    struct cluster *cluster;
    uint64_t from, to;
    struct buf body;
};

static inline struct machine *machine(struct cluster *c, uint64_t id)
{
    return &c->machines[id - 1];
}

/* Delivers a batch, unless one of the two machines is isolated or the receiver is down. */
static inline void arrive(struct env_timer *timer)
{
    struct parcel *p = container_of(timer, struct parcel, timer);
    struct machine *from = machine(p->cluster, p->from), *to = machine(p->cluster, p->to);
    struct err e = { 0 };
    if (to->regions != NULL && !to->isolated && !from->isolated)
        CHECK_OK(region_store_receive(to->regions, p->from, buf_bytes(&p->body), &e), e);
    list_remove(&p->node);
    buf_free(&p->body);
    free(p);
}

/* Returns the delay of a message of `len` bytes to a machine with a slow connection, where messages arrive one after
 * the other. */
static inline uint64_t slow_delay(struct machine *to, size_t len)
{
    uint64_t now = env_now(to->env);
    to->busy_until = (to->busy_until > now ? to->busy_until : now) + len * SECOND / to->bytes_per_s;
    return to->busy_until - now;
}

/* Returns true if the batch has a message of this type about the region. `region` 0: returns false. */
static inline bool has_message(const struct buf *body, uint64_t region, int type)
{
    if (region == 0)
        return false;
    struct region_batch_reader reader = { 0 };
    struct region_message m;
    struct err e = { 0 };
    bool found = false;
    CHECK_OK(region_batch_open(&reader, buf_bytes(body), &e), e);
    while (!found && region_batch_next(&reader, &m, &e) == ERR_OK)
        found = m.region_id == region && m.raft.type == type;
    region_batch_reader_free(&reader);
    return found;
}

/* Sends a batch, which arrives after a delay. The timer for this delay belongs to the receiver's world, so a batch to a
 * machine that crashes is lost. */
static inline void transport_send(void *user, uint64_t store, struct buf *body)
{
    struct machine *m = user;
    struct machine *to = machine(m->cluster, store);
    /* a batch is handled when all of it has arrived, so this heartbeat would wait for data */
    CHECK(!has_message(body, 1, RAFT_MSG_HEARTBEAT) || !has_message(body, 1, RAFT_MSG_APP));
    if (to->world == NULL || m->cluster->lost[m->id][store] ||
        has_message(body, m->cluster->withheld, RAFT_MSG_SNAP) ||
        has_message(body, m->cluster->unreported, REGION_MSG_REMOVED)) {
        buf_free(body);
        return;
    }
    struct parcel *p = calloc(1, sizeof *p);
    p->cluster = m->cluster;
    p->from = m->id;
    p->to = store;
    p->body = buf_take(body);
    p->timer.fire = arrive;
    list_push_back(&m->cluster->on_the_way, &p->node);
    uint64_t delay = to->bytes_per_s != 0   ? slow_delay(to, p->body.len)
                     : m->cluster->in_order ? MS / 2
                                            : prng_range(&m->cluster->prng, MS / 10, 2 * MS);
    m->cluster->sent_bytes += p->body.len;
    env_timer_start(to->env, &p->timer, delay + m->distance_ns + to->distance_ns);
}

/* Only a machine with a slow connection has a backlog. */
static inline struct region_link_load transport_load(void *user, uint64_t store)
{
    const struct machine *m = user, *to = machine(m->cluster, store);
    uint64_t now = env_now(m->env), late_ns = to->busy_until > now ? to->busy_until - now : 0;
    return to->bytes_per_s == 0 ? (struct region_link_load){ .carried = INT64_MAX }
                                : (struct region_link_load){ late_ns * to->bytes_per_s / SECOND,
                                                             to->bytes_per_s / 2 };
}

static inline uint64_t transport_round_trip(void *user, uint64_t store)
{
    return machine(((struct machine *)user)->cluster, store)->is_far ? 100 * MS : MS;
}

static inline bool transport_is_connected(void *user, uint64_t store)
{
    struct machine *m = user;
    return machine(m->cluster, store)->world != NULL;
}

/* ---- Machines ----------------------------------------------------------------------------- */

static inline void must_not_fail(void *user, err_t rc, const char *why)
{
    const struct machine *m = user;
    (void)rc;
    if (!m->dead)
        CHECK_STR(why, "");
}

static inline struct storage_config store_config(void)
{
    return (struct storage_config){ .path = "/store",
                                    .engine = &engine_mem,
                                    .engine_config = { .memtable_bytes = 64 << 10 },
                                    .segment_bytes = 1 << 20,
                                    .spare_segments = 1,
                                    .has_other_replicas = region_meta_has_other_replicas };
}

static inline struct storage_config machine_store_config(const struct machine *m)
{
    struct storage_config c = store_config();
    if (m->engine != NULL)
        c.engine = m->engine;
    if (m->segment_bytes != 0)
        c.segment_bytes = m->segment_bytes;
    return c;
}

/* Makes the data directory of a new store. Only the first MEMBERS machines begin with region 1. */
static inline void machine_format_disk(struct machine *m)
{
    static const uint64_t stores[MEMBERS] = { 1, 2, 3 };
    struct storage_config c = machine_store_config(m);
    struct storage_ident ident = { .cluster_id = { 1 }, .store_id = m->id, .incarnation = m->id };
    struct region_meta meta;
    struct buf bytes = { 0 };
    struct err e = { 0 };
    region_meta_first(&meta, stores, MEMBERS);
    CHECK_EQ(region_meta_encode(&meta, &bytes), ERR_OK);
    struct storage_first first = { .region = REGION_SYSTEM, .meta = buf_bytes(&bytes) };
    CHECK_OK(storage_init(m->env, &c, &ident, m->id <= MEMBERS ? &first : NULL, &e), e);
    region_meta_free(&meta);
    buf_free(&bytes);
}

/* Does nothing: the timer `kick` exists only to wake the event loop. */
static inline void kicked(struct env_timer *timer)
{
    (void)timer;
}

static inline void machine_open_store(struct machine *m)
{
    struct storage_config c = machine_store_config(m);
    struct err e = { 0 };
    CHECK_OK(storage_open(m->env, &c, &m->store, &e), e);
}

/* Tells the store which other stores the cluster has, as a node does. */
static inline void set_others(struct machine *m)
{
    uint64_t others[MACHINES];
    unsigned count = 0;
    for (unsigned i = 1; i <= m->cluster->count && count < REGION_OTHERS_MAX; i++)
        if (i != m->id)
            others[count++] = i;
    region_store_set_others(m->regions, others, count);
}

/* Opens the regions of the store. After an error the store is closed. */
static inline err_t machine_open_regions(struct machine *m, struct err *e)
{
    m->kick.fire = kicked;
    m->dead = false;
    struct region_config config = { .uncommitted_bytes_max = 16 << 20,
                                    .uncommitted_max = 10000,
                                    .busy_backoff_ms = 20,
                                    .reads_max = 1000,
                                    .apply_inline_bytes = 64 << 10,
                                    .samples = 16,
                                    .max_offset_ms = 500,
                                    .hlc_window_ms = m->hlc_window_ms != 0 ? m->hlc_window_ms : 500,
                                    .transport = { .send = transport_send,
                                                   .send_urgent = transport_send,
                                                   .load = transport_load,
                                                   .round_trip_ns = transport_round_trip,
                                                   .is_connected = transport_is_connected,
                                                   .user = m },
                                    .behind_max = m->cluster->behind_max,
                                    .path = "/store",
                                    .failed = must_not_fail,
                                    .user = m };
    err_t rc = region_store_open(m->env, NULL, m->store, &config, &m->regions, e);
    if (rc != ERR_OK) {
        storage_abandon(m->store);
        return rc;
    }
    set_others(m);
    return ERR_OK;
}

static inline err_t machine_try_open(struct machine *m, struct err *e)
{
    machine_open_store(m);
    return machine_open_regions(m, e);
}

static inline void machine_open(struct machine *m)
{
    struct err e = { 0 };
    CHECK_OK(machine_try_open(m, &e), e);
}

/* Starts the machine with its disk, but not the store. All machines share one virtual time. */
static inline void machine_boot(struct machine *m)
{
    struct machine *beside = NULL;
    for (unsigned i = 0; i < MACHINES; i++)
        if (m->cluster->machines[i].world != NULL)
            beside = &m->cluster->machines[i];
    m->world = beside == NULL ? sim_world_new(m->cluster->seed, m->disk)
                              : sim_world_add(beside->world, m->disk);
    m->env = sim_world_env(m->world);
}

static inline void machine_crash(struct machine *m, enum sim_crash how)
{
    env_timer_stop(m->env, &m->kick);
    m->dead = true;
    sim_world_crash(m->world, how);
    region_store_stop(m->regions, /* clean */ false);
    region_store_close(m->regions);
    storage_abandon(m->store);
    m->regions = NULL;
    sim_world_close(m->world);
    m->world = NULL;
}

/* Creates a cluster, and starts its `count` machines. `behind_max`: as in region_config; `segment_bytes`: as in struct
 * machine. */
static inline struct cluster *cluster_with_segments(uint64_t seed, unsigned count,
                                                    uint64_t behind_max, uint32_t segment_bytes)
{
    struct cluster *c = calloc(1, sizeof *c);
    c->seed = seed;
    list_init(&c->on_the_way);
    c->count = count;
    c->behind_max = behind_max;
    prng_seed(&c->prng, seed);
    for (unsigned i = 0; i < count; i++) {
        struct machine *m = &c->machines[i];
        *m = (struct machine){ .cluster = c,
                               .id = i + 1,
                               .disk = sim_disk_new(seed * 10 + i),
                               .segment_bytes = segment_bytes };
        machine_boot(m);
        machine_format_disk(m);
        machine_open(m);
    }
    return c;
}

static inline struct cluster *cluster_of(uint64_t seed, unsigned count, uint64_t behind_max)
{
    return cluster_with_segments(seed, count, behind_max, /* segment_bytes */ 0);
}

static inline struct cluster *cluster_new(uint64_t seed)
{
    return cluster_of(seed, MEMBERS, /* behind_max */ 0);
}

static inline struct machine *any_running(struct cluster *c)
{
    for (unsigned i = 0; i < c->count; i++)
        if (c->machines[i].world != NULL)
            return &c->machines[i];
    return NULL;
}

static inline void cluster_free(struct cluster *c)
{
    for (unsigned i = 0; i < c->count; i++) {
        struct machine *m = &c->machines[i];
        if (m->world != NULL) {
            region_store_stop(m->regions, /* clean */ true);
            region_store_close(m->regions);
            storage_close(m->store);
            env_timer_stop(m->env, &m->kick);
            sim_world_crash(m->world, SIM_CRASH_KILL);
        }
    }
    for (unsigned i = 0; i < c->count; i++) {
        sim_world_close(c->machines[i].world);
        sim_disk_free(c->machines[i].disk);
    }
    while (!list_empty(&c->on_the_way)) {
        struct parcel *p = container_of(list_pop_front(&c->on_the_way), struct parcel, node);
        buf_free(&p->body);
        free(p);
    }
    free(c);
}

static inline void run_for(struct cluster *c, uint64_t ns)
{
    sim_world_run_for(any_running(c)->world, ns);
}

/* Waits until a machine leads the region and may serve, and returns it. */
static inline struct machine *leader_of(struct cluster *c, uint64_t region)
{
    for (int i = 0; i < 300; i++) {
        for (unsigned k = 0; k < c->count; k++)
            if (c->machines[k].regions != NULL && !c->machines[k].isolated &&
                region_leads(c->machines[k].regions, region, NULL))
                return &c->machines[k];
        run_for(c, 100 * MS);
    }
    CHECK(false);
    return NULL;
}

static inline struct machine *leader(struct cluster *c)
{
    return leader_of(c, REGION_SYSTEM);
}

/* ---- Operations --------------------------------------------------------------------------- */

struct put {
    struct region_write write;
    struct command command;
    struct bytes body;
    uint8_t bytes[96];
    bool done;
    err_t rc; /* result of the command, if write.rc is ERR_OK */
    uint64_t version;
};

static inline void put_done(struct region_write *w)
{
    struct put *p = container_of(w, struct put, write);
    p->done = true;
    if (w->rc != ERR_OK)
        return;
    p->rc = region_write_result(w, 0)->rc;
    p->version = region_write_result(w, 0)->version;
}

/* Proposes a command. Its encoded form is in p->bytes, up to `end`. */
static inline void put_propose(struct machine *m, struct put *p, enum command_kind kind,
                               const uint8_t *end, uint64_t timeout_ns)
{
    struct err e = { 0 };
    p->body = bytes_from(p->bytes, (size_t)(end - p->bytes));
    CHECK_OK(command_decode(kind, p->body, &p->command, &e), e);
    p->write = (struct region_write){ .commands = &p->command,
                                      .bodies = &p->body,
                                      .count = 1,
                                      .deadline = env_now(m->env) + timeout_ns,
                                      .write_class = region_class_of(&p->command, 1),
                                      .done = put_done };
    region_propose(m->regions, &p->write);
    env_timer_start(m->env, &m->kick, 0);
}

/* Starts a raw put in namespace 1. Key and value must fit into p->bytes. */
static inline void put_start(struct machine *m, struct put *p, const char *key, const char *value,
                             uint64_t timeout_ns)
{
    uint8_t *at = p->bytes;
    memset(p, 0, sizeof *p);
    /* Protobuf: each tag is field number << 3 | wire type. Field 2 is the namespace, 3 the key, 4 the value. */
    *at++ = 2 << 3, *at++ = 1;
    *at++ = 3 << 3 | 2, *at++ = (uint8_t)strlen(key);
    at = memcpy(at, key, strlen(key)), at += strlen(key);
    *at++ = 4 << 3 | 2, *at++ = (uint8_t)strlen(value);
    at = memcpy(at, value, strlen(value)), at += strlen(value);
    put_propose(m, p, COMMAND_RAW_PUT, at, timeout_ns);
}

static inline void wait_for(struct cluster *c, const struct put *p)
{
    for (int i = 0; i < 2000 && !p->done; i++)
        run_for(c, 10 * MS);
    CHECK(p->done);
}

/* Writes a key, waits for the end of the write, and returns the result of the request. */
static inline err_t put_now(struct cluster *c, struct machine *m, const char *key,
                            const char *value)
{
    struct put p;
    put_start(m, &p, key, value, 10 * SECOND);
    wait_for(c, &p);
    return p.write.rc;
}

enum { CLIENT_ID = 4711 }; /* of exactly-once writes; any number */
/* Starts the exactly-once write `seq` of client CLIENT_ID. It is a compare-and-swap that expects `key` to have
 * version `from`. */
static inline void cas_start(struct machine *m, struct put *ret, const char *key, uint64_t from,
                             uint64_t seq)
{
    uint8_t *at = ret->bytes;
    memset(ret, 0, sizeof *ret);
    /* protobuf: a header with the client id and `seq`, namespace 1, the key, the expected version */
    pb_put_head(&at, 1, pb_fixed64_size(8, 1) + pb_fixed64_size(9, seq));
    pb_put_fixed64(&at, 8, CLIENT_ID);
    pb_put_fixed64(&at, 9, seq);
    pb_put_u64(&at, 2, 1);
    pb_put_bytes(&at, 3, BYTES(key));
    pb_put_u64(&at, 4, from);
    put_propose(m, ret, COMMAND_CAS, at, 10 * SECOND);
}

/* Writes a key with a step, as a namespace of the mode "txn" does, and waits. */
static inline void put_step(struct cluster *c, struct machine *m, const char *key,
                            size_t value_bytes)
{
    static const uint8_t zeros[20000];
    struct buf body = { 0 };
    struct put p = { .command = { .kind = COMMAND_RAW_PUT,
                                  .namespace_id = 1,
                                  .key = BYTES(key),
                                  .value = bytes_from(zeros, value_bytes) } };
    CHECK(value_bytes <= sizeof zeros);
    CHECK_EQ(
        command_to_txn(&p.command, /* retention_s */ 60, /* keeps_history */ false, &body, NULL),
        ERR_OK);
    p.body = buf_bytes(&body);
    p.write = (struct region_write){ .commands = &p.command,
                                     .bodies = &p.body,
                                     .count = 1,
                                     .deadline = env_now(m->env) + SECOND,
                                     .done = put_done };
    region_propose(m->regions, &p.write);
    env_timer_start(m->env, &m->kick, 0);
    wait_for(c, &p);
    CHECK(p.write.rc == ERR_OK && p.rc == ERR_OK);
    buf_free(&body);
}

/* Calls cas_start() and waits. Returns the status of the request. If that is ERR_OK, ret->rc and ret->version are the
 * result of the compare-and-swap. */
static inline err_t cas_now(struct cluster *c, struct machine *m, const char *key, uint64_t from,
                            uint64_t seq, struct put *ret)
{
    cas_start(m, ret, key, from, seq);
    wait_for(c, ret);
    return ret->write.rc;
}

/* Writes a value of `len` bytes to `key`. `body` must stay valid until the write is done. */
static inline void big_start_at(struct machine *m, struct put *p, struct buf *body, const char *key,
                                size_t len)
{
    struct err e = { 0 };
    uint8_t *value = calloc(1, len);
    memset(p, 0, sizeof *p);
    buf_clear(body);
    /* protobuf: namespace 1, the key, the value */
    pb_append_u64(body, 2, 1);
    pb_append_bytes(body, 3, BYTES(key));
    pb_append_bytes(body, 4, bytes_from(value, len));
    free(value);
    p->body = buf_bytes(body);
    CHECK_OK(command_decode(COMMAND_RAW_PUT, p->body, &p->command, &e), e);
    p->write = (struct region_write){ .commands = &p->command,
                                      .bodies = &p->body,
                                      .count = 1,
                                      .deadline = env_now(m->env) + 100 * SECOND,
                                      .done = put_done };
    region_propose(m->regions, &p->write);
    env_timer_start(m->env, &m->kick, 0);
}

static inline void big_start(struct machine *m, struct put *p, struct buf *body, size_t len)
{
    big_start_at(m, p, body, "big", len);
}

/* Writes a value of `len` bytes to the key "big", and checks that the write succeeds. */
static inline void put_big(struct cluster *c, struct machine *m, size_t len)
{
    struct put p;
    struct buf body = { 0 };
    big_start(m, &p, &body, len);
    wait_for(c, &p);
    CHECK_EQ(p.write.rc, ERR_OK);
    buf_free(&body);
}

struct get {
    struct region_read read;
    struct buf value;
    bool done;
};

static inline void get_done(struct region_read *q)
{
    container_of(q, struct get, read)->done = true;
}

/* Reads `key` on `m` with the options in `context`. Returns the value; "" if the key is absent, "?" if the read was
 * refused. The text is valid until the next call. */
static inline const char *get_in(struct cluster *c, struct machine *m, const char *key,
                                 struct region_context context)
{
    static char text[64];
    struct get g = { 0 };
    g.read = (struct region_read){ .context = context,
                                   .ns = 1,
                                   .key = BYTES(key),
                                   .value = &g.value,
                                   .deadline = env_now(m->env) + 10 * SECOND,
                                   .done = get_done };
    region_get(m->regions, &g.read);
    env_timer_start(m->env, &m->kick, 0);
    for (int i = 0; i < 2000 && !g.done; i++)
        run_for(c, 10 * MS);
    CHECK(g.done);
    snprintf(text, sizeof text, "%.*s", (int)g.value.len, (char *)g.value.data);
    buf_free(&g.value);
    return g.read.rc == ERR_OK || g.read.rc == ERR_NOT_FOUND ? text : "?";
}

static inline const char *get_now(struct cluster *c, struct machine *m, const char *key)
{
    return get_in(c, m, key, (struct region_context){ 0 });
}

/* Writes `count` keys: k0, k1, and so on. */
static inline void put_many(struct machine *m, int count)
{
    char key[16];
    for (int i = 0; i < count; i++) {
        struct put p;
        snprintf(key, sizeof key, "k%d", i);
        put_start(m, &p, key, "0123456789012345678901234567890", SECOND);
        while (!p.done)
            CHECK(sim_world_turn(m->world));
        CHECK_EQ(p.write.rc, ERR_OK);
    }
}
