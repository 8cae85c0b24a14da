/* Commands about the last good backup (pd/last_backup.h). */
#include <stdio.h>

#include "base/duration.h"
#include "base/units.h"
#include "cluster_commands.h"
#include "node_int.h"
#include "pd/last_backup.h"

static void set_time(struct value *map, const char *name, uint64_t ms)
{
    char text[UNITS_TEXT_MAX];
    units_print_time((int64_t)ms, text);
    value_set_text(map, name, text);
}

/* Adds what `flotilla backup run` must know about the cluster itself. */
static err_t describe_cluster(struct node *n, struct value *ret, struct err *e)
{
    struct buf marks = { 0 };
    err_t rc = pd_last_backup_marks(n->pd, &marks, e);
    struct value *list = value_set_list(ret, "marks");
    for (size_t at = 0; at < marks.len; at += PD_LAST_BACKUP_MARK_BYTES) {
        char hex[2 * PD_LAST_BACKUP_MARK_BYTES + 1];
        for (size_t i = 0; i < PD_LAST_BACKUP_MARK_BYTES; i++)
            snprintf(hex + 2 * i, 3, "%02x", marks.data[at + i]);
        value_put_text(value_add(list), hex);
    }
    uint64_t now_ms = env_wall(n->env) / MS;
    value_set_number(ret, "now_ms", (double)now_ms);
    buf_free(&marks);
    return rc;
}

NODE_CLUSTER_COMMAND(backup_status)
{
    const struct pd_last_backup *b = pd_last_backup_get(n->pd);
    const char *problem = pd_last_backup_problem(n->pd);
    uint64_t age_ms = pd_last_backup_age_ms(n->pd);
    (void)durable;
    value_put_map(ret);
    value_set_bool(ret, "ok",
                   b->time_ms != 0 && problem[0] == '\0' &&
                       (b->alert_after_ms == 0 || age_ms <= b->alert_after_ms));
    if (b->time_ms != 0) {
        set_time(ret, "time", b->time_ms);
        value_set_number(ret, "age_ms", (double)age_ms);
        value_set_number(ret, "alert_after_ms", (double)b->alert_after_ms);
        value_set_text(ret, "repository", b->repository);
        value_set_text(ret, "name", b->name);
    }
    if (b->checked_ms != 0)
        set_time(ret, "checked", b->checked_ms);
    if (problem[0] != '\0')
        value_set_text(ret, "problem", problem);
    return value_get_bool(arguments, "with_cluster", false) ? describe_cluster(n, ret, e) : ERR_OK;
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
