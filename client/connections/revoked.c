/* Revocation lists (CRL): servers whose certificates are on them are refused.
 *
 * The rules are those of the nodes (runtime/tls/revoked.c): a file with any damage is not used at all, and a list that
 * has expired is still used. */
#include "connections/tls_int.h"

#include <stdlib.h>

/* Returns true if one of the certificates in the file `path` has signed the revocation list. `path` NULL: there is no
 * file. */
static bool has_signer(const struct client_tls *t, const char *path, X509_CRL *list)
{
    BIO *from = path != NULL ? t->BIO_new_file(path, "r") : NULL;
    bool found = false;
    X509 *certificate;
    while (!found && from != NULL &&
           (certificate = t->PEM_read_bio_X509(from, NULL, NULL, NULL)) != NULL) {
        found = t->X509_NAME_cmp(t->X509_get_subject_name(certificate),
                                 t->X509_CRL_get_issuer(list)) == 0 &&
                t->X509_CRL_verify(list, t->X509_get0_pubkey(certificate)) == 1;
        t->X509_free(certificate);
    }
    t->BIO_free(from);
    t->ERR_clear_error();
    return found;
}

/* Adds `list` to `lists`, which then owns it. False: there is no memory, and `list` was freed. */
static bool add_list(const struct client_tls *t, struct client_lists *lists, X509_CRL *list)
{
    X509_CRL **more = realloc(lists->items, (lists->count + 1) * sizeof(X509_CRL *));
    if (more == NULL) {
        t->X509_CRL_free(list);
        return false;
    }
    lists->items = more;
    more[lists->count++] = list;
    return true;
}

/* Returns why the revocation list cannot be used; NULL: it can. */
static const char *find_fault(const struct client_tls *t, X509_CRL *list)
{
    if (t->X509_CRL_get_ext_by_NID(list, NID_delta_crl, -1) >= 0)
        return "has only the changes of a revocation list (delta CRL): use the whole one";
    /* cert_file may also have certificates of intermediate authorities, which sign lists of their own */
    if (!has_signer(t, t->files[TLS_AUTHORITY].path, list) &&
        !has_signer(t, t->files[TLS_CERTIFICATE].path, list))
        return "has a revocation list that the authority in ca_file has not signed";
    return NULL;
}

int client_lists_read(const struct client_tls *t, struct client_lists *ret,
                      struct flotilla_error *error)
{
    const char *path = t->files[TLS_REVOKED].path, *fault = NULL;
    struct client_lists lists = { 0 };
    X509_CRL *list;
    if (path == NULL)
        return FLOTILLA_OK;
    t->ERR_clear_error();
    BIO *from = t->BIO_new_file(path, "r");
    if (from == NULL)
        return client_tls_refuse_file(t, path, "cannot be read", error);
    while (fault == NULL && (list = t->PEM_read_bio_X509_CRL(from, NULL, NULL, NULL)) != NULL)
        fault = add_list(t, &lists, list) ? find_fault(t, list)
                                          : "could not be loaded: out of "
                                            "memory";
    /* OpenSSL reports the normal end of the file as the error PEM_R_NO_START_LINE. Any other error is damage. */
    if (fault == NULL && ERR_GET_REASON(t->ERR_peek_last_error()) != PEM_R_NO_START_LINE)
        fault = "has a damaged revocation list";
    else if (fault == NULL && lists.count == 0)
        fault = "has no revocation list: it must begin with \"-----BEGIN X509 CRL-----\"";
    t->BIO_free(from);
    if (fault != NULL) {
        client_lists_free(t, &lists);
        return client_tls_refuse_file(t, path, fault, error);
    }
    t->ERR_clear_error();
    *ret = lists;
    return FLOTILLA_OK;
}

void client_lists_free(const struct client_tls *t, struct client_lists *lists)
{
    for (size_t i = 0; i < lists->count; i++)
        t->X509_CRL_free(lists->items[i]);
    free(lists->items);
    *lists = (struct client_lists){ 0 };
}

/* Returns true if the certificate is on a revocation list of its issuer. */
static bool is_listed(const struct client_tls *t, X509 *certificate)
{
    X509_REVOKED *entry;
    if ((t->X509_get_extension_flags(certificate) & EXFLAG_SS) != 0)
        return false; /* self-signed, so a root: only ca_file decides whether it is trusted */
    for (size_t i = 0; i < t->revoked.count; i++)
        if (t->X509_NAME_cmp(t->X509_CRL_get_issuer(t->revoked.items[i]),
                             t->X509_get_issuer_name(certificate)) == 0 &&
            t->X509_CRL_get0_by_cert(t->revoked.items[i], &entry, certificate) == 1)
            return true;
    return false;
}

bool client_tls_server_is_revoked(const struct client_tls *t, const SSL *ssl)
{
    const OPENSSL_STACK *chain =
        t->revoked.count > 0 ? (const OPENSSL_STACK *)t->SSL_get0_verified_chain(ssl) : NULL;
    for (int i = 0; chain != NULL && i < t->OPENSSL_sk_num(chain); i++)
        if (is_listed(t, t->OPENSSL_sk_value(chain, i)))
            return true;
    return false;
}
