#include "flotilla_assertion.h"

#include "base/test.h"

TEST(assertion_library_signs_and_reads)
{
    char *dir = test_dir(), path[600];
    struct flotilla_key key;
    struct flotilla_error e;
    struct flotilla_value record;
    struct flotilla_statement decoded;
    /* not in order: the record must have them sorted */
    static const uint8_t superseded[2][FLOTILLA_ASSERTION_ID] = { { 1, 9 }, { 1, 2 } };
    /* a key is read from its file */
    snprintf(path, sizeof path, "%s/key", dir);
    CHECK_EQ(flotilla_key_read(path, &key, &e), FLOTILLA_NOT_FOUND);
    FILE *f = fopen(path, "w");
    CHECK(f != NULL);
    fprintf(f, "flotilla-key-1 %064d\n", 5);
    fclose(f);
    CHECK_EQ(flotilla_key_read(path, &key, &e), FLOTILLA_OK);
    /* a signed statement is read back */
    struct flotilla_statement s = { .subject = FLOTILLA_TEXT("s"),
                                    .predicate = FLOTILLA_TEXT("p"),
                                    .supersedes = superseded,
                                    .supersedes_count = 2 };
    CHECK_EQ(flotilla_assertion_sign(&key, &s, &record, &e), FLOTILLA_OK);
    CHECK_EQ(flotilla_assertion_read(flotilla_bytes(record.data, record.len), &decoded, &e),
             FLOTILLA_OK);
    CHECK(decoded.subject.len == 1 && decoded.supersedes_count == 2 &&
          decoded.supersedes[0][1] == 2);
    CHECK(!decoded.has_valid_from && memcmp(decoded.author, key.author, sizeof key.author) == 0);
    /* a changed record is refused */
    ((uint8_t *)record.data)[record.len - 1] ^= 1;
    CHECK_EQ(flotilla_assertion_read(flotilla_bytes(record.data, record.len), &decoded, &e),
             FLOTILLA_INVALID_ARGUMENT);
    CHECK_CONTAINS(e.message, "signature");
    free(record.data);
    /* invalid statements are not signed */
    s.has_valid_from = true;
    s.valid_from_ms = INT64_MIN; /* this value means "no time" */
    CHECK_EQ(flotilla_assertion_sign(&key, &s, &record, &e), FLOTILLA_INVALID_ARGUMENT);
    s.has_valid_from = false;
    s.subject = FLOTILLA_NONE;
    CHECK_EQ(flotilla_assertion_sign(&key, &s, &record, &e), FLOTILLA_INVALID_ARGUMENT);
    CHECK(record.data == NULL);
    flotilla_key_wipe(&key);
    free(dir);
}

TEST_MAIN()
