/* The threads that run procedures, each with its own Lua state for each app. A thread that becomes idle takes waiting
 * jobs of the namespace that has used the threads least. A further thread runs the node's large call.
 *
 * States and drafts count in one account. While it is full, states are closed, and a call that needs much becomes
 * large. So it waits in line without holding memory, and then has its whole budget. */
#pragma once

#include "base/account.h"
#include "sharing/fair.h"
#include "base/list.h"
#include "env/env.h"
#include "script/app.h"
#include "txn/limits.h"

struct node;
struct procedure_worker;

/* The Lua states of the apps that were used last. One thread at a time may use them. */
struct procedure_states {
    const struct procedure_workers *workers;
    struct list apps;
    _Atomic uint64_t
        slice_ns; /* after which their worker goes to another namespace; 0: none waits */
};

struct procedure_job {
    void (*run)(struct procedure_job *job, struct procedure_states *of_worker); /* on a thread */
    void (*done)(struct procedure_job *job);                                    /* on the loop */
    bool is_long; /* only one such job may exist */
    struct fair_item item;
    struct list link;
};

struct procedure_workers {
    struct env *env;
    struct tally *tally;
    struct script_app_limits limits;
    struct script_stop stop; /* for the run of the large call */
    const struct txn_limits *txn_limits;
    struct procedure_worker *all; /* `count`, and that for long jobs. NULL until there is a job */
    uint32_t count;
    struct fair_queue waiting;
    uint64_t last_place;
    struct env_timer turn_end; /* the jobs of a turn of the loop share one wake-up of a worker */
    struct env_timer sweep;
};

void procedure_workers_init(struct procedure_workers *all, struct node *n,
                            const struct txn_limits *limits);
/* Starts the threads, unless they run. */
MUST_USE err_t procedure_workers_start(struct procedure_workers *all, struct err *e);
/* Ends all jobs first; their `done` must add no new ones. */
void procedure_workers_close(struct procedure_workers *all);
void procedure_work(struct procedure_workers *all, uint32_t ns, struct procedure_job *job);
/* On a worker: true if work that has run for this time should leave the thread to another namespace. */
bool procedure_should_yield(const struct procedure_states *of_worker, uint64_t ran_ns);

void procedure_states_init(struct procedure_states *states,
                           const struct procedure_workers *workers);
void procedure_states_free(struct procedure_states *states);
/* Returns the state with these files. Errors as for script_app_open(). */
MUST_USE err_t procedure_states_get(struct procedure_states *states, uint32_t ns,
                                    struct script_app_files *files, struct script_app **ret,
                                    struct err *e);
/* Call it after a run: closes states if memory is short. */
void procedure_states_trim(struct procedure_states *states);
/* Call it before a run that has paused goes on. */
void procedure_states_resume(struct procedure_states *states);
