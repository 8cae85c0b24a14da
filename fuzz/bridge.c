/* Messages as value trees. The input is tried with every type: as JSON if it is that, else as an encoded message. */
#include "decode/bridge.h"
#include "fuzz.h"
#include "proto/all.h"

/* The tree of a message leads over the wire to the same tree. */
static void check_round_trip(const ProtobufCMessage *m, struct arena *arena)
{
    struct value once = { 0 }, twice = { 0 };
    struct buf wire = { 0 };
    bridge_to_value(m, &once);
    FUZZ_CHECK(bridge_encode(m->descriptor, &once, &wire, NULL) == ERR_OK);
    m = pb_decode(m->descriptor, buf_bytes(&wire), /* unknown_max */ 0, PB_ITEMS_MAX, arena, NULL);
    FUZZ_CHECK(m != NULL);
    bridge_to_value(m, &twice);
    FUZZ_CHECK(value_equal(&once, &twice));
    value_put_nil(&once);
    value_put_nil(&twice);
    buf_free(&wire);
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t len)
{
    const struct bytes in = { data, len };
    struct value *json = NULL;
    bool is_json = value_from_json(in, &json, NULL) == ERR_OK;
    for (size_t i = 0; i < proto_all_count; i++) {
        struct arena arena = { 0 };
        struct buf wire = { 0 };
        if (!is_json || bridge_encode(proto_all[i], json, &wire, NULL) == ERR_OK) {
            const ProtobufCMessage *m = pb_decode(proto_all[i], is_json ? buf_bytes(&wire) : in,
                                                  DECODE_UNKNOWN_MAX, PB_ITEMS_MAX, &arena, NULL);
            FUZZ_CHECK(m != NULL || !is_json);
            if (m != NULL)
                check_round_trip(m, &arena);
        }
        buf_free(&wire);
        arena_free(&arena);
    }
    value_free(json);
    return 0;
}
