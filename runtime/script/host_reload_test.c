/* The script host with a real folder: it loads changed scripts by itself, in whatever way they were written. */
#include "script.h"

#include <fcntl.h>
#include <sys/stat.h>
#include <unistd.h>

#include "base/container.h"
#include "base/test.h"
#include "policy/sources.h"
#include "uv/world.h"

/* memory_bytes, instructions, deadline_ms */
static const struct script_limits limits = { 32 << 20, 50000000, 60000, NULL };

struct fixture {
    struct world *world;
    struct env *env;
    struct script_host *host;
    char *dir; /* a folder for this test; all paths are below it */
    char lua_dir[512];
    struct env_timer tick;
};

static const char *path_of(const struct fixture *f, const char *name)
{
    static char paths[2][1024]; /* two, because an expression may use the function twice */
    static int next;
    char *path = paths[next++ % 2];
    snprintf(path, sizeof paths[0], "%s/%s", f->dir, name);
    return path;
}

static void write_file(const struct fixture *f, const char *name, const char *text)
{
    int fd = open(path_of(f, name), O_WRONLY | O_CREAT | O_TRUNC, 0600);
    CHECK(fd >= 0 && write(fd, text, strlen(text)) == (ssize_t)strlen(text));
    close(fd);
}

/* Writes the files that every bundle must have. Their text contains `version`, so a new version is a change. */
static void put_scripts(const struct fixture *f, const char *folder, const char *version)
{
    static const struct {
        const char *name, *kind, *function;
    } files[] = { { "pd", "placement", "plan" },
                  { "admin", "admin", "call" },
                  { "console", "console", "globals" } };
    for (size_t i = 0; i < sizeof files / sizeof *files; i++) {
        char name[64], text[200];
        snprintf(name, sizeof name, "%s/%s.lua", folder, files[i].name);
        snprintf(text, sizeof text,
                 "return { api = 1, name = '%s', version = '%s', kind = '%s',\n"
                 "  %s = function() return {} end }",
                 files[i].name, version, files[i].kind, files[i].function);
        write_file(f, name, text);
    }
}

static void make_folder(const struct fixture *f, const char *name)
{
    CHECK_EQ(mkdir(path_of(f, name), 0700), 0);
}

static void link_to(const struct fixture *f, const char *target, const char *name)
{
    CHECK_EQ(symlink(target, path_of(f, name)), 0);
}

static void on_tick(struct env_timer *timer)
{
    struct fixture *f = container_of(timer, struct fixture, tick);
    env_stop(f->env); /* ends world_run(), so that a waiting test can check its condition */
    env_timer_start(f->env, timer, 1000000);
}

/* Makes the fixture, without a script host. */
static struct fixture *fixture_new(void)
{
    struct fixture *f = calloc(1, sizeof *f);
    struct err e = { 0 };
    f->dir = test_dir();
    CHECK_OK(world_open(&f->world, &e), e);
    f->env = world_env(f->world);
    f->tick.fire = on_tick;
    env_timer_start(f->env, &f->tick, 1000000);
    return f;
}

static void open_host(struct fixture *f, const char *lua_dir)
{
    struct err e = { 0 };
    snprintf(f->lua_dir, sizeof f->lua_dir, "%s", path_of(f, lua_dir));
    const struct script_config config = {
        .lua_dir = f->lua_dir, .policy = limits, .session = limits, .watch = true
    };
    CHECK_OK(script_host_open(f->env, NULL, &config, &f->host, &e), e);
}

static void fixture_free(struct fixture *f)
{
    script_host_close(f->host);
    env_timer_stop(f->env, &f->tick);
    world_close(f->world);
    free(f->dir);
    free(f);
}

static void wait_ms(struct fixture *f, uint64_t ms)
{
    for (uint64_t end = env_now(f->env) + ms * 1000000; env_now(f->env) < end;)
        world_run(f->world);
}

/* Waits until the host runs the scripts that are in the folder now, and checks that there are `files` of them. Gives up
 * after a minute. */
static void wait_for_folder(struct fixture *f, size_t files)
{
    struct script_bundle_info info;
    struct script_sources *sources;
    struct err e = { 0 };
    CHECK_OK(script_sources_read(f->env, f->lua_dir, &sources, &e), e);
    CHECK_EQ(script_sources_count(sources), files);
    for (int i = 0; i < 600; i++) {
        script_get_bundle_info(f->host, &info);
        if (strcmp(info.digest, script_sources_digest(sources)) == 0)
            break;
        wait_ms(f, 100);
    }
    CHECK_STR(info.last_error, "");
    CHECK_STR(info.digest, script_sources_digest(sources));
    CHECK_STR(info.source, f->lua_dir);
    script_sources_release(sources);
}

