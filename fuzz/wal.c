/* A write-ahead log with arbitrary contents. The first byte chooses a test:
 *
 *   0  decodes the input as headers and as records
 *   1  opens a log whose segment contains the input as it is
 *   2  opens a log whose batches contain the input, with correct checksums, as a later version or a bug may write it
 *   3  opens the store of a single node. Its log has the store's own batches, then batches as in test 2
 *   4  like test 3, with the store of a cluster's node
 *
 * Opening must succeed, or return an error with a message; no assertion may fail. A log that opens must accept a write,
 * and open again. A single node's store that opens must serve reads and writes. A cluster's store that opens must list
 * its regions and return their entries. */
#include "base/crc32c.h"
#include "fuzz.h"
#include "sim_world/disk.h"
#include "sim_world/world.h"
#include "storage/engine_mem.h"
#include "storage/log.h"
#include "wal/wal.h"
#include "storage_testing/solo.h"

enum { SEGMENT = 64 << 10, INCARNATION = 0x1234, RECORDS_MAX = 16 << 10 };

static const struct wal_config config = {
    .dir = "/wal", .segment_bytes = SEGMENT, .spares = 1, .incarnation = INCARNATION
};

/* Decodes the input as a header of a segment, as a header of a batch, and as records. */
static void fuzz_formats(struct bytes in)
{
    struct wal_segment_header segment;
    struct wal_batch_header batch;
    (void)!wal_format_take_segment_header(in, &segment);
    if (wal_format_take_batch_header(in, /* seed */ 0, /* room */ in.len, &batch) == ERR_OK)
        FUZZ_CHECK(batch.length >= WAL_BATCH_HEADER && batch.length <= in.len);
    while (in.len > 0) {
        struct wal_record record;
        size_t before = in.len;
        if (wal_format_take_record(&in, &record) != ERR_OK) {
            FUZZ_CHECK(in.len == before);
            return;
        }
        FUZZ_CHECK(in.len < before);
        struct raft_ent ent;
        uint32_t count = 0;
        if (record.kind == WAL_APPEND) {
            size_t size = 0, whole = record.append.entries.len;
            for (; wal_format_take_entry(&record.append.entries, &ent); count++) {
                FUZZ_CHECK(ent.type <= RAFT_ENT_CONF);
                size += WAL_ENTRY_HEADER + ent.len;
            }
            FUZZ_CHECK(size == whole);
            FUZZ_CHECK(count == record.append.count && record.append.entries.len == 0);
        }
    }
}

/* Returns the seed of the batch checksums in the segment `path`. */
static uint32_t batch_seed(struct sim_disk *disk, const char *path)
{
    struct buf all = { 0 };
    struct wal_segment_header header;
    FUZZ_CHECK(sim_disk_read_file(disk, path, &all) == ERR_OK);
    FUZZ_CHECK(wal_format_take_segment_header(buf_bytes(&all), &header) == ERR_OK);
    buf_free(&all);
    return wal_format_seed(&header);
}

/* Reads `in` as a list of chunks, each a 16-bit length and so many bytes. Writes each chunk to the segment `path` as a
 * batch with a correct header and checksum. The first batch begins at `offset` and gets `number`. Returns how many
 * batches it has written. */
static unsigned write_batches(struct sim_disk *disk, const char *path, uint64_t offset,
                              uint64_t number, struct bytes in)
{
    unsigned count = 0;
    uint32_t seed = batch_seed(disk, path);
    uint8_t *whole = malloc(WAL_BATCH_HEADER + RECORDS_MAX);
    FUZZ_CHECK(whole != NULL);
    while (in.len > 2) {
        size_t len = ((size_t)in.data[0] << 8 | in.data[1]) % RECORDS_MAX;
        in = bytes_from(in.data + 2, in.len - 2);
        if (len > in.len)
            len = in.len;
        struct bytes records = { in.data, len };
        struct wal_batch_header header = { .length = (uint32_t)(WAL_BATCH_HEADER + len),
                                           .number = number++ };
        for (struct wal_record record; records.len > 0; header.records++)
            if (wal_format_take_record(&records, &record) != ERR_OK)
                break;
        /* the checksum covers the header, so the header is encoded before and after it is computed */
        wal_format_batch_header(&header, seed, whole);
        memcpy(whole + WAL_BATCH_HEADER, in.data, len);
        header.crc = wal_format_batch_crc(seed, bytes_from(whole, header.length));
        wal_format_batch_header(&header, seed, whole);
        if (offset + header.length > SEGMENT)
            break;
        FUZZ_CHECK(sim_disk_overwrite(disk, path, offset, bytes_from(whole, header.length)) ==
                   ERR_OK);
        /* each batch is padded to whole blocks */
        offset += (header.length + WAL_BLOCK - 1) / WAL_BLOCK * WAL_BLOCK;
        in = bytes_from(in.data + len, in.len - len);
        count++;
    }
    free(whole);
    return count;
}

