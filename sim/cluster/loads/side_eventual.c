/* Puts, deletes, gets and scans in an eventual namespace.
 *
 *   always       a read shows a write of its key that was not refused, and none that is older than a write which the
 *                same node has acknowledged, if the node has had its replica of the key since then
 *                a write gets a stamp above the one that its client has seen
 *   at the end   all nodes show the same write of each key, and no acknowledged write has a greater stamp
 *
 * A store gives its pending writes new stamps after its clock was ahead. So a stamp that was ahead of the true time is
 * treated as unknown, like that of an undetermined write. Such a write may win or lose.
 *
 * With a merge function the greatest value wins. So the index of a put takes the place of its stamp, and there are no
 * deletes. */
#include "side_int.h"

#include <stdlib.h>
#include <string.h>

#include "base/hlc.h"
#include "base/keys.h"
#include "base/must.h"
#include "fields/kvrpc.h"
#include "region/region.h"

enum { KEYS = 32, AHEAD_MAX_MS = 100, SEEN_AHEAD_MS = 20, NEIGHBOURS_MAX = 4, PAGE_ROWS_MAX = 3 };

/* Identifies a replica while its range stays the same. {0}: none. */
struct replica {
    uint64_t peer, version;
    bool is_broken;  /* then its node accepts no write itself, but forwards it */
    uint64_t serial; /* a snapshot changes it */
};

struct write {
    unsigned key, node;
    struct replica replica; /* of the key on the node, when the write was sent */
    bool deletes, refused;
    uint64_t stamp; /* 0: unknown */
    uint64_t seen;  /* the stamp that it carries */
};

struct eventual {
    struct side_load load;
    struct write *writes; /* the value of a put is its index */
    size_t count;
    unsigned reader; /* the node that is being read; no write runs meanwhile */
    struct {
        bool down;
        uint32_t forwarded;    /* forwarded_keys() when the page was requested */
        struct buf start, end; /* of the keys that are left */
    } scan;
    /* the final reads of a key: how many nodes have answered, all with the put `shown` */
    unsigned answers;
    size_t shown;
};
#define ABSENT SIZE_MAX

static struct eventual *eventual_of(struct side_load *load)
{
    return container_of(load, struct eventual, load);
}

static struct bytes key_text(size_t key, char room[8])
{
    snprintf(room, 8, "e%02u", (unsigned)(key % 100));
    return BYTES(room);
}

static struct replica replica_of(struct side_load *load, unsigned node, struct bytes key)
{
    struct node *n = sim_cluster_node(load->cluster, node);
    struct region_info info;
    uint8_t encoded[4 + KEYS_LEN_MAX];
    store_u32_be(encoded, SIDE_NS_EVENTUAL);
    memcpy(encoded + 4, key.data, key.len);
    if (n == NULL || node_has_lost_replica(n, bytes_from(encoded, 4 + key.len)) ||
        region_info_at(node_regions(n), bytes_from(encoded, 4 + key.len), &info) != ERR_OK)
        return (struct replica){ 0 };
    return (struct replica){ info.peer_id, info.version, info.broken, info.serial };
}

static bool is_same_replica(struct replica a, struct replica b)
{
    return a.peer != 0 && a.peer == b.peer && a.version == b.version;
}

static void send(struct side_load *load, unsigned node, enum sim_client_kind kind, size_t key,
                 size_t item,
                 void (*done)(struct side_load *load, size_t item, err_t rc, struct bytes response))
{
    char text[8];
    uint8_t value[8];
    store_u64_be(value, item);
    struct sim_client_op op = { .kind = kind,
                                .ns = SIDE_NS_EVENTUAL,
                                .key = key_text(key, text),
                                .value = bytes_from(value, sizeof value) };
    struct message_context context = { .stamp = kind != SIM_CLIENT_GET
                                                    ? eventual_of(load)->writes[item].seen
                                                    : 0 };
    side_send_op(load, node, &op, &context, item, done);
}

