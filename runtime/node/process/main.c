/* The process of a node: env, log, signals, exit codes. In the runtime only this file chooses RocksDB, and only it,
 * machine.c and cgroup.c choose libuv. */
#include "node/main.h"

#include <errno.h>
#include <fcntl.h>
#include <limits.h>
#include <poll.h>
#include <pwd.h>
#include <signal.h>
#include <stdatomic.h>
#include <stdlib.h>
#include <string.h>
#include <sys/prctl.h>
#include <sys/socket.h>
#include <sys/stat.h>
#include <time.h>
#include <unistd.h>

#include "process/allocator.h"
#include "base/container.h"
#include "base/digest.h"
#include "base/duration.h"
#include "base/hlc.h"
#include "cluster/founding.h"
#include "config/founding.h"
#include "process/empty.h"
#include "disk/init.h"
#include "migrate/migrate.h"
#include "node/cgroup.h"
#include "node/evidence.h"
#include "node/node.h"
#include "node_int.h"
#include "region/region.h"
#include "process/service.h"
#include "storage/damage.h"
#include "tls/own_certificate.h"
#include "tls/tls.h"
#include "tls/token.h"
#include "uv/output.h"
#include "uv/world.h"

struct process {
    struct world *world;
    struct env *env;
    struct logger *log;
    const struct config *config;   /* points to `own` */
    struct config own;             /* a copy: use_own_certificates() adds the certificates */
    struct config *again;          /* for the next start within this process */
    const char *commit;            /* as in node_options */
    const struct tls_token *token; /* with which the node joins a cluster; NULL: none */
    bool initialises;              /* the process creates the store, and does not run it */
    bool is_restart;               /* the node has served in this process before */
    bool migrates;                 /* the decision of migrate.h */
    bool founds;                   /* the decision of empty.h */
    bool renews_certificates;      /* the certificates in data_dir are used and renewed */
    uint64_t descriptors;          /* how many files this process may open */
    mode_t umask;                  /* with which the process was started; for the log file */
    struct tls *tls;               /* NULL: connections are not encrypted */
    struct node *node;
    enum node_exit code;
    struct err failure; /* printed after the last line of the log */
    struct {
        struct output output;
        struct stat file;         /* that `output` leads to, with log.file */
        _Atomic uint64_t dropped; /* by any thread */
        uint64_t reported;        /* the part of `dropped` that the log has */
        atomic_bool is_stuck;     /* no line was written since that report failed */
    } lines;
    struct env_timer second_timer;
    uint64_t watchdog_us; /* after which systemd expects a message; 0: never */
    /* a signal has requested the end of the process: the node must not be opened again */
    bool must_end;
    struct env_timer idle_timer; /* for return_memory() */
    uint64_t busy_ns;            /* busy time of the loop at the last check */
    uint64_t next_idle_check;    /* env_now() */
    bool is_short_of_memory;
    bool was_busy;
};

/* ---- The log ------------------------------------------------------------------------------ */

static uint64_t log_wall(void *user)
{
    return env_wall(((struct process *)user)->env);
}

static void log_write(void *user, struct bytes line)
{
    struct process *p = user;
    static_assert(LOGGER_LINE_MAX <= PIPE_BUF, "output takes a line as a whole");
    if (write(p->lines.output.fd, line.data, line.len) != (ssize_t)line.len)
        p->lines.dropped++;
    else
        p->lines.is_stuck = false;
}

/* Says in the log how many lines it lacks, if it takes lines again. poll() does not show a full disk, and a report each
 * second would push all other lines out of log.tail. So after a failed report, another line must get through first. */
static void log_dropped_lines(struct process *p)
{
    uint64_t dropped = p->lines.dropped;
    struct pollfd out = { .fd = p->lines.output.fd, .events = POLLOUT };
    if (dropped == p->lines.reported || p->lines.is_stuck || poll(&out, 1, /* ms */ 0) != 1)
        return;
    p->lines.is_stuck = true; /* until log_write() succeeds */
    logger_error(p->log, "log lines were dropped, because nobody read them or their disk was full",
                 logger_u64("lines", dropped - p->lines.reported));
    if (p->lines.dropped == dropped)
        p->lines.reported = dropped;
}

static bool is_pipe(const char *path)
{
    struct stat st;
    return stat(path, &st) == 0 && S_ISFIFO(st.st_mode);
}

/* Opens the log file, or opens it again after it was renamed. After an error the log goes where it went before. If the
 * file is a named pipe without a reader, a node that starts waits for one; a node that runs must not wait. */
