#include "region/change_log.h"

#include "base/container.h"
#include "base/duration.h"
#include "base/u64.h"
#include "region/lost_majority.h"
#include "integrity/waiting.h"
#include "region_int.h"

#define KEEP_NS    (3600 * SECOND)
#define RETIRED_NS (60 * SECOND) /* a process that has not registered asks again sooner */
#define HOLD_NS    (10 * SECOND) /* enough for a registration and a heartbeat */
#define WARNING_NS (60 * SECOND)
enum { DISK_SHARE = 10 };                        /* the default limit is the disk divided by this */
#define UNKNOWN_SHARE_BYTES (UINT64_C(16) << 30) /* if the disk does not report its size */
enum { NOT_HEARD = 1 }; /* `keep_after` from a start until the first heartbeat */

/* ---- Keeping ---- */

static void sync_run(struct env_job *job)
{
    storage_changes_sync(container_of(job, struct region_store, change_log.job)->store);
}

static void sync_done(struct env_job *job)
{
    struct region_store *rs = container_of(job, struct region_store, change_log.job);
    rs->change_log.is_syncing = false;
    region_change_log_sync(rs);
}

void region_change_log_sync(struct region_store *rs)
{
    if (rs->change_log.is_syncing || rs->closing || !storage_changes_need_sync(rs->store))
        return;
    rs->change_log.is_syncing = true;
    region_run_job(rs, rs->lanes.drain, &rs->change_log.job);
}

static uint64_t bytes_max(const struct region_store *rs)
{
    uint64_t chosen = rs->config.changes_disk_bytes;
    return chosen != 0 ? chosen : rs->change_log.share_bytes;
}

static void set_policy(struct region_store *rs)
{
    const struct region_change_log *log = &rs->change_log;
    uint64_t saved = u64_min(log->keep_after != 0 ? log->keep_after : UINT64_MAX,
                             env_now(rs->env) < log->held_until ? log->held_after : UINT64_MAX);
    storage_changes_set_policy(rs->store,
                               &(struct storage_changes_policy){
                                   .is_on = log->keep_after != 0 || env_now(rs->env) < log->until,
                                   .saved = saved,
                                   .buffer_bytes = rs->config.changes_buffer_bytes,
                                   .bytes_max = bytes_max(rs),
                                   .room_bytes = log->room_bytes,
                               });
}

void region_change_log_open(struct region_store *rs)
{
    bool was_on = storage_changes_stats(rs->store).is_on;
    rs->change_log = (struct region_change_log){ .until = was_on ? env_now(rs->env) + KEEP_NS : 0,
                                                 .keep_after = was_on ? NOT_HEARD : 0,
                                                 .room_bytes = UINT64_MAX,
                                                 .share_bytes = UINT64_MAX,
                                                 .job = { .run = sync_run, .done = sync_done } };
    set_policy(rs);
}

void region_change_log_keep(struct region_store *rs)
{
    rs->change_log.until = env_now(rs->env) + KEEP_NS;
    set_policy(rs);
    region_change_log_sync(rs);
    region_safe_want_saved(rs);
}

void region_change_log_keep_after(struct region_store *rs, uint64_t stamp)
{
    struct region_change_log *log = &rs->change_log;
    if (stamp == 0 && log->keep_after > NOT_HEARD)
        log->until = u64_min(log->until, env_now(rs->env) + RETIRED_NS);
    log->keep_after = stamp;
    set_policy(rs);
    region_change_log_sync(rs);
}

uint64_t region_change_log_kept_after(const struct region_store *rs)
{
    return rs->change_log.keep_after;
}

void region_change_log_hold(struct region_store *rs, uint64_t stamp)
{
    rs->change_log.held_after = stamp;
    rs->change_log.held_until = env_now(rs->env) + HOLD_NS;
    set_policy(rs);
}

void region_change_log_tick(struct region_store *rs, uint64_t room_bytes)
{
    struct region_change_log *log = &rs->change_log;
    log->room_bytes = room_bytes;
    if (rs->stats.disk_total != 0)
        log->share_bytes = rs->stats.disk_total / DISK_SHARE;
    else if (log->share_bytes == UINT64_MAX)
        log->share_bytes = UNKNOWN_SHARE_BYTES;
    set_policy(rs);
    region_change_log_sync(rs);
    struct storage_changes_stats stats = storage_changes_stats(rs->store);
    if (stats.dropped_bytes == log->dropped_bytes || env_now(rs->env) < log->next_warning)
        return;
    logger_warn(rs->log,
                "changes were dropped before a repository had them: check `flotilla backup status`",
                logger_text("advice", log->room_bytes < bytes_max(rs) ? "free disk space"
                                                                      : "raise backup.disk_bytes"),
                logger_u64("bytes", stats.dropped_bytes - log->dropped_bytes),
                logger_u64("limit_bytes", stats.limit_bytes));
    log->dropped_bytes = stats.dropped_bytes;
    log->next_warning = env_now(rs->env) + WARNING_NS;
}

