#include "filter.h"

#include "flaws.h"
#include "sandbox/limit.h"
#include "pd/check_proposal.h"
#include "pd/machines.h"
#include "view_objects.h"
#include "sandbox/u64.h"

/* bits in region_iterator.marks. UP: the state of the store is "up". LOST: the option `lost` names the store. */
enum { UP = 1, LOST = 2 };
enum {
    WANTED_MAX = 100, /* the greatest number of voters that the option `unhealthy` accepts */
    /* the value of `unhealthy = true`: each region should have pd_region_view.replicas voters */
    WANTED_PER_REGION = UINT8_MAX
};
/* Levels of urgency (urgency_of). Those from 1 to WANTED_MAX are for regions with too few voters. */
enum { HEALTHY = 0, UNTIDY = WANTED_MAX + 1, HOPELESS, NO_LEVEL };

struct region_iterator {
    uint64_t plan; /* the number of the plan that has made the iterator */
    const struct script_view_summary *summaries; /* one for each region of the view */
    /* the `count` regions from index `begin` on are visited: from `first` of them to the last, and then the others */
    size_t begin, count, first, visited;
    double remaining; /* how many regions may still be returned */
    /* options of the filter (filter.h); `store` and `on` are ids, 0: any store */
    uint64_t store, on;
    double hot, larger, smaller, more_keys; /* negative: any */
    double fraction;
    enum { ANY, MOVING, NOT_MOVING } moving;
    enum { ANY_QUORUM, WITH_QUORUM, WITHOUT_QUORUM } quorum;
    bool silent, mixed, shared, misplaced, misled;
    unsigned usable_stores;   /* number of stores that are not lost */
    unsigned usable_machines; /* and of their machines */
    unsigned level; /* with `unhealthy`: the urgency of the regions that are being returned */
    double per_level, of_level; /* how many regions of one level may be returned, and have been */
    uint8_t *urgency; /* urgency_of() each region from `begin` on; NULL without `unhealthy` */
    /* For `crowded = label`: each store's value of that label, as a number. Equal values have equal numbers. 0: the
     * store is lost, or does not have the label. NULL: the filter has no `crowded` */
    uint32_t *label_values;
    /* UP and LOST of each store. The arrays `label_values` and `urgency` follow in the same block. */
    uint8_t marks[];
};

/* ---- Matching regions ---------------------------------------------------------------------- */

/* Returns true if the leader receives nothing from a replica whose store is up. `store_indexes`, here and below: for
 * each peer of `r`, the index of its store in the view, or SCRIPT_VIEW_NONE. */
static bool is_silent(const struct region_iterator *it, const struct pd_region_view *r,
                      const uint32_t *store_indexes)
{
    for (size_t i = 0; i < r->peer_count; i++)
        if (!r->peers[i].alive && store_indexes[i] != SCRIPT_VIEW_NONE &&
            (it->marks[store_indexes[i]] & UP) != 0)
            return true;
    return false;
}

/* Returns true if two voters are on stores with the same value of the label. */
static bool is_crowded(const struct region_iterator *it, const struct pd_region_view *r,
                       const uint32_t *store_indexes)
{
    for (size_t i = 0; i < r->peer_count; i++)
        for (size_t k = 0; k < i; k++)
            if (!r->peers[i].learner && !r->peers[k].learner &&
                store_indexes[i] != SCRIPT_VIEW_NONE && store_indexes[k] != SCRIPT_VIEW_NONE &&
                it->label_values[store_indexes[i]] != 0 &&
                it->label_values[store_indexes[i]] == it->label_values[store_indexes[k]])
                return true;
    return false;
}

/* Returns a number from 0 to 1 that stays the same for a region, and is spread evenly over the regions. */
static double lot_of(const struct pd_region_view *r)
{
    return (double)(r->id * UINT64_C(0x9e3779b97f4a7c15) >> 11) / 0x1p53;
}

