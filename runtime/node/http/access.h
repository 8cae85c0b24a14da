/* Who may do what over HTTP. All functions run on the loop.
 *
 * Over HTTPS a client is recognised as on the node's main port (access/access.h): by its certificate, or by a name and
 * a password. Plain HTTP has no users: there the client's address and the config decide. */
#pragma once

#include "access/login.h"
#include "base/err.h"
#include "env/env.h"

struct node;
struct storage_namespace;

/* Finds the namespace of a request. ERR_NOT_FOUND; ERR_SERVER_IS_BUSY: it may exist, but the node does
 * not know it yet. */
MUST_USE err_t http_access_find_namespace(struct node *n, const char *name,
                                          struct storage_namespace *ret, struct err *e);

/* The ids of the namespaces for idempotency keys (steps.h). That of the records is created first. So if that of the
 * pointers is older, it is from before release 0.5, and may have records too. */
struct http_own_namespaces {
    uint32_t pointers, records; /* `records` 0: there is none yet */
};
/* Begins to create a missing one if `may_create` is set. ERR_SERVER_IS_BUSY: that of the pointers is not known yet. */
MUST_USE err_t http_access_find_own_namespaces(struct node *n, bool may_create,
                                               struct http_own_namespaces *ret, struct err *e);
/* Creates them before their first use, because a cut from region 1 would prevent that. Call it now and then. */
void http_access_prepare_for_cuts(struct node *n);

/* What a client needs for a request over HTTPS. */
enum http_need {
    HTTP_NEEDS_USER,    /* to be a user: /metrics, and /v1, whose handlers check the rest */
    HTTP_NEEDS_OPERATE, /* the right `operate`: the web page, which shows keys */
    HTTP_NEEDS_READ,    /* to read the whole namespace: GET /assertions */
    HTTP_NEEDS_WRITE,   /* to write to the whole namespace: POST /assertions */
};

/* The sender of a request over HTTPS. */
struct http_caller {
    struct env_peer peer;
    bool has_password;       /* the request has a name and a password, which are in `login` */
    struct node_login login; /* checked with node_logins_check() */
    bool is_admin;           /* known once its rights are checked */
    bool has_quota;          /* likewise; then it may have only `places_max` connections by HTTP */
    uint64_t places_max;
};

/* Checks the password of a caller who has one, then calls caller->login.done. */
void http_access_log_in(struct node *n, struct http_caller *caller);
/* Returns true if the caller has shown neither a certificate nor a password. */
bool http_access_is_anonymous(const struct http_caller *caller);
/* Returns the name of the user; empty for a node, and for a caller without a name. */
struct bytes http_access_user(const struct http_caller *caller);
/* Appends the name of the user; nothing for a caller without one. */
void http_access_append_name(const struct http_caller *caller, struct buf *out);
/* Checks the rights of a caller. If it has a password, http_access_log_in() must have accepted that first.
 * `namespace_name` is used for HTTP_NEEDS_READ and HTTP_NEEDS_WRITE; an unknown name gives the errors of
 * http_access_find_namespace(). ERR_PERMISSION_DENIED: `e` says what to do; ERR_SERVER_IS_BUSY: the node does not know
 * the users yet. */
MUST_USE err_t http_access_check(struct node *n, const struct http_caller *caller,
                                 enum http_need need, const char *namespace_name, struct err *e);

/* Sends a request of `caller` to its handler, as node_calls_ask() does. `caller` NULL: the request has
 * come over plain HTTP, and is allowed. */
void http_access_ask(struct node *n, const struct http_caller *caller, uint16_t method,
                     struct bytes trace, uint64_t deadline, struct buf *body,
                     void (*answer)(void *user, struct bytes response), void *user);

/* Checks a request over plain HTTP, which is only for a cluster without users. `is_remote_data`: it is for data, and
 * comes from another machine, so it also needs allow_remote. ERR_SERVER_IS_BUSY: the users are not known yet. */
MUST_USE err_t http_access_check_plain(const struct node *n, bool is_remote_data, struct err *e);
