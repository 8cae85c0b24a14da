/* The namespaces in which time does no work: their timers, and so their jobs, do not run.
 *
 *   app.pause --> row !pd|namespace_pauses --heartbeat responses--> every node, and its file STORES
 *
 * In a *still* namespace values do not expire either: they are overdue only if they were so at a fixed stamp, the
 * moment of its backup. A node learns of a pause no later than of the end of the restore.
 *
 * "default" has no timers. Its entry makes the cluster a *standby*, which serves neither that namespace nor those that
 * are being restored.
 *
 * The id 0 is no namespace. Its entry *stops the writes* of the cluster for a switchover, and has the stop's stamp.
 * All namespaces are then still on the nodes, but their own entries, which backups copy, do not change. */
#pragma once

#include "base/buf.h"

enum {
    PD_PAUSED_WRITES = 0,
    PD_PAUSED_STANDBY = 1, /* the id of "default" */
};

#define PD_WRITES_ARE_STOPPED                                                                      \
    "this cluster's writes are stopped for a switchover: nothing was done; write to the cluster "  \
    "that takes over, or if none does, run flotilla backup resume-writes --not-promoted"

struct pd_paused {
    uint64_t version;   /* a stamp, which grows with each change; 0: there was none */
    struct buf entries; /* as in the message PausedNamespaces */
    bool unsaved;
};

struct pd_paused_state {
    bool is_paused;
    uint64_t still_at; /* the stamp; 0: values expire */
};
struct pd_paused_state pd_paused_find(const struct pd_paused *all, uint32_t ns);
/* The same, with the effect of a stop of writes. */
struct pd_paused_state pd_paused_in_effect(const struct pd_paused *all, uint32_t ns);

struct pd;
struct storage;
/* These are for the PD leader. A change is durable after pd_wait(). ERR_NOT_LEADER. */
struct pd_paused_state pd_paused_get(const struct pd *pd, uint32_t ns);
/* Also forgets the namespaces that `store` knows to be dropped. */
MUST_USE err_t pd_paused_set(struct pd *pd, struct storage *store, uint32_t ns,
                             struct pd_paused_state state, struct err *e);
/* Does nothing if writes are stopped. ERR_FAILED_PRECONDITION: this is a standby. ERR_SERVER_IS_BUSY: an app is being
 * saved. */
MUST_USE err_t pd_paused_stop_writes(struct pd *pd, struct storage *store, struct err *e);
/* Call it before a change that a standby copies. ERR_FAILED_PRECONDITION: writes are stopped. */
MUST_USE err_t pd_paused_check_writes(const struct pd *pd, struct err *e);
