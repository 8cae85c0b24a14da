/* bank.h has the keys and the rules. */
#include "bank.h"

#include <inttypes.h>
#include <stdlib.h>

#include "base/must.h"
#include "command.h"
#include "sim_cluster/replicas.h"
#include "txn/change.h"

enum { RECEIPTS = 32, SPLITS_MAX = 4, FINISH_SECONDS = 120 };

const char *const bank_keys[BANK_KEYS] = { "a0", "a1", "a2", "a3", "a4", "a5", "lock" };

struct bank {
    struct key {
        struct state {
            uint64_t version, stamp;
            int64_t balance;
        } * states; /* the first is that of an absent key */
        size_t count, cap;
        /* A read may show the value in a committed lock. That must be the next state; version 0: there is none. */
        struct state promised;
    } keys[BANK_KEYS];
    struct record {
        struct side_load *load;
        unsigned from, to;
        int amount;
        enum sim_client_outcome outcome;
        uint64_t version; /* of its receipt; 0: it was not done */
    } * transfers;
    size_t count, cap;
    struct sim_command *push;
    uint64_t next_push, splits, lock_due;
};

static void add_state(struct key *k, struct state s)
{
    must_grow(k->states, k->cap, k->count + 1);
    k->states[k->count++] = s;
    if (s.version == k->promised.version && s.balance == k->promised.balance)
        k->promised.version = 0;
}

static const struct state *newest(const struct key *k)
{
    return &k->states[k->count - 1];
}

/* Returns the newest state up to this version. */
static const struct state *state_at(const struct key *k, uint64_t version)
{
    const struct state *s = newest(k);
    while (s->version > version)
        s--;
    return s;
}

struct bank *bank_new(void)
{
    struct bank *b = must_calloc(1, sizeof *b);
    for (unsigned i = 0; i < BANK_KEYS; i++)
        add_state(&b->keys[i], (struct state){ 0 });
    return b;
}

void bank_free(struct bank *b)
{
    for (unsigned i = 0; i < BANK_KEYS; i++)
        free(b->keys[i].states);
    free(b->transfers);
    sim_command_free(b->push);
    free(b);
}

int64_t bank_number(struct bytes decimal)
{
    char text[24] = "";
    if (decimal.len > 0 && decimal.len < sizeof text)
        memcpy(text, decimal.data, decimal.len);
    return strtoll(text, NULL, 10);
}

unsigned bank_key_of(struct bytes key)
{
    unsigned i = 0;
    while (i < BANK_KEYS && !bytes_equal(key, BYTES(bank_keys[i])))
        i++;
    return i;
}

struct bank_moment bank_now(const struct side_load *load)
{
    struct bank_moment m = { .lock_due = load->all->bank->lock_due };
    for (unsigned i = 0; i < BANK_KEYS; i++)
        m.versions[i] = newest(&load->all->bank->keys[i])->version;
    return m;
}

/* ---- The administrator ---- */

static struct value *push_arguments(void)
{
    static const char *const files[][2] = {
        { "procedures/await.lua", "return function(tx, key, balance)\n"
                                  "  local now = tonumber(tx:get(key) or 0)\n"
                                  "  if now == balance then return tx:wait() end\n"
                                  "  return now\n"
                                  "end" },
        { "procedures/transfer.lua",
          "return function(tx, from, to, amount, receipt, number)\n"
          "  tx:add(from, -amount) tx:add(to, amount) tx:put(receipt, number)\n"
          "  if amount == 0 then return nil, number end\n"
          "  return number\n"
          "end" },
    };
    struct value *arguments = value_new(VALUE_MAP), *list, *file;
    value_set_text(arguments, "namespace", "bank");
    value_put_list(list = value_set(arguments, "files"));
    for (size_t i = 0; i < sizeof files / sizeof *files; i++) {
        value_put_map(file = value_add(list));
        value_set_text(file, "name", files[i][0]);
        value_set_text(file, "text", files[i][1]);
    }
    return arguments;
}

void bank_step(struct side_load *load)
{
    struct bank *b = load->all->bank;
    uint64_t now = sim_cluster_now(load->cluster);
    if (b->push == NULL ||
        (sim_command_has_ended(b->push) && b->push->rc != ERR_OK && now > b->next_push)) {
        sim_command_free(b->push);
        b->push =
            sim_command_start(load->cluster, side_random_node(load), "app.push", push_arguments());
        b->next_push = now + SECOND;
    }
    if (b->splits < SPLITS_MAX && prng_chance(&load->prng, 1, 100u << b->splits)) {
        uint8_t key[6] = { 0, 0, 0, SIDE_NS_BANK };
        memcpy(key + 4, bank_keys[prng_below(&load->prng, BANK_KEYS)], 2);
        b->splits += replicas_split_at(load->cluster, bytes_from(key, sizeof key));
    }
}

/* ---- Transfers ---- */

static void check_refusal(const struct bank *b, const struct record *r)
{
    if (r->version != 0 && r->outcome == SIM_CLIENT_NOT_DONE)
        side_fail(r->load, "transfer %td was refused, and done", r - b->transfers);
}

void bank_apply(struct bank *b, const struct txn_change *change)
{
    unsigned key = bank_key_of(change->key);
    int64_t number = bank_number(change->value);
    uint64_t token = newest(&b->keys[BANK_LOCK])->version;
    if (key == BANK_LOCK &&
        (change->version > token || (change->version == token && change->due > b->lock_due)))
        b->lock_due = change->due;
    if (change->kind == TXN_CHANGE_SILENT)
        return;
    if (key < BANK_KEYS && change->version > newest(&b->keys[key])->version)
        add_state(&b->keys[key], (struct state){ change->version, change->stamp, number });
    if (change->key.data[0] != 'r')
        return;
    struct record *r = &b->transfers[number];
    if (r->version != 0 && r->version != change->version)
        side_fail(r->load, "transfer %" PRId64 " was done twice", number);
    r->version = change->version;
    check_refusal(b, r);
}

