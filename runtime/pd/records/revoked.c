#include "pd/revoked.h"

#include <stdlib.h>

#include "base/must.h"
#include "codec.h"
#include "pd/metadata.h"
#include "pd_int.h"

enum {
    EARLIER_MAX = 1000, /* revocations, before PD_VERSION_MANY_REVOKED */
    ITEM_BYTES = 11,    /* of an encoded revocation, without its text */
};

void pd_revoked_free(struct pd_revoked *r)
{
    free(r->items);
    *r = (struct pd_revoked){ 0 };
}

/* For qsort(). Revocations are equal if they have the same serial number, or, if neither has one, the same name. */
static int compare(const void *left, const void *right)
{
    const struct pd_revocation *a = left, *b = right;
    int order = strcmp(a->serial, b->serial);
    return order != 0 || a->serial[0] != '\0' ? order : strcmp(a->name, b->name);
}

static struct pd_revocation *find(const struct pd_revoked *r, const struct pd_revocation *one)
{
    return r->count > 0 ? bsearch(one, r->items, r->count, sizeof *one, compare) : NULL;
}

/* Returns true if adding `one` would revoke no further certificate. */
static bool covers(const struct pd_revoked *r, const struct pd_revocation *one)
{
    const struct pd_revocation *known = find(r, one);
    return known != NULL && (one->serial[0] != '\0' || known->time_ms >= one->time_ms);
}

/* Sorts the list. Of equal revocations it keeps the latest. */
static void normalize(struct pd_revoked *r)
{
    size_t kept = 0;
    qsort(r->items, r->count, sizeof *r->items, compare);
    for (const struct pd_revocation *one = r->items; one < r->items + r->count; one++)
        if (kept == 0 || compare(&r->items[kept - 1], one) != 0)
            r->items[kept++] = *one;
        else if (one->time_ms > r->items[kept - 1].time_ms)
            r->items[kept - 1] = *one;
    r->count = kept;
}

/* ---- The record ---- */

static PbRevoked *to_message(const struct pd_revoked *r, struct arena *arena)
{
    PbRevoked *m = PB_NEW(arena, Revoked, .version = r->version);
    for (size_t i = 0; i < r->count; i++)
        PB_ADD(arena, m, revocations,
               PB_NEW(arena, Revocation, .name = PB_TEXT(r->items[i].name),
                      .serial = PB_TEXT(r->items[i].serial), .time_ms = r->items[i].time_ms));
    return m;
}

static bool from_message(const PbRevoked *m, struct pd_revoked *ret)
{
    if (m->n_revocations > PD_REVOKED_MAX)
        return false;
    ret->version = m->version;
    ret->items = must_calloc(m->n_revocations + 1, sizeof *ret->items);
    for (size_t i = 0; i < m->n_revocations; i++) {
        const PbRevocation *item = m->revocations[i];
        struct pd_revocation *one = &ret->items[ret->count++];
        one->time_ms = item->time_ms;
        if (!pd_codec_text(item->name, one->name, sizeof one->name) ||
            !pd_codec_text(item->serial, one->serial, sizeof one->serial) ||
            item->name.len + item->serial.len == 0)
            return false;
    }
    normalize(ret); /* earlier versions do not sort */
    return true;
}

#define SETTING         revoked
#define SETTING_TYPE    struct pd_revoked
#define SETTING_MESSAGE PbRevoked_descriptor
#define SETTING_RECORD  pd_revoked_record
#define SETTING_DAMAGED "the list of revoked certificates is damaged"
#define SETTING_FREE    pd_revoked_free
#define SETTING_IS_SENT
#include "setting.inc"

const struct pd_record pd_revoked_record = {
    .row = "!pd|revoked",
    SETTING_SAVED,
    .field = PB_STORE_HEARTBEAT_RESPONSE_REVOKED,
    .cursor_field = PB_FOLLOW_CURSOR_REVOKED,
    SETTING_SENT,
};

/* ---- Requests of administrators (pd.h) ---- */

static err_t check_size(struct pd *pd, const struct pd_revoked *r, struct err *e)
{
    size_t bytes = 0, room = pd->system.batch_bytes_max / 2; /* the write has other rows too */
    room = room > 0 && room < PD_REVOKED_BYTES_MAX ? room : PD_REVOKED_BYTES_MAX;
    for (const struct pd_revocation *one = r->items; one < r->items + r->count; one++)
        bytes += ITEM_BYTES + strlen(one->name) + strlen(one->serial);
    if (r->count <= EARLIER_MAX || r->count == pd->revoked.count)
        return ERR_OK;
    if (r->count > PD_REVOKED_MAX || bytes > room)
        return err_set(e, ERR_RESOURCE_EXHAUSTED,
                       "the list of revoked certificates is full (%d entries or %zu KiB): remove "
                       "those of expired certificates with flotilla cert unrevoke",
                       PD_REVOKED_MAX, room >> 10);
    if (pd_version_with_gateways(pd) < PD_VERSION_MANY_REVOKED)
        return err_set(e, ERR_UPGRADE_REQUIRED,
                       "earlier versions read at most %d revocations: upgrade all stores and "
                       "gateways, and run flotilla cluster finalize",
                       EARLIER_MAX);
    return ERR_OK;
}

static void mark_changed(struct pd *pd)
{
    pd->revoked.version = pd->system.stamp(pd->system.self);
    pd->revoked.unsaved = true;
}

err_t pd_revoke_all(struct pd *pd, const struct pd_revocation *items, size_t count, struct err *e)
{
    const struct pd_revoked *old = &pd->revoked;
    struct pd_revoked new = { .items = must_calloc(old->count + count + 1, sizeof *items) };
    for (size_t i = 0; i < count; i++)
        if (!covers(old, &items[i]))
            new.items[new.count++] = items[i];
    bool changes = new.count > 0;
    for (size_t i = 0; i < old->count; i++)
        new.items[new.count++] = old->items[i];
    normalize(&new);
    err_t rc = pd_check_leader(pd, e);
    if (rc == ERR_OK)
        rc = check_size(pd, &new, e);
    if (rc != ERR_OK || !changes) {
        pd_revoked_free(&new);
        return rc;
    }
    pd_revoked_free(&pd->revoked);
    pd->revoked = new;
    mark_changed(pd);
    return ERR_OK;
}

err_t pd_revoke(struct pd *pd, const struct pd_revocation *one, struct err *e)
{
    return pd_revoke_all(pd, one, 1, e);
}

const struct pd_revoked *pd_revoked_get(const struct pd *pd)
{
    return &pd->revoked;
}

uint64_t pd_revoked_version(const struct pd *pd)
{
    return pd->revoked.version;
}

err_t pd_unrevoke(struct pd *pd, const struct pd_revocation *one, struct err *e)
{
    struct pd_revoked *r = &pd->revoked;
    if (!pd_is_leader(pd))
        return err_set(e, ERR_NOT_LEADER, "another store is the PD leader");
    struct pd_revocation *known = find(r, one);
    if (known == NULL)
        return err_set(e, ERR_NOT_FOUND, "\"%s\" is not revoked: see flotilla cert revoked",
                       one->serial[0] != '\0' ? one->serial : one->name);
    r->count--;
    memmove(known, known + 1, (size_t)(r->items + r->count - known) * sizeof *known);
    mark_changed(pd);
    return ERR_OK;
}
