/* Serves the web page of a node: the files of page/, and the data that they show, as JSON under /api/
 * (docs/reference/monitoring.md).
 *
 *   loop --web_put()--> the newest values (under a lock) --> HTTP thread: web_answer()
 *
 * The loop only hands over values. The HTTP thread does all that takes long if there are many regions: it decodes,
 * sorts and filters them, and writes JSON. */
#pragma once

#include "base/value.h"
#include "env/env.h"

struct web;

enum web_part {
    WEB_CLUSTER, /* from the PD leader (cluster_overview.c) */
    WEB_NODE,    /* about this node (overview.c) */
    WEB_HEAT,    /* load by key and time (heat.c) */
    WEB_PARTS
};

MUST_USE err_t web_new(struct env *env, struct web **ret, struct err *e);
void web_free(struct web *web); /* NULL is allowed */
/* Replaces the value of one part. Takes ownership of `value`. Any thread. */
void web_put(struct web *web, enum web_part part, struct value *value);

/* The following functions are for the HTTP thread. */

/* Returns true if `path` begins with /api/, so that the response is JSON. */
bool web_is_api(const char *path);
/* Returns true if the loop should hand over new values before web_answer() is called for `path`. */
bool web_is_outdated(struct web *web, const char *path);
struct web_response {
    unsigned code; /* HTTP status */
    const char *type;
    struct bytes body; /* static text: a file of page/, or an error */
    struct buf json;   /* the response for a path under /api/; the caller frees it */
};
/* Answers a request for the web page or for a path under /api/, and 404 for all other paths. (http.c itself handles
 * /metrics, /healthz, /readyz and /assertions.) `arguments`: a map of the URL's query parameters, as texts. A parameter
 * that occurs twice has the value nil. `user`: who asks; empty: one who has all rights. */
struct web_response web_answer(struct web *web, const char *path, const struct value *arguments,
                               struct bytes user);

/* Returns true if a request with this `Host` header may read cluster data. `host` NULL: the request has no such header.
 *
 * The owner of another web site can make its host name resolve to the address of this machine. The browser then takes
 * this node for that site, and lets its pages read the answers (DNS rebinding). So the header must have a name that no
 * stranger controls: an IP address, "localhost", or a name from the config of this node. `own`: the addresses in the
 * config, such as "db1:7780"; NULL ends the list. `patterns`: http.host_names (base/name_list.h). */
bool web_is_own_host(const char *host, const char *const *own, const char *patterns);

/* What a browser says about the page that has made a request. NULL: the header is missing. */
struct web_origin {
    const char *site, *mode, *origin; /* the headers Sec-Fetch-Site, Sec-Fetch-Mode and Origin */
    bool post;                        /* the method is POST */
};
/* Returns true if a page of another site has made the request, unless the user has only followed a link. */
bool web_is_from_other_site(const struct web_origin *request);
