/* Tests of a simulated cluster that makes its own certificates. A store joins with a token, and its machine stops
 * between any two steps. A gateway gets another certificate, or its certificate is revoked. */
#include "join.h"

#include "base/container.h"
#include "base/duration.h"
#include "base/pb.h"
#include "base/test.h"
#include "dispatcher/dispatcher.h"
#include "node_int.h"
#include "pd/check_proposal.h"
#include "sim_world/disk.h"
#include "sim_world/world.h"
#include "storage/engine_mem.h"
#include "tls/own_certificate.h"
#include "tls/tls.h"
#include "tls/token.h"

#define HOUR_MS (UINT64_C(3600) * 1000)

/* The linker sends arena_free() here. In all tests, an arena that ends with a private key must be wiped instead. */
void __real_arena_free(struct arena *a);
void __wrap_arena_free(struct arena *a);
void __wrap_arena_free(struct arena *a)
{
    /* Only the end of the last allocation is searched: other bytes may be left over from an earlier malloc(). */
    struct bytes mark = BYTES(" PRIVATE KEY-----\n");
    size_t len = mark.len + /* padding */ 15;
    if (a->chunks != NULL && (size_t)(a->at - (uint8_t *)a->chunks) >= len)
        CHECK(memmem(a->at - len, len, mark.data, mark.len) == NULL);
    __real_arena_free(a);
}

struct machine {
    struct sim_disk *disk;
    struct sim_world *world;
    struct config config;
    struct node_options options;
    struct tls *tls;
};

/* Adds a machine with an empty disk, and sets the config of its node. No node runs on it yet. */
static void machine_init(struct machine *m, struct sim_world *home)
{
    m->disk = sim_disk_new(1);
    m->world = sim_world_add(home, m->disk);
    config_defaults(&m->config);
    strcpy(m->config.data_dir, "/var/lib/store");
    strcpy(m->config.address, "127.0.0.1:7700");
    m->config.http.address[0] = 0;
    m->config.storage.ballast_bytes = 8 << 10;
    m->options = (struct node_options){ .env = sim_world_env(m->world),
                                        .engine = &engine_mem,
                                        .config = &m->config,
                                        .version = "test",
                                        .without_scripts = true };
}

/* Encrypts the machine's connections with the certificates in its data directory. */
static void machine_encrypt(struct machine *m)
{
    struct config *c = &m->config;
    struct tls_directory d;
    struct err e = { 0 };
    tls_directory_paths(c->data_dir, &d);
    snprintf(c->tls.ca_file, sizeof c->tls.ca_file, "%s", d.authority);
    snprintf(c->tls.cert_file, sizeof c->tls.cert_file, "%s", d.node);
    snprintf(c->tls.key_file, sizeof c->tls.key_file, "%s", d.node);
    struct tls_config tls = { .certificate = d.node,
                              .key = d.node,
                              .authority = d.authority,
                              .data_dir = c->data_dir,
                              .address = c->address };
    CHECK_OK(tls_open(m->options.env, NULL, &tls, &m->tls, &e), e);
    m->options.tls = m->tls;
}

static void machine_free(struct machine *m)
{
    tls_close(m->tls);
    sim_world_close(m->world);
    sim_disk_free(m->disk);
}

/* ---- The first store ---- */

struct first {
    struct machine machine;
    struct node *node;
    uint8_t fingerprint[TLS_FINGERPRINT_BYTES];
};

/* Starts the first store of a cluster, which also has the authority for the certificates. */
static void first_start(struct first *f, struct sim_world *home)
{
    struct machine *m = &f->machine;
    struct tls_directory d;
    struct tls_pair authority = { 0 };
    struct err e = { 0 };
    enum node_exit code;
    machine_init(m, home);
    tls_directory_paths(m->config.data_dir, &d);
    CHECK_OK(node_init(&m->options, &e), e);
    CHECK_OK(tls_directory_create(m->options.env, &d, &e), e);
    CHECK_OK(tls_directory_authority(m->options.env, &d, &authority, &e), e);
    CHECK_OK(tls_fingerprint(buf_bytes(&authority.certificate), f->fingerprint, &e), e);
    tls_pair_free(&authority);
    machine_encrypt(m);
    CHECK_OK(node_open(&m->options, &f->node, &code, &e), e);
    sim_world_run_for(home, UINT64_C(3000000000));
    CHECK(pd_is_leader(node_pd(f->node)));
}

