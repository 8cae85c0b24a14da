#include "sim_process/process.h"

#include <errno.h>
#include <malloc.h>
#include <signal.h>
#include <stdint.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/mman.h>
#include <sys/time.h>
#include <sys/wait.h>
#include <unistd.h>

#ifdef FLOTILLA_COVERAGE
void __gcov_dump(void); /* writes the coverage counters of GCC, which _exit() does not do */
#else
static void __gcov_dump(void)
{
}
#endif

static bool write_all(int to, const void *data, size_t len)
{
    const char *at = data;
    while (len > 0) {
        ssize_t n = write(to, at, len);
        if (n < 0 && errno == EINTR)
            continue;
        if (n <= 0)
            return false;
        at += n;
        len -= (size_t)n;
    }
    return true;
}

static bool read_all(int from, void *data, size_t len)
{
    char *at = data;
    while (len > 0) {
        ssize_t n = read(from, at, len);
        if (n < 0 && errno == EINTR)
            continue;
        if (n <= 0)
            return false;
        at += n;
        len -= (size_t)n;
    }
    return true;
}

static int wait_for(pid_t pid)
{
    int status = 0;
    while (waitpid(pid, &status, 0) < 0 && errno == EINTR)
        ;
    return status;
}

/* Makes the heap use huge pages. A run allocates about 30 MB in small pieces, and huge pages save a third of its
 * processor time. One large block is allocated, marked for huge pages and freed. With the two mallopt() settings this
 * block stays in the heap, so later allocations use it. */
static void prepare_memory(void)
{
    enum { HUGE_PAGE = 2 << 20, HEAP = 15 * HUGE_PAGE };
    if (mallopt(M_MMAP_THRESHOLD, 32 << 20) != 1 || mallopt(M_TRIM_THRESHOLD, 1 << 30) != 1)
        return; /* not the allocator of glibc */
    char *heap = malloc(HEAP);
    if (heap != NULL) {
        size_t skip = HUGE_PAGE - (uintptr_t)heap % HUGE_PAGE; /* to the next huge page boundary */
        (void)madvise(heap + skip, HEAP - HUGE_PAGE, MADV_HUGEPAGE);
    }
    free(heap);
}

struct sim_process sim_process_start(void (*run)(void *arg, void *result), void *arg, size_t size,
                                     unsigned seconds_max)
{
    int ends[2];
    struct sim_process p = { .seconds_max = seconds_max };
    fflush(NULL); /* else the child would print buffered output again */
    if (pipe(ends) != 0 || (p.pid = fork()) < 0) {
        perror("could not start a run");
        abort();
    }
    if (p.pid == 0) {
        void *result = calloc(1, size);
        if (result == NULL)
            abort();
        close(ends[0]);
        setitimer(ITIMER_PROF, &(struct itimerval){ .it_value.tv_sec = seconds_max }, NULL);
        prepare_memory();
        run(arg, result);
        fflush(NULL);
        __gcov_dump();
        _exit(write_all(ends[1], result, size) ? 0 : 1);
    }
    close(ends[1]);
    p.from = ends[0];
    return p;
}

bool sim_process_end(struct sim_process *p, void *result, size_t size, char *why, size_t cap)
{
    bool complete = read_all(p->from, result, size);
    close(p->from);
    int status = wait_for(p->pid);
    int signal_number = WIFSIGNALED(status) ? WTERMSIG(status) : 0;
    if (complete)
        return true;
    memset(result, 0, size);
    if (signal_number == SIGPROF)
        snprintf(why, cap, "the run did not end within %u s of CPU time", p->seconds_max);
    else
        snprintf(why, cap,
                 "the code under test ended the process (%s %d); its output above says why",
                 signal_number != 0 ? "signal" : "exit code",
                 signal_number != 0 ? signal_number : WEXITSTATUS(status));
    return false;
}

void sim_process_kill(struct sim_process *p)
{
    kill(p->pid, SIGKILL);
    close(p->from);
    (void)wait_for(p->pid);
}
