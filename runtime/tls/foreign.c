#include "foreign.h"

#include <openssl/err.h>
#include <openssl/ssl.h>
#include <unistd.h>

#include "base/must.h"

/* As in libflotilla, a list of revoked certificates is optional, and counts also when it is old. */
static int verify(int is_valid, X509_STORE_CTX *chain)
{
    int why = X509_STORE_CTX_get_error(chain);
    if (why != X509_V_ERR_UNABLE_TO_GET_CRL && why != X509_V_ERR_CRL_HAS_EXPIRED)
        return is_valid;
    X509_STORE_CTX_set_error(chain, X509_V_OK);
    return 1;
}

static err_t use_certs(SSL_CTX *c, const struct tls_foreign_config *config, struct err *e)
{
    char path[4096];
    snprintf(path, sizeof path, "%s/ca.crt", config->certs);
    bool ok = SSL_CTX_load_verify_file(c, path) == 1;
    if (ok && snprintf(path, sizeof path, "%s/ca.crl", config->certs) > 0 &&
        access(path, F_OK) == 0)
        ok = SSL_CTX_load_verify_file(c, path) == 1;
    if (ok && !config->is_anonymous &&
        snprintf(path, sizeof path, "%s/user.crt", config->certs) > 0 && access(path, F_OK) == 0)
        ok = SSL_CTX_use_certificate_chain_file(c, path) == 1 &&
             snprintf(path, sizeof path, "%s/user.key", config->certs) > 0 &&
             SSL_CTX_use_PrivateKey_file(c, path, SSL_FILETYPE_PEM) == 1;
    X509_VERIFY_PARAM_set_flags(SSL_CTX_get0_param(c),
                                X509_V_FLAG_PARTIAL_CHAIN | X509_V_FLAG_CRL_CHECK);
    return ok ? ERR_OK
              : err_set(e, ERR_INVALID_ARGUMENT, "\"%s\" %s", path,
                        access(path, R_OK) != 0 ? "cannot be read" : "has no valid content");
}

err_t tls_foreign_open(const struct tls_foreign_config *config, struct ssl_st **ret, struct err *e)
{
    SSL_CTX *c = must_have(SSL_CTX_new(TLS_client_method()));
    char host[256]; /* OpenSSL wants it without const */
    snprintf(host, sizeof host, "%s", config->host);
    SSL_CTX_set_verify(c, SSL_VERIFY_PEER, verify);
    if (config->certs == NULL)
        SSL_CTX_set_default_verify_paths(c);
    err_t rc = config->certs != NULL ? use_certs(c, config, e) : ERR_OK;
    SSL *ssl = must_have(SSL_new(c));
    SSL_CTX_free(c);
    SSL_set_bio(ssl, must_have(BIO_new(BIO_s_mem())), must_have(BIO_new(BIO_s_mem())));
    SSL_set_connect_state(ssl);
    if (rc == ERR_OK && (SSL_set1_host(ssl, host) != 1 || SSL_set_tlsext_host_name(ssl, host) != 1))
        rc = err_set(e, ERR_INVALID_ARGUMENT, "\"%s\" is no name of a host", host);
    if (rc == ERR_OK)
        *ret = ssl;
    else
        SSL_free(ssl);
    return rc;
}

err_t tls_foreign_step(struct ssl_st *ssl, struct buf *wire, struct bytes *request,
                       struct buf *reply, struct err *e)
{
    uint8_t room[SSL3_RT_MAX_PLAIN_LENGTH];
    size_t n;
    ERR_clear_error();
    BIO_write_ex(SSL_get_rbio(ssl), wire->data, wire->len, &n);
    buf_clear(wire);
    while (SSL_read_ex(ssl, room, sizeof room, &n) == 1)
        must_append(reply, bytes_from(room, n));
    if (request->len > 0 && SSL_is_init_finished(ssl) &&
        SSL_write_ex(ssl, request->data, request->len, &n) == 1)
        request->len = 0;
    while (BIO_read_ex(SSL_get_wbio(ssl), room, sizeof room, &n) == 1)
        must_append(wire, bytes_from(room, n));
    long verdict = SSL_get_verify_result(ssl);
    const char *why = verdict != X509_V_OK ? X509_verify_cert_error_string(verdict)
                                           : ERR_reason_error_string(ERR_peek_last_error());
    return why == NULL ? ERR_OK : err_set(e, ERR_PERMISSION_DENIED, "%s", why);
}

void tls_foreign_close(struct ssl_st *ssl)
{
    SSL_free(ssl);
}
