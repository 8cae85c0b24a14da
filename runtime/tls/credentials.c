/* Reads this node's certificates and key, checks the certificates of the other side, and explains why a handshake has
 * failed. */
#include "tls_int.h"

#include <stdio.h>

#include <openssl/bn.h>
#include <openssl/err.h>
#include <openssl/pem.h>
#include <openssl/x509v3.h>

#include "base/name_list.h"

enum {
    /* limit for the certificates that the other side shows, in bytes */
    CERTIFICATES_MAX = 32 * 1024,
    DAY = 24 * 3600, /* seconds */
    /* the earliest warnings before a certificate expires: this node's, its authority's, a client's */
    NODE_SOON = 7 * DAY,
    AUTHORITY_SOON = 60 * DAY,
    CLIENT_SOON = 30 * DAY,
};

/* Sets `e` to `path` and `what`, with the reason of OpenSSL's last error, and clears that error. */
static err_t fail(struct err *e, const char *path, const char *what)
{
    unsigned long number = ERR_peek_last_error();
    const char *reason = number != 0 ? ERR_reason_error_string(number) : NULL;
    ERR_clear_error();
    return err_set(e, ERR_INVALID_ARGUMENT, "%s: %s%s%s%s", path, what, reason != NULL ? " (" : "",
                   reason != NULL ? reason : "", reason != NULL ? ")" : "");
}

/* Returns NULL at the end of the text, or if the next certificate is damaged. check_end_of_file() tells which. */
static X509 *next_certificate(BIO *from)
{
    ERR_clear_error();
    return PEM_read_bio_X509(from, NULL, NULL, NULL);
}

/* After next_certificate() has returned NULL: checks that the file has ended. */
static err_t check_end_of_file(const char *path, struct err *e)
{
    if (ERR_GET_REASON(ERR_peek_last_error()) != PEM_R_NO_START_LINE)
        return fail(e, path, "a certificate is damaged");
    ERR_clear_error();
    return ERR_OK;
}

/* Returns the expiry of a certificate. The warning covers the last of `parts` equal parts of its life, and at most
 * `soon` seconds. So a short-lived certificate that is renewed in time causes none. */
static struct tls_expiry expiry_of(const X509 *certificate, int parts, int64_t soon)
{
    int64_t at = tls_seconds_of(X509_get0_notAfter(certificate)),
            part = (at - tls_seconds_of(X509_get0_notBefore(certificate))) / parts;
    return (struct tls_expiry){ at, at - (part < soon ? part : soon) };
}

/* Returns true if the certificate has the extended key usage serverAuth. */
static bool is_for_servers(X509 *certificate)
{
    /* without an extended key usage, OpenSSL would accept the certificate for every purpose */
    return (X509_get_extension_flags(certificate) & EXFLAG_XKUSAGE) != 0 &&
           X509_check_purpose(certificate, X509_PURPOSE_SSL_SERVER, 0) == 1;
}

/* Loads the certificate chain that this node presents to peers from c->certificate: first its own certificate, then any
 * intermediate ones. Sets what `c` says about it. `path` names the file in error messages. */
static err_t use_certificate(struct tls_credentials *c, const char *path, struct err *e)
{
    BIO *from = BIO_new_mem_buf(c->certificate.data, (int)c->certificate.len);
    X509 *own = next_certificate(from), *intermediate;
    bool fine = own != NULL && SSL_CTX_use_certificate(c->context, own) == 1;
    err_t rc = fine ? ERR_OK
                    : fail(e, path,
                           own == NULL ? "no certificate: it must begin with "
                                         "\"-----BEGIN CERTIFICATE-----\""
                                       : "the certificate cannot be used");
    while (rc == ERR_OK && (intermediate = next_certificate(from)) != NULL) {
        if (SSL_CTX_add1_chain_cert(c->context, intermediate) != 1)
            rc = fail(e, path, "an intermediate certificate cannot be used");
        X509_free(intermediate);
    }
    if (rc == ERR_OK)
        rc = check_end_of_file(path, e);
    if (rc == ERR_OK) {
        c->expiry = expiry_of(own, /* parts */ 4, NODE_SOON);
        c->valid_from = tls_seconds_of(X509_get0_notBefore(own));
        c->is_for_servers = is_for_servers(own);
        c->is_for_clients = X509_check_purpose(own, X509_PURPOSE_SSL_CLIENT, 0) == 1;
    }
    X509_free(own);
    BIO_free(from);
    return rc;
}

