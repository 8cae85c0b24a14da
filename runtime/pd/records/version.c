#include "pd/version.h"

#include "codec.h"
#include "pd_int.h"
#include "storage/store.h"

#define ID(x) ((unsigned long long)(x))

/* Returns true if the store counts when the cluster version is determined. Gateways do not, because they have no data,
 * and removed stores do not, because they never come back. */
static bool limits_version(const struct pd_store_status *s)
{
    return !s->store.gateway && s->store.desired_state != PD_STORE_REMOVED;
}

void pd_version_update(struct pd *pd)
{
    uint32_t lowest = UINT32_MAX;
    for (size_t i = 0; i < pd->stores.count; i++) {
        const struct pd_store_status *s = pd->stores.items[i];
        if (limits_version(s) && s->min_version < lowest)
            lowest = s->min_version; /* 0 before its first heartbeat: the version cannot grow */
    }
    if (lowest != UINT32_MAX && lowest > pd->version.next)
        pd->version.next = lowest;
}

err_t pd_version_admit(const struct pd *pd, uint64_t store, uint32_t version, struct err *e)
{
    if (version >= pd->version.next)
        return ERR_OK;
    return err_set(e, ERR_UPGRADE_REQUIRED,
                   "store %llu runs an earlier version (%u), which cannot read the data of this "
                   "cluster (version %u): upgrade it",
                   ID(store), version, pd->version.next);
}

uint32_t pd_version_to_require(const struct pd *pd, uint64_t store)
{
    const struct pd_store_status *s = pd_stores_find(&pd->stores, store);
    uint32_t wanted =
        pd->version.required > pd->version.next ? pd->version.required : pd->version.next;
    /* 0: the store need not raise its min_version */
    return s != NULL && limits_version(s) && s->min_version < wanted ? wanted : 0;
}

/* ---- The record ----------------------------------------------------------------------------- */

/* `row`: the version that the row has; 0: there is none. The session's first write raises one below the floor. */
static void set_version(struct pd *pd, uint32_t row)
{
    uint32_t version = row > PD_VERSION_FLOOR ? row : PD_VERSION_FLOOR;
    pd->version = (struct pd_versions){ .saved = version, .writing = row, .next = version };
}

static void begin_version(struct pd *pd)
{
    set_version(pd, /* row */ 0);
}

static err_t load_version(struct pd *pd, uint64_t id, struct bytes row, struct err *e)
{
    struct arena arena = PD_ARENA;
    const PbClusterVersion *m = PB_DECODE(ClusterVersion, row, &arena, NULL);
    err_t rc =
        m != NULL ? ERR_OK : err_set(e, ERR_CORRUPTION, "the version of the cluster is malformed");
    (void)id;
    if (m != NULL)
        set_version(pd, m->version);
    arena_free(&arena);
    return rc;
}

static void assume_batched(void *pd, const struct storage_namespace *ns)
{
    pd_batched_add(pd, ns->id);
}

/* Below the floor, stores did not report their batches, so any namespaces may share one. The first release wrote no
 * version either: only the lack of stores tells a new cluster from it. */
static void version_loaded(struct pd *pd)
{
    bool is_new = pd->version.writing == 0 && pd->stores.count == 0;
    if (is_new && pd->config.min_version > pd->version.next)
        pd->version.saved = pd->version.next = pd->config.min_version;
    if (!is_new && pd->version.writing < PD_VERSION_FLOOR && pd->system.each_namespace != NULL)
        pd->system.each_namespace(pd->system.self, assume_batched, pd);
}

static bool version_is_unsaved(const struct pd *pd)
{
    return pd->version.next != pd->version.writing;
}

static void save_version(struct pd *pd, struct pd_rows *rows)
{
    pd->version.writing = pd->version.next;
    pd_codec_put_row(rows, pd_version_record.row, /* id */ 0,
                     &PB(ClusterVersion, .version = pd->version.next)->base);
}

static void version_saved(struct pd *pd)
{
    pd->version.saved = pd->version.writing;
}

const struct pd_record pd_version_record = {
    .row = "!pd|version",
    .begin = begin_version,
    .load = load_version,
    .loaded = version_loaded,
    .is_unsaved = version_is_unsaved,
    .save = save_version,
    .saved = version_saved,
};

/* ---- Checks, and the end of an upgrade ---------------------------------------------------- */

uint32_t pd_version(struct pd *pd)
{
    return pd_is_leader(pd) ? pd->version.saved : 0;
}

