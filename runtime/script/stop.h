/* Ends a run of Lua from another thread. */
#pragma once

#include <stdatomic.h>

struct script_stop {
    /* 0: the run continues; ERR_CANCELLED, ERR_DEADLINE_EXCEEDED: it ends with this code */
    atomic_int reason;
};
