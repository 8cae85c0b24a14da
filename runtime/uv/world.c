/* The event loop.
 *
 *   events    streams, accepts, watches, signals
 *   prepare   rounds of: posts, results of lanes, due timers, turn hooks, writes to the kernel, their `done`
 *             If a round has caused more work, another one follows, up to ROUNDS_MAX.
 *   sleep     until an event, the earliest timer, or world_wake(); if there is still work, the loop does not sleep
 *
 * From a turn's first read to the end of `prepare`, a thread that queues work needs no system call, because the loop
 * checks for work before it sleeps. */
#include "world_int.h"

#include <assert.h>
#include <errno.h>
#include <fcntl.h>
#include <signal.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/eventfd.h>
#include <sys/random.h>
#include <sys/timerfd.h>
#include <time.h>
#include <unistd.h>

#include "base/must.h"

enum { ROUNDS_MAX = 4 };
#define POSTPONE_NS UINT64_C(2000000) /* least time between two moves of timer_fd to a later time */

struct signal_watch {
    struct list link; /* in world->signals */
    uv_signal_t handle;
    void (*fired)(void *user, int signum);
    void *user;
};

/* ---- Clocks and random numbers ---- */

uint64_t world_clock(clockid_t id)
{
    struct timespec t;
    clock_gettime(id, &t);
    return (uint64_t)t.tv_sec * 1000000000u + (uint64_t)t.tv_nsec;
}

static uint64_t ops_now(struct env *env)
{
    (void)env;
    return world_clock(CLOCK_BOOTTIME);
}

static uint64_t ops_wall(struct env *env)
{
    (void)env;
    return world_clock(CLOCK_REALTIME);
}

static uint64_t ops_cpu(struct env *env)
{
    (void)env;
    return world_clock(CLOCK_PROCESS_CPUTIME_ID);
}

/* A thread that waits for a core is not idle. Without the kernel's statistics that wait is not known. */
static uint64_t ops_loop_idle(struct env *env)
{
    char line[80] = "";
    FILE *statistics = fopen("/proc/thread-self/schedstat", "re");
    const char *second = statistics != NULL && fgets(line, sizeof line, statistics) != NULL
                             ? strchr(line, ' ')
                             : NULL;
    if (statistics != NULL)
        fclose(statistics);
    uint64_t waited_ns = second != NULL ? strtoull(second, NULL, 10) : 0;
    return env_now(env) - world_clock(CLOCK_THREAD_CPUTIME_ID) - waited_ns;
}

static uint64_t ops_thread_cpu(struct env *env)
{
    (void)env;
    return world_clock(CLOCK_THREAD_CPUTIME_ID);
}

static void ops_random(struct env *env, void *out, size_t len)
{
    (void)env;
    uint8_t *at = out;
    while (len > 0) {
        ssize_t n = getrandom(at, len, 0);
        if (n < 0 && errno != EINTR)
            /* without random numbers from the kernel there is no safe way to continue */
            abort();
        at += n > 0 ? n : 0;
        len -= n > 0 ? (size_t)n : 0;
    }
}

/* ---- Work from other threads ---- */

void world_queue_add(world_queue *queue, struct env_job *job)
{
    struct env_job *head = atomic_load_explicit(queue, memory_order_relaxed);
    do
        job->next = head;
    while (!atomic_compare_exchange_weak(queue, &head, job));
}

struct env_job *world_queue_take(world_queue *queue)
{
    struct env_job *newest = atomic_exchange(queue, NULL), *oldest = NULL;
    while (newest != NULL) {
        struct env_job *next = newest->next;
        newest->next = oldest;
        oldest = newest;
        newest = next;
    }
    return oldest;
}

/* While the loop sleeps, every caller writes to wake_fd. Letting the first caller clear `asleep`, to save the writes of
 * the others, would risk a priority inversion: a thread of low priority could be preempted between clearing the flag
 * and writing, and nobody would wake the loop for a long time. uv_async_send() is avoided for a similar reason: the
 * loop may have to wait for a thread that was preempted inside that function. */
void world_wake(struct world *world)
{
    const uint64_t one = 1;
    if (atomic_load(&world->asleep) && write(world->wake_fd, &one, sizeof one) < 0)
        assert(errno == EAGAIN); /* the counter is full, so the loop was already woken */
}

