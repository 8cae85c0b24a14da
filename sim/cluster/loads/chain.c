#include "chain.h"

#include <assert.h>
#include <inttypes.h>
#include <string.h>

#include "assert/assertion_row.h"
#include "backup/change.h"
#include "base/arena.h"
#include "base/map.h"
#include "base/must.h"
#include "base/u64.h"
#include "model/late_slots.h"
#include "node/record.h"
#include "txn/row.h"

/* ---- Moments ------------------------------------------------------------------------------------------------- */

/* A backup has the rows of late slots under the keys of their base. Other namespaces come and go. */
static void put_as_in_backup(const struct chain *c, struct buf *to, struct backup_change change)
{
    uint8_t key[BACKUP_KEY_MAX];
    struct bytes *k = &change.row.key;
    if (change.row.ns == SIDE_NS_ASSERTIONS && c->load->all->slots.bits == 0 &&
        !backup_is_setting(&change.row) && k->data[SLOTS_NUMBER_SIZE] > LATE_SLOTS_MARK) {
        memcpy(key, k->data + 1, k->len - 1);
        memcpy(key, k->data, SLOTS_NUMBER_SIZE);
        *k = bytes_from(key, k->len - 1);
    }
    if (change.row.ns <= SIDE_NS_LAST)
        backup_change_put(to, &change);
}

/* Appends the rows of a moment, as `flotilla restore --at` finds them. */
static void rows_at(struct chain *c, const struct side_backup *base, uint64_t stamp,
                    struct buf *ret)
{
    struct backup_keys seen = { 0 };
    struct buf latest = { 0 };
    struct backup_change change;
    if (!backup_changes_latest(&seen, buf_bytes(&c->changes), base->stamp, stamp, &latest))
        side_fail(c->load, "a file has malformed changes");
    for (struct bytes in = buf_bytes(&latest); backup_change_take(&in, &change);)
        if (!backup_row_is_absent(&change.row))
            must(backup_row_put(ret, &change.row));
    for (struct bytes in = buf_bytes(&base->rows); backup_row_take(&in, &change.row);)
        if (!backup_keys_has(&seen, &change.row))
            must(backup_row_put(ret, &change.row));
    backup_keys_free(&seen);
    buf_free(&latest);
}

/* Fails if `rows` has a row that `others` lacks. */
static void check_subset(struct chain *c, struct bytes rows, struct bytes others, const char *what,
                         const char *problem)
{
    struct map all;
    struct backup_row row;
    map_init(&all, /* seed */ 1);
    for (struct bytes from = others; backup_row_take(&others, &row); from = others)
        must(map_put(&all, bytes_from(from.data, from.len - others.len), c, NULL));
    for (struct bytes from = rows; backup_row_take(&rows, &row); from = rows)
        if (map_get(&all, bytes_from(from.data, from.len - rows.len)) == NULL)
            side_fail(c->load, "%s %s: kind %d, namespace %u, key \"%.*s\", version %" PRIu64, what,
                      problem, row.kind, row.ns, (int)row.key.len, (const char *)row.key.data,
                      row.version);
    map_free(&all);
}

static void check_same(struct chain *c, struct bytes rows, struct bytes wanted, const char *what)
{
    check_subset(c, rows, wanted, what, "has a wrong row");
    check_subset(c, wanted, rows, what, "lacks a row");
}

/* Prefers a stamp at which a transaction has changed its keys. */
static uint64_t random_moment(struct chain *c, uint64_t from, uint64_t to)
{
    struct backup_change change;
    uint64_t stamp = prng_range(&c->load->prng, from, to), count = 0;
    for (struct bytes in = buf_bytes(&c->changes); backup_change_take(&in, &change);)
        if (change.row.ns == SIDE_NS_TXN && change.stamp > from && change.stamp <= to &&
            prng_chance(&c->load->prng, 1, ++count))
            stamp = change.stamp;
    return stamp;
}

static void check_moment(struct chain *c, uint64_t from, uint64_t to)
{
    struct side_loads *all = c->load->all;
    struct side_backup moment = { .stamp = random_moment(c, from, to), .began = c->base.began };
    rows_at(c, &c->base, moment.stamp, &moment.rows);
    workload_check_backup(all->workload, buf_bytes(&moment.rows), moment.stamp, /* called */ 0);
    for (unsigned kind = 0; kind < SIDE_KINDS; kind++)
        if (kind != SIDE_CHANGES && all->loads[kind]->ops->check_backup != NULL)
            all->loads[kind]->ops->check_backup(all->loads[kind], &moment);
    buf_free(&moment.rows);
}

static void check_next_backup(struct chain *c)
{
    struct buf rows = { 0 };
    if (c->next.stamp == 0 || c->next.stamp > c->reach)
        return;
    rows_at(c, &c->base, c->next.stamp, &rows);
    check_same(c, buf_bytes(&rows), buf_bytes(&c->next.rows), "a moment");
    buf_free(&rows);
    buf_free(&c->next.rows);
    c->next.stamp = 0;
}

