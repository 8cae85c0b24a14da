#include "policy.h"

#include <stdarg.h>
#include <stdio.h>
#include <stdlib.h>

#include "base/crc32c.h"
#include "base/must.h"
#include "pd/check_proposal.h"
#include "sandbox/blame.h"
#include "sandbox/limit.h"
#include "view_objects.h"
#include "params.h"
#include "rules.h"
#include "sandbox/marshal.h"
#include "sandbox/sandbox.h"
#include "sandbox/u64.h"

struct planning {
    struct script_bundle *bundle;
    struct view *view;
    struct script_plan *plan;
};

enum need { NEVER, MAY, MUST }; /* whether a proposal has a field */

/* The fields of each kind of proposal besides `kind`, `region` and `reason`. If `from` and `to` are both optional, the
 * proposal must have at least one of them. */
static const struct {
    const char *name;
    enum pd_kind kind;
    enum need from, to, key;
} kinds[] = { { "split", PD_SPLIT, NEVER, NEVER, MUST },
              { "move", PD_MOVE, MAY, MAY, NEVER },
              { "merge", PD_MERGE, NEVER, NEVER, NEVER },
              { "transfer_leader", PD_TRANSFER_LEADER, NEVER, MUST, NEVER },
              { "add", PD_ADD, NEVER, MUST, NEVER },
              { "swap", PD_SWAP, MAY, MAY, NEVER },
              { "remove", PD_REMOVE, MUST, NEVER, NEVER },
              { "cancel", PD_CANCEL, NEVER, NEVER, NEVER } };
enum { KINDS = sizeof kinds / sizeof kinds[0] };

/* ---- Reading a proposal -------------------------------------------------------------------- */

/* Raises an error that begins with the line that has made the proposal at stack index 4, or with that of plan(). */
static int raise_plan_error(lua_State *L, const char *fmt, ...) PRINTF_LIKE(2, 3);
static int raise_plan_error(lua_State *L, const char *fmt, ...)
{
    char text[300];
    lua_Debug ar;
    va_list args;
    va_start(args, fmt);
    vsnprintf(text, sizeof text, fmt, args);
    va_end(args);
    if (lua_istable(L, 4)) {
        lua_getfield(L, 4, "_line");
        if (lua_isstring(L, -1))
            return luaL_error(L, "%s: plan() %s", lua_tostring(L, -1), text);
    }
    script_bundle_push_policy(L);
    lua_getfield(L, -1, "plan");
    lua_getinfo(L, ">S", &ar);
    return luaL_error(L, "%s:%d: plan() %s", ar.short_src, ar.linedefined, text);
}

static int refuse_proposal(lua_State *L, size_t number, const char *what)
{
    return raise_plan_error(L, "gave proposal %zu: %s", number, what);
}

static const char *const fields[] = { "kind",    "region", "from", "to",       "key",
                                      "learner", "reason", "file", "boundary", "_line" };

/* Raises an error if a proposal has an unknown field. This and the following functions get the stack `index` of the
 * proposal, and its `number` in the list that plan() has returned (from 1). */
static void check_fields(lua_State *L, int index, size_t number)
{
    for (lua_pushnil(L); lua_next(L, index) != 0; lua_pop(L, 1)) {
        const char *name = lua_type(L, -2) == LUA_TSTRING ? lua_tostring(L, -2) : "?";
        if (!bytes_is_one_of(BYTES(name), fields, sizeof fields / sizeof fields[0]))
            raise_plan_error(L, "gave proposal %d: unknown field \"%s\"", (int)number, name);
    }
}

/* Returns the index in `kinds` of the proposal's kind. */
static size_t read_kind(lua_State *L, int index, size_t number)
{
    lua_getfield(L, index, "kind");
    const char *name = lua_type(L, -1) == LUA_TSTRING ? lua_tostring(L, -1) : "";
    size_t i = 0;
    while (i < KINDS && strcmp(kinds[i].name, name) != 0)
        i++;
    if (i == KINDS)
        refuse_proposal(
            L, number,
            "kind must be split, move, merge, transfer_leader, add, swap, remove or cancel");
    lua_pop(L, 1);
    return i;
}

