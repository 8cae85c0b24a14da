/* What cluster.join means with init.if_safe: it lists the stores, and the first of them founds the cluster. */
#pragma once

#include "config/config.h"

/* Sets `ret` to address number `n` of cluster.join, from 0. False: there are fewer. */
bool config_founding_address(const struct config *config, unsigned n, char ret[CONFIG_ADDRESS_MAX]);
/* Returns the address by which cluster.join would name this node. */
const char *config_founding_name(const struct config *config);
/* Returns true if this node founds a cluster on an empty directory without asking anybody: it has init.if_safe, and
 * cluster.join names no other node. */
bool config_founding_is_alone(const struct config *config);
/* ERR_PERMISSION_DENIED if the node is alone: its cluster must have no other node. */
MUST_USE err_t config_founding_allows_others(const struct config *config, struct err *e);
/* Checks the rules for init.if_safe, init.ca_dir and init.token_file, like config_check(). */
MUST_USE err_t config_founding_check(const struct config *config, struct err *e);
