/* The option --at of the commands that read keys. */
#pragma once

#include "cli.h"

#define AT_OPTION                                                                                  \
    {                                                                                              \
        "at", 0, "WHEN", "read a snapshot: now, an age like -30s, a stamp, or a time in UTC"       \
    }

/* Sets `*snapshot` to the stamp of the snapshot that --at names; 0: there is none. Call it after cli_namespace().
 * `or_later`: in a namespace without history, a stamp or time selects flotilla_set_at() instead of failing. Returns the
 * exit code. */
int at_snapshot(struct cli *cli, bool or_later, uint64_t *snapshot);
