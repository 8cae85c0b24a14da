/* flotilla init, join and start: create and run a node, from its config. */
#include <errno.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/wait.h>
#include <unistd.h>

#include "config/machine.h"
#include "config_file.h"
#include "fork_tied.h"
#include "local_node.h"
#include "node/machine.h"

#define DEFAULT_PORT ":7700"

static bool is_start(const struct cli *cli)
{
    return strcmp(cli->command->name, "start") == 0;
}

static bool names_data_dir(const struct cli *cli)
{
    for (size_t i = 0; i < cli->flag_count; i++)
        if (strncmp(cli->flags[i][0], "data-dir", 8) == 0)
            return true;
    return getenv("FLOTILLA_DATA_DIR") != NULL;
}

/* Returns the path of the node's config file; NULL: it has none. */
static const char *config_path(const struct cli *cli)
{
    bool has_default =
        !is_start(cli) && !names_data_dir(cli) && access(LOCAL_NODE_CONFIG, F_OK) == 0;
    return cli_given(cli, "config") == NULL && has_default ? LOCAL_NODE_CONFIG
                                                           : cli_given(cli, "config");
}

static int read_config(struct cli *cli, struct config *ret)
{
    int code = config_file_read(cli, config_path(cli), ret);
    if (code != CLI_OK || config_path(cli) != NULL || names_data_dir(cli))
        return code;
    return cli_usage(
        cli, "--config FILE is missing%s; without a file, give --data-dir or FLOTILLA_DATA_DIR",
        is_start(cli) ? ", such as " LOCAL_NODE_CONFIG : ", and there is no " LOCAL_NODE_CONFIG);
}

static int read_token_file(struct cli *cli, struct config *config)
{
    FILE *f = fopen(config->init.token_file, "r");
    if (f == NULL)
        return cli_fail(cli, CLI_USAGE, "init.token_file: could not read \"%s\": %s",
                        config->init.token_file, strerror(errno));
    static_assert(sizeof config->join_token == 128, "as in the format");
    bool has_token = fscanf(f, "%127s", config->join_token) == 1;
    fclose(f);
    return has_token ? CLI_OK
                     : cli_fail(cli, CLI_USAGE,
                                "init.token_file: \"%s\" has no token: write the output of "
                                "flotilla cluster token into it",
                                config->init.token_file);
}

/* Sets config->join_token from --token. With "-" the token is read from standard input. That is safer: other users of
 * the machine can see a program's arguments, and with the token they could get the key of the cluster's certificate
 * authority. */
static int read_token(struct cli *cli, struct config *config)
{
    const char *token = cli_given(cli, "token");
    char line[sizeof config->join_token + 1] = "";
    if (token != NULL && strcmp(token, "-") == 0) {
        if (isatty(fileno(cli->in)))
            fputs("join token: ", cli->err);
        if (fgets(line, sizeof line, cli->in) != NULL)
            line[strcspn(line, "\r\n")] = '\0';
        if (line[0] == '\0')
            return cli_usage(cli, "--token -: there is no token on standard input");
        token = line;
    }
    if (token != NULL && strlen(token) >= sizeof config->join_token)
        return cli_usage(cli, "--token is too long for a join token");
    snprintf(config->join_token, sizeof config->join_token, "%s", token != NULL ? token : "");
    return CLI_OK;
}

/* Sets config->cluster.join to the addresses in `list`. One without a port gets the default port. */
static int set_join(struct cli *cli, const char *list, struct config *config)
{
    char *out = config->cluster.join;
    const size_t size = sizeof config->cluster.join;
    size_t used = 0;
    out[0] = '\0';
    for (const char *at = list; *at != '\0' && used < size;) {
        size_t len = strcspn(at, ",");
        /* an IPv6 address without a port, such as "[::1]", has colons but ends with ']' */
        bool lacks_port = len > 0 && (memchr(at, ':', len) == NULL || at[len - 1] == ']');
        used += (size_t)snprintf(out + used, size - used, "%.*s%s%s", (int)len, at,
                                 lacks_port ? DEFAULT_PORT : "", at[len] == ',' ? "," : "");
        at += len + (at[len] == ',');
    }
    return used < size ? CLI_OK : cli_usage(cli, "the nodes to join: at most %zu bytes", size - 1);
}

/* Refuses to join a cluster on other machines with a token if this store's own address is local, such as 127.0.0.1. The
 * other nodes could never reach the store, and the single-use token would be wasted. The config that the package
 * installs has a local address until it is edited. `path`: the config file, for the message. */
