/* Runs all scripts in hostile/. Each one must end within its budget of instructions and its memory limit, and a second
 * run must end after the same number of instructions. Then each one runs without a budget and is cancelled: it must end
 * within END_WITHIN_MS of CPU time. */
#include <dirent.h>
#include <pthread.h>
#include <time.h>
#include <unistd.h>

#include "base/test.h"
#include "marshal.h"
#include "policy/sources.h"
#include "state.h"

enum {
    MEMORY = 32 << 20,
    INSTRUCTIONS = 2000000,
    CANCEL_AFTER_MS = 40,
#if defined(EMULATOR)
    END_WITHIN_MS = 25000,
#elif defined(__SANITIZE_ADDRESS__) || defined(__SANITIZE_THREAD__)
    END_WITHIN_MS = 2500, /* instrumented code is several times slower */
#else
    END_WITHIN_MS = 250,
#endif
};

struct script {
    char name[64];
    struct buf text;
    err_t expect;
    /* The budget. Default: INSTRUCTIONS. A script with slow instructions sets it with a line "-- instructions: N". */
    uint64_t instructions;
};

static int load_and_call(lua_State *L)
{
    struct script *script = lua_touserdata(L, 1);
    char chunk[80];
    snprintf(chunk, sizeof chunk, "@%s", script->name);
    if (script_sources_compile(L, buf_bytes(&script->text), chunk) != 0)
        return lua_error(L);
    lua_call(L, 0, 1);
    /* reading the result counts for the limits, too */
    script_marshal_read(L, -1, SCRIPT_MARSHAL_LENIENT);
    return 0;
}

static struct script_state *open_state(uint64_t instructions)
{
    struct err e = { 0 };
    struct script_state *s = NULL;
    const struct script_state_config config = { .memory_bytes = MEMORY,
                                                .instructions = instructions };
    CHECK_OK(script_state_open(&config, &s, &e), e);
    return s;
}

/* ---- The scripts --------------------------------------------------------------------------- */

static struct buf read_whole(const char *path)
{
    struct buf b = { 0 };
    FILE *f = fopen(path, "rb");
    char block[4096];
    size_t n;
    if (f == NULL)
        fail_msg("cannot read %s", path);
    while ((n = fread(block, 1, sizeof block, f)) > 0)
        if (buf_append(&b, bytes_from(block, n)) != ERR_OK)
            abort();
    fclose(f);
    return b;
}

/* Returns the code with which the script must end. A line such as "-- expect: ERR_BUDGET" in the script names it. */
static err_t expectation(const struct script *script)
{
    static const struct {
        const char *line;
        err_t rc;
    } known[] = { { "-- expect: ERR_BUDGET\n", ERR_BUDGET },
                  { "-- expect: ERR_SCRIPT\n", ERR_SCRIPT },
                  { "-- expect: ERR_OK\n", ERR_OK } };
    for (size_t i = 0; i < 3; i++)
        if (memmem(script->text.data, script->text.len, known[i].line, strlen(known[i].line)) !=
            NULL)
            return known[i].rc;
    fail_msg("%s: no line \"-- expect: ERR_BUDGET | ERR_SCRIPT | ERR_OK\"", script->name);
    return ERR_INTERNAL;
}

static uint64_t budget_of(const struct script *script)
{
    static const char mark[] = "-- instructions: ";
    const char *at = memmem(script->text.data, script->text.len, mark, sizeof mark - 1);
    return at != NULL ? strtoull(at + sizeof mark - 1, NULL, 10) : INSTRUCTIONS;
}

/* Calls `each` for every script. Returns how many there are. */
static int for_each_script(void (*each)(struct script *script))
{
    char dir[512], path[1024];
    const char *source = getenv("FLOTILLA_SOURCE");
    snprintf(dir, sizeof dir, "%s/runtime/script/hostile", source != NULL ? source : ".");
    struct dirent **entries;
    int n = scandir(dir, &entries, NULL, alphasort), count = 0;
    if (n < 0)
        fail_msg("cannot list %s (set FLOTILLA_SOURCE)", dir);
    for (int i = 0; i < n; i++) {
        struct script script = { 0 };
        if (strstr(entries[i]->d_name, ".lua") != NULL) {
            snprintf(script.name, sizeof script.name, "%s", entries[i]->d_name);
            snprintf(path, sizeof path, "%s/%s", dir, entries[i]->d_name);
            script.text = read_whole(path);
            script.expect = expectation(&script);
            script.instructions = budget_of(&script);
            each(&script);
            buf_free(&script.text);
            count++;
        }
        free(entries[i]);
    }
    free(entries);
    return count;
}

/* ---- With a budget of instructions --------------------------------------------------------- */

static int unexpected_results;

