/* Takes backups while the faults go on, and lets the workload and the other loads check them.
 *
 *   BackupBegin --> BackupRead, for each region of each store --> BackupEnd          any error drops the backup
 *
 * At the end a backup is restored into a new cluster. A backup of that cluster must have the same rows, and loads
 * read their keys there. The field numbers are those of proto/backuppb.proto. */
#include "side_int.h"

#include <stdlib.h>

#include "base/digest.h"
#include "base/hlc.h"
#include "base/must.h"
#include "decode/message.h"
#include "fields/backuppb.h"
#include "fields/kvrpc.h"
#include "proto/backuppb.h"
#include "storage/command.h"

enum { RESTORED_AT_ONCE = 32 << 10 }; /* bytes of rows */

struct backups {
    struct side_load load;
    struct side_backup backup; /* the one that is being read, or was read last */
    uint64_t id;
    uint64_t called;    /* workload_now() before BackupBegin */
    struct buf parts;   /* the response to BackupBegin */
    struct bytes later; /* its fields after the current part */
    uint64_t store, regions,
        region;   /* the current part: region `region` of `regions` is being read */
    bool is_copy; /* it is a backup of the restored cluster */
    struct bytes unrestored,
        after_request; /* rows of a restore: all that are left; those after the running request */
    uint64_t seq;      /* of the last restored row */
};

static struct backups *backups_of(struct side_load *load)
{
    return container_of(load, struct backups, load);
}

/* ---- Backups ------------------------------------------------------------------------------------------------- */

static void ended(struct side_load *load, size_t item, err_t rc, struct bytes response)
{
    (void)load, (void)item, (void)rc, (void)response;
}

static void end(struct backups *b)
{
    struct buf body = { 0 };
    PB_ENCODE(&body, PB(BackupEndRequest, .id = b->id));
    side_send(&b->load, side_random_node(&b->load), NET_BACKUP_END, &body, 0, ended);
}

static void check(struct backups *b)
{
    struct side_loads *all = b->load.all;
    b->load.checked++;
    if (b->is_copy)
        return;
    workload_check_backup(all->workload, buf_bytes(&b->backup.rows), b->backup.stamp, b->called);
    for (unsigned kind = 0; kind < SIDE_KINDS; kind++)
        if (all->loads[kind]->ops->check_backup != NULL)
            all->loads[kind]->ops->check_backup(all->loads[kind], &b->backup);
}

static void was_read(struct side_load *load, size_t item, err_t rc, struct bytes response);

/* Reads the current region from `after` on, or the next region that there is. Ends the backup after the last one. */
static void read_on(struct backups *b, struct bytes after)
{
    struct buf body = { 0 };
    struct pb_field f;
    while (b->region == b->regions && pb_next(&b->later, &f))
        if (f.number == PB_BACKUP_BEGIN_RESPONSE_PARTS) {
            b->store = pb_last(f.bytes, PB_BACKUP_PART_STORE).value;
            b->regions = pb_last(f.bytes, PB_BACKUP_PART_REGIONS).value;
            b->region = 0;
        }
    if (b->region == b->regions) {
        check(b);
        end(b);
        return;
    }
    PB_ENCODE(&body, PB(BackupReadRequest, .id = b->id, .store = b->store,
                        .region = (uint32_t)b->region, .after = to_pb(after),
                        .bytes_max = (uint32_t)prng_range(&b->load.prng, 4 << 10, 32 << 10)));
    side_send(&b->load, side_random_node(&b->load), NET_BACKUP_READ, &body, b->region, was_read);
}

static void was_read(struct side_load *load, size_t item, err_t rc, struct bytes response)
{
    struct backups *b = backups_of(load);
    struct bytes next = pb_last(response, PB_BACKUP_READ_RESPONSE_NEXT).bytes;
    (void)item;
    if (rc != ERR_OK) {
        end(b);
        return;
    }
    must_append(&b->backup.rows, pb_last(response, PB_BACKUP_READ_RESPONSE_ROWS).bytes);
    b->region += next.len == 0;
    read_on(b, next);
}

