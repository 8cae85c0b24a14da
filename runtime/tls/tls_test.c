/* Tests that encrypted streams do what env.h promises, in the simulator and in the real environment. Also tests which
 * peers are refused, and with which reason. */
#include "testing/pair_fixture.inc"

#include <time.h>
#include <unistd.h>

#include <openssl/pem.h>
#include <openssl/ssl.h>
#include <openssl/x509v3.h>

#include "base/duration.h"
#include "env_contract/env_contract.h"
#include "tls/own_certificate.h"
#include "uv/world.h"

/* ---- The contract of env.h ---- */

/* An environment whose connections are encrypted. */
struct encrypted {
    struct sim_world *sim; /* NULL: the test uses the real environment of `machine` */
    struct world *machine;
    struct tls *tls;
};

static uint64_t seed;

/* Opens an environment with encrypted connections: the real one if the test needs threads, else a simulated one. */
static struct env *contract_open(struct env_contract *c)
{
    struct encrypted *w = calloc(1, sizeof *w);
    struct env *env;
    struct err e = { 0 };
    if (c->threads) {
        CHECK_OK(world_open(&w->machine, &e), e);
        env = world_env(w->machine);
        c->dir = test_dir();
        c->uid = (uint32_t)getuid();
    } else {
        w->sim = sim_world_new(seed, NULL);
        env = sim_world_env(w->sim);
        CHECK_OK(env_mkdir(env, "/test", &e), e);
        c->dir = strdup("/test");
        c->uid = 1000;
    }
    c->unix_dir = c->dir;
    c->world = w;
    make_authority(env);
    w->tls = open_as(env, NULL, c->dir, &authority, TLS_NODE, wall_seconds(env));
    return env;
}

static void contract_run(struct env_contract *c)
{
    const struct encrypted *w = c->world;
    if (w->sim != NULL)
        CHECK(sim_world_run(w->sim));
    else
        world_run(w->machine);
}

static void contract_close(struct env_contract *c)
{
    struct encrypted *w = c->world;
    tls_close(w->tls);
    if (w->sim != NULL)
        sim_world_close(w->sim);
    else
        world_close(w->machine);
    free((char *)(uintptr_t)c->dir);
    free(w);
}

enum { SEEDS = 2 };

