/* The alerts of the web page: what is wrong now, and which command helps. The check_...() functions add them. */
#include <stdio.h>
#include <stdlib.h>

#include "base/must.h"
#include "base/units.h"
#include "web_int.h"

#define DAY_MS           (24 * 3600 * 1000.0)
#define ENDPOINT_DEFAULT "127.0.0.1:7700"
enum { IDS_SHOWN = 5 }; /* regions that one alert names */
/* Limits for the free fraction of a disk. Below FREE_LOW, the placement policy moves replicas away; below FREE_TOO_LOW,
 * the store refuses writes. These are the defaults of `free_min` (placement policy) and of
 * storage.disk_reserve_percent. */
static const double FREE_LOW = 0.1, FREE_TOO_LOW = 0.05;

enum severity { NOTE, WARNING, ERROR };

struct alerts {
    const struct web_view *view;
    struct value *list;
};

/* Adds an alert. `text` says what is wrong, `help` what to do. `command`: the arguments of a `flotilla` command to
 * suggest, such as "store list"; "": none. */
static void add_alert(struct alerts *a, enum severity severity, const char *text, const char *help,
                      const char *command)
{
    static const char *const names[] = { "note", "warning", "error" };
    struct value *v = value_add(a->list);
    struct bytes endpoint = value_get_bytes(a->view->node, "address", BYTES(ENDPOINT_DEFAULT));
    char line[320];
    value_put_map(v);
    value_set_text(v, "severity", names[severity]);
    value_set_text(v, "text", text);
    value_set_text(v, "help", help);
    if (command[0] == '\0')
        return;
    if (bytes_equal(endpoint, BYTES(ENDPOINT_DEFAULT)))
        snprintf(line, sizeof line, "flotilla %s", command);
    else
        snprintf(line, sizeof line, "flotilla %s -e %.*s", command, (int)endpoint.len,
                 (const char *)endpoint.data);
    value_set_text(v, "command", line);
}

static void print_duration(double ms, char out[UNITS_TEXT_MAX])
{
    if (ms < 120e3)
        snprintf(out, UNITS_TEXT_MAX, "%.0f s", ms / 1e3);
    else if (ms < 7200e3)
        snprintf(out, UNITS_TEXT_MAX, "%.0f min", ms / 60e3);
    else if (ms < 2 * DAY_MS)
        snprintf(out, UNITS_TEXT_MAX, "%.0f h", ms / 3600e3);
    else
        snprintf(out, UNITS_TEXT_MAX, "%.0f days", ms / DAY_MS);
}

/* ---- This node ---------------------------------------------------------------------------- */

/* Names the stores that this node cannot reach: " It has no connection to store 2 (10.0.0.2:7700), store 3 (...)." */
static void put_unreachable(const struct value *stores, char *out, size_t size)
{
    size_t at = 0;
    out[0] = '\0';
    for (size_t i = 0; stores != NULL && i < stores->count && at + 1 < size; i++) {
        const struct value *store = &stores->items[i];
        struct bytes address = value_get_bytes(store, "address", BYTES(""));
        if (value_get_bool(store, "connected", true))
            continue;
        at += (size_t)snprintf(out + at, size - at, "%s store %llu (%.*s)",
                               at == 0 ? " It has no connection to" : ",",
                               (unsigned long long)value_get_u64(store, "id", 0), (int)address.len,
                               (const char *)address.data);
    }
    if (at > 0 && at + 1 < size)
        snprintf(out + at, size - at, ".");
}

/* Adds the alert that the PD leader does not answer, or runs a version that does not know this page. In both cases
 * web_alerts() adds no other alert about the cluster, because what this node knows of it may be old. */
