/* Requests and responses of the HTTP API (http/data.h). The input is the body, the arguments if it is a JSON object,
 * and the handler's response. */
#include "fuzz.h"

#include "http/data.h"

static void convert(struct http_data d, const struct value *arguments, struct bytes in)
{
    struct buf out = { 0 };
    struct err e;
    if (http_data_make_request(&d, BYTES("k"), arguments, in, &out, &e) != ERR_OK) {
        FUZZ_CHECK(e.msg[0] != '\0' && http_data_status(e.code) / 100 == 4);
    } else {
        FUZZ_CHECK(d.method != 0);
        buf_clear(&out);
        http_data_answer(&d, in, &out);
        FUZZ_CHECK(d.raw || bytes_starts_with(buf_bytes(&out), BYTES("{")));
    }
    buf_free(&out);
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t len)
{
    const struct value none = { .kind = VALUE_MAP };
    struct value *json = NULL;
    struct err e = { 0 };
    bool is_json = value_from_json(bytes_from(data, len), &json, &e) == ERR_OK;
    for (enum http_data_op op = 0; op < DATA_OPS; op++)
        convert((struct http_data){ .op = op, .ns = 1, .is_txn_mode = len % 2 == 0 },
                is_json && op != DATA_TXN ? json : &none, bytes_from(data, len));
    value_free(json);
    return 0;
}