/* Runs a test of env_contract.h with SEEDS seeds in the simulator, then in the real environment. */
#define ADD(name)                                                                                  \
    TEST(contract_##name)                                                                          \
    {                                                                                              \
        struct env_contract c = { .open = contract_open,                                           \
                                  .run = contract_run,                                             \
                                  .close = contract_close };                                       \
        for (seed = 1; seed <= SEEDS; seed++)                                                      \
            env_contract_##name(&c);                                                               \
        c.threads = true;                                                                          \
        env_contract_##name(&c);                                                                   \
    }
ENV_CONTRACT_STREAM(ADD)

/* ---- Who is accepted ---- */

TEST(nodes_know_each_other)
{
    struct pair *p = pair_new();
    open_tls(&p->client, &authority, TLS_NODE, wall_seconds(p->client.env));
    open_tls(&p->server, &authority, TLS_NODE, wall_seconds(p->server.env));
    exchange_messages(p);
    CHECK_STR(p->server.got, "from the client");
    CHECK_STR(p->client.got, "from the server");
    CHECK(p->server.peer.has_certificate && p->server.peer.is_node);
    CHECK(p->client.peer.has_certificate && p->client.peer.is_node);
    pair_free(p);
}

TEST(a_user_is_no_node)
{
    struct pair *p = pair_new();
    open_tls(&p->client, &authority, TLS_USER, wall_seconds(p->client.env));
    open_tls(&p->server, &authority, TLS_NODE, wall_seconds(p->server.env));
    exchange_messages(p);
    CHECK_STR(p->server.got, "from the client");
    CHECK(p->server.peer.has_certificate && !p->server.peer.is_node);
    pair_free(p);
}

TEST(a_gateway_also_counts_as_a_node)
{
    struct pair *p = pair_new();
    open_tls(&p->client, &authority, TLS_GATEWAY, wall_seconds(p->client.env));
    open_tls(&p->server, &authority, TLS_NODE, wall_seconds(p->server.env));
    exchange_messages(p);
    CHECK_STR(p->server.got, "from the client");
    CHECK(p->server.peer.is_node && p->server.peer.is_gateway);
    CHECK(p->client.peer.is_node && !p->client.peer.is_gateway);
    CHECK(tls_is_of_gateway(p->client.tls) && !tls_is_of_gateway(p->server.tls));
    pair_free(p);
}

TEST(a_user_cannot_act_as_a_server)
{
    struct pair *p = pair_new();
    open_tls(&p->client, &authority, TLS_NODE, wall_seconds(p->client.env));
    open_tls(&p->server, &authority, TLS_USER, wall_seconds(p->server.env));
    exchange_messages(p);
    CHECK_EQ(p->connect_rc, ERR_PERMISSION_DENIED);
    CHECK_CONTAINS(p->client.logged, "unsuitable certificate purpose");
    CHECK_STR(p->server.got, "");
    pair_free(p);
}

TEST(a_certificate_of_another_authority_is_refused)
{
    struct pair *p = pair_new();
    struct tls_pair other;
    struct err e = { 0 };
    CHECK_OK(tls_make_authority("other", wall_seconds(p->client.env), /* days */ 30, &other, &e),
             e);
    open_tls(&p->client, &other, TLS_NODE, wall_seconds(p->client.env));
    open_tls(&p->server, &authority, TLS_NODE, wall_seconds(p->server.env));
    exchange_messages(p);
    CHECK_STR(p->server.got, "");
    CHECK_CONTAINS(p->server.logged, "certificate of the other side is not accepted");
    CHECK_CONTAINS(p->client.logged, "does not accept our certificate");
    tls_pair_free(&other);
    pair_free(p);
}

TEST(a_node_warns_if_no_authority_of_its_file_has_signed_its_certificate)
{
    struct pair *p = pair_new();
    struct tls_pair other;
    struct err e = { 0 };
    CHECK_OK(tls_make_authority("other", wall_seconds(p->client.env), /* days */ 30, &other, &e),
             e);
    open_tls(&p->client, &other, TLS_NODE, wall_seconds(p->client.env));
    CHECK_CONTAINS(p->client.logged, "is not signed by an authority in tls.ca_file");
    open_tls(&p->server, &authority, TLS_NODE, wall_seconds(p->server.env));
    CHECK_STR(p->server.logged, "");
    write_file(p->server.env, "/test", "ca.crt", &other.certificate);
    CHECK_OK(tls_reload(p->server.tls, &e), e);
    CHECK_CONTAINS(p->server.logged, "is not signed by an authority in tls.ca_file");
    tls_pair_free(&other);
    pair_free(p);
}

TEST(an_expired_certificate_is_refused)
{
    static const int64_t two_months = 60 * 24 * 3600;
    struct pair *p = pair_new();
    open_tls(&p->client, &authority, TLS_NODE, wall_seconds(p->client.env) - two_months);
    open_tls(&p->server, &authority, TLS_NODE, wall_seconds(p->server.env));
    exchange_messages(p);
    CHECK_STR(p->server.got, "");
    CHECK_CONTAINS(p->server.logged, "certificate has expired");
    pair_free(p);
}

/* The certificates of users are not renewed by themselves, so an administrator needs a warning before they expire. */
TEST(a_node_warns_of_a_clients_certificate_that_expires_soon)
{
    static const int64_t day = 24 * 3600;
    static const struct {
        enum tls_owner owner;
        int64_t age_days; /* the certificate lasts 30 days; the warning covers the last 3 */
        bool is_reported;
    } cases[] = { { TLS_USER, 26, false }, { TLS_USER, 28, true }, { TLS_NODE, 28, false } };
    for (size_t i = 0; i < sizeof cases / sizeof *cases; i++) {
        struct pair *p = pair_new();
        int64_t made = wall_seconds(p->client.env) - cases[i].age_days * day;
        open_tls(&p->client, &authority, cases[i].owner, made);
        open_tls(&p->server, &authority, TLS_NODE, wall_seconds(p->server.env));
        exchange_messages(p);
        const struct tls_expiring *x = tls_expiring_client(p->server.tls);
        CHECK_EQ(x != NULL, cases[i].is_reported);
        if (x != NULL) {
            CHECK_STR(x->name, "test");
            CHECK_EQ(x->expires, made + 30 * day);
            (void)sim_world_run_for(p->client.world, 60 * SECOND);
            CHECK_CONTAINS(p->server.logged, "client test");
            /* if the clock was ahead and is set back, the warning must disappear */
            sim_world_step_wall(p->server.world, -10 * day * 1000000000);
            CHECK(tls_expiring_client(p->server.tls) == NULL);
        }
        pair_free(p);
    }
}

/* Nobody renews the certificates that an administrator has made, and those of all nodes may expire on the same day. */
TEST(a_node_warns_before_its_certificate_and_the_authority_expire)
{
    static const int64_t day = 24 * 3600;
    struct pair *p = pair_new();
    open_tls(&p->client, &authority, TLS_NODE, wall_seconds(p->client.env));
    /* 5 days are left of the server's certificate, 30 of the client's and of the authority, whose life began in 1970 */
    open_tls(&p->server, &authority, TLS_NODE, wall_seconds(p->server.env) - 25 * day);
    exchange_messages(p);
    (void)sim_world_run_for(p->client.world, 70 * SECOND);
    CHECK_CONTAINS(p->server.logged, "whose=\"this node\"");
    CHECK_CONTAINS(p->server.logged, "whose=\"the authority\"");
    const char *first = strstr(p->server.logged, "this node\"");
    CHECK(first != NULL && strstr(first + 1, "this node\"") == NULL); /* only once a day */
    CHECK(strstr(p->client.logged, "this node\"") == NULL);
    pair_free(p);
}

/* Replaces the certificate of a machine by a node's that was made at `made`, and reads the files again. */
static err_t reload_certificate(struct end *x, int64_t made, unsigned days, struct err *e)
{
    struct tls_pair own;
    CHECK_OK(tls_sign_subject(&authority,
                              &(struct tls_subject){ .owner = TLS_NODE, .name = "test" }, made,
                              days, &own, e),
             *e);
    write_file(x->env, "/test", "node.crt", &own.certificate);
    write_file(x->env, "/test", "node.key", &own.key);
    tls_pair_free(&own);
    return tls_reload(x->tls, e);
}

TEST(a_certificate_of_a_week_causes_no_warning_until_its_last_quarter)
{
    static const int64_t day = 24 * 3600;
    struct pair *p = pair_new();
    struct err e = { 0 };
    int64_t now = wall_seconds(p->server.env);
    open_tls(&p->client, &authority, TLS_NODE, now);
    open_tls(&p->server, &authority, TLS_NODE, now);
    CHECK_OK(reload_certificate(&p->client, now - 5 * day, /* days */ 7, &e), e);
    CHECK_OK(reload_certificate(&p->server, now - 6 * day, /* days */ 7, &e), e);
    exchange_messages(p);
    (void)sim_world_run_for(p->client.world, 40 * SECOND);
    CHECK(strstr(p->client.logged, "whose=\"this node\"") == NULL);
    CHECK_CONTAINS(p->server.logged, "whose=\"this node\"");
    pair_free(p);
}

TEST(a_valid_certificate_is_not_replaced_by_one_that_is_not_valid_now)
{
    static const int64_t day = 24 * 3600;
    struct pair *p = pair_new();
    struct err e = { 0 };
    int64_t now = wall_seconds(p->server.env);
    open_tls(&p->client, &authority, TLS_NODE, now);
    open_tls(&p->server, &authority, TLS_NODE, now);
    CHECK_EQ(reload_certificate(&p->server, now - 8 * day, /* days */ 7, &e), ERR_UNAVAILABLE);
    CHECK_CONTAINS(e.msg, "has expired");
    CHECK_EQ(reload_certificate(&p->server, now + day, /* days */ 7, &e), ERR_UNAVAILABLE);
    CHECK_CONTAINS(e.msg, "not valid yet");
    exchange_messages(p);
    CHECK_STR(p->server.got, "from the client");
    pair_free(p);
}

TEST(a_client_without_encryption_is_recognized)
{
    struct pair *p = pair_new();
    open_tls(&p->server, &authority, TLS_NODE, wall_seconds(p->server.env));
    exchange_messages(p);
    CHECK_STR(p->server.got, "from the client");
    CHECK_STR(p->client.got, "from the server");
    CHECK(!p->server.peer.has_certificate);
    pair_free(p);
}

TEST(a_server_without_encryption_is_refused)
{
    struct pair *p = pair_new();
    open_tls(&p->client, &authority, TLS_NODE, wall_seconds(p->client.env));
    exchange_messages(p);
    CHECK_EQ(p->connect_rc, ERR_PERMISSION_DENIED);
    CHECK_CONTAINS(p->client.logged, "does not encrypt");
    pair_free(p);
}

TEST(nodes_can_begin_to_encrypt_one_after_the_other)
{
    struct pair *p = pair_new();
    open_tls(&p->client, &authority, TLS_NODE, wall_seconds(p->client.env));
    /* open_tls() has made the files; the client opens them again with allow_plain */
    tls_close(p->client.tls);
    struct tls_config config = { .certificate = "/test/node.crt",
                                 .key = "/test/node.key",
                                 .authority = "/test/ca.crt",
                                 .allow_plain = true };
    struct err e = { 0 };
    CHECK_OK(tls_open(p->client.env, p->client.log, &config, &p->client.tls, &e), e);
    exchange_messages(p);
    CHECK_EQ(p->connect_rc, ERR_OK);
    CHECK_STR(p->client.got, "from the server");
    /* the server does not understand TLS, so the client has connected again without it */
    CHECK_STR(p->second.got, "from the client");
    CHECK(!p->client.peer.has_certificate);
    CHECK_STR(p->client.logged, "");
    pair_free(p);
}

/* Removes the extended key usage, which says what a certificate is for, and signs the certificate again. */
static void remove_purpose(struct tls_pair *pair)
{
    BIO *in = BIO_new_mem_buf(pair->certificate.data, (int)pair->certificate.len),
        *key = BIO_new_mem_buf(authority.key.data, (int)authority.key.len),
        *out = BIO_new(BIO_s_mem());
    X509 *c = PEM_read_bio_X509(in, NULL, NULL, NULL);
    EVP_PKEY *signer = PEM_read_bio_PrivateKey(key, NULL, NULL, NULL);
    X509_EXTENSION_free(X509_delete_ext(c, X509_get_ext_by_NID(c, NID_ext_key_usage, -1)));
    CHECK(X509_sign(c, signer, EVP_sha256()) > 0 && PEM_write_bio_X509(out, c) == 1);
    char *text;
    long len = BIO_get_mem_data(out, &text);
    buf_clear(&pair->certificate);
    CHECK_EQ(buf_append(&pair->certificate, bytes_from(text, (size_t)len)), ERR_OK);
    EVP_PKEY_free(signer);
    X509_free(c);
    BIO_free(in);
    BIO_free(key);
    BIO_free(out);
}

TEST(a_certificate_without_a_purpose_belongs_to_no_node)
{
    /* first the client, then the server has a certificate without an extended key usage */
    for (unsigned on_server = 0; on_server < 2; on_server++) {
        struct pair *p = pair_new();
        struct end *x = on_server ? &p->server : &p->client;
        struct tls_pair own;
        struct err e = { 0 };
        /* a user's certificate first, because a reload does not replace a node's by a worse one */
        open_tls(x, &authority, TLS_USER, wall_seconds(x->env));
        open_tls(on_server ? &p->client : &p->server, &authority, TLS_NODE, wall_seconds(x->env));
        CHECK_OK(tls_sign_subject(&authority,
                                  &(struct tls_subject){ .owner = TLS_USER, .name = "test" },
                                  wall_seconds(x->env), /* days */ 30, &own, &e),
                 e);
        remove_purpose(&own);
        write_file(x->env, "/test", "node.crt", &own.certificate);
        write_file(x->env, "/test", "node.key", &own.key);
        CHECK_OK(tls_reload(x->tls, &e), e);
        tls_pair_free(&own);
        exchange_messages(p);
        CHECK_STR(p->server.got, on_server ? "" : "from the client");
        CHECK(!p->server.peer.is_node);
        CHECK_EQ(p->connect_rc, on_server ? ERR_PERMISSION_DENIED : ERR_OK);
        pair_free(p);
    }
}

/* ---- Clusters that make their own certificates ---- */

/* Opens the TLS of a node whose cluster makes its own certificates. `made`: when the node's certificate was made, in
 * seconds since 1970. */
static void open_with_own_certificates(struct end *x, int64_t made)
{
    struct tls_directory d;
    struct tls_pair own;
    struct err e = { 0 };
    tls_directory_paths("/test", &d);
    CHECK_OK(tls_sign_subject(&authority,
                              &(struct tls_subject){ .owner = TLS_NODE, .name = "test" }, made,
                              TLS_NODE_DAYS, &own, &e),
             e);
    CHECK_EQ(buf_append(&own.certificate, buf_bytes(&own.key)), ERR_OK);
    CHECK_OK(tls_directory_save(x->env, &d, buf_bytes(&authority.certificate),
                                buf_bytes(&authority.key), buf_bytes(&own.certificate), &e),
             e);
    tls_pair_free(&own);
    struct tls_config config = { .certificate = d.node,
                                 .key = d.node,
                                 .authority = d.authority,
                                 .data_dir = "/test",
                                 .address = "test" };
    CHECK_OK(tls_open(x->env, x->log, &config, &x->tls, &e), e);
}

/* Opens the TLS of a node that joins: it has only the fingerprint of an authority. */
static void open_pinned(struct end *x, const struct tls_pair *expected)
{
    uint8_t fingerprint[TLS_FINGERPRINT_BYTES];
    struct err e = { 0 };
    CHECK_OK(tls_fingerprint(buf_bytes(&expected->certificate), fingerprint, &e), e);
    struct tls_config config = { .fingerprint = fingerprint };
    CHECK_OK(tls_open(x->env, x->log, &config, &x->tls, &e), e);
}

TEST(a_node_that_joins_knows_the_authority_by_its_fingerprint)
{
    struct pair *p = pair_new();
    open_pinned(&p->client, &authority);
    open_with_own_certificates(&p->server, wall_seconds(p->server.env));
    exchange_messages(p);
    CHECK_EQ(p->connect_rc, ERR_OK);
    CHECK_STR(p->server.got, "from the client");
    CHECK(p->client.peer.has_certificate && p->client.peer.is_node);
    CHECK(p->server.peer.is_stranger && !p->server.peer.has_certificate && !p->server.peer.is_node);
    pair_free(p);
}

TEST(a_node_that_joins_refuses_other_clusters)
{
    struct pair *p = pair_new();
    struct tls_pair other;
    struct err e = { 0 };
    CHECK_OK(tls_make_authority("test", wall_seconds(p->client.env), /* days */ 30, &other, &e), e);
    open_pinned(&p->client, &other);
    open_with_own_certificates(&p->server, wall_seconds(p->server.env));
    exchange_messages(p);
    CHECK_EQ(p->connect_rc, ERR_PERMISSION_DENIED);
    CHECK_CONTAINS(tls_refusal(p->client.tls), "another cluster than the join token");
    CHECK_CONTAINS(p->server.logged, "join token of another cluster");
    CHECK_STR(p->server.got, "");
    tls_pair_free(&other);
    pair_free(p);
}

/* A server that shows a user's certificate is refused, even if the right authority has signed it. */
TEST(a_node_that_joins_accepts_no_user_as_a_server)
{
    struct pair *p = pair_new();
    open_pinned(&p->client, &authority);
    open_tls(&p->server, &authority, TLS_USER, wall_seconds(p->server.env));
    exchange_messages(p);
    CHECK_EQ(p->connect_rc, ERR_PERMISSION_DENIED);
    pair_free(p);
}

TEST(an_authority_may_expire_before_the_certificates)
{
    static const int64_t day = 24 * 3600;
    struct pair *p = pair_new(); /* its authority expires in 30 days */
    int64_t now = wall_seconds(p->client.env);
    /* this certificate expires 30 days after it is made */
    open_tls(&p->client, &authority, TLS_NODE, now + 10 * day);
    CHECK_EQ(tls_expiry(p->client.tls).at, now + 40 * day);
    CHECK_EQ(tls_authority_expiry(p->client.tls).at, now + 30 * day);
    tls_close(p->client.tls);
    p->client.tls = NULL;
    pair_free(p);
}

/* A node that joins sends its join token to the server, so it must refuse a gateway. Otherwise the thief of a gateway's
 * certificate could get the token, and add a store with it. */
TEST(a_node_that_joins_accepts_no_gateway_as_a_server)
{
    struct pair *p = pair_new();
    open_pinned(&p->client, &authority);
    open_tls(&p->server, &authority, TLS_GATEWAY, wall_seconds(p->server.env));
    exchange_messages(p);
    CHECK_EQ(p->connect_rc, ERR_PERMISSION_DENIED);
    CHECK_CONTAINS(tls_refusal(p->client.tls), "use the address of a store");
    CHECK_STR(p->server.got, "");
    pair_free(p);
}

/* Users may have a password and no certificate, even if the administrator makes the cluster's certificates. So the
 * server accepts a client without a certificate, and marks it as a stranger. */
TEST(a_stranger_is_told_apart_where_the_administrator_makes_the_certificates)
{
    struct pair *p = pair_new();
    open_pinned(&p->client, &authority);
    open_tls(&p->server, &authority, TLS_NODE, wall_seconds(p->server.env));
    exchange_messages(p);
    CHECK_STR(p->server.got, "from the client");
    CHECK(p->server.peer.is_stranger && !p->server.peer.has_certificate && !p->server.peer.is_node);
    pair_free(p);
}

TEST(a_renewal_interrupts_no_connection)
{
    static const int64_t day = 24 * 3600;
    static const uint64_t two_hours = UINT64_C(7200) * 1000000000;
    struct pair *p = pair_new();
    struct bytes more = BYTES(", again");
    /* a certificate is renewed at the age of 20 days, which these two reach in half an hour */
    int64_t made = wall_seconds(p->client.env) - 20 * day + 1800;
    open_with_own_certificates(&p->client, made);
    open_with_own_certificates(&p->server, made);
    exchange_messages(p);
    CHECK_EQ(tls_expiry(p->server.tls).at, made + 30 * day);
    (void)sim_world_run_for(p->client.world, two_hours);
    CHECK(tls_expiry(p->server.tls).at > made + 49 * day);
    CHECK_CONTAINS(p->server.logged, "use the changed certificates");
    env_stream_write(p->client.stream, &more, 1, &p->client.write);
    (void)sim_world_run_for(p->client.world, UINT64_C(2000000000));
    CHECK_STR(p->server.got, "from the client, again");
    pair_free(p);
}

enum { SMALL_WRITES = 1000 };

/* Makes SMALL_WRITES small writes, and returns their processor time in seconds. */
static double write_small(struct env_stream *stream, struct env_write *writes)
{
    clock_t begin = clock();
    for (unsigned i = 0; i < SMALL_WRITES; i++) {
        struct bytes b = BYTES("small");
        writes[i].done = ignore_write;
        env_stream_write(stream, &b, 1, &writes[i]);
    }
    return (double)(clock() - begin) / CLOCKS_PER_SEC;
}

TEST(small_writes_are_fast_after_a_large_one)
{
    enum { LARGE = 4 * 1024 * 1024 };
    static struct env_write writes[2 * SMALL_WRITES + 1];
    struct pair *p = pair_new();
    struct bytes large = { calloc(1, LARGE), LARGE };
    open_tls(&p->client, &authority, TLS_NODE, wall_seconds(p->client.env));
    open_tls(&p->server, &authority, TLS_NODE, wall_seconds(p->server.env));
    exchange_messages(p);
    double before = write_small(p->client.stream, writes);
    writes[2 * SMALL_WRITES].done = ignore_write;
    env_stream_write(p->client.stream, &large, 1, &writes[2 * SMALL_WRITES]);
    double after = write_small(p->client.stream, writes + SMALL_WRITES);
    CHECK(after < 10 * before + 0.02);
    pair_free(p);
    free((void *)(uintptr_t)large.data);
}

TEST(files_are_read_again)
{
    struct pair *p = pair_new();
    struct err e = { 0 };
    struct tls_pair next;
    open_tls(&p->server, &authority, TLS_NODE, wall_seconds(p->server.env));
    int64_t before = tls_expiry(p->server.tls).at;
    CHECK_EQ(before, wall_seconds(p->server.env) + 30 * 24 * 3600);
    CHECK_OK(tls_sign_subject(&authority,
                              &(struct tls_subject){ .owner = TLS_NODE, .name = "next" },
                              wall_seconds(p->server.env), /* days */ 60, &next, &e),
             e);
    write_file(p->server.env, "/test", "node.crt", &next.certificate);
    /* the key is still the old one */
    CHECK_EQ(tls_reload(p->server.tls, &e), ERR_INVALID_ARGUMENT);
    CHECK_CONTAINS(e.msg, "/test/node.key: the key does not belong to the certificate");
    CHECK_EQ(tls_expiry(p->server.tls).at, before);
    write_file(p->server.env, "/test", "node.key", &next.key);
    e = (struct err){ 0 };
    CHECK_OK(tls_reload(p->server.tls, &e), e);
    CHECK_EQ(tls_expiry(p->server.tls).at, before + 30 * INT64_C(24) * 3600);
    tls_pair_free(&next);
    open_tls(&p->client, &authority, TLS_NODE, wall_seconds(p->client.env));
    exchange_messages(p);
    CHECK_STR(p->server.got, "from the client");
    pair_free(p);
}

/* A user's certificate is copied over that of a node by mistake. The reload must fail and keep the old certificate,
 * because nobody could connect to the node with the new one. */
TEST(a_node_keeps_its_certificate_if_the_new_one_is_for_clients)
{
    struct pair *p = pair_new();
    struct err e = { 0 };
    struct tls_pair user;
    open_tls(&p->server, &authority, TLS_NODE, wall_seconds(p->server.env));
    open_tls(&p->client, &authority, TLS_USER, wall_seconds(p->client.env));
    CHECK_OK(tls_check_own(p->server.tls, &e), e);
    CHECK_EQ(tls_check_own(p->client.tls, &e), ERR_INVALID_ARGUMENT);
    CHECK_OK(tls_sign_subject(&authority,
                              &(struct tls_subject){ .owner = TLS_USER, .name = "anna" },
                              wall_seconds(p->server.env), /* days */ 60, &user, &e),
             e);
    write_file(p->server.env, "/test", "node.crt", &user.certificate);
    write_file(p->server.env, "/test", "node.key", &user.key);
    tls_pair_free(&user);
    CHECK_EQ(tls_reload(p->server.tls, &e), ERR_INVALID_ARGUMENT);
    CHECK_CONTAINS(e.msg, "/test/node.crt: this certificate is not for servers");
    exchange_messages(p);
    CHECK_STR(p->server.got, "from the client");
    pair_free(p);
}

/* While an authority is replaced, ca.crt has the old one and the new one. If the second one is damaged, the whole file
 * must be refused. */
TEST(a_damaged_second_authority_is_not_left_out)
{
    struct sim_world *world = sim_world_new(1, NULL);
    struct env *env = sim_world_env(world);
    struct err e = { 0 };
    CHECK_OK(env_mkdir(env, "/test", &e), e);
    make_authority(env);
    struct tls *tls = open_as(env, NULL, "/test", &authority, TLS_NODE, wall_seconds(env));
    struct buf both = { 0 };
    struct bytes one = buf_bytes(&authority.certificate);
    CHECK_EQ(buf_append(&both, one), ERR_OK);
    CHECK_EQ(buf_append(&both, bytes_from(one.data, one.len / 2)), ERR_OK);
    write_file(env, "/test", "ca.crt", &both);
    CHECK_EQ(tls_reload(tls, &e), ERR_INVALID_ARGUMENT);
    CHECK_CONTAINS(e.msg, "/test/ca.crt: a certificate is damaged");
    buf_free(&both);
    tls_close(tls);
    sim_world_close(world);
}

TEST(missing_and_wrong_files_are_named)
{
    struct sim_world *world = sim_world_new(1, NULL);
    struct env *env = sim_world_env(world);
    struct tls_config config = { .certificate = "/node.crt",
                                 .key = "/node.key",
                                 .authority = "/ca.crt" };
    struct tls *tls = NULL;
    struct err e = { 0 };
    CHECK_EQ(tls_open(env, NULL, &config, &tls, &e), ERR_NOT_FOUND);
    CHECK_CONTAINS(e.msg, "/node.crt");
    CHECK_OK(env_write_file(env, "/node.crt", BYTES("hello"), &e), e);
    CHECK_OK(env_write_file(env, "/node.key", BYTES(""), &e), e);
    CHECK_OK(env_write_file(env, "/ca.crt", BYTES(""), &e), e);
    CHECK_EQ(tls_open(env, NULL, &config, &tls, &e), ERR_INVALID_ARGUMENT);
    CHECK_CONTAINS(e.msg, "/node.crt: no certificate");
    sim_world_close(world);
}

TEST_MAIN()
