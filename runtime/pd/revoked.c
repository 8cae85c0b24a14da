#include "pd/revoked.h"

#include <stdio.h>
#include <stdlib.h>

#include "base/pb.h"
#include "pd/metadata.h"
#include "pd_int.h"

void pd_revoked_free(struct pd_revoked *r)
{
    free(r->items);
    *r = (struct pd_revoked){ 0 };
}

/* Returns true if both revocations have the same serial number, or, if neither has one, the same name. */
static bool is_same(const struct pd_revocation *a, const struct pd_revocation *b)
{
    return strcmp(a->serial, b->serial) == 0 &&
           (a->serial[0] != '\0' || strcmp(a->name, b->name) == 0);
}

static struct pd_revocation *find(const struct pd_revoked *r, const struct pd_revocation *one)
{
    for (size_t i = 0; i < r->count; i++)
        if (is_same(&r->items[i], one))
            return &r->items[i];
    return NULL;
}

static void append(struct pd_revoked *r, const struct pd_revocation *one)
{
    struct pd_revocation *more = realloc(r->items, (r->count + 1) * sizeof *more);
    if (more == NULL)
        abort(); /* no memory for a short list (PD_REVOKED_MAX) */
    r->items = more;
    r->items[r->count++] = *one;
}

err_t pd_revoked_add(struct pd_revoked *r, const struct pd_revocation *one, struct err *e)
{
    struct pd_revocation *known = find(r, one);
    if (known == NULL && r->count >= PD_REVOKED_MAX)
        return err_set(
            e, ERR_RESOURCE_EXHAUSTED,
            "the limit of %d revocations is reached: remove those of expired certificates with "
            "flotilla cert unrevoke",
            PD_REVOKED_MAX);
    if (known != NULL)
        *known = *one;
    else
        append(r, one);
    r->unsaved = true;
    return ERR_OK;
}

err_t pd_revoked_remove(struct pd_revoked *r, const struct pd_revocation *one, struct err *e)
{
    struct pd_revocation *known = find(r, one);
    if (known == NULL)
        return err_set(e, ERR_NOT_FOUND, "\"%s\" is not revoked: see flotilla cert revoked",
                       one->serial[0] != '\0' ? one->serial : one->name);
    size_t after = r->count - (size_t)(known - r->items) - 1;
    memmove(known, known + 1, after * sizeof *known);
    r->count--;
    r->unsaved = true;
    return ERR_OK;
}

/* ---- The record ---- */

static void put_list(struct buf *out, const struct pd_revoked *r)
{
    struct buf one = { 0 };
    pb_append_fixed64(out, 1, r->version);
    for (size_t i = 0; i < r->count; i++) {
        buf_clear(&one);
        pb_append_bytes(&one, 1, BYTES(r->items[i].name));
        pb_append_bytes(&one, 2, BYTES(r->items[i].serial));
        pb_append_u64(&one, 3, r->items[i].time_ms);
        pb_append_item(out, 2, buf_bytes(&one));
    }
    buf_free(&one);
}

/* Copies a text to `ret`. False: it is too long or has a NUL. */
static bool read_text(struct bytes in, char *ret, size_t size)
{
    bool fits = in.len < size && (in.len == 0 || memchr(in.data, 0, in.len) == NULL);
    if (fits)
        snprintf(ret, size, "%.*s", (int)in.len, (const char *)in.data);
    return fits;
}

/* Decodes one revocation. False: it is damaged. */
static bool read_one(struct bytes in, struct pd_revocation *ret)
{
    struct pb_field f;
    bool good = true;
    while (good && pb_next(&in, &f)) {
        if (f.number == 1 && f.type == PB_BYTES)
            good = read_text(f.bytes, ret->name, sizeof ret->name);
        else if (f.number == 2 && f.type == PB_BYTES)
            good = read_text(f.bytes, ret->serial, sizeof ret->serial);
        else if (f.number == 3 && f.type == PB_VARINT)
            ret->time_ms = f.value;
    }
    return good && in.len == 0 && (ret->name[0] != '\0' || ret->serial[0] != '\0');
}