static int check_reachable(struct cli *cli, const char *path, const struct config *config)
{
    char first[CONFIG_ADDRESS_MAX];
    const char *join = config->cluster.join, *advertised = config_advertised_address(config);
    const char *address = advertised != NULL ? advertised : config->address;
    snprintf(first, sizeof first, "%.*s", (int)strcspn(join, ","), join);
    if (config->join_token[0] == '\0' || config_is_gateway(config) || first[0] == '\0' ||
        config_is_local(first) || !config_is_local(address))
        return CLI_OK;
    return cli_fail(
        cli, CLI_USAGE,
        "other machines cannot reach this node at \"%s\": in %s set %s to the IP "
        "address or name of this machine, such as '10.0.0.2:7700'. The token stays valid",
        address, path, advertised != NULL ? "advertise_address" : "address");
}

static bool has_file(const struct config *config, const char *name)
{
    char path[CONFIG_PATH_MAX + 16];
    snprintf(path, sizeof path, "%s/%s", config->data_dir, name);
    return access(path, F_OK) == 0;
}

/* True if a store of the machine has joined. The certificates that a token gives are saved before the store. */
static bool has_used_token(const struct config *config)
{
    struct config store;
    for (unsigned i = 0; i < config->machine.stores; i++) {
        config_machine_store(config, i, &store);
        if (has_file(&store, "IDENT"))
            return true;
    }
    return has_file(config, "tls/ca.crt");
}

/* Creates the data directory of `config`, which is a copy because it gets the token. */
static int initialise(struct cli *cli, struct config config, FILE *out)
{
    const char *path = config_path(cli);
    int code = read_token(cli, &config);
    if (config.init.if_safe && has_used_token(&config)) /* its file may be gone */
        config.join_token[0] = '\0';
    else if (code == CLI_OK && config.join_token[0] == '\0' && config.init.token_file[0] != '\0')
        code = read_token_file(cli, &config);
    if (code == CLI_OK)
        code = check_reachable(cli, path != NULL ? path : "its options", &config);
    return code == CLI_OK ? node_machine_init(&config, out) : code;
}

/* Creates the node's data directory. `join`: endpoints of the cluster to join; NULL: those in the config, if any. */
static int create_data_directory(struct cli *cli, const char *join)
{
    struct config config;
    int code = read_config(cli, &config);
    if (code == CLI_OK && join != NULL)
        code = set_join(cli, join, &config);
    return code == CLI_OK ? initialise(cli, config, cli->out) : code;
}

static int run_init(struct cli *cli, int argc, char **argv)
{
    (void)argc, (void)argv;
    return create_data_directory(cli, cli_given(cli, "join"));
}

static int run_join(struct cli *cli, int argc, char **argv)
{
    (void)argc;
    return create_data_directory(cli, argv[0]);
}

/* For a machine with several stores. They are forked from this process, so it must not use RocksDB: its threads would
 * be missing in them. */
static int initialise_in_child(struct cli *cli, const struct config *config)
{
    int status = 0;
    signal(SIGCHLD, SIG_DFL); /* if it is ignored, the exit code is lost */
    fflush(NULL);
    pid_t child = fork_tied(/* own_group */ false, SIGKILL);
    if (child == 0)
        _exit(initialise(cli, *config, cli->err));
    if (child < 0 || waitpid(child, &status, 0) != child)
        return cli_fail(cli, NODE_EXIT_FAILED, "no process to create the stores: %s",
                        strerror(errno));
    return WIFEXITED(status) ? WEXITSTATUS(status) : NODE_EXIT_FAILED;
}

static int run_start(struct cli *cli, int argc, char **argv)
{
    (void)argc, (void)argv;
    struct config config;
    node_main_signals();
    int code = read_config(cli, &config);
    config.accept_panic = cli_given(cli, "accept-panic") != NULL;
    config.accept_loss = cli_given(cli, "accept-loss") != NULL;
    config.migrate = cli_given(cli, "migrate") != NULL;
    if (code == CLI_OK && config.init.if_safe)
        code = config.machine.stores > 1 ? initialise_in_child(cli, &config)
                                         : initialise(cli, config, cli->err);
    if (code != CLI_OK)
        return code;
    return node_machine_main(&config, cli->commit, cli->out);
}

