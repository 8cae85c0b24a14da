#include "enroll.h"

#include <assert.h>
#include <stdio.h>
#include <stdlib.h>

#include "access.h"
#include "serving/answer.h"
#include "audit.h"
#include "base/container.h"
#include "base/duration.h"
#include "base/must.h"
#include "base/pb.h"
#include "cluster/pd_service.h"
#include "config/founding.h"
#include "fields/pdpb.h"
#include "hosts.h"
#include "net/status.h"
#include "sending/leader_call.h"
#include "node_int.h"
#include "proto/pdpb.h"
#include "revoked.h"
#include "tls/own_certificate.h"
#include "tls/tls.h"
#include "tls/token.h"

#define TIMEOUT_NS (5 * SECOND)
/* Interval of the checks whether a certificate must be renewed. The node uses the new certificate within half a
 * minute after the renewal. This delay and the interval together must be less than a minute: an administrator who
 * replaces the authority waits that long between two steps (docs/guides/certificates.md). */
#define RENEW_NS (20 * SECOND)
#define WARN_NS  (600 * SECOND) /* interval of the warnings that a renewal has failed */
#define FIRST_NS (2 * SECOND)   /* to the first check; also while no PD leader is known */
enum { TTL_MAX_S = 30 * 24 * 3600, NAME_MAX_LEN = 64, REQUEST_MAX = 4096 };

struct node_enroll {
    struct node *node;
    struct tls_directory directory;
    /* requests that wait for a durable row, or for the proof that this store is the PD leader */
    unsigned running;
    struct list forwarded; /* struct forwarded */
    struct env_timer timer;
    char wanted[TLS_HOSTS_MAX];  /* node_hosts_wanted() */
    char missing[TLS_HOSTS_MAX]; /* those that the certificate has lacked at the last check */
    /* The rest is only used on a node without the authority's key, to renew its certificate. */
    bool has_all_hosts; /* the PD leader has granted them since this node's start */
    struct net_peer_call renewal;
    struct tls_pair request; /* the request for the next certificate, and its key */
    bool renewing;
    uint64_t next_warning_at; /* env_now() from which a failed renewal is logged again */
};

/* Returns true if the node uses and renews the certificate in its data directory. If the config names other files, an
 * administrator renews them. */
static bool is_renewed_here(const struct node_enroll *x)
{
    const struct config *c = &x->node->config;
    return strcmp(c->tls.ca_file, x->directory.authority) == 0 &&
           strcmp(c->tls.cert_file, x->directory.node) == 0;
}

/* Returns true if the cluster has made the present certificate. An administrator may put another one in its place. */
static bool is_of_cluster(const struct node_enroll *x)
{
    char hosts[TLS_HOSTS_MAX];
    return is_renewed_here(x) && tls_own_hosts(x->node->options.tls, hosts);
}

static int64_t now_s(const struct node *n)
{
    return (int64_t)(env_wall(n->env) / SECOND);
}

/* Adds a record to the audit log: the command, who has sent it, and its argument `name` with the value `number`. */
static void add_audit_record(const struct node *n, const char *command, const struct env_peer *peer,
                             const char *name, uint64_t number)
{
    char who[NODE_WHO_MAX], sent_by[NODE_WHO_MAX + 8];
    struct value arguments = { 0 };
    node_access_describe(peer, who);
    snprintf(sent_by, sizeof sent_by, "admin:%s", who);
    value_put_map(&arguments);
    value_put_text(value_set(&arguments, "who"), sent_by);
    value_put_u64(value_set(&arguments, name), number);
    node_audit_command(n->audit, command, &arguments, ERR_OK, NULL, /* refused */ false);
    value_put_nil(&arguments);
}

/* Reads the authority: its certificate and its key. If this store cannot, the error says what to do instead.
 *
 * Returns SERVER_IS_BUSY while this store still trusts another authority. The reason: an authority is replaced at once
 * when its key is stolen (docs/guides/certificates.md). While the store still trusts the old authority, the thief may
 * be connected, and must not get a token, a certificate or the key of the new authority. */
