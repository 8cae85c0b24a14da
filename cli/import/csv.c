/* Tables, parsed by libcsv.
 *
 *      Prices 2024;;          rows above the header are left out, unless they could be data
 *      Key;Note;Value         the header: the first row that has both names, with some separator
 *      a;;"1;5"               data
 *      ;;                     empty rows are left out
 *      Key;Note;Value         an error: the header again, as in files that were joined
 *
 * A record is a JSON object with the names of the header, whose values are all strings.
 * Cells are stored as they are. Only if the header has a space after each separator are unquoted cells trimmed. */
#include "import_int.h"

#include <csv.h>
#include <inttypes.h>
#include <strings.h>

#include "base/must.h"
#include "base/units.h"
#include "base/utf8.h"
#include "base/value.h"

enum { TITLE_ROWS_MAX = 100, COLUMNS_MAX = 16384, SHOWN_BYTES = 80, TITLE_BYTES = 64 << 10 };

struct cells {
    struct buf *items;
    size_t count, cap;
};

struct import_csv {
    struct import *im;
    bool after_cr; /* the last row has ended with CR, so an LF ends no further one */
    struct {
        struct buf row;
        bool in_quotes;
        struct buf likely; /* the first of the rows with the most filled cells, for the error */
        size_t likely_cells;
        struct buf titles[TITLE_ROWS_MAX + 1]; /* the beginnings of the rows, by their numbers */
    } search;
    size_t columns; /* 0: the header is not found yet */
    size_t key_column, value_column;
    struct cells names; /* for records; empty without a header */
    /* Two names of the header, by which it is recognised again: the key's, and the value's or else any other. */
    struct buf signs[2];
    size_t sign_columns[2];
    struct csv_parser parser;
    struct {
        size_t cells, filled; /* `filled`: the cells up to the last one that is not blank */
        struct buf key, value;
        bool has_sign[2];
        bool is_rearranged; /* a sign is in another column than in the header */
    } row;
};

static int no_spaces(unsigned char c)
{
    (void)c;
    return 0;
}

/* ---- Data ---- */

static void append_string(struct buf *out, struct bytes text)
{
    struct value v = { 0 };
    value_put_bytes(&v, text);
    must(value_to_json(&v, /* pretty */ false, out));
    value_put_nil(&v);
}

/* A column without a name is named by its number. In a table with a header it is left out if its cell is empty. */
static void add_to_record(struct import_csv *c, struct bytes cell)
{
    struct buf *record = &c->row.value;
    struct bytes name =
        c->row.cells < c->names.count ? buf_bytes(&c->names.items[c->row.cells]) : BYTES("");
    if (record->len > IMPORT_ROW_BYTES_MAX || c->row.cells >= c->columns ||
        (c->names.count > 0 && name.len + cell.len == 0))
        return;
    must_append(record, BYTES(record->len == 0 ? "{" : ","));
    if (name.len > 0)
        append_string(record, name);
    else
        must_printf(record, "\"%zu\"", c->row.cells + 1);
    must_append(record, BYTES(":"));
    append_string(record, cell);
}

static void look_for_signs(struct import_csv *c, struct bytes cell)
{
    const struct bytes mark = BYTES("\xef\xbb\xbf");
    if (bytes_starts_with(cell, mark))
        cell = bytes_from(cell.data + mark.len, cell.len - mark.len);
    cell = import_trim(cell);
    if (cell.len >= 2 && cell.data[0] == '"' && cell.data[cell.len - 1] == '"') /* after the mark */
        cell = bytes_from(cell.data + 1, cell.len - 2);
    for (int i = 0; i < 2; i++) {
        if (cell.len == 0 || cell.len != c->signs[i].len ||
            strncasecmp((const char *)cell.data, (const char *)c->signs[i].data, cell.len) != 0)
            continue;
        c->row.has_sign[i] = true;
        c->row.is_rearranged |= c->row.cells != c->sign_columns[i];
    }
}

static void cell_read(void *data, size_t len, void *user)
{
    struct import_csv *c = user;
    struct bytes cell = bytes_from(data, len);
    if (c->row.cells == c->key_column)
        must_append(&c->row.key, cell);
    if (c->im->options.record)
        add_to_record(c, cell);
    else if (c->row.cells == c->value_column)
        must_append(&c->row.value, cell);
    look_for_signs(c, cell);
    import_totals_cell(&c->im->totals, cell);
    c->row.cells++;
    if (import_trim(cell).len > 0)
        c->row.filled = c->row.cells;
}

