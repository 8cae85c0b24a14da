/* Waits until something changes that a call has read in several regions: by a watch for each read, or by a pause. */
#pragma once

#include "call.h"

struct procedure_polls {
    struct node_procedures *owner;
    struct env_timer changed;          /* the caller sets `fire` */
    struct procedure_watches *watches; /* private */
};

/* `reads` have their stamps. */
void procedure_polls_start(struct procedure_polls *polls, uint32_t ns, const struct txn_span *reads,
                           uint32_t count);
void procedure_polls_stop(struct procedure_polls *polls);