static err_t read_authority(struct node_enroll *x, struct tls_pair *ret, struct err *e)
{
    const struct config *c = &x->node->config;
    if (!config_has_tls(c))
        return err_set(e, ERR_FAILED_PRECONDITION,
                       "this cluster does not encrypt: nodes join it without a token, with "
                       "flotilla init --join");
    /* the config names another authority than the one in the data directory */
    if (strcmp(c->tls.ca_file, x->directory.authority) != 0)
        return err_set(e, ERR_FAILED_PRECONDITION,
                       "the certificates of this cluster are made by its administrator: give the "
                       "new node a certificate made with flotilla cert node, and join without a "
                       "token");
    err_t rc = tls_directory_authority(x->node->env, &x->directory, ret, e);
    if (rc != ERR_OK)
        return err_wrap(e, ERR_FAILED_PRECONDITION,
                        "store %llu is the PD leader, but cannot sign certificates: copy "
                        "tls/ca.key from another store",
                        (unsigned long long)x->node->node_id);
    const struct tls *tls = x->node->options.tls;
    if (tls == NULL || tls_trusts_only(tls, buf_bytes(&ret->certificate)))
        return ERR_OK;
    tls_pair_free(ret);
    *ret = (struct tls_pair){ 0 };
    return err_set(e, ERR_SERVER_IS_BUSY,
                   "the authority was replaced, and store %llu uses the new one within half a "
                   "minute: try again then",
                   (unsigned long long)x->node->node_id);
}

/* `is_node`: the peer connects as a node of the cluster. `peer->is_node`: its certificate is that of a node. */
err_t node_check_peer(const struct node *n, const struct env_peer *peer, bool is_node,
                      struct err *e)
{
    bool has_users = node_pd_client_metadata(n->pd_client)->users.count > 0;
    if (is_node && has_users && !peer->has_certificate && !peer->has_credentials)
        return err_set(
            e, ERR_PERMISSION_DENIED,
            "this cluster has users, so a node must show the certificate of a node, also "
            "over loopback and with allow_remote: set the tls options of all nodes");
    if (!config_has_tls(&n->config) || (n->config.allow_remote && !(is_node && has_users)))
        return ERR_OK;
    /* A stranger uses TLS without a certificate. It can only log in, or join with a token
     * (node_method.has_secret). */
    if (peer->is_stranger && !is_node)
        return ERR_OK;
    if (is_node && !peer->is_node)
        return err_set(e, ERR_PERMISSION_DENIED,
                       "a node of this cluster must show the certificate of a node: set its tls "
                       "options to files made with flotilla cert node, or add its name to "
                       "tls.node_names on all nodes");
    if (!peer->has_certificate && !config_is_local(peer->address))
        return err_set(e, ERR_PERMISSION_DENIED,
                       "this node accepts other machines only with TLS: give the client its "
                       "certificate (flotilla --certs DIR), or connect over loopback, if the node "
                       "listens there");
    return ERR_OK;
}

/* ---- Making a token ------------------------------------------------------------------------ */

/* One CreateToken request. */
struct creation {
    struct pd_wait wait;
    struct node_enroll *owner;
    struct node_call call;
    char text[TLS_TOKEN_TEXT + 1]; /* the token */
};

struct create_request {
    uint64_t ttl_s;
    bool gateway; /* only a gateway can join with the token */
};

/* A malformed request has the invalid `ttl_s` 0. */
static struct create_request read_create_request(struct bytes in)
{
    struct arena arena = { 0 };
    const PbCreateTokenRequest *q = PB_DECODE_REQUEST(CreateTokenRequest, in, &arena, NULL);
    struct create_request ret = { q != NULL ? q->ttl_s : 0, q != NULL && q->gateway };
    arena_free(&arena);
    return ret;
}

/* Records in the audit log that a token was made. If another store has sent the request, that store records it. */
static void record_token(const struct node_enroll *x, const struct node_call *call)
{
    if (call->request->caller->store == 0)
        add_audit_record(x->node, "cluster.token", call->request->caller->peer, "ttl_s",
                         read_create_request(call->request->body).ttl_s);
}

/* Sends the response when the row of a new join token is durable, or could not be written. */
static void token_save_done(struct pd_wait *w)
{
    struct creation *c = container_of(w, struct creation, wait);
    if (w->rc == ERR_OK) {
        record_token(c->owner, &c->call);
        NODE_ANSWER(&c->call, CreateTokenResponse, .token = PB_TEXT(c->text));
    } else {
        node_pd_refuse(c->owner->node, &c->call, ERR_UNAVAILABLE,
                       "the PD leader has changed: ask for another token");
    }
    c->owner->running--;
    free(c);
}

