/* The interface to the operating system: clocks, random numbers, timers, streams, files, worker threads (lanes).
 *
 *            node, region, storage, net ... call env_*() and nothing else
 *                                |
 *              +-----------------+------------------+
 *         runtime/uv                             sim/world
 *         the machine: libuv, pthreads           the simulator: one thread, deterministic for a seed
 *
 * Threads. An environment (also called a world) has one loop thread, which runs the event loop. Call all functions on
 * that thread, unless a comment allows any thread, as for files and clocks. Other threads use env_post() to run a
 * function on the loop thread.
 *
 * Turns. In each turn the loop handles every event that is ready, then calls the turn hooks once (env_turn_add()).
 * Callers collect their output during the turn and write it in a hook: one write to the log, one write to each peer.
 *
 * Both implementations pass the same tests (env_contract.h). */
#pragma once

#include <stddef.h>
#include <stdint.h>

#include "base/buf.h"
#include "base/err.h"
#include "base/heap.h"

struct env;

/* ---- Clocks and random numbers (any thread) ---- */

/* Nanoseconds on a clock that never goes back, and goes on while the machine is suspended (CLOCK_BOOTTIME). For
 * durations and leases. */
uint64_t env_now(struct env *env);
/* Nanoseconds since 1970 on the wall clock, which can be set back. Only for timestamps and dates (HLC, TSO, logger,
 * certificates), never for durations. */
uint64_t env_wall(struct env *env);
/* Nanoseconds of CPU time that all threads of the process have used. The simulator charges a fixed time for each event
 * of a machine. */
uint64_t env_cpu(struct env *env);
/* Fills `out` with random bytes; in the simulator they depend on the seed. */
void env_random(struct env *env, void *out, size_t len);
uint64_t env_random_u64(struct env *env);

/* ---- Timers ---- */

/* A timer is a member of its owner's struct, which `fire` finds with container_of(). While the timer is started, the
 * environment uses all its fields. */
struct env_timer {
    void (*fire)(struct env_timer *timer);
    /* node.due: the value of env_now() at which the timer fires. Timers that are due at the same time fire in the order
     * in which they were started. */
    struct heap_node node;
};
/* Starts the timer: `fire` is called once, not before `delay_ns` have passed. If the timer is already started, the new
 * delay replaces the old one. */
void env_timer_start(struct env *env, struct env_timer *timer, uint64_t delay_ns);
/* Stops the timer if it is started. Afterwards `fire` is not called. Allowed inside the `fire` of
 * any timer. */
void env_timer_stop(struct env *env, struct env_timer *timer);
static inline bool env_timer_active(const struct env_timer *timer)
{
    return heap_linked(&timer->node);
}

/* ---- Turns, jobs, lanes ---- */

/* A hook is called once at the end of every turn of the loop; hooks run in the order in which they
 * were added. A hook may call any function. If it starts work (a write, a post, a timer without
 * delay), another turn follows before the loop sleeps. */
struct env_turn {
    void (*run)(struct env_turn *turn);
    struct env_turn *next;
};
void env_turn_add(struct env *env, struct env_turn *turn);
void env_turn_remove(struct env *env, struct env_turn *turn);

/* Work for a lane (env_work()) or for the loop thread (env_post()). A job is a member of its owner's struct. The
 * environment uses the job until it calls `done`. */
struct env_job {
    /* Runs on the lane's thread, and may use only data that the loop thread does not change meanwhile. env_post()
     * ignores it. */
    void (*run)(struct env_job *job);
    void (*done)(struct env_job *job); /* called on the loop thread after `run` has ended */
    struct env_job *next;
};

/* A lane is a queue of jobs with one thread that runs them in order. In the simulator there is no
 * thread, and the duration of each job depends on the seed. If the machine allows it, the threads of BULK
 * lanes have a low priority. */
enum env_lane_kind {
    ENV_LANE_LOG,
    ENV_LANE_APPLY,
    ENV_LANE_READ,
    ENV_LANE_BULK,
    ENV_LANE_DRAIN,
    ENV_LANE_SCRIPT
};
struct env_lane;

/* Opens a lane. `name` (at most 15 characters) is the name of its thread. */
MUST_USE err_t env_lane_open(struct env *env, enum env_lane_kind kind, const char *name,
                             struct env_lane **ret, struct err *e);
/* Queues a job. Its `run` is called on the lane's thread, then its `done` on the loop thread, but never inside this
 * function. Loop thread only. */
void env_work(struct env_lane *lane, struct env_job *job);
/* Returns the number of queued jobs whose `done` was not called yet. Loop thread only. 0 means that
 * all results have arrived. */
