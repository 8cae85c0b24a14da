/* Parameters whose names say their unit: max_bytes = "64KiB" is 65536, and wait_ms = "10m" is 600000.
 * lua/lib/units.lua does the same for scripts. */
#pragma once

#include "base/buf.h"

/* Parses a size if `name` ends with _bytes or _bytes_per_s, and a duration if it ends with _ms (units.h). For any other
 * name or text, returns false and leaves `ret` unchanged. */
bool amount_parse(struct bytes name, struct bytes text, double *ret);
/* Returns the end of an error message, which says how to write a value of this name; "" if it takes no unit. */
const char *amount_advice(struct bytes name);
