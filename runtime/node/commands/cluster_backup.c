/* Commands about the last good backup (pd/last_backup.h), and the changes since (pd/archive.h). */
#include <stdio.h>

#include "base/codec.h"
#include "base/duration.h"
#include "base/hex.h"
#include "base/hlc.h"
#include "base/must.h"
#include "base/units.h"
#include "cluster/write_stop.h"
#include "cluster_commands.h"
#include "node_int.h"
#include "pd/archive.h"
#include "pd/last_backup.h"
#include "pd/paused.h"
#include "pd/redis_options.h"
#include "pd/revisions.h"
#include "pd/rules.h"

static void set_time(struct value *map, const char *name, uint64_t ms)
{
    char text[UNITS_TEXT_MAX];
    units_print_time((int64_t)ms, text);
    value_set_text(map, name, text);
}

static bool is_standby(const struct node *n)
{
    return pd_paused_get(n->pd, PD_PAUSED_STANDBY).is_paused;
}

struct settings {
    struct pd *pd;
    struct value *list;
};

static void add_settings(void *user, const struct storage_namespace *ns)
{
    const struct settings *s = user;
    struct value *v = value_add_map(s->list);
    struct pd_paused_state pause = pd_paused_get(s->pd, ns->id);
    value_set_number(v, "id", ns->id);
    value_set_number(v, "replicas", pd_get_replicas(s->pd, ns->id));
    if (pause.is_paused)
        value_set_number(v, "still_ms", (double)hlc_physical(pause.still_at));
}

/* Says whether the scripts have other hard rules than those in force: `retains_rules` if these may be retained. */
static void describe_rules(struct node *n, struct value *ret)
{
    struct pd_view view;
    struct value rules = { 0 };
    if (pd_get_recent_view(n->pd, &view, NULL) == ERR_OK)
        pd_describe_rules(n->pd, &view, script_host_rules_digest(n->scripts), &rules);
    value_set_bool(ret, "retains_rules", !value_get_bool(&rules, "in_force", false));
    value_set_bool(ret, "awaits_consent", value_get_bool(&rules, "awaits_consent", false));
    value_set_u64(ret, "digest_in_force", pd_rules_digest(pd_rules_in_force(n->pd)));
    value_set_u64(ret, "digest_of_leader", script_host_rules_digest(n->scripts));
    value_put_nil(&rules);
}

/* Lists the rules in force that choose the stores of some keys. */
static void list_placing_rules(const struct pd_rules *table, struct value *list)
{
    for (size_t i = 0; table != NULL && i < table->count; i++) {
        const struct pd_rule *rule = &table->items[i];
        if (pd_rule_places_rows(rule))
            value_put_bytes(value_add(list), value_get_bytes(rule->fields, "name", BYTES("")));
    }
}

/* Lists in hex the keys of a namespace at which other hard rules begin to hold. */
static err_t describe_bounds(struct node *n, uint32_t ns, struct value *list, struct err *e)
{
    struct pd_view view;
    err_t rc = pd_get_stores(n->pd, &view, e);
    for (size_t i = 0; rc == ERR_OK && view.rules != NULL && i < view.rules->segment_count; i++) {
        struct bytes key = view.rules->segments[i].from;
        if (key.len <= sizeof ns || load_u32_be(key.data) != ns)
            continue;
        struct value *hex = value_add(list);
        value_put_text(hex, "");
        must(hex_encode(bytes_from(key.data + sizeof ns, key.len - sizeof ns), &hex->bytes));
    }
    return rc;
}