size_t env_lane_depth(const struct env_lane *lane);
/* Runs all queued jobs and their `done` callbacks, including jobs that these callbacks queue. Then ends the thread.
 * Loop thread only, but not inside `run` or `done` of this lane. NULL is allowed. */
void env_lane_close(struct env_lane *lane);
/* Lets the loop thread call job->done soon. Jobs are called in the order in which they were posted. Any thread. */
void env_post(struct env *env, struct env_job *job);

/* What all background work of a store shares with its governor (region/governor.h). Any thread. */
struct env_budget {
    _Atomic unsigned slowdown;  /* work takes this many times as long as it could; 0 counts as 1 */
    _Atomic uint64_t worked_ns; /* without the pauses */
};
/* Limits of the slowdown. URGENT is for work that others wait for, or that must keep up with writes. */
enum { ENV_SLOWDOWN_URGENT = 2, ENV_SLOWDOWN_MAX = 8 };
/* Returns the budget's slowdown, but at most `most` and at least 1. */
unsigned env_budget_slowdown(const struct env_budget *budget, unsigned most);

/* The state of env_pace() for one piece of work in one thread. Private. It may outlive the environment. */
struct env_pace {
    void (*end_slice)(struct env_pace *pace, unsigned slowdown);
    struct env_budget *budget;
    uint64_t work;          /* in this slice, which takes less than a millisecond */
    uint64_t began, cpu_ns; /* at its start; 0: not known */
};
struct env_pace env_pace_begin(struct env *env, struct env_budget *budget);
/* Background work calls this for each row, without holding a lock. It pauses now and then, so that the work takes its
 * CPU time times the budget's slowdown, or times `most` if that is less. The simulator never pauses. */
void env_pace(struct env_pace *pace, size_t row_bytes, unsigned most);
/* Ends the event loop after this turn. Any thread; also allowed in a signal handler. */
void env_stop(struct env *env);

/* A mutex with a condition variable. For the few places where threads share state: blocking calls of a store
 * (storage/store.h), and script threads that wait for the loop. In the simulator only admin verbs can wait; any other
 * wait fails an assertion. */
struct env_lock;
MUST_USE err_t env_lock_new(struct env *env, struct env_lock **ret, struct err *e);
void env_lock_free(struct env_lock *lock); /* NULL is allowed */
void env_lock_enter(struct env_lock *lock);
void env_lock_leave(struct env_lock *lock);
/* Waits for env_lock_wake(), at most `timeout_ns` (UINT64_MAX: no limit). Call it with the lock held; the lock is free
 * while this thread waits. Spurious wakeups are possible. Returns false after a timeout. */
bool env_lock_wait(struct env_lock *lock, uint64_t timeout_ns);
/* Wakes all waiting threads. Call it with the lock held. */
void env_lock_wake(struct env_lock *lock);

/* ---- Streams (loop thread) ---- */

/* An address is text: "127.0.0.1:7001", "[::1]:7001", "db1.example.org:7001", or "unix:/path/to/socket" (at most 107
 * bytes of path). Port 0 means any free port. A host name is resolved again for every connection. */
struct env_listener;
struct env_stream;
/* True if `host` can be a host name: labels of letters, digits, '-' and '_'. The last label must
 * not be a number. */
bool env_address_is_name(const char *host);
/* True if the address has a host name. Resolving it may take many seconds while a name server does not answer. */
bool env_address_has_name(const char *address);

/* A buffer for the next bytes of a stream. */
struct env_room {
    uint8_t *data;
    size_t len;
};
struct env_stream_ops {
    /* Called before each read from the socket. Returns the buffer to read into, of at least one byte; `suggested` is a
     * good size. The caller of env_stream_start() owns the buffer, and keeps it valid until `read` or `closed` is
     * called. If `room` is called again before that, nothing was read. */
    struct env_room (*room)(void *user, size_t suggested);
    /* The buffer from `room` has `len` new bytes. `len` 0: nothing more can be read, and this is the last `read`. `rc`
     * is then ERR_CLOSED if the peer has ended or reset the stream, otherwise another error. After a half-close, the
     * peer can still read what we write. */
    void (*read)(void *user, size_t len, err_t rc);
    /* The stream is closed. This is the last callback: it comes after every `done` of the stream's writes, and never
     * inside env_stream_close() or a `done`. Free your state here. */
    void (*closed)(void *user);
};

