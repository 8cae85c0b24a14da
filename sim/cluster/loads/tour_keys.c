/* The steps of a tour with raw and versioned keys. In the mode txn these are the same keys. */
#include "tour.h"

#include <inttypes.h>

#include "base/must.h"

#define WRONG_VERSION (UINT64_C(1) << 62)

/* Neighbours, prefixes of each other, and both ends of all keys. */
const struct flotilla_bytes tour_keys[TOUR_KEYS] = {
    { "\0", 1 }, { "a", 1 }, { "a\0", 2 },   { "a\0\0", 3 },
    { "aa", 2 }, { "b", 1 }, { "b\377", 2 }, { "b\377\377", 3 },
    { "c", 1 },  { "d", 1 }, { "\377", 1 },  { "\377\377", 2 },
};

static struct tour_cell *cells_of(struct tour *t, bool is_versioned)
{
    return is_versioned || t->is_txn ? t->versioned : t->raw;
}

struct flotilla_bytes tour_value(struct tour *t, int64_t number)
{
    return flotilla_bytes(t->text, (size_t)sprintf(t->text, "%" PRId64, number));
}

bool tour_shows(struct tour *t, const struct tour_cell *cell, bool found,
                struct flotilla_bytes value)
{
    return found == cell->found &&
           (!found || bytes_equal(client_bytes(value), client_bytes(tour_value(t, cell->number))));
}

unsigned tour_key_of(struct flotilla_bytes key)
{
    unsigned i = 0;
    while (i < TOUR_KEYS && !bytes_equal(client_bytes(key), client_bytes(tour_keys[i])))
        i++;
    return i;
}

/* ---- Reads ---- */

void tour_check_ttl(struct tour *t, const struct tour_cell *cell, uint64_t ttl_ms)
{
    if (cell->lives == 0)
        TOUR_EXPECT(t, ttl_ms == (cell->found ? FLOTILLA_TTL_NEVER : 0));
    else
        TOUR_EXPECT(t, (ttl_ms + TOUR_LIFE_MS / 2) / TOUR_LIFE_MS == cell->lives);
}

/* Any replica that has the handle's newest stamp has its writes. */
static void choose_replicas(struct tour *t)
{
    flotilla_set_at(t->db, tour_draw(t, 8) == 0 ? flotilla_seen(t->db) : 0);
}

static void get(struct tour *t, unsigned key, bool is_versioned)
{
    struct tour_cell *cell = &cells_of(t, is_versioned)[key];
    struct flotilla_value v = { 0 };
    choose_replicas(t);
    TOUR_OK(t, (is_versioned ? flotilla_cas_get : flotilla_get)(t->db, t->ns, tour_keys[key], &v,
                                                                &t->error));
    flotilla_set_at(t->db, 0);
    TOUR_EXPECT(t, tour_shows(t, cell, v.found, flotilla_bytes(v.data, v.len)));
    if (is_versioned && v.found) {
        TOUR_EXPECT(t, v.version != 0 && (cell->version == 0 || v.version == cell->version));
        cell->version = v.version;
    }
    flotilla_value_free(&v);
}

void tour_read_back(struct tour *t, uint32_t keys)
{
    for (unsigned key = 0; key < TOUR_KEYS && !t->has_ended; key++) {
        uint64_t ttl_ms = 0;
        if (!(keys >> key & 1))
            continue;
        get(t, key, /* is_versioned */ true);
        if (!t->is_txn || tour_draw(t, 4) == 0)
            get(t, key, /* is_versioned */ false);
        if (t->is_txn && TOUR_OK(t, TOUR_TASK(t, "ttl", POINTER(t->db), NUMBER(t->ns),
                                              STRING(tour_keys[key]), POINTER(&ttl_ms))
                                        .code))
            tour_check_ttl(t, &t->versioned[key], ttl_ms);
    }
}

