/* The commands for repositories, and their way into Lua. */
#include "repository.h"

#include <stdlib.h>
#include <sys/stat.h>

#include "primitives.h"
#include "text.h"

bool repository_is_meant(const struct cli *cli, const char *name)
{
    struct stat st;
    return cli_given(cli, "key") != NULL || cli_given(cli, "at") != NULL ||
           cli_given(cli, "cluster") != NULL ||
           (stat(name, &st) == 0 ? S_ISDIR(st.st_mode) && strcmp(name, "-") != 0
                                 : strstr(name, "://") != NULL);
}

int repository_run(struct cli *cli, const char *action, int argc, char **argv, struct value *ret)
{
    if (argc > 1)
        return cli_usage(cli, "name only the repository: --at chooses one of its backups");
    return repository_run_with(cli, action, argv[0], /* with */ NULL, ret);
}

int repository_run_with(struct cli *cli, const char *action, const char *repository,
                        const struct value *with, struct value *ret)
{
    struct value request = { .kind = VALUE_MAP };
    value_set_text(&request, "action", action);
    value_set_text(&request, "repository", repository);
    if (with != NULL)
        value_put_copy(value_set(&request, "with"), with);
    if (cli->namespace_given)
        value_set_text(&request, "namespace", cli->namespace_name);
    if (cli->endpoint != NULL)
        value_set_text(&request, "endpoint", cli->endpoint);
    if (cli->password_file != NULL)
        value_set_text(&request, "password-file", cli->password_file);
    for (const struct cli_option *o = cli->command->options; o->name != NULL; o++)
        if (cli_given(cli, o->name) != NULL)
            value_set_text(&request, o->name, cli_given(cli, o->name));
    int code = cli_ask_lua(cli, &request, ret);
    value_put_nil(&request);
    return code;
}

static int run_action(struct cli *cli, int argc, char **argv)
{
    struct value key = { 0 }; /* the second argument, which only `backup changes` has */
    if (argc > 1)
        value_put_text(&key, argv[1]);
    int code =
        repository_run_with(cli, cli->command->name + strlen("backup "), argv[0], &key, NULL);
    value_put_nil(&key);
    return code;
}

/* clang-format off */
#define KEEP_OPTIONS \
    { "keep", 0, "DURATION", "keep the backups for every moment of this past time, such as 14d" }, \
    { "keep-daily", 0, "N", "keep the last backup of each of N days" }, \
    { "keep-weekly", 0, "N", "the same for weeks" }, \
    { "keep-monthly", 0, "N", "the same for months" }
/* clang-format on */

static const struct cli_option prune_options[] = {
    REPOSITORY_KEY_OPTION,
    KEEP_OPTIONS,
    { "dry-run", 0, NULL, "only name the files that would be deleted" },
    { 0 },
};
static const struct cli_option init_options[] = {
    { "keys", 0, "FOLDER", "where the two key files are written (default: the current folder)" },
    { 0 },
};
static const struct cli_option list_options[] = { REPOSITORY_KEY_OPTION, { 0 } };
static const struct cli_option run_options[] = {
    REPOSITORY_KEY_OPTION,
    KEEP_OPTIONS,
    { "full-every", 0, "DURATION",
      "make a full backup when the last one is this old (default: 7d)" },
    { "full", 0, NULL, "make a full backup now" },
    { "alert-after", 0, "DURATION",
      "the cluster alerts when this backup is its last and this old; 0: never (default: 36h)" },
    { "file-size", 0, "SIZE", "divide the backup into files of this size (default: 1GiB)" },
    { "new-cluster", 0, NULL, "go on although the last backup is of another cluster" },
    { "dry-run", 0, NULL, "only say what is due, and what would be deleted" },
    { 0 },
};
static const struct cli_option follow_options[] = {
    REPOSITORY_KEY_OPTION,
    { "every", 0, "DURATION", "add a file of changes this often, 500ms to 10m (default: 3s)" },
    { "alert-after", 0, "DURATION",
      "the cluster alerts when the repository is this far behind; 0: never (default: 5m)" },
    { "new-cluster", 0, NULL, "go on although the last backup is of another cluster" },
    { 0 },
};
static const struct cli_option changes_options[] = {
    REPOSITORY_KEY_OPTION,
    { "prefix", 0, "PREFIX", "all keys that begin with this, in place of KEY" },
    { "since", 0, "WHEN", "a time or date, or an age like -2h (default: -1d)" },
    { "until", 0, "WHEN", "the same for the end (default: now)" },
    { "event", 0, "EVENT", "only put, delete, expire or drop" },
    { "limit", 0, "N",
      "stop after so many; 0: never (default: 100 in a table on a terminal, else never)" },
    CODING_OPTIONS,
    REPOSITORY_CLUSTER_OPTION,
    { 0 },
};