/* Adds a join token to the cluster. `number` makes its secret unique. */
static struct tls_token make_token(struct first *f, uint8_t number)
{
    struct tls_token token = { .secret = { number } };
    struct digest hash = digest_of(bytes_from(token.secret, sizeof token.secret)), authority;
    struct err e = { 0 };
    uint64_t expires_ms;
    memcpy(token.fingerprint, f->fingerprint, sizeof token.fingerprint);
    memcpy(authority.bytes, f->fingerprint, sizeof authority.bytes);
    CHECK_OK(pd_token_add(node_pd(f->node), &hash, &authority, /* gateway */ false, HOUR_MS,
                          &expires_ms, &e),
             e);
    return token;
}

/* ---- The new store ---- */

struct joining {
    struct node_join_init init;
    bool done;
    err_t rc;
};

static void join_done(struct node_join_init *init, err_t rc)
{
    struct joining *j = container_of(init, struct joining, init);
    j->done = true;
    j->rc = rc;
}

static bool exists(struct env *env, const char *path)
{
    bool is_dir;
    uint64_t size;
    return env_stat(env, path, &is_dir, &size, NULL) == ERR_OK;
}

/* Lets a new machine join, and crashes it just before its disk effect (write, sync ...) number `stop_at`; 0: only after
 * the join. If the disk then has a store, checks that it has the certificates too. Returns the number of disk
 * effects. */
static uint64_t join_and_check(struct sim_world *home, const struct tls_token *token,
                               uint64_t stop_at)
{
    struct machine m = { 0 };
    struct err e = { 0 };
    struct tls_directory d;
    machine_init(&m, home);
    strcpy(m.config.cluster.join, "127.0.0.1:7700");
    strcpy(m.config.address, "127.0.0.1:7701");
    tls_directory_paths(m.config.data_dir, &d);
    CHECK_OK(tls_open(m.options.env, NULL,
                      &(struct tls_config){ .fingerprint = token->fingerprint }, &m.tls, &e),
             e);
    if (stop_at != 0)
        sim_disk_stop_at(m.disk, stop_at);
    struct joining j = { .init = { .options = m.options, .token = token, .done = join_done } };
    node_init_join(&j.init);
    while (!j.done && !sim_world_crashed(m.world))
        CHECK(sim_world_turn(home));
    if (stop_at == 0)
        CHECK_OK(j.rc, j.init.error);
    if (!j.done)
        node_init_join_stop(&j.init);
    uint64_t effects = sim_disk_effects(m.disk);
    tls_close(m.tls);
    m.tls = NULL;
    /* restarts the machine, and looks at its disk */
    sim_world_crash(m.world, SIM_CRASH_KEEP);
    sim_world_close(m.world);
    m.world = sim_world_add(home, m.disk);
    struct env *env = sim_world_env(m.world);
    if (exists(env, "/var/lib/store/IDENT"))
        CHECK(exists(env, d.authority) && exists(env, d.authority_key) && exists(env, d.node));
    else
        CHECK(stop_at != 0);
    machine_free(&m);
    return effects;
}

TEST(join_with_a_token_leaves_no_store_without_certificates)
{
    struct sim_world *home = sim_world_new(1, NULL);
    struct first *f = calloc(1, sizeof *f);
    first_start(f, home);
    struct tls_token token = make_token(f, 1);
    /* a join without a stop, to count its disk effects */
    uint64_t effects = join_and_check(home, &token, /* stop_at */ 0);
    /* Crashes before each effect of the second half. The first half only creates the log: the store does not exist
     * until the file IDENT is written, much later. */
    for (uint64_t i = effects / 2; i <= effects; i++) {
        token = make_token(f, (uint8_t)(1 + i));
        (void)join_and_check(home, &token, /* stop_at */ i);
    }
    node_close(f->node);
    machine_free(&f->machine);
    sim_world_close(home);
    free(f);
}

