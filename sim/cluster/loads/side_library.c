/* Programs that use the blocking functions of libflotilla on the accounts of bank.h. Each action runs as a task, and
 * several share a handle. Besides the rules of that file:
 *
 * 1. A committed transaction and a snapshot see accounts whose sum is 0. A scan shows each account once, in order.
 * 2. While clocks are right, a lock whose holder has time left is still the holder's.
 * 3. An action fails only with an error that faults explain. After the faults each one succeeds. */
#include "bank.h"

#include <inttypes.h>

#include "base/hlc.h"
#include "base/must.h"
#include "client/fiber.h"
#include "flotilla/procedure.h"
#include "flotilla/snapshot.h"
#include "flotilla/txn.h"
#include "library.h"

enum { HANDLES = 2, PROGRAMS = 6, NS = SIDE_NS_BANK, DAY_MS = 86400000 };
#define FINISH_NS (120 * SECOND) /* for each action */

struct program {
    struct programs *all;
    struct side_load *load;
    struct handle *handle;
    struct flotilla *db;
    const struct action *action; /* NULL: none runs */
    int code;                    /* of the last one */
    bool is_interrupted;
    struct flotilla_watch *watch;
    struct bank_watch watched;
    uint64_t mark; /* at which the next watch begins; 0: now */
};

struct programs {
    struct side_load load;
    struct handle {
        struct sim_library library;
        struct flotilla_queue *queue; /* NULL: it is not open yet */
    } handles[HANDLES];
    struct program all[PROGRAMS];
    uint64_t clocks_wrong_until; /* true time */
    unsigned prefixes;           /* that use_own_keys() has taken */
    bool is_calm;
};

static uint32_t draw(struct program *p, uint32_t count)
{
    return (uint32_t)prng_below(&p->load->prng, count);
}

static void expect(struct program *p, bool holds, const char *otherwise)
{
    if (!holds)
        side_fail(p->load, "program %td: %s", p - p->all->all, otherwise);
}

static int64_t number_of(struct flotilla_bytes value)
{
    return bank_number(client_bytes(value));
}

static struct flotilla_range accounts(struct program *p)
{
    return (struct flotilla_range){ FLOTILLA_TEXT("a"), FLOTILLA_TEXT("b"), .page = draw(p, 4) };
}

/* ---- Transfers ---- */

static void end_transfer(struct program *p, const struct bank_transfer *t, int code)
{
    bank_end(p->load, t,
             code == FLOTILLA_OK || code == FLOTILLA_RESULT_LOST ? SIM_CLIENT_DONE
             : code == FLOTILLA_UNDETERMINED                     ? SIM_CLIENT_UNDETERMINED
                                                                 : SIM_CLIENT_NOT_DONE);
}

static int put_number(struct flotilla_txn *tx, const char *key, int64_t n, struct flotilla_error *e)
{
    char text[24];
    snprintf(text, sizeof text, "%" PRId64, n);
    return flotilla_txn_put(tx, FLOTILLA_TEXT(key), FLOTILLA_TEXT(text), NULL, e);
}

static int add(struct program *p, struct flotilla_txn *tx, const char *key, int amount,
               struct flotilla_error *e)
{
    struct flotilla_item item;
    if (draw(p, 2) == 0)
        return flotilla_txn_add(tx, FLOTILLA_TEXT(key), amount, e);
    int rc = flotilla_txn_get(tx, FLOTILLA_TEXT(key), &item, e);
    return rc != FLOTILLA_OK ? rc : put_number(tx, key, number_of(item.value) + amount, e);
}

/* Sets `*sum` to that of all accounts, with the transaction's own writes. */
static int read_sum(struct program *p, struct flotilla_txn *tx, int64_t *sum,
                    struct flotilla_error *e)
{
    struct flotilla_range range = accounts(p);
    struct flotilla_bytes keys[BANK_ACCOUNTS];
    struct flotilla_item room[BANK_ACCOUNTS];
    const struct flotilla_item *items = room;
    size_t count = BANK_ACCOUNTS;
    for (unsigned i = 0; i < BANK_ACCOUNTS; i++)
        keys[i] = FLOTILLA_TEXT(bank_keys[i]);
    int rc = draw(p, 3) == 0 ? flotilla_txn_get_many(tx, keys, count, room, e)
                             : flotilla_txn_scan(tx, &range, draw(p, 2), &items, &count, e);
    *sum = 0;
    for (size_t i = 0; rc == FLOTILLA_OK && i < count; i++)
        *sum += number_of(items[i].value);
    return rc;
}

