/* Procedures on a whole node with real threads, for the thread sanitizer (see node_uv_test.c). Clients of the library,
 * HTTP and Redis count and wait, while their regions split and the app is replaced. The node stops under waiters. */
#include "node/node.h"

#include <netinet/in.h>
#include <poll.h>
#include <pthread.h>
#include <semaphore.h>
#include <stdatomic.h>
#include <sys/socket.h>
#include <unistd.h>

#include "base/container.h"
#include "base/must.h"
#include "base/test.h"
#include "flotilla/procedure.h"
#include "node/command.h"
#include "storage/engine_mem.h"
#include "uv/world.h"

enum { ROUNDS_MIN = 40, JOBS = 20, PATIENCE_MS = 120000, REPLY_MAX = 1024 };

/* "a", "b" and "j" lie before the split at "m". */
static const char *const app[][2] = {
    { "procedures/add.lua",
      "return function(tx, ...) for _, key in ipairs { ... } do tx:add(key, 1) end end" },
    { "procedures/later.lua",
      "return function(tx) tx:schedule('b' .. tx:unique(), 1, 'add', 'b', 'y') end" },
    { "procedures/get.lua",
      "return { read_only = true, run = function(tx, key) return tonumber(tx:get(key) or 0) end }" },
    { "procedures/take.lua",
      "return function(tx, ...)\n"
      "  for _, key in ipairs { ... } do\n"
      "    if tonumber(tx:get(key) or 0) > 0 then return tx:add(key, -1) end\n"
      "  end\n"
      "  return tx:wait()\n"
      "end" },
};

static struct {
    struct env *env;
    struct node *node;
    char address[CONFIG_ADDRESS_MAX], http[CONFIG_ADDRESS_MAX], redis[CONFIG_ADDRESS_MAX];
    uint32_t ns;
    /* Relaxed, because they must not order the threads. */
    atomic_uint rounds, timers, redis_rounds;
    atomic_bool goes_on;
    enum node_exit code;
} f;

static unsigned count_up(atomic_uint *count)
{
    return atomic_fetch_add_explicit(count, 1, memory_order_relaxed);
}

static bool goes_on(unsigned round)
{
    return round < ROUNDS_MIN || atomic_load_explicit(&f.goes_on, memory_order_relaxed);
}

/* ---- Four ways to a node ---- */

static struct flotilla *open_library(void)
{
    struct flotilla *db;
    struct flotilla_options o = { .size = sizeof o,
                                  .endpoint = f.address,
                                  .timeout_ms = PATIENCE_MS };
    CHECK_EQ(flotilla_open(&o, &db, NULL), FLOTILLA_OK);
    return db;
}

/* Each letter of `keys` is an argument. Returns the first result. */
static int64_t call(struct flotilla *db, const char *procedure, const char *keys)
{
    struct flotilla_token tokens[4];
    struct flotilla_value arguments, results;
    struct flotilla_error e;
    for (size_t i = 0; keys[i] != '\0'; i++)
        tokens[i] = flotilla_string(flotilla_bytes(&keys[i], 1));
    CHECK_EQ(flotilla_pack(tokens, strlen(keys), &arguments), FLOTILLA_OK);
    if (flotilla_call(db, f.ns, procedure, flotilla_bytes(arguments.data, arguments.len),
                      FLOTILLA_NONE, &results, &e) != FLOTILLA_OK)
        fail_msg("%s(%s): %s", procedure, keys, e.message);
    flotilla_unpack(flotilla_bytes(results.data, results.len), tokens, 1);
    flotilla_value_free(&arguments);
    flotilla_value_free(&results);
    return tokens[0].integer;
}

static int connect_to(const char *address)
{
    int fd = socket(AF_INET, SOCK_STREAM, 0);
    struct sockaddr_in to = { .sin_family = AF_INET,
                              .sin_port = htons((uint16_t)atoi(strchr(address, ':') + 1)),
                              .sin_addr.s_addr = htonl(INADDR_LOOPBACK) };
    CHECK_EQ(connect(fd, (struct sockaddr *)&to, sizeof to), 0);
    return fd;
}

/* Frees `text`. */
static int send_text(int fd, char *text)
{
    CHECK_EQ(write(fd, text, strlen(text)), strlen(text));
    free(text);
    return fd;
}

