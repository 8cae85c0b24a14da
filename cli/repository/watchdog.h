/* The time limit for a repository that hangs. It follows the progress: a slow transfer may take any time. */
#pragma once

#include <stdint.h>
#include <time.h>

/* Returns for how long rclone may make no progress: $FLOTILLA_REPOSITORY_TIMEOUT, or 90 s. */
uint64_t watchdog_limit_ms(void);

struct watchdog {
    timer_t timer;
    int error; /* not 0: there is no timer */
};
struct watchdog watchdog_start(void);
void watchdog_stop(const struct watchdog *w);

/* A call to a network file system that hangs cannot be cancelled. So this ends the process, with a message and
 * CLI_FAILED, if the rest of the block takes four times the limit. */
#define WATCHDOG_FOR_BLOCK()                                                                       \
    const struct watchdog watchdog __attribute__((cleanup(watchdog_stop), unused)) =               \
        watchdog_start()
