/* The load of `flotilla demo`, and the check of its writes. Its 64 callers work like clients: some write new keys,
 * the others increase counters with compare-and-swap. The counters show writes that were lost or done twice.
 *
 * An acknowledged write must be found later. A write without a response may be found or not. */
#pragma once

#include "cli.h"

enum {
    LOAD_CALLERS = 64, /* each has one operation at a time */
    LOAD_COUNTERS = 8, /* the first callers increase counters; the others write new keys */
    LOAD_VALUE = 128,  /* bytes of a value */
};

/* A versioned key that only one caller writes. So the caller knows which version the key must have. */
struct load_counter {
    uint64_t version; /* the key's version after the last write that is known to be applied */
    bool in_doubt;    /* a later write's result is unknown: the version may be one higher */
};
/* Checks the version that a read has returned, and stores it in `c`. False: a write was lost or done twice. */
bool load_counter_check_read(struct load_counter *c, uint64_t version);
/* Checks the result of a write, and stores the new version in `c`. False: a write was lost or done twice. */
bool load_counter_check_increase(struct load_counter *c, const struct flotilla_result *r);
/* Returns the monotonic clock in ns. */
uint64_t load_now_ns(void);

struct load;
struct load_caller {
    struct load *load;
    unsigned number;             /* its index in load.callers */
    uint64_t key;                /* number of the key that it writes or verifies */
    struct load_counter counter; /* the counter's key stores its own version as its value */
};

struct load {
    struct flotilla *db;
    volatile sig_atomic_t *interrupted;
    struct load_caller callers[LOAD_CALLERS];
    uint8_t *acknowledged;   /* one bit for each key: its write was acknowledged */
    uint64_t next_key;       /* number of the next new key; no key is written twice */
    uint64_t next_to_verify; /* number of the first key that load_verify() has not read yet */
    bool running;            /* callers begin new operations */
    uint64_t ack_count, undetermined, refused; /* how many writes had this result */
    /* time of the last acknowledgement; longest gap between acknowledgements since load_run() last printed a line */
    uint64_t last_ack_ns, longest_pause_ns;
    /* what load_verify() has found; `wrong` also counts writes with a wrong result */
    uint64_t verified, missing, wrong;
};

/* Initialises the load. `db` and `interrupted` are borrowed. */
void load_open(struct load *l, struct flotilla *db, volatile sig_atomic_t *interrupted);
void load_close(struct load *l);
/* Begins LOAD_CALLERS operations; each is followed by another until load_end(). Operations make
 * progress only during load_run() and load_sleep(), so the program must use these functions whenever it waits. A plain
 * sleep would stall the load, which would look like a pause of the cluster. */
void load_begin(struct load *l);
/* Waits `seconds` while the load runs, and prints a line every second. False: interrupted by
 * Ctrl-C. */
bool load_run(struct load *l, unsigned seconds, FILE *out);
/* Waits `ms` milliseconds while the load runs. `load` points to a struct load. It is a void pointer so that the
 * function can be the callback cluster.sleep_ms. */
void load_sleep(void *load, unsigned ms);
/* Ends the load: waits for the results of all running operations. */
void load_end(struct load *l);
/* Reads all counters, and every other key whose write was acknowledged since the last call. Counts missing and wrong
 * ones. False: interrupted by Ctrl-C. */
bool load_verify(struct load *l);
