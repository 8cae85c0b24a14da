/* Answers /api/heat with the load by key and time: a matrix with a row for each range of keys and a column for each
 * half minute of the last hour, or for every five minutes of the last day.
 *
 * A column has the load of several ranges of keys, its bands (day.h). Regions split and merge, so each column may have
 * different bands, but all columns need the same rows. So the key space is first cut at the start keys of all bands of
 * all columns. The pieces are called small ranges.
 *
 * The load of a band is divided evenly among its small ranges. Then neighbouring small ranges are joined into at most
 * ROWS_MAX rows; ranges with much load keep a row of their own. */
#include <stdlib.h>

#include "base/container.h"
#include "base/must.h"
#include "base/pb.h"
#include "decode/message.h"
#include "node/day.h"
#include "proto/storepb.h"
#include "web_int.h"

enum { ROWS_MAX = 96, HOUR_COLUMNS = 120, DAY_COLUMNS = 288 };

struct matrix {
    struct arena arena;                        /* of the columns */
    double (*measure)(const PbHeatBand *band); /* reads(), writes() or bytes() */
    uint64_t step_ms, steps;
    const PbHeatColumn **columns;
    size_t column_count;
    /* The start keys of all bands, sorted, without duplicates. From one to the next is a "small range". */
    struct bytes *starts;
    size_t start_count;
    size_t *row_of; /* the row of each small range */
    size_t rows;
    double parts[ROWS_MAX];       /* each row's share of the heat map's height */
    double (*loads)[DAY_COLUMNS]; /* loads[row][column] */
};

static int compare_keys(const void *a, const void *b)
{
    return bytes_compare(*(const struct bytes *)a, *(const struct bytes *)b);
}

/* Decodes all columns, and lists those at which the policy has changed. */
static void read_columns(struct matrix *m, struct bytes in, struct value *pushes)
{
    const PbHeatColumn *c;
    size_t cap = 0;
    uint64_t revision = 0;
    for (struct pb_field f;
         pb_next(&in, &f) && (c = PB_DECODE(HeatColumn, f.bytes, &m->arena, NULL)) != NULL;) {
        if (m->column_count > 0 && c->revision > revision) {
            struct value *push = value_add_map(pushes);
            value_set_number(push, "at_ms", (double)c->at_ms);
            value_set_u64(push, "revision", c->revision);
        }
        revision = c->revision != 0 ? c->revision : revision; /* 0.5 records none */
        must_grow(m->columns, cap, m->column_count + 1);
        m->columns[m->column_count++] = c;
    }
}

/* Keeps the last column of each step that is shown. */
static void choose_columns(struct matrix *m)
{
    size_t count = m->column_count;
    m->column_count = 0;
    for (size_t i = 0; i < count; i++) {
        uint64_t step = m->columns[i]->at_ms / m->step_ms;
        if (m->columns[count - 1]->at_ms / m->step_ms - step < m->steps &&
            (i + 1 == count || m->columns[i + 1]->at_ms / m->step_ms > step))
            m->columns[m->column_count++] = m->columns[i];
    }
}

static void collect_starts(struct matrix *m)
{
    size_t band_total = 0, cap = 0;
    for (size_t c = 0; c < m->column_count; c++) {
        must_grow(m->starts, cap, band_total + m->columns[c]->n_bands);
        for (size_t i = 0; i < m->columns[c]->n_bands; i++)
            m->starts[band_total++] = from_pb(m->columns[c]->bands[i]->start);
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
        const PbHeatColumn *column = m->columns[c];
        size_t first = 0, end = 0; /* the band has the small ranges [first, end) */
        for (size_t i = 0; i < column->n_bands; i++) {
            PbHeatBand *const *band = &column->bands[i];
            /* Bands have only the first bytes of long start keys, so neighbouring bands may have the same `start`. Such
             * bands add their load to the same small ranges. */
            if (i == 0 || !bytes_equal(from_pb(band[0]->start), from_pb(band[-1]->start)))
                first = end;
            end = first + 1;
            /* The band ends where the next one begins. The last band has all remaining ranges. */
            while (end < m->start_count &&
                   (i + 1 == column->n_bands ||
                    bytes_compare(m->starts[end], from_pb(band[1]->start)) < 0))
                end++;
            for (size_t range = first; range < end && range < m->start_count; range++)
                add(m, c, range, m->measure(*band) / (double)(end - first));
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
        size_t group = m->start_count <= ROWS_MAX ? i : day_group(before, weight, sum, ROWS_MAX);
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
        struct value *row = value_add_map(list);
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
        struct value *column = value_add_map(list);
        value_set_number(column, "at_ms", (double)m->columns[c]->at_ms);
        struct value *loads = value_set_list(column, "loads");
        for (size_t row = 0; row < m->rows; row++)
            value_put_number(value_add(loads), rounded(m->loads[row][c], 10));
    }
}

static double reads(const PbHeatBand *band)
{
    return (double)band->reads / 1000;
}
static double writes(const PbHeatBand *band)
{
    return (double)band->writes / 1000;
}
static double bytes(const PbHeatBand *band)
{
    return (double)band->bytes;
}

unsigned web_heat(const struct web_view *view, const struct value *arguments, struct value *ret,
                  struct err *e)
{
    static const struct {
        const char *name;
        double (*measure)(const PbHeatBand *band);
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
    struct bytes last = value_get_bytes(arguments, "last", BYTES("hour"));
    bool is_day = bytes_equal(last, BYTES("day"));
    if (!is_day && !bytes_equal(last, BYTES("hour"))) {
        err_set(e, ERR_INVALID_ARGUMENT, "\"last\" must be hour or day");
        return 400;
    }
    m->step_ms = is_day ? DAY_OLD_STEP_MS : DAY_STEP_MS;
    m->steps = is_day ? DAY_COLUMNS : HOUR_COLUMNS;
    value_put_map(ret);
    value_put_bytes(value_set(ret, "of"), name);
    value_set_number(ret, "step_ms", (double)m->step_ms);
    read_columns(m, view->heat != NULL ? buf_bytes(&view->heat->bytes) : (struct bytes){ 0 },
                 value_set_list(ret, "pushes"));
    choose_columns(m);
    collect_starts(m);
    w.loads = must_calloc(m->start_count, sizeof *w.loads);
    for_each_share(m, add_weight);
    choose_rows(&w);
    m->loads = must_calloc(m->rows, sizeof *m->loads);
    for_each_share(m, add_load);
    put_rows(value_set(ret, "rows"), m, web_namespaces(view));
    put_columns(value_set(ret, "columns"), m);
    arena_free(&m->arena);
    free(m->columns);
    free(m->starts);
    free(m->row_of);
    free(m->loads);
    free(w.loads);
    return 200;
}