struct bank_transfer bank_begin(struct side_load *load)
{
    struct bank *b = load->all->bank;
    struct record r = { .load = load, .outcome = SIM_CLIENT_UNDETERMINED };
    r.from = (unsigned)prng_below(&load->prng, BANK_ACCOUNTS);
    r.to = (r.from + (unsigned)prng_range(&load->prng, 1, BANK_ACCOUNTS - 1)) % BANK_ACCOUNTS;
    r.amount = (int)prng_below(&load->prng, 10);
    struct bank_transfer t = { b->count, bank_keys[r.from], bank_keys[r.to], r.amount, "" };
    snprintf(t.receipt, sizeof t.receipt, "r%zu", b->count % RECEIPTS);
    must_grow(b->transfers, b->cap, b->count + 1);
    b->transfers[b->count++] = r;
    return t;
}

void bank_end(struct side_load *load, const struct bank_transfer *t,
              enum sim_client_outcome outcome)
{
    static const char *const names[] = { "done", "not done", "undetermined" };
    struct bank *b = load->all->bank;
    sim_cluster_trace(load->cluster, "side", "transfer %zu of %d from %s to %s: %s", t->number,
                      t->amount, t->from, t->to, names[outcome]);
    b->transfers[t->number].outcome = outcome;
    check_refusal(b, &b->transfers[t->number]);
}

static err_t check_balances(const struct bank *b, struct err *e)
{
    int64_t balances[BANK_ACCOUNTS] = { 0 };
    for (size_t i = 0; i < b->count; i++) {
        const struct record *r = &b->transfers[i];
        if (r->version == 0 && r->outcome == SIM_CLIENT_DONE)
            return err_set(e, ERR_INTERNAL, "transfer %zu was acknowledged, and not done", i);
        balances[r->from] -= r->version != 0 ? r->amount : 0;
        balances[r->to] += r->version != 0 ? r->amount : 0;
    }
    for (unsigned i = 0; i < BANK_ACCOUNTS; i++)
        if (b->keys[i].promised.version != 0)
            return err_set(e, ERR_INTERNAL, "a read has shown a state that %s never had",
                           bank_keys[i]);
        else if (newest(&b->keys[i])->balance != balances[i])
            return err_set(e, ERR_INTERNAL, "%s has %" PRId64 ", and its transfers make %" PRId64,
                           bank_keys[i], newest(&b->keys[i])->balance, balances[i]);
    return ERR_OK;
}

void bank_finish(struct side_load *load)
{
    struct err e = { 0 };
    for (unsigned seconds = 0; seconds < FINISH_SECONDS; seconds++) {
        if (check_balances(load->all->bank, &e) == ERR_OK)
            return;
        sim_cluster_run(load->cluster, SECOND);
    }
    side_fail(load, "%s", e.msg);
}

/* ---- Reads and watches ---- */

int64_t bank_check_read(struct side_load *load, const struct bank_moment *began, unsigned key,
                        uint64_t version, struct bytes value)
{
    struct key *k = &load->all->bank->keys[key];
    const struct state *s = version > newest(k)->version ? &k->promised : state_at(k, version);
    if (s == &k->promised && s->version == 0)
        k->promised = (struct state){ .version = version, .balance = bank_number(value) };
    if (s->version != version || s->balance != bank_number(value))
        side_fail(load, "%s never had %" PRId64 " in version %" PRIu64, bank_keys[key],
                  bank_number(value), version);
    if (version < began->versions[key])
        side_fail(load, "a read shows version %" PRIu64 " of %s, which had %" PRIu64 " before",
                  version, bank_keys[key], began->versions[key]);
    return s->balance;
}

void bank_check_event(struct side_load *load, struct bank_watch *w, struct bytes key,
                      uint64_t version, struct bytes value, bool catches_up)
{
    unsigned i = bank_key_of(key);
    if (i >= BANK_ACCOUNTS || version <= w->shown.versions[i]) {
        side_fail(load,
                  "a watch shows version %" PRIu64 " again, late, or of a key outside its range",
                  version);
        return;
    }
    (void)bank_check_read(load, &w->shown, i, version, value);
    uint64_t before = state_at(&load->all->bank->keys[i], version - 1)->version;
    if (before > w->seen.versions[i] && !catches_up)
        side_fail(load, "a watch skips version %" PRIu64 " of %s", before, bank_keys[i]);
    w->shown.versions[i] = version;
    w->seen.versions[i] = version > w->seen.versions[i] ? version : w->seen.versions[i];
}

bool bank_check_mark(struct side_load *load, const struct bank_watch *w, uint64_t mark)
{
    bool has_all = true;
    for (unsigned i = 0; i < BANK_ACCOUNTS; i++) {
        const struct state *last = newest(&load->all->bank->keys[i]);
        if (last->version <= w->seen.versions[i])
            continue;
        has_all = false;
        /* A catch-up may leave out an earlier one; bank_check_event() finds other gaps. */
        if (last->stamp <= mark)
            side_fail(load,
                      "a watch has the mark %" PRIu64 ", and has not shown version %" PRIu64
                      " of %s",
                      mark, last->version, bank_keys[i]);
    }
    return has_all;
}
