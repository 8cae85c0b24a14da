#include "load_options.h"

#include <string.h>

#include "indexed.h"

const struct cli_option load_options[] = {
    { "skip", 0, "N", "skip the first N lines, rows or items, to resume an interrupted load" },
    { "cas", 0, NULL, "write all rows as versioned keys, also those without a version" },
    { "text", 0, NULL, "\"key\" and \"value\" are text, not base64" },
    { "base64", 0, NULL, "\"key\" and \"value\" are base64, also where they look like text" },
    { "key", 0, "NAME", "the column or field with the keys; default: key" },
    { "value", 0, "NAME", "the column or field with the values; default: value" },
    { "record", 0, NULL, "instead of --value: the value is the whole row or object, as JSON" },
    { "no-header", 0, NULL,
      "the table has no header: --key and --value are numbers, by default 1 and 2" },
    { "separator", 0, "CHAR", "the table's separator, or the word tab; default: as in the header" },
    { "encoding", 0, "NAME",
      "of a table or JSON file without a byte order mark, such as windows-1252; default: UTF-8" },
    { "format", 0, "NAME", "dump, csv, json or jsonl; default: told from the first bytes" },
    { "last-wins", 0, NULL, "if rows give one key different values, store the last one" },
    { "all-rows", 0, NULL, "also store rows that look like a repeated header, or like totals" },
    { "no-expiry", 0, NULL, "make keys permanent that have an expiry or a lease in the file" },
    { "no-flags", 0, NULL, "store keys of Consul without their flags" },
    BYPASS_INDEXES_OPTION,
    { "partial", 0, NULL, "accept a dump that lacks its last rows, or an empty file" },
    { 0 },
};

int load_options_read(struct cli *cli, struct import_options *o)
{
    static const char *const formats[] = { [IMPORT_DUMP] = "dump",
                                           [IMPORT_CSV] = "csv",
                                           [IMPORT_JSON] = "json",
                                           [IMPORT_LINES] = "jsonl" };
    const char *format = cli_given(cli, "format"), *separator = cli_given(cli, "separator");
    *o = (struct import_options){ .key = cli_given(cli, "key"),
                                  .value = cli_given(cli, "value"),
                                  .encoding = cli_given(cli, "encoding"),
                                  .no_header = cli_given(cli, "no-header") != NULL,
                                  .record = cli_given(cli, "record") != NULL,
                                  .no_expiry = cli_given(cli, "no-expiry") != NULL,
                                  .no_flags = cli_given(cli, "no-flags") != NULL,
                                  .all_rows = cli_given(cli, "all-rows") != NULL,
                                  .last_wins = cli_given(cli, "last-wins") != NULL,
                                  .text = cli_given(cli, "text") != NULL,
                                  .base64 = cli_given(cli, "base64") != NULL };
    for (enum import_format f = IMPORT_DUMP; format != NULL && f <= IMPORT_LINES; f++)
        if (strcmp(format, formats[f]) == 0)
            o->format = f;
    if (format != NULL && o->format == IMPORT_UNKNOWN)
        return cli_usage(
            cli, "--format is dump, csv (also for TSV), json (also for etcd and Consul), or jsonl");
    if (separator != NULL) {
        if (strcmp(separator, "tab") == 0 || strcmp(separator, "\\t") == 0)
            separator = "\t";
        if (strlen(separator) != 1 || strchr("\"\r\n", separator[0]) != NULL)
            return cli_usage(cli, "--separator is one character, such as ';', or the word tab");
        o->separator = separator[0];
    }
    int code;
    const char *skip_text = cli_given(cli, "skip");
    if (o->record && o->value != NULL)
        return cli_usage(cli, "--record makes the whole row the value: leave out --value");
    if (o->text && o->base64)
        return cli_usage(cli, "--text and --base64 cannot be used together");
    if (skip_text != NULL && !cli_number(cli, "--skip", skip_text, UINT64_MAX, &o->skip, &code))
        return code;
    return CLI_OK;
}
