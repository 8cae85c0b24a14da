/* flotilla lock, and flotilla elect.
 *
 *   wait for the key --> run the command --> it ends --------------------------------------> release the key
 *                              '--> only a sixth of the lease is left: SIGTERM --> a sixth later: SIGKILL */
#include <errno.h>
#include <fcntl.h>
#include <inttypes.h>
#include <limits.h>
#include <pthread.h>
#include <stdatomic.h>
#include <stdlib.h>
#include <sys/prctl.h>
#include <sys/wait.h>
#include <unistd.h>

#include "base/duration.h"
#include "expiry.h"
#include "progress.h"

enum { TTL_MS = 15000, DAY_MS = 86400000, SLICE_MS = 500, POLL_MS = 20, GRACES_PER_TTL = 6 };
/* as in shells */
enum { EXIT_CANNOT_RUN = 126, EXIT_NOT_FOUND = 127, EXIT_SIGNALS = 128 };

struct holder {
    const char *name, *value;
    uint64_t ttl_ms, wait_ms;
    volatile sig_atomic_t *interrupted;
    atomic_bool is_waiting;
    struct flotilla_lease *lease;
    char token[24];
    bool is_lost;
    int lifeline[2]; /* a pipe whose writing end closes when this process dies */
};

static int take(struct cli *cli, struct holder *h, uint64_t began)
{
    struct flotilla_error error;
    bool was_held = false;
    for (uint64_t slice_ms = 0;;) {
        int rc = flotilla_lock(cli->db, cli->ns, FLOTILLA_TEXT(h->name), FLOTILLA_TEXT(h->value),
                               (uint32_t)h->ttl_ms, (int)slice_ms, &h->lease, &error);
        if (*h->interrupted)
            return CLI_INTERRUPTED;
        if (rc == FLOTILLA_OK)
            return CLI_OK;
        uint64_t waited_ms = progress_now() - began,
                 left_ms = waited_ms < h->wait_ms ? h->wait_ms - waited_ms : 0;
        bool is_held = rc == FLOTILLA_CONFLICT;
        if (!is_held && (!cli_is_outage(rc) || left_ms == 0))
            return cli_error(cli, &error);
        if (left_ms == 0)
            return cli_fail(cli, CLI_NO, "could not take \"%s\": %s", h->name, error.message);
        if (slice_ms == 0 || is_held != was_held)
            cli_warn(cli, "waiting for \"%s\": %s", h->name, error.message);
        was_held = is_held;
        slice_ms = left_ms < SLICE_MS ? left_ms : SLICE_MS;
    }
}

/* In an outage a call lasts for the whole --timeout, and signals do not end it. So this thread ends the process, a
 * moment after Ctrl-C. If the call has created the key meanwhile, that expires, as it would after the timeout. */
static void *end_if_call_hangs(void *holder)
{
    enum { PATIENCE_MS = 2000 };
    struct holder *h = holder;
    for (unsigned waited_ms = 0; h->is_waiting; waited_ms += *h->interrupted ? POLL_MS : 0) {
        if (waited_ms >= PATIENCE_MS)
            _exit(CLI_INTERRUPTED);
        usleep(POLL_MS * 1000);
    }
    return NULL;
}

static int connect_and_take(struct cli *cli, struct holder *h)
{
    uint64_t began = progress_now();
    pthread_t thread;
    sigset_t all, before;
    h->is_waiting = true;
    sigfillset(&all); /* signals must interrupt this thread, not the new one */
    pthread_sigmask(SIG_BLOCK, &all, &before);
    bool has_thread = pthread_create(&thread, NULL, end_if_call_hangs, h) == 0;
    pthread_sigmask(SIG_SETMASK, &before, NULL);
    cli->wait_ms = h->wait_ms <= DAY_MS ? (uint32_t)h->wait_ms : CLI_WAIT_FOREVER;
    int code = cli_namespace(cli);
    if (code == CLI_OK && !*h->interrupted)
        code = take(cli, h, began);
    h->is_waiting = false;
    if (has_thread)
        pthread_join(thread, NULL);
    return *h->interrupted ? CLI_INTERRUPTED : code;
}

/* Returns true, once, when the holder has to stop. */
static bool notices_loss(struct cli *cli, struct holder *h)
{
    if (h->is_lost || flotilla_lease_left(h->lease) > h->ttl_ms / GRACES_PER_TTL)
        return false;
    cli_warn(cli, "lost \"%s\": it was revoked, or could not be renewed within --ttl", h->name);
    h->is_lost = true;
    return true;
}

static int hold_until_interrupted(struct cli *cli, struct holder *h)
{
    fprintf(cli->out, "%s\n", h->token);
    fflush(cli->out);
    while (!*h->interrupted && !notices_loss(cli, h))
        usleep(POLL_MS * 1000);
    return CLI_OK;
}

