/* Console requests and their Lua sessions.
 *
 *   connection ──eval──> session (opened by the first request) ──> script lane
 *        │  cancel ────────^                                          │
 *        └─closed──> marked; closed when no statement runs <──done────┘
 *
 * A session runs one request at a time: `call`. When the connection closes, the session is marked as `gone`, and its
 * statement is cancelled. When no statement runs any more, a timer closes the session. The statement's `done`
 * callback cannot close it: the script lane calls that callback, and a lane must not be closed inside its own
 * callback. */
#include "node/console.h"

#include <stdio.h>
#include <stdlib.h>
#include <unistd.h>

#include "access/access.h"
#include "access/audit.h"
#include "serving/answer.h"
#include "base/container.h"
#include "base/must.h"
#include "parts.h"
#include "proto/adminpb.h"
#include "serving/serve.h"

enum {
    TEXT_MAX = 1 << 20,   /* bytes of a statement */
    FORMAT_MAX = 16,      /* bytes of a format's name */
    MORE_CONNECTIONS = 8, /* connections above the limit of sessions; they get an error */
};

/* The methods of the Unix socket. */
static const uint16_t local_methods[] = { NET_CONSOLE_EVAL, NET_CONSOLE_COMPLETE,
                                          NET_CREATE_TOKEN };
enum { LOCAL_METHODS = sizeof local_methods / sizeof *local_methods };

/* One of the two servers at which requests arrive. Connection numbers are unique only within a server, so a session is
 * identified by its listener and its connection. */
struct listener {
    struct node_console *console;
    bool is_remote; /* the node's port; false: the Unix socket */
};

struct session {
    struct node_console *console;
    struct session *next;
    const struct listener *listener;
    uint64_t connection;
    bool gone; /* its connection is closed */
    struct script_session *script;
    struct node_call call; /* the running request; `net` NULL: idle */
    char format[FORMAT_MAX];
};

struct node_console {
    struct env *env;
    struct logger *log;
    struct script_host *scripts;
    struct node *node;
    struct listener local, remote;
    uint32_t idle_ms;
    struct net_server *server; /* of the Unix socket */
    struct net_handler handlers[LOCAL_METHODS];
    struct session *sessions;
    struct env_timer closer; /* closes the sessions whose connections are closed */
    /* an absolute path, valid from any working directory */
    char address[CONFIG_PATH_MAX + 16];
};

/* ---- Sessions ----------------------------------------------------------------------------------------------- */

static struct session *find_session(const struct listener *l, uint64_t connection)
{
    struct session *s = l->console->sessions;
    while (s != NULL && (s->gone || s->listener != l || s->connection != connection))
        s = s->next;
    return s;
}

/* Removes and closes a session. If a statement runs, it ends with CANCELLED before this returns. */
static void end_session(struct session *s)
{
    struct session **at = &s->console->sessions;
    while (*at != s)
        at = &(*at)->next;
    script_session_close(s->script);
    *at = s->next;
    free(s);
}

/* Timer callback: ends the sessions whose connections are closed and whose last request has ended. */
static void close_gone_sessions(struct env_timer *timer)
{
    struct node_console *c = container_of(timer, struct node_console, closer);
    for (struct session *next, *s = c->sessions; s != NULL; s = next) {
        next = s->next;
        if (s->gone && s->call.net == NULL)
            end_session(s);
    }
}

static struct session *make_session(const struct listener *l, const struct node_call *call,
                                    struct err *e)
{
    struct node_console *c = l->console;
    struct session *s = must_calloc(1, sizeof *s);
    char who[NODE_WHO_MAX];
    node_access_describe(call->request->caller->peer, who);
    err_t rc = l->is_remote ? script_session_open_remote(c->scripts, who, &s->script, e)
                            : script_session_open(c->scripts, who, &s->script, e);
    if (l->is_remote)
        node_audit_request(c->node->audit, call->served->method, call->request, rc, e->msg);
    if (rc != ERR_OK) {
        free(s);
        return NULL;
    }
    net_call_begin_session(call->net, c->idle_ms);
    s->console = c;
    s->listener = l;
    s->connection = net_call_connection(call->net);
    s->next = c->sessions;
    c->sessions = s;
    logger_info(c->log, "console opened", logger_text("who", who),
                logger_u64("connection", s->connection));
    return s;
}

static void cancel_statement(void *user)
{
    struct session *s = user;
    script_session_cancel(s->script);
}

/* Begins a request in the session of its connection, and opens one if there is none. NULL: there was an error, and the
 * call is answered. */
