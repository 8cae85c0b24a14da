/* Shared by the files of this folder. */
#pragma once

#include <openssl/ssl.h>
#include <openssl/x509v3.h>

#include "base/duration.h"
#include "base/list.h"
#include "env/env_ops.h"
#include "tls/own_certificate.h"
#include "tls/tls.h"

/* Bytes of the largest file with certificates, of tls.room, and of the text that says why a connection was refused. */
enum { TLS_FILE_MAX = 1024 * 1024, TLS_ROOM = 64 * 1024, TLS_WHY_MAX = 320 };
/* The result of OpenSSL's verification if a node that joins has connected to a gateway. */
enum { TLS_GATEWAY_REFUSED = X509_V_ERR_APPLICATION_VERIFICATION };

/* The content of the files in tls.paths. */
struct tls_credentials {
    SSL_CTX *context;
    struct buf certificate, key, authority; /* content of the files, to notice a change */
    struct tls_expiry expiry, authority_expiry;
    int64_t valid_from; /* of the certificate, in seconds since 1970 */
    /* the certificate, and the authorities in its chain, allow that use */
    bool is_for_servers, is_for_clients;
    bool trusts_parent; /* an authority in the file has signed another one there, and is trusted */
    bool is_signed;     /* an authority in the files has signed this node's own certificate */
};

/* The revocation lists in the file tls_config.crl_path. */
struct tls_crls {
    struct buf text; /* content of the file, to notice a change */
    STACK_OF(X509_CRL) * items;
    int64_t expires;    /* when the first list expires, in seconds since 1970; 0: never */
    bool is_saved;      /* the copy at the path tls.crl_copy_path has this content */
    bool expiry_logged; /* it was logged that a list has expired */
};

struct tls {
    struct env layer; /* env->tls_layer points to it until tls_close() */
    struct env *env;
    struct logger *log;
    char *paths[3]; /* certificate, key, authority */
    bool allow_plain;
    char *node_names;                /* "": only certificates that Flotilla has made are nodes' */
    struct buf users;                /* of tls_set_users() */
    uint64_t foreign_peers;          /* for tls_foreign_peers() */
    struct tls_directory *directory; /* NULL: the files are the administrator's */
    char *address;                   /* this node's address, for certificates that it makes */
    char uri[TLS_URI_MAX];           /* tls_node_uri() for those certificates; "": not known yet */
    char hosts[TLS_HOSTS_MAX];       /* for those certificates; "": not known yet */
    bool is_pinned; /* this node joins, and trusts the authority with `fingerprint`, not files */
    uint8_t fingerprint[TLS_FINGERPRINT_BYTES];
    char refusal[TLS_WHY_MAX]; /* why a connection was refused last */
    /* name and serial number of the last revoked certificate that a peer has shown */
    char last_revoked[140];
    struct tls_revocation *revocations;
    size_t revocation_count;
    char *crl_path, *crl_copy_path; /* tls_config.crl_path, crl_copy_path; "": none */
    struct tls_crls crls;
    struct list streams; /* all open `struct tls_stream` */
    /* accepted streams whose handshake has not begun yet, the newest first; `handshake_timer` starts them in batches */
    struct list arrivals;
    struct env_timer handshake_timer;
    /* Accepted streams that count against HANDSHAKES_MAX, the oldest first. A stream is added when its handshake
     * begins. It is removed by the first env_stream_peer() after the handshake, or when it is closed. */
    struct list handshakes;
    unsigned handshake_count;
    struct tls_credentials credentials;
    struct tls_expiring expiring; /* for tls_expiring_client(); may be out of date */
    uint64_t expiry_logged_at;    /* env_now() of the last warning about an expiry; 0: none yet */
    struct env_timer refresh;
    /* All encrypted streams receive into this memory. Each one decrypts or copies the bytes before another receives. */
    uint8_t *room;
    BIO_METHOD *bio; /* how OpenSSL reads and writes the streams */
    unsigned uses;   /* refcount: listeners, connect attempts, streams, +1 until tls_close() */
};

/* ---- alt_names.c ---- */

/* Makes the list of a subject's alternative names, which the caller frees. ERR_INVALID_ARGUMENT: a host is not
 * valid. */
MUST_USE err_t tls_alt_names_make(const struct tls_subject *subject, GENERAL_NAMES **ret,
                                  struct err *e);
/* Returns true if the certificate has all alternative names of `subject`. `exactly`: and no others. */
bool tls_has_alt_names(const X509 *certificate, const struct tls_subject *subject, bool exactly);
/* Lists the hosts among the alternative names in the extensions of a certificate or request. NULL is allowed. */
void tls_alt_names_hosts(const STACK_OF(X509_EXTENSION) * extensions, char ret[TLS_HOSTS_MAX]);

/* ---- credentials.c ---- */

/* Reads the files in tls->paths, unless the node joins and has none. On an error `ret` is not changed. */
MUST_USE err_t tls_credentials_read(struct tls *tls, struct tls_credentials *ret, struct err *e);
void tls_credentials_free(struct tls_credentials *c);
/* tls_check_own() for these credentials. */
MUST_USE err_t tls_credentials_check(const struct tls *tls, const struct tls_credentials *c,
                                     struct err *e);
/* Both return seconds since 1970: now, and of a time in a certificate (0: it is malformed). */
static inline int64_t tls_wall_seconds(struct env *env)
{
    return (int64_t)(env_wall(env) / SECOND);
}

static inline int64_t tls_seconds_of(const ASN1_TIME *time)
{
    struct tm tm;
    return ASN1_TIME_to_tm(time, &tm) == 1 ? timegm(&tm) : 0;
}

/* Callback that makes OpenSSL refuse PEM text with a passphrase. Without it, OpenSSL asks for the passphrase on the
 * terminal or on standard input, and the node does nothing else meanwhile. */
