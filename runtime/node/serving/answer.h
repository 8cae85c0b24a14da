/* Answers a request with a message of protobuf-c. */
#pragma once

#include "serving/calls.h"
#include "decode/message.h"

/* Sends a response with the status OK: the message `Name` with the given fields. */
#define NODE_ANSWER(call, Name, ...)                                                               \
    node_answer(call, ERR_OK, &PB(Name, .status = PB(Status), __VA_ARGS__)->base)

/* Sends the response, whose status is `rc`. */
static inline void node_answer(const struct node_call *c, err_t rc,
                               const ProtobufCMessage *response)
{
    struct buf body = { 0 };
    pb_encode(&body, response);
    node_call_reply(c, rc, &body);
    buf_free(&body);
}
