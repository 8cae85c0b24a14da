#include "access.h"

#include <stdio.h>

#include "access/access.h"
#include "base/duration.h"
#include "base/must.h"
#include "base/pb.h"
#include "decode/message.h"
#include "fields/kvrpc.h"
#include "parts.h"
#include "proto/pdpb.h"

#define CREATE_NS (5 * SECOND)

err_t http_access_find_namespace(struct node *n, const char *name, struct storage_namespace *ret,
                                 struct err *e)
{
    err_t rc = node_pd_client_find_namespace(n->pd_client, BYTES(name), ret);
    if (rc == ERR_NOT_FOUND && strcmp(name, "assertions") != 0)
        return err_set(e, rc, "there is no such namespace: flotilla namespace create makes one");
    if (rc == ERR_NOT_FOUND)
        return err_set(e, rc,
                       "there is no such namespace: to create the default one, run flotilla "
                       "namespace create assertions --mode assertion");
    return rc == ERR_OK ? rc
                        : err_set(e, rc, "the namespace is not known here yet: try again soon");
}

static void ignore_response(void *user, struct bytes response)
{
    (void)user, (void)response;
}

static uint32_t id_of(const struct node *n, const char *name)
{
    struct storage_namespace ns;
    return node_pd_client_namespace_by_name(n->pd_client, BYTES(name), &ns) ? ns.id : 0;
}

err_t http_access_find_own_namespaces(struct node *n, bool may_create,
                                      struct http_own_namespaces *ret, struct err *e)
{
    /* In this order: a node that knows a namespace knows all older ones. */
    uint32_t pointers = id_of(n, NODE_IDEMPOTENCY_NAMESPACE);
    uint32_t records = id_of(n, NODE_RECORDS_NAMESPACE);
    const char *name = records == 0 ? NODE_RECORDS_NAMESPACE : NODE_IDEMPOTENCY_NAMESPACE;
    struct buf body = { 0 };
    if (may_create && (records == 0 || pointers == 0)) {
        PB_ENCODE(&body, PB(CreateNamespaceRequest, .name = PB_TEXT(name), .mode = PB_TEXT("txn")));
        http_access_ask(n, /* caller */ NULL, NET_CREATE_NAMESPACE, /* trace */ BYTES(""),
                        env_now(n->env) + CREATE_NS, &body, ignore_response, NULL);
    }
    if (pointers == 0)
        return err_set(
            e, ERR_SERVER_IS_BUSY,
            "the node has not created the namespace %s yet; nothing was done: try again, or run flotilla namespace create %s --mode txn",
            name, name);
    *ret = (struct http_own_namespaces){ pointers, records };
    return ERR_OK;
}

/* A cluster with no namespace but "default" may be waiting for a backup, whose namespaces need their names. */
static bool is_in_use(const struct pd_metadata *m)
{
    for (size_t i = 0; i < m->namespace_count; i++) {
        const struct storage_namespace *ns = &m->namespaces[i];
        if (ns->id != 1 && !ns->restoring && !storage_namespace_is_dropped(ns))
            return true;
    }
    return false;
}

void http_access_prepare_for_cuts(struct node *n)
{
    if (!n->config.http.data_api)
        return;
    const struct pd_metadata *m = node_pd_client_metadata(n->pd_client);
    if (m->store_count > 1 && is_in_use(m) && node_pd_client_has_heard(n->pd_client) &&
        node_pd_client_heartbeat_age(n->pd_client) < CREATE_NS)
        (void)!http_access_find_own_namespaces(
            n, /* may_create */ true, &(struct http_own_namespaces){ 0 }, &(struct err){ 0 });
}

/* ---- HTTPS -------------------------------------------------------------------------------- */

void http_access_log_in(struct node *n, struct http_caller *caller)
{
    caller->login.peer = &caller->peer;
    node_logins_check(n->parts->logins, &caller->login);
}

bool http_access_is_anonymous(const struct http_caller *caller)
{
    return !caller->has_password && !caller->peer.has_certificate;
}

/* Returns the peer as access.c must see it. A client with a password is treated as if it had a certificate of that
 * user, as in net_call_log_in(). If the client has both, the password takes precedence. */
static struct env_peer peer_of(const struct http_caller *caller)
{
    struct env_peer peer = caller->peer;
    struct bytes name = caller->login.name;
    if (caller->has_password) {
        snprintf(peer.name, sizeof peer.name, "%.*s", (int)name.len, (const char *)name.data);
        peer.has_certificate = true;
        peer.is_node = peer.is_gateway = peer.is_stranger = false;
    }
    return peer;
}