static void deliver(struct import_csv *c)
{
    struct import *im = c->im;
    struct bytes key = buf_bytes(&c->row.key);
    bool is_header = c->row.has_sign[0] && (c->row.has_sign[1] || c->signs[1].len == 0);
    if (is_header && !im->options.all_rows)
        import_fail(im, c->row.is_rearranged ? BAD_SYNTAX : BAD_ROW,
                    "it repeats the header%s: if files were joined, load each by itself; if it is "
                    "data, give --all-rows",
                    c->row.is_rearranged ? " with other columns" : "");
    /* An unquoted separator may have pushed out an empty cell. That is unlikely only in a row of a key and a value. */
    if (c->row.filled > c->columns || (c->row.cells > c->columns && c->row.filled > 2))
        import_fail(
            im, BAD_ROW,
            "it has %zu cells, but the table has %zu columns: put a cell that contains the separator in double quotes",
            c->row.cells, c->columns);
    else if (c->row.cells <= c->key_column || c->row.cells <= c->value_column)
        import_fail(im, BAD_ROW, "it ends before the column \"%s\"",
                    c->row.cells <= c->key_column ? im->options.key : im->options.value);
    else if (im->options.record && c->row.cells == 1 && c->columns > 1)
        import_fail(im, BAD_ROW, "it has one cell, but the table has %zu columns", c->columns);
    else if (import_trim(key).len != key.len)
        import_note(im, NOTE_SPACES,
                    "row %" PRIu64
                    ": the key begins or ends with a space; keys are stored as they are",
                    im->number);
    if (im->options.record)
        must_append(&c->row.value, BYTES("}"));
    import_row(im, (struct import_field){ key, im->options.base64 },
               (struct import_field){ buf_bytes(&c->row.value),
                                      im->options.base64 && !im->options.record });
}

static void row_read(int terminator, void *user)
{
    struct import_csv *c = user;
    if (c->row.filled > 0)
        deliver(c);
    else
        c->im->totals.cells = 0;
    c->im->number += c->row.cells > 0 || terminator != '\n' || !c->after_cr;
    c->after_cr = terminator == '\r';
    c->row.cells = c->row.filled = 0;
    c->row.has_sign[0] = c->row.has_sign[1] = c->row.is_rearranged = false;
    buf_clear(&c->row.key);
    buf_clear(&c->row.value);
}

static void read_data(struct import_csv *c, struct bytes text)
{
    struct csv_parser *p = &c->parser;
    for (size_t at = 0; at < text.len && !import_failed(c->im); at++) {
        csv_set_opts(p, CSV_REPALL_NL | CSV_STRICT);
        at += csv_parse(p, text.data + at, text.len - at, cell_read, row_read, c);
        /* A quote inside an unquoted cell, as in 5" or {"a":1}, has only one meaning. Let it pass. */
        csv_set_opts(p, CSV_REPALL_NL);
        if (at < text.len &&
            (p->quoted || csv_parse(p, text.data + at, 1, cell_read, row_read, c) != 1))
            import_fail(
                c->im, BAD_SYNTAX,
                "a cell goes on after its closing quote: write a quote inside quotes as \"\"");
    }
    if (csv_get_buffer_size(p) > IMPORT_ROW_BYTES_MAX)
        import_fail(c->im, BAD_SYNTAX, "a cell has more than %d bytes: is a closing quote missing?",
                    IMPORT_ROW_BYTES_MAX);
}

/* ---- The header ---- */

static void keep_cell(void *data, size_t len, void *user)
{
    struct cells *cells = user;
    if (cells->count == COLUMNS_MAX)
        return;
    must_grow(cells->items, cells->cap, cells->count + 1);
    cells->items[cells->count] = (struct buf){ 0 };
    must_append(&cells->items[cells->count++], bytes_from(data, len));
}

static struct cells split(struct bytes row, char separator)
{
    struct cells cells = { 0 };
    struct csv_parser p;
    csv_init(&p, 0);
    csv_set_delim(&p, (unsigned char)separator);
    csv_set_blk_size(&p, row.len + 1);
    csv_parse(&p, row.data, row.len, keep_cell, NULL, &cells);
    csv_fini(&p, keep_cell, NULL, &cells);
    csv_free(&p);
    return cells;
}

static void cells_free(struct cells *cells)
{
    for (size_t i = 0; i < cells->count; i++)
        buf_free(&cells->items[i]);
    free(cells->items);
}

static int compare_names(const void *a, const void *b)
{
    return bytes_compare(buf_bytes(a), buf_bytes(b));
}

