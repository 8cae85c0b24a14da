/* What scripts can request from the node, by name. The table is in runtime/script/README.md.
 *
 *   host.call(name, arguments) --> node_script_api --> about this node: answered here
 *                                              --> about keys and the cluster: on the store that can answer (cluster.h)
 *
 * Commands about this node only read, except for `config.set`, `log.level`, `net.cut` and those of `flotilla recover`
 * (recover_commands.h). Commands about assertions are requests like those of clients (script_assertions.h). */
#include "script_api.h"

#include <stdlib.h>
#include <string.h>

#include "access/access.h"
#include "access/audit.h"
#include "base/container.h"
#include "config/load.h"
#include "node/command.h"
#include "recover_commands.h"
#include "script/direct_call.h"
#include "script_assertions.h"

enum { ROWS_DEFAULT = 100, ROWS_MAX = 1000, LINES_MAX = 200 };
#define SCAN_NS UINT64_C(10000000000) /* time limit of a scan over any number of regions */

/* ---- The log ------------------------------------------------------------------------------ */

/* Sets the level of the log, if the arguments have one. The result is the level. */
static void log_level(struct node *n, const struct value *arguments, struct script_call *call)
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
static void set_option(struct node *n, const struct value *arguments, struct script_call *call)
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
    err_t rc = node_change_option(n, name, text, &e);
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

static void log_tail(struct node *n, const struct value *arguments, struct script_call *call)
{
    double lines = value_get_number(arguments, "lines", 20);
    struct value *list = value_new(VALUE_LIST);
    if (n->log != NULL && lines >= 1)
        logger_recent(n->log, lines > LINES_MAX ? LINES_MAX : (unsigned)lines, add_line, list);
    script_call_reply(call, ERR_OK, NULL, list);
}

/* ---- Faults ------------------------------------------------------------------------------- */

/* Drops all messages to the stores in the argument `stores`, for tests and demos. */
static void net_cut(struct node *n, const struct value *arguments, struct script_call *call)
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

/* ---- The commands about this node --------------------------------------------------------- */

