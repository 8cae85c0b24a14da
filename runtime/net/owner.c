#include "owner.h"

#include "base/pb.h"
#include "fields/kvrpc.h"
#include "fields/txnpb.h"
#include "net/method.h"

static struct pb_field field_of(struct bytes message, uint32_t number, enum pb_type type)
{
    for (struct pb_field f; pb_next(&message, &f);)
        if (f.number == number && f.type == type)
            return f;
    return (struct pb_field){ 0 };
}

uint32_t net_request_owner(uint16_t method, struct bytes body)
{
    struct pb_field write;
    unsigned group = method >> 8;
    if (method == NET_BATCH || method == NET_RESTORE_ROWS || method == NET_HASHED_WRITES) {
        body = field_of(body, PB_BATCH_REQUEST_COMMANDS, PB_BYTES).bytes;
        body = pb_next(&body, &write) && write.type == PB_BYTES ? write.bytes : BYTES("");
    } else if (method == NET_TXN_STEP) {
        if (field_of(body, PB_TXN_STEP_REQUEST_WHEN_FULL, PB_VARINT).value != 0)
            return 0;
        body = field_of(body, PB_TXN_STEP_REQUEST_COMMAND, PB_BYTES).bytes;
    } else if (method == NET_DOWNLOAD || method == NET_HASHED_SCAN ||
               (group != NET_RAW_PUT >> 8 && group != NET_TXN >> 8 &&
                group != NET_APPEND_ASSERTION >> 8)) {
        return 0;
    }
    return (uint32_t)field_of(body, PB_KEY_REQUEST_NAMESPACE_ID, PB_VARINT).value;
}
