/* Checks the options of a config file against config/schema.lua, which declares them: names, types, units, limits. */
#include "schema_check.h"

#include <arpa/inet.h>
#include <assert.h>
#include <ctype.h>
#include <inttypes.h>
#include <math.h>
#include <stdckdint.h>
#include <stdio.h>
#include <stdlib.h>

#include "base/nearest.h"
#include "base/quoted.h"
#include "base/units.h"
#include "env/env.h"

enum {
    NAMES_MAX = 64,        /* options of one table, or choices of an option */
    UNIX_PATH_MAX = 107,   /* bytes without the NUL */
    VALUES_NAME_MAX = 31,  /* bytes of a key in an option of the type `values` (policy.params) */
    VALUES_TEXT_MAX = 127, /* bytes of a text value in an option of that type */
};

/* How a numeric option is read and shown. For example, an option whose name ends with _ms is in milliseconds: the text
 * "5m" is parsed to nanoseconds, then divided by `base`, which is 1,000,000. */
struct measure {
    const char *what, *example; /* for messages: what the value must be, and an example */
    /* Convert a text to a number of bytes or nanoseconds, and back. NULL: the option is a number without a unit. */
    err_t (*parse)(const char *text, uint64_t *ret, struct err *e);
    void (*print)(uint64_t x, char out[UNITS_TEXT_MAX]);
    uint64_t base;         /* the option's unit, in bytes or nanoseconds */
    const char *base_name; /* the option's unit, for messages */
};

struct checker {
    struct config_report *report;
    const struct value *schema; /* all options: used to say where a misplaced option belongs */
};

/* ---- The report --------------------------------------------------------------------------------------------- */

/* Returns the line in which an option is set; 0: not known. For a missing option of a list item, such as
 * "stores[1].address", returns the line of the item, "stores[1]". */
static uint32_t line_of(const struct config_lines *lines, const char *path)
{
    uint32_t line = config_lines_find(lines, path);
    const char *bracket = strrchr(path, ']');
    if (line > 0 || bracket == NULL)
        return line;
    char item[CONFIG_NAME_MAX];
    snprintf(item, sizeof item, "%.*s", (int)(bracket + 1 - path), path);
    return config_lines_find(lines, item);
}

/* Returns the variable or flag that has set an option, or the table that it is in; empty: none has. */
static struct bytes origin_of(const struct value *origins, const char *path)
{
    for (size_t i = 0; origins != NULL && i < origins->count; i++) {
        struct bytes option = buf_bytes(&origins->keys[i]);
        /* strchr() also finds the NUL */
        if (bytes_starts_with(BYTES(path), option) && strchr(".[", path[option.len]) != NULL)
            return buf_bytes(&origins->items[i].bytes);
    }
    return BYTES("");
}

void config_report_add(struct config_report *report, const char *path, const char *fmt, ...)
{
    char text[700];
    va_list args;
    va_start(args, fmt);
    quoted_vformat(text, sizeof text, fmt, args);
    va_end(args);
    uint32_t line = report->lines != NULL ? line_of(report->lines, path) : 0;
    char where[16] = "";
    struct bytes origin = origin_of(report->origins, path);
    if (line > 0 && origin.len == 0)
        snprintf(where, sizeof where, ":%u", line);
    origin = origin.len > 0 ? origin : BYTES(report->file);
    report->count++;
    (void)!buf_printf(&report->text, "%.*s%s: %s%s%s\n", (int)origin.len, (const char *)origin.data,
                      where, path, path[0] != '\0' ? ": " : "", text);
}

/* ---- Looking into the schema -------------------------------------------------------------------------------- */

static bool is_type(const struct value *option, const char *type)
{
    return bytes_equal(value_get_bytes(option, "type", BYTES("")), BYTES(type));
}

static struct bytes name_of(const struct value *option)
{
    return value_get_bytes(option, "name", BYTES(""));
}

static const struct value *find_option(const struct value *options, struct bytes name)
{
    for (size_t i = 0; i < options->count; i++)
        if (bytes_equal(name_of(&options->items[i]), name))
            return &options->items[i];
    return NULL;
}

/* NUL-terminated copies of the texts in a list, or of the names of the options in a list. */
struct names {
    char text[NAMES_MAX][64];
    const char *at[NAMES_MAX]; /* pointers to the items of `text`, for nearest() */
    size_t count;
};

