#include "pd/store_record.h"

#include <stdlib.h>
#include <string.h>

#include "base/utf8.h"
#include "codec.h"
#include "pd/metadata.h"
#include "pd_int.h"

const char *pd_desired_state_name(enum pd_desired_state state)
{
    static const char *const names[] = { "serve", "drain", "gone" };
    return names[state];
}

PbStore *pd_store_to_message(const struct pd_store *s, struct arena *arena)
{
    PbStore *m = PB_NEW(arena, Store, .id = s->id, .incarnation = s->incarnation,
                        .address = PB_TEXT(s->address), .wish = s->desired_state,
                        .gateway = s->gateway, .boots = s->starts, .boot_id = s->start_id);
    for (unsigned i = 0; i < s->label_count; i++)
        PB_ADD(arena, m, labels,
               PB_NEW(arena, Label, .key = PB_TEXT(s->labels[i].key),
                      .value = PB_TEXT(s->labels[i].value)));
    return m;
}

void pd_store_put(struct buf *out, const struct pd_store *s)
{
    struct arena arena = { 0 };
    PB_ENCODE(out, pd_store_to_message(s, &arena));
    arena_free(&arena);
}

/* Copies a text to `out`. False: it is too long, has a NUL or is not UTF-8. */
static bool read_text(ProtobufCBinaryData in, char *out, size_t size)
{
    return pd_codec_text(in, out, size) && utf8_is_valid(from_pb(in));
}

err_t pd_store_from_message(const PbStore *m, struct pd_store *ret, struct err *e)
{
    struct pd_store s = { .id = m != NULL ? m->id : 0 };
    bool good = s.id != 0 && m->wish <= PD_STORE_REMOVED && m->n_labels <= PD_LABELS_MAX &&
                read_text(m->address, s.address, sizeof s.address);
    for (size_t i = 0; good && i < m->n_labels; i++) {
        struct pd_store_label *l = &s.labels[s.label_count++];
        good = read_text(m->labels[i]->key, l->key, sizeof l->key) && l->key[0] != '\0' &&
               read_text(m->labels[i]->value, l->value, sizeof l->value);
    }
    if (!good)
        return err_set(
            e, ERR_INVALID_ARGUMENT,
            "store %llu is malformed: it needs an id, an address of at most %d bytes, and at most "
            "%d labels, with names and values of at most %d bytes",
            (unsigned long long)s.id, PD_ADDRESS_MAX - 1, PD_LABELS_MAX, PD_LABEL_MAX - 1);
    s.incarnation = m->incarnation;
    s.starts = m->boots;
    s.start_id = m->boot_id;
    s.desired_state = (enum pd_desired_state)m->wish;
    s.gateway = m->gateway;
    *ret = s;
    return ERR_OK;
}

err_t pd_store_read(struct bytes in, struct pd_store *ret, struct err *e)
{
    struct arena arena = PD_ARENA;
    err_t rc = pd_store_from_message(PB_DECODE(Store, in, &arena, NULL), ret, e);
    arena_free(&arena);
    return rc;
}

bool pd_store_same_registration(const struct pd_store *a, const struct pd_store *b)
{
    bool same = strcmp(a->address, b->address) == 0 && a->label_count == b->label_count &&
                a->gateway == b->gateway && a->starts == b->starts && a->start_id == b->start_id;
    for (unsigned i = 0; same && i < a->label_count; i++)
        same = strcmp(a->labels[i].key, b->labels[i].key) == 0 &&
               strcmp(a->labels[i].value, b->labels[i].value) == 0;
    return same;
}

/* ---- The record: rows ----------------------------------------------------------------------- */

static err_t load_store(struct pd *pd, uint64_t id, struct bytes value, struct err *e)
{
    struct pd_store store;
    err_t rc = pd_store_read(value, &store, e);
    if (rc != ERR_OK || store.id != id)
        return err_wrap(e, ERR_CORRUPTION, "could not read the row of store %llu",
                        (unsigned long long)id);
    struct pd_store_status *s = pd_stores_add(&pd->stores, &store, env_now(pd->env));
    struct arena arena = PD_ARENA;
    const PbStoreRow *m = PB_DECODE(StoreRow, value, &arena, e);
    rc = m != NULL ? pd_flags_unpack(from_pb(m->flags), &s->flags, e) : ERR_CORRUPTION;
    if (rc == ERR_OK) {
        s->saved = true;
        s->flags.maintenance_end_ms = m->maintenance_end_ms;
        s->saved_flags = s->flags;
        s->silent_before_ms = s->saved_silence_ms = m->silence_ms; /* under former PD leaders */
    }
    arena_free(&arena);
    return rc;
}

