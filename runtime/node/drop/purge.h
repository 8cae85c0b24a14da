/* Deletes the rows of dropped namespaces. Each store does so in the regions that it leads, through their logs.
 *
 *   namespaces    [ 2 dropped ][ 3 ][ 4 dropped ][ 5 dropped ][ 6 ]
 *   led regions        [ ........... ]        [ ........ ]
 *   to purge           [ .... ]     [ ]       [ ........ ]
 *
 * A round goes through these ranges: it finds the next row in a lane, proposes a COMMAND_CLEAR of its namespace, and
 * repeats. It keeps no durable state. Rounds go on for ever, so they also find the rows that a failure has left, and
 * rows that arrive late, such as the pending writes of a store that was cut off. With hard rules, the regions' gate
 * refuses those (cluster/write_stop.c).
 *
 * A damaged file can bring cleared rows back on one replica alone. So followers look too, and tell their leader. */
#pragma once

#include "dispatcher/dispatcher.h"

struct node_purge;
struct node_eventual;

struct node_purge *node_purge_new(struct node *n, struct node_eventual *eventual);
/* Call it before the regions stop, and node_purge_free() after that. Both allow NULL. */
void node_purge_stop(struct node_purge *p);
void node_purge_free(struct node_purge *p);

/* Returns false while a region that this store leads may have rows or recorded results of dropped namespaces. It then
 * purges the region at once, so ask again soon. Rows that cannot be read count as gone. `p` may be NULL. */
bool node_purge_confirm(struct node_purge *p, uint64_t region);

/* The command namespace.purge { region, id }: clears a dropped namespace soon, even if the leader has no rows. */
MUST_USE err_t node_purge_for_follower(struct node_purge *p, const struct value *arguments,
                                       struct node_cluster_request *request);
