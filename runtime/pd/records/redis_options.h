/* The options of Redis that hold for all nodes.
 *
 *   CONFIG SET on any node --> row !pd|redis --heartbeat responses--> every node, and its file STORES */
#pragma once

#include "base/buf.h"

enum { PD_REDIS_CLASSES_ROOM = 24 };

struct pd_redis_options {
    uint64_t version; /* a stamp, which grows with each change; 0: there was none */
    /* notify-keyspace-events, with the classes for which "A" stands (lua/redis/events.lua) */
    char event_classes[PD_REDIS_CLASSES_ROOM];
    bool unsaved;
};

struct pd;
/* `*version` gets that of the change, which is durable after pd_wait(). ERR_INVALID_ARGUMENT: the text is too long;
 * ERR_NOT_LEADER. */
MUST_USE err_t pd_set_event_classes(struct pd *pd, struct bytes classes, uint64_t *version,
                                    struct err *e);
const char *pd_get_event_classes(const struct pd *pd); /* on the PD leader */
