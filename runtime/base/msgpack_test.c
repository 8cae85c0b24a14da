#include "base/msgpack.h"
#include "base/test.h"

#define RAW(text) bytes_from(text, sizeof(text) - 1)

TEST(integers_are_written_in_the_shortest_form_and_read_back)
{
    const struct {
        int64_t x;
        struct bytes form;
    } cases[] = {
        { 0, RAW("\0") },
        { 127, RAW("\x7f") },
        { 128, RAW("\xcc\x80") },
        { 256, RAW("\xcd\1\0") },
        { 65536, RAW("\xce\0\1\0\0") },
        { 1LL << 32, RAW("\xcf\0\0\0\1\0\0\0\0") },
        { -1, RAW("\xff") },
        { -32, RAW("\xe0") },
        { -33, RAW("\xd0\xdf") },
        { -128, RAW("\xd0\x80") },
        { -129, RAW("\xd1\xff\x7f") },
        { -32769, RAW("\xd2\xff\xff\x7f\xff") },
        { INT64_MIN, RAW("\xd3\x80\0\0\0\0\0\0\0") },
    };
    for (size_t i = 0; i < sizeof cases / sizeof cases[0]; i++) {
        struct buf out = { 0 };
        struct msgpack_token t;
        struct bytes in = cases[i].form;
        msgpack_put_int(&(struct msgpack_writer){ .out = &out }, cases[i].x);
        CHECK_BYTES(buf_bytes(&out), in);
        CHECK(msgpack_next(&in, &t) && in.len == 0 && t.kind == MSGPACK_INT);
        CHECK_EQ(t.i64, cases[i].x);
        buf_free(&out);
    }
}

TEST(other_kinds_are_read_back_and_every_truncation_is_refused)
{
    static const uint8_t zeros[256];
    struct buf out = { 0 };
    struct msgpack_writer w = { .out = &out };
    struct msgpack_token t;
    struct err e;
    uint32_t count;
    msgpack_put_list(&w, 16);
    msgpack_put_map(&w, 1);
    msgpack_put_string(&w, BYTES("a"));
    msgpack_put_string(&w, BYTES("\xff"));
    msgpack_put_bool(&w, true);
    msgpack_put_double(&w, 1.5);
    msgpack_put_raw(&w, RAW("\xca\x3f\xc0\0\0"));
    msgpack_put_uint(&w, UINT64_MAX);
    msgpack_put_str(&w, bytes_from(zeros, sizeof zeros));
    for (int i = 0; i < 10; i++)
        msgpack_put_nil(&w);
    CHECK_EQ(w.rc, ERR_OK);
    CHECK(bytes_starts_with(buf_bytes(&out),
                            RAW("\xdc\0\x10\x81\xa1\x61\xc4\1\xff\xc3\xcb\x3f\xf8")));

    struct bytes in = buf_bytes(&out);
    CHECK(msgpack_next(&in, &t) && t.kind == MSGPACK_LIST && t.count == 16);
    CHECK_OK(msgpack_skip(&in, &e), e);
    CHECK(msgpack_next(&in, &t) && t.kind == MSGPACK_BOOL && t.boolean);
    for (int i = 0; i < 2; i++)
        CHECK(msgpack_next(&in, &t) && t.kind == MSGPACK_DOUBLE && t.number == 1.5);
    CHECK(msgpack_next(&in, &t) && t.kind == MSGPACK_UINT && t.u64 == UINT64_MAX);
    CHECK(msgpack_next(&in, &t) && t.kind == MSGPACK_STR && t.bytes.len == sizeof zeros);

    CHECK_OK(msgpack_check_list(buf_bytes(&out), &count, &e), e);
    CHECK_EQ(count, 16);
    for (size_t len = 0; len < out.len; len++)
        CHECK_EQ(msgpack_check_list(bytes_from(out.data, len), &count, &e), ERR_INVALID_ARGUMENT);
    buf_free(&out);
}

TEST(check_list_refuses_depth_extensions_false_counts_and_a_tail)
{
    uint8_t nested[MSGPACK_DEPTH_MAX + 1];
    struct err e;
    uint32_t count;
    memset(nested, 0x91, sizeof nested);
    nested[MSGPACK_DEPTH_MAX] = 0x90;
    CHECK_OK(msgpack_check_list(bytes_from(nested + 1, MSGPACK_DEPTH_MAX), &count, &e), e);
    CHECK_EQ(msgpack_check_list(bytes_from(nested, sizeof nested), &count, &e), ERR_TOO_LARGE);
    const struct bytes bad[] = { RAW("\x91\xd4\1\1"), RAW("\x91\xc1"), RAW("\xdd\xff\xff\xff\xff"),
                                 RAW("\x90\1"), RAW("\x80") };
    for (size_t i = 0; i < sizeof bad / sizeof bad[0]; i++)
        CHECK_EQ(msgpack_check_list(bad[i], &count, &e), ERR_INVALID_ARGUMENT);
}

TEST_MAIN()
