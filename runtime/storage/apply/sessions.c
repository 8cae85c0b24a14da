/* Deduplication records of all regions (sessions.h has the picture). */
#include "sessions.h"

#include <assert.h>
#include <stdlib.h>

#include "base/array.h"
#include "base/codec.h"
#include "base/container.h"
#include "base/list.h"
#include "base/map.h"
#include "base/must.h"
#include "storage/apps.h"

/* The most records in memory, of all regions together. If there are more, all of them are dropped, and read again when
 * they are needed. */
enum { IN_MEMORY_MAX = 1 << 16 };
enum { OBJECTS_PER_RECORD = 16 }; /* so many rows and pins of results.h count as one record */

struct row {
    struct session session;
    struct list dirty; /* position in the list sessions->dirty, if the record has changed */
    uint64_t region;
    struct heap pins; /* results.h */
};

/* The records of one region, sorted by client. The first one, with client 0, has no results: its
 * floor is that of all clients without a record. */
struct table {
    uint64_t region;
    struct row **rows;
    uint32_t count, cap;
    struct results results;
};

struct sessions {
    const struct engine_ops *ops;
    struct engine *engine;
    struct map tables; /* region -> struct table */
    struct list dirty;
    uint32_t max;     /* records of clients in one table */
    size_t in_memory; /* records in all tables */
    size_t in_memory_max;
    struct buf scratch;
    struct results_store results;
};

void sessions_key(uint64_t region, uint64_t client, uint8_t out[SESSIONS_KEY])
{
    store_u64_be(out, region);
    store_u64_be(out + 8, client);
}

static err_t no_memory(struct err *e)
{
    return err_set(e, ERR_NOMEM, "no memory for client sessions");
}

/* ---- Tables ---- */

/* Returns the position of the client's record, or where it must be inserted. */
static uint32_t lower_bound(const struct table *t, uint64_t client)
{
    return (uint32_t)array_search(i, t->count, t->rows[i]->session.client < client);
}

static struct row *find_record(const struct table *t, uint64_t client)
{
    uint32_t at = lower_bound(t, client);
    return at < t->count && t->rows[at]->session.client == client ? t->rows[at] : NULL;
}

static struct heap *pins_of(struct results *r, uint64_t client, uint64_t seq)
{
    struct row *row = find_record(container_of(r, struct table, results), client);
    return row != NULL && seq > row->session.floor ? &row->pins : NULL;
}

static void trim_results(const struct sessions *s, struct table *t, uint64_t now,
                         struct engine_batch *batch)
{
    results_trim(&t->results, (size_t)s->max * SESSIONS_RESULT_ROWS,
                 (size_t)s->max * SESSIONS_RESULT_BYTES, now, batch);
}

/* Returns the first record: its floor is that of all clients without a record. */
static struct session *floor_record(const struct table *t)
{
    assert(t->count > 0 && t->rows[0]->session.client == 0);
    return &t->rows[0]->session;
}

/* Adds an empty record for a client. NULL: out of memory. */
static struct row *add_record(struct sessions *s, struct table *t, uint64_t client)
{
    uint32_t at = lower_bound(t, client);
    if (!array_reserve(t->rows, t->cap, t->count, 1))
        return NULL;
    struct row *row = calloc(1, sizeof *row);
    if (row == NULL)
        return NULL;
    row->session.client = client;
    row->region = t->region;
    list_init(&row->dirty);
    memmove(t->rows + at + 1, t->rows + at, (t->count - at) * sizeof *t->rows);
    t->rows[at] = row;
    t->count++;
    s->in_memory++;
    return row;
}

/* NULL: out of memory. */
static struct row *find_or_add_record(struct sessions *s, struct table *t, uint64_t client)
{
    struct row *row = find_record(t, client);
    if (row == NULL && (row = add_record(s, t, client)) != NULL)
        row->session.floor = floor_record(t)->floor;
    return row;
}

/* Removes a record from memory, but not from the engine. */
static void remove_at(struct sessions *s, struct table *t, uint32_t at)
{
    struct row *row = t->rows[at];
    list_remove(&row->dirty);
    session_free(&row->session);
    heap_free(&row->pins);
    free(row);
    t->count--;
    memmove(t->rows + at, t->rows + at + 1, (t->count - at) * sizeof *t->rows);
    s->in_memory--;
}

static void mark_dirty(struct sessions *s, struct row *row)
{
    if (!list_linked(&row->dirty))
        list_push_back(&s->dirty, &row->dirty);
}

static void table_free(struct sessions *s, struct table *t)
{
    if (t == NULL)
        return;
    results_trim(&t->results, 0, 0, UINT64_MAX, /* only from memory */ NULL);
    while (t->count > 0)
        remove_at(s, t, t->count - 1);
    free(t->rows);
    free(t);
}

