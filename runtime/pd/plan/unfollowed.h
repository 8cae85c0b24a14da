/* The namespaces whose hard rules do not place the records of their Idempotency-Keys (lua/lib/rules/records.lua).
 * Nodes get them at the end of the boundaries, as the keys of a namespace that cannot exist:
 *
 *   ff ff ff ff | id      from this id on, the rules of the records are unknown, or again those of their keys */
#pragma once

#include "pd/boundaries.h"

/* Returns true if the records of a namespace may be on a store that its rules forbid. */
bool pd_boundaries_is_unfollowed(const struct pd_boundaries *b, uint32_t ns);
