/* Functions for tests in which stores have wrong clocks. */
#pragma once

#include "base/hlc.h"
#include "fixture_change.inc"

enum { NEW_PEER = 44 }; /* id of a peer that a test adds to region 1 */

static inline void step_clock(struct machine *m, int64_t ns)
{
    sim_world_step_wall(m->world, ns);
}

static inline bool is_suspect(const struct machine *m)
{
    return region_stats(m->regions)->clock_suspect;
}

/* Kills the process, and starts it again with a wall clock that is `offset_ns` ahead of the true time. */
static inline void restart_with_clock(struct machine *m, int64_t offset_ns)
{
    machine_crash(m, SIM_CRASH_KILL);
    machine_boot(m);
    step_clock(m, offset_ns);
    machine_open(m);
}

/* Checks that the store of `m` has this row, whether `m` leads or not. */
static inline void check_has(struct machine *m, const char *key, const char *want)
{
    struct buf value = { 0 };
    struct err e = { 0 };
    CHECK_OK(storage_get_raw(m->store, /* ns */ 1, BYTES(key), &value, &e), e);
    CHECK_BYTES(buf_bytes(&value), BYTES(want));
    buf_free(&value);
}

static inline bool stamps_are_ahead(const struct machine *m)
{
    return hlc_physical(region_hlc(m->regions)) > env_wall(m->env) / MS + 1000;
}