static void add_pd_leader_alert(struct alerts *a)
{
    struct bytes error = value_get_bytes(a->view->node, "pd_error", BYTES(""));
    char text[1200], stores[500], age[UNITS_TEXT_MAX],
        shown[100] = "Only what this node knows is shown.";
    if (value_get_bool(a->view->node, "pd_too_old", false)) {
        snprintf(text, sizeof text,
                 "Store %llu, the PD leader, runs an earlier version without this page.",
                 (unsigned long long)value_get_u64(a->view->node, "pd_leader", 0));
        add_alert(a, NOTE, text,
                  "Upgrade it too. Until then, the stores as it sees them:", "store list");
        return;
    }
    if (a->view->cluster != NULL) {
        print_duration((double)a->view->cluster_age_ms, age);
        snprintf(shown, sizeof shown, "The cluster is shown as it was %s ago.", age);
    }
    put_unreachable(value_get(a->view->node, "stores"), stores, sizeof stores);
    snprintf(text, sizeof text, "This node gets no answer from a PD leader (%.*s).%s %s",
             (int)error.len, (const char *)error.data, stores, shown);
    add_alert(
        a, ERROR, text,
        "Nothing is repaired or balanced, and regions without a majority serve nothing. More than "
        "half of the stores must run and reach each other: start their nodes. Only if their data is lost for good:",
        "help recover");
}

/* Adds an alert if `what` expires soon. Only then the node sets `key`, the field with the time when it expires. */
static void check_expiry(struct alerts *a, const char *key, const char *what, const char *help,
                         const char *command)
{
    double expires_ms = value_get_number(a->view->node, key, 0);
    double left_ms = expires_ms - value_get_number(a->view->node, "now_ms", 0);
    char text[200], left[UNITS_TEXT_MAX];
    if (expires_ms == 0)
        return;
    print_duration(left_ms, left);
    if (left_ms > 0)
        snprintf(text, sizeof text, "%s expires in %s.", what, left);
    else
        snprintf(text, sizeof text, "%s has expired.", what);
    add_alert(a, left_ms > 0 ? WARNING : ERROR, text, help, command);
}

static void check_certificates(struct alerts *a)
{
    check_expiry(a, "certificate_expires_ms", "The certificate of this node",
                 "Make a new one, and replace the files:", "help cert node");
    check_expiry(a, "authority_expires_ms", "The authority of the certificates",
                 "After that, all TLS connections fail. Replace it in time (see docs/deploy.md):",
                 "help cert authority");
    struct bytes client = value_get_bytes(a->view->node, "client_certificate", BYTES(""));
    char what[100];
    snprintf(what, sizeof what, "The certificate of the client \"%.*s\"", (int)client.len,
             (const char *)client.data);
    check_expiry(a, "client_certificate_expires_ms", what,
                 "Then it cannot connect any more. Make a new one with the same name, and replace "
                 "its files:",
                 "help cert user");
}

static void check_scripts(struct alerts *a)
{
    struct bytes why = value_get_bytes(a->view->node, "scripts_refused", BYTES(""));
    struct bytes source = value_get_bytes(a->view->node, "scripts_from", BYTES(""));
    char text[700];
    if (why.len == 0)
        return;
    snprintf(text, sizeof text,
             "This node refuses the scripts in its lua_dir, and runs the %s ones: %.*s",
             bytes_equal(source, BYTES("embedded")) ? "embedded" : "last good", (int)why.len,
             (const char *)why.data);
    add_alert(a, WARNING, text, "Correct them, and load them:", "policy reload");
}

/* Adds the alerts of access/misuse.h. */
static void check_misuse(struct alerts *a)
{
    struct bytes user = value_get_bytes(a->view->node, "user_as_node", BYTES(""));
    char text[200];
    if (value_get_bool(a->view->node, "called_by_other_cluster", false))
        add_alert(a, ERROR, "Another cluster keeps calling this node. The log has its addresses.",
                  "Stores whose disks were replaced have founded a cluster of their own, and what "
                  "clients write there is missing in the real one. Save that, stop those stores, "
                  "and keep all data directories (docs/troubleshooting.md). Then let them join:",
                  "help join");
    snprintf(
        text, sizeof text,
        "The certificate of the user \"%.*s\" counts as a node's, so the user's rights do not limit it.",
        (int)user.len, (const char *)user.data);
    if (user.len > 0)
        add_alert(a, ERROR, text,
                  "Set tls.node_names on all nodes to the names in their own certificates.", "");
}

