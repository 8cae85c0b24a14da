#include "http_access.h"

#include "node_int.h"

err_t node_access_check_http(const struct node *n, bool is_local, struct err *e)
{
    const struct pd_metadata *m = node_pd_client_metadata(n->pd_client);
    if (is_local)
        return ERR_OK;
    if (m->users.count > 0)
        return err_set(
            e, ERR_PERMISSION_DENIED,
            "this cluster has users, and HTTP cannot tell who you are: from another machine use "
            "flotilla assert or libflotilla, with a certificate");
    if (!n->config.allow_remote)
        return err_set(e, ERR_PERMISSION_DENIED,
                       "other machines need a certificate, and HTTP has none: use flotilla assert "
                       "or libflotilla. Only allow_remote lets everybody use assertions");
    if (!m->users_known && config_has_tls(&n->config))
        return err_set(e, ERR_SERVER_IS_BUSY,
                       "this node has not received the list of users yet: nothing was done, try "
                       "again");
    return ERR_OK;
}
