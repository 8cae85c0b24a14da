#include "history_int.h"

#include <assert.h>
#include <inttypes.h>

#include "base/hex.h"
#include "base/must.h"

const char *const history_kind_names[HISTORY_KINDS] = {
    [HISTORY_PUT] = "put",
    [HISTORY_DELETE] = "delete",
    [HISTORY_GET] = "get",
    [HISTORY_APPEND] = "append",
    [HISTORY_SWAP] = "swap",
    [HISTORY_CAS] = "cas",
    [HISTORY_CAS_DELETE] = "cas_delete",
    [HISTORY_CAS_GET] = "cas_get",
};
const char *const history_outcome_names[HISTORY_OUTCOMES] = {
    [HISTORY_PENDING] = "pending",   [HISTORY_UNDETERMINED] = "undetermined",
    [HISTORY_FAILED] = "failed",     [HISTORY_OK] = "ok",
    [HISTORY_CONFLICT] = "conflict", [HISTORY_NOT_FOUND] = "not_found",
};

struct history *history_new(void)
{
    struct history *h = must_calloc(1, sizeof *h);
    texts_init(&h->texts);
    return h;
}

void history_free(struct history *h)
{
    if (h == NULL)
        return;
    texts_free(&h->texts);
    free(h->ops);
    free(h);
}

size_t history_count(const struct history *h)
{
    return h->count;
}

/* ---- Valid calls and answers --------------------------------------------------------------- */

#define BIT(outcome) (1u << (outcome))

/* The possible outcomes of each kind of operation, besides FAILED and UNDETERMINED. */
static const unsigned possible_answers[HISTORY_KINDS] = {
    [HISTORY_PUT] = BIT(HISTORY_OK),
    [HISTORY_DELETE] = BIT(HISTORY_OK),
    [HISTORY_GET] = BIT(HISTORY_OK) | BIT(HISTORY_NOT_FOUND),
    [HISTORY_APPEND] = BIT(HISTORY_OK),
    [HISTORY_SWAP] = BIT(HISTORY_OK) | BIT(HISTORY_CONFLICT),
    [HISTORY_CAS] = BIT(HISTORY_OK) | BIT(HISTORY_CONFLICT),
    [HISTORY_CAS_DELETE] = BIT(HISTORY_OK) | BIT(HISTORY_CONFLICT) | BIT(HISTORY_NOT_FOUND),
    [HISTORY_CAS_GET] = BIT(HISTORY_OK) | BIT(HISTORY_NOT_FOUND),
};

/* Returns true if operations of this kind have a value to write. */
static bool kind_has_value(enum history_kind kind)
{
    return kind == HISTORY_PUT || kind == HISTORY_APPEND || kind == HISTORY_SWAP ||
           kind == HISTORY_CAS;
}

err_t history_check_call(const struct history_call *call, struct err *e)
{
    if ((unsigned)call->kind >= HISTORY_KINDS)
        return err_set(e, ERR_INVALID_ARGUMENT, "unknown kind of operation: %d", call->kind);
    const char *name = history_kind_names[call->kind];
    if (call->at > HISTORY_TIME_MAX)
        return err_set(e, ERR_INVALID_ARGUMENT, "%s: the time is too large", name);
    if (call->value.len > 0 && !kind_has_value(call->kind))
        return err_set(e, ERR_INVALID_ARGUMENT, "%s takes no value", name);
    if (call->wanted.len > 0 && call->kind != HISTORY_SWAP)
        return err_set(e, ERR_INVALID_ARGUMENT, "%s compares no value", name);
    if (call->expected != 0 && call->kind != HISTORY_CAS &&
        !(call->kind == HISTORY_CAS_DELETE && call->conditional))
        return err_set(e, ERR_INVALID_ARGUMENT, "%s compares no version", name);
    return ERR_OK;
}

/* Returns true if an answer with this outcome may have a value. The outcome must be possible for this kind. */
static bool may_see_value(enum history_kind kind, enum history_outcome outcome)
{
    return outcome == HISTORY_CONFLICT ||
           (outcome == HISTORY_OK && (kind == HISTORY_GET || kind == HISTORY_CAS_GET));
}

err_t history_check_answer(const struct history_call *call, const struct history_answer *a,
                           struct err *e)
{
    const char *name = history_kind_names[call->kind];
    if (a->outcome == HISTORY_PENDING || (unsigned)a->outcome >= HISTORY_OUTCOMES)
        return err_set(e, ERR_INVALID_ARGUMENT, "%s: unknown outcome %d", name, a->outcome);
    const char *outcome = history_outcome_names[a->outcome];
    bool answered = history_is_answered(a->outcome);
    if (a->at > HISTORY_TIME_MAX)
        return err_set(e, ERR_INVALID_ARGUMENT, "%s, %s: the time is too large", name, outcome);
    if (a->outcome == HISTORY_CONFLICT && call->kind == HISTORY_CAS_DELETE && !call->conditional)
        return err_set(e, ERR_INVALID_ARGUMENT, "cas_delete without \"expected\" has no conflicts");
    if (answered && (possible_answers[call->kind] & BIT(a->outcome)) == 0)
        return err_set(e, ERR_INVALID_ARGUMENT, "%s cannot have the outcome %s", name, outcome);
    if (a->has_value && !may_see_value(call->kind, a->outcome))
        return err_set(e, ERR_INVALID_ARGUMENT, "%s, %s: has no value", name, outcome);
    if (a->has_version && (!answered || !history_is_versioned(call->kind)))
        return err_set(e, ERR_INVALID_ARGUMENT, "%s, %s: has no version", name, outcome);
    if (a->absent && (a->outcome != HISTORY_CONFLICT || !a->has_version))
        return err_set(e, ERR_INVALID_ARGUMENT,
                       "%s, %s: \"absent\" needs a conflict with a version", name, outcome);
    if (a->absent && a->has_value)
        return err_set(e, ERR_INVALID_ARGUMENT, "%s, %s: \"absent\" excludes a value", name,
                       outcome);
    if (a->outcome == HISTORY_OK && call->kind == HISTORY_GET && !a->has_value)
        return err_set(e, ERR_INVALID_ARGUMENT, "get, ok: the value is missing");
    if (a->outcome == HISTORY_OK && call->kind == HISTORY_CAS_GET && !a->has_value &&
        !a->has_version)
        return err_set(e, ERR_INVALID_ARGUMENT, "cas_get, ok: the value or version is missing");
    return ERR_OK;
}

