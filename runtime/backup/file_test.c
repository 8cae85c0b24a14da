/* A file is read back as it was written, and no damage goes unnoticed. */
#include "backup/file.h"

#include <stdlib.h>

#include <zstd.h>

#include "base/codec.h"
#include "base/crc32c.h"
#include "base/digest.h"
#include "base/pb.h"
#include "base/test.h"

static err_t write_block(struct backup_writer *w, struct bytes rows, struct err *e)
{
    struct buf block = { 0 };
    backup_compress(rows, &block);
    err_t rc = backup_writer_compressed(w, rows, &block, e);
    buf_free(&block);
    return rc;
}

static err_t write_to(void *user, struct bytes bytes, struct err *e)
{
    (void)e;
    return buf_append(user, bytes);
}

struct source {
    struct bytes left;
    size_t read_max;  /* the most bytes that one read returns; 0: no limit */
    struct bytes all; /* only for seek_in() */
};

static err_t read_from(void *user, void *to, size_t len, size_t *got, struct err *e)
{
    struct source *s = user;
    (void)e;
    *got = len < s->left.len ? len : s->left.len;
    if (s->read_max != 0 && *got > s->read_max)
        *got = s->read_max;
    if (*got > 0)
        memcpy(to, s->left.data, *got);
    s->left = bytes_from(s->left.data + *got, s->left.len - *got);
    return ERR_OK;
}

static const struct backup_namespace namespaces[] = {
    { .id = 1,
      .name = { (const uint8_t *)"default", 7 },
      .mode = { (const uint8_t *)"strong", 6 } },
    { .id = 7,
      .name = { (const uint8_t *)"carts", 5 },
      .mode = { (const uint8_t *)"eventual", 8 },
      .function = { (const uint8_t *)"return f", 8 },
      .app = { (const uint8_t *)"{\"files\":[]}", 12 } },
};

static void put_row(struct buf *rows, enum backup_row_kind kind, uint32_t ns, const char *key,
                    const char *value, uint64_t version)
{
    struct backup_row row = { kind, ns, version, BYTES(key), BYTES(value) };
    CHECK_EQ(backup_row_put(rows, &row), ERR_OK);
}

enum { BLOCKS = 3, NO_LIMIT = 0 /* for `read_max` */ };

/* Writes a file with BLOCKS blocks of rows. `ends` (may be NULL) gets the end offsets of the head, of each block of
 * rows, and of the file. */
static struct buf make_file(uint64_t id, size_t ends[BLOCKS + 2])
{
    struct backup_head head = { .id = id,
                                .stamp = 99,
                                .created_ms = 5,
                                .cluster = BYTES("0123456789abcdef"),
                                .program = BYTES("flotilla/1"),
                                .sums_key = BYTES("0123456789abcdef"),
                                .users = BYTES("[{\"name\":\"anna\"}]"),
                                .scripts = BYTES("[]"),
                                .namespaces = namespaces,
                                .namespace_count = 2 };
    struct buf file = { 0 }, rows = { 0 };
    struct backup_writer *w = NULL;
    struct backup_sums *sums = backup_sums_new(head.sums_key);
    struct err e = { 0 };
    CHECK_OK(backup_writer_new(write_to, &file, &head, &w, &e), e);
    for (unsigned i = 0; i < BLOCKS; i++) {
        if (ends != NULL)
            ends[i] = file.len;
        buf_clear(&rows);
        put_row(&rows, BACKUP_RAW, 1, "k", "value", 0);
        put_row(&rows, BACKUP_VERSIONED, 7, "versioned", "", 1 + i);
        put_row(&rows, BACKUP_DELETED, 1, "gone", "", UINT64_MAX);
        CHECK_OK(write_block(w, buf_bytes(&rows), &e), e);
    }
    if (ends != NULL)
        ends[BLOCKS] = file.len;
    CHECK_OK(backup_writer_end(w, sums, &e), e);
    backup_sums_free(sums);
    CHECK_EQ(backup_writer_row_count(w), 3 * BLOCKS);
    CHECK_EQ(backup_writer_bytes(w), file.len);
    if (ends != NULL)
        ends[BLOCKS + 1] = file.len;
    backup_writer_free(w);
    buf_free(&rows);
    return file;
}

/* Reads a whole file, at most `read_max` bytes at a time (0: no limit), and counts its rows. Returns the first
 * error. */
