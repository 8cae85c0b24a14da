/* Rows of eventual namespaces in the store: replicas that apply the same writes, in any order and any number of times,
 * have the same rows. */
#include "testing/fixture.h"

#include "base/pb.h"
#include "eventual/row.h"

enum { WRITES = 5, ORDERS = 120 }; /* ORDERS: all permutations of the writes */

/* Adds to `entry` the command that writes `row` under `key` in namespace 1. */
static void add_write(struct buf *entry, const char *key, const struct eventual_row *row)
{
    struct buf body = { 0 };
    /* the protobuf field numbers of COMMAND_EVENTUAL: 2 namespace, 3 key, 4 value */
    pb_append_u64(&body, 2, 1);
    pb_append_bytes(&body, 3, BYTES(key));
    pb_append_head(&body, 4, EVENTUAL_ROW_HEAD + row->value.len);
    CHECK_EQ(eventual_row_encode(&body, row), ERR_OK);
    CHECK_EQ(storage_entry_add(entry, COMMAND_EVENTUAL, buf_bytes(&body)), ERR_OK);
    buf_free(&body);
}

/* Sets `ret` to a permutation of 0 ... WRITES - 1. Each `number` below ORDERS gives a different one. */
static void permute(unsigned number, unsigned ret[WRITES])
{
    for (unsigned i = 0; i < WRITES; i++)
        ret[i] = i;
    for (unsigned i = WRITES; i > 1; i--) {
        unsigned j = number % i, other = ret[i - 1];
        ret[i - 1] = ret[j];
        ret[j] = other;
        number /= i;
    }
}

/* Completes `entry`, which has `count` writes, applies it, and empties the buffer. */
static void apply_one_entry(struct fixture *fixture, raft_index index, struct buf *entry,
                            uint16_t count)
{
    struct storage_apply *apply = storage_apply_new(fixture->store);
    uint32_t slot;
    storage_entry_end(entry, count);
    fixture_entry(fixture, /* region */ 1, index, buf_bytes(entry), apply, &slot);
    for (uint16_t i = 0; i < count; i++)
        CHECK_EQ(storage_apply_result(apply, slot, i, NULL)->rc, ERR_OK);
    storage_apply_free(apply);
    buf_clear(entry);
}

/* Applies each write twice, in an order that depends on `order`. `together`: all are in one log entry; false:
 * each write has an entry of its own. */
static void apply_all(struct fixture *fixture, const struct eventual_row *writes, unsigned order,
                      bool together)
{
    unsigned permutation[WRITES];
    struct buf entry = { 0 };
    raft_index index = 1;
    permute(order, permutation);
    for (unsigned i = 0; i < 2 * WRITES; i++) {
        if (entry.len == 0)
            CHECK_EQ(storage_entry_begin(&entry, /* hlc */ 100 + index, /* version */ 1), ERR_OK);
        /* 3 and WRITES have no common divisor, so each write occurs twice */
        add_write(&entry, "key", &writes[permutation[i * 3 % WRITES]]);
        if (!together)
            apply_one_entry(fixture, index++, &entry, 1);
    }
    if (together)
        apply_one_entry(fixture, index, &entry, 2 * WRITES);
    buf_free(&entry);
}

TEST(d63_eventual_writes_converge_in_any_order)
{
    static const uint8_t same[] = "same";
    struct bytes value = bytes_from(same, 4);
    /* three writes have the same stamp and node: their hashes decide which one wins */
    struct eventual_row writes[WRITES] = {
        { .stamp = 5, .node = 1, .deleted = false, .value = value },
        { .stamp = 7, .node = 2, .deleted = false, .value = value },
        { .stamp = 7, .node = 2, .deleted = true, .value = { same, 0 } },
        { .stamp = 7, .node = 2, .deleted = false, .value = { same, 2 } },
        { .stamp = 6, .node = 3, .deleted = true, .value = { same, 0 } }
    };
    struct buf first = { 0 };
    uint64_t first_version = 0;
    for (unsigned order = 0; order < ORDERS; order++) {
        struct fixture fixture = fixture_ready(order + 1);
        struct buf got = { 0 };
        struct err e = { 0 };
        uint64_t version;
        apply_all(&fixture, writes, order, /* together */ order % 2 == 0);
        CHECK_OK(storage_get_cas(fixture.store, 1, BYTES("key"), &version, &got, &e), e);
        if (order == 0) {
            first = buf_take(&got);
            first_version = version;
        } else {
            CHECK_EQ(version, first_version);
            CHECK_BYTES(buf_bytes(&got), buf_bytes(&first));
        }
        buf_free(&got);
        fixture_free(&fixture);
    }
    CHECK_EQ(first_version, 7);
    buf_free(&first);
}

/* A delete is applied, and the machine crashes. Then a put arrives that is older than the delete. The key must stay
 * deleted. */
TEST(d64_a_late_older_put_does_not_undo_a_delete)
{
    struct fixture fixture = fixture_ready(1);
    struct eventual_row delete = { .stamp = 9, .node = 1, .deleted = true, .value = BYTES("") },
                        late = { .stamp = 8, .node = 2, .deleted = false, .value = BYTES("late") },
                        row;
    struct buf entry = { 0 }, got = { 0 };
    struct err e = { 0 };
    uint64_t version;
    CHECK_EQ(storage_entry_begin(&entry, /* hlc */ 100, /* version */ 1), ERR_OK);
    add_write(&entry, "key", &delete);
    apply_one_entry(&fixture, 1, &entry, 1);
    fixture_crash(&fixture, SIM_CRASH_LOSE);
    fixture_reopen(&fixture);
    CHECK_EQ(storage_entry_begin(&entry, /* hlc */ 101, /* version */ 1), ERR_OK);
    add_write(&entry, "key", &late);
    apply_one_entry(&fixture, 2, &entry, 1);
    CHECK_OK(storage_get_cas(fixture.store, 1, BYTES("key"), &version, &got, &e), e);
    CHECK(eventual_row_decode_version(version, buf_bytes(&got), &row) && row.deleted &&
          row.stamp == 9);
    buf_free(&entry);
    buf_free(&got);
    fixture_free(&fixture);
}

TEST_MAIN()
