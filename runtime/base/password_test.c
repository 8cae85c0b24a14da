/* Hashes of passwords. */
#include "base/password.h"

#include "base/test.h"

/* made by crypto_pwhash_str() */
static const char hash_of_correct_horse[] =
    "$argon2id$v=19$m=65536,t=2,p=1$D"
    "BKwoyDshymjtiDU7ba4JA$F22VVKiCfG26n7Y/UHrPCk2fDNGCVSuS3Bq0dYwydtE";

TEST(password_check_accepts_only_the_right_password)
{
    struct bytes hash = BYTES(hash_of_correct_horse);
    CHECK(password_hash_is_valid(hash));
    CHECK_EQ(password_check(BYTES("correct horse"), hash), ERR_OK);
    CHECK_EQ(password_check(BYTES("correct horsf"), hash), ERR_PERMISSION_DENIED);
    CHECK_EQ(password_check(BYTES(""), hash), ERR_PERMISSION_DENIED);
}

TEST(password_make_hash_draws_another_salt_each_time)
{
    char one[PASSWORD_HASH_SIZE + 1], two[PASSWORD_HASH_SIZE + 1];
    CHECK_EQ(password_make_hash(BYTES("correct horse"), one), ERR_OK);
    CHECK_EQ(password_make_hash(BYTES("correct horse"), two), ERR_OK);
    CHECK(strcmp(one, two) != 0);
    CHECK_EQ(password_check(BYTES("correct horse"), BYTES(two)), ERR_OK);
}

TEST(password_hash_of_nobody_costs_the_same_and_fits_no_password)
{
    struct bytes nobody = BYTES(password_hash_of_nobody);
    CHECK(password_hash_is_valid(nobody));
    CHECK_EQ(password_check(BYTES("correct horse"), nobody), ERR_PERMISSION_DENIED);
}

/* Hashes with other cost parameters are refused: checking one could take all memory of a node, and the duration would
 * show whether the user exists. */
TEST(password_hash_with_other_costs_is_not_valid)
{
    char text[PASSWORD_HASH_SIZE + 1];
    memcpy(text, hash_of_correct_horse, sizeof text);
    /* too short, and too long */
    for (size_t len = 0; len < PASSWORD_HASH_SIZE; len++)
        CHECK(!password_hash_is_valid(bytes_from(text, len)));
    CHECK(!password_hash_is_valid(bytes_from(text, sizeof text)));
    *strstr(text, "t=2") = 'T'; /* a malformed parameter */
    CHECK(!password_hash_is_valid(BYTES(text)));
    memcpy(text, hash_of_correct_horse, sizeof text);
    strstr(text, "m=65536")[2] = '9'; /* more memory */
    CHECK(!password_hash_is_valid(BYTES(text)));
    CHECK_EQ(password_check(BYTES("correct horse"), BYTES(text)), ERR_CORRUPTION);
    memcpy(text, hash_of_correct_horse, sizeof text);
    text[PASSWORD_HASH_SIZE - 1] = ' '; /* not Base64 */
    CHECK(!password_hash_is_valid(BYTES(text)));
}

TEST_MAIN()
