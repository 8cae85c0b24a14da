/* Users, the policy and apps in backups: what user.export, policy.export, policy.revision and app.export return, as
 * JSON. */
#include "backup_settings.h"

#include <inttypes.h>
#include <stdlib.h>
#include <string.h>
#include <time.h>

#include "admin.h"
#include "base/mode.h"
#include "base/must.h"
#include "progress.h"
#include "policy/policy_files.h"

enum {
    RETRY_MS = 30000, /* for how long a command with a temporary error is repeated */
    PAUSE_MS = 200,   /* between two attempts */
};

/* ---- Reading users and scripts from the cluster ---- */

/* Returns true if an admin command has failed with a transient error, such as UNAVAILABLE while the PD leader changes.
 *
 * If the error occurs inside the command's Lua script, it arrives wrapped: the code is INVALID_ARGUMENT, and the
 * message begins with the real code ("UNAVAILABLE: ..."). This function unwraps it by setting error->code to the real
 * code. */
static bool is_temporary(struct flotilla_error *error)
{
    static const int codes[] = { FLOTILLA_UNAVAILABLE, FLOTILLA_SERVER_IS_BUSY, FLOTILLA_NOT_LEADER,
                                 FLOTILLA_DEADLINE_EXCEEDED, FLOTILLA_UNDETERMINED };
    for (size_t i = 0; i < sizeof codes / sizeof *codes; i++) {
        const char *name = flotilla_code_name(codes[i]);
        size_t len = strlen(name);
        bool is_wrapped = error->code == FLOTILLA_INVALID_ARGUMENT &&
                          strncmp(error->message, name, len) == 0 && error->message[len] == ':';
        if (error->code != codes[i] && !is_wrapped)
            continue;
        error->code = codes[i];
        return true;
    }
    return false;
}

/* Runs an admin command that changes nothing. `*text`: its result, which the caller frees. Repeats the command after
 * temporary errors, for RETRY_MS at most. Returns a code of libflotilla. */
static int run_with_retries(const struct cli *cli, const char *verb, const char *arguments,
                            char **text, struct flotilla_error *error)
{
    const struct timespec pause = { .tv_nsec = PAUSE_MS * 1000000L };
    uint64_t began = progress_now();
    while (flotilla_admin(cli->db, verb, arguments, text, error) != FLOTILLA_OK) {
        if (!is_temporary(error) || progress_now() - began >= RETRY_MS)
            return error->code;
        nanosleep(&pause, NULL);
    }
    return FLOTILLA_OK;
}

static bool is_unknown(const struct flotilla_error *error)
{
    return bytes_starts_with(BYTES(error->message), BYTES("there is no verb")) ||
           bytes_starts_with(BYTES(error->message), BYTES("UNIMPLEMENTED"));
}

/* Runs an admin command, and appends its result to `ret`. The result is optional for a backup. So if the user lacks the
 * permission, the node does not know the command, or the result is too large, this function only prints a warning and
 * returns CLI_OK. `what` names the result in the warning. */
static int append_admin_result(struct cli *cli, const char *verb, const char *what, struct buf *ret)
{
    struct flotilla_error error;
    char *text;
    if (run_with_retries(cli, verb, "{}", &text, &error) != FLOTILLA_OK) {
        if (error.code != FLOTILLA_PERMISSION_DENIED && error.code != FLOTILLA_INVALID_ARGUMENT)
            return cli_error(cli, &error);
        if (strcmp(verb, "policy.revision") == 0 && is_unknown(&error))
            return CLI_OK; /* earlier versions have no revisions */
        cli_fail(cli, /* warning only */ 0, "the backup has no %s: %s", what, error.message);
        return CLI_OK;
    }
    if (strlen(text) > VALUE_TEXT_MAX)
        cli_fail(cli, /* warning only */ 0, "the backup has no %s: they exceed the limit of %d MiB",
                 what, VALUE_TEXT_MAX >> 20);
    else
        must_append(ret, BYTES(text));
    flotilla_free(text);
    return CLI_OK;
}

int backup_settings_read(struct cli *cli, struct backup_settings *ret)
{
    int code = append_admin_result(cli, "user.export", "users", &ret->users);
    if (code == CLI_OK)
        code = append_admin_result(cli, "policy.revision", "pushed policy", &ret->policy);
    return code == CLI_OK ? append_admin_result(cli, "policy.export", "scripts", &ret->scripts)
                          : code;
}

int backup_settings_read_apps(struct cli *cli, struct backup_settings *s,
                              struct backup_namespace *all, size_t count)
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
            return is_unknown(&error)
                       ? cli_fail(cli, /* warning only */ 0,
                                  "the backup has no apps: a node runs a version without them")
                       : cli_error(cli, &error);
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

