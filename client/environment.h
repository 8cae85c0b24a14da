/* The options for TLS that a handle takes from the environment, as the command line does. */
#pragma once

#include <limits.h>

#include "flotilla/client.h"

/* The paths to which completed options point. */
struct client_environment {
    char ca[PATH_MAX], cert[PATH_MAX], key[PATH_MAX], crl[PATH_MAX];
};

/* Completes options without `ca_file` from $FLOTILLA_CERTS. An empty `ca_file` prevents that, and becomes NULL.
 * INVALID_ARGUMENT: the path is too long. */
int client_environment_complete(struct flotilla_options *options, struct client_environment *paths,
                                struct flotilla_error *error);
