/* The limits of the process's cgroup, version 1 or 2. */
#pragma once

#include "env/env.h"

/* 0: no limit. */
struct config_cgroup {
    uint64_t memory_bytes;
    unsigned cores; /* the CPU quota, rounded up */
};

/* Returns the lowest limits of the cgroup and of those above it. A limit that cannot be read, or is more than `machine`
 * has, is none. `root`: the directory that has proc/ and sys/, "" outside of tests. */
struct config_cgroup config_cgroup_read(struct env *env, const char *root,
                                        struct config_cgroup machine);
