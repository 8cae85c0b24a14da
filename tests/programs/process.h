/* Runs a node as a real process in tests: starts it, waits for it, kills it.
 *
 * The node is a child process that runs the test program again, with the argument "serve". It is a complete node with
 * libuv, RocksDB and real files, so SIGKILL has the same effect as in production. */
#pragma once

#include <stdint.h>
#include <sys/types.h>

struct process {
    pid_t pid;                   /* 0: not running */
    char endpoint[64];           /* "127.0.0.1:port" */
    char console[256], http[64]; /* addresses; "": the node does not serve them */
};

/* main() calls this first. If the program was started with the argument "serve" or "init", runs the node or creates its
 * store, and returns true: main() then returns `*code`. Always raises the limit of open files first. */
bool process_serve(int argc, char **argv, int *code);
/* Creates a store in `dir`, which must not exist. Exits the test program on failure. */
void process_init(const char *dir);
/* Starts a node on the store in `dir`, and returns when the node is ready. Exits the test program if it does not become
 * ready. `options`: texts such as "limits.connections_max=6000", ended by NULL; NULL: none. */
void process_start(struct process *p, const char *dir, const char *const *options);
/* Sends a signal and waits for the end of the process. Returns its exit code, or 1000 + signal if a signal ended it. */
int process_end(struct process *p, int signum);
/* Waits for the end of the process for at most `ms`; UINT64_MAX: for ever. Returns like process_end(), or -1 if it is
 * still running. */
int process_wait(struct process *p, uint64_t ms);
/* Resident memory of the process in bytes. */
uint64_t process_memory(const struct process *p);
/* Milliseconds of a monotonic clock. */
uint64_t now_ms(void);
void sleep_ms(uint64_t ms);
/* Returns true in builds with sanitizers, which distort time and memory use. */
bool process_sanitized(void);