static void begun(struct side_load *load, size_t item, err_t rc, struct bytes response)
{
    struct backups *b = backups_of(load);
    (void)item;
    if (rc != ERR_OK)
        return;
    b->id = pb_last(response, PB_BACKUP_BEGIN_RESPONSE_ID).value;
    b->backup.stamp = pb_last(response, PB_BACKUP_BEGIN_RESPONSE_STAMP).value;
    buf_clear(&b->backup.rows);
    buf_clear(&b->parts);
    must_append(&b->parts, response);
    b->later = buf_bytes(&b->parts);
    b->region = b->regions = 0;
    read_on(b, (struct bytes){ 0 });
}

static void begin(struct side_load *load, size_t item)
{
    struct backups *b = backups_of(load);
    struct buf body = { 0 };
    b->called = workload_now(load->all->workload);
    b->backup.began = sim_cluster_now(load->cluster);
    PB_ENCODE(&body, PB(BackupBeginRequest, .saves_apps = true));
    side_send(load, side_random_node(load), NET_BACKUP_BEGIN, &body, item, begun);
}

static void act(struct side_load *load)
{
    side_hurry(load->all->loads[SIDE_TXN]); /* so that the backup has locks */
    begin(load, 0);
}

/* ---- The restore --------------------------------------------------------------------------------------------- */

/* Appends a row as a command of a BatchRequest, as `flotilla restore` does. */
static void put_row(struct buf *body, const struct backup_row *row, uint64_t seq)
{
    struct buf command = { 0 };
    uint32_t kind = row->kind == BACKUP_RAW ? COMMAND_RAW_PUT : COMMAND_ROW;
    struct command c = { .kind = kind,
                         .namespace_id = row->ns,
                         .key = row->key,
                         .value = row->value,
                         .expected_version = row->version,
                         .deleted = row->kind == BACKUP_DELETED,
                         .client_id = kind == COMMAND_RAW_PUT,
                         .seq = kind == COMMAND_RAW_PUT ? seq : 0 };
    if (row->ns >= SIDE_NS_SOLO && row->ns <= SIDE_NS_LAST) {
        c.kind = kind = COMMAND_ROW;
        c.fill = row->kind == BACKUP_RAW ? COMMAND_FILL_RAW : COMMAND_FILL_VERSIONED;
        c.client_id = 1;
        c.seq = seq;
    }
    must(command_encode(&c, &command));
    pb_append_head(body, PB_BATCH_REQUEST_COMMANDS, pb_item_size(kind, command.len));
    pb_append_item(body, kind, buf_bytes(&command));
    buf_free(&command);
}

static void restored(struct side_load *load, size_t rows, err_t rc, struct bytes response)
{
    struct backups *b = backups_of(load);
    (void)response;
    if (rc != ERR_OK)
        return;
    b->unrestored = b->after_request;
    b->seq += rows;
    load->checked++;
}

static void restore_next_rows(struct side_load *load, size_t bytes)
{
    struct backups *b = backups_of(load);
    struct buf body = { 0 };
    struct backup_row row;
    size_t rows = 0;
    b->after_request = b->unrestored;
    while (body.len < bytes && backup_row_take(&b->after_request, &row))
        put_row(&body, &row, b->seq + ++rows);
    side_send(load, side_random_node(load), NET_RESTORE_ROWS, &body, rows, restored);
}

static void renamed(struct side_load *load, size_t item, err_t rc, struct bytes response)
{
    (void)item, (void)response;
    load->checked += rc == ERR_OK;
}

static void end_restore(struct side_load *load, size_t item)
{
    struct buf body = { 0 };
    for (uint32_t id = SIDE_NS_HASH; id <= SIDE_NS_LAST; id++) {
        char name[16], old_name[16];
        snprintf(name, sizeof name, "restored%u", id);
        snprintf(old_name, sizeof old_name, "side%u", id);
        PbRestoredNamespace *ns =
            PB(RestoredNamespace, .id = id, .name = PB_TEXT(name), .restoring = PB_TEXT(old_name));
        PB_ENCODE(&body, PB(RestoreEndRequest, .n_namespaces = 1, .namespaces = &ns));
    }
    side_send(load, side_random_node(load), NET_RESTORE_END, &body, item, renamed);
}

struct sim_cluster *side_cluster_for(struct side_load *load, const struct side_backup *backup)
{
    struct sim_cluster_config config = { .seed = prng_u64(&load->prng), .nodes = 1, .clients = 1 };
    struct sim_cluster *c = sim_cluster_new(&config);
    /* the log must have room for the largest value */
    sim_cluster_node_config(c, 0)->storage.segment_bytes =
        sim_cluster_node_config(load->cluster, 0)->storage.segment_bytes;
    /* the new cluster's time begins anew, and must not be behind the stamps of the rows */
    uint64_t now_ms = env_wall(sim_cluster_client_env(c, 0)) / MS;
    sim_cluster_set_wall_offset(c, 0, (int64_t)((hlc_physical(backup->stamp) - now_ms) * MS));
    return c;
}

