/* The parser of the Redis protocol (redis/resp.h). The input is what a client sends; also a reply, and a pattern with
 * its text. */
#include "fuzz.h"

#include "base/msgpack.h"
#include "redis/resp.h"

enum { COMMAND_MAX = 200 };

/* Parses the input in pieces of `step` bytes. `out` gets the complete commands. */
static err_t parse(struct bytes in, size_t step, struct buf *out)
{
    struct resp_parser p = { .command_max = COMMAND_MAX };
    struct err e;
    err_t rc = ERR_OK;
    for (size_t at = 0; rc == ERR_OK && at < in.len; at += step) {
        struct bytes piece =
            fuzz_copy(bytes_from(in.data + at, in.len - at < step ? in.len - at : step));
        rc = resp_parse(&p, piece, out, &e);
        FUZZ_CHECK(p.partial <= COMMAND_MAX && p.partial <= out->len &&
                   p.line.len <= RESP_LINE_MAX);
        free((void *)(uintptr_t)piece.data);
    }
    out->len -= p.partial;
    buf_free(&p.line);
    return rc;
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t len)
{
    struct bytes in = bytes_from(data, len), rest = in;
    struct buf whole = { 0 }, cut = { 0 };
    FUZZ_CHECK(parse(in, len, &whole) == parse(in, 1 + len % 7, &cut));
    FUZZ_CHECK(bytes_equal(buf_bytes(&whole), buf_bytes(&cut)));
    for (struct bytes parsed = buf_bytes(&whole); parsed.len > 0;) {
        struct resp_command command = resp_take_command(&parsed);
        uint32_t count;
        FUZZ_CHECK(msgpack_check_list(command.encoded, &count, NULL) == ERR_OK);
        FUZZ_CHECK(count == command.count);
        (void)resp_matches(resp_argument(command, 1), resp_argument(command, 2),
                           &(int64_t){ 1 << 20 });
    }
    size_t taken = resp_take_reply(&rest).len;
    FUZZ_CHECK(taken + rest.len == len);
    buf_free(&whole);
    buf_free(&cut);
    return 0;
}
