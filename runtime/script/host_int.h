/* For the files that implement the script host: its struct, and tasks on script threads. */
#pragma once

#include "policy/bundle.h"
#include "console/api.h"
#include "script.h"

/* A job on a script thread, with a deadline. It is a member of a larger struct. run() is called on the script thread.
 * After that, done() is called on the loop thread, and may free the larger struct. */
struct script_task {
    struct env_job job;
    struct env_timer deadline;
    struct script_stop stop;
    struct script_host *host;
    struct list link; /* in host->tasks until done() */
    bool lacks_lane;  /* it waits for an idle admin thread */
    void (*run)(struct script_task *task);
    void (*done)(struct script_task *task);
};
/* Queues a task for the thread of `lane`; NULL: for the first admin thread that is idle. Call it on the loop thread.
 * deadline_ms 0: no deadline. */
void script_task_start(struct script_task *task, struct script_host *host, struct env_lane *lane,
                       uint32_t deadline_ms);
/* Tells the task's script to end with the error `reason`, and returns at once. A script that has not started yet ends
 * as soon as it starts. Call it on the loop thread. */
void script_task_stop(struct script_task *task, err_t reason);

enum {
    SCRIPT_WATCHES = 32,      /* how many folders can be watched */
    SCRIPT_ADMIN_LANES = 16,  /* how many admin verbs run at the same time; further ones wait */
    SCRIPT_SLEEPERS = 8,      /* how many of them may wait */
    SCRIPT_DEBOUNCE_MS = 100, /* a reload starts when no file has changed for this time */
    SCRIPT_CHANGES_MS = 1000, /* if files change all the time, a reload starts after this time */
    /* A reload that has exceeded its deadline, or could not save its scripts, is retried after this pause. It doubles
     * with each retry. */
    SCRIPT_RETRY_MS = 1000,
    SCRIPT_RETRY_MAX_MS = 60000
};

struct script_reload_waiter { /* a caller of script_reload() that waits for the result */
    struct script_reload_waiter *next;
    void (*done)(void *user, err_t rc, const char *message, bool changed);
    void *user;
};
struct script_reload;
struct script_watched { /* a folder whose changes start a reload */
    struct env_watch watch;
    struct script_host *host;
    bool on; /* false: this slot is free */
};
struct script_periodic {            /* periodic.c */
    struct script_sources *sources; /* NULL: this node runs no jobs, and `files` is not set */
    struct list files;
    unsigned running[2]; /* how many jobs and alerts */
    bool starts_jobs;
    struct value *facts; /* the newest ones for alerts */
    uint64_t facts_due;  /* env_now(); UINT64_MAX: they are requested */
};
struct script_host {
    struct env *env;
    struct logger *log;
    struct script_config config;
    char *lua_dir; /* NULL: the embedded scripts are used */
    struct script_bundle *active;
    /* the old bundle, if a reload has replaced it while the host was closing; freed with the host */
    struct script_bundle *retired;
    struct view *spare; /* the view of the last plan: the next one reuses its memory; may be NULL */
    struct env_lane *policy_lane;
    struct env_lane *report_lane;                     /* NULL until needed */
    struct script_state *report_state;                /* of periodic reports; only for that lane */
    struct env_lane *admin_lanes[SCRIPT_ADMIN_LANES]; /* all but the first: NULL until needed */
    struct env_lock *lock; /* protects `calls`, and wakes the scripts that wait for replies */
    /* `calls`: requests of scripts to the node that are not answered yet (api.c) */
    struct list calls, tasks, sessions;
    unsigned sleepers;     /* running verbs that have slept; protected by `lock` */
    const void *loop_mark; /* what script_host_thread() returns on the loop thread */
    bool closing;
    struct value revision; /* the newest one that the node knows; nil: revision 0 */
    uint64_t tried_stamp;  /* of the revision of the last reload, also if that has failed */
    /* reloading */
    struct script_reload *reload;         /* the reload that is under way; NULL: none */
    struct script_reload_waiter *waiting; /* callers that get the result of the next reload */
    struct script_watched watched[SCRIPT_WATCHES];
    struct env_timer debounce; /* starts a reload after changes of files, or after retry_ms */
    /* time (env_now) of the first change of a file since the last reload began; 0: none */
    uint64_t first_change;
    /* pause before the next attempt if the last reload has exceeded its deadline, or could not save; else 0 */
    uint32_t retry_ms;
    /* `generation`: number of the active bundle, from 1. `failures`: how many times scripts could not be loaded. */
    uint64_t generation, reloads, failures, loaded_at_ms;
    char last_error[512];
    struct script_stats stats;
    struct script_periodic periodic;
    struct script_turn memory_turn; /* of consoles and verbs */
};

/* periodic.c. Cancels the running jobs and alerts, and forgets all. */
void script_periodic_clear(struct script_host *host);
/* Loads the jobs and alerts without running them. Blocks. `report` gets a line for each file; it may be NULL. */
MUST_USE err_t script_periodic_check(struct script_sources *sources,
                                     const struct script_limits *limits,
                                     const struct script_stop *stop, struct buf *report,
                                     struct err *e);

/* revision.c. These functions block, and read only what never changes in the host. */
struct script_build {
    const struct script_host *host;
    const struct value *revision;
    const struct value *params; /* of the config */
    /* as for script_bundle_build() */
    uint64_t generation;
    const struct script_stop *stop;
    struct script_bundle *old;
    const struct value
        *new_param; /* the name of a parameter whose script must exist; may be NULL */
};
bool script_revision_is_pushed(const struct value *revision);
MUST_USE err_t script_revision_sources(const struct script_build *how, struct script_sources **ret,
                                       struct err *e);
/* Takes over `sources`, also on failure. */
MUST_USE err_t script_revision_build(const struct script_build *how, struct script_sources *sources,
                                     struct script_bundle **ret, struct err *e);
/* Builds the last good scripts of lua_dir: with the parameters of the config or, if these do not fit, with those that
 * they had. ERR_NOT_FOUND: there are none, or lua_dir is not in force. */
MUST_USE err_t script_revision_build_last_good(const struct script_build *how,
                                               struct script_bundle **ret, struct err *e);

/* A task on an admin thread. It has the deadline of verbs, which begins anew after each sleep of `caller`. */
struct script_waiting_task {
    struct script_task task;
    struct script_caller caller;
    uint64_t began; /* env_now() */
};
void script_waiting_task_start(struct script_waiting_task *t, struct script_host *host);
/* Identifies the calling thread: returns an address that is different in every thread. */
const void *script_host_thread(void);
/* Handles the requests policy.list, policy.export and policy.reload, on the loop thread. Returns false if `name` is
 * another request. */
bool script_host_handle_call(struct script_host *host, const char *name,
                             const struct value *arguments, struct script_call *call);
