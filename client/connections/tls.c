/* TLS 1.3 for a connection.
 *
 *   request -> SSL_write -> tls->out -> socket -> tls->in -> SSL_read -> response
 *
 * OpenSSL reads and writes memory only. If it wrote to the socket, a closed connection could end the program with
 * SIGPIPE.
 *
 * OpenSSL is loaded only when a handle has certificates, so programs without TLS need only the C library. */
#include "connections/tls_int.h"

#include <dlfcn.h>
#include <errno.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/socket.h>
#include <sys/uio.h>
#include <unistd.h>

#include "base/name_list.h"

enum {
    RECORD = 16 * 1024,       /* bytes that are encrypted together */
    PENDING_MAX = 256 * 1024, /* most bytes that are encrypted, or received, at a time */
};

struct client_tls_conn {
    SSL *ssl;
    BIO *in, *out;
    struct buf pending; /* encrypted bytes; those before `sent` were sent */
    size_t sent;
    bool accepted; /* the handshake is done, and the server's certificate is accepted */
    char why[200]; /* why the connection cannot be used; "": it can */
};

/* ---- Certificates ---- */

/* Loads OpenSSL and finds its functions. Returns false if it is not installed, or lacks one of them. */
static bool load_openssl(struct client_tls *t)
{
    t->library = dlopen("libssl.so.3", RTLD_NOW | RTLD_LOCAL);
    if (t->library == NULL)
        return false;
#define FIND(name)                                                                                 \
    t->name = (typeof(name) *)dlsym(t->library, #name);                                            \
    if (t->name == NULL)                                                                           \
        return false;
    TLS_FUNCTIONS(FIND)
#undef FIND
    return true;
}

/* Called by OpenSSL if the private key is encrypted. Refuses, because nobody could be asked for a passphrase. */
static int no_passphrase(char *out, int size, int writes, void *user)
{
    (void)out, (void)size, (void)writes, (void)user;
    return -1;
}

int client_tls_refuse_file(const struct client_tls *t, const char *path, const char *what,
                           struct flotilla_error *error)
{
    if (access(path, R_OK) != 0) { /* OpenSSL's reason would be only "system lib" */
        t->ERR_clear_error();
        return client_error(error, FLOTILLA_INVALID_ARGUMENT, "could not read \"%s\": %s", path,
                            strerror(errno));
    }
    const char *reason = t->ERR_reason_error_string(t->ERR_peek_last_error());
    t->ERR_clear_error();
    return client_error(error, FLOTILLA_INVALID_ARGUMENT, "\"%s\" %s%s%s%s", path, what,
                        reason != NULL ? " (" : "", reason != NULL ? reason : "",
                        reason != NULL ? ")" : "");
}

/* Returns an OpenSSL context with the certificates and the key from the files. NULL: `error` says what is wrong. A
 * client that logs in with a password may have no certificate and key. */
static SSL_CTX *read_files(const struct client_tls *t, struct flotilla_error *error)
{
    const char *cert = t->files[TLS_CERTIFICATE].path, *key = t->files[TLS_KEY].path,
               *ca = t->files[TLS_AUTHORITY].path;
    SSL_CTX *c = t->SSL_CTX_new(t->TLS_client_method());
    if (c == NULL) {
        client_error(error, FLOTILLA_RESOURCE_EXHAUSTED, "no memory for TLS");
        return NULL;
    }
    t->SSL_CTX_ctrl(c, SSL_CTRL_SET_MIN_PROTO_VERSION, TLS1_3_VERSION, NULL);
    t->SSL_CTX_ctrl(c, SSL_CTRL_MODE, SSL_MODE_ACCEPT_MOVING_WRITE_BUFFER, NULL);
    t->SSL_CTX_set_verify(c, SSL_VERIFY_PEER, NULL);
    /* an intermediate authority in ca_file is trusted without its root */
    t->X509_VERIFY_PARAM_set_flags(t->SSL_CTX_get0_param(c), X509_V_FLAG_PARTIAL_CHAIN);
    t->SSL_CTX_set_default_passwd_cb(c, no_passphrase);
    /* SSL_CTX_use_PrivateKey_file() accepts a key of another type than the certificate (RSA versus EC). Only
     * SSL_CTX_check_private_key() detects that mismatch. */
    if (cert != NULL && t->SSL_CTX_use_certificate_chain_file(c, cert) != 1)
        client_tls_refuse_file(t, cert, "has no certificate that can be read", error);
    else if (cert != NULL && (t->SSL_CTX_use_PrivateKey_file(c, key, SSL_FILETYPE_PEM) != 1 ||
                              t->SSL_CTX_check_private_key(c) != 1))
        client_tls_refuse_file(t, key, "has no private key that matches the certificate", error);
    else if (cert != NULL &&
             t->X509_check_purpose(t->SSL_CTX_get0_certificate(c), X509_PURPOSE_SSL_CLIENT, 0) != 1)
        client_tls_refuse_file(
            t, cert,
            "is not for clients: it needs the extended key usage clientAuth, and the key usage digitalSignature",
            error);
    else if (t->SSL_CTX_load_verify_file(c, ca) != 1)
        client_tls_refuse_file(t, ca, "has no certificate of an authority", error);
    else
        return c;
    t->SSL_CTX_free(c);
    return NULL;
}

/* Returns true if a file has changed since it was read. Sets `status` to its current status. */
static bool has_changed(const struct client_tls *t, enum client_tls_file file, struct stat *status)
{
    const struct stat *old = &t->files[file].stat;
    return t->files[file].path != NULL && stat(t->files[file].path, status) == 0 &&
           (status->st_ino != old->st_ino || status->st_size != old->st_size ||
            status->st_mtim.tv_sec != old->st_mtim.tv_sec ||
            status->st_mtim.tv_nsec != old->st_mtim.tv_nsec);
}

/* Reads the files again if they have changed: while a program runs, certificates expire and are revoked. If the new
 * certificates cannot be read, the old ones stay in use. After any failure the next connection tries again. */
static void reload_changed_files(struct client_tls *t)
{
    struct stat status[TLS_FILES];
    struct client_lists lists = { 0 };
    bool changed = false;
    for (unsigned i = 0; i < TLS_FILES; i++)
        status[i] = t->files[i].stat;
    for (unsigned i = TLS_CERTIFICATE; i <= TLS_AUTHORITY; i++)
        changed = has_changed(t, i, &status[i]) || changed;
    SSL_CTX *context = changed ? read_files(t, NULL) : NULL;
    if (context != NULL) {
        t->SSL_CTX_free(t->context); /* open connections hold a reference */
        t->context = context;
        for (unsigned i = TLS_CERTIFICATE; i <= TLS_AUTHORITY; i++)
            t->files[i].stat = status[i];
    }
    const char *list_file = t->files[TLS_REVOKED].path;
    if (list_file == NULL || (!has_changed(t, TLS_REVOKED, &status[TLS_REVOKED]) &&
                              access(list_file, F_OK) == 0 && t->lists_error.code == FLOTILLA_OK))
        return;
    t->lists_error.code = client_lists_read(t, &lists, &t->lists_error);
    if (t->lists_error.code == FLOTILLA_OK) {
        client_lists_free(t, &t->revoked);
        t->revoked = lists;
        t->files[TLS_REVOKED].stat = status[TLS_REVOKED];
    }
}

int client_tls_open(struct flotilla *f, const struct flotilla_options *o,
                    struct flotilla_error *error)
{
    const char *const paths[TLS_FILES] = { o->cert_file, o->key_file, o->ca_file, o->crl_file };
    if (paths[0] == NULL && paths[1] == NULL && paths[2] == NULL && paths[3] == NULL)
        return FLOTILLA_OK;
    /* A client that logs in with a password needs no certificate (paths[0]) and no key (paths[1]). Any other client
     * needs both, and also the CA certificate (paths[2]). */
    bool password_only = o->user != NULL && paths[0] == NULL && paths[1] == NULL;
    if (!password_only && (paths[0] == NULL || paths[1] == NULL || paths[2] == NULL))
        return client_error(error, FLOTILLA_INVALID_ARGUMENT,
                            "TLS needs a certificate, its key and the authority's certificate: "
                            "%s is not set",
                            paths[0] == NULL   ? "cert_file"
                            : paths[1] == NULL ? "key_file"
                                               : "ca_file");
    struct client_tls *t = f->tls = calloc(1, sizeof *t);
    if (t == NULL)
        return client_error(error, FLOTILLA_RESOURCE_EXHAUSTED, "no memory for a handle");
    for (unsigned i = 0; i < TLS_FILES; i++)
        if (paths[i] != NULL && (t->files[i].path = strdup(paths[i])) == NULL)
            return client_error(error, FLOTILLA_RESOURCE_EXHAUSTED, "no memory for a handle");
    if (o->node_names != NULL && (t->node_names = strdup(o->node_names)) == NULL)
        return client_error(error, FLOTILLA_RESOURCE_EXHAUSTED, "no memory for a handle");
    if (!load_openssl(t))
        return client_error(error, FLOTILLA_FAILED_PRECONDITION,
                            "TLS needs OpenSSL 3 (package libssl3): %s", dlerror());
    struct flotilla_error why = { 0 };
    for (unsigned i = 0; i < TLS_FILES; i++)
        if (t->files[i].path != NULL) /* a missing file is reported below */
            (void)stat(t->files[i].path, &t->files[i].stat);
    t->context = read_files(t, &why);
    bool files_ok = t->context != NULL && client_lists_read(t, &t->revoked, &why) == FLOTILLA_OK;
    return files_ok ? FLOTILLA_OK : client_error(error, why.code, "%s", why.message);
}

void client_tls_options(const struct flotilla *f, struct flotilla_options *ret)
{
    if (f->tls == NULL)
        return;
    ret->cert_file = f->tls->files[TLS_CERTIFICATE].path;
    ret->key_file = f->tls->files[TLS_KEY].path;
    ret->ca_file = f->tls->files[TLS_AUTHORITY].path;
    ret->crl_file = f->tls->files[TLS_REVOKED].path;
    ret->node_names = f->tls->node_names;
}

void client_tls_close(struct flotilla *f)
{
    struct client_tls *t = f->tls;
    if (t == NULL)
        return;
    if (t->context != NULL)
        t->SSL_CTX_free(t->context);
    client_lists_free(t, &t->revoked);
    for (unsigned i = 0; i < TLS_FILES; i++)
        free(t->files[i].path);
    free(t->node_names);
    /* The library stays loaded: OpenSSL does not support being loaded twice. */
    free(t);
    f->tls = NULL;
}

/* ---- Connections ---- */

bool client_tls_start(struct client_conn *c)
{
    struct client_tls *t = c->f->tls;
    struct client_tls_conn *s = c->tls = calloc(1, sizeof *s);
    if (s == NULL)
        return false;
    reload_changed_files(t);
    s->ssl = t->SSL_new(t->context);
    if (s->ssl == NULL)
        return false; /* client_tls_end() frees `s` */
    s->in = t->BIO_new(t->BIO_s_mem());
    s->out = t->BIO_new(t->BIO_s_mem());
    t->SSL_set_bio(s->ssl, s->in, s->out); /* from now on s->ssl owns both */
    if (s->in == NULL || s->out == NULL)
        return false;
    /* an empty buffer means that more bytes will come, not that the connection has ended */
    t->BIO_ctrl(s->in, BIO_C_SET_BUF_MEM_EOF_RETURN, -1, NULL);
    t->SSL_set_connect_state(s->ssl);
    return true;
}

void client_tls_end(struct client_conn *c)
{
    if (c->tls == NULL)
        return;
    if (c->tls->ssl != NULL)
        c->f->tls->SSL_free(c->tls->ssl); /* also frees `in` and `out` */
    buf_free(&c->tls->pending);
    free(c->tls);
    c->tls = NULL;
}

const char *client_tls_why(const struct client_conn *c)
{
    return c->tls != NULL && c->tls->why[0] != '\0' ? c->tls->why : NULL;
}

/* Returns true if the server's certificate has the extended key usage serverAuth. OpenSSL also accepts a certificate
 * without any extended key usage. Without this check, a user with such a certificate could pose as a node. Call this
 * function after the handshake. */
static bool server_is_node(const struct client_conn *c)
{
    const struct client_tls *t = c->f->tls;
    X509 *certificate = t->SSL_get0_peer_certificate(c->tls->ssl);
    /* If the certificate has the extension "extended key usage", OpenSSL has already checked that the extension allows
     * servers. */
    return certificate != NULL && (t->X509_get_extension_flags(certificate) & EXFLAG_XKUSAGE) != 0;
}

/* Returns true if this field of the server's subject matches a list of names. Call it after the handshake. */
static bool server_matches(const struct client_conn *c, int field, const char *names)
{
    const struct client_tls *t = c->f->tls;
    char name[256]; /* a text that fills it may be cut off */
    X509_NAME *subject = t->X509_get_subject_name(t->SSL_get0_peer_certificate(c->tls->ssl));
    int len = t->X509_NAME_get_text_by_NID(subject, field, name, sizeof name);
    bool is_whole = len > 0 && len < (int)sizeof name - 1 && strlen(name) == (size_t)len;
    return is_whole && name_list_matches(names, name);
}

bool client_tls_is_in_handshake(const struct client_conn *c)
{
    return c->tls != NULL && !c->f->tls->SSL_is_init_finished(c->tls->ssl);
}

bool client_tls_has_output(const struct client_conn *c)
{
    return c->tls != NULL && c->tls->sent < c->tls->pending.len;
}

/* Handles a failed call of an OpenSSL function, which has returned `rc`. Returns 0 if the server has ended the
 * connection. Else returns -1 and sets errno: EAGAIN if more bytes are needed, else EPROTO, with the reason in `why`.
 * Callers call ERR_clear_error() before the OpenSSL function: the embedding program may have left errors of its own in
 * OpenSSL's error queue. */
static ssize_t handle_error(struct client_conn *c, int rc)
{
    const struct client_tls *t = c->f->tls;
    struct client_tls_conn *s = c->tls;
    int error = t->SSL_get_error(s->ssl, rc);
    unsigned long last_error = t->ERR_peek_last_error();
    long verify_result = t->SSL_get_verify_result(s->ssl);
    const char *reason = t->ERR_reason_error_string(last_error);
    t->ERR_clear_error();
    errno = error == SSL_ERROR_WANT_READ || error == SSL_ERROR_WANT_WRITE ? EAGAIN : EPROTO;
    if (errno == EAGAIN)
        return -1;
    if (error == SSL_ERROR_ZERO_RETURN)
        return 0;
    if (verify_result != X509_V_OK)
        snprintf(s->why, sizeof s->why, "the server's certificate is not accepted: %s%s",
                 t->X509_verify_cert_error_string(verify_result),
                 verify_result == X509_V_ERR_SELF_SIGNED_CERT_IN_CHAIN ||
                         verify_result == X509_V_ERR_UNABLE_TO_GET_ISSUER_CERT_LOCALLY
                     ? "; ca.crt is that of another cluster"
                     : "");
    else if (ERR_GET_REASON(last_error) == SSL_R_WRONG_VERSION_NUMBER)
        snprintf(s->why, sizeof s->why, "the server does not encrypt; leave out the certificates");
    else if (ERR_GET_REASON(last_error) == SSL_AD_REASON_OFFSET + SSL_AD_CERTIFICATE_REVOKED)
        snprintf(s->why, sizeof s->why,
                 "the server does not accept our certificate, because it was revoked; get another "
                 "one, which flotilla cert user makes on a store");
    else if (ERR_GET_REASON(last_error) >= SSL_AD_REASON_OFFSET + SSL_AD_BAD_CERTIFICATE &&
             ERR_GET_REASON(last_error) <= SSL_AD_REASON_OFFSET + SSL_AD_UNKNOWN_CA)
        snprintf(s->why, sizeof s->why,
                 "the server does not accept our certificate (%s); make one with the cluster's "
                 "authority: flotilla cert user",
                 reason);
    else if (ERR_GET_REASON(last_error) == SSL_R_TLSV13_ALERT_CERTIFICATE_REQUIRED)
        snprintf(s->why, sizeof s->why,
                 "the server requires a certificate: its version does not support password login");
    else
        snprintf(s->why, sizeof s->why, "TLS: %s",
                 reason != NULL ? reason : "the server has ended the handshake");
    return -1;
}

/* Continues the handshake. When it is complete, checks that the server's certificate is that of a node and is not
 * revoked. No request is sent before these checks. Returns 1 when the connection can be used; else the same as
 * handle_error(). */
static ssize_t finish_handshake(struct client_conn *c)
{
    const struct client_tls *t = c->f->tls;
    struct client_tls_conn *s = c->tls;
    if (s->accepted)
        return 1;
    t->ERR_clear_error();
    int rc = t->SSL_do_handshake(s->ssl);
    if (rc != 1)
        return handle_error(c, rc);
    if (!server_is_node(c)) {
        snprintf(s->why, sizeof s->why,
                 "the server's certificate is not accepted, because it is not that of a node: it "
                 "needs the extended key usage serverAuth");
        errno = EPROTO;
        return -1;
    }
    /* other tools give serverAuth to the certificates of users too */
    if (t->node_names == NULL && !server_matches(c, NID_organizationName, "Flotilla")) {
        snprintf(s->why, sizeof s->why,
                 "the server's certificate is not accepted, because another tool made it, perhaps "
                 "for a user: set FLOTILLA_NODE_NAMES, or the option node_names, to the nodes' "
                 "tls.node_names");
        errno = EPROTO;
        return -1;
    }
    if (t->node_names != NULL && !server_matches(c, NID_commonName, t->node_names)) {
        snprintf(
            s->why, sizeof s->why,
            "the server's certificate is not accepted, because its name is not one of the node names \"%s\"",
            t->node_names);
        errno = EPROTO;
        return -1;
    }
    if (t->lists_error.code != FLOTILLA_OK) {
        snprintf(s->why, sizeof s->why, "the server's certificate cannot be checked: %.200s",
                 t->lists_error.message);
        errno = EPROTO;
        return -1;
    }
    if (client_tls_server_is_revoked(t, s->ssl)) {
        snprintf(s->why, sizeof s->why,
                 "the server's certificate is not accepted, because it was revoked: it is on the "
                 "list \"%s\"",
                 t->files[TLS_REVOKED].path);
        errno = EPROTO;
        return -1;
    }
    s->accepted = true;
    return 1;
}

/* Sends what OpenSSL has encrypted. Returns false and sets errno if some bytes could not be sent: the socket takes no
 * more now or is broken, or there is no memory. */
static bool send_encrypted(struct client_conn *c)
{
    const struct client_tls *t = c->f->tls;
    struct client_tls_conn *s = c->tls;
    long more;
    while ((more = t->BIO_ctrl(s->out, BIO_CTRL_PENDING, 0, NULL)) > 0) {
        uint8_t *to = buf_reserve(&s->pending, (size_t)more);
        if (to == NULL) {
            errno = ENOMEM;
            return false;
        }
        int got = t->BIO_read(s->out, to, (int)more);
        s->pending.len += got > 0 ? (size_t)got : 0;
    }
    while (s->sent < s->pending.len) {
        ssize_t n = send(c->fd, s->pending.data + s->sent, s->pending.len - s->sent,
                         MSG_NOSIGNAL | MSG_DONTWAIT);
        if (n < 0 && errno == EINTR)
            continue;
        if (n < 0)
            return false;
        s->sent += (size_t)n;
    }
    buf_clear(&s->pending);
    s->sent = 0;
    return true;
}

/* Skips the first `skip` bytes of the `n` buffers, and copies at most RECORD of the following bytes to `out`. Returns
 * the number of copied bytes. */
static size_t copy_record(const struct iovec *iov, size_t n, size_t skip, uint8_t *out)
{
    size_t len = 0;
    for (size_t i = 0; i < n && len < RECORD; i++) {
        if (skip >= iov[i].iov_len) {
            skip -= iov[i].iov_len;
            continue;
        }
        size_t part = iov[i].iov_len - skip < RECORD - len ? iov[i].iov_len - skip : RECORD - len;
        memcpy(out + len, (const uint8_t *)iov[i].iov_base + skip, part);
        len += part;
        skip = 0;
    }
    return len;
}

ssize_t client_tls_send(struct client_conn *c, const struct iovec *iov, size_t n)
{
    uint8_t record[RECORD];
    size_t taken = 0, len;
    if (!send_encrypted(c))
        return -1;
    while (taken < PENDING_MAX && (len = copy_record(iov, n, taken, record)) > 0) {
        ssize_t ret = finish_handshake(c);
        int rc = 0;
        if (ret == 1) {
            c->f->tls->ERR_clear_error();
            rc = c->f->tls->SSL_write(c->tls->ssl, record, (int)len);
            ret = rc <= 0 ? handle_error(c, rc) : 1;
        }
        if (rc <= 0) { /* the handshake is not finished, or SSL_write() has failed */
            int saved_errno = errno;
            (void)send_encrypted(c); /* the handshake may have produced bytes to send */
            errno = saved_errno;
            return taken > 0 ? (ssize_t)taken : ret;
        }
        taken += len;
    }
    /* All bytes that were encrypted are reported as sent, even if send_encrypted() fails. A write request among them
     * may have reached the server, so the caller must not send it again. The next call sends the rest, or reports the
     * error. */
    (void)send_encrypted(c);
    return (ssize_t)taken;
}

ssize_t client_tls_receive(struct client_conn *c, void *to, size_t room)
{
    const struct client_tls *t = c->f->tls;
    /* passes encrypted bytes from the socket to OpenSSL until it returns decrypted ones */
    for (;;) {
        ssize_t ret = finish_handshake(c);
        if (ret == 1) {
            t->ERR_clear_error();
            int rc = t->SSL_read(c->tls->ssl, to, room < INT32_MAX ? (int)room : INT32_MAX);
            if (rc > 0)
                return rc;
            ret = handle_error(c, rc);
        }
        int saved_errno = errno;
        /* SSL_read() and the handshake may have produced bytes to send. If sending fails, that error is returned only
         * when OpenSSL is just waiting for more input (EAGAIN). An error or end of file from OpenSSL takes priority. */
        if (!send_encrypted(c) && errno != EAGAIN && errno != EWOULDBLOCK && ret < 0 &&
            saved_errno == EAGAIN)
            return -1;
        errno = saved_errno;
        if (ret == 0 || saved_errno != EAGAIN) /* the connection has ended, or TLS has failed */
            return ret;
        /* The caller's buffer `to` is scratch space for the encrypted bytes, until BIO_write() has copied them. */
        ssize_t got = recv(c->fd, to, room < PENDING_MAX ? room : PENDING_MAX, MSG_DONTWAIT);
        if (got == 0 && client_tls_is_in_handshake(c))
            snprintf(c->tls->why, sizeof c->tls->why,
                     "it closed the connection during the TLS handshake");
        if (got <= 0)
            return got;
        if (t->BIO_write(c->tls->in, to, (int)got) != got) {
            errno = ENOMEM;
            return -1;
        }
    }
}
