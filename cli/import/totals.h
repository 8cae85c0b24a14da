/* Recognises a row of totals: it is named Total, and one of its cells is the sum of that column in the rows before.
 * Whether 1,250 has a decimal comma is not known, so each column is summed in both ways. */
#pragma once

#include "base/buf.h"

/* Initialise it with {0}. */
struct import_totals {
    struct totals_column *columns;
    size_t count, cap;
    size_t cells;  /* of the current row */
    bool is_named; /* its first cell is a word such as Total */
    uint64_t rows; /* that were summed */
};

/* Adds the next cell of the current row. */
void import_totals_cell(struct import_totals *t, struct bytes cell);
/* Ends the current row, and returns true if it is a row of totals. */
bool import_totals_row(struct import_totals *t, struct bytes key);
void import_totals_free(struct import_totals *t);
