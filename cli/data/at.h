/* The options --at and --at-least of the commands that read keys. Call these functions after cli_namespace(). They
 * return the exit code. */
#pragma once

#include "cli.h"

#define AT_OPTION                                                                                  \
    {                                                                                              \
        "at", 0, "WHEN", "read a snapshot: now, an age like -30s, a stamp, or a time"              \
    }

#define AT_LEAST_OPTION                                                                            \
    {                                                                                              \
        "at-least", 0, "STAMP",                                                                    \
            "allow any replica to answer that has all writes up to this stamp or time"             \
    }

/* Sets `*snapshot` to the stamp of the snapshot that --at names; 0: the option is not given. */
int at_snapshot(struct cli *cli, uint64_t *snapshot);
/* Applies --at-least to the reads that follow. */
int at_least(struct cli *cli);
