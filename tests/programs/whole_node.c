/* Tests a node as a real process: timestamps for many threads, stamps of concurrent writes, idle connections, a stop
 * under load, HTTP, error messages of failed starts, and the message to systemd. */
#include <pthread.h>
#include <signal.h>
#include <stdatomic.h>
#include <sys/socket.h>
#include <sys/un.h>
#include <sys/wait.h>
#include <unistd.h>

#include "base/test.h"
#include "flotilla/client.h"
#include "flotilla/watch.h"
#include "process.h"

struct test_case *test_cases;

struct fixture {
    char *base;
    char dir[300];
    struct process node;
};

static struct fixture fixture_new(const char *const *options)
{
    struct fixture r = { .base = test_dir() };
    snprintf(r.dir, sizeof r.dir, "%s/store", r.base);
    process_init(r.dir);
    process_start(&r.node, r.dir, options);
    return r;
}

static void fixture_free(struct fixture *r)
{
    if (r->node.pid != 0)
        CHECK_EQ(process_end(&r->node, SIGTERM), 0);
    free(r->base);
}

static struct flotilla *open_client(const char *endpoint)
{
    struct flotilla *db = NULL;
    struct flotilla_error e;
    struct flotilla_options o = { .size = sizeof o, .endpoint = endpoint, .timeout_ms = 60000 };
    if (flotilla_open(&o, &db, &e) != FLOTILLA_OK)
        fprintf(stderr, "open: %s\n", e.message);
    return db;
}

/* ---- Timestamps --------------------------------------------------------------------------- */

/* 16 threads, each with a connection and up to WINDOW requests in flight. */
enum { THREADS = 16, WINDOW = 64 };

/* the greatest timestamp, or stamp of a write, that any thread has received */
static atomic_ullong newest;

struct requester {
    pthread_t thread;
    const char *endpoint;
    unsigned count, sent, received;
    uint64_t *stamps;
    struct slot {
        struct requester *requester;
        uint64_t floor; /* `newest` when the request was made */
        bool used;
    } slots[WINDOW];
    unsigned bad; /* number of timestamps that are not greater than `floor` of their slot */
    char failure[300];
};

/* Records a timestamp. It must be greater than all that any thread had received before this one was requested. */
static void timestamp_received(void *user, const struct flotilla_result *result)
{
    struct slot *s = user;
    struct requester *r = s->requester;
    s->used = false;
    if (result->code != FLOTILLA_OK) {
        snprintf(r->failure, sizeof r->failure, "%s", result->message);
        return;
    }
    r->bad += result->first <= s->floor;
    r->stamps[r->received++] = result->first;
    /* raises `newest` to this timestamp */
    unsigned long long have = atomic_load(&newest);
    while (have < result->first && !atomic_compare_exchange_weak(&newest, &have, result->first))
        continue;
}

/* The thread of a requester: requests timestamps until it has received r->count of them. */
static void *requester_run(void *arg)
{
    struct requester *r = arg;
    struct flotilla_error e;
    struct flotilla *db = open_client(r->endpoint);
    if (db == NULL) {
        snprintf(r->failure, sizeof r->failure, "could not connect");
        return NULL;
    }
    while (r->received < r->count && r->failure[0] == 0) {
        for (unsigned i = 0; i < WINDOW && r->sent < r->count; i++) {
            struct slot *s = &r->slots[i];
            if (s->used)
                continue;
            *s = (struct slot){ r, /* floor */ atomic_load(&newest), /* used */ true };
            struct flotilla_op op = { .kind = FLOTILLA_OP_GET_TSO, .count = 1 };
            if (flotilla_submit(db, &op, timestamp_received, s, &e) != FLOTILLA_OK) {
                snprintf(r->failure, sizeof r->failure, "%s", e.message);
                break;
            }
            r->sent++;
        }
        flotilla_wait(db, /* until the next deadline */ -1);
    }
    flotilla_close(db);
    return NULL;
}

static int compare_u64(const void *a, const void *b)
{
    uint64_t x = *(const uint64_t *)a, y = *(const uint64_t *)b;
    return x < y ? -1 : x > y;
}

