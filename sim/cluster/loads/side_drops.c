/* A namespace is created, written and dropped, again and again under one name, in all modes.
 *
 *   id 7 .......... dropped, purged        Each value or payload is the id of the namespace to which it was written.
 *                       id 8 .......... dropped, purged
 *
 * 1. A namespace shows only its own rows, and all of them until its drop is requested.
 * 2. Once its name is free, no node finds the namespace by that name, or serves it.
 * 3. In the end no store has a row or a tombstone of it, not even a hidden one. */
#include "side_int.h"

#include <stdlib.h>

#include "assert/assertion_row.h"
#include "command.h"
#include "sim_cluster/replicas.h"
#include "fields/assertpb.h"
#include "fields/kvrpc.h"
#include "fields/pdpb.h"
#include "storage/rows.h"

#define NAME "passing"
enum { KEYS = 8, SPLITS_MAX = 3 };

struct drops {
    struct side_load load;
    uint32_t first,
        id;        /* the first and the newest id that a node has given for the name; 0: none yet */
    uint32_t gone; /* the namespaces up to this id have lost the name */
    /* about the namespace `id` */
    bool is_eventual, has_assertions, drop_was_sent;
    unsigned written; /* a bit for each raw key or predicate with an acknowledged write */

    struct sim_command *command; /* NULL: none runs */
    uint32_t dropping;           /* the namespace that it drops; 0: it creates one */
    unsigned splits;
};

static struct drops *drops_of(struct side_load *load)
{
    return container_of(load, struct drops, load);
}

/* ---- Clients ------------------------------------------------------------------------------------------------- */

static void found(struct side_load *load, size_t item, err_t rc, struct bytes response)
{
    struct drops *d = drops_of(load);
    struct bytes ns = pb_last(response, PB_GET_NAMESPACE_RESPONSE_NAMESPACE).bytes;
    uint32_t id = (uint32_t)pb_last(ns, PB_NAMESPACE_ID).value;
    (void)item;
    if (rc != ERR_OK)
        return;
    if (id <= d->gone)
        side_fail(load, "a node still finds namespace %u, whose name was free", id);
    if (id <= d->id)
        return;
    d->first = d->first != 0 ? d->first : id;
    d->gone = id - 1;
    d->id = id;
    enum mode_kind kind = mode_parse(pb_last(ns, PB_NAMESPACE_MODE).bytes).kind;
    d->is_eventual = kind == MODE_EVENTUAL;
    d->has_assertions = kind == MODE_ASSERTION;
    d->drop_was_sent = false;
    d->written = 0;
}

static void find(struct side_load *load)
{
    struct buf body = { 0 };
    pb_append_bytes(&body, PB_GET_NAMESPACE_REQUEST_NAME, BYTES(NAME));
    side_send(load, side_random_node(load), NET_GET_NAMESPACE, &body, 0, found);
}

static void was_sent_to_gone(struct side_load *load, size_t id, err_t rc, struct bytes response)
{
    (void)response;
    if (rc == ERR_OK)
        side_fail(load, "a node still serves namespace %zu, whose name was free", id);
    load->checked += rc == ERR_NOT_FOUND;
}

/* `bit`: for drops.written. */
static void written(struct side_load *load, size_t bit, err_t rc, struct bytes response)
{
    (void)response;
    drops_of(load)->written |= rc == ERR_OK ? (unsigned)bit : 0;
}

/* Only a stored assertion has a stamp. */
static void appended(struct side_load *load, size_t bit, err_t rc, struct bytes response)
{
    if (pb_last(pb_last(response, PB_APPEND_ASSERTION_RESPONSE_RESULTS).bytes,
                PB_ASSERTION_RESULT_HLC)
            .value != 0)
        written(load, bit, rc, response);
}

