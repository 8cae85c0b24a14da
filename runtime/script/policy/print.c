#include "print.h"

#include "base/must.h"
#include "base/utf8.h"
#include "console/render.h"
#include "sandbox/marshal.h"
#include "sandbox/sandbox.h"

/* Reads a table, or the plain fields of a view, store or region. The upvalue of its __index has their names. */
static int read_table(lua_State *L)
{
    if (!lua_istable(L, 1) && luaL_getmetafield(L, 1, "__index") && lua_getupvalue(L, 2, 1)) {
        lua_newtable(L); /* stack: 1 the object, 2 __index, 3 the names, 4 the fields */
        for (lua_pushnil(L); lua_next(L, 3) != 0; lua_settop(L, 5)) {
            lua_getfield(L, 1, lua_tostring(L, 5));
            if (!lua_istable(L, -1) && !lua_isfunction(L, -1))
                lua_setfield(L, 4, lua_tostring(L, 5));
        }
    }
    script_marshal_read(L, lua_gettop(L), SCRIPT_MARSHAL_LENIENT);
    return 0;
}

/* Appends the table at `index` as a literal. Raises no error: print() cannot fail on a node either. */
static void append_table(lua_State *L, int index, struct buf *line)
{
    struct script_state *s = script_state_of(L);
    struct value *unfinished = script_marshal_take(s); /* a __tostring may print */
    lua_pushvalue(L, -1);                              /* read_table() */
    lua_pushvalue(L, index);
    if (lua_pcall(L, 1, 0, 0) == 0) {
        (void)!script_render(s->value, "lua", line);
    } else {
        must_append(line, BYTES("(it is too large, contains itself, or is from an earlier plan)"));
        lua_pop(L, 1);
    }
    value_free(s->value);
    s->value = unfinished;
}

/* Appends `text` and a newline. A line break within the text, with its indentation, becomes a space. */
static void append_line(struct buf *out, struct bytes text)
{
    struct bytes shown = utf8_cut(text, SCRIPT_PRINTED_LINE_BYTES);
    for (size_t i = 0; i < shown.len; i++) {
        bool is_break = shown.data[i] == '\n';
        must_append(out, is_break ? BYTES(" ") : bytes_from(shown.data + i, 1));
        while (is_break && i + 1 < shown.len && shown.data[i + 1] == ' ')
            i++;
    }
    must_append(out, BYTES(shown.len < text.len ? "...\n" : "\n"));
    if (out->len >= SCRIPT_PRINTED_BYTES)
        must_append(out, BYTES("(too much is printed at once: the rest is omitted)\n"));
}

int script_print(lua_State *L)
{
    struct buf *out = script_state_of(L)->out, line = { 0 };
    int count = lua_gettop(L);
    if (out->len >= SCRIPT_PRINTED_BYTES)
        return 0;
    /* All that can raise an error comes first, or `line` would leak. */
    for (int i = 1; i <= count; i++) {
        bool has_fields = lua_istable(L, i) || luaL_getmetafield(L, i, "__newindex");
        if (!has_fields || luaL_getmetafield(L, i, "__tostring")) {
            script_sandbox_tostring(L, i);
            lua_replace(L, i);
        }
        lua_settop(L, count);
    }
    luaL_where(L, 1);
    lua_pushcfunction(L, read_table);
    must_append(&line, BYTES(lua_tostring(L, -2)));
    for (int i = 1; i <= count && line.len <= SCRIPT_PRINTED_LINE_BYTES; i++) {
        size_t len;
        const char *text = lua_tolstring(L, i, &len);
        must_append(&line, BYTES(i > 1 ? " " : ""));
        if (text != NULL)
            must_append(&line, utf8_cut(bytes_from(text, len), 2 * SCRIPT_PRINTED_LINE_BYTES));
        else
            append_table(L, i, &line);
    }
    append_line(out, buf_bytes(&line));
    buf_free(&line);
    return 0;
}
