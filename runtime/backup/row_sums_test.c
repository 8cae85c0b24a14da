/* Changes random rows. Each changed row must be in a group whose checksum has changed. */
#include "backup/row_sums.h"

#include <stdlib.h>

#include "base/prng.h"
#include "base/test.h"

enum { KEYS = 3000 };
static const uint8_t secret[BACKUP_SUMS_KEY_BYTES] = { 7 };

/* The value of each key; 0: the key does not exist. */
struct state {
    uint32_t values[KEYS];
};

/* Returns the row of a key. The row points to `value` and to `text`, which receives the encoded key. */
static struct backup_row row_of(uint32_t key, const uint32_t *value, char text[16])
{
    snprintf(text, 16, "user:%u", key);
    return (struct backup_row){ .kind = BACKUP_RAW,
                                .ns = 1 + key % 3,
                                .key = BYTES(text),
                                .value = bytes_from(value, sizeof *value) };
}

/* Returns the sums of all rows of `s`. `backwards`: adds the rows in descending order. */
static struct backup_sums *sums_of(const struct state *s, bool backwards)
{
    struct backup_sums *sums = backup_sums_new(bytes_from(secret, sizeof secret));
    struct buf encoded = { 0 };
    char text[16];
    for (uint32_t i = 0; i < KEYS; i++) {
        uint32_t key = backwards ? KEYS - 1 - i : i;
        if (s->values[key] == 0)
            continue;
        struct backup_row row = row_of(key, &s->values[key], text);
        buf_clear(&encoded);
        CHECK_EQ(backup_row_put(&encoded, &row), ERR_OK);
        backup_sums_add(sums, buf_bytes(&encoded));
    }
    buf_free(&encoded);
    return sums;
}

static void change_random_keys(struct state *s, struct prng *prng, unsigned changes)
{
    for (unsigned i = 0; i < changes; i++)
        s->values[prng_below(prng, KEYS)] = (uint32_t)prng_below(prng, 3); /* 0: deleted */
}

TEST(backup_sums_find_every_change)
{
    struct prng prng;
    prng_seed(&prng, 1);
    for (unsigned round = 0; round < 30; round++) {
        struct state before = { { 0 } }, after;
        struct buf stored = { 0 }, changed = { 0 };
        char text[16];
        /* the first three rounds begin with hardly any rows */
        change_random_keys(&before, &prng, round < 3 ? round : 2 * KEYS);
        after = before;
        change_random_keys(&after, &prng, 3 * round);
        struct backup_sums *sums_before = sums_of(&before, /* backwards */ false),
                           *sums_after = sums_of(&after, /* backwards */ true);
        backup_sums_put(sums_before, &stored);
        CHECK(backup_sums_are_sound(buf_bytes(&stored)));
        backup_sums_compare(sums_after, buf_bytes(&stored), &changed);
        CHECK_EQ(changed.len * 8 * BACKUP_SUM_SIZE, stored.len);
        unsigned in_changed_groups = 0;
        for (uint32_t key = 0; key < KEYS; key++) {
            struct backup_row row = row_of(key, &after.values[key], text);
            bool is_in_changed_group = backup_sums_changed(buf_bytes(&changed), &row);
            in_changed_groups += is_in_changed_group;
            CHECK(is_in_changed_group || before.values[key] == after.values[key]);
        }
        CHECK(round > 0 || in_changed_groups == 0); /* round 0 changes nothing */
        /* The next backup must stay small. This round has made 3 * round changes. Each change adds a whole group to
         * the backup, and a group must have fewer than 40 keys on average. */
        CHECK(round < 3 || in_changed_groups < 3 * round * 40);
        backup_sums_free(sums_before);
        backup_sums_free(sums_after);
        buf_free(&stored);
        buf_free(&changed);
    }
}

TEST(backup_sums_have_a_valid_size)
{
    static const uint8_t zeros[BACKUP_SUM_SIZE * 16];
    /* the number of groups is a power of two, and at least 8: here 8 or 16 sums of 16 bytes */
    for (size_t len = 0; len <= sizeof zeros; len++)
        CHECK(backup_sums_are_sound(bytes_from(zeros, len)) == (len == 128 || len == 256));
}

TEST_MAIN()
