#include "merge.h"

#include <stdlib.h>

#include "base/codec.h"
#include "base/embed.h"
#include "base/must.h"
#include "namespace_function.h"

extern const struct embedded_file merge_files[];
extern const size_t merge_files_count;

enum {
    MEMORY = 64 << 20,       /* enough for two values of 1 MiB that a function splits into parts */
    INSTRUCTIONS = 20000000, /* for one call: about 0.1 s */
    EXAMPLES_MAX = 64 << 10, /* bytes of all examples */
};
static const char chunk[] = "@merge.lua";

struct script_merge {
    struct bytes text;
    struct account *account;
    struct script_state *state; /* NULL: the next call opens it */
    struct buf examples;
    uint64_t instructions;
};

/* ---- Loading ------------------------------------------------------------------------------ */

/* Copies the examples to m->examples. On top of the stack is the list of them, or nil if there are none. */
static void copy_examples(lua_State *L, struct script_merge *m)
{
    if (lua_isnil(L, -1))
        return;
    if (!lua_istable(L, -1))
        luaL_error(L, "merge.lua:1: examples must be a list of values");
    for (int i = 1;; i++) {
        size_t len;
        uint8_t head[4];
        lua_rawgeti(L, -1, i);
        if (lua_isnil(L, -1))
            break;
        if (lua_type(L, -1) != LUA_TSTRING)
            luaL_error(L, "merge.lua:1: example %d is not a string", i);
        const char *text = lua_tolstring(L, -1, &len);
        store_u32(head, (uint32_t)len);
        if (m->examples.len + len > EXAMPLES_MAX)
            luaL_error(L, "merge.lua:1: the examples have more than %d bytes", EXAMPLES_MAX);
        if (buf_append(&m->examples, bytes_from(head, 4)) != ERR_OK ||
            buf_append(&m->examples, bytes_from(text, len)) != ERR_OK)
            luaL_error(L, "no memory for examples");
        lua_pop(L, 1);
    }
}

/* Runs the file. Pushes what the file returns, and then the merge function. The file runs again before every call, so
 * that the function cannot remember anything. */
static void push_function(lua_State *L)
{
    script_function_run(L);
    if (lua_istable(L, -1))
        lua_getfield(L, -1, "merge");
    else
        lua_pushvalue(L, -1);
    if (!lua_isfunction(L, -1))
        luaL_error(L, "merge.lua:1: the file must return a function: "
                      "return function(a, b) ... return joined end");
}

/* Compiles the file, checks that it has a function, and copies its examples. */
static int load_function(lua_State *L)
{
    struct script_merge *m = lua_touserdata(L, 1);
    script_function_compile(L, m->state->chunk_source, chunk);
    push_function(L);
    lua_pop(L, 1);
    if (lua_istable(L, -1)) {
        lua_getfield(L, -1, "examples");
        copy_examples(L, m);
    }
    return 0;
}

/* Opens a Lua state and loads the merge function into it. */
static err_t open_state(struct script_merge *m, struct err *e)
{
    const struct script_state_config config = { MEMORY, INSTRUCTIONS, .charges_memory = true,
                                                .account = m->account };
    err_t rc = script_state_open(&config, &m->state, e);
    if (rc != ERR_OK)
        return rc;
    m->state->chunk_source = m->text;
    buf_clear(&m->examples);
    rc = script_state_run(m->state, NULL, load_function, m, e);
    if (rc != ERR_OK) {
        /* without the function this state is useless: the next call opens another one */
        script_state_close(m->state);
        m->state = NULL;
    }
    return rc;
}

err_t script_merge_open(struct bytes text, struct account *account, struct script_merge **ret,
                        struct err *e)
{
    struct script_merge *m = calloc(1, sizeof *m);
    if (m == NULL)
        return err_set(e, ERR_NOMEM, "no memory for a merge function");
    m->text = text;
    m->account = account;
    err_t rc = open_state(m, e);
    if (rc != ERR_OK) {
        script_merge_close(m);
        return rc;
    }
    *ret = m;
    return ERR_OK;
}

