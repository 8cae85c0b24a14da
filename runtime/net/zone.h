/* The zone that a request comes from, for the policies that place leaders near their clients.
 *
 * A client may name its zone in its hello. Otherwise its requests count for the zone of the node that receives them. A
 * node that forwards a request appends the zone to the frame, after a trace id (trace.h) that may be all zeros:
 *
 *   | frame header | body | trace id | zone | */
#pragma once

#include "base/utf8.h"

enum { NET_ZONE_MAX = 63 }; /* bytes of a name, as for the value of a store's label */

/* Returns true if `name` has at most NET_ZONE_MAX bytes of UTF-8, without control characters. Empty: no zone. */
static inline bool net_zone_is_valid(struct bytes name)
{
    size_t at = 0, len = 1;
    while (name.len <= NET_ZONE_MAX && at < name.len && len > 0)
        at += len = utf8_next_visible(bytes_from(name.data + at, name.len - at));
    return at == name.len;
}

/* A copy of a zone's name. */
struct net_zone {
    uint8_t len, name[NET_ZONE_MAX];
};
/* Copies `name`. One that is too long counts as no zone. */
static inline void net_zone_set(struct net_zone *zone, struct bytes name)
{
    zone->len = name.len <= NET_ZONE_MAX ? (uint8_t)name.len : 0;
    if (zone->len > 0)
        memcpy(zone->name, name.data, zone->len);
}
static inline struct bytes net_zone_name(const struct net_zone *zone)
{
    return bytes_from(zone->name, zone->len);
}