/* Adds what the commands for repositories must know about the cluster itself. */
static err_t describe_cluster(struct node *n, struct value *ret, struct err *e)
{
    const struct pd_archive *archive = pd_archive_get(n->pd);
    struct buf marks = { 0 };
    value_set_text(ret, "owner", archive->owner);
    value_set_text(ret, "state", archive->state);
    value_set_number(ret, "reported_ms", (double)archive->reported_ms);
    value_set_bool(ret, "can_register", true); /* release 0.7 looks for it */
    list_placing_rules(pd_rules_in_force(n->pd), value_set_list(ret, "placing_rules"));
    value_set_text(ret, "event_classes", pd_get_event_classes(n->pd));
    storage_namespaces(n->store, add_settings,
                       &(struct settings){ n->pd, value_set_list(ret, "namespaces") });
    err_t rc = pd_last_backup_marks(n->pd, &marks, e);
    struct value *list = value_set_list(ret, "marks");
    for (size_t at = 0; at < marks.len; at += PD_LAST_BACKUP_MARK_BYTES) {
        char hex[2 * PD_LAST_BACKUP_MARK_BYTES + 1];
        hex_print(bytes_from(marks.data + at, PD_LAST_BACKUP_MARK_BYTES), hex);
        value_put_text(value_add(list), hex);
    }
    uint64_t now_ms = env_wall(n->env) / MS;
    value_set_number(ret, "now_ms", (double)now_ms);
    buf_free(&marks);
    return rc;
}

static void set_unless_empty(struct value *map, const char *name, const char *text)
{
    if (text[0] != '\0')
        value_set_text(map, name, text);
}

static void describe_repository(const struct pd *pd, const struct pd_archive *a, bool with_cluster,
                                struct value *ret)
{
    value_set_text(ret, "repository", a->repository);
    value_set_text(ret, "id", a->id);
    set_time(ret, "time", a->time_ms);
    value_set_number(ret, "delay_ms", (double)pd_archive_delay_ms(pd, a));
    value_set_number(ret, "alert_after_ms", (double)a->alert_after_ms);
    if (pd_archive_has_recent_gap(pd, a))
        set_time(ret, "gap_from", a->gap_from_ms);
    if (pd_archive_has_recent_gap(pd, a) && a->gap_to_ms != 0)
        set_time(ret, "gap_to", a->gap_to_ms);
    set_unless_empty(ret, "unprotected", a->unprotected);
    set_unless_empty(ret, "problem", a->problem);
    if (!with_cluster)
        return;
    value_set_number(ret, "time_ms", (double)a->time_ms);
    value_set_number(ret, "reported_ms", (double)a->reported_ms);
    value_set_number(ret, "gap_from_ms", (double)a->gap_from_ms);
    value_set_number(ret, "gap_to_ms", (double)a->gap_to_ms);
    value_set_u64(ret, "keep_after", a->keep_after);
    value_set_u64(ret, "stamp", a->stamp);
    value_set_u64(ret, "backup_stamp", a->backup_stamp);
}

static void describe_changes(struct node *n, bool with_cluster, struct value *ret)
{
    const struct pd_archive *a = pd_archive_slowest(n->pd);
    if (is_standby(n))
        value_set_bool(ret, "is_standby", true);
    if (a->time_ms != 0) {
        set_time(ret, "changes_time", a->time_ms);
        value_set_number(ret, "changes_delay_ms", (double)pd_archive_delay_ms(n->pd, a));
        value_set_number(ret, "changes_alert_after_ms", (double)a->alert_after_ms);
        value_set_text(ret, "changes_repository", a->repository);
        set_unless_empty(ret, "changes_problem", a->problem);
    }
    struct value *list =
        a->time_ms != 0 || with_cluster ? value_set_list(ret, "repositories") : NULL;
    for (size_t i = 0; list != NULL && (a = pd_archive_at(n->pd, i)) != NULL; i++)
        describe_repository(n->pd, a, with_cluster, value_add_map(list));
    set_unless_empty(ret, "not_promotable", pd_archive_get(n->pd)->not_promotable);
}

/* A gap that is closed does not count, because nothing can be done about it. */
static bool are_changes_safe(const struct pd *pd)
{
    const struct pd_archive *a;
    for (size_t i = 0; (a = pd_archive_at(pd, i)) != NULL; i++)
        if (pd_archive_is_overdue(pd, a) || (a->gap_from_ms != 0 && a->gap_to_ms == 0) ||
            a->unprotected[0] != '\0' || a->not_promotable[0] != '\0')
            return false;
    return true;
}

/* Adds the running stores whose waiting changes take more than half of their limit. One that has dropped changes makes
 * the status bad. */
