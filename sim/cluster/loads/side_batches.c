/* A batch for one region is applied whole or not at all.
 *
 *   group 0   g0/00 .. g0/03       Each batch writes its number to all keys of one group, and no region ends inside a
 *   group 1   g1/00 .. g1/07       group. So all keys of a group always have the same value, or none.
 *   ...
 *
 * New exactly-once clients write all groups at the same time, and count from the same stamp. So their numbers overlap,
 * and a region with a small table of sessions gets a floor in the middle of a batch. */
#include "side_int.h"

#include <inttypes.h>
#include <stdlib.h>

#include "base/hlc.h"
#include "base/must.h"
#include "fields/kvrpc.h"

enum { GROUPS = 4, KEYS_STEP = 4, KEYS_MAX = GROUPS * KEYS_STEP };

/* The rows of a group, as a scan or a backup shows them. */
struct group_rows {
    unsigned count;
    uint64_t number; /* the value of the first one */
    bool differ;
};

struct batches {
    struct side_load load;
    uint64_t sent;         /* the number of the last batch; batch n is for group n % GROUPS */
    uint64_t stamp;        /* the newest one of a response */
    uint64_t done[GROUPS]; /* the last batch of each group that was acknowledged; 0: none */
    struct buf refused;    /* a byte for each batch; 1: it was certainly not done */
    struct group_rows shown[GROUPS]; /* by the running scan of each group */
    bool has_pages[GROUPS];          /* that scan; a hash namespace may end a page early */
};

static struct batches *batches_of(struct side_load *load)
{
    return container_of(load, struct batches, load);
}

static unsigned keys_of(size_t group)
{
    return KEYS_STEP * ((unsigned)group + 1);
}

static void add_row(struct group_rows *rows, struct bytes value)
{
    uint64_t number = value.len == sizeof number ? load_u64(value.data) : UINT64_MAX;
    if (rows->count++ == 0)
        rows->number = number;
    rows->differ = rows->differ || number != rows->number;
}

static void check_group(struct batches *b, size_t group, const struct group_rows *rows,
                        const char *where)
{
    if (rows->differ || (rows->count != 0 && rows->count != keys_of(group)))
        side_fail(&b->load,
                  "%s shows only a part of a batch of group %zu; its first key has %" PRIu64, where,
                  group, rows->number);
    else if (rows->count != 0 && (rows->number >= b->refused.len || b->refused.data[rows->number]))
        side_fail(&b->load, "%s shows batch %" PRIu64 ", which was refused", where, rows->number);
}

static void scan_from(struct side_load *load, size_t group, struct bytes start);

static void scanned(struct side_load *load, size_t group, err_t rc, struct bytes response)
{
    struct batches *b = batches_of(load);
    struct group_rows *rows = &b->shown[group];
    struct pb_field f;
    if (rc != ERR_OK)
        return;
    for (struct bytes in = response; pb_next(&in, &f);)
        if (f.number == PB_RAW_SCAN_RESPONSE_ROWS)
            add_row(rows, pb_last(f.bytes, PB_KEY_VALUE_VALUE).bytes);
    if (pb_last(response, PB_RAW_SCAN_RESPONSE_MORE).value != 0) {
        b->has_pages[group] = true;
        scan_from(load, group, pb_last(response, PB_RAW_SCAN_RESPONSE_NEXT_KEY).bytes);
        return;
    }
    if (b->has_pages[group] && (rows->differ || rows->count != keys_of(group)))
        return; /* a late batch may have come between two pages; finish() insists */
    check_group(b, group, rows, "a scan");
    if (rows->count == 0 && b->done[group] != 0)
        side_fail(load, "batch %" PRIu64 " was acknowledged, and is lost", b->done[group]);
    load->checked++;
}

static void scan_from(struct side_load *load, size_t group, struct bytes start)
{
    char end[8];
    snprintf(end, sizeof end, "g%u~", (unsigned)group % GROUPS);
    struct sim_client_op op = { .kind = SIM_CLIENT_SCAN,
                                .ns = SIDE_NS_BATCHES,
                                .key = start,
                                .end = BYTES(end),
                                .count = 1000 };
    side_send_op(load, side_random_server(load), &op, NULL, group, scanned);
}