void chain_add_backup(struct chain *c, const struct side_backup *backup)
{
    struct side_backup *kept = c->base.stamp == 0 ? &c->base : &c->next;
    struct backup_row row;
    if (c->start == 0 || backup->stamp < c->start || kept->stamp != 0)
        return;
    *kept = (struct side_backup){ .stamp = backup->stamp, .began = backup->began };
    for (struct bytes in = buf_bytes(&backup->rows); backup_row_take(&in, &row);)
        if (row.ns <= SIDE_NS_LAST)
            must(backup_row_put(&kept->rows, &row));
    check_next_backup(c);
}

void chain_add(struct chain *c, uint64_t from, uint64_t to, struct bytes changes)
{
    struct backup_change change;
    uint64_t known = c->reach;
    assert(from <= known);
    while (backup_change_take(&changes, &change)) {
        if (change.stamp <= from || change.stamp > to)
            side_fail(c->load, "a change is outside of its span");
        if (change.stamp > known)
            put_as_in_backup(c, &c->changes, change);
    }
    c->reach = u64_max(known, to);
    check_next_backup(c);
    known = u64_max(known, c->base.stamp);
    if (c->base.stamp != 0 && known < c->reach && prng_chance(&c->load->prng, 1, 4))
        check_moment(c, known, c->reach);
}

/* A restore and a standby keep the records of Idempotency-Keys without their results. */
static void put_as_restored(struct backup_row row, struct buf *to)
{
    struct buf stripped = { 0 };
    if (row.ns >= SIDE_NS_HTTP_RECORDS && row.kind == BACKUP_VERSIONED) {
        http_record_strip(row.version, row.value, &stripped);
        row.value = buf_bytes(&stripped);
    }
    must(backup_row_put(to, &row));
    buf_free(&stripped);
}

/* Returns true for an index row of an assertion that `rows` has with another stamp (assert/assertion_row.h). */
static bool is_orphan(const struct backup_row *index_row, struct bytes rows)
{
    struct assertion_id id, its_id;
    struct backup_row row;
    struct bytes record;
    uint64_t stamp, its_stamp;
    uint32_t place;
    if (index_row->ns != SIDE_NS_ASSERTIONS || index_row->kind != BACKUP_RAW ||
        !(assertion_row_take_index_key(ASSERTION_BY_SUBJECT, index_row->key, &stamp, &id) ||
          assertion_row_take_index_key(ASSERTION_BY_PREDICATE, index_row->key, &stamp, &id)))
        return false;
    while (backup_row_take(&rows, &row))
        if (row.ns == SIDE_NS_ASSERTIONS && row.kind == BACKUP_VERSIONED &&
            assertion_row_take_key(row.key, &place, &its_id) &&
            memcmp(&id, &its_id, sizeof id) == 0)
            return assertion_row_take_value(row.value, &its_stamp, &record) && its_stamp != stamp;
    return false;
}

bool chain_compare(struct chain *c, uint64_t stamp, struct bytes rows, const char *what)
{
    struct buf original = { 0 }, allowed = { 0 }, wanted = { 0 };
    struct backup_row row;
    if (c->base.stamp == 0 || stamp < c->base.stamp || stamp > c->reach)
        return false;
    rows_at(c, &c->base, stamp, &original);
    for (struct bytes in = buf_bytes(&original); backup_row_take(&in, &row);) {
        put_as_restored(row, &allowed);
        if (!is_orphan(&row, buf_bytes(&original))) /* a restore may make the indexes anew */
            put_as_restored(row, &wanted);
    }
    check_subset(c, rows, buf_bytes(&allowed), what, "has a wrong row");
    check_subset(c, buf_bytes(&wanted), rows, what, "lacks a row");
    buf_free(&original);
    buf_free(&allowed);
    buf_free(&wanted);
    return true;
}

/* ---- The order of stamps ------------------------------------------------------------------------------------- */

struct attempt {
    uint64_t id;
    uint64_t last_lock, decided, first_unlock, last_unlock, primary_unlock; /* stamps; 0: none */
};

struct locks {
    struct map attempts;
    struct map keys; /* namespace and key -> struct lock */
    struct arena arena;
};

struct lock {
    struct attempt *attempt; /* NULL: the key is not locked */
    bool is_primary;
};

static struct lock *lock_of(struct locks *l, const struct backup_row *row)
{
    uint8_t *name = must_have(arena_alloc(&l->arena, 1 + row->key.len));
    name[0] = (uint8_t)row->ns;
    memcpy(name + 1, row->key.data, row->key.len);
    struct lock *lock = map_get(&l->keys, bytes_from(name, 1 + row->key.len));
    if (lock == NULL) {
        lock = must_have(arena_zalloc(&l->arena, 1, sizeof *lock));
        must(map_put(&l->keys, bytes_from(name, 1 + row->key.len), lock, NULL));
    }
    return lock;
}

