/* Planned and random faults, and the numbering of effects (operations that change the disk, see disk.h). */
#include "disk_int.h"

#include <stdlib.h>

#include "base/must.h"

static const char *const names[SIM_FAULT_COUNT] = {
    [SIM_FAULT_WRITE] = "write", [SIM_FAULT_FULL] = "full",
    [SIM_FAULT_SYNC] = "sync",   [SIM_FAULT_LIE] = "lie",
    [SIM_FAULT_NAME] = "name",   [SIM_FAULT_READ] = "read",
    [SIM_FAULT_FLIP] = "flip",   [SIM_FAULT_STALL] = "stall",
    [SIM_FAULT_INODE] = "inode", [SIM_FAULT_DESCRIPTOR] = "descriptor",
};

const char *sim_fault_name(enum sim_fault fault)
{
    return names[fault];
}

void sim_disk_plan_fault(struct sim_disk *disk, enum sim_fault fault, const char *path_part,
                         uint64_t nth)
{
    struct disk_planned_fault *plan = must_calloc(1, sizeof *plan);
    plan->fault = fault;
    plan->nth = nth;
    if (path_part != NULL)
        plan->path_part = must_strdup(path_part);
    list_push_back(&disk->plans, &plan->link);
}

void sim_disk_set_fault_rate(struct sim_disk *disk, enum sim_fault fault, uint32_t per_million)
{
    disk->per_million[fault] = per_million;
}

void sim_disk_spare(struct sim_disk *disk, const char *path_part)
{
    disk->spared = path_part;
}

uint64_t sim_disk_fault_count(const struct sim_disk *disk, enum sim_fault fault)
{
    return disk->count[fault];
}

uint64_t sim_disk_crash_count(const struct sim_disk *disk, enum sim_crash how)
{
    return disk->crashes[how];
}

void sim_disk_set_nearly_full(struct sim_disk *disk, bool on)
{
    disk->is_nearly_full = on;
}

void sim_disk_set_capacity(struct sim_disk *disk, uint64_t bytes)
{
    disk->capacity = bytes == 0 ? (uint64_t)1 << 40 : bytes;
}

void sim_disk_hide(struct sim_disk *disk, uint64_t bytes)
{
    disk->hidden = bytes < disk->capacity ? bytes : disk->capacity;
}

void sim_disk_set_stall_ns(struct sim_disk *disk, uint64_t ns)
{
    disk->stall_ns = ns;
}

void sim_disk_set_sync_delay(struct sim_disk *disk, uint64_t ns)
{
    disk->sync_delay_ns = ns;
}

size_t sim_disk_open_files(const struct sim_disk *disk)
{
    return disk->open_files;
}

uint64_t sim_disk_effects(const struct sim_disk *disk)
{
    return disk->effects;
}

void sim_disk_stop_at(struct sim_disk *disk, uint64_t n)
{
    disk->stop_at = n;
}

bool sim_disk_stopped(const struct sim_disk *disk)
{
    return disk->stopped;
}

bool disk_inject(struct sim_disk *disk, enum sim_fault fault, const char *path)
{
    bool hit = false;
    list_for_each_safe(at, &disk->plans) {
        struct disk_planned_fault *plan = container_of(at, struct disk_planned_fault, link);
        if (plan->fault != fault ||
            (plan->path_part != NULL && strstr(path, plan->path_part) == NULL))
            continue;
        if (--plan->nth == 0) {
            hit = true;
            list_remove(at);
            free(plan->path_part);
            free(plan);
        }
    }
    if (!hit && disk->per_million[fault] != 0 &&
        (disk->spared == NULL || strstr(path, disk->spared) == NULL))
        hit = prng_chance(&disk->prng, disk->per_million[fault], 1000000);
    if (hit) {
        disk->count[fault]++;
        if (disk->host.record_event != NULL)
            disk->host.record_event(disk->host.user, "fault", (uint64_t)fault, disk->effects, 0);
    }
    return hit;
}

err_t disk_check_descriptor(struct sim_disk *disk, const char *path, struct err *e)
{
    if (disk_inject(disk, SIM_FAULT_DESCRIPTOR, path))
        return err_set(e, ERR_RESOURCE_EXHAUSTED, "could not open \"%s\": too many open files",
                       path);
    return ERR_OK;
}

err_t disk_check_running(struct sim_disk *disk, const char *path, struct err *e)
{
    if (disk->stopped)
        return err_set(e, ERR_IO, "\"%s\": the simulated machine has stopped", path);
    return ERR_OK;
}

err_t disk_begin_effect(struct sim_disk *disk, const char *what, const char *path, uint64_t id,
                        uint64_t a, uint64_t b, struct err *e)
{
    if (!disk->stopped && disk->stop_at != 0 && disk->effects + 1 >= disk->stop_at) {
        disk->stopped = true;
        if (disk->host.record_event != NULL)
            disk->host.record_event(disk->host.user, "stop", id, disk->effects, 0);
    }
    err_t rc = disk_check_running(disk, path, e);
    if (rc != ERR_OK)
        return rc;
    disk->effects++;
    if (disk->host.record_event != NULL)
        disk->host.record_event(disk->host.user, what, id, a, b);
    return ERR_OK;
}

void disk_take_time(struct sim_disk *disk, const char *path, uint64_t min_ns)
{
    uint64_t ns = prng_range(&disk->prng, min_ns, 4 * min_ns);
    if (disk_inject(disk, SIM_FAULT_STALL, path))
        ns += disk->stall_ns;
    if (disk->host.elapsed != NULL)
        disk->host.elapsed(disk->host.user, ns);
}

void sim_disk_withhold(struct sim_disk *disk, const char *path, err_t rc)
{
    struct disk_inode *inode = disk_find(disk, path);
    if (inode != NULL)
        inode->withheld = rc;
}

void sim_disk_return_files(struct sim_disk *disk)
{
    list_for_each(node, &disk->inodes)
        container_of(node, struct disk_inode, link)->withheld = ERR_OK;
}