/* Starts THREADS requesters, and each requests `per_thread` timestamps. All timestamps must be distinct and greater
 * than `floor`, and those of a requester must increase. Returns the greatest. */
static uint64_t request_timestamps(const char *endpoint, unsigned per_thread, uint64_t floor)
{
    struct requester *requesters = calloc(THREADS, sizeof *requesters);
    uint64_t *all = calloc((size_t)THREADS * per_thread, sizeof *all), start_ms = now_ms();
    atomic_store(&newest, floor);
    for (unsigned i = 0; i < THREADS; i++) {
        requesters[i].endpoint = endpoint;
        requesters[i].count = per_thread;
        requesters[i].stamps = &all[(size_t)i * per_thread];
        CHECK_EQ(pthread_create(&requesters[i].thread, NULL, requester_run, &requesters[i]), 0);
    }
    for (unsigned i = 0; i < THREADS; i++) {
        pthread_join(requesters[i].thread, NULL);
        CHECK_STR(requesters[i].failure, "");
        CHECK_EQ(requesters[i].received, per_thread);
        CHECK_EQ(requesters[i].bad, 0);
        /* the oracle serves the requests of a connection in order */
        for (unsigned j = 1; j < per_thread; j++)
            CHECK(requesters[i].stamps[j] > requesters[i].stamps[j - 1]);
    }
    size_t n = (size_t)THREADS * per_thread;
    qsort(all, n, sizeof *all, compare_u64);
    for (size_t i = 1; i < n; i++)
        CHECK(all[i] > all[i - 1]);
    CHECK(all[0] > floor);
    uint64_t greatest = all[n - 1];
    print_message("%zu timestamps, all distinct and ordered, in %llu ms\n", n,
                  (unsigned long long)(now_ms() - start_ms));
    free(all);
    free(requesters);
    return greatest;
}

TEST(timestamps_of_16_threads_are_unique_and_ordered_across_restarts)
{
    struct fixture r = fixture_new(NULL);
    uint64_t last = request_timestamps(r.node.endpoint, 100000, /* floor */ 0);
    CHECK_EQ(process_end(&r.node, SIGKILL), 1000 + SIGKILL);
    process_start(&r.node, r.dir, NULL);
    last = request_timestamps(r.node.endpoint, 1000, last);
    CHECK_EQ(process_end(&r.node, SIGTERM), 0);
    process_start(&r.node, r.dir, NULL);
    request_timestamps(r.node.endpoint, 1000, last);
    fixture_free(&r);
}

/* ---- Stamps of writes: their times on the hybrid logical clock (HLC) ---------------------- */

struct writer {
    pthread_t thread;
    const char *endpoint;
    unsigned id, writes;
    unsigned bad; /* number of writes with a stamp that is too small */
    uint64_t hlc; /* stamp of the last write */
    bool done;
    int code;
};

static void write_done(void *user, const struct flotilla_result *result)
{
    struct writer *w = user;
    w->done = true;
    w->code = result->code;
    w->hlc = result->hlc;
}

/* The thread of a writer. The stamp of each write must be greater than all stamps that any thread had received before
 * the write began. */
static void *writer_run(void *arg)
{
    struct writer *w = arg;
    struct flotilla_error e;
    struct flotilla *db = open_client(w->endpoint);
    char key[32];
    for (unsigned i = 0; db != NULL && i < w->writes; i++) {
        unsigned long long before = atomic_load(&newest);
        snprintf(key, sizeof key, "%u/%u", w->id, i % 10);
        struct flotilla_op op = { .kind = FLOTILLA_OP_RAW_PUT,
                                  .ns = FLOTILLA_NAMESPACE,
                                  .key = FLOTILLA_TEXT(key),
                                  .value = FLOTILLA_TEXT("v") };
        w->done = false;
        w->code = flotilla_submit(db, &op, write_done, w, &e);
        while (w->code == FLOTILLA_OK && !w->done)
            flotilla_wait(db, /* until the next deadline */ -1);
        if (w->code != FLOTILLA_OK)
            break;
        w->bad += w->hlc <= before;
        /* raises `newest` to this stamp */
        while (before < w->hlc && !atomic_compare_exchange_weak(&newest, &before, w->hlc))
            continue;
    }
    flotilla_close(db);
    return NULL;
}

