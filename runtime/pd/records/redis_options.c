#include "pd/redis_options.h"

#include "codec.h"
#include "pd/metadata.h"
#include "pd_int.h"

static bool from_message(const PbRedisOptions *m, struct pd_redis_options *ret)
{
    ret->version = m->version;
    return pd_codec_text(m->event_classes, ret->event_classes, sizeof ret->event_classes);
}

static PbRedisOptions *to_message(const struct pd_redis_options *o, struct arena *arena)
{
    return PB_NEW(arena, RedisOptions, .version = o->version,
                  .event_classes = PB_TEXT(o->event_classes));
}

#define SETTING         redis
#define SETTING_TYPE    struct pd_redis_options
#define SETTING_MESSAGE PbRedisOptions_descriptor
#define SETTING_RECORD  pd_redis_record
#define SETTING_DAMAGED "the options of Redis are damaged"
#define SETTING_IS_SENT
#include "setting.inc"

const struct pd_record pd_redis_record = {
    .row = "!pd|redis",
    SETTING_SAVED,
    .field = PB_STORE_HEARTBEAT_RESPONSE_REDIS,
    .cursor_field = PB_FOLLOW_CURSOR_REDIS,
    SETTING_SENT,
};

err_t pd_set_event_classes(struct pd *pd, struct bytes classes, uint64_t *version, struct err *e)
{
    struct pd_redis_options o = { .unsaved = true };
    err_t rc = pd_check_leader(pd, e);
    if (rc != ERR_OK)
        return rc;
    if (!pd_codec_text(to_pb(classes), o.event_classes, sizeof o.event_classes))
        return err_set(e, ERR_INVALID_ARGUMENT, "the classes of events are at most %d letters",
                       PD_REDIS_CLASSES_ROOM - 1);
    *version = o.version = pd->system.stamp(pd->system.self);
    pd->redis = o;
    return ERR_OK;
}

const char *pd_get_event_classes(const struct pd *pd)
{
    return pd->redis.event_classes;
}
