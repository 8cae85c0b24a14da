/* SHA-256 (FIPS 180-4) and its HMAC (RFC 2104) by libsodium, for procedures that must agree with other programs. */
#pragma once

#include "base/digest.h"

struct digest sha256_of(struct bytes in);
struct digest sha256_hmac(struct bytes secret, struct bytes in); /* `secret` has any length */