int tls_no_passphrase(char *out, int size, int writes, void *user)
{
    (void)out, (void)size, (void)writes, (void)user;
    return -1;
}

static err_t use_key(struct tls_credentials *c, const char *path, struct err *e)
{
    BIO *from = BIO_new_mem_buf(c->key.data, (int)c->key.len);
    EVP_PKEY *key = PEM_read_bio_PrivateKey(from, NULL, tls_no_passphrase, NULL);
    BIO_free(from);
    if (key == NULL)
        return fail(e, path, "no private key found, or it has a passphrase (not supported)");
    /* SSL_CTX_use_PrivateKey() alone would accept a key whose type (RSA, EC) differs from the certificate's */
    bool fine =
        SSL_CTX_use_PrivateKey(c->context, key) == 1 && SSL_CTX_check_private_key(c->context) == 1;
    EVP_PKEY_free(key);
    return fine ? ERR_OK : fail(e, path, "the key does not belong to the certificate");
}

static bool is_self_signed(X509 *certificate)
{
    return X509_self_signed(certificate, /* verify_signature */ 1) == 1;
}

/* Returns true if `authority` has signed another authority in the PEM text. */
static bool is_parent(struct bytes text, X509 *authority)
{
    BIO *from = BIO_new_mem_buf(text.data, (int)text.len);
    bool found = false;
    for (X509 *one; !found && (one = next_certificate(from)) != NULL; X509_free(one))
        found = X509_check_ca(one) > 0 && !is_self_signed(one) &&
                X509_verify(one, X509_get0_pubkey(authority)) == 1;
    BIO_free(from);
    return found;
}

/* Makes connections trust the authorities in c->authority. A chain may end at any of them, also an intermediate one.
 * Files often have its root too, which would let in all that other authorities below this root have signed. */
static err_t use_authority(const struct tls *tls, struct tls_credentials *c, struct err *e)
{
    BIO *from = BIO_new_mem_buf(c->authority.data, (int)c->authority.len);
    X509_STORE *trusted = SSL_CTX_get_cert_store(c->context);
    const char *path = tls->paths[2];
    unsigned count = 0;
    X509_STORE_set_flags(trusted, X509_V_FLAG_PARTIAL_CHAIN);
    for (X509 *one; (one = next_certificate(from)) != NULL; X509_free(one)) {
        bool can_sign = X509_check_ca(one) > 0 || is_self_signed(one),
             has_child = is_parent(buf_bytes(&c->authority), one);
        if (!can_sign || (has_child && tls->node_names[0] != '\0'))
            continue;
        X509_STORE_add_cert(trusted, one);
        c->trusts_parent = c->trusts_parent || has_child;
        count++;
    }
    BIO_free(from);
    return count > 0 ? check_end_of_file(path, e) : fail(e, path, "no CA certificate found");
}

/* Returns true if an authority in c->authority has signed this node's own certificate, directly or through intermediate
 * authorities. Expired certificates are accepted here. Sets c->authority_expiry to the earliest expiry among the
 * authorities of that chain, and takes away the uses that one of them forbids. */
