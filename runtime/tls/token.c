#include "tls/token.h"

#include <stdlib.h>

#include "base/base64.h"
#include "base/codec.h"
#include "base/crc32c.h"

/* Offsets in the decoded token: 0 version, 1 expires, 5 secret, then the fingerprint, and at SUM_AT the checksum. */
enum { VERSION = 1, SUM_AT = 1 + 4 + TLS_TOKEN_SECRET + TLS_FINGERPRINT_BYTES, SIZE = SUM_AT + 4 };

void tls_token_write(const struct tls_token *token, char ret[TLS_TOKEN_TEXT + 1])
{
    uint8_t bytes[SIZE] = { VERSION };
    struct buf text = { 0 };
    store_u32_be(bytes + 1, token->expires);
    memcpy(bytes + 5, token->secret, sizeof token->secret);
    memcpy(bytes + 5 + TLS_TOKEN_SECRET, token->fingerprint, sizeof token->fingerprint);
    store_u32_be(bytes + SUM_AT, crc32c(0, bytes_from(bytes, SUM_AT)));
    if (base64_encode(bytes_from(bytes, SIZE), &text) != ERR_OK || text.len != TLS_TOKEN_TEXT)
        abort(); /* no memory for a short text */
    memcpy(ret, text.data, TLS_TOKEN_TEXT);
    ret[TLS_TOKEN_TEXT] = '\0';
    buf_free(&text);
}

err_t tls_token_read(const char *text, struct tls_token *ret, struct err *e)
{
    struct buf bytes = { 0 };
    bool is_intact = base64_decode(BYTES(text), &bytes) == ERR_OK && bytes.len == SIZE &&
                     load_u32_be(bytes.data + SUM_AT) == crc32c(0, bytes_from(bytes.data, SUM_AT));
    if (is_intact && bytes.data[0] == VERSION) {
        ret->expires = load_u32_be(bytes.data + 1);
        memcpy(ret->secret, bytes.data + 5, sizeof ret->secret);
        memcpy(ret->fingerprint, bytes.data + 5 + TLS_TOKEN_SECRET, sizeof ret->fingerprint);
        buf_free(&bytes);
        return ERR_OK;
    }
    buf_free(&bytes);
    return err_set(e, ERR_INVALID_ARGUMENT,
                   is_intact
                       ? "the token is of a newer version of Flotilla: install that version here"
                       : "the token has a typing error: copy the whole line that flotilla "
                         "cluster token has printed, %d characters",
                   (int)TLS_TOKEN_TEXT);
}