static void check_node(struct alerts *a)
{
    struct bytes why = value_get_bytes(a->view->node, "not_ready", BYTES(""));
    char text[700];
    if (why.len > 0 && a->view->up_to_date) {
        snprintf(text, sizeof text, "This node serves nothing: %.*s.", (int)why.len,
                 (const char *)why.data);
        add_alert(a, ERROR, text, "Its log says more:", "admin log.tail lines=50 -o raw");
    }
    check_scripts(a);
    check_certificates(a);
    check_misuse(a);
}

/* ---- Stores ------------------------------------------------------------------------------- */

static bool is_state(const struct value *store, const char *state)
{
    return bytes_equal(value_get_bytes(store, "state", BYTES("")), BYTES(state));
}

static void check_disk(struct alerts *a, const struct value *store, unsigned long long id)
{
    double capacity = value_get_number(store, "capacity_bytes", 0);
    double available = value_get_number(store, "available_bytes", 0);
    char text[200], left[UNITS_TEXT_MAX];
    if (capacity == 0 || available > FREE_LOW * capacity)
        return;
    units_about_bytes((uint64_t)available, left);
    snprintf(text, sizeof text, "The disk of store %llu has %s left, %.0f %% of it.", id, left,
             100 * available / capacity);
    add_alert(
        a, available > FREE_TOO_LOW * capacity ? WARNING : ERROR, text,
        "Its leaders and replicas move to other stores. Add a store, or free space: a full disk "
        "refuses writes.",
        "");
}

static void check_store(struct alerts *a, const struct value *store)
{
    unsigned long long id = value_get_u64(store, "id", 0);
    double replicas = value_get_number(store, "replicas", 0);
    struct bytes address = value_get_bytes(store, "address", BYTES(""));
    char text[400], age[UNITS_TEXT_MAX], command[64];
    print_duration(value_get_number(store, "last_heartbeat_ms", 0), age);
    double maintenance_ms = value_get_number(store, "maintenance_ms", 0);
    if (maintenance_ms > 0 && (is_state(store, "up") || is_state(store, "down"))) {
        print_duration(maintenance_ms, age);
        snprintf(text, sizeof text, "Store %llu is %s maintenance, which ends in %s.", id,
                 is_state(store, "up") ? "in" : "down for", age);
        snprintf(command, sizeof command, "store unset %llu maintenance", id);
        add_alert(a, NOTE, text, "To end it now:", command);
    } else if (is_state(store, "down")) {
        snprintf(text, sizeof text, "Store %llu (%.*s) is down: no heartbeat for %s.", id,
                 (int)address.len, (const char *)address.data, age);
        snprintf(command, sizeof command, "store remove %llu", id);
        add_alert(
            a, ERROR, text,
            "Start its node again. Its replicas are replaced after a while (max_down_ms). Only if its "
            "data is lost for good:",
            command);
    } else if (is_state(store, "suspect")) {
        snprintf(text, sizeof text, "The clock of store %llu is wrong, so it serves nothing.", id);
        add_alert(a, ERROR, text,
                  "Correct the time service of its machine. The store continues by itself.", "");
    } else if (is_state(store, "draining") && replicas > 0) {
        snprintf(text, sizeof text, "Store %llu is being drained: %.0f replicas are left.", id,
                 replicas);
        snprintf(command, sizeof command, "store undrain %llu", id);
        add_alert(a, NOTE, text, "To cancel the drain:", command);
    } else if (is_state(store, "draining")) {
        snprintf(text, sizeof text, "Store %llu is drained.", id);
        snprintf(command, sizeof command, "store remove %llu", id);
        add_alert(a, NOTE, text, "It may leave the cluster:", command);
    }
    if (!is_state(store, "removed") && !is_state(store, "gateway"))
        check_disk(a, store, id);
}

