/* How revisions of the policy and of apps (revisions.h) are loaded, saved and sent. */
#include "base/codec.h"
#include "base/must.h"
#include "base/pb.h"
#include "codec.h"
#include "pd/metadata.h"
#include "pd_int.h"

static const char files_row[] = "!pd|scripts|";

static uint64_t digest_in(const struct value *revision)
{
    return value_get_u64(revision, "digest", 0);
}

static err_t read_revision(struct bytes in, struct value **ret, struct err *e)
{
    struct value *v = NULL;
    const struct value *params = value_unpack(in, &v, e) == ERR_OK ? value_get(v, "params") : NULL;
    if (params == NULL || params->kind != VALUE_MAP) {
        value_free(v);
        return err_set(e, ERR_CORRUPTION, "a revision of the policy or of an app is damaged");
    }
    *ret = v;
    return ERR_OK;
}

static err_t add_files(const struct pd *pd, struct value *revision, struct err *e)
{
    struct buf row = { 0 };
    struct value *files = NULL;
    err_t rc = pd_rows_get(pd->system.rows, files_row, digest_in(revision), &row, e);
    if (rc == ERR_OK)
        rc = value_unpack(buf_bytes(&row), &files, e);
    if (rc == ERR_OK)
        value_put_copy(value_set(revision, "files"), files);
    value_free(files);
    buf_free(&row);
    return rc == ERR_OK ? rc : err_wrap(e, ERR_DATA_LOSS, "could not read the pushed scripts");
}

const struct pd_history *pd_history_of(const struct pd *pd, uint32_t app)
{
    static const struct pd_history empty;
    for (size_t i = 0; app != PD_POLICY && i < pd->apps.count; i++)
        if (pd->apps.items[i].app == app)
            return &pd->apps.items[i];
    return app != PD_POLICY ? &empty : &pd->revisions.history;
}

struct pd_history *pd_history_to_change(struct pd *pd, uint32_t app)
{
    struct pd_apps *all = &pd->apps;
    if (app == PD_POLICY)
        return &pd->revisions.history;
    for (size_t i = all->count; i > 0; i--)
        if (all->items[i - 1].app == app)
            return &all->items[i - 1];
    must_grow(all->items, all->cap, all->count + 1);
    all->items[all->count] = (struct pd_history){ .app = app };
    return &all->items[all->count++];
}

err_t pd_revisions_get(const struct pd *pd, uint32_t app, uint64_t number, struct value *ret,
                       struct err *e)
{
    const struct pd_history *h = pd_history_of(pd, app);
    number = number != PD_IN_FORCE ? number : pd_revision_number(pd_history_last(h));
    value_put_map(ret);
    value_set_number(ret, "revision", 0);
    value_put_map(value_set(ret, "params"));
    for (size_t i = 0; i < h->count; i++)
        if (pd_revision_number(h->items[i]) == number)
            value_put_copy(ret, h->items[i]);
    if (pd_revision_number(ret) != number)
        return err_set(e, ERR_NOT_FOUND,
                       "there is no revision %llu: `flotilla %s history` shows the last %d",
                       (unsigned long long)number, pd_history_noun(app), PD_REVISIONS_KEPT);
    return digest_in(ret) != 0 ? add_files(pd, ret, e) : ERR_OK;
}

/* ---- Rows of any history ---- */

static const char *row_kind(const struct pd_history *h)
{
    return h->app != PD_POLICY ? pd_app_record.row : pd_revision_record.row;
}

static uint64_t row_id(const struct value *revision)
{
    return (uint64_t)pd_revision_app(revision) << 32 | pd_revision_number(revision);
}

/* Returns the index of the revision that a full history drops for `next`: the oldest, unless that is its baseline. */
static size_t to_drop(const struct pd_history *h, const struct value *next)
{
    return h->app == PD_POLICY && pd_revision_number(h->items[0]) == pd_revision_baseline(next) ? 1
                                                                                                : 0;
}