int tls_no_passphrase(char *out, int size, int writes, void *user);
/* True if the CA file has an authority with the same name and key as `authority`. Always true if no authority in that
 * file has signed this node's own certificate: a wrong file may have been installed, which must not end connections. */
bool tls_has_authority(const struct tls_credentials *c, X509 *authority);
/* True if a certificate has the form of those that all releases of Flotilla make (certificate.h). */
bool tls_is_made_by_flotilla(X509 *certificate);
/* True if a certificate belongs to a node, by the rules in tls.h. A certificate without an extended key usage counts as
 * a user's, although OpenSSL would accept it for a server: many tools make such certificates for users. */
bool tls_is_node(const struct tls *tls, X509 *certificate);
/* True if a certificate belongs to a gateway. tls_is_node() is true for it too. */
bool tls_is_gateway(const struct tls *tls, X509 *certificate);
/* Copies the common name of a certificate. "": it has none or several, or one that `ret` cannot hold. */
void tls_common_name(X509 *certificate, char *ret, size_t size);
/* Copies the serial number in hexadecimal digits; "": it has more than `ret` can hold. */
void tls_serial(X509 *certificate, char *ret, size_t size);
/* Remembers the certificate of a client in tls->expiring if it expires soon, unless the certificate that is already
 * remembered there expires earlier. */
void tls_note_client(struct tls *tls, X509 *certificate);
/* Writes to `out` why the last call of OpenSSL for this connection has failed. */
void tls_explain(const SSL *ssl, char *out, size_t size);
/* Call it after a call of OpenSSL has failed. True: the reason is that the other side does not encrypt. */
bool tls_is_plain_peer(void);
/* The same. True: the reason is that the other side does not know the authority of this node's certificate. */
bool tls_is_foreign_peer(void);

/* ---- revoked.c ---- */

/* Reads the revocation lists at startup. If their file cannot be used, reads its saved copy instead.
 * ERR_INVALID_ARGUMENT and others: the copy cannot be used either. */
MUST_USE err_t tls_lists_open(struct tls *tls, struct err *e);
/* Reads the lists again if the file has changed, and ends connections of revoked certificates. After an error the old
 * lists stay in use. */
MUST_USE err_t tls_lists_reload(struct tls *tls, struct err *e);
/* Warns once when a list has expired. */
void tls_lists_warn_if_expired(struct tls *tls);
void tls_crls_free(struct tls_crls *lists);
/* Returns true if a certificate is revoked, and not this node's own. Then also describes it in tls->last_revoked. */
bool tls_is_revoked(struct tls *tls, X509 *certificate);

/* ---- tls.c ---- */

/* Ends one use of `tls` (a listener, an attempt to connect, a stream, or its opener). Frees it after the last one. */
void tls_release(struct tls *tls);

/* ---- stream.c ---- */

/* An attempt to connect: first TCP, then the handshake. If the server does not encrypt, and that is allowed, a second
 * TCP connection is used without TLS. */
struct tls_connect {
    struct env_connect under; /* opens the TCP or Unix connection */
    struct env_connect *user; /* the argument of env_connect() */
    struct tls *tls;
    struct tls_stream *stream; /* NULL: TCP is not connected yet */
    err_t rc;                  /* why the attempt has failed; ERR_OK: not known yet */
    bool is_plain;             /* without TLS: a Unix socket, or a server that does not encrypt */
    char address[];
};
/* Passes the result of the attempt to the callback of its user, and frees the attempt. */
void tls_connect_end(struct tls_connect *c, err_t rc, struct env_stream *stream);
/* Call it when the handshake has failed and its stream is closed. Connects again without TLS if c->is_plain is set;
 * otherwise ends the attempt with c->rc. */
void tls_connect_failed(struct tls_connect *c);

/* Calls tls_note_client() for all clients that are connected. */
void tls_streams_note_clients(struct tls *tls);
/* Callback of tls.handshake_timer: begins handshakes with clients for a few milliseconds. */
void tls_streams_begin(struct env_timer *timer);
/* Returns the functions with which OpenSSL reads and writes encrypted streams. The caller frees them after the
 * last stream. */
BIO_METHOD *tls_stream_bio(void);
/* Returns the encrypted stream for `under`, a TCP stream that was accepted. `is_adopted`: by the HTTP server. */
struct env_stream *tls_stream_accept(struct tls *tls, struct env_stream *under, bool is_adopted);
/* Begins the handshake of a client over the TCP stream `under`. Later calls tls_connect_end(), or tls_connect_failed()
 * if the handshake has failed. */
void tls_stream_connect(struct tls_connect *c, struct env_stream *under);
/* Returns the certificate that the peer at `address` has shown on an open connection, which owns it; NULL: none. */
X509 *tls_streams_find_certificate(const struct tls *tls, const char *address);
/* Ends open connections whose peer has shown a revoked certificate, or one of an authority that was removed. */
void tls_streams_end_refused(struct tls *tls);
/* Cancels an attempt to connect during its handshake. */
void tls_stream_cancel(struct tls_stream *s);

/* The stream functions of env.h (env_stream_start ...) for these streams. */
void tls_stream_start(struct env_stream *base, const struct env_stream_ops *ops, void *user);
void tls_stream_pause(struct env_stream *base);
void tls_stream_resume(struct env_stream *base);
void tls_stream_write(struct env_stream *base, const struct bytes *iov, unsigned n,
                      struct env_write *write);
size_t tls_stream_backlog(const struct env_stream *base);
void tls_stream_end(struct env_stream *base);
void tls_stream_close(struct env_stream *base);
void tls_stream_peer(struct env_stream *base, struct env_peer *ret);
