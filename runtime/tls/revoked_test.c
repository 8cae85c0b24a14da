/* Certificates that are refused although they are valid, also on open connections: revoked ones, and those of an
 * authority that was removed. */
#include "testing/pair_fixture.inc"

#include <openssl/pem.h>
#include <openssl/x509v3.h>

/* Writes /test/list.pem: a revocation list that expires in `days` days, with the certificate `revoked` (PEM). */
static void write_list(struct env *env, const struct tls_pair *signer, struct bytes revoked,
                       int days)
{
    BIO *issuer_text = BIO_new_mem_buf(signer->certificate.data, (int)signer->certificate.len),
        *key_text = BIO_new_mem_buf(signer->key.data, (int)signer->key.len),
        *revoked_text = BIO_new_mem_buf(revoked.data, (int)revoked.len),
        *out = BIO_new(BIO_s_mem());
    X509 *issuer = PEM_read_bio_X509(issuer_text, NULL, NULL, NULL),
         *certificate = PEM_read_bio_X509(revoked_text, NULL, NULL, NULL);
    EVP_PKEY *issuer_key = PEM_read_bio_PrivateKey(key_text, NULL, NULL, NULL);
    X509_CRL *list = X509_CRL_new();
    X509_REVOKED *entry = X509_REVOKED_new();
    ASN1_TIME *time = ASN1_TIME_set(NULL, (time_t)wall_seconds(env) - 3600);
    CHECK(X509_CRL_set_version(list, 1) == 1 &&
          X509_CRL_set_issuer_name(list, X509_get_subject_name(issuer)) == 1);
    X509_CRL_set1_lastUpdate(list, time);
    X509_REVOKED_set_revocationDate(entry, time);
    ASN1_TIME_set(time, (time_t)(wall_seconds(env) + days * 24 * 3600));
    X509_CRL_set1_nextUpdate(list, time);
    X509_REVOKED_set_serialNumber(entry, X509_get_serialNumber(certificate));
    CHECK(X509_CRL_add0_revoked(list, entry) == 1 &&
          X509_CRL_sign(list, issuer_key, EVP_sha256()) > 0 &&
          PEM_write_bio_X509_CRL(out, list) == 1);
    char *text;
    struct buf file = { 0 };
    long len = BIO_get_mem_data(out, &text);
    CHECK_EQ(buf_append(&file, bytes_from(text, (size_t)len)), ERR_OK);
    write_file(env, "/test", "list.pem", &file);
    buf_free(&file);
    ASN1_TIME_free(time);
    X509_CRL_free(list);
    X509_free(issuer);
    X509_free(certificate);
    EVP_PKEY_free(issuer_key);
    BIO_free(issuer_text);
    BIO_free(key_text);
    BIO_free(revoked_text);
    BIO_free(out);
}

static void read_certificate(const struct end *x, struct buf *ret)
{
    struct err e = { 0 };
    buf_free(ret);
    CHECK_OK(env_read_file(x->env, "/test/node.crt", 1 << 20, ret, &e), e);
}

/* Opens the server's TLS again, with the revocation list /test/list.pem. */
static err_t open_with_list(struct pair *p, struct err *e)
{
    struct tls_config config = { .certificate = "/test/node.crt",
                                 .key = "/test/node.key",
                                 .authority = "/test/ca.crt",
                                 .crl_path = "/test/list.pem",
                                 .crl_copy_path = "/test/copy.pem" };
    tls_close(p->server.tls);
    p->server.tls = NULL;
    return tls_open(p->server.env, p->server.log, &config, &p->server.tls, e);
}

/* Returns a client with the certificate of a user, and a server with that of a node. `certificate` gets a copy of the
 * client's. */
static struct pair *pair_of_user(struct buf *certificate)
{
    struct pair *p = pair_new();
    open_tls(&p->client, &authority, TLS_USER, wall_seconds(p->client.env));
    open_tls(&p->server, &authority, TLS_NODE, wall_seconds(p->server.env));
    read_certificate(&p->client, certificate);
    return p;
}

