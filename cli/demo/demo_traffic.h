/* Background load for the demo's prompt: reads and writes of a few thousand keys, until it is stopped.
 *
 *   uniform   every key is used equally often
 *   zipf      the first 32 keys get almost half of the requests. So their region is hot: the cluster splits it, and
 *             spreads the parts over the stores
 *
 * The traffic has its own thread and handle, so that it continues while the prompt waits for input. Several callers
 * (simulated clients) send requests at the same time. Each key is used by only one caller, so that caller knows which
 * version the key must have. */
#pragma once

#include "demo_nodes.h"

struct traffic;

struct traffic *traffic_new(void);
void traffic_free(struct traffic *t); /* also stops the traffic; NULL is allowed */
/* Starts the traffic, or changes its kind. Returns CLI_OK, or prints an error and returns the exit code. */
int traffic_start(struct traffic *t, struct cli *cli, const struct cluster *c, bool zipf);
/* Stops the traffic, and waits for the results of all requests. */
void traffic_stop(struct traffic *t);
/* Prints a line about the traffic since the previous call. */
void traffic_report(struct traffic *t, FILE *out);
