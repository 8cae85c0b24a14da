/* Reads log entries back into memory, because a follower lacks them or because they must be applied. A window is a
 * range of entries that were read back. A region has at most REGION_WINDOWS windows. Each is freed when it was not used
 * for a while. */
#include "region_int.h"

#include <assert.h>
#include <stdlib.h>

#include "base/container.h"
#include "base/must.h"

struct region_entry *region_window_get(struct region *r, raft_index index)
{
    for (unsigned i = 0; i < REGION_WINDOWS; i++) {
        struct region_window *w = r->log.windows[i];
        if (w == NULL || w->reading || index < w->lo || index >= w->hi)
            continue;
        struct region_entry *entry = w->entries[index - w->lo];
        raft_term term;
        if (raft_term_of(r->raft, index, &term) && term != entry->term)
            continue; /* the log now has another entry at this index */
        w->used = r->rs->ticks;
        return entry;
    }
    return NULL;
}

static void window_clear(struct region_window *w)
{
    for (raft_index i = w->lo; w->entries != NULL && i < w->hi; i++)
        region_entry_unref(w->entries[i - w->lo]);
    free(w->entries);
    w->entries = NULL;
    w->lo = w->hi = 0;
}

static void window_free(struct region_window *w)
{
    window_clear(w);
    w->region->rs->log_writer.windows--;
    buf_free(&w->bytes);
    free(w->read_ents);
    free(w);
}

/* Reads the window's entries from the log. Runs in the READ lane. */
static void read_run(struct env_job *job)
{
    struct region_window *w = container_of(job, struct region_window, job);
    struct region_store *rs = w->region->rs;
    const struct region_limits *limits = &rs->config.limits;
    w->rc = storage_entries(rs->store, w->region->meta.id, w->lo, w->hi, w->bytes_max,
                            limits->window_max, &w->bytes, w->read_ents, &w->count, &w->error);
}

/* Fills w->entries with copies of the entries that the job has read. Stops at the first one that the log has replaced
 * meanwhile, or for which there is no memory. */
static void keep_entries(struct region_window *w)
{
    struct region *r = w->region;
    uint32_t n = 0;
    w->entries = calloc(w->count, sizeof(void *));
    for (; w->entries != NULL && n < w->count; n++) {
        const struct raft_ent *ent = &w->read_ents[n];
        raft_term term;
        if (!raft_term_of(r->raft, ent->index, &term) || term != ent->term)
            break;
        struct region_entry *entry = region_entry_new(ent->len);
        if (entry == NULL)
            break;
        entry->term = ent->term;
        entry->index = ent->index;
        entry->type = ent->type;
        if (ent->len > 0)
            memcpy(entry->data, ent->data, ent->len);
        w->entries[n] = entry;
    }
    w->hi = w->lo + n;
}

/* Called when read_run() has ended. If it has read the entries, the region continues to apply them, and to send them to
 * members that lack them. */
static void read_done(struct env_job *job)
{
    struct region_window *w = container_of(job, struct region_window, job);
    struct region *r = w->region;
    w->reading = false;
    w->used = r->rs->ticks;
    if (w->rc == ERR_OK && !r->rs->closing)
        keep_entries(w);
    else
        w->hi = w->lo; /* the window stays empty */
    buf_free(&w->bytes);
    bool is_temporary = w->rc == ERR_NOT_FOUND || err_is_shortage(w->rc);
    /* While the store starts, even a temporary error stops it. Otherwise region_recover() would retry for ever. */
    if (w->rc != ERR_OK && (!is_temporary || r->rs->recovery.running)) {
        region_fail(r->rs, w->rc, &w->error);
        return;
    }
    if (w->rc != ERR_OK)
        return; /* the next heartbeat or region_merge_tick() requests the entries again */
    region_apply_continue(r);
    if (r->retired != NULL)
        return; /* it sends nothing more, so a snapshot that raft_kick() takes would never be offered */
    for (unsigned i = 0; i < r->meta.conf.n; i++)
        raft_kick(r->raft, r->meta.conf.id[i]);
    region_schedule(r);
}

/* Returns a window into which entries can be read: a new one, or else the least recently used one. NULL: entries are
 * being read into all of them. */
static struct region_window *window_to_fill(struct region *r)
{
    struct region_window *best = NULL;
    for (unsigned i = 0; i < REGION_WINDOWS; i++) {
        struct region_window *w = r->log.windows[i];
        if (w == NULL) {
            w = r->log.windows[i] = must_calloc(1, sizeof *w);
            w->region = r;
            r->rs->log_writer.windows++;
            w->job = (struct env_job){ .run = read_run, .done = read_done };
            return w;
        }
        if (!w->reading && (best == NULL || w->used < best->used))
            best = w;
    }
    return best;
}

void region_window_read(struct region *r)
{
    raft_index lo = r->log.wanted, hi = raft_last(r->raft) + 1;
    r->log.wanted = 0;
    for (unsigned i = 0; i < REGION_WINDOWS; i++)
        if (r->log.windows[i] != NULL && r->log.windows[i]->reading && r->log.windows[i]->lo == lo)
            return; /* these entries are being read already */
    struct region_window *w = lo < hi && r->rs->lanes.read != NULL ? window_to_fill(r) : NULL;
    if (w == NULL)
        return; /* region_payload() will request the entries again */
    window_clear(w);
    if (w->read_ents == NULL &&
        (w->read_ents = malloc(r->rs->config.limits.window_max * sizeof *w->read_ents)) == NULL)
        return;
    /* a store that returns needs entries of all regions at once */
    w->bytes_max = r->rs->config.cache_bytes / 2 / r->rs->log_writer.windows;
    if (w->bytes_max > r->rs->config.limits.window_bytes)
        w->bytes_max = r->rs->config.limits.window_bytes;
    w->lo = lo;
    w->hi = hi;
    w->reading = true;
    w->error = (struct err){ 0 };
    region_run_job(r->rs, r->rs->lanes.read, &w->job);
}

void region_window_trim(struct region *r)
{
    for (unsigned i = 0; i < REGION_WINDOWS; i++) {
        struct region_window *w = r->log.windows[i];
        if (w == NULL || w->reading || r->rs->ticks - w->used < r->rs->config.limits.window_ticks)
            continue;
        window_free(w);
        r->log.windows[i] = NULL;
    }
}

void region_window_close(struct region *r)
{
    for (unsigned i = 0; i < REGION_WINDOWS; i++)
        if (r->log.windows[i] != NULL) {
            assert(!r->log.windows[i]->reading); /* the READ lane is closed */
            window_free(r->log.windows[i]);
            r->log.windows[i] = NULL;
        }
}
