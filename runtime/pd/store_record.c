#include "pd/store_record.h"

#include <string.h>

#include "base/pb.h"
#include "base/utf8.h"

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
