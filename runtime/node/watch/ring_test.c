#include "ring.h"

#include <stdlib.h>

#include "base/hlc.h"
#include "base/test.h"
#include "decode/message.h"
#include "proto/txnpb.h"

enum { NS = 2 };

struct fixture {
    struct watch_ring ring;
    uint64_t dropped; /* stamp */
    struct watch_query q;
};

static void dropped(struct watch_ring *ring, uint32_t ns, struct bytes key, uint64_t stamp)
{
    (void)ns, (void)key;
    ((struct fixture *)(void *)ring)->dropped = stamp;
}

/* `changes`: pairs of a letter, the key, and a digit, the stamp. */
static void begin(struct fixture *f, const char *changes, size_t bytes_max)
{
    *f = (struct fixture){ .ring = { .bytes_max = bytes_max, .dropped = dropped },
                           .q = {
                               .range.ns = NS, .applied = 9, .page_bytes = 1, .bytes_max = 999 } };
    list_init(&f->ring.changed);
    for (const char *c = changes; *c != 0; c += 2)
        watch_ring_add(&f->ring, &(struct txn_change){ .kind = TXN_CHANGE_PUT,
                                                       .ns = NS,
                                                       .key = bytes_from(c, 1),
                                                       .previous_lost = *c == 'x',
                                                       .stamp = (uint64_t)(c[1] - '0') });
}

static void check_page(struct fixture *f, const char *keys, uint64_t mark)
{
    struct buf events = { 0 };
    struct arena arena = { 0 };
    f->q.mark = watch_ring_read(&f->ring, &f->q, &events);
    CHECK_EQ(f->q.mark, mark);
    const PbWatchResponse *r = PB_DECODE(WatchResponse, buf_bytes(&events), &arena, NULL);
    CHECK_EQ(r->n_events, strlen(keys));
    for (size_t i = 0; i < r->n_events; i++)
        CHECK_BYTES(from_pb(r->events[i]->key), bytes_from(keys + i, 1));
    arena_free(&arena);
    buf_free(&events);
}

TEST(a_page_never_ends_inside_an_entry)
{
    struct fixture f;
    begin(&f, "z8a1b1a2", SIZE_MAX);
    f.q.range.end = BYTES("z");
    check_page(&f, "ab", 1);
    check_page(&f, "a", 2);
    check_page(&f, "", 9);
    watch_ring_free(&f.ring);
}

TEST(a_page_has_the_changes_of_both_halves_of_a_merge)
{
    struct fixture f;
    begin(&f, "a3a5m2m4a7", SIZE_MAX);
    f.q.merged = 6;
    check_page(&f, "am", 3);
    check_page(&f, "am", 5);
    check_page(&f, "a", 7);
    watch_ring_free(&f.ring);
}

TEST(an_entry_is_given_whole_or_not_at_all)
{
    struct fixture f;
    begin(&f, "a1x1", SIZE_MAX);
    f.q.want_previous = true;
    check_page(&f, "", 0);
    f.q.want_previous = false;
    f.q.bytes_max = 10;
    check_page(&f, "", 0);
    watch_ring_free(&f.ring);
}

TEST(the_oldest_changes_leave)
{
    struct fixture f;
    begin(&f, "a1b2c3d4e5f6g7", 200);
    f.q.page_bytes = 999;
    CHECK_EQ(f.dropped, 5);
    check_page(&f, "fg", 9); /* for a region that has lost none */
    f.q.forgotten = f.q.mark = 5;
    check_page(&f, "fg", 9);
    f.q.mark = 4;
    check_page(&f, "", 0);
    watch_ring_free(&f.ring);
}

TEST(recent_changes_touch_only_ranges_with_a_new_change)
{
    struct fixture f;
    begin(&f, "c1m2e3", SIZE_MAX);
    struct watch_recent recent = watch_ring_recent(&f.ring, 1);
    CHECK(watch_recent_touch(&recent, &(struct watch_range){ NS, BYTES("e"), BYTES("f") }));
    CHECK(watch_recent_touch(&recent, &(struct watch_range){ NS, BYTES("f"), BYTES("") }));
    CHECK(!watch_recent_touch(&recent, &(struct watch_range){ NS, BYTES("a"), BYTES("e") }));
    CHECK(!watch_recent_touch(&recent, &(struct watch_range){ NS - 1, BYTES(""), BYTES("") }));
    free(recent.records);
    watch_ring_free(&f.ring);
}

static void flood(struct fixture *f, uint64_t stamp)
{
    for (int i = 0; i < 100; i++)
        watch_ring_add(&f->ring, &(struct txn_change){ .kind = TXN_CHANGE_PUT,
                                                       .ns = NS + 1,
                                                       .key = BYTES("n"),
                                                       .stamp = stamp });
    CHECK_EQ(f->dropped, stamp);
    CHECK(f->ring.bytes <= f->ring.bytes_max);
    f->q.forgotten = stamp; /* both namespaces are in one region */
    f->q.mark = 0;
}

TEST(a_busy_namespace_displaces_only_old_changes_of_another)
{
    struct fixture f;
    begin(&f, "a1b2", 1000);
    f.q.page_bytes = 999;
    flood(&f, 8);
    check_page(&f, "ab", 9);
    struct watch_recent recent = watch_ring_recent(&f.ring, 1);
    CHECK(watch_recent_touch(&recent, &(struct watch_range){ NS, BYTES("b"), BYTES("") }));
    CHECK(!watch_recent_touch(&recent, &(struct watch_range){ NS, BYTES("a"), BYTES("b") }));
    free(recent.records);
    flood(&f, hlc_pack(61000, 0));
    CHECK_EQ(f.ring.queues.count, 1);
    check_page(&f, "", 0);
    watch_ring_add(&f.ring, &(struct txn_change){ .ns = NS, .key = BYTES("c"), .stamp = 9 });
    check_page(&f, "", 0);
    watch_ring_free(&f.ring);
}

TEST_MAIN()