static err_t log_open(struct process *p, struct err *e)
{
    const char *path = p->config->log.file;
    bool is_first = p->log == NULL;
    if (path[0] == 0)
        return is_first ? output_open(fcntl(STDERR_FILENO, F_DUPFD_CLOEXEC, 3), &p->lines.output, e)
                        : ERR_OK;
    const int flags = O_WRONLY | O_APPEND | O_CLOEXEC;
    int fd = open(path, flags | O_NONBLOCK);
    if (fd < 0 && errno == ENXIO && is_pipe(path)) {
        if (p->node != NULL)
            return err_set(e, ERR_UNAVAILABLE,
                           "the log \"%s\" is a named pipe without a reader: start one, and send "
                           "SIGHUP again",
                           path);
        node_service_print(
            stderr, "flotilla start: the log \"%s\" is a named pipe: waiting for its reader\n",
            path);
        fd = open(path, flags);
    }
    if (fd < 0 && errno == ENOENT) {
        fd = open(path, flags | O_CREAT, 0600);
        /* The umask is 077, so fchmod() sets the mode. Changing the umask for this open() would be wrong: it would also
         * apply to files that RocksDB's threads create meanwhile. */
        if (fd >= 0)
            fchmod(fd, 0640 & ~p->umask);
    }
    if (fd < 0 && (errno == EROFS || errno == EACCES))
        return err_errno(e, errno,
                         "could not open the log \"%s\" (choose a folder in which the node may "
                         "write, such as /var/log/flotilla for the package's service)",
                         path);
    if (fd < 0)
        return err_errno(e, errno, "could not open the log \"%s\"", path);
    struct stat file = { 0 };
    if (fstat(fd, &file) == 0 && file.st_dev == p->lines.file.st_dev &&
        file.st_ino == p->lines.file.st_ino) {
        close(fd); /* the same file: its queued lines stay */
        return ERR_OK;
    }
    err_t rc =
        is_first ? output_open(fd, &p->lines.output, e) : output_redirect(&p->lines.output, fd, e);
    if (rc == ERR_OK)
        p->lines.file = file;
    return rc;
}

static err_t log_start(struct process *p, struct err *e)
{
    enum logger_level level;
    err_t rc = logger_level_parse(p->config->log.level, &level, e);
    if (rc == ERR_OK)
        rc = log_open(p, e);
    if (rc != ERR_OK)
        return rc;
    p->log = logger_new(&(struct logger_config){
        .level = level,
        .format = strcmp(p->config->log.format, "json") == 0 ? LOGGER_JSON : LOGGER_LOGFMT,
        .wall = log_wall,
        .write = log_write,
        .user = p,
        .name = p->config->member.name[0] != '\0' ? p->config->member.name : NULL,
        .burst = 50,
        .ring = 256,
    });
    return p->log != NULL ? ERR_OK : err_set(e, ERR_NOMEM, "no memory for the log");
}

/* ---- Signals ------------------------------------------------------------------------------ */

static void on_stop(void *user, int signum)
{
    struct process *p = user;
    p->must_end = true;
    if (p->node == NULL) /* a signal may arrive after the node was closed */
        return;
    logger_info(p->log, "signal", logger_i64("number", signum));
    node_stop_gracefully(p->node);
}

static void on_reload(void *user, int signum)
{
    struct process *p = user;
    struct err e = { 0 };
    (void)signum;
    if (p->node == NULL)
        return;
    if (log_open(p, &e) != ERR_OK)
        logger_error(p->log, "the log was not reopened", logger_err(&e));
    if (p->tls != NULL && tls_reload(p->tls, &e) != ERR_OK)
        logger_error(p->log, "the certificates were not read again", logger_err(&e));
    node_reload(p->node);
}

static void on_stopped(void *user, enum node_exit code)
{
    struct process *p = user;
    p->code = code;
    env_stop(p->env);
}

/* Signal handler while the node opens. The node has acknowledged nothing yet, so the process may end at once, as with
 * kill -9. */
static void end_early(int signum)
{
    (void)signum;
    _exit(NODE_EXIT_CLEAN);
}

/* A failed assertion, or systemd's watchdog. The last lines of the log may explain it, so its thread gets a moment to
 * write them. */
static void on_abort(int signum)
{
    (void)poll(NULL, 0, /* ms */ 100);
    signal(signum, SIG_DFL);
    raise(signum);
}

void node_main_signals(void)
{
    signal(SIGTERM, end_early);
    signal(SIGINT, end_early);
    signal(SIGHUP, SIG_IGN);
    signal(SIGABRT, on_abort);
}

/* ---- Exit codes --------------------------------------------------------------------------- */

enum { START_AGAIN = -1 }; /* returned instead of an exit code: the node is to be opened again */

/* Keeps the error for the end of with_world(), and returns the exit code. */
static int fail(struct process *p, enum node_exit code, const struct err *e)
{
    p->failure = *e;
    return (int)code;
}

/* ---- Memory ------------------------------------------------------------------------------- */

#define MEMORY_CHECK_NS (100 * MS)
#define IDLE_CHECK_NS   (10 * SECOND)
#define LUA_BURST_BYTES (UINT64_C(64) << 20)

/* Timer callback. When the node has become idle, returns the freed memory to the system, which jemalloc does only
 * while it is called. A busy node keeps this memory, because getting the pages from the system again would be the
 * slowest part of a request with a large value. But it does not keep more than memory_bytes. */
