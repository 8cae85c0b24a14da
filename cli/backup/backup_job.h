/* Work on one block of rows, in a thread of its own. A thread starts in a few per cent of the time of such work. */
#pragma once

#include <pthread.h>

struct backup_job {
    pthread_t thread;
    bool has_thread;
    bool is_inline; /* the caller does the work, as a simulation needs it */
};

/* If the system has no thread left, the caller does the work. */
static inline void backup_job_start(struct backup_job *job, void *(*run)(void *), void *user)
{
    job->has_thread = !job->is_inline && pthread_create(&job->thread, NULL, run, user) == 0;
    if (!job->has_thread)
        run(user);
}

/* Returns when the work is done. {0} is allowed. */
static inline void backup_job_wait(struct backup_job *job)
{
    if (job->has_thread)
        pthread_join(job->thread, NULL);
    job->has_thread = false;
}
