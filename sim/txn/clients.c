/* Clients use the few keys of the transactional namespace at the same time, and tell the tracker (tracker.h).
 *
 *   begin --> reads of keys and ranges --> a transaction, or a plain write --> perhaps repetitions --> begin
 *         \-> a plain get or scan      \-> sleeps until it may act again, so that its reads get old
 *
 * Some checks are guessed in place of a read. Clients look into the tracker to choose keys and values that race. */
#include "load_int.h"

#include "base/duration.h"
#include "fields/txnpb.h"
#include "sim_check/serial.h"

enum { ROUNDS_MAX = 3, READS_MAX = 3, REPETITIONS_MAX = 3 };

/* If a key has a value twice during a transaction, the checks cannot tell which of these it has seen. */
enum { GUESSED_VALUES = 32, GUESSED_KEYS = 3, SKEWED_KEYS = 4 };

enum { TWIN = SIM_TXN_CLIENTS_MAX }; /* as the item of a request */

/* What a client has read in this round, and what it will write. */
struct draft {
    struct arena arena;
    PbTxnRequest *message; /* NULL: no round has begun */
    struct tracker_request request;
    uint64_t read_stamps[TRACKER_KEYS], versions[TRACKER_KEYS];
    unsigned live,
        mortal; /* sets of keys that are checked to have the state that was read: with a value, an expiry */
    struct basis {
        unsigned from, to;
        uint64_t read_stamp;
        bool is_false;  /* a guess that did not hold when it was made */
    } bases[READS_MAX]; /* of each check */
    unsigned reads_left, repetitions;
};

struct client;
typedef void done_fn(struct sim_txn_clients *t, struct client *c, err_t rc, struct bytes response);

struct client {
    uint64_t id, seq;
    uint64_t place; /* of its last conflict; 0 after any other result */
    unsigned rounds_left;
    struct draft draft;
    /* the running request */
    done_fn *done; /* NULL: there is none */
    size_t request;
    uint16_t method;
    struct buf body;
    unsigned from, to; /* of a read */
    bool reverse, stale;
    uint64_t reached; /* a stamp that the region of key `from` had before the read */
};

struct sim_txn_clients {
    const struct sim_txn_host *host;
    struct tracker *tracker;
    struct client clients[SIM_TXN_CLIENTS_MAX];
    unsigned values, focus;
    enum sim_txn_habit habit;
    uint64_t stamp; /* the last read stamp */
    size_t twin;    /* the request of which a copy runs beside its client's; TRACKER_NONE: none */
    struct {
        uint64_t until_ns; /* 0: sim_txn_clients_contend() is not running */
        uint64_t
            commit_ns; /* when the attempt stops waiting for its rival; 0: it has not begun to */
        unsigned key;
        bool has_committed;
    } contest;
};

static bool is_contest(const struct sim_txn_clients *t)
{
    return t->contest.until_ns != 0;
}

static unsigned draw(struct sim_txn_clients *t, unsigned below)
{
    return (unsigned)prng_below(t->host->prng, below);
}

static void send_body(struct sim_txn_clients *t, const struct client *c, size_t item)
{
    struct buf body = { 0 };
    must_append(&body, buf_bytes(&c->body));
    t->host->send(t->host->self, item, c->method, &body);
}

static void call(struct sim_txn_clients *t, struct client *c, const struct tracker_request *q,
                 done_fn *done)
{
    c->request = tracker_call(t->tracker, q);
    c->done = done;
    host_trace(
        t->host,
        "transactions %td: request %zu, method 0x%04x, puts %02x adds %02x deletes %02x touches %02x, number %" PRIu64,
        c - t->clients, c->request, c->method, q->puts, q->adds, q->deletes, q->touches, q->number);
    send_body(t, c, (size_t)(c - t->clients));
}

static void go_on(struct sim_txn_clients *t, struct client *c);

static void end_round(struct sim_txn_clients *t, struct client *c)
{
    arena_free(&c->draft.arena);
    c->draft = (struct draft){ 0 };
    if (!is_contest(t) && --c->rounds_left > 0)
        go_on(t, c);
}

static ProtobufCBinaryData text_of(struct draft *d, uint64_t number)
{
    char text[24];
    snprintf(text, sizeof text, "%" PRIu64, number);
    return pb_copy(&d->arena, BYTES(text));
}

/* ---- Reads --------------------------------------------------------------------------------------------------- */

/* Returns a random key of the set; of all keys if it is empty. */
static unsigned draw_key(struct sim_txn_clients *t, unsigned set)
{
    unsigned key = draw(t, TRACKER_KEYS);
    while (set != 0 && !(set >> key & 1))
        key = (key + 1) % TRACKER_KEYS;
    return key;
}

/* Returns those of the keys that clients write now. */
static unsigned writable(const struct sim_txn_clients *t, unsigned keys)
{
    return t->focus != 0 ? keys & t->focus : keys;
}

