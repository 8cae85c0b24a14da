/* Decides when a store is checked. Intervals count its turns, so the cost is a steady share of a run. */
#include "invariants_int.h"

#include <inttypes.h>

enum { LOOK_TURNS = 32, THOROUGH_TURNS = 16 * LOOK_TURNS };

void invariants_fail(const struct watched *w, uint64_t region, const struct row *row,
                     const char *rule, const char *condition)
{
    fflush(NULL);
    fprintf(stderr, "broken invariant: %s", rule);
    if (w != NULL)
        fprintf(stderr, "; store %" PRIu64 " at %.6f s", w->rs->store_id,
                (double)sim_world_true_now(w->world) / 1e9);
    if (region != 0)
        fprintf(stderr, "; region %" PRIu64, region);
    if (row != NULL)
        fprintf(stderr, "; family %s, key ", engine_family_name(row->family));
    for (size_t i = 0; row != NULL && i < row->key.len; i++)
        fprintf(stderr, "%02x", row->key.data[i]);
    fprintf(stderr, "\n  not true: %s\n", condition);
    abort();
}

/* ---- What all checks look up ---- */

bool invariants_apply_to(const struct watched *w)
{
    return !sim_world_crashed(w->world) && !w->rs->closing && !w->rs->recovery.running &&
           !w->rs->stats.store_failed && !w->store->failed;
}

struct watched *invariants_store(const struct invariants *all, uint64_t id)
{
    list_for_each(node, &all->stores) {
        struct watched *w = container_of(node, struct watched, link);
        if (w->rs->store_id == id && invariants_apply_to(w))
            return w;
    }
    return NULL;
}

struct seen_region *invariants_region(struct watched *w, uint64_t id)
{
    struct seen_region *seen = map_get_u64(&w->regions, id);
    if (seen == NULL)
        must(map_put_u64(&w->regions, id, seen = must_calloc(1, sizeof *seen), NULL));
    return seen;
}

struct bytes invariants_state(const struct mem_rows *rows, uint64_t version, uint64_t region,
                              enum layout_state kind)
{
    uint8_t key[9];
    layout_raft_state_key(region, kind, key);
    return model_get(rows, version, ENGINE_RAFT_STATE, bytes_from(key, sizeof key));
}

raft_index invariants_applied(const struct mem_rows *rows, uint64_t version, uint64_t region)
{
    struct layout_apply_state state;
    struct bytes row = invariants_state(rows, version, region, LAYOUT_APPLY_STATE);
    return layout_take_apply_state(row, &state) == ERR_OK ? state.index : 0;
}

const struct region_range *invariants_range_at(const struct watched *w, struct bytes key)
{
    return region_ranges_at(&w->rs->ranges, load_u32_be(key.data), after(key, LAYOUT_KEY_HEAD));
}

bool invariants_in_ranges(const struct buf *ranges, enum engine_family family, struct bytes key)
{
    struct range_part part;
    for (struct bytes rest = buf_bytes(ranges); holes_next(&rest, &part);)
        if (part.family == family && model_part_has(&part, key))
            return true;
    return false;
}

bool invariants_in_hole(const struct watched *w, enum engine_family family, struct bytes key)
{
    return invariants_in_ranges(&w->store->guard.holes, family, key);
}

/* ---- Stores ---- */

static void turn_ended(struct env_turn *hook)
{
    struct watched *w = container_of(hook, struct watched, hook);
    bool has_changed = w->opened != w->rs->opened || w->holes.len != w->store->guard.holes.len ||
                       w->outvoted != w->rs->stats.outvoted ||
                       w->files.has_met_damage != w->store->damage.is_met ||
                       w->files.is_in_doubt != w->store->doubt.is_on;
    if (w->store->guard.unsaved != 0) { /* the metas may be saved before the next look */
        uint64_t durable_changes = progress_durable_changes(w->store->progress);
        has_changed |= durable_changes != w->durable_changes;
        w->durable_changes = durable_changes;
    }
    if ((++w->turns % LOOK_TURNS != 0 && !has_changed) || !invariants_apply_to(w))
        return;
    bool is_thorough = has_changed || w->turns % THOROUGH_TURNS == 0;
    w->opened = w->rs->opened;
    invariants_of_store(w, is_thorough);
    if (is_thorough || w->holes.len > 0)
        invariants_of_healing(w);
    invariants_of_replicas(w, is_thorough);
    invariants_of_changes(w);
}

void invariants_watch(struct invariants *all, struct sim_world *world, struct region_store *rs)
{
    if (all == NULL)
        return;
    struct watched *w = must_malloc(sizeof *w);
    *w = (struct watched){ .all = all, .world = world, .rs = rs, .store = rs->store };
    w->model = model_of(w->store->engine);
    w->model->written = invariants_of_batches;
    w->model->user = w;
    w->hook.run = turn_ended;
    env_turn_add(rs->env, &w->hook);
    list_push_back(&all->stores, &w->link);
}

void invariants_forget(struct invariants *all, const struct sim_world *world)
{
    if (all == NULL)
        return;
    list_for_each_safe(node, &all->stores) {
        struct watched *w = container_of(node, struct watched, link);
        if (w->world != world)
            continue;
        invariants_of_rows_at_end(w);
        w->model->written = NULL;
        env_turn_remove(w->rs->env, &w->hook);
        list_remove(node);
        map_for_each(entry, &w->regions)
            free(entry->value);
        map_free(&w->regions);
        buf_free(&w->holes);
        free(w);
    }
}

struct invariants *invariants_new(uint32_t first_txn_ns, uint32_t last_txn_ns)
{
    struct invariants *all = must_malloc(sizeof *all);
    *all = (struct invariants){ model_ops(), first_txn_ns, .last_txn_ns = last_txn_ns };
    list_init(&all->stores);
    return all;
}

void invariants_free(struct invariants *all)
{
    if (all == NULL)
        return;
    map_for_each(entry, &all->splits)
        free(entry->value);
    map_free(&all->splits);
    map_free(&all->decided);
    for (unsigned i = 0; i < SAMPLES; i++)
        buf_free(&all->samples[i]);
    buf_free(&all->unhidden);
    free(all);
}

const struct engine_ops *invariants_engine(const struct invariants *all)
{
    return all != NULL ? &all->engine : &engine_mem;
}

void invariants_allow_divergence(struct invariants *all)
{
    if (all != NULL)
        all->may_diverge = true;
}

void invariants_allow_forged_hints(struct invariants *all)
{
    if (all != NULL)
        all->has_forged_hints = true;
}
