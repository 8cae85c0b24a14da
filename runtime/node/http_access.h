/* Who may do what over HTTP. */
#pragma once

#include <stdbool.h>

#include "base/err.h"

struct node;

/* Checks whether an HTTP client may use assertions. HTTP clients have no certificates. So a client on another machine
 * may use assertions only if allow_remote is set and there are no users. */
err_t node_access_check_http(const struct node *n, bool is_local, struct err *e);