/* Gets the fingerprint of the authority that signs certificates now. */
static err_t find_fingerprint(const struct tls_pair *authority, struct digest *ret, struct err *e)
{
    static_assert(sizeof ret->bytes == TLS_FINGERPRINT_BYTES, "both are 256 bits");
    return tls_fingerprint(buf_bytes(&authority->certificate), ret->bytes, e);
}

/* Makes the join token `text`, and adds its row to the PD. The token is valid when the row is durable. */
static err_t make_token(struct node_enroll *x, const struct create_request *q,
                        char text[TLS_TOKEN_TEXT + 1], struct err *e)
{
    struct node *n = x->node;
    struct tls_token token;
    struct tls_pair authority = { 0 };
    struct digest fingerprint;
    uint64_t expires_ms = 0;
    if (!pd_is_leader(n->pd))
        return err_set(e, ERR_NOT_LEADER, "another store is the PD leader");
    if (q->ttl_s == 0 || q->ttl_s > TTL_MAX_S)
        return err_set(e, ERR_INVALID_ARGUMENT, "a join token is valid for 1 s to 30 days");
    err_t rc = config_founding_allows_others(&n->config, e);
    if (rc == ERR_OK)
        rc = read_authority(x, &authority, e);
    if (rc == ERR_OK)
        rc = find_fingerprint(&authority, &fingerprint, e);
    tls_pair_free(&authority);
    if (rc != ERR_OK)
        return rc;
    memcpy(token.fingerprint, fingerprint.bytes, sizeof token.fingerprint);
    env_random(n->env, token.secret, sizeof token.secret);
    struct digest hash = digest_of(bytes_from(token.secret, sizeof token.secret));
    rc = pd_token_add(n->pd, &hash, &fingerprint, q->gateway, q->ttl_s * 1000, &expires_ms, e);
    token.expires = (uint32_t)(expires_ms / 1000);
    if (rc == ERR_OK)
        tls_token_write(&token, text);
    return rc;
}

static void create_token(struct node_enroll *x, const struct node_call *call)
{
    struct err e = { 0 };
    struct creation *c = must_calloc(1, sizeof *c);
    c->owner = x;
    c->wait.done = token_save_done;
    c->call = *call;
    struct create_request q = read_create_request(call->request->body);
    err_t rc = make_token(x, &q, c->text, &e);
    if (rc != ERR_OK) {
        node_pd_refuse(x->node, &c->call, rc, e.msg);
        free(c);
        return;
    }
    x->running++;
    pd_wait(x->node->pd, &c->wait);
}

/* A CreateToken request from the console's socket that was forwarded to the PD leader. */
struct forwarded {
    struct node_enroll *owner;
    struct leader_call leader;
    struct list link;
    struct node_call call;
};

/* Sends the response of the PD leader to the console. */
static void forward_done(struct leader_call *call, const struct net_status *status,
                         struct bytes body)
{
    struct forwarded *f = container_of(call, struct forwarded, leader);
    list_remove(&f->link);
    struct buf response = { 0 };
    if (status->code == ERR_OK)
        record_token(f->owner, &f->call);
    if (call->has_response && buf_append(&response, body) == ERR_OK)
        node_call_reply(&f->call, status->code, &response);
    else
        node_call_fail(&f->call, ERR_UNAVAILABLE, "the PD leader has not answered: try again soon",
                       0);
    buf_free(&response);
    free(f);
}

/* Handles CreateToken. A request of a client comes from the console's socket, which only root and the node's user can
 * use. If another store is the PD leader, such a request is forwarded to it. */
static void handle_create(void *user, const struct node_call *call)
{
    struct node_enroll *x = user;
    struct node *n = x->node;
    uint64_t leader = node_pd_client_leader(n->pd_client);
    if (pd_is_leader(n->pd) || call->request->caller->store != 0) {
        create_token(x, call);
        return;
    }
    if (leader == 0 || leader == n->node_id) {
        node_call_fail(call, ERR_UNAVAILABLE, "the PD leader is not known: try again soon", 0);
        return;
    }
    struct forwarded *f = must_calloc(1, sizeof *f);
    f->owner = x;
    f->call = *call;
    f->leader.peer = (struct net_peer_call){ .method = NET_CREATE_TOKEN,
                                             .body = call->request->body,
                                             .deadline = env_now(n->env) + TIMEOUT_NS };
    f->leader.done = forward_done;
    list_init(&f->link);
    list_push_back(&x->forwarded, &f->link);
    leader_call_start(n->peers, leader, &f->leader);
}