/* Listens on `address`. `accept` gets each new stream, and must call env_stream_start() or
 * env_stream_close() on it, at once or later. A unix socket gets mode 0600, and replaces the socket
 * file of a dead process. ERR_ADDRESS_IN_USE: another process listens there, or the path of a unix
 * socket is a file of another kind. */
MUST_USE err_t env_listen(struct env *env, const char *address,
                          void (*accept)(void *user, struct env_stream *stream), void *user,
                          struct env_listener **ret, struct err *e);
/* Returns the address with the actual port. Valid until the listener is closed. */
const char *env_listener_address(const struct env_listener *listener);
/* Stops accepting. NULL is allowed. */
void env_listener_close(struct env_listener *listener);

/* An attempt to connect. The environment uses it until `done` is called. */
struct env_connect {
    void (*done)(struct env_connect *connect, err_t rc, struct env_stream *stream);
    void *impl; /* used only by the environment; NULL after `done` was called */
};
/* Connects to `address`. `done` is called once, later: with ERR_OK and the stream, or with the error and NULL. If
 * env_connect() itself returns an error, `done` is not called. */
MUST_USE err_t env_connect(struct env *env, const char *address, struct env_connect *connect,
                           struct err *e);
/* Cancels the attempt: `done` is called later with ERR_CANCELLED. Must not be called after
 * `done`. */
void env_connect_cancel(struct env *env, struct env_connect *connect);

/* Begins reading. `ops` must outlive the stream. */
void env_stream_start(struct env_stream *stream, const struct env_stream_ops *ops, void *user);
/* While a stream is paused, `read` is not called, so TCP slows the peer down. */
void env_stream_pause(struct env_stream *stream);
void env_stream_resume(struct env_stream *stream);

/* A call of env_stream_write(). The environment uses it until `done` is called. */
struct env_write {
    void (*done)(struct env_write *write, err_t rc);
    void *impl; /* used only by the environment */
    struct env_write *next;
};
/* Writes all of `iov` after earlier writes. `done` is called later, never inside env_stream_write(): with ERR_OK when
 * the kernel has the bytes, otherwise with an error (ERR_CLOSED if the stream is closing). Keep the bytes valid until
 * `done`; the array `iov` is used only during env_stream_write(). The writes of a turn are sent at its end, in one
 * system call. If they are many or large, some may be sent earlier. */
void env_stream_write(struct env_stream *stream, const struct bytes *iov, unsigned n,
                      struct env_write *write);
/* Returns how many bytes of the stream's writes the kernel has not accepted yet. */
size_t env_stream_backlog(const struct env_stream *stream);
/* Half-closes the stream: the peer reads EOF after all earlier writes. We can still read, but not write.
 * To make sure that a last message arrives, end the stream, read until the peer ends it too (or until a deadline), then
 * close it. */
void env_stream_end(struct env_stream *stream);
/* Closes the stream: writes that are not done yet end with ERR_CLOSED, and `read` is not called any more. If the stream
 * was started, `closed` follows. A second call has no effect. */
void env_stream_close(struct env_stream *stream);

/* What is known about the other end of a stream. `uid` and `pid` (SO_PEERCRED) are known only for unix sockets;
 * otherwise `has_credentials` is false. */
struct env_peer {
    char address[108];
    bool has_credentials;
    uint32_t uid, pid;
    /* `has_certificate`: the peer uses TLS (runtime/tls) and has shown a certificate. `is_node`: the certificate
     * is that of a node. Both are false until the first byte was read from the peer. */
    bool has_certificate, is_node;
    bool is_gateway; /* the certificate is that of a gateway; `is_node` is true, too */
    char name[65];   /* common name in the certificate; "": none, several, or it does not fit */
    /* The peer uses TLS, but has shown no certificate. It can be anybody on the network. */
    bool is_stranger;
};
void env_stream_peer(struct env_stream *stream, struct env_peer *ret);

/* ---- Files (any thread; blocking) ---- */

/* A call that fails for lack of a resource (err_is_shortage()) may be repeated: nothing has changed, except that a
 * write may have written a part of its bytes. After any other error of a write or a sync, the content of the file is
 * unknown: never repeat the call. A failed sync must never be repeated, so it never reports a shortage: the kernel may
 * have dropped the dirty pages, and a second sync would succeed without writing them.
 *
 * Creating, renaming or removing a file or directory is durable only after env_dir_sync() of the directory it is in. */
