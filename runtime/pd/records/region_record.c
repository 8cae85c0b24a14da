/* The rows of regions: for each one the newest reported epoch, its range and its peers, and what an administrator has
 * decided about it. Sizes and load are not saved, and the leader only to know what the stores were sent. A row is a
 * kv.Region and a RegionRow, encoded by hand like all regions (report.h). */
#include "pd_int.h"

#include "base/duration.h"
#include "base/hlc.h"
#include "base/must.h"
#include "base/pb.h"
#include "fields/pdpb.h"

/* Restores the fields of a RegionRow. It has the end of the cooldown, as a time of the hybrid logical clock;
 * `admin_moved_at` is its beginning, as a time of env_now(). */
static void load_fields(const struct pd_loading *l, struct pd_region *r, struct bytes row)
{
    uint64_t now_ms = hlc_physical(l->stamp);
    struct pb_field f;
    while (pb_next(&row, &f)) {
        if (f.number == PB_REGION_ROW_FORCED)
            r->forced = true;
        if (f.number == PB_REGION_ROW_CHANGE)
            r->change = f.value;
        if (f.number == PB_REGION_ROW_LEADER_STORE)
            r->row_leader = f.value;
        if (f.number == PB_REGION_ROW_TERM)
            r->row_term = f.value;
        if (f.number != PB_REGION_ROW_COOLDOWN_END_MS || f.type != PB_FIXED64 || f.value <= now_ms)
            continue;
        uint64_t left_ms = f.value - now_ms < PD_COOLDOWN_MS ? f.value - now_ms : PD_COOLDOWN_MS;
        /* now, minus the part of the cooldown that has passed */
        r->admin_moved_at = l->now - (PD_COOLDOWN_MS - left_ms) * MS;
    }
}

static err_t load_region(void *user, uint64_t id, struct bytes value, struct err *e)
{
    struct pd_loading *l = user;
    struct pd_report report = { 0 };
    if (l->rows_left-- == 0)
        return ERR_TOO_LARGE;
    err_t rc = pd_report_read_region(value, &report, e);
    if (rc != ERR_OK || report.region.id != id)
        return err_wrap(e, ERR_CORRUPTION, "could not read the row of region %llu",
                        (unsigned long long)id);
    pd_regions_restore(&l->regions, &report, l->now);
    load_fields(l, pd_regions_find(&l->regions, id), value);
    return ERR_OK;
}

/* Sets l->regions and l->rc. ERR_TOO_LARGE: there are more than `max` rows. */
static void read_rows(const struct mvcc *rows, struct pd_loading *l, size_t max)
{
    pd_regions_free(&l->regions);
    pd_regions_init(&l->regions, l->stamp);
    l->regions.change =
        l->stamp; /* above the numbers that the former PD leader has sent but not saved */
    l->rows_left = max;
    l->rc = pd_rows_each(rows, PD_ROW_REGION, load_region, l, &l->error);
    if (l->rc == ERR_OK)
        pd_regions_build_index(&l->regions);
}

/* Only a PD session changes these rows, so they stay as they are meanwhile, unless the term ends. */
static void run_loading(struct env_job *job)
{
    struct pd *pd = container_of(job, struct pd, loading.job);
    struct pd_loading *l = &pd->loading;
    read_rows(pd->system.rows, l, SIZE_MAX);
    if (l->rc == ERR_OK)
        l->rc = pd_compare_routes(pd->system.rows, &l->regions, &l->error);
}

struct disposal {
    struct env_job job;
    struct pd_regions regions;
};

static void run_disposal(struct env_job *job)
{
    pd_regions_free(&container_of(job, struct disposal, job)->regions);
}

static void disposal_ended(struct env_job *job)
{
    free(container_of(job, struct disposal, job));
}

/* Like pd_regions_free(), on another thread if there are many regions. */
static void dispose(struct pd *pd, struct pd_regions *t)
{
    if (t->count <= pd_slice_regions(pd)) {
        pd_regions_free(t);
        return;
    }
    struct disposal *d = must_malloc(sizeof *d);
    *d = (struct disposal){ { .run = run_disposal, .done = disposal_ended }, *t };
    *t = (struct pd_regions){ 0 };
    pd_work(pd, &d->job);
}

static void loading_ended(struct env_job *job)
{
    struct pd *pd = container_of(job, struct pd, loading.job);
    pd->loading.is_running = false;
    pd->loading.is_done = true;
    (void)pd_is_leader(pd); /* takes the regions, or reads them again for a later term */
    pd->loading.is_done = false;
    if (!pd->loading.is_running)
        dispose(pd, &pd->loading.regions);
}

err_t pd_load_regions(struct pd *pd, raft_term term, struct err *e)
{
    struct pd_loading *l = &pd->loading;
    if (l->is_running)
        return ERR_SERVER_IS_BUSY;
    pd->catalog_compared = l->is_done && l->term == term;
    if (!pd->catalog_compared) {
        dispose(pd, &l->regions);
        *l = (struct pd_loading){ .job = { .run = run_loading, .done = loading_ended },
                                  .term = term,
                                  .now = env_now(pd->env),
                                  .stamp = pd->system.stamp(pd->system.self) };
        read_rows(pd->system.rows, l, pd_slice_regions(pd));
        l->is_running = l->rc == ERR_TOO_LARGE;
    }
    if (l->is_running) {
        logger_info(pd->log, "this store reads the regions, to become the PD leader",
                    logger_u64("term", term));
        pd_work(pd, &l->job);
        return ERR_SERVER_IS_BUSY;
    }
    pd->regions = l->regions;
    list_init(&pd->regions.unsaved_regions); /* it is empty, and its head has moved */
    l->regions = (struct pd_regions){ 0 };
    l->is_done = false;
    *e = l->error;
    return l->rc;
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
    while (pd->regions.unsaved > 0 && rows->bytes < PD_REGIONS_BYTES) {
        const struct pd_region *r = pd_regions_take_unsaved(&pd->regions);
        buf_clear(&value);
        pd_report_put_region(&value, &r->view);
        uint64_t cooldown_ms = pd_regions_cooldown_ms(r, env_now(pd->env));
        if (cooldown_ms != 0)
            pb_append_fixed64(&value, PB_REGION_ROW_COOLDOWN_END_MS, now_ms + cooldown_ms);
        pb_append_u64(&value, PB_REGION_ROW_FORCED, r->forced);
        bool is_as_read = r->row_leader != 0;
        pb_append_fixed64(&value, PB_REGION_ROW_CHANGE, r->change);
        pb_append_u64(&value, PB_REGION_ROW_LEADER_STORE,
                      is_as_read ? r->row_leader : r->view.leader_store);
        pb_append_u64(&value, PB_REGION_ROW_TERM, is_as_read ? r->row_term : r->term);
        pd_rows_put(rows, PD_ROW_REGION, r->view.id, buf_bytes(&value));
    }
    buf_free(&value);
}

static void end_regions(struct pd *pd)
{
    dispose(pd, &pd->regions);
}

const struct pd_record pd_region_record = {
    .row = PD_ROW_REGION,
    .is_unsaved = are_regions_unsaved,
    .save = save_regions,
    .end = end_regions,
};