static void add_name(struct names *n, struct bytes word)
{
    if (n->count == NAMES_MAX)
        return;
    snprintf(n->text[n->count], sizeof n->text[0], "%.*s", (int)word.len, (const char *)word.data);
    n->at[n->count] = n->text[n->count];
    n->count++;
}

/* Sets `n` to the names in `list`, and returns `n`. `list` may be NULL. */
static struct names *names_of(const struct value *list, struct names *n)
{
    n->count = 0;
    for (size_t i = 0; list != NULL && i < list->count; i++) {
        const struct value *v = &list->items[i];
        add_name(n, v->kind == VALUE_BYTES ? buf_bytes(&v->bytes) : name_of(v));
    }
    return n;
}

/* Writes the names to `out`, with commas between them, and returns `out`. */
static const char *join_names(const struct names *n, char *out, size_t cap)
{
    size_t used = 0;
    out[0] = '\0';
    for (size_t i = 0; i < n->count && used < cap; i++)
        used += (size_t)snprintf(out + used, cap - used, "%s%s", i > 0 ? ", " : "", n->text[i]);
    return out;
}

/* Returns where an option with this name belongs: "limits or redis", "the top of the file". NULL: nowhere. */
static const char *group_of_option(const struct value *schema, struct bytes name, char *out,
                                   size_t cap)
{
    if (find_option(schema, name) != NULL)
        return "the top of the file";
    size_t len = 0;
    for (size_t i = 0; i < schema->count && len < cap; i++) {
        const struct value *options = value_get(&schema->items[i], "options");
        struct bytes table = name_of(&schema->items[i]);
        if (options != NULL && find_option(options, name) != NULL)
            len += (size_t)snprintf(out + len, cap - len, "%s%.*s", len > 0 ? " or " : "",
                                    (int)table.len, (const char *)table.data);
    }
    return len > 0 ? out : NULL;
}

/* ---- Describing values in messages -------------------------------------------------------------------------- */

/* Writes a value to `out` as messages show it, such as `the number 5`, and returns `out`. */
static const char *describe_value(const struct value *v, char *out, size_t cap)
{
    switch (v->kind) {
    case VALUE_NIL:
        snprintf(out, cap, "nil");
        break;
    case VALUE_BOOL:
        snprintf(out, cap, "%s", v->boolean ? "true" : "false");
        break;
    case VALUE_NUMBER:
        snprintf(out, cap, "the number %.15g", v->number);
        break;
    case VALUE_U64:
        snprintf(out, cap, "the number %" PRIu64, v->u64);
        break;
    case VALUE_BYTES: {
        size_t used = (size_t)snprintf(out, cap, "the text ");
        quoted_bytes(buf_bytes(&v->bytes), /* shown */ 80, out + used, cap - used);
        break;
    }
    case VALUE_LIST:
    case VALUE_MAP:
        snprintf(out, cap, "a table");
        break;
    }
    return out;
}

/* Prints a number, which is in the option's unit, for a message: 5242880 as "5MiB". */
static const char *print_with_unit(uint64_t x, const struct measure *m, char out[UNITS_TEXT_MAX])
{
    uint64_t converted; /* `x` in bytes or nanoseconds */
    if (m->print != NULL && !ckd_mul(&converted, x, m->base))
        m->print(converted, out);
    else
        snprintf(out, UNITS_TEXT_MAX, "%" PRIu64, x);
    return out;
}

/* ---- Numbers ------------------------------------------------------------------------------------------------ */

static struct measure measure_of(const struct value *option)
{
    struct bytes name = name_of(option);
    bool in_seconds = name.len > 2 && memcmp(name.data + name.len - 2, "_s", 2) == 0;
    if (is_type(option, "size"))
        return (struct measure){ "size",       "'64MiB'", units_parse_bytes, units_print_bytes,
                                 /* base */ 1, "bytes" };
    if (is_type(option, "duration"))
        return (struct measure){ "duration",
                                 "'500ms'",
                                 units_parse_ns,
                                 units_print_ns,
                                 in_seconds ? 1000000000 : 1000000,
                                 in_seconds ? "seconds" : "milliseconds" };
    return (struct measure){ "whole number",   "3",          /* parse */ NULL,
                             /* print */ NULL, /* base */ 1, "" };
}

