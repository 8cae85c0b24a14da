#include "sim_cluster/seeds.h"

#include "base/test.h"

TEST(seeds_parse_lists_of_faults)
{
    uint64_t set;
    char bad[32];
    CHECK(seeds_parse_faults("all", &set, bad));
    CHECK_EQ(set, NEMESIS_DEFAULT_MASK);
    CHECK(seeds_parse_faults("none", &set, bad));
    CHECK_EQ(set, 0);
    CHECK(seeds_parse_faults("kill,power", &set, bad));
    CHECK_EQ(set, 3); /* these are the kinds 0 and 1 */
    CHECK(seeds_parse_faults("-kill,-power", &set, bad));
    CHECK_EQ(set, NEMESIS_DEFAULT_MASK & ~UINT64_C(3));
    CHECK(seeds_parse_faults("all,lie", &set, bad));
    CHECK(set != NEMESIS_DEFAULT_MASK && (set & NEMESIS_DEFAULT_MASK) == NEMESIS_DEFAULT_MASK);
    CHECK(!seeds_parse_faults("kill,powr", &set, bad));
    CHECK_STR(bad, "powr");
}

TEST(seeds_parse_lists_of_attacks)
{
    struct nemesis_plan plan = { 0 };
    CHECK(seeds_parse_skip("0,5,62-65", &plan));
    CHECK_EQ(plan.skipped[0], UINT64_C(3) << 62 | 33); /* bits 62 and 63; 33 has the bits 0 and 5 */
    CHECK_EQ(plan.skipped[1], 3);                      /* attacks 64 and 65 */
    CHECK(!seeds_parse_skip("x", &plan));
    CHECK(!seeds_parse_skip("5-3", &plan));
    CHECK(!seeds_parse_skip("1024", &plan)); /* NEMESIS_ATTACKS_MAX */
    CHECK(!seeds_parse_skip("1;2", &plan));
}

/* Executes the runs of a plan, and returns the exit code. `text` gets the output; the caller frees it. */
static int seeds_run_to_text(struct seeds_plan *plan, char **text)
{
    size_t len = 0;
    FILE *out = open_memstream(text, &len);
    int code = seeds_run(plan, out);
    fclose(out);
    return code;
}

TEST(seeds_run_in_parallel_and_are_summed)
{
    struct seeds_plan plan = {
        .first = { .seed = 1, .nodes = 1, .seconds = 60, .load = "settings" },
        .count = 4,
        .jobs = 2,
        .repeat_every = 2,
        .output.log = LOGGER_ERROR
    };
    plan.first.faults.allowed = NEMESIS_DEFAULT_MASK;
    char *text = NULL;
    CHECK_EQ(seeds_run_to_text(&plan, &text), RUN_PASSED);
    CHECK_CONTAINS(text, "4 passed, 0 failed, 0 void");
    /* minutes:seconds of a start, 60 s of load, and the final checks, which may wait for timers and sweepers */
    CHECK_CONTAINS(text, "seed 4  virtual ");
    const char *time = strstr(text, "seed 4  virtual ") + strlen("seed 4  virtual ");
    CHECK(time[0] >= '1' && time[0] <= '4' && time[1] == ':');
    free(text);
}

/* A failure is repeated with fewer faults and less time, and printed as one command. */
TEST(seeds_shrink_a_failure_to_one_command)
{
    char bad[32];
    struct seeds_plan plan = { .first = { .nodes = 1, .seconds = 120, .load = "settings" },
                               .count = 1,
                               .jobs = 1,
                               .shrink = true,
                               .output.log = LOGGER_ERROR };
    CHECK(seeds_parse_faults("power,effect,lane,chop,clock,lie", &plan.first.faults.allowed, bad));
    char *text = NULL;
    size_t len = 0;
    FILE *out = open_memstream(&text, &len);
    for (plan.first.seed = 4; seeds_run(&plan, out) != RUN_FAILED; plan.first.seed--)
        CHECK(plan.first.seed > 1);
    fclose(out);
    const char *smaller = strstr(text, "  smaller: flotilla sim --seed ");
    CHECK(smaller != NULL);
    char line[500];
    snprintf(line, sizeof line, "%.*s", (int)strcspn(smaller, "\n"), smaller);
    /* the lying disk causes the failure, so it stays; kinds that play no part in it are gone */
    CHECK_CONTAINS(line, "lie");
    CHECK(strstr(line, "chop") == NULL && strstr(line, "clock") == NULL);
    free(text);
}

TEST(seeds_without_a_fault_are_void)
{
    struct seeds_plan plan = { .first = { .seed = 1, .nodes = 1, .seconds = 4 },
                               .count = 1,
                               .jobs = 1,
                               .output.log = LOGGER_ERROR };
    plan.first.faults.allowed = NEMESIS_DEFAULT_MASK; /* the run ends before the first storm */
    char *text = NULL;
    CHECK_EQ(seeds_run_to_text(&plan, &text), RUN_VOID);
    CHECK_CONTAINS(text, "no fault took effect");
    free(text);
}

TEST_MAIN()
