#include "tls/adopt.h"

#include "tls_int.h"

struct env_stream *tls_adopt(struct tls *tls, struct env_stream *client)
{
    return tls_stream_accept(tls, client, /* is_adopted */ true);
}
