/* A range tombstone counts as one deletion in the statistics of its file, however much it hides. So its batch also
 * writes a note, from which engine_rocks_space.c learns where a compaction frees space.
 *
 *   family `tick`     'r' | family u8 | the batch before it u64 | start  ->  end
 *
 * A note goes when the files have little in its range, or when the range has rows again. It is only a hint: a wrong or
 * missing one changes no row. */
#include <errno.h>
#include <rocksdb/c.h>

#include "base/codec.h"
#include "base/must.h"
#include "engine_rocks.h"

enum {
    NOTE = 'r',
    NOTE_HEAD = 10,
    /* Compactions wait for this many calls. Meanwhile neighbours may follow, and whole files be dropped unread. */
    WAIT_CALLS = 10,
    RANGE_BYTES_MIN = 64 << 10,
    /* All ranges together are worth compactions from this size on, or from a tenth of the database. */
    DUE_BYTES = 16 << 20,
    RANGES_MAX = DUE_BYTES / RANGE_BYTES_MIN, /* of one call */
};

void engine_rocks_del_range(struct engine *engine, rocksdb_writebatch_t *batch,
                            enum engine_family family, struct bytes start, struct bytes end)
{
    uint8_t *note = must_malloc(NOTE_HEAD + start.len), *at = note;
    put_u8(&at, NOTE);
    put_u8(&at, (uint8_t)family);
    put_u64_be(&at, engine->last);
    put_bytes(&at, start);
    rocksdb_writebatch_delete_range_cf(batch, engine->handles[family], (const char *)start.data,
                                       start.len, (const char *)end.data, end.len);
    rocksdb_writebatch_put_cf(batch, engine->handles[ENGINE_TICK], (const char *)note,
                              NOTE_HEAD + start.len, (const char *)end.data, end.len);
    free(note);
}

/* ERR_OK: the range has a row; ERR_NOT_FOUND: it has none; ERR_IO: unknown. `also_hidden`: ignores range tombstones. */
static err_t find_row(struct engine *engine, enum engine_family family, struct bytes start,
                      struct bytes end, bool also_hidden)
{
    char *text = NULL;
    rocksdb_readoptions_t *reading = must_have(rocksdb_readoptions_create());
    rocksdb_readoptions_set_fill_cache(reading, 0);
    rocksdb_readoptions_set_background_purge_on_iterator_cleanup(reading, 1);
    rocksdb_readoptions_set_ignore_range_deletions(reading, also_hidden);
    rocksdb_readoptions_set_iterate_upper_bound(reading, (const char *)end.data, end.len);
    rocksdb_iterator_t *rows =
        rocksdb_create_iterator_cf(engine->db, reading, engine->handles[family]);
    errno = 0;
    rocksdb_iter_seek(rows, (const char *)start.data, start.len);
    rocksdb_iter_get_error(rows, &text);
    err_t rc = text != NULL || engine_rocks_read_errno() != 0 ? ERR_IO
               : rocksdb_iter_valid(rows)                     ? ERR_OK
                                                              : ERR_NOT_FOUND;
    rocksdb_free(text);
    rocksdb_iter_destroy(rows);
    rocksdb_readoptions_destroy(reading);
    return rc;
}

/* Returns about how many bytes of files the range has, if it has no rows; otherwise 0. */
static uint64_t hidden_bytes(struct engine *engine, enum engine_family family, struct bytes start,
                             struct bytes end)
{
    const char *from = (const char *)start.data, *to = (const char *)end.data;
    uint64_t bytes = 0;
    char *text = NULL;
    rocksdb_approximate_sizes_cf(engine->db, engine->handles[family], 1, &from, &start.len, &to,
                                 &end.len, &bytes, &text);
    rocksdb_free(text);
    /* the estimate may include a large row before the range, which no compaction frees */
    if (bytes < RANGE_BYTES_MIN ||
        find_row(engine, family, start, end, /* also_hidden */ true) == ERR_NOT_FOUND)
        return 0;
    return find_row(engine, family, start, end, /* also_hidden */ false) == ERR_OK ? 0 : bytes;
}

