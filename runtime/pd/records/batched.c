/* The range of the namespaces that batches have written to together. It only grows, and outlasts all leaders, because a
 * split inside it would let such batches be half applied. Earlier PD leaders ignore the row, and make no such split. */
#include "codec.h"
#include "pd_int.h"

void pd_batched_add(struct pd *pd, uint32_t ns)
{
    pd->batched.unsaved |= contention_widen(&pd->batched.ids, ns);
}

static bool from_message(const PbBatchedNamespaces *m, struct pd_batched *ret)
{
    ret->ids = (struct id_range){ m->min, m->max };
    return m->min <= m->max;
}

static PbBatchedNamespaces *to_message(const struct pd_batched *b, struct arena *arena)
{
    return PB_NEW(arena, BatchedNamespaces, .min = b->ids.min, .max = b->ids.max);
}

#define SETTING         batched
#define SETTING_TYPE    struct pd_batched
#define SETTING_MESSAGE PbBatchedNamespaces_descriptor
#define SETTING_RECORD  pd_batched_record
#define SETTING_DAMAGED "the record of the namespaces that share batches is damaged"
#include "setting.inc"

const struct pd_record pd_batched_record = { .row = "!pd|batched", SETTING_SAVED };
