/* The trace of one run. It is taken after the run, and outside of Lua, so a traced call has the same result and uses
 * the same budget as any other. */
#include "app_int.h"

#include "base/must.h"
#include "txn/draft_trace.h"

enum { FRAMES_MAX = 20 };

void script_app_note_stack(lua_State *L, struct buf *stack)
{
    lua_Debug frame;
    int level = 0;
    buf_clear(stack);
    for (; level < FRAMES_MAX && lua_getstack(L, level, &frame); level++) {
        if (!lua_getinfo(L, "Sln", &frame) || frame.currentline <= 0)
            continue;
        must_printf(stack, "%s:%d", frame.short_src, frame.currentline);
        if (frame.name != NULL)
            must_printf(stack, ": in %.60s", frame.name);
        must_append(stack, BYTES("\n"));
    }
    if (level == FRAMES_MAX)
        must_append(stack, BYTES("...\n"));
}

static void set_lines(struct value *trace, const char *name, struct bytes text)
{
    struct value *list = value_set_list(trace, name);
    for (size_t i = 0, begin = 0; i < text.len; i++) {
        if (text.data[i] != '\n')
            continue;
        value_put_bytes(value_add(list), bytes_from(text.data + begin, i - begin));
        begin = i + 1;
    }
}

err_t script_app_trace(struct script_app *app, struct script_app_call *call, struct value *trace)
{
    struct buf stack = { 0 }, warnings = { 0 }, *given = call->warnings;
    struct value budget = { .kind = VALUE_MAP };
    struct script_state *s = app->state;
    call->stack = &stack;
    call->warnings = given != NULL ? given : &warnings;
    s->memory_peak = s->memory;
    err_t rc = script_app_call(app, call);
    bool has_stack = rc != ERR_OK && rc != ERR_CALL_REFUSED && rc != ERR_CALL_WAITS &&
                     s->breach != ERR_NOMEM; /* for which Lua calls no handler */
    value_put_map(trace);
    set_lines(trace, "log", buf_bytes(call->log));
    set_lines(trace, "warnings", buf_bytes(call->warnings));
    set_lines(trace, "stack", has_stack ? buf_bytes(&stack) : BYTES(""));
    txn_trace_set_use(&budget, "instructions", call->instructions, app->run.budget.instructions);
    txn_trace_set_use(&budget, "memory_bytes", s->memory_peak, app->run.budget.memory_bytes);
    txn_draft_trace(call->draft, trace, &budget);
    *value_set(trace, "budget") = budget;
    call->stack = NULL;
    call->warnings = given;
    buf_free(&stack);
    buf_free(&warnings);
    return rc;
}