/* `token`: the version that the lock must have; 0: any. */
static void transfer_with(struct program *p, uint64_t token, struct flotilla_error *e)
{
    struct bank_transfer t = bank_begin(p->load);
    struct flotilla_txn *tx;
    int64_t sum = 0;
    bool audits = draw(p, 4) == 0;
    flotilla_txn_begin(p->db, NS, &tx, e);
    do {
        if (token != 0)
            flotilla_txn_check(tx, FLOTILLA_TEXT("lock"), FLOTILLA_CHECK_VERSION, token,
                               FLOTILLA_NONE, e);
        put_number(tx, t.receipt, (int64_t)t.number, e);
        if (add(p, tx, t.from, -t.amount, e) == FLOTILLA_OK &&
            add(p, tx, t.to, t.amount, e) == FLOTILLA_OK &&
            (!audits || read_sum(p, tx, &sum, e) == FLOTILLA_OK))
            flotilla_txn_commit(tx, NULL, e);
    } while (flotilla_txn_retry(tx, e));
    flotilla_txn_close(tx);
    expect(p, e->code != FLOTILLA_OK || sum == 0, "a committed transfer has seen a wrong sum");
    end_transfer(p, &t, e->code);
}

static void transfer(struct program *p, struct flotilla_error *e)
{
    transfer_with(p, /* token */ 0, e);
}

/* Returns the first result, or the reason of a refusal; `otherwise`: there is none. */
static int64_t call(struct program *p, const char *procedure, const struct flotilla_token *tokens,
                    size_t count, int64_t otherwise, struct flotilla_error *e)
{
    struct flotilla_value arguments, results = { 0 };
    struct flotilla_token first;
    flotilla_pack(tokens, count, &arguments);
    flotilla_call(p->db, NS, procedure, flotilla_bytes(arguments.data, arguments.len),
                  draw(p, 3) == 0 ? tokens[0].string : FLOTILLA_NONE, &results, e);
    count = flotilla_unpack(flotilla_bytes(results.data, results.len), &first, 1);
    expect(p, e->code != FLOTILLA_OK || count == 1, "a call has no result");
    flotilla_value_free(&arguments);
    flotilla_value_free(&results);
    return count > 0 ? first.integer : otherwise;
}

static void call_transfer(struct program *p, struct flotilla_error *e)
{
    struct bank_transfer t = bank_begin(p->load);
    int64_t number = (int64_t)t.number;
    const struct flotilla_token tokens[] = { flotilla_string(FLOTILLA_TEXT(t.from)),
                                             flotilla_string(FLOTILLA_TEXT(t.to)),
                                             flotilla_integer(t.amount),
                                             flotilla_string(FLOTILLA_TEXT(t.receipt)),
                                             flotilla_integer(number) };
    expect(p, call(p, "transfer", tokens, 5, number, e) == number,
           "a call has the result of another");
    expect(p, e->code != (t.amount == 0 ? FLOTILLA_OK : FLOTILLA_CALL_REFUSED),
           "a call has a wrong code");
    end_transfer(p, &t, e->code);
}

static void call_await(struct program *p, struct flotilla_error *e)
{
    struct flotilla_bytes key = FLOTILLA_TEXT(bank_keys[draw(p, BANK_ACCOUNTS)]);
    struct flotilla_value v;
    if (flotilla_cas_get(p->db, NS, key, &v, e) != FLOTILLA_OK)
        return;
    int64_t balance =
        bank_number(bytes_from(v.data, v.len)) + p->all->is_calm; /* then nobody writes */
    const struct flotilla_token tokens[] = { flotilla_string(key), flotilla_integer(balance) };
    flotilla_value_free(&v);
    expect(p, call(p, "await", tokens, 2, balance + 1, e) != balance, "a call has not waited");
}

/* ---- Reads ---- */

static void audit(struct program *p, struct flotilla_error *e)
{
    struct flotilla_txn *tx;
    int64_t sum;
    flotilla_txn_begin(p->db, NS, &tx, e);
    do {
        if (read_sum(p, tx, &sum, e) == FLOTILLA_OK &&
            draw(p, 2) == 0) /* else the retry validates */
            flotilla_txn_commit(tx, NULL, e);
    } while (flotilla_txn_retry(tx, e));
    flotilla_txn_close(tx);
    expect(p, e->code != FLOTILLA_OK || sum == 0, "a transaction has seen a wrong sum");
}

