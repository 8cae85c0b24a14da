#include "login.h"

#include <arpa/inet.h>
#include <stdatomic.h>
#include <stdio.h>
#include <stdlib.h>

#include "access.h"
#include "serving/answer.h"
#include "attempts.h"
#include "audit.h"
#include "base/codec.h"
#include "base/container.h"
#include "base/digest.h"
#include "base/duration.h"
#include "base/must.h"
#include "base/password.h"
#include "cluster/quotas.h"
#include "node_int.h"
#include "proto/adminpb.h"

enum {
    WAITING_MAX = 64,       /* logins that may wait for the check of their password */
    DIGESTS = 4096,         /* size of the tables `right` and `wrong` */
    VISITS = 4096,          /* size of the table `visits` */
    BUSY_MS = 500,          /* suggested pause before the next try, with SERVER_IS_BUSY */
    CHECKS = 256,           /* size of the table `checks` */
    AUDIT_INTERVAL_S = 600, /* least time between two failures in the audit log */
};

#define WRONG_LOGIN                                                                                \
    "wrong user name or password: an administrator sets a password with flotilla user password"

struct node_logins {
    struct node *node;
    struct env_lane *lane; /* checks the passwords; NULL: not open */
    unsigned waiting;      /* logins whose password the lane has not checked yet */
    atomic_bool stopped;
    struct attempts users, addresses; /* failed logins of each user, and of each address */
    bool has_keys;                    /* `key`, `users.key` and `addresses.key` are set */
    uint8_t key[DIGEST_SIZE];         /* secret key of the digests and visits below; random */
    struct digest right[DIGESTS];     /* cache of logins with the right password; see index_of() */
    struct digest wrong[DIGESTS];     /* cache of logins with a wrong password; see index_of() */
    struct digest refused;            /* the last login that refuse() has counted as a failure */
    /* The (user, address) pairs from which a login has succeeded. Each is a hash (login.visit), at index
     * visit % VISITS. */
    uint64_t visits[VISITS];
    uint64_t last_audited; /* env_now() of the latest failed login in the audit log; 0: none */
    /* Results of the latest checks, at index digest.bytes[0]; used only in the lane. */
    struct check {
        struct digest digest;
        err_t rc; /* ERR_OK or ERR_PERMISSION_DENIED */
    } checks[CHECKS];
};

struct login {
    struct env_job job;
    struct node_logins *owner;
    struct node_login *request;
    char name[PD_USER_NAME_MAX + 1];
    char hash[PASSWORD_HASH_SIZE + 1];                 /* the user's, or password_hash_of_nobody */
    char origin[sizeof(struct env_peer){ 0 }.address]; /* address without its port: set_origin() */
    uint64_t password_id; /* 0: the user does not exist, or has no password */
    struct digest digest; /* of name, hash and password */
    uint64_t visit;       /* hash of name and origin */
    err_t rc;
};

/* ---- Limits -------------------------------------------------------------------------------- */

/* Writes the address without its port. For IPv6 writes only the network, the first 64 bits, because one machine can use
 * all addresses of a network. */
static void set_origin(const struct env_peer *peer, char ret[sizeof peer->address])
{
    struct in6_addr ipv6;
    snprintf(ret, sizeof peer->address, "%s", peer->address);
    char *colon = strrchr(ret, ':');
    if (colon != NULL)
        *colon = '\0';
    char *end = strchr(ret, ']');
    if (end != NULL)
        *end = '\0';
    if (ret[0] != '[' || inet_pton(AF_INET6, ret + 1, &ipv6) != 1 || IN6_IS_ADDR_V4MAPPED(&ipv6))
        return;
    memset(ipv6.s6_addr + 8, 0, 8);
    inet_ntop(AF_INET6, &ipv6, ret, sizeof peer->address);
}

/* Returns false if too many logins of `name`, a user or an address, have failed. `why` then says when to try again. */
static bool may_try(const struct attempts *a, struct bytes name, uint64_t now, char *why,
                    size_t size)
{
    uint64_t wait = attempts_wait(a, name, now);
    snprintf(why, size,
             "too many logins of this user, or from this address, have failed: try again in %llu s",
             (unsigned long long)((wait + SECOND - 1) / SECOND));
    return wait == 0;
}

/* ---- Results ------------------------------------------------------------------------------- */

/* Counts a wrong password for the user and for the address. The node's log gets every failure, the audit log at most
 * one in AUDIT_INTERVAL_S. */
