/* flotilla tso: gets unique timestamps from the timestamp oracle. */
#include <stdlib.h>

#include "show.h"
#include "text.h"

/* TIMESTAMPS_PER_REQUEST: the most that one request gets. LOGICAL_BITS: bits of the counter in a timestamp. */
enum { COUNT_MAX = 1000000, TIMESTAMPS_PER_REQUEST = 10000, LOGICAL_BITS = 18 };

/* Adds a row with a timestamp. Except in the raw format, the row also has the time and the counter of the timestamp. */
static void show_timestamp(struct show_rows *rows, uint64_t stamp)
{
    struct value *row = show_rows_add(rows);
    uint64_t ms = stamp >> LOGICAL_BITS;
    value_put_u64(value_set(row, "stamp"), stamp);
    if (rows->cli->format == CLI_RAW)
        return;
    char time_text[UNITS_TEXT_MAX];
    text_time(ms, time_text);
    value_put_text(value_set(row, "time"), time_text);
    value_put_u64(value_set(row, "counter"), stamp & ((1u << LOGICAL_BITS) - 1));
}

static int run_tso(struct cli *cli, int argc, char **argv)
{
    (void)argc, (void)argv;
    uint64_t count = 1, first;
    int code = CLI_OK;
    const char *text = cli_given(cli, "count");
    if (text != NULL && !cli_number(cli, "--count", text, COUNT_MAX, &count, &code))
        return code;
    if (count == 0)
        return cli_usage(cli, "--count must be at least 1");
    code = cli_connect(cli);
    if (code != CLI_OK)
        return code;
    struct show_rows rows;
    show_rows_begin(&rows, cli, CLI_TEXT, /* cut */ 0);
    while (count > 0 && code == CLI_OK) {
        struct flotilla_error error;
        uint32_t n = count < TIMESTAMPS_PER_REQUEST ? (uint32_t)count : TIMESTAMPS_PER_REQUEST;
        if (flotilla_get_tso(cli->db, n, &first, &error) != FLOTILLA_OK)
            code = cli_error(cli, &error);
        for (uint32_t i = 0; code == CLI_OK && i < n; i++)
            show_timestamp(&rows, first + i);
        count -= n;
    }
    show_rows_end(&rows);
    return code;
}

static const struct cli_option options[] = {
    { "count", 0, "N", "how many (default: 1)" },
    { 0 },
};

const struct cli_command cli_tso_commands[] = {
    { .name = "tso",
      .arguments = "",
      .summary = "get timestamps",
      .detail =
          "Each is greater than every one handed out before, to anybody, also across restarts. A stamp\n"
          "is milliseconds since 1970 times 2^18, plus a counter. -o raw gives the number alone.\n",
      .examples = "flotilla tso\nflotilla tso --count 3\nflotilla tso -o raw\n",
      .options = options,
      .least = 0,
      .most = 0,
      .formats = true,
      .connects = true,
      .run = run_tso },
    { 0 },
};
