/* Runs the commands of scripts (runtime/script/README.md) also on a node without scripts. For simulations, and
 * for the help of the command line. */
#pragma once

#include "base/value.h"

struct node;
struct pd;
struct script_host;

/* Runs a command with the rights of the console, or of the sender in the argument `who`. `arguments` (a map, or NULL)
 * is taken over. `done` is called once, perhaps before this function returns, and then owns `result`. */
void node_command_run(struct node *n, const char *name, struct value *arguments,
                      void (*done)(void *user, err_t rc, const char *error, struct value *result),
                      void *user);
/* Returns a map from the name of each command to a list of rights, one of which it needs. An empty list: every user may
 * run it. The caller frees the result. */
struct value *node_command_rights(void);

/* What the replay of a capture has instead of a node. */
struct node_stand_in {
    struct pd *pd;
    struct script_host *scripts;
    void (*turn)(void *user); /* runs their loop once */
    void *user;
};
/* Runs a command that needs only a PD leader and its scripts, for the replay of a capture. Fills `ret`, and does not
 * wait for the change. ERR_UNIMPLEMENTED: the command needs more. */
MUST_USE err_t node_command_without_node(const struct node_stand_in *parts, const char *name,
                                         const struct value *arguments, struct value *ret,
                                         struct err *e);
