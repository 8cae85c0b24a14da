/* Admin verbs that only read, over HTTP. They run with the rights of the caller.
 *
 *   GET /api/verbs/region.why?id=7 --> AdminRequest { "region.why", {"id":"7"} } --> the JSON of its result */
#pragma once

#include "base/value.h"

/* Returns the verb that a path names; NULL: it names none that HTTP may run. */
const char *http_verbs_find(const char *path);
/* Appends the AdminRequest to `out`. False: an argument is repeated. */
MUST_USE bool http_verbs_make_request(const char *verb, const struct value *arguments,
                                      struct buf *out);
/* Converts an AdminResponse to JSON, and returns the HTTP status. */
unsigned http_verbs_answer(struct bytes response, struct buf *out);
