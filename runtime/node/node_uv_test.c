/* A whole node on libuv and engine_mem, with real threads, for the thread sanitizer. (RocksDB is left out, because its
 * library is built without the sanitizer.) Several client threads write, read, scan and request timestamps, and
 * another thread requests the pages of the web server. */
#include "node/node.h"

#include <netinet/in.h>
#include <pthread.h>
#include <stdatomic.h>
#include <sys/socket.h>
#include <unistd.h>

#include "base/container.h"
#include "base/test.h"
#include "flotilla/client.h"
#include "storage/engine_mem.h"
#include "uv/world.h"

enum { CLIENTS = 4, ROUNDS = 300 };
enum { DEFAULT_NAMESPACE = 1 }; /* the id of the namespace "default" */

struct fixture {
    struct world *world;
    struct env *env;
    struct node *node;
    char address[CONFIG_ADDRESS_MAX];
    struct env_job end; /* posted by the last client when it has finished */
    atomic_int running; /* clients that have not finished */
    enum node_exit code;
    bool stopped;
};

struct client {
    struct fixture *fixture;
    pthread_t thread;
    unsigned id;
    uint32_t ns;
    char failure[300];
};

/* Writes a raw key and reads it back, writes a versioned key, and requests timestamps. Every tenth round also scans.
 * Returns false, with an error in `e`, if something fails or is wrong. */
static bool run_round(struct client *c, struct flotilla *db, unsigned i, struct flotilla_error *e)
{
    char key[32];
    uint64_t version, stamp;
    struct flotilla_value v = { 0 };
    struct flotilla_scan *scan;
    struct flotilla_row row;
    snprintf(key, sizeof key, "%u/%03u", c->id, i);
    if (flotilla_raw_put(db, DEFAULT_NAMESPACE, FLOTILLA_TEXT(key), FLOTILLA_TEXT(key), e) !=
            FLOTILLA_OK ||
        flotilla_get(db, DEFAULT_NAMESPACE, FLOTILLA_TEXT(key), &v, e) != FLOTILLA_OK)
        return false;
    bool same = v.found && v.len == strlen(key) && memcmp(v.data, key, v.len) == 0;
    flotilla_value_free(&v);
    if (!same) {
        snprintf(e->message, sizeof e->message, "%s reads back wrong", key);
        return false;
    }
    if (flotilla_cas_put(db, DEFAULT_NAMESPACE, FLOTILLA_TEXT(key), /* expected */ 0,
                         FLOTILLA_TEXT("1"), &version, NULL, e) != FLOTILLA_OK ||
        flotilla_get_tso(db, /* count */ 3, &stamp, e) != FLOTILLA_OK)
        return false;
    if (i % 10 != 0)
        return true;
    unsigned rows = 0;
    if (flotilla_scan(db, DEFAULT_NAMESPACE, NULL, &scan, e) != FLOTILLA_OK)
        return false;
    while (flotilla_scan_next(scan, &row, e))
        rows++;
    flotilla_scan_close(scan);
    if (rows <= i) /* this client alone has written i + 1 keys */
        snprintf(e->message, sizeof e->message, "a scan has %u rows alone", rows);
    return rows > i;
}

/* Creates a namespace, writes a key to it, and checks that the default namespace does not have this key. Also checks
 * that an existing name, a malformed name and an unknown mode are refused. All clients do this at the same time. */
static bool use_namespace(struct client *c, struct flotilla *db, struct flotilla_error *e)
{
    char name[16];
    struct flotilla_value in_own = { 0 }, in_default = { 0 };
    snprintf(name, sizeof name, "space-%u", c->id);
    if (flotilla_namespace_create(db, name, "strong", &c->ns, e) != FLOTILLA_OK ||
        flotilla_raw_put(db, c->ns, FLOTILLA_TEXT("only-here"), FLOTILLA_TEXT(name), e) !=
            FLOTILLA_OK ||
        flotilla_get(db, c->ns, FLOTILLA_TEXT("only-here"), &in_own, e) != FLOTILLA_OK ||
        flotilla_get(db, DEFAULT_NAMESPACE, FLOTILLA_TEXT("only-here"), &in_default, e) !=
            FLOTILLA_OK)
        return false;
    bool good = in_own.found && in_own.len == strlen(name) &&
                memcmp(in_own.data, name, in_own.len) == 0 && !in_default.found;
    flotilla_value_free(&in_own);
    flotilla_value_free(&in_default);
    if (good && flotilla_namespace_create(db, name, NULL, NULL, e) != FLOTILLA_ALREADY_EXISTS)
        good = false;
    if (good &&
        flotilla_namespace_create(db, "No Name", NULL, NULL, e) != FLOTILLA_INVALID_ARGUMENT)
        good = false;
    if (good &&
        flotilla_namespace_create(db, "ev", "possible", NULL, e) != FLOTILLA_INVALID_ARGUMENT)
        good = false;
    if (!good)
        snprintf(e->message, sizeof e->message, "namespace %s is not what it should be", name);
    return good;
}

