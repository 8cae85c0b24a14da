#include "pd/paused.h"

#include "base/codec.h"
#include "base/must.h"
#include "codec.h"
#include "pd/metadata.h"
#include "pd_int.h"

enum { ENTRY_BYTES = 4 + 8 };

#define MESSAGE_OF(all)                                                                            \
    (&PB(PausedNamespaces, .version = (all)->version,                                              \
         .entries = to_pb(buf_bytes(&(all)->entries)))                                             \
          ->base)

struct pd_paused_state pd_paused_find(const struct pd_paused *all, uint32_t ns)
{
    for (size_t at = 0; at < all->entries.len; at += ENTRY_BYTES)
        if (load_u32(all->entries.data + at) == ns)
            return (struct pd_paused_state){ true, load_u64(all->entries.data + at + 4) };
    return (struct pd_paused_state){ 0 };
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
    err_t rc = pd_check_version(pd, PD_VERSION_PAUSED, e);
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

/* ---- The record ---- */

static void clear(struct pd_paused *all)
{
    buf_free(&all->entries);
    *all = (struct pd_paused){ 0 };
}

static err_t read_paused(struct bytes in, struct pd_paused *ret, struct err *e)
{
    struct arena arena = PD_ARENA;
    const PbPausedNamespaces *m = PB_DECODE(PausedNamespaces, in, &arena, NULL);
    bool is_good = m != NULL && m->entries.len % ENTRY_BYTES == 0;
    if (is_good) {
        clear(ret);
        ret->version = m->version;
        must_append(&ret->entries, from_pb(m->entries));
    }
    arena_free(&arena);
    return is_good ? ERR_OK
                   : err_set(e, ERR_CORRUPTION, "the list of paused namespaces is damaged");
}

static err_t load_paused(struct pd *pd, uint64_t id, struct bytes row, struct err *e)
{
    (void)id;
    return read_paused(row, &pd->paused, e);
}

static bool is_unsaved(const struct pd *pd)
{
    return pd->paused.unsaved;
}

static void save_paused(struct pd *pd, struct pd_rows *rows)
{
    pd_codec_put_row(rows, pd_paused_record.row, /* id */ 0, MESSAGE_OF(&pd->paused));
    pd->paused.unsaved = false;
}

static void end_paused(struct pd *pd)
{
    clear(&pd->paused);
}

static uint64_t send_paused(struct pd *pd, uint64_t known, struct buf *out)
{
    if (known != pd->paused.version)
        pd_codec_put_item(out, pd_paused_record.field, MESSAGE_OF(&pd->paused));
    return 0; /* the message has the version */
}

static err_t receive_paused(struct pd_metadata *m, const struct bytes *items, size_t count,
                            struct err *e)
{
    (void)count;
    return read_paused(items[0], &m->paused, e);
}

static void put_cached(const struct pd_metadata *m, struct buf *out)
{
    if (m->paused.version != 0)
        pd_codec_put_item(out, pd_paused_record.field, MESSAGE_OF(&m->paused));
}

static void free_cached(struct pd_metadata *m)
{
    clear(&m->paused);
}

static uint64_t cached_version(const struct pd_metadata *m)
{
    return m->paused.version;
}

const struct pd_record pd_paused_record = {
    .row = "!pd|namespace_pauses",
    .load = load_paused,
    .is_unsaved = is_unsaved,
    .save = save_paused,
    .end = end_paused,
    .field = PB_STORE_HEARTBEAT_RESPONSE_PAUSED,
    .cursor_field = PB_FOLLOW_CURSOR_PAUSED,
    .send = send_paused,
    .receive = receive_paused,
    .put_cached = put_cached,
    .free_cached = free_cached,
    .cached_version = cached_version,
};
