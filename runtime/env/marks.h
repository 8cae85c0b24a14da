/* Mistakes hide in branches that are legal but rare, and in recoveries that nothing interrupts. A mark lets the seed of
 * a simulation make these common (sim/world/marks.c). On a real machine it does nothing. Any thread may call it.
 *
 *   if (env_rare(env, ENV_MARK_TIMER_LATE))     true: take the rare branch. Everything must stay right if it always is
 *   env_mark(env, ENV_MARK_LOCK_RESOLVED);      here a second fault may come: the machine dies, hangs or is cut off */
#pragma once

#include "env/env_ops.h"

/* clang-format off */
#define ENV_RARE_BRANCHES(X) \
    X(MESSAGE_LOST) X(REPORT_LOST) X(RESPONSE_LOST) X(RELAYED_RESPONSE_LOST) X(LEASE_UNUSED) X(VALUE_NOT_IN_MEMORY) \
    X(PAGE_ENDS_EARLY) X(TIMER_LATE) X(LOCK_NOT_EXTENDED) X(APPEND_CUT) X(CALL_STARVED) X(COMPACTION_DEBT) \
    X(CHANGE_FILE_ENDS_EARLY) X(SHARES_LOST) X(LOOP_SATURATED) X(ROOM_SAVED)
#define ENV_RECOVERIES(X) \
    X(LOG_REPLAYED) X(LOG_TRUNCATED) X(LOG_RELOCATED) X(SNAPSHOT_LOGGED) X(SNAPSHOT_INSTALLED) X(SNAPSHOT_SUSPENDED) \
    X(SNAPSHOT_RESUMED) X(REPLICA_REMOVED) X(FENCE_CHANGED) X(MERGE_PROPOSED) X(ATTEMPT_DECIDED) X(ATTEMPT_ABANDONED) \
    X(LOCK_RESOLVED) X(CALL_REPEATED) X(REQUEST_RELAYED) X(ENGINE_SALVAGED) X(HEALING_BEGUN) X(CHANGES_LOADED)
#define ENV_MARK_NAME(name) ENV_MARK_##name,
enum { ENV_RARE_BRANCHES(ENV_MARK_NAME) ENV_RECOVERIES(ENV_MARK_NAME) ENV_MARKS };
/* clang-format on */

static inline bool env_rare(struct env *env, unsigned mark)
{
    return __builtin_expect(env->ops->is_rare != NULL, false) && env->ops->is_rare(env, mark);
}

static inline void env_mark(struct env *env, unsigned mark)
{
    if (env_rare(env, mark))
        env->ops->second_fault(env);
}