static const struct pd_region_view *read_region(lua_State *L, int index, size_t number)
{
    const struct pd_region_view *region;
    lua_getfield(L, index, "region");
    if (!script_object_to_region(L, -1, &region))
        refuse_proposal(L, number, "region must be a region id (u64), or a region of this view");
    if (region == NULL)
        refuse_proposal(L, number, "the view has no such region");
    lua_pop(L, 1);
    return region;
}

/* Returns the id of the store in `field`; 0: the proposal has no such field, and needs none. `from` may name a store
 * that is no longer in the view, if the region still has a replica there. */
static uint64_t read_store(lua_State *L, int index, size_t number, struct view *view,
                           const struct pd_region_view *region, const char *field, enum need need)
{
    uint64_t id = 0;
    lua_getfield(L, index, field);
    bool is_set = !lua_isnil(L, -1);
    if (is_set && need == NEVER)
        raise_plan_error(L, "gave proposal %d: this kind has no %s", (int)number, field);
    if (need == MUST && !is_set)
        raise_plan_error(L, "gave proposal %d: this kind needs \"%s\", a store id", (int)number,
                         field);
    if (is_set && (!script_u64_from(L, -1, &id) ||
                   (script_view_find_store(view, id) == SCRIPT_VIEW_NONE &&
                    (strcmp(field, "from") != 0 || pd_check_find_peer(region, id) == NULL))))
        refuse_proposal(L, number, "from and to must be ids of stores in the view");
    lua_pop(L, 1);
    return id;
}

/* Reads the fields `from` and `to` into `proposal`. `kind`: index in `kinds`. */
static void read_stores(lua_State *L, int index, size_t number, struct view *view, size_t kind,
                        const struct pd_region_view *region, struct pd_proposal *proposal)
{
    proposal->from_store = read_store(L, index, number, view, region, "from", kinds[kind].from);
    proposal->to_store = read_store(L, index, number, view, region, "to", kinds[kind].to);
    /* the checks below are for "move" and "swap", in which both stores are optional */
    if (kinds[kind].from != MAY)
        return;
    if (proposal->from_store == 0 && proposal->to_store == 0)
        refuse_proposal(L, number, "this kind needs \"from\", \"to\", or both");
    if (proposal->from_store == proposal->to_store)
        refuse_proposal(L, number, "from and to are the same store");
}

/* Reads the key at which a region is to be split. It must lie inside the region. */
static void read_key(lua_State *L, int index, size_t number, const struct view *view,
                     const struct pd_region_view *region, struct buf *ret)
{
    size_t len = 0;
    lua_getfield(L, index, "key");
    if (lua_type(L, -1) != LUA_TSTRING)
        refuse_proposal(L, number, "a split needs a key");
    const char *text = lua_tolstring(L, -1, &len);
    struct bytes key = bytes_from(text, len);
    bool inside = bytes_compare(key, region->start_key) > 0 &&
                  (region->end_unbounded || bytes_compare(key, region->end_key) < 0);
    if (!inside)
        refuse_proposal(L, number,
                        "the key is not strictly inside the region: one half would be empty");
    if (script_view_stored_key(view, key, ret) != ERR_OK)
        refuse_proposal(L, number, "no memory for the key");
    lua_pop(L, 1);
}

/* Raises an error if the proposal has a key. */
static void refuse_key(lua_State *L, int index, size_t number)
{
    lua_getfield(L, index, "key");
    if (!lua_isnil(L, -1))
        refuse_proposal(L, number, "only a split has a key");
    lua_pop(L, 1);
}

static void read_reason(lua_State *L, int index, size_t number, char *out, size_t size)
{
    size_t len = 0;
    lua_getfield(L, index, "reason");
    const char *text = lua_type(L, -1) == LUA_TSTRING ? lua_tolstring(L, -1, &len) : NULL;
    if (text == NULL || len == 0 || len >= size || strlen(text) != len)
        raise_plan_error(L, "gave proposal %zu: a reason of 1 to %zu bytes is expected", number,
                         size - 1);
    memcpy(out, text, len + 1);
    lua_pop(L, 1);
}