/* Returns true if the region matches the filter. Conditions that do not look at peers come first, because most regions
 * fail one of them. */
static bool matches(const struct region_iterator *it, struct view *view,
                    const struct pd_region_view *r, size_t index)
{
    const struct script_view_summary *s = &it->summaries[index];
    if ((it->urgency != NULL && it->urgency[index - it->begin] != it->level) ||
        (it->moving != ANY && s->moves != (it->moving == MOVING)) ||
        (it->quorum != ANY_QUORUM && s->quorum != (it->quorum == WITH_QUORUM)) ||
        (it->store != 0 && s->leader_store != it->store) ||
        (it->hot >= 0 && s->ops_per_s < it->hot) ||
        (it->fraction < 1 && lot_of(r) >= it->fraction) ||
        (it->larger >= 0 && (double)s->bytes <= it->larger) ||
        (it->more_keys >= 0 && (double)r->approx_keys <= it->more_keys) ||
        (it->smaller >= 0 && (!s->measured || (double)s->bytes > it->smaller)) ||
        (it->silent && !s->silent) || (it->mixed && !s->mixed) ||
        (it->shared && r->contention.share == 0) || (it->misplaced && !s->misplaced) ||
        (it->misled && !s->misled) || (it->on != 0 && pd_check_find_peer(r, it->on) == NULL))
        return false;
    return (!it->silent || is_silent(it, r, script_view_store_indexes(view, r))) &&
           (it->label_values == NULL || is_crowded(it, r, script_view_store_indexes(view, r)));
}

/* Returns the first level after `level` that a region has. Without `unhealthy` there is only one level. */
static unsigned next_level(const struct region_iterator *it, unsigned level)
{
    unsigned next = NO_LEVEL;
    for (size_t i = 0; it->urgency != NULL && i < it->count; i++)
        if (it->urgency[i] > level && it->urgency[i] < next)
            next = it->urgency[i];
    return next;
}

/* Returns the next region that matches, for one step of a loop in Lua. The upvalue is the region_iterator. The
 * script's budget is charged one instruction for every 16 regions that are visited. */
static int next_region(lua_State *L)
{
    const struct script_state *s = script_state_of(L);
    struct region_iterator *it = lua_touserdata(L, lua_upvalueindex(1));
    if (s->view == NULL || it->plan != s->plan_number)
        return luaL_error(L, "this iterator belongs to an earlier plan");
    const struct pd_region_view *regions = script_view_pd(s->view)->regions;
    /* one pass over all regions for each level of urgency */
    while (it->level != NO_LEVEL && it->remaining >= 1) {
        size_t visited_before = it->visited;
        while (it->visited < it->count && it->of_level + 1 <= it->per_level) {
            size_t index = it->first + it->visited++;
            index -= index >= it->count ? it->count : 0; /* wraps around */
            index += it->begin;
            if (!matches(it, s->view, &regions[index], index))
                continue;
            it->remaining--;
            it->of_level++;
            script_limit_charge(L, (it->visited - visited_before) / 16 + 1);
            script_object_push_region(L, index);
            return 1;
        }
        script_limit_charge(L, (it->visited - visited_before) / 16 + 1);
        it->level = next_level(it, it->level);
        it->visited = 0;
        it->of_level = 0;
    }
    return 0;
}

/* ---- Properties of regions and stores ----------------------------------------------------------- */

/* Returns how urgently a region needs repair. A voter is good if its store is in the view and not lost.
 *
 *   HEALTHY     `wanted` good voters, the learners that it should have, and no other replica
 *   1, 2, ...   too few good voters: their number plus 1, so 1 is the most urgent
 *   UNTIDY      enough good voters, but replicas that should be removed, or missing learners
 *   HOPELESS    too few good voters, but every usable machine that the rules allow has one already */