static void was_read_early(struct side_load *load, size_t item, err_t rc, struct bytes response)
{
    (void)item, (void)response;
    if (rc == ERR_OK)
        side_fail(load, "a transactional namespace is served before its restore has ended");
}

bool side_restore(struct side_loads *s, struct sim_cluster *c, struct bytes rows, bool slowly)
{
    struct backups b = { .load = *s->loads[SIDE_BACKUPS], .unrestored = rows };
    b.load.cluster = c;
    bool ok = sim_cluster_start(c, 0, &(struct err){ 0 }) == ERR_OK &&
              side_create_namespaces(s, c, /* restoring */ true);
    while (ok && b.unrestored.len > 0) {
        ok = side_insist(&b.load, restore_next_rows, slowly ? 1 : RESTORED_AT_ONCE);
        sim_cluster_run(c, slowly ? SECOND : 0);
    }
    if (ok) {
        struct sim_client_op get = { .kind = SIM_CLIENT_GET,
                                     .ns = SIDE_NS_TXN,
                                     .key = tracker_name(0) };
        side_send_op(&b.load, 0, &get, NULL, 0, was_read_early);
        side_wait(&b.load);
    }
    return ok && side_insist(&b.load, end_restore, 0);
}

bool side_read_rows(struct side_loads *s, struct sim_cluster *c, struct side_backup *ret)
{
    struct backups b = { .load = *s->loads[SIDE_BACKUPS], .is_copy = true };
    b.load.cluster = c;
    bool ok = side_insist(&b.load, begin, 0);
    *ret = b.backup;
    buf_free(&b.parts);
    return ok;
}

/* Returns the sum of the hashes of the rows, which does not depend on their order. */
static uint64_t sum_of(struct bytes rows)
{
    uint64_t sum = 0;
    struct backup_row row;
    for (struct bytes from = rows; backup_row_take(&rows, &row); from = rows)
        sum += load_u64(digest_of(bytes_from(from.data, from.len - rows.len)).bytes);
    return sum;
}

static void read_restored(struct side_loads *all, struct sim_cluster *restored)
{
    for (unsigned kind = 0; kind < SIDE_KINDS; kind++) {
        struct side_load *load = all->loads[kind];
        struct sim_cluster *original = load->cluster;
        if (load->ops->check_restored == NULL || (all->absent >> kind & 1))
            continue;
        load->cluster = restored;
        load->ops->check_restored(load);
        load->cluster = original;
    }
}

static void finish(struct side_load *load)
{
    struct backups *b = backups_of(load);
    struct sim_cluster *original = load->cluster;
    if (!side_insist(load, begin, 0)) {
        side_fail(load, "after all faults ended, no backup succeeds");
        return;
    }
    uint64_t checked = load->checked;
    struct buf rows = buf_take(&b->backup.rows);
    load->cluster = side_cluster_for(load, &b->backup);
    b->is_copy = true;
    if (!side_restore(load->all, load->cluster, buf_bytes(&rows), /* slowly */ false) ||
        !side_insist(load, begin, 0))
        side_fail(load, "the last backup cannot be restored");
    else if (sum_of(buf_bytes(&rows)) != sum_of(buf_bytes(&b->backup.rows)))
        side_fail(
            load,
            "the last backup has %zu bytes of rows; the restored cluster has other rows, of %zu bytes",
            rows.len, b->backup.rows.len);
    else
        read_restored(load->all, load->cluster);
    sim_cluster_run(load->cluster, 10 * MS); /* closes the last connection */
    sim_cluster_free(load->cluster);
    load->cluster = original;
    load->checked = checked;
    buf_free(&rows);
}

static void free_backups(struct side_load *load)
{
    buf_free(&backups_of(load)->backup.rows);
    buf_free(&backups_of(load)->parts);
}

const struct side_ops side_backups = { .size = sizeof(struct backups),
                                       .pause_ns = 60 * SECOND,
                                       .subject_pause_ns = 6 * SECOND,
                                       .act = act,
                                       .finish = finish,
                                       .free = free_backups };
