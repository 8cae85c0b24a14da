/* The owner of a request in pools (base/pool.h). */
#pragma once

#include "base/buf.h"

/* Returns the namespace that the body names first. The body need not be valid. Returns 0 for the cluster's own
 * requests, and for steps that store no value, such as those that end locks. */
uint32_t net_request_owner(uint16_t method, struct bytes body);