void tour_draw_range(struct tour *t, const struct tour_cell *cells, bool reverse,
                     struct tour_range *r)
{
    struct flotilla_bytes prefix = FLOTILLA_TEXT("");
    unsigned from = 0, to = TOUR_KEYS;
    *r = (struct tour_range){ .reverse = reverse, .range.page = tour_draw(t, 5) };
    if (tour_draw(t, 2) == 0)
        r->range.start = tour_keys[from = tour_draw(t, TOUR_KEYS)];
    if (tour_draw(t, 2) == 0)
        r->range.end = tour_keys[to = from + tour_draw(t, TOUR_KEYS - from)];
    if (tour_draw(t, 5) == 0)
        flotilla_range_prefix(&r->range, prefix = tour_keys[tour_draw(t, TOUR_KEYS)], r->room);
    r->range.limit = tour_draw(t, 2) == 0 ? 1 + tour_draw(t, 4) : 0;
    r->range.keys_only = tour_draw(t, 4) == 0;
    for (unsigned i = from; i < to && (r->range.limit == 0 || r->count < r->range.limit); i++) {
        unsigned key = reverse ? from + to - 1 - i : i;
        if (tour_keys[key].len < prefix.len ||
            memcmp(tour_keys[key].data, prefix.data, prefix.len) != 0)
            continue;
        r->covered |= 1u << key;
        if (cells[key].found)
            r->shown[r->count++] = key;
    }
}

void tour_check_row(struct tour *t, const struct tour_range *r, const struct tour_cell *cells,
                    size_t place, struct flotilla_row row)
{
    TOUR_EXPECT(t, place < r->count && tour_key_of(row.key) == r->shown[place]);
    if (t->has_ended)
        return;
    const struct tour_cell *cell = &cells[r->shown[place]];
    TOUR_EXPECT(t, r->range.keys_only ? row.value.len == 0 : tour_shows(t, cell, true, row.value));
    TOUR_EXPECT(t, row.version == cell->version);
}

void tour_check_scan(struct tour *t, const struct tour_range *r, const struct tour_cell *cells,
                     struct flotilla_scan *scan)
{
    struct flotilla_row row = { 0 };
    size_t count = 0;
    while (TOUR_TASK(t, "scan_next", POINTER(scan), POINTER(&row)).found)
        tour_check_row(t, r, cells, count++, row);
    TOUR_OK(t, t->error.code);
    TOUR_EXPECT(t, count == r->count);
    flotilla_scan_close(scan);
}

static void scan(struct tour *t, bool is_versioned)
{
    struct tour_cell cells[TOUR_KEYS];
    struct tour_range r;
    struct flotilla_scan *s = NULL;
    memcpy(cells, cells_of(t, is_versioned), sizeof cells);
    for (unsigned key = 0; key < TOUR_KEYS && !is_versioned; key++)
        cells[key].version = 0;
    tour_draw_range(t, cells, tour_draw(t, 2), &r);
    choose_replicas(t);
    if (is_versioned)
        (r.reverse ? flotilla_cas_scan_reverse : flotilla_cas_scan)(t->db, t->ns, &r.range, &s,
                                                                    &t->error);
    else
        (r.reverse ? flotilla_scan_reverse : flotilla_scan)(t->db, t->ns, &r.range, &s, &t->error);
    flotilla_set_at(t->db, 0);
    TOUR_OK(t, t->error.code);
    tour_check_scan(t, &r, cells, s);
}

/* ---- Writes ---- */

struct write {
    unsigned key;
    bool is_versioned, deletes;
    int64_t number;
    uint64_t expected; /* 0 in a delete: any version */
};

static struct write draw_write(struct tour *t)
{
    struct write w = { .key = tour_draw(t, TOUR_KEYS) };
    w.is_versioned = tour_draw(t, 2);
    w.deletes = tour_draw(t, 4) == 0;
    w.number = tour_draw(t, 1000000);
    uint32_t choice = tour_draw(t, 6);
    w.expected = choice == 0 ? 0 : choice == 1 ? WRONG_VERSION : t->versioned[w.key].version;
    return w;
}

static void check_write(struct tour *t, const struct write *w, int code, uint64_t version)
{
    struct tour_cell *cell = &cells_of(t, w->is_versioned)[w->key];
    bool matches = w->expected != 0 ? w->expected == cell->version : w->deletes || !cell->found;
    int expected = !w->is_versioned             ? FLOTILLA_OK
                   : w->deletes && !cell->found ? FLOTILLA_NOT_FOUND
                   : matches                    ? FLOTILLA_OK
                                                : FLOTILLA_CONFLICT;
    if (!TOUR_GETS(t, code, expected) || code != FLOTILLA_OK)
        return;
    TOUR_EXPECT(t, !w->is_versioned || version > cell->version);
    *cell = w->deletes ? (struct tour_cell){ 0 }
                       : (struct tour_cell){ true, w->number, w->is_versioned ? version : 0, 0 };
}

