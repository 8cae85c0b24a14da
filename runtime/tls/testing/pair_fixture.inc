/* For tests: two simulated machines, each with its own certificate, send each other a message over TLS. */
#include "base/container.h"
#include "base/test.h"
#include "sim_world/world.h"
#include "tls/certificate.h"
#include "tls/tls.h"

/* ---- Files ---- */

static struct tls_pair authority;

static int64_t wall_seconds(struct env *env)
{
    return (int64_t)(env_wall(env) / UINT64_C(1000000000));
}

static void write_file(struct env *env, const char *dir, const char *name, const struct buf *text)
{
    char path[300];
    struct err e = { 0 };
    snprintf(path, sizeof path, "%s/%s", dir, name);
    CHECK_OK(env_write_file(env, path, buf_bytes(text), &e), e);
}

/* Makes the certificate files of a node or user, and encrypts the connections of `env` with them. `signer` signs the
 * certificate. The trusted authority (ca.crt) is always the global `authority`. `now`: when the certificate is made. */
static struct tls *open_as(struct env *env, struct logger *log, const char *dir,
                           const struct tls_pair *signer, enum tls_owner owner, int64_t now)
{
    struct tls_pair own;
    struct tls *tls = NULL;
    struct err e = { 0 };
    char paths[3][300];
    static const char *const names[] = { "node.crt", "node.key", "ca.crt" };
    for (unsigned i = 0; i < 3; i++)
        snprintf(paths[i], sizeof paths[i], "%s/%s", dir, names[i]);
    CHECK_OK(tls_sign_subject(signer, &(struct tls_subject){ .owner = owner, .name = "test" }, now,
                              /* days */ 30, &own, &e),
             e);
    write_file(env, dir, names[0], &own.certificate);
    write_file(env, dir, names[1], &own.key);
    write_file(env, dir, names[2], &authority.certificate);
    tls_pair_free(&own);
    struct tls_config config = { .certificate = paths[0], .key = paths[1], .authority = paths[2] };
    CHECK_OK(tls_open(env, log, &config, &tls, &e), e);
    return tls;
}

/* Replaces `authority` with a new one. */
static void make_authority(struct env *env)
{
    struct err e = { 0 };
    tls_pair_free(&authority);
    CHECK_OK(tls_make_authority("test", wall_seconds(env), /* days */ 30, &authority, &e), e);
}

/* ---- Two machines with certificates of their own ---- */

/* A machine that sends one message and keeps what it reads. */
struct end {
    struct sim_world *world;
    struct env *env;
    struct logger *log;
    struct tls *tls;
    struct env_stream *stream;
    struct env_write write;
    struct env_peer peer; /* as seen at the last read */
    uint8_t room[64];
    char got[64], logged[2000];
    err_t end_rc; /* why the stream has ended, from its last `read` */
    bool closed;
};

struct pair {
    struct end client, server;
    struct end second; /* the server's side of a second connection */
    struct env_listener *listener;
    struct env_connect connect;
    bool connected; /* the attempt to connect has ended, with `connect_rc` */
    err_t connect_rc;
};

/* Appends as much text as there is room for. */
static void append(char *to, size_t size, const void *text, size_t len)
{
    size_t used = strlen(to), room = size - used - 1;
    memcpy(to + used, text, len < room ? len : room);
    to[used + (len < room ? len : room)] = '\0';
}

static struct env_room end_room(void *user, size_t suggested)
{
    (void)suggested;
    struct end *x = user;
    return (struct env_room){ x->room, sizeof x->room - 1 };
}

/* Keeps the received text. Closes the stream after an error other than ERR_CLOSED. */
static void keep_received(void *user, size_t len, err_t rc)
{
    struct end *x = user;
    if (len == 0)
        x->end_rc = rc;
    else
        append(x->got, sizeof x->got, x->room, len);
    env_stream_peer(x->stream, &x->peer);
    memset(x->room, 0, sizeof x->room);
    if (len == 0 && rc != ERR_CLOSED)
        env_stream_close(x->stream);
}

static void end_closed(void *user)
{
    ((struct end *)user)->closed = true;
}

static void ignore_write(struct env_write *write, err_t rc)
{
    (void)write, (void)rc;
}

/* Starts to read from the stream, and sends a text. */
static void send_text(struct end *x, struct env_stream *stream, const char *text)
{
    static const struct env_stream_ops ops = { end_room, keep_received, end_closed };
    struct bytes b = BYTES(text);
    x->stream = stream;
    x->write.done = ignore_write;
    env_stream_start(stream, &ops, x);
    env_stream_write(stream, &b, 1, &x->write);
}

static void accepted(void *user, struct env_stream *stream)
{
    struct pair *p = user;
    send_text(p->server.stream == NULL ? &p->server : &p->second, stream, "from the server");
}

static void connected(struct env_connect *connect, err_t rc, struct env_stream *stream)
{
    struct pair *p = container_of(connect, struct pair, connect);
    p->connected = true;
    p->connect_rc = rc;
    if (rc == ERR_OK)
        send_text(&p->client, stream, "from the client");
}

static uint64_t no_time(void *user)
{
    (void)user;
    return 0;
}

static void keep_line(void *user, struct bytes line)
{
    struct end *x = user;
    append(x->logged, sizeof x->logged, line.data, line.len);
}

static void add_machine(struct end *x, struct sim_world *world)
{
    struct err e = { 0 };
    struct logger_config log = { .wall = no_time, .write = keep_line, .user = x };
    x->world = world;
    x->env = sim_world_env(world);
    x->log = logger_new(&log);
    CHECK_OK(env_mkdir(x->env, "/test", &e), e);
}

/* Makes two machines that do not encrypt yet, and a new `authority`. */
static struct pair *pair_new(void)
{
    struct pair *p = calloc(1, sizeof *p);
    add_machine(&p->client, sim_world_new(1, NULL));
    add_machine(&p->server, sim_world_add(p->client.world, NULL));
    p->connect.done = connected;
    make_authority(p->client.env);
    return p;
}

/* Makes the certificate of a machine, and encrypts its connections with it. */
static void open_tls(struct end *x, const struct tls_pair *signer, enum tls_owner owner,
                     int64_t now)
{
    x->tls = open_as(x->env, x->log, "/test", signer, owner, now);
}

/* Connects the client to the server, and runs both for two seconds. Each sends the other a message. */
static void exchange_messages(struct pair *p)
{
    struct err e = { 0 };
    CHECK_OK(env_listen(p->server.env, "127.0.0.1:7700", accepted, p, &p->listener, &e), e);
    CHECK_OK(env_connect(p->client.env, env_listener_address(p->listener), &p->connect, &e), e);
    (void)sim_world_run_for(p->client.world, UINT64_C(2000000000));
    CHECK(p->connected);
}

static void pair_free(struct pair *p)
{
    env_listener_close(p->listener);
    struct end *const both[] = { &p->client, &p->server };
    for (unsigned i = 0; i < 2; i++)
        if (both[i]->stream != NULL && !both[i]->closed)
            env_stream_close(both[i]->stream);
    if (p->second.stream != NULL)
        env_stream_close(p->second.stream);
    (void)sim_world_run_for(p->client.world, UINT64_C(1000000000));
    for (unsigned i = 0; i < 2; i++) {
        CHECK_EQ(both[i]->closed, both[i]->stream != NULL);
        tls_close(both[i]->tls);
        logger_free(both[i]->log);
    }
    sim_world_close(p->server.world);
    sim_world_close(p->client.world);
    free(p);
}
