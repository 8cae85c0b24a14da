#include "base/test.h"

#include "tls/token.h"

static const struct tls_token token = { .expires = 1800000000,
                                        .secret = "fifteen bytes .",
                                        .fingerprint = "a fingerprint has thirty-two .." };

TEST(a_token_keeps_its_content)
{
    char text[TLS_TOKEN_TEXT + 1];
    struct tls_token got;
    struct err e = { 0 };
    tls_token_write(&token, text);
    CHECK_EQ(strlen(text), TLS_TOKEN_TEXT);
    CHECK_OK(tls_token_read(text, &got, &e), e);
    CHECK_EQ(got.expires, token.expires);
    CHECK(memcmp(got.secret, token.secret, sizeof token.secret) == 0);
    CHECK(memcmp(got.fingerprint, token.fingerprint, sizeof token.fingerprint) == 0);
}

TEST(every_typing_error_is_found)
{
    char text[TLS_TOKEN_TEXT + 1], wrong[TLS_TOKEN_TEXT + 2];
    struct tls_token got;
    struct err e = { 0 };
    tls_token_write(&token, text);
    for (size_t i = 0; i < TLS_TOKEN_TEXT; i++) {
        memcpy(wrong, text, sizeof text);
        wrong[i] = text[i] == 'A' ? 'B' : 'A';
        CHECK_EQ(tls_token_read(wrong, &got, &e), ERR_INVALID_ARGUMENT);
        memcpy(wrong, text, sizeof text);
        wrong[i] = '\0';
        CHECK_EQ(tls_token_read(wrong, &got, &e), ERR_INVALID_ARGUMENT);
    }
    snprintf(wrong, sizeof wrong, "%sA", text);
    CHECK_EQ(tls_token_read(wrong, &got, &e), ERR_INVALID_ARGUMENT);
    CHECK_CONTAINS(e.msg, "typing error");
}

TEST_MAIN()
