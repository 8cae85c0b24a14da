#include "pd/redis_options.h"

#include "codec.h"
#include "pd/metadata.h"
#include "pd_int.h"

#define MESSAGE_OF(options)                                                                        \
    (&PB(RedisOptions, .version = (options)->version,                                              \
         .event_classes = PB_TEXT((options)->event_classes))                                       \
          ->base)

static err_t read_options(struct bytes in, struct pd_redis_options *ret, struct err *e)
{
    struct arena arena = PD_ARENA;
    const PbRedisOptions *m = PB_DECODE(RedisOptions, in, &arena, NULL);
    struct pd_redis_options o = { .version = m != NULL ? m->version : 0 };
    bool is_good =
        m != NULL && pd_codec_text(m->event_classes, o.event_classes, sizeof o.event_classes);
    arena_free(&arena);
    if (!is_good)
        return err_set(e, ERR_CORRUPTION, "the options of Redis are damaged");
    *ret = o;
    return ERR_OK;
}

static err_t load_options(struct pd *pd, uint64_t id, struct bytes row, struct err *e)
{
    (void)id;
    return read_options(row, &pd->redis, e);
}

static bool are_options_unsaved(const struct pd *pd)
{
    return pd->redis.unsaved;
}

static void save_options(struct pd *pd, struct pd_rows *rows)
{
    pd_codec_put_row(rows, pd_redis_record.row, /* id */ 0, MESSAGE_OF(&pd->redis));
    pd->redis.unsaved = false;
}

static void end_options(struct pd *pd)
{
    pd->redis = (struct pd_redis_options){ 0 };
}

static uint64_t send_options(struct pd *pd, uint64_t known, struct buf *out)
{
    if (known != pd->redis.version)
        pd_codec_put_item(out, pd_redis_record.field, MESSAGE_OF(&pd->redis));
    return 0; /* the message has the version */
}

static err_t receive_options(struct pd_metadata *m, const struct bytes *items, size_t count,
                             struct err *e)
{
    (void)count;
    return read_options(items[0], &m->redis, e);
}

static void put_cached_options(const struct pd_metadata *m, struct buf *out)
{
    if (m->redis.version != 0)
        pd_codec_put_item(out, pd_redis_record.field, MESSAGE_OF(&m->redis));
}

static void free_cached_options(struct pd_metadata *m)
{
    m->redis = (struct pd_redis_options){ 0 };
}

static uint64_t cached_version(const struct pd_metadata *m)
{
    return m->redis.version;
}

const struct pd_record pd_redis_record = {
    .row = "!pd|redis",
    .load = load_options,
    .is_unsaved = are_options_unsaved,
    .save = save_options,
    .end = end_options,
    .field = PB_STORE_HEARTBEAT_RESPONSE_REDIS,
    .cursor_field = PB_FOLLOW_CURSOR_REDIS,
    .send = send_options,
    .receive = receive_options,
    .put_cached = put_cached_options,
    .free_cached = free_cached_options,
    .cached_version = cached_version,
};

err_t pd_set_event_classes(struct pd *pd, struct bytes classes, uint64_t *version, struct err *e)
{
    struct pd_redis_options o = { .unsaved = true };
    err_t rc = pd_check_version(pd, PD_VERSION_KEY_EVENTS, e);
    if (rc != ERR_OK)
        return rc;
    if (!pd_codec_text(to_pb(classes), o.event_classes, sizeof o.event_classes))
        return err_set(e, ERR_INVALID_ARGUMENT, "the classes of events are at most %d letters",
                       PD_REDIS_CLASSES_ROOM - 1);
    *version = o.version = pd->system.stamp(pd->system.self);
    pd->redis = o;
    return ERR_OK;
}
