/* Keeps track of the free disk space between two measurements (maintenance.c). */
#pragma once

#include <stddef.h>

struct region_store;

/* Called after a write to the log. It may set DISK_FULL, because a small disk can fill up within a second. */
void region_disk_space_logged(struct region_store *rs, size_t bytes);
