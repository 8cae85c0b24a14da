/* The options for expiry. Functions with an int return CLI_OK, or print an error and return the exit code. */
#pragma once

#include "cli.h"
#include "flotilla/txn.h"

#define EXPIRY_OPTIONS                                                                             \
    { "ttl", 0, "DURATION",                                                                        \
      "the key is deleted after this time, such as 500ms, 10s or 2h (mode txn)" },                 \
    {                                                                                              \
        "lease", 0, "NAME", "the key is deleted when this lease or lock ends (mode txn)"           \
    }

#define KEEP_TTL_OPTION                                                                            \
    {                                                                                              \
        "keep-ttl", 0, NULL,                                                                       \
            "a key that exists keeps its expiry; --ttl and --lease count only for a new one"       \
    }

/* Parses the option with this name as a duration. If it is not given, `*ms` is unchanged. */
int expiry_duration(struct cli *cli, const char *option, uint64_t least_ms, uint64_t most_ms,
                    uint64_t *ms);
/* Fills `room` from EXPIRY_OPTIONS, and sets `*ret` to it; to NULL if none is given. Needs cli_namespace(). */
int expiry_read(struct cli *cli, struct flotilla_expiry *room, const struct flotilla_expiry **ret);
bool expiry_is_kept(const struct cli *cli);
/* Finds the cluster's time: from then on it is `*ms` + progress_now(), in milliseconds since 1970. */
int expiry_clock(struct cli *cli, uint64_t *ms);
