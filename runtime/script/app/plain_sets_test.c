/* Gives the same random pipelines to two drafts. A setting in the session makes Lua run all those of the second. */
#include "base/hlc.h"
#include "base/msgpack.h"
#include "base/must.h"
#include "base/prng.h"
#include "base/test.h"
#include "script/app.h"

#define RAW(text)                                                                                  \
    {                                                                                              \
        (const uint8_t *)(text), sizeof(text) - 1                                                  \
    }
#define PICK(items) (items)[prng_below(&prng, sizeof(items) / sizeof *(items))]

static struct prng prng;

struct side {
    struct script_app *app;
    struct txn_draft *draft;
    struct buf result, log, events, effect;
    struct script_app_call call;
};

/* Mostly the usual, so that whole pipelines are plain. */
static struct bytes draw(const struct bytes *usual, size_t usual_count, const struct bytes *odd,
                         size_t odd_count)
{
    return prng_below(&prng, 16) > 0 ? usual[prng_below(&prng, usual_count)]
                                     : odd[prng_below(&prng, odd_count)];
}
#define DRAW(usual, odd) draw(usual, sizeof usual / sizeof *usual, odd, sizeof odd / sizeof *odd)

static void put_command(struct msgpack_writer *w)
{
    static uint8_t large[70 << 10];
    static const struct bytes
        names[] = { RAW("set"), RAW("SET"), RAW("sEt") },
        odd_names[] = { RAW("rpush"), RAW("setnx"), RAW("del"), RAW("del"), RAW("se"), RAW("") },
        keys[] = { RAW("a"), RAW("b"), RAW("c"), RAW("d"), RAW("e\xff") },
        odd_keys[] = { RAW(""), RAW("a\0"), RAW("z"), RAW("\xff") },
        values[] = { RAW(""), RAW("1"), RAW("text"), RAW("\0\xff"), { large, 3000 } },
        odd_values[] = { RAW("\xff"), RAW("\xffs"), { large, sizeof large } },
        units[] = { RAW("ex"), RAW("PX") },
        odd_units[] = { RAW("exat"), RAW("nx"), RAW("get"), RAW("") },
        times[] = { RAW("1"), RAW("7"), RAW("40"), RAW("99999999") },
        odd_times[] = { RAW("0"),  RAW("01"),  RAW("-1"),         RAW(""),
                        RAW("1x"), RAW("1.5"), RAW("9999999999"), RAW("18446744073709551617") };
    static const unsigned counts[] = { 3, 3, 3, 5, 5 }, odd_counts[] = { 1, 2, 4, 6 };
    struct bytes words[6] = { DRAW(names, odd_names) };
    words[1] = DRAW(keys, odd_keys);
    words[2] = DRAW(values, odd_values);
    words[3] = DRAW(units, odd_units);
    words[4] = DRAW(times, odd_times);
    words[5] = BYTES("xx");
    unsigned count = prng_below(&prng, 16) > 0 ? PICK(counts) : PICK(odd_counts);
    msgpack_put_list(w, count);
    for (unsigned i = 0; i < count; i++)
        msgpack_put_bin(w, words[i]);
}

struct turn {
    struct txn_draft_call limits;
    const char *event_classes;
    bool is_resp3;
    unsigned count;
    struct buf commands;
};

static void put_arguments(const struct turn *t, bool needs_lua, struct buf *out)
{
    struct msgpack_writer w = { out, ERR_OK };
    msgpack_put_list(&w, 1 + t->count);
    t->is_resp3 || needs_lua ? msgpack_put_map(&w, t->is_resp3 + needs_lua) : msgpack_put_nil(&w);
    if (t->is_resp3) {
        msgpack_put_str(&w, BYTES("protocol"));
        msgpack_put_uint(&w, 3);
    }
    if (needs_lua) {
        msgpack_put_str(&w, BYTES("stream_block"));
        msgpack_put_uint(&w, 100);
    }
    msgpack_put_raw(&w, buf_bytes(&t->commands));
}

