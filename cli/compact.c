/* flotilla store compact: starts a full compaction on one store after the other, and waits for its end. */
#include <inttypes.h>
#include <time.h>
#include <unistd.h>

#include "admin.h"
#include "base/units.h"
#include "show.h"

static uint64_t number_of(const struct value *answer, const char *field)
{
    return (uint64_t)value_get_number(answer, field, 0);
}

static bool state_is(const struct value *answer, const char *state)
{
    return bytes_equal(value_get_bytes(answer, "state", BYTES("")), BYTES(state));
}

/* Replaces `*answer` by the store's state until its compaction has ended. Shows its size meanwhile, on a terminal. */
static int wait_for_end(struct cli *cli, const struct value *store, struct value **answer)
{
    const struct timespec pause = { .tv_nsec = 500000000 };
    bool shows = isatty(fileno(cli->err)) == 1;
    int code = CLI_OK;
    while (code == CLI_OK && state_is(*answer, "running")) {
        char size[UNITS_TEXT_MAX];
        units_about_bytes(number_of(*answer, "bytes"), size);
        if (shows)
            fprintf(cli->err, "compacting store %" PRIu64 ": %s", value_get_u64(store, "id", 0),
                    size);
        nanosleep(&pause, NULL);
        if (shows)
            fputs("\r\x1b[K", cli->err);
        value_free(*answer);
        *answer = NULL;
        code = admin_call(cli, "store.compaction", store, answer);
    }
    return code;
}

/* Compacts a store, and adds its row to the list `rows`. */
static int compact(struct cli *cli, uint64_t id, struct value *rows)
{
    struct value store = { 0 }, *answer = NULL;
    char missing[UNITS_TEXT_MAX];
    value_put_map(&store);
    value_put_u64(value_set(&store, "id"), id);
    int code = admin_call(cli, "store.compact", &store, &answer);
    uint64_t before = code == CLI_OK ? number_of(answer, "bytes") : 0;
    if (code == CLI_OK)
        code = wait_for_end(cli, &store, &answer);
    if (code == CLI_OK && !state_is(answer, "done"))
        code = cli_fail(cli, CLI_NO, "store %" PRIu64 " has restarted: run the command again", id);
    if (code == CLI_OK) {
        struct value *row = value_add(rows);
        value_put_map(row);
        value_put_u64(value_set(row, "id"), id);
        value_put_u64(value_set(row, "before_bytes"), before);
        value_put_u64(value_set(row, "after_bytes"), number_of(answer, "bytes"));
        units_about_bytes(number_of(answer, "missing_bytes"), missing);
    }
    if (code == CLI_OK && number_of(answer, "missing_bytes") > 0)
        code =
            cli_fail(cli, CLI_NO,
                     "store %" PRIu64
                     " needs %s more free space to compact all its files: delete its file BALLAST, "
                     "or make room in another way",
                     id, missing);
    value_put_nil(&store);
    value_free(answer);
    return code;
}

/* Goes on after a store has failed, and returns the exit code of the last failure. */
static int compact_all(struct cli *cli, struct value *rows)
{
    struct value nothing = { 0 }, *stores = NULL;
    value_put_map(&nothing);
    int code = admin_call(cli, "store.list", &nothing, &stores);
    for (size_t i = 0; stores != NULL && i < stores->count; i++) {
        const struct value *s = &stores->items[i];
        int result = state_is(s, "removed") || state_is(s, "gateway")
                         ? CLI_OK
                         : compact(cli, value_get_u64(s, "id", 0), rows);
        code = result != CLI_OK ? result : code;
    }
    value_put_nil(&nothing);
    value_free(stores);
    return code;
}

static int run_compact(struct cli *cli, int argc, char **argv)
{
    struct value rows = { 0 };
    uint64_t id = 0;
    int code;
    if (argc > 0 && !cli_number(cli, "ID", argv[0], UINT64_MAX, &id, &code))
        return code;
    value_put_list(&rows);
    code = cli_connect(cli);
    if (code == CLI_OK)
        code = argc > 0 ? compact(cli, id, &rows) : compact_all(cli, &rows);
    if (rows.count > 0)
        show(cli, &rows);
    value_put_nil(&rows);
    return code;
}

const struct cli_command cli_compact_commands[] = {
    { .name = "store compact",
      .arguments = "[ID]",
      .summary = "free the disk space of all deleted and replaced rows",
      .detail =
          "Stores free space by themselves where that is worth the work. This command frees the rest, and may rewrite all data\n"
          "of a store, which keeps serving. Without ID it compacts one store after the other. Ctrl-C ends only the wait. Rows\n"
          "that a running backup needs stay.\n",
      .examples = "flotilla store compact 3\nflotilla store compact\n",
      .least = 0,
      .most = 1,
      .formats = true,
      .connects = true,
      .run = run_compact },
    { 0 },
};
