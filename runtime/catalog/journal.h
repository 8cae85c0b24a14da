/* Keeps the last deltas of a catalog in memory, and decides what a reader needs to get to the newest version. A
 * reader is a node with a copy of the catalog.
 *
 *   floor                                   head
 *     5  --delta--> 6 --delta--> 7 --delta--> 8
 *
 * A reader's cursor is the identity (record.h) of the version that it has. In this example, a reader gets:
 *
 *   cursor 4 or lower    a whole snapshot
 *   cursor 5, 6 or 7     the deltas from there
 *   cursor 8             nothing
 *   cursor 9 or higher   an error: this catalog is behind its reader
 *
 * A cursor with another incarnation, or with another hash for the same version, gets ERR_CATALOG_INTEGRITY.
 *
 * Only contiguous deltas are accepted, so no reader can miss a change. */
#pragma once

#include "catalog/delta.h"

struct catalog_journal;

struct catalog_journal_config {
    /* Above either limit the oldest deltas are dropped. Readers that would need them get a snapshot. */
    size_t deltas_max, bytes_max;
};

/* aborts if memory runs out */
struct catalog_journal *catalog_journal_new(const struct catalog_journal_config *config);
void catalog_journal_free(struct catalog_journal *j); /* NULL is allowed */
/* Drops all deltas and continues from `head`, the current version. Used when a store becomes the PD leader. */
void catalog_journal_reset(struct catalog_journal *j, const struct catalog_identity *head);
/* Adds the delta that follows the newest version. ERR_CATALOG_INTEGRITY: the delta follows another version, or belongs
 * to another catalog; nothing has changed. */
MUST_USE err_t catalog_journal_add(struct catalog_journal *j, const struct catalog_delta *delta,
                                   struct err *e);

enum catalog_resume { CATALOG_RESUME_NOTHING, CATALOG_RESUME_DELTAS, CATALOG_RESUME_SNAPSHOT };
/* Decides what a reader with the version `cursor` needs. ERR_CATALOG_CURSOR_AHEAD: the reader's version is newer than
 * the journal's head; ERR_CATALOG_INTEGRITY: the reader has another catalog, or another content of its version. */
MUST_USE err_t catalog_journal_resume(const struct catalog_journal *j,
                                      const struct catalog_identity *cursor,
                                      enum catalog_resume *ret, struct err *e);
/* Returns the encoded delta that follows `version`; empty if the journal does not have it. Valid until the journal
 * changes. */
struct bytes catalog_journal_after(const struct catalog_journal *j, uint64_t version);

struct catalog_journal_stats {
    uint64_t floor, head; /* versions */
    size_t deltas, bytes; /* number of deltas, and their total size */
};
void catalog_journal_stats(const struct catalog_journal *j, struct catalog_journal_stats *ret);
