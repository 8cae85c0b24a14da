/* The request policy.capture, and the requests that a replay of a capture can answer. */
#include <stdlib.h>

#include "base/codec.h"
#include "base/digest.h"
#include "base/must.h"
#include "dispatcher/dispatcher.h"
#include "node/heat.h"
#include "node/command.h"
#include "node_int.h"
#include "pd/capture.h"
#include "table.h"

enum { PAGE_BYTES = 128 << 10, RETRY_MS = 500 };

static struct value *head_of(struct node *n)
{
    struct value *head = pd_capture_line("capture");
    const struct value *params = n->scripts != NULL ? script_host_params(n->scripts) : NULL;
    value_set_u64(head, "version", PD_CAPTURE_VERSION);
    if (params != NULL)
        value_put_copy(value_set(head, "params"), params);
    value_set_u64(head, "instructions", n->config.policy.instructions);
    value_set_u64(head, "memory_bytes", n->config.policy.memory_bytes);
    return head;
}

/* Returns a hash of what must stay the same from the first page to the last. */
static uint32_t basis_of(struct node *n)
{
    struct buf all = { 0 };
    pd_capture_basis(n->pd, &all);
    pd_capture_put(head_of(n), &all);
    if (n->scripts != NULL) {
        struct script_bundle_info scripts;
        script_get_bundle_info(n->scripts, &scripts);
        must_append(&all, BYTES(scripts.digest));
    }
    struct digest hash = digest_of(buf_bytes(&all));
    buf_free(&all);
    return load_u32_be(hash.bytes);
}

/* Appends a page of the scripts in force, and advances the cursor. False: none were left. */
static bool put_files(struct node *n, struct value *cursor, struct buf *out)
{
    if (n->scripts == NULL || value_get(cursor, "regions") != NULL)
        return false;
    struct value *files = script_host_files(n->scripts);
    uint64_t i = value_get_u64(cursor, "files", 0);
    for (; i < files->count && out->len < PAGE_BYTES; i++) {
        struct value *line = pd_capture_line("file");
        value_put_copy(value_set(line, "name"), value_get(&files->items[i], "name"));
        value_put_copy(value_set(line, "text"), value_get(&files->items[i], "text"));
        pd_capture_put(line, out);
    }
    value_set_u64(cursor, "files", i);
    value_free(files);
    return out->len > 0;
}

/* Like put_files(), for the last `history_ms` of the load. */
static bool put_history(struct node *n, struct value *cursor, struct buf *out)
{
    const struct day *day = node_heat_day(n);
    uint64_t wanted_ms = value_get_u64(cursor, "history_ms", 0), end_ms = day_newest_ms(day);
    if (wanted_ms == 0 || value_get(cursor, "regions") != NULL)
        return false;
    uint64_t at_ms = value_get_u64(cursor, "at_ms", end_ms > wanted_ms ? end_ms - wanted_ms : 0);
    while (out->len < PAGE_BYTES && day_next_lines(day, &at_ms, out))
        value_set_u64(cursor, "at_ms", at_ms);
    return out->len > 0;
}

NODE_CLUSTER_COMMAND(capture)
{
    const struct value *given = value_get(arguments, "cursor");
    struct buf text = { 0 };
    bool is_complete = false;
    (void)durable;
    err_t rc = pd_check_leader(n->pd, e);
    if (rc != ERR_OK)
        return rc;
    struct value *cursor = value_new(VALUE_MAP);
    uint32_t basis = basis_of(n);
    value_put_map(ret);
    if (value_get_u64(given, "basis", UINT64_MAX) == basis) {
        value_put_copy(cursor, given);
        is_complete = !put_files(n, cursor, &text) && !put_history(n, cursor, &text) &&
                      pd_capture_regions(n->pd, cursor, &text);
    } else if (pd_capture_begin(n->pd, head_of(n), &text)) {
        value_set_u64(cursor, "basis", basis);
        value_set_bool(ret, "is_first", true);
    } else {
        value_set_number(ret, "wait_ms", RETRY_MS);
    }
    value_put_bytes(value_set(ret, "text"), buf_bytes(&text));
    if (!is_complete)
        value_put_copy(value_set(ret, "cursor"), cursor);
    value_free(cursor);
    buf_free(&text);
    return ERR_OK;
}

/* Returns true for a command that uses only `pd` and `scripts` of its node. */
static bool needs_no_node(const char *name)
{
    static const char *const names[] = { "store.list",       "store.drain",     "store.serve",
                                         "store.remove",     "region.list",     "region.show",
                                         "region.check",     "region.move",     "region.cancel",
                                         "region.release",   "region.transfer", "policy.rules",
                                         "policy.decisions", "plan.last",       "region.why",
                                         "policy.paused" };
    return bytes_is_one_of(BYTES(name), names, sizeof names / sizeof *names);
}

static void mark_ended(struct node_cluster_request *request)
{
    request->done = NULL;
}

err_t node_command_without_node(const struct node_stand_in *parts, const char *name,
                                const struct value *arguments, struct value *ret, struct err *e)
{
    if (!needs_no_node(name))
        return err_set(e, ERR_UNIMPLEMENTED,
                       "it needs real nodes, and this cluster is made from a capture");
    const struct node_command *command = node_command_find(node_commands, BYTES(name));
    struct node *n = must_calloc(1, sizeof *n);
    struct node_cluster_request request = { .done = mark_ended };
    n->pd = parts->pd;
    n->scripts = parts->scripts;
    if (command->answer != NULL) {
        request.rc = command->answer(n, arguments, ret, &(bool){ false }, &request.error);
    } else {
        request.result = value_new(VALUE_MAP);
        command->start(n, arguments, &request);
        while (request.done != NULL)
            parts->turn(parts->user);
        if (request.result != NULL)
            value_put_copy(ret, request.result);
        value_free(request.result);
    }
    free(n);
    return request.rc == ERR_OK ? ERR_OK : err_set(e, request.rc, "%s", request.error.msg);
}