static bool is_signed_by_authority(struct tls_credentials *c)
{
    STACK_OF(X509) *intermediate = NULL;
    X509_STORE_CTX *check = X509_STORE_CTX_new();
    SSL_CTX_get0_chain_certs(c->context, &intermediate);
    if (check == NULL ||
        X509_STORE_CTX_init(check, SSL_CTX_get_cert_store(c->context),
                            SSL_CTX_get0_certificate(c->context), intermediate) != 1)
        abort(); /* no memory for a small struct */
    X509_VERIFY_PARAM_set_flags(X509_STORE_CTX_get0_param(check), X509_V_FLAG_NO_CHECK_TIME);
    bool is_signed = X509_verify_cert(check) == 1;
    const STACK_OF(X509) *signers = is_signed ? X509_STORE_CTX_get0_chain(check) : NULL;
    for (int i = 1; i < sk_X509_num(signers); i++) { /* 0: the node's own certificate */
        X509 *signer = sk_X509_value(signers, i);
        struct tls_expiry expiry = expiry_of(signer, /* parts */ 4, AUTHORITY_SOON);
        if (c->authority_expiry.at == 0 || expiry.at < c->authority_expiry.at)
            c->authority_expiry = expiry;
        c->is_for_servers &= X509_check_purpose(signer, X509_PURPOSE_SSL_SERVER, /* ca */ 1) > 0;
        c->is_for_clients &= X509_check_purpose(signer, X509_PURPOSE_SSL_CLIENT, /* ca */ 1) > 0;
    }
    X509_STORE_CTX_free(check);
    ERR_clear_error();
    return is_signed;
}

bool tls_has_authority(const struct tls_credentials *c, X509 *authority)
{
    STACK_OF(X509) *all = X509_STORE_get1_all_certs(SSL_CTX_get_cert_store(c->context));
    /* If no authority in the CA file has signed this node's own certificate, the administrator may have installed the
     * wrong file. Every authority is then reported as present, so that open connections are not ended. */
    bool found = !c->is_signed;
    for (int i = 0; !found && i < sk_X509_num(all); i++) {
        const X509 *one = sk_X509_value(all, i);
        found = X509_NAME_cmp(X509_get_subject_name(one), X509_get_subject_name(authority)) == 0 &&
                EVP_PKEY_eq(X509_get0_pubkey(one), X509_get0_pubkey(authority)) == 1;
    }
    sk_X509_pop_free(all, X509_free);
    ERR_clear_error();
    return found;
}

/* Returns true if `certificate` is in the PEM text. */
static bool is_in(struct bytes text, const X509 *certificate)
{
    BIO *from = BIO_new_mem_buf(text.data, (int)text.len);
    bool found = false;
    for (X509 *one; !found && (one = next_certificate(from)) != NULL; X509_free(one))
        found = X509_cmp(one, certificate) == 0;
    BIO_free(from);
    ERR_clear_error();
    return found;
}

bool tls_trusts_only(const struct tls *tls, struct bytes authorities)
{
    STACK_OF(X509) *all =
        X509_STORE_get1_all_certs(SSL_CTX_get_cert_store(tls->credentials.context));
    bool only = all != NULL; /* NULL: no memory */
    for (int i = 0; only && i < sk_X509_num(all); i++)
        only = is_in(authorities, sk_X509_value(all, i));
    sk_X509_pop_free(all, X509_free);
    return only;
}

/* Returns true if the subject of the certificate has a field of this kind and text. */
static bool has_in_subject(X509 *certificate, int kind, const char *wanted)
{
    const X509_NAME *subject = X509_get_subject_name(certificate);
    bool found = false;
    for (int at = -1; !found && (at = X509_NAME_get_index_by_NID(subject, kind, at)) >= 0;) {
        unsigned char *text = NULL;
        int len =
            ASN1_STRING_to_UTF8(&text, X509_NAME_ENTRY_get_data(X509_NAME_get_entry(subject, at)));
        found = len >= 0 && bytes_equal(bytes_from(text, (size_t)len), BYTES(wanted));
        OPENSSL_free(text);
    }
    ERR_clear_error();
    return found;
}

/* An operator may well give another tool the same organization and key usage. But tools that are written in Go put the
 * extensions in another order, and OpenSSL makes longer serial numbers, or counts them. */
