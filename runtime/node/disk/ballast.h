/* The ballast: a file that reserves disk space, so that a node can recover from a full disk.
 *
 *   |  store  |  other files, growing ...............  |ballast|      disk full: the node cannot even start
 *   |  store  |  other files, growing ...............  |       |      the administrator has removed it: the node can
 *                                                                     start, delete and compact
 *
 * A node whose disk is full does not remove the file by itself: whatever fills the disk would take that space too, and
 * the administrator would have none left. */
#pragma once

#include <stdint.h>

#include "base/logger.h"
#include "env/env.h"

#define NODE_BALLAST_NAME "BALLAST" /* in the data directory */

/* Creates or resizes the ballast file. Its size is `bytes`, but at most 1% of the disk. `bytes` 0: removes it. The
 * file is not created or enlarged if less than `reserve_percent` of the disk would stay free. Blocks while it writes;
 * the caller holds the store's lock. A failure is logged, and the node serves without ballast. */
void node_ballast_ensure(struct env *env, struct logger *log, const char *data_dir, uint64_t bytes,
                         uint32_t reserve_percent);
