/* Routes without the PD leader. Its responses name the leaders of regions, and a node forgets them when it restarts. So
 * while none arrive, the node asks every store which regions that store leads.
 *
 *   no response for a while --> LedRegions to each store, twice a second --> a list for each store
 *   a response              --> the lists are dropped
 *
 * A store sends its list again only if that has changed. Lists may be out of date, like all routes, and several stores
 * may claim one key. The claim with the newest range counts, and then the one with the latest term. */
#pragma once

#include "pd/report.h"

struct node;
struct node_survey;

struct node_survey *node_survey_new(struct node *n);
void node_survey_stop(struct node_survey *s); /* NULL is allowed, in all functions */
void node_survey_free(struct node_survey *s);

/* Find the region of an encoded key, or one with keys of a namespace and a leader in reach. They set
 * `ret->region.leader_store`. Its keys are valid until the next turn. False: there is no such claim. */
bool node_survey_find(const struct node_survey *s, struct bytes key, struct pd_report *ret);
bool node_survey_find_in(const struct node_survey *s, uint32_t ns, struct pd_report *ret);
