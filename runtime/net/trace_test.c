#include "base/test.h"
#include "net/trace.h"

static const char *parsed(const char *traceparent)
{
    static char text[NET_TRACE_TEXT];
    uint8_t trace[NET_TRACE_BYTES] = { 0 };
    bool is_read = net_trace_read(traceparent, trace);
    net_trace_print(bytes_from(trace, sizeof trace), text);
    return is_read ? text : "malformed";
}

#define ID     "4bf92f3577b34da6a3ce929d0e0e4736"
#define PARENT "00f067aa0ba902b7"

TEST(trace_ids_are_read_as_w3c_says)
{
    CHECK_STR(parsed("00-" ID "-" PARENT "-01"), ID);
    CHECK_STR(parsed("cc-" ID "-" PARENT "-01"), ID); /* a later version */
    CHECK_STR(parsed("cc-" ID "-" PARENT "-01-what-the-future-will-be-like"), ID);
    static const char *const malformed[] = {
        "",
        ID,
        "00-" ID,
        "00-" ID "-" PARENT,
        "00-" ID "-" PARENT "-0",
        "00-" ID "-" PARENT "-01-more", /* version 00 ends after the flags */
        "cc-" ID "-" PARENT "-01.more",
        "ff-" ID "-" PARENT "-01",
        "00-00000000000000000000000000000000-" PARENT "-01",
        "00-" ID "-0000000000000000-01",
        "00-4BF92F3577B34DA6A3CE929D0E0E4736-" PARENT "-01", /* upper-case */
        "00-4bf92f3577b34da6a3ce929d0e0e473g-" PARENT "-01",
        "00_" ID "_" PARENT "_01",
        " 00-" ID "-" PARENT "-01",
    };
    for (size_t i = 0; i < sizeof malformed / sizeof *malformed; i++)
        CHECK_STR(parsed(malformed[i]), "malformed");
}

TEST(trace_an_id_of_zeros_is_none)
{
    char text[NET_TRACE_TEXT] = "?";
    net_trace_print(bytes_from("\0\0\0\0\0\0\0\0\0\0\0\0\0\0\0", NET_TRACE_BYTES), text);
    CHECK_STR(text, "");
    net_trace_print((struct bytes){ 0 }, text);
    CHECK_STR(text, "");
}

TEST_MAIN()
