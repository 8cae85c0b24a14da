/* Converts between value trees and MessagePack: for the arguments and results of procedures as JSON. */
#pragma once

#include "base/value.h"

/* Appends the tree. Whole numbers become integers. ERR_INVALID_ARGUMENT: a number may be a rounded 64-bit integer;
 * ERR_NOMEM. */
MUST_USE err_t value_msgpack_encode(const struct value *v, struct buf *out, struct err *e);
/* Converts an array. Integers below -2^53 become decimal text, because a tree has no exact kind for them; so do keys
 * that are numbers. Errors as for msgpack_check_list(). The caller frees `ret`. */
MUST_USE err_t value_msgpack_decode(struct bytes array, struct value **ret, struct err *e);