/* ---- Joining ------------------------------------------------------------------------------- */

/* One JoinByToken request. */
struct joining {
    struct pd_wait wait;
    struct node_enroll *owner;
    struct node_call call;
    uint64_t store;          /* the new node's store id */
    struct digest authority; /* fingerprint of the authority that has signed `certificate` */
    bool gateway;
    struct buf certificate; /* of the new node */
};

static bool is_sound(const PbJoinByTokenRequest *q)
{
    return q != NULL && q->secret.len == TLS_TOKEN_SECRET && q->certificate_request.len > 0 &&
           q->certificate_request.len <= REQUEST_MAX;
}

/* Returns the common name for a certificate: the requested `name`, truncated into `text`, or "node" if it is empty. */
static const char *certificate_name(struct bytes name, char text[NAME_MAX_LEN + 1])
{
    snprintf(text, NAME_MAX_LEN + 1, "%.*s",
             (int)(name.len < NAME_MAX_LEN ? name.len : NAME_MAX_LEN),
             name.len > 0 ? (const char *)name.data : "");
    return text[0] != '\0' ? text : "node";
}

/* Makes the certificate of the store or gateway that has sent `call`.
 *
 * Its hosts are the IP address from which the request comes, the requested ones that hosts.h grants, and the reserved
 * DNS name "node.invalid". Without any DNS name, HTTPS clients would fall back to the common name, which the gateway
 * chooses.
 *
 * A store that joins gets the authority's key. At its first start it makes a certificate with its own address and
 * id. */
static err_t sign_certificate(struct node_enroll *x, const struct node_call *call,
                              const struct tls_pair *authority, struct bytes request, bool gateway,
                              struct bytes name, struct buf *ret, struct err *e)
{
    char text[NAME_MAX_LEN + 1], wanted[TLS_HOSTS_MAX], hosts[TLS_HOSTS_MAX], uri[TLS_URI_MAX];
    const struct node_applicant who = { call->request->caller->store, certificate_name(name, text),
                                        gateway };
    tls_host_of(call->request->caller->peer->address, hosts);
    tls_add_host(hosts, "node.invalid");
    tls_hosts_in(request, wanted);
    node_hosts_grant(x->node, &who, wanted, hosts);
    tls_node_uri(x->node->cluster_id, gateway ? 0 : who.id, uri);
    const struct tls_subject subject = {
        .owner = gateway ? TLS_GATEWAY : TLS_NODE, .name = who.address, .hosts = hosts, .uri = uri
    };
    return tls_sign_request(authority, request, &subject, now_s(x->node), TLS_NODE_DAYS, ret, e);
}

static void joining_free(struct joining *j)
{
    buf_free(&j->certificate);
    free(j);
}

/* Called when the use of the token is durable, or when another store has become the PD leader. Sends the
 * JoinByTokenResponse. */
static void token_use_done(struct pd_wait *w)
{
    struct joining *j = container_of(w, struct joining, wait);
    struct node *n = j->owner->node;
    struct tls_pair authority = { 0 };
    struct digest fingerprint = { 0 };
    struct buf answer = { 0 }, join = { 0 };
    struct err e = { 0 };
    err_t rc = w->rc != ERR_OK
                   ? err_set(&e, ERR_UNAVAILABLE, "the PD leader has changed: try again soon")
                   : read_authority(j->owner, &authority, &e);
    if (rc == ERR_OK)
        rc = find_fingerprint(&authority, &fingerprint, &e);
    if (rc == ERR_OK && !digest_equal(&fingerprint, &j->authority))
        rc = err_set(&e, ERR_PERMISSION_DENIED,
                     "the cluster's authority has just been replaced: make another join token");
    if (rc == ERR_OK) {
        PB_ENCODE(&join, PB(JoinResponse, .status = PB(Status)));
        node_pd_service_put_join(n, j->store, &join);
        pb_append_item(&answer, PB_JOIN_BY_TOKEN_RESPONSE_JOIN, buf_bytes(&join));
        PB_ENCODE(&answer,
                  PB(JoinByTokenResponse, .certificate = to_pb(buf_bytes(&j->certificate)),
                     .authority = to_pb(buf_bytes(&authority.certificate)),
                     .authority_key = to_pb(j->gateway ? BYTES("") : buf_bytes(&authority.key))));
        add_audit_record(n, "cluster.join", j->call.request->caller->peer, "store", j->store);
        node_pd_reply(&j->call, &answer);
    } else {
        node_pd_refuse(n, &j->call, rc, e.msg);
    }
    buf_free(&answer);
    buf_free(&join);
    tls_pair_free(&authority);
    j->owner->running--;
    joining_free(j);
}

