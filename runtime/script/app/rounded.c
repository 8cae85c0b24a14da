/* Numbers in an app that has no value for `exact_numbers`. They become text with 14 digits, because its stored keys
 * may have that form. The run notes each text that has lost digits, such as 4.0001234123412e+15 or 1767225600.1235, and
 * fails if it writes one: in a key, a value, or the arguments of a timer. What is made from a rounded whole number,
 * such as its hash, cannot be recognized, so after that any write fails.
 *
 * Only the run's own conversions are noted, so a text of the caller or of a stored row never counts. */
#include "app_int.h"

#include <ctype.h>
#include <float.h>
#include <math.h>

#include "base/keys.h"
#include "base/must.h"

enum {
    NOTE_COST = 20,       /* instructions */
    FRACTION_LEN_MIN = 8, /* a shorter text, as 0.3 for 0.1 + 0.2, has lost only noise */
    TEXT_LEN_MAX = 20,    /* 1.2345678901234e+308 */
};
#define DIGITS_LIMIT 1e14

static bool is_of_number(uint8_t c)
{
    return isdigit(c) || c == '.' || c == 'e' || c == '+' || c == '-';
}

/* The rounded text of 1/3 is the beginning of the exact one, which tx:put() and json.encode() write. */
static bool is_cut_fraction(struct bytes in, size_t from, size_t to)
{
    return to < in.len && isdigit(in.data[to]) && memchr(in.data + from, 'e', to - from) == NULL;
}

/* Digits may stand directly before and after a noted text, so each part that looks like a number is looked up. In a
 * value only those with a point or an exponent are, so that its other digits cost nothing. */
static bool has_noted_text(lua_State *L, const struct map *texts, struct bytes in, bool is_key)
{
    script_limit_charge_bytes(L, in.len);
    for (size_t at = 0, sign = 0; at < in.len; at++) {
        while (!is_key && sign < in.len && (sign <= at || !memchr(".+", in.data[sign], 2)))
            sign++;
        if (!isdigit(in.data[at]) || (!is_key && (sign == in.len || sign - at >= TEXT_LEN_MAX)))
            continue;
        script_limit_charge(L, 1);
        for (size_t end = at; end < in.len && end - at < TEXT_LEN_MAX && is_of_number(in.data[end]);
             end++)
            if (end > sign && (is_key || !is_cut_fraction(in, at, end + 1)) &&
                map_get_u64(texts, map_hash_bytes(bytes_from(in.data + at, end + 1 - at), 0)))
                return true;
    }
    return false;
}

/* As script_state.derive. A text that is longer than any key is not searched: a loop may read it byte by byte. */
static void note_change(lua_State *L, int index)
{
    struct script_app *app = script_app_of(L);
    struct bytes text = script_app_bytes(L, index);
    if (!app->run.is_trusted && !app->run.has_changed_rounded && text.len <= KEYS_LEN_MAX &&
        memmem(text.data, text.len, "e+", 2) != NULL)
        app->run.has_changed_rounded = has_noted_text(L, &app->rounded, text, /* is_key */ false);
}

void script_app_note_rounding(lua_State *L, int index)
{
    struct script_app *app = script_app_of(L);
    double x = fabs(lua_tonumber(L, index));
    bool is_large = x >= DIGITS_LIMIT;
    if ((!is_large && x == floor(x)) || !isfinite(x) || app->run.is_trusted ||
        app->run.call == NULL)
        return;
    luaL_checkstack(L, 1, "a number");
    lua_pushnumber(L, x);
    struct bytes text = script_app_bytes(L, -1);
    double lost = fabs(lua_tonumber(L, -1) - x); /* a sum of prices is off in its last bit */
    if (is_large ? lost > 0 : lost > x * DBL_EPSILON && text.len >= FRACTION_LEN_MIN) {
        script_limit_charge(L, NOTE_COST);
        must(map_put_u64(&app->rounded, map_hash_bytes(text, 0), app, NULL));
        if (is_large)
            app->state->derive = note_change;
    }
    lua_pop(L, 1);
}

bool script_app_refuses_rounding(const struct script_app *app)
{
    return !app->run.is_trusted && app->run.call != NULL &&
           app->settings[SCRIPT_APP_EXACT_NUMBERS] != SCRIPT_APP_OFF &&
           (app->is_strict || !app->run.call->is_read_only);
}

void script_app_refuse_rounded(lua_State *L, struct script_app *app, struct bytes key,
                               struct bytes value)
{
    if (app->run.has_changed_rounded || has_noted_text(L, &app->rounded, key, /* is_key */ true) ||
        has_noted_text(L, &app->rounded, value, /* is_key */ false))
        script_app_leave(L, app,
                         err_set(&app->error, ERR_CALL_FAILED,
                                 "a number was rounded to 14 digits when it became text, so two "
                                 "numbers can get one key or value: set exact_numbers = true in %s "
                                 "and migrate such keys, or false to go on rounding",
                                 SCRIPT_APP_SETTINGS));
}