/* After a theft an administrator replaces the certificate authority: he copies first its new key, then its new
 * certificate to the store. The thief is joining between the two copies. The join must fail, and must not give him the
 * new key. */
TEST(join_that_is_under_way_gets_no_key_of_a_new_authority)
{
    struct sim_world *home = sim_world_new(1, NULL);
    struct first *f = calloc(1, sizeof *f);
    struct machine m = { 0 };
    struct tls_directory d;
    struct tls_pair new = { 0 };
    struct err e = { 0 };
    first_start(f, home);
    struct env *env = f->machine.options.env;
    struct tls_token token = make_token(f, 1);
    struct digest secret = digest_of(bytes_from(token.secret, sizeof token.secret)), key = { 0 };
    machine_init(&m, home);
    strcpy(m.config.cluster.join, "127.0.0.1:7700");
    strcpy(m.config.address, "127.0.0.1:7701");
    tls_directory_paths(m.config.data_dir, &d);
    CHECK_OK(tls_open(m.options.env, NULL, &(struct tls_config){ .fingerprint = token.fingerprint },
                      &m.tls, &e),
             e);
    CHECK_OK(tls_make_authority("new", /* now */ 0, /* days */ 30, &new, &e), e);
    struct joining j = { .init = { .options = m.options, .token = &token, .done = join_done } };
    node_init_join(&j.init);
    /* Runs until the PD leader has marked the token as used. It responds only when this mark is durable, so the key is
     * replaced before the response. */
    while (pd_token_check(node_pd(f->node), &secret, &key, /* gateway */ false, NULL) == ERR_OK)
        CHECK(sim_world_turn(home));
    CHECK_OK(env_write_file(env, d.authority_key, buf_bytes(&new.key), &e), e);
    while (!j.done)
        CHECK(sim_world_turn(home));
    /* the new machine has not got the new key */
    struct buf got = { 0 };
    if (env_read_file(m.options.env, d.authority_key, 1 << 20, &got, NULL) == ERR_OK)
        CHECK(!bytes_equal(buf_bytes(&got), buf_bytes(&new.key)));
    CHECK_EQ(j.rc, ERR_FAILED_PRECONDITION);
    buf_free(&got);
    tls_pair_free(&new);
    node_close(f->node);
    machine_free(&m);
    machine_free(&f->machine);
    sim_world_close(home);
    free(f);
}

/* ---- A gateway ---- */

struct cluster {
    struct sim_world *home;
    struct first first;
    struct machine gateway_machine;
    struct node *gateway;
};

/* Starts a node that joins with a token. `token_number`: see make_token(). */
static struct node *start_node(struct cluster *c, struct machine *m, const char *role,
                               const char *address, uint8_t token_number)
{
    struct err e = { 0 };
    enum node_exit code;
    struct node *ret;
    struct tls_token token = make_token(&c->first, token_number);
    machine_init(m, c->home);
    strcpy(m->config.role, role);
    strcpy(m->config.cluster.join, "127.0.0.1:7700");
    strcpy(m->config.address, address);
    CHECK_OK(tls_open(m->options.env, NULL,
                      &(struct tls_config){ .fingerprint = token.fingerprint }, &m->tls, &e),
             e);
    struct joining j = { .init = { .options = m->options, .token = &token, .done = join_done } };
    node_init_join(&j.init);
    while (!j.done)
        CHECK(sim_world_turn(c->home));
    CHECK_OK(j.rc, j.init.error);
    tls_close(m->tls);
    machine_encrypt(m);
    CHECK_OK(node_open(&m->options, &ret, &code, &e), e);
    sim_world_run_for(c->home, 5 * SECOND);
    return ret;
}

/* Starts a store, and a gateway that joins with a token. */
static struct cluster *cluster_new(void)
{
    struct cluster *c = calloc(1, sizeof *c);
    c->home = sim_world_new(1, NULL);
    first_start(&c->first, c->home);
    c->gateway = start_node(c, &c->gateway_machine, "gateway", "127.0.0.1:7702", /* token */ 1);
    return c;
}

