#include "params.h"

#include <math.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "base/amount.h"
#include "base/nearest.h"
#include "sandbox/marshal.h"

/* NAMES_MAX: parameters that an error text can list; WORD_MAX: size of a name, with the NUL */
enum { NAMES_MAX = 32, WORD_MAX = 64 };

/* ---- One parameter: its schema is on top of the stack ---------------------------------------- */

/* Copies the text in `field` of the schema to `out`; "" if there is none. */
static const char *schema_text(lua_State *L, const char *field, char *out, size_t size)
{
    lua_getfield(L, -1, field);
    snprintf(out, size, "%s", lua_type(L, -1) == LUA_TSTRING ? lua_tostring(L, -1) : "");
    lua_pop(L, 1);
    return out;
}

/* Returns the number in the schema's field `min` or `max`; `fallback` if there is none. */
static double schema_bound(lua_State *L, const char *field, double fallback)
{
    lua_getfield(L, -1, field);
    double x = lua_isnil(L, -1) ? fallback : lua_tonumber(L, -1);
    lua_pop(L, 1);
    return x;
}

/* Returns true if the schema allows the value. Lua has only one empty table, for lists and for maps. */
static bool fits(lua_State *L, const char *type, const struct value *v)
{
    bool is_empty = (v->kind == VALUE_LIST || v->kind == VALUE_MAP) && v->count == 0;
    if (strcmp(type, "list") == 0)
        return v->kind == VALUE_LIST || is_empty;
    if (strcmp(type, "map") == 0)
        return v->kind == VALUE_MAP || is_empty;
    if (strcmp(type, "boolean") == 0)
        return v->kind == VALUE_BOOL;
    if (strcmp(type, "string") == 0)
        return v->kind == VALUE_BYTES;
    return v->kind == VALUE_NUMBER && v->number >= schema_bound(L, "min", -INFINITY) &&
           v->number <= schema_bound(L, "max", INFINITY) &&
           (type[0] != 'i' /* "integer" */ || v->number == floor(v->number));
}

/* Writes what the schema allows, such as "an integer from 1 to 9". */
static const char *describe_schema(lua_State *L, const char *type, char *out, size_t size)
{
    double min = schema_bound(L, "min", -INFINITY), max = schema_bound(L, "max", INFINITY);
    size_t n = (size_t)snprintf(out, size, "%s %s", type[0] == 'i' ? "an" : "a", type);
    if (min > -INFINITY && max < INFINITY)
        snprintf(out + n, size - n, " from %.15g to %.15g", min, max);
    else if (min > -INFINITY)
        snprintf(out + n, size - n, ", at least %.15g", min);
    else if (max < INFINITY)
        snprintf(out + n, size - n, ", at most %.15g", max);
    return out;
}

static const char *describe_value(const struct value *v, char *out, size_t size)
{
    switch (v->kind) {
    case VALUE_NUMBER:
        snprintf(out, size, "%.15g", v->number);
        break;
    case VALUE_U64:
        snprintf(out, size, "the u64 %llu", (unsigned long long)v->u64);
        break;
    case VALUE_NIL:
        snprintf(out, size, "nil");
        break;
    case VALUE_BOOL:
        snprintf(out, size, "%s", v->boolean ? "true" : "false");
        break;
    case VALUE_BYTES:
        snprintf(out, size, "the text \"%.*s\"", (int)(v->bytes.len < 40 ? v->bytes.len : 40),
                 v->bytes.len > 0 ? (const char *)v->bytes.data : "");
        break;
    default:
        snprintf(out, size, v->kind == VALUE_LIST ? "a list" : "a table");
    }
    return out;
}

/* Sets the parameter to the value. False: the schema does not allow the value, and `why` says what it allows. */
static bool set_one(lua_State *L, const char *name, const struct value *v,
                    char why[SCRIPT_PARAMS_WHY_MAX])
{
    char type[16], doc[120], given[80], allowed[120];
    schema_text(L, "type", type, sizeof type);
    struct value amount = { .kind = VALUE_NUMBER };
    bool needs_unit = v->kind == VALUE_BYTES && strcmp(type, "string") != 0;
    if (needs_unit && amount_parse(BYTES(name), buf_bytes(&v->bytes), &amount.number))
        v = &amount;
    if (!fits(L, type, v)) {
        snprintf(why, SCRIPT_PARAMS_WHY_MAX, ".%s: %s is not %s (%s)%s", name,
                 describe_value(v, given, sizeof given),
                 describe_schema(L, type, allowed, sizeof allowed),
                 schema_text(L, "doc", doc, sizeof doc),
                 v->kind == VALUE_BYTES ? amount_advice(BYTES(name)) : "");
        return false;
    }
    script_marshal_push(L, v);
    lua_setfield(L, -2, "value");
    return true;
}

