/* What a store keeps beside its rows: holes, saved metas, and stretches of deleted keys. */
#include "invariants_int.h"

#include "txn/row.h"

/* ---- Holes ---- */

static void probe_scan(const struct watched *w, const struct range_part *hole,
                       struct engine_iter *iter)
{
    const struct engine_ops *ops = w->store->ops;
    for (struct bytes key, value; ops->iter_next(iter, &key, &value);)
        REQUIRE_ROW(w, hole->family, key, !invariants_in_hole(w, hole->family, key),
                    "a scan returns no row of a hole");
    REQUIRE_ROW(w, hole->family, hole->start, ops->iter_error(iter, NULL) == ERR_DATA_LOSS,
                "a scan reports the hole that it meets");
    ops->iter_close(iter);
}

/* Reads in the hole in every way. */
static void probe_hole(const struct watched *w, const struct range_part *hole)
{
    const struct engine_ops *ops = w->store->ops;
    struct engine *engine = w->store->engine;
    const struct bytes none = { 0 };
    struct engine_iter *iter;
    struct buf value = { 0 };
    w->model->is_probed = true;
    err_t rc = ops->get(engine, hole->family, hole->start, ENGINE_READ_DISK, &value, NULL);
    REQUIRE_ROW(w, hole->family, hole->start, rc == ERR_DATA_LOSS && value.len == 0,
                "a get reports a hole");
    must(ops->scan(engine, hole->family, hole->start, none, &iter, NULL));
    probe_scan(w, hole, iter);
    must(ops->scan_down(engine, hole->family, none, hole->end, &iter, NULL));
    probe_scan(w, hole, iter);
    must(ops->scan(engine, hole->family, BYTES("\xff"), BYTES("\xff\xff"), &iter, NULL));
    ops->iter_move(iter, hole->start, hole->end);
    probe_scan(w, hole, iter);
    struct engine_snapshot *snapshot = ops->snapshot(engine);
    struct buf holes = buf_take(&w->store->guard.holes); /* as if the replica were healed */
    must(ops->scan_at(engine, snapshot, hole->family, hole->start, hole->end, &iter, NULL));
    w->store->guard.holes = holes;
    probe_scan(w, hole, iter);
    ops->snapshot_free(engine, snapshot);
    w->model->is_probed = false;
    buf_free(&value);
}

static void check_new_holes(struct watched *w)
{
    struct range_part hole, other;
    for (struct bytes rest = buf_bytes(&w->holes); holes_next(&rest, &hole);) {
        REQUIRE_ROW(w, hole.family, hole.start, model_part_has(&hole, hole.start),
                    "no hole is empty");
        for (struct bytes later = rest; holes_next(&later, &other);)
            REQUIRE_ROW(w, hole.family, hole.start,
                        other.family != hole.family || (!model_part_has(&hole, other.start) &&
                                                        !model_part_has(&other, hole.start)),
                        "holes do not overlap");
        if (engine_has_user_rows(hole.family) || hole.family == ENGINE_SYSTEM)
            probe_hole(w, &hole);
    }
    map_for_each(entry, &w->regions)
        ((struct seen_region *)entry->value)->replica.is_compared = false;
}

static void check_holes(struct watched *w)
{
    const struct guard *guard = &w->store->guard;
    struct bytes holes = buf_bytes(&guard->holes);
    struct bytes record =
        model_get(w->model->rows, NEWEST, ENGINE_RAFT_STATE, BYTES(LAYOUT_HOLES_KEY));
    REQUIRE(w, 0, guard->has_holes == (holes.len > 0), "a store knows whether it has holes");
    REQUIRE(w, 0, guard->has_changed || bytes_equal(record, holes),
            "the holes have their record, or get it with the next batch");
    if (!bytes_equal(holes, buf_bytes(&w->holes))) {
        assign(&w->holes, holes);
        check_new_holes(w);
    }
}

/* ---- The file REGIONS ---- */

