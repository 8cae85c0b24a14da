/* The steps of a tour in the mode txn: transactions, expiry, leases, snapshots, histories and a watch.
 *
 * Before some commits another request changes one key. The commit must fail if the transaction has read that key. */
#include "tour.h"

#include "base/decimal.h"

enum write_kind { PUT, PUT_KEEPING, ADD, ADD_IF_NEW, EXPIRE, DELETE, TOUCH, WRITE_KINDS };

struct write {
    enum write_kind kind;
    unsigned key;
    int64_t number;
    uint64_t lives;
    struct flotilla_expiry expiry;
};

/* The masks have a bit for each key. */
struct attempt {
    struct flotilla_txn *tx;
    struct tour_cell cells[TOUR_KEYS];
    uint32_t read, timed, checked, written, touched, added, persisted;
    uint32_t conditions, false_ones; /* their number; a bit for each */
};

/* ---- Writes ---- */

static struct write draw_write(struct tour *t, unsigned key, enum write_kind limit)
{
    struct write w = { .kind = tour_draw(t, limit), .key = key };
    w.number = (int64_t)tour_draw(t, 2000) - 1000;
    w.lives = w.kind == TOUCH || tour_draw(t, 3) > 0 ? 1 + tour_draw(t, 3) : 0;
    w.expiry.ttl_ms = w.lives * TOUR_LIFE_MS;
    return w;
}

static bool adds(const struct write *w)
{
    return w->kind == ADD || w->kind == ADD_IF_NEW;
}

static void apply(const struct write *w, struct tour_cell *cell)
{
    bool keeps = w->kind == PUT_KEEPING || w->kind == ADD_IF_NEW || (adds(w) && w->lives == 0);
    int64_t number = w->kind == EXPIRE ? cell->number : w->number + (adds(w) ? cell->number : 0);
    if (w->kind == DELETE)
        *cell = (struct tour_cell){ 0 };
    else if (w->kind != TOUCH)
        *cell =
            (struct tour_cell){ true, number, 0, keeps && cell->found ? cell->lives : w->lives };
    else if (cell->lives != 0 && cell->lives < w->lives)
        cell->lives = w->lives;
}

static void write_alone(struct tour *t, unsigned at)
{
    struct write w = draw_write(t, at, DELETE);
    struct tour_cell *cell = &t->versioned[at];
    struct flotilla_bytes text = tour_value(t, w.number);
    struct flotilla_argument db = POINTER(t->db), ns = NUMBER(t->ns), key = STRING(tour_keys[at]),
                             expiry = POINTER(w.lives != 0 ? &w.expiry : NULL);
    uint64_t version = 0;
    int64_t sum = 0;
    int expected = FLOTILLA_OK;
    if (w.kind == EXPIRE) {
        expected = cell->found ? FLOTILLA_OK : FLOTILLA_NOT_FOUND;
        TOUR_TASK(t, "expire", db, ns, key, expiry, POINTER(&version));
    } else if (adds(&w) && w.lives == 0) {
        TOUR_TASK(t, "increment", db, ns, key, NUMBER(w.number), POINTER(&sum));
    } else if (adds(&w)) {
        TOUR_TASK(t, "increment_expiring", db, ns, key, NUMBER(w.number), expiry,
                  NUMBER(w.kind == ADD_IF_NEW), POINTER(&sum));
    } else if (tour_draw(t, 2) == 0) {
        TOUR_TASK(t, w.kind == PUT ? "put_expiring" : "put_keeping", db, ns, key, STRING(text),
                  expiry, POINTER(&version));
    } else {
        uint64_t given = tour_draw(t, 3) == 0 ? tour_draw(t, 2) : cell->version;
        expected = given == cell->version ? FLOTILLA_OK : FLOTILLA_CONFLICT;
        TOUR_TASK(t, "cas_put_expiring", db, ns, key, NUMBER(given), STRING(text), expiry,
                  NUMBER(w.kind == PUT_KEEPING), POINTER(&version), POINTER(NULL));
    }
    if (TOUR_GETS(t, t->error.code, expected) && expected == FLOTILLA_OK) {
        TOUR_EXPECT(t, adds(&w) ? sum == cell->number + w.number : version > cell->version);
        apply(&w, cell);
        cell->version = version;
    }
    tour_read_back(t, 1u << at);
}

