/* Files of backups. The first byte of the input chooses what the rest is: a file, rows, or the contents of blocks.
 * Blocks get correct headers and checksums here, because the reader would refuse them otherwise before it decodes the
 * contents. If the reader accepts a file, it must have read the whole input and counted the rows correctly, and the
 * rows must survive encoding and decoding again. */
#include "backup/file.h"

#include <zstd.h>

#include "base/codec.h"
#include "base/crc32c.h"
#include "fuzz.h"

struct source {
    struct bytes left, all;
};

/* Reads the next bytes of the input, for backup_reader_new(). */
static err_t read_source(void *user, void *to, size_t len, size_t *got, struct err *e)
{
    struct source *s = user;
    (void)e;
    *got = len < s->left.len ? len : s->left.len;
    if (*got > 0)
        memcpy(to, s->left.data, *got);
    s->left = bytes_from(s->left.data + *got, s->left.len - *got);
    return ERR_OK;
}

static err_t seek_source(void *user, uint64_t offset, struct err *e)
{
    struct source *s = user;
    (void)e;
    FUZZ_CHECK(offset <= s->all.len);
    s->left = bytes_from(s->all.data + offset, s->all.len - offset);
    return ERR_OK;
}

/* Decodes rows until one is invalid. Checks that the valid ones can be encoded and decoded again. */
static void check_rows(struct bytes in)
{
    struct backup_row row;
    struct buf again = { 0 };
    struct bytes all = in;
    uint64_t rows = 0;
    for (; backup_row_take(&in, &row); rows++) {
        FUZZ_CHECK(row.ns != 0 && row.key.len > 0 && row.key.len <= BACKUP_KEY_MAX);
        FUZZ_CHECK(backup_row_put(&again, &row) == ERR_OK);
    }
    /* the input may be longer than the new encoding: its varints may have more bytes than necessary */
    FUZZ_CHECK(again.len <= all.len - in.len);
    struct bytes encoded = buf_bytes(&again);
    for (uint64_t i = 0; i < rows; i++)
        FUZZ_CHECK(backup_row_take(&encoded, &row));
    FUZZ_CHECK(encoded.len == 0);
    buf_free(&again);
}

/* Reads `file` as the file of a backup, and checks its rows. `ns`: the namespace to select; 0: none. */
static void read_file(struct bytes file, uint32_t ns)
{
    struct source source = { file, file };
    struct backup_selection selection = { 0 };
    struct backup_reader *r = NULL;
    struct err e = { 0 };
    struct bytes rows;
    bool end = false;
    err_t rc = backup_reader_new(read_source, &source, &r, &e);
    if (rc == ERR_OK && ns != 0)
        rc = backup_reader_select(r, ns, seek_source, file.len, &selection, &e);
    while (rc == ERR_OK && !end) {
        rc = backup_reader_rows(r, &rows, &end, &e);
        if (rc == ERR_OK && !end)
            check_rows(rows);
    }
    if (rc == ERR_OK && !selection.has_index)
        rc = backup_reader_check_index(r, /* sums */ NULL, &e);
    FUZZ_CHECK((rc == ERR_OK) == (e.msg[0] == 0));
    if (rc == ERR_OK)
        FUZZ_CHECK(selection.has_index || source.left.len == 0);
    backup_reader_free(r);
}

static void check_file(struct bytes file)
{
    read_file(file, 0);
    read_file(file, 1);
}

/* Gives the blocks of a file right checksums, so that a changed index reaches its decoder. */
static void repair_checksums(uint8_t *file, size_t len)
{
    while (len >= 36 && load_u64(file + 24) <= len - 36) {
        size_t block = 36 + (size_t)load_u64(file + 24);
        store_u32(file + 32, 0);
        store_u32(file + 32, crc32c(0, bytes_from(file, block)));
        file += block;
        len -= block;
    }
}

/* The kinds of blocks, as in runtime/backup/file.c. */
enum { HEAD = 1, ROWS = 2, END = 3, SUMS = 4 };

/* Appends a block with a correct header, which has 36 bytes (backup/file.h). `number`: the block's position in the
 * file. */
static void add_block(struct buf *file, uint32_t kind, uint32_t number, struct bytes content)
{
    uint8_t block[36 + ZSTD_COMPRESSBOUND(65536)], *at = block;
    if (content.len > 65536)
        content.len = 65536;
    size_t len =
        ZSTD_compress(block + 36, sizeof block - 36, content.data, content.len, /* level */ 1);
    put_bytes(&at, BYTES("FKB1"));
    put_u32(&at, kind);
    put_u64(&at, /* id of the backup */ 7);
    put_u32(&at, number);
    put_u32(&at, (uint32_t)content.len);
    put_u64(&at, len);
    put_u32(&at, 0); /* the checksum, which is computed with zeros in its place */
    store_u32(block + /* offset of the checksum */ 32, crc32c(0, bytes_from(block, 36 + len)));
    FUZZ_CHECK(buf_append(file, bytes_from(block, 36 + len)) == ERR_OK);
}

/* Makes a file and reads it. The input has the contents of its blocks: length u16, content, length u16, content ... The
 * first block is the head, and the last one is the end. A block between them has checksums if the highest
 * bit of its length is set, else rows. */
static void check_blocks(struct bytes in)
{
    struct buf file = { 0 };
    uint32_t number = 0;
    uint16_t len;
    struct bytes content;
    while (take_u16(&in, &len)) {
        bool sums = len >> 15 != 0;
        len &= 0x7fff;
        (void)!take_bytes(&in, len < in.len ? len : in.len, &content);
        add_block(&file,
                  number == 0   ? HEAD
                  : in.len == 0 ? END
                  : sums        ? SUMS
                                : ROWS,
                  number, content);
        number++;
    }
    check_file(buf_bytes(&file));
    buf_free(&file);
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    if (size == 0)
        return 0;
    struct bytes in = fuzz_copy(bytes_from(data + 1, size - 1));
    if (data[0] % 3 == 0) {
        check_file(in);
        repair_checksums((uint8_t *)(uintptr_t)in.data, in.len);
        check_file(in);
    } else if (data[0] % 3 == 1) {
        check_rows(in);
    } else {
        check_blocks(in);
    }
    free((void *)(uintptr_t)in.data);
    return 0;
}
