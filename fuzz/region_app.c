/* The input as the revision of an app that a region has, and as the response of every region that is asked for it. */
#include "procedure/region_apps.h"

#include "fuzz.h"
#include "storage/apps.h"

static struct fan_out *asked;

void __wrap_txn_fan_out(struct node_txn *t, struct fan_out *fan, const struct net_request *origin);
void __wrap_txn_fan_out(struct node_txn *t, struct fan_out *fan, const struct net_request *origin)
{
    (void)origin;
    (void)t;
    list_init(&fan->link);
    fan_out_init(fan);
    asked = fan;
}

bool __wrap_node_routes_find_row(struct node *n, uint32_t ns, struct bytes key,
                                 struct kv_route *ret);
bool __wrap_node_routes_find_row(struct node *n, uint32_t ns, struct bytes key,
                                 struct kv_route *ret)
{
    (void)n, (void)ns, (void)key, (void)ret;
    return false;
}

static void check_revision(struct bytes in)
{
    struct storage_app app;
    struct buf again = { 0 };
    if (!storage_app_decode(in, &app))
        return;
    storage_app_encode(&app, &again);
    FUZZ_CHECK(bytes_equal(buf_bytes(&again), in));
    buf_free(&again);
}

static void answered(struct region_apps_question *q)
{
    FUZZ_CHECK(q->count == q->left);
    FUZZ_CHECK(q->newest == 0 || q->newest >= q->at_least);
    for (const struct region_apps_piece *p = q->pieces; p < q->pieces + q->count; p++) {
        FUZZ_CHECK(bytes_compare(buf_bytes(&p->rest), BYTES("b")) >= 0);
        FUZZ_CHECK(p->rest.len <= COMMAND_KEY_MAX);
        FUZZ_CHECK(p->end.len == 0 || bytes_compare(buf_bytes(&p->rest), buf_bytes(&p->end)) < 0);
    }
    check_revision(buf_bytes(&q->app));
    region_apps_free(q);
}

static void check_response(struct bytes in, uint64_t at_least)
{
    struct node_txn txn = { 0 };
    struct region_apps_question q = { .txn = &txn, .at_least = at_least, .done = answered };
    uint32_t items[] = { 0, 1, 2 };
    region_apps_add(&q, &(struct txn_span){ .start = BYTES("b"), .end = BYTES("f") });
    region_apps_add(&q, &(struct txn_span){ .start = BYTES("k"), .is_key = true });
    region_apps_add(&q, &(struct txn_span){ .start = BYTES("p") });
    region_apps_ask(&q);
    asked->ops->decode_response(
        &(struct fan_out_part){ .owner = asked, .items = items, .count = 3 }, in);
    asked->ops->ended(asked);
    FUZZ_CHECK(q.pieces == NULL);
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t len)
{
    check_revision(bytes_from(data, len));
    check_response(bytes_from(data, len), /* at_least */ 0);
    check_response(bytes_from(data, len), /* at_least */ 5);
    return 0;
}
