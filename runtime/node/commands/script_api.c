/* What scripts can request from the node, by name. The table is in rows.inc.
 *
 *   host.call(name, arguments) --> node_script_api --> about this node: answered here
 *                                              --> about keys and the cluster: where its row says (dispatcher/)
 *
 * Commands about this node only read, except for `config.set`, `log.level`, `net.cut` and those of `flotilla recover`
 * (recover_commands.h). */
#include "script_api.h"

#include <stdlib.h>
#include <string.h>

#include "access/access.h"
#include "access/audit.h"
#include "base/container.h"
#include "base/must.h"
#include "cluster/pd_client.h"
#include "config/load.h"
#include "dispatcher/dispatcher.h"
#include "node/command.h"
#include "node_int.h"
#include "script/direct_call.h"
#include "script/effect.h"
#include "script/periodic.h"

enum { LINES_MAX = 200 };

/* ---- The log ------------------------------------------------------------------------------ */

/* Sets the level of the log, if the arguments have one. The result is the level. */
void node_log_level(struct node *n, const struct value *arguments, struct script_call *call)
{
    struct bytes text = value_get_bytes(arguments, "level", (struct bytes){ 0 });
    char word[16];
    enum logger_level level;
    struct err e = { 0 };
    if (n->log == NULL) {
        script_call_reply(call, ERR_UNAVAILABLE, "this node has no log", NULL);
        return;
    }
    if (text.len > 0) {
        snprintf(word, sizeof word, "%.*s", (int)(text.len < 15 ? text.len : 15), text.data);
        err_t rc = logger_level_parse(word, &level, &e);
        if (rc != ERR_OK) {
            script_call_reply(call, rc, e.msg, NULL);
            return;
        }
        logger_level_set(n->log, level);
        logger_info(n->log, "log level set", logger_text("level", word));
    }
    struct value *result = value_new(VALUE_NIL);
    value_put_text(result, logger_level_name(logger_level(n->log)));
    script_call_reply(call, ERR_OK, NULL, result);
}

/* Changes an option. The change is lost when the node stops. The result is the new value, in the unit of the option. */
void node_set_option(struct node *n, const struct value *arguments, struct script_call *call)
{
    char name[64], text[64]; /* longer than all names and values that are allowed */
    struct bytes given_name = value_get_bytes(arguments, "name", BYTES(""));
    struct bytes given_text = value_get_bytes(arguments, "value", BYTES(""));
    if (given_text.len >= sizeof text) {
        script_call_reply(call, ERR_INVALID_ARGUMENT, "the value is longer than 63 bytes", NULL);
        return;
    }
    snprintf(name, sizeof name, "%.*s", (int)given_name.len, (const char *)given_name.data);
    snprintf(text, sizeof text, "%.*s", (int)given_text.len, (const char *)given_text.data);
    struct err e = { 0 };
    err_t rc = n->hooks->change_option(n, name, text, &e);
    if (rc != ERR_OK) {
        script_call_reply(call, rc, e.msg, NULL);
        return;
    }
    struct value *options = config_load_tree(&n->config), *result = value_new(VALUE_NIL);
    value_put_copy(result, config_load_find(options, name));
    value_free(options);
    script_call_reply(call, ERR_OK, NULL, result);
}

static void add_line(void *user, struct bytes line)
{
    value_put_bytes(value_add(user), line);
}

void node_log_tail(struct node *n, const struct value *arguments, struct script_call *call)
{
    double lines = value_get_number(arguments, "lines", 20);
    struct value *list = value_new(VALUE_LIST);
    if (n->log != NULL && lines >= 1)
        logger_recent(n->log, lines > LINES_MAX ? LINES_MAX : (unsigned)lines, add_line, list);
    script_call_reply(call, ERR_OK, NULL, list);
}

/* ---- Faults ------------------------------------------------------------------------------- */

/* Drops all messages to the stores in the argument `stores`, for tests and demos. */
void node_net_cut(struct node *n, const struct value *arguments, struct script_call *call)
{
    uint64_t stores[NODE_PARTITION_MAX];
    unsigned count = 0;
    const struct value *list = value_get(arguments, "stores");
    if (!n->config.allow_faults) {
        script_call_reply(call, ERR_FAILED_PRECONDITION,
                          "faults are off on this node: set allow_faults = true in its config",
                          NULL);
        return;
    }
    if (list != NULL && list->kind != VALUE_LIST) {
        script_call_reply(call, ERR_INVALID_ARGUMENT, "stores must be a list of store ids", NULL);
        return;
    }
    for (size_t i = 0; list != NULL && i < list->count && count < NODE_PARTITION_MAX; i++)
        if (list->items[i].kind == VALUE_U64)
            stores[count++] = list->items[i].u64;
    node_pd_client_partition(n->pd_client, stores, count);
    logger_warn(n->log, "messages to some stores are dropped from now on, as requested",
                logger_u64("stores", count));
    struct value *result = value_new(VALUE_MAP);
    value_put_number(value_set(result, "cut"), count);
    script_call_reply(call, ERR_OK, NULL, result);
}