static void read_serial(const struct buf *certificate, char ret[41])
{
    BIO *in = BIO_new_mem_buf(certificate->data, (int)certificate->len);
    X509 *c = PEM_read_bio_X509(in, NULL, NULL, NULL);
    BIGNUM *number = ASN1_INTEGER_to_BN(X509_get0_serialNumber(c), NULL);
    char *text = BN_bn2hex(number);
    snprintf(ret, 41, "%s", text);
    OPENSSL_free(text);
    BN_free(number);
    X509_free(c);
    BIO_free(in);
}

TEST(a_revoked_certificate_is_refused_by_name_and_by_number)
{
    /* What the server revokes. 0: the name in the client's certificate; 1: this name, but only in older certificates;
     * 2: the certificate's serial number; 3: another serial number */
    for (unsigned how = 0; how < 4; how++) {
        struct buf certificate = { 0 };
        struct pair *p = pair_of_user(&certificate);
        char serial[41];
        struct tls_revocation r = { .name = "test", .until = wall_seconds(p->server.env) };
        read_serial(&certificate, serial);
        if (how == 1)
            r.until--;
        else if (how >= 2)
            snprintf(r.serial, sizeof r.serial, "%s", how == 2 ? serial : "12");
        tls_revoke(p->server.tls, &r, 1);
        exchange_messages(p);
        bool refused = how == 0 || how == 2;
        CHECK_STR(p->server.got, refused ? "" : "from the client");
        if (refused) {
            CHECK_CONTAINS(p->server.logged, "was revoked: \\\"test\\\", serial number");
            CHECK_CONTAINS(p->server.logged, serial);
            CHECK_CONTAINS(p->client.logged, "our certificate was revoked");
        } else {
            CHECK(tls_peer_has_shown(p->server.tls, p->server.peer.address, serial));
            CHECK(!tls_peer_has_shown(p->server.tls, p->server.peer.address, "12"));
        }
        buf_free(&certificate);
        pair_free(p);
    }
}

TEST(open_connections_of_a_revoked_certificate_end)
{
    struct buf unused = { 0 };
    struct pair *p = pair_of_user(&unused);
    struct tls_revocation other = { .name = "other", .until = INT64_MAX },
                          r = { .name = "test", .until = INT64_MAX };
    exchange_messages(p);
    tls_revoke(p->server.tls, &other, 1);
    (void)sim_world_run_for(p->client.world, UINT64_C(1000000000));
    CHECK(!p->server.closed);
    tls_revoke(p->server.tls, &r, 1);
    (void)sim_world_run_for(p->client.world, UINT64_C(1000000000));
    CHECK(p->server.closed && p->server.end_rc == ERR_PERMISSION_DENIED);
    CHECK_EQ(p->client.end_rc, ERR_CLOSED);
    CHECK_CONTAINS(p->server.logged, "an open connection was ended");
    buf_free(&unused);
    pair_free(p);
}

/* Makes the server trust the authorities in `text`, and no others. */
static void replace_authorities(struct pair *p, const struct buf *text)
{
    struct err e = { 0 };
    write_file(p->server.env, "/test", "ca.crt", text);
    CHECK_OK(tls_reload(p->server.tls, &e), e);
    (void)sim_world_run_for(p->client.world, UINT64_C(1000000000));
}

/* If the key of an authority is stolen, the authority is replaced. Connections with certificates of the old authority
 * must end, because the thief may have made them. */