static void describe_stores_near_limit(struct node *n, struct value *ret)
{
    struct pd_view view;
    struct value *list = NULL;
    bool has_dropped = false;
    if (is_standby(n) || pd_get_stores(n->pd, &view, NULL) != ERR_OK)
        return;
    for (const struct pd_store_view *s = view.stores; s < view.stores + view.store_count; s++) {
        const struct pd_waiting_changes *c = pd_waiting_changes_of(n->pd, s->id);
        if (c->waiting_bytes <= c->limit_bytes / 2 || strcmp(s->state, "down") == 0 ||
            strcmp(s->state, "removed") == 0)
            continue;
        list = list != NULL ? list : value_set_list(ret, "stores_near_limit");
        struct value *row = value_add_map(list);
        value_set_u64(row, "store", s->id);
        value_set_number(row, "waiting_bytes", (double)c->waiting_bytes);
        value_set_number(row, "limit_bytes", (double)c->limit_bytes);
        value_set_number(row, "dropped_bytes", (double)c->dropped_bytes);
        has_dropped |= c->dropped_bytes > 0;
    }
    if (has_dropped)
        value_set_bool(ret, "ok", false);
}

NODE_CLUSTER_COMMAND(backup_status)
{
    const struct pd_last_backup *b = pd_last_backup_get(n->pd);
    const char *problem = pd_last_backup_problem(n->pd);
    uint64_t age_ms = pd_last_backup_age_ms(n->pd);
    bool with_cluster = value_get_bool(arguments, "with_cluster", false);
    bool is_good = b->time_ms != 0 && problem[0] == '\0' &&
                   (b->alert_after_ms == 0 || age_ms <= b->alert_after_ms);
    (void)durable;
    value_put_map(ret);
    value_set_bool(ret, "ok", (is_good || is_standby(n)) && are_changes_safe(n->pd));
    if (b->time_ms != 0) {
        set_time(ret, "time", b->time_ms);
        value_set_number(ret, "age_ms", (double)age_ms);
        value_set_number(ret, "alert_after_ms", (double)b->alert_after_ms);
        value_set_text(ret, "repository", b->repository);
        value_set_text(ret, "name", b->name);
    }
    if (b->checked_ms != 0)
        set_time(ret, "checked", b->checked_ms);
    set_unless_empty(ret, "problem", problem);
    describe_changes(n, with_cluster, ret);
    node_write_stop_describe(pd_paused_get(n->pd, PD_PAUSED_WRITES).still_at, ret);
    if (value_get(arguments, "bounds_in") != NULL)
        return describe_bounds(n, (uint32_t)value_get_u64(arguments, "bounds_in", 0),
                               value_set_list(ret, "bounds"), e);
    if (value_get_bool(arguments, "with_rules", false))
        describe_rules(n, ret);
    if (with_cluster)
        return describe_cluster(n, ret, e);
    describe_stores_near_limit(n, ret);
    return ERR_OK;
}

static void take_text(const struct value *arguments, const char *name, char *to, size_t cap)
{
    struct bytes text = value_get_bytes(arguments, name, BYTES(""));
    snprintf(to, cap, "%.*s", (int)text.len, text.len > 0 ? (const char *)text.data : "");
}

NODE_CLUSTER_COMMAND(backup_record)
{
    struct pd_last_backup b = { .time_ms = value_get_u64(arguments, "time_ms", 0) };
    if (b.time_ms != 0) {
        b.alert_after_ms = value_get_u64(arguments, "alert_after_ms", 0);
        b.checked_ms = value_get_u64(arguments, "checked_ms", 0);
        take_text(arguments, "repository", b.repository, sizeof b.repository);
        take_text(arguments, "name", b.name, sizeof b.name);
        take_text(arguments, "problem", b.problem, sizeof b.problem);
    }
    err_t rc = pd_last_backup_set(n->pd, &b, e);
    *durable = true;
    return rc == ERR_OK ? node_cluster_backup_status(n, arguments, ret, durable, e) : rc;
}

static void take_repository(const struct value *arguments, struct pd_archive *a)
{
    take_text(arguments, "id", a->id, sizeof a->id);
    if (a->id[0] == '\0')
        return;
    take_text(arguments, "unprotected", a->unprotected, sizeof a->unprotected);
    a->keep_after = value_get_u64(arguments, "keep_after", 0);
    a->stamp = value_get_u64(arguments, "stamp", 0);
    a->gap_from_ms = value_get_u64(arguments, "gap_from_ms", 0);
    a->gap_to_ms = value_get_u64(arguments, "gap_to_ms", 0);
}

