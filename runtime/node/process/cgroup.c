#include "node/cgroup.h"

#include <sched.h>
#include <stdio.h>
#include <unistd.h>

#include "uv/world.h"

static struct config_cgroup machine(void)
{
    return (struct config_cgroup){
        (uint64_t)sysconf(_SC_PHYS_PAGES) * (uint64_t)sysconf(_SC_PAGESIZE),
        (unsigned)sysconf(_SC_NPROCESSORS_ONLN),
    };
}

/* A cpuset is a limit too, and shows in the affinity. */
static struct config_cgroup limits_of(struct env *env)
{
    struct config_cgroup all = machine(), ret = config_cgroup_read(env, "", all);
    cpu_set_t set;
    if (sched_getaffinity(0, sizeof set, &set) == 0 &&
        (unsigned)CPU_COUNT(&set) < (ret.cores != 0 ? ret.cores : all.cores))
        ret.cores = (unsigned)CPU_COUNT(&set);
    return ret;
}

struct config_cgroup node_cgroup(void)
{
    struct world *world = NULL;
    struct config_cgroup ret = { 0 };
    struct err ignored = { 0 }; /* the start of the node reports it */
    if (world_open(&world, &ignored) == ERR_OK)
        ret = limits_of(world_env(world));
    world_close(world);
    return ret;
}

struct config_cgroup node_cgroup_available(struct env *env)
{
    struct config_cgroup limits = limits_of(env), all = machine();
    return (struct config_cgroup){ limits.memory_bytes != 0 ? limits.memory_bytes
                                                            : all.memory_bytes,
                                   limits.cores != 0 ? limits.cores : all.cores };
}

uint64_t node_cgroup_own_bytes(void)
{
    unsigned long pages = 0, of_files = 0;
    FILE *file = fopen("/proc/self/statm", "re");
    if (file == NULL)
        return 0;
    (void)!fscanf(file, "%*u %lu %lu", &pages, &of_files);
    fclose(file);
    return (pages - of_files) * (uint64_t)getpagesize();
}
