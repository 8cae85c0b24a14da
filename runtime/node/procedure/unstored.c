/* The region of a call's home records its reply for a repeat. But a reply may have values of any key that the call has
 * used, and a hard rule may keep these from that region's stores. The region then records only that the call was done:
 *
 *   the reply --> in this node's memory --a repeat comes here--> it gets the reply
 *                                       '--newer replies need the room, or another store leads--> RESULT_LOST */
#include "call.h"

#include "base/container.h"
#include "base/must.h"

struct unstored {
    struct list link;
    uint64_t id[2];
    size_t len;
    uint8_t result[];
};

bool procedure_result_has_data(struct bytes result)
{
    return !bytes_equal(result, BYTES("\x90")) && !bytes_equal(result, BYTES("\x91\xc0")) &&
           !bytes_equal(result, BYTES("\x91\xc2")) && !bytes_equal(result, BYTES("\x91\xc3"));
}

bool procedure_may_store_result(const struct procedure_call *c, const struct txn_draft *draft,
                                const struct txn_op_list *written)
{
    const struct pd_boundaries *b =
        &node_pd_client_metadata(c->owner->node->pd_client)->admissions.boundaries;
    uint32_t count;
    const struct txn_span *reads = txn_draft_reads(draft, &count);
    if (b->count == 0 || !procedure_result_has_data(buf_bytes(&c->last.result)))
        return true;
    for (const struct txn_span *s = reads; s < reads + count; s++)
        if (s->is_key ? !pd_boundaries_allow(b, c->ns, c->home, s->start)
                      : !pd_boundaries_allow_range(b, c->ns, c->home, s->start, s->end))
            return false;
    for (uint32_t i = 0; i < written->count; i++)
        if (!pd_boundaries_allow(b, c->ns, c->home, written->ops[i].key))
            return false;
    return true;
}

static void trim(struct node_procedures *p, size_t bytes_max)
{
    while (p->unstored_bytes > bytes_max) {
        struct unstored *u = container_of(list_pop_front(&p->unstored), struct unstored, link);
        p->unstored_bytes -= sizeof *u + u->len;
        free(u);
    }
}

void procedure_keep_unstored(const struct procedure_call *c)
{
    struct node_procedures *p = c->owner;
    size_t room = (size_t)p->txn->limits->reply.room_kib << 10, len = c->last.result.len,
           size = sizeof(struct unstored) + len;
    if (len == 0 || size > room)
        return;
    trim(p, room - size);
    struct unstored *u = must_malloc(size);
    *u = (struct unstored){ .id = { c->id[0], c->id[1] }, .len = len };
    memcpy(u->result, c->last.result.data, len);
    list_init(&u->link);
    list_push_back(&p->unstored, &u->link);
    p->unstored_bytes += size;
}

bool procedure_recall_unstored(struct procedure_call *c)
{
    list_for_each(node, &c->owner->unstored) {
        const struct unstored *u = container_of(node, struct unstored, link);
        if (memcmp(u->id, c->id, sizeof c->id) == 0) {
            buf_clear(&c->last.result);
            must_append(&c->last.result, bytes_from(u->result, u->len));
            return true;
        }
    }
    return false;
}

void procedure_drop_unstored(struct node_procedures *p)
{
    trim(p, /* bytes_max */ 0);
}
