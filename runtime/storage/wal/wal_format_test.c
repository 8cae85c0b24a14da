/* The format of the log: fixed bytes, truncated records, and malformed input. */
#include "base/test.h"

#include "base/codec.h"
#include "base/crc32c.h"
#include "base/prng.h"
#include "wal_batch.h"

static const struct wal_segment_header segment = {
    .number = 7, .incarnation = 0x1122334455667788, .bytes = 1 << 20, .salt = 0x99
};
static const struct raft_hs hs = { .term = 2, .vote = 3, .commit = 4 };

/* Builds a batch with one record of every kind, except for the *_AGAIN kinds. */
static void build_golden_batch(struct wal_batch *batch)
{
    struct raft_ent ents[2] = { { .term = 6, .len = 2, .type = RAFT_ENT_NORMAL, .data = "ab" },
                                { .term = 7, .len = 1, .type = RAFT_ENT_CONF, .data = "c" } };
    wal_batch_reset(batch);
    wal_batch_append(batch, 1, hs, 5, ents, 2);
    wal_batch_compact(batch, 1, 8, 9);
    wal_batch_snapshot(batch, 1, 10, 11, BYTES("conf"), BYTES("files!"));
    wal_batch_peer_removed(batch, 12, 13, 14, 15);
    wal_batch_local(batch, 2, BYTES("window"));
}

/* Finishes the batch, and returns its bytes with the padding. */
static struct buf bytes_of(struct wal_batch *batch, uint64_t number, uint32_t seed)
{
    struct buf all = { 0 };
    unsigned n = 0;
    CHECK_EQ(wal_batch_seal(batch, number, seed, &n), ERR_OK);
    for (unsigned i = 0; i < n; i++)
        CHECK_EQ(buf_append(&all, batch->iov[i]), ERR_OK);
    CHECK_EQ(all.len, wal_batch_bytes(batch));
    CHECK_EQ(all.len % WAL_BLOCK, 0);
    return all;
}

/* the records of build_golden_batch() */
#define GOLDEN_RECORDS                                                                             \
    "0100000053000000"                                                                             \
    "0100000000000000"                                                                             \
    "0200000000000000"                                                                             \
    "0300000000000000"                                                                             \
    "0400000000000000"                                                                             \
    "0500000000000000"                                                                             \
    "02000000"                                                                                     \
    "00000000"                                                                                     \
    "0600000000000000"                                                                             \
    "02000000"                                                                                     \
    "00"                                                                                           \
    "00"                                                                                           \
    "0000"                                                                                         \
    "6162"                                                                                         \
    "0700000000000000"                                                                             \
    "01000000"                                                                                     \
    "01"                                                                                           \
    "00"                                                                                           \
    "0000"                                                                                         \
    "63"                                                                                           \
    "0200000018000000"                                                                             \
    "0100000000000000"                                                                             \
    "0800000000000000"                                                                             \
    "0900000000000000"                                                                             \
    "030000002a000000"                                                                             \
    "0100000000000000"                                                                             \
    "0a00000000000000"                                                                             \
    "0b00000000000000"                                                                             \
    "04000000"                                                                                     \
    "636f6e66"                                                                                     \
    "06000000"                                                                                     \
    "66696c657321"                                                                                 \
    "0400000020000000"                                                                             \
    "0c00000000000000"                                                                             \
    "0d00000000000000"                                                                             \
    "0e00000000000000"                                                                             \
    "0f00000000000000"                                                                             \
    "050000000e000000"                                                                             \
    "02000000"                                                                                     \
    "00000000"                                                                                     \
    "77696e646f77"

/* the header of a batch with these records and the number 42, in `segment` */
#define GOLDEN_HEAD "0301000087ec3ada2a00000000000000050000005e5adbe4"

