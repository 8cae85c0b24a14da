#include "readable.h"

#include <math.h>
#include <stdio.h>

#include "base/codec.h"
#include "base/must.h"
#include "base/units.h"

enum { COLUMNS_MAX = 32, NAME_MAX_BYTES = 48 };
#define YEAR_2000_MS 946684800000.0 /* a greater number of milliseconds is a time, not a duration */

/* The columns of known tables, the most useful ones first. A layout is for the rows that have its first two columns. */
static const char *const layouts[] = {
    ("id address state regions leaders available_bytes flags labels reads_per_s writes_per_s "
     "last_heartbeat_ms incoming outgoing capacity_bytes version"),
    "id start_key end_key leader stores peers bytes keys reads_per_s writes_per_s",
    "time what reason result by",
    "time who what result from",
    "kind region from to reason verdict outcome",
    ("namespace procedure calls refused failed over_budget p50_ms p99_ms over_regions waiters run_ms "
     "budget_percent last_error"),
    "verb doc arguments role",
    "name type required default doc",
    "name value labels",
    "name scope status",
    "id name",
};

static bool is_container(const struct value *v)
{
    return v->kind == VALUE_LIST || v->kind == VALUE_MAP;
}

/* ---- Cells --------------------------------------------------------------------------------- */

static bool ends_with(const char *name, const char *end)
{
    return strlen(name) >= strlen(end) && strcmp(name + strlen(name) - strlen(end), end) == 0;
}

/* Writes a number in the unit that ends the name of its field. False: the name has no unit. */
static bool print_quantity(const char *name, const struct value *v, char out[UNITS_TEXT_MAX])
{
    double x = v->kind == VALUE_NUMBER ? v->number : v->kind == VALUE_U64 ? (double)v->u64 : -1;
    if (!(x >= 0 && x < 1e18))
        return false;
    if (ends_with(name, "_bytes") || strcmp(name, "bytes") == 0)
        units_about_bytes((uint64_t)x, out);
    else if (ends_with(name, "_ms") && x > YEAR_2000_MS)
        units_print_time((int64_t)x, out);
    else if (ends_with(name, "_ms"))
        units_about_ns((uint64_t)(x * 1e6), out);
    else
        return false;
    return true;
}

/* If `v` is an encoded key, which begins with the number of its namespace, sets `ret` to NAMESPACE:KEY. */
static bool put_key(struct bytes name, const struct value *v, struct value *ret)
{
    bool is_key = bytes_equal(name, BYTES("start_key")) || bytes_equal(name, BYTES("end_key"));
    if (!is_key || v->kind != VALUE_BYTES || v->bytes.len < 4 || v->bytes.data[0] != 0)
        return false;
    value_put_text(ret, "");
    must_printf(&ret->bytes, "%u:", (unsigned)load_u32_be(v->bytes.data));
    must_append(&ret->bytes, bytes_from(v->bytes.data + 4, v->bytes.len - 4));
    return true;
}

/* Returns true if an item of `list` in the row of a region is a learner: a peer with that role, or one of the row's
 * `stores` that is also in its `learners`. */
static bool is_learner(const struct value *row, const struct value *list, const struct value *item)
{
    const struct value *learners =
        list == value_get(row, "stores") ? value_get(row, "learners") : NULL;
    for (size_t i = 0; learners != NULL && learners->kind == VALUE_LIST && i < learners->count; i++)
        if (value_equal(&learners->items[i], item))
            return true;
    return bytes_equal(value_get_bytes(item, "role", BYTES("")), BYTES("learner"));
}

/* Sets `ret` to the items of a list or map as words: "1 2 3(learner)", "zone=a host=r7". A peer is shown as its store,
 * and the flag `maintenance` with the time that `row` has left. */
static void put_words(const struct value *row, const struct value *v, struct value *ret)
{
    const struct value *left = value_get(row, "maintenance_ms");
    char text[UNITS_TEXT_MAX];
    value_put_text(ret, "");
    for (size_t i = 0; i < v->count; i++) {
        const struct value *store = value_get(&v->items[i], "store");
        const struct value *item = store != NULL ? store : &v->items[i];
        struct bytes key = v->kind == VALUE_MAP ? buf_bytes(&v->keys[i]) : BYTES("");
        must_append(&ret->bytes, BYTES(i > 0 ? " " : ""));
        must_append(&ret->bytes, key);
        must_append(&ret->bytes, BYTES(key.len > 0 ? "=" : ""));
        if (left != NULL && bytes_equal(key, BYTES("maintenance")) &&
            print_quantity("_ms", left, text))
            must(buf_printf(&ret->bytes, "%.*s%s", (int)strcspn(text, " "), text,
                            text + strcspn(text, " ") + (strchr(text, ' ') != NULL)));
        else if (item->kind == VALUE_BYTES)
            must_append(&ret->bytes, buf_bytes(&item->bytes));
        else if (value_to_json(item, /* pretty */ false, &ret->bytes) != ERR_OK)
            must_append(&ret->bytes, BYTES("..."));
        if (is_learner(row, v, &v->items[i]))
            must_append(&ret->bytes, BYTES("(learner)"));
    }
}

/* Sets `ret` to the first line of a text, and the number of the others. */
static void put_in_one_line(struct bytes text, struct value *ret)
{
    size_t first = text.len, others = 0;
    for (size_t i = 0; i < text.len; i++)
        if (text.data[i] == '\n' && others++ == 0)
            first = i;
    value_put_bytes(ret, bytes_from(text.data, first));
    if (others > 0)
        must_printf(&ret->bytes, " (and %zu more)", others);
}