bool tls_is_made_by_flotilla(X509 *certificate)
{
    static const int extensions[] = { NID_basic_constraints, NID_key_usage, NID_ext_key_usage,
                                      NID_subject_key_identifier, NID_authority_key_identifier };
    for (int i = 0; i < (int)(sizeof extensions / sizeof *extensions); i++)
        if (X509_get_ext_by_NID(certificate, extensions[i], /* from the first */ -1) != i)
            return false;
    int serial_bytes = ASN1_STRING_length(X509_get0_serialNumber(certificate));
    return serial_bytes > 8 && serial_bytes <= 16 &&
           X509_get_key_usage(certificate) == KU_DIGITAL_SIGNATURE &&
           has_in_subject(certificate, NID_organizationName, "Flotilla");
}

/* Returns true if `name` is an item of a list whose items are separated by any of these characters. */
static bool is_listed(struct bytes list, const char *separators, const char *name)
{
    for (size_t from = 0, to = 0; from < list.len; from = ++to) {
        while (to < list.len && strchr(separators, list.data[to]) == NULL)
            to++;
        if (bytes_equal(bytes_from(list.data + from, to - from), BYTES(name)))
            return true;
    }
    return false;
}

bool tls_is_node(const struct tls *tls, X509 *certificate)
{
    char name[65];
    if (!is_for_servers(certificate))
        return false;
    if (tls->node_names[0] == '\0')
        return tls_is_made_by_flotilla(certificate);
    tls_common_name(certificate, name, sizeof name);
    return name_list_matches(tls->node_names, name) &&
           (is_listed(BYTES(tls->node_names), ", ", name) || tls_is_made_by_flotilla(certificate) ||
            !is_listed(buf_bytes(&tls->users), " ", name));
}

bool tls_is_gateway(const struct tls *tls, X509 *certificate)
{
    return has_in_subject(certificate, NID_organizationalUnitName, TLS_GATEWAY_UNIT) &&
           tls_is_node(tls, certificate);
}

void tls_common_name(X509 *certificate, char *ret, size_t size)
{
    const X509_NAME *subject = X509_get_subject_name(certificate);
    int at = X509_NAME_get_index_by_NID(subject, NID_commonName, -1);
    unsigned char *text = NULL;
    /* -1: the certificate has no common name, or more than one */
    int len =
        at >= 0 && X509_NAME_get_index_by_NID(subject, NID_commonName, at) < 0
            ? ASN1_STRING_to_UTF8(&text, X509_NAME_ENTRY_get_data(X509_NAME_get_entry(subject, at)))
            : -1;
    bool fits = len > 0 && (size_t)len < size && memchr(text, 0, (size_t)len) == NULL;
    if (fits)
        memcpy(ret, text, (size_t)len);
    ret[fits ? len : 0] = '\0';
    OPENSSL_free(text);
    ERR_clear_error();
}

void tls_serial(X509 *certificate, char *ret, size_t size)
{
    BIGNUM *number = ASN1_INTEGER_to_BN(X509_get0_serialNumber(certificate), NULL);
    char *text = number != NULL ? BN_bn2hex(number) : NULL;
    snprintf(ret, size, "%s", text != NULL && strlen(text) < size ? text : "");
    OPENSSL_free(text);
    BN_free(number);
}

/* ---- Certificates of clients that expire soon ---- */

/* Returns true if the remembered certificate expires soon, and a client has used it within the last day. */
static bool deserves_warning(const struct tls_expiring *x, int64_t now)
{
    return x->expires != 0 && now >= x->since && now >= x->last_shown && now - x->last_shown < DAY;
}

