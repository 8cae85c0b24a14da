/* The version of the cluster: which log entries, rows and messages its stores may use.
 *
 *   each store --heartbeat--> version      the newest version that its program knows (STORAGE_VERSION)
 *                             min_version  the oldest version whose programs can open its data directory
 *   PD leader: the cluster's version is the lowest min_version of all stores. It is durable and only grows
 *
 *   program replaced on all stores ......... pd_finalize() ......... each store raises its min_version --> new version
 *     each store can go back to the old version                      programs of the old version are refused
 *
 * So the stores use no new log entries, rows or messages while one of them can still go back to the old version. A new
 * cluster begins at the min_version of its first PD leader: that store talks to no store with an older program. */
#pragma once

#include <stdbool.h>
#include <stdint.h>

#include "base/err.h"

struct pd;

/* The versions that features need. The numbers are stored and sent. */
enum {
    PD_VERSION_FLOOR = 7, /* a PD leader has at least this version, whatever its rows say */
    PD_VERSION_FIRST = 1, /* version 0.1.0 up to commit c9a489a */
    /* Merges of regions: stores with version 1 can mistake a finished merge for a failed one, and lose writes. */
    PD_VERSION_MERGE = 2,
    PD_VERSION_MODES = 2,        /* namespaces of modes other than "strong" */
    PD_VERSION_RESTORE = 2,      /* log entries with the rows of a backup */
    PD_VERSION_USERS = 2,        /* earlier stores do not check the rights of users */
    PD_VERSION_PASSWORDS = 2,    /* earlier stores do not know passwords */
    PD_VERSION_REVOKED = 2,      /* earlier stores accept revoked certificates */
    PD_VERSION_REPLICAS = 2,     /* earlier PD leaders give all namespaces equally many replicas */
    PD_VERSION_RULES = 3,        /* earlier PD leaders do not obey hard rules */
    PD_VERSION_FLAGS = 3,        /* earlier PD leaders drop the flags of stores */
    PD_VERSION_PAUSE = 3,        /* earlier PD leaders ignore a pause of the policies */
    PD_VERSION_REVISIONS = 3,    /* earlier nodes do not load a pushed policy */
    PD_VERSION_DECISIONS = 3,    /* earlier PD leaders leave gaps in the saved decisions */
    PD_VERSION_DROP = 3,         /* log entries that drop a namespace and purge its rows */
    PD_VERSION_FILL = 3,         /* log entries that restore rows into a namespace in use */
    PD_VERSION_BACKUP_RIGHT = 3, /* earlier stores would leave this right out of backups */
    PD_VERSION_DIVIDED_BUCKETS =
        3,                   /* earlier stores cannot scan a bucket that lies in several regions */
    PD_VERSION_TXN = 3,      /* namespaces of the mode "txn" */
    PD_VERSION_REQUESTS = 3, /* log entries say which of their commands are one request */
    PD_VERSION_PROCEDURES = 4, /* apps, the steps of calls, timers and recorded results */
    PD_VERSION_HISTORY = 4,    /* modes, steps and rows with a history */
    PD_VERSION_CHANGES = 4,    /* rows with the latest changes of locations and routes */
    PD_VERSION_REDIS = 4,      /* namespaces of the mode "redis" */
    PD_VERSION_MACHINES = 4,   /* earlier PD leaders put replicas of a region on one machine */
    PD_VERSION_COUNTS = 4, /* earlier PD leaders ignore `min_per`, `gaps` and the like in rules */
    PD_VERSION_LARGE_CALLS = 5,  /* calls that commit in parts, and their large replies */
    PD_VERSION_REGION_APPS = 5,  /* each region has the revision of its namespace's app */
    PD_VERSION_SURVEY = 5,       /* stores tell each other which regions they lead */
    PD_VERSION_LAST_BACKUP = 5,  /* the row with the last good backup */
    PD_VERSION_KEY_EVENTS = 5,   /* keyspace notifications of Redis, and their option */
    PD_VERSION_REDIS_ROWS = 5,   /* packed keys, counts of sorted sets, deadlines, pages */
    PD_VERSION_HTTP_RECORDS = 5, /* earlier nodes look for the results of HTTP writes elsewhere */
    PD_VERSION_SIZES = 5,        /* the sizes of regions are saved, and sent to followers */
    PD_VERSION_SAFE_STAMPS = 5,  /* earlier leaders may make stamps below a safe time */
    PD_VERSION_CLEAR = 5,        /* dropped namespaces are deleted by range */
    PD_VERSION_PAUSED = 6,       /* earlier stores run the timers of paused namespaces */
    PD_VERSION_TRIALS = 6,       /* earlier PD leaders run no guards */
    PD_VERSION_TRACES = 5,       /* traces and dry runs of calls */
    PD_VERSION_APP_LIBRARY = 5,  /* built-in modules and procedures of apps; settings */
    PD_VERSION_DUPLICATES = 6,   /* the recorded message of a call may begin with fields */
    PD_VERSION_DAMAGE = 6,       /* replicas confirm the rows of copies and backups */
    PD_VERSION_LOAD_HISTORY = 6, /* stores copy the day of load from each other */
    PD_VERSION_DOWNLOADS = 6,    /* replies of Redis that are larger than a frame */
    PD_VERSION_ARCHIVE = 6,      /* the stamps of steps make each stamp a moment; standbys */
    PD_VERSION_REPOSITORIES = 7, /* a record for each repository of continuous backup */
    PD_VERSION_EARLY_TRIM = 7,   /* batches of region 1 that keep less history */
    PD_VERSION_LATE_IDS = 7,     /* more than 10,000 namespaces, with the dropped ones */
    PD_VERSION_SET_TRIALS = 7,   /* earlier PD leaders ignore the trial of a parameter */
    PD_VERSION_WRITE_STOP = 7,   /* earlier stores ignore a stop of writes */
    PD_VERSION_TENANTS =
        7, /* quotas; stores report batches over namespaces, and gateways their load */
    PD_VERSION_MANY_REVOKED = 8, /* earlier nodes read at most 1,000 revocations */
    PD_VERSION_LIVE_SIZES = 8,   /* the saved sizes of regions have their live bytes */
    PD_VERSION_PLACED = 8,       /* writes to a namespace wait until its hard rules hold */
    PD_VERSION_REWINDS =
        8, /* log entries in which versions leap; the record of restores and recoveries */
};

