/* Argon2id by libsodium. */
#include "base/password.h"

#include <errno.h>

#include <sodium.h>

static_assert(PASSWORD_HASH_SIZE < crypto_pwhash_STRBYTES, "a hash fits");

const char password_hash_of_nobody[] =
    "$argon2id$v=19$m=65536,t=2,p=1$v"
    "vpqoe3HogQ+JE1GJk4Stw$1eCAnlqqhSil0lJf1VuiXS1ROI0zaSJNQ9/TSCRWIMY";

/* Copies a hash with the zeros that libsodium needs after it. */
static void copy_padded(struct bytes hash, char ret[crypto_pwhash_STRBYTES])
{
    memset(ret, 0, crypto_pwhash_STRBYTES);
    memcpy(ret, hash.data, hash.len);
}

err_t password_make_hash(struct bytes password, char ret[PASSWORD_HASH_SIZE + 1])
{
    char text[crypto_pwhash_STRBYTES];
    if (sodium_init() < 0 || crypto_pwhash_str(text, (const char *)password.data, password.len,
                                               crypto_pwhash_OPSLIMIT_INTERACTIVE,
                                               crypto_pwhash_MEMLIMIT_INTERACTIVE) != 0)
        return ERR_NOMEM;
    memcpy(ret, text, PASSWORD_HASH_SIZE + 1);
    return ERR_OK;
}

bool password_hash_is_valid(struct bytes hash)
{
    char text[crypto_pwhash_STRBYTES];
    if (hash.len != PASSWORD_HASH_SIZE || memchr(hash.data, 0, hash.len) != NULL ||
        !bytes_starts_with(hash, BYTES("$argon2id$v=19$m=65536,t=2,p=1$")))
        return false;
    copy_padded(hash, text);
    return crypto_pwhash_str_needs_rehash(text, crypto_pwhash_OPSLIMIT_INTERACTIVE,
                                          crypto_pwhash_MEMLIMIT_INTERACTIVE) == 0;
}

err_t password_check(struct bytes password, struct bytes hash)
{
    char text[crypto_pwhash_STRBYTES];
    if (!password_hash_is_valid(hash))
        return ERR_CORRUPTION;
    copy_padded(hash, text);
    errno = 0;
    if (crypto_pwhash_str_verify(text, (const char *)password.data, password.len) == 0)
        return ERR_OK;
    return errno == EINVAL ? ERR_PERMISSION_DENIED : ERR_NOMEM; /* EINVAL: wrong password */
}