struct env_file;
enum env_open {
    ENV_OPEN_READ = 1,
    ENV_OPEN_WRITE = 2,  /* together with READ: for reading and writing */
    ENV_OPEN_CREATE = 4, /* create if it does not exist */
    ENV_OPEN_EXCL = 8,   /* with CREATE: ERR_ALREADY_EXISTS if the file exists */
    ENV_OPEN_TRUNCATE = 16,
};
/* Opens a file. A named pipe gives ERR_INVALID_ARGUMENT: opening it could block for ever. */
MUST_USE err_t env_file_open(struct env *env, const char *path, unsigned flags,
                             struct env_file **ret, struct err *e);
/* Reads `len` bytes at `offset`. `*got` is the number of bytes that were read: less than `len` only
 * at the end of the file, and 0 beyond the end. */
MUST_USE err_t env_file_read(struct env_file *file, uint64_t offset, void *out, size_t len,
                             size_t *got, struct err *e);
/* Writes all of `iov` at `offset`. After an error it is unknown how much was written. */
MUST_USE err_t env_file_write(struct env_file *file, uint64_t offset, const struct bytes *iov,
                              unsigned n, struct err *e);
/* Makes the content and the size of the file durable (fdatasync()). */
MUST_USE err_t env_file_sync(struct env_file *file, struct err *e);
MUST_USE err_t env_file_size(struct env_file *file, uint64_t *ret, struct err *e);
MUST_USE err_t env_file_truncate(struct env_file *file, uint64_t size, struct err *e);
/* Locks the file exclusively until `file` is closed. ERR_LOCKED: another process has locked it, or this process has,
 * through another env_file. */
MUST_USE err_t env_file_lock(struct env_file *file, struct err *e);
void env_file_close(struct env_file *file); /* NULL is allowed */

/* Renames a file or directory. If `to` is an existing file, it is replaced. */
MUST_USE err_t env_rename(struct env *env, const char *from, const char *to, struct err *e);
/* Like env_rename() for an open file, whose errors then have the new path. That must be no longer than the old one. */
MUST_USE err_t env_file_rename(struct env_file *file, const char *to, struct err *e);
/* Removes a file or an empty directory. */
MUST_USE err_t env_remove(struct env *env, const char *path, struct err *e);
/* Creates a directory with mode 0700. ERR_ALREADY_EXISTS: there is something at `path`. */
MUST_USE err_t env_mkdir(struct env *env, const char *path, struct err *e);
MUST_USE err_t env_dir_sync(struct env *env, const char *path, struct err *e);
/* Calls `each` for every name in the directory except . and .., sorted by bytes. Stops at the first
 * error and returns it. */
MUST_USE err_t env_dir_list(struct env *env, const char *path,
                            err_t (*each)(void *user, const char *name, bool is_dir), void *user,
                            struct err *e);
/* Gets the kind and the size of a file or directory. ERR_NOT_FOUND: there is none. */
MUST_USE err_t env_stat(struct env *env, const char *path, bool *is_dir, uint64_t *size,
                        struct err *e);
/* Gets the size of the file system that has `path`, and how many of its free bytes this process may use. Both are 0 if
 * the file system has no limit or does not report it: tmpfs with size=0, ramfs, some network and FUSE file systems. */
MUST_USE err_t env_disk_free(struct env *env, const char *path, uint64_t *available,
                             uint64_t *total, struct err *e);
/* Returns true if the file system that has `path` reports fewer than `bytes` free bytes. `*available` is then the
 * number of free bytes. */
bool env_disk_lacks(struct env *env, const char *path, uint64_t bytes, uint64_t *available);
/* Reads a whole file. ERR_TOO_LARGE: it has more than `max` bytes. The caller frees `ret`. */
MUST_USE err_t env_read_file(struct env *env, const char *path, size_t max, struct buf *ret,
                             struct err *e);
/* Replaces the content of a small file. After a crash the file has either the old or the new content: this function
 * writes and syncs "<path>.tmp", renames it, and syncs the directory. After an error the temporary file may remain; the
 * next call overwrites it. */
MUST_USE err_t env_write_file(struct env *env, const char *path, struct bytes content,
                              struct err *e);

/* Calls `changed` on the loop thread when a name or the content of a file in the directory changes.
 * Changes inside subdirectories are not reported. One change may cause several calls. env_watch_stop() is
 * allowed inside `changed`. */
struct env_watch {
    void (*changed)(struct env_watch *watch);
    void *impl; /* used only by the environment */
};
MUST_USE err_t env_watch_start(struct env *env, struct env_watch *watch, const char *directory,
                               struct err *e);
void env_watch_stop(struct env *env, struct env_watch *watch);

/* ---- For implementations of this interface ---- */

/* env_ops.h has the function table that each implementation fills. Other code must not include
 * it. */
