/* Opens and closes a `struct tls`, reads its files again, and opens its listeners and connections. */
#include "tls_int.h"

#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include <openssl/x509v3.h>

#include "base/container.h"
#include "base/must.h"
#include "base/units.h"

#define REFRESH_NS UINT64_C(30000000000)
#define DAY_NS     (UINT64_C(24) * 3600 * 1000000000)

static bool is_unix(const char *address)
{
    return strncmp(address, "unix:", 5) == 0;
}

void tls_release(struct tls *tls)
{
    if (--tls->uses > 0)
        return;
    tls_credentials_free(&tls->credentials);
    tls_crls_free(&tls->crls);
    free(tls->revocations);
    free(tls->crl_path);
    free(tls->crl_copy_path);
    for (unsigned i = 0; i < 3; i++)
        free(tls->paths[i]);
    free(tls->directory);
    free(tls->address);
    free(tls->node_names);
    buf_free(&tls->users);
    free(tls->room);
    BIO_meth_free(tls->bio);
    free(tls);
}

void tls_set_users(struct tls *tls, struct bytes names)
{
    if (bytes_equal(names, buf_bytes(&tls->users)))
        return;
    buf_clear(&tls->users);
    must_append(&tls->users, names);
    if (strchr(tls->node_names, '*') != NULL)
        tls_streams_end_refused(tls);
}

/* ---- Listeners ---- */

struct tls_listener {
    struct env_listener base;
    struct tls *tls;
    struct env_listener *under;
    void (*accept)(void *user, struct env_stream *stream);
    void *user;
    bool is_unix;
};

static struct tls *tls_of(struct env *env)
{
    return container_of(env, struct tls, layer);
}

static void accepted(void *user, struct env_stream *under)
{
    const struct tls_listener *l = user;
    l->accept(l->user,
              l->is_unix ? under : tls_stream_accept(l->tls, under, /* is_adopted */ false));
}

static err_t listener_open(struct env *filter, const char *address,
                           void (*accept)(void *user, struct env_stream *stream), void *user,
                           struct env_listener **ret, struct err *e)
{
    struct tls *tls = tls_of(filter);
    struct tls_listener *l = must_calloc(1, sizeof *l);
    *l = (struct tls_listener){
        .base.env = filter, .tls = tls, .accept = accept, .user = user, .is_unix = is_unix(address)
    };
    err_t rc = tls->env->ops->listen(tls->env, address, accepted, l, &l->under, e);
    if (rc != ERR_OK) {
        free(l);
        return rc;
    }
    tls->uses++;
    *ret = &l->base;
    return ERR_OK;
}

static const char *listener_address(const struct env_listener *base)
{
    return env_listener_address(((const struct tls_listener *)base)->under);
}

static void listener_close(struct env_listener *base)
{
    struct tls_listener *l = container_of(base, struct tls_listener, base);
    env_listener_close(l->under);
    tls_release(l->tls);
    free(l);
}

/* ---- Connecting ---- */

void tls_connect_end(struct tls_connect *c, err_t rc, struct env_stream *stream)
{
    struct env_connect *user = c->user;
    struct tls *tls = c->tls;
    free(c);
    user->impl = NULL;
    user->done(user, rc, stream);
    tls_release(tls);
}

/* Called when the TCP connection is open, or has failed. */
static void connected(struct env_connect *under, err_t rc, struct env_stream *stream)
{
    struct tls_connect *c = container_of(under, struct tls_connect, under);
    if (rc != ERR_OK || c->is_plain)
        tls_connect_end(c, rc, stream);
    else
        tls_stream_connect(c, stream);
}

void tls_connect_failed(struct tls_connect *c)
{
    struct env *env = c->tls->env;
    struct err e = { 0 };
    c->stream = NULL;
    /* if the server does not encrypt, and that is allowed, connects again without TLS */
    if (!c->is_plain || c->rc == ERR_CANCELLED ||
        env->ops->connect(env, c->address, &c->under, &e) != ERR_OK)
        tls_connect_end(c, c->rc, NULL);
}