/* Also reads a QueryAssertionsResponse: `assertions` has the number of `rows`, and `record` that of `key`. */
static void scanned(struct side_load *load, size_t item, err_t rc, struct bytes response)
{
    struct drops *d = drops_of(load);
    bool must_show_all = !d->is_eventual && !d->drop_was_sent &&
                         pb_last(response, PB_RAW_SCAN_RESPONSE_MORE).value == 0 &&
                         pb_last(response, PB_QUERY_ASSERTIONS_RESPONSE_MISSING).bytes.len == 0;
    unsigned shown = 0;
    struct pb_field f;
    (void)item;
    if (rc != ERR_OK)
        return;
    while (pb_next(&response, &f)) {
        if (f.number != PB_RAW_SCAN_RESPONSE_ROWS)
            continue;
        struct bytes key = pb_last(f.bytes, PB_KEY_VALUE_KEY).bytes,
                     value = pb_last(f.bytes, PB_KEY_VALUE_VALUE).bytes;
        struct assertion a;
        if (d->has_assertions && assertion_decode(key, &a) == ASSERTION_NONE) {
            key = a.predicate;
            value = a.payload;
        }
        if (key.len != 1 || value.len != 4 || load_u32_be(value.data) != d->id)
            side_fail(load, "namespace %u shows a row that was not written to it", d->id);
        else
            shown |= 1u << (key.data[0] - 'a');
    }
    if (must_show_all && (d->written & ~shown) != 0)
        side_fail(load, "namespace %u has lost a row before it was dropped", d->id);
    load->checked++;
}

/* Appends an assertion about the one subject, or queries all of them. */
static void use_assertions(struct drops *d, uint32_t id)
{
    struct side_load *load = &d->load;
    bool appends = prng_chance(&load->prng, 2, 3);
    unsigned key = (unsigned)prng_below(&load->prng, KEYS);
    uint8_t name = (uint8_t)('a' + key), payload[4];
    struct buf body = { 0 }, record = { 0 };
    struct sign_key author;
    struct assertion a = { .valid_from_ms = ASSERTION_ANYTIME,
                           .subject = BYTES("s"),
                           .predicate = bytes_from(&name, 1),
                           .payload = bytes_from(payload, sizeof payload) };
    store_u32_be(payload, id);
    pb_append_u64(&body, PB_APPEND_ASSERTION_REQUEST_NAMESPACE_ID, id);
    if (appends) {
        sign_key_make(&author, (const uint8_t[SIGN_SEED_SIZE]){ 1 });
        if (assertion_sign(&a, &author, &record) != ASSERTION_NONE)
            abort();
        pb_append_item(&body, PB_APPEND_ASSERTION_REQUEST_RECORDS, buf_bytes(&record));
        buf_free(&record);
    } else {
        pb_append_bytes(&body, PB_QUERY_ASSERTIONS_REQUEST_SUBJECT, a.subject);
    }
    side_send(load, side_random_node(load), appends ? NET_APPEND_ASSERTION : NET_QUERY_ASSERTIONS,
              &body, id <= d->gone ? id : 1u << key,
              id <= d->gone ? was_sent_to_gone
              : appends     ? appended
                            : scanned);
}

/* Sends a write or a scan to a namespace. The versioned writes leave rows and tombstones to be purged. */
static void use_keys(struct drops *d, uint32_t id)
{
    static const enum sim_client_kind kinds[] = { SIM_CLIENT_PUT,  SIM_CLIENT_PUT,
                                                  SIM_CLIENT_SCAN, SIM_CLIENT_SCAN,
                                                  SIM_CLIENT_CAS,  SIM_CLIENT_CAS_DELETE };
    struct side_load *load = &d->load;
    enum sim_client_kind kind = kinds[prng_below(&load->prng, sizeof kinds / sizeof *kinds)];
    unsigned key = kind == SIM_CLIENT_PUT ? (unsigned)prng_below(&load->prng, KEYS) : 0;
    if (kind == SIM_CLIENT_CAS || kind == SIM_CLIENT_CAS_DELETE)
        key = KEYS; /* in the mode txn they would reach a raw key */
    uint8_t name = (uint8_t)('a' + key), value[4];
    store_u32_be(value, id);
    struct sim_client_op op = { .kind = kind,
                                .ns = id,
                                .key = bytes_from(&name, 1),
                                .value = bytes_from(value, sizeof value),
                                .end = BYTES("z"),
                                .count = KEYS + 1 };
    if (id <= d->gone)
        side_send_op(load, side_random_node(load), &op, NULL, id, was_sent_to_gone);
    else
        side_send_op(load, side_random_node(load), &op, NULL,
                     kind == SIM_CLIENT_PUT ? 1u << key : 0,
                     kind == SIM_CLIENT_SCAN ? scanned : written);
}

/* ---- The administrator --------------------------------------------------------------------------------------- */

