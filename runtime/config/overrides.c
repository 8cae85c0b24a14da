#include "overrides.h"

#include <assert.h>
#include <ctype.h>
#include <fnmatch.h>
#include <stdio.h>
#include <stdlib.h>
#include <strings.h>

#include "base/must.h"
#include "base/nearest.h"
#include "base/quoted.h"
#include "script/script.h"

#define PREFIX "FLOTILLA_"
enum { OPTIONS_MAX = 256, TYPING_ERRORS_MAX = 2, NAME_BYTES = 64 };

struct option {
    char path[NAME_BYTES];
    char names[2][NAME_BYTES]; /* by enum source, without the prefix */
    struct bytes type;
};
enum source { VARIABLE, FLAG };
static const char *const prefixes[] = { PREFIX, "--" };

struct overrides {
    struct option options[OPTIONS_MAX];
    size_t count;
    struct value *given;
    struct config_report *report;
};

static void list_options(struct overrides *o, const char *group, const struct value *options)
{
    for (size_t i = 0; i < options->count; i++) {
        struct bytes name = value_get_bytes(&options->items[i], "name", BYTES(""));
        struct option x = { .type = value_get_bytes(&options->items[i], "type", BYTES("")) };
        snprintf(x.path, sizeof x.path, "%s%s%.*s", group, group[0] != '\0' ? "." : "",
                 (int)name.len, (const char *)name.data);
        if (bytes_equal(x.type, BYTES("table"))) {
            list_options(o, x.path, value_get(&options->items[i], "options"));
            continue;
        }
        for (size_t k = 0; x.path[k] != '\0'; k++) {
            bool parts = x.path[k] == '.' || x.path[k] == '_';
            x.names[VARIABLE][k] = (char)(parts ? '_' : toupper(x.path[k]));
            x.names[FLAG][k] = (char)(parts ? '-' : x.path[k]);
        }
        assert(o->count < OPTIONS_MAX);
        o->options[o->count++] = x;
    }
}

/* Returns the value of an option in `table`, which gets it if need be. NULL: the file has no table where one belongs,
 * which the check of the schema reports. */
static struct value *place_of(struct value *table, const char *path)
{
    if (table->kind == VALUE_NIL || (table->kind == VALUE_LIST && table->count == 0))
        value_put_map(table);
    if (table->kind != VALUE_MAP)
        return NULL;
    struct bytes key = bytes_from(path, strcspn(path, "."));
    struct value *inner = NULL;
    for (size_t i = 0; i < table->count; i++)
        inner = bytes_equal(buf_bytes(&table->keys[i]), key) ? &table->items[i] : inner;
    inner = inner != NULL ? inner : value_set_bytes(table, key);
    return path[key.len] == '.' ? place_of(inner, path + key.len + 1) : inner;
}

static void put_table(struct overrides *o, const char *path, const char *text, struct value *to)
{
    struct value *table = NULL;
    struct err e = { 0 };
    char *chunk = must_format("return %s", text);
    value_put_map(to);
    if (script_load_table_text(BYTES(chunk), "value", &table, &e) == ERR_OK)
        value_put_copy(to, table);
    else
        config_report_add(o->report, path, "write a Lua table, as in a config file: %s", e.msg);
    value_free(table);
    free(chunk);
}

/* Docker's --env-file and the lists of Compose keep quotes that a shell would remove. Returns a copy of `text` without
 * those around all of it. With `in_parts`, also without those around an item of a list, or around the value of a label.
 * The caller frees it. */
static char *without_quotes(const char *text, bool in_parts)
{
    char *ret = must_strdup(text), *out = ret;
    for (const char *at = text; *at != '\0'; at++) {
        bool opens = strchr("\"'", *at) != NULL &&
                     (at == text || (in_parts && strchr("=, ", at[-1]) != NULL));
        const char *end = !opens ? NULL : in_parts ? strchr(at + 1, *at) : strrchr(at + 1, *at);
        if (end != NULL && (end[1] == '\0' || (in_parts && end[1] == ','))) {
            out = mempcpy(out, at + 1, (size_t)(end - at - 1));
            at = end;
        } else {
            *out++ = *at;
        }
    }
    *out = '\0';
    return ret;
}

/* Gives the option the value that a config file would have for `written`. */
static void set(struct overrides *o, const struct option *x, enum source source,
                const char *written)
{
    enum { DIGITS_MAX = 19 }; /* a longer number may not fit into 64 bits */
    struct value *to = place_of(o->given, x->path);
    char origin[2 * NAME_BYTES];
    bool is_table = bytes_equal(x->type, BYTES("list")) || bytes_equal(x->type, BYTES("values"));
    bool is_numeric = bytes_equal(x->type, BYTES("integer")) ||
                      bytes_equal(x->type, BYTES("size")) ||
                      bytes_equal(x->type, BYTES("duration"));
    if (to == NULL)
        return;
    snprintf(origin, sizeof origin, "%s%s", prefixes[source], x->names[source]);
    value_set_text(o->report->origins, x->path, origin);
    char *text = without_quotes(written, /* in_parts */ !is_table);
    size_t digits = strspn(text, "0123456789");
    /* A node may have made its store at the path with the quotes. Without them it would find none, and start anew. */
    bool keeps_quote = text[0] == '"' || text[0] == '\'';
    if (strstr(x->path, "data_dir") != NULL && (keeps_quote || strcmp(text, written) != 0))
        config_report_add(o->report, x->path,
                          "its quotes would be part of the path: leave them out. If a node has run "
                          "with them, first move its data out of the folder with the quote");
    else if (keeps_quote && strcmp(x->path, "cluster.labels") == 0)
        config_report_add(o->report, x->path,
                          "its quote is not closed, or text follows it: leave the quotes out");
    if (is_table)
        put_table(o, x->path, text, to);
    else if (is_numeric && digits > 0 && digits <= DIGITS_MAX && text[digits] == '\0')
        value_put_u64(to, strtoull(text, NULL, 10));
    else if (bytes_equal(x->type, BYTES("boolean")) &&
             (strcmp(text, "true") == 0 || strcmp(text, "false") == 0))
        value_put_bool(to, text[0] == 't');
    else
        value_put_text(to, text);
    free(text);
}