static err_t connect_start(struct env *filter, const char *address, struct env_connect *user,
                           struct err *e)
{
    struct tls *tls = tls_of(filter);
    size_t size = strlen(address) + 1;
    struct tls_connect *c = must_calloc(1, sizeof *c + size);
    *c = (struct tls_connect){
        .under.done = connected, .user = user, .tls = tls, .is_plain = is_unix(address)
    };
    memcpy(c->address, address, size);
    err_t rc = tls->env->ops->connect(tls->env, address, &c->under, e);
    if (rc != ERR_OK) {
        free(c);
        return rc;
    }
    tls->uses++;
    user->impl = c; /* for connect_cancel() */
    return ERR_OK;
}

static void connect_cancel(struct env *filter, struct env_connect *user)
{
    struct tls *tls = tls_of(filter);
    struct tls_connect *c = user->impl;
    if (c->stream != NULL)
        tls_stream_cancel(c->stream);
    else
        tls->env->ops->connect_cancel(tls->env, &c->under);
}

/* ---- Opening and closing ---- */

/* Makes or renews this node's certificate if that is due. An error is only logged, because the old certificate can be
 * used until it expires. */
static void renew(struct tls *tls)
{
    struct err e = { 0 };
    if (tls->directory != NULL && tls_directory_renew(tls->env, tls->directory, tls->address,
                                                      tls->hosts, tls->uri, &e) != ERR_OK)
        logger_error(tls->log, "the certificate of this node was not renewed", logger_err(&e));
}

/* Logs a warning if this node does not trust its own certificate. Other nodes usually have the same authorities, so
 * they will refuse the certificate too. Also warns if it trusts more authorities than it probably should. */
static void warn_of_authorities(const struct tls *tls)
{
    if (!tls->is_pinned && !tls->credentials.is_signed)
        logger_warn(
            tls->log,
            "this node's certificate is not signed by an authority in tls.ca_file, so nodes "
            "and clients with that file refuse it: check both files. Intermediate "
            "certificates must follow the node's own in tls.cert_file",
            logger_text("cert_file", tls->paths[0]), logger_text("ca_file", tls->paths[2]));
    if (tls->credentials.trusts_parent)
        logger_warn(tls->log,
                    "tls.ca_file has an intermediate authority and its parent, so certificates of "
                    "all authorities below the parent are accepted: remove the parent from the "
                    "file, or set tls.node_names",
                    logger_text("ca_file", tls->paths[2]));
}

/* Checks that new files can replace the present ones. */
static err_t check_replacement(const struct tls *tls, const struct tls_credentials *new,
                               struct err *e)
{
    err_t present = tls_check_own(tls, NULL);
    if (present == ERR_INVALID_ARGUMENT ||
        (present != ERR_OK && tls_credentials_check(tls, new, NULL) != ERR_INVALID_ARGUMENT))
        return ERR_OK; /* they are no worse */
    /* Where the cluster makes its certificates, the one that was just made is the best that there is. */
    if (tls->directory == NULL && new->valid_from > tls_wall_seconds(tls->env) &&
        new->valid_from > tls->credentials.valid_from)
        return err_set(e, ERR_UNAVAILABLE,
                       "%s: this certificate is not valid yet, and is used when it is",
                       tls->paths[0]);
    return tls_credentials_check(tls, new, e);
}

/* Reads the certificates again. If they have changed, new connections use them, and an open connection ends if the
 * certificate of its peer is no longer accepted. */
static err_t reload_credentials(struct tls *tls, struct err *e)
{
    struct tls_credentials new = { 0 };
    err_t rc = tls_credentials_read(tls, &new, e);
    if (rc != ERR_OK)
        return rc;
    struct tls_credentials *old = &tls->credentials;
    if (bytes_equal(buf_bytes(&old->certificate), buf_bytes(&new.certificate)) &&
        bytes_equal(buf_bytes(&old->key), buf_bytes(&new.key)) &&
        bytes_equal(buf_bytes(&old->authority), buf_bytes(&new.authority))) {
        tls_credentials_free(&new);
        return ERR_OK;
    }
    rc = check_replacement(tls, &new, e);
    if (rc != ERR_OK) {
        tls_credentials_free(&new);
        return rc;
    }
    tls_credentials_free(old);
    *old = new;
    logger_info(tls->log, "new connections use the changed certificates",
                logger_i64("expires", new.expiry.at));
    warn_of_authorities(tls);
    tls_streams_end_refused(tls);
    return ERR_OK;
}

