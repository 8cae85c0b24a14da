/* A client can give a request a trace id. With this id the request can be found in the logs of all nodes that handle
 * it, and in other systems. Trace ids are those of the W3C trace context (https://www.w3.org/TR/trace-context/):
 * 16 bytes, not all of them 0.
 *
 *   | frame header | body | trace id | */
#pragma once

#include "base/buf.h"

enum { NET_TRACE_BYTES = 16, NET_TRACE_TEXT = 2 * NET_TRACE_BYTES + 1 };

/* Reads the trace id from the value of an HTTP header `traceparent`: "00-TRACE-PARENT-FLAGS", with 32, 16 and 2
 * lower-case hexadecimal digits. Returns false, and leaves `ret` unchanged, if the value is malformed, or if TRACE or
 * PARENT is 0. */
bool net_trace_read(const char *traceparent, uint8_t ret[NET_TRACE_BYTES]);
/* Returns true if there is no trace id: `trace` is empty, or all its bytes are 0. */
bool net_trace_is_empty(struct bytes trace);
/* Sets `ret` to the trace id as 32 hexadecimal digits, or to "" if there is none. */
void net_trace_print(struct bytes trace, char ret[NET_TRACE_TEXT]);
/* The reverse: returns the trace id, in `room`. Empty: `text` is none. */
struct bytes net_trace_parse(struct bytes text, uint8_t room[NET_TRACE_BYTES]);
