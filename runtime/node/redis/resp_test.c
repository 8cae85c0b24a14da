#include "resp.h"

#include "base/msgpack.h"
#include "base/must.h"
#include "base/test.h"

/* Returns the commands as "GET,k;PING;", and the error after them. The input arrives in pieces of `step` bytes. */
static const char *parsed_in_steps(const char *input, size_t step, char ret[400])
{
    struct resp_parser p = { .command_max = 100 };
    struct buf out = { 0 };
    struct err e = { 0 };
    size_t len = strlen(input);
    err_t rc = ERR_OK;
    ret[0] = '\0';
    for (size_t at = 0; rc == ERR_OK && at < len; at += step)
        rc = resp_parse(&p, bytes_from(input + at, len - at < step ? len - at : step), &out, &e);
    for (struct bytes rest = bytes_from(out.data, out.len - p.partial); rest.len > 0;) {
        struct resp_command command = resp_take_command(&rest);
        uint32_t count;
        if (msgpack_check_list(command.encoded, &count, NULL) != ERR_OK || count != command.count)
            strcat(ret, "(no MessagePack)");
        for (uint32_t i = 0; i < command.count; i++)
            sprintf(ret + strlen(ret), "%s%.*s", i > 0 ? "," : "",
                    RESP_QUOTE(resp_argument(command, i)));
        strcat(ret, ";");
    }
    strcat(ret, e.msg);
    buf_free(&out);
    buf_free(&p.line);
    return ret;
}

#define CHECK_PARSED(input, want)                                                                  \
    for (size_t step = 1; step <= strlen(input); step++)                                           \
    CHECK_STR(parsed_in_steps(input, step, (char[400]){ 0 }), want)

TEST(arrays_are_parsed_wherever_the_input_is_cut)
{
    CHECK_PARSED("*2\r\n$3\r\nGET\r\n$4\r\na\r\nb\r\n*1\r\n$4\r\nPING\r\n", "GET,a\r\nb;PING;");
    CHECK_PARSED("*0\r\n*-1\r\n*2\r\n$0\r\n\r\n$0\r\n\r\n", ",;");
    CHECK_PARSED("*1\r\n$1\r\na\r\n*2\r\n$1\r\nb\r\n$1\r\nc\r", "a;");
}

TEST(inline_commands_have_quotes_and_escapes)
{
    CHECK_PARSED("\r\n  set  k\tv \r\nping\n", "set,k,v;ping;");
    CHECK_PARSED("a \"b c\\x41\\n\\\"\\xz\" 'd\\'\\n' \"\" e\"f\"\r\n", "a,b cA\n\"xz,d'\\n,,ef;");
    CHECK_PARSED("a\nb \"c\n", "a;unbalanced quotes in request");
    CHECK_PARSED("b \"c\"d\n", "unbalanced quotes in request");
}

TEST(malformed_input_ends_after_the_commands_before_it)
{
    CHECK_PARSED("a\r\n*x\r\nb\r\n", "a;invalid multibulk length");
    CHECK_PARSED("*2147483648\r\n", "invalid multibulk length");
    CHECK_PARSED("*2\r\n$1\r\na\r\n:1\r\n", "expected '$', got ':'");
    CHECK_PARSED("*1\r\n$-1\r\n", "invalid bulk length");
    CHECK_PARSED("*1\r\n$536870913\r\n", "invalid bulk length");
    CHECK_PARSED("*1\r\n$1\r\nab\r\n", "a bulk string is longer than its length");
}

TEST(a_line_has_a_limit)
{
    char *line = must_format("%*s\n", RESP_LINE_MAX + 1, "a"), text[400];
    CHECK_STR(parsed_in_steps(line + 1, 1000, text), "a;");
    CHECK_STR(parsed_in_steps(line, 1000, text), "too big inline request");
    free(line);
}

TEST(a_command_above_the_limit_loses_its_arguments)
{
    char *fits = must_format("*2\r\n$1\r\na\r\n$84\r\n%84s\r\n", ""), text[400];
    char *input = must_format("x\n*3\r\n$1\r\na\r\n$85\r\n%85s\r\n$1\r\nb\r\ny\n", "");
    CHECK_EQ(strlen(parsed_in_steps(fits, 7, text)), 87);
    CHECK_PARSED(input, "x;;y;");
    free(fits);
    free(input);
}

TEST(patterns_match_as_in_redis)
{
    static const char *const matching[][2] = {
        { "", "" },         { "*", "" },      { "a*b*c", "abxbc" }, { "a?c", "abc" },
        { "[a-c]x", "bx" }, { "[c-a]", "b" }, { "[^a]", "b" },      { "\\*", "*" },
        { "[\\]]", "]" },   { "a\\", "a\\" }, { "[ab", "b" },
    };
    static const char *const others[][2] = {
        { "", "a" },
        { "?", "" },
        { "a*b", "abc" },
        { "[^a]", "a" },
        { "\\*", "a" },
        { "[]", "a" },
        { "a*a*a*a*a*a*a*a*a*a*a*a*b", "aaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaa" },
    };
    for (size_t i = 0; i < sizeof matching / sizeof *matching; i++)
        CHECK(resp_matches(BYTES(matching[i][0]), BYTES(matching[i][1]), &(int64_t){ 1000 }));
    for (size_t i = 0; i < sizeof others / sizeof *others; i++)
        CHECK(!resp_matches(BYTES(others[i][0]), BYTES(others[i][1]), &(int64_t){ 1000 }));
}

TEST(a_match_ends_with_its_steps)
{
    int64_t steps = 3;
    CHECK(resp_matches(BYTES("ab*"), BYTES("abcdefgh"), &steps) && steps == 0);
    steps = 10;
    CHECK(!resp_matches(BYTES("*[abcdefg]"), BYTES("xxa"), &steps) && steps < 0);
}

TEST(a_reply_is_taken_whole)
{
    static const char *const replies[] = {
        ":5\r\n",
        "$-1\r\n",
        "*-1\r\n",
        "_\r\n",
        "$3\r\na\r\n\r\n",
        "=5\r\ntxt:a\r\n",
        "*2\r\n%1\r\n+2\r\n,3\r\n~1\r\n-ERR\r\n",
    };
    for (size_t i = 0; i < sizeof replies / sizeof *replies; i++) {
        char *two = must_format("%s+OK\r\n", replies[i]);
        struct bytes rest = BYTES(two), cut = bytes_from(two, strlen(replies[i]) - 1);
        struct bytes first = resp_take_reply(&rest);
        CHECK(bytes_equal(first, BYTES(replies[i])) && bytes_equal(rest, BYTES("+OK\r\n")));
        CHECK_EQ(resp_take_reply(&cut).len, 0);
        free(two);
    }
}

TEST(an_error_is_one_line)
{
    struct buf out = { 0 };
    resp_put_error(&out, "ERR %s", "a\r\n+OK");
    CHECK(bytes_equal(buf_bytes(&out), BYTES("-ERR a  +OK\r\n")));
    buf_free(&out);
}

TEST_MAIN()