static void cluster_free(struct cluster *c)
{
    node_close(c->gateway);
    node_close(c->first.node);
    machine_free(&c->gateway_machine);
    machine_free(&c->first.machine);
    sim_world_close(c->home);
    free(c);
}

/* Returns true if the PD leader answers the gateway's heartbeats. */
static bool is_connected(const struct cluster *c)
{
    return node_pd_client_heartbeat_age(c->gateway->pd_client) < 3 * SECOND;
}

/* Gives the gateway a new certificate, of the kind that `owner` has, and waits until the gateway uses it. */
static void set_certificate(const struct cluster *c, enum tls_owner owner)
{
    struct env *env = c->gateway_machine.options.env;
    struct tls_directory of_store, of_gateway;
    struct tls_pair authority = { 0 }, own = { 0 };
    struct err e = { 0 };
    tls_directory_paths(c->first.machine.config.data_dir, &of_store);
    tls_directory_paths(c->gateway_machine.config.data_dir, &of_gateway);
    CHECK_OK(tls_directory_authority(c->first.machine.options.env, &of_store, &authority, &e), e);
    CHECK_OK(tls_sign_subject(&authority,
                              &(struct tls_subject){ .owner = owner, .name = "gateway" },
                              (int64_t)(env_wall(env) / SECOND), /* days */ 30, &own, &e),
             e);
    CHECK_EQ(buf_append(&own.certificate, buf_bytes(&own.key)), ERR_OK);
    CHECK_OK(env_write_file(env, of_gateway.node, buf_bytes(&own.certificate), &e), e);
    tls_pair_free(&authority);
    tls_pair_free(&own);
    sim_world_run_for(c->home, 40 * SECOND);
}

/* Ends all connections of the store, and waits until the gateway has connected again. */
static void reconnect(const struct cluster *c)
{
    sim_world_reset_streams(c->first.machine.world);
    sim_world_run_for(c->home, 20 * SECOND);
}

/* Gateways of earlier versions have the certificate of a store, or none. They must stay connected when they get the
 * certificate of a gateway. */
TEST(gateway_may_replace_the_certificate_of_a_store)
{
    struct cluster *c = cluster_new();
    set_certificate(c, TLS_NODE);
    reconnect(c);
    CHECK(is_connected(c));
    set_certificate(c, TLS_GATEWAY);
    reconnect(c);
    CHECK(is_connected(c));
    cluster_free(c);
}

/* Writes the certificates of one or two authorities to tls/ca.crt. */
static void set_authorities(const struct machine *m, const struct buf *one, const struct buf *two)
{
    struct tls_directory d;
    struct buf both = { 0 };
    struct err e = { 0 };
    tls_directory_paths(m->config.data_dir, &d);
    CHECK_EQ(buf_append(&both, buf_bytes(one)), ERR_OK);
    if (two != NULL)
        CHECK_EQ(buf_append(&both, buf_bytes(two)), ERR_OK);
    CHECK_OK(env_write_file(m->options.env, d.authority, buf_bytes(&both), &e), e);
    buf_free(&both);
}

/* Replaces the authority in the steps of docs/guides/certificates.md, a minute apart. */
TEST(gateway_stays_when_the_authority_is_replaced)
{
    struct cluster *c = cluster_new();
    const struct machine *store = &c->first.machine, *gateway = &c->gateway_machine;
    struct env *env = store->options.env;
    struct tls_directory d;
    struct tls_pair old = { 0 }, new = { 0 };
    struct err e = { 0 };
    tls_directory_paths(store->config.data_dir, &d);
    CHECK_OK(tls_directory_authority(env, &d, &old, &e), e);
    CHECK_OK(tls_make_authority("new", (int64_t)(env_wall(env) / SECOND), /* days */ 30, &new, &e),
             e);
    /* 1. all nodes trust the new authority too */
    set_authorities(store, &old.certificate, &new.certificate);
    set_authorities(gateway, &old.certificate, &new.certificate);
    sim_world_run_for(c->home, 60 * SECOND);
    /* 2. the new authority signs from now on: the store gets the new key, and the new certificate is first in ca.crt */
    CHECK_OK(env_write_file(env, d.authority_key, buf_bytes(&new.key), &e), e);
    set_authorities(store, &new.certificate, &old.certificate);
    set_authorities(gateway, &new.certificate, &old.certificate);
    sim_world_run_for(c->home, 60 * SECOND);
    /* 3. no node trusts the old authority any more */
    set_authorities(store, &new.certificate, NULL);
    set_authorities(gateway, &new.certificate, NULL);
    sim_world_run_for(c->home, 60 * SECOND);
    CHECK(is_connected(c));
    reconnect(c);
    CHECK(is_connected(c));
    tls_pair_free(&old);
    tls_pair_free(&new);
    cluster_free(c);
}

