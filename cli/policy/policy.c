/* flotilla policy check and app check: check scripts as a node would, but without a node. */
#include <limits.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>

#include "config/load.h"
#include "config_file.h"
#include "policy_files.h"
#include "script/script.h"
#include "text.h"
#include "uv/world.h"

/* Checks a folder or a file with the limits and parameters of `config`. */
static int check(struct cli *cli, const char *path, const struct config *config)
{
    const struct script_limits limits = { .memory_bytes = config->policy.memory_bytes,
                                          .instructions = config->policy.instructions };
    struct world *world;
    struct err e = { 0 };
    struct buf report = { 0 }, printed = { 0 };
    if (world_open(&world, &e) != ERR_OK)
        return cli_fail(cli, CLI_FAILED, "%s", e.msg);
    struct value *params = config_load_params(config);
    err_t rc = script_check(world_env(world), path, &limits, params, &report, &printed, &e);
    text_print(cli->err, buf_bytes(&printed));
    text_print(cli->out, buf_bytes(&report));
    int code = CLI_OK;
    if (rc != ERR_OK)
        code =
            cli_fail(cli, rc == ERR_NOT_FOUND || rc == ERR_IO ? CLI_FAILED : CLI_NO, "%s", e.msg);
    value_free(params);
    buf_free(&report);
    buf_free(&printed);
    world_close(world);
    return code;
}

static int run_check(struct cli *cli, int argc, char **argv)
{
    const char *config_path = cli_given(cli, "config");
    char here[PATH_MAX], whole[2 * PATH_MAX];
    struct config config;
    config_defaults(&config);
    int code = config_path != NULL ? config_file_read(cli, config_path, &config) : CLI_OK;
    if (code != CLI_OK)
        return code;
    const char *path = argc > 0 ? argv[0] : config_path != NULL ? config.policy.lua_dir : ".";
    if (path[0] == '\0' && argc == 0)
        return cli_usage(cli, "%s sets no policy.lua_dir: name the folder to check", config_path);
    /* the name of its folder tells whether a file is a rule or a verb */
    struct stat status;
    if (strchr(path, '/') == NULL && stat(path, &status) == 0 && S_ISREG(status.st_mode) &&
        realpath(".", here) != NULL) {
        snprintf(whole, sizeof whole, "%s/%s", here, path);
        path = whole;
    }
    return check(cli, path, &config);
}

static int run_app_check(struct cli *cli, int argc, char **argv)
{
    const char *config_path = cli_given(cli, "config"), *dir = argc > 0 ? argv[0] : ".";
    struct value files = { 0 };
    struct config config;
    config_defaults(&config);
    int code = config_path != NULL ? config_file_read(cli, config_path, &config) : CLI_OK;
    if (code == CLI_OK)
        code = policy_files_read_app(cli, dir, &files);
    if (code == CLI_OK)
        code = policy_files_check_app(cli, &files, &config);
    if (code == CLI_OK)
        fprintf(cli->out, "%s loads: %zu file%s\n", dir, files.count, files.count == 1 ? "" : "s");
    value_put_nil(&files);
    return code;
}

static const struct cli_option app_check_options[] = {
    { "config", 'c', "FILE", "a node's config: its limits for procedures apply" },
    { 0 },
};

static const struct cli_option check_options[] = {
    { "config", 'c', "FILE", "a node's config: its policy.params and limits apply" },
    { 0 },
};

const struct cli_command cli_policy_commands[] = {
    { .name = "policy check",
      .arguments = "[DIR|FILE]",
      .summary = "check scripts without a node",
      .detail =
          "Loads the folder as a node loads its policy.lua_dir: compiles the scripts in the sandbox, checks their fields, and runs\n"
          "them on a small made-up cluster. Exits with 1 if a node would refuse them, and says where and why. Lists the copies of\n"
          "shipped files. The default is the lua_dir of --config, else the current folder.\n"
          "\n"
          "A FILE is checked alone with the shipped scripts, or with its folder if that is a full copy of them.\n",
      .examples =
          "flotilla policy check policy\nflotilla policy check --config /etc/flotilla/node.lua\n"
          "flotilla policy check policy/rules/eu.lua\n",
      .options = check_options,
      .most = 1,
      .run = run_check },
    { .name = "app check",
      .arguments = "[DIR]",
      .summary = "check an app without a node",
      .detail =
          "Loads the procedures in DIR (default: the current folder) as a node does, and calls none. Exits with 1 if a node would\n"
          "refuse them, and says where and why.\n",
      .examples = "flotilla app check shop\n",
      .options = app_check_options,
      .most = 1,
      .run = run_app_check },
    { 0 },
};
