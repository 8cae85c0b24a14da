#include "sim_world/marks.h"

#include <ctype.h>
#include <inttypes.h>

#include "base/container.h"
#include "base/duration.h"
#include "world_int.h"

enum { FIRST_RECOVERY = ENV_MARK_LOG_REPLAYED, EFFECTS_MAX = 8 };

void sim_marks_begin(struct sim_world *any, uint64_t seed, uint64_t gap_ns,
                     struct sim_mark_counts *counts)
{
    struct sim_marks *m = &any->sim->marks;
    *m = (struct sim_marks){ .counts = counts, .gap_ns = gap_ns };
    prng_seed(&m->prng, seed);
    m->prng = prng_fork(&m->prng, UINT32_MAX); /* other generators have the same seed */
    for (unsigned mark = 0; mark < ENV_MARKS; mark++) {
        /* too many losses would leave no load */
        unsigned least = mark == ENV_MARK_MESSAGE_LOST || mark == ENV_MARK_RESPONSE_LOST ||
                                 mark == ENV_MARK_CALL_STARVED
                             ? 4
                         : mark == ENV_MARK_APPEND_CUT || mark == ENV_MARK_COMPACTION_DEBT ? 2
                                                                                           : 1;
        if (prng_chance(&m->prng, 1, 5))
            m->one_in[mark] = 1u << prng_range(&m->prng, least, least + 3);
    }
}

void sim_marks_aim(struct sim_world *any, unsigned mark, uint64_t seed,
                   struct sim_mark_counts *counts)
{
    struct sim_marks *m = &any->sim->marks;
    *m = (struct sim_marks){ .counts = counts, .gap_ns = SECOND };
    prng_seed(&m->prng, seed);
    m->one_in[mark] = 2;
}

void sim_marks_spare(struct sim_world *world)
{
    if (world->is_doomed && !sim_world_crashed(world))
        sim_disk_stop_at(world->disk, 0);
    world->is_doomed = false;
}

void sim_marks_end(struct sim_world *any)
{
    any->sim->marks = (struct sim_marks){ 0 };
    list_for_each(at, &any->sim->worlds)
        sim_marks_spare(container_of(at, struct sim_world, link));
}

bool sim_marks_is_rare(struct env *env, unsigned mark)
{
    struct sim_world *world = container_of(env, struct sim_world, env);
    struct sim_marks *m = &world->sim->marks;
    if (m->one_in[mark] == 0 || sim_world_crashed(world) ||
        (mark >= FIRST_RECOVERY && world->sim->now < m->next_fault_at) ||
        !prng_chance(&m->prng, 1, m->one_in[mark]))
        return false;
    sim_record_event(world->sim, world, "mark", mark, 0, 0);
    m->counts->fired[mark]++;
    return true;
}

void sim_marks_second_fault(struct env *env)
{
    struct sim_world *world = container_of(env, struct sim_world, env);
    struct sim_marks *m = &world->sim->marks;
    uint64_t now = world->sim->now;
    m->next_fault_at = now + m->gap_ns;
    if (now >= m->next_crash_at && prng_chance(&m->prng, 1, 3)) {
        m->next_crash_at = now + 10 * m->gap_ns;
        world->is_doomed = true;
        sim_disk_stop_at(world->disk,
                         sim_disk_effects(world->disk) + prng_range(&m->prng, 1, EFFECTS_MAX));
    } else if (prng_chance(&m->prng, 1, 2)) {
        sim_world_reset_streams(world);
    } else {
        sim_world_freeze(world, m->gap_ns >> prng_below(&m->prng, 8));
    }
}

void sim_marks_print(const struct sim_mark_counts *counts, FILE *out)
{
#define TEXT(name) " " #name,
    static const char *const names[] = { ENV_RARE_BRANCHES(TEXT) ENV_RECOVERIES(TEXT) };
    fputs("  marks  ", out);
    for (unsigned mark = 0; mark < ENV_MARKS; mark++) {
        for (const char *c = names[mark]; *c != '\0'; c++)
            fputc(tolower(*c), out);
        fprintf(out, " %" PRIu64, counts->fired[mark]);
    }
    fputc('\n', out);
}
