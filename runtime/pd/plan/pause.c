#include "pd/pause.h"

#include "base/utf8.h"
#include "codec.h"
#include "pd_int.h"

uint64_t pd_pause_left_ms(const struct pd *pd)
{
    uint64_t until = pd->pause.until_ms, now = until != 0 ? pd_now_ms(pd) : 0;
    return until > now ? until - now : 0;
}

const struct pd_pause *pd_pause_get(const struct pd *pd)
{
    return &pd->pause;
}

err_t pd_pause_set(struct pd *pd, uint64_t ms, bool repairs, struct bytes reason, struct bytes by,
                   struct err *e)
{
    struct pd_pause pause = { .repairs = repairs, .unsaved = true };
    err_t rc = pd_check_leader(pd, e);
    if (rc != ERR_OK)
        return rc;
    if (ms > UINT64_C(86400000) * PD_PAUSE_DAYS_MAX)
        return err_set(e, ERR_INVALID_ARGUMENT, "a pause lasts at most %dd", PD_PAUSE_DAYS_MAX);
    if (!pd_codec_text(to_pb(reason), pause.reason, sizeof pause.reason) ||
        !pd_codec_is_printable(reason))
        return err_set(e, ERR_INVALID_ARGUMENT,
                       "the reason must be one line of printable UTF-8, with at most %zu bytes",
                       sizeof pause.reason - 1);
    pd_codec_cut_text(to_pb(utf8_cut(by, sizeof pause.by - 1)), pause.by, sizeof pause.by);
    pause.until_ms = ms > 0 ? pd_now_ms(pd) + ms : 0;
    pd->pause = pause;
    logger_info(pd->log, "the pause of the policies has changed", logger_text("by", pause.by),
                logger_u64("seconds", ms / 1000), logger_text("reason", pause.reason));
    pd_schedule_save(pd);
    pd_schedule_plan(pd);
    return ERR_OK;
}

/* ---- Proposals ---- */

/* Returns true if a move replaces a replica that cannot stay, adds a missing one, or removes a surplus one. */
static bool move_repairs(const struct pd *pd, const struct pd_region *r,
                         const struct pd_region_view *view, const struct pd_proposal *p)
{
    unsigned all[2] = { 0 }, staying[2] = { 0 }; /* voters, learners */
    const unsigned wanted[2] = { view->replicas, view->learners };
    for (size_t i = 0; i < view->peer_count; i++) {
        all[view->peers[i].learner]++;
        staying[view->peers[i].learner] += !pd_is_urgent(pd, r, view->peers[i].store);
    }
    if (p->from_store == 0)
        return staying[p->learner] < wanted[p->learner];
    return pd_is_urgent(pd, r, p->from_store) ||
           (p->to_store == 0 && (all[0] > wanted[0] || all[1] > wanted[1]));
}

bool pd_pause_drops(const struct pd *pd, const struct pd_proposal *p)
{
    const struct pd_region *r = pd_regions_find(&pd->regions, p->region_id);
    if (r == NULL || pd_pause_left_ms(pd) == 0)
        return false;
    struct pd_region_view view = pd_view_region(pd, r);
    switch (p->kind) {
    case PD_MERGE:
        return true;
    case PD_SPLIT:
        return pd->pause.repairs || !(view.straddles || view.split_namespace != 0);
    case PD_MOVE:
        return pd->pause.repairs || !move_repairs(pd, r, &view, p);
    case PD_TRANSFER_LEADER: /* a step of a directive, if that moves the leader's replica */
        return view.from != view.leader_store &&
               (pd->pause.repairs || !pd_is_urgent(pd, r, view.leader_store));
    default:
        return false;
    }
}

/* ---- The record ---- */

static bool from_message(const PbPause *m, struct pd_pause *ret)
{
    *ret = (struct pd_pause){ .until_ms = m->until_ms, .repairs = m->repairs };
    pd_codec_cut_text(m->reason, ret->reason, sizeof ret->reason);
    pd_codec_cut_text(m->by, ret->by, sizeof ret->by);
    return true;
}

static PbPause *to_message(const struct pd_pause *p, struct arena *arena)
{
    if (p->until_ms == 0)
        return NULL;
    return PB_NEW(arena, Pause, .until_ms = p->until_ms, .repairs = p->repairs,
                  .reason = PB_TEXT(p->reason), .by = PB_TEXT(p->by));
}

#define SETTING         pause
#define SETTING_TYPE    struct pd_pause
#define SETTING_MESSAGE PbPause_descriptor
#define SETTING_RECORD  pd_pause_record
#define SETTING_DAMAGED "the pause of the policies is damaged"
#include "records/setting.inc"

const struct pd_record pd_pause_record = { .row = "!pd|pause", SETTING_SAVED };