static void put_cell(const struct value *row, const char *name, struct value *ret)
{
    const struct value *v = value_get(row, name);
    char text[UNITS_TEXT_MAX];
    if (v == NULL || put_key(BYTES(name), v, ret))
        return;
    if (is_container(v))
        put_words(row, v, ret);
    else if (print_quantity(name, v, text))
        value_put_text(ret, text);
    else if (v->kind == VALUE_NUMBER && ends_with(name, "_per_s"))
        value_put_number(ret, v->number < 10 ? round(v->number * 10) / 10 : round(v->number));
    else if (v->kind == VALUE_BYTES && strcmp(name, "reason") == 0)
        put_in_one_line(buf_bytes(&v->bytes), ret);
    else
        value_put_copy(ret, v);
}

/* Sets `ret` to the value of a field in a map. A large size or duration is also shown with a unit. */
static void put_field(struct bytes name, const struct value *v, struct value *ret)
{
    char name_text[NAME_MAX_BYTES] = "", text[UNITS_TEXT_MAX];
    if (name.len > 0 && name.len < sizeof name_text)
        memcpy(name_text, name.data, name.len);
    if (print_quantity(name_text, v, text) &&
        (v->kind == VALUE_U64 ? (double)v->u64 : v->number) >= 10000) {
        value_put_text(ret, "");
        must(value_to_json(v, /* pretty */ false, &ret->bytes));
        must_printf(&ret->bytes, " (%s)", text);
    } else if (!put_key(name, v, ret)) {
        script_readable(v, ret);
    }
}

/* ---- Tables -------------------------------------------------------------------------------- */

struct columns {
    char names[COLUMNS_MAX][NAME_MAX_BYTES];
    size_t count;
};

static bool has_column(const struct columns *c, struct bytes name)
{
    for (size_t i = 0; i < c->count; i++)
        if (bytes_equal(BYTES(c->names[i]), name))
            return true;
    return false;
}

/* Adds a column, unless it is there. False: there is no room, or the name is not a short text. */
static bool add_column(struct columns *c, struct bytes name)
{
    if (has_column(c, name))
        return true;
    if (c->count == COLUMNS_MAX || name.len == 0 || name.len >= NAME_MAX_BYTES ||
        memchr(name.data, 0, name.len) != NULL)
        return false;
    snprintf(c->names[c->count++], NAME_MAX_BYTES, "%.*s", (int)name.len, (const char *)name.data);
    return true;
}

/* Finds the columns that have a value in some row. False: the list is not a table. */
static bool find_columns(const struct value *list, struct columns *ret)
{
    for (size_t r = 0; r < list->count; r++) {
        const struct value *row = &list->items[r];
        if (row->kind != VALUE_MAP)
            return false;
        for (size_t i = 0; i < row->count; i++)
            if (!(is_container(&row->items[i]) && row->items[i].count == 0) &&
                !add_column(ret, buf_bytes(&row->keys[i])))
                return false;
    }
    return ret->count > 0;
}

/* Returns the columns in the order of their layout, followed by those that it does not name. */
static struct columns in_order(const struct columns *found)
{
    struct columns c = { .count = 0 };
    for (size_t i = 0; i < sizeof layouts / sizeof *layouts && c.count == 0; i++)
        for (const char *at = layouts[i]; *at != '\0'; at += strspn(at, " ")) {
            struct bytes name = bytes_from(at, strcspn(at, " "));
            at += name.len;
            if (has_column(found, name)) {
                (void)add_column(&c, name);
            } else if (c.count < 2) {
                c.count = 0;
                break;
            }
        }
    for (size_t i = 0; i < found->count; i++)
        (void)add_column(&c, BYTES(found->names[i]));
    return c;
}

/* Writes the heading of column `i`: its name without the unit that the cells show, if no other column has that name. */
static void make_heading(const struct columns *c, size_t i, char out[NAME_MAX_BYTES])
{
    static const char *const units[][2] = { { "_bytes", "" }, { "_ms", "" }, { "_per_s", "/s" } };
    const char *name = c->names[i];
    for (size_t k = 0; k < sizeof units / sizeof *units; k++)
        if (ends_with(name, units[k][0])) {
            snprintf(out, NAME_MAX_BYTES, "%.*s%s", (int)(strlen(name) - strlen(units[k][0])), name,
                     units[k][1]);
            if (!has_column(c, BYTES(out)))
                return;
        }
    memcpy(out, name, NAME_MAX_BYTES);
}

static void put_table(const struct value *list, const struct columns *c, struct value *ret)
{
    struct columns headings = { .count = 0 };
    for (size_t i = 0; i < c->count; i++) {
        char heading[NAME_MAX_BYTES];
        make_heading(c, i, heading);
        bool is_taken = has_column(&headings, BYTES(heading)); /* as for a_ms after a_bytes */
        memcpy(headings.names[headings.count++], is_taken ? c->names[i] : heading, NAME_MAX_BYTES);
    }
    value_put_list(ret);
    for (size_t r = 0; r < list->count; r++) {
        struct value *row = value_add_map(ret);
        for (size_t i = 0; i < c->count; i++)
            put_cell(&list->items[r], c->names[i], value_set(row, headings.names[i]));
    }
}

void script_readable(const struct value *v, struct value *ret)
{
    struct columns found = { .count = 0 };
    if (v->kind == VALUE_LIST && find_columns(v, &found)) {
        struct columns ordered = in_order(&found);
        put_table(v, &ordered, ret);
    } else if (v->kind == VALUE_MAP) {
        value_put_map(ret);
        for (int nested = 0; nested <= 1; nested++) /* lists and maps come last */
            for (size_t i = 0; i < v->count; i++)
                if (is_container(&v->items[i]) == nested)
                    put_field(buf_bytes(&v->keys[i]), &v->items[i],
                              value_set_bytes(ret, buf_bytes(&v->keys[i])));
    } else {
        value_put_copy(ret, v);
    }
}