/* ---- What the store has ---- */

/* Passes over ascending keys, and knows up to which stamp their replicas may lack changes. */
struct walk {
    struct buf notes;
    uint64_t floor;
    bool has_begun;
    uint64_t since;
    struct bytes end; /* `since` holds up to this key; empty: for all */
};

static void end_at(struct walk *w, struct bytes key)
{
    if (key.len > 0 && (w->end.len == 0 || bytes_compare(key, w->end) < 0))
        w->end = key;
}

static void walk_to(struct walk *w, struct bytes key)
{
    struct storage_changes_note note;
    if (w->has_begun && (w->end.len == 0 || bytes_compare(key, w->end) < 0))
        return;
    *w = (struct walk){ w->notes, w->floor, .has_begun = true, .since = w->floor };
    for (struct bytes rest = buf_bytes(&w->notes); storage_changes_next_note(&rest, &note);) {
        if (note.until != 0 || (note.keys.end.len > 0 && bytes_compare(note.keys.end, key) <= 0))
            continue;
        bool has_key = bytes_compare(note.keys.start, key) <= 0;
        w->since = has_key ? u64_max(w->since, note.since) : w->since;
        end_at(w, has_key ? note.keys.end : note.keys.start);
    }
}

/* Cuts the first keys with the same w->since off `rest`. False: no keys are left. */
static bool take_keys(struct walk *w, struct storage_range *rest, struct storage_range *ret)
{
    if (!rest->end_unbounded && bytes_compare(rest->start, rest->end) >= 0)
        return false;
    walk_to(w, rest->start);
    *ret = *rest;
    if (w->end.len > 0 && (rest->end_unbounded || bytes_compare(w->end, rest->end) < 0)) {
        ret->end = rest->start = w->end;
        ret->end_unbounded = false;
    } else {
        *rest = (struct storage_range){ 0 };
    }
    return true;
}

/* A store that has lost its engine continues its replicas without knowing what they had applied. */
static bool is_in_doubt(const struct region *r)
{
    return r->damage != NULL && (!region_is_alone(r) || region_waits(r));
}

void region_change_log_leave(struct region *r, const struct storage_range *keys)
{
    /* Less 1, because the next entry may share the stamp of the last one. */
    uint64_t safe = u64_max(r->safe.times[REGION_SAFE_SAVED], r->applied_hlc);
    struct storage_changes_note note = { .until = safe > 0 ? safe - 1 : 0 };
    struct storage_range rest = *keys;
    struct walk w = { 0 };
    w.floor = storage_changes_notes(r->rs->store, /* from */ 0, &w.notes);
    while (!is_in_doubt(r) && take_keys(&w, &rest, &note.keys)) {
        note.since = w.since;
        if (note.since < note.until)
            storage_changes_add_note(r->rs->store, &note);
    }
    buf_free(&w.notes);
}

void region_change_log_survey(struct region_store *rs, uint64_t from, uint64_t to,
                              void (*each)(void *user, const struct region_changes_span *span),
                              void (*each_part)(void *user, const struct region_changes_span *span),
                              void *user)
{
    struct storage_changes_note note;
    struct walk w = { 0 };
    w.floor = storage_changes_notes(rs->store, from, &w.notes);
    for (size_t i = 0; i < rs->ranges.count; i++) {
        struct region *r = rs->ranges.items[i]->region;
        if (r == NULL)
            continue;
        struct region_changes_span span = { r->meta.id, region_recoveries(r->meta.conf_ver),
                                            .until = to };
        /* Not `>=`: the next entry may share the stamp of the last one. */
        enum region_changes_state state = region_safe_time(r, REGION_SAFE_SAVED) > to
                                              ? REGION_CHANGES_WHOLE
                                              : REGION_CHANGES_LATE;
        for (struct storage_range rest = rs->ranges.items[i]->keys;
             take_keys(&w, &rest, &span.keys);) {
            uint64_t since = is_in_doubt(r) ? UINT64_MAX : u64_min(w.since, r->applied_hlc);
            span.since = from;
            span.state = since > from ? REGION_CHANGES_LOST : state;
            each(user, &span);
            span.since = since;
            span.state = state;
            if (since > from && since < to)
                each_part(user, &span);
        }
    }
    for (struct bytes rest = buf_bytes(&w.notes); storage_changes_next_note(&rest, &note);) {
        struct region_changes_span span = { .keys = note.keys,
                                            .since = u64_max(u64_max(note.since, w.floor), from),
                                            .until = u64_min(note.until, to),
                                            .state = REGION_CHANGES_WHOLE };
        if (span.since < span.until)
            each_part(user, &span);
    }
    buf_free(&w.notes);
}