/* What the notes say. */
struct listing {
    struct rocks_ranges ranges;
    uint64_t bytes;
    bool is_incomplete; /* a tombstone is in no file yet, or the notes could not be read */
};

/* Adds the range of a note to the listing. Returns false if the note is of no more use. */
static bool add_note(struct engine *engine, struct bytes note, struct bytes end, struct listing *l)
{
    uint8_t mark, family;
    uint64_t batch_before;
    if (!take_u8(&note, &mark) || !take_u8(&note, &family) || family >= ENGINE_FAMILIES ||
        !take_u64_be(&note, &batch_before))
        return false;
    if (engine->durable <= batch_before) {
        l->is_incomplete = true;
        return true;
    }
    struct rocks_range range = { .family = (enum engine_family)family };
    uint64_t bytes = hidden_bytes(engine, range.family, note, end);
    if (bytes == 0)
        return false;
    must_append(&range.start, note);
    must_append(&range.end, end);
    must_grow(l->ranges.items, l->ranges.cap, l->ranges.count + 1);
    l->ranges.items[l->ranges.count++] = range;
    l->bytes += bytes;
    return true;
}

static struct listing read_notes(struct engine *engine)
{
    static const uint8_t bounds[] = { NOTE, NOTE + 1 };
    struct listing l = { 0 };
    struct engine_iter *notes;
    struct bytes note, end;
    must(engine_rocks.scan(engine, ENGINE_TICK, bytes_from(bounds, 1), bytes_from(bounds + 1, 1),
                           &notes, NULL));
    while (l.ranges.count < RANGES_MAX && engine_rocks.iter_next(notes, &note, &end)) {
        char *text = NULL;
        if (!add_note(engine, note, end, &l))
            rocksdb_delete_cf(engine->db, engine->probing, engine->handles[ENGINE_TICK],
                              (const char *)note.data, note.len, &text);
        rocksdb_free(text); /* the next listing tries again */
    }
    l.is_incomplete |= engine_rocks.iter_error(notes, NULL) != ERR_OK;
    engine_rocks.iter_close(notes);
    return l;
}

struct rocks_ranges engine_rocks_ranges_due(struct engine *engine, bool disk_full, bool *flush)
{
    struct rocks_space *s = &engine->space;
    if (atomic_exchange(&s->has_new_range, false) || s->ranges_waited > 0)
        s->ranges_waited += 1 + s->pause;
    /* a compaction would keep the rows for a snapshot */
    if ((s->ranges_waited < WAIT_CALLS && !disk_full) ||
        engine_rocks_property(engine, "rocksdb.num-snapshots") > 0)
        return (struct rocks_ranges){ 0 };
    struct listing l = read_notes(engine);
    if (!disk_full && l.bytes < DUE_BYTES &&
        l.bytes < engine_rocks_property_sum(engine, "rocksdb.live-sst-files-size") / 10)
        engine_rocks_ranges_free(&l.ranges);
    s->ranges_waited = l.is_incomplete || l.ranges.count > 0 ? WAIT_CALLS : 0;
    *flush = *flush || l.is_incomplete;
    return l.ranges;
}

bool engine_rocks_ranges_in(const struct rocks_ranges *ranges, enum engine_family family,
                            const struct garbage_file *file)
{
    if (file->deletions == 0 && file->entries != 0)
        return false;
    for (size_t i = 0; i < ranges->count; i++) {
        const struct rocks_range *r = &ranges->items[i];
        if (r->family == family && bytes_compare(file->smallest, buf_bytes(&r->end)) < 0 &&
            bytes_compare(file->largest, buf_bytes(&r->start)) > 0)
            return true;
    }
    return false;
}

void engine_rocks_ranges_free(struct rocks_ranges *ranges)
{
    for (size_t i = 0; i < ranges->count; i++) {
        buf_free(&ranges->items[i].start);
        buf_free(&ranges->items[i].end);
    }
    free(ranges->items);
    *ranges = (struct rocks_ranges){ 0 };
}