uint32_t pd_version_with_gateways(struct pd *pd)
{
    uint32_t lowest = pd_version(pd);
    for (size_t i = 0; i < pd->stores.count; i++) {
        const struct pd_store_status *s = pd->stores.items[i];
        if (s->store.gateway && s->version < lowest)
            lowest = s->version;
    }
    return lowest;
}

err_t pd_check_version(struct pd *pd, uint32_t version, struct err *e)
{
    bool downgrade_possible = false;
    if (!pd_is_leader(pd))
        return err_set(e, ERR_NOT_LEADER, "another store is the PD leader");
    if (pd->version.saved >= version)
        return ERR_OK;
    for (size_t i = 0; i < pd->stores.count; i++) {
        const struct pd_store_status *s = pd->stores.items[i];
        if (!limits_version(s))
            continue;
        if (s->version == 0)
            return err_set(
                e, ERR_SERVER_IS_BUSY,
                "store %llu has sent no heartbeat yet, and may be of an earlier version: "
                "start it, or remove it with flotilla store remove",
                ID(s->store.id));
        if (s->version < version)
            return err_set(e, ERR_UPGRADE_REQUIRED,
                           "store %llu runs an earlier version: upgrade it, then run flotilla "
                           "cluster finalize",
                           ID(s->store.id));
        downgrade_possible = downgrade_possible || s->min_version < version;
    }
    if (downgrade_possible)
        return err_set(
            e, ERR_UPGRADE_REQUIRED,
            "the upgrade is not finalized: run flotilla cluster finalize when you no longer need "
            "to downgrade");
    return err_set(e, ERR_SERVER_IS_BUSY, "the version of the cluster is being saved");
}

bool pd_is_finalizing(const struct pd *pd)
{
    bool has_begun = pd->version.required > pd->version.saved;
    for (size_t i = 0; !has_begun && i < pd->stores.count; i++)
        has_begun = limits_version(pd->stores.items[i]) &&
                    pd->stores.items[i]->min_version > pd->version.saved;
    return has_begun;
}

static err_t check_is_upgraded(const struct pd *pd, const struct pd_store_status *s,
                               uint32_t target, struct err *e)
{
    if (!pd_stores_is_up(s, env_now(pd->env)))
        return err_set(
            e, ERR_FAILED_PRECONDITION,
            "store %llu sends no heartbeats, so it may run an earlier version: start it, "
            "or remove it with flotilla store remove",
            ID(s->store.id));
    if (s->version != 0 && s->version < target)
        return err_set(e, ERR_UPGRADE_REQUIRED,
                       "store %llu runs an earlier version (%u of %u): upgrade it first",
                       ID(s->store.id), s->version, target);
    return ERR_OK;
}

err_t pd_finalize(struct pd *pd, struct pd_finalization *ret, struct err *e)
{
    uint32_t target = STORAGE_VERSION;
    err_t rc = ERR_OK;
    if (!pd_is_leader(pd))
        return err_set(e, ERR_NOT_LEADER, "another store is the PD leader");
    for (size_t i = 0; i < pd->stores.count; i++)
        if (limits_version(pd->stores.items[i]) && pd->stores.items[i]->version > target)
            target = pd->stores.items[i]->version;
    *ret = (struct pd_finalization){ .version = pd->version.saved, .target = target };
    if (pd->version.saved >= target)
        return ERR_OK;
    for (size_t i = 0; rc == ERR_OK && i < pd->stores.count; i++) {
        const struct pd_store_status *s = pd->stores.items[i];
        if (!limits_version(s))
            continue;
        rc = check_is_upgraded(pd, s, target, e);
        if (s->version == 0) /* a new leader has not heard it yet */
            ret->waits_for = s->store.id;
    }
    if (rc != ERR_OK && pd_is_finalizing(pd))
        return err_wrap(e, rc, "finalizing has begun, so downgrade no store, but it cannot end");
    if (rc != ERR_OK || ret->waits_for != 0)
        return rc;
    /* the responses to their next heartbeats make the stores raise their min_version */
    pd->version.required = target;
    for (size_t i = 0; i < pd->stores.count; i++) {
        const struct pd_store_status *s = pd->stores.items[i];
        if (!limits_version(s) || s->min_version >= target)
            continue;
        ret->waits_for = s->store.id;
        if (pd->config.wake != NULL)
            pd->config.wake(pd->config.user, s->store.id);
    }
    return ERR_OK;
}
