/* The alerts of the web page. This file gathers the facts; lua/lib/alerts.lua judges them, on the HTTP thread. */
#include "alerts.h"

#include <stdlib.h>

#include "base/must.h"
#include "script/report.h"
#include "web_int.h"

enum { IDS_SHOWN = 5 }; /* regions that one alert names */
enum problem { NO_LEADER, DIFFERS, DEGRADED, STUCK, GAPS, PROBLEMS };

struct regions {
    struct region_health_cluster cluster;
    struct {
        size_t count;
        uint64_t ids[IDS_SHOWN];
    } with[PROBLEMS];
    struct buf end; /* end key of the region that check_region() has seen last */
    bool has_end;   /* that region has one */
    bool starting;  /* that region is starting, which excuses a gap (lua/lib/region_check.lua) */
};

static bool check_region(void *user, const struct pd_region_view *r)
{
    struct regions *all = user;
    struct region_health h = region_health_of(r, &all->cluster);
    bool has[PROBLEMS] = {
        [NO_LEADER] = h.no_leader,
        [DIFFERS] = h.differs,
        [DEGRADED] = h.degraded && !h.expected,
        [GAPS] = !bytes_equal(r->start_key, buf_bytes(&all->end)) && !r->starting && !all->starting,
    };
    for (size_t i = 0; i < r->peer_count && !has[STUCK]; i++) {
        if (!all->cluster.may_drain[r->peers[i].store % REGION_HEALTH_HINTS])
            continue;
        const struct pd_store_view *s = region_health_find_store(&all->cluster, r->peers[i].store);
        has[STUCK] = s != NULL && strcmp(s->state, "draining") == 0 &&
                     region_health_cannot_leave(r, &all->cluster, s->id);
    }
    for (size_t p = 0; p < PROBLEMS; p++)
        if (has[p] && all->with[p].count++ < IDS_SHOWN)
            all->with[p].ids[all->with[p].count - 1] = r->id;
    buf_clear(&all->end);
    must_append(&all->end, r->end_key);
    all->has_end = !r->end_unbounded;
    all->starting = r->starting;
    return true;
}

/* Sets `ret` as web_alerts_of_regions() does, and frees what `all` owns. */
static void put_problems(struct regions *all, struct value *ret)
{
    static const char *const names[PROBLEMS] = { "no_leader", "differs", "degraded", "stuck",
                                                 "gaps" };
    value_put_map(ret);
    value_set_bool(ret, "lacks_last_keys", all->has_end && !all->starting);
    for (size_t p = 0; p < PROBLEMS; p++) {
        struct value *group = value_set_map(ret, names[p]);
        value_set_number(group, "count", (double)all->with[p].count);
        struct value *ids = value_set_list(group, "ids");
        for (size_t i = 0; i < all->with[p].count && i < IDS_SHOWN; i++)
            value_put_u64(value_add(ids), all->with[p].ids[i]);
    }
    buf_free(&all->end);
}

/* In its first PD_REPORTS_MS a PD leader does not know the leaders of all regions yet. Alerts would then be false, so
 * this function and the next look at no region. */
void web_alerts_of_regions(const struct pd_view *view, unsigned configured, struct value *ret)
{
    struct regions all = { .cluster = region_health_cluster_of(view->stores, view->store_count,
                                                               configured) };
    for (size_t i = 0; view->session_ms >= PD_REPORTS_MS && i < view->region_count; i++)
        if (view->regions[i].peer_count > 0)
            check_region(&all, &view->regions[i]);
    put_problems(&all, ret);
}

static void put_regions_of_page(const struct web_view *view, struct value *ret)
{
    struct regions all = { 0 };
    struct pd_store_view *stores = web_regions_stores(view, &all.cluster);
    if (view->up_to_date &&
        value_get_number(view->cluster, "session_ms", PD_REPORTS_MS) >= PD_REPORTS_MS)
        web_regions_each(view, check_region, &all);
    put_problems(&all, ret);
    free(stores);
}

/* Copies a map without what is large and of no use for alerts: encoded regions, and all decisions but the newest. */
static void copy_facts(const struct value *map, struct value *ret)
{
    if (map != NULL)
        value_put_map(ret);
    for (size_t i = 0; map != NULL && i < map->count; i++) {
        struct bytes key = buf_bytes(&map->keys[i]);
        const struct value *item = &map->items[i];
        if (item->kind == VALUE_BYTES &&
            (bytes_equal(key, BYTES("regions")) || bytes_equal(key, BYTES("replicas"))))
            continue;
        struct value *copy = value_set_bytes(ret, key);
        if (bytes_equal(key, BYTES("decisions")) && item->kind == VALUE_LIST && item->count > 0) {
            value_put_list(copy);
            copy = value_add(copy);
            item = &item->items[0];
        }
        value_put_copy(copy, item);
    }
}

struct judging {
    const struct web_view *view;
    struct value *alerts;
};

static void add_facts(void *user, size_t i, struct value *ret)
{
    const struct web_view *view = ((const struct judging *)user)->view;
    (void)i;
    copy_facts(view->node, value_add(ret));
    copy_facts(view->cluster, value_add(ret));
    put_regions_of_page(view, value_add(ret));
    value_put_number(value_add(ret), (double)view->cluster_age_ms);
}

static void take_alerts(void *user, const struct err *e, struct value *result)
{
    struct value *alerts = ((struct judging *)user)->alerts;
    if (result != NULL) {
        value_put_copy(alerts, result);
        value_free(result);
        return;
    }
    value_put_list(alerts);
    struct value *alert = value_add_map(alerts);
    value_set_text(alert, "severity", "error");
    value_set_text(alert, "text",
                   "This node cannot work out the alerts, so others may be missing.");
    value_set_text(alert, "help", e->msg);
}

void web_alerts(const struct web_view *view, struct value *ret)
{
    script_report(/* host */ NULL,
                  (struct script_report){ .file = "lib/alerts.lua",
                                          .count = 1,
                                          .row = add_facts,
                                          .done = take_alerts,
                                          .user = &(struct judging){ view, ret } });
}