/* Returns the variable of the only option with this name in its group, as CLUSTER_JOIN for JOIN; else NULL. */
static const char *find_without_group(const struct overrides *o, const char *word)
{
    const char *found = NULL;
    size_t count = 0;
    for (size_t i = 0; i < o->count; i++) {
        const char *dot = strrchr(o->options[i].path, '.');
        if (dot != NULL && strcasecmp(dot + 1, word) == 0 && count++ == 0)
            found = o->options[i].names[VARIABLE];
    }
    return count == 1 ? found : NULL;
}

/* Sets the option that `name` stands for. `text` NULL: a flag without a value. Adds a line to `faults` if it cannot,
 * or to `unknown` if the name is too far from any option's to be a typing error. */
static void apply(struct overrides *o, enum source source, struct bytes name, const char *text,
                  struct buf *faults, struct buf *unknown)
{
    const char *known[OPTIONS_MAX];
    char word[NAME_BYTES], shown[4 * NAME_BYTES];
    snprintf(word, sizeof word, "%.*s", (int)name.len, (const char *)name.data);
    for (size_t i = 0; i < o->count; i++) {
        const struct option *x = &o->options[i];
        known[i] = x->names[source];
        if (strcmp(known[i], word) != 0)
            continue;
        if (text != NULL || bytes_equal(x->type, BYTES("boolean")))
            set(o, x, source, text != NULL ? text : "true");
        else
            must_printf(faults, "--%s: a value is missing\n", word);
        return;
    }
    const char *grouped = source == VARIABLE ? find_without_group(o, word) : NULL;
    const char *meant = grouped != NULL ? grouped : nearest(word, known, o->count);
    quoted_format(shown, sizeof shown, "\"%s%s\"", prefixes[source], word);
    if (meant != NULL)
        must_printf(grouped != NULL || nearest_distance(word, meant) <= TYPING_ERRORS_MAX ? faults
                                                                                          : unknown,
                    "%s is no option; did you mean %s%s?\n", shown, prefixes[source], meant);
    else
        must_printf(unknown, "%s is no option; flotilla config options lists them\n", shown);
}

/* True if a variable, NAME=VALUE without the prefix, has another purpose than an option. */
static bool is_foreign(const char *variable)
{
    static const char *const patterns[] = {
        /* of clients, and of flotilla lock */
        "ENDPOINT=*", "CERTS=*", "USER=*", "PASSWORD=*", "NODE_NAMES=*", "*LIBRARY=*", "LOCK=*",
        "LOCK_TOKEN=*", "BACKUP_KEY=*", "REPOSITORY_TIMEOUT=*",
        /* of builds and tests */
        "VERSION=*", "PREFIX=*", "SOURCE=*", "BUILD=*", "SHARED=*", "SANITIZE=*", "COVERAGE=*",
        "STRICT=*", "*_TEST=*",
        /* Kubernetes sets these for each Service whose name begins with flotilla */
        "*PORT=*://*", "*PORT_[0-9]*_*=*", "*SERVICE_HOST=*", "*SERVICE_PORT*=*"
    };
    for (size_t i = 0; i < sizeof patterns / sizeof *patterns; i++)
        if (fnmatch(patterns[i], variable, 0) == 0)
            return true;
    return false;
}

static bool names_option(const struct overrides *o, struct bytes variable)
{
    for (size_t i = 0; i < o->count; i++)
        if (bytes_equal(BYTES(o->options[i].names[VARIABLE]), variable))
            return true;
    return false;
}

void config_overrides_apply(const struct value *schema, const struct config_sources *sources,
                            struct value *given, struct config_report *report, struct buf *warnings)
{
    struct overrides *o = must_calloc(1, sizeof *o);
    struct buf faults = { 0 }, unknown = { 0 };
    o->given = given;
    o->report = report;
    list_options(o, "", schema);
    for (const char *const *at = sources->environment; at != NULL && *at != NULL; at++) {
        if (strncmp(*at, PREFIX, strlen(PREFIX)) != 0)
            continue;
        const char *variable = *at + strlen(PREFIX);
        struct bytes name = bytes_from(variable, strcspn(variable, "="));
        if (variable[name.len] == '=' && (names_option(o, name) || !is_foreign(variable)))
            apply(o, VARIABLE, name, variable + name.len + 1, &faults, &unknown);
    }
    for (size_t i = 0; i < sources->flag_count; i++)
        apply(o, FLAG, sources->flags[i].name, sources->flags[i].value, &faults, &faults);
    /* A node that has missed its cluster.join would found a cluster of its own. */
    const struct value *init = given->kind == VALUE_MAP ? value_get(given, "init") : NULL;
    bool is_strict =
        init != NULL && init->kind == VALUE_MAP && value_get_bool(init, "if_safe", false);
    must_append(is_strict ? &faults : warnings, buf_bytes(&unknown));
    must_append(&report->text, buf_bytes(&faults));
    report->count += faults.len > 0;
    buf_free(&faults);
    buf_free(&unknown);
    free(o);
}