static err_t read_all(struct bytes file, size_t read_max, uint64_t *rows)
{
    struct source source = { .left = file, .read_max = read_max };
    struct backup_reader *r = NULL;
    struct err e = { 0 };
    bool end = false;
    struct bytes block;
    *rows = 0;
    err_t rc = backup_reader_new(read_from, &source, &r, &e);
    while (rc == ERR_OK && !end) {
        rc = backup_reader_rows(r, &block, &end, &e);
        struct backup_row row;
        while (rc == ERR_OK && !end && backup_row_take(&block, &row))
            ++*rows;
    }
    CHECK_EQ(rc, e.code);
    CHECK((rc == ERR_OK) == (e.msg[0] == 0));
    if (rc == ERR_OK) {
        const struct backup_head *head = backup_reader_head(r);
        CHECK(head->stamp == 99 && head->created_ms == 5 && head->namespace_count == 2);
        CHECK_BYTES(head->namespaces[1].function, BYTES("return f"));
        CHECK_BYTES(head->namespaces[1].app, namespaces[1].app);
        CHECK_BYTES(head->users, BYTES("[{\"name\":\"anna\"}]"));
        CHECK_BYTES(head->scripts, BYTES("[]"));
        CHECK(head->namespaces[0].raw == BLOCKS && head->namespaces[0].deleted == BLOCKS);
        /* 9: the length of the key "versioned", whose value is empty */
        CHECK(head->namespaces[1].versioned == BLOCKS && head->namespaces[1].bytes == 9 * BLOCKS);
        CHECK_EQ(backup_reader_bytes(r), file.len);
    }
    backup_reader_free(r);
    return rc;
}

TEST(backup_file_is_read_as_it_was_written)
{
    struct buf file = make_file(/* id */ 1, NULL);
    uint64_t rows;
    CHECK_EQ(read_all(buf_bytes(&file), NO_LIMIT, &rows), ERR_OK);
    CHECK_EQ(rows, 3 * BLOCKS);
    CHECK_EQ(read_all(buf_bytes(&file), /* read_max */ 1, &rows), ERR_OK);
    CHECK_EQ(rows, 3 * BLOCKS);
    buf_free(&file);
}

TEST(backup_file_that_is_cut_off_is_not_whole)
{
    struct buf file = make_file(/* id */ 1, NULL);
    uint64_t rows;
    /* without the 4 bytes "FKB1" the file is not recognised as a backup */
    for (size_t len = 0; len < file.len; len++)
        CHECK_EQ(read_all(bytes_from(file.data, len), NO_LIMIT, &rows),
                 len < 4 ? ERR_INVALID_ARGUMENT : ERR_DATA_LOSS);
    buf_free(&file);
}

TEST(backup_file_shows_every_changed_byte)
{
    struct buf file = make_file(/* id */ 1, NULL);
    uint64_t rows;
    for (size_t i = 0; i < file.len; i++)
        for (unsigned bit = 0; bit < 8; bit += 3) {
            file.data[i] ^= (uint8_t)(1u << bit);
            CHECK(read_all(buf_bytes(&file), NO_LIMIT, &rows) != ERR_OK);
            file.data[i] ^= (uint8_t)(1u << bit);
        }
    /* a byte after the end is noticed too */
    CHECK_EQ(buf_append(&file, BYTES("x")), ERR_OK);
    CHECK_EQ(read_all(buf_bytes(&file), NO_LIMIT, &rows), ERR_CORRUPTION);
    buf_free(&file);
}

/* Reads a file that consists of `a` up to offset `until`, and of `b` from offset `from` on. Returns the first error. */
static err_t read_joined(const struct buf *a, size_t until, const struct buf *b, size_t from)
{
    struct buf joined = { 0 };
    uint64_t rows;
    CHECK_EQ(buf_append(&joined, bytes_from(a->data, until)), ERR_OK);
    CHECK_EQ(buf_append(&joined, bytes_from(b->data + from, b->len - from)), ERR_OK);
    err_t rc = read_all(buf_bytes(&joined), NO_LIMIT, &rows);
    buf_free(&joined);
    return rc;
}

TEST(backup_file_has_each_of_its_blocks_once)
{
    size_t ends[BLOCKS + 2];
    struct buf file = make_file(/* id */ 1, ends), other = make_file(/* id */ 2, NULL);
    CHECK_EQ(file.len, other.len);
    CHECK_EQ(read_joined(&file, ends[0], &file, ends[0]), ERR_OK);          /* the file as it is */
    CHECK_EQ(read_joined(&file, ends[0], &file, ends[1]), ERR_CORRUPTION);  /* a missing block */
    CHECK_EQ(read_joined(&file, ends[1], &file, ends[0]), ERR_CORRUPTION);  /* a repeated block */
    CHECK_EQ(read_joined(&file, ends[1], &other, ends[1]), ERR_CORRUPTION); /* two backups mixed */
    CHECK_EQ(read_joined(&file, ends[1], &file, ends[BLOCKS]), ERR_CORRUPTION); /* two missing */
    buf_free(&file);
    buf_free(&other);
}

