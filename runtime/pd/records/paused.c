#include "pd/paused.h"

#include "base/codec.h"
#include "base/must.h"
#include "codec.h"
#include "pd/metadata.h"
#include "pd_int.h"

enum { ENTRY_BYTES = 4 + 8 };

struct pd_paused_state pd_paused_find(const struct pd_paused *all, uint32_t ns)
{
    for (size_t at = 0; at < all->entries.len; at += ENTRY_BYTES)
        if (load_u32(all->entries.data + at) == ns)
            return (struct pd_paused_state){ true, load_u64(all->entries.data + at + 4) };
    return (struct pd_paused_state){ 0 };
}

struct pd_paused_state pd_paused_in_effect(const struct pd_paused *all, uint32_t ns)
{
    struct pd_paused_state own = pd_paused_find(all, ns),
                           stop = pd_paused_find(all, PD_PAUSED_WRITES);
    return stop.is_paused && own.still_at == 0 ? stop : own;
}

struct pd_paused_state pd_paused_get(const struct pd *pd, uint32_t ns)
{
    return pd_paused_find(&pd->paused, ns);
}

err_t pd_paused_set(struct pd *pd, struct storage *store, uint32_t ns, struct pd_paused_state state,
                    struct err *e)
{
    struct pd_paused *all = &pd->paused;
    struct buf entries = { 0 };
    uint8_t entry[ENTRY_BYTES];
    err_t rc = pd_check_leader(pd, e);
    if (rc == ERR_OK && ns != PD_PAUSED_WRITES)
        rc = pd_paused_check_writes(pd, e);
    if (rc != ERR_OK)
        return rc;
    for (size_t at = 0; at < all->entries.len; at += ENTRY_BYTES) {
        uint32_t id = load_u32(all->entries.data + at);
        const struct storage_namespace *other = storage_namespace_by_id(store, id);
        if (id != ns && (other == NULL || !storage_namespace_is_dropped(other)))
            must_append(&entries, bytes_from(all->entries.data + at, ENTRY_BYTES));
    }
    store_u32(entry, ns);
    store_u64(entry + 4, state.still_at);
    if (state.is_paused)
        must_append(&entries, bytes_from(entry, sizeof entry));
    buf_free(&all->entries);
    *all = (struct pd_paused){ pd->system.stamp(pd->system.self), entries, .unsaved = true };
    for (size_t i = 0; i < pd->stores.count && pd->config.wake != NULL; i++)
        pd->config.wake(pd->config.user, pd->stores.items[i]->store.id);
    return ERR_OK;
}

err_t pd_paused_stop_writes(struct pd *pd, struct storage *store, struct err *e)
{
    err_t rc = pd_check_leader(pd, e);
    if (rc != ERR_OK || pd_paused_get(pd, PD_PAUSED_WRITES).is_paused)
        return rc;
    if (pd_paused_get(pd, PD_PAUSED_STANDBY).is_paused)
        return err_set(e, ERR_FAILED_PRECONDITION,
                       "this cluster is a standby: stop the writes of the one that it follows");
    for (size_t i = 0; i < pd->apps.count; i++) /* its rows might be written after the stop */
        if (pd->apps.items[i].next != NULL)
            return err_set(e, ERR_SERVER_IS_BUSY, "an app is being saved: try again");
    struct pd_paused_state stop = { true, pd->system.stamp(pd->system.self) };
    return pd_paused_set(pd, store, PD_PAUSED_WRITES, stop, e);
}

err_t pd_paused_check_writes(const struct pd *pd, struct err *e)
{
    return pd_paused_get(pd, PD_PAUSED_WRITES).is_paused
               ? err_set(e, ERR_FAILED_PRECONDITION, PD_WRITES_ARE_STOPPED)
               : ERR_OK;
}

/* ---- The record ---- */

static bool from_message(const PbPausedNamespaces *m, struct pd_paused *ret)
{
    ret->version = m->version;
    must_append(&ret->entries, from_pb(m->entries));
    return m->entries.len % ENTRY_BYTES == 0;
}

static PbPausedNamespaces *to_message(const struct pd_paused *all, struct arena *arena)
{
    return PB_NEW(arena, PausedNamespaces, .version = all->version,
                  .entries = to_pb(buf_bytes(&all->entries)));
}

#define SETTING         paused
#define SETTING_TYPE    struct pd_paused
#define SETTING_MESSAGE PbPausedNamespaces_descriptor
#define SETTING_RECORD  pd_paused_record
#define SETTING_DAMAGED "the list of paused namespaces is damaged"
#define SETTING_FREE(s) buf_free(&(s)->entries)
#define SETTING_IS_SENT
#include "setting.inc"

const struct pd_record pd_paused_record = {
    .row = "!pd|namespace_pauses",
    SETTING_SAVED,
    .field = PB_STORE_HEARTBEAT_RESPONSE_PAUSED,
    .cursor_field = PB_FOLLOW_CURSOR_PAUSED,
    SETTING_SENT,
};