/* Checks the rows of a scan, closes it, and returns their sum. */
static int64_t read_scan(struct program *p, struct flotilla_scan *scan, bool reverse,
                         const struct bank_moment *began, struct flotilla_error *e)
{
    struct flotilla_row row;
    int64_t sum = 0;
    bool has_row = flotilla_scan_next(scan, &row, e);
    for (unsigned i = 0; i < BANK_ACCOUNTS && e->code == FLOTILLA_OK; i++) {
        unsigned key = reverse ? BANK_ACCOUNTS - 1 - i : i;
        if (has_row && bank_key_of(client_bytes(row.key)) == key) {
            sum += bank_check_read(p->load, began, key, row.version, client_bytes(row.value));
            has_row = flotilla_scan_next(scan, &row, e);
        } else {
            (void)bank_check_read(p->load, began, key, /* version */ 0, BYTES(""));
        }
    }
    expect(p, !has_row, "a scan shows a row twice, out of order or outside its range");
    flotilla_scan_close(scan);
    return sum;
}

static void scan(struct program *p, struct flotilla_error *e)
{
    struct bank_moment began = bank_now(p->load);
    struct flotilla_range range = accounts(p);
    struct flotilla_scan *s;
    bool reverse = draw(p, 2);
    (reverse ? flotilla_cas_scan_reverse : flotilla_cas_scan)(p->db, NS, &range, &s, e);
    (void)read_scan(p, s, reverse, &began, e);
}

static void read_snapshot(struct program *p, struct flotilla_error *e)
{
    struct bank_moment began = bank_now(p->load);
    struct flotilla_range range = accounts(p);
    struct flotilla_bytes keys[BANK_ACCOUNTS];
    struct flotilla_value values[BANK_ACCOUNTS];
    struct flotilla_scan *s;
    uint64_t stamp;
    bool reverse = draw(p, 2);
    if (p->load->all->history_s == 0 ||
        flotilla_snapshot(p->db, NS, 0, 0, &stamp, e) != FLOTILLA_OK)
        return;
    flotilla_snapshot_scan(p->db, NS, stamp, &range, reverse, &s, e);
    int64_t sum = read_scan(p, s, reverse, &began, e);
    for (unsigned i = 0; i < BANK_ACCOUNTS; i++)
        keys[i] = FLOTILLA_TEXT(bank_keys[i]);
    if (e->code != FLOTILLA_OK ||
        flotilla_snapshot_get_many(p->db, NS, stamp, keys, BANK_ACCOUNTS, values, e) != FLOTILLA_OK)
        return;
    expect(p, sum == 0, "the scan of a snapshot has a wrong sum");
    for (unsigned i = 0; i < BANK_ACCOUNTS; i++) {
        sum += bank_check_read(p->load, &began, i, values[i].version,
                               bytes_from(values[i].data, values[i].len));
        flotilla_value_free(&values[i]);
    }
    expect(p, sum == 0, "the keys of a snapshot have a wrong sum");
}

static void read_history(struct program *p, struct flotilla_error *e)
{
    struct bank_moment began = bank_now(p->load);
    struct flotilla_event change;
    struct flotilla_scan *s;
    unsigned key = draw(p, BANK_ACCOUNTS);
    if (p->load->all->history_s == 0)
        return;
    flotilla_history(p->db, NS, FLOTILLA_TEXT(bank_keys[key]), /* limit */ 8, &s, e);
    for (uint64_t later = UINT64_MAX; flotilla_history_next(s, &change, e);
         later = change.version) {
        (void)bank_check_read(p->load, &began, key, change.version, client_bytes(change.value));
        expect(p, change.version < later, "a history is out of order");
        began.versions[key] = 0;
    }
    flotilla_scan_close(s);
}

