#include "base/sha256.h"

#include <sodium.h>

static_assert(crypto_hash_sha256_BYTES == DIGEST_SIZE, "a digest has another size");

struct digest sha256_of(struct bytes in)
{
    struct digest d;
    crypto_hash_sha256(d.bytes, in.data, in.len);
    return d;
}

struct digest sha256_hmac(struct bytes secret, struct bytes in)
{
    struct digest d;
    crypto_auth_hmacsha256_state state;
    crypto_auth_hmacsha256_init(&state, secret.data, secret.len);
    crypto_auth_hmacsha256_update(&state, in.data, in.len);
    crypto_auth_hmacsha256_final(&state, d.bytes);
    return d;
}
