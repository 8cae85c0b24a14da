#include "demo_console.h"

#include <ctype.h>
#include <signal.h>
#include <stdlib.h>
#include <string.h>

#include "demo_traffic.h"

enum { WORDS_MAX = 16, LINE_MAX_BYTES = 1024 };

static const char help[] =
    "  kill N     kill -9 of store N          stop N     stop it cleanly\n"
    "  start N    start it again              add        one more joins\n"
    "  pause N    suspend its process         resume N   resume it\n"
    "  partition 1,2 | 3,4,5                  these sides cannot reach each other, until you type: heal\n"
    "  load zipf  continuous reads and writes with hot keys; load uniform: without hot keys\n"
    "  load       show load statistics        load off   end it\n"
    "  load S     write for S seconds, then look for every write; quit: end the cluster\n"
    "and every command of flotilla: store list, region list, policy decisions, kv get KEY, help\n";

struct prompt {
    struct cli *cli;
    struct cluster *cluster;
    struct load *load;
    struct traffic *traffic;
};

/* ---- Commands of flotilla ---- */

static int split_words(char *line, char *words[WORDS_MAX])
{
    int n = 0;
    char *rest = line;
    for (char *word; n < WORDS_MAX && (word = strtok_r(rest, " \t\n", &rest)) != NULL;)
        words[n++] = word;
    return n;
}

int demo_command(struct cli *cli, const struct cluster *c, const char *line)
{
    char text[LINE_MAX_BYTES], endpoints[256], program[] = "flotilla",
                                               *words[WORDS_MAX + 1] = { program };
    struct cli sub = { .in = cli->in,
                       .out = cli->out,
                       .err = cli->err,
                       .catch_interrupts = cli->catch_interrupts,
                       .commit = cli->commit };
    snprintf(text, sizeof text, "%s", line);
    cluster_endpoints(c, endpoints, sizeof endpoints);
    setenv("FLOTILLA_ENDPOINT", endpoints, 1);
    unsetenv("FLOTILLA_CERTS"); /* the demo does not encrypt */
    int n = split_words(text, words + 1);
    int code = cli_main(&sub, n + 1, words);
    fflush(cli->out);
    return code;
}

/* ---- Load ---- */

/* Runs the command `load SECONDS`: writes for that long, then checks that no acknowledged write was lost. */
static void write_and_verify(struct cli *cli, struct load *load, unsigned seconds)
{
    load_begin(load);
    (void)load_run(load, seconds, cli->out);
    load_end(load);
    if (load_verify(load))
        fprintf(cli->out, "%llu keys looked for: %llu are missing, %llu wrong\n",
                (unsigned long long)load->verified, (unsigned long long)load->missing,
                (unsigned long long)load->wrong);
}

/* Runs the command `load`. `how`: the words after it, such as "zipf". */
static void run_load_command(struct prompt *p, const char *how)
{
    unsigned seconds;
    bool zipf = strcmp(how, "zipf") == 0;
    if (zipf || strcmp(how, "uniform") == 0) {
        (void)!traffic_start(p->traffic, p->cli, p->cluster, zipf);
    } else if (how[0] == '\0') {
        traffic_report(p->traffic, p->cli->out);
    } else if (strcmp(how, "off") == 0) {
        traffic_report(p->traffic, p->cli->out);
        traffic_stop(p->traffic);
    } else if (sscanf(how, "%u", &seconds) == 1) {
        write_and_verify(p->cli, p->load, seconds);
    } else {
        fputs("load zipf, load uniform, load off, load, or load SECONDS\n", p->cli->out);
    }
}

/* ---- Nodes and the network between them ---- */

static void add_node(struct cli *cli, struct cluster *c)
{
    if (cluster_add(cli, c) != CLI_OK)
        return;
    fprintf(cli->out, "store %llu has joined: it gets its share now, see store list\n",
            (unsigned long long)c->nodes[c->count - 1].store);
    /* During a network partition the new node is on side 0: cut it off from the nodes on other sides. */
    if (cluster_is_partitioned(c))
        cluster_partition(cli, c);
}

/* Runs the command `kill`, `stop`, `pause`, `resume` or `start` on a store. False: `command` is none of these, or there
 * is no such store. */
