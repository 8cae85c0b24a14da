/* The life of a simulated process. The timer of its library runs its fiber, after a wait or an event of a socket. */
#include "program_int.h"

#include <assert.h>
#include <errno.h>
#include <stdarg.h>

#include "base/duration.h"
#include "base/fiber.h"
#include "base/must.h"
#include "base/u64.h"
#include "net/frame.h"

extern const struct embedded_file sim_program_scripts[];
extern const size_t sim_program_scripts_count;

enum { WORDS_MAX = 24 };

/* ---- Time ---- */

static uint64_t now_ms(struct program_host *h)
{
    struct sim_program *p = sim_program_of(h);
    return env_now(p->library.env) / MS + p->skipped_ms;
}

static uint64_t wall_ms(struct program_host *h)
{
    return env_wall(sim_program_of(h)->library.env) / MS;
}

/* Returns after `ms`, or earlier. */
static void pause_for(struct sim_program *p, uint64_t ms)
{
    if (p->is_killed) {
        p->skipped_ms += u64_max(ms, 1);
        return;
    }
    if (!env_timer_active(&p->library.timer))
        env_timer_start(p->library.env, &p->library.timer, u64_min(ms, 1000) * MS);
    fiber_pause(p->fiber);
    if (p->alarm_ms != 0 && now_ms(&p->host) >= p->alarm_ms) {
        p->host.interrupted = 1;
        p->alarm_ms = 0;
    }
}

static void sleep_for(struct program_host *h, uint64_t ms)
{
    struct sim_program *p = sim_program_of(h);
    bool was_interrupted = h->interrupted;
    for (uint64_t until = now_ms(h) + ms; now_ms(h) < until && h->interrupted == was_interrupted;)
        pause_for(p, until - now_ms(h));
}

void sim_program_suspend(struct sim_program *p, uint64_t ms)
{
    p->is_woken = false;
    for (uint64_t until = now_ms(&p->host) + ms;
         now_ms(&p->host) < until && !p->is_woken && !p->is_killed;)
        pause_for(p, until - now_ms(&p->host));
}

void sim_program_wake(struct sim_program *p)
{
    p->is_woken = true;
    if (sim_program_runs(p))
        sim_library_wake(&p->library);
}

/* ---- The cluster ---- */

static struct sim_program *program_of_client(struct client_host *h)
{
    return container_of(h, struct sim_program, library.host);
}

static uint64_t client_clock(struct client_host *h)
{
    struct sim_program *p = program_of_client(h);
    return env_now(p->library.env) + p->skipped_ms * MS;
}

static void client_wait(struct client_host *h, int timeout_ms)
{
    pause_for(program_of_client(h), timeout_ms < 0 ? 1000 : (uint64_t)timeout_ms);
}

static ssize_t send_unless_killed(struct client_host *h, int socket, const struct iovec *iov,
                                  size_t n)
{
    struct sim_program *p = program_of_client(h);
    struct net_frame frame;
    size_t size;
    for (size_t i = 0; i < n && p->watcher->sending != NULL && !p->is_killed; i++)
        if (net_frame_decode(bytes_from(iov[i].iov_base, iov[i].iov_len), NET_FRAME_MAX, &frame,
                             &size) == ERR_OK)
            p->watcher->sending(p, frame.method, frame.body);
    if (!p->is_killed)
        return p->send(h, socket, iov, n);
    errno = ECONNRESET;
    return -1;
}

static int refuse_connection(struct client_host *, int)
{
    return ECONNREFUSED;
}

static int connect_to_cluster(struct program_host *h, const struct flotilla_options *options,
                              struct flotilla **ret, struct flotilla_error *error)
{
    struct flotilla_options plain = *options;
    plain.ca_file = NULL;
    return client_open_on(&sim_program_of(h)->library.host, &plain, ret, error);
}

/* ---- Output ---- */

static ssize_t write_output(void *user, const char *text, size_t len)
{
    struct sim_program *p = user;
    char who[16];
    snprintf(who, sizeof who, "%c%u", p->runner->letter, p->id);
    for (size_t i = 0; i < len && !p->is_killed; i++) {
        size_t used = strlen(p->said);
        if (used + 1 == sizeof p->said)
            memmove(p->said, p->said + 1, used--);
        p->said[used] = text[i] == '\n' ? ' ' : text[i];
        if (text[i] != '\n') {
            must_append(&p->line, bytes_from(&text[i], 1));
        } else if (p->line.len > 0) {
            sim_cluster_trace(p->runner->cluster, who, "%.*s", (int)p->line.len,
                              (const char *)p->line.data);
            buf_clear(&p->line);
        }
    }
    return (ssize_t)len;
}

/* ---- Beginning and ending ---- */

static void run_main(void *user)
{
    struct sim_program *p = user;
    char *words[WORDS_MAX + 1] = { 0 }, *argv[WORDS_MAX + 1];
    assert(p->words.count <= WORDS_MAX);
    for (size_t i = 0; i < p->words.count; i++)
        words[i] = must_format("%.*s", (int)p->words.items[i].bytes.len,
                               (const char *)p->words.items[i].bytes.data);
    memcpy(argv, words, sizeof argv); /* the program changes their order */
    char *suffix = strstr(words[0], ".lua");
    if (suffix != NULL) {
        *suffix = '\0';
        p->host.module = words[0];
    }
    int code = p->is_killed ? 0 : p->runner->main(&p->host, (int)p->words.count, argv);
    p->code = p->is_killed ? SIM_PROGRAM_KILLED : code;
    for (size_t i = 0; i < p->words.count; i++)
        free(words[i]);
}

