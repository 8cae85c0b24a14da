/* Finds out whether this store still needs a region that other stores have merged into its left neighbour.
 *
 *   right region   [m .. z)   has ended on the other stores
 *   left region    [a .. m)   case 1: it still has to apply the MERGE, and needs the right region's rows for that
 *                             case 2: it was installed from a snapshot that was made after the merge and after a new
 *                             split at m, so it does not need these rows
 *
 * The two cases look alike: the ranges are the same, and the versions of two regions do not show which one is behind.
 * So when another store reports that a region has ended, this store requests the commit index from the leader of the
 * left neighbour, as for a read. If the region is still here when the neighbour has applied that index, the neighbour
 * does not need the region. If the region were removed too early, the merge would not find its rows.
 *
 * The left neighbour is the range that ends where the region begins (ranges.h). While the neighbour is being installed
 * or removed, the region stays: a crash could bring back a replica that still has to apply the merge. */
#include "region_int.h"

#include <stdlib.h>

#include "base/container.h"
#include "base/duration.h"

/* A request to the left neighbour ends after this time. It is repeated when another store reports again that the
 * region has ended. */
enum { TIMEOUT_MS = 10000 };

/* Waits until the left neighbour (`wait.region`) has applied its leader's commit index. `region` and `peer` name the
 * replica on its right, whose rows the neighbour may need for a merge. */
struct region_orphan_query {
    struct region_wait wait;
    struct region_store *rs;
    uint64_t region;
    raft_id peer;
};

/* Returns the range that ends where the region begins; NULL: there is none. */
static struct region_range *left_of(const struct region *r)
{
    struct storage_range keys = region_meta_keys(&r->meta);
    return region_ranges_left(&r->rs->ranges, &keys);
}

/* Called when the wait for the left neighbour ends. ERR_OK: the neighbour has applied everything that its leader had
 * committed. A merge with region q->region would have removed that region. So if the region is still here, the
 * neighbour does not need it. */
static void left_has_caught_up(struct region_wait *w, err_t rc)
{
    struct region_orphan_query *q = container_of(w, struct region_orphan_query, wait);
    struct region *r = region_find(q->rs, q->region);
    if (r != NULL && r->peer == q->peer) {
        const struct region_range *left = left_of(r);
        r->merge.asking_left = false;
        /* If the neighbour was split meanwhile, `left` is its right half, which may need the rows. */
        if (rc == ERR_OK && left != NULL && left->region == w->region)
            r->merge.not_needed_by = w->region->meta.id;
    }
    free(q);
}

/* Starts to find out whether the left neighbour still needs the region's rows: left_has_caught_up() is called when the
 * neighbour has applied everything that its leader has committed. */
static void wait_for_left(struct region *r, struct region *left)
{
    struct region_store *rs = r->rs;
    /* No wait begins while the clock may be wrong: region_read_wait() might rely on a lease, and a lease proves nothing
     * with a wrong clock. */
    if (r->merge.asking_left || rs->clock.suspect)
        return;
    struct region_orphan_query *q = malloc(sizeof *q);
    if (q == NULL)
        return;
    *q = (struct region_orphan_query){ .rs = rs, .region = r->meta.id, .peer = r->peer };
    r->merge.asking_left = true;
    uint64_t deadline = env_now(rs->env) + TIMEOUT_MS * MS;
    if (region_read_wait(left, &q->wait, deadline, left_has_caught_up))
        left_has_caught_up(&q->wait, ERR_OK);
}

bool region_orphan_is_needed(struct region *r)
{
    const struct region_range *left = left_of(r);
    if (left == NULL) /* a suspended installation has no range in the table */
        return region_install_resumes_left_of(r->rs, buf_bytes(&r->meta.start));
    /* A fenced left neighbour is about to be merged into its own left neighbour, which may then merge with this region.
     * So this region stays until the fence is gone. */
    if (left->state != REGION_SERVING || left->region->meta.fence.by != 0)
        return true;
    if (r->merge.not_needed_by != left->region->meta.id)
        wait_for_left(r, left->region);
    return r->merge.not_needed_by != left->region->meta.id;
}
