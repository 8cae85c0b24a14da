/* Regions that wait for the files of a lost engine (waiting.h). */
#include "waiting.h"

#include "base/container.h"
#include "env/marks.h"
#include "region_int.h"

static bool is_only_voter(const struct region *r)
{
    return __builtin_popcount(r->meta.conf.voters | r->meta.conf.outgoing) == 1 &&
           region_meta_is_voter(&r->meta, r->peer);
}

bool region_waits(const struct region *r)
{
    return r->damage != NULL && r->damage->has_waiting_rows && is_only_voter(r);
}

err_t region_waiting_refuse(const struct region *r, struct err *e)
{
    return err_set(
        e, ERR_DATA_LOSS,
        "store %llu has the only replica of region %llu, and cannot open its files. They "
        "are now in \"%s/db\": put the damaged or missing file back THERE, and the region "
        "returns whole. `flotilla cluster alerts` names the file. %s",
        (unsigned long long)r->rs->store_id, (unsigned long long)r->meta.id,
        storage_waiting_path(r->rs->store),
        r->meta.start.len == 0
            ? "Without that file, restore a backup into a new cluster"
            : "To give up ALL keys of the region instead, start the store once with "
              "--accept-loss");
}

/* A change of peers takes effect only when its commit is durable, and the recovery has applied those. So all later
 * entries were committed by this voter alone. */
bool region_waiting_commit_logs(struct region_store *rs)
{
    bool any = false;
    if (!rs->recovery.only_replays && storage_waiting_path(rs->store) == NULL)
        return false;
    list_for_each(node, &rs->regions) {
        struct region *r = container_of(node, struct region, node);
        raft_index last = raft_last(r->raft);
        raft_term term;
        if (!is_only_voter(r) || r->applied < r->apply.recover_to || r->applied >= last ||
            !raft_term_of(r->raft, last, &term) || raft_commit_known(r->raft, last, term) != ERR_OK)
            continue;
        region_recover_to(r, last);
        any = true;
    }
    return any;
}

static bool has_applied_all(const struct region *r)
{
    return r->applied == raft_last(r->raft);
}

/* `old`: the region in the old store; NULL: there is none. */
static err_t take_back(struct region *r, const struct region *old, struct err *e)
{
    struct storage_range keys = region_meta_keys(&r->meta);
    if (old == NULL || !has_applied_all(old) || !has_applied_all(r))
        return err_set(e, ERR_DATA_LOSS, "its log cannot be applied to the old files");
    if (old->meta.version != r->meta.version || old->applied_hlc < r->applied_hlc)
        return err_set(e, ERR_DATA_LOSS, "it has changed since its files were set aside");
    if (storage_loss(old->rs->store, &keys, e) != STORAGE_WHOLE)
        return ERR_DATA_LOSS;
    err_t rc = storage_take_back(r->rs->store, old->rs->store, &keys, old->applied_hlc, e);
    if (rc != ERR_OK)
        return rc;
    env_mark(r->rs->env, ENV_MARK_SNAPSHOT_INSTALLED);
    r->applied_hlc = r->apply.changes_since = old->applied_hlc;
    region_damage_check(r);
    logger_info(r->rs->log, "a waiting region has its rows again",
                logger_u64("region", r->meta.id));
    return ERR_OK;
}

static void drop_messages(void *user, uint64_t store, struct buf *body)
{
    (void)user, (void)store;
    buf_free(body);
}

static bool any_waits(const struct region_store *rs)
{
    list_for_each(node, &rs->damaged)
        if (region_waits(container_of(node, struct region_damage, node)->region))
            return true;
    return false;
}

err_t region_waiting_return(struct region_store *rs, struct err *e)
{
    struct storage *store = NULL;
    struct region_store *old = NULL;
    struct region_config config = rs->config;
    struct err why = { 0 }, cause = { 0 };
    if (!any_waits(rs))
        return ERR_OK;
    config.path = storage_waiting_path(rs->store);
    config.transport = (struct region_transport){ drop_messages, .send_urgent = drop_messages };
    config.failed = NULL;
    if (storage_open_waiting(rs->store, &store, &why) == ERR_OK)
        (void)!region_store_replay(rs->env, store, &config, &old, &why);
    list_for_each(node, &rs->regions) {
        struct region *r = container_of(node, struct region, node);
        if (!region_waits(r) ||
            (old != NULL && take_back(r, region_find(old, r->meta.id), &why) == ERR_OK))
            continue;
        logger_error(rs->log, "the only replica of a region waits for its files",
                     logger_u64("region", r->meta.id), logger_err(&why));
        err_set(&cause, ERR_DATA_LOSS, "the only replica of region %llu waits for its files: %s",
                (unsigned long long)r->meta.id, why.msg);
    }
    if (old != NULL)
        region_store_stop(old, /* clean */ false);
    region_store_close(old);
    storage_abandon(store);
    if (cause.code != ERR_OK)
        storage_watch_waiting(rs->store, &cause);
    return storage_health(rs->store, e);
}

void region_waiting_tick(struct region_store *rs)
{
    if (storage_waiting_path(rs->store) != NULL && !any_waits(rs) && !rs->stats.store_failed &&
        !region_install_is_busy(rs, /* any */ 0))
        storage_end_waiting(rs->store);
}
