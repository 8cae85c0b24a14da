#include "assert/assertion_key.h"

#include "base/hex.h"

#define HEAD "flotilla-key-1 "
enum { HEAD_SIZE = sizeof HEAD - 1 };

void assertion_key_print(const uint8_t seed[SIGN_SEED_SIZE], char out[ASSERTION_KEY_TEXT])
{
    memcpy(out, HEAD, HEAD_SIZE);
    hex_print(bytes_from(seed, SIGN_SEED_SIZE), out + HEAD_SIZE);
}

bool assertion_key_parse(struct bytes text, struct sign_key *ret)
{
    struct buf seed = { 0 };
    while (text.len > 0 && (text.data[text.len - 1] == '\n' || text.data[text.len - 1] == '\r'))
        text.len--;
    bool good = text.len == ASSERTION_KEY_TEXT - 1 && memcmp(text.data, HEAD, HEAD_SIZE) == 0 &&
                hex_decode(bytes_from(text.data + HEAD_SIZE, 2 * SIGN_SEED_SIZE), &seed) == ERR_OK;
    if (good)
        sign_key_make(ret, seed.data);
    if (seed.data != NULL)
        explicit_bzero(seed.data, seed.cap);
    buf_free(&seed);
    return good;
}