TEST(hlc_grows_under_concurrent_writes)
{
    struct fixture r = fixture_new(NULL);
    struct writer writers[8] = { 0 };
    atomic_store(&newest, 0);
    for (unsigned i = 0; i < 8; i++) {
        writers[i] = (struct writer){ .endpoint = r.node.endpoint, .id = i, .writes = 500 };
        CHECK_EQ(pthread_create(&writers[i].thread, NULL, writer_run, &writers[i]), 0);
    }
    for (unsigned i = 0; i < 8; i++) {
        pthread_join(writers[i].thread, NULL);
        CHECK_EQ(writers[i].code, FLOTILLA_OK);
        CHECK_EQ(writers[i].bad, 0);
        CHECK(writers[i].hlc != 0);
    }
    fixture_free(&r);
}

/* ---- Idle connections --------------------------------------------------------------------- */

TEST(five_thousand_idle_connections_use_little_memory)
{
    enum { IDLE = 5000 };
    static const char *const options[] = { "limits.connections_max=6000", NULL };
    if (sysconf(_SC_OPEN_MAX) < IDLE + 100) {
        print_message("SKIP: this process may open %ld files alone; raise ulimit -n\n",
                      sysconf(_SC_OPEN_MAX));
        skip();
    }
    struct fixture r = fixture_new(options);
    struct flotilla **idle = calloc(IDLE, sizeof *idle);
    struct flotilla_error e;
    struct flotilla *db = open_client(r.node.endpoint);
    CHECK(db != NULL);
    CHECK_EQ(flotilla_raw_put(db, /* ns */ 1, FLOTILLA_TEXT("k"), FLOTILLA_TEXT("v"), &e),
             FLOTILLA_OK);
    uint64_t memory_before = process_memory(&r.node);
    for (unsigned i = 0; i < IDLE; i++) {
        idle[i] = open_client(r.node.endpoint);
        CHECK(idle[i] != NULL);
    }
    uint64_t memory_after = process_memory(&r.node);
    /* the node still serves */
    for (unsigned i = 0; i < 100; i++) {
        struct flotilla_value v = { 0 };
        CHECK_EQ(flotilla_get(db, /* ns */ 1, FLOTILLA_TEXT("k"), &v, &e), FLOTILLA_OK);
        CHECK(v.found);
        flotilla_value_free(&v);
    }
    /* Some of the idle connections send a write. */
    for (unsigned i = 0; i < IDLE; i += 500)
        CHECK_EQ(flotilla_raw_put(idle[i], /* ns */ 1, FLOTILLA_TEXT("k"), FLOTILLA_TEXT("w"), &e),
                 FLOTILLA_OK);
    print_message("%d idle connections: %llu bytes each\n", IDLE,
                  (unsigned long long)((memory_after - memory_before) / IDLE));
    if (!process_sanitized())
        CHECK((memory_after - memory_before) / IDLE <= 8192);
    for (unsigned i = 0; i < IDLE; i++)
        flotilla_close(idle[i]);
    free(idle);
    flotilla_close(db);
    fixture_free(&r);
}

/* ---- Stopping under load ------------------------------------------------------------------ */

struct loader {
    pthread_t thread;
    const char *endpoint;
    unsigned id;
    _Atomic uint64_t acknowledged; /* the keys ID/0 to ID/(acknowledged - 1) were written */
    uint64_t undetermined;         /* 1 if the result of the last write is unknown */
};

/* The thread of a loader: writes one key after the other until a write fails, because the node has stopped. */
static void *loader_run(void *arg)
{
    struct loader *l = arg;
    struct flotilla_error e;
    struct flotilla *db = open_client(l->endpoint);
    char key[32];
    if (db == NULL)
        return NULL;
    flotilla_set_timeout(db, 2000);
    for (;;) {
        snprintf(key, sizeof key, "%u/%llu", l->id, (unsigned long long)l->acknowledged);
        int code = flotilla_raw_put(db, /* ns */ 1, FLOTILLA_TEXT(key), FLOTILLA_TEXT("v"), &e);
        if (code != FLOTILLA_OK) {
            l->undetermined += flotilla_error_class(code) == FLOTILLA_CLASS_UNDETERMINED;
            break;
        }
        l->acknowledged++;
    }
    flotilla_close(db);
    return NULL;
}

