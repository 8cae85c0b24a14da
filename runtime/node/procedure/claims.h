/* What a call reserves (txn/reserve.h) before it takes its time, because others keep changing what it uses.
 *
 * First these are the keys and ranges of its last try. That may not end, if each try uses other busy keys. So later
 * they are whole regions. A call keeps its claims from try to try: older locks then go, and no new ones come. */
#pragma once

#include "view.h"

struct procedure_claims {
    struct node_txn *txn;
    uint32_t ns;
    uint64_t since;

    struct txn_span *spans; /* the rest is private, and 0 at first */
    uint32_t count, cap;
    bool has_regions; /* the last claim is one */
    struct arena memory;
    struct env_timer renewal; /* runs while leaders have them */
};

/* Claims all that a try has read and written; their whole regions if `whole`, or if there are many claims. */
void procedure_claim_draft(struct procedure_claims *claims, struct txn_draft *draft,
                           const struct txn_op_list *written, bool whole);
/* Reserves all claims as requests of the view, and keeps them reserved. */
void procedure_claims_reserve(struct procedure_claims *claims, struct procedure_view *view);
/* Ends the reservations, but remembers the claims. */
void procedure_claims_release(struct procedure_claims *claims);
void procedure_claims_free(struct procedure_claims *claims); /* also releases them */