/* ---- Recording ----------------------------------------------------------------------------- */

static struct history_op *add_op(struct history *h, const struct history_call *call)
{
    struct err e = { 0 };
    err_t rc = history_check_call(call, &e);
    assert(rc == ERR_OK);
    (void)rc;
    must_grow(h->ops, h->cap, h->count + 1);
    struct history_op *op = &h->ops[h->count++];
    *op = (struct history_op){ .client = call->client,
                               .call = call->at,
                               .kind = (uint8_t)call->kind,
                               .expected = call->expected,
                               .conditional = call->conditional,
                               .key = texts_add(&h->texts, call->key) };
    if (kind_has_value(call->kind))
        op->value = texts_add(&h->texts, call->value);
    if (call->kind == HISTORY_SWAP)
        op->wanted = texts_add(&h->texts, call->wanted);
    return op;
}

/* Records the answer, but with the time `at` instead of `a->at`. */
static void end_op(struct history *h, struct history_op *op, const struct history_answer *a,
                   uint64_t at)
{
    struct err e = { 0 };
    struct history_call asked = { .kind = op->kind, .conditional = op->conditional };
    err_t rc = history_check_answer(&asked, a, &e);
    assert(rc == ERR_OK && op->outcome == HISTORY_PENDING && op->call <= at);
    (void)rc;
    op->ret = at;
    op->outcome = (uint8_t)a->outcome;
    op->has_version = a->has_version;
    op->version = a->version;
    op->absent = a->absent;
    if (a->has_value)
        op->saw = texts_add(&h->texts, a->value);
}

/* Returns the time to record for a new event, and stores it in `h->last`. It is `at`, or `h->last` + 1 if an event at
 * or after `at` is already recorded. */
static uint64_t next_time(struct history *h, uint64_t at)
{
    h->last = h->count > 0 && at <= h->last ? h->last + 1 : at;
    assert(h->last <= HISTORY_TIME_MAX);
    return h->last;
}

size_t history_begin_call(struct history *h, const struct history_call *call)
{
    uint64_t at = next_time(h, call->at);
    add_op(h, call)->call = at;
    return h->count - 1;
}

void history_end_call(struct history *h, size_t number, const struct history_answer *answer)
{
    assert(number < h->count);
    end_op(h, &h->ops[number], answer, next_time(h, answer->at));
}

size_t history_add(struct history *h, const struct history_call *call,
                   const struct history_answer *answer)
{
    struct history_op *op = add_op(h, call);
    if (answer != NULL)
        end_op(h, op, answer, answer->at);
    uint64_t last_event_time = answer != NULL ? answer->at : call->at;
    if (last_event_time > h->last)
        h->last = last_event_time;
    return h->count - 1;
}

/* ---- Readable text ------------------------------------------------------------------------- */

enum { SHOWN_MAX = 24 }; /* bytes of a key or value */

static bool is_printable(struct bytes b)
{
    for (size_t i = 0; i < b.len; i++)
        if (b.data[i] < 0x20 || b.data[i] > 0x7E)
            return false;
    return true;
}

void history_print_bytes(struct bytes b, struct buf *out)
{
    struct bytes shown = { b.data, b.len <= SHOWN_MAX ? b.len : SHOWN_MAX };
    if (is_printable(shown)) {
        must_printf(out, "\"%.*s\"", (int)shown.len, (const char *)shown.data);
    } else {
        must_printf(out, "x'");
        must(hex_encode(shown, out));
        must_printf(out, "'");
    }
    if (b.len > shown.len)
        must_printf(out, "... (%zu bytes)", b.len);
}

static void print_text(const struct history *h, uint32_t id, struct buf *out)
{
    history_print_bytes(texts_get(&h->texts, id), out);
}

void history_print_call(const struct history *h, const struct history_op *op, struct buf *out)
{
    must_printf(out, "%s(", history_kind_names[op->kind]);
    if (op->kind == HISTORY_CAS || (op->kind == HISTORY_CAS_DELETE && op->conditional))
        must_printf(out, "expected %" PRIu64 "%s", op->expected, op->value != 0 ? ", " : "");
    if (op->wanted != 0) {
        print_text(h, op->wanted, out);
        must_printf(out, ", ");
    }
    if (op->value != 0)
        print_text(h, op->value, out);
    must_printf(out, ")");
}

void history_print_answer(const struct history *h, const struct history_op *op, struct buf *out)
{
    must_printf(out, "%s", history_outcome_names[op->outcome]);
    if (op->has_version)
        must_printf(out, ", version %" PRIu64 "%s", op->version, op->absent ? " (absent)" : "");
    if (op->saw != 0) {
        must_printf(out, ", ");
        print_text(h, op->saw, out);
    }
}