/* Reads until the text has `end`, or the connection ends. Keeps only the beginning of a long text. */
static void receive(int fd, const char *end, char text[REPLY_MAX])
{
    char rest[4096];
    size_t len = 0;
    for (ssize_t n = 1; n > 0; len += len < REPLY_MAX - 1 && n > 0 ? (size_t)n : 0) {
        text[len] = '\0';
        if (end != NULL && strstr(text, end) != NULL)
            return;
        CHECK_EQ(poll(&(struct pollfd){ fd, POLLIN, 0 }, 1, PATIENCE_MS), 1);
        n = len < REPLY_MAX - 1 ? read(fd, text + len, REPLY_MAX - 1 - len)
                                : read(fd, rest, sizeof rest);
    }
}

/* `key` 0: it has no Idempotency-Key. */
static int begin_post(const char *procedure, const char *body, unsigned key)
{
    return send_text(
        connect_to(f.http),
        must_format("POST /v1/call/%s?namespace=shop&wait=60s HTTP/1.1\r\nHost: localhost\r\n"
                    "Connection: close\r\nContent-Type: application/json\r\n%s: %u\r\n"
                    "Content-Length: %zu\r\n\r\n%s",
                    procedure, key != 0 ? "Idempotency-Key" : "Unused", key, strlen(body), body));
}

/* False: nothing was done, and the client has to try again. */
static bool end_http(int fd)
{
    char text[REPLY_MAX];
    receive(fd, NULL, text);
    close(fd);
    if (strstr(text, "HTTP/1.1 503 ") != NULL)
        return false;
    CHECK_CONTAINS(text, " 200 ");
    return true;
}

static void post(const char *procedure, const char *body, unsigned key)
{
    for (unsigned tries = 1; !end_http(begin_post(procedure, body, key)); tries++) {
        CHECK(tries < 10);
    }
}

/* Returns the number in the last line of the replies, which must have no error. */
static long redis(int fd, const char *commands)
{
    char text[REPLY_MAX];
    receive(send_text(fd, must_format("%s\r\nPING\r\n", commands)), "+PONG\r\n", text);
    if (strchr(text, '-') != NULL || strstr(text, "\r\n+PONG\r\n") == NULL)
        fail_msg("%s: %s", commands, text);
    *strstr(text, "\r\n+PONG\r\n") = '\0';
    const char *line = strrchr(text, '\n') != NULL ? strrchr(text, '\n') + 1 : text;
    return atol(line + (line[0] == ':'));
}

struct command {
    struct env_job job;
    const char *name;
    struct value *arguments;
    sem_t has_ended;
    struct err error;
};

static void command_ended(void *user, err_t rc, const char *error, struct value *result)
{
    struct command *c = user;
    if (rc != ERR_OK)
        err_set(&c->error, rc, "%s", error);
    value_free(result);
    sem_post(&c->has_ended);
}

static void begin_command(struct env_job *job)
{
    struct command *c = container_of(job, struct command, job);
    node_command_run(f.node, c->name, c->arguments, command_ended, c);
}

/* Runs a command of the console with one further argument, which it takes over. */
static void command(const char *name, const char *ns, const char *field, struct value *value)
{
    struct command c = { .job.done = begin_command,
                         .name = name,
                         .arguments = value_new(VALUE_MAP) };
    value_set_text(c.arguments, "namespace", ns);
    value_put_copy(value_set(c.arguments, field), value);
    value_free(value);
    sem_init(&c.has_ended, 0, 0);
    env_post(f.env, &c.job);
    sem_wait(&c.has_ended);
    sem_destroy(&c.has_ended);
    CHECK_OK(c.error.code, c.error);
}

static struct value *text_value(const char *text)
{
    struct value *v = value_new(VALUE_NIL);
    value_put_bytes(v, BYTES(text));
    return v;
}

/* ---- Clients ---- */

static void *count_by_library(void *unused)
{
    struct flotilla *db = open_library();
    for (unsigned i = 0; goes_on(i); i++) {
        call(db, "add", "a");
        call(db, "add", i % 2 ? "az" : "za");
        count_up(&f.rounds);
        if (i % 4 == 0) {
            call(db, "later", "");
            count_up(&f.timers);
        }
    }
    flotilla_close(db);
    return unused;
}