static struct session *begin_request(struct node_console *c, const struct node_call *call)
{
    struct err e = { 0 };
    if (c == NULL) {
        node_call_fail(call, ERR_FAILED_PRECONDITION,
                       "this node has no console: console.address is 'off' in its config", 0);
        return NULL;
    }
    const struct listener *l = net_call_server(call->net) == c->server ? &c->local : &c->remote;
    struct session *s = find_session(l, net_call_connection(call->net));
    if (s != NULL && s->call.net != NULL) {
        node_call_fail(call, ERR_FAILED_PRECONDITION,
                       "a statement of this console is running; wait for it, or cancel it", 0);
        return NULL;
    }
    if (s == NULL && (s = make_session(l, call, &e)) == NULL) {
        node_call_fail(call, e.code, e.msg, 0);
        return NULL;
    }
    s->call = *call;
    net_call_on_cancel(call->net, cancel_statement, s);
    return s;
}

/* Called when a connection has closed. Marks its session, and cancels the running statement. `closer` closes the
 * session when no statement runs. */
static void connection_ended(void *user, uint64_t connection)
{
    const struct listener *l = user;
    struct node_console *c = l->console;
    struct session *s = find_session(l, connection);
    if (s == NULL)
        return;
    logger_info(c->log, "console closed", logger_u64("connection", connection));
    s->gone = true;
    if (s->call.net != NULL)
        script_session_cancel(s->script);
    else
        env_timer_start(c->env, &c->closer, 0);
}

/* Answers the session's running request. If the connection has closed meanwhile, the session can be closed now. */
static void reply_to_call(struct session *s, err_t rc, const ProtobufCMessage *response)
{
    struct node_call call = s->call;
    s->call.net = NULL;
    node_answer(&call, rc, response);
    if (s->gone)
        env_timer_start(s->console->env, &s->console->closer, 0);
}

/* ---- Eval --------------------------------------------------------------------------------------------------- */

static void eval_done(void *user, const struct script_answer *answer)
{
    struct session *s = user;
    /* An incomplete statement is not an error: the console then reads more lines. */
    bool failed = answer->rc != ERR_OK && !answer->incomplete;
    err_t rc = answer->incomplete         ? ERR_OK
               : answer->rc == ERR_SCRIPT ? ERR_INVALID_ARGUMENT
                                          : answer->rc;
    struct bytes output = answer->output, message = { 0 };
    if (failed) /* without what was printed, because clients cut a long message */
        message = bytes_from(output.data + answer->printed_len, output.len - answer->printed_len);
    output.len = answer->rc == ERR_OK ? output.len : answer->printed_len;
    PbConsoleEvalResponse *m =
        PB(ConsoleEvalResponse, .status = PB_STATUS(rc, message), .output = to_pb(output),
           .incomplete = answer->incomplete, .elapsed_us = answer->elapsed_ns / 1000,
           .instructions = answer->instructions, .warnings = to_pb(answer->warnings));
    reply_to_call(s, rc, &m->base);
}

static void begin_eval(struct node *n, const struct node_call *call, const PbConsoleEvalRequest *q)
{
    struct bytes format = q->format.len > 0 ? from_pb(q->format) : BYTES("table");
    if (!bytes_equal(format, BYTES("table")) && !bytes_equal(format, BYTES("lua")) &&
        !bytes_equal(format, BYTES("json"))) {
        node_call_fail(call, ERR_INVALID_ARGUMENT, "the format must be table, lua or json", 0);
        return;
    }
    struct session *s = begin_request(n->parts->console, call);
    if (s == NULL)
        return;
    snprintf(s->format, sizeof s->format, "%.*s", (int)format.len, (const char *)format.data);
    char trace[NET_TRACE_TEXT];
    net_trace_print(call->request->trace, trace);
    script_session_set_trace(s->script, trace);
    script_session_set_width(s->script, q->width > UINT16_MAX ? UINT16_MAX : q->width);
    script_session_eval(s->script, from_pb(q->text), s->format, q->budget_ms, eval_done, s);
}

static void handle_eval(void *user, const struct node_call *call)
{
    struct arena arena = { 0 };
    const PbConsoleEvalRequest *q =
        PB_DECODE_REQUEST(ConsoleEvalRequest, call->request->body, &arena, NULL);
    if (q == NULL || q->text.len > TEXT_MAX)
        node_call_fail(call, ERR_INVALID_ARGUMENT, "a statement has at most 1 MiB", 0);
    else
        begin_eval(user, call, q);
    arena_free(&arena);
}

/* ---- Complete ----------------------------------------------------------------------------------------------- */

/* Sends a ConsoleCompleteResponse. `start` is the offset in the line of the word that `words` can complete. */
static void complete_done(void *user, size_t start, const struct bytes *words, size_t count)
{
    struct arena arena = { 0 };
    PbConsoleCompleteResponse *m =
        PB(ConsoleCompleteResponse, .status = PB(Status), .start = (uint32_t)start);
    for (size_t i = 0; i < count; i++)
        PB_ADD(&arena, m, words, to_pb(words[i]));
    reply_to_call(user, ERR_OK, &m->base);
    arena_free(&arena);
}

