#include "settle.h"

#include "base/container.h"
#include "base/must.h"
#include "node_int.h"
#include "pd/revisions.h"
#include "script/app.h"
#include "storage/apps.h"

enum contents { NO_APP, NO_TABLES, TABLES };

/* Files that cannot be read may have tables. */
static enum contents contents_of(const struct node *n, uint32_t ns, uint64_t number)
{
    struct value revision = { 0 };
    err_t rc = pd_revisions_get(n->pd, ns, number, &revision, &(struct err){ 0 });
    const struct value *files = value_get(&revision, "files");
    enum contents found = rc != ERR_OK && rc != ERR_NOT_FOUND ? TABLES
                          : files != NULL                     ? NO_TABLES
                                                              : NO_APP;
    for (size_t i = 0; found == NO_TABLES && i < files->count; i++)
        if (bytes_equal(value_get_bytes(&files->items[i], "name", BYTES("")),
                        BYTES(SCRIPT_APP_TABLES ".lua")))
            found = TABLES;
    value_put_nil(&revision);
    return found;
}

/* An app without tables removes the indexes of an earlier one. Revisions before the last may not have done that. */
static bool needs_call(const struct node *n, const struct pd_app *app)
{
    enum contents found = contents_of(n, app->ns, app->revision);
    for (uint64_t back = 1; found == NO_TABLES && back < app->revision && back < PD_REVISIONS_KEPT;
         back++)
        if (contents_of(n, app->ns, app->revision - back) == TABLES)
            found = TABLES;
    return found == TABLES;
}

static void copy_ended(struct region_apps_question *q)
{
    container_of(q, struct node_settle, question)->is_copying = false;
}

/* Gives the last copy to the regions that may lack it. */
static void copy_to_regions(struct node_settle *s)
{
    struct region_apps_question *q = &s->question;
    if (s->is_copying)
        return;
    if (q->at_least != s->next_version) {
        region_apps_spread(q, q->ns, s->next_version);
        buf_clear(&s->copy);
        must_append(&s->copy, buf_bytes(&s->next));
    }
    q->of_libraries = s->is_copying = true;
    q->given = buf_bytes(&s->copy);
    q->done = copy_ended;
    region_apps_ask(q);
}

static void take_result(struct node_settle *s, const struct value *result)
{
    struct storage_app copy = { value_get_u64(result, "version", 0), STORAGE_LIBRARIES_REVISION,
                                value_get_bytes(result, "states", BYTES("")) };
    if (value_get_bool(result, "is_final", false))
        s->done_since = s->since;
    if (copy.since == 0)
        return;
    s->next_version = copy.since;
    buf_clear(&s->next);
    storage_app_encode(&copy, &s->next);
    if (!s->question.txn->stopped)
        copy_to_regions(s);
}

static void call_ended(struct node_cluster_request *request)
{
    struct node_settle *s = container_of(request, struct node_settle, request);
    const struct value *values = value_get(request->result, "values");
    if (request->rc == ERR_OK && values != NULL && values->kind == VALUE_LIST && values->count == 1)
        take_result(s, &values->items[0]);
    value_free(request->result);
    value_put_nil(&s->arguments);
    s->is_running = false;
}

/* Appends a token of txn.call, and returns it. */
static struct value *add_token(struct value *tokens)
{
    struct value *token = value_add_map(tokens);
    return token;
}

void node_settle_try(struct node_settle *s, struct node *n, const struct pd_app *app)
{
    const struct storage_namespace *ns = node_pd_client_namespace_by_id(n->pd_client, app->ns);
    s->question.ns = app->ns;
    copy_to_regions(s);
    if (s->is_running || s->done_since == app->since || ns == NULL || ns->restoring)
        return;
    if (ns->mode.is_redis || !needs_call(n, app)) {
        s->done_since = app->since;
        return;
    }
    value_put_map(&s->arguments);
    value_set_text(&s->arguments, "namespace", ns->name);
    value_set_text(&s->arguments, "procedure", "." SCRIPT_APP_TABLES);
    struct value *tokens = value_set_list(&s->arguments, "tokens");
    value_set_number(add_token(tokens), "list", 3);
    value_set_text(add_token(tokens), "value", "settle");
    value_set_number(add_token(tokens), "value", (double)app->revision);
    value_set_bool(add_token(tokens), "value", /* wants_copy */ true);
    s->is_running = true;
    s->since = app->since;
    s->request = (struct node_cluster_request){ .done = call_ended };
    node_cluster_run(n, "txn.call", &s->arguments, &s->request);
}

void node_settle_free(struct node_settle *s)
{
    region_apps_free(&s->question);
    buf_free(&s->copy);
    buf_free(&s->next);
}