/* Returns the keys whose values have a time to live. */
static unsigned mortal_keys(const struct tracker *tr)
{
    unsigned keys = 0;
    for (unsigned key = 0; key < TRACKER_KEYS; key++)
        keys |= (unsigned)(tracker_newest(tr, key)->expires != 0) << key;
    return keys;
}

/* Returns the keys that a sweeper is about to expire, because their leases have ended. */
static unsigned orphaned_keys(const struct tracker *tr)
{
    unsigned keys = 0;
    for (unsigned key = 0; key < TRACKER_KEYS; key++) {
        const struct tracker_state *s = tracker_newest(tr, key);
        if (s->lease_state != 0 && s->lease_state + 1 < tr->keys[s->lease_key].count)
            keys |= 1u << key;
    }
    return keys;
}

/* Draws the keys of a read. Returns false if it is for a single key. */
static bool draw_range(struct sim_txn_clients *t, struct client *c)
{
    bool is_range = draw(t, t->habit == SIM_TXN_MIXED ? 3 : 12) == 0;
    c->from = draw_key(t, t->habit == SIM_TXN_LEASES ? mortal_keys(t->tracker)
                          : t->habit == SIM_TXN_SKEW ? t->focus
                                                     : 0);
    c->to = c->from + 1 + (is_range ? draw(t, TRACKER_KEYS - c->from) : 0);
    c->reverse = is_range && draw(t, 3) == 0;
    return is_range;
}

/* Decodes a page of any kind of scan, sets `rows` by key, and narrows the client's range to that of the page. */
static const PbTxnReadResponse *take_page(struct sim_txn_clients *t, struct client *c,
                                          struct bytes response, const PbTxnRow *rows[TRACKER_KEYS])
{
    const PbTxnReadResponse *page =
        must_have(PB_DECODE(TxnReadResponse, response, &c->draft.arena, NULL));
    if (page->more)
        *(c->reverse ? &c->from : &c->to) = tracker_key_at(from_pb(page->next_key));
    for (size_t i = 0; i < page->n_rows; i++) {
        unsigned key = tracker_key_at(from_pb(page->rows[i]->key));
        if (key < c->from || key >= c->to || rows[key] != NULL)
            tracker_fail(t->tracker, "the page of request %zu has a row too many", c->request);
        else
            rows[key] = page->rows[i];
    }
    return page;
}

/* Decodes the response to a get as a row. NULL: the key is absent. */
static const PbTxnRow *take_value(struct client *c, struct bytes response)
{
    struct arena *arena = &c->draft.arena;
    if (c->method == NET_RAW_GET) {
        const PbRawGetResponse *r = must_have(PB_DECODE(RawGetResponse, response, arena, NULL));
        return r->found ? PB_NEW(arena, TxnRow, .value = r->value) : NULL;
    }
    const PbCasGetResponse *r = must_have(PB_DECODE(CasGetResponse, response, arena, NULL));
    return r->found ? PB_NEW(arena, TxnRow, .value = r->value, .version = r->version) : NULL;
}

static void was_read_plainly(struct sim_txn_clients *t, struct client *c, err_t rc,
                             struct bytes response)
{
    const PbTxnRow *rows[TRACKER_KEYS] = { 0 };
    if (c->method == NET_RAW_GET || c->method == NET_CAS_GET)
        rows[c->from] = take_value(c, response);
    else
        take_page(t, c, response, rows);
    for (unsigned key = c->from; rc == ERR_OK && key < c->to; key++)
        if (rows[key] != NULL)
            tracker_see(t->tracker, c->request, key, rows[key]->version, from_pb(rows[key]->value));
        else
            t->tracker->requests[c->request].seen[key] = SERIAL_ABSENT;
    end_round(t, c);
}

static void read_plainly(struct sim_txn_clients *t, struct client *c)
{
    static const uint16_t methods[3][2] = { { NET_RAW_GET, NET_CAS_GET },
                                            { NET_RAW_SCAN, NET_CAS_SCAN },
                                            { NET_RAW_SCAN_REVERSE, NET_CAS_SCAN_REVERSE } };
    struct tracker_request q = tracker_blank();
    bool is_range = draw_range(t, c);
    c->method = methods[is_range + c->reverse][draw(t, 2)];
    PB_ENCODE(&c->body,
              PB(KeyRequest, .namespace_id = t->host->ns, .key = to_pb(tracker_name(c->from))));
    if (is_range) {
        pb_append_bytes(&c->body, PB_RAW_SCAN_REQUEST_END_KEY, tracker_name(c->to));
        pb_append_u64(&c->body, PB_RAW_SCAN_REQUEST_LIMIT, 1 + draw(t, TRACKER_KEYS));
    }
    call(t, c, &q, was_read_plainly);
}

