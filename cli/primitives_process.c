/* The primitives for threads, child processes and signals: what lua/posix.lua cannot do by the FFI. */
#include <errno.h>
#include <fcntl.h>
#include <stdlib.h>
#include <sys/prctl.h>
#include <unistd.h>

#include "base/duration.h"
#include "fork_tied.h"
#include "primitives_int.h"

/* ---- A second thread ---- */

static bool start_thread(struct run *r, void *(*body)(void *run))
{
    sigset_t all, before;
    sigfillset(&all); /* signals must interrupt this thread, not the new one */
    pthread_sigmask(SIG_BLOCK, &all, &before);
    r->process.has_thread = true;
    if (pthread_create(&r->process.thread, NULL, body, r) != 0)
        r->process.has_thread = false;
    pthread_sigmask(SIG_SETMASK, &before, NULL);
    return r->process.has_thread;
}

static void *exit_after_interrupt(void *run)
{
    enum { PATIENCE_MS = 2000, POLL_MS = 5 };
    struct run *r = run;
    for (unsigned ms = 0; r->process.has_thread; ms += *r->interrupted ? POLL_MS : 0) {
        if (ms >= PATIENCE_MS)
            _exit(CLI_INTERRUPTED);
        usleep(POLL_MS * 1000);
    }
    return NULL;
}

/* Until join_thread(), the process ends a moment after Ctrl-C, even in a call that hangs. */
PRIMITIVE(start_watchdog)
{
    start_thread(r, exit_after_interrupt);
    return CLI_OK;
}

static void *ask_lua(void *run)
{
    struct process *p = &((struct run *)run)->process;
    cli_ask_lua(&p->thread_cli, &p->thread_request, NULL);
    return NULL;
}

/* Passes `in` to lua/main.lua in another Lua state. Returns false if the thread has not started. */
PRIMITIVE(start_lua_thread)
{
    r->process.thread_cli = *r->cli;
    value_put_copy(&r->process.thread_request, in);
    value_put_bool(ret, start_thread(r, ask_lua));
    return CLI_OK;
}

PRIMITIVE(join_thread)
{
    if (atomic_exchange(&r->process.has_thread, false))
        pthread_join(r->process.thread, NULL);
    value_put_nil(&r->process.thread_request);
    return CLI_OK;
}

/* ---- Child processes ---- */

/* Lets the kernel kill the caller's process group when the pipe `fd` loses its writer. */
static void tie_group_to(int fd)
{
    enum { ABOVE_SCRIPTS = 100 }; /* they reuse low descriptors */
    fcntl(fd, F_SETOWN, -getpid());
    fcntl(fd, F_SETSIG, SIGKILL);
    fcntl(fd, F_SETFL, O_ASYNC);
    fcntl(fd, F_DUPFD, ABOVE_SCRIPTS); /* this copy stays open in the command */
}

[[noreturn]] static void execute(struct run *r, char **command, char **variables)
{
    while (*variables != NULL)
        putenv(*variables++);
    sigprocmask(SIG_SETMASK, &r->process.mask_before, NULL);
    if (*r->interrupted)
        _exit(CLI_INTERRUPTED);
    execvp(command[0], command);
    int why = errno;
    _exit(cli_fail(r->cli, why == ENOENT ? EXIT_NOT_FOUND : EXIT_CANNOT_RUN,
                   "cannot run \"%s\": %s", command[0], strerror(why)));
}

PRIMITIVE(end_command)
{
    fcntl(r->process.lifeline[0], F_SETFL,
          0); /* spares what the command has left running on purpose */
    close(r->process.lifeline[0]);
    close(r->process.lifeline[1]);
    pthread_sigmask(SIG_SETMASK, &r->process.mask_before, NULL);
    return CLI_OK;
}

/* Returns the process id of a command that dies with this process. Until end_command(), `signals` wait for
 * next_signal(). */
