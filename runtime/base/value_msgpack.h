/* Converts between value trees and MessagePack: for the arguments and results of procedures as JSON. */
#pragma once

#include "base/value.h"

/* Appends the tree. Whole numbers become integers. ERR_INVALID_ARGUMENT: a number may be a rounded 64-bit integer;
 * ERR_NOMEM. */
MUST_USE err_t value_msgpack_encode(const struct value *v, struct buf *out, struct err *e);
/* Converts an array. Integers below -2^53 become decimal text, because a tree has no exact kind for them; so do keys
 * that are numbers. Errors as for msgpack_check_list(). The caller frees `ret`. */
MUST_USE err_t value_msgpack_decode(struct bytes array, struct value **ret, struct err *e);

/* True for bytes that people should see as JSON: exactly one map that begins with a name, such as the row of a table.
 * Text is never a row, nor is a map with thousands of values, whose tree would be large. */
bool value_msgpack_is_row(struct bytes in);
/* If `in` is exactly one map, appends it as JSON on one line. After false, `out` may have a part of it. */
MUST_USE bool value_msgpack_map_to_json(struct bytes in, struct buf *out);