static uint8_t urgency_of(const struct region_iterator *it, const struct pd_region_view *r,
                          const uint32_t *store_indexes, unsigned wanted)
{
    unsigned good = 0, learners = 0, others = 0;
    for (size_t i = 0; i < r->peer_count; i++) {
        bool lost =
            store_indexes[i] == SCRIPT_VIEW_NONE || (it->marks[store_indexes[i]] & LOST) != 0;
        *(lost ? &others : r->peers[i].learner ? &learners : &good) += 1;
    }
    if (r->peer_count == 0) /* no report yet */
        return HEALTHY;
    if (good < wanted)
        return good < it->usable_machines && (!r->is_short || good < r->places)
                   ? (uint8_t)(good + 1)
                   : HOPELESS;
    return good > wanted || others > 0 || learners != r->learners ? UNTIDY : HEALTHY;
}

static const char *label_of(const struct pd_store_view *s, const char *key)
{
    for (size_t i = 0; i < s->label_count; i++)
        if (strcmp(s->labels[i].key, key) == 0)
            return s->labels[i].value;
    return NULL;
}

/* Fills `label_values`. Stores with the same value of the label get the same number. Returns false if there are no two
 * such stores. */
static bool fill_label_values(struct region_iterator *it, const struct pd_view *v,
                              const char *label)
{
    bool is_shared = false;
    for (size_t i = 0; i < v->store_count; i++) {
        const char *value = label_of(&v->stores[i], label);
        it->label_values[i] = 0;
        if (value == NULL || (it->marks[i] & LOST) != 0)
            continue;
        /* the number is 1 + the index of the first store with this value */
        it->label_values[i] = (uint32_t)i + 1;
        for (size_t k = 0; k < i; k++)
            if (it->label_values[k] == k + 1 && strcmp(label_of(&v->stores[k], label), value) == 0)
                it->label_values[i] = (uint32_t)k + 1;
        is_shared = is_shared || it->label_values[i] != i + 1;
    }
    return is_shared;
}

/* ---- Options of the filter: the table at index 2 of the Lua stack -------------------------- */

static const char *const option_names[] = {
    "store", "on", "hot", "larger", "smaller", "moving", "quorum", "silent", "crowded", "unhealthy",
    "lost", "sampled", "limit", "mixed", "misplaced", "misled", "start_key", "end_key",
    "per_urgency", "more_keys", "shared", "fraction",
    /* the names of `unhealthy` and `sampled` in stored policies of release 0.1 */
    "unwell", "drawn"
};

/* Returns `alias` if the filter uses it, else `name`. */
static const char *name_or_alias(lua_State *L, const char *name, const char *alias)
{
    lua_getfield(L, 2, alias);
    bool is_alias = !lua_isnil(L, -1);
    lua_pop(L, 1);
    if (is_alias)
        script_flaws_note_old_name(L, alias, name);
    return is_alias ? alias : name;
}

static void check_option_names(lua_State *L)
{
    for (lua_pushnil(L); lua_next(L, 2) != 0; lua_pop(L, 1)) {
        const char *key = lua_type(L, -2) == LUA_TSTRING ? lua_tostring(L, -2) : "?";
        if (!bytes_is_one_of(BYTES(key), option_names,
                             sizeof option_names / sizeof option_names[0]))
            luaL_error(
                L,
                "regions{}: there is no filter \"%s\"; there are store, on, hot, larger, "
                "smaller, moving, quorum, silent, crowded, unhealthy, lost, mixed, misplaced, misled, "
                "start_key, end_key, more_keys, shared, per_urgency, fraction, sampled and limit",
                key);
    }
}

/* Pushes option `name`, or nil if it is not set. Returns true if it is set. Raises an error if its type is not `type`;
 * `what` says what is expected. */
static bool push_option(lua_State *L, const char *name, int type, const char *what)
{
    lua_getfield(L, 2, name);
    int actual_type = lua_type(L, -1);
    if (actual_type != LUA_TNIL && actual_type != type)
        luaL_error(L, "regions{%s = ...}: %s is expected", name, what);
    return actual_type != LUA_TNIL;
}

