/* Keeps track of the free disk space between two measurements (maintenance.c). */
#pragma once

#include <stdbool.h>
#include <stddef.h>

struct region_store;

/* Called after a write to the log. It may set DISK_FULL, because a small disk can fill up within a second. */
void region_disk_space_logged(struct region_store *rs, size_t bytes);
/* Called when a write to the log has found no room. Sets DISK_FULL, unless the change log has files to give up. */
void region_disk_space_exhausted(struct region_store *rs);
/* Returns true if half of the reserve is free, besides what a flush needs. */
bool region_disk_space_has_half_reserve(const struct region_store *rs);