/* Adds a check of what the client has read, and returns its kind. `row`: that of the first key, or NULL. */
static enum txn_check_kind add_check(struct sim_txn_clients *t, struct client *c,
                                     const PbTxnRow *row)
{
    static const enum txn_check_kind kinds[2][5] = {
        { TXN_CHECK_RANGE, TXN_CHECK_UNCHANGED, TXN_CHECK_UNCHANGED, TXN_CHECK_ABSENT,
          TXN_CHECK_ABSENT },
        { TXN_CHECK_VERSION, TXN_CHECK_VERSION, TXN_CHECK_UNCHANGED, TXN_CHECK_VALUE,
          TXN_CHECK_EXISTS },
    };
    enum txn_check_kind kind =
        c->to > c->from + 1 ? TXN_CHECK_RANGE
                            : kinds[row != NULL][draw(t, t->habit >= SIM_TXN_LEASES ? 3 : 5)];
    PbTxnCheck *check =
        PB_NEW(&c->draft.arena, TxnCheck, .kind = kind, .key = to_pb(tracker_name(c->from)));
    if (kind == TXN_CHECK_RANGE && c->to < TRACKER_KEYS)
        check->end_key = to_pb(tracker_name(c->to));
    if (kind == TXN_CHECK_RANGE || kind == TXN_CHECK_UNCHANGED) {
        check->read_stamp = t->stamp;
        check->version = draw(t, 4) != 0 ? TXN_STAMP_OF_READ : 0;
    }
    if (row != NULL && kind == TXN_CHECK_VERSION)
        check->version = row->version;
    if (row != NULL && kind == TXN_CHECK_VALUE)
        check->value = row->value;
    c->draft.bases[c->draft.message->n_checks] =
        (struct basis){ c->from, c->to, .read_stamp = t->stamp };
    PB_ADD(&c->draft.arena, c->draft.message, checks, check);
    return kind;
}

/* True if the key has lost its value and then its tombstone since the read stamp. A read that has seen this has found
 * no row from which to take a newer stamp. Its stamp is below the floor, so no check may succeed with it. */
static bool is_dropped(const struct sim_txn_clients *t, const struct tracker_key *k, size_t state)
{
    uint64_t floor = txn_floor(k->dropped, t->host->retention_s);
    while (++state < k->count && k->states[state].stamp <= floor)
        if (k->states[state].kind != TXN_CHANGE_PUT)
            return true;
    return false;
}

/* Compares a row with the tracker, and notes what a check of this kind demands. `row` NULL: the key is absent. */
static void take_row(struct sim_txn_clients *t, struct client *c, unsigned key, const PbTxnRow *row,
                     enum txn_check_kind kind)
{
    struct tracker *tr = t->tracker;
    struct draft *d = &c->draft;
    const PbTxnRow shown = row != NULL ? *row : (PbTxnRow){ 0 };
    size_t state = tracker_seal(tr, key, t->stamp);
    const struct tracker_state *s = &tr->keys[key].states[state];
    bool is_shown = tracker_shows(s, shown.version, from_pb(shown.value));
    if (!is_shown && (row != NULL || !is_dropped(t, &tr->keys[key], state))) {
        is_shown =
            tracker_see_next(tr, c->request, key, state, shown.version, from_pb(shown.value));
        state += is_shown;
        if (!is_shown)
            tracker_fail(t->tracker,
                         "request %zu does not show key %u as it was at the read stamp %" PRIu64,
                         c->request, key, t->stamp);
    }
    if (!c->stale && key == c->from && shown.expires != 0 && shown.expires < c->reached &&
        !tr->time_stops)
        tracker_fail(t->tracker, "request %zu shows key %u, which is overdue", c->request, key);
    if (!c->stale)
        tr->requests[c->request].seen[key] = is_shown ? state : SERIAL_ABSENT;
    if (d->request.seen[key] != TRACKER_NONE)
        return;
    if (kind == TXN_CHECK_ABSENT || kind == TXN_CHECK_EXISTS || kind == TXN_CHECK_VALUE) {
        if (kind == TXN_CHECK_VALUE)
            d->request.seen_value[key] = tracker_number(from_pb(shown.value));
        d->request.seen[key] = row != NULL ? SERIAL_PRESENT : SERIAL_ABSENT;
        return;
    }
    d->request.seen[key] = state;
    d->read_stamps[key] = t->stamp;
    d->versions[key] = shown.version;
    d->live |= (unsigned)(row != NULL) << key;
    d->mortal |= (unsigned)(shown.expires != 0) << key;
}

static void was_read(struct sim_txn_clients *t, struct client *c, err_t rc, struct bytes response)
{
    const PbTxnRow *rows[TRACKER_KEYS] = { 0 };
    const PbTxnReadResponse *page = take_page(t, c, response, rows);
    if (rc == ERR_OK && c->from < c->to) {
        t->stamp = page->read_stamp;
        enum txn_check_kind kind = add_check(t, c, rows[c->from]);
        for (unsigned key = c->from; key < c->to; key++)
            take_row(t, c, key, rows[key], kind);
    }
    c->draft.reads_left--;
    if (rc == ERR_OK && draw(t, 12) != 0) /* otherwise it sleeps */
        go_on(t, c);
}

