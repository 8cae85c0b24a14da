/* What a process tells whoever has started it: a person or a script, and systemd. */
#pragma once

#include <stdint.h>
#include <stdio.h>

#include "base/err.h"

/* how long a process that ends waits for the reader of its last lines */
enum { NODE_SERVICE_READER_MS = 1000 };

/* Like fprintf(), but does not wait long for a reader. */
PRINTF_LIKE(2, 3) void node_service_print(FILE *to, const char *format, ...);
/* Sends a message, if systemd has started the process (Type=notify). `flags`: as for send(). */
void node_service_notify(const char *message, int flags);
/* Returns the time of WatchdogSec; 0: the process has no watchdog. */
uint64_t node_service_watchdog_us(void);