static void ops_post(struct env *env, struct env_job *job)
{
    struct world *world = world_of(env);
    world_queue_add(&world->posted, job);
    world_wake(world);
}

static void ops_stop(struct env *env)
{
    struct world *world = world_of(env);
    atomic_store(&world->stop, true);
    world_wake(world);
}

/* Calls `done` of the posted jobs, oldest first. Returns true if there was one. */
static bool serve_posts(struct world *world)
{
    struct env_job *oldest = world_queue_take(&world->posted);
    bool any = oldest != NULL;
    while (oldest != NULL) {
        struct env_job *next = oldest->next;
        oldest->done(oldest);
        oldest = next;
    }
    return any;
}

/* ---- Writes that have ended ---- */

void world_write_done(struct world *world, struct env_write *write, err_t rc)
{
    /* the pointer holds the error code, for world_complete_writes() */
    write->impl = (void *)(uintptr_t)rc;
    write->next = NULL;
    if (world->done == NULL)
        world->done = write;
    else
        world->done_last->next = write;
    world->done_last = write;
}

bool world_complete_writes(struct world *world)
{
    bool any = false;
    while (world->done != NULL) {
        struct env_write *write = world->done;
        world->done = write->next;
        write->done(write, (err_t)(uintptr_t)write->impl);
        any = true;
    }
    return any;
}

/* ---- Turns of the event loop ---- */

static void fire_timers(struct world *world)
{
    uint64_t due = env_timers_next(&world->env);
    if (due == UINT64_MAX) /* no timer is started */
        return;
    uint64_t now = ops_now(&world->env);
    if (due > now)
        return;
    env_timers_fire(&world->env, now);
}

static void on_timer(uv_poll_t *timer, int status, int events)
{
    (void)status, (void)events;
    struct world *world = timer->data;
    uint64_t expirations; /* must be read, otherwise the descriptor stays readable */
    (void)!read(world->timer_fd, &expirations, sizeof expirations);
    /* on_prepare() follows; it fires the timers and sets timer_fd again */
    world->timer_due = UINT64_MAX;
}

/* Makes sure that timer_fd wakes the loop for the earliest timer. Returns true if the loop must not sleep, because that
 * timer is already due.
 *
 * Most timers are stopped before they fire. A busy loop then leaves timer_fd as it is, because one needless wakeup is
 * cheaper than a system call for each of them. A quiet loop would wake up for each, so it moves timer_fd. */
static bool arm_timer(struct world *world, uint64_t now)
{
    uint64_t due = env_timers_next(&world->env);
    if (due <= now)
        return true;
    if (due == world->timer_due || due == UINT64_MAX ||
        (due > world->timer_due && now - world->timer_postponed < POSTPONE_NS))
        return false;
    if (due > world->timer_due)
        world->timer_postponed = now;
    struct itimerspec at = { .it_value = { .tv_sec = (time_t)(due / 1000000000),
                                           .tv_nsec = (long)(due % 1000000000) } };
    if (at.it_value.tv_sec < INT32_MAX) /* timers more than sixty years ahead are not set */
        timerfd_settime(world->timer_fd, TFD_TIMER_ABSTIME, &at, NULL);
    world->timer_due = due;
    return false;
}

static bool work_is_waiting(struct world *world)
{
    return atomic_load(&world->posted) != NULL || atomic_load(&world->has_results) ||
           atomic_load(&world->stop);
}

static void do_nothing(uv_idle_t *idle)
{
    (void)idle;
}

/* Called before the loop may sleep. Handles jobs, timers, hooks and writes, in up to ROUNDS_MAX rounds, because each of
 * them may cause more work. */
