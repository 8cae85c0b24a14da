#include "config/cgroup.h"

#include <stdlib.h>
#include <sys/stat.h>

#include "base/test.h"
#include "uv/world.h"

/* `files`: paths and contents in turn, up to NULL. */
static struct config_cgroup read_from(const char *const *files)
{
    struct world *world;
    struct err e = { 0 };
    char *root = test_dir(), path[1024];
    CHECK_OK(world_open(&world, &e), e);
    for (; *files != NULL; files += 2) {
        snprintf(path, sizeof path, "%s/%s", root, files[0]);
        for (char *slash = path + strlen(root); (slash = strchr(slash + 1, '/')) != NULL;
             *slash = '/') {
            *slash = '\0';
            (void)mkdir(path, 0700);
        }
        FILE *f = fopen(path, "w");
        CHECK(f != NULL && fputs(files[1], f) >= 0 && fclose(f) == 0);
    }
    struct config_cgroup ret =
        config_cgroup_read(world_env(world), root, (struct config_cgroup){ 1 << 30, 8 });
    world_close(world);
    free(root);
    return ret;
}
#define READ(...) read_from((const char *const[]){ __VA_ARGS__, NULL })

TEST(config_cgroup_takes_the_lowest_limits_on_the_way_up)
{
    struct config_cgroup c =
        READ("proc/self/cgroup", "0::/pod/box\n", "sys/fs/cgroup/pod/box/memory.max", "max\n",
             "sys/fs/cgroup/pod/memory.max", "1000\n", "sys/fs/cgroup/memory.high", "2000\n",
             "sys/fs/cgroup/pod/box/cpu.max", "250000 100000\n", "sys/fs/cgroup/pod/cpu.max",
             "max 100000\n");
    CHECK_EQ(c.memory_bytes, 1000);
    CHECK_EQ(c.cores, 3);
    CHECK_EQ(READ("proc/self/cgroup", "0::/\n", "sys/fs/cgroup/memory.max", "5\n").memory_bytes, 5);
}

TEST(config_cgroup_reads_version_1_where_a_container_sees_only_its_own_directory)
{
    struct config_cgroup c =
        READ("proc/self/cgroup", "4:memory:/docker/1\n2:cpu,cpuacct:/docker/1\n0::/\n",
             "sys/fs/cgroup/memory/memory.limit_in_bytes", "4096\n",
             "sys/fs/cgroup/cpu,cpuacct/cpu.cfs_quota_us", "50000\n",
             "sys/fs/cgroup/cpu,cpuacct/cpu.cfs_period_us", "100000\n");
    CHECK_EQ(c.memory_bytes, 4096);
    CHECK_EQ(c.cores, 1);
}

TEST(config_cgroup_ignores_what_is_missing_malformed_or_more_than_the_machine)
{
    struct config_cgroup c =
        READ("proc/self/cgroup", "x\n\n4:memory:/\n2:cpu:/\n0::/\n",
             "sys/fs/cgroup/memory/memory.limit_in_bytes", "9223372036854771712\n",
             "sys/fs/cgroup/cpu/cpu.cfs_quota_us", "-1\n", "sys/fs/cgroup/cpu/cpu.cfs_period_us",
             "100000\n", "sys/fs/cgroup/cpu.max", "100000 0");
    CHECK(c.memory_bytes == 0 && c.cores == 0);
    c = READ("other", "");
    CHECK(c.memory_bytes == 0 && c.cores == 0);
}

TEST_MAIN()
