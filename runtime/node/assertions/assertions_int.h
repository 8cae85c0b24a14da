/* Shared by the files that handle assertions. */
#pragma once

#include "assert/assertion_row.h"
#include "assertions.h"
#include "model/late_slots.h"
#include "buckets/cores.h"
#include "buckets/sharding.h"
#include "sending/fan_out.h"
#include "region/region.h"
#include "silent_shards.h"

enum { QUERY_IDS_MAX = 256 };

/* How many assertions of a namespace this store has accepted as leader, by shard. */
struct ingested {
    uint32_t ns, buckets;
    uint64_t *counts;
};

struct node_assertions {
    struct node *node;
    struct node_sharding *sharding;
    struct cores cores;
    struct list under_way; /* the fan_out of each struct assertions_op */
    bool stopped;
    struct ingested *ingested;
    size_t ingested_count;
    /* For the limit on unchecked records (append.c). `unchecked`: how many there are now. `check_ns`: mean
     * elapsed time per signature check, with all cores working together. `last_check`: env_now() when the last job with
     * checks has ended. */
    uint64_t unchecked, check_ns, last_check;
    struct silent_shards silent;
    uint32_t patient_queries; /* number of queries that may wait for silent shards (query.c) */
};

/* What append and query requests have in common. */
struct assertions_op {
    struct node_assertions *owner;
    struct node_call call;
    struct fan_out fan_out;
    struct shard_function *function; /* of the namespace; NULL: the subject decides the shard */
};
/* Returns how long a client should wait before it repeats what has failed with `rc`; 0: a pause does not help. */
uint32_t assertions_backoff_ms(err_t rc);
/* Answers the request with an error that has the text `why`. */
void assertions_fail(struct assertions_op *op, err_t rc, const char *why);
/* Removes the operation from the owner's list and frees what its fields own, but not the operation itself. */
void assertions_op_end(struct assertions_op *op);
/* Looks up the namespace op->fan_out.ns, and sets its slots and its shard function in `op`.
 * ERR_MODE_MISMATCH: it is not for assertions; ERR_SERVER_IS_BUSY: it is not known here yet; ERR_NOT_FOUND. */
MUST_USE err_t assertions_find_namespace(struct assertions_op *op, struct err *e);
uint16_t assertions_find_slot(const struct fan_out *s, struct bytes shard_key);
bool assertions_region_has(const struct region_info *region, const struct fan_out *s,
                           uint32_t slot);
/* Reads the stamp from a request's Context. `*hlc` is unchanged if it has none. */
MUST_USE err_t assertions_read_context(struct bytes in, uint64_t *hlc, struct err *e);

/* The two operations. The caller gets one from assertions_append_new() or assertions_query_new(), sets its fields, and
 * starts it with assertions_append() or assertions_query(). The operation sends exactly one response, and then frees
 * itself. */
struct assertions_op *assertions_append_new(void);
void assertions_append(struct assertions_op *op);
struct assertions_op *assertions_query_new(void);
void assertions_query(struct assertions_op *op);

/* One record of an append request. */
struct append_item {
    struct bytes record;
    struct assertion assertion;
    struct assertion_id id;
    uint16_t slot;
    uint32_t place; /* where its rows are written (assertion_row.h) */
    bool has_id;    /* the record was decoded, so its id is known */
    bool duplicate; /* the assertion was stored before */
    uint32_t fault; /* enum assertion_fault, or a number that a later version has added */
    uint64_t stamp;
};

/* Writes the assertions of a part to a region that this store leads. Calls fan_out_settle() or fan_out_refuse() for
 * each, and then fan_out_part_end(). `items` is the array of the whole request; part->items has indexes into it.
 * The region must still have the version and the peer of `seen`, unless that is NULL. */
void assertions_write(struct node_assertions *a, struct fan_out_part *part,
                      struct append_item *items, const struct region_context *seen);
