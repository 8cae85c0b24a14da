/* What operators see of calls: counters for each procedure, slow calls, and lines in the log. */
#pragma once

#include "serving/calls.h"

struct node;
struct node_apps;
struct pd_failing_timers;
struct procedure_stats;

/* A call that has ended with a result of its procedure. All is borrowed. */
struct procedure_report {
    uint32_t ns;
    struct bytes procedure; /* as the caller has named it */
    bool is_known;          /* the app has it */
    err_t rc;
    struct bytes message;  /* of an error */
    struct bytes log;      /* as in struct script_app_call, of its last run */
    struct bytes quoted;   /* the same. These parts of `message` are only for the caller */
    uint64_t total_ns;     /* from its arrival, without the time in tx:wait() */
    uint64_t run_ns;       /* on workers */
    uint64_t instructions; /* of its longest run */
    uint32_t runs;         /* more than one: it was woken, met a lock, or fetched rows */
    bool is_over_regions;
    const struct node_call *request; /* NULL: a timer has made it */
    struct bytes home, user;
    uint32_t failures; /* of a timer, with this one */
    uint64_t retry_ms; /* after which that timer runs again */
};

enum {
    PROCEDURE_COUNTS_MAX = 500,
    PROCEDURE_IDLE_TICKS = 24 * 3600, /* after which the counts of a procedure are forgotten */
    PROCEDURE_ERROR_SIZE = 256,
    PROCEDURE_FAILING_MAX = 100, /* timers that are known to fail */
};

/* The calls of one procedure on this node. Names that the app does not have share the counts with an empty name. If
 * there are too many procedures, further ones share those of namespace 0. */
struct procedure_counts {
    uint32_t ns;
    struct bytes name;
    uint64_t outcomes[NODE_CODES];
    struct histogram total_us;
    uint64_t run_ns, runs, over_regions, instructions;
    uint64_t instructions_max; /* of one run, under `revision` */
    uint64_t revision;         /* of the app at the last tick; 0: there was none */
    uint32_t waiters, failing_timers, idle_ticks;
    uint64_t error_at_ms; /* wall clock of its last failure; 0: none */
    char error[PROCEDURE_ERROR_SIZE];
    uint8_t key[]; /* `ns` and `name` */
};

struct procedure_stats *procedure_stats_new(struct node *n);
void procedure_stats_free(struct procedure_stats *stats); /* NULL is allowed */
void procedure_stats_add(struct procedure_stats *stats, const struct procedure_report *report);
/* Returns the counts of a procedure that the app has. They stay in memory while their `waiters` is not 0. */
struct procedure_counts *procedure_stats_find(struct procedure_stats *stats, uint32_t ns,
                                              struct bytes name);
/* Returns all counts, the oldest first; valid until the next turn. */
struct procedure_counts *const *procedure_stats_all(const struct procedure_stats *stats,
                                                    size_t *count);
/* Call it once a second: it forgets what is idle, or belongs to a dropped namespace. */
void procedure_stats_tick(struct procedure_stats *stats, struct node_apps *apps);
void procedure_stats_failing_timers(const struct procedure_stats *stats,
                                    struct pd_failing_timers *ret);
/* Returns the time for which a call that has run counts. */
uint64_t procedure_run_ns(const struct procedure_report *r);
