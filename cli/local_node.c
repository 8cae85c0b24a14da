/* flotilla cluster token, token list and token revoke, and how commands find the data directory and the console of the
 * node on this machine:
 *
 *   1. from the config that --config names
 *   2. else from /etc/flotilla/node.lua, unless an endpoint was given
 *   3. else by asking the node at the endpoint for its console socket, which by default is in the data directory */
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

#include "base/must.h"
#include "base/value.h"
#include "base/units.h"
#include "client/console.h"
#include "config_file.h"
#include "local_node.h"
#include "pd/tokens.h"
#include "tls/token.h"

static const char default_config[] = LOCAL_NODE_CONFIG;

/* Reads the config of the node on this machine. False: no config was found, and `*code` is unchanged; or an error was
 * printed, and `*code` is the exit code. */
static bool find_config(struct cli *cli, struct config *ret, int *code)
{
    const char *path = cli_given(cli, "config");
    /* If the user gave an endpoint, ignore the default config: it may describe a different node. */
    bool endpoint_given = strcmp(cli->endpoint_from, "the default") != 0;
    if (path == NULL && (endpoint_given || access(default_config, R_OK) != 0))
        return false;
    *code = config_file_read(cli, path != NULL ? path : default_config, ret);
    return *code == CLI_OK;
}

char *local_node_console(struct cli *cli, int *code)
{
    static struct config config;
    char *ret = NULL;
    *code = CLI_OK;
    if (find_config(cli, &config, code)) {
        if (strcmp(config.console.address, "off") == 0) {
            *code = cli_fail(cli, CLI_USAGE,
                             "the node has no console: console.address is 'off' in its config");
            return NULL;
        }
        return config.console.address[0] != 0
                   ? must_strdup(config.console.address)
                   : must_format("unix:%s/console.sock", config.data_dir);
    }
    if (*code != CLI_OK)
        return NULL;
    ret = cli_console_endpoint(cli, code);
    if (ret == NULL)
        fprintf(cli->err, "--config FILE names the config of the node on this machine\n");
    return ret;
}

char *local_node_tls_directory(struct cli *cli, int *code)
{
    static struct config config;
    static const char socket_name[] = "/console.sock";
    char *ret = NULL, *console;
    *code = CLI_OK;
    if (find_config(cli, &config, code))
        return must_format("%s/tls", config.data_dir);
    /* by default the console's socket is in the data directory: unix:DATA_DIR/console.sock */
    console = *code == CLI_OK ? local_node_console(cli, code) : NULL;
    char *data_dir_end = console != NULL ? strstr(console, socket_name) : NULL;
    /* 5: the length of "unix:" */
    if (data_dir_end != NULL)
        ret = must_format("%.*s/tls", (int)(data_dir_end - console - 5), console + 5);
    if (ret == NULL && *code == CLI_OK)
        *code = cli_usage(cli, "name the config of the node on this machine with --config FILE");
    free(console);
    return ret;
}

bool local_node_token_id(const char *text, char ret[LOCAL_NODE_TOKEN_ID])
{
    struct tls_token token;
    struct err e = { 0 };
    if (tls_token_read(text, &token, &e) != ERR_OK || digest_init() != ERR_OK)
        return false;
    struct digest hash = digest_of(bytes_from(token.secret, sizeof token.secret));
    snprintf(ret, LOCAL_NODE_TOKEN_ID, "%016llx", (unsigned long long)pd_token_id(&hash));
    return true;
}

static int run_token(struct cli *cli, int argc, char **argv)
{
    (void)argc, (void)argv;
    enum { SECOND = 1000000000 };
    const char *ttl = cli_given(cli, "ttl");
    uint64_t ttl_ns;
    struct err e = { 0 };
    if (units_parse_ns(ttl != NULL ? ttl : "1h", &ttl_ns, &e) != ERR_OK)
        return cli_usage(cli, "--ttl: %s", e.msg);
    if (ttl_ns < SECOND)
        return cli_usage(cli, "--ttl: a token is valid for at least 1s");
    int code;
    char *endpoint = local_node_console(cli, &code), *token;
    if (endpoint == NULL)
        return code;
    struct flotilla_error error;
    struct flotilla_options options = { .size = sizeof options,
                                        .endpoint = endpoint,
                                        .identity = "flotilla-cli",
                                        .timeout_ms = cli->timeout_ms };
    /* local_node_console() may have connected to the node's port. Close that connection: the token is requested over
     * the console socket. */
    flotilla_close(cli->db);
    cli->db = NULL;
    if (flotilla_open(&options, &cli->db, &error) != FLOTILLA_OK) {
        cli->db = NULL;
        code = cli_fail(cli, CLI_UNREACHABLE,
                        "%s\na token is made on the machine of a running node, by its user or root",
                        error.message);
    } else if (flotilla_console_token(cli->db, ttl_ns / SECOND, cli_given(cli, "gateway") != NULL,
                                      &token, &error) != FLOTILLA_OK) {
        code = cli_error(cli, &error);
    } else {
        fprintf(cli->out, "%s\n", token);
        fprintf(cli->err, "on the new machine: flotilla init --join HOST:PORT --token -\n");
        char id[LOCAL_NODE_TOKEN_ID];
        if (local_node_token_id(token, id))
            fprintf(cli->err, "to take it back: flotilla token revoke %s\n", id);
        flotilla_free(token);
    }
    free(endpoint);
    return code;
}

static const struct cli_option options[] = {
    { "ttl", 0, "TIME", "how long it is valid (default: 1h)" },
    { "gateway", 0, NULL, "only a gateway can join with it" },
    { "config", 'c', "FILE",
      "config of the node on this machine (default: /etc/flotilla/node.lua)" },
    { 0 },
};

const struct cli_command cli_token_commands[] = {
    { .name = "cluster token",
      .arguments = "",
      .summary = "let one new node join the cluster",
      .detail =
          "Prints a join token for `flotilla init --token`. It works once. Run it on the machine of any node, as\n"
          "that node's user or root.\n",
      .examples = "flotilla cluster token\nflotilla cluster token --ttl 10m --config node.lua\n",
      .options = options,
      .connects = true,
      .run = run_token },
    { 0 },
};
