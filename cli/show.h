/* Results on standard output: tables for people, JSON and Lua for programs, raw for the shell.
 *
 *     table   key   value         json   [{"key":"a","value":"1"},      lua   { { key = "a", value = "1" },
 *             a     1                     {"key":"b","value":"2"}]             { key = "b", value = "2" } }
 *             b     2             raw    a<TAB>1<NEWLINE>b<TAB>2<NEWLINE>, bytes as they are
 *
 * In JSON, bytes that are no UTF-8 become {"base64": "..."}; numbers above 2^53 become text. */
#pragma once

#include "base/value.h"
#include "cli.h"
#include "text.h"

/* Prints a result in the format cli->format. As a table, a list of maps has one line for each map, and a single map has
 * one line for each field. */
void show(struct cli *cli, const struct value *v);

/* Prints the result of an admin verb like show(). On a terminal, its tables are made to fit (script/render.h), which
 * may change `v`. */
void show_fitted(struct cli *cli, struct value *v);

/* Prints a result of many rows while they arrive, so that a long scan needs little memory. Call show_rows_begin(), then
 * show_rows_add() for each row, then show_rows_end(). All rows must have the same fields. */
struct show_rows {
    struct cli *cli;
    enum cli_coding coding; /* how tables and raw output show bytes */
    size_t cut;             /* with CLI_TEXT: the most bytes that a table cell shows; 0: all */
    /* Rows that are not printed yet. A table is printed in pages: the widths of its columns depend on all rows of a
     * page. */
    struct value page;
    uint64_t count;    /* number of rows so far */
    size_t widths[20]; /* widths of the columns; they never shrink from page to page */
};
void show_rows_begin(struct show_rows *rows, struct cli *cli, enum cli_coding coding, size_t cut);
/* Adds an empty map as the next row. The caller sets its fields before the next call, which may print it. */
struct value *show_rows_add(struct show_rows *rows);
void show_rows_end(struct show_rows *rows);
