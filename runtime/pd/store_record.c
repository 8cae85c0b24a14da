#include "pd/store_record.h"

#include <stdlib.h>
#include <string.h>

#include "base/pb.h"
#include "base/utf8.h"
#include "pd/metadata.h"
#include "pd_int.h"

const char *pd_desired_state_name(enum pd_desired_state state)
{
    static const char *const names[] = { "serve", "drain", "gone" };
    return names[state];
}

void pd_store_put(struct buf *out, const struct pd_store *s)
{
    pb_append_u64(out, 1, s->id);
    pb_append_fixed64(out, 2, s->incarnation);
    pb_append_bytes(out, 3, BYTES(s->address));
    for (unsigned i = 0; i < s->label_count; i++) {
        struct bytes key = BYTES(s->labels[i].key), value = BYTES(s->labels[i].value);
        pb_append_head(out, 4, pb_bytes_size(1, key.len) + pb_bytes_size(2, value.len));
        pb_append_bytes(out, 1, key);
        pb_append_bytes(out, 2, value);
    }
    pb_append_u64(out, 5, s->desired_state);
    pb_append_u64(out, 6, s->gateway);
    pb_append_u64(out, 7, s->starts);
    pb_append_fixed64(out, 8, s->start_id);
}

/* Copies a text to `out`. False: it is too long, has a NUL or is not UTF-8. */
static bool read_text(struct bytes in, char *out, size_t size)
{
    if (in.len >= size || (in.len > 0 && memchr(in.data, 0, in.len) != NULL) || !utf8_is_valid(in))
        return false;
    if (in.len > 0)
        memcpy(out, in.data, in.len);
    out[in.len] = '\0';
    return true;
}

/* Decodes a label and adds it to the store. False: it is malformed, or the store has PD_LABELS_MAX already. */
static bool read_label(struct bytes in, struct pd_store *s)
{
    struct pb_field f;
    bool good = s->label_count < PD_LABELS_MAX;
    struct pd_store_label *l = &s->labels[good ? s->label_count++ : 0];
    while (good && pb_next(&in, &f)) {
        if (f.number == 1)
            good = read_text(f.bytes, l->key, sizeof l->key);
        else if (f.number == 2)
            good = read_text(f.bytes, l->value, sizeof l->value);
    }
    return good && in.len == 0 && l->key[0] != '\0';
}

err_t pd_store_read(struct bytes in, struct pd_store *ret, struct err *e)
{
    struct pd_store s = { 0 };
    struct pb_field f;
    bool good = true;
    while (good && pb_next(&in, &f)) {
        if (f.number == 1 && f.type == PB_VARINT)
            s.id = f.value;
        else if (f.number == 2 && f.type == PB_FIXED64)
            s.incarnation = f.value;
        else if (f.number == 3 && f.type == PB_BYTES)
            good = read_text(f.bytes, s.address, sizeof s.address);
        else if (f.number == 4 && f.type == PB_BYTES)
            good = read_label(f.bytes, &s);
        else if (f.number == 7 && f.type == PB_VARINT)
            s.starts = f.value;
        else if (f.number == 8 && f.type == PB_FIXED64)
            s.start_id = f.value;
        else if (f.number == 5 && f.type == PB_VARINT) {
            good = f.value <= PD_STORE_REMOVED;
            s.desired_state = good ? (enum pd_desired_state)f.value : PD_STORE_SERVING;
        } else if (f.number == 6 && f.type == PB_VARINT) {
            s.gateway = f.value != 0;
        }
    }
    if (!good || in.len != 0 || s.id == 0)
        return err_set(
            e, ERR_INVALID_ARGUMENT,
            "store %llu is malformed: it needs an id, an address of at most %d bytes, and at most "
            "%d labels, with names and values of at most %d bytes",
            (unsigned long long)s.id, PD_ADDRESS_MAX - 1, PD_LABELS_MAX, PD_LABEL_MAX - 1);
    *ret = s;
    return ERR_OK;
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
    struct pb_field f;
    s->saved = true;
    rc = pd_flags_read(value, &s->flags, e);
    s->saved_flags = s->flags;
    /* The row also says how long the store has been silent under former PD leaders. */
    while (pb_next(&value, &f))
        if (f.number == PD_ROW_STORE_SILENCE && f.type == PB_VARINT)
            s->silent_before_ms = s->saved_silence_ms = f.value;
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
    struct buf value = { 0 };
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
        pb_append_u64(&value, PD_ROW_STORE_SILENCE, s->saved_silence_ms);
        pd_flags_put(&value, &s->flags);
        pd_rows_put(rows, PD_ROW_STORE, s->store.id, buf_bytes(&value));
        s->saved = true;
    }
    buf_free(&value);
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
    struct buf one = { 0 };
    pd_store_put(&one, store);
    pb_append_item(out, PD_RESPONSE_STORE, buf_bytes(&one));
    buf_free(&one);
}

/* Leaves out the gateways. Stores send nothing to a gateway: only clients connect to it. */
static uint64_t send_stores(struct pd *pd, uint64_t known, struct buf *out)
{
    for (size_t i = 0; known != pd->stores.version && i < pd->stores.count; i++)
        if (!pd->stores.items[i]->store.gateway)
            put_item(out, &pd->stores.items[i]->store);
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
    .field = PD_RESPONSE_STORE,
    .counts_per_session = true,
    .send = send_stores,
    .receive = receive_stores,
    .put_cached = put_cached_stores,
    .free_cached = free_cached_stores,
};
