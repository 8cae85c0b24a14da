#include "demo_nodes.h"

#include <arpa/inet.h>
#include <errno.h>
#include <fcntl.h>
#include <ftw.h>
#include <signal.h>
#include <netinet/in.h>
#include <stdlib.h>
#include <string.h>
#include <sys/prctl.h>
#include <sys/socket.h>
#include <sys/stat.h>
#include <sys/wait.h>
#include <time.h>
#include <unistd.h>

#include "base/value.h"
#include "text.h"

enum {
    READY_MS = 20000,    /* time limit for the start of a node */
    OUTPUT_SHOWN = 1500, /* bytes of a node's output that print_output() prints */
};

static void sleep_ms(const struct cluster *c, unsigned ms)
{
    struct timespec t = { ms / 1000, (long)(ms % 1000) * 1000000 };
    if (c->sleep_ms != NULL)
        c->sleep_ms(c->user, ms);
    else
        nanosleep(&t, NULL);
}

/* ---- Creating nodes ---- */

/* Finds `count` free ports. Each stays bound until all are found, so that no port is found twice. False: there are not
 * enough. */
static bool find_ports(unsigned *ports, unsigned count)
{
    int fds[2 * CLUSTER_NODES_MAX];
    unsigned n = 0;
    for (; n < count; n++) {
        struct sockaddr_in a = { .sin_family = AF_INET, .sin_addr.s_addr = htonl(INADDR_LOOPBACK) };
        socklen_t len = sizeof a;
        fds[n] = socket(AF_INET, SOCK_STREAM | SOCK_CLOEXEC, 0);
        if (fds[n] < 0 || bind(fds[n], (struct sockaddr *)&a, sizeof a) != 0 ||
            getsockname(fds[n], (struct sockaddr *)&a, &len) != 0) {
            if (fds[n] >= 0)
                close(fds[n]);
            break;
        }
        ports[n] = ntohs(a.sin_port);
    }
    bool found = n == count;
    while (n-- > 0)
        close(fds[n]);
    return found;
}

/* Writes the config file of node `i`. `join`: endpoints of the cluster that it will join; NULL: it
 * is one of the first nodes. */
static int write_config(struct cli *cli, const struct cluster *c, unsigned i, const char *join)
{
    char path[300];
    snprintf(path, sizeof path, "%s/%u.lua", c->dir, i + 1);
    FILE *f = fopen(path, "w");
    if (f == NULL)
        return cli_fail(cli, CLI_FAILED, "could not write %s: %s", path, strerror(errno));
    fprintf(
        f,
        "return {\n  data_dir = '%s/%u',\n  address = '127.0.0.1:%u',\n"
        "  http = { address = '127.0.0.1:%u', data_api = true },\n  log = { file = '%s/%u.log' },\n"
        "  memory_bytes = '256MiB',\n  storage = { segment_bytes = '16MiB' },\n  allow_faults = true,\n",
        c->dir, i + 1, c->nodes[i].port, c->nodes[i].http_port, c->dir, i + 1);
    if (join != NULL)
        fprintf(f, "  cluster = { join = '%s'", join);
    else
        fprintf(f, "  init = { store_id = %u, cluster_id = '%032x' },\n  cluster = { stores = {\n",
                i + 1, (unsigned)getpid());
    for (unsigned k = 0; join == NULL && k < c->count; k++)
        fprintf(f, "    { id = %u, address = '127.0.0.1:%u' },\n", k + 1, c->nodes[k].port);
    fprintf(
        f,
        "%s, labels = 'zone=%c' },\n"
        "  policy = { interval_ms = '1s', params = {\n"
        "    split = { max_bytes = 4 * 1024 * 1024, max_ops = 400, min_bytes = 65536, settle_ms = 5000 },\n"
        "    placement = { max_down_ms = 10000, weigh_ops = 200 }, pd = { cooldown_ms = 5000 },\n"
        "  } },\n}\n",
        join == NULL ? "  }" : "", 'a' + (int)(i % c->zones));
    return fclose(f) == 0 ? CLI_OK : cli_fail(cli, CLI_FAILED, "could not write %s", path);
}

