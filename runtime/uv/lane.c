/* A lane is a queue of jobs with a thread.
 *
 *   loop: env_work() ──> queue `added` ──> thread: run() ──> queue `finished` ──> loop: done()
 *
 * The system may interrupt the lane's thread at any instruction, and the loop must not wait until it continues. So the
 * queues `added` and `finished` have no locks.
 *
 * BULK has a high nice value and the lowest I/O priority. SCHED_IDLE would starve it on a busy machine. Even so it gets
 * a tenth of what other threads get there, so it is not for work with a deadline. */
#include "world_int.h"

#include <assert.h>
#include <semaphore.h>
#include <signal.h>
#include <stdlib.h>
#include <sys/resource.h>
#include <sys/syscall.h>
#include <unistd.h>

#include "base/must.h"

enum { BULK_NICE = 10, IOPRIO_WHO_PROCESS = 1, IOPRIO_CLASS_BE = 2, IOPRIO_LOWEST = 7 };

struct lane {
    struct env_lane base;
    struct list link; /* in world->lanes */
    struct world *world;
    enum env_lane_kind kind;
    pthread_t thread;
    /* These two are used only by the loop thread. `depth`: number of jobs whose `done` was not called yet. `round`: the
     * value of world->lane_round when results of this lane were last handled. */
    size_t depth;
    uint64_t round;
    world_queue added, finished;
    /* The thread sleeps or is about to. Another thread that changes this to false must also post `woken`. */
    atomic_bool asleep;
    sem_t woken;
    atomic_bool ending;
};

/* ---- The thread ---- */

static bool has_nothing_to_do(struct lane *lane)
{
    return atomic_load(&lane->added) == NULL && !atomic_load(&lane->ending);
}

static void wake(struct lane *lane)
{
    if (atomic_exchange(&lane->asleep, false))
        sem_post(&lane->woken);
}

static void sleep_until_woken(struct lane *lane)
{
    atomic_store(&lane->asleep, true);
    /* A job that was queued just before `asleep` was set causes no wakeup, so check the queue again. The thread waits
     * on the semaphore in two cases:
     * 1. There is still no work.
     * 2. There is work, but wake() has already cleared `asleep` and so posts `woken`. The thread must consume that
     *    post, or its next sleep would end at once. */
    if (has_nothing_to_do(lane) || !atomic_exchange(&lane->asleep, false))
        while (sem_wait(&lane->woken) != 0) /* a signal has interrupted it */
            continue;
}

/* Waits until there are jobs, and takes them all from the queue. Returns NULL if the lane is being closed. */
static struct env_job *wait_for_jobs(struct lane *lane)
{
    while (has_nothing_to_do(lane))
        sleep_until_woken(lane);
    return world_queue_take(&lane->added);
}

static void publish_result(struct lane *lane, struct env_job *job)
{
    world_queue_add(&lane->finished, job);
    atomic_store(&lane->world->has_results, true);
    world_wake(lane->world);
}

/* Lowers the priority of the calling thread. If a sandbox refuses that, the thread keeps the priority of the process. A
 * nice value above BULK_NICE is kept too, because only root could lower it. */
static void lower_priority(void)
{
    id_t self = (id_t)syscall(SYS_gettid);
    if (getpriority(PRIO_PROCESS, self) < BULK_NICE)
        (void)setpriority(PRIO_PROCESS, self, BULK_NICE);
    /* 0: the calling thread. The I/O class is stored from bit 13 up, the level below it: see ioprio_set(2). */
    (void)syscall(SYS_ioprio_set, IOPRIO_WHO_PROCESS, 0, IOPRIO_CLASS_BE << 13 | IOPRIO_LOWEST);
}

static void *run_lane(void *arg)
{
    struct lane *lane = arg;
    struct env_job *jobs;
    if (lane->kind == ENV_LANE_BULK)
        lower_priority();
    while ((jobs = wait_for_jobs(lane)) != NULL) {
        while (jobs != NULL) {
            struct env_job *next = jobs->next;
            jobs->run(jobs);
            publish_result(lane, jobs);
            jobs = next;
        }
    }
    return NULL;
}