struct renewal {
    struct net_peer_call call;
    bool done, has_certificate;
};

static void renewal_done(struct net_peer_call *call, err_t rc, struct bytes body)
{
    struct renewal *r = container_of(call, struct renewal, call);
    struct pb_field f;
    r->done = true;
    while (rc == ERR_OK && pb_next(&body, &f))
        r->has_certificate = r->has_certificate || f.number == 2 /* certificate */;
}

/* Returns true if the store renews the certificate of the gateway. */
static bool renews_certificate(const struct cluster *c, const struct node *store)
{
    struct tls_pair request = { 0 };
    struct buf body = { 0 };
    struct err e = { 0 };
    CHECK_OK(tls_make_request("", &request, &e), e);
    pb_append_bytes(&body, 1, buf_bytes(&request.certificate));
    struct renewal r = { .call = { .method = NET_RENEW_CERTIFICATE,
                                   .body = buf_bytes(&body),
                                   .deadline = env_now(c->gateway->env) + 5 * SECOND,
                                   .done = renewal_done } };
    net_peers_call(c->gateway->peers, store->node_id, &r.call);
    sim_world_run_for(c->home, 6 * SECOND);
    CHECK(r.done);
    buf_free(&body);
    tls_pair_free(&request);
    return r.has_certificate;
}

/* After a theft, the authority is replaced at once. Until the store reads the new files, it accepts certificates of the
 * old authority, so the thief may be connected. The thief must not get a certificate of the new authority. */
TEST(gateway_gets_no_certificate_of_an_authority_that_has_replaced_its_own)
{
    struct cluster *c = cluster_new();
    const struct machine *store = &c->first.machine;
    struct env *env = store->options.env;
    struct tls_directory d;
    struct tls_pair new = { 0 };
    struct err e = { 0 };
    CHECK(renews_certificate(c, c->first.node));
    tls_directory_paths(store->config.data_dir, &d);
    CHECK_OK(tls_make_authority("new", (int64_t)(env_wall(env) / SECOND), /* days */ 30, &new, &e),
             e);
    CHECK_OK(env_write_file(env, d.authority_key, buf_bytes(&new.key), &e), e);
    set_authorities(store, &new.certificate, NULL);
    CHECK(!renews_certificate(c, c->first.node));
    CHECK(is_connected(c)); /* the store has not read the new files yet */
    tls_pair_free(&new);
    cluster_free(c);
}

/* A revoked gateway asks for a new certificate at a store that is cut off from the PD leader and has missed the
 * revocation. The store must refuse. Otherwise all nodes would accept the gateway again, because a revocation covers
 * only certificates that were made before it. */
TEST(gateway_cannot_escape_its_revocation)
{
    struct cluster *c = cluster_new();
    struct machine m = { 0 };
    struct node *second = start_node(c, &m, "store", "127.0.0.1:7703", /* token */ 2);
    struct pd_revocation revocation = { .name = "127.0.0.1:7702" };
    struct err e = { 0 };
    CHECK(renews_certificate(c, c->first.node));
    /* the second store is cut off, so it misses the revocation */
    sim_world_cut_link(m.world, c->first.machine.world, /* cut */ true);
    sim_world_cut_link(c->first.machine.world, m.world, /* cut */ true);
    revocation.time_ms = env_wall(m.options.env) / 1000000;
    CHECK_OK(pd_revoke(node_pd(c->first.node), &revocation, &e), e);
    sim_world_run_for(c->home, 5 * SECOND);
    CHECK(!is_connected(c));
    CHECK(!renews_certificate(c, second));
    node_close(second);
    machine_free(&m);
    cluster_free(c);
}

