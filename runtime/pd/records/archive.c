#include "pd/archive.h"

#include <stdlib.h>

#include "base/duration.h"
#include "base/hlc.h"
#include "base/must.h"
#include "codec.h"
#include "pd_int.h"
#include "proto/backuppb.h"

enum { RECENT_MS = 24 * 3600 * 1000 };

static struct pd_archive *find(const struct pd_repositories *all, const char *id)
{
    for (size_t i = 0; i < all->count; i++)
        if (strcmp(all->items[i].id, id) == 0)
            return &all->items[i];
    return NULL;
}

static struct pd_archive *append(struct pd_repositories *all)
{
    all->items = must_realloc(all->items, (all->count + 1) * sizeof *all->items);
    all->items[all->count] = (struct pd_archive){ 0 };
    return &all->items[all->count++];
}

static err_t set_repository(struct pd_repositories *all, struct pd_archive a, struct err *e)
{
    struct pd_archive *known = find(all, a.id);
    if (known == NULL && all->count == PD_REPOSITORIES_MAX)
        return err_set(e, ERR_RESOURCE_EXHAUSTED,
                       "the cluster has %d repositories with continuous backup already: remove "
                       "one with flotilla backup retire",
                       PD_REPOSITORIES_MAX);
    known = known != NULL ? known : append(all);
    a.backup_stamp = known->backup_stamp;
    a.state[0] = '\0';
    *known = a;
    all->unsaved = true;
    return ERR_OK;
}

err_t pd_archive_set(struct pd *pd, const struct pd_archive *report, struct err *e)
{
    struct pd_archive a = *report;
    bool has_id = a.id[0] != '\0';
    a.reported_ms = env_wall(pd->env) / MS;
    a.unsaved = true;
    err_t rc = pd_check_leader(pd, e);
    if (rc == ERR_OK && has_id)
        rc = set_repository(&pd->repositories, a, e);
    if (rc != ERR_OK)
        return rc;
    if (!has_id && a.time_ms == 0 && pd->repositories.count > 0) {
        pd->repositories.count = 0;
        pd->repositories.unsaved = true;
    }
    pd->archive = a;
    return ERR_OK;
}

static bool is_named(const struct pd_archive *a, const char *name)
{
    return name[0] != '\0' && (strcmp(a->repository, name) == 0 || strcmp(a->id, name) == 0);
}

err_t pd_archive_retire(struct pd *pd, const char *name, struct err *e)
{
    struct pd_repositories *all = &pd->repositories;
    size_t before = all->count;
    bool is_last = pd->archive.time_ms != 0 && is_named(&pd->archive, name);
    all->count = 0;
    for (size_t i = 0; i < before; i++)
        if (!is_named(&all->items[i], name))
            all->items[all->count++] = all->items[i];
    all->unsaved |= all->count < before;
    if (is_last) { /* its `state` stays, because all repositories share that */
        pd->archive.time_ms = 0;
        pd->archive.unsaved = true;
    }
    return is_last || all->count < before
               ? ERR_OK
               : err_set(e, ERR_NOT_FOUND,
                         "the cluster knows no repository \"%s\": give a name or id that "
                         "flotilla backup status shows",
                         name);
}

err_t pd_archive_note_backup(struct pd *pd, const char *id, uint64_t stamp, struct err *e)
{
    struct pd_archive *a = find(&pd->repositories, id);
    if (a == NULL)
        return err_set(e, ERR_NOT_FOUND, "the cluster knows no repository \"%s\"", id);
    a->backup_stamp = stamp > a->backup_stamp ? stamp : a->backup_stamp;
    pd->repositories.unsaved = true;
    return ERR_OK;
}

/* ---- Queries ---- */

const struct pd_archive *pd_archive_get(const struct pd *pd)
{
    return &pd->archive;
}

const struct pd_archive *pd_archive_at(const struct pd *pd, size_t index)
{
    const struct pd_repositories *all = &pd->repositories;
    if (index < all->count)
        return &all->items[index];
    return index == all->count && pd->archive.time_ms != 0 && pd->archive.id[0] == '\0'
               ? &pd->archive
               : NULL;
}

/* A time in the future, which a wrong clock has left, counts from its report. */
uint64_t pd_archive_delay_ms(const struct pd *pd, const struct pd_archive *a)
{
    uint64_t since = a->time_ms < a->reported_ms ? a->time_ms : a->reported_ms;
    uint64_t now = since != 0 ? env_wall(pd->env) / MS : 0;
    return now > since ? now - since : since - now;
}

bool pd_archive_is_overdue(const struct pd *pd, const struct pd_archive *a)
{
    return a->alert_after_ms != 0 && pd_archive_delay_ms(pd, a) > a->alert_after_ms;
}

bool pd_archive_has_recent_gap(const struct pd *pd, const struct pd_archive *a)
{
    return a->gap_from_ms != 0 &&
           (a->gap_to_ms == 0 || a->gap_to_ms + RECENT_MS > env_wall(pd->env) / MS);
}