/* ---- All parameters of a module -------------------------------------------------------------- */

struct names {
    char text[NAMES_MAX][WORD_MAX];
    const char *at[NAMES_MAX]; /* pointers to the texts, sorted */
    size_t count;
};

static int by_name(const void *a, const void *b)
{
    return strcmp(*(const char *const *)a, *(const char *const *)b);
}

/* Sets `n` to the sorted keys of the table on top of the stack, or to none if it is not a table. */
static void names_of(lua_State *L, struct names *n)
{
    int top = lua_gettop(L);
    n->count = 0;
    if (!lua_istable(L, -1))
        return;
    for (lua_pushnil(L); n->count < NAMES_MAX && lua_next(L, top) != 0; lua_pop(L, 1)) {
        /* check_params() in bundle.c has ensured that all keys are strings */
        snprintf(n->text[n->count], WORD_MAX, "%s", lua_tostring(L, -2));
        n->at[n->count] = n->text[n->count];
        n->count++;
    }
    lua_settop(L, top);
    qsort(n->at, n->count, sizeof *n->at, by_name);
}

/* Writes to `why` that there is no parameter `name`, and which one was probably meant, or which ones there are. The
 * table `params` is on top of the stack. */
static void describe_unknown(lua_State *L, const char *name, char why[SCRIPT_PARAMS_WHY_MAX])
{
    struct names names;
    names_of(L, &names);
    const char *meant = nearest(name, names.at, names.count);
    int used = snprintf(why, SCRIPT_PARAMS_WHY_MAX, ".%s: there is no such parameter; ", name);
    if (meant != NULL)
        used += snprintf(why + used, (size_t)(SCRIPT_PARAMS_WHY_MAX - used), "did you mean \"%s\"?",
                         meant);
    else
        used += snprintf(why + used, (size_t)(SCRIPT_PARAMS_WHY_MAX - used), "it has %s",
                         names.count == 0 ? "none" : names.at[0]);
    for (size_t i = 1; meant == NULL && i < names.count && used < SCRIPT_PARAMS_WHY_MAX; i++)
        used += snprintf(why + used, (size_t)(SCRIPT_PARAMS_WHY_MAX - used), ", %s", names.at[i]);
}

/* Pushes the schema of the parameter `name`, or nil. The table `params` is on top of the stack. `name` may also be
 * the former name of a parameter, which its schema has in the field `alias`. */
static void push_schema(lua_State *L, const char *name)
{
    if (!lua_istable(L, -1)) {
        lua_pushnil(L);
        return;
    }
    lua_getfield(L, -1, name);
    if (lua_istable(L, -1))
        return;
    lua_pop(L, 1);
    for (lua_pushnil(L); lua_next(L, -2) != 0; lua_pop(L, 1)) {
        lua_getfield(L, -1, "alias");
        bool found = lua_type(L, -1) == LUA_TSTRING && strcmp(lua_tostring(L, -1), name) == 0;
        lua_pop(L, 1);
        if (found) {
            lua_remove(L, -2); /* the key; the schema stays */
            return;
        }
    }
    lua_pushnil(L);
}

/* Sets the parameter `name`. The table `params` is on top of the stack. False: `why` says what is wrong. */
static bool set_named(lua_State *L, const char *name, const struct value *v,
                      char why[SCRIPT_PARAMS_WHY_MAX])
{
    push_schema(L, name);
    bool exists = lua_istable(L, -1), ok = exists && set_one(L, name, v, why);
    lua_pop(L, 1);
    if (!exists)
        describe_unknown(L, name, why);
    return ok;
}

bool script_params_set(lua_State *L, const struct value *given, char why[SCRIPT_PARAMS_WHY_MAX])
{
    bool ok = true;
    lua_getfield(L, -1, "params");
    for (size_t i = 0; ok && i < given->count; i++) {
        char name[WORD_MAX];
        snprintf(name, sizeof name, "%.*s", (int)given->keys[i].len,
                 (const char *)given->keys[i].data);
        ok = set_named(L, name, &given->items[i], why);
    }
    lua_pop(L, 1);
    return ok;
}

void script_params_push(lua_State *L, int module)
{
    lua_newtable(L);
    lua_getfield(L, module, "params");
    if (lua_istable(L, -1))
        for (lua_pushnil(L); lua_next(L, -2) != 0; lua_pop(L, 1)) {
            lua_pushvalue(L, -2);
            lua_getfield(L, -2, "value");
            if (lua_isnil(L, -1)) {
                lua_pop(L, 1);
                lua_getfield(L, -2, "default");
            }
            /* stack: result, params, name, schema, name, value */
            lua_rawset(L, -6);
        }
    lua_pop(L, 1);
}
