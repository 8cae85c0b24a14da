/* Backup repositories. Lua decides (lua/repository in the folder above); this folder moves and encrypts the bytes. */
#pragma once

#include "base/value.h"
#include "cli.h"

#define REPOSITORY_KEY_OPTION                                                                      \
    {                                                                                              \
        "key", 0, "FILE", "the key file of a repository (default: $FLOTILLA_BACKUP_KEY)"           \
    }
#define REPOSITORY_AT_OPTION                                                                       \
    {                                                                                              \
        "at", 0, "WHEN",                                                                           \
            "of a repository: a time or date, an age like -2d, or the name of a backup"            \
    }
#define REPOSITORY_CLUSTER_OPTION                                                                  \
    {                                                                                              \
        "cluster", 0, "FOUNDING",                                                                  \
            "of a repository: only this cluster, also after another has replaced it"               \
    }

extern const struct cli_command cli_repository_commands[];

/* Returns true if the first argument of the command is a folder or URL, or if the command has one of these options. */
bool repository_is_meant(const struct cli *cli, const char *name);
/* Runs a function of lua/repository/actions.lua with the arguments and options of the command. Returns the exit code.
 * `ret` gets its result, and may be NULL. */
int repository_run(struct cli *cli, const char *action, int argc, char **argv, struct value *ret);
/* The same; the function also gets `with`, unless that is NULL. */
int repository_run_with(struct cli *cli, const char *action, const char *repository,
                        const struct value *with, struct value *ret);
/* Runs one of mechanisms.c for Lua. Returns CLI_OK, or the exit code of an error that was printed. */
int repository_mechanism(struct cli *cli, const struct value *in, struct value *ret);
