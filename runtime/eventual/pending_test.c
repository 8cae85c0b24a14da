#include "eventual/pending.h"

#include "base/codec.h"
#include "base/pb.h"
#include "base/test.h"

enum { NAMESPACE = 5 };

/* Makes the body of a write: of a put, or of a delete if `value` is NULL. */
static struct buf make_body(const char *key, uint64_t stamp, const char *value)
{
    struct buf body = { 0 };
    struct eventual_row row = { .stamp = stamp,
                                .node = 1,
                                .deleted = value == NULL,
                                .value = BYTES(value != NULL ? value : "") };
    pb_append_u64(&body, 2, NAMESPACE);
    pb_append_bytes(&body, 3, BYTES(key));
    pb_append_head(&body, 4, EVENTUAL_ROW_HEAD + row.value.len);
    CHECK_EQ(eventual_row_encode(&body, &row), ERR_OK);
    return body;
}

/* Adds a write that is in the journal file `file`. Returns NULL if the key's pending write wins, or is the same. */
static struct eventual_write *add(struct eventual_pending *p, const char *key, uint64_t stamp,
                                  const char *value, uint64_t file)
{
    struct buf body = make_body(key, stamp, value);
    struct eventual_write *w;
    CHECK_EQ(eventual_pending_add(p, buf_bytes(&body), file, &w), ERR_OK);
    buf_free(&body);
    return w;
}

static struct bytes encode_key(const char *key, uint8_t out[64])
{
    store_u32_be(out, NAMESPACE);
    memcpy(out + 4, key, strlen(key));
    return bytes_from(out, 4 + strlen(key));
}

TEST(eventual_pending_keeps_the_winner_of_each_key)
{
    struct eventual_pending *p = eventual_pending_new(1);
    uint8_t key[64];
    CHECK(add(p, "b", /* stamp */ 5, "old", /* file */ 1) != NULL);
    CHECK(add(p, "a", 7, "x", 1) != NULL);
    struct eventual_write *held =
        eventual_pending_hold(eventual_pending_seek(p, encode_key("b", key)));
    CHECK(add(p, "b", 4, "older", 1) == NULL);
    CHECK(add(p, "b", 6, NULL, 1) != NULL);
    CHECK_EQ(eventual_pending_count(p), 2);
    struct eventual_write *first = eventual_pending_seek(p, encode_key("", key));
    CHECK_BYTES(first->row.value, BYTES("x"));
    CHECK(eventual_pending_next(first)->row.deleted &&
          eventual_pending_next(first)->row.stamp == 6);
    CHECK(eventual_pending_next(eventual_pending_next(first)) == NULL);
    CHECK_BYTES(held->row.value, BYTES("old"));
    eventual_pending_remove(p, held); /* no effect: a later write has replaced `held` */
    CHECK_EQ(eventual_pending_count(p), 2);
    eventual_pending_release(held);
    eventual_pending_remove(p, first);
    eventual_pending_remove(p, eventual_pending_seek(p, encode_key("", key)));
    CHECK(eventual_pending_count(p) == 0 && eventual_pending_bytes(p) == 0);
    CHECK_EQ(eventual_pending_delete_bytes(p), 0);
    eventual_pending_free(p);
}

TEST(eventual_pending_names_files_without_writes)
{
    struct eventual_pending *p = eventual_pending_new(1);
    struct eventual_write *a = add(p, "a", /* stamp */ 1, "", /* file */ 7),
                          *b = add(p, "b", 1, "", 8);
    CHECK(add(p, "a", 1, "", 7) == NULL); /* the same write again */
    CHECK_EQ(eventual_pending_take_unused_file(p, /* before */ 9), 0);
    CHECK(add(p, "a", 1, "", 9) == NULL); /* the same write, now in file 9 */
    CHECK_EQ(eventual_pending_files(p), 3);
    CHECK_EQ(eventual_pending_take_unused_file(p, 9), 7);
    CHECK_EQ(eventual_pending_take_unused_file(p, 9), 0);
    eventual_pending_remove(p, b);
    CHECK_EQ(eventual_pending_take_unused_file(p, 8), 0); /* file 8 is not below 8 */
    CHECK_EQ(eventual_pending_take_unused_file(p, 9), 8);
    eventual_pending_remove(p, a);
    eventual_pending_free(p);
}

TEST(eventual_pending_is_sorted)
{
    enum { KEYS = 3000 };
    struct eventual_pending *p = eventual_pending_new(3);
    struct bytes last = { 0 };
    uint8_t key[64];
    char text[16];
    unsigned count = 0;
    /* adds the numbers below KEYS in a mixed order (7919 is a prime), then removes the even ones */
    for (unsigned i = 0; i < KEYS; i++) {
        snprintf(text, sizeof text, "%u", i * 7919 % KEYS);
        CHECK(add(p, text, 1, "", 1) != NULL);
    }
    for (unsigned i = 0; i < KEYS; i += 2) {
        snprintf(text, sizeof text, "%u", i);
        eventual_pending_remove(p, eventual_pending_seek(p, encode_key(text, key)));
    }
    for (struct eventual_write *w = eventual_pending_seek(p, encode_key("", key)); w != NULL;
         w = eventual_pending_next(w), count++) {
        CHECK(last.data == NULL || bytes_compare(last, w->key) < 0);
        CHECK_EQ((w->key.data[w->key.len - 1] - '0') % 2, 1);
        last = w->key;
    }
    CHECK_EQ(count, KEYS / 2);
    eventual_pending_free(p);
}

TEST(eventual_pending_refuses_malformed_bodies)
{
    struct eventual_pending *p = eventual_pending_new(1);
    struct buf body = make_body("key", 1, "value");
    struct eventual_write *w;
    for (size_t len = 0; len < body.len - strlen("value"); len++)
        CHECK_EQ(eventual_pending_add(p, bytes_from(body.data, len), 1, &w), ERR_CORRUPTION);
    CHECK_EQ(eventual_pending_count(p), 0);
    buf_free(&body);
    eventual_pending_free(p);
}

TEST_MAIN()
