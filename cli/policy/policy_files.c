#include "policy_files.h"

#include <dirent.h>
#include <errno.h>
#include <fcntl.h>
#include <string.h>
#include <sys/stat.h>
#include <unistd.h>

#include "base/must.h"
#include "config/load.h"
#include "new_file.h"
#include "script/app.h"
#include "script/declared.h"
#include "script/script.h"
#include "uv/world.h"

int policy_files_read(struct cli *cli, const char *folder, struct value *ret)
{
    struct world *world;
    struct err e = { 0 };
    if (world_open(&world, &e) != ERR_OK)
        return cli_fail(cli, CLI_FAILED, "%s", e.msg);
    err_t rc = script_read_files(world_env(world), folder, ret, &e);
    world_close(world);
    return rc == ERR_OK ? CLI_OK : cli_fail(cli, CLI_USAGE, "%s", e.msg);
}

int policy_files_read_app(struct cli *cli, const char *folder, struct value *ret)
{
    char *path = must_format("%s/procedures", folder);
    DIR *dir = opendir(path);
    const char *why = dir != NULL ? "it has no Lua file" : strerror(errno);
    const struct dirent *entry = NULL;
    while (dir != NULL && (entry = readdir(dir)) != NULL &&
           (entry->d_name[0] == '.' || strstr(entry->d_name, ".lua") == NULL))
        continue;
    int code = entry != NULL ? policy_files_read(cli, folder, ret)
                             : cli_fail(cli, CLI_USAGE,
                                        "%s: %s; `flotilla app new` writes an example", path, why);
    if (dir != NULL)
        closedir(dir);
    free(path);
    return code;
}

int policy_files_check_app(struct cli *cli, const struct value *list, const struct config *config)
{
    struct config defaults;
    struct script_app_files *files = NULL;
    struct err e = { 0 };
    config_defaults(&defaults);
    config = config != NULL ? config : &defaults;
    const struct script_app_limits limits = { .instructions = config->procedures.instructions,
                                              .memory_bytes = config->procedures.memory_bytes };
    bool loads = script_app_files_new(list, &files, &e) == ERR_OK &&
                 script_app_check(files, &limits, /* snapshot_file */ NULL, &e) == ERR_OK;
    script_app_files_release(files);
    return loads ? CLI_OK : cli_fail(cli, CLI_NO, "the app does not load: %s", e.msg);
}

int policy_files_declared_tables(struct cli *cli, const struct value *list, struct value *ret)
{
    struct config defaults;
    config_defaults(&defaults);
    const struct script_app_limits limits = { .instructions = defaults.procedures.instructions,
                                              .memory_bytes = defaults.procedures.memory_bytes };
    return script_app_declared(list, &limits, ".declared_tables", ret, &(struct err){ 0 }) == ERR_OK
               ? CLI_OK
               : policy_files_check_app(cli, list, &defaults);
}

/* Guards against path traversal. Returns true if a script's name is a relative path, like "lib/args.lua", in which no
 * component is empty or begins with a dot. */
static bool is_safe_path(struct bytes name)
{
    bool at_part_start = true; /* the next byte is the first one of a part of the path */
    for (size_t i = 0; i < name.len; i++) {
        uint8_t c = name.data[i];
        if (c == '\0' || (at_part_start && (c == '.' || c == '/')))
            return false;
        at_part_start = c == '/';
    }
    return name.len > 0 && name.len < 256 && !at_part_start;
}

/* Writes one script. Returns 0, or an errno value: for example EEXIST if the file exists already. */
static int write_script(int folder, struct bytes name, struct bytes text)
{
    char path[256];
    if (!is_safe_path(name))
        return EINVAL;
    memcpy(path, name.data, name.len);
    path[name.len] = '\0';
    int error = new_file_make_folders(folder, path);
    return error == 0 ? new_file_write(folder, path, 0644, text) : error;
}

int policy_files_write(struct cli *cli, const struct value *list, const char *folder)
{
    int code = CLI_OK;
    int fd = mkdir(folder, 0755) == 0 || errno == EEXIST
                 ? open(folder, O_RDONLY | O_DIRECTORY | O_CLOEXEC)
                 : -1;
    if (fd < 0)
        code =
            cli_fail(cli, CLI_USAGE, "could not make the folder %s: %s", folder, strerror(errno));
    /* all are checked first, so that a refusal does not leave a mix of old and new files */
    for (size_t i = 0; i < list->count && code == CLI_OK; i++) {
        struct bytes name = value_get_bytes(&list->items[i], "name", BYTES(""));
        if (!is_safe_path(name))
            continue;
        char *path = must_format("%.*s", (int)name.len, (const char *)name.data);
        if (faccessat(fd, path, F_OK, 0) == 0)
            code = cli_fail(cli, CLI_USAGE, "could not write %s/%s: %s; name a new folder", folder,
                            path, strerror(EEXIST));
        free(path);
    }
    for (size_t i = 0; i < list->count && code == CLI_OK; i++) {
        struct bytes name = value_get_bytes(&list->items[i], "name", BYTES("")),
                     text = value_get_bytes(&list->items[i], "text", BYTES(""));
        int error = write_script(fd, name, text);
        if (error != 0)
            code = cli_fail(cli, CLI_USAGE, "could not write %s/%.*s: %s", folder,
                            (int)(name.len < 255 ? name.len : 255), (const char *)name.data,
                            strerror(error));
    }
    if (fd >= 0)
        close(fd);
    return code;
}