static void write_one(struct tour *t)
{
    struct write w = draw_write(t);
    struct flotilla_bytes key = tour_keys[w.key], value = tour_value(t, w.number);
    const struct tour_cell *cell = &t->versioned[w.key];
    struct flotilla_value now = { 0 };
    struct flotilla_error *e = &t->error;
    uint64_t version = 0;
    if (w.is_versioned && w.deletes)
        flotilla_cas_delete(t->db, t->ns, key, w.expected != 0 ? &w.expected : NULL, &version, &now,
                            e);
    else if (w.is_versioned)
        flotilla_cas_put(t->db, t->ns, key, w.expected, value, &version, &now, e);
    else if (w.deletes)
        flotilla_delete(t->db, t->ns, key, e);
    else
        flotilla_raw_put(t->db, t->ns, key, value, e);
    check_write(t, &w, e->code, version);
    if (e->code == FLOTILLA_CONFLICT && cell->found) {
        TOUR_EXPECT(t, now.version == cell->version);
        TOUR_EXPECT(t,
                    w.deletes || tour_shows(t, cell, now.found, flotilla_bytes(now.data, now.len)));
    }
    flotilla_value_free(&now);
    tour_read_back(t, 1u << w.key);
}

static int add_to_batch(struct tour *t, struct flotilla_batch *b, const struct write *w)
{
    struct flotilla_bytes key = tour_keys[w->key], value = tour_value(t, w->number);
    if (!w->is_versioned)
        return w->deletes ? flotilla_batch_delete(b, t->ns, key)
                          : flotilla_batch_put(b, t->ns, key, value);
    return w->deletes
               ? flotilla_batch_cas_delete(b, t->ns, key, w->expected != 0 ? &w->expected : NULL)
               : flotilla_batch_cas_put(b, t->ns, key, w->expected, value);
}

static void write_batch(struct tour *t)
{
    struct write writes[8];
    struct flotilla_batch *batch = must_have(flotilla_batch_new());
    uint32_t count = 1 + tour_draw(t, 8), keys = 0;
    for (uint32_t i = 0; i < count; i++) {
        writes[i] = draw_write(t);
        keys |= 1u << writes[i].key;
        TOUR_OK(t, add_to_batch(t, batch, &writes[i]));
    }
    TOUR_OK(t, flotilla_batch_commit(t->db, batch, &t->error));
    for (uint32_t i = 0; i < count; i++) {
        uint64_t version = 0;
        int code = flotilla_batch_result(batch, i, &version);
        check_write(t, &writes[i], code, version);
    }
    flotilla_batch_free(batch);
    tour_read_back(t, keys);
}

static void delete_range(struct tour *t, bool is_versioned)
{
    struct tour_cell *cells = cells_of(t, is_versioned);
    struct tour_range r;
    uint64_t deleted = 0;
    tour_draw_range(t, cells, /* reverse */ false, &r);
    TOUR_OK(t, TOUR_TASK(t, is_versioned ? "cas_delete_range" : "delete_range", POINTER(t->db),
                         NUMBER(t->ns), POINTER(&r.range), POINTER(&deleted))
                   .code);
    TOUR_EXPECT(t, deleted == r.count);
    for (unsigned i = 0; i < r.count; i++)
        cells[r.shown[i]] = (struct tour_cell){ 0 };
}

void tour_plain_step(struct tour *t)
{
    uint32_t choice = tour_draw(t, 16);
    if (choice < 5)
        write_one(t);
    else if (choice < 8)
        write_batch(t);
    else if (choice < 9)
        delete_range(t, tour_draw(t, 2));
    else
        scan(t, tour_draw(t, 2));
}

void tour_of_keys(struct tour *t)
{
    while (tour_goes_on(t))
        tour_plain_step(t);
}