/* Parses a text such as "64MiB" into the option's unit. False: `why` says what is wrong with it. */
static bool parse_text(struct bytes text, const struct measure *m, uint64_t *ret, char *why,
                       size_t cap)
{
    char copy[64], message_prefix[64];
    uint64_t n;
    struct err e = { 0 };
    if (text.len >= sizeof copy) {
        snprintf(why, cap, "is too long; write for example %s", m->example);
        return false;
    }
    snprintf(copy, sizeof copy, "%.*s", (int)text.len, (const char *)text.data);
    quoted_format(message_prefix, sizeof message_prefix, "\"%.40s\" is ", copy);
    if (text.len > 0 && strspn(copy, "0123456789") == text.len) {
        snprintf(why, cap,
                 "has no unit; write a number without quotes, or add a unit, for example "
                 "%s",
                 m->example);
        return false;
    }
    /* The parser's error message begins by quoting the text (`message_prefix`). Our caller quotes the text too, so the
     * prefix is cut off. */
    if (m->parse(copy, &n, &e) != ERR_OK) {
        size_t skip = strncmp(e.msg, message_prefix, strlen(message_prefix)) == 0
                          ? strlen(message_prefix)
                          : 0;
        snprintf(why, cap, "is %s", e.msg + skip);
        return false;
    }
    if (n % m->base != 0) {
        snprintf(why, cap, "is not a whole number of %s, the unit of this option", m->base_name);
        return false;
    }
    *ret = n / m->base;
    return true;
}

/* Converts a number, or a text such as "64MiB", to the option's unit. False: `why` says what is wrong with it. */
static bool parse_number(const struct value *v, const struct measure *m, uint64_t *ret, char *why,
                         size_t cap)
{
    if (v->kind == VALUE_U64) {
        *ret = v->u64;
        return true;
    }
    if (v->kind == VALUE_BYTES && m->parse != NULL)
        return parse_text(buf_bytes(&v->bytes), m, ret, why, cap);
    if (v->kind != VALUE_NUMBER) {
        snprintf(why, cap, "is not a %s; write %s%s", m->what,
                 m->parse != NULL ? "a number or text with a unit, for example " : "for example ",
                 m->example);
        return false;
    }
    /* the limit is 2^53, up to which a double is exact; the negation also refuses NaN */
    if (!(v->number >= 0 && v->number <= 9007199254740992.0) || v->number != floor(v->number)) {
        snprintf(why, cap, "is not a whole number from 0 to 2^53");
        return false;
    }
    *ret = (uint64_t)v->number;
    return true;
}

/* Reads a limit of an option from the schema. `key`: "min" or "max". False: it has no such limit. */
static bool read_bound(const struct value *option, const char *key, const struct measure *m,
                       uint64_t *ret)
{
    const struct value *v = value_get(option, key);
    char why[100];
    if (v == NULL)
        return false;
    bool ok = parse_number(v, m, ret, why, sizeof why);
    assert(ok); /* the schema is built into the program, so a malformed limit is a bug */
    return ok;
}

/* Checks the value `v` of a numeric option, and converts it to `ret` in the option's unit. False: a mistake was
 * reported. */
static bool check_number(struct checker *c, const char *path, const struct value *option,
                         const struct value *v, struct value *ret)
{
    struct measure m = measure_of(option);
    char shown[120], why[200], limit[UNITS_TEXT_MAX], have[UNITS_TEXT_MAX];
    uint64_t n, min = 0, max = UINT64_MAX;
    if (!parse_number(v, &m, &n, why, sizeof why)) {
        config_report_add(c->report, path, "%s %s", describe_value(v, shown, sizeof shown), why);
        return false;
    }
    if (read_bound(option, "min", &m, &min) && n < min) {
        config_report_add(c->report, path, "%s is too small; the least is %s",
                          print_with_unit(n, &m, have), print_with_unit(min, &m, limit));
        return false;
    }
    if (read_bound(option, "max", &m, &max) && n > max) {
        config_report_add(c->report, path, "%s is too large; the most is %s",
                          print_with_unit(n, &m, have), print_with_unit(max, &m, limit));
        return false;
    }
    value_put_u64(ret, n);
    return true;
}

