#include "base/logger.h"
#include "base/test.h"
#include "base/utf8.h"

#include <jansson.h>
#include <pthread.h>
#include <stdatomic.h>

/* The clock and the output of a logger. */
struct fixture {
    uint64_t now;
    struct buf out;
    unsigned lines;
};

static uint64_t fixture_wall(void *user)
{
    return ((struct fixture *)user)->now;
}

static void fixture_write(void *user, struct bytes line)
{
    struct fixture *w = user;
    CHECK(line.len > 0 && line.data[line.len - 1] == '\n');
    CHECK(memchr(line.data, '\n', line.len - 1) == NULL);
    CHECK_EQ(buf_append(&w->out, line), ERR_OK);
    w->lines++;
}

static struct logger *new_logger(struct fixture *w, enum logger_format format, unsigned burst,
                                 unsigned ring)
{
    *w = (struct fixture){ .now = 1767323045678000000 };
    struct logger *l = logger_new(&(struct logger_config){ .level = LOGGER_INFO,
                                                           .format = format,
                                                           .wall = fixture_wall,
                                                           .write = fixture_write,
                                                           .user = w,
                                                           .burst = burst,
                                                           .ring = ring });
    CHECK(l != NULL);
    return l;
}

/* Returns the text that was written since the last call. */
static const char *take_output(struct fixture *w)
{
    static char out[3 * LOGGER_LINE_MAX];
    CHECK(w->out.len < sizeof out);
    if (w->out.len > 0)
        memcpy(out, w->out.data, w->out.len);
    out[w->out.len] = '\0';
    buf_clear(&w->out);
    return out;
}

static void close_logger(struct logger *l, struct fixture *w)
{
    logger_free(l);
    buf_free(&w->out);
}

TEST(logger_logfmt_quotes_what_needs_it)
{
    struct fixture w;
    struct logger *l = new_logger(&w, LOGGER_LOGFMT, 0, 0);
    struct err e = { ERR_NOT_FOUND, "no \"x\" in a=b" };
    logger_info(l, "region split", logger_u64("region", 12),
                logger_bytes("cut", bytes_from("k\0\xff\\\"", 5)),
                logger_text("who", "J\xc3\xbcrgen\x01"), logger_text("bare", "a-b/c"),
                logger_text("none", ""), logger_text("eq", "a=b"), logger_i64("delta", -3),
                logger_double("load", 0.25), logger_bool("leader", true), logger_err(&e));
    CHECK_STR(
        take_output(&w),
        "ts=2026-01-02T03:04:05.678Z level=info msg=\"region split\" region=12 "
        "cut=\"k\\x00\\xff\\\\\\\"\" who=\"J\xc3\xbcrgen\\x01\" bare=a-b/c none=\"\" eq=\"a=b\" "
        "delta=-3 load=0.25 leader=true error=NOT_FOUND reason=\"no \\\"x\\\" in a=b\"\n");
    logger_info(l, "ends", logger_text("of", "\n\xc2\x85\xe2\x80\xa8"));
    CHECK_CONTAINS(take_output(&w), " of=\"\\n\\u0085\\u2028\"\n");
    logger_warn(l, "alone");
    CHECK_STR(take_output(&w), "ts=2026-01-02T03:04:05.678Z level=warn msg=alone\n");
    close_logger(l, &w);
}

TEST(logger_json_is_read_back_by_a_json_parser)
{
    struct fixture w;
    struct logger *l = new_logger(&w, LOGGER_JSON, 0, 0);
    struct err e = { ERR_IO, "disk\tgone\n" };
    logger_error(l, "a \"b\"", logger_text("t", "x\x01\x1f\\ \xff\xc3\xbc"),
                 logger_bytes("k", bytes_from("\\x00 \0\n\xff", 8)),
                 logger_u64("n", UINT64_MAX / 2), logger_double("nan", 0.0 / 0.0),
                 logger_bool("b", false), logger_err(&e));
    json_t *o = json_loads(take_output(&w), 0, NULL);
    CHECK(o != NULL);
    CHECK_STR(json_string_value(json_object_get(o, "ts")), "2026-01-02T03:04:05.678Z");
    CHECK_STR(json_string_value(json_object_get(o, "level")), "error");
    CHECK_STR(json_string_value(json_object_get(o, "msg")), "a \"b\"");
    CHECK_STR(json_string_value(json_object_get(o, "t")), "x\x01\x1f\\ \xef\xbf\xbd\xc3\xbc");
    CHECK_STR(json_string_value(json_object_get(o, "k")), "\\\\x00 \\x00\n\\xff");
    CHECK_EQ(json_integer_value(json_object_get(o, "n")), INT64_MAX);
    CHECK_STR(json_string_value(json_object_get(o, "nan")), "nan");
    CHECK(json_is_false(json_object_get(o, "b")));
    CHECK_STR(json_string_value(json_object_get(o, "error")), "IO");
    CHECK_STR(json_string_value(json_object_get(o, "reason")), "disk\tgone\n");
    json_decref(o);
    close_logger(l, &w);
}