static void count_failure(struct login *x)
{
    char sent_by[NODE_WHO_MAX + 8];
    struct node_logins *l = x->owner;
    const struct env_peer *peer = x->request->peer;
    uint64_t now = env_now(l->node->env);
    attempts_failed(&l->users, BYTES(x->name), now);
    attempts_failed(&l->addresses, BYTES(x->origin), now);
    logger_info(l->node->log, "a login has failed", logger_text("user", x->name),
                logger_text("from", peer->address));
    if (l->last_audited != 0 && now - l->last_audited < AUDIT_INTERVAL_S * SECOND)
        return; /* strangers must not fill the audit log */
    l->last_audited = now;
    struct value arguments = { 0 };
    value_put_map(&arguments);
    snprintf(sent_by, sizeof sent_by, "admin:%s", peer->address);
    value_put_text(value_set(&arguments, "who"), sent_by);
    value_put_text(value_set(&arguments, "name"), x->name);
    node_audit_command(l->node->audit, "login", &arguments, ERR_PERMISSION_DENIED,
                       "wrong user name or password", /* refused */ true);
    value_put_nil(&arguments);
}

/* Reports the result of the login, and frees it. */
static void report(struct login *x, err_t rc, const char *why)
{
    x->request->password_id = rc == ERR_OK ? x->password_id : 0;
    x->request->done(x->request, rc, why);
    free(x);
}

/* Returns the index of a digest in the tables `right` and `wrong`. Another login with the same index replaces it, so
 * the tables are much larger than the usual number of users. */
static unsigned index_of(const struct digest *d)
{
    return (d->bytes[0] | (unsigned)d->bytes[1] << 8) % DIGESTS;
}

/* Answers the login with its result x->rc, and frees it. */
static void finish(struct login *x)
{
    if (x->rc == ERR_OK) {
        x->owner->visits[x->visit % VISITS] = x->visit;
        report(x, ERR_OK, "");
    } else if (x->rc == ERR_PERMISSION_DENIED) {
        struct digest *wrong = &x->owner->wrong[index_of(&x->digest)];
        /* The same login may have arrived several times before its first check ended. It counts once, as in
         * accept_or_check(). */
        if (!digest_equal(wrong, &x->digest))
            count_failure(x);
        *wrong = x->digest;
        report(x, ERR_PERMISSION_DENIED, WRONG_LOGIN);
    } else if (x->rc == ERR_NOMEM) {
        report(x, ERR_SERVER_IS_BUSY, "there is no memory to check a password: try again");
    } else {
        report(x, x->rc, "the password was not checked");
    }
}

/* ---- The check ----------------------------------------------------------------------------- */

/* Checks a password in the lane. The check runs even if the client has closed the connection: otherwise a client could
 * try passwords and close each connection before the failure is counted.
 *
 * Results are cached in `checks`, so that identical logins in the lane's queue need only one Argon2id run. Many of them
 * arrive together when clients reconnect after a restart of the node. */
static void check_password(struct env_job *job)
{
    struct login *x = container_of(job, struct login, job);
    struct check *cached = &x->owner->checks[x->digest.bytes[0] % CHECKS];
    if (atomic_load(&x->owner->stopped)) {
        x->rc = ERR_UNAVAILABLE;
        return;
    }
    if (digest_equal(&cached->digest, &x->digest)) {
        x->rc = cached->rc;
        return;
    }
    x->rc = password_check(x->request->password, BYTES(x->hash));
    if (x->rc == ERR_OK && x->password_id == 0) /* no such user, or one without a password */
        x->rc = ERR_PERMISSION_DENIED;
    if (x->rc == ERR_OK || x->rc == ERR_PERMISSION_DENIED)
        *cached = (struct check){ x->digest, x->rc };
}

/* Called on the loop thread after check_password(). Remembers the result for later logins, and answers the client. */
static void password_checked(struct env_job *job)
{
    struct login *x = container_of(job, struct login, job);
    struct node_logins *l = x->owner;
    l->waiting--;
    if (x->rc == ERR_OK)
        l->right[index_of(&x->digest)] = x->digest;
    finish(x);
}

/* Makes the digest by which the same login is recognised later. When the user's password changes, the digest does
 * too. */
static void make_digest(struct login *x)
{
    struct buf input = { 0 };
    must_append(&input, bytes_from(x->name, sizeof x->name));
    must_append(&input, BYTES(x->hash));
    must_append(&input, x->request->password);
    digest_make(x->digest.bytes, sizeof x->digest.bytes, buf_bytes(&input),
                bytes_from(x->owner->key, sizeof x->owner->key));
    explicit_bzero(input.data, input.len);
    buf_free(&input);
}

/* Makes the number by which a later login of this user from this address is recognised. */
static void make_visit(struct login *x)
{
    char input[sizeof x->name + sizeof x->origin];
    uint8_t hash[sizeof x->visit];
    snprintf(input, sizeof input, "%s %s", x->name, x->origin);
    digest_make(hash, sizeof hash, BYTES(input), bytes_from(x->owner->key, sizeof x->owner->key));
    x->visit = load_u64(hash);
}