static void check_saved_row(struct watched *w, const struct row *row)
{
    struct layout_apply_state state;
    enum layout_state kind;
    uint64_t id;
    if (layout_take_raft_state_key(row->key, &id, &kind) != ERR_OK)
        return;
    struct seen_region *seen = invariants_region(w, id);
    if (kind == LAYOUT_APPLY_STATE && layout_take_apply_state(row->value, &state) == ERR_OK &&
        state.index >= seen->unsaved_index)
        seen->unsaved_batch = 0;
    if (kind == LAYOUT_META && w->store->guard.unsaved == 0)
        REQUIRE(w, id, bytes_equal(row->value, invariants_state(w->model->rows, NEWEST, id, kind)),
                "a saved meta is that of the engine, or is about to be saved again");
}

static void check_saved_metas(struct watched *w)
{
    struct buf file = { 0 };
    char *path = store_path_join(w->store->path, "REGIONS");
    err_t rc = sim_disk_read_file(sim_world_disk(w->world), path, &file);
    struct bytes rows = buf_bytes(&file);
    uint64_t last_batch = 0, durable = 0;
    uint32_t crc;
    free(path);
    if (rc != ERR_OK) /* a full disk, or an old cluster version */
        return;
    REQUIRE(w, 0, take_u32(&rows, &crc) && take_varint(&rows, &last_batch) && last_batch == 0,
            "the saved metas of a running store do not count as exact");
    for (struct row row; chunk_take_row(&rows, &row);)
        check_saved_row(w, &row);
    buf_free(&file);
    if (engine_mem.durable(w->store->engine, &durable, NULL) != ERR_OK)
        return; /* the store must meet this damage by itself */
    must(w->store->ops->durable(w->store->engine, &durable, NULL));
    map_for_each(entry, &w->regions) {
        const struct seen_region *seen = entry->value;
        REQUIRE(w, entry->id,
                seen->unsaved_batch == 0 ||
                    (w->store->guard.unsaved != 0 && durable < seen->unsaved_batch &&
                     storage_durable_index(w->store, entry->id) < seen->unsaved_index),
                "a change of a meta counts as durable only when it is saved");
    }
}

/* ---- Stretches ---- */

static bool may_be_skipped(const struct row *row, const struct stretch *x)
{
    struct txn_row txn;
    struct bytes stored;
    uint64_t version;
    return row->family == ENGINE_CAS &&
           layout_take_cas_value(row->value, &version, &stored) == ERR_OK &&
           txn_row_decode(version, stored, &txn) && !txn.live && txn.lock.attempt == 0 &&
           txn.changed <= x->newest;
}

static void check_stretches(struct watched *w, enum engine_family family)
{
    const struct stretch_array *all = stretches_all(w->store->stretches[family]);
    for (uint32_t i = 0; i < all->count; i++, w->stretches_at += 2) {
        const struct stretch *x = all->items[i];
        struct range_part part = { family, x->start, x->end };
        REQUIRE_ROW(w, family, x->start,
                    bytes_compare(x->start, x->end) < 0 &&
                        (i == 0 || bytes_compare(all->items[i - 1]->end, x->start) <= 0),
                    "stretches ascend without overlap");
        for (struct row row = { 0 }; model_next(w->model->rows, NEWEST, &part, &row);
             w->stretches_at += 2) {
            const struct region_range *range = invariants_range_at(w, row.key);
            REQUIRE_ROW(w, family, row.key,
                        range == NULL || range->region == NULL || may_be_skipped(&row, x) ||
                            invariants_in_hole(w, family, row.key),
                        "a stretch has only deleted keys, and none that is newer than it says");
        }
    }
}

void invariants_of_store(struct watched *w, bool is_thorough)
{
    check_holes(w);
    REQUIRE(w, 0, w->rs->durable_batch <= model_durable(w->model),
            "a batch that counts as durable survives a crash");
    REQUIRE(w, 0, w->store->account.files == 0, "a claim of disk space ends with its job");
    if (is_thorough)
        check_saved_metas(w);
    if (w->turns < w->stretches_at)
        return;
    w->stretches_at = w->turns;
    check_stretches(w, ENGINE_DEFAULT);
    check_stretches(w, ENGINE_CAS);
}