/* Replaces `ret` by the list in a pd.Revoked. After ERR_CORRUPTION it is not changed. */
static err_t read_list(struct bytes in, struct pd_revoked *ret, struct err *e)
{
    struct pd_revoked r = { 0 };
    struct pb_field f;
    bool good = true;
    while (good && pb_next(&in, &f)) {
        struct pd_revocation one = { 0 };
        if (f.number == 1 && f.type == PB_FIXED64)
            r.version = f.value;
        else if (f.number == 2 && f.type == PB_BYTES &&
                 (good = r.count < PD_REVOKED_MAX && read_one(f.bytes, &one)))
            append(&r, &one);
    }
    if (!good || in.len != 0) {
        pd_revoked_free(&r);
        return err_set(e, ERR_CORRUPTION, "the list of revoked certificates is damaged");
    }
    pd_revoked_free(ret);
    *ret = r;
    return ERR_OK;
}

static err_t load_revoked(struct pd *pd, uint64_t id, struct bytes row, struct err *e)
{
    (void)id;
    return read_list(row, &pd->revoked, e);
}

static bool is_revoked_unsaved(const struct pd *pd)
{
    return pd->revoked.unsaved;
}

static void save_revoked(struct pd *pd, struct pd_rows *rows)
{
    struct buf row = { 0 };
    put_list(&row, &pd->revoked);
    pd_rows_put(rows, pd_revoked_record.row, /* id */ 0, buf_bytes(&row));
    pd->revoked.unsaved = false;
    buf_free(&row);
}

static void end_revoked(struct pd *pd)
{
    pd_revoked_free(&pd->revoked);
}

static void put_item(struct buf *out, const struct pd_revoked *r)
{
    struct buf all = { 0 };
    put_list(&all, r);
    pb_append_item(out, PD_RESPONSE_REVOKED, buf_bytes(&all));
    buf_free(&all);
}

static uint64_t send_revoked(struct pd *pd, uint64_t known, struct buf *out)
{
    if (known != pd->revoked.version)
        put_item(out, &pd->revoked);
    return 0; /* the list itself has the version */
}

static err_t receive_revoked(struct pd_metadata *m, const struct bytes *items, size_t count,
                             struct err *e)
{
    (void)count;
    return read_list(items[0], &m->revoked, e);
}

static void put_cached_revoked(const struct pd_metadata *m, struct buf *out)
{
    if (m->revoked.version != 0)
        put_item(out, &m->revoked);
}

static void free_cached_revoked(struct pd_metadata *m)
{
    pd_revoked_free(&m->revoked);
}

static uint64_t cached_version(const struct pd_metadata *m)
{
    return m->revoked.version;
}

const struct pd_record pd_revoked_record = {
    .row = "!pd|revoked",
    .load = load_revoked,
    .is_unsaved = is_revoked_unsaved,
    .save = save_revoked,
    .end = end_revoked,
    .field = PD_RESPONSE_REVOKED,
    .send = send_revoked,
    .receive = receive_revoked,
    .put_cached = put_cached_revoked,
    .free_cached = free_cached_revoked,
    .cached_version = cached_version,
};

/* ---- Requests of administrators (pd.h) ---- */

/* Adds or removes the revocation with the function `change`. Then gives the list a new version. */
static err_t change_list(struct pd *pd, const struct pd_revocation *one,
                         err_t (*change)(struct pd_revoked *r, const struct pd_revocation *one,
                                         struct err *e),
                         struct err *e)
{
    if (!pd_is_leader(pd))
        return err_set(e, ERR_NOT_LEADER, "another store is the PD leader");
    err_t rc = change(&pd->revoked, one, e);
    if (rc == ERR_OK)
        pd->revoked.version = pd->system.stamp(pd->system.self);
    return rc;
}

err_t pd_revoke(struct pd *pd, const struct pd_revocation *one, struct err *e)
{
    err_t rc = pd_check_version(pd, PD_VERSION_REVOKED, e);
    return rc == ERR_OK ? change_list(pd, one, pd_revoked_add, e) : rc;
}

uint64_t pd_revoked_version(const struct pd *pd)
{
    return pd->revoked.version;
}

err_t pd_unrevoke(struct pd *pd, const struct pd_revocation *one, struct err *e)
{
    return change_list(pd, one, pd_revoked_remove, e);
}