/* Runs a script twice. It must end as expected, within its memory limit and after the same number of instructions. */
static void check_budget(struct script *script)
{
    uint64_t used[2];
    bool hit_memory_limit = false;
    for (int i = 0; i < 2; i++) {
        struct err e = { 0 };
        struct script_state *s = open_state(script->instructions);
        err_t rc = script_state_run(s, NULL, load_and_call, script, &e);
        if (rc != script->expect) {
            print_message("%s: %s (%s), not %s\n", script->name, err_name(rc), e.msg,
                          err_name(script->expect));
            unexpected_results++;
        }
        if (rc != ERR_OK && e.msg[0] == '\0')
            fail_msg("%s: an error without a message", script->name);
        if (s->memory_peak > MEMORY)
            fail_msg("%s: %llu bytes, above the cap", script->name,
                     (unsigned long long)s->memory_peak);
        hit_memory_limit = s->breach == ERR_NOMEM;
        if (getenv("VERBOSE") != NULL)
            print_message("%s: %s after %llu\n", script->name, err_name(rc),
                          (unsigned long long)s->instructions);
        used[i] = s->instructions;
        script_state_close(s);
    }
    /* If a script ends at its memory limit, its two runs may differ by up to 2 %, because the garbage collector
     * frees strings in a different order in each state. */
    uint64_t difference = used[0] > used[1] ? used[0] - used[1] : used[1] - used[0];
    if (difference > (hit_memory_limit ? used[0] / 50 : 0)) {
        print_message("%s: ended at instruction %llu, then at %llu\n", script->name,
                      (unsigned long long)used[0], (unsigned long long)used[1]);
        unexpected_results++;
    }
}

TEST(hostile_scripts_end_within_their_budget)
{
    int count = for_each_script(check_budget);
    print_message("%d hostile scripts\n", count);
    CHECK(count >= 40);
    CHECK_EQ(unexpected_results, 0);
}

TEST(hostile_bytecode_is_refused)
{
    struct err e = { 0 };
    struct script script = { .name = "bytecode" };
    struct script_state *s = open_state(INSTRUCTIONS);
    CHECK_EQ(buf_append(&script.text, bytes_from("\x1bLJ\x02\x02\x00", 6)), ERR_OK);
    CHECK_EQ(script_state_run(s, NULL, load_and_call, &script, &e), ERR_SCRIPT);
    CHECK_CONTAINS(e.msg, "bytecode");
    script_state_close(s);
    buf_free(&script.text);
}

/* ---- Without a budget: cancelled ----------------------------------------------------------- */

struct script_thread {
    struct script *script;
    struct script_stop stop;
    atomic_int phase; /* 0: the script runs; 1: it has ended; 2: the thread may end, too */
    err_t rc;
};

static uint64_t cpu_ns(clockid_t clock)
{
    struct timespec t;
    if (clock_gettime(clock, &t) != 0)
        return 0;
    return (uint64_t)t.tv_sec * 1000000000u + (uint64_t)t.tv_nsec;
}

static void *thread_main(void *arg)
{
    struct script_thread *w = arg;
    struct err e = { 0 };
    struct script_state *s = open_state(UINT64_MAX / 2);
    w->rc = script_state_run(s, &w->stop, load_and_call, w->script, &e);
    atomic_store(&w->phase, 1);
    /* wait until the other thread has read this thread's clock */
    while (atomic_load(&w->phase) != 2)
        usleep(100);
    script_state_close(s);
    return NULL;
}

static uint64_t slowest_ns;

/* Runs a script without a budget, cancels it, and checks that it ends soon. */
static void check_cancel(struct script *script)
{
    struct script_thread w = { .script = script };
    pthread_t thread;
    clockid_t clock;
    if (pthread_create(&thread, NULL, thread_main, &w) != 0 ||
        pthread_getcpuclockid(thread, &clock) != 0)
        fail_msg("no thread");
    while (atomic_load(&w.phase) == 0 && cpu_ns(clock) < CANCEL_AFTER_MS * 1000000u)
        usleep(500);
    uint64_t cancelled_at = cpu_ns(clock);
    atomic_store(&w.stop.reason, ERR_CANCELLED);
    while (atomic_load(&w.phase) == 0)
        usleep(200);
    uint64_t took = cpu_ns(clock) - cancelled_at;
    atomic_store(&w.phase, 2);
    pthread_join(thread, NULL);
    slowest_ns = took > slowest_ns ? took : slowest_ns;
    if (took > END_WITHIN_MS * 1000000ull)
        fail_msg("%s: went on for %llu ms after it was cancelled", script->name,
                 (unsigned long long)took / 1000000);
    /* A script that can end by itself may do so before it is cancelled. A script whose expected result is ERR_BUDGET is
     * endless: it must be stopped, by the cancellation or by its memory limit. */
    if (script->expect != ERR_BUDGET && w.rc != script->expect && w.rc != ERR_CANCELLED)
        fail_msg("%s: %s, not %s", script->name, err_name(w.rc), err_name(script->expect));
    if (script->expect == ERR_BUDGET && w.rc != ERR_CANCELLED && w.rc != ERR_BUDGET)
        fail_msg("%s: ended by itself, with %s", script->name, err_name(w.rc));
}

TEST(hostile_scripts_can_be_cancelled)
{
    for_each_script(check_cancel);
    print_message("the slowest needed %.1f ms of its thread's time after it was cancelled\n",
                  (double)slowest_ns / 1e6);
}

TEST_MAIN()