bool config_schema_bound(const struct value *option, const char *key, uint64_t *ret)
{
    struct measure m = measure_of(option);
    return read_bound(option, key, &m, ret);
}

/* ---- Texts -------------------------------------------------------------------------------------------------- */

/* Returns what is wrong with an address; NULL: nothing. */
static const char *address_fault(const char *text)
{
    if (strncmp(text, "unix:", 5) == 0) {
        if (text[5] == '\0')
            return "has no path; write 'unix:/path/to/socket'";
        return strlen(text + 5) > UNIX_PATH_MAX
                   ? "has a path of more than 107 bytes, the limit for a Unix socket"
                   : NULL;
    }
    const char *colon = strrchr(text, ':');
    const char *bracket = strrchr(text, ']');
    if (colon == NULL || (bracket != NULL && colon < bracket))
        return "has no port; write for example '127.0.0.1:7700'";
    char host[128];
    size_t len = (size_t)(colon - text);
    bool is_ipv6 = text[0] == '[' && len > 1 && text[len - 1] == ']';
    if (is_ipv6)
        snprintf(host, sizeof host, "%.*s", (int)(len - 2), text + 1);
    else
        snprintf(host, sizeof host, "%.*s", (int)len, text);
    struct in6_addr address;
    bool host_is_valid =
        len < sizeof host && (inet_pton(is_ipv6 ? AF_INET6 : AF_INET, host, &address) == 1 ||
                              (!is_ipv6 && env_address_is_name(host)));
    if (!host_is_valid && !is_ipv6 && inet_pton(AF_INET6, host, &address) == 1)
        return "is IPv6 without brackets; write for example '[::1]:7700'";
    if (!host_is_valid)
        return "has no IP address or host name before the port; write for example "
               "'127.0.0.1:7700'";
    const char *port = colon + 1;
    size_t digits = strspn(port, "0123456789");
    if (digits == 0 || port[digits] != '\0' || digits > 5 || atoi(port) > 65535)
        return "has no port from 0 to 65535; write for example '127.0.0.1:7700'";
    return NULL;
}

/* Returns true if `text` is in the list `choices`. NULL is an empty list. */
static bool is_choice(const struct value *choices, const char *text)
{
    struct names words;
    names_of(choices, &words);
    for (size_t i = 0; i < words.count; i++)
        if (strcmp(words.text[i], text) == 0)
            return true;
    return false;
}

/* Returns true if `text` is one of the choices; otherwise reports a mistake. */
static bool check_choices(struct checker *c, const char *path, const struct value *choices,
                          const char *text)
{
    if (is_choice(choices, text))
        return true;
    struct names words;
    names_of(choices, &words);
    char all[300];
    const char *meant = nearest(text, words.at, words.count);
    config_report_add(c->report, path, "\"%s\" is not one of %s%s%s%s", text,
                      join_names(&words, all, sizeof all), meant != NULL ? "; did you mean \"" : "",
                      meant != NULL ? meant : "", meant != NULL ? "\"?" : "");
    return false;
}

static void report_empty(struct checker *c, const char *path, const struct value *option)
{
    struct bytes default_text = value_get_bytes(option, "default", BYTES(""));
    config_report_add(c->report, path, "is empty; leave it out for the default, \"%.*s\"",
                      (int)default_text.len, (const char *)default_text.data);
}

/* Checks that `v` is a valid text for the option, and copies it to `ret`. False: a mistake was reported. */
static bool check_text(struct checker *c, const char *path, const struct value *option,
                       const struct value *v, struct value *ret)
{
    char shown[160];
    describe_value(v, shown, sizeof shown);
    if (v->kind != VALUE_BYTES) {
        config_report_add(c->report, path, "%s is not a string; %s", shown,
                          v->kind == VALUE_LIST ? "write one, with commas between several items"
                                                : "put it in quotes");
        return false;
    }
    struct bytes text = buf_bytes(&v->bytes);
    for (size_t i = 0; i < text.len; i++)
        if (text.data[i] < 32) {
            config_report_add(c->report, path, "%s has a control character in it", shown);
            return false;
        }
    if (text.len > 1000) {
        config_report_add(c->report, path, "%s has %zu bytes; the most is 1000", shown, text.len);
        return false;
    }
    char copy[1001];
    snprintf(copy, sizeof copy, "%.*s", (int)text.len, (const char *)text.data);
    const struct value *choices = value_get(option, "choices");
    bool may_be_empty = value_get(option, "empty") != NULL;
    if (text.len == 0 && !may_be_empty) {
        report_empty(c, path, option);
        return false;
    }
    if (text.len > 0 && is_type(option, "address")) {
        const char *fault = address_fault(copy);
        /* an address option may also accept special words, such as "off": its `choices` */
        if (fault != NULL && !is_choice(choices, copy)) {
            config_report_add(c->report, path, "\"%s\" %s", copy, fault);
            return false;
        }
    } else if (text.len > 0 && choices != NULL && !check_choices(c, path, choices, copy)) {
        return false;
    }
    value_put_bytes(ret, text);
    return true;
}