/* Goes on with the program's watch, or with a new one from its mark. */
static void watch(struct program *p, struct flotilla_error *e)
{
    struct flotilla_range range = accounts(p);
    struct flotilla_event event;
    if (p->watch == NULL &&
        flotilla_watch_open(p->db, NS, &range, p->mark, 0, &p->watch, e) == FLOTILLA_OK)
        p->watched =
            (struct bank_watch){ .seen = p->mark != 0 ? p->watched.seen : bank_now(p->load) };
    for (unsigned left = draw(p, 64); e->code == FLOTILLA_OK; left--) {
        bool has_event = flotilla_watch_next(p->watch, (int)draw(p, 500), &event, e);
        if (has_event)
            bank_check_event(p->load, &p->watched, client_bytes(event.key), event.version,
                             client_bytes(event.value), event.catch_up);
        p->mark = flotilla_watch_mark(p->watch);
        bool has_all = bank_check_mark(p->load, &p->watched, p->mark);
        if (p->all->is_calm ? has_all : !has_event || left == 0)
            break;
    }
    if (e->code == FLOTILLA_MARK_TOO_OLD)
        p->mark = 0;
    if (p->mark == 0 || draw(p, 4) == 0) {
        flotilla_watch_close(p->watch);
        p->watch = NULL;
    }
}

/* ---- Locks ---- */

static bool are_clocks_right(const struct program *p)
{
    return sim_cluster_now(p->load->cluster) > p->all->clocks_wrong_until;
}

static void hold_lock(struct program *p, struct flotilla_error *e)
{
    enum { STEP_MS = 100 };
    static const bool never = false;
    struct flotilla_lease *lease;
    uint32_t ttl_ms = FLOTILLA_LEASE_TTL_MIN_MS + draw(p, 1500);
    uint64_t before = bank_now(p->load).versions[BANK_LOCK];
    if (flotilla_lock(p->db, NS, FLOTILLA_TEXT("lock"), FLOTILLA_NONE, ttl_ms, (int)draw(p, 2000),
                      &lease, e) != FLOTILLA_OK)
        return;
    uint64_t token = flotilla_lease_token(lease);
    bool is_held = true;
    expect(p, token > before, "the token of a lock has not grown");
    for (uint32_t steps = 1 + (p->all->is_calm ? ttl_ms : draw(p, 3 * ttl_ms)) / STEP_MS; steps > 0;
         steps--) {
        client_fiber_wait(p->db, &never, STEP_MS);
        struct bank_moment now = bank_now(p->load);
        uint64_t left_ms = flotilla_lease_left(lease),
                 wall_ms = env_wall(p->handle->library.env) / MS;
        is_held = now.versions[BANK_LOCK] == token;
        if (left_ms > 0 && are_clocks_right(p))
            expect(p, is_held && wall_ms + left_ms <= hlc_physical(now.lock_due),
                   "a lock ends while its holder has time left");
    }
    transfer_with(p, token, e);
    expect(p, is_held || e->code != FLOTILLA_OK,
           "a transfer was done with the token of a lost lock");
    if (flotilla_lease_left(lease) == 0)
        client_error(e, FLOTILLA_CONFLICT, "the lease was not renewed in time");
    else if (draw(p, 4) != 0 && flotilla_lease_revoke(lease, e) == FLOTILLA_OK)
        expect(p, bank_now(p->load).versions[BANK_LOCK] > token, "a revoked lock is still held");
    flotilla_lease_close(lease);
}

/* ---- Keys that no other action uses ---- */

static void use_own_keys(struct program *p, struct flotilla_error *e)
{
    const struct flotilla_expiry day = { .ttl_ms = DAY_MS };
    struct flotilla_range range = { .page = 1 };
    uint8_t room[FLOTILLA_KEY_MAX];
    char text[24];
    size_t len = (size_t)sprintf(text, "s%u/x", p->all->prefixes++);
    struct flotilla_bytes a = flotilla_bytes(text, len - 1), b = flotilla_bytes(text, len);
    uint64_t version, kept_ms, removed_ms, deleted;
    int64_t sum;
    uint32_t ns;
    flotilla_range_prefix(&range, a, room);
    flotilla_set_exactly_once(p->db, true);
    /* each returns 0 if it succeeds */
    if (flotilla_namespace_find(p->db, "bank", &ns, e) ||
        flotilla_put_expiring(p->db, ns, a, FLOTILLA_TEXT("1"), &day, &version, e) ||
        flotilla_cas_put_expiring(p->db, ns, a, version, FLOTILLA_TEXT("2"), NULL, /* keep */ true,
                                  NULL, NULL, e) ||
        flotilla_increment(p->db, ns, a, 3, &sum, e) || flotilla_ttl(p->db, ns, a, &kept_ms, e) ||
        flotilla_put_keeping(p->db, ns, b, FLOTILLA_TEXT("1"), &day, NULL, e) ||
        flotilla_expire(p->db, ns, b, NULL, NULL, e) ||
        flotilla_ttl(p->db, ns, b, &removed_ms, e) ||
        flotilla_cas_delete_range(p->db, ns, &range, &deleted, e) || !are_clocks_right(p))
        return;
    expect(p, sum == 5, "an increment has a wrong sum");
    expect(p, kept_ms > 0 && kept_ms < 2 * DAY_MS && removed_ms == FLOTILLA_TTL_NEVER,
           "a key has a wrong time to live");
    expect(p, deleted == 2, "the delete of a range has a wrong count");
}