/* The revocation lists are reloaded even if reloading the certificates fails. If both fail, the error of the
 * certificates is returned, and that of the lists is logged. */
err_t tls_reload(struct tls *tls, struct err *e)
{
    struct err lists_error = { 0 };
    renew(tls);
    err_t rc = reload_credentials(tls, e), lists_rc = tls_lists_reload(tls, &lists_error);
    tls_save_revoked(tls);
    if (lists_rc == ERR_OK)
        return rc;
    if (rc == ERR_OK)
        *e = lists_error;
    else
        logger_error(tls->log, "the revocation list was not read again", logger_err(&lists_error));
    return rc == ERR_OK ? lists_rc : rc;
}

void tls_set_names(struct tls *tls, const uint8_t cluster_id[16], uint64_t store, const char *hosts)
{
    struct err e = { 0 };
    char uri[TLS_URI_MAX];
    tls_node_uri(cluster_id, store, uri);
    if (strcmp(uri, tls->uri) == 0 && strcmp(hosts, tls->hosts) == 0)
        return;
    snprintf(tls->uri, sizeof tls->uri, "%s", uri);
    snprintf(tls->hosts, sizeof tls->hosts, "%s", hosts);
    renew(tls);
    if (reload_credentials(tls, &e) != ERR_OK)
        logger_error(tls->log, "the certificates were not read again: the old ones stay in use",
                     logger_err(&e));
}

/* Logs a warning if a certificate expires soon. `whose`: whose certificate it is. `how`: how to replace it. Returns
 * true if it was logged. */
static bool warn_if_expires_soon(const struct tls *tls, struct tls_expiry expiry, const char *whose,
                                 const char *how)
{
    char time[UNITS_TEXT_MAX];
    if (expiry.at == 0 || tls_wall_seconds(tls->env) < expiry.warn_from)
        return false;
    units_print_time(expiry.at * 1000, time);
    logger_warn(tls->log,
                "a certificate expires soon, and nobody accepts it afterwards: replace it",
                logger_text("whose", whose), logger_text("expires", time), logger_text("how", how));
    return true;
}

/* Once a day, warns about certificates that expire soon. */
static void warn_of_expiry(struct tls *tls)
{
    char client[80] = "";
    uint64_t now = env_now(tls->env);
    tls_streams_note_clients(tls);
    const struct tls_expiring *expiring = tls_expiring_client(tls);
    if (tls->expiry_logged_at != 0 && now - tls->expiry_logged_at < DAY_NS)
        return;
    if (expiring != NULL)
        snprintf(client, sizeof client, "client %s", expiring->name);
    bool of_node = warn_if_expires_soon(tls, tls_expiry(tls), "this node", "flotilla cert node"),
         of_authority = warn_if_expires_soon(tls, tls_authority_expiry(tls), "the authority",
                                             "docs/guides/certificates.md"),
         of_client =
             expiring != NULL &&
             warn_if_expires_soon(tls, (struct tls_expiry){ expiring->expires, expiring->since },
                                  client, "flotilla cert user");
    if (of_node || of_authority || of_client)
        tls->expiry_logged_at = now;
}

/* Timer callback, every REFRESH_NS. */
static void refresh(struct env_timer *timer)
{
    struct tls *tls = container_of(timer, struct tls, refresh);
    struct err e = { 0 };
    if (tls_reload(tls, &e) != ERR_OK)
        logger_error(tls->log, "the certificates were not read again: the old ones stay in use",
                     logger_err(&e));
    tls_lists_warn_if_expired(tls);
    warn_of_expiry(tls);
    env_timer_start(tls->env, &tls->refresh, REFRESH_NS);
}

static char *copy(const char *text)
{
    return must_strdup(text != NULL ? text : "");
}