static double number_option(lua_State *L, const char *name, double fallback)
{
    double x = push_option(L, name, LUA_TNUMBER, "a number") ? lua_tonumber(L, -1) : fallback;
    lua_pop(L, 1);
    return x;
}

/* Returns true if the option is set. `*ret` gets its value, or false if it is not set. */
static bool boolean_option(lua_State *L, const char *name, bool *ret)
{
    bool is_set = push_option(L, name, LUA_TBOOLEAN, "true or false");
    *ret = is_set && lua_toboolean(L, -1);
    lua_pop(L, 1);
    return is_set;
}

/* Returns the id of a store; 0: the option is not set. */
static uint64_t store_option(lua_State *L, const char *name)
{
    uint64_t id = 0;
    lua_getfield(L, 2, name);
    if (!lua_isnil(L, -1) && (!script_u64_from(L, -1, &id) || id == 0))
        luaL_error(L, "regions{%s = ...}: the id of a store is expected", name);
    lua_pop(L, 1);
    return id;
}

/* Reads the option `lost`, and fills `marks`, `usable_stores` and `usable_machines`. */
static void mark_stores(lua_State *L, struct region_iterator *it, struct view *view)
{
    const struct pd_view *v = script_view_pd(view);
    for (size_t i = 0; i < v->store_count; i++)
        it->marks[i] = v->stores[i].state != NULL && strcmp(v->stores[i].state, "up") == 0 ? UP : 0;
    size_t lost_count =
        push_option(L, "lost", LUA_TTABLE, "a list of stores' ids") ? lua_objlen(L, -1) : 0;
    for (size_t i = 1; i <= lost_count; i++) {
        uint64_t id;
        script_limit_charge(L, 1);
        lua_rawgeti(L, -1, (int)i);
        if (!script_u64_from(L, -1, &id))
            luaL_error(L, "regions{lost = ...}: a list of stores' ids is expected");
        uint32_t index = script_view_find_store(view, id);
        if (index != SCRIPT_VIEW_NONE)
            it->marks[index] |= LOST;
        lua_pop(L, 1);
    }
    lua_pop(L, 1);
    struct pd_machines machines = { 0 };
    for (size_t i = 0; i < v->store_count; i++)
        if ((it->marks[i] & LOST) == 0) {
            it->usable_stores++;
            pd_machines_add(&machines, &v->stores[i]);
        }
    it->usable_machines = machines.count;
}

/* Reads all options except `unhealthy`, `lost`, `crowded` and `sampled`. */
static void read_options(lua_State *L, struct region_iterator *it)
{
    bool value;
    it->store = store_option(L, "store");
    it->on = store_option(L, "on");
    it->hot = number_option(L, "hot", -1);
    it->larger = number_option(L, "larger", -1);
    it->more_keys = number_option(L, "more_keys", -1);
    it->smaller = number_option(L, "smaller", -1);
    it->fraction = number_option(L, "fraction", 1);
    it->remaining = number_option(L, "limit", 1e18);
    it->per_level = number_option(L, "per_urgency", 1e18);
    if (boolean_option(L, "moving", &value))
        it->moving = value ? MOVING : NOT_MOVING;
    if (boolean_option(L, "quorum", &value))
        it->quorum = value ? WITH_QUORUM : WITHOUT_QUORUM;
    boolean_option(L, "silent", &it->silent);
    boolean_option(L, "mixed", &it->mixed);
    boolean_option(L, "shared", &it->shared);
    boolean_option(L, "misplaced", &it->misplaced);
    boolean_option(L, "misled", &it->misled);
}

/* Returns how many regions lie before the key in option `name`: wholly if `wholly`, else at least in part. Returns
 * `fallback` if the option is not set. */
