/* Certificates that are refused although they are valid: revoked ones.
 *
 * - Certificates that the cluster makes are revoked with tls_revoke(), which sets a list of names and serial numbers.
 * - Certificates that the administrator makes are revoked by revocation lists (CRLs) in the file tls_config.crl_path.
 *   The file is read again every 30 s. If it is missing or damaged at startup, the node uses its saved copy.
 *
 * A file with any damage is not used at all, because a part of it could lack a revoked certificate. An expired list
 * stays in use: if nodes refused everybody until there is a new one, the cluster would stop. */
#include "tls_int.h"

#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include <openssl/err.h>
#include <openssl/pem.h>
#include <openssl/x509v3.h>

#include "base/must.h"

enum { LISTS_BYTES_MAX = 8 << 20 }; /* of a file with revocation lists: some 100,000 certificates */

static int64_t seconds_of(const ASN1_TIME *time)
{
    struct tm tm;
    return time != NULL && ASN1_TIME_to_tm(time, &tm) == 1 ? timegm(&tm) : 0;
}

/* Flotilla's certificates are valid from TLS_CLOCK_DIFFERENCE seconds before they are made. Others do not tell. */
static int64_t time_made(X509 *certificate)
{
    return seconds_of(X509_get0_notBefore(certificate)) +
           (tls_is_made_by_flotilla(certificate) ? TLS_CLOCK_DIFFERENCE : 0);
}

/* ---- Checking a certificate ---- */

/* For qsort(): by serial number; those without one by name. A list has each only once. */
static int compare_revocations(const void *left, const void *right)
{
    const struct tls_revocation *a = left, *b = right;
    int order = strcmp(a->serial, b->serial);
    return order != 0 || a->serial[0] != '\0' ? order : strcmp(a->name, b->name);
}

static const struct tls_revocation *find_revocation(const struct tls *tls,
                                                    const struct tls_revocation *wanted)
{
    return bsearch(wanted, tls->revocations, tls->revocation_count, sizeof *wanted,
                   compare_revocations);
}

/* True if the list that tls_revoke() has set contains the certificate, by its serial number or its name. An entry with
 * only a name applies to the certificates that were made up to its time `until`. */
static bool is_in_revocations(const struct tls *tls, X509 *certificate)
{
    struct tls_revocation wanted = { 0 };
    /* authorities are exempt: revoking a user must not revoke an authority that has the same name */
    if (tls->revocation_count == 0 || X509_check_ca(certificate) > 0)
        return false;
    tls_common_name(certificate, wanted.name, sizeof wanted.name);
    const struct tls_revocation *by_name = find_revocation(tls, &wanted);
    if (by_name != NULL && time_made(certificate) <= by_name->until)
        return true;
    tls_serial(certificate, wanted.serial, sizeof wanted.serial);
    return wanted.serial[0] != '\0' && find_revocation(tls, &wanted) != NULL;
}

/* True if the certificate is on a revocation list of the file tls_config.crl_path. */
static bool is_in_list_file(const struct tls *tls, X509 *certificate)
{
    X509_REVOKED *entry;
    if ((X509_get_extension_flags(certificate) & EXFLAG_SS) != 0)
        return false; /* a root (self-signed): only the CA file decides whether it is trusted */
    for (int i = 0; i < sk_X509_CRL_num(tls->crls.items); i++)
        if (X509_NAME_cmp(X509_CRL_get_issuer(sk_X509_CRL_value(tls->crls.items, i)),
                          X509_get_issuer_name(certificate)) == 0 &&
            X509_CRL_get0_by_cert(sk_X509_CRL_value(tls->crls.items, i), &entry, certificate) == 1)
            return true;
    return false;
}

static X509 *own_certificate(const struct tls *tls)
{
    return tls->credentials.context != NULL ? SSL_CTX_get0_certificate(tls->credentials.context)
                                            : NULL;
}

bool tls_is_revoked(struct tls *tls, X509 *certificate)
{
    char name[65], serial[41];
    const X509 *own = own_certificate(tls);
    /* A peer with the same certificate as this node is accepted even if the certificate is revoked. Otherwise nodes
     * that share one certificate would all refuse each other. */
    if ((own != NULL && X509_cmp(own, certificate) == 0) ||
        (!is_in_revocations(tls, certificate) && !is_in_list_file(tls, certificate)))
        return false;
    tls_common_name(certificate, name, sizeof name);
    tls_serial(certificate, serial, sizeof serial);
    snprintf(tls->last_revoked, sizeof tls->last_revoked, "\"%s\", serial number %s", name, serial);
    return true;
}