TEST(open_connections_end_when_their_authority_is_removed)
{
    struct buf unused = { 0 }, both = { 0 };
    struct pair *p = pair_of_user(&unused);
    struct tls_pair next, own;
    struct err e = { 0 };
    exchange_messages(p);
    CHECK_OK(tls_make_authority("test", wall_seconds(p->server.env), /* days */ 30, &next, &e), e);
    CHECK_OK(tls_sign_subject(&next, &(struct tls_subject){ .owner = TLS_NODE, .name = "next" },
                              wall_seconds(p->server.env), /* days */ 30, &own, &e),
             e);
    replace_authorities(p, &next.certificate);
    /* The new ca.crt lacks the authority that has signed the server's own certificate. The server assumes that a wrong
     * file was installed, and keeps the connection open. */
    CHECK(!p->server.closed);
    /* the server gets a certificate of the next authority, and trusts both */
    CHECK_EQ(buf_append(&both, buf_bytes(&next.certificate)), ERR_OK);
    CHECK_EQ(buf_append(&both, buf_bytes(&authority.certificate)), ERR_OK);
    write_file(p->server.env, "/test", "node.crt", &own.certificate);
    write_file(p->server.env, "/test", "node.key", &own.key);
    replace_authorities(p, &both);
    CHECK(!p->server.closed);
    /* now the old authority is removed, which has signed the client's certificate */
    replace_authorities(p, &next.certificate);
    CHECK(p->server.closed && p->server.end_rc == ERR_PERMISSION_DENIED);
    CHECK_CONTAINS(p->server.logged, "an open connection was ended");
    buf_free(&unused);
    buf_free(&both);
    tls_pair_free(&next);
    tls_pair_free(&own);
    pair_free(p);
}

/* A handshake accepts the authorities that were trusted at its beginning. If one of them is removed before the end of
 * the handshake, the connection must not stay open. */
TEST(a_handshake_does_not_outlast_the_removal_of_its_authority)
{
    enum { STEP = 100000, MOMENTS = 10 }; /* ns; the handshake takes some hundred microseconds */
    unsigned established = 0;             /* handshakes that were done before the removal */
    for (unsigned moment = 0; moment < MOMENTS; moment++) {
        struct buf unused = { 0 }, both = { 0 };
        struct pair *p = pair_of_user(&unused);
        struct tls_pair next, own;
        struct err e = { 0 };
        /* the server gets a certificate of the next authority; both sides trust the old and the next one */
        CHECK_OK(tls_make_authority("test", wall_seconds(p->server.env), /* days */ 30, &next, &e),
                 e);
        CHECK_OK(tls_sign_subject(&next, &(struct tls_subject){ .owner = TLS_NODE, .name = "next" },
                                  wall_seconds(p->server.env), /* days */ 30, &own, &e),
                 e);
        CHECK_EQ(buf_append(&both, buf_bytes(&next.certificate)), ERR_OK);
        CHECK_EQ(buf_append(&both, buf_bytes(&authority.certificate)), ERR_OK);
        write_file(p->server.env, "/test", "node.crt", &own.certificate);
        write_file(p->server.env, "/test", "node.key", &own.key);
        write_file(p->client.env, "/test", "ca.crt", &both);
        CHECK_OK(tls_reload(p->client.tls, &e), e);
        replace_authorities(p, &both);
        /* the old authority is removed `moment` steps after the client has begun to connect */
        CHECK_OK(env_listen(p->server.env, "127.0.0.1:7700", accepted, p, &p->listener, &e), e);
        CHECK_OK(env_connect(p->client.env, env_listener_address(p->listener), &p->connect, &e), e);
        (void)sim_world_run_for(p->client.world, (uint64_t)moment * STEP);
        established += p->server.got[0] != '\0';
        replace_authorities(p, &next.certificate);
        CHECK(p->server.closed && p->server.end_rc == ERR_PERMISSION_DENIED);
        buf_free(&unused);
        buf_free(&both);
        tls_pair_free(&next);
        tls_pair_free(&own);
        pair_free(p);
    }
    CHECK(established > 0 && established < MOMENTS); /* both cases have occurred */
}

