/* The loads of callgen on Flotilla, through the asynchronous functions of libflotilla. A call names its first key.
 *
 *   increment      afterwards the counter must have grown by the number of calls
 *   transfer       between a random account of the lower half and one of the upper half; their sum must stay
 *   transfer-txn   the same by the client: gets both at once, and commits if their versions are unchanged
 *   endless        each call must end with CALL_OVER_BUDGET
 *   table_NAME     a procedure of bench/table_app, without arguments. The client finds its first key
 *   any other      a procedure without arguments, whose keys begin with "queue/" */
#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

#include "callgen.h"
#include "flotilla/txn.h"

enum { ACCOUNTS = 100000, BALANCE = 1000000, FILL_BATCH = 200, TEXT_SIZE = 32 };
enum kind { INCREMENT, TRANSFER, TRANSFER_TXN, ENDLESS, OTHER, TABLE };

struct caller {
    struct load *load;
    struct flotilla *db;
    struct account {
        struct caller *caller;
        char key[TEXT_SIZE];
        uint64_t version;
        int64_t balance;
    } accounts[2];
    unsigned gets; /* that have not ended */
};

struct load {
    struct callgen *g;
    struct callgen_options options;
    enum kind kind;
    uint32_t ns;
    int64_t counter; /* before the first call */
    unsigned short random[3];
    struct flotilla *db[CALLGEN_CONNECTIONS_MAX];
    struct caller all[CALLGEN_CALLERS_MAX];
    struct flotilla_error e;
};

static void check(struct load *l, int rc)
{
    if (rc != FLOTILLA_OK)
        callgen_fail("%s: %s", flotilla_code_name(rc), l->e.message);
}

static int64_t number_of(struct flotilla_bytes value)
{
    char text[TEXT_SIZE] = "";
    if (value.len > 0)
        snprintf(text, sizeof text, "%.*s", (int)value.len, (const char *)value.data);
    return strtoll(text, NULL, 10);
}

/* Returns the sum of the values from `start` to `end`. */
static int64_t sum_of(struct load *l, const char *start, const char *end)
{
    struct flotilla_range range = { .start = FLOTILLA_TEXT(start), .end = FLOTILLA_TEXT(end) };
    struct flotilla_scan *scan;
    struct flotilla_row row;
    int64_t sum = 0;
    check(l, flotilla_scan(l->db[0], l->ns, &range, &scan, &l->e));
    while (flotilla_scan_next(scan, &row, &l->e))
        sum += number_of(row.value);
    check(l, l->e.code);
    flotilla_scan_close(scan);
    return sum;
}

static void account_key(char ret[TEXT_SIZE], long number)
{
    snprintf(ret, TEXT_SIZE, "account/%06ld", number);
}

static void fill_accounts(struct load *l)
{
    struct flotilla_batch *b = flotilla_batch_new();
    char key[TEXT_SIZE], balance[TEXT_SIZE];
    snprintf(balance, sizeof balance, "%d", BALANCE);
    for (long i = 1; i <= ACCOUNTS; i++) {
        account_key(key, i - 1);
        check(l, flotilla_batch_put(b, l->ns, FLOTILLA_TEXT(key), FLOTILLA_TEXT(balance)));
        if (i % FILL_BATCH == 0) {
            check(l, flotilla_batch_commit(l->db[0], b, &l->e));
            flotilla_batch_clear(b);
        }
    }
    flotilla_batch_free(b);
}

static void get_accounts(struct caller *c);

static void ended(void *user, const struct flotilla_result *r)
{
    struct caller *c = user;
    struct load *l = c->load;
    if (l->kind == TRANSFER_TXN && (r->code == FLOTILLA_CONFLICT || r->code == FLOTILLA_ABORTED))
        get_accounts(c);
    else if (r->code == (l->kind == ENDLESS ? FLOTILLA_CALL_OVER_BUDGET : FLOTILLA_OK))
        callgen_done(l->g, (unsigned)(c - l->all));
    else
        callgen_fail("%s: %s: %s", l->options.load, flotilla_code_name(r->code), r->message);
}

static void commit_transfer(struct caller *c)
{
    struct load *l = c->load;
    struct flotilla_txn *tx;
    char balance[TEXT_SIZE];
    check(l, flotilla_txn_begin(c->db, l->ns, &tx, &l->e));
    for (unsigned i = 0; i < 2; i++) {
        const struct account *a = &c->accounts[i];
        snprintf(balance, sizeof balance, "%" PRId64, a->balance + (i == 0 ? -1 : 1));
        check(l, flotilla_txn_check(tx, FLOTILLA_TEXT(a->key), FLOTILLA_CHECK_VERSION, a->version,
                                    FLOTILLA_NONE, &l->e));
        check(l, flotilla_txn_put(tx, FLOTILLA_TEXT(a->key), FLOTILLA_TEXT(balance), NULL, &l->e));
    }
    check(l, flotilla_txn_submit(tx, ended, c, &l->e));
    flotilla_txn_close(tx);
}

