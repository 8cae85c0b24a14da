/* What a command needs from the whole cluster before Lua can end it (lua/redis/server.lua).
 *
 *   INFO         a call --> all stores count their keys (census.c) ----------------------------> the call again
 *   CONFIG SET   a call --> the PD leader saves the classes of events --> all stores have them --> the call again
 *
 * The stores are asked until none is behind. One that does not answer holds up nothing. */
#include "redis_int.h"

#include <inttypes.h>

#include "base/pb.h"
#include "dispatcher/dispatcher.h"
#include "fields/storepb.h"

/* The pauses between asks double. They add up to half a second for a count, and to four seconds for the options: a
 * store fetches those with a heartbeat, and may first have to wait until an earlier one has timed out. */
enum { COUNT_ASKS_MAX = 10, OPTIONS_ASKS_MAX = 13 };

struct saving {
    struct node_cluster_request request;
    struct value *arguments;
    struct redis_conn *conn;
};

static void saved(struct node_cluster_request *request)
{
    struct saving *s = container_of(request, struct saving, request);
    struct redis_conn *c = s->conn;
    c->progress.errand.version = value_get_u64(request->result, "version", 0);
    c->progress.errand.kind = request->rc == ERR_OK ? REDIS_SPREAD_OPTIONS : REDIS_ERRAND_FAILED;
    if (request->rc != ERR_OK)
        resp_put_error(&c->progress.outcome,
                       "ERR CONFIG SET failed (possibly related to argument "
                       "'notify-keyspace-events') - %s",
                       request->error.msg);
    value_free(request->result);
    value_free(s->arguments);
    free(s);
    redis_resume(c);
}

static void save_classes(struct redis_conn *c)
{
    struct saving *s = must_malloc(sizeof *s);
    *s = (struct saving){ { .done = saved }, value_new(VALUE_MAP), c };
    value_set_text(s->arguments, "classes", c->progress.errand.classes);
    logger_info(c->owner->node->log, "a Redis client sets notify-keyspace-events",
                logger_text("classes", c->progress.errand.classes),
                logger_text("client", c->session.peer.address),
                logger_text("user", redis_user_name(c)));
    c->is_busy = true;
    node_cluster_run(c->owner->node, "redis.notify", s->arguments, &s->request);
}

void redis_answer_options(struct node_redis *r, uint64_t version, struct buf *response)
{
    bool is_behind = node_pd_client_metadata(r->node->pd_client)->redis.version < version;
    if (is_behind)
        node_pd_client_heartbeat_now(r->node->pd_client);
    pb_append_u64(response, PB_PUB_SUB_RESPONSE_IS_BEHIND, is_behind);
}

static void ask_stores(struct redis_conn *c)
{
    const struct redis_errand *errand = &c->progress.errand;
    struct buf request = redis_begin_request(c->owner, REDIS_CHANNEL);
    if (errand->kind == REDIS_COUNT_KEYS)
        pb_append_u64(&request, PB_PUB_SUB_REQUEST_CENSUS,
                      errand->asks == 0 ? REDIS_CENSUS_NEW : REDIS_CENSUS_LAST);
    pb_append_u64(&request, PB_PUB_SUB_REQUEST_OPTIONS_VERSION, errand->version);
    redis_ask_all(c, &request, /* keeps_responses */ true);
}

void redis_run_errand(struct redis_conn *c)
{
    struct redis_progress *p = &c->progress;
    if (p->errand.kind == REDIS_SAVE_OPTIONS) {
        save_classes(c);
    } else if (!p->has_outcome) {
        ask_stores(c);
    } else if (redis_find_field(buf_bytes(&p->outcome), PB_PUB_SUB_RESPONSE_IS_BEHIND).value != 0 &&
               ++p->errand.asks <
                   (p->errand.kind == REDIS_COUNT_KEYS ? COUNT_ASKS_MAX : OPTIONS_ASKS_MAX)) {
        p->has_outcome = false;
        redis_pause(c, MS / 2 << p->errand.asks);
    } else {
        if (p->errand.kind == REDIS_COUNT_KEYS) {
            buf_free(&c->owner->key_counts);
            c->owner->key_counts = buf_take(&p->outcome);
        }
        p->has_outcome = false;
        p->errand = (struct redis_errand){ .is_done = true };
    }
}

void redis_print_keyspace(struct node_redis *r, const struct pd_user *user, struct buf *out)
{
    for (uint32_t i = 0; i < r->database_count; i++) {
        struct bytes responses = buf_bytes(&r->key_counts);
        uint64_t keys = 0, expires = 0;
        double ttl_ms = 0;
        struct storage_namespace ns;
        if (!node_pd_client_namespace_by_name(r->node->pd_client, r->databases[i].name, &ns) ||
            !(redis_may_operate(user) || pd_user_may_use_all(user, ns.id, /* write */ false)))
            continue;
        for (struct pb_field f; pb_next(&responses, &f);) {
            if (f.number != PB_PUB_SUB_RESPONSE_COUNTS ||
                redis_find_field(f.bytes, PB_KEY_COUNT_NAMESPACE_ID).value != ns.id)
                continue;
            uint64_t its = redis_find_field(f.bytes, PB_KEY_COUNT_EXPIRES).value;
            keys += redis_find_field(f.bytes, PB_KEY_COUNT_KEYS).value;
            expires += its;
            ttl_ms += (double)its * (double)redis_find_field(f.bytes, PB_KEY_COUNT_TTL_MS).value;
        }
        if (keys > 0)
            must_printf(out, "db%u:keys=%" PRIu64 ",expires=%" PRIu64 ",avg_ttl=%.0f\r\n", i, keys,
                        expires, expires > 0 ? ttl_ms / (double)expires : 0);
    }
}