static void on_prepare(uv_prepare_t *prepare)
{
    struct world *world = prepare->data;
    bool more = true;
    for (unsigned round = 0; more && round < ROUNDS_MAX; round++) {
        serve_posts(world);
        world_lanes_serve(world);
        fire_timers(world);
        env_turns_run(&world->env);
        while (!list_empty(&world->dirty))
            world_stream_flush(list_pop_front(&world->dirty));
        more = world_complete_writes(world) || !list_empty(&world->dirty) || work_is_waiting(world);
    }
    uint64_t now = ops_now(&world->env), took = now - world->turn_began;
    more = arm_timer(world, now) || more;
    if (atomic_load(&world->stop))
        /* this turn is the last one, and the poll that follows does not sleep */
        uv_stop(&world->loop);
    world->stats.turns++;
    world->stats.busy_ns += took;
    world->stats.longest_ns = took > world->stats.longest_ns ? took : world->stats.longest_ns;
    atomic_store(&world->asleep, true);
    /* A thread that has queued work just before `asleep` was set sends no wakeup, so check the queues again. */
    if (more || work_is_waiting(world)) {
        atomic_store(&world->asleep, false);
        /* libuv does not sleep while an idle handle is active */
        uv_idle_start(&world->idle, do_nothing);
    } else {
        uv_idle_stop(&world->idle);
    }
}

/* Called after libuv has waited for events and handled them. */
static void on_check(uv_check_t *check)
{
    struct world *world = check->data;
    world_note_awake(world);
    world->turn_began = ops_now(&world->env);
}

static void on_wake(uv_poll_t *wake, int status, int events)
{
    struct world *world = wake->data;
    uint64_t count;
    (void)status, (void)events;
    if (read(world->wake_fd, &count, sizeof count) < 0)
        assert(errno == EAGAIN || errno == EINTR);
    /* on_prepare() follows, and finds the work */
}

void world_run(struct world *world)
{
    world->thread = pthread_self();
    world->turn_began = ops_now(&world->env);
    uv_run(&world->loop, UV_RUN_DEFAULT);
    atomic_store(&world->stop, false);
}

void world_stats(struct world *world, struct world_stats *ret)
{
    *ret = world->stats;
}

/* ---- Signals ---- */

static void on_signal(uv_signal_t *handle, int signum)
{
    struct signal_watch *watch = handle->data;
    watch->fired(watch->user, signum);
}

err_t world_on_signal(struct world *world, int signum, void (*fired)(void *user, int signum),
                      void *user, struct err *e)
{
    struct signal_watch *watch = must_calloc(1, sizeof *watch);
    watch->fired = fired;
    watch->user = user;
    int rc = uv_signal_init(&world->loop, &watch->handle);
    if (rc != 0) {
        free(watch);
        return err_errno(e, -rc, "could not watch signals");
    }
    watch->handle.data = watch;
    list_push_back(&world->signals, &watch->link);
    rc = uv_signal_start(&watch->handle, on_signal, signum);
    return rc == 0 ? ERR_OK : err_errno(e, -rc, "could not watch signal %d", signum);
}

static void on_signal_closed(uv_handle_t *handle)
{
    free(handle->data);
}

/* ---- Opening and closing ---- */

static const struct env_ops ops = {
    .now = ops_now,
    .wall = ops_wall,
    .cpu = ops_cpu,
    .thread_cpu = ops_thread_cpu,
    .loop_idle = ops_loop_idle,
    .random = ops_random,
    .lane_open = world_lane_open,
    .work = world_lane_work,
    .lane_depth = world_lane_depth,
    .end_slice = world_end_slice,
    .lane_close = world_lane_close,
    .post = ops_post,
    .stop = ops_stop,
    .lock_new = world_lock_new,
    .lock_free = world_lock_free,
    .lock_enter = world_lock_enter,
    .lock_leave = world_lock_leave,
    .lock_wait = world_lock_wait,
    .lock_wake = world_lock_wake,
    .listen = world_listen,
    .listener_address = world_listener_address,
    .listener_close = world_listener_close,
    .connect = world_connect,
    .connect_cancel = world_connect_cancel,
    .stream_start = world_stream_start,
    .stream_pause = world_stream_pause,
    .stream_resume = world_stream_resume,
    .stream_write = world_stream_write,
    .stream_backlog = world_stream_backlog,
    .stream_end = world_stream_end,
    .stream_close = world_stream_close,
    .stream_peer = world_stream_peer,
    .file_open = world_file_open,
    .file_read = world_file_read,
    .file_write = world_file_write,
    .file_sync = world_file_sync,
    .file_size = world_file_size,
    .file_truncate = world_file_truncate,
    .file_lock = world_file_lock,
    .file_close = world_file_close,
    .rename = world_rename,
    .remove = world_remove,
    .mkdir = world_mkdir,
    .dir_sync = world_dir_sync,
    .dir_list = world_dir_list,
    .stat = world_stat,
    .disk_free = world_disk_free,
    .watch_start = world_watch_start,
    .watch_stop = world_watch_stop,
};