/* ---- Transactions ---- */

/* Leaves out the combinations that the library refuses. */
static void write_in(struct tour *t, struct attempt *a, struct write w)
{
    struct flotilla_bytes key = tour_keys[w.key];
    const struct flotilla_expiry *expiry = w.lives != 0 ? &w.expiry : NULL;
    uint32_t bit = 1u << w.key;
    bool persists = w.kind == EXPIRE && w.lives == 0;
    if (((w.kind == TOUCH ? a->written & ~a->touched : a->touched) & bit) ||
        (persists && (a->added & bit)) || (adds(&w) && (a->persisted & bit)) ||
        ((w.kind == TOUCH || w.kind == EXPIRE) && !a->cells[w.key].found))
        return;
    if (adds(&w))
        flotilla_txn_add_expiring(a->tx, key, w.number, expiry, w.kind == ADD_IF_NEW, &t->error);
    else if (w.kind == EXPIRE)
        flotilla_txn_expire(a->tx, key, expiry, &t->error);
    else if (w.kind == DELETE)
        flotilla_txn_delete(a->tx, key, &t->error);
    else if (w.kind == TOUCH)
        flotilla_txn_touch(a->tx, key, w.expiry.ttl_ms, &t->error);
    else
        (w.kind == PUT ? flotilla_txn_put : flotilla_txn_put_keeping)(
            a->tx, key, tour_value(t, w.number), expiry, &t->error);
    TOUR_OK(t, t->error.code);
    apply(&w, &a->cells[w.key]);
    a->written |= bit;
    a->touched |= w.kind == TOUCH ? bit : 0;
    a->added |= adds(&w) ? bit : 0;
    a->persisted |= persists ? bit : 0;
}

static void get_in(struct tour *t, struct attempt *a, unsigned key)
{
    unsigned both[2] = { key, tour_draw(t, TOUR_KEYS) }, count = 1 + tour_draw(t, 2);
    struct flotilla_bytes keys[2] = { tour_keys[key], tour_keys[both[1]] };
    struct flotilla_item items[2] = { 0 };
    if (count == 1)
        TOUR_TASK(t, "txn_get", POINTER(a->tx), STRING(keys[0]), POINTER(items));
    else
        TOUR_TASK(t, "txn_get_many", POINTER(a->tx), POINTER(keys), NUMBER(2), POINTER(items));
    for (unsigned i = 0; i < count && TOUR_OK(t, t->error.code); i++) {
        TOUR_EXPECT(t, tour_shows(t, &a->cells[both[i]], items[i].found, items[i].value));
        TOUR_EXPECT(t, items[i].version == a->cells[both[i]].version);
        a->read |= 1u << both[i];
    }
}

static void time_in(struct tour *t, struct attempt *a, unsigned key)
{
    uint64_t ms = 0;
    TOUR_OK(t, TOUR_TASK(t, "txn_ttl", POINTER(a->tx), STRING(tour_keys[key]), POINTER(&ms)).code);
    tour_check_ttl(t, &a->cells[key], ms);
    a->read |= 1u << key;
    a->timed |= 1u << key;
}

static void scan_in(struct tour *t, struct attempt *a)
{
    const struct flotilla_item *items = NULL;
    struct tour_range r;
    size_t count = 0;
    tour_draw_range(t, a->cells, tour_draw(t, 2), &r);
    TOUR_OK(t, TOUR_TASK(t, "txn_scan", POINTER(a->tx), POINTER(&r.range), NUMBER(r.reverse),
                         POINTER(&items), POINTER(&count))
                   .code);
    TOUR_EXPECT(t, count == r.count);
    for (size_t i = 0; i < count; i++)
        tour_check_row(t, &r, a->cells, i,
                       (struct flotilla_row){ items[i].key, items[i].value, items[i].version });
    a->read |= r.covered;
}

