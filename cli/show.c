/* Prints values as tables, JSON, Lua and raw bytes. */
#include "show.h"

#include <assert.h>
#include <inttypes.h>
#include <math.h>
#include <stdlib.h>

#include "script/render.h"

enum {
    PAGE_ROWS = 1000, /* rows of a table that are aligned and printed together */
    COLUMNS_MAX = 20, /* most columns that a table prints */
    NAMES_MAX = 64    /* most field names that add_columns() collects */
};

/* Ends the program if memory has run out. */
static void exit_unless_ok(err_t rc)
{
    if (rc != ERR_OK) {
        fprintf(stderr, "flotilla: out of memory\n");
        exit(CLI_FAILED);
    }
}

static void print_buf(struct cli *cli, const struct buf *b)
{
    if (b->len > 0)
        fwrite(b->data, 1, b->len, cli->out);
}

/* ---- Columns ---- */

struct columns {
    struct bytes names[NAMES_MAX]; /* borrowed from the rows */
    size_t count;
};

/* Adds the field names of a row that `columns` lacks. A new name is inserted after the name that precedes it in the
 * row, which keeps the row's order. False: there are too many names. */
static bool add_columns(struct columns *columns, const struct value *row)
{
    size_t insert_at = 0;
    for (size_t i = 0; i < row->count; i++) {
        size_t k = 0;
        while (k < columns->count && !bytes_equal(columns->names[k], buf_bytes(&row->keys[i])))
            k++;
        if (k < columns->count) {
            insert_at = k + 1;
            continue;
        }
        if (columns->count == NAMES_MAX)
            return false;
        memmove(&columns->names[insert_at + 1], &columns->names[insert_at],
                (columns->count - insert_at) * sizeof columns->names[0]);
        columns->names[insert_at++] = buf_bytes(&row->keys[i]);
        columns->count++;
    }
    return true;
}

/* Gives all rows the same fields. A row may lack some, because Lua drops fields that are nil, for example the leader of
 * a region that has none. Builds the completed rows in `copy`, which the caller clears, and returns `copy`. Returns
 * `rows` instead if no field is missing, if some rows are not maps, or if there are too many fields. */
static const struct value *add_missing_fields(const struct value *rows, struct value *copy)
{
    struct columns columns = { .count = 0 };
    bool complete = true;
    for (size_t r = 0; r < rows->count; r++)
        if (rows->items[r].kind != VALUE_MAP || !add_columns(&columns, &rows->items[r]))
            return rows;
    for (size_t r = 0; r < rows->count; r++)
        complete = complete && rows->items[r].count == columns.count;
    if (complete)
        return rows;
    value_put_list(copy);
    for (size_t r = 0; r < rows->count; r++) {
        const struct value *from = &rows->items[r];
        struct value *row = value_add(copy);
        value_put_map(row);
        for (size_t k = 0; k < columns.count; k++)
            (void)value_set_bytes(row, columns.names[k]); /* adds the field as nil */
        for (size_t i = 0; i < from->count; i++)
            value_put_copy(value_set_bytes(row, buf_bytes(&from->keys[i])), &from->items[i]);
    }
    return copy;
}

/* ---- Tables ---- */

enum { CELL_BYTES = 512 }; /* a longer text in a result is cut; reasons and remedies are shorter */

/* Appends one cell of a table, or with `raw` one value of the raw format, which escapes nothing. `cut`: the
 * most bytes of a text that a cell shows; 0: all. */
static void append_cell(const struct value *v, enum cli_coding coding, size_t cut, bool raw,
                        struct buf *out)
{
    switch (v->kind) {
    case VALUE_NIL:
        exit_unless_ok(buf_append(out, BYTES(raw ? "" : "-")));
        return;
    case VALUE_NUMBER:
        if (v->number == floor(v->number))
            exit_unless_ok(script_render_literal(v, out));
        else
            exit_unless_ok(buf_printf(out, raw ? "%.17g" : "%.6g", v->number));
        return;
    case VALUE_BYTES:
        if (raw && coding == CLI_TEXT)
            exit_unless_ok(buf_append(out, buf_bytes(&v->bytes)));
        else if (coding == CLI_TEXT)
            text_escape(buf_bytes(&v->bytes), cut, out);
        else
            text_encode(buf_bytes(&v->bytes), coding, out);
        return;
    case VALUE_LIST:
    case VALUE_MAP:
        exit_unless_ok(value_to_json(v, /* pretty */ false, out));
        return;
    case VALUE_U64:
        exit_unless_ok(buf_printf(out, "%" PRIu64, v->u64));
        return;
    case VALUE_BOOL:
        exit_unless_ok(script_render_literal(v, out));
        return;
    }
}