TEST(a_revocation_list_is_read_again_and_also_used_when_it_has_expired)
{
    struct buf client = { 0 }, own = { 0 };
    struct pair *p = pair_of_user(&client);
    struct err e = { 0 };
    /* the first list revokes only the server's own certificate */
    read_certificate(&p->server, &own);
    write_list(p->server.env, &authority, buf_bytes(&own), /* days */ 30);
    CHECK_OK(open_with_list(p, &e), e);
    CHECK_CONTAINS(p->server.logged, "own certificate is revoked");
    exchange_messages(p); /* the server still accepts connections */
    CHECK_STR(p->server.got, "from the client");
    /* the second list has expired, and revokes the client's; the server reads it within 30 s */
    write_list(p->server.env, &authority, buf_bytes(&client), /* days */ -1);
    (void)sim_world_run_for(p->client.world, UINT64_C(31000000000));
    CHECK(p->server.closed && p->server.end_rc == ERR_PERMISSION_DENIED);
    CHECK_CONTAINS(p->server.logged, "the revocation list has expired: it is still used");
    CHECK(tls_revoked_expires(p->server.tls) < wall_seconds(p->server.env));
    buf_free(&client);
    buf_free(&own);
    pair_free(p);
}

TEST(nodes_with_the_same_certificate_do_not_refuse_each_other)
{
    struct buf client = { 0 }, key = { 0 };
    struct pair *p = pair_of_user(&client);
    struct err e = { 0 };
    CHECK_OK(env_read_file(p->server.env, "/test/node.key", 1 << 20, &key, &e), e);
    /* the client gets the certificate of the server, which is then revoked */
    read_certificate(&p->server, &client);
    write_file(p->client.env, "/test", "node.crt", &client);
    write_file(p->client.env, "/test", "node.key", &key);
    CHECK_OK(tls_reload(p->client.tls, &e), e);
    write_list(p->server.env, &authority, buf_bytes(&client), /* days */ 30);
    CHECK_OK(open_with_list(p, &e), e);
    exchange_messages(p);
    CHECK_STR(p->server.got, "from the client");
    buf_free(&client);
    buf_free(&key);
    pair_free(p);
}

/* The node has a new authority, but the revocation list in list.pem is signed by the old one. So the node starts with
 * its copy of the list. */
TEST(a_node_starts_after_its_authority_was_replaced)
{
    struct buf client = { 0 };
    struct pair *p = pair_of_user(&client);
    struct tls_pair other, own;
    struct err e = { 0 };
    write_list(p->server.env, &authority, buf_bytes(&client), /* days */ 30);
    CHECK_OK(open_with_list(p, &e), e);
    tls_save_revoked(p->server.tls);
    CHECK_OK(tls_make_authority("other", wall_seconds(p->client.env), /* days */ 30, &other, &e),
             e);
    CHECK_OK(tls_sign_subject(&other, &(struct tls_subject){ .owner = TLS_NODE, .name = "next" },
                              wall_seconds(p->server.env), /* days */ 30, &own, &e),
             e);
    write_file(p->server.env, "/test", "node.crt", &own.certificate);
    write_file(p->server.env, "/test", "node.key", &own.key);
    write_file(p->server.env, "/test", "ca.crt", &other.certificate);
    CHECK_OK(open_with_list(p, &e), e);
    CHECK_CONTAINS(p->server.logged, "starts with the last good one");
    exchange_messages(p);
    tls_pair_free(&other);
    tls_pair_free(&own);
    buf_free(&client);
    pair_free(p);
}

