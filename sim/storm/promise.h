/* What peers promise to each other with their Raft messages, and a check that they keep it.
 *
 *   message of a peer                       promise
 *   every message of a leader,
 *   request or grant of a vote              it never returns to an older term, and has one vote in this term
 *   successful response to an append        its log reaches the acknowledged index, until the leader of a later
 *                                           term has replaced entries
 *   append, heartbeat, request of a vote,   it never serves with an older epoch than the message has: a start first
 *   successful response to an append        repeats the splits, merges and changes of peers that a crash has undone
 *
 * A broken promise loses a write only together with other rare events. This check finds it at once, in the state of the
 * replica, most often after a crash. A message counts as soon as it is sent, even if it never arrives. */
#pragma once

#include "base/map.h"
#include "region/message.h"
#include "region/region.h"

/* {0} is not valid: call promises_init(). */
struct promises {
    struct map by_peer; /* peer id, unique over all regions -> struct promise */
    struct region_batch_reader reader;
    /* the last batch of promises_add() offered a snapshot to a member that has acknowledged log entries before */
    bool offer;
    /* In the last batch a member acknowledged entries that are newer than a snapshot from an earlier leader. The member
     * may still be fetching that snapshot. */
    bool overtaken;
    bool copies;             /* the last batch had an offer or a part of any snapshot */
    bool hints;              /* it had a REGION_MSG_HINTS */
    uint64_t largest_append; /* the most bytes of entries that one message has had */
};

void promises_init(struct promises *p);
void promises_free(struct promises *p);
/* Records the promises in the messages of a batch: terms, votes and acknowledged log entries. Returns ERR_DATA_LOSS if
 * a message contradicts an earlier one, ERR_RESOURCE_EXHAUSTED if a leader repeats a rejected append much more often
 * than it sends heartbeats, and ERR_CORRUPTION if the batch is invalid. */
MUST_USE err_t promises_add(struct promises *p, struct bytes batch, struct err *e);
/* Returns ERR_DATA_LOSS if the replica has broken a promise: it has an older term, another vote or a shorter log than
 * its messages have said. */
MUST_USE err_t promises_check(const struct promises *p, const struct region_info *replica,
                              struct err *e);
/* Returns ERR_DATA_LOSS if the replica has an older epoch than one that it has sent in a message. Skip this check
 * if its store may have failed to restore a snapshot when it started: only then an older epoch is allowed. */
MUST_USE err_t promises_check_epoch(const struct promises *p, const struct region_info *replica,
                                    struct err *e);