/* ---- Rows ---- */

/* Adds a row of the engine to the region's table: the record of a client, or the floor of all clients without one. Rows
 * of results come after all these. */
static err_t load_row(struct sessions *s, struct table *t, struct bytes key, struct bytes value,
                      struct err *e)
{
    uint64_t region, client;
    if (storage_app_is_row(key) || results_load(&t->results, key, value))
        return ERR_OK;
    if (!take_u64_be(&key, &region) || !take_u64_be(&key, &client) || key.len != 0)
        return err_set(e, ERR_CORRUPTION, "a row of family sessions is damaged");
    struct row *row = client == 0 ? t->rows[0] : add_record(s, t, client);
    err_t rc = row != NULL ? session_decode(value, &row->session) : ERR_NOMEM;
    if (rc == ERR_CORRUPTION)
        return err_set(e, rc, "region %llu has a damaged record of client %llx",
                       (unsigned long long)region, (unsigned long long)client);
    return rc == ERR_OK ? ERR_OK : no_memory(e);
}

static err_t load_rows(struct sessions *s, struct table *t, struct err *e)
{
    uint8_t start[SESSIONS_KEY], end[SESSIONS_KEY];
    struct engine_iter *iter = NULL;
    struct bytes key, value;
    sessions_key(t->region, 0, start);
    sessions_key(t->region + 1, 0, end);
    err_t rc = s->ops->scan(s->engine, ENGINE_SESSIONS, bytes_from(start, sizeof start),
                            bytes_from(end, sizeof end), &iter, e);
    if (rc != ERR_OK)
        return rc;
    while (rc == ERR_OK && s->ops->iter_next(iter, &key, &value))
        rc = load_row(s, t, key, value, e);
    if (rc == ERR_OK)
        rc = s->ops->iter_error(iter, e);
    s->ops->iter_close(iter);
    return rc;
}

/* Returns the region's records, with the changes of the current batch. Reads them from the engine if they are not in
 * memory. */
static err_t find_or_load_table(struct sessions *s, uint64_t region, struct table **ret,
                                struct err *e)
{
    *ret = map_get_u64(&s->tables, region);
    if (*ret != NULL)
        return ERR_OK;
    struct table *t = calloc(1, sizeof *t);
    if (t == NULL)
        return no_memory(e);
    t->region = region;
    t->results = (struct results){ .store = &s->results, .region = region, .pins_of = pins_of };
    list_init(&t->results.rows);
    err_t rc = add_record(s, t, /* client */ 0) != NULL ? load_rows(s, t, e) : no_memory(e);
    if (rc == ERR_OK && map_put_u64(&s->tables, region, t, NULL) != ERR_OK)
        rc = no_memory(e);
    if (rc != ERR_OK) {
        table_free(s, t);
        return rc;
    }
    *ret = t;
    return ERR_OK;
}

/* Deletes a record from memory and engine. */
static void delete_record(struct sessions *s, struct table *t, uint32_t at,
                          struct engine_batch *batch)
{
    uint8_t key[SESSIONS_KEY];
    sessions_key(t->region, t->rows[at]->session.client, key);
    s->ops->del(batch, ENGINE_SESSIONS, bytes_from(key, sizeof key));
    results_release(&t->results, &t->rows[at]->pins, UINT64_MAX, batch);
    remove_at(s, t, at);
}

/* ---- Writes ---- */

err_t sessions_check(struct sessions *s, uint64_t region, const struct command *command,
                     bool *is_new, struct storage_result *ret, struct err *e)
{
    struct table *t;
    err_t rc = find_or_load_table(s, region, &t, e);
    if (rc != ERR_OK)
        return rc;
    const struct row *row = find_record(t, command->client_id);
    const struct session *session = row != NULL ? &row->session : floor_record(t);
    const struct session_run *recorded = session_find(session, command->seq);
    *is_new = recorded == NULL && command->seq > session->floor;
    if (*is_new)
        return ERR_OK;
    /* A write without a recorded result is at or below the floor here. It is refused, because it may have been applied
     * before, and its result deleted since. */
    *ret = (struct storage_result){ .rc = ERR_SESSION_EXPIRED };
    if (recorded != NULL)
        *ret = (struct storage_result){ .rc = (err_t)recorded->code,
                                        .version = recorded->version,
                                        .absent = recorded->absent };
    return ERR_OK;
}

/* The parts of a result are stored before its write is recorded. */
static uint64_t newest_of(const struct row *row)
{
    uint64_t recorded = session_newest(&row->session), pinned = results_newest(&row->pins);
    return pinned > recorded ? pinned : recorded;
}