TEST(sigterm_under_load_loses_no_write_and_exits_with_0)
{
    struct fixture r = fixture_new(NULL);
    struct loader loaders[8] = { 0 };
    for (unsigned i = 0; i < 8; i++) {
        loaders[i] = (struct loader){ .endpoint = r.node.endpoint, .id = i };
        CHECK_EQ(pthread_create(&loaders[i].thread, NULL, loader_run, &loaders[i]), 0);
    }
    for (uint64_t end_ms = now_ms() + 30000; loaders[0].acknowledged == 0 && now_ms() < end_ms;)
        sleep_ms(1);
    sleep_ms(300);
    uint64_t start_ms = now_ms();
    kill(r.node.pid, SIGTERM);
    int code = process_wait(&r.node, 30000);
    uint64_t elapsed_ms = now_ms() - start_ms;
    CHECK_EQ(code, 0);
    uint64_t acknowledged = 0, undetermined = 0;
    for (unsigned i = 0; i < 8; i++) {
        pthread_join(loaders[i].thread, NULL);
        acknowledged += loaders[i].acknowledged;
        undetermined += loaders[i].undetermined;
    }
    print_message("stopped in %llu ms, %llu writes acknowledged before\n",
                  (unsigned long long)elapsed_ms, (unsigned long long)acknowledged);
    /* a node that stops still answers every write in flight */
    CHECK_EQ(undetermined, 0);
    CHECK(acknowledged > 0);
    CHECK(elapsed_ms < (process_sanitized() ? 20000 : 5000));
    /* after a restart, every acknowledged write must be there */
    process_start(&r.node, r.dir, NULL);
    struct flotilla *db = open_client(r.node.endpoint);
    CHECK(db != NULL);
    struct flotilla_error e;
    char key[32];
    for (unsigned i = 0; i < 8; i++) {
        for (uint64_t j = 0; j < loaders[i].acknowledged; j++) {
            struct flotilla_value v = { 0 };
            snprintf(key, sizeof key, "%u/%llu", i, (unsigned long long)j);
            CHECK_EQ(flotilla_get(db, /* ns */ 1, FLOTILLA_TEXT(key), &v, &e), FLOTILLA_OK);
            CHECK(v.found);
            flotilla_value_free(&v);
        }
    }
    flotilla_close(db);
    fixture_free(&r);
}

/* ---- HTTP --------------------------------------------------------------------------------- */

/* Returns the response to GET `path` with its headers. The caller frees it. */
static char *http_get(const char *address, const char *path)
{
    char command[400];
    snprintf(command, sizeof command, "curl --noproxy '*' -s -i --max-time 20 http://%s%s", address,
             path);
    FILE *f = popen(command, "r");
    CHECK(f != NULL);
    size_t cap = 1 << 20;
    char *text = calloc(1, cap);
    size_t len = fread(text, 1, cap - 1, f);
    text[len] = 0;
    CHECK_EQ(pclose(f), 0);
    return text;
}

/* Checks that every sample belongs to the metric of the TYPE line above it, and that the buckets of each histogram are
 * cumulative. */
static void check_metrics(char *text)
{
    char family[128] = "", *save = NULL;
    unsigned samples = 0;
    double previous_bucket = 0;
    for (char *line = strtok_r(strstr(text, "# HELP"), "\n", &save); line != NULL;
         line = strtok_r(NULL, "\n", &save)) {
        if (strncmp(line, "# TYPE ", 7) == 0) {
            CHECK_EQ(sscanf(line, "# TYPE %127s", family), 1);
            continue;
        }
        if (line[0] == '#')
            continue;
        CHECK_EQ(strncmp(line, family, strlen(family)), 0);
        char *end, *value = strrchr(line, ' ');
        CHECK(value != NULL);
        double sample = strtod(value + 1, &end);
        CHECK(*end == 0 || *end == '\r');
        if (strstr(line, "_bucket{") != NULL) {
            bool is_first_bucket = strstr(line, "le=\"0.000001\"") != NULL;
            CHECK(is_first_bucket || sample >= previous_bucket);
            previous_bucket = sample;
        }
        samples++;
    }
    CHECK(samples > 300);
}

