/* Runs the usual SET of Redis without Lua: a short string, perhaps with EX or PX, in place of another or of nothing.
 *
 *   ( session, SET k v, SET k v EX 60, ... ) --all are plain, and in the home's region--> puts --> ( +OK ..., done )
 *                                            '--anything else--> nothing is written, and lua/redis runs the whole call
 *
 * lua/redis/strings.lua defines the command. plain_sets_test.c holds this file to it. */
#include "app_int.h"

#include <strings.h>

#include "base/hlc.h"
#include "base/must.h"
#include "script/heads.h"

enum { COMMANDS_MAX = 1000, KEY_BYTES_MAX = 1024, VALUE_BYTES_MAX = 64 << 10 };
enum { SET_COST = 100 };                  /* instructions, so that a batch of calls ends in time */
#define TTL_MS_MAX UINT64_C(100000000000) /* three years: a row's expiry reaches further */

struct plain_set {
    uint8_t room[KEY_BYTES_MAX + 2];
    struct bytes row, value;
    uint64_t ttl_ms; /* 0: none */
};

static bool take_string(struct bytes *in, struct bytes *ret)
{
    struct msgpack_token token;
    if (!msgpack_next(in, &token) || (token.kind != MSGPACK_STR && token.kind != MSGPACK_BIN))
        return false;
    *ret = token.bytes;
    return true;
}

static bool is_word(struct bytes text, const char *word)
{
    return text.len == strlen(word) && strncasecmp((const char *)text.data, word, text.len) == 0;
}

/* Takes a session that has at most a protocol, in which the reply is the same. */
static bool take_plain_session(struct bytes *in)
{
    struct msgpack_token session, protocol;
    struct bytes name;
    if (!msgpack_next(in, &session))
        return false;
    return session.kind == MSGPACK_NIL ||
           (session.kind == MSGPACK_MAP && session.count == 1 && take_string(in, &name) &&
            bytes_equal(name, BYTES("protocol")) && msgpack_next(in, &protocol) &&
            protocol.kind == MSGPACK_INT && protocol.i64 == 3);
}

static bool take_ttl(struct bytes *in, uint64_t *ret)
{
    struct bytes unit, digits;
    uint64_t ms = 0;
    if (!take_string(in, &unit) || !take_string(in, &digits) ||
        !(is_word(unit, "ex") || is_word(unit, "px")))
        return false;
    for (size_t i = 0; i < digits.len; i++) {
        unsigned digit = digits.data[i] - (unsigned)'0';
        ms = 10 * ms + digit * (is_word(unit, "ex") ? 1000 : 1);
        if (digit > 9 || ms == 0 || ms > TTL_MS_MAX)
            return false;
    }
    *ret = ms;
    return ms > 0;
}

/* A key with a zero byte is not plain, because its row has an escape. */
static bool take_plain_set(struct bytes *in, struct plain_set *ret)
{
    struct msgpack_token list;
    struct bytes name, key;
    ret->ttl_ms = 0;
    if (!msgpack_next(in, &list) || list.kind != MSGPACK_LIST ||
        (list.count != 3 && list.count != 5) || !take_string(in, &name) || !is_word(name, "set") ||
        !take_string(in, &key) || !take_string(in, &ret->value) ||
        (list.count == 5 && !take_ttl(in, &ret->ttl_ms)))
        return false;
    if (key.len == 0 || key.len > KEY_BYTES_MAX || memchr(key.data, 0, key.len) != NULL)
        return false;
    memcpy(ret->room, key.data, key.len);
    memset(ret->room + key.len, 0, 2);
    ret->row = bytes_from(ret->room, key.len + 2);
    return ret->value.len <= VALUE_BYTES_MAX && script_app_head_is_plain(ret->value);
}

/* Lua decides how far a pipeline with keys of other regions goes. */
static bool are_all_plain(const struct script_app_call *call, struct bytes commands, uint32_t count)
{
    struct plain_set set;
    for (uint32_t i = 0; i < count; i++)
        if (!take_plain_set(&commands, &set) ||
            (count > 1 && (call->region == NULL || !txn_span_has(call->region, set.row))))
            return false;
    return commands.len == 0;
}

/* ERR_INVALID_ARGUMENT also if the key holds something else than a plain string. */
static err_t put(struct script_app *app, const struct plain_set *set)
{
    struct txn_draft *draft = app->run.call->draft;
    struct txn_expiry expiry = { 0 };
    struct txn_item old;
    if (set->ttl_ms > 0)
        expiry.expires = hlc_pack(script_app_now_ms(app) + set->ttl_ms, 0);
    err_t rc = txn_draft_get(draft, set->row, /* before */ false, &old, &app->error);
    if (rc != ERR_OK)
        return rc;
    return old.found && !script_app_head_is_plain(old.value)
               ? ERR_INVALID_ARGUMENT
               : txn_draft_put(draft, set->row, set->value, &expiry, &app->error);
}

static void put_results(struct script_app *app, uint32_t count)
{
    struct msgpack_writer w = { app->run.call->result, ERR_OK };
    buf_clear(&app->text);
    for (uint32_t i = 0; i < count; i++)
        must_append(&app->text, BYTES("+OK\r\n"));
    msgpack_put_list(&w, 3);
    msgpack_put_bin(&w, buf_bytes(&app->text));
    msgpack_put_uint(&w, count);
    msgpack_put_nil(&w);
    must(w.rc);
}

bool script_app_run_plain_sets(lua_State *L, struct script_app *app)
{
    const struct script_app_call *call = app->run.call;
    struct bytes in = call->arguments;
    struct msgpack_token list;
    if (call->event_classes != NULL || in.len > SCRIPT_APP_VALUES_MAX ||
        !msgpack_next(&in, &list) || list.kind != MSGPACK_LIST || list.count < 2 ||
        list.count > 1 + COMMANDS_MAX || !take_plain_session(&in) ||
        !are_all_plain(call, in, list.count - 1))
        return false;
    for (struct plain_set set; take_plain_set(&in, &set);) {
        err_t rc = put(app, &set);
        if (txn_draft_must_leave(rc))
            script_app_leave(L, app, rc);
        if (rc != ERR_OK) {
            txn_draft_undo(call->draft);
            return false;
        }
    }
    script_limit_charge(L, (uint64_t)SET_COST * (list.count - 1));
    put_results(app, list.count - 1);
    return true;
}
