/* Histories: the operations of clients on registers, their answers and times.
 *
 *   client 1   put(k, "a") |--------| ok
 *   client 2         get(k)   |--------------| "a"
 *   client 3   put(k, "b")        |------------ ...      undetermined: it may take effect at any later time, or never
 *              -----------------------------------------> time
 *
 * A history is append-only and has no clock: times are arguments, in any unit. The same function calls give the same
 * history.
 *
 * There are two key spaces, as in a strong namespace: raw (put, delete, get; also append, and swap, which compares
 * values) and versioned (cas, cas_delete, cas_get). Each key has one register in each key space. Every register begins
 * absent, with version 0. If a raw key already has a value, begin the history with a put of this value.
 *
 * If a client gets no answer, or an error after which the write may have happened, it ends the operation with
 * HISTORY_UNDETERMINED or not at all. HISTORY_FAILED means that nothing happened and never will. Reads that are not
 * linearizable (stale, local) do not belong in a history. */
#pragma once

#include "base/buf.h"

enum history_kind {
    HISTORY_PUT,    /* writes `value` */
    HISTORY_DELETE, /* also succeeds on an absent key */
    HISTORY_GET,    /* OK with a value, or NOT_FOUND */
    HISTORY_APPEND, /* appends `value` to the current value; an absent key counts as empty */
    /* writes `value` if the current value is `wanted`; else CONFLICT, perhaps with the current value */
    HISTORY_SWAP,
    /* writes `value` if `expected` is the current version (0: if the key is absent); else CONFLICT */
    HISTORY_CAS,
    /* deletes a key; if `conditional` is set, only at version `expected`: OK, CONFLICT or NOT_FOUND. The tombstone has
     * a new version. */
    HISTORY_CAS_DELETE,
    HISTORY_CAS_GET, /* NOT_FOUND, or OK with the version, the value or both */
    HISTORY_KINDS,
};

enum history_outcome {
    HISTORY_PENDING,      /* not ended; at the end of the history the same as UNDETERMINED */
    HISTORY_UNDETERMINED, /* timeout, lost connection, ERR_UNDETERMINED */
    HISTORY_FAILED,       /* certainly without effect: the checker ignores it */
    HISTORY_OK,
    HISTORY_CONFLICT,
    HISTORY_NOT_FOUND,
    HISTORY_OUTCOMES,
};

#define HISTORY_TIME_MAX (UINT64_MAX - 1)

struct history_call { /* the history copies the bytes */
    uint64_t client, at;
    enum history_kind kind;
    struct bytes key, value, wanted;
    uint64_t expected;
    bool conditional;
};

/* The answer to an operation. The checker compares a value or version only if the answer has one. */
struct history_answer {
    uint64_t at;
    enum history_outcome outcome;
    bool has_value, has_version;
    struct bytes value;
    /* after a successful write the new version, else the current one, which may be a tombstone's */
    uint64_t version;
    bool absent; /* CONFLICT because the key is absent: `version` is that of its tombstone, or 0 */
};

struct history;

struct history *history_new(void);
void history_free(struct history *h); /* NULL is allowed */

/* history_begin_call() records a call, before its request is sent, and returns the operation's number (0, 1, 2, ...).
 * history_end_call() records the answer after it has arrived. Call them in the order of the events. If `at` is not
 * greater than the last recorded time, they record that time plus 1, so events with equal times keep their order. Both
 * functions assert that their arguments are valid: see history_check_call() and history_check_answer(). An operation
 * must not end twice. */
size_t history_begin_call(struct history *h, const struct history_call *call);
void history_end_call(struct history *h, size_t number, const struct history_answer *answer);

/* Adds an operation: its call and its answer at once. Operations may be added in any order. If the call time of one
 * operation equals the return time of another, the two are concurrent. `answer` is NULL for an operation that never
 * ended. Returns the operation's number. Asserts that the call and the answer are valid, and that the operation does
 * not end before it begins. */
size_t history_add(struct history *h, const struct history_call *call,
                   const struct history_answer *answer);

size_t history_count(const struct history *h);

/* Return ERR_INVALID_ARGUMENT if the call is malformed, or if no register could give this answer to it. */
MUST_USE err_t history_check_call(const struct history_call *call, struct err *e);
MUST_USE err_t history_check_answer(const struct history_call *call,
                                    const struct history_answer *answer, struct err *e);

/* Write and read JSON lines, one operation in each line (README.md). Writing appends to `ret`; on ERR_NOMEM `ret` is
 * unchanged. Reading adds to `h`. It stops at an invalid line (ERR_INVALID_ARGUMENT, ERR_TOO_LARGE), whose number is in
 * `e`, and keeps the operations of the lines before it. */
MUST_USE err_t history_write(const struct history *h, struct buf *ret);
MUST_USE err_t history_read(struct bytes text, struct history *h, struct err *e);