/* Opens the lane if it is not open yet. Returns false if it cannot be opened. */
static bool open_lane(struct node_logins *l)
{
    struct err e = { 0 };
    if (l->lane != NULL || atomic_load(&l->stopped))
        return l->lane != NULL;
    err_t rc = env_lane_open(l->node->env, ENV_LANE_BULK, "password", &l->lane, &e);
    if (rc != ERR_OK)
        logger_warn(l->node->log, "passwords cannot be checked now", logger_err(&e));
    return rc == ERR_OK;
}

/* Refuses a login because too many logins of this user have failed, or because no more passwords can be checked now.
 *
 * `was_here_before`: the user has logged in from this address before. From such an address, accept_or_check() accepts a
 * cached right password in spite of these limits. So a refusal tells the client that its password is probably wrong,
 * and somebody at that address could try passwords as fast as the network allows. To prevent this, the refusal counts
 * as a failure of the address. The same login sent again is counted once. */
static void refuse(struct login *x, bool was_here_before, err_t rc, const char *why)
{
    struct node_logins *l = x->owner;
    if (was_here_before && !digest_equal(&l->refused, &x->digest)) {
        attempts_failed(&l->addresses, BYTES(x->origin), env_now(l->node->env));
        l->refused = x->digest;
    }
    report(x, rc, why);
}

/* Answers a login at once if its password is known to be right or wrong, or if a limit is reached. Otherwise the lane
 * checks the password. */
static void accept_or_check(struct login *x)
{
    struct node_logins *l = x->owner;
    const struct pd_users *users = &node_pd_client_metadata(l->node->pd_client)->users;
    const struct pd_user *user = pd_users_find(users, BYTES(x->name));
    char why[200];
    x->password_id = user != NULL ? pd_user_password_id(user) : 0;
    snprintf(x->hash, sizeof x->hash, "%.*s", (int)PASSWORD_HASH_SIZE,
             x->password_id != 0 ? (const char *)user->password.data : password_hash_of_nobody);
    make_digest(x);
    make_visit(x);
    if (digest_equal(&l->wrong[index_of(&x->digest)], &x->digest)) {
        /* This password was counted as a failure before. It is not counted again, because a program that repeats an old
         * password must not lock out the user's other programs. */
        report(x, ERR_PERMISSION_DENIED, WRONG_LOGIN);
        return;
    }
    bool user_may_try = may_try(&l->users, BYTES(x->name), env_now(l->node->env), why, sizeof why);
    bool has_room = l->waiting < WAITING_MAX && open_lane(l);
    bool was_here_before = l->visits[x->visit % VISITS] == x->visit;
    bool is_known_right =
        x->password_id != 0 && digest_equal(&l->right[index_of(&x->digest)], &x->digest);
    /* From a new address the limits hold for a right password too. Otherwise somebody who tries passwords could see
     * from the response which one is right. */
    if (is_known_right && (was_here_before || (user_may_try && has_room))) {
        finish(x); /* succeeds: x->rc is still ERR_OK */
    } else if (!user_may_try) {
        refuse(x, was_here_before, ERR_RESOURCE_EXHAUSTED, why);
    } else if (!has_room) {
        refuse(x, was_here_before, ERR_SERVER_IS_BUSY, "too many logins are waiting: try again");
    } else {
        l->waiting++;
        x->job = (struct env_job){ .run = check_password, .done = password_checked };
        env_work(l->lane, &x->job);
    }
}

/* ---- Requests ------------------------------------------------------------------------------ */

/* Returns an error if the password must not be checked: `why` then has the reason. Otherwise sets x->name and
 * x->origin. */
static err_t check_request(struct login *x, char *why, size_t size)
{
    const struct node *n = x->owner->node;
    const struct node_login *r = x->request;
    if (!r->peer->has_certificate && !r->peer->is_stranger) { /* the connection is not encrypted */
        snprintf(why, size,
                 "a password is only accepted over TLS, because others can read it otherwise: "
                 "specify the cluster's CA certificate (flotilla --certs DIR), and change this "
                 "password");
        return ERR_FAILED_PRECONDITION;
    }
    if (!pd_user_name_is_valid(r->name) || r->password.len == 0 || r->password.len > PASSWORD_MAX) {
        snprintf(why, size, "a login needs the name of a user, and a password of 1 to %d bytes",
                 (int)PASSWORD_MAX);
        return ERR_INVALID_ARGUMENT;
    }
    if (!node_pd_client_metadata(n->pd_client)->users_known) {
        snprintf(why, size, "this node has not received the list of users yet: try again");
        return ERR_SERVER_IS_BUSY;
    }
    memcpy(x->name, r->name.data, r->name.len);
    set_origin(r->peer, x->origin);
    return may_try(&x->owner->addresses, BYTES(x->origin), env_now(n->env), why, size)
               ? ERR_OK
               : ERR_RESOURCE_EXHAUSTED;
}

