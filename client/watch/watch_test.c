/* Watches against a scripted server. tests/clients/watch.sh has those against a cluster. */
#include "flotilla/watch.h"

#include <stdlib.h>

#include "base/prng.h"
#include "decode/message.h"
#include "proto/txnpb.h"

#include "testing/fake_server.inc"

/* The response to the poll "START-END@MARK", with "/FIRST_MARK" if that is higher. Other polls get none.
 * `events`: pairs of a key and a stamp. */
static const struct scene {
    const char *poll, *events, *next_key;
    uint64_t mark;
    bool region_goes_on, catch_up, is_page, key_goes_on;
} scenes[] = {
    { "-@1", "a2", "m", .mark = 2 },
    { "m-@1", "x3x5", "", .mark = 5 },
    { "-m@2", "", "", .mark = 3, .region_goes_on = true }, /* a merge */
    { "-@3", "b4x5x6", "", .mark = 6 },
    { "-@6", "c7", "d", .mark = 7, .catch_up = true },
    { "d-@6", "e8", "", .mark = 8, .catch_up = true },
    { "-@7", "c8e8e9", "", .mark = 9 },
    /* pages of the history, in which "h" has many changes */
    { "g-@1", "g3", "h", .mark = 8, .is_page = true },
    { "h-@1", "h2h3", "i", .mark = 3, .is_page = true, .key_goes_on = true },
    { "h-@1/3", "h4i2", "", .mark = 8 },
    { "g-@8", "g9", "", .mark = 9 },
};

static void encode_scene(const struct scene *s, struct arena *arena, struct buf *out)
{
    PbWatchResponse *r =
        PB(WatchResponse, .status = PB(Status), .more = s->next_key[0] != 0,
           .next_key = PB_TEXT(s->next_key), .mark = s->mark, .region_goes_on = s->region_goes_on,
           .catch_up = s->catch_up, .is_page = s->is_page, .key_goes_on = s->key_goes_on);
    for (const char *e = s->events; *e != 0; e += 2)
        PB_ADD(arena, r, events,
               PB_NEW(arena, WatchEvent, .kind = FLOTILLA_EVENT_PUT, .key = to_pb(bytes_from(e, 1)),
                      .stamp = (uint64_t)(e[1] - '0')));
    PB_ENCODE(out, r);
}

/* With a struct prng as `user`, changes a byte of some responses, and refuses other polls. */
static void serve(struct fake *s)
{
    struct net_frame f;
    for (bool ok = fake_hello(s); ok && fake_request(s, &f);) {
        struct arena arena = { 0 };
        struct buf body = { 0 };
        char poll[64];
        const PbWatchRequest *q = PB_DECODE_REQUEST(WatchRequest, f.body, &arena, NULL);
        struct bytes start = from_pb(q->key), end = BYTES("");
        if (q->end_case == FLOTILLA__TXN__WATCH_REQUEST__END_END_KEY)
            end = from_pb(q->end_key);
        snprintf(poll, sizeof poll, "%.*s-%.*s@%u", (int)start.len, (const char *)start.data,
                 (int)end.len, (const char *)end.data, (unsigned)q->mark);
        if (q->first_mark > q->mark)
            snprintf(poll + strlen(poll), sizeof poll - strlen(poll), "/%u",
                     (unsigned)q->first_mark);
        for (size_t i = 0; i < sizeof scenes / sizeof *scenes; i++)
            if (strcmp(poll, scenes[i].poll) == 0)
                encode_scene(&scenes[i], &arena, &body);
        if (s->user != NULL && body.len > 0 && prng_chance(s->user, 1, 4)) {
            size_t at = prng_range(s->user, OK_RESPONSE.len, body.len - 1);
            body.data[at] = (uint8_t)prng_u64(s->user);
        }
        if (body.len > 0)
            fake_answer(s, &f, buf_bytes(&body));
        else if (s->user != NULL)
            fake_answer_status(s, &f, ERR_MARK_TOO_OLD, "", 0);
        buf_free(&body);
        arena_free(&arena);
    }
}

TEST(each_event_comes_once_through_a_merge_and_a_catch_up)
{
    struct fake s = { .scripts = { serve } };
    struct flotilla_watch *w;
    struct flotilla_event event;
    struct flotilla_error e;
    fake_start(&s);
    struct flotilla *db = fake_connect(&s, 10000);
    CHECK_EQ(flotilla_watch_open(db, 2, NULL, /* mark */ 1, 0, &w, &e), FLOTILLA_OK);
    /* key, stamp, the watch's mark afterwards, and ! for a catch-up */
    for (const char *want = "a21 x31 x52 b43 x66 c76!e87!c87 e99 "; *want != 0; want += 4) {
        CHECK(flotilla_watch_next(w, 10000, &event, &e));
        CHECK_BYTES(bytes_from(event.key.data, event.key.len), bytes_from(want, 1));
        CHECK_EQ(event.stamp, want[1] - '0');
        CHECK_EQ(flotilla_watch_mark(w), want[2] - '0');
        CHECK_EQ(event.catch_up, want[3] == '!');
    }
    CHECK(!flotilla_watch_next(w, 1, &event, &e));
    CHECK_EQ(e.code, FLOTILLA_OK);
    flotilla_watch_close(w);
    flotilla_close(db);
    fake_stop(&s);
}

TEST(pages_of_the_history_follow_each_other_and_divide_no_part)
{
    struct fake s = { .scripts = { serve } };
    struct flotilla_range range = { .start = FLOTILLA_TEXT("g") };
    struct flotilla_watch *w;
    struct flotilla_event event;
    struct flotilla_error e;
    fake_start(&s);
    struct flotilla *db = fake_connect(&s, 10000);
    CHECK_EQ(flotilla_watch_open(db, 2, &range, /* mark */ 1, 0, &w, &e), FLOTILLA_OK);
    for (const char *want = "g3h2h3h4i2g9"; *want != 0; want += 2) {
        CHECK(flotilla_watch_next(w, 10000, &event, &e) && !event.catch_up);
        CHECK_BYTES(bytes_from(event.key.data, event.key.len), bytes_from(want, 1));
        CHECK_EQ(event.stamp, want[1] - '0');
    }
    CHECK_EQ(atomic_load(&s.requests), 4);
    flotilla_watch_close(w);
    flotilla_close(db);
    fake_stop(&s);
}

TEST(damaged_responses_give_whole_events_or_an_error)
{
    struct prng prng;
    struct fake s = { .scripts = { serve }, .user = &prng };
    unsigned unreadable = 0;
    prng_seed(&prng, 1);
    fake_start(&s);
    struct flotilla *db = fake_connect(&s, 10000);
    for (unsigned i = 0; i < 500; i++) {
        struct flotilla_watch *w = NULL;
        struct flotilla_event event;
        struct flotilla_error e;
        if (flotilla_watch_open(db, 2, NULL, /* mark */ 1, 0, &w, &e) == FLOTILLA_OK)
            while (flotilla_watch_next(w, 10000, &event, &e))
                CHECK(event.kind != 0 && event.key.len > 0 && event.stamp > 1);
        CHECK(e.code == FLOTILLA_INTERNAL || e.code == FLOTILLA_MARK_TOO_OLD);
        unreadable += e.code == FLOTILLA_INTERNAL;
        flotilla_watch_close(w);
    }
    CHECK(unreadable > 0);
    flotilla_close(db);
    fake_stop(&s);
}

TEST_MAIN()