TEST(batch_golden_bytes)
{
    struct wal_batch batch = { 0 };
    build_golden_batch(&batch);
    uint32_t seed = wal_format_seed(&segment);
    struct buf have = bytes_of(&batch, 42, seed);
    struct buf records = test_hex(GOLDEN_RECORDS);
    CHECK_EQ(batch.length, WAL_BATCH_HEADER + records.len);
    CHECK_BYTES(bytes_from(have.data + WAL_BATCH_HEADER, records.len), buf_bytes(&records));
    /* Builds the expected header by hand. At first, `head` holds only the input of the header's own checksum: `length`,
     * `number` (42) and `records` (5). */
    uint8_t head[WAL_BATCH_HEADER];
    store_u32(head, (uint32_t)batch.length);
    store_u64(head + 4, 42);
    store_u32(head + 12, 5);
    uint32_t head_crc = crc32c(seed, bytes_from(head, 16));
    /* now the real layout; the field `crc` is 0 while the batch's checksum is computed */
    store_u32(head + 4, 0);
    store_u64(head + 8, 42);
    store_u32(head + 16, 5);
    store_u32(head + 20, head_crc);
    uint32_t crc = crc32c(crc32c(seed, bytes_from(head, sizeof head)), buf_bytes(&records));
    store_u32(head + 4, crc);
    CHECK_BYTES(bytes_from(have.data, sizeof head), bytes_from(head, sizeof head));
    /* these bytes must never change as long as the format is 1 */
    struct buf golden = test_hex(GOLDEN_HEAD);
    CHECK_BYTES(bytes_from(have.data, sizeof head), buf_bytes(&golden));
    buf_free(&golden);
    for (size_t i = batch.length; i < have.len; i++)
        CHECK_EQ(have.data[i], 0);
    buf_free(&have);
    buf_free(&records);
    wal_batch_free(&batch);
}

TEST(segment_header_golden_bytes)
{
    struct wal_segment_header header = segment;
    uint8_t out[WAL_SEGMENT_HEADER];
    wal_format_segment_header(&header, out);
    struct buf want = test_hex("464c4f5457414c0a"
                               "01000000"
                               "00000000"
                               "0700000000000000"
                               "8877665544332211"
                               "0000100000000000"
                               "9900000000000000");
    CHECK_BYTES(bytes_from(out, want.len), buf_bytes(&want));
    CHECK_EQ(load_u32(out + want.len), crc32c(0, buf_bytes(&want)));
    buf_free(&want);
    /* a truncated header leaves the output unchanged, and every flipped bit is detected */
    struct wal_segment_header decoded = { .number = 99 };
    for (size_t n = 0; n < sizeof out; n++) {
        CHECK_EQ(wal_format_take_segment_header(bytes_from(out, n), &decoded), ERR_SHORT);
        CHECK_EQ(decoded.number, 99);
    }
    for (size_t i = 0; i < sizeof out * 8; i++) {
        out[i / 8] ^= (uint8_t)(1 << i % 8);
        CHECK_EQ(wal_format_take_segment_header(bytes_from(out, sizeof out), &decoded),
                 ERR_CORRUPTION);
        out[i / 8] ^= (uint8_t)(1 << i % 8);
    }
    CHECK_EQ(wal_format_take_segment_header(bytes_from(out, sizeof out), &decoded), ERR_OK);
    CHECK_EQ(decoded.number, 7);
    CHECK_EQ(decoded.bytes, 1 << 20);
    store_u32(out + 8, 2); /* format 2, with a valid crc */
    store_u32(out + 48, crc32c(0, bytes_from(out, 48)));
    CHECK_EQ(wal_format_take_segment_header(bytes_from(out, sizeof out), &decoded),
             ERR_UPGRADE_REQUIRED);
}

/* The checksums depend on the segment's number, incarnation and salt. So the same bytes are no valid batch in another
 * segment. */
TEST(a_batch_belongs_to_its_segment_and_store)
{
    struct wal_segment_header others[3] = { segment, segment, segment };
    others[0].number++;
    others[1].incarnation++;
    others[2].salt++;
    struct wal_batch batch = { 0 };
    build_golden_batch(&batch);
    uint32_t seed = wal_format_seed(&segment);
    struct buf have = bytes_of(&batch, 42, seed);
    struct bytes whole = bytes_from(have.data, batch.length);
    struct wal_batch_header header;
    CHECK_EQ(wal_format_take_batch_header(whole, seed, have.len, &header), ERR_OK);
    CHECK_EQ(wal_format_batch_crc(seed, whole), header.crc);
    for (unsigned i = 0; i < 3; i++) {
        uint32_t other = wal_format_seed(&others[i]);
        CHECK(wal_format_batch_crc(other, whole) != header.crc);
        CHECK_EQ(wal_format_take_batch_header(whole, other, have.len, &header), ERR_CORRUPTION);
    }
    buf_free(&have);
    wal_batch_free(&batch);
}

