/* Gives reads to their threads in batches: readers.h. */
#include "readers.h"

#include "base/container.h"

enum {
    BATCHES = 2 * REGION_READERS,
    BATCH_NS = 500000, /* after this time a batch begins no further job, but delivers its results */
    BATCH_JOBS_MAX = 32,
};

static void run_batch(struct env_job *job)
{
    struct region_read_batch *b = container_of(job, struct region_read_batch, job);
    struct env *env = b->reader->all->env;
    uint64_t until = env_now(env) + BATCH_NS;
    b->rest = b->first;
    do {
        b->rest->run(b->rest);
        b->rest = b->rest->next;
    } while (b->rest != NULL && env_now(env) < until);
}

/* Takes the oldest waiting jobs, as many as are one batch's share. NULL: none is waiting. */
static struct env_job *take_waiting(struct region_readers *all)
{
    struct env_job *taken = all->first, **end = &taken;
    for (unsigned n = 0; *end != NULL && n <= all->jobs / BATCHES && n < BATCH_JOBS_MAX; n++)
        end = &(*end)->next;
    all->first = *end;
    *end = NULL;
    return taken;
}

static void start_batch(struct region_read_batch *b)
{
    b->first = b->rest != NULL ? b->rest : take_waiting(b->reader->all);
    if (b->first != NULL)
        env_work(b->reader->lane, &b->job);
}

static void end_batch(struct env_job *job)
{
    struct region_read_batch *b = container_of(job, struct region_read_batch, job);
    struct region_readers *all = b->reader->all;
    struct env_job *ended = b->first, *rest = b->rest;
    uint64_t now = env_now(all->env);
    all->busy_ns += now - b->reader->busy_since;
    b->reader->busy_since = now;
    start_batch(b);
    while (ended != rest) {
        struct env_job *next = ended->next;
        all->jobs--;
        all->ended++;
        ended->done(ended);
        ended = next;
    }
}

void region_readers_work(struct region_readers *all, struct env_job *job)
{
    job->next = NULL;
    *(all->first == NULL ? &all->first : &all->last->next) = job;
    all->last = job;
    all->jobs++;
    for (struct region_read_batch *b = all->batches; b < all->batches + BATCHES; b++) {
        if (b->first != NULL)
            continue;
        if (env_lane_depth(b->reader->lane) == 0)
            b->reader->busy_since = env_now(all->env);
        start_batch(b);
        return;
    }
}

bool region_readers_hang(const struct region_readers *all, uint64_t ns)
{
    for (const struct region_read_batch *b = all->batches; b < all->batches + BATCHES; b++)
        if (b->first != NULL && env_now(all->env) - b->reader->busy_since >= ns)
            return true;
    return false;
}

err_t region_readers_open(struct region_readers *all, struct env *env, const char *name,
                          struct err *e)
{
    err_t rc = ERR_OK;
    all->env = env;
    for (unsigned i = 0; i < BATCHES; i++)
        all->batches[i] =
            (struct region_read_batch){ .job = { .run = run_batch, .done = end_batch },
                                        .reader = &all->readers[i % REGION_READERS] };
    for (unsigned i = 0; i < REGION_READERS && rc == ERR_OK; i++) {
        all->readers[i].all = all;
        rc = env_lane_open(env, ENV_LANE_READ, name, &all->readers[i].lane, e);
    }
    return rc;
}

void region_readers_close(struct region_readers *all)
{
    for (unsigned i = 0; i < REGION_READERS; i++) {
        env_lane_close(all->readers[i].lane);
        all->readers[i].lane = NULL;
    }
}
