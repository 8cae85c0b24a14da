/* The limits of this process. */
#pragma once

#include "config/cgroup.h"

/* Returns the limits of its cgroup. No thread is left afterwards. */
struct config_cgroup node_cgroup(void);
/* Returns how many cores it can keep busy. */
unsigned node_cgroup_cores(struct env *env);