static void resume(struct env_timer *timer)
{
    struct sim_program *p = container_of(timer, struct sim_program, library.timer);
    struct sim_runner *r = p->runner;
    p->is_on_cpu = true;
    fiber_run(p->fiber);
    p->is_on_cpu = false;
    if (fiber_has_function(p->fiber))
        return;
    fiber_close(p->fiber);
    fclose(p->host.output);
    env_timer_stop(p->library.env, timer);
    assert(list_empty(&p->library.sockets));
    sim_cluster_trace(r->cluster, "program", "%c%u exits with %d", r->letter, p->id, p->code);
    if (p->host.has_crashed && !p->is_killed && r->crash[0] == '\0')
        snprintf(r->crash, sizeof r->crash, "a command has crashed: %s", p->said);
    for (size_t i = p->id; i < r->count; i++)
        if (r->processes[i]->parent == p)
            sim_program_kill(r->processes[i]);
}

struct sim_program *sim_program_spawn(struct sim_runner *r, const struct sim_watcher *watcher,
                                      void *user, const struct value *words)
{
    struct sim_program *p = must_calloc(1, sizeof *p);
    must_grow(r->processes, r->cap, r->count + 1);
    r->processes[r->count++] = p;
    *p = (struct sim_program){
        .code = SIM_PROGRAM_RUNS,
        .user = user,
        .runner = r,
        .host = { .output = must_have(
                      fopencookie(p, "w", (cookie_io_functions_t){ .write = write_output })),
                  .scripts = sim_program_scripts,
                  .script_count = sim_program_scripts_count,
                  .now_ms = now_ms,
                  .wall_ms = wall_ms,
                  .sleep = sleep_for,
                  .connect = connect_to_cluster },
        .watcher = watcher,
        .fiber = must_have(fiber_open()),
        .id = (unsigned)r->count,
        .variables.kind = VALUE_MAP
    };
    setvbuf(p->host.output, NULL, _IOLBF, 0);
    sim_program_set_calls(&p->host);
    value_put_copy(&p->words, words);
    sim_library_init(&p->library, sim_cluster_client_env(r->cluster, 0));
    p->library.host.now = client_clock;
    p->library.host.wait = client_wait;
    p->send = p->library.host.send;
    p->library.host.send = send_unless_killed;
    p->library.timer.fire = resume;
    fiber_assign(p->fiber, run_main, p);
    sim_library_wake(&p->library);
    return p;
}

/* Adds options that replace those in the simulator's own environment. The first endpoint is a random one. */
static void add_global_options(struct sim_runner *r, struct value *words)
{
    unsigned nodes = sim_cluster_config(r->cluster)->nodes;
    uint64_t first = prng_below(&r->prng, nodes);
    value_put_text(value_add(words), "flotilla");
    value_put_text(value_add(words), "--certs=");
    value_put_text(value_add(words), "--user=");
    struct value *endpoint = value_add(words);
    value_put_text(endpoint, "--endpoint=");
    for (unsigned i = 0; i < nodes; i++)
        must_printf(&endpoint->bytes, "%s%s", i > 0 ? "," : "",
                    sim_cluster_address(r->cluster, (unsigned)((first + i) % nodes)));
}

struct sim_program *sim_program_start(struct sim_runner *r, const struct sim_watcher *watcher,
                                      void *user, const char *fmt, ...)
{
    static const struct sim_watcher nobody = { 0 };
    struct value words = { .kind = VALUE_LIST };
    char line[400], *rest = line;
    va_list args;
    va_start(args, fmt);
    vsnprintf(line, sizeof line, fmt, args);
    va_end(args);
    sim_cluster_trace(r->cluster, "program", "%c%zu starts: %s", r->letter, r->count + 1, line);
    if (strstr(line, ".lua") == NULL)
        add_global_options(r, &words);
    for (const char *word; (word = strtok_r(rest, " ", &rest)) != NULL;)
        value_put_text(value_add(&words), word);
    struct sim_program *p = sim_program_spawn(r, watcher != NULL ? watcher : &nobody, user, &words);
    value_put_nil(&words);
    return p;
}

bool sim_program_runs(const struct sim_program *p)
{
    return p != NULL && p->code == SIM_PROGRAM_RUNS;
}

void sim_program_kill(struct sim_program *p)
{
    if (!sim_program_runs(p) || p->is_killed)
        return;
    p->is_killed = true;
    p->host.interrupted = 1;
    p->library.host.connect_error = refuse_connection;
    if (!p->is_on_cpu)
        resume(&p->library.timer);
}

bool sim_program_terminate(struct sim_program *p)
{
    if (!sim_program_runs(p) || !p->host.catches_sigterm) {
        sim_program_kill(p);
        return false;
    }
    bool is_first = !p->is_terminated;
    sim_cluster_trace(p->runner->cluster, "program", "%c%u gets SIGTERM", p->runner->letter, p->id);
    p->is_terminated = true;
    p->host.interrupted = 1;
    sim_library_wake(&p->library);
    return is_first;
}

void sim_runner_free(struct sim_runner *r)
{
    for (size_t i = 0; i < r->count; i++)
        sim_program_kill(r->processes[i]);
    for (size_t i = 0; i < r->count; i++) {
        value_put_nil(&r->processes[i]->words);
        value_put_nil(&r->processes[i]->variables);
        buf_free(&r->processes[i]->line);
        free(r->processes[i]);
    }
    free(r->processes);
}
