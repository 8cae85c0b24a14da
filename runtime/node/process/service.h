/* What a process tells whoever has started it: a person or a script, and systemd. */
#pragma once

#include <stdint.h>
#include <stdio.h>

#include "base/err.h"

/* how long a process that ends waits for the reader of its last lines */
enum { NODE_SERVICE_READER_MS = 1000 };

/* Like fprintf(), but does not wait long for a reader. */
PRINTF_LIKE(2, 3) void node_service_print(FILE *to, const char *format, ...);
/* Prints why the process ends, unless the message is empty. Adds advice if files of another user may be the cause. */
void node_service_print_failure(const struct err *e, const char *data_dir);
/* Sends a message, if systemd has started the process (Type=notify). `flags`: as for send(). */
void node_service_notify(const char *message, int flags);
/* Returns the time of WatchdogSec; 0: the process has no watchdog. */
uint64_t node_service_watchdog_us(void);
/* Raises the soft limit of open files to the hard limit, or to ENOUGH if that is less. Returns the new limit; 0: not
 * known. */
uint64_t node_service_raise_descriptor_limit(void);
