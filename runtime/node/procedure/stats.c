#include "stats.h"

#include "base/must.h"
#include "node_int.h"

struct procedure_stats {
    struct node *node;
};

struct procedure_stats *procedure_stats_new(struct node *n)
{
    struct procedure_stats *stats = must_malloc(sizeof *stats);
    *stats = (struct procedure_stats){ .node = n };
    return stats;
}

void procedure_stats_free(struct procedure_stats *stats)
{
    free(stats);
}

void procedure_stats_add(struct procedure_stats *stats, const struct procedure_report *report)
{
    if (report->failures > 0)
        logger_warn(stats->node->log, "the procedure of a timer has failed: it will be tried again",
                    logger_u64("namespace", report->ns), logger_u64("failures", report->failures));
}