static bool are_stores_unsaved(const struct pd *pd)
{
    for (size_t i = 0; i < pd->stores.count; i++)
        if (!pd->stores.items[i]->saved)
            return true;
    return false;
}

static void save_stores(struct pd *pd, struct pd_rows *rows)
{
    struct buf value = { 0 }, flags = { 0 };
    uint64_t now = env_now(pd->env);
    for (size_t i = 0; i < pd->stores.count; i++) {
        struct pd_store_status *s = pd->stores.items[i];
        if (s->saved)
            continue;
        /* The row has the time since the store's last heartbeat, for the next PD leader. At the start of a session
         * every store is assumed to be up. For a store that is up, the row keeps `silent_before_ms`: the time that
         * earlier sessions have saved, or 0 once the store has sent a heartbeat. */
        s->saved_silence_ms =
            pd_stores_is_up(s, now) ? s->silent_before_ms : pd_stores_silence_ms(s, now);
        buf_clear(&value);
        pd_store_put(&value, &s->store);
        buf_clear(&flags);
        pd_flags_pack(&s->flags, &flags);
        PB_ENCODE(&value,
                  PB(StoreRow, .silence_ms = s->saved_silence_ms, .flags = to_pb(buf_bytes(&flags)),
                     .maintenance_end_ms = s->flags.maintenance_end_ms));
        pd_rows_put(rows, PD_ROW_STORE, s->store.id, buf_bytes(&value));
        s->saved = true;
    }
    buf_free(&value);
    buf_free(&flags);
}

static void stores_saved(struct pd *pd)
{
    if (pd_stores_mark_durable(&pd->stores))
        pd_schedule_plan(pd);
}

static void end_stores(struct pd *pd)
{
    pd_stores_free(&pd->stores);
}

/* ---- The record: every node ----------------------------------------------------------------- */

static void put_item(struct buf *out, const struct pd_store *store)
{
    struct arena arena = { 0 };
    pd_codec_put_item(out, pd_store_record.field, &pd_store_to_message(store, &arena)->base);
    arena_free(&arena);
}

/* Leaves out the gateways. Stores send nothing to a gateway: only clients connect to it. A desired state is sent
 * only when it is durable, because stores refuse a removed one for good. */
static uint64_t send_stores(struct pd *pd, uint64_t known, struct buf *out)
{
    for (size_t i = 0; known != pd->stores.version && i < pd->stores.count; i++) {
        struct pd_store store = pd->stores.items[i]->store;
        store.desired_state = pd->stores.items[i]->saved_state;
        if (!store.gateway)
            put_item(out, &store);
    }
    return pd->stores.version;
}

static err_t receive_stores(struct pd_metadata *m, const struct bytes *items, size_t count,
                            struct err *e)
{
    struct pd_metadata received = { 0 }; /* only its stores are used */
    for (size_t i = 0; i < count; i++) {
        struct pd_store store;
        err_t rc = pd_store_read(items[i], &store, e);
        if (rc != ERR_OK) {
            free(received.stores);
            return rc;
        }
        pd_metadata_add_store(&received, &store);
        /* The store may have a new address that the PD leader does not know yet. */
        const struct pd_store *known = pd_metadata_find_store(m, store.id);
        if (known != NULL && known->starts > store.starts && known->address[0] != '\0')
            pd_metadata_add_store(&received, known);
    }
    free(m->stores);
    m->stores = received.stores;
    m->store_count = received.store_count;
    return ERR_OK;
}

static void put_cached_stores(const struct pd_metadata *m, struct buf *out)
{
    for (size_t i = 0; i < m->store_count; i++)
        put_item(out, &m->stores[i]);
}

static void free_cached_stores(struct pd_metadata *m)
{
    free(m->stores);
}

const struct pd_record pd_store_record = {
    .row = PD_ROW_STORE,
    .load = load_store,
    .is_unsaved = are_stores_unsaved,
    .save = save_stores,
    .saved = stores_saved,
    .end = end_stores,
    .field = PB_STORE_HEARTBEAT_RESPONSE_STORES,
    .cursor_field = PB_FOLLOW_CURSOR_STORES,
    .counts_per_session = true,
    .send = send_stores,
    .receive = receive_stores,
    .put_cached = put_cached_stores,
    .free_cached = free_cached_stores,
};