/* ---- The load ---- */

static const struct action {
    const char *name;
    void (*run)(struct program *p, struct flotilla_error *e);
    unsigned weight;
    int errors[4]; /* that only this action may have */
} actions[] = {
    { "transfer", transfer, 8, { FLOTILLA_ABORTED } },
    { "call",
      call_transfer,
      8,
      { FLOTILLA_NOT_FOUND, FLOTILLA_CALL_REFUSED, FLOTILLA_RESULT_LOST } },
    { "await", call_await, 1, { FLOTILLA_NOT_FOUND, FLOTILLA_CALL_WAITS, FLOTILLA_RESULT_LOST } },
    { "audit", audit, 3, { FLOTILLA_ABORTED } },
    { "scan", scan, 3, { 0 } },
    { "snapshot", read_snapshot, 2, { FLOTILLA_SNAPSHOT_EXPIRED } },
    { "history", read_history, 1, { 0 } },
    { "lock", hold_lock, 1, { FLOTILLA_ABORTED, FLOTILLA_CONFLICT } },
    { "own keys", use_own_keys, 1, { 0 } },
    { "watch", watch, 4, { FLOTILLA_MARK_TOO_OLD } },
};
enum { ACTIONS = sizeof actions / sizeof *actions, WEIGHT_MAX = 8 };

static bool run_action(const struct flotilla_argument *arguments, struct flotilla_error *e)
{
    struct program *p = arguments[0].pointer;
    const struct action *a = p->action;
    flotilla_set_timeout(p->db, 200 + draw(p, 8000));
    a->run(p, e);
    sim_cluster_trace(p->load->cluster, "side", "program %td: %s -> %s %s", p - p->all->all,
                      a->name, flotilla_code_name(e->code), e->message);
    bool is_expected =
        e->code == FLOTILLA_OK || side_is_passing((err_t)e->code) ||
        e->code == FLOTILLA_KEY_LOCKED ||
        (e->code == FLOTILLA_STAMP_IN_FUTURE && !are_clocks_right(p)) ||
        (p->is_interrupted && /* the library cannot tell whether a call that it ends has waited */
         (e->code == FLOTILLA_CANCELLED || e->code == FLOTILLA_CALL_WAITS));
    for (size_t i = 0; i < sizeof a->errors / sizeof *a->errors; i++)
        is_expected |= e->code == a->errors[i];
    if (!is_expected)
        side_fail(p->load, "%s ends with %s: %s", a->name, flotilla_code_name(e->code), e->message);
    return false;
}

static void start(struct program *p, const struct action *a)
{
    const struct client_task task = {
        run_action, { { .pointer = p } }, p->handle->queue, (uint64_t)(p - p->all->all)
    };
    p->action = a;
    p->is_interrupted = false;
    expect(p, client_fiber_start(p->db, &task, NULL) == FLOTILLA_OK, "a task does not start");
    sim_library_wake(&p->handle->library);
}

static void interrupt(struct program *p)
{
    p->is_interrupted = true;
    flotilla_task_interrupt(p->handle->queue, (uint64_t)(p - p->all->all));
    sim_library_wake(&p->handle->library);
}

