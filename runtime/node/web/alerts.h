/* The facts about regions from which lua/lib/alerts.lua makes alerts. */
#pragma once

#include "base/value.h"
#include "pd/policy.h"

/* Sets `ret` to a map. `no_leader`, `differs`, `degraded`, `stuck` (they cannot leave a store that is being drained)
 * and `gaps` (they do not begin where the one before them ends) each have the `count` of such regions, and the first
 * `ids`. `lacks_last_keys`: the last region has an end. Gaps beside a starting region do not count.
 * `configured`: as pd_default_replicas(). */
void web_alerts_of_regions(const struct pd_view *view, unsigned configured, struct value *ret);