/* Writes the embedded scripts, which take a while to load. Returns how many there are. */
static size_t put_embedded(const struct fixture *f, const char *folder)
{
    const char *name;
    struct bytes text;
    size_t count = 0;
    make_folder(f, "lua/flotilla");
    make_folder(f, "lua/lib");
    make_folder(f, "lua/lib/rules");
    make_folder(f, "lua/lib/verbs");
    make_folder(f, "lua/admin");
    make_folder(f, "lua/passes");
    make_folder(f, "lua/migrate");
    make_folder(f, "lua/guards");
    make_folder(f, "lua/lib/guards");
    make_folder(f, "lua/lib/replay");
    make_folder(f, "lua/lib/quotas");
    make_folder(f, "lua/lib/console");
    for (; script_embedded(count, &name, &text); count++) {
        char path[128], copy[65536];
        snprintf(path, sizeof path, "%s/%s", folder, name);
        snprintf(copy, sizeof copy, "%.*s", (int)text.len, (const char *)text.data);
        write_file(f, path, copy);
    }
    return count;
}

/* Programs like cp, git and rsync create a folder first, and then write its files. The new folder starts a reload. This
 * test writes a file into the folder while that reload still runs. The host must load the file, although no later
 * change starts another reload. */
TEST(reload_sees_files_in_new_folders)
{
    struct fixture *f = fixture_new();
    make_folder(f, "lua");
    size_t count = put_embedded(f, "lua");
    open_host(f, "lua");
    for (unsigned i = 0; i < 12; i++) {
        char name[32], text[32];
        snprintf(text, sizeof text, "return { %u }", i);
        /* a changed script makes the reload take longer, so that it still runs when late.lua is written */
        write_file(f, "lua/first.lua", text);
        snprintf(name, sizeof name, "lua/new%u", i);
        make_folder(f, name);
        wait_ms(f, 105 + i * 10); /* the reload starts 100 ms after the change */
        snprintf(name, sizeof name, "lua/new%u/late.lua", i);
        write_file(f, name, text);
        /* the embedded scripts, first.lua, and a late.lua from each round */
        wait_for_folder(f, count + i + 2);
    }
    fixture_free(f);
}

/* Updates the folder "mount" as Kubernetes updates a volume: writes the scripts to the new folder "..VERSION" and to
 * its subfolder "lua", and atomically points the link "..data" at the new folder. */
static void publish_version(struct fixture *f, const char *version)
{
    char name[64];
    snprintf(name, sizeof name, "mount/..%s", version);
    make_folder(f, name);
    put_scripts(f, name, version);
    snprintf(name, sizeof name, "mount/..%s/lua", version);
    make_folder(f, name);
    put_scripts(f, name, version);
    snprintf(name, sizeof name, "..%s", version);
    link_to(f, name, "mount/..data_tmp");
    CHECK_EQ(rename(path_of(f, "mount/..data_tmp"), path_of(f, "mount/..data")), 0);
}

/* Makes a folder as Kubernetes mounts it: its entries are symbolic links that lead through the link ..data. An update
 * replaces only ..data. */
static void mount_as_kubernetes(struct fixture *f)
{
    make_folder(f, "mount");
    publish_version(f, "1");
    link_to(f, "..data/pd.lua", "mount/pd.lua");
    link_to(f, "..data/admin.lua", "mount/admin.lua");
    link_to(f, "..data/console.lua", "mount/console.lua");
    link_to(f, "..data/lua", "mount/lua");
}

TEST(reload_follows_a_kubernetes_mount)
{
    struct fixture *f = fixture_new();
    mount_as_kubernetes(f);
    open_host(f, "mount");
    wait_for_folder(f, /* files */ 6); /* including the files in the linked folder */
    publish_version(f, "2");
    wait_for_folder(f, /* files */ 6);
    fixture_free(f);
}

TEST(reload_follows_a_folder_within_a_kubernetes_mount)
{
    struct fixture *f = fixture_new();
    mount_as_kubernetes(f);
    open_host(f, "mount/lua");
    wait_for_folder(f, /* files */ 3);
    publish_version(f, "2");
    wait_for_folder(f, /* files */ 3);
    fixture_free(f);
}

TEST(reload_skips_named_pipes)
{
    struct fixture *f = fixture_new();
    make_folder(f, "lua");
    put_scripts(f, "lua", "1");
    CHECK_EQ(mkfifo(path_of(f, "lua/pipe.lua"), 0600), 0);
    open_host(f, "lua");
    wait_for_folder(f, /* files */ 3);
    write_file(f, "lua/b.lua", "return {}");
    wait_for_folder(f, /* files */ 4);
    fixture_free(f);
}

TEST(reload_accepts_a_utf8_byte_order_mark_and_refuses_utf16)
{
    struct fixture *f = fixture_new();
    make_folder(f, "lua");
    put_scripts(f, "lua", "1");
    write_file(f, "lua/a.lua", "\xef\xbb\xbfreturn {}");
    open_host(f, "lua");
    wait_for_folder(f, /* files */ 4);
    write_file(f, "lua/b.lua", "\xff\xfer"); /* the byte order mark of UTF-16, then "r" */
    struct script_bundle_info info = { 0 };
    for (int i = 0; i < 600 && info.last_error[0] == '\0'; i++, wait_ms(f, 100))
        script_get_bundle_info(f->host, &info);
    CHECK_CONTAINS(info.last_error, "b.lua:1: the text is UTF-16");
    fixture_free(f);
}

TEST_MAIN()
