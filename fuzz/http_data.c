/* Requests and responses of the HTTP API (http/data.h). The input is the body, the arguments if it is a JSON object,
 * and the handler's response to each step (http/steps.h). */
#include "fuzz.h"

#include "http/steps.h"

static void take_steps(struct http_data *d, struct bytes request, struct bytes in)
{
    struct net_once_ids numbers = { 0 };
    const struct http_moment now = { &numbers, .stamp = 1, .may_retry = true, .is_awaited = true };
    struct http_steps s = { .data = d, .request = request };
    struct buf message = { 0 };
    if (in.len % 3 == 0 && http_data_writes(d->op) && d->op != DATA_DELETE_RANGE)
        FUZZ_CHECK(buf_append(&s.record_key, BYTES("key")) == ERR_OK);
    http_steps_begin(&s, &now);
    for (unsigned i = 0; i < 5; i++) {
        FUZZ_CHECK(http_steps_message(&s, &now, &message) != 0);
        if (http_steps_answer(&s, &now, in) == HTTP_STEP_DONE)
            break;
    }
    buf_free(&message);
    http_steps_end(&s);
    http_steps_free(&s);
}

static void convert(struct http_data d, const struct value *arguments, struct bytes in)
{
    struct buf out = { 0 };
    struct err e;
    if (http_data_make_request(&d, BYTES("k"), arguments, in, &out, &e) != ERR_OK) {
        FUZZ_CHECK(e.msg[0] != '\0' && http_data_status(e.code) / 100 == 4);
    } else {
        FUZZ_CHECK(d.method != 0);
        take_steps(&d, buf_bytes(&out), in);
        buf_clear(&out);
        http_data_answer(&d, in, &out);
        FUZZ_CHECK(d.raw || bytes_starts_with(buf_bytes(&out), BYTES("{")));
    }
    buf_free(&out);
    http_data_free(&d);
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
