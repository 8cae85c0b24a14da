/* Limits of failed logins. Clients without a certificate log in over TLS to a complete node. */
#include <stdio.h>
#include <stdlib.h>

#include "audit.h"
#include "base/container.h"
#include "base/duration.h"
#include "base/password.h"
#include "base/pb.h"
#include "base/test.h"
#include "dispatcher/dispatcher.h"
#include "net/ask.h"
#include "net/frame.h"
#include "net/status.h"
#include "node_int.h"
#include "sim_world/disk.h"
#include "sim_world/world.h"
#include "storage/engine_mem.h"
#include "tls/certificate.h"
#include "tls/tls.h"

enum { MACHINES = 3, CONNECTIONS = 20 /* limits.connections_max */ };

/* The machine of a client. */
struct machine {
    struct sim_world *world;
    struct tls *tls;
    struct net_ask ask;
    struct buf body;
    bool answered;
    err_t rc;
};

struct fixture {
    struct sim_disk *disk;
    struct sim_world *world;
    struct config config;
    struct node_options options;
    struct tls *tls;
    struct node *node;
    struct machine machines[MACHINES];
    struct node_cluster_request request;
    bool done;
};

/* ---- The node ------------------------------------------------------------------------------ */

static void command_done(struct node_cluster_request *request)
{
    container_of(request, struct fixture, request)->done = true;
    value_free(request->result);
}

/* Creates a user and then sets the password, as the console does. */
static void add_user(struct fixture *f, const char *name, const char *password)
{
    struct value arguments = { 0 };
    char hash[PASSWORD_HASH_SIZE + 1];
    CHECK_EQ(password_make_hash(BYTES(password), hash), ERR_OK);
    value_put_map(&arguments);
    value_put_text(value_set(&arguments, "name"), name);
    for (int i = 0; i < 2; i++) {
        f->done = false;
        f->request = (struct node_cluster_request){ .done = command_done };
        node_cluster_run(f->node, i == 0 ? "user.create" : "user.password", &arguments,
                         &f->request);
        while (!f->done)
            CHECK(sim_world_turn(f->world));
        CHECK_EQ(f->request.rc, ERR_OK);
        value_put_text(value_set(&arguments, NODE_AUDIT_HASH_ARG), hash); /* for user.password */
    }
    value_put_nil(&arguments);
    /* the node receives the user with its next heartbeat */
    sim_world_run_for(f->world, 2 * SECOND);
}

static void write_file(struct env *env, const char *path, const struct buf *text)
{
    struct err e = { 0 };
    CHECK_OK(env_write_file(env, path, buf_bytes(text), &e), e);
}

/* Makes certificates for the node. The clients' machines have none, and know only the fingerprint of the authority. */
static void set_up_tls(struct fixture *f)
{
    struct env *env = sim_world_env(f->world);
    int64_t now = (int64_t)(env_wall(env) / SECOND);
    struct tls_pair authority, own;
    struct err e = { 0 };
    uint8_t fingerprint[TLS_FINGERPRINT_BYTES];
    struct config *c = &f->config;
    strcpy(c->tls.cert_file, "/certs/node.crt");
    strcpy(c->tls.key_file, "/certs/node.key");
    strcpy(c->tls.ca_file, "/certs/ca.crt");
    CHECK_OK(env_mkdir(env, "/certs", &e), e);
    CHECK_OK(tls_make_authority("test", now, /* days */ 30, &authority, &e), e);
    CHECK_OK(tls_sign_subject(&authority,
                              &(struct tls_subject){ .owner = TLS_NODE, .name = "node" }, now,
                              /* days */ 30, &own, &e),
             e);
    CHECK_OK(tls_fingerprint(buf_bytes(&authority.certificate), fingerprint, &e), e);
    write_file(env, c->tls.cert_file, &own.certificate);
    write_file(env, c->tls.key_file, &own.key);
    write_file(env, c->tls.ca_file, &authority.certificate);
    struct tls_config config = { .certificate = c->tls.cert_file,
                                 .key = c->tls.key_file,
                                 .authority = c->tls.ca_file };
    CHECK_OK(tls_open(env, NULL, &config, &f->tls, &e), e);
    for (unsigned i = 0; i < MACHINES; i++) {
        struct machine *m = &f->machines[i];
        m->world = sim_world_add(f->world, NULL);
        struct tls_config pinned = { .fingerprint = fingerprint };
        CHECK_OK(tls_open(sim_world_env(m->world), NULL, &pinned, &m->tls, &e), e);
    }
    tls_pair_free(&authority);
    tls_pair_free(&own);
}