static bool is_text_key(const struct value *map, size_t i, enum cli_coding coding)
{
    return coding == CLI_TEXT && map->items[i].kind == VALUE_BYTES &&
           bytes_equal(buf_bytes(&map->keys[i]), BYTES("key"));
}

/* Appends field `i` of a map as a cell of a table. A key is never cut. */
static void append_field(const struct value *map, size_t i, enum cli_coding coding, size_t cut,
                         struct buf *out)
{
    const struct value *v = &map->items[i];
    if (is_text_key(map, i, coding))
        text_escape_key(buf_bytes(&v->bytes), /* max */ 0, out);
    else
        append_cell(v, coding, cut, /* raw */ false, out);
}

/* Returns the rank of a column; lower ranks are printed first. A table begins with ids and names, and ends with long
 * texts. Columns of the same rank keep the order of the row, which is alphabetical if the row comes from Lua. */
static int column_rank(struct bytes name)
{
    static const char *const first[] = { "id",  "name",   "verb",      "call",
                                         "key", "option", "start_key", "end_key" };
    static const char *const last[] = { "doc", "reason", "result", "error", "value" };
    for (int i = 0; i < (int)(sizeof first / sizeof first[0]); i++)
        if (bytes_equal(name, BYTES(first[i])))
            return i - 100;
    for (int i = 0; i < (int)(sizeof last / sizeof last[0]); i++)
        if (bytes_equal(name, BYTES(last[i])))
            return i + 100;
    return 0;
}

/* Sets `order` to the indexes of the row's fields as they are printed: sorted by column_rank(), or unchanged if the
 * command lists its columns. Returns their number. Fields after the first COLUMNS_MAX are left out. */
static size_t order_columns(const struct cli *cli, const struct value *row,
                            size_t order[COLUMNS_MAX])
{
    bool has_fixed_order = cli->command != NULL && cli->command->columns != NULL;
    size_t n = 0;
    for (size_t i = 0; i < row->count && n < COLUMNS_MAX; i++) {
        /* insertion sort */
        size_t k = n++;
        for (; !has_fixed_order && k > 0 &&
               column_rank(buf_bytes(&row->keys[order[k - 1]])) >
                   column_rank(buf_bytes(&row->keys[i]));
             k--)
            order[k] = order[k - 1];
        order[k] = i;
    }
    return n;
}

/* Appends spaces until the text that begins at offset `from` is `width` columns wide. */
static void pad(struct buf *line, size_t from, size_t width)
{
    size_t have = text_width(bytes_from(line->data + from, line->len - from));
    for (; have < width; have++)
        exit_unless_ok(buf_append(line, BYTES(" ")));
}

/* Prints a line of a table: the values of the row, or its field names if `names` is set. */
static void print_table_line(struct cli *cli, const struct value *row, bool names,
                             enum cli_coding coding, size_t cut, const size_t *widths)
{
    struct buf line = { 0 };
    size_t order[COLUMNS_MAX], n = order_columns(cli, row, order);
    for (size_t i = 0; i < n; i++) {
        size_t from = line.len;
        if (names)
            text_escape(buf_bytes(&row->keys[order[i]]), /* max */ 0, &line);
        else
            append_field(row, order[i], coding, cut, &line);
        if (i + 1 < n) {
            pad(&line, from, widths[i]);
            exit_unless_ok(buf_append(&line, BYTES("  ")));
        }
    }
    exit_unless_ok(buf_append(&line, BYTES("\n")));
    print_buf(cli, &line);
    buf_free(&line);
}

/* Increases the column widths to what the names and values of this row need. */
static void update_widths(const struct cli *cli, const struct value *row, enum cli_coding coding,
                          size_t cut, size_t *widths)
{
    size_t order[COLUMNS_MAX], n = order_columns(cli, row, order);
    for (size_t i = 0; i < n; i++) {
        struct buf b = { 0 };
        text_escape(buf_bytes(&row->keys[order[i]]), /* max */ 0, &b);
        size_t name_width = text_width(buf_bytes(&b));
        buf_clear(&b);
        if (!is_text_key(row, order[i], coding) || row->items[order[i]].bytes.len <= CELL_BYTES)
            append_field(row, order[i], coding, cut, &b); /* a very long key sticks out instead */
        size_t value_width = text_width(buf_bytes(&b));
        buf_free(&b);
        widths[i] = value_width > widths[i] ? value_width : widths[i];
        widths[i] = name_width > widths[i] ? name_width : widths[i];
    }
}