/* Keeps the names of the columns, for records. */
static void keep_names(struct import_csv *c, struct bytes row, char separator)
{
    struct cells sorted = split(row, separator);
    qsort(sorted.items, sorted.count, sizeof *sorted.items, compare_names);
    for (const struct buf *name = sorted.items + 1; name < sorted.items + sorted.count; name++)
        if (name->len > 0 && compare_names(name, name - 1) == 0)
            import_fail(c->im, BAD_FILE, "several columns are named \"%.*s\": rename all but one",
                        (int)name->len, (const char *)name->data);
    cells_free(&sorted);
    cells_free(&c->names);
    c->names = split(row, separator);
}

static int find_column(struct import *im, const struct cells *cells, const char *name)
{
    uint64_t number = 0;
    if (!im->options.no_header)
        return import_find(cells->items, cells->count, name);
    if (!units_decimal(BYTES(name), &number) || number == 0)
        import_fail(im, BAD_FILE, "with --no-header, columns have numbers from 1, not \"%s\"",
                    name);
    return number >= 1 && number <= cells->count ? (int)number - 1 : IMPORT_MISSING;
}

static void keep_signs(struct import_csv *c, const struct cells *header, size_t key, size_t other)
{
    for (size_t i = 0; other == key && i < header->count; i++)
        other = header->items[i].len > 0 ? i : other;
    c->sign_columns[0] = key;
    c->sign_columns[1] = other;
    for (int i = 0; i < (other != key ? 2 : 1); i++) {
        buf_clear(&c->signs[i]);
        must_append(&c->signs[i], import_trim(buf_bytes(&header->items[c->sign_columns[i]])));
    }
}

static bool has_space_after_each(struct bytes row, char separator)
{
    for (size_t i = 0; i + 1 < row.len; i++)
        if (row.data[i] == (uint8_t)separator && row.data[i + 1] != ' ')
            return false;
    return true;
}

/* Sets the columns and the separator, if `row` has both columns with this separator. */
static void try_separator(struct import_csv *c, struct bytes row, char separator)
{
    struct import *im = c->im;
    struct cells cells = split(row, separator);
    int key = find_column(im, &cells, im->options.key),
        value = !im->options.record ? find_column(im, &cells, im->options.value)
                : cells.count > 1 || im->options.separator != 0
                    ? key
                    : IMPORT_MISSING; /* any separator gives one cell */
    size_t filled = 0;
    for (size_t i = 0; i < cells.count; i++)
        filled += cells.items[i].len > 0;
    if (key >= 0 && value >= 0 && !im->options.no_header)
        keep_signs(c, &cells, (size_t)key, (size_t)value);
    cells_free(&cells);
    if (filled > c->search.likely_cells) {
        c->search.likely_cells = filled;
        buf_clear(&c->search.likely);
        must_append(&c->search.likely, utf8_cut(row, SHOWN_BYTES));
    }
    if (key == IMPORT_MISSING || value == IMPORT_MISSING)
        return;
    if (key == IMPORT_AMBIGUOUS || value == IMPORT_AMBIGUOUS)
        import_fail(im, BAD_FILE, "several columns are named \"%s\": rename all but one",
                    key == IMPORT_AMBIGUOUS ? im->options.key : im->options.value);
    if (c->columns != 0)
        import_fail(im, BAD_FILE, "the separator could be \"%c\" or \"%c\": give --separator",
                    csv_get_delim(&c->parser), separator);
    if (im->options.record && !im->options.no_header)
        keep_names(c, row, separator);
    c->columns = cells.count;
    c->key_column = (size_t)key;
    c->value_column = (size_t)value;
    csv_set_delim(&c->parser, (unsigned char)separator);
    if (im->options.no_header || !has_space_after_each(row, separator))
        csv_set_space_func(&c->parser, no_spaces);
}

static void fail_without_header(struct import_csv *c)
{
    const struct import_options *o = &c->im->options;
    struct bytes likely = c->search.likely.len > 0 ? buf_bytes(&c->search.likely) : BYTES("");
    if (o->record)
        import_fail(
            c->im, BAD_FILE,
            "read as a table, the file lacks the column \"%s\", or has no other; it has: %.*s\ncheck --key and --separator",
            o->key, (int)likely.len, (const char *)likely.data);
    import_fail(c->im, BAD_FILE,
                "read as a table, the file lacks the column \"%s\" or \"%s\"; it has: %.*s\n%s",
                o->key, o->value, (int)likely.len, (const char *)likely.data,
                o->no_header
                    ? "check --key, --value and --separator"
                    : "name the columns with --key and --value (or --record), or give --no-header; "
                      "if the file is JSON, remove the text above it");
}