static bool is_slower(const struct pd *pd, const struct pd_archive *a, const struct pd_archive *b)
{
    if (pd_archive_is_overdue(pd, a) != pd_archive_is_overdue(pd, b))
        return pd_archive_is_overdue(pd, a);
    return pd_archive_delay_ms(pd, a) >= pd_archive_delay_ms(pd, b);
}

const struct pd_archive *pd_archive_slowest(const struct pd *pd)
{
    static const struct pd_archive none;
    const struct pd_archive *slowest = &none, *a;
    for (size_t i = 0; (a = pd_archive_at(pd, i)) != NULL; i++)
        slowest = is_slower(pd, a, slowest) ? a : slowest;
    return slowest;
}

uint64_t pd_archive_keep_after(const struct pd *pd)
{
    uint64_t lowest = 0;
    for (size_t i = 0; i < pd->repositories.count; i++) {
        uint64_t its = pd->repositories.items[i].keep_after;
        lowest = its != 0 && (lowest == 0 || its < lowest) ? its : lowest;
    }
    return lowest;
}

/* ---- The last report ---- */

static bool from_message(const PbArchiveProgress *m, struct pd_archive *a)
{
    *a = (struct pd_archive){ .time_ms = m->time_ms,
                              .alert_after_ms = m->alert_after_ms,
                              .reported_ms = m->reported_ms,
                              .keep_after = m->keep_after,
                              .stamp = m->stamp,
                              .backup_stamp = m->backup_stamp,
                              .gap_from_ms = m->gap_from_ms,
                              .gap_to_ms = m->gap_to_ms };
    pd_codec_cut_text(m->owner, a->owner, sizeof a->owner);
    pd_codec_cut_text(m->repository, a->repository, sizeof a->repository);
    pd_codec_cut_text(m->problem, a->problem, sizeof a->problem);
    pd_codec_cut_text(m->state, a->state, sizeof a->state);
    pd_codec_cut_text(m->id, a->id, sizeof a->id);
    pd_codec_cut_text(m->unprotected, a->unprotected, sizeof a->unprotected);
    pd_codec_cut_text(m->not_promotable, a->not_promotable, sizeof a->not_promotable);
    return true;
}

static PbArchiveProgress *to_message(const struct pd_archive *a, struct arena *arena)
{
    return PB_NEW(arena, ArchiveProgress, .time_ms = a->time_ms,
                  .alert_after_ms = a->alert_after_ms, .reported_ms = a->reported_ms,
                  .owner = PB_TEXT(a->owner), .repository = PB_TEXT(a->repository),
                  .problem = PB_TEXT(a->problem), .state = PB_TEXT(a->state), .id = PB_TEXT(a->id),
                  .keep_after = a->keep_after, .stamp = a->stamp, .backup_stamp = a->backup_stamp,
                  .gap_from_ms = a->gap_from_ms, .gap_to_ms = a->gap_to_ms,
                  .unprotected = PB_TEXT(a->unprotected),
                  .not_promotable = PB_TEXT(a->not_promotable));
}

#define SETTING         archive
#define SETTING_TYPE    struct pd_archive
#define SETTING_MESSAGE PbArchiveProgress_descriptor
#define SETTING_RECORD  pd_archive_record
#define SETTING_DAMAGED "the record of the archived changes is damaged"
#include "setting.inc"

const struct pd_record pd_archive_record = { .row = "!pd|archive", SETTING_SAVED };

/* ---- The repositories ---- */

static err_t load_repositories(struct pd *pd, uint64_t id, struct bytes row, struct err *e)
{
    struct arena arena = PD_ARENA;
    const PbRepositories *m = PB_DECODE(Repositories, row, &arena, NULL);
    bool is_good = m != NULL && m->n_items <= PD_REPOSITORIES_MAX;
    (void)id;
    for (size_t i = 0; is_good && i < m->n_items; i++)
        is_good = from_message(m->items[i], append(&pd->repositories));
    arena_free(&arena);
    return is_good ? ERR_OK : err_set(e, ERR_CORRUPTION, "the list of repositories is corrupt");
}

static bool are_repositories_unsaved(const struct pd *pd)
{
    return pd->repositories.unsaved;
}

static void save_repositories(struct pd *pd, struct pd_rows *rows)
{
    struct arena arena = { 0 };
    PbRepositories *m = PB_NEW(&arena, Repositories);
    for (size_t i = 0; i < pd->repositories.count; i++)
        PB_ADD(&arena, m, items, to_message(&pd->repositories.items[i], &arena));
    pd_codec_put_row(rows, pd_repositories_record.row, /* id */ 0, &m->base);
    pd->repositories.unsaved = false;
    arena_free(&arena);
}

static void end_repositories(struct pd *pd)
{
    free(pd->repositories.items);
    pd->repositories = (struct pd_repositories){ 0 };
}

const struct pd_record pd_repositories_record = {
    .row = "!pd|repositories",
    .load = load_repositories,
    .is_unsaved = are_repositories_unsaved,
    .save = save_repositories,
    .end = end_repositories,
};