/* Prints rows as a table, with a line of names if `header` is set. `cut`: with CLI_TEXT, the most bytes of a text that
 * a cell shows; 0: all. `widths` has the widths of earlier pages, and is updated. */
static void print_table(struct cli *cli, const struct value *list, bool header,
                        enum cli_coding coding, size_t cut, size_t *widths)
{
    struct value copy = { 0 };
    const struct value *rows = add_missing_fields(list, &copy);
    for (size_t r = 0; r < rows->count; r++)
        if (rows->items[r].kind == VALUE_MAP)
            update_widths(cli, &rows->items[r], coding, cut, widths);
    for (size_t r = 0; r < rows->count; r++) {
        const struct value *row = &rows->items[r];
        if (row->kind != VALUE_MAP) {
            struct buf b = { 0 };
            append_cell(row, coding, cut, /* raw */ false, &b);
            exit_unless_ok(buf_append(&b, BYTES("\n")));
            print_buf(cli, &b);
            buf_free(&b);
            continue;
        }
        if (header)
            print_table_line(cli, row, /* names */ true, coding, cut, widths);
        header = false;
        print_table_line(cli, row, /* names */ false, coding, cut, widths);
    }
    value_put_nil(&copy);
}

/* Copies the rows into `ret`, but only the fields in `columns`: names that are separated by spaces. */
static void select_columns(const struct value *rows, const char *columns, struct value *ret)
{
    value_put_list(ret);
    for (size_t r = 0; r < rows->count; r++) {
        struct value *row = value_add(ret);
        value_put_map(row);
        for (const char *at = columns; *at != '\0'; at += strspn(at, " ")) {
            char name[32];
            size_t len = strcspn(at, " ");
            snprintf(name, sizeof name, "%.*s", (int)len, at);
            const struct value *v = value_get(&rows->items[r], name);
            if (v != NULL)
                value_put_copy(value_set(row, name), v);
            at += len;
        }
    }
}

/* Prints a map with one line for each field. A list of maps in it becomes a table below the name of its field. */
static void print_map(struct cli *cli, const struct value *map)
{
    size_t widest = 0;
    for (size_t i = 0; i < map->count; i++) {
        struct buf name = { 0 };
        text_escape_key(buf_bytes(&map->keys[i]), /* max */ 0, &name);
        size_t width = text_width(buf_bytes(&name));
        widest = width > widest ? width : widest;
        buf_free(&name);
    }
    for (size_t i = 0; i < map->count; i++) {
        const struct value *v = &map->items[i];
        struct buf line = { 0 };
        text_escape_key(buf_bytes(&map->keys[i]), /* max */ 0, &line);
        bool is_table = v->kind == VALUE_LIST && v->count > 0 && v->items[0].kind == VALUE_MAP;
        if (!is_table) {
            pad(&line, 0, widest);
            exit_unless_ok(buf_append(&line, BYTES("  ")));
            append_field(map, i, CLI_TEXT, /* cut */ 0, &line);
        }
        exit_unless_ok(buf_append(&line, BYTES(is_table ? ":\n" : "\n")));
        print_buf(cli, &line);
        buf_free(&line);
        size_t widths[COLUMNS_MAX] = { 0 };
        if (is_table)
            print_table(cli, v, /* header */ true, CLI_TEXT, CELL_BYTES, widths);
    }
}

static void print_raw_row(struct cli *cli, const struct value *v, enum cli_coding coding)
{
    struct buf b = { 0 };
    if (v->kind == VALUE_MAP)
        for (size_t i = 0; i < v->count; i++) {
            exit_unless_ok(buf_append(&b, BYTES(i > 0 ? "\t" : "")));
            append_cell(&v->items[i], coding, /* cut */ 0, /* raw */ true, &b);
        }
    else
        append_cell(v, coding, /* cut */ 0, /* raw */ true, &b);
    exit_unless_ok(buf_append(&b, BYTES("\n")));
    print_buf(cli, &b);
    buf_free(&b);
}

