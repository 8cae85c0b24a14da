/* Commands of the program `flotilla` as processes on a client's machine. Each runs the shipped Lua and C on a fiber.
 *
 *   real       the command line, cli/lua except posix.lua, libflotilla, the formats of backups, encryption
 *   simulated  sockets, clocks, signals, child processes, random ids, environment variables, files (files.h)
 *
 * A killed process runs to its end at once, so that it frees its memory. Meanwhile all that it tries fails. */
#pragma once

#include "base/prng.h"
#include "files.h"
#include "library.h"
#include "sim_cluster/cluster.h"
#include "sim_cluster/program_host.h"

/* All paths begin with this. No real file can have such a path. */
#define SIM_PROGRAM_ROOT "/dev/null/"

/* Exit codes: those of `flotilla`, and of a shell. */
enum { SIM_PROGRAM_RUNS = -1, SIM_PROGRAM_INTERRUPTED = 130, SIM_PROGRAM_KILLED = 137 };

struct sim_program;

/* A call of a primitive, of a mechanism of repositories, of an admin verb, or a request such as ChangesPlan. */
struct sim_step {
    struct bytes name;
    const struct value *in; /* the arguments; may be NULL */
};

/* Shows the steps of a process and its children. Each function may be NULL, and runs on the process's fiber. */
struct sim_watcher {
    void (*before)(struct sim_program *p, struct sim_step step); /* may sleep, or send a signal */
    void (*after)(struct sim_program *p, struct sim_step step, const struct value *result);
    /* Answers the primitive `simulator`. */
    void (*answer)(struct sim_program *p, const struct value *in, struct value *ret);
    void (*written)(struct sim_program *p, const char *path);
    /* Before the first byte of a request is sent. If it kills the process, the request never arrives. */
    void (*sending)(struct sim_program *p, uint16_t method, struct bytes request);
};

/* Starts the processes for one cluster. The owner sets the first fields, and zeroes the others. */
struct sim_runner {
    program_main *main;
    struct sim_cluster *cluster;
    struct sim_files *files;
    struct prng prng;
    char letter;          /* begins the names of its processes in the trace */
    uint64_t file_faults; /* one of so many operations on files is slow, or fails; 0: none */
    bool is_suspended;    /* the processes wait before their next steps */

    char crash[400];                /* the first error of Lua; empty: none */
    struct sim_program **processes; /* all so far; the id of a process is its index + 1 */
    size_t count, cap;
};

struct sim_program {
    int code;       /* SIM_PROGRAM_RUNS, or the exit code */
    char said[300]; /* the end of its last messages */
    void *user;
    struct sim_runner *runner;
    struct sim_program *parent; /* NULL: the simulator has started it */

    /* private */
    struct program_host host;
    struct sim_library library;
    ssize_t (*send)(struct client_host *h, int socket, const struct iovec *iov,
                    size_t n); /* of that */
    const struct sim_watcher *watcher;
    struct fiber *fiber;
    unsigned id;
    struct value words, variables;
    struct buf line;     /* of its output, so far */
    uint64_t alarm_ms;   /* 0: none */
    uint64_t skipped_ms; /* by its clock, since it was killed */
    bool is_killed, is_terminated, is_woken, is_reaped, is_on_cpu;
};

/* Starts `flotilla LINE`, whose words are separated by spaces. It is freed with its runner. A line that begins with
 * NAME.lua runs that script of the folder program/ instead, and its files take no time and never fail. */
struct sim_program *sim_program_start(struct sim_runner *r, const struct sim_watcher *watcher,
                                      void *user, const char *fmt, ...) PRINTF_LIKE(4, 5);
bool sim_program_runs(const struct sim_program *p); /* NULL is allowed */
/* Sends SIGKILL. NULL and a process that has ended are allowed. */
void sim_program_kill(struct sim_program *p);
/* The same with SIGTERM. Returns true if the process catches it, and has had none before. */
bool sim_program_terminate(struct sim_program *p);
/* On the process's fiber: pauses it for `ms`, or until sim_program_wake() or a kill. */
void sim_program_suspend(struct sim_program *p, uint64_t ms);
void sim_program_wake(struct sim_program *p);
/* Kills the processes. Call it before the cluster is freed, and let that run for a moment. */
void sim_runner_free(struct sim_runner *r);

static inline bool sim_step_is(struct sim_step step, const char *name)
{
    return bytes_equal(step.name, BYTES(name));
}
