/* How far the changes of a cluster have got: into its repositories, or from one into a standby.
 *
 *   backup follow, restore --follow --report--> !pd|archive        the last report, whoever has made it
 *                                         '---> !pd|repositories   the last report of each repository that has an id
 *
 * The reports of a standby have no id, and neither has one that was stored before cluster version 7. */
#pragma once

#include "base/buf.h"

enum { PD_REPOSITORIES_MAX = 8 };

struct pd_archive {
    uint64_t time_ms;        /* the last restorable time, since 1970; 0: nobody follows */
    uint64_t alert_after_ms; /* the delay at which that is too old; 0: never */
    uint64_t reported_ms;    /* by the wall clock of the PD leader */
    char owner[20];          /* the process that writes the record */
    char repository[256];
    char problem[768]; /* why it does not advance; "": none is known */
    char state[2048];  /* for the next owner */

    char id[17];           /* of the repository, however its path is spelled */
    uint64_t keep_after;   /* it needs the changes above this stamp; 0: it needs none */
    uint64_t stamp;        /* it can be restored up to this stamp; 0: it lacks a backup for that */
    uint64_t backup_stamp; /* see pd_archive_note_backup() */
    uint64_t gap_from_ms, gap_to_ms; /* its last gap; the second is 0 while that is open */
    char unprotected[128];           /* the namespaces that its last backup lacks */
    char not_promotable[256];        /* why this standby cannot be promoted */
    bool unsaved;
};

struct pd_repositories {
    struct pd_archive *items;
    size_t count;
    bool unsaved;
};

/* All changes are durable after pd_wait(). If another store is the PD leader, there are no records. */
struct pd;

/* Saves a report. One with neither a time nor an id retires all repositories. ERR_NOT_LEADER;
 * ERR_RESOURCE_EXHAUSTED: there are too many repositories. */
MUST_USE err_t pd_archive_set(struct pd *pd, const struct pd_archive *report, struct err *e);
/* Forgets the repositories with this name or id. ERR_NOT_FOUND: there is none. */
MUST_USE err_t pd_archive_retire(struct pd *pd, const char *name, struct err *e);
/* Notes that a repository is about to get a backup with this stamp. If the note is missing later, the cluster was
 * rolled back behind that backup. ERR_NOT_FOUND: the repository has no record. */
MUST_USE err_t pd_archive_note_backup(struct pd *pd, const char *id, uint64_t stamp, struct err *e);

/* Returns the last report. */
const struct pd_archive *pd_archive_get(const struct pd *pd);
/* Returns the record of each repository, and then the last report if it has no id. NULL: the index is too high. */
const struct pd_archive *pd_archive_at(const struct pd *pd, size_t index);
/* Returns the one of those that is furthest behind, with the overdue ones first; without any, an empty record. */
const struct pd_archive *pd_archive_slowest(const struct pd *pd);
/* Returns the stamp above which the stores must keep their changes; 0: no repository needs any. It can decrease. */
uint64_t pd_archive_keep_after(const struct pd *pd);

uint64_t pd_archive_delay_ms(const struct pd *pd, const struct pd_archive *a);
bool pd_archive_is_overdue(const struct pd *pd, const struct pd_archive *a);
/* Returns true if a gap is open, or was closed less than a day ago. */
bool pd_archive_has_recent_gap(const struct pd *pd, const struct pd_archive *a);
