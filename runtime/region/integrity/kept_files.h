/* After an accepted loss, the old files of a damaged store may have the only copy of a row. That store may have been
 * down meanwhile. So a store that has kept its own old files says so in each message that can end a damaged replica,
 * and the receiver keeps its files too. Earlier releases ignore that. */
#pragma once

#include "messages/message.h"

enum {
    REGION_KEEPS_FILES = 2
}; /* a bit in the `hint` of these messages, and of SAYS_WHOLE (damage.c) */

static inline bool region_message_ends_replica(const struct region_message *m)
{
    return m->raft.type == RAFT_MSG_SNAP || m->raft.type == REGION_MSG_REMOVED;
}
