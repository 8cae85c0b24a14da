#include "settle.h"

#include "base/container.h"
#include "node_int.h"
#include "pd/revisions.h"
#include "script/app.h"

/* Also true if the files of the revision cannot be read. */
static bool has_tables(const struct node *n, uint32_t ns, uint64_t number)
{
    struct value revision = { 0 };
    err_t rc = pd_revisions_get(n->pd, ns, number, &revision, &(struct err){ 0 });
    const struct value *files = value_get(&revision, "files");
    bool found = rc != ERR_OK && rc != ERR_NOT_FOUND;
    for (size_t i = 0; !found && files != NULL && i < files->count; i++)
        found = bytes_equal(value_get_bytes(&files->items[i], "name", BYTES("")),
                            BYTES(SCRIPT_APP_TABLES ".lua"));
    value_put_nil(&revision);
    return found;
}

static void call_ended(struct node_cluster_request *request)
{
    struct node_settle *s = container_of(request, struct node_settle, request);
    if (request->rc == ERR_OK &&
        bytes_equal(value_get_bytes(request->result, "code", BYTES("")), BYTES(err_name(ERR_OK))))
        s->done_since = s->since;
    value_free(request->result);
    value_put_nil(&s->arguments);
    s->is_running = false;
}

/* Appends a token of txn.call, and returns it. */
static struct value *add_token(struct value *tokens)
{
    struct value *token = value_add(tokens);
    value_put_map(token);
    return token;
}

void node_settle_try(struct node_settle *s, struct node *n, const struct pd_app *app)
{
    const struct storage_namespace *ns = node_pd_client_namespace_by_id(n->pd_client, app->ns);
    if (s->is_running || s->done_since == app->since || ns == NULL || ns->restoring)
        return;
    if (!has_tables(n, app->ns, app->revision) && !has_tables(n, app->ns, app->revision - 1)) {
        s->done_since = app->since;
        return;
    }
    value_put_map(&s->arguments);
    value_set_text(&s->arguments, "namespace", ns->name);
    value_set_text(&s->arguments, "procedure", "." SCRIPT_APP_TABLES);
    struct value *tokens = value_set(&s->arguments, "tokens");
    value_put_list(tokens);
    value_set_number(add_token(tokens), "list", 2);
    value_set_text(add_token(tokens), "value", "settle");
    value_set_number(add_token(tokens), "value", (double)app->revision);
    s->is_running = true;
    s->since = app->since;
    s->request = (struct node_cluster_request){ .done = call_ended };
    node_cluster_run(n, "txn.call", &s->arguments, &s->request);
}
