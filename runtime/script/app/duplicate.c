/* Callers must be able to tell a duplicate in a table from a bug, although both are ERR_CALL_FAILED. Of a failed call,
 * a region keeps only the code and a text for repeats. So that text has the fields before the message:
 *
 *   duplicate: users.email: procedures/join.lua:4: users.email must be unique, and ...
 *
 * Other messages begin with a file and a line, so an error that quotes a caller's input cannot pass for a duplicate. */
#include "app_int.h"

#include <ctype.h>

#include "base/must.h"

#define BEFORE "duplicate: "
#define AFTER  ": "
enum { FIELDS_BYTES_MAX = 2048 };

/* Returns the list such as "seats.row, seats.seat" with which `text` begins. */
static struct bytes fields_at(struct bytes text)
{
    size_t len = 0;
    while (len < text.len && len < FIELDS_BYTES_MAX &&
           (isalnum(text.data[len]) || memchr("_., ", text.data[len], 4) != NULL))
        len++;
    return bytes_from(text.data, len);
}

static bool skip(struct bytes *text, struct bytes start)
{
    bool found = bytes_starts_with(*text, start);
    if (found)
        *text = bytes_from(text->data + start.len, text->len - start.len);
    return found;
}

void script_app_put_duplicate(lua_State *L, int index, struct buf *out)
{
    lua_pushliteral(L, "duplicate");
    lua_rawget(L, index);
    if (lua_type(L, -1) == LUA_TSTRING) {
        struct bytes fields = fields_at(script_app_bytes(L, -1));
        must_printf(out, BEFORE "%.*s" AFTER, (int)fields.len, (const char *)fields.data);
    }
    lua_pop(L, 1);
}

struct bytes script_app_take_duplicate(err_t rc, struct bytes *result)
{
    struct bytes rest = *result;
    if (rc != ERR_CALL_FAILED || !skip(&rest, BYTES(BEFORE)))
        return BYTES("");
    struct bytes fields = fields_at(rest);
    if (!skip(&rest, fields) || !skip(&rest, BYTES(AFTER)))
        return BYTES("");
    *result = rest;
    return fields;
}
