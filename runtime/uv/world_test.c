/* Tests the implementation of env.h for real machines. Runs the tests of env_contract.h, which the simulated
 * environment must pass too, then tests what only a real machine has. */
#include "base/test.h"

#include <fcntl.h>
#include <poll.h>
#include <pthread.h>
#include <sched.h>
#include <signal.h>
#include <stdatomic.h>
#include <sys/resource.h>
#include <sys/socket.h>
#include <sys/stat.h>
#include <sys/syscall.h>
#include <sys/un.h>
#include <sys/wait.h>
#include <unistd.h>

#include "base/container.h"
#include "env_contract/env_contract.h"
#include "uv/world.h"

/* ---- Tests of env_contract.h ---- */

static struct env *machine_open(struct env_contract *c)
{
    struct world *world = NULL;
    struct err e = { 0 };
    CHECK_OK(world_open(&world, &e), e);
    c->world = world;
    c->dir = c->unix_dir = test_dir();
    c->uid = (uint32_t)getuid();
    return world_env(world);
}

static void machine_run(struct env_contract *c)
{
    world_run(c->world);
}

static void machine_close(struct env_contract *c)
{
    world_close(c->world);
    free((char *)(uintptr_t)c->dir);
}

static struct env_contract machine = {
    .open = machine_open, .run = machine_run, .close = machine_close, .threads = true
};