/* A gateway asks for a new certificate right after its revocation, before the PD leader has closed its connection. The
 * PD leader must refuse. A revocation by name covers only certificates made up to the second of the revocation, so a
 * certificate made in the next second would be valid. */
TEST(gateway_cannot_escape_its_revocation_by_renewing_at_once)
{
    struct cluster *c = cluster_new();
    struct pd_revocation revocation = { .name = "127.0.0.1:7702" };
    struct err e = { 0 };
    /* Dated back by a second: it still covers the gateway's certificate, but would not cover one that is made now. */
    revocation.time_ms = env_wall(c->first.machine.options.env) / 1000000 - 1000;
    CHECK_OK(pd_revoke(node_pd(c->first.node), &revocation, &e), e);
    CHECK(!renews_certificate(c, c->first.node));
    cluster_free(c);
}

/* Waits until region 1 has a replica on each of three stores. */
static void wait_for_three_voters(const struct cluster *c)
{
    struct region_info info = { 0 };
    for (int i = 0; i < 100 && info.peer_count < 3; i++) {
        sim_world_run_for(c->home, 5 * SECOND);
        CHECK_EQ(region_info(node_regions(c->first.node), REGION_SYSTEM, &info), ERR_OK);
    }
    sim_world_run_for(c->home, 30 * SECOND); /* the new replicas become voters */
    CHECK_EQ(region_info(node_regions(c->first.node), REGION_SYSTEM, &info), ERR_OK);
    CHECK(info.peer_count == 3 && info.peers[0].voter && info.peers[1].voter &&
          info.peers[2].voter);
}

/* A store whose disk hangs still forwards the requests of its clients, and other stores do not check these again. So it
 * must go on receiving users and revocations, although the PD leader has to treat it as down. */
TEST(store_whose_disk_hangs_receives_revocations)
{
    struct cluster *c = cluster_new();
    struct machine two = { 0 }, three = { 0 };
    struct node *second = start_node(c, &two, "store", "127.0.0.1:7703", /* token */ 2),
                *third = start_node(c, &three, "store", "127.0.0.1:7704", /* token */ 3);
    struct pd *pd = node_pd(c->first.node);
    struct pd_view view;
    struct err e = { 0 };
    wait_for_three_voters(c);
    sim_world_stall_lane(two.world, ENV_LANE_LOG, 60 * SECOND);
    /* a first revocation, only to give the second store a write that hangs */
    CHECK_OK(pd_revoke(pd, &(struct pd_revocation){ .name = "anna" }, &e), e);
    sim_world_run_for(c->home, 40 * SECOND);
    CHECK(second->disk_hangs);
    CHECK_OK(pd_revoke(pd, &(struct pd_revocation){ .name = "bob" }, &e), e);
    sim_world_run_for(c->home, 2 * SECOND);
    CHECK_EQ(node_pd_client_metadata(second->pd_client)->revoked.count, 2);
    CHECK_OK(pd_get_view(pd, &view, &e), e);
    CHECK_STR(pd_check_find_store(&view, second->node_id)->state, "down");
    sim_world_run_for(c->home, 30 * SECOND);
    CHECK_OK(pd_get_view(pd, &view, &e), e);
    CHECK_STR(pd_check_find_store(&view, second->node_id)->state, "up");
    node_close(second);
    node_close(third);
    machine_free(&two);
    machine_free(&three);
    cluster_free(c);
}

static void cut_off(const struct machine *one, const struct machine *other)
{
    sim_world_cut_link(one->world, other->world, /* cut */ true);
    sim_world_cut_link(other->world, one->world, /* cut */ true);
}

/* A PD leader that is cut off from the other stores notices that only after seconds. Meanwhile the others elect a new
 * PD leader, which may revoke a certificate. The former PD leader must not renew that certificate. */