/* Appends a block that is built by hand. Its header (file.h) has 36 bytes, with the checksum at offset 32. */
static void add_block(struct buf *file, uint32_t kind, uint32_t number, const struct buf *content)
{
    uint8_t block[500], *at = block;
    size_t len =
        ZSTD_compress(block + 36, sizeof block - 36, content->data, content->len, /* level */ 1);
    put_bytes(&at, BYTES("FKB1"));
    put_u32(&at, kind);
    put_u64(&at, /* id of the backup */ 7);
    put_u32(&at, number);
    put_u32(&at, (uint32_t)content->len);
    put_u64(&at, len);
    put_u32(&at, /* checksum, filled in below */ 0);
    store_u32(block + 32, crc32c(0, bytes_from(block, 36 + len)));
    CHECK_EQ(buf_append(file, bytes_from(block, 36 + len)), ERR_OK);
}

/* Makes an empty backup that has only a HEAD and an END block, and no SUMS block. The numbers 1, 7 and 2 are the
 * protobuf fields (file.c) of the format, the key and the digest. */
static struct buf make_without_sums(uint64_t format, struct bytes sums_key)
{
    struct buf file = { 0 }, head = { 0 }, end = { 0 };
    pb_append_u64(&head, 1, format);
    pb_append_bytes(&head, 7, sums_key);
    add_block(&file, /* HEAD */ 1, /* number */ 0, &head);
    struct digest digest = digest_of(buf_bytes(&file));
    pb_append_bytes(&end, 2, bytes_from(digest.bytes, sizeof digest.bytes));
    add_block(&file, /* END */ 3, /* number */ 1, &end);
    buf_free(&head);
    buf_free(&end);
    return file;
}

/* Reads a backup that should have neither rows nor checksums, and frees its bytes. Returns the first error. */
static err_t read_empty(struct buf file)
{
    struct source source = { .left = buf_bytes(&file) };
    struct backup_reader *r = NULL;
    struct err e = { 0 };
    struct bytes rows;
    bool end = false;
    err_t rc = backup_reader_new(read_from, &source, &r, &e);
    if (rc == ERR_OK)
        rc = backup_reader_rows(r, &rows, &end, &e);
    CHECK(rc != ERR_OK || (end && backup_reader_sums(r).len == 0));
    backup_reader_free(r);
    buf_free(&file);
    return rc;
}

TEST(backup_file_of_the_first_format_has_no_checksums_of_rows)
{
    CHECK_EQ(read_empty(make_without_sums(/* format */ 1, BYTES(""))), ERR_OK);
    /* format 2 must have the checksums, and a key for them */
    CHECK_EQ(read_empty(make_without_sums(2, BYTES("0123456789abcdef"))), ERR_CORRUPTION);
    CHECK_EQ(read_empty(make_without_sums(2, BYTES(""))), ERR_CORRUPTION);
    CHECK_EQ(read_empty(make_without_sums(BACKUP_FORMAT + 1, BYTES(""))), ERR_UPGRADE_REQUIRED);
}

TEST(backup_writer_refuses_rows_that_no_reader_accepts)
{
    struct buf file = { 0 }, rows = { 0 };
    struct backup_head head = { .id = 1, .namespaces = namespaces, .namespace_count = 1 };
    struct backup_writer *w = NULL;
    struct err e = { 0 };
    CHECK_OK(backup_writer_new(write_to, &file, &head, &w, &e), e);
    put_row(&rows, BACKUP_RAW, /* ns */ 7, "k", "v", 0); /* the head has only namespace 1 */
    CHECK_EQ(write_block(w, buf_bytes(&rows), &e), ERR_CORRUPTION);
    buf_clear(&rows);
    put_row(&rows, BACKUP_VERSIONED, 1, "k", "v", /* version */ 0); /* 0 is only for raw rows */
    CHECK_EQ(write_block(w, buf_bytes(&rows), &e), ERR_CORRUPTION);
    backup_writer_free(w);
    buf_free(&file);
    buf_free(&rows);
}

