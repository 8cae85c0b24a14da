/* A program that runs when the project is built. It generates config/options.h from config/schema.lua:
 *
 *   struct config            a field for each option, with its documentation
 *   CONFIG_OPTIONS(OPTION)   OPTION(kind, name) for each option that is a single value; kind: TEXT, BOOL, U32 or U64
 *   CONFIG_DEFAULTS          an initializer of struct config
 *
 * usage: generate_options SCHEMA OUTPUT */
#include <inttypes.h>
#include <stdio.h>
#include <string.h>

#include "schema_check.h"
#include "script/script.h"

enum { FILE_MAX = 1 << 20 };

static bool is_type(const struct value *option, const char *type)
{
    return bytes_equal(value_get_bytes(option, "type", BYTES("")), BYTES(type));
}

static void print_text(FILE *out, struct bytes text)
{
    fprintf(out, "%.*s", (int)text.len, (const char *)text.data);
}

/* Returns the kind of an option that is a single value: "TEXT", "BOOL", "U32" or "U64"; NULL: it is not a single value.
 * `value`: the option's default. */
static const char *kind_of(const struct value *option, const struct value *value)
{
    uint64_t max = UINT64_MAX;
    if (value->kind == VALUE_BYTES)
        return "TEXT";
    if (value->kind == VALUE_BOOL)
        return "BOOL";
    if (value->kind != VALUE_U64)
        return NULL;
    return config_schema_bound(option, "max", &max) && max <= UINT32_MAX ? "U32" : "U64";
}

/* ---- struct config ------------------------------------------------------------------------------------------- */

/* Returns the constant for the size of a text option's field. */
static const char *size_constant_of(const struct value *option)
{
    return is_type(option, "address") ? "CONFIG_ADDRESS_MAX" : "CONFIG_PATH_MAX";
}

/* Prints the field of an option; for a list, a count and an array. `value` is the default. */
static void print_field(FILE *out, int indent, const struct value *option,
                        const struct value *value)
{
    struct bytes name = value_get_bytes(option, "name", BYTES(""));
    const char *kind = kind_of(option, value);
    fprintf(out, "%*s", indent, "");
    if (is_type(option, "list")) {
        fprintf(out, "uint32_t count;\n%*sstruct config_store ", indent, "");
        print_text(out, name);
        fprintf(out, "[CONFIG_STORES_MAX];");
    } else if (is_type(option, "values")) {
        fprintf(out, "struct config_params ");
        print_text(out, name);
        fprintf(out, ";");
    } else if (strcmp(kind, "TEXT") == 0) {
        fprintf(out, "char ");
        print_text(out, name);
        fprintf(out, "[%s];", size_constant_of(option));
    } else {
        fprintf(out, "%s ",
                strcmp(kind, "BOOL") == 0  ? "bool"
                : strcmp(kind, "U32") == 0 ? "uint32_t"
                                           : "uint64_t");
        print_text(out, name);
        fprintf(out, ";");
    }
    fprintf(out, " /* ");
    print_text(out, value_get_bytes(option, "doc", BYTES("")));
    fprintf(out, " */\n");
}

/* Prints the fields of a struct: one for each option, and an inner struct for each group of options. `values`: the
 * defaults, in the same order. */
static void print_struct(FILE *out, int indent, const struct value *options,
                         const struct value *values)
{
    for (size_t i = 0; i < options->count; i++) {
        const struct value *o = &options->items[i], *inner = value_get(o, "options");
        if (inner == NULL || is_type(o, "list")) {
            print_field(out, indent, o, &values->items[i]);
            continue;
        }
        fprintf(out, "%*sstruct { /* ", indent, "");
        print_text(out, value_get_bytes(o, "doc", BYTES("")));
        fprintf(out, " */\n");
        print_struct(out, indent + 4, inner, &values->items[i]);
        fprintf(out, "%*s} ", indent, "");
        print_text(out, value_get_bytes(o, "name", BYTES("")));
        fprintf(out, ";\n");
    }
}

/* ---- The macros ---------------------------------------------------------------------------------------------- */

/* Prints OPTION(kind, name) for each option that is a single value. `group`: "", or the name of the options' group with
 * a dot: "limits." */