/* Takes over a durable revision, which is in force from now on. */
static void append(struct pd *pd, struct pd_history *h, struct value *revision)
{
    struct pd_revisions *s = &pd->revisions;
    if (h->count == PD_REVISIONS_KEPT) {
        size_t i = to_drop(h, revision);
        value_free(h->items[i]);
        memmove(h->items + i, h->items + i + 1, (--h->count - i) * sizeof(struct value *));
    }
    h->items[h->count++] = revision;
    if (pd_revision_since(revision) > pd->apps.stamp)
        pd->apps.stamp = pd_revision_since(revision);
    if (h->app != PD_POLICY)
        return;
    s->failures = 0;
    value_put_nil(&s->failed_rules);
    s->awaits_plan = true;
    pd_damping_reset(pd);
    pd->config.repair = s->configured;
    pd_revision_checks(revision, &pd->config.repair);
}

static err_t load_revision(struct pd *pd, uint64_t id, struct bytes row, struct err *e)
{
    struct value *revision = NULL;
    err_t rc = read_revision(row, &revision, e);
    (void)id;
    if (rc == ERR_OK)
        append(pd, pd_history_to_change(pd, pd_revision_app(revision)), revision);
    return rc;
}

static bool is_unsaved(const struct pd_history *h)
{
    return (h->next != NULL || h->is_dropped) && !h->is_writing;
}

/* Returns true if a revision in the history has these files, not counting the first `skipped` ones. */
static bool has_files(const struct pd_history *h, size_t skipped, uint64_t digest)
{
    for (size_t i = skipped; i < h->count; i++)
        if (digest_in(h->items[i]) == digest)
            return true;
    return false;
}

/* Also removes its files, unless a later revision has them, or the baseline that stays before it. */
static void remove_revision(const struct pd_history *h, size_t index, struct pd_rows *rows)
{
    uint64_t digest = digest_in(h->items[index]);
    pd_rows_remove(rows, row_kind(h), row_id(h->items[index]));
    bool is_of_baseline = h->app == PD_POLICY && index > 0 && digest == digest_in(h->items[0]);
    if (digest != 0 && digest != digest_in(h->next) && !is_of_baseline &&
        !has_files(h, index + 1, digest))
        pd_rows_remove(rows, files_row, digest);
}

static void put_revision(const struct pd_history *h, const struct value *revision,
                         struct pd_rows *rows)
{
    struct buf row = { 0 };
    must(value_pack(revision, &row));
    pd_rows_put(rows, row_kind(h), row_id(revision), buf_bytes(&row));
    buf_free(&row);
}

static void save_history(struct pd *pd, struct pd_history *h, struct pd_rows *rows)
{
    uint64_t digest = digest_in(h->next);
    bool adds_files = digest != 0 && !has_files(h, 0, digest);
    if ((adds_files || h->app != PD_POLICY) && rows->bytes > PD_REGIONS_BYTES / 2)
        return; /* the write is too full: the next one takes it */
    h->is_writing = true;
    if (h->next == NULL) {
        for (size_t i = 0; i < h->count; i++)
            remove_revision(h, i, rows);
        return;
    }
    if (h->app != PD_POLICY)
        value_set_u64(h->next, "since", pd->system.stamp(pd->system.self));
    if (adds_files)
        pd_rows_put(rows, files_row, digest, buf_bytes(&h->next_files));
    put_revision(h, h->next, rows);
    if (h->count == PD_REVISIONS_KEPT)
        remove_revision(h, to_drop(h, h->next), rows);
}

static void put_in_force(struct pd *pd, struct pd_history *h)
{
    append(pd, h, h->next);
    h->next = NULL;
    h->is_writing = false;
    buf_free(&h->next_files);
    for (size_t i = 0; i < pd->stores.count && pd->config.wake != NULL; i++)
        if (pd_stores_is_up(pd->stores.items[i], env_now(pd->env)))
            pd->config.wake(pd->config.user, pd->stores.items[i]->store.id);
}

static void free_history(struct pd_history *h)
{
    while (h->count > 0)
        value_free(h->items[--h->count]);
    value_free(h->next);
    buf_free(&h->next_files);
    value_put_nil(&h->indexes);
}

/* ---- Rows of the policy ---- */

static void begin_revisions(struct pd *pd)
{
    pd->revisions.configured = pd->config.repair;
}

static bool is_revision_unsaved(const struct pd *pd)
{
    return is_unsaved(&pd->revisions.history);
}

static void save_revision(struct pd *pd, struct pd_rows *rows)
{
    save_history(pd, &pd->revisions.history, rows);
}