/* Checks a list of names, or a text with commas between them, and copies it to `ret` as such a text. */
static void check_names(struct checker *c, const char *path, const struct value *option,
                        const struct value *v, struct value *ret)
{
    char shown[160];
    struct value joined = { .kind = VALUE_BYTES };
    bool is_list = v->kind == VALUE_LIST && v->count > 0;
    for (size_t i = 0; is_list && i < v->count; i++) {
        const struct value *name = &v->items[i];
        is_list = name->kind == VALUE_BYTES && name->bytes.len > 0 &&
                  memchr(name->bytes.data, ',', name->bytes.len) == NULL &&
                  buf_append(&joined.bytes, BYTES(i > 0 ? "," : "")) == ERR_OK &&
                  buf_append(&joined.bytes, buf_bytes(&name->bytes)) == ERR_OK;
    }
    if (is_list || (v->kind == VALUE_BYTES && v->bytes.len > 0))
        (void)check_text(c, path, option, is_list ? &joined : v, ret);
    else
        config_report_add(c->report, path, "%s is not a list of names; write { 'one', 'two' }",
                          describe_value(v, shown, sizeof shown));
    buf_free(&joined.bytes);
}

/* ---- The tree ----------------------------------------------------------------------------------------------- */

static void join_path(char *out, const char *path, struct bytes name)
{
    snprintf(out, CONFIG_NAME_MAX, "%s%s%.*s", path, path[0] != '\0' ? "." : "", (int)name.len,
             (const char *)name.data);
}

/* Reports all mistakes in a table of options, and sets `ret` to a table with every option. Options that are not given
 * get their defaults. `given` NULL: none is given. */
static void check_table(struct checker *c, const char *path, const struct value *options,
                        const struct value *given, struct value *ret);

/* Checks a value that must be a table of options. `v` NULL: it is not given, and all options get their defaults. */
static void check_given_table(struct checker *c, const char *path, const struct value *options,
                              const struct value *v, struct value *ret)
{
    char shown[160];
    /* Lua's {} may arrive as an empty list: accept it as an empty table */
    if (v == NULL || v->kind == VALUE_MAP || (v->kind == VALUE_LIST && v->count == 0)) {
        check_table(c, path, options, v, ret);
        return;
    }
    /* an item of a list, such as "stores[1]", is written without "name = " */
    config_report_add(c->report, path, "%s is not a table of options; write %s%s{ ... }",
                      v->kind == VALUE_LIST ? "a list" : describe_value(v, shown, sizeof shown),
                      strchr(path, '[') == NULL ? path : "",
                      strchr(path, '[') == NULL ? " = " : "");
}

/* Checks the value `v` of an option of the type `list`. Each item must be a table of options. `v` NULL: the list is
 * empty. */
static void check_list(struct checker *c, const char *path, const struct value *option,
                       const struct value *v, struct value *ret)
{
    char shown[160], item_path[CONFIG_NAME_MAX];
    size_t max_items = (size_t)value_get_u64(option, "max", SIZE_MAX);
    /* an empty map, which is {} in JSON, is also an empty list */
    bool given = v != NULL && !(v->kind == VALUE_MAP && v->count == 0);
    value_put_list(ret);
    if (given && v->kind != VALUE_LIST) {
        config_report_add(c->report, path, "%s is not a list; write %s = { { ... }, { ... } }",
                          v->kind == VALUE_MAP ? "a table with names"
                                               : describe_value(v, shown, sizeof shown),
                          path);
        return;
    }
    if (given && v->count > max_items) {
        config_report_add(c->report, path, "has %zu items; the most is %zu", v->count, max_items);
        return;
    }
    for (size_t i = 0; given && i < v->count; i++) {
        snprintf(item_path, sizeof item_path, "%s[%zu]", path, i + 1);
        check_given_table(c, item_path, value_get(option, "options"), &v->items[i], value_add(ret));
    }
}

