/* Finds globals that do not exist for scripts, before a script runs: forbidden functions and misspelt names. Also finds
 * comparisons that are never true. */
#pragma once

#include "base/buf.h"

struct script_finding {
    char name[64];
    unsigned line;
};

/* Finds the first global in `text` that the sandbox does not have. Returns false if there is none. The text must
 * compile. A name that is declared anywhere in the file (local, parameter, loop variable) counts as declared
 * everywhere. So some mistakes are missed, but nothing correct is reported. In a file that declares 1,024 different
 * names or more, nothing is found. */
bool script_lint(struct bytes text, struct script_finding *ret);
/* The same for a state with other globals. */
bool script_lint_with(struct bytes text, bool (*is_global)(struct bytes name),
                      struct script_finding *ret);

/* Finds the first require() of a quoted name for which `is_wanted` holds. */
bool script_lint_requires(struct bytes text, bool (*is_wanted)(const void *user, struct bytes name),
                          const void *user, struct script_finding *ret);

/* Appends a line to `report` for each of the first ten comparisons of an id with a number literal, such as
 * `region.leader == 1`: an id is a u64, which never equals a number. Ids are recognised by the names of their fields,
 * so a line is a warning and may be wrong. `file` begins each line. Not for rules, whose ids are numbers. */
void script_lint_ids(struct bytes text, const char *file, struct buf *report);