/* A damaged revocation list, or one of another authority, does not replace a good one, not even at a restart. */
TEST(a_bad_revocation_list_does_not_readmit_a_revoked_user)
{
    struct buf client = { 0 };
    struct pair *p = pair_of_user(&client);
    struct tls_pair other;
    struct err e = { 0 };
    /* without a list and without a copy, the server does not start */
    CHECK_EQ(open_with_list(p, &e), ERR_NOT_FOUND);
    CHECK_CONTAINS(e.msg, "tls.crl_file");
    write_list(p->server.env, &authority, buf_bytes(&client), /* days */ 30);
    e = (struct err){ 0 };
    CHECK_OK(open_with_list(p, &e), e);
    /* after 30 s, the server saves its copy of the list */
    (void)sim_world_run_for(p->client.world, UINT64_C(31000000000));
    /* a list of another authority, then a damaged one */
    CHECK_OK(tls_make_authority("other", wall_seconds(p->client.env), /* days */ 30, &other, &e),
             e);
    write_list(p->server.env, &other, buf_bytes(&client), /* days */ 30);
    CHECK_EQ(tls_reload(p->server.tls, &e), ERR_INVALID_ARGUMENT);
    CHECK_CONTAINS(e.msg, "the revocation list stays as it was");
    CHECK_CONTAINS(e.msg, "not signed by an authority of this cluster");
    CHECK_OK(env_write_file(p->server.env, "/test/list.pem", BYTES("-----BEGIN X509 CRL"), &e), e);
    CHECK_EQ(tls_reload(p->server.tls, &e), ERR_INVALID_ARGUMENT);
    /* after a restart the server uses its copy, and still refuses the client */
    e = (struct err){ 0 };
    CHECK_OK(open_with_list(p, &e), e);
    CHECK_CONTAINS(p->server.logged, "starts with the last good one");
    exchange_messages(p);
    CHECK_STR(p->server.got, "");
    CHECK_CONTAINS(p->server.logged, "was revoked");
    tls_pair_free(&other);
    buf_free(&client);
    pair_free(p);
}

static bool copy_is_up_to_date(struct env *env)
{
    struct buf list = { 0 }, copy = { 0 };
    bool ret = env_read_file(env, "/test/list.pem", 1 << 20, &list, NULL) == ERR_OK &&
               env_read_file(env, "/test/copy.pem", 1 << 20, &copy, NULL) == ERR_OK &&
               bytes_equal(buf_bytes(&list), buf_bytes(&copy));
    buf_free(&list);
    buf_free(&copy);
    return ret;
}

TEST(the_copy_of_a_list_is_saved_at_once_and_again_after_a_failure)
{
    struct buf client = { 0 };
    struct pair *p = pair_of_user(&client);
    struct env *env = p->server.env;
    struct err e = { 0 };
    write_list(env, &authority, buf_bytes(&client), /* days */ 30);
    CHECK_OK(open_with_list(p, &e), e);
    CHECK_OK(env_mkdir(env, "/test/copy.pem", &e), e); /* so that the save fails */
    tls_save_revoked(p->server.tls);
    CHECK_CONTAINS(p->server.logged, "was not saved");
    CHECK_OK(env_remove(env, "/test/copy.pem", &e), e);
    (void)sim_world_run_for(p->client.world, UINT64_C(31000000000));
    CHECK(copy_is_up_to_date(env));
    write_list(env, &authority, buf_bytes(&client), /* days */ 60);
    CHECK_OK(tls_reload(p->server.tls, &e), e);
    CHECK(copy_is_up_to_date(env));
    buf_free(&client);
    pair_free(p);
}

/* The code that owns a stream learns of a revocation only in the next iteration of the event loop, or when it resumes
 * the paused stream. Until then it may still write answers. They must not reach the revoked peer. */
TEST(nothing_is_sent_after_a_revocation)
{
    struct buf certificate = { 0 };
    struct pair *p = pair_of_user(&certificate);
    struct tls_revocation r = { .name = "test", .until = wall_seconds(p->server.env) };
    struct bytes late = BYTES(", and more");
    exchange_messages(p);
    env_stream_pause(p->server.stream);
    tls_revoke(p->server.tls, &r, 1);
    env_stream_write(p->server.stream, &late, 1, &p->server.write);
    (void)sim_world_run_for(p->client.world, UINT64_C(1000000000));
    CHECK_STR(p->client.got, "from the server");
    buf_free(&certificate);
    pair_free(p);
}

TEST_MAIN()
