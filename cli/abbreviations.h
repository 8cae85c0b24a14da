/* Abbreviated options. If several options begin alike, an abbreviation means the oldest one. So no new option changes
 * a command line that has worked. released_options.txt has the ages; an option that it lacks is the newest. */
#pragma once

#include "cli.h"

/* Returns the option of `command` (NULL: none), or the global one, that `name` is or abbreviates. NULL: there is none,
 * or several have the same age. */
const struct cli_option *abbreviations_find(const struct cli_command *command, const char *name);
