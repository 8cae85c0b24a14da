/* The keys of an app's table (docs/reference/tables.md, "Storage").
 *
 *      ('users', ...)            a row
 *      ('users.by_city', ...)    an index entry
 *      ('.tables', 'users')      the table's state
 *
 * A part of a key that is text, such as a name, is B0, the text, 00 01 (key_parts.h). */
#pragma once

#include "base/buf.h"

#define TABLE_KEYS_STATES "\xB0.tables\x00\x01\xB0" /* a table's name follows */

static inline bool table_keys_is_state(struct bytes key)
{
    return bytes_starts_with(key, bytes_from(TABLE_KEYS_STATES, sizeof TABLE_KEYS_STATES - 1));
}

/* Returns the name of the table that a key would belong to, or nothing. A name has neither a dot nor a zero byte. */
static inline struct bytes table_keys_name(struct bytes key)
{
    if (key.len == 0 || key.data[0] != 0xB0)
        return BYTES("");
    size_t start = table_keys_is_state(key) ? sizeof TABLE_KEYS_STATES - 1 : 1, end = start;
    while (end < key.len && key.data[end] != '.' && key.data[end] != 0)
        end++;
    return bytes_from(key.data + start, end - start);
}
