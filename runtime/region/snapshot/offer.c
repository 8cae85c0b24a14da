/* What the log and the engine keep of a snapshot's offer (offer.h). */
#include "offer.h"

#include "base/codec.h"
#include "storage/changes.h"

void region_snapshot_offer_free(struct region_snapshot_offer *o)
{
    region_snapshot_file_free(&o->file);
    region_meta_free(&o->meta);
    buf_free(&o->encoded_meta);
    *o = (struct region_snapshot_offer){ 0 };
}

struct bytes region_offer_encode(const struct region_snapshot_offer *o,
                                 uint8_t out[REGION_OFFER_RECORD_BYTES])
{
    uint8_t *at = out;
    put_u64(&at, o->snapshot_id);
    put_u64(&at, o->hlc);
    put_u64(&at, o->file.size);
    return bytes_from(out, (size_t)(at - out));
}

bool region_offer_restore(struct region_snapshot_offer *o, struct env *env, const char *dir,
                          const struct storage_region_state *group)
{
    struct bytes files = group->snap->files;
    o->index = group->snap->index;
    o->term = group->snap->term;
    if (!take_u64(&files, &o->snapshot_id) || !take_u64(&files, &o->hlc))
        return false;
    region_snapshot_file_init(&o->file, env, dir, group->region, o->snapshot_id);
    o->of_first_release = !take_u64(&files, &o->file.size);
    if (region_meta_decode(group->snap->conf, &o->meta) != ERR_OK)
        return false;
    return o->meta.id == group->region && buf_append(&o->encoded_meta, group->snap->conf) == ERR_OK;
}

uint64_t region_offer_last_merge(const struct region_snapshot_offer *o)
{
    return o->meta.unmerged_since != 0 ? o->meta.unmerged_since : o->hlc;
}

err_t region_offer_apply(const struct region_snapshot_offer *o, struct storage_apply *apply)
{
    err_t rc = storage_apply_snapshot(apply, o->meta.id, o->index, o->term, o->hlc);
    if (rc != ERR_OK)
        return rc;
    struct storage_range keys = region_meta_keys(&o->meta);
    storage_apply_without_changes(apply, &keys);
    rc = storage_apply_snapshot_hlc(apply, o->meta.id, region_offer_last_merge(o));
    return rc == ERR_OK ? storage_apply_meta(apply, o->meta.id, buf_bytes(&o->encoded_meta)) : rc;
}
