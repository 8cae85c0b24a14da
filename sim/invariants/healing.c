/* What healing needs is kept: the record of the damage, the old files, and the log of a split that a member lacks. */
#include "invariants_int.h"

#include "disk_int.h"

/* Counts the names in a directory that begin with `prefix`. */
static unsigned count_names(const struct disk_names *names, const char *prefix)
{
    unsigned count = 0;
    for (size_t i = 0; i < names->len; i++)
        count += bytes_starts_with(BYTES(names->entries[i].name), BYTES(prefix));
    return count;
}

static void check_marks(const struct watched *w, const struct seen_files *now)
{
    const struct disk_names *names =
        &disk_find(sim_world_disk(w->world), w->store->path)->current_names;
    bool could_write = w->files.are_known && now->faults == w->files.faults;
    bool is_marked = disk_names_get(names, "DAMAGED") != NULL;
    REQUIRE(w, 0, now->has_met_damage || !is_marked, "a salvage removes the record of its damage");
    if (could_write && now->has_met_damage && !w->files.has_met_damage)
        REQUIRE(w, 0,
                is_marked || disk_names_get(names, STORAGE_ORDER) != NULL ||
                    w->store->waiting.exists,
                "the next start finds a record of the damage");
    if (could_write && now->is_in_doubt && !w->files.is_in_doubt)
        REQUIRE(w, 0, disk_names_get(names, "UNREADABLE") != NULL, "a doubt survives a restart");
    if (w->files.is_in_doubt && now->is_in_doubt)
        REQUIRE(w, 0, now->old_engines >= w->files.old_engines,
                "a store in doubt deletes no old file");
}

static void check_files(struct watched *w)
{
    struct sim_disk *disk = sim_world_disk(w->world);
    const struct disk_inode *db = disk_find(disk, w->store->db_path);
    struct seen_files now = {
        .are_known = true,
        .old_engines = count_names(&db->current_names, STORE_KEPT_PREFIX) +
                       count_names(&db->current_names, "kept-"),
        .needs_them = w->holes.len > 0,
        .has_met_damage = w->store->damage.is_met,
        .is_in_doubt = w->store->doubt.is_on,
    };
    for (enum sim_fault fault = 0; fault < SIM_FAULT_COUNT; fault++)
        now.faults += fault != SIM_FAULT_STALL && fault != SIM_FAULT_READ
                          ? sim_disk_fault_count(disk, fault)
                          : 0;
    REQUIRE(w, 0,
            !now.needs_them || !w->files.needs_them || now.old_engines >= w->files.old_engines,
            "no old file is deleted while it may have the only copy of a row");
    REQUIRE(w, 0,
            count_names(&db->durable_names, "ready") + count_names(&db->durable_names, "moving") ==
                0,
            "no crash repeats a salvage of a store that has served");
    check_marks(w, &now);
    w->files = now;
}

static bool share_another_store(const struct region *a, const struct region *b)
{
    unsigned shared = 0;
    for (unsigned i = 0; i < a->meta.conf.n; i++)
        shared += region_meta_peer(&b->meta, a->meta.store[i]) != RAFT_NONE;
    return shared > 1;
}

/* A member that has missed the split of `right` may have its only intact rows. */
static void check_split_is_kept(struct watched *w, const struct region *right)
{
    const struct split *split = map_get_u64(&w->all->splits, right->meta.id);
    const struct region *left = split != NULL ? region_find(w->rs, split->left) : NULL;
    raft_term term;
    if (left == NULL || left->applied < split->index)
        return;
    REQUIRE(w, split->left,
            left->log.splits_end >= split->index ||
                !raft_term_of(left->raft, split->index - 1, &term),
            "a replica knows of the splits in its log");
    if (right->log.replicated != 0 || !share_another_store(left, right) ||
        !raft_term_of(right->raft, STORAGE_FIRST_INDEX, &term))
        return;
    const struct seen_replica *seen = &invariants_region(w, split->left)->replica;
    if (seen->serial == left->serial && seen->first <= split->index)
        REQUIRE(w, split->left,
                left->log.released < split->index || left->log.replicated >= split->index,
                "the log keeps the split of a damaged region until all members have it");
}

static void check_outvoted(struct watched *w)
{
    const struct guard *guard = &w->store->guard;
    struct range_part hole, keys = { .family = ENGINE_CAS };
    if (w->rs->stats.outvoted > w->outvoted)
        REQUIRE(w, 0,
                holes_find(buf_bytes(&guard->holes), &keys, /* down */ false, &hole) ||
                    holes_find(buf_bytes(&guard->planned), &keys, /* down */ false, &hole),
                "the keys of an outvoted replica become a hole");
    w->outvoted = w->rs->stats.outvoted;
}

void invariants_of_healing(struct watched *w)
{
    check_files(w);
    check_outvoted(w);
    list_for_each(node, &w->rs->damaged) {
        const struct region *r = container_of(node, struct region_damage, node)->region;
        const struct seen_replica *seen = &invariants_region(w, r->meta.id)->replica;
        if (seen->serial == r->serial && seen->is_damaged && !w->all->may_diverge)
            check_split_is_kept(w, r);
    }
}