/* The same with late slots: first chooses the place of each item, and looks for it in its other place. */
void assertions_place(struct assertions_op *op, struct fan_out_part *part,
                      struct append_item *items);
/* Looks for an item in a slot on this store, and sets its `duplicate` and `stamp`. Errors: as storage_read(). */
MUST_USE err_t assertions_find_stored(const struct fan_out *s, uint32_t slot, bool cached_only,
                                      struct append_item *item);

/* Counts an assertion that this store has accepted. */
void assertions_count_accepted(struct node_assertions *a, const struct fan_out *s, uint16_t bucket);

/* ---- Reading ------------------------------------------------------------------------------ */

/* The position of an assertion in the result of a query. */
struct found_at {
    uint64_t stamp;
    struct assertion_id id;
};
struct found {
    struct found_at at;
    uint32_t slot;      /* for assertions_write_index(): the place */
    size_t offset, len; /* position and length of the record in found_page.bytes */
};
/* Assertions that were found. They are in any order until assertions_found_sort(). */
struct found_page {
    struct found *rows;
    uint32_t count, cap;
    struct buf bytes;
    bool more; /* there may be further assertions, after `last` */
    /* where the search has ended; valid only with `more`, and not for a query by ids */
    struct found_at last;
};
/* Adds a row with a copy of its record. */
void assertions_found_add(struct found_page *page, const struct found_at *at, uint32_t slot,
                          struct bytes record);
/* Compares two positions in the order of a query: negative, 0 or positive. */
int assertions_found_compare(bool oldest_first, const struct found_at *a, const struct found_at *b);
void assertions_found_sort(struct found_page *page, bool oldest_first);
/* Sorts the page, and truncates it after `rows` rows, or after the row with which the records reach `bytes` bytes. If
 * rows are dropped, page->more is set, and page->last becomes the last row that is kept. But if page->last is already
 * an earlier position, it stays. Queries call this while they collect rows, so that a query of many shards needs little
 * memory. */
void assertions_found_cut(struct found_page *page, bool oldest_first, uint32_t rows, size_t bytes);
void assertions_found_free(struct found_page *page);

/* Writes the index rows of stored assertions, whose records must be valid, in one log entry. Calls `done` once, perhaps
 * before it returns. */
void assertions_write_index(struct node_assertions *a, uint32_t ns, const struct found_page *page,
                            uint64_t deadline,
                            void (*done)(void *user, const struct region_write *w), void *user);

/* Runs a query for `op` in the base of a late slot, on the store that leads it. Takes `conditions`, which are fields of
 * a request. Calls `done` once, perhaps before it returns. */
void assertions_query_base(const struct assertions_op *op, uint32_t slot, struct buf *conditions,
                           void (*done)(void *user, err_t rc, const struct found_page *page),
                           void *user);

/* What to search in the slots [first, end). All pointers are borrowed. */
struct reading {
    uint32_t ns, first, end;
    struct slots slots; /* of the namespace */
    unsigned late_bits; /* as in struct fan_out */
    bool with_base;     /* also search the base of `first`, the late slot of a subject */
    const struct assertion_id *ids; /* NULL: the index is searched */
    uint32_t id_count;
    enum assertion_index index;
    bool oldest_first;
    struct bytes text; /* the subject or predicate to search in the index */
    /* only for a search by subject: the assertions must have this predicate; empty: any */
    struct bytes predicate;
    /* the highest stamp that an assertion may have; with `oldest_first`, the lowest one; 0: any */
    uint64_t start_stamp;
    bool has_after;
    struct found_at after; /* only assertions after this position */
    /* the search ends when the page has at least this many assertions */
    uint32_t limit;
    size_t bytes_max; /* of all records; the record that exceeds it is still added */
};
/* Adds the assertions that `r` describes to `page`, from the applied rows of this store. May be called on any thread.
 * After an error `page` may lack some of them. */
MUST_USE err_t assertions_read(struct storage *store, const struct reading *r,
                               struct found_page *page, struct err *e);