static void add_condition(struct tour *t, struct attempt *a, unsigned key)
{
    const struct tour_cell *cell = &t->versioned[key];
    enum flotilla_check kind = tour_draw(t, FLOTILLA_CHECK_VALUE + 1);
    bool is_off = tour_draw(t, 4) == 0;
    const bool holds[] = { !is_off, !cell->found, cell->found, cell->found && !is_off };
    TOUR_OK(t, flotilla_txn_check(a->tx, tour_keys[key], kind, cell->version + is_off,
                                  tour_value(t, cell->number + is_off), &t->error));
    a->false_ones |= (uint32_t)!holds[kind] << a->conditions++;
    a->checked |= 1u << key;
}

/* Changes one of the keys that the attempt has only read, if it finds one. */
static bool intrude(struct tour *t, const struct attempt *a)
{
    uint32_t keys = a->read & ~a->written & ~a->checked, key = tour_draw(t, TOUR_KEYS);
    struct attempt other = { 0 };
    if (keys == 0)
        return false;
    while (!(keys >> key & 1))
        key = (key + 1) % TOUR_KEYS;
    struct tour_cell *cell = &t->versioned[key];
    struct write w = draw_write(t, key, cell->found ? TOUCH : EXPIRE);
    if ((a->timed >> key & 1) && cell->lives != 0)
        w = (struct write){
            TOUCH, key, 0, cell->lives + 1, { .ttl_ms = (cell->lives + 1) * TOUR_LIFE_MS }
        };
    other.cells[key] = *cell;
    flotilla_txn_begin(t->db, t->ns, &other.tx, NULL);
    write_in(t, &other, w);
    TOUR_OK(t, flotilla_txn_commit(other.tx, NULL, &t->error));
    flotilla_txn_close(other.tx);
    *cell = other.cells[key];
    tour_read_back(t, 1u << key);
    return true;
}

/* Returns true if the transaction is to be tried again. */
static bool commit(struct tour *t, struct attempt *a)
{
    struct flotilla_committed done = { 0 };
    bool is_outdated = a->written != 0 && a->false_ones == 0 && tour_draw(t, 2) && intrude(t, a);
    int code = TOUR_TASK(t, "txn_commit", POINTER(a->tx), POINTER(&done)).code;
    TOUR_GETS(t, code,
              is_outdated          ? FLOTILLA_ABORTED
              : a->false_ones != 0 ? FLOTILLA_CONFLICT
                                   : FLOTILLA_OK);
    if (code == FLOTILLA_CONFLICT)
        TOUR_EXPECT(t,
                    done.failed_check < a->conditions && (a->false_ones >> done.failed_check & 1));
    for (unsigned key = 0; key < TOUR_KEYS && code == FLOTILLA_OK; key++) {
        t->versioned[key] = a->cells[key];
        if (a->added == 0 && a->cells[key].found && a->cells[key].version == 0)
            t->versioned[key].version = done.version;
    }
    tour_read_back(t, a->written);
    return is_outdated && TOUR_TASK(t, "txn_retry", POINTER(a->tx)).found;
}

static void transact(struct tour *t)
{
    struct attempt a = { 0 };
    flotilla_txn_begin(t->db, t->ns, &a.tx, NULL);
    do {
        unsigned favourite = tour_draw(t, TOUR_KEYS);
        a = (struct attempt){ .tx = a.tx };
        memcpy(a.cells, t->versioned, sizeof a.cells);
        for (uint32_t left = 2 + tour_draw(t, 6); left > 0 && !t->has_ended; left--) {
            unsigned key = tour_draw(t, 2) ? favourite : tour_draw(t, TOUR_KEYS);
            uint32_t choice = tour_draw(t, 16);
            if (choice < 8)
                write_in(t, &a, draw_write(t, key, WRITE_KINDS));
            else if (choice < 11)
                scan_in(t, &a);
            else
                (choice < 13 ? get_in : choice < 15 ? time_in : add_condition)(t, &a, key);
        }
    } while (commit(t, &a));
    flotilla_txn_close(a.tx);
}