static void print_option_list(FILE *out, const char *group, const struct value *options,
                              const struct value *values)
{
    for (size_t i = 0; i < options->count; i++) {
        const struct value *o = &options->items[i], *inner = value_get(o, "options");
        struct bytes name = value_get_bytes(o, "name", BYTES(""));
        const char *kind = kind_of(o, &values->items[i]);
        char path[CONFIG_NAME_MAX];
        snprintf(path, sizeof path, "%s%.*s", group, (int)name.len, (const char *)name.data);
        if (kind != NULL) {
            fprintf(out, " \\\n    OPTION(%s, %s)", kind, path);
        } else if (inner != NULL && !is_type(o, "list")) {
            strcat(path, ".");
            print_option_list(out, path, inner, &values->items[i]);
        }
    }
}

/* Prints `.name = default,` for each option, and an inner initializer for each group of options. */
static void print_defaults(FILE *out, const struct value *options, const struct value *values)
{
    for (size_t i = 0; i < options->count; i++) {
        const struct value *o = &options->items[i], *v = &values->items[i];
        struct bytes name = value_get_bytes(o, "name", BYTES(""));
        if (is_type(o, "list") || is_type(o, "values"))
            continue; /* empty by default */
        fprintf(out, " \\\n    .%.*s = ", (int)name.len, (const char *)name.data);
        if (v->kind == VALUE_BYTES)
            fprintf(out, "\"%.*s\",", (int)v->bytes.len, (const char *)v->bytes.data);
        else if (v->kind == VALUE_BOOL)
            fprintf(out, "%s,", v->boolean ? "true" : "false");
        else if (v->kind == VALUE_U64)
            fprintf(out, "%" PRIu64 "u,", v->u64);
        else {
            fprintf(out, "{");
            print_defaults(out, value_get(o, "options"), v);
            fprintf(out, " },");
        }
    }
}

/* ---- Files --------------------------------------------------------------------------------------------------- */

static err_t read_schema(const char *path, struct value **ret, struct err *e)
{
    static char text[FILE_MAX];
    FILE *in = fopen(path, "r");
    if (in == NULL)
        return err_set(e, ERR_NOT_FOUND, "could not open %s", path);
    size_t len = fread(text, 1, sizeof text, in);
    fclose(in);
    return script_load_table_text(bytes_from(text, len), path, ret, e);
}

int main(int argc, char **argv)
{
    struct value *schema, *defaults, *empty_config = value_new(VALUE_MAP);
    struct config_report report = { .file = "defaults" };
    struct err e = { 0 };
    /* checking an empty config gives the default of every option */
    if (argc != 3 || read_schema(argv[1], &schema, &e) != ERR_OK ||
        config_schema_check(schema, empty_config, &report, &defaults, &e) != ERR_OK) {
        fprintf(stderr, "%s\n", argc == 3 ? e.msg : "usage: generate_options SCHEMA OUTPUT");
        return 1;
    }
    FILE *out = fopen(argv[2], "w");
    if (out == NULL) {
        perror(argv[2]);
        return 1;
    }
    fprintf(
        out,
        "/* Generated from config/schema.lua by runtime/config/generate_options.c: change options in "
        "schema.lua. */\n"
        "#pragma once\n\nstruct config {\n");
    print_struct(out, 4, schema, defaults);
    fprintf(
        out,
        "    struct config_member member; /* no option */\n"
        "    /* These are flags of the command line, not options of a config file. */\n"
        "    bool accept_panic; /* `flotilla start` starts despite a panic mark */\n"
        "    bool accept_loss;  /* it gives up the keys that damage has cost */\n"
        "    bool migrate;      /* it migrates old data, although the cluster has other stores */\n"
        "    char join_token[128]; /* `flotilla init` joins a cluster with this token; \"\": there "
        "is no token */\n};\n\n#define CONFIG_OPTIONS(OPTION)");
    print_option_list(out, "", schema, defaults);
    fprintf(out, "\n\n#define CONFIG_DEFAULTS");
    print_defaults(out, schema, defaults);
    fprintf(out, "\n");
    value_free(schema);
    value_free(defaults);
    value_free(empty_config);
    return fclose(out) == 0 ? 0 : 1;
}