TEST(metrics_and_health_are_served_over_http)
{
    static const char *const options[] = { "http=on", NULL };
    struct fixture r = fixture_new(options);
    struct flotilla_error e;
    struct flotilla *db = open_client(r.node.endpoint);
    CHECK(db != NULL);
    for (int i = 0; i < 7; i++)
        CHECK_EQ(flotilla_raw_put(db, /* ns */ 1, FLOTILLA_TEXT("k"), FLOTILLA_TEXT("v"), &e),
                 FLOTILLA_OK);
    char *text = NULL;
    for (int i = 0; i < 200; i++) { /* the metrics are updated every second */
        free(text);
        text = http_get(r.node.http, "/metrics");
        if (strstr(text, "flotilla_requests_total{method=\"RawPut\",code=\"OK\"} 7\n") != NULL)
            break;
        sleep_ms(100);
    }
    CHECK_CONTAINS(text, "HTTP/1.1 200");
    CHECK_CONTAINS(text, "flotilla_requests_total{method=\"RawPut\",code=\"OK\"} 7\n");
    CHECK_CONTAINS(text, "flotilla_ready 1\n");
    check_metrics(text);
    free(text);
    text = http_get(r.node.http, "/readyz");
    CHECK_CONTAINS(text, "HTTP/1.1 200");
    free(text);
    text = http_get(r.node.http, "/healthz");
    CHECK_CONTAINS(text, "HTTP/1.1 200");
    free(text);
    text = http_get(r.node.http, "/elsewhere");
    CHECK_CONTAINS(text, "HTTP/1.1 404");
    free(text);
    flotilla_close(db);
    fixture_free(&r);
}

/* ---- Starts that fail --------------------------------------------------------------------- */

/* Starts a node that must fail to start. Returns what it has printed, in a static buffer, and sets `*code` to its exit
 * code. */
static const char *failed_start(const char *dir, const char *option, int *code)
{
    static char text[2000];
    char command[900], self[400];
    ssize_t n = readlink("/proc/self/exe", self, sizeof self - 1);
    CHECK(n > 0);
    self[n] = 0;
    snprintf(command, sizeof command, "%s serve %s %s 2>&1 </dev/null", self, dir, option);
    FILE *f = popen(command, "r");
    CHECK(f != NULL);
    size_t len = fread(text, 1, sizeof text - 1, f);
    text[len] = 0;
    *code = WEXITSTATUS(pclose(f));
    return text;
}

TEST(failed_starts_name_the_port_or_store_and_have_their_own_exit_codes)
{
    int code;
    char option[100], other[320];
    struct fixture r = fixture_new(NULL);
    /* another store on the same port */
    snprintf(other, sizeof other, "%s/other", r.base);
    process_init(other);
    snprintf(option, sizeof option, "address=%s", r.node.endpoint);
    const char *text = failed_start(other, option, &code);
    CHECK_EQ(code, 4); /* NODE_EXIT_ADDRESS */
    CHECK_CONTAINS(text, r.node.endpoint);
    CHECK_CONTAINS(text, "in use");
    /* the store of the running node */
    text = failed_start(r.dir, "", &code);
    CHECK_EQ(code, 3); /* NODE_EXIT_STORE */
    CHECK_CONTAINS(text, "another process");
    /* a directory without a store */
    snprintf(other, sizeof other, "%s/nothing", r.base);
    text = failed_start(other, "", &code);
    CHECK_EQ(code, 3); /* NODE_EXIT_STORE */
    CHECK_CONTAINS(text, "init");
    fixture_free(&r);
}

/* ---- Memory ------------------------------------------------------------------------------- */