static void read_keys(struct sim_txn_clients *t, struct client *c)
{
    struct tracker_request q = tracker_blank();
    bool is_range = draw_range(t, c);
    c->stale = draw(t, 10) == 0 && !is_contest(t);
    c->reached = c->reverse ? 0 : t->tracker->keys[c->from].sealed;
    c->method = NET_TXN_READ;
    PB_ENCODE(&c->body, PB(TxnReadRequest, .context = PB(Context, .stale_ms = c->stale ? 5000 : 0),
                           .namespace_id = t->host->ns, .key = to_pb(tracker_name(c->from)),
                           .limit = 1 + draw(t, TRACKER_KEYS), .reverse = c->reverse));
    if (is_range)
        pb_append_bytes(&c->body, PB_RAW_SCAN_REQUEST_END_KEY, tracker_name(c->to));
    call(t, c, &q, was_read);
}

/* A watcher knows the keys as they were at its mark, so a check may have a mark in place of a read stamp. */
static void was_polled(struct sim_txn_clients *t, struct client *c, err_t rc, struct bytes response)
{
    struct draft *d = &c->draft;
    const PbWatchResponse *r = must_have(PB_DECODE(WatchResponse, response, &d->arena, NULL));
    d->reads_left--;
    if (rc != ERR_OK)
        return;
    c->to = r->more ? tracker_key_at(from_pb(r->next_key)) : c->to;
    bool is_range = c->to != c->from + 1 || draw(t, 2) == 0;
    PbTxnCheck *check =
        PB_NEW(&d->arena, TxnCheck, .kind = is_range ? TXN_CHECK_RANGE : TXN_CHECK_UNCHANGED,
               .key = to_pb(tracker_name(c->from)), .read_stamp = r->mark);
    if (is_range)
        check->end_key = to_pb(tracker_name(c->to));
    d->bases[d->message->n_checks] = (struct basis){ c->from, c->to, .read_stamp = r->mark };
    PB_ADD(&d->arena, d->message, checks, check);
    for (unsigned key = c->from; key < c->to; key++)
        if (d->request.seen[key] == TRACKER_NONE)
            d->request.seen[key] = tracker_seal(t->tracker, key, r->mark);
    go_on(t, c);
}

static void poll_keys(struct sim_txn_clients *t, struct client *c)
{
    struct tracker_request q = tracker_blank();
    draw_range(t, c);
    c->method = NET_WATCH;
    PB_ENCODE(&c->body,
              PB(WatchRequest, .namespace_id = t->host->ns, .key = to_pb(tracker_name(c->from))));
    pb_append_bytes(&c->body, PB_RAW_SCAN_REQUEST_END_KEY, tracker_name(c->to));
    call(t, c, &q, was_polled);
}

/* Adds a check without a read: of the state that the key has, or of one that it may get soon. Such a check can become
 * true while its transaction runs, and another one false. */
static void guess(struct sim_txn_clients *t, struct draft *d)
{
    unsigned unseen = 0;
    for (unsigned key = 0; key < TRACKER_KEYS; key++)
        unseen |= (unsigned)(d->request.seen[key] == TRACKER_NONE) << key;
    unsigned key = draw_key(t, writable(t, unseen));
    const struct tracker_state *now = tracker_newest(t->tracker, key);
    uint64_t value = now->value;
    d->reads_left--;
    if (d->request.seen[key] != TRACKER_NONE)
        return;
    if (draw(t, 8) < (d->reads_left == 0 ? 7 : 1))
        value = draw(t, 8) == 0
                    ? 0
                    : tracker_free_value(t->tracker, 1u << key, draw(t, GUESSED_VALUES));
    enum txn_check_kind kind = value == 0        ? TXN_CHECK_ABSENT
                               : draw(t, 8) == 0 ? TXN_CHECK_EXISTS
                                                 : TXN_CHECK_VALUE;
    PbTxnCheck *check = PB_NEW(&d->arena, TxnCheck, .kind = kind, .key = to_pb(tracker_name(key)));
    if (kind == TXN_CHECK_VALUE) {
        check->value = text_of(d, value);
        d->request.seen_value[key] = value;
    }
    d->request.seen[key] = value != 0 ? SERIAL_PRESENT : SERIAL_ABSENT;
    bool is_false = kind == TXN_CHECK_EXISTS ? now->value == 0 : now->value != value;
    d->bases[d->message->n_checks] = (struct basis){ key, key + 1, now->stamp, is_false };
    PB_ADD(&d->arena, d->message, checks, check);
}

