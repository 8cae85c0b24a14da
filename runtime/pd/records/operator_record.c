#include "pd/operator_record.h"

#include "codec.h"
#include "region/meta.h"

/* ---- Operators ---------------------------------------------------------------------------- */

void pd_operator_put(struct buf *out, uint32_t number, const struct pd_operator *o)
{
    struct arena arena = { 0 };
    PbEpoch *right = PB(Epoch, .conf_ver = o->right_conf_ver, .version = o->right_version);
    PbOrder *m = PB(Order, .id = o->id, .kind = o->kind, .region_id = o->region,
                    .epoch = PB(Epoch, .conf_ver = o->conf_ver, .version = o->version),
                    .key = to_pb(o->key), .right = o->right, .store = o->store,
                    .right_epoch = o->kind == PD_OPERATOR_MERGE ? right : NULL);
    for (const struct pd_operator_peer *p = o->peers; p < o->peers + o->peer_count; p++)
        PB_ADD(&arena, m, peers,
               PB_NEW(&arena, PeerOrder, .peer = p->peer, .store = p->store, .role = p->role));
    pd_codec_put_item(out, number, &m->base);
    arena_free(&arena);
}

static err_t check_order(const PbOrder *m, struct err *e)
{
    bool good = m != NULL && m->region_id != 0 && m->key.len <= REGION_KEY_MAX &&
                m->n_peers <= RAFT_MAX_PEERS;
    bool known = good && m->kind != 0 && m->kind <= PD_OPERATOR_MERGE;
    for (size_t i = 0; good && i < m->n_peers; i++) {
        good = m->peers[i]->peer != 0;
        known = known && m->peers[i]->role <= PD_ROLE_REMOVED;
    }
    if (!good)
        return err_set(e, ERR_INVALID_ARGUMENT, "an operator is malformed");
    if (!known)
        return err_set(
            e, ERR_UPGRADE_REQUIRED,
            "the PD leader sends an operator that this version does not know: upgrade this store");
    return ERR_OK;
}

err_t pd_operator_read(struct bytes in, struct pd_operator *ret, struct err *e)
{
    struct arena arena = PD_ARENA;
    const PbOrder *m = PB_DECODE(Order, in, &arena, NULL);
    err_t rc = check_order(m, e);
    if (rc == ERR_OK) {
        const PbEpoch *none = PB(Epoch), *epoch = m->epoch != NULL ? m->epoch : none,
                      *right = m->right_epoch != NULL ? m->right_epoch : none;
        *ret = (struct pd_operator){ .id = m->id,
                                     .kind = (enum pd_operator_kind)m->kind,
                                     .region = m->region_id,
                                     .conf_ver = epoch->conf_ver,
                                     .version = epoch->version,
                                     .key = pd_codec_borrow(in, PB_ORDER_KEY),
                                     .right = m->right,
                                     .right_conf_ver = right->conf_ver,
                                     .right_version = right->version,
                                     .store = m->store };
        for (size_t i = 0; i < m->n_peers; i++)
            ret->peers[ret->peer_count++] =
                (struct pd_operator_peer){ m->peers[i]->peer, m->peers[i]->store,
                                           (enum pd_operator_role)m->peers[i]->role };
    }
    arena_free(&arena);
    return rc;
}

/* ---- Results ------------------------------------------------------------------------------ */

void pd_operator_result_put(struct buf *out, uint32_t number, const struct pd_operator_result *o)
{
    const PbOrderOutcome *m =
        PB(OrderOutcome, .id = o->id, .code = err_to_wire(o->rc), .message = PB_TEXT(o->text));
    pd_codec_put_item(out, number, &m->base);
}

err_t pd_operator_result_read(struct bytes in, struct pd_operator_result *ret, struct err *e)
{
    struct arena arena = PD_ARENA;
    const PbOrderOutcome *m = PB_DECODE(OrderOutcome, in, &arena, NULL);
    bool good = m != NULL && m->id != 0;
    if (good) {
        ret->id = m->id;
        ret->rc = err_is_wire(m->code) ? (err_t)m->code : ERR_INTERNAL;
        pd_codec_cut_text(m->message, ret->text, sizeof ret->text);
    }
    arena_free(&arena);
    return good ? ERR_OK
                : err_set(e, ERR_INVALID_ARGUMENT, "the result of an operator is malformed");
}
