/* Backups of a running cluster.
 *
 *   client --BackupBegin--> any node: runs these steps on all stores. A step begins when all have done the one before
 *                             PREPARE   The store names the regions that it leads, and proves that it leads them. The
 *                                       step fails if the store applies its writes too slowly.
 *                             HOLD      New writes to eventual namespaces wait, and pending writes go to their regions.
 *                                       The response says how many pending writes are left.
 *                             PAUSE     All writes wait. When the store has applied everything that it has proposed, it
 *                                       keeps a snapshot of its rows, and names the regions that it leads.
 *                             RESUME    Writes continue. The store proves that it still leads these regions.
 *          --BackupRead-->  rows of a region, from the store that has kept them
 *          --BackupEnd-->   The stores drop their snapshots. They also do so two minutes after the last BackupRead, or
 *                           when their disk becomes nearly full.
 *
 * All stores pause at the same time, for some milliseconds: until the writes under way are done and every store has
 * answered. So a backup shows one moment of all regions, without synchronised clocks. If a client had seen write A
 * acknowledged before it began write B, a backup with B has A too:
 *
 *   1. B is in the rows that a store has kept, so that store accepted B before it paused. A was acknowledged even
 *      earlier.
 *   2. RESUME is sent only when all stores have paused. So the leader of A's region accepted A before its own pause,
 *      and applied A before it kept its rows. If its pause had ended too early, at its time limit, RESUME would fail.
 *   3. No later leader has accepted A: in RESUME the leader proves that it still leads in the same term. So no other
 *      store has led the region since, not even one that did not answer.
 *
 * At PAUSE a leader also has its followers keep their rows as of its last entry, and does not wait for them. The
 * response that completes a region waits until one of them has confirmed the rows (region/confirm.h).
 *
 * Together, the regions in the answers must have each key exactly once. If they do not, or a step fails, the node
 * begins again with PREPARE. The backup's stamp is the greatest clock in the answers to PAUSE. RESUME sends it to all
 * stores, so that later writes get greater stamps. */
#pragma once

struct node;
struct node_backups;
struct node_eventual;
struct node_drops;
struct node_txn;

struct node_backups *node_backups_new(struct node *n, struct node_eventual *eventual,
                                      struct node_drops *drops, const struct node_txn *txn);
/* Lets all writes continue, and ends all requests for backups. Call it before the regions stop. NULL is allowed. */
void node_backups_stop(struct node_backups *b);
/* Call it after the regions have stopped. NULL is allowed. */
void node_backups_free(struct node_backups *b);
