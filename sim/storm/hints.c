/* Faults of hints (runtime/region/log/hints.h). None may change what a follower applies. */
#include "storm_int.h"

#include "base/must.h"

enum fault { LOST, LATE, OTHER_ENTRY, OTHER_TERM, FLIPPED_BIT, FAULTS };

/* Sends the message in a batch of its own, which others overtake. */
static void send_late(struct storm *s, const struct region_batch_reader *batch,
                      const struct region_message *m)
{
    struct buf body = { 0 };
    must(region_batch_begin(&body, batch->from_store, batch->to_store, batch->hlc));
    must(region_batch_add(&body, m));
    must(region_batch_end(&body, &batch->status));
    storm_wire_send_late(s, batch->from_store, batch->to_store, &body,
                         storm_random_scaled(s, MS, 2 * SECOND));
}

bool storm_hints_are_hit(struct storm *s)
{
    return s->promises.hints && !s->calm && s->seed % 3 != 0 && storm_chance(s, 30 * PERCENT);
}

bool storm_hints_hit(struct storm *s, const struct region_batch_reader *batch,
                     struct region_message *m, struct buf *room)
{
    if (m->raft.type != REGION_MSG_HINTS || m->part.rows.len == 0)
        return true;
    enum fault fault = (enum fault)storm_random(s, 0, FAULTS - 1);
    s->result->counts.hint_faults++;
    if (fault == LATE)
        send_late(s, batch, m);
    if (fault == LOST || fault == LATE)
        return false;
    invariants_allow_forged_hints(s->invariants);
    if (fault == OTHER_ENTRY) {
        m->raft.index = storm_chance(s, 50 * PERCENT) ? m->raft.index + 1 : m->raft.index - 1;
    } else if (fault == OTHER_TERM) {
        m->raft.log_term--;
    } else {
        uint64_t bit = storm_random(s, 0, 8 * m->part.rows.len - 1);
        buf_clear(room);
        must_append(room, m->part.rows);
        room->data[bit / 8] ^= (uint8_t)(1u << bit % 8);
        m->part.rows = buf_bytes(room);
    }
    return true;
}