static uint64_t peak_memory(const struct process *p)
{
    char path[64], line[256];
    uint64_t kib = 0;
    snprintf(path, sizeof path, "/proc/%d/status", (int)p->pid);
    FILE *status = fopen(path, "r");
    while (status != NULL && fgets(line, sizeof line, status) != NULL)
        if (strncmp(line, "VmHWM:", 6) == 0)
            kib = strtoull(line + 6, NULL, 10);
    CHECK(kib > 0);
    fclose(status);
    return kib << 10;
}

/* The responses have 90 MB together, and the node has 32 MiB for them. */
TEST(one_put_reaches_many_watches_within_the_memory_limit)
{
    enum { HANDLES = 30, WATCHES = 100 * HANDLES };
    static struct flotilla_watch *watches[WATCHES];
    static const char value[30000];
    struct fixture r =
        fixture_new((const char *const[]){ "limits.inflight_bytes_max=33554432", NULL });
    struct flotilla *db[HANDLES];
    struct flotilla_range all = { 0 };
    struct flotilla_error e;
    struct flotilla_event event;
    uint32_t ns;
    for (int i = 0; i < HANDLES; i++)
        db[i] = open_client(r.node.endpoint);
    CHECK_EQ(flotilla_namespace_create(db[0], "app", "txn", &ns, &e), FLOTILLA_OK);
    for (int i = 0; i < WATCHES; i++) {
        CHECK_EQ(flotilla_watch_open(db[i % HANDLES], ns, &all, 0, 0, &watches[i], &e),
                 FLOTILLA_OK);
        CHECK(!flotilla_watch_next(watches[i], 0, &event, &e)); /* sends a poll */
    }
    uint64_t before = peak_memory(&r.node);
    CHECK_EQ(
        flotilla_raw_put(db[0], ns, FLOTILLA_TEXT("k"), flotilla_bytes(value, sizeof value), &e),
        FLOTILLA_OK);
    for (int i = 0; i < WATCHES; i++) {
        CHECK(flotilla_watch_next(watches[i], 60000, &event, &e));
        CHECK_EQ(event.value.len, sizeof value);
        flotilla_watch_close(watches[i]);
    }
    CHECK(process_sanitized() || peak_memory(&r.node) < before + (64 << 20));
    for (int i = 0; i < HANDLES; i++)
        flotilla_close(db[i]);
    fixture_free(&r);
}

/* ---- Services ----------------------------------------------------------------------------- */

/* A node must send "READY=1" to $NOTIFY_SOCKET once it serves. `systemctl restart` waits for that message, so a rolling
 * upgrade goes on to the next node only when the restarted one is ready. Then its loop feeds the watchdog. */
TEST(systemd_is_told_when_the_node_serves_and_that_it_still_does)
{
    struct sockaddr_un address = { .sun_family = AF_UNIX };
    const struct timeval timeout = { .tv_sec = 60 };
    char *dir = test_dir(), message[32] = "";
    int fd = socket(AF_UNIX, SOCK_DGRAM | SOCK_CLOEXEC, 0);
    snprintf(address.sun_path, sizeof address.sun_path, "%s/notify", dir);
    CHECK_EQ(bind(fd, (const struct sockaddr *)&address, sizeof address), 0);
    setsockopt(fd, SOL_SOCKET, SO_RCVTIMEO, &timeout, sizeof timeout);
    setenv("NOTIFY_SOCKET", address.sun_path, /* overwrite */ 1);
    setenv("WATCHDOG_USEC", "200000", /* overwrite */ 1);
    struct fixture r = fixture_new(NULL);
    unsetenv("NOTIFY_SOCKET");
    unsetenv("WATCHDOG_USEC");
    static const char *const expected[] = { "READY=1", "WATCHDOG_USEC=200000", "WATCHDOG=1",
                                            "WATCHDOG=1", "WATCHDOG=1" };
    for (size_t i = 0; i < sizeof expected / sizeof *expected; i++) {
        memset(message, 0, sizeof message);
        CHECK(recv(fd, message, sizeof message - 1, 0) > 0);
        CHECK_STR(message, expected[i]);
    }
    close(fd);
    fixture_free(&r);
    free(dir);
}

int main(int argc, char **argv)
{
    int code;
    if (process_serve(argc, argv, &code))
        return code;
    return test_main(argc, argv);
}
