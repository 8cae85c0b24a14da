/* tests/upgrade/abbreviations.sh checks the options of all releases. */
#include "abbreviations.h"

#include "base/test.h"

static const struct cli_option options[] = {
    { .name = "accept-all" },
    { .name = "accept-loss" },
    { .name = "accept-panic" },
    { .name = "confirm" },
    { .name = "config", .argument = "FILE" },
    { .name = "times" },
    { .name = "zeal" },
    { .name = "zero" },
    { 0 },
};

static const char *meaning(const char *command, const char *name)
{
    const struct cli_option *o =
        abbreviations_find(&(struct cli_command){ .name = command, .options = options }, name);
    return o != NULL ? o->name : "";
}

TEST(abbreviation_means_the_oldest_option)
{
    CHECK_STR(meaning("start", "accept"), "accept-panic");
    CHECK_STR(meaning("start", "accept-a"), "accept-all");
    CHECK_STR(meaning("start", "c"), "config");
    CHECK_STR(meaning("start", "time"), "timeout");
    CHECK_STR(meaning("start", "ze"), "");
    CHECK_STR(meaning("start", ""), "");
    CHECK_STR(meaning("own verb", "accept"), "");
    CHECK_STR(meaning("own verb", "n"), "namespace");
}

TEST(abbreviation_takes_its_argument)
{
    struct cli_command start = { .name = "start", .options = options, .most = 2, .connects = true };
    struct cli cli = { .command = &start, .out = stdout, .err = stderr };
    char line[] = "start a --conf -file --accept b --time=7", *words[7], *rest = line;
    int count = 0, first = 1;
    bool help = false;
    while (rest != NULL)
        words[count++] = strsep(&rest, " ");
    CHECK_EQ(cli_parse(&cli, count, words, &first, &help), -1);
    CHECK_STR(cli_given(&cli, "config"), "-file");
    CHECK(cli_given(&cli, "accept-panic") != NULL && cli_given(&cli, "accept-loss") == NULL);
    CHECK_EQ(cli.timeout_ms, 7);
    CHECK_EQ(first, 5);
    CHECK_STR(words[5], "a");
    CHECK_STR(words[6], "b");
}

TEST_MAIN()