/* Makes the random keys at the first login, not at the node's start. So a simulation without logins draws no random
 * numbers here, and its later random numbers do not change. */
static void make_keys_once(struct node_logins *l)
{
    struct env *env = l->node->env;
    if (l->has_keys)
        return;
    env_random(env, l->key, sizeof l->key);
    env_random(env, l->users.key, sizeof l->users.key);
    env_random(env, l->addresses.key, sizeof l->addresses.key);
    l->has_keys = true;
}

void node_logins_check(struct node_logins *l, struct node_login *request)
{
    struct login *x = must_calloc(1, sizeof *x);
    char why[300];
    x->owner = l;
    x->request = request;
    make_keys_once(l);
    err_t rc = check_request(x, why, sizeof why);
    if (rc == ERR_OK)
        accept_or_check(x);
    else
        report(x, rc, why);
}

/* ---- The method Login ---------------------------------------------------------------------- */

struct login_call {
    struct node_login login; /* its name and password are in `arena` */
    struct arena arena;
    struct node_call call;
    struct node *node;
};

/* Gives the connection the rights of the user, whose password was right. */
static void log_in(struct login_call *c)
{
    char name[PD_USER_NAME_MAX + 1] = "";
    memcpy(name, c->login.name.data, c->login.name.len);
    struct err e;
    if (strcmp(name, c->call.request->caller->peer->name) != 0 &&
        node_quotas_admit_user(c->node, BYTES(name), &e) != ERR_OK) {
        node_call_fail(&c->call, e.code, e.msg, /* backoff_ms */ 0);
        return;
    }
    err_t rc = net_call_log_in(c->call.net, name, c->login.password_id);
    if (rc != ERR_OK) {
        node_call_fail(&c->call, rc,
                       rc == ERR_UNAVAILABLE
                           ? "the node has no room for more connections of this user: close some, "
                             "or raise limits.connections_max"
                           : "other requests of this connection are in progress: log in before "
                             "sending requests",
                       /* backoff_ms */ 0);
        return;
    }
    node_answer(&c->call, ERR_OK, &PB(LoginResponse, .status = PB(Status))->base);
}

static void answer_login(struct node_login *login, err_t rc, const char *why)
{
    struct login_call *c = container_of(login, struct login_call, login);
    if (rc == ERR_OK)
        log_in(c);
    else
        node_call_fail(&c->call, rc, why, rc == ERR_SERVER_IS_BUSY ? BUSY_MS : 0);
    arena_wipe(&c->arena);
    free(c);
}

static void handle_login(void *user, const struct node_call *call)
{
    struct node_logins *l = user;
    struct login_call *c = must_calloc(1, sizeof *c);
    c->call = *call;
    c->node = l->node;
    c->login = (struct node_login){ .peer = call->request->caller->peer, .done = answer_login };
    const PbLoginRequest *q = PB_DECODE_REQUEST(LoginRequest, call->request->body, &c->arena, NULL);
    if (q != NULL) { /* otherwise the name is empty, which no user has */
        c->login.name = from_pb(q->user);
        c->login.password = from_pb(q->password);
    }
    if (call->request->caller->store != 0)
        answer_login(&c->login, ERR_FAILED_PRECONDITION,
                     "a store or gateway cannot log in as a user");
    else
        node_logins_check(l, &c->login);
}

/* ---- Opening and closing ------------------------------------------------------------------- */

static const struct node_method methods[] = {
    NODE_METHOD(NET_LOGIN, "Login", handle_login, NEEDS_NOTHING, GATEWAY_ALLOWED, REPEAT_SAFE,
                AUDIT_NEVER, .has_secret = true, .may_wait = true),
};

struct node_logins *node_logins_new(struct node *n)
{
    struct node_logins *l = must_calloc(1, sizeof *l);
    l->node = n;
    NODE_CALLS_ADD(&n->calls, methods, l);
    /* after `failures_max` failures a user or an address has to wait; every `forget_interval_ns` one failure is
     * forgotten */
    l->users.failures_max = 10;
    l->users.forget_interval_ns = 6 * SECOND;
    l->addresses.failures_max = 30;
    l->addresses.forget_interval_ns = 2 * SECOND;
    return l;
}

void node_logins_stop(struct node_logins *l)
{
    if (l == NULL)
        return;
    atomic_store(&l->stopped, true);
    env_lane_close(l->lane);
    l->lane = NULL;
}

void node_logins_free(struct node_logins *l)
{
    free(l);
}