static struct fixture *fixture_new(void)
{
    struct fixture *f = calloc(1, sizeof *f);
    struct err e = { 0 };
    enum node_exit code;
    f->disk = sim_disk_new(1);
    f->world = sim_world_new(1, f->disk);
    config_defaults(&f->config);
    strcpy(f->config.data_dir, "/store");
    strcpy(f->config.address, "127.0.0.1:7700");
    f->config.http.address[0] = 0;
    f->config.storage.ballast_bytes = 8 << 10;
    f->config.limits.connections_max = CONNECTIONS;
    set_up_tls(f);
    f->options = (struct node_options){ .env = sim_world_env(f->world),
                                        .engine = &engine_mem,
                                        .config = &f->config,
                                        .version = "test",
                                        .tls = f->tls,
                                        .without_scripts = true };
    CHECK_OK(node_init(&f->options, &e), e);
    CHECK_OK(node_open(&f->options, &f->node, &code, &e), e);
    for (int i = 0; i < 100 && !pd_is_leader(node_pd(f->node)); i++)
        sim_world_run_for(f->world, SECOND / 10);
    sim_world_run_for(f->world, 2 * SECOND);
    return f;
}

static void fixture_free(struct fixture *f)
{
    sim_world_run_for(f->world, SECOND); /* connections end */
    node_close(f->node);
    for (unsigned i = 0; i < MACHINES; i++) {
        tls_close(f->machines[i].tls);
        buf_free(&f->machines[i].body);
    }
    tls_close(f->tls);
    for (unsigned i = 0; i < MACHINES; i++)
        sim_world_close(f->machines[i].world);
    sim_world_close(f->world);
    sim_disk_free(f->disk);
    free(f);
}

/* ---- Logins -------------------------------------------------------------------------------- */

static void login_done(struct net_ask *ask, err_t rc, struct bytes body)
{
    struct machine *m = container_of(ask, struct machine, ask);
    struct net_status status;
    struct pb_field f;
    CHECK_OK(rc, ask->error);
    CHECK(pb_next(&body, &f) && f.number == 1);
    CHECK_EQ(net_status_read(f.bytes, &status), ERR_OK);
    m->answered = true;
    m->rc = status.code;
}

static void begin_login(struct machine *m, const char *name, const char *password)
{
    buf_clear(&m->body);
    pb_append_bytes(&m->body, 1, BYTES(name));
    pb_append_bytes(&m->body, 2, BYTES(password));
    m->answered = false;
    m->ask = (struct net_ask){ .address = "127.0.0.1:7700",
                               .method = NET_LOGIN,
                               .body = buf_bytes(&m->body),
                               .timeout_ns = 60 * SECOND,
                               .done = login_done };
    net_ask(sim_world_env(m->world), &m->ask);
}

static err_t log_in(struct machine *m, const char *name, const char *password)
{
    begin_login(m, name, password);
    while (!m->answered)
        CHECK(sim_world_turn(m->world));
    return m->rc;
}

/* Logs in with a wrong password. Each `number` gives a different password, because a repeated wrong password counts as
 * only one failure. */
static err_t guess(struct machine *m, const char *name, unsigned number)
{
    char password[20];
    snprintf(password, sizeof password, "wrong %u", number);
    return log_in(m, name, password);
}

/* A stranger guesses a user's password. After too many failures the node must refuse even the right password from him,
 * so that further attempts tell him nothing. A program at another address that has logged in before must still get
 * in. */
TEST(login_limits_hold_where_the_password_is_known)
{
    struct fixture *f = fixture_new();
    struct machine *program = &f->machines[0], *stranger = &f->machines[1],
                   *other = &f->machines[2];
    /* IPv4 addresses as a node that listens on [::] sees them */
    sim_world_set_host(program->world, "[::ffff:10.0.0.1]");
    sim_world_set_host(stranger->world, "[::ffff:10.0.0.2]");
    sim_world_set_host(other->world, "[::ffff:10.0.0.3]");
    add_user(f, "anna", "right");
    CHECK_EQ(log_in(program, "anna", "right"), ERR_OK);
    CHECK_EQ(log_in(stranger, "anna", "wrong"), ERR_PERMISSION_DENIED);
    /* The stranger guesses until the limit of the user, 10 failures, is reached. */
    err_t rc = ERR_PERMISSION_DENIED;
    unsigned tries = 0;
    for (; rc == ERR_PERMISSION_DENIED && tries < 20; tries++)
        rc = guess(stranger, "anna", tries);
    CHECK_EQ(rc, ERR_RESOURCE_EXHAUSTED);
    CHECK(tries <= 11);
    CHECK_EQ(log_in(stranger, "anna", "right"), ERR_RESOURCE_EXHAUSTED);
    CHECK_EQ(log_in(program, "anna", "right"), ERR_OK); /* the stranger has not locked it out */
    /* Wrong passwords from the program's own address do lock the program out: the limit of an address is 30. */
    for (unsigned i = 0; i < 40; i++)
        CHECK_EQ(guess(program, "anna", 100 + i), ERR_RESOURCE_EXHAUSTED);
    CHECK_EQ(log_in(program, "anna", "right"), ERR_RESOURCE_EXHAUSTED);
    /* Another user at another address is not affected. */
    CHECK_EQ(log_in(other, "nobody", "x"), ERR_PERMISSION_DENIED);
    fixture_free(f);
}

