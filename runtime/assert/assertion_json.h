/* Assertions as JSON objects: for people, and in HTTP requests and responses.
 *
 *     {"id": "01ab...", "subject": "sensor:7", "predicate": "temperature", "object": "21.5",
 *      "author": "<64 hexadecimal digits>", "valid_from_ms": 1767225600000,
 *      "supersedes": ["01cd..."], "payload": "...", "signature": "<128 hexadecimal digits>"}
 *
 * Required members are subject, predicate, object, author and signature. If there is an id, it must be that of the
 * content. A cluster adds the members stamp, shard and duplicate to its responses. They are ignored, so that an
 * assertion from a response can be verified or submitted unchanged. Unknown and repeated members are refused. A payload
 * that is not UTF-8 is written as {"base64": "..."}. */
#pragma once

#include "assert/assertion.h"
#include "base/value.h"

/* Appends the record that the JSON object describes. Does not check the author's key and the signature:
 * assertion_verify() does. On a fault `ret` is unchanged, and `e` (NULL is allowed) has the details. */
enum assertion_fault assertion_json_read(const struct value *object, struct buf *ret,
                                         struct err *e);
/* Parses JSON text into `*ret`, which the caller frees. The caller must check that the value is one object or a list of
 * objects. */
enum assertion_fault assertion_json_parse(struct bytes text, struct value **ret, struct err *e);
/* Adds the members of a decoded assertion to a map. */
void assertion_json_write(const struct assertion *a, struct value *map);