#define ADD(name)                                                                                  \
    TEST(contract_##name)                                                                          \
    {                                                                                              \
        env_contract_##name(&machine);                                                             \
    }
ENV_CONTRACT(ADD)
ENV_CONTRACT_THREADS(ADD)

/* ---- The threads of lanes: priorities, signals, names ---- */

struct thread_state {
    struct env_job job;
    int policy, nice;
    long io_priority;
    bool blocks_sigterm, blocks_sigsegv, done;
    char name[16];
};

static void read_thread_state(struct env_job *job)
{
    struct thread_state *thread = container_of(job, struct thread_state, job);
    sigset_t blocked;
    thread->policy = sched_getscheduler(0);
    thread->nice = getpriority(PRIO_PROCESS, (id_t)syscall(SYS_gettid));
    thread->io_priority = syscall(SYS_ioprio_get, /* IOPRIO_WHO_PROCESS */ 1, /* this thread */ 0);
    pthread_sigmask(SIG_BLOCK, NULL, &blocked);
    thread->blocks_sigterm = sigismember(&blocked, SIGTERM);
    thread->blocks_sigsegv = sigismember(&blocked, SIGSEGV);
    pthread_getname_np(pthread_self(), thread->name, sizeof thread->name);
}

static void state_was_read(struct env_job *job)
{
    container_of(job, struct thread_state, job)->done = true;
}

static struct thread_state thread_state_of(struct env *env, enum env_lane_kind kind)
{
    struct thread_state thread = { .job = { .run = read_thread_state, .done = state_was_read } };
    struct env_lane *lane;
    struct err e = { 0 };
    CHECK_OK(env_lane_open(env, kind, "fifteen letters", &lane, &e), e);
    env_work(lane, &thread.job);
    env_lane_close(lane);
    CHECK(thread.done);
    return thread;
}

TEST(lane_threads_have_their_priority)
{
    struct env *env = machine_open(&machine);
    int own_nice = getpriority(PRIO_PROCESS, 0);
    struct thread_state thread = thread_state_of(env, ENV_LANE_LOG);
    CHECK_EQ(thread.policy, SCHED_OTHER);
    CHECK_EQ(thread.nice, own_nice);
    CHECK(thread.blocks_sigterm && !thread.blocks_sigsegv);
    CHECK_STR(thread.name, "fifteen letters");
    thread = thread_state_of(env, ENV_LANE_BULK);
    CHECK_EQ(thread.policy, SCHED_OTHER); /* with SCHED_IDLE, it would starve on a busy machine */
    CHECK(thread.nice >= 10);
    /* Admin commands and plans have deadlines. Under `nice`, only the I/O priority shows a difference. */
    thread = thread_state_of(env, ENV_LANE_SCRIPT);
    CHECK_EQ(thread.nice, own_nice);
    CHECK_EQ(thread.io_priority, thread_state_of(env, ENV_LANE_LOG).io_priority);
    CHECK_EQ(getpriority(PRIO_PROCESS, 0), own_nice); /* the loop's thread keeps its own priority */
    CHECK_EQ(sched_getscheduler(0), SCHED_OTHER);
    machine_close(&machine);
}

/* ---- The loop waits for no lane ---- */

/* The next test single-steps the thread of a lane, and stops it at different instructions. Wherever the thread stands,
 * env_work() must not block. The test is left out with the thread sanitizer, which
 * has locks of its own: the stopped thread could hold one of them, and the loop would wait for it. */
#if defined(__has_feature)
#if __has_feature(thread_sanitizer)
#define HAS_LOCKS_OF_ITS_OWN
#endif
#endif
#if defined(__x86_64__) && !defined(HAS_LOCKS_OF_ITS_OWN)

enum { TRAP_FLAG = 1 << 8 }; /* the processor raises SIGTRAP after each instruction */
static atomic_int steps;     /* instructions until the thread stands still */
static atomic_bool stands_still, may_continue, loop_has_waited;

/* Signal handler, called after each instruction of the lane's thread. After `steps` instructions it stops the thread
 * until the loop has queued another job. If that takes about two seconds, the loop has waited for the thread, which it
 * must never do. On a busy machine, the system interrupts threads of low priority in the same way. */
static void take_step(int signum, siginfo_t *info, void *context)
{
    greg_t *flags = &((ucontext_t *)context)->uc_mcontext.gregs[REG_EFL];
    (void)signum, (void)info;
    *flags |= TRAP_FLAG;
    if (atomic_fetch_sub(&steps, 1) > 0)
        return;
    *flags &= ~TRAP_FLAG;
    atomic_store(&stands_still, true);
    /* checks 100 times without sleeping, then every 10 ms */
    for (unsigned ms = 0; !atomic_load(&may_continue) && ms < 2000; ms += ms < 100 ? 1 : 10)
        (void)poll(NULL, 0, ms < 100 ? 0 : 10);
    if (!atomic_load(&may_continue))
        atomic_store(&loop_has_waited, true);
    atomic_store(&stands_still, false);
}

/* From here on the processor calls take_step() after each instruction of the thread. */
static void begin_steps(struct env_job *job)
{
    (void)job;
    raise(SIGTRAP);
}

static void do_nothing(struct env_job *job)
{
    (void)job;
}

TEST(work_is_queued_while_the_thread_of_the_lane_stands_still)
{
    /* round i stops the thread after i * DISTANCE instructions */
    enum { ROUNDS = 100, DISTANCE = 5 };
    static struct env_job jobs[ROUNDS][2], last = { .run = do_nothing, .done = do_nothing };
    struct env *env = machine_open(&machine);
    struct env_lane *lane;
    struct err e = { 0 };
    struct sigaction action = { .sa_sigaction = take_step, .sa_flags = SA_SIGINFO }, before;
    sigaction(SIGTRAP, &action, &before);
    CHECK_OK(env_lane_open(env, ENV_LANE_READ, "stands", &lane, &e), e);
    for (int i = 0; i < ROUNDS && !atomic_load(&loop_has_waited); i++) {
        jobs[i][0] = (struct env_job){ .run = begin_steps, .done = do_nothing };
        jobs[i][1] = (struct env_job){ .run = do_nothing, .done = do_nothing };
        atomic_store(&steps, i * DISTANCE);
        atomic_store(&may_continue, false);
        env_work(lane, &jobs[i][0]);
        /* Waits until the thread stands still: 100 checks without sleeping, then 3 of 1 ms. The wait is limited because
         * the thread may run out of work and sleep before it has taken all steps. */
        for (unsigned wait = 0; !atomic_load(&stands_still) && wait < 103; wait++)
            (void)poll(NULL, 0, wait < 100 ? 0 : 1);
        env_work(lane, &jobs[i][1]);
        atomic_store(&may_continue, true);
        while (atomic_load(&stands_still))
            sched_yield();
    }
    atomic_store(&steps, 0); /* the next step is the last one */
    env_work(lane, &last);
    env_lane_close(lane);
    sigaction(SIGTRAP, &before, NULL);
    CHECK(!atomic_load(&loop_has_waited));
    machine_close(&machine);
}

#endif

/* If the process already has a lower priority than a BULK lane gets, the lane keeps it: only root could raise it. */
TEST(lanes_start_in_an_ordinary_process_of_low_priority)
{
    pid_t child = fork();
    if (child == 0) {
        struct world *world;
        CHECK(setpriority(PRIO_PROCESS, 0, 15) == 0);
        /* root becomes the user `nobody` */
        CHECK(geteuid() != 0 || setresuid(65534, 65534, 65534) == 0);
        CHECK(world_open(&world, NULL) == ERR_OK);
        CHECK_EQ(thread_state_of(world_env(world), ENV_LANE_BULK).nice, 15);
        world_close(world);
        _exit(0);
    }
    int status;
    CHECK(waitpid(child, &status, 0) == child);
    CHECK_EQ(status, 0);
}

/* ---- Unix sockets and their files ---- */

static void close_at_once(void *user, struct env_stream *stream)
{
    (void)user;
    env_stream_close(stream);
}

static void make_dead_socket(const char *path)
{
    struct sockaddr_un a = { .sun_family = AF_UNIX };
    snprintf(a.sun_path, sizeof a.sun_path, "%s", path);
    int fd = socket(AF_UNIX, SOCK_STREAM, 0);
    CHECK_EQ(bind(fd, (struct sockaddr *)&a, sizeof a), 0);
    CHECK_EQ(listen(fd, 1), 0);
    close(fd); /* a killed process leaves the file like this */
}

TEST(unix_socket_files)
{
    struct env *env = machine_open(&machine);
    struct env_listener *listener = NULL, *second = NULL;
    struct err e = { 0 };
    struct stat st;
    char path[256], address[300];
    snprintf(path, sizeof path, "%s/s", machine.dir);
    snprintf(address, sizeof address, "unix:%s", path);
    make_dead_socket(path);
    /* so that the mode of the file does not come from the umask */
    mode_t mask = umask(0);
    /* replaces the file of the dead process */
    CHECK_OK(env_listen(env, address, close_at_once, NULL, &listener, &e), e);
    umask(mask);
    CHECK_EQ(stat(path, &st), 0);
    CHECK_EQ(st.st_mode & 0777, 0600);
    CHECK_EQ(env_listen(env, address, close_at_once, NULL, &second, &e), ERR_ADDRESS_IN_USE);
    CHECK_EQ(stat(path, &st), 0); /* the socket that is in use is not changed */
    env_listener_close(listener);
    CHECK(stat(path, &st) != 0); /* a normal close removes the file */

    CHECK_OK(env_listen(env, address, close_at_once, NULL, &listener, &e), e);
    CHECK_EQ(unlink(path), 0);
    /* as if another process had created a file at the same path */
    int fd = open(path, O_CREAT | O_WRONLY, 0600);
    close(fd);
    env_listener_close(listener);
    CHECK_EQ(stat(path, &st), 0); /* the close does not remove the other process's file */
    /* a file that is not a socket is never replaced */
    CHECK_EQ(env_listen(env, address, close_at_once, NULL, &second, &e), ERR_ADDRESS_IN_USE);
    CHECK_CONTAINS(e.msg, "not a socket");
    CHECK_EQ(stat(path, &st), 0);
    machine_close(&machine);
}

/* A stale socket file exists, and the new listener's socket takes the last free descriptor. No descriptor is left to
 * test whether another process listens on the file. The error must be ERR_RESOURCE_EXHAUSTED, not
 * ERR_ADDRESS_IN_USE. */
TEST(unix_socket_without_descriptors_is_not_in_use)
{
    struct env *env = machine_open(&machine);
    struct env_listener *listener = NULL;
    struct err e = { 0 };
    struct rlimit before, low;
    char path[256], address[300];
    snprintf(path, sizeof path, "%s/s", machine.dir);
    snprintf(address, sizeof address, "unix:%s", path);
    make_dead_socket(path);
    int lowest_free_fd = dup(STDIN_FILENO);
    close(lowest_free_fd);
    getrlimit(RLIMIT_NOFILE, &before);
    low = before;
    low.rlim_cur = (rlim_t)lowest_free_fd + 1;
    CHECK_EQ(setrlimit(RLIMIT_NOFILE, &low), 0);
    CHECK_EQ(env_listen(env, address, close_at_once, NULL, &listener, &e), ERR_RESOURCE_EXHAUSTED);
    CHECK_EQ(setrlimit(RLIMIT_NOFILE, &before), 0);
    CHECK_OK(env_listen(env, address, close_at_once, NULL, &listener, &e), e);
    env_listener_close(listener);
    machine_close(&machine);
}

/* ---- Signals ---- */

struct signals {
    struct env *env;
    int got[2]; /* how many times SIGUSR1 and SIGUSR2 have arrived */
};

static void on_signal(void *user, int signum)
{
    struct signals *s = user;
    s->got[signum == SIGUSR2]++;
    if (s->got[0] > 0 && s->got[1] > 0)
        env_stop(s->env);
}

TEST(signals_arrive_on_the_loop)
{
    struct signals s = { .env = machine_open(&machine) };
    struct err e = { 0 };
    CHECK_OK(world_on_signal(machine.world, SIGUSR1, on_signal, &s, &e), e);
    CHECK_OK(world_on_signal(machine.world, SIGUSR2, on_signal, &s, &e), e);
    CHECK(world_on_signal(machine.world, SIGKILL, on_signal, &s, &e) != ERR_OK);
    kill(getpid(), SIGUSR1);
    kill(getpid(), SIGUSR2);
    /* on_signal() is called only when the loop runs */
    CHECK_EQ(s.got[0] + s.got[1], 0);
    world_run(machine.world);
    CHECK(s.got[0] == 1 && s.got[1] == 1);
    machine_close(&machine);
}

/* ---- File descriptors run out ---- */

enum { CLIENTS = 40 };

struct crowd {
    struct env *env;
    struct env_stream *stream[CLIENTS];
    int accepted;
    int fd[CLIENTS];
    uint64_t pause_seen_at[2];
};

static struct env_room one_byte(void *user, size_t suggested)
{
    (void)user, (void)suggested;
    static uint8_t byte;
    return (struct env_room){ &byte, 1 };
}

static void ignore_read(void *user, size_t len, err_t rc)
{
    (void)user, (void)len, (void)rc;
}

static void ignore_closed(void *user)
{
    (void)user;
}

static const struct env_stream_ops ignoring = { one_byte, ignore_read, ignore_closed };

static void crowd_accept(void *user, struct env_stream *stream)
{
    struct crowd *c = user;
    if (c->accepted < CLIENTS)
        c->stream[c->accepted] = stream;
    c->accepted++;
    env_stream_start(stream, &ignoring, c);
}

/* True if accepting has paused twice. Also records when each pause was first seen. */
static bool paused_twice(void *user)
{
    struct crowd *c = user;
    struct world_stats stats;
    world_stats(machine.world, &stats);
    for (uint64_t i = 0; i < stats.accept_pauses && i < 2; i++)
        if (c->pause_seen_at[i] == 0)
            c->pause_seen_at[i] = env_now(c->env);
    return stats.accept_pauses >= 2;
}

static bool accepted_eleven(void *user)
{
    return ((struct crowd *)user)->accepted > 10;
}

static void close_all(struct crowd *c)
{
    for (int i = 0; i < c->accepted && i < CLIENTS; i++)
        if (c->stream[i] != NULL)
            env_stream_close(c->stream[i]);
    memset(c->stream, 0, sizeof c->stream);
    c->accepted = 0;
}

static int count_descriptors(void)
{
    int n = 0;
    for (int fd = 0; fd < 1024; fd++)
        n += fcntl(fd, F_GETFD) >= 0;
    return n;
}

TEST(accept_survives_without_descriptors)
{
    struct crowd c = { .env = machine_open(&machine) };
    struct env_listener *listener;
    struct err e = { 0 };
    struct sockaddr_un a = { .sun_family = AF_UNIX };
    char address[300];
    snprintf(a.sun_path, sizeof a.sun_path, "%s/s", machine.dir);
    snprintf(address, sizeof address, "unix:%s", a.sun_path);
    CHECK_OK(env_listen(c.env, address, crowd_accept, &c, &listener, &e), e);
    for (int i = 0; i < CLIENTS; i++)
        c.fd[i] = socket(AF_UNIX, SOCK_STREAM | SOCK_CLOEXEC, 0);
    for (int i = 0; i < CLIENTS; i++)
        CHECK_EQ(connect(c.fd[i], (struct sockaddr *)&a, sizeof a), 0);
    struct rlimit before, low;
    int free_fds[CLIENTS];
    getrlimit(RLIMIT_NOFILE, &before);
    low = before;
    /* enough for a few connections, but not for forty */
    low.rlim_cur = (rlim_t)count_descriptors() + 12;
    CHECK_EQ(setrlimit(RLIMIT_NOFILE, &low), 0);
    env_contract_until(&machine, c.env, paused_twice, &c);
    struct world_stats stats;
    world_stats(machine.world, &stats);
    CHECK(c.accepted > 0 && c.accepted < CLIENTS);
    /* counts the free descriptors by taking them all */
    int free_count = 0;
    for (int fd = dup(STDERR_FILENO); fd >= 0 && free_count < CLIENTS; fd = dup(STDERR_FILENO))
        free_fds[free_count++] = fd;
    CHECK(free_count >= (int)low.rlim_cur / 8); /* an eighth is reserved for files */
    while (free_count > 0)
        close(free_fds[--free_count]);
    /* a pause lasts 100 ms, so the loop does not try to accept all the time */
    CHECK(c.pause_seen_at[1] - c.pause_seen_at[0] > 50000000);
    setrlimit(RLIMIT_NOFILE, &before);
    /* one client was disconnected before each pause */
    int disconnected = 0;
    for (int i = 0; i < CLIENTS; i++) {
        char byte;
        disconnected += recv(c.fd[i], &byte, 1, MSG_DONTWAIT) == 0;
    }
    CHECK_EQ(disconnected, stats.accept_pauses);
    /* descriptors are free again, so the listener accepts the other connections */
    env_contract_until(&machine, c.env, accepted_eleven, &c);
    for (int i = 0; i < CLIENTS; i++)
        close(c.fd[i]);
    close_all(&c);
    env_listener_close(listener);
    machine_close(&machine);
}

/* ---- Resolving host names ---- */

struct name_test {
    struct env *env;
    struct env_connect connect;
    err_t rc;
    bool accepted;
};

static void note_accepted(void *user, struct env_stream *stream)
{
    ((struct name_test *)user)->accepted = true;
    env_stream_close(stream);
}

static void note_connect_result(struct env_connect *connect, err_t rc, struct env_stream *stream)
{
    struct name_test *n = container_of(connect, struct name_test, connect);
    n->rc = rc;
    if (stream != NULL)
        env_stream_close(stream);
    env_stop(n->env);
}

TEST(names_are_resolved)
{
    struct world *world;
    struct env_listener *listener;
    struct err e = { 0 };
    char text[WORLD_ADDRESS_MAX];
    CHECK_OK(world_open(&world, &e), e);
    struct name_test n = { .env = world_env(world), .connect.done = note_connect_result };
    CHECK_OK(env_listen(n.env, "localhost:0", note_accepted, &n, &listener, &e), e);
    const char *numeric = env_listener_address(listener);
    CHECK(strncmp(numeric, "127.", 4) == 0 || strncmp(numeric, "[::1]", 5) == 0);
    snprintf(text, sizeof text, "localhost%s", strrchr(numeric, ':'));
    for (int cancel = 0; cancel < 2; cancel++) {
        CHECK_OK(env_connect(n.env, text, &n.connect, &e), e);
        if (cancel)
            env_connect_cancel(n.env, &n.connect);
        world_run(world);
        CHECK_EQ(n.rc, cancel ? ERR_CANCELLED : ERR_OK);
    }
    env_listener_close(listener);
    world_close(world);

    CHECK_OK(world_numeric_address("localhost:7700", text, &e), e);
    CHECK(strcmp(text, "127.0.0.1:7700") == 0 || strcmp(text, "[::1]:7700") == 0);
    CHECK_OK(world_numeric_address("[::1]:80", text, &e), e);
    CHECK_STR(text, "[::1]:80");
    CHECK_OK(world_numeric_address("0.0.0.0:81", text, &e), e);
    CHECK(strncmp(text, "0.", 2) != 0 && strcmp(strrchr(text, ':'), ":81") == 0);
    CHECK_EQ(world_numeric_address("127.0.0:1", text, &e), ERR_INVALID_ARGUMENT);
}

/* ---- Statistics ---- */

static void block_the_loop(struct env_timer *timer)
{
    (void)timer;
    struct timespec t = { .tv_nsec = 3000000 };
    nanosleep(&t, NULL);
    env_stop(world_env(machine.world));
}

TEST(stats_show_a_long_turn)
{
    struct env *env = machine_open(&machine);
    struct env_timer timer = { .fire = block_the_loop };
    env_timer_start(env, &timer, 0);
    world_run(machine.world);
    struct world_stats stats;
    world_stats(machine.world, &stats);
    CHECK(stats.turns > 0);
    CHECK(stats.longest_ns >= 3000000);
    CHECK(stats.busy_ns >= stats.longest_ns);
    machine_close(&machine);
}

static void stop_the_loop(struct env_timer *timer)
{
    (void)timer;
    env_stop(world_env(machine.world));
}

TEST(stopped_timer_does_not_wake_a_quiet_loop)
{
    struct env *env = machine_open(&machine);
    struct env_timer stopped = { .fire = stop_the_loop }, end = { .fire = stop_the_loop };
    struct world_stats before, after;
    env_timer_start(env, &stopped, 30000000);
    env_timer_start(env, &end, 0);
    world_run(machine.world);
    world_stats(machine.world, &before);
    env_timer_stop(env, &stopped);
    env_timer_start(env, &end, 60000000);
    world_run(machine.world);
    world_stats(machine.world, &after);
    CHECK(!env_timer_active(&end));
    CHECK(after.turns - before.turns <= 2); /* the first one, and that of `end` */
    machine_close(&machine);
}

TEST_MAIN()
