/* Hashes of passwords: Argon2id by libsodium. Making or checking one takes 64 MiB of memory and some tens of
 * milliseconds.
 *
 * The command line hashes a new password, and sends only the hash. So nodes see a password only when its user logs
 * in. */
#pragma once

#include "base/buf.h"

enum {
    PASSWORD_MAX = 256,      /* bytes of a password */
    PASSWORD_HASH_SIZE = 97, /* characters of a hash */
};

/* Makes a hash with a random salt. Only the command line may call this, because the salt comes directly from the
 * kernel. A node must take all random numbers from env.h, so that simulations are deterministic. `ret` ends with a NUL.
 * ERR_NOMEM. */
MUST_USE err_t password_make_hash(struct bytes password, char ret[PASSWORD_HASH_SIZE + 1]);
/* Returns true if `hash` has the format and the Argon2 cost parameters of password_make_hash(). With other parameters,
 * a check could take all memory of a node, and its duration would show whether the user exists. */
bool password_hash_is_valid(struct bytes hash);
/* Checks a password. ERR_PERMISSION_DENIED: it is wrong; ERR_CORRUPTION: `hash` is not valid; ERR_NOMEM. It is slow, so
 * call it in a lane (a worker thread), not on the event loop. */
MUST_USE err_t password_check(struct bytes password, struct bytes hash);
/* A valid hash whose password nobody knows. A login with an unknown name is checked against it, so
 * that it takes as long as one with a known name. */
extern const char password_hash_of_nobody[];