/* The thread of a client. The last client to finish stops the node. */
static void *client_run(void *arg)
{
    struct client *c = arg;
    struct flotilla *db;
    struct flotilla_error e = { 0 };
    struct flotilla_options o = { .size = sizeof o,
                                  .endpoint = c->fixture->address,
                                  .timeout_ms = 60000 };
    bool good = flotilla_open(&o, &db, &e) == FLOTILLA_OK && use_namespace(c, db, &e);
    for (unsigned i = 0; good && i < ROUNDS; i++)
        good = run_round(c, db, i, &e);
    if (!good)
        snprintf(c->failure, sizeof c->failure, "%s", e.message);
    flotilla_close(db);
    if (atomic_fetch_sub(&c->fixture->running, 1) == 1)
        env_post(c->fixture->env, &c->fixture->end);
    return NULL;
}

/* ---- The web page ------------------------------------------------------------------------- */

struct visitor {
    struct fixture *fixture;
    pthread_t thread;
    char address[CONFIG_ADDRESS_MAX];
    unsigned requests, failures;
};

/* Sends a request, and returns true if its answer has status 200. */
static bool http_get(const char *address, const char *path)
{
    char text[256];
    int fd = socket(AF_INET, SOCK_STREAM, 0);
    struct sockaddr_in to = { .sin_family = AF_INET,
                              .sin_port = htons((uint16_t)atoi(strchr(address, ':') + 1)),
                              .sin_addr.s_addr = htonl(INADDR_LOOPBACK) };
    int len = snprintf(text, sizeof text,
                       "GET %s HTTP/1.1\r\nHost: localhost\r\nConnection: close\r\n\r\n", path);
    /* the first 12 bytes of the response must be like "HTTP/1.1 200" */
    bool good = connect(fd, (struct sockaddr *)&to, sizeof to) == 0 &&
                write(fd, text, (size_t)len) == len && read(fd, text, 12) == 12 &&
                memcmp(text + 9, "200", 3) == 0;
    while (good && read(fd, text, sizeof text) > 0)
        continue;
    close(fd);
    return good;
}

/* Requests the pages of the web server, one after the other, until all clients have finished. */
static void *visitor_run(void *arg)
{
    static const char *const paths[] = { "/api/cluster",   "/api/regions", "/api/heat",
                                         "/api/decisions", "/metrics",     "/" };
    struct visitor *v = arg;
    while (atomic_load(&v->fixture->running) > 0) {
        bool good = http_get(v->address, paths[v->requests % (sizeof paths / sizeof *paths)]);
        v->requests++;
        /* the last request may fail, because the node stops */
        v->failures += !good && atomic_load(&v->fixture->running) > 0;
    }
    return NULL;
}

static void all_done(struct env_job *job)
{
    node_stop_gracefully(container_of(job, struct fixture, end)->node);
}

static void stopped(void *user, enum node_exit code)
{
    struct fixture *f = user;
    f->stopped = true;
    f->code = code;
    env_stop(f->env);
}

TEST(node_on_libuv_serves_many_client_threads_and_drains)
{
    struct fixture f = { .end = { .done = all_done } };
    struct err e = { 0 };
    struct config config;
    struct client clients[CLIENTS] = { 0 };
    enum node_exit code;
    char *dir = test_dir();
    config_defaults(&config);
    snprintf(config.data_dir, sizeof config.data_dir, "%s/store", dir);
    strcpy(config.address, "127.0.0.1:0");
    strcpy(config.http.address, "127.0.0.1:0");
    config.storage.segment_bytes = 1 << 20;
    config.storage.ballast_bytes = 1 << 20;
    config.policy.interval_ms = 50; /* so that policies run during the test */
    CHECK_OK(world_open(&f.world, &e), e);
    f.env = world_env(f.world);
    struct node_options o = { .env = f.env,
                              .engine = &engine_mem,
                              .config = &config,
                              .version = "test",
                              .stopped = stopped,
                              .user = &f };
    CHECK_OK(node_init(&o, &e), e);
    CHECK_OK(node_open(&o, &f.node, &code, &e), e);
    snprintf(f.address, sizeof f.address, "%s", node_address(f.node));
    atomic_store(&f.running, CLIENTS);
    for (unsigned i = 0; i < CLIENTS; i++) {
        clients[i] = (struct client){ .fixture = &f, .id = i };
        CHECK_EQ(pthread_create(&clients[i].thread, NULL, client_run, &clients[i]), 0);
    }
    struct visitor visitor = { .fixture = &f };
    snprintf(visitor.address, sizeof visitor.address, "%s", node_http_listen_address(f.node));
    CHECK_EQ(pthread_create(&visitor.thread, NULL, visitor_run, &visitor), 0);
    world_run(f.world);
    CHECK(f.stopped);
    CHECK_EQ(f.code, NODE_EXIT_CLEAN);
    for (unsigned i = 0; i < CLIENTS; i++) {
        pthread_join(clients[i].thread, NULL);
        CHECK_STR(clients[i].failure, "");
        for (unsigned j = 0; j < i; j++)
            CHECK(clients[i].ns != clients[j].ns);
    }
    /* before the join: the visitor's last request may wait for the event loop, and node_close() ends it */
    node_close(f.node);
    pthread_join(visitor.thread, NULL);
    CHECK(visitor.requests > 0);
    CHECK_EQ(visitor.failures, 0);
    world_close(f.world);
    free(dir);
}

TEST_MAIN()