/* ---- Writes -------------------------------------------------------------------------------------------------- */

/* Returns a check of a slow transaction whose key should be written next, so that each check holds at some time, but
 * never all at once: first one that holds, then a wrong guess. Sets `value` to that guess, or 0. NULL: none. */
static const struct basis *find_contested(const struct sim_txn_clients *t, uint64_t *value)
{
    enum { SLOW = 6 }; /* logical time */
    struct tracker *tr = t->tracker;
    for (const struct client *c = t->clients; c < t->clients + SIM_TXN_CLIENTS_MAX; c++) {
        const struct basis *right = NULL, *wrong = NULL;
        bool has_failed = false;
        if (c->done == NULL || c->method != NET_TXN ||
            tr->requests[c->request].called + SLOW > tr->now)
            continue;
        for (const struct basis *b = c->draft.bases;
             b < c->draft.bases + c->draft.message->n_checks; b++) {
            const struct tracker_state *s = tracker_newest(tr, b->from);
            uint64_t guessed = c->draft.request.seen_value[b->from];
            if (b->is_false && guessed != 0 && guessed != s->value &&
                tracker_free_value(tr, 1u << b->from, guessed - 1) == guessed)
                wrong = b;
            else if (!b->is_false)
                right = b;
            has_failed |= !b->is_false && s->stamp > b->read_stamp;
        }
        if (right != NULL && wrong != NULL) {
            *value = has_failed ? c->draft.request.seen_value[wrong->from] : 0;
            return has_failed ? wrong : right;
        }
    }
    return NULL;
}

/* Returns a key to write: often one that was read, or one at which the write races with a check or a sweeper. */
static unsigned draw_written(struct sim_txn_clients *t, unsigned live)
{
    uint64_t value;
    const struct basis *contested = find_contested(t, &value);
    unsigned orphans = writable(t, orphaned_keys(t->tracker));
    if (contested != NULL && writable(t, 1u << contested->from) != 0 && draw(t, 8) != 0)
        return contested->from;
    if (orphans != 0 && draw(t, 2) == 0)
        return draw_key(t, orphans);
    return draw_key(t, live != 0 && draw(t, t->habit == SIM_TXN_LEASES ? 8 : 2) == 0 ? live
                                                                                     : t->focus);
}

/* Returns a value for puts of these keys. */
static uint64_t draw_value(struct sim_txn_clients *t, unsigned keys)
{
    uint64_t guessed;
    const struct basis *contested = find_contested(t, &guessed);
    if (contested != NULL && guessed != 0 && (keys >> contested->from & 1))
        return tracker_free_value(t->tracker, keys, guessed - 1);
    unsigned values = t->habit == SIM_TXN_GUESSES ? GUESSED_VALUES : t->values;
    if (values == 0)
        return prng_range(t->host->prng, 1, UINT64_C(1) << 52);
    return tracker_free_value(t->tracker, keys, draw(t, values));
}

static void add_write(struct sim_txn_clients *t, struct draft *d, unsigned key, bool may_attach)
{
    struct tracker_request *q = &d->request;
    PbTxnWrite *w = PB_NEW(&d->arena, TxnWrite, .key = to_pb(tracker_name(key)));
    unsigned bit = 1u << key;
    if ((d->mortal & bit) && q->touches == 0 && draw(t, 2) == 0) {
        w->kind = TXN_WRITE_TOUCH;
        q->touches = bit;
        q->touched_after = d->read_stamps[key];
    } else if ((d->live & bit) && draw(t, 2) == 0) {
        w->kind = TXN_WRITE_DELETE;
        q->deletes |= bit;
    } else if (q->adds == 0 && draw(t, t->habit == SIM_TXN_SKEW ? 20 : 5) == 0) {
        w->kind = TXN_WRITE_ADD;
        q->delta = prng_range(t->host->prng, UINT64_C(1) << 32, UINT64_C(1) << 48);
        w->delta = (int64_t)q->delta;
        q->adds = bit;
    } else {
        w->kind = TXN_WRITE_PUT;
        w->value = text_of(d, q->number);
        q->puts |= bit;
        if (t->habit != SIM_TXN_SKEW &&
            draw(t, may_attach || t->habit == SIM_TXN_LEASES ? 8 : 2) != 0)
            *(may_attach ? &q->attached : &q->mortal) |= bit;
    }
    if ((q->touches | q->mortal) & bit) {
        w->expiry_case = FLOTILLA__TXN__TXN_WRITE__EXPIRY_TTL_MS;
        w->ttl_ms = q->ttl_ms;
    }
    if (q->attached & bit) {
        w->lease_key = to_pb(tracker_name(q->lease_key));
        w->lease_version = d->versions[q->lease_key];
    }
    PB_ADD(&d->arena, d->message, writes, w);
}