/* Checks the token, makes the new node's certificate, and only then marks the token as used: so a malformed request
 * does not use up the token. Sets `certificate`, `authority` and `store` in `j`. */
static err_t use_token(struct node_enroll *x, const PbJoinByTokenRequest *q, struct joining *j,
                       struct err *e)
{
    struct digest secret_hash = digest_of(from_pb(q->secret));
    /* A used token is accepted again only with the same hash, so a retry cannot change the name or the role. */
    struct digest hash = digest_of(j->call.request->body);
    uint32_t version = q->version != 0 ? q->version : STORAGE_VERSION;
    j->gateway = q->gateway;
    struct tls_pair authority = { 0 };
    char name[NAME_MAX_LEN + 1];
    err_t rc = pd_token_check(x->node->pd, &secret_hash, &hash, q->gateway, e);
    if (rc == ERR_OK && q->gateway)
        rc = node_revoked_check_gateway_name(x->node, certificate_name(from_pb(q->name), name), e);
    if (rc == ERR_OK)
        rc = read_authority(x, &authority, e);
    if (rc == ERR_OK)
        rc = find_fingerprint(&authority, &j->authority, e);
    if (rc == ERR_OK)
        rc = sign_certificate(x, &j->call, &authority, from_pb(q->certificate_request), q->gateway,
                              from_pb(q->name), &j->certificate, e);
    tls_pair_free(&authority);
    return rc == ERR_OK ? pd_token_use(x->node->pd, &secret_hash, &hash, &j->authority, q->gateway,
                                       version, &j->store, e)
                        : rc;
}

static void handle_join(void *user, const struct node_call *call)
{
    struct node_enroll *x = user;
    struct node *n = x->node;
    struct arena arena = { 0 };
    struct err e = { 0 };
    struct joining *j = must_calloc(1, sizeof *j);
    j->owner = x;
    j->wait.done = token_use_done;
    j->call = *call;
    const struct env_peer *peer = call->request->caller->peer;
    /* a stranger uses TLS without a certificate */
    bool has_tls = peer->has_certificate || peer->is_stranger;
    const PbJoinByTokenRequest *q =
        PB_DECODE_REQUEST(JoinByTokenRequest, call->request->body, &arena, NULL);
    err_t rc = !has_tls
                   ? err_set(&e, ERR_PERMISSION_DENIED,
                             "a join token is accepted only over TLS, because the response has a "
                             "private key")
               : is_sound(q) ? use_token(x, q, j, &e)
                             : err_set(&e, ERR_INVALID_ARGUMENT, "the request is malformed");
    arena_wipe(&arena);
    if (rc != ERR_OK) {
        if (rc != ERR_NOT_LEADER && rc != ERR_SERVER_IS_BUSY)
            logger_warn(n->log, "a node could not join with a token",
                        logger_text("peer", peer->address), logger_err(&e));
        node_pd_refuse(n, &j->call, rc, e.msg);
        joining_free(j);
        return;
    }
    x->running++;
    pd_wait(n->pd, &j->wait);
}

/* ---- Renewing the certificate of a node without the authority's key -------------------------- */

/* One RenewCertificate request. */
struct renewing {
    struct region_barrier barrier;
    struct node_enroll *owner;
    struct node_call call;
};

/* Makes the certificate that a node has requested. Sends the response unless it returns an error.
 *
 * The new certificate of a gateway has the name of the old one, whatever the request says: under another name the
 * gateway would escape a revocation. Gateways of earlier versions have certificates of stores, and get certificates of
 * gateways here. */
