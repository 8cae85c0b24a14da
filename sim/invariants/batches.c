/* Checks the rows of each engine batch, when the model has just got them. */
#include "invariants_int.h"

#include "apply/apply_int.h"
#include "txn/row.h"

/* ---- Transactions (runtime/txn/README.md) ---- */

static struct txn_row read_txn_row(const struct watched *w, uint64_t as_of, struct bytes key)
{
    struct bytes stored = model_get(w->model->rows, as_of, ENGINE_CAS, key);
    struct txn_row row = { 0 };
    uint64_t version;
    REQUIRE_ROW(w, ENGINE_CAS, key,
                stored.data == NULL ||
                    (layout_take_cas_value(stored, &version, &stored) == ERR_OK &&
                     txn_row_decode(version, stored, &row)),
                "a row of a txn namespace can be decoded");
    return row;
}

static bool side_agrees(struct bytes stored, const struct txn_row *row)
{
    struct txn_side side;
    if (stored.data == NULL || !txn_row_has_side(row))
        return stored.data == NULL && !txn_row_has_side(row);
    return txn_side_decode(stored, &side) && side.row.version == row->version &&
           side.row.live == row->live && side.row.expires == row->expires &&
           side.row.lock.attempt == row->lock.attempt && side.row.timer.id == row->timer.id &&
           side.row.timer.due == row->timer.due && bytes_equal(side.row.lease.key, row->lease.key);
}

static void check_txn_key(const struct watched *w, struct bytes key)
{
    uint32_t ns = load_u32_be(key.data);
    if (ns < w->all->first_txn_ns || ns > w->all->last_txn_ns ||
        invariants_in_hole(w, ENGINE_CAS, key) || invariants_in_hole(w, ENGINE_DEFAULT, key))
        return;
    struct txn_row was = read_txn_row(w, w->model->version - 1, key),
                   now = read_txn_row(w, NEWEST, key);
    REQUIRE_ROW(w, ENGINE_CAS, key,
                side_agrees(model_get(w->model->rows, NEWEST, ENGINE_DEFAULT, key), &now),
                "a side row agrees with its key");
    if (was.changed == 0 || now.changed == 0) /* there is no row, or only a lock or a timer */
        return;
    bool is_same = now.live == was.live && bytes_equal(now.value, was.value);
    REQUIRE_ROW(w, ENGINE_CAS, key,
                now.changed >= was.changed && now.version >= was.version + !is_same,
                "a key's versions grow");
    if (was.lock.attempt != 0 && now.lock.attempt == was.lock.attempt &&
        now.lock.deadline == was.lock.deadline)
        REQUIRE_ROW(w, ENGINE_CAS, key, is_same && now.expires == was.expires,
                    "a key does not change while it is locked");
}

/* ---- Regions ---- */

/* For a row that is written or deleted without a log entry. */
static void check_bulk_write(const struct watched *w, const struct row *row)
{
    const struct region_range *range = invariants_range_at(w, row->key);
    if (range == NULL)
        return;
    const struct wal_index_region *log = wal_index_region(&w->store->wal_index, range->keys.region);
    REQUIRE_ROW(w, row->family, row->key, range->state != REGION_SERVING,
                "only its log changes the rows of a replica");
    REQUIRE_ROW(w, row->family, row->key,
                log != NULL && (log->snap != NULL || log->removed_peer != NULL),
                "the log records a snapshot or a removal before any row is deleted");
}

