/* Requests the region of a key from a server (GetRegion).
 *
 * What happens meanwhile to the operation that has the key:
 *   one key, or a scan       sent at once, to the current server. The response to GetRegion is for later operations
 *   a batch                  waits in f->lookup_waiters, because it may have to be split before it is sent
 *
 * If GetRegion fails, it is not sent again for a while, and operations go to the current server. A wrong response to
 * GetRegion does no harm: the wrong server refuses the operation, and names the right one. */
#include "client_int.h"

#include "fields/pdpb.h"
#include "net/method.h"

/* With few regions, concurrent requests would ask for the same one. So their number grows with the cache. */
enum { REGIONS_PER_LOOKUP = 8, LOOKUPS_MAX = 32 };

static const uint64_t ms = 1000000; /* one millisecond in ns */

/* Adds the region and the leader in a GetRegion response to the cache. Returns true if the cache now
 * has a region with a leader for the key in `op`. */
static bool cache_region(struct flotilla *f, struct client_op *op, struct bytes answer)
{
    struct bytes address = client_message_bytes(answer, PB_GET_REGION_RESPONSE_LEADER_ADDRESS);
    struct client_conn *leader = client_servers_from_hint(f, address);
    (void)!client_regions_learn(f, client_message_bytes(answer, PB_GET_REGION_RESPONSE_REGION),
                                leader);
    const struct client_region *r = client_regions_find(f, op->ns, client_op_key(op));
    return r != NULL && r->leader != NULL;
}

/* Handles the response to GetRegion: caches the region, and sends the operations that have waited
 * for it. */
static void finish_ask(struct client_op *op, const struct client_reply *reply)
{
    struct flotilla *f = op->user;
    f->lookups--;
    if (reply->code != FLOTILLA_OK || !cache_region(f, op, reply->body)) {
        f->lookup_paused = true;
        f->lookup_retry_at = client_now(f) + CLIENT_ASK_FAILED_MS * ms;
    }
    struct list waiting;
    list_init(&waiting);
    list_splice(&waiting, &f->lookup_waiters);
    while (!list_empty(&waiting))
        client_route(f, container_of(list_pop_front(&waiting), struct client_op, link));
}

bool client_request_region(struct flotilla *f, uint32_t ns, struct bytes key)
{
    if (f->lookups > f->region_count / REGIONS_PER_LOOKUP || f->lookups == LOOKUPS_MAX)
        return true;
    if (f->lookup_paused || f->closing)
        return false;
    size_t encoded_key_len = 4 + key.len; /* the namespace, then the key */
    struct client_op *op =
        client_op_new(NET_GET_REGION, CLIENT_INNER,
                      pb_bytes_size(PB_GET_REGION_REQUEST_KEY, encoded_key_len), /* tail */ 0);
    if (op == NULL)
        return false;
    uint8_t *at = client_op_body(op);
    pb_put_head(&at, PB_GET_REGION_REQUEST_KEY, encoded_key_len);
    put_u32_be(&at, ns);
    put_bytes(&at, key);
    op->ns = ns;
    op->key_at = (uint32_t)(at - client_op_body(op)) - (uint32_t)key.len;
    op->key_len = (uint32_t)key.len;
    op->user = f;
    op->finish = finish_ask;
    f->lookups++;
    client_op_start(f, op, client_now(f) + f->timeout_ms * ms);
    return true;
}

void client_ask_tick(struct flotilla *f, uint64_t now)
{
    if (f->lookup_paused && now >= f->lookup_retry_at)
        f->lookup_paused = false;
}
