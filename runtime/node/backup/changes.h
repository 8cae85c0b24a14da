/* Gives `flotilla backup follow` all changes between two stamps (docs/internals/changes.md).
 *
 *   client --ChangesPlan--> any node --ChangesSurvey--> all stores: for which keys do they have all these changes?
 *          <--parts-------- it chooses one store for each key
 *          --ChangesRead--> the changes of a part, page by page, from its store (storage/changes.h)
 *
 * Every replica applies the same rows, so any of them will do, and none has to lead or wake up. No request leaves any
 * state behind, except that the stores keep their changes for another hour. */
#pragma once

#include "serving/calls.h"

struct node_backups;

void changes_handle_plan(void *user, const struct node_call *call);   /* changes_plan.c */
void changes_handle_survey(void *user, const struct node_call *call); /* changes_store.c */
void changes_handle_read(void *user, const struct node_call *call);

/* Appends this store's ChangesSurveyResponse to `ret`. */
void changes_survey(struct node_backups *b, uint64_t from, uint64_t to, struct buf *ret);
/* Ends all plans with an error, because the node stops. */
void changes_plan_stop(struct node_backups *b);
