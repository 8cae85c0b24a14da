/* For tests in which one cut link must keep two nodes apart: calls do not go through a third store. Link the program
 * with --wrap=net_peers_open. */
#include "net/peers.h"

err_t __real_net_peers_open(struct env *env, struct logger *log,
                            const struct net_peers_config *config, struct net_peers **ret,
                            struct err *e);
err_t __wrap_net_peers_open(struct env *env, struct logger *log,
                            const struct net_peers_config *config, struct net_peers **ret,
                            struct err *e);
err_t __wrap_net_peers_open(struct env *env, struct logger *log,
                            const struct net_peers_config *config, struct net_peers **ret,
                            struct err *e)
{
    struct net_peers_config direct = *config;
    direct.uses_relays = NULL;
    return __real_net_peers_open(env, log, &direct, ret, e);
}