/* ---- One namespace ---- */

static err_t seek_in(void *user, uint64_t offset, struct err *e)
{
    struct source *s = user;
    (void)e;
    CHECK(offset <= s->all.len);
    s->left = bytes_from(s->all.data + offset, s->all.len - offset);
    return ERR_OK;
}

/* Writes a block with one row for each character of `blocks`, which is the id of its namespace. `ends` gets the end
 * offsets of the head, of these blocks, and of SUMS. */
static struct buf make_blocks(const char *blocks, size_t *ends)
{
    const struct backup_head head = { .id = 1,
                                      .sums_key = BYTES("0123456789abcdef"),
                                      .namespaces = namespaces,
                                      .namespace_count = 2 };
    struct buf file = { 0 }, rows = { 0 };
    struct backup_writer *w = NULL;
    struct backup_sums *sums = backup_sums_new(head.sums_key);
    struct err e = { 0 };
    CHECK_OK(backup_writer_new(write_to, &file, &head, &w, &e), e);
    for (*ends++ = file.len; *blocks != '\0'; *ends++ = file.len, blocks++) {
        buf_clear(&rows);
        put_row(&rows, BACKUP_RAW, (uint32_t)(*blocks - '0'), blocks, "value", 0);
        backup_sums_add(sums, buf_bytes(&rows));
        CHECK_OK(write_block(w, buf_bytes(&rows), &e), e);
    }
    CHECK_OK(backup_writer_end(w, sums, &e), e);
    *ends = file.len - load_u32(file.data + file.len - 12);
    backup_sums_free(sums);
    backup_writer_free(w);
    buf_free(&rows);
    return file;
}

struct selected {
    err_t rc;
    bool has_index, has_right_sum;
    size_t blocks;
};

static struct selected read_namespace(const struct buf *file, uint32_t ns)
{
    struct source source = { .left = buf_bytes(file), .all = buf_bytes(file) };
    struct backup_selection selection = { 0 };
    struct backup_reader *r = NULL;
    struct backup_sums *sums = backup_sums_new(BYTES("0123456789abcdef"));
    struct err e = { 0 };
    struct bytes rows;
    struct selected s = { .rc = backup_reader_new(read_from, &source, &r, &e) };
    if (s.rc == ERR_OK)
        s.rc = backup_reader_select(r, ns, seek_in, file->len, &selection, &e);
    for (bool end = false;
         s.rc == ERR_OK && (s.rc = backup_reader_rows(r, &rows, &end, &e)) == ERR_OK && !end;
         s.blocks++)
        backup_sums_add(sums, rows);
    const struct backup_sum sum = backup_sums_of_namespace(sums, ns);
    s.has_index = selection.has_index;
    s.has_right_sum = s.rc == ERR_OK && memcmp(&sum, &selection.sum, sizeof sum) == 0;
    CHECK(!s.has_right_sum || backup_reader_bytes(r) == selection.bytes);
    backup_reader_free(r);
    backup_sums_free(sums);
    return s;
}

static void check_selected(const char *blocks, uint32_t ns, size_t read)
{
    size_t ends[64];
    struct buf file = make_blocks(blocks, ends);
    struct selected s = read_namespace(&file, ns);
    CHECK(s.has_index && s.has_right_sum);
    CHECK_EQ(s.blocks, read);
    buf_free(&file);
}

TEST(backup_file_index_skips_the_blocks_of_other_namespaces)
{
    check_selected("1177111171", 7, 3);
    check_selected("1177111171", 1, 7);
    check_selected("111", 7, 0);
    check_selected("171", /* not in the head */ 9, 0);
    /* the 16th extent grows over two gaps */
    check_selected("717171717171717171717171717171717171", 7, 18 + 2);
}

TEST(backup_file_index_shows_every_changed_byte_that_is_read)
{
    size_t ends[5];
    struct buf file = make_blocks("171", ends);
    for (size_t i = 0; i < file.len; i++) {
        bool is_read = i < ends[0] || (i >= ends[1] && i < ends[2]) || i >= ends[4];
        file.data[i] ^= 4;
        CHECK_EQ(read_namespace(&file, 7).rc != ERR_OK, is_read);
        file.data[i] ^= 4;
    }
    buf_free(&file);
}

static void repair_crc(struct buf *file, size_t from, size_t to)
{
    store_u32(file->data + from + 32, 0);
    store_u32(file->data + from + 32, crc32c(0, bytes_from(file->data + from, to - from)));
}