static void read_origin(lua_State *L, int index, size_t number, struct pd_proposal *proposal)
{
    lua_getfield(L, index, "file");
    if (lua_type(L, -1) == LUA_TSTRING)
        snprintf(proposal->file, sizeof proposal->file, "%s", lua_tostring(L, -1));
    else if (!lua_isnil(L, -1))
        refuse_proposal(L, number, "file must be a text, such as \"passes/mine.lua\"");
    lua_getfield(L, index, "boundary");
    proposal->boundary = lua_toboolean(L, -1);
    lua_pop(L, 2);
}

/* Reads proposal `number`, which is on top of the stack. Raises a Lua error if it is not valid. */
static void read_proposal(lua_State *L, struct planning *p, size_t number)
{
    int index = lua_gettop(L);
    struct pd_proposal *proposal = &p->plan->proposals[number - 1];
    if (!lua_istable(L, index))
        refuse_proposal(L, number, "it is no table");
    check_fields(L, index, number);
    size_t kind = read_kind(L, index, number);
    const struct pd_region_view *region = read_region(L, index, number);
    *proposal = (struct pd_proposal){ .kind = kinds[kind].kind,
                                      .region_id = region->id,
                                      .conf_ver = region->conf_ver,
                                      .version = region->version };
    p->plan->count = number; /* from here on script_policy_free() frees this proposal */
    read_stores(L, index, number, p->view, kind, region, proposal);
    if (kinds[kind].key == MUST)
        read_key(L, index, number, p->view, region, &proposal->split_key);
    else
        refuse_key(L, index, number);
    read_reason(L, index, number, proposal->reason, sizeof proposal->reason);
    read_origin(L, index, number, proposal);
    lua_getfield(L, index, "learner");
    proposal->learner = lua_toboolean(L, -1);
    if (proposal->learner && proposal->kind != PD_MOVE)
        refuse_proposal(L, number, "only a move can have learner = true");
    lua_pop(L, 1);
}

/* ---- The plan ------------------------------------------------------------------------------ */

static void read_proposals(lua_State *L, int index, struct planning *p)
{
    if (lua_isnil(L, index))
        return;
    if (!lua_istable(L, index))
        raise_plan_error(L, "must return a list of proposals, not a %s", luaL_typename(L, index));
    size_t n = lua_objlen(L, index);
    if (n > SCRIPT_PROPOSALS_MAX)
        raise_plan_error(L, "gave more than %d proposals", SCRIPT_PROPOSALS_MAX);
    p->plan->proposals = calloc(n + 1, sizeof *p->plan->proposals);
    if (p->plan->proposals == NULL)
        luaL_error(L, "no memory for %d proposals", (int)n);
    for (size_t i = 1; i <= n; i++) {
        script_limit_charge(L, /* instructions */ 10);
        lua_rawgeti(L, index, (int)i);
        read_proposal(L, p, i);
        lua_pop(L, 1);
    }
}

/* Adds the value on top of the stack to the notes, as text. A note that does not fit is left out. */
static void add_note(lua_State *L, struct buf *notes)
{
    size_t len;
    script_sandbox_tostring(L, -1);
    const char *text = lua_tolstring(L, -1, &len);
    bool fits = notes->len + len + 2 <= SCRIPT_NOTES_MAX; /* with a newline and the final NUL */
    if (fits && ((notes->len > 0 && buf_append(notes, BYTES("\n")) != ERR_OK) ||
                 buf_append(notes, bytes_from(text, len)) != ERR_OK))
        luaL_error(L, "no memory for notes");
    lua_pop(L, 1);
}

/* Reads the notes that plan() has returned, at stack `index`: nil, one note, or a list. Only the first 100 of a list
 * are read. */
