#include "pd/archive.h"

#include "base/duration.h"
#include "codec.h"
#include "pd_int.h"
#include "proto/backuppb.h"

err_t pd_archive_set(struct pd *pd, const struct pd_archive *archive, struct err *e)
{
    err_t rc = pd_check_version(pd, PD_VERSION_ARCHIVE, e);
    if (rc != ERR_OK)
        return rc;
    pd->archive = *archive;
    pd->archive.reported_ms = env_wall(pd->env) / MS;
    pd->archive.unsaved = true;
    return ERR_OK;
}

const struct pd_archive *pd_archive_get(const struct pd *pd)
{
    return &pd->archive;
}

/* A moment in the future, which a wrong clock has left, counts from its report. */
uint64_t pd_archive_delay_ms(const struct pd *pd)
{
    const struct pd_archive *a = &pd->archive;
    uint64_t since = a->time_ms < a->reported_ms ? a->time_ms : a->reported_ms;
    uint64_t now = since != 0 ? env_wall(pd->env) / MS : 0;
    return now > since ? now - since : since - now;
}

static bool from_message(const PbArchiveProgress *m, struct pd_archive *a)
{
    *a = (struct pd_archive){ .time_ms = m->time_ms,
                              .alert_after_ms = m->alert_after_ms,
                              .reported_ms = m->reported_ms };
    pd_codec_cut_text(m->owner, a->owner, sizeof a->owner);
    pd_codec_cut_text(m->repository, a->repository, sizeof a->repository);
    pd_codec_cut_text(m->problem, a->problem, sizeof a->problem);
    pd_codec_cut_text(m->state, a->state, sizeof a->state);
    return true;
}

static PbArchiveProgress *to_message(const struct pd_archive *a, struct arena *arena)
{
    return PB_NEW(arena, ArchiveProgress, .time_ms = a->time_ms,
                  .alert_after_ms = a->alert_after_ms, .reported_ms = a->reported_ms,
                  .owner = PB_TEXT(a->owner), .repository = PB_TEXT(a->repository),
                  .problem = PB_TEXT(a->problem), .state = PB_TEXT(a->state));
}

#define SETTING         archive
#define SETTING_TYPE    struct pd_archive
#define SETTING_MESSAGE PbArchiveProgress_descriptor
#define SETTING_RECORD  pd_archive_record
#define SETTING_DAMAGED "the record of the archived changes is damaged"
#include "setting.inc"

const struct pd_record pd_archive_record = { .row = "!pd|archive", SETTING_SAVED };