TEST(gateway_cannot_escape_its_revocation_through_a_former_pd_leader)
{
    struct cluster *c = cluster_new();
    struct machine two = { 0 }, three = { 0 };
    struct node *second = start_node(c, &two, "store", "127.0.0.1:7703", /* token */ 2),
                *third = start_node(c, &three, "store", "127.0.0.1:7704", /* token */ 3);
    struct pd_revocation revocation = { .name = "127.0.0.1:7702" };
    struct err e = { 0 };
    wait_for_three_voters(c);
    CHECK(renews_certificate(c, c->first.node));
    /* the other two stores elect a new PD leader, which revokes the certificate */
    cut_off(&c->first.machine, &two);
    cut_off(&c->first.machine, &three);
    while (!pd_is_leader(node_pd(second)) && !pd_is_leader(node_pd(third)))
        sim_world_run_for(c->home, SECOND / 10);
    revocation.time_ms = env_wall(two.options.env) / 1000000;
    CHECK_OK(pd_revoke(node_pd(pd_is_leader(node_pd(second)) ? second : third), &revocation, &e),
             e);
    sim_world_run_for(c->home, SECOND);
    /* the first store still takes itself for the PD leader */
    CHECK(pd_is_leader(node_pd(c->first.node)));
    CHECK(!renews_certificate(c, c->first.node));
    node_close(second);
    node_close(third);
    machine_free(&two);
    machine_free(&three);
    cluster_free(c);
}

static void search_done(struct node_join *join, err_t rc)
{
    *(err_t *)join->user = rc;
    buf_free(&join->stores);
    buf_free(&join->certificate);
    tls_pair_free(&join->authority);
}

/* Runs a search for the cluster on the machine `m`, and returns its result. */
static err_t search(const struct cluster *c, const struct machine *m, struct node_join join)
{
    err_t rc = ERR_UNDETERMINED;
    join.done = search_done;
    join.user = &rc;
    node_join_start(m->options.env, &join);
    sim_world_run_for(c->home, 5 * SECOND);
    return rc;
}

/* A store that searches for its cluster must not take the list of stores from a gateway. The list says how many times
 * each store has started, and a stolen gateway could report higher numbers. The searching store would then refuse the
 * real stores as outdated copies, and they would stop. */
TEST(gateway_is_not_asked_for_the_list_of_stores)
{
    struct cluster *c = cluster_new();
    struct node_join join = { .addresses = "127.0.0.1:7702", .store_id = c->first.node->node_id };
    CHECK_EQ(search(c, &c->first.machine, join), ERR_PERMISSION_DENIED);
    join.addresses = "127.0.0.1:7702,127.0.0.1:7700";
    CHECK_EQ(search(c, &c->first.machine, join), ERR_OK);
    cluster_free(c);
}

/* A used token must still accept the same request, because a joining node repeats it if the response is lost. But only
 * for a minute: each repetition gets a new certificate, so a node could otherwise escape a revocation at any time. */
TEST(used_token_allows_only_the_same_request_and_only_for_a_minute)
{
    struct cluster *c = cluster_new();
    const struct machine *m = &c->gateway_machine;
    struct tls_token token = make_token(&c->first, 2);
    struct node_join join = {
        .addresses = "127.0.0.1:7700", .token = &token, .name = "127.0.0.1:7703", .gateway = true
    };
    struct err e = { 0 };
    CHECK_OK(tls_make_request("", &join.request, &e), e);
    struct node_join as_store = join, renamed = join;
    as_store.gateway = false;
    renamed.name = "127.0.0.1:7704";
    CHECK_EQ(search(c, m, join), ERR_OK);
    CHECK_EQ(search(c, m, renamed), ERR_PERMISSION_DENIED);
    CHECK_EQ(search(c, m, as_store), ERR_PERMISSION_DENIED);
    sim_world_run_for(c->home, 30 * SECOND);
    CHECK_EQ(search(c, m, join), ERR_OK);
    sim_world_run_for(c->home, 15 * SECOND);
    CHECK_EQ(search(c, m, join), ERR_PERMISSION_DENIED);
    tls_pair_free(&join.request);
    cluster_free(c);
}

