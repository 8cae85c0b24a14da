#include "habits.h"

#include "base/duration.h"
#include "base/map.h"
#include "base/u64.h"

#define RUN_NS_MAX (100 * MS) /* of a run that counts: no longer one holds its region */

enum {
    IN_A_ROW = 4, /* calls that make a habit */
    SPACING = 20, /* a procedure that always exceeds its budget gets this fraction of a core */
};

struct procedure_habit *procedure_habit_of(struct procedure_habits *all, uint32_t ns,
                                           struct bytes procedure)
{
    uint64_t hash = map_hash_bytes(procedure, all->seed + ns);
    struct procedure_habit *h = &all->of[hash % PROCEDURE_HABITS];
    if (h->hash != hash)
        *h = (struct procedure_habit){ .hash = hash };
    return h;
}

void procedure_habit_note(struct procedure_habit *h, bool has_spread, bool has_overrun,
                          uint64_t run_ns)
{
    h->spreads = has_spread ? h->spreads + (h->spreads < IN_A_ROW) : 0;
    h->overruns = has_overrun ? h->overruns + (h->overruns < IN_A_ROW) : 0;
    h->run_ns = run_ns < RUN_NS_MAX ? run_ns : RUN_NS_MAX;
}

void procedure_habit_note_large(struct procedure_habit *h, uint64_t began, uint64_t now)
{
    h->large_ns[1] = h->large_ns[0];
    h->large_ns[0] = now - began;
    h->large_ended = now;
}

/* One slow run proves nothing, and neither do old ones. */
uint64_t procedure_habit_large_ns(const struct procedure_habit *h, uint64_t now)
{
    uint64_t took = u64_min(h->large_ns[0], h->large_ns[1]);
    return now - h->large_ended < 4 * took ? took : 0;
}

bool procedure_habit_spreads(const struct procedure_habit *h)
{
    return h->spreads == IN_A_ROW;
}

uint64_t procedure_habit_take_pause(struct procedure_habit *h, uint64_t now, uint64_t max_ns)
{
    if (h->overruns < IN_A_ROW)
        return 0;
    uint64_t pause_ns = h->next_at > now ? h->next_at - now : 0;
    if (pause_ns <= max_ns)
        h->next_at = now + pause_ns + SPACING * h->run_ns;
    return pause_ns;
}
