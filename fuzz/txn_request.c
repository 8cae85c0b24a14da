/* A TxnRequest. If a node accepts it, the log accepts its ops too, and its primary is a key that can be routed. */
#include "fuzz.h"
#include "request.h"
#include "storage/command.h"

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t len)
{
    struct arena arena = { 0 };
    struct buf ops = { 0 }, body = { 0 };
    struct txn_request r;
    struct err e = { 0 };
    err_t rc = txn_request_decode(bytes_from(data, len), &arena, &r, &e);
    if (rc == ERR_OK) {
        const PbContext *c = r.message->context;
        struct command command = {
            .namespace_id = 2, .client_id = c->client_id, .seq = c->seq, .answered = c->answered
        };
        for (uint32_t i = 0; i < r.count; i++)
            txn_put_op(&ops, &r.ops[i]);
        struct txn_step step = { .kind = TXN_COMMIT, .retention_s = 1, .ops = buf_bytes(&ops) };
        FUZZ_CHECK(r.count == 0 ? r.has_ranges
                                : command_make_txn(&command, &step, &body, &e) == ERR_OK);
        FUZZ_CHECK(r.primary.len <= COMMAND_KEY_MAX);
    } else {
        FUZZ_CHECK((rc == ERR_INVALID_ARGUMENT || rc == ERR_TOO_LARGE) && e.msg[0] != '\0');
    }
    buf_free(&ops);
    buf_free(&body);
    arena_free(&arena);
    return 0;
}
