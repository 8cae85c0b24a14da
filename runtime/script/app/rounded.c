/* Numbers in an app that has no value for `exact_numbers`. They become text with 14 digits, because its stored keys
 * may have that form. The run notes each text that has lost digits, and fails if it writes one.
 *
 *   from 10^14 on    4.0001234123412e+15   fails in a key, a value, or the arguments of a timer
 *   a fraction       1767225600.1235       fails in a key. In a value, 14 digits are the precision that it always had
 *
 * Only the run's own conversions are noted, so a text of the caller or of a stored row never counts. */
#include "app_int.h"

#include <ctype.h>
#include <math.h>

#include "base/must.h"
#include "base/u64.h"

enum {
    NOTE_COST = 20,       /* instructions */
    FRACTION_LEN_MIN = 8, /* a shorter text, as 0.3 for 0.1 + 0.2, has lost only noise */
    TEXT_LEN_MAX = 20,    /* 1.2345678901234e+308 */
};
#define DIGITS_LIMIT 1e14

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
    if (lua_tonumber(L, -1) != x && (is_large || text.len >= FRACTION_LEN_MIN)) {
        struct map *texts = &app->rounded[is_large];
        script_limit_charge(L, NOTE_COST);
        must(map_put_u64(texts, map_hash_bytes(text, 0), app, NULL));
    }
    lua_pop(L, 1);
}

static bool is_of_number(uint8_t c)
{
    return isdigit(c) || c == '.' || c == 'e' || c == '+' || c == '-';
}

/* Digits may stand directly before and after a noted text, so each part that looks like a number is looked up. */
static bool has_noted_text(lua_State *L, const struct map *texts, struct bytes in, size_t len_min)
{
    script_limit_charge_bytes(L, in.len);
    for (size_t at = 0; at < in.len; at++) {
        size_t max = in.len - at < TEXT_LEN_MAX ? in.len - at : TEXT_LEN_MAX;
        if (!isdigit(in.data[at]))
            continue;
        script_limit_charge(L, 1);
        for (size_t len = 1; len <= max && is_of_number(in.data[at + len - 1]); len++)
            if (len >= len_min &&
                map_get_u64(texts, map_hash_bytes(bytes_from(in.data + at, len), 0)) != NULL)
                return true;
    }
    return false;
}

/* Looks only around each "e+", so that the other digits of a long value cost nothing. */
static bool has_large_text(lua_State *L, const struct map *texts, struct bytes in)
{
    enum { AFTER_MAX = sizeof "e+308" - 1, BEFORE_MAX = TEXT_LEN_MAX - AFTER_MAX };
    script_limit_charge_bytes(L, in.len);
    for (size_t at = 0; at + 1 < in.len; at++) {
        if (in.data[at] != 'e' || in.data[at + 1] != '+')
            continue;
        size_t from = at - u64_min(at, BEFORE_MAX), to = u64_min(at + AFTER_MAX, in.len);
        if (has_noted_text(L, texts, bytes_from(in.data + from, to - from), strlen("1e+14")))
            return true;
    }
    return false;
}

void script_app_refuse_rounded(lua_State *L, struct script_app *app, struct bytes key,
                               struct bytes value)
{
    const struct map *large = &app->rounded[true], *fractions = &app->rounded[false];
    if ((large->count > 0 && (has_large_text(L, large, key) || has_large_text(L, large, value))) ||
        (fractions->count > 0 && has_noted_text(L, fractions, key, FRACTION_LEN_MIN)))
        script_app_leave(L, app,
                         err_set(&app->error, ERR_CALL_FAILED,
                                 "a number was rounded to 14 digits when it became text, so two "
                                 "ids can get one key: set exact_numbers = true in %s and migrate "
                                 "such keys, or false to go on rounding",
                                 SCRIPT_APP_SETTINGS));
}

void script_app_forget_rounded(struct script_app *app)
{
    map_free(&app->rounded[false]);
    map_free(&app->rounded[true]);
}
