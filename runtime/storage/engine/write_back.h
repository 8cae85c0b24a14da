/* Sorting a row into RocksDB's memtable at a random place is the largest cost of a write, although the store's log has
 * made the row durable already. So rows wait in a table, and reach the engine late, once, and in key order.
 *
 *   batches --> active table --full, or a drain--> frozen table --a drain: one write--> struct engine_back
 *   reads       first here                         then here                            and last there
 *
 * 1. A table has whole batches, and is drained as one write with the number of its last batch. So a crash undoes the
 *    newest batches, and never a part of one.
 * 2. Readers see a batch from the moment at which it becomes `last`.
 * 3. A scan or snapshot keeps the tables of its moment, and opens the engine's rows after that. These may have the
 *    frozen table already, which changes nothing. They must not have later batches: see write_back_view_is_late().
 * 4. A write that finds the active table full and the frozen one still there drains that, or waits for its drain. It
 *    does the same while a large batch takes the room of both tables.
 * 5. A large table that the disk has no room for stays active for some seconds, in case its rows are replaced. A delete
 *    over regions first locks its keys, which rewrites their values, and the log entry does not show their size.
 *
 * Threads as in engine.h. */
#pragma once

#include "row_tree.h"
#include "storage/disk_account.h"

struct engine_back;

struct write_back_table {
    struct row_tree *rows;
    uint64_t last, bytes; /* its newest batch, and its size after that */
    _Atomic unsigned users;
};

struct write_back {
    const struct engine_back *back;
    struct engine *engine;
    uint64_t bytes_max; /* from which on a table is full */
    struct env *env;
    void (*before_drain)(void *user); /* may be NULL; set it before the first batch */
    void *user;
    struct disk_account *account; /* the same */
    struct env_lock *lock;        /* for the tree of `active`, and for changing the fields below */
    struct write_back_table *active, *frozen; /* NULL: empty */
    bool is_full, is_writing, is_draining;    /* the first two: of `active` */
    uint64_t drained;                         /* the last batch that the engine has */
    uint64_t held_until;                      /* env_now() at which rule 5 ends; 0: `active` fits */
    struct err failure;                       /* of a drain; none follows */
    _Atomic bool
        is_paused; /* by the engine, for good: no drain begins, and `active` has no limit */
    _Atomic uint64_t last, freezes;
    _Atomic uint64_t bytes;         /* of all tables, also of those that only readers keep */
    _Atomic uint64_t waiting_bytes; /* of `active` and `frozen` */
    _Atomic enum engine_backlog backlog;
};

/* The caller has set the first three fields. `last`: the engine's last batch. */
MUST_USE err_t write_back_open(struct write_back *w, struct env *env, uint64_t last, struct err *e);
/* Forgets the rows. {0} is allowed. */
void write_back_close(struct write_back *w);

/* A batch: `begin`, unless that fails at least one `put`, and `end`. `value` NULL: deletes the key. */
MUST_USE err_t write_back_begin(struct write_back *w, uint64_t n, struct err *e);
void write_back_put(struct write_back *w, enum engine_family family, struct bytes key,
                    const struct bytes *value);
void write_back_end(struct write_back *w);

/* Returns when the engine has the batches up to `n`, which is at most `last`. ERR_DISK_FULL also if it is paused. */
MUST_USE err_t write_back_drain(struct write_back *w, uint64_t n, struct err *e);
/* Drains only the older table, unless rule 5 holds it. A pause is no error. */
MUST_USE err_t write_back_drain_oldest(struct write_back *w, struct err *e);

/* As in struct engine_ops. */
err_t write_back_get(struct write_back *w, enum engine_family family, struct bytes key,
                     bool cached_only, struct buf *ret, struct err *e);

/* ---- The tables at one moment ---- */

enum { WRITE_BACK_TABLES = 2 };
struct write_back_view {
    struct write_back *of;
    struct write_back_table *tables[WRITE_BACK_TABLES]; /* the newer one first; each may be NULL */
    uint64_t last, freezes;
};

/* Returns a view of one family, or of all with ENGINE_FAMILIES. The caller releases it. */
struct write_back_view write_back_view(struct write_back *w, enum engine_family family);
struct write_back_view write_back_view_share(const struct write_back_view *view);
void write_back_view_release(struct write_back_view *view);
/* Returns true if the engine may have got batches that are newer than the view. Then the reader begins again. */
static inline bool write_back_view_is_late(const struct write_back_view *view)
{
    return view->freezes != view->of->freezes;
}

/* ---- write_back_scan.c: merges a view into a scan of the engine ---- */

struct write_back_cursor {
    const struct tree_row *row; /* the next one of its table; NULL: there is none */
    const struct tree_row *ahead[ROW_TREE_LEAF_ROWS];
    unsigned at, count; /* in `ahead` */
};

struct write_back_scan {
    struct write_back_view view;
    struct engine_iter *rows; /* of the engine */
    enum engine_family family;
    bool down;
    /* The fields below are only used if the view has a table. */
    bool has_end;
    struct buf start, end;
    struct write_back_cursor cursors[WRITE_BACK_TABLES];
    enum { ROWS_BEHIND, ROWS_AT_KEY, ROWS_ENDED, ROWS_FAILED } state; /* of `rows` */
    struct bytes key, value;
};

/* The caller has set the first four fields, and zeroed the others. `close` releases the view and closes `rows`. */
void write_back_scan_open(struct write_back_scan *s, struct bytes start, struct bytes end);
void write_back_scan_close(struct write_back_scan *s);
/* As in struct engine_back. */
bool write_back_scan_next(struct write_back_scan *s, struct bytes *key, struct bytes *value);
void write_back_scan_skip(struct write_back_scan *s, struct bytes key);
void write_back_scan_move(struct write_back_scan *s, struct bytes start, struct bytes end);
