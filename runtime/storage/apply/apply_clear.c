/* Applies a COMMAND_CLEAR. Replicas divide their logs into engine batches differently, so it must act the same on rows
 * of the current batch as on rows in the engine:
 *
 *   earlier commands   their writes enter the engine batch before the range is hidden, and leave the overlays
 *   later commands     do not see the rows that the engine still has */
#include "apply_int.h"

#include "base/must.h"
#include "range.h"
#include "txn/batch.h"

static void clear_overlay(struct map *overlay, const struct range *range)
{
    map_for_each(entry, overlay) {
        struct overlay_row *row = entry->value;
        if (range_holds(range, ENGINE_CAS, row->key))
            *row = (struct overlay_row){ .key = row->key };
    }
}

void apply_clear(struct apply *apply, const struct command *command)
{
    if (apply->steps != NULL)
        txn_batch_evict_namespace(apply->steps, command->namespace_id);
    apply_put_history(apply, apply->batch);
    struct range range;
    range_of_keys(&range, command->namespace_id, command->key, command->value);
    for (const struct range_part *part = range.parts; part < range.parts + range.count; part++)
        apply->ops->del_range(apply->batch, part->family, part->start, part->end);
    clear_overlay(&apply->overlay, &range);
    clear_overlay(&apply->raw_overlay, &range);
    range_free(&range);
    must_grow(apply->clears.items, apply->clears.cap, apply->clears.count + 1);
    apply->clears.items[apply->clears.count++] = command;
}

bool apply_is_cleared(const struct apply *apply, const struct command *command)
{
    for (uint32_t i = 0; i < apply->clears.count; i++) {
        const struct command *clear = apply->clears.items[i];
        if (clear->namespace_id == command->namespace_id &&
            bytes_compare(command->key, clear->key) >= 0 &&
            (clear->value.len == 0 || bytes_compare(command->key, clear->value) < 0))
            return true;
    }
    return false;
}