static err_t count_record(void *user, const struct wal_place *place,
                          const struct wal_record *record, struct err *e)
{
    (void)record, (void)e;
    unsigned *count = user;
    FUZZ_CHECK(place->batch.len >= WAL_BATCH_HEADER);
    ++*count;
    return ERR_OK;
}

/* Opens the log. If that succeeds, writes a batch to it and opens it again. */
static void open_log(struct sim_disk *disk)
{
    struct err e = { 0 };
    struct sim_world *world = sim_world_new(1, disk);
    struct env *env = sim_world_env(world);
    struct wal *wal = NULL;
    unsigned records_before = 0, records_after = 0;
    err_t rc = wal_open(env, &config, count_record, &records_before, &wal, &e);
    FUZZ_CHECK((rc == ERR_OK) == (wal != NULL) && (rc == ERR_OK || e.msg[0] != '\0'));
    if (rc == ERR_OK) {
        struct wal_batch batch = { 0 };
        uint64_t before = wal_last_batch(wal), number = 0;
        wal_batch_reset(&batch);
        wal_batch_compact(&batch, /* region */ 1, /* index */ 0, /* term */ 0); /* any one record */
        rc = wal_write(wal, &batch, &number, &e);
        FUZZ_CHECK(rc != ERR_OK || number == before + 1);
        wal_batch_free(&batch);
        wal_close(wal);
        if (rc == ERR_OK) {
            FUZZ_CHECK(wal_open(env, &config, count_record, &records_after, &wal, &e) == ERR_OK);
            FUZZ_CHECK(wal_last_batch(wal) == number && records_after == records_before + 1);
            wal_close(wal);
        }
    }
    sim_world_close(world);
}

/* Opens a log whose only segment contains the input: in batches with valid checksums, or as it is. */
static void fuzz_log(struct bytes in, bool valid_checksums)
{
    struct err e = { 0 };
    struct sim_disk *disk = sim_disk_new(1);
    struct sim_world *world = sim_world_new(1, disk);
    FUZZ_CHECK(wal_create(sim_world_env(world), &config, &e) == ERR_OK);
    sim_world_close(world);
    const char *path = "/wal/0000000000000001.seg";
    if (valid_checksums)
        write_batches(disk, path, WAL_BLOCK, /* number */ 1, in);
    else
        FUZZ_CHECK(sim_disk_overwrite(disk, path, WAL_BLOCK, in) == ERR_OK);
    open_log(disk);
    sim_disk_free(disk);
}

/* Returns the offset at which the batches of a new store end in its first segment. Sets `*number` to the number of the
 * next batch. */
static uint64_t find_end(struct sim_disk *disk, const char *path, uint64_t *number)
{
    struct buf all = { 0 };
    struct wal_batch_header header;
    uint64_t offset = WAL_BLOCK; /* the first block has the segment's header */
    uint32_t seed = batch_seed(disk, path);
    *number = 1;
    FUZZ_CHECK(sim_disk_read_file(disk, path, &all) == ERR_OK && all.len == SEGMENT);
    while (offset < SEGMENT &&
           wal_format_take_batch_header(bytes_from(all.data + offset, SEGMENT - offset), seed,
                                        SEGMENT - offset, &header) == ERR_OK) {
        offset += (header.length + WAL_BLOCK - 1) / WAL_BLOCK * WAL_BLOCK;
        *number = header.number + 1;
    }
    buf_free(&all);
    return offset;
}

static err_t check_row(void *user, struct bytes key, uint64_t version, struct bytes value)
{
    (void)user, (void)version, (void)value;
    FUZZ_CHECK(key.len > 0);
    return ERR_OK;
}

/* What check_region() has seen. */
struct visited_regions {
    struct storage *store;
    uint64_t region, regions; /* id of the latest region; number of regions */
    raft_index last;          /* index of the latest region's last entry */
};

/* Checks the state of a region, and reads all its entries. */
static err_t check_region(void *user, const struct storage_region_state *state, struct err *e)
{
    struct visited_regions *visited_regions = user;
    struct buf bytes = { 0 };
    struct raft_ent ents[16];
    uint32_t n = 0;
    /* regions come in the order of their ids */
    FUZZ_CHECK(visited_regions->regions++ == 0 || state->region > visited_regions->region);
    FUZZ_CHECK(state->base <= state->last);
    FUZZ_CHECK(state->removed_peer != NULL || state->applied <= state->last);
    FUZZ_CHECK(state->nruns == 0 ? state->base == state->last
                                 : state->runs[state->nruns - 1].last == state->last);
    /* `runs` divides the log into ranges of entries with the same term and kind. None may be empty. */
    raft_index previous_last = state->base;
    for (uint32_t i = 0; i < state->nruns; previous_last = state->runs[i++].last)
        FUZZ_CHECK(state->runs[i].last > previous_last);
    for (raft_index lo = state->base + 1; lo <= state->last; lo += n) {
        buf_clear(&bytes);
        FUZZ_CHECK(storage_entries(visited_regions->store, state->region, lo, state->last + 1,
                                   /* max_bytes */ 4096,
                                   /* cap */ 16, &bytes, ents, &n, e) == ERR_OK);
        FUZZ_CHECK(n > 0 && ents[0].index == lo);
    }
    visited_regions->region = state->region;
    visited_regions->last = state->last;
    buf_free(&bytes);
    return ERR_OK;
}

