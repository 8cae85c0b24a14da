/* Runs a fuzz target without libFuzzer: `fuzz_x PATH...`. Each PATH is a file, or a folder with files. After these
 * files come mutants (inputs.h). Environment variables:
 *
 *   FUZZ_MUTANTS          number of mutants; default: 0
 *   FUZZ_MUTANTS_FACTOR   multiplies FUZZ_MUTANTS; default: 1
 *   FUZZ_SEED             seed of the mutants, or "random"; default: 1
 *
 * A child process runs the inputs. Before each input it writes the input's number to shared memory. If the child fails,
 * the parent creates the input with this number again, prints it and writes it to a file. */
#include <signal.h>
#include <string.h>
#include <sys/mman.h>
#include <sys/prctl.h>
#include <sys/random.h>
#include <sys/resource.h>
#include <sys/wait.h>
#include <unistd.h>

#include "base/base64.h"
#include "fuzz.h"
#include "inputs.h"

/* The limits that scripts/fuzz.sh gives to libFuzzer. After INPUT_TIMEOUT_S, SIGALRM ends the child process. An input
 * normally takes milliseconds, so one that reaches the limit is in an endless loop. */
enum { INPUT_TIMEOUT_S = 10, RESIDENT_KIB_MAX = 1024 * 1024 };

/* The address sanitizer calls this function when the program starts. */
__attribute__((visibility("default"))) const char *__asan_default_options(void);
const char *__asan_default_options(void)
{
    return "max_allocation_size_mb=64";
}

static uint64_t env_number(const char *name, uint64_t default_value)
{
    const char *text = getenv(name);
    return text != NULL && text[0] != '\0' ? strtoull(text, NULL, 0) : default_value;
}

static uint64_t env_seed(void)
{
    const char *text = getenv("FUZZ_SEED");
    uint64_t seed = env_number("FUZZ_SEED", 1);
    if (text != NULL && strcmp(text, "random") == 0)
        FUZZ_CHECK(getrandom(&seed, sizeof seed, 0) == sizeof seed);
    return seed;
}

/* Runs the target on `count` inputs. Sets `*current` to the number of the running input, for the parent process. */
static void run(const struct inputs *inputs, uint64_t count, volatile uint64_t *current)
{
    for (uint64_t i = 0; i < count; i++) {
        struct bytes in = inputs_get(inputs, i);
        *current = i;
        alarm(INPUT_TIMEOUT_S);
        LLVMFuzzerTestOneInput(in.data, in.len);
        free((void *)(uintptr_t)in.data);
        struct rusage usage;
        FUZZ_CHECK(getrusage(RUSAGE_SELF, &usage) == 0 && usage.ru_maxrss <= RESIDENT_KIB_MAX);
    }
    alarm(0);
    *current = count;
}

/* Writes the failing input `i` to a file, and prints a command that reproduces the failure. The command contains the
 * input in base64, so it works also for somebody who has only the log of the run. */
static void report_finding(const struct inputs *inputs, uint64_t i, const char *program)
{
    char name[64], path[256];
    const char *base = strrchr(program, '/');
    struct bytes in = inputs_get(inputs, i);
    struct buf text = { 0 };
    snprintf(path, sizeof path, "%s.finding", base != NULL ? base + 1 : program);
    FILE *f = fopen(path, "wb");
    if (f != NULL) {
        fwrite(in.data, 1, in.len, f);
        fclose(f);
    }
    FUZZ_CHECK(base64_encode(in, &text) == ERR_OK);
    printf("fuzz: FINDING: %s, kept as %s\nfuzz: repeat: base64 -d <<<'%.*s' >input; %s input\n",
           inputs_name(inputs, i, name), path, (int)text.len, (const char *)text.data, program);
    buf_free(&text);
    free((void *)(uintptr_t)in.data);
}

int main(int argc, char **argv)
{
    uint64_t seed = env_seed();
    struct inputs *inputs = inputs_open(argv + 1, argc - 1, seed);
    uint64_t count = inputs_file_count(inputs) +
                     env_number("FUZZ_MUTANTS", 0) * env_number("FUZZ_MUTANTS_FACTOR", 1);
    volatile uint64_t *current =
        mmap(NULL, sizeof *current, PROT_READ | PROT_WRITE, MAP_SHARED | MAP_ANONYMOUS, -1, 0);
    FUZZ_CHECK(current != MAP_FAILED);
    printf("fuzz: %zu files, %llu inputs, seed %llu\n", inputs_file_count(inputs),
           (unsigned long long)count, (unsigned long long)seed);
    fflush(stdout);
    pid_t child = fork();
    FUZZ_CHECK(child >= 0);
    if (child == 0) {
        prctl(PR_SET_PDEATHSIG, SIGKILL);
        run(inputs, count, current);
        inputs_free(inputs);
        exit(0);
    }
    int status;
    FUZZ_CHECK(waitpid(child, &status, 0) == child);
    if (status != 0 && *current < count)
        report_finding(inputs, *current, argv[0]);
    else if (status != 0)
        printf(
            "fuzz: FINDING: every input passed, but the process failed at its end: a memory leak?\n");
    inputs_free(inputs);
    return status != 0;
}
