/* TLS of the client: errors that the application has left in OpenSSL's error queue do not disturb it, and it refuses
 * servers whose certificate is revoked, or is not that of a node. */
#include "testing/fake_server.inc"

#include <signal.h>
#include <stdlib.h>
#include <time.h>

#include <openssl/err.h>
#include <openssl/ssl.h>
#include <openssl/x509v3.h>

#include "tls/certificate.h"

static void write_file(const char *dir, const char *name, const struct buf *text)
{
    char path[300];
    snprintf(path, sizeof path, "%s/%s", dir, name);
    FILE *f = fopen(path, "w");
    CHECK(f != NULL);
    CHECK_EQ(fwrite(text->data, 1, text->len, f), text->len);
    CHECK_EQ(fclose(f), 0);
}

/* Makes an authority, which signs a certificate for a user and one for a node. Writes all three and their keys to a new
 * directory. Returns its path, which the caller frees. */
static char *make_certificate_files(void)
{
    struct tls_pair authority, pair;
    struct err e = { 0 };
    char *dir = test_dir();
    CHECK_OK(tls_make_authority("test", time(NULL), 1, &authority, &e), e);
    write_file(dir, "ca.crt", &authority.certificate);
    write_file(dir, "ca.key", &authority.key);
    CHECK_OK(tls_sign_subject(&authority,
                              &(struct tls_subject){ .owner = TLS_USER, .name = "user" },
                              time(NULL), 1, &pair, &e),
             e);
    write_file(dir, "user.crt", &pair.certificate);
    write_file(dir, "user.key", &pair.key);
    tls_pair_free(&pair);
    CHECK_OK(tls_sign_subject(&authority,
                              &(struct tls_subject){ .owner = TLS_NODE, .name = "node" },
                              time(NULL), 1, &pair, &e),
             e);
    write_file(dir, "node.crt", &pair.certificate);
    write_file(dir, "node.key", &pair.key);
    tls_pair_free(&pair);
    tls_pair_free(&authority);
    return dir;
}

/* Writes ca.crl, the authority's revocation list. If `revoked` is set, the node's certificate is on the list. */
static void write_revocation_list(const char *dir, bool revoked)
{
    char path[300];
    struct buf text = { 0 };
    BIO *out = BIO_new(BIO_s_mem());
    X509 *certificates[2]; /* of the authority, and of the node */
    EVP_PKEY *key;
    char *pem;
    static const char *const names[] = { "ca.crt", "node.crt", "ca.key" };
    for (unsigned i = 0; i < 3; i++) {
        snprintf(path, sizeof path, "%s/%s", dir, names[i]);
        BIO *from = BIO_new_file(path, "r");
        if (i < 2)
            certificates[i] = PEM_read_bio_X509(from, NULL, NULL, NULL);
        else
            key = PEM_read_bio_PrivateKey(from, NULL, NULL, NULL);
        BIO_free(from);
    }
    X509_CRL *list = X509_CRL_new();
    ASN1_TIME *yesterday = ASN1_TIME_adj(NULL, time(NULL), /* days */ -1, /* seconds */ 0);
    X509_CRL_set_version(list, X509_CRL_VERSION_2);
    X509_CRL_set_issuer_name(list, X509_get_subject_name(certificates[0]));
    X509_CRL_set1_lastUpdate(list, yesterday);
    X509_CRL_set1_nextUpdate(list, yesterday); /* expired: the client must use it anyway */
    if (revoked) {
        X509_REVOKED *entry = X509_REVOKED_new();
        X509_REVOKED_set_serialNumber(entry, X509_get_serialNumber(certificates[1]));
        X509_REVOKED_set_revocationDate(entry, yesterday);
        X509_CRL_add0_revoked(list, entry);
    }
    CHECK(X509_CRL_sign(list, key, EVP_sha256()) > 0);
    CHECK_EQ(PEM_write_bio_X509_CRL(out, list), 1);
    long len = BIO_get_mem_data(out, &pem);
    CHECK_EQ(buf_append(&text, bytes_from(pem, (size_t)len)), ERR_OK);
    write_file(dir, "ca.crl", &text);
    buf_free(&text);
    BIO_free(out);
    ASN1_TIME_free(yesterday);
    X509_CRL_free(list);
    X509_free(certificates[0]);
    X509_free(certificates[1]);
    EVP_PKEY_free(key);
}

