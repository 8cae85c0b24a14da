/* The texts of the catalog's errors. Each error has a code in base/err.h. Its text never changes, because people and
 * scripts search for it. */
#pragma once

#include "base/err.h"

/* Returns the text of an error, such as "catalog version mismatch"; "" for other codes. Do not free it. */
const char *catalog_error_text(err_t rc);
/* Sets the message of `e` to "<text of rc>: <details>", and returns `rc`. `e` may be NULL. */
err_t catalog_error(struct err *e, err_t rc, const char *fmt, ...) PRINTF_LIKE(3, 4);
