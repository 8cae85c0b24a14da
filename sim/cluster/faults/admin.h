/* A simulated administrator: drains and undrains stores, and checks what the PD leaders report about them.
 *
 *   known ── request to the PD leader ──> pending ── saved ─────────────────────────────────────────> known
 *                                            └────── no result ──> unknown ── a PD leader reports ──> known
 *
 * A known state changes only by a request: every PD leader of a later term must report it. So a saved request is not
 * lost, and a request without a result does not take effect after a PD leader has reported that it did not.
 *
 * Each request also sets or unsets a flag of the store. Both are in one row, so every report has both or neither. */
#pragma once

#include "sim_cluster/cluster.h"

struct admin;
struct admin *admin_new(struct sim_cluster *c);
void admin_free(struct admin *a); /* call after the cluster is freed; NULL is allowed */
/* Sets whether the store of a node should be draining. admin_step() sends the request, and repeats it if needed. */
void admin_set_draining(struct admin *a, unsigned node, bool draining);
/* Checks the PD leader's report, and sends a request that is due. Call it every few milliseconds of virtual time. It
 * does nothing before the first admin_set_draining(). */
void admin_step(struct admin *a);
/* Returns true if all stores are known to have the states that were set. */
bool admin_is_done(const struct admin *a);
/* Returns how many requests the PD leaders have accepted. */
uint64_t admin_requests(const struct admin *a);
/* Returns the first error found so far, or NULL. The text is valid as long as `a`. */
const char *admin_error(const struct admin *a);