void tls_own_serial(const struct tls *tls, char ret[41])
{
    X509 *own = own_certificate(tls);
    ret[0] = '\0';
    if (own != NULL)
        tls_serial(own, ret, 41);
}

bool tls_peer_has_shown(const struct tls *tls, const char *address, const char *serial)
{
    char shown[41];
    X509 *certificate = tls_streams_find_certificate(tls, address);
    if (certificate != NULL)
        tls_serial(certificate, shown, sizeof shown);
    return certificate != NULL && strcmp(shown, serial) == 0;
}

int64_t tls_certificate_made(const struct tls *tls, const char *address)
{
    X509 *certificate =
        address != NULL ? tls_streams_find_certificate(tls, address) : own_certificate(tls);
    return certificate != NULL ? time_made(certificate) : 0;
}

bool tls_revokes_own(const struct tls *tls, const struct tls_revocation *r)
{
    char name[65], serial[41];
    X509 *own = own_certificate(tls);
    if (own == NULL)
        return false;
    tls_common_name(own, name, sizeof name);
    tls_serial(own, serial, sizeof serial);
    return r->serial[0] != '\0' ? strcmp(r->serial, serial) == 0 : strcmp(r->name, name) == 0;
}

/* Logs an error if this node's own certificate is revoked, because other nodes then refuse its connections. */
static void log_if_own_is_revoked(const struct tls *tls)
{
    X509 *own = own_certificate(tls);
    if (own != NULL && (is_in_revocations(tls, own) || is_in_list_file(tls, own)))
        logger_error(
            tls->log,
            "this node's own certificate is revoked: nodes with a different certificate refuse its "
            "connections. Give the node a new certificate");
}

void tls_revoke(struct tls *tls, const struct tls_revocation *items, size_t count)
{
    struct tls_revocation *copy = must_malloc((count + 1) * sizeof *copy);
    if (count > 0)
        memcpy(copy, items, count * sizeof *copy);
    qsort(copy, count, sizeof *copy, compare_revocations);
    free(tls->revocations);
    tls->revocations = copy;
    tls->revocation_count = count;
    log_if_own_is_revoked(tls);
    tls_streams_end_refused(tls);
}

/* ---- Revocation lists ---- */

void tls_crls_free(struct tls_crls *lists)
{
    sk_X509_CRL_pop_free(lists->items, X509_CRL_free);
    buf_free(&lists->text);
    *lists = (struct tls_crls){ 0 };
}

/* Returns true if `list` was signed by one of the certificates in `text` (PEM). */
static bool has_signer(struct bytes text, X509_CRL *list)
{
    BIO *from = BIO_new_mem_buf(text.data, (int)text.len);
    bool found = false;
    for (X509 *one; !found && (one = PEM_read_bio_X509(from, NULL, NULL, NULL)) != NULL;) {
        found = X509_NAME_cmp(X509_get_subject_name(one), X509_CRL_get_issuer(list)) == 0 &&
                X509_CRL_verify(list, X509_get0_pubkey(one)) == 1;
        X509_free(one);
    }
    BIO_free(from);
    ERR_clear_error();
    return found;
}

/* Checks that a revocation list is complete, and signed by an authority that this node trusts. */
static err_t check_list(const struct tls *tls, X509_CRL *list, struct err *e)
{
    char issuer[160];
    if (X509_CRL_get_ext_by_NID(list, NID_delta_crl, -1) >= 0)
        return err_set(e, ERR_INVALID_ARGUMENT,
                       "delta CRLs are not supported: use a full revocation list");
    if (has_signer(buf_bytes(&tls->credentials.authority), list) ||
        has_signer(buf_bytes(&tls->credentials.certificate), list))
        return ERR_OK;
    X509_NAME_oneline(X509_CRL_get_issuer(list), issuer, sizeof issuer);
    return err_set(e, ERR_INVALID_ARGUMENT,
                   "the list of \"%s\" is not signed by an authority of this cluster (tls.ca_file)",
                   issuer);
}

/* Parses the revocation lists in `text`. Returns an error if there is none, or if one is damaged. `is_copy`: the text
 * is the saved copy, whose signatures were checked before it was saved. They are not checked again, because the
 * authority may have been replaced since then. The caller frees `ret`, also after an error. */
