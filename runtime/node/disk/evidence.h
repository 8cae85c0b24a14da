/* An inquiry: a store that cannot read its files asks whether it may give them up (storage/damage.h).
 *
 *   its replicas --IntactReplicas--> each other store in turn --> all are intact elsewhere: it orders its own salvage
 *
 * 1. A replica counts as evidence if it has no hole, and can catch up from the log of the store that asks.
 * 2. A store that has met an error confirms nothing. So if the error strikes all stores, the last one keeps its files.
 * 3. Silence is no evidence, and neither is the refusal of a release that does not know the method.
 * 4. Nobody can confirm a region without another voter. A store that has one gives up no data file. If its engine does
 *    not open at all, it sets that aside, and heals the other regions (storage/waiting.h).
 *
 * An inquiry has its own connections, because it must also work for a node that does not open. */
#pragma once

#include "node/node.h"

struct node_inquiry;

/* For the owner of a node that has failed in doubt, or that node_open() has refused with ERR_UNAVAILABLE. Waits a
 * second, and asks. Then `done` is called, with or without evidence, and the owner tries node_open() again. The
 * options must outlive the inquiry. */
struct node_inquiry *node_inquiry_begin(const struct node_options *options,
                                        void (*done)(void *user), void *user);
/* Also cancels a running one. NULL is allowed. */
void node_inquiry_free(struct node_inquiry *q);

/* Lets a node answer inquiries, and make its own while its store is in doubt. */
struct node_evidence *node_evidence_new(struct node *n);
void node_evidence_tick(struct node_evidence *v); /* once a second */
void node_evidence_free(struct node_evidence *v); /* NULL is allowed */