/* A script for the fake server: completes the TLS handshake with the node's certificate, but answers no requests. Waits
 * until the client closes the connection or the test stops the server. */
static void encrypt_and_be_silent(struct fake *s)
{
    const char *dir = s->user;
    char path[300], byte;
    SSL_CTX *context = SSL_CTX_new(TLS_server_method());
    snprintf(path, sizeof path, "%s/node.crt", dir);
    SSL_CTX_use_certificate_file(context, path, SSL_FILETYPE_PEM);
    snprintf(path, sizeof path, "%s/node.key", dir);
    SSL_CTX_use_PrivateKey_file(context, path, SSL_FILETYPE_PEM);
    SSL *ssl = SSL_new(context);
    SSL_set_fd(ssl, s->fd);
    if (SSL_accept(ssl) == 1 && SSL_read(ssl, &byte, 1) == 1)
        while (!atomic_load(&s->stop) && recv(s->fd, &byte, 1, MSG_PEEK | MSG_DONTWAIT) != 0)
            poll(NULL, 0, 10);
    SSL_free(ssl);
    SSL_CTX_free(context);
}

static void ignore(void *user, const struct flotilla_result *result)
{
    (void)user, (void)result;
}

/* OpenSSL has one queue of errors for each thread, and the program may leave errors there. The client must not take
 * them for errors of its own connection and close it. */
TEST(flotilla_tls_ignores_errors_of_the_program)
{
    char *dir = make_certificate_files(), cert[300], key[300], ca[300];
    struct fake s = { .scripts = { encrypt_and_be_silent }, .user = dir };
    struct flotilla *db;
    struct flotilla_error e;
    snprintf(cert, sizeof cert, "%s/user.crt", dir);
    snprintf(key, sizeof key, "%s/user.key", dir);
    snprintf(ca, sizeof ca, "%s/ca.crt", dir);
    signal(SIGPIPE, SIG_IGN); /* the server may write to a connection that the client has closed */
    fake_start(&s);
    struct flotilla_options o = { .size = sizeof o,
                                  .endpoint = s.endpoint,
                                  .timeout_ms = 10000,
                                  .connect_ms = 10000,
                                  .lazy = true,
                                  .cert_file = cert,
                                  .key_file = key,
                                  .ca_file = ca };
    CHECK_EQ(flotilla_open(&o, &db, &e), FLOTILLA_OK);
    struct flotilla_op get = { .kind = FLOTILLA_OP_GET,
                               .ns = FLOTILLA_NAMESPACE,
                               .key = FLOTILLA_TEXT("key") };
    CHECK_EQ(flotilla_submit(db, &get, ignore, NULL, &e), FLOTILLA_OK);
    for (unsigned i = 0; i < 50; i++) {
        ERR_raise(ERR_LIB_USER, ERR_R_INTERNAL_ERROR);
        flotilla_wait(db, 20);
    }
    CHECK_EQ(atomic_load(&s.connections), 1);
    flotilla_close(db);
    fake_stop(&s);
    free(dir);
}

