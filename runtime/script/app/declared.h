/* Asks an app that is not in force what its file tables.lua declares. */
#pragma once

#include "script/app.h"

/* Loads an app with these `files` (a list of { name, text }), and sets `ret` to the first result of a built-in
 * `procedure` that needs no keys. An app without tables leaves `ret` as it is. Blocks. */
MUST_USE err_t script_app_declared(const struct value *files,
                                   const struct script_app_limits *limits, const char *procedure,
                                   struct value *ret, struct err *e);
