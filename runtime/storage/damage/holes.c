/* Sets of holes (holes.h). They have few members, so every operation looks at all. */
#include "holes.h"

#include "base/codec.h"
#include "base/must.h"
#include "chunk.h"
#include "layout.h"

bool holes_next(struct bytes *holes, struct range_part *ret)
{
    struct row row;
    if (!chunk_take_row(holes, &row))
        return false;
    *ret = (struct range_part){ row.family, row.key,
                                row.value.len > 0 ? row.value : (struct bytes){ 0 } };
    return true;
}

static void put_hole(struct buf *holes, const struct range_part *hole)
{
    must(chunk_put_row(holes, &(struct row){ hole->family, hole->start, hole->end }));
}

/* Compares a key with the end of a part, which may have none. */
static int compare_to_end(struct bytes key, const struct range_part *part)
{
    return part->end.data == NULL ? -1 : bytes_compare(key, part->end);
}

static bool ends_later(const struct range_part *a, const struct range_part *b)
{
    return b->end.data != NULL && compare_to_end(b->end, a) < 0;
}

static bool overlap(const struct range_part *a, const struct range_part *b)
{
    return a->family == b->family && compare_to_end(a->start, b) < 0 &&
           compare_to_end(b->start, a) < 0;
}

bool holes_find(struct bytes holes, const struct range_part *part, bool down,
                struct range_part *ret)
{
    bool is_found = false;
    for (struct range_part hole; holes_next(&holes, &hole);) {
        if (!overlap(&hole, part))
            continue;
        if (!is_found || (bytes_compare(hole.start, ret->start) > 0) == down)
            *ret = hole;
        is_found = true;
    }
    return is_found;
}

double holes_width(struct bytes holes, const struct range_part *part)
{
    double width = 0;
    for (struct range_part hole; holes_next(&holes, &hole);) {
        if (!overlap(&hole, part))
            continue;
        struct bytes start = bytes_compare(hole.start, part->start) > 0 ? hole.start : part->start,
                     end = ends_later(&hole, part) ? part->end : hole.end;
        double unit = 1;
        width += end.data == NULL;
        for (size_t i = 0; i < start.len || i < end.len; i++)
            width += ((i < end.len ? end.data[i] : 0) - (i < start.len ? start.data[i] : 0)) *
                     (unit /= 256);
    }
    return width;
}

bool holes_add(struct buf *holes, const struct range_part *part)
{
    struct range_part hole, united = *part;
    bool is_covered = holes_find(buf_bytes(holes), part, /* down */ false, &hole) &&
                      bytes_compare(hole.start, part->start) <= 0 && !ends_later(part, &hole);
    if (is_covered || compare_to_end(part->start, part) >= 0)
        return false;
    struct buf old = buf_take(holes);
    for (struct bytes rest = buf_bytes(&old); holes_next(&rest, &hole);) {
        if (hole.family != part->family || compare_to_end(hole.start, part) > 0 ||
            compare_to_end(part->start, &hole) > 0) {
            put_hole(holes, &hole);
            continue;
        }
        if (bytes_compare(hole.start, united.start) < 0)
            united.start = hole.start;
        if (ends_later(&hole, &united))
            united.end = hole.end;
    }
    put_hole(holes, &united);
    buf_free(&old);
    return true;
}

bool holes_remove(struct buf *holes, const struct range_part *part)
{
    struct range_part hole;
    if (!holes_find(buf_bytes(holes), part, /* down */ false, &hole))
        return false;
    struct buf old = buf_take(holes);
    for (struct bytes rest = buf_bytes(&old); holes_next(&rest, &hole);) {
        if (!overlap(&hole, part)) {
            put_hole(holes, &hole);
            continue;
        }
        if (bytes_compare(hole.start, part->start) < 0)
            put_hole(holes, &(struct range_part){ hole.family, hole.start, part->start });
        if (ends_later(&hole, part))
            put_hole(holes, &(struct range_part){ hole.family, part->end, hole.end });
    }
    buf_free(&old);
    return true;
}

/* Removes the namespace from the start of a bound, and returns its id. `none`: the result for a bound without one. */
static uint32_t take_namespace(enum engine_family family, struct bytes *bound, uint32_t none)
{
    uint8_t kind = LAYOUT_TOMBSTONE;
    uint32_t ns;
    if ((family != ENGINE_META || take_u8(bound, &kind)) && kind == LAYOUT_TOMBSTONE &&
        take_u32_be(bound, &ns))
        return ns;
    *bound = (struct bytes){ 0 };
    return none;
}

err_t holes_error(const struct range_part *hole, struct err *e)
{
    static const char advice[] =
        "If no replica is whole, see \"data corruption\" in docs/reference/troubleshooting.md";
    struct bytes start = hole->start, end = hole->end;
    char keys[BYTES_RANGE_MAX];
    if (!range_part_is_bulk(hole) && hole->family != ENGINE_META)
        return err_set(e, ERR_DATA_LOSS, "a damaged file has cost this store %s. %s",
                       hole->family == ENGINE_SYSTEM ? "the cluster's own records"
                                                     : "a region's records of writes and apps",
                       advice);
    uint32_t first = take_namespace(hole->family, &start, 0),
             last = take_namespace(hole->family, &end, UINT32_MAX);
    (void)bytes_range_text(start, end.data != NULL ? &end : NULL, keys);
    if (first == last)
        return err_set(e, ERR_DATA_LOSS,
                       "a damaged file has cost this store the keys %s of namespace %u. %s", keys,
                       first, advice);
    return err_set(e, ERR_DATA_LOSS,
                   "a damaged file has cost this store the keys %s, from namespace %u to %u. %s",
                   keys, first, last, advice);
}
