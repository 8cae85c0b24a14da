/* Answers /api/heat with the load by key and time: a matrix with a row for each range of keys and a column for each
 * half minute.
 *
 * A column has the load of several ranges of keys, its bands (heat.h). Regions split and merge, so each column may have
 * different bands, but all columns need the same rows. So the key space is first cut at the start keys of all bands of
 * all columns. The pieces are called small ranges.
 *
 * The load of a band is divided evenly among its small ranges. Then neighbouring small ranges are joined into at most
 * ROWS_MAX rows; ranges with much load keep a row of their own. */
#include <stdlib.h>

#include "base/container.h"
#include "base/must.h"
#include "monitoring/heat.h"
#include "web_int.h"

enum { ROWS_MAX = 96 };

struct column {
    uint64_t at_ms;
    size_t first; /* index of its first band */
    size_t count;
};
struct matrix {
    struct arena arena;                              /* of the bands' keys */
    double (*measure)(const struct heat_band *band); /* reads(), writes() or bytes() */
    struct column columns[HEAT_COLUMNS];
    size_t column_count;
    struct heat_band *bands; /* of all columns */
    /* The start keys of all bands, sorted, without duplicates. From one to the next is a "small range". */
    struct bytes *starts;
    size_t start_count;
    size_t *row_of; /* the row of each small range */
    size_t rows;
    double parts[ROWS_MAX];        /* each row's share of the heat map's height */
    double (*loads)[HEAT_COLUMNS]; /* loads[row][column] */
};

static int compare_keys(const void *a, const void *b)
{
    return bytes_compare(*(const struct bytes *)a, *(const struct bytes *)b);
}

/* Decodes the columns into m->bands, and fills m->starts. */
static void read_columns(struct matrix *m, struct bytes in)
{
    struct heat_band bands[HEAT_BANDS];
    size_t band_total = 0;
    uint64_t at_ms;
    m->bands = must_calloc((size_t)HEAT_COLUMNS * HEAT_BANDS, sizeof *m->bands);
    m->starts = must_calloc((size_t)HEAT_COLUMNS * HEAT_BANDS, sizeof *m->starts);
    while (m->column_count < HEAT_COLUMNS) {
        size_t count = heat_next_column(&in, &m->arena, &at_ms, bands);
        if (count == 0)
            break;
        m->columns[m->column_count++] = (struct column){ at_ms, band_total, count };
        for (size_t i = 0; i < count; i++, band_total++) {
            m->bands[band_total] = bands[i];
            m->starts[band_total] = bands[i].start;
        }
    }
    if (band_total > 0)
        qsort(m->starts, band_total, sizeof *m->starts, compare_keys);
    for (size_t i = 0; i < band_total; i++)
        if (m->start_count == 0 || !bytes_equal(m->starts[m->start_count - 1], m->starts[i]))
            m->starts[m->start_count++] = m->starts[i];
}

/* Divides the load of each band evenly among its small ranges, and calls `add` with each share. `range`: index of the
 * small range in m->starts. */
static void for_each_share(struct matrix *m,
                           void (*add)(struct matrix *m, size_t column, size_t range, double load))
{
    for (size_t c = 0; c < m->column_count; c++) {
        const struct column *column = &m->columns[c];
        size_t first = 0, end = 0; /* the band has the small ranges [first, end) */
        for (size_t i = 0; i < column->count; i++) {
            const struct heat_band *band = &m->bands[column->first + i];
            /* Bands have only the first bytes of long start keys, so neighbouring bands may have the same `start`. Such
             * bands add their load to the same small ranges. */
            if (i == 0 || !bytes_equal(band->start, band[-1].start))
                first = end;
            end = first + 1;
            /* The band ends where the next one begins. The last band has all remaining ranges. */
            while (end < m->start_count &&
                   (i + 1 == column->count || bytes_compare(m->starts[end], band[1].start) < 0))
                end++;
            for (size_t range = first; range < end && range < m->start_count; range++)
                add(m, c, range, m->measure(band) / (double)(end - first));
        }
    }
}

/* ---- Rows --------------------------------------------------------------------------------- */

struct weights {
    struct matrix matrix;
    double *loads;     /* the load of each small range in all columns together */
    double total_load; /* sum of `loads` */
};

/* Callback of for_each_share(): adds a share to the sums over all columns. */
static void add_weight(struct matrix *m, size_t column, size_t range, double load)
{
    struct weights *w = container_of(m, struct weights, matrix);
    (void)column;
    w->loads[range] += load;
    w->total_load += load;
}