static void note_locks(struct locks *l, const struct backup_change *change)
{
    struct txn_row row = { 0 };
    struct lock *lock = lock_of(l, &change->row);
    struct attempt *a = lock->attempt;
    (void)!txn_row_decode(change->row.version, change->row.value, &row);
    if (a != NULL && a->id != row.lock.attempt) {
        a->last_unlock = u64_max(a->last_unlock, change->stamp);
        if (a->first_unlock == 0 || change->stamp < a->first_unlock)
            a->first_unlock = change->stamp;
        a->primary_unlock = lock->is_primary ? change->stamp : a->primary_unlock;
        lock->attempt = NULL;
    }
    if (lock->attempt == NULL && row.lock.attempt != 0) {
        if ((a = map_get_u64(&l->attempts, row.lock.attempt)) == NULL) {
            a = must_have(arena_zalloc(&l->arena, 1, sizeof *a));
            must(map_put_u64(&l->attempts, a->id = row.lock.attempt, a, NULL));
        }
        a->last_lock = u64_max(a->last_lock, change->stamp);
        *lock = (struct lock){ a, bytes_equal(row.lock.primary, change->row.key) };
    }
    if (row.lock.commit != 0 && lock->attempt->decided == 0)
        lock->attempt->decided = change->stamp;
}

/* No stamp may have a commit without all its locks, a finished key without the commit, or a locked key without the
 * primary's lock. */
static void check_attempts(struct chain *c)
{
    struct locks l = { .arena.cap = SIZE_MAX };
    struct backup_change change;
    map_init(&l.attempts, /* seed */ 1);
    map_init(&l.keys, /* seed */ 1);
    for (struct bytes in = buf_bytes(&c->changes); backup_change_take(&in, &change);)
        if (change.row.ns >= SIDE_NS_SOLO && !backup_is_setting(&change.row) &&
            !backup_row_is_raw(&change.row))
            note_locks(&l, &change);
    map_for_each(entry, &l.attempts) {
        const struct attempt *a = entry->value;
        if (a->decided != 0 &&
            (a->last_lock > a->decided || (a->first_unlock != 0 && a->first_unlock < a->decided) ||
             (a->primary_unlock != 0 && a->last_unlock > a->primary_unlock)))
            side_fail(c->load,
                      "the steps of an attempt are out of order: locked at %" PRIu64
                      ", decided %" PRIu64 ", finished %" PRIu64 " to %" PRIu64
                      ", the primary %" PRIu64,
                      a->last_lock, a->decided, a->first_unlock, a->last_unlock, a->primary_unlock);
    }
    map_free(&l.attempts);
    map_free(&l.keys);
    arena_free(&l.arena);
}

/* Returns the stamp from which reads may show a state. A stuck primary shows it before its FINISH. */
static uint64_t readable_from(const struct tracker_key *k, size_t state)
{
    const struct tracker_state *s = &k->states[state];
    return state > 0 && s[-1].locked != 0 && s->version < s->stamp ? s->version : s->stamp;
}

static void check_reads(struct chain *c)
{
    const struct tracker *tr = &c->load->all->tracker;
    for (size_t i = 0; i < tr->count; i++) {
        const struct tracker_request *q = &tr->requests[i];
        for (unsigned key = 0; key < TRACKER_KEYS && q->stamp != 0 && tracker_has_written(q); key++)
            if (q->seen[key] < tr->keys[key].count &&
                readable_from(&tr->keys[key], q->seen[key]) > q->stamp)
                side_fail(c->load,
                          "request %zu commits before the state of key %u that it has read", i,
                          key);
    }
}

/* Fails if the chain lacks a state that a replica has given to a key of the tracker. */
static void check_states(struct chain *c)
{
    const struct tracker *tr = &c->load->all->tracker;
    struct backup_change change;
    for (unsigned key = 0; key < TRACKER_KEYS; key++) {
        const struct tracker_key *k = &tr->keys[key];
        const struct tracker_state *s = k->states, *end = k->states + k->count;
        while (s < end && s->stamp <= c->start)
            s++;
        for (struct bytes in = buf_bytes(&c->changes); s < end && backup_change_take(&in, &change);)
            while (s < end && s->stamp == change.stamp && change.row.ns == SIDE_NS_TXN &&
                   bytes_equal(change.row.key, tracker_name(key)))
                s++;
        if (s < end && s->stamp <= c->reach)
            side_fail(c->load, "the change of key %u at %" PRIu64 " is missing", key, s->stamp);
    }
}

void chain_check(struct chain *c)
{
    check_states(c);
    check_attempts(c);
    check_reads(c);
}

void chain_clear(struct chain *c)
{
    buf_free(&c->changes);
    buf_free(&c->base.rows);
    buf_free(&c->next.rows);
    *c = (struct chain){ .load = c->load };
}
