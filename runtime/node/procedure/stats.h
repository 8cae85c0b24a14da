/* What operators see of calls: counters for each procedure, slow calls, and lines in the log. */
#pragma once

#include "calls.h"

struct node;
struct procedure_stats;

/* A call that has ended with a result of its procedure. All is borrowed. */
struct procedure_report {
    uint32_t ns;
    struct bytes procedure; /* as the caller has named it */
    bool is_known;          /* the app has it */
    err_t rc;
    struct bytes message;  /* of an error */
    struct bytes log;      /* as in struct script_app_call, of its last run */
    uint64_t total_ns;     /* from its arrival, without the time in tx:wait() */
    uint64_t run_ns;       /* on workers */
    uint64_t instructions; /* of its longest run */
    uint32_t runs;         /* more than one: it was woken, met a lock, or fetched rows */
    bool is_over_regions;
    const struct node_call *request; /* NULL: a timer has made it */
    struct bytes home;
    uint32_t failures; /* of a timer, with this one */
};

struct procedure_stats *procedure_stats_new(struct node *n);
void procedure_stats_free(struct procedure_stats *stats); /* NULL is allowed */
void procedure_stats_add(struct procedure_stats *stats, const struct procedure_report *report);