static void got_account(void *user, const struct flotilla_result *r)
{
    struct account *a = user;
    if (r->code != FLOTILLA_OK)
        callgen_fail("get: %s: %s", flotilla_code_name(r->code), r->message);
    a->version = r->version;
    a->balance = number_of(r->value);
    if (--a->caller->gets == 0)
        commit_transfer(a->caller);
}

static void get_accounts(struct caller *c)
{
    struct load *l = c->load;
    c->gets = 2;
    for (struct account *a = c->accounts; a < c->accounts + 2; a++) {
        struct flotilla_op op = { .kind = FLOTILLA_OP_CAS_GET,
                                  .ns = l->ns,
                                  .key = FLOTILLA_TEXT(a->key) };
        check(l, flotilla_submit(c->db, &op, got_account, a, &l->e));
    }
}

static void submit_call(struct caller *c, const char *home, struct flotilla_bytes arguments)
{
    struct load *l = c->load;
    struct flotilla_op op = { .kind = FLOTILLA_OP_CALL,
                              .ns = l->ns,
                              .procedure = l->options.load,
                              .key = FLOTILLA_TEXT(home),
                              .value = arguments };
    check(l, flotilla_submit(c->db, &op, ended, c, &l->e));
}

static void start(void *self, unsigned caller)
{
    struct load *l = self;
    struct caller *c = &l->all[caller];
    char arguments[3 * TEXT_SIZE];
    if (l->kind != TRANSFER && l->kind != TRANSFER_TXN) {
        submit_call(c,
                    l->kind == TABLE   ? ""
                    : l->kind == OTHER ? "queue/"
                                       : "counter",
                    FLOTILLA_NONE);
        return;
    }
    long from = nrand48(l->random) % ACCOUNTS, half = ACCOUNTS / 2;
    account_key(c->accounts[0].key, from);
    account_key(c->accounts[1].key, nrand48(l->random) % half + (from < half ? half : 0));
    if (l->kind == TRANSFER_TXN) {
        get_accounts(c);
        return;
    }
    /* in MessagePack: an array of two strings of 14 bytes */
    snprintf(arguments, sizeof arguments, "\x92\xae%s\xae%s", c->accounts[0].key,
             c->accounts[1].key);
    submit_call(c, c->accounts[0].key, FLOTILLA_TEXT(arguments));
}

static int process(void *self, unsigned connection, struct pollfd *p)
{
    struct flotilla *db = ((struct load *)self)->db[connection];
    flotilla_process(db);
    *p = (struct pollfd){ .fd = flotilla_fd(db), .events = flotilla_events(db) };
    return flotilla_timeout(db);
}

static void *open_load(struct callgen *g, const struct callgen_options *o)
{
    static const char *const names[] = { "increment", "transfer", "transfer-txn", "endless" };
    struct flotilla_options options = {
        .size = sizeof options, .endpoint = o->endpoint, .timeout_ms = 30000, .identity = "callgen"
    };
    struct load *l = calloc(1, sizeof *l);
    if (l == NULL)
        callgen_fail("out of memory");
    l->g = g;
    l->options = *o;
    l->random[0] = (unsigned short)getpid(); /* the keys of the last run would be in the caches */
    while (l->kind < OTHER && strcmp(o->load, names[l->kind]) != 0)
        l->kind++;
    if (strncmp(o->load, "table_", strlen("table_")) == 0)
        l->kind = TABLE;
    for (unsigned i = 0; i < o->connections; i++)
        check(l, flotilla_open(&options, &l->db[i], &l->e));
    check(l, flotilla_namespace_find(l->db[0], o->namespace, &l->ns, &l->e));
    for (struct caller *c = l->all; c < l->all + o->callers; c++)
        *c = (struct caller){ .load = l,
                              .db = l->db[(c - l->all) % o->connections],
                              .accounts = { { .caller = c }, { .caller = c } } };
    l->counter = sum_of(l, "counter", "counter/");
    if ((l->kind == TRANSFER || l->kind == TRANSFER_TXN) &&
        sum_of(l, "account/099999", "account0") == 0)
        fill_accounts(l);
    return l;
}

static void close_load(void *self, uint64_t calls)
{
    struct load *l = self;
    int64_t grown = sum_of(l, "counter", "counter/") - l->counter;
    if (grown != (l->kind == INCREMENT ? (int64_t)calls : 0))
        callgen_fail("%" PRIu64 " calls have added %" PRId64 " to the counter", calls, grown);
    if ((l->kind == TRANSFER || l->kind == TRANSFER_TXN) &&
        sum_of(l, "account/", "account0") != (int64_t)ACCOUNTS * BALANCE)
        callgen_fail("the transfers have changed the sum of the accounts");
    for (unsigned i = 0; i < l->options.connections; i++)
        flotilla_close(l->db[i]);
    free(l);
}

const struct callgen_system callgen_flotilla = { open_load, start, process, close_load };