static void return_memory(struct env_timer *timer)
{
    struct process *p = container_of(timer, struct process, idle_timer);
    if (p->node != NULL)
        p->node->usage.memory_bytes = node_cgroup_own_bytes();
    /* Lua cannot use the pages that jemalloc keeps. Until the next check it may double, or begin a large script. */
    uint64_t limit = p->config->memory_bytes, lua = p->node != NULL ? p->node->memory.lua.used : 0;
    /* A long turn delays the check. A small node has no room for that, so it allows for all of its Lua pool. */
    uint64_t burst = limit <= 256 << 20 ? limit / 2 : LUA_BURST_BYTES;
    uint64_t bytes =
        p->node != NULL ? p->node->usage.memory_bytes + (lua > burst ? lua : burst) : 0;
    if (p->is_short_of_memory != (bytes > limit))
        node_allocator_set_short(bytes > limit);
    p->is_short_of_memory = bytes > limit;
    if (env_now(p->env) >= p->next_idle_check) {
        struct world_stats s;
        world_stats(p->world, &s);
        bool busy = s.busy_ns - p->busy_ns > IDLE_CHECK_NS / 20; /* more than 5 % of the time */
        if (p->was_busy && !busy)
            node_allocator_purge();
        p->next_idle_check = env_now(p->env) + IDLE_CHECK_NS;
        p->busy_ns = s.busy_ns;
        p->was_busy = busy;
    }
    bool is_urgent = !p->is_short_of_memory && bytes + burst / 4 > limit;
    env_timer_start(p->env, &p->idle_timer, MEMORY_CHECK_NS / (is_urgent ? 5 : 1));
}

static struct node_options make_options(struct process *p)
{
    unsigned stores = p->config->machine.stores, cores = node_cgroup_available(p->env).cores;
    return (struct node_options){ .env = p->env,
                                  .log = p->log,
                                  .log_lines_dropped = &p->lines.dropped,
                                  .engine = &engine_rocks,
                                  .config = p->config,
                                  .version = FLOTILLA_VERSION,
                                  .commit = p->commit,
                                  .migrates = p->migrates,
                                  .descriptors = p->descriptors,
                                  .tls = p->tls,
                                  .cores = (cores + stores - 1) / stores,
                                  .numeric = world_numeric_address,
                                  .resident_bytes = node_allocator_resident_bytes,
                                  .stopped = on_stopped,
                                  .user = p };
}

/* ---- systemd ------------------------------------------------------------------------------ */

/* The watchdog runs only with the loop: a node that is opened again after a recovery may take long. */
static void set_watchdog(const struct process *p, bool runs)
{
    char message[48];
    snprintf(message, sizeof message, "WATCHDOG_USEC=%llu",
             runs ? (unsigned long long)p->watchdog_us : 0);
    if (p->watchdog_us != 0)
        node_service_notify(message, MSG_DONTWAIT);
    if (!runs && p->config->member.turns != NULL)
        *p->config->member.turns = 0;
}

static void each_second(struct env_timer *timer)
{
    struct process *p = container_of(timer, struct process, second_timer);
    bool is_sooner = p->watchdog_us != 0 && p->watchdog_us < 4 * SECOND / 1000;
    if (p->watchdog_us != 0)
        node_service_notify("WATCHDOG=1", MSG_DONTWAIT);
    if (p->config->member.turns != NULL)
        ++*p->config->member.turns;
    log_dropped_lines(p);
    env_timer_start(p->env, timer, is_sooner ? p->watchdog_us * 1000 / 4 : SECOND);
}

/* `systemctl start` and the upgrade of the package wait for this. */
static void print_ready(const struct process *p, FILE *ready)
{
    const char *console = node_console_listen_address(p->node),
               *http = node_http_listen_address(p->node),
               *redis = node_redis_listen_address(p->node);
    node_service_print(ready, "ready: listening on %s, console %s%s%s%s, http %s%s\n",
                       node_address(p->node), console[0] != 0 ? "at " : "off", console,
                       redis[0] != 0 ? ", redis on " : "", redis, http[0] != 0 ? "on " : "off",
                       http);
    node_service_notify("READY=1", /* flags */ 0);
}

/* ---- Certificates -------------------------------------------------------------------------- */

static err_t copy_path(char out[CONFIG_PATH_MAX], const char *path, struct err *e)
{
    int len = snprintf(out, CONFIG_PATH_MAX, "%s", path);
    return len < CONFIG_PATH_MAX
               ? ERR_OK
               : err_set(e, ERR_INVALID_ARGUMENT, "data_dir is too long for \"%s\"", path);
}

/* Uses the certificates in the data directory, unless the config names others. */
static err_t use_own_certificates(struct process *p, struct err *e)
{
    struct config *c = &p->own;
    struct tls_directory d;
    bool found = false;
    tls_directory_paths(c->data_dir, &d);
    if (config_has_tls(c)) {
        /* `flotilla config show` prints the paths of these certificates, so a config may name them too. */
        p->renews_certificates = strcmp(c->tls.ca_file, d.authority) == 0 &&
                                 strcmp(c->tls.cert_file, d.node) == 0 &&
                                 strcmp(c->tls.key_file, d.node) == 0;
        return ERR_OK;
    }
    err_t rc = tls_directory_has_authority(p->env, &d, &found, e);
    if (rc != ERR_OK || !found)
        return rc;
    p->renews_certificates = true;
    rc = copy_path(c->tls.ca_file, d.authority, e);
    if (rc == ERR_OK)
        rc = copy_path(c->tls.cert_file, d.node, e);
    return rc == ERR_OK ? copy_path(c->tls.key_file, d.node, e) : rc;
}

