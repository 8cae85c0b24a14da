/* The body of NET_RELAY: an envelope, then the body of the request that it is for. Little-endian.
 *
 *   | from u64 | to u64 | method u16 | flags u8 | body |
 *
 * The receiver of a message has got no hello from its sender. So the body has what a hello is checked by. The response
 * is empty.
 *
 *   | incarnation u64 | length u16 | start history | body of the push |
 *
 * The response has the inner method if it is from the store `to`. With the method NET_RELAY it is the Status of a store
 * on the way: UNDETERMINED if the request may have been done, any other code if not. */
#pragma once

#include "base/codec.h"

enum {
    NET_ENVELOPE_BYTES = 19,
    NET_ENVELOPE_PROBE = 0, /* a method that does nothing, and has an empty response */
};

enum net_envelope_flag {
    NET_ENVELOPE_URGENT = 1, /* this one and the next: as in struct net_peer_call */
    NET_ENVELOPE_IMPATIENT = 2,
    NET_ENVELOPE_OF_GATEWAY = 4, /* `from` has shown the certificate of a gateway */
    NET_ENVELOPE_MESSAGE = 8,    /* not a request */
    NET_ENVELOPE_HOP = 32,       /* each store on the way adds this, as long as the sum fits */
};

struct net_envelope {
    uint64_t from, to;
    uint16_t method;
    uint8_t flags;
};

static inline void net_envelope_put(uint8_t **at, const struct net_envelope *e)
{
    put_u64(at, e->from);
    put_u64(at, e->to);
    put_u16(at, e->method);
    put_u8(at, e->flags);
}

MUST_USE static inline bool net_envelope_take(struct bytes *in, struct net_envelope *ret)
{
    return take_u64(in, &ret->from) && take_u64(in, &ret->to) && take_u16(in, &ret->method) &&
           take_u8(in, &ret->flags) && ret->from != 0;
}

struct net_peers;
struct net_peer_call;
/* Like net_peers_call(), for the rest of the way: only if the store e->to is known to be in reach. */
void net_peers_pass_on(struct net_peers *p, const struct net_envelope *e,
                       struct net_peer_call *call);
