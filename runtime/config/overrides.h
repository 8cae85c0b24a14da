/* Options from environment variables and flags. One rule gives their names:
 *
 *   log.level     FLOTILLA_LOG_LEVEL=debug     --log-level debug
 *
 * A flag wins over a variable, and a variable over the file. */
#pragma once

#include "config/load.h"
#include "schema_check.h"

/* Puts the variables and flags of `sources` into `given`, the table of a config file, and records their names in the
 * map report->origins. Reports unknown flags, and tables that are not Lua. Unknown variables are mistakes with
 * init.if_safe; otherwise they get a line in `warnings`. */
void config_overrides_apply(const struct value *schema, const struct config_sources *sources,
                            struct value *given, struct config_report *report,
                            struct buf *warnings);