/* Starts a process that runs "flotilla COMMAND" with the config of node `i`. Returns its process id, or -1. */
static pid_t spawn(const struct cluster *c, unsigned i, const char *command)
{
    char config[300], output[300];
    snprintf(config, sizeof config, "%s/%u.lua", c->dir, i + 1);
    snprintf(output, sizeof output, "%s/%u.out", c->dir, i + 1);
    pid_t parent = getpid(), pid = fork();
    if (pid != 0)
        return pid;
    setpgid(0, 0); /* own process group: Ctrl-C reaches only the parent, which stops the nodes */
    prctl(PR_SET_PDEATHSIG, SIGTERM); /* if the parent process is killed, the node stops too */
    if (getppid() != parent)
        _exit(127); /* the parent has exited already */
    int fd = open(output, O_WRONLY | O_CREAT | O_APPEND, 0600), null = open("/dev/null", O_RDONLY);
    if (fd < 0 || null < 0 || dup2(null, 0) < 0 || dup2(fd, 1) < 0 || dup2(fd, 2) < 0)
        _exit(127);
    /* FLOTILLA_DATA_DIR and the like are meant for another node, and would win over the config. */
    char **kept = environ;
    for (char **at = environ; *at != NULL; at++)
        if (strncmp(*at, "FLOTILLA_", 9) != 0)
            *kept++ = *at;
    *kept = NULL;
    execl(c->program, "flotilla", command, "--config", config, (char *)NULL);
    _exit(127);
}

/* Prints the beginning of what node `i` has written to its standard output and standard error. */
static void print_output(struct cli *cli, const struct cluster *c, unsigned i)
{
    char path[300], text[OUTPUT_SHOWN];
    snprintf(path, sizeof path, "%s/%u.out", c->dir, i + 1);
    FILE *f = fopen(path, "r");
    if (f == NULL)
        return;
    size_t n = fread(text, 1, OUTPUT_SHOWN, f);
    text_print(cli->err, bytes_from(text, n));
    fclose(f);
}

/* Makes the kernel reap child processes when they exit, so that this program need not call waitpid(). For a child
 * with much memory, waitpid() can take seconds. Meanwhile the demo could not send its load, and would show a pause that
 * the cluster did not cause. */
static void let_kernel_reap_children(void)
{
    struct sigaction no_zombies = { .sa_handler = SIG_DFL, .sa_flags = SA_NOCLDWAIT };
    sigaction(SIGCHLD, &no_zombies, NULL);
}

/* Returns true if a child process has exited. Children leave no zombies (let_kernel_reap_children()), so kill() with
 * signal 0 fails as soon as the child is gone. */
static bool has_exited(pid_t pid)
{
    return kill(pid, 0) != 0;
}

int cluster_make(struct cli *cli, struct cluster *c, unsigned count, unsigned zones,
                 const char *dir)
{
    unsigned ports[2 * CLUSTER_NODES_MAX];
    const char *tmp = getenv("TMPDIR");
    *c = (struct cluster){ .count = count, .zones = zones };
    ssize_t len = readlink("/proc/self/exe", c->program, sizeof c->program - 1);
    if (len <= 0)
        return cli_fail(cli, CLI_FAILED, "could not find this program: %s", strerror(errno));
    if (dir != NULL)
        snprintf(c->dir, sizeof c->dir, "%s", dir);
    else
        snprintf(c->dir, sizeof c->dir, "%s/flotilla-demo-XXXXXX", tmp != NULL ? tmp : "/tmp");
    if (dir != NULL ? mkdir(c->dir, 0700) != 0 : mkdtemp(c->dir) == NULL)
        return cli_fail(cli, CLI_FAILED, "could not make %s: %s", c->dir, strerror(errno));
    if (!find_ports(ports, 2 * count))
        return cli_fail(cli, CLI_FAILED, "no free ports on 127.0.0.1: %s", strerror(errno));
    for (unsigned i = 0; i < count; i++) {
        c->nodes[i].port = ports[2 * i];
        c->nodes[i].http_port = ports[2 * i + 1];
        c->nodes[i].store = i + 1;
    }
    for (unsigned i = 0; i < count; i++) {
        int status = 0, code = write_config(cli, c, i, /* join */ NULL);
        if (code != CLI_OK)
            return code;
        pid_t pid = spawn(c, i, "init");
        if (pid < 0 || waitpid(pid, &status, 0) != pid || status != 0) {
            print_output(cli, c, i);
            return cli_fail(cli, CLI_FAILED, "could not make the data directory of store %u",
                            i + 1);
        }
    }
    let_kernel_reap_children();
    return CLI_OK;
}