/* Gets the address under which other nodes know this one, as advertise() in node.c does. It is the name in the
 * certificate, and an administrator revokes the certificate by this name. */
static void get_certificate_name(const struct config *c, char ret[WORLD_ADDRESS_MAX])
{
    const char *address = config_advertised_address(c);
    if (address == NULL)
        address = c->address;
    struct err ignored = { 0 };
    if (!config_is_any_address(address) || world_numeric_address(address, ret, &ignored) != ERR_OK)
        snprintf(ret, WORLD_ADDRESS_MAX, "%s", address);
}

/* Opens TLS, unless the node runs without encryption. A node that joins with a token has no certificate yet. */
static err_t open_tls(struct process *p, struct err *e)
{
    const struct config *c = p->config;
    err_t rc = p->token != NULL ? node_init_check(p->env, c->data_dir, e) : ERR_OK;
    if (rc == ERR_OK && p->initialises && p->token == NULL)
        rc = node_empty_copy_authority(p->env, c, e);
    if (rc == ERR_OK)
        rc = use_own_certificates(p, e);
    if (rc != ERR_OK || (!config_has_tls(c) && p->token == NULL))
        return rc;
    if (config_has_tls(c) && p->token != NULL)
        return err_set(e, ERR_INVALID_ARGUMENT,
                       "this node has certificates already: join without a token, or remove the "
                       "tls options from its config and tls/ from its data directory");
    char revoked_copy[CONFIG_PATH_MAX + 16], name[WORLD_ADDRESS_MAX];
    snprintf(revoked_copy, sizeof revoked_copy, "%s/REVOKED", c->data_dir);
    get_certificate_name(c, name);
    struct tls_config config = {
        .certificate = c->tls.cert_file,
        .key = c->tls.key_file,
        .authority = c->tls.ca_file,
        .node_names = c->tls.node_names,
        .allow_plain = c->allow_remote && p->token == NULL, /* tokens are only sent encrypted */
        .data_dir = p->renews_certificates ? c->data_dir : NULL,
        .address = name,
        .fingerprint = p->token != NULL ? p->token->fingerprint : NULL,
        .crl_path = c->tls.crl_file,
        .crl_copy_path = revoked_copy,
    };
    rc = tls_open(p->env, p->log, &config, &p->tls, e);
    if (rc != ERR_OK)
        /* With this code the process exits with NODE_EXIT_FAILED, and a service manager restarts it. That may help:
         * another program may write the certificate files later, or may have replaced only some of them so far. */
        e->code = ERR_UNAVAILABLE;
    return rc;
}

/* Refuses a certificate that other nodes would not accept. A store whose config names no others gets a warning instead,
 * unless the certificate is of no use at all: it may have only clients, and those on its machine need no TLS. */
static err_t check_certificate(const struct process *p, struct err *e)
{
    const struct config *c = p->config;
    bool is_alone = !config_is_gateway(c) && c->cluster.join[0] == 0 && c->cluster.count < 2;
    err_t rc = tls_check_own(p->tls, e);
    if (rc == ERR_OK || rc == ERR_INVALID_ARGUMENT || !is_alone)
        return rc;
    logger_warn(p->log, "other nodes refuse this node's certificate, and clients may",
                logger_err(e));
    *e = (struct err){ 0 };
    return ERR_OK;
}

/* Checks that the node encrypts its connections if other machines can reach it. With allow_remote, only logs a
 * warning. Also refuses a certificate that cannot serve as this node's. */
static err_t check_encryption(const struct process *p, struct err *e)
{
    const struct config *c = p->config;
    if (config_warning(c) != NULL)
        logger_warn(p->log, "the config is not secure", logger_text("reason", config_warning(c)));
    if (p->renews_certificates && tls_expiry(p->tls).at < (int64_t)(env_wall(p->env) / 1000000000))
        return err_set(
            e, ERR_UNAVAILABLE, /* a restart helps if the clock of the machine was wrong */
            "this node's certificate has expired, and it has no key of the authority to "
            "make another one. First check the clock of this machine. A gateway: remove \"%s\", and "
            "run flotilla init with a new token. A store: copy tls/ca.key from another store",
            c->data_dir);
    err_t rc = p->tls != NULL ? check_certificate(p, e) : ERR_OK;
    if (rc != ERR_OK)
        return rc;
    if (p->tls != NULL && tls_is_of_gateway(p->tls) && !config_is_gateway(c))
        return err_set(e, ERR_INVALID_ARGUMENT,
                       "role is \"store\", but this node has a gateway certificate: %s",
                       p->renews_certificates
                           ? "set another data_dir, and run flotilla init with a new token"
                           : "set tls.cert_file to a certificate made with flotilla cert node");
    return !config_needs_certificates(c)
               ? ERR_OK
               : err_set(e, ERR_INVALID_ARGUMENT,
                         "address \"%s\" can be reached from other machines, and \"%s\" has no "
                         "certificates to encrypt connections. Make them with flotilla cert "
                         "authority %s/tls, and copy that directory to the other stores if there "
                         "are any; or use 127.0.0.1; or set allow_remote = true if the network is "
                         "trusted",
                         c->address, c->data_dir, c->data_dir);
}