void script_merge_close(struct script_merge *m)
{
    if (m == NULL)
        return;
    script_state_close(m->state);
    buf_free(&m->examples);
    free(m);
}

struct bytes script_merge_examples(const struct script_merge *m)
{
    return buf_bytes(&m->examples);
}

uint64_t script_merge_instructions(const struct script_merge *m)
{
    return m->instructions;
}

/* ---- Calls -------------------------------------------------------------------------------- */

struct values { /* the arguments of a call, and the buffer for its result */
    struct bytes a, b;
    struct buf *ret;
    err_t append_rc; /* a lack of memory for `ret` is no fault of the merge function */
};

static void push_text(lua_State *L, struct bytes value)
{
    lua_pushlstring(L, value.len > 0 ? (const char *)value.data : "", value.len);
}

/* Calls the merge function. script_state_run() calls this in protected mode, with a struct values at index 1. */
static int call_function(lua_State *L)
{
    struct values *v = lua_touserdata(L, 1);
    size_t len;
    push_function(L);
    push_text(L, v->a);
    push_text(L, v->b);
    lua_call(L, 2, 1);
    if (lua_type(L, -1) != LUA_TSTRING)
        return luaL_error(L, "the merge function must return a string, and has returned a %s",
                          luaL_typename(L, -1));
    const char *text = lua_tolstring(L, -1, &len);
    v->append_rc = buf_append(v->ret, bytes_from(text, len));
    return 0;
}

/* Calls the function in m->state. After an error v->ret is unchanged. */
static err_t call_once(struct script_merge *m, struct values *v, struct err *e)
{
    size_t len_before = v->ret->len;
    prng_seed(&m->state->prng, 0); /* math.random gives every call the same numbers */
    err_t rc = script_state_run(m->state, NULL, call_function, v, e);
    m->instructions += m->state->instructions;
    if (rc == ERR_OK && v->append_rc != ERR_OK)
        rc = err_set(e, v->append_rc, "no memory for a merged value");
    if (rc != ERR_OK)
        v->ret->len = len_before;
    if (rc == ERR_BUDGET || (m->state->counted > MEMORY / 8 && !account_has_room(m->account, 0))) {
        /* Lua may keep a large buffer, and leave less memory for the next call. So that call gets a new state. */
        script_state_close(m->state);
        m->state = NULL;
    }
    return rc;
}

err_t script_merge_values(struct script_merge *m, struct bytes a, struct bytes b, struct buf *ret,
                          struct err *e)
{
    struct values values = { .a = a, .b = b, .ret = ret };
    bool state_is_new = m->state == NULL;
    err_t rc = state_is_new ? open_state(m, e) : ERR_OK;
    if (rc == ERR_OK)
        rc = call_once(m, &values, e);
    if (rc != ERR_BUDGET || state_is_new)
        return rc;
    /* Earlier calls may have left too little memory in the state. The result must not depend on them, so the call is
     * repeated in a new state. */
    rc = open_state(m, e);
    return rc == ERR_OK ? call_once(m, &values, e) : rc;
}

/* ---- The functions in lua/eventual -------------------------------------------------------- */

static int name_len(const struct embedded_file *file)
{
    return (int)strlen(file->name) - 4; /* without ".lua" */
}

bool script_merge_find(const char *name, struct bytes *ret)
{
    for (size_t i = 0; i < merge_files_count; i++) {
        const struct embedded_file *file = &merge_files[i];
        if (bytes_equal(BYTES(name), bytes_from(file->name, (size_t)name_len(file)))) {
            *ret = bytes_from(file->begin, (size_t)(file->end - file->begin));
            return true;
        }
    }
    return false;
}

void script_merge_names(struct buf *ret)
{
    for (size_t i = 0; i < merge_files_count; i++)

        must_printf(ret, "%s%.*s", i > 0 ? ", " : "", name_len(&merge_files[i]),
                    merge_files[i].name);
}