TEST(logger_writes_any_byte_in_one_valid_line)
{
    for (enum logger_format f = LOGGER_LOGFMT; f <= LOGGER_JSON; f++) {
        /* fixture_write() checks that the only newline is at the end */
        for (unsigned c = 1; c < 256; c++) {
            struct fixture w;
            struct logger *l = new_logger(&w, f, 0, 0);
            char value[3] = { 'a', (char)c, '\0' };
            logger_info(l, "m", logger_text("t", value), logger_bytes("b", BYTES(value)));
            if (f == LOGGER_JSON) {
                json_t *o = json_loads(take_output(&w), 0, NULL);
                CHECK(o != NULL);
                CHECK(c >= 0x80 || strcmp(json_string_value(json_object_get(o, "t")), value) == 0);
                json_decref(o);
            }
            close_logger(l, &w);
        }
    }
}

TEST(logger_replaces_bytes_that_are_not_utf8)
{
    static const char *const bad[] = {
        "\xc0\x80",         "\xed\xa0\x80", "\xf4\x90\x80\x80",     "\xe2\x82",
        "\xf0\x80\x80\x80", "\x80",         "\xf8\x88\x80\x80\x80", "\xe0\x9f\xbf"
    };
    for (size_t i = 0; i < sizeof bad / sizeof *bad; i++) {
        struct fixture w;
        struct logger *l = new_logger(&w, LOGGER_JSON, 0, 0);
        logger_info(l, "m", logger_text("t", bad[i]));
        const char *out = take_output(&w);
        CHECK_CONTAINS(out, "\"t\":\"\xef\xbf\xbd");
        json_t *o = json_loads(out, 0, NULL);
        CHECK(o != NULL);
        json_decref(o);
        close_logger(l, &w);
    }
}

TEST(logger_levels_at_run_time)
{
    struct fixture w;
    struct logger *l = new_logger(&w, LOGGER_LOGFMT, 0, 0);
    struct err e = { 0 };
    enum logger_level level;
    logger_debug(l, "hidden");
    CHECK_EQ(w.lines, 0);
    CHECK_OK(logger_level_parse("trace", &level, &e), e);
    logger_level_set(l, level);
    logger_debug(l, "shown");
    logger_trace(l, "shown");
    CHECK_EQ(w.lines, 2);
    logger_level_set(l, LOGGER_ERROR);
    logger_warn(l, "hidden");
    CHECK_EQ(w.lines, 2);
    CHECK_EQ(logger_level_parse("loud", &level, &e), ERR_INVALID_ARGUMENT);
    CHECK_CONTAINS(e.msg, "trace, debug, info, warn or error");
    CHECK_STR(logger_level_name(logger_level(l)), "error");
    logger_error((struct logger *)NULL, "nobody listens");
    close_logger(l, &w);
}

TEST(logger_long_lines_lose_fields_and_stay_well_formed)
{
    /* `big` is longer than a line. Escaped, `medium` has about 3000 bytes, so a line has room for one copy, not two. */
    static char big[6000], medium[1500];
    memset(big, 'x', sizeof big - 1);
    memset(medium, '\n', sizeof medium - 1);
    struct fixture w;
    struct logger *l = new_logger(&w, LOGGER_JSON, 0, 0);
    logger_info(l, "m", logger_text("big", big), logger_text("medium", medium),
                logger_text("again", medium), logger_u64("last", 7));
    const char *out = take_output(&w);
    CHECK(strlen(out) <= LOGGER_LINE_MAX);
    json_t *o = json_loads(out, 0, NULL);
    CHECK(o != NULL);
    CHECK(json_object_get(o, "big") == NULL && json_object_get(o, "again") == NULL);
    CHECK_STR(json_string_value(json_object_get(o, "medium")), medium);
    CHECK_EQ(json_integer_value(json_object_get(o, "last")), 7);
    CHECK(json_is_true(json_object_get(o, "truncated")));
    json_decref(o);
    close_logger(l, &w);
}

