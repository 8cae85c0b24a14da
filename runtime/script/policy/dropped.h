/* Finds text in a script that Lua accepts, and then ignores: one half of what its author has written has no effect. */
#pragma once

#include "base/buf.h"
#include "base/err.h"

/* Returns ERR_SCRIPT, with `file` and the line, for one of these:
 *
 *   { prefix = 'a', prefix = 'b' }           a field that one table constructor sets twice
 *   local rule = { a = 1 }  rule.a = 2       the same, if nothing else has used the table meanwhile
 *   { prefix = 'a' or 'b' }                  `and` or `or` after a text or a table, which is always true
 *
 * Any text is allowed. If it does not compile, the result means nothing. */
MUST_USE err_t script_dropped_find(struct bytes text, const char *file, struct err *e);