void tls_note_client(struct tls *tls, X509 *certificate)
{
    struct tls_expiring *noted = &tls->expiring;
    struct tls_expiry x = expiry_of(certificate, /* parts */ 10, CLIENT_SOON);
    int64_t now = tls_wall_seconds(tls->env);
    /* of the certificates of users that expire soon, only the one that expires first is remembered */
    if (now < x.warn_from || tls_is_node(tls, certificate) ||
        (deserves_warning(noted, now) && noted->expires < x.at))
        return;
    *noted = (struct tls_expiring){ .expires = x.at, .since = x.warn_from, .last_shown = now };
    tls_common_name(certificate, noted->name, sizeof noted->name);
}

const struct tls_expiring *tls_expiring_client(const struct tls *tls)
{
    return deserves_warning(&tls->expiring, tls_wall_seconds(tls->env)) ? &tls->expiring : NULL;
}

/* ---- Checks of the other side's certificate ---- */

/* OpenSSL calls this function for each certificate that the other side shows. `valid`: 1 if OpenSSL's own checks have
 * succeeded. Returns 1 to accept the certificate, 0 to refuse it.
 *
 * In addition to OpenSSL's checks, this function refuses revoked certificates, and a server with the certificate of a
 * user. A joining node also refuses a server that is a gateway. A gateway cannot add the node to the cluster, and must
 * not see its join token: the thief of a gateway's certificate could use the token to add a store. */
static int verify(int valid, X509_STORE_CTX *chain)
{
    const SSL *ssl = X509_STORE_CTX_get_ex_data(chain, SSL_get_ex_data_X509_STORE_CTX_idx());
    struct tls *tls = SSL_get_app_data(ssl);
    X509 *certificate = X509_STORE_CTX_get_current_cert(chain);
    if (valid == 1 && tls_is_revoked(tls, certificate)) {
        X509_STORE_CTX_set_error(chain, X509_V_ERR_CERT_REVOKED);
        return 0;
    }
    /* depth 0: the server's own certificate; from 1 on: those of the authorities that have signed it */
    bool is_of_server = !SSL_is_server(ssl) && X509_STORE_CTX_get_error_depth(chain) == 0;
    if (valid != 1 || !is_of_server)
        return valid;
    bool is_refused_gateway = tls->is_pinned && tls_is_gateway(tls, certificate);
    if (tls_is_node(tls, certificate) && !is_refused_gateway)
        return valid;
    X509_STORE_CTX_set_error(chain,
                             is_refused_gateway ? TLS_GATEWAY_REFUSED : X509_V_ERR_INVALID_PURPOSE);
    return 0;
}

/* Verifies a server for a node that joins. This node knows only the fingerprint of the authority, so the server must
 * also send the authority's certificate. */
static int verify_pinned(X509_STORE_CTX *chain, void *user)
{
    const struct tls *tls = user;
    STACK_OF(X509) *shown = X509_STORE_CTX_get0_untrusted(chain), *trusted = sk_X509_new_null();
    for (int i = 0; i < sk_X509_num(shown); i++) {
        uint8_t fingerprint[TLS_FINGERPRINT_BYTES];
        unsigned len;
        X509 *one = sk_X509_value(shown, i);
        if (X509_digest(one, EVP_sha256(), fingerprint, &len) == 1 &&
            memcmp(fingerprint, tls->fingerprint, sizeof fingerprint) == 0)
            sk_X509_push(trusted, one);
    }
    int rc = 0;
    if (sk_X509_num(trusted) > 0) {
        X509_STORE_CTX_set0_trusted_stack(chain, trusted);
        rc = X509_verify_cert(chain);
    } else {
        /* for this error, refuse() in stream.c reports that the server belongs to another cluster */
        X509_STORE_CTX_set_error(chain, X509_V_ERR_SELF_SIGNED_CERT_IN_CHAIN);
    }
    sk_X509_free(trusted);
    return rc;
}

/* Makes a server choose AES-128, which needs less CPU time than OpenSSL's first choice, AES-256. Ciphers that the
 * machine's openssl.cnf forbids stay forbidden, and a client that prefers ChaCha20 still gets it. */
