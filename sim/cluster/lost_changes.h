/* Finds out up to which stamp a node may have lost changes that a repository waits for, through no mistake of its own:
 * at a limit, in a damaged file or engine, or because it ended while they were only in memory. */
#pragma once

#include "node/node.h"
#include "sim_world/disk.h"

struct lost_changes {
    uint64_t until;        /* the stamp; 0: it has lost none */
    bool has_damaged_file; /* of its change log; whoever damages one sets this */
    unsigned salvages;     /* at the last look */
    bool forgets_salvages; /* the file SALVAGED was removed, so the next start counts from 0 */
    struct {               /* the same, if the node has been looked at since its start */
        bool exists, had_holes;
        uint64_t dropped_bytes;
    } look;
};

/* Raises `until` for what the node has lost since the last look. `ends`: it has exited or crashed. */
void lost_changes_look(struct lost_changes *lost, struct node *node, const struct sim_disk *disk,
                       bool ends);
/* Returns the stamp up to which the node has dropped its changes. */
uint64_t lost_changes_floor(struct node *node);
