/* The part of a call's trace that its draft knows. lua/lib/trace.lua describes the fields. */
#pragma once

#include "base/value.h"
#include "txn/draft.h"

enum {
    TXN_TRACE_ITEMS = 100,       /* reads that are listed, and as many writes */
    TXN_TRACE_KEY_BYTES = 256,   /* a longer key is cut */
    TXN_TRACE_VALUE_BYTES = 100, /* the same for a value */
    TXN_TRACE_MAP_BYTES = 4096,  /* a map in MessagePack up to this size is also shown as JSON */
    TXN_TRACE_JSON_BYTES = 256,  /* which is cut too */
};

/* Adds what the running call has read and written to the map `trace`, and its use of rows to the map `budget`. It loads
 * no row, and counts for no budget. */
void txn_draft_trace(const struct txn_draft *d, struct value *trace, struct value *budget);
/* Adds { used, max } to such a budget. */
void txn_trace_set_use(struct value *budget, const char *name, uint64_t used, uint64_t max);