static size_t regions_before(lua_State *L, const struct pd_view *v, const char *name, bool wholly,
                             size_t fallback)
{
    struct bytes key = { 0 };
    size_t low = fallback, high = fallback;
    if (push_option(L, name, LUA_TSTRING, "an encoded key")) {
        key.data = (const uint8_t *)lua_tolstring(L, -1, &key.len);
        low = 0, high = v->region_count;
    }
    while (low < high) {
        const struct pd_region_view *r = &v->regions[(low + high) / 2];
        if (wholly ? !r->end_unbounded && bytes_compare(r->end_key, key) <= 0
                   : bytes_compare(r->start_key, key) < 0)
            low = (low + high) / 2 + 1;
        else
            high = (low + high) / 2;
    }
    lua_pop(L, 1);
    return low;
}

/* Reads `start_key` and `end_key`. Returns the number of the regions in this range, and the first one in `*begin`. */
static size_t range_option(lua_State *L, const struct pd_view *v, size_t *begin)
{
    size_t end = regions_before(L, v, "end_key", /* wholly */ false, v->region_count);
    *begin = regions_before(L, v, "start_key", /* wholly */ true, 0);
    return end > *begin ? end - *begin : 0;
}

/* Allocates the iterator and its arrays in one block, which belongs to Lua. Only the option `crowded` needs the array
 * `label_values`, and only `unhealthy` needs `urgency`. */
static struct region_iterator *new_iterator(lua_State *L, const struct pd_view *v, bool crowded,
                                            bool unhealthy)
{
    /* rounded up, so that the array after `marks` is aligned */
    size_t marks_bytes = (v->store_count + 7) & ~(size_t)7;
    size_t label_bytes = crowded ? v->store_count * sizeof(uint32_t) : 0;
    size_t begin, count = range_option(L, v, &begin);
    struct region_iterator *it =
        lua_newuserdata(L, sizeof *it + marks_bytes + label_bytes + (unhealthy ? count : 0));
    *it = (struct region_iterator){ .plan = script_state_of(L)->plan_number,
                                    .begin = begin,
                                    .count = count };
    it->label_values = crowded ? (uint32_t *)(void *)(it->marks + marks_bytes) : NULL;
    it->urgency = unhealthy ? it->marks + marks_bytes + label_bytes : NULL;
    return it;
}

/* Reads the option `unhealthy`. Returns how many voters a healthy region has: the filter finds regions with fewer or
 * more. WANTED_PER_REGION: each region has its own number; 0: the option is not set. */
static unsigned unhealthy_option(lua_State *L)
{
    const char *name = name_or_alias(L, "unhealthy", "unwell");
    lua_getfield(L, 2, name);
    bool is_boolean = lua_isboolean(L, -1), is_true = lua_toboolean(L, -1);
    lua_pop(L, 1);
    if (is_boolean)
        return is_true ? WANTED_PER_REGION : 0;
    double wanted = number_option(L, name, 0);
    if (!(wanted >= 0 && wanted <= WANTED_MAX))
        luaL_error(L, "regions{%s = ...}: a number of voters up to %d, or true, is expected", name,
                   WANTED_MAX);
    return (unsigned)wanted;
}

/* Fills `urgency`, and sets `level` to the most urgent one. `wanted` is the result of unhealthy_option(). */
static void fill_urgency(lua_State *L, struct region_iterator *it, struct view *view,
                         unsigned wanted)
{
    const struct pd_view *v = script_view_pd(view);
    bool trusts_summaries = wanted == WANTED_PER_REGION && it->usable_stores == v->store_count;
    script_limit_charge(L, it->count / 16);
    for (size_t i = it->begin; i < it->begin + it->count; i++) {
        const struct pd_region_view *r = &v->regions[i];
        it->urgency[i - it->begin] =
            trusts_summaries && it->summaries[i].complete
                ? HEALTHY
                : urgency_of(it, r, script_view_store_indexes(view, r),
                             wanted == WANTED_PER_REGION ? r->replicas : wanted);
    }
    it->level = next_level(it, HEALTHY);
}

