#include "lost_changes.h"

#include "base/u64.h"
#include "region/region.h"
#include "storage/changes.h"
#include "storage/damage.h"

uint64_t lost_changes_floor(struct node *node)
{
    struct buf notes = { 0 };
    uint64_t floor = storage_changes_notes(node_storage(node), /* from */ UINT64_MAX, &notes);
    buf_free(&notes);
    return floor;
}

static bool has_had_errors(const struct sim_disk *disk)
{
    return sim_disk_fault_count(disk, SIM_FAULT_WRITE) > 0 ||
           sim_disk_fault_count(disk, SIM_FAULT_SYNC) > 0 ||
           sim_disk_fault_count(disk, SIM_FAULT_NAME) > 0;
}

void lost_changes_look(struct lost_changes *lost, struct node *node, const struct sim_disk *disk,
                       bool ends)
{
    struct storage *store = node_storage(node);
    struct storage_changes_stats stats = storage_changes_stats(store);
    const char *cause;
    unsigned salvages = storage_salvages(store, &cause);
    /* A start gives up the files that it cannot open, and those that are too short. */
    bool may_lack_files = !lost->look.exists && (lost->has_damaged_file || has_had_errors(disk));
    if (may_lack_files || stats.dropped_bytes > lost->look.dropped_bytes)
        lost->until = u64_max(lost->until, lost_changes_floor(node));
    if (storage_has_holes(store) || lost->look.had_holes || salvages != lost->salvages ||
        (ends && stats.is_on && !stats.is_durable))
        lost->until = u64_max(lost->until, region_hlc(node_regions(node)));
    if (sim_disk_fault_count(disk, SIM_FAULT_LIE) > 0)
        lost->until = UINT64_MAX;
    lost->salvages = ends && lost->forgets_salvages ? 0 : salvages;
    lost->forgets_salvages &= !ends;
    lost->look = ends ? (typeof(lost->look)){ 0 }
                      : (typeof(lost->look)){ true, storage_has_holes(store), stats.dropped_bytes };
}
