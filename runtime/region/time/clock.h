/* Time: the hybrid logical clock of this store (clock.c), and the clocks of other stores (clock_measure.c). */
#pragma once

#include "base/hlc.h"
#include "region/message.h"
#include "region/region.h"

struct region_link;

struct region_clock {
    struct hlc hlc;
    /* in ms: the new upper bound of all stamps, which the next log batch saves (base/hlc.h); 0: none */
    uint64_t bound_to_save;
    uint64_t durable_bound; /* in ms: the last bound that this run has synced; 0: none */
    struct hlc_jump jump;   /* the clocks at the last call of log_jump() */
    /* After a jump of the wall clock, stamps continue from the time anchor_ms, at which the steady clock read
     * anchor_ns. */
    uint64_t anchor_ms, anchor_ns;
    /* Ids of other stores. While this store shares no region with any store, it compares its clock with theirs
     * (region_store_set_others()). */
    uint64_t others[REGION_OTHERS_MAX];
    unsigned other_count;
    /* If true, stamps ignore a jump of the wall clock until other stores confirm the new time. watch_fire() sets it:
     * - while the store compares its clock with others, and for a minute after that;
     * - while the store waits for their clocks after a start;
     * - while its wall clock is known to be wrong. */
    bool ignores_jumps;
    /* env_now() one minute after the last comparison with other clocks; 0: none since the start */
    uint64_t remembered_until_ns;
    /* env_now() since which only this store has had stamps that are far ahead (common_stamps_ms()) */
    uint64_t ahead_alone_since_ns;
    /* Result of the last comparison with the stamps of other stores. Both false: there was no clear result yet. */
    bool disagrees;            /* most stores have another time than this one */
    bool confirmed;            /* most stores, this one included, have about the same time */
    bool suspect;              /* the wall clock is wrong: this store serves no requests */
    bool contradiction_logged; /* the warning of log_contradiction() is logged, and still applies */
    /* After its start, this store waits for other stores to report their clocks. The wait ends after this many more
     * runs of the `watch` timer. It is not measured in seconds, because a machine that hangs would use them up without
     * receiving any message. */
    unsigned checks_left;
    /* watch: compares the clocks. retry: wakes the event loop, which retries the writes that got no stamp */
    struct env_timer watch, retry;
    uint64_t watch_ns; /* time between two checks of the clocks */
};

/* The greatest of the values that were recorded in the last one or two seconds. */
struct region_recent_max {
    int64_t current, previous; /* the greatest value of the current second, and of the one before */
    uint64_t since; /* env_now() at the start of the current second; 0: there is no value */
};

/* Opens the clock when the store opens: new stamps are above the saved bound and above all stamps in the log.
 * ERR_CORRUPTION: the saved bound is invalid; ERR_FAILED_PRECONDITION: the wall clock reads 1970. */
MUST_USE err_t region_clock_open(struct region_store *rs, struct err *e);
/* Makes the stamp of a new entry. If the stamp needs a higher upper bound, the log batch of the entry also saves this
 * bound. Returns false if no stamp is left until the clock advances, or if the wall clock may be wrong. */
MUST_USE bool region_clock_stamp(struct region_store *rs, uint64_t *ret);
/* Returns a stamp that all later ones of this store exceed, also after a crash, whatever the wall clock reads then. */
uint64_t region_clock_saved(const struct region_store *rs);
/* Makes the next log batch save the upper bound of the stamps again: a write to the log that changes nothing. */
void region_clock_save_again(struct region_store *rs);
/* Checks the stamp of a batch of messages from another store. Returns ERR_HLC_REFUSED if it is too far ahead; then the
 * batch must be dropped. A store that shares no region with other stores refuses nothing: otherwise it could not get
 * its first region from stores whose stamps are ahead.
 *
 * An accepted stamp advances our hybrid logical clock only if most stores have confirmed our time. Without this rule,
 * two stores whose wall clocks were ahead would keep advancing each other's stamps, even after both were corrected. */
MUST_USE err_t region_clock_check(struct region_store *rs, uint64_t stamp, struct err *e);
/* Raises the clock to a stamp from the log or the rows of this store, whichever store made it. Later stamps are
 * greater. */
void region_clock_observe(struct region_store *rs, uint64_t stamp);
/* Returns the time for stamps, in ms: that of the wall clock, unless the wall clock has jumped. */
uint64_t region_clock_ms(const struct region_store *rs);
void region_clock_stop(struct region_store *rs);

/* Records what a batch from another store reports about that store's clock. */
void region_offset_received(struct region_store *rs, uint64_t store,
                            const struct region_batch_reader *batch);
/* Returns what this store reports about its clock to the store at the other end of `link`. */
struct region_store_status region_offset_status(const struct region_store *rs,
                                                const struct region_link *link);
/* Result of region_offset_survey(): how many stores agree with the time `ms`. Counts this store and those that share a
 * region with it. A store that shares no region counts instead the stores that were given to region_store_set_others(),
 * if their time is known. */
struct region_clock_survey {
    unsigned stores;    /* this one included */
    unsigned wall_near; /* stores whose wall clocks read about `ms`; this one always counts */
    /* Numbers of other stores whose stamps are within max_offset_ms of `ms`, above that range, and below it. */
    unsigned near, ahead, behind;
};
struct region_clock_survey region_offset_survey(const struct region_store *rs, uint64_t ms);
/* Returns how many stores have lately reported stamps that are more than max_offset_ms behind `ms`. Unlike in
 * region_offset_survey(), every store counts, also one that no longer shares a region with this one. */
unsigned region_offset_count_behind(const struct region_store *rs, uint64_t ms);
/* If at least half of the stores have stamps that are more than max_offset_ms ahead of `ms`, returns the time from
 * which the stamps of all stores must continue. That is the median of the stores' stamps (the upper one of two);
 * unknown stamps count as the highest. All stores compute about the same time. Returns 0 if fewer stores are ahead, or
 * if half of the stores have sent nothing lately. The same stores count as for region_offset_survey(). */
uint64_t region_offset_common_ms(const struct region_store *rs, uint64_t ms);
/* Returns true if the clock of another store differs by more than max_offset_ms from ours. In that case one of the two
 * stores refuses the messages of the other one. False: the other clock is near, or not known. */
bool region_offset_is_far(const struct region_store *rs, uint64_t store);
void region_offset_check(struct region_store *rs); /* every second: logs clocks that differ */
