/* The last good backup, as `flotilla backup run` has reported it. It is the row !pd|backup.
 *
 * Its age is measured with the wall clock: after one start with a clock that was ahead, the stamps stand still. */
#pragma once

#include "base/buf.h"

struct pd_last_backup {
    uint64_t time_ms;        /* its moment, since 1970; 0: none was reported */
    uint64_t alert_after_ms; /* the age at which it is too old; 0: never */
    uint64_t checked_ms;     /* all files that it needs were read since then; 0: unknown */
    char repository[256], name[64];
    char problem[160]; /* why it no longer counts as good; "": it does */
    bool unsaved;
};

struct pd;
/* Replaces the record. It is durable after pd_wait(). ERR_NOT_LEADER. */
MUST_USE err_t pd_last_backup_set(struct pd *pd, const struct pd_last_backup *backup,
                                  struct err *e);
/* The record and its age are zero if another store is the PD leader. */
const struct pd_last_backup *pd_last_backup_get(const struct pd *pd);
/* Returns its `problem`, or that its time is in the future. */
const char *pd_last_backup_problem(const struct pd *pd);
/* A backup with a problem counts as too old, so that every alert on the age fires. */
uint64_t pd_last_backup_age_ms(const struct pd *pd);

enum { PD_LAST_BACKUP_MARK_BYTES = 6 };
/* Appends the *marks* of the cluster: digests of the incarnations of its catalog and of its stores' directories. Those
 * of a cluster that was founded again are all new, whatever its id is. A recovery keeps at least one.
 * ERR_SERVER_IS_BUSY: the founding is not saved yet. */
MUST_USE err_t pd_last_backup_marks(const struct pd *pd, struct buf *ret, struct err *e);
