/* The program `flotilla`. Each C file with commands has a table that describes them. The other commands, help and
 * completion are written in Lua (primitives.h).
 *
 *      flotilla kv get --cas k1 -o json
 *               ------ ----- -- ------- a global option, allowed anywhere
 *               |      |     an argument of the command
 *               |      an option of the command
 *               the command: a row of the table in kv.c
 *
 * Results go to standard output; errors, progress and hints go to standard error. */
#pragma once

#include <signal.h>
#include <stdint.h>
#include <stdio.h>

#include "flotilla/client.h"

/* Exit codes, documented in `flotilla help` and docs/reference/command-line.md. `flotilla start` has other
 * exit codes (node/process/main.h). */
enum cli_exit {
    CLI_OK = 0,
    /* A negative result: key not found, conflict, or a failed check or script. Also an admin command that was refused
     * because of its arguments or the state of the cluster. */
    CLI_NO = 1,
    CLI_USAGE = 2, /* a mistake in the command line or the config */
    /* refused, or a local failure; nothing was written, except by commands that write in parts, such as kv load */
    CLI_FAILED = 3,
    CLI_UNREACHABLE = 4,   /* no node answered in time; nothing was written */
    CLI_UNDETERMINED = 5,  /* a write was sent and not answered: its result is unknown */
    CLI_STILL_WAITING = 6, /* a procedure was in tx:wait() until the timeout */
    CLI_RESULT_LOST = 7,   /* a call was done, but its result is not known */
    CLI_INTERRUPTED = 130,
};

enum cli_format { CLI_TABLE, CLI_JSON, CLI_LUA, CLI_RAW };

struct cli_option {
    const char *name; /* long name; NULL ends a list */
    char letter;      /* 0: none */
    /* placeholder for its argument in help texts, such as "N"; NULL: the option has no argument */
    const char *argument;
    const char *doc;
};

struct cli;
struct program_host;
struct cli_command {
    const char *name;      /* one or two words: "tso", "kv put"; NULL ends a list */
    const char *arguments; /* placeholders of the arguments in help texts: "KEY VALUE|-" */
    const char *summary;   /* one line of help */
    const char *detail;    /* more lines of help; may be NULL */
    const char *examples;  /* command lines, each ended by a newline */
    const struct cli_option *options;
    /* names of the columns that a table shows, separated by spaces; NULL: all columns */
    const char *columns;
    bool
        columns_on_terminal; /* `columns` also applies to a terminal, which else shows all that fit */
    int least, most;         /* limits of the number of arguments; `most` -1: no upper limit */
    bool formats;            /* accepts -o (output format) */
    bool connects;      /* accepts --endpoint, --timeout, and the options for TLS and passwords */
    bool has_namespace; /* accepts --namespace */
    bool sets_config;   /* accepts every option of a config as a flag: --log-level */
    int (*run)(struct cli *cli, int argc, char **argv);
};

enum { CLI_OPTIONS_MAX = 30, CLI_FLAGS_MAX = 128 };
struct cli {
    const struct cli_command *command;
    char **words; /* the command line; borrowed */
    int word_count;
    const char *endpoint; /* --endpoint, else $FLOTILLA_ENDPOINT, else the default */
    bool prefers_nearest; /* --nearest */
    /* where the endpoint was set, for messages: "--endpoint", "$FLOTILLA_ENDPOINT" or "the
     * default" */
    const char *endpoint_from;
    const char *certs;          /* --certs, else $FLOTILLA_CERTS; NULL or "": not encrypted */
    const char *user;           /* --user, else $FLOTILLA_USER; NULL or "": no password is used */
    const char *password_file;  /* --password-file; NULL: $FLOTILLA_PASSWORD or the terminal */
    const char *namespace_name; /* --namespace, else "default" */
    bool namespace_given;
    enum cli_format format;
    uint32_t timeout_ms; /* of each call; 0: the default of libflotilla */
    /* How much longer cli_connect() and cli_namespace() wait through an outage; 0: one attempt; or CLI_WAIT_FOREVER. */
    uint32_t wait_ms;
    /* Arguments of the command's options, in the order of command->options. "": given without an
     * argument; NULL: not given. */
    const char *given[CLI_OPTIONS_MAX];
    /* Of a command with `sets_config`: "NAME" or "NAME=VALUE", and the value in the next word, or NULL. */
    const char *flags[CLI_FLAGS_MAX][2];
    size_t flag_count;
    FILE *in, *out, *err;
    /* After this call Ctrl-C sets the returned flag instead of ending the program. With `and_sigterm` the signals
     * SIGTERM and SIGHUP do the same (main.c). */
    volatile sig_atomic_t *(*catch_interrupts)(bool and_sigterm);
    struct program_host *host; /* of a simulated machine; NULL: the operating system */
    const char *commit;        /* from which the program was built; NULL or "": not known */
    struct flotilla *db;       /* set by cli_connect() */
    uint32_t ns;               /* namespace id, set by cli_namespace() */
};