/* ---- Leases ---- */

static void use_lease(struct tour *t, unsigned at)
{
    enum { TTL_MS = 3600000, POLLS = 600, POLL_MS = 100 };
    static const bool never = false;
    struct flotilla_argument db = POINTER(t->db), ns = NUMBER(t->ns),
                             name = STRING(FLOTILLA_TEXT("lease"));
    struct flotilla_lease *lease = NULL, *second = NULL;
    uint64_t ms = 0;
    if (TOUR_OK(t, TOUR_TASK(t, "lease_grant", db, ns, name, NUMBER(TTL_MS), POINTER(&lease)).code))
        TOUR_OK(t, flotilla_put_expiring(t->db, t->ns, tour_keys[at], tour_value(t, 1),
                                         flotilla_lease_expiry(lease), NULL, &t->error));
    TOUR_TASK(t, "lock", db, ns, name, name, NUMBER(TTL_MS), /* wait */ NUMBER(0),
              POINTER(&second));
    TOUR_GETS(t, t->error.code, FLOTILLA_CONFLICT);
    if (tour_draw(t, 2) == 0) /* it keeps the lease */
        TOUR_OK(t, flotilla_increment(t->db, t->ns, tour_keys[at], 1, NULL, &t->error));
    TOUR_OK(t, flotilla_ttl(t->db, t->ns, tour_keys[at], &ms, &t->error));
    TOUR_EXPECT(t, ms > TTL_MS / 2 && ms < 2 * TTL_MS);
    TOUR_OK(t, TOUR_TASK(t, "lease_revoke", POINTER(lease)).code);
    for (unsigned polls = 0; ms != 0 && !t->has_ended; polls++) {
        client_fiber_wait(t->db, &never, POLL_MS);
        TOUR_OK(t, flotilla_ttl(t->db, t->ns, tour_keys[at], &ms, &t->error));
        TOUR_EXPECT(t, polls < POLLS);
    }
    t->versioned[at] = (struct tour_cell){ 0 };
    flotilla_lease_close(second);
    flotilla_lease_close(lease);
}

/* ---- The past ---- */

struct snapshot {
    uint64_t stamp;
    struct tour_cell cells[TOUR_KEYS];
};

static void read_snapshot(struct tour *t, struct snapshot *s, unsigned key)
{
    struct flotilla_scan *scan = NULL;
    struct flotilla_value v = { 0 };
    struct tour_range r;
    if (s->stamp == 0 || tour_draw(t, 4) == 0) {
        TOUR_OK(t, flotilla_snapshot(t->db, t->ns, 0, 0, &s->stamp, &t->error));
        memcpy(s->cells, t->versioned, sizeof s->cells);
    }
    TOUR_OK(t, flotilla_snapshot_get(t->db, t->ns, s->stamp, tour_keys[key], &v, &t->error));
    TOUR_EXPECT(t, tour_shows(t, &s->cells[key], v.found, flotilla_bytes(v.data, v.len)));
    flotilla_value_free(&v);
    tour_draw_range(t, s->cells, tour_draw(t, 2), &r);
    TOUR_OK(t,
            flotilla_snapshot_scan(t->db, t->ns, s->stamp, &r.range, r.reverse, &scan, &t->error));
    tour_check_scan(t, &r, s->cells, scan);
}

