/* Runs a user's jobs and alerts, the files of jobs/ and alerts/, on the PD leader. lua/lib/periodic.lua checks them.
 *
 *   due --> running, in a Lua state of its own --> waits for its `every` --> due
 *                '--> the file is a plain module: it is not loaded again
 *
 * 1. A file never runs twice at a time, and its failure ends only its own run.
 * 2. A request of a job has the rights that the file names. An alert can send no request.
 * 3. Nothing is durable: with another PD leader all files are due and have no state. So they are with other scripts,
 *    except the jobs that wait after a successful run and have the same text. */
#pragma once

#include "script.h"

/* Requests of jobs have this argument: the names of their rights, as one text. */
#define SCRIPT_JOB_RIGHTS_ARG "job_rights"

/* Call it once a second. `leads`: this node is the PD leader; else running jobs are cancelled. `starts_jobs`: false
 * holds back jobs that are due. `host` may be NULL. */
void script_periodic_tick(struct script_host *host, bool leads, bool starts_jobs);
/* Sets `ret` to a list with a map for each job and alert: `file`, `is_running`, `runs`, `failures`, and of its last run
 * `at_ms`, `about` (what the file says of itself), and `result` or `error`. `host` may be NULL. */
void script_periodic_describe(const struct script_host *host, struct value *ret);