static void revision_saved(struct pd *pd)
{
    struct pd_history *h = &pd->revisions.history;
    if (!h->is_writing)
        return;
    logger_info(pd->log, "a new revision of the policy is in force",
                logger_u64("revision", pd_revision_number(h->next)),
                logger_bytes("who", value_get_bytes(h->next, "who", BYTES(""))));
    /* Pushed rules need not wait until the other stores have them. */
    pd->rules.adopt = digest_in(h->next) != 0 && !value_get_bool(h->next, "is_automatic", false);
    pd->plan_error[0] = '\0';
    put_in_force(pd, h);
    pd_schedule_plan(pd);
}

static void end_revisions(struct pd *pd)
{
    struct pd_revisions *s = &pd->revisions;
    pd->config.repair = s->configured;
    free_history(&s->history);
    value_put_nil(&s->failed_rules);
    *s = (struct pd_revisions){ 0 };
}

/* ---- Rows of apps ---- */

void pd_revisions_drop(struct pd *pd, uint32_t app)
{
    if (!pd->leads || pd_history_of(pd, app)->count == 0)
        return;
    pd_history_to_change(pd, app)->is_dropped = true;
    pd_schedule_save(pd);
}

void pd_revisions_note_spread(struct pd *pd, uint32_t app, uint64_t since)
{
    const struct value *last = pd->leads ? pd_history_last(pd_history_of(pd, app)) : NULL;
    if (last == NULL || pd_revision_since(last) != since || value_get(last, "is_spread") != NULL)
        return;
    struct pd_history *h = pd_history_to_change(pd, app);
    value_set_bool(h->items[h->count - 1], "is_spread", true);
    h->is_marked = true;
    pd_schedule_save(pd);
}

static bool are_apps_unsaved(const struct pd *pd)
{
    for (size_t i = 0; i < pd->apps.count; i++)
        if (is_unsaved(&pd->apps.items[i]) || pd->apps.items[i].is_marked)
            return true;
    return false;
}

static void save_apps(struct pd *pd, struct pd_rows *rows)
{
    for (size_t i = 0; i < pd->apps.count; i++) {
        struct pd_history *h = &pd->apps.items[i];
        /* A mark that finds no room is not saved: the next PD leader asks the regions anyway. */
        if (h->is_marked && !h->is_dropped && rows->bytes <= PD_REGIONS_BYTES / 2)
            put_revision(h, pd_history_last(h), rows);
        h->is_marked = false;
        if (is_unsaved(h))
            save_history(pd, h, rows);
    }
}

static void apps_saved(struct pd *pd)
{
    for (size_t i = pd->apps.count; i > 0; i--) {
        struct pd_history *h = &pd->apps.items[i - 1];
        if (h->is_writing && h->next == NULL) {
            free_history(h);
            *h = pd->apps.items[--pd->apps.count];
        } else if (h->is_writing) {
            logger_info(pd->log, "a new revision of an app is in force",
                        logger_u64("namespace", h->app),
                        logger_u64("revision", pd_revision_number(h->next)),
                        logger_bytes("who", value_get_bytes(h->next, "who", BYTES(""))));
            put_in_force(pd, h);
        }
    }
}

static void end_apps(struct pd *pd)
{
    for (size_t i = 0; i < pd->apps.count; i++)
        free_history(&pd->apps.items[i]);
    free(pd->apps.items);
    pd->apps = (struct pd_apps){ 0 };
}

/* ---- The policy on nodes ---- */

static void put_item(struct buf *out, const struct value *revision)
{
    struct buf packed = { 0 };
    must(value_pack(revision, &packed));
    pb_append_item(out, pd_revision_record.field, buf_bytes(&packed));
    buf_free(&packed);
}

static uint64_t send_revision(struct pd *pd, uint64_t known, struct buf *out)
{
    const struct value *in_force = pd_revisions_in_force(pd);
    if (known == pd_revision_stamp(in_force))
        return 0;
    struct value whole = { 0 };
    struct err e = { 0 };
    if (pd_revisions_get(pd, PD_POLICY, PD_IN_FORCE, &whole, &e) == ERR_OK)
        put_item(out, &whole);
    else
        logger_error(pd->log, "could not send the policy to a node", logger_err(&e));
    value_put_nil(&whole);
    return 0; /* the revision itself has the version */
}

