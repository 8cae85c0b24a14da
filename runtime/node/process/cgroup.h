/* The limits of this process. */
#pragma once

#include "config/cgroup.h"

/* Returns the limits of its cgroup. No thread is left afterwards. */
struct config_cgroup node_cgroup(void);
/* Returns these limits, and what the machine has where there is none. */
struct config_cgroup node_cgroup_available(struct env *env);
/* Returns the resident memory of the process, without mapped files; 0: not known. */
uint64_t node_cgroup_own_bytes(void);