static bool run_on_store(struct cli *cli, struct cluster *c, const char *command, unsigned store)
{
    int at = cluster_find(c, store);
    if (at < 0)
        return false;
    struct cluster_node *node = &c->nodes[at];
    static const struct {
        const char *word;
        int signum;
        bool ends_process;
    } actions[] = { { "kill", SIGKILL, true },
                    { "stop", SIGTERM, true },
                    { "pause", SIGSTOP, false },
                    { "resume", SIGCONT, false } };
    if (strcmp(command, "start") == 0) {
        if (node->pid != 0)
            fprintf(cli->out, "store %u runs\n", store);
        else if (cluster_start(cli, c, (unsigned)at) == CLI_OK && cluster_is_partitioned(c))
            cluster_partition(cli, c); /* the new process does not know of the partition */
        return true;
    }
    for (size_t i = 0; i < sizeof actions / sizeof *actions; i++) {
        if (strcmp(command, actions[i].word) != 0)
            continue;
        if (node->pid == 0)
            fprintf(cli->out, "store %u does not run\n", store);
        else if (actions[i].ends_process)
            cluster_end(c, (unsigned)at, actions[i].signum);
        else
            kill(node->pid, actions[i].signum);
        return true;
    }
    return false;
}

/* Parses the sides of a network partition and sets them in `c`: in "1,2 | 3" stores 1 and 2 are on side 1, and store 3
 * is on side 2. Stores that are not named are on side 0. False: the text is malformed, or all stores would be on one
 * side; nothing was changed. */
static bool set_sides(const char *text, struct cluster *c)
{
    unsigned side = 1, sides[CLUSTER_NODES_MAX] = { 0 };
    bool has_two_sides = false;
    while (*text != '\0') {
        char *number_end = NULL; /* end of the store id at `text`; NULL: no id begins there */
        int node =
            isdigit((unsigned char)*text) ? cluster_find(c, strtoul(text, &number_end, 10)) : -1;
        if (number_end != NULL && (node < 0 || sides[node] != 0))
            return false; /* no such store, or it is named twice */
        if (number_end == NULL && strchr("|, \t\n", *text) == NULL)
            return false;
        if (number_end != NULL)
            sides[node] = side;
        side += *text == '|';
        text = number_end != NULL ? number_end : text + 1;
    }
    for (unsigned i = 1; i < c->count; i++)
        has_two_sides = has_two_sides || sides[i] != sides[0];
    for (unsigned i = 0; has_two_sides && i < c->count; i++)
        c->nodes[i].side = sides[i];
    return has_two_sides;
}

static void run_partition_command(struct cli *cli, struct cluster *c, const char *sides)
{
    if (!set_sides(sides, c)) {
        fprintf(cli->out,
                "usage: partition 1,2 | 3 (at least two sides, each of the %u stores at most once; "
                "unlisted stores form another side)\n",
                c->count);
        return;
    }
    cluster_partition(cli, c);
    fputs(
        "a region stays available on the side with its majority; clients still reach all stores\n",
        cli->out);
}

/* Ends the network partition. */
static void heal(struct cli *cli, struct cluster *c)
{
    for (unsigned i = 0; i < c->count; i++)
        c->nodes[i].side = 0;
    cluster_partition(cli, c);
}

/* ---- The prompt ---- */

static void run_line(struct prompt *p, const char *line)
{
    char word[16] = "", rest[LINE_MAX_BYTES] = "";
    struct cli *cli = p->cli;
    struct cluster *c = p->cluster;
    unsigned store = 0;
    int n = sscanf(line, "%15s %1000[^\n]", word, rest);
    if (n < 1)
        return;
    if (strcmp(word, "load") == 0)
        run_load_command(p, rest);
    else if (strcmp(word, "partition") == 0)
        run_partition_command(cli, c, rest);
    else if (strcmp(word, "heal") == 0)
        heal(cli, c);
    else if (strcmp(word, "add") == 0)
        add_node(cli, c);
    else if (sscanf(rest, "%u", &store) == 1 && run_on_store(cli, c, word, store))
        return;
    else if (strcmp(word, "?") == 0 || strcmp(word, ":help") == 0)
        fputs(help, cli->out);
    else
        (void)!demo_command(cli, c, line);
}

void demo_console(struct cli *cli, struct cluster *c, struct load *load)
{
    char line[LINE_MAX_BYTES];
    struct prompt p = { cli, c, load, traffic_new() };
    fputs(help, cli->out);
    while (!*load->interrupted) {
        fputs("demo> ", cli->out);
        fflush(cli->out);
        if (fgets(line, sizeof line, cli->in) == NULL || strcmp(line, "quit\n") == 0)
            break;
        run_line(&p, line);
    }
    traffic_free(p.traffic);
}
