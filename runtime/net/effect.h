/* What a write has done so far, and what its result code says about that. Nodes and the client library share it.
 *
 *   NONE --its outcome is lost--> UNKNOWN --it, or a part of it, is applied--> DONE
 *
 * 1. Only the code that proposes or sends a write raises its effect. Others read it.
 * 2. A code that promises "nothing was done" is sent only with the effect NONE. node_call_reply() asserts that.
 * 3. The table below lists the codes after which the sender of a write may retry. */
#pragma once

#include <stdint.h>

#include "base/err.h"

enum net_effect : uint8_t { NET_EFFECT_NONE, NET_EFFECT_UNKNOWN, NET_EFFECT_DONE };

static inline void net_effect_raise(enum net_effect *effect, enum net_effect to)
{
    *effect = to > *effect ? to : *effect;
}

/* Returns the effect of one attempt that has ended with `rc`. Earlier attempts may have had more. */
static inline enum net_effect net_effect_of(err_t rc)
{
    return rc == ERR_OK || rc == ERR_RESULT_LOST ? NET_EFFECT_DONE
           : rc == ERR_UNDETERMINED              ? NET_EFFECT_UNKNOWN
                                                 : NET_EFFECT_NONE;
}

enum net_trait {
    NET_PROMISES_NO_EFFECT = 1 << 0, /* to clients, in docs/reference/wire.md */
    NET_NEEDS_ROUTE = 1 << 1,        /* another store or region may serve it */
    /* The others say what may be retried after the code. */
    NET_RETRY_REQUEST = 1 << 2,    /* any request, as it is */
    NET_RETRY_NUMBERED = 1 << 3,   /* a request whose doubt net/once.h tracks */
    NET_RETRY_IDEMPOTENT = 1 << 4, /* an attempt with its own time limit, if it may be done twice */
    NET_RETRY_TRANSACTION = 1 << 5, /* a transaction whose attempt can no longer commit */
};

static inline bool net_code_has(err_t rc, enum net_trait trait)
{
    enum {
        ATTEMPT = NET_RETRY_NUMBERED | NET_RETRY_IDEMPOTENT | NET_RETRY_TRANSACTION,
        REFUSAL = NET_PROMISES_NO_EFFECT | NET_RETRY_REQUEST | ATTEMPT,
    };
    static const uint8_t traits[] = {
        [ERR_NOT_LEADER] = REFUSAL | NET_NEEDS_ROUTE,
        [ERR_EPOCH_NOT_MATCH] = REFUSAL | NET_NEEDS_ROUTE,
        [ERR_REGION_NOT_FOUND] = REFUSAL | NET_NEEDS_ROUTE,
        [ERR_WRITE_FENCED] = REFUSAL | NET_NEEDS_ROUTE,
        [ERR_SERVER_IS_BUSY] = REFUSAL,
        [ERR_UNAVAILABLE] = REFUSAL,
        [ERR_DEADLINE_EXCEEDED] = NET_PROMISES_NO_EFFECT | ATTEMPT,
        [ERR_UNDETERMINED] = NET_RETRY_IDEMPOTENT | NET_RETRY_TRANSACTION,
        [ERR_KEY_LOCKED] = NET_RETRY_NUMBERED | NET_RETRY_TRANSACTION,
        [ERR_HLC_REFUSED] = NET_RETRY_NUMBERED,
        [ERR_ABORTED] = NET_RETRY_TRANSACTION,
        [ERR_PERMISSION_DENIED] = NET_PROMISES_NO_EFFECT,
        [ERR_LEASE_EXPIRED] = NET_PROMISES_NO_EFFECT,
        [ERR_NOT_A_NUMBER] = NET_PROMISES_NO_EFFECT,
        [ERR_CALL_FAILED] = NET_PROMISES_NO_EFFECT,
        [ERR_CALL_OVER_BUDGET] = NET_PROMISES_NO_EFFECT,
        [ERR_CALL_WAITS] = NET_PROMISES_NO_EFFECT,
        [ERR_CALL_ELSEWHERE] = NET_PROMISES_NO_EFFECT,
    };
    return (size_t)rc < sizeof traits && (traits[rc] & trait) != 0;
}

/* Returns false if `rc` would tell a client that nothing was done, although something may have been. */
static inline bool net_effect_allows(enum net_effect effect, err_t rc)
{
    return effect == NET_EFFECT_NONE || !net_code_has(err_to_wire(rc), NET_PROMISES_NO_EFFECT);
}
