#include "misuse.h"

#include <stdio.h>

#include "base/duration.h"
#include "base/must.h"
#include "cluster/store_check.h"
#include "node_int.h"
#include "tls/tls.h"

#define LASTING_NS (5 * SECOND)  /* a shorter run of connections is somebody's single mistake */
#define QUIET_NS   (30 * SECOND) /* a pause of this length ends a run */
#define HOUR_NS    (3600 * SECOND)

/* All times are those of env_now(). */
struct node_misuse {
    uint64_t foreign_calls; /* refused connections from other clusters so far */
    /* the first and the last of the latest run of such connections; 0: there was none */
    uint64_t foreign_since, foreign_at;
    char user[65]; /* the last user who has shown a node's certificate; "": none */
    uint64_t user_at, user_logged_at;
};

struct node_misuse *node_misuse_new(void)
{
    return must_calloc(1, sizeof(struct node_misuse));
}

/* ---- Another cluster ---- */

bool node_misuse_is_called_by_other_cluster(const struct node *n)
{
    const struct node_misuse *m = n->misuse;
    return m->foreign_at - m->foreign_since >= LASTING_NS &&
           env_now(n->env) - m->foreign_at < QUIET_NS;
}

void node_misuse_tick(struct node *n)
{
    struct node_misuse *m = n->misuse;
    struct net_stats net = { 0 };
    if (n->server != NULL)
        net_server_stats(n->server, &net);
    /* If clusters encrypt, they have different authorities, and the handshake fails before a hello is sent. */
    uint64_t calls = net.foreign_stores + node_store_check_foreign_count(n->store_check) +
                     (n->options.tls != NULL ? tls_foreign_peers(n->options.tls) : 0);
    if (calls == m->foreign_calls)
        return;
    bool was_called = node_misuse_is_called_by_other_cluster(n);
    uint64_t now = env_now(n->env);
    if (m->foreign_at == 0 || now - m->foreign_at >= QUIET_NS)
        m->foreign_since = now;
    m->foreign_at = now;
    m->foreign_calls = calls;
    if (!was_called && node_misuse_is_called_by_other_cluster(n))
        logger_error(
            n->log,
            "another cluster keeps calling this node: stop the stores whose disks were "
            "replaced, and see \"The cluster was founded twice\" in docs/reference/troubleshooting.md");
}

/* ---- Users with certificates of nodes ---- */

static bool is_user(const struct node *n, const char *name)
{
    return pd_users_find(&node_pd_client_metadata(n->pd_client)->users, BYTES(name)) != NULL;
}

void node_misuse_check_peer(struct node *n, const struct env_peer *peer)
{
    struct node_misuse *m = n->misuse;
    if (!peer->is_node || !is_user(n, peer->name))
        return;
    m->user_at = env_now(n->env);
    if (strcmp(m->user, peer->name) == 0 && m->user_at - m->user_logged_at < HOUR_NS)
        return;
    snprintf(m->user, sizeof m->user, "%s", peer->name);
    m->user_logged_at = m->user_at;
    logger_warn(n->log,
                "a certificate with the name of a user counts as a node's, so the user's rights do "
                "not limit it: set tls.node_names on all nodes",
                logger_text("user", peer->name), logger_text("peer", peer->address));
}

const char *node_misuse_user_as_node(const struct node *n)
{
    const struct node_misuse *m = n->misuse;
    return is_user(n, m->user) && env_now(n->env) - m->user_at < 24 * HOUR_NS ? m->user : NULL;
}
