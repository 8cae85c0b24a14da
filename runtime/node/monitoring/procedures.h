/* The counts of procedures (procedure/stats.h), as metrics and as values. */
#pragma once

#include "base/value.h"
#include "metrics.h"

void node_procedure_metrics(struct node *n, const struct metrics_sink *sink);
/* Sets `ret` to the result of the request store.procedures. `namespace` empty: of all. */
void node_procedure_describe(struct node *n, struct bytes namespace, struct value *ret);