/* While the region has too many records, deletes the one whose newest write has the lowest number. Raises
 * the region's floor to this number, so that no write of this client is applied again. A call that has lost the parts
 * of its result is refused too: with that number it could never store them. */
static void evict_oldest(struct sessions *s, struct table *t, struct engine_batch *batch)
{
    while (t->count - 1 > s->max) { /* rows[0] is the floor record, not a client */
        uint32_t oldest = 1;
        uint64_t lowest = newest_of(t->rows[1]);
        for (uint32_t i = 2; i < t->count; i++) {
            if (session_newest(&t->rows[i]->session) < lowest && newest_of(t->rows[i]) < lowest) {
                oldest = i;
                lowest = newest_of(t->rows[i]);
            }
        }
        struct session *floor = floor_record(t);
        floor->floor = lowest > floor->floor ? lowest : floor->floor;
        mark_dirty(s, t->rows[0]);
        delete_record(s, t, oldest, batch);
    }
}

err_t sessions_record(struct sessions *s, uint64_t region, const struct command *command,
                      const struct storage_result *result, struct engine_batch *batch,
                      struct err *e)
{
    struct table *t;
    err_t rc = find_or_load_table(s, region, &t, e);
    if (rc != ERR_OK)
        return rc;
    struct row *row = find_or_add_record(s, t, command->client_id);
    if (row == NULL)
        return no_memory(e);
    struct session_run run = { .seq = command->seq,
                               .count = 1,
                               .version = result->version,
                               .code = (uint8_t)result->rc,
                               .absent = result->absent };
    assert((unsigned)result->rc < 64);
    session_forget(&row->session, command->answered);
    if (session_add(&row->session, &run) != ERR_OK)
        return no_memory(e);
    mark_dirty(s, row);
    results_release(&t->results, &row->pins, row->session.floor, batch);
    evict_oldest(s, t, batch);
    return ERR_OK;
}

err_t sessions_record_bytes(struct sessions *s, uint64_t region, uint64_t stamp,
                            struct bytes results, struct engine_batch *batch, struct err *e)
{
    struct table *t;
    err_t rc = find_or_load_table(s, region, &t, e);
    if (rc != ERR_OK)
        return rc;
    results_add(&t->results, stamp, results);
    trim_results(s, t, stamp, batch);
    evict_oldest(s, t, batch);
    return ERR_OK;
}

static struct table *loaded_table(const struct sessions *s, uint64_t region)
{
    struct table *t = map_get_u64(&s->tables, region);
    assert(t != NULL);
    return t;
}

struct results *sessions_results(struct sessions *s, uint64_t region)
{
    return &loaded_table(s, region)->results;
}

struct heap *sessions_pins(struct sessions *s, uint64_t region, const struct command *command)
{
    struct table *t = loaded_table(s, region);
    struct row *row = find_record(t, command->client_id);
    return &(row != NULL ? row : t->rows[0])->pins;
}

/* The runs stay: if the record is evicted, its newest one says which writes must not be applied again. */
err_t sessions_acknowledge(struct sessions *s, uint64_t region, const struct command *command,
                           bool adds, struct engine_batch *batch, struct err *e)
{
    struct table *t = loaded_table(s, region);
    struct row *row =
        adds ? find_or_add_record(s, t, command->client_id) : find_record(t, command->client_id);
    if (row == NULL)
        return adds ? no_memory(e) : ERR_OK;
    if (command->answered > row->session.floor)
        row->session.floor = command->answered - 1;
    mark_dirty(s, row);
    results_release(&t->results, &row->pins, row->session.floor, batch);
    return ERR_OK;
}

/* ---- Splits and merges ---- */

/* Adds all records of `from` to `t`. If a client has a record in only one table, the other table may have evicted its
 * record, and refuses its writes up to that table's floor. These writes must stay refused, so the client's floor is
 * raised to the floor of the other table. This needs the old floors of both tables, so these two are merged last. */
static err_t merge_tables(struct sessions *s, struct table *t, struct table *from,
                          struct engine_batch *batch, struct err *e)
{
    struct session *ours = floor_record(t), *theirs = floor_record(from);
    for (uint32_t i = 1; i < t->count; i++) {
        struct session *session = &t->rows[i]->session;
        if (session->floor >= theirs->floor || find_record(from, session->client) != NULL)
            continue;
        session->floor = theirs->floor;
        mark_dirty(s, t->rows[i]);
    }
    for (uint32_t i = 1; i < from->count; i++) {
        const struct session *other = &from->rows[i]->session;
        struct row *row = find_or_add_record(s, t, other->client);
        if (row == NULL || session_merge(&row->session, other) != ERR_OK)
            return no_memory(e);
        mark_dirty(s, row);
    }
    if (theirs->floor > ours->floor) {
        ours->floor = theirs->floor;
        mark_dirty(s, t->rows[0]);
    }
    for (uint32_t i = 1; i < t->count; i++)
        results_release(&t->results, &t->rows[i]->pins, t->rows[i]->session.floor, batch);
    return results_copy(&t->results, &from->results, e);
}