/* ---- Functions for the loop thread ---- */

static void lane_free(struct lane *lane)
{
    sem_destroy(&lane->woken);
    free(lane);
}

/* Starts the thread. The thread blocks most signals, because the loop thread handles them. It receives only signals
 * that it may cause itself, such as SIGSEGV, and SIGPROF for profilers. */
static int start_thread(struct lane *lane, const char *name)
{
    static const int unblocked[] = { SIGSEGV, SIGBUS, SIGFPE, SIGILL, SIGTRAP, SIGABRT, SIGPROF };
    sigset_t block, before;
    sigfillset(&block);
    for (size_t i = 0; i < sizeof unblocked / sizeof unblocked[0]; i++)
        sigdelset(&block, unblocked[i]);
    pthread_sigmask(SIG_SETMASK, &block, &before);
    int rc = pthread_create(&lane->thread, NULL, run_lane, lane);
    pthread_sigmask(SIG_SETMASK, &before, NULL);
    if (rc == 0)
        pthread_setname_np(lane->thread, name);
    return rc;
}

err_t world_lane_open(struct env *env, enum env_lane_kind kind, const char *name,
                      struct env_lane **ret, struct err *e)
{
    struct world *world = world_of(env);
    struct lane *lane = must_calloc(1, sizeof *lane);
    lane->base.env = env;
    lane->world = world;
    lane->kind = kind;
    sem_init(&lane->woken, /* not shared with other processes: */ 0, 0);
    int rc = start_thread(lane, name);
    if (rc != 0) {
        lane_free(lane);
        if (rc == EAGAIN)
            return err_set(e, ERR_RESOURCE_EXHAUSTED,
                           "could not start the thread of lane \"%s\": the system allows no more "
                           "threads now",
                           name);
        return err_errno(e, rc, "could not start the thread of lane \"%s\"", name);
    }
    list_push_back(&world->lanes, &lane->link);
    *ret = &lane->base;
    return ERR_OK;
}

void world_lane_work(struct env_lane *base, struct env_job *job)
{
    struct lane *lane = container_of(base, struct lane, base);
    assert(world_on_loop(lane->world));
    lane->depth++;
    world_queue_add(&lane->added, job);
    wake(lane);
}

size_t world_lane_depth(const struct env_lane *base)
{
    return ((const struct lane *)(const void *)base)->depth;
}

/* Calls `done` of the lane's finished jobs, in the order in which they have run. Returns true if
 * there was one. */
static bool serve_finished(struct lane *lane)
{
    struct env_job *oldest = world_queue_take(&lane->finished);
    bool any = oldest != NULL;
    while (oldest != NULL) {
        struct env_job *next = oldest->next;
        lane->depth--;
        oldest->done(oldest);
        oldest = next;
    }
    return any;
}

/* A job's `done` callback may open and close lanes, so the iteration restarts at the head of the list after each lane
 * with results. `lane->round` ensures that a lane is served only once per call. Otherwise a lane that always has
 * results would block the loop. */
void world_lanes_serve(struct world *world)
{
    if (!atomic_exchange(&world->has_results, false))
        return;
    world->lane_round++;
    for (struct list *at = world->lanes.next; at != &world->lanes;) {
        struct lane *lane = container_of(at, struct lane, link);
        at = at->next;
        if (lane->round == world->lane_round || atomic_load(&lane->finished) == NULL)
            continue;
        lane->round = world->lane_round;
        serve_finished(lane);
        at = world->lanes.next;
    }
}

void world_lane_close(struct env_lane *base)
{
    struct lane *lane = container_of(base, struct lane, base);
    assert(world_on_loop(lane->world));
    /* polling is good enough, because lanes are closed only at a shutdown */
    while (lane->depth > 0) {
        if (!serve_finished(lane))
            usleep(50);
    }
    atomic_store(&lane->ending, true);
    wake(lane);
    pthread_join(lane->thread, NULL);
    list_remove(&lane->link);
    lane_free(lane);
}