/* Fails if a row above the header has a key and a value, as when the first of two joined files had no header. */
static void refuse_data_above(struct import_csv *c)
{
    for (size_t n = 0; n <= TITLE_ROWS_MAX; n++) {
        if (c->search.titles[n].len == 0 || n <= c->im->options.skip)
            continue;
        struct cells cells =
            split(buf_bytes(&c->search.titles[n]), (char)csv_get_delim(&c->parser));
        bool has_key = false, has_value = false;
        for (size_t i = 0; i < cells.count; i++) {
            bool is_filled = import_trim(buf_bytes(&cells.items[i])).len > 0;
            has_key |= is_filled && i == c->key_column;
            has_value |=
                is_filled && (c->im->options.record ? i != c->key_column : i == c->value_column);
        }
        cells_free(&cells);
        if (has_key && has_value)
            import_fail(c->im, BAD_FILE,
                        "row %zu looks like data, but row %" PRIu64
                        " is the header: move that to the top; "
                        "or, if the rows above it are titles, give --skip %" PRIu64,
                        n, c->im->number, c->im->number - 1);
    }
}

/* Looks at c->search.row, which is complete. Its line end is still to be read. */
static void try_row(struct import_csv *c)
{
    struct import *im = c->im;
    struct bytes row = buf_bytes(&c->search.row);
    const char given[] = { im->options.separator, '\0' };
    if (import_trim(row).len == 0)
        return;
    if (row.len == strlen("sep=;") && bytes_starts_with(row, BYTES("sep="))) { /* for Excel */
        if (given[0] == '\0')
            im->options.separator = (char)row.data[row.len - 1];
        return;
    }
    bool has_title = c->search.likely_cells > 0;
    for (const char *s = given[0] != '\0' ? given : ",;\t|"; *s != '\0'; s++)
        try_separator(c, row, *s);
    if (c->columns != 0)
        refuse_data_above(c);
    else if (im->number <= TITLE_ROWS_MAX)
        must_append(&c->search.titles[im->number], utf8_cut(row, TITLE_BYTES));
    if (c->columns == 0 && (im->options.no_header || im->number > TITLE_ROWS_MAX))
        fail_without_header(c);
    else if (im->options.no_header)
        read_data(c, row);
    else if (c->columns != 0 && has_title && !import_failed(im))
        import_note(im, NOTE_TITLE, "row %" PRIu64 " is the header; the rows above it are left out",
                    im->number);
}

/* Reads the next byte of the header, or of a row above it. */
static void search(struct import_csv *c, uint8_t byte)
{
    struct buf *row = &c->search.row;
    /* a quote opens a cell only at its beginning; the second one of "" opens it again */
    if (byte == '"')
        c->search.in_quotes = !c->search.in_quotes &&
                              (row->len == 0 || strchr(",;\t|\"", row->data[row->len - 1]) != NULL);
    if (c->search.in_quotes || (byte != '\r' && byte != '\n')) {
        c->after_cr = false;
        must_append(row, bytes_from(&byte, 1));
        if (row->len > IMPORT_ROW_BYTES_MAX)
            import_fail(c->im, BAD_SYNTAX, "it has more than %d bytes", IMPORT_ROW_BYTES_MAX);
        return;
    }
    try_row(c);
    buf_clear(row);
    read_data(c, bytes_from(&byte, 1)); /* counts the row */
}

/* ---- A file ---- */

struct import_csv *import_csv_new(struct import *im)
{
    struct import_csv *c = must_calloc(1, sizeof *c);
    c->im = im;
    csv_init(&c->parser, 0);
    csv_set_blk_size(&c->parser, 64 << 10);
    return c;
}

void import_csv_feed(struct import_csv *c, struct bytes text)
{
    size_t at = 0;
    while (at < text.len && c->columns == 0 && !import_failed(c->im))
        search(c, text.data[at++]);
    read_data(c, bytes_from(text.data + at, text.len - at));
}

void import_csv_end(struct import_csv *c)
{
    if (c->columns == 0)
        try_row(c);
    if (c->columns == 0)
        fail_without_header(c);
    csv_set_opts(&c->parser, CSV_STRICT | CSV_STRICT_FINI);
    if (csv_fini(&c->parser, cell_read, row_read, c) != 0)
        import_fail(c->im, BAD_SYNTAX, "a quote is not closed before the end of the file");
}

void import_csv_free(struct import_csv *c)
{
    csv_free(&c->parser);
    cells_free(&c->names);
    buf_free(&c->signs[0]);
    buf_free(&c->signs[1]);
    buf_free(&c->search.row);
    buf_free(&c->search.likely);
    for (size_t n = 0; n <= TITLE_ROWS_MAX; n++)
        buf_free(&c->search.titles[n]);
    buf_free(&c->row.key);
    buf_free(&c->row.value);
    free(c);
}