static void request_done(struct node_cluster_request *request)
{
    (void)request; /* the tests read the result after sim_world_run_for() */
}

/* A gateway whose address changes keeps the old name in its certificate. Revoking the new address does not cut off the
 * gateway, and the result must say so. */
TEST(gateway_that_has_moved_is_revoked_by_its_old_name)
{
    struct cluster *c = cluster_new();
    struct node_cluster_request request = { .done = request_done };
    struct value arguments = { 0 };
    set_certificate(c, TLS_GATEWAY); /* with the name "gateway" */
    reconnect(c);
    /* revoking the address has no effect, and the note has the name in the certificate */
    value_put_map(&arguments);
    value_put_text(value_set(&arguments, "name"), "127.0.0.1:7702");
    node_cluster_run(c->first.node, "cert.revoke", &arguments, &request);
    sim_world_run_for(c->home, 5 * SECOND);
    CHECK_OK(request.rc, request.error);
    struct bytes note = value_get_bytes(request.result, "note", BYTES(""));
    CHECK(memmem(note.data, note.len, "\"gateway\"", 9) != NULL);
    CHECK(is_connected(c));
    value_free(request.result);
    /* revoking that name cuts off the gateway */
    value_put_text(value_set(&arguments, "name"), "gateway");
    node_cluster_run(c->first.node, "cert.revoke", &arguments, &request);
    sim_world_run_for(c->home, 5 * SECOND);
    CHECK_OK(request.rc, request.error);
    CHECK(!is_connected(c));
    value_free(request.result);
    value_put_nil(&arguments);
    cluster_free(c);
}

TEST(certificate_of_a_store_behind_a_broken_link_is_not_revoked)
{
    struct cluster *c = cluster_new();
    struct node_cluster_request request = { .done = request_done };
    struct value arguments = { 0 };
    struct machine *m = calloc(2, sizeof *m);
    struct node *near = start_node(c, &m[0], "store", "127.0.0.1:7703", /* token */ 2);
    struct node *far = start_node(c, &m[1], "store", "127.0.0.1:7704", /* token */ 3);
    char serial[PD_REVOKED_SERIAL + 1];
    sim_world_cut_link(m[1].world, c->first.machine.world, true);
    sim_world_reset_streams(m[1].world);
    sim_world_run_for(c->home, 20 * SECOND);
    CHECK(pd_is_leader(node_pd(c->first.node)));
    tls_own_serial(m[1].tls, serial);
    value_put_map(&arguments);
    value_put_text(value_set(&arguments, "serial"), serial);
    node_cluster_run(c->first.node, "cert.revoke", &arguments, &request);
    sim_world_run_for(c->home, 5 * SECOND);
    CHECK_EQ(request.rc, ERR_FAILED_PRECONDITION);
    CHECK_CONTAINS(request.error.msg, "uses that certificate");
    value_put_nil(&arguments);
    node_close(near);
    node_close(far);
    machine_free(&m[0]);
    machine_free(&m[1]);
    free(m);
    cluster_free(c);
}

/* A certificate has only the first 64 bytes of a node's address. In Kubernetes addresses are often longer. */
TEST(long_address_revokes_the_certificate_that_has_its_beginning)
{
    static const char address[] =
        "flotilla-2.flotilla.my-production-namespace.svc.cluster.local:7700";
    struct cluster *c = cluster_new();
    struct node_cluster_request request = { .done = request_done };
    struct value arguments = { 0 };
    value_put_map(&arguments);
    value_put_text(value_set(&arguments, "name"), address);
    node_cluster_run(c->first.node, "cert.revoke", &arguments, &request);
    sim_world_run_for(c->home, 5 * SECOND);
    CHECK_OK(request.rc, request.error);
    CHECK_BYTES(value_get_bytes(request.result, "certificates", BYTES("")),
                bytes_from(address, 64));
    value_free(request.result);
    value_put_nil(&arguments);
    cluster_free(c);
}

TEST_MAIN()