void show(struct cli *cli, const struct value *v)
{
    struct buf b = { 0 };
    struct value copy = { 0 };
    size_t widths[COLUMNS_MAX] = { 0 };
    switch (cli->format) {
    case CLI_JSON:
        exit_unless_ok(value_to_json(v, /* pretty */ true, &b));
        exit_unless_ok(buf_append(&b, BYTES("\n")));
        break;
    case CLI_LUA:
        exit_unless_ok(script_render_literal(v, &b));
        exit_unless_ok(buf_append(&b, BYTES("\n")));
        break;
    case CLI_RAW:
        if (v->kind == VALUE_LIST) {
            v = add_missing_fields(v, &copy);
            for (size_t i = 0; i < v->count; i++)
                print_raw_row(cli, &v->items[i], CLI_TEXT);
            value_put_nil(&copy);
        } else {
            print_raw_row(cli, v, CLI_TEXT);
        }
        break;
    case CLI_TABLE:
        if (v->kind == VALUE_MAP) {
            print_map(cli, v);
        } else if (v->kind == VALUE_LIST) {
            struct value chosen = { 0 };
            if (cli->command != NULL && cli->command->columns != NULL)
                select_columns(v, cli->command->columns, &chosen);
            print_table(cli, chosen.kind == VALUE_LIST ? &chosen : v, /* header */ true, CLI_TEXT,
                        CELL_BYTES, widths);
            value_put_nil(&chosen);
        } else if (v->kind != VALUE_NIL) {
            append_cell(v, CLI_TEXT, /* cut */ 0, /* raw */ false, &b);
            exit_unless_ok(buf_append(&b, BYTES("\n")));
        }
        break;
    }
    print_buf(cli, &b);
    buf_free(&b);
}

void show_fitted(struct cli *cli, struct value *v)
{
    struct script_terminal terminal = { text_terminal_width(cli->out), "see -o json" };
    bool has_rows = v->kind == VALUE_LIST && v->count > 0 && v->items[0].kind == VALUE_MAP;
    struct value chosen = { 0 };
    struct buf b = { 0 };
    if (has_rows && cli->command != NULL && cli->command->columns_on_terminal)
        select_columns(v, cli->command->columns, &chosen);
    if (cli->format == CLI_TABLE && terminal.width > 0 && (has_rows || v->kind == VALUE_MAP) &&
        script_render_for_terminal(chosen.kind == VALUE_LIST ? &chosen : v, &terminal, &b) ==
            ERR_OK) {
        print_buf(cli, &b);
        fputc('\n', cli->out);
    } else {
        show(cli, v);
    }
    value_put_nil(&chosen);
    buf_free(&b);
}

/* ---- Rows ---- */

void show_rows_begin(struct show_rows *rows, struct cli *cli, enum cli_coding coding, size_t cut)
{
    *rows = (struct show_rows){ .cli = cli, .coding = coding, .cut = cut };
    value_put_list(&rows->page);
    if (cli->format == CLI_JSON)
        fputs("[", cli->out);
    else if (cli->format == CLI_LUA)
        fputs("{", cli->out);
}

/* Prints the rows in rows->page: several for a table, one for the other formats. */
static void flush_page(struct show_rows *rows)
{
    struct cli *cli = rows->cli;
    size_t n = rows->page.count;
    if (n == 0)
        return;
    if (cli->format == CLI_TABLE) {
        /* only the first page has a header */
        print_table(cli, &rows->page, rows->count == n, rows->coding, rows->cut, rows->widths);
    } else if (cli->format == CLI_RAW) {
        print_raw_row(cli, &rows->page.items[0], rows->coding);
    } else {
        struct buf b = { 0 };
        exit_unless_ok(buf_append(&b, BYTES(rows->count > 1          ? ",\n "
                                            : cli->format == CLI_LUA ? " "
                                                                     : "")));
        if (cli->format == CLI_LUA)
            exit_unless_ok(script_render_literal(&rows->page.items[0], &b));
        else
            exit_unless_ok(value_to_json(&rows->page.items[0], /* pretty */ false, &b));
        print_buf(cli, &b);
        buf_free(&b);
    }
    value_put_list(&rows->page); /* empties the page */
}

struct value *show_rows_add(struct show_rows *rows)
{
    /* The caller has filled the earlier rows by now, so they can be printed. A table waits until its page is full. */
    if (rows->cli->format != CLI_TABLE || rows->page.count == PAGE_ROWS)
        flush_page(rows);
    rows->count++;
    struct value *row = value_add(&rows->page);
    value_put_map(row);
    return row;
}

void show_rows_end(struct show_rows *rows)
{
    flush_page(rows);
    if (rows->cli->format == CLI_JSON)
        fputs("]\n", rows->cli->out);
    else if (rows->cli->format == CLI_LUA)
        fputs(rows->count > 0 ? " }\n" : "}\n", rows->cli->out);
    value_put_nil(&rows->page);
}