/* The node's name and the message are longer than a line. The name must be left out completely: if it were cut off,
 * it would lose its closing quote. */
TEST(logger_long_names_and_messages_leave_the_line_well_formed)
{
    static char name[6000];
    memset(name, '\n', sizeof name - 1);
    for (enum logger_format f = LOGGER_LOGFMT; f <= LOGGER_JSON; f++) {
        struct fixture w = { .now = 1 };
        struct logger *l = logger_new(&(struct logger_config){
            .format = f, .wall = fixture_wall, .write = fixture_write, .user = &w, .name = name });
        logger_write(l, LOGGER_WARN, name, (struct logger_field[]){ { 0 }, { 0 } });
        const char *out = take_output(&w);
        CHECK_CONTAINS(out, "truncated");
        CHECK(strstr(out, "node") == NULL);
        json_t *o = json_loads(out, 0, NULL);
        CHECK((o != NULL) == (f == LOGGER_JSON));
        json_decref(o);
        close_logger(l, &w);
    }
}

TEST(logger_repeated_lines_are_limited_and_counted)
{
    struct fixture w;
    struct logger *l = new_logger(&w, LOGGER_LOGFMT, /* burst */ 3, 0);
    for (int i = 0; i < 10; i++)
        logger_warn(l, "flood", logger_u64("i", (uint64_t)i));
    logger_warn(l, "other");
    CHECK_EQ(w.lines, 4);
    (void)take_output(&w);
    w.now += 1000000000;
    logger_warn(l, "flood", logger_u64("i", 10));
    CHECK_CONTAINS(take_output(&w), "msg=flood suppressed=7 i=10\n");
    logger_warn(l, "flood", logger_u64("i", 11));
    CHECK(strstr(take_output(&w), "suppressed") == NULL);
    /* the clock was set back; that must not suppress lines for an hour */
    w.now -= 3600ull * 1000000000;
    logger_warn(l, "flood");
    CHECK_CONTAINS(take_output(&w), "flood");
    close_logger(l, &w);
}

TEST(logger_tick_reports_suppressed_lines_of_the_last_second)
{
    struct fixture w;
    struct logger *l = new_logger(&w, LOGGER_LOGFMT, /* burst */ 2, 0);
    for (int i = 0; i < 10; i++)
        logger_info(l, "flood");
    (void)take_output(&w);
    logger_tick(l); /* nothing is reported, because more lines may follow in the same second */
    CHECK_STR(take_output(&w), "");
    w.now += 1000000000;
    logger_tick(l);
    CHECK_CONTAINS(take_output(&w), "level=warn msg=\"lines suppressed\" suppressed=8 of=flood\n");
    logger_tick(l);
    CHECK_STR(take_output(&w), "");
    close_logger(l, &w);
}

TEST(logger_each_limits_lines_separately)
{
    struct fixture w;
    struct logger *l = new_logger(&w, LOGGER_LOGFMT, /* burst */ 1, 0);
    for (uint64_t i = 0; i < 30; i++)
        logger_info(l, "slow store", logger_per_value(logger_u64("store", i % 3)));
    CHECK_EQ(w.lines, 3);
    close_logger(l, &w);
}

/* There are more kinds of lines than counters, so some kinds share a counter. The limit holds for them together. */
TEST(logger_too_many_kinds_of_lines_are_still_limited)
{
    struct fixture w;
    struct logger *l = new_logger(&w, LOGGER_LOGFMT, /* burst */ 1, 0);
    for (uint64_t i = 0; i < 5000; i++)
        logger_info(l, "kind", logger_per_value(logger_u64("i", i)));
    CHECK(w.lines >= 200 && w.lines <= 256);
    /* in the next second, a new kind is written again */
    w.lines = 0;
    w.now += 1000000000;
    logger_info(l, "kind", logger_per_value(logger_u64("i", 77777)));
    CHECK_EQ(w.lines, 1);
    close_logger(l, &w);
}

