/* Prepares results of the node for people. Programs get the values as they are. */
#pragma once

#include "base/value.h"

/* Sets `ret`, which must be nil, to a copy of `v` for a terminal:
 *
 *   start_key = "\0\0\0\1k5"               1:k5
 *   available_bytes = 1503238553           in a table: 1.4 GiB in the column `available`
 *   labels = { zone = "a", host = "r7" }   in a table: zone=a host=r7
 *
 * In a table, the most useful columns come first, and a column that is empty in all rows is left out. */
void script_readable(const struct value *v, struct value *ret);