static void encode_transaction(struct sim_txn_clients *t, struct client *c, PbContext *context)
{
    struct draft *d = &c->draft;
    unsigned live = writable(t, d->live), keys = 0,
             count = t->habit == SIM_TXN_MIXED || draw(t, 8) == 0 ? 1 + draw(t, 3) : 1;
    unsigned unread = t->focus;
    for (size_t i = 0; i < d->message->n_checks; i++)
        unread &= ~(1u << d->bases[i].from);
    if (t->habit == SIM_TXN_SKEW)
        count = 1 + (draw(t, 3) != 0);
    else if (d->message->n_checks > 0 && draw(t, 6) < (t->habit == SIM_TXN_GUESSES ? 5 : 1))
        count = 0;
    for (unsigned i = 0; i < count; i++)
        keys |= 1u << (t->habit == SIM_TXN_SKEW ? draw_key(t, unread) : draw_written(t, live));
    d->request.number = draw_value(t, keys);
    d->request.ttl_ms =
        1 + draw(t, t->habit == SIM_TXN_LEASES ? 32u << draw(t, 4) : 8u << draw(t, 11));
    d->request.lease_key = draw_key(t, d->mortal & ~keys);
    for (unsigned key = TRACKER_KEYS; key-- > 0;)
        if (keys >> key & 1)
            add_write(t, d, key, (d->mortal & ~keys) != 0);
    if (keys == 0)
        *context = *PB(Context);
    d->message->key =
        keys != 0 ? d->message->writes[d->message->n_writes - 1]->key : d->message->checks[0]->key;
    d->message->context = context;
    /* Reservations would slow a race down. A client may also make up a place. */
    if (is_contest(t) || (t->habit == SIM_TXN_MIXED && draw(t, 4) == 0))
        context->place = is_contest(t) || draw(t, 2) == 0
                             ? c->place
                             : t->stamp - hlc_pack(draw(t, 1u << draw(t, 11)), 0) + draw(t, 1000);
    c->method = NET_TXN;
    PB_ENCODE(&c->body, d->message);
}

/* Appends a raw put of the request's value to a batch. Each of its exactly-once writes has the next number. */
static void add_to_batch(struct sim_txn_clients *t, struct client *c, unsigned key,
                         PbContext *context)
{
    struct buf put = { 0 }, command = { 0 };
    PB_ENCODE(&put, PB(RawPutRequest, .context = context, .namespace_id = t->host->ns,
                       .key = to_pb(tracker_name(key)),
                       .value = text_of(&c->draft, c->draft.request.number)));
    pb_append_item(&command, PB_COMMAND_RAW_PUT, buf_bytes(&put));
    pb_append_item(&c->body, PB_BATCH_REQUEST_COMMANDS, buf_bytes(&command));
    context->seq += context->seq != 0;
    buf_free(&put);
    buf_free(&command);
}

/* A versioned put or delete of a key that was read, a raw put, or a batch of two. */
static void encode_plain_write(struct sim_txn_clients *t, struct client *c, PbContext *context)
{
    struct draft *d = &c->draft;
    unsigned live = writable(t, d->live), key = live != 0 ? draw_key(t, live) : draw_written(t, 0);
    size_t seen = d->request.seen[key];
    uint64_t version = live != 0 ? d->versions[key] : 0;
    struct tracker_request *q = &d->request;
    c->method = live != 0 ? (draw(t, 2) == 0 ? NET_CAS : NET_CAS_DELETE)
                : key + 1 < TRACKER_KEYS && draw(t, 2) == 0 ? NET_BATCH
                                                            : NET_RAW_PUT;
    *q = tracker_blank();
    q->seen[key] = live != 0 ? seen : TRACKER_NONE;
    *(c->method == NET_CAS_DELETE ? &q->deletes : &q->puts) = (c->method == NET_BATCH ? 3u : 1u)
                                                              << key;
    q->number = draw_value(t, q->puts);
    if (c->method == NET_BATCH) {
        add_to_batch(t, c, key, context);
        add_to_batch(t, c, key + 1, context);
        return;
    }
    PB_ENCODE(&c->body, PB(KeyRequest, .context = context, .namespace_id = t->host->ns,
                           .key = to_pb(tracker_name(key))));
    if (c->method == NET_CAS_DELETE) {
        pb_append_u64(&c->body, PB_CAS_DELETE_REQUEST_CONDITIONAL, true);
        pb_append_u64(&c->body, PB_CAS_DELETE_REQUEST_EXPECTED_VERSION, version);
        return;
    }
    if (c->method == NET_CAS)
        pb_append_u64(&c->body, PB_CAS_REQUEST_EXPECTED_VERSION, version);
    pb_append_bytes(&c->body,
                    c->method == NET_CAS ? PB_CAS_REQUEST_VALUE : PB_RAW_PUT_REQUEST_VALUE,
                    from_pb(text_of(d, q->number)));
}

