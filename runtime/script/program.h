/* Runs embedded scripts that are a part of the program itself, such as its command line. They see the sandbox and the
 * shipped scripts. They are trusted, so only their memory is limited, and they can require "ffi". */
#pragma once

#include "base/embed.h"
#include "base/value.h"

struct script_program {
    const struct embedded_file *files; /* with main.lua */
    size_t file_count;
    /* Answers host.call(name, arguments) by filling `ret`, a nil value. */
    void (*call)(void *user, const char *name, const struct value *arguments, struct value *ret);
    void *user;
};

/* Calls require("main").run(argument) on this thread. The caller frees `*ret`. Errors as in script_state_run(). */
MUST_USE err_t script_program_run(const struct script_program *program,
                                  const struct value *argument, struct value **ret, struct err *e);
