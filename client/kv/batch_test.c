/* Checks that the client lets a batch grow up to the limits of the server's log entry (storage/command.h), and no
 * further. */
#include <stdlib.h>

#include "base/test.h"
#include "client_int.h"
#include "storage/command.h"

/* Sizes of a log entry's parts (storage/command.h). RESERVED_BYTES: LOCAL_OVERHEAD of region/log/log.c. */
enum { ENTRY_HEADER = 24, COMMAND_HEADER = 8, RESERVED_BYTES = 64 };

/* Returns the size of the log entry that a server writes for the batch. */
static size_t entry_size(const struct flotilla_batch *batch)
{
    struct bytes in = client_batch_bytes(batch);
    struct pb_field item, command;
    size_t size = ENTRY_HEADER + RESERVED_BYTES;
    while (pb_next(&in, &item)) {
        CHECK(pb_next(&item.bytes, &command));
        size += COMMAND_HEADER + command.bytes.len;
    }
    return size;
}

/* Adds writes with the same value until the batch is full. Returns their number. */
static size_t fill(struct flotilla_batch *batch, struct flotilla_bytes value)
{
    char key[16];
    int rc = FLOTILLA_OK;
    flotilla_batch_clear(batch);
    for (unsigned i = 0; rc == FLOTILLA_OK; i++) {
        snprintf(key, sizeof key, "k%07u", i);
        rc = flotilla_batch_put(batch, /* ns */ 1, FLOTILLA_TEXT(key), value);
    }
    CHECK_EQ(rc, FLOTILLA_TOO_LARGE);
    return flotilla_batch_count(batch);
}

TEST(batch_is_full_when_its_log_entry_is)
{
    static const size_t value_sizes[] = { 0,     10,      40,
                                          50,    100,     4000,
                                          65536, 1000000, COMMAND_VALUE_MAX };
    struct flotilla_batch *batch = flotilla_batch_new();
    char *value = calloc(1, COMMAND_VALUE_MAX + 1);
    for (size_t i = 0; i < sizeof value_sizes / sizeof *value_sizes; i++) {
        size_t count = fill(batch, flotilla_bytes(value, value_sizes[i]));
        size_t size = entry_size(batch), write_size = size / count + 1;
        CHECK(count <= COMMAND_COUNT_MAX && size <= COMMAND_ENTRY_MAX);
        CHECK(flotilla_batch_size(batch) + CLIENT_CONTEXT_MAX <= COMMAND_ENTRY_MAX);
        /* one more write would have been too much */
        CHECK(count == COMMAND_COUNT_MAX ||
              size + write_size + CLIENT_CONTEXT_MAX > COMMAND_ENTRY_MAX);
    }
    /* a value or key above its limit is refused even by an empty batch */
    flotilla_batch_clear(batch);
    CHECK_EQ(flotilla_batch_put(batch, /* ns */ 1, FLOTILLA_TEXT("k"),
                                flotilla_bytes(value, COMMAND_VALUE_MAX + 1)),
             FLOTILLA_TOO_LARGE);
    CHECK_EQ(flotilla_batch_delete(batch, /* ns */ 1, flotilla_bytes(value, COMMAND_KEY_MAX + 1)),
             FLOTILLA_TOO_LARGE);
    CHECK_EQ(flotilla_batch_count(batch), 0);
    free(value);
    flotilla_batch_free(batch);
}

/* The sequence numbers of exactly-once writes take space in the batch. Whether a batch gets them is decided only when
 * it is committed. So the commit has to check the size again. */
TEST(batch_that_is_too_large_with_numbers_is_refused_by_the_client)
{
    struct flotilla_options o = { .size = sizeof o, .endpoint = "unix:/nonexistent", .lazy = true };
    struct flotilla_batch *batch = flotilla_batch_new();
    struct flotilla_error e;
    struct flotilla *db;
    CHECK_EQ(flotilla_open(&o, &db, &e), FLOTILLA_OK);
    flotilla_set_exactly_once(db, true);
    fill(batch, flotilla_bytes("0123456789012345678901234567890123456789", 40));
    CHECK_EQ(flotilla_batch_commit(db, batch, &e), FLOTILLA_TOO_LARGE);
    CHECK_CONTAINS(e.message, "exactly once");
    flotilla_batch_free(batch);
    flotilla_close(db);
}

TEST_MAIN()