/* ---- Serving ------------------------------------------------------------------------------- */

static void warn_about_memory_limit(const struct process *p)
{
    uint64_t machine_bytes = node_cgroup_available(p->env).memory_bytes;
    uint64_t memory_bytes = p->config->memory_bytes * p->config->machine.stores;
    if (memory_bytes > machine_bytes)
        logger_warn(
            p->log, "memory_bytes is more than this machine has: the OOM killer may kill the node",
            logger_u64("memory_bytes", memory_bytes), logger_u64("machine_bytes", machine_bytes));
}

/* Huge pages that are used only in part cost about 25 MiB, for which a small node has no room. Where a page
 * has 64 KiB instead of 4, a huge one has 512 MiB instead of 2, so there they are never used. */
static void choose_page_size(const struct config *c)
{
    if (c->memory_bytes <= 256 << 20 || getpagesize() > 4 << 10)
        (void)prctl(PR_SET_THP_DISABLE, 1L, 0L, 0L, 0L);
}

/* After a crash, stamps continue from a bound that was saved ahead of the clock (base/hlc.h). They would make keys
 * expire early on all stores, so the event loop starts only when the clock has caught up. */
static void wait_for_stamps(const struct process *p)
{
    uint64_t stamp_ms = hlc_physical(region_hlc(node_regions(p->node))),
             wall_ms = env_wall(p->env) / MS;
    uint64_t window_ms = p->config->hlc.window_ms, offset_ms = p->config->hlc.max_offset_ms;
    uint64_t max_ms =
        window_ms < offset_ms ? window_ms : offset_ms; /* the clock may have been set back */
    if (stamp_ms <= wall_ms)
        return;
    uint64_t ns = ((stamp_ms - wall_ms < max_ms ? stamp_ms - wall_ms : max_ms) + 1) * MS;
    struct timespec left = { .tv_sec = (time_t)(ns / SECOND), .tv_nsec = (long)(ns % SECOND) };
    while (nanosleep(&left, &left) != 0 && errno == EINTR)
        continue;
}

/* Replaces the port 0 of an address by the one that it got, so that clients find a node that starts again. */
static void keep_port(char *address, size_t size, const char *bound)
{
    char *port = strrchr(address, ':');
    if (port != NULL && strcmp(port, ":0") == 0 && (bound = strrchr(bound, ':')) != NULL)
        snprintf(port, size - (size_t)(port - address), "%s", bound);
}

static void stop_loop(void *env)
{
    env_stop(env);
}

/* After a read error: asks the other stores for evidence, and returns START_AGAIN. */
static int inquire(struct process *p, const struct node_options *o)
{
    struct node_inquiry *q = node_inquiry_begin(o, stop_loop, p->env);
    world_run(p->world);
    node_inquiry_free(q);
    return START_AGAIN;
}

