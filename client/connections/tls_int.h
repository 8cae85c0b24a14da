/* Shared by tls.c and revoked.c. OpenSSL is loaded with dlopen() when a handle has certificates, so its functions are
 * called through pointers in struct client_tls. */
#pragma once

#include "client_int.h"

#include <openssl/err.h>
#include <openssl/pem.h>
#include <openssl/ssl.h>
#include <openssl/x509v3.h>
#include <sys/stat.h>

/* The functions of OpenSSL that the client calls. */
#define TLS_FUNCTIONS(X)                                                                           \
    X(TLS_client_method)                                                                           \
    X(SSL_CTX_new)                                                                                 \
    X(SSL_CTX_free)                                                                                \
    X(SSL_CTX_ctrl)                                                                                \
    X(SSL_CTX_set_verify)                                                                          \
    X(SSL_CTX_set_default_passwd_cb)                                                               \
    X(SSL_CTX_use_certificate_chain_file)                                                          \
    X(SSL_CTX_check_private_key)                                                                   \
    X(SSL_CTX_use_PrivateKey_file)                                                                 \
    X(SSL_CTX_load_verify_file)                                                                    \
    X(SSL_CTX_get0_certificate)                                                                    \
    X(SSL_CTX_get0_param)                                                                          \
    X(SSL_new)                                                                                     \
    X(SSL_free)                                                                                    \
    X(SSL_set_bio)                                                                                 \
    X(SSL_set_connect_state)                                                                       \
    X(SSL_do_handshake)                                                                            \
    X(SSL_is_init_finished)                                                                        \
    X(SSL_read)                                                                                    \
    X(SSL_write)                                                                                   \
    X(SSL_get_error)                                                                               \
    X(SSL_get_verify_result)                                                                       \
    X(SSL_get0_peer_certificate)                                                                   \
    X(SSL_get0_verified_chain)                                                                     \
    X(OPENSSL_sk_num)                                                                              \
    X(OPENSSL_sk_value)                                                                            \
    X(PEM_read_bio_X509)                                                                           \
    X(PEM_read_bio_X509_CRL)                                                                       \
    X(X509_free)                                                                                   \
    X(X509_get0_pubkey)                                                                            \
    X(X509_get_extension_flags)                                                                    \
    X(X509_get_issuer_name)                                                                        \
    X(X509_get_subject_name)                                                                       \
    X(X509_check_purpose)                                                                          \
    X(X509_VERIFY_PARAM_set_flags)                                                                 \
    X(X509_NAME_get_text_by_NID)                                                                   \
    X(X509_NAME_cmp)                                                                               \
    X(X509_CRL_free)                                                                               \
    X(X509_CRL_get0_by_cert)                                                                       \
    X(X509_CRL_get_ext_by_NID)                                                                     \
    X(X509_CRL_get_issuer)                                                                         \
    X(X509_CRL_verify)                                                                             \
    X(BIO_new)                                                                                     \
    X(BIO_new_file)                                                                                \
    X(BIO_free)                                                                                    \
    X(BIO_s_mem)                                                                                   \
    X(BIO_read)                                                                                    \
    X(BIO_write)                                                                                   \
    X(BIO_ctrl)                                                                                    \
    X(ERR_peek_last_error)                                                                         \
    X(ERR_clear_error)                                                                             \
    X(ERR_reason_error_string)                                                                     \
    X(X509_verify_cert_error_string)

enum client_tls_file { TLS_CERTIFICATE, TLS_KEY, TLS_AUTHORITY, TLS_REVOKED, TLS_FILES };

/* The revocation lists of a file. {0}: there are none. */
struct client_lists {
    X509_CRL **items;
    size_t count;
};

/* OpenSSL, and the certificates and revocation lists of a handle. */
struct client_tls {
    void *library; /* from dlopen() */
#define MEMBER(name) typeof(name) *name;
    TLS_FUNCTIONS(MEMBER)
#undef MEMBER
    SSL_CTX *context;
    struct client_lists revoked;
    struct flotilla_error
        lists_error;  /* why `revoked` is outdated, so that no server is accepted */
    char *node_names; /* the option; NULL: not set */
    struct {
        char *path;       /* NULL: there is none */
        struct stat stat; /* the file's status just before its content was read */
    } files[TLS_FILES];
};

/* Reports a file that cannot be used: the message in `error` has its path, what is wrong with it (`what`) and OpenSSL's
 * reason. Returns INVALID_ARGUMENT. */
int client_tls_refuse_file(const struct client_tls *t, const char *path, const char *what,
                           struct flotilla_error *error);

/* ---- revoked.c ---- */

/* Reads the file of revocation lists, if the options name one. INVALID_ARGUMENT: the file is missing or damaged, or has
 * a list whose signer is neither in ca_file nor in cert_file. Without a file, or after an error, `ret` is unchanged. */
int client_lists_read(const struct client_tls *t, struct client_lists *ret,
                      struct flotilla_error *error);
void client_lists_free(const struct client_tls *t, struct client_lists *lists);
/* Returns true if the server's certificate, or an intermediate one in its chain, is on a revocation list. */
bool client_tls_server_is_revoked(const struct client_tls *t, const SSL *ssl);
