/* A join token: one line of text that an administrator copies from a running cluster to a new machine.
 *
 *   base64( version u8 | expires u32 | secret | fingerprint | crc32c u32 )        76 characters; big-endian
 *
 * The new node trusts only the authority with this fingerprint, and proves with the secret that it may join. The
 * checksum finds typing errors before anything is sent. */
#pragma once

#include "base/buf.h"
#include "tls/certificate.h"

enum { TLS_TOKEN_SECRET = 16, TLS_TOKEN_TEXT = 76 };

struct tls_token {
    uint32_t expires; /* seconds since 1970 */
    uint8_t secret[TLS_TOKEN_SECRET];
    uint8_t fingerprint[TLS_FINGERPRINT_BYTES]; /* of the cluster's authority */
};

/* Writes a token as text. */
void tls_token_write(const struct tls_token *token, char ret[TLS_TOKEN_TEXT + 1]);
/* Reads the text of a token. ERR_INVALID_ARGUMENT: `text` has a typing error, or is of a newer version. */
MUST_USE err_t tls_token_read(const char *text, struct tls_token *ret, struct err *e);