/* ---- Starting, stopping, running admin commands ---- */

/* Connects to node `i` only. NULL: it does not answer. The caller closes the handle. */
static struct flotilla *connect_to(const struct cluster *c, unsigned i)
{
    char endpoint[64];
    struct flotilla *db;
    snprintf(endpoint, sizeof endpoint, "127.0.0.1:%u", c->nodes[i].port);
    struct flotilla_options options = {
        .size = sizeof options, .endpoint = endpoint, .timeout_ms = 2000, .connect_ms = 1000
    };
    return flotilla_open(&options, &db, NULL) == FLOTILLA_OK ? db : NULL;
}

int cluster_start(struct cli *cli, struct cluster *c, unsigned i)
{
    struct cluster_node *node = &c->nodes[i];
    node->pid = spawn(c, i, "start");
    if (node->pid < 0) {
        node->pid = 0;
        return cli_fail(cli, CLI_FAILED, "could not start a process: %s", strerror(errno));
    }
    for (unsigned waited = 0; waited < READY_MS; waited += 20) {
        struct flotilla *db = connect_to(c, i);
        if (db != NULL) {
            flotilla_close(db);
            return CLI_OK;
        }
        if (has_exited(node->pid)) {
            node->pid = 0;
            break;
        }
        sleep_ms(c, 20);
    }
    print_output(cli, c, i);
    return cli_fail(cli, CLI_FAILED, "node %u did not start; its log is %s/%u.log", i + 1, c->dir,
                    i + 1);
}

void cluster_end(struct cluster *c, unsigned i, int signum)
{
    struct cluster_node *node = &c->nodes[i];
    if (node->pid == 0)
        return;
    kill(node->pid, signum);
    for (unsigned waited = 0; !has_exited(node->pid); waited += 10) {
        if (waited == 10000)
            kill(node->pid, SIGKILL); /* the node has not stopped in 10 s */
        sleep_ms(c, 10);
    }
    node->pid = 0;
}

/* Runs an admin command on node `i`. `arguments`: JSON; NULL: none. The caller frees the result;
 * NULL: no answer. */
static struct value *run_verb(const struct cluster *c, unsigned i, const char *verb,
                              const char *arguments)
{
    struct flotilla *db = c->nodes[i].pid != 0 ? connect_to(c, i) : NULL;
    struct value *answer = NULL;
    struct err e = { 0 };
    char *text = NULL;
    if (db != NULL && flotilla_admin(db, verb, arguments, &text, NULL) == FLOTILLA_OK)
        (void)!value_from_json(BYTES(text), &answer, &e);
    flotilla_free(text);
    flotilla_close(db);
    return answer;
}

/* Returns the index of the first node that reaches the PD leader: only such a node answers the verb plan.last. Returns
 * 0 if there is no such node, or no network partition. */
static unsigned find_node_reaching_pd(const struct cluster *c)
{
    for (unsigned i = 0; i < c->count && cluster_is_partitioned(c); i++) {
        struct value *answer = run_verb(c, i, "plan.last", NULL);
        value_free(answer);
        if (answer != NULL)
            return i;
    }
    return 0;
}

void cluster_endpoints(const struct cluster *c, char *out, size_t size)
{
    size_t at = 0;
    unsigned first = find_node_reaching_pd(c);
    out[0] = 0;
    for (unsigned i = 0; i < c->count && at < size; i++)
        at += (size_t)snprintf(out + at, size - at, "%s127.0.0.1:%u", i > 0 ? "," : "",
                               c->nodes[(first + i) % c->count].port);
}

static bool leads_regions(const struct cluster *c, unsigned i)
{
    struct value *status = run_verb(c, i, "status", NULL);
    bool ret = value_get_number(status, "leads", 0) > 0;
    value_free(status);
    return ret;
}

