/* flotilla config check and config options; the other config commands are admin verbs. */
#include <errno.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

#include "base/must.h"
#include "config_file.h"
#include "config/load.h"
#include "node/cgroup.h"
#include "show.h"

/* Reads a file, but stops soon after CONFIG_TEXT_MAX bytes, because config_load() refuses a longer text. Returns false
 * and sets errno if the file could not be read. */
static bool read_text(const char *path, struct buf *ret)
{
    FILE *f = fopen(path, "rb");
    if (f == NULL)
        return false;
    enum { BLOCK = 64 << 10 };
    size_t n = 1;
    bool ok = true;
    while (ok && n > 0 && ret->len <= CONFIG_TEXT_MAX) {
        uint8_t *dest = buf_reserve(ret, BLOCK);
        n = dest != NULL ? fread(dest, 1, BLOCK, f) : 0;
        ret->len += n;
        ok = dest != NULL && !ferror(f);
    }
    int saved_errno = errno;
    fclose(f);
    errno = saved_errno;
    return ok;
}

static err_t load(const struct cli *cli, const char *path, struct bytes text, struct config *ret,
                  struct buf *report, struct err *e)
{
    struct config_flag flags[CLI_FLAGS_MAX];
    for (size_t i = 0; i < cli->flag_count; i++) {
        const char *word = cli->flags[i][0], *equals = strchr(word, '=');
        flags[i] = (struct config_flag){ bytes_from(word, strcspn(word, "=")),
                                         equals != NULL ? equals + 1 : cli->flags[i][1] };
    }
    const struct config_sources sources = { .cgroup = node_cgroup(),
                                            .text = path != NULL ? text : BYTES("return {}"),
                                            .name = path != NULL ? path : "config",
                                            .environment = (const char *const *)environ,
                                            .flags = flags,
                                            .flag_count = cli->flag_count };
    return config_load(&sources, ret, report, e);
}

int config_file_read(struct cli *cli, const char *path, struct config *ret)
{
    struct buf text = { 0 }, report = { 0 };
    struct err e = { 0 };
    if (path != NULL && !read_text(path, &text)) {
        int code =
            cli_fail(cli, CLI_USAGE, "could not read the config %s: %s%s", path, strerror(errno),
                     errno == ENOENT ? "; flotilla config options lists what it can say" : "");
        buf_free(&text);
        return code;
    }
    err_t rc = load(cli, path, buf_bytes(&text), ret, &report, &e);
    if (rc != ERR_OK && report.len == 0)
        must_printf(&report, "%s\n", e.msg);
    fflush(cli->out);
    if (report.len > 0)
        text_print(cli->err, buf_bytes(&report));
    buf_free(&text);
    buf_free(&report);
    return rc == ERR_OK ? CLI_OK : CLI_USAGE;
}

static int run_check(struct cli *cli, int argc, char **argv)
{
    struct config config;
    const char *name = argc > 0 ? argv[0] : "config";
    int code = config_file_read(cli, argc > 0 ? name : NULL, &config);
    if (code != CLI_OK)
        return code;
    if (config_warning(&config) != NULL)
        fprintf(cli->err, "%s: warning: %s\n", name, config_warning(&config));
    if (argc == 0)
        fputs("only variables and flags were checked; for a file: flotilla config check FILE\n",
              cli->err);
    fprintf(cli->out, "%s: sound\n", name);
    return CLI_OK;
}

/* ---- config options: all options with their defaults and descriptions ---- */

/* Adds a row for each option. `path`: the group that the options are in, such as "log"; "": no group. */
static void add_options(struct show_rows *rows, const char *path, const struct value *options)
{
    for (size_t i = 0; i < options->count; i++) {
        const struct value *o = &options->items[i];
        struct bytes name = value_get_bytes(o, "name", BYTES(""));
        struct bytes doc = value_get_bytes(o, "doc", BYTES(""));
        char full_name[128];
        snprintf(full_name, sizeof full_name, "%s%s%.*s", path, path[0] != '\0' ? "." : "",
                 (int)name.len, (const char *)name.data);
        const struct value *inner = value_get(o, "options"),
                           *default_value = value_get(o, "default");
        bool is_list = bytes_equal(value_get_bytes(o, "type", BYTES("")), BYTES("list"));
        bool is_values = bytes_equal(value_get_bytes(o, "type", BYTES("")), BYTES("values"));
        /* a group of options, such as "log", gets no row: only its members do */
        if (inner != NULL && !is_list) {
            add_options(rows, full_name, inner);
            continue;
        }
        struct value *row = show_rows_add(rows);
        value_put_text(value_set(row, "option"), full_name);
        value_put_bytes(value_set(row, "type"), value_get_bytes(o, "type", BYTES("")));
        /* options of the types `list` and `values` always have an empty default */
        if (default_value != NULL && !is_list && !is_values)
            value_put_copy(value_set(row, "default"), default_value);
        else
            value_put_text(value_set(row, "default"), "");
        value_put_bytes(value_set(row, "doc"), doc);
        /* add a row, named NAME[].OPTION, for each option that an element of the list has */
        if (is_list) {
            snprintf(full_name + strlen(full_name), sizeof full_name - strlen(full_name), "[]");
            add_options(rows, full_name, inner);
        }
    }
}

static int run_options(struct cli *cli, int argc, char **argv)
{
    (void)argc, (void)argv;
    struct value *schema;
    struct err e = { 0 };
    if (config_load_schema(&schema, &e) != ERR_OK)
        return cli_fail(cli, CLI_FAILED, "%s", e.msg);
    struct show_rows rows;
    show_rows_begin(&rows, cli, CLI_TEXT, /* cut */ 0);
    add_options(&rows, "", schema);
    show_rows_end(&rows);
    value_free(schema);
    return CLI_OK;
}

const struct cli_command cli_config_commands[] = {
    { .name = "config check",
      .arguments = "[FILE]",
      .summary = "check a config file",
      .detail =
          "Prints one line per mistake: file:line: option: what is wrong; what to write. Exits with 2 if there is one.\n"
          "Variables and flags count as for `flotilla start`.\n",
      .examples = "flotilla config check config/dev.lua\n",
      .most = 1,
      .sets_config = true,
      .run = run_check },
    { .name = "config options",
      .arguments = "",
      .summary = "list all options with their defaults",
      .examples = "flotilla config options\nflotilla config options -o json\n",
      .formats = true,
      .run = run_options },
    { 0 },
};
