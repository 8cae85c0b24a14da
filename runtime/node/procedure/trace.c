/* The trace of a call: that of its last run, with what only the node knows. lua/lib/trace.lua describes the fields.
 *
 *   on a worker   each run adds an attempt, and replaces `run` and `spans`
 *   on the loop   the response adds the regions of these spans */
#include "call.h"

#include "base/codec.h"
#include "base/must.h"
#include "base/value_msgpack.h"
#include "cluster/routes.h"

enum { ATTEMPTS_MAX = 20, REGIONS_MAX = 100 }; /* that are listed */

struct procedure_trace {
    struct value run, attempts;
    struct buf spans; /* all that the run has used: a kind, a key, and the end of a range */
    bool has_conflict;
};
enum span_kind { READS_KEY, READS_RANGE, READS_TO_END, WRITES_KEY };

struct procedure_trace *procedure_trace_new(void)
{
    struct procedure_trace *t = must_malloc(sizeof *t);
    *t = (struct procedure_trace){ .run.kind = VALUE_MAP, .attempts.kind = VALUE_LIST };
    return t;
}

void procedure_trace_free(struct procedure_trace *t)
{
    if (t == NULL)
        return;
    value_put_nil(&t->run);
    value_put_nil(&t->attempts);
    buf_free(&t->spans);
    free(t);
}

/* ---- Attempts ---- */

void procedure_trace_conflict(struct procedure_call *c)
{
    if (c->trace != NULL)
        c->trace->has_conflict = true;
}

/* Only now that the call runs again is the outcome of the run before complete. */
static const char *why_again(const struct procedure_call *c)
{
    switch (c->last.kind) {
    case PROCEDURE_ALONE:
        return "regions";
    case PROCEDURE_LARGE:
        return "large";
    case PROCEDURE_SNAPSHOT:
        return "snapshot";
    case PROCEDURE_LOCKED:
        return "locked";
    case PROCEDURE_RESERVED:
        return "reserved";
    case PROCEDURE_WRONG_HOME:
        return "home";
    default:
        return c->trace->has_conflict         ? "conflict"
               : c->last.rc == ERR_CALL_WAITS ? "waits"
                                              : "other";
    }
}

void procedure_trace_begin_run(struct procedure_call *c)
{
    struct procedure_trace *t = c->trace;
    if (c->report.runs > 0 && c->report.runs <= ATTEMPTS_MAX) {
        struct value *before = &t->attempts.items[c->report.runs - 1];
        value_set_text(before, "again", why_again(c));
        if (c->last.kind == PROCEDURE_LOCKED)
            value_put_bytes(value_set(before, "key"), buf_bytes(&c->last.locked_key));
    }
    t->has_conflict = false;
    value_put_map(&t->run);
    buf_clear(&t->spans);
}

static double ms_of(uint64_t ns)
{
    uint64_t us = ns / 1000;
    return (double)us / 1000;
}

void procedure_trace_end_run(struct procedure_call *c, uint64_t began, uint64_t ended)
{
    if (c->trace->attempts.count == ATTEMPTS_MAX)
        return;
    struct value *attempt = value_add_map(&c->trace->attempts);
    value_set_number(attempt, "at_ms", ms_of(began - c->request.began));
    value_set_number(attempt, "ms", ms_of(ended - began));
    value_set_bool(attempt, "is_alone", c->alone != NULL);
}

/* ---- A run ---- */

static void add_span(struct buf *spans, enum span_kind kind, struct bytes key, struct bytes end)
{
    must_append(spans, bytes_from(&(uint8_t){ (uint8_t)kind }, 1));
    txn_put_key(spans, key.len > 0 ? key : PROCEDURE_FIRST_HOME);
    if (kind == READS_RANGE)
        txn_put_key(spans, end);
}

err_t procedure_trace_run(struct procedure_call *c, struct script_app *app,
                          struct script_app_call *call)
{
    struct procedure_trace *t = c->trace;
    err_t rc = script_app_trace(app, call, &t->run);
    uint32_t count;
    const struct txn_span *reads = txn_draft_reads(call->draft, &count);
    for (const struct txn_span *s = reads; count > 0; count--, s++)
        add_span(&t->spans,
                 s->is_key        ? READS_KEY
                 : s->end.len > 0 ? READS_RANGE
                                  : READS_TO_END,
                 s->start, s->end);
    const struct txn_op *writes = txn_draft_ops(call->draft, &count);
    for (uint32_t i = 0; i < count; i++)
        add_span(&t->spans, WRITES_KEY, writes[i].key, BYTES(""));
    return rc;
}

/* ---- The response ---- */

static void count_in(struct value *regions, const struct kv_route *route, const char *what)
{
    size_t i = 0;
    while (i < regions->count && value_get_u64(&regions->items[i], "id", 0) != route->region_id)
        i++;
    if (i == REGIONS_MAX)
        return;
    if (i == regions->count) {
        value_put_map(value_add(regions));
        value_set_u64(&regions->items[i], "id", route->region_id);
        value_set_u64(&regions->items[i], "leader", route->leader_store);
    }
    value_set_bool(&regions->items[i], what, true);
}

static void put_regions(const struct procedure_call *c, struct value *regions)
{
    struct bytes spans = buf_bytes(&c->trace->spans), key, end = BYTES("");
    struct kv_route route;
    uint8_t kind;
    uint32_t ns;
    value_put_list(regions);
    while (regions->count < REGIONS_MAX && take_u8(&spans, &kind) && txn_take_key(&spans, &key) &&
           (kind != READS_RANGE || txn_take_key(&spans, &end))) {
        for (int i = 0; i < REGIONS_MAX && node_routes_find_row(c->owner->node, c->ns, key, &route);
             i++) {
            count_in(regions, &route, kind == WRITES_KEY ? "is_written" : "is_read");
            key = route.end;
            if (kind == READS_KEY || kind == WRITES_KEY || !take_u32_be(&key, &ns) || ns != c->ns ||
                (kind == READS_RANGE && bytes_compare(key, end) >= 0))
                break;
        }
    }
}

void procedure_trace_encode(struct procedure_call *c, err_t rc, struct buf *out)
{
    struct node *n = c->owner->node;
    struct value *trace = &c->trace->run;
    value_put_bytes(value_set(trace, "procedure"), c->report.procedure);
    value_set_text(trace, "code", err_name(rc));
    value_set_bool(trace, "is_dry_run", procedure_is_dry_run(c));
    value_set_u64(trace, "store", n->node_id);
    value_set_number(trace, "ms", ms_of(env_now(n->env) - c->request.began));
    value_put_copy(value_set(trace, "attempts"), &c->trace->attempts);
    value_set_number(trace, "attempt_count", c->report.runs);
    put_regions(c, value_set(trace, "regions"));
    must(
        value_msgpack_encode(&(struct value){ VALUE_LIST, .items = trace, .count = 1 }, out, NULL));
}