/* ---- Checks -------------------------------------------------------------------------------------------------- */

/* Returns the value in a RawGetResponse; {0}: it has none. */
static struct bytes value_in(struct bytes response)
{
    return pb_last(response, PB_RAW_GET_RESPONSE_FOUND).value != 0
               ? pb_last(response, PB_RAW_GET_RESPONSE_VALUE).bytes
               : (struct bytes){ 0 };
}

/* Returns the put that has written the value; ABSENT if that is {0}. */
static size_t shown_in(struct eventual *v, size_t key, struct bytes value)
{
    if (value.data == NULL)
        return ABSENT;
    size_t index = value.len == 8 ? (size_t)load_u64_be(value.data) : ABSENT;
    if (index < v->count && v->writes[index].key == key && !v->writes[index].refused)
        return index;
    side_fail(&v->load, "e%02zu has the value %zu, which no accepted write has put there", key,
              index);
    return ABSENT;
}

/* Returns true if the put `shown`, or ABSENT, may be the state of the key at this stamp or later. */
static bool may_be_as_new(const struct eventual *v, size_t key, size_t shown, uint64_t stamp)
{
    for (size_t i = 0; i < v->count; i++) {
        const struct write *w = &v->writes[i];
        if (w->key == key && !w->refused && (w->deletes ? shown == ABSENT : shown == i) &&
            (w->stamp == 0 || w->stamp >= stamp))
            return true;
    }
    return shown == ABSENT && stamp == 0;
}

/* Returns true if the key may end with the put `shown`, or ABSENT. */
static bool may_win(const struct eventual *v, size_t key, size_t shown)
{
    uint64_t newest = 0;
    for (size_t i = 0; i < v->count; i++)
        if (v->writes[i].key == key && v->writes[i].stamp > newest)
            newest = v->writes[i].stamp;
    return may_be_as_new(v, key, shown, newest);
}

/* Checks the value that v->reader has shown. */
static void check_read(struct eventual *v, size_t key, struct bytes value, bool maybe_forwarded)
{
    char room[8];
    struct replica now = replica_of(&v->load, v->reader, key_text(key, room));
    size_t shown = shown_in(v, key, value);
    for (size_t i = 0; i < v->count && !maybe_forwarded; i++) {
        const struct write *w = &v->writes[i];
        if (w->key == key && !w->replica.is_broken && is_same_replica(w->replica, now) &&
            !may_be_as_new(v, key, shown, w->stamp))
            side_fail(&v->load,
                      "n%u has acknowledged write %zu, and shows an older state of e%02zu",
                      v->reader + 1, i, key);
    }
}

/* ---- Requests ------------------------------------------------------------------------------------------------ */

static void was_read(struct side_load *load, size_t key, err_t rc, struct bytes response)
{
    if (rc != ERR_OK)
        return;
    check_read(eventual_of(load), key, value_in(response), /* maybe_forwarded */ false);
    load->checked++;
}

static void set_bound(struct buf *bound, struct bytes key)
{
    buf_clear(bound);
    must_append(bound, key);
}

/* Returns a bit for each key that the next page may take from another node. A reader without a replica of the page's
 * first key forwards the request, and gets rows of one region, as the other node knows it: around a split or a merge
 * that may include keys of the reader's own replicas. */
static uint32_t forwarded_keys(struct eventual *v)
{
    uint8_t room[KEYS_LEN_MAX];
    char text[8];
    uint32_t keys = 0;
    struct bytes first =
        v->scan.down ? keys_before(buf_bytes(&v->scan.end), room) : buf_bytes(&v->scan.start);
    if (replica_of(&v->load, v->reader, first).peer != 0)
        return 0;
    for (unsigned node = 0; node < sim_cluster_config(v->load.cluster)->nodes; node++) {
        struct replica asked = replica_of(&v->load, node, first);
        for (size_t key = 0; key < KEYS; key++)
            if (is_same_replica(asked, replica_of(&v->load, node, key_text(key, text))))
                keys |= UINT32_C(1) << key;
    }
    return keys;
}