/* Opens the node, serves until it stops, and closes it. Returns the exit code, or START_AGAIN. */
static int run(struct process *p, FILE *ready)
{
    struct err e = { 0 };
    warn_about_memory_limit(p);
    choose_page_size(p->config);
    if (check_encryption(p, &e) != ERR_OK)
        return fail(p, e.code == ERR_UNAVAILABLE ? NODE_EXIT_FAILED : NODE_EXIT_USAGE, &e);
    migrate_make_private(p->config->data_dir);
    if (p->migrates)
        logger_info(p->log, "migrating the store: earlier releases will not open it any more");
    enum node_exit code = NODE_EXIT_FAILED;
    struct node_options o = make_options(p);
    /* Installed before node_open(): a SIGHUP that arrives while the node opens is handled afterwards. It must not be
     * lost, because it may mean that the log file was renamed. */
    err_t rc = world_on_signal(p->world, SIGHUP, on_reload, p, &e);
    if (rc != ERR_OK)
        return fail(p, code, &e);
    /* A first start gives up after a few attempts, because somebody waits for it. */
    for (unsigned attempt = 1;; attempt++) {
        rc = node_open(&o, &p->node, &code, &e);
        if (p->is_restart ? rc != ERR_UNAVAILABLE && rc != ERR_IO && !err_is_shortage(rc)
                          : rc != ERR_UNAVAILABLE || attempt == 4)
            break;
        logger_error(p->log, "the store does not open: retrying", logger_err(&e));
        inquire(p, &o);
    }
    if (rc != ERR_OK)
        return fail(p, code, &e);
    wait_for_stamps(p);
    if ((rc = world_on_signal(p->world, SIGTERM, on_stop, p, &e)) != ERR_OK ||
        (rc = world_on_signal(p->world, SIGINT, on_stop, p, &e)) != ERR_OK) {
        node_close(p->node);
        p->node = NULL;
        return fail(p, NODE_EXIT_FAILED, &e);
    }
    print_ready(p, ready);
    p->idle_timer.fire = return_memory;
    env_timer_start(p->env, &p->idle_timer, MEMORY_CHECK_NS);
    p->watchdog_us = node_service_watchdog_us();
    set_watchdog(p, /* runs */ true);
    p->second_timer.fire = each_second;
    each_second(&p->second_timer);
    world_run(p->world);
    set_watchdog(p, /* runs */ false);
    env_timer_stop(p->env, &p->second_timer);
    env_timer_stop(p->env, &p->idle_timer);
    bool starts_again = node_starts_again(p->node) ||
                        region_stats(p->node->regions)->storage.engine.may_reopen,
         is_in_doubt = storage_is_in_doubt(node_storage(p->node), NULL),
         is_damaged = storage_has_met_damage(node_storage(p->node));
    keep_port(p->again->address, sizeof p->again->address, node_address(p->node));
    keep_port(p->again->http.address, sizeof p->again->http.address,
              node_http_listen_address(p->node));
    keep_port(p->again->redis.address, sizeof p->again->redis.address,
              node_redis_listen_address(p->node));
    if (node_close(p->node) != ERR_OK)
        p->code = NODE_EXIT_WRITE_ERROR;
    p->node = NULL;
    log_dropped_lines(p);
    logger_info(p->log, "stopped", logger_u64("exit_code", p->code));
    if (is_damaged && p->code != NODE_EXIT_STORE)
        return START_AGAIN;
    if (is_in_doubt && p->code == NODE_EXIT_WRITE_ERROR && !p->must_end)
        return inquire(p, &o);
    return starts_again && p->code == NODE_EXIT_CLEAN ? START_AGAIN : (int)p->code;
}

/* If root has run the store last, as earlier versions allowed, it may go on: each start replaces db/CURRENT. */
err_t node_main_check_owner(const struct config *c, struct err *e)
{
    char path[CONFIG_PATH_MAX + 16], user[64];
    struct stat ident, current;
    snprintf(path, sizeof path, "%s/db/CURRENT", c->data_dir);
    if (stat(path, &current) == 0 && current.st_uid == 0)
        return ERR_OK;
    snprintf(path, sizeof path, "%s/IDENT", c->data_dir);
    if (geteuid() != 0 || stat(path, &ident) != 0 || ident.st_uid == 0)
        return ERR_OK;
    const struct passwd *owner = getpwuid(ident.st_uid);
    if (owner != NULL)
        snprintf(user, sizeof user, "%s", owner->pw_name);
    else
        snprintf(user, sizeof user, "'#%u'", (unsigned)ident.st_uid);
    return err_set(e, ERR_PERMISSION_DENIED,
                   "the store in \"%s\" belongs to the user %s, who could not start it after root "
                   "has: use sudo -u %s flotilla ..., or give it to root with chown -R",
                   c->data_dir, user, user);
}

/* Refuses data that is too old, before anything in its directory changes. With init.if_safe, a start calls
 * node_init_main() first. */
static err_t check_data(struct process *p, struct err *e)
{
    const struct config *c = p->config;
    struct migrate_start start = { c->data_dir, config_is_gateway(c), c->migrate };
    return p->is_restart || (p->initialises && !c->init.if_safe)
               ? ERR_OK
               : migrate_decide(p->env, &start, &p->migrates, e);
}

/* Opens the env, the log and TLS, calls `body`, and closes all but the log. Returns the exit code. */
static int run_in_world(struct process *p, int (*body)(struct process *p, FILE *out), FILE *out)
{
    const struct config *config = p->config;
    struct err e = { 0 };
    struct tls_token token;
    if (config_check(config, &e) != ERR_OK || node_main_check_owner(config, &e) != ERR_OK ||
        (config->join_token[0] != 0 && tls_token_read(config->join_token, &token, &e) != ERR_OK))
        return fail(p, NODE_EXIT_USAGE, &e);
    err_t rc = digest_init();
    if (rc != ERR_OK) {
        err_set(&e, rc,
                "libsodium could not be initialised: the kernel provides no random numbers");
        return fail(p, NODE_EXIT_FAILED, &e);
    }
    if (world_open(&p->world, &e) != ERR_OK)
        return fail(p, NODE_EXIT_FAILED, &e);
    p->env = world_env(p->world);
    if ((rc = check_data(p, &e)) != ERR_OK) {
        world_close(p->world);
        return fail(p, err_is_shortage(rc) ? NODE_EXIT_FAILED : NODE_EXIT_STORE, &e);
    }
    p->token = config->join_token[0] != 0 ? &token : NULL;
    bool opened = log_start(p, &e) == ERR_OK && open_tls(p, &e) == ERR_OK;
    int code = opened ? body(p, out)
                      : fail(p,
                             err_is_shortage(e.code) || e.code == ERR_UNAVAILABLE ? NODE_EXIT_FAILED
                                                                                  : NODE_EXIT_USAGE,
                             &e);
    p->token = NULL;
    tls_close(p->tls);
    world_close(p->world);
    return code;
}

