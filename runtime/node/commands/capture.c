/* The request policy.capture, and the requests that a replay of a capture can answer. */
#include <stdlib.h>

#include "base/must.h"
#include "node/command.h"
#include "node_int.h"
#include "pd/capture.h"
#include "pd/version.h"
#include "table.h"

enum { FILES_PAGE_BYTES = 128 << 10, RETRY_MS = 500 };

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

/* Appends a page of the scripts in force, and advances the cursor. False: none were left. */
static bool put_files(struct node *n, struct value *cursor, struct buf *out)
{
    if (n->scripts == NULL || value_get(cursor, "regions") != NULL)
        return false;
    struct value *files = script_host_files(n->scripts);
    uint64_t i = value_get_u64(cursor, "files", 0);
    for (; i < files->count && out->len < FILES_PAGE_BYTES; i++) {
        struct value *line = pd_capture_line("file");
        value_put_copy(value_set(line, "name"), value_get(&files->items[i], "name"));
        value_put_copy(value_set(line, "text"), value_get(&files->items[i], "text"));
        pd_capture_put(line, out);
    }
    value_set_u64(cursor, "files", i);
    value_free(files);
    return out->len > 0;
}

NODE_CLUSTER_COMMAND(capture)
{
    const struct value *given = value_get(arguments, "cursor");
    struct buf text = { 0 };
    bool is_complete = false;
    (void)durable;
    err_t rc = pd_check_version(n->pd, PD_VERSION_RULES, e);
    if (rc != ERR_OK)
        return rc;
    struct value *cursor = value_new(VALUE_MAP);
    value_put_map(ret);
    if (value_get(given, "files") != NULL) {
        value_put_copy(cursor, given);
        is_complete = !put_files(n, cursor, &text) && pd_capture_regions(n->pd, cursor, &text);
    } else if (pd_capture_begin(n->pd, head_of(n), &text)) {
        value_set_u64(cursor, "files", 0);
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

err_t node_command_without_node(struct pd *pd, struct script_host *scripts, const char *name,
                                const struct value *arguments, struct value *ret, struct err *e)
{
    /* these use no other part of a node */
    static const char *const names[] = { "store.list",       "store.drain",     "store.serve",
                                         "store.remove",     "region.list",     "region.show",
                                         "region.check",     "region.move",     "region.cancel",
                                         "region.release",   "region.transfer", "policy.rules",
                                         "policy.decisions", "plan.last" };
    for (size_t i = 0; i < sizeof names / sizeof *names; i++) {
        if (strcmp(names[i], name) != 0)
            continue;
        struct node *n = must_calloc(1, sizeof *n);
        bool durable = false;
        n->pd = pd;
        n->scripts = scripts;
        err_t rc =
            node_command_find(node_commands, BYTES(name))->answer(n, arguments, ret, &durable, e);
        free(n);
        return rc;
    }
    return err_set(e, ERR_UNIMPLEMENTED,
                   "it needs real nodes, and this cluster is made from a capture");
}
