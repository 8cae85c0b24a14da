/* Sends requests for which client.h has no function: those of backups and restores. Only the program `flotilla` uses
 * this header, which is not installed. */
#pragma once

#include "flotilla/client.h"

/* Called once with the result, from flotilla_process() or flotilla_close(). `body` is the response message; empty:
 * there was no response. `message` is the text of the error, unless the code is FLOTILLA_OK. Both are valid until this
 * callback returns. */
typedef void flotilla_answered(void *user, int code, const char *message,
                               struct flotilla_bytes body);

/* Sends a request that any server can answer. The library repeats it until it is answered, or `timeout_ms` have passed
 * (0: the timeout of the handle). So the request must be idempotent. If the function returns an error, `done`
 * is not called. */
int flotilla_call(struct flotilla *db, uint16_t method, struct flotilla_bytes body,
                  uint32_t timeout_ms, flotilla_answered *done, void *user,
                  struct flotilla_error *error);
