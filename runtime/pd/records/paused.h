/* The namespaces in which time does no work: their timers, and so their jobs, do not run.
 *
 *   app.pause --> row !pd|namespace_pauses --heartbeat responses--> every node, and its file STORES
 *
 * In a *still* namespace values do not expire either: they are overdue only if they were so at a fixed stamp, the
 * moment of its backup. A node learns of a pause no later than of the end of the restore.
 *
 * "default" has no timers. Its entry makes the cluster a *standby*, which serves neither that namespace nor those that
 * are being restored. */
#pragma once

#include "base/buf.h"

enum { PD_PAUSED_STANDBY = 1 }; /* the id of "default" */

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

struct pd;
struct storage;
/* These are for the PD leader. A change is durable after pd_wait(). Errors as in pd_check_version(). */
struct pd_paused_state pd_paused_get(const struct pd *pd, uint32_t ns);
/* Also forgets the namespaces that `store` knows to be dropped. */
MUST_USE err_t pd_paused_set(struct pd *pd, struct storage *store, uint32_t ns,
                             struct pd_paused_state state, struct err *e);