static void read_history(struct tour *t, unsigned key)
{
    struct flotilla_scan *scan = NULL;
    struct flotilla_event last = { 0 };
    TOUR_OK(t, flotilla_history(t->db, t->ns, tour_keys[key], /* limit */ 1, &scan, &t->error));
    TOUR_OK(t, TOUR_TASK(t, "history_next", POINTER(scan), POINTER(&last)).code);
    TOUR_EXPECT(t, tour_shows(t, &t->versioned[key], last.kind == FLOTILLA_EVENT_PUT, last.value));
    TOUR_EXPECT(t, !TOUR_TASK(t, "history_next", POINTER(scan), POINTER(&last)).found);
    flotilla_scan_close(scan);
}

/* ---- The watch ---- */

struct watcher {
    struct flotilla_watch *watch;
    unsigned flags;
    uint32_t keys;
    struct tour_cell cells[TOUR_KEYS]; /* as its events say */
};

static void open_watch(struct tour *t, struct watcher *w)
{
    struct tour_range r;
    do
        tour_draw_range(t, t->versioned, /* reverse */ false, &r);
    while (r.covered == 0 || r.range.keys_only);
    w->keys = r.covered;
    w->flags = tour_draw(t, 2) ? FLOTILLA_WATCH_PREVIOUS : 0;
    if (r.range.start.len > 0 && tour_draw(t, 3) == 0) {
        w->flags |= FLOTILLA_WATCH_KEY;
        w->keys = 1u << tour_key_of(r.range.start);
    }
    TOUR_OK(t, TOUR_TASK(t, "watch_open", POINTER(t->db), NUMBER(t->ns), POINTER(&r.range),
                         /* mark */ NUMBER(0), NUMBER(w->flags), POINTER(&w->watch))
                   .code);
}

static void take_event(struct tour *t, struct watcher *w)
{
    struct flotilla_event event = { 0 };
    bool has_event =
        TOUR_TASK(t, "watch_next", POINTER(w->watch), NUMBER(120000), POINTER(&event)).found;
    t->has_ended |= !has_event && !t->is_calm;
    TOUR_OK(t, t->error.code);
    TOUR_EXPECT(t, has_event);
    unsigned key = tour_key_of(event.key);
    if (t->has_ended || key == TOUR_KEYS /* a lease */)
        return;
    struct tour_cell *cell = &w->cells[key];
    TOUR_EXPECT(t, (w->keys >> key & 1) && event.version > cell->version);
    if ((w->flags & FLOTILLA_WATCH_PREVIOUS) && !event.catch_up)
        TOUR_EXPECT(t, tour_shows(t, cell, event.has_previous, event.previous));
    *cell = (struct tour_cell){ event.kind == FLOTILLA_EVENT_PUT, 0, event.version, 0 };
    TOUR_EXPECT(t, !cell->found || decimal_parse(client_bytes(event.value), &cell->number));
}

static void follow_watch(struct tour *t, struct watcher *w)
{
    for (unsigned key = 0; key < TOUR_KEYS; key++) {
        const struct tour_cell *seen = &w->cells[key], *cell = &t->versioned[key];
        if (!(w->keys >> key & 1))
            continue;
        while (!t->has_ended && (cell->found ? seen->version < cell->version : seen->found))
            take_event(t, w);
        TOUR_EXPECT(t, seen->found == cell->found && seen->number == cell->number);
    }
}

void tour_of_txn(struct tour *t)
{
    struct snapshot snapshot = { 0 };
    struct watcher watcher = { 0 };
    open_watch(t, &watcher);
    while (tour_goes_on(t)) {
        uint32_t choice = tour_draw(t, 64), key = tour_draw(t, TOUR_KEYS);
        if (choice < 28)
            transact(t);
        else if (choice < 42)
            tour_plain_step(t);
        else if (choice < 52)
            write_alone(t, key);
        else if (choice < 57)
            read_snapshot(t, &snapshot, key);
        else if (choice < 59)
            read_history(t, key);
        else if (choice < 63)
            follow_watch(t, &watcher);
        else if (t->is_calm)
            use_lease(t, key);
    }
    flotilla_watch_close(watcher.watch);
}
