#include "pd/last_backup.h"

#include "codec.h"
#include "pd_int.h"
#include "proto/backuppb.h"

static void take_message(struct pd_last_backup *b, const PbLastBackup *m)
{
    *b = (struct pd_last_backup){ .time_ms = m->time_ms, .alert_after_ms = m->alert_after_ms };
    pd_codec_cut_text(m->repository, b->repository, sizeof b->repository);
    pd_codec_cut_text(m->name, b->name, sizeof b->name);
}

err_t pd_last_backup_set(struct pd *pd, uint64_t time_ms, uint64_t alert_after_ms,
                         struct bytes repository, struct bytes name, struct err *e)
{
    err_t rc = pd_check_version(pd, PD_VERSION_LAST_BACKUP, e);
    if (rc != ERR_OK)
        return rc;
    take_message(&pd->backup, PB(LastBackup, .time_ms = time_ms, .alert_after_ms = alert_after_ms,
                                 .repository = to_pb(repository), .name = to_pb(name)));
    pd->backup.unsaved = true;
    return ERR_OK;
}

const struct pd_last_backup *pd_last_backup_get(const struct pd *pd)
{
    return &pd->backup;
}

uint64_t pd_last_backup_age_ms(const struct pd *pd)
{
    uint64_t then = pd->backup.time_ms, now = then != 0 ? pd_now_ms(pd) : 0;
    return now > then ? now - then : 0;
}

static err_t load_backup(struct pd *pd, uint64_t id, struct bytes row, struct err *e)
{
    struct arena arena = PD_ARENA;
    const PbLastBackup *m = PB_DECODE(LastBackup, row, &arena, NULL);
    (void)id;
    if (m != NULL)
        take_message(&pd->backup, m);
    arena_free(&arena);
    return m != NULL ? ERR_OK
                     : err_set(e, ERR_CORRUPTION, "the record of the last backup is damaged");
}

static bool is_backup_unsaved(const struct pd *pd)
{
    return pd->backup.unsaved;
}

static void save_backup(struct pd *pd, struct pd_rows *rows)
{
    struct pd_last_backup *b = &pd->backup;
    PbLastBackup *m = PB(LastBackup, .time_ms = b->time_ms, .alert_after_ms = b->alert_after_ms,
                         .repository = PB_TEXT(b->repository), .name = PB_TEXT(b->name));
    pd_codec_put_row(rows, pd_last_backup_record.row, /* id */ 0, &m->base);
    b->unsaved = false;
}

static void end_backup(struct pd *pd)
{
    pd->backup = (struct pd_last_backup){ 0 };
}

const struct pd_record pd_last_backup_record = {
    .row = "!pd|backup",
    .load = load_backup,
    .is_unsaved = is_backup_unsaved,
    .save = save_backup,
    .end = end_backup,
};
