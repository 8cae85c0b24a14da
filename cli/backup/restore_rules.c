/* A new namespace begins on the stores of the region that it is split from. A restore writes no row before its regions
 * have moved to the stores that the placement rules allow. */
#include <inttypes.h>
#include <time.h>

#include "admin.h"
#include "restore_int.h"

enum { POLL_MS = 250, PATIENCE_MS = 120000 /* without progress */ };

/* Returns the result of the verb policy.pending. NULL: the node is too old for rules, or the restore has failed. */
static struct value *ask(struct restore *r)
{
    struct flotilla_error error;
    struct value *answer = NULL;
    char *text = NULL, arguments[40];
    uint32_t newest = 0;
    for (size_t i = 0; i < r->target_count; i++)
        newest = r->targets[i].id > newest ? r->targets[i].id : newest;
    snprintf(arguments, sizeof arguments, "{\"namespace\":%" PRIu32 "}", newest);
    if (flotilla_admin(r->cli->db, "policy.pending", arguments, &text, &error) != FLOTILLA_OK) {
        if (!bytes_starts_with(BYTES(error.message), BYTES("there is no verb")))
            r->code = cli_error(r->cli, &error);
    } else if (value_from_json(BYTES(text), &answer, NULL) != ERR_OK) {
        r->code = cli_fail(r->cli, CLI_FAILED, "the answer of policy.pending is not valid JSON");
    }
    flotilla_free(text);
    return answer;
}

void restore_wait_for_rules(struct restore *r)
{
    const struct timespec pause = { .tv_nsec = POLL_MS * 1000000L };
    uint64_t fewest = UINT64_MAX, since = progress_now();
    char shown[200] = "";
    while (may_continue(r)) {
        struct value *answer = ask(r);
        struct bytes what = value_get_bytes(answer, "waits_for", BYTES(""));
        uint64_t regions = value_get_u64(answer, "regions", UINT64_MAX);
        char text[sizeof shown];
        snprintf(text, sizeof text, "%.*s", (int)what.len, (const char *)what.data);
        struct bytes warning = value_get_bytes(answer, "warning", BYTES(""));
        if (what.len == 0 && warning.len > 0)
            (void)cli_fail(r->cli, CLI_OK, "%.*s", (int)warning.len, (const char *)warning.data);
        value_free(answer);
        if (text[0] == '\0')
            return;
        if (strcmp(text, shown) != 0)
            fprintf(r->cli->err, "flotilla restore: waiting for %s\n", strcpy(shown, text));
        if (regions < fewest) {
            fewest = regions;
            since = progress_now();
        }
        if (progress_now() - since > PATIENCE_MS)
            r->code =
                cli_fail(r->cli, CLI_FAILED,
                         "waited in vain for %s, and wrote no rows: they could reach stores that a "
                         "rule forbids. See flotilla policy rules and flotilla policy decisions",
                         text);
        nanosleep(&pause, NULL);
        restore_stop_if_replaced(r);
    }
}
