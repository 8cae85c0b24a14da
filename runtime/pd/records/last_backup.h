/* The last good backup, as `flotilla backup run` has reported it. It is the row !pd|backup. */
#pragma once

#include "base/buf.h"

struct pd_last_backup {
    uint64_t time_ms;        /* its moment, since 1970; 0: none was reported */
    uint64_t alert_after_ms; /* the age at which it is too old; 0: never */
    char repository[256], name[64];
    bool unsaved;
};

struct pd;
/* Replaces the record; long texts are cut. It is durable after pd_wait(). Errors as in pd_check_version(). */
MUST_USE err_t pd_last_backup_set(struct pd *pd, uint64_t time_ms, uint64_t alert_after_ms,
                                  struct bytes repository, struct bytes name, struct err *e);
/* The record and its age are zero if another store is the PD leader. */
const struct pd_last_backup *pd_last_backup_get(const struct pd *pd);
uint64_t pd_last_backup_age_ms(const struct pd *pd);
