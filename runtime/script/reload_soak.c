/* Changes a script, reloads all scripts and runs a plan, many times. Reports how much the resident memory grows.
 *
 *   script_reload_soak [RELOADS] [KIB_ALLOWED]
 *
 * Exits with 1 if the memory grows by more than KIB_ALLOWED after the first WARM_UP reloads (0: no limit). Use the
 * release build, because sanitizers keep freed memory. */
#include <stdio.h>
#include <stdlib.h>
#include <sys/stat.h>
#include <unistd.h>

#include "script.h"
#include "policy/sources.h"
#include "uv/world.h"

enum { WARM_UP = 200 }; /* reloads before the memory is measured for the first time */

/* Writes a file with `text` and, after it, `more`. */
static void write_file(const char *dir, const char *name, struct bytes text, const char *more)
{
    char path[600];
    snprintf(path, sizeof path, "%s/%s", dir, name);
    FILE *f = fopen(path, "wb");
    if (f == NULL || fwrite(text.data, 1, text.len, f) != text.len || fputs(more, f) < 0 ||
        fclose(f) != 0)
        abort();
}

struct reload {
    struct env *env;
    err_t rc;
    bool changed;
};

static void on_reload(void *user, err_t rc, const char *message, bool changed)
{
    struct reload *r = user;
    r->rc = rc;
    r->changed = changed;
    if (rc != ERR_OK)
        fprintf(stderr, "refused: %s\n", message);
    env_stop(r->env);
}

static long resident_kib(void)
{
    long pages = 0, unused;
    FILE *f = fopen("/proc/self/statm", "r");
    if (f == NULL || fscanf(f, "%ld %ld", &unused, &pages) != 2)
        abort();
    fclose(f);
    return pages * sysconf(_SC_PAGESIZE) / 1024;
}

static void done_planning(void *user, const struct pd_plan *plan)
{
    struct reload *r = user;
    r->rc = plan->rc;
    env_stop(r->env);
}

int main(int argc, char **argv)
{
    int reloads = argc > 1 ? atoi(argv[1]) : 10000;
    long allowed_kib = argc > 2 ? atol(argv[2]) : 1024, warm_kib = 0;
    char dir[] = "/tmp/flotilla-soak-XXXXXX", path[600];
    struct err e = { 0 };
    struct world *world = NULL;
    struct script_host *host = NULL;
    struct bytes split_text = { 0 };
    if (mkdtemp(dir) == NULL || world_open(&world, &e) != ERR_OK)
        return 2;
    struct script_sources *sources = script_sources_embedded(NULL, (struct bytes){ 0 });
    if (!script_sources_find(sources, "split.lua", &split_text))
        return 2;
    write_file(dir, "split.lua", split_text, "");
    /* memory_bytes, instructions, deadline_ms */
    const struct script_limits limits = { 32 << 20, 10000000, 10000, NULL };
    const struct script_config config = { .lua_dir = dir, .policy = limits, .session = limits };
    struct reload r = { .env = world_env(world) };
    struct pd_policy policy;
    const struct pd_view view = { .now_ms = 1, .decision_id = 1 };
    if (script_host_open(r.env, NULL, &config, &host, &e) != ERR_OK) {
        fprintf(stderr, "%s\n", e.msg);
        return 2;
    }
    script_host_policy(host, &policy);
    for (int i = 0; i < reloads; i++) {
        char comment[40];
        snprintf(comment, sizeof comment, "-- edit %d\n", i);
        if (i == WARM_UP)
            warm_kib = resident_kib();
        write_file(dir, "split.lua", split_text, comment);
        script_reload(host, on_reload, &r);
        world_run(world);
        if (r.rc != ERR_OK || !r.changed)
            return 2;
        policy.plan(policy.self, &view, done_planning, &r);
        world_run(world);
        if (r.rc != ERR_OK)
            return 2;
    }
    long final_kib = resident_kib();
    struct script_bundle_info info;
    script_get_bundle_info(host, &info);
    printf("%llu reloads; resident memory %ld KiB after %d, %ld KiB at the end: %+ld KiB\n",
           (unsigned long long)info.reloads, warm_kib, WARM_UP, final_kib, final_kib - warm_kib);
    script_host_close(host);
    world_close(world);
    script_sources_release(sources);
    snprintf(path, sizeof path, "%s/split.lua", dir);
    unlink(path);
    rmdir(dir);
    return allowed_kib > 0 && reloads > WARM_UP && final_kib - warm_kib > allowed_kib;
}
