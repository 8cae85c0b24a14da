/* Converts between messages of any type and value trees, which scripts see as tables.
 *
 *   field             value                              also accepted
 *   message           map with the names of its fields   an empty list, because Lua cannot tell the two apart
 *   repeated          list
 *   bytes, bool       the same
 *   uint32            number                             u64, decimal text
 *   uint64, fixed64   u64                                whole number up to 2^53, decimal text
 *   sint64            decimal text                                                                              */
#pragma once

#include "base/value.h"
#include "decode/message.h"

/* Makes `ret` a map of all fields, in the order of their numbers. Only absent submessages and members of a oneof are
 * left out. */
void bridge_to_value(const ProtobufCMessage *m, struct value *ret);
/* Appends the encoded message with the fields in `map`. Keys that name no field are ignored. ERR_INVALID_ARGUMENT: a
 * value does not fit its field, which `e` names; `out` then has a part of the message. */
MUST_USE err_t bridge_encode(const ProtobufCMessageDescriptor *type, const struct value *map,
                             struct buf *out, struct err *e);