/* Checks every region of the store, and that an entry can be appended to the last one. */
static void check_regions(struct storage *store)
{
    struct err e = { 0 };
    struct visited_regions visited_regions = { .store = store };
    FUZZ_CHECK(storage_each_region(store, check_region, &visited_regions, &e) == ERR_OK);
    struct storage_records *records = storage_records_new(store);
    struct raft_hs hs = { .term = UINT64_MAX, .vote = 1 };
    struct raft_ent ent = { .term = UINT64_MAX, .index = visited_regions.last + 1 };
    /* appends one entry, unless there is no region or the entry's index would be too large */
    uint32_t count = visited_regions.regions > 0 && visited_regions.last < UINT64_MAX - 1 ? 1 : 0;
    FUZZ_CHECK(storage_records_append(records, visited_regions.region, hs, &ent, count) == ERR_OK);
    FUZZ_CHECK(storage_sync(store, records, &e) == ERR_OK);
    FUZZ_CHECK(storage_maintain(store, &e) == ERR_OK);
    storage_records_free(records);
}

/* Checks that the store can be scanned, and that a new row can be written and read. */
static void check_store(struct storage *store)
{
    struct err e = { 0 };
    struct buf got = { 0 };
    bool more;
    for (unsigned cas = 0; cas < 2; cas++) {
        struct storage_scan scan = { .cas = cas, .ns = 1, .limit = 100, .limit_bytes = 1 << 20 };
        FUZZ_CHECK(storage_scan(store, &scan, check_row, NULL, &more, &got, &e) == ERR_OK);
        buf_clear(&got);
    }
    FUZZ_CHECK(storage_put_raw(store, /* ns */ 1, BYTES("after"), BYTES("v"), &e) == ERR_OK);
    FUZZ_CHECK(storage_get_raw(store, /* ns */ 1, BYTES("after"), &got, &e) == ERR_OK &&
               got.len == 1);
    buf_free(&got);
}

/* Writes the input to the log of a new store, as batches after those that the store has written itself. Then opens the
 * store: as a single node without Raft if `single_node` is set, else as a node of a cluster. */
static void fuzz_store(struct bytes in, bool single_node)
{
    struct err e = { 0 };
    struct storage_config store_config = { .path = "/store",
                                           .engine = &engine_mem,
                                           .engine_config = { .memtable_bytes = 16 << 10 },
                                           .segment_bytes = SEGMENT,
                                           .spare_segments = 1 };
    struct storage_ident ident = { .cluster_id = { 1 }, .store_id = 7, .incarnation = INCARNATION };
    const char *path = "/store/wal/0000000000000001.seg";
    struct sim_disk *disk = sim_disk_new(1);
    struct sim_world *world = sim_world_new(1, disk);
    FUZZ_CHECK(storage_init(sim_world_env(world), &store_config, &ident, NULL, &e) == ERR_OK);
    uint64_t number, offset = find_end(disk, path, &number);
    write_batches(disk, path, offset, number, in);
    struct storage *store = NULL;
    err_t rc = single_node ? solo_open(sim_world_env(world), &store_config, &store, NULL, &e)
                           : storage_open(sim_world_env(world), &store_config, &store, &e);
    FUZZ_CHECK((rc == ERR_OK) == (store != NULL) && (rc == ERR_OK || e.msg[0] != '\0'));
    if (rc == ERR_OK) {
        if (single_node)
            check_store(store);
        else
            check_regions(store);
        storage_abandon(store);
    }
    sim_world_close(world);
    sim_disk_free(disk);
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t len)
{
    if (len == 0)
        return 0;
    struct bytes in = { data + 1, len - 1 };
    switch (data[0] % 5) {
    case 0:
        fuzz_formats(in);
        break;
    case 1:
        fuzz_log(in, /* valid_checksums */ false);
        break;
    case 2:
        fuzz_log(in, /* valid_checksums */ true);
        break;
    case 3:
        fuzz_store(in, /* single_node */ true);
        break;
    case 4:
        fuzz_store(in, /* single_node */ false);
        break;
    }
    return 0;
}