/* ---- run.c: the command line ---- */

/* Runs a command line, and returns the exit code. */
int cli_main(struct cli *cli, int argc, char **argv);
/* Returns command number `i` of those that are written in C; NULL: there are no more. */
const struct cli_command *cli_command_at(size_t i);
const struct cli_option *cli_global_options(void);
/* Handles global option number `which`. Sets `*help` if it is --help. Returns -1 to continue, or an exit code to end
 * the program with. */
int cli_apply_global_option(struct cli *cli, int which, const char *argument, bool *help);
/* Parses the options of cli->command, which begin at words[*first], and checks the number of its arguments. Moves these
 * to the end of `words`, and sets `*first` to the first one. Returns like cli_apply_global_option(). */
int cli_parse(struct cli *cli, int count, char **words, int *first, bool *help);
/* Returns the argument of an option of the running command. "": the option has no argument; NULL:
 * it was not given. */
const char *cli_given(const struct cli *cli, const char *option);
/* Prints a mistake in the command line, with the usage. Returns CLI_USAGE. */
int cli_usage(struct cli *cli, const char *fmt, ...) __attribute__((format(printf, 2, 3)));
/* Prints an error, "flotilla kv get: ...", on standard error. Returns `code`. */
int cli_fail(struct cli *cli, int code, const char *fmt, ...) __attribute__((format(printf, 3, 4)));
/* Prints a warning in the same form. */
void cli_warn(struct cli *cli, const char *fmt, ...) __attribute__((format(printf, 2, 3)));
/* Flushes the output. Returns `code`, but CLI_FAILED instead of CLI_OK if the output could not be written. If the
 * reader of a pipe has ended (EPIPE), that is no error. */
int cli_flush(struct cli *cli, int code);
/* Parses a whole number up to `max`; `what` names it in errors. False: an error was printed, and
 * `*code` is the exit code. */
bool cli_number(struct cli *cli, const char *what, const char *text, uint64_t max, uint64_t *ret,
                int *code);

/* ---- hosted.c: the operating system, or cli->host ---- */

uint64_t cli_now_ms(const struct cli *cli);    /* on a clock that never goes back */
uint64_t cli_wall_ms(const struct cli *cli);   /* since 1970 */
void cli_sleep(const struct cli *cli, int ms); /* a signal ends it early */
/* Like cli->catch_interrupts(). NULL: there is no such function. */
volatile sig_atomic_t *cli_catch_interrupts(const struct cli *cli, bool and_sigterm);
/* Like cli_main(), on a simulated machine. Only the commands for repositories and admin verbs may run there. */
int cli_main_on(struct program_host *host, int argc, char **argv);

/* ---- connect.c: connections to a node ---- */

#define CLI_WAIT_FOREVER UINT32_MAX

/* Opens cli->db, unless it is open. Returns CLI_OK, or prints an error and returns the exit
 * code. */
int cli_connect(struct cli *cli);
/* Connects, and sets cli->ns to the id of the namespace that --namespace names. Returns like cli_connect(). */
int cli_namespace(struct cli *cli);
/* After cli_namespace(): finds out whether the namespace has a mode, such as "txn". Returns a code of libflotilla. */
int cli_has_mode(struct cli *cli, const char *mode, bool *ret, struct flotilla_error *error);
/* Prints the error of a failed call, and returns the exit code for it. */
int cli_error(struct cli *cli, const struct flotilla_error *error);
/* Returns the endpoint of the node's console, a Unix socket. Asks the node for it, unless --socket or --endpoint
 * names the socket. The caller frees the result. NULL: an error was printed, and `*code` is the exit code. */
char *cli_console_endpoint(struct cli *cli, int *code);

/* ---- The commands, one file per group ---- */

extern const struct cli_command cli_node_commands[], cli_kv_commands[], cli_kv_load_commands[],
    cli_kv_dump_commands[], cli_backup_commands[], cli_restore_commands[], cli_recover_commands[],
    cli_policy_commands[], cli_policy_folder_commands[], cli_config_commands[],
    cli_console_commands[], cli_sim_commands[], cli_cert_commands[], cli_token_commands[];
