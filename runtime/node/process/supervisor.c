#include "process/supervisor.h"

#include <errno.h>
#include <fcntl.h>
#include <poll.h>
#include <signal.h>
#include <stdlib.h>
#include <string.h>
#include <sys/mman.h>
#include <sys/prctl.h>
#include <sys/signalfd.h>
#include <sys/socket.h>
#include <sys/wait.h>
#include <time.h>
#include <unistd.h>

#include "base/duration.h"
#include "base/logger.h"
#include "base/must.h"
#include "config/machine.h"
#include "process/service.h"

enum { TURN_MS = 250 };    /* the longest sleep */
enum { ABORT_MS = 10000 }; /* for a store that hangs to write its core file; then it is killed */

struct child {
    enum { WAITING, RUNNING, REFUSED } state;
    uint64_t start_at; /* WAITING: on the monotonic clock */
    pid_t pid;
    bool has_ended;    /* at least once */
    int pipe[2];       /* for its line "ready: ..." */
    char line[1024];   /* that line, until it is printed */
    uint64_t turns;    /* of its loop, when the supervisor last looked */
    uint64_t still_ms; /* for how long they have not changed */
};

struct supervisor {
    const struct config *config;
    int (*run)(void *user, const struct node_supervised *child);
    void *user;
    struct logger *log;
    int signals;
    sigset_t earlier_mask;
    bool is_ready, stops;
    int code;
    unsigned count;
    struct child children[CONFIG_MACHINE_STORES_MAX];
    _Atomic uint64_t *turns; /* for each child, in memory that it shares */
    uint64_t watched_at;     /* on the monotonic clock */
};

static uint64_t clock_ns(clockid_t clock)
{
    struct timespec t;
    clock_gettime(clock, &t);
    return (uint64_t)t.tv_sec * SECOND + (uint64_t)t.tv_nsec;
}

static uint64_t log_wall(void *user)
{
    (void)user;
    return clock_ns(CLOCK_REALTIME);
}

/* Drops the line if nobody reads: the stores must be restarted and stopped all the same. */
static void log_write(void *user, struct bytes line)
{
    struct pollfd out = { .fd = STDERR_FILENO, .events = POLLOUT };
    (void)user;
    if (poll(&out, 1, /* ms */ 0) == 1 && out.revents == POLLOUT)
        (void)!write(out.fd, line.data, line.len);
}

static void start_child(struct supervisor *s, struct child *c)
{
    pid_t parent = getpid();
    unsigned index = (unsigned)(c - s->children);
    s->turns[index] = 0;
    fflush(NULL);
    c->pid = fork();
    c->state = c->pid > 0 ? RUNNING : WAITING;
    c->start_at = clock_ns(CLOCK_MONOTONIC) + SECOND;
    if (c->pid < 0)
        logger_error(s->log, "no process for a store", logger_text("reason", strerror(errno)));
    if (c->pid != 0)
        return;
    struct node_supervised child = { index, c->has_ended, &s->turns[index],
                                     fdopen(c->pipe[1], "w") };
    if (prctl(PR_SET_PDEATHSIG, SIGKILL) != 0 || getppid() != parent || child.ready == NULL)
        _exit(NODE_EXIT_FAILED);
    unsetenv("NOTIFY_SOCKET");
    close(s->signals);
    sigprocmask(SIG_SETMASK, &s->earlier_mask, NULL);
    _exit(s->run(s->user, &child));
}

static void signal_children(struct supervisor *s, int signum)
{
    s->stops = s->stops || signum != SIGHUP;
    for (struct child *c = s->children; c < s->children + s->count; c++)
        if (c->state == RUNNING)
            kill(c->pid, signum);
        else
            c->state = WAITING;
}

static void child_ended(struct supervisor *s, struct child *c, int status)
{
    struct config config;
    int code = WIFEXITED(status) ? WEXITSTATUS(status) : NODE_EXIT_FAILED;
    c->state = code == NODE_EXIT_USAGE || code == NODE_EXIT_STORE ? REFUSED : WAITING;
    c->start_at = clock_ns(CLOCK_MONOTONIC) + SECOND;
    c->has_ended = true;
    if (!s->stops && !s->is_ready && (code == NODE_EXIT_USAGE || code == NODE_EXIT_ADDRESS))
        signal_children(s, SIGTERM);
    /* A refused store does not decide the exit code, whether it ends before the signal or after it. */
    if (s->stops && s->code == NODE_EXIT_CLEAN && code != NODE_EXIT_STORE)
        s->code = code;
    if (s->stops && code == NODE_EXIT_CLEAN)
        return;
    config_machine_store(s->config, (unsigned)(c - s->children), &config);
    logger_error(s->log, "a store has ended", logger_text("data_dir", config.data_dir),
                 WIFEXITED(status) ? logger_i64("exit_code", code)
                                   : logger_i64("signal", WTERMSIG(status)),
                 logger_text("restart", s->stops              ? "no"
                                        : c->state == REFUSED ? "at SIGHUP"
                                                              : "in 1 s"));
}