void backup_settings_free(struct backup_settings *s)
{
    value_put_nil(&s->apps);
    buf_free(&s->users);
    buf_free(&s->scripts);
    buf_free(&s->policy);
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

/* Returns the revision that the verb policy.export_with_revision has added to the scripts. NULL: there is none. */
static struct value *parse_revision_of_scripts(const struct backup_head *head)
{
    struct value *list = parse_list(head->scripts), *policy = NULL;
    if (list != NULL && list->count > 0 && value_get(&list->items[0], "revision") != NULL) {
        policy = value_new(VALUE_NIL);
        value_put_copy(policy, value_get(&list->items[0], "revision"));
    }
    value_free(list);
    return policy;
}

/* Parses backup_head.policy. NULL: nothing was pushed or set. The caller frees the revision. */
static struct value *parse_policy(const struct backup_head *head)
{
    struct value *policy = NULL;
    if (head->policy.len == 0)
        policy = parse_revision_of_scripts(head);
    else if (value_from_json(head->policy, &policy, NULL) != ERR_OK)
        return NULL;
    const struct value *params = value_get(policy, "params");
    if (params != NULL &&
        (value_get(policy, "files") != NULL || (params->kind == VALUE_MAP && params->count > 0)))
        return policy;
    value_free(policy);
    return NULL;
}

void backup_mention_settings(const struct cli *cli, const struct backup_head *head)
{
    size_t users = backup_user_count(head), scripts = backup_script_count(head);
    if (users > 0)
        fprintf(cli->err,
                "flotilla restore: the backup also has %zu users: run it again with --users\n",
                users);
    struct value *policy = parse_policy(head);
    bool is_pushed = value_get(policy, "files") != NULL;
    if (policy != NULL)
        fprintf(cli->err, "flotilla restore: the backup also has a policy: unless you have "
                          "restored it already, run it again with --policy\n");
    value_free(policy);
    if (scripts > 0 && !is_pushed)
        fprintf(
            cli->err,
            "flotilla restore: the backup also has %zu scripts: run it again with --scripts FOLDER\n",
            scripts);
}

/* ---- Restoring ---- */

int backup_restore_users(struct cli *cli, const struct backup_head *head)
{
    struct value arguments = { 0 }, *answer;
    size_t users = backup_user_count(head);
    if (users == 0)
        return cli_fail(cli, CLI_NO, "the backup has no users");
    int code = cli_connect(cli);
    if (code != CLI_OK)
        return code;
    value_put_map(&arguments);
    value_put_bytes(value_set(&arguments, "users"), head->users);
    code = admin_call(cli, "user.import", &arguments, &answer);
    value_put_nil(&arguments);
    if (code != CLI_OK)
        return code;
    value_free(answer);
    fprintf(cli->err, "flotilla restore: %zu users. From now on every node checks its clients\n",
            users);
    return CLI_OK;
}

int backup_restore_policy(struct cli *cli, const struct backup_head *head)
{
    struct value *policy = parse_policy(head), *answer = NULL;
    if (policy == NULL)
        return cli_fail(cli, CLI_NO,
                        "the backup has no pushed policy, and no parameters that were set");
    struct value *arguments = value_new(VALUE_MAP);
    value_set_text(arguments, "message", "restored from a backup");
    value_put_copy(value_set(arguments, "params"), value_get(policy, "params"));
    if (value_get(policy, "files") != NULL)
        value_put_copy(value_set(arguments, "files"), value_get(policy, "files"));
    int code = cli_connect(cli);
    if (code == CLI_OK)
        code = admin_call(cli, "policy.push", arguments, &answer);
    if (code == CLI_OK)
        fprintf(cli->err,
                "flotilla restore: the policy is saved as revision %" PRIu64
                ". See that `flotilla policy rules` shows no problem before you restore rows\n",
                value_get_u64(answer, "revision", 0));
    value_free(answer);
    value_free(arguments);
    value_free(policy);
    return code;
}

int backup_restore_app(struct cli *cli, const struct backup_namespace *source, const char *name)
{
    struct value *app = NULL, *answer = NULL;
    if (source->app.len == 0)
        return CLI_OK;
    if (value_from_json(source->app, &app, NULL) != ERR_OK || value_get(app, "files") == NULL) {
        value_free(app);
        return cli_fail(cli, CLI_NO, "an app in the backup is damaged");
    }
    struct value *arguments = value_new(VALUE_MAP);
    value_set_text(arguments, "namespace", name);
    value_put_copy(value_set(arguments, "files"), value_get(app, "files"));
    int code = admin_call(cli, "app.import", arguments, &answer);
    value_free(answer);
    value_free(arguments);
    value_free(app);
    return code;
}

bool backup_app_was_paused(const struct backup_namespace *source, uint64_t *still_ms)
{
    struct value *app = NULL;
    bool was_paused = source->app.len > 0 && value_from_json(source->app, &app, NULL) == ERR_OK &&
                      value_get(app, "still_ms") != NULL;
    if (was_paused)
        *still_ms = value_get_u64(app, "still_ms", 0);
    value_free(app);
    return was_paused;
}

int backup_restore_scripts(struct cli *cli, const struct backup_head *head, const char *folder)
{
    struct value *list = parse_scripts(head);
    if (list == NULL || list->count == 0) {
        value_free(list);
        return cli_fail(cli, CLI_NO, "the backup has no scripts: the node ran the embedded ones");
    }
    int code = policy_files_write(cli, list, folder);
    if (code == CLI_OK)
        cli_warn(cli, "%zu scripts in %s", list->count, folder);
    value_free(list);
    return code;
}