static void *count_by_http(void *unused)
{
    for (unsigned i = 0; goes_on(i); i++) {
        post("add", "[\"a\"]", 0);
        post("add", "[\"z\", \"a\"]", 1 + count_up(&f.rounds));
        if (i % 8 == 0)
            CHECK(end_http(
                send_text(connect_to(f.http), must_format("GET /metrics HTTP/1.0\r\n\r\n"))));
    }
    return unused;
}

static void *count_by_redis(void *unused)
{
    int fd = connect_to(f.redis);
    for (unsigned i = 0; goes_on(i); i++) {
        redis(fd, "INCR a");
        redis(fd, i % 2 ? "MULTI\r\nINCR a\r\nINCR z\r\nEXEC"
                        : "EVAL \"redis.call('INCR', 'z') return redis.call('INCR', 'a')\" 1 z");
        redis(fd, "SET brief 1 PX 1\r\nPUBLISH channel 1\r\nGET a");
        count_up(&f.redis_rounds);
    }
    close(fd);
    return unused;
}

static void *take_by_library(void *unused)
{
    struct flotilla *db = open_library();
    for (unsigned i = 0; i < JOBS; i++)
        call(db, "take", i % 2 ? "j" : "xj");
    flotilla_close(db);
    return unused;
}

static void *take_by_http(void *unused)
{
    for (unsigned i = 0; i < JOBS; i++)
        post("take", i % 2 ? "[\"j\"]" : "[\"j\", \"x\"]", 0);
    return unused;
}

static void *take_by_redis(void *unused)
{
    int fd = connect_to(f.redis);
    for (unsigned i = 0; i < JOBS; i++)
        CHECK_EQ(redis(fd, i % 2 ? "BLPOP j 0" : "BLPOP x j 0"), i);
    close(fd);
    return unused;
}

/* It pauses, and goes on in other threads. */
static void write_many_rows(int fd)
{
    CHECK_EQ(
        redis(
            fd,
            "EVAL \"for i = 1, 15000 do redis.call('SADD', 'c', i) redis.call('SADD', 'w', i) end "
            "return redis.call('SINTERCARD', 2, 'c', 'w')\" 1 c"),
        15000);
    CHECK_EQ(redis(fd, "SCARD w"), 15000);
}

/* ---- The director ---- */

/* The procedure `revision` returns `number`. */
static void push(struct flotilla *db, int number)
{
    struct value *files = value_new(VALUE_LIST), *file;
    char *text = must_format("return function() return %d end", number);
    for (size_t i = 0, count = sizeof app / sizeof *app; i <= count; i++) {
        value_put_map(file = value_add(files));
        value_set_text(file, "name", i < count ? app[i][0] : "procedures/revision.lua");
        value_set_text(file, "text", i < count ? app[i][1] : text);
    }
    free(text);
    command("app.push", "shop", "files", files);
    for (unsigned ms = 0; flotilla_call(db, f.ns, "revision", FLOTILLA_NONE, FLOTILLA_NONE, NULL,
                                        NULL) != FLOTILLA_OK ||
                          call(db, "revision", "") != number;
         ms += 10, poll(NULL, 0, 10))
        CHECK(ms < PATIENCE_MS);
}

static void feed(struct flotilla *db, int fd, unsigned from, unsigned to)
{
    for (unsigned i = from; i < to; i++) {
        char *text = must_format("RPUSH j %u", i);
        redis(fd, text);
        free(text);
        call(db, "add", "j");
        call(db, "add", "j");
        command("txn.call", "shop", "procedure", text_value("later"));
        count_up(&f.timers);
    }
}

static void stop(struct env_job *job)
{
    (void)job;
    node_stop_gracefully(f.node);
}

static void stop_under_waiters(int fd)
{
    static struct env_job job = { .done = stop };
    char text[REPLY_MAX];
    int http = begin_post("take", "[\"j\", \"x\"]", 0);
    int blocked = send_text(connect_to(f.redis), must_format("BLPOP x j 0\r\n"));
    for (unsigned ms = 0;; ms += 10, poll(NULL, 0, 10)) {
        receive(send_text(fd, must_format("INFO clients\r\nPING\r\n")), "+PONG\r\n", text);
        if (strstr(text, "blocked_clients:1") != NULL)
            break;
        CHECK(ms < PATIENCE_MS);
    }
    env_post(f.env, &job);
    receive(blocked, NULL, text);
    CHECK_STR(text, "");
    receive(http, NULL, text);
    CHECK(strstr(text, " 200 ") == NULL);
    close(blocked);
    close(http);
}