TEST(batch_header_with_impossible_lengths_is_refused)
{
    static const struct {
        uint32_t length, records;
        uint64_t number, room;
        err_t rc;
    } rows[] = {
        { 32, 1, 1, 4096, ERR_OK },
        { 31, 1, 1, 4096, ERR_CORRUPTION }, /* too short for a record */
        { 0, 0, 0, 4096, ERR_CORRUPTION },  /* zeros are the end of the log */
        { 4096, 1, 1, 4096, ERR_OK },
        { 4097, 1, 1, 4096, ERR_CORRUPTION }, /* longer than its segment */
        { WAL_BATCH_LARGEST, 1, 1, 1ull << 40, ERR_OK },
        { WAL_BATCH_LARGEST + 1, 1, 1, 1ull << 40, ERR_CORRUPTION },
        { UINT32_MAX, 1, 1, UINT64_MAX, ERR_CORRUPTION },
        { 40, 2, 1, 4096, ERR_OK },
        { 39, 2, 1, 4096, ERR_CORRUPTION }, /* two records need 16 bytes of headers */
        { 32, 0, 1, 4096, ERR_CORRUPTION },
        { 32, 1, 0, 4096, ERR_CORRUPTION },
    };
    for (size_t i = 0; i < sizeof rows / sizeof rows[0]; i++) {
        uint8_t bytes[WAL_BATCH_HEADER];
        struct wal_batch_header header = { .length = rows[i].length,
                                           .number = rows[i].number,
                                           .records = rows[i].records },
                                decoded = { .length = 7 };
        wal_format_batch_header(&header, /* seed */ 3, bytes);
        CHECK_EQ(wal_format_take_batch_header(bytes_from(bytes, sizeof bytes), 3, rows[i].room,
                                              &decoded),
                 rows[i].rc);
        CHECK_EQ(decoded.length, rows[i].rc == ERR_OK ? rows[i].length : 7);
        for (size_t n = 0; n < sizeof bytes; n++)
            CHECK_EQ(wal_format_take_batch_header(bytes_from(bytes, n), 3, rows[i].room, &decoded),
                     ERR_SHORT);
    }
}

/* A truncated record of any kind gives ERR_SHORT, and changes neither input nor output. */
TEST(every_truncation_of_every_record)
{
    struct buf all = test_hex(GOLDEN_RECORDS);
    struct bytes in = buf_bytes(&all);
    static const enum wal_kind kinds[] = { WAL_APPEND, WAL_COMPACT, WAL_SNAPSHOT, WAL_PEER_REMOVED,
                                           WAL_LOCAL };
    for (size_t k = 0; k < 5; k++) {
        struct bytes before = in;
        struct wal_record record;
        CHECK_EQ(wal_format_take_record(&in, &record), ERR_OK);
        CHECK_EQ(record.kind, kinds[k]);
        size_t size = before.len - in.len;
        for (size_t n = 0; n < size; n++) {
            struct bytes cut = bytes_from(before.data, n);
            struct wal_record untouched = { .region = 77 };
            CHECK_EQ(wal_format_take_record(&cut, &untouched), ERR_SHORT);
            CHECK_EQ(cut.len, n);
            CHECK_EQ(untouched.region, 77);
        }
        /* Tries all lengths in the record's header. With a wrong one, the payload ends too early or too late. */
        uint8_t *copy = malloc(size + 8);
        for (size_t n = WAL_RECORD_HEADER; n < size + 8; n++) {
            memcpy(copy, before.data, size);
            memset(copy + size, 1, 8);
            store_u32(copy + 4, (uint32_t)(n - WAL_RECORD_HEADER));
            struct bytes with_other_length = bytes_from(copy, size + 8);
            err_t rc = wal_format_take_record(&with_other_length, &record);
            /* a LOCAL record may have any length, because its value is the rest of the payload */
            bool any_length = kinds[k] == WAL_LOCAL && n >= WAL_RECORD_HEADER + 8;
            CHECK_EQ(rc, n == size || any_length ? ERR_OK : ERR_CORRUPTION);
        }
        free(copy);
    }
    CHECK_EQ(in.len, 0);
    buf_free(&all);
}

