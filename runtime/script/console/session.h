/* The session of a console: a Lua state that runs on a thread of its own. */
#pragma once

#include "host_int.h"

struct session_work;
struct script_session {
    struct script_host *host;
    struct env_lane *lane;
    struct list link; /* in host->sessions */
    struct script_sources *sources;
    /* used by the session's thread; NULL until the first statement or completion */
    struct script_state *state;
    struct script_caller caller;
    struct buf text;              /* the last statement; error messages quote its lines */
    uint32_t width;               /* of the terminal; 0: there is none */
    struct session_work *running; /* the current statement; NULL: none */
};
