#include "shard.h"

#include <stdio.h>
#include <stdlib.h>

#include "base/must.h"
#include "base/prng.h"
#include "base/quoted.h"
#include "namespace_function.h"

enum {
    MEMORY = 8 << 20,
    INSTRUCTIONS = 100000, /* for one call: about a millisecond */
    GROWTH = 256 << 10,    /* bytes that calls may leave in a Lua state before it is replaced */
    INPUTS = 1000,         /* inputs that a check tries */
    SHOWN = 48,            /* bytes of a value in a message */
};
static const char chunk[] = "@shard.lua";

struct script_shard {
    struct bytes text;
    struct account *account;
    struct script_state *state;
    uint64_t memory_at_start; /* of `state`, before its first call */
};

/* ---- Calls -------------------------------------------------------------------------------- */

/* Runs the file, and pushes the function that it returns. */
static void push_function(lua_State *L)
{
    /* The garbage collector is stopped: with a weak table the function could see when it runs, and that depends on
     * earlier calls. Garbage stays bounded: the budget limits it for one call, and GROWTH for all earlier calls. */
    lua_gc(L, LUA_GCSTOP, 0);
    script_function_run(L);
    if (!lua_isfunction(L, -1))
        luaL_error(L, "shard.lua:1: the file must return a function: "
                      "return function(key) ... return text end");
}

/* Compiles the file, and checks that it returns a function. */
static int load_function(lua_State *L)
{
    const struct script_shard *s = lua_touserdata(L, 1);
    script_function_compile(L, s->text, chunk);
    push_function(L);
    return 0;
}

/* Replaces the Lua state by a new one, and loads the function into it. */
static err_t open_state(struct script_shard *s, struct err *e)
{
    const struct script_state_config config = { MEMORY, INSTRUCTIONS, .charges_memory = true,
                                                .account = s->account };
    script_state_close(s->state);
    s->state = NULL;
    err_t rc = script_state_open(&config, &s->state, e);
    if (rc == ERR_OK)
        rc = script_state_run(s->state, NULL, load_function, s, e);
    if (rc != ERR_OK) {
        script_state_close(s->state);
        s->state = NULL;
        return rc;
    }
    s->memory_at_start = s->state->memory;
    return ERR_OK;
}

err_t script_shard_open(struct bytes text, struct account *account, struct script_shard **ret,
                        struct err *e)
{
    struct script_shard *s = calloc(1, sizeof *s);
    if (s == NULL)
        return err_set(e, ERR_NOMEM, "no memory for a shard function");
    s->text = text;
    s->account = account;
    err_t rc = open_state(s, e);
    if (rc != ERR_OK) {
        script_shard_close(s);
        return rc;
    }
    *ret = s;
    return ERR_OK;
}

void script_shard_close(struct script_shard *s)
{
    if (s == NULL)
        return;
    script_state_close(s->state);
    free(s);
}

struct call {
    struct bytes first, second;
    struct buf *ret;
};

/* Calls the function, and appends its result to c->ret. */
static int call_function(lua_State *L)
{
    const struct call *c = lua_touserdata(L, 1);
    size_t len;
    push_function(L);
    lua_pushlstring(L, (const char *)c->first.data, c->first.len);
    if (c->second.data != NULL)
        lua_pushlstring(L, (const char *)c->second.data, c->second.len);
    else
        lua_pushnil(L);
    lua_call(L, 2, 1);
    if (lua_type(L, -1) != LUA_TSTRING)
        return luaL_error(L, "the shard function must return a string, and has returned a %s",
                          luaL_typename(L, -1));
    const char *text = lua_tolstring(L, -1, &len);
    if (len > SCRIPT_SHARD_RESULT_MAX)
        return luaL_error(L, "the shard function has returned more than %d bytes",
                          SCRIPT_SHARD_RESULT_MAX);
    if (buf_append(c->ret, bytes_from(text, len)) != ERR_OK)
        return luaL_error(L, "no memory for the result of a shard function");
    return 0;
}

static err_t call_once(struct script_shard *s, struct call *c, uint64_t budget, struct err *e)
{
    size_t len_before = c->ret->len;
    s->state->budget = budget;
    prng_seed(&s->state->prng, 0); /* math.random gives every call the same numbers */
    err_t rc = script_state_run(s->state, NULL, call_function, c, e);
    if (rc != ERR_OK)
        c->ret->len = len_before;
    return rc;
}

err_t script_shard_call(struct script_shard *s, struct bytes first, struct bytes second,
                        struct buf *ret, struct err *e)
{
    struct call c = { first, second, ret };
    /* Whether a call fits into the budget must not depend on earlier calls. But a call is cheaper in a used state,
     * because Lua does not allocate existing strings again. With at most GROWTH bytes of such strings, the saving is
     * less than half of the budget. So a call in a used state gets only half of the budget. If it exceeds that, it is
     * repeated in a new state with the whole budget. */
    if (s->state != NULL && s->state->memory <= s->memory_at_start + GROWTH) {
        err_t rc = call_once(s, &c, INSTRUCTIONS / 2, e);
        if (rc != ERR_BUDGET)
            return rc;
    }
    err_t rc = open_state(s, e);
    return rc == ERR_OK ? call_once(s, &c, INSTRUCTIONS, e) : rc;
}

/* ---- The check of a new function ---------------------------------------------------------- */

struct check {
    struct script_shard *shards[2];
    /* an input is a key, or a subject and a predicate */
    struct buf inputs[INPUTS][2], results[INPUTS];
    bool pairs; /* the inputs are subjects and predicates, not keys */
};

