#include "totals.h"

#include <ctype.h>
#include <math.h>
#include <strings.h>

#include "base/must.h"
#include "import_int.h"

enum { COLUMNS_MAX = 16384, NUMBER_BYTES_MAX = 40 };

struct number {
    double value;
    double unit; /* of its last decimal; 0: it has none */
};

/* Each array has the reading with a decimal point, and that with a decimal comma. */
struct totals_column {
    double sum[2];
    struct number cell[2];
};

/* Other characters, such as a currency or the separator of thousands, are left out. A long text is 0. */
static struct number read_number(struct bytes cell, uint8_t decimal_mark)
{
    double digits = 0, scale = 1;
    bool is_fraction = false, is_negative = false;
    for (size_t i = 0; i < cell.len && cell.len <= NUMBER_BYTES_MAX; i++) {
        uint8_t c = cell.data[i];
        is_fraction |= c == decimal_mark && i + 1 < cell.len && isdigit(cell.data[i + 1]);
        is_negative |= digits == 0 && (c == '-' || c == '(');
        if (c >= '0' && c <= '9') {
            digits = digits * 10 + (c - '0');
            scale *= is_fraction ? 10 : 1;
        }
    }
    return (struct number){ (is_negative ? -digits : digits) / scale, is_fraction ? 1 / scale : 0 };
}

static bool names_totals(struct bytes cell)
{
    static const char *const names[] = { "total", "totals", "grand total", "subtotal", "sum" };
    cell = import_trim(cell);
    cell.len -= cell.len > 0 && cell.data[cell.len - 1] == ':';
    for (size_t i = 0; i < sizeof names / sizeof *names; i++)
        if (cell.len == strlen(names[i]) &&
            strncasecmp((const char *)cell.data, names[i], cell.len) == 0)
            return true;
    return false;
}

void import_totals_cell(struct import_totals *t, struct bytes cell)
{
    if (t->cells == COLUMNS_MAX)
        return;
    if (t->cells == 0)
        t->is_named = names_totals(cell);
    if (t->cells == t->count) {
        must_grow(t->columns, t->cap, t->count + 1);
        t->columns[t->count++] = (struct totals_column){ 0 };
    }
    struct totals_column *column = &t->columns[t->cells++];
    column->cell[0] = read_number(cell, '.');
    column->cell[1] = read_number(cell, ',');
}

/* A spreadsheet sums exact values and prints rounded ones. That error grows with the root of the number of rows. */
static bool is_sum(struct number cell, double sum, uint64_t rows)
{
    double error = fabs(cell.value - sum);
    return cell.value != 0 && (error <= fabs(sum) * 1e-12 ||
                               error * error <= cell.unit * cell.unit * (double)(rows - 1));
}

bool import_totals_row(struct import_totals *t, struct bytes key)
{
    bool is_named = (t->cells > 0 && t->is_named) || names_totals(key), has_sum = false;
    for (struct totals_column *c = t->columns; t->cells > 0; t->cells--, c++)
        for (int i = 0; i < 2; i++) {
            if (is_named)
                has_sum |= t->rows > 0 && is_sum(c->cell[i], c->sum[i], t->rows);
            else
                c->sum[i] += c->cell[i].value;
        }
    t->rows += !is_named;
    return has_sum;
}

void import_totals_free(struct import_totals *t)
{
    free(t->columns);
}
