/* The number of some rows and a fast hash of them, by which two stores compare their rows. It does not depend on how
 * the rows are cut into chunks. Stores send it to each other, so its computation must never change. */
#pragma once

#include "base/buf.h"

/* {0} is that of no rows. */
struct storage_checksum {
    uint64_t rows, hash;
};

static inline bool storage_checksum_equal(struct storage_checksum a, struct storage_checksum b)
{
    return a.rows == b.rows && a.hash == b.hash;
}

/* Adds the rows of a chunk from storage_export_next(), except the history, which each store trims by itself. Returns
 * true if the history has begun: then no later chunk changes the checksum. */
bool storage_checksum_add_chunk(struct storage_checksum *sum, struct bytes chunk);
/* Adds rows from storage_backup_read(). */
void storage_checksum_add_backup(struct storage_checksum *sum, struct bytes rows);
