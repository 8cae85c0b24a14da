/* What regions survive: the worst loss that leaves a majority of their voters, on the stores that they have now.
 *
 *   voters in the zones   a b c   a a b b c   a a b   a b (c is down)
 *   survives              zone    zone        store   nothing          "host" for a a b on three hosts
 *
 * Stores without the label "zone" may all be in one zone. Those of a zone without "host" may all be on one host.
 * The stores of one machine (machines.h) count as one store. */
#pragma once

#include "base/value.h"
#include "pd/policy.h"

/* Each includes those before it. */
enum pd_loss { PD_LOSS_NOTHING, PD_LOSS_STORE, PD_LOSS_HOST, PD_LOSS_ZONE, PD_LOSS_UNKNOWN };

/* Finds out which stores of the view run, and which fail together. The result does not point into the view. */
struct pd_survival *pd_survival_new(const struct pd_view *view);
void pd_survival_free(struct pd_survival *survival);
/* It is unknown before the region's first report. */
enum pd_loss pd_survival_of(const struct pd_survival *survival, const struct pd_region_view *r);
/* Sets the key "survives" of a map to "nothing", "store", "host" or "zone", unless it is unknown. */
void pd_survival_set(struct value *map, enum pd_loss loss);
/* Sets `ret` to a map of two lists: from `keys`[i] up to the next key, all regions survive `losses`[i]. */
void pd_survival_by_key(const struct pd_view *view, struct value *ret);
