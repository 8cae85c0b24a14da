#include "apps.h"

#include "base/map.h"
#include "base/must.h"
#include "node_int.h"

struct node_apps {
    struct map by_namespace; /* struct node_app */
};

static void app_free(struct node_app *app)
{
    if (app != NULL)
        script_app_files_release(app->files);
    free(app);
}

err_t node_apps_find(struct node_apps *apps, uint32_t ns, struct node_app *ret, struct err *e)
{
    const struct node_app *app = map_get_u64(&apps->by_namespace, ns);
    if (app == NULL)
        return err_set(e, ERR_NOT_FOUND,
                       "the namespace has no app: push one with flotilla app push");
    *ret = *app;
    return ERR_OK;
}

void node_apps_assume(struct node_apps *apps, uint32_t ns, const struct node_app *app)
{
    struct node_app *copy = must_malloc(sizeof *copy);
    void *old = NULL;
    *copy = (struct node_app){ script_app_files_retain(app->files), app->revision };
    must(map_put_u64(&apps->by_namespace, ns, copy, &old));
    app_free(old);
}

struct node_apps *node_apps_new(struct node *n)
{
    struct node_apps *apps = must_malloc(sizeof *apps);
    map_init(&apps->by_namespace, n->node_id);
    return apps;
}

void node_apps_stop(struct node_apps *apps)
{
    if (apps == NULL)
        return;
    map_for_each(entry, &apps->by_namespace)
        app_free(entry->value);
    map_clear(&apps->by_namespace);
}

void node_apps_free(struct node_apps *apps)
{
    if (apps != NULL)
        map_free(&apps->by_namespace);
    free(apps);
}
