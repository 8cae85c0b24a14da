/* Merge functions of eventual namespaces: Lua functions that join two values of a key.
 *
 *   return function(a, b) ... return joined end                            a Lua file
 *   return { merge = function(a, b) ... end, examples = { 'value', ... } } the same, with values for the check
 *
 * A function runs in a sandbox with limits. It cannot set global variables, and gets the same random numbers in every
 * call. The result must not depend on the order in which values arrive, or on how many times one arrives.
 * script_merge_check() tests that. */
#pragma once

#include "base/buf.h"
#include "base/err.h"

enum { SCRIPT_MERGE_TEXT_MAX = 8 << 10 }; /* bytes of a function's file */

struct account;
struct script_merge;

/* Compiles the file's text, which is borrowed until script_merge_close(). ERR_SCRIPT: the file has an error;
 * ERR_BUDGET: it exceeds its limits. The message has the line. */
MUST_USE err_t script_merge_open(struct bytes text, struct account *account,
                                 struct script_merge **ret, struct err *e);
void script_merge_close(struct script_merge *m); /* NULL is allowed */
/* Calls the function, and appends its result to `ret`. Blocks. Only one thread at a time may use `m`. ERR_SCRIPT: the
 * function raises an error; ERR_BUDGET: it exceeds its limits. After an error `ret` is unchanged. */
MUST_USE err_t script_merge_values(struct script_merge *m, struct bytes a, struct bytes b,
                                   struct buf *ret, struct err *e);
/* Returns the examples of the file, one after the other: the length of each as u32, then its bytes. */
struct bytes script_merge_examples(const struct script_merge *m);
/* Returns how many instructions all calls have used together. */
uint64_t script_merge_instructions(const struct script_merge *m);

/* Checks a function with its examples, and with values that are generated from `seed`. A node stores merge(v, v)
 * instead of a written value v: this is the value's normal form. For values in normal form these laws must hold:
 *
 *   merge(a, a) == a     merge(a, b) == merge(b, a)     merge(merge(a, b), c) == merge(a, merge(b, c))
 *
 * The function must also be deterministic. Blocks for up to about two seconds.
 *
 *   ERR_FAILED_PRECONDITION   a law is broken, and the error text has a small counterexample; or the function raises an
 *                             error for one of its examples, or for all generated values
 *   ERR_SCRIPT                the file has an error
 *   ERR_BUDGET                the file exceeds its limits, or the function is too slow */
MUST_USE err_t script_merge_check(struct bytes text, uint64_t seed, struct err *e);

/* Finds a function of lua/eventual by its name, such as "max". `ret` is the text of its file. */
bool script_merge_find(const char *name, struct bytes *ret);
/* Appends the names of all functions of lua/eventual, separated by commas. */
void script_merge_names(struct buf *ret);
