/* A simulation: one event queue in virtual time, one random generator, and one hash over all events.
 *
 * One turn consists of these steps:
 * 1. Time advances to the first event.
 * 2. All events that are due now run, except those that were scheduled in this turn. They run in the order of their due
 *    times; if these are equal, in the order in which they were scheduled.
 * 3. Each world that had an event runs its turn hooks (env_turn_add()). The oldest world is the first.
 * 4. Time advances by the random length of the turn. */
#include "world_int.h"

#include <stdlib.h>

#include "base/must.h"

enum { TURN_NS_MIN = 500, TURN_NS_MAX = 10000 };

struct sim *sim_new(uint64_t seed)
{
    struct sim *sim = must_calloc(1, sizeof *sim);
    prng_seed(&sim->prng, seed);
    sim->net = sim_world_net_default();
    list_init(&sim->worlds);
    list_init(&sim->listeners);
    sim->next_world_id = 1;
    sim->next_id = 1;
    sim->next_port = 40000;
    sim->hash = 0x9e3779b97f4a7c15u ^ seed;
    return sim;
}

void sim_free(struct sim *sim)
{
    heap_free(&sim->queue);
    free(sim);
}

/* Removes the event from its world's list of events that wait for the end of a freeze, if it is in that list. */
static void leave_frozen_list(struct sim_event *event)
{
    if (event->frozen_link.next != NULL)
        list_remove(&event->frozen_link);
}

void sim_schedule(struct sim *sim, struct sim_event *event, uint64_t at)
{
    leave_frozen_list(event);
    heap_remove(&sim->queue, &event->node);
    event->node.due = at > sim->now ? at : sim->now;
    must(heap_push(&sim->queue, &event->node));
}

void sim_cancel(struct sim *sim, struct sim_event *event)
{
    leave_frozen_list(event);
    heap_remove(&sim->queue, &event->node);
}

uint64_t sim_random(struct sim *sim, uint64_t min, uint64_t max)
{
    return prng_range(&sim->prng, min, max);
}

/* ---- Hash and trace ---- */

static void mix(struct sim *sim, uint64_t x)
{
    uint64_t h = (sim->hash ^ x) * 0xff51afd7ed558ccdu;
    sim->hash = h ^ (h >> 32);
}

void sim_hash_bytes(struct sim *sim, const void *data, size_t len)
{
    const uint8_t *at = data;
    if (len > 64 && disk_is_zeros(data, len)) { /* faster: new log segments contain only zeros */
        mix(sim, len);
        return;
    }
    for (; len >= 8; at += 8, len -= 8) {
        uint64_t word;
        memcpy(&word, at, sizeof word);
        mix(sim, word);
    }
    uint64_t rest = len; /* packs the number of remaining bytes (0 to 7) and these bytes */
    while (len > 0)
        rest = rest << 8 | at[--len];
    mix(sim, rest);
}

void sim_record_event(struct sim *sim, const struct sim_world *world, const char *what, uint64_t id,
                      uint64_t a, uint64_t b)
{
    sim->events++;
    mix(sim, sim->now);
    mix(sim, world->id);
    sim_hash_bytes(sim, what, strlen(what));
    mix(sim, id);
    mix(sim, a);
    mix(sim, b);
    if (sim->trace != NULL)
        fprintf(sim->trace, "%14llu w%-3u %-8s %8llu %12llu %12llu\n", (unsigned long long)sim->now,
                world->id, what, (unsigned long long)id, (unsigned long long)a,
                (unsigned long long)b);
}

/* ---- Turns ---- */

/* Runs an event. If its machine is frozen, keeps the event until the end of the freeze. */
static void run_event(struct sim *sim, struct sim_event *event)
{
    struct sim_world *world = event->world;
    if (sim_world_crashed(world))
        return; /* a crashed world runs no events; the owner of the event frees it */
    if (world->is_frozen && event != &world->thaw) {
        list_push_back(&world->frozen, &event->frozen_link);
        return;
    }
    world->had_event = true;
    world->events++;
    sim_record_event(sim, world, event->what, event->id, 0, 0);
    event->fire(event);
}

void sim_thaw(struct sim_event *event)
{
    struct sim_world *world = event->world;
    struct list *first;
    world->is_frozen = false;
    /* an event may freeze the machine again */
    while (!world->is_frozen && (first = list_pop_front(&world->frozen)) != NULL)
        run_event(world->sim, container_of(first, struct sim_event, frozen_link));
}

/* Runs one turn. Returns false, and does nothing, if no event is due by `until`. */
bool sim_turn(struct sim *sim, uint64_t until)
{
    struct heap_node *top = heap_top(&sim->queue);
    if (top == NULL || top->due > until)
        return false;
    sim->now = top->due > sim->now ? top->due : sim->now;
    uint64_t due_by = sim->now;
    /* events scheduled during this turn belong to the next one */
    uint64_t seq_limit = sim->queue.seq;
    while ((top = heap_top(&sim->queue)) != NULL && top->due <= due_by && top->seq < seq_limit)
        run_event(sim, container_of(heap_pop(&sim->queue), struct sim_event, node));
    list_for_each(at, &sim->worlds) {
        struct sim_world *world = container_of(at, struct sim_world, link);
        if (world->had_event && !sim_world_crashed(world))
            env_turns_run(&world->env);
        world->had_event = false;
    }
    sim->now += sim_random(sim, TURN_NS_MIN, TURN_NS_MAX);
    return true;
}