/* ---- The commands about the cluster ------------------------------------------------------- */

struct cluster_op {
    struct node_cluster_request request;
    struct script_call *call;
};

static void cluster_answered(struct node_cluster_request *request)
{
    struct cluster_op *op = container_of(request, struct cluster_op, request);
    script_call_reply(op->call, request->rc, request->error.msg, request->result);
    free(op);
}

/* Runs a command of a script. Answers `call` before it returns, or later. */
static void run_command(void *user, const char *name, const struct value *arguments,
                        struct script_call *call)
{
    struct node *n = user;
    const struct node_command *c = node_command_find(n->commands, BYTES(name));
    if (c != NULL && node_command_may_change(c, arguments))
        script_call_note_change(call);
    if (c != NULL && c->describe != NULL) {
        script_call_reply(call, ERR_OK, NULL, c->describe(n, arguments));
        return;
    }
    if (c != NULL && c->reply != NULL) {
        c->reply(n, arguments, call);
        return;
    }
    if (c == NULL || c->place == NODE_RUNS_HERE) {
        script_call_reply(call, ERR_UNIMPLEMENTED, "there is no command of that name", NULL);
        return;
    }
    /* Refuse a `name` that is given but empty: the PD leader would treat it as absent, and list all users. The default
     * "all" is just some text that is not empty. */
    if (strcmp(name, "user.list") == 0 &&
        value_get_bytes(arguments, "name", BYTES("all")).len == 0) {
        script_call_reply(call, ERR_NOT_FOUND, "there is no user \"\": see flotilla user list",
                          NULL);
        return;
    }
    struct cluster_op *op = must_calloc(1, sizeof *op);
    op->request.done = cluster_answered;
    op->call = call;
    node_cluster_run(n, name, arguments, &op->request);
}

/* ---- Rights ------------------------------------------------------------------------------- */

/* Checks a command of a job, also in a cluster without users. `given`: the names of the job's rights. */
static err_t check_job(const struct node_command *c, struct bytes given, struct err *e)
{
    static const uint32_t possible[] = { PD_RIGHT_OPERATE, PD_RIGHT_POLICY, PD_RIGHT_AUDIT };
    const char *lacking = NULL;
    if (c == NULL || (c->rights == 0 && c->grant == NULL))
        return ERR_OK;
    for (size_t i = 0; i < sizeof possible / sizeof *possible; i++) {
        const char *right = pd_right_name(possible[i]);
        if ((c->rights & possible[i]) == 0)
            continue;
        if (given.len > 0 && memmem(given.data, given.len, right, strlen(right)) != NULL)
            return ERR_OK;
        lacking = lacking != NULL ? lacking : right;
    }
    if (lacking == NULL)
        return err_set(e, ERR_PERMISSION_DENIED, "%s needs a right that no job can have", c->name);
    return err_set(e, ERR_PERMISSION_DENIED,
                   "%s needs the right \"%s\": add it to the `rights` of the job", c->name,
                   lacking);
}

/* Called before a command of a script runs: checks that its sender may run it. */
static err_t check_rights(void *user, const char *name, const struct value *arguments,
                          struct err *e)
{
    const struct node *n = user;
    err_t rc = ERR_OK;
    if (value_get(arguments, SCRIPT_JOB_RIGHTS_ARG) != NULL)
        rc = check_job(node_command_find(n->commands, BYTES(name)),
                       value_get_bytes(arguments, SCRIPT_JOB_RIGHTS_ARG, BYTES("")), e);
    return rc == ERR_OK ? node_access_check_command(n, name, arguments, e) : rc;
}

/* Called when a command of a script has ended. Writes it to the audit log if it was refused, or if commands of its
 * kind are recorded. `refused`: the command has not run, because its sender lacks the right. */
static void record_command(void *user, const char *name, const struct value *arguments, err_t rc,
                           const char *error, bool refused)
{
    struct node *n = user;
    const struct node_command *c = node_command_find(n->commands, BYTES(name));
    bool is_recorded_already = c != NULL && c->audit == NODE_AUDIT_WITH_CHANGE && rc == ERR_OK;
    refused = refused || rc == ERR_PERMISSION_DENIED;
    if (refused || c == NULL || (node_command_is_audited(c, arguments) && !is_recorded_already))
        node_audit_command(n->audit, name, arguments, rc, error, refused);
}

struct script_api node_script_api(struct node *n)
{
    return (struct script_api){
        .call = run_command, .check = check_rights, .ended = record_command, .user = n
    };
}

void node_command_run(struct node *n, const char *name, struct value *arguments,
                      void (*done)(void *user, err_t rc, const char *error, struct value *result),
                      void *user)
{
    struct script_api api = node_script_api(n);
    script_direct_call(&api, name, arguments, done, user);
}
