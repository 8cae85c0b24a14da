/* A long log: its limits, and what it costs to read from it. */
#include "storage/retention.h"

#include "storage/rows.h"
#include "store_int.h"
#include "testing/fixture.h"

enum { A = 7, B = 8, PAYLOAD = 3000 };

/* Writes one batch with an entry of A, and then one of B. */
static void append(struct fixture *f, raft_index index)
{
    static const uint8_t payload[PAYLOAD];
    struct raft_ent ent = { .term = 1, .index = index, .data = payload, .len = PAYLOAD };
    struct storage_records *records = storage_records_new(f->store);
    struct err e = { 0 };
    for (uint64_t region = A; region <= B; region++)
        CHECK_EQ(storage_records_append(records, region, (struct raft_hs){ .term = 1 }, &ent, 1),
                 ERR_OK);
    CHECK_OK(storage_sync(f->store, records, &e), e);
    storage_records_free(records);
}

static err_t read_entry(struct fixture *f, uint64_t region, raft_index index)
{
    struct buf bytes = { 0 };
    struct raft_ent ent;
    uint32_t n;
    err_t rc = storage_entries(f->store, region, index, index + 1, SIZE_MAX, 1, &bytes, &ent, &n,
                               &(struct err){ 0 });
    buf_free(&bytes);
    return rc;
}

TEST(a_read_checks_its_own_record_and_needs_no_other)
{
    struct fixture f = fixture_ready(1);
    struct err e = { 0 };
    append(&f, 1);
    CHECK_OK(sim_disk_flip_bit(f.disk, "/store/wal/0000000000000001.seg",
                               wal_last_batch_offset(f.store->wal) + PAYLOAD / 2, 0),
             e);
    CHECK_EQ(read_entry(&f, A, 1), ERR_DATA_LOSS);
    CHECK_EQ(read_entry(&f, B, 1), ERR_OK);
    fixture_free(&f);
}

TEST(a_long_log_needs_no_more_descriptors_and_has_limits)
{
    const uint64_t plenty = 1 << 30;
    struct fixture f = fixture_ready(2);
    raft_index last = 0;
    while (f.store->segments <= STORE_SEGMENTS_MAX + 2)
        append(&f, ++last);
    size_t open_files = sim_disk_open_files(f.disk);
    for (raft_index index = 1; index <= last; index++)
        CHECK_EQ(read_entry(&f, A, index), ERR_OK);
    CHECK_EQ(sim_disk_open_files(f.disk), open_files);
    CHECK_EQ(storage_log_bytes_after(f.store, A, last - 5) / PAYLOAD, 5);
    storage_reclaim(f.store, /* disk_full */ false);
    CHECK(f.store->space.reclaim.lent_bytes >= 2 * last * sizeof(struct wal_index_place));
    f.store->config.engine_config.block_cache_bytes = plenty;
    CHECK(storage_log_exceeds(f.store, plenty, plenty) == NULL);
    CHECK_STR(storage_log_exceeds(f.store, 0, plenty), "size of the store");
    CHECK_STR(storage_log_exceeds(f.store, plenty, 0), "free disk space");
    f.store->config.engine_config.block_cache_bytes = last * sizeof(struct wal_index_place);
    CHECK_STR(storage_log_exceeds(f.store, plenty, plenty), "memory");
    f.store->config.limits.segments_max = 2;
    f.store->config.engine_config.block_cache_bytes = plenty;
    uint64_t log_bytes = f.store->segments * FIXTURE_SEGMENT;
    CHECK_STR(storage_log_exceeds(f.store, 19 * log_bytes, plenty), "number of segments");
    CHECK(storage_log_exceeds(f.store, 20 * log_bytes, plenty) == NULL);
    fixture_free(&f);
}

TEST(the_engine_is_flushed_while_another_region_keeps_the_log)
{
    struct fixture f = fixture_ready(3);
    struct err e = { 0 };
    raft_index last = 0;
    while (f.store->segments < 3)
        append(&f, ++last);
    CHECK_OK(storage_flush(f.store, &e), e);
    engine_mem_hold(f.store->engine, true);
    fixture_put(&f, "k", "v");
    CHECK_OK(storage_maintain(f.store, &e), e);
    while (f.store->segments < 3 * STORE_SEGMENTS_MAX) {
        append(&f, ++last);
        CHECK_OK(storage_preallocate(f.store, &e), e);
    }
    uint64_t durable;
    CHECK_OK(storage_durable_batch(f.store, &durable, &e), e);
    CHECK_EQ(durable, storage_batch(f.store));
    fixture_free(&f);
}

TEST_MAIN()
