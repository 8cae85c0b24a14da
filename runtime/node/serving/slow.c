#include "serving/slow.h"

#include "base/codec.h"
#include "base/pb.h"
#include "fields/kvrpc.h"

/* Returns the first command if `body` is a BatchRequest, and the whole `body` of any other request. */
static struct bytes first_command(struct bytes body)
{
    struct bytes in = body;
    struct pb_field f, command;
    /* A Command has a single field: the request that it wraps. */
    while (pb_next(&in, &f))
        if (f.number == PB_BATCH_REQUEST_COMMANDS && f.type == PB_BYTES)
            return pb_next(&f.bytes, &command) && command.type == PB_BYTES ? command.bytes : body;
    return body;
}

/* Reads the namespace and the first key of a key-value request. */
static void read_key(struct bytes body, struct slow_request *ret)
{
    struct pb_field f;
    uint64_t ns = 0;
    struct bytes key = { 0 };
    body = first_command(body);
    while (pb_next(&body, &f)) {
        if (f.number == PB_KEY_REQUEST_NAMESPACE_ID && f.type == PB_VARINT)
            ns = f.value;
        else if (f.number == PB_KEY_REQUEST_KEY && f.type == PB_BYTES)
            key = f.bytes;
    }
    if (ns != 0)
        slow_set_key(ret, (uint32_t)ns, key);
}

uint32_t slow_namespace_of(enum node_need need, struct bytes body)
{
    if (need < NEEDS_READ_KEY || need == NEEDS_SOME_KEY || need == NEEDS_NODE)
        return 0;
    body = need == NEEDS_WRITE_BATCH ? first_command(body) : body;
    for (struct pb_field f; pb_next(&body, &f);)
        if (f.number == PB_KEY_REQUEST_NAMESPACE_ID && f.type == PB_VARINT)
            return (uint32_t)f.value;
    return 0;
}

void slow_set_key(struct slow_request *request, uint32_t ns, struct bytes key)
{
    size_t len = key.len < SLOW_KEY_MAX ? key.len : SLOW_KEY_MAX;
    store_u32_be(request->key, ns);
    if (len > 0)
        memcpy(request->key + 4, key.data, len);
    request->key_len = 4 + len;
}

void slow_add(struct slow_list *list, const struct slow_request *request, struct bytes body)
{
    struct slow_request *r = &list->items[list->count++ % SLOW_KEPT];
    *r = *request;
    read_key(body, r);
}

const struct slow_request *slow_get(const struct slow_list *list, uint64_t back)
{
    if (back >= SLOW_KEPT || back >= list->count)
        return NULL;
    return &list->items[(list->count - 1 - back) % SLOW_KEPT];
}
