/* A correct register and random clients, which produce histories for the tests of the checker. The register executes
 * operations and records what they return. It shares no code with the checker's own model of a register (model.c). */
#pragma once

#include <assert.h>

#include "base/prng.h"
#include "base/test.h"
#include "sim_check/linear.h"

enum { FIXTURE_TEXT = 40 };

/* An operation: the fields of history_call and history_answer. */
struct fixture_op {
    unsigned client, key;
    enum history_kind kind;
    uint64_t expected;
    bool conditional;
    char value[FIXTURE_TEXT], wanted[FIXTURE_TEXT];
    uint64_t call, ret;
    enum history_outcome outcome; /* PENDING: never ended */
    bool has_version, absent, has_saw;
    uint64_t version;
    char saw[FIXTURE_TEXT];
};

/* ---- Register ------------------------------------------------------------------------------ */

struct fixture_register {
    uint64_t version;
    bool exists;
    char text[FIXTURE_TEXT];
};

/* Sets the outcome, and removes the version and the value from the answer. */
static inline void fixture_set_outcome(struct fixture_op *op, enum history_outcome outcome)
{
    op->outcome = outcome;
    op->has_version = op->absent = op->has_saw = false;
    op->version = 0;
    op->saw[0] = '\0';
}

/* Puts the register's version into the answer, if the operation is a versioned one. */
static inline void fixture_answer_version(struct fixture_op *op, const struct fixture_register *r)
{
    op->has_version = op->kind >= HISTORY_CAS;
    op->version = op->has_version ? r->version : 0;
    op->absent = op->outcome == HISTORY_CONFLICT && op->has_version && !r->exists;
    op->has_saw = false;
}

static inline void fixture_answer_version_and_value(struct fixture_op *op,
                                                    const struct fixture_register *r)
{
    fixture_answer_version(op, r);
    op->has_saw = r->exists;
    if (op->has_saw)
        strcpy(op->saw, r->text);
}

/* Writes the text, or deletes the value if `text` is NULL. */
static inline void fixture_write(struct fixture_register *r, const char *text)
{
    r->exists = text != NULL;
    if (text != NULL && text != r->text)
        snprintf(r->text, sizeof r->text, "%s", text);
}

/* fixture_execute() for put, delete, get, append and swap. */
static inline void fixture_execute_raw(struct fixture_register *r, struct fixture_op *op)
{
    fixture_set_outcome(op, HISTORY_OK);
    if (op->kind == HISTORY_PUT || op->kind == HISTORY_DELETE) {
        fixture_write(r, op->kind == HISTORY_PUT ? op->value : NULL);
    } else if (op->kind == HISTORY_GET) {
        op->outcome = r->exists ? HISTORY_OK : HISTORY_NOT_FOUND;
        fixture_answer_version_and_value(op, r);
    } else if (op->kind == HISTORY_APPEND) {
        char whole[2 * FIXTURE_TEXT];
        int len = snprintf(whole, sizeof whole, "%s%s", r->exists ? r->text : "", op->value);
        assert(len < FIXTURE_TEXT);
        fixture_write(r, whole);
    } else if (r->exists && strcmp(r->text, op->wanted) == 0) { /* a swap */
        fixture_write(r, op->value);
    } else {
        op->outcome = HISTORY_CONFLICT;
        fixture_answer_version_and_value(op, r);
    }
}

/* fixture_execute() for cas, cas_delete and cas_get. */
static inline void fixture_execute_versioned(struct fixture_register *r, struct fixture_op *op)
{
    bool match = r->exists ? op->expected == r->version : op->expected == 0;
    fixture_set_outcome(op, HISTORY_OK);
    if (op->kind == HISTORY_CAS_GET) {
        op->outcome = r->exists ? HISTORY_OK : HISTORY_NOT_FOUND;
        fixture_answer_version_and_value(op, r);
        return;
    }
    if (op->kind == HISTORY_CAS_DELETE && !r->exists) {
        op->outcome = HISTORY_NOT_FOUND;
        fixture_answer_version(op, r);
        return;
    }
    if ((op->kind == HISTORY_CAS || op->conditional) && !match) {
        op->outcome = HISTORY_CONFLICT;
        fixture_answer_version_and_value(op, r);
        return;
    }
    r->version++;
    fixture_write(r, op->kind == HISTORY_CAS ? op->value : NULL);
    fixture_answer_version(op, r);
}

/* Executes the operation and fills its answer. */
static inline void fixture_execute(struct fixture_register *r, struct fixture_op *op)
{
    if (op->kind >= HISTORY_CAS)
        fixture_execute_versioned(r, op);
    else
        fixture_execute_raw(r, op);
}

/* ---- Clients ------------------------------------------------------------------------------- */