int cluster_find(const struct cluster *c, uint64_t store)
{
    for (unsigned i = 0; i < c->count; i++)
        if (c->nodes[i].store == store)
            return (int)i;
    return -1;
}

int cluster_add(struct cli *cli, struct cluster *c)
{
    unsigned i = c->count, ports[2];
    char join[256];
    if (i == CLUSTER_NODES_MAX)
        return cli_fail(cli, CLI_FAILED, "the demo supports at most %u stores", i);
    if (!find_ports(ports, 2))
        return cli_fail(cli, CLI_FAILED, "no free ports on 127.0.0.1: %s", strerror(errno));
    cluster_endpoints(c, join, sizeof join);
    c->nodes[i] = (struct cluster_node){ .port = ports[0], .http_port = ports[1] };
    int code = write_config(cli, c, i, join);
    pid_t pid = code == CLI_OK ? spawn(c, i, "init") : -1;
    while (pid > 0 && !has_exited(pid)) /* no timeout: `init` itself gives up after 30 s */
        sleep_ms(c, 20);
    if (code == CLI_OK)
        code = cluster_start(cli, c, i); /* fails if `init` has not created the directory */
    if (code != CLI_OK) {
        cluster_end(c, i, SIGKILL); /* the process may be running without being ready */
        return code;
    }
    struct value *status = run_verb(c, i, "status", NULL);
    c->nodes[i].store = value_get_u64(status, "node_id", 0);
    value_free(status);
    c->count++;
    return CLI_OK;
}

bool cluster_is_whole(const struct cluster *c, double *regions)
{
    bool ok = false;
    for (unsigned i = 0; i < c->count && !ok; i++) {
        struct value *check = run_verb(c, i, "region.check", NULL);
        const struct value *v = value_get(check, "ok");
        ok = v != NULL && v->kind == VALUE_BOOL && v->boolean;
        *regions = value_get_number(check, "regions", 0);
        value_free(check);
    }
    return ok;
}

bool cluster_is_partitioned(const struct cluster *c)
{
    for (unsigned i = 1; i < c->count; i++)
        if (c->nodes[i].side != c->nodes[0].side)
            return true;
    return false;
}

void cluster_partition(struct cli *cli, const struct cluster *c)
{
    for (unsigned i = 0; i < c->count; i++) {
        char unreachable[160] = "", arguments[192];
        size_t at = 0;
        for (unsigned k = 0; k < c->count; k++)
            if (c->nodes[k].side != c->nodes[i].side)
                at += (size_t)snprintf(unreachable + at, sizeof unreachable - at, "%s%llu",
                                       at > 0 ? "," : "", (unsigned long long)c->nodes[k].store);
        snprintf(arguments, sizeof arguments, "{\"stores\":\"%s\"}", unreachable);
        struct value *answer = c->nodes[i].pid != 0 ? run_verb(c, i, "net.cut", arguments) : NULL;
        if (c->nodes[i].pid != 0 && answer == NULL)
            fprintf(cli->out, "store %llu does not answer: its connections stay as they are\n",
                    (unsigned long long)c->nodes[i].store);
        value_free(answer);
    }
}

int cluster_wait_for_any_leader(const struct cluster *c, unsigned ms)
{
    for (unsigned waited = 0; waited <= ms; waited += 50) {
        for (unsigned i = 0; i < c->count; i++)
            if (leads_regions(c, i))
                return (int)i;
        sleep_ms(c, 50);
    }
    return -1;
}

/* ---- Removing the cluster ---- */

/* Called by nftw() for each file and folder of the cluster: removes it. */
static int remove_one(const char *path, const struct stat *s, int kind, struct FTW *at)
{
    (void)s, (void)kind, (void)at;
    return remove(path);
}

void cluster_finish(struct cluster *c, bool keep)
{
    for (unsigned i = 0; i < c->count; i++)
        cluster_end(c, i, SIGTERM);
    if (!keep && c->dir[0] != 0)
        nftw(c->dir, remove_one, /* max open fds */ 16, FTW_DEPTH | FTW_PHYS);
}
