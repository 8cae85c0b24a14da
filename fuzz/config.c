/* Config files. The first byte chooses what gets the input:
 *
 *   0  the scanner that finds the line of each option
 *   1  config_load(), which runs the file in the sandbox and checks the options; the input is also tried as a
 *      variable, after FLOTILLA_
 *   2  the check of the options alone. They are given as JSON, because running Lua takes longer
 *
 * The result must be either a valid config or an error report. */
#include "config/load.h"

#include <stdio.h>

#include "lines.h"
#include "schema_check.h"
#include "fuzz.h"
#include "config/config.h"

/* Each option that the scanner finds must have a line number, and config_lines_find() must find the option too.
 * `before` is the line of an earlier setting of the same option, or 0. */
static void fuzz_lines(struct bytes text)
{
    struct config_lines lines;
    config_lines_scan(&lines, text);
    FUZZ_CHECK(lines.count <= CONFIG_LINES_MAX);
    for (size_t i = 0; i < lines.count; i++) {
        FUZZ_CHECK(strnlen(lines.items[i].path, CONFIG_NAME_MAX) < CONFIG_NAME_MAX);
        FUZZ_CHECK(lines.items[i].line > 0 && lines.items[i].earlier_line <= lines.items[i].line);
        FUZZ_CHECK(config_lines_find(&lines, lines.items[i].path) > 0);
    }
    config_lines_free(&lines);
}

static void fuzz_file(struct bytes text)
{
    struct config config;
    struct buf report = { 0 };
    struct err e = { 0 };
    if (config_load(&(struct config_sources){ .text = text, .name = "fuzz.lua" }, &config, &report,
                    &e) == ERR_OK)
        FUZZ_CHECK(report.len == 0);
    else
        FUZZ_CHECK(report.len > 0 && e.msg[0] != '\0');
    buf_free(&report);
}

static void fuzz_variable(struct bytes text)
{
    char variable[1024];
    const char *environment[] = { variable, NULL };
    struct config config;
    struct err e = { 0 };
    snprintf(variable, sizeof variable, "FLOTILLA_%.*s", (int)text.len, (const char *)text.data);
    const struct config_sources sources = { .text = BYTES("return {}"),
                                            .name = "fuzz.lua",
                                            .environment = environment };
    FUZZ_CHECK(config_load(&sources, &config, NULL, &e) == ERR_OK || e.msg[0] != '\0');
}

/* Checks the options in the input against the schema of the config. */
static void fuzz_options(struct bytes json)
{
    static struct value *schema; /* loaded once and never changed */
    struct err e = { 0 };
    struct value *given = NULL, *checked = NULL;
    if (schema == NULL)
        FUZZ_CHECK(config_load_schema(&schema, &e) == ERR_OK);
    if (value_from_json(json, &given, &e) != ERR_OK)
        return;
    struct config_report report = { .file = "fuzz.lua" };
    err_t rc = config_schema_check(schema, given, &report, &checked, &e);
    FUZZ_CHECK((rc == ERR_OK) == (report.count == 0) && (rc == ERR_OK) == (checked != NULL));
    value_free(given), value_free(checked);
    buf_free(&report.text);
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t len)
{
    if (len == 0)
        return 0;
    struct bytes in = { data + 1, len - 1 };
    switch (data[0] % 3) {
    case 0:
        fuzz_lines(in);
        break;
    case 1:
        fuzz_file(in);
        fuzz_variable(in);
        break;
    case 2:
        fuzz_options(in);
        break;
    }
    return 0;
}