/* Callback of logger_recent(): appends the value of the line's last field, "i", to the fixture's output. */
static void collect_number(void *user, struct bytes line)
{
    struct fixture *w = user;
    const char *field = memmem(line.data, line.len, "i=", 2);
    CHECK(field != NULL && line.data[line.len - 1] != '\n');
    char number[16] = "";
    memcpy(number, field + 2, (size_t)((const char *)line.data + line.len - field - 2));
    CHECK_EQ(buf_printf(&w->out, "%s ", number), ERR_OK);
}

TEST(logger_ring_keeps_the_last_lines)
{
    struct fixture w;
    struct logger *l = new_logger(&w, LOGGER_LOGFMT, 0, /* ring */ 4);
    logger_recent(l, 10, collect_number, &w);
    CHECK_STR(take_output(&w), "");
    for (uint64_t i = 0; i < 3; i++)
        logger_info(l, "m", logger_u64("i", i));
    (void)take_output(&w);
    logger_recent(l, 2, collect_number, &w);
    CHECK_STR(take_output(&w), "1 2 ");
    for (uint64_t i = 3; i < 11; i++)
        logger_info(l, "m", logger_u64("i", i));
    (void)take_output(&w);
    logger_recent(l, 10, collect_number, &w);
    CHECK_STR(take_output(&w), "7 8 9 10 ");
    close_logger(l, &w);
}

static void check_cut_line(void *user, struct bytes line)
{
    CHECK(line.len >= LOGGER_RING_LINE_MAX - 1 && utf8_is_valid(line));
    ++*(int *)user;
}

TEST(logger_ring_cuts_between_characters)
{
    struct fixture w;
    struct logger *l = new_logger(&w, LOGGER_LOGFMT, 0, /* ring */ 4);
    char text[LOGGER_RING_LINE_MAX + 2] = "x";
    int seen = 0;
    for (size_t i = 1; i < LOGGER_RING_LINE_MAX; i += 2)
        strcpy(text + i, "\xc3\xa9");
    logger_info(l, "m", logger_text("t", text));
    logger_info(l, "m", logger_text("t", text + 1));
    logger_recent(l, 2, check_cut_line, &seen);
    CHECK_EQ(seen, 2);
    close_logger(l, &w);
}

static _Atomic unsigned lines_written;

static uint64_t fixed_wall(void *user)
{
    (void)user;
    return 1000000000;
}

static void count_line(void *user, struct bytes line)
{
    (void)user;
    atomic_fetch_add(&lines_written, line.data[line.len - 1] == '\n');
}

static void *log_many_lines(void *user)
{
    for (uint64_t i = 0; i < 2000; i++) {
        logger_info(user, "from a thread", logger_u64("a", i), logger_u64("b", i));
        logger_warn(user, "limited", logger_per_value(logger_u64("a", i % 5)));
    }
    return NULL;
}

/* Callback of logger_recent(). log_many_lines() logs equal values for a and b, so a != b means a torn line. */
static void check_line_is_whole(void *user, struct bytes line)
{
    (void)user;
    unsigned long long a, b;
    char copy[LOGGER_RING_LINE_MAX + 1] = "";
    memcpy(copy, line.data, line.len);
    if (sscanf(copy, "ts=1970-01-01T00:00:01.000Z level=info msg=\"from a thread\" a=%llu b=%llu",
               &a, &b) == 2)
        CHECK_EQ(a, b);
    else
        CHECK_CONTAINS(copy, "msg=limited");
}

TEST(logger_threads_write_whole_lines_and_the_limit_holds)
{
    atomic_store(&lines_written, 0);
    struct logger *l = logger_new(&(struct logger_config){
        .level = LOGGER_INFO, .wall = fixed_wall, .write = count_line, .burst = 100, .ring = 8 });
    pthread_t t[4];
    for (size_t i = 0; i < 4; i++)
        CHECK_EQ(pthread_create(&t[i], NULL, log_many_lines, l), 0);
    for (int i = 0; i < 300; i++)
        logger_recent(l, 8, check_line_is_whole, NULL);
    for (size_t i = 0; i < 4; i++)
        pthread_join(t[i], NULL);
    /* the clock stands still, so 100 lines (`burst`) pass for "from a thread", and 100 for each of the 5 values of `a`
     * in "limited" */
    CHECK_EQ(atomic_load(&lines_written), 100 + 5 * 100);
    logger_free(l);
}

TEST_MAIN()
