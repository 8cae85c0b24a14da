/* Requests that wait must wait as long as they may and no longer, go on at once when they can, and say what they have
 * waited for. During faults any delay is right, so this load runs only after them.
 *
 * Leaders still change now and then. So a kind of request fails only if most of its tries go wrong. */
#include "side_int.h"

#include "base/hlc.h"
#include "base/must.h"
#include "decode/message.h"
#include "fields/kvrpc.h"
#include "fields/txnpb.h"
#include "proto/txnpb.h"
#include "region/region.h"
#include "sim_cluster/replicas.h"
#include "storage/command.h"
#include "txn/step.h"

#define KEY     "3~" /* both are between the groups of side_solo.c */
#define PRIMARY "1~"
enum { POLL_MS = 1000, ROUND_PAUSE_MS = 700, POLL_WAKE_MS = 30, LOCK_WAKE_MS = 2 };
enum { TRIES_MAX = 12, RIGHT_MIN = 3, WRONG_MAX = 6 };

enum way { POLL, WHOLE_POLL, GET, SCAN, PUT, DELETE, TRANSACTION, WAYS };
enum verdict { RIGHT, WRONG, UNKNOWN };

struct waits {
    struct side_load load;
    struct answer {
        err_t rc;
        uint64_t at, mark;
        bool names_region;
    } answers[2]; /* of the request that waits, and of a write beside it */
};

static void answered(struct side_load *load, size_t item, err_t rc, struct bytes response)
{
    struct bytes text =
        pb_last(pb_last(response, PB_RESPONSE_STATUS).bytes, PB_STATUS_MESSAGE).bytes;
    container_of(load, struct waits, load)->answers[item] = (struct answer){
        rc, sim_cluster_now(load->cluster), pb_last(response, PB_WATCH_RESPONSE_MARK).value,
        text.len > 0 && memmem(text.data, text.len, "waits for region ", 17) != NULL
    };
}

static void send(struct waits *s, enum way way, size_t item)
{
    static const enum sim_client_kind kinds[WAYS] = { [GET] = SIM_CLIENT_GET,
                                                      [SCAN] = SIM_CLIENT_SCAN,
                                                      [PUT] = SIM_CLIENT_PUT,
                                                      [DELETE] = SIM_CLIENT_DELETE };
    unsigned node = side_random_node(&s->load);
    struct buf body = { 0 };
    if (way == POLL || way == WHOLE_POLL) {
        PB_ENCODE(&body, PB(WatchRequest, .namespace_id = SIDE_NS_SOLO, .mark = s->answers[0].mark,
                            .wait_ms = POLL_MS, .key = PB_TEXT(way == POLL ? KEY : "0"),
                            .whole_range = way != POLL));
        pb_append_bytes(&body, PB_RAW_SCAN_REQUEST_END_KEY, BYTES(way == POLL ? KEY "~" : "6"));
        side_send(&s->load, node, NET_WATCH, &body, item, answered);
    } else if (way == TRANSACTION) {
        PbTxnWrite *w = PB(TxnWrite, .kind = TXN_WRITE_PUT, .key = PB_TEXT(KEY));
        PB_ENCODE(&body, PB(TxnRequest, .namespace_id = SIDE_NS_SOLO, .n_writes = 1, .writes = &w));
        side_send(&s->load, node, NET_TXN, &body, item, answered);
    } else {
        struct sim_client_op op = {
            .kind = kinds[way], .ns = SIDE_NS_SOLO, .key = BYTES(KEY), .end = BYTES(KEY "~")
        };
        side_send_op(&s->load, node, &op, NULL, item, answered);
    }
}

/* ---- Polls --------------------------------------------------------------------------------------------------- */

/* One region waits for at most a tenth of the retention. A whole range may pause between its rounds. */
static enum verdict try_poll(struct waits *s, enum way way)
{
    struct sim_cluster *c = s->load.cluster;
    struct answer *a = s->answers;
    uint64_t tenth_ms = s->load.all->retention_s * UINT64_C(100);
    uint64_t wait_ms = way == WHOLE_POLL || tenth_ms > POLL_MS ? POLL_MS : tenth_ms;
    uint64_t slack = (way == WHOLE_POLL ? ROUND_PAUSE_MS : POLL_WAKE_MS) * MS;
    a->mark = 0;
    send(s, way, 0);
    side_wait(&s->load);
    uint64_t due = sim_cluster_now(c) + wait_ms * MS;
    if (a->rc != ERR_OK)
        return UNKNOWN;
    send(s, way, 0);
    side_wait(&s->load);
    if (a->rc != ERR_OK)
        return UNKNOWN;
    if (a->at + POLL_WAKE_MS * MS < due || a->at > due + slack)
        return WRONG;
    send(s, way, 0);
    sim_cluster_run(c, POLL_WAKE_MS * MS);
    send(s, PUT, 1);
    side_wait(&s->load);
    return a[0].rc != ERR_OK || a[1].rc != ERR_OK ? UNKNOWN
           : a[0].at < a[1].at + slack            ? RIGHT
                                                  : WRONG;
}

/* ---- Locks --------------------------------------------------------------------------------------------------- */

static struct bytes encoded(const char *key, uint8_t room[16])
{
    uint8_t *at = room;
    put_u32_be(&at, SIDE_NS_SOLO);
    put_bytes(&at, BYTES(key));
    return bytes_from(room, (size_t)(at - room));
}

