#include "migrate/migrate.h"

#include <limits.h>
#include <stdio.h>

#include "pd/metadata.h"
#include "pd/version.h"
#include "storage/ident.h"

#define GUIDE "docs/guides/upgrade.md"

/* A node also lists the gateways that have connected to it, with their starts but without an incarnation. */
static bool is_store(const struct pd_store *s)
{
    return s != NULL && !s->gateway && (s->incarnation != 0 || s->starts == 0);
}

/* ---- The data directory ---- */

/* Returns true if the PD leader has registered this store, and no other one is left. */
static bool is_alone(const struct pd_metadata *known, const struct pd_store *self)
{
    for (const struct pd_store *s = known->stores; s < known->stores + known->store_count; s++)
        if (s != self && is_store(s) && s->desired_state != PD_STORE_REMOVED)
            return false;
    return self != NULL && self->incarnation != 0;
}

/* Returns the cluster version that the store has to assume. Its min_version is ahead of that if `cluster finalize` has
 * not ended, or if a new cluster has never had all of its stores. */
static uint32_t version_of(const struct storage_ident *ident, const struct pd_metadata *known)
{
    return known->version != 0 && known->version < ident->min_version ? known->version
                                                                      : ident->min_version;
}

static err_t decide(const struct migrate_start *start, const struct storage_ident *ident,
                    const struct pd_metadata *known, bool *ret, struct err *e)
{
    const struct pd_store *self = pd_metadata_find_store(known, ident->store_id);
    uint32_t version = version_of(ident, known);
    if (version >= PD_VERSION_FLOOR || (start->is_gateway && !is_store(self)))
        return ERR_OK;
    if (!start->is_ordered && !is_alone(known, self))
        return err_set(
            e, ERR_UPGRADE_REQUIRED,
            "the store in \"%s\" is of cluster version %u, and a rolling upgrade needs %d. Nothing "
            "was changed. Either install the earlier release again, upgrade all nodes to 0.7, run "
            "flotilla cluster finalize, and then upgrade to this release; or stop all nodes, and "
            "start each store once with flotilla start --migrate, which only a backup can undo. "
            "See " GUIDE,
            start->data_dir, version, PD_VERSION_FLOOR);
    *ret = start->is_ordered || ident->min_version < PD_VERSION_FLOOR;
    return ERR_OK;
}

err_t migrate_decide(struct env *env, const struct migrate_start *start, bool *ret, struct err *e)
{
    char path[PATH_MAX];
    struct storage_ident ident;
    struct pd_metadata known = { 0 };
    struct buf stores = { 0 };
    struct err why = { 0 };
    *ret = false;
    snprintf(path, sizeof path, "%s/IDENT", start->data_dir);
    err_t rc = ident_read(env, path, &ident, &why);
    if (rc == ERR_IO || err_is_shortage(rc)) /* storage_open() might succeed */
        return err_set(e, rc, "%s", why.msg);
    if (rc != ERR_OK || ident.min_version > PD_VERSION_FLOOR)
        return ERR_OK;
    rc = pd_metadata_open(&known, env, e);
    snprintf(path, sizeof path, "%s/STORES", start->data_dir);
    /* Without its list of stores, a store does not count as alone. */
    if (rc == ERR_OK && env_read_file(env, path, SIZE_MAX, &stores, &why) == ERR_OK)
        (void)!pd_metadata_read(&known, buf_bytes(&stores), &why);
    if (rc == ERR_OK)
        rc = decide(start, &ident, &known, ret, e);
    buf_free(&stores);
    pd_metadata_close(&known);
    return rc;
}

/* ---- Other nodes ---- */

err_t migrate_check_peer(const struct pd_metadata *known, uint32_t min_version,
                         const struct migrate_peer *peer, struct err *e)
{
    /* Release 0.7 sends no version, and has the same feature bits as the two before it. */
    bool is_0_7 = peer->version == 0 && bytes_starts_with(peer->identity, BYTES("flotilla/0.7."));
    uint64_t version = is_0_7 ? PD_VERSION_FLOOR : peer->version;
    /* The texts are short, so that an earlier program logs all of them. */
    if (version < PD_VERSION_FLOOR)
        return err_set(e, ERR_UPGRADE_REQUIRED,
                       "nodes of releases before 0.7 are refused: upgrade that node (" GUIDE ")");
    if (version < min_version && is_store(pd_metadata_find_store(known, peer->id)))
        return err_set(e, ERR_UPGRADE_REQUIRED,
                       "store %llu runs an earlier release (version %llu of %u): upgrade it (" GUIDE
                       ")",
                       (unsigned long long)peer->id, (unsigned long long)version, min_version);
    return ERR_OK;
}

const char *migrate_why_gateway_waits(uint32_t cluster_version)
{
    return cluster_version == 0 || cluster_version >= PD_VERSION_FLOOR
               ? NULL
               : "this gateway waits for cluster version 7: run flotilla cluster finalize on a store";
}