/* Adds a note while an upgrade is not finalized. Until it is, the stores use no features of their new version, and
 * can be downgraded. */
static void check_versions(struct alerts *a, const struct value *stores)
{
    double cluster_version = value_get_number(a->view->node, "cluster_version", 0), lowest = 0,
           highest = 0;
    char text[200];
    for (size_t i = 0; stores != NULL && i < stores->count; i++) {
        double version = value_get_number(&stores->items[i], "version", 0);
        if (version == 0 || is_state(&stores->items[i], "removed"))
            continue; /* version 0: the store has sent no heartbeat yet */
        lowest = lowest == 0 || version < lowest ? version : lowest;
        highest = version > highest ? version : highest;
    }
    if (cluster_version == 0 || highest <= cluster_version)
        return;
    if (lowest < highest) {
        snprintf(text, sizeof text, "Stores run different versions, %.0f to %.0f.", lowest,
                 highest);
        add_alert(a, NOTE, text, "Upgrade the others. Until then, new features stay disabled.", "");
    } else {
        snprintf(text, sizeof text, "All stores run version %.0f, and the cluster still uses %.0f.",
                 highest, cluster_version);
        add_alert(a, NOTE, text,
                  "If you will not downgrade any store, finalize the upgrade:", "cluster finalize");
    }
}

/* ---- Regions ------------------------------------------------------------------------------ */

/* The regions that have the same problem. They share one alert. */
struct group {
    size_t count;
    uint64_t ids[IDS_SHOWN];
};
struct regions {
    struct region_health_cluster cluster;
    /* `gaps`: regions that do not begin where the one before them ends */
    struct group no_leader, degraded, differs, gaps;
    struct group stuck; /* regions that cannot leave a store that is being drained */
    struct buf end;     /* end key of the region that check_region() has seen last */
    bool unbounded;     /* that region has no end key; also true if there are no regions */
};

static void add_to_group(struct group *g, uint64_t id)
{
    if (g->count < IDS_SHOWN)
        g->ids[g->count] = id;
    g->count++;
}

/* Adds the region to the group of each problem that it has. */
static bool check_region(void *user, const struct pd_region_view *r)
{
    struct regions *all = user;
    struct region_health h = region_health_of(r, &all->cluster);
    bool is_stuck = false;
    for (size_t i = 0; i < all->cluster.store_count && !is_stuck; i++)
        is_stuck = strcmp(all->cluster.stores[i].state, "draining") == 0 &&
                   region_health_cannot_leave(r, &all->cluster, all->cluster.stores[i].id);
    if (is_stuck)
        add_to_group(&all->stuck, r->id);
    if (!bytes_equal(r->start_key, buf_bytes(&all->end)) && !r->starting)
        add_to_group(&all->gaps, r->id);
    if (h.no_leader)
        add_to_group(&all->no_leader, r->id);
    if (h.degraded && !h.expected)
        add_to_group(&all->degraded, r->id);
    if (h.differs)
        add_to_group(&all->differs, r->id);
    buf_clear(&all->end);
    must_append(&all->end, r->end_key);
    all->unbounded = r->end_unbounded;
    return true;
}

/* Adds the alert for a group, unless the group is empty. The text is "Region 7 <one>." for a single region, else "12
 * regions <many>: 7, 8, 9, 11, 14, ...". If `command` is NULL, suggests `region show` for the first region. */
static void add_group_alert(struct alerts *a, enum severity severity, const struct group *g,
                            const char *one, const char *many, const char *help,
                            const char *command)
{
    char text[400], line[80];
    if (g->count == 0)
        return;
    if (g->count == 1) {
        snprintf(text, sizeof text, "Region %llu %s.", (unsigned long long)g->ids[0], one);
    } else {
        int at = snprintf(text, sizeof text, "%zu regions %s: ", g->count, many);
        for (size_t i = 0; i < g->count && i < IDS_SHOWN; i++)
            at += snprintf(text + at, sizeof text - (size_t)at, "%s%llu", i > 0 ? ", " : "",
                           (unsigned long long)g->ids[i]);
        snprintf(text + at, sizeof text - (size_t)at, "%s", g->count > IDS_SHOWN ? ", ..." : ".");
    }
    snprintf(line, sizeof line, "region show %llu", (unsigned long long)g->ids[0]);
    add_alert(a, severity, text, help, command != NULL ? command : line);
}