/* Groups neighbouring small ranges into rows, and sets the height of each row. The weight of a range is its share of
 * the load, plus 1 / (number of ranges), so that ranges without load are visible too. Each of the two terms sums to 1
 * over all ranges; the first is 0 if there is no load. */
static void choose_rows(struct weights *w)
{
    struct matrix *m = &w->matrix;
    double before = 0;                      /* sum of the weights of the ranges before this one */
    double sum = w->total_load > 0 ? 2 : 1; /* of all weights */
    size_t previous_group = 0;
    m->row_of = must_calloc(m->start_count, sizeof *m->row_of);
    for (size_t i = 0; i < m->start_count; i++) {
        double weight =
            1.0 / (double)m->start_count + (w->total_load > 0 ? w->loads[i] / w->total_load : 0);
        size_t group = m->start_count <= ROWS_MAX ? i : heat_group(before, weight, sum, ROWS_MAX);
        m->rows += i == 0 || group != previous_group; /* each group that has ranges becomes a row */
        m->row_of[i] = m->rows - 1;
        m->parts[m->rows - 1] += weight / sum;
        previous_group = group;
        before += weight;
    }
}

/* Callback of for_each_share(): adds a share to the matrix. */
static void add_load(struct matrix *m, size_t column, size_t range, double load)
{
    m->loads[m->row_of[range]][column] += load;
}

/* ---- JSON --------------------------------------------------------------------------------- */

/* Rounds so that the JSON is short: to one decimal if `scale` is 10, to four if it is 10000. */
static double rounded(double x, double scale)
{
    return (double)(uint64_t)(x * scale + 0.5) / scale;
}

static void put_rows(struct value *list, const struct matrix *m, const struct value *namespaces)
{
    value_put_list(list);
    for (size_t i = 0; i < m->start_count; i++) {
        struct buf text = { 0 };
        if (i > 0 && m->row_of[i] == m->row_of[i - 1])
            continue; /* not the first small range of its row */
        struct value *row = value_add(list);
        value_put_map(row);
        web_key_text(namespaces, m->starts[i], &text);
        value_put_bytes(value_set(row, "start"), buf_bytes(&text));
        value_set_number(row, "part", rounded(m->parts[m->row_of[i]], 10000));
        buf_free(&text);
    }
}

static void put_columns(struct value *list, const struct matrix *m)
{
    value_put_list(list);
    for (size_t c = 0; c < m->column_count; c++) {
        struct value *column = value_add(list);
        value_put_map(column);
        value_set_number(column, "at_ms", (double)m->columns[c].at_ms);
        struct value *loads = value_set(column, "loads");
        value_put_list(loads);
        for (size_t row = 0; row < m->rows; row++)
            value_put_number(value_add(loads), rounded(m->loads[row][c], 10));
    }
}

static double reads(const struct heat_band *band)
{
    return band->reads_per_s;
}
static double writes(const struct heat_band *band)
{
    return band->writes_per_s;
}
static double bytes(const struct heat_band *band)
{
    return band->bytes;
}

unsigned web_heat(const struct web_view *view, const struct value *arguments, struct value *ret,
                  struct err *e)
{
    static const struct {
        const char *name;
        double (*measure)(const struct heat_band *band);
    } measures[] = { { "writes", writes }, { "reads", reads }, { "bytes", bytes } };
    struct bytes name = value_get_bytes(arguments, "of", BYTES("writes"));
    struct weights w = { 0 };
    struct matrix *m = &w.matrix;
    for (size_t i = 0; i < sizeof measures / sizeof *measures; i++)
        if (bytes_equal(name, BYTES(measures[i].name)))
            m->measure = measures[i].measure;
    if (m->measure == NULL) {
        err_set(e, ERR_INVALID_ARGUMENT, "\"of\" must be one of writes, reads, bytes");
        return 400;
    }
    read_columns(m, view->heat != NULL ? buf_bytes(&view->heat->bytes) : (struct bytes){ 0 });
    w.loads = must_calloc(m->start_count, sizeof *w.loads);
    for_each_share(m, add_weight);
    choose_rows(&w);
    m->loads = must_calloc(m->rows, sizeof *m->loads);
    for_each_share(m, add_load);
    value_put_map(ret);
    value_put_bytes(value_set(ret, "of"), name);
    value_set_number(ret, "step_ms", HEAT_STEP_MS);
    put_rows(value_set(ret, "rows"), m, web_namespaces(view));
    put_columns(value_set(ret, "columns"), m);
    arena_free(&m->arena);
    free(m->bands);
    free(m->starts);
    free(m->row_of);
    free(m->loads);
    free(w.loads);
    return 200;
}