/* A step that is proposed on a node's own loop. */
struct step {
    struct waits *owner;
    struct region_store *regions;
    struct env_timer timer;
    struct region_write write;
};

static void propose(struct env_timer *timer)
{
    struct step *p = container_of(timer, struct step, timer);
    region_propose(p->regions, &p->write);
}

static void step_ended(struct region_write *w)
{
    struct waits *s = container_of(w, struct step, write)->owner;
    s->answers[1].rc = w->rc == ERR_OK ? region_write_result(w, 0)->rc : w->rc;
    s->answers[1].at = sim_cluster_now(s->load.cluster);
}

/* Locks or releases the key, as a slow attempt would. Returns false if that has failed. */
static bool take_step(struct waits *s, unsigned leader, enum txn_step_kind kind)
{
    struct sim_cluster *c = s->load.cluster;
    struct buf ops = { 0 }, room = { 0 };
    struct command command = { .namespace_id = SIDE_NS_SOLO };
    if (!sim_cluster_is_up(c, leader))
        return false;
    struct region_store *regions = node_regions(sim_cluster_node(c, leader));
    txn_put_op(&ops, &(struct txn_op){ .key = BYTES(KEY), .write = TXN_WRITE_DELETE });
    struct txn_step step = { .kind = kind,
                             .retention_s = s->load.all->retention_s,
                             .lock = { .attempt = 1,
                                       .deadline = region_hlc(regions) + hlc_pack(10000, 0),
                                       .primary = BYTES(PRIMARY) },
                             .ops = buf_bytes(&ops) };
    must(command_make_txn(&command, &step, &room, NULL));
    struct bytes body = buf_bytes(&room);
    struct step p = { s,
                      regions,
                      { .fire = propose },
                      { .commands = &command,
                        .bodies = &body,
                        .count = 1,
                        .deadline = UINT64_MAX,
                        .done = step_ended } };
    s->answers[1].at = 0;
    env_timer_start(sim_world_env(sim_cluster_world(c, leader)), &p.timer, 0);
    while (s->answers[1].at == 0)
        sim_cluster_run(c, MS);
    buf_free(&ops);
    buf_free(&room);
    return s->answers[1].rc == ERR_OK;
}

/* A node names the primary's region only if it has the locked row in memory, as it has with the default limits. */
static enum verdict try_lock(struct waits *s, enum way way, bool is_long)
{
    struct sim_cluster *c = s->load.cluster;
    const struct answer *a = s->answers;
    struct region_info region = { 0 };
    uint8_t room[16];
    unsigned leader;
    if (!replicas_find_leader(c, encoded(KEY, room), &leader))
        return UNKNOWN;
    struct region_store *regions = node_regions(sim_cluster_node(c, leader));
    (void)!region_info_at(regions, encoded(KEY, room), &region);
    bool must_name = !sim_cluster_config(c)->random_limits &&
                     bytes_compare(encoded(PRIMARY, room), region.start) < 0;
    if (!take_step(s, leader, TXN_LOCK))
        return UNKNOWN;
    send(s, way, 0);
    sim_cluster_run(c, is_long ? 3 * SECOND : prng_range(&s->load.prng, 100 * MS, 200 * MS));
    uint64_t began = sim_cluster_now(c);
    bool is_released = take_step(s, leader, TXN_RELEASE);
    side_wait(&s->load);
    if (a->rc == ERR_SERVER_IS_BUSY)
        return a->names_region || !must_name ? RIGHT : WRONG;
    if (a->rc != ERR_OK || !is_released)
        return UNKNOWN;
    uint64_t write_ns = a[1].at - began;
    return a->at > began && a->at < a[1].at + 2 * write_ns + LOCK_WAKE_MS * MS ? RIGHT : WRONG;
}

/* ---- The load ------------------------------------------------------------------------------------------------ */

static void finish(struct side_load *load)
{
    static const char *const names[] = {
        "poll", "poll of a whole range", "get", "scan", "put", "delete", "transaction"
    };
    struct waits *s = container_of(load, struct waits, load);
    bool is_long =
        !sim_cluster_config(load->cluster)->random_limits && prng_chance(&load->prng, 1, 2);
    for (enum way way = 0; way < WAYS; way++) {
        unsigned right = 0, wrong = 0;
        if (prng_chance(&load->prng, 3, 4))
            continue; /* saves time */
        for (unsigned tries = 0; right < RIGHT_MIN && tries < TRIES_MAX; tries++) {
            sim_cluster_run(load->cluster, tries * SECOND / 4);
            enum verdict verdict = way <= WHOLE_POLL ? try_poll(s, way) : try_lock(s, way, is_long);
            sim_cluster_trace(load->cluster, "side", "waits: a %s is %s", names[way],
                              verdict == RIGHT   ? "right"
                              : verdict == WRONG ? "wrong"
                                                 : "not judged");
            right += verdict == RIGHT;
            load->checked += verdict == RIGHT;
            if (verdict == WRONG && ++wrong == WRONG_MAX)
                side_fail(
                    load,
                    "after all faults ended, a %s waits too long or too briefly, or does not say for what",
                    names[way]);
        }
    }
}

const struct side_ops side_waits = { .size = sizeof(struct waits), .finish = finish };