/* Runs a command about this node, or about assertions. */
static void run_node_command(struct node *n, const char *name, const struct value *arguments,
                             struct script_call *call)
{
    static const struct {
        const char *name;
        struct value *(*make)(struct node *n, const struct value *arguments);
    } immediate[] = {
        /* commands whose result is returned at once */
        { "status", node_info_status },      { "metrics", node_info_metrics },
        { "store.known", node_info_stores }, { "region.here", node_info_regions },
        { "config.show", node_info_config }, { "recover.inspect", node_recovery_inspect },
    };
    for (size_t i = 0; i < sizeof immediate / sizeof *immediate; i++) {
        if (strcmp(name, immediate[i].name) == 0) {
            script_call_reply(call, ERR_OK, NULL, immediate[i].make(n, arguments));
            return;
        }
    }
    static const struct {
        const char *name;
        void (*request)(struct node *n, const struct value *arguments, struct script_call *call);
    } deferred[] = {
        /* commands that reply themselves, at once or later */
        { "config.set", set_option },
        { "log.level", log_level },
        { "log.tail", log_tail },
        { "net.cut", net_cut },
        { "recover.commit", node_recovery_commit },
        { "recover.drop", node_recovery_drop },
        { "recover.plan", node_recovery_plan },
        { "recover.restart", node_recovery_restart },
        { "assertion.query", node_script_query_assertions },
        { "assertion.show", node_script_show_assertion },
        { "assertion.append", node_script_append_assertions },
    };
    for (size_t i = 0; i < sizeof deferred / sizeof *deferred; i++) {
        if (strcmp(name, deferred[i].name) == 0) {
            deferred[i].request(n, arguments, call);
            return;
        }
    }
    script_call_reply(call, ERR_UNIMPLEMENTED, "there is no command of that name", NULL);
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

/* ---- Scans -------------------------------------------------------------------------------- */

/* A scan over several regions, one after the other. Each response has the key from which the next request continues. */
struct scan {
    struct node_cluster_request request;
    struct node *node;
    struct script_call *call;
    char name[16];           /* "kv.scan" or "cas.scan" */
    struct value *arguments; /* arguments of the next request */
    struct value *rows;
    uint64_t bytes; /* of the values in `rows` */
    double limit;
    uint64_t deadline; /* env_now() after which no further region is scanned */
};

/* Replies with the rows or the error, and frees the scan. */
static void scan_end(struct scan *s, err_t rc, const char *error)
{
    if (rc != ERR_OK) {
        value_free(s->rows);
        s->rows = NULL;
    }
    script_call_reply(s->call, rc, error, s->rows);
    value_free(s->arguments);
    free(s);
}

/* A region has answered: adds its rows to the result, and scans the next region if there is more to read. */
static void scan_answered(struct node_cluster_request *request)
{
    struct scan *s = container_of(request, struct scan, request);
    if (request->rc != ERR_OK) {
        scan_end(s, request->rc, request->error.msg);
        return;
    }
    const struct value *rows = value_get(request->result, "rows");
    struct bytes next = value_get_bytes(request->result, "next", (struct bytes){ 0 });
    for (size_t i = 0; rows != NULL && rows->kind == VALUE_LIST && i < rows->count; i++) {
        value_put_copy(value_add(s->rows), &rows->items[i]);
        s->bytes += value_get_bytes(&rows->items[i], "value", BYTES("")).len;
    }
    double rows_left = s->limit - (double)s->rows->count;
    bool more = next.len > 0 && rows_left >= 1;
    value_put_bytes(value_set(s->arguments, "from"), next);
    value_put_number(value_set(s->arguments, "limit"), rows_left);
    value_free(request->result);
    if (s->bytes > s->node->config.policy.session_memory_bytes)
        scan_end(s, ERR_TOO_LARGE,
                 "the values exceed policy.session_memory_bytes: use a smaller limit");
    else if (!more)
        scan_end(s, ERR_OK, NULL);
    else if (script_call_is_abandoned(s->call))
        scan_end(s, ERR_CANCELLED, "the statement has ended");
    else if (env_now(s->node->env) >= s->deadline)
        scan_end(s, ERR_DEADLINE_EXCEEDED, "the result has too many regions: use a smaller range");
    else
        node_cluster_run(s->node, s->name, s->arguments, &s->request);
}

static void start_scan(struct node *n, const char *name, const struct value *arguments,
                       struct script_call *call)
{
    struct scan *s = calloc(1, sizeof *s);
    if (s == NULL)
        abort(); /* no memory for a small struct */
    s->request.done = scan_answered;
    s->node = n;
    s->call = call;
    snprintf(s->name, sizeof s->name, "%s", name);
    s->arguments = value_new(VALUE_MAP);
    if (arguments != NULL && arguments->kind == VALUE_MAP)
        value_put_copy(s->arguments, arguments);
    s->rows = value_new(VALUE_LIST);
    s->limit = value_get_number(s->arguments, "limit", ROWS_DEFAULT);
    s->limit = s->limit > ROWS_MAX ? ROWS_MAX : s->limit;
    s->deadline = env_now(n->env) + SCAN_NS;
    node_cluster_run(n, s->name, s->arguments, &s->request);
}

/* Runs a command of a script. Answers `call` before it returns, or later. */
static void run_command(void *user, const char *name, const struct value *arguments,
                        struct script_call *call)
{
    struct node *n = user;
    if (!node_cluster_has_command(name)) {
        run_node_command(n, name, arguments, call);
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
    if (strcmp(name, "kv.scan") == 0 || strcmp(name, "cas.scan") == 0) {
        start_scan(n, name, arguments, call);
        return;
    }
    struct cluster_op *op = calloc(1, sizeof *op);
    if (op == NULL)
        abort(); /* no memory for a small struct */
    op->request.done = cluster_answered;
    op->call = call;
    node_cluster_run(n, name, arguments, &op->request);
}

/* ---- Rights ------------------------------------------------------------------------------- */

/* Called before a command of a script runs: checks that its sender may run it. */
static err_t check_rights(void *user, const char *name, const struct value *arguments,
                          struct err *e)
{
    err_t rc = node_access_check_command(user, name, arguments, e);
    return rc == ERR_OK && strcmp(name, "cert.revoke") == 0
               ? node_revoked_check_not_own(user, arguments, e)
               : rc;
}

/* Called when a command of a script has ended. Writes it to the audit log if it was refused, or if commands of its
 * kind are recorded. `refused`: the command has not run, because its sender lacks the right. */
static void record_command(void *user, const char *name, const struct value *arguments, err_t rc,
                           const char *error, bool refused)
{
    struct node *n = user;
    /* the PD leader writes the audit record of a changed user together with the change */
    bool recorded_by_pd_leader =
        rc == ERR_OK && strncmp(name, "user.", 5) == 0 && strcmp(name, "user.export") != 0;
    refused = refused || rc == ERR_PERMISSION_DENIED;
    if (refused || (node_access_is_recorded(name, arguments) && !recorded_by_pd_leader))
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
