/* The files of a cgroup, on a simulated disk. The input is their contents, with a zero byte between two files. A limit
 * is either absent or within what the machine has. */
#include "config/cgroup.h"

#include <string.h>

#include "fuzz.h"
#include "sim_world/world.h"

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t len)
{
    static const char *const directories[] = { "/proc",   "/proc/self",     "/sys",
                                               "/sys/fs", "/sys/fs/cgroup", "/sys/fs/cgroup/a" };
    static const char *const files[] = { "/proc/self/cgroup",
                                         "/sys/fs/cgroup/memory.max",
                                         "/sys/fs/cgroup/cpu.max",
                                         "/sys/fs/cgroup/a/memory.limit_in_bytes",
                                         "/sys/fs/cgroup/a/cpu.cfs_quota_us",
                                         "/sys/fs/cgroup/a/cpu.cfs_period_us" };
    const struct config_cgroup machine = { 1 << 30, 8 };
    struct sim_world *world = sim_world_new(/* seed */ 1, NULL);
    struct env *env = sim_world_env(world);
    struct err e = { 0 };
    for (size_t i = 0; i < sizeof directories / sizeof *directories; i++)
        FUZZ_CHECK(env_mkdir(env, directories[i], &e) == ERR_OK);
    for (size_t i = 0, at = 0; i < sizeof files / sizeof *files && at < len; i++) {
        size_t size = strnlen((const char *)data + at, len - at);
        FUZZ_CHECK(env_write_file(env, files[i], bytes_from(data + at, size), &e) == ERR_OK);
        at += size + 1;
    }
    struct config_cgroup limits = config_cgroup_read(env, "", machine);
    FUZZ_CHECK(limits.memory_bytes <= machine.memory_bytes && limits.cores <= machine.cores);
    sim_world_close(world);
    return 0;
}