static err_t send_renewed_certificate(struct node_enroll *x, const struct node_call *call,
                                      const PbRenewCertificateRequest *q, struct err *e)
{
    const struct env_peer *peer = call->request->caller->peer;
    if (call->request->caller->is_relayed)
        return err_set(
            e, ERR_UNAVAILABLE,
            "a node gets a new certificate only over its own connection to the PD leader: repair that link");
    struct bytes name = peer->is_gateway ? BYTES(peer->name) : from_pb(q->name);
    struct tls_pair authority = { 0 };
    struct buf certificate = { 0 };
    err_t rc = read_authority(x, &authority, e);
    if (rc == ERR_OK)
        rc = sign_certificate(x, call, &authority, from_pb(q->certificate_request),
                              peer->is_gateway || q->gateway, name, &certificate, e);
    if (rc == ERR_OK)
        NODE_ANSWER(call, RenewCertificateResponse, .certificate = to_pb(buf_bytes(&certificate)),
                    .authority = to_pb(buf_bytes(&authority.certificate)));
    buf_free(&certificate);
    tls_pair_free(&authority);
    return rc;
}

/* Answers a request to renew a certificate, after this store has checked that it still leads region 1.
 *
 * Revoking a name invalidates only the certificates that were issued so far, so a renewal would undo it. Therefore only
 * the PD leader renews, and only if its connections enforce the latest revocations: these disconnect a revoked node. */
static void answer_renewal(struct region_barrier *b)
{
    struct renewing *r = container_of(b, struct renewing, barrier);
    struct node *n = r->owner->node;
    struct arena arena = { 0 };
    struct err e = { 0 };
    const PbRenewCertificateRequest *q =
        PB_DECODE_REQUEST(RenewCertificateRequest, r->call.request->body, &arena, &e);
    uint64_t enforced_version = node_pd_client_metadata(n->pd_client)->revoked.version;
    err_t rc;
    if (b->rc != ERR_OK || !pd_is_leader(n->pd))
        rc = err_set(&e, ERR_NOT_LEADER, "this store is not the PD leader, or cannot confirm it");
    else if (enforced_version != pd_revoked_version(n->pd))
        rc = err_set(&e, ERR_SERVER_IS_BUSY, "the revoked certificates have just changed");
    else
        rc = q != NULL ? send_renewed_certificate(r->owner, &r->call, q, &e) : e.code;
    if (rc != ERR_OK)
        node_pd_refuse(n, &r->call, rc, e.msg);
    arena_free(&arena);
    r->owner->running--;
    free(r);
}

static void handle_renew(void *user, const struct node_call *call)
{
    struct node_enroll *x = user;
    struct renewing *r = must_calloc(1, sizeof *r);
    r->owner = x;
    r->call = *call;
    if (!call->request->caller->peer->is_node) {
        node_pd_refuse(x->node, &r->call, ERR_PERMISSION_DENIED,
                       "only nodes renew their certificates");
        free(r);
        return;
    }
    r->barrier = (struct region_barrier){ .region_id = REGION_SYSTEM,
                                          .deadline = env_now(x->node->env) + TIMEOUT_NS,
                                          .done = answer_renewal };
    x->running++;
    region_barrier(x->node->regions, &r->barrier);
}

/* Saves and uses the new certificate from the response, and its key, if the old one is due or has worse hosts. */
static err_t save_renewed(struct node_enroll *x, const PbRenewCertificateResponse *m, struct err *e)
{
    struct bytes certificate = from_pb(m->certificate), authority = from_pb(m->authority);
    struct buf certificate_and_key = { 0 };
    err_t rc = pb_status(m->status, e);
    if (rc != ERR_OK && e->msg[0] != '\0')
        return rc;
    if (rc != ERR_OK || certificate.len == 0 || authority.len == 0)
        return err_set(e, ERR_UNAVAILABLE, "the store has sent no certificate");
    char offered[TLS_HOSTS_MAX], present[TLS_HOSTS_MAX];
    struct tls *tls = x->node->options.tls;
    tls_hosts_in(certificate, offered);
    (void)tls_own_hosts(tls, present);
    x->has_all_hosts = !node_hosts_lack(offered, x->wanted, "*");
    /* The node gives up a wanted host early only to gain another. The first host is no grant:
     * it is the IP address of the connection. */
    bool gains = node_hosts_lack(present, offered + strcspn(offered, ","), x->wanted);
    bool loses = node_hosts_lack(offered, present, x->wanted);
    bool differs = node_hosts_lack(offered, present, "*") || node_hosts_lack(present, offered, "*");
    bool is_better = gains || (differs && !loses);
    if (!is_better && !tls_directory_needs_certificate(x->node->env, &x->directory))
        return ERR_OK;
    rc = buf_append(&certificate_and_key, certificate);
    if (rc == ERR_OK)
        rc = buf_append(&certificate_and_key, buf_bytes(&x->request.key));
    if (rc == ERR_OK)
        rc = tls_directory_save(x->node->env, &x->directory, authority,
                                /* authority_key */ (struct bytes){ 0 },
                                buf_bytes(&certificate_and_key), e);
    buf_free(&certificate_and_key);
    return rc == ERR_OK ? tls_reload(tls, e) : rc;
}