static void check_regions(struct alerts *a)
{
    struct regions all = { .unbounded = true };
    /* "session_ms": how long the PD leader has led. In its first PD_REPORTS_MS it does not know the leaders of all
     * regions yet, so the alerts would be false. */
    if (value_get_number(a->view->cluster, "session_ms", PD_REPORTS_MS) < PD_REPORTS_MS)
        return;
    struct pd_store_view *stores = web_regions_stores(a->view, &all.cluster);
    web_regions_each(a->view, check_region, &all);
    add_group_alert(
        a, ERROR, &all.no_leader, "has no leader: its keys cannot be read or written",
        "have no leader, so their keys cannot be read or written",
        "A majority of its replicas must be running. Start the stores that are down. If their data is lost for good, see flotilla help recover.",
        NULL);
    add_group_alert(
        a, ERROR, &all.differs, "has a replica with other data than its leader",
        "have a replica with other data than its leader",
        "Back the region up, then replace the replica (troubleshooting: replicas that differ).",
        NULL);
    add_group_alert(
        a, WARNING, &all.degraded, "lacks a replica that is up to date",
        "lack a replica that is up to date",
        "Missing replicas are replaced when there is a store for them:", "policy decisions");
    add_group_alert(
        a, WARNING, &all.stuck, "cannot leave a store that is being drained",
        "cannot leave a store that is being drained",
        "Too few other stores are up. Add one, or lower the number of replicas (see docs/operations.md):",
        "store list");
    add_group_alert(a, WARNING, &all.gaps, "does not begin where the one before it ends",
                    "do not begin where the one before them ends",
                    "This is normal just after a split or merge. If it persists:", "region check");
    if (!all.unbounded)
        add_alert(a, WARNING, "The last keys belong to no region.",
                  "This is normal just after a split or merge. If it persists:", "region check");
    buf_free(&all.end);
    free(stores);
}

/* ---- Policies ----------------------------------------------------------------------------- */

static void check_policies(struct alerts *a)
{
    const struct value *decisions = value_get(a->view->cluster, "decisions");
    const struct value *newest =
        decisions != NULL && decisions->count > 0 ? &decisions->items[0] : NULL;
    if (newest == NULL || value_get_bool(newest, "ok", true))
        return;
    struct bytes error = value_get_bytes(newest, "error", BYTES(""));
    char text[600];
    snprintf(text, sizeof text, "The placement policy fails: %.*s", (int)error.len,
             (const char *)error.data);
    text[strcspn(text, "\n")] = '\0'; /* without the quoted line and the traceback */
    if (value_get(value_get(a->view->cluster, "rules"), "failed_rules") != NULL)
        add_alert(a, ERROR, text,
                  "Until it is fixed, plans go on without that hook:", "policy rules");
    else
        add_alert(a, ERROR, text,
                  "Until it is fixed, only lost and draining stores are handled. See the "
                  "failed plans:",
                  "policy decisions");
}

static void check_rollback(struct alerts *a)
{
    struct bytes why =
        value_get_bytes(value_get(a->view->cluster, "rules"), "rolled_back", BYTES(""));
    char text[700];
    if (why.len == 0)
        return;
    snprintf(text, sizeof text, "The policy was rolled back, because %.*s.", (int)why.len,
             (const char *)why.data);
    add_alert(a, ERROR, text,
              "Push a corrected policy, or confirm the rollback:", "policy rollback");
}