static bool is_short_text(struct bytes text)
{
    return text.len <= VALUES_TEXT_MAX && (text.len == 0 || memchr(text.data, 0, text.len) == NULL);
}

/* Checks one value of an option of the type `values`: it must be a number, a boolean or a short text. */
static void check_value(struct checker *c, const char *path, const struct value *v,
                        struct value *ret)
{
    char shown[160];
    describe_value(v, shown, sizeof shown);
    if (v->kind == VALUE_NUMBER && !isfinite(v->number))
        config_report_add(c->report, path, "%s is not finite", shown);
    else if (v->kind == VALUE_BYTES && !is_short_text(buf_bytes(&v->bytes)))
        config_report_add(c->report, path, "%s has more than %d bytes, or a NUL in it", shown,
                          VALUES_TEXT_MAX);
    else if (v->kind != VALUE_NUMBER && v->kind != VALUE_BOOL && v->kind != VALUE_BYTES)
        config_report_add(c->report, path, "%s is neither number, boolean nor text", shown);
    else
        value_put_copy(ret, v);
}

/* Checks a name in an option of the type `values`. The user chooses these names, so only their form is checked. */
static bool check_user_chosen_name(struct checker *c, const char *path, struct bytes name)
{
    bool good = name.len > 0 && name.len <= VALUES_NAME_MAX;
    bool has_folder =
        bytes_starts_with(name, BYTES("rules.")) || bytes_starts_with(name, BYTES("passes."));
    for (size_t i = 0; good && i < name.len; i++)
        good = isalnum(name.data[i]) || name.data[i] == '_' || name.data[i] == '-' ||
               (name.data[i] == '.' && has_folder);
    if (!good)
        config_report_add(
            c->report, path, "\"%.*s\" is not a valid name; use 1 to %d letters, digits, _ and -",
            (int)(name.len < 40 ? name.len : 40), (const char *)name.data, VALUES_NAME_MAX);
    return good;
}

/* Checks a table whose keys the user chooses, and copies it to `ret`. `depth`: 1 for { name = value }, 2 for
 * { script = { name = value } }. */
static void check_values(struct checker *c, const char *path, const struct value *v, int depth,
                         struct value *ret)
{
    char shown[160], full_path[CONFIG_NAME_MAX];
    value_put_map(ret);
    if (v == NULL || (v->kind == VALUE_LIST && v->count == 0))
        return; /* no values are given */
    if (v->kind != VALUE_MAP) {
        config_report_add(
            c->report, path, "%s is not a table of named values; write { name = ... }",
            v->kind == VALUE_LIST ? "a list" : describe_value(v, shown, sizeof shown));
        return;
    }
    for (size_t i = 0; i < v->count; i++) {
        struct bytes name = buf_bytes(&v->keys[i]);
        if (!check_user_chosen_name(c, path, name))
            continue;
        join_path(full_path, path, name);
        struct value *to = value_set_bytes(ret, name);
        if (depth > 1)
            check_values(c, full_path, &v->items[i], depth - 1, to);
        else
            check_value(c, full_path, &v->items[i], to);
    }
}

/* Checks an option of the type `values`: { script = { name = value } }. */
static void check_values_option(struct checker *c, const char *path, const struct value *option,
                                const struct value *v, struct value *ret)
{
    enum { SCRIPT_AND_NAME = 2 }; /* levels of tables */
    size_t count = 0, max_values = (size_t)value_get_u64(option, "max", SIZE_MAX);
    check_values(c, path, v, SCRIPT_AND_NAME, ret);
    for (size_t i = 0; i < ret->count; i++)
        count += ret->items[i].count;
    if (count > max_values)
        config_report_add(c->report, path, "has %zu values; the most is %zu", count, max_values);
}

/* Checks the value `v` of an option, and converts it to `ret`. `v` NULL: the option is not given, and gets its
 * default. */
