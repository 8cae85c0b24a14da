#include "region_int.h"

#include "base/container.h"
#include "base/duration.h"
#include "storage/disk_account.h"
#include "storage/rows.h"

enum {
    EXCESS_MIN = 4 << 20,
    EXCESS_SHARE = 10,
    ROW_OVERHEAD = 24, /* bytes of a row in a file, beside its key and value */
    RESTING_LOOKS = 3,
    PAUSE_TIMES = 10,
};

bool region_leftovers_are_many(struct region_leftovers *l, uint64_t file_bytes, uint64_t row_bytes)
{
    double files = (double)file_bytes, rows = (double)row_bytes;
    double ratio = files < rows ? files / rows : 1;
    if (l->ratio == 0 || ratio < l->ratio || l->has_compacted)
        l->ratio = ratio;
    double excess = files - l->ratio * rows, growth = excess - l->excess;
    if (growth < 0 || l->has_compacted)
        l->excess = excess;
    l->has_compacted = !l->has_compacted && growth > EXCESS_MIN && growth > files / EXCESS_SHARE;
    return l->has_compacted;
}

static void follow_compaction(struct region_leftovers *l, struct storage *store, uint64_t now)
{
    struct storage_compaction c = storage_compaction(store);
    l->was_cut_short |= c.running ? storage_keeps_old_rows(store) : c.lacks_bytes > 0;
    if (c.running)
        return;
    if (l->was_cut_short) {
        l->has_compacted = l->was_cut_short = false;
        l->not_before = now + 30 * SECOND + PAUSE_TIMES * (now - l->began);
    }
    l->began = 0;
}

void region_leftovers_tick(struct region_store *rs)
{
    const struct engine_stats *engine = &rs->maintenance.storage.engine;
    struct region_leftovers *l = &rs->maintenance.leftovers;
    uint64_t now = env_now(rs->env);
    if (l->began != 0)
        follow_compaction(l, rs->store, now);
    if ((!rs->stats.disk_full && !l->has_compacted) || engine->levels == 0 || now < l->not_before ||
        storage_account(rs->store)->idle_looks < RESTING_LOOKS ||
        storage_compaction(rs->store).running || storage_keeps_old_rows(rs->store))
        return;
    uint64_t rows = 0, others = engine->history_bytes + engine->memtable_bytes,
             files = engine->approximate_bytes > others ? engine->approximate_bytes - others : 0;
    list_for_each(node, &rs->regions) {
        const struct region_load *load = &container_of(node, struct region, node)->load;
        rows += region_load_bytes(load) + ROW_OVERHEAD * region_load_keys(load);
    }
    if (!region_leftovers_are_many(l, files, rows))
        return;
    logger_info(rs->log,
                "the disk is full, and the files have not shrunk with their rows: compacting",
                logger_u64("file_bytes", files), logger_u64("row_bytes", rows));
    storage_compact(rs->store);
    l->began = now;
}
