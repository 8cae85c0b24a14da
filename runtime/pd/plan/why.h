/* What the checks of the placement driver say about each place to which a region could go. Nothing is changed.
 *
 *   the store has   the change that is checked
 *   a voter         it becomes the leader
 *   a learner       it gets a voter, from each store that has one
 *   nothing         the same; also a learner, if the region's rules ask for learners */
#pragma once

#include "base/value.h"
#include "pd/policy.h"

struct pd;

/* Sets `ret` to a map with `rules`, `notes` and `changes`, as in the result of the request region.why
 * (runtime/script/README.md). Only on the PD leader. `view` has no gateways. */
void pd_why(const struct pd *pd, const struct pd_view *view, const struct pd_region_view *region,
            struct value *ret);