const struct cli_command cli_repository_commands[] = {
    { .name = "backup init",
      .arguments = "REPOSITORY",
      .summary =
          "create a repository for encrypted backups, a folder or s3://BUCKET/PATH, and its keys",
      .detail =
          "Writes restore.key, which alone can read the backups, and backup.key for the machine that makes them.\n"
          "If restore.key exists it is used, so the command also replaces a lost backup.key.\n"
          "S3 needs rclone, $AWS_ACCESS_KEY_ID and $AWS_SECRET_ACCESS_KEY, and outside of AWS $AWS_ENDPOINT_URL.\n",
      .examples = "flotilla backup init /mnt/backups\n"
                  "flotilla backup init s3://vault/shop --keys keys\n",
      .options = init_options,
      .least = 1,
      .most = 1,
      .run = run_action },
    { .name = "backup run",
      .arguments = "REPOSITORY",
      .summary = "make the backup that is due in a repository, verify it, and delete expired ones",
      .detail =
          "Without a --keep option no backup is deleted. The last good one always stays, and all that a kept one needs.\n"
          "Each run also reads a share of the older files that the new backup needs, so that all are read within a week.\n"
          "Exits with 1 if another run is under way. After a failure or a kill, just run it again.\n",
      .examples =
          "flotilla backup run /mnt/backups --key backup.key --keep 14d\n"
          "flotilla backup run s3://vault/shop --keep 2d --keep-daily 14 --keep-monthly 12 --dry-run\n",
      .options = run_options,
      .least = 1,
      .most = 1,
      .connects = true,
      .run = run_action },
    { .name = "backup follow",
      .arguments = "REPOSITORY",
      .summary =
          "keep adding the changes of the cluster to a repository, for a restore to any second",
      .detail =
          "Runs until it is stopped, and continues where it was when it is started again. No write waits for it.\n"
          "On SIGTERM or Ctrl-C it first saves the acknowledged writes, for up to 20 s.\n"
          "Changes build on a backup. So at first, and after it has missed any, it makes one. Keep the schedule of\n"
          "`flotilla backup run`: that shortens restores, and deletes expired changes.\n",
      .examples = "flotilla backup follow s3://vault/shop --key backup.key\n",
      .options = follow_options,
      .least = 1,
      .most = 1,
      .connects = true,
      .run = run_action },
    { .name = "backup changes",
      .arguments = "REPOSITORY [KEY]",
      .summary =
          "list when a key, a prefix or a namespace has changed, to find the moment before a mistake",
      .detail =
          "Reads what `flotilla backup follow` has added, and needs restore.key, but no cluster. Give the column `before`\n"
          "of the first wrong change to `flotilla restore --at`. In a namespace of Redis, keys are those of its commands.\n",
      .examples =
          "flotilla backup changes /mnt/backups --key restore.key -n orders order/1\n"
          "flotilla backup changes /mnt/backups --key restore.key -n redis --event delete --since -2h\n",
      .options = changes_options,
      .least = 1,
      .most = 2,
      .formats = true,
      .has_namespace = true,
      .run = run_action },
    { .name = "backup prune",
      .arguments = "REPOSITORY",
      .summary =
          "delete expired backups without making a new one, for example in a full repository",
      .detail =
          "First reads the last good backup. If that fails, no backup is deleted. It needs no cluster, so it can run on\n"
          "another machine, while the credentials of `backup run` cannot delete.\n",
      .examples = "flotilla backup prune /mnt/backups --key backup.key --keep 3d\n",
      .options = prune_options,
      .least = 1,
      .most = 1,
      .run = run_action },
    { .name = "backup list",
      .arguments = "REPOSITORY",
      .summary = "list the moments that a repository can restore",
      .detail =
          "Checks the signatures, and the names and sizes of the files. `flotilla backup verify` also reads them.\n"
          "With the changes of `flotilla backup follow`, any moment from a backup's `time` up to its `until` can be restored.\n",
      .examples = "flotilla backup list s3://vault/shop --key backup.key\n",
      .options = list_options,
      .least = 1,
      .most = 1,
      .formats = true,
      .run = run_action },
    { 0 },
};
