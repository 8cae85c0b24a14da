#include "pd/last_backup.h"

#include <stdio.h>

#include "base/codec.h"
#include "base/digest.h"
#include "base/duration.h"
#include "base/must.h"
#include "codec.h"
#include "pd_int.h"
#include "proto/backuppb.h"

enum { SKEW_MS = 15 * 60000 }; /* as in cli/lua/repository/clocks.lua */
#define IN_FUTURE "a clock was wrong, so its age is unknown"

static bool from_message(const PbLastBackup *m, struct pd_last_backup *b)
{
    *b = (struct pd_last_backup){ .time_ms = m->time_ms,
                                  .alert_after_ms = m->alert_after_ms,
                                  .checked_ms = m->checked_ms };
    pd_codec_cut_text(m->repository, b->repository, sizeof b->repository);
    pd_codec_cut_text(m->name, b->name, sizeof b->name);
    pd_codec_cut_text(m->problem, b->problem, sizeof b->problem);
    return true;
}

static PbLastBackup *to_message(const struct pd_last_backup *b, struct arena *arena)
{
    return PB_NEW(arena, LastBackup, .time_ms = b->time_ms, .alert_after_ms = b->alert_after_ms,
                  .repository = PB_TEXT(b->repository), .name = PB_TEXT(b->name),
                  .checked_ms = b->checked_ms, .problem = PB_TEXT(b->problem));
}

#define SETTING         backup
#define SETTING_TYPE    struct pd_last_backup
#define SETTING_MESSAGE PbLastBackup_descriptor
#define SETTING_RECORD  pd_last_backup_record
#define SETTING_DAMAGED "the record of the last backup is damaged"
#include "setting.inc"

err_t pd_last_backup_set(struct pd *pd, const struct pd_last_backup *backup, struct err *e)
{
    err_t rc = pd_check_leader(pd, e);
    if (rc != ERR_OK)
        return rc;
    pd->backup = *backup;
    pd->backup.unsaved = true;
    return ERR_OK;
}

const struct pd_last_backup *pd_last_backup_get(const struct pd *pd)
{
    return &pd->backup;
}

/* The next save makes this a lasting problem: otherwise the backup would look new when its time has come. */
static bool is_found_in_future(const struct pd *pd)
{
    return pd->backup.problem[0] == '\0' && pd->backup.time_ms > env_wall(pd->env) / MS + SKEW_MS;
}

const char *pd_last_backup_problem(const struct pd *pd)
{
    return is_found_in_future(pd) ? IN_FUTURE : pd->backup.problem;
}

uint64_t pd_last_backup_age_ms(const struct pd *pd)
{
    const struct pd_last_backup *b = &pd->backup;
    uint64_t now = b->time_ms != 0 ? env_wall(pd->env) / MS : 0;
    uint64_t age = now > b->time_ms ? now - b->time_ms : 0;
    return pd_last_backup_problem(pd)[0] != '\0' && age <= b->alert_after_ms
               ? b->alert_after_ms + 1000
               : age;
}

/* An incarnation also seeds hash tables, so clients must not learn it. */
static void append_mark(struct buf *to, struct bytes incarnation)
{
    struct digest digest = digest_of(incarnation);
    must_append(to, bytes_from(digest.bytes, PD_LAST_BACKUP_MARK_BYTES));
}

err_t pd_last_backup_marks(const struct pd *pd, struct buf *ret, struct err *e)
{
    const struct catalog_id *catalog = &pd->head.incarnation;
    if (pd->head.version == 0)
        return err_set(e, ERR_SERVER_IS_BUSY, "the cluster is being founded");
    append_mark(ret, bytes_from(catalog->bytes, sizeof catalog->bytes));
    for (size_t i = 0; i < pd->stores.count; i++) {
        const struct pd_store *s = &pd->stores.items[i]->store;
        uint8_t directory[8];
        store_u64(directory, s->incarnation);
        if (s->incarnation != 0 && !s->gateway && s->desired_state != PD_STORE_REMOVED)
            append_mark(ret, bytes_from(directory, sizeof directory));
    }
    return ERR_OK;
}

static bool is_backup_unsaved(const struct pd *pd)
{
    return is_setting_unsaved(pd) || is_found_in_future(pd);
}

static void save_backup(struct pd *pd, struct pd_rows *rows)
{
    struct pd_last_backup *b = &pd->backup;
    if (is_found_in_future(pd))
        snprintf(b->problem, sizeof b->problem, "%s", IN_FUTURE);
    save_setting(pd, rows);
}

const struct pd_record pd_last_backup_record = {
    .row = "!pd|backup",
    .load = load_setting,
    .is_unsaved = is_backup_unsaved,
    .save = save_backup,
    .end = end_setting,
};