TEST(records_hold_what_was_written)
{
    struct buf all = test_hex(GOLDEN_RECORDS);
    struct bytes in = buf_bytes(&all);
    struct wal_record record;
    struct raft_ent ent;
    CHECK_EQ(wal_format_take_record(&in, &record), ERR_OK);
    CHECK_EQ(record.region, 1);
    CHECK_EQ(record.append.hs.term, 2);
    CHECK_EQ(record.append.hs.vote, 3);
    CHECK_EQ(record.append.hs.commit, 4);
    CHECK_EQ(record.append.first, 5);
    CHECK_EQ(record.append.count, 2);
    CHECK(wal_format_take_entry(&record.append.entries, &ent));
    CHECK_EQ(ent.term, 6);
    CHECK_EQ(ent.type, RAFT_ENT_NORMAL);
    CHECK_BYTES(bytes_from(ent.data, ent.len), BYTES("ab"));
    CHECK(wal_format_take_entry(&record.append.entries, &ent));
    CHECK_EQ(ent.type, RAFT_ENT_CONF);
    CHECK(!wal_format_take_entry(&record.append.entries, &ent));
    CHECK_EQ(wal_format_take_record(&in, &record), ERR_OK);
    CHECK_EQ(record.compact.index, 8);
    CHECK_EQ(record.compact.term, 9);
    CHECK_EQ(wal_format_take_record(&in, &record), ERR_OK);
    CHECK_EQ(record.snap.index, 10);
    CHECK_BYTES(record.snap.conf, BYTES("conf"));
    CHECK_BYTES(record.snap.files, BYTES("files!"));
    CHECK_EQ(wal_format_take_record(&in, &record), ERR_OK);
    CHECK_EQ(record.region, 12);
    CHECK_EQ(record.removed_peer.peer, 13);
    CHECK_EQ(record.removed_peer.conf_ver, 14);
    CHECK_EQ(record.removed_peer.version, 15);
    CHECK_EQ(wal_format_take_record(&in, &record), ERR_OK);
    CHECK_EQ(record.local.kind, 2);
    CHECK_BYTES(record.local.value, BYTES("window"));
    buf_free(&all);
}

TEST(unknown_kinds_require_an_upgrade_and_unknown_flags_are_damage)
{
    struct buf bytes = test_hex("0800000000000000"); /* an empty record of kind 8 */
    struct bytes in = buf_bytes(&bytes);
    struct wal_record record;
    CHECK_EQ(wal_format_take_record(&in, &record), ERR_UPGRADE_REQUIRED);
    bytes.data[0] = 0;
    CHECK_EQ(wal_format_take_record(&in, &record), ERR_CORRUPTION);
    bytes.data[0] = WAL_LOCAL;
    bytes.data[1] = 1; /* this byte must be 0 */
    CHECK_EQ(wal_format_take_record(&in, &record), ERR_CORRUPTION);
    buf_free(&bytes);
}

/* A SNAPSHOT or PEER_REMOVED record that is written again has another kind than the original, and the same payload. */
TEST(rewritten_records_have_kinds_of_their_own)
{
    struct wal_batch batch = { 0 };
    wal_batch_reset(&batch);
    wal_batch_snapshot(&batch, 1, 10, 11, BYTES("conf"), BYTES("files!"));
    wal_batch_snapshot_keep_log(&batch, 1, 10, 11, BYTES("conf"), BYTES("files!"));
    wal_batch_peer_removed(&batch, 12, 13, 14, 15);
    wal_batch_peer_removed_again(&batch, 12, 13, 14, 15);
    struct bytes in =
        bytes_from(batch.scratch.data + WAL_BATCH_HEADER, batch.scratch.len - WAL_BATCH_HEADER);
    static const enum wal_kind kinds[] = { WAL_SNAPSHOT, WAL_SNAPSHOT_KEEP_LOG, WAL_PEER_REMOVED,
                                           WAL_PEER_REMOVED_AGAIN };
    for (size_t k = 0; k < 4; k++) {
        /* the payload has 42 bytes in these SNAPSHOT records, and 32 in a PEER_REMOVED */
        size_t size = WAL_RECORD_HEADER + (k < 2 ? 42 : 32);
        CHECK_EQ(in.data[0], kinds[k]);
        /* except for its first byte, the kind, a copy equals the record before it */
        if (k % 2 == 1)
            CHECK_BYTES(bytes_from(in.data + 1, size - 1),
                        bytes_from(in.data + 1 - size, size - 1));
        struct wal_record record;
        CHECK_EQ(wal_format_take_record(&in, &record), ERR_OK);
        CHECK_EQ(record.kind, kinds[k]);
        CHECK_EQ(record.region, k < 2 ? 1 : 12);
    }
    CHECK_EQ(in.len, 0);
    wal_batch_free(&batch);
}

/* The payload has room for one entry without data. The rows claim more entries than that, an index of 0, an index that
 * overflows, or data that is not there. Each must be refused as damage. */