/* Tries to connect with the revocation list in the file `list`. This must fail. Returns the error message. */
static const char *connect_and_fail(const struct fake *s, const char *list,
                                    struct flotilla_error *e)
{
    const char *dir = s->user;
    char cert[300], key[300], ca[300], crl[300];
    struct flotilla *db = NULL;
    snprintf(cert, sizeof cert, "%s/user.crt", dir);
    snprintf(key, sizeof key, "%s/user.key", dir);
    snprintf(ca, sizeof ca, "%s/ca.crt", dir);
    snprintf(crl, sizeof crl, "%s/%s", dir, list);
    struct flotilla_options o = { .size = sizeof o,
                                  .endpoint = s->endpoint,
                                  .connect_ms = 300,
                                  .cert_file = cert,
                                  .key_file = key,
                                  .ca_file = ca,
                                  .crl_file = crl };
    CHECK(flotilla_open(&o, &db, e) != FLOTILLA_OK);
    return e->message;
}

TEST(flotilla_tls_refuses_a_revoked_server)
{
    char *dir = make_certificate_files();
    struct fake s = { .scripts = { encrypt_and_be_silent, encrypt_and_be_silent }, .user = dir };
    struct flotilla_error e;
    signal(SIGPIPE, SIG_IGN);
    fake_start(&s);
    /* a missing file, and a file that is no list */
    CHECK_CONTAINS(connect_and_fail(&s, "ca.crl", &e), "ca.crl\": No such file");
    CHECK_EQ(e.code, FLOTILLA_INVALID_ARGUMENT);
    CHECK_CONTAINS(connect_and_fail(&s, "ca.crt", &e), "has no revocation list");
    write_revocation_list(dir, /* revoked */ false);
    /* not refused: the attempt ends because the server is silent */
    CHECK(strstr(connect_and_fail(&s, "ca.crl", &e), "revoked") == NULL);
    write_revocation_list(dir, /* revoked */ true);
    CHECK_CONTAINS(connect_and_fail(&s, "ca.crl", &e), "because it was revoked");
    /* a list that another authority has signed */
    char *other = make_certificate_files();
    write_revocation_list(other, /* revoked */ false);
    char path[400];
    snprintf(path, sizeof path, "../%s/ca.crl", strrchr(other, '/') + 1);
    CHECK_CONTAINS(connect_and_fail(&s, path, &e), "the authority in ca_file has not signed");
    fake_stop(&s);
    free(dir);
    free(other);
}

/* Removes the extended key usage from node.crt, and signs it again. */
static void remove_key_usage(const char *dir)
{
    char path[300];
    snprintf(path, sizeof path, "%s/ca.key", dir);
    BIO *file = BIO_new_file(path, "r");
    EVP_PKEY *key = PEM_read_bio_PrivateKey(file, NULL, NULL, NULL);
    BIO_free(file);
    snprintf(path, sizeof path, "%s/node.crt", dir);
    file = BIO_new_file(path, "r");
    X509 *certificate = PEM_read_bio_X509(file, NULL, NULL, NULL);
    BIO_free(file);
    int at = X509_get_ext_by_NID(certificate, NID_ext_key_usage, -1);
    X509_EXTENSION_free(X509_delete_ext(certificate, at));
    CHECK(X509_sign(certificate, key, EVP_sha256()) > 0);
    file = BIO_new_file(path, "w");
    CHECK_EQ(PEM_write_bio_X509(file, certificate), 1);
    BIO_free(file);
    X509_free(certificate);
    EVP_PKEY_free(key);
}

/* The server shows a certificate without an extended key usage. Nodes treat such a certificate as a user's, but OpenSSL
 * accepts it for a server too. The client must refuse it, or a user could pose as a node. */
TEST(flotilla_tls_refuses_a_server_with_the_certificate_of_a_user)
{
    char *dir = make_certificate_files();
    struct fake s = { .scripts = { encrypt_and_be_silent }, .user = dir };
    struct flotilla_error e;
    signal(SIGPIPE, SIG_IGN);
    write_revocation_list(dir, /* revoked */ false);
    remove_key_usage(dir);
    fake_start(&s);
    CHECK_CONTAINS(connect_and_fail(&s, "ca.crl", &e), "it is not that of a node");
    fake_stop(&s);
    free(dir);
}

TEST_MAIN()
