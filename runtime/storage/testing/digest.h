/* For tests: compares whole stores. */
#pragma once

#include "storage/store.h"

/* Computes a digest of rows and apply states. It is equal on stores that have replicas of the same regions and have
 * applied the same entries. Call it while nothing is applied; otherwise it mixes several states. Reads all data. */
MUST_USE err_t storage_digest(struct storage *store, struct digest *ret, struct err *e);
