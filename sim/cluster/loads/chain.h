/* The changes that a repository has since its last gap, compared with the truth.
 *
 * 1. A backup and the changes up to the next one have exactly the rows of that. No change of a transaction is missing.
 * 2. The other loads check the rows at a random stamp like a backup, and side_sweeps.c restores them.
 * 3. The steps of each attempt, and the reads of each transaction, are in the order of their stamps.
 *
 * The backups are those of side_backup.c, so they do not depend on the commands under test. */
#pragma once

#include "side_int.h"

struct chain {
    struct side_load *load;
    uint64_t start,
        reach; /* it has the changes above the first stamp, up to the second; 0: there is no chain */
    struct buf changes;
    struct side_backup base; /* the first backup in the chain; stamp 0: none */
    struct side_backup next; /* a later one that was not compared yet */
};

/* Adds the changes of a file that has the stamps above `from`, which is at most `reach`, up to `to`. */
void chain_add(struct chain *c, uint64_t from, uint64_t to, struct bytes changes);
void chain_add_backup(struct chain *c, const struct side_backup *backup);
/* Runs the checks that need all changes. */
void chain_check(struct chain *c);
/* Fails unless `rows` are those at a stamp. `what` names their source. False: the chain does not know them. */
bool chain_compare(struct chain *c, uint64_t stamp, struct bytes rows, const char *what);
/* Leaves no chain. */
void chain_clear(struct chain *c);