/* Returns ERR_OK if the cluster has at least this version. ERR_UPGRADE_REQUIRED: an administrator must upgrade a store,
 * or finalize the upgrade. ERR_SERVER_IS_BUSY: try again soon, because a store has sent no heartbeat yet, or the new
 * version is being saved. ERR_NOT_LEADER. */
MUST_USE err_t pd_check_version(struct pd *pd, uint32_t version, struct err *e);
/* The same for the version that a table of rules needs; the error names the fields of rules that need it. */
MUST_USE err_t pd_check_version_of_rules(struct pd *pd, uint32_t version, struct err *e);
/* Returns the version of the cluster; 0: another store is the PD leader. */
uint32_t pd_version(struct pd *pd);
/* The same, or the version of a running gateway if that is lower: an upgrade is finalized without the gateways. */
uint32_t pd_version_with_gateways(struct pd *pd);

struct pd_finalization {
    uint32_t version, target; /* cluster version now and after the upgrade; equal: it is final */
    uint64_t waits_for;       /* a store that has not reported the new min_version yet; 0: none */
};
/* Makes all stores raise their min_version to the newest version that any of them knows. Call it again until the
 * upgrade is final. ERR_UPGRADE_REQUIRED: a store does not know that version; ERR_FAILED_PRECONDITION: a store is
 * down; ERR_NOT_LEADER. */
MUST_USE err_t pd_finalize(struct pd *pd, struct pd_finalization *ret, struct err *e);
/* Returns true if stores may have raised their min_version already, but the upgrade is not final yet. */
bool pd_is_finalizing(const struct pd *pd);
