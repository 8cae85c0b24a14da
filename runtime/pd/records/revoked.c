#include "pd/revoked.h"

#include <stdlib.h>

#include "base/must.h"
#include "codec.h"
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
    r->items = must_realloc(r->items, (r->count + 1) * sizeof *r->items);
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

bool pd_revoked_covers(const struct pd_revoked *r, const struct pd_revocation *one)
{
    const struct pd_revocation *known = find(r, one);
    return known != NULL && (one->serial[0] != '\0' || known->time_ms >= one->time_ms);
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
    bool good = m->n_revocations <= PD_REVOKED_MAX;
    ret->version = m->version;
    for (size_t i = 0; good && i < m->n_revocations; i++) {
        const PbRevocation *item = m->revocations[i];
        struct pd_revocation one = { .time_ms = item->time_ms };
        good = pd_codec_text(item->name, one.name, sizeof one.name) &&
               pd_codec_text(item->serial, one.serial, sizeof one.serial) &&
               item->name.len + item->serial.len > 0;
        append(ret, &one);
    }
    return good;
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
    return change_list(pd, one, pd_revoked_remove, e);
}
