/* A restored namespace that keeps still (pd/paused.h). It is paused under its temporary name, so no timer runs between
 * the end of the restore and the pause. */
#include "admin.h"
#include "backup_settings.h"
#include "base/hlc.h"
#include "pd/version.h"
#include "restore_int.h"
#include "txn/row.h"

/* `*still_ms`: the time at which its expiry stands still; 0: it goes on. */
static bool must_pause(const struct restore *r, const struct target *t, uint64_t *still_ms)
{
    bool is_wanted = cli_given(r->cli, "paused") != NULL;
    *still_ms = 0;
    bool was_paused = backup_app_was_paused(t->source, still_ms);
    if (is_wanted && *still_ms == 0)
        *still_ms = hlc_physical(backup_chain_head(r->chain)->stamp);
    return t->mode.kind == MODE_TXN && t->fills == 0 && (is_wanted || was_paused);
}

int restore_check_pause(struct restore *r)
{
    uint64_t still_ms;
    for (const struct target *t = r->targets; t < r->targets + r->target_count; t++)
        if (r->cluster_version < PD_VERSION_PAUSED && must_pause(r, t, &still_ms))
            return r->code = cli_fail(
                       r->cli, CLI_NO,
                       "pausing \"%s\" needs cluster version %d: upgrade all stores and run flotilla cluster finalize",
                       t->name, PD_VERSION_PAUSED);
    return CLI_OK;
}

void restore_pause(struct restore *r)
{
    for (struct target *t = r->targets; t < r->targets + r->target_count; t++) {
        struct value arguments = { .kind = VALUE_MAP }, *answer = NULL;
        uint64_t still_ms;
        if (r->code != CLI_OK || !must_pause(r, t, &still_ms))
            continue;
        value_set_text(&arguments, "namespace", t->has_final_name ? t->name : t->temporary_name);
        value_set_number(&arguments, "still_ms", (double)still_ms);
        r->code = admin_call(r->cli, "app.import_pause", &arguments, &answer);
        t->is_paused = true;
        value_put_nil(&arguments);
        value_free(answer);
    }
}

void restore_note_timer(struct restore *r, struct target *t, const struct backup_row *row)
{
    struct txn_side side;
    if (t->source->app.len == 0 || t->is_paused || t->has_timers || row->kind != BACKUP_RAW ||
        !txn_side_decode(row->value, &side) || side.row.timer.id == 0)
        return;
    t->has_timers = true;
    cli_warn(r->cli,
             "\"%s\" has timers or jobs. They run when the restore ends, and may change its rows: "
             "to prevent that, restore it with --paused",
             t->name);
}

void restore_mention_pauses(const struct restore *r)
{
    for (const struct target *t = r->targets; t < r->targets + r->target_count; t++)
        if (t->is_paused)
            cli_warn(r->cli, "\"%s\" is paused, until `flotilla app resume -n %s`", t->name,
                     t->name);
}