/* Logs which wanted hosts the certificate lacks, whenever that changes. 127.0.0.1 is in http.address by default, and
 * causes no warning. */
static void warn_of_missing_hosts(struct node_enroll *x)
{
    const struct node *n = x->node;
    char missing[TLS_HOSTS_MAX] = "", host[TLS_HOST_MAX];
    for (const char *at = x->wanted; tls_next_host(&at, host);)
        if (!tls_has_host(n->options.tls, host) && strcmp(host, "127.0.0.1") != 0)
            tls_add_host(missing, host);
    const char *how =
        config_is_gateway(&n->config)
            ? "allow them in tls.gateway_hosts on all stores, unless they are another node's"
            : "use hosts that no other store advertises";
    if (!is_of_cluster(x))
        how = "issue one that also has them, as with flotilla cert node --hosts";
    if (missing[0] != '\0' && strcmp(missing, x->missing) != 0)
        logger_warn(n->log,
                    "this node's certificate lacks hosts of its config, so Redis and HTTPS clients "
                    "that come by them refuse it",
                    logger_text("missing", missing), logger_text("how", how));
    memcpy(x->missing, missing, sizeof missing);
}

static void warn_not_renewed(struct node_enroll *x, const struct err *e)
{
    uint64_t now = env_now(x->node->env);
    if (now < x->next_warning_at)
        return;
    x->next_warning_at = now + WARN_NS;
    logger_warn(x->node->log, "this node's certificate was not renewed: it tries again",
                logger_err(e));
}

static void renewal_done(struct net_peer_call *call, err_t rc, struct bytes body)
{
    struct node_enroll *x = container_of(call, struct node_enroll, renewal);
    struct err e = { 0 };
    struct arena arena = { 0 };
    x->renewing = false;
    if (rc == ERR_OK) {
        const PbRenewCertificateResponse *m = PB_DECODE(RenewCertificateResponse, body, &arena, &e);
        rc = m != NULL ? save_renewed(x, m, &e) : e.code;
    } else {
        err_set(&e, rc, "the store has not answered");
    }
    arena_free(&arena);
    tls_pair_free(&x->request);
    x->request = (struct tls_pair){ 0 };
    if (rc != ERR_OK) {
        x->has_all_hosts = false;
        warn_not_renewed(x, &e);
    } else {
        warn_of_missing_hosts(x);
    }
}

/* Gives the certificate its hosts, if this node signs it itself. They change when another store takes or leaves one. */
static void set_names(struct node_enroll *x)
{
    const struct node *n = x->node;
    const struct node_applicant self = { .id = n->node_id, .address = n->advertised };
    char hosts[TLS_HOSTS_MAX] = "";
    node_hosts_grant(n, &self, x->wanted, hosts);
    if (is_renewed_here(x))
        tls_set_names(n->options.tls, n->cluster_id, config_is_gateway(&n->config) ? 0 : n->node_id,
                      hosts);
}

/* Timer callback: checks the hosts of this node's certificate. If the node cannot sign one itself, requests one from
 * the PD leader when the old one is due, and from the node's start until all its hosts are granted. */
