/* Shared by the files of this layer. Names begin with world_, because names with uv_ could replace
 * functions of libuv. */
#pragma once

#include <pthread.h>
#include <stdatomic.h>
#include <uv.h>

#include "base/container.h"
#include "base/list.h"
#include "env/env_ops.h"
#include "world.h"

/* A lock-free queue with which threads pass jobs to one another: a linked list whose head is the newest job. */
typedef _Atomic(struct env_job *) world_queue;

struct world {
    struct env env;
    uv_loop_t loop;
    /* the loop's thread: first the one that has opened the world, later the one that runs it */
    pthread_t thread;
    /* watches timer_fd, which wakes the loop when the earliest timer of env.h is due */
    uv_poll_t timer;
    /* uses CLOCK_BOOTTIME like env_now(), so it is also exact after the machine was suspended */
    int timer_fd;
    /* the time to which timer_fd is set; UINT64_MAX: not set, or it has already woken the loop */
    uint64_t timer_due;
    uint64_t timer_postponed; /* env_now() when timer_fd was last set to a later time */
    uv_prepare_t prepare;     /* called before libuv waits for events */
    uv_check_t check;         /* called after libuv has handled the events */
    uv_idle_t idle;           /* active: libuv does not sleep, because there is more work */
    uv_poll_t wake; /* watches wake_fd, an eventfd with which other threads wake the loop */
    int wake_fd;
    world_queue posted;
    /* A job has finished since the loop last began to look at the lanes. Most turns therefore skip them. */
    atomic_bool has_results;
    /* the loop may be sleeping, so a thread that queues work must wake it */
    atomic_bool asleep;
    atomic_bool stop;
    struct list lanes, signals;
    uint64_t lane_round; /* number of calls of world_lanes_serve() */
    struct list dirty;   /* streams to flush at the end of this turn */
    /* Writes that have ended, and whose `done` was not called yet. Their field `world` has the error code. */
    struct env_write *done, *done_last;
    /* number of streams, listeners, connects and watches that are not closing */
    size_t open_handles;
    size_t closing; /* number of handles that libuv has not closed yet */
    size_t lookups; /* number of names that are being resolved */
    /* A spare file descriptor. When no other is left, it is closed, so that a connection can be accepted and closed. */
    int reserve_fd;
    uint64_t turn_began; /* env_now() when the events of this turn had been handled */
    struct world_stats stats;
};

static inline struct world *world_of(struct env *env)
{
    return container_of(env, struct world, env);
}

/* True on the loop's thread. */
static inline bool world_on_loop(const struct world *world)
{
    return pthread_equal(world->thread, pthread_self());
}

/* Spares other threads the system call of world_wake(), until the end of this turn. */
static inline void world_note_awake(struct world *world)
{
    atomic_store_explicit(&world->asleep, false, memory_order_relaxed);
}

/* world.c */
void world_queue_add(world_queue *queue, struct env_job *job);
struct env_job *world_queue_take(world_queue *queue); /* all jobs, the oldest first */
/* Wakes the loop, after work was queued for it. Any thread. */
void world_wake(struct world *world);
uint64_t world_clock(clockid_t clock); /* nanoseconds */
/* Records that a write has ended. Its `done` is called at the end of the turn. */
void world_write_done(struct world *world, struct env_write *write, err_t rc);
/* Calls `done` of all writes that have ended. Returns true if there was one. */
bool world_complete_writes(struct world *world);

/* lane.c */
err_t world_lane_open(struct env *env, enum env_lane_kind kind, const char *name,
                      struct env_lane **ret, struct err *e);
void world_lane_work(struct env_lane *lane, struct env_job *job);
size_t world_lane_depth(const struct env_lane *lane);
void world_lane_close(struct env_lane *lane);
/* Calls `done` of finished jobs. */
void world_lanes_serve(struct world *world);