err_t world_open(struct world **ret, struct err *e)
{
    struct world *world = must_calloc(1, sizeof *world);
    world->env.ops = &ops;
    world->thread = pthread_self();
    world->timer_due = UINT64_MAX;
    list_init(&world->lanes);
    list_init(&world->signals);
    list_init(&world->dirty);
    signal(SIGPIPE, SIG_IGN);
    world->reserve_fd = open("/dev/null", O_RDONLY | O_CLOEXEC);
    world->timer_fd = timerfd_create(CLOCK_BOOTTIME, TFD_CLOEXEC | TFD_NONBLOCK);
    world->wake_fd = eventfd(0, EFD_CLOEXEC | EFD_NONBLOCK);
    bool opened = world->reserve_fd >= 0 && world->timer_fd >= 0 && world->wake_fd >= 0;
    int rc = opened ? uv_loop_init(&world->loop) : -errno;
    if (rc == 0 && ((rc = uv_poll_init(&world->loop, &world->wake, world->wake_fd)) != 0 ||
                    (rc = uv_poll_init(&world->loop, &world->timer, world->timer_fd)) != 0))
        abort(); /* only a lack of memory is possible here */
    if (rc != 0) {
        if (world->reserve_fd >= 0)
            close(world->reserve_fd);
        if (world->timer_fd >= 0)
            close(world->timer_fd);
        if (world->wake_fd >= 0)
            close(world->wake_fd);
        free(world);
        return err_errno(e, -rc,
                         "could not start the event loop (is the limit of open files reached?)");
    }
    uv_prepare_init(&world->loop, &world->prepare);
    uv_check_init(&world->loop, &world->check);
    uv_idle_init(&world->loop, &world->idle);
    world->timer.data = world->wake.data = world->prepare.data = world->check.data = world;
    uv_poll_start(&world->wake, UV_READABLE, on_wake);
    uv_poll_start(&world->timer, UV_READABLE, on_timer);
    uv_prepare_start(&world->prepare, on_prepare);
    uv_check_start(&world->check, on_check);
    *ret = world;
    return ERR_OK;
}

struct env *world_env(struct world *world)
{
    return &world->env;
}

void world_close(struct world *world)
{
    if (world == NULL)
        return;
    world->thread = pthread_self();
    env_fini(&world->env); /* removes all timers and hooks */
    while (world->closing > 0 || work_is_waiting(world)) {
        /* a stop request counts as waiting work: if it stayed, this loop would never end */
        atomic_store(&world->stop, false);
        /* uv_run() does queued work first, then polls. It may sleep only if a handle is still closing. */
        uv_run(&world->loop, world->closing > 0 ? UV_RUN_ONCE : UV_RUN_NOWAIT);
    }
    /* fails if the owner of a stream, listener, connect, watch or lane has not closed it */
    assert(world->open_handles == 0);
    assert(list_empty(&world->lanes));
    list_for_each_safe(at, &world->signals)
        uv_close((uv_handle_t *)&container_of(at, struct signal_watch, link)->handle,
                 on_signal_closed);
    uv_close((uv_handle_t *)&world->timer, NULL);
    uv_close((uv_handle_t *)&world->prepare, NULL);
    uv_close((uv_handle_t *)&world->check, NULL);
    uv_close((uv_handle_t *)&world->idle, NULL);
    uv_close((uv_handle_t *)&world->wake, NULL);
    uv_run(&world->loop, world->lookups > 0 ? UV_RUN_NOWAIT : UV_RUN_DEFAULT);
    if (world->lookups > 0)
        return; /* a resolver hangs; its thread still uses the loop, so `world` is not freed */
    int rc = uv_loop_close(&world->loop);
    assert(rc == 0);
    (void)rc;
    close(world->reserve_fd);
    close(world->timer_fd);
    close(world->wake_fd);
    /* called a second time, because callbacks in uv_run() above may have started timers and so allocated their heap */
    env_fini(&world->env);
    free(world);
}
