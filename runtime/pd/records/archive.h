/* How far the changes of a cluster have got: into its repository, or from there into a standby. It is the row
 * !pd|archive, which `flotilla backup follow` or `flotilla restore --follow` writes every few seconds. */
#pragma once

#include "base/buf.h"

struct pd_archive {
    uint64_t time_ms;        /* the last whole moment, since 1970; 0: nobody follows */
    uint64_t alert_after_ms; /* the delay at which that is too old; 0: never */
    uint64_t reported_ms;    /* by the wall clock of the PD leader */
    char owner[20];          /* the process that writes the record */
    char repository[256];
    char problem[256]; /* why it does not advance; "": none is known */
    char state[2048];  /* for the next owner */
    bool unsaved;
};

struct pd;
/* Replaces the record. It is durable after pd_wait(). Errors as in pd_check_version(). */
MUST_USE err_t pd_archive_set(struct pd *pd, const struct pd_archive *archive, struct err *e);
/* The record and its delay are zero if another store is the PD leader. */
const struct pd_archive *pd_archive_get(const struct pd *pd);
uint64_t pd_archive_delay_ms(const struct pd *pd);
