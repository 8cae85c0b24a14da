/* The sweeper does what time asks of the namespaces of the mode `txn`, in the regions that this store leads.
 *
 *   a value is overdue, or a tombstone is older than the retention   TXN_SWEEP
 *   a key's lease has ended; each lease is read once a second        TXN_SWEEP, if the key still has its version
 *   a lock is past its deadline                                      node_txn_resolve()
 *   a timer is due                                                   timers.h
 *
 * It scans all side rows when it begins to lead a range, and then follows the applied changes (agenda.h). Later scans
 * read only the rows around due keys (spans.h). It has no durable state. Only for unlisted tombstones (txn/row.h)
 * it reads all versioned rows of a range.
 *
 * It leaves a namespace alone while that is restored: a primary or a lease may not have arrived yet.
 * In a paused namespace (pd/paused.h) it starts no timers, and in a still one it only resolves locks. */
#pragma once

struct node;
struct node_txn;
struct node_sweeper;

struct node_sweeper *node_sweeper_new(struct node *n, struct node_txn *txn);
/* Begins nothing more. NULL is allowed, here and in node_sweeper_free(). */
void node_sweeper_stop(struct node_sweeper *s);
void node_sweeper_free(struct node_sweeper *s); /* after its writes and reads have ended */