struct bytes http_access_user(const struct http_caller *caller)
{
    const struct env_peer *peer = &caller->peer;
    return caller->has_password ? caller->login.name
                                : BYTES(peer->is_node || peer->is_gateway ? "" : peer->name);
}

void http_access_append_name(const struct http_caller *caller, struct buf *out)
{
    const struct env_peer peer = peer_of(caller);
    must_append(out, BYTES(peer.name));
}

/* Checks whether the caller could send a request with this method for the namespace `ns` to the main port. */
static err_t check_method(struct node *n, const struct http_caller *caller, enum net_method method,
                          uint32_t ns, struct err *e)
{
    const struct env_peer peer = peer_of(caller);
    struct net_caller as_rpc = { .peer = &peer, .login = caller->login.password_id };
    struct buf body = { 0 };
    char why[400];
    pb_append_u64(&body, PB_KEY_REQUEST_NAMESPACE_ID, ns);
    err_t rc = node_access_authorize(n, &as_rpc, method, buf_bytes(&body), why, sizeof why);
    buf_free(&body);
    return rc == ERR_OK ? ERR_OK : err_set(e, rc, "%s", why);
}

/* Checks whether the caller could run an administrative command. */
static err_t check_command(const struct node *n, const struct http_caller *caller,
                           const char *command, struct err *e)
{
    const struct env_peer peer = peer_of(caller);
    char who[sizeof "admin:" + NODE_WHO_MAX] = "admin:";
    struct value *arguments = value_new(VALUE_MAP);
    node_access_describe(&peer, who + strlen(who));
    value_set_text(arguments, "who", who);
    err_t rc = node_access_check_command(n, command, arguments, e);
    value_free(arguments);
    return rc;
}

err_t http_access_check(struct node *n, const struct http_caller *caller, enum http_need need,
                        const char *namespace_name, struct err *e)
{
    struct storage_namespace ns;
    if (http_access_is_anonymous(caller))
        return err_set(e, ERR_PERMISSION_DENIED,
                       "show a certificate of this cluster (flotilla cert user NAME), or send the "
                       "name and password of a user with HTTP Basic (flotilla user password NAME)");
    /* Checks that the caller is a user: all users, and only they, may list the namespaces. */
    err_t rc = check_method(n, caller, NET_LIST_NAMESPACES, /* ns */ 0, e);
    if (rc != ERR_OK || need == HTTP_NEEDS_USER)
        return rc;
    if (need == HTTP_NEEDS_OPERATE)
        return check_command(n, caller, "config.show", e); /* this command needs `operate` */
    rc = http_access_find_namespace(n, namespace_name, &ns, e);
    if (rc != ERR_OK)
        return rc;
    return check_method(n, caller,
                        need == HTTP_NEEDS_WRITE ? NET_APPEND_ASSERTION : NET_QUERY_ASSERTIONS,
                        ns.id, e);
}

void http_access_ask(struct node *n, const struct http_caller *caller, uint16_t method,
                     struct bytes trace, uint64_t deadline, struct buf *body,
                     void (*answer)(void *user, struct bytes response), void *user)
{
    const struct env_peer peer =
        caller != NULL ? peer_of(caller)
                       : (struct env_peer){ .address = "HTTP", .has_credentials = true };
    struct net_caller as_rpc = { .peer = &peer,
                                 .login = caller != NULL ? caller->login.password_id : 0 };
    struct net_request request = { .method = method,
                                   .caller = &as_rpc,
                                   .trace = trace,
                                   .zone = net_zone_name(&n->zone),
                                   .deadline = deadline };
    node_calls_ask(&n->calls, &request, body, answer, user);
}

/* ---- Plain HTTP --------------------------------------------------------------------------- */

err_t http_access_check_plain(const struct node *n, bool is_remote_data, struct err *e)
{
    err_t rc = node_access_check_open(n, e);
    if (rc == ERR_PERMISSION_DENIED && config_has_tls(&n->config))
        return err_set(e, rc,
                       "this cluster has users, and plain HTTP cannot tell who you are: use "
                       "https:// on the same port, with a certificate or a password (flotilla user "
                       "password NAME). See \"A browser\" in docs/reference/monitoring.md");
    if (rc != ERR_PERMISSION_DENIED && is_remote_data && !n->config.allow_remote)
        return err_set(
            e, ERR_PERMISSION_DENIED,
            "other machines need a certificate, and plain HTTP has none: use https:// if "
            "this node encrypts. Only allow_remote lets everybody use the data");
    return rc;
}
