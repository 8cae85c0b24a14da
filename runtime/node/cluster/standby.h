/* What a standby (pd/paused.h) keeps from its clients: "default", and the namespaces that are being restored. */
#pragma once

#include "pd_client.h"

#define NODE_IS_STANDBY                                                                            \
    "this cluster is a standby, which serves no keys: use the first cluster, or if that is lost, " \
    "run flotilla restore REPOSITORY --promote"

static inline bool node_is_standby_for(const struct node_pd_client *a, uint32_t id)
{
    if (!pd_paused_find(&node_pd_client_metadata(a)->paused, PD_PAUSED_STANDBY).is_paused)
        return false;
    const struct storage_namespace *ns = node_pd_client_namespace_by_id(a, id);
    return id == PD_PAUSED_STANDBY || (ns != NULL && ns->restoring);
}