static void scan_on(struct eventual *v);

static void was_scanned(struct side_load *load, size_t item, err_t rc, struct bytes response)
{
    struct eventual *v = eventual_of(load);
    bool down = v->scan.down, more = pb_last(response, PB_RAW_SCAN_RESPONSE_MORE).value != 0;
    struct bytes next = pb_last(response, PB_RAW_SCAN_RESPONSE_NEXT_KEY).bytes;
    struct pb_field f;
    (void)item;
    if (rc != ERR_OK)
        return;
    uint32_t forwarded = v->scan.forwarded | forwarded_keys(v);
    bool has_status = pb_next(&response, &f);
    bool has_row = has_status && pb_next(&response, &f);
    for (size_t i = 0; i < KEYS; i++) {
        char room[8];
        size_t key = down ? KEYS - 1 - i : i;
        struct bytes text = key_text(key, room);
        if (bytes_compare(text, buf_bytes(&v->scan.start)) < 0 ||
            bytes_compare(text, buf_bytes(&v->scan.end)) >= 0 ||
            (more && !keys_passed(down, text, next)))
            continue;
        bool found = has_row && f.number == PB_RAW_SCAN_RESPONSE_ROWS &&
                     bytes_equal(pb_last(f.bytes, PB_KEY_VALUE_KEY).bytes, text);
        check_read(v, key, found ? pb_last(f.bytes, PB_KEY_VALUE_VALUE).bytes : (struct bytes){ 0 },
                   /* maybe_forwarded */ (forwarded >> key & 1) != 0);
        has_row = found ? pb_next(&response, &f) : has_row;
    }
    if (has_row && f.number == PB_RAW_SCAN_RESPONSE_ROWS)
        side_fail(load, "a page has a row that is out of order, or outside of what it covers");
    load->checked++;
    if (more) {
        set_bound(down ? &v->scan.end : &v->scan.start, next);
        scan_on(v);
    }
}

static void scan_on(struct eventual *v)
{
    struct sim_client_op op = { .kind = SIM_CLIENT_SCAN,
                                .ns = SIDE_NS_EVENTUAL,
                                .key = buf_bytes(&v->scan.start),
                                .end = buf_bytes(&v->scan.end),
                                .reverse = v->scan.down,
                                .count = (uint32_t)prng_range(&v->load.prng, 1, PAGE_ROWS_MAX) };
    v->scan.forwarded = forwarded_keys(v);
    side_send_op(&v->load, v->reader, &op, NULL, /* item */ 0, was_scanned);
}

/* Gets the key from the node, or scans it and some neighbours in small pages. */
static void read_from(struct eventual *v, unsigned node, size_t key)
{
    struct prng *prng = &v->load.prng;
    char room[8];
    v->reader = node;
    if (prng_chance(prng, 1, 3)) {
        send(&v->load, node, SIM_CLIENT_GET, key, key, was_read);
        return;
    }
    size_t before = (size_t)prng_range(prng, 0, key < NEIGHBOURS_MAX ? key : NEIGHBOURS_MAX);
    set_bound(&v->scan.start, key_text(key - before, room));
    set_bound(&v->scan.end, key_text(key + 1 + (size_t)prng_range(prng, 0, NEIGHBOURS_MAX), room));
    v->scan.down = prng_chance(prng, 1, 2);
    scan_on(v);
}

