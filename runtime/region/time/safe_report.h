/* What a store reports to another one for the safe times of their replicas (safe_time.h). A report is one field of a
 * batch of messages; proto/raftpb.proto has its format. */
#pragma once

#include "base/buf.h"
#include "base/err.h"
#include "raft/raft.h"

/* The two times of a report. 0: none. */
enum region_safe_kind {
    REGION_SAFE_CLOCK, /* what the sender's clock read */
    REGION_SAFE_SAVED, /* all later stamps of the sender are greater, also after a restart */
    REGION_SAFE_KINDS
};

/* A voter of a region. */
struct region_voter_state {
    raft_id peer; /* RAFT_NONE: there is none, or it is no longer reported */
    raft_term term;
    raft_index last; /* of its log, if it leads; else 0 */
};

struct region_safe_report {
    uint64_t number;  /* one above that of the last report to this store */
    bool is_complete; /* false: it has only the states that have changed since that report */
    uint64_t stamps[REGION_SAFE_KINDS];
    /* The sender could not use the receiver's report with this number, and needs a complete one. 0: it needs none. */
    uint64_t unusable;
    bool wants_saved;    /* the sender serves reads at stamps */
    struct bytes states; /* borrowed; see region_safe_report_next() */
};

/* Appends a state to those of a report. */
void region_safe_report_add(struct buf *states, uint64_t region, struct region_voter_state state);
/* Appends the report to a batch. */
void region_safe_report_encode(const struct region_safe_report *report, struct buf *batch);

/* Decodes the field of a batch, and checks all its states. ERR_CORRUPTION. */
MUST_USE err_t region_safe_report_decode(struct bytes in, struct region_safe_report *ret,
                                         struct err *e);
/* Takes the next one from the states of a decoded report. False: none is left. */
bool region_safe_report_next(struct bytes *states, uint64_t *region,
                             struct region_voter_state *ret);