static void copy_config(struct tls *tls, const struct tls_config *config)
{
    const char *const paths[] = { config->certificate, config->key, config->authority };
    tls->allow_plain = config->allow_plain;
    for (unsigned i = 0; i < 3; i++)
        tls->paths[i] = copy(paths[i]);
    tls->address = copy(config->address);
    tls->node_names = copy(config->node_names);
    tls->crl_path = copy(config->crl_path);
    tls->crl_copy_path = copy(config->crl_copy_path);
    if (config->data_dir != NULL) {
        tls->directory = must_calloc(1, sizeof *tls->directory);
        tls_directory_paths(config->data_dir, tls->directory);
    }
    tls->is_pinned = config->fingerprint != NULL;
    if (tls->is_pinned)
        memcpy(tls->fingerprint, config->fingerprint, sizeof tls->fingerprint);
}

err_t tls_open(struct env *env, struct logger *log, const struct tls_config *config,
               struct tls **ret, struct err *e)
{
    static const struct env_ops ops = {
        .listen = listener_open,
        .listener_address = listener_address,
        .listener_close = listener_close,
        .connect = connect_start,
        .connect_cancel = connect_cancel,
        .stream_start = tls_stream_start,
        .stream_pause = tls_stream_pause,
        .stream_resume = tls_stream_resume,
        .stream_write = tls_stream_write,
        .stream_backlog = tls_stream_backlog,
        .stream_end = tls_stream_end,
        .stream_close = tls_stream_close,
        .stream_peer = tls_stream_peer,
    };
    struct tls *tls = must_calloc(1, sizeof *tls);
    tls->layer.ops = &ops;
    tls->env = env;
    tls->log = log;
    tls->uses = 1;
    list_init(&tls->streams);
    list_init(&tls->arrivals);
    list_init(&tls->handshakes);
    tls->handshake_timer.fire = tls_streams_begin;
    tls->room = must_calloc(1, TLS_ROOM);
    tls->bio = tls_stream_bio();
    copy_config(tls, config);
    renew(tls);
    err_t rc = tls_credentials_read(tls, &tls->credentials, e);
    if (rc == ERR_OK)
        rc = tls_lists_open(tls, e);
    if (rc != ERR_OK) {
        tls_release(tls);
        return rc;
    }
    warn_of_authorities(tls);
    tls->refresh.fire = refresh;
    env_timer_start(env, &tls->refresh, REFRESH_NS);
    env->tls_layer = &tls->layer;
    *ret = tls;
    return ERR_OK;
}

const char *tls_refusal(const struct tls *tls)
{
    return tls->refusal;
}

bool tls_is_of_gateway(const struct tls *tls)
{
    X509 *own = SSL_CTX_get0_certificate(tls->credentials.context);
    return own != NULL && tls_is_gateway(tls, own);
}

bool tls_has_host(const struct tls *tls, const char *host)
{
    X509 *own = SSL_CTX_get0_certificate(tls->credentials.context);
    return X509_check_ip_asc(own, host, 0) == 1 ||
           X509_check_host(own, host, 0, X509_CHECK_FLAG_NEVER_CHECK_SUBJECT, NULL) == 1;
}

bool tls_own_hosts(const struct tls *tls, char ret[TLS_HOSTS_MAX])
{
    const X509 *own = SSL_CTX_get0_certificate(tls->credentials.context);
    tls_alt_names_hosts(X509_get0_extensions(own), ret);
    return tls_has_alt_names(own, &(struct tls_subject){ .uri = tls->uri }, /* exactly */ false);
}

err_t tls_check_own(const struct tls *tls, struct err *e)
{
    return tls_credentials_check(tls, &tls->credentials, e);
}

uint64_t tls_foreign_peers(const struct tls *tls)
{
    return tls->foreign_peers;
}

struct tls_expiry tls_expiry(const struct tls *tls)
{
    return tls->credentials.expiry;
}

struct tls_expiry tls_authority_expiry(const struct tls *tls)
{
    return tls->credentials.authority_expiry;
}

void tls_close(struct tls *tls)
{
    if (tls == NULL)
        return;
    tls->env->tls_layer = NULL;
    env_timer_stop(tls->env, &tls->refresh);
    tls_release(tls);
}
