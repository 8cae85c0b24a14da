/* Gives reads to their threads in batches: readers.h. */
#include "readers.h"

#include "base/container.h"
#include "base/must.h"

enum {
    BATCHES = 2 * REGION_READERS,
    BATCH_NS = 500000, /* after this time a batch begins no further job, but delivers its results */
    BATCH_JOBS_MAX = 32,
};

static struct region_read_job *read_of(struct env_job *work)
{
    return container_of(work, struct region_read_job, work);
}

static void run_batch(struct env_job *job)
{
    struct region_read_batch *b = container_of(job, struct region_read_batch, job);
    struct env *env = b->reader->all->env;
    uint64_t now = env_now(env), until = now + BATCH_NS;
    b->rest = b->first;
    do {
        read_of(b->rest)->began = now;
        b->rest->run(b->rest);
        read_of(b->rest)->ended = now = env_now(env);
        b->rest = b->rest->next;
    } while (b->rest != NULL && now < until);
}

/* Starts the jobs whose turn it is, as many as are one batch's share. */
static void start_batch(struct region_read_batch *b, uint64_t now)
{
    struct region_readers *all = b->reader->all;
    struct env_job **end = &b->first;
    for (unsigned n = 0;
         all->waiting.count > 0 && n <= all->jobs / BATCHES && n < BATCH_JOBS_MAX;) {
        struct region_read_job *j =
            container_of(fair_pop(&all->waiting), struct region_read_job, item);
        if (j->may_rest && j->item.ns == all->resting_ns) {
            j->work.next = all->resting;
            all->resting = &j->work;
            continue;
        }
        n++;
        struct fair_line *line = fair_line_of(&all->waiting, j->item.ns);
        if (!j->had_turn)
            j->is_late = fair_is_late(&line->backlog, line->items.count, j->item.place.due,
                                      j->deadline, /* timeout_max */ UINT64_MAX, now);
        j->had_turn = true;
        *end = &j->work;
        end = &j->work.next;
    }
    *end = NULL;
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
    for (struct env_job *work = ended; work != rest; work = work->next) {
        const struct region_read_job *j = read_of(work);
        fair_charge(&all->waiting, j->item.ns, j->ended - j->began);
        tally_add(all->tally, j->item.ns, TALLY_READER_NS, j->ended - j->began);
        tally_add(all->tally, j->item.ns, TALLY_QUEUED_NS, j->began - j->item.place.due);
    }
    for (struct env_job *work = rest; work != NULL; work = work->next)
        must(fair_push(&all->waiting, &read_of(work)->item));
    start_batch(b, now);
    while (ended != rest) {
        struct env_job *next = ended->next;
        all->jobs--;
        all->ended++;
        ended->done(ended);
        ended = next;
    }
}

static void start_free_batch(struct region_readers *all, uint64_t now)
{
    for (struct region_read_batch *b = all->batches; b < all->batches + BATCHES; b++) {
        if (b->first != NULL)
            continue;
        if (env_lane_depth(b->reader->lane) == 0)
            b->reader->busy_since = now;
        start_batch(b, now);
        return;
    }
}

void region_readers_work(struct region_readers *all, struct region_read_job *job)
{
    job->item.place.due = env_now(all->env);
    must(fair_push(&all->waiting, &job->item));
    all->jobs++;
    start_free_batch(all, job->item.place.due);
}

void region_readers_resume(struct region_readers *all)
{
    all->resting_ns = 0;
    for (; all->resting != NULL; all->resting = all->resting->next)
        must(fair_push(&all->waiting, &read_of(all->resting)->item));
    start_free_batch(all, env_now(all->env));
}

bool region_readers_hang(const struct region_readers *all, uint64_t ns)
{
    for (const struct region_read_batch *b = all->batches; b < all->batches + BATCHES; b++)
        if (b->first != NULL && env_now(all->env) - b->reader->busy_since >= ns)
            return true;
    return false;
}

err_t region_readers_open(struct region_readers *all, struct env *env, struct tally *tally,
                          const char *name, struct err *e)
{
    err_t rc = ERR_OK;
    all->env = env;
    all->tally = tally;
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
    fair_free(&all->waiting);
}