static void *direct(void *unused)
{
    static void *(*const clients[])(void *) = { count_by_library, count_by_library, count_by_http,
                                                count_by_http,    count_by_redis,   count_by_redis,
                                                count_by_redis,   take_by_library,  take_by_http,
                                                take_by_redis };
    pthread_t threads[sizeof clients / sizeof *clients];
    struct flotilla *db = open_library();
    CHECK_EQ(flotilla_namespace_create(db, "redis", "redis", &f.ns, NULL), FLOTILLA_OK);
    CHECK_EQ(flotilla_namespace_create(db, "shop", "txn", &f.ns, NULL), FLOTILLA_OK);
    push(db, 1);
    int fd = connect_to(f.redis);
    for (size_t i = 0; i < sizeof threads / sizeof *threads; i++)
        CHECK_EQ(pthread_create(&threads[i], NULL, clients[i], NULL), 0);

    feed(db, fd, 0, JOBS / 2);
    command("region.split", "shop", "key", text_value("m"));
    command("region.split", "redis", "key", text_value("m"));
    push(db, 2);
    feed(db, fd, JOBS / 2, JOBS);
    write_many_rows(fd);
    atomic_store_explicit(&f.goes_on, false, memory_order_relaxed);
    for (size_t i = 0; i < sizeof threads / sizeof *threads; i++)
        pthread_join(threads[i], NULL);

    CHECK_EQ(call(db, "get", "a"), 2 * f.rounds);
    CHECK_EQ(call(db, "get", "z"), f.rounds);
    CHECK_EQ(call(db, "get", "j"), 0);
    CHECK_EQ(redis(fd, "GET a"), 2 * f.redis_rounds);
    CHECK_EQ(redis(fd, "GET z"), f.redis_rounds);
    for (unsigned ms = 0; call(db, "get", "b") < f.timers; ms += 10, poll(NULL, 0, 10))
        CHECK(ms < PATIENCE_MS);
    CHECK_EQ(call(db, "get", "y"), f.timers);
    flotilla_close(db);
    stop_under_waiters(fd);
    close(fd);
    return unused;
}

static void stopped(void *user, enum node_exit code)
{
    (void)user;
    f.code = code;
    env_stop(f.env);
}

TEST(node_on_libuv_runs_the_calls_of_all_kinds_of_clients_once)
{
    struct err e = { 0 };
    struct config config;
    struct world *world;
    pthread_t director;
    char *dir = test_dir();
    setenv("CMOCKA_TEST_ABORT", "1", 1); /* other threads cannot jump to the end of the test */
    config_defaults(&config);
    snprintf(config.data_dir, sizeof config.data_dir, "%s/store", dir);
    strcpy(config.address, "127.0.0.1:0");
    strcpy(config.http.address, "127.0.0.1:0");
    strcpy(config.redis.address, "127.0.0.1:0");
    config.http.data_api = true;
    config.redis.timeout_ms = PATIENCE_MS;
    config.procedures.threads = 3;
    config.storage.ballast_bytes = 1 << 20;
    config.storage.segment_bytes = 4 << 20;
    CHECK_OK(world_open(&world, &e), e);
    f.env = world_env(world);
    struct node_options o = { .env = f.env,
                              .engine = &engine_mem,
                              .config = &config,
                              .version = "test",
                              .stopped = stopped };
    CHECK_OK(node_init(&o, &e), e);
    CHECK_OK(node_open(&o, &f.node, &f.code, &e), e);
    snprintf(f.address, sizeof f.address, "%s", node_address(f.node));
    snprintf(f.http, sizeof f.http, "%s", node_http_listen_address(f.node));
    snprintf(f.redis, sizeof f.redis, "%s", node_redis_listen_address(f.node));
    f.goes_on = true;
    CHECK_EQ(pthread_create(&director, NULL, direct, NULL), 0);
    world_run(world);
    CHECK_EQ(f.code, NODE_EXIT_CLEAN);
    CHECK_EQ(node_close(f.node), ERR_OK);
    pthread_join(director, NULL);
    world_close(world);
    free(dir);
}

TEST_MAIN()
