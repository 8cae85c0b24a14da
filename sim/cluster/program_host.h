/* What the program `flotilla` uses in place of the operating system when one of its commands runs on a simulated
 * machine. program.h implements it, and cli/hosted.c is the other side. */
#pragma once

#include <signal.h>
#include <stdio.h>

#include "base/embed.h"
#include "base/value.h"

struct flotilla;
struct flotilla_error;
struct flotilla_options;

struct program_host {
    FILE *output;       /* all three standard streams */
    const char *module; /* its run_thread() runs in place of a command; NULL: none */
    const struct embedded_file *scripts; /* they replace the program's scripts of the same names */
    size_t script_count;
    volatile sig_atomic_t interrupted;
    bool catches_sigterm;
    bool has_crashed; /* with an error of Lua */

    uint64_t (*now_ms)(struct program_host *h);
    uint64_t (*wall_ms)(struct program_host *h);
    void (*sleep)(struct program_host *h, uint64_t ms); /* a signal ends it early */
    /* Like flotilla_open(). */
    int (*connect)(struct program_host *h, const struct flotilla_options *options,
                   struct flotilla **ret, struct flotilla_error *error);
    err_t (*read_file)(struct program_host *h, const char *path, struct buf *ret, struct err *e);
    /* The file appears complete or not at all. After an error it may exist. */
    err_t (*write_file)(struct program_host *h, const char *path, struct bytes content,
                        struct err *e);
    /* Gets each call of a primitive (cli/primitives.c) first. True: it has answered in `ret`, a map. */
    bool (*before)(struct program_host *h, const char *name, const struct value *in,
                   struct value *ret);
    /* Gets the answer if the program's own primitive has given it. */
    void (*after)(struct program_host *h, const char *name, const struct value *in,
                  const struct value *ret);
};

/* Runs a command line, and returns its exit code. */
typedef int program_main(struct program_host *host, int argc, char **argv);
