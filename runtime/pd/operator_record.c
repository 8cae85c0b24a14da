#include "pd/operator_record.h"

#include <stdio.h>

#include "base/pb.h"
#include "region/meta.h"

/* ---- Operators ---------------------------------------------------------------------------- */

void pd_operator_put(struct buf *out, uint32_t number, const struct pd_operator *o)
{
    struct buf body = { 0 };
    pb_append_u64(&body, 1, o->id);
    pb_append_u64(&body, 2, o->kind);
    pb_append_u64(&body, 3, o->region);
    /* the epoch is a nested message: first its tag and length, then its two fields */
    pb_append_head(&body, 4, pb_u64_size(1, o->conf_ver) + pb_u64_size(2, o->version));
    pb_append_u64(&body, 1, o->conf_ver);
    pb_append_u64(&body, 2, o->version);
    pb_append_bytes(&body, 5, o->key);
    pb_append_u64(&body, 6, o->right);
    for (unsigned i = 0; i < o->peer_count; i++) {
        const struct pd_operator_peer *p = &o->peers[i];
        pb_append_head(
            &body, 7, pb_u64_size(1, p->peer) + pb_u64_size(2, p->store) + pb_u64_size(3, p->role));
        pb_append_u64(&body, 1, p->peer);
        pb_append_u64(&body, 2, p->store);
        pb_append_u64(&body, 3, p->role);
    }
    pb_append_u64(&body, 8, o->store);
    if (o->kind == PD_OPERATOR_MERGE) {
        pb_append_head(&body, 9,
                       pb_u64_size(1, o->right_conf_ver) + pb_u64_size(2, o->right_version));
        pb_append_u64(&body, 1, o->right_conf_ver);
        pb_append_u64(&body, 2, o->right_version);
    }
    pb_append_item(out, number, buf_bytes(&body));
    buf_free(&body);
}

/* Stands for a role that only later versions know. */
#define UNKNOWN_ROLE ((enum pd_operator_role)(PD_ROLE_REMOVED + 1))

static bool read_epoch(struct bytes in, uint64_t *conf_ver, uint64_t *version)
{
    struct pb_field f;
    while (pb_next(&in, &f)) {
        if (f.number == 1)
            *conf_ver = f.value;
        else if (f.number == 2)
            *version = f.value;
    }
    return in.len == 0;
}

static bool read_and_add_peer(struct bytes in, struct pd_operator *o)
{
    struct pb_field f;
    struct pd_operator_peer p = { 0 };
    while (pb_next(&in, &f)) {
        if (f.number == 1)
            p.peer = f.value;
        else if (f.number == 2)
            p.store = f.value;
        else if (f.number == 3)
            p.role = f.value <= PD_ROLE_REMOVED ? (enum pd_operator_role)f.value : UNKNOWN_ROLE;
    }
    if (in.len != 0 || p.peer == 0 || o->peer_count == RAFT_MAX_PEERS)
        return false;
    o->peers[o->peer_count++] = p;
    return true;
}

static bool read_field(const struct pb_field *f, struct pd_operator *o)
{
    switch (f->number) {
    case 1:
        o->id = f->value;
        break;
    case 2:
        /* 0: a kind that only later versions know */
        o->kind = f->value <= PD_OPERATOR_MERGE ? (enum pd_operator_kind)f->value : 0;
        break;
    case 3:
        o->region = f->value;
        break;
    case 4:
        return read_epoch(f->bytes, &o->conf_ver, &o->version);
    case 5:
        o->key = f->bytes;
        return f->bytes.len <= REGION_KEY_MAX;
    case 6:
        o->right = f->value;
        break;
    case 7:
        return read_and_add_peer(f->bytes, o);
    case 8:
        o->store = f->value;
        break;
    case 9:
        return read_epoch(f->bytes, &o->right_conf_ver, &o->right_version);
    default:
        break;
    }
    return true;
}

/* Returns true if this version knows the kind of the operator and the roles of its peers. */
static bool is_known(const struct pd_operator *o)
{
    bool known = o->kind != 0;
    for (unsigned i = 0; i < o->peer_count; i++)
        known = known && o->peers[i].role != UNKNOWN_ROLE;
    return known;
}

err_t pd_operator_read(struct bytes in, struct pd_operator *ret, struct err *e)
{
    struct pd_operator o = { 0 };
    struct pb_field f;
    bool good = true;
    while (good && pb_next(&in, &f))
        good = read_field(&f, &o);
    if (!good || in.len != 0 || o.region == 0)
        return err_set(e, ERR_INVALID_ARGUMENT, "an operator is malformed");
    if (!is_known(&o))
        return err_set(
            e, ERR_UPGRADE_REQUIRED,
            "the PD leader sends an operator that this version does not know: upgrade this store");
    *ret = o;
    return ERR_OK;
}

/* ---- Results ------------------------------------------------------------------------------ */

void pd_operator_result_put(struct buf *out, uint32_t number, const struct pd_operator_result *o)
{
    struct bytes text = BYTES(o->text);
    unsigned code = (unsigned)err_to_wire(o->rc);
    pb_append_head(out, number,
                   pb_u64_size(1, o->id) + pb_u64_size(2, code) + pb_bytes_size(3, text.len));
    pb_append_u64(out, 1, o->id);
    pb_append_u64(out, 2, code);
    pb_append_bytes(out, 3, text);
}

err_t pd_operator_result_read(struct bytes in, struct pd_operator_result *ret, struct err *e)
{
    struct pd_operator_result o = { 0 };
    struct pb_field f;
    while (pb_next(&in, &f)) {
        if (f.number == 1)
            o.id = f.value;
        else if (f.number == 2)
            o.rc = err_is_wire((unsigned)f.value) ? (err_t)f.value : ERR_INTERNAL;
        else if (f.number == 3) /* 159 is sizeof o.text - 1 */
            snprintf(o.text, sizeof o.text, "%.*s", (int)(f.bytes.len < 159 ? f.bytes.len : 159),
                     (const char *)f.bytes.data);
    }
    if (in.len != 0 || o.id == 0)
        return err_set(e, ERR_INVALID_ARGUMENT, "the result of an operator is malformed");
    *ret = o;
    return ERR_OK;
}