/* lock.c */
err_t world_lock_new(struct env *env, struct env_lock **ret, struct err *e);
void world_lock_free(struct env_lock *lock);
void world_lock_enter(struct env_lock *lock);
void world_lock_leave(struct env_lock *lock);
bool world_lock_wait(struct env_lock *lock, uint64_t timeout_ns);
void world_lock_wake(struct env_lock *lock);

/* stream.c */
struct world_stream;
enum world_stream_kind { WORLD_TCP, WORLD_UNIX };
struct world_stream *world_stream_new(struct world *world, enum world_stream_kind kind);
struct env_stream *world_stream_env(struct world_stream *stream);
uv_handle_t *world_stream_handle(struct world_stream *stream);
/* Sends what was written to a stream. `dirty_link`: its element of world->dirty. */
void world_stream_flush(struct list *dirty_link);
void world_stream_start(struct env_stream *stream, const struct env_stream_ops *ops, void *user);
void world_stream_pause(struct env_stream *stream);
void world_stream_resume(struct env_stream *stream);
void world_stream_write(struct env_stream *stream, const struct bytes *iov, unsigned n,
                        struct env_write *write);
size_t world_stream_backlog(const struct env_stream *stream);
void world_stream_end(struct env_stream *stream);
void world_stream_close(struct env_stream *stream);
void world_stream_peer(struct env_stream *stream, struct env_peer *ret);

/* listen.c */
err_t world_listen(struct env *env, const char *address,
                   void (*accept)(void *user, struct env_stream *stream), void *user,
                   struct env_listener **ret, struct err *e);
const char *world_listener_address(const struct env_listener *listener);
void world_listener_close(struct env_listener *listener);
/* connect.c */
err_t world_connect(struct env *env, const char *address, struct env_connect *connect,
                    struct err *e);
void world_connect_cancel(struct env *env, struct env_connect *connect);
/* In listen.c: fills a socket address and returns its length. Not for host names. */
socklen_t world_sockaddr(const struct env_address *address, struct sockaddr_storage *ret);

/* resolve.c */
/* Replaces a host name by its first IPv4 address; if it has none, by its first IPv6 address. Blocks. */
err_t world_resolve(struct env_address *address, struct err *e);

/* file.c */
err_t world_file_open(struct env *env, const char *path, unsigned flags, struct env_file **ret,
                      struct err *e);
err_t world_file_read(struct env_file *file, uint64_t offset, void *out, size_t len, size_t *got,
                      struct err *e);
err_t world_file_write(struct env_file *file, uint64_t offset, const struct bytes *iov, unsigned n,
                       struct err *e);
err_t world_file_sync(struct env_file *file, struct err *e);
/* Returns the error for a failed fsync() or fdatasync(); never one that invites a retry (err_is_shortage). */
err_t world_sync_failed(int errno_value, const char *path, struct err *e);
err_t world_file_size(struct env_file *file, uint64_t *ret, struct err *e);
err_t world_file_truncate(struct env_file *file, uint64_t size, struct err *e);
err_t world_file_lock(struct env_file *file, struct err *e);
void world_file_close(struct env_file *file);
/* dir.c */
err_t world_rename(struct env *env, const char *from, const char *to, struct err *e);
err_t world_remove(struct env *env, const char *path, struct err *e);
err_t world_mkdir(struct env *env, const char *path, struct err *e);
err_t world_dir_sync(struct env *env, const char *path, struct err *e);
err_t world_dir_list(struct env *env, const char *path,
                     err_t (*each)(void *user, const char *name, bool is_dir), void *user,
                     struct err *e);
err_t world_stat(struct env *env, const char *path, bool *is_dir, uint64_t *size, struct err *e);
err_t world_disk_free(struct env *env, const char *path, uint64_t *available, uint64_t *total,
                      struct err *e);
err_t world_watch_start(struct env *env, struct env_watch *watch, const char *directory,
                        struct err *e);
void world_watch_stop(struct env *env, struct env_watch *watch);

/* ---- pace.c ---- */

void world_end_slice(struct env_pace *pace, unsigned slowdown);