static void check_option(struct checker *c, const char *path, const struct value *option,
                         const struct value *v, struct value *ret)
{
    char shown[160];
    if (is_type(option, "list")) {
        check_list(c, path, option, v, ret);
        return;
    }
    if (is_type(option, "values")) {
        check_values_option(c, path, option, v, ret);
        return;
    }
    if (is_type(option, "table")) {
        check_given_table(c, path, value_get(option, "options"), v, ret);
        return;
    }
    if (v == NULL)
        v = value_get(option, "default");
    if (v == NULL) { /* only options in the items of a list have no default */
        config_report_add(c->report, path, "is not set");
        return;
    }
    if (is_type(option, "boolean")) {
        if (v->kind == VALUE_BOOL)
            value_put_bool(ret, v->boolean);
        else
            config_report_add(c->report, path, "%s is neither true nor false",
                              describe_value(v, shown, sizeof shown));
    } else if (is_type(option, "names")) {
        check_names(c, path, option, v, ret);
    } else if (is_type(option, "text") || is_type(option, "path") || is_type(option, "address")) {
        (void)check_text(c, path, option, v, ret);
    } else {
        (void)check_number(c, path, option, v, ret);
    }
}

/* Reports an option that does not exist at this place, and says which one the user may have meant. */
static void report_unknown(struct checker *c, const char *path, const struct value *options,
                           struct bytes name)
{
    char full_path[CONFIG_NAME_MAX], word[64], group_buffer[64], all[500];
    join_path(full_path, path, name);
    snprintf(word, sizeof word, "%.*s", (int)name.len, (const char *)name.data);
    struct names known;
    names_of(options, &known);
    const char *group = group_of_option(c->schema, name, group_buffer, sizeof group_buffer);
    const char *meant = nearest(word, known.at, known.count);
    if (group != NULL)
        config_report_add(c->report, full_path, "there is no such option here; it belongs in %s",
                          group);
    else if (meant != NULL)
        config_report_add(c->report, full_path, "there is no such option; did you mean \"%s\"?",
                          meant);
    else
        config_report_add(c->report, full_path, "there is no such option; %s has %s",
                          path[0] != '\0' ? path : "a config", join_names(&known, all, sizeof all));
}

static void check_table(struct checker *c, const char *path, const struct value *options,
                        const struct value *given, struct value *ret)
{
    bool is_map = given != NULL && given->kind == VALUE_MAP;
    for (size_t i = 0; is_map && i < given->count; i++)
        if (find_option(options, buf_bytes(&given->keys[i])) == NULL)
            report_unknown(c, path, options, buf_bytes(&given->keys[i]));
    value_put_map(ret);
    for (size_t i = 0; i < options->count; i++) {
        const struct value *option = &options->items[i];
        char full_path[CONFIG_NAME_MAX], name[CONFIG_NAME_MAX];
        join_path(full_path, path, name_of(option));
        /* with an empty path, this just makes a NUL-terminated copy of the name */
        join_path(name, "", name_of(option));
        check_option(c, full_path, option, is_map ? value_get(given, name) : NULL,
                     value_set(ret, name));
    }
}

err_t config_schema_check(const struct value *schema, const struct value *given,
                          struct config_report *report, struct value **ret, struct err *e)
{
    struct checker c = { report, schema };
    for (size_t i = 0; report->lines != NULL && i < report->lines->count; i++) {
        const struct config_line *l = &report->lines->items[i];
        if (l->earlier_line > 0)
            config_report_add(report, l->path, "is set twice, first in line %u; remove one of them",
                              l->earlier_line);
    }
    struct value *tree = value_new(VALUE_NIL);
    if (given->kind == VALUE_LIST && given->count > 0)
        config_report_add(report, "", "a config is a table of names, name = value; this is a list");
    else
        check_table(&c, "", schema, given, tree);
    if (report->count == 0) {
        *ret = tree;
        return ERR_OK;
    }
    value_free(tree);
    const char *text = (const char *)report->text.data;
    const char *end = memchr(text, '\n', report->text.len);
    char more[40] = "";
    if (report->count > 1)
        snprintf(more, sizeof more, " (and %u more)", report->count - 1);
    return err_set(e, ERR_INVALID_ARGUMENT, "%.*s%s", (int)(end - text), text, more);
}