/* Appends a random text to `ret` that looks like a user's key: words, numbers and separators. Some texts are almost
 * `max` bytes long. Without `text_only`, some consist of random bytes. */
static void generate(struct prng *prng, bool text_only, size_t max, struct buf *ret)
{
    static const char *const parts[] = { "user",       "order", "urn:sensor", "a",        "B",
                                         "2026-01-02", "/",     ":",          "-",        ".",
                                         "#",          " ",     "%",          "\xc3\xa9", "items",
                                         "@",          "0",     "\t",         "=" };
    bool random_bytes = !text_only && prng_chance(prng, 1, 8), very_long = prng_chance(prng, 1, 50);
    uint64_t count = very_long ? UINT64_MAX : prng_range(prng, 1, 8);
    char text[24];
    for (uint64_t i = 0; i < count; i++) {
        const char *part = parts[prng_below(prng, sizeof parts / sizeof *parts)];
        size_t len = strlen(part);
        /* replaces `part` by a random byte, or sometimes by a number */
        if (random_bytes || prng_chance(prng, 1, 3)) {
            len = random_bytes ? 1
                               : (size_t)snprintf(text, sizeof text, "%u",
                                                  (unsigned)prng_below(prng, 100000));
            text[0] = random_bytes ? (char)prng_below(prng, 256) : text[0];
            part = text;
        }
        if (ret->len + len > max)
            return;
        must_append(ret, bytes_from(part, len));
    }
}

/* Appends a line with a name and its value to an error text. Only the first SHOWN bytes of the value are shown. */
static void show_value(struct buf *to, const char *name, struct bytes value)
{
    char text[QUOTED_ROOM(SHOWN)];
    must_printf(to, "\n  %s = %s", name, quoted_bytes(value, SHOWN, text, sizeof text));
    if (value.len > SHOWN)
        must_printf(to, " (%zu bytes)", value.len);
}

/* Sets an error with the text `what` and input `i`. If `again` is not NULL, it is a second, different result for this
 * input, and the error shows both results. */
static err_t refuse(const struct check *c, unsigned i, const char *what, const struct buf *again,
                    struct err *e)
{
    struct buf text = { 0 };
    show_value(&text, c->pairs ? "subject" : "key", buf_bytes(&c->inputs[i][0]));
    if (c->pairs)
        show_value(&text, "predicate", buf_bytes(&c->inputs[i][1]));
    if (again != NULL) {
        show_value(&text, "result", buf_bytes(&c->results[i]));
        show_value(&text, "result in another Lua state", buf_bytes(again));
    }
    err_set(e, ERR_FAILED_PRECONDITION, "the shard function %s%.*s", what, (int)text.len,
            (const char *)text.data);
    buf_free(&text);
    return ERR_FAILED_PRECONDITION;
}

/* Calls the function in one of the two Lua states, with input `i`. */
static err_t call_for(const struct check *c, unsigned state, unsigned i, struct buf *ret,
                      struct err *e)
{
    struct err why = { 0 };
    char what[200];
    err_t rc =
        script_shard_call(c->shards[state], buf_bytes(&c->inputs[i][0]),
                          c->pairs ? buf_bytes(&c->inputs[i][1]) : (struct bytes){ 0 }, ret, &why);
    if (rc == ERR_OK)
        return ERR_OK;
    snprintf(what, sizeof what, "fails: %s", why.msg);
    return refuse(c, i, what, NULL, e);
}

/* Calls the function for each input in two Lua states, in opposite orders, and compares the results. If they differed,
 * a read could look for a key in the wrong bucket. Scripts remember nothing between calls, so only a function that uses
 * what Lua leaves undefined can fail here, such as the length of a list with holes. */
static err_t compare_results(struct check *c, struct err *e)
{
    struct buf again = { 0 };
    err_t rc = ERR_OK;
    for (unsigned i = 0; i < INPUTS && rc == ERR_OK; i++)
        rc = call_for(c, /* state */ 0, i, &c->results[i], e);
    for (unsigned i = INPUTS; i > 0 && rc == ERR_OK; i--) {
        buf_clear(&again);
        rc = call_for(c, /* state */ 1, i - 1, &again, e);
        if (rc == ERR_OK && !bytes_equal(buf_bytes(&again), buf_bytes(&c->results[i - 1])))
            rc = refuse(c, i - 1, "has different results for the same input", &again, e);
    }
    buf_free(&again);
    return rc;
}

err_t script_shard_check(struct bytes text, bool pairs, uint64_t seed, struct err *e)
{
    struct check *c = calloc(1, sizeof *c);
    struct prng prng;
    if (c == NULL)
        return err_set(e, ERR_NOMEM, "no memory to check a shard function");
    c->pairs = pairs;
    prng_seed(&prng, seed);
    /* a key has at most 4094 bytes, a subject 1024 and a predicate 256 */
    for (unsigned i = 0; i < INPUTS; i++) {
        generate(&prng, /* text_only */ pairs, pairs ? 1024 : 4094, &c->inputs[i][0]);
        generate(&prng, /* text_only */ true, 256, &c->inputs[i][1]);
    }
    err_t rc = script_shard_open(text, /* account */ NULL, &c->shards[0], e);
    if (rc == ERR_OK)
        rc = script_shard_open(text, /* account */ NULL, &c->shards[1], e);
    if (rc == ERR_OK)
        rc = compare_results(c, e);
    for (unsigned i = 0; i < INPUTS; i++) {
        buf_free(&c->inputs[i][0]);
        buf_free(&c->inputs[i][1]);
        buf_free(&c->results[i]);
    }
    script_shard_close(c->shards[0]);
    script_shard_close(c->shards[1]);
    free(c);
    return rc;
}
