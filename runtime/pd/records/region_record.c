/* The rows of regions: for each one the newest reported epoch, its range and its peers, and what an administrator has
 * decided about it. Leaders, sizes and load are not saved. A row is a kv.Region and a RegionRow, encoded by hand like
 * all regions (report.h). */
#include "pd_int.h"

#include "base/duration.h"
#include "base/hlc.h"
#include "base/pb.h"
#include "fields/pdpb.h"

static void begin_regions(struct pd *pd)
{
    pd_regions_init(&pd->regions, pd->session);
}

/* Restores `forced` and a region's cooldown from its row. The row has the end of the cooldown, as a time of the hybrid
 * logical clock; `admin_moved_at` is its beginning, as a time of env_now(). */
static void load_cooldown(struct pd *pd, uint64_t id, struct bytes row)
{
    uint64_t now_ms = pd_now_ms(pd);
    struct pb_field f;
    while (pb_next(&row, &f)) {
        if (f.number == PB_REGION_ROW_FORCED)
            pd_regions_find(&pd->regions, id)->forced = true;
        if (f.number != PB_REGION_ROW_COOLDOWN_END_MS || f.type != PB_FIXED64 || f.value <= now_ms)
            continue;
        uint64_t left_ms = f.value - now_ms < PD_COOLDOWN_MS ? f.value - now_ms : PD_COOLDOWN_MS;
        /* now, minus the part of the cooldown that has passed */
        pd_regions_find(&pd->regions, id)->admin_moved_at =
            env_now(pd->env) - (PD_COOLDOWN_MS - left_ms) * MS;
    }
}

static err_t load_region(struct pd *pd, uint64_t id, struct bytes value, struct err *e)
{
    struct pd_report report = { 0 };
    err_t rc = pd_report_read_region(value, &report, e);
    if (rc != ERR_OK || report.region.id != id)
        return err_wrap(e, ERR_CORRUPTION, "could not read the row of region %llu",
                        (unsigned long long)id);
    pd_regions_restore(&pd->regions, &report, env_now(pd->env));
    load_cooldown(pd, id, value);
    return ERR_OK;
}

static void regions_loaded(struct pd *pd)
{
    pd_regions_build_index(&pd->regions);
}

static bool are_regions_unsaved(const struct pd *pd)
{
    return pd->regions.unsaved > 0 || pd->regions.merged_count > 0;
}

/* Removes the rows of merged regions and adds those of unsaved ones, until `rows` has PD_REGIONS_BYTES. */
static void save_regions(struct pd *pd, struct pd_rows *rows)
{
    struct buf value = { 0 };
    uint64_t now_ms = pd_now_ms(pd);
    while (pd->regions.merged_count > 0 && rows->bytes < PD_REGIONS_BYTES)
        pd_rows_remove(rows, PD_ROW_REGION, pd->regions.merged[--pd->regions.merged_count]);
    /* backwards through the list of changes, because most unsaved regions have changed recently */
    for (struct list *node = pd->regions.changes.prev;
         pd->regions.unsaved > 0 && node != &pd->regions.changes && rows->bytes < PD_REGIONS_BYTES;
         node = node->prev) {
        struct pd_region *r = container_of(node, struct pd_region, changes_node);
        if (r->saved)
            continue;
        buf_clear(&value);
        pd_report_put_region(&value, &r->view);
        uint64_t cooldown_ms = pd_regions_cooldown_ms(r, env_now(pd->env));
        if (cooldown_ms != 0)
            pb_append_fixed64(&value, PB_REGION_ROW_COOLDOWN_END_MS, now_ms + cooldown_ms);
        pb_append_u64(&value, PB_REGION_ROW_FORCED, r->forced);
        pd_rows_put(rows, PD_ROW_REGION, r->view.id, buf_bytes(&value));
        r->saved = true;
        pd->regions.unsaved--;
    }
    buf_free(&value);
}

static void end_regions(struct pd *pd)
{
    pd_regions_free(&pd->regions);
}

const struct pd_record pd_region_record = {
    .row = PD_ROW_REGION,
    .begin = begin_regions,
    .load = load_region,
    .loaded = regions_loaded,
    .is_unsaved = are_regions_unsaved,
    .save = save_regions,
    .end = end_regions,
};
