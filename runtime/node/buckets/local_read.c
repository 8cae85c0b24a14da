#include "local_read.h"

#include "base/container.h"

/* Runs on another thread. Skips the read if the deadline has passed while the job was queued: the client has given
 * up. */
static void read_rows(struct env_job *job)
{
    struct local_read *l = container_of(job, struct local_read, job);
    l->rc = env_now(l->cores->env) < l->deadline ? l->read(l) : ERR_DEADLINE_EXCEEDED;
}

/* Ends the read, with an error if rows may have been deleted before they were read. No row was deleted if both
 * checks succeed:
 *
 *   the region has the same version          it was neither split nor merged
 *   this store still leads in the same term  it has kept its replica */
static void end_read(struct env_job *job)
{
    struct local_read *l = container_of(job, struct local_read, job);
    struct region_info info;
    raft_term term;
    err_t rc = l->rc;
    if (rc == ERR_OK &&
        (region_info(l->regions, l->region, &info) != ERR_OK || info.version != l->version))
        rc = ERR_EPOCH_NOT_MATCH;
    if (rc == ERR_OK && (!region_leads(l->regions, l->region, &term) || term != l->barrier.term))
        rc = ERR_NOT_LEADER;
    l->done(l, rc);
}

/* The barrier has ended: reads the rows if this store leads the region. */
static void read_if_leader(struct region_barrier *barrier)
{
    struct local_read *l = container_of(barrier, struct local_read, barrier);
    err_t rc = *l->stopped ? ERR_UNAVAILABLE : barrier->rc;
    if (rc == ERR_OK)
        cores_work(l->cores, &l->job);
    else
        l->done(l, rc);
}

void local_read_begin(struct local_read *l)
{
    struct region_info info;
    err_t rc = region_info(l->regions, l->region, &info);
    /* A region is fenced before it is merged into its left neighbour. The merge may be done already, and then the rows
     * here are stale. So the read is refused. */
    if (rc == ERR_OK && info.fenced)
        rc = ERR_WRITE_FENCED;
    if (rc != ERR_OK) {
        l->done(l, rc);
        return;
    }
    l->version = info.version;
    l->job = (struct env_job){ .run = read_rows, .done = end_read };
    l->barrier.region_id = l->region;
    l->barrier.deadline = l->deadline;
    l->barrier.done = read_if_leader;
    region_barrier(l->regions, &l->barrier);
}