static void scan(struct side_load *load, size_t group)
{
    char start[8];
    snprintf(start, sizeof start, "g%u/", (unsigned)group % GROUPS);
    batches_of(load)->shown[group] = (struct group_rows){ 0 };
    batches_of(load)->has_pages[group] = false;
    scan_from(load, group, BYTES(start));
}

static void written(struct side_load *load, size_t number, err_t rc, struct bytes response)
{
    struct batches *b = batches_of(load);
    struct message_status status;
    struct pb_field f;
    unsigned done = 0;
    while (pb_next(&response, &f)) {
        if (f.number == PB_BATCH_RESPONSE_RESULTS &&
            message_decode_status(pb_last(f.bytes, PB_COMMAND_RESULT_STATUS).bytes, &status))
            done += status.code == ERR_OK;
        /* the stamp of a clock that is far ahead would be refused by the other stores */
        if (f.number == PB_BATCH_RESPONSE_HLC && f.value > b->stamp &&
            hlc_physical(f.value) < env_wall(sim_cluster_client_env(load->cluster, 0)) / MS + 1000)
            b->stamp = f.value;
    }
    b->refused.data[number] = side_is_refusal(rc) || (rc == ERR_OK && done == 0);
    if (done > 0)
        b->done[number % GROUPS] = number;
    scan(load, number % GROUPS);
}

static void write_groups(struct side_load *load)
{
    struct batches *b = batches_of(load);
    for (unsigned i = 0; i < GROUPS; i++) {
        struct sim_client_command commands[KEYS_MAX];
        char keys[KEYS_MAX][16];
        uint8_t value[8];
        size_t number = (size_t)++b->sent, group = number % GROUPS;
        store_u64(value, number);
        while (b->refused.len <= number)

            must_append(&b->refused, bytes_from("", 1));
        for (unsigned k = 0; k < keys_of(group); k++) {
            snprintf(keys[k], sizeof keys[k], "g%u/%02u", (unsigned)group, k);
            commands[k] = (struct sim_client_command){ .kind = SIM_CLIENT_PUT,
                                                       .ns = SIDE_NS_BATCHES,
                                                       .key = BYTES(keys[k]),
                                                       .value = bytes_from(value, sizeof value) };
        }
        struct sim_client_op op = { .kind = SIM_CLIENT_BATCH,
                                    .commands = commands,
                                    .count = keys_of(group) };
        /* In a hash namespace, the numbers of a batch should sometimes lie in two blocks of 256 (hashed/write.c). */
        uint64_t seq = b->stamp + 250;
        struct message_context context = { .client_id = prng_u64(&load->prng) | 1,
                                           .seq = seq,
                                           .answered = seq };
        side_send_op(load, side_random_server(load), &op, &context, number, written);
    }
}

static void finish(struct side_load *load)
{
    for (size_t group = 0; group < GROUPS; group++)
        if (!side_insist(load, scan, group))
            side_fail(load, "after all faults ended, the scan of group %zu fails", group);
}

static void check_backup(struct side_load *load, const struct side_backup *backup)
{
    struct group_rows groups[GROUPS] = { 0 };
    struct backup_row row;
    for (struct bytes in = buf_bytes(&backup->rows); backup_row_take(&in, &row);)
        if (row.ns == SIDE_NS_BATCHES) /* the key ends with "g1/07" */
            add_row(&groups[row.key.data[row.key.len - 4] - '0'], row.value);
    for (size_t group = 0; group < GROUPS; group++)
        check_group(batches_of(load), group, &groups[group], "a backup");
}

static void free_batches(struct side_load *load)
{
    buf_free(&batches_of(load)->refused);
}

const struct side_ops side_batches = { .size = sizeof(struct batches),
                                       .pause_ns = 12 * SECOND,
                                       .subject_pause_ns = 200 * MS,
                                       .act = write_groups,
                                       .finish = finish,
                                       .check_backup = check_backup,
                                       .free = free_batches };