static const struct cli_option init_options[] = {
    { "config", 'c', "FILE",
      "the node's config (default, without --data-dir: " LOCAL_NODE_CONFIG ")" },
    { "join", 0, "HOST[:PORT],...", "nodes of the cluster to join (default port: 7700)" },
    { "token", 0, "TOKEN", "a join token, from flotilla cluster token; -: from standard input" },
    { 0 },
};
static const struct cli_option join_options[] = {
    { "config", 'c', "FILE",
      "the node's config (default, without --data-dir: " LOCAL_NODE_CONFIG ")" },
    { "token", 0, "TOKEN", "a join token, from flotilla cluster token; -: from standard input" },
    { 0 },
};
static const struct cli_option start_options[] = {
    { "config", 'c', "FILE", "the node's config; without one, give --data-dir" },
    { "accept-panic", 0, NULL,
      "start although the last run ended in a failed write, and remove the file PANIC" },
    { "accept-loss", 0, NULL,
      "give up the keys that a damaged file has cost, where no replica is whole" },
    { "migrate", 0, NULL,
      "convert a store from before cluster version 7, after all nodes were stopped" },
    { 0 },
};

const struct cli_command cli_node_commands[] = {
    { .name = "init",
      .arguments = "",
      .summary = "create a node's data directory",
      .detail =
          "It refuses a directory that already holds a store. `flotilla start` creates one only with init.if_safe, so a\n"
          "missing disk is not mistaken for an empty store. With machine.stores it also prepares the directories of the further\n"
          "stores that lack one; they join the cluster at the next start. Options are given as for `flotilla start`.\n"
          "\n"
          "With --join (or cluster.join in the config) the store joins a running cluster: the cluster gives it its number,\n"
          "and replicas follow when it is started. A cluster that encrypts with its own certificates needs --token too.\n",
      .examples = "flotilla init --config config/dev.lua\n"
                  "flotilla init --config fourth.lua --join 127.0.0.1:7701,127.0.0.1:7702\n"
                  "flotilla init --join 10.0.0.1 --token -\n",
      .options = init_options,
      .sets_config = true,
      .run = run_init },
    { .name = "join",
      .arguments = "HOST[:PORT],...",
      .summary = "create the data directory of a store that joins a cluster",
      .detail =
          "The same as `flotilla init --join`. The store takes part as soon as it is started.\n",
      .examples = "flotilla join 127.0.0.1:7701 --config fourth.lua\n"
                  "flotilla start --config fourth.lua\n",
      .options = join_options,
      .least = 1,
      .most = 1,
      .sets_config = true,
      .run = run_join },
    { .name = "start",
      .arguments = "",
      .summary = "run a node in the foreground",
      .detail =
          "Each option of a config is also a flag and a variable: log.level is --log-level and FLOTILLA_LOG_LEVEL. A flag wins\n"
          "over a variable, and that over the file. `flotilla config options` lists the options.\n"
          "\n"
          "The data directory must exist (`flotilla init` makes it), except for a gateway, and with --init-if-safe.\n"
          "One line on standard output says when the node serves, and where. The log goes to standard error.\n"
          "SIGTERM and Ctrl-C stop the node cleanly. SIGHUP reloads the policies and opens the log file again.\n"
          "With machine.stores each store runs in a process of its own, prints its line, and is restarted if it fails.\n"
          "\n"
          "A failed write or sync stops the node at once, because nobody knows what the disk holds then. It leaves the file\n"
          "PANIC, and the next start refuses. Check the disk first, then use --accept-panic.\n"
          "\n"
          "A node that meets a damaged data file restarts, keeps all rows that it can read, and gets the others from another\n"
          "replica. If there is none, these keys give DATA_LOSS. One start with --accept-loss gives them up.\n"
          "A file that is missing or cannot be read is given up only if other stores are intact, or if you create the file\n"
          "SALVAGE_NOW in the data directory. Otherwise a start that needs it exits with 1.\n"
          "\n"
          "A store from before cluster version 7 migrates by itself if it is the only one of its cluster. Any other is refused,\n"
          "and stays as it is: upgrade through release 0.7, or stop all nodes and use --migrate. Only a backup undoes that.\n"
          "\n"
          "Exit codes: 0 stopped as asked; 1 no memory, threads, disk space or valid certificates at the start; 2 a mistake in\n"
          "the command line or the config; 3 the store was refused (missing, in use, too old, damaged, or PANIC); 4 an address\n"
          "is in use; 5 a write failed.\n",
      .examples = "flotilla start --config config/dev.lua\n"
                  "flotilla start --config /etc/flotilla/node.lua --accept-panic\n"
                  "flotilla start --data-dir data --init-if-safe --log-level debug\n",
      .options = start_options,
      .sets_config = true,
      .run = run_start },
    { 0 },
};
