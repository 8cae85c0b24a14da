/* Lets the calls of several connections share one. */
#pragma once

#include "caller.h"

/* Like redis_call_start(), for a call that does not wait. Its arguments are a session and one command, which has no key
 * but the home. */
void redis_group_join(struct redis_caller *caller, struct redis_call *call, size_t command_bytes);
/* For redis_call_abandon(). A group goes on while any of its calls is wanted. */
void redis_group_abandon(struct redis_call *call);