/* A wrong password is a failure even if the client closes the connection before the password is checked. */
TEST(login_that_is_given_up_counts)
{
    struct fixture *f = fixture_new();
    struct machine *stranger = &f->machines[1];
    char password[20];
    add_user(f, "anna", "right");
    /* A password check takes 0.1 s, so the client can close before the check ends. The 14 failures are more than the 10
     * that a user may have. */
    sim_world_set_lane_time(f->world, ENV_LANE_BULK, SECOND / 10, SECOND / 10);
    for (unsigned i = 0; i < 14; i++) {
        snprintf(password, sizeof password, "wrong %u", i);
        begin_login(stranger, "anna", password);
        sim_world_run_for(f->world, SECOND / 50); /* the node receives the request */
        CHECK(!stranger->answered);
        net_ask_cancel(&stranger->ask);
    }
    sim_world_run_for(f->world, 2 * SECOND);
    CHECK_EQ(log_in(stranger, "anna", "wrong"), ERR_RESOURCE_EXHAUSTED);
    fixture_free(f);
}

/* After a change of a password, many programs may still log in with the old one at the same moment. They count as one
 * failure, so that they do not lock out the programs that have the new password. */
TEST(login_with_the_same_wrong_password_counts_once)
{
    enum { PROGRAMS = 14 }; /* more than the 10 failures that a user may have */
    struct fixture *f = fixture_new();
    struct machine programs[PROGRAMS] = { 0 };
    add_user(f, "anna", "right");
    /* a check takes 0.1 s, so all logins arrive before the first check ends */
    sim_world_set_lane_time(f->world, ENV_LANE_BULK, SECOND / 10, SECOND / 10);
    for (unsigned i = 0; i < PROGRAMS; i++) {
        programs[i].world = f->machines[1].world;
        begin_login(&programs[i], "anna", "old");
    }
    for (unsigned i = 0; i < PROGRAMS; i++) {
        while (!programs[i].answered)
            CHECK(sim_world_turn(f->world));
        CHECK_EQ(programs[i].rc, ERR_PERMISSION_DENIED);
        buf_free(&programs[i].body);
    }
    CHECK_EQ(log_in(&f->machines[2], "anna", "right"), ERR_OK);
    fixture_free(f);
}

/* ---- Connections that do not log in ---------------------------------------------------------- */

/* A TLS connection without a certificate that never logs in. It sends a hello, and the first byte of another frame. */
struct squatter {
    struct env_connect connect;
    struct env_stream *stream;
    struct env_write write;
    uint8_t room[512];
};

static struct env_room squatter_room(void *user, size_t suggested)
{
    struct squatter *s = user;
    (void)suggested;
    return (struct env_room){ s->room, sizeof s->room };
}

static void ignore_read(void *user, size_t len, err_t rc)
{
    (void)user, (void)len, (void)rc;
}

static void ignore_close(void *user)
{
    (void)user;
}

static void ignore_write(struct env_write *write, err_t rc)
{
    (void)write, (void)rc;
}

static void squatter_connected(struct env_connect *connect, err_t rc, struct env_stream *stream)
{
    static const struct env_stream_ops ops = { squatter_room, ignore_read, ignore_close };
    struct squatter *s = container_of(connect, struct squatter, connect);
    struct net_frame hello = { .kind = NET_FRAME_REQUEST,
                               .method = NET_HELLO,
                               .body = BYTES("\x08\x01\x10\x01") }; /* min, max version: 1 */
    struct buf frame = { 0 };
    CHECK_EQ(rc, ERR_OK);
    CHECK_EQ(net_frame_append(&frame, &hello), ERR_OK);
    s->stream = stream;
    s->write.done = ignore_write;
    env_stream_start(stream, &ops, s);
    env_stream_write(stream, (struct bytes[]){ buf_bytes(&frame), BYTES("\x40") }, 2, &s->write);
    buf_free(&frame); /* an encrypted stream has copied it */
}

/* Strangers open as many connections as limits.connections_max allows, and never log in. A real client must still be
 * able to log in. Anybody can open such connections, and keep them from being idle by sending single bytes. */
TEST(strangers_cannot_take_all_places_of_clients)
{
    struct fixture *f = fixture_new();
    struct squatter squatters[CONNECTIONS] = { 0 };
    struct err e = { 0 };
    add_user(f, "anna", "right");
    for (struct squatter *s = squatters; s < squatters + CONNECTIONS; s++) {
        s->connect.done = squatter_connected;
        CHECK_OK(
            env_connect(sim_world_env(f->machines[1].world), "127.0.0.1:7700", &s->connect, &e), e);
    }
    sim_world_run_for(f->world, SECOND / 4);
    CHECK_EQ(log_in(&f->machines[0], "anna", "right"), ERR_OK);
    for (struct squatter *s = squatters; s < squatters + CONNECTIONS; s++)
        env_stream_close(s->stream);
    fixture_free(f);
}

TEST_MAIN()
