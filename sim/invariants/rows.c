/* Outside of its holes, a replica has the rows that an intact one had at the same index. So a mistake of a salvage, a
 * snapshot or a restart shows before healing or a later write wipes it out. */
#include "invariants_int.h"

#include "apply/apply_int.h"

enum { TURNS_PER_ROW = 32 }; /* of each replica of the store, until the next comparison */

/* A bad block in the records of hidden ranges brings rows of dropped namespaces back at the next start. No client can
 * read them, but snapshots copy them until they are purged again (node/drop/purge.h). */
void invariants_of_rows_at_end(const struct watched *w)
{
    static const uint8_t mark = ENGINE_HIDDEN_MARK;
    struct buf blocks = { 0 };
    char *path = store_path_join(w->store->db_path, "BAD");
    if (sim_disk_read_file(sim_world_disk(w->world), path, &blocks) == ERR_OK &&
        invariants_in_ranges(&blocks, ENGINE_TICK, bytes_from(&mark, 1)))
        model_add_hidden(w->model, &w->all->unhidden);
    buf_free(&blocks);
    free(path);
}

static bool may_differ(const struct watched *w, const struct region *r, const struct row *row)
{
    if (invariants_in_hole(w, row->family, row->key) ||
        invariants_in_ranges(&w->all->unhidden, row->family, row->key))
        return true;
    if (is_tombstone(row)) /* it is read only after the key's row */
        return invariants_in_hole(w, ENGINE_CAS, after(row->key, 1));
    if (row->family == ENGINE_SESSIONS) { /* the mark of a skipped command, or any lost record */
        uint8_t ids[APPLY_REGION_IDS];
        struct range_part records = apply_part_of_region(ENGINE_SESSIONS, r->meta.id, ids);
        return invariants_in_hole(w, ENGINE_RAFT_LOG, records.start) ||
               guard_check(&w->store->guard, &records, NULL) != ERR_OK;
    }
    return row->family > ENGINE_CAS && r->damage != NULL && r->damage->loss == STORAGE_LACKS_SYSTEM;
}

/* Returns the number of rows. */
static uint64_t compare_part(const struct watched *w, const struct region *r,
                             const struct range_part *part, const struct mem_rows *intact,
                             uint64_t version)
{
    struct row ours = { 0 }, its = { 0 };
    bool has_ours = model_next(w->model->rows, NEWEST, part, &ours),
         has_its = model_next(intact, version, part, &its);
    uint64_t count = 0;
    for (; has_ours || has_its; count++) {
        int order = !has_its ? -1 : !has_ours ? 1 : bytes_compare(ours.key, its.key);
        const struct row *row = order < 0 ? &ours : &its;
        REQUIRE_ROW(w, row->family, row->key,
                    (order == 0 && bytes_equal(ours.value, its.value)) || may_differ(w, r, row),
                    "replicas at one index have the same rows outside of holes");
        if (order <= 0)
            has_ours = model_next(w->model->rows, NEWEST, part, &ours);
        if (order >= 0)
            has_its = model_next(intact, version, part, &its);
    }
    return count;
}

/* Returns the version of the other store's model in which it had an intact replica at the index of `r`; 0: none. */
static uint64_t find_twin(struct watched *other, const struct region *r)
{
    const struct region *twin = region_find(other->rs, r->meta.id);
    if (twin == NULL || twin == r || twin->damage != NULL || twin->meta.version != r->meta.version)
        return 0;
    if (invariants_applied(other->model->rows, NEWEST, r->meta.id) == r->applied)
        return NEWEST;
    struct applied_state was =
        invariants_region(other, r->meta.id)->states[r->applied % STATES_KEPT];
    bool is_kept = was.index == r->applied && was.serial == twin->serial &&
                   was.version + MODEL_VERSIONS > other->model->version;
    return is_kept ? was.version : 0;
}

void invariants_of_rows(struct watched *w, const struct region *r, struct seen_replica *seen)
{
    /* A merge takes the deduplication records of a fenced region without an entry in its log. */
    if ((seen->is_compared && w->turns < seen->compare_at) || r->meta.fence.by != 0 ||
        invariants_applied(w->model->rows, NEWEST, r->meta.id) != r->applied)
        return;
    for (unsigned i = 0; i < r->meta.conf.n; i++) {
        struct watched *other = invariants_store(w->all, r->meta.store[i]);
        uint64_t version = other != NULL ? find_twin(other, r) : 0, rows = RANGE_PARTS;
        struct range range;
        if (version == 0)
            continue;
        must(range_init(&range, &r->range->keys, NULL));
        for (const struct range_part *part = range.parts; part < range.parts + range.count; part++)
            if (part->family != ENGINE_HISTORY) /* each store trims it by itself */
                rows += compare_part(w, r, part, other->model->rows, version);
        range_free(&range);
        seen->is_compared = true;
        seen->compare_at =
            w->turns + rows * (r->damage != NULL ? 1 : TURNS_PER_ROW * w->rs->ranges.count);
        return;
    }
}
