/* The program's own commands on simulated nodes. These runs are in this process, so that sanitizers see their leaks. */
#include "base/test.h"
#include "cli.h"
#include "sim_cluster/run.h"

static void run(const char *load, struct run_result *ret)
{
    const struct run_plan plan = { .seed = 4,
                                   .nodes = RUN_NODES_DEFAULT,
                                   .seconds = 4,
                                   .is_short = true,
                                   .load = load,
                                   .program = cli_main_on,
                                   .faults.allowed = NEMESIS_DEFAULT_MASK };
    run_one(&plan, &(struct run_output){ .log = LOGGER_ERROR }, ret);
    CHECK_STR(ret->why, "");
    CHECK(ret->changes.rounds > 0);
}

TEST(continuous_backup_is_checked_and_its_run_repeats_exactly)
{
    static struct run_result first, second;
    run("changes", &first);
    run("changes", &second);
    CHECK(first.side[SIDE_CHANGES] > 0);
    CHECK_EQ(first.hash, second.hash);
}

TEST(switchover_is_checked)
{
    static struct run_result result;
    run("switchover", &result);
    CHECK(result.side[SIDE_SWITCHOVER] > 0);
    CHECK(result.changes.standbys + result.changes.restores > 0);
}

TEST_MAIN()