/* Lets the kernel kill the caller's process group when the pipe `fd` loses its writer. */
static void tie_group_to(int fd)
{
    enum { ABOVE_SCRIPTS = 100 }; /* they reuse low descriptors */
    fcntl(fd, F_SETOWN, -getpid());
    fcntl(fd, F_SETSIG, SIGKILL);
    fcntl(fd, F_SETFL, O_ASYNC);
    fcntl(fd, F_DUPFD, ABOVE_SCRIPTS); /* this copy stays open in the command */
}

/* Returns the process id, or -1. The command gets the signal mask `mask`, and dies with this process. */
static pid_t start_command(struct cli *cli, const struct holder *h, char **command, bool own_group,
                           const sigset_t *mask)
{
    pid_t parent = getpid(), child = fork();
    if (child >= 0 && own_group)
        setpgid(child, 0); /* in both processes, because either may run first */
    if (child != 0)
        return child;
    if (prctl(PR_SET_PDEATHSIG, SIGKILL) != 0 || getppid() != parent)
        _exit(EXIT_CANNOT_RUN);
    if (own_group)
        tie_group_to(h->lifeline[0]);
    setenv("FLOTILLA_LOCK", h->name, /* overwrite */ 1);
    setenv("FLOTILLA_LOCK_TOKEN", h->token, /* overwrite */ 1);
    sigprocmask(SIG_SETMASK, mask, NULL);
    if (*h->interrupted)
        _exit(CLI_INTERRUPTED);
    execvp(command[0], command);
    int why = errno;
    _exit(cli_fail(cli, why == ENOENT ? EXIT_NOT_FOUND : EXIT_CANNOT_RUN, "cannot run \"%s\": %s",
                   command[0], strerror(why)));
}

/* Sends a signal to a process group (`target` < 0), or to a process and its descendants. */
static void signal_all(pid_t target, int number)
{
    char path[64], children[4096] = "";
    snprintf(path, sizeof path, "/proc/%d/task/%d/children", (int)target, (int)target);
    int fd = open(path, O_RDONLY | O_CLOEXEC);
    if (fd >= 0) {
        (void)!read(fd, children, sizeof children - 1);
        close(fd);
    }
    kill(target, number);
    char *at = children;
    for (long child; (child = strtol(at, &at, 10)) > 0 && *at == ' ';)
        signal_all((pid_t)child, number);
}

/* Waits a moment for a signal, and passes it on. Returns true if it may end the command. */
static bool pass_signal(pid_t target, const sigset_t *signals)
{
    siginfo_t got;
    int number = sigtimedwait(signals, &got, &(struct timespec){ .tv_nsec = POLL_MS * MS });
    if (number <= 0 || number == SIGCHLD || number == SIGPIPE)
        return false;
    if (number == SIGTSTP) { /* the command must not run while nobody renews the lock */
        signal_all(target, SIGSTOP);
        raise(SIGSTOP);
        signal_all(target, SIGCONT);
        return false;
    }
    /* The terminal's signals reach a command in this process group by themselves. */
    if (target < 0 || got.si_code != SI_KERNEL)
        signal_all(target, number);
    return true;
}

/* Waits for the command, and returns its exit code. `target`: the command, or its process group. After a signal it
 * waits for the whole group, because a shell ends at once while its child still cleans up. */
static int supervise(struct cli *cli, struct holder *h, pid_t target, const sigset_t *signals)
{
    uint64_t polls_left = h->ttl_ms / GRACES_PER_TTL / POLL_MS;
    bool was_signalled = false;
    int code = -1, status;
    while (code < 0 || ((was_signalled || h->is_lost) && target < 0 && kill(target, 0) == 0)) {
        was_signalled |= pass_signal(target, signals);
        if (notices_loss(cli, h))
            signal_all(target, SIGTERM);
        else if (h->is_lost && --polls_left == 0)
            signal_all(target, SIGKILL);
        for (pid_t ended; (ended = waitpid(-1, &status, WNOHANG)) > 0;)
            if (ended == abs(target))
                code = WIFEXITED(status) ? WEXITSTATUS(status) : EXIT_SIGNALS + WTERMSIG(status);
    }
    return code;
}

