/* A shard function is a Lua function that decides in which bucket a key is, or in which shard an assertion is.
 *
 *   return function(key) return key:match('^[^/]*') end                            keys of a hash namespace
 *   return function(subject, predicate) return subject .. '\n' .. predicate end    assertions
 *
 * Keys with the same result are in one bucket, and assertions with the same result in one shard. Every node calls the
 * function, so it must always give the same result: it has no clock, and remembers no earlier call
 * (namespace_function.h). */
#pragma once

#include "base/buf.h"
#include "base/err.h"

enum {
    SCRIPT_SHARD_TEXT_MAX = 8 << 10, /* bytes of a function's file */
    SCRIPT_SHARD_RESULT_MAX = 16384, /* bytes that a function may return */
};

struct account;
struct script_shard;

/* Compiles `text`, which is borrowed until script_shard_close(). ERR_SCRIPT, ERR_BUDGET: the message has the line. */
MUST_USE err_t script_shard_open(struct bytes text, struct account *account,
                                 struct script_shard **ret, struct err *e);
void script_shard_close(struct script_shard *s); /* NULL is allowed */
/* Calls the function with a key, or with a subject and a predicate, and appends its result to `ret`. For a key
 * `second.data` is NULL. Blocks. Only one thread at a time may use `s`. ERR_SCRIPT: the function raises an error;
 * ERR_BUDGET: it exceeds its limits. After an error `ret` is unchanged. */
MUST_USE err_t script_shard_call(struct script_shard *s, struct bytes first, struct bytes second,
                                 struct buf *ret, struct err *e);

/* Checks that a shard function always gives the same result for the same input. Calls the function for inputs that are
 * made from a seed, in two Lua states and in different orders. `pairs`: the function gets subjects and predicates, not
 * keys. ERR_FAILED_PRECONDITION: the message has the input for which the function fails, or two different results for
 * one input. ERR_SCRIPT, ERR_BUDGET: the text cannot run. Blocks for up to about two seconds. */
MUST_USE err_t script_shard_check(struct bytes text, bool pairs, uint64_t seed, struct err *e);