/* Sets `effect` to all that the call does, except for its results and events. */
static void run(struct side *s, const struct turn *t, bool needs_lua)
{
    const struct txn_span region = { .start = BYTES("a"), .end = BYTES("m") };
    struct buf arguments = { 0 };
    uint32_t count;
    put_arguments(t, needs_lua, &arguments);
    buf_clear(&s->events);
    buf_clear(&s->effect);
    txn_draft_begin(s->draft, &t->limits);
    s->call = (struct script_app_call){ .procedure = BYTES(".redis"),
                                        .arguments = buf_bytes(&arguments),
                                        .draft = s->draft,
                                        .result = &s->result,
                                        .log = &s->log,
                                        .event_classes = t->event_classes,
                                        .events = &s->events,
                                        .is_redis = true,
                                        .region = &region };
    err_t rc = script_app_call(s->app, &s->call);
    if (rc != ERR_OK)
        txn_draft_undo(s->draft);
    must_printf(&s->effect, "%s %d", err_name(rc), s->call.has_read_time);
    const struct txn_op *ops = txn_draft_ops(s->draft, &count);
    for (uint32_t i = 0; i < count; i++)
        txn_put_op(&s->effect, &ops[i]);
    const struct txn_span *reads = txn_draft_reads(s->draft, &count);
    for (uint32_t i = 0; i < count; i++)
        txn_put_key(&s->effect, reads[i].start);
    txn_draft_keep(s->draft);
    buf_free(&arguments);
}

TEST(plain_sets_do_what_lua_does)
{
    enum { TURNS = 4000 };
    const struct script_app_limits limits = { .instructions = 10000000, .memory_bytes = 32 << 20 };
    struct side sides[2] = { 0 }, *plain = &sides[0], *lua = &sides[1];
    unsigned without_lua = 0, with_events = 0;
    uint64_t now_ms = 1800000000000;
    struct err e;
    prng_seed(&prng, 1);
    for (struct side *s = sides; s < sides + 2; s++) {
        CHECK_OK(script_app_open(NULL, &limits, &s->app, &e), e);
        s->draft = txn_draft_new((struct txn_source){ 0 });
    }
    for (unsigned i = 0; i < TURNS; i++) {
        struct turn t = { .limits = { .now = hlc_pack(now_ms += 1 + prng_below(&prng, 20), 0),
                                      .store = 1,
                                      .max = { 10000, 10000, 16 << 20, 4 << 20 } } };
        t.limits.max.writes = prng_below(&prng, 20) == 0 ? 1 : t.limits.max.writes;
        t.event_classes = prng_below(&prng, 8) == 0 ? "g$nKE" : NULL;
        t.is_resp3 = prng_below(&prng, 4) == 0;
        t.count = 1 + (unsigned)prng_below(&prng, 4);
        for (unsigned k = 0; k < t.count; k++)
            put_command(&(struct msgpack_writer){ &t.commands, ERR_OK });
        run(plain, &t, /* needs_lua */ false);
        run(lua, &t, /* needs_lua */ true);
        CHECK_BYTES(buf_bytes(&plain->result), buf_bytes(&lua->result));
        CHECK_BYTES(buf_bytes(&plain->effect), buf_bytes(&lua->effect));
        CHECK_BYTES(buf_bytes(&plain->events), buf_bytes(&lua->events));
        without_lua +=
            plain->call.instructions == 100 * t.count && lua->call.instructions != 100 * t.count;
        with_events += plain->events.len > 0;
        buf_free(&t.commands);
    }
    CHECK(without_lua > TURNS / 4 && with_events > TURNS / 20);
    for (struct side *s = sides; s < sides + 2; s++) {
        script_app_close(s->app);
        txn_draft_free(s->draft);
        buf_free(&s->result);
        buf_free(&s->log);
        buf_free(&s->events);
        buf_free(&s->effect);
    }
}

TEST_MAIN()
