/* JSON that a user has written as the arguments of a call. */
#pragma once

#include "base/value.h"

/* Like value_from_json_limited(), but an integer beyond 64 bits is ERR_INVALID_ARGUMENT, because a double could make
 * two ids equal. A number with a point or an exponent is still a double. */
MUST_USE err_t value_json_read_exact(struct bytes text, size_t keys_max, struct value **ret,
                                     struct err *e);
