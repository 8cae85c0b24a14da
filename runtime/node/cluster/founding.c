#include "founding.h"

#include <stdio.h>

#include "base/duration.h"
#include "config/founding.h"
#include "node_int.h"
#include "pd/pd.h"
#include "script/script.h"
#include "store_check.h"

enum {
    FIRST_REPLICAS = 3,
    LOG_S = 10,
    MARK_PATH_MAX = CONFIG_PATH_MAX + 16,
};

static const char unreplicated[] =
    "this new cluster takes writes once its regions have three replicas: start all stores of "
    "cluster.join, or list fewer than three there";

static const char *mark_path(const struct config *c, char ret[MARK_PATH_MAX])
{
    snprintf(ret, MARK_PATH_MAX, "%s/UNREPLICATED", c->data_dir);
    return ret;
}

static bool lists_enough_stores(const struct config *c)
{
    char address[CONFIG_ADDRESS_MAX];
    return config_founding_address(c, FIRST_REPLICAS - 1, address);
}

err_t node_founding_prepare(struct env *env, const struct config *c, struct err *e)
{
    char path[MARK_PATH_MAX];
    return lists_enough_stores(c) ? env_write_file(env, mark_path(c, path), BYTES(""), e) : ERR_OK;
}

void node_founding_open(struct node *n)
{
    char path[MARK_PATH_MAX];
    bool is_dir;
    uint64_t size;
    n->is_unreplicated = n->config.init.if_safe && env_stat(n->env, mark_path(&n->config, path),
                                                            &is_dir, &size, NULL) == ERR_OK;
}

uint64_t node_founding_awaited_store(const struct node *n)
{
    struct region_info system;
    if (region_info(n->regions, REGION_SYSTEM, &system) != ERR_OK || system.last > 0)
        return 0;
    for (const struct region_peer_info *p = system.peers; p < system.peers + system.peer_count; p++)
        if (p->store != n->node_id && !node_store_check_was_empty(n->store_check, p->store))
            return p->store;
    return 0;
}

uint64_t node_founding_own_rules(const struct node *n)
{
    struct script_bundle_info scripts;
    if (n->scripts == NULL)
        return 0;
    script_get_bundle_info(n->scripts, &scripts);
    return scripts.last_error[0] != '\0' ? SCRIPT_RULES_UNKNOWN
                                         : script_host_rules_digest(n->scripts);
}

err_t node_founding_check_writes(const struct node *n, struct err *e)
{
    if (node_pd_client_version(n->pd_client) == 0 && !node_pd_client_has_heard(n->pd_client) &&
        node_founding_own_rules(n) != 0)
        return err_set(e, ERR_SERVER_IS_BUSY,
                       "this new store has rules, and takes writes when it has reached the PD "
                       "leader: nothing was done; try again soon");
    return n->is_unreplicated ? err_set(e, ERR_SERVER_IS_BUSY, "%s", unreplicated) : ERR_OK;
}

void node_founding_describe(const struct node *n, char *out, size_t len)
{
    uint64_t store = node_founding_awaited_store(n);
    if (store == 0)
        snprintf(out, len, "%s", n->is_unreplicated ? unreplicated : "");
    else
        snprintf(out, len,
                 "this store is empty, and store %llu may have the data: start all stores of "
                 "cluster.stores",
                 (unsigned long long)store);
}

static void find_fewest_voters(void *user, const struct region_info *region)
{
    unsigned *fewest = user, voters = 0;
    for (size_t i = 0; i < region->peer_count; i++)
        voters += region->peers[i].voter;
    *fewest = voters < *fewest ? voters : *fewest;
}

static bool is_replicated(const struct node *n)
{
    unsigned fewest = FIRST_REPLICAS;
    region_each(n->regions, find_fewest_voters, &fewest);
    return fewest == FIRST_REPLICAS || fewest >= pd_default_replicas(n->pd);
}

void node_founding_tick(struct node *n)
{
    char text[sizeof unreplicated], path[MARK_PATH_MAX];
    if (n->is_unreplicated && (is_replicated(n) || !lists_enough_stores(&n->config))) {
        n->is_unreplicated = false;
        /* If the file stays, the next start finds the replicas, and tries again. */
        (void)!env_remove(n->env, mark_path(&n->config, path), NULL);
    }
    if ((env_now(n->env) - n->opened) / SECOND % LOG_S != LOG_S - 1)
        return;
    node_founding_describe(n, text, sizeof text);
    if (text[0] != '\0')
        logger_warn(n->log, "this node waits for other stores", logger_text("reason", text));
}