static int run_command(struct cli *cli, struct holder *h, char **command)
{
    static const int handled[] = { SIGCHLD, SIGPIPE, SIGINT, SIGTERM, SIGHUP, SIGQUIT };
    /* In a group of its own, the command could not read from the terminal. */
    bool own_group = !isatty(STDIN_FILENO);
    sigset_t signals, before;
    if (pipe2(h->lifeline, O_CLOEXEC) != 0)
        return cli_fail(cli, CLI_FAILED, "cannot start a process: %s", strerror(errno));
    sigemptyset(&signals);
    for (size_t i = 0; i < sizeof handled / sizeof *handled; i++)
        sigaddset(&signals, handled[i]);
    if (own_group)
        sigaddset(&signals, SIGTSTP);
    signal(SIGCHLD, SIG_DFL);         /* if it were ignored, the exit code would be lost */
    prctl(PR_SET_CHILD_SUBREAPER, 1); /* so that no zombie stays in the group */
    pthread_sigmask(SIG_BLOCK, &signals, &before);
    pid_t child = start_command(cli, h, command, own_group, &before);
    int code = child < 0 ? cli_fail(cli, CLI_FAILED, "cannot start a process: %s", strerror(errno))
                         : supervise(cli, h, own_group ? -child : child, &signals);
    fcntl(h->lifeline[0], F_SETFL, 0); /* spares what the command has left running on purpose */
    close(h->lifeline[0]);
    close(h->lifeline[1]);
    pthread_sigmask(SIG_SETMASK, &before, NULL);
    return code;
}

static void release(struct cli *cli, struct holder *h)
{
    struct flotilla_error error;
    int rc = h->is_lost ? FLOTILLA_OK : flotilla_lease_revoke(h->lease, &error);
    h->is_lost = h->is_lost || rc == FLOTILLA_CONFLICT;
    if (rc == FLOTILLA_CONFLICT)
        cli_warn(cli, "lost \"%s\" before its release: %s", h->name, error.message);
    else if (rc != FLOTILLA_OK)
        cli_warn(cli, "could not release \"%s\", so it expires by itself: %s", h->name,
                 error.message);
    flotilla_lease_close(h->lease);
}

/* `command` ends with NULL, like the arguments of main(); NULL: there is none. */
static int hold(struct cli *cli, const char *name, const char *value, char **command)
{
    struct holder h = { .name = name, .value = value, .ttl_ms = TTL_MS, .wait_ms = UINT64_MAX };
    if (expiry_duration(cli, "ttl", FLOTILLA_LEASE_TTL_MIN_MS, DAY_MS, &h.ttl_ms) != CLI_OK ||
        expiry_duration(cli, "wait", 0, DAY_MS, &h.wait_ms) != CLI_OK)
        return CLI_USAGE;
    h.interrupted = cli->catch_interrupts(/* and_sigterm */ true);
    int code = connect_and_take(cli, &h);
    if (code == CLI_OK && !notices_loss(cli, &h)) {
        snprintf(h.token, sizeof h.token, "%" PRIu64, flotilla_lease_token(h.lease));
        code = command != NULL ? run_command(cli, &h, command) : hold_until_interrupted(cli, &h);
    }
    if (h.lease != NULL)
        release(cli, &h);
    return h.is_lost ? CLI_FAILED : code;
}

static int run_lock(struct cli *cli, int argc, char **argv)
{
    char host[HOST_NAME_MAX + 1] = "", value[sizeof host + 32];
    gethostname(host, HOST_NAME_MAX);
    snprintf(value, sizeof value, "process %d on %s", (int)getpid(), host);
    return hold(cli, argv[0], value, argc > 1 ? argv + 1 : NULL);
}

static int run_elect(struct cli *cli, int argc, char **argv)
{
    return hold(cli, argv[0], argv[1], argc > 2 ? argv + 2 : NULL);
}

static const struct cli_option options[] = {
    { "ttl", 0, "DURATION", "how long the key outlives a holder that has died (default: 15s)" },
    { "wait", 0, "DURATION",
      "exit with 1 if the key is still held after this time; 0: at once (default: no limit)" },
    { 0 },
};

const struct cli_command cli_lock_commands[] = {
    { .name = "lock",
      .arguments = "NAME [-- COMMAND...]",
      .summary = "run a command while holding a lock",
      .detail =
          "Waits for the key NAME in a namespace of the mode txn, renews it while the command runs, and exits with the\n"
          "command's code. The command gets NAME in $FLOTILLA_LOCK and the fencing token in $FLOTILLA_LOCK_TOKEN. If the lock\n"
          "is lost, the command is ended, and the exit code is 3. Without a command: prints the token, and holds the lock\n"
          "until Ctrl-C.\n",
      .examples = "flotilla lock -n app locks/report -- ./report.sh --daily\n"
                  "flotilla lock -n app locks/cron --wait 0 -- ./cleanup.sh\n",
      .options = options,
      .least = 1,
      .most = -1,
      .connects = true,
      .has_namespace = true,
      .run = run_lock },
    { .name = "elect",
      .arguments = "NAME VALUE [-- COMMAND...]",
      .summary = "wait to become the leader, then run a command",
      .detail =
          "Like flotilla lock, but the key has VALUE while this process leads. Others find the leader with kv get or watch.\n",
      .examples = "flotilla elect -n app leader/mailer host1:8080 -- ./mailer\n",
      .options = options,
      .least = 2,
      .most = -1,
      .connects = true,
      .has_namespace = true,
      .run = run_elect },
    { 0 },
};
