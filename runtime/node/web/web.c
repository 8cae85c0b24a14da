#include "web.h"

#include <stdlib.h>
#include <string.h>

#include "base/duration.h"
#include "base/embed.h"
#include "base/must.h"
#include "web_int.h"

/* Values are outdated after AGE_MS, plus 1 ms for every REGIONS_PER_MS regions. */
enum { AGE_MS = 1500, REGIONS_PER_MS = 2 };

struct part {
    /* protected by the lock */
    struct value *incoming;  /* from the loop, newer than `value`; NULL: there is none */
    uint64_t incoming_since; /* env_now() when `incoming` was put */
    /* only for the HTTP thread */
    struct value *value;
    uint64_t value_since; /* `incoming_since` of this value */
};

struct web {
    struct env *env;
    struct env_lock *lock;
    struct part parts[WEB_PARTS];
};

extern const struct embedded_file web_files[];
extern const size_t web_files_count;

err_t web_new(struct env *env, struct web **ret, struct err *e)
{
    struct web *w = must_calloc(1, sizeof *w);
    w->env = env;
    err_t rc = env_lock_new(env, &w->lock, e);
    if (rc == ERR_OK)
        *ret = w;
    else
        free(w);
    return rc;
}

void web_free(struct web *w)
{
    if (w == NULL)
        return;
    for (unsigned i = 0; i < WEB_PARTS; i++) {
        value_free(w->parts[i].incoming);
        value_free(w->parts[i].value);
    }
    env_lock_free(w->lock);
    free(w);
}

void web_put(struct web *w, enum web_part part, struct value *value)
{
    struct part *p = &w->parts[part];
    env_lock_enter(w->lock);
    struct value *old = p->incoming;
    p->incoming = value;
    p->incoming_since = env_now(w->env);
    env_lock_leave(w->lock);
    value_free(old);
}

/* Takes the newest values from the loop. The HTTP thread then reads them without the lock. */
static void take_parts(struct web *w)
{
    struct value *old[WEB_PARTS] = { 0 };
    env_lock_enter(w->lock);
    for (unsigned i = 0; i < WEB_PARTS; i++) {
        struct part *p = &w->parts[i];
        if (p->incoming == NULL)
            continue;
        old[i] = p->value;
        p->value = p->incoming;
        p->value_since = p->incoming_since;
        p->incoming = NULL;
    }
    env_lock_leave(w->lock);
    for (unsigned i = 0; i < WEB_PARTS; i++)
        value_free(old[i]);
}

static uint64_t age_ms(const struct web *w, enum web_part part)
{
    return (env_now(w->env) - w->parts[part].value_since) / MS;
}

/* ---- Paths -------------------------------------------------------------------------------- */

bool web_is_api(const char *path)
{
    return strncmp(path, "/api/", 5) == 0;
}

/* A cluster with many regions is refreshed less often, because the PD leader needs longer to gather its values. */
bool web_is_outdated(struct web *w, const char *path)
{
    if (!web_is_api(path))
        return false;
    take_parts(w);
    const struct value *cluster = w->parts[WEB_CLUSTER].value;
    double regions = value_get_number(cluster, "region_count", 0);
    return w->parts[WEB_NODE].value == NULL ||
           age_ms(w, WEB_NODE) > AGE_MS + (uint64_t)regions / REGIONS_PER_MS;
}

const struct value *web_namespaces(const struct web_view *view)
{
    const struct value *list = value_get(view->cluster, "namespaces");
    return list != NULL ? list : value_get(view->node, "namespaces");
}

static void put_error(struct value *map, const char *name, const char *message)
{
    value_put_map(map);
    value_set_text(map, "error", name);
    value_set_text(map, "message", message);
}

/* Answers a path that begins with /api/. Returns the HTTP status. */
static unsigned answer_api(struct web *w, const char *path, const struct value *arguments,
                           struct bytes user, struct value *ret)
{
    struct err e = { 0 };
    struct web_view view = { .cluster = w->parts[WEB_CLUSTER].value,
                             .node = w->parts[WEB_NODE].value,
                             .heat = w->parts[WEB_HEAT].value,
                             .cluster_age_ms = age_ms(w, WEB_CLUSTER),
                             .user = user };
    unsigned code = 200;
    if (view.node == NULL) {
        put_error(ret, "UNAVAILABLE", "the node has just started: try again");
        return 503;
    }
    view.up_to_date = value_get_bytes(view.node, "pd_error", BYTES("")).len == 0;
    if (strcmp(path, "/api/cluster") == 0)
        web_cluster(&view, ret);
    else if (strcmp(path, "/api/decisions") == 0)
        web_decisions(&view, ret);
    else if (strcmp(path, "/api/regions") == 0)
        code = web_regions(&view, arguments, ret, &e);
    else if (strcmp(path, "/api/heat") == 0)
        code = web_heat(&view, arguments, ret, &e);
    else {
        code = 404;
        err_set(
            &e, ERR_NOT_FOUND,
            "unknown path: use /api/cluster, /api/regions, /api/decisions or /api/heat, or a verb below /api/verbs/ that docs/reference/monitoring.md lists");
    }
    if (code != 200)
        put_error(ret, err_name(e.code), e.msg);
    return code;
}

static const char *content_type_of(const char *name)
{
    const char *dot = strrchr(name, '.');
    return strcmp(dot, ".css") == 0   ? "text/css; charset=utf-8"
           : strcmp(dot, ".js") == 0  ? "text/javascript; charset=utf-8"
           : strcmp(dot, ".svg") == 0 ? "image/svg+xml"
                                      : "text/html; charset=utf-8";
}

struct web_response web_answer(struct web *w, const char *path, const struct value *arguments,
                               struct bytes user)
{
    struct web_response r = { .code = 404, .type = "application/json" };
    const char *name = strcmp(path, "/") == 0 ? "index.html" : path + 1;
    for (size_t i = 0; i < web_files_count; i++)
        if (strcmp(web_files[i].name, name) == 0)
            return (struct web_response){ .code = 200,
                                          .type = content_type_of(name),
                                          .body = bytes_from(
                                              web_files[i].begin,
                                              (size_t)(web_files[i].end - web_files[i].begin)) };
    if (!web_is_api(path)) {
        r.type = "text/plain; charset=utf-8";
        r.body =
            BYTES("unknown path: use /, /api/..., /metrics, /healthz, /readyz or /assertions\n");
        return r;
    }
    struct value *v = value_new(VALUE_NIL);
    take_parts(w);
    r.code = answer_api(w, path, arguments, user, v);
    if (value_to_json(v, /* pretty */ false, &r.json) != ERR_OK)
        r.code = 500;
    value_free(v);
    return r;
}