TEST(backup_file_index_shows_changes_that_have_a_right_crc)
{
    enum { INDEX_BYTES = DIGEST_SIZE + 2 * 17 + 3 * 20, OWN_BYTES = 17 + 20, TRAILER_BYTES = 16 };
    size_t ends[5];
    struct buf file = make_blocks("171", ends);
    size_t in_head = (size_t)((uint8_t *)memmem(file.data, ends[0], "abcdef", 6) - file.data);
    const struct {
        size_t from, to; /* the bytes to change */
        size_t block, block_end;
    } parts[] = {
        { in_head, in_head + 6, 0, 36 + load_u64(file.data + 24) },
        { ends[2] - strlen("value"), ends[2], ends[1], ends[2] },
        { file.len - TRAILER_BYTES - INDEX_BYTES,
          file.len - TRAILER_BYTES - INDEX_BYTES + DIGEST_SIZE, ends[4], file.len },
        { file.len - TRAILER_BYTES - OWN_BYTES, file.len - 8, ends[4], file.len },
    };
    for (size_t p = 0; p < sizeof parts / sizeof *parts; p++)
        for (size_t i = parts[p].from; i < parts[p].to; i++) {
            file.data[i] ^= 0x80;
            repair_crc(&file, parts[p].block, parts[p].block_end);
            struct selected s = read_namespace(&file, 7);
            /* an extent that has grown only costs time */
            CHECK(!s.has_right_sum || s.blocks > 1);
            file.data[i] ^= 0x80;
            repair_crc(&file, parts[p].block, parts[p].block_end);
        }
    CHECK(read_namespace(&file, 7).has_right_sum);
    buf_free(&file);
}

/* Reads the whole file, and compares its index with its rows. Returns the first error. */
static err_t verify(const struct buf *file, bool with_sums)
{
    struct source source = { .left = buf_bytes(file) };
    struct backup_reader *r = NULL;
    struct backup_sums *sums = backup_sums_new(BYTES("0123456789abcdef"));
    struct err e = { 0 };
    struct bytes rows;
    bool end = false;
    err_t rc = backup_reader_new(read_from, &source, &r, &e);
    while (rc == ERR_OK && (rc = backup_reader_rows(r, &rows, &end, &e)) == ERR_OK && !end)
        backup_sums_add(sums, rows);
    CHECK_OK(rc, e); /* the rows do not depend on the index */
    rc = backup_reader_check_index(r, with_sums ? sums : NULL, &e);
    backup_reader_free(r);
    backup_sums_free(sums);
    return rc;
}

TEST(backup_file_index_is_compared_with_the_rows)
{
    enum { SECOND_ENTRY = 17 + 20, ENTRIES = 17 + 2 * 20 + SECOND_ENTRY, TRAILER_BYTES = 16 };
    size_t ends[5];
    struct buf file = make_blocks("171", ends);
    size_t first = file.len - TRAILER_BYTES - ENTRIES,
           second = file.len - TRAILER_BYTES - SECOND_ENTRY;
    CHECK_EQ(verify(&file, /* with_sums */ true), ERR_OK);
    for (size_t i = first - DIGEST_SIZE; i < file.len - strlen("FKBINDEX"); i++) {
        bool is_in_sum = i - first < BACKUP_SUM_SIZE || i - second < BACKUP_SUM_SIZE;
        file.data[i] ^= 1;
        repair_crc(&file, ends[4], file.len);
        CHECK_EQ(verify(&file, /* with_sums */ is_in_sum), ERR_CORRUPTION);
        if (i == first)
            CHECK_EQ(verify(&file, /* with_sums */ false), ERR_OK);
        file.data[i] ^= 1;
    }
    buf_free(&file);
}

TEST(backup_file_without_an_index_is_read_whole)
{
    size_t ends[5];
    struct buf file = make_blocks("171", ends);
    uint8_t *end = file.data + ends[4];
    size_t len = ZSTD_findFrameCompressedSize(end + 36, file.len - ends[4] - 36);
    store_u64(end + 24, len);
    file.len = ends[4] + 36 + len;
    repair_crc(&file, ends[4], file.len);
    struct selected s = read_namespace(&file, 7);
    CHECK(s.rc == ERR_OK && !s.has_index && s.blocks == 3);
    CHECK_EQ(verify(&file, /* with_sums */ true), ERR_OK);
    file.len--;
    CHECK_EQ(read_namespace(&file, 7).rc, ERR_DATA_LOSS);
    buf_free(&file);
}

TEST_MAIN()
