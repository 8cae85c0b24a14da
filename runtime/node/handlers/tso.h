/* Answers GetTso requests with timestamps from the oracle (pd/tso.h). The messages with their field numbers:
 * GetTsoRequest { count 1 }, GetTsoResponse { status 1, first 2, count 3 }. */
#pragma once

#include "serving/calls.h"
#include "pd/tso.h"

struct node_tso;

struct node_tso *node_tso_new(struct node_calls *calls, struct pd_tso *oracle);
void node_tso_free(struct node_tso *t); /* NULL is allowed */