int script_filter_regions(lua_State *L)
{
    struct view *view = script_object_check_view(L, 1);
    const struct pd_view *v = script_view_pd(view);
    bool sampled;
    lua_settop(L, 2);
    if (lua_isnil(L, 2)) {
        lua_newtable(L);
        lua_replace(L, 2);
    }
    luaL_checktype(L, 2, LUA_TTABLE);
    check_option_names(L);
    unsigned wanted = unhealthy_option(L);
    bool crowded = push_option(L, "crowded", LUA_TSTRING, "the name of a label");
    int label_index = lua_gettop(L);
    struct region_iterator *it = new_iterator(L, v, crowded, /* unhealthy */ wanted > 0);
    it->summaries = script_view_summaries(view);
    read_options(L, it);
    mark_stores(L, it, view);
    if (boolean_option(L, name_or_alias(L, "sampled", "drawn"), &sampled) && sampled &&
        it->count > 0)
        /* A hash of the plan's id, not a random number: each plan begins at another region, but a plan that is
         * repeated gives the same result. */
        it->first = (v->decision_id * UINT64_C(0x9e3779b97f4a7c15) >> 32) % it->count;
    if (crowded && !fill_label_values(it, v, lua_tostring(L, label_index)))
        it->remaining = 0;
    if (wanted > 0)
        fill_urgency(L, it, view, wanted);
    lua_pushcclosure(L, next_region, 1);
    return 1;
}

static void set_number(lua_State *L, const char *name, double x)
{
    lua_pushnumber(L, x);
    lua_setfield(L, -2, name);
}

int script_filter_counts(lua_State *L)
{
    struct view *view = script_object_check_view(L, 1);
    const struct pd_view *v = script_view_pd(view);
    luaL_checktype(L, 2, LUA_TTABLE);
    size_t begin, count = range_option(L, v, &begin);
    struct {
        uint32_t regions, leaders;
    } *of_store = lua_newuserdata(L, v->store_count * sizeof *of_store);
    memset(of_store, 0, v->store_count * sizeof *of_store);
    script_limit_charge(L, count / 4 + 4 * v->store_count);
    for (const struct pd_region_view *r = v->regions + begin; r < v->regions + begin + count; r++) {
        const uint32_t *stores = script_view_store_indexes(view, r);
        uint32_t to = r->to != 0 ? script_view_find_store(view, r->to) : SCRIPT_VIEW_NONE;
        for (size_t i = 0; i < r->peer_count; i++) {
            if (stores[i] == SCRIPT_VIEW_NONE)
                continue;
            of_store[stores[i]].regions += r->peers[i].store != r->from && stores[i] != to;
            of_store[stores[i]].leaders += r->peers[i].store == r->leader_store;
        }
        if (to != SCRIPT_VIEW_NONE)
            of_store[to].regions++;
    }
    lua_createtable(L, 0, (int)v->store_count);
    for (size_t i = 0; i < v->store_count; i++) {
        script_u64_push(L, v->stores[i].id);
        lua_createtable(L, 0, 2);
        set_number(L, "regions", of_store[i].regions);
        set_number(L, "leaders", of_store[i].leaders);
        lua_rawset(L, -3);
    }
    return 1;
}

int script_filter_totals(lua_State *L)
{
    const struct pd_view *v = script_view_pd(script_object_check_view(L, 1));
    luaL_checktype(L, 2, LUA_TTABLE);
    size_t begin, count = range_option(L, v, &begin);
    double bytes = 0, reads = 0, writes = 0;
    script_limit_charge(L, count / 16 + 4);
    for (size_t i = begin; i < begin + count; i++) {
        bytes += (double)v->regions[i].approx_bytes;
        reads += v->regions[i].reads_per_s;
        writes += v->regions[i].writes_per_s;
    }
    lua_createtable(L, 0, 4);
    set_number(L, "regions", (double)count);
    set_number(L, "bytes", bytes);
    set_number(L, "reads_per_s", reads);
    set_number(L, "writes_per_s", writes);
    return 1;
}
