/* The memory engine, with a plain copy of the rows that it should show.
 *
 *   writes --> row cache, hidden ranges, write-back tables --> stored rows
 *          '-> the model's rows: every get, scan and drain is compared with them
 *
 * Other checks read the model, and so warm no cache and meet no bad block. */
#pragma once

#include "base/list.h"
#include "chunk.h"
#include "engine/engine_front.h"
#include "engine/mem_rows.h"
#include "range.h"

enum { MODEL_VERSIONS = 256 }; /* so many of the latest ones can be read */

struct model {
    struct engine_back back; /* the engine points to this copy, and so to its model */
    struct engine *engine;
    struct mem_rows *rows;
    uint64_t version; /* of `rows`: counts batches, ingested and dropped files */
    struct list readers;
    uint64_t compare_at; /* the version from which on a drain compares all rows */
    bool is_probed;      /* reads are answered by the model alone */
    /* Called after a batch, unless it is NULL. `keys`: a chunk with those that it has put or deleted. */
    void (*written)(void *user, struct bytes keys, bool has_range);
    void *user;
};

struct engine_ops model_ops(void);
struct model *model_of(struct engine *engine);
/* Returns the last batch that survives a crash. */
uint64_t model_durable(const struct model *m);
/* Adds the ranges that the next start may have to hide to a set (holes.h). */
void model_add_hidden(const struct model *m, struct buf *ranges);

/* Returns a value; `data` NULL: there is no row. */
struct bytes model_get(const struct mem_rows *rows, uint64_t version, enum engine_family family,
                       struct bytes key);
/* Advances `row`, which begins as {0}, through the part. */
bool model_next(const struct mem_rows *rows, uint64_t version, const struct range_part *part,
                struct row *row);

static inline bool model_same(struct bytes a, struct bytes b)
{
    return (a.data == NULL) == (b.data == NULL) && bytes_equal(a, b);
}

static inline bool model_part_has(const struct range_part *part, struct bytes key)
{
    return bytes_compare(key, part->start) >= 0 &&
           (part->end.data == NULL || bytes_compare(key, part->end) < 0);
}
