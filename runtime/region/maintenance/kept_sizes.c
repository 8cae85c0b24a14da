/* Keeps the sizes of regions over restarts and changes of the leader, so that their rows need not be read again.
 *
 *   leader ---record, in each second with a change---> followers
 *      |                                                   |
 *   engine                                              engine          read at the next start
 *
 * A record has the size at one applied index. A replica that is at this index takes it as it is, and counts on from
 * there. At another index it is only an estimate, until the next record comes or the replica leads and measures. A
 * record of another range is ignored. So a record may be late or lost. A record without live bytes, as they are before
 * cluster version 8, is only an estimate too. */
#include "region_int.h"

#include "base/container.h"
#include "base/must.h"
#include "region/size_record.h"

static struct region_size_record record_of(const struct region *r)
{
    const struct region_load *load = &r->load;
    return (struct region_size_record){ .measured = load->measured && load->size.unknown_ns == 0,
                                        .has_live = !r->rs->kept_sizes.omits_live,
                                        .is_sampled = load->size.is_sampled,
                                        .has_unlisted = region_load_has_unlisted(load),
                                        .version = r->meta.version,
                                        .index = r->applied,
                                        .bytes = load->size.bytes,
                                        .live = load->size.live,
                                        .tombstones = load->size.tombstones,
                                        .keys = load->size.keys,
                                        .new_permille = (uint64_t)(load->new_fraction * 1000),
                                        .since = load->since,
                                        .middle = buf_bytes(&load->size.middle) };
}

static void encode(const struct region *r, struct buf *ret)
{
    struct region_size_record record = record_of(r);
    buf_clear(ret);
    region_size_record_encode(&record, ret);
}

bool region_kept_size(struct region_store *rs, uint64_t id, struct region_size_record *ret,
                      uint64_t *set_ns)
{
    const struct region *r = region_find(rs, id);
    if (r == NULL || rs->applier.running || rs->measure.region == r || rs->stats.store_failed)
        return false;
    *ret = record_of(r);
    *set_ns = r->load.measured_ns;
    return true;
}

static bool is_strictly_inside(const struct region_meta *meta, struct bytes key)
{
    return key.len <= REGION_KEY_MAX && bytes_compare(key, buf_bytes(&meta->start)) > 0 &&
           (meta->end_unbounded || bytes_compare(key, buf_bytes(&meta->end)) < 0);
}

/* Gives the replica the size in a record. Returns false if the record is malformed, or of another range. */
static bool adopt(struct region *r, struct bytes in)
{
    struct region_load *load = &r->load;
    struct region_size_record record;
    if (!region_size_record_decode(in, &record) || record.version != r->meta.version)
        return false;
    record.has_unlisted |= record.index < r->applied && region_load_has_unlisted(load);
    storage_size_free(&load->size);
    load->size = (struct storage_size){ .bytes = record.bytes,
                                        .live = record.live,
                                        .tombstones = record.tombstones,
                                        .keys = record.keys,
                                        .has_unlisted = record.has_unlisted };
    if (is_strictly_inside(&r->meta, record.middle))
        must_append(&load->size.middle, record.middle);
    load->since = record.since;
    load->new_fraction = (double)record.new_permille / 1000;
    load->measured = record.measured && record.has_live && record.index == r->applied;
    load->measured_ns = env_now(r->rs->env);
    load->is_known = true;
    return true;
}

err_t region_kept_sizes_load(struct region_store *rs, struct err *e)
{
    struct buf record = { 0 };
    err_t rc = ERR_OK;
    list_for_each(node, &rs->regions) {
        struct region *r = container_of(node, struct region, node);
        rc = storage_saved_size(rs->store, r->meta.id, &record, e);
        if (rc != ERR_OK)
            break;
        if (adopt(r, buf_bytes(&record)))
            r->load.kept_at = r->applied;
    }
    buf_free(&record);
    return rc;
}

void region_kept_size_receive(struct region *r, const struct region_message *m)
{
    /* a running measurement subtracts its own copy of `since` at its end */
    if (m->raft.from != r->lead || r->rs->measure.region == r || !adopt(r, m->part.rows))
        return;
    r->load.kept_at = 0;
    region_mark_busy(r);
}

bool region_kept_size_is_outdated(const struct region *r)
{
    return r->load.is_known && r->load.kept_at != r->applied;
}

static void send_to_followers(struct region *r, struct bytes record)
{
    struct region_message m = { .region_id = r->meta.id,
                                .conf_ver = r->meta.conf_ver,
                                .version = r->meta.version,
                                .part = { .rows = record },
                                .raft = { .type = REGION_MSG_SIZE, .from = r->peer } };
    for (unsigned i = 0; i < r->meta.conf.n; i++) {
        m.raft.to = r->meta.conf.id[i];
        if (m.raft.to != r->peer)
            region_send_to(r->rs, region_meta_store(&r->meta, m.raft.to), &m);
    }
}

/* Adds the outdated records to `apply`, and sends them to the followers. Their regions are all busy (idle.c). */
static void add_outdated(struct region_store *rs, struct storage_apply *apply)
{
    struct buf record = { 0 };
    list_for_each(node, &rs->busy) {
        struct region *r = container_of(node, struct region, busy);
        if (!region_kept_size_is_outdated(r))
            continue;
        encode(r, &record);
        must(storage_apply_size(apply, r->meta.id, buf_bytes(&record)));
        r->load.kept_at = r->applied;
        if (r->role == RAFT_LEADER)
            send_to_followers(r, buf_bytes(&record));
    }
    buf_free(&record);
}

void region_kept_sizes_tick(struct region_store *rs)
{
    list_for_each(node, &rs->busy)
        rs->kept_sizes.is_due |=
            region_kept_size_is_outdated(container_of(node, struct region, busy));
}

void region_kept_sizes_add(struct region_store *rs, struct storage_apply *apply)
{
    rs->kept_sizes.are_in_batch = rs->kept_sizes.is_due;
    if (rs->kept_sizes.is_due)
        add_outdated(rs, apply);
    rs->kept_sizes.is_due = false;
}

void region_kept_sizes_finish(struct region_store *rs)
{
    struct err e = { 0 };
    if (rs->stats.store_failed)
        return;
    struct storage_apply *apply = storage_apply_new(rs->store);
    add_outdated(rs, apply);
    err_t rc = storage_apply_run(rs->store, apply, &e);
    storage_apply_free(apply);
    if (rc != ERR_OK)
        region_fail(rs, rc, &e);
}

void region_store_omit_live_sizes(struct region_store *rs, bool omit)
{
    rs->kept_sizes.omits_live = omit;
}