/* Calls `body` as a process with this config. Returns the exit code. */
static int with_world(const struct config *config, struct config *again, const char *commit,
                      int (*body)(struct process *p, FILE *out), FILE *out)
{
    struct process p = { .own = *config,
                         .again = again,
                         .is_restart = config == again,
                         .commit = commit,
                         .initialises = body != run,
                         .descriptors = node_service_raise_descriptor_limit(),
                         .lines.output = { -1, -1 },
                         .code = NODE_EXIT_FAILED };
    p.config = &p.own;
    /* Other users of the machine must not read RocksDB's files, which contain keys and the hashes of passwords. The
     * mode of the directory db/ is not enough protection: db/ can be a separate volume that is open to all users. */
    p.umask = umask(077);
    int code = run_in_world(&p, body, out);
    /* A recovery (recover_commands.h) or damage wants the node to be reopened, but a signal has requested the end of
     * the process. The next start does that work. */
    if (code == START_AGAIN && p.must_end)
        code = NODE_EXIT_CLEAN;
    logger_free(p.log);
    output_close(&p.lines.output, NODE_SERVICE_READER_MS);
    node_service_print_failure(&p.failure, p.config->data_dir);
    umask(p.umask);
    return code;
}

struct joining {
    struct node_join_init init;
    struct process *process;
    err_t rc;
};

/* The node has joined the cluster, or could not. */
static void join_ended(struct node_join_init *init, err_t rc)
{
    struct joining *j = container_of(init, struct joining, init);
    j->rc = rc;
    env_stop(j->process->env);
}

/* Creates the data directory of a node that joins a running cluster (`flotilla init` with cluster.join). Returns the
 * exit code. */
static int init_joining(struct process *p, FILE *out)
{
    struct joining j = {
        .init = { .options = make_options(p), .token = p->token, .done = join_ended }, .process = p
    };
    struct err e = { 0 };
    if (p->token == NULL && config_needs_certificates(p->config)) {
        err_set(&e, ERR_INVALID_ARGUMENT,
                "a node on another machine joins with a token: run flotilla cluster token on a "
                "store, and add --token here; or give all stores init.ca_dir. On a trusted network "
                "without encryption set allow_remote = true");
        return fail(p, NODE_EXIT_USAGE, &e);
    }
    node_init_join(&j.init);
    world_run(p->world);
    if (j.rc == ERR_PERMISSION_DENIED && p->tls != NULL && tls_refusal(p->tls)[0] != '\0')
        err_set(&j.init.error, j.rc, "could not join at \"%s\": %s", p->config->cluster.join,
                tls_refusal(p->tls));
    /* A further store of a machine joins at its start, when the cluster may have no majority yet. */
    if (j.rc != ERR_OK && p->config->member.joins && j.rc != ERR_UPGRADE_REQUIRED &&
        j.rc != ERR_ALREADY_EXISTS)
        return fail(p, NODE_EXIT_FAILED, &j.init.error);
    if (j.rc != ERR_OK)
        return fail(p, j.rc == ERR_INVALID_ARGUMENT ? NODE_EXIT_USAGE : NODE_EXIT_STORE,
                    &j.init.error);
    node_service_print(out, "created store %llu of the cluster in %s\n",
                       (unsigned long long)j.init.store_id, p->config->data_dir);
    return NODE_EXIT_CLEAN;
}

/* Makes the authority of a new cluster, if its connections must be encrypted and the config names no certificates. */
static err_t make_authority_if_needed(struct process *p, FILE *out, struct err *e)
{
    struct tls_directory d;
    tls_directory_paths(p->config->data_dir, &d);
    if (!config_needs_certificates(p->config))
        return ERR_OK;
    err_t rc = tls_directory_create(p->env, &d, e);
    if (rc == ERR_OK)
        fprintf(out,
                "other machines connect with TLS: the cluster's authority is in %s\n"
                "add a node: flotilla cluster token; add a user: flotilla cert user\n",
                d.path);
    return rc;
}

/* Refuses a config that lists several stores on different machines, unless it names certificates: `flotilla init` would
 * make a different authority on each machine. */
static err_t check_first_stores(const struct process *p, struct err *e)
{
    const struct config *c = p->config;
    if (c->cluster.count < 2 || !config_needs_certificates(c))
        return ERR_OK;
    return err_set(
        e, ERR_INVALID_ARGUMENT,
        "cluster.stores has several stores on other machines, and they need the same "
        "authority. Leave cluster.stores out, and let the others join the first one with "
        "flotilla cluster token; or set tls; or set allow_remote = true if the network "
        "is trusted");
}