/* True if a key has changed since it was read, or has a lock through which a check may see. */
static bool has_changed(const struct tracker *tr, struct basis b)
{
    for (const struct tracker_key *k = tr->keys + b.from; k < tr->keys + b.to; k++)
        if (k->states[k->count - 1].stamp > b.read_stamp || k->states[k->count - 1].locked != 0)
            return true;
    return false;
}

/* A check that was true when it was made fails only after a change, or with a read stamp below the floor. */
static bool has_cause(const struct sim_txn_clients *t, const struct draft *d, err_t rc,
                      const PbTxnResponse *r)
{
    enum {
        LATER_MS = 7000
    }; /* how far the clock that tests a range may be above the response's stamp */
    unsigned lease = d->request.lease_key;
    if (rc == ERR_LEASE_EXPIRED)
        return d->request.attached != 0 &&
               has_changed(t->tracker,
                           (struct basis){ lease, lease + 1, .read_stamp = d->read_stamps[lease] });
    if (r->failed_check >= d->message->n_checks)
        return false;
    const PbTxnCheck *check = d->message->checks[r->failed_check];
    return d->bases[r->failed_check].is_false ||
           has_changed(t->tracker, d->bases[r->failed_check]) ||
           ((check->kind == TXN_CHECK_RANGE || check->kind == TXN_CHECK_UNCHANGED) &&
            check->read_stamp < txn_floor(r->hlc + hlc_pack(LATER_MS, 0), t->host->retention_s));
}

static void written(struct sim_txn_clients *t, struct client *c, err_t rc, struct bytes response)
{
    struct tracker_request *q = &t->tracker->requests[c->request];
    if (rc == ERR_OK && c->method == NET_TXN) {
        const PbTxnResponse *result =
            must_have(PB_DECODE(TxnResponse, response, &c->draft.arena, NULL));
        *t->host->checked += q->stamp == 0;
        q->stamp = result->hlc;
        q->version = result->version;
        q->sum = (uint64_t)result->sum;
    }
    c->place = rc == ERR_CONFLICT && c->method == NET_TXN
                   ? pb_last(response, PB_TXN_RESPONSE_PLACE).value
                   : 0;
    t->contest.has_committed |= is_contest(t) && c == t->clients && rc == ERR_OK;
    if ((rc == ERR_CONFLICT || rc == ERR_LEASE_EXPIRED) && c->method == NET_TXN &&
        !has_cause(t, &c->draft, rc,
                   must_have(PB_DECODE(TxnResponse, response, &c->draft.arena, NULL))))
        tracker_fail(t->tracker, "request %zu gets %s without a cause", c->request, err_name(rc));
    if (c->draft.repetitions > 0 && (rc == ERR_UNDETERMINED || draw(t, 8) == 0)) {
        c->draft.repetitions--;
        c->done = written;
        tracker_repeat(t->tracker, c->request);
        send_body(t, c, (size_t)(c - t->clients));
    } else {
        end_round(t, c);
    }
}

static void write_keys(struct sim_txn_clients *t, struct client *c)
{
    if (c->id == 0 || draw(t, 20) == 0) {
        c->id = prng_u64(t->host->prng) | 1;
        c->seq = 0;
    }
    c->seq = (c->seq > t->stamp ? c->seq : t->stamp) + 2; /* a batch has two numbers */
    PbContext *context = draw(t, 4) != 0
                             ? PB(Context, .client_id = c->id, .seq = c->seq, .answered = c->seq)
                             : PB(Context);
    if (draw(t, 6) == 0 && (t->habit == SIM_TXN_MIXED || c->draft.message->n_checks == 0))
        encode_plain_write(t, c, context);
    else
        encode_transaction(t, c, context);
    c->draft.repetitions = context->seq != 0 && !is_contest(t) ? REPETITIONS_MAX : 0;
    call(t, c, &c->draft.request, written);
    if (c->draft.repetitions > 0 && t->twin == TRACKER_NONE && draw(t, 8) == 0) {
        t->twin = c->request;
        tracker_repeat(t->tracker, c->request);
        send_body(t, c, TWIN);
    }
}

/* ---- Rounds -------------------------------------------------------------------------------------------------- */

static unsigned draw_checks(struct sim_txn_clients *t)
{
    uint64_t value;
    if (t->habit == SIM_TXN_SKEW)
        return 1 + (draw(t, 4) == 0);
    if (t->habit != SIM_TXN_GUESSES)
        return draw(t, t->habit == SIM_TXN_MIXED ? READS_MAX + 1 : 2);
    return find_contested(t, &value) != NULL || draw(t, 6) == 0 ? 0 : 2 + (draw(t, 4) == 0);
}

static void begin_draft(struct sim_txn_clients *t, struct draft *d, unsigned reads)
{
    arena_free(&d->arena);
    *d = (struct draft){ .request = tracker_blank(), .reads_left = reads };
    d->message = PB_NEW(&d->arena, TxnRequest, .namespace_id = t->host->ns);
}

