/* A reverse scan returns the rows of a scan in the other order: in every mode, over several regions, with pages of any
 * size, and with writes that are still pending. */
#include "sim_cluster/cluster.h"

#include <stdlib.h>

#include "base/codec.h"
#include "base/keys.h"
#include "base/pb.h"
#include "base/test.h"
#include "region/region.h"
#include "sim_cluster/replicas.h"

#include "testing/eventual_fixture.inc"

enum { KEYS = 14 };

/* The keys in their order. Some are neighbours, or begin regions; two have the greatest length of a hash namespace or
 * of all. */
static struct bytes key_at(unsigned i, size_t len_max)
{
    static uint8_t longest[2][KEYS_LEN_MAX];
    const struct bytes keys[KEYS] = {
        bytes_from("\0", 1),
        BYTES("1"),
        BYTES("2"),
        bytes_from("2\0", 2),
        bytes_from("2\0\0", 3),
        BYTES("2\x01"),
        bytes_from(longest[0], len_max),
        BYTES("4"),
        BYTES("41"),
        BYTES("5"),
        BYTES("6"),
        BYTES("7"),
        BYTES("\xff"),
        bytes_from(longest[1], len_max),
    };
    memset(longest, UINT8_MAX, sizeof longest);
    longest[0][0] = '3';
    return keys[i];
}

struct subject {
    struct sim_cluster *c;
    size_t len_max;
    bool exists[KEYS];
};

static void write_key(struct subject *s, unsigned i, bool exists)
{
    struct call call = { .op = { .kind = exists ? SIM_CLIENT_PUT : SIM_CLIENT_DELETE,
                                 .key = key_at(i, s->len_max),
                                 .value = BYTES("v") } };
    ask(s->c, 0, &call);
    CHECK_EQ(call.op.outcome, SIM_CLIENT_DONE);
    s->exists[i] = exists;
}

/* Scans the keys [first, end) down, in pages of `limit` rows. `end` KEYS: the range has no end. */
static void check_range(struct subject *s, unsigned first, unsigned end, uint32_t limit)
{
    struct buf position = { 0 };
    unsigned at = end;
    for (bool more = true; more;) {
        struct call call = { .op = { .kind = SIM_CLIENT_SCAN,
                                     .reverse = true,
                                     .count = limit,
                                     .key = first > 0 ? key_at(first, s->len_max) : BYTES(""),
                                     .end = position.len > 0 || end == KEYS
                                                ? buf_bytes(&position)
                                                : key_at(end, s->len_max) } };
        struct sim_client_row row;
        ask(s->c, 0, &call);
        CHECK_EQ(call.op.outcome, SIM_CLIENT_DONE);
        for (struct bytes rows = buf_bytes(&call.op.result); sim_client_row(&rows, &row);) {
            do
                CHECK(at-- > first);
            while (!s->exists[at]);
            CHECK_BYTES(row.key, key_at(at, s->len_max));
        }
        more = call.op.more;
        buf_free(&position);
        position = buf_take(&call.op.next);
        buf_free(&call.op.result);
    }
    buf_free(&position);
    while (at > first)
        CHECK(!s->exists[--at]);
}

static void check_ranges(struct subject *s)
{
    for (unsigned first = 0; first < KEYS; first++)
        for (unsigned end = first; end <= KEYS; end++)
            check_range(s, first, end, /* limit */ 1 + (first + end) % 4);
    check_range(s, 0, KEYS, /* limit */ 100);
}

static struct subject subject_new(const char *mode)
{
    bool is_hashed = bytes_starts_with(BYTES(mode), BYTES("hash"));
    struct subject s = { .c = start_mode(1, NODES, /* pending_max */ 0, mode),
                         .len_max = KEYS_LEN_MAX - (is_hashed ? 2 : 0) };
    struct prng prng;
    prng_seed(&prng, 1);
    for (unsigned i = 0; i < KEYS; i++)
        write_key(&s, i, true);
    for (uint16_t at = 2; at <= 6; at += 2) {
        CHECK(is_hashed ? split_at_bucket(s.c, at) : split_at_key(s.c, at));
        sim_cluster_run(s.c, 2 * SECOND);
        (void)change_any_region(s.c, replicas_transfer_leader, &prng);
        sim_cluster_run(s.c, 2 * SECOND);
    }
    write_key(&s, 9, false);
    return s;
}

TEST(reverse_scan_of_a_strong_or_hash_namespace)
{
    for (int hashed = 0; hashed < 2; hashed++) {
        struct subject s = subject_new(hashed ? "hash:8" : "strong");
        check_ranges(&s);
        sim_cluster_free(s.c);
    }
}

TEST(reverse_scan_of_an_eventual_namespace_has_the_pending_writes)
{
    struct subject s = subject_new("eventual");
    sim_cluster_run(s.c, 2 * SECOND);
    separate(s.c);
    for (unsigned i = 1; i < KEYS; i += 2)
        write_key(&s, i, i % 4 == 1);
    CHECK(node_pending_writes(sim_cluster_node(s.c, 0)) >= KEYS / 2);
    check_ranges(&s);
    sim_cluster_free(s.c);
}

TEST(reverse_scan_continues_after_more_pending_writes_than_a_page_collects)
{
    enum { PENDING = 1100 };
    struct sim_cluster *c = start(1);
    struct buf position = { 0 };
    unsigned rows = 0;
    char key[16];
    separate(c);
    for (unsigned i = 0; i < PENDING; i++) {
        snprintf(key, sizeof key, "%04u", i);
        CHECK_EQ(put(c, 0, key, i < 100 ? "v" : NULL), ERR_OK);
    }
    for (bool more = true; more;) {
        struct call call = { .op = { .kind = SIM_CLIENT_SCAN,
                                     .reverse = true,
                                     .count = 1000,
                                     .end = buf_bytes(&position) } };
        struct sim_client_row row;
        ask(c, 0, &call);
        for (struct bytes page = buf_bytes(&call.op.result); sim_client_row(&page, &row);) {
            snprintf(key, sizeof key, "%04u", 99 - rows++);
            CHECK_BYTES(row.key, BYTES(key));
        }
        more = call.op.more;
        buf_free(&position);
        position = buf_take(&call.op.next);
        buf_free(&call.op.result);
    }
    CHECK_EQ(rows, 100);
    buf_free(&position);
    sim_cluster_free(c);
}

TEST_MAIN()
