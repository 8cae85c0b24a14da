/* The load of calls: one closed loop for Flotilla (callgen_flotilla.c) and for its peers (callgen_peers.c), so
 * that all pay the same for their client. */
#pragma once

#include <poll.h>
#include <stdint.h>

enum { CALLGEN_CALLERS_MAX = 1024, CALLGEN_CONNECTIONS_MAX = 64 };

struct callgen_options {
    const char *load, *endpoint, *namespace;
    unsigned callers, connections; /* caller i uses connection i % connections */
};

struct callgen;
/* The functions end the program if something fails. */
struct callgen_system {
    void *(*open)(struct callgen *g, const struct callgen_options *options);
    void (*start)(void *self, unsigned caller);
    /* Receives, calls callgen_done(), and sends. `p` has the events of the last poll(), and gets the next ones. Returns
     * the timeout of that in ms; -1: none. */
    int (*process)(void *self, unsigned connection, struct pollfd *p);
    /* Checks the data after so many calls. */
    void (*close)(void *self, uint64_t calls);
};
extern const struct callgen_system callgen_flotilla, callgen_peers;

void callgen_done(struct callgen *g, unsigned caller); /* may start the caller's next call */
[[noreturn]] void callgen_fail(const char *format, ...) __attribute__((format(printf, 1, 2)));
