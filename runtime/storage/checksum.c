#include "storage/checksum.h"

#include "backup/row.h"
#include "base/map.h"
#include "chunk.h"

/* Adds the encoded row between the two positions. The factor is odd, so no later row can hide a difference. */
static void add_row(struct storage_checksum *sum, struct bytes before, struct bytes after)
{
    struct bytes row = bytes_from(before.data, before.len - after.len);
    sum->rows++;
    sum->hash = sum->hash * UINT64_C(0x9e3779b97f4a7c15) + map_hash_bytes(row, /* seed */ 0);
}

bool storage_checksum_add_chunk(struct storage_checksum *sum, struct bytes chunk)
{
    struct row row;
    for (struct bytes before = chunk; chunk_take_row(&chunk, &row); before = chunk) {
        if (row.family == ENGINE_HISTORY)
            return true;
        add_row(sum, before, chunk);
    }
    return false;
}

void storage_checksum_add_backup(struct storage_checksum *sum, struct bytes rows)
{
    struct backup_row row;
    for (struct bytes before = rows; backup_row_take(&rows, &row); before = rows)
        add_row(sum, before, rows);
}