/* Only the owner replaces the record, or whoever names that owner: so of two processes one goes on. */
static err_t record_progress(struct node *n, const struct value *arguments, bool of_standby,
                             struct value *ret, struct err *e)
{
    const char *owner = pd_archive_get(n->pd)->owner;
    struct pd_archive a = { .time_ms = value_get_u64(arguments, "time_ms", 0),
                            .alert_after_ms = value_get_u64(arguments, "alert_after_ms", 0) };
    take_text(arguments, "owner", a.owner, sizeof a.owner);
    take_text(arguments, "repository", a.repository, sizeof a.repository);
    take_text(arguments, "problem", a.problem, sizeof a.problem);
    take_text(arguments, "state", a.state, sizeof a.state);
    if (of_standby)
        take_text(arguments, "not_promotable", a.not_promotable, sizeof a.not_promotable);
    else
        take_repository(arguments, &a);
    if (of_standby != is_standby(n))
        return err_set(e, ERR_FAILED_PRECONDITION, "this cluster is %s standby",
                       is_standby(n) ? "a" : "no");
    if (!of_standby && a.time_ms != 0 && a.id[0] == '\0')
        return err_set(e, ERR_UPGRADE_REQUIRED,
                       "the report names no repository id: run flotilla backup follow of release "
                       "0.7 or later");
    bool is_owner = a.owner[0] == '\0' || strcmp(a.owner, owner) == 0 ||
                    bytes_equal(value_get_bytes(arguments, "replaces", BYTES("")), BYTES(owner));
    value_put_map(ret);
    value_set_bool(ret, "is_owner", is_owner);
    value_set_u64(ret, "stamp", region_hlc(n->regions));
    return is_owner ? pd_archive_set(n->pd, &a, e) : ERR_OK;
}

NODE_CLUSTER_COMMAND(backup_progress)
{
    *durable = true;
    return record_progress(n, arguments, /* of_standby */ false, ret, e);
}

NODE_CLUSTER_COMMAND(backup_receipt)
{
    struct pd_archive a;
    take_text(arguments, "id", a.id, sizeof a.id);
    value_put_map(ret);
    *durable = true;
    return pd_archive_note_backup(n->pd, a.id, value_get_u64(arguments, "stamp", 0), e);
}

NODE_CLUSTER_COMMAND(backup_retire)
{
    struct pd_archive a;
    if (is_standby(n))
        return err_set(e, ERR_FAILED_PRECONDITION,
                       "this cluster is a standby, and writes to no repository: check --endpoint");
    take_text(arguments, "repository", a.repository, sizeof a.repository);
    value_put_map(ret);
    value_set_text(ret, "retired", a.repository);
    *durable = true;
    return pd_archive_retire(n->pd, a.repository, e);
}

/* It needs more rights, because the record of a standby decides which rows that has. */
NODE_CLUSTER_COMMAND(standby_progress)
{
    *durable = true;
    return record_progress(n, arguments, /* of_standby */ true, ret, e);
}

/* A late request must not stop a cluster that was promoted meanwhile. A promotion drops the namespace `home`, and only
 * then the state. */
NODE_CLUSTER_COMMAND(backup_standby)
{
    struct pd_paused_state state = { .is_paused = value_get_bool(arguments, "is_standby", false) };
    const struct storage_namespace *home =
        storage_namespace_by_id(n->store, (uint32_t)value_get_u64(arguments, "home", 0));
    if (state.is_paused && !is_standby(n) &&
        (home == NULL || storage_namespace_is_dropped(home) ||
         pd_archive_get(n->pd)->state[0] != '\0'))
        return err_set(e, ERR_FAILED_PRECONDITION,
                       "this cluster was promoted, and cannot become a standby again");
    value_put_map(ret);
    *durable = true;
    if (!state.is_paused && is_standby(n)) /* the other namespaces have had their RestoreEnd */
        pd_rewinds_note_restore(n->pd, n->store, PD_PAUSED_STANDBY);
    return pd_paused_set(n->pd, n->store, PD_PAUSED_STANDBY, state, e);
}
