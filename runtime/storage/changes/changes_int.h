/* The state and the formats of the change log (changes.h).
 *
 *   a record     length u32 | CRC-32C u32 | a change      the CRC begins with the low half of the record's offset
 *   a file       changes/OFFSET-BEFORE-PREVIOUS           records; the name has the fields of struct changes_file
 *   tick "c"     end | newest | floor | start, each u64   in every engine batch
 *   tick "d"     for each note: since u64 | until u64 | length u16 | start key | length u16 | end key
 *
 * Numbers are little-endian, and hexadecimal in names. The directory exists while the store keeps changes. */
#pragma once

#include <stdatomic.h>

#include "backup/change.h"
#include "storage/changes.h"

#define CHANGES_STATE_KEY "c"
#define CHANGES_NOTES_KEY "d"
enum { CHANGES_RECORD_HEAD = 8, CHANGES_BLOCK_BYTES_MAX = 1 << 20 };

/* Consecutive records. After a start, each file is one block. */
struct changes_block {
    uint64_t offset, end;
    uint64_t before, newest; /* no earlier change has a greater stamp; the same with its own ones */
    uint64_t oldest;         /* none of its changes has a lower stamp */
    struct buf records;      /* empty once a file has them */
};

struct changes_file {
    uint64_t offset, before; /* of its first block */
    uint64_t previous;       /* `oldest` of the file before it; 0: not known */
    uint64_t end;            /* of the synced records */
    bool is_stuck;           /* deleting it has failed */
};

struct changes {
    struct env_lock *lock; /* for the fields up to `files` */
    struct storage_changes_policy policy;
    uint64_t id;
    uint64_t end;           /* offset of the next record */
    uint64_t sealed;        /* blocks that begin below this offset do not grow */
    uint64_t written;       /* those below this one are in files */
    uint64_t newest, floor; /* stamps: of all that the store has applied; see changes.h */
    uint64_t dropped_bytes;
    struct buf notes; /* the oldest first */
    bool notes_are_saved, has_rows;
    bool has_lost_block;          /* since the last sync, in a file that may be the open one */
    bool has_failed, had_no_room; /* the last sync */
    struct changes_block *blocks, *blocks_memory; /* `blocks` advances when one is dropped */
    size_t block_count, block_cap;
    struct changes_unreadable {
        uint64_t offset, since; /* of a block; env_now() of the first failure */
        unsigned failures;
    } unreadable;
    struct changes_file *files; /* changing them needs `syncing` too */
    size_t file_count, file_cap;
    _Atomic bool needs_sync;

    /* Inside the store's stage `syncing`. */
    char *path;
    bool has_directory;
    struct env_file *file; /* the last of `files`; NULL: the next block begins a new one */
    uint64_t file_oldest;

    /* Inside the store's stage `applying`. */
    struct buf batch;  /* the changes of the next engine batch */
    uint64_t batch_id; /* `id` when that batch began */
};

/* ---- changes.c ---- */

/* After the engine and the applied indexes were opened. */
MUST_USE err_t changes_open(struct storage *store, struct err *e);
void changes_close(struct changes *c); /* {0} is allowed */
/* Call these before and after the rows of an engine batch are made. The first returns where to append their changes;
 * NULL: nowhere. `newest`: the greatest stamp of the batch. */
struct buf *changes_begin_batch(struct storage *store);
void changes_end_batch(struct storage *store, struct engine_batch *batch, uint64_t newest);
/* Takes the record at `offset` from `in`. False: it is cut off, or corrupt. */
bool changes_take_record(struct bytes *in, uint64_t offset, struct backup_change *ret);

/* These need the lock. */
struct changes_block *changes_add_block(struct changes *c, struct changes_block block);
size_t changes_block_at(const struct changes *c,
                        uint64_t offset);        /* the first that ends after it */
uint64_t changes_start(const struct changes *c); /* offset of the oldest record */
void changes_drop_oldest(struct changes *c);
/* Returns the limit for the files; 0: no further block may be written. */
uint64_t changes_disk_limit(const struct storage *store);
uint64_t changes_block_bytes(const struct storage *store);
bool changes_want_directory(const struct storage *store);

/* ---- files.c ---- */

/* Makes blocks of the files that lead up to c->end without a gap, and deletes the others. Fails only for lack of
 * descriptors or memory. */
MUST_USE err_t changes_load_files(struct storage *store, struct err *e);
/* Returns the path of the file that has this offset, from malloc, and sets `*at` to its place there. Needs the lock. */
char *changes_path_at(const struct changes *c, uint64_t offset, uint64_t *at);
