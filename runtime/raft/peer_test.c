/* The progress of one member: how much the leader sends to it before it answers. */
#include "peer.h"

#include "base/test.h"

static void *memory(void *ctx, void *old, size_t size)
{
    (void)ctx;
    if (size > 0)
        return realloc(old, size);
    free(old);
    return NULL;
}

/* Sends appends until the window is full, each of one entry with `bytes` of payload. Returns their number. */
static unsigned fill_window(struct raft_peer *p, const struct raft_window *w, uint64_t bytes)
{
    unsigned n = 0;
    for (; !raft_peer_full(p, w); n++) {
        CHECK(raft_peer_room(p, w, UINT64_MAX) > 0);
        CHECK_EQ(raft_peer_reserve(p, w), ERR_OK);
        raft_peer_sent(p, w, 1, bytes);
    }
    return n;
}

static void acknowledge_all(struct raft_peer *p)
{
    raft_index last = p->next - 1;
    CHECK(raft_peer_acked(p, last));
    raft_peer_free_to(p, last);
}

/* A follower that has lost an append may lose the next ones too, so it gets only a few until it acknowledges them. */
TEST(peer_window_is_small_after_a_lost_append_and_grows_with_acknowledgements)
{
    struct raft_window w = { .msgs = 1000, .bytes = 1000, .initial_bytes = 100, .mem = memory };
    struct raft_peer p = { .next = 1 };
    raft_peer_replicate(&p);
    /* appends of 10 bytes: the window begins at 100 bytes, and doubles in each round up to 1000 */
    static const unsigned sent[] = { 10, 20, 40, 80, 100, 100 };
    for (unsigned i = 0; i < 6; i++) {
        CHECK_EQ(fill_window(&p, &w, 10), sent[i]);
        acknowledge_all(&p);
    }
    CHECK_EQ(raft_peer_room(&p, &w, 50), 50);
    raft_peer_probe(&p); /* as after a lost append */
    CHECK_EQ(raft_peer_room(&p, &w, UINT64_MAX), 100);
    raft_peer_replicate(&p);
    CHECK_EQ(fill_window(&p, &w, 10), 10);
    free(p.flight.ring);
}

TEST(peer_window_has_its_full_size_at_once_without_a_first_limit)
{
    struct raft_window w = { .msgs = 1000, .bytes = 1000, .mem = memory };
    struct raft_peer p = { .next = 1 };
    raft_peer_replicate(&p);
    CHECK_EQ(raft_peer_room(&p, &w, 5000), 5000);
    CHECK_EQ(fill_window(&p, &w, 10), 100);
    free(p.flight.ring);
}

TEST_MAIN()