TEST(append_with_impossible_counts_is_refused)
{
    uint8_t bytes[WAL_RECORD_HEADER + WAL_APPEND_HEADER + WAL_ENTRY_HEADER];
    static const struct {
        raft_index first;
        uint32_t count, length;
    } rows[] = { { 1, UINT32_MAX, 0 }, { 1, 2, 0 },          { 0, 1, 0 },
                 { UINT64_MAX, 1, 0 }, { 1, 1, UINT32_MAX }, { 1, 1, 1 } };
    for (size_t i = 0; i < sizeof rows / sizeof rows[0]; i++) {
        uint8_t *at = bytes;
        wal_format_put_record(&at, WAL_APPEND, WAL_APPEND_HEADER + WAL_ENTRY_HEADER);
        wal_format_put_append(&at, 1, hs, rows[i].first, rows[i].count);
        wal_format_put_entry(&at, /* term */ 1, /* type */ 0, rows[i].length);
        struct bytes in = bytes_from(bytes, sizeof bytes);
        struct wal_record record;
        CHECK_EQ(wal_format_take_record(&in, &record), ERR_CORRUPTION);
    }
}

/* Decodes random bytes, and valid records of which up to three bytes were changed. No decoded entry may reach beyond
 * the end of the input. */
TEST(decoding_random_bytes_reads_only_the_input)
{
    struct prng prng;
    prng_seed(&prng, 5);
    struct buf golden = test_hex(GOLDEN_RECORDS);
    unsigned taken = 0;
    for (unsigned i = 0; i < 20000; i++) {
        size_t len = i % 2 ? golden.len : (size_t)prng_below(&prng, 200);
        /* exactly as large as the input, so that the address sanitizer finds reads beyond its end */
        uint8_t *bytes = malloc(len > 0 ? len : 1);
        prng_fill(&prng, bytes, len);
        if (i % 2) {
            memcpy(bytes, golden.data, len);
            for (unsigned k = 0; k < 3; k++)
                bytes[prng_below(&prng, len)] = (uint8_t)prng_u64(&prng);
        }
        struct bytes in = bytes_from(bytes, len);
        struct wal_record record;
        while (in.len > 0 && wal_format_take_record(&in, &record) == ERR_OK) {
            struct raft_ent ent;
            taken++;
            if (record.kind == WAL_APPEND)
                while (wal_format_take_entry(&record.append.entries, &ent))
                    CHECK((const uint8_t *)ent.data + ent.len <= bytes + len);
        }
        free(bytes);
    }
    CHECK(taken > 1000);
    buf_free(&golden);
}

TEST(a_large_entry_is_borrowed_and_a_small_one_copied)
{
    static uint8_t big[100000];
    memset(big, 'x', sizeof big);
    struct raft_ent ents[] = { { .term = 1, .len = sizeof big, .data = big },
                               { .term = 1, .len = 4, .data = big } };
    struct wal_batch batch = { 0 };
    wal_batch_reset(&batch);
    wal_batch_append(&batch, 1, hs, 5, ents, 2);
    struct buf all = bytes_of(&batch, 9, 1);
    CHECK(batch.piece_count == 3); /* copied bytes, the borrowed `big`, copied bytes */
    CHECK(memmem(all.data, all.len, big, sizeof big) != NULL);
    buf_free(&all);
    wal_batch_free(&batch);
}

TEST(a_batch_has_a_limit)
{
    static uint8_t zeros[WAL_BATCH_MAX];
    struct wal_batch batch = { 0 };
    unsigned n;
    wal_batch_reset(&batch);
    /* A batch of exactly the limit has no room for another record. A LOCAL record has 8 bytes before its value. */
    wal_batch_local(&batch, 1,
                    bytes_from(zeros, WAL_BATCH_MAX - WAL_BATCH_HEADER - WAL_RECORD_HEADER - 8));
    CHECK_EQ(wal_batch_seal(&batch, 1, 1, &n), ERR_OK);
    CHECK_EQ(wal_batch_bytes(&batch), WAL_BATCH_MAX);
    wal_batch_local(&batch, 1, BYTES(""));
    CHECK_EQ(wal_batch_seal(&batch, 1, 1, &n), ERR_TOO_LARGE);
    /* a reset clears the error */
    wal_batch_reset(&batch);
    wal_batch_local(&batch, 1, BYTES("again"));
    CHECK_EQ(wal_batch_seal(&batch, 1, 1, &n), ERR_OK);
    /* a large batch may exceed WAL_BATCH_MAX */
    batch.large = true;
    wal_batch_reset(&batch);
    for (unsigned i = 0; i < 2000; i++) /* more parts than one system call takes (1024) */
        wal_batch_local(&batch, 1, bytes_from(zeros, 40 << 10));
    CHECK_EQ(wal_batch_seal(&batch, 1, 1, &n), ERR_OK);
    CHECK(n <= 1024);
    CHECK(wal_batch_bytes(&batch) > 2000 * (40 << 10));
    wal_batch_free(&batch);
}

TEST_MAIN()
