#include "config/cgroup.h"

#include <stdio.h>
#include <stdlib.h>
#include <string.h>

enum { TEXT_BYTES = 4096 };

/* Sets `ret` to the beginning of a file; "": it cannot be read. env_read_file() would trust the size, which the
 * kernel's files do not have. */
static char *read_text(struct env *env, const char *dir, const char *name, char ret[TEXT_BYTES])
{
    struct env_file *file = NULL;
    struct err ignored = { 0 };
    size_t len = 0;
    if (snprintf(ret, TEXT_BYTES, "%s/%s", dir, name) >= TEXT_BYTES ||
        env_file_open(env, ret, ENV_OPEN_READ, &file, &ignored) != ERR_OK ||
        env_file_read(file, 0, ret, TEXT_BYTES - 1, &len, &ignored) != ERR_OK)
        len = 0;
    env_file_close(file);
    ret[len] = '\0';
    return ret;
}

/* Returns 0 for "max", "-1" and "". */
static uint64_t number_of(const char *text)
{
    return text[0] >= '0' && text[0] <= '9' ? strtoull(text, NULL, 10) : 0;
}

static void lower_cores(struct config_cgroup *limits, const char *quota, uint64_t period)
{
    uint64_t us = number_of(quota);
    if (us != 0 && period != 0 && (us - 1) / period < limits->cores)
        limits->cores = (unsigned)((us - 1) / period + 1);
}

static void lower_to_directory(struct env *env, const char *dir, struct config_cgroup *limits)
{
    static const char *const files[] = { "memory.max", "memory.high", "memory.limit_in_bytes" };
    char text[TEXT_BYTES];
    for (size_t i = 0; i < sizeof files / sizeof *files; i++) {
        uint64_t bytes = number_of(read_text(env, dir, files[i], text));
        if (bytes != 0 && bytes < limits->memory_bytes)
            limits->memory_bytes = bytes;
    }
    const char *space = strchr(read_text(env, dir, "cpu.max", text), ' ');
    lower_cores(limits, text, space != NULL ? number_of(space + 1) : 0);
    uint64_t period = number_of(read_text(env, dir, "cpu.cfs_period_us", text));
    lower_cores(limits, read_text(env, dir, "cpu.cfs_quota_us", text), period);
}

struct config_cgroup config_cgroup_read(struct env *env, const char *root,
                                        struct config_cgroup machine)
{
    struct config_cgroup limits = { machine.memory_bytes + 1, machine.cores + 1 };
    char lines[TEXT_BYTES], dir[TEXT_BYTES],
        *rest = read_text(env, root, "proc/self/cgroup", lines);
    /* A line is "NUMBER:CONTROLLERS:PATH". Version 2 has no controllers there. A container may see only its own
     * directory, at the top: the way up finds that too. */
    for (char *line; (line = strsep(&rest, "\n")) != NULL;) {
        (void)strsep(&line, ":");
        const char *controllers = strsep(&line, ":");
        if (line == NULL)
            continue;
        int top = snprintf(dir, sizeof dir, "%s/sys/fs/cgroup/%s", root, controllers);
        if (top >= TEXT_BYTES)
            continue;
        snprintf(dir + top, sizeof dir - (size_t)top, "%s/", line);
        for (char *slash; (slash = strrchr(dir + top, '/')) != NULL;) {
            *slash = '\0';
            lower_to_directory(env, dir, &limits);
        }
    }
    return (struct config_cgroup){
        limits.memory_bytes <= machine.memory_bytes ? limits.memory_bytes : 0,
        limits.cores <= machine.cores ? limits.cores : 0,
    };
}
