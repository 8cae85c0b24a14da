/* Shared by program.c, which has the processes, and program_calls.c, which answers their calls to the system. */
#pragma once

#include "base/container.h"
#include "program.h"

static inline struct sim_program *sim_program_of(struct program_host *h)
{
    return container_of(h, struct sim_program, host);
}

/* Starts a process with a list of words, of which the first names the program. */
struct sim_program *sim_program_spawn(struct sim_runner *r, const struct sim_watcher *watcher,
                                      void *user, const struct value *words);
/* Sets the functions of `h` for files and primitives. */
void sim_program_set_calls(struct program_host *h);