/* Waits for signals and lines of the children, and handles them. */
static void handle_events(struct supervisor *s)
{
    struct pollfd fds[CONFIG_MACHINE_STORES_MAX + 1] = { { .fd = s->signals, .events = POLLIN } };
    struct signalfd_siginfo info;
    for (unsigned i = 0; i < s->count; i++)
        fds[i + 1] = (struct pollfd){ .fd = s->children[i].pipe[0], .events = POLLIN };
    (void)poll(fds, s->count + 1, TURN_MS);
    while (read(s->signals, &info, sizeof info) == sizeof info)
        if (info.ssi_signo != SIGCHLD)
            signal_children(s, info.ssi_signo == SIGHUP ? SIGHUP : SIGTERM);
    for (struct child *c = s->children; c < s->children + s->count; c++) {
        int status;
        ssize_t len = read(c->pipe[0], c->line, sizeof c->line - 1);
        if (len > 0)
            c->line[len] = '\0';
        if (c->state == RUNNING && waitpid(c->pid, &status, WNOHANG) == c->pid)
            child_ended(s, c, status);
    }
}

/* Ends the stores that hang. A store cannot do that itself: a stopped process handles no signal. The time in which the
 * supervisor did not run either does not count. */
static void watch_children(struct supervisor *s, uint64_t watchdog_ms)
{
    uint64_t now = clock_ns(CLOCK_MONOTONIC), limit_ms = watchdog_ms + /* between two turns */ 1000;
    if (now - s->watched_at < TURN_MS * MS)
        return;
    uint64_t passed_ms = now - s->watched_at < SECOND ? (now - s->watched_at) / MS : TURN_MS;
    s->watched_at = now;
    for (unsigned i = 0; i < s->count; i++) {
        struct child *c = &s->children[i];
        struct config config;
        uint64_t turns = s->turns[i], before_ms = c->still_ms;
        bool is_still = c->state == RUNNING && turns != 0 && turns == c->turns;
        c->still_ms = is_still ? before_ms + passed_ms : 0;
        c->turns = turns;
        if (c->still_ms >= limit_ms + ABORT_MS)
            kill(c->pid, SIGKILL);
        if (c->still_ms < limit_ms || before_ms >= limit_ms)
            continue;
        config_machine_store(s->config, i, &config);
        logger_error(s->log, "a store hangs, and is aborted",
                     logger_text("data_dir", config.data_dir), logger_u64("ms", c->still_ms));
        kill(c->pid, SIGABRT);
        kill(c->pid, SIGCONT);
    }
}

static void print_ready(struct supervisor *s, FILE *ready)
{
    struct buf lines = { 0 };
    for (struct child *c = s->children; c < s->children + s->count; c++)
        if (!s->is_ready && c->line[0] == '\0' && !c->has_ended)
            return;
    for (struct child *c = s->children; c < s->children + s->count; c++) {
        must_append(&lines, BYTES(c->line));
        c->line[0] = '\0';
    }
    if (lines.len > 0) {
        node_service_print(ready, "%.*s", (int)lines.len, (const char *)lines.data);
        node_service_notify("READY=1", /* flags */ 0);
        s->is_ready = true;
    }
    buf_free(&lines);
}

static int supervise(struct supervisor *s, FILE *ready)
{
    for (;;) {
        unsigned running = 0, refused = 0;
        for (struct child *c = s->children; c < s->children + s->count; c++) {
            if (c->state == WAITING && !s->stops && clock_ns(CLOCK_MONOTONIC) >= c->start_at)
                start_child(s, c);
            running += c->state == RUNNING;
            refused += c->state == REFUSED;
        }
        if (s->stops ? running == 0 : refused == s->count)
            return s->stops ? s->code : NODE_EXIT_STORE;
        handle_events(s);
        if (!s->stops)
            print_ready(s, ready);
        if (node_service_watchdog_us() != 0)
            watch_children(s, node_service_watchdog_us() / 1000);
        if (s->is_ready && node_service_watchdog_us() != 0)
            node_service_notify("WATCHDOG=1", MSG_DONTWAIT);
    }
}

int node_supervisor_run(const struct config *config,
                        int (*run)(void *user, const struct node_supervised *child), void *user,
                        FILE *ready)
{
    struct supervisor *s = must_calloc(1, sizeof *s);
    sigset_t handled;
    s->config = config;
    s->run = run;
    s->user = user;
    s->log = logger_new(&(struct logger_config){
        .format = strcmp(config->log.format, "json") == 0 ? LOGGER_JSON : LOGGER_LOGFMT,
        .wall = log_wall,
        .write = log_write });
    sigemptyset(&handled);
    for (const int *signum = (const int[]){ SIGTERM, SIGINT, SIGHUP, SIGCHLD, 0 }; *signum != 0;
         signum++)
        sigaddset(&handled, *signum);
    signal(SIGCHLD, SIG_DFL); /* if it is ignored, exit codes are lost */
    signal(SIGPIPE, SIG_IGN);
    sigprocmask(SIG_BLOCK, &handled, &s->earlier_mask);
    s->signals = signalfd(-1, &handled, SFD_NONBLOCK | SFD_CLOEXEC);
    s->turns = mmap(NULL, CONFIG_MACHINE_STORES_MAX * sizeof *s->turns, PROT_READ | PROT_WRITE,
                    MAP_SHARED | MAP_ANONYMOUS, /* fd */ -1, /* offset */ 0);
    while (s->signals >= 0 && s->turns != MAP_FAILED && s->count < config->machine.stores &&
           pipe2(s->children[s->count].pipe, O_NONBLOCK | O_CLOEXEC) == 0)
        s->count++;
    if (s->count < config->machine.stores)
        node_service_print(stderr, "flotilla: could not start the stores: %s: raise ulimit -n\n",
                           strerror(errno));
    int code = s->count == config->machine.stores ? supervise(s, ready) : NODE_EXIT_FAILED;
    logger_free(s->log);
    free(s); /* the descriptors, `turns` and the blocked signals stay: the process ends */
    return code;
}
