/* The journal keeps the pending writes of this store on disk, so that a restart finds them. A pending write is a write
 * of an eventual namespace that this store has accepted, and that the cluster may not have yet.
 *
 *   eventual/0000000000000007.log   | head | batch | batch ...       full; removed when none of its writes is pending
 *   eventual/0000000000000008.log   | head | batch | batch | ...     the current file
 *
 *   head    "flotevt1" | salt u64 | number of the first batch u64 | crc32c u32 | 0 u32           little-endian
 *   batch   length u32 | crc32c u32 | number u64 | writes | zeros up to a multiple of 8
 *   writes  length u32 | body of a COMMAND_EVENTUAL, ...
 *   zeros   after the last batch
 *
 * The salt is a random number. The checksum of a batch covers the salt, and the length, number and writes of the batch.
 * Clients do not know the salt, so they cannot write a value that recovery would mistake for a batch.
 *
 * 1. A batch is written and synced before the next one. So after a crash only the last batch may be incomplete. Its
 *    writes were not acknowledged, so it is ignored. An invalid batch before a valid one, in the same file or in the
 *    next, means that the disk has lost data: DATA_LOSS.
 * 2. A file is removed when none of its writes is pending. The journal does not record which writes of a file are no
 *    longer pending, so a restart sends all of them to the cluster again. That is safe: the writes are idempotent
 *    (row.h).
 *
 * The functions block. One thread at a time. */
#pragma once

#include "env/env.h"

struct eventual_journal;

/* Opens the journal of the store in `data_dir`, and calls `each` for every write in it. `file` is the number of the
 * file that has the write; `body` is borrowed. An error of `each` ends the reading and is returned. The text of
 * DATA_LOSS names the file and the offset.
 *
 * Removes files without a batch. Writes and syncs the last file again, because a killed process may have left the
 * file's last batch only in the page cache. */
MUST_USE err_t eventual_journal_open(struct env *env, const char *data_dir,
                                     err_t (*each)(void *user, uint64_t file, struct bytes body),
                                     void *user, struct eventual_journal **ret, struct err *e);
void eventual_journal_close(struct eventual_journal *j); /* NULL is allowed */

/* Appends one write to `writes`, the buffer in which the caller builds a batch. `body`: the body of a COMMAND_EVENTUAL
 * (storage/command.h). Fails only with ERR_NOMEM. */
MUST_USE err_t eventual_journal_add(struct buf *writes, struct bytes body);
/* Sets `body` to the first write in `writes`, and advances `writes` past it. False: there is none. */
MUST_USE bool eventual_journal_take(struct bytes *writes, struct bytes *body);
/* Writes and syncs a batch of at most 16 MiB. `*file` gets the number of its file. If the error is a lack of disk
 * space or another resource (err_is_shortage()), the batch is not in the journal. After any other error it is unknown
 * what the disk holds, and the journal must not be used any more. */
MUST_USE err_t eventual_journal_write(struct eventual_journal *j, struct bytes writes,
                                      uint64_t *file, struct err *e);
/* Ends the current file: the next batch begins a new one. */
void eventual_journal_end_file(struct eventual_journal *j);
/* Removes the file with this number, if it still exists. It must not be the current one. A power cut can bring it back
 * until eventual_journal_sync_removals() has succeeded, or the journal has begun another file. */
MUST_USE err_t eventual_journal_remove(struct eventual_journal *j, uint64_t file, struct err *e);
MUST_USE err_t eventual_journal_sync_removals(struct eventual_journal *j, struct err *e);