static void draw_mode(struct prng *prng, struct value *arguments)
{
    static const char *const modes[] = { "hash:4", "eventual", "strong", "assertion:4", "txn:600" };
    uint64_t mode = prng_below(prng, 5);
    value_set_text(arguments, "mode", modes[mode]);
    if (mode < 2 && prng_chance(prng, 1, 2))
        value_set_text(arguments, mode == 0 ? "shard" : "merge",
                       mode == 0 ? "return function(key) return key end"
                                 : "return function(a, b) return a > b and a or b end");
}

/* Drops the newest namespace, or creates the next one if that is gone. */
static void start_command(struct drops *d)
{
    struct value *arguments = value_new(VALUE_MAP);
    value_set_text(arguments, "name", NAME);
    d->dropping = d->id > d->gone ? d->id : 0;
    if (d->dropping != 0)
        value_set_u64(arguments, "id", d->id);
    else
        draw_mode(&d->load.prng, arguments);
    d->drop_was_sent = true;
    d->command =
        sim_command_start(d->load.cluster, side_random_node(&d->load),
                          d->dropping != 0 ? "namespace.drop" : "namespace.create", arguments);
}

static void poll_command(struct drops *d)
{
    if (d->command == NULL || !sim_command_has_ended(d->command))
        return;
    sim_cluster_trace(d->load.cluster, "side", "drops %u: %s -> %s", d->dropping,
                      d->dropping != 0 ? "drop" : "create", err_name(d->command->rc));
    if (d->dropping > d->gone && value_get_bool(d->command->result, "done", false))
        d->gone = d->dropping;
    sim_command_free(d->command);
    d->command = NULL;
}

static void act(struct side_load *load)
{
    struct drops *d = drops_of(load);
    uint8_t key[] = { 0, 0, 0, 0, 0, 2 }; /* a bucket, or a key before all others */
    poll_command(d);
    bool is_in_use = d->id > d->gone && !d->drop_was_sent;
    store_u32_be(key, d->id);
    if (d->command == NULL && prng_chance(&load->prng, 1, is_in_use ? 25 : 3))
        start_command(d);
    if (is_in_use && d->splits < SPLITS_MAX && prng_chance(&load->prng, 1, 100))
        d->splits += replicas_split_at(load->cluster, bytes_from(key, sizeof key));
    uint32_t id = d->id > d->first && prng_chance(&load->prng, 1, 10) ? d->id - 1 : d->id;
    if (d->id == 0 || prng_chance(&load->prng, 1, is_in_use ? 10 : 2))
        find(load);
    else if (d->has_assertions)
        use_assertions(d, id);
    else
        use_keys(d, id);
}

/* ---- The end ------------------------------------------------------------------------------------------------- */

/* Returns true if a store has rows of the namespaces. */
static bool has_rows(struct drops *d)
{
    uint8_t start[4], end[4];
    store_u32_be(start, d->first);
    store_u32_be(end, d->id + 1);
    struct storage_range range = { .start = bytes_from(start, 4), .end = bytes_from(end, 4) };
    uint64_t bytes = 0;
    for (unsigned i = 0; d->first != 0 && i < sim_cluster_config(d->load.cluster)->nodes; i++) {
        struct node *n = sim_cluster_node(d->load.cluster, i);
        struct storage_size size = { .bytes = 1 }; /* after an error */
        if (n != NULL)
            (void)!storage_measure(node_storage(n), &range, &size, &(struct err){ 0 });
        bytes += size.bytes + (n != NULL && storage_has_hidden_rows(node_storage(n)));
        storage_size_free(&size);
    }
    return bytes > 0;
}

static void finish(struct side_load *load)
{
    struct drops *d = drops_of(load);
    for (unsigned tries = 0; tries < 200; tries++) {
        find(load);
        side_wait(load);
        poll_command(d);
        if (d->command == NULL && d->id == d->gone && !has_rows(d))
            return;
        if (d->command == NULL && d->id > d->gone)
            start_command(d);
        sim_cluster_run(load->cluster, 500 * MS);
    }
    side_fail(load, "after all faults ended, %s",
              d->id > d->gone ? "the namespace cannot be dropped"
                              : "a store keeps rows of a dropped namespace");
}

static void free_drops(struct side_load *load)
{
    sim_command_free(drops_of(load)->command);
}

const struct side_ops side_drops = { .size = sizeof(struct drops),
                                     .pause_ns = 2 * SECOND,
                                     .subject_pause_ns = 100 * MS,
                                     .act = act,
                                     .finish = finish,
                                     .free = free_drops };
