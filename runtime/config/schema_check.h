/* Checks the table that a config file has returned against config/schema.lua, and adds the defaults.
 *
 *      schema (list of options)  +  given (map)   ->   a map with every option, in the schema's order
 *
 *      { name = 'idle_ms', type = 'duration',          idle_ms = '5m'     ->   u64 300000
 *        default = '1m', min = '1s' }
 *
 * All mistakes of a file are reported at once, each in one line: `file:line: option: what is wrong; what to write`. */
#pragma once

#include "base/buf.h"
#include "base/value.h"
#include "lines.h"

struct config_report {
    const char *file;                 /* name of the file in messages */
    const struct config_lines *lines; /* lines of the options; NULL is allowed */
    struct value *origins; /* option -> the variable or flag that has set it; NULL is allowed */
    struct buf text;       /* one line for each mistake; the caller frees it */
    unsigned count;        /* number of mistakes */
};

/* Reports a mistake in option `path`, such as "limits.frame_max"; "": in the file as a whole. */
void config_report_add(struct config_report *report, const char *path, const char *fmt, ...)
    PRINTF_LIKE(3, 4);

/* Sets `ret` to a limit of the option, in the option's unit. `key`: "min" or "max". False: it has no such limit. */
bool config_schema_bound(const struct value *option, const char *key, uint64_t *ret);

/* Checks `given`, and sets `ret` to a tree with every option. Sizes, durations and integers are of the kind VALUE_U64:
 * sizes in bytes, durations in the unit at the end of the option's name. Texts are VALUE_BYTES. The caller frees the
 * tree with value_free(). ERR_INVALID_ARGUMENT: `e` has the first mistake, and the report has all of them. */
MUST_USE err_t config_schema_check(const struct value *schema, const struct value *given,
                                   struct config_report *report, struct value **ret, struct err *e);