static void prefer_aes_128(SSL_CTX *context)
{
    const STACK_OF(SSL_CIPHER) *allowed = SSL_CTX_get_ciphers(context);
    char others[256] = "", list[sizeof others + 32];
    bool is_allowed = false;
    for (int i = 0; i < sk_SSL_CIPHER_num(allowed); i++) {
        const SSL_CIPHER *one = sk_SSL_CIPHER_value(allowed, i);
        size_t len = strlen(others);
        if (SSL_CIPHER_get_id(one) == TLS1_3_CK_AES_128_GCM_SHA256)
            is_allowed = true;
        else if (SSL_CIPHER_get_kx_nid(one) == NID_kx_any) /* a cipher of TLS 1.3 */
            snprintf(others + len, sizeof others - len, ":%s", SSL_CIPHER_get_name(one));
    }
    snprintf(list, sizeof list, "TLS_AES_128_GCM_SHA256%s", others);
    if (is_allowed && SSL_CTX_set_ciphersuites(context, list) == 1)
        SSL_CTX_set_options(context, SSL_OP_CIPHER_SERVER_PREFERENCE | SSL_OP_PRIORITIZE_CHACHA);
}

/* Creates c->context, the settings and certificates of all new connections, from the file contents in `c`. A
 * joining node (tls->is_pinned) has no files: it verifies the server by the fingerprint of the authority. */
static err_t make_context(struct tls *tls, struct tls_credentials *c, struct err *e)
{
    c->context = SSL_CTX_new(TLS_method());
    if (c->context == NULL)
        return err_set(e, ERR_NOMEM, "no memory for TLS");
    SSL_CTX_set_min_proto_version(c->context, TLS1_3_VERSION);
    prefer_aes_128(c->context);
    SSL_CTX_set_verify(c->context, SSL_VERIFY_PEER, verify); /* client certificates are optional */
    SSL_CTX_set_max_cert_list(c->context, CERTIFICATES_MAX);
    SSL_CTX_set_mode(c->context, SSL_MODE_RELEASE_BUFFERS); /* idle connections need less memory */
    SSL_CTX_set_options(c->context,
                        SSL_OP_CLEANSE_PLAINTEXT); /* OpenSSL clears what it has decrypted */
    SSL_CTX_set_num_tickets(c->context, 0);        /* sessions are not resumed */
    if (tls->is_pinned) {
        SSL_CTX_set_cert_verify_callback(c->context, verify_pinned, tls);
        return ERR_OK;
    }
    err_t rc = use_certificate(c, tls->paths[0], e);
    if (rc == ERR_OK)
        rc = use_key(c, tls->paths[1], e);
    if (rc == ERR_OK)
        rc = use_authority(tls, c, e);
    c->is_signed = rc == ERR_OK && is_signed_by_authority(c);
    return rc;
}

err_t tls_credentials_read(struct tls *tls, struct tls_credentials *ret, struct err *e)
{
    struct tls_credentials c = { 0 };
    struct buf *const files[] = { &c.certificate, &c.key, &c.authority };
    err_t rc = ERR_OK;
    for (unsigned i = 0; i < 3 && rc == ERR_OK && !tls->is_pinned; i++)
        rc = env_read_file(tls->env, tls->paths[i], TLS_FILE_MAX, files[i], e);
    if (rc == ERR_OK)
        rc = make_context(tls, &c, e);
    if (rc != ERR_OK) {
        tls_credentials_free(&c);
        return err_wrap(e, rc, "could not read the certificates for TLS");
    }
    *ret = c;
    return ERR_OK;
}