/* Creates the data directory of a new cluster, or of a node that joins one. Returns the exit code. */
static int init(struct process *p, FILE *out)
{
    struct err e = { 0 };
    struct node_options o = make_options(p);
    if (p->tls != NULL && check_certificate(p, &e) != ERR_OK)
        return fail(p, NODE_EXIT_USAGE, &e);
    if (p->config->cluster.join[0] != 0)
        return init_joining(p, out);
    if (p->token != NULL) {
        err_set(&e, ERR_INVALID_ARGUMENT,
                "a token needs the cluster's address: add --join HOST:PORT");
        return fail(p, NODE_EXIT_USAGE, &e);
    }
    err_t rc = check_first_stores(p, &e);
    if (rc == ERR_OK)
        rc = node_init(&o, &e);
    if (rc != ERR_OK)
        return fail(p, rc == ERR_INVALID_ARGUMENT ? NODE_EXIT_USAGE : NODE_EXIT_STORE, &e);
    fprintf(out, "created a store in %s\n", p->config->data_dir);
    if (make_authority_if_needed(p, out, &e) != ERR_OK)
        return fail(p, NODE_EXIT_STORE, &e);
    return NODE_EXIT_CLEAN;
}

static void empty_decided(void *user, bool founds)
{
    struct process *p = user;
    p->founds = founds;
    env_stop(p->env);
}

/* Like init(), but keeps a store that exists, waits for the cluster without a limit, and founds it if that is safe. */
static int init_if_safe(struct process *p, FILE *out)
{
    const struct config *c = p->config;
    struct err e = { 0 };
    if (node_init_check(p->env, c->data_dir, NULL) != ERR_OK)
        return node_empty_check_store(p->env, c, &e) == ERR_OK ? NODE_EXIT_CLEAN
                                                               : fail(p, NODE_EXIT_USAGE, &e);
    if (node_empty_check_directory(p->env, c->data_dir, &e) != ERR_OK)
        return fail(p, NODE_EXIT_STORE, &e);
    if (p->tls != NULL && check_certificate(p, &e) != ERR_OK)
        return fail(p, NODE_EXIT_USAGE, &e);
    bool only_joins = p->token != NULL || c->init.token_file[0] != '\0' || config_is_gateway(c) ||
                      c->member.joins;
    for (p->founds = !only_joins && config_founding_is_alone(c); !p->founds;) {
        struct node_empty *empty = NULL;
        if (!only_joins && !config_needs_certificates(c)) {
            if (node_empty_open(p->env, p->log, c, empty_decided, p, &empty, &e) != ERR_OK)
                return fail(p, NODE_EXIT_ADDRESS, &e);
            world_run(p->world);
            node_empty_close(empty);
        }
        if (p->founds)
            break;
        int code = init(p, out);
        err_t rc = p->failure.code;
        if (rc != ERR_UNAVAILABLE && rc != ERR_NOT_LEADER && rc != ERR_DEADLINE_EXCEEDED &&
            rc != ERR_SERVER_IS_BUSY)
            return code;
        logger_warn(p->log, "this node could not join yet", logger_err(&p->failure));
        p->failure = (struct err){ 0 };
    }
    logger_info(p->log, "no node of cluster.join has a store: this one founds a cluster");
    if (node_init_make_directories(p->env, c->data_dir, &e) != ERR_OK ||
        node_founding_prepare(p->env, c, &e) != ERR_OK)
        return fail(p, NODE_EXIT_STORE, &e);
    p->own.cluster.join[0] = '\0';
    /* The authority comes first: after a kill between the two, a store without one would never start. */
    if (make_authority_if_needed(p, out, &e) != ERR_OK || use_own_certificates(p, &e) != ERR_OK)
        return fail(p, NODE_EXIT_STORE, &e);
    return init(p, out);
}

int node_init_main(const struct config *config, FILE *out)
{
    return with_world(config, /* again */ NULL, /* commit */ NULL,
                      config->init.if_safe ? init_if_safe : init, out);
}

/* Returns true if the data directory of a gateway is missing or was not initialised. `flotilla start` may create it,
 * because a gateway has no data that could be lost. */
static bool gateway_directory_is_missing(const struct config *config)
{
    char path[CONFIG_PATH_MAX + 16];
    snprintf(path, sizeof path, "%s/IDENT", config->data_dir);
    return access(path, F_OK) != 0 && errno == ENOENT;
}

int node_main(const struct config *config, const char *commit, FILE *ready)
{
    node_main_signals();
    int code = config_is_gateway(config) && gateway_directory_is_missing(config)
                   ? node_init_main(config, stderr)
                   : NODE_EXIT_CLEAN;
    if (code == NODE_EXIT_STORE && gateway_directory_is_missing(config))
        code = NODE_EXIT_FAILED;   /* the cluster was not found: a restart may find it */
    struct config again = *config; /* nobody has accepted what goes wrong later */
    again.accept_panic = again.accept_loss = false;
    if (code == NODE_EXIT_CLEAN)
        code = with_world(config, &again, commit, run, ready);
    while (code == START_AGAIN) {
        node_main_signals();
        code = with_world(&again, &again, commit, run, ready);
    }
    return code;
}