/* Which kinds of operations a history has: see fixture_random_kind(). */
enum fixture_family {
    FIXTURE_PLAIN,
    FIXTURE_SWAP,
    FIXTURE_APPEND,
    FIXTURE_VERSIONED,
    FIXTURE_FAMILIES
};

struct fixture_plan {
    uint64_t seed;
    enum fixture_family family;
    unsigned ops, clients, keys;
    unsigned values;     /* number of different values; 0: every write has its own */
    unsigned lost;       /* permille of operations that end undetermined, or do not end */
    unsigned failed;     /* permille of operations that fail */
    unsigned incomplete; /* permille of versioned operations whose answer omits the version */
    bool equal_times;    /* several events may have the same time */
};

struct fixture {
    struct fixture_plan plan;
    struct prng prng;
    struct fixture_register *registers;
    struct fixture_op *ops;
    unsigned count;
    uint64_t now;
};

/* Stages of a client. IDLE: it has no operation. BEGUN: it has called one. EXECUTED: the register has executed the
 * operation or skipped it, and only the return is still to be recorded. */
enum fixture_stage { FIXTURE_IDLE, FIXTURE_BEGUN, FIXTURE_EXECUTED };
enum fixture_fate { FIXTURE_ANSWERED, FIXTURE_LOST, FIXTURE_FAILED };

struct fixture_client {
    enum fixture_stage stage;
    enum fixture_fate fate;
    unsigned op;
};

static inline void fixture_random_value(struct fixture *f, char *out)
{
    if (f->plan.values > 0)
        snprintf(out, FIXTURE_TEXT, "%c", (char)('a' + prng_below(&f->prng, f->plan.values)));
    else
        snprintf(out, FIXTURE_TEXT, "v%u", f->count);
}

static inline enum history_kind fixture_random_kind(struct fixture *f)
{
    static const enum history_kind kinds[FIXTURE_FAMILIES][10] = {
        { HISTORY_PUT, HISTORY_PUT, HISTORY_PUT, HISTORY_PUT, HISTORY_GET, HISTORY_GET, HISTORY_GET,
          HISTORY_GET, HISTORY_GET, HISTORY_DELETE },
        { HISTORY_PUT, HISTORY_PUT, HISTORY_GET, HISTORY_GET, HISTORY_GET, HISTORY_SWAP,
          HISTORY_SWAP, HISTORY_SWAP, HISTORY_SWAP, HISTORY_DELETE },
        { HISTORY_PUT, HISTORY_APPEND, HISTORY_APPEND, HISTORY_APPEND, HISTORY_GET, HISTORY_GET,
          HISTORY_GET, HISTORY_GET, HISTORY_GET, HISTORY_DELETE },
        { HISTORY_CAS, HISTORY_CAS, HISTORY_CAS, HISTORY_CAS, HISTORY_CAS, HISTORY_CAS_GET,
          HISTORY_CAS_GET, HISTORY_CAS_GET, HISTORY_CAS_DELETE, HISTORY_CAS_DELETE },
    };
    return kinds[f->plan.family][prng_below(&f->prng, 10)];
}

/* Draws the client's next operation and records its call. */
static inline void fixture_begin(struct fixture *f, struct fixture_client *c, unsigned client)
{
    struct prng *p = &f->prng;
    struct fixture_op *op = &f->ops[f->count];
    *op = (struct fixture_op){ .client = client,
                               .key = (unsigned)prng_below(p, f->plan.keys),
                               .kind = fixture_random_kind(f),
                               .call = f->now };
    const struct fixture_register *r = &f->registers[op->key];
    /* true for the kinds that write a value: put, append, swap and cas */
    if (op->kind != HISTORY_GET && op->kind != HISTORY_DELETE && op->kind < HISTORY_CAS_DELETE)
        fixture_random_value(f, op->value);
    if (op->kind == HISTORY_SWAP)
        fixture_random_value(f, op->wanted);
    if (op->kind == HISTORY_SWAP && r->exists && prng_chance(p, 1, 2))
        strcpy(op->wanted, r->text);
    op->conditional = op->kind == HISTORY_CAS_DELETE && prng_chance(p, 2, 3);
    if (op->kind == HISTORY_CAS || op->conditional) /* usually the current version */
        op->expected = prng_chance(p, 3, 4) ? (r->exists ? r->version : 0) : prng_below(p, 4);
    uint64_t fate = prng_below(p, 1000);
    c->fate = fate < f->plan.lost                    ? FIXTURE_LOST
              : fate < f->plan.lost + f->plan.failed ? FIXTURE_FAILED
                                                     : FIXTURE_ANSWERED;
    c->stage = FIXTURE_BEGUN;
    c->op = f->count++;
}