/* Adds alerts for rules that cannot hold, and for nodes whose rules are not those in force. */
static void check_rules(struct alerts *a)
{
    const struct value *all = value_get(a->view->cluster, "rules");
    const struct value *rules = value_get(all, "rules"), *others = value_get(all, "other_rules_on");
    struct bytes held = value_get_bytes(all, "held", BYTES(""));
    char text[700], region[48];
    if (held.len > 0) {
        snprintf(text, sizeof text, "New rules are not in force: %.*s.", (int)held.len,
                 (const char *)held.data);
        add_alert(a, WARNING, text, "The earlier rules hold meanwhile:", "policy rules");
    } else if (others != NULL && others->count > 0) {
        snprintf(text, sizeof text, "Store %llu has other rules than those in force.",
                 (unsigned long long)others->items[0].u64);
        add_alert(a, WARNING, text,
                  "Give all nodes the same files and parameters:", "policy rules");
    }
    for (size_t i = 0, shown = 0; rules != NULL && i < rules->count && shown < IDS_SHOWN; i++) {
        const struct value *rule = &rules->items[i];
        struct bytes name = value_get_bytes(rule, "name", BYTES("")),
                     problem = value_get_bytes(rule, "problem", BYTES(""));
        uint64_t example = value_get_u64(rule, "example", 0);
        if (problem.len == 0)
            continue;
        snprintf(region, sizeof region, " for region %llu", (unsigned long long)example);
        snprintf(text, sizeof text, "Rule %.*s cannot hold%s: %.*s.", (int)name.len,
                 (const char *)name.data, example != 0 ? region : "", (int)problem.len,
                 (const char *)problem.data);
        add_alert(a, WARNING, text,
                  "No replica moves to a store that a rule forbids:", "policy rules");
        shown++;
    }
}

static void check_pause(struct alerts *a)
{
    const struct value *pause = value_get(a->view->cluster, "pause");
    if (pause == NULL || !value_get_bool(pause, "paused", false))
        return;
    struct bytes reason = value_get_bytes(pause, "reason", BYTES(""));
    bool repairs = value_get_bool(pause, "repairs_paused", false);
    char text[400], left[UNITS_TEXT_MAX];
    print_duration(value_get_number(pause, "left_ms", 0), left);
    snprintf(text, sizeof text, "The policies are paused for another %s%s%.*s.", left,
             reason.len > 0 ? ": " : "", (int)reason.len,
             reason.len > 0 ? (const char *)reason.data : "");
    add_alert(a, repairs ? WARNING : NOTE, text,
              repairs ? "Lost replicas are not replaced either. To end the pause:"
                      : "Repairs go on. To end the pause:",
              "policy resume");
}

static void check_paused_regions(struct alerts *a)
{
    const struct value *paused = value_get(a->view->cluster, "paused");
    for (size_t i = 0; paused != NULL && i < paused->count; i++) {
        struct bytes why = value_get_bytes(&paused->items[i], "why", BYTES(""));
        char text[400], left[UNITS_TEXT_MAX];
        print_duration(value_get_number(&paused->items[i], "pause_ms", 0), left);
        snprintf(text, sizeof text, "Region %llu goes back and forth, and waits %s: %.*s.",
                 (unsigned long long)value_get_u64(&paused->items[i], "id", 0), left, (int)why.len,
                 (const char *)why.data);
        add_alert(a, WARNING, text,
                  "Two policies or rules work against each other. Change one of them:",
                  "policy decisions");
    }
}

void web_alerts(const struct web_view *view, struct value *ret)
{
    struct alerts a = { .view = view, .list = ret };
    const struct value *stores = value_get(view->cluster, "stores");
    value_put_list(ret);
    check_node(&a);
    if (!view->up_to_date) {
        add_pd_leader_alert(&a);
        return;
    }
    for (size_t i = 0; stores != NULL && i < stores->count; i++)
        check_store(&a, &stores->items[i]);
    check_versions(&a, stores);
    check_regions(&a);
    check_policies(&a);
    check_pause(&a);
    check_rollback(&a);
    check_paused_regions(&a);
    check_rules(&a);
}
