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

/* The most records in memory, of all regions together. */
enum { IN_MEMORY_MAX = 1 << 16 };
enum { OBJECTS_PER_RECORD = 16 }; /* so many rows and pins of results.h count as one record */
enum { OLDEST_SHARE = 32 };       /* `oldest` has one or two of so many records */

struct row {
    struct session session;
    struct list
        dirty; /* position in the list sessions->dirty if the record has changed, or in the queue of load_client() */
    uint64_t region;
    struct heap pins; /* results.h */
};

struct age {
    uint64_t newest, client;
};

/* The records of one region that are in memory, sorted by client. The first one, with client 0, has no results: its
 * floor is that of all clients without a record. A record and the rows that it pins are in memory together. */
struct table {
    uint64_t region;
    struct row **rows;
    uint32_t count, cap;
    struct results results;
    struct list used;   /* position in sessions->used; in no list after unload_records() */
    uint32_t unloaded;  /* records that are only in the engine */
    struct age *oldest; /* the first of these in the order of eviction */
    uint32_t oldest_count, oldest_cap;
};

struct sessions {
    const struct engine_ops *ops;
    struct engine *engine;
    struct map tables; /* region -> struct table */
    struct list used;  /* tables; the least recently used one is first */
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

/* Returns the first record: its floor is that of all clients without a record. */
static struct session *floor_record(const struct table *t)
{
    assert(t->count > 0 && t->rows[0]->session.client == 0);
    return &t->rows[0]->session;
}

/* Adds an empty record for a client. */
static struct row *add_record(struct sessions *s, struct table *t, uint64_t client)
{
    uint32_t at = lower_bound(t, client);
    must_grow(t->rows, t->cap, t->count + 1);
    struct row *row = must_calloc(1, sizeof *row);
    row->session.client = client;
    row->region = t->region;
    list_init(&row->dirty);
    memmove(t->rows + at + 1, t->rows + at, (t->count - at) * sizeof *t->rows);
    t->rows[at] = row;
    t->count++;
    s->in_memory++;
    return row;
}

static struct row *find_or_add_record(struct sessions *s, struct table *t, uint64_t client)
{
    struct row *row = find_record(t, client);
    if (row == NULL) {
        row = add_record(s, t, client);
        row->session.floor = floor_record(t)->floor;
    }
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
    results_unload(&t->results);
    while (t->count > 0)
        remove_at(s, t, t->count - 1);
    list_remove(&t->used);
    free(t->oldest);
    free(t->rows);
    free(t);
}

/* ---- Unloading ---- */

/* The parts of a result are stored before its write is recorded. */
static uint64_t newest_of(const struct row *row)
{
    uint64_t recorded = session_newest(&row->session), pinned = results_newest(&row->pins);
    return pinned > recorded ? pinned : recorded;
}

/* Returns the newest number that the record itself shows. */
static uint64_t last_seen(const struct session *session)
{
    return session->count > 0 ? session_newest(session) : session->floor;
}

static bool is_older(struct age a, struct age b)
{
    return a.newest != b.newest ? a.newest < b.newest : a.client < b.client;
}

/* The room differs between regions, so that new clients do not use up all lists at the same time. */
static void note_unloaded(const struct sessions *s, struct table *t, struct age age)
{
    uint32_t share = (s->max + OLDEST_SHARE - 1) / OLDEST_SHARE, count = t->oldest_count;
    size_t at = array_search(i, count, is_older(t->oldest[i], age));
    bool lists_all = count == t->unloaded++;
    if (at == count && !lists_all)
        return;
    must(array_reserve(t->oldest, t->oldest_cap, count, 1) ? ERR_OK : ERR_NOMEM);
    memmove(t->oldest + at + 1, t->oldest + at, (count - at) * sizeof age);
    t->oldest[at] = age;
    t->oldest_count += count < share + t->region % share;
}

/* Leaves only the floor in memory. No record or row may have changed since the last flush. */
static void unload_records(struct sessions *s, struct table *t)
{
    for (uint32_t i = 1; i < t->count; i++) {
        const struct row *row = t->rows[i];
        note_unloaded(s, t, (struct age){ newest_of(row), row->session.client });
        results_note_lag(&t->results, &row->pins, last_seen(&row->session));
    }
    results_unload(&t->results);
    while (t->count > 1)
        remove_at(s, t, t->count - 1);
    struct row **rows = memcpy(must_malloc(sizeof *rows), t->rows, sizeof *rows);
    free(t->rows);
    t->rows = rows;
    t->cap = 1;
}

static bool is_memory_full(const struct sessions *s)
{
    return s->in_memory + s->results.objects / OBJECTS_PER_RECORD > s->in_memory_max;
}

/* ---- Loading ---- */

/* A read of all records of a region, or of one client's. */
struct load {
    struct sessions *sessions;
    struct table *table;
    uint64_t client;     /* whose rows of results are wanted; 0: all rows and records */
    struct list queue;   /* records whose rows are still to be read */
    struct list *cursor; /* for results_load() */
};

static err_t decode_record(struct row *row, struct bytes value, struct err *e)
{
    err_t rc = session_decode(value, &row->session);
    if (rc == ERR_CORRUPTION)
        return err_set(e, rc, "region %llu has a damaged record of client %llx",
                       (unsigned long long)row->region, (unsigned long long)row->session.client);
    return rc == ERR_OK ? ERR_OK : no_memory(e);
}

/* Reads the client's record into the queue, if it has one that is not in memory. */
static err_t load_record(struct load *l, uint64_t client, struct err *e)
{
    struct sessions *s = l->sessions;
    struct table *t = l->table;
    uint8_t room[SESSIONS_KEY];
    sessions_key(t->region, client, room);
    struct bytes key = bytes_from(room, sizeof room);
    if (t->unloaded == 0 || find_record(t, client) != NULL ||
        map_get(&s->results.deleted, key) != NULL)
        return ERR_OK;
    buf_clear(&s->scratch);
    err_t rc = s->ops->get(s->engine, ENGINE_SESSIONS, key, ENGINE_READ_DISK, &s->scratch, e);
    if (rc != ERR_OK)
        return rc == ERR_NOT_FOUND ? ERR_OK : rc;
    t->unloaded--;
    for (uint32_t i = 0; i < t->oldest_count; i++)
        if (t->oldest[i].client == client)
            memmove(t->oldest + i, t->oldest + i + 1, (--t->oldest_count - i) * sizeof *t->oldest);
    struct row *row = add_record(s, t, client);
    list_push_back(&l->queue, &row->dirty);
    return decode_record(row, buf_bytes(&s->scratch), e);
}

/* Adds a row of the engine to the region's table: the record of a client, or the floor of all clients without one. Rows
 * of results come after all these. What is in memory stays, because it may be newer. */
static err_t load_row(struct load *l, struct bytes key, struct bytes value, struct err *e)
{
    struct table *t = l->table;
    uint64_t region, client = 0;
    err_t rc = ERR_OK;
    for (struct bytes rest = value; client != l->client;)
        if ((client = results_next_client(&rest)) == 0)
            return ERR_OK;
    for (struct bytes rest = value; rc == ERR_OK && client != 0;
         client = results_next_client(&rest))
        rc = load_record(l, client, e);
    if (rc != ERR_OK || storage_app_is_row(key) ||
        results_load(&t->results, &l->cursor, key, value))
        return rc;
    if (!take_u64_be(&key, &region) || !take_u64_be(&key, &client) || key.len != 0)
        return err_set(e, ERR_CORRUPTION, "a row of family sessions is damaged");
    if (t->results.is_partial && find_record(t, client) != NULL)
        return ERR_OK;
    return decode_record(client == 0 ? t->rows[0] : add_record(l->sessions, t, client), value, e);
}

static err_t load_rows(struct load *l, struct bytes start, struct bytes end, struct err *e)
{
    struct sessions *s = l->sessions;
    struct engine_iter *iter = NULL;
    struct bytes key, value;
    err_t rc = s->ops->scan(s->engine, ENGINE_SESSIONS, start, end, &iter, e);
    if (rc != ERR_OK)
        return rc;
    l->cursor = &l->table->results.rows;
    while (rc == ERR_OK && s->ops->iter_next(iter, &key, &value))
        if (map_get(&s->results.deleted, key) == NULL)
            rc = load_row(l, key, value, e);
    if (rc == ERR_OK)
        rc = s->ops->iter_error(iter, e);
    s->ops->iter_close(iter);
    return rc;
}

/* Reads the client's record with the rows that it pins, and likewise for the other clients of these rows. */
static err_t load_client(struct sessions *s, struct table *t, uint64_t client, struct err *e)
{
    struct load l = { .sessions = s, .table = t };
    uint8_t start[RESULTS_KEY], end[RESULTS_KEY];
    list_init(&l.queue);
    err_t rc = load_record(&l, client, e);
    while (!list_empty(&l.queue)) {
        const struct row *row = container_of(list_pop_front(&l.queue), struct row, dirty);
        l.client = row->session.client;
        if (rc == ERR_OK && results_range(&t->results, last_seen(&row->session), start, end))
            rc = load_rows(&l, bytes_from(start, sizeof start), bytes_from(end, sizeof end), e);
    }
    return rc;
}

static err_t load_all(struct sessions *s, struct table *t, struct err *e)
{
    uint8_t start[SESSIONS_KEY], end[SESSIONS_KEY];
    struct results *r = &t->results;
    sessions_key(t->region, 0, start);
    sessions_key(t->region + 1, 0, end);
    err_t rc = load_rows(&(struct load){ .sessions = s, .table = t },
                         bytes_from(start, sizeof start), bytes_from(end, sizeof end), e);
    r->is_partial = false;
    r->unloaded_max = t->unloaded = t->oldest_count = 0;
    r->lag_min_ms = r->lag_max_ms = 0;
    return rc;
}

static err_t load_rest(struct sessions *s, struct table *t, struct err *e)
{
    return t->results.is_partial ? load_all(s, t, e) : ERR_OK;
}

/* Returns the region's table, with the changes of the current batch. Its first use reads all records, to count them. */
static err_t find_or_load_table(struct sessions *s, uint64_t region, struct table **ret,
                                struct err *e)
{
    struct table *t = map_get_u64(&s->tables, region);
    if (t == NULL) {
        t = must_calloc(1, sizeof *t);
        t->region = region;
        t->results = (struct results){ .store = &s->results, .region = region, .pins_of = pins_of };
        list_init(&t->results.rows);
        list_init(&t->used);
        add_record(s, t, /* client */ 0);
        err_t rc = load_all(s, t, e);
        if (rc != ERR_OK) {
            table_free(s, t);
            return rc;
        }
        must(map_put_u64(&s->tables, region, t, NULL));
        if (is_memory_full(s))
            unload_records(s, t);
    }
    list_remove(&t->used);
    list_push_back(&s->used, &t->used);
    *ret = t;
    return ERR_OK;
}

static struct table *loaded_table(const struct sessions *s, uint64_t region)
{
    struct table *t = map_get_u64(&s->tables, region);
    assert(t != NULL);
    return t;
}

/* Deletes a record from memory and engine. */
static void delete_record(struct sessions *s, struct table *t, uint32_t at,
                          struct engine_batch *batch)
{
    uint8_t key[SESSIONS_KEY];
    sessions_key(t->region, t->rows[at]->session.client, key);
    results_delete_key(&t->results, bytes_from(key, sizeof key), batch);
    results_release(&t->results, &t->rows[at]->pins, UINT64_MAX, batch);
    remove_at(s, t, at);
}

/* ---- Writes ---- */

err_t sessions_check(struct sessions *s, uint64_t region, const struct command *command,
                     bool *is_new, struct storage_result *ret, struct err *e)
{
    struct table *t;
    err_t rc = find_or_load_table(s, region, &t, e);
    if (rc == ERR_OK)
        rc = load_client(s, t, command->client_id, e);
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

/* While the region has too many records, deletes the one whose newest write has the lowest number. Raises
 * the region's floor to this number, so that no write of this client is applied again. A call that has lost the parts
 * of its result is refused too: with that number it could never store them. */
static err_t evict_oldest(struct sessions *s, struct table *t, struct engine_batch *batch,
                          struct err *e)
{
    while (t->count - 1 + t->unloaded > s->max) { /* rows[0] is the floor record, not a client */
        err_t rc =
            t->oldest_count > 0 ? load_client(s, t, t->oldest[0].client, e) : load_rest(s, t, e);
        if (rc != ERR_OK)
            return rc;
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
    return ERR_OK;
}

/* Deletes the results that are beyond their time, and beyond the room for so many `clients`. */
static err_t trim_results(struct sessions *s, struct table *t, size_t clients, uint64_t now,
                          struct engine_batch *batch, struct err *e)
{
    size_t rows = clients * SESSIONS_RESULT_ROWS, bytes = clients * SESSIONS_RESULT_BYTES;
    err_t rc = t->results.count > rows || t->results.bytes > bytes ? load_rest(s, t, e) : ERR_OK;
    if (rc == ERR_OK)
        results_trim(&t->results, rows, bytes, now, batch);
    return rc;
}

err_t sessions_record(struct sessions *s, uint64_t region, const struct command *command,
                      const struct storage_result *result, struct engine_batch *batch,
                      struct err *e)
{
    struct table *t = loaded_table(s, region);
    struct row *row = find_or_add_record(s, t, command->client_id);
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
    return evict_oldest(s, t, batch, e);
}

err_t sessions_record_bytes(struct sessions *s, uint64_t region, uint64_t stamp,
                            struct bytes results, struct engine_batch *batch, struct err *e)
{
    struct table *t = loaded_table(s, region);
    err_t rc = stamp <= t->results.unloaded_max ? load_rest(s, t, e) : ERR_OK;
    if (rc != ERR_OK)
        return rc;
    results_add(&t->results, stamp, results);
    rc = trim_results(s, t, s->max, stamp, batch, e);
    return rc == ERR_OK ? evict_oldest(s, t, batch, e) : rc;
}

err_t sessions_expire_results(struct sessions *s, uint64_t region, uint64_t now,
                              struct engine_batch *batch, struct err *e)
{
    return trim_results(s, loaded_table(s, region), /* clients */ 0, now, batch, e);
}

err_t sessions_delete_results(struct sessions *s, uint64_t region, uint32_t first, uint32_t end,
                              struct engine_batch *batch, struct err *e)
{
    struct table *t;
    err_t rc = find_or_load_table(s, region, &t, e);
    if (rc == ERR_OK)
        rc = load_rest(s, t, e);
    if (rc == ERR_OK)
        results_delete_of(&t->results, first, end, batch);
    return rc;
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
void sessions_acknowledge(struct sessions *s, uint64_t region, const struct command *command,
                          bool adds, struct engine_batch *batch)
{
    struct table *t = loaded_table(s, region);
    struct row *row =
        adds ? find_or_add_record(s, t, command->client_id) : find_record(t, command->client_id);
    if (row == NULL)
        return;
    if (command->answered > row->session.floor)
        row->session.floor = command->answered - 1;
    mark_dirty(s, row);
    results_release(&t->results, &row->pins, row->session.floor, batch);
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
        if (session_merge(&row->session, other) != ERR_OK)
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

/* Gets the complete tables of the two regions of a split or merge. */
static err_t find_or_load_both(struct sessions *s, uint64_t left_id, uint64_t right_id,
                               struct table **left, struct table **right, struct err *e)
{
    err_t rc = find_or_load_table(s, left_id, left, e);
    if (rc == ERR_OK)
        rc = find_or_load_table(s, right_id, right, e);
    if (rc == ERR_OK)
        rc = load_rest(s, *left, e);
    return rc == ERR_OK ? load_rest(s, *right, e) : rc;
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
    if (rc == ERR_OK)
        rc = evict_oldest(s, left, batch, e);
    if (rc != ERR_OK)
        return rc;
    delete_all_records(s, right, batch);
    return trim_results(s, left, s->max, /* now */ 0, batch, e);
}

/* ---- Engine and memory ---- */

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
    while (is_memory_full(s) && !list_empty(&s->used)) {
        struct table *t = container_of(list_pop_front(&s->used), struct table, used);
        unload_records(s, t);
        if (t->unloaded == 0) /* as after a merge */
            sessions_unload(s, t->region);
    }
    return ERR_OK;
}

void sessions_unload(struct sessions *s, uint64_t region)
{
    table_free(s, map_remove_u64(&s->tables, region));
}

bool sessions_loaded(const struct sessions *s, uint64_t region, uint64_t client)
{
    const struct table *t = map_get_u64(&s->tables, region);
    return t != NULL && (!t->results.is_partial || find_record(t, client) != NULL);
}

struct sessions *sessions_new(const struct engine_ops *ops, struct engine *engine, uint64_t seed)
{
    struct sessions *s = must_calloc(1, sizeof *s);
    s->ops = ops;
    s->engine = engine;
    s->max = SESSIONS_MAX;
    s->in_memory_max = IN_MEMORY_MAX;
    map_init(&s->tables, seed);
    list_init(&s->used);
    list_init(&s->dirty);
    s->results = (struct results_store){ .ops = ops, .engine = engine };
    list_init(&s->results.held);
    map_init(&s->results.deleted, seed);
    arena_init(&s->results.keys, SIZE_MAX, NULL, 0);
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
    map_for_each(entry, &s->tables)
        table_free(s, entry->value);
    map_free(&s->results.deleted);
    arena_free(&s->results.keys);
    map_free(&s->tables);
    buf_free(&s->scratch);
    free(s);
}