/* Finds words that complete the end of `text`, the line that a user is typing in the console. */
static void handle_complete(void *user, const struct node_call *call)
{
    struct node *n = user;
    struct arena arena = { 0 };
    struct session *s;
    const PbConsoleCompleteRequest *q =
        PB_DECODE_REQUEST(ConsoleCompleteRequest, call->request->body, &arena, NULL);
    if (q == NULL || q->text.len > TEXT_MAX)
        node_call_fail(call, ERR_INVALID_ARGUMENT, "a statement has at most 1 MiB", 0);
    else if ((s = begin_request(n->parts->console, call)) != NULL)
        script_session_complete(s->script, from_pb(q->text), complete_done, s);
    arena_free(&arena);
}

/* ---- Opening and closing ------------------------------------------------------------------------------------ */

/* A remote session gets an audit record when it opens. Each command of a statement is checked separately. */
static const struct node_method methods[] = {
    NODE_METHOD(NET_CONSOLE_EVAL, "ConsoleEval", handle_eval, NEEDS_CONSOLE, GATEWAY_REFUSED,
                REPEAT_UNSAFE, AUDIT_REFUSALS, .audit_name = "console", .may_wait = true),
    NODE_METHOD(NET_CONSOLE_COMPLETE, "ConsoleComplete", handle_complete, NEEDS_CONSOLE,
                GATEWAY_REFUSED, REPEAT_SAFE, AUDIT_REFUSALS, .audit_name = "console",
                .may_wait = true),
};

void node_console_serve(struct node *n)
{
    NODE_CALLS_ADD(&n->calls, methods, n);
}

/* Only root and the node's own user may use the socket, because its sessions may do everything. */
static bool admit(void *user, const struct env_peer *peer)
{
    struct node_console *c = user;
    bool ok = peer->has_credentials && (peer->uid == 0 || peer->uid == geteuid());
    if (!ok)
        logger_warn(c->log, "console refused", logger_u64("uid", peer->uid),
                    logger_u64("pid", peer->pid));
    return ok;
}

/* Makes the path of a socket absolute, because a relative one is valid only in the node's working directory.
 * "unix:@name" is an abstract socket, which has no path. */
static void make_absolute(char *out, size_t cap, const char *address)
{
    char cwd[CONFIG_PATH_MAX];
    bool relative = strncmp(address, "unix:", 5) == 0 && address[5] != '/' && address[5] != '@';
    if (relative && getcwd(cwd, sizeof cwd) != NULL)
        snprintf(out, cap, "unix:%s/%s", cwd, address + 5);
    else
        snprintf(out, cap, "%s", address);
}

err_t node_console_open(struct env *env, struct logger *log, struct script_host *scripts,
                        const struct node_console_config *config, struct node_console **ret,
                        struct err *e)
{
    struct node_console *c = must_calloc(1, sizeof *c);
    c->env = env;
    c->log = log;
    c->closer.fire = close_gone_sessions;
    c->scripts = scripts;
    c->node = config->node;
    c->local = (struct listener){ .console = c };
    c->remote = (struct listener){ .console = c, .is_remote = true };
    c->idle_ms = config->idle_ms;
    for (unsigned i = 0; i < LOCAL_METHODS; i++) {
        c->handlers[i] = node_serve_method(node_calls_find(&c->node->calls, local_methods[i]));
        c->handlers[i].internal = false; /* whoever is admitted may do what a node may */
    }
    struct net_server_config server = {
        .address = config->address,
        .limits = {
            .frame_max = 8 << 20,
            /* 256 is the largest allowed console.sessions_max. A few more clients can connect, so that the script host
             * can tell them that there are too many sessions. */
            .connections_max = 256 + MORE_CONNECTIONS,
            .inflight_max = 4,
            .inflight_bytes_max = 32 << 20,
            .backlog_max = 32 << 20,
            .hello_ms = 5000,
            .slow_ms = 30000,
            .idle_ms = config->idle_ms,
        },
        .handlers = c->handlers,
        .handler_count = LOCAL_METHODS,
        .cluster_id = config->cluster_id,
        .node_id = config->node_id,
        .identity = "flotilla/" FLOTILLA_VERSION,
        .admit = admit,
        .admit_user = c,
    };
    err_t rc = net_server_open(env, log, &server, &c->server, e);
    if (rc != ERR_OK) {
        free(c);
        return rc;
    }
    net_server_on_disconnect(c->server, connection_ended, &c->local);
    net_server_on_disconnect(c->node->server, connection_ended, &c->remote);
    make_absolute(c->address, sizeof c->address, net_server_address(c->server));
    *ret = c;
    return ERR_OK;
}

const char *node_console_address(const struct node_console *c)
{
    return c->address;
}

void node_console_close(struct node_console *c)
{
    if (c == NULL)
        return;
    while (c->sessions != NULL)
        end_session(c->sessions); /* running statements end with CANCELLED */
    env_timer_stop(c->env, &c->closer);
    if (c->node->server != NULL) /* NULL: it was closed at the end of a drain */
        net_server_on_disconnect(c->node->server, NULL, NULL);
    net_server_close(c->server);
    free(c);
}
