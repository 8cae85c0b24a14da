/* Checks that a restart loses no replica. A store that lacks one gets a snapshot sooner or later, so the checks at the
 * end of a run do not notice the loss. Until then the region has one replica less than it seems to have.
 *
 * A start repeats all splits, merges and snapshots that a crash has undone (docs/internals/regions.md). So a replica
 * that served before must serve again, unless its log has an entry that removes it. */
#include "storm_int.h"

static bool is_voter(const struct region_info *info)
{
    for (size_t i = 0; i < info->peer_count; i++)
        if (info->peers[i].id == info->peer_id)
            return info->peers[i].voter;
    return false;
}

/* Called for each replica of a store. Leaves out those that the next start may remove or merge. */
static void remember_replica(void *user, const struct region_info *info)
{
    struct storm_machine *m = user;
    if (is_voter(info) && !info->fenced && info->applied == info->last &&
        m->replicas.count < STORM_REGIONS_MAX)
        m->replicas.ids[m->replicas.count++] = info->id;
}

void storm_restart_remember(struct storm_machine *m)
{
    m->replicas.count = 0;
    /* a snapshot file that cannot be read counts as damaged */
    m->replicas.unchecked = m->replicas.unchecked || m->io_errors_until != 0;
    region_each(m->regions, remember_replica, m);
}

void storm_restart_check(struct storm_machine *m)
{
    struct region_info info;
    m->replicas.unchecked = (m->replicas.unchecked && m->files.exist) || m->start_was_hindered;
    if (m->replicas.unchecked || sim_disk_stopped(m->disk))
        return;
    for (unsigned i = 0; i < m->replicas.count; i++)
        if (region_info(m->regions, m->replicas.ids[i], &info) != ERR_OK)
            storm_fail(m->storm, "store %u has lost its replica of region %llu in a restart",
                       (unsigned)m->id, (unsigned long long)m->replicas.ids[i]);
}