/* After the last write, reads from its node, where it may still be pending. */
static void written(struct side_load *load, size_t index, err_t rc, struct bytes response)
{
    struct write *w = &eventual_of(load)->writes[index];
    uint64_t stamp = pb_last(response, PB_RAW_PUT_RESPONSE_HLC).value,
             now_ms = env_wall(sim_cluster_client_env(load->cluster, 0)) / MS;
    char room[8];
    /* a write that has waited for a backup may have met an installation, and then was forwarded */
    w->replica.is_broken |=
        replica_of(load, w->node, key_text(w->key, room)).serial != w->replica.serial;
    w->refused = side_is_refusal(rc);
    if (rc == ERR_OK && stamp <= w->seen)
        side_fail(load, "write %zu gets a stamp that is not above the one that it carries", index);
    if (rc == ERR_OK && load->all->merges)
        w->stamp = index + 1;
    else if (rc == ERR_OK && hlc_physical(stamp) <= now_ms + AHEAD_MAX_MS)
        w->stamp = stamp;
    if (rc == ERR_OK && load->running == 0)
        read_from(eventual_of(load), w->node, w->key);
}

static void act(struct side_load *load)
{
    struct eventual *v = eventual_of(load);
    unsigned key = (unsigned)prng_below(&load->prng, KEYS);
    char room[8];
    /* Writes of one key go at once to several nodes, which may be separated from each other. Or many go to one node,
     * where they share a batch, and arrive in any order. */
    bool is_burst = prng_chance(&load->prng, 1, 4);
    unsigned node = side_random_node(load);
    for (uint64_t left = prng_range(&load->prng, 0, is_burst ? SIDE_REQUESTS_MAX : 2); left > 0;
         left--) {
        v->writes = must_realloc(v->writes, (v->count + 1) * sizeof *v->writes);
        bool deletes = prng_chance(&load->prng, 1, 5) && !load->all->merges;
        node = is_burst ? node : side_random_node(load);
        v->writes[v->count] =
            (struct write){ .key = key,
                            .node = node,
                            .replica = replica_of(load, node, key_text(key, room)),
                            .deletes = deletes };
        if (prng_chance(&load->prng, 1, 4)) /* as from a node whose clock is a little ahead */
            v->writes[v->count].seen =
                hlc_pack(env_wall(sim_cluster_client_env(load->cluster, 0)) / MS +
                             prng_below(&load->prng, SEEN_AHEAD_MS),
                         0);
        send(load, node, deletes ? SIM_CLIENT_DELETE : SIM_CLIENT_PUT, key, v->count++, written);
    }
    if (load->running == 0)
        read_from(v, side_random_node(load), key);
}

/* Reads the key from one node after the other. The key is checked when all agree on a write that may win; until then
 * writes may still be pending. */
static void was_read_at_the_end(struct side_load *load, size_t key, err_t rc, struct bytes response)
{
    struct eventual *v = eventual_of(load);
    if (rc != ERR_OK)
        return;
    size_t shown = shown_in(v, key, value_in(response));
    if (v->answers++ > 0 && shown != v->shown)
        return;
    v->shown = shown;
    if (v->answers < sim_cluster_config(load->cluster)->nodes)
        send(load, v->answers, SIM_CLIENT_GET, key, key, was_read_at_the_end);
    else
        load->checked += may_win(v, key, shown);
}

static void read_everywhere(struct side_load *load, size_t key)
{
    eventual_of(load)->answers = 0;
    send(load, /* node */ 0, SIM_CLIENT_GET, key, key, was_read_at_the_end);
}

static void finish(struct side_load *load)
{
    for (size_t key = 0; key < KEYS; key++)
        if (!side_insist(load, read_everywhere, key))
            side_fail(
                load,
                "after all faults ended, the nodes do not all show the newest write of e%02zu",
                key);
}

static void free_eventual(struct side_load *load)
{
    struct eventual *v = eventual_of(load);
    free(v->writes);
    buf_free(&v->scan.start);
    buf_free(&v->scan.end);
}

const struct side_ops side_eventual = { .size = sizeof(struct eventual),
                                        .pause_ns = 4 * SECOND,
                                        .subject_pause_ns = 60 * MS,
                                        .dense_pause_ns = SECOND / 2,
                                        .act = act,
                                        .finish = finish,
                                        .check_restored = finish,
                                        .free = free_eventual };
