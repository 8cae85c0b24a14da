#include "base/must.h"

#include <signal.h>
#include <sys/resource.h>
#include <sys/wait.h>
#include <unistd.h>

#include "base/test.h"

TEST(must_grow_keeps_the_elements)
{
    uint64_t *items = NULL;
    uint32_t cap = 0;
    for (uint32_t count = 0; count < 1000; count++) {
        must_grow(items, cap, count + 1);
        CHECK(cap > count);
        items[count] = count;
    }
    for (uint32_t i = 0; i < 1000; i++)
        CHECK_EQ(items[i], i);
    free(items);
}

TEST(must_realloc_to_0_bytes_is_no_failure)
{
    void *memory = must_realloc(must_malloc(8), 0);
    CHECK(memory != NULL);
    free(memory);
}

[[noreturn]] static void run_out_of_memory(int errors)
{
    dup2(errors, STDERR_FILENO);
    signal(SIGABRT, SIG_DFL);
    setrlimit(RLIMIT_CORE, &(struct rlimit){ 0 });
    must_have(buf_reserve(&(struct buf){ 0 }, SIZE_MAX));
    _exit(0);
}

TEST(must_names_the_function_and_aborts)
{
    int ends[2], status;
    char text[100] = { 0 };
    CHECK_EQ(pipe(ends), 0);
    pid_t child = fork();
    CHECK(child >= 0);
    if (child == 0)
        run_out_of_memory(ends[1]);
    close(ends[1]);
    CHECK_EQ(waitpid(child, &status, 0), child);
    CHECK(WIFSIGNALED(status) && WTERMSIG(status) == SIGABRT);
    CHECK(read(ends[0], text, sizeof text - 1) > 0);
    const char *line = "flotilla: out of memory in run_out_of_memory()\n";
    CHECK(strncmp(text, line, strlen(line)) == 0); /* qemu-user adds a line */
    close(ends[0]);
}

TEST_MAIN()
