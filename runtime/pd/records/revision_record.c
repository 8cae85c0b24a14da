/* How revisions of the policy (revisions.h) are loaded, saved and sent. */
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
        return err_set(e, ERR_CORRUPTION, "a revision of the policy is damaged");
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

err_t pd_revisions_get(const struct pd *pd, uint64_t number, struct value *ret, struct err *e)
{
    const struct pd_revisions *s = &pd->revisions;
    value_put_map(ret);
    value_set_number(ret, "revision", 0);
    value_put_map(value_set(ret, "params"));
    for (size_t i = 0; i < s->count; i++)
        if (pd_revision_number(s->items[i]) == number)
            value_put_copy(ret, s->items[i]);
    if (pd_revision_number(ret) != number)
        return err_set(e, ERR_NOT_FOUND,
                       "there is no revision %llu: `flotilla policy history` shows the last %d",
                       (unsigned long long)number, PD_REVISIONS_KEPT);
    return digest_in(ret) != 0 ? add_files(pd, ret, e) : ERR_OK;
}

/* ---- Rows ---- */

/* Takes over a durable revision, which is in force from now on. */
static void append(struct pd *pd, struct value *revision)
{
    struct pd_revisions *s = &pd->revisions;
    if (s->count == PD_REVISIONS_KEPT) {
        value_free(s->items[0]);
        memmove(s->items, s->items + 1, --s->count * sizeof(struct value *));
    }
    s->items[s->count++] = revision;
    s->failures = 0;
    value_put_nil(&s->failed_rules);
    s->awaits_plan = true;
    pd->config.repair = s->configured;
    pd_revision_checks(revision, &pd->config.repair);
}

static void begin_revisions(struct pd *pd)
{
    pd->revisions.configured = pd->config.repair;
}

static err_t load_revision(struct pd *pd, uint64_t id, struct bytes row, struct err *e)
{
    struct value *revision = NULL;
    err_t rc = read_revision(row, &revision, e);
    (void)id;
    if (rc == ERR_OK)
        append(pd, revision);
    return rc;
}

static bool is_revision_unsaved(const struct pd *pd)
{
    return pd->revisions.next != NULL && !pd->revisions.is_writing;
}

/* Returns true if a revision in the history has these files, not counting the first `skipped` ones. */
static bool has_files(const struct pd_revisions *s, size_t skipped, uint64_t digest)
{
    for (size_t i = skipped; i < s->count; i++)
        if (digest_in(s->items[i]) == digest)
            return true;
    return false;
}

static void save_revision(struct pd *pd, struct pd_rows *rows)
{
    struct pd_revisions *s = &pd->revisions;
    uint64_t digest = digest_in(s->next), oldest = digest_in(s->items[0]);
    bool adds_files = digest != 0 && !has_files(s, 0, digest);
    struct buf row = { 0 };
    if (adds_files && rows->bytes > PD_REGIONS_BYTES / 2)
        return; /* the write is too full for them: the next one takes them */
    if (adds_files)
        pd_rows_put(rows, files_row, digest, buf_bytes(&s->next_files));
    must(value_pack(s->next, &row));
    pd_rows_put(rows, pd_revision_record.row, pd_revision_number(s->next), buf_bytes(&row));
    buf_free(&row);
    s->is_writing = true;
    if (s->count < PD_REVISIONS_KEPT)
        return;
    pd_rows_remove(rows, pd_revision_record.row, pd_revision_number(s->items[0]));
    if (oldest != 0 && oldest != digest && !has_files(s, 1, oldest))
        pd_rows_remove(rows, files_row, oldest);
}

static void revision_saved(struct pd *pd)
{
    struct pd_revisions *s = &pd->revisions;
    if (!s->is_writing)
        return;
    logger_info(pd->log, "a new revision of the policy is in force",
                logger_u64("revision", pd_revision_number(s->next)),
                logger_bytes("who", value_get_bytes(s->next, "who", BYTES(""))));
    /* Pushed rules need not wait until the other stores have them. */
    pd->rules.adopt = digest_in(s->next) != 0 && !value_get_bool(s->next, "is_automatic", false);
    pd->plan_error[0] = '\0';
    append(pd, s->next);
    s->next = NULL;
    s->is_writing = false;
    buf_free(&s->next_files);
    for (size_t i = 0; i < pd->stores.count && pd->config.wake != NULL; i++)
        if (pd_stores_is_up(pd->stores.items[i], env_now(pd->env)))
            pd->config.wake(pd->config.user, pd->stores.items[i]->store.id);
    pd_schedule_plan(pd);
}

static void end_revisions(struct pd *pd)
{
    struct pd_revisions *s = &pd->revisions;
    pd->config.repair = s->configured;
    while (s->count > 0)
        value_free(s->items[--s->count]);
    value_free(s->next);
    value_put_nil(&s->failed_rules);
    buf_free(&s->next_files);
    *s = (struct pd_revisions){ 0 };
}

/* ---- Nodes ---- */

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
    if (pd_revisions_get(pd, pd_revision_number(in_force), &whole, &e) == ERR_OK)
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
