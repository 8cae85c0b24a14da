/* Applies committed log entries to the rows of a store.
 *
 *   storage_apply_entry ...            loop thread: entries of any regions, in the order of their logs; data borrowed
 *   storage_apply_meta                 the region's metadata, written in the same batch
 *   storage_apply_run                  APPLY lane or loop thread: one engine batch, with the applied indexes
 *   storage_apply_result               the result of each command
 *
 * 1. Rows, applied index and metadata of a region are written in one engine batch, atomically over all families.
 * 2. Results depend only on the log and the rows. Commands see the changes of earlier commands of the same batch.
 * 3. An entry names the epoch version for which it was proposed. If the region has another version when it applies the
 *    entry, every replica skips the entry.
 *
 * Batches are written one after the other. The caller adds the entries of a region in the order of its log. */
#pragma once

#include "storage/log.h"

struct mvcc; /* mvcc/mvcc.h */
struct storage_apply;

/* A range of encoded keys. An encoded key is the namespace's id, big-endian, then the user's key. */
struct storage_range {
    struct bytes start, end; /* borrowed; start <= key < end */
    bool end_unbounded;
    uint64_t region; /* the range includes the deduplication records of this region; 0: none */
};
/* Compares a key of namespace `ns` with an encoded key. The result is as for memcmp(). */
int storage_key_compare(uint32_t ns, struct bytes key, struct bytes encoded);
bool storage_range_has(const struct storage_range *range, uint32_t ns, struct bytes key);
/* Returns true if the range has all keys of a COMMAND_CLEAR. */
bool storage_range_covers(const struct storage_range *range, const struct command *clear);

struct storage_apply *storage_apply_new(struct storage *store);
void storage_apply_free(struct storage_apply *apply); /* NULL is allowed */
/* Drops entries and results; keeps the memory for the next turn. */
void storage_apply_reset(struct storage_apply *apply);

/* Adds a committed entry; its data is borrowed until storage_apply_reset(). An empty entry, or one without commands
 * (type RAFT_ENT_CONF), only advances the applied index. `version`: the region's epoch version at this entry. `*slot`
 * identifies the entry in the functions for results. ERR_NOMEM. */
MUST_USE err_t storage_apply_entry(struct storage_apply *apply, uint64_t region,
                                   const struct raft_ent *ent, uint64_t version, uint32_t *slot);
/* Sets the region's key range for the last added entry; the keys in `range` are borrowed until storage_apply_run().
 * Commands with keys outside of the range are applied too, but counted (storage_apply_misplaced()).
 *
 * Leaders check keys before they propose an entry, so such a command in a new entry is a bug of the region layer. It
 * is still applied, because leaders of the first release proposed and acknowledged such commands when a region was
 * split under load. If new nodes skipped them, these writes would be lost, and the replicas on old and new nodes would
 * differ. */
void storage_apply_expect_range(struct storage_apply *apply, const struct storage_range *range);
/* Let the last added entry give or take hints (txn/hints.h), unless the store has holes. Those that it gives are no
 * larger than the entry. `hints` are borrowed until storage_apply_reset(), and need not be valid. */
void storage_apply_give_hints(struct storage_apply *apply);
void storage_apply_take_hints(struct storage_apply *apply, struct bytes hints);
/* After storage_apply_run(): the number of commands with a key outside of their region's range. */
uint32_t storage_apply_misplaced(const struct storage_apply *apply);
/* Call storage_apply_split() if the last added entry splits its region; `right` is the new right half. Call
 * storage_apply_merge() if it merges `right` into its region; the log of `right` must be applied completely.
 * storage_apply_run() then also copies or moves the deduplication records of exactly-once writes, unless it skips the
 * entry. */
void storage_apply_split(struct storage_apply *apply, uint64_t right);
void storage_apply_merge(struct storage_apply *apply, uint64_t right);
/* After storage_apply_split(): the encoded key at which `right` begins, borrowed until storage_apply_run(). Each half
 * then keeps only the apps (apps.h) of its own namespaces. */
void storage_apply_split_key(struct storage_apply *apply, struct bytes key);
/* Sets the region's metadata, in the same engine batch as the entries; `meta` is copied. If `meta` is empty, the region
 * was removed from this store: its metadata, apply state and snapshot stamp are deleted. ERR_NOMEM. */
MUST_USE err_t storage_apply_meta(struct storage_apply *apply, uint64_t region, struct bytes meta);
/* Sets the snapshot stamp in the same way: the replica has missed no merge that is newer than `hlc`. ERR_NOMEM. */
MUST_USE err_t storage_apply_snapshot_hlc(struct storage_apply *apply, uint64_t region,
                                          uint64_t hlc);
/* Sets the region's apply state: index and term of the last applied entry, and the newest stamp (`hlc`, packed). Call
 * it after all rows of a snapshot at that index were written. ERR_NOMEM.
 *
 * Call it also for the new region of a split, in the batch of the old region, with STORAGE_FIRST_INDEX and
 * STORAGE_FIRST_TERM; storage_apply_meta() sets the new region's metadata. The log of the new region begins with entry
 * STORAGE_FIRST_INDEX + 1. By this index the next start recognizes that a split has created the region, even if a crash
 * has undone the split's batch in the engine. */
enum { STORAGE_FIRST_INDEX = 1, STORAGE_FIRST_TERM = 1 };
MUST_USE err_t storage_apply_snapshot(struct storage_apply *apply, uint64_t region,
                                      raft_index index, raft_term term, uint64_t hlc);
/* Call it after storage_apply_snapshot() for a new region that takes over keys of the region `from` without a split
 * entry, as `flotilla recover` does. storage_apply_run() then copies the deduplication records of `from` to the new
 * region, as at a split. */
