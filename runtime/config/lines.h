/* Finds the line of each option in a config file, for error messages.
 *
 *      1  return {                          limits                 line 3
 *      2    address = '127.0.0.1:7700',     limits.frame_max       line 4
 *      3    limits = {
 *      4      frame_max = '16MiB' },
 *      5    stores = { { id = 1 } } }       stores[1].id           line 5
 *
 * Lua returns a table without line numbers, and with only the last value of a key that is set twice. So a scanner reads
 * the text again. It understands only strings, comments and nested tables. If the file sets an option in another way,
 * error messages about the option have no line number. */
#pragma once

#include <stdint.h>

#include "base/buf.h"

enum {
    CONFIG_NAME_MAX = 128,   /* bytes of a dotted path, with the NUL */
    CONFIG_LINES_MAX = 4096, /* options whose lines are kept */
    CONFIG_DEPTH_MAX = 16,   /* levels of nested tables */
};

struct config_line {
    char path[CONFIG_NAME_MAX];
    uint32_t line;
    /* line where the same key of the same table was set before; 0: it was not */
    uint32_t earlier_line;
};
struct config_lines {
    struct config_line *items;
    size_t count, cap;
};

/* Finds the options in the table that the file returns: each `name =`, each `['name'] =`, and each table in a list.
 * Skips what it does not understand, so it cannot fail. The caller frees the result with config_lines_free(). */
void config_lines_scan(struct config_lines *ret, struct bytes text);
/* Returns the line of the last setting of `path`; 0: it was not found. */
uint32_t config_lines_find(const struct config_lines *lines, const char *path);
void config_lines_free(struct config_lines *lines); /* {0} is allowed */
