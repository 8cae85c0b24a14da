/* The safe time of a replica: it has applied all writes up to that time. It advances while the group sleeps.
 *
 *   store 1 --report: at 12:00:00.3 my voter of region 7 has term 5, and leads with the last index 90--> store 4
 *   store 2 --report: at 12:00:00.2 my voter of region 7 has term 5------------------------------------> store 4
 *   store 4 has applied entry 90 of term 5, and the region has three voters: its safe time is 12:00:00.2
 *
 * A store reports with each heartbeat to the stores with which it shares regions. A report has only the voters that
 * have changed, so idle regions cost nothing. After a lost report the receiver uses no further one until it gets a
 * complete one. docs/internals/decisions/0016-safe-time.md says why the rule holds. */
#pragma once

#include "base/map.h"
#include "region/safe_report.h"

struct region;
struct region_link;
struct region_store;

/* Of a replica. */
struct region_safe {
    struct region_voter_state reported; /* what the other members were told about it */
    uint64_t times[REGION_SAFE_KINDS];  /* safe times that were computed earlier */
};

/* Of a link to another store. */
struct region_safe_link {
    uint64_t sent;          /* number of the last report to that store */
    uint64_t sent_complete; /* of the last complete one; 0: it has asked for none */
    bool wants_complete;
    struct buf changes; /* the states of the next report */

    uint64_t used;                      /* number of its last report that was used */
    uint64_t unusable;                  /* as in struct region_safe_report */
    uint64_t stamps[REGION_SAFE_KINDS]; /* of the report `used` */
    struct map voters;                  /* region -> struct region_voter_state, as of that report */
};

/* Of the store. */
struct region_safe_store {
    uint64_t stamps[REGION_SAFE_KINDS]; /* of its last reports */
    uint64_t reported_at;               /* rs->ticks of these */
    /* rs->ticks until which it needs REGION_SAFE_SAVED; until which another store does */
    uint64_t wants_saved_until, saves_until;
};

/* Returns the replica's safe time, which is at least r->applied_hlc.
 * REGION_SAFE_CLOCK: it has all writes that were acknowledged before the voters' clocks read this.
 * REGION_SAFE_SAVED: it has all writes that have, or will ever get, a stamp up to this one. */
uint64_t region_safe_time(struct region *r, enum region_safe_kind kind);
/* Makes the voters advance REGION_SAFE_SAVED for a while. That costs them a write to the log for each report. */
void region_safe_want_saved(struct region_store *rs);

/* Adds the replica's state to the next reports, if it has changed. Call it before the region leaves rs->awake. */
void region_safe_note(struct region *r);
/* Ends the reports about the replica, until the next region_safe_note(). Call it before the replica leaves service, or
 * its members change. */
void region_safe_withdraw(struct region *r);
/* Every tick of Raft: sends the reports if they are due. */
void region_safe_tick(struct region_store *rs);
/* Handles the report in a batch from `link`. ERR_CORRUPTION. */
MUST_USE err_t region_safe_receive(struct region_store *rs, struct region_link *link,
                                   struct bytes encoded, struct err *e);

void region_safe_link_open(struct region_store *rs, struct region_safe_link *link);
void region_safe_link_close(struct region_safe_link *link);
