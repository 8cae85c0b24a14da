/* The class of a write says how each limit treats it. A write gets its class once: when its request is decoded, or for
 * a call of a procedure when that has run.
 *
 *                memory    rates of a quota   full disk or quota   share of the log   throttle
 *   grows        limited   limited            refused              limited            waits
 *   keeps size   limited   limited            needs a little room  limited            waits
 *   checks       limited   limited            needs a little room  limited            passes
 *   shrinks      limited   counted            needs a little room  limited            waits
 *   renews       passes    passes             passes               urgent             passes
 *   upkeep       passes    passes             needs a little room  limited            passes
 *   ends locks   passes    passes             passes               urgent             passes
 *
 * No request of a client has a field for its class, and none is decoded as one of the last two. */
#pragma once

#include "sharing/quota.h"

enum write_class {
    WRITE_GROWS,      /* stores a value or a timer */
    WRITE_KEEPS_SIZE, /* changes when keys expire, and may delete others */
    WRITE_CHECKS,     /* a transaction without writes */
    WRITE_SHRINKS,    /* deletes; or a call that has run within the limits of a full disk */
    WRITE_RENEWS,     /* renews one lease, whose holder would otherwise lose it */
    WRITE_UPKEEP, /* the cluster's own work: its records, expiry, purges, checks of an attempt */
    WRITE_ENDS_LOCKS, /* or keeps them alive until they end; other requests wait for that */
};

static inline bool write_class_is_of_clients(enum write_class c)
{
    return c <= WRITE_RENEWS;
}

/* An urgent write has a share of its own, and passes large writes (region/share.h). */
static inline bool write_class_is_urgent(enum write_class c)
{
    return c == WRITE_RENEWS || c == WRITE_ENDS_LOCKS;
}

static inline bool write_class_is_throttled(enum write_class c)
{
    return c == WRITE_GROWS || c == WRITE_KEEPS_SIZE || c == WRITE_SHRINKS;
}

static inline bool write_class_has_quota(enum write_class c)
{
    return c < WRITE_RENEWS;
}

/* Returns the flags for quota_check(). */
static inline unsigned write_class_quota_flags(enum write_class c)
{
    return c == WRITE_GROWS ? QUOTA_GROWS : c == WRITE_SHRINKS ? QUOTA_GOES_FIRST : 0;
}