static void open_handle(struct programs *s, unsigned number)
{
    struct side_load *load = &s->load;
    struct handle *h = &s->handles[number];
    struct flotilla_options o = { .prefer_nearest = prng_chance(&load->prng, 1, 3) };
    struct buf list = { 0 };
    for (uint64_t left = prng_range(&load->prng, 1, 5); left > 0; left--)
        must_printf(&list, "%s%c", sim_cluster_address(load->cluster, side_random_server(load)),
                    left > 1 ? ',' : '\0');
    o.endpoint = (const char *)list.data;
    sim_library_open(&h->library, sim_cluster_client_env(load->cluster, number), o);
    buf_free(&list);
    flotilla_queue_open(h->library.db, &h->queue, NULL);
    for (unsigned i = number; i < PROGRAMS; i += HANDLES)
        s->all[i] = (struct program){ .all = s, .load = load, .handle = h, .db = h->library.db };
}

/* Leases allow clocks to differ by hlc.max_offset_ms. Stamps follow a corrected clock only after a while. */
static void look_at_clocks(struct programs *s)
{
    struct sim_cluster *c = s->load.cluster;
    int64_t least = 0, most = 0;
    for (unsigned i = 0; i < sim_cluster_config(c)->nodes; i++) {
        int64_t error = sim_cluster_is_up(c, i) ? sim_world_wall_error(sim_cluster_world(c, i)) : 0;
        least = error < least ? error : least;
        most = error > most ? error : most;
    }
    if ((uint64_t)(most - least) > sim_cluster_node_config(c, 0)->hlc.max_offset_ms * MS * 4 / 5)
        s->clocks_wrong_until = sim_cluster_now(c) + 30 * SECOND;
}

static void step(struct programs *s)
{
    struct flotilla_completion done;
    bank_step(&s->load);
    look_at_clocks(s);
    for (unsigned i = 0; i < HANDLES; i++) {
        if (s->handles[i].queue == NULL)
            open_handle(s, i);
        while (flotilla_queue_take(s->handles[i].queue, &done)) {
            s->all[done.tag].action = NULL;
            s->all[done.tag].code = done.code;
            s->load.checked += done.code == FLOTILLA_OK;
        }
    }
}

static void act(struct side_load *load)
{
    struct programs *s = container_of(load, struct programs, load);
    step(s);
    if (!load->all->is_short && !prng_chance(&load->prng, 1, load->all->is_dense ? 8 : 32))
        return;
    for (struct program *p = s->all; p < s->all + PROGRAMS; p++) {
        const struct action *a = &actions[draw(p, ACTIONS)];
        if (p->action == NULL && draw(p, WEIGHT_MAX) < a->weight)
            start(p, a);
        else if (p->action != NULL && draw(p, 200) == 0)
            interrupt(p);
    }
}

/* Runs the cluster until the program's action has ended. False: the run has failed. */
static bool wait_for(struct program *p, uint64_t until)
{
    while (p->action != NULL && p->load->all->error[0] == '\0') {
        if (sim_cluster_now(p->load->cluster) > until)
            side_fail(p->load, "after all faults ended, %s does not succeed; the last code was %s",
                      p->action->name, flotilla_code_name(p->code));
        sim_cluster_run(p->load->cluster, 50 * MS);
        step(p->all);
    }
    return p->load->all->error[0] == '\0';
}

static void finish(struct side_load *load)
{
    struct programs *s = container_of(load, struct programs, load);
    sim_cluster_give_time(load->cluster);
    step(s);
    for (struct program *p = s->all; p < s->all + PROGRAMS; p++)
        (void)wait_for(p, sim_cluster_now(load->cluster) + FINISH_NS);
    s->is_calm = true;
    for (unsigned i = 0; i < ACTIONS && load->all->error[0] == '\0'; i++) {
        struct program *p = &s->all[i % PROGRAMS];
        uint64_t until = sim_cluster_now(load->cluster) + FINISH_NS;
        side_allow_watches(load);
        do
            start(p, &actions[i]);
        while (wait_for(p, until) && p->code != FLOTILLA_OK);
    }
    bank_finish(load);
}

static void free_programs(struct side_load *load)
{
    struct programs *s = container_of(load, struct programs, load);
    for (unsigned i = 0; i < HANDLES && s->handles[i].queue != NULL; i++) {
        flotilla_end_tasks(s->handles[i].library.db);
        for (unsigned k = i; k < PROGRAMS; k += HANDLES)
            flotilla_watch_close(s->all[k].watch);
        flotilla_queue_close(s->handles[i].queue);
        sim_library_close(&s->handles[i].library);
    }
}

const struct side_ops side_library = { .size = sizeof(struct programs),
                                       .pause_ns = 40 * MS,
                                       .act = act,
                                       .finish = finish,
                                       .free = free_programs };