void storage_apply_take_over(struct storage_apply *apply, uint64_t from);
size_t storage_apply_bytes(const struct storage_apply *apply); /* the size of their payloads */

/* True if the versioned keys and the deduplication records that the commands need are in memory, so that
 * storage_apply_run() does not read them from the disk. The function looks up only a limited number of versioned keys:
 * if the commands have more, it returns false. */
bool storage_apply_is_cached(struct storage_apply *apply);

/* Applies all added entries. On any error the store has failed. ERR_CORRUPTION: a committed entry
 * cannot be decoded, so this replica cannot continue. */
MUST_USE err_t storage_apply_run(struct storage *store, struct storage_apply *apply, struct err *e);

/* The number of the last engine batch that was written. A crash may undo the newest batches. If a batch
 * survives, all older ones survive too. Any thread. */
uint64_t storage_batch(const struct storage *store);
/* Sets `ret` to the number of the last engine batch that survives a crash. Any thread; may read
 * the disk. */
MUST_USE err_t storage_durable_batch(struct storage *store, uint64_t *ret, struct err *e);

/* As `backlog` and `drain` in engine.h. Any thread. Without these calls, applying drains when it must, and so takes
 * long now and then. On any error the store has failed. */
enum engine_backlog storage_backlog(struct storage *store);
MUST_USE err_t storage_drain(struct storage *store, struct err *e);

/* BULK lane. Flushes the engine, so that all entries that were applied before this call become durable. If
 * the disk is full or very slow, or memory is short, the flush gives up, and the function still returns ERR_OK: after
 * the next storage_maintain(), storage_durable_index() shows what is durable. On any error the store has failed. */
MUST_USE err_t storage_flush(struct storage *store, struct err *e);
/* Like storage_flush(), for a caller that must not go on until all batches written so far are durable. If the flush has
 * given up, returns ERR_DISK_FULL: the store still works, and the call may be repeated. */
MUST_USE err_t storage_make_durable(struct storage *store, struct err *e);

/* After storage_apply_run(): ERR_OK, or ERR_EPOCH_NOT_MATCH if the entry was skipped. */
err_t storage_apply_outcome(const struct storage_apply *apply, uint32_t slot);
/* The number of commands in the entry; 0 if it was skipped. */
uint32_t storage_apply_commands(const struct storage_apply *apply, uint32_t slot);
/* The entry's stamp; 0: it has none, or the entry was skipped. */
uint64_t storage_apply_hlc(const struct storage_apply *apply, uint32_t slot);
/* The result of command `i`, for an entry whose outcome is ERR_OK; valid until the reset. `command`
 * (may be NULL) gets the decoded command. */
const struct storage_result *storage_apply_result(const struct storage_apply *apply, uint32_t slot,
                                                  uint32_t i, const struct command **command);
/* What the entry has done to keys of transactional namespaces, in order; valid until the reset. */
struct txn_change;
const struct txn_change *storage_apply_changes(const struct storage_apply *apply, uint32_t slot,
                                               uint32_t *count);

struct storage_hints {
    struct bytes given;            /* valid until the reset */
    uint32_t used, refused, wrong; /* as in struct txn_hint_counts */
};
struct storage_hints storage_apply_hints(const struct storage_apply *apply, uint32_t slot);

/* The end of the TSO window that this store has applied, in milliseconds: the timestamp oracle gives no timestamp above
 * it. COMMAND_TSO raises it. Any thread. */
uint64_t storage_tso_window(const struct storage *store);

/* The system namespace as this store has applied it, with its recent history. Any thread may read it. Its function
 * `apply` always fails, because only COMMAND_SYSTEM in the log of the system region changes it. The timestamp of a
 * commit is never below the stamp of its log entry. Empty on a store without the system region. Valid until the store
 * is closed. */
const struct mvcc *storage_system(struct storage *store);

/* ---- Building and reading entries (format: command.h) ---- */

/* Build an entry in `ret`, which must be empty: call storage_entry_begin(), then storage_entry_add() for each command,
 * then storage_entry_end() with the number of commands. `version`: the region's epoch version. */
MUST_USE err_t storage_entry_begin(struct buf *ret, uint64_t hlc, uint64_t version);
MUST_USE err_t storage_entry_add(struct buf *ret, enum command_kind kind, struct bytes body);
/* Like storage_entry_add(), for a further command of the same request. The exactly-once writes of a request expire
 * together (sessions.h). Needs cluster version 3. */
MUST_USE err_t storage_entry_continue(struct buf *ret, enum command_kind kind, struct bytes body);
/* Lets the command at the offset `at` leap. The entry keeps its greatest `leap`. Needs cluster version 8. */
void storage_entry_leap(struct buf *ret, size_t at, uint32_t leap);
/* These mark the command at the offset `at` as placed, or as saving room. Both need cluster version 8. */
void storage_entry_place(struct buf *ret, size_t at);
void storage_entry_save_room(struct buf *ret, size_t at);
void storage_entry_end(struct buf *ret, uint16_t count);
/* bytes before the commands of an entry, and before the body of each command */
enum { STORAGE_ENTRY_HEADER = 24, STORAGE_COMMAND_HEADER = 8 };
/* The packed stamp of an entry; 0: none. */
uint64_t storage_entry_hlc(struct bytes entry);
/* The region's version for which the entry was made; 0: none. */
uint64_t storage_entry_version(struct bytes entry);
/* True if the entry is administrative: its only command is a SPLIT, MERGE or FENCE. `body` points into the entry; the
 * region layer decodes it. */
bool storage_entry_admin(struct bytes entry, enum command_kind *kind, struct bytes *body);
