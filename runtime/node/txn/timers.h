/* Starts the timers of the sweeper's ranges when they are due. They have an agenda of their own, because a key may have
 * a timer besides all else.
 *
 * A timer's entry stays until a change removes or replaces the timer. So a run that has failed silently is repeated.
 *
 * A run that sets its own timer without a delay is a step of background work, such as removing the elements of a Redis
 * key. The governor says how long the next step waits. */
#pragma once

#include "agenda.h"
#include "txn_int.h"

struct txn_timers {
    struct node_txn *txn;
    struct agenda agenda;
    struct heap parts; /* those with entries, by their first one */
    struct env_timer wake;
    uint64_t wake_at; /* the stamp for which `wake` is set; 0: it ends a pause */
    /* region_background_worked(), except in tests */
    uint64_t (*worked)(struct region_store *rs, uint64_t took_ns);
};

struct txn_timers_part {
    struct agenda_part agenda;
    struct heap_node node;
    uint32_t ns;
    struct buf
        outdated; /* keys that the page being read may have in an old state (txn_put_key()) */
};

void txn_timers_init(struct txn_timers *t, struct node_txn *txn, uint64_t seed);
void txn_timers_free(struct txn_timers *t); /* after its parts */
void txn_timers_part_init(struct txn_timers_part *p, struct txn_timers *t, uint32_t ns,
                          struct spans *spans);
void txn_timers_part_free(struct txn_timers_part *p);

/* Takes a key's state, like agenda_changed() or, if it `is_found`, like agenda_found(). */
void txn_timers_note(struct txn_timers_part *p, const struct txn_change *key, bool is_found,
                     uint64_t now);
/* Clears `agenda.reading`, after the page's keys were noted. */
void txn_timers_end_page(struct txn_timers_part *p);
/* False while the memory is used up, and timers of this part wait for their start. */
bool txn_timers_have_room_for_page(const struct txn_timers_part *p, uint64_t now);