static void read_notes(lua_State *L, int index, struct planning *p)
{
    if (lua_isnil(L, index))
        return;
    if (!lua_istable(L, index)) {
        lua_pushvalue(L, index);
        add_note(L, &p->plan->notes);
        return;
    }
    for (size_t i = 1; i <= lua_objlen(L, index) && i <= 100; i++) {
        lua_rawgeti(L, index, (int)i);
        add_note(L, &p->plan->notes);
        lua_pop(L, 1);
    }
}

/* Makes the table of the hard rules. Calls plan(view, params, state) of the policy, and reads its results. Runs in
 * script_state_run(). */
static int call_plan(lua_State *L)
{
    struct planning *p = lua_touserdata(L, 1);
    lua_settop(L, 0);
    bool has_rules = script_rules_tabulate(L, p->bundle);
    if (buf_append(&p->plan->rules, buf_bytes(&p->bundle->rules)) != ERR_OK)
        luaL_error(L, "no memory for the table of the rules");
    p->plan->has_rules = has_rules;
    script_bundle_push_policy(L);
    lua_getfield(L, 1, "plan");
    script_object_push_view(L);
    script_params_push(L, 1);
    lua_getfield(L, LUA_REGISTRYINDEX, "script.kept"); /* the state, kept between plans */
    lua_call(L, 3, 2);
    /* stack: 1 the policy, 2 the proposals, 3 the notes */
    read_proposals(L, 2, p);
    read_notes(L, 3, p);
    p->plan->unmet_rules = script_rules_find_unmet(L, p->bundle);
    script_rules_raise_failure(L, p->bundle, &p->plan->failed_rules);
    return 0;
}

/* Ends the content of the buffer with a NUL, and returns it. */
static const char *terminate_text(struct buf *b)
{
    must_append(b, bytes_from("", 1));
    return (const char *)b->data;
}

void script_policy_plan(struct script_bundle *b, const struct script_stop *stop, struct view *view,
                        struct script_plan *ret)
{
    struct script_state *s = b->state;
    struct planning planning = { b, view, ret };
    struct err e = { 0 };
    *ret = (struct script_plan){ 0 };
    s->view = view;
    s->plan_number++; /* objects and iterators of earlier plans become invalid */
    prng_seed(&s->prng, script_view_pd(view)->decision_id);
    err_t rc = script_state_run(s, stop, call_plan, &planning, &e);
    s->view = NULL;
    /* the error text is the message, and the traceback if there is one */
    if (rc != ERR_OK) {
        must_append(&ret->error, BYTES(e.msg));
        if (s->trace.len > 0) {
            must_append(&ret->error, BYTES("\n"));
            must_append(&ret->error, buf_bytes(&s->trace));
        }
    }
    bool is_made = rc == ERR_OK || ret->failed_rules != NULL;
    ret->pd = (struct pd_plan){ .rc = rc,
                                .error = rc != ERR_OK ? terminate_text(&ret->error) : NULL,
                                .proposals = is_made ? ret->proposals : NULL,
                                .count = is_made ? ret->count : 0,
                                .notes = terminate_text(&ret->notes),
                                .instructions = s->instructions,
                                .rules = ret->has_rules ? &ret->rules : NULL,
                                .failed_rules = ret->failed_rules,
                                .unmet_rules = ret->unmet_rules };
}

void script_policy_free(struct script_plan *plan)
{
    for (size_t i = 0; i < plan->count; i++)
        buf_free(&plan->proposals[i].split_key);
    free(plan->proposals);
    buf_free(&plan->notes);
    buf_free(&plan->error);
    buf_free(&plan->rules);
    value_free(plan->failed_rules);
    value_free(plan->unmet_rules);
    value_free(plan->verdict);
    value_free(plan->quotas);
    *plan = (struct script_plan){ 0 };
}

/* ---- Guards -------------------------------------------------------------------------------- */

bool script_policy_has_guards(const struct script_sources *sources)
{
    return script_sources_find(sources, "lib/guards.lua", &(struct bytes){ 0 });
}