/* Records the return of the client's operation. The answer may be lost or incomplete. */
static inline void fixture_end(struct fixture *f, struct fixture_client *c)
{
    struct fixture_op *op = &f->ops[c->op];
    op->ret = f->now;
    if (c->fate == FIXTURE_LOST)
        fixture_set_outcome(op,
                            prng_chance(&f->prng, 1, 2) ? HISTORY_UNDETERMINED : HISTORY_PENDING);
    else if (c->fate == FIXTURE_FAILED)
        fixture_set_outcome(op, HISTORY_FAILED);
    else if (prng_below(&f->prng, 1000) < f->plan.incomplete && op->kind >= HISTORY_CAS) {
        /* an incomplete answer: it loses its version, and keeps its value if it has one */
        bool keeps_value =
            op->has_saw && (op->outcome == HISTORY_CONFLICT || prng_chance(&f->prng, 1, 2));
        op->has_version = op->absent = false;
        op->version = 0;
        op->has_saw = op->outcome == HISTORY_OK ? op->has_saw : keeps_value;
    }
    c->stage = FIXTURE_IDLE;
}

/* Does the next step of a client: call, execution or return. An operation whose answer is lost takes effect in its
 * execution step, later, or never. `pending` lists the operations that are to take effect later. Each step of any
 * client may execute one of them. */
static inline void fixture_step(struct fixture *f, struct fixture_client *c, unsigned client,
                                unsigned *pending, unsigned *pending_count)
{
    struct prng *p = &f->prng;
    if (!f->plan.equal_times || prng_chance(p, 1, 2))
        f->now += 1 + prng_below(p, 3);
    if (*pending_count > 0 && prng_chance(p, 1, 8)) {
        unsigned at = (unsigned)prng_below(p, *pending_count);
        struct fixture_op late = f->ops[pending[at]]; /* a copy: its answer is not recorded */
        fixture_execute(&f->registers[late.key], &late);
        pending[at] = pending[--*pending_count];
    }
    if (c->stage == FIXTURE_IDLE && f->count < f->plan.ops) {
        fixture_begin(f, c, client);
    } else if (c->stage == FIXTURE_BEGUN) {
        struct fixture_op *op = &f->ops[c->op];
        if (c->fate == FIXTURE_ANSWERED || (c->fate == FIXTURE_LOST && prng_chance(p, 1, 3)))
            fixture_execute(&f->registers[op->key], op);
        else if (c->fate == FIXTURE_LOST && prng_chance(p, 1, 2))
            pending[(*pending_count)++] = c->op;
        c->stage = FIXTURE_EXECUTED;
    } else if (c->stage == FIXTURE_EXECUTED) {
        fixture_end(f, c);
    }
}

/* Runs random clients with the settings in `plan`, until they have done `plan->ops` operations. Free the result with
 * fixture_free(). */
static inline void fixture_run(struct fixture *f, const struct fixture_plan *plan)
{
    *f = (struct fixture){ .plan = *plan, .now = 10 };
    prng_seed(&f->prng, plan->seed);
    f->registers = calloc(plan->keys, sizeof *f->registers);
    f->ops = calloc(plan->ops + 1, sizeof *f->ops);
    struct fixture_client *clients = calloc(plan->clients, sizeof *clients);
    unsigned *pending = calloc(plan->ops, sizeof *pending), pending_count = 0;
    CHECK(f->registers != NULL && f->ops != NULL && clients != NULL && pending != NULL);
    /* number of clients with an unfinished operation; counted only after all operations have begun */
    unsigned busy = 1;
    while (f->count < plan->ops || busy > 0) {
        unsigned client = (unsigned)prng_below(&f->prng, plan->clients);
        fixture_step(f, &clients[client], client, pending, &pending_count);
        busy = 0;
        for (unsigned i = 0; f->count == plan->ops && i < plan->clients; i++)
            busy += clients[i].stage != FIXTURE_IDLE;
    }
    free(clients);
    free(pending);
}

static inline void fixture_free(struct fixture *f)
{
    free(f->registers);
    free(f->ops);
}

static inline void fixture_add(struct history *h, const struct fixture_op *op)
{
    char key[16];
    snprintf(key, sizeof key, "k%u", op->key);
    struct history_call call = { .client = op->client,
                                 .at = op->call,
                                 .kind = op->kind,
                                 .key = BYTES(key),
                                 .value = BYTES(op->value),
                                 .wanted = BYTES(op->wanted),
                                 .expected = op->expected,
                                 .conditional = op->conditional };
    struct history_answer answer = { .at = op->ret,
                                     .outcome = op->outcome,
                                     .has_value = op->has_saw,
                                     .has_version = op->has_version,
                                     .value = BYTES(op->saw),
                                     .version = op->version,
                                     .absent = op->absent };
    history_add(h, &call, op->outcome == HISTORY_PENDING ? NULL : &answer);
}

/* Returns a history of all operations. Free it with history_free(). */
static inline struct history *fixture_history(const struct fixture *f)
{
    struct history *h = history_new();
    for (unsigned i = 0; i < f->count; i++)
        fixture_add(h, &f->ops[i]);
    return h;
}