static err_t receive_revision(struct pd_metadata *m, const struct bytes *items, size_t count,
                              struct err *e)
{
    struct value *old = m->revision;
    err_t rc = read_revision(items[0], &m->revision, e);
    (void)count;
    if (rc == ERR_OK)
        value_free(old);
    return rc;
}

static void put_cached_revision(const struct pd_metadata *m, struct buf *out)
{
    if (m->revision != NULL)
        put_item(out, m->revision);
}

static void free_cached_revision(struct pd_metadata *m)
{
    value_free(m->revision);
    m->revision = NULL;
}

static uint64_t cached_version(const struct pd_metadata *m)
{
    return pd_revision_stamp(m->revision);
}

const struct pd_record pd_revision_record = {
    .row = "!pd|revision|",
    .begin = begin_revisions,
    .load = load_revision,
    .is_unsaved = is_revision_unsaved,
    .save = save_revision,
    .saved = revision_saved,
    .end = end_revisions,
    .field = PB_STORE_HEARTBEAT_RESPONSE_POLICY,
    .cursor_field = PB_FOLLOW_CURSOR_POLICY,
    .send = send_revision,
    .receive = receive_revision,
    .put_cached = put_cached_revision,
    .free_cached = free_cached_revision,
    .cached_version = cached_version,
};

/* ---- Apps on nodes ---- */

enum { APP_BYTES = 4 + 8 + 8 };

static void put_app(uint8_t **at, struct pd_app app)
{
    put_u32(at, app.ns);
    put_u64(at, app.revision);
    put_u64(at, app.since);
}

static uint64_t send_apps(struct pd *pd, uint64_t known, struct buf *out)
{
    if (known == pd->apps.stamp)
        return 0;
    uint8_t *list = must_calloc(pd->apps.count + 1, APP_BYTES), *at = list;
    put_u64(&at, pd->apps.stamp);
    for (const struct pd_history *h = pd->apps.items;
         h != NULL && h < pd->apps.items + pd->apps.count; h++) {
        const struct value *last = pd_history_last(h);
        if (last != NULL)
            put_app(&at,
                    (struct pd_app){ h->app, pd_revision_number(last), pd_revision_since(last) });
    }
    pb_append_item(out, pd_app_record.field, bytes_from(list, (size_t)(at - list)));
    free(list);
    return 0;
}

static void free_cached_apps(struct pd_metadata *m)
{
    free(m->apps);
    m->apps = NULL;
    m->app_count = 0;
}

static err_t receive_apps(struct pd_metadata *m, const struct bytes *items, size_t count,
                          struct err *e)
{
    struct bytes in = items[0];
    struct pd_app app;
    (void)count;
    if (in.len % APP_BYTES != 8 || !take_u64(&in, &m->apps_stamp))
        return err_set(e, ERR_CORRUPTION, "the list of apps is damaged");
    free_cached_apps(m);
    m->apps = must_calloc(in.len / APP_BYTES + 1, sizeof app);
    while (take_u32(&in, &app.ns) && take_u64(&in, &app.revision) && take_u64(&in, &app.since))
        m->apps[m->app_count++] = app;
    return ERR_OK;
}

static void put_cached_apps(const struct pd_metadata *m, struct buf *out)
{
    uint8_t *list = must_calloc(m->app_count + 1, APP_BYTES), *at = list;
    put_u64(&at, m->apps_stamp);
    for (size_t i = 0; i < m->app_count; i++)
        put_app(&at, m->apps[i]);
    pb_append_item(out, pd_app_record.field, bytes_from(list, (size_t)(at - list)));
    free(list);
}

/* A saved list must be replaced even by one with the stamp 0. So it counts as 1, which no list has. */
static uint64_t cached_apps_stamp(const struct pd_metadata *m)
{
    return m->loaded_apps_stamp != 0 ? m->loaded_apps_stamp : m->apps_stamp != 0;
}

const struct pd_record pd_app_record = {
    .row = "!pd|app|",
    .load = load_revision,
    .is_unsaved = are_apps_unsaved,
    .save = save_apps,
    .saved = apps_saved,
    .end = end_apps,
    .field = PB_STORE_HEARTBEAT_RESPONSE_APPS,
    .cursor_field = PB_FOLLOW_CURSOR_APPS,
    .send = send_apps,
    .receive = receive_apps,
    .put_cached = put_cached_apps,
    .free_cached = free_cached_apps,
    .cached_version = cached_apps_stamp,
};
