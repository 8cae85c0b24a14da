/* The threads that run procedures, each with its own Lua state for each app. A thread that becomes idle takes its share
 * of the waiting jobs, so a long job holds up few others. */
#pragma once

#include "base/list.h"
#include "env/env.h"
#include "script/app.h"

struct node;
struct procedure_worker;

struct procedure_job {
    void (*run)(struct procedure_job *job, struct procedure_worker *w); /* on a thread */
    void (*done)(struct procedure_job *job);                            /* on the loop */
    struct list link;
};

struct procedure_workers {
    struct env *env;
    struct script_app_limits limits;
    uint32_t apps_max;
    struct procedure_worker *all; /* NULL until there is a job */
    uint32_t count, waiting_count;
    struct list waiting;
};

void procedure_workers_init(struct procedure_workers *all, const struct node *n, uint32_t apps_max);
/* Starts the threads, unless they run. */
MUST_USE err_t procedure_workers_start(struct procedure_workers *all, struct err *e);
/* Ends all jobs first; their `done` must add no new ones. */
void procedure_workers_close(struct procedure_workers *all);
void procedure_work(struct procedure_workers *all, struct procedure_job *job);

/* On the worker's thread: returns its state with these files. Errors as for script_app_open(). */
MUST_USE err_t procedure_worker_app(struct procedure_worker *w, uint32_t ns,
                                    struct script_app_files *files, struct script_app **ret,
                                    struct err *e);