/* Remembers a row of the family `raft_state`. Returns true if it is an applied index. */
static bool note_state(struct watched *w, struct bytes key)
{
    enum layout_state kind;
    uint64_t id;
    if (layout_take_raft_state_key(key, &id, &kind) != ERR_OK)
        return false;
    struct seen_region *seen = invariants_region(w, id);
    const struct region *r = region_find(w->rs, id);
    raft_index index = invariants_applied(w->model->rows, NEWEST, id);
    /* the end of a merged region is an entry in the log of its neighbour */
    if (kind == LAYOUT_META && (seen->unsaved_batch == 0 || index < seen->unsaved_index) &&
        index != invariants_applied(w->model->rows, w->model->version - 1, id)) {
        seen->unsaved_batch = index != 0 ? storage_batch(w->store) + 1 : 0;
        seen->unsaved_index = index;
    }
    if (kind == LAYOUT_APPLY_STATE && r != NULL)
        seen->states[index % STATES_KEPT] =
            (struct applied_state){ index, w->model->version, r->serial };
    return kind == LAYOUT_APPLY_STATE;
}

static void note_split(struct watched *w)
{
    const struct region_admin *admin = &w->rs->applier.batch.admin;
    if (admin->kind != REGION_ADMIN_SPLIT || map_get_u64(&w->all->splits, admin->right.id) != NULL)
        return;
    struct split *split = must_malloc(sizeof *split);
    *split = (struct split){ admin->region->meta.id, admin->region->applied + 1 };
    must(map_put_u64(&w->all->splits, admin->right.id, split, NULL));
}

/* If the batch is a split or a merge, the region that gets keys must also get what is missing of them. */
static void check_heir(struct watched *w)
{
    static const enum engine_family by_region[] = { ENGINE_RAFT_LOG, ENGINE_SESSIONS };
    const struct region_admin *admin = &w->rs->applier.batch.admin;
    bool is_split = admin->kind == REGION_ADMIN_SPLIT;
    if ((!is_split && admin->kind != REGION_ADMIN_MERGE) ||
        invariants_applied(w->model->rows, w->model->version - 1, admin->meta.id) ==
            invariants_applied(w->model->rows, NEWEST, admin->meta.id))
        return;
    const struct region *from = is_split ? admin->region : admin->merged;
    const struct region_meta *heir = is_split ? &admin->right : &admin->meta;
    struct bytes holes = model_get(w->model->rows, w->model->version - 1, ENGINE_RAFT_STATE,
                                   BYTES(LAYOUT_HOLES_KEY));
    invariants_region(w, heir->id)->inherited =
        (struct inherited){ heir->version, from->apply.changes_since };
    for (size_t i = 0; i < sizeof by_region / sizeof *by_region && from->damage != NULL; i++) {
        uint8_t ids[2][APPLY_REGION_IDS];
        struct range_part hole, old = apply_part_of_region(by_region[i], from->meta.id, ids[0]),
                                new = apply_part_of_region(by_region[i], heir->id, ids[1]);
        REQUIRE(w, heir->id,
                !holes_find(holes, &old, /* down */ false, &hole) ||
                    invariants_in_hole(w, new.family, new.start),
                "a split or merge passes on that deduplication records are missing");
    }
}

void invariants_of_batches(void *watched, struct bytes keys, bool has_range)
{
    struct watched *w = watched;
    bool applies = false, has_keys = false;
    struct row row;
    for (struct bytes rest = keys; chunk_take_row(&rest, &row);)
        applies |= row.family == ENGINE_RAFT_STATE && note_state(w, row.key);
    if (!invariants_apply_to(w))
        return;
    note_split(w);
    check_heir(w);
    REQUIRE(w, 0, !applies || (!w->store->guard.has_changed && w->store->guard.planned.len == 0),
            "holes are written in one batch with the applied index");
    for (struct bytes rest = keys; chunk_take_row(&rest, &row);) {
        struct range_part range = { row.family, row.key, row.value };
        if (has_range && !applies)
            REQUIRE_ROW(
                w, row.family, row.key,
                !model_next(w->model->rows, w->model->version - 1, &range, &(struct row){ 0 }),
                "only a log entry hides rows");
        if (has_range || row.family > ENGINE_CAS)
            continue;
        has_keys = true;
        if (applies)
            check_txn_key(w, row.key);
        else
            check_bulk_write(w, &row);
    }
    if (applies && has_keys && w->store->changes.batch_id != 0)
        invariants_of_changes_in_batch(w, keys);
}