static void go_on(struct sim_txn_clients *t, struct client *c)
{
    struct draft *d = &c->draft;
    bool begins = d->message == NULL;
    buf_clear(&c->body);
    if (is_contest(t))
        return;
    if (begins)
        begin_draft(t, d, draw_checks(t));
    bool reads_plainly = begins && draw(t, t->habit == SIM_TXN_MIXED ? 4 : 16) == 0;
    while (!reads_plainly && d->reads_left > 0 &&
           draw(t, 16) < (t->habit == SIM_TXN_GUESSES ? 14 : 1))
        guess(t, d);
    if (reads_plainly)
        read_plainly(t, c);
    else if (d->reads_left > 0)
        (draw(t, 6) == 0 ? poll_keys : read_keys)(t, c);
    else
        write_keys(t, c);
}

void sim_txn_client_act(struct sim_txn_clients *t, unsigned client)
{
    struct client *c = &t->clients[client];
    if (c->done != NULL)
        return;
    c->rounds_left = 1 + draw(t, t->habit == SIM_TXN_GUESSES ? 4 * ROUNDS_MAX : ROUNDS_MAX);
    if (c->draft.message == NULL || draw(t, 2) == 0)
        go_on(t, c);
}

void sim_txn_clients_focus(struct sim_txn_clients *t, unsigned keys, enum sim_txn_habit habit)
{
    t->habit = habit;
    unsigned own = habit == SIM_TXN_GUESSES ? GUESSED_KEYS
                   : habit == SIM_TXN_SKEW  ? SKEWED_KEYS
                                            : 0;
    t->focus = own > 0 ? 0 : keys;
    for (unsigned i = 0; i < own; i++)
        t->focus |= 1u << draw_key(t, ~t->focus);
}

/* The first client reads the key, and commits when the second has written it, or seems to be held up. */
bool sim_txn_clients_contend(struct sim_txn_clients *t, uint64_t now_ns)
{
    enum { PATIENCE_S = 20, RIVAL_MS = 200 };
    struct client *c = t->clients, *rival = c + 1;
    bool is_idle = c->done == NULL && rival->done == NULL;
    if (!is_contest(t) && is_idle) {
        t->contest.until_ns = now_ns + PATIENCE_S * SECOND;
        t->contest.key = draw_key(t, 0);
        t->habit = SIM_TXN_SKEW;
        c->place = 0;
        begin_draft(t, &c->draft, /* reads */ 0);
    }
    if (t->contest.has_committed && is_idle) {
        memset(&t->contest, 0, sizeof t->contest);
        return true;
    }
    if (is_contest(t) && now_ns > t->contest.until_ns)
        tracker_fail(t->tracker, "after all faults ended, a transaction on key %u starves",
                     t->contest.key);
    if (!is_contest(t) || t->contest.has_committed || c->done != NULL)
        return t->tracker->error.code != ERR_OK;
    t->focus = 1u << t->contest.key;
    if (c->draft.message == NULL || c->draft.message->n_checks == 0) {
        t->contest.commit_ns = 0;
        begin_draft(t, &c->draft, /* reads */ 1);
        buf_clear(&c->body);
        read_keys(t, c);
    } else if (t->contest.commit_ns == 0 && rival->done == NULL) {
        t->contest.commit_ns = now_ns + RIVAL_MS * MS;
        begin_draft(t, &rival->draft, /* reads */ 0);
        buf_clear(&rival->body);
        write_keys(t, rival);
    } else if (rival->done == NULL || now_ns >= t->contest.commit_ns) {
        buf_clear(&c->body);
        write_keys(t, c);
    }
    return t->tracker->error.code != ERR_OK;
}

void sim_txn_clients_answer(struct sim_txn_clients *t, size_t item, err_t rc, struct bytes response)
{
    if (item == TWIN) {
        tracker_answer(t->tracker, t->twin, rc);
        t->twin = TRACKER_NONE;
        return;
    }
    struct client *c = &t->clients[item];
    done_fn *done = c->done;
    c->done = NULL;
    tracker_answer(t->tracker, c->request, rc);
    done(t, c, rc, response);
}

struct sim_txn_clients *sim_txn_clients_new(const struct sim_txn_host *host, unsigned values)
{
    struct sim_txn_clients *t = must_malloc(sizeof *t);
    *t = (struct sim_txn_clients){
        .host = host, .tracker = host->tracker, .values = values, .twin = TRACKER_NONE
    };
    return t;
}

void sim_txn_clients_free(struct sim_txn_clients *t)
{
    for (unsigned i = 0; i < SIM_TXN_CLIENTS_MAX; i++) {
        arena_free(&t->clients[i].draft.arena);
        buf_free(&t->clients[i].body);
    }
    free(t);
}
