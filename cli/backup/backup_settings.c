/* Users, the policy and apps in backups: what user.export, policy.export, policy.revision and app.export return, as
 * JSON. */
#include "backup_settings.h"

#include <stdlib.h>
#include <string.h>

#include "admin.h"
#include "model/mode.h"
#include "base/must.h"

enum {
    RETRY_MS = 30000, /* for how long a command with a temporary error is repeated */
    PAUSE_MS = 200,   /* between two attempts */
};

/* ---- Reading users and scripts from the cluster ---- */

/* Runs an admin command that changes nothing. `*text`: its result, which the caller frees. Repeats the command after
 * temporary errors, for RETRY_MS at most. Returns a code of libflotilla. */
static int run_with_retries(const struct cli *cli, const char *verb, const char *arguments,
                            char **text, struct flotilla_error *error)
{
    uint64_t began = cli_now_ms(cli);
    while (flotilla_admin(cli->db, verb, arguments, text, error) != FLOTILLA_OK) {
        if (!admin_is_temporary(error) || cli_now_ms(cli) - began >= RETRY_MS)
            return error->code;
        cli_sleep(cli, PAUSE_MS);
    }
    return FLOTILLA_OK;
}

static bool is_unknown(const struct flotilla_error *error)
{
    return admin_lacks_verb(error) || admin_failed_with(error, FLOTILLA_UNIMPLEMENTED);
}

/* Runs an admin command, and appends its result to `ret`. `older`, unless NULL, is the command for a node that does not
 * know the first. The rows are worth saving without the result. So if the user lacks the permission, the node does not
 * know the command, or the result is too large, this function only prints a warning and returns CLI_OK. `what` names
 * the result in the warning. */
static int append_admin_result(struct cli *cli, struct backup_settings *s, const char *verb,
                               const char *older, const char *what, struct buf *ret)
{
    struct flotilla_error error;
    char *text = NULL;
    int rc = run_with_retries(cli, verb, "{}", &text, &error);
    if (rc != FLOTILLA_OK && older != NULL && is_unknown(&error))
        rc = run_with_retries(cli, older, "{}", &text, &error);
    if (rc != FLOTILLA_OK && rc != FLOTILLA_PERMISSION_DENIED && rc != FLOTILLA_INVALID_ARGUMENT)
        return cli_error(cli, &error);
    if (rc != FLOTILLA_OK)
        cli_warn(cli, "the backup has no %s: %s", what, error.message);
    else if (strlen(text) > VALUE_TEXT_MAX)
        cli_warn(cli, "the backup has no %s: they exceed the limit of %d MiB", what,
                 VALUE_TEXT_MAX >> 20);
    else
        must_append(ret, BYTES(text));
    if (rc == FLOTILLA_OK)
        flotilla_free(text);
    if (ret->len == 0)
        s->problem = ret == &s->users ? "it lacks the users" : "it lacks the policy";
    return CLI_OK;
}

static int read_apps(struct cli *cli, struct backup_settings *s, struct backup_namespace *all,
                     size_t count)
{
    value_put_list(&s->apps);
    for (struct backup_namespace *ns = all; ns < all + count; ns++) {
        struct flotilla_error error;
        struct value *app = NULL;
        char arguments[40], *text;
        if (mode_parse(ns->mode).kind != MODE_TXN)
            continue;
        snprintf(arguments, sizeof arguments, "{\"namespace_id\":%u}", ns->id);
        if (run_with_retries(cli, "app.export", arguments, &text, &error) != FLOTILLA_OK)
            return cli_error(cli, &error);
        if (value_from_json(BYTES(text), &app, NULL) == ERR_OK && value_get(app, "files") != NULL) {
            struct value *copy = value_add(&s->apps);
            value_put_text(copy, text);
            ns->app = buf_bytes(&copy->bytes);
        }
        value_free(app);
        flotilla_free(text);
    }
    return CLI_OK;
}

/* The cluster may obey hard rules whose files are gone, or are not on this node. */
static void check_rules(struct cli *cli, struct backup_settings *s)
{
    struct value *policy = NULL;
    if (value_from_json(buf_bytes(&s->policy), &policy, NULL) == ERR_OK &&
        value_get(policy, "lacking_rules") != NULL) {
        cli_warn(cli, "the lua_dir of this node lacks hard rules that are in force: put their "
                      "files back, give them up with `flotilla policy adopt --loosen-rules`, or "
                      "name a node that has them with --endpoint");
        s->problem = "it lacks hard rules";
    }
    value_free(policy);
}

int backup_settings_read(struct cli *cli, struct backup_settings *s, struct backup_namespace *all,
                         size_t count)
{
    backup_settings_free(s);
    int code = append_admin_result(cli, s, "user.export", NULL, "users", &s->users);
    if (code == CLI_OK)
        code = append_admin_result(cli, s, "backup.read_policy", "policy.revision", "pushed policy",
                                   &s->policy);
    if (code == CLI_OK)
        code = append_admin_result(cli, s, "policy.export", NULL, "scripts", &s->scripts);
    if (code == CLI_OK)
        check_rules(cli, s);
    return code == CLI_OK ? read_apps(cli, s, all, count) : code;
}

void backup_settings_free(struct backup_settings *s)
{
    value_put_nil(&s->apps);
    buf_free(&s->users);
    buf_free(&s->scripts);
    buf_free(&s->policy);
    s->problem = NULL;
}

/* ---- Counting ---- */

/* Parses backup_head.users or .scripts. NULL: the backup has none. The caller frees the list. */
static struct value *parse_list(struct bytes json)
{
    struct value *list = NULL;
    struct err e;
    if (json.len == 0 || value_from_json(json, &list, &e) != ERR_OK)
        return NULL;
    if (list->kind == VALUE_LIST)
        return list;
    value_free(list);
    return NULL;
}

size_t backup_user_count(const struct backup_head *head)
{
    struct value *list = parse_list(head->users);
    size_t n = list != NULL ? list->count : 0;
    value_free(list);
    return n;
}

/* Like parse_list(), but without the file that policy.export_with_revision makes up if there are no scripts. */
static struct value *parse_scripts(const struct backup_head *head)
{
    struct value *list = parse_list(head->scripts);
    if (list != NULL && list->count == 1 && value_get_bool(&list->items[0], "is_note", false))
        value_put_list(list);
    return list;
}

size_t backup_script_count(const struct backup_head *head)
{
    struct value *list = parse_scripts(head);
    size_t n = list != NULL ? list->count : 0;
    value_free(list);
    return n;
}
