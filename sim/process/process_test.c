#include "sim_process/process.h"

#include <unistd.h>

#include "base/test.h"

static void run(void *spins, void *result)
{
    while (*(volatile bool *)spins)
        continue;
    *(bool *)result = sleep(2) == 0;
}

TEST(the_limit_counts_cpu_time)
{
    struct sim_process sleeper = sim_process_start(run, &(bool){ false }, sizeof(bool), 1),
                       spinner = sim_process_start(run, &(bool){ true }, sizeof(bool), 1);
    bool has_slept;
    char why[200];
    CHECK(sim_process_end(&sleeper, &has_slept, sizeof has_slept, why, sizeof why) && has_slept);
    CHECK(!sim_process_end(&spinner, &has_slept, sizeof has_slept, why, sizeof why));
    CHECK_CONTAINS(why, "within 1 s of CPU time");
}

TEST_MAIN()