static err_t parse_lists(const struct tls *tls, struct bytes text, bool is_copy,
                         struct tls_crls *ret, struct err *e)
{
    BIO *from = BIO_new_mem_buf(text.data, (int)text.len);
    err_t rc = ERR_OK;
    ret->items = sk_X509_CRL_new_null();
    ERR_clear_error();
    for (X509_CRL *one; rc == ERR_OK && (one = PEM_read_bio_X509_CRL(from, NULL, NULL, NULL));) {
        int64_t expires = seconds_of(X509_CRL_get0_nextUpdate(one));
        sk_X509_CRL_push(ret->items, one);
        if (expires != 0 && (ret->expires == 0 || expires < ret->expires))
            ret->expires = expires;
        rc = is_copy ? ERR_OK : check_list(tls, one, e);
    }
    bool reached_end = ERR_GET_REASON(ERR_peek_last_error()) == PEM_R_NO_START_LINE;
    ERR_clear_error();
    BIO_free(from);
    if (rc == ERR_OK && (!reached_end || sk_X509_CRL_num(ret->items) == 0))
        rc = err_set(e, ERR_INVALID_ARGUMENT,
                     reached_end ? "there is no revocation list in it: it must begin with "
                                   "\"-----BEGIN X509 CRL-----\""
                                 : "a revocation list is damaged");
    return rc == ERR_OK ? buf_append(&ret->text, text) : rc;
}

/* Reads a file with revocation lists. Replaces `*ret` if the content of the file has changed. */
static err_t read_lists(const struct tls *tls, const char *path, struct tls_crls *ret,
                        struct err *e)
{
    struct buf text = { 0 };
    struct tls_crls new = { 0 };
    bool is_copy = path == tls->crl_copy_path;
    err_t rc = env_read_file(tls->env, path, LISTS_BYTES_MAX, &text, e);
    bool same =
        rc == ERR_OK && ret->items != NULL && bytes_equal(buf_bytes(&text), buf_bytes(&ret->text));
    if (rc == ERR_OK && !same &&
        (rc = parse_lists(tls, buf_bytes(&text), is_copy, &new, e)) != ERR_OK)
        rc = err_wrap(e, rc, "%s", path);
    buf_free(&text);
    if (rc != ERR_OK || same) {
        tls_crls_free(&new);
        return rc;
    }
    tls_crls_free(ret);
    *ret = new;
    return ERR_OK;
}

err_t tls_lists_open(struct tls *tls, struct err *e)
{
    struct err ignored = { 0 };
    if (tls->crl_path[0] == '\0' || tls->is_pinned)
        return ERR_OK;
    err_t rc = read_lists(tls, tls->crl_path, &tls->crls, e);
    if (rc != ERR_OK && tls->crl_copy_path[0] != '\0' &&
        read_lists(tls, tls->crl_copy_path, &tls->crls, &ignored) == ERR_OK) {
        logger_error(tls->log,
                     "the revocation list cannot be used: the node starts with the last good one",
                     logger_err(e));
        *e = (struct err){ 0 };
        tls->crls.is_saved = true;
        rc = ERR_OK;
    }
    if (rc != ERR_OK)
        return err_wrap(e, rc, "could not read the revocation list tls.crl_file");
    log_if_own_is_revoked(tls);
    return ERR_OK;
}

err_t tls_lists_reload(struct tls *tls, struct err *e)
{
    const STACK_OF(X509_CRL) *before = tls->crls.items;
    if (tls->crl_path[0] == '\0' || tls->is_pinned)
        return ERR_OK;
    err_t rc = read_lists(tls, tls->crl_path, &tls->crls, e);
    if (rc != ERR_OK)
        return err_wrap(e, rc, "the revocation list stays as it was");
    if (tls->crls.items == before)
        return ERR_OK; /* the file has not changed */
    logger_info(tls->log, "the changed revocation list is used",
                logger_i64("expires", tls->crls.expires));
    log_if_own_is_revoked(tls);
    tls_streams_end_refused(tls);
    return ERR_OK;
}

void tls_lists_warn_if_expired(struct tls *tls)
{
    struct tls_crls *l = &tls->crls;
    int64_t now = tls_wall_seconds(tls->env);
    if (l->expires != 0 && l->expires < now && !l->expiry_logged) {
        l->expiry_logged = true;
        logger_warn(tls->log,
                    "the revocation list has expired: it is still used, but certificates that were "
                    "revoked later are accepted. Replace tls.crl_file",
                    logger_i64("expired", l->expires));
    }
}

void tls_save_revoked(struct tls *tls)
{
    struct tls_crls *l = &tls->crls;
    struct err e = { 0 };
    if (l->items == NULL || l->is_saved || tls->crl_copy_path[0] == '\0')
        return;
    l->is_saved = env_write_file(tls->env, tls->crl_copy_path, buf_bytes(&l->text), &e) == ERR_OK;
    if (!l->is_saved)
        logger_warn(
            tls->log,
            "the copy of the revocation list was not saved: trying again. Until then the node "
            "cannot restart without a valid tls.crl_file",
            logger_err(&e));
}

int64_t tls_revoked_expires(const struct tls *tls)
{
    return tls->crls.expires;
}
