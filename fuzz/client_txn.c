/* A transaction and a watch of the client library, whose responses are the input:
 *
 *   flags u8 (1 reverse, 2 keys only, the rest: limit of the scan) | for each request: code u8 | length u8 | body
 *
 * The linker replaces what runs operations, so there is no server; client.c covers frames and statuses. */
#include <unistd.h>

#include "client_int.h"
#include "flotilla/txn.h"
#include "flotilla/watch.h"
#include "fuzz.h"

static struct bytes responses;

static void respond(struct client_op *op)
{
    struct client_reply reply = { .code = FLOTILLA_UNAVAILABLE, .message = "no response" };
    uint8_t code, len;
    FUZZ_CHECK(client_message_valid(bytes_from(client_op_body(op), op->size - NET_FRAME_HEADER)));
    if (take_u8(&responses, &code) && take_u8(&responses, &len) &&
        take_bytes(&responses, len, &reply.body))
        reply.code = code;
    op->finish(op, &reply);
    client_op_free(op);
}

typeof(client_op_run) __wrap_client_op_run;
int __wrap_client_op_run(struct flotilla *f, struct client_op *op, struct client_wait *wait,
                         struct flotilla_error *error)
{
    (void)f;
    op->user = wait;
    wait->error = error;
    respond(op);
    return wait->code;
}

typeof(client_op_submit) __wrap_client_op_submit;
int __wrap_client_op_submit(struct flotilla *f, struct client_op *op, uint32_t timeout_ms,
                            struct flotilla_error *error)
{
    (void)timeout_ms, (void)error;
    list_init(&op->link);
    list_push_back(&f->delayed, &op->link);
    return FLOTILLA_OK;
}

typeof(client_op_cancel) __wrap_client_op_cancel;
bool __wrap_client_op_cancel(struct flotilla *f, uint64_t id)
{
    (void)f, (void)id;
    return false;
}

typeof(flotilla_wait) __wrap_flotilla_wait;
size_t __wrap_flotilla_wait(struct flotilla *f, int timeout_ms)
{
    (void)timeout_ms;
    FUZZ_CHECK(!list_empty(&f->delayed)); /* it would wait forever */
    respond(container_of(list_pop_front(&f->delayed), struct client_op, link));
    return 1;
}

static void watch(void)
{
    struct flotilla handle = { .pid = getpid() };
    struct flotilla_watch *w = NULL;
    struct flotilla_event event;
    struct flotilla_error e;
    uint64_t mark = 1;
    list_init(&handle.delayed);
    flotilla_watch_open(&handle, /* ns */ 2, NULL, mark, /* flags */ 0, &w, &e);
    while (w != NULL && flotilla_watch_next(w, /* timeout_ms */ -1, &event, &e)) {
        FUZZ_CHECK(event.key.len > 0 && event.stamp > mark && flotilla_watch_mark(w) >= mark);
        mark = flotilla_watch_mark(w);
    }
    flotilla_watch_close(w);
    while (!list_empty(&handle.delayed))
        __wrap_flotilla_wait(&handle, /* timeout_ms */ 0);
}

static void check_item(const struct flotilla_item *item)
{
    FUZZ_CHECK(item->key.len > 0 && ((const char *)item->key.data)[item->key.len] == '\0');
    FUZZ_CHECK(((const char *)item->value.data)[item->value.len] == '\0');
}

/* Also if the leases of the responses form a cycle. */
static void read_many(struct flotilla *handle)
{
    const struct flotilla_bytes keys[] = { FLOTILLA_TEXT("a"), FLOTILLA_TEXT("b"),
                                           FLOTILLA_TEXT("a") };
    struct flotilla_item items[3];
    struct flotilla_txn *tx;
    uint64_t ttl_ms;
    FUZZ_CHECK(flotilla_txn_begin(handle, /* ns */ 2, &tx, NULL) == FLOTILLA_OK);
    if (flotilla_txn_get_many(tx, keys, 3, items, NULL) == FLOTILLA_OK) {
        for (size_t i = 0; i < 3; i++)
            check_item(&items[i]);
        FUZZ_CHECK(flotilla_txn_ttl(tx, keys[0], &ttl_ms, NULL) != FLOTILLA_OK ||
                   (ttl_ms != 0) == items[0].found);
    }
    FUZZ_CHECK(list_empty(&handle->delayed));
    flotilla_txn_close(tx);
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t len)
{
    struct flotilla handle = { 0 };
    struct flotilla_txn *tx;
    struct flotilla_item item;
    struct flotilla_committed result;
    const struct flotilla_item *items = NULL;
    size_t count = 0;
    if (len == 0)
        return 0;
    list_init(&handle.delayed);
    responses = bytes_from(data + 1, len - 1);
    struct flotilla_range range = { .keys_only = data[0] & 2, .limit = data[0] >> 2 };
    FUZZ_CHECK(flotilla_txn_begin(&handle, /* ns */ 2, &tx, NULL) == FLOTILLA_OK);
    flotilla_txn_add(tx, FLOTILLA_TEXT("b"), 1, NULL);
    flotilla_txn_delete(tx, FLOTILLA_TEXT("c"), NULL);
    flotilla_txn_put(tx, FLOTILLA_TEXT("x"), FLOTILLA_NONE, NULL, NULL);
    flotilla_txn_check(tx, FLOTILLA_TEXT("x"), FLOTILLA_CHECK_ABSENT, 0, FLOTILLA_NONE, NULL);
    if (flotilla_txn_get(tx, FLOTILLA_TEXT("b"), &item, NULL) == FLOTILLA_OK)
        check_item(&item);
    flotilla_txn_scan(tx, &range, data[0] & 1, &items, &count, NULL);
    FUZZ_CHECK(range.limit == 0 || count <= range.limit);
    for (size_t i = 0; i < count; i++)
        check_item(&items[i]);
    FUZZ_CHECK(flotilla_txn_commit(tx, &result, NULL) != FLOTILLA_CONFLICT ||
               result.failed_check == 0);
    flotilla_txn_close(tx);
    responses = bytes_from(data + 1, len - 1);
    watch();
    responses = bytes_from(data + 1, len - 1);
    read_many(&handle);
    return 0;
}
