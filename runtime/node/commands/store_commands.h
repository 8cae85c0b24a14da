/* Commands that run on the store that their argument `id` names. On any other node they end with ERR_NOT_LEADER, so
 * that cluster.c forwards them to that store. */
#pragma once

#include "cluster.h"

/* store.compact: begins a full compaction (storage/rows.h), and answers like store.compaction. */
void node_store_compact(struct node *n, const struct value *arguments,
                        struct node_cluster_request *request);
/* store.compaction: the size of the store's database, and whether its last full compaction has ended. */
void node_store_compaction(struct node *n, const struct value *arguments,
                           struct node_cluster_request *request);
/* store.confirm_drop { namespace_id }: ERR_SERVER_IS_BUSY until the store has saved the drop (drop/drop.h). */
void node_store_confirm_drop(struct node *n, const struct value *arguments,
                             struct node_cluster_request *request);