/* Pushes a table with those modules of the table at index 1 that have parameters. */
static void push_configured_modules(lua_State *L)
{
    lua_newtable(L);
    int copy = lua_gettop(L);
    for (lua_pushnil(L); lua_next(L, 1) != 0; lua_settop(L, copy + 1)) {
        if (!lua_istable(L, -1))
            continue;
        lua_pushliteral(L, "params");
        lua_rawget(L, -2);
        if (!lua_istable(L, -1))
            continue;
        lua_pushvalue(L, copy + 1);
        lua_pushvalue(L, copy + 2);
        lua_rawset(L, copy);
    }
}

/* isolate(f, ...): returns the first result of f(...). The modules that it requires run anew, and are forgotten
 * afterwards. Those with parameters are shared, since they would lose their values. */
static int isolate(lua_State *L)
{
    script_limit_check_depth(L);
    luaL_checkany(L, 1);
    lua_getfield(L, LUA_REGISTRYINDEX, "script.modules");
    lua_insert(L, 1);
    push_configured_modules(L);
    lua_setfield(L, LUA_REGISTRYINDEX, "script.modules");
    int status = script_blame_pcall(L, lua_gettop(L) - 2, 1);
    lua_pushvalue(L, 1);
    lua_setfield(L, LUA_REGISTRYINDEX, "script.modules");
    return status == 0 ? 1 : lua_error(L);
}

struct judging {
    const struct value *question;
    uint32_t params_checksum;
};

/* Pushes a table from the paths of the user's files, and from "parameters", to their checksums. */
static void push_checksums(lua_State *L, const struct script_sources *sources, uint32_t of_params)
{
    lua_newtable(L);
    lua_pushnumber(L, of_params);
    lua_setfield(L, -2, "parameters");
    for (size_t i = 0; i < script_sources_count(sources); i++)
        if (script_sources_is_own(sources, i) &&
            script_sources_is_users(sources, script_sources_name(sources, i))) {
            lua_pushnumber(L, crc32c(0, script_sources_text(sources, i)));
            lua_setfield(L, -2, script_sources_name(sources, i));
        }
}

static int call_judge(lua_State *L)
{
    const struct judging *j = lua_touserdata(L, 1);
    const struct script_sources *sources = script_state_of(L)->sources;
    lua_getglobal(L, "require");
    script_sources_push_shipped(sources, L, "lib.guards");
    lua_call(L, 1, 1);
    script_object_push_view(L);
    script_marshal_push(L, j->question);
    lua_pushstring(L, script_sources_digest(sources));
    lua_newtable(L);
    for (size_t i = 0; i < script_sources_count(sources); i++) {
        const char *name = script_sources_name(sources, i);
        if (strstr(name, "guards/") == NULL)
            continue;
        struct bytes text = script_sources_text(sources, i);
        if (script_sources_is_users(sources, name))
            lua_pushlstring(L, text.len > 0 ? (const char *)text.data : "", text.len);
        else
            lua_pushboolean(L, false);
        lua_setfield(L, -2, name);
    }
    lua_pushcfunction(L, script_limit_guard);
    lua_pushcfunction(L, isolate);
    push_checksums(L, sources, j->params_checksum);
    lua_call(L, 7, 1);
    script_marshal_read(L, lua_gettop(L), SCRIPT_MARSHAL_STRICT);
    return 0;
}

void script_policy_judge(struct script_bundle *b, const struct script_stop *stop, struct view *view,
                         const struct value *question, struct script_plan *plan)
{
    struct err e = { 0 };
    struct judging j = { .question = question };
    struct buf params = { 0 };
    if (b->given != NULL && value_pack(b->given, &params) == ERR_OK)
        j.params_checksum = crc32c(0, buf_bytes(&params));
    buf_free(&params);
    b->state->view = view;
    if (script_policy_has_guards(b->sources) &&
        script_state_run(b->state, stop, call_judge, &j, &e) == ERR_OK)
        plan->verdict = script_marshal_take(b->state);
    b->state->view = NULL;
    if (value_get(plan->verdict, "memory") == NULL) {
        value_free(plan->verdict);
        plan->verdict = value_new(VALUE_MAP);
    }
    if (e.code != ERR_OK)
        value_set_text(value_set_map(plan->verdict, "report"), "error", e.msg);
    plan->pd.verdict = plan->verdict;
}