static void renew_if_due(struct env_timer *timer)
{
    struct node_enroll *x = container_of(timer, struct node_enroll, timer);
    struct node *n = x->node;
    struct buf body = { 0 };
    struct err e = { 0 };
    uint64_t pd_leader = node_pd_client_leader(n->pd_client); /* 0: not known */
    env_timer_start(n->env, &x->timer, pd_leader != 0 ? RENEW_NS : FIRST_NS);
    set_names(x);
    bool must_ask = is_renewed_here(x) && !tls_directory_can_sign(n->env, &x->directory) &&
                    (tls_directory_needs_certificate(n->env, &x->directory) ||
                     (!x->has_all_hosts && is_of_cluster(x)));
    if (!must_ask)
        warn_of_missing_hosts(x);
    if (!must_ask || x->renewing || pd_leader == 0)
        return;
    err_t rc =
        pd_leader == n->node_id
            ? err_set(&e, ERR_FAILED_PRECONDITION,
                      "this store is the PD leader, but cannot sign certificates: copy tls/ca.key "
                      "from another store")
            : tls_make_request(x->wanted, &x->request, &e);
    if (rc != ERR_OK) {
        warn_not_renewed(x, &e);
        return;
    }
    PB_ENCODE(&body, PB(RenewCertificateRequest,
                        .certificate_request = to_pb(buf_bytes(&x->request.certificate)),
                        .name = PB_TEXT(n->advertised), .gateway = config_is_gateway(&n->config)));
    x->renewing = true;
    x->renewal = (struct net_peer_call){ .method = NET_RENEW_CERTIFICATE,
                                         .body = buf_bytes(&body),
                                         .deadline = env_now(n->env) + TIMEOUT_NS,
                                         .done = renewal_done };
    net_peers_call(n->peers, pd_leader, &x->renewal);
    buf_free(&body);
}

/* ---- Opening and closing -------------------------------------------------------------------- */

/* A gateway may not create tokens: a store that joins with one gets the authority's key. */
static const struct node_method methods[] = {
    NODE_METHOD(NET_JOIN_BY_TOKEN, "JoinByToken", handle_join, NEEDS_NOTHING, GATEWAY_ALLOWED,
                REPEAT_SAFE, AUDIT_NEVER, .has_secret = true),
    NODE_METHOD(NET_CREATE_TOKEN, "CreateToken", handle_create, NEEDS_NODE, GATEWAY_REFUSED,
                REPEAT_UNSAFE, AUDIT_NEVER),
    NODE_METHOD(NET_RENEW_CERTIFICATE, "RenewCertificate", handle_renew, NEEDS_NODE,
                GATEWAY_ALLOWED, REPEAT_SAFE, AUDIT_NEVER),
};

struct node_enroll *node_enroll_new(struct node *n)
{
    struct node_enroll *x = must_calloc(1, sizeof *x);
    x->node = n;
    x->timer.fire = renew_if_due;
    list_init(&x->forwarded);
    tls_directory_paths(n->config.data_dir, &x->directory);
    NODE_CALLS_ADD(&n->calls, methods, x);
    return x;
}

void node_enroll_start(struct node_enroll *x)
{
    const struct node *n = x->node;
    const struct config *c = &n->config;
    char host[TLS_HOST_MAX];
    if (n->options.tls == NULL)
        return;
    node_hosts_wanted(c, n->advertised, x->wanted);
    /* A pattern is no mistake if the config also has a full name that it matches. */
    for (const char *at = c->http.host_names; tls_next_host(&at, host);)
        if (is_renewed_here(x) && !node_hosts_lack("", x->wanted, host))
            logger_warn(
                n->log,
                "an item of http.host_names cannot be in this node's certificate: add the full "
                "names by which TLS clients come, with commas between them, each without * and of "
                "at most 253 bytes",
                logger_text("item", host));
    set_names(x);
    env_timer_start(n->env, &x->timer, FIRST_NS);
}

void node_enroll_stop(struct node_enroll *x)
{
    if (x == NULL)
        return;
    env_timer_stop(x->node->env, &x->timer);
    if (x->renewing)
        (void)net_peers_cancel(&x->renewal);
    x->renewing = false;
    while (!list_empty(&x->forwarded))
        leader_call_cancel(&container_of(x->forwarded.next, struct forwarded, link)->leader);
}

void node_enroll_free(struct node_enroll *x)
{
    if (x == NULL)
        return;
    assert(x->running == 0 && list_empty(&x->forwarded));
    tls_pair_free(&x->request);
    free(x);
}