PRIMITIVE(start_command)
{
    struct process *p = &r->process;
    const struct value *signals = value_get(in, "signals");
    bool own_group = value_get_bool(in, "own_group", false);
    if (pipe2(p->lifeline, O_CLOEXEC) != 0)
        return cli_fail(r->cli, CLI_FAILED, "cannot start a process: %s", strerror(errno));
    sigemptyset(&p->signals);
    for (size_t i = 0; i < signals->count; i++)
        sigaddset(&p->signals, (int)signals->items[i].number);
    signal(SIGCHLD, SIG_DFL);         /* if it were ignored, the exit code would be lost */
    prctl(PR_SET_CHILD_SUBREAPER, 1); /* so that no zombie stays in the group */
    pthread_sigmask(SIG_BLOCK, &p->signals, &p->mask_before);
    pid_t child = fork_tied(own_group, SIGKILL);
    if (child == 0 && own_group)
        tie_group_to(p->lifeline[0]);
    if (child == 0)
        execute(r, words_of(r, value_get(in, "words")), words_of(r, value_get(in, "variables")));
    if (child < 0) {
        cli_warn(r->cli, "cannot start a process: %s", strerror(errno));
        end_command(r, in, ret);
        return CLI_FAILED;
    }
    value_put_number(ret, child);
    return CLI_OK;
}

/* Waits for less than a second. The result is nil if no signal has come. */
PRIMITIVE(next_signal)
{
    siginfo_t got;
    const struct timespec limit = { .tv_nsec = (long)(value_get_u64(in, "ms", 0) * MS) };
    if (sigtimedwait(&r->process.signals, &got, &limit) > 0) {
        value_put_map(ret);
        value_set_number(ret, "number", got.si_signo);
        value_set_bool(ret, "is_from_terminal", got.si_code == SI_KERNEL);
    }
    return CLI_OK;
}

/* Runs "flotilla COMMAND --config CONFIG", and returns its process id. Ctrl-C does not reach its process group. */
PRIMITIVE(start_node)
{
    pid_t child = fork_tied(/* own_group */ true, SIGTERM);
    if (child < 0)
        return cli_fail(r->cli, CLI_FAILED, "could not start a process: %s", strerror(errno));
    value_put_number(ret, child);
    if (child > 0)
        return CLI_OK;
    int fd = open(field(r, in, "output"), O_WRONLY | O_CREAT | O_APPEND, 0600),
        null = open("/dev/null", O_RDONLY);
    if (fd < 0 || null < 0 || dup2(null, 0) < 0 || dup2(fd, 1) < 0 || dup2(fd, 2) < 0)
        _exit(EXIT_CANNOT_RUN);
    /* FLOTILLA_DATA_DIR and the like are meant for another node, and would win over the config. */
    char **kept = environ;
    for (char **at = environ; *at != NULL; at++)
        if (strncmp(*at, "FLOTILLA_", 9) != 0)
            *kept++ = *at;
    *kept = NULL;
    execl(field(r, in, "program"), "flotilla", field(r, in, "command"), "--config",
          field(r, in, "config"), (char *)NULL);
    _exit(EXIT_CANNOT_RUN);
}

/* Forgets a Ctrl-C, and acts as if another one came after `ms`. Call catch_interrupts() first. */
PRIMITIVE(interrupt_after)
{
    struct sigaction action;
    sigaction(SIGINT, NULL, &action);
    sigaction(SIGALRM, &action, NULL);
    *r->interrupted = 0;
    alarm((unsigned)(value_get_u64(in, "ms", 0) / 1000));
    return CLI_OK;
}

/* From now on, children leave no zombies. */
PRIMITIVE(let_kernel_reap)
{
    sigaction(SIGCHLD, &(struct sigaction){ .sa_handler = SIG_DFL, .sa_flags = SA_NOCLDWAIT },
              NULL);
    return CLI_OK;
}

/* Runs another command line in this process. */
PRIMITIVE(run_words)
{
    struct cli sub = { .in = r->cli->in,
                       .out = r->cli->out,
                       .err = r->cli->err,
                       .catch_interrupts = r->cli->catch_interrupts,
                       .commit = r->cli->commit };
    char **words = words_of(r, value_get(in, "words"));
    int code = cli_main(&sub, (int)value_get(in, "words")->count, words);
    free(words);
    return code;
}

const struct primitive primitives_process[] = {
    { "start_watchdog", start_watchdog },
    { "start_lua_thread", start_lua_thread },
    { "join_thread", join_thread },
    { "end_command", end_command },
    { "start_command", start_command },
    { "next_signal", next_signal },
    { "start_node", start_node },
    { "let_kernel_reap", let_kernel_reap },
    { "run_words", run_words },
    { "interrupt_after", interrupt_after },
    { 0 },
};