/* Deletes all records of the region, and its floor. */
static void delete_all_records(struct sessions *s, struct table *t, struct engine_batch *batch)
{
    uint8_t key[SESSIONS_KEY];
    results_trim(&t->results, 0, 0, UINT64_MAX, batch);
    while (t->count > 1)
        delete_record(s, t, t->count - 1, batch);
    floor_record(t)->floor = 0;
    list_remove(&t->rows[0]->dirty);
    sessions_key(t->region, 0, key);
    s->ops->del(batch, ENGINE_SESSIONS, bytes_from(key, sizeof key));
}

/* Gets the tables of the two regions of a split or merge. */
static err_t find_or_load_both(struct sessions *s, uint64_t left_id, uint64_t right_id,
                               struct table **left, struct table **right, struct err *e)
{
    err_t rc = find_or_load_table(s, left_id, left, e);
    return rc == ERR_OK ? find_or_load_table(s, right_id, right, e) : rc;
}

err_t sessions_split(struct sessions *s, uint64_t region, uint64_t right_id,
                     struct engine_batch *batch, struct err *e)
{
    struct table *left, *right;
    err_t rc = find_or_load_both(s, region, right_id, &left, &right, e);
    if (rc != ERR_OK)
        return rc;
    delete_all_records(s, right, batch);
    return merge_tables(s, right, left, batch, e);
}

err_t sessions_merge(struct sessions *s, uint64_t region, uint64_t right_id,
                     struct engine_batch *batch, struct err *e)
{
    struct table *left, *right;
    err_t rc = find_or_load_both(s, region, right_id, &left, &right, e);
    if (rc == ERR_OK)
        rc = merge_tables(s, left, right, batch, e);
    if (rc != ERR_OK)
        return rc;
    evict_oldest(s, left, batch);
    trim_results(s, left, /* now */ 0, batch);
    delete_all_records(s, right, batch);
    return ERR_OK;
}

/* ---- Engine and memory ---- */

static void free_tables(struct sessions *s)
{
    map_for_each(entry, &s->tables)
        table_free(s, entry->value);
    map_clear(&s->tables);
}

err_t sessions_flush(struct sessions *s, struct engine_batch *batch, struct err *e)
{
    while (!list_empty(&s->dirty)) {
        struct row *row = container_of(s->dirty.next, struct row, dirty);
        uint8_t key[SESSIONS_KEY];
        sessions_key(row->region, row->session.client, key);
        buf_clear(&s->scratch);
        if (session_encode(&row->session, &s->scratch) != ERR_OK)
            return no_memory(e);
        s->ops->put(batch, ENGINE_SESSIONS, bytes_from(key, sizeof key), buf_bytes(&s->scratch));
        list_remove(&row->dirty);
    }
    results_flush(&s->results, batch);
    if (s->in_memory + s->results.objects / OBJECTS_PER_RECORD > s->in_memory_max)
        free_tables(s);
    return ERR_OK;
}

void sessions_unload(struct sessions *s, uint64_t region)
{
    table_free(s, map_remove_u64(&s->tables, region));
}

bool sessions_loaded(const struct sessions *s, uint64_t region)
{
    return map_get_u64(&s->tables, region) != NULL;
}

struct sessions *sessions_new(const struct engine_ops *ops, struct engine *engine, uint64_t seed)
{
    struct sessions *s = must_calloc(1, sizeof *s);
    s->ops = ops;
    s->engine = engine;
    s->max = SESSIONS_MAX;
    s->in_memory_max = IN_MEMORY_MAX;
    map_init(&s->tables, seed);
    list_init(&s->dirty);
    s->results = (struct results_store){ .ops = ops, .engine = engine };
    list_init(&s->results.held);
    return s;
}

void sessions_set_max(struct sessions *s, uint32_t max, uint32_t in_memory)
{
    s->max = max != 0 ? max : s->max;
    s->in_memory_max = in_memory != 0 ? in_memory : s->in_memory_max;
}

void sessions_free(struct sessions *s)
{
    if (s == NULL)
        return;
    free_tables(s);
    map_free(&s->tables);
    buf_free(&s->scratch);
    free(s);
}