err_t tls_credentials_check(const struct tls *tls, const struct tls_credentials *c, struct err *e)
{
    char name[65];
    X509 *own = SSL_CTX_get0_certificate(c->context);
    if (own == NULL) /* the node joins, and has none yet */
        return ERR_OK;
    tls_common_name(own, name, sizeof name);
    if (tls->node_names[0] != '\0' && !name_list_matches(tls->node_names, name))
        return err_set(e, ERR_INVALID_ARGUMENT,
                       "%s: the name in this certificate, \"%s\", is not in tls.node_names: add it "
                       "there on all nodes",
                       tls->paths[0], name);
    bool may_serve = X509_check_purpose(own, X509_PURPOSE_SSL_SERVER, 0) == 1;
    if (!c->is_for_servers || !c->is_for_clients)
        return err_set(e, may_serve ? ERR_FAILED_PRECONDITION : ERR_INVALID_ARGUMENT,
                       "%s: this certificate is not for %s. A node needs both extended key usages, "
                       "serverAuth and clientAuth, and its authority must allow them: make one "
                       "with flotilla cert node",
                       tls->paths[0], c->is_for_servers ? "clients" : "servers");
    if (tls->node_names[0] == '\0' && !tls_is_made_by_flotilla(own))
        return err_set(e, ERR_INVALID_ARGUMENT,
                       "%s: Flotilla has not made this certificate, so it cannot tell those of "
                       "nodes from those of users: on all nodes, set tls.node_names to the common "
                       "names of all stores and gateways, such as '%s, ...'",
                       tls->paths[0], name);
    if (c->expiry.at < tls_wall_seconds(tls->env))
        return err_set(e, ERR_UNAVAILABLE,
                       "%s: this certificate has expired: check the clock of this machine, or make "
                       "another one with flotilla cert node",
                       tls->paths[0]);
    return ERR_OK;
}

void tls_credentials_free(struct tls_credentials *c)
{
    SSL_CTX_free(c->context); /* open connections keep references to it */
    buf_free(&c->certificate);
    buf_free(&c->key);
    buf_free(&c->authority);
    *c = (struct tls_credentials){ 0 };
}

bool tls_is_plain_peer(void)
{
    return ERR_GET_REASON(ERR_peek_last_error()) == SSL_R_WRONG_VERSION_NUMBER;
}

bool tls_is_foreign_peer(void)
{
    /* Authorities of two clusters may have the same name. Then the other side finds a wrong signature. */
    int alert = ERR_GET_REASON(ERR_peek_last_error()) - SSL_AD_REASON_OFFSET;
    return alert == SSL_AD_UNKNOWN_CA || alert == SSL_AD_DECRYPT_ERROR;
}

void tls_explain(const SSL *ssl, char *out, size_t size)
{
    unsigned long error = ERR_peek_last_error();
    const char *reason = error != 0 ? ERR_reason_error_string(error) : NULL;
    long verified = SSL_get_verify_result(ssl);
    bool is_plain = tls_is_plain_peer();
    ERR_clear_error();
    /* a reason above SSL_AD_REASON_OFFSET is an alert that the other side has sent */
    if (verified != X509_V_OK)
        snprintf(out, size, "the certificate of the other side is not accepted: %s",
                 X509_verify_cert_error_string(verified));
    else if (is_plain)
        snprintf(out, size, "the other side does not encrypt: check its TLS options and the port");
    else if (ERR_GET_REASON(error) == SSL_AD_REASON_OFFSET + SSL_AD_CERTIFICATE_REVOKED)
        snprintf(
            out, size,
            "our certificate was revoked: the other side refuses it. If that was a mistake, run "
            "flotilla cert unrevoke there; otherwise get a new one");
    else if (ERR_GET_REASON(error) >= SSL_AD_REASON_OFFSET + SSL_AD_BAD_CERTIFICATE &&
             ERR_GET_REASON(error) <= SSL_AD_REASON_OFFSET + SSL_AD_UNKNOWN_CA)
        snprintf(out, size, "the other side does not accept our certificate: %s%s", reason,
                 ERR_GET_REASON(error) == SSL_AD_REASON_OFFSET + SSL_AD_UNKNOWN_CA
                     ? "; it uses the CA or a join token of another cluster"
                     : "");
    else
        snprintf(out, size, "%s", reason != NULL ? reason : "the handshake was not completed");
}
