/* Counts what a restore brings back, so that a repository notices when most of it is gone. */
#pragma once

#include "backup/file.h"

/* Returns how many of the encoded rows have a value: tombstones, locks and timers do not count. */
uint64_t backup_live_rows(const struct backup_head *head, struct bytes rows);
